//! Runs a lesson (an interactive tutorial): prepares the demo cluster, and checks after every message whether the
//! learner has reached the goal. On request, it demonstrates a goal by pressing the keys itself.

use std::collections::BTreeSet;

use ratatui::layout::Size;
use wardroom_api::ClusterView;
use wardroom_api::v1::{Availability, NodeState, Role};
use wardroom_view::managers::Quorum;
use wardroom_view::{members, sources};

use super::operation;
use super::{actions, bound_action, rebuild_rows};
use crate::effect::{Effect, RequestId};
use crate::input::{Code, Key, key};
use crate::keymap::{self, Action, Context};
use crate::lesson::file::{self, CommandLine, Format, Outcome};
use crate::lesson::{
    LESSONS, OpenedLesson, Request, RequestError, WATCHER, by_number, first_unfinished, table, training_suggestion,
};
use crate::model::lesson_state::{DemoReset, LessonStage, LessonState};
use crate::model::operation::LastKey;
use crate::model::overlay::{Overlay, TextPage};
use crate::model::size::{LESSON_AT_SIDE_MIN_WIDTH, LESSON_WIDTH};
use crate::model::{Dirty, History, Level, Link, Model, Rebuild};
use crate::rows::lesson::fact_source;
use crate::widgets::Text;

/// The pause after each step when a lesson presses keys for the learner, so that the effect can be seen. It must be
/// longer than `READING_MS`, or the lesson would confirm a plan too early and be refused.
const STEP_PAUSE_MS: i64 = 700;
/// The pause between two letters when a lesson types text to show the learner a solution.
const LETTER_PAUSE_MS: i64 = 30;
/// The heartbeat interval of a new cluster.
const DEFAULT_HEARTBEAT_MS: u64 = 5_000;
/// The numbers of managers and workers in the cluster that lessons are written for.
const MANAGERS: usize = 3;
const WORKERS: usize = 2;
const STILL_PREPARING: &str = "this lesson is still being prepared: try again in a moment";

/// At startup, opens the lesson given on the command line, if any. If other people can watch this demo, also shows a
/// notice that says so.
pub fn open(model: &mut Model, finished_lessons: BTreeSet<String>) {
    model.finished_lessons = finished_lessons;
    if let Some(lesson) = model.options.lesson.take() {
        set_lesson(model, lesson, LessonStage::Starting);
        fit_screen(model);
    }

    let notice = std::mem::take(&mut model.options.notice);
    if !notice.is_empty() {
        for line in &notice {
            model.show_message(Level::Info, line);
        }
        let lines = notice.into_iter().map(Text::from).collect();
        model.overlay = Some(Overlay::Page(TextPage::new("Others can watch this demo", lines)));
    }
}

/// Runs `:learn`, `:learn 5`, `:learn list` or `:learn off`. `args` are the arguments after `learn`.
pub fn run_command(model: &mut Model, args: &[&str]) {
    if matches!(args, ["list" | "--list"]) {
        return show_lesson_list(model);
    }
    if !model.is_demo || model.is_read_only() {
        return model.show_message(Level::Info, "lessons need their own cluster: run `wardroom learn` in a shell");
    }
    if is_preparing(model) {
        return model.show_message(Level::Info, STILL_PREPARING);
    }
    if args == ["off"] {
        model.lesson_state = None;
        return fit_screen(model);
    }
    if count_nodes(&model.cluster, Role::Manager) != MANAGERS || count_nodes(&model.cluster, Role::Worker) != WORKERS {
        let text = "lessons need three managers and two workers: run `wardroom learn` in a shell";
        return model.show_message(Level::Warn, text);
    }

    let lesson = match args {
        [] => Some(first_unfinished(&model.finished_lessons)),
        [number] => number.parse().ok().and_then(built_in_lesson),
        _ => None,
    };
    let Some(lesson) = lesson else {
        let text = format!("type `learn` and a number from 1 to {}, `learn list` or `learn off`", LESSONS.len());
        return model.show_message(Level::Warn, text);
    };
    set_lesson(model, lesson, LessonStage::Confirming);
    fit_screen(model);
}

/// Counts the nodes with this role that have not left the cluster.
fn count_nodes(view: &ClusterView, role: Role) -> usize {
    view.nodes.values().filter(|node| !node.has_left() && node.role() == role).count()
}

