//! Applies a message to the model, and returns the effects to execute. Each submodule handles one screen or overlay.

mod actions;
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
mod rapid_keys;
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

/// Keys that arrive within this time after a bracketed paste are dropped. If the pasted text itself contains the
/// end-of-paste marker, the rest of it arrives as key presses, which must not run as commands.
const PASTE_WINDOW_MS: i64 = 100;

/// After each cluster event, an open page checks whether the objects that it applies to have changed. With more objects
/// than this, that is too slow, and the check waits until the user confirms.
const SUBJECTS_FOLLOWED_MAX: usize = 100;

/// The version number with which a request asks for the current version of a secret or config.
const CURRENT_VERSION: u32 = 0;

/// Applies one message at the time `now_ms`, in Unix milliseconds.
pub fn update(model: &mut Model, now_ms: i64, msg: Msg) -> Vec<Effect> {
    model.now_ms = now_ms;
    dispatch(model, msg);
    navigation::select_created(model);
    lesson::check_progress(model);
    // Logs, older audit records and config texts are fetched only while a screen needs them. Any message may have
    // switched the screen, so check what is needed now.
    logs::sync_stream(model);
    records::sync(model);
    config_text::sync(model);
    std::mem::take(&mut model.effects)
}

/// Stores the layout of the frame that was just drawn from this model. It causes no effect and requests no frame.
pub fn store_geometry(model: &mut Model, geometry: Geometry) {
    model.tab_areas = geometry.tabs;
    model.machine_areas = geometry.machines;
    model.task_areas = geometry.tasks;
    for (id, viewport) in geometry.viewports {
        model.list_mut(id).viewport = viewport;
    }
    if let Some(Overlay::Page(page)) = &mut model.overlay
        && let Some(height) = geometry.text_page_height
    {
        page.height = height;
    }
    if let Some(page) = &mut model.operation
        && let Some(max_top) = geometry.plan_max_top
    {
        page.max_top = max_top;
    }
}

fn dispatch(model: &mut Model, msg: Msg) {
    model.has_had_input |= matches!(msg, Msg::Key(_) | Msg::RapidKeys(_) | Msg::Mouse(_));
    match msg {
        Msg::Key(key) => handle_user_key(model, key),
        Msg::RapidKeys(keys) => {
            if !drop_if_rest_of_paste(model) {
                model.request_frame(Dirty::Now);
                rapid_keys::handle(model, &keys);
            }
        }
        Msg::Paste(text) => {
            // If the text contains the end-of-paste marker, the rest of it follows as keys, which must not act.
            model.drop_keys_until_ms = model.now_ms.saturating_add(PASTE_WINDOW_MS);
            handle_paste(model, text);
        }
        Msg::Mouse(event) => mouse::handle(model, event),
        Msg::Resize(size) => {
            model.terminal = size;
            lesson::fit_screen(model);
            model.request_frame(Dirty::Now);
            // Redraw even if the size is unchanged. The terminal may have shrunk and grown back before we read its
            // size, and lost part of its contents in between.
            model.effects.push(Effect::Redraw);
        }
        Msg::Resumed => {
            model.request_frame(Dirty::Now);
            model.effects.push(Effect::Redraw);
        }
        Msg::Feed(event) => {
            let basis = operation::PlanBasis::of(model);
            feed::apply(model, *event);
            if operation::PlanBasis::of(model).outdates(basis) {
                operation::replan(model);
            }
            // For a page with many objects, this check is too slow to run on each event. It then runs on confirmation.
            if model.operation.as_ref().is_some_and(|state| state.page.subjects.len() <= SUBJECTS_FOLLOWED_MAX) {
                operation::reload_if_subject_changed(model);
            }
        }
        Msg::Response(request_id, response) => feed::on_response(model, request_id, response),
        Msg::JobFinished(request_id, transcripts) => operation::on_job_finished(model, request_id, transcripts),
        Msg::PathLookedUp(request_id, info) => operation::paths::on_lookup_result(model, request_id, info),
        Msg::Edited(response) => edit::on_editor_closed(model, response),
        Msg::Tick => tick(model),
        Msg::Progress(request_id, text) => operation::show_progress(model, request_id, text),
        Msg::LogLines(request_id, lines) => logs::append(model, request_id, lines),
        Msg::LogsEnded(request_id, result) => logs::on_stream_ended(model, request_id, result),
        Msg::Lesson(request_id, response) => lesson::on_response(model, request_id, response),
    }
}

