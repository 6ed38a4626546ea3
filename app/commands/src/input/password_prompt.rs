//! Reads tokens and passphrases from a file, standard input or a prompt without echo. They never come from arguments or
//! the environment.

use std::io::{self, IsTerminal, Write};
use std::path::Path;

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};
use wardroom_keys::{SecretBytes, normalize_to_utf8};
use wardroom_report::Report;
use zeroize::{Zeroize, Zeroizing};

use super::Input;

/// The longest line that can be typed on a terminal.
const LINE_BYTES_MAX: usize = 1024;

/// Reads a file, or standard input for `-`, and removes the trailing newline. More than `limit` bytes are an error.
pub fn from_file(path: &Path, limit: usize, input: &Input) -> Result<SecretBytes, Report> {
    let is_stdin = path.as_os_str() == "-";
    let origin = if is_stdin { "standard input".to_owned() } else { super::secret_value::display_path(path) };
    if is_stdin && input.is_terminal() {
        return Err(Report::usage("standard input is a terminal, which would show the typed text")
            .hint("pipe the text in, specify a file, or omit the option to be prompted"));
    }

    let bytes = input.read(path, limit).map_err(|error| {
        Report::failure(format!("cannot read {origin}: {error}")).hint("check the path and its permissions")
    })?;
    if bytes.len() > limit {
        return Err(
            Report::usage(format!("{origin} contains more than {limit} bytes")).hint("check that it is the right file")
        );
    }
    let text = normalize_to_utf8(&bytes)
        .ok_or_else(|| Report::failure(format!("{origin} contains invalid UTF-16")).hint("save it as UTF-8"))?;
    Ok(wardroom_sources::trim_value(&text))
}

/// Prompts for one line on the terminal, without echo. In the console, returns the form's hidden field instead. `hint`
/// is added to any error. Pasted text with several lines, such as a PEM key, is refused rather than cut off.
pub fn ask(prompt: &str, hint: &str, input: &Input) -> Result<SecretBytes, Report> {
    match input {
        Input::Standard => {}
        Input::Form(Some(typed)) => return Ok(SecretBytes::new(typed.bytes.clone())),
        Input::Form(None) => return Err(Report::usage("this command prompts for hidden input").hint(hint)),
    }
    let answer = prompt_on_terminal(prompt, hint)?;
    if answer.has_more_lines {
        return Err(Report::usage("only one line is accepted here, but several were pasted").hint(hint));
    }
    answer.line.ok_or_else(|| Report::failure("cancelled; nothing was changed").hint(hint))
}

/// Like [`ask`], but returns `None` instead of an error if the user presses Ctrl-D or Ctrl-C. This is for callers that
/// prompt repeatedly until the user ends the input.
pub fn ask_or_end(prompt: &str, hint: &str) -> Result<Option<SecretBytes>, Report> {
    Ok(prompt_on_terminal(prompt, hint)?.line)
}

/// What the user has entered at a prompt.
struct Answer {
    /// `None` if the user has cancelled the prompt.
    line: Option<SecretBytes>,
    /// Whether more text was pasted after the line. That text has been discarded.
    has_more_lines: bool,
}

/// Writes the prompt to standard error, and reads one line from the terminal without echo.
fn prompt_on_terminal(prompt: &str, hint: &str) -> Result<Answer, Report> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Err(Report::usage("cannot prompt for input: standard input is not a terminal").hint(hint));
    }
    let terminal_error = |error: io::Error| Report::failure(format!("cannot use the terminal: {error}")).hint(hint);
    let mut stderr = io::stderr();

    // Echo is turned off before the prompt appears, so that an early answer is neither shown nor lost.
    let no_echo = NoEcho::begin().map_err(terminal_error)?;
    stderr.write_all(prompt.as_bytes()).map_err(terminal_error)?;
    stderr.flush().map_err(terminal_error)?;
    let typed = read_line();
    let has_more_lines = no_echo.discard_pending_input();
    drop(no_echo);

    writeln!(stderr).map_err(terminal_error)?;
    match typed.map_err(terminal_error)? {
        Typed::Line(line) => Ok(Answer { line: Some(line), has_more_lines }),
        Typed::ControlKey => Err(Report::usage("the input contains a control key, such as Ctrl-V, an arrow or tab")
            .hint(format!("try again; most terminals paste with Ctrl-Shift-V. Otherwise, {hint}"))),
        Typed::Cancelled => Ok(Answer { line: None, has_more_lines: false }),
        Typed::TooLong => Err(Report::usage(format!("the line is longer than {LINE_BYTES_MAX} bytes")).hint(hint)),
    }
}

/// Prompts twice and compares the answers, because the user cannot see a typing error in hidden input.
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

/// Turns off the terminal's echo until this value is dropped.
///
/// Meanwhile, Ctrl-C arrives as an ordinary byte instead of a signal. The signal would kill the program before it could
/// turn the echo back on.
struct NoEcho {
    original_settings: Termios,
    no_echo_settings: Termios,
}