fn show_lesson_list(model: &mut Model) {
    let table = table(&model.finished_lessons).render();
    let text = format!("{table}\n{}\nType :learn and a number to open a lesson.", training_suggestion());
    model.overlay = Some(Overlay::Page(TextPage::new("Lessons", text.lines().map(Text::from).collect())));
}

/// Makes this lesson the current one. Keys of earlier releases in it are translated to the current keys.
fn set_lesson(model: &mut Model, mut opened: OpenedLesson, stage: LessonStage) {
    keymap::legacy::translate(&mut opened.lesson);
    model.lesson_state = Some(Box::new(LessonState::new(opened, stage)));
}

fn built_in_lesson(number: usize) -> Option<OpenedLesson> {
    by_number(number).map(|lesson| OpenedLesson { lesson, number: Some(number) })
}

/// Handles the function keys that control a lesson or reset a demo, and returns whether `key` was one of them. Any key
/// stops a running demonstration.
pub fn handle_key(model: &mut Model, key: Key) -> bool {
    let Some(lesson_state) = &mut model.lesson_state else { return handle_demo_reset_key(model, key) };
    lesson_state.pending_keys.clear();

    match key.code {
        Code::F(1) => lesson_state.shows_hint = !lesson_state.shows_hint,
        Code::F(2) => demonstrate_goal(model),
        Code::F(3) => open_next_lesson(model),
        Code::F(4) => prepare_lesson(model),
        Code::F(5) => {
            lesson_state.is_hidden = !lesson_state.is_hidden;
            if lesson_state.is_hidden {
                model.show_message(Level::Info, "F5 shows the lesson again");
            }
        }
        _ => return false,
    }
    fit_screen(model);
    true
}

/// Resets a demo to its sample secrets and services when F4 is pressed twice in a row. Returns false for any other key.
fn handle_demo_reset_key(model: &mut Model, key: Key) -> bool {
    let is_reset_key = key.code == Code::F(4) && model.is_demo && !model.is_read_only() && model.lock.is_none();
    match model.demo_reset {
        DemoReset::Idle if is_reset_key => {
            let text = "press F4 again to remove everything from this demo and recreate its samples";
            model.show_message(Level::Warn, text);
            model.demo_reset = DemoReset::AwaitingConfirmation;
        }
        DemoReset::AwaitingConfirmation if is_reset_key => {
            let request_id = model.new_request_id();
            let request = Request::RestoreSamples { reset_commands: reset_commands(&model.cluster) };
            model.effects.push(Effect::Lesson(request_id, request));
            model.show_message(Level::Info, "the samples are being created");
            model.demo_reset = DemoReset::Running(request_id);
        }
        DemoReset::AwaitingConfirmation => model.demo_reset = DemoReset::Idle,
        DemoReset::Idle | DemoReset::Running(_) => {}
    }
    is_reset_key
}

/// Starts to demonstrate the current goal, by queueing the keys that reach it. If the goal has none, shows a message.
fn demonstrate_goal(model: &mut Model) {
    let esc_count = esc_presses_to_close_pages(model);
    let Some(lesson_state) = &mut model.lesson_state else { return };
    let Some(solution_steps) = lesson_state.goal().map(|goal| goal.show.clone()) else { return };
    if solution_steps.is_empty() {
        return model.show_message(Level::Info, "this goal has no keys to demonstrate; its hint says what to do");
    }

    // Close the open pages first, because they would receive the keys.
    lesson_state.pending_keys = std::iter::repeat_n((key(Code::Esc), STEP_PAUSE_MS), esc_count).collect();
    for step in &solution_steps {
        let keys = file::step_to_keys(step);
        let last_index = keys.len() - 1;
        for (index, key) in keys.into_iter().enumerate() {
            let pause_ms = if index == last_index { STEP_PAUSE_MS } else { LETTER_PAUSE_MS };
            lesson_state.pending_keys.push_back((key, pause_ms));
        }
    }
    lesson_state.next_key_at_ms = model.now_ms;
}

/// Returns how often `esc` has to be pressed to close the overlay and the page of an operation.
fn esc_presses_to_close_pages(model: &Model) -> usize {
    let mut presses = match &model.operation {
        Some(page) if page.warns_before_leaving() => 2,
        Some(_) => 1,
        None => 0,
    };
    if model.overlay.is_some() {
        presses += 1;
    }
    presses
}

