//! Finds unlock keys, shares (the parts of a split unlock key) and join tokens in pasted text.
//!
//! A pasted key is often wrapped, numbered, quoted or surrounded by other text. We can find it anyway, because each
//! kind has a fixed prefix and a fixed length.

use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

/// The format of one kind of code. "Code" is our collective term for unlock keys, their shares, and join tokens.
pub struct CodeFormat {
    prefix: &'static [u8],
    /// The number of characters that follow the fixed prefix of the key, share or token.
    body_length: usize,
}

pub const UNLOCK: &[CodeFormat] =
    &[CodeFormat { prefix: b"SWMKEY-1-", body_length: 43 }, CodeFormat { prefix: b"SWMSHARE-1-", body_length: 67 }];
pub const JOIN_TOKEN: &[CodeFormat] = &[CodeFormat { prefix: b"SWMTKN-1-", body_length: 76 }];

#[derive(Default)]
pub struct Extracted {
    pub codes: Vec<SecretBytes>,
    /// If the text ends in the middle of a key, share or token, the byte offset at which that one starts.
    pub unfinished_at: Option<usize>,
}

/// Finds all codes (keys, shares or tokens) of these kinds, in the order in which they appear. Line breaks, spaces and
/// byte order marks within a code are skipped, because editors and mail programs insert them.
pub fn find(text: &[u8], kinds: &[CodeFormat]) -> Extracted {
    let mut extracted = Extracted::default();
    let mut position = 0;
    while position < text.len() {
        let matches = kinds.iter().map(|kind| match_at_start(&text[position..], kind));
        match matches.max_by_key(Match::rank) {
            Some(Match::Complete { code, bytes_read }) => {
                extracted.codes.push(code);
                position += bytes_read;
            }
            Some(Match::Unfinished) => {
                extracted.unfinished_at = Some(position);
                break;
            }
            Some(Match::Mismatch) | None => position += 1,
        }
    }
    extracted
}

enum Match {
    Complete {
        code: SecretBytes,
        bytes_read: usize,
    },
    /// The text starts like a key, share or token, but ends before that is complete.
    Unfinished,
    Mismatch,
}

impl Match {
    /// Says how good this match is. If several formats of key, share or token match at one position, the highest wins.
    fn rank(&self) -> u8 {
        match self {
            Self::Complete { .. } => 2,
            Self::Unfinished => 1,
            Self::Mismatch => 0,
        }
    }
}

/// Tries to read a code (a key, share or token) of this kind at the start of the text.
fn match_at_start(text: &[u8], kind: &CodeFormat) -> Match {
    if text.first() != kind.prefix.first() {
        return Match::Mismatch;
    }
    let length = kind.prefix.len() + kind.body_length;
    let mut code = Zeroizing::new(Vec::new());
    for (index, &byte) in text.iter().enumerate() {
        // Zero bytes come from UTF-16, and non-ASCII bytes from byte order marks and non-breaking spaces.
        let is_filler = byte.is_ascii_whitespace() || byte == 0 || !byte.is_ascii();
        if is_filler {
            continue;
        }
        // The prefix must match exactly. After it, any character of Base64 or of its URL variant is accepted.
        let is_valid = match kind.prefix.get(code.len()) {
            Some(&expected) => byte == expected,
            None => byte.is_ascii_alphanumeric() || b"+/-_".contains(&byte),
        };
        if !is_valid {
            return Match::Mismatch;
        }
        code.push(byte);
        if code.len() == length {
            return Match::Complete { code: SecretBytes::new(std::mem::take(&mut *code)), bytes_read: index + 1 };
        }
    }
    if code.len() >= kind.prefix.len() { Match::Unfinished } else { Match::Mismatch }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codes(text: &str) -> Vec<String> {
        let found = find(text.as_bytes(), UNLOCK).codes;
        found.iter().map(|code| String::from_utf8(code.expose().to_vec()).unwrap()).collect()
    }

    #[test]
    fn a_key_is_found_in_pasted_text() {
        let key = format!("SWMKEY-1-{}", "aB3/+".repeat(9).split_at(43).0);
        let (first, second) = key.split_at(20);
        for text in [
            key.clone(),
            format!("\u{feff}\"{key}\"\r\n"),
            format!("{first}\r\n   {second}\n"),
            format!("{first} \u{a0}{second}"),
            format!("Swarm updated.\nprovide the following key:\n\n    {key}\n\nRemember to store this key"),
            format!("ada: {key}, "),
        ] {
            assert_eq!(codes(&text), [key.as_str()], "{text:?}");
        }
        let wide: Vec<u8> = key.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(find(&wide, UNLOCK).codes[0].equals(key.as_bytes()));
        assert_eq!(find(first.as_bytes(), UNLOCK).unfinished_at, Some(0));
        assert!(codes("SWMKEY-2-abc SWMKEY").is_empty());
    }

    #[test]
    fn several_shares_are_found_on_one_line() {
        let share = |letter: &str| format!("SWMSHARE-1-{}", letter.repeat(67));
        let text = format!("1. {} 2. {}\n3) {}", share("a"), share("b"), share("c"));
        assert_eq!(codes(&text), [share("a"), share("b"), share("c")]);
    }
}
