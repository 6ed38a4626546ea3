//! Formats ages, durations and times of day. All times are Unix milliseconds, and all output is in UTC.

use jiff::Timestamp;

use crate::format;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
pub const DAY_MS: i64 = 24 * HOUR_MS;

/// Formats the time since `at_ms`, such as `<1m`, `59m`, `47h` or `14d`. Returns `-` if `at_ms` is 0, and `<1m` if it
/// is in the future.
pub fn age(now_ms: i64, at_ms: i64) -> String {
    if at_ms == 0 { "-".to_owned() } else { short_duration(now_ms.saturating_sub(at_ms)) }
}

/// Formats a duration in one abbreviated unit, such as `<1m`, `59m`, `47h` or `14d`.
pub fn short_duration(length_ms: i64) -> String {
    const TWO_DAYS_MS: i64 = 2 * DAY_MS;
    match length_ms {
        ..MINUTE_MS => "<1m".to_owned(),
        MINUTE_MS..HOUR_MS => format!("{}m", length_ms / MINUTE_MS),
        HOUR_MS..TWO_DAYS_MS => format!("{}h", length_ms / HOUR_MS),
        _ => format!("{}d", length_ms / DAY_MS),
    }
}

/// Formats a short duration exactly, such as `85ms`, `1.2s` or `3m05s`.
pub fn precise_duration(length_ms: u64) -> String {
    match length_ms {
        0..1000 => format!("{length_ms}ms"),
        1000..60_000 => format!("{}.{}s", length_ms / 1000, length_ms % 1000 / 100),
        _ => format!("{}m{:02}s", length_ms / 60_000, length_ms % 60_000 / 1000),
    }
}

/// Formats the elapsed time of something that is still running: `a moment`, then seconds such as `3 s`, then `1m`.
pub fn elapsed(length_ms: i64) -> String {
    match length_ms {
        ..1000 => "a moment".to_owned(),
        1000..MINUTE_MS => format!("{} s", length_ms / 1000),
        _ => short_duration(length_ms),
    }
}

/// Formats a duration in words, such as `3 hours`, `89 days` or `20 years`.
pub fn long_duration(length_ms: i64) -> String {
    if length_ms < MINUTE_MS {
        return "under a minute".to_owned();
    }
    let (number, unit) = in_largest_unit(length_ms);
    format::count(number, unit)
}

/// Converts a duration of at least one minute to whole minutes, hours, days or years. Returns the number and the unit.
fn in_largest_unit(length_ms: i64) -> (i64, &'static str) {
    let (unit_ms, unit) = match length_ms {
        ..HOUR_MS => (MINUTE_MS, "minute"),
        HOUR_MS..DAY_MS => (HOUR_MS, "hour"),
        _ if length_ms < 2 * 365 * DAY_MS => (DAY_MS, "day"),
        _ => (365 * DAY_MS, "year"),
    };
    (length_ms / unit_ms, unit)
}

/// Formats the time until `until_ms` in words, such as `3 days`. Returns `expired` if it has passed, or `-` for 0.
pub fn long_remaining(now_ms: i64, until_ms: i64) -> String {
    if until_ms == 0 {
        "-".to_owned()
    } else if until_ms <= now_ms {
        "expired".to_owned()
    } else {
        long_duration(round_to_days(until_ms.saturating_sub(now_ms)))
    }
}

/// Formats the time until `until_ms`, such as `3d`. Returns `expired` if it has passed, and `-` if it is 0.
pub fn short_remaining(now_ms: i64, until_ms: i64) -> String {
    if until_ms == 0 {
        "-".to_owned()
    } else if until_ms <= now_ms {
        "expired".to_owned()
    } else {
        short_duration(until_ms.saturating_sub(now_ms))
    }
}

/// Formats a time with a `strftime` pattern. Returns `-` if the time is 0 or out of range.
fn format_utc(at_ms: i64, pattern: &str) -> String {
    if at_ms == 0 {
        return "-".to_owned();
    }
    match Timestamp::from_millisecond(at_ms) {
        Ok(timestamp) => timestamp.strftime(pattern).to_string(),
        Err(_) => "-".to_owned(),
    }
}

/// Formats the time of day with seconds, such as `12:04:11`.
pub fn clock(at_ms: i64) -> String {
    format_utc(at_ms, "%H:%M:%S")
}

