//! Follows a lesson: prepares the demo, checks the goals after every message, and types the keys of a goal on request.

use std::collections::BTreeSet;

use ratatui::layout::Size;
use wardroom_api::ClusterView;
use wardroom_api::v1::{Availability, NodeState, Role};
use wardroom_view::managers::Quorum;
use wardroom_view::{members, sources};

use super::operation;
use super::{actions, rebuild_rows};
use crate::effect::{Effect, RequestId};
use crate::input::{Code, Key, key};
use crate::keymap::{self, Action, Context};
use crate::lesson::file::{self, Format, Line, Outcome};
use crate::lesson::{LESSONS, Opened, Request, RequestError, WATCHER, next_after, numbered, route, table};
use crate::model::lesson_state::{DemoReset, LessonStage, LessonState};
use crate::model::operation::LastKey;
use crate::model::overlay::{Overlay, TextPage};
use crate::model::size::{LESSON_AT_SIDE_FROM, LESSON_WIDTH};
use crate::model::{Dirty, History, Level, Link, Model, Rebuild};
use crate::rows::lesson::facts;
use crate::widgets::Text;

/// The pause after a key that the coach presses, so that its effect can be seen. Longer than the time for which a new
/// plan has to be shown.
const KEY_MS: i64 = 700;
/// The pause between two letters of a text that the coach types.
const LETTER_MS: i64 = 30;
/// The default of a new cluster.
const HEARTBEAT_MS: u64 = 5_000;
/// The managers and workers of the cluster that lessons are written for.
const MANAGERS: usize = 3;
const WORKERS: usize = 2;
const PREPARING: &str = "this lesson is still being prepared: try again in a moment";

/// Opens the lesson and the page that the console was started with.
pub fn open(model: &mut Model, finished: BTreeSet<String>) {
    model.finished_lessons = finished;
    if let Some(opened) = model.options.lesson.take() {
        set_lesson(model, opened, LessonStage::Starting);
        fit(model);
    }
    let lines = std::mem::take(&mut model.options.notice);
    if !lines.is_empty() {
        for line in &lines {
            model.show_message(Level::Info, line);
        }
        let lines = lines.into_iter().map(Text::from).collect();
        model.overlay = Some(Overlay::Page(TextPage::new("Others can watch this demo", lines)));
    }
}

/// `:learn`, `:learn 5`, `:learn list`, `:learn off`.
pub fn command(model: &mut Model, words: &[&str]) {
    if matches!(words, ["list" | "--list"]) {
        return list(model);
    }
    if !model.is_demo || model.read_only() {
        return model.show_message(Level::Info, "lessons need their own cluster: run `wardroom learn` in a shell");
    }
    let opened = match words {
        // While the commands of a lesson run, another lesson cannot begin.
        ["off"] if !is_preparing(model) => {
            model.lesson_state = None;
            return fit(model);
        }
        [] => Some(next_after(&model.finished_lessons)),
        [number] => number.parse().ok().and_then(opened),
        _ => None,
    };
    if is_preparing(model) {
        return model.show_message(Level::Info, PREPARING);
    }
    let nodes = || model.cluster.nodes.values().filter(|node| !node.has_left());
    let count = |role: Role| nodes().filter(|node| node.role() == role).count();
    if count(Role::Manager) != MANAGERS || count(Role::Worker) != WORKERS {
        let text = "lessons need three managers and two workers: run `wardroom learn` in a shell";
        return model.show_message(Level::Warn, text);
    }
    let Some(opened) = opened else {
        let text = format!("type `learn` and a number from 1 to {}, `learn list` or `learn off`", LESSONS.len());
        return model.show_message(Level::Warn, text);
    };
    set_lesson(model, opened, LessonStage::Confirming);
    fit(model);
}

fn list(model: &mut Model) {
    let table = table(&model.finished_lessons).render();
    let text = format!("{table}\n{}\nType :learn and a number to open a lesson.", route());
    model.overlay = Some(Overlay::Page(TextPage::new("Lessons", text.lines().map(Text::from).collect())));
}

fn set_lesson(model: &mut Model, mut opened: Opened, stage: LessonStage) {
    keymap::former::translate(&mut opened.lesson);
    model.lesson_state = Some(Box::new(LessonState::new(opened, stage)));
}

fn opened(number: usize) -> Option<Opened> {
    numbered(number).map(|lesson| Opened { lesson, number: Some(number) })
}

