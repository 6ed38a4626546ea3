//! Shows what the commands of a job have reported: as progress, as a message, or on a page of text.

use wardroom_api::v1::Confidential;
use wardroom_commands::output::{Change, Note, NoteLevel, Outcome, Transcript};
use wardroom_report::{Exit, Report};
use wardroom_view::Capabilities;

use super::{focus, known_values, plan, show_warning};
use crate::effect::RequestId;
use crate::keymap::{self, Context};
use crate::model::operation::Changed;
use crate::model::overlay::{Reveal, RevealStage, TextPage, validate_token};
use crate::model::{Dirty, FollowedChanges, Level, Model, Overlay, RevealKind, ScreenId};
use crate::operations::{
    ConsoleChange, Operation, OperationId, Origin, Page, Subject, format_cluster_error, format_error_line,
    in_form_words, quorum_recovery,
};
use crate::theme::Tone;
use crate::update::{lock, navigation, text_pages};
use crate::widgets::{Text, dim, plain, styled, wrap};

/// The most lines of a command's output that the console shows.
const LINES_MAX: usize = 20_000;

/// How long the token of a newly added runner stays on the screen. This is longer than for other tokens, because the
/// user cannot ask for it again.
const RUNNER_TOKEN_REVEAL_MS: i64 = 300_000;

/// Handles the result of a background job. The job may have computed the open page's plan, run that page's change, or
/// run without a page.
pub fn on_job_finished(model: &mut Model, request_id: RequestId, transcripts: Vec<Transcript>) {
    model.request_frame(Dirty::Now);
    let mut errors = transcripts.iter().filter_map(|transcript| transcript.error.as_ref());
    let is_manager_locked = errors.any(|error| error.exit == Exit::Locked);

    if let Some(index) = model.detached_jobs.iter().position(|job| job.request_id == request_id) {
        let job = model.detached_jobs.remove(index);
        show_result(model, &job.operation, transcripts);
    } else if let Some(state) = &model.operation {
        if state.planning.is_some_and(|job| job.id == request_id) {
            plan::on_plan_computed(model, transcripts);
        } else if state.running_job == Some(request_id) {
            on_page_change_finished(model, transcripts);
        }
    }

    if is_manager_locked {
        lock::on_refused_as_locked(model);
    }
}

/// Closes the page whose change has finished, and shows the result. If the page ran one command and it failed, the page
/// stays open for another try.
fn on_page_change_finished(model: &mut Model, transcripts: Vec<Transcript>) {
    if let [transcript] = transcripts.as_slice()
        && show_failure_on_page(model, transcript)
    {
        return;
    }
    let Some(state) = model.operation.take() else { return };
    let Ok(operation) = &state.operation else { return };
    if state.page.console_change == Some(ConsoleChange::GrantEdits) {
        model.staged.clear();
    }
    if let Some(Subject::Secret(secret)) = state.page.subjects.first() {
        navigation::remember_subject(model, &secret.id);
    }

    if let [Transcript { outcomes, .. }] = transcripts.as_slice()
        && let [Outcome::Accepted(_, change)] = outcomes.as_slice()
        && let Some(screen) = progress_screen(model, &state.page, change)
    {
        navigation::show(model, screen);
    }

    // `operator rm` prints a note only if the removed operator could read values that are still current. In that case,
    // go straight to the page that rotates them.
    if let [Transcript { outcomes, notes, error: None, .. }] = transcripts.as_slice()
        && let [Outcome::Done(text)] = outcomes.as_slice()
        && notes.len() == 1
        && let Some(rotation_page) = known_values::rotation_page(operation)
    {
        model.show_message(Level::Good, text);
        return super::open(model, rotation_page);
    }
    show_result(model, operation, transcripts);
}

