//! Reads the terms that filter audit records, as `audit ls --filter` and the console's `/` take them.

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use wardroom_api::v1::AuditFilter;
use wardroom_spec::duration;
use wardroom_view::time::{DAY, midnight};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TermError {
    #[error("{0} is no filter; use who=NAME, object=NAME, since=2d, day=2026-12-24 or refused")]
    Unknown(String),
    #[error("{0} is no time; write a duration such as 2d, a date such as 2026-12-24, today or yesterday")]
    Time(String),
    #[error("{0} is no day; write a date such as 2026-12-24, today or yesterday")]
    Day(String),
    #[error("{0}= needs a name")]
    NoName(&'static str),
}

/// Adds one term to the filter. Days are those of UTC. A day alone, such as `yesterday`, stands for `day=yesterday`.
pub fn add_term(filter: &mut AuditFilter, term: &str, now_ms: i64) -> Result<(), TermError> {
    let name = |key, name: &str| if name.is_empty() { Err(TermError::NoName(key)) } else { Ok(name.to_owned()) };
    let day_ms = match term.split_once('=') {
        Some(("who", who)) => return name("who", who).map(|who| filter.who = who),
        Some(("object", object)) => return name("object", object).map(|object| filter.object = object),
        Some(("since", time)) => {
            filter.since_ms = instant(time, now_ms).ok_or_else(|| TermError::Time(time.to_owned()))?;
            return Ok(());
        }
        None if term == "refused" => {
            filter.refused = true;
            return Ok(());
        }
        Some(("day", text)) => day(text, now_ms).ok_or_else(|| TermError::Day(text.to_owned()))?,
        _ => day(term, now_ms).ok_or_else(|| TermError::Unknown(term.to_owned()))?,
    };
    filter.since_ms = day_ms;
    filter.before_ms = day_ms + DAY;
    Ok(())
}

fn instant(text: &str, now_ms: i64) -> Option<i64> {
    let ago = || duration::parse(text).ok().map(|ago| now_ms.saturating_sub_unsigned(duration::millis(ago)));
    let exact = || text.parse().ok().map(Timestamp::as_millisecond);
    ago().or_else(exact).or_else(|| day(text, now_ms))
}

/// When the day begins.
fn day(text: &str, now_ms: i64) -> Option<i64> {
    match text {
        "today" => Some(midnight(now_ms)),
        "yesterday" => Some(midnight(now_ms) - DAY),
        date => Some(date.parse::<Date>().ok()?.to_zoned(TimeZone::UTC).ok()?.timestamp().as_millisecond()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 10 * DAY + 5_000;

    #[test]
    fn each_term_sets_its_condition_or_names_its_mistake() {
        let between = |since_ms, before_ms| Ok(AuditFilter { since_ms, before_ms, ..AuditFilter::default() });
        for (term, expected) in [
            ("who=ben", Ok(AuditFilter { who: "ben".to_owned(), ..AuditFilter::default() })),
            ("refused", Ok(AuditFilter { refused: true, ..AuditFilter::default() })),
            ("since=2d", between(NOW_MS - 2 * DAY, 0)),
            ("since=1970-01-03", between(2 * DAY, 0)),
            ("since=1970-01-01T00:00:07Z", between(7_000, 0)),
            ("yesterday", between(9 * DAY, 10 * DAY)),
            ("day=1970-01-02", between(DAY, 2 * DAY)),
            ("since=soon", Err(TermError::Time("soon".to_owned()))),
            ("who=", Err(TermError::NoName("who"))),
            ("actor=ben", Err(TermError::Unknown("actor=ben".to_owned()))),
        ] {
            let mut filter = AuditFilter::default();
            assert_eq!(add_term(&mut filter, term, NOW_MS).map(|()| filter), expected, "{term}");
        }
    }
}
