//! Finds the containers that were created with a value, for example in a variable that a deploy script has set.
//!
//! They open no file, and have the value until they are removed. This reads the settings that Docker has stored,
//! because asking the engine could hang or start it.

use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::SystemTime;

use wardroom_keys::SecretBytes;

/// A shorter value could match by chance, and a longer one is not kept in a variable.
const VALUE_BYTES: std::ops::RangeInclusive<usize> = 8..=4096;

static CONTAINERS_DIR: LazyLock<PathBuf> = LazyLock::new(|| {
    let settings = std::fs::read("/etc/docker/daemon.json").unwrap_or_default();
    let settings: serde_json::Value = serde_json::from_slice(&settings).unwrap_or_default();
    [settings["data-root"].as_str().unwrap_or("/var/lib/docker"), "containers"].iter().collect()
});

/// Recognizes a value after it was erased, without containing it.
#[derive(Clone)]
pub(super) struct ContainerSearch {
    hasher: RandomState,
    /// Each line of an environment file becomes a variable of its own.
    lines: Vec<Line>,
    created_since: Option<SystemTime>,
}

#[derive(Clone)]
struct Line {
    length: usize,
    /// The sum of the bytes, which rules out most positions without a hash.
    sum: u8,
    hash: u64,
}

impl ContainerSearch {
    pub(super) fn new(value: &SecretBytes, created_since: Option<SystemTime>) -> Option<Self> {
        let value = Some(value.expose().trim_ascii()).filter(|value| VALUE_BYTES.contains(&value.len()))?;
        let hasher = RandomState::new();
        let lines = value.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).filter(|line| !line.is_empty());
        let lines = lines
            .map(escape)
            .map(|line| Line { length: line.len(), sum: sum(line.expose()), hash: hasher.hash_one(line.expose()) })
            .collect();
        Some(Self { hasher, lines, created_since })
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
        self.lines.iter().all(|line| {
            let mut sum_before_last = sum(json.get(..line.length - 1).unwrap_or_default());
            json.windows(line.length).any(|part| {
                let sum = sum_before_last.wrapping_add(part[line.length - 1]);
                sum_before_last = sum.wrapping_sub(part[0]);
                sum == line.sum && self.hasher.hash_one(part) == line.hash
            })
        })
    }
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
    fn a_value_is_found_with_all_its_lines_as_docker_stores_them() {
        let json = r#"{"Env":["USER=app_1","URL=pg://app:pass\"word~@db","PASSWORD=hunter"]}"#
            .replace('~', concat!("\\", "u0026"));
        let is_found = |value: &str| {
            ContainerSearch::new(&SecretBytes::new(value.into()), None)
                .is_some_and(|search| search.is_in(json.as_bytes()))
        };
        assert!(is_found("pass\"word&\n") && is_found("PASSWORD=hunter\r\n\r\nUSER=app_1"));
        assert!(!is_found("PASSWORD=huntre\nUSER=app_1") && !is_found("hunter") && !is_found(&"long".repeat(99)));
    }
}
