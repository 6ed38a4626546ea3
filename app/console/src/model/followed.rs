//! Tracks changes that the cluster has accepted but may still be carrying out, such as a rotation, and sums up their
//! progress or result in one message.

use std::time::Duration;

use wardroom_api::ClusterView;
use wardroom_api::v1::AuditRecord;
use wardroom_commands::output::config_names::with_config_names;
use wardroom_commands::output::{Change, NoteLevel, Outcome};
use wardroom_commands::verdict::{self, State, Verdict, VerdictInputs};
use wardroom_view::format;

use super::records::OlderRecords;
use super::{Level, MESSAGE_VISIBLE_MS, Model};

/// If the user has made more than this many changes at once, the message counts the results instead of listing them.
const LISTED_RESULTS_MAX: usize = 3;
const PROBLEM_VISIBLE_MS: i64 = 6 * MESSAGE_VISIBLE_MS;

/// The changes that the user has confirmed together on one page, with their combined progress or result.
#[derive(Debug)]
pub struct FollowedChanges {
    changes: Vec<FollowedChange>,
    /// Whether the result is a success, a warning or a failure. `None` while the changes are still under way.
    pub level: Option<Level>,
    pub text: String,
    /// Whether the current screen already lists what is left to do after the change. If so, the message with the result
    /// omits those notes.
    pub screen_shows_notes: bool,
    /// When the changes began, or when they got their result.
    pub since_ms: i64,
}

#[derive(Debug)]
struct FollowedChange {
    /// The change and its Raft index. `None` if the change was already complete when its command ended.
    awaited_change: Option<(u64, Change)>,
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

    /// Whether the view is from before one of the changes.
    pub fn is_newer_than(&self, view: &ClusterView) -> bool {
        self.changes.iter().filter_map(|change| change.awaited_change.as_ref()).any(|(index, _)| *index > view.index)
    }

    /// Whether the message about these changes is still shown. A warning or a failure stays longer than a success.
    pub fn is_visible(&self, now_ms: i64) -> bool {
        let age_ms = now_ms.saturating_sub(self.since_ms);
        match self.level {
            // The changes are still under way.
            None => true,
            Some(Level::Warn | Level::Bad) => age_ms < PROBLEM_VISIBLE_MS,
            Some(Level::Info | Level::Good) => age_ms < MESSAGE_VISIBLE_MS,
        }
    }

    /// Whether we need the audit records to tell how one of the unfinished changes has turned out.
    pub fn needs_records(&self, view: &ClusterView) -> bool {
        self.changes.iter().any(|change| !change.has_ended() && change.needs_records(view))
    }

    /// Updates the progress of the changes from the current state of the cluster.
    ///
    /// Returns the level and text of the result if it is new, so that the caller shows it once. A change whose result
    /// depends on the audit records stays under way until `has_records` is true.
    pub fn refresh(&mut self, inputs: &VerdictInputs<'_>, has_records: bool) -> Option<(Level, String)> {
        // A service can crash right after it has started, so its success is checked again for a while.
        let may_still_fail = self.may_still_fail(inputs.now_ms);
        let had_ended = self.have_all_ended();
        let has_reported_end = had_ended && self.level.is_some();
        if has_reported_end && !may_still_fail {
            return None;
        }

        for change in &mut self.changes {
            if may_still_fail || !change.has_ended() {
                change.update_verdict(inputs, has_records);
            }
        }
        let (level, text) = match self.changes.as_slice() {
            [change] if self.screen_shows_notes => (change.level(), change.verdict.text.replace('\n', "; ")),
            changes => summarize(changes),
        };
        self.text = with_config_names(&format::with_hostnames(inputs.view, &text));

        // The level alone is not enough: a stalled change that ends with a warning keeps the level `Warn`.
        let is_same_result = level == self.level && had_ended == self.have_all_ended();
        if is_same_result {
            return None;
        }
        self.level = level;
        self.since_ms = inputs.now_ms;
        level.map(|level| (level, self.text.clone()))
    }

    fn have_all_ended(&self) -> bool {
        self.changes.iter().all(FollowedChange::has_ended)
    }

    /// Whether this is a change to a single service whose success message is still on the screen.
    fn may_still_fail(&self, now_ms: i64) -> bool {
        let is_one_service =
            matches!(self.changes[..], [FollowedChange { awaited_change: Some((_, Change::Service { .. })), .. }]);
        is_one_service && self.level == Some(Level::Good) && self.is_visible(now_ms)
    }
}

