//! Waits for events, updates the model, and draws when something has changed. An idle console uses no CPU time.

use std::io::{self, Write};
use std::pin::pin;
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use zeroize::Zeroizing;

use crate::effects::Runner;
use crate::events::{Signal, Signals};
use crate::input::burst::Bursts;
use crate::keymap::{self, Context};
use crate::model::{Dirty, Model, Rebuild};
use crate::msg::{Effect, Msg};
use crate::operations::batch;
use crate::terminal::Screen;
use crate::update::update;
use crate::widgets::SafeText;
use crate::{Exit, editor};

const INTERRUPT: i32 = 2;
const QUIT: i32 = 3;
/// Shortest time between two frames that no key has caused.
const BACKGROUND_PAUSE: Duration = Duration::from_millis(100);
/// Messages that are applied before the loop checks again whether a frame is due.
const AT_ONCE: usize = 512;
/// A frame that took less time than this is drawn with new rows after every key.
const QUICK: Duration = Duration::from_millis(10);
/// Frames that no key has caused take at most this fraction of the time (1/8), however large the cluster is.
const BACKGROUND_SHARE: u32 = 8;

/// Unix milliseconds by this machine's clock. Only for ages and guards, never for decisions of the cluster.
pub fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

pub struct EventLoop<'a, S> {
    screen: &'a mut S,
    model: Model,
    inbox: mpsc::Receiver<Msg>,
    runner: Runner,
    signals: Signals,
    drawn: Instant,
    /// How long the last frame took.
    took: Duration,
    /// The text that is to be opened in the editor, with the name of its file.
    text: Option<(&'static str, Vec<u8>)>,
    bursts: Bursts,
}

impl<'a, S: Screen> EventLoop<'a, S> {
    pub fn new(screen: &'a mut S, model: Model, inbox: mpsc::Receiver<Msg>, runner: Runner, signals: Signals) -> Self {
        let (drawn, took, bursts) = (Instant::now(), Duration::ZERO, Bursts::default());
        Self { screen, model, inbox, runner, signals, drawn, took, text: None, bursts }
    }

    /// Runs until the user or a signal ends the console, or the terminal is gone. After an editor has used the
    /// terminal, the input is opened again.
    pub async fn run<I: Stream<Item = Option<Msg>> + Unpin>(mut self, open: impl Fn() -> I) -> io::Result<Exit> {
        let ended = self.serve(open).await;
        self.finish_batches().await;
        ended
    }

    /// Waits for the changes to several objects that are under way. The console sends their calls one after the other, so
    /// they would stop halfway when an SSH session breaks off. Only ctrl-c and ctrl-\ end the wait.
    async fn finish_batches(&mut self) {
        let mut batches = self.model.batches_under_way();
        if batches.is_empty() {
            return;
        }
        self.screen.release();
        // The terminal may be gone.
        let _ = writeln!(io::stderr(), "finishing the change to the marked objects; ctrl-c leaves the rest unchanged");
        while !batches.is_empty() {
            let msg = tokio::select! {
                msg = self.inbox.recv() => msg,
                signal = self.signals.next() => match signal {
                    Signal::End(INTERRUPT | QUIT) => return,
                    _ => continue,
                },
            };
            match msg {
                Some(Msg::Answered(ticket, answer)) if batches.contains(&ticket) => {
                    batches.retain(|other| *other != ticket);
                    let _ = writeln!(io::stderr(), "{}", SafeText::new(&batch::outcome(answer)).as_str());
                }
                Some(_) => {}
                None => return,
            }
        }
    }

    async fn serve<I: Stream<Item = Option<Msg>> + Unpin>(&mut self, open: impl Fn() -> I) -> io::Result<Exit> {
        let mut input = open();
        loop {
            if let Some((file, text)) = self.text.take() {
                drop(input);
                if let Some(exit) = self.edit(file, &text).await? {
                    return Ok(exit);
                }
                input = open();
            }
            self.draw_if_due()?;
            let (tick, frame) = self.deadlines();
            let keys = self.bursts.due();
            let first = tokio::select! {
                biased;
                signal = self.signals.next() => match signal {
                    Signal::Continue => {
                        self.screen.resume()?;
                        Some(Msg::Resumed)
                    }
                    Signal::Resized => {
                        let (width, height) = self.screen.size();
                        Some(Msg::Resize(width, height))
                    }
                    Signal::End(number) => return Ok(Exit::Signal(number)),
                },
                event = input.next() => match event {
                    Some(msg) => msg,
                    // The terminal was closed.
                    None => return Ok(Exit::Signal(1)),
                },
                msg = self.inbox.recv() => msg,
                () = sleep_until(keys.unwrap_or_else(Instant::now)), if keys.is_some() => None,
                () = sleep_until(frame.unwrap_or_else(Instant::now)), if frame.is_some() => None,
                () = sleep_until(tick.unwrap_or_else(Instant::now)), if tick.is_some() => Some(Msg::Tick),
            };
            if let Some(exit) = first.map_or(Ok(None), |msg| self.receive(msg))? {
                return Ok(exit);
            }
            // Apply all waiting messages before the next frame, keys first. The limit keeps a task that floods its log
            // from blocking the screen.
            for _ in 0..AT_ONCE {
                let exit = if let Some(Some(event)) = input.next().now_or_never() {
                    event.map_or(Ok(None), |msg| self.receive(msg))?
                } else {
                    // Keys are complete only when no other one is waiting.
                    let Some(msg) = self.complete_keys().or_else(|| self.inbox.try_recv().ok()) else { break };
                    self.take(msg)?
                };
                if let Some(exit) = exit {
                    return Ok(exit);
                }
            }
        }
    }

