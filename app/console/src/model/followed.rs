//! Follows the changes that the cluster has accepted, and sums up their verdicts in one message.

use std::time::Duration;

use wardroom_api::ClusterView;
use wardroom_api::v1::AuditRecord;
use wardroom_commands::output::config_names::with_config_names;
use wardroom_commands::output::{Change, NoteLevel, Outcome};
use wardroom_commands::verdict::{self, State, Verdict, VerdictInputs};
use wardroom_view::format;

use super::records::OlderRecords;
use super::{Level, MESSAGE_VISIBLE_MS, Model};

/// The most results that one message lists. More results are only counted.
const LISTED_RESULTS_MAX: usize = 3;

/// The changes that one page has sent, with their combined progress or result.
#[derive(Debug)]
pub struct FollowedChanges {
    changes: Vec<FollowedChange>,
    /// The level of the result, or `None` while the changes are under way.
    pub level: Option<Level>,
    pub text: String,
    /// Whether the screen lists what remains to be done, so that the message need not repeat it.
    pub screen_shows_notes: bool,
    /// When the changes began, or when they got their result.
    pub since_ms: i64,
}

#[derive(Debug)]
struct FollowedChange {
    /// The change and its Raft index. `None` if the change was already complete when its command ended.
    accepted: Option<(u64, Change)>,
    verdict: Verdict,
    /// The latest description of the progress. The change is stalled if this stays the same for too long.
    progress_text: String,
    /// When `progress_text` last changed.
    progressed_at_ms: i64,
}

impl FollowedChanges {
    pub fn new(outcomes: Vec<Outcome>, now_ms: i64) -> Self {
        let changes = outcomes.into_iter().map(|outcome| FollowedChange::new(outcome, now_ms)).collect();
        Self { changes, level: None, text: String::new(), screen_shows_notes: false, since_ms: now_ms }
    }

    pub fn is_under_way(&self) -> bool {
        self.level.is_none()
    }

    /// Whether the progress or the result is still on the screen. A warning or a failure stays longer than a success.
    pub fn is_visible(&self, now_ms: i64) -> bool {
        let age_ms = now_ms.saturating_sub(self.since_ms);
        match self.level {
            None => true,
            Some(Level::Warn | Level::Bad) => age_ms < 6 * MESSAGE_VISIBLE_MS,
            Some(_) => age_ms < MESSAGE_VISIBLE_MS,
        }
    }

    /// Whether the verdict on an unfinished change depends on the audit records.
    pub fn needs_records(&self, view: &ClusterView) -> bool {
        self.changes.iter().any(|change| !change.has_ended() && change.needs_records(view))
    }

    /// Judges the changes again. A verdict that needs the audit records stays under way until `has_records` is true.
    /// Returns the result if it is new, so that the caller adds it to the messages only once.
    pub fn refresh(&mut self, facts: &VerdictInputs<'_>, has_records: bool) -> Option<(Level, String)> {
        let may_still_fail = self.may_still_fail(facts.now_ms);
        let had_ended = self.have_all_ended();
        if had_ended && !may_still_fail && !self.is_under_way() {
            return None;
        }

        for change in &mut self.changes {
            if may_still_fail || !change.has_ended() {
                change.update_verdict(facts, has_records);
            }
        }
        let (level, text) = match self.changes.as_slice() {
            [change] if self.screen_shows_notes => (change.level(), change.verdict.text.replace('\n', "; ")),
            changes => summarize(changes),
        };
        self.text = with_config_names(&format::with_hostnames(facts.view, &text));

        if level == self.level && had_ended == self.have_all_ended() {
            return None;
        }
        self.level = level;
        self.since_ms = facts.now_ms;
        level.map(|level| (level, self.text.clone()))
    }

    fn have_all_ended(&self) -> bool {
        self.changes.iter().all(FollowedChange::has_ended)
    }

    /// Whether the screen still reports the success of a single service's change. Such a change is judged again,
    /// because the service can fail right afterwards.
    fn may_still_fail(&self, now_ms: i64) -> bool {
        let is_one_service =
            matches!(self.changes[..], [FollowedChange { accepted: Some((_, Change::Service { .. })), .. }]);
        is_one_service && self.level == Some(Level::Good) && self.is_visible(now_ms)
    }
}

impl FollowedChange {
    fn new(outcome: Outcome, now_ms: i64) -> Self {
        let (accepted, verdict) = match outcome {
            Outcome::Accepted(index, change) => (Some((index, change)), Verdict::accepted()),
            Outcome::Done(text) | Outcome::Created(_, text) => (None, Verdict::done(text)),
            Outcome::RunnerToken(_) | Outcome::Leaks(_) | Outcome::Locked(_) => (None, Verdict::done("done")),
        };
        Self { accepted, verdict, progress_text: String::new(), progressed_at_ms: now_ms }
    }

    fn has_ended(&self) -> bool {
        matches!(self.verdict.state, State::Done | State::Failed(_))
    }

    fn needs_records(&self, view: &ClusterView) -> bool {
        self.accepted.as_ref().is_some_and(|(_, change)| verdict::needs_records(change, view))
    }

