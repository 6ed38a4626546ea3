//! Splits a stream of output into lines. A line that is too long continues in further lines. The result does not depend
//! on how the stream was split into reads.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use wardroom_keys::SecretBytes;

use super::mask::PIECE_BYTES;
use super::{Log, Stream};

const READ_BYTES: usize = 8 * 1024;
/// How long to wait after the end of a workload for output of processes that outlive it.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(2);
/// How many bytes from each end of a failed command's output are kept for the error message.
const END_BYTES: usize = 4096;

pub(super) const LINE_BYTES_MAX: usize = 16 * 1024;
/// How much of an unfinished line is buffered before its first [`LINE_BYTES_MAX`] bytes are written to the log.
///
/// The extra bytes are lookahead. Without them, a secret that straddles the cut would not be recognized and masked.
const WINDOW_BYTES: usize = LINE_BYTES_MAX + PIECE_BYTES;

/// Copies a process's stdout or stderr into the task's log, until the pipe is closed. The pipe is read continuously, so
/// the process does not block on a full one.
pub(crate) async fn drain(mut source: impl AsyncRead + Unpin, log: Arc<Log>, stream: Stream) {
    let mut lines = Lines::default();
    loop {
        // Use a new buffer for each read and wipe it afterwards, because the output may contain secret values.
        let mut buffer = vec![0; READ_BYTES];
        let result = source.read(&mut buffer).await;
        let buffer = SecretBytes::new(buffer);
        match result {
            Ok(0) | Err(_) => break,
            Ok(length) => lines.feed(&buffer.expose()[..length], |line| log.write(stream, line)),
        }
    }
    lines.end(|line| log.write(stream, line));
}

/// The background tasks that read a workload's output. They are aborted when this is dropped, because a process that
/// outlives the workload could otherwise keep them, and the task's log, alive.
#[derive(Default)]
pub(crate) struct OutputReaders {
    tasks: JoinSet<()>,
    /// The time at which [`Self::finish`] gives up. It is stored so that a repeated call does not wait longer.
    deadline: Option<Instant>,
}

impl OutputReaders {
    pub(crate) fn add(&mut self, reader: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(reader);
    }

    /// Whether every reader has reached the end of its stream.
    pub(crate) fn have_finished(&mut self) -> bool {
        while self.tasks.try_join_next().is_some() {}
        self.tasks.is_empty()
    }

    /// Waits a moment for the last output of a workload that has ended. Can be cancelled and called again.
    pub(crate) async fn finish(&mut self) {
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + LAST_OUTPUT_TIMEOUT);
        let all_finished = async { while self.tasks.join_next().await.is_some() {} };
        let _ = timeout_at(deadline, all_finished).await;
        self.tasks.abort_all();
    }
}

/// Reads a stream to its end. Returns only its first and last lines, because those usually explain an error.
pub async fn read_ends(source: Option<impl AsyncRead + Unpin>) -> SecretBytes {
    let mut kept = SecretBytes::default();
    let Some(mut source) = source else { return kept };
    let is_line_end = |byte: &u8| *byte == b'\n';
    let mut head_length = None;
    loop {
        let mut buffer = vec![0; END_BYTES];
        let length = source.read(&mut buffer).await.unwrap_or(0);
        let buffer = SecretBytes::new(buffer);
        if length == 0 {
            return kept;
        }
        kept = SecretBytes::new([kept.expose(), &buffer.expose()[..length]].concat());
        if kept.len() > 2 * END_BYTES {
            // Cut between lines, because half of a secret value would not be masked.
            let (head, tail) = (&kept.expose()[..END_BYTES], &kept.expose()[kept.len() - END_BYTES..]);
            let head_length = head_length.get_or_insert(head.iter().rposition(is_line_end).map_or(0, |end| end + 1));
            let tail_start = tail.trim_ascii_end().iter().position(is_line_end).map_or(0, |end| end + 1);
            kept = SecretBytes::new([&head[..*head_length], &tail[tail_start..]].concat());
        }
    }
}

/// Splits one output stream into lines, and passes each line to a `write` callback.
///
/// The callback returns how many bytes it has stored. If that is less than the whole line, it is called again with the
/// rest.
#[derive(Default)]
pub(crate) struct Lines {
    /// The part of the current line that has not been written yet.
    unfinished: Vec<u8>,
    /// Whether the beginning of the current line has been written already.
    is_continuation: bool,
}

