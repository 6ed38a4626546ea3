//! Reads the output of one program from an engine. A program with a terminal has plain output. Any other has frames,
//! which separate the two streams.

use tokio::io::{AsyncRead, AsyncReadExt};
use wardroom_keys::SecretBytes;

/// The length of a frame's header: the stream, three zeros and the length.
pub const FRAME_HEADER_BYTES: usize = 8;

const PIECE_BYTES: usize = 8 * 1024;

pub struct ProgramOutput<S> {
    stream: S,
    is_terminal: bool,
    /// The number of bytes that follow in the current frame, and whether they are error output.
    remaining: usize,
    is_error: bool,
}

impl<S: AsyncRead + Unpin> ProgramOutput<S> {
    pub fn new(stream: S, is_terminal: bool) -> Self {
        Self { stream, is_terminal, remaining: 0, is_error: false }
    }

    /// The next piece, and whether it is error output. `None` at the end. The piece is wiped, because it may contain a
    /// secret value.
    pub async fn next(&mut self) -> Option<(bool, SecretBytes)> {
        while self.remaining == 0 && !self.is_terminal {
            let mut header = [0; FRAME_HEADER_BYTES];
            self.stream.read_exact(&mut header).await.ok()?;
            self.is_error = header[0] == 2;
            self.remaining = u32::from_be_bytes([header[4], header[5], header[6], header[7]]) as usize;
        }
        let mut piece = vec![0; if self.is_terminal { PIECE_BYTES } else { self.remaining.min(PIECE_BYTES) }];
        let read = self.stream.read(&mut piece).await.unwrap_or(0);
        piece.truncate(read);
        self.remaining = self.remaining.saturating_sub(read);
        (read > 0).then(|| (self.is_error, SecretBytes::new(piece)))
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
