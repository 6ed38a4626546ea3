//! Defines what workers and clients must agree on about a machine: the facts that its node reports, and the reload
//! hooks of its programs. A fact is a name with a value, like a label that the node sets itself.

use std::path::{Path, PathBuf};

use crate::v1::{Ability, Node, Reload, ReloadCommand, Trial, reload};

/// The key of the node fact (an attribute that a node reports about itself) that names the node's directory for host
/// secrets. Each service with the `files` executor has a fixed subdirectory there.
pub const SERVICE_PATHS_FACT: &str = "files.folder";
/// Follows the name of a unit that has a value from `EnvironmentFile=`, which no reload replaces.
pub const IN_VARIABLES: &str = " (in its variables)";
/// Follows the name of a unit or container that has read the newest file too, but has not restarted.
pub const RELOADED: &str = " (reloaded)";
/// Precedes the id of a container among the programs that have a value.
pub const CONTAINER: &str = "container ";
/// The time limit of a reload hook. It is long enough for programs that are reloaded by a script.
pub const RELOAD_TIMEOUT_MS: u64 = 30_000;
/// The time limit for stopping or starting a systemd unit. It is longer than systemd's own default of 90 seconds.
pub const UNIT_TIMEOUT_MS: u64 = 100_000;
/// The key of the node fact (an attribute that a node reports about itself) that is `true` if the node's Docker Engine
/// is a manager of a Docker Swarm.
pub const SWARM_MANAGER_FACT: &str = "engine.swarm.manager";
/// The content of the file that a daemon delivers to test itself.
pub const SELF_TEST_CONTENT: &[u8] = b"the daemon has delivered this file to test itself\n";
/// The maximum size of a node fact (an attribute that a node reports about itself), counting its name and its value.
/// Managers drop longer facts.
const FACT_BYTES_MAX: usize = 256;
/// The abilities that a daemon tests when it starts, each with the node attribute in which it reports a failed test.
const PROBLEM_ATTRIBUTES: [(Ability, &str); 5] = [
    (Ability::Files, "problem.files"),
    (Ability::Host, "problem.host"),
    (Ability::Process, "problem.process"),
    (Ability::User, "problem.user"),
    (Ability::Reads, "problem.reads"),
];
/// The commands of hooks that restart or reload systemd units. The names of the units follow.
const RESTART_UNITS_COMMAND: [&str; 3] = ["systemctl", "restart", "--"];
const RELOAD_UNITS_COMMAND: [&str; 3] = ["systemctl", "reload", "--"];

/// The form in which unit names are compared, because systemd takes `app` to mean `app.service`.
pub fn short_unit_name(unit: &str) -> &str {
    unit.trim_end_matches(".service")
}

impl Ability {
    /// Describes the ability as a phrase that can follow "cannot", such as "run processes".
    pub fn action(self) -> &'static str {
        match self {
            Self::Files | Self::Unspecified => "deliver secrets",
            Self::Host => "give secrets to containers and programs of its machine",
            Self::Process => "run processes",
            Self::User => "run processes as another user",
            Self::Reads => "tell which program has read a secret",
            Self::Container => "give secrets to containers",
        }
    }
}

impl Trial {
    /// Returns the name and the value of the node attribute (fact) that tells the managers why this self-test failed.
    /// Each test covers one ability of the daemon, such as running processes.
    ///
    /// Returns `None` if the test has succeeded, if its ability has no such attribute, or if even the last word of the
    /// explanation is too long.
    pub fn problem_fact(&self) -> Option<(String, String)> {
        let &(_, name) = PROBLEM_ATTRIBUTES.iter().find(|(ability, _)| *ability == self.ability())?;
        let mut problem = self.problem.as_str();
        // If the text is too long for an attribute, drop words from its beginning. The end is more useful, because it
        // says how to fix the problem.
        while name.len() + problem.len() > FACT_BYTES_MAX {
            let (_first_word, other_words) = problem.split_once(' ')?;
            problem = other_words;
        }
        (!problem.is_empty()).then(|| (name.to_owned(), problem.to_owned()))
    }
}

impl Node {
    /// Returns the abilities that failed the self-test of the node's daemon, each with a text that gives the cause and
    /// the fix.
    pub fn problems(&self) -> impl Iterator<Item = (Ability, &str)> {
        PROBLEM_ATTRIBUTES.iter().filter_map(|&(ability, name)| {
            let problem = self.attributes.get(name)?;
            Some((ability, problem.as_str()))
        })
    }

    /// The directory on this node that holds the secrets of `service`, a service with the `files` executor. Returns
    /// `None` if the node does not report such a directory.
    pub fn service_path(&self, service: &str) -> Option<PathBuf> {
        self.attributes.get(SERVICE_PATHS_FACT).map(|directory| Path::new(directory).join(service))
    }
}

impl reload::How {
    /// Returns a hook that restarts systemd units, or `None` if one of the names is not valid.
    pub fn restart_units(units: &[String]) -> Option<Self> {
        Self::systemctl(RESTART_UNITS_COMMAND, units)
    }

    /// Returns a hook that reloads systemd units, or `None` if one of several names is not valid.
    pub fn reload_units(units: &[String]) -> Option<Self> {
        if let [unit] = units { Some(Self::Unit(unit.clone())) } else { Self::systemctl(RELOAD_UNITS_COMMAND, units) }
    }

    /// The hook is stored as a plain command, so that managers and workers of every release accept it. Patterns are
    /// not valid, because they could match units that nobody has meant.
    fn systemctl(command: [&str; 3], units: &[String]) -> Option<Self> {
        let is_valid = |unit: &String| {
            !unit.is_empty() && unit.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":-_.\\@".contains(&byte))
        };
        let words = [&command.map(str::to_owned), units].concat();
        (!units.is_empty() && units.iter().all(is_valid)).then_some(Self::Command(ReloadCommand { words }))
    }
}

