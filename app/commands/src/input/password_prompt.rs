//! Reads tokens and passphrases from a file, standard input or a prompt without echo. They never come from arguments or
//! the environment.

use std::io::{self, IsTerminal, Write};
use std::path::Path;

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};
use wardroom_keys::{SecretBytes, saved_text};
use wardroom_report::Report;
use zeroize::{Zeroize, Zeroizing};

use super::Input;

/// The longest line that can be typed on a terminal.
const LINE_BYTES_MAX: usize = 1024;

/// Reads a file, or standard input for `-`, and removes the line end. More than `limit` bytes are refused.
pub fn from_file(path: &Path, limit: usize, input: &Input) -> Result<SecretBytes, Report> {
    let is_stdin = path.as_os_str() == "-";
    let shown = if is_stdin { "standard input".to_owned() } else { super::secret_value::shown(path) };
    if is_stdin && input.is_terminal() {
        return Err(Report::usage("standard input is a terminal, which would show the typed text")
            .hint("pipe the text in, specify a file, or omit the option to be prompted"));
    }
    let unreadable = |error: io::Error| {
        Report::failure(format!("cannot read {shown}: {error}")).hint("check the path and its permissions")
    };
    let bytes = input.read(path, limit).map_err(unreadable)?;
    if bytes.len() > limit {
        return Err(
            Report::usage(format!("{shown} contains more than {limit} bytes")).hint("check that it is the right file")
        );
    }
    let text = saved_text(&bytes)
        .ok_or_else(|| Report::failure(format!("{shown} contains invalid UTF-16")).hint("save it as UTF-8"))?;
    Ok(wardroom_sources::trimmed(&text))
}

/// Prompts for one line on the terminal; `hint` is the hint if there is no terminal. Pasted text with several lines,
/// such as a key, is refused, because its first line alone is useless.
pub fn ask(prompt: &str, hint: &str, input: &Input) -> Result<SecretBytes, Report> {
    match input {
        Input::Standard => {}
        Input::Form(Some(typed)) => return Ok(SecretBytes::new(typed.bytes.clone())),
        Input::Form(None) => return Err(Report::usage("this command prompts for hidden input").hint(hint)),
    }
    let (typed, has_more) = typed(prompt, hint)?;
    if has_more {
        return Err(Report::usage("only one line is accepted here, but several were pasted").hint(hint));
    }
    typed.ok_or_else(|| Report::failure("cancelled; nothing was changed").hint(hint))
}

/// Like [`ask`], but returns `None` for control-D or control-C, which end the input if several lines are expected.
pub fn ask_or_end(prompt: &str, hint: &str) -> Result<Option<SecretBytes>, Report> {
    typed(prompt, hint).map(|(typed, _)| typed)
}

/// Also returns whether more text was pasted after the line.
fn typed(prompt: &str, hint: &str) -> Result<(Option<SecretBytes>, bool), Report> {
    let stdin = io::stdin();
    if !stdin.is_terminal() || !io::stderr().is_terminal() {
        return Err(Report::usage("cannot prompt for input: standard input is not a terminal").hint(hint));
    }
    let terminal = |error: io::Error| Report::failure(format!("cannot use the terminal: {error}")).hint(hint);
    let mut notes = io::stderr();
    let (typed, has_more) = {
        // Echo is turned off before the prompt appears, so that an early answer is neither shown nor lost.
        let unreachable = NoEcho::begin().map_err(terminal)?;
        notes.write_all(prompt.as_bytes()).map_err(terminal)?;
        notes.flush().map_err(terminal)?;
        let line = read_line();
        (line, unreachable.take_rest())
    };
    writeln!(notes).map_err(terminal)?;
    match typed.map_err(terminal)? {
        Typed::Line(line) => Ok((Some(line), has_more)),
        Typed::Cancelled => Ok((None, false)),
        Typed::TooLong => Err(Report::usage(format!("the line is longer than {LINE_BYTES_MAX} bytes")).hint(hint)),
    }
}

/// Prompts twice, for values that a typing error would lose.
pub fn ask_twice(prompt: &str, hint: &str, input: &Input) -> Result<SecretBytes, Report> {
    let first = ask(prompt, hint, input)?;
    if first.is_empty() {
        return Err(Report::usage("the input is empty").hint(hint));
    }
    let again = ask("Enter it again: ", hint, input)?;
    if again.equals(first.expose()) {
        return Ok(first);
    }
    Err(Report::usage("the two entries do not match").hint("run the command again"))
}

/// A terminal without echo that passes all keys to this program, also control-C, which would otherwise end it in
/// between. Dropping it restores the previous settings.
struct NoEcho {
    before: Termios,
    unreachable: Termios,
}

