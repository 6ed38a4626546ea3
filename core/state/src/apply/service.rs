//! Creates, updates, rolls back and removes services, with Docker's states and texts.
//!
//! Each change of the run spec starts a new generation, and tasks of earlier generations are outdated. If an update
//! restores a run spec that some tasks still run, those tasks become current again.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_records::audit::{Event, ServiceChange};

use super::audit::{Outcome, counted, shorten};
use super::transaction::Transaction;
use super::{check_unchanged, file_record, run_spec_diff};
use crate::model::constraint::Constraint;
use crate::model::ids::{SecretId, ServiceId, TaskId};
use crate::model::service::{Grant, Mode, OnChange, Service, ServiceSpec, UpdateState, UpdateStatus};
use crate::model::task::TaskState;
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

pub(super) fn create(transaction: &mut Transaction<'_>, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Refusal> {
    let spec = canonical(transaction.state, spec, &[])?;
    if transaction.state.services().contains_key(id) {
        return Err(Refusal::IdTaken { noun: Noun::Service, id: id.to_string() });
    }
    if transaction.state.indexes.service_names.get(&spec.name.to_lowercase()).is_some() {
        return Err(Refusal::NameTaken { noun: Noun::Service, name: spec.name });
    }
    let name = spec.name.clone();
    let mut detail = vec![describe_mode(spec.mode)];
    if !spec.constraints.is_empty() {
        detail.push(describe_constraints(&spec.constraints));
    }
    detail.extend(spec.grants.iter().map(|grant| grant_added(transaction, grant).to_string()));
    let service = Service {
        id: id.clone(),
        spec,
        previous: None,
        generation: 1,
        earlier: BTreeMap::new(),
        update_status: None,
        created_at_ms: transaction.now_ms,
        updated_at_ms: transaction.now_ms,
        version_index: transaction.index,
    };
    transaction.insert(id.clone(), service);
    transaction.audit("service.create", name, detail.join(", "));
    Ok(())
}

/// Removes a service. Its placed tasks stay until their workers have erased the files. Unplaced tasks are removed at
/// once.
pub(super) fn remove(transaction: &mut Transaction<'_>, id: &ServiceId) -> Result<(), Refusal> {
    let name = transaction.state.require(id)?.spec.name.clone();
    let tasks: Vec<(TaskId, bool)> =
        transaction.state.tasks_of(id).map(|task| (task.id.clone(), task.node.is_some())).collect();
    for (task, placed) in &tasks {
        if *placed {
            transaction.edit(task, |task| task.desired = TaskState::Remove);
            file_record::order_erasure_of_task(transaction, task);
        } else {
            transaction.remove_task(task);
        }
    }
    transaction.remove(id);
    transaction.audit("service.remove", name, counted(tasks.len(), "task"));
    Ok(())
}

/// The spec with its grants in canonical form. Existing grants may refer to a revoked secret, so that the service can
/// still be scaled after a revoke.
fn canonical(state: &State, spec: &ServiceSpec, before: &[Grant]) -> Result<ServiceSpec, Refusal> {
    validate::service_spec(spec, state.format())?;
    let unknown = spec.grants.iter().map(|grant| &grant.secret).filter(|id| !state.secrets().contains_key(*id));
    let unknown: BTreeSet<String> = unknown.map(SecretId::to_string).collect();
    if !unknown.is_empty() {
        return Err(Refusal::SecretsNotFound { names: unknown.into_iter().collect() });
    }
    let grants = validate::grants(&spec.grants, |grant| state.secret_name(&grant.secret).to_owned())?;
    for grant in &grants {
        let was_there = before.iter().any(|old| old.secret == grant.secret && old.pinned == grant.pinned);
        if !was_there {
            check_live(state, grant)?;
        }
    }
    Ok(ServiceSpec { grants, ..spec.clone() })
}

fn check_live(state: &State, grant: &Grant) -> Result<(), Refusal> {
    let secret = state.require(&grant.secret)?;
    if let Some(pinned) = grant.pinned.and_then(|number| secret.versions.get(&number)) {
        state.check_value_not_withdrawn(secret, pinned.fingerprint)?;
    }
    if state.version_wanted(grant).is_some() {
        return Ok(());
    }
    let name = secret.name.to_string();
    Err(match grant.pinned {
        None => Refusal::NoCurrentVersion { secret: name },
        Some(version) if secret.versions.contains_key(&version) => Refusal::VersionGone { secret: name, version },
        Some(version) => Refusal::VersionNotFound { secret: name, version },
    })
}

