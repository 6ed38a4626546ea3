//! Reads unlock keys, or shares of a split key, from a prompt, a file, a file descriptor or standard input. They never
//! come from arguments or the environment.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::path::{Path, PathBuf};

use wardroom_keys::SecretBytes;
use wardroom_report::{Report, sanitize};

use crate::input::{extract_key, password_prompt};
use crate::nouns::swarm::unlock::SwarmUnlock;

/// The maximum length of a line, which is longer than every key and share.
const LINE_BYTES_MAX: usize = 1024;
const INPUT_HINT: &str = "pipe the key in, or use --key-file FILE|- or --key-fd N";

pub enum KeySource {
    Terminal,
    Lines(Lines),
}

/// A file or stream that we read line by line, looking for unlock keys and shares.
pub struct Lines {
    reader: Box<dyn Read>,
    /// The name of the file or stream in error messages.
    display_name: String,
    /// The keys and shares that were read but not returned yet.
    queued_keys: VecDeque<SecretBytes>,
    /// The beginning of a key that continues on the next line.
    partial_key: SecretBytes,
}

impl KeySource {
    /// Opens the source that the options name. The default is a prompt if standard input is a terminal, and otherwise
    /// standard input.
    pub fn open(unlock: &SwarmUnlock) -> Result<Self, Report> {
        let has_positional_argument = !unlock.misplaced.is_empty();
        if has_positional_argument {
            return Err(Report::usage("an unlock key cannot be passed as an argument").hint(format!(
                "if the argument was a key, rotate it, because other users may have seen it and it may be in your \
                 shell history; {INPUT_HINT}"
            )));
        }
        match (&unlock.key_file, unlock.key_fd) {
            (Some(path), _) if path.as_os_str() == "-" => Self::stdin_unless_terminal(),
            (Some(path), _) => Self::file(path, sanitize(&path.to_string_lossy()).into_owned()),
            (None, Some(0)) => Self::stdin_unless_terminal(),
            // Reopen the descriptor through `/proc`. That way, we don't take ownership of a raw descriptor that we know
            // nothing about.
            (None, Some(number)) => {
                Self::file(&PathBuf::from(format!("/proc/self/fd/{number}")), format!("descriptor {number}"))
            }
            (None, None) if io::stdin().is_terminal() => Ok(Self::Terminal),
            (None, None) => Ok(Self::stdin()),
        }
    }

    pub fn is_interactive(&self) -> bool {
        matches!(self, Self::Terminal)
    }

    /// Reads the next key or share, without surrounding whitespace. Returns `None` at the end of the input.
    pub fn next(&mut self, prompt: &str) -> Result<Option<SecretBytes>, Report> {
        match self {
            Self::Terminal => {
                let Some(line) = password_prompt::ask_or_end(prompt, INPUT_HINT)? else { return Ok(None) };
                let first_key = extract_key::find(line.expose(), extract_key::UNLOCK).codes.into_iter().next();
                Ok(Some(first_key.unwrap_or_else(|| trimmed(&line))))
            }
            Self::Lines(lines) => lines.next().map_err(|error| {
                Report::failure(format!("cannot read {}: {error}", lines.display_name))
                    .hint("check the source of the key")
            }),
        }
    }

    fn stdin() -> Self {
        Self::Lines(Lines::new(Box::new(Stdin), "standard input".to_owned()))
    }

    fn stdin_unless_terminal() -> Result<Self, Report> {
        if io::stdin().is_terminal() {
            return Err(Report::usage("standard input is a terminal, which would show the typed text")
                .hint("omit the option to be prompted"));
        }
        Ok(Self::stdin())
    }

    fn file(path: &Path, display_name: String) -> Result<Self, Report> {
        let opened = File::open(path).map_err(|error| {
            Report::failure(format!("cannot read {display_name}: {error}")).hint("check the source of the key")
        })?;
        Ok(Self::Lines(Lines::new(Box::new(opened), display_name)))
    }
}

impl Lines {
    fn new(reader: Box<dyn Read>, display_name: String) -> Self {
        Self { reader, display_name, queued_keys: VecDeque::new(), partial_key: SecretBytes::default() }
    }

