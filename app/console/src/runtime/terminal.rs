//! Switches the terminal to full-screen mode, and restores it on every exit: return, error, signal, suspension and
//! panic. Full-screen mode means raw mode, alternate screen and bracketed paste. Each frame is sent in one write,
//! between the marks of synchronized output (DEC 2026).

use std::io::{self, IsTerminal, Stdout, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use crossterm::event::{DisableBracketedPaste, EnableBracketedPaste};
use crossterm::terminal::{
    BeginSynchronizedUpdate, EndSynchronizedUpdate, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode,
    enable_raw_mode,
};
use crossterm::{cursor, execute, queue};
use ratatui::Terminal;
use ratatui::backend::CrosstermBackend;
use ratatui::layout::{Rect, Size};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{OptionalActions, tcgetattr, tcsetattr};
use zeroize::{Zeroize, Zeroizing};

use super::events::LateReply;
use crate::input::Key;
use crate::model::Model;
use crate::model::geometry::Geometry;
use crate::screens;
use crate::theme::{self, Theme};

/// Whether the console uses the terminal now. Keeps the panic hook and the guard from both restoring it.
static TAKEN: AtomicBool = AtomicBool::new(false);
/// Whether the terminal should report mouse events.
static MOUSE: AtomicBool = AtomicBool::new(false);
/// Reports clicks and the wheel, with numeric positions. Mouse moves are not reported, because they would slow down a
/// slow connection.
const MOUSE_ON: &[u8] = b"\x1b[?1000h\x1b[?1006h";
const MOUSE_OFF: &[u8] = b"\x1b[?1006l\x1b[?1000l";
/// Longest wait for the terminal's answers about itself.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// What the event loop needs of a screen. Tests implement it without a terminal.
pub trait Screen {
    fn size(&self) -> Size;
    fn draw(&mut self, model: &Model) -> io::Result<Geometry>;
    /// Forgets what is on the screen, so that the next frame is drawn completely.
    fn forget(&mut self) -> io::Result<()>;
    /// Copies the text to the terminal's clipboard.
    fn copy(&mut self, text: &[u8]) -> io::Result<()>;
    /// Releases the terminal, stops the process group, and takes the terminal again when the process continues.
    fn suspend(&mut self) -> io::Result<()>;
    /// Gives the terminal to another program until `resume`.
    fn release(&mut self);
    /// Takes the terminal again after another process has stopped and continued this one.
    fn resume(&mut self) -> io::Result<()>;
    /// Returns whether the terminal has sent input that is no event yet, and makes sure that it will be read.
    fn has_unread_input(&mut self) -> bool {
        false
    }
}

/// The terminal in full-screen mode. Dropping it restores the terminal.
pub struct TerminalScreen<W: Write = Stdout> {
    terminal: Terminal<CrosstermBackend<FrameWriter<W>>>,
    /// Set while a frame is being built: a flush then waits for the end of the frame.
    hold: Arc<AtomicBool>,
    theme: Theme,
}

/// Whether there is a terminal that supports full-screen mode.
pub fn is_usable() -> bool {
    let dumb = std::env::var("TERM").is_ok_and(|term| term == "dumb");
    io::stdin().is_terminal() && io::stdout().is_terminal() && !dumb
}

impl TerminalScreen {
    /// Calls `theme` once the terminal can be asked for its background.
    pub fn take(theme: impl FnOnce() -> Theme, mouse: bool) -> io::Result<Self> {
        restore_on_panic();
        MOUSE.store(mouse, Ordering::SeqCst);
        enter()?;
        let theme = theme();
        let (writer, hold) = FrameWriter::over(io::stdout());
        match Terminal::new(CrosstermBackend::new(writer)) {
            Ok(terminal) => Ok(Self { terminal, hold, theme }),
            Err(error) => {
                leave();
                Err(error)
            }
        }
    }
}

impl<W: Write> TerminalScreen<W> {
    fn frame(&mut self, model: &Model) -> io::Result<Geometry> {
        let theme = self.theme;
        queue!(self.terminal.backend_mut(), BeginSynchronizedUpdate)?;
        let mut geometry = Geometry::default();
        self.terminal.draw(|frame| {
            let drawn = screens::draw(model, frame.buffer_mut(), theme);
            geometry = drawn.geometry;
            if let Some(cursor) = drawn.cursor {
                frame.set_cursor_position(cursor);
            }
        })?;
        queue!(self.terminal.backend_mut(), EndSynchronizedUpdate)?;
        Ok(geometry)
    }
}

impl<W: Write> Screen for TerminalScreen<W> {
    fn size(&self) -> Size {
        self.terminal.size().unwrap_or(Size::new(80, 24))
    }

    fn draw(&mut self, model: &Model) -> io::Result<Geometry> {
        self.hold.store(true, Ordering::Relaxed);
        let drawn = self.frame(model);
        self.hold.store(false, Ordering::Relaxed);
        let geometry = drawn?;
        Write::flush(self.terminal.backend_mut())?;
        Ok(geometry)
    }

    /// Uses `resize` instead of `clear`. `clear` asks the terminal for the cursor position, and the answer would come
    /// through the input that the event stream reads.
    fn forget(&mut self) -> io::Result<()> {
        let Size { width, height } = self.size();
        self.terminal.resize(Rect::new(0, 0, width, height))
    }

    /// Sends OSC 52. The terminal does not report whether it accepts this.
    fn copy(&mut self, text: &[u8]) -> io::Result<()> {
        let encoded = Zeroizing::new(BASE64_STANDARD.encode(text));
        write!(self.terminal.backend_mut(), "\x1b]52;c;{}\x07", encoded.as_str())?;
        Write::flush(self.terminal.backend_mut())
    }

    fn suspend(&mut self) -> io::Result<()> {
        leave();
        // Stop the whole process group, as a shell does with a job. Under some parents, a stop that is sent to this
        // process alone is lost. Without a shell that could continue it, as after `ssh -t`, the kernel discards
        // SIGTSTP.
        rustix::process::kill_current_process_group(rustix::process::Signal::TSTP)?;
        self.resume()
    }

    fn release(&mut self) {
        leave();
    }

    /// A stop from outside left the terminal in full-screen mode, so restore it before taking it again.
    fn resume(&mut self) -> io::Result<()> {
        leave();
        enter()?;
        self.forget()
    }

    /// crossterm reads 1,024 bytes each time the terminal wakes it, so the rest of a longer paste would wait for the
    /// next key. Setting the terminal's attributes, even unchanged, wakes its readers again.
    fn has_unread_input(&mut self) -> bool {
        let terminal = rustix::stdio::stdin();
        let is_unread = rustix::io::ioctl_fionread(terminal).is_ok_and(|bytes| bytes > 0);
        is_unread && tcgetattr(terminal).and_then(|now| tcsetattr(terminal, OptionalActions::Now, &now)).is_ok()
    }
}

impl<W: Write> Drop for TerminalScreen<W> {
    fn drop(&mut self) {
        leave();
    }
}

fn enter() -> io::Result<()> {
    enable_raw_mode()?;
    TAKEN.store(true, Ordering::SeqCst);
    execute!(io::stdout(), EnterAlternateScreen, EnableBracketedPaste, cursor::Hide)?;
    if MOUSE.load(Ordering::SeqCst) {
        io::stdout().write_all(MOUSE_ON)?;
        io::stdout().flush()?;
    }
    Ok(())
}

/// What has arrived, and what has not, while the console waited for the terminal's answers.
#[derive(Default)]
pub struct EarlyInput {
    pub keys: Vec<Key>,
    pub reply: LateReply,
}

/// Returns whether the terminal's background is light, if the terminal reports it. A second question follows that every
/// terminal answers, so a terminal that does not report colours causes no wait. Must be called before anything else
/// reads from the terminal. The keys that are pressed meanwhile are noted in `early`.
pub fn is_light(early: &mut EarlyInput) -> Option<bool> {
    let until = Instant::now() + REPLY_TIMEOUT;
    io::stdout().write_all(b"\x1b]11;?\x1b\\\x1b[c").and_then(|()| io::stdout().flush()).ok()?;
    let mut input = Vec::new();
    let mut text = String::new();
    let has_replied = |text: &str| text.split_once("\x1b[?").is_some_and(|(_, reply)| reply.contains('c'));
    while !has_replied(&text) {
        let left = until.saturating_duration_since(Instant::now());
        let mut ready = [PollFd::from_borrowed_fd(rustix::stdio::stdin(), PollFlags::IN)];
        if left.is_zero() || !poll(&mut ready, Timespec::try_from(left).ok().as_ref()).is_ok_and(|ready| ready > 0) {
            break;
        }
        let mut part = [0; 64];
        match rustix::io::read(rustix::stdio::stdin(), &mut part) {
            Ok(length @ 1..) => input.extend_from_slice(&part[..length]),
            _ => break,
        }
        text = String::from_utf8_lossy(&input).into_owned();
    }
    early.keys = Key::read(&text);
    if !has_replied(&text) {
        early.reply = LateReply::after(&text);
    }
    theme::is_light_reply(&text)
}

/// Best effort: errors cannot be reported on the way out, and a terminal that is gone needs no restoring.
fn leave() {
    if TAKEN.swap(false, Ordering::SeqCst) {
        if MOUSE.load(Ordering::SeqCst) {
            let _ = io::stdout().write_all(MOUSE_OFF);
        }
        let _ =
            execute!(io::stdout(), EndSynchronizedUpdate, DisableBracketedPaste, LeaveAlternateScreen, cursor::Show);
        let _ = disable_raw_mode();
    }
}

/// Restores the terminal before the previous panic hook prints its message.
fn restore_on_panic() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            leave();
            before(info);
        }));
    });
}

