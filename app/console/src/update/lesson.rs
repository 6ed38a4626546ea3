//! Follows a lesson: prepares the demo, checks the goals after every message, and types the keys of a goal on request.

use std::collections::BTreeSet;

use ratatui::layout::Size;
use wardroom_api::ClusterView;
use wardroom_api::v1::{Availability, NodeState, Role};
use wardroom_view::managers::Quorum;
use wardroom_view::{members, sources};

use super::operation;
use super::{actions, rebuild_rows};
use crate::effect::{Effect, Ticket};
use crate::input::{Code, Key, key};
use crate::keymap::{self, Action, Context};
use crate::lesson::file::{self, Format, Line, Outcome};
use crate::lesson::{LESSONS, Opened, Request, RequestError, WATCHER, next_after, numbered, route, table};
use crate::model::coach::{Coach, DemoReset, LessonStage};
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
        set_coach(model, opened, LessonStage::Starting);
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
            model.coach = None;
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
    set_coach(model, opened, LessonStage::Confirming);
    fit(model);
}

fn list(model: &mut Model) {
    let table = table(&model.finished_lessons).render();
    let text = format!("{table}\n{}\nType :learn and a number to open a lesson.", route());
    model.overlay = Some(Overlay::Page(TextPage::new("Lessons", text.lines().map(Text::from).collect())));
}

fn set_coach(model: &mut Model, mut opened: Opened, stage: LessonStage) {
    keymap::former::translate(&mut opened.lesson);
    model.coach = Some(Box::new(Coach::new(opened, stage)));
}

fn opened(number: usize) -> Option<Opened> {
    numbered(number).map(|lesson| Opened { lesson, number: Some(number) })
}

