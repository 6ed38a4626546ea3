//! Decodes the encodings that replace some characters with escape sequences and leave all other characters unchanged.

use super::digits::decode_hex_pair;

/// An encoding whose escape sequences all start with the same byte.
pub(super) struct Escape {
    /// The name of the encoding in the results of a scan.
    pub(super) name: &'static str,
    /// The first byte of every escape sequence.
    pub(super) marker: u8,
    /// Receives the bytes after an escape character such as `%`, and returns whether they complete an escape sequence.
    pub(super) is_sequence: fn(&[u8]) -> bool,
    pub(super) decode: fn(&[u8]) -> Vec<u8>,
}

pub(super) const ESCAPES: [Escape; 7] = [
    // Windows programs often write UTF-16. For ASCII characters, removing the zero bytes is enough to decode it.
    Escape {
        name: "UTF-16",
        marker: 0,
        // An ASCII character between zero bytes. The second pattern also matches UTF-32, which has three of them.
        is_sequence: |after_marker| matches!(after_marker, [1..=0x7f, 0, ..] | [0, 0, 1..=0x7f, 0, ..]),
        decode: |text| text.iter().copied().filter(|byte| *byte != 0).collect(),
    },
    Escape {
        name: "percent-encoded",
        marker: b'%',
        is_sequence: |after_marker| parse_hex_byte(after_marker).is_some(),
        decode: decode_percent_escapes,
    },
    Escape { name: "escaped", marker: b'\\', is_sequence: is_backslash_escape, decode: decode_backslash_escapes },
    Escape {
        name: "XML-escaped",
        marker: b'&',
        is_sequence: |after_marker| parse_entity(after_marker).is_some(),
        decode: decode_entities,
    },
    // Compose files and makefiles write a dollar sign twice.
    escape_by_doubling::<b'$'>("Compose-escaped"),
    // YAML and SQL write an apostrophe twice inside a single-quoted string.
    escape_by_doubling::<b'\''>("doubled apostrophes"),
    // CSV writes a quote twice inside a quoted field.
    escape_by_doubling::<b'"'>("doubled quotes"),
];

/// Describes an encoding that escapes the character `MARKER` by writing it twice.
const fn escape_by_doubling<const MARKER: u8>(name: &'static str) -> Escape {
    Escape {
        name,
        marker: MARKER,
        is_sequence: |after_marker| after_marker.starts_with(&[MARKER]),
        decode: |text| decode_doubled(text, MARKER),
    }
}

/// Returns a copy of the text in which the escape sequences are decoded. At each `marker`, `decode_sequence` receives
/// the bytes after the marker, appends the decoded bytes to the output, and returns the bytes after the sequence.
fn decode_sequences(
    mut text: &[u8],
    marker: u8,
    decode_sequence: impl for<'t> Fn(&'t [u8], &mut Vec<u8>) -> &'t [u8],
) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(text.len());
    while let Some(index) = memchr::memchr(marker, text) {
        decoded.extend_from_slice(&text[..index]);
        text = decode_sequence(&text[index + 1..], &mut decoded);
    }
    decoded.extend_from_slice(text);
    decoded
}

/// Replaces each pair of `marker` bytes with a single one.
fn decode_doubled(text: &[u8], marker: u8) -> Vec<u8> {
    decode_sequences(text, marker, |after_marker, decoded| {
        decoded.push(marker);
        after_marker.strip_prefix(&[marker]).unwrap_or(after_marker)
    })
}

/// Decodes the escapes of URLs, such as `%2F`.
fn decode_percent_escapes(text: &[u8]) -> Vec<u8> {
    decode_sequences(text, b'%', |after_marker, decoded| {
        let (byte, remaining) = parse_hex_byte(after_marker).unwrap_or((b'%', after_marker));
        decoded.push(byte);
        remaining
    })
}

/// Parses the two hex digits that follow a `%`. Returns the byte that they encode, and the remaining text.
fn parse_hex_byte(text: &[u8]) -> Option<(u8, &[u8])> {
    let (digits, remaining) = text.split_first_chunk::<2>()?;
    digits.iter().all(u8::is_ascii_hexdigit).then(|| (decode_hex_pair(*digits), remaining))
}

fn is_backslash_escape(after_backslash: &[u8]) -> bool {
    after_backslash.first().is_some_and(|next| next.is_ascii_punctuation() || b" nrtux".contains(next))
}

/// Decodes the escapes of JSON and shells, such as `\"`, `\n`, `\x26` and `\u0026`.
fn decode_backslash_escapes(text: &[u8]) -> Vec<u8> {
    decode_sequences(text, b'\\', |after_marker, decoded| {
        if let Some((character, remaining)) = parse_unicode_escape(after_marker) {
            decoded.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            return remaining;
        }
        if let Some((byte, remaining)) = after_marker.strip_prefix(b"x").and_then(parse_hex_byte) {
            decoded.push(byte);
            return remaining;
        }
        let Some((byte, remaining)) = after_marker.split_first() else { return after_marker };
        decoded.push(match byte {
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            other => *other,
        });
        remaining
    })
}

/// Parses the `u` and the four hex digits that follow a backslash. Returns their character, and the remaining text.
fn parse_unicode_escape(text: &[u8]) -> Option<(char, &[u8])> {
    let (digits, remaining) = text.strip_prefix(b"u")?.split_first_chunk::<4>()?;
    let digits = std::str::from_utf8(digits).ok()?;
    let code_point = u32::from_str_radix(digits, 16).ok()?;
    Some((char::from_u32(code_point)?, remaining))
}

/// Decodes the entities of XML and HTML, such as `&amp;`, `&#38;` and `&#x26;`.
fn decode_entities(text: &[u8]) -> Vec<u8> {
    decode_sequences(text, b'&', |after_marker, decoded| {
        let (character, remaining) = parse_entity(after_marker).unwrap_or(('&', after_marker));
        decoded.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        remaining
    })
}

/// Parses the XML entity that follows an `&`. Returns its character, and the text after its semicolon.
fn parse_entity(text: &[u8]) -> Option<(char, &[u8])> {
    const LONGEST_ENTITY: &str = "#x0010ffff;";
    let semicolon = text.iter().take(LONGEST_ENTITY.len()).position(|byte| *byte == b';')?;
    let character = match std::str::from_utf8(&text[..semicolon]).ok()? {
        "amp" => '&',
        "lt" => '<',
        "gt" => '>',
        "quot" => '"',
        "apos" => '\'',
        other => parse_numeric_entity(other)?,
    };
    Some((character, &text[semicolon + 1..]))
}

/// Returns the character for the name of a numeric entity, such as `#38` or `#x26`.
fn parse_numeric_entity(name: &str) -> Option<char> {
    let digits = name.strip_prefix('#')?;
    let code_point = match digits.strip_prefix(['x', 'X']) {
        Some(hex_digits) => u32::from_str_radix(hex_digits, 16).ok()?,
        None => digits.parse().ok()?,
    };
    char::from_u32(code_point)
}
