//! Shows the cluster live in a full-screen terminal console, and lets operators change it.
//!
//! ```text
//! keys, mouse, paste (events) --\                          /-> effects -> Control API --\
//! watch stream       (feed)   ---+-> Msg -> update -> Effect                             +-> Msg
//! signals                     --/             |            \-> files, clipboard ---------/
//!                                           Model -> screens -> frame
//! ```
//!
//! `keymap`, `model`, `update`, `widgets` and `screens` are pure: they use no clock, tasks or files. `feed`, `effects`,
//! `events`, `editor`, `terminal` and `event_loop` do all I/O.
#![allow(unreachable_pub)] // `pub` means "for the other modules"; the list below tells what other crates use

mod editor;
mod effects;
mod event_loop;
mod events;
mod feed;
mod input;
pub mod keymap;
pub mod lesson;
mod model;
mod msg;
mod operations;
mod screens;
pub mod settings;
mod terminal;
pub mod theme;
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
use wardroom_cli::arguments::Background;

use effects::Runner;
use event_loop::{EventLoop, now_ms};
use events::Signals;
use keymap::OwnKeys;
use model::Model;
use msg::Msg;
use terminal::{EarlyInput, Screen, TerminalScreen};
use theme::{Theme, Tone};

/// Limit for waiting messages from the feed and the effects.
const INBOX: usize = 256;

#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option of its own")]
pub struct TuiOptions {
    /// Turns off the keys that change the cluster, and refuses `:rw`.
    pub read_only: bool,
    /// Uses ASCII characters, whatever the terminal supports.
    pub ascii: bool,
    pub background: Background,
    pub mouse: bool,
    pub keys: OwnKeys,
    /// The selected context, and all existing ones.
    pub context: Option<String>,
    pub contexts: Vec<String>,
    /// The colour that the settings give that context.
    pub colour: Option<Tone>,
    /// Whether the cluster's managers run in this process and stop with it.
    pub is_own: bool,
    /// The operator that the session's certificate names; `None` on a socket.
    pub myself: Option<OperatorIdentity>,
    pub lesson: Option<lesson::Opened>,
    /// Shown first, as a page.
    pub notice: Vec<String>,
}

/// The operator of this session. The console of a viewer is read-only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorIdentity {
    /// The operator's id; the cluster view has the name.
    pub id: String,
    /// `viewer`, `operator` or `admin`.
    pub role: &'static str,
}

/// Why the console ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exit {
    Quit,
    /// Open the console again on the cluster of that context.
    Switch(String),
    /// Ended by a signal: the program exits with 128 plus this number.
    Signal(i32),
}

#[derive(Debug, thiserror::Error)]
pub enum TuiError {
    #[error("the console needs a terminal; use the commands instead, `wardroom --help` lists them")]
    NoTerminal,
    #[error("the terminal failed; the cluster keeps running, start the console again")]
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
        lesson::open(&mut model, lesson::finished());
        let (out, inbox) = mpsc::channel(INBOX);
        let runner = Runner::new(client.clone(), out.clone());
        let feed = feed::start(client, out, runner.reconnect_signal());
        let early = Cell::new(early);
        let input = || {
            // A poll of an `EventStream` without an event gives up the processor several times. `select_all` polls it only
            // after it has woken the task.
            let woken = stream::select_all([EventStream::new()]);
            // Ignore single read errors. If the terminal is gone, the stream ends.
            let EarlyInput { keys, mut answer } = early.take();
            let later =
                woken.map(move |event| event.ok().filter(|event| !answer.takes(event)).and_then(events::message));
            stream::iter(keys).map(|key| Some(Msg::Key(key))).chain(later)
        };
        let event_loop = EventLoop::new(&mut screen, model, inbox, runner, signals);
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
