//! Remembers the files that revocations have taken from a files service, so that its units stay stopped on a machine
//! that gets its task only later. That ends when the files are granted again, or an operator runs a program without them.

use std::collections::BTreeSet;

use wardroom_records::task::ProgramHealth;

use super::transaction::Transaction;
use crate::encoding::Feature;
use crate::model::ids::{SecretId, ServiceId, TaskId};
use crate::model::service::{Executor, ServiceSpec};
use crate::model::task::TaskStatus;
use crate::store::State;
use crate::store::indexes::REVOKED_GRANTS;

impl State {
    /// The targets of the grants that the service has lost to revocations, and not got back.
    pub fn revoked_grants(&self, service: &ServiceId) -> BTreeSet<String> {
        self.services.revoked_grants.get(service).cloned().unwrap_or_default()
    }
}

/// Call it before the service loses its grants of `secret`.
pub(super) fn note_revocation(transaction: &mut Transaction<'_>, id: &ServiceId, secret: &SecretId) {
    let state = &*transaction.state;
    let spec = &state.services()[id].spec;
    if spec.run.executor == Executor::Files && state.supports(Feature::REVOKED_GRANTS) {
        let mut targets = state.revoked_grants(id);
        targets.extend(spec.grants.iter().filter(|grant| grant.secret == *secret).map(|grant| grant.target.clone()));
        set(transaction, id, targets);
    }
}

/// Call it before the service gets the spec `new`.
pub(super) fn note_update(transaction: &mut Transaction<'_>, id: &ServiceId, new: &ServiceSpec) {
    let mut targets = transaction.state.revoked_grants(id);
    targets.retain(|target| new.grants.iter().all(|grant| grant.target != *target));
    set(transaction, id, targets);
}

/// Call it before the task gets the status `new`.
pub(super) fn note_status(transaction: &mut Transaction<'_>, id: &TaskId, new: &TaskStatus) {
    let task = &transaction.state.tasks()[id];
    let has_program = |status: &TaskStatus| ProgramHealth::parse(&status.health) == ProgramHealth::Running;
    if has_program(new) && !has_program(&task.status) && transaction.state.files_being_removed(task).next().is_none() {
        forget(transaction, &task.service.clone());
    }
}

pub(super) fn forget(transaction: &mut Transaction<'_>, id: &ServiceId) {
    set(transaction, id, BTreeSet::new());
}

fn set(transaction: &mut Transaction<'_>, id: &ServiceId, targets: BTreeSet<String>) {
    if transaction.state.revoked_grants(id) != targets {
        let entry = (!targets.is_empty()).then_some(targets);
        transaction.set_map_entry(REVOKED_GRANTS, |state| &mut state.services.revoked_grants, id, entry);
    }
}
