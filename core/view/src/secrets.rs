//! Answers questions about a secret: its state and age, which of its versions are stored, and which tasks have them.

use wardroom_api::v1::schedule::Source;
use wardroom_api::v1::{
    Executor, FileRecord, FileRecordState, Grant, Secret, SecretFile, Service, Task, TaskState, Version, VersionState,
};
use wardroom_api::{ClusterView, Grouped};

use crate::{Backend, Capabilities, evidence, format, grants, time};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecretState {
    /// A value should be gone but still exists, because workers have not confirmed its erasure or because a rotation
    /// could not erase it.
    Erasing,
    /// The last rotation failed or was rolled back.
    Failed,
    /// The current value is older than the secret's policy allows.
    Stale,
    /// A rotation of the secret is in progress.
    Rotating,
    /// A rotation of the secret is paused.
    Paused,
    /// The secret is not granted to any service.
    Unused,
    Ok,
    /// The secret has no current version, and all erasures are confirmed.
    Revoked,
}

impl SecretState {
    pub const ALL: [Self; 8] =
        [Self::Erasing, Self::Failed, Self::Stale, Self::Rotating, Self::Paused, Self::Unused, Self::Ok, Self::Revoked];

    /// The name of the state in the filter of `wardroom secret ls`.
    pub fn label(self) -> &'static str {
        match self {
            Self::Erasing => "erasing",
            Self::Failed => "failed",
            Self::Stale => "old",
            Self::Rotating => "rotating",
            Self::Paused => "paused",
            Self::Unused => "unused",
            Self::Ok => "used",
            Self::Revoked => "revoked",
        }
    }

    /// Whether the secret has an unfinished rotation, which may be paused.
    pub fn is_rotating(self) -> bool {
        matches!(self, Self::Rotating | Self::Paused)
    }

    pub fn is_problem(self) -> bool {
        matches!(self, Self::Erasing | Self::Failed | Self::Stale | Self::Unused)
    }
}

/// The state to show for a secret that has no current version but still has earlier ones. Calling it revoked would
/// suggest that nothing is left of it.
pub fn partly_revoked_label(secret: &Secret) -> Option<&'static str> {
    (secret.current == 0 && secret.versions.iter().any(Version::has_value)).then_some("no current version")
}

/// The first moment at which the current version is older than the policy allows. Returns `None` if the secret has no
/// maximum age or no current version.
pub(crate) fn exceeds_max_age_at_ms(secret: &Secret) -> Option<i64> {
    if secret.max_age_ms == 0 {
        return None;
    }
    let max_age_ms = i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX);
    let mut allowed_until_ms = secret.current_version()?.created_at_ms.saturating_add(max_age_ms);
    // A secret that may be rotated only during certain hours is not too old while it waits for them.
    if !secret.rotate_hours.is_empty() {
        allowed_until_ms = allowed_until_ms.max(secret.due_at_ms);
    }
    Some(allowed_until_ms.saturating_add(1))
}

/// The time from which the secret is reported as too old.
///
/// A scheduled rotation starts only once the maximum age is reached, and needs some time. So a secret with a working
/// schedule gets a grace period.
pub(crate) fn reported_as_stale_from_ms(secret: &Secret) -> Option<i64> {
    const SCHEDULE_GRACE_MS: i64 = 30_000;
    let has_working_schedule = secret.schedule.is_some() && secret.schedule_error.is_empty();
    let grace_ms = if has_working_schedule { SCHEDULE_GRACE_MS } else { 0 };
    Some(exceeds_max_age_at_ms(secret)?.saturating_add(grace_ms))
}

/// When the secret's schedule creates the next value. Managers of earlier releases do not report this time, so it is
/// then derived from the maximum age.
pub(crate) fn scheduled_at_ms(secret: &Secret) -> Option<i64> {
    if secret.due_at_ms > 0 { Some(secret.due_at_ms) } else { exceeds_max_age_at_ms(secret) }
}

/// Describes where the secret's next value comes from and when it is due. Returns `None` if it has no schedule.
pub fn describe_next_value(secret: &Secret, now_ms: i64) -> Option<String> {
    let origin = match secret.schedule.as_ref()?.source.as_ref()? {
        Source::Follow(follow) => {
            let interval_ms = i64::try_from(follow.every_ms).unwrap_or(i64::MAX);
            let is_polled = interval_ms > 0;
            if is_polled {
                return Some(format!("synced from {}, checked {}", follow.from, time::every(interval_ms)));
            }
            follow.from.clone()
        }
        Source::Generate(length) => format!("{length} random characters"),
        Source::Hook(name) => format!("hook {name}"),
    };
    let due = match scheduled_at_ms(secret) {
        None if secret.max_age_ms == 0 => "no maximum age is set".to_owned(),
        None => "on hold without a current version".to_owned(),
        Some(at_ms) if at_ms <= now_ms => "due now".to_owned(),
        Some(at_ms) => time::relative(now_ms, at_ms),
    };
    Some(format!("next value: {origin}, {due}"))
}