/// Formats the time of day without seconds, such as `12:04`.
pub fn hour_and_minute(at_ms: i64) -> String {
    format_utc(at_ms, "%H:%M")
}

/// Formats the full date and time, such as `2026-11-28 03:10`.
pub fn date_and_time(at_ms: i64) -> String {
    format_utc(at_ms, "%Y-%m-%d %H:%M")
}

/// Formats the day and month, such as `28 Nov`.
pub fn day(at_ms: i64) -> String {
    format_utc(at_ms, "%-d %b")
}

/// Formats the day, month and time, such as `28 Nov 09:12`.
pub fn day_and_minute(at_ms: i64) -> String {
    format_utc(at_ms, "%-d %b %H:%M")
}

/// Rounds a time down to the start of its day, in UTC.
pub fn start_of_day(at_ms: i64) -> i64 {
    at_ms - at_ms.rem_euclid(DAY_MS)
}

/// Names the day of `at_ms`: `Today`, `Yesterday`, or a date such as `Thursday 24 Dec`.
pub fn day_name(now_ms: i64, at_ms: i64) -> String {
    match start_of_day(now_ms) - start_of_day(at_ms) {
        0 => "Today".to_owned(),
        DAY_MS => "Yesterday".to_owned(),
        _ => format_utc(at_ms, "%A %-d %b"),
    }
}

/// Formats a time relative to now, such as `in 2 days` or `3 hours ago`.
pub fn relative(now_ms: i64, at_ms: i64) -> String {
    let offset_ms = at_ms.saturating_sub(now_ms);
    if offset_ms > 0 {
        format!("in {}", long_duration(round_to_days(offset_ms)))
    } else {
        format!("{} ago", long_duration(offset_ms.saturating_neg()))
    }
}

/// Rounds a duration of more than a day to the nearest whole day, so that 47 hours are not shown as "1 day".
fn round_to_days(length_ms: i64) -> i64 {
    if length_ms > DAY_MS { length_ms.saturating_add(DAY_MS / 2) / DAY_MS * DAY_MS } else { length_ms }
}

/// Formats an interval, such as `every 30 days`, `every day` or `every 20 seconds`.
pub fn every(length_ms: i64) -> String {
    if length_ms < MINUTE_MS {
        return format!("every {}", format::count(length_ms / 1000, "second"));
    }
    match in_largest_unit(length_ms) {
        (1, unit) => format!("every {unit}"),
        (number, unit) => format!("every {}", format::count(number, unit)),
    }
}

/// Formats a recent time as the time of day, and an older one as its day. A time is recent if it is today or less than
/// six hours ago, because shortly after midnight the time of day says more than yesterday's date.
pub fn clock_or_day(now_ms: i64, at_ms: i64) -> String {
    let is_today = at_ms >= start_of_day(now_ms);
    if is_today || now_ms.saturating_sub(at_ms) < 6 * HOUR_MS { clock(at_ms) } else { day(at_ms) }
}

/// The start of the next minute, which is when the console must redraw its clock and the ages that it shows.
pub fn next_minute(now_ms: i64) -> i64 {
    now_ms - now_ms.rem_euclid(MINUTE_MS) + MINUTE_MS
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
            (MINUTE_MS, "1m"),
            (HOUR_MS, "1h"),
            (47 * HOUR_MS, "47h"),
            (3 * DAY_MS, "3d"),
            (-5, "<1m"),
        ] {
            assert_eq!(age(now, now - ago), word);
        }
        assert_eq!(age(now, 0), "-");
        assert_eq!(short_remaining(now, now - 1), "expired");
        assert_eq!(short_remaining(now, i64::MAX), "106751971491d");
    }

    #[test]
    fn durations_use_the_largest_unit_that_fits() {
        let shorter =
            [(30_000, "under a minute"), (MINUTE_MS, "1 minute"), (90 * MINUTE_MS, "1 hour"), (DAY_MS, "1 day")];
        let longer = [(89 * DAY_MS, "89 days"), (400 * DAY_MS, "400 days"), (7300 * DAY_MS, "20 years")];
        for (length, word) in shorter.into_iter().chain(longer) {
            assert_eq!(long_duration(length), word);
        }
    }

    #[test]
    fn clocks_are_utc_and_never_panic() {
        assert_eq!(date_and_time(1_700_000_000_000), "2023-11-14 22:13");
        assert_eq!(clock(i64::MIN), "-");
        assert_eq!(next_minute(60_001), 120_000);
    }
}
