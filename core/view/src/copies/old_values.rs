//! Finds old values that a rotation should have erased but that still exist, and the obstacles to erasing a value.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Rotation, RotationPhase, Secret, Service, Task};

use super::reads;
use crate::{credentials, format, grants, members, rotations, secrets, service_status};

/// How long the erasure may take after a successful rotation before the old value is reported.
const ERASURE_GRACE_MS: i64 = 30_000;
/// If more services than this are failing, a list of obstacles counts them instead of naming them.
const MAX_NAMED_SERVICES: usize = 3;

/// The secret's finished rotations that were asked to erase the old value, although the managers still store that
/// value. If several rotations started from the same version, only the newest is returned.
pub fn rotations_with_unerased_value<'a>(view: &'a ClusterView, secret_id: &str) -> Vec<&'a Rotation> {
    let mut newest_by_old_version: BTreeMap<u32, &Rotation> = BTreeMap::new();
    for rotation in view.rotations.owned_by(secret_id) {
        let has_replaced_a_version = rotation.from > 0;
        let should_have_erased = rotation.erases_old && has_replaced_a_version && !rotations::is_running(rotation);
        if !should_have_erased || version_with_old_value(view, rotation).is_none() {
            continue;
        }
        let newest = newest_by_old_version.entry(rotation.from).or_insert(rotation);
        if rotation.to > newest.to {
            *newest = rotation;
        }
    }
    newest_by_old_version.into_values().collect()
}

/// Finds the version in which the managers still store the value that `rotation` replaced, or `None` if the value is
/// gone. If rollbacks have put the value in several stored versions, returns the newest one from before the rotation.
pub fn version_with_old_value(view: &ClusterView, rotation: &Rotation) -> Option<u32> {
    let secret = view.secrets.get(&rotation.secret_id)?;
    let old_version = secret.version(rotation.from)?;
    let numbers = secret.versions_with_value_of(old_version).map(|version| version.number);
    numbers.rev().find(|number| *number < rotation.to && secrets::is_value_stored(view, &secret.id, *number))
}

/// The time from which we warn if a finished rotation has left its old value behind.
///
/// A successful rotation gets a grace period to erase the value. For one that failed or was rolled back, this returns
/// 0, so that we warn at once.
pub fn erasure_overdue_from_ms(rotation: &Rotation) -> i64 {
    if rotation.phase() == RotationPhase::Done { rotation.finished_at_ms.saturating_add(ERASURE_GRACE_MS) } else { 0 }
}

/// Explains why the old value of a finished rotation still exists. Returns `None` if the managers no longer store the
/// value, or during the grace period for its erasure.
pub fn why_not_erased(view: &ClusterView, rotation: &Rotation, now_ms: i64) -> Option<String> {
    if now_ms < erasure_overdue_from_ms(rotation) {
        return None;
    }
    let old_version = version_with_old_value(view, rotation)?;
    let new_version = rotation.to;
    let cause = rotations::failure_cause(rotation);
    let cause_suffix = if cause.is_empty() { String::new() } else { format!(": {cause}") };

    match rotation.phase() {
        RotationPhase::RolledBack => {
            Some(format!("services use v{old_version} again, because v{new_version} was rolled back{cause_suffix}"))
        }
        RotationPhase::Done => {
            let secret = view.secrets.get(&rotation.secret_id)?;
            Some(match obstacles(view, secret, old_version, now_ms).as_slice() {
                [] => format!("v{old_version} has not been erased yet"),
                obstacles => format!("v{old_version} is kept until {}", describe_obstacles(obstacles)),
            })
        }
        _ => {
            Some(format!("v{old_version} was not erased, because the rotation to v{new_version} failed{cause_suffix}"))
        }
    }
}

/// Predicts what would delay the erasure of the old values if these secrets were rotated now, such as `v1 is kept until
/// api is running`. Returns `None` if nothing would.
pub fn predict_erasure_delay(view: &ClusterView, secrets: &[&Secret], now_ms: i64) -> Option<String> {
    let blocked_versions: Vec<BlockedVersion> = secrets
        .iter()
        .filter(|secret| secret.current > 0)
        .filter_map(|secret| first_blocked_version(view, secret, now_ms))
        .collect();
    let first = blocked_versions.first()?;

    let conditions = describe_obstacles(blocked_versions.iter().flat_map(|version| &version.obstacles));
    if secrets.len() == 1 {
        return Some(format!("v{} is kept until {conditions}", first.number));
    }
    let blocked_count = format::number(blocked_versions.len());
    let total = format::number(secrets.len());
    Some(format!("{blocked_count} of {total} old values are kept until {conditions}"))
}

/// A version that cannot be erased yet, with the reasons.
struct BlockedVersion {
    number: u32,
    obstacles: Vec<Obstacle>,
}