impl NoEcho {
    /// Turns off echo, line editing and signal keys, and discards any input that is already waiting.
    fn begin() -> io::Result<Self> {
        let original_settings = tcgetattr(io::stdin())?;
        let mut settings = original_settings.clone();
        settings.local_modes -= LocalModes::ECHO | LocalModes::ECHONL | LocalModes::ICANON | LocalModes::ISIG;
        // With these settings, a read waits for one byte, without a timeout.
        settings.special_codes[SpecialCodeIndex::VMIN] = 1;
        settings.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(io::stdin(), OptionalActions::Flush, &settings)?;
        Ok(Self { original_settings, no_echo_settings: settings })
    }

    /// Reads and discards any text that was pasted after the first line. Otherwise the shell would get that text, run
    /// it, and store it in its history. Returns whether the text contained anything but white space.
    fn discard_pending_input(&self) -> bool {
        // With these settings, a read returns nothing after 0.1 s without input.
        let mut settings = self.no_echo_settings.clone();
        settings.special_codes[SpecialCodeIndex::VMIN] = 0;
        settings.special_codes[SpecialCodeIndex::VTIME] = 1;
        if tcsetattr(io::stdin(), OptionalActions::Now, &settings).is_err() {
            return false;
        }

        let mut buffer = [0_u8; 256];
        let mut has_text = false;
        while let Ok(count @ 1..) = rustix::io::read(io::stdin(), &mut buffer) {
            has_text |= !buffer[..count].trim_ascii().is_empty();
            buffer.zeroize();
        }
        has_text
    }
}

impl Drop for NoEcho {
    fn drop(&mut self) {
        // Ignore errors: the terminal may be closed.
        let _ = tcsetattr(io::stdin(), OptionalActions::Flush, &self.original_settings);
    }
}

enum Typed {
    Line(SecretBytes),
    Cancelled,
    /// The line has a key that was meant to paste or edit. The user cannot see that it did neither.
    ControlKey,
    TooLong,
}

/// Reads a line from standard input, byte by byte. We bypass the standard library's input buffer, because it is never
/// wiped and would keep a copy of the secret.
fn read_line() -> io::Result<Typed> {
    let mut line = Line::default();
    let mut byte = [0u8];
    loop {
        let final_result = match rustix::io::read(io::stdin(), &mut byte) {
            Ok(0) => Some(Typed::Cancelled), // end of input
            Ok(_) => line.apply_byte(byte[0]),
            Err(rustix::io::Errno::INTR) => None,
            Err(error) => return Err(error.into()),
        };
        byte.zeroize();
        if let Some(typed) = final_result {
            return Ok(typed);
        }
    }
}

/// A line that is being typed.
#[derive(Default)]
struct Line(Zeroizing<Vec<u8>>);

impl Line {
    /// Applies one typed byte to the line. Returns the result if the byte ends the input.
    fn apply_byte(&mut self, byte: u8) -> Option<Typed> {
        match byte {
            b'\r' | b'\n' if self.0.iter().any(u8::is_ascii_control) => return Some(Typed::ControlKey),
            b'\r' | b'\n' => return Some(Typed::Line(SecretBytes::new(std::mem::take(&mut *self.0)))),
            0x03 | 0x04 => return Some(Typed::Cancelled), // control-C, control-D
            0x15 => self.0.zeroize(),                     // control-U
            0x17 => self.erase_word(),                    // control-W
            0x08 | 0x7f => self.erase_character(),        // backspace, delete
            _ if self.0.len() == LINE_BYTES_MAX => return Some(Typed::TooLong),
            byte => self.0.push(byte),
        }
        None
    }

    fn erase_word(&mut self) {
        let space = self.0.trim_ascii_end().iter().rposition(u8::is_ascii_whitespace);
        self.0.truncate(space.map_or(0, |index| index + 1));
    }

    /// Removes the last character, which may have several bytes.
    fn erase_character(&mut self) {
        while let Some(byte) = self.0.pop() {
            let is_utf8_continuation = byte & 0xc0 == 0x80;
            if !is_utf8_continuation {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use wardroom_report::Exit;

    use super::*;

    fn typed(keys: &str) -> Option<String> {
        let mut line = Line::default();
        for byte in keys.bytes() {
            match line.apply_byte(byte) {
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
        assert_eq!(typed("one tow \u{17}two\n").as_deref(), Some("one two"));
        assert_eq!(typed("\u{16}\u{7f}pasted\n").as_deref(), Some("pasted"));
        for refused in ["abc\u{3}", "\u{16}\n", "\u{16}pasted\n", "ac\u{1b}[Db\n", "a\t\n"] {
            assert_eq!(typed(refused), None, "{refused:?}");
        }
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
