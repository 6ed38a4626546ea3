//! Masks secret values in a line: every value that the task has or had, in plain text, escaped, in base64 or in
//! hexadecimal. A value of several lines is searched for line by line, and a long value in pieces. The passwords and
//! keys inside a value are masked too, because programs cut them out of a URL or JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aho_corasick::{AhoCorasick, MatchKind};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use wardroom_api::scan::pieces_to_search;
use wardroom_keys::{SecretBytes, hex, normalize_to_utf8};

use super::fingerprints::{Fingerprints, SavedFingerprints};
use super::lines::LINE_BYTES_MAX;
use crate::ids::VersionId;
use crate::values::Value;

/// The text that replaces a value. It is the same for every value, so that it does not reveal the length.
const BULLETS: &str = "•••••";
/// Values shorter than this are not masked. Such a short string also occurs in ordinary output, where masking it would
/// let readers guess the value.
const VALUE_BYTES_MIN: usize = 5;
/// In a multi-line value, lines shorter than this are not masked. They tend to be generic, like `}` in JSON.
const VALUE_LINE_BYTES_MIN: usize = 8;
/// A value longer than this is cut into pieces of this size, and each piece is searched for separately. That way it is
/// masked even if a program prints only part of it.
pub(super) const PIECE_BYTES: usize = 1024;
/// The largest value whose base64 and hex encodings are masked too. A larger value is only masked in plain text.
const ENCODED_BYTES_MAX: usize = 16 * 1024;
/// The maximum number of characters of a command's output that are quoted in an error message.
const EXCERPT_CHARS_MAX: usize = 300;

/// Finds the task's current secret values in a line of output.
enum Searcher {
    Automaton(AhoCorasick),
    /// The Aho-Corasick automaton could not be built, because the values are too large. Whole lines are then masked.
    TooLarge,
}

#[derive(Default)]
pub(super) struct Mask {
    pub(super) values: BTreeMap<VersionId, Arc<Value>>,
    /// Finds the current secret `values` in a line. It is reset when they change, and rebuilt for the next line.
    searcher: Option<Searcher>,
    /// The fingerprints of the values that the task had earlier.
    former: Fingerprints,
}

impl Mask {
    /// Replaces the values to mask, and keeps the fingerprints of those that are no longer among them.
    pub(super) fn set_masked_values(&mut self, values: BTreeMap<VersionId, Arc<Value>>) {
        for (id, value) in &self.values {
            if !values.contains_key(id) {
                self.former.remember(&search_patterns(value.bytes.expose()));
            }
        }
        self.values = values;
        self.searcher = None;
    }

    /// Returns fingerprints (hashes) of all current and former values, so that masking can continue after a restart of
    /// the worker. The current values are included because the restarted worker may never receive them again.
    pub(super) fn save(&self) -> SavedFingerprints {
        self.former.save_with(&all_search_patterns(&self.values))
    }

    pub(super) fn restore(saved: SavedFingerprints) -> Self {
        Self { former: Fingerprints::restore(saved), ..Self::default() }
    }

    /// Returns `text` with all values masked.
    pub(super) fn hide(&mut self, text: &[u8]) -> SecretBytes {
        let (masked, _length) = self.hide_before(text, text.len());
        masked
    }

    /// Masks as much of `line` as fits into one line of the log. Returns the masked text, and the number of bytes of
    /// `line` that it covers. A long line is never split inside a character or a value.
    pub(super) fn hide_line(&mut self, line: &[u8]) -> (SecretBytes, usize) {
        // A UTF-8 character has at most four bytes, so one begins at most three bytes before the limit.
        let mut split_points = (LINE_BYTES_MAX - 3..=LINE_BYTES_MAX).rev();
        let end = split_points.find(|index| !is_inside_char(line, *index)).unwrap_or(LINE_BYTES_MAX);
        self.hide_before(line, end.min(line.len()))
    }

