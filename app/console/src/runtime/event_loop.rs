//! Waits for events, updates the model, and draws when something has changed. An idle console uses no CPU time.

use std::io::{self, Write};
use std::pin::pin;
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use wardroom_commands::output::Transcript;
use wardroom_view::format;
use zeroize::Zeroizing;

use super::effects::EffectExecutor;
use super::events::{Signal, Signals};
use super::terminal::Screen;
use super::{Exit, editor};
use crate::effect::Effect;
use crate::input::burst::Bursts;
use crate::keymap::{self, Context};
use crate::model::{Dirty, Model, Rebuild};
use crate::msg::Msg;
use crate::operations::one_line;
use crate::update::{rebuild_rows, store_geometry, update};
use crate::widgets::SafeText;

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
    executor: EffectExecutor,
    signals: Signals,
    drawn: Instant,
    /// How long the last frame took.
    took: Duration,
    /// The text that is to be opened in the editor, with the name of its file.
    text: Option<(&'static str, Vec<u8>)>,
    bursts: Bursts,
}

impl<'a, S: Screen> EventLoop<'a, S> {
    pub fn new(
        screen: &'a mut S,
        model: Model,
        inbox: mpsc::Receiver<Msg>,
        executor: EffectExecutor,
        signals: Signals,
    ) -> Self {
        let drawn = Instant::now();
        let took = Duration::ZERO;
        let bursts = Bursts::default();
        Self { screen, model, inbox, executor, signals, drawn, took, text: None, bursts }
    }

    /// Runs until the user or a signal ends the console, or the terminal is gone. After an editor has used the
    /// terminal, the input is opened again.
    pub async fn run<I: Stream<Item = Option<Msg>> + Unpin>(mut self, open: impl Fn() -> I) -> io::Result<Exit> {
        let ended = self.serve(open).await;
        self.finish_changes().await;
        ended
    }

    /// Waits for the changes of several steps that are under way. The console makes those one after the other, so
    /// they would stop halfway when an SSH session breaks off. Only ctrl-c and ctrl-\ end the wait.
    async fn finish_changes(&mut self) {
        let mut changes = self.model.changes_under_way();
        if changes.is_empty() {
            return;
        }
        self.screen.release();
        // The terminal may be gone.
        let _ = writeln!(io::stderr(), "finishing the change in progress; press ctrl-c to stop waiting");
        while !changes.is_empty() {
            let msg = tokio::select! {
                msg = self.inbox.recv() => msg,
                signal = self.signals.next() => match signal {
                    Signal::End(INTERRUPT | QUIT) => return,
                    _ => continue,
                },
            };
            match msg {
                Some(Msg::Ran(request_id, transcripts)) if changes.contains(&request_id) => {
                    changes.retain(|other| *other != request_id);
                    let _ = writeln!(io::stderr(), "{}", SafeText::new(&summary(&transcripts)).as_str());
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
            let frame = self.next_frame();
            let tick = self.next_tick();
            let keys = self.bursts.due();
            let first = tokio::select! {
                biased;
                signal = self.signals.next() => match signal {
                    Signal::Continue => {
                        self.screen.resume()?;
                        Some(Msg::Resumed)
                    }
                    Signal::Resized => Some(Msg::Resize(self.screen.size())),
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
                    self.apply(msg)?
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
            Msg::Paste(_) | Msg::Mouse(_) => self.bursts.take().map(Msg::from),
            _ => None,
        };
        match earlier_keys.map_or(Ok(None), |keys| self.apply(keys))? {
            Some(exit) => Ok(Some(exit)),
            None => self.apply(msg),
        }
    }

    fn complete_keys(&mut self) -> Option<Msg> {
        let due = self.bursts.due()?;
        let now = Instant::now();
        if self.screen.has_unread_input() {
            self.bursts.await_more(now);
            return None;
        }
        if due <= now { self.bursts.take().map(Msg::from) } else { None }
    }

    /// Gives the terminal to the editor until the editor exits. The inbox is read meanwhile, so that no event has to
    /// wait.
    async fn edit(&mut self, file: &str, text: &[u8]) -> io::Result<Option<Exit>> {
        self.screen.release();
        let mut editing = pin!(editor::edit(file, text));
        let response = loop {
            let msg = tokio::select! {
                response = &mut editing => break response,
                msg = self.inbox.recv() => msg,
                signal = self.signals.next() => match signal {
                    Signal::End(number) if number != INTERRUPT => return Ok(Some(Exit::Signal(number))),
                    // ctrl-c was meant for the editor. The size of the terminal is read afterwards.
                    _ => None,
                },
            };
            if let Some(msg) = msg {
                self.apply(msg)?;
            }
        };
        self.screen.resume()?;
        self.apply(Msg::Resize(self.screen.size()))?;
        self.apply(Msg::Edited(response))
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
            rebuild_rows(&mut self.model);
            self.model.dirty = if self.model.cluster_moved { Dirty::Background } else { Dirty::No };
            let geometry = self.screen.draw(&self.model)?;
            store_geometry(&mut self.model, geometry);
            self.drawn = Instant::now();
            self.took = self.drawn - begun;
        }
        Ok(())
    }

    /// The pause before the next frame that no key has caused.
    fn pause(&self) -> Duration {
        BACKGROUND_PAUSE.max(self.took * BACKGROUND_SHARE)
    }

    /// When a waiting frame may be drawn.
    fn next_frame(&self) -> Option<Instant> {
        (self.model.dirty == Dirty::Background).then(|| self.drawn + self.pause())
    }

    /// When an age or a countdown on the screen changes.
    fn next_tick(&self) -> Option<Instant> {
        let now = now_ms();
        self.model.next_change_ms(now).map(|at| {
            let until = u64::try_from(at.saturating_sub(now)).unwrap_or(0);
            Instant::now() + Duration::from_millis(until)
        })
    }

    fn apply(&mut self, msg: Msg) -> io::Result<Option<Exit>> {
        for effect in update(&mut self.model, now_ms(), msg) {
            match effect {
                Effect::Call(request_id, call) => self.executor.call(request_id, call),
                Effect::Run(request_id, job) => self.executor.run(request_id, job),
                Effect::LookAtPath(request_id, path) => self.executor.look_at_path(request_id, path, now_ms()),
                Effect::ReadLogs(request_id, request) => self.executor.read_logs(request_id, request),
                Effect::StopLogs => self.executor.stop_logs(),
                Effect::Copy(text) => self.screen.copy(SafeText::new(&text).as_str().as_bytes())?,
                Effect::CopyHidden(mut text) => {
                    let text = Zeroizing::new(text.take());
                    self.screen.copy(&text)?;
                }
                Effect::Switch(context) => return Ok(Some(Exit::Switch(context))),
                Effect::Start(command) => return Ok(Some(Exit::Start(command))),
                Effect::Edit(file, text) => self.text = Some((file, text)),
                Effect::Lesson(request_id, request) => self.executor.lesson(request_id, request),
                Effect::Reconnect => self.executor.reconnect_signal().notify_one(),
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

/// How a job has ended, for a user who has closed the console meanwhile.
fn summary(transcripts: &[Transcript]) -> String {
    let done = format::count(transcripts.iter().filter(|transcript| transcript.error.is_none()).count(), "change");
    match transcripts.last().and_then(|last| last.error.as_ref()) {
        Some(error) => format!("stopped after {done}: {}", one_line(error)),
        None => format!("done: {done}"),
    }
}
