//! Turns the daemon's state and the results of its self-test into findings, which are the rows that `doctor` prints.

use wardroom_api::CallError;
use wardroom_api::v1::{Ability, InfoResponse, LocalState, Role, SelfTestResponse};

use super::decisions::Finding;

/// A check whose result comes from the daemon's self-test.
struct DeliveryCheck {
    name: &'static str,
    ability: Ability,
    /// The text to show if this part of the daemon's self-test has passed.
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

/// Why this process could not read the expected content from the daemon's test file.
#[derive(Debug, thiserror::Error)]
pub enum TestFileError {
    #[error("its content is not as expected")]
    OtherContent,
    #[error(transparent)]
    Read(std::io::Error),
}

/// The results of the daemon's self-test, together with the facts about this machine that we need to interpret them.
pub struct SelfTest {
    pub response: SelfTestResponse,
    /// Whether this process could read the daemon's test file. `None` if we didn't try, because this user isn't
    /// supposed to have access.
    pub test_file_read: Option<Result<(), TestFileError>>,
    /// The disks to which this machine swaps without encryption.
    pub unencrypted_swap: Vec<String>,
    /// Whether this node is drained. A drained node runs no tasks, so it is no problem if its systemd unit forbids
    /// things that tasks need.
    pub is_drained: bool,
}

/// Turns the daemon's self-test into findings, each with the name of its check. There is one for each way of delivering
/// a secret, and one for the systemd unit. If the self-test didn't run, they all say "not checked".
pub fn delivery_findings(self_test: Result<&SelfTest, &SelfTestError>) -> Vec<(&'static str, Finding)> {
    let mut findings = Vec::new();
    let mut failed_checks = Vec::new();
    for check in DELIVERY_CHECKS {
        let finding = match self_test {
            Ok(self_test) => ability_finding(self_test, check.ability, check.success),
            Err(reason) => Finding::NotChecked(reason.to_string()),
        };
        if matches!(finding, Finding::Problem { .. }) {
            failed_checks.push(check.name);
        }
        findings.push((check.name, finding));
    }
    findings.push(("systemd unit", unit_finding(self_test, &failed_checks)));
    findings
}

/// Returns the finding for one part of the daemon's self-test, such as starting a process. `success` is the text to
/// show if that part passed.
fn ability_finding(self_test: &SelfTest, ability: Ability, success: &str) -> Finding {
    let Some(trial) = self_test.response.trials.iter().find(|trial| trial.ability() == ability) else {
        return Finding::NotChecked(why_not_tried(&self_test.response, ability).to_owned());
    };
    if !trial.problem.is_empty() {
        if self_test.is_drained {
            return Finding::NotChecked(format!("this node is drained; it could not {}", ability.action()));
        }
        // The API has one text for the cause and the advice, which the daemon separates with a semicolon.
        return match trial.problem.split_once("; ") {
            Some((cause, advice)) => Finding::problem(cause, advice),
            None => Finding::problem(&trial.problem, "see `journalctl -u wardroom`"),
        };
    }

    // The daemon's own test has passed. Two of the checks also depend on what this command has found.
    let may_swap_to_disk = !self_test.response.swap_free && !self_test.unencrypted_swap.is_empty();
    match (ability, &self_test.test_file_read) {
        (Ability::Files, _) if may_swap_to_disk => Finding::problem(
            format!("secret files may be swapped to {}", self_test.unencrypted_swap.join(", ")),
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

/// Explains why the daemon skipped the part of its self-test that tests `ability`. The daemon gives no reason, so we
/// infer one: an earlier part has failed, there is no container engine, or the daemon isn't root.
fn why_not_tried(response: &SelfTestResponse, ability: Ability) -> &'static str {
    if has_failed(response, Ability::Files) {
        "the daemon could not write its test file"
    } else if ability == Ability::Container {
        "no container engine is available to the daemon"
    } else if has_failed(response, Ability::Process) {
        "the daemon could not start a process"
    } else {
        "the daemon is not running as root"
    }
}

fn has_failed(response: &SelfTestResponse, ability: Ability) -> bool {
    response.trials.iter().any(|trial| trial.ability() == ability && !trial.problem.is_empty())
}

/// Returns the finding for the daemon's systemd unit. If any part of the self-test has failed, a restriction in the
/// unit is a likely cause, so the unit is reported as a problem too.
fn unit_finding(self_test: Result<&SelfTest, &SelfTestError>, failed_checks: &[&str]) -> Finding {
    let self_test = match self_test {
        Ok(self_test) => self_test,
        Err(reason) => return Finding::NotChecked(reason.to_string()),
    };
    if !self_test.response.system_service {
        return Finding::NotChecked("this daemon was not started by systemd".to_owned());
    }
    if self_test.is_drained {
        return Finding::NotChecked("this node is drained, and runs no tasks".to_owned());
    }
    if failed_checks.is_empty() {
        return Finding::Ok("the unit allows everything that was tested above".to_owned());
    }
    Finding::problem(
        format!("the unit or the kernel may have caused these failures: {}", failed_checks.join(", ")),
        "`systemctl cat wardroom` shows the unit; change it with `systemctl edit wardroom`, then restart the \
         daemon",
    )
}

/// Returns the finding for this machine's node: whether it is in a cluster, unlocked and connected.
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
        // The API has one text for the error. If the daemon has advice, it follows the last semicolon.
        LocalState::Error => match info.error.rsplit_once("; ") {
            Some((cause, advice)) => Finding::problem(cause, advice),
            None => Finding::problem(info.error.trim_end_matches('.'), "see `wardroom help recovery`"),
        },
    }
}

/// Returns a finding for each manager, which says whether the daemon can reach it.
pub fn managers(info: &InfoResponse, response: &SelfTestResponse) -> Vec<Finding> {
    response.managers.iter().map(|manager| manager_finding(info, &manager.address, &manager.problem)).collect()
}

/// Returns the finding for the manager at `address`. `problem` says why the daemon couldn't reach it, and is empty if
/// it could.
fn manager_finding(info: &InfoResponse, address: &str, problem: &str) -> Finding {
    if !problem.is_empty() {
        return Finding::problem(
            format!("{address} is unreachable: {problem}"),
            "run `wardroom doctor` on that machine: the manager may be down, locked or blocked by a firewall",
        );
    }
    // The daemon doesn't use the network to reach its own manager. So a response says nothing about the address, and we
    // don't claim that the address works.
    if address == info.address {
        return Finding::Ok("this machine's manager is responding".to_owned());
    }
    Finding::Ok(format!("{address} responds with a manager certificate"))
}

/// Checks whether the address that this manager advertises to other nodes still belongs to this machine.
pub fn address(info: &InfoResponse, response: &SelfTestResponse) -> Finding {
    if info.role() == Role::Worker {
        Finding::NotChecked("workers do not accept connections from other nodes".to_owned())
    } else if info.address.parse::<std::net::SocketAddr>().is_err() {
        Finding::NotChecked(format!("{} is a hostname, which other machines may resolve differently", info.address))
    } else if response.address_problem.is_empty() {
        Finding::Ok(format!("{} points to this machine", info.address))
    } else {
        Finding::problem(&response.address_problem, "restore the address, or see `wardroom help recovery`")
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::Trial;

    use super::*;

    fn self_test(failing: Option<Ability>) -> SelfTest {
        let problem = |ability| if Some(ability) == failing { "forbidden; allow it".to_owned() } else { String::new() };
        let trials = DELIVERY_CHECKS
            .map(|DeliveryCheck { ability, .. }| Trial { ability: ability.into(), problem: problem(ability) });
        let response = SelfTestResponse { trials: trials.into(), system_service: true, ..SelfTestResponse::default() };
        SelfTest { response, test_file_read: Some(Ok(())), unencrypted_swap: Vec::new(), is_drained: false }
    }

    fn problems(self_test: &SelfTest) -> Vec<&'static str> {
        let findings = delivery_findings(Ok(self_test)).into_iter();
        findings.filter(|(_, finding)| matches!(finding, Finding::Problem { .. })).map(|(name, _)| name).collect()
    }

    #[test]
    fn nothing_is_ok_that_was_not_tried() {
        assert!(
            delivery_findings(Err(&SelfTestError::NoDaemon))
                .iter()
                .all(|(_, finding)| matches!(finding, Finding::NotChecked(_)))
        );
        assert!(delivery_findings(Ok(&self_test(None))).iter().all(|(_, finding)| matches!(finding, Finding::Ok(_))));
    }

    #[test]
    fn a_failed_trial_is_a_problem_unless_the_node_is_drained() {
        let failed = self_test(Some(Ability::User));
        assert_eq!(problems(&failed), ["other users", "systemd unit"]);
        assert_eq!(problems(&SelfTest { is_drained: true, ..failed }), [""; 0]);
    }

    #[test]
    fn the_file_must_be_visible_here_and_stay_out_of_swap() {
        let unseen = SelfTest {
            test_file_read: Some(Err(TestFileError::Read(std::io::Error::other("no such file")))),
            ..self_test(None)
        };
        assert_eq!(problems(&unseen)[0], "host programs");
        let mut swapping = SelfTest { unencrypted_swap: vec!["/dev/sda2".to_owned()], ..self_test(None) };
        assert_eq!(problems(&swapping)[0], "secret files");
        swapping.response.swap_free = true;
        assert_eq!(problems(&swapping), [""; 0]);
    }
}