/// Applies a key that the user has pressed. Returns false if it is none of the coach's.
pub fn pressed(model: &mut Model, key: Key) -> bool {
    let Some(lesson_state) = &mut model.lesson_state else { return restore_samples(model, key) };
    // The user goes on alone.
    lesson_state.typing.clear();
    let Code::F(number) = key.code else { return false };
    match number {
        1 => lesson_state.shows_hint = !lesson_state.shows_hint,
        2 => show(model),
        3 => next(model),
        4 => begin(model),
        5 => {
            lesson_state.is_hidden = !lesson_state.is_hidden;
            if lesson_state.is_hidden {
                model.show_message(Level::Info, "F5 shows the lesson again");
            }
        }
        _ => return false,
    }
    fit(model);
    true
}

/// Brings a demo back to its samples when F4 is pressed twice. Returns false for any other key.
fn restore_samples(model: &mut Model, key: Key) -> bool {
    let is_wanted = key.code == Code::F(4) && model.is_demo && !model.read_only() && model.lock.is_none();
    model.demo_reset = match model.demo_reset {
        running @ DemoReset::Running(_) => running,
        _ if !is_wanted => DemoReset::No,
        DemoReset::No => {
            model.show_message(
                Level::Warn,
                "press F4 again to remove everything from this demo and recreate its samples",
            );
            DemoReset::Asked
        }
        DemoReset::Asked => {
            let request_id = model.request_id();
            model.effects.push(Effect::Lesson(request_id, Request::Samples { before: reset(&model.cluster) }));
            model.show_message(Level::Info, "the samples are being created");
            DemoReset::Running(request_id)
        }
    };
    is_wanted
}

/// Types the keys that reach the current goal, or says that there is nothing to press.
fn show(model: &mut Model) {
    let Some(lesson_state) = &mut model.lesson_state else { return };
    let Some(steps) = lesson_state.goal().map(|goal| goal.show.clone()) else { return };
    if steps.is_empty() {
        return model.show_message(Level::Info, "this goal has no keys to demonstrate; its hint says what to do");
    }
    // An open page would take the keys.
    let asks_first = model.operation.as_ref().is_some_and(|page| page.asks_before_leaving());
    let pages = usize::from(model.overlay.is_some()) + usize::from(model.operation.is_some()) + usize::from(asks_first);
    lesson_state.typing = std::iter::repeat_n((key(Code::Esc), KEY_MS), pages).collect();
    for step in &steps {
        let keys = file::keys(step);
        let last = keys.len() - 1;
        let timed = keys.into_iter().enumerate().map(|(at, key)| (key, if at == last { KEY_MS } else { LETTER_MS }));
        lesson_state.typing.extend(timed);
    }
    lesson_state.typed_at_ms = model.now_ms;
}

/// Whether the demo is being emptied and filled. A second lesson would mix its commands with those of the first.
fn is_preparing(model: &Model) -> bool {
    let prepares = |lesson_state: &LessonState| match lesson_state.stage {
        LessonStage::Preparing(_) => true,
        LessonStage::CatchingUp(index) => model.cluster.index < index,
        _ => false,
    };
    matches!(model.demo_reset, DemoReset::Running(_)) || model.lesson_state.as_deref().is_some_and(prepares)
}

fn next(model: &mut Model) {
    if is_preparing(model) {
        return model.show_message(Level::Info, PREPARING);
    }
    let Some(lesson_state) = &model.lesson_state else { return };
    // The user has agreed already that lessons empty this demo.
    let is_agreed = lesson_state.stage != LessonStage::Confirming;
    let number = lesson_state.number.map_or(1, |number| number % LESSONS.len() + 1);
    if let Some(opened) = opened(number) {
        set_lesson(model, opened, LessonStage::Confirming);
        if is_agreed {
            begin(model);
        }
    }
}

