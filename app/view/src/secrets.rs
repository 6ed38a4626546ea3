//! Determines the state of a secret, and which tasks have proved its current version.

use wardroom_api::ClusterView;
use wardroom_api::v1::schedule::Source;
use wardroom_api::v1::{
    Executor, Grant, Holding, HoldingState, Secret, SecretFile, Service, Task, TaskState, VersionState,
};

use super::{format, time};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecretState {
    /// A value should be gone and still exists: workers have not confirmed its erasure, or a rotation could not erase it.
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
    Some(current.created_at_ms.saturating_add(policy).saturating_add(1))
}

/// The source of the next value and when it is due; `None` without a schedule.
pub fn next_value(secret: &Secret, now_ms: i64) -> Option<String> {
    let maker = match secret.schedule.as_ref()?.source.as_ref()? {
        Source::Follow(follow) => {
            let every = i64::try_from(follow.every_ms).unwrap_or(i64::MAX);
            return Some(format!("follows {}, asked every {}", follow.from, time::span(every)));
        }
        Source::Generate(length) => format!("{length} generated characters"),
        Source::Hook(name) => format!("hook {name}"),
    };
    let age = i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX);
    let left = created_at_ms(secret).saturating_add(age).saturating_sub(now_ms);
    let due = if secret.max_age_ms == 0 {
        "no age is set".to_owned()
    } else if left <= 0 {
        "due now".to_owned()
    } else {
        format!("in {}", time::span(left))
    };
    Some(format!("next by {maker}, {due}"))
}

/// When the current version was created. Without one, when the secret was last changed.
pub fn created_at_ms(secret: &Secret) -> i64 {
    secret.current_version().map_or(secret.updated_at_ms, |version| version.created_at_ms)
}

/// Whether the task's worker has confirmed this version in this file.
pub fn is_proved(view: &ClusterView, task: &Task, file: &SecretFile) -> bool {
    holding(view, task, file).is_some_and(is_proof)
}

/// The definition of "proved": the worker's digest of the file matches the sealed value, and the file was not revoked
/// since. A Docker Swarm sends no digests, so its report counts, and [`proved`] returns another word.
pub fn is_proof(holding: &Holding) -> bool {
    (holding.proven || holding.told) && !holding.owed && holding.state() == HoldingState::Present
}

/// The word for a file for which [`is_proof`] is true.
pub fn proved(view: &ClusterView) -> &'static str {
    if view.holdings.values().next().is_some_and(|holding| holding.told) { "there" } else { "proved" }
}

/// The last report of the task's worker about this version in this file.
pub fn holding<'a>(view: &'a ClusterView, task: &Task, file: &SecretFile) -> Option<&'a Holding> {
    let SecretFile { secret_id, version, target, .. } = file;
    view.holdings.get(&format!("{}/{}/{secret_id}/{version}/{target}", task.node_id, task.id))
}

pub fn holdings_on<'a>(view: &'a ClusterView, node_id: &str) -> impl Iterator<Item = &'a Holding> + use<'a> {
    holdings_below(view, format!("{node_id}/"))
}

/// The current and past holdings of a task.
pub fn holdings_of<'a>(view: &'a ClusterView, task: &Task) -> impl Iterator<Item = &'a Holding> + use<'a> {
    holdings_below(view, format!("{}/{}/", task.node_id, task.id))
}

/// The holdings whose key has this prefix. Keys begin with the node, then the task.
fn holdings_below(view: &ClusterView, prefix: String) -> impl Iterator<Item = &Holding> {
    let from = view.holdings.range(prefix.clone()..);
    from.take_while(move |(key, _)| key.starts_with(&prefix)).map(|(_, holding)| holding)
}

/// Whether the file may be in memory. A failed holding may be one that could not be erased.
pub fn is_in_memory(holding: &Holding) -> bool {
    matches!(holding.state(), HoldingState::Present | HoldingState::Failed)
        || (holding.owed && holding.state() != HoldingState::Erased)
}

/// Whether the managers still have the value of that version.
pub fn is_sealed(view: &ClusterView, secret_id: &str, version: u32) -> bool {
    let versions = view.secrets.get(secret_id).into_iter().flat_map(|secret| &secret.versions);
    let mut known = versions.filter(|known| known.number == version);
    // A Docker Swarm does not report keys, but has every version that it lists.
    known.any(|known| {
        let is_kept = matches!(known.state(), VersionState::Current | VersionState::Superseded);
        is_kept || !known.key_check.is_empty()
    })
}

/// Whether every active task of the service has confirmed the grant's file.
pub fn is_mounted(view: &ClusterView, service: &Service, grant: &Grant) -> bool {
    let mut tasks = view.tasks_of_service(&service.id).filter(|task| format::is_active(task)).peekable();
    tasks.peek().is_some()
        && tasks.all(|task| {
            let wanted =
                task.files.iter().find(|file| file.secret_id == grant.secret_id && file.target == grant.target);
            wanted.is_some_and(|file| is_proved(view, task, file))
        })
}

/// The folder that stays for the files of a running task's service, if it has the files executor and its node has one.
pub fn service_path(view: &ClusterView, task: &Task) -> Option<String> {
    let spec = view.services.get(&task.service_id)?.spec.as_ref()?;
    let has_path = spec.executor() == Executor::Files && !spec.one_off && task.state() == TaskState::Running;
    let path = view.nodes.get(&task.node_id).filter(|_| has_path)?.service_path(&spec.name)?;
    Some(path.display().to_string())
}
