//! Parses weekly hours such as `mon-fri 07:00-19:00 Europe/Berlin`, and delays scheduled rotations until those hours.

use jiff::Timestamp;
use jiff::civil::Time;
use jiff::tz::TimeZone;
use wardroom_state::State;
use wardroom_state::model::secret::Secret;

const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HoursError {
    #[error("write the hours as 'mon-fri 07:00-19:00 Europe/Berlin'; the days and the time zone are optional")]
    Form,
    #[error(
        "this manager does not know the time zone {0}; use a name such as Europe/Berlin, or install tzdata on the \
         manager"
    )]
    Zone(String),
}

/// A time span that recurs on certain days of the week.
#[derive(Debug)]
pub(crate) struct Hours {
    /// For each day of the week, starting with Monday, whether the span begins on that day.
    days: [bool; 7],
    from: Time,
    until: Time,
    zone: TimeZone,
}

impl Hours {
    pub(crate) fn parse(text: &str) -> Result<Self, HoursError> {
        let fields: Vec<&str> = text.split_whitespace().collect();
        let (days, times, zone) = match fields[..] {
            [times] => ("mon-sun", times, "UTC"),
            [times, zone] if times.contains(':') => ("mon-sun", times, zone),
            [days, times] => (days, times, "UTC"),
            [days, times, zone] => (days, times, zone),
            _ => return Err(HoursError::Form),
        };
        let (from, until) = times.split_once('-').ok_or(HoursError::Form)?;
        let from = parse_time(from)?;
        let until = parse_time(until)?;
        let zone = match zone {
            // UTC must also work on a machine without a time zone database.
            "UTC" => TimeZone::UTC,
            name => TimeZone::get(name).map_err(|_| HoursError::Zone(name.escape_default().take(64).collect()))?,
        };
        Ok(Self { days: parse_days(&days.to_lowercase()).ok_or(HoursError::Form)?, from, until, zone })
    }

    /// Whether the time `at_ms` falls within these weekly hours. A range such as `22:00-06:00`, whose end is not after
    /// its start, continues into the next day. A time beyond the range of the calendar counts as within the hours.
    pub(crate) fn contain(&self, at_ms: i64) -> bool {
        let Ok(at) = Timestamp::from_millisecond(at_ms) else { return true };
        let at = self.zone.to_datetime(at);
        let today = usize::from(at.weekday().to_monday_zero_offset().unsigned_abs());
        let has_begun = self.days[today] && at.time() >= self.from;
        let ends_on_same_day = self.from < self.until;
        if ends_on_same_day {
            return has_begun && at.time() < self.until;
        }
        let yesterday = (today + 6) % 7;
        has_begun || (self.days[yesterday] && at.time() < self.until)
    }

    /// The first time within the hours that is not before `at_ms`.
    fn next(&self, at_ms: i64) -> Option<i64> {
        if self.contain(at_ms) {
            return Some(at_ms);
        }
        let today = self.zone.to_datetime(Timestamp::from_millisecond(at_ms).ok()?).date();
        // Search two weeks instead of one. On the day when daylight saving time begins, the hours may not exist on the
        // clock.
        for day in today.series(jiff::Span::new().days(1)).take(15) {
            let begin_ms = self.zone.to_timestamp(day.to_datetime(self.from)).ok()?.as_millisecond();
            if begin_ms >= at_ms && self.contain(begin_ms) {
                return Some(begin_ms);
            }
        }
        None
    }
}

/// When the secret's next scheduled rotation will start, or `None` if the secret is not rotated by age.
///
/// If the secret may only be rotated during certain hours, the rotation is postponed until those hours. But it is not
/// postponed past the point at which the current value is about to expire.
pub(crate) fn rotation_time_ms(state: &State, secret: &Secret, now_ms: i64) -> Option<i64> {
    let due_ms = state.renewal_due_ms(secret)?;
    let Some(Ok(hours)) = state.rotate_hours(&secret.id).map(Hours::parse) else { return Some(due_ms) };
    let in_hours_ms = hours.next(due_ms.max(now_ms)).unwrap_or(due_ms);
    match state.renewal_urgent_ms(secret) {
        Some(urgent_ms) => {
            let latest_ms = urgent_ms.max(due_ms);
            Some(in_hours_ms.min(latest_ms))
        }
        None => Some(in_hours_ms),
    }
}

fn parse_time(text: &str) -> Result<Time, HoursError> {
    let text = if text == "24:00" { "00:00" } else { text };
    Time::strptime("%H:%M", text).map_err(|_| HoursError::Form)
}

/// Parses days such as `mon-fri` or `mon,wed-fri`. A range may wrap around the end of the week, as `sat-tue` does.
fn parse_days(text: &str) -> Option<[bool; 7]> {
    let mut days = [false; 7];
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let first = day_index(first)?;
        let last = day_index(last)?;
        let days_after_first = (last + 7 - first) % 7;
        for day in first..=first + days_after_first {
            days[day % 7] = true;
        }
    }
    Some(days)
}

fn day_index(name: &str) -> Option<usize> {
    DAYS.iter().position(|day| *day == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hours_have_days_and_may_go_on_into_the_next_one() {
        // 25 December 2026 is a Friday.
        for (hours, at, is_inside) in [
            ("mon-fri 07:00-19:00", "25T07:00", true),
            ("Mon-Fri 7:00-19:00 UTC", "25T19:00", false),
            ("mon-fri 07:00-19:00", "26T12:00", false),
            ("sat-tue,thu 00:00-24:00", "27T23:59", true),
            ("sat-tue,thu 00:00-24:00", "25T00:00", false),
            ("fri 22:00-06:00", "26T05:59", true),
            ("fri 22:00-06:00", "25T05:59", false),
        ] {
            let at_ms = format!("2026-12-{at}Z").parse::<Timestamp>().unwrap().as_millisecond();
            assert_eq!(Hours::parse(hours).unwrap().contain(at_ms), is_inside, "{hours} at {at}");
        }
    }

    #[test]
    fn the_next_hours_may_be_days_away() {
        let at_ms = |text: &str| format!("2026-12-{text}Z").parse::<Timestamp>().unwrap().as_millisecond();
        for (hours, at, next) in [
            ("02:00-05:00", "25T12:00", "26T02:00"),
            ("02:00-05:00", "25T03:00", "25T03:00"),
            ("mon-fri 02:00-05:00", "25T05:00", "28T02:00"),
            ("fri 22:00-06:00", "19T06:00", "25T22:00"),
        ] {
            assert_eq!(Hours::parse(hours).unwrap().next(at_ms(at)), Some(at_ms(next)), "{hours} at {at}");
        }
    }

    #[test]
    fn a_mistake_is_named() {
        for text in ["", "9-17", "weekdays 09:00-17:00", "mon 09:00-25:00"] {
            assert_eq!(Hours::parse(text).unwrap_err(), HoursError::Form, "{text}");
        }
        assert_eq!(Hours::parse("09:00-17:00 Berlin").unwrap_err(), HoursError::Zone("Berlin".to_owned()));
    }
}