/// Empties the demo, and creates the lesson's starting state.
fn begin(model: &mut Model) {
    if model.lock.is_some() {
        return model
            .show_message(Level::Warn, "the cluster is locked: unlock it first, or quit and start the lesson again");
    }
    if is_preparing(model) {
        return model.show_message(Level::Info, PREPARING);
    }
    let request_id = model.request_id();
    let Some(lesson_state) = &mut model.lesson_state else { return };
    let is_new = lesson_state.stage == LessonStage::Starting;
    lesson_state.stage = LessonStage::Preparing(request_id);
    // The index is known once the demo is prepared.
    lesson_state.earlier_index = u64::MAX;
    lesson_state.reached = 0;
    lesson_state.shows_hint = false;
    let lines = reset(&model.cluster).into_iter().chain(lesson_state.lesson.start.iter().cloned()).collect();
    let request = Request::Prepare { files: lesson_state.lesson.files.clone(), lines };
    model.effects.push(Effect::Lesson(request_id, request));
    if is_new {
        return;
    }
    // What was open belongs to the state that is being removed.
    model.overlay = None;
    model.operation = None;
    model.history = History::default();
    model.staged.clear();
    model.needs(Rebuild::Rows);
}

/// The commands that end all faults, and remove everything that lessons create.
fn reset(view: &ClusterView) -> Vec<Line> {
    let line = |outcome, words: Vec<&str>| Line { words: words.into_iter().map(str::to_owned).collect(), outcome };
    let mut lines = Vec::new();
    for node in view.nodes.values() {
        let name = node.hostname.as_str();
        let is_lost = view.lost_managers.contains_key(&node.id) || node.state() != NodeState::Ready;
        let has_disk_problem = view.managers.get(&node.id).is_some_and(|status| !status.troubles.is_empty());
        let ends = [("start", is_lost), ("thaw", is_lost), ("join", is_lost), ("free-disk", has_disk_problem)];
        // Only the right one of these is accepted.
        let ends = ends.into_iter().filter(|(_, applies)| *applies);
        lines.extend(ends.map(|(end, _)| line(Outcome::Any, vec!["demo", "fault", end, name])));
    }
    for node in view.nodes.values().filter(|node| node.availability() != Availability::Active) {
        lines.push(line(Outcome::Success, vec!["node", "update", "--availability", "active", &node.id]));
    }
    if let Some(cluster) = &view.cluster {
        let settings = [
            (cluster.autolock, "--autolock=false"),
            (cluster.heartbeat_ms != HEARTBEAT_MS, "--dispatcher-heartbeat=5s"),
        ];
        let changed = settings.into_iter().filter(|(is_changed, _)| *is_changed);
        lines.extend(changed.map(|(_, setting)| line(Outcome::Success, vec!["swarm", "update", setting])));
    }
    let operators = view.operators.values().filter(|operator| operator.name != WATCHER);
    let groups: [(&[&str], Vec<&str>); 5] = [
        (&["service", "rm"], view.services.keys().map(String::as_str).collect()),
        (&["secret", "rm"], view.secrets.keys().map(String::as_str).collect()),
        (&["source", "rm"], view.sources.values().map(sources::name).collect()),
        (&["operator", "rm", "--yes"], operators.map(|operator| operator.id.as_str()).collect()),
        (&["team", "rm"], wardroom_view::access::teams(view).iter().map(|team| team.name.as_str()).collect()),
    ];
    let groups = groups.into_iter().filter(|(_, ids)| !ids.is_empty());
    lines.extend(groups.map(|(command, ids)| line(Outcome::Success, [command, &ids].concat())));
    lines
}

/// The demo is prepared, or the lesson is recorded as finished.
pub fn prepared(model: &mut Model, request_id: RequestId, response: Result<u64, RequestError>) {
    if model.demo_reset == DemoReset::Running(request_id) {
        model.demo_reset = DemoReset::No;
        if response.is_ok() {
            model.show_message(Level::Good, "the samples have been restored");
        }
    }
    let waits =
        model.lesson_state.as_mut().filter(|lesson_state| lesson_state.stage == LessonStage::Preparing(request_id));
    match (waits, response) {
        (Some(lesson_state), Ok(index)) => {
            lesson_state.stage = LessonStage::CatchingUp(index);
            lesson_state.earlier_index = index;
        }
        (Some(lesson_state), Err(error)) => {
            lesson_state.stage = LessonStage::Failed(error.to_string());
            lesson_state.earlier_index = 0;
        }
        (None, Err(error)) => model.show_message(Level::Warn, error.to_string()),
        (None, Ok(_)) => {}
    }
    model.wants_frame(Dirty::Now);
}

