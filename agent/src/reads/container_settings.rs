//! Finds the containers that were created with a value, for example in a variable that a deploy script has set.
//!
//! They open no file, and have the value until they are removed. This reads the settings that Docker has stored,
//! because asking the engine could hang or start it.

use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::SystemTime;

use wardroom_keys::SecretBytes;

/// Anything shorter could match by chance.
const VALUE_BYTES_MIN: usize = 8;
const TOKEN_BYTES_MIN: usize = 16;

static CONTAINERS_DIR: LazyLock<PathBuf> = LazyLock::new(|| {
    let settings = std::fs::read("/etc/docker/daemon.json").unwrap_or_default();
    let settings: serde_json::Value = serde_json::from_slice(&settings).unwrap_or_default();
    [settings["data-root"].as_str().unwrap_or("/var/lib/docker"), "containers"].iter().collect()
});

/// Recognizes a value after it was erased, without containing it.
#[derive(Clone)]
pub(super) struct ContainerSearch {
    hasher: RandomState,
    length: usize,
    /// The sum of the bytes, which rules out most positions without a hash.
    sum: u8,
    hash: u64,
    created_since: Option<SystemTime>,
}

impl ContainerSearch {
    pub(super) fn new(value: &SecretBytes, created_since: Option<SystemTime>) -> Option<Self> {
        let value = Some(value.expose().trim_ascii()).filter(|value| value.len() >= VALUE_BYTES_MIN)?;
        let text = escape(longest_token(value).unwrap_or(value));
        let (text, hasher) = (text.expose(), RandomState::new());
        Some(Self { length: text.len(), sum: sum(text), hash: hasher.hash_one(text), hasher, created_since })
    }

    /// The directories of the containers that have the value. Each exists until its container is removed.
    pub(super) fn find(&self) -> impl Iterator<Item = PathBuf> {
        let directories = std::fs::read_dir(&*CONTAINERS_DIR).into_iter().flatten().flatten().map(|entry| entry.path());
        directories
            .filter(|dir| !dir.metadata().and_then(|dir| dir.created()).is_ok_and(|at| Some(at) < self.created_since))
            .filter(|dir| {
                std::fs::read(dir.join("config.v2.json")).is_ok_and(|json| self.is_in(SecretBytes::new(json).expose()))
            })
    }

    fn is_in(&self, json: &[u8]) -> bool {
        let mut sum_before_last = sum(json.get(..self.length - 1).unwrap_or_default());
        json.windows(self.length).any(|part| {
            let sum = sum_before_last.wrapping_add(part[self.length - 1]);
            sum_before_last = sum.wrapping_sub(part[0]);
            sum == self.sum && self.hasher.hash_one(part) == self.hash
        })
    }
}

/// The likely key in a URL, in JSON or in an environment file. A script may pass on only that field.
fn longest_token(value: &[u8]) -> Option<&[u8]> {
    let is_variable_name = |token: &[u8]| token.iter().all(|byte| byte.is_ascii_uppercase() || *byte == b'_');
    // Of several, take the first: a file often has a private key before its certificates.
    value
        .rsplit(|byte| !byte.is_ascii_alphanumeric() && !b"_-+/".contains(byte))
        .filter(|token| token.len() >= TOKEN_BYTES_MIN && !is_variable_name(token))
        .max_by_key(|token| token.len())
}

fn sum(bytes: &[u8]) -> u8 {
    bytes.iter().fold(0, |sum, byte| sum.wrapping_add(*byte))
}

/// Escapes text as Go does in JSON.
fn escape(text: &[u8]) -> SecretBytes {
    // The buffer must not grow and leave copies behind.
    let mut json = Vec::with_capacity(6 * text.len());
    for byte in text {
        match byte {
            b'"' | b'\\' => json.extend([b'\\', *byte]),
            b'&' | b'<' | b'>' => json.extend(format!("\\u{byte:04x}").bytes()),
            _ => json.push(*byte),
        }
    }
    SecretBytes::new(json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_or_its_key_is_found_as_docker_stores_it() {
        let json = r#"{"Env":["API=sk_0123456789abcdef","URL=pg://app:pass\"word~@db","PASSWORD=hunter"]}"#
            .replace('~', concat!("\\", "u0026"));
        let is_found = |value: &str| {
            ContainerSearch::new(&SecretBytes::new(value.into()), None)
                .is_some_and(|search| search.is_in(json.as_bytes()))
        };
        assert!(is_found("pass\"word&\n") && is_found("ID=7\r\nexport THE_KEY_OF_THE_PROVIDER='sk_0123456789abcdef'"));
        assert!(!is_found("sk_0123456789abcdfe") && !is_found("hunter") && !is_found(&"long".repeat(99)));
    }
}