    /// Like [`Self::hide_line`], but for a line whose beginning may have been missed.
    ///
    /// Such a line could start with the tail of a secret, which the search would not recognize. So the first word is
    /// always masked, or the whole line if any secret contains a space.
    pub(super) fn hide_partial_line(&mut self, line: &[u8]) -> (SecretBytes, usize) {
        let (masked, length) = self.hide_line(line);
        if self.values.is_empty() && self.former.is_empty() {
            return (masked, length);
        }
        let values_have_spaces =
            self.former.has_spaces || self.values.values().any(|value| value.bytes.expose().contains(&b' '));
        let visible_part = match masked.expose().iter().position(|byte| *byte == b' ') {
            Some(first_space) if !values_have_spaces => &masked.expose()[first_space..],
            _ => &[],
        };
        (SecretBytes::new([BULLETS.as_bytes(), visible_part].concat()), length)
    }

    /// Masks `line` up to the index `limit`, or up to the end of a value that crosses it. Returns the masked text, and
    /// the number of bytes of `line` that it covers.
    fn hide_before(&mut self, line: &[u8], limit: usize) -> (SecretBytes, usize) {
        let mut masked = Vec::with_capacity(limit + BULLETS.len());
        let mut position = 0;
        for (start, end) in self.find_values(line).into_iter().take_while(|(start, _)| *start < limit) {
            masked.extend_from_slice(&line[position..start]);
            // A long value matches as several adjacent pieces. Write the bullets only once for all of them.
            let continues_previous_value = position > 0 && start == position;
            if !continues_previous_value {
                masked.extend_from_slice(BULLETS.as_bytes());
            }
            position = end;
        }
        masked.extend_from_slice(line.get(position..limit).unwrap_or_default());
        (SecretBytes::new(masked), position.max(limit))
    }

    /// Returns the start and the end of each current or former value in `line`, from left to right. Overlapping matches
    /// are merged.
    fn find_values(&mut self, line: &[u8]) -> Vec<(usize, usize)> {
        let mut matches = self.find_current_values(line);
        matches.extend(self.former.find_in(line));
        matches.sort_unstable();

        let mut merged: Vec<(usize, usize)> = Vec::new();
        for (start, end) in matches {
            match merged.last_mut() {
                Some((_, previous_end)) if start < *previous_end => *previous_end = end.max(*previous_end),
                _ => merged.push((start, end)),
            }
        }
        merged
    }

    fn find_current_values(&mut self, line: &[u8]) -> Vec<(usize, usize)> {
        if self.values.is_empty() {
            return Vec::new();
        }
        match self.searcher.get_or_insert_with(|| build_searcher(&self.values)) {
            Searcher::Automaton(automaton) => automaton.find_iter(line).map(|hit| (hit.start(), hit.end())).collect(),
            // If the line cannot be searched, mask all of it.
            Searcher::TooLarge => vec![(0, line.len())],
        }
    }
}

/// Whether the byte at `index` continues a UTF-8 character.
fn is_inside_char(text: &[u8], index: usize) -> bool {
    text.get(index).is_some_and(|byte| byte & 0xc0 == 0x80)
}

fn build_searcher(values: &BTreeMap<VersionId, Arc<Value>>) -> Searcher {
    let patterns = all_search_patterns(values);
    let pattern_bytes = patterns.iter().map(SecretBytes::expose);
    match AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(pattern_bytes) {
        Ok(automaton) => Searcher::Automaton(automaton),
        Err(_) => Searcher::TooLarge,
    }
}

fn all_search_patterns(values: &BTreeMap<VersionId, Arc<Value>>) -> Vec<SecretBytes> {
    values.values().flat_map(|value| search_patterns(value.bytes.expose())).collect()
}

/// Returns the texts that reveal one value, also after a program has decoded its UTF-16 or removed its byte order mark.
fn search_patterns(value: &[u8]) -> Vec<SecretBytes> {
    let decoded = normalize_to_utf8(value);
    decoded.iter().map(SecretBytes::expose).chain([value]).flat_map(spellings_with_parts).collect()
}