/// The version to which a rollback returns by default: the one with the value that was current before. Returns `None`
/// if that value was revoked or destroyed, because an older one is even less likely to work.
pub fn rollback_target(secret: &Secret) -> Option<&Version> {
    let latest = secret.current_version().or(secret.versions.last())?;
    let mut earlier = secret.versions.iter().rev().filter(|version| version.number < latest.number);
    let previous = earlier.find(|version| {
        version.state() != VersionState::Failed && version.first_with_value() != latest.first_with_value()
    })?;
    (previous.state() == VersionState::Superseded && !is_value_withdrawn(secret, previous)).then_some(previous)
}

/// Whether a later version with the same value was revoked or destroyed.
fn is_value_withdrawn(secret: &Secret, version: &Version) -> bool {
    secret.versions_with_value_of(version).any(|other| other.number > version.number && !other.has_value())
}

/// Formats ascending version numbers, such as `v1, v3 and v5 to v9`. Four or more consecutive numbers become a range.
pub fn version_names(numbers: impl IntoIterator<Item = u32>) -> String {
    let numbers: Vec<u32> = numbers.into_iter().collect();
    let mut names = Vec::new();
    for run in numbers.chunk_by(|number, next| number.checked_add(1) == Some(*next)) {
        match run {
            [first, _, _, .., last] => names.push(format!("v{first} to v{last}")),
            short_run => names.extend(short_run.iter().map(|number| format!("v{number}"))),
        }
    }
    match names.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}

/// The number that a rotation will give the secret's next version. A number is skipped if the version's name, such as
/// `db_v2`, is already the name of another secret.
pub fn next_version(view: &ClusterView, secret: &Secret) -> u32 {
    next_version_with_lookup(view, secret, |name| view.secret_named(name).is_some())
}

/// The number of the secret's next version. Version 3 of `db` is named `db_v3`, so a number is skipped if
/// `secret_exists` says that another secret already has that name.
pub fn next_version_with_lookup(view: &ClusterView, secret: &Secret, secret_exists: impl Fn(&str) -> bool) -> u32 {
    let first_candidate = match secret.versions.last() {
        Some(newest) => newest.number + 1,
        None => 1,
    };
    let base_name = version_base_name(view, secret);
    (first_candidate..u32::MAX)
        .find(|number| !secret_exists(&format!("{base_name}_v{number}")))
        .unwrap_or(first_candidate)
}

/// The name to which `_vN` is appended to name a version. On a Docker Swarm, a secret named `db_v2` continues as
/// `db_v3`, so its base name is `db`.
pub(crate) fn version_base_name<'a>(view: &ClusterView, secret: &'a Secret) -> &'a str {
    if Capabilities::of(view).backend == Backend::DockerSwarm
        && let Some((base_name, number)) = secret.name.rsplit_once("_v")
        && number.parse::<u32>().is_ok()
    {
        return base_name;
    }
    &secret.name
}

/// When the current version was created. Without one, the last version counts, or else the secret's last change.
pub fn value_created_at_ms(secret: &Secret) -> i64 {
    secret.current_version().or(secret.versions.last()).map_or(secret.updated_at_ms, |version| version.created_at_ms)
}

/// Whether the delivery of this file to the task is verified.
pub fn is_verified(view: &ClusterView, task: &Task, file: &SecretFile) -> bool {
    file_record(view, task, file).is_some_and(is_verified_delivery)
}

/// Whether the record shows a verified delivery: the file is present, its digest matches the stored value, and it is
/// not waiting to be erased. A Docker Swarm sends no digests, so Docker's report that the file is present counts.
pub fn is_verified_delivery(file_record: &FileRecord) -> bool {
    // `assumed` marks the records from a Docker Swarm.
    (file_record.verified || file_record.assumed)
        && !file_record.erasure_pending
        && file_record.state() == FileRecordState::Present
}

/// The label for a delivered file: `verified`, or only `present` on a cluster that cannot verify deliveries.
pub fn verified_label(view: &ClusterView) -> &'static str {
    if Capabilities::of(view).verifies_deliveries { "verified" } else { "present" }
}

/// The label for a file whose delivery has not been reported yet.
pub fn not_verified_label(view: &ClusterView) -> &'static str {
    if Capabilities::of(view).verifies_deliveries { "not verified yet" } else { "not present yet" }
}

/// The file record for one file of a task, in the version that the task should have.
pub fn file_record<'a>(view: &'a ClusterView, task: &Task, file: &SecretFile) -> Option<&'a FileRecord> {
    let SecretFile { secret_id, version, target, .. } = file;
    view.file_records.get(&format!("{}/{}/{secret_id}/{version}/{target}", task.node_id, task.id))
}

/// The records of the files that a node has or once had.
pub fn file_records_of_node<'a>(
    view: &'a ClusterView,
    node_id: &str,
) -> impl Iterator<Item = &'a FileRecord> + use<'a> {
    with_key_prefix(&view.file_records, format!("{node_id}/"))
}

