//! Encodes and decodes a state in pieces (chunks of bytes), so that the whole encoding never has to be in memory next
//! to the state itself.

use postcard::{Error, Result, de_flavors, ser_flavors};

/// The size of one chunk of an encoded state, in bytes. A chunk is longer only if a single value does not fit into it.
pub(crate) const PIECE_SIZE: usize = 64 << 10;

/// An output for postcard that collects the encoded bytes in a buffer, and passes the buffer to `sink` whenever it is
/// full.
pub(crate) struct Writer<'a> {
    piece: Vec<u8>,
    sink: &'a mut dyn FnMut(&[u8]),
}

impl<'a> Writer<'a> {
    pub(crate) fn new(sink: &'a mut dyn FnMut(&[u8])) -> Self {
        Self { piece: Vec::with_capacity(PIECE_SIZE), sink }
    }
}

impl ser_flavors::Flavor for Writer<'_> {
    type Output = ();

    /// Appends one byte. This is inlined because it is called very often: hashes and audit records are written byte by
    /// byte.
    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<()> {
        if self.piece.len() >= PIECE_SIZE {
            return self.try_extend(&[byte]);
        }
        self.piece.push(byte);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> Result<()> {
        if self.piece.len() + bytes.len() > PIECE_SIZE {
            (self.sink)(&self.piece);
            self.piece.clear();
        }
        self.piece.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> Result<()> {
        (self.sink)(&self.piece);
        Ok(())
    }
}

/// An input for postcard that reads from a sequence of byte buffers, and frees each buffer as soon as it has been read.
pub(crate) struct Reader<'a> {
    pieces: &'a mut dyn Iterator<Item = Vec<u8>>,
    piece: Vec<u8>,
    /// How many bytes of the current piece have been read.
    offset: usize,
    /// A buffer for a value that spans several pieces.
    spanning_value: Vec<u8>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(pieces: &'a mut dyn Iterator<Item = Vec<u8>>) -> Self {
        Self { pieces, piece: Vec::new(), offset: 0, spanning_value: Vec::new() }
    }

    /// Returns the unread bytes of the current piece, and moves to the next piece if there are none. The result is
    /// empty only at the end of the input.
    fn fill_buffer(&mut self) -> &[u8] {
        while self.offset == self.piece.len() {
            self.offset = 0;
            // Free the finished piece before the next one is loaded.
            self.piece = Vec::new();
            match self.pieces.next() {
                Some(piece) => self.piece = piece,
                None => break,
            }
        }
        &self.piece[self.offset..]
    }
}

impl<'de> de_flavors::Flavor<'de> for Reader<'de> {
    /// The number of bytes that follow the decoded value.
    type Remainder = usize;
    type Source = ();

    #[inline]
    fn pop(&mut self) -> Result<u8> {
        let byte = match self.piece.get(self.offset) {
            Some(byte) => *byte,
            None => *self.fill_buffer().first().ok_or(Error::DeserializeUnexpectedEnd)?,
        };
        self.offset += 1;
        Ok(byte)
    }

    /// Always fails. Postcard calls this to borrow from the input, which is impossible because each buffer is freed
    /// once it has been read. No type in the state borrows.
    fn try_take_n(&mut self, _length: usize) -> Result<&'de [u8]> {
        Err(Error::WontImplement)
    }

    fn try_take_n_temp<'a>(&'a mut self, length: usize) -> Result<&'a [u8]>
    where
        'de: 'a,
    {
        if self.fill_buffer().len() >= length {
            let start = self.offset;
            self.offset += length;
            return Ok(&self.piece[start..self.offset]);
        }

        // The value continues in later pieces, so collect its parts in a buffer.
        self.spanning_value.clear();
        while self.spanning_value.len() < length {
            let missing_length = length - self.spanning_value.len();
            let part_length = self.fill_buffer().len().min(missing_length);
            if part_length == 0 {
                return Err(Error::DeserializeUnexpectedEnd);
            }
            self.spanning_value.extend_from_slice(&self.piece[self.offset..self.offset + part_length]);
            self.offset += part_length;
        }
        Ok(&self.spanning_value)
    }

    fn finalize(mut self) -> Result<usize> {
        let unread_length = self.fill_buffer().len();
        Ok(unread_length + self.pieces.map(|piece| piece.len()).sum::<usize>())
    }
}

#[cfg(test)]
mod tests {
    use crate::State;
    use crate::testing::{Script, create};

    #[test]
    fn the_size_of_the_pieces_makes_no_difference() {
        let mut script = Script::with_web(&["db"]);
        script.play(create("key"));
        let whole = script.state.encode();
        for size in [1, 2, 3, 7, 100, whole.len()] {
            let mut pieces = whole.chunks(size).map(<[u8]>::to_vec);
            assert_eq!(State::decode_pieces(&mut pieces).unwrap(), script.state, "{size}");
        }
    }
}
