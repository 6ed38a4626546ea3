//! Parses the terms that filter audit records, for `audit ls --filter` and for the console's `/` key.

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use wardroom_api::v1::{AuditFilter, AuditRecord};
use wardroom_spec::duration;
use wardroom_view::time::{DAY_MS, start_of_day};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TermError {
    #[error("{0} is not a valid filter; use who=NAME, object=NAME, since=2d, day=2026-12-24 or refused")]
    Unknown(String),
    #[error("{0} is not a valid time; use a duration such as 2d, a date such as 2026-12-24, today or yesterday")]
    Time(String),
    #[error("{0} is not a valid day; use a date such as 2026-12-24, today or yesterday")]
    Day(String),
    #[error("{0}= requires a name")]
    NoName(&'static str),
}

/// A filter for audit records. If a key is used more than once, a record may match any of its values, as in Docker.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Terms {
    who: Vec<String>,
    objects: Vec<String>,
    /// The start of each selected day, in UTC.
    days_ms: Vec<i64>,
    since_ms: Option<i64>,
    refused: bool,
}

impl Terms {
    /// Adds one term, such as `who=ada` or `refused`. A day without a key, such as `yesterday`, means `day=yesterday`.
    pub fn add(&mut self, term: &str, now_ms: i64) -> Result<(), TermError> {
        match term.split_once('=') {
            Some(("who", "")) => return Err(TermError::NoName("who")),
            Some(("who", who)) => self.who.push(who.to_owned()),
            Some(("object", "")) => return Err(TermError::NoName("object")),
            Some(("object", object)) => self.objects.push(object.to_owned()),
            Some(("since", time)) => {
                let since_ms = parse_time(time, now_ms).ok_or_else(|| TermError::Time(time.to_owned()))?;
                // A record may match any of several `since` terms, so the earliest one counts.
                self.since_ms = Some(since_ms.min(self.since_ms.unwrap_or(since_ms)));
            }
            Some(("day", day)) => {
                let day_ms = parse_day(day, now_ms).ok_or_else(|| TermError::Day(day.to_owned()))?;
                self.days_ms.push(day_ms);
            }
            None if term == "refused" => self.refused = true,
            _ => {
                let day_ms = parse_day(term, now_ms).ok_or_else(|| TermError::Unknown(term.to_owned()))?;
                self.days_ms.push(day_ms);
            }
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Converts the terms to the filter that we send to a manager. That filter can't express several names or separate
    /// days, so the manager may return too many records, and the caller has to filter them again.
    pub fn request(&self) -> AuditFilter {
        // In the filter, an empty name or a time of 0 means no restriction.
        let who = if let [only] = self.who.as_slice() { only.clone() } else { String::new() };
        let object = if let [only] = self.objects.as_slice() { only.clone() } else { String::new() };
        let first_day_ms = self.days_ms.iter().copied().min();
        // A record has to match both a `day` and a `since` term, so the later start counts.
        let since_ms = [first_day_ms, self.since_ms].into_iter().flatten().max().unwrap_or(0);
        let before_ms = match self.days_ms.iter().max() {
            Some(last_day_ms) => last_day_ms + DAY_MS,
            None => 0,
        };
        AuditFilter { who, since_ms, before_ms, refused: self.refused, object }
    }

    /// Whether the record matches the filter. `hostname` looks up a node's hostname, because records contain only ids.
    pub fn matches<'a>(&self, record: &AuditRecord, hostname: impl Fn(&str) -> Option<&'a str>) -> bool {
        (self.who.is_empty() || self.who.iter().any(|who| record.is_by(who, &hostname)))
            && (self.objects.is_empty() || self.objects.iter().any(|name| record.is_about(name)))
            && (self.days_ms.is_empty() || self.days_ms.contains(&start_of_day(record.at_ms)))
            && self.since_ms.is_none_or(|since_ms| record.at_ms >= since_ms)
            && (!self.refused || record.is_refusal())
    }
}

/// Parses a duration before now, an exact time or a day, and returns it in milliseconds since the epoch.
fn parse_time(text: &str, now_ms: i64) -> Option<i64> {
    if let Ok(ago) = duration::parse(text) {
        return Some(now_ms.saturating_sub_unsigned(duration::millis(ago)));
    }
    if let Ok(timestamp) = text.parse::<Timestamp>() {
        return Some(timestamp.as_millisecond());
    }
    parse_day(text, now_ms)
}

/// Parses a date, `today` or `yesterday`, and returns the start of that day in UTC.
fn parse_day(text: &str, now_ms: i64) -> Option<i64> {
    match text {
        "today" => Some(start_of_day(now_ms)),
        "yesterday" => Some(start_of_day(now_ms) - DAY_MS),
        _ => {
            let date: Date = text.parse().ok()?;
            let start = date.to_zoned_datetime(TimeZone::UTC).ok()?;
            Some(start.timestamp().as_millisecond())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 10 * DAY_MS + 5_000;

    #[test]
    fn each_term_sets_its_condition_or_names_its_mistake() {
        let between = |since_ms, before_ms| Ok(AuditFilter { since_ms, before_ms, ..AuditFilter::default() });
        for (term, expected) in [
            ("who=ben", Ok(AuditFilter { who: "ben".to_owned(), ..AuditFilter::default() })),
            ("refused", Ok(AuditFilter { refused: true, ..AuditFilter::default() })),
            ("since=2d", between(NOW_MS - 2 * DAY_MS, 0)),
            ("since=1970-01-03", between(2 * DAY_MS, 0)),
            ("since=1970-01-01T00:00:07Z", between(7_000, 0)),
            ("yesterday", between(9 * DAY_MS, 10 * DAY_MS)),
            ("day=1970-01-02", between(DAY_MS, 2 * DAY_MS)),
            ("since=soon", Err(TermError::Time("soon".to_owned()))),
            ("who=", Err(TermError::NoName("who"))),
            ("actor=ben", Err(TermError::Unknown("actor=ben".to_owned()))),
        ] {
            let mut terms = Terms::default();
            assert_eq!(terms.add(term, NOW_MS).map(|()| terms.request()), expected, "{term}");
        }
    }

    #[test]
    fn a_key_that_is_given_twice_selects_both() {
        let mut terms = Terms::default();
        for term in ["object=a", "object=b", "who=ben", "who=ada"] {
            assert_eq!(terms.add(term, NOW_MS), Ok(()));
        }
        assert_eq!(terms.request(), AuditFilter::default());
        for (actor, object, is_taken) in [
            ("admin:ada", "a", true),
            ("viewer:ben", "config/b", true),
            ("viewer:benita", "a", false),
            ("admin:ada", "c", false),
        ] {
            let record = AuditRecord { actor: actor.into(), object: object.into(), ..AuditRecord::default() };
            assert_eq!(terms.matches(&record, |_| None), is_taken, "{actor} {object}");
        }
    }
}
