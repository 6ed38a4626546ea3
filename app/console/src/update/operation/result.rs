//! Shows what the commands of a job have reported: as progress, as a message, or on a page of text.

use wardroom_api::v1::Confidential;
use wardroom_commands::output::{Change, Note, NoteLevel, Outcome, Transcript};
use wardroom_report::Exit;
use wardroom_view::Capabilities;

use super::{focus, known_values, plan, refuse};
use crate::effect::RequestId;
use crate::keymap::{self, Context};
use crate::model::Overlay;
use crate::model::RevealKind;
use crate::model::ScreenId;
use crate::model::operation::Changed;
use crate::model::overlay::Reveal;
use crate::model::overlay::RevealStage;
use crate::model::overlay::TextPage;
use crate::model::overlay::word;
use crate::model::{Dirty, FollowedChanges, Level, Model};
use crate::operations::{ConsoleChange, Operation, in_cluster, one_line};
use crate::theme::Tone;
use crate::update::{lock, navigation};
use crate::widgets::{Text, dim, plain, styled, wrap};

/// More lines of output than this are left to a shell.
const LINES_MAX: usize = 20_000;

/// The token of a runner cannot be shown again, so there is more time to store it.
const RUNNER_TOKEN_SHOWN_MS: i64 = 300_000;

pub fn ran(model: &mut Model, request_id: RequestId, transcripts: Vec<Transcript>) {
    model.wants_frame(Dirty::Now);
    let is_locked = transcripts.iter().any(|it| it.error.as_ref().is_some_and(|error| error.exit == Exit::Locked));
    let page = model.operation.as_ref();
    if let Some(at) = model.detached_jobs.iter().position(|job| job.request_id == request_id) {
        let job = model.detached_jobs.remove(at);
        show(model, &job.operation, transcripts);
    } else if page.is_some_and(|page| page.planning.is_some_and(|(planning, _)| planning == request_id)) {
        plan::arrived(model, transcripts);
    } else if page.is_some_and(|page| page.sent == Some(request_id)) {
        page_ran(model, transcripts);
    }
    if is_locked {
        lock::refused(model);
    }
}

fn page_ran(model: &mut Model, transcripts: Vec<Transcript>) {
    if let [only] = transcripts.as_slice()
        && keeps_page(model, only)
    {
        return;
    }
    let Some(page) = model.operation.take() else { return };
    let Ok(operation) = &page.operation else { return };
    if page.page.console_change == Some(ConsoleChange::Staged) {
        model.staged.clear();
    }
    if let [Transcript { outcomes, .. }] = transcripts.as_slice()
        && let [Outcome::Accepted(_, change)] = outcomes.as_slice()
        && let Some(screen) = progress_screen(model, change)
    {
        navigation::show(model, screen);
    }
    // The only note of a removal says which values the operator knows.
    if let [Transcript { outcomes, notes, error: None, .. }] = transcripts.as_slice()
        && let ([Outcome::Done(text)], [_]) = (outcomes.as_slice(), notes.as_slice())
        && let Some(next) = known_values::rotation_page(operation)
    {
        model.show_message(Level::Good, text);
        return super::open(model, next);
    }
    show(model, operation, transcripts);
}

/// Keeps the page of a command that has failed or found nothing, so that its input can be corrected.
fn keeps_page(model: &mut Model, transcript: &Transcript) -> bool {
    let Some(page) = &mut model.operation else { return false };
    page.sent = None;
    match (transcript.outcomes.as_slice(), &transcript.error) {
        ([Outcome::Leaks(found)], _) if !found.is_empty() => return false,
        ([Outcome::Leaks(_)], None) => {
            refuse(
                model,
                "no stored value was found in this text; destroyed, very short or simple values cannot be detected",
            );
        }
        (_, None) => return false,
        (_, Some(error)) if transcript.is_outdated => {
            page.confirmation.clear();
            plan::renew(model);
            refuse(model, format!("{}: review the new plan and confirm again", error.message));
        }
        (_, Some(error)) => {
            if error.exit == Exit::Timeout {
                page.changed = Changed::Unknown;
            } else if transcript.has_changed {
                page.changed = Changed::Partly;
            }
            focus::after_failure(page);
            if error.exit == Exit::Conflict || transcript.has_changed {
                plan::renew(model);
            }
            if let Some(page) = &mut model.operation {
                page.note = Some((Level::Bad, in_cluster(error, &model.cluster)));
                page.printed = printed(transcript);
                page.printed.extend(remarks(&transcript.notes).map(|note| plain(note.line())));
            }
        }
    }
    true
}

