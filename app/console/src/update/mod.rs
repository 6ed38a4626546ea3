//! Applies a message to the model, and returns the effects to execute. Each submodule handles one screen or overlay.

mod actions;
mod burst;
mod columns;
mod command;
mod config_text;
mod feed;
mod help;
pub mod lesson;
mod lock;
mod logs;
mod map;
mod menu;
mod mouse;
mod navigation;
mod operation;
mod rebuild;
mod reveal;
mod text_pages;

use wardroom_api::v1::Confidential;
use zeroize::Zeroizing;

use crate::effect::Effect;
use crate::input::Key;
use crate::keymap::{self, Action, Context};
use crate::model::geometry::Geometry;
use crate::model::size::MIN_TERMINAL_SIZE;
use crate::model::{Dirty, Level, Model, OperationPage, Overlay, RevealKind};
use crate::msg::Msg;
use feed::{catch_up, records, secret_pages};
use operation::edit;
pub use rebuild::rebuild_rows;

/// Keys that follow a paste within this time belong to the paste. The terminal ends a paste early if the text contains
/// the end marker.
const PASTE_WINDOW_MS: i64 = 100;

const SUBJECTS_FOLLOWED_MAX: usize = 100;

/// Applies one message at the time `now_ms`, in Unix milliseconds.
pub fn update(model: &mut Model, now_ms: i64, msg: Msg) -> Vec<Effect> {
    model.now_ms = now_ms;
    dispatch(model, msg);
    navigation::select_created(model);
    lesson::observe(model);
    // Any message may have changed the screen, and these are read only for a screen that shows them.
    logs::sync_stream(model);
    records::sync(model);
    config_text::sync(model);
    std::mem::take(&mut model.effects)
}

/// Stores what a frame has found out. Must be called with the model that was drawn. Causes no effect and no frame.
pub fn store_geometry(model: &mut Model, geometry: Geometry) {
    model.tab_places = geometry.tabs;
    model.machine_places = geometry.machines;
    for (id, viewport) in geometry.viewports {
        model.list_mut(id).viewport = viewport;
    }
    if let (Some(Overlay::Page(page)), Some(height)) = (&mut model.overlay, geometry.text_page_height) {
        page.height = height;
    }
    if let (Some(page), Some(last_top)) = (&mut model.operation, geometry.plan_last_top) {
        page.last_top = last_top;
    }
}

fn dispatch(model: &mut Model, msg: Msg) {
    model.has_had_input |= matches!(msg, Msg::Key(_) | Msg::Burst(_) | Msg::Mouse(_));
    match msg {
        Msg::Key(key) => pressed(model, key),
        Msg::Burst(_) if swallowed(model) => {}
        Msg::Burst(keys) => {
            model.wants_frame(Dirty::Now);
            burst::handle(model, &keys);
        }
        Msg::Paste(pasted) => {
            model.swallow_until_ms = model.now_ms.saturating_add(PASTE_WINDOW_MS);
            paste(model, pasted);
        }
        Msg::Mouse(event) => mouse::handle(model, event),
        Msg::Resize(size) => {
            model.terminal = size;
            lesson::fit(model);
            model.wants_frame(Dirty::Now);
            // Redraw even if the size is the same: sizes in between, which were too short to be noticed here, have cut
            // the screen.
            model.effects.push(Effect::Redraw);
        }
        Msg::Resumed => {
            model.wants_frame(Dirty::Now);
            model.effects.push(Effect::Redraw);
        }
        Msg::Feed(event) => {
            feed::apply(model, *event);
            // Thousands of marked objects are compared only when the change is confirmed.
            if model.operation.as_ref().is_some_and(|page| page.page.subjects.len() <= SUBJECTS_FOLLOWED_MAX) {
                operation::follow_subjects(model);
            }
        }
        Msg::Response(request_id, response) => feed::on_response(model, request_id, response),
        Msg::Ran(request_id, transcripts) => operation::ran(model, request_id, transcripts),
        Msg::PathSeen(request_id, facts) => operation::paths::seen(model, request_id, facts),
        Msg::Edited(response) => edit::edited(model, response),
        Msg::Tick => tick(model),
        Msg::Progress(request_id, text) => operation::progress(model, request_id, text),
        Msg::Logged(request_id, lines) => logs::append(model, request_id, lines),
        Msg::LogsEnded(request_id, how) => logs::ended(model, request_id, how),
        Msg::Lesson(request_id, response) => lesson::prepared(model, request_id, response),
    }
}

/// Updates ages, countdowns and waits.
fn tick(model: &mut Model) {
    catch_up::accept_older_view(model);

    model.motions.tick(model.now_ms);
    reveal::tick(model);
    lock::tick(model);
    secret_pages::tick(model);
    model.refresh_states();
    model.refresh_progress();
    lesson::tick(model);
    model.cluster_moved = true;
    model.wants_frame(Dirty::Background);
}

