//! Decides when a finding begins and ends, and which messages follow from that. It only computes.
//!
//! A finding begins once it has lasted for the delay, and ends once it has been gone as long. Each time it comes back
//! within an hour, it has to be gone twice as long, so that one that comes and goes soon stays open.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use wardroom_state::command::FindingChanges;
use wardroom_state::model::monitoring::{Finding, MessageKind, Severity};
use wardroom_view::attention::Check;

/// So many findings are recorded, the worst first. Beyond that, each check has room for some of each severity, and one
/// more finding counts the rest.
const RECORDED_MAX: usize = 200;
const OF_ONE_KIND: usize = 10;
/// The most findings that change in one round, and the most characters in each of their texts. With them, a change
/// stays below the limit of a log entry.
const CHANGES_MAX: usize = 200;
const TEXT_MAX: usize = 300;
/// A finding that comes back within this time flaps. It is also the longest time that one has to be gone.
const FLAP_WINDOW: Duration = Duration::from_secs(3_600);

pub(super) struct Round<'a> {
    pub(super) recorded: &'a BTreeMap<String, Finding>,
    pub(super) is_muted: &'a dyn Fn(&str) -> bool,
    pub(super) delay: Duration,
    pub(super) now: Instant,
    pub(super) now_ms: i64,
}

/// What this leader has seen in earlier rounds, by the names of the findings.
#[derive(Default)]
pub(super) struct Tracker {
    /// When those were first seen that are not recorded yet.
    first_seen: BTreeMap<String, Instant>,
    gone_since: BTreeMap<String, Instant>,
    /// When a finding last ended, and how often it has ended in a row.
    ended: BTreeMap<String, (Instant, u32)>,
}

impl Tracker {
    /// Whether a finding may begin or end without a further change of the cluster.
    pub(super) fn is_waiting(&self) -> bool {
        !self.first_seen.is_empty() || !self.gone_since.is_empty()
    }

    pub(super) fn decide(&mut self, round: &Round<'_>, found: Vec<Finding>) -> FindingChanges {
        let found = limited(round, found);
        let present: BTreeSet<String> = found.iter().map(|finding| finding.name.clone()).collect();
        self.gone_since.retain(|name, _| !present.contains(name));
        self.first_seen.retain(|name, _| !round.recorded.contains_key(name));
        let mut changes = FindingChanges::default();
        let has_room = |changes: &FindingChanges| changes.open.len() + changes.ended.len() < CHANGES_MAX;
        for finding in found {
            if has_room(&changes) {
                self.keep_open(round, shortened(finding), &mut changes);
            }
        }
        let known = round.recorded.keys().chain(self.first_seen.keys());
        for name in known.filter(|name| !present.contains(*name)).cloned().collect::<Vec<_>>() {
            if has_room(&changes) {
                self.end_if_gone(round, name, &mut changes);
            }
        }
        self.ended.retain(|name, (at, _)| round.recorded.contains_key(name) || round.now - *at < FLAP_WINDOW);
        changes
    }

    fn keep_open(&mut self, round: &Round<'_>, found: Finding, changes: &mut FindingChanges) {
        // What only the leader finds has happened already, and clients show its text.
        let is_own = Check::of(&found.name).is_some_and(Check::is_made_by_leader);
        let before = round.recorded.get(&found.name);
        let mut finding = if let Some(before) = before {
            let severity = found.severity.min(before.severity);
            Finding { severity, since_ms: before.since_ms, told_as: before.told_as, ..found }
        } else {
            let lasted = round.now - *self.first_seen.entry(found.name.clone()).or_insert(round.now);
            if lasted < round.delay && !is_own {
                return;
            }
            let lasted_ms = i64::try_from(lasted.as_millis()).unwrap_or(0);
            Finding { since_ms: round.now_ms.saturating_sub(lasted_ms), ..found }
        };
        let is_news = finding.severity <= Severity::Warning && finding.told_as != Some(finding.severity);
        if is_news && !(round.is_muted)(&finding.name) {
            let kind = finding.told_as.replace(finding.severity).map_or(MessageKind::Began, MessageKind::Worsened);
            changes.messages.push(finding.message(kind, round.now_ms));
        }
        // The texts of the others have ages in them, which must not cost a log entry each minute.
        let is_same = |before: &Finding| {
            (before.severity, before.told_as) == (finding.severity, finding.told_as) && (!is_own || *before == finding)
        };
        if !before.is_some_and(is_same) {
            changes.open.push(finding);
        }
    }

