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
use super::events::{SIGHUP, SIGINT, SIGQUIT, Signal, Signals};
use super::terminal::Screen;
use super::{Exit, editor};
use crate::effect::Effect;
use crate::input::key_groups::KeyGrouper;
use crate::keymap::{self, Context};
use crate::model::{Dirty, Model, Rebuild};
use crate::msg::Msg;
use crate::operations::format_error_line;
use crate::update::{rebuild_rows, store_geometry, update};
use crate::widgets::SafeText;

/// The shortest time between two background frames, which are frames that no key has caused.
const BACKGROUND_PAUSE: Duration = Duration::from_millis(100);
/// The most messages that are applied before the loop checks again whether a frame is due.
const MESSAGES_PER_FRAME_MAX: usize = 512;
/// If the last frame took less than this, rebuilding the rows is cheap enough to do even while responding to a key.
const QUICK_FRAME: Duration = Duration::from_millis(10);
/// The pause before a frame that no key press has caused is at least this many times as long as the last frame took.
/// This limits the CPU time for drawing, however large the cluster is.
const BACKGROUND_PAUSE_FACTOR: u32 = 8;

/// Returns this machine's Unix time in milliseconds. It is for the console's own use, such as showing ages, and has no
/// influence on the cluster.
pub fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

pub struct EventLoop<'a, S> {
    screen: &'a mut S,
    model: Model,
    inbox: mpsc::Receiver<Msg>,
    executor: EffectExecutor,
    signals: Signals,
    last_frame_at: Instant,
    last_frame_duration: Duration,
    /// The file name and the text that the editor is about to open.
    pending_edit: Option<(&'static str, Vec<u8>)>,
    key_grouper: KeyGrouper,
}

impl<'a, S: Screen> EventLoop<'a, S> {
    pub fn new(
        screen: &'a mut S,
        model: Model,
        inbox: mpsc::Receiver<Msg>,
        executor: EffectExecutor,
        signals: Signals,
    ) -> Self {
        Self {
            screen,
            model,
            inbox,
            executor,
            signals,
            last_frame_at: Instant::now(),
            last_frame_duration: Duration::ZERO,
            pending_edit: None,
            key_grouper: KeyGrouper::default(),
        }
    }

    /// Runs until the user or a signal ends the console, or the terminal is closed. `open_input` opens the terminal's
    /// input. It is called again each time an editor has used the terminal.
    pub async fn run<I: Stream<Item = Option<Msg>> + Unpin>(mut self, open_input: impl Fn() -> I) -> io::Result<Exit> {
        let exit = self.serve(open_input).await;
        self.finish_changes().await;
        exit
    }

    /// Before the console exits, waits for the changes that are still running. Only ctrl-c and ctrl-\ end the wait.
    ///
    /// A change can take several API calls, which this process makes. Exiting at once, for example because an SSH
    /// session has dropped, would leave it half done.
    async fn finish_changes(&mut self) {
        let mut running_jobs = self.model.changes_under_way();
        if running_jobs.is_empty() {
            return;
        }
        self.screen.release();
        // Write errors are ignored, because the terminal may have been closed.
        let _ = writeln!(io::stderr(), "finishing the change in progress; press ctrl-c to stop waiting");
        while !running_jobs.is_empty() {
            let msg = tokio::select! {
                msg = self.inbox.recv() => msg,
                signal = self.signals.next() => match signal {
                    Signal::End(SIGINT | SIGQUIT) => return,
                    _ => continue,
                },
            };
            match msg {
                Some(Msg::JobFinished(request_id, transcripts)) if running_jobs.contains(&request_id) => {
                    running_jobs.retain(|other| *other != request_id);
                    let _ = writeln!(io::stderr(), "{}", SafeText::new(&summary(&transcripts)).as_str());
                }
                Some(_) => {}
                None => return,
            }
        }
    }