/// Describes the changes, as `+api_key as key.txt (swap), -db_password, 1 replica -> 3 replicas`.
fn difference(transaction: &Transaction<'_>, old: &ServiceSpec, new: &ServiceSpec) -> Vec<ServiceChange> {
    let added = new.grants.iter().filter(|grant| !old.grants.contains(grant));
    let removed = old.grants.iter().filter(|grant| !new.grants.contains(grant));
    let mut changes: Vec<ServiceChange> = removed.map(|grant| grant_removed(transaction, grant)).collect();
    changes.extend(added.map(|grant| grant_added(transaction, grant)));
    // A service never changes between replicated and global.
    if let (Mode::Replicated(from), Mode::Replicated(to)) = (old.mode, new.mode)
        && from != to
    {
        changes.push(ServiceChange::Scaled { from, to });
    }
    let mut details = run_spec_diff::difference(&old.run, &new.run);
    if old.constraints != new.constraints {
        details.push(describe_constraints(&new.constraints));
    }
    if old.labels != new.labels {
        details.push("new labels".to_owned());
    }
    if (old.update, old.rollback) != (new.update, new.rollback) {
        details.push("new update settings".to_owned());
    }
    if (old.restart, old.max_per_node, old.one_off) != (new.restart, new.max_per_node, new.one_off) {
        details.push("new task settings".to_owned());
    }
    changes.extend(details.into_iter().map(ServiceChange::Other));
    changes
}

fn grant_added(transaction: &Transaction<'_>, grant: &Grant) -> ServiceChange {
    let secret = transaction.state.secret_name(&grant.secret);
    ServiceChange::GrantAdded { secret: secret.to_owned(), settings: grant_settings(secret, grant) }
}

fn grant_removed(transaction: &Transaction<'_>, grant: &Grant) -> ServiceChange {
    let secret = transaction.state.secret_name(&grant.secret);
    ServiceChange::GrantRemoved { secret: secret.to_owned(), settings: grant_settings(secret, grant) }
}

fn grant_settings(secret: &str, grant: &Grant) -> String {
    let pinned = grant.pinned.map_or_else(String::new, |version| format!("v{version} "));
    let target = if grant.target == secret { String::new() } else { format!("as {} ", grant.target) };
    let on_change = match &grant.on_change {
        OnChange::Swap => "swap",
        OnChange::Restart => "restart",
        OnChange::Signal(signal) => signal,
        OnChange::Auto => "auto",
    };
    format!("{pinned}{target}({on_change})")
}

fn describe_constraints(constraints: &[Constraint]) -> String {
    if constraints.is_empty() {
        return "on any node".to_owned();
    }
    let all: Vec<String> = constraints.iter().map(Constraint::to_string).collect();
    shorten(&format!("on nodes with {}", all.join(" and ")), 500)
}

fn describe_mode(mode: Mode) -> String {
    match mode {
        Mode::Replicated(replicas) => counted(usize::try_from(replicas).unwrap_or(usize::MAX), "replica"),
        Mode::Global => "global".to_owned(),
    }
}

/// The next spec of a service.
pub(super) struct SpecChange<'a> {
    pub(super) id: &'a ServiceId,
    pub(super) spec: &'a ServiceSpec,
    /// The version index that the caller expects the service to have.
    pub(super) expected: Option<u64>,
}

/// Updates services to these specs, all of them or none.
pub(super) fn update<'a>(
    transaction: &mut Transaction<'_>,
    updates: impl IntoIterator<Item = SpecChange<'a>>,
) -> Result<(), Refusal> {
    let mut named = BTreeSet::new();
    let mut ready = Vec::new();
    for SpecChange { id, spec, expected } in updates {
        let spec = checked(transaction.state, id, spec, expected)?;
        if !named.insert(id) {
            return Err(Refusal::ServiceNamedTwice { service: spec.name });
        }
        ready.push((id, spec));
    }
    for (id, spec) in ready {
        begin(transaction, id, spec);
    }
    Ok(())
}

