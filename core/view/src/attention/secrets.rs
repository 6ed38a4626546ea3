//! Reports old values that still exist, erasures that are not confirmed, and secrets that are old, unused or could not
//! be rotated. Facts without urgency are counted, because a large cluster has thousands of them.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, Node, NodeState, RotationPhase, Secret, TaskState, VersionState, schedule};

use super::{About, Check, Findings, Severity};
use crate::copies::swarm;
use crate::secrets::{self, SecretState};
use crate::states::States;
use crate::{credentials, format, members, old_values, time};

/// The time in which a node that answers confirms an erasure.
const ERASURE_MS: i64 = 5_000;

/// More secrets than this with the same problem are reported together.
const NAMED: usize = 3;

/// A state in which a few secrets are named, and more are counted.
struct Group {
    check: Check,
    state: SecretState,
    severity: Severity,
    /// The sentence about one secret, at a time in milliseconds.
    about_one: fn(&ClusterView, &Secret, i64) -> String,
    /// The command for one secret, without the secret's name.
    command: &'static str,
    /// The end of the sentence that begins with "5 secrets".
    about_all: &'static str,
    /// The filter of the list that shows all of them.
    filter: &'static str,
}

const STALE: Group = Group {
    check: Check::SecretAge,
    state: SecretState::Stale,
    severity: Severity::Warning,
    about_one: |view, secret, now_ms| {
        let policy = time::span(i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX));
        let services = format::count(view.services_granted(&secret.id).count(), "service");
        let age = time::age(now_ms, secrets::created_at_ms(secret));
        format!("{} v{} is {age} old (maximum {policy}), used by {services}", secret.name, secret.current)
    },
    command: "wardroom secret rotate",
    about_all: "are older than their policy allows",
    filter: "state=old",
};

const UNUSED: Group = Group {
    check: Check::SecretUnused,
    state: SecretState::Unused,
    severity: Severity::Notice,
    about_one: |_, secret, _| format!("{} v{} is not used by any service", secret.name, secret.current),
    command: "wardroom secret inspect",
    about_all: "are not used by any service",
    filter: "state=unused",
};

pub(super) fn add_findings(view: &ClusterView, states: &States, now_ms: i64, findings: &mut Findings) {
    let mut reported = about_old_values(view, states, now_ms, findings);
    reported.extend(about_unsynced(view, states, findings));
    let in_state = |state| {
        let others = states.in_state(state).iter().filter(|id| !reported.contains(id.as_str()));
        by_name(view, others)
    };
    for secret in in_state(SecretState::Erasing) {
        about_erasure(view, states, secret, now_ms, findings);
    }
    for secret in in_state(SecretState::Failed) {
        about_failure(view, secret, findings);
    }
    for group in [STALE, UNUSED] {
        let ids = states.in_state(group.state);
        let count = view.count_with_alike(ids) - reported.iter().filter(|id| ids.contains(**id)).count();
        if count > NAMED {
            let what = format!("{} secrets {}", format::number(count), group.about_all);
            let filter = group.filter;
            let command = format!("wardroom secret ls --filter {filter}");
            findings.add(group.severity, group.check, what, About::Secrets(filter)).command(command);
            continue;
        }
        for secret in in_state(group.state) {
            let what = (group.about_one)(view, secret, now_ms);
            let command = format!("{} {}", group.command, secret.name);
            let id = &secret.id;
            findings
                .add(group.severity, group.check.about(&secret.name), what, About::Secret(id.clone()))
                .command(command);
        }
    }
    about_schedules(view, states, now_ms, findings);
}

/// Reports secrets that only services of a Docker Swarm have, so that they do not count as unused. Returns their ids.
fn about_unsynced<'a>(view: &'a ClusterView, states: &States, findings: &mut Findings) -> BTreeSet<&'a str> {
    let mut secrets = BTreeSet::new();
    for user in swarm::users(view.unconfirmed_copies.values()) {
        let (id, name) = (&user.file_record.secret_id, &user.file_record.secret_name);
        if states.in_state(SecretState::Unused).contains(id) && secrets.insert(id.as_str()) {
            let what = format!("{name} is no longer synced, but Swarm service {} still uses it", user.service.name);
            findings
                .add(Severity::Notice, Check::SecretUnused.about(name), what, About::Secret(id.clone()))
                .command(format!("wardroom secret holders {name}"));
        }
    }
    secrets
}

fn by_name<'a>(view: &'a ClusterView, ids: impl Iterator<Item = &'a String>) -> Vec<&'a Secret> {
    let mut secrets: Vec<&Secret> = ids.filter_map(|id| view.secrets.get(id)).collect();
    secrets.sort_by(|a, b| a.name.cmp(&b.name));
    secrets
}