/// The records of the files that a task has or once had.
pub fn file_records_of_task<'a>(view: &'a ClusterView, task: &Task) -> impl Iterator<Item = &'a FileRecord> + use<'a> {
    with_key_prefix(&view.file_records, format!("{}/{}/", task.node_id, task.id))
}

/// One record for each secret value that is or was inserted into one of the task's template files.
pub fn insertions_of_task<'a>(view: &'a ClusterView, task: &Task) -> impl Iterator<Item = &'a FileRecord> + use<'a> {
    with_key_prefix(&view.insertions, format!("{}/{}/", task.node_id, task.id))
}

/// The file records whose key starts with `prefix`. Every key starts with `NODE_ID/TASK_ID/`.
fn with_key_prefix(file_records: &Grouped<FileRecord>, prefix: String) -> impl Iterator<Item = &FileRecord> {
    let from_prefix = file_records.range(prefix.clone()..);
    from_prefix.take_while(move |(key, _)| key.starts_with(&prefix)).map(|(_, file_record)| file_record)
}

/// Whether the worker may have the file in memory. A failed file counts, because what failed may be its erasure.
pub fn may_be_in_memory(file_record: &FileRecord) -> bool {
    matches!(file_record.state(), FileRecordState::Present | FileRecordState::Failed)
        || (file_record.erasure_pending && file_record.state() != FileRecordState::Erased)
}

/// Whether the managers still store the value of version `number`.
pub fn is_value_stored(view: &ClusterView, secret_id: &str, number: u32) -> bool {
    let Some(secret) = view.secrets.get(secret_id) else { return false };
    secret.versions.iter().any(|version| version.number == number && has_stored_value(view, version))
}

/// Whether the managers (or Docker, on a Docker Swarm) still store this version's value.
fn has_stored_value(view: &ClusterView, version: &Version) -> bool {
    let is_usable = matches!(version.state(), VersionState::Current | VersionState::Superseded);
    // A revoked version can keep its data key, and with it the value, until its retire hook has run.
    let has_data_key = !version.key_check.is_empty();
    if is_usable || has_data_key {
        return true;
    }
    // A Docker Swarm reports no data keys, and may keep storing a version after it is revoked.
    !Capabilities::of(view).destroys_revoked_values && is_stored_by_docker(version)
}

/// Whether the service has at least one active task, and the grant's file is verified in all its active tasks.
pub fn is_grant_delivered(view: &ClusterView, service: &Service, grant: &Grant) -> bool {
    let mut active_tasks = view.tasks_of_service(&service.id).filter(|task| format::is_active(task)).peekable();
    if active_tasks.peek().is_none() {
        return false;
    }
    active_tasks.all(|task| {
        let file = task.files.iter().find(|file| grants::is_file_of(grant, file));
        evidence::is_responding(view, &task.node_id) && file.is_some_and(|file| is_verified(view, task, file))
    })
}

/// The path at which a task's own program finds the file of a grant.
pub(crate) fn program_path(grant: &Grant) -> String {
    if grant.target.starts_with('/') { grant.target.clone() } else { format!("/run/secrets/{}", grant.target) }
}

/// The directory on the task's node in which wardroom writes the secrets for programs on the host (the `files`
/// executor). The path does not change when the task is replaced.
///
/// Returns `None` for other kinds of service, for a task that is not running, and for a node without such a directory.
pub fn service_directory(view: &ClusterView, task: &Task) -> Option<String> {
    let spec = view.services.get(&task.service_id)?.spec.as_ref()?;
    if spec.executor() != Executor::Files || spec.one_off || task.state() != TaskState::Running {
        return None;
    }
    let path = view.nodes.get(&task.node_id)?.service_path(&spec.name)?;
    Some(path.display().to_string())
}

/// Whether a version on a Docker Swarm is still in Docker's secret store. A version that Docker has removed may still
/// be listed because containers use it, but then it has no creation time.
pub fn is_stored_by_docker(version: &Version) -> bool {
    version.created_at_ms > 0 && version.state() != VersionState::Destroyed
}

/// The current version on a Docker Swarm, if it was created after version `number`, and not by a rotation. A stack's
/// file may have given it the same value.
pub fn recreated_after<'a>(view: &'a ClusterView, secret_id: &str, number: u32) -> Option<&'a Version> {
    let secret = view.secrets.get(secret_id)?;
    // Once all others are deleted, the stack's version counts as the first again.
    if number >= secret.current && secret.version(number).is_some() {
        return None;
    }
    let is_on_swarm = !Capabilities::of(view).destroys_revoked_values;
    // A rotation's value also has a versioned name.
    let mut copies = secret.versions.iter().filter(|version| version.number == secret.current);
    secret.current_version().filter(|_| is_on_swarm && copies.all(|version| version.name == secret.name))
}

/// When the current value expires, if that is known.
pub fn expires_at_ms(secret: &Secret) -> Option<i64> {
    match secret.current_version()?.ends_at_ms {
        0 => None,
        at_ms => Some(at_ms),
    }
}