fn remarks(notes: &[Note]) -> impl Iterator<Item = &Note> {
    notes.iter().filter(|note| note.level != NoteLevel::Info)
}

fn show(model: &mut Model, operation: &Operation, mut transcripts: Vec<Transcript>) {
    if let [only] = transcripts.as_slice()
        && (only.outcomes.is_empty() || operation.only_reads())
    {
        return show_answer(model, operation, only);
    }
    let succeeded = transcripts.iter().filter(|transcript| transcript.error.is_none()).count();
    let error = transcripts.last_mut().and_then(|last| last.error.take());
    let mut notes = Vec::new();
    let mut changes = Vec::new();
    for transcript in transcripts {
        notes.extend(remarks(&transcript.notes).cloned());
        for outcome in transcript.outcomes {
            match outcome {
                Outcome::Leaks(found) if !found.is_empty() => return show_leaks(model, &found),
                Outcome::Locked(facts) => return lock::closed(model, facts),
                Outcome::RunnerToken(token) => show_runner_token(model, token),
                outcome => changes.push(outcome),
            }
        }
    }
    follow(model, changes, &notes);
    let all = operation.requests.len();
    if all > 1 {
        model.history.forget_marks();
    }
    match error {
        Some(error) if all > 1 => {
            model.show_message(Level::Bad, format!("{succeeded} of {all} are done. {}", one_line(&error)));
        }
        Some(error) => model.show_message(Level::Bad, one_line(&error)),
        None => {}
    }
}

/// Shows the progress of changes, and the notes about them.
fn follow(model: &mut Model, changes: Vec<Outcome>, notes: &[Note]) {
    if let Some(Outcome::Created(created, _)) = changes.first() {
        model.created = Some(created.clone());
    }
    match (changes.as_slice(), notes) {
        ([], _) => return,
        ([Outcome::Done(text) | Outcome::Created(_, text)], [note]) => {
            return model.show_message(Level::Warn, format!("{text}; {}", note.text));
        }
        ([Outcome::Done(text) | Outcome::Created(_, text)], [_, ..]) if model.overlay.is_none() => {
            model.show_message(Level::Good, text);
            return show_text(model, text.clone(), Vec::new(), notes);
        }
        // A change that is complete must not take the place of one whose result is still to come.
        ([Outcome::Done(text)], []) if model.last_change.as_ref().is_some_and(FollowedChanges::is_under_way) => {
            return model.show_message(Level::Good, text);
        }
        ([Outcome::Accepted(_, Change::UnlockKey)], _) if model.overlay.is_none() => offer_unlock_key(model),
        _ => {}
    }
    for note in notes {
        model.show_message(if note.level == NoteLevel::Warning { Level::Warn } else { Level::Info }, &note.text);
    }
    let is_erasure = matches!(changes[..], [Outcome::Accepted(_, Change::Erasure { .. })]);
    let mut followed = FollowedChanges::new(changes, model.now_ms);
    followed.has_page = is_erasure && matches!(model.screen(), ScreenId::Leak { .. });
    model.follow_change(followed);
}

fn offer_unlock_key(model: &mut Model) {
    let mut shown = Reveal::new(RevealKind::UnlockKey);
    shown.hide(if Capabilities::of(&model.cluster).confirms_unlock_key {
        "the new key takes effect only after you confirm it: press y to show it"
    } else {
        "the new key is active, and managers now require it: press y to show it"
    });
    model.overlay = Some(Overlay::Shown(shown));
}

fn show_runner_token(model: &mut Model, token: Confidential) {
    let until_ms = model.now_ms.saturating_add(RUNNER_TOKEN_SHOWN_MS);
    let stage = match word(Some(token)) {
        Some(text) => RevealStage::Open { text, address: String::new(), epoch: 0, until_ms },
        None => RevealStage::Hidden("the manager's response is not a token".to_owned()),
    };
    model.overlay = Some(Overlay::Shown(Reveal { what: RevealKind::RunnerToken, stage }));
}

