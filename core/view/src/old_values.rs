//! Finds old values that a rotation should have erased and that still exist, and what would keep the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Rotation, RotationPhase, Secret, Task, UpdateState, UpdateStatus};

use crate::{credentials, format, members, rotations, secrets, service_status};

/// How long the erasure may take after its rotation is done, before the old value is reported.
const ERASING_MS: i64 = 30_000;
/// More services than this are counted.
const NAMED: usize = 3;

/// The ended rotations of a secret whose old value should be erased and still exists: one for each value, the newest.
pub fn kept<'a>(view: &ClusterView, rotations: impl IntoIterator<Item = &'a Rotation>) -> Vec<&'a Rotation> {
    let mut newest: BTreeMap<u32, &Rotation> = BTreeMap::new();
    let ended = rotations.into_iter().filter(|it| it.erases_old && it.from > 0 && !rotations::is_running(it));
    for rotation in ended.filter(|it| stored_version(view, it).is_some()) {
        let known = newest.entry(rotation.from).or_insert(rotation);
        if rotation.to > known.to {
            *known = rotation;
        }
    }
    newest.into_values().collect()
}

/// The newest version before the rotation in which the managers still store the value that it has replaced.
pub fn stored_version(view: &ClusterView, rotation: &Rotation) -> Option<u32> {
    let secret = view.secrets.get(&rotation.secret_id)?;
    let same = secret.versions_with_value_of(secret.version(rotation.from)?).map(|version| version.number);
    same.rev().find(|number| *number < rotation.to && secrets::is_encrypted(view, &secret.id, *number))
}

/// From when on it is a problem that the old value of an ended rotation still exists. Until then, it may just be being
/// erased.
pub fn reported_from_ms(rotation: &Rotation) -> i64 {
    if rotation.phase() == RotationPhase::Done { rotation.finished_at_ms.saturating_add(ERASING_MS) } else { 0 }
}

/// Why the old value of an ended rotation still exists. `None` while that is no problem.
pub fn reason(view: &ClusterView, rotation: &Rotation, now_ms: i64) -> Option<String> {
    if now_ms < reported_from_ms(rotation) {
        return None;
    }
    let from = stored_version(view, rotation)?;
    let to = rotation.to;
    let cause = rotations::cause(rotation);
    let because = if cause.is_empty() { String::new() } else { format!(": {cause}") };
    match rotation.phase() {
        RotationPhase::RolledBack => {
            Some(format!("services use v{from} again, because v{to} was rolled back{because}"))
        }
        RotationPhase::Done => {
            let secret = view.secrets.get(&rotation.secret_id)?;
            Some(match obstacles(view, secret, from, now_ms).as_slice() {
                [] => format!("v{from} has not been erased yet"),
                several => format!("v{from} is kept until {}", all(several)),
            })
        }
        _ => Some(format!("v{from} was not erased, because the rotation to v{to} failed{because}")),
    }
}

/// What keeps the current values of these secrets, if they are rotated with the order to erase them: `v1 is kept until
/// api runs`. `None` if nothing does.
pub fn stay(view: &ClusterView, secrets: &[&Secret], now_ms: i64) -> Option<String> {
    let current = secrets.iter().filter(|secret| secret.current > 0);
    let kept = current.filter_map(|secret| {
        let same = secret.versions_with_value_of(secret.current_version()?).rev().filter(|it| it.has_value());
        // The change also waits for what earlier rotations should have erased.
        let earlier = kept(view, view.rotations.of(&secret.id)).into_iter().filter_map(|it| stored_version(view, it));
        let numbers = same.map(|it| it.number).chain(earlier);
        numbers.map(|number| (number, obstacles(view, secret, number, now_ms))).find(|(_, until)| !until.is_empty())
    });
    let kept: Vec<(u32, Vec<Obstacle>)> = kept.collect();
    let until = all(kept.iter().flat_map(|(_, until)| until));
    match (kept.as_slice(), secrets.len()) {
        ([], _) => None,
        ([(version, _)], 1) => Some(format!("v{version} is kept until {until}")),
        (several, all) => {
            let several = format::number(several.len());
            let all = format::number(all);
            Some(format!("{several} of {all} old values are kept until {until}"))
        }
    }
}

/// What keeps a version of a secret from being erased. Each has the name of a service, node, hook or account, and
/// `Display` writes what has to happen, as the end of "until".
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    FailingService(String),
    PinnedBy(String),
    PausedUpdate(String),
    UnreachableNode(String),
    FailingRetireHook(String),
    EnabledAccount(String),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FailingService(service) => write!(f, "{service} is running"),
            Self::PinnedBy(service) => write!(f, "{service} no longer pins it"),
            Self::PausedUpdate(service) => write!(f, "the paused update of {service} is resumed"),
            Self::UnreachableNode(node) => write!(f, "{node} is reachable"),
            Self::FailingRetireHook(hook) => write!(f, "the retire hook {hook} succeeds"),
            Self::EnabledAccount(account) => write!(f, "the account {account} is disabled"),
        }
    }
}

/// Joins obstacles. Many services that have to run are counted.
pub fn all<'a>(obstacles: impl IntoIterator<Item = &'a Obstacle>) -> String {
    let obstacles: BTreeSet<&Obstacle> = obstacles.into_iter().collect();
    let failing = obstacles.iter().filter(|it| matches!(it, Obstacle::FailingService(_))).count();
    let mut texts: Vec<String> = obstacles.iter().map(ToString::to_string).collect();
    if failing > NAMED {
        // They sort first.
        texts.splice(..failing, [format!("{} services are running", format::number(failing))]);
    }
    texts.join(" and ")
}