/// Returns the spellings of a value and of each password in it.
fn spellings_with_parts(value: &[u8]) -> Vec<SecretBytes> {
    let lines: BTreeSet<&[u8]> = value.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii).collect();
    let mut patterns = spellings(value);
    if value.len() <= ENCODED_BYTES_MAX {
        patterns.extend(wrapped_lines(value));
    }
    for part in pieces_to_search(value).iter().filter(|part| !lines.contains(part.whole.as_slice())) {
        if value.len() <= ENCODED_BYTES_MAX {
            patterns.extend(spellings(&part.whole));
        } else {
            push_in_pieces(&part.whole, &mut patterns);
        }
    }
    patterns
}

/// The lines that `base64`, `openssl base64` and `xxd -p` print for a value that does not fit on one.
fn wrapped_lines(value: &[u8]) -> Vec<SecretBytes> {
    let (base64, hex) = (STANDARD_NO_PAD.encode(value), hex(value));
    let wrapped = [(&base64, 76), (&base64, 64), (&hex, 60)].into_iter().filter(|(text, width)| text.len() > *width);
    let lines = wrapped.flat_map(|(text, width)| text.as_bytes().chunks(width));
    lines.filter(|line| line.len() >= VALUE_LINE_BYTES_MIN).map(|line| SecretBytes::new(line.to_vec())).collect()
}

/// Returns the value or each of its lines, and its base64 and hexadecimal encodings.
fn spellings(value: &[u8]) -> Vec<SecretBytes> {
    let trimmed = value.trim_ascii_end();
    let mut patterns = Vec::new();
    if trimmed.contains(&b'\n') {
        let lines = trimmed.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
        for line in lines.filter(|line| line.len() >= VALUE_LINE_BYTES_MIN) {
            push_in_pieces(line, &mut patterns);
        }
    } else if trimmed.len() >= VALUE_BYTES_MIN {
        push_in_pieces(trimmed, &mut patterns);
    }

    if (VALUE_BYTES_MIN..=ENCODED_BYTES_MAX).contains(&trimmed.len()) {
        // A program may encode the value with or without its final newline.
        for plaintext in [value, trimmed] {
            for engine in [STANDARD_NO_PAD, URL_SAFE_NO_PAD] {
                push_in_pieces(engine.encode(plaintext).as_bytes(), &mut patterns);
            }
            let hex = hex(plaintext);
            push_in_pieces(hex.as_bytes(), &mut patterns);
            push_in_pieces(hex.to_ascii_uppercase().as_bytes(), &mut patterns);
        }
        for text in embedded_spellings(trimmed) {
            push_in_pieces(text.as_bytes(), &mut patterns);
        }
    }
    patterns
}

/// How a value appears in a URL, in quotes, and in the base64 of a longer text, such as `user:VALUE` in an HTTP header.
fn embedded_spellings(value: &[u8]) -> BTreeSet<String> {
    let mut texts = BTreeSet::new();
    if let Ok(text) = std::str::from_utf8(value) {
        let escaped = url_spellings(text).chain(json_spellings(text)).chain(quoted_spellings(text));
        texts.extend(escaped.filter(|escaped| escaped != text));
    }
    for offset in 0..3 {
        // Each character has six bits. Those at the ends also depend on the text around the value.
        let own_characters = usize::div_ceil(offset * 8, 6)..(offset + value.len()) * 8 / 6;
        for engine in [STANDARD_NO_PAD, URL_SAFE_NO_PAD] {
            texts.insert(engine.encode([&[0; 2][..offset], value].concat())[own_characters.clone()].to_owned());
        }
    }
    texts.retain(|text: &String| text.len() >= VALUE_LINE_BYTES_MIN);
    texts
}

