//! Decides which secrets wait after a restore, because their next values change something outside the cluster.
//!
//! The cluster that the backup comes from may still run. Both would then set the passwords of the same database
//! accounts, and lock out each other's programs. So the restored one changes nothing outside until an administrator has
//! confirmed that the old one is gone.

use crate::model::monitoring::Receiver;
use crate::model::secret::Schedule;
use crate::store::State;
use crate::validate::SOURCE;

/// The label of a source with its kind, and the only kind that creates values but changes nothing outside.
const KIND_LABEL: &str = "kind";
const CERTIFICATE_KIND: &str = "certificate";
/// How long a restored state may have an earlier format.
const RESTORING_MS: i64 = 600_000;

impl State {
    /// Since when secrets that change something outside wait, in Unix milliseconds.
    pub fn outside_held_since_ms(&self) -> Option<i64> {
        if self.format() < 5 { self.restored_at_ms() } else { self.format5.outside_held_since_ms }
    }

    /// Since when the next value of a secret with this schedule waits.
    pub fn held_since_ms(&self, schedule: &Schedule) -> Option<i64> {
        let changes_outside = schedule.may_change_outside()
            && match schedule {
                Schedule::Follow { from, .. } => !self.is_authority(from.split(':').next().unwrap_or(from)),
                _ => true,
            };
        self.outside_held_since_ms().filter(|_| changes_outside)
    }

    /// Whether a receiver is still that of the old cluster, whose alerts and heartbeat this one must not imitate. One
    /// that has accepted something since the restore was added here.
    pub fn holds_alerts_of(&self, receiver: &Receiver) -> bool {
        let is_older = |since_ms| receiver.delivered.as_ref().is_none_or(|(at_ms, _)| *at_ms <= since_ms);
        self.outside_held_since_ms().is_some_and(is_older)
    }

    fn is_authority(&self, source: &str) -> bool {
        let source = self.find_secret(&format!("{SOURCE}{source}"));
        source.is_ok_and(|source| source.labels.get(KIND_LABEL).is_some_and(|kind| kind == CERTIFICATE_KIND))
    }

    /// When a backup of an earlier format was restored. Only the next format records that, a moment later.
    pub(crate) fn restored_at_ms(&self) -> Option<i64> {
        let mut managers = self.managers();
        let only = managers.next()?;
        if managers.next().is_some() {
            return None;
        }
        // Checked first, because each audit record has to be decoded.
        if self.at_ms().saturating_sub(only.created_at_ms) >= RESTORING_MS {
            return None;
        }
        let forced = self.audit().rev().find(|record| record.action == "cluster.force-new")?;
        // A manager that existed before has an earlier time.
        (forced.at_ms == only.created_at_ms).then_some(forced.at_ms)
    }
}
