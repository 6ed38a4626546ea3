//! Creates, updates, rolls back and removes services. The update states and their messages are the same as in Docker
//! Swarm.
//!
//! Each change of the run spec starts a new generation, and tasks of earlier generations are outdated. If an update
//! restores a run spec that some tasks still run, those tasks become current again.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_records::audit::{Event, ServiceChange};

use super::audit::{Outcome, counted, shorten};
use super::secret::credential_notes::recheck_settings;
use super::transaction::Transaction;
use super::{check_unchanged, file_record, revoked_grants, run_spec_diff};
use crate::encoding::Feature;
use crate::model::constraint::Constraint;
use crate::model::ids::{ServiceId, TaskId};
use crate::model::service::{Grant, Mode, OnChange, Service, ServiceSpec, UpdateState, UpdateStatus};
use crate::model::task::TaskState;
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

pub(super) fn create(transaction: &mut Transaction<'_>, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Refusal> {
    // A new service has no earlier grants, so every secret that it uses must have a value.
    let spec = check_and_normalize(transaction.state, spec, &[])?;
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
        earlier_run_specs: BTreeMap::new(),
        update_status: None,
        created_at_ms: transaction.now_ms,
        updated_at_ms: transaction.now_ms,
        version_index: transaction.index,
    };
    transaction.insert(id.clone(), service);
    transaction.audit("service.create", name, detail.join(", "));
    Ok(())
}

/// Removes a service. Tasks that are on a node are told to stop, and stay until their workers have erased their files.
/// Tasks without a node are removed at once.
pub(super) fn remove(transaction: &mut Transaction<'_>, id: &ServiceId) -> Result<(), Refusal> {
    let name = transaction.state.require(id)?.spec.name.clone();
    let tasks: Vec<TaskId> = transaction.state.tasks_of(id).map(|task| task.id.clone()).collect();
    for task in &tasks {
        if transaction.state.tasks()[task].node.is_some() {
            transaction.edit(task, |task| task.desired = TaskState::Remove);
            file_record::order_erasure_of_task(transaction, task);
        } else {
            transaction.remove_task(task);
        }
    }
    revoked_grants::forget(transaction, id);
    transaction.remove(id);
    recheck_settings(transaction, id);
    transaction.audit("service.remove", name, counted(tasks.len(), "task"));
    Ok(())
}

/// Checks a service spec, and returns it with its grants (the secrets that it uses) normalized and sorted.
///
/// A new grant must refer to a version that has a usable value. A grant that the service already had, as listed in
/// `old_grants`, may refer to a revoked version. Otherwise the service could not even be scaled after a revoke.
fn check_and_normalize(state: &State, spec: &ServiceSpec, old_grants: &[Grant]) -> Result<ServiceSpec, Refusal> {
    validate::service_spec(spec, state.format())?;
    let missing_secrets: BTreeSet<String> = spec
        .grants
        .iter()
        .filter(|grant| !state.secrets().contains_key(&grant.secret))
        .map(|grant| grant.secret.to_string())
        .collect();
    if !missing_secrets.is_empty() {
        return Err(Refusal::SecretsNotFound { names: missing_secrets.into_iter().collect() });
    }

    let grants = validate::grants(&spec.grants, |grant| state.secret_name(&grant.secret).to_owned())?;
    for grant in &grants {
        let is_existing_grant = old_grants.iter().any(|old| old.secret == grant.secret && old.pinned == grant.pinned);
        if !is_existing_grant {
            check_has_usable_value(state, grant)?;
        }
    }
    Ok(ServiceSpec { grants, ..spec.clone() })
}