/// Updates everything that depends on the time: ages, countdowns, timeouts and animations.
fn tick(model: &mut Model) {
    catch_up::accept_older_view(model);

    model.motions.tick(model.now_ms);
    reveal::tick(model);
    lock::tick(model);
    secret_pages::tick(model);
    model.refresh_states();
    model.refresh_progress();
    lesson::tick(model);
    // The rows show ages, so they need a rebuild just as if the cluster had changed.
    model.cluster_changed = true;
    model.request_frame(Dirty::Background);
}

/// Handles a key that the user has pressed. The keys that control a lesson take precedence.
fn handle_user_key(model: &mut Model, key: Key) {
    if drop_if_rest_of_paste(model) {
        return;
    }
    let is_lesson_key = lesson::handle_key(model, key);
    if !is_lesson_key {
        handle_key(model, key);
    }
}

/// Handles a key, whether it comes from the user, from a click or from a lesson's demonstration.
fn handle_key(model: &mut Model, key: Key) {
    if drop_if_rest_of_paste(model) {
        return;
    }
    model.request_frame(Dirty::Now);
    // Bring the rows up to date first, so that the key acts on the right one. Letters typed into a prompt skip this:
    // during fast typing, one rebuild for the next frame is enough.
    if !is_letter_for_input_line(model, key) {
        // While a filter is being typed, only the first screenful of matches is found. The key may need all of them.
        model.finish_search();
        rebuild_rows(model);
    }

    // Quitting takes ctrl-c twice in a row, so any key in between cancels the first press.
    let was_quit_armed = std::mem::take(&mut model.quit_armed);
    if let Some(action) = keymap::fixed_action(key) {
        return perform_global_action(model, action, was_quit_armed);
    }
    if is_terminal_too_small(model) {
        return;
    }

    dispatch_key(model, key);
    // This is checked again, because the key may have opened or closed a prompt.
    if !is_letter_for_input_line(model, key) {
        rebuild_rows(model);
    }
}

/// Passes a key to the page, overlay or list that has the focus.
fn dispatch_key(model: &mut Model, key: Key) {
    let context = keymap::current_context(model);
    let binding = keymap::find_binding(&model.options.keys, context, key);
    let action = binding.map(|binding| binding.action);

    // The digits switch between the main screens. Let them work on top of an open page, too, unless the page takes
    // digits as input or closing it would lose something.
    if action.is_none()
        && let Some(index) = main_screen_of_key(model, key)
        && can_digit_close_page(model)
    {
        model.operation = None;
        return navigation::show_main_screen(model, index);
    }

    match context {
        Context::Menu => menu::handle_key(model, action, key),
        Context::Prompt => command::handle_key(model, action, key),
        Context::Text => text_pages::handle_key(model, action),
        Context::Columns => columns::handle_key(model, action),
        Context::Reveal => reveal::handle_key(model, action),
        Context::Lock => lock::handle_key(model, action, key),
        Context::Operation => operation::handle_key(model, action, key),
        Context::List(_) => match binding {
            Some(binding) if binding.writes && model.is_read_only() => model.warn_read_only(),
            Some(binding) => actions::perform(model, binding.action),
            None => actions::handle_unbound_key(model, key),
        },
    }
}

fn is_letter_for_input_line(model: &Model, key: Key) -> bool {
    keymap::current_context(model) == Context::Prompt && key.typed_char().is_some()
}

/// Returns the action that a key has in the current context.
fn bound_action(model: &Model, key: Key) -> Option<Action> {
    keymap::find_binding(&model.options.keys, keymap::current_context(model), key).map(|binding| binding.action)
}

/// Returns the index of the main screen that this key would open if no page or overlay were open.
fn main_screen_of_key(model: &Model, key: Key) -> Option<usize> {
    let binding = keymap::find_binding(&model.options.keys, Context::List(model.focused_list()), key)?;
    if let Action::Tab(index) = binding.action { Some(index) } else { None }
}

