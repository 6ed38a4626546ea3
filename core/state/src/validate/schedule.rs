//! Checks a secret's schedule: a length to generate, a hook, or a place at a source.

use super::{quoted, require, secret_name, secret_size};
use crate::model::secret::Schedule;
use crate::refusal::Refusal;

pub const HOOK_NAME_MAX: usize = 64;
/// The shortest time between two checks of a source, which limits the load on the source.
pub const FOLLOW_MIN_MS: u64 = 10_000;
pub const FOLLOW_MAX_MS: u64 = 30 * 86_400_000;
/// The longest path at a source. Names in AWS and paths in Vault are shorter.
const PLACE_MAX: usize = 2_048;

pub fn schedule(schedule: &Schedule) -> Result<(), Refusal> {
    match schedule {
        Schedule::Generate(length) => secret_size(usize::try_from(*length).unwrap_or(usize::MAX)),
        Schedule::Hook(name) => hook(name),
        Schedule::Follow { from, every_ms } => follow(from, *every_ms),
    }
}

fn follow(from: &str, every_ms: u64) -> Result<(), Refusal> {
    let is_place = |(name, path): (&str, &str)| secret_name(name).is_ok() && !name.contains('/') && !path.is_empty();
    let is_plain = from.len() <= PLACE_MAX && !from.contains(char::is_control);
    require(is_plain && from.split_once(':').is_some_and(is_place), "source", || {
        format!("'{}' is not a path at a source; write SOURCE:PATH#FIELD", quoted(from))
    })?;
    let is_valid = every_ms == 0 || (FOLLOW_MIN_MS..=FOLLOW_MAX_MS).contains(&every_ms);
    require(is_valid, "source", || "the interval between checks must be between 10 seconds and 30 days")
}

/// Checks the name of a file in the hooks folder. Paths and hidden files are refused.
pub fn hook(name: &str) -> Result<(), Refusal> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let begins_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    require(begins_well && name.len() <= HOOK_NAME_MAX && name.bytes().all(fits), "hook", || {
        let limits =
            format!("use up to {HOOK_NAME_MAX} characters from [a-zA-Z0-9-_.], starting with a letter or digit");
        format!("'{}' is not valid; {limits}", quoted(name))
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