/// Collects a frame and sends it in one write, because ratatui flushes in the middle of a frame.
struct FrameWriter<W> {
    buffer: Vec<u8>,
    out: W,
    hold: Arc<AtomicBool>,
}

impl<W: Write> FrameWriter<W> {
    /// Returns the writer, and the flag that delays its flushes while a frame is being built.
    fn over(out: W) -> (Self, Arc<AtomicBool>) {
        let hold = Arc::new(AtomicBool::new(false));
        let writer = Self { buffer: Vec::with_capacity(16 * 1024), out, hold: hold.clone() };
        (writer, hold)
    }
}

impl<W: Write> Write for FrameWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if !self.hold.load(Ordering::Relaxed) {
            let written = self.out.write_all(&self.buffer);
            // The frame may have contained a join token, so wipe the buffer.
            self.buffer.zeroize();
            written?;
            self.out.flush()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl<W: Write> TerminalScreen<W> {
        /// A screen of that size that writes to `out`. Uses no terminal.
        pub fn elsewhere(out: W, Size { width, height }: Size, theme: Theme) -> io::Result<Self> {
            let (writer, hold) = FrameWriter::over(out);
            let viewport = ratatui::Viewport::Fixed(Rect::new(0, 0, width, height));
            let options = ratatui::TerminalOptions { viewport };
            Ok(Self { terminal: Terminal::with_options(CrosstermBackend::new(writer), options)?, hold, theme })
        }
    }
}