/// Whether a digit key may close the open page or overlay and switch screens: it takes no digits as input, and nothing
/// would be lost by closing it.
fn can_digit_close_page(model: &Model) -> bool {
    if model.lock.is_some() {
        return false;
    }
    match &model.overlay {
        Some(Overlay::Page(page)) => page.search_input.is_none(),
        // Do not close the page while it shows a new runner's token, because that token cannot be shown again.
        Some(Overlay::Reveal(reveal)) => {
            let is_revealed = reveal.until_ms().is_some();
            !(is_revealed && reveal.kind == RevealKind::RunnerToken)
        }
        Some(Overlay::Columns(_)) => true,
        Some(Overlay::Command(_) | Overlay::Filter(..) | Overlay::Menu(_)) => false,
        None => model.operation.as_deref().is_some_and(is_idle_without_input),
    }
}

/// Whether closing this operation's page would lose nothing: it has nothing to type into, it carries no edits from the
/// editor or the grant matrix, and its change is not running.
fn is_idle_without_input(state: &OperationPage) -> bool {
    state.page.form.fields.is_empty()
        && state.page.console_change.is_none()
        && !state.takes_text()
        && state.running_job.is_none()
}

fn is_terminal_too_small(model: &Model) -> bool {
    model.size.width < MIN_TERMINAL_SIZE.width || model.size.height < MIN_TERMINAL_SIZE.height
}

/// Returns true if the current key must be dropped, because it follows a paste so closely that it is probably the rest
/// of the pasted text. Each dropped key extends that time window, so that a long remainder is dropped completely.
fn drop_if_rest_of_paste(model: &mut Model) -> bool {
    // If the clock was set back, the deadline could be far in the future. The second condition keeps that from blocking
    // the keyboard.
    let is_in_window =
        model.now_ms < model.drop_keys_until_ms && model.drop_keys_until_ms - model.now_ms <= PASTE_WINDOW_MS;
    if is_in_window {
        model.drop_keys_until_ms = model.now_ms.saturating_add(PASTE_WINDOW_MS);
    }
    is_in_window
}

/// Passes pasted text to the field that has the focus.
fn handle_paste(model: &mut Model, mut text: Confidential) {
    model.request_frame(Dirty::Now);
    if is_terminal_too_small(model) {
        return;
    }
    match keymap::current_context(model) {
        Context::Prompt => command::paste(model, &to_zeroizing_string(&text)),
        Context::Lock => lock::paste(model, text.take()),
        Context::Operation => operation::paste(model, &to_zeroizing_string(&text)),
        _ => model.show_message(Level::Info, "there is no field to paste into"),
    }
}

fn to_zeroizing_string(text: &Confidential) -> Zeroizing<String> {
    Zeroizing::new(String::from_utf8_lossy(&text.bytes).into_owned())
}

/// Handles the keys that work everywhere: suspend, quit and redraw. Quitting takes two presses in a row, and
/// `was_quit_armed` is true if the previous key was the first of them.
fn perform_global_action(model: &mut Model, action: Action, was_quit_armed: bool) {
    match action {
        Action::Suspend if model.options.hosts_cluster => {
            let text = "ctrl-z would also stop the managers, which run in this process. Open another terminal instead";
            model.show_message(Level::Warn, text);
        }
        Action::Suspend => {
            // Wipe all secret text, so that another person at the terminal cannot find it.
            if let Some(page) = &mut model.operation {
                page.wipe();
            }
            reveal::hide(model);
            lock::wipe_input(model);
            model.effects.push(Effect::Suspend);
        }
        Action::Quit if was_quit_armed => model.effects.push(Effect::Quit),
        Action::Quit => {
            reveal::hide(model);
            model.overlay = None;
            model.quit_armed = true;
            let warning = match model.staged.len() {
                0 => String::new(),
                count => format!("; unapplied changes in the matrix ({count}) will be lost"),
            };
            model.show_message(Level::Info, format!("press ctrl-c again to quit{warning}"));
        }
        Action::Redraw => model.effects.push(Effect::Redraw),
        _ => {}
    }
}
