//! Recognizes placeholders, which are easily stored by mistake instead of a secret: a reference to another secret
//! store, or data that another tool still has to decrypt. The messages never contain a part of the value.

use std::collections::BTreeMap;
use std::fmt;

use crate::text_encoding::normalize_to_utf8;

/// With the value `vN`, this label allows any value to replace version N of a secret. With `true`, it always does.
const ALLOW_PLACEHOLDER_LABEL: &str = "wardroom.allow-placeholder";

/// A secret whose value is about to be replaced.
#[derive(Clone, Copy)]
pub struct ReplacedSecret<'a> {
    pub name: &'a str,
    pub labels: &'a BTreeMap<String, String>,
    /// The current version, if there is one.
    pub version: Option<u32>,
}

impl ReplacedSecret<'_> {
    /// Refuses a new value that has this `problem`, unless the secret's label allows it. The suggested label ends with
    /// the current version, so that it does not let a later mistake through.
    pub fn refusal(self, problem: &str) -> Option<String> {
        let once = self.version.map_or_else(|| "true".to_owned(), |number| format!("v{number}"));
        let is_allowed =
            self.labels.get(ALLOW_PLACEHOLDER_LABEL).is_some_and(|value| value == "true" || *value == once);
        (!is_allowed).then(|| {
            format!(
                "the new value {problem}; check where it came from; only if it is right, run `wardroom secret update \
                 --label-add {ALLOW_PLACEHOLDER_LABEL}={once} {}`, and try again",
                self.name
            )
        })
    }
}

/// Something that stands in for a secret value, but is not the value itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placeholder {
    Reference {
        store: &'static str,
    },
    /// Data that `tool` has encrypted. `decrypt` is the command that prints the plaintext.
    Encrypted {
        tool: &'static str,
        decrypt: &'static str,
    },
}

/// The byte sequences by which one kind of placeholder is recognized, such as `op://` for a reference to 1Password.
struct Pattern {
    kind: Placeholder,
    /// Byte sequences that identify the placeholder only at the very start of a value. Further inside, they could be
    /// ordinary text.
    prefixes: &'static [&'static [u8]],
    /// Strings that identify the placeholder wherever a word in the value starts with them.
    anywhere: &'static [&'static str],
}

impl Pattern {
    fn matches_start(&self, value: &[u8]) -> bool {
        self.prefixes.iter().any(|marker| starts_with_marker(value, marker))
            || self.anywhere.iter().any(|marker| starts_with_marker(value, marker.as_bytes()))
    }

    fn matches_any_word(&self, text: &str) -> bool {
        self.anywhere.iter().any(|marker| has_word_starting_with(text, marker))
    }
}

const fn encrypted(tool: &'static str, decrypt: &'static str) -> Placeholder {
    Placeholder::Encrypted { tool, decrypt }
}

const fn reference(store: &'static str) -> Placeholder {
    Placeholder::Reference { store }
}

/// The byte sequences with which an encrypted PGP message can start.
///
/// The first is for the text form. The others are for binary messages that were encrypted with a passphrase, with a
/// Curve25519 key, or with an RSA key of one of the three usual sizes.
const PGP: &[&[u8]] = &[
    b"-----BEGIN PGP MESSAGE-----",
    b"\x8c\x0d\x04",
    b"\x84\x5e\x03",
    b"\x85\x01\x0c\x03",
    b"\x85\x01\x8c\x03",
    b"\x85\x02\x0c\x03",
];
/// The prefixes of secret references in the syntax of `vals`, a tool that fetches values from various secret stores.
const VALS: &[&str] = &["ref+vault://", "ref+aws", "ref+azure", "ref+gcp", "ref+k8s://", "ref+sops://"];
const AGE: &[&[u8]] = &[b"age-encryption.org/", b"-----BEGIN AGE ENC"];
const AWS: &[&[u8]] = &[b"arn:aws:secretsmanager:", b"arn:aws:ssm:"];

#[rustfmt::skip] // keeps each pattern on one line
const PATTERNS: &[Pattern] = &[
    Pattern { kind: encrypted("eyaml", "eyaml decrypt"), prefixes: &[], anywhere: &["ENC[PKCS7,"] },
    Pattern { kind: Placeholder::SOPS, prefixes: &[b"ENC["], anywhere: &["ENC[AES256_GCM,"] },
    Pattern { kind: Placeholder::DOTENVX, prefixes: &[b"encrypted:"], anywhere: &["encrypted:B"] },
    Pattern { kind: encrypted("Ansible Vault", "ansible-vault view"), prefixes: &[], anywhere: &["$ANSIBLE_VAULT;"] },
    Pattern { kind: encrypted("age", "age -d"), prefixes: AGE, anywhere: &[] },
    Pattern { kind: encrypted("PGP", "gpg -d"), prefixes: PGP, anywhere: &[] },
    Pattern { kind: encrypted("git-crypt", "git-crypt smudge"), prefixes: &[b"\0GITCRYPT\0"], anywhere: &[] },
    Pattern { kind: encrypted("OpenSSL", "openssl enc -d"), prefixes: &[b"Salted__", b"U2FsdGVkX1"], anywhere: &[] },
    Pattern { kind: reference("1Password"), prefixes: &[b"[use 'op item"], anywhere: &["op://"] },
    Pattern { kind: reference("Vault"), prefixes: &[b"vault:"], anywhere: &[] },
    Pattern { kind: reference("AWS"), prefixes: AWS, anywhere: &["{{resolve:"] },
    Pattern { kind: reference("Azure Key Vault"), prefixes: &[], anywhere: &["@Microsoft.KeyVault("] },
    Pattern { kind: reference("Google Secret Manager"), prefixes: &[b"sm://"], anywhere: &[] },
    Pattern { kind: reference("Git LFS"), prefixes: &[b"version https://git-lfs."], anywhere: &[] },
    Pattern { kind: reference("another store"), prefixes: &[], anywhere: VALS },
];

