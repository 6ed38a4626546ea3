//! Shows the cluster live in a full-screen terminal console, and lets operators change it.
//!
//! ```text
//! keys, mouse, signals --+-> Msg -> update -> Effect -> runtime -> calls, files, editor --+
//! watch stream ----------+           |   ^                                                |
//!                        |           v   +-- Geometry --+                                 |
//!                        |         Model -> rows -> screens -> frame                      |
//!                        +----------------------------------------------------------------+
//! ```
//!
//! Each part imports only parts below it in this list. Only `runtime`, `settings`, `toml_file` and `lesson::prepare` do
//! I/O.
//!
//! | part | what it does |
//! |---|---|
//! | `runtime/` | the event loop, the terminal, the watch stream, and the execution of effects |
//! | `settings` | reads `config.toml` |
//! | `update/` | applies a message to the model, and builds its rows again |
//! | `screens/` | draws the model |
//! | `keymap/` | finds the action of a key, and decides which actions are offered |
//! | `rows/` | the description of each list: columns, rows, filter, details and actions |
//! | `msg`, `model/`, `effect` | what `update` receives, changes and returns |
//! | `options` | what the console is started with |
//! | `lesson/` | lesson files, and their conditions |
//! | `operations/` | the page of each change: its form, command lines, plan and progress |
//! | `widgets/`, `input/`, `theme`, `toml_file` | text, tables and the canvas; keys and fields; colours; users' files |
#![allow(unreachable_pub)] // `pub` means "for the other modules"; the list below tells what other crates use

mod effect;
mod input;
pub mod keymap;
pub mod lesson;
mod model;
mod msg;
mod operations;
mod options;
mod rows;
mod runtime;
mod screens;
pub mod settings;
pub mod theme;
mod toml_file;
mod update;
mod widgets;

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::io;

use crossterm::event::EventStream;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, Stream, StreamExt};
use tokio::sync::mpsc;
use wardroom_api::Client;
use wardroom_commands::arguments::Background;

use model::Model;
use msg::Msg;
pub use options::{OperatorIdentity, TuiOptions};
pub use runtime::Exit;
use runtime::effects::EffectExecutor;
use runtime::event_loop::{EventLoop, now_ms};
use runtime::events::{self, Signals};
use runtime::feed;
use runtime::terminal::{self, EarlyInput, Screen, TerminalScreen};
use theme::Theme;

/// How many messages from the cluster's event stream and from finished effects can queue up for the event loop.
const INBOX_CAPACITY: usize = 256;

#[derive(Debug, thiserror::Error)]
pub enum TuiError {
    #[error("the console needs a terminal; use the commands that `wardroom --help` lists instead")]
    NoTerminal,
    #[error("the terminal failed, but the cluster is still running; start the console again")]
    Terminal(#[source] io::Error),
}

/// Shows the console on the program's terminal until the user or a signal ends it. Restores the terminal before it
/// returns. Must be called within a tokio runtime.
pub fn run(client: Client, options: TuiOptions) -> LocalBoxFuture<'static, Result<Exit, TuiError>> {
    Box::pin(async move {
        if !terminal::is_usable() {
            return Err(TuiError::NoTerminal);
        }

        let is_ascii = options.ascii || is_ascii_terminal();
        // Listen for signals before the terminal's size is read, so that no later resize is missed.
        let signals = Signals::listen().map_err(TuiError::Terminal)?;
        let mut early_input = EarlyInput::default();
        let mut screen = TerminalScreen::enter(
            || choose_theme(options.background, &mut early_input).in_ascii(is_ascii),
            options.mouse,
        )
        .map_err(TuiError::Terminal)?;

        let mut model = Model::new(client.address(), screen.size(), now_ms()).with_options(options);
        update::lesson::open(&mut model, lesson::finished_lessons());

        let (sender, inbox) = mpsc::channel(INBOX_CAPACITY);
        let executor = EffectExecutor::new(client.clone(), sender.clone(), &model.options);
        let feed = feed::start(client, sender, executor.reconnect_signal());

        // The input is opened again after each use of an editor. `take` gives the early keys only to the first stream.
        let early_input = Cell::new(early_input);
        let event_loop = EventLoop::new(&mut screen, model, inbox, executor, signals);
        let result = event_loop.run(|| input_stream(early_input.take())).await;

        feed.abort();
        drop(screen);
        result.map_err(TuiError::Terminal)
    })
}

/// Returns the user's input as messages: first the keys that were typed during startup, then the terminal's events.
/// An event that the console ignores yields `None`.
fn input_stream(early_input: EarlyInput) -> impl Stream<Item = Option<Msg>> {
    // Polling an idle `EventStream` is slow, because it yields the CPU several times, and the event loop polls after
    // every message. Wrapping it in `select_all` means that it is polled only after it has signalled an event.
    let terminal_events = stream::select_all([EventStream::new()]);
    let EarlyInput { keys, mut late_reply } = early_input;
    let later_messages = terminal_events.map(move |event| {
        // Ignore single read errors. If the terminal is gone, the stream ends.
        let event = event.ok()?;
        // The terminal's reply to our query for its background color looks like key presses if it arrives late.
        let is_part_of_reply = late_reply.consume(&event);
        if is_part_of_reply { None } else { events::to_message(event) }
    });
    stream::iter(keys).map(|key| Some(Msg::Key(key))).chain(later_messages)
}

/// Returns the value of an environment variable, or an empty string if it is not set.
fn env_var(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}

/// Chooses the colour theme.
///
/// To find out whether the background is light, we try the user's setting, then `COLORFGBG`, and finally ask the
/// terminal. Keys that the user types while we wait for that answer are saved in `early_input`.
fn choose_theme(background: Background, early_input: &mut EarlyInput) -> Theme {
    if !env_var("NO_COLOR").is_empty() {
        return Theme::without_colours();
    }
    let is_light = match background {
        Background::Light => true,
        Background::Dark => false,
        Background::Auto => match theme::is_light(&env_var("COLORFGBG")) {
            Some(is_light) => is_light,
            None => terminal::query_light_background(early_input).unwrap_or(false),
        },
    };
    Theme::new(is_light, &env_var("TERM"), &env_var("COLORTERM"))
}

/// Whether the environment variables describe a terminal that can only show ASCII.
fn is_ascii_terminal() -> bool {
    let term = std::env::var("TERM").ok();
    let locales = ["LC_ALL", "LC_CTYPE", "LANG"].map(|name| std::env::var(name).ok());
    theme::wants_ascii(term.as_deref(), locales.each_ref().map(Option::as_deref))
}