    /// Reads the next key, and skips any text around it. A line with a single word is returned even if it is not a
    /// valid key, so that the manager can explain what is wrong with it.
    fn next(&mut self) -> io::Result<Option<SecretBytes>> {
        // Keep reading lines until we have a key to return or the input ends.
        loop {
            if let Some(key) = self.queued_keys.pop_front() {
                return Ok(Some(key));
            }
            let Some(line) = next_line(&mut self.reader)? else {
                let partial_key = std::mem::take(&mut self.partial_key);
                return Ok((!partial_key.is_empty()).then_some(partial_key));
            };

            // A key may be wrapped across lines, so search the line together with the unfinished key before it.
            let mut text = Vec::with_capacity(self.partial_key.len() + line.len());
            text.extend_from_slice(self.partial_key.expose());
            text.extend_from_slice(line.expose());
            let text = SecretBytes::new(text);
            let extracted = extract_key::find(text.expose(), extract_key::UNLOCK);
            // Keep a new unfinished key for the next line, unless the text is already too long to be a key.
            let partial_key_start = if text.len() <= LINE_BYTES_MAX { extracted.unfinished_at } else { None };
            self.partial_key = SecretBytes::new(match partial_key_start {
                Some(start) => text.expose()[start..].to_vec(),
                None => Vec::new(),
            });

            let is_single_word = !line.expose().iter().any(u8::is_ascii_whitespace);
            if extracted.codes.is_empty() && partial_key_start.is_none() && is_single_word {
                return Ok(Some(line));
            }
            self.queued_keys.extend(extracted.codes);
        }
    }
}

/// Reads standard input directly. The standard library's `Stdin` has a buffer that isn't wiped, and would keep a copy
/// of the key.
struct Stdin;

impl Read for Stdin {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(rustix::io::read(io::stdin(), buffer)?)
    }
}

fn trimmed(line: &SecretBytes) -> SecretBytes {
    SecretBytes::new(line.expose().trim_ascii().to_vec())
}

/// Reads the next line that isn't blank, or returns `None` at the end of the input. We read one byte at a time, so that
/// we neither consume nor wait for anything after the line.
fn next_line(reader: &mut dyn Read) -> io::Result<Option<SecretBytes>> {
    loop {
        let mut line = Vec::new();
        let mut bytes = BufReader::with_capacity(1, &mut *reader).take(LINE_BYTES_MAX as u64 + 1);
        let length = bytes.read_until(b'\n', &mut line)?;
        let line = SecretBytes::new(line);
        if length > LINE_BYTES_MAX && !line.expose().ends_with(b"\n") {
            return Err(io::Error::other("a line is too long to be a key"));
        }
        if length == 0 {
            return Ok(None);
        }
        let line = trimmed(&line);
        if !line.is_empty() {
            return Ok(Some(line));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        let mut reader = text.as_bytes();
        let mut lines = Vec::new();
        while let Some(line) = next_line(&mut reader).unwrap() {
            lines.push(String::from_utf8(line.expose().to_vec()).unwrap());
        }
        lines
    }

    #[test]
    fn each_line_that_is_not_blank_is_a_key() {
        assert_eq!(lines("SWMKEY-1-a"), ["SWMKEY-1-a"]);
        assert_eq!(lines(" SWMKEY-1-a \r\n"), ["SWMKEY-1-a"]);
        assert_eq!(lines("\n \na\n\r\n\tb\n\n"), ["a", "b"]);
        assert!(lines("").is_empty() && lines(" \n\n ").is_empty());
    }

    #[test]
    fn reading_stops_at_the_end_of_the_key() {
        struct Ends(usize);
        impl Read for Ends {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                let next = b"key\n".get(self.0).expect("nothing is read after the line");
                self.0 += 1;
                buffer[0] = *next;
                Ok(1)
            }
        }
        assert!(next_line(&mut Ends(0)).unwrap().unwrap().equals(b"key"));
    }

    #[test]
    fn an_overlong_line_is_refused() {
        assert_eq!(lines(&"k".repeat(LINE_BYTES_MAX)).len(), 1);
        let error = next_line(&mut io::repeat(b'k')).err().unwrap();
        assert_eq!(error.to_string(), "a line is too long to be a key");
    }

    #[test]
    fn files_and_descriptors_are_read_from_the_beginning() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        io::Write::write_all(&mut file, b"first\nsecond\n").unwrap();
        let number = std::os::fd::AsRawFd::as_raw_fd(file.as_file());
        for options in [
            SwarmUnlock { key_file: Some(file.path().to_owned()), ..SwarmUnlock::default() },
            SwarmUnlock { key_fd: Some(u16::try_from(number).unwrap()), ..SwarmUnlock::default() },
        ] {
            let mut source = KeySource::open(&options).unwrap();
            assert!(source.next("").unwrap().unwrap().equals(b"first"));
            assert!(source.next("").unwrap().unwrap().equals(b"second"));
            assert!(source.next("").unwrap().is_none());
        }
        let report = KeySource::open(&SwarmUnlock { key_fd: Some(u16::MAX), ..SwarmUnlock::default() });
        assert!(report.err().unwrap().message.starts_with("cannot read descriptor 65535: "));
    }
}
