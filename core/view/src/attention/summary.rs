//! Joins many entries of one matter into one line.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::check::Summary;
use super::entry::SUM;
use super::{Attention, Check};
use crate::format;

/// More entries of one matter than this are one line in [`summed`].
const NAMED: usize = 3;

/// The entries for a screen: a lost quorum comes first, because nothing can be changed without one, and then the newest
/// of each severity. Many entries of one matter are one line, with the reason that they have in common.
pub fn summed(mut entries: Vec<Attention>) -> Vec<Attention> {
    entries.sort_by_key(|entry| {
        // What the leader has not recorded yet has only just begun.
        let since_ms = if entry.since_ms == 0 { i64::MAX } else { entry.since_ms };
        (entry.severity, entry.check != Check::Quorum, Reverse(since_ms), entry.check != Check::OldValue)
    });
    let kinds: BTreeSet<_> = entries.iter().map(|entry| (entry.check, entry.severity)).collect();
    for (check, severity) in kinds {
        let Some(Summary { what, command, about }) = check.summary(severity) else { continue };
        let is_one = |entry: &Attention| entry.severity == severity && entry.check == check;
        let all: Vec<&Attention> = entries.iter().filter(|entry| is_one(entry)).collect();
        // One object can have several entries.
        let objects: BTreeSet<&str> = all.iter().filter_map(|entry| entry.object()).collect();
        let Some(first) = entries.iter().position(is_one).filter(|_| objects.len() > NAMED) else { continue };
        let is_common = all.iter().all(|entry| entry.why == all[0].why);
        let sum = Attention {
            check,
            // A check can have a line for each severity.
            name: format!("{}/{}{SUM}", check.name(), severity.word()),
            since_ms: all.iter().map(|entry| entry.since_ms).min().unwrap_or(0),
            mute: None,
            severity,
            what: format!("{} {what}", format::number(objects.len())),
            why: if is_common { all[0].why.clone() } else { String::new() },
            command: format!("wardroom {command}"),
            about,
            findings: all.len(),
        };
        entries.retain(|entry| !is_one(entry));
        entries.insert(first, sum);
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attention::{About, Severity};

    fn entry(number: usize, check: Check, why: &str) -> Attention {
        Attention {
            check,
            name: format!("{}/{number}", check.name()),
            since_ms: 0,
            mute: None,
            severity: Severity::Failure,
            what: format!("service {number}"),
            why: why.into(),
            command: String::new(),
            about: About::Managers,
            findings: 1,
        }
    }

    #[test]
    fn the_newest_failure_comes_first_after_a_lost_quorum() {
        let began = [(Check::OldValue, 20), (Check::Quorum, 10), (Check::Service, 30), (Check::ManagerDown, 0)];
        let entries = began.map(|(check, since_ms)| Attention { since_ms, ..entry(1, check, "") });
        let order: Vec<Check> = summed(entries.into()).iter().map(|entry| entry.check).collect();
        assert_eq!(order, [Check::Quorum, Check::ManagerDown, Check::Service, Check::OldValue]);
    }

    #[test]
    fn many_entries_of_one_matter_are_one_line() {
        let texts = |entries: Vec<Attention>| summed(entries).iter().map(Attention::text).collect::<Vec<_>>();
        let equal = |count: usize| (0..count).map(|number| entry(number, Check::Service, "exit code 1"));
        assert_eq!(texts(equal(3).collect()).len(), 3);
        let quorum = entry(0, Check::Quorum, "");
        let many = std::iter::once(quorum).chain(equal(1200)).chain([entry(7, Check::Update, "")]).collect();
        assert_eq!(texts(many), ["service 0", "1,200 services have failed: exit code 1", "service 7"]);
        assert_eq!(summed(equal(1200).collect())[0].findings, 1200);
        let different = equal(3).chain([entry(4, Check::Service, "exit code 2")]).collect();
        assert_eq!(texts(different), ["4 services have failed"]);
    }
}