/// Applies a key that the user has pressed. Returns false if it is none of the coach's.
pub fn pressed(model: &mut Model, key: Key) -> bool {
    let Some(coach) = &mut model.coach else { return restore_samples(model, key) };
    // The user goes on alone.
    coach.typing.clear();
    let Code::F(number) = key.code else { return false };
    match number {
        1 => coach.shows_hint = !coach.shows_hint,
        2 => show(model),
        3 => next(model),
        4 => begin(model),
        5 => {
            coach.is_hidden = !coach.is_hidden;
            if coach.is_hidden {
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
            let ticket = model.ticket();
            model.effects.push(Effect::Lesson(ticket, Request::Samples { before: reset(&model.cluster) }));
            model.show_message(Level::Info, "the samples are being created");
            DemoReset::Running(ticket)
        }
    };
    is_wanted
}

/// Types the keys that reach the current goal, or says that there is nothing to press.
fn show(model: &mut Model) {
    let Some(coach) = &mut model.coach else { return };
    let Some(steps) = coach.goal().map(|goal| goal.show.clone()) else { return };
    if steps.is_empty() {
        return model.show_message(Level::Info, "this goal has no keys to demonstrate; its hint says what to do");
    }
    // An open page would take the keys.
    let asks_first = model.operation.as_ref().is_some_and(|page| page.asks_before_leaving());
    let pages = usize::from(model.overlay.is_some()) + usize::from(model.operation.is_some()) + usize::from(asks_first);
    coach.typing = std::iter::repeat_n((key(Code::Esc), KEY_MS), pages).collect();
    for step in &steps {
        let keys = file::keys(step);
        let last = keys.len() - 1;
        let timed = keys.into_iter().enumerate().map(|(at, key)| (key, if at == last { KEY_MS } else { LETTER_MS }));
        coach.typing.extend(timed);
    }
    coach.typed_at_ms = model.now_ms;
}

/// Whether the demo is being emptied and filled. A second lesson would mix its commands with those of the first.
fn is_preparing(model: &Model) -> bool {
    let prepares = |coach: &Coach| match coach.stage {
        LessonStage::Preparing(_) => true,
        LessonStage::CatchingUp(index) => model.cluster.index < index,
        _ => false,
    };
    matches!(model.demo_reset, DemoReset::Running(_)) || model.coach.as_deref().is_some_and(prepares)
}

fn next(model: &mut Model) {
    if is_preparing(model) {
        return model.show_message(Level::Info, PREPARING);
    }
    let Some(coach) = &model.coach else { return };
    // The user has agreed already that lessons empty this demo.
    let is_agreed = coach.stage != LessonStage::Confirming;
    let number = coach.number.map_or(1, |number| number % LESSONS.len() + 1);
    if let Some(opened) = opened(number) {
        set_coach(model, opened, LessonStage::Confirming);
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
    let ticket = model.ticket();
    let Some(coach) = &mut model.coach else { return };
    let is_new = coach.stage == LessonStage::Starting;
    coach.stage = LessonStage::Preparing(ticket);
    // The index is known once the demo is prepared.
    coach.earlier_index = u64::MAX;
    coach.reached = 0;
    coach.shows_hint = false;
    let lines = reset(&model.cluster).into_iter().chain(coach.lesson.start.iter().cloned()).collect();
    let request = Request::Prepare { files: coach.lesson.files.clone(), lines };
    model.effects.push(Effect::Lesson(ticket, request));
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
pub fn prepared(model: &mut Model, ticket: Ticket, response: Result<u64, RequestError>) {
    if model.demo_reset == DemoReset::Running(ticket) {
        model.demo_reset = DemoReset::No;
        if response.is_ok() {
            model.show_message(Level::Good, "the samples have been restored");
        }
    }
    let waits = model.coach.as_mut().filter(|coach| coach.stage == LessonStage::Preparing(ticket));
    match (waits, response) {
        (Some(coach), Ok(index)) => {
            coach.stage = LessonStage::CatchingUp(index);
            coach.earlier_index = index;
        }
        (Some(coach), Err(error)) => {
            coach.stage = LessonStage::Failed(error.to_string());
            coach.earlier_index = 0;
        }
        (None, Err(error)) => model.show_message(Level::Warn, error.to_string()),
        (None, Ok(_)) => {}
    }
    model.wants_frame(Dirty::Now);
}

/// Checks the current goal. Must be called after every message.
pub fn observe(model: &mut Model) {
    let Some(mut coach) = model.coach.take() else { return };
    let before = (coach.stage.clone(), coach.reached);
    let source = facts(model);
    let mut begins = false;
    match coach.stage {
        LessonStage::Starting => begins = is_ready(model),
        LessonStage::CatchingUp(index) if model.cluster.index >= index && is_ready(model) => {
            coach.lesson.goals.iter_mut().for_each(|goal| goal.begin(&source));
            coach.stage = LessonStage::Running;
        }
        // A page takes no keys until its change has been answered, so the next goal could not be begun.
        LessonStage::Running if model.operation.as_ref().is_some_and(|page| page.sent.is_some()) => {}
        LessonStage::Running if model.link == Link::Live => {
            while coach.goal().is_some_and(|goal| goal.until.holds(&source)) {
                coach.reached += 1;
                coach.shows_hint = false;
            }
            if coach.reached == coach.lesson.goals.len() {
                coach.stage = LessonStage::Ended;
            }
        }
        _ => {}
    }
    let is_changed = before != (coach.stage.clone(), coach.reached);
    let name = coach.number.and_then(|number| LESSONS.get(number - 1)).map(|(name, _)| (*name).to_owned());
    if let Some(name) = name.filter(|_| is_changed && coach.stage == LessonStage::Ended)
        && model.finished_lessons.insert(name.clone())
    {
        let ticket = model.ticket();
        model.effects.push(Effect::Lesson(ticket, Request::Finish(name)));
    }
    model.coach = Some(coach);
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
    if model.next_coach_key_ms().is_none_or(|at| at > model.now_ms) {
        return;
    }
    let waits = model.operation.as_ref().is_some_and(|page| page.planning.is_some() || page.sent.is_some());
    let Some(coach) = &mut model.coach else { return };
    if waits {
        coach.typed_at_ms = model.now_ms + KEY_MS;
        return;
    }
    let Some((key, pause)) = coach.typing.pop_front() else { return };
    coach.typed_at_ms = model.now_ms + pause;
    let format = coach.lesson.format;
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
    let is_at_side = model.shown_coach().is_some() && width >= LESSON_AT_SIDE_FROM;
    model.size = Size::new(if is_at_side { width - LESSON_WIDTH } else { width }, height);
    model.needs(Rebuild::Rows);
    model.wants_frame(Dirty::Now);
}