    fn end_if_gone(&mut self, round: &Round<'_>, name: String, changes: &mut FindingChanges) {
        let recorded = round.recorded.get(&name);
        let ends = self.ended.get(&name).filter(|_| recorded.is_some()).map_or(0, |(_, ends)| *ends);
        let needed = round.delay.saturating_mul(2_u32.saturating_pow(ends)).min(FLAP_WINDOW.max(round.delay));
        if round.now - *self.gone_since.entry(name.clone()).or_insert(round.now) < needed {
            return;
        }
        self.gone_since.remove(&name);
        self.first_seen.remove(&name);
        let Some(recorded) = recorded else { return };
        if recorded.told_as.is_some() {
            changes.messages.push(recorded.message(MessageKind::Ended, round.now_ms));
            self.ended.insert(name.clone(), (round.now, ends + 1));
        }
        changes.ended.push(name);
    }
}

/// The findings that have room, the worst first. One that is recorded never loses its place, because it would end.
fn limited(round: &Round<'_>, found: Vec<Finding>) -> Vec<Finding> {
    let kind = |finding: &Finding| (Check::of(&finding.name), finding.severity);
    let (mut kept, mut new): (Vec<_>, Vec<_>) = found.into_iter().partition(|it| round.recorded.contains_key(&it.name));
    new.sort_by_key(|finding| finding.severity);
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    for finding in kept.iter().filter(|finding| !(round.is_muted)(&finding.name)) {
        *counts.entry(kind(finding)).or_default() += 1;
    }
    let mut left_out: BTreeMap<Check, (Finding, usize)> = BTreeMap::new();
    for finding in new {
        let is_muted = (round.is_muted)(&finding.name);
        let count = counts.entry(kind(&finding)).or_default();
        if kept.len() < RECORDED_MAX || (*count < OF_ONE_KIND && !is_muted) {
            *count += usize::from(!is_muted);
            kept.push(finding);
        } else if let Some(check) = Check::of(&finding.name).filter(|_| !is_muted) {
            left_out.entry(check).or_insert((finding, 0)).1 += 1;
        }
    }
    kept.extend(left_out.into_iter().map(|(check, (worst, count))| Finding {
        name: check.about("(more)").text,
        what: format!("{count} more of this kind, such as: {}", worst.what),
        command: "wardroom status".to_owned(),
        ..worst
    }));
    kept.sort_by_key(|finding| finding.severity);
    kept
}

