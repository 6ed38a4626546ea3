//! Applies a message to the model, and returns the effects to execute. Each submodule handles one screen or overlay.

mod actions;
mod burst;
mod catch_up;
mod columns;
mod command;
mod edit;
mod feed;
mod grants;
mod lock;
mod logs;
mod mouse;
mod navigation;
mod open_operation;
mod operation;
mod reveal;
mod secret_pages;
mod suggestions;
mod text_pages;

use wardroom_api::v1::Confidential;
use zeroize::Zeroizing;

use crate::input::Key;
use crate::keymap::{self, Action, Context};
use crate::lesson;
use crate::model::{Dirty, Level, MIN_TERMINAL_SIZE, Model};
use crate::msg::{Effect, Msg};
use crate::screens::selection;

/// Keys that follow a paste within this time belong to the paste. The terminal ends a paste early if the text contains
/// the end marker.
const PASTE_WINDOW_MS: i64 = 100;

/// Applies one message at the time `now_ms`, in Unix milliseconds.
pub fn update(model: &mut Model, now_ms: i64, msg: Msg) -> Vec<Effect> {
    model.now_ms = now_ms;
    take(model, msg);
    lesson::observe(model);
    // Any message may have changed the screen, and logs are read only while their screen is shown.
    logs::sync_stream(model);
    std::mem::take(&mut model.effects)
}

fn take(model: &mut Model, msg: Msg) {
    match msg {
        Msg::Key(key) => pressed(model, key),
        Msg::Burst(_) if swallowed(model) => {}
        Msg::Burst(keys) => {
            model.wants_frame(Dirty::Now);
            burst::take(model, &keys);
        }
        Msg::Paste(pasted) => {
            model.swallow_until_ms = model.now_ms.saturating_add(PASTE_WINDOW_MS);
            paste(model, pasted);
        }
        Msg::Mouse(event) => mouse::take(model, event),
        Msg::Resize(width, height) => {
            model.terminal = (width, height);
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
        Msg::Feed(event) => feed::take_in(model, *event),
        Msg::Answered(ticket, answer) => feed::answered(model, ticket, answer),
        Msg::FileRead(ticket, read) => operation::file_read(model, ticket, read),
        Msg::Edited(answer) => edit::edited(model, answer),
        Msg::Tick => tick(model),
        Msg::Progress(ticket, text) => operation::progress(model, ticket, text),
        Msg::Logged(ticket, lines) => logs::take_in(model, ticket, lines),
        Msg::LogsEnded(ticket, how) => logs::ended(model, ticket, how),
        Msg::Lesson(ticket, answer) => lesson::prepared(model, ticket, answer),
    }
}

/// Updates ages, countdowns and waits.
fn tick(model: &mut Model) {
    catch_up::accept_older_view(model);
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
        model.rebuild_rows();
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
    match context {
        Context::Line => command::key(model, action, key),
        Context::Text => text_pages::key(model, action),
        Context::Columns => columns::key(model, action),
        Context::Shown => reveal::key(model, action),
        Context::Lock => lock::key(model, action, key),
        Context::Change => operation::key(model, action, key),
        Context::List(_) if binding.is_some_and(|binding| binding.writes) && model.read_only() => model.say_read_only(),
        Context::List(_) => match action {
            Some(action) => actions::perform(model, action),
            None => actions::unknown(model, key),
        },
    }
    if !types(model) {
        model.rebuild_rows();
    }
}

fn is_tiny(model: &Model) -> bool {
    model.size.0 < MIN_TERMINAL_SIZE.0 || model.size.1 < MIN_TERMINAL_SIZE.1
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
        _ => model.say(Level::Info, "there is no field to paste into"),
    }
}

/// Handles the actions that mean the same in every context.
fn always(model: &mut Model, action: Action, armed: bool) {
    match action {
        Action::Suspend if model.options.is_own => {
            let text = "ctrl-z would also stop the managers, which run in this program. Open another terminal instead";
            model.say(Level::Warn, text);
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
                count => format!("; {count} marked in the matrix and not sent will be lost"),
            };
            model.say(Level::Info, format!("press ctrl-c again to quit{lost}"));
        }
        _ => model.effects.push(Effect::Redraw),
    }
}