pub fn obstacles(view: &ClusterView, secret: &Secret, version: u32, now_ms: i64) -> Vec<Obstacle> {
    let mut found = Vec::new();
    for service in view.services_granted(&secret.id) {
        let name = format::service_name(service);
        let mut grants = service.spec.iter().flat_map(|spec| &spec.grants).filter(|it| it.secret_id == secret.id);
        if grants.any(|grant| grant.pinned == version) {
            found.push(Obstacle::PinnedBy(name.to_owned()));
            continue;
        }
        let tasks: Vec<&Task> = view.tasks_of_service(&service.id).collect();
        let update = service.update_status.as_ref().map(UpdateStatus::state);
        if service_status::fails_now(view, service, &tasks, now_ms).is_some() {
            found.push(Obstacle::FailingService(name.to_owned()));
        } else if matches!(update, Some(UpdateState::Paused | UpdateState::RollbackPaused)) {
            found.push(Obstacle::PausedUpdate(name.to_owned()));
        }
    }
    let holds = |node_id: &str| {
        let mut held = secrets::file_records_on(view, node_id);
        held.any(|it| it.secret_id == secret.id && it.version == version && secrets::is_in_memory(it))
    };
    let unreachable = view.nodes.values().filter(|node| members::is_down(node) && holds(&node.id));
    found.extend(unreachable.map(|node| Obstacle::UnreachableNode(format::node_name(view, node))));
    for credential in credentials::unfinished(secret) {
        if credential.version != version || !credentials::works(&credential) {
            continue;
        }
        if !credentials::is_key(&credential) {
            found.push(Obstacle::EnabledAccount(credential.accounts.join(" and ")));
        } else if credential.failure.is_some() {
            found.push(Obstacle::FailingRetireHook(credential.hook));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{ServiceSpec, TaskState, Version, VersionState};

    use super::*;
    use crate::attention::{Severity, attention};
    use crate::testing;

    const NOW: i64 = 1_000_000;

    /// `db` was rotated from v1 to v2 with the order to erase v1. The service `api` fails.
    fn view(phase: RotationPhase, first: VersionState) -> ClusterView {
        let version = |number, state: VersionState| Version {
            key_check: if state == VersionState::Destroyed { String::new() } else { "aa".into() },
            ..testing::version(number, state)
        };
        let second = if first == VersionState::Current { VersionState::Failed } else { VersionState::Current };
        let secret = Secret {
            current: if first == VersionState::Current { 1 } else { 2 },
            versions: vec![version(1, first), version(2, second)],
            ..testing::secret("x", "db")
        };
        let grant = testing::grant("x", "db");
        let spec = ServiceSpec { grants: vec![grant], ..testing::spec("api", 1) };
        let task = Task {
            name: "api.1".into(),
            slot: 1,
            desired: TaskState::Running.into(),
            state: TaskState::Failed.into(),
            state_since_ms: NOW - 1_000,
            error: "exit code 1".into(),
            exit_code: 1,
            ..testing::task("t", "s", "n")
        };
        let rotation = Rotation {
            id: "r".into(),
            secret_id: "x".into(),
            secret_name: "db".into(),
            from: 1,
            to: 2,
            phase: phase.into(),
            message: "rolled back due to failure of task api.1: exit code 1".into(),
            erases_old: true,
            finished_at_ms: NOW - 1_000,
            ..Rotation::default()
        };
        testing::view().with(secret).with(testing::service("s", spec)).with(task).with(rotation).build()
    }

    /// What is said about the secret, and the command that helps.
    fn said(view: &ClusterView, now_ms: i64) -> Vec<(Severity, String, String)> {
        let found = attention(view, now_ms).into_iter().filter(|entry| entry.text().contains("db"));
        found.map(|entry| (entry.severity, entry.text(), entry.command)).collect()
    }

    #[test]
    fn an_old_value_is_reported_until_it_is_gone() {
        let failed = said(&view(RotationPhase::Failed, VersionState::Superseded), NOW);
        let text = "the old value of db still exists: v1 was not erased, because the rotation to v2 failed: \
                    failure of task api.1: exit code 1";
        assert_eq!(failed, [(Severity::Failure, text.to_owned(), "wardroom secret revoke db@1".to_owned())]);
        let back = said(&view(RotationPhase::RolledBack, VersionState::Current), NOW);
        assert_eq!((back.len(), back[0].0), (1, Severity::Failure));
        assert!(back[0].1.contains("services use v1 again"), "{back:?}");
        assert_eq!(back[0].2, "wardroom secret rotate --erase-old db");
        assert_eq!(said(&view(RotationPhase::Failed, VersionState::Destroyed), NOW), []);
    }

    #[test]
    fn many_obstacles_are_counted() {
        let failing = |name: &str| Obstacle::FailingService(name.to_owned());
        let node = Obstacle::UnreachableNode("w".to_owned());
        assert_eq!(
            all([&failing("web"), &node, &failing("api")]),
            "api is running and web is running and w is reachable"
        );
        let many: Vec<Obstacle> = (0..60).map(|number| failing(&format!("s{number}"))).collect();
        assert_eq!(all(many.iter().chain([&node])), "60 services are running and w is reachable");
    }

    #[test]
    fn workers_have_some_time_to_erase_a_value() {
        let done = view(RotationPhase::Done, VersionState::Superseded);
        assert_eq!(said(&done, NOW), []);
        let later = said(&done, NOW + ERASING_MS);
        assert!(later[0].1.ends_with("v1 is kept until api is running"), "{later:?}");
    }
}