/// Checks that the version that a grant asks for still has its value. If the grant is pinned to a version, also checks
/// that wardroom has not invalidated that value in the system that issued it.
fn check_has_usable_value(state: &State, grant: &Grant) -> Result<(), Refusal> {
    let secret = state.require(&grant.secret)?;
    if let Some(number) = grant.pinned
        && let Some(pinned_version) = secret.versions.get(&number)
    {
        state.check_value_not_withdrawn(secret, pinned_version.fingerprint)?;
    }
    if state.granted_version(grant).is_some() {
        return Ok(());
    }

    let name = secret.name.to_string();
    Err(match grant.pinned {
        None => Refusal::NoCurrentVersion { secret: name },
        Some(version) if secret.versions.contains_key(&version) => Refusal::VersionGone { secret: name, version },
        Some(version) => Refusal::VersionNotFound { secret: name, version },
    })
}

/// Lists the differences between two specs, for the audit record.
fn describe_changes(transaction: &Transaction<'_>, old: &ServiceSpec, new: &ServiceSpec) -> Vec<ServiceChange> {
    let added_grants = new.grants.iter().filter(|grant| !old.grants.contains(grant));
    let removed_grants = old.grants.iter().filter(|grant| !new.grants.contains(grant));
    let mut changes: Vec<ServiceChange> = removed_grants.map(|grant| grant_removed(transaction, grant)).collect();
    changes.extend(added_grants.map(|grant| grant_added(transaction, grant)));

    // A service never changes between replicated and global.
    if let (Mode::Replicated(from), Mode::Replicated(to)) = (old.mode, new.mode)
        && from != to
    {
        changes.push(ServiceChange::Scaled { from, to });
    }

    let mut details = run_spec_diff::describe_changes(&old.run, &new.run);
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

/// Describes a grant for the audit log. For example, `v2 as key.txt (swap)` means that it is pinned to version 2, its
/// file is `key.txt`, and its `on-change` action is `swap`.
fn grant_settings(secret: &str, grant: &Grant) -> String {
    let pinned = match grant.pinned {
        Some(version) => format!("v{version} "),
        None => String::new(),
    };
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
    let conditions: Vec<String> = constraints.iter().map(Constraint::to_string).collect();
    shorten(&format!("on nodes with {}", conditions.join(" and ")), 500)
}

fn describe_mode(mode: Mode) -> String {
    match mode {
        Mode::Replicated(replicas) => counted(usize::try_from(replicas).unwrap_or(usize::MAX), "replica"),
        Mode::Global => "global".to_owned(),
    }
}

/// A request to replace the spec of a service.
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
    let mut ids = BTreeSet::new();
    let mut checked_updates = Vec::new();
    for SpecChange { id, spec, expected } in updates {
        let spec = check_update(transaction.state, id, spec, expected)?;
        if !ids.insert(id) {
            return Err(Refusal::ServiceNamedTwice { service: spec.name });
        }
        checked_updates.push((id, spec));
    }

    for (id, spec) in checked_updates {
        start_update(transaction, id, spec);
    }
    Ok(())
}

/// Checks that the service can be updated to this spec, and returns the spec in canonical form.
fn check_update(
    state: &State,
    id: &ServiceId,
    spec: &ServiceSpec,
    expected: Option<u64>,
) -> Result<ServiceSpec, Refusal> {
    let service = state.require(id)?;
    check_unchanged(service.version_index, expected)?;
    if service.spec.name != spec.name {
        return Err(Refusal::RenameUnsupported);
    }
    if std::mem::discriminant(&service.spec.mode) != std::mem::discriminant(&spec.mode) {
        return Err(Refusal::ModeChangeUnsupported);
    }
    check_and_normalize(state, spec, &service.spec.grants)
}

