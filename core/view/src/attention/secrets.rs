//! Reports old values that still exist, erasures that are not confirmed, and secrets that are old, unused or could not
//! be rotated. If many secrets are old or unused, one finding gives their number, because there may be thousands.

use std::collections::BTreeSet;

use wardroom_api::v1::{FileRecord, Node, NodeState, Rotation, RotationPhase, Secret, TaskState, VersionState};
use wardroom_api::{ClusterView, VersionScope};

use super::{About, Check, Findings, Severity};
use crate::copies::{self, old_values, swarm};
use crate::secret_index::SecretIndex;
use crate::secrets::{self, SecretState};
use crate::{credentials, format, members, rotations, sources, time};

/// How long a reachable node may take to confirm an erasure.
const ERASURE_TIMEOUT_MS: i64 = 5_000;

/// If more secrets than this have the same [`MinorProblem`], they share one finding.
const MAX_SEPARATE_FINDINGS: usize = 3;

/// A problem that is not urgent. A few secrets that have it are reported one by one, and many are only counted.
struct MinorProblem {
    check: Check,
    state: SecretState,
    severity: Severity,
    /// Describes the problem of one secret. The last argument is the current time in milliseconds.
    describe_one: fn(&ClusterView, &Secret, i64) -> String,
    /// The command to suggest to the user, such as the one that rotates a secret. The secret's name is appended to it.
    command: &'static str,
    /// Completes a sentence that begins with "5 secrets".
    text_for_many: &'static str,
    /// The list filter that selects the secrets with this problem, such as `state=old`.
    filter: &'static str,
}

const STALE: MinorProblem = MinorProblem {
    check: Check::SecretAge,
    state: SecretState::Stale,
    severity: Severity::Warning,
    describe_one: describe_stale_secret,
    command: "wardroom secret rotate",
    text_for_many: "are older than their policy allows",
    filter: "state=old",
};

const UNUSED: MinorProblem = MinorProblem {
    check: Check::SecretUnused,
    state: SecretState::Unused,
    severity: Severity::Notice,
    describe_one: describe_unused_secret,
    command: "wardroom secret inspect",
    text_for_many: "or configs are not used by any service",
    filter: "state=unused",
};

fn describe_unused_secret(view: &ClusterView, secret: &Secret, _now_ms: i64) -> String {
    match copies::describe_files_without_grant(view, copies::files_without_grant(view, &secret.id)) {
        Some(used) => format!("{} is no longer granted, but {used}", secret.name),
        None => format!("{} v{} is not used by any service", secret.name, secret.current),
    }
}

fn describe_stale_secret(view: &ClusterView, secret: &Secret, now_ms: i64) -> String {
    let max_age = time::short_duration(i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX));
    let services = format::count(view.services_granted(&secret.id).count(), "service");
    let age = time::age(now_ms, secrets::value_created_at_ms(secret));
    format!("{} v{} is {age} old (maximum {max_age}), used by {services}", secret.name, secret.current)
}

pub(super) fn add_findings(view: &ClusterView, secret_index: &SecretIndex, now_ms: i64, findings: &mut Findings) {
    // A secret that is reported by one of the next two calls is skipped by the more general checks below, so that the
    // same problem is not reported twice.
    let mut reported_ids = report_old_values(view, secret_index, now_ms, findings);
    reported_ids.extend(report_unsynced_secrets(view, secret_index, findings));

    for secret in unreported_secrets(view, secret_index.ids_in_state(SecretState::Erasing), &reported_ids) {
        report_unconfirmed_erasure(view, secret_index, secret, now_ms, findings);
    }
    for secret in unreported_secrets(view, secret_index.ids_in_state(SecretState::Failed), &reported_ids) {
        report_failed_rotation(view, secret, findings);
    }
    for problem in [STALE, UNUSED] {
        report_minor_problem(view, secret_index, &problem, &reported_ids, now_ms, findings);
    }
    report_schedule_errors(view, secret_index, now_ms, findings);
}

