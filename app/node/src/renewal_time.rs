//! Picks the time to renew a certificate, at random in the second half of its lifetime. The randomness spreads out the
//! renewals of nodes that were created together.

use std::ops::Range;
use std::time::Duration;

use wardroom_ca::{BACKDATE, CertificateInfo, Clock};
use wardroom_keys::Random;

/// A certificate is renewed when the elapsed percentage of its lifetime reaches a random number in this range.
const RENEWAL_PERCENT: Range<u64> = 50..81;
/// The longest sleep between two looks at the clock. One long sleep would be wrong if the clock is changed or the
/// machine is suspended in the meantime.
const LONGEST_SLEEP: Duration = Duration::from_secs(5);

/// Picks the percentage of its lifetime after which a certificate is renewed.
pub fn random_renewal_percent(random: &dyn Random) -> u64 {
    RENEWAL_PERCENT.start + random.next_u64() % (RENEWAL_PERCENT.end - RENEWAL_PERCENT.start)
}

/// Returns the time at which `percent` of a certificate's lifetime has elapsed. The lifetime is counted from when the
/// certificate was issued, not from its `not_before` date, which is backdated.
pub fn renewal_time_ms(certificate: &CertificateInfo, percent: u64) -> i64 {
    let expires_at = i128::from(certificate.not_after_ms);
    let backdate = i128::try_from(BACKDATE.as_millis()).expect("an hour fits");
    let issued_at = (i128::from(certificate.not_before_ms) + backdate).min(expires_at);
    let renew_at = issued_at + (expires_at - issued_at) * i128::from(percent) / 100;
    i64::try_from(renew_at).unwrap_or(i64::MAX)
}

/// Sleeps until the clock shows a time outside `range_ms`, either because time has passed or because the clock was set.
pub async fn sleep_during(clock: &dyn Clock, range_ms: Range<i64>) {
    loop {
        let now_ms = clock.now_ms();
        if !range_ms.contains(&now_ms) {
            return;
        }
        let remaining = Duration::from_millis(range_ms.end.abs_diff(now_ms));
        tokio::time::sleep(remaining.min(LONGEST_SLEEP)).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use wardroom_ca::ManualClock;
    use wardroom_keys::SeededRandom;

    use super::*;

    fn certificate(not_before_ms: i64, not_after_ms: i64) -> CertificateInfo {
        CertificateInfo {
            fingerprint: String::new(),
            not_before_ms,
            not_after_ms,
            issuer: String::new(),
            state_index: 0,
        }
    }

    #[test]
    fn the_lifetime_begins_when_the_certificate_was_issued() {
        const HOUR_MS: i64 = 3_600_000;
        assert_eq!(renewal_time_ms(&certificate(1000 - HOUR_MS, 3000), 50), 2000);
    }

    #[test]
    fn invalid_lifetimes_do_not_cause_an_overflow() {
        assert_eq!(renewal_time_ms(&certificate(5, 1), 80), 1, "it ends before it begins");
        assert_eq!(renewal_time_ms(&certificate(i64::MIN, i64::MAX), 100), i64::MAX);
    }

    #[test]
    fn the_timer_renews_between_50_and_80_percent_of_the_lifetime() {
        let random = SeededRandom::new(1);
        let drawn: Vec<u64> = (0..200).map(|_| random_renewal_percent(&random)).collect();
        assert!(drawn.iter().all(|percent| (50..=80).contains(percent)));
        assert!(drawn.iter().min() < Some(&55) && drawn.iter().max() > Some(&75));
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_wait_checks_the_clock() {
        let clock = Arc::new(ManualClock::new(0));
        let asleep = tokio::time::Instant::now();
        sleep_during(&*clock, -9..0).await;
        assert_eq!(asleep.elapsed(), Duration::ZERO);
        // The clock jumps past the end, as after weeks of suspension, or back before the start.
        for jumps_to in [i64::from(u32::MAX), -1] {
            clock.set(0);
            let asleep = tokio::time::Instant::now();
            tokio::join!(sleep_during(&*clock, 0..i64::from(u32::MAX)), async { clock.set(jumps_to) });
            assert_eq!(asleep.elapsed(), LONGEST_SLEEP);
        }
    }
}