/// Finds the first version that a rotation of the secret would have to erase but could not erase right now, for example
/// because a service pins it.
fn first_blocked_version(view: &ClusterView, secret: &Secret, now_ms: i64) -> Option<BlockedVersion> {
    let with_current_value = secret
        .versions_with_value_of(secret.current_version()?)
        .rev()
        .filter(|version| version.has_value())
        .map(|version| version.number);
    // A rotation also waits for the values that earlier rotations should have erased.
    let from_earlier_rotations = rotations_with_unerased_value(view, &secret.id)
        .into_iter()
        .filter_map(|rotation| version_with_old_value(view, rotation));

    with_current_value
        .chain(from_earlier_rotations)
        .map(|number| BlockedVersion { number, obstacles: obstacles(view, secret, number, now_ms) })
        .find(|version| !version.obstacles.is_empty())
}

/// Something that prevents the erasure of a version. Each variant holds the name of a service, node, hook or account.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    FailingService(String),
    PinnedBy(String),
    PausedUpdate(String),
    IgnoredSignal(String),
    /// Holds the version, such as `db@1`.
    UnwatchedPrograms(String),
    UnreachableNode(String),
    FailingRetireHook(String),
    EnabledAccount(String),
}

impl fmt::Display for Obstacle {
    /// Writes the condition that removes the obstacle, to complete the sentence "v1 is kept until …".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FailingService(service) => write!(f, "{service} is running"),
            Self::PinnedBy(service) => write!(f, "{service} no longer pins it"),
            Self::PausedUpdate(service) => write!(f, "the paused update of {service} is resumed"),
            Self::IgnoredSignal(service) => write!(f, "{service} reads the new value, which it may have rejected"),
            Self::UnwatchedPrograms(version) => write!(
                f,
                "you have seen the programs of `render` or `run` work with the new value, and run `wardroom secret \
                 revoke {version}`"
            ),
            Self::UnreachableNode(node) => write!(f, "{node} is reachable"),
            Self::FailingRetireHook(hook) => write!(f, "the retire hook {hook} succeeds"),
            Self::EnabledAccount(account) => write!(f, "the account {account} is disabled"),
        }
    }
}

/// Joins the conditions that remove the obstacles with "and". Many failing services are counted instead of named.
pub fn describe_obstacles<'a>(obstacles: impl IntoIterator<Item = &'a Obstacle>) -> String {
    let obstacles: BTreeSet<&Obstacle> = obstacles.into_iter().collect();
    let failing_count = obstacles.iter().filter(|obstacle| matches!(obstacle, Obstacle::FailingService(_))).count();
    let mut conditions: Vec<String> = obstacles.iter().map(ToString::to_string).collect();
    if failing_count > MAX_NAMED_SERVICES {
        // The failing services are at the start, because `FailingService` is the first variant.
        conditions.splice(..failing_count, [format!("{} services are running", format::number(failing_count))]);
    }
    conditions.join(" and ")
}

/// Finds the services, nodes and credentials that prevent the erasure of one version of the secret.
pub fn obstacles(view: &ClusterView, secret: &Secret, version: u32, now_ms: i64) -> Vec<Obstacle> {
    let mut obstacles: Vec<Obstacle> = view
        .services_granted(&secret.id)
        .filter_map(|service| service_obstacle(view, service, &secret.id, version, now_ms))
        .collect();

    if has_unwatched_programs(view, secret, version) {
        obstacles.push(Obstacle::UnwatchedPrograms(format!("{}@{version}", secret.name)));
    }

    for node in view.nodes.values() {
        if members::is_down(node) && node_has_version(view, &node.id, &secret.id, version) {
            obstacles.push(Obstacle::UnreachableNode(format::node_name(view, node)));
        }
    }

    for credential in credentials::pending_withdrawals(secret) {
        if credential.version != version || !credentials::still_works(&credential) {
            continue;
        }
        // An account is an obstacle for as long as it works, and a key only if its retire hook has failed.
        if !credentials::is_key(&credential) {
            obstacles.push(Obstacle::EnabledAccount(credential.accounts.join(" and ")));
        } else if credential.failure.is_some() {
            obstacles.push(Obstacle::FailingRetireHook(credential.hook));
        }
    }
    obstacles
}