/// Whether the demo is being emptied and refilled, for a lesson or a reset. No other lesson may start meanwhile, or the
/// two sets of commands would interleave.
fn is_preparing(model: &Model) -> bool {
    if matches!(model.demo_reset, DemoReset::Running(_)) {
        return true;
    }
    let Some(lesson_state) = &model.lesson_state else { return false };
    match lesson_state.stage {
        LessonStage::Preparing(_) => true,
        LessonStage::CatchingUp(index) => model.cluster.index < index,
        _ => false,
    }
}

/// Opens the next built-in lesson. After the last one, or after a trainer's own lesson, opens the first one.
fn open_next_lesson(model: &mut Model) {
    if is_preparing(model) {
        return model.show_message(Level::Info, STILL_PREPARING);
    }
    let Some(lesson_state) = &model.lesson_state else { return };
    // A lesson empties the demo, so the user must confirm the first one. If that has happened, do not ask again.
    let is_confirmed = lesson_state.stage != LessonStage::Confirming;
    let next_number = match lesson_state.number {
        Some(number) if number < LESSONS.len() => number + 1,
        _ => 1,
    };
    if let Some(lesson) = built_in_lesson(next_number) {
        set_lesson(model, lesson, LessonStage::Confirming);
        if is_confirmed {
            prepare_lesson(model);
        }
    }
}

/// Empties the demo, and creates the starting state of the current lesson.
fn prepare_lesson(model: &mut Model) {
    if model.lock.is_some() {
        let text = "the cluster is locked: unlock it first, or quit and start the lesson again";
        return model.show_message(Level::Warn, text);
    }
    if is_preparing(model) {
        return model.show_message(Level::Info, STILL_PREPARING);
    }

    let request_id = model.new_request_id();
    let Some(lesson_state) = &mut model.lesson_state else { return };
    let is_new_cluster = lesson_state.stage == LessonStage::Starting;
    lesson_state.stage = LessonStage::Preparing(request_id);
    // Changes up to this Raft index are attributed to the setup, and not to the learner. Until the setup has finished,
    // that is true of all changes.
    lesson_state.start_index = u64::MAX;
    lesson_state.goals_reached = 0;
    lesson_state.shows_hint = false;

    let mut lines = reset_commands(&model.cluster);
    lines.extend(lesson_state.lesson.start.iter().cloned());
    let request = Request::Prepare { files: lesson_state.lesson.files.clone(), lines };
    model.effects.push(Effect::Lesson(request_id, request));
    if is_new_cluster {
        return;
    }

    // Close all pages and screens, because they refer to objects that are being removed.
    model.overlay = None;
    model.operation = None;
    model.history = History::default();
    model.staged.clear();
    // A lesson's texts and keys assume that nothing is hidden.
    model.problems_only = false;
    model.hidden_columns.clear();
    model.request_rebuild(Rebuild::Rows);
}

/// Returns the commands that reset the demo to an empty, healthy cluster. They clear simulated faults, restore the
/// settings, and remove the services, secrets, sources, operators and teams.
fn reset_commands(view: &ClusterView) -> Vec<CommandLine> {
    let mut lines = fault_recovery_commands(view);

    for node in view.nodes.values().filter(|node| node.availability() != Availability::Active) {
        lines.push(command_line(Outcome::Success, &["node", "update", "--availability", "active", &node.id]));
    }
    if let Some(cluster) = &view.cluster {
        if cluster.autolock {
            lines.push(command_line(Outcome::Success, &["swarm", "update", "--autolock=false"]));
        }
        if cluster.heartbeat_ms != DEFAULT_HEARTBEAT_MS {
            lines.push(command_line(Outcome::Success, &["swarm", "update", "--dispatcher-heartbeat=5s"]));
        }
    }

    // Spectators of a shared demo sign in as `WATCHER`, so that operator stays.
    let operators = view.operators.values().filter(|operator| operator.name != WATCHER);
    let removals: [(&[&str], Vec<&str>); 5] = [
        (&["service", "rm"], view.services.keys().map(String::as_str).collect()),
        (&["secret", "rm"], view.secrets.keys().map(String::as_str).collect()),
        (&["source", "rm"], view.sources.values().map(sources::name).collect()),
        (&["operator", "rm", "--yes"], operators.map(|operator| operator.id.as_str()).collect()),
        (&["team", "rm"], wardroom_view::access::teams(view).iter().map(|team| team.name.as_str()).collect()),
    ];
    for (command, objects) in removals {
        if !objects.is_empty() {
            lines.push(command_line(Outcome::Success, &[command, &objects].concat()));
        }
    }
    lines
}

