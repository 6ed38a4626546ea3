//! Counts the grants that revocations have taken from a files service, so that its units stay stopped on a machine that
//! gets its task only later. The count ends with as many new grants, or when an operator runs a program without them.

use wardroom_records::task::ProgramHealth;

use super::transaction::Transaction;
use crate::encoding::Feature;
use crate::model::ids::{SecretId, ServiceId, TaskId};
use crate::model::service::{Executor, ServiceSpec};
use crate::model::task::TaskStatus;
use crate::store::State;
use crate::store::indexes::REVOKED_GRANTS;

impl State {
    /// How many grants the service has lost to revocations, and not got back.
    pub fn revoked_grants(&self, service: &ServiceId) -> usize {
        self.services.revoked_grants.get(service).copied().unwrap_or(0)
    }
}

/// Call it before the service loses its grants of `secret`.
pub(super) fn note_revocation(transaction: &mut Transaction<'_>, id: &ServiceId, secret: &SecretId) {
    let state = &*transaction.state;
    let spec = &state.services()[id].spec;
    if spec.run.executor == Executor::Files && state.supports(Feature::REVOKED_GRANTS) {
        let count = state.revoked_grants(id) + spec.grants.iter().filter(|grant| grant.secret == *secret).count();
        set(transaction, id, count);
    }
}

/// Call it before the service gets the spec `new`.
pub(super) fn note_update(transaction: &mut Transaction<'_>, id: &ServiceId, new: &ServiceSpec) {
    let old = &transaction.state.services()[id].spec.grants;
    let added = new.grants.iter().filter(|grant| old.iter().all(|old| old.target != grant.target)).count();
    set(transaction, id, transaction.state.revoked_grants(id).saturating_sub(added));
}

/// Call it before the task gets the status `new`.
pub(super) fn note_status(transaction: &mut Transaction<'_>, id: &TaskId, new: &TaskStatus) {
    let task = &transaction.state.tasks()[id];
    let has_program = |status: &TaskStatus| ProgramHealth::parse(&status.health) == ProgramHealth::Running;
    if has_program(new) && !has_program(&task.status) && transaction.state.files_being_removed(task).next().is_none() {
        set(transaction, &task.service.clone(), 0);
    }
}

pub(super) fn set(transaction: &mut Transaction<'_>, id: &ServiceId, count: usize) {
    if transaction.state.revoked_grants(id) != count {
        let entry = (count > 0).then_some(count);
        transaction.set_map_entry(REVOKED_GRANTS, |state| &mut state.services.revoked_grants, id, entry);
    }
}
