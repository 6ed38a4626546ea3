//! Converts terminal events into messages, and listens for signals that end, resume or resize the console. An SSH
//! session that breaks off sends SIGHUP. By default such signals would end the program and leave the terminal in raw
//! mode.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use crossterm::event::{Event, KeyEvent, KeyEventKind, KeyModifiers, MouseButton, MouseEvent, MouseEventKind};
use ratatui::layout::Position;
use tokio::signal::unix::{self, SignalKind};
use wardroom_api::v1::Confidential;

use crate::input::{Code, Key};
use crate::msg::{Mouse, Msg};

/// Returns the message for a terminal event, or `None` if the console ignores the event.
pub fn message(event: Event) -> Option<Msg> {
    match event {
        Event::Key(event) => key(event).map(Msg::Key),
        Event::Paste(text) => Some(Msg::Paste(Confidential::new(text.into_bytes()))),
        // The event loop gets new sizes from the signal, because the library loses a resize that comes together with a
        // key.
        Event::Resize(..) | Event::FocusGained | Event::FocusLost => None,
        Event::Mouse(event) => mouse(event).map(Msg::Mouse),
    }
}

/// Drops the terminal's answer about its background (OSC 11) if it comes after the console has stopped waiting. The
/// library reports it as keys: alt-`]`, the characters of `11;rgb:1e1e/1e1e/1e1e`, and alt-`\` or ctrl-g.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LateReply {
    #[default]
    Over,
    Awaited,
    /// The last key was esc. A slow line can separate it from the `]`.
    AfterEsc,
    Arriving,
}

impl LateReply {
    /// The state after this input, which lacks the answer to the console's last question.
    pub fn after(input: &str) -> Self {
        match input.split_once("\x1b]") {
            Some((_, reply)) if reply.contains(['\x07', '\\']) => Self::Over,
            Some(_) => Self::Arriving,
            None if input.ends_with('\x1b') => Self::AfterEsc,
            None => Self::Awaited,
        }
    }

    /// Whether the event is a part of the answer.
    pub fn takes(&mut self, event: &Event) -> bool {
        let Event::Key(KeyEvent { code, modifiers, .. }) = *event else { return false };
        let is_of_colour = |character: char| character.is_ascii_hexdigit() || "rg;:/".contains(character);
        let (next, is_part) = match (*self, code) {
            (Self::Arriving, Code::Char('g')) if modifiers.contains(KeyModifiers::CONTROL) => (Self::Over, true),
            (Self::Arriving, Code::Char('\\')) => (Self::Over, true),
            (Self::Arriving, Code::Char(character))
                if is_of_colour(character) && modifiers != KeyModifiers::CONTROL =>
            {
                (Self::Arriving, true)
            }
            (Self::Arriving, Code::Esc) | (Self::AfterEsc, Code::Char(']')) => (Self::Arriving, true),
            (Self::Arriving | Self::Over, _) => (Self::Over, false),
            (_, Code::Char(']')) if modifiers.contains(KeyModifiers::ALT) => (Self::Arriving, true),
            (_, Code::Esc) => (Self::AfterEsc, false),
            _ => (Self::Awaited, false),
        };
        *self = next;
        is_part
    }
}

fn mouse(event: MouseEvent) -> Option<Mouse> {
    match event.kind {
        MouseEventKind::Down(MouseButton::Left) => Some(Mouse::Click(Position::new(event.column, event.row))),
        MouseEventKind::ScrollUp => Some(Mouse::Up),
        MouseEventKind::ScrollDown => Some(Mouse::Down),
        _ => None,
    }
}

fn key(event: KeyEvent) -> Option<Key> {
    let alt = event.modifiers.contains(KeyModifiers::ALT);
    let ctrl = event.modifiers.contains(KeyModifiers::CONTROL);
    let (code, ctrl) = match event.code {
        _ if event.kind == KeyEventKind::Release => return None,
        // Some terminals send ctrl-h for backspace; nothing else is bound to it.
        Code::Char('h') if ctrl => (Code::Backspace, false),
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
    /// End with this signal's number.
    End(i32),
}

/// Each stream of signals, with its meaning.
pub struct Signals([(unix::Signal, Signal); 6]);

impl Signals {
    pub fn listen() -> io::Result<Self> {
        let on = |kind, meaning| unix::signal(kind).map(|stream| (stream, meaning));
        Ok(Self([
            on(SignalKind::terminate(), Signal::End(15))?,
            on(SignalKind::hangup(), Signal::End(1))?,
            on(SignalKind::interrupt(), Signal::End(2))?,
            on(SignalKind::quit(), Signal::End(3))?,
            // tokio has no name for SIGCONT.
            on(SignalKind::from_raw(rustix::process::Signal::CONT.as_raw()), Signal::Continue)?,
            on(SignalKind::window_change(), Signal::Resized)?,
        ]))
    }

    /// Returns the next signal. Safe to drop and call again.
    pub async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let mut streams = self.0.iter_mut();
            let came = streams.find_map(|(stream, meaning)| stream.poll_recv(context).is_ready().then_some(*meaning));
            came.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::key::{char_key, ctrl as with_ctrl, key as bare};

    fn press(code: Code, modifiers: KeyModifiers) -> Option<Key> {
        key(KeyEvent::new(code, modifiers))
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
        assert_eq!(key(release), None);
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
            let mut reply = LateReply::after(before);
            let mut passed = String::new();
            let mut characters = late.chars();
            while let Some(character) = characters.next() {
                let event = match character {
                    '^' => KeyEvent::new(Code::Char(characters.next().unwrap_or_default()), KeyModifiers::ALT),
                    '~' => KeyEvent::new(Code::Esc, KeyModifiers::NONE),
                    '!' => KeyEvent::new(Code::Char('g'), KeyModifiers::CONTROL),
                    _ => KeyEvent::new(Code::Char(character), KeyModifiers::NONE),
                };
                if !reply.takes(&Event::Key(event)) {
                    passed.push(character);
                }
            }
            assert_eq!(passed, typed, "{late}");
        }
    }
}