/// Marks the page's job as finished. If the command has failed, or a search for leaks has found nothing, says so on the
/// page and returns true. The page then stays open, so that the user can correct its input.
fn show_failure_on_page(model: &mut Model, transcript: &Transcript) -> bool {
    let Some(state) = &mut model.operation else { return false };
    state.running_job = None;
    match (transcript.outcomes.as_slice(), &transcript.error) {
        ([Outcome::Leaks(leaks)], _) if !leaks.is_empty() => return false,
        ([Outcome::Leaks(_)], None) => {
            let text =
                "no stored value was found in this text; destroyed, very short or simple values cannot be detected";
            show_warning(model, text);
        }
        (_, None) => return false,
        // The plan is no longer the one that the user has confirmed, so nothing was changed.
        (_, Some(error)) if transcript.is_outdated => {
            state.confirmation.clear();
            plan::replan(model);
            show_warning(model, format!("{}: review the new plan and confirm again", error.message));
        }
        (_, Some(error)) => show_error_on_page(model, transcript, error),
    }
    true
}

/// Shows the error and the output of a failed command on its page, and prepares the page for another attempt.
fn show_error_on_page(model: &mut Model, transcript: &Transcript, error: &Report) {
    let Some(state) = &mut model.operation else { return };
    if error.exit == Exit::Timeout {
        state.changed = Changed::Unknown;
    } else if transcript.has_changed {
        state.changed = Changed::Partly;
    }
    focus::after_failure(state);
    // In both cases, the cluster is no longer in the state that the plan was made for.
    if error.exit == Exit::Conflict || transcript.has_changed {
        plan::replan(model);
    }

    if let Some(state) = &mut model.operation {
        let text = format_cluster_error(error, &model.cluster);
        state.note = Some((Level::Bad, if state.page.form.fields.is_empty() { text } else { in_form_words(&text) }));
        state.failure_output = output_lines(transcript);
        state.failure_output.extend(important_notes(&transcript.notes).map(|note| plain(note.line())));
    }
}

fn important_notes(notes: &[Note]) -> impl Iterator<Item = &Note> {
    notes.iter().filter(|note| note.level != NoteLevel::Info)
}

/// Shows the result of a job whose page is closed, or that never had one. For a command that only reads, that is its
/// output. For changes, it is their progress and any error.
fn show_result(model: &mut Model, operation: &Operation, mut transcripts: Vec<Transcript>) {
    if let [transcript] = transcripts.as_slice()
        && (transcript.outcomes.is_empty() || operation.only_reads())
    {
        return show_output(model, operation, transcript);
    }
    let success_count = transcripts.iter().filter(|transcript| transcript.error.is_none()).count();
    // A change stops at its first failed command, so only the last transcript can have an error.
    let error = transcripts.last_mut().and_then(|last| last.error.take());

    let mut notes = Vec::new();
    let mut changes = Vec::new();
    for transcript in transcripts {
        notes.extend(important_notes(&transcript.notes).cloned());
        for outcome in transcript.outcomes {
            match outcome {
                Outcome::Leaks(leaks) if !leaks.is_empty() => return show_leaks(model, &leaks),
                Outcome::Locked(status) => return lock::on_locked(model, status),
                Outcome::RunnerToken(token) => show_runner_token(model, token),
                outcome => changes.push(outcome),
            }
        }
    }
    report_changes(model, changes, &notes);

    let request_count = operation.requests.len();
    if request_count > 1 {
        model.history.forget_marks();
    }
    match error {
        Some(error) if request_count > 1 => {
            let text = format!("{success_count} of {request_count} are done. {}", format_error_line(&error));
            model.show_message(Level::Bad, text);
        }
        Some(error) => model.show_message(Level::Bad, format_error_line(&error)),
        None => {}
    }
}

