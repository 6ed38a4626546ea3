//! Recognizes the passwords and keys of one value in another, whatever their format or encoding.

use std::collections::BTreeSet;

use memchr::memmem;
use wardroom_api::scan::{
    WINDOW, decode_private_key, extract_pieces, for_each_decoding, inner_pieces, named_passwords, tokens_in,
};
use wardroom_keys::{SecretBytes, normalize_to_utf8};

/// The passwords and keys in a value.
pub(crate) struct ValueKeys {
    texts: BTreeSet<Vec<u8>>,
    /// Those of the `texts` that only their names reveal as passwords. They also occur in other texts by chance.
    weak: BTreeSet<Vec<u8>>,
    /// Those of the `texts` that the value calls passwords.
    named: BTreeSet<Vec<u8>>,
    /// The value itself, which may be a weak password that another value names.
    whole: SecretBytes,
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
            if tokens.peek().is_none() && (!is_address(&piece.whole) || value.equals(&piece.whole)) {
                texts.insert(without_quotes(&piece.whole));
            }
            texts.extend(tokens.map(<[u8]>::to_vec));
        }
        let passwords = named_passwords(value.expose());
        let plain_passwords = passwords.iter().filter(|password| tokens_in(password).next().is_none());
        let named: BTreeSet<_> = plain_passwords.map(|password| without_quotes(password)).collect();
        let weak = &named - &texts;
        texts.extend(weak.iter().cloned());
        let private_key = decode_private_key(value.expose()).map_or_default(|der| SecretBytes::new(der.to_vec()));
        Self { texts, weak, named, whole: value, private_key }
    }

    pub(crate) fn len(&self) -> usize {
        self.texts.len()
    }

    /// The length of the shortest key, or that of the value if it has none.
    pub(crate) fn min_size(&self) -> usize {
        self.texts.iter().map(Vec::len).min().unwrap_or(self.whole.len())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.texts.is_empty()
    }

    pub(crate) fn all_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.texts.iter().map(Vec::as_slice)
    }

    /// The keys that are no user name or id.
    pub(crate) fn certain_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.all_keys().filter(|key| self.len() == 1 || is_surely_key(key) || self.named.contains(*key))
    }

    /// Whether one of the keys looks random.
    pub(crate) fn has_token(&self) -> bool {
        self.texts.iter().any(|key| tokens_in(key).next().is_some())
    }

    /// The only key, if that looks random.
    pub(crate) fn only_token(&self) -> Option<&[u8]> {
        self.texts.first().filter(|_| self.len() == 1 && self.has_token()).map(Vec::as_slice)
    }

    pub(crate) fn count_unchanged_in(&self, other: &SecretBytes) -> usize {
        self.texts.intersection(&Self::of(other).texts).count()
    }

    /// Whether `other` replaces none of the keys, as after an edit of another field or of the file's format. A password
    /// that is merely a part of the next one, such as `Summer2024` and `Summer2024!`, is replaced.
    pub(crate) fn are_all_in(&self, other: &SecretBytes) -> bool {
        let other_keys = Self::of(other);
        self.are_all_kept(&self.found_in(&other_keys), &other_keys)
    }

    /// Whether a leak of these keys is also one of `other`, because that has all of them, or one that is surely a key.
    pub(crate) fn leak_with(&self, other: &SecretBytes) -> bool {
        let other_keys = Self::of(other);
        let found = self.found_in(&other_keys);
        self.are_all_kept(&found, &other_keys) || self.is_any_kept(&found, &other_keys)
    }

    /// Like [`Self::leak_with`], but a key also counts if it is merely a part of another one. In doubt, revoking these
    /// keys may break `other`.
    pub(crate) fn are_needed_by(&self, other: &SecretBytes) -> bool {
        let other_keys = Self::of(other);
        let found = self.found_in(&other_keys);
        (!self.is_empty() && found.len() == self.len())
            || self.is_any_kept(&found, &other_keys)
            || self.is_kept_in(&other_keys)
    }

    fn are_all_kept(&self, found: &BTreeSet<&Vec<u8>>, other: &Self) -> bool {
        let is_kept = |key: &Vec<u8>| other.has_exactly(key) || (found.contains(key) && is_surely_key(key));
        (!self.is_empty() && self.texts.iter().all(is_kept)) || self.is_kept_in(other)
    }

    fn is_any_kept(&self, found: &BTreeSet<&Vec<u8>>, other: &Self) -> bool {
        found.iter().any(|key| is_surely_key(key)) || self.named.iter().any(|password| other.has_exactly(password))
    }

    fn has_exactly(&self, key: &[u8]) -> bool {
        self.texts.contains(key) || self.whole.equals(key)
    }

    /// Whether a variable or an argument contains the only key, or one that is surely a key.
    pub(crate) fn has_any_in(&self, text: &str) -> bool {
        let other = Self::of(&SecretBytes::new(text.into()));
        let is_distinctive = |key: &&Vec<u8>| self.len() == 1 || is_surely_key(key);
        self.distinctive_texts().filter(is_distinctive).any(|key| memmem::find(text.as_bytes(), key).is_some())
            || self.named.iter().any(|password| other.named.contains(password))
            || other.named.contains(self.whole.expose())
    }

    /// Whether `other` is the same credential in another form, whatever else was recognized in the two.
    fn is_kept_in(&self, other: &Self) -> bool {
        other.named.contains(self.whole.expose()) || self.has_private_key_of(other) || self.is_only_edited_in(other)
    }

    /// Whether `other` has most words of this value, and no sign that a key was replaced. That holds for every format,
    /// so a password that we do not recognize counts as kept.
    fn is_only_edited_in(&self, other: &Self) -> bool {
        let others: BTreeSet<_> = words(&other.whole).collect();
        let (kept, gone): (Vec<_>, Vec<_>) = words(&self.whole).partition(|word| others.contains(word));
        kept.len() > gone.len()
            && self.named.iter().all(|password| other.has_exactly(password))
            && !gone.iter().any(|word| looks_like_password(word))
    }

    fn distinctive_texts(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.texts.difference(&self.weak)
    }

    fn found_in(&self, other: &Self) -> BTreeSet<&Vec<u8>> {
        // One of the two may have been pasted with something around it, or incompletely.
        let parts: Vec<_> = other.distinctive_texts().filter(|part| self.len() == 1 || is_surely_key(part)).collect();
        let has_part = |key: &&Vec<u8>| parts.iter().any(|part| memmem::find(key, part).is_some());
        let mut found: BTreeSet<_> = self.texts.iter().filter(|key| has_part(key) || other.has_exactly(key)).collect();

        // Hexadecimal keys work in either case.
        let lowercase_keys: Vec<_> = self.distinctive_texts().map(|key| (key, key.to_ascii_lowercase())).collect();
        for_each_decoding(other.whole.expose(), &mut |_, text| {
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

fn words(value: &SecretBytes) -> impl Iterator<Item = &[u8]> {
    let is_separator = |byte: &u8| byte.is_ascii_whitespace() || b"\"'`,;:=@/&?()[]{}<>".contains(byte);
    value.expose().split(is_separator).filter(|word| !word.is_empty())
}

/// Hosts, names, numbers and dates lack one of the three kinds of character.
fn looks_like_password(word: &[u8]) -> bool {
    let kinds = [u8::is_ascii_lowercase, u8::is_ascii_uppercase, u8::is_ascii_digit];
    tokens_in(word).next().is_some() || (word.len() >= WINDOW && kinds.iter().all(|kind| word.iter().any(kind)))
}

/// Whether the text looks like `db-1.internal` or `10.0.0.1:5432`.
fn is_address(text: &[u8]) -> bool {
    text.contains(&b'.') && text.iter().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-' | b':'))
}

fn without_quotes(text: &[u8]) -> Vec<u8> {
    text.iter().copied().filter(|byte| !b"\"'".contains(byte)).collect()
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

    fn are_needed_by(old: &str, new: &str) -> bool {
        ValueKeys::of(&SecretBytes::new(old.into())).are_needed_by(&SecretBytes::new(new.into()))
    }

    #[test]
    fn a_password_is_recognized_by_its_name_however_weak_it_is() {
        for password in ["abc123", "postgres", "4711", "Summer2024"] {
            let forms = [
                format!(r#"{{"smtpPassword": "{password}", "timeout": 5}}"#),
                format!("HOST=db\nDB_PASS={password}\n"),
                format!("postgres://app:{password}@db/shop"),
                format!("jdbc:mysql://db/shop?password={password}"),
                format!("{password}\n"),
            ];
            for (old, new) in forms.iter().flat_map(|old| forms.iter().map(move |new| (old, new))) {
                let replaced = new.replace(password, &format!("{password}9x"));
                assert!(old == new || (are_all_in(old, new) && are_needed_by(old, new)), "{old} in {new}");
                assert!(!are_all_in(old, &replaced), "{old} in {replaced}");
            }
        }
        assert!(are_all_in(r#"{"pin": 4711, "tries": 3}"#, r#"{"pin": 4711, "tries": 5}"#));
    }

    #[test]
    fn a_password_is_kept_in_any_format_if_only_a_host_changes() {
        for (format, passwords) in [
            ("app:%p@tcp(%h:3306)/shop", ["abc123", "abc124"]),
            ("bob:%p@%h:8080", ["correct-horse", "battery-staple"]),
            ("define( 'DB_PASSWORD', '%p' );\ndefine( 'DB_HOST', '%h' );", ["abc123", "abc124"]),
            ("['host' => '%h', 'password' => '%p']", ["k8#Lm2@xQ7!v", "z1#Pq9@aB3!c"]),
            ("url = \"%h\"\nuser = \"bob:%p\"", ["Hq72kd9Lx0", "Pq83kd0Lxz"]),
        ] {
            let value = |password, host| format.replace("%p", password).replace("%h", host);
            let [old, new] = passwords;
            assert!(are_needed_by(&value(old, "db-1.test"), &value(old, "db-2.test")), "{format}");
            assert!(!are_needed_by(&value(old, "db-1.test"), &value(new, "db-1.test")), "{format}");
        }
        let source = "endpoint=127.0.0.1:22306\nuser=admin\npassword=Zq8vT2mB";
        assert!(!are_needed_by("gog:Hq72kd9Lx0@tcp(127.0.0.1:22306)/shop", source));
    }

    #[test]
    fn a_kept_password_is_needed_although_another_field_looks_like_a_key() {
        let value = |cluster: &str, password: &str| format!(r#"{{"cluster":"{cluster}","password":"{password}"}}"#);
        assert!(are_needed_by(&value("eu-1.api.test", "Summer2024"), &value("eu-2.api.test", "Summer2024")));
        assert!(!are_needed_by(&value("eu-1.api.test", "Summer2024"), &value("eu-1.api.test", "Winter2024")));
        assert!(!are_needed_by("password=eu", "region=eu\nuse_token=true") && !are_needed_by("use_token=no", "pw=no"));
    }
}
