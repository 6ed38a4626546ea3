//! Decodes the encodings that replace single characters and leave the others as they are.

use crate::digits::hex_byte;

pub(crate) struct Escape {
    pub(crate) name: &'static str,
    /// The byte with which an escape begins.
    pub(crate) mark: u8,
    /// Whether the bytes after a mark make it an escape.
    pub(crate) is_before: fn(&[u8]) -> bool,
    pub(crate) decode: fn(&[u8]) -> Vec<u8>,
}

pub(crate) const ESCAPES: [Escape; 7] = [
    // Without its zero bytes, the UTF-16 of Windows is plain text.
    Escape {
        name: "UTF-16",
        mark: 0,
        is_before: |rest| matches!(rest, [1..=0x7f, 0, ..] | [0, 0, 1..=0x7f, 0, ..]),
        decode: |text| text.iter().copied().filter(|byte| *byte != 0).collect(),
    },
    Escape { name: "percent-encoded", mark: b'%', is_before: |rest| percent(rest).is_some(), decode: without_percents },
    Escape {
        name: "escaped",
        mark: b'\\',
        is_before: |rest| rest.first().is_some_and(|next| next.is_ascii_punctuation() || b" nrtu".contains(next)),
        decode: without_backslashes,
    },
    Escape { name: "XML-escaped", mark: b'&', is_before: |rest| entity(rest).is_some(), decode: without_entities },
    // Compose files and makefiles.
    doubled::<b'$'>("Compose-escaped"),
    // YAML and SQL.
    doubled::<b'\''>("doubled apostrophes"),
    // CSV.
    doubled::<b'"'>("doubled quotes"),
];

const fn doubled<const MARK: u8>(name: &'static str) -> Escape {
    Escape { name, mark: MARK, is_before: |rest| rest.starts_with(&[MARK]), decode: |text| undoubled(text, MARK) }
}

/// Copies the text. For each mark, `replace` gets the bytes after it, writes what the escape stands for, and returns
/// the bytes after the escape.
fn replaced(mut text: &[u8], mark: u8, replace: impl for<'t> Fn(&'t [u8], &mut Vec<u8>) -> &'t [u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    while let Some(at) = memchr::memchr(mark, text) {
        bytes.extend_from_slice(&text[..at]);
        text = replace(&text[at + 1..], &mut bytes);
    }
    bytes.extend_from_slice(text);
    bytes
}

fn undoubled(text: &[u8], mark: u8) -> Vec<u8> {
    replaced(text, mark, |rest, bytes| {
        bytes.push(mark);
        rest.strip_prefix(&[mark]).unwrap_or(rest)
    })
}

/// Decodes `%2F` in URLs.
fn without_percents(text: &[u8]) -> Vec<u8> {
    replaced(text, b'%', |rest, bytes| {
        let (byte, rest) = percent(rest).unwrap_or((b'%', rest));
        bytes.push(byte);
        rest
    })
}

/// The byte of the digits that follow a `%`, and the text after them.
fn percent(text: &[u8]) -> Option<(u8, &[u8])> {
    let (digits, rest) = text.split_first_chunk::<2>()?;
    digits.iter().all(u8::is_ascii_hexdigit).then(|| (hex_byte(*digits), rest))
}

/// Decodes `\"`, `\n` and `\u0026` in JSON and shells.
fn without_backslashes(text: &[u8]) -> Vec<u8> {
    replaced(text, b'\\', |rest, bytes| {
        if let Some((letter, rest)) = code_point(rest) {
            bytes.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
            return rest;
        }
        let Some((byte, rest)) = rest.split_first() else { return rest };
        bytes.push(match byte {
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            other => *other,
        });
        rest
    })
}

/// The character of the `u0026` that follows a backslash, and the text after it.
fn code_point(text: &[u8]) -> Option<(char, &[u8])> {
    let (digits, rest) = text.strip_prefix(b"u")?.split_first_chunk::<4>()?;
    let number = u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?;
    Some((char::from_u32(number)?, rest))
}

/// Decodes `&amp;`, `&#38;` and `&#x26;` in XML and HTML.
fn without_entities(text: &[u8]) -> Vec<u8> {
    replaced(text, b'&', |rest, bytes| {
        let (letter, rest) = entity(rest).unwrap_or(('&', rest));
        bytes.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        rest
    })
}

/// The character of the entity that follows an `&`, and the text after it.
fn entity(text: &[u8]) -> Option<(char, &[u8])> {
    let end = text.iter().take("#x0010ffff;".len()).position(|byte| *byte == b';')?;
    let letter = match std::str::from_utf8(&text[..end]).ok()? {
        "amp" => '&',
        "lt" => '<',
        "gt" => '>',
        "quot" => '"',
        "apos" => '\'',
        name => {
            let digits = name.strip_prefix('#')?;
            let (digits, radix) = digits.strip_prefix(['x', 'X']).map_or((digits, 10), |digits| (digits, 16));
            char::from_u32(u32::from_str_radix(digits, radix).ok()?)?
        }
    };
    Some((letter, &text[end + 1..]))
}