/// Tells the user about changes that the cluster has accepted: shows the commands' notes, and starts to track the
/// progress. If there is just one change and it is already complete, a message may be enough.
fn report_changes(model: &mut Model, changes: Vec<Outcome>, notes: &[Note]) {
    if let Some(Outcome::Created(created, _)) = changes.first() {
        // The new object's row is selected as soon as it appears in the view.
        model.created = Some(created.clone());
    }
    match (changes.as_slice(), notes) {
        ([], _) => return,
        ([Outcome::Done(text) | Outcome::Created(_, text)], [note]) => {
            return model.show_message(Level::Warn, format!("{text}; {}", note.text));
        }
        // Several notes do not fit into a message, so they get a page.
        ([Outcome::Done(text) | Outcome::Created(_, text)], [_, ..]) if model.overlay.is_none() => {
            model.show_message(Level::Good, text);
            return show_text_page(model, text.clone(), Vec::new(), notes);
        }
        // This change is already complete, but an earlier one is still under way. Use a plain message, so that the
        // earlier change keeps its progress display.
        ([Outcome::Done(text)], []) if model.last_change.as_ref().is_some_and(FollowedChanges::is_under_way) => {
            return model.show_message(Level::Good, text);
        }
        ([Outcome::Accepted(_, Change::UnlockKey)], _) if model.overlay.is_none() => offer_unlock_key(model),
        _ => {}
    }

    for note in notes {
        let level = if note.level == NoteLevel::Warning { Level::Warn } else { Level::Info };
        model.show_message(level, &note.text);
    }
    let is_erasure = matches!(changes[..], [Outcome::Accepted(_, Change::Erasure { .. })]);
    let mut followed_changes = FollowedChanges::new(changes, model.now_ms);
    followed_changes.screen_shows_notes = is_erasure && matches!(model.screen(), ScreenId::Leak { .. });
    model.follow_change(followed_changes);
}

/// Opens the page that offers to show the new unlock key after a rotation. The key stays hidden until the user asks.
fn offer_unlock_key(model: &mut Model) {
    let message = if Capabilities::of(&model.cluster).confirms_unlock_key {
        "the new key takes effect only after you confirm it: press y to show it"
    } else {
        "the new key is active, and managers now require it: press y to show it"
    };
    let stage = RevealStage::Hidden(message.to_owned());
    model.overlay = Some(Overlay::Reveal(Reveal { kind: RevealKind::UnlockKey, stage }));
}

fn show_runner_token(model: &mut Model, token: Confidential) {
    let until_ms = model.now_ms.saturating_add(RUNNER_TOKEN_REVEAL_MS);
    let stage = match validate_token(Some(token)) {
        Some(text) => RevealStage::Open { text, address: String::new(), epoch: 0, until_ms },
        None => RevealStage::Hidden("the manager's response is not a token".to_owned()),
    };
    model.overlay = Some(Overlay::Reveal(Reveal { kind: RevealKind::RunnerToken, stage }));
}

/// Shows the result of searching a leaked text for secret values. `leaks` has the name and version of each secret that
/// was found, and must not be empty. The Leak screen opens for the first, and a message lists all of them.
fn show_leaks(model: &mut Model, leaks: &[(String, u32)]) {
    let (name, version) = &leaks[0];
    if let Some(secret) = model.cluster.secret_named(name) {
        navigation::show(model, ScreenId::Leak { secret: secret.name.clone(), version: *version, is_result: false });
    }
    let mut references: Vec<String> = leaks.iter().map(|(name, version)| format!("{name}@{version}")).collect();
    references.dedup();
    let advice = if references.len() > 1 { "; open each one with :leak NAME@N" } else { "" };
    model.show_message(Level::Warn, format!("the text contains the value of {}{advice}", references.join(", ")));
}

/// Shows what a command has printed. A single line is shown as a message, and longer output on a text page.
fn show_output(model: &mut Model, operation: &Operation, transcript: &Transcript) {
    let lines = output_lines(transcript);
    let notes = &transcript.notes;
    let command_line = operation.first_command_line();

    let needs_page = if let Some(error) = &transcript.error {
        model.show_message(Level::Bad, format_error_line(error));
        !lines.is_empty()
    } else if lines.len() == 1 && notes.is_empty() {
        model.show_message(Level::Good, lines[0].to_plain_string());
        false
    } else {
        model.show_message(Level::Good, format!("done: {command_line}"));
        !lines.is_empty() || !notes.is_empty()
    };
    if needs_page {
        show_text_page(model, format!("wardroom {command_line}"), lines, notes);
    }
}

