//! Turns the daemon's state, and the results of its self-test, into findings.

use wardroom_api::CallError;
use wardroom_api::v1::{Ability, InfoResponse, LocalState, Role, SelfTestResponse};

use super::decisions::Finding;

/// A check that needs a test by the daemon.
struct DeliveryCheck {
    name: &'static str,
    ability: Ability,
    /// What a success has shown.
    success: &'static str,
}

const DELIVERY_CHECKS: [DeliveryCheck; 6] = [
    DeliveryCheck { name: "secret files", ability: Ability::Files, success: "the daemon wrote a test file to memory" },
    DeliveryCheck { name: "host programs", ability: Ability::Host, success: "this command read the test file" },
    DeliveryCheck {
        name: "processes",
        ability: Ability::Process,
        success: "a process started by the daemon read the test file",
    },
    DeliveryCheck {
        name: "other users",
        ability: Ability::User,
        success: "a process running as user 65534 read the test file",
    },
    DeliveryCheck {
        name: "reads",
        ability: Ability::Reads,
        success: "the kernel reported that the process read the test file",
    },
    DeliveryCheck {
        name: "containers",
        ability: Ability::Container,
        success: "the container engine read the test file through a container mount",
    },
];

/// Why the daemon has not tested itself.
#[derive(Debug, thiserror::Error)]
pub enum SelfTestError {
    #[error("this check requires the daemon")]
    NoDaemon,
    #[error("the daemon's self-test timed out")]
    Timeout,
    #[error("the running daemon is an older version without a self-test: restart the daemon")]
    Unsupported,
    #[error("the daemon's self-test did not run: {0}")]
    Call(#[source] CallError),
    #[error("the daemon has stopped")]
    DaemonStopped,
}

/// Why this process has not found the expected content in the daemon's file.
#[derive(Debug, thiserror::Error)]
pub enum TestFileError {
    #[error("its content is not as expected")]
    OtherContent,
    #[error(transparent)]
    Read(std::io::Error),
}

/// The daemon's answer, and what this command has found out itself.
pub struct SelfTest {
    pub response: SelfTestResponse,
    /// The result of reading the daemon's file in this process. `None` if this user is not meant to read it.
    pub read_here: Option<Result<(), TestFileError>>,
    /// The disks to which this machine swaps without encryption.
    pub swap: Vec<String>,
    /// A drained node runs no tasks, so its unit may forbid what they need.
    pub is_drained: bool,
}

/// One finding for each way in which a secret is read, and one for the unit. The error is why nothing was tested.
pub fn delivery(tested: Result<&SelfTest, &SelfTestError>) -> Vec<(&'static str, Finding)> {
    let finding = |ability, success| match tested {
        Ok(tested) => of_ability(tested, ability, success),
        Err(reason) => Finding::NotChecked(reason.to_string()),
    };
    let mut findings: Vec<_> = DELIVERY_CHECKS.map(|check| (check.name, finding(check.ability, check.success))).into();
    let failed = findings.iter().filter(|(_, finding)| matches!(finding, Finding::Problem { .. }));
    let failed: Vec<&str> = failed.map(|(name, _)| *name).collect();
    findings.push(("systemd unit", unit(tested, &failed)));
    findings
}

fn of_ability(tested: &SelfTest, ability: Ability, success: &str) -> Finding {
    let Some(trial) = tested.response.trials.iter().find(|trial| trial.ability() == ability) else {
        return Finding::NotChecked(why_not_tried(&tested.response, ability).to_owned());
    };
    if !trial.problem.is_empty() {
        if tested.is_drained {
            return Finding::NotChecked(format!("this node is drained; it could not {}", ability.action()));
        }
        return match trial.problem.split_once("; ") {
            Some((cause, advice)) => Finding::problem(cause, advice),
            None => Finding::problem(&trial.problem, "see `journalctl -u wardroom`"),
        };
    }
    match (ability, &tested.read_here) {
        (Ability::Files, _) if !tested.response.swap_free && !tested.swap.is_empty() => Finding::problem(
            format!("secret files may be swapped to {}", tested.swap.join(", ")),
            "encrypt or disable swap, or use Linux 6.4 or later",
        ),
        (Ability::Host, None) => {
            Finding::NotChecked("only root and the daemon's user can read the test file".to_owned())
        }
        (Ability::Host, Some(Err(error))) => Finding::problem(
            format!("this command cannot read the daemon's test file: {error}"),
            "start the daemon with the packaged systemd unit, or in the host's mount namespace",
        ),
        _ => Finding::Ok(success.to_owned()),
    }
}

fn why_not_tried(response: &SelfTestResponse, ability: Ability) -> &'static str {
    let has_failed =
        |needed| response.trials.iter().any(|trial| trial.ability() == needed && !trial.problem.is_empty());
    match ability {
        _ if has_failed(Ability::Files) => "the daemon could not write its test file",
        Ability::Container => "no container engine is available to the daemon",
        _ if has_failed(Ability::Process) => "the daemon could not start a process",
        _ => "the daemon is not running as root",
    }
}