/// Handles a key of the user. The keys of a lesson come first.
fn pressed(model: &mut Model, key: Key) {
    if swallowed(model) || !lesson::pressed(model, key) {
        self::key(model, key);
    }
}

pub fn key(model: &mut Model, key: Key) {
    if swallowed(model) {
        return;
    }
    model.wants_frame(Dirty::Now);
    // The letters of a line are applied together: the next frame builds the rows once.
    let types = |model: &Model| keymap::context(model) == Context::Line && key.typed().is_some();
    if !types(model) {
        model.finish_search();
        rebuild_rows(model);
    }
    let armed = std::mem::take(&mut model.quit_armed);
    if let Some(action) = keymap::always(key) {
        return always(model, action, armed);
    }
    // Ignore keys while the terminal is too small to show anything.
    if is_tiny(model) {
        return;
    }
    let context = keymap::context(model);
    let binding = keymap::binding(&model.options.keys, context, key);
    let action = binding.map(|binding| binding.action);
    if let Some(tab) = screen_behind_page(model, key).filter(|_| action.is_none()) {
        model.operation = None;
        navigation::tab(model, tab);
        return rebuild_rows(model);
    }
    match context {
        Context::Menu => menu::key(model, action, key),
        Context::Line => command::key(model, action, key),
        Context::Text => text_pages::key(model, action),
        Context::Columns => columns::key(model, action),
        Context::Shown => reveal::key(model, action),
        Context::Lock => lock::key(model, action, key),
        Context::Change => operation::key(model, action, key),
        Context::List(_) if binding.is_some_and(|binding| binding.writes) && model.read_only() => {
            model.warn_read_only();
        }
        Context::List(_) => match action {
            Some(action) => actions::perform(model, action),
            None => actions::unknown(model, key),
        },
    }
    if !types(model) {
        rebuild_rows(model);
    }
}

/// The screen of a digit that is pressed on a page which has no use for digits, and no input that would be lost.
fn screen_behind_page(model: &Model, key: Key) -> Option<usize> {
    let is_blank = |page: &OperationPage| {
        page.page.form.fields.is_empty()
            && page.page.console_change.is_none()
            && !page.takes_text()
            && page.sent.is_none()
    };
    let may_leave = match &model.overlay {
        Some(Overlay::Page(page)) => page.typed.is_none(),
        Some(Overlay::Shown(shown)) => shown.what != RevealKind::RunnerToken || shown.until_ms().is_none(),
        Some(overlay) => matches!(overlay, Overlay::Columns(_)),
        None => model.operation.as_deref().is_some_and(is_blank),
    };
    match keymap::binding(&model.options.keys, Context::List(model.focused()), key)?.action {
        Action::Tab(tab) if may_leave && model.lock.is_none() => Some(tab),
        _ => None,
    }
}

fn is_tiny(model: &Model) -> bool {
    model.size.width < MIN_TERMINAL_SIZE.width || model.size.height < MIN_TERMINAL_SIZE.height
}

/// Each dropped key extends the window, so that the rest of a long paste is dropped completely.
fn swallowed(model: &mut Model) -> bool {
    let inside = model.now_ms < model.swallow_until_ms && model.swallow_until_ms - model.now_ms <= PASTE_WINDOW_MS;
    if inside {
        model.swallow_until_ms = model.now_ms.saturating_add(PASTE_WINDOW_MS);
    }
    inside
}

fn paste(model: &mut Model, mut pasted: Confidential) {
    model.wants_frame(Dirty::Now);
    let text = |pasted: &Confidential| Zeroizing::new(String::from_utf8_lossy(&pasted.bytes).into_owned());
    match keymap::context(model) {
        _ if is_tiny(model) => {}
        Context::Line => command::paste(model, &text(&pasted)),
        Context::Lock => lock::paste(model, pasted.take()),
        Context::Change => operation::paste(model, &text(&pasted)),
        _ => model.show_message(Level::Info, "there is no field to paste into"),
    }
}

/// Handles the actions that mean the same in every context.
fn always(model: &mut Model, action: Action, armed: bool) {
    match action {
        Action::Suspend if model.options.is_own => {
            let text = "ctrl-z would also stop the managers, which run in this process. Open another terminal instead";
            model.show_message(Level::Warn, text);
        }
        Action::Suspend => {
            // Wipe the value, so that another person at the terminal cannot find it.
            if let Some(page) = &mut model.operation {
                page.wipe();
            }
            reveal::hide(model);
            lock::wipe(model);
            model.effects.push(Effect::Suspend);
        }
        Action::Quit if armed => model.effects.push(Effect::Quit),
        Action::Quit => {
            reveal::hide(model);
            model.overlay = None;
            model.quit_armed = true;
            let lost = match model.staged.len() {
                0 => String::new(),
                count => format!("; unapplied changes in the matrix ({count}) will be lost"),
            };
            model.show_message(Level::Info, format!("press ctrl-c again to quit{lost}"));
        }
        _ => model.effects.push(Effect::Redraw),
    }
}