/// Stores a service's new spec. A change that affects running tasks starts a rolling update; scaling, labels and other
/// settings apply at once. Any update resumes a paused one, even if the spec is unchanged.
fn start_update(transaction: &mut Transaction<'_>, id: &ServiceId, spec: ServiceSpec) {
    let Some(service) = transaction.state.services().get(id) else {
        return;
    };
    let old = &service.spec;
    let is_same_spec = *old == spec;
    if is_same_spec && !service.is_paused() {
        return;
    }

    // New placement constraints may require tasks to move to other nodes. They are moved one after the other in a
    // rolling update.
    let moves_tasks = transaction.state.supports(Feature::ROLLING_CONSTRAINTS) && old.constraints != spec.constraints;
    let needs_rollout = old.run != spec.run || old.grants != spec.grants || moves_tasks || service.is_paused();
    let status = if needs_rollout {
        Some(new_status(transaction, UpdateState::Updating, "update in progress"))
    } else {
        service.update_status.clone()
    };
    // An unchanged spec only resumes a paused update, which must keep the spec that it would roll back to.
    let (previous, changes) = if is_same_spec {
        (service.previous.clone(), vec![ServiceChange::Other("resumed".to_owned())])
    } else {
        (Some(old.clone()), describe_changes(transaction, old, &spec))
    };

    let name = spec.name.clone();
    if !is_same_spec {
        revoked_grants::note_update(transaction, id, &spec);
    }
    replace_spec(transaction, id, spec, previous, status);
    transaction.audit_event(&Event::ServiceUpdated { service: &name, changes });
}

/// The status of an update or a rollback that starts now.
fn new_status(transaction: &Transaction<'_>, state: UpdateState, message: &str) -> UpdateStatus {
    UpdateStatus { state, started_at_ms: transaction.now_ms, completed_at_ms: 0, message: shorten(message, 500) }
}

/// Replaces a service's spec, previous spec and update status. A different run spec starts a new generation.
fn replace_spec(
    transaction: &mut Transaction<'_>,
    id: &ServiceId,
    spec: ServiceSpec,
    previous: Option<ServiceSpec>,
    status: Option<UpdateStatus>,
) {
    transaction.edit(id, |service| {
        let old_spec = std::mem::replace(&mut service.spec, spec);
        if old_spec.run != service.spec.run {
            service.earlier_run_specs.insert(service.generation, old_spec.run);
            service.generation = service.generation.saturating_add(1);
        }
        service.previous = previous;
        service.update_status = status;
    });
    recheck_settings(transaction, id);
    mark_unchanged_tasks_up_to_date(transaction, id);
    transaction.remove_unused_run_specs(id);
}

/// Marks older tasks as up to date if they happen to run the service's current run spec, as after a rollback. This
/// keeps them from being replaced for no reason.
fn mark_unchanged_tasks_up_to_date(transaction: &mut Transaction<'_>, id: &ServiceId) {
    let Some(service) = transaction.state.services().get(id) else {
        return;
    };
    let generation = service.generation;
    let matching_tasks: Vec<TaskId> = transaction
        .state
        .tasks_of(id)
        .filter(|task| task.generation != generation && service.run_spec_of(task.generation) == Some(&service.spec.run))
        .map(|task| task.id.clone())
        .collect();
    for task in matching_tasks {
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
    /// Returns the names of the shared secrets that `spec` uses and `other` does not.
    ///
    /// A secret counts as shared if the service belongs to a team, and that team does not own the secret.
    pub fn shared_secrets_only_in<'a>(
        &'a self,
        spec: &'a ServiceSpec,
        other: &'a ServiceSpec,
    ) -> impl Iterator<Item = &'a str> {
        let team = self.teams().owner(&spec.name);
        spec.grants
            .iter()
            .filter(|grant| !other.grants_secret(&grant.secret))
            .filter_map(|grant| self.secrets().get(&grant.secret))
            .map(|secret| secret.name.as_str())
            .filter(move |name| team.is_some() && self.teams().owner(name) != team)
    }

    /// Returns the service's previous spec, which a rollback restores. Fails if there is none, or if it is pinned to a
    /// secret version whose value has been deleted.
    pub fn rollback_spec<'a>(&'a self, service: &'a Service) -> Result<&'a ServiceSpec, Refusal> {
        let Some(previous) = &service.previous else {
            return Err(Refusal::NoPreviousSpec { service: service.spec.name.clone() });
        };
        for grant in &previous.grants {
            if let Some(version) = grant.pinned
                && self.granted_version(grant).is_none()
            {
                let secret = self.secret_name(&grant.secret).to_owned();
                return Err(Refusal::WayBackGone { service: service.spec.name.clone(), secret, version });
            }
        }
        Ok(previous)
    }
}

