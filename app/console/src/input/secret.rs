//! Holds a typed or pasted secret in a fixed buffer that is wiped on drop.
//!
//! The buffers of the terminal, the terminal multiplexer and the kernel cannot be wiped from here, nor the events of
//! the terminal library.

use std::fmt;

use wardroom_commands::secret_value;
use zeroize::Zeroize;

/// Docker's limit for a secret's value, in bytes, plus one byte to detect a value that is too long.
const CAPACITY: usize = 512_000;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretInputError {
    #[error("a value cannot exceed 511999 bytes")]
    TooLong,
    /// The terminal has replaced bytes that are not text, so the value would differ from the copied one.
    #[error("a binary value cannot be pasted; choose `file` instead")]
    NotText,
    #[error("the paste was empty")]
    EmptyPaste,
    #[error("not an unlock key: a key has only ASCII letters, digits and symbols; the field was cleared")]
    NotAnUnlockKey,
    #[error("too long for an unlock key; the field was cleared")]
    UnlockKeyTooLong,
}

pub struct SecretInput {
    /// The value. The full capacity is allocated on first use, because a reallocation would leave an unwiped copy of
    /// the secret in freed memory.
    bytes: Vec<u8>,
    capacity: usize,
}

impl Default for SecretInput {
    fn default() -> Self {
        Self::with_capacity(CAPACITY)
    }
}

