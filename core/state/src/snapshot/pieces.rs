//! Encodes and decodes a state in pieces, so that the whole encoding is never in memory beside the state.

use postcard::{Error, Result, de_flavors, ser_flavors};

/// Bytes of a piece. One that ends with a long value is longer.
pub(crate) const PIECE: usize = 64 << 10;

/// Passes on each piece as soon as it is complete.
pub(crate) struct Writer<'a> {
    piece: Vec<u8>,
    take: &'a mut dyn FnMut(&[u8]),
}

impl<'a> Writer<'a> {
    pub(crate) fn new(take: &'a mut dyn FnMut(&[u8])) -> Self {
        Self { piece: Vec::with_capacity(PIECE), take }
    }
}

impl ser_flavors::Flavor for Writer<'_> {
    type Output = ();

    /// Hashes and audit records arrive byte by byte.
    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<()> {
        if self.piece.len() >= PIECE {
            return self.try_extend(&[byte]);
        }
        self.piece.push(byte);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> Result<()> {
        if self.piece.len() + bytes.len() > PIECE {
            (self.take)(&self.piece);
            self.piece.clear();
        }
        self.piece.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> Result<()> {
        (self.take)(&self.piece);
        Ok(())
    }
}

/// Frees each piece as soon as it is read.
pub(crate) struct Reader<'a> {
    pieces: &'a mut dyn Iterator<Item = Vec<u8>>,
    piece: Vec<u8>,
    /// How many bytes of the piece are read.
    read: usize,
    /// A value that lies in several pieces.
    value: Vec<u8>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(pieces: &'a mut dyn Iterator<Item = Vec<u8>>) -> Self {
        Self { pieces, piece: Vec::new(), read: 0, value: Vec::new() }
    }

    /// The unread bytes of the current piece, or those of the next one. There are none only at the end.
    fn rest(&mut self) -> &[u8] {
        while self.read == self.piece.len() {
            self.read = 0;
            self.piece = Vec::new();
            match self.pieces.next() {
                Some(piece) => self.piece = piece,
                None => break,
            }
        }
        &self.piece[self.read..]
    }
}

impl<'de> de_flavors::Flavor<'de> for Reader<'de> {
    /// The number of bytes after the value.
    type Remainder = usize;
    type Source = ();

    #[inline]
    fn pop(&mut self) -> Result<u8> {
        let byte = match self.piece.get(self.read) {
            Some(byte) => *byte,
            None => *self.rest().first().ok_or(Error::DeserializeUnexpectedEnd)?,
        };
        self.read += 1;
        Ok(byte)
    }

    /// No type of a state borrows from its encoding.
    fn try_take_n(&mut self, _length: usize) -> Result<&'de [u8]> {
        Err(Error::WontImplement)
    }

    fn try_take_n_temp<'a>(&'a mut self, length: usize) -> Result<&'a [u8]>
    where
        'de: 'a,
    {
        if self.rest().len() >= length {
            self.read += length;
            return Ok(&self.piece[self.read - length..self.read]);
        }
        self.value.clear();
        while self.value.len() < length {
            let part = self.rest().len().min(length - self.value.len());
            if part == 0 {
                return Err(Error::DeserializeUnexpectedEnd);
            }
            self.value.extend_from_slice(&self.piece[self.read..self.read + part]);
            self.read += part;
        }
        Ok(&self.value)
    }

    fn finalize(mut self) -> Result<usize> {
        let rest = self.rest().len();
        Ok(rest + self.pieces.map(|piece| piece.len()).sum::<usize>())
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
