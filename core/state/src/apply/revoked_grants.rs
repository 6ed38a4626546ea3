//! Remembers the files that revocations have taken from a service. A new grant gets their owner and mode, and until
//! then the service's units stay stopped and its new tasks wait, because a server may start without a password.

use std::collections::BTreeMap;

use wardroom_records::task::ProgramHealth;

use super::transaction::Transaction;
use crate::encoding::Feature;
use crate::model::file_record::Reading;
use crate::model::ids::{SecretId, ServiceId, TaskId};
use crate::model::service::{Executor, Grant, RevokedGrant, RevokedGrants, Service, ServiceSpec};
use crate::model::task::TaskStatus;
use crate::store::State;
use crate::store::indexes::REVOKED_GRANTS;

impl State {
    /// The grants that the service has lost to revocations and not got back, with their targets.
    pub fn revoked_grants(&self, service: &ServiceId) -> impl Iterator<Item = (&String, &RevokedGrant)> + use<'_> {
        self.services.revoked_grants.get(service).into_iter().flat_map(|grants| &grants.current)
    }

    /// Whether a live task of the service has read the secret, also inside a template.
    pub fn is_read_by_task(&self, service: &ServiceId, secret: &SecretId) -> bool {
        let tasks = self.tasks_of(service).filter(|task| task.is_live());
        let mut files = tasks.flat_map(|task| self.file_records_of_task(&task.id));
        files.any(|(key, _)| key.secret == *secret && matches!(self.reading(key), Some(Reading::Read(_))))
    }

    /// The revoked file that the service's new tasks wait for. The worker holds back the programs of a files service.
    pub fn awaited_revoked_target(&self, service: &Service) -> Option<&str> {
        let mut grants = self.revoked_grants(&service.id).filter(|_| service.spec.run.executor != Executor::Files);
        grants.find(|(_, grant)| grant.is_needed && grant.was_read).map(|(target, _)| target.as_str())
    }

    /// A file that a new grant has replaced after a revocation, and that a rollback would take away again.
    pub fn revoked_target_of_rollback(&self, service: &Service) -> Option<&str> {
        let mut lost = self.services.revoked_grants.get(&service.id)?.previous.iter();
        let is_granted = |target: &str| service.spec.grants.iter().any(|grant| grant.target == target);
        lost.find(|(target, grant)| grant.is_needed && is_granted(target)).map(|(target, _)| target.as_str())
    }

    /// The files that the service's programs still need, but lack with `spec` because of a revocation.
    pub fn revoked_targets(&self, service: &ServiceId, spec: &ServiceSpec) -> Vec<String> {
        let lost = self
            .revoked_grants(service)
            .filter(|(target, grant)| grant.is_needed && spec.grants.iter().all(|other| other.target != **target));
        let without_value = spec.grants.iter().filter(|grant| self.granted_version(grant).is_none());
        lost.map(|(target, _)| target).chain(without_value.map(|grant| &grant.target)).cloned().collect()
    }
}

/// Call it before the service loses its grants of `secret`.
pub(super) fn note_revocation(transaction: &mut Transaction<'_>, id: &ServiceId, secret: &SecretId) {
    if !transaction.state.supports(Feature::REVOKED_GRANTS) {
        return;
    }
    let was_read = transaction.state.is_read_by_task(id, secret);
    let lost_by = |spec: &ServiceSpec| -> BTreeMap<String, RevokedGrant> {
        let grants = spec.grants.iter().filter(|grant| grant.secret == *secret);
        let revoked = |&Grant { uid, gid, mode, .. }| RevokedGrant { uid, gid, mode, is_needed: true, was_read };
        grants.map(|grant| (grant.target.clone(), revoked(grant))).collect()
    };
    let service = &transaction.state.services()[id];
    let (current, previous) = (lost_by(&service.spec), service.previous.as_ref().map(lost_by));
    edit(transaction, id, |grants| {
        grants.current.extend(current);
        grants.previous.extend(previous.into_iter().flatten());
    });
}

/// Call it when an update replaces the service's spec with `new`.
pub(super) fn note_update(transaction: &mut Transaction<'_>, id: &ServiceId, new: &ServiceSpec) {
    let restarts_programs = new.run.executor != Executor::Files && new.run != transaction.state.services()[id].spec.run;
    edit(transaction, id, |grants| {
        grants.previous.clone_from(&grants.current);
        grants.current.retain(|target, _| new.grants.iter().all(|grant| grant.target != *target));
        for grant in grants.current.values_mut() {
            grant.is_needed &= !restarts_programs;
        }
    });
}

pub(super) fn note_rollback(transaction: &mut Transaction<'_>, id: &ServiceId) {
    edit(transaction, id, |grants| std::mem::swap(&mut grants.current, &mut grants.previous));
}

/// Call it before the task gets the status `new`.
pub(super) fn note_status(transaction: &mut Transaction<'_>, id: &TaskId, new: &TaskStatus) {
    let task = &transaction.state.tasks()[id];
    let has_program = |status: &TaskStatus| ProgramHealth::parse(&status.health) == ProgramHealth::Running;
    if has_program(new) && !has_program(&task.status) && transaction.state.files_being_removed(task).next().is_none() {
        let task = task.clone();
        edit(transaction, &task.service, |grants| {
            for (target, grant) in &mut grants.current {
                grant.is_needed &= task.files.iter().any(|file| file.target == *target);
            }
        });
    }
}

pub(super) fn forget(transaction: &mut Transaction<'_>, id: &ServiceId) {
    edit(transaction, id, |grants| *grants = RevokedGrants::default());
}

fn edit(transaction: &mut Transaction<'_>, id: &ServiceId, change: impl FnOnce(&mut RevokedGrants)) {
    let old = transaction.state.services.revoked_grants.get(id).cloned().unwrap_or_default();
    let mut new = old.clone();
    change(&mut new);
    if new != old {
        let entry = (new != RevokedGrants::default()).then_some(new);
        transaction.set_map_entry(REVOKED_GRANTS, |state| &mut state.services.revoked_grants, id, entry);
    }
}
