//! Parses durations such as `1h30m` and `90d`, and prints them in Docker's format. In addition to Docker's units, days,
//! weeks and years of 365 days are accepted.

use std::time::Duration;

use crate::size::scale_decimal;

const SYNTAX_HINT: &str = "write numbers with units, e.g. 90d, 1h30m or 45s";

/// One second, in nanoseconds.
const SECOND: i128 = 1_000_000_000;
/// The longest accepted duration, which is 100 years.
const NANOSECONDS_MAX: i64 = 36_500 * 86_400 * 1_000_000_000;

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
    #[error("invalid duration {0:?}: {SYNTAX_HINT}")]
    Invalid(String),
    #[error("the duration must be longer than 0: {SYNTAX_HINT}")]
    Zero,
    #[error("{0:?} is ambiguous: write 1m for a minute, and 30d for a month")]
    Months(String),
}

/// Parses a duration of at most 100 years, and rounds it down to whole milliseconds. Only `0` needs no unit.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let invalid = || DurationError::Invalid(text.to_owned());
    let mut remaining = text.trim();
    if remaining.is_empty() {
        return Err(invalid());
    }

    let mut total_nanoseconds: i64 = 0;
    while !remaining.is_empty() {
        let number = take_while(&mut remaining, |c| c.is_ascii_digit() || c == '.');
        let unit_name = take_while(&mut remaining, char::is_alphabetic);
        if could_mean_months(unit_name) {
            return Err(DurationError::Months(text.to_owned()));
        }
        let unit = find_unit(unit_name).ok_or_else(invalid)?;
        let nanoseconds = scale_decimal(number, unit.nanoseconds).ok_or_else(invalid)?;
        total_nanoseconds = total_nanoseconds.checked_add(nanoseconds).ok_or_else(invalid)?;
    }
    if total_nanoseconds > NANOSECONDS_MAX {
        return Err(invalid());
    }

    let milliseconds = u64::try_from(total_nanoseconds / 1_000_000).map_err(|_| invalid())?;
    Ok(Duration::from_millis(milliseconds))
}

/// Returns the leading characters of `text` that `accepts` returns true for. Advances `text` past them and past any
/// whitespace that follows.
fn take_while<'t>(text: &mut &'t str, accepts: impl Fn(char) -> bool) -> &'t str {
    let end = text.find(|c| !accepts(c)).unwrap_or(text.len());
    let (token, remaining) = text.split_at(end);
    *text = remaining.trim_start();
    token
}

/// Whether the user may have meant months. Units ignore case, so `1M` would otherwise silently become one minute.
fn could_mean_months(unit_name: &str) -> bool {
    unit_name == "M" || ["mo", "mon", "month", "months"].contains(&unit_name.to_lowercase().as_str())
}

fn find_unit(name: &str) -> Option<&'static Unit> {
    let name = name.to_lowercase();
    UNITS.iter().find(|unit| unit.spellings.contains(&name.as_str()))
}

/// Like [`parse`], but refuses 0.
pub fn parse_positive(text: &str) -> Result<Duration, DurationError> {
    match parse(text)? {
        Duration::ZERO => Err(DurationError::Zero),
        duration => Ok(duration),
    }
}

/// Converts a duration to milliseconds, which is the unit of the API.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a duration as Docker does, for example `2160h0m0s`.
pub fn format(total_milliseconds: u64) -> String {
    let total_seconds = total_milliseconds / 1000;
    let hours = total_seconds / 3600;
    let minutes = total_seconds / 60 % 60;
    let seconds = total_seconds % 60;
    let milliseconds = total_milliseconds % 1000;
    let fraction = match milliseconds {
        0 => String::new(),
        _ => format!(".{milliseconds:03}").trim_end_matches('0').to_owned(),
    };

    if hours > 0 {
        format!("{hours}h{minutes}m{seconds}{fraction}s")
    } else if minutes > 0 {
        format!("{minutes}m{seconds}{fraction}s")
    } else if seconds == 0 && milliseconds > 0 {
        format!("{milliseconds}ms")
    } else {
        format!("{seconds}{fraction}s")
    }
}

/// Formats a duration like [`format()`], but omits trailing units that are zero: `24h` instead of `24h0m0s`.
pub fn format_short(milliseconds: u64) -> String {
    if milliseconds == 0 || !milliseconds.is_multiple_of(60_000) {
        return format(milliseconds);
    }
    let total_minutes = milliseconds / 60_000;
    match (total_minutes / 60, total_minutes % 60) {
        (0, minutes) => format!("{minutes}m"),
        (hours, 0) => format!("{hours}h"),
        (hours, minutes) => format!("{hours}h{minutes}m"),
    }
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
            assert_eq!(format(milliseconds), expected);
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
