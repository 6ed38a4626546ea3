//! Carries binary values through a template, whose strings must be UTF-8. Each byte that is not valid UTF-8 is escaped
//! as one of the last 128 characters of Unicode, which are reserved for private use.

use std::borrow::Cow;

/// The code point of an escaped byte is this number plus the byte, which is always 0x80 or more.
const ESCAPE_OFFSET: u32 = 0x10_ff00;
/// In UTF-8, every escape character starts with this byte. Searching for it is much faster than decoding a text.
const ESCAPE_FIRST_BYTE: u8 = 0xf4;

/// Returns the byte that an escape character stands for, or `None` for an ordinary character.
fn unescape(character: char) -> Option<u8> {
    let difference = u32::from(character).checked_sub(ESCAPE_OFFSET)?;
    let byte = u8::try_from(difference).ok()?;
    (!byte.is_ascii()).then_some(byte)
}

fn escape(byte: u8) -> char {
    char::from_u32(ESCAPE_OFFSET + u32::from(byte)).unwrap_or(char::REPLACEMENT_CHARACTER)
}

/// Whether a text contains escaped bytes, and therefore stands for a binary value.
pub fn is_binary(text: &str) -> bool {
    text.as_bytes().contains(&ESCAPE_FIRST_BYTE) && text.chars().any(|character| unescape(character).is_some())
}

/// Converts any bytes into a text from which [`decode`] restores them. Ordinary text is returned unchanged.
pub fn encode(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = std::str::from_utf8(bytes)
        && !is_binary(text)
    {
        return Cow::Borrowed(text);
    }

    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if unescape(character).is_some() {
                // The input happens to contain one of the characters that are used as escapes, which `decode` would
                // turn into a single byte. Escape each of its UTF-8 bytes instead, so that decoding gives the character
                // back.
                text.extend(character.encode_utf8(&mut [0; 4]).bytes().map(escape));
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().iter().copied().map(escape));
    }
    Cow::Owned(text)
}

/// Converts a text into bytes, and restores those that [`encode`] has escaped.
pub fn decode(text: &str) -> Cow<'_, [u8]> {
    if !is_binary(text) {
        return Cow::Borrowed(text.as_bytes());
    }

    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match unescape(character) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Cow::Owned(bytes)
}