impl Lines {
    /// Writes every line that `bytes` completes, and the beginning of a line that has become too long. `write` returns
    /// how many bytes it has taken, and gets the others again in its next call.
    pub(crate) fn feed(&mut self, bytes: &[u8], mut write: impl FnMut(&[u8]) -> usize) {
        for piece in bytes.split_inclusive(|&byte| byte == b'\n') {
            match piece.strip_suffix(b"\n") {
                Some(text) => {
                    self.append(text, &mut write);
                    self.write_line(&mut write);
                }
                None => self.append(piece, &mut write),
            }
        }
    }

    /// Writes the last line, which may have no newline.
    pub(crate) fn end(&mut self, mut write: impl FnMut(&[u8]) -> usize) {
        if !self.unfinished.is_empty() {
            self.write_line(&mut write);
        }
    }

    /// Appends `text` to the current line, and writes the line's beginning whenever it reaches [`WINDOW_BYTES`].
    fn append(&mut self, mut text: &[u8], write: &mut impl FnMut(&[u8]) -> usize) {
        while !text.is_empty() {
            let space = WINDOW_BYTES - self.unfinished.len();
            let (fitting, overflow) = text.split_at(text.len().min(space));
            self.unfinished.extend_from_slice(fitting);
            text = overflow;
            if self.unfinished.len() == WINDOW_BYTES {
                self.write_beginning(write);
            }
        }
    }

    /// Writes as much of the current line as `write` accepts, and keeps the rest.
    fn write_beginning(&mut self, write: &mut impl FnMut(&[u8]) -> usize) {
        // The buffer is wiped when `text` is dropped.
        let text = SecretBytes::new(std::mem::take(&mut self.unfinished));
        let written = write(text.expose());
        self.unfinished.extend_from_slice(&text.expose()[written..]);
        self.is_continuation = true;
    }

    /// Writes the current line, which is complete, without a final carriage return.
    fn write_line(&mut self, write: &mut impl FnMut(&[u8]) -> usize) {
        let line = SecretBytes::new(std::mem::take(&mut self.unfinished));
        let text = line.expose();
        let mut unwritten = text.strip_suffix(b"\r").unwrap_or(text);
        let is_continuation = std::mem::take(&mut self.is_continuation);
        // An empty line is written, but the empty remainder of a long line is not.
        if is_continuation && unwritten.is_empty() {
            return;
        }
        loop {
            // `write` takes only the beginning of a long line.
            let written = write(unwritten);
            unwritten = &unwritten[written..];
            if unwritten.is_empty() {
                return;
            }
        }
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        // Wipe the unfinished line, because it may contain a secret value.
        drop(SecretBytes::new(std::mem::take(&mut self.unfinished)));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn lines(reads: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        let mut lines = Lines::default();
        // Stores no more of a line than fits, as a log does.
        let mut store = |line: &[u8]| {
            let stored = line.len().min(LINE_BYTES_MAX);
            found.push(line[..stored].to_vec());
            stored
        };
        for read in reads {
            lines.feed(read, &mut store);
        }
        lines.end(&mut store);
        found
    }

    #[test]
    fn lines_are_found_however_reads_are_split() {
        assert_eq!(lines(&[b"on", b"e\ntw", b"o\r\n\nthr", b"ee"]), [&b"one"[..], b"two", b"", b"three"]);
    }

    #[test]
    fn a_long_line_continues_in_further_lines() {
        for length in [LINE_BYTES_MAX, LINE_BYTES_MAX + 1, WINDOW_BYTES, 40_000, 2 * LINE_BYTES_MAX, 5 * WINDOW_BYTES] {
            let long: Vec<u8> = (0..length).map(|at| b'a' + u8::try_from(at % 23).expect("below 23")).collect();
            for end in [&b"\n"[..], b"\r\n"] {
                let found = lines(&[&long[..length / 2], &long[length / 2..], end, b"next\n"]);
                let (next, parts) = found.split_last().expect("several lines");
                assert_eq!((next.as_slice(), parts.len()), (&b"next"[..], length.div_ceil(LINE_BYTES_MAX)), "{length}");
                assert!(parts.concat() == long, "{length}: nothing is lost or repeated");
            }
        }
    }

    proptest! {
        #[test]
        fn lines_do_not_depend_on_how_reads_are_split(
            text in proptest::collection::vec(prop_oneof![Just(b'\n'), any::<u8>()], 0..200),
            cut in 1_usize..20,
        ) {
            let whole = lines(&[&text]);
            let pieces: Vec<&[u8]> = text.chunks(cut).collect();
            prop_assert_eq!(whole, lines(&pieces));
        }
    }
}