/// The secrets with these `ids` that are not among `reported_ids`, sorted by name.
fn unreported_secrets<'a>(
    view: &'a ClusterView,
    ids: &BTreeSet<String>,
    reported_ids: &BTreeSet<&str>,
) -> Vec<&'a Secret> {
    let unreported_ids = ids.iter().filter(|id| !reported_ids.contains(id.as_str()));
    let mut secrets: Vec<&Secret> = unreported_ids.filter_map(|id| view.secrets.get(id)).collect();
    secrets.sort_by(|a, b| a.name.cmp(&b.name));
    secrets
}

/// Reports the secrets that have `problem` and are not among `reported_ids`: one by one, or together if there are many.
fn report_minor_problem(
    view: &ClusterView,
    secret_index: &SecretIndex,
    problem: &MinorProblem,
    reported_ids: &BTreeSet<&str>,
    now_ms: i64,
    findings: &mut Findings,
) {
    let ids = secret_index.ids_in_state(problem.state);
    let already_reported = reported_ids.iter().filter(|id| ids.contains(**id)).count();
    let count = view.count_with_omitted(ids) - already_reported;
    if count > MAX_SEPARATE_FINDINGS {
        let what = format!("{} secrets {}", format::number(count), problem.text_for_many);
        findings
            .add(problem.severity, problem.check, what, About::Secrets(problem.filter))
            .command(format!("wardroom secret ls --filter {}", problem.filter));
        return;
    }

    for secret in unreported_secrets(view, ids, reported_ids) {
        let what = (problem.describe_one)(view, secret, now_ms);
        findings
            .add(problem.severity, problem.check.finding_name(&secret.name), what, About::Secret(secret.id.clone()))
            .command(format!("{} {}", problem.command, secret.name));
    }
}

/// Reports secrets that wardroom no longer syncs into a Docker Swarm, but that a Swarm service still uses. Returns the
/// ids of the reported secrets, so that the caller does not also report them as unused.
fn report_unsynced_secrets<'a>(
    view: &'a ClusterView,
    secret_index: &SecretIndex,
    findings: &mut Findings,
) -> BTreeSet<&'a str> {
    let mut reported_ids = BTreeSet::new();
    for user in swarm::users(view.unconfirmed_copies.values()) {
        let FileRecord { secret_id, secret_name: name, .. } = user.file_record;
        if secret_index.ids_in_state(SecretState::Unused).contains(secret_id) && reported_ids.insert(secret_id.as_str())
        {
            let what = format!("{name} is no longer synced, but Swarm service {} still uses it", user.service.name);
            findings
                .add(Severity::Notice, Check::SecretUnused.finding_name(name), what, About::Secret(secret_id.clone()))
                .command(format!("wardroom secret holders {name}"));
        }
    }
    reported_ids
}

/// Reports old values that still exist although a rotation should have erased them. Returns the ids of the reported
/// secrets.
fn report_old_values<'a>(
    view: &'a ClusterView,
    secret_index: &SecretIndex,
    now_ms: i64,
    findings: &mut Findings,
) -> BTreeSet<&'a str> {
    let mut reported_ids = BTreeSet::new();
    for rotation in
        secret_index.with_old_value.iter().flat_map(|id| old_values::rotations_with_unerased_value(view, id))
    {
        let Some(why) = old_values::why_not_erased(view, rotation, now_ms) else { continue };
        let name = &rotation.secret_name;
        let version = old_values::version_with_old_value(view, rotation).unwrap_or(rotation.from);
        let what = format!("the old value of {name} still exists");
        let about = About::Rotation { secret_id: rotation.secret_id.clone() };
        findings
            .add(Severity::Failure, Check::OldValue.finding_name(format!("{name}/v{version}")), what, about)
            .why(why)
            .command(old_value_fix_command(view, rotation, version));
        reported_ids.insert(rotation.secret_id.as_str());
    }
    reported_ids
}

