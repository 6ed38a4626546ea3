//! Masks secret values in a line: every value that the task has or had, in plain text, base64 or hexadecimal. A value
//! of several lines is searched for line by line, and a long value in pieces.

use std::collections::BTreeMap;
use std::sync::Arc;

use aho_corasick::{AhoCorasick, MatchKind};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use wardroom_keys::{SecretBytes, hex};

use super::fingerprints::{Fingerprints, SavedFingerprints};
use super::lines::LINE_BYTES_MAX;
use crate::ids::VersionId;
use crate::values::Value;

/// Replaces a value. Its length does not depend on the value.
const BULLETS: &str = "•••••";
/// Shorter values are not masked, because they occur by chance, and a mask would reveal where.
const VALUE_BYTES_MIN: usize = 5;
/// Shorter lines of a multi-line value are not masked, because they are often generic.
const VALUE_LINE_BYTES_MIN: usize = 8;
/// Longer values are searched for in pieces of this size, so that a part of a value is found, too.
pub(super) const PIECE_BYTES: usize = 1024;
/// Larger values are searched for in plain text only.
const ENCODED_BYTES_MAX: usize = 16 * 1024;
/// The maximum length of an output excerpt in a report.
const EXCERPT_CHARS_MAX: usize = 300;

enum Search {
    For(AhoCorasick),
    /// The values need more states than the search library supports.
    TooMuch,
}

#[derive(Default)]
pub(super) struct Mask {
    pub(super) values: BTreeMap<VersionId, Arc<Value>>,
    /// Built when the first line arrives.
    search: Option<Search>,
    former: Fingerprints,
}

impl Mask {
    pub(super) fn set_masked_values(&mut self, values: BTreeMap<VersionId, Arc<Value>>) {
        let gone = self.values.iter().filter(|(id, _)| !values.contains_key(*id));
        for (_, value) in gone {
            self.former.remember(&encodings(value.bytes.expose()));
        }
        self.values = values;
        self.search = None;
    }

    /// Fingerprints of all values, also the present ones: the next run of the worker may never receive those.
    pub(super) fn save(&self) -> SavedFingerprints {
        let texts: Vec<SecretBytes> = self.values.values().flat_map(|value| encodings(value.bytes.expose())).collect();
        self.former.save_with(&texts)
    }

    pub(super) fn restore(saved: SavedFingerprints) -> Self {
        Self { former: Fingerprints::restore(saved), ..Self::default() }
    }

    pub(super) fn hide(&mut self, text: &[u8]) -> SecretBytes {
        self.hide_before(text, text.len()).0
    }

    /// Returns as much of the line as is stored at once, with its values masked, and the length of that part. It ends
    /// behind a value instead of inside it.
    pub(super) fn hide_line(&mut self, line: &[u8]) -> (SecretBytes, usize) {
        let is_inside_char = |&at: &usize| line.get(at).is_some_and(|byte| byte & 0xc0 == 0x80);
        let mut ends = (LINE_BYTES_MAX - 3..=LINE_BYTES_MAX).rev();
        let end = ends.find(|at| !is_inside_char(at)).unwrap_or(LINE_BYTES_MAX);
        self.hide_before(line, end.min(line.len()))
    }

    /// Like [`Self::hide_line`], for a line whose beginning may be lost. It may begin with the end of a value, which no
    /// search finds. So its first word is masked too, or all of it if a value has several words.
    pub(super) fn hide_cut_line(&mut self, line: &[u8]) -> (SecretBytes, usize) {
        let (masked, length) = self.hide_line(line);
        if self.values.is_empty() && self.former.is_empty() {
            return (masked, length);
        }
        let has_spaces =
            self.former.has_spaces || self.values.values().any(|value| value.bytes.expose().contains(&b' '));
        let rest = match masked.expose().iter().position(|byte| *byte == b' ') {
            Some(space) if !has_spaces => &masked.expose()[space..],
            _ => &[],
        };
        (SecretBytes::new([BULLETS.as_bytes(), rest].concat()), length)
    }

