//! Decides what is suspended after a restore because it would change something outside the cluster.
//!
//! The cluster that the backup comes from may still run. Both clusters would then set the passwords of the same
//! database accounts, and lock out each other's programs. The restored cluster therefore changes nothing at other
//! systems until an admin has confirmed that the old one is gone.
//!
//! Until then it also leaves alone each worker with a value that is newer than the backup. That may be the only copy of
//! a key whose predecessor no longer works.

use std::collections::BTreeSet;

use crate::encoding::Feature;
use crate::model::file_record::FileRecordKey;
use crate::model::ids::NodeId;
use crate::model::monitoring::Receiver;
use crate::model::secret::Schedule;
use crate::model::unconfirmed_copy::{SuspectMachine, Suspicion};
use crate::store::State;
use crate::validate::SOURCE_PREFIX;

/// The label, on the secret that stores a source's credentials, that says what kind of source it is.
const KIND_LABEL: &str = "kind";
/// The kind of source that issues certificates. Unlike a database, it creates a secret's values without changing
/// anything outside the cluster.
const CERTIFICATE_KIND: &str = "certificate";

impl State {
    /// If the cluster has stopped making changes in other systems because it was restored from a backup, returns since
    /// when. Returns `None` if it may make such changes.
    pub fn outside_held_since_ms(&self) -> Option<i64> {
        if self.supports(Feature::RESTORE_RECORD) {
            self.outside_held_since_ms
        } else {
            self.inferred_restore_time_ms()
        }
    }

    /// If the schedule must not create new secret values because the cluster was restored from a backup or from a
    /// single manager, returns when that suspension began. Returns `None` if the schedule may run.
    pub fn schedule_suspended_since_ms(&self, schedule: &Schedule) -> Option<i64> {
        if !schedule.may_change_other_systems() {
            return None;
        }
        // Issuing a certificate changes nothing in another system.
        if let Schedule::Follow { from, .. } = schedule
            && self.is_certificate_source(from)
        {
            return None;
        }
        self.outside_held_since_ms()
    }

    /// Whether no alerts or heartbeats may be sent to this receiver, because the cluster was restored and would pose as
    /// the original cluster.
    ///
    /// This does not apply to a receiver that has accepted a message since the restore, because an admin must have
    /// added it to this cluster.
    pub fn is_receiver_suspended(&self, receiver: &Receiver) -> bool {
        let Some(restored_at_ms) = self.outside_held_since_ms() else { return false };
        receiver.delivered.as_ref().is_none_or(|(delivered_at_ms, _)| *delivered_at_ms <= restored_at_ms)
    }

    /// Whether the worker gets no assignments, because it has values that are newer than the backup, or may have.
    pub fn is_worker_suspended(&self, node: &NodeId) -> bool {
        let machine = self.suspect_machines().get(node);
        let is_unknown = machine.is_some_and(|machine| machine.suspicion == Suspicion::NotReported);
        (is_unknown && self.outside_held_since_ms().is_some()) || self.keeps_newer_values(node)
    }

    pub fn keeps_newer_values(&self, node: &NodeId) -> bool {
        self.suspect_machines().get(node).is_some_and(|machine| !self.newer_values_kept_by(machine).is_empty())
    }

    /// Names the values for which a worker is suspended, as `NAME@N`. A secret that the backup lacks has no name, so
    /// that of its file is used.
    pub fn newer_values_kept_by(&self, machine: &SuspectMachine) -> BTreeSet<String> {
        let (Suspicion::UnknownFiles(files), Some(_)) = (&machine.suspicion, self.outside_held_since_ms()) else {
            return BTreeSet::new();
        };
        // A rotation after the restore reuses the number of a lost version.
        let is_newer = |file: &&FileRecordKey| {
            self.version(&file.secret, file.version).is_none_or(|version| version.created_at_ms > machine.since_ms)
        };
        let name = |file: &FileRecordKey| match self.secrets().get(&file.secret) {
            Some(secret) => format!("{}@{}", secret.name, file.version),
            None => format!("the file {}", file.file_target()),
        };
        files.iter().filter(is_newer).map(name).collect()
    }

    /// Whether the source in a `SOURCE:PATH` reference issues certificates.
    fn is_certificate_source(&self, path: &str) -> bool {
        let source_name = path.split(':').next().unwrap_or(path);
        let Ok(source) = self.find_secret(&format!("{SOURCE_PREFIX}{source_name}")) else { return false };
        source.labels.get(KIND_LABEL).is_some_and(|kind| kind == CERTIFICATE_KIND)
    }
}
