//! Converts terminal events into messages, and listens for the signals that end, resume or resize the console.
//!
//! We have to catch signals such as SIGHUP, which a dropped SSH session sends. By default they would kill the process
//! and leave the terminal in raw mode.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use crossterm::event::{Event, KeyEvent, KeyEventKind, KeyModifiers, MouseButton, MouseEvent, MouseEventKind};
use ratatui::layout::Position;
use tokio::signal::unix::{self, SignalKind};
use wardroom_api::v1::Confidential;

use crate::input::{Code, Key};
use crate::msg::{Mouse, Msg};

pub const SIGHUP: i32 = 1;
pub const SIGINT: i32 = 2;
pub const SIGQUIT: i32 = 3;
const SIGTERM: i32 = 15;

/// Returns the message for a terminal event, or `None` if the console ignores the event.
pub fn to_message(event: Event) -> Option<Msg> {
    match event {
        Event::Key(event) => convert_key(event).map(Msg::Key),
        Event::Paste(text) => Some(Msg::Paste(Confidential::new(text.into_bytes()))),
        // We learn of resizes from SIGWINCH instead, because crossterm loses a resize that arrives together with a key.
        Event::Resize(..) | Event::FocusGained | Event::FocusLost => None,
        Event::Mouse(event) => convert_mouse(event).map(Msg::Mouse),
    }
}

/// Filters out the terminal's late reply to our query for its background color (OSC 11).
///
/// If the reply arrives after we have stopped waiting for it, crossterm reports it as key presses: alt-`]`, the
/// characters of `11;rgb:1e1e/1e1e/1e1e`, and alt-`\` or ctrl-g. These would trigger actions unless they are dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LateReply {
    /// The terminal is no longer expected to reply to our query for its background color.
    #[default]
    Over,
    /// The terminal has not started to reply to our query for its background color.
    Awaited,
    /// The last key was esc, which may be the first half of the ESC `]` that starts the terminal's reply about its
    /// background color. A slow connection can deliver the two separately.
    AfterEsc,
    /// The terminal's reply about its background color has started, but not ended.
    Arriving,
}

impl LateReply {
    /// Returns how much of the terminal's reply about its background color is in `input`, which had arrived when the
    /// console stopped waiting for that reply.
    pub fn from_early_input(input: &str) -> Self {
        // The reply starts with ESC `]`, and ends with BEL or with ESC `\`.
        match input.split_once("\x1b]") {
            Some((_, reply)) if reply.contains(['\x07', '\\']) => Self::Over,
            Some(_) => Self::Arriving,
            None if input.ends_with('\x1b') => Self::AfterEsc,
            None => Self::Awaited,
        }
    }

    /// Advances the state, and returns whether the event must be dropped because it is part of the terminal's late
    /// reply to our query for its background color.
    pub fn consume(&mut self, event: &Event) -> bool {
        let Event::Key(KeyEvent { code, modifiers, .. }) = *event else { return false };
        let (next_state, is_part_of_reply) = match (*self, code) {
            // The reply ends with ctrl-g, or with a backslash after esc or alt.
            (Self::Arriving, Code::Char('g')) if modifiers.contains(KeyModifiers::CONTROL) => (Self::Over, true),
            (Self::Arriving, Code::Char('\\')) => (Self::Over, true),
            (Self::Arriving, Code::Char(character))
                if is_color_character(character) && modifiers != KeyModifiers::CONTROL =>
            {
                (Self::Arriving, true)
            }
            (Self::Arriving, Code::Esc) | (Self::AfterEsc, Code::Char(']')) => (Self::Arriving, true),
            // Any other key comes from the user, so no more of the reply is expected.
            (Self::Arriving | Self::Over, _) => (Self::Over, false),
            // The reply starts with alt-`]`, or with esc and `]` as two keys.
            (_, Code::Char(']')) if modifiers.contains(KeyModifiers::ALT) => (Self::Arriving, true),
            (_, Code::Esc) => (Self::AfterEsc, false),
            _ => (Self::Awaited, false),
        };
        *self = next_state;
        is_part_of_reply
    }
}

/// Whether the character can occur in the terminal's report of its background color, such as `11;rgb:1e1e/1e1e/1e1e`.
fn is_color_character(character: char) -> bool {
    character.is_ascii_hexdigit() || "rg;:/".contains(character)
}

fn convert_mouse(event: MouseEvent) -> Option<Mouse> {
    match event.kind {
        MouseEventKind::Down(MouseButton::Left) => Some(Mouse::Click(Position::new(event.column, event.row))),
        MouseEventKind::ScrollUp => Some(Mouse::WheelUp),
        MouseEventKind::ScrollDown => Some(Mouse::WheelDown),
        _ => None,
    }
}