impl Placeholder {
    pub const SOPS: Self = encrypted("sops", "sops -d");
    pub const DOTENVX: Self = encrypted("dotenvx", "dotenvx decrypt --stdout");

    /// Returns the kind of placeholder that `value` starts with or contains, if any. A placeholder is stored by mistake
    /// instead of a secret: a reference to another secret store, or data that another tool still has to decrypt.
    pub fn detect(value: &[u8]) -> Option<Self> {
        let utf8 = normalize_to_utf8(value);
        let value = match &utf8 {
            Some(utf8) => utf8.expose(),
            None => value,
        };
        if let Some(placeholder) = Self::detect_at_start(value) {
            return Some(placeholder);
        }

        let text = std::str::from_utf8(value).unwrap_or_default();
        let pattern = PATTERNS.iter().find(|pattern| pattern.matches_any_word(text))?;
        Some(pattern.kind)
    }

    /// Returns the kind of placeholder that `value` starts with, ignoring leading whitespace and quotes.
    pub fn detect_at_start(value: &[u8]) -> Option<Self> {
        let start = value.iter().position(|byte| !byte.is_ascii_whitespace() && !b"\"'".contains(byte))?;
        let pattern = PATTERNS.iter().find(|pattern| pattern.matches_start(&value[start..]))?;
        Some(pattern.kind)
    }

    /// Returns an error message if `new` is a placeholder that must not become the value of the secret.
    ///
    /// A placeholder is accepted if the secret's labels allow it, or if the current value is a placeholder of the same
    /// kind. `current` is `None` if the current value cannot be read.
    pub fn refusal(new: &[u8], current: Option<&[u8]>, secret: ReplacedSecret<'_>) -> Option<String> {
        let placeholder = Self::detect(new)?;
        secret.refusal(&placeholder.to_string()).filter(|_| current.and_then(Self::detect) != Some(placeholder))
    }

    /// Like [`Self::refusal`], for what an example file or a failed script has in place of a key. That can be an
    /// ordinary setting, so only ask this if the current value has a password or key.
    pub fn filler_refusal(new: &[u8], current: &[u8], secret: ReplacedSecret<'_>) -> Option<String> {
        let problem = "looks like null, changeme, a variable, an error or a masked key, and would replace a real key";
        secret.refusal(problem).filter(|_| Self::is_filler(new) && !Self::is_filler(current))
    }

    /// Whether the text is what an example file or a failed script has in place of a key.
    pub fn is_filler(value: &[u8]) -> bool {
        const WORDS: &str = "null undefined none nil false example changeme replaceme todo novalue redacted sensitive \
                         sensitivevalue masked notfound password secret \
                         objectobject concealedby1password system.security.securestring";
        const RESPONSES: [&str; 5] = ["{error:", "{errors:", "{message:", "html", "!doctypehtml"];
        const ERRORS: [&str; 4] = ["Error: ", "error: ", " not found", "No value found"];
        let letters = || value.iter().filter(|byte| !b"\"'<>[]()*-_ \t\r\n".contains(byte)).map(u8::to_ascii_lowercase);
        let is_document = value.trim_ascii_start().starts_with(b"{") || value.trim_ascii_start().starts_with(b"<");
        let is_one_word = !value.trim_ascii().iter().any(u8::is_ascii_whitespace);
        let has = |text: &&str| value.windows(text.len()).any(|part| part == text.as_bytes());
        let is_name = |name: &[u8]| name.iter().all(|byte| byte.is_ascii_uppercase() || b"_{}".contains(byte));
        let is_expression = value.starts_with(b"${{") || value.starts_with(b"{{");
        let is_variable = is_expression || value.trim_ascii().strip_prefix(b"$").is_some_and(is_name);
        let is_instruction = letters().take(4).eq(*b"your") || (value.starts_with(b"<") && value.ends_with(b">"));
        let is_error_line = !is_document && !value.trim_ascii().contains(&b'\n') && ERRORS.iter().any(has);
        WORDS.split(' ').any(|word| letters().eq(word.bytes()))
            || (is_document && RESPONSES.iter().any(|start| letters().take(start.len()).eq(start.bytes())))
            || is_variable
            || is_error_line
            || (letters().all(|byte| byte.is_ascii_lowercase()) && is_instruction)
            || letters().all(|byte| "{}•x".as_bytes().contains(&byte))
            || value.split(|&byte| byte == b'\n').any(|line| line.starts_with(b"<<<<<<< "))
            || (is_one_word && (value.ends_with(b"...") || ["****", "••••"].iter().any(has)))
    }
}

