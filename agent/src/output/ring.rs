//! Keeps the last lines of one task's output, up to a number of lines and bytes. Older lines are dropped and wiped, and
//! a reader that missed some is informed.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use wardroom_keys::SecretBytes;

const LINES_MAX: usize = 4096;
const BYTES_MAX: usize = 256 * 1024;
/// The bytes that each line counts towards a log's size limit, in addition to its text.
const LINE_OVERHEAD_BYTES: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Output,
    Error,
}

/// One line of a task's output, with secret values masked. Its text is wiped when the last clone is dropped.
#[derive(Clone)]
pub struct Line {
    pub at_ms: i64,
    pub stream: Stream,
    pub text: Arc<SecretBytes>,
}

impl fmt::Debug for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} line of {} bytes", self.stream, self.text.len())
    }
}

/// Consecutive lines that were read from a log.
pub(crate) struct Chunk {
    pub(crate) lines: Vec<Line>,
    /// The number of the next line to read.
    pub(crate) next_line: u64,
    /// Whether the reader has missed lines, because they were dropped from the buffer before it asked for them.
    pub(crate) has_gap: bool,
}

#[derive(Default)]
pub(super) struct Ring {
    lines: VecDeque<Line>,
    pub(super) bytes: usize,
    /// The number of the oldest stored line. Lines are numbered from 0.
    first_line: u64,
}

impl Ring {
    /// Appends a line, and drops the oldest lines if the limits are exceeded.
    pub(super) fn push(&mut self, at_ms: i64, stream: Stream, text: SecretBytes) {
        self.bytes += text.len() + LINE_OVERHEAD_BYTES;
        let text = Arc::new(text);
        self.lines.push_back(Line { at_ms, stream, text });
        while self.lines.len() > LINES_MAX || self.bytes > BYTES_MAX {
            self.drop_oldest();
        }
    }

    /// Drops the oldest line, and returns the number of bytes freed. Returns `None` if there is no line.
    fn drop_oldest(&mut self) -> Option<usize> {
        let bytes = self.lines.pop_front()?.text.len() + LINE_OVERHEAD_BYTES;
        self.bytes -= bytes;
        self.first_line += 1;
        Some(bytes)
    }

    /// Drops the oldest lines until at least `bytes` are freed. Returns how many bytes could not be freed.
    pub(super) fn free(&mut self, mut bytes: usize) -> usize {
        while bytes > 0
            && let Some(freed) = self.drop_oldest()
        {
            bytes = bytes.saturating_sub(freed);
        }
        bytes
    }

    /// The number of the next line to be written.
    pub(super) fn end(&self) -> u64 {
        self.first_line + self.lines.len() as u64
    }

    /// The number of the first line that is among the last `tail` lines and not older than `since_ms`.
    pub(super) fn first_selected(&self, tail: Option<u32>, since_ms: i64) -> u64 {
        let old_lines = self.lines.iter().take_while(|line| line.at_ms < since_ms).count();
        let first_recent = self.first_line + old_lines as u64;
        match tail {
            Some(tail) => first_recent.max(self.end().saturating_sub(u64::from(tail))),
            None => first_recent,
        }
    }

    /// Returns the lines from number `from` on, as many as fit into `max_bytes`, but at least one if there is any.
    pub(super) fn read(&self, from: u64, max_bytes: usize) -> Chunk {
        let start = from.max(self.first_line);
        let start_index = usize::try_from(start - self.first_line).unwrap_or(usize::MAX);
        let mut lines = Vec::new();
        let mut space = max_bytes;
        for line in self.lines.iter().skip(start_index) {
            let size = line.text.len() + LINE_OVERHEAD_BYTES;
            let is_first_line = space == max_bytes;
            if size > space && !is_first_line {
                break;
            }
            space = space.saturating_sub(size);
            lines.push(line.clone());
        }

        // A new reader starts at 0, and has not missed anything.
        let has_gap = from > 0 && from < self.first_line;
        Chunk { next_line: start + lines.len() as u64, has_gap, lines }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(lines: u32) -> Ring {
        let mut ring = Ring::default();
        for number in 0..lines {
            let text = SecretBytes::new(number.to_string().into_bytes());
            ring.push(i64::from(number), Stream::Output, text);
        }
        ring
    }

    fn texts(read: &Chunk) -> Vec<String> {
        let text = |line: &Line| String::from_utf8_lossy(line.text.expose()).into_owned();
        read.lines.iter().map(text).collect()
    }

    #[test]
    fn the_oldest_lines_are_dropped_first() {
        let ring = ring(5000);
        assert_eq!(ring.lines.len(), LINES_MAX);
        let read = ring.read(10, usize::MAX);
        assert!(read.has_gap, "a reader that was at line 10 has missed some");
        assert_eq!(texts(&read)[0], (5000 - LINES_MAX).to_string());
        assert!(!ring.read(0, usize::MAX).has_gap, "who begins has missed nothing");
    }

    #[test]
    fn the_size_in_bytes_is_limited_too() {
        let mut ring = Ring::default();
        for _ in 0..100 {
            ring.push(0, Stream::Error, SecretBytes::new(vec![b'x'; 16 * 1024]));
        }
        assert!(ring.bytes <= BYTES_MAX);
        assert!(ring.lines.len() > 10);
    }

    #[test]
    fn a_reader_continues_after_its_last_line() {
        let ring = ring(10);
        let first = ring.read(0, 3 * (LINE_OVERHEAD_BYTES + 1));
        assert_eq!(texts(&first), ["0", "1", "2"]);
        let second = ring.read(first.next_line, 1);
        assert_eq!(texts(&second), ["3"], "one line always fits");
        assert_eq!(ring.read(10, usize::MAX).next_line, 10);
    }

    #[test]
    fn tail_and_since_apply_together() {
        let ring = ring(10);
        assert_eq!(ring.first_selected(None, 0), 0);
        assert_eq!(ring.first_selected(Some(3), 0), 7);
        assert_eq!(ring.first_selected(Some(3), 9), 9);
        assert_eq!(ring.first_selected(Some(0), 0), 10);
        assert_eq!(ring.first_selected(Some(100), 5), 5);
        assert_eq!(ring.first_selected(None, 1000), 10);
    }
}