/// The command that helps to get rid of the old value which `rotation` has left in `version`.
fn old_value_fix_command(view: &ClusterView, rotation: &Rotation, version: u32) -> String {
    let Rotation { secret_id, secret_name: name, .. } = rotation;
    let old_copies = view.unconfirmed_copies.owned_by(secret_id).filter(|copy| copy.version == version);
    if rotations::is_secret_rotating(view, secret_id) {
        // Tasks still need the version until that rotation has reached them.
        format!("wardroom rotation inspect {name}")
    } else if view.secrets.get(secret_id).is_some_and(|secret| secret.current == version) {
        format!("wardroom secret rotate --erase-old {name}")
    } else if credentials::pending_withdrawals_of_version(view, secret_id, VersionScope::One(version))
        .iter()
        .any(credentials::still_works)
    {
        // Revoking the version would withdraw the credential from the programs that still use it.
        format!("wardroom secret exposure {name}@{version}")
    } else if let Some(user) = swarm::users(old_copies).next() {
        // A revoke would leave that service without any value if the Swarm lacks the current one.
        format!("wardroom why {} {name}", user.service.name)
    } else if let Some(service) = crate::grants::service_that_pins(view, secret_id, version) {
        format!("wardroom why {service} {name}")
    } else {
        format!("wardroom secret revoke {name}@{version}")
    }
}

/// Reports the nodes that have not yet confirmed that they erased a secret's files.
///
/// Nothing is reported if the nodes are all down, which has its own finding, or if the erasure is not overdue yet.
/// Neither exception applies if the secret has a revoked version.
fn report_unconfirmed_erasure(
    view: &ClusterView,
    secret_index: &SecretIndex,
    secret: &Secret,
    now_ms: i64,
    findings: &mut Findings,
) {
    let nodes: Vec<&Node> =
        secret_index.pending_erasures(view, &secret.id).filter_map(|file| view.nodes.get(&file.node_id)).collect();
    // No file is left to erase. The managers keep the old value only to pass it to the retire hook, the program that
    // revokes the value at its provider. `credentials.rs` already reports the wait for that hook.
    if nodes.is_empty() && secret.credentials.iter().any(|credential| credential.value_kept) {
        return;
    }

    let has_revoked_version = secret.versions.iter().any(|version| version.state() == VersionState::Revoked);
    if !has_revoked_version {
        // The finding about a node that is down already counts its pending erasures.
        if !nodes.is_empty() && nodes.iter().all(|node| members::is_down(node)) {
            return;
        }
        let are_all_ready = nodes.iter().all(|node| node.state() == NodeState::Ready);
        if are_all_ready
            && secret_index.pending_erasures(view, &secret.id).all(|file| now_ms < erasure_due_ms(view, file))
        {
            return;
        }
    }

    let name = &secret.name;
    let node_names: BTreeSet<String> = nodes.into_iter().map(|node| format::node_name(view, node)).collect();
    let what = format!("the erasure of {name} is not confirmed on {}", Vec::from_iter(node_names).join(", "));
    findings
        .add(Severity::Failure, Check::Erasure.finding_name(name), what, About::Secret(secret.id.clone()))
        .command(format!("wardroom secret holders {name}"));
}

/// The time by which a reachable node should have erased the file. The managers do not record when they ordered the
/// erasure, so the time is counted from the last event that can have caused it. Returns `i64::MAX` (never overdue)
/// while the file's task is still stopping without an error.
fn erasure_due_ms(view: &ClusterView, file_record: &FileRecord) -> i64 {
    let mut last_event_ms = file_record.since_ms;
    if let Some(task) = view.tasks.get(&file_record.task_id) {
        // A stopping task keeps its files until it has ended, and its worker kills it after the grace period.
        let is_stopping = task.desired() > TaskState::Running && task.state() <= TaskState::Running;
        if is_stopping && task.error.is_empty() {
            return i64::MAX;
        }
        last_event_ms = last_event_ms.max(task.state_since_ms);
        if let Some(service) = view.services.get(&task.service_id) {
            last_event_ms = last_event_ms.max(service.updated_at_ms);
        }
    }
    if let Some(rotation) = view.rotation_of_secret(&file_record.secret_id) {
        last_event_ms = last_event_ms.max(rotation.finished_at_ms);
    }
    last_event_ms.saturating_add(ERASURE_TIMEOUT_MS)
}

