//! Searches files and bytes for a planted value: raw, in hex, in base64 and in UTF-16. It finds the whole value or any
//! piece of it, because a half overwritten buffer still reveals half of the value.

use std::io::{self, ErrorKind};
use std::path::Path;

use aho_corasick::AhoCorasick;
use base64::Engine;

use crate::until::until;

/// The length of the pieces that are searched for. A match of this many bytes cannot be a coincidence.
const PIECE: usize = 16;

/// A planted value in every form in which it could be stored.
pub struct Canary {
    forms: Vec<(&'static str, Vec<u8>)>,
    /// Finds a whole form.
    whole: AhoCorasick,
    /// The forms, cut into pieces that do not overlap. Any remnant of a form that is twice as long as a piece contains
    /// a whole piece.
    pieces: AhoCorasick,
    /// The name of the form that each piece belongs to.
    piece_forms: Vec<&'static str>,
}

impl Canary {
    pub fn new(value: &[u8]) -> Self {
        Self::of_all([value])
    }

    /// A canary that finds any of these values in a single search.
    pub fn of_all<'a>(values: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let forms: Vec<_> = values.into_iter().flat_map(Self::forms_of).collect();
        let mut pieces = Vec::new();
        let mut piece_forms = Vec::new();
        for (name, form) in &forms {
            for piece in form.chunks_exact(form.len().min(PIECE)) {
                pieces.push(piece.to_vec());
                piece_forms.push(*name);
            }
        }
        let whole = AhoCorasick::new(forms.iter().map(|(_, form)| form)).unwrap();
        Self { forms, whole, pieces: AhoCorasick::new(pieces).unwrap(), piece_forms }
    }

    fn forms_of(value: &[u8]) -> Vec<(&'static str, Vec<u8>)> {
        let lower = value.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"));
        let utf16 = value.iter().flat_map(|&byte| [byte, 0]).collect();
        let mut forms = vec![
            ("raw", value.to_vec()),
            ("hex", lower.clone().into_bytes()),
            ("HEX", lower.to_uppercase().into_bytes()),
            ("utf-16", utf16),
        ];
        // Base64 inside a longer text starts at one of three alignments. The last characters depend on the bytes that
        // follow, so they are cut off.
        for (skip, name) in [(0, "base64"), (1, "base64+1"), (2, "base64+2")] {
            let text = base64::engine::general_purpose::STANDARD_NO_PAD.encode(&value[skip..]);
            forms.push((name, text.as_bytes()[..text.len() - 2].to_vec()));
        }
        forms
    }

    /// Returns the form and offset of every piece of the value in `bytes`. The pieces do not overlap.
    pub fn traces_in(&self, bytes: &[u8]) -> Vec<(&'static str, usize)> {
        let matches = self.pieces.find_iter(bytes);
        matches.map(|piece| (self.piece_forms[piece.pattern().as_usize()], piece.start())).collect()
    }

    /// The length of the longest piece. A search in chunks must let them overlap by one byte less.
    pub fn piece_len(&self) -> usize {
        self.pieces.max_pattern_len()
    }

    /// All forms with their names.
    pub fn forms(&self) -> impl Iterator<Item = (&'static str, &[u8])> {
        self.forms.iter().map(|(name, bytes)| (*name, bytes.as_slice()))
    }

    /// A canary for the bytes that `text` encodes in unpadded base64.
    pub fn of_base64(text: &str) -> Self {
        let value = base64::engine::general_purpose::STANDARD_NO_PAD.decode(text);
        Self::new(&value.unwrap_or_else(|error| panic!("not base64: {error}")))
    }

    /// The form in which `bytes` contain the whole value, if they do.
    pub fn found_in(&self, bytes: &[u8]) -> Option<&'static str> {
        self.whole.find(bytes).map(|form| self.forms[form.pattern().as_usize()].0)
    }

    /// Lists every file below `dir` that contains the value, with the form. Starts again if a file is removed or
    /// renamed during the search.
    pub fn found_below(&self, dir: &Path) -> Vec<String> {
        assert!(dir.is_dir(), "{} is not a folder", dir.display());
        until(&format!("files in {} stop changing", dir.display()), || match self.search(dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => panic!("{}: {error}", dir.display()),
            Ok(hits) => Some(hits),
        })
    }

    fn search(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut hits = Vec::new();
        let mut pending = vec![dir.to_owned()];
        while let Some(dir) = pending.pop() {
            for entry in std::fs::read_dir(&dir)? {
                let path = entry?.path();
                let kind = path.symlink_metadata()?.file_type();
                if kind.is_dir() {
                    pending.push(path);
                } else if kind.is_file()
                    && let Some(form) = self.found_in(&std::fs::read(&path)?)
                {
                    hits.push(format!("{} ({form})", path.display()));
                }
            }
        }
        Ok(hits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_value_is_found_and_a_truncated_value_is_not() {
        let value = b"s3cret-canary-0123456789";
        let canary = Canary::new(value);
        for form in [
            value.to_vec(),
            b"xx73336372657"
                .iter()
                .copied()
                .chain(value.iter().flat_map(|b| format!("{b:02x}").into_bytes()))
                .collect(),
            base64::engine::general_purpose::STANDARD.encode([b"k=", &value[..]].concat()).into_bytes(),
            base64::engine::general_purpose::STANDARD.encode([b"k", &value[..], b"z"].concat()).into_bytes(),
            base64::engine::general_purpose::STANDARD.encode(value).into_bytes(),
        ] {
            assert!(canary.found_in(&form).is_some(), "{}", String::from_utf8_lossy(&form));
        }
        assert_eq!(canary.found_in(b"s3cret-canary-012345678"), None);
    }

    #[test]
    fn a_part_of_a_value_is_found() {
        let value: Vec<u8> = (b'0'..b'p').collect();
        let canary = Canary::new(&value);
        for from in 0..value.len() - 2 * PIECE {
            let remnant = [b"..", &value[from..from + 2 * PIECE], b".."].concat();
            let traces = canary.traces_in(&remnant);
            assert!(traces.iter().any(|(form, at)| *form == "raw" && *at < 2 + PIECE), "{from}");
            assert_eq!(canary.found_in(&remnant), None, "the whole value is not there");
        }
        let hex = value.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"));
        assert_eq!(canary.traces_in(&hex.as_bytes()[1..])[0].0, "hex");
        assert!(canary.traces_in(&value[..PIECE - 1]).is_empty());
    }
}
