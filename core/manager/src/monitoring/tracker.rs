//! Decides when a finding is opened and resolved, and which alert messages follow from that. This file does no I/O.
//!
//! A finding is opened once it has lasted for the alert delay, and resolved once it has been absent for the same time.
//! Each time it returns within an hour, it has to be absent twice as long, so that a flapping finding stays open.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use wardroom_state::command::FindingChanges;
use wardroom_state::model::monitoring::{Finding, MessageKind, Severity};
use wardroom_view::attention::Check;

/// Up to this many findings (problems in the cluster) are recorded without further limits, the most severe first.
const RECORDED_MAX: usize = 200;
/// Once [`RECORDED_MAX`] findings are recorded, each kind of problem is limited to this many findings per severity. The
/// rest of that kind are summed up in one extra finding, such as "12 more of this kind".
const PER_CHECK_AND_SEVERITY_MAX: usize = 10;
/// The maximum number of findings that change in one round, so that the change fits into one log entry.
const CHANGES_MAX: usize = 200;
/// The texts of a finding are truncated to this many characters, so that a round's change fits into one log entry.
const TEXT_CHARS_MAX: usize = 300;
/// A finding that returns within this time is flapping. This is also the longest time that a flapping finding has to be
/// absent before it is resolved.
const FLAP_WINDOW: Duration = Duration::from_secs(3_600);

/// The inputs for one round of monitoring, that is, for one examination of the cluster. The findings of the round are
/// passed separately.
pub(super) struct Round<'a> {
    /// The open findings, by name.
    pub(super) recorded: &'a BTreeMap<String, Finding>,
    /// Tells by a finding's name whether its alerts are muted.
    pub(super) is_muted: &'a dyn Fn(&str) -> bool,
    /// How long a finding must last before it is opened, and be absent before it is resolved.
    pub(super) delay: Duration,
    pub(super) now: Instant,
    pub(super) now_ms: i64,
}

/// Remembers when findings (problems in the cluster) appeared and disappeared, in order to decide when to open and
/// resolve them. All maps are keyed by the name of the finding.
#[derive(Default)]
pub(super) struct Tracker {
    /// When each finding that is not open yet was first seen.
    first_seen: BTreeMap<String, Instant>,
    /// For each finding that has disappeared but is not resolved yet, the time at which it disappeared.
    absent_since: BTreeMap<String, Instant>,
    resolutions: BTreeMap<String, Resolutions>,
}

/// How often the alert for a finding has been resolved recently, which shows that the finding is flapping. The count is
/// dropped once the finding has stayed away for `FLAP_WINDOW`.
struct Resolutions {
    count: u32,
    last_at: Instant,
}

impl Tracker {
    /// Whether some finding is waiting for a delay to pass before it is opened or resolved. If so, another round is
    /// needed even if nothing in the cluster changes.
    pub(super) fn is_waiting(&self) -> bool {
        !self.first_seen.is_empty() || !self.absent_since.is_empty()
    }

    /// Compares the `current` findings with the recorded ones. Returns the findings to open, update and resolve, and
    /// the messages to send. Changes beyond [`CHANGES_MAX`] are left for the next round.
    pub(super) fn decide(&mut self, round: &Round<'_>, current: Vec<Finding>) -> FindingChanges {
        let current = limit_findings(round, current);
        let current_names: BTreeSet<String> = current.iter().map(|finding| finding.name.clone()).collect();
        // Stop the timers of findings that have come back, and of those that have been opened.
        self.absent_since.retain(|name, _| !current_names.contains(name));
        self.first_seen.retain(|name, _| !round.recorded.contains_key(name));

        let mut changes = FindingChanges::default();
        for finding in current {
            if !is_full(&changes) {
                self.open_or_update(round, truncate_texts(finding), &mut changes);
            }
        }

        let tracked_names = round.recorded.keys().chain(self.first_seen.keys());
        let absent_names: Vec<String> = tracked_names.filter(|name| !current_names.contains(*name)).cloned().collect();
        for name in absent_names {
            if !is_full(&changes) {
                self.resolve_if_due(round, name, &mut changes);
            }
        }

        // A finding that has stayed resolved for long enough no longer counts as flapping.
        self.resolutions.retain(|name, resolutions| {
            round.recorded.contains_key(name) || round.now - resolutions.last_at < FLAP_WINDOW
        });
        changes
    }

    /// Opens a finding of this round once it has lasted for the alert delay, or updates it if it is already open. The
    /// finding and any alert about it are added to `changes`.
    fn open_or_update(&mut self, round: &Round<'_>, mut finding: Finding, changes: &mut FindingChanges) {
        // Checks that run only on the leader report things that have already happened, such as a leaked value. There is
        // no point in waiting to see whether they last, so open them without the delay.
        let is_leader_check = Check::from_finding_name(&finding.name).is_some_and(Check::runs_only_on_leader);
        let recorded = round.recorded.get(&finding.name);
        if let Some(recorded) = recorded {
            // An open finding keeps the worst severity that it has had. Worse severities compare as smaller, hence
            // `min`.
            finding.severity = finding.severity.min(recorded.severity);
            finding.since_ms = recorded.since_ms;
            finding.notified_severity = recorded.notified_severity;
        } else {
            let first_seen = *self.first_seen.entry(finding.name.clone()).or_insert(round.now);
            let age = round.now - first_seen;
            if age < round.delay && !is_leader_check {
                return;
            }
            finding.since_ms = round.now_ms.saturating_sub(i64::try_from(age.as_millis()).unwrap_or(0));
        }

        alert_if_new_or_worse(round, &mut finding, changes);

        let needs_recording = match recorded {
            None => true,
            // Clients cannot run the leader-only checks themselves, and show the recorded text. So record every change
            // to it.
            Some(recorded) if is_leader_check => *recorded != finding,
            // The texts of other findings contain ages that keep changing. Recording those would cost a log entry every
            // minute, so record only changes of severity.
            Some(recorded) => {
                recorded.severity != finding.severity || recorded.notified_severity != finding.notified_severity
            }
        };
        if needs_recording {
            changes.open.push(finding);
        }
    }