fn checked(state: &State, id: &ServiceId, spec: &ServiceSpec, expected: Option<u64>) -> Result<ServiceSpec, Refusal> {
    let service = state.require(id)?;
    check_unchanged(service.version_index, expected)?;
    if service.spec.name != spec.name {
        return Err(Refusal::RenameUnsupported);
    }
    if std::mem::discriminant(&service.spec.mode) != std::mem::discriminant(&spec.mode) {
        return Err(Refusal::ModeChangeUnsupported);
    }
    canonical(state, spec, &service.spec.grants)
}

/// Starts an update. Only changes that replace or change tasks have an update state; scaling, labels and settings apply
/// at once. Any update resumes a paused one, even with an unchanged spec.
fn begin(transaction: &mut Transaction<'_>, id: &ServiceId, spec: ServiceSpec) {
    let Some(service) = transaction.state.services().get(id) else {
        return;
    };
    let old = &service.spec;
    let same = *old == spec;
    let paused = service.is_paused();
    if same && !paused {
        return;
    }
    // Since format 4, a change of constraints moves the tasks one after the other.
    let moves = transaction.state.has_format_4() && old.constraints != spec.constraints;
    let rolls = old.run != spec.run || old.grants != spec.grants || moves || paused;
    let changes =
        if same { vec![ServiceChange::Other("resumed".to_owned())] } else { difference(transaction, old, &spec) };
    let name = spec.name.clone();
    let previous = if same { service.previous.clone() } else { Some(old.clone()) };
    let status = if rolls {
        Some(status(transaction, UpdateState::Updating, "update in progress"))
    } else {
        service.update_status.clone()
    };
    put_spec(transaction, id, spec, previous, status);
    transaction.audit_event(&Event::ServiceUpdated { service: &name, changes });
}

fn status(transaction: &Transaction<'_>, state: UpdateState, message: &str) -> UpdateStatus {
    UpdateStatus { state, started_at_ms: transaction.now_ms, completed_at_ms: 0, message: shorten(message, 500) }
}

fn put_spec(
    transaction: &mut Transaction<'_>,
    id: &ServiceId,
    spec: ServiceSpec,
    previous: Option<ServiceSpec>,
    status: Option<UpdateStatus>,
) {
    transaction.edit(id, |service| {
        let before = std::mem::replace(&mut service.spec, spec);
        if before.run != service.spec.run {
            service.earlier.insert(service.generation, before.run);
            service.generation = service.generation.saturating_add(1);
        }
        service.previous = previous;
        service.update_status = status;
    });
    mark_matching_tasks_current(transaction, id);
    transaction.remove_unused_run_specs(id);
}

/// Marks tasks as current if they run the same run spec in an earlier generation.
fn mark_matching_tasks_current(transaction: &mut Transaction<'_>, id: &ServiceId) {
    let Some(service) = transaction.state.services().get(id) else {
        return;
    };
    let generation = service.generation;
    let runs_it = |earlier: u64| earlier != generation && service.run_of(earlier) == Some(&service.spec.run);
    let same = transaction.state.tasks_of(id).filter(|task| runs_it(task.generation));
    let same: Vec<TaskId> = same.map(|task| task.id.clone()).collect();
    for task in same {
        transaction.edit(&task, |task| task.generation = generation);
    }
}

impl Service {
    /// Whether a failed update or rollback is paused until an operator acts.
    pub fn is_paused(&self) -> bool {
        let state = self.update_status.as_ref().map(|status| status.state);
        matches!(state, Some(UpdateState::Paused | UpdateState::RollbackPaused))
    }
}