/// Encoders differ in the punctuation that they leave alone, and in how they write a space.
fn url_spellings(text: &str) -> impl Iterator<Item = String> {
    // RFC 3986; Python's `quote`; JavaScript's `encodeURIComponent`; forms and Java; PHP; the password in Go's URLs.
    ["~", "~/", "~!*'()", "*", "", "~$&+,;="].into_iter().flat_map(move |kept| {
        let escape = |byte: u8| match char::from(byte) {
            plain if plain.is_ascii_alphanumeric() || "-_.".contains(plain) || kept.contains(plain) => {
                plain.to_string()
            }
            _ => format!("%{byte:02X}"),
        };
        let escaped: String = text.bytes().map(escape).collect();
        [escaped.replace("%20", "+"), escaped]
    })
}

/// Beyond what JSON requires, Python escapes all but ASCII, PHP also the slash, and Go the characters of HTML.
fn json_spellings(text: &str) -> [String; 4] {
    let quoted = serde_json::Value::from(text).to_string();
    let required = &quoted[1..quoted.len() - 1];
    let escape = |is_escaped: fn(char) -> bool| -> String {
        let spell = |unit: u16| match char::from_u32(unit.into()) {
            Some(plain) if !is_escaped(plain) => plain.to_string(),
            _ => format!("\\u{unit:04x}"),
        };
        required.encode_utf16().map(spell).collect()
    };
    let ascii = escape(|character| !character.is_ascii());
    [required.to_owned(), ascii.replace('/', "\\/"), ascii, escape(|character| "<>&".contains(character))]
}

/// How Python's `repr`, a shell's trace, SQL and the encoders of HTML write a value.
fn quoted_spellings(text: &str) -> impl Iterator<Item = String> {
    let with_backslashes = |special: &str| -> String {
        text.chars().flat_map(|plain| special.contains(plain).then_some('\\').into_iter().chain([plain])).collect()
    };
    let markup = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let html = [("\"", "'"), ("&quot;", "&#x27;"), ("&quot;", "&#39;"), ("&quot;", "&#039;"), ("&#34;", "&#39;")]
        .map(|(double, single)| markup.replace('"', double).replace('\'', single));
    let escaped = ["\\", "\\'", "\\\"$`", "\\ !\"$&'()*,;<>?[]^`{|}"].map(with_backslashes);
    let in_bytes = text.as_bytes().escape_ascii().to_string().replace("\\\"", "\"");
    html.into_iter().chain(escaped).chain([in_bytes.replace("\\'", "'"), in_bytes]).chain([text.replace('\'', "''")])
}

/// Appends `text` to `patterns`, split into pieces of at most [`PIECE_BYTES`].
fn push_in_pieces(text: &[u8], patterns: &mut Vec<SecretBytes>) {
    let mut remainder = text;
    while remainder.len() > PIECE_BYTES {
        // Cut earlier if the last piece would be very short. A short piece would also match ordinary output.
        let would_leave_short_piece = remainder.len() - PIECE_BYTES < VALUE_LINE_BYTES_MIN;
        let length = if would_leave_short_piece { PIECE_BYTES / 2 } else { PIECE_BYTES };
        patterns.push(SecretBytes::new(remainder[..length].to_vec()));
        remainder = &remainder[length..];
    }
    if !remainder.is_empty() {
        patterns.push(SecretBytes::new(remainder.to_vec()));
    }
}