fn show_leaks(model: &mut Model, found: &[(String, u32)]) {
    let (name, version) = &found[0];
    if let Some(secret) = model.cluster.secret_named(name) {
        navigation::show(model, ScreenId::Leak { secret: secret.name.clone(), version: *version, is_result: false });
    }
    let mut all: Vec<String> = found.iter().map(|(name, version)| format!("{name}@{version}")).collect();
    all.dedup();
    let others = if all.len() > 1 { "; open each one with :leak NAME@N" } else { "" };
    model.show_message(Level::Warn, format!("the text contains the value of {}{others}", all.join(", ")));
}

/// One line is a message, and more are a page.
fn show_answer(model: &mut Model, operation: &Operation, transcript: &Transcript) {
    let lines = printed(transcript);
    let line = operation.line();
    match (&transcript.error, lines.as_slice(), transcript.notes.as_slice()) {
        (Some(error), [], _) => return model.show_message(Level::Bad, one_line(error)),
        (Some(error), ..) => model.show_message(Level::Bad, one_line(error)),
        (None, [only], []) => return model.show_message(Level::Good, only.string()),
        (None, [], []) => return model.show_message(Level::Good, format!("done: {line}")),
        (None, ..) => model.show_message(Level::Good, format!("done: {line}")),
    }
    show_text(model, format!("wardroom {line}"), lines, &transcript.notes);
}

/// Opens a page of text, unless that would hide what the user has opened meanwhile.
fn show_text(model: &mut Model, title: String, mut lines: Vec<Text>, notes: &[Note]) {
    let width = usize::from(model.size.width.saturating_sub(2));
    for note in notes {
        let tone = if note.level == NoteLevel::Warning { Tone::Warning } else { Tone::Plain };
        lines.extend(wrap(&note.text, width).into_iter().map(|line| styled(line, tone)));
    }
    if matches!(keymap::context(model), Context::List(_) | Context::Text) {
        model.overlay = Some(Overlay::Page(TextPage::new(title, lines)));
    }
}

fn printed(transcript: &Transcript) -> Vec<Text> {
    let text = String::from_utf8_lossy(&transcript.printed.bytes);
    let mut lines: Vec<Text> = text.lines().take(LINES_MAX).map(|line| plain(line.replace('\t', "    "))).collect();
    if transcript.is_cut || text.lines().count() > LINES_MAX {
        lines.push(dim("the output is too long for the console; run the command in a shell to see all of it"));
    }
    lines
}

/// The screen that shows the progress of a change.
fn progress_screen(model: &Model, change: &Change) -> Option<ScreenId> {
    let shows_grants = matches!(model.screen(), ScreenId::Secrets | ScreenId::Secret(_) | ScreenId::Grants);
    Some(match change {
        // That screen shows the progress itself.
        _ if matches!(model.screen(), ScreenId::Leak { .. }) => return None,
        // A lesson goes on with the keys of the screen that it expects.
        Change::Erasure { secret_name, version, .. } if model.lesson_state.is_none() => {
            ScreenId::Leak { secret: secret_name.clone(), version: *version, is_result: true }
        }
        // The map shows these as they happen.
        Change::Rotation { .. } | Change::Erasure { .. } if *model.screen() == ScreenId::Cluster => return None,
        Change::Rotation { secret_id, .. } | Change::Erasure { secret_id, .. } => ScreenId::Secret(secret_id.clone()),
        // The user may want to change more of them.
        Change::Service { .. } if shows_grants => return None,
        Change::Service { id } if model.cluster.services.contains_key(id) => ScreenId::Service(id.clone()),
        // The console does not know the new service yet.
        Change::Service { .. } => ScreenId::Services,
        Change::Node { id } => ScreenId::Node(id.clone()),
        Change::Leader { .. } => ScreenId::Raft,
        Change::Root | Change::UnlockKey | Change::DiskKeys { .. } => ScreenId::Keys,
    })
}
