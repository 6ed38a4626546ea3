//! Follows the changes that the cluster has accepted, and sums up their verdicts in one message.

use std::time::Duration;

use wardroom_api::ClusterView;
use wardroom_api::v1::AuditRecord;
use wardroom_commands::output::config_names::with_config_names;
use wardroom_commands::output::{Change, NoteLevel, Outcome};
use wardroom_commands::verdict::{self, Facts, State, Verdict};
use wardroom_view::format;

use super::records::OlderRecords;
use super::{Level, MESSAGE_SHOWN_MS, Model};

/// The most results that one message lists.
const LISTED: usize = 3;

/// The changes of one page.
#[derive(Debug)]
pub struct FollowedChanges {
    parts: Vec<Part>,
    /// That of the result. `None` while a change is under way.
    pub level: Option<Level>,
    pub text: String,
    /// Whether a page lists what remains, so that the message does not repeat it.
    pub has_page: bool,
    /// When the changes began, or when they got their result.
    pub since_ms: i64,
}

#[derive(Debug)]
struct Part {
    /// With its Raft index. `None` for a change that was complete when its command ended.
    change: Option<(u64, Change)>,
    verdict: Verdict,
    /// The text of the last verdict that was under way, and since when it has been the same.
    progress: (String, i64),
}

impl FollowedChanges {
    pub fn new(outcomes: Vec<Outcome>, now_ms: i64) -> Self {
        let parts = outcomes.into_iter().map(|outcome| Part::new(outcome, now_ms)).collect();
        Self { parts, level: None, text: String::new(), has_page: false, since_ms: now_ms }
    }

    pub fn is_under_way(&self) -> bool {
        self.level.is_none()
    }

    /// Whether the result is still shown. One that leaves something to do is shown longer.
    pub fn is_shown(&self, now_ms: i64) -> bool {
        match self.level {
            None => true,
            Some(Level::Warn | Level::Bad) => now_ms.saturating_sub(self.since_ms) < 6 * MESSAGE_SHOWN_MS,
            Some(_) => now_ms.saturating_sub(self.since_ms) < MESSAGE_SHOWN_MS,
        }
    }

    pub fn needs_records(&self, view: &ClusterView) -> bool {
        self.parts.iter().any(|part| !part.has_ended() && part.needs_records(view))
    }

    /// Judges the changes again. Without `has_records`, a verdict that needs them stays under way. Returns each result
    /// once, for the list of messages.
    pub fn refresh(&mut self, facts: &Facts<'_>, has_records: bool) -> Option<(Level, String)> {
        // A service can fail right after its change, while the screen still says that it runs.
        let may_fail = matches!(self.parts[..], [Part { change: Some((_, Change::Service { .. })), .. }])
            && self.level == Some(Level::Good)
            && self.is_shown(facts.now_ms);
        let had_ended = self.parts.iter().all(Part::has_ended);
        if had_ended && !may_fail && !self.is_under_way() {
            return None;
        }
        for part in self.parts.iter_mut().filter(|part| may_fail || !part.has_ended()) {
            part.judge(facts, has_records);
        }
        let (level, text) = match self.parts.as_slice() {
            [only] if self.has_page => (only.level(), only.verdict.text.replace('\n', "; ")),
            parts => summary(parts),
        };
        self.text = with_config_names(&format::with_hostnames(facts.view, &text));
        if level == self.level && had_ended == self.parts.iter().all(Part::has_ended) {
            return None;
        }
        self.level = level;
        self.since_ms = facts.now_ms;
        Some((level?, self.text.clone()))
    }
}

impl Part {
    fn new(outcome: Outcome, now_ms: i64) -> Self {
        let (change, verdict) = match outcome {
            Outcome::Accepted(index, change) => (Some((index, change)), Verdict::accepted()),
            Outcome::Done(text) | Outcome::Created(_, text) => (None, Verdict::done(text)),
            Outcome::RunnerToken(_) | Outcome::Leaks(_) | Outcome::Locked(_) => (None, Verdict::done("done")),
        };
        Self { change, verdict, progress: (String::new(), now_ms) }
    }

    fn has_ended(&self) -> bool {
        matches!(self.verdict.state, State::Done | State::Failed(_))
    }

    fn needs_records(&self, view: &ClusterView) -> bool {
        self.change.as_ref().is_some_and(|(_, change)| verdict::needs_records(change, view))
    }