/// Reports values that a rotation should have erased. Returns the ids of their secrets.
fn about_old_values<'a>(
    view: &'a ClusterView,
    states: &States,
    now_ms: i64,
    findings: &mut Findings,
) -> BTreeSet<&'a str> {
    let mut secrets = BTreeSet::new();
    for rotation in states.with_old_value.iter().flat_map(|id| old_values::kept(view, view.rotations.of(id))) {
        let Some(why) = old_values::reason(view, rotation, now_ms) else { continue };
        let id = &rotation.secret_id;
        let name = &rotation.secret_name;
        let version = old_values::stored_version(view, rotation).unwrap_or(rotation.from);
        let is_current = view.secrets.get(id).is_some_and(|secret| secret.current == version);
        let command = if is_current {
            format!("wardroom secret rotate --erase-old {name}")
        } else if credentials::unfinished_in(view, id, version).iter().any(credentials::works) {
            // A revoke would withdraw the credential from the programs that still use it.
            format!("wardroom secret exposure {name}@{version}")
        } else {
            format!("wardroom secret revoke {name}@{version}")
        };
        let what = format!("the old value of {name} still exists");
        let about = About::Rotation { secret_id: id.clone() };
        findings
            .add(Severity::Failure, Check::OldValue.about(format!("{name}/v{version}")), what, about)
            .why(why)
            .command(command);
        secrets.insert(id.as_str());
    }
    secrets
}

fn about_erasure(view: &ClusterView, states: &States, secret: &Secret, now_ms: i64, findings: &mut Findings) {
    let name = &secret.name;
    let erasure_pending = states.pending_erasures(view, &secret.id).filter_map(|it| view.nodes.get(&it.node_id));
    let erasure_pending: Vec<&Node> = erasure_pending.collect();
    let is_revoked = secret.versions.iter().any(|version| version.state() == VersionState::Revoked);
    // A value that is kept only for its retire hook has the finding of its credential.
    if erasure_pending.is_empty() && secret.credentials.iter().any(|credential| credential.value_kept) {
        return;
    }
    // The finding of a node that is down counts its erasures.
    if !is_revoked
        && !erasure_pending.is_empty()
        && erasure_pending.iter().all(|node| members::is_lost_runner(node) || members::is_down(node))
    {
        return;
    }
    let is_under_way = |file_record: &FileRecord| now_ms < erasure_due_ms(view, file_record);
    let all_answer = erasure_pending.iter().all(|node| node.state() == NodeState::Ready);
    if !is_revoked && all_answer && states.pending_erasures(view, &secret.id).all(is_under_way) {
        return;
    }
    let nodes: BTreeSet<String> = erasure_pending.into_iter().map(|node| format::node_name(view, node)).collect();
    let nodes = nodes.into_iter().collect::<Vec<_>>().join(", ");
    let what = format!("the erasure of {name} is not confirmed on {nodes}");
    let command = format!("wardroom secret holders {name}");
    findings
        .add(Severity::Failure, Check::Erasure.about(name), what, About::Secret(secret.id.clone()))
        .command(command);
}

/// When a node that answers should have erased the file. The managers do not record when they ordered that, so this
/// counts from the last event that can have caused it.
fn erasure_due_ms(view: &ClusterView, file_record: &FileRecord) -> i64 {
    let task = view.tasks.get(&file_record.task_id);
    // A task keeps its files until it has ended, and its worker kills it after the grace period.
    if task.is_some_and(|task| {
        task.desired() > TaskState::Running && task.state() <= TaskState::Running && task.error.is_empty()
    }) {
        return i64::MAX;
    }
    let rotated_ms = view.rotation_of_secret(&file_record.secret_id).map(|rotation| rotation.finished_at_ms);
    let updated_ms = task.and_then(|task| view.services.get(&task.service_id)).map(|service| service.updated_at_ms);
    let events = [rotated_ms, updated_ms, task.map(|task| task.state_since_ms)];
    events.into_iter().flatten().fold(file_record.since_ms, i64::max).saturating_add(ERASURE_MS)
}

fn about_failure(view: &ClusterView, secret: &Secret, findings: &mut Findings) {
    let name = &secret.name;
    let current = secret.current;
    let rotation = view.rotation_of_secret(&secret.id);
    let phase = rotation.map(wardroom_api::v1::Rotation::phase);
    let end = if phase == Some(RotationPhase::RolledBack) { "was rolled back" } else { "failed" };
    // The screen of the rotation shows why it was rolled back.
    let about = match rotation {
        Some(rotation) => About::Rotation { secret_id: rotation.secret_id.clone() },
        None => About::Secret(secret.id.clone()),
    };
    let why = rotation.map_or_else(String::new, |rotation| rotation.message.clone());
    let what = format!("the last rotation of {name} {end}; v{current} is current");
    let command = format!("wardroom rotation inspect {name}");
    findings.add(Severity::Warning, Check::RotationFailed.about(name), what, about).why(why).command(command);
}

