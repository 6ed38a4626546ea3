//! Decides when a secret's schedule creates the next value: at the maximum age, and well before the value expires.
//!
//! Retries back off. Each wait is as long as the secret has been due, so the waits double, and they follow from the
//! state alone, so a new leader continues them. They shrink again as an expiry comes close.

use crate::model::rotation::{RotationCause, RotationPhase};
use crate::model::secret::Secret;
use crate::store::State;

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

/// The life of a value that expires.
#[derive(Clone, Copy)]
struct Validity {
    from_ms: i64,
    until_ms: i64,
}

impl Validity {
    /// After two thirds, as ACME clients do. The minute keeps values that expire at once from being renewed in a loop.
    fn renewal_ms(self) -> i64 {
        self.from_ms.saturating_add((self.length_ms() / 3 * 2).max(MINUTE_MS))
    }

    fn length_ms(self) -> i64 {
        self.until_ms.saturating_sub(self.from_ms)
    }

    /// Shortens a wait that begins at `at_ms`, so that several attempts fit before the expiry.
    fn limit(self, wait_ms: i64, at_ms: i64, shortest_ms: i64) -> i64 {
        if at_ms >= self.until_ms {
            return wait_ms;
        }
        wait_ms.min((self.until_ms.saturating_sub(at_ms) / 4).max(shortest_ms))
    }
}

impl State {
    /// When the next value is due, whatever the secret's hours. `None` if its schedule does not depend on its age.
    pub fn renewal_due_ms(&self, secret: &Secret) -> Option<i64> {
        let max_age_ms = i64::try_from(secret.max_age_ms).ok()?;
        if max_age_ms == 0 || !secret.schedule.as_deref()?.needs_age() {
            return None;
        }
        let created_ms = secret.versions.get(&secret.current?)?.created_at_ms;
        let validity = self.validity(secret);
        let mut due_ms = created_ms.saturating_add(max_age_ms);
        if let Some(validity) = validity {
            due_ms = due_ms.min(validity.renewal_ms());
        }
        if let Some(failed_ms) = self.failed_scheduled_rotation_ms(secret) {
            // Each attempt may restart services, so without an expiry the next one waits for another maximum age.
            let mut wait_ms = max_age_ms;
            if let Some(validity) = validity {
                let shortest_ms = (validity.length_ms() / 50).clamp(SECOND_MS, HOUR_MS);
                wait_ms = failed_ms.saturating_sub(due_ms).clamp(shortest_ms, DAY_MS);
                wait_ms = validity.limit(wait_ms, failed_ms, shortest_ms);
            }
            due_ms = due_ms.max(failed_ms.saturating_add(wait_ms));
        }
        if let Some(&(failed_ms, _)) = secret.schedule_failure.as_deref() {
            let mut wait_ms = failed_ms.saturating_sub(due_ms).clamp(MINUTE_MS, HOUR_MS);
            if let Some(validity) = validity {
                wait_ms = validity.limit(wait_ms, failed_ms, SECOND_MS);
            }
            due_ms = due_ms.max(failed_ms.saturating_add(wait_ms));
        }
        Some(due_ms)
    }

    /// From when on the current value is so close to its expiry that its renewal does not wait for the secret's hours.
    pub fn renewal_urgent_ms(&self, secret: &Secret) -> Option<i64> {
        self.validity(secret).map(Validity::renewal_ms)
    }

    fn validity(&self, secret: &Secret) -> Option<Validity> {
        let current = secret.versions.get(&secret.current?)?;
        let until_ms = self.value_end(&secret.id, current.number)?.at_ms;
        // A value that had expired when it was stored says nothing about the next one.
        (until_ms > current.created_at_ms).then_some(Validity { from_ms: current.created_at_ms, until_ms })
    }

    /// When the last rotation ended, if the schedule had started it and it did not succeed.
    fn failed_scheduled_rotation_ms(&self, secret: &Secret) -> Option<i64> {
        let last = self.rotations_of(&secret.id).max_by_key(|rotation| (rotation.started_at_ms, rotation.to))?;
        let has_failed = matches!(last.phase, RotationPhase::RolledBack | RotationPhase::Failed);
        (has_failed && last.cause == RotationCause::Age).then_some(last.finished_at_ms)
    }
}