/// Returns whether `value` starts with `marker`, and has at least one more byte that could continue a placeholder.
fn starts_with_marker(value: &[u8], marker: &[u8]) -> bool {
    let Some([next, ..]) = value.strip_prefix(marker) else {
        return false;
    };
    if marker.ends_with(b":") {
        // After a marker such as `vault:`, require a name or a path. Otherwise the YAML key `vault:` and the address
        // `vault:8200` would be mistaken for references.
        return next.is_ascii_alphabetic() || *next == b'/';
    }
    true
}

/// Returns whether a word in `text` starts with `prefix`. For example, `shop://` does not match the prefix `op://`.
fn has_word_starting_with(text: &str, prefix: &str) -> bool {
    text.match_indices(prefix).any(|(index, _)| !text[..index].ends_with(char::is_alphanumeric))
}

/// Describes the problem and its fix. The text continues a sentence that starts with a subject such as "the value".
impl fmt::Display for Placeholder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reference { store } => {
                write!(f, "has a reference to {store}, which wardroom does not resolve; use the secret it refers to")
            }
            Self::Encrypted { tool, decrypt } => {
                write!(f, "is still encrypted with {tool}; use the output of `{decrypt}`")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_and_encrypted_data_are_recognized() {
        for (value, word) in [
            (&b"op://shop/db/password\n"[..], "1Password"),
            (b"\xef\xbb\xbf \"vault:secret/data/db#password\"", "Vault"),
            (b"HOST=db\nPW=op://shop/db/password\n", "1Password"),
            (b"vault://secret/db", "Vault"),
            (b"ref+vault://secret/db#/password", "another store"),
            (b"arn:aws:secretsmanager:eu-central-1:123456789012:secret:db", "AWS"),
            (b"postgres://app:{{resolve:secretsmanager:db}}@db/shop", "AWS"),
            (b"@Microsoft.KeyVault(SecretUri=https://shop.vault.azure.net/secrets/db)", "Azure"),
            (b"{\n\t\"data\": \"ENC[AES256_GCM,data:MDAw,type:str]\",\n\t\"sops\": {}}", "sops"),
            (b"DOTENV_PUBLIC_KEY=\"03f8\"\nDB=\"encrypted:BDqDBibm\"\n", "dotenvx"),
            (b"$ANSIBLE_VAULT;1.1;AES256\n6231\n", "Ansible"),
            (b"age-encryption.org/v1\n-> X25519 \xff", "age"),
            (b"-----BEGIN AGE ENCRYPTED FILE-----\nYWdl\n", "age"),
            (b"-----BEGIN PGP MESSAGE-----\n\nhQEM\n", "PGP"),
            (b"\x8c\x0d\x04\x09\x03\x02", "PGP"),
            (b"\0GITCRYPT\0\xfe\x01", "git-crypt"),
        ] {
            let message = Placeholder::detect(value).map_or_default(|placeholder| placeholder.to_string());
            assert!(message.contains(word), "{}: {message}", value.escape_ascii());
        }
    }

    #[test]
    fn values_that_only_resemble_one_are_not() {
        for value in [
            "",
            "vault:8200",
            "vault:\n  token: Zq8vT2mB\n",
            "encrypted: true\n",
            "shop://app:Zq8vT2mB@db",
            "Zq8ENC[vT2mB",
            "role=arn:aws:secretsmanager:eu-central-1\npassword=Zq8vT2mB\n",
            "-----BEGIN PGP PRIVATE KEY BLOCK-----\n",
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\n",
            "AGE-SECRET-KEY-1QQPQ",
        ] {
            assert_eq!(Placeholder::detect(value.as_bytes()), None, "{value}");
        }
    }

    #[test]
    fn a_placeholder_replaces_only_one_of_its_kind_or_the_value_of_a_labelled_secret() {
        let is_refused = |current: Option<&[u8]>, label: &str| {
            let labels = [(ALLOW_PLACEHOLDER_LABEL.to_owned(), label.to_owned())].into();
            let secret = ReplacedSecret { name: "db", labels: &labels, version: Some(3) };
            Placeholder::refusal(b"op://shop/db/new", current, secret).is_some()
        };
        assert!(is_refused(Some(b"Zq8vT2mB"), "false") && is_refused(Some(b"ENC[x]"), "") && is_refused(None, ""));
        assert!(!is_refused(Some(b"op://shop/db/old"), "") && !is_refused(Some(b"Zq8vT2mB"), "true"));
        assert!(!is_refused(Some(b"Zq8vT2mB"), "v3") && is_refused(Some(b"Zq8vT2mB"), "v2"));
    }
}