/// Checks the current goal. Must be called after every message.
pub fn observe(model: &mut Model) {
    let Some(mut lesson_state) = model.lesson_state.take() else { return };
    let before = (lesson_state.stage.clone(), lesson_state.reached);
    let source = facts(model);
    let mut begins = false;
    match lesson_state.stage {
        LessonStage::Starting => begins = is_ready(model),
        LessonStage::CatchingUp(index) if model.cluster.index >= index && is_ready(model) => {
            lesson_state.lesson.goals.iter_mut().for_each(|goal| goal.begin(&source));
            lesson_state.stage = LessonStage::Running;
        }
        // A page takes no keys until its change has been answered, so the next goal could not be begun.
        LessonStage::Running if model.operation.as_ref().is_some_and(|page| page.sent.is_some()) => {}
        LessonStage::Running if model.link == Link::Live => {
            while lesson_state.goal().is_some_and(|goal| goal.until.holds(&source)) {
                lesson_state.reached += 1;
                lesson_state.shows_hint = false;
            }
            if lesson_state.reached == lesson_state.lesson.goals.len() {
                lesson_state.stage = LessonStage::Ended;
            }
        }
        _ => {}
    }
    let is_changed = before != (lesson_state.stage.clone(), lesson_state.reached);
    let name = lesson_state.number.and_then(|number| LESSONS.get(number - 1)).map(|(name, _)| (*name).to_owned());
    if let Some(name) = name.filter(|_| is_changed && lesson_state.stage == LessonStage::Ended)
        && model.finished_lessons.insert(name.clone())
    {
        let request_id = model.request_id();
        model.effects.push(Effect::Lesson(request_id, Request::Finish(name)));
    }
    model.lesson_state = Some(lesson_state);
    if begins {
        begin(model);
    }
    if is_changed || begins {
        model.wants_frame(Dirty::Now);
    }
}

/// Whether the demo has its leader and all its workers.
fn is_ready(model: &Model) -> bool {
    let view = &model.cluster;
    let mut workers = members::workers(view).peekable();
    model.link == Link::Live
        && Quorum::of(view).has_leader
        && workers.peek().is_some()
        && workers.all(|node| node.state() == NodeState::Ready)
}

/// Presses the next key, if it is time for it.
pub fn tick(model: &mut Model) {
    if model.next_lesson_key_ms().is_none_or(|at| at > model.now_ms) {
        return;
    }
    let waits = model.operation.as_ref().is_some_and(|page| page.planning.is_some() || page.sent.is_some());
    let Some(lesson_state) = &mut model.lesson_state else { return };
    if waits {
        lesson_state.typed_at_ms = model.now_ms + KEY_MS;
        return;
    }
    let Some((key, pause)) = lesson_state.typing.pop_front() else { return };
    lesson_state.typed_at_ms = model.now_ms + pause;
    let format = lesson_state.lesson.format;
    let context = keymap::context(model);
    let former = if format == Format::First { former_action(model, key) } else { None };
    match (former, keymap::binding(&model.options.keys, context, key).map(|binding| binding.action)) {
        (Some(action), _) => {
            model.overlay = None;
            actions::perform(model, action);
        }
        // In a lesson, enter goes to the very next field.
        (None, Some(Action::Accept)) if model.operation.as_ref().is_some_and(|page| page.page.form.takes_text()) => {
            operation::key(model, Some(Action::Next), key);
        }
        // A lesson types no text by mistake, and may have been written for a release that confirmed in more places.
        (None, Some(Action::Run)) if context == Context::Change => {
            if let Some(page) = &mut model.operation {
                page.last_key = LastKey::Other;
            }
            super::key(model, key);
        }
        (None, _) => super::key(model, key),
    }
    rebuild_rows(model);
}

/// What the key did here in earlier versions, if that was something else.
fn former_action(model: &Model, key: Key) -> Option<Action> {
    match keymap::context(model) {
        Context::List(list) => keymap::former::action(list, key),
        Context::Menu => {
            let offers = keymap::menu(model);
            let is_offered = |action| offers.iter().any(|offer| offer.binding.action == action);
            keymap::former::menu_entry(keymap::movement_list(model), key, is_offered)
        }
        _ => None,
    }
}

/// Gives the screens the columns that the lesson leaves.
pub fn fit(model: &mut Model) {
    let Size { width, height } = model.terminal;
    let is_at_side = model.shown_lesson().is_some() && width >= LESSON_AT_SIDE_FROM;
    model.size = Size::new(if is_at_side { width - LESSON_WIDTH } else { width }, height);
    model.needs(Rebuild::Rows);
    model.wants_frame(Dirty::Now);
}