/// Reports scheduled rotations that did not start.
fn about_schedules(view: &ClusterView, states: &States, now_ms: i64, findings: &mut Findings) {
    for secret in states.not_begun.iter().filter_map(|id| view.secrets.get(id)) {
        let ago = time::age(now_ms, secret.schedule_error_at_ms);
        let follows = matches!(
            secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref()),
            Some(schedule::Source::Follow(_))
        );
        let what = if follows {
            let name = &secret.name;
            let current = secret.current;
            format!("{name} stays at v{current}: its source failed {ago} ago")
        } else {
            format!("{}: the scheduled rotation failed to start {ago} ago", secret.name)
        };
        let command = format!("wardroom secret inspect {}", secret.name);
        let about = About::Secret(secret.id.clone());
        let why = secret.schedule_error.as_str();
        findings.add(Severity::Warning, Check::Schedule.about(&secret.name), what, about).why(why).command(command);
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{FileRecordState, Rotation, Schedule, Task};

    use super::*;
    use crate::attention::{Attention, attention};
    use crate::testing;

    fn view(count: usize) -> ClusterView {
        let secret = |id: String| Secret {
            current: 1,
            versions: vec![testing::version(1, VersionState::Current)],
            ..testing::secret(&id, &id)
        };
        testing::view().with_all((0..count).map(|number| secret(format!("s{number}")))).build()
    }

    #[test]
    fn an_old_file_is_a_failure_only_once_its_worker_has_had_time_to_erase_it() {
        const ROTATED: i64 = 1_000_000;
        let fails = |desired: TaskState, now_ms| {
            let node = Node { id: "n".into(), state: NodeState::Ready.into(), ..Node::default() };
            let state = TaskState::Running.into();
            let task = Task { id: "t".into(), node_id: "n".into(), desired: desired.into(), state, ..Task::default() };
            let file_record = FileRecord {
                secret_id: "s0".into(),
                node_id: "n".into(),
                task_id: "t".into(),
                state: FileRecordState::Present.into(),
                erasure_pending: true,
                ..FileRecord::default()
            };
            let phase = RotationPhase::Done.into();
            let rotation = Rotation {
                id: "r".into(),
                secret_id: "s0".into(),
                phase,
                finished_at_ms: ROTATED,
                ..Rotation::default()
            };
            let view = ClusterView {
                nodes: [("n".to_owned(), node)].into(),
                tasks: [("t".to_owned(), task)].into(),
                file_records: [(file_record.id(), file_record)].into(),
                rotations: [("r".to_owned(), rotation)].into(),
                ..view(1)
            };
            attention(&view, now_ms).iter().any(|finding| finding.check == Check::Erasure)
        };
        assert!(!fails(TaskState::Running, ROTATED + 500), "the file was delivered long ago, but replaced just now");
        assert!(fails(TaskState::Running, ROTATED + ERASURE_MS));
        assert!(!fails(TaskState::Shutdown, ROTATED + ERASURE_MS), "the task is in its grace period");
    }

    #[test]
    fn a_schedule_has_time_to_rotate_before_the_secret_is_too_old() {
        let is_reported = |schedule: Option<Schedule>, now_ms| {
            let mut view = view(1);
            let secret = Secret { max_age_ms: 60_000, schedule, ..view.secrets["s0"].clone() };
            view.secrets.insert("s0".to_owned(), secret);
            attention(&view, now_ms).iter().any(|finding| finding.check == Check::SecretAge)
        };
        assert!(is_reported(None, 61_000));
        assert!(!is_reported(Some(Schedule::default()), 61_000));
        assert!(is_reported(Some(Schedule::default()), 91_000));
    }

    #[test]
    fn equal_facts_about_many_secrets_are_one_line_that_opens_their_list() {
        let few = attention(&view(2), 0);
        assert_eq!(
            few.iter().map(Attention::text).collect::<Vec<_>>(),
            ["s0 v1 is not used by any service", "s1 v1 is not used by any service"]
        );
        let many = attention(&view(2_592), 0);
        assert_eq!(many.len(), 1);
        assert_eq!(many[0].text(), "2,592 secrets are not used by any service");
        assert_eq!(many[0].about, About::Secrets("state=unused"));
    }
}
