//! Determines the state of a secret, and which tasks have proved its current version.

use wardroom_api::v1::schedule::Source;
use wardroom_api::v1::{
    Executor, FileRecord, FileRecordState, Grant, Secret, SecretFile, Service, Task, TaskState, Version, VersionState,
};
use wardroom_api::{ClusterView, Grouped};

use crate::{Backend, Capabilities, format, time};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecretState {
    /// A value should be gone and still exists: workers have not confirmed its erasure, or a rotation could not erase
    /// it.
    Erasing,
    /// The last rotation failed or was rolled back.
    Failed,
    /// Older than its policy allows.
    Stale,
    Rolling,
    /// A rotation of the secret is paused.
    Paused,
    /// Granted to no service.
    Unused,
    Ok,
    /// Without a current version, and with all erasures confirmed.
    Revoked,
}

impl SecretState {
    pub const ALL: [Self; 8] =
        [Self::Erasing, Self::Failed, Self::Stale, Self::Rolling, Self::Paused, Self::Unused, Self::Ok, Self::Revoked];

    /// The word for the filter of `wardroom secret ls`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Erasing => "erasing",
            Self::Failed => "failed",
            Self::Stale => "old",
            Self::Rolling => "rotating",
            Self::Paused => "paused",
            Self::Unused => "unused",
            Self::Ok => "used",
            Self::Revoked => "revoked",
        }
    }

    pub fn is_rolling(self) -> bool {
        matches!(self, Self::Rolling | Self::Paused)
    }

    pub fn is_problem(self) -> bool {
        matches!(self, Self::Erasing | Self::Failed | Self::Stale | Self::Unused)
    }
}

/// From when on the current version is older than the policy allows.
pub(crate) fn too_old_from_ms(secret: &Secret) -> Option<i64> {
    let policy = i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX);
    let current = secret.current_version().filter(|_| policy > 0)?;
    let aged_ms = current.created_at_ms.saturating_add(policy);
    // The policy includes the wait for the secret's hours.
    let allowed_ms = if secret.rotate_hours.is_empty() { aged_ms } else { aged_ms.max(secret.due_at_ms) };
    Some(allowed_ms.saturating_add(1))
}

/// From when on its age is a problem. A schedule starts its rotation only then, and gets some time for that.
pub(crate) fn stale_from_ms(secret: &Secret) -> Option<i64> {
    const START_MS: i64 = 30_000;
    let is_about_to_rotate = secret.schedule.is_some() && secret.schedule_error.is_empty();
    Some(too_old_from_ms(secret)?.saturating_add(if is_about_to_rotate { START_MS } else { 0 }))
}

/// When a schedule creates the next value. Managers of an earlier release do not say, and go by the maximum age.
pub(crate) fn scheduled_at_ms(secret: &Secret) -> Option<i64> {
    if secret.due_at_ms > 0 { Some(secret.due_at_ms) } else { too_old_from_ms(secret) }
}

/// The source of the next value and when it is due; `None` without a schedule.
pub fn next_value(secret: &Secret, now_ms: i64) -> Option<String> {
    let maker = match secret.schedule.as_ref()?.source.as_ref()? {
        Source::Follow(follow) => {
            let every = i64::try_from(follow.every_ms).unwrap_or(i64::MAX);
            if every > 0 {
                return Some(format!("synced from {}, checked {}", follow.from, time::every(every)));
            }
            follow.from.clone()
        }
        Source::Generate(length) => format!("{length} random characters"),
        Source::Hook(name) => format!("hook {name}"),
    };
    let due = match scheduled_at_ms(secret) {
        None if secret.max_age_ms == 0 => "no maximum age is set".to_owned(),
        None => "not while it is revoked".to_owned(),
        Some(at_ms) if at_ms <= now_ms => "due now".to_owned(),
        Some(at_ms) => time::relative(now_ms, at_ms),
    };
    Some(format!("next value: {maker}, {due}"))
}

/// The version to which a rollback returns unless another is named: the newest that was current, is kept, and has
/// another value than the current one.
pub fn rollback_target(secret: &Secret) -> Option<&Version> {
    let current = secret.current_version().map(Version::first_with_value);
    let is_other = |version: &&Version| Some(version.first_with_value()) != current;
    let is_withdrawn = |version: &Version| {
        secret.versions_with_value_of(version).any(|same| same.number > version.number && !same.has_value())
    };
    let kept = secret.versions.iter().rev().filter(|version| version.state() == VersionState::Superseded);
    kept.filter(is_other).find(|version| !is_withdrawn(version))
}