    /// Masks the values that begin before `to`. Returns the text up to there, or up to the end of the last value, and
    /// its length before it was masked.
    fn hide_before(&mut self, line: &[u8], to: usize) -> (SecretBytes, usize) {
        let mut hidden = Vec::with_capacity(to + BULLETS.len());
        let mut from = 0;
        for (start, end) in self.places(line).into_iter().take_while(|(start, _)| *start < to) {
            hidden.extend_from_slice(&line[from..start]);
            // Adjacent pieces of one value are masked once.
            if start > from || from == 0 {
                hidden.extend_from_slice(BULLETS.as_bytes());
            }
            from = end;
        }
        hidden.extend_from_slice(line.get(from..to).unwrap_or_default());
        (SecretBytes::new(hidden), from.max(to))
    }

    /// Returns the positions to mask from left to right, without nested ones.
    fn places(&mut self, line: &[u8]) -> Vec<(usize, usize)> {
        let mut places = self.present(line);
        places.extend(self.former.places(line));
        places.sort_unstable();
        let mut joined: Vec<(usize, usize)> = Vec::new();
        for (start, end) in places {
            match joined.last_mut() {
                Some((_, before)) if start < *before => *before = end.max(*before),
                _ => joined.push((start, end)),
            }
        }
        joined
    }

    fn present(&mut self, line: &[u8]) -> Vec<(usize, usize)> {
        if self.values.is_empty() {
            return Vec::new();
        }
        let values = &self.values;
        match self.search.get_or_insert_with(|| search(values)) {
            Search::For(values) => {
                let found = values.find_iter(line);
                found.map(|found| (found.start(), found.end())).collect()
            }
            // If the line cannot be searched, mask all of it.
            Search::TooMuch => vec![(0, line.len())],
        }
    }
}

fn search(values: &BTreeMap<VersionId, Arc<Value>>) -> Search {
    let patterns: Vec<SecretBytes> = values.values().flat_map(|value| encodings(value.bytes.expose())).collect();
    let made =
        AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(patterns.iter().map(SecretBytes::expose));
    made.map_or(Search::TooMuch, Search::For)
}

/// Returns the texts that are searched for to find one value.
fn encodings(value: &[u8]) -> Vec<SecretBytes> {
    let bare = value.trim_ascii_end();
    let mut encodings = Vec::new();
    if bare.contains(&b'\n') {
        let lines = bare.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
        for line in lines.filter(|line| line.len() >= VALUE_LINE_BYTES_MIN) {
            pieces(line, &mut encodings);
        }
    } else if bare.len() >= VALUE_BYTES_MIN {
        pieces(bare, &mut encodings);
    }
    if bare.len() >= VALUE_BYTES_MIN && bare.len() <= ENCODED_BYTES_MAX {
        for plain in [value, bare] {
            for engine in [STANDARD_NO_PAD, URL_SAFE_NO_PAD] {
                pieces(engine.encode(plain).as_bytes(), &mut encodings);
            }
            let hex = hex(plain);
            pieces(hex.as_bytes(), &mut encodings);
            pieces(hex.to_ascii_uppercase().as_bytes(), &mut encodings);
        }
    }
    encodings
}

fn pieces(text: &[u8], into: &mut Vec<SecretBytes>) {
    let mut rest = text;
    // Make the last piece long enough that it does not occur by chance.
    while rest.len() > PIECE_BYTES {
        let at = if rest.len() - PIECE_BYTES < VALUE_LINE_BYTES_MIN { PIECE_BYTES / 2 } else { PIECE_BYTES };
        let (piece, after) = rest.split_at(at);
        into.push(SecretBytes::new(piece.to_vec()));
        rest = after;
    }
    if !rest.is_empty() {
        into.push(SecretBytes::new(rest.to_vec()));
    }
}

/// Returns the end of a text without line breaks and control characters.
pub(super) fn one_line(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let words: Vec<&str> = text.split(|char: char| char.is_control()).map(str::trim).collect();
    let line = words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    let chars = line.chars().count();
    line.chars().skip(chars.saturating_sub(EXCERPT_CHARS_MAX)).collect()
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
                assert_eq!(mask.hide_cut_line(line.as_bytes()).0.expose(), expected.as_bytes(), "{line}");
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
        assert_eq!(one_line(&vec![b'x'; 1000]).len(), EXCERPT_CHARS_MAX);
    }
}