impl SecretInput {
    /// Creates an input that accepts at most `capacity` bytes.
    pub fn with_capacity(capacity: usize) -> Self {
        Self { bytes: Vec::new(), capacity }
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Whether the content is nothing but the key that confirms a page, pressed once or more.
    pub fn is_only_confirmation(&self) -> bool {
        !self.is_empty() && self.bytes.iter().all(|byte| *byte == b'y')
    }

    pub fn push(&mut self, character: char) -> Result<(), SecretInputError> {
        let mut encoded = [0; 4];
        let result = self.extend(character.encode_utf8(&mut encoded).as_bytes());
        encoded.zeroize();
        result
    }

    /// Removes and wipes the last character, which may consist of several bytes.
    pub fn erase_last_char(&mut self) {
        while let Some(last) = self.bytes.last_mut() {
            let is_continuation_byte = *last & 0b1100_0000 == 0b1000_0000;
            *last = 0;
            self.bytes.pop();
            if !is_continuation_byte {
                break;
            }
        }
    }

    pub fn clear(&mut self) {
        self.bytes.zeroize();
    }

    /// Appends pasted text, or fails without a change. Terminals send line ends as CR; they are converted back to LF.
    pub fn paste(&mut self, text: &str) -> Result<(), SecretInputError> {
        // This character stands for pasted bytes that were not text, and are lost. The value would be corrupted.
        if text.contains(char::REPLACEMENT_CHARACTER) {
            return Err(SecretInputError::NotText);
        }

        let original_length = self.bytes.len();
        let mut follows_cr = false;
        for byte in text.bytes() {
            let is_lf_of_crlf = follows_cr && byte == b'\n';
            follows_cr = byte == b'\r';
            if is_lf_of_crlf {
                continue;
            }
            let byte = if byte == b'\r' { b'\n' } else { byte };
            if let Err(error) = self.extend(&[byte]) {
                self.wipe_from(original_length);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Replaces the content with `bytes`, and then zeroes `bytes` so that no second copy of the secret remains.
    pub fn replace(&mut self, mut bytes: Vec<u8>) -> Result<(), SecretInputError> {
        self.clear();
        let result = self.extend(&bytes);
        bytes.zeroize();
        result
    }

    /// Replaces the content with a pasted unlock key, without the whitespace around it, and zeroes `bytes`.
    ///
    /// If the text cannot be a key, for example because it has a space in the middle, this fails and leaves the field
    /// empty.
    pub fn replace_with_unlock_key(&mut self, mut bytes: Vec<u8>) -> Result<(), SecretInputError> {
        self.clear();
        let key = bytes.trim_ascii();
        let result = if key.is_empty() {
            Err(SecretInputError::EmptyPaste)
        } else if !key.iter().all(u8::is_ascii_graphic) {
            Err(SecretInputError::NotAnUnlockKey)
        } else {
            self.extend(key).map_err(|_too_long| SecretInputError::UnlockKeyTooLong)
        };
        bytes.zeroize();
        result
    }

    /// Whether the content starts with `prefix`. Use this only for the fixed, non-secret prefix of an unlock key.
    pub fn starts_with(&self, prefix: &[u8]) -> bool {
        self.bytes.starts_with(prefix)
    }

    /// Appends `bytes`, or fails without a change if they do not fit. The first call allocates the whole buffer.
    fn extend(&mut self, bytes: &[u8]) -> Result<(), SecretInputError> {
        if self.bytes.len() + bytes.len() > self.capacity {
            return Err(SecretInputError::TooLong);
        }
        if self.bytes.capacity() < self.capacity {
            self.bytes.reserve_exact(self.capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Whether both hold the same bytes, such as a passphrase that is typed twice.
    pub fn same_as(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }

    /// Wipes and removes everything after the first `length` bytes.
    fn wipe_from(&mut self, length: usize) {
        self.bytes[length..].zeroize();
        self.bytes.truncate(length);
    }

    /// Returns a copy of the value. The caller must wipe the copy.
    ///
    /// The input keeps its content, because the command may have to be planned and sent again if the cluster has
    /// changed.
    pub fn copy(&self) -> Vec<u8> {
        self.bytes.clone()
    }

    /// Returns the text that the screen shows instead of the value: its kind, and its length or number of lines.
    pub fn placeholder_text(&self, now_ms: i64) -> String {
        if self.is_empty() {
            String::new()
        } else {
            format!("({}, hidden)", secret_value::describe(&self.bytes, now_ms))
        }
    }
}

impl Drop for SecretInput {
    fn drop(&mut self) {
        self.bytes.zeroize();
    }
}

impl fmt::Debug for SecretInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretInput({} bytes, hidden)", self.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typing_and_erasing_whole_characters() {
        let mut input = SecretInput::default();
        for character in "pä鍵".chars() {
            input.push(character).expect("there is room");
        }
        assert_eq!((input.len(), input.placeholder_text(0).as_str()), (6, "(6 bytes, hidden)"));
        input.erase_last_char();
        input.erase_last_char();
        assert_eq!(input.copy(), b"p");
        input.erase_last_char();
        input.erase_last_char();
        assert_eq!(input.placeholder_text(0), "");
    }

    #[test]
    fn a_paste_keeps_its_line_ends() {
        let mut input = SecretInput::default();
        assert_eq!(input.paste("one\rtwo\r\nthree\r"), Ok(()));
        assert_eq!(input.copy(), b"one\ntwo\nthree\n");
    }

    #[test]
    fn binary_or_too_long_text_is_refused_as_a_whole() {
        let mut input = SecretInput::default();
        input.push('a').expect("there is room");
        assert_eq!(input.paste("b\u{fffd}"), Err(SecretInputError::NotText));
        assert_eq!(input.paste(&"x".repeat(CAPACITY)), Err(SecretInputError::TooLong));
        assert_eq!(input.copy(), b"a");
        assert_eq!(input.replace(vec![1; CAPACITY + 1]), Err(SecretInputError::TooLong));
        assert!(input.is_empty());
    }

    #[test]
    fn a_pasted_word_is_taken_without_the_space_around_it() {
        let mut input = SecretInput::with_capacity(16);
        assert_eq!(input.replace_with_unlock_key(b" \r\nSWMKEY-1-ab \n".to_vec()), Ok(()));
        assert_eq!(input.copy(), b"SWMKEY-1-ab");
        for rubbish in [&b"two words"[..], b"", b"\x1b[2J", "schl\u{fc}ssel".as_bytes(), &[b'x'; 17]] {
            assert!(input.replace_with_unlock_key(rubbish.to_vec()).is_err());
            assert!(input.is_empty());
        }
    }

    #[test]
    fn the_buffer_never_moves_while_it_grows() {
        let mut input = SecretInput::default();
        input.push('a').expect("there is room");
        let first = input.bytes.as_ptr();
        input.paste(&"x".repeat(100_000)).expect("there is room");
        assert_eq!(input.bytes.as_ptr(), first);
    }

    #[test]
    fn debug_shows_only_the_length() {
        let mut input = SecretInput::default();
        input.paste("c4n4ry").expect("there is room");
        assert_eq!(format!("{input:?}"), "SecretInput(6 bytes, hidden)");
    }
}
