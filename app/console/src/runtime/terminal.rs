//! Switches the terminal to full-screen mode, and restores it on every exit: return, error, signal, suspension and
//! panic. Full-screen mode means raw mode, alternate screen and bracketed paste. To avoid flicker, each frame is sent
//! in one write, wrapped in the escape sequences for synchronized output (DEC mode 2026).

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

/// Whether the terminal is in full-screen mode. This keeps the panic hook and `Drop` from both restoring it.
static IS_FULL_SCREEN: AtomicBool = AtomicBool::new(false);
/// Whether the terminal should report mouse events.
static WANTS_MOUSE: AtomicBool = AtomicBool::new(false);
/// The escape sequences that make the terminal report clicks and the wheel. We do not ask for mouse movements, which
/// would flood a slow connection.
const MOUSE_ON: &[u8] = b"\x1b[?1000h\x1b[?1006h";
const MOUSE_OFF: &[u8] = b"\x1b[?1006l\x1b[?1000l";
/// The longest wait for the terminal to reply to the query about its background color.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The terminal operations that the event loop uses. Tests implement this trait without a terminal.
pub trait Screen {
    fn size(&self) -> Size;
    fn draw(&mut self, model: &Model) -> io::Result<Geometry>;
    /// Forgets what is on the screen, so that the next frame is drawn completely.
    fn invalidate(&mut self) -> io::Result<()>;
    /// Copies the text to the terminal's clipboard.
    fn copy(&mut self, text: &[u8]) -> io::Result<()>;
    /// Releases the terminal, stops the process group, and takes the terminal again when the process continues.
    fn suspend(&mut self) -> io::Result<()>;
    /// Gives the terminal to another program until `resume`.
    fn release(&mut self);
    /// Returns to full-screen mode after `release`, or after this process was stopped and continued.
    fn resume(&mut self) -> io::Result<()>;
    /// Whether the terminal has sent input that has not been parsed into events yet. If so, this also wakes the reader
    /// of terminal events, so that the input gets parsed.
    fn has_unread_input(&mut self) -> bool {
        false
    }
}

/// The terminal in full-screen mode. Dropping it restores the terminal.
pub struct TerminalScreen<W: Write = Stdout> {
    terminal: Terminal<CrosstermBackend<FrameWriter<W>>>,
    /// Set while a frame is being built, to delay all flushes until the frame is complete.
    delay_flush: Arc<AtomicBool>,
    theme: Theme,
}

/// Whether there is a terminal that supports full-screen mode.
pub fn is_usable() -> bool {
    let dumb = std::env::var("TERM").is_ok_and(|term| term == "dumb");
    io::stdin().is_terminal() && io::stdout().is_terminal() && !dumb
}

impl TerminalScreen {
    /// Switches the terminal to full-screen mode, and installs a panic hook that restores it. `choose_theme` is called
    /// after the switch, so that it can query the background color.
    pub fn enter(choose_theme: impl FnOnce() -> Theme, wants_mouse: bool) -> io::Result<Self> {
        restore_on_panic();
        WANTS_MOUSE.store(wants_mouse, Ordering::SeqCst);
        enter_full_screen()?;
        let theme = choose_theme();
        let (writer, delay_flush) = FrameWriter::new(io::stdout());
        match Terminal::new(CrosstermBackend::new(writer)) {
            Ok(terminal) => Ok(Self { terminal, delay_flush, theme }),
            Err(error) => {
                leave_full_screen();
                Err(error)
            }
        }
    }
}

impl<W: Write> TerminalScreen<W> {
    fn render_frame(&mut self, model: &Model) -> io::Result<Geometry> {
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
        // Hold back the output until the frame is complete, so that the terminal receives it in one piece.
        self.delay_flush.store(true, Ordering::Relaxed);
        let result = self.render_frame(model);
        self.delay_flush.store(false, Ordering::Relaxed);
        let geometry = result?;
        Write::flush(self.terminal.backend_mut())?;
        Ok(geometry)
    }

    /// This calls ratatui's `resize` and not `clear`. `clear` asks the terminal for the cursor position, and would
    /// compete with our event stream for the answer.
    fn invalidate(&mut self) -> io::Result<()> {
        let Size { width, height } = self.size();
        self.terminal.resize(Rect::new(0, 0, width, height))
    }

    /// Copies with the OSC 52 escape sequence. We cannot tell whether that worked, because the terminal does not reply.
    fn copy(&mut self, text: &[u8]) -> io::Result<()> {
        let encoded = Zeroizing::new(BASE64_STANDARD.encode(text));
        write!(self.terminal.backend_mut(), "\x1b]52;c;{}\x07", encoded.as_str())?;
        Write::flush(self.terminal.backend_mut())
    }

    fn suspend(&mut self) -> io::Result<()> {
        leave_full_screen();
        // Stop the whole process group, as ctrl-z would. Under some parent processes, stopping only ourselves has no
        // effect. If there is no shell that could continue us, as after `ssh -t`, the kernel discards SIGTSTP and we
        // resume at once.
        rustix::process::kill_current_process_group(rustix::process::Signal::TSTP)?;
        self.resume()
    }

    fn release(&mut self) {
        leave_full_screen();
    }

