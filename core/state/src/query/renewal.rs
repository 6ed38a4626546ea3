//! Decides when a secret's schedule creates the next value: at the maximum age, and well before the value expires.
//!
//! After a failure, the next attempt waits for as long as the secret has been overdue, so the delay doubles each time.
//!
//! The delay is computed from the replicated state alone, so a new leader continues where the old one stopped. As the
//! value's expiry date approaches, the delay gets shorter again.

use crate::model::rotation::{RotationCause, RotationPhase};
use crate::model::secret::Secret;
use crate::store::State;

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

/// The period in which a value that expires is valid.
#[derive(Clone, Copy)]
struct Validity {
    from_ms: i64,
    until_ms: i64,
}

impl Validity {
    /// When the value should be renewed: after two thirds of its lifetime, as ACME clients do.
    ///
    /// That is never earlier than a minute after the value was created, so that a value that expires at once is not
    /// renewed in a tight loop.
    fn renewal_ms(self) -> i64 {
        self.from_ms.saturating_add((self.lifetime_ms() / 3 * 2).max(MINUTE_MS))
    }

    fn lifetime_ms(self) -> i64 {
        self.until_ms.saturating_sub(self.from_ms)
    }

    /// Shortens the delay after a failure so that several attempts fit before the expiry: to a quarter of the remaining
    /// time, but not below `min_delay_ms`. Once the value has expired, the delay is unchanged.
    fn shorten_delay(self, delay_ms: i64, failed_at_ms: i64, min_delay_ms: i64) -> i64 {
        if failed_at_ms >= self.until_ms {
            return delay_ms;
        }
        let remaining_ms = self.until_ms.saturating_sub(failed_at_ms);
        delay_ms.min((remaining_ms / 4).max(min_delay_ms))
    }

    /// The delay before the next attempt, after a rotation that was due at `due_ms` has failed. Within limits, it
    /// equals the time from `due_ms` to the failure, so it doubles with each failure.
    fn delay_after_failed_rotation(self, due_ms: i64, failed_at_ms: i64) -> i64 {
        // The shortest delay is 2% of the value's lifetime, but between a second and an hour.
        let min_delay_ms = (self.lifetime_ms() / 50).clamp(SECOND_MS, HOUR_MS);
        let overdue_ms = failed_at_ms.saturating_sub(due_ms);
        self.shorten_delay(overdue_ms.clamp(min_delay_ms, DAY_MS), failed_at_ms, min_delay_ms)
    }
}

impl State {
    /// When the secret's schedule should create the next value, including any delay after a failure. `None` if the
    /// secret is not rotated by age.
    ///
    /// This does not take into account the hours to which the secret's rotation may be limited.
    pub fn renewal_due_ms(&self, secret: &Secret) -> Option<i64> {
        let max_age_ms = i64::try_from(secret.max_age_ms).ok()?;
        if max_age_ms == 0 || !secret.schedule.as_deref()?.rotates_by_age() {
            return None;
        }
        let mut due_ms = secret.current_version()?.created_at_ms.saturating_add(max_age_ms);
        let validity = self.validity(secret);
        if let Some(validity) = validity {
            due_ms = due_ms.min(validity.renewal_ms());
        }

        // The last rotation started but failed, so wait before the next one. Each attempt may restart services. If the
        // value does not expire there is no hurry, so the delay grows from an hour up to the maximum age.
        if let Some(failed_at_ms) = self.failed_scheduled_rotation_ms(secret) {
            let delay_ms = match validity {
                Some(validity) => validity.delay_after_failed_rotation(due_ms, failed_at_ms),
                None => failed_at_ms.saturating_sub(due_ms).max(HOUR_MS).min(max_age_ms),
            };
            due_ms = due_ms.max(failed_at_ms.saturating_add(delay_ms));
        }

        // The new value could not be created. Wait as long as the secret was overdue, which doubles the delay each
        // time, from a minute up to an hour. If the value expires soon, retry sooner, but at most once a second.
        if let Some(&(failed_at_ms, _)) = secret.schedule_failure.as_deref() {
            let overdue_ms = failed_at_ms.saturating_sub(due_ms);
            let mut delay_ms = overdue_ms.clamp(MINUTE_MS, HOUR_MS);
            if let Some(validity) = validity {
                delay_ms = validity.shorten_delay(delay_ms, failed_at_ms, SECOND_MS);
            }
            due_ms = due_ms.max(failed_at_ms.saturating_add(delay_ms));
        }
        Some(due_ms)
    }

    /// Returns the time from which the current value is so close to expiring that it is renewed even outside the
    /// secret's rotation hours. `None` if the value has no expiry date.
    pub fn renewal_urgent_ms(&self, secret: &Secret) -> Option<i64> {
        self.validity(secret).map(Validity::renewal_ms)
    }

    /// The validity of the secret's current value, if it has an expiry date.
    fn validity(&self, secret: &Secret) -> Option<Validity> {
        let current = secret.current_version()?;
        let until_ms = self.value_expiry(&secret.id, current.number)?.at_ms;
        // A value that had already expired when it was stored has no lifetime from which to compute a renewal.
        (until_ms > current.created_at_ms).then_some(Validity { from_ms: current.created_at_ms, until_ms })
    }

    /// When the secret's last rotation finished, if it was started because of the secret's age and did not succeed.
    fn failed_scheduled_rotation_ms(&self, secret: &Secret) -> Option<i64> {
        let last = self.rotations_of(&secret.id).max_by_key(|rotation| (rotation.started_at_ms, rotation.to))?;
        let has_failed = matches!(last.phase, RotationPhase::RolledBack | RotationPhase::Failed);
        (has_failed && last.cause == RotationCause::Age).then_some(last.finished_at_ms)
    }
}
