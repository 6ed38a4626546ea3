//! Reads the output of a program in a container.
//!
//! If the program has a terminal, the Docker Engine sends its output unchanged. Otherwise the engine sends frames, each
//! with a header that says whether it is from standard output or standard error.

use tokio::io::{AsyncRead, AsyncReadExt};
use wardroom_keys::SecretBytes;

/// The length of a frame's header. It has one byte for the stream, three zeros, and four bytes for the frame's length.
pub const FRAME_HEADER_BYTES: usize = 8;
/// The first byte of the header of a frame from standard error.
const STDERR_STREAM: u8 = 2;

/// The maximum number of bytes that one call of `ProgramOutput::next` returns.
const PIECE_BYTES: usize = 8 * 1024;

pub struct ProgramOutput<S> {
    stream: S,
    is_terminal: bool,
    /// How many bytes of the current frame were not read yet.
    unread_frame_bytes: usize,
    /// Whether the current frame is from standard error.
    is_stderr: bool,
}

impl<S: AsyncRead + Unpin> ProgramOutput<S> {
    pub fn new(stream: S, is_terminal: bool) -> Self {
        Self { stream, is_terminal, unread_frame_bytes: 0, is_stderr: false }
    }

    /// The output of a program that has no terminal.
    pub fn framed(stream: S) -> Self {
        Self::new(stream, false)
    }

    /// Reads the next chunk of output, as `(is_stderr, bytes)`. Returns `None` when the stream ends or fails.
    ///
    /// The bytes are wiped when they are dropped, because they may contain a secret.
    pub async fn next(&mut self) -> Option<(bool, SecretBytes)> {
        // If the current frame is used up, read the next frame's header. Frames can be empty, so repeat until one has
        // data.
        while !self.is_terminal && self.unread_frame_bytes == 0 {
            let mut header = [0; FRAME_HEADER_BYTES];
            self.stream.read_exact(&mut header).await.ok()?;
            let [stream_number, _, _, _, length @ ..] = header;
            self.is_stderr = stream_number == STDERR_STREAM;
            self.unread_frame_bytes = u32::from_be_bytes(length) as usize;
        }

        let capacity = if self.is_terminal { PIECE_BYTES } else { self.unread_frame_bytes.min(PIECE_BYTES) };
        let mut piece = vec![0; capacity];
        let length = self.stream.read(&mut piece).await.unwrap_or(0);
        if length == 0 {
            return None;
        }
        piece.truncate(length);
        self.unread_frame_bytes = self.unread_frame_bytes.saturating_sub(length);
        Some((self.is_stderr, SecretBytes::new(piece)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(bytes: &[u8], is_terminal: bool) -> Vec<(bool, Vec<u8>)> {
        let mut output = ProgramOutput::new(bytes, is_terminal);
        let mut pieces = Vec::new();
        while let Some((is_error, piece)) = output.next().await {
            pieces.push((is_error, piece.expose().to_vec()));
        }
        pieces
    }

    #[tokio::test]
    async fn frames_separate_output_and_errors() {
        let long = vec![b'x'; PIECE_BYTES + 1];
        let length = u32::try_from(long.len()).unwrap_or(0).to_be_bytes();
        let frames =
            [&b"\x01\0\0\0\0\0\0\x02ok\x02\0\0\0\0\0\0\x00\x02\0\0\0"[..], &length, &long, b"\x01\0\0"].concat();
        let pieces = read(&frames, false).await;
        assert_eq!(pieces[0], (false, b"ok".to_vec()));
        assert_eq!(
            pieces[1..].iter().map(|(is_error, piece)| (*is_error, piece.len())).collect::<Vec<_>>(),
            [(true, PIECE_BYTES), (true, 1)]
        );
        assert_eq!(read(b"\x01 plain", true).await, [(false, b"\x01 plain".to_vec())]);
    }
}