fn report_failed_rotation(view: &ClusterView, secret: &Secret, findings: &mut Findings) {
    let name = &secret.name;
    let rotation = view.rotation_of_secret(&secret.id);
    let was_rolled_back = rotation.is_some_and(|rotation| rotation.phase() == RotationPhase::RolledBack);
    let outcome = if was_rolled_back { "was rolled back" } else { "failed" };
    let what = format!("the last rotation of {name} {outcome}; v{} is current", secret.current);
    // Link the finding to the rotation if the cluster still lists it, because the rotation's screen shows what went
    // wrong.
    let (about, why) = match rotation {
        Some(rotation) => (About::Rotation { secret_id: rotation.secret_id.clone() }, rotation.message.clone()),
        None => (About::Secret(secret.id.clone()), String::new()),
    };
    findings
        .add(Severity::Warning, Check::RotationFailed.finding_name(name), what, about)
        .why(why)
        .command(format!("wardroom rotation inspect {name}"));
}

/// Reports scheduled rotations that did not start.
fn report_schedule_errors(view: &ClusterView, secret_index: &SecretIndex, now_ms: i64, findings: &mut Findings) {
    for secret in secret_index.with_schedule_error.iter().filter_map(|id| view.secrets.get(id)) {
        let name = &secret.name;
        let error_age = time::age(now_ms, secret.schedule_error_at_ms);
        let what = if sources::external_source_settings(secret).is_some() {
            format!("{name} stays at v{}: its source failed {error_age} ago", secret.current)
        } else {
            format!("{name}: the scheduled rotation failed to start {error_age} ago")
        };
        findings
            .add(Severity::Warning, Check::Schedule.finding_name(name), what, About::Secret(secret.id.clone()))
            .why(&secret.schedule_error)
            .command(format!("wardroom secret inspect {name}"));
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{FileRecordState, Rotation, Schedule, Task};

    use super::*;
    use crate::attention::{ClusterFinding, visible_findings};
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
            visible_findings(&view, now_ms).iter().any(|finding| finding.check == Check::Erasure)
        };
        assert!(!fails(TaskState::Running, ROTATED + 500), "the file was delivered long ago, but replaced just now");
        assert!(fails(TaskState::Running, ROTATED + ERASURE_TIMEOUT_MS));
        assert!(!fails(TaskState::Shutdown, ROTATED + ERASURE_TIMEOUT_MS), "the task is in its grace period");
    }

    #[test]
    fn a_schedule_has_time_to_rotate_before_the_secret_is_too_old() {
        let is_reported = |schedule: Option<Schedule>, now_ms| {
            let mut view = view(1);
            let secret = Secret { max_age_ms: 60_000, schedule, ..view.secrets["s0"].clone() };
            view.secrets.insert("s0".to_owned(), secret);
            visible_findings(&view, now_ms).iter().any(|finding| finding.check == Check::SecretAge)
        };
        assert!(is_reported(None, 61_000));
        assert!(!is_reported(Some(Schedule::default()), 61_000));
        assert!(is_reported(Some(Schedule::default()), 91_000));
    }

    #[test]
    fn equal_facts_about_many_secrets_are_one_line_that_opens_their_list() {
        let few = visible_findings(&view(2), 0);
        assert_eq!(
            few.iter().map(ClusterFinding::text).collect::<Vec<_>>(),
            ["s0 v1 is not used by any service", "s1 v1 is not used by any service"]
        );
        let many = visible_findings(&view(2_592), 0);
        assert_eq!(many.len(), 1);
        assert_eq!(many[0].text(), "2,592 secrets or configs are not used by any service");
        assert_eq!(many[0].about, About::Secrets("state=unused"));
    }
}
