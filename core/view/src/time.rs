//! Formats ages, durations and clock times for the console.

use jiff::Timestamp;

use crate::format;

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;

/// `<1m`, `59m`, `47h`, `14d`; `-` if `at_ms` is 0. A time in the future gives the shortest age.
pub fn age(now_ms: i64, at_ms: i64) -> String {
    if at_ms == 0 { "-".to_owned() } else { span(now_ms.saturating_sub(at_ms)) }
}

/// A duration in the format of `age`.
pub fn span(length_ms: i64) -> String {
    match length_ms {
        ..MINUTE => "<1m".to_owned(),
        MINUTE..HOUR => format!("{}m", length_ms / MINUTE),
        HOUR..172_800_000 => format!("{}h", length_ms / HOUR),
        _ => format!("{}d", length_ms / DAY),
    }
}

/// A short, exact duration: `85ms`, `1.2s`, `3m05s`.
pub fn precise(length_ms: u64) -> String {
    match length_ms {
        0..1000 => format!("{length_ms}ms"),
        1000..60_000 => format!("{}.{}s", length_ms / 1000, length_ms % 1000 / 100),
        _ => format!("{}m{:02}s", length_ms / 60_000, length_ms % 60_000 / 1000),
    }
}

/// A running duration: `3 s`, and from a minute on in the format of `age`.
pub fn counted(length_ms: i64) -> String {
    match length_ms {
        ..1000 => "a moment".to_owned(),
        1000..MINUTE => format!("{} s", length_ms / 1000),
        _ => span(length_ms),
    }
}

/// A duration in words: `89 days`, `20 years`, `3 hours`.
pub fn long(length_ms: i64) -> String {
    if length_ms < MINUTE {
        return "under a minute".to_owned();
    }
    let (number, unit) = in_largest_unit(length_ms);
    format::count(number, unit)
}

/// A length of at least one minute as a number of whole minutes, hours, days or years, with the name of that unit.
fn in_largest_unit(length_ms: i64) -> (i64, &'static str) {
    let (unit_ms, unit) = match length_ms {
        ..HOUR => (MINUTE, "minute"),
        HOUR..DAY => (HOUR, "hour"),
        _ if length_ms < 2 * 365 * DAY => (DAY, "day"),
        _ => (365 * DAY, "year"),
    };
    (length_ms / unit_ms, unit)
}

/// The remaining time in words.
pub fn long_left(now_ms: i64, until_ms: i64) -> String {
    match until_ms {
        0 => "-".to_owned(),
        _ if until_ms <= now_ms => "expired".to_owned(),
        _ => long(rounded(until_ms.saturating_sub(now_ms))),
    }
}

/// The remaining time, or `expired`.
pub fn left(now_ms: i64, until_ms: i64) -> String {
    match until_ms {
        0 => "-".to_owned(),
        _ if until_ms <= now_ms => "expired".to_owned(),
        _ => span(until_ms.saturating_sub(now_ms)),
    }
}

fn format(at_ms: i64, pattern: &str) -> String {
    if at_ms == 0 {
        return "-".to_owned();
    }
    Timestamp::from_millisecond(at_ms).map_or_else(|_| "-".to_owned(), |at| at.strftime(pattern).to_string())
}

/// `12:04:11`, UTC.
pub fn clock(at_ms: i64) -> String {
    format(at_ms, "%H:%M:%S")
}

/// `12:04`, UTC.
pub fn minute(at_ms: i64) -> String {
    format(at_ms, "%H:%M")
}

/// `2026-11-28 03:10`, UTC.
pub fn date(at_ms: i64) -> String {
    format(at_ms, "%Y-%m-%d %H:%M")
}

/// `28 Nov`.
pub fn day(at_ms: i64) -> String {
    format(at_ms, "%-d %b")
}

/// `28 Nov 09:12`, UTC.
pub fn day_and_minute(at_ms: i64) -> String {
    format(at_ms, "%-d %b %H:%M")
}

/// When the day of this time begins, in UTC.
pub fn midnight(at_ms: i64) -> i64 {
    at_ms - at_ms.rem_euclid(DAY)
}

/// `Today`, `Yesterday` or `Thursday 24 Dec`, in UTC.
pub fn day_name(now_ms: i64, at_ms: i64) -> String {
    match midnight(now_ms) - midnight(at_ms) {
        0 => "Today".to_owned(),
        DAY => "Yesterday".to_owned(),
        _ => format(at_ms, "%A %-d %b"),
    }
}

/// `in 2 days`, or `3 hours ago`.
pub fn relative(now_ms: i64, at_ms: i64) -> String {
    match at_ms.saturating_sub(now_ms) {
        ahead @ 1.. => format!("in {}", long(rounded(ahead))),
        behind => format!("{} ago", long(behind.saturating_neg())),
    }
}

/// Rounds a time of more than a day to whole days, so that 47 hours are not "1 day".
fn rounded(length_ms: i64) -> i64 {
    if length_ms > DAY { midnight(length_ms.saturating_add(DAY / 2)) } else { length_ms }
}

/// `every 30 days`, `every day`, `every 20 seconds`.
pub fn every(length_ms: i64) -> String {
    if length_ms < MINUTE {
        return format!("every {}", format::count(length_ms / 1000, "second"));
    }
    match in_largest_unit(length_ms) {
        (1, unit) => format!("every {unit}"),
        (number, unit) => format!("every {}", format::count(number, unit)),
    }
}

/// The clock time, or the day if it was before today.
pub fn clock_or_day(now_ms: i64, at_ms: i64) -> String {
    let is_today = at_ms >= now_ms - now_ms.rem_euclid(DAY);
    // Soon after midnight, the time says more than yesterday's date.
    if is_today || now_ms.saturating_sub(at_ms) < 6 * HOUR { clock(at_ms) } else { day(at_ms) }
}

/// When a displayed age or the clock in the header next changes.
pub fn next_minute(now_ms: i64) -> i64 {
    now_ms - now_ms.rem_euclid(MINUTE) + MINUTE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_change_at_most_once_a_minute() {
        let now = 1_700_000_000_000;
        for (ago, word) in [
            (0, "<1m"),
            (59_999, "<1m"),
            (MINUTE, "1m"),
            (HOUR, "1h"),
            (47 * HOUR, "47h"),
            (3 * DAY, "3d"),
            (-5, "<1m"),
        ] {
            assert_eq!(age(now, now - ago), word);
        }
        assert_eq!(age(now, 0), "-");
        assert_eq!(left(now, now - 1), "expired");
        assert_eq!(left(now, i64::MAX), "106751971491d");
    }

    #[test]
    fn durations_use_the_largest_unit_that_fits() {
        let shorter = [(30_000, "under a minute"), (MINUTE, "1 minute"), (90 * MINUTE, "1 hour"), (DAY, "1 day")];
        let longer = [(89 * DAY, "89 days"), (400 * DAY, "400 days"), (7300 * DAY, "20 years")];
        for (length, word) in shorter.into_iter().chain(longer) {
            assert_eq!(long(length), word);
        }
    }

    #[test]
    fn clocks_are_utc_and_never_panic() {
        assert_eq!(date(1_700_000_000_000), "2023-11-14 22:13");
        assert_eq!(clock(i64::MIN), "-");
        assert_eq!(next_minute(60_001), 120_000);
    }
}