fn shortened(mut finding: Finding) -> Finding {
    for text in [&mut finding.what, &mut finding.why] {
        if let Some((end, _)) = text.char_indices().nth(TEXT_MAX) {
            text.replace_range(end.., "…");
        }
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "node-down/ember";

    /// A leader with a delay of 30 s, which makes a round every 5 s.
    struct Leader {
        tracker: Tracker,
        recorded: BTreeMap<String, Finding>,
        is_muted: bool,
        now: Instant,
        changes: usize,
    }

    impl Leader {
        fn new() -> Self {
            Self {
                tracker: Tracker::default(),
                recorded: BTreeMap::new(),
                is_muted: false,
                now: Instant::now(),
                changes: 0,
            }
        }

        /// The messages of the next seconds, in which the finding has that severity, or is gone.
        fn after(&mut self, seconds: u32, severity: Option<Severity>) -> Vec<MessageKind> {
            let mut messages = Vec::new();
            for second in (0..seconds).step_by(5) {
                self.now += Duration::from_secs(5);
                let found = severity.map(|severity| Finding {
                    name: NAME.to_owned(),
                    severity,
                    since_ms: 0,
                    what: format!("ember down {second}s"),
                    why: String::new(),
                    command: String::new(),
                    secrets: Vec::new(),
                    told_as: None,
                });
                let is_muted = |_: &str| self.is_muted;
                let delay = Duration::from_secs(30);
                let round = Round { recorded: &self.recorded, is_muted: &is_muted, delay, now: self.now, now_ms: 0 };
                let changes = self.tracker.decide(&round, found.into_iter().collect());
                self.changes += usize::from(changes != FindingChanges::default());
                self.recorded.retain(|name, _| !changes.ended.contains(name));
                self.recorded.extend(changes.open.into_iter().map(|finding| (finding.name.clone(), finding)));
                messages.extend(changes.messages.iter().map(|message| message.kind));
            }
            messages
        }
    }

    const FAILS: Option<Severity> = Some(Severity::Failure);

    #[test]
    fn a_finding_has_one_message_at_each_end_and_a_short_one_has_none() {
        let mut leader = Leader::new();
        assert_eq!([leader.after(25, FAILS), leader.after(60, None)].concat(), []);
        assert_eq!(leader.after(600, FAILS), [MessageKind::Began]);
        assert_eq!(leader.recorded[NAME].since_ms, -30_000);
        assert_eq!(leader.after(600, None), [MessageKind::Ended]);
        assert_eq!(leader.changes, 2);
        assert!(!leader.tracker.is_waiting());
    }

    #[test]
    fn a_finding_that_flaps_stays_open_whatever_its_period() {
        for half in [10, 40, 120, 900] {
            let mut leader = Leader::new();
            let flaps = (0..100).flat_map(|_| [leader.after(half, FAILS), leader.after(half, None)].concat());
            let messages: Vec<MessageKind> = flaps.collect();
            assert!(messages.len() <= 11 && messages.last() == Some(&MessageKind::Began), "{half}: {messages:?}");
            assert_eq!(leader.after(3_700, None), [MessageKind::Ended]);
        }
    }

    #[test]
    fn the_next_leader_repeats_nothing_and_tells_the_end() {
        let mut leader = Leader::new();
        assert_eq!(leader.after(60, FAILS), [MessageKind::Began]);
        leader.tracker = Tracker::default();
        assert_eq!([leader.after(10, None), leader.after(60, FAILS)].concat(), []);
        leader.tracker = Tracker::default();
        assert_eq!(leader.after(60, None), [MessageKind::Ended]);
    }

    #[test]
    fn only_problems_are_told_and_only_when_they_get_worse() {
        let mut leader = Leader::new();
        assert_eq!(leader.after(60, Some(Severity::Advice)), []);
        assert_eq!(leader.after(60, Some(Severity::Warning)), [MessageKind::Began]);
        assert_eq!(leader.after(60, FAILS), [MessageKind::Worsened(Severity::Warning)]);
        assert_eq!([leader.after(60, Some(Severity::Warning)), leader.after(60, FAILS)].concat(), []);
    }

    #[test]
    fn a_muted_finding_is_told_when_its_mute_ends() {
        let mut leader = Leader::new();
        leader.is_muted = true;
        assert_eq!([leader.after(60, FAILS), leader.after(60, None), leader.after(60, FAILS)].concat(), []);
        leader.is_muted = false;
        assert_eq!(leader.after(5, FAILS), [MessageKind::Began]);
    }

    #[test]
    fn many_findings_neither_end_others_nor_keep_a_failure_back() {
        let finding = |name: String, severity| Finding {
            name,
            severity,
            since_ms: 0,
            what: String::new(),
            why: String::new(),
            command: String::new(),
            secrets: Vec::new(),
            told_as: None,
        };
        for severity in [Severity::Warning, Severity::Failure] {
            let mut tracker = Tracker::default();
            let mut recorded = BTreeMap::new();
            let mut told = |found: &[Finding]| -> Vec<(MessageKind, String)> {
                let round = Round {
                    recorded: &recorded,
                    is_muted: &|_| false,
                    delay: Duration::ZERO,
                    now: Instant::now(),
                    now_ms: 0,
                };
                let changes = tracker.decide(&round, found.to_vec());
                recorded.retain(|name, _| !changes.ended.contains(name));
                recorded.extend(changes.open.into_iter().map(|finding| (finding.name.clone(), finding)));
                changes.messages.into_iter().map(|message| (message.kind, message.name)).collect()
            };
            let mut found: Vec<Finding> = (0..200).map(|n| finding(format!("secret-ends/s{n}"), severity)).collect();
            assert_eq!(told(&found).len(), 200);
            found.insert(0, finding(NAME.to_owned(), Severity::Failure));
            assert_eq!(told(&found), [(MessageKind::Began, NAME.to_owned())]);
            found.insert(0, finding("secret-ends/late".to_owned(), severity));
            assert_eq!(told(&found), [(MessageKind::Began, "secret-ends/(more)".to_owned())]);
        }
    }
}