    /// The main loop: draws a frame if one is due, waits for the next event, and applies it.
    async fn serve<I: Stream<Item = Option<Msg>> + Unpin>(&mut self, open_input: impl Fn() -> I) -> io::Result<Exit> {
        let mut input = open_input();
        loop {
            if let Some((file_name, text)) = self.pending_edit.take() {
                // Stop reading from the terminal, or we would take the editor's keys.
                drop(input);
                if let Some(exit) = self.edit(file_name, &text).await? {
                    return Ok(exit);
                }
                input = open_input();
            }

            self.draw_if_due()?;

            let frame_at = self.next_frame();
            let tick_at = self.next_tick();
            let keys_at = self.key_grouper.deadline();
            let msg = tokio::select! {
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
                    None => return Ok(Exit::Signal(SIGHUP)),
                },
                msg = self.inbox.recv() => msg,
                // These two only wake the loop: it then applies the collected keys, or draws the frame that is due.
                () = sleep_until(keys_at.unwrap_or_else(Instant::now)), if keys_at.is_some() => None,
                () = sleep_until(frame_at.unwrap_or_else(Instant::now)), if frame_at.is_some() => None,
                () = sleep_until(tick_at.unwrap_or_else(Instant::now)), if tick_at.is_some() => Some(Msg::Tick),
            };

            if let Some(msg) = msg
                && let Some(exit) = self.receive(msg)?
            {
                return Ok(exit);
            }
            if let Some(exit) = self.apply_waiting_messages(&mut input)? {
                return Ok(exit);
            }
        }
    }

    /// Applies the messages that have queued up, terminal input first. Returns `Some` if the console must exit.
    ///
    /// This stops after a fixed number, so that a task that floods its log cannot keep the screen from being drawn.
    fn apply_waiting_messages<I: Stream<Item = Option<Msg>> + Unpin>(
        &mut self,
        input: &mut I,
    ) -> io::Result<Option<Exit>> {
        for _ in 0..MESSAGES_PER_FRAME_MAX {
            let exit = if let Some(waiting_event) = input.next().now_or_never().flatten() {
                // An event that the console ignores has no message.
                let Some(msg) = waiting_event else { continue };
                self.receive(msg)?
            } else if let Some(keys) = self.take_complete_keys() {
                self.apply(keys)?
            } else if let Ok(msg) = self.inbox.try_recv() {
                self.apply(msg)?
            } else {
                break;
            };
            if exit.is_some() {
                return Ok(exit);
            }
        }
        Ok(None)
    }

    /// Applies a message, and returns `Some` if the console must exit. A key press is only collected for now, because
    /// it may turn out to be part of a paste.
    fn receive(&mut self, msg: Msg) -> io::Result<Option<Exit>> {
        if let Msg::Key(key) = msg {
            let may_confirm = matches!(keymap::current_context(&self.model), Context::Operation | Context::Reveal);
            self.key_grouper.push(key, Instant::now(), may_confirm);
            return Ok(None);
        }

        // Collected keys are applied before a paste or a mouse event, so that the user's input keeps its order.
        if matches!(msg, Msg::Paste(_) | Msg::Mouse(_))
            && let Some(earlier_keys) = self.key_grouper.take()
            && let Some(exit) = self.apply(Msg::from(earlier_keys))?
        {
            return Ok(Some(exit));
        }
        self.apply(msg)
    }

    /// Returns the collected keys once their deadline has passed and the terminal has no more input waiting.
    fn take_complete_keys(&mut self) -> Option<Msg> {
        let deadline = self.key_grouper.deadline()?;
        let now = Instant::now();
        if self.screen.has_unread_input() {
            self.key_grouper.postpone_deadline(now);
            return None;
        }
        if deadline <= now { self.key_grouper.take().map(Msg::from) } else { None }
    }

    /// Hands the terminal to the user's editor, and applies the edited text once it exits. Returns `Some` if the
    /// console must exit. Cluster events are still applied in the meantime, so that they do not pile up.
    async fn edit(&mut self, file: &str, text: &[u8]) -> io::Result<Option<Exit>> {
        self.screen.release();
        let mut editing = pin!(editor::edit(file, text));
        let edit_result = loop {
            let msg = tokio::select! {
                result = &mut editing => break result,
                msg = self.inbox.recv() => msg,
                signal = self.signals.next() => match signal {
                    Signal::End(number) if number != SIGINT => return Ok(Some(Exit::Signal(number))),
                    // SIGINT comes from a ctrl-c that was meant for the editor. A resize can be ignored, too, because
                    // we read the size again afterwards.
                    _ => None,
                },
            };
            if let Some(msg) = msg {
                self.apply(msg)?;
            }
        };
        self.screen.resume()?;
        self.apply(Msg::Resize(self.screen.size()))?;
        self.apply(Msg::Edited(edit_result))
    }

    /// Draws a frame if one is needed: at once after user input, and after a pause for other changes. Also rebuilds the
    /// rows of the lists, and stores the frame's layout in the model.
    fn draw_if_due(&mut self) -> io::Result<()> {
        // In a large cluster, rebuilding the rows is slow and would delay the response to a key. So if frames are slow,
        // a frame for a key keeps the old rows, and the next background frame rebuilds them.
        let may_rebuild_rows = self.model.dirty == Dirty::Background || self.last_frame_duration < QUICK_FRAME;
        if self.model.cluster_changed && may_rebuild_rows {
            self.model.request_rebuild(Rebuild::Rows);
        }

        let is_due = match self.model.dirty {
            Dirty::No => false,
            Dirty::Background => self.last_frame_at.elapsed() >= self.background_pause(),
            Dirty::Now => true,
        };
        if !is_due {
            return Ok(());
        }

        let started_at = Instant::now();
        rebuild_rows(&mut self.model);
        // If this frame keeps the old rows, another frame is needed to show the new ones.
        self.model.dirty = if self.model.cluster_changed { Dirty::Background } else { Dirty::No };
        let geometry = self.screen.draw(&self.model)?;
        store_geometry(&mut self.model, geometry);
        self.last_frame_at = Instant::now();
        self.last_frame_duration = self.last_frame_at - started_at;
        Ok(())
    }

    /// The pause before the next frame that no key has caused.
    fn background_pause(&self) -> Duration {
        BACKGROUND_PAUSE.max(self.last_frame_duration * BACKGROUND_PAUSE_FACTOR)
    }

    /// Returns when to redraw for a change that was not caused by a key, or `None` if no such redraw is pending.
    fn next_frame(&self) -> Option<Instant> {
        (self.model.dirty == Dirty::Background).then(|| self.last_frame_at + self.background_pause())
    }

    /// Returns the next time at which an age or a countdown on the screen changes.
    fn next_tick(&self) -> Option<Instant> {
        let now = now_ms();
        let change_at_ms = self.model.next_change_ms(now)?;
        let wait_ms = u64::try_from(change_at_ms.saturating_sub(now)).unwrap_or(0);
        Some(Instant::now() + Duration::from_millis(wait_ms))
    }

    /// Updates the model with a message, and executes the resulting effects. Returns `Some` if the console must exit.
    fn apply(&mut self, msg: Msg) -> io::Result<Option<Exit>> {
        for effect in update(&mut self.model, now_ms(), msg) {
            match effect {
                Effect::Call(request_id, call) => self.executor.call(request_id, call),
                Effect::Run(request_id, job) => self.executor.run(request_id, job),
                Effect::LookUpPath(request_id, path) => self.executor.inspect_path(request_id, path, now_ms()),
                Effect::ReadLogs(request_id, request) => self.executor.read_logs(request_id, request),
                Effect::StopLogs => self.executor.stop_logs(),
                Effect::Copy(text) => self.screen.copy(SafeText::new(&text).as_str().as_bytes())?,
                Effect::CopyConfidential(mut text) => {
                    let text = Zeroizing::new(text.take());
                    self.screen.copy(&text)?;
                }
                Effect::SwitchContext(context) => return Ok(Some(Exit::Switch(context))),
                Effect::Start(command) => return Ok(Some(Exit::Start(command))),
                Effect::Edit(file_name, text) => self.pending_edit = Some((file_name, text)),
                Effect::Lesson(request_id, request) => self.executor.run_lesson_request(request_id, request),
                Effect::Reconnect => self.executor.reconnect_signal().notify_one(),
                Effect::Redraw => {
                    self.screen.invalidate()?;
                    self.model.request_frame(Dirty::Now);
                }
                Effect::Suspend => {
                    self.screen.suspend()?;
                    self.model.request_frame(Dirty::Now);
                }
                Effect::Quit => return Ok(Some(Exit::Quit)),
            }
        }
        Ok(None)
    }
}

/// Summarizes the result of a job in one line, for a user who has closed the console while the job was running.
fn summary(transcripts: &[Transcript]) -> String {
    let success_count = transcripts.iter().filter(|transcript| transcript.error.is_none()).count();
    let changes_text = format::count(success_count, "change");
    match transcripts.last().and_then(|last| last.error.as_ref()) {
        Some(error) => format!("stopped after {changes_text}: {}", format_error_line(error)),
        None => format!("done: {changes_text}"),
    }
}