    /// Judges the change by the current view. A change that has made no progress for too long becomes stalled.
    fn update_verdict(&mut self, facts: &VerdictInputs<'_>, has_records: bool) {
        let Some((index, change)) = &self.accepted else { return };
        let mut verdict = Verdict::of(change, *index, facts);

        if let State::UnderWay { patience } = verdict.state {
            if verdict.text != self.progress_text {
                self.progress_text.clone_from(&verdict.text);
                self.progressed_at_ms = facts.now_ms;
            } else if matches!(self.verdict.state, State::Stalled(_)) {
                return;
            }
            let time_without_progress = Duration::from_millis(facts.now_ms.abs_diff(self.progressed_at_ms));
            if time_without_progress >= patience {
                verdict = Verdict::of(change, *index, &VerdictInputs { has_stalled: true, ..*facts });
            }
        }

        // A result that depends on the audit records is accepted only once the console has them.
        if has_records || verdict.is_under_way() || !self.needs_records(facts.view) {
            self.verdict = verdict;
        }
    }

    /// The level of the result, or `None` while the change is under way.
    fn level(&self) -> Option<Level> {
        match self.verdict.state {
            State::UnderWay { .. } => None,
            State::Failed(_) => Some(Level::Bad),
            State::Done if !self.verdict.has_warning() => Some(Level::Good),
            State::Done | State::Stalled(_) => Some(Level::Warn),
        }
    }

    /// Returns the verdict and its warnings in one line. After a failure, the line also includes the other notes.
    fn text(&self) -> String {
        let notes = self.verdict.notes.iter().filter(|note| match note.level {
            NoteLevel::Warning => true,
            NoteLevel::Note => self.level() == Some(Level::Bad),
            NoteLevel::Info => false,
        });
        let sentences: Vec<&str> = self.verdict.text.lines().chain(notes.map(|note| note.text.as_str())).collect();
        sentences.join("; ")
    }
}

/// Returns the level and text of one message for all the changes. It reports the failures if there are any, else the
/// progress, else the warnings, else the success.
fn summarize(changes: &[FollowedChange]) -> (Option<Level>, String) {
    if let [change] = changes {
        return (change.level(), change.text());
    }
    let total = format::number(changes.len());

    let failures = changes_with_level(changes, Some(Level::Bad));
    if let Some(first) = failures.first() {
        return (Some(Level::Bad), format!("{} of {total} failed: {}", format::number(failures.len()), first.text()));
    }

    let under_way = changes_with_level(changes, None);
    if let Some(first) = under_way.first() {
        let example = if changes.len() > LISTED_RESULTS_MAX { String::new() } else { format!("; {}", first.text()) };
        return (None, format!("{} of {total} are done{example}", format::number(changes.len() - under_way.len())));
    }

    let warnings = changes_with_level(changes, Some(Level::Warn));
    if !warnings.is_empty() {
        let texts: Vec<String> = warnings.iter().take(LISTED_RESULTS_MAX).map(|change| change.text()).collect();
        let text = format!("{} of {total} need attention: {}", format::number(warnings.len()), texts.join(". "));
        return (Some(Level::Warn), text);
    }

    if changes.len() <= LISTED_RESULTS_MAX {
        let texts: Vec<String> = changes.iter().map(FollowedChange::text).collect();
        return (Some(Level::Good), texts.join("; "));
    }
    let text = match &changes[0].accepted {
        Some((_, Change::Rotation { .. })) => format!("{total} rotations are done"),
        Some((_, Change::Erasure { .. })) => format!("{total} secrets are revoked"),
        Some((_, Change::Service { .. })) => format!("{total} services are running normally"),
        _ => format!("{total} changes are done"),
    };
    (Some(Level::Good), text)
}

fn changes_with_level(changes: &[FollowedChange], level: Option<Level>) -> Vec<&FollowedChange> {
    changes.iter().filter(|change| change.level() == level).collect()
}

impl Model {
    /// Begins to show the progress of a change. An earlier one that is still under way reports its result later.
    pub fn follow_change(&mut self, change: FollowedChanges) {
        if let Some(previous_change) = self.last_change.replace(change)
            && previous_change.is_under_way()
        {
            self.earlier_changes.push(previous_change);
        }
        self.refresh_progress();
    }

    pub fn followed_changes(&self) -> impl Iterator<Item = &FollowedChanges> {
        self.earlier_changes.iter().chain(&self.last_change)
    }

    /// Updates the progress of all followed changes, and adds each new result to the messages.
    pub fn refresh_progress(&mut self) {
        for mut change in std::mem::take(&mut self.earlier_changes) {
            self.refresh_change(&mut change);
            if change.is_under_way() {
                self.earlier_changes.push(change);
            }
        }
        if let Some(mut change) = self.last_change.take() {
            self.refresh_change(&mut change);
            self.last_change = Some(change);
        }
    }

    /// Judges the changes by the current view and the audit records, and shows a message if they have a new result.
    fn refresh_change(&mut self, changes: &mut FollowedChanges) {
        let audit_records: Vec<&AuditRecord> =
            if changes.needs_records(&self.cluster) { self.records().collect() } else { Vec::new() };
        let records = match &self.older_records {
            OlderRecords::Failed(cause) => Err(cause.as_str()),
            _ => Ok(audit_records.as_slice()),
        };
        // If the records could not be read, the verdict must not keep waiting for them.
        let has_records = records.is_err() || self.has_all_records();

        let facts = VerdictInputs { view: &self.cluster, records, now_ms: self.now_ms, has_stalled: false };
        if let Some((level, text)) = changes.refresh(&facts, has_records) {
            self.show_message(level, text);
        }
    }
}