/// Why the service cannot move off this version of the secret: it pins the version, fails, has a paused update,
/// or has ignored its signal.
fn service_obstacle(
    view: &ClusterView,
    service: &Service,
    secret_id: &str,
    version: u32,
    now_ms: i64,
) -> Option<Obstacle> {
    let name = format::service_name(service);
    if grants::of_service(service).iter().any(|grant| grant.secret_id == secret_id && grant.pinned == version) {
        return Some(Obstacle::PinnedBy(name.to_owned()));
    }

    let tasks: Vec<&Task> = view.tasks_of_service(&service.id).collect();
    // A rotation does not wait for tasks that have no node, or are cut off.
    let is_skipped = |task: &&Task| task.node_id.is_empty() || members::is_task_unreachable(view, task);
    let active: Vec<&Task> = tasks.iter().copied().filter(|task| format::is_active(task)).collect();
    let is_awaited = active.is_empty() || !active.iter().all(is_skipped);
    if is_awaited && service_status::current_failure_reason(view, service, &tasks, now_ms).is_some() {
        return Some(Obstacle::FailingService(name.to_owned()));
    }
    if service_status::is_update_paused(service) {
        return Some(Obstacle::PausedUpdate(name.to_owned()));
    }
    let mut used = tasks.iter().flat_map(|task| reads::values_in_use(view, task));
    used.any(|file| file.secret_id == secret_id && file.version == version && reads::has_ignored_signal(view, file))
        .then(|| Obstacle::IgnoredSignal(name.to_owned()))
}

/// Whether a running `run` or `render` has passed the stored version to programs that nobody watches.
fn has_unwatched_programs(view: &ClusterView, secret: &Secret, version: u32) -> bool {
    let mut specs = view.services_granted(&secret.id).flat_map(|service| &service.spec);
    let mut files = view.file_records_of_secret(&secret.id).chain(view.unconfirmed_copies.owned_by(&secret.id));
    specs.any(wardroom_api::v1::ServiceSpec::passes_values_on)
        && secrets::is_value_stored(view, &secret.id, version)
        && files.any(|file| file.version == version && (file.memory.is_some() || secrets::may_be_in_memory(file)))
}

fn node_has_version(view: &ClusterView, node_id: &str, secret_id: &str, version: u32) -> bool {
    secrets::file_records_of_node(view, node_id)
        .any(|file| file.secret_id == secret_id && file.version == version && secrets::may_be_in_memory(file))
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{ServiceSpec, TaskState, Version, VersionState};

    use super::*;
    use crate::attention::{Severity, visible_findings};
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

    /// The severity, text and command of each finding about the secret.
    fn findings_about_db(view: &ClusterView, now_ms: i64) -> Vec<(Severity, String, String)> {
        let findings = visible_findings(view, now_ms).into_iter().filter(|entry| entry.text().contains("db"));
        findings.map(|entry| (entry.severity, entry.text(), entry.command)).collect()
    }

    #[test]
    fn an_old_value_is_reported_until_it_is_gone() {
        let failed = findings_about_db(&view(RotationPhase::Failed, VersionState::Superseded), NOW);
        let text = "the old value of db still exists: v1 was not erased, because the rotation to v2 failed: \
                    failure of task api.1: exit code 1";
        assert_eq!(failed, [(Severity::Failure, text.to_owned(), "wardroom secret revoke db@1".to_owned())]);
        let back = findings_about_db(&view(RotationPhase::RolledBack, VersionState::Current), NOW);
        assert_eq!((back.len(), back[0].0), (1, Severity::Failure));
        assert!(back[0].1.contains("services use v1 again"), "{back:?}");
        assert_eq!(back[0].2, "wardroom secret rotate --erase-old db");
        assert_eq!(findings_about_db(&view(RotationPhase::Failed, VersionState::Destroyed), NOW), []);
    }

    #[test]
    fn a_service_whose_tasks_have_no_node_keeps_no_old_value() {
        let mut view = view(RotationPhase::Done, VersionState::Superseded);
        let task = Task { desired: TaskState::Running.into(), ..testing::task("t", "s", "") };
        view.tasks = [("t".to_owned(), Task { state: TaskState::Pending.into(), ..task })].into();
        let secret = view.secret_named("db").unwrap();
        assert_eq!(obstacles(&view, secret, 1, NOW + 10 * ERASURE_GRACE_MS), []);
    }

    #[test]
    fn many_obstacles_are_counted() {
        let failing = |name: &str| Obstacle::FailingService(name.to_owned());
        let node = Obstacle::UnreachableNode("w".to_owned());
        assert_eq!(
            describe_obstacles([&failing("web"), &node, &failing("api")]),
            "api is running and web is running and w is reachable"
        );
        let many: Vec<Obstacle> = (0..60).map(|number| failing(&format!("s{number}"))).collect();
        assert_eq!(describe_obstacles(many.iter().chain([&node])), "60 services are running and w is reachable");
    }

    #[test]
    fn workers_have_some_time_to_erase_a_value() {
        let done = view(RotationPhase::Done, VersionState::Superseded);
        assert_eq!(findings_about_db(&done, NOW), []);
        let later = findings_about_db(&done, NOW + ERASURE_GRACE_MS);
        assert!(later[0].1.ends_with("v1 is kept until api is running"), "{later:?}");
    }
}