    /// If another process has stopped us, we still think that we are in full-screen mode, while the shell has changed
    /// the terminal. So leave that mode first, and then enter it afresh.
    fn resume(&mut self) -> io::Result<()> {
        leave_full_screen();
        enter_full_screen()?;
        self.invalidate()
    }

    fn has_unread_input(&mut self) -> bool {
        let terminal = rustix::stdio::stdin();
        let has_unread_bytes = rustix::io::ioctl_fionread(terminal).is_ok_and(|bytes| bytes > 0);
        if !has_unread_bytes {
            return false;
        }
        // crossterm reads 1,024 bytes each time the terminal wakes it, so the rest of a longer paste would wait for the
        // next key. Setting the terminal's attributes, even unchanged, wakes its readers again. If that fails, report
        // no input, so that the caller does not wait for it.
        let Ok(attributes) = tcgetattr(terminal) else { return false };
        tcsetattr(terminal, OptionalActions::Now, &attributes).is_ok()
    }
}

impl<W: Write> Drop for TerminalScreen<W> {
    fn drop(&mut self) {
        leave_full_screen();
    }
}

fn enter_full_screen() -> io::Result<()> {
    enable_raw_mode()?;
    IS_FULL_SCREEN.store(true, Ordering::SeqCst);
    execute!(io::stdout(), EnterAlternateScreen, EnableBracketedPaste, cursor::Hide)?;
    if WANTS_MOUSE.load(Ordering::SeqCst) {
        io::stdout().write_all(MOUSE_ON)?;
        io::stdout().flush()?;
    }
    Ok(())
}

/// The input that arrived while the console waited for the terminal to report its background color.
#[derive(Default)]
pub struct EarlyInput {
    pub keys: Vec<Key>,
    /// How much of the terminal's reply about its background color is still to come.
    pub late_reply: LateReply,
}

/// Returns whether the terminal's background is light, or `None` if the terminal does not report it. Must be called
/// before anything else reads from the terminal. Keys that are pressed in the meantime are stored in `early`.
pub fn query_light_background(early: &mut EarlyInput) -> Option<bool> {
    let deadline = Instant::now() + REPLY_TIMEOUT;
    // The query for the color is followed by one for the device attributes, which every terminal answers. That second
    // reply ends the wait even if the terminal does not report colors.
    io::stdout().write_all(b"\x1b]11;?\x1b\\\x1b[c").ok()?;
    io::stdout().flush().ok()?;

    let mut input = Vec::new();
    let mut text = String::new();
    while !has_device_attributes(&text) && wait_for_input(deadline) {
        let mut buffer = [0; 64];
        match rustix::io::read(rustix::stdio::stdin(), &mut buffer) {
            Ok(length @ 1..) => input.extend_from_slice(&buffer[..length]),
            _ => break,
        }
        text = String::from_utf8_lossy(&input).into_owned();
    }

    early.keys = Key::parse_terminal_input(&text);
    if !has_device_attributes(&text) {
        early.late_reply = LateReply::from_early_input(&text);
    }
    theme::is_light_reply(&text)
}

/// Whether the input contains the terminal's complete reply to the query for its device attributes, which starts with
/// ESC `[?` and ends with `c`.
fn has_device_attributes(input: &str) -> bool {
    input.split_once("\x1b[?").is_some_and(|(_, reply)| reply.contains('c'))
}

/// Waits until standard input is readable. Returns false if the deadline passes first, or polling fails.
fn wait_for_input(deadline: Instant) -> bool {
    let time_left = deadline.saturating_duration_since(Instant::now());
    if time_left.is_zero() {
        return false;
    }
    let mut stdin = [PollFd::from_borrowed_fd(rustix::stdio::stdin(), PollFlags::IN)];
    let timeout = Timespec::try_from(time_left).ok();
    poll(&mut stdin, timeout.as_ref()).is_ok_and(|ready_count| ready_count > 0)
}

/// Restores the terminal. Errors are ignored: they could not be displayed, and a closed terminal needs no restoring.
fn leave_full_screen() {
    if IS_FULL_SCREEN.swap(false, Ordering::SeqCst) {
        if WANTS_MOUSE.load(Ordering::SeqCst) {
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
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            leave_full_screen();
            previous_hook(info);
        }));
    });
}

/// Buffers the output of a whole frame and sends it in one write. ratatui flushes in the middle of a frame, which would
/// otherwise show half-drawn frames.
struct FrameWriter<W> {
    buffer: Vec<u8>,
    out: W,
    delay_flush: Arc<AtomicBool>,
}

impl<W: Write> FrameWriter<W> {
    /// Returns the writer, and the flag that delays its flushes while a frame is being built.
    fn new(out: W) -> (Self, Arc<AtomicBool>) {
        let delay_flush = Arc::new(AtomicBool::new(false));
        let writer = Self { buffer: Vec::with_capacity(16 * 1024), out, delay_flush: delay_flush.clone() };
        (writer, delay_flush)
    }
}

impl<W: Write> Write for FrameWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if !self.delay_flush.load(Ordering::Relaxed) {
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
            let (writer, delay_flush) = FrameWriter::new(out);
            let viewport = ratatui::Viewport::Fixed(Rect::new(0, 0, width, height));
            let options = ratatui::TerminalOptions { viewport };
            Ok(Self { terminal: Terminal::with_options(CrosstermBackend::new(writer), options)?, delay_flush, theme })
        }
    }
}