impl FollowedChange {
    /// Starts from the outcome of a command. A change that the cluster has only accepted must be followed until it
    /// takes effect. Every other outcome is already final.
    fn new(outcome: Outcome, now_ms: i64) -> Self {
        let (awaited_change, verdict) = match outcome {
            Outcome::Accepted(index, change) => (Some((index, change)), Verdict::accepted()),
            Outcome::Done(text) | Outcome::Created(_, text) => (None, Verdict::done(text)),
            Outcome::RunnerToken(_) | Outcome::Leaks(_) | Outcome::Locked(_) => (None, Verdict::done("done")),
        };
        Self { awaited_change, verdict, progress_text: String::new(), progressed_at_ms: now_ms }
    }

    fn has_ended(&self) -> bool {
        matches!(self.verdict.state, State::Done | State::Failed(_))
    }

    fn needs_records(&self, view: &ClusterView) -> bool {
        self.awaited_change.as_ref().is_some_and(|(_, change)| verdict::needs_records(change, view))
    }

    /// Recomputes the change's progress or result from the current view of the cluster. If the progress has not moved
    /// for too long, the change is reported as stalled.
    fn update_verdict(&mut self, inputs: &VerdictInputs<'_>, has_records: bool) {
        let Some((index, change)) = &self.awaited_change else { return };
        let mut verdict = Verdict::of(change, *index, inputs);

        if let State::UnderWay { stall_timeout } = verdict.state {
            if verdict.text != self.progress_text {
                self.progress_text.clone_from(&verdict.text);
                self.progressed_at_ms = inputs.now_ms;
            } else if matches!(self.verdict.state, State::Stalled(_) | State::Deferred) {
                // The change was already reported as stalled, and has not progressed since.
                return;
            }
            let time_without_progress = Duration::from_millis(inputs.now_ms.abs_diff(self.progressed_at_ms));
            if time_without_progress >= stall_timeout {
                verdict = Verdict::of(change, *index, &VerdictInputs { has_stalled: true, ..*inputs });
            }
        }

        // If the result depends on audit records that the console has not loaded yet, it could be wrong. Keep the
        // previous verdict until the records are there.
        if has_records || verdict.is_under_way() || !self.needs_records(inputs.view) {
            self.verdict = verdict;
        }
    }

    /// The level of the result, or `None` while the change is under way.
    fn level(&self) -> Option<Level> {
        match self.verdict.state {
            State::UnderWay { .. } => None,
            State::Failed(_) => Some(Level::Bad),
            State::Done if !self.verdict.has_warning() => Some(Level::Good),
            State::Done | State::Deferred | State::Stalled(_) => Some(Level::Warn),
        }
    }

    /// Returns the change's progress or result and its warnings as one line. After a failure, the line also has the
    /// notes that are less urgent than a warning, except for purely informational ones.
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

/// Sums up several changes in one message, such as `2 of 5 are done`, and returns its level and text.
///
/// The message reports the most important thing: failures first, then changes still under way (with no level), then
/// warnings, and otherwise success.
fn summarize(changes: &[FollowedChange]) -> (Option<Level>, String) {
    if let [change] = changes {
        return (change.level(), change.text());
    }
    let total = format::number(changes.len());

    let failures = changes_with_level(changes, Some(Level::Bad));
    if let Some(first) = failures.first() {
        let count = format::number(failures.len());
        return (Some(Level::Bad), format!("{count} of {total} need attention: {}", first.text()));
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
    let text = match &changes[0].awaited_change {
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
    /// Starts to show the progress of a change. If the previous change is still under way, it is tracked in the
    /// background and its result is shown when it arrives.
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

    /// Updates the progress of `changes` from the current view and the audit records. Shows a message if there is a new
    /// result.
    fn refresh_change(&mut self, changes: &mut FollowedChanges) {
        let audit_records: Vec<&AuditRecord> =
            if changes.needs_records(&self.cluster) { self.records().collect() } else { Vec::new() };
        let records = match &self.older_records {
            OlderRecords::Failed(cause) => Err(cause.as_str()),
            _ => Ok(audit_records.as_slice()),
        };
        // If the records could not be read, the verdict must not keep waiting for them.
        let has_loading_ended = records.is_err() || self.has_all_records();

        let inputs = VerdictInputs { view: &self.cluster, records, now_ms: self.now_ms, has_stalled: false };
        if let Some((level, text)) = changes.refresh(&inputs, has_loading_ended) {
            self.show_message(level, text);
        }
    }
}