impl State {
    /// The names of the secrets that an admin has shared with a team's service in `spec`, and that `other` lacks.
    pub fn shares_only_in<'a>(
        &'a self,
        spec: &'a ServiceSpec,
        other: &'a ServiceSpec,
    ) -> impl Iterator<Item = &'a str> {
        let team = self.teams().owner(&spec.name);
        let lacking = spec.grants.iter().filter(|grant| other.grants.iter().all(|kept| kept.secret != grant.secret));
        let names = lacking.filter_map(|grant| self.secrets().get(&grant.secret)).map(|secret| &*secret.name);
        names.filter(move |name| team.is_some() && self.teams().owner(name) != team)
    }

    /// The spec that a rollback restores. Fails if there is none, or if the value of a pinned version is deleted.
    pub fn rollback_spec<'a>(&'a self, service: &'a Service) -> Result<&'a ServiceSpec, Refusal> {
        let name = || service.spec.name.clone();
        let previous = service.previous.as_ref().ok_or_else(|| Refusal::NoPreviousSpec { service: name() })?;
        for grant in &previous.grants {
            if let Some(version) = grant.pinned.filter(|_| self.version_wanted(grant).is_none()) {
                let secret = self.secret_name(&grant.secret).to_owned();
                return Err(Refusal::WayBackGone { service: name(), secret, version });
            }
        }
        Ok(previous)
    }
}

/// Rolls back on an operator's request. Two rollbacks in a row restore the original spec.
pub(super) fn roll_back(
    transaction: &mut Transaction<'_>,
    id: &ServiceId,
    expected: Option<u64>,
) -> Result<(), Refusal> {
    let service = transaction.state.require(id)?;
    check_unchanged(service.version_index, expected)?;
    let spec = transaction.state.rollback_spec(service)?.clone();
    let name = spec.name.clone();
    let before = service.spec.clone();
    let changes = difference(transaction, &before, &spec);
    let detail = if changes.is_empty() { "nothing changes".to_owned() } else { ServiceChange::join(&changes) };
    let status = status(transaction, UpdateState::RollbackStarted, "manually requested rollback");
    put_spec(transaction, id, spec, Some(before), Some(status));
    transaction.audit("service.rollback", name, detail);
    Ok(())
}

/// Records the progress of an update, as proposed by the leader. As in Docker, a failed update that is rolled back
/// leaves no previous spec.
pub(super) fn advance(
    transaction: &mut Transaction<'_>,
    id: &ServiceId,
    to: UpdateState,
    message: &str,
) -> Result<(), Refusal> {
    let service = transaction.state.require(id)?;
    let name = service.spec.name.clone();
    let refusal = || Refusal::UpdateStep { service: name.clone() };
    let before = service.update_status.clone().ok_or_else(refusal)?;
    check_step(before.state, to).ok_or_else(refusal)?;
    let message = shorten(message, 500);
    if before.state == to && before.message == message {
        return Ok(());
    }
    if before.state != to && to == UpdateState::RollbackStarted {
        let spec = transaction.state.rollback_spec(service)?.clone();
        let status = status(transaction, to, &message);
        put_spec(transaction, id, spec, None, Some(status));
    } else {
        let over = matches!(to, UpdateState::Completed | UpdateState::RollbackCompleted);
        let completed_at_ms = if over { transaction.now_ms } else { 0 };
        transaction.edit(id, |service| {
            service.update_status =
                Some(UpdateStatus { state: to, completed_at_ms, message: message.clone(), ..before.clone() });
        });
    }
    if before.state != to {
        record(transaction, name, to, message);
    }
    Ok(())
}

fn check_step(from: UpdateState, to: UpdateState) -> Option<()> {
    use UpdateState::{Completed, Paused, RollbackCompleted, RollbackPaused, RollbackStarted, Updating};
    let allowed = match from {
        Updating => matches!(to, Updating | Completed | Paused | RollbackStarted),
        RollbackStarted => matches!(to, RollbackStarted | RollbackCompleted | RollbackPaused),
        Paused | Completed | RollbackPaused | RollbackCompleted => to == from,
    };
    allowed.then_some(())
}

fn record(transaction: &mut Transaction<'_>, name: String, to: UpdateState, message: String) {
    let (action, outcome) = match to {
        UpdateState::Updating => return,
        UpdateState::Completed => ("service.update.done", Outcome::Ok),
        UpdateState::Paused => ("service.update.pause", Outcome::Failed),
        UpdateState::RollbackStarted => ("service.rollback", Outcome::Failed),
        UpdateState::RollbackPaused => ("service.rollback.pause", Outcome::Failed),
        UpdateState::RollbackCompleted => ("service.rollback.done", Outcome::Ok),
    };
    transaction.audit_outcome(action, name, outcome, message);
}