/// Converts a key event to the console's own representation. `None` for key releases and unsupported alt combinations.
///
/// For left, right and backspace, the result's `ctrl` flag means "by a whole word", and alt sets it.
fn convert_key(event: KeyEvent) -> Option<Key> {
    if event.kind == KeyEventKind::Release {
        return None;
    }

    let alt = event.modifiers.contains(KeyModifiers::ALT);
    let ctrl = event.modifiers.contains(KeyModifiers::CONTROL);
    let (code, ctrl) = match event.code {
        // Some terminals send ctrl-h for backspace; nothing else is bound to it.
        Code::Char('h') if ctrl => (Code::Backspace, false),
        // Some terminals send alt-b and alt-f to move by a word.
        Code::Char('b') if alt && !ctrl => (Code::Left, true),
        Code::Char('f') if alt && !ctrl => (Code::Right, true),
        code @ (Code::Left | Code::Right) => (code, ctrl || alt),
        Code::Backspace => (Code::Backspace, alt),
        _ if alt => return None,
        Code::Char(character) if ctrl => (Code::Char(character.to_ascii_lowercase()), true),
        Code::Tab if event.modifiers.contains(KeyModifiers::SHIFT) => (Code::BackTab, false),
        code => (code, false),
    };
    Some(Key { code, ctrl })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// The process continues after it was stopped.
    Continue,
    /// The terminal may have another size.
    Resized,
    /// The console must exit because of the signal with this number.
    End(i32),
}

/// The Unix signals that the console listens for, each paired with what the console should do about it.
pub struct Signals([(unix::Signal, Signal); 6]);

impl Signals {
    pub fn listen() -> io::Result<Self> {
        Ok(Self([
            (unix::signal(SignalKind::terminate())?, Signal::End(SIGTERM)),
            (unix::signal(SignalKind::hangup())?, Signal::End(SIGHUP)),
            (unix::signal(SignalKind::interrupt())?, Signal::End(SIGINT)),
            (unix::signal(SignalKind::quit())?, Signal::End(SIGQUIT)),
            // tokio has no name for SIGCONT.
            (unix::signal(SignalKind::from_raw(rustix::process::Signal::CONT.as_raw()))?, Signal::Continue),
            (unix::signal(SignalKind::window_change())?, Signal::Resized),
        ]))
    }

    /// Waits for the next signal. The future is cancel-safe: dropping it loses no signal.
    pub async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            for (stream, meaning) in &mut self.0 {
                if stream.poll_recv(context).is_ready() {
                    return Poll::Ready(*meaning);
                }
            }
            Poll::Pending
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::key::{char_key, ctrl as with_ctrl, key as bare};

    fn press(code: Code, modifiers: KeyModifiers) -> Option<Key> {
        convert_key(KeyEvent::new(code, modifiers))
    }

    #[test]
    fn presses_become_keys() {
        assert_eq!(press(Code::Char('D'), KeyModifiers::SHIFT), Some(char_key('D')));
        assert_eq!(press(Code::Char('d'), KeyModifiers::CONTROL), Some(with_ctrl('d')));
        assert_eq!(press(Code::Char('h'), KeyModifiers::CONTROL), Some(bare(Code::Backspace)));
        assert_eq!(press(Code::Tab, KeyModifiers::SHIFT), Some(bare(Code::BackTab)));
        assert_eq!(press(Code::Char('x'), KeyModifiers::ALT), None);
        assert_eq!(press(Code::Char('b'), KeyModifiers::ALT), Some(Key { code: Code::Left, ctrl: true }));
        assert_eq!(press(Code::Right, KeyModifiers::CONTROL), Some(Key { code: Code::Right, ctrl: true }));
        assert_eq!(press(Code::Backspace, KeyModifiers::ALT), Some(Key { code: Code::Backspace, ctrl: true }));
        let mut release = KeyEvent::new(Code::Enter, KeyModifiers::NONE);
        release.kind = KeyEventKind::Release;
        assert_eq!(convert_key(release), None);
    }

    #[test]
    fn a_late_answer_of_the_terminal_is_not_typed() {
        // `^` stands for alt with the next character, `~` for esc alone, and `!` for ctrl-g.
        for (before, late, typed) in [
            ("", "4^]11;rgb:1e1e/1e1e/1e1e^\\b", "4b"),
            ("", "^]11;rgb:FFFF/ffff/ffff!1b", "1b"),
            ("", "~]11;rgb:1e1e/1e1e/1e1e~\\b", "~b"),
            ("\x1b]11;rgb:1e", "1e/1e1e/1e1e^\\b", "b"),
            ("\x1b]11;rgb:1e1e/1e1e/1e1e\x07", "1b", "1b"),
            ("", "]1b", "]1b"),
        ] {
            let mut reply = LateReply::from_early_input(before);
            let mut passed = String::new();
            let mut characters = late.chars();
            while let Some(character) = characters.next() {
                let event = match character {
                    '^' => KeyEvent::new(Code::Char(characters.next().unwrap_or_default()), KeyModifiers::ALT),
                    '~' => KeyEvent::new(Code::Esc, KeyModifiers::NONE),
                    '!' => KeyEvent::new(Code::Char('g'), KeyModifiers::CONTROL),
                    _ => KeyEvent::new(Code::Char(character), KeyModifiers::NONE),
                };
                if !reply.consume(&Event::Key(event)) {
                    passed.push(character);
                }
            }
            assert_eq!(passed, typed, "{late}");
        }
    }
}
