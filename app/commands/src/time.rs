//! Formats times and ages in Docker's words, and as RFC 3339 for programs. Reads the end of something.

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use wardroom_spec::duration::DurationError;

/// When something ends, as a user has written it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    At(Timestamp),
    After(Duration),
    Never,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndError {
    #[error(
        "expected a date such as 2027-03-01, a time such as 2027-03-01T09:00:00Z, a duration such as 90d, or never"
    )]
    Unknown,
    #[error(transparent)]
    Duration(DurationError),
}

impl End {
    /// A date or time without a zone is in UTC. Also reads the form that `openssl x509` prints.
    pub fn parse(text: &str) -> Result<Self, EndError> {
        let bare = text.trim_start_matches("notAfter=").trim_end_matches(" UTC").trim_end_matches(" GMT");
        let civil = bare.parse::<DateTime>().or_else(|_| DateTime::strptime("%b %e %H:%M:%S %Y", bare)).ok();
        // Certificates and databases write that year for no end.
        if text == "never" || civil.is_some_and(|civil| civil.year() == 9999) {
            return Ok(Self::Never);
        }
        let at = text.parse().ok().or_else(|| TimeZone::UTC.to_timestamp(civil?).ok());
        if let Some(at) = at.filter(|at| *at > Timestamp::UNIX_EPOCH) {
            return Ok(Self::At(at));
        }
        match wardroom_spec::duration::parse_positive(text) {
            Ok(span) => Ok(Self::After(span)),
            Err(error @ DurationError::Months(_)) => Err(EndError::Duration(error)),
            Err(_) => Err(EndError::Unknown),
        }
    }

    /// In Unix milliseconds; 0 for never.
    pub fn at_ms(self) -> i64 {
        match self {
            Self::At(at) => at.as_millisecond(),
            Self::After(span) => now_ms().saturating_add_unsigned(wardroom_spec::duration::millis(span)),
            Self::Never => 0,
        }
    }
}

/// Milliseconds since 1970 on this machine's clock. Use them only to display ages, never for decisions.
pub fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// RFC 3339 in UTC with milliseconds; empty for 0, which means "not yet".
pub fn rfc3339(at_ms: i64) -> String {
    if at_ms == 0 {
        return String::new();
    }
    Timestamp::from_millisecond(at_ms).map_or_else(|_| String::new(), |at| format!("{at:.3}"))
}

/// `6 minutes ago`; empty for 0.
pub fn ago(at_ms: i64, now_ms: i64) -> String {
    if at_ms == 0 { String::new() } else { format!("{} ago", duration(now_ms.saturating_sub(at_ms))) }
}

/// `valid for 3 months (2026-04-02T03:04:05Z)`, or how long ago the certificate expired; empty for 0.
pub fn validity(not_after_ms: i64, now_ms: i64) -> String {
    let left = not_after_ms.saturating_sub(now_ms);
    let at = match Timestamp::from_millisecond(not_after_ms) {
        Ok(at) if not_after_ms != 0 => format!("{at:.0}"),
        _ => return String::new(),
    };
    if left < 0 {
        format!("expired {} ago ({at})", duration(left.saturating_neg()).to_lowercase())
    } else {
        format!("valid for {} ({at})", duration(left).to_lowercase())
    }
}

/// Formats a duration in Docker's words: one unit, rounded down. Negative durations, from clocks that differ, count as
/// 0.
pub fn duration(span_ms: i64) -> String {
    let seconds = span_ms.max(0) / 1000;
    let minutes = seconds / 60;
    let hours = (seconds + 1800) / 3600;
    match seconds {
        0 => "Less than a second".to_owned(),
        1 => "1 second".to_owned(),
        2..60 => format!("{seconds} seconds"),
        _ if minutes == 1 => "About a minute".to_owned(),
        _ if minutes < 60 => format!("{minutes} minutes"),
        _ if hours == 1 => "About an hour".to_owned(),
        _ if hours < 48 => format!("{hours} hours"),
        _ if hours < 24 * 7 * 2 => format!("{} days", hours / 24),
        _ if hours < 24 * 30 * 2 => format!("{} weeks", hours / 24 / 7),
        _ if hours < 24 * 365 * 2 => format!("{} months", hours / 24 / 30),
        _ => format!("{} years", hours / 24 / 365),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_dockers_wording() {
        const SECOND: i64 = 1000;
        const HOUR: i64 = 3600 * SECOND;
        for (span, words) in [
            (-5, "Less than a second"),
            (999, "Less than a second"),
            (SECOND, "1 second"),
            (59 * SECOND, "59 seconds"),
            (60 * SECOND, "About a minute"),
            (6 * 60 * SECOND, "6 minutes"),
            (HOUR, "About an hour"),
            (3 * HOUR, "3 hours"),
            (47 * HOUR, "47 hours"),
            (72 * HOUR, "3 days"),
            (15 * 24 * HOUR, "2 weeks"),
            (90 * 24 * HOUR, "3 months"),
            (800 * 24 * HOUR, "2 years"),
        ] {
            assert_eq!(duration(span), words);
        }
        assert_eq!(ago(0, 5), "");
        assert_eq!(ago(1, 360_001), "6 minutes ago");
    }

    #[test]
    fn validity_is_relative_to_the_current_time() {
        const DAY: i64 = 24 * 3600 * 1000;
        let now = 1_767_323_045_595;
        assert_eq!(validity(now + 90 * DAY, now), "valid for 3 months (2026-04-02T03:04:05Z)");
        assert_eq!(validity(now - DAY, now), "expired 24 hours ago (2026-01-01T03:04:05Z)");
        assert_eq!(validity(0, now), "");
    }

    #[test]
    fn times_for_programs_are_rfc_3339() {
        assert_eq!(rfc3339(1_767_323_045_595), "2026-01-02T03:04:05.595Z");
        assert_eq!(rfc3339(0), "");
        assert_eq!(rfc3339(i64::MAX), "");
    }

    #[test]
    fn an_end_is_read_as_other_tools_print_it() {
        for text in ["2027-03-01 12:00:00 UTC", "Mar  1 12:00:00 2027 GMT", "notAfter=Mar  1 12:00:00 2027 GMT"] {
            assert_eq!(End::parse(text), End::parse("2027-03-01T12:00:00Z"), "{text}");
        }
        assert_eq!(End::parse("9999-12-31"), Ok(End::Never));
        assert!(matches!(End::parse("6M"), Err(EndError::Duration(_))));
    }
}