    /// Collects a key, because more may come with it. Applies every other message.
    fn receive(&mut self, msg: Msg) -> io::Result<Option<Exit>> {
        let earlier_keys = match msg {
            Msg::Key(key) => {
                let may_confirm = matches!(keymap::context(&self.model), Context::Change | Context::Shown);
                self.bursts.push(key, Instant::now(), may_confirm);
                return Ok(None);
            }
            Msg::Paste(_) | Msg::Mouse(_) => self.bursts.take(),
            _ => None,
        };
        match earlier_keys.map_or(Ok(None), |keys| self.take(keys))? {
            Some(exit) => Ok(Some(exit)),
            None => self.take(msg),
        }
    }

    fn complete_keys(&mut self) -> Option<Msg> {
        let (due, now) = (self.bursts.due()?, Instant::now());
        if self.screen.has_unread_input() {
            self.bursts.await_more(now);
            return None;
        }
        if due <= now { self.bursts.take() } else { None }
    }

    /// Gives the terminal to the editor until the editor exits. The inbox is read meanwhile, so that no event has to
    /// wait.
    async fn edit(&mut self, file: &str, text: &[u8]) -> io::Result<Option<Exit>> {
        self.screen.release();
        let mut editing = pin!(editor::edit(file, text));
        let answer = loop {
            let msg = tokio::select! {
                answer = &mut editing => break answer,
                msg = self.inbox.recv() => msg,
                signal = self.signals.next() => match signal {
                    Signal::End(number) if number != INTERRUPT => return Ok(Some(Exit::Signal(number))),
                    // ctrl-c was meant for the editor. The size of the terminal is read afterwards.
                    _ => None,
                },
            };
            if let Some(msg) = msg {
                self.take(msg)?;
            }
        };
        self.screen.resume()?;
        let (width, height) = self.screen.size();
        self.take(Msg::Resize(width, height))?;
        self.take(Msg::Edited(answer))
    }

    fn draw_if_due(&mut self) -> io::Result<()> {
        // Do not delay a key's frame for the rows of a large cluster that changes. The next background frame builds
        // them.
        if self.model.cluster_moved && (self.model.dirty == Dirty::Background || self.took < QUICK) {
            self.model.needs(Rebuild::Rows);
        }
        let due = match self.model.dirty {
            Dirty::No => false,
            Dirty::Background => self.drawn.elapsed() >= self.pause(),
            Dirty::Now => true,
        };
        if due {
            let begun = Instant::now();
            self.model.rebuild_rows();
            self.model.dirty = if self.model.cluster_moved { Dirty::Background } else { Dirty::No };
            self.screen.draw(&self.model)?;
            self.drawn = Instant::now();
            self.took = self.drawn - begun;
        }
        Ok(())
    }

    /// The pause before the next frame that no key has caused.
    fn pause(&self) -> Duration {
        BACKGROUND_PAUSE.max(self.took * BACKGROUND_SHARE)
    }

    /// When an age or a countdown on the screen changes, and when a waiting frame may be drawn.
    fn deadlines(&self) -> (Option<Instant>, Option<Instant>) {
        let frame = (self.model.dirty == Dirty::Background).then(|| self.drawn + self.pause());
        let now = now_ms();
        let tick = self.model.next_change_ms(now).map(|at| {
            let until = u64::try_from(at.saturating_sub(now)).unwrap_or(0);
            Instant::now() + Duration::from_millis(until)
        });
        (tick, frame)
    }

    fn take(&mut self, msg: Msg) -> io::Result<Option<Exit>> {
        for effect in update(&mut self.model, now_ms(), msg) {
            match effect {
                Effect::Call(ticket, call) => self.runner.call(ticket, call),
                Effect::ReadFile(ticket, path) => self.runner.read_file(ticket, &path),
                Effect::ReadLogs(ticket, request) => self.runner.read_logs(ticket, request),
                Effect::StopLogs => self.runner.stop_logs(),
                Effect::Copy(text) => self.screen.copy(SafeText::new(&text).as_str().as_bytes())?,
                Effect::CopyHidden(mut text) => {
                    let text = Zeroizing::new(text.take());
                    self.screen.copy(&text)?;
                }
                Effect::Switch(context) => return Ok(Some(Exit::Switch(context))),
                Effect::Edit(file, text) => self.text = Some((file, text)),
                Effect::Lesson(ticket, order) => self.runner.lesson(ticket, order),
                Effect::Reconnect => self.runner.reconnect_signal().notify_one(),
                Effect::Redraw => {
                    self.screen.forget()?;
                    self.model.wants_frame(Dirty::Now);
                }
                Effect::Suspend => {
                    self.screen.suspend()?;
                    self.model.wants_frame(Dirty::Now);
                }
                Effect::Quit => return Ok(Some(Exit::Quit)),
            }
        }
        Ok(None)
    }
}