    /// Resolves a finding that is absent in this round, once it has been absent for long enough. A finding that was
    /// never opened is only forgotten.
    fn resolve_if_due(&mut self, round: &Round<'_>, name: String, changes: &mut FindingChanges) {
        let recorded = round.recorded.get(&name);
        // Each recent resolution doubles the time for which the finding has to be absent.
        let flaps = if recorded.is_some() { self.times_resolved(&name) } else { 0 };
        let longest_absence = FLAP_WINDOW.max(round.delay);
        let required_absence = round.delay.saturating_mul(2_u32.saturating_pow(flaps)).min(longest_absence);
        let absent_since = *self.absent_since.entry(name.clone()).or_insert(round.now);
        if round.now - absent_since < required_absence {
            return;
        }

        self.absent_since.remove(&name);
        self.first_seen.remove(&name);
        let Some(recorded) = recorded else { return };
        let was_alerted = recorded.notified_severity.is_some();
        if was_alerted {
            changes.messages.push(recorded.message(MessageKind::Ended, round.now_ms));
            self.resolutions.insert(name.clone(), Resolutions { count: flaps + 1, last_at: round.now });
        }
        changes.ended.push(name);
    }

    fn times_resolved(&self, name: &str) -> u32 {
        match self.resolutions.get(name) {
            Some(resolutions) => resolutions.count,
            None => 0,
        }
    }
}

/// Whether `changes` has reached the size limit for one round, so that further changes have to wait for the next.
fn is_full(changes: &FindingChanges) -> bool {
    changes.open.len() + changes.ended.len() >= CHANGES_MAX
}

/// Adds an alert message for a warning or a failure, unless it is muted or was already alerted with this severity.
fn alert_if_new_or_worse(round: &Round<'_>, finding: &mut Finding, changes: &mut FindingChanges) {
    let was_alerted = finding.notified_severity == Some(finding.severity);
    if !finding.severity.is_problem() || was_alerted || (round.is_muted)(&finding.name) {
        return;
    }
    let kind = match finding.notified_severity {
        Some(previous_severity) => MessageKind::Worsened(previous_severity),
        None => MessageKind::Began,
    };
    finding.notified_severity = Some(finding.severity);
    changes.messages.push(finding.message(kind, round.now_ms));
}

/// The findings (problems) of one kind that are too many to record individually: the most severe one, and their number.
struct Overflow {
    worst: Finding,
    count: usize,
}

/// Selects the findings to record, most severe first, and summarizes the others in one finding for each check. A
/// finding that is already open is always selected, because leaving it out would resolve it.
fn limit_findings(round: &Round<'_>, findings: Vec<Finding>) -> Vec<Finding> {
    let (mut selected, mut new_findings): (Vec<_>, Vec<_>) =
        findings.into_iter().partition(|finding| round.recorded.contains_key(&finding.name));
    new_findings.sort_by_key(|finding| finding.severity); // the worst severity sorts first

    // Count the findings for each check and severity, for `PER_CHECK_AND_SEVERITY_MAX`. Muted findings do not count
    // towards that limit.
    let mut unmuted_counts: BTreeMap<(Option<Check>, Severity), usize> = BTreeMap::new();
    for finding in selected.iter().filter(|finding| !(round.is_muted)(&finding.name)) {
        *unmuted_counts.entry((Check::from_finding_name(&finding.name), finding.severity)).or_default() += 1;
    }

    let mut overflows: BTreeMap<Check, Overflow> = BTreeMap::new();
    for finding in new_findings {
        let has_space = selected.len() < RECORDED_MAX;
        if (round.is_muted)(&finding.name) {
            if has_space {
                selected.push(finding);
            }
            continue;
        }
        let check = Check::from_finding_name(&finding.name);
        let count = unmuted_counts.entry((check, finding.severity)).or_default();
        // Beyond the overall limit, each check still gets a few findings of each severity.
        if has_space || *count < PER_CHECK_AND_SEVERITY_MAX {
            *count += 1;
            selected.push(finding);
        } else if let Some(check) = check {
            overflows.entry(check).or_insert(Overflow { worst: finding, count: 0 }).count += 1;
        }
    }

    selected.extend(overflows.into_iter().map(|(check, Overflow { worst, count })| Finding {
        name: check.finding_name("(more)").text,
        what: format!("{count} more of this kind, such as: {}", worst.what),
        command: "wardroom status".to_owned(),
        ..worst
    }));
    selected.sort_by_key(|finding| finding.severity);
    selected
}

fn truncate_texts(mut finding: Finding) -> Finding {
    for text in [&mut finding.what, &mut finding.why] {
        if let Some((end, _)) = text.char_indices().nth(TEXT_CHARS_MAX) {
            text.replace_range(end.., "…");
        }
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "node-down/ember";

    /// A leader with an alert delay of 30 s, which runs a round every 5 s.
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

        /// Runs rounds for `seconds` in which the finding has this severity or is absent. Returns the messages.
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
                    notified_severity: None,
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
            notified_severity: None,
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
