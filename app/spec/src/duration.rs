//! Parses durations such as `1h30m` and `90d`, and prints them in Docker's format. In addition to Docker's units, days,
//! weeks and years of 365 days are accepted.

use std::time::Duration;

use crate::size::scaled;

const EXPECTED: &str = "write numbers with units, e.g. 90d, 1h30m or 45s";

const SECOND: i128 = 1_000_000_000;

struct Unit {
    spellings: &'static [&'static str],
    nanoseconds: i128,
}

const UNITS: &[Unit] = &[
    Unit { spellings: &["ns"], nanoseconds: 1 },
    Unit { spellings: &["us", "µs"], nanoseconds: 1_000 },
    Unit { spellings: &["ms"], nanoseconds: 1_000_000 },
    Unit { spellings: &["s", "sec", "secs", "second", "seconds"], nanoseconds: SECOND },
    Unit { spellings: &["m", "min", "mins", "minute", "minutes"], nanoseconds: 60 * SECOND },
    Unit { spellings: &["h", "hr", "hrs", "hour", "hours"], nanoseconds: 3_600 * SECOND },
    Unit { spellings: &["d", "day", "days"], nanoseconds: 86_400 * SECOND },
    Unit { spellings: &["w", "week", "weeks"], nanoseconds: 7 * 86_400 * SECOND },
    Unit { spellings: &["y", "year", "years"], nanoseconds: 365 * 86_400 * SECOND },
];

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    #[error("invalid duration {0:?}: {EXPECTED}")]
    Invalid(String),
    #[error("the duration must be longer than 0: {EXPECTED}")]
    Zero,
    #[error("{0:?} is ambiguous: write 1m for a minute, and 30d for a month")]
    Months(String),
}

/// Parses a duration of whole milliseconds, at most 100 years. `0` needs no unit.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let invalid = || DurationError::Invalid(text.to_owned());
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let mut nanoseconds: i64 = 0;
    let mut rest = text.trim();
    while !rest.is_empty() {
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(invalid)?;
        let (number, after) = rest.split_at(end);
        let after = after.trim_start();
        let end = after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len());
        let (unit, after) = after.split_at(end);
        if unit == "M" || ["mo", "mon", "month", "months"].contains(&unit.to_lowercase().as_str()) {
            return Err(DurationError::Months(text.to_owned()));
        }
        let unit = unit.to_lowercase();
        let unit = UNITS.iter().find(|known| known.spellings.contains(&unit.as_str())).ok_or_else(invalid)?;
        nanoseconds =
            nanoseconds.checked_add(scaled(number, unit.nanoseconds).ok_or_else(invalid)?).ok_or_else(invalid)?;
        rest = after.trim_start();
    }
    if text.trim().is_empty() || nanoseconds > 36_500 * 86_400 * 1_000_000_000 {
        return Err(invalid());
    }
    let span = u64::try_from(nanoseconds / 1_000_000).map_err(|_| invalid())?;
    Ok(Duration::from_millis(span))
}

/// Like [`parse`], but refuses 0.
pub fn parse_positive(text: &str) -> Result<Duration, DurationError> {
    match parse(text)? {
        Duration::ZERO => Err(DurationError::Zero),
        span => Ok(span),
    }
}

/// The duration in milliseconds, as the API expects it.
pub fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a duration as Docker does, for example `2160h0m0s`.
pub fn text(milliseconds: u64) -> String {
    let seconds = milliseconds / 1000;
    let rest = milliseconds % 1000;
    let fraction = match rest {
        0 => String::new(),
        rest => format!(".{rest:03}").trim_end_matches('0').to_owned(),
    };
    let hours = seconds / 3600;
    let minutes = seconds / 60 % 60;
    let seconds = seconds % 60;
    match (hours, minutes) {
        (0, 0) if seconds == 0 && rest != 0 => format!("{rest}ms"),
        (0, 0) => format!("{seconds}{fraction}s"),
        (0, _) => format!("{minutes}m{seconds}{fraction}s"),
        _ => format!("{hours}h{minutes}m{seconds}{fraction}s"),
    }
}

/// The same without the parts that are zero at its end: `24h`, `1m`.
pub fn short(milliseconds: u64) -> String {
    let text = text(milliseconds);
    let text = text.strip_suffix("m0s").map_or(text.clone(), |rest| format!("{rest}m"));
    text.strip_suffix("h0m").map_or(text.clone(), |rest| format!("{rest}h"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_as_in_docker() {
        const HOUR: u64 = 3_600_000;
        for (text, milliseconds) in [
            ("0", 0),
            ("0s", 0),
            ("2160h0m0s", 2160 * HOUR),
            ("90d", 2160 * HOUR),
            ("1h30m", HOUR * 3 / 2),
            ("1.5h", HOUR * 3 / 2),
            (".5s", 500),
            ("250ms", 250),
            ("1m1ms", 60_001),
            ("90 days", 2160 * HOUR),
            ("1h 30min", HOUR * 3 / 2),
            (" 2 Weeks ", 336 * HOUR),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(milliseconds)), "{text}");
        }
    }

    #[test]
    fn the_error_for_an_invalid_duration_shows_an_example() {
        for wrong in
            ["", "1", "h", "1x", "-1h", "+1h", "1h-", ". h", ".h", "1..2h", "400000d", "9999999999999999999999h"]
        {
            assert!(parse(wrong).is_err_and(|error| error.to_string().contains("1h30m")), "{wrong}");
        }
        assert!(parse_positive("0").is_err() && parse_positive("1ns").is_err());
    }

    #[test]
    fn durations_are_printed_as_in_docker() {
        for (milliseconds, expected) in [
            (0, "0s"),
            (5_000, "5s"),
            (250, "250ms"),
            (1_500, "1.5s"),
            (60_000, "1m0s"),
            (3_600_000, "1h0m0s"),
            (7_776_000_000, "2160h0m0s"),
        ] {
            assert_eq!(text(milliseconds), expected);
        }
    }

    #[test]
    fn a_month_is_never_taken_for_a_minute() {
        for text in ["1M", "6 M", "1d2M", "6mo", "3 Months"] {
            assert_eq!(parse(text), Err(DurationError::Months(text.to_owned())));
        }
        assert_eq!([parse("1MIN"), parse("1y")], [parse("60s"), parse("365d")]);
    }
}
