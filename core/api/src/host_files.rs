//! Defines what workers and clients agree on about a machine: facts of its node, and the hooks of its programs.

use std::path::{Path, PathBuf};

use crate::v1::{Ability, Node, Reload, ReloadCommand, Trial, reload};

/// The fact with the folder in which each service of the files executor has a path that stays.
pub const SERVICE_PATHS_FACT: &str = "files.folder";
/// The time limit of a reload hook. It is long enough for programs that are reloaded by a script.
pub const RELOAD_TIMEOUT_MS: u64 = 30_000;
/// The time limit to stop or start a unit. It is longer than the 90 s that systemd allows by default.
pub const UNIT_TIMEOUT_MS: u64 = 100_000;
/// The fact that a node reports if its engine is a manager of a Docker Swarm, with the value `true`.
pub const SWARM_MANAGER_FACT: &str = "engine.swarm.manager";
/// What the file contains that a daemon delivers to test itself.
pub const SELF_TEST_CONTENT: &[u8] = b"the daemon has delivered this file to test itself\n";
/// Managers drop a longer fact. Its name counts, too.
const FACT_BYTES_MAX: usize = 256;
/// The abilities that a daemon tests at its start, with the fact that it reports if one is missing.
const PROBLEM_FACTS: [(Ability, &str); 5] = [
    (Ability::Files, "problem.files"),
    (Ability::Host, "problem.host"),
    (Ability::Process, "problem.process"),
    (Ability::User, "problem.user"),
    (Ability::Reads, "problem.reads"),
];
/// The command of a hook that restarts a unit, without the unit.
pub const RESTART: [&str; 3] = ["systemctl", "restart", "--"];

impl Ability {
    /// What a worker does with it, in words that follow "cannot".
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
    /// The name and the value of the fact that reports this trial, if it has failed.
    pub fn fact(&self) -> Option<(String, String)> {
        let (_, name) = PROBLEM_FACTS.iter().find(|(ability, _)| *ability == self.ability())?;
        let mut problem = self.problem.as_str();
        // The end says what to change, so the beginning is left out.
        while name.len() + problem.len() > FACT_BYTES_MAX {
            problem = problem.split_once(' ').map_or("", |(_, rest)| rest);
        }
        (!problem.is_empty()).then(|| ((*name).to_owned(), problem.to_owned()))
    }
}

impl Node {
    /// What the node's daemon could not do when it started, each with the cause and what to change.
    pub fn problems(&self) -> impl Iterator<Item = (Ability, &str)> {
        PROBLEM_FACTS.iter().filter_map(|(ability, name)| Some((*ability, self.facts.get(*name)?.as_str())))
    }

    /// The path that stays for the files of a service of the files executor, if this node has such paths.
    pub fn service_path(&self, service: &str) -> Option<PathBuf> {
        self.facts.get(SERVICE_PATHS_FACT).map(|folder| Path::new(folder).join(service))
    }
}

impl reload::How {
    /// The hook that restarts a systemd unit. It is stored as a command, so that managers and workers of every release
    /// accept it. `None` if `unit` is not the name of one unit: systemctl would also take a pattern.
    pub fn restart_unit(unit: &str) -> Option<Self> {
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b":-_.\\@".contains(&byte);
        let words = RESTART.into_iter().chain([unit]).map(str::to_owned).collect();
        let hook = Self::Command(ReloadCommand { words });
        (!unit.is_empty() && unit.bytes().all(fits)).then_some(hook)
    }
}

impl Reload {
    /// The unit that this hook restarts, if [`reload::How::restart_unit`] has made it.
    pub fn restarted_unit(&self) -> Option<&str> {
        let Some(reload::How::Command(ReloadCommand { words })) = &self.how else { return None };
        let (unit, command) = words.split_last()?;
        (command == RESTART).then_some(unit.as_str())
    }

    /// How long a worker may spend on this hook when files change. A restarted unit is stopped and then started.
    pub fn longest_ms(&self) -> u64 {
        if self.restarted_unit().is_some() { 2 * UNIT_TIMEOUT_MS } else { RELOAD_TIMEOUT_MS }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_name_of_one_unit_can_be_restarted() {
        let hook = Reload { how: reload::How::restart_unit("app@1.service") };
        assert_eq!(hook.restarted_unit(), Some("app@1.service"));
        for wrong in ["", "app*", "a b", "/dev/sda"] {
            assert_eq!(reload::How::restart_unit(wrong), None, "{wrong}");
        }
        let words = ["systemctl", "restart", "app"].map(str::to_owned).to_vec();
        let own_command = Reload { how: Some(reload::How::Command(ReloadCommand { words })) };
        assert_eq!(own_command.restarted_unit(), None);
    }

    #[test]
    fn a_long_problem_keeps_its_advice_and_a_success_is_no_fact() {
        let trial = |problem: String| Trial { ability: Ability::User.into(), problem };
        assert_eq!(trial(String::new()).fact(), None);
        let facts = trial("cause ".repeat(100) + "change this line").fact().into_iter().collect();
        let node = Node { facts, ..Node::default() };
        let problems: Vec<_> = node.problems().collect();
        assert!(matches!(problems[..], [(Ability::User, text)] if text.len() < 250 && text.ends_with("this line")));
    }
}
