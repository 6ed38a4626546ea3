//! Remembers why units are stopped, so that the worker starts only those that it has stopped itself.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use wardroom_api::host_files::short_unit_name;

use crate::assignments::ServiceInfo;
use crate::executor::Job;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum StopCause {
    /// The worker has stopped the unit for a change of its files, or the change may make it exit.
    Change,
    Operator,
    /// An operator has stopped the unit, and systemd does not start it at boot.
    Disabled,
    /// The unit stays stopped until its task has these files again.
    Revocation(BTreeSet<String>),
    /// systemd stops it together with the unit that it depends on. Its name is kept as `UNIT/DEPENDENT`.
    Dependency,
}

impl StopCause {
    fn outlives_worker(&self) -> bool {
        matches!(self, Self::Disabled | Self::Revocation(_) | Self::Dependency)
    }
}

/// The causes are kept by `SERVICE_ID/UNIT`, so that a new task leaves the same units stopped.
#[derive(Clone, Default)]
pub(crate) struct StoppedUnits {
    causes: Arc<Mutex<BTreeMap<String, StopCause>>>,
    /// The services that have a task here. The causes of the others may be those of a removed service.
    services: Arc<Mutex<Vec<Weak<ServiceInfo>>>>,
    path: Option<PathBuf>,
}

impl StoppedUnits {
    pub(crate) fn load(path: Option<PathBuf>) -> Self {
        let saved = path.as_ref().and_then(|path| serde_json::from_slice(&std::fs::read(path).ok()?).ok());
        Self { causes: Arc::new(Mutex::new(saved.unwrap_or_default())), services: Arc::default(), path }
    }

    pub(super) fn note_task(&self, job: &Job) {
        let mut services = self.services.lock();
        services.retain(|service| service.strong_count() > 0);
        services.push(Arc::downgrade(&job.service));
    }

    pub(super) fn get(&self, job: &Job, unit: &str) -> Option<StopCause> {
        self.causes.lock().get(&key(job, unit)).cloned()
    }

    pub(super) fn stays_stopped(&self, job: &Job, unit: &str) -> bool {
        self.get(job, unit).is_some_and(|cause| cause != StopCause::Change) || self.awaits_file(unit)
    }

    /// Whether a service with a task here keeps the unit stopped for a revoked file.
    pub(super) fn awaits_file(&self, unit: &str) -> bool {
        let services: Vec<_> = self.services.lock().iter().filter_map(Weak::upgrade).collect();
        let is_revoked = |id| matches!(self.causes.lock().get(&format!("{id}/{unit}")), Some(StopCause::Revocation(_)));
        services.iter().any(|service| is_revoked(&service.id))
    }

    pub(super) fn add_dependent(&self, job: &Job, unit: &str, dependent: &str) {
        self.set(job, &format!("{unit}/{dependent}"), StopCause::Dependency);
    }

    pub(super) fn dependents(&self, job: &Job, unit: &str) -> Vec<String> {
        let prefix = key(job, unit) + "/";
        self.causes.lock().keys().filter_map(|key| Some(key.strip_prefix(&prefix)?.to_owned())).collect()
    }

    pub(super) fn forget_dependent(&self, job: &Job, unit: &str, dependent: &str) {
        self.set(job, &format!("{unit}/{dependent}"), None);
    }

    /// Whether a revocation at any service keeps the unit stopped.
    pub(super) fn is_revoked(&self, unit: &str) -> bool {
        let suffix = format!("/{}", short_unit_name(unit));
        self.causes
            .lock()
            .iter()
            .any(|(key, cause)| matches!(cause, StopCause::Revocation(_)) && short_unit_name(key).ends_with(&suffix))
    }

    pub(super) fn set(&self, job: &Job, unit: &str, cause: impl Into<Option<StopCause>>) {
        let (new, mut causes) = (cause.into(), self.causes.lock());
        let old = match new.clone() {
            Some(cause) => causes.insert(key(job, unit), cause),
            None => causes.remove(&key(job, unit)),
        };
        if let Some(path) = &self.path
            && old != new
            && old.iter().chain(&new).any(StopCause::outlives_worker)
        {
            let saved: BTreeMap<_, _> = causes.iter().filter(|(_, cause)| cause.outlives_worker()).collect();
            if let Err(error) = std::fs::write(path, serde_json::to_vec(&saved).unwrap_or_default()) {
                tracing::warn!(%error, unit, "after a restart, this worker will not know why the unit is stopped");
            }
        }
    }
}

fn key(job: &Job, unit: &str) -> String {
    format!("{}/{unit}", job.service.id)
}
