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
const LAST_OUTPUT: Duration = Duration::from_secs(2);
/// How much of the end of an output is kept to explain an error.
const END_BYTES: usize = 4096;

pub(super) const LINE_BYTES_MAX: usize = 16 * 1024;
/// The length at which the beginning of a long line is stored. It is larger than the stored length, so that a value at
/// the end of the stored part is complete and is recognized.
const WINDOW_BYTES: usize = LINE_BYTES_MAX + PIECE_BYTES;

/// Reads a process's output into its task's log until the last writer has closed the stream. Never holds the process
/// up.
pub(crate) async fn drain(mut from: impl AsyncRead + Unpin, log: Arc<Log>, stream: Stream) {
    let mut lines = Lines::default();
    loop {
        // Use a new buffer for each read and wipe it afterwards, because the output may contain secret values.
        let mut buffer = vec![0; READ_BYTES];
        let read = from.read(&mut buffer).await;
        let buffer = SecretBytes::new(buffer);
        match read {
            Ok(0) | Err(_) => break,
            Ok(read) => lines.feed(&buffer.expose()[..read], |line| log.write(stream, line)),
        }
    }
    lines.end(|line| log.write(stream, line));
}

/// The tasks that read a workload's output. They end when this is dropped, because processes that outlive the workload
/// may keep the output open, and with it the task's log.
#[derive(Default)]
pub(crate) struct OutputReaders {
    tasks: JoinSet<()>,
    until: Option<Instant>,
}

impl OutputReaders {
    pub(crate) fn add(&mut self, reading: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(reading);
    }

    /// Whether all output was read that there was.
    pub(crate) fn have_finished(&mut self) -> bool {
        while self.tasks.try_join_next().is_some() {}
        self.tasks.is_empty()
    }

    /// Waits a moment for the last output of a workload that has ended. Can be cancelled and called again.
    pub(crate) async fn finish(&mut self) {
        let until = *self.until.get_or_insert_with(|| Instant::now() + LAST_OUTPUT);
        let _ = timeout_at(until, async { while self.tasks.join_next().await.is_some() {} }).await;
        self.tasks.abort_all();
    }
}

/// Reads a stream to its end. Returns only its last part, because that usually explains an error.
pub async fn read_end(from: Option<impl AsyncRead + Unpin>) -> SecretBytes {
    let mut kept = SecretBytes::default();
    let Some(mut from) = from else { return kept };
    loop {
        let mut buffer = vec![0; END_BYTES];
        let read = from.read(&mut buffer).await.unwrap_or(0);
        let buffer = SecretBytes::new(buffer);
        if read == 0 {
            return kept;
        }
        let old = kept.expose();
        let new = &buffer.expose()[..read];
        let stays = &old[old.len().saturating_sub(END_BYTES - new.len())..];
        kept = SecretBytes::new([stays, new].concat());
    }
}

/// The unfinished line of one stream.
#[derive(Default)]
pub(crate) struct Lines {
    begun: Vec<u8>,
    /// Whether the beginning of the line was passed on already.
    continues: bool,
}

impl Lines {
    /// Passes every line that `bytes` completes to `take`, and the beginnings of lines that are too long. `take`
    /// returns how many bytes it has stored, and is called again with the rest.
    pub(crate) fn feed(&mut self, bytes: &[u8], mut take: impl FnMut(&[u8]) -> usize) {
        for piece in bytes.split_inclusive(|&byte| byte == b'\n') {
            let (mut text, whole) = match piece.strip_suffix(b"\n") {
                Some(text) => (text, true),
                None => (piece, false),
            };
            while !text.is_empty() {
                let (now, later) = text.split_at(text.len().min(WINDOW_BYTES - self.begun.len()));
                self.begun.extend_from_slice(now);
                text = later;
                if self.begun.len() == WINDOW_BYTES {
                    self.pass_on_beginning(&mut take);
                }
            }
            if whole {
                self.pass_on(&mut take);
            }
        }
    }

    /// Passes on the last line, which may have no newline.
    pub(crate) fn end(&mut self, mut take: impl FnMut(&[u8]) -> usize) {
        if !self.begun.is_empty() {
            self.pass_on(&mut take);
        }
    }

    fn pass_on_beginning(&mut self, take: &mut impl FnMut(&[u8]) -> usize) {
        // The text is wiped when `text` is dropped.
        let text = SecretBytes::new(std::mem::take(&mut self.begun));
        let stored = take(text.expose());
        self.begun.extend_from_slice(&text.expose()[stored..]);
        self.continues = true;
    }

    fn pass_on(&mut self, take: &mut impl FnMut(&[u8]) -> usize) {
        let line = SecretBytes::new(std::mem::take(&mut self.begun));
        let text = line.expose();
        let mut rest = text.strip_suffix(b"\r").unwrap_or(text);
        if std::mem::take(&mut self.continues) && rest.is_empty() {
            return;
        }
        loop {
            rest = &rest[take(rest)..];
            if rest.is_empty() {
                return;
            }
        }
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        drop(SecretBytes::new(std::mem::take(&mut self.begun)));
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