/// Joins `text` into one line without control characters, and cuts out what exceeds [`EXCERPT_CHARS_MAX`].
pub(super) fn one_line(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let parts: Vec<&str> = text.split(char::is_control).map(str::trim).filter(|part| !part.is_empty()).collect();
    let line = parts.join(" ");
    let characters: Vec<char> = line.chars().collect();
    if characters.len() <= EXCERPT_CHARS_MAX {
        return line;
    }
    // A usage error is followed by help text, whereas a traceback ends with the cause.
    let half = EXCERPT_CHARS_MAX / 2 - 2;
    format!(
        "{}... {}",
        String::from_iter(&characters[..half]),
        String::from_iter(&characters[characters.len() - half..])
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mask(values: &[&[u8]]) -> Mask {
        let value = |bytes: &&[u8]| Arc::new(Value { bytes: SecretBytes::new(bytes.to_vec()), ..Value::default() });
        let values = values.iter().map(value).enumerate();
        let mut mask = Mask::default();
        mask.set_masked_values(values.map(|(at, value)| (VersionId::new(at.to_string()), value)).collect());
        mask
    }

    fn hidden(values: &[&[u8]], line: &[u8]) -> String {
        String::from_utf8_lossy(mask(values).hide(line).expose()).into_owned()
    }

    #[test]
    fn the_end_of_a_value_is_masked_in_a_line_whose_beginning_is_lost() {
        for (values, line, expected) in [
            (&[&b"c4n4ry"[..]][..], "n4ry is not c4n4ry", "••••• is not •••••"),
            (&[b"correct horse battery"], "ect horse battery", "•••••"),
            (&[], "nothing to hide", "nothing to hide"),
        ] {
            for mut mask in [mask(values), Mask::restore(mask(values).save())] {
                assert_eq!(mask.hide_partial_line(line.as_bytes()).0.expose(), expected.as_bytes(), "{line}");
            }
        }
    }

    #[test]
    fn a_value_is_masked_everywhere_in_a_line() {
        assert_eq!(hidden(&[b"c4n4ry"], b"c4n4ry at c4n4ry."), "••••• at •••••.");
        assert_eq!(
            hidden(&[b"c4n4ry\n"], b"with its newline or without: c4n4ry"),
            "with its newline or without: •••••"
        );
        assert_eq!(hidden(&[b"c4n4ry", b"c4n4ry-longer"], b"c4n4ry-longer"), "•••••", "the longest that fits");
        assert_eq!(hidden(&[b"other"], b"nothing here"), "nothing here");
        assert_eq!(hidden(&[], b"nothing known"), "nothing known");
    }

    #[test]
    fn a_value_is_still_masked_after_it_was_erased() {
        let mut mask = mask(&[b"c4n4ry"]);
        mask.set_masked_values(BTreeMap::new());
        assert_eq!(mask.hide(b"still c4n4ry, YzRuNHJ5").expose(), "still •••••, •••••".as_bytes());
    }

    #[test]
    fn a_password_is_masked_without_the_rest_of_its_value() {
        let password = "Zq8vT2mBx4Kd77Lm".repeat(8);
        for value in [format!(r#"{{"username":"app_1","password":"{password}"}}"#), format!("pg://app_1:{password}@db")]
        {
            let mut mask = mask(&[value.as_bytes()]);
            for _ in ["current", "former"] {
                assert_eq!(mask.hide(format!("app_1 {password}").as_bytes()).expose(), "app_1 •••••".as_bytes());
                mask.set_masked_values(BTreeMap::new());
            }
        }
    }

    #[test]
    fn short_values_are_not_masked() {
        assert_eq!(hidden(&[b"true"], b"it is true"), "it is true");
        assert_eq!(hidden(&[b"truly"], b"it is truly"), "it is •••••");
    }

    #[test]
    fn encoded_values_are_masked() {
        assert_eq!(hidden(&[b"c4n4ry"], b"YzRuNHJ5"), "•••••");
        assert_eq!(hidden(&[b"c4n4ry!"], b"basic YzRuNHJ5IQ=="), "basic •••••==");
        assert_eq!(hidden(&[b"c4n4ry"], b"63346e347279 63346E347279"), "••••• •••••");
    }

    #[test]
    fn the_lines_of_wrapped_base64_are_masked() {
        let value = Vec::from_iter(b'0'..=b'z');
        for width in [76, 64] {
            for line in STANDARD_NO_PAD.encode(&value).as_bytes().chunks(width) {
                assert_eq!(hidden(&[&value], line), BULLETS);
            }
        }
    }

    #[test]
    fn a_value_is_masked_inside_an_encoded_text() {
        assert_eq!(hidden(&[b"Pa1s+w/9Zq"], b"pg://app:Pa1s%2Bw%2F9Zq@db"), "pg://app:•••••@db");
        for escaped in ["a/b%21c%22d%C3%A9%20e", "a%2Fb!c%22d%C3%A9+e", r#"a/b!c\"dé e"#, r#"a\/b!c\"d\u00e9 e"#] {
            assert_eq!(hidden(&["a/b!c\"dé e".as_bytes()], escaped.as_bytes()), "•••••", "{escaped}");
        }
        for escaped in [r#"a\\b\'c"d$<e"#, r#"a\\b'c\"d\$<e"#, r#"a\\b\'c\"d\$\<e"#, r"a\b&#x27;c&quot;d$&lt;e"] {
            assert_eq!(hidden(&[br#"a\b'c"d$<e"#], escaped.as_bytes()), "•••••", "{escaped}");
        }
        assert_eq!(hidden(&["p\"ä7Qz!".as_bytes()], br#"b'p"\xc3\xa47Qz!'"#), "b'•••••'");
        assert_eq!(hidden(&[b"\xef\xbb\xbfc4n4ry\r\n"], b"c4n4ry"), "•••••");
        for user in ["ab:", "api:", "user:"] {
            let header = STANDARD_NO_PAD.encode(format!("{user}Zq8vT2mBx4Kd77Lm:"));
            let masked = hidden(&[b"Zq8vT2mBx4Kd77Lm"], header.as_bytes());
            assert!(masked.replace(BULLETS, "").len() <= 10, "{masked}");
        }
    }

    #[test]
    fn a_value_of_several_lines_is_masked_line_by_line() {
        let key = b"-----BEGIN KEY-----\nAAAABBBBCCCC\n}\n";
        assert_eq!(hidden(&[key], b"AAAABBBBCCCC"), "•••••");
        assert_eq!(hidden(&[key], b"}"), "}", "a line that may be anybody's");
    }

    #[test]
    fn a_value_at_the_seam_of_a_long_line_is_masked() {
        let value = vec![b'v'; 600];
        let line = [&vec![b'x'; LINE_BYTES_MAX - 100][..], &value, b"rest"].concat();
        let (first, length) = mask(&[&value]).hide_line(&line);
        assert!(first.expose().ends_with("x•••••".as_bytes()) && !first.expose().contains(&b'v'));
        assert_eq!(&line[length..], b"rest", "the next line begins behind the value");
    }

    #[test]
    fn a_long_line_is_split_between_characters() {
        let line = format!("x{}", "é".repeat(LINE_BYTES_MAX));
        let (first, length) = mask(&[]).hide_line(line.as_bytes());
        assert_eq!((first.expose(), length), (&line.as_bytes()[..length], LINE_BYTES_MAX - 1));
        assert!(line.is_char_boundary(length));
    }

    #[test]
    fn a_long_value_is_masked_in_pieces() {
        let value: Vec<u8> = (0..3003_u32).map(|at| b'a' + u8::try_from(at * 7 % 23).expect("below 23")).collect();
        assert_eq!(hidden(&[&value], &value), "•••••");
        let half = &value[..2500];
        assert!(!hidden(&[&value], half).contains(std::str::from_utf8(&value[..900]).expect("letters")));
    }

    #[test]
    fn text_is_shortened_to_one_line() {
        assert_eq!(one_line(b"first\n\n  second\x1b[31m\n"), "first second [31m");
        let long = one_line(format!("first\n{}\nlast", "x".repeat(1000)).as_bytes());
        assert!(long.starts_with("first") && long.ends_with("last") && long.len() == EXCERPT_CHARS_MAX, "{long}");
    }
}