/// Returns the commands that end the simulated faults of all nodes.
fn fault_recovery_commands(view: &ClusterView) -> Vec<CommandLine> {
    let mut lines = Vec::new();
    for node in view.nodes.values() {
        let is_unreachable = view.unreachable_managers.contains_key(&node.id) || node.state() != NodeState::Ready;
        if is_unreachable {
            // We cannot tell whether the node was stopped, frozen or cut off, so try to undo all three. The commands
            // that do not apply fail, which is fine.
            for recovery in ["start", "thaw", "join"] {
                lines.push(command_line(Outcome::Any, &["demo", "fault", recovery, &node.hostname]));
            }
        }
        let has_disk_problem = view.managers.get(&node.id).is_some_and(|status| !status.troubles.is_empty());
        if has_disk_problem {
            lines.push(command_line(Outcome::Any, &["demo", "fault", "free-disk", &node.hostname]));
        }
    }
    lines
}

fn command_line(expected_outcome: Outcome, args: &[&str]) -> CommandLine {
    CommandLine { args: args.iter().map(|arg| (*arg).to_owned()).collect(), outcome: expected_outcome }
}

/// Handles the result of a request that has prepared a lesson, reset the demo, or recorded a lesson as finished.
/// On success, `response` is the cluster's Raft index after the request.
pub fn on_response(model: &mut Model, request_id: RequestId, response: Result<u64, RequestError>) {
    if model.demo_reset == DemoReset::Running(request_id) {
        model.demo_reset = DemoReset::Idle;
        if response.is_ok() {
            model.show_message(Level::Good, "the samples have been restored");
        }
    }

    if let Some(lesson_state) = &mut model.lesson_state
        && lesson_state.stage == LessonStage::Preparing(request_id)
    {
        match response {
            Ok(index) => {
                lesson_state.stage = LessonStage::CatchingUp(index);
                lesson_state.start_index = index;
            }
            Err(error) => {
                lesson_state.stage = LessonStage::Failed(error.to_string());
                // Changes up to `start_index` are attributed to the lesson's setup. It has failed, so there are none.
                lesson_state.start_index = 0;
            }
        }
    } else if let Err(error) = response {
        model.show_message(Level::Warn, error.to_string());
    }
    model.request_frame(Dirty::Now);
}

/// Advances the lesson to its next stage or goal, if the cluster is ready for that. This includes preparing the lesson
/// that was opened at startup, and saving that a lesson is finished. Must be called after every message.
pub fn check_progress(model: &mut Model) {
    let Some(mut lesson_state) = model.lesson_state.take() else { return };
    let should_prepare = lesson_state.stage == LessonStage::Starting && is_cluster_ready(model);
    let previous_stage = lesson_state.stage.clone();
    let previous_goal_count = lesson_state.goals_reached;

    advance(model, &mut lesson_state);
    let has_advanced = lesson_state.stage != previous_stage || lesson_state.goals_reached != previous_goal_count;
    if has_advanced
        && lesson_state.stage == LessonStage::Ended
        && let Some(number) = lesson_state.number
    {
        record_as_finished(model, number);
    }
    model.lesson_state = Some(lesson_state);

    if should_prepare {
        prepare_lesson(model);
    }
    if has_advanced || should_prepare {
        model.request_frame(Dirty::Now);
    }
}

/// Starts a lesson once the console has received the changes that its setup commands made. For a running lesson, moves
/// past each goal that has been reached, and ends the lesson after the last one.
fn advance(model: &Model, lesson_state: &mut LessonState) {
    let fact_source = fact_source(model);
    // While a change is running, its page accepts no input. Do not show the next goal before the learner can act on it.
    let is_change_running = model.operation.as_ref().is_some_and(|page| page.running_job.is_some());
    match lesson_state.stage {
        LessonStage::CatchingUp(index) if model.cluster.index >= index && is_cluster_ready(model) => {
            for goal in &mut lesson_state.lesson.goals {
                goal.record_start_values(&fact_source);
            }
            lesson_state.stage = LessonStage::Running;
        }
        LessonStage::Running if model.link == Link::Live && !is_change_running => {
            while lesson_state.goal().is_some_and(|goal| goal.until.holds(&fact_source)) {
                lesson_state.goals_reached += 1;
                lesson_state.shows_hint = false;
            }
            if lesson_state.goals_reached == lesson_state.lesson.goals.len() {
                lesson_state.stage = LessonStage::Ended;
            }
        }
        _ => {}
    }
}

