//! Converts the content of a text file to plain UTF-8, because some editors and shells write a byte order mark or
//! UTF-16.

use crate::SecretBytes;

/// The encoding of a text, according to its byte order mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// There is no byte order mark, so the bytes are UTF-8, or not text at all.
    Plain,
    MarkedUtf8,
    Utf16,
}

/// Detects the encoding from the byte order mark at the start of `bytes`.
pub fn detect_encoding(bytes: &[u8]) -> Encoding {
    match bytes {
        [0xef, 0xbb, 0xbf, ..] => Encoding::MarkedUtf8,
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Encoding::Utf16,
        _ => Encoding::Plain,
    }
}

/// Converts text with a byte order mark to UTF-8 without one. Other bytes are returned unchanged. Returns `None` for
/// invalid UTF-16.
pub fn normalize_to_utf8(bytes: &[u8]) -> Option<SecretBytes> {
    match detect_encoding(bytes) {
        Encoding::Plain => Some(SecretBytes::new(bytes.to_vec())),
        Encoding::MarkedUtf8 => Some(SecretBytes::new(bytes[3..].to_vec())),
        Encoding::Utf16 => decode_utf16(bytes),
    }
}

/// Converts UTF-16 that starts with a byte order mark to UTF-8. Returns `None` if it is invalid.
fn decode_utf16(bytes: &[u8]) -> Option<SecretBytes> {
    let (byte_order_mark, content) = bytes.split_at(2);
    let is_little_endian = byte_order_mark == [0xff, 0xfe];
    let to_code_unit: fn([u8; 2]) -> u16 = if is_little_endian { u16::from_le_bytes } else { u16::from_be_bytes };
    let (pairs, odd_byte) = content.as_chunks::<2>();

    // Allocate the full size at once: two bytes of UTF-16 become at most three bytes of UTF-8. A vector that grows
    // leaves unwiped copies of the text in freed memory.
    let mut text = Vec::with_capacity(bytes.len() / 2 * 3);
    let mut is_valid = odd_byte.is_empty();
    for character in char::decode_utf16(pairs.iter().map(|pair| to_code_unit(*pair))) {
        match character {
            Ok(character) => text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
            Err(_) => is_valid = false,
        }
    }

    // Wrap the text in `SecretBytes` before checking `is_valid`, so that invalid text is wiped as well.
    let text = SecretBytes::new(text);
    is_valid.then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_the_same_in_every_encoding() {
        let text = "pä\u{1f511}s";
        let wide = |order: fn(u16) -> [u8; 2]| -> Vec<u8> {
            let units = std::iter::once(0xfeff).chain(text.encode_utf16());
            units.flat_map(order).collect()
        };
        let marked = [b"\xef\xbb\xbf", text.as_bytes()].concat();
        for bytes in [text.as_bytes().to_vec(), marked, wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
            assert!(normalize_to_utf8(&bytes).is_some_and(|read| read.equals(text.as_bytes())), "{bytes:x?}");
        }
        assert!(normalize_to_utf8(b"\xff\xfea").is_none(), "half a code unit");
        assert!(normalize_to_utf8(b"\xff\xfe\x00\xd8").is_none(), "half a surrogate pair");
        assert!(
            normalize_to_utf8(b"\x01\xff\x00").is_some_and(|read| read.equals(b"\x01\xff\x00")),
            "bytes without a mark are returned unchanged"
        );
    }
}
