//! Carries bytes that are not UTF-8 through a template, whose texts must be UTF-8. Each such byte is replaced by one of
//! the last 128 characters of Unicode, which are for private use.

use std::borrow::Cow;

/// Added to a byte of 0x80 or more, this gives its character.
const OFFSET: u32 = 0x10_ff00;
/// The first byte of each of these characters in UTF-8. Searching for it is much faster than decoding a text.
const FIRST_BYTE: u8 = 0xf4;

fn byte_of(character: char) -> Option<u8> {
    u8::try_from(u32::from(character).checked_sub(OFFSET)?).ok().filter(|byte| !byte.is_ascii())
}

fn character_of(byte: u8) -> char {
    char::from_u32(OFFSET + u32::from(byte)).unwrap_or(char::REPLACEMENT_CHARACTER)
}

/// Whether a text stands for bytes that are not text.
pub fn is_binary(text: &str) -> bool {
    text.as_bytes().contains(&FIRST_BYTE) && text.chars().any(|character| byte_of(character).is_some())
}

pub fn encode(bytes: &[u8]) -> Cow<'_, str> {
    if let Some(text) = std::str::from_utf8(bytes).ok().filter(|text| !is_binary(text)) {
        return Cow::Borrowed(text);
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match byte_of(character) {
                // The input has one of the private characters itself, which must not be decoded as one byte.
                Some(_) => text.extend(character.encode_utf8(&mut [0; 4]).bytes().map(character_of)),
                None => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().copied().map(character_of));
    }
    Cow::Owned(text)
}

pub fn decode(text: &str) -> Cow<'_, [u8]> {
    if !is_binary(text) {
        return Cow::Borrowed(text.as_bytes());
    }
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match byte_of(character) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Cow::Owned(bytes)
}
