//! Recognizes the passwords and keys of one value in another, whatever their format or encoding.

use std::collections::BTreeSet;

use memchr::memmem;
use wardroom_api::scan::{decode_private_key, extract_pieces, for_each_decoding, inner_pieces, tokens_in};
use wardroom_keys::{SecretBytes, normalize_to_utf8};

/// The passwords and keys in a value.
pub(crate) struct ValueKeys {
    texts: BTreeSet<Vec<u8>>,
    /// The decoded private key in a PEM file, or nothing.
    private_key: SecretBytes,
}

impl ValueKeys {
    pub(crate) fn of(value: &SecretBytes) -> Self {
        let value = trim_value(value);
        let decoded = extract_pieces(value.expose()).into_iter().flat_map(|piece| {
            let inside = inner_pieces(&piece);
            if inside.is_empty() { vec![piece] } else { inside }
        });
        let mut texts = BTreeSet::new();
        for piece in decoded {
            let mut tokens = tokens_in(&piece.whole).peekable();
            if tokens.peek().is_none() {
                texts.insert(piece.whole.iter().copied().filter(|byte| !b"\"'".contains(byte)).collect());
            }
            texts.extend(tokens.map(<[u8]>::to_vec));
        }
        Self {
            texts,
            private_key: decode_private_key(value.expose()).map_or_default(|der| SecretBytes::new(der.to_vec())),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.texts.len()
    }

    /// The length of all keys together.
    pub(crate) fn size(&self) -> usize {
        self.texts.iter().map(Vec::len).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.texts.is_empty()
    }

    /// Whether one of the keys looks random.
    pub(crate) fn has_token(&self) -> bool {
        self.texts.iter().any(|key| tokens_in(key).next().is_some())
    }

    /// The length of the only key, if that looks random.
    pub(crate) fn token_length(&self) -> Option<usize> {
        self.texts.first().filter(|_| self.len() == 1 && self.has_token()).map(Vec::len)
    }

    pub(crate) fn count_unchanged_in(&self, other: &SecretBytes) -> usize {
        self.texts.intersection(&Self::of(other).texts).count()
    }

    /// Whether `other` replaces none of the keys, as after an edit of another field or of the file's format. A password
    /// that is merely a part of the next one, such as `Summer2024` and `Summer2024!`, is replaced.
    pub(crate) fn are_all_in(&self, other: &SecretBytes) -> bool {
        let other_keys = Self::of(other);
        let found = self.found_in(other, &other_keys);
        let is_kept = |key: &Vec<u8>| other_keys.texts.contains(key) || (found.contains(key) && is_surely_key(key));
        (!self.is_empty() && self.texts.iter().all(is_kept)) || self.has_private_key_of(&other_keys)
    }

    /// Whether revoking these keys may break `other`, because that has all of them, or one that is surely a key.
    pub(crate) fn are_needed_by(&self, other: &SecretBytes) -> bool {
        let other_keys = Self::of(other);
        let found = self.found_in(other, &other_keys);
        (!self.is_empty() && found.len() == self.len())
            || found.iter().any(|key| is_surely_key(key))
            || self.has_private_key_of(&other_keys)
    }

    fn found_in(&self, other: &SecretBytes, other_keys: &Self) -> BTreeSet<&Vec<u8>> {
        // One of the two may have been pasted with something around it, or incompletely.
        let parts: Vec<_> = other_keys.texts.iter().filter(|part| self.len() == 1 || is_surely_key(part)).collect();
        let has_part = |key: &&Vec<u8>| parts.iter().any(|part| memmem::find(key, part).is_some());
        let mut found: BTreeSet<_> = self.texts.iter().filter(has_part).collect();

        // Hexadecimal keys work in either case.
        let lowercase_keys: Vec<_> = self.texts.iter().map(|key| (key, key.to_ascii_lowercase())).collect();
        for_each_decoding(trim_value(other).expose(), &mut |_, text| {
            let text = text.to_ascii_lowercase();
            let in_text = lowercase_keys.iter().filter(|(_, lowercase)| memmem::find(&text, lowercase).is_some());
            found.extend(in_text.map(|(key, _)| *key));
        });
        found
    }

    /// PKCS#1, PKCS#8 and OpenSSH's format all contain a key's numbers as they are. What two different keys have in
    /// common, such as headers and comments, is too regular to be taken for those.
    fn has_private_key_of(&self, other: &Self) -> bool {
        const NUMBER_BYTES_MIN: usize = 32;
        const DISTINCT_BYTES_MIN: usize = 24;

        let others: BTreeSet<&[u8]> = other.private_key.expose().windows(NUMBER_BYTES_MIN).collect();
        let mut common = self.private_key.expose().windows(NUMBER_BYTES_MIN).filter(|part| others.contains(part));
        common.any(|part| !part.is_ascii() && BTreeSet::from_iter(part).len() >= DISTINCT_BYTES_MIN)
    }
}

/// A UUID by itself is usually the id of a tenant or client.
fn is_surely_key(key: &[u8]) -> bool {
    let is_uuid = key.split(|&byte| byte == b'-').map(<[u8]>::len).eq([8, 4, 4, 4, 12]);
    tokens_in(key).next().is_some() && !is_uuid
}

/// Returns the value as the `--trim` option would store it: normalized to UTF-8 text where that applies, and without
/// trailing line endings.
pub(crate) fn trim_value(value: &SecretBytes) -> SecretBytes {
    let text = normalize_to_utf8(value.expose());
    let mut bytes = text.as_ref().unwrap_or(value).expose();
    // Remove all trailing line endings, as a hook does if it reads the value with `$(cat)`.
    while let [start @ .., b'\n' | b'\r'] = bytes {
        bytes = start;
    }
    SecretBytes::new(bytes.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn are_all_in(old: &str, new: &str) -> bool {
        ValueKeys::of(&SecretBytes::new(old.into())).are_all_in(&SecretBytes::new(new.into()))
    }

    #[test]
    fn a_key_with_something_around_it_is_the_same_key() {
        let key = "sk_A9fK2mQ7xLp4Rt8Wz";
        for pasted in [format!("{key}\u{200b}"), format!("“{key}”"), format!("{key}%"), format!("{key}\\n")] {
            assert!(are_all_in(key, &pasted) && are_all_in(&pasted, key), "{pasted}");
        }
        assert!(are_all_in("deploy:Blue-Tiger-2041", "[smtp.test]:587 me@a.test:Blue-Tiger-2041"));
        assert!(!are_all_in(key, "sk_B3dVn5Zq8vT2mBx4Kd") && !are_all_in("Summer2024", "Summer2024!"));
    }
}
