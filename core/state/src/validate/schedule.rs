//! Checks a secret's schedule: the length of a generated value, the name of a hook, or a path at a source.

use super::{escape_input, is_alphanumeric_or, require, secret_name, secret_size, starts_with_alphanumeric};
use crate::model::secret::Schedule;
use crate::refusal::Refusal;

pub const HOOK_NAME_MAX: usize = 64;
/// The shortest time between two checks of a source, which limits the load on the source.
pub const FOLLOW_MIN_MS: u64 = 10_000;
pub const FOLLOW_MAX_MS: u64 = 30 * 86_400_000;
/// The maximum length of a path at a source. It is more than AWS and Vault allow.
const SOURCE_PATH_MAX: usize = 2_048;

/// Checks how a secret's next value is to be created: the length to generate, the hook's name, or the external source.
pub fn schedule(schedule: &Schedule) -> Result<(), Refusal> {
    match schedule {
        Schedule::Generate(length) => secret_size(usize::try_from(*length).unwrap_or(usize::MAX)),
        Schedule::Hook(name) => hook(name),
        Schedule::Follow { from, every_ms } => check_follow(from, *every_ms),
    }
}

/// Checks the path and the polling interval of a secret that follows a source. An interval of 0 means no polling.
fn check_follow(from: &str, every_ms: u64) -> Result<(), Refusal> {
    require(is_source_path(from), "source", || {
        format!("'{}' is not a path at a source; write SOURCE:PATH#FIELD", escape_input(from))
    })?;
    let is_valid_interval = every_ms == 0 || (FOLLOW_MIN_MS..=FOLLOW_MAX_MS).contains(&every_ms);
    require(is_valid_interval, "source", || "the interval between checks must be between 10 seconds and 30 days")
}

/// Whether the text has the form `SOURCE:PATH`.
fn is_source_path(text: &str) -> bool {
    if text.len() > SOURCE_PATH_MAX || text.contains(char::is_control) {
        return false;
    }
    let Some((source, path)) = text.split_once(':') else { return false };
    secret_name(source).is_ok() && !source.contains('/') && !path.is_empty()
}

/// Checks the name of a file in the hooks directory. Paths and hidden files are refused.
pub fn hook(name: &str) -> Result<(), Refusal> {
    let is_valid = starts_with_alphanumeric(name) && name.len() <= HOOK_NAME_MAX && is_alphanumeric_or(name, b"-_.");
    require(is_valid, "hook", || {
        let limits =
            format!("use up to {HOOK_NAME_MAX} characters from [a-zA-Z0-9-_.], starting with a letter or digit");
        format!("'{}' is not valid; {limits}", escape_input(name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hook_must_be_a_file_in_the_hooks_folder() {
        for name in ["rotate-db", "a", "db.sh", "0_x"] {
            assert_eq!(schedule(&Schedule::Hook(name.into())), Ok(()), "{name}");
        }
        for name in ["", ".", "..", ".hidden", "a/b", "/a", "a b", "-x", "a\0", &"x".repeat(65)] {
            assert!(schedule(&Schedule::Hook(name.into())).is_err(), "{name:?}");
        }
        let follow = |from: &str, every_ms| {
            let from = from.to_owned();
            schedule(&Schedule::Follow { from, every_ms }).is_ok()
        };
        assert!(follow("vault:kv/app#password", 10_000));
        for from in ["vault", "vault:", ":kv", "a/b:kv", "vault:a\nb"] {
            assert!(!follow(from, 10_000), "{from:?}");
        }
        assert!(follow("pg:app", 0), "by age");
        assert!(!follow("vault:kv", 9_999) && !follow("vault:kv", u64::MAX));
        assert_eq!(schedule(&Schedule::Generate(32)), Ok(()));
        assert_eq!(schedule(&Schedule::Generate(0)), Err(Refusal::SizeInvalid));
        assert_eq!(schedule(&Schedule::Generate(512_000)), Err(Refusal::SizeInvalid));
    }
}
