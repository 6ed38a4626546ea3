//! Decides what is suspended after a restore because it would change something outside the cluster.
//!
//! The cluster that the backup comes from may still run. Both clusters would then set the passwords of the same
//! database accounts, and lock out each other's programs. The restored cluster therefore changes nothing at other
//! systems until an admin has confirmed that the old one is gone.

use crate::encoding::Feature;
use crate::model::monitoring::Receiver;
use crate::model::secret::Schedule;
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

    /// Whether the source in a `SOURCE:PATH` reference issues certificates.
    fn is_certificate_source(&self, path: &str) -> bool {
        let source_name = path.split(':').next().unwrap_or(path);
        let Ok(source) = self.find_secret(&format!("{SOURCE_PREFIX}{source_name}")) else { return false };
        source.labels.get(KIND_LABEL).is_some_and(|kind| kind == CERTIFICATE_KIND)
    }
}
