//! Recognizes what is easily stored in place of a secret: a reference to another store, or data that another tool has
//! yet to decrypt. No message has a part of the value.

use std::collections::BTreeMap;
use std::fmt;

use crate::text_encoding::saved_text;

/// The label, with the value `true`, of a secret whose value is meant to be a placeholder.
const LABEL: &str = "wardroom.allow-placeholder";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placeholder {
    Reference {
        store: &'static str,
    },
    /// `decrypt` is the command that prints the plain text.
    Encrypted {
        tool: &'static str,
        decrypt: &'static str,
    },
}

struct Signs {
    of: Placeholder,
    /// Count only at the start of a value, because they are ordinary text inside a file.
    first: &'static [&'static [u8]],
    /// Count at the start of any word.
    anywhere: &'static [&'static str],
}

const fn encrypted(tool: &'static str, decrypt: &'static str) -> Placeholder {
    Placeholder::Encrypted { tool, decrypt }
}

const fn reference(store: &'static str) -> Placeholder {
    Placeholder::Reference { store }
}

/// The armor, and the first packet of a message for a passphrase, for Curve25519, and for RSA of the three usual sizes.
const PGP: &[&[u8]] = &[
    b"-----BEGIN PGP MESSAGE-----",
    b"\x8c\x0d\x04",
    b"\x84\x5e\x03",
    b"\x85\x01\x0c\x03",
    b"\x85\x01\x8c\x03",
    b"\x85\x02\x0c\x03",
];
const VALS: &[&str] = &["ref+vault://", "ref+aws", "ref+azure", "ref+gcp", "ref+k8s://", "ref+sops://"];

#[rustfmt::skip] // a table reads by its rows
const SIGNS: &[Signs] = &[
    Signs { of: encrypted("eyaml", "eyaml decrypt"), first: &[], anywhere: &["ENC[PKCS7,"] },
    Signs { of: Placeholder::SOPS, first: &[b"ENC["], anywhere: &["ENC[AES256_GCM,"] },
    Signs { of: Placeholder::DOTENVX, first: &[b"encrypted:"], anywhere: &["encrypted:B"] },
    Signs { of: encrypted("Ansible Vault", "ansible-vault view"), first: &[], anywhere: &["$ANSIBLE_VAULT;"] },
    Signs { of: encrypted("age", "age -d"), first: &[b"age-encryption.org/", b"-----BEGIN AGE ENC"], anywhere: &[] },
    Signs { of: encrypted("PGP", "gpg -d"), first: PGP, anywhere: &[] },
    Signs { of: encrypted("git-crypt", "git-crypt smudge"), first: &[b"\0GITCRYPT\0"], anywhere: &[] },
    Signs { of: encrypted("OpenSSL", "openssl enc -d"), first: &[b"Salted__", b"U2FsdGVkX1"], anywhere: &[] },
    Signs { of: reference("1Password"), first: &[], anywhere: &["op://"] },
    Signs { of: reference("Vault"), first: &[b"vault:"], anywhere: &[] },
    Signs { of: reference("AWS"), first: &[b"arn:aws:secretsmanager:", b"arn:aws:ssm:"], anywhere: &["{{resolve:"] },
    Signs { of: reference("Azure Key Vault"), first: &[], anywhere: &["@Microsoft.KeyVault("] },
    Signs { of: reference("Google Secret Manager"), first: &[b"sm://"], anywhere: &[] },
    Signs { of: reference("another store"), first: &[], anywhere: VALS },
];

impl Placeholder {
    pub const SOPS: Self = encrypted("sops", "sops -d");
    pub const DOTENVX: Self = encrypted("dotenvx", "dotenvx decrypt --stdout");

    /// The placeholder that a value is, or that it contains.
    pub fn of(value: &[u8]) -> Option<Self> {
        let saved = saved_text(value);
        let value = saved.as_ref().map_or(value, |text| text.expose());
        let text = std::str::from_utf8(value).unwrap_or_default();
        let is_in_text = |signs: &&Signs| signs.anywhere.iter().any(|sign| has_word(text, sign));
        Self::at_start(value).or_else(|| SIGNS.iter().find(is_in_text).map(|signs| signs.of))
    }

    /// The placeholder with which a value begins, also in quotes.
    pub fn at_start(value: &[u8]) -> Option<Self> {
        let start = value.iter().position(|byte| !byte.is_ascii_whitespace() && !b"\"'".contains(byte))?;
        let begins = |sign: &[u8]| match value[start..].strip_prefix(sign) {
            // Neither a key in YAML, nor the host and port `vault:8200`.
            Some([next, ..]) if sign.ends_with(b":") => next.is_ascii_alphabetic() || *next == b'/',
            Some([_, ..]) => true,
            Some([]) | None => false,
        };
        let fits = |signs: &&Signs| {
            signs.first.iter().any(|sign| begins(sign)) || signs.anywhere.iter().any(|sign| begins(sign.as_bytes()))
        };
        SIGNS.iter().find(fits).map(|signs| signs.of)
    }

    /// Why `new` must not replace the value of the secret with this name and labels. A secret that has such a
    /// placeholder already may get another. `current` is `None` if the value cannot be read.
    pub fn refusal(
        new: &[u8],
        current: Option<&[u8]>,
        name: &str,
        labels: &BTreeMap<String, String>,
    ) -> Option<String> {
        let placeholder = Self::of(new)?;
        let is_allowed = labels.get(LABEL).is_some_and(|value| value == "true");
        if is_allowed || current.and_then(Self::of) == Some(placeholder) {
            return None;
        }
        Some(format!(
            "the new value {placeholder}; to store it as it is, first run `wardroom secret update --label-add \
             {LABEL}=true {name}`"
        ))
    }
}

/// `op://` is no word in `shop://`.
fn has_word(text: &str, start: &str) -> bool {
    text.match_indices(start).any(|(at, _)| !text[..at].ends_with(char::is_alphanumeric))
}

/// Continues a sentence about a value, and says what to do.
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
            let found = Placeholder::of(value).map(|found| found.to_string()).unwrap_or_default();
            assert!(found.contains(word), "{}: {found}", value.escape_ascii());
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
            assert_eq!(Placeholder::of(value.as_bytes()), None, "{value}");
        }
    }

    #[test]
    fn a_placeholder_replaces_only_one_of_its_kind_or_the_value_of_a_labelled_secret() {
        let is_refused = |current: Option<&[u8]>, label: &str| {
            let labels = [(LABEL.to_owned(), label.to_owned())].into();
            Placeholder::refusal(b"op://shop/db/new", current, "db", &labels).is_some()
        };
        assert!(is_refused(Some(b"Zq8vT2mB"), "false") && is_refused(Some(b"ENC[x]"), "") && is_refused(None, ""));
        assert!(!is_refused(Some(b"op://shop/db/old"), "") && !is_refused(Some(b"Zq8vT2mB"), "true"));
    }
}