/// Opens the page that says how to get a lost quorum back.
pub fn show_quorum_recovery(model: &mut Model) {
    let [problem, advice] = quorum_recovery(&model.cluster);
    let lines = wrap(&advice, text_pages::page_width(model)).into_iter().map(plain).collect();
    show_text_page(model, problem, lines, &[]);
}

/// Opens a text page with `lines`, followed by `notes`. Does nothing if the user has meanwhile opened a form, a menu or
/// a prompt, which the page would cover.
fn show_text_page(model: &mut Model, title: String, mut lines: Vec<Text>, notes: &[Note]) {
    let width = text_pages::page_width(model);
    for note in notes {
        let tone = if note.level == NoteLevel::Warning { Tone::Warning } else { Tone::Plain };
        lines.extend(wrap(&note.text, width).into_iter().map(|line| styled(line, tone)));
    }
    if matches!(keymap::current_context(model), Context::List(_) | Context::Text) {
        model.overlay = Some(Overlay::Page(TextPage::new(title, lines)));
    }
}

/// Returns the lines that a command has printed, followed by a remark if some of them had to be left out.
fn output_lines(transcript: &Transcript) -> Vec<Text> {
    let text = String::from_utf8_lossy(&transcript.printed.bytes);
    let mut lines: Vec<Text> = text.lines().take(LINES_MAX).map(|line| plain(line.replace('\t', "    "))).collect();
    if transcript.is_truncated || text.lines().count() > LINES_MAX {
        lines.push(dim("the output is too long for the console; run the command in a shell to see all of it"));
    }
    lines
}

/// Returns the screen that shows the progress of a change, or `None` if the console should stay on the current screen.
fn progress_screen(model: &Model, page: &Page, change: &Change) -> Option<ScreenId> {
    // The Leak screen is a checklist that shows the progress of its own steps, so stay on it.
    if matches!(model.screen(), ScreenId::Leak { .. }) {
        return None;
    }
    let shows_grants = matches!(model.screen(), ScreenId::Secrets | ScreenId::Secret(_) | ScreenId::Grants);
    // A change of the selected row leaves that row selected. The keys of a trainer's own lesson, though, were written
    // for a console that moved on.
    let is_about_selection = match page.origin {
        Some(Origin::Action(id)) => id != OperationId::CreateService,
        Some(Origin::Typed(_)) => false,
        None => page.console_change.is_some(),
    };
    let is_own_lesson = model.lesson_state.as_ref().is_some_and(|lesson| lesson.number.is_none());
    let stays = (is_about_selection || *model.screen() == ScreenId::Cluster) && !is_own_lesson;
    Some(match change {
        // After a revoke, the Leak screen shows the result. Not during a lesson, though, whose next keys would not work
        // there.
        Change::Erasure { secret_name, version, .. } if model.lesson_state.is_none() => {
            ScreenId::Leak { secret: secret_name.clone(), version: version.to_proto(), is_result: true }
        }
        _ if stays => return None,
        // The cluster map animates rotations and erasures, so there is no need to leave it.
        Change::Rotation { .. } | Change::Erasure { .. } if *model.screen() == ScreenId::Cluster => return None,
        Change::Rotation { secret_id, .. } | Change::Erasure { secret_id, .. } => ScreenId::Secret(secret_id.clone()),
        // Stay on a screen that shows grants, because the user may want to change more of them.
        Change::Service { .. } if shows_grants => return None,
        Change::Service { id, .. } if model.cluster.services.contains_key(id) => ScreenId::Service(id.clone()),
        // The view does not contain the new service yet.
        Change::Service { .. } => ScreenId::Services,
        Change::Node { id } => ScreenId::Node(id.clone()),
        Change::Leader { .. } => ScreenId::Raft,
        Change::Root | Change::UnlockKey | Change::Lock(_) | Change::DiskKeys { .. } => ScreenId::Keys,
    })
}