/// Saves that the user has finished the built-in lesson with this number, unless that is already saved.
fn record_as_finished(model: &mut Model, number: usize) {
    let Some((name, _)) = LESSONS.get(number - 1) else { return };
    let is_first_time = model.finished_lessons.insert((*name).to_owned());
    if is_first_time {
        let request_id = model.new_request_id();
        model.effects.push(Effect::Lesson(request_id, Request::Finish((*name).to_owned())));
    }
}

/// Whether the view is live, and the demo has a leader and workers, all of which are ready.
fn is_cluster_ready(model: &Model) -> bool {
    let view = &model.cluster;
    let mut workers = members::workers(view).peekable();
    model.link == Link::Live
        && Quorum::of(view).has_leader
        && workers.peek().is_some()
        && workers.all(|node| node.state() == NodeState::Ready)
}

/// While a lesson shows the learner a solution, simulates its next key press if that is due. Waits while a plan is
/// computed or a change is running.
pub fn tick(model: &mut Model) {
    if model.next_lesson_key_ms().is_none_or(|due_ms| due_ms > model.now_ms) {
        return;
    }
    let is_page_busy =
        model.operation.as_ref().is_some_and(|page| page.planning.is_some() || page.running_job.is_some());
    let Some(lesson_state) = &mut model.lesson_state else { return };
    if is_page_busy {
        lesson_state.next_key_at_ms = model.now_ms + STEP_PAUSE_MS;
        return;
    }

    let Some((key, pause_ms)) = lesson_state.pending_keys.pop_front() else { return };
    lesson_state.next_key_at_ms = model.now_ms + pause_ms;
    let format = lesson_state.lesson.format;
    press_demonstration_key(model, key, format);
    rebuild_rows(model);
}

/// Presses a key as part of a lesson's demonstration. If the lesson is in the old file format, the key gets the meaning
/// that it had back then.
fn press_demonstration_key(model: &mut Model, key: Key, format: Format) {
    if format == Format::First
        && let Some(action) = former_action(model, key)
    {
        model.overlay = None;
        return actions::perform(model, action);
    }

    match bound_action(model, key) {
        // Normally enter skips the fields that are already filled in. Lessons expect it to go to the very next field.
        Some(Action::Accept) if model.operation.as_ref().is_some_and(|state| state.page.form.takes_text()) => {
            operation::handle_key(model, Some(Action::Next), key);
        }
        // Turn off the guard that ignores a `y` which looks like stray typing. A lesson makes no typing mistakes, and
        // an older one may confirm at a point where the guard would now step in.
        Some(Action::Run) if keymap::current_context(model) == Context::Operation => {
            if let Some(state) = &mut model.operation {
                state.last_key = LastKey::Other;
            }
            super::handle_key(model, key);
        }
        _ => super::handle_key(model, key),
    }
}

/// Returns what the key did in the current list or menu in earlier releases, or `None` if it needs no translation.
fn former_action(model: &Model, key: Key) -> Option<Action> {
    match keymap::current_context(model) {
        Context::List(list) => keymap::legacy::action(list, key),
        Context::Menu => {
            let offers = keymap::menu(model);
            let is_offered = |action| offers.iter().any(|offer| offer.binding.action == action);
            keymap::legacy::menu_entry(keymap::movement_list(model), key, is_offered)
        }
        _ => None,
    }
}

/// Sets the size of the screens to that of the terminal, minus the width of a lesson that is shown beside them.
pub fn fit_screen(model: &mut Model) {
    let Size { width, height } = model.terminal;
    let has_lesson_at_side = model.visible_lesson().is_some() && width >= LESSON_AT_SIDE_MIN_WIDTH;
    let screen_width = if has_lesson_at_side { width - LESSON_WIDTH } else { width };
    model.size = Size::new(screen_width, height);
    model.request_rebuild(Rebuild::Rows);
    model.request_frame(Dirty::Now);
}