impl Reload {
    /// The units that this hook restarts, if it was created by [`reload::How::restart_units`].
    pub fn restarted_units(&self) -> &[String] {
        self.arguments_after(RESTART_UNITS_COMMAND)
    }

    /// The units that this hook reloads, if it was created by [`reload::How::reload_units`].
    pub fn reloaded_units(&self) -> &[String] {
        match &self.how {
            Some(reload::How::Unit(unit)) => std::slice::from_ref(unit),
            _ => self.arguments_after(RELOAD_UNITS_COMMAND),
        }
    }

    fn arguments_after(&self, command: [&str; 3]) -> &[String] {
        let Some(reload::How::Command(ReloadCommand { words })) = &self.how else { return &[] };
        match words.split_at_checked(command.len()) {
            Some((start, units)) if start == command => units,
            _ => &[],
        }
    }

    /// Whether the hook is known to stop its program. What a script does is unknown.
    pub fn restarts(&self) -> bool {
        let Some(reload::How::Command(ReloadCommand { words })) = &self.how else { return false };
        let mut words = words.iter().flat_map(|word| word.split_whitespace());
        words.any(|word| ["restart", "try-restart", "stop", "down", "--force-recreate"].contains(&word))
    }

    /// Whether the hook only tells a running program to read its files again.
    pub fn only_reloads(&self) -> bool {
        !self.reloaded_units().is_empty() || matches!(self.how, Some(reload::How::Pidfile(_)))
    }

    /// Says what the hook does and what is watched afterwards, such as `app is reloaded and watched for crashes`.
    pub fn describe(&self) -> String {
        let about = |units: &[String], verb| {
            format!(
                "{} {} {verb} and watched for crashes",
                units.join(", "),
                if units.len() == 1 { "is" } else { "are" }
            )
        };
        match (self.restarted_units(), self.reloaded_units(), &self.how) {
            (units @ [_, ..], ..) => about(units, "restarted with any dependent units,"),
            (_, units @ [_, ..], _) => about(units, "reloaded"),
            (.., Some(reload::How::Pidfile(file))) => {
                format!("the process of {} is signalled and watched for crashes", file.path)
            }
            _ if self.restarts() => {
                "the reload command runs, even for a stopped program, and any reader is watched".to_owned()
            }
            _ => "the reload command runs, and any reader is watched".to_owned(),
        }
    }

    /// Returns how long a worker may spend on this hook. A restart gets the time both to stop and to start the unit.
    pub fn timeout_ms(&self) -> u64 {
        if self.restarted_units().is_empty() && self.reloaded_units().is_empty() {
            RELOAD_TIMEOUT_MS
        } else {
            2 * UNIT_TIMEOUT_MS
        }
    }
}

/// How long a worker waits after a reload hook for a program that runs for `monitor_ms`. It may start late.
pub fn longest_watch_ms(monitor_ms: u64) -> u64 {
    monitor_ms.saturating_mul(2).saturating_add(10_000)
}

/// The directory of the daemon's read-only socket, which containers may mount.
pub const READ_ONLY_SOCKET_DIR: &str = "/run/wardroom/readonly";

/// Returns a warning if a bind mount of `source` reaches the daemon's sockets, its state or the files of other tasks.
pub fn mount_warning(service: &str, source: &str) -> Option<String> {
    let path = Path::new(source);
    let path = path.strip_prefix("/var/run").map_or(path.to_owned(), |rest| Path::new("/run").join(rest));
    let reaches = |private: &str| path.starts_with(private) || Path::new(private).starts_with(&path);
    let exposed = if !path.is_absolute() {
        return None;
    } else if ["/run/wardroom/wardroom.sock", "/run/wardroom/docker.sock"].into_iter().any(reaches) {
        "wardroom's admin socket, and so to every secret"
    } else if ["/run/wardroom/secrets", "/run/wardroom/files"].into_iter().any(reaches) {
        "the secret files of other services"
    } else if reaches("/var/lib/wardroom") {
        "wardroom's keys and data"
    } else {
        return None;
    };
    Some(format!(
        "the mount of {source} gives service {service} access to {exposed}; mount only what it needs, such as \
         {READ_ONLY_SOCKET_DIR} to discover services"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_units_with_plain_names_can_be_restarted() {
        let units = ["app@1.service", "queue"].map(str::to_owned);
        assert_eq!(Reload { how: reload::How::restart_units(&units) }.restarted_units(), units);
        for wrong in ["", "app*", "a b", "/dev/sda"] {
            assert_eq!(reload::How::restart_units(&["app".into(), wrong.into()]), None, "{wrong}");
        }
        let words = ["systemctl", "restart", "app"].map(str::to_owned).to_vec();
        let own_command = Reload { how: Some(reload::How::Command(ReloadCommand { words })) };
        assert!(own_command.restarted_units().is_empty());
    }

    #[test]
    fn a_long_problem_keeps_its_advice_and_a_success_is_no_fact() {
        let trial = |problem: String| Trial { ability: Ability::User.into(), problem };
        assert_eq!(trial(String::new()).problem_fact(), None);
        let facts = trial("cause ".repeat(100) + "change this line").problem_fact().into_iter().collect();
        let node = Node { attributes: facts, ..Node::default() };
        let problems: Vec<_> = node.problems().collect();
        assert!(matches!(problems[..], [(Ability::User, text)] if text.len() < 250 && text.ends_with("this line")));
    }
}