/// Swaps the service's spec with its previous spec at an operator's request. A second rollback therefore undoes the
/// first.
pub(super) fn roll_back(
    transaction: &mut Transaction<'_>,
    id: &ServiceId,
    expected: Option<u64>,
) -> Result<(), Refusal> {
    let service = transaction.state.require(id)?;
    check_unchanged(service.version_index, expected)?;
    let new_spec = transaction.state.rollback_spec(service)?.clone();
    let old_spec = service.spec.clone();

    let name = new_spec.name.clone();
    let changes = describe_changes(transaction, &old_spec, &new_spec);
    let detail = if changes.is_empty() { "nothing changes".to_owned() } else { ServiceChange::join(&changes) };
    let status = new_status(transaction, UpdateState::RollbackStarted, "manually requested rollback");
    revoked_grants::note_rollback(transaction, id);
    replace_spec(transaction, id, new_spec, Some(old_spec), Some(status));
    transaction.audit("service.rollback", name, detail);
    Ok(())
}

/// Records the progress of an update, as proposed by the leader. A change to `RollbackStarted` also restores the
/// service's previous spec.
pub(super) fn advance(
    transaction: &mut Transaction<'_>,
    id: &ServiceId,
    to: UpdateState,
    message: &str,
) -> Result<(), Refusal> {
    let service = transaction.state.require(id)?;
    let name = service.spec.name.clone();
    let old = match &service.update_status {
        Some(status) if is_valid_transition(status.state, to) => status,
        _ => return Err(Refusal::UpdateStep { service: name }),
    };
    let message = shorten(message, 500);
    let is_new_state = old.state != to;
    if !is_new_state && old.message == message {
        return Ok(());
    }

    if is_new_state && to == UpdateState::RollbackStarted {
        let spec = transaction.state.rollback_spec(service)?.clone();
        let status = new_status(transaction, to, &message);
        revoked_grants::note_rollback(transaction, id);
        // As in Docker, the spec of the failed update is not kept, so there is nothing left to roll back to.
        replace_spec(transaction, id, spec, None, Some(status));
    } else {
        let completed_at_ms = if to.is_finished() { transaction.now_ms } else { 0 };
        let status =
            UpdateStatus { state: to, started_at_ms: old.started_at_ms, completed_at_ms, message: message.clone() };
        transaction.edit(id, |service| service.update_status = Some(status));
    }
    if is_new_state {
        audit_update_state(transaction, name, to, message);
    }
    Ok(())
}

/// Whether the leader may move an update from one state to the other. Only an operator can resume a paused update.
fn is_valid_transition(from: UpdateState, to: UpdateState) -> bool {
    use UpdateState::{Completed, Paused, RollbackCompleted, RollbackPaused, RollbackStarted, Updating};
    match from {
        Updating => matches!(to, Updating | Completed | Paused | RollbackStarted),
        RollbackStarted => matches!(to, RollbackStarted | RollbackCompleted | RollbackPaused),
        Paused | Completed | RollbackPaused | RollbackCompleted => to == from,
    }
}

/// Writes the audit record for an update that has entered `state`.
fn audit_update_state(transaction: &mut Transaction<'_>, service_name: String, state: UpdateState, message: String) {
    let (action, outcome) = match state {
        UpdateState::Updating => return,
        UpdateState::Completed => ("service.update.done", Outcome::Ok),
        UpdateState::Paused => ("service.update.pause", Outcome::Failed),
        // The leader starts a rollback only because the update has failed.
        UpdateState::RollbackStarted => ("service.rollback", Outcome::Failed),
        UpdateState::RollbackPaused => ("service.rollback.pause", Outcome::Failed),
        UpdateState::RollbackCompleted => ("service.rollback.done", Outcome::Ok),
    };
    transaction.audit_outcome(action, service_name, outcome, message);
}