/// `v1, v3 and v5 to v9`, from ascending numbers.
pub fn version_names(numbers: impl IntoIterator<Item = u32>) -> String {
    let numbers: Vec<u32> = numbers.into_iter().collect();
    let mut names = Vec::new();
    for run in numbers.chunk_by(|number, next| number.checked_add(1) == Some(*next)) {
        match run {
            [first, _, _, .., last] => names.push(format!("v{first} to v{last}")),
            few => names.extend(few.iter().map(|number| format!("v{number}"))),
        }
    }
    match names.split_last() {
        Some((last, others @ [_, ..])) => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}

/// The number that a rotation gives the next version. It skips the names of other secrets.
pub fn next_version(view: &ClusterView, secret: &Secret) -> u32 {
    next_version_by(view, secret, |name| view.secret_named(name).is_some())
}

/// The same for a caller that has an index of the names.
pub fn next_version_by(view: &ClusterView, secret: &Secret, has_secret: impl Fn(&str) -> bool) -> u32 {
    let next = secret.versions.last().map_or(1, |newest| newest.number + 1);
    // A Docker Swarm continues the numbers of a name such as `db_v2`.
    let numbered = secret.name.rsplit_once("_v").filter(|(_, number)| number.parse::<u32>().is_ok());
    let base = numbered
        .filter(|_| Capabilities::of(view).backend == Backend::DockerSwarm)
        .map_or(secret.name.as_str(), |(base, _)| base);
    let is_taken = |number: &u32| has_secret(&format!("{base}_v{number}"));
    (next..u32::MAX).find(|number| !is_taken(number)).unwrap_or(next)
}

/// When the current version was created. Without one, when the secret was last changed.
pub fn created_at_ms(secret: &Secret) -> i64 {
    secret.current_version().map_or(secret.updated_at_ms, |version| version.created_at_ms)
}

/// Whether the task's worker has confirmed this version in this file.
pub fn is_verified(view: &ClusterView, task: &Task, file: &SecretFile) -> bool {
    file_record(view, task, file).is_some_and(is_proof)
}

/// The definition of "proved": the worker's digest of the file matches the sealed value, and the file was not revoked
/// since. A Docker Swarm sends no digests, so its report counts, and [`verified`] returns another word.
pub fn is_proof(file_record: &FileRecord) -> bool {
    (file_record.verified || file_record.told)
        && !file_record.erasure_pending
        && file_record.state() == FileRecordState::Present
}

/// The word for a file for which [`is_proof`] is true.
pub fn verified(view: &ClusterView) -> &'static str {
    if Capabilities::of(view).verifies_deliveries { "verified" } else { "present" }
}

/// The words for a file for which [`is_proof`] is not true yet.
pub fn not_verified(view: &ClusterView) -> &'static str {
    if Capabilities::of(view).verifies_deliveries { "not verified yet" } else { "not present yet" }
}

/// The last report of the task's worker about this version in this file.
pub fn file_record<'a>(view: &'a ClusterView, task: &Task, file: &SecretFile) -> Option<&'a FileRecord> {
    let SecretFile { secret_id, version, target, .. } = file;
    view.file_records.get(&format!("{}/{}/{secret_id}/{version}/{target}", task.node_id, task.id))
}

pub fn file_records_on<'a>(view: &'a ClusterView, node_id: &str) -> impl Iterator<Item = &'a FileRecord> + use<'a> {
    below(&view.file_records, format!("{node_id}/"))
}

/// The current and past holdings of a task.
pub fn file_records_of<'a>(view: &'a ClusterView, task: &Task) -> impl Iterator<Item = &'a FileRecord> + use<'a> {
    below(&view.file_records, format!("{}/{}/", task.node_id, task.id))
}

/// The current and past holdings of the values that the task's templates have inserted.
pub fn insertions_of<'a>(view: &'a ClusterView, task: &Task) -> impl Iterator<Item = &'a FileRecord> + use<'a> {
    below(&view.insertions, format!("{}/{}/", task.node_id, task.id))
}

/// The holdings whose key has this prefix. Keys begin with the node, then the task.
fn below(file_records: &Grouped<FileRecord>, prefix: String) -> impl Iterator<Item = &FileRecord> {
    let from = file_records.range(prefix.clone()..);
    from.take_while(move |(key, _)| key.starts_with(&prefix)).map(|(_, file_record)| file_record)
}

/// Whether the file may be in memory. A failed holding may be one that could not be erased.
pub fn is_in_memory(file_record: &FileRecord) -> bool {
    matches!(file_record.state(), FileRecordState::Present | FileRecordState::Failed)
        || (file_record.erasure_pending && file_record.state() != FileRecordState::Erased)
}

/// Whether the managers still have the value of that version.
pub fn is_encrypted(view: &ClusterView, secret_id: &str, version: u32) -> bool {
    let versions = view.secrets.get(secret_id).into_iter().flat_map(|secret| &secret.versions);
    let mut known = versions.filter(|known| known.number == version);
    // A Docker Swarm does not report keys, and also stores revoked versions.
    known.any(|known| {
        let is_kept = matches!(known.state(), VersionState::Current | VersionState::Superseded);
        is_kept
            || !known.key_check.is_empty()
            || (!Capabilities::of(view).destroys_revoked_values && is_stored_by_docker(known))
    })
}

/// Whether every active task of the service has confirmed the grant's file.
pub fn is_mounted(view: &ClusterView, service: &Service, grant: &Grant) -> bool {
    let mut tasks = view.tasks_of_service(&service.id).filter(|task| format::is_active(task)).peekable();
    tasks.peek().is_some()
        && tasks.all(|task| {
            let wanted =
                task.files.iter().find(|file| file.secret_id == grant.secret_id && file.target == grant.target);
            wanted.is_some_and(|file| is_verified(view, task, file))
        })
}

/// The folder that stays for the files of a running task's service, if it has the files executor and its node has one.
pub fn service_path(view: &ClusterView, task: &Task) -> Option<String> {
    let spec = view.services.get(&task.service_id)?.spec.as_ref()?;
    let has_path = spec.executor() == Executor::Files && !spec.one_off && task.state() == TaskState::Running;
    let path = view.nodes.get(&task.node_id).filter(|_| has_path)?.service_path(&spec.name)?;
    Some(path.display().to_string())
}

/// Whether Docker's store has a version of a Docker Swarm. One that only containers still have has no creation time.
pub fn is_stored_by_docker(version: &Version) -> bool {
    version.created_at_ms > 0 && version.state() != VersionState::Destroyed
}

/// When the current value stops working, if that is known.
pub fn ends_at_ms(secret: &Secret) -> Option<i64> {
    secret.current_version().map(|version| version.ends_at_ms).filter(|at_ms| *at_ms != 0)
}
