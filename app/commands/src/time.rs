//! Formats times and ages in Docker's wording, and as RFC 3339 for programs. Parses expiry dates.

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use wardroom_spec::duration::DurationError;

/// An expiry date as the user has specified it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    At(Timestamp),
    After(Duration),
    Never,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExpiryError {
    #[error(
        "expected a date such as 2027-03-01, a time such as 2027-03-01T09:00:00Z, a duration such as 90d, or never"
    )]
    Unknown,
    #[error(transparent)]
    Duration(DurationError),
}

impl Expiry {
    /// Parses a date, a time, a duration or `never`. A date or time without a zone is in UTC. The form that
    /// `openssl x509` prints is accepted too.
    pub fn parse(text: &str) -> Result<Self, ExpiryError> {
        let without_zone = parse_without_zone(text);
        // Certificates and databases use the year 9999 to mean "never expires".
        if text == "never" || without_zone.is_some_and(|date| date.year() == 9999) {
            return Ok(Self::Never);
        }

        let timestamp = match (text.parse::<Timestamp>(), without_zone) {
            (Ok(timestamp), _) => Some(timestamp),
            (Err(_), Some(date_time)) => TimeZone::UTC.to_timestamp(date_time).ok(),
            (Err(_), None) => None,
        };
        // Expiry dates are stored as Unix times, in which 0 means "never", so only later times are accepted.
        if let Some(timestamp) = timestamp
            && timestamp > Timestamp::UNIX_EPOCH
        {
            return Ok(Self::At(timestamp));
        }

        match wardroom_spec::duration::parse_positive(text) {
            Ok(span) => Ok(Self::After(span)),
            // A unit such as `M` could mean minutes or months. This error says how to write each of them.
            Err(error @ DurationError::Months(_)) => Err(ExpiryError::Duration(error)),
            Err(_) => Err(ExpiryError::Unknown),
        }
    }

    /// Returns the expiry date in Unix milliseconds, or 0 for never. A duration counts from now.
    pub fn at_ms(self) -> i64 {
        match self {
            Self::At(at) => at.as_millisecond(),
            Self::After(span) => now_ms().saturating_add_unsigned(wardroom_spec::duration::millis(span)),
            Self::Never => 0,
        }
    }
}

/// Parses a date and time in ISO 8601 or in OpenSSL's format, ignoring a trailing `UTC` or `GMT`.
fn parse_without_zone(text: &str) -> Option<DateTime> {
    let text = text.trim_start_matches("notAfter=").trim_end_matches(" UTC").trim_end_matches(" GMT");
    match text.parse() {
        Ok(date_time) => Some(date_time),
        Err(_) => DateTime::strptime("%b %e %H:%M:%S %Y", text).ok(),
    }
}

/// Returns the current time on this machine's clock, in milliseconds since 1970. It may differ from the managers'
/// clocks.
pub fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// Formats a time as RFC 3339 in UTC with milliseconds. Returns an empty text for 0, which means "not yet".
pub fn rfc3339(at_ms: i64) -> String {
    if at_ms == 0 {
        return String::new();
    }
    match Timestamp::from_millisecond(at_ms) {
        Ok(timestamp) => format!("{timestamp:.3}"),
        Err(_) => String::new(),
    }
}

/// Formats the age of a time, such as `6 minutes ago`. Returns an empty text for 0.
pub fn ago(at_ms: i64, now_ms: i64) -> String {
    if at_ms == 0 { String::new() } else { format!("{} ago", duration(now_ms.saturating_sub(at_ms))) }
}

/// Describes how long a certificate is still valid, as in `valid for 3 months (2026-04-02T03:04:05Z)`, or how long ago
/// it expired. Returns an empty text for 0.
pub fn validity(not_after_ms: i64, now_ms: i64) -> String {
    let expiry = match Timestamp::from_millisecond(not_after_ms) {
        Ok(timestamp) if not_after_ms != 0 => format!("{timestamp:.0}"),
        _ => return String::new(),
    };
    let remaining_ms = not_after_ms.saturating_sub(now_ms);
    if remaining_ms < 0 {
        format!("expired {} ago ({expiry})", duration(remaining_ms.saturating_neg()).to_lowercase())
    } else {
        format!("valid for {} ({expiry})", duration(remaining_ms).to_lowercase())
    }
}

/// Formats a duration with a single unit, in Docker's wording, such as `About an hour`.
///
/// A negative duration counts as zero. It can occur when the clocks of two machines differ.
pub fn duration(span_ms: i64) -> String {
    let seconds = span_ms.max(0) / 1000;
    match seconds {
        0 => return "Less than a second".to_owned(),
        1 => return "1 second".to_owned(),
        2..60 => return format!("{seconds} seconds"),
        60..120 => return "About a minute".to_owned(),
        120..3600 => return format!("{} minutes", seconds / 60),
        _ => {}
    }

    // Like Docker, round to the nearest hour, and round all larger units down.
    let hours = (seconds + 1800) / 3600;
    let days = hours / 24;
    if hours == 1 {
        "About an hour".to_owned()
    } else if days < 2 {
        format!("{hours} hours")
    } else if days < 2 * 7 {
        format!("{days} days")
    } else if days < 2 * 30 {
        format!("{} weeks", days / 7)
    } else if days < 2 * 365 {
        format!("{} months", days / 30)
    } else {
        format!("{} years", days / 365)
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
            assert_eq!(Expiry::parse(text), Expiry::parse("2027-03-01T12:00:00Z"), "{text}");
        }
        assert_eq!(Expiry::parse("9999-12-31"), Ok(Expiry::Never));
        assert!(matches!(Expiry::parse("6M"), Err(ExpiryError::Duration(_))));
    }
}