    fn judge(&mut self, facts: &Facts<'_>, has_records: bool) {
        let Some((index, change)) = &self.change else { return };
        let mut verdict = Verdict::of(change, *index, facts);
        if let State::UnderWay { patience } = verdict.state {
            if verdict.text != self.progress.0 {
                self.progress = (verdict.text.clone(), facts.now_ms);
            } else if matches!(self.verdict.state, State::Stalled(_)) {
                return;
            }
            if Duration::from_millis(facts.now_ms.abs_diff(self.progress.1)) >= patience {
                verdict = Verdict::of(change, *index, &Facts { has_stalled: true, ..*facts });
            }
        }
        if has_records || verdict.is_under_way() || !self.needs_records(facts.view) {
            self.verdict = verdict;
        }
    }

    fn level(&self) -> Option<Level> {
        match self.verdict.state {
            State::UnderWay { .. } => None,
            State::Failed(_) => Some(Level::Bad),
            State::Done if !self.verdict.has_warning() => Some(Level::Good),
            State::Done | State::Stalled(_) => Some(Level::Warn),
        }
    }

    /// The verdict with its warnings, and after a failure with its other notes.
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

/// Reports failures first, then changes that are under way, then warnings. Many results are counted.
fn summary(parts: &[Part]) -> (Option<Level>, String) {
    if let [only] = parts {
        return (only.level(), only.text());
    }
    let with = |level| -> Vec<&Part> { parts.iter().filter(|part| part.level() == level).collect() };
    let all = format::number(parts.len());
    if let failed @ [first, ..] = with(Some(Level::Bad)).as_slice() {
        return (Some(Level::Bad), format!("{} of {all} failed: {}", format::number(failed.len()), first.text()));
    }
    if let open @ [first, ..] = with(None).as_slice() {
        let example = if parts.len() > LISTED { String::new() } else { format!("; {}", first.text()) };
        return (None, format!("{} of {all} are done{example}", format::number(parts.len() - open.len())));
    }
    if let warned @ [_, ..] = with(Some(Level::Warn)).as_slice() {
        let texts: Vec<String> = warned.iter().take(LISTED).map(|part| part.text()).collect();
        let text = format!("{} of {all} need attention: {}", format::number(warned.len()), texts.join(". "));
        return (Some(Level::Warn), text);
    }
    let text = match parts.first().and_then(|part| part.change.as_ref()) {
        _ if parts.len() <= LISTED => parts.iter().map(Part::text).collect::<Vec<_>>().join("; "),
        Some((_, Change::Rotation { .. })) => format!("{all} rotations are done"),
        Some((_, Change::Erasure { .. })) => format!("{all} secrets are revoked"),
        Some((_, Change::Service { .. })) => format!("{all} services are running normally"),
        _ => format!("{all} changes are done"),
    };
    (Some(Level::Good), text)
}

impl Model {
    /// Begins to show the progress of a change. An earlier one that is still under way reports its result later.
    pub fn follow_change(&mut self, change: FollowedChanges) {
        let earlier = self.last_change.replace(change);
        self.earlier_changes.extend(earlier.filter(FollowedChanges::is_under_way));
        self.refresh_progress();
    }

    pub fn followed_changes(&self) -> impl Iterator<Item = &FollowedChanges> {
        self.earlier_changes.iter().chain(&self.last_change)
    }

    /// Updates the progress of the changes. Their results stay in the list of messages.
    pub fn refresh_progress(&mut self) {
        for mut earlier in std::mem::take(&mut self.earlier_changes) {
            self.refresh_change(&mut earlier);
            if earlier.is_under_way() {
                self.earlier_changes.push(earlier);
            }
        }
        if let Some(mut last) = self.last_change.take() {
            self.refresh_change(&mut last);
            self.last_change = Some(last);
        }
    }

    fn refresh_change(&mut self, followed: &mut FollowedChanges) {
        let mut all: Vec<&AuditRecord> = Vec::new();
        if followed.needs_records(&self.cluster) {
            all.extend(self.records());
        }
        let records = match &self.older_records {
            OlderRecords::Failed(cause) => Err(cause.as_str()),
            _ => Ok(all.as_slice()),
        };
        let facts = Facts { view: &self.cluster, records, now_ms: self.now_ms, has_stalled: false };
        if let Some((level, text)) = followed.refresh(&facts, records.is_err() || self.has_all_records()) {
            self.show_message(level, text);
        }
    }
}
