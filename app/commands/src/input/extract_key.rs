//! Finds unlock keys, shares and join tokens in pasted text. Pasted keys are often surrounded by text, wrapped,
//! numbered or in quotes. Each kind has a fixed prefix and length, so the keys can be found anyway.

use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

/// The prefix of one kind of code, and the number of characters after it.
pub struct Code {
    begins: &'static [u8],
    follow: usize,
}

pub const UNLOCK: &[Code] = &[Code { begins: b"SWMKEY-1-", follow: 43 }, Code { begins: b"SWMSHARE-1-", follow: 67 }];
pub const JOIN_TOKEN: &[Code] = &[Code { begins: b"SWMTKN-1-", follow: 76 }];

#[derive(Default)]
pub struct Extracted {
    pub codes: Vec<SecretBytes>,
    /// Where a code begins that the text does not complete.
    pub unfinished_at: Option<usize>,
}

/// Finds all codes of these kinds, in their order. Line ends, blanks and byte order marks within a code are skipped,
/// because editors and mail programs insert them.
pub fn find(text: &[u8], kinds: &[Code]) -> Extracted {
    let mut found = Extracted::default();
    let mut at = 0;
    while at < text.len() {
        let matched = kinds.iter().map(|kind| read(&text[at..], kind));
        let rank = |one: &Match| (matches!(one, Match::Whole(..)), matches!(one, Match::Unfinished));
        match matched.max_by_key(rank) {
            Some(Match::Whole(code, length)) => {
                found.codes.push(code);
                at += length;
            }
            Some(Match::Unfinished) => {
                found.unfinished_at = Some(at);
                return found;
            }
            _ => at += 1,
        }
    }
    found
}

enum Match {
    Whole(SecretBytes, usize),
    Unfinished,
    Other,
}

fn read(text: &[u8], kind: &Code) -> Match {
    let length = kind.begins.len() + kind.follow;
    let mut code = Zeroizing::new(Vec::new());
    if text.first() != kind.begins.first() {
        return Match::Other;
    }
    for (at, &byte) in text.iter().enumerate() {
        let is_between = byte.is_ascii_whitespace() || byte == 0 || !byte.is_ascii();
        if is_between {
            continue;
        }
        let fits = match kind.begins.get(code.len()) {
            Some(&expected) => byte == expected,
            None => byte.is_ascii_alphanumeric() || b"+/-_".contains(&byte),
        };
        if !fits {
            return Match::Other;
        }
        code.push(byte);
        if code.len() == length {
            return Match::Whole(SecretBytes::new(std::mem::take(&mut *code)), at + 1);
        }
    }
    if code.len() >= kind.begins.len() { Match::Unfinished } else { Match::Other }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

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
