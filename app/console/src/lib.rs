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
use futures_util::stream::{self, StreamExt};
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

/// Limit for waiting messages from the feed and the effects.
const INBOX: usize = 256;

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
        let is_ascii = options.ascii || ascii_terminal();
        // Listen before the size is read, so that no later change of the size is missed.
        let signals = Signals::listen().map_err(TuiError::Terminal)?;
        let mut early = EarlyInput::default();
        let theme = || theme(options.background, &mut early).in_ascii(is_ascii);
        let mut screen = TerminalScreen::take(theme, options.mouse).map_err(TuiError::Terminal)?;
        let mut model = Model::new(client.address(), screen.size(), now_ms()).with(options);
        update::lesson::open(&mut model, lesson::finished());
        let (sender, inbox) = mpsc::channel(INBOX);
        let executor = EffectExecutor::new(client.clone(), sender.clone(), &model.options);
        let feed = feed::start(client, sender, executor.reconnect_signal());
        let early = Cell::new(early);
        let input = || {
            // A poll of an `EventStream` without an event gives up the processor several times. `select_all` polls it
            // only after it has woken the task.
            let woken = stream::select_all([EventStream::new()]);
            // Ignore single read errors. If the terminal is gone, the stream ends.
            let EarlyInput { keys, mut reply } = early.take();
            let later =
                woken.map(move |event| event.ok().filter(|event| !reply.takes(event)).and_then(events::message));
            stream::iter(keys).map(|key| Some(Msg::Key(key))).chain(later)
        };
        let event_loop = EventLoop::new(&mut screen, model, inbox, executor, signals);
        let ended = event_loop.run(input).await;
        feed.abort();
        drop(screen);
        ended.map_err(TuiError::Terminal)
    })
}

fn variable(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}

/// Chooses the theme. The background comes from the first source that has one: the user's option, `COLORFGBG`, the
/// terminal. What else arrives before the terminal's answer is noted in `early`.
fn theme(background: Background, early: &mut EarlyInput) -> Theme {
    if !variable("NO_COLOR").is_empty() {
        return Theme::without_colours();
    }
    let light = match background {
        Background::Light => true,
        Background::Dark => false,
        Background::Auto => {
            theme::is_light(&variable("COLORFGBG")).or_else(|| terminal::is_light(early)).unwrap_or(false)
        }
    };
    Theme::new(light, &variable("TERM"), &variable("COLORTERM"))
}

fn ascii_terminal() -> bool {
    let term = std::env::var("TERM").ok();
    let locales = ["LC_ALL", "LC_CTYPE", "LANG"].map(|name| std::env::var(name).ok());
    theme::wants_ascii(term.as_deref(), [locales[0].as_deref(), locales[1].as_deref(), locales[2].as_deref()])
}