impl NoEcho {
    fn begin() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut unreachable = before.clone();
        unreachable.local_modes -= LocalModes::ECHO | LocalModes::ECHONL | LocalModes::ICANON | LocalModes::ISIG;
        unreachable.special_codes[SpecialCodeIndex::VMIN] = 1;
        unreachable.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(io::stdin(), OptionalActions::Flush, &unreachable)?;
        Ok(Self { before, unreachable })
    }

    /// Discards text that was pasted after the line, because the shell would run it and store it in its history.
    /// Returns whether the text was more than white space.
    fn take_rest(&self) -> bool {
        // A read returns after 0.1 s without a key.
        let mut soon = self.unreachable.clone();
        soon.special_codes[SpecialCodeIndex::VMIN] = 0;
        soon.special_codes[SpecialCodeIndex::VTIME] = 1;
        let mut rest = [0_u8; 256];
        let mut has_more = false;
        if tcsetattr(io::stdin(), OptionalActions::Now, &soon).is_err() {
            return false;
        }
        while let Ok(count @ 1..) = rustix::io::read(io::stdin(), &mut rest) {
            has_more |= !rest[..count].trim_ascii().is_empty();
            rest.zeroize();
        }
        has_more
    }
}

impl Drop for NoEcho {
    fn drop(&mut self) {
        // Ignore errors: the terminal may be closed.
        let _ = tcsetattr(io::stdin(), OptionalActions::Flush, &self.before);
    }
}

enum Typed {
    Line(SecretBytes),
    Cancelled,
    TooLong,
}

/// Reads single bytes without the buffer of the standard library, because that buffer is not wiped.
fn read_line() -> io::Result<Typed> {
    let mut line = Line::default();
    let mut byte = [0u8];
    loop {
        let ended = match rustix::io::read(io::stdin(), &mut byte) {
            Ok(0) => Some(Typed::Cancelled),
            Ok(_) => line.take(byte[0]),
            Err(rustix::io::Errno::INTR) => None,
            Err(error) => return Err(error.into()),
        };
        byte.zeroize();
        if let Some(typed) = ended {
            return Ok(typed);
        }
    }
}

#[derive(Default)]
struct Line(Zeroizing<Vec<u8>>);

impl Line {
    fn take(&mut self, byte: u8) -> Option<Typed> {
        match byte {
            b'\r' | b'\n' => return Some(Typed::Line(SecretBytes::new(std::mem::take(&mut *self.0)))),
            0x03 | 0x04 => return Some(Typed::Cancelled), // control-C, control-D
            0x15 => self.0.zeroize(),                     // control-U
            0x08 | 0x7f => self.erase_character(),
            _ if self.0.len() == LINE_BYTES_MAX => return Some(Typed::TooLong),
            byte => self.0.push(byte),
        }
        None
    }

    /// Removes the last character, which may have several bytes.
    fn erase_character(&mut self) {
        while let Some(byte) = self.0.pop() {
            if byte & 0xc0 != 0x80 {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use wardroom_report::Exit;

    use super::*;

    fn typed(keys: &str) -> Option<String> {
        let mut line = Line::default();
        for byte in keys.bytes() {
            match line.take(byte) {
                Some(Typed::Line(line)) => return String::from_utf8(line.expose().to_vec()).ok(),
                Some(_) => return None,
                None => {}
            }
        }
        panic!("the line has no end")
    }

    #[test]
    fn a_typed_line_can_be_corrected() {
        assert_eq!(typed("correct\r").as_deref(), Some("correct"));
        assert_eq!(typed("horx\u{7f}se\n").as_deref(), Some("horse"));
        assert_eq!(typed("grü\u{8}u\n").as_deref(), Some("gru"));
        assert_eq!(typed("wrong\u{15}right\n").as_deref(), Some("right"));
        assert_eq!(typed("\u{7f}\n").as_deref(), Some(""));
        assert_eq!(typed("abc\u{3}"), None);
        assert_eq!(typed(&format!("{}\n", "x".repeat(LINE_BYTES_MAX + 1))), None);
    }

    #[test]
    fn a_file_is_read_without_its_line_end() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        std::fs::write(&path, " correct horse \r\n").unwrap();
        assert!(from_file(&path, 100, &Input::Standard).unwrap().equals(b" correct horse "));
        std::fs::write(&path, "x".repeat(101)).unwrap();
        assert_eq!(from_file(&path, 100, &Input::Standard).err().unwrap().exit, Exit::Usage);
        let report = from_file(&folder.path().join("none"), 100, &Input::Standard).err().unwrap();
        assert!(report.message.contains("none"), "{}", report.message);
    }
}