fn unit(tested: Result<&SelfTest, &SelfTestError>, failed: &[&str]) -> Finding {
    match tested {
        Err(reason) => Finding::NotChecked(reason.to_string()),
        Ok(tested) if !tested.response.system_service => {
            Finding::NotChecked("this daemon was not started by systemd".to_owned())
        }
        Ok(tested) if tested.is_drained => Finding::NotChecked("this node is drained, and runs no tasks".to_owned()),
        Ok(_) if failed.is_empty() => Finding::Ok("the unit allows everything that was tested above".to_owned()),
        Ok(_) => Finding::problem(
            format!("the unit or the kernel may have caused these failures: {}", failed.join(", ")),
            "`systemctl cat wardroom` shows the unit; change it with `systemctl edit wardroom`, then restart the \
             daemon",
        ),
    }
}

pub fn node(info: &InfoResponse) -> Finding {
    let role = if info.role() == Role::Manager { "manager" } else { "worker" };
    match info.state() {
        LocalState::Active => Finding::Ok(format!("{role} of cluster {}, not locked", info.cluster_id)),
        LocalState::Inactive | LocalState::Unspecified => {
            Finding::Ok("the daemon is responding, but is not in a cluster yet".to_owned())
        }
        LocalState::Locked => Finding::problem("this manager is locked", "run `wardroom swarm unlock`"),
        LocalState::Pending => Finding::problem(
            format!("this {role} has not connected to its cluster since the daemon started"),
            "a majority of the managers must be running and unlocked",
        ),
        LocalState::Error => match info.error.rsplit_once("; ") {
            Some((cause, advice)) => Finding::problem(cause, advice),
            None => Finding::problem(info.error.trim_end_matches('.'), "see `wardroom help recovery`"),
        },
    }
}

/// One finding for each manager.
pub fn managers(info: &InfoResponse, response: &SelfTestResponse) -> Vec<Finding> {
    let finding = |address: &str, problem: &str| match problem {
        // The daemon reaches its own manager locally, whatever has become of its address.
        "" if address == info.address => Finding::Ok("this machine's manager is responding".to_owned()),
        "" => Finding::Ok(format!("{address} responds with a manager certificate")),
        _ => Finding::problem(
            format!("{address} is unreachable: {problem}"),
            "run `wardroom doctor` on that machine: the manager may be down, locked or blocked by a firewall",
        ),
    };
    response.managers.iter().map(|manager| finding(&manager.address, &manager.problem)).collect()
}

pub fn address(info: &InfoResponse, response: &SelfTestResponse) -> Finding {
    match (info.role(), response.address_problem.as_str()) {
        (Role::Worker, _) => Finding::NotChecked("workers do not accept connections from other nodes".to_owned()),
        _ if info.address.parse::<std::net::SocketAddr>().is_err() => {
            Finding::NotChecked(format!("{} is a hostname, which other machines may resolve differently", info.address))
        }
        (_, "") => Finding::Ok(format!("{} points to this machine", info.address)),
        (_, problem) => Finding::problem(problem, "restore the address, or see `wardroom help recovery`"),
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::Trial;

    use super::*;

    fn tested(failing: Option<Ability>) -> SelfTest {
        let problem = |ability| if Some(ability) == failing { "forbidden; allow it".to_owned() } else { String::new() };
        let trials = DELIVERY_CHECKS
            .map(|DeliveryCheck { ability, .. }| Trial { ability: ability.into(), problem: problem(ability) });
        let response = SelfTestResponse { trials: trials.into(), system_service: true, ..SelfTestResponse::default() };
        SelfTest { response, read_here: Some(Ok(())), swap: Vec::new(), is_drained: false }
    }

    fn problems(tested: &SelfTest) -> Vec<&'static str> {
        let findings = delivery(Ok(tested)).into_iter();
        findings.filter(|(_, finding)| matches!(finding, Finding::Problem { .. })).map(|(name, _)| name).collect()
    }

    #[test]
    fn nothing_is_ok_that_was_not_tried() {
        assert!(
            delivery(Err(&SelfTestError::NoDaemon))
                .iter()
                .all(|(_, finding)| matches!(finding, Finding::NotChecked(_)))
        );
        assert!(delivery(Ok(&tested(None))).iter().all(|(_, finding)| matches!(finding, Finding::Ok(_))));
    }

    #[test]
    fn a_failed_trial_is_a_problem_unless_the_node_is_drained() {
        let failed = tested(Some(Ability::User));
        assert_eq!(problems(&failed), ["other users", "systemd unit"]);
        assert_eq!(problems(&SelfTest { is_drained: true, ..failed }), [""; 0]);
    }

    #[test]
    fn the_file_must_be_visible_here_and_stay_out_of_swap() {
        let unseen = SelfTest {
            read_here: Some(Err(TestFileError::Read(std::io::Error::other("no such file")))),
            ..tested(None)
        };
        assert_eq!(problems(&unseen)[0], "host programs");
        let mut swapping = SelfTest { swap: vec!["/dev/sda2".to_owned()], ..tested(None) };
        assert_eq!(problems(&swapping)[0], "secret files");
        swapping.response.swap_free = true;
        assert_eq!(problems(&swapping), [""; 0]);
    }
}
