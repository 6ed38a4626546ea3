//! Checks the paths at which secret files may be placed. They are below the secrets directory or, in a container,
//! anywhere.

use super::{escape_input, mode, signal};
use crate::model::service::{Grant, OnChange};
use crate::refusal::Refusal;

/// The directory of a task's secrets. Relative targets are below it.
pub const SECRETS_DIR: &str = "/run/secrets";
const TARGET_MAX: usize = 1_024;
const TARGET_PART_MAX: usize = 255;

/// Checks the path (target) of a secret file, and returns it in normal form, without empty components or `.`.
///
/// A path below the secrets directory is made relative, so `/run/secrets/db` becomes `db`. Other absolute paths stay
/// absolute.
pub fn target(text: &str) -> Result<String, Refusal> {
    if text.chars().any(char::is_control) {
        return Err(unsafe_target(text, "contains a control character"));
    }
    let parts: Vec<&str> = text.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    // Refuse every component that starts with `..`, not just `..` itself. The agent keeps its own symbolic links in the
    // secrets directory, under names such as `..data`.
    if parts.iter().any(|part| part.starts_with("..")) {
        return Err(unsafe_target(text, "has a component that starts with '..'"));
    }
    if text.len() > TARGET_MAX || parts.iter().any(|part| part.len() > TARGET_PART_MAX) {
        return Err(unsafe_target(text, "is too long"));
    }

    let is_absolute = text.starts_with('/');
    match (is_absolute, parts.as_slice()) {
        (_, []) | (true, ["run", "secrets"]) => Err(Refusal::TargetMissing),
        (true, ["run", "secrets", below @ ..]) => Ok(below.join("/")),
        (true, parts) => Ok(format!("/{}", parts.join("/"))),
        (false, parts) => Ok(parts.join("/")),
    }
}

fn unsafe_target(text: &str, problem: &'static str) -> Refusal {
    Refusal::TargetUnsafe { target: escape_input(text), problem }
}

/// Refuses secret files with an absolute path outside the secrets directory. Call it for services that run no
/// container: only a container has its own file system in which to place such a file.
pub(super) fn check_targets_are_relative(grants: &[Grant]) -> Result<(), Refusal> {
    for grant in grants {
        if target(&grant.target)?.starts_with('/') {
            return Err(unsafe_target(&grant.target, "is an absolute path, which is allowed only for containers"));
        }
    }
    Ok(())
}

/// Checks the grants, and returns them in canonical form: with normalized targets, and sorted by target. `name_of`
/// returns the name of a grant's secret for a refusal.
pub fn grants(grants: &[Grant], name_of: impl Fn(&Grant) -> String) -> Result<Vec<Grant>, Refusal> {
    let mut canonical = Vec::with_capacity(grants.len());
    for grant in grants {
        let target = target(&grant.target)?;
        mode(grant.mode)?;
        if let OnChange::Signal(name) = &grant.on_change {
            signal(name)?;
        }
        canonical.push(Grant { target, ..grant.clone() });
    }

    for (index, second) in canonical.iter().enumerate() {
        for first in &canonical[..index] {
            if let Some(target) = conflicting_target(&first.target, &second.target) {
                let first = name_of(first);
                let second = name_of(second);
                return Err(Refusal::TargetConflict { first, second, target });
            }
        }
    }
    canonical.sort();
    Ok(canonical)
}

/// Checks whether two secret files would collide, because they have the same path or one path is a directory that
/// contains the other. If so, returns the target with the shorter path.
fn conflicting_target(one: &str, other: &str) -> Option<String> {
    let one_path = absolute_path(one);
    let other_path = absolute_path(other);
    if one_path == other_path || is_below(&other_path, &one_path) {
        return Some(one.to_owned());
    }
    if is_below(&one_path, &other_path) {
        return Some(other.to_owned());
    }
    None
}

fn absolute_path(target: &str) -> String {
    if target.starts_with('/') { target.to_owned() } else { format!("{SECRETS_DIR}/{target}") }
}

/// Whether `path` is inside `directory`. Both must be normalized.
pub(super) fn is_below(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|suffix| suffix.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ids::SecretId;

    fn grant(target: &str, secret: &str) -> Grant {
        Grant {
            target: target.into(),
            secret: SecretId::new(secret),
            pinned: None,
            uid: 0,
            gid: 0,
            mode: 0o444,
            on_change: OnChange::Swap,
        }
    }

    #[test]
    fn targets_have_one_normal_form() {
        for (text, normal) in [
            ("a", "a"),
            ("./a", "a"),
            ("a//b", "a/b"),
            ("a/./b/", "a/b"),
            (".pgpass", ".pgpass"),
            ("run/secrets/a", "run/secrets/a"),
            ("/run/secrets/a", "a"),
            ("//run/./secrets//a/b", "a/b"),
            ("/etc//app/./key", "/etc/app/key"),
            ("/run/secrets2/a", "/run/secrets2/a"),
        ] {
            assert_eq!(target(text).as_deref(), Ok(normal));
            assert_eq!(target(normal).as_deref(), Ok(normal), "a normal target is unchanged");
        }
        for text in ["", ".", "./", "/", "/run/secrets", "/run//secrets/./"] {
            assert_eq!(target(text), Err(Refusal::TargetMissing), "{text:?}");
        }
        for (text, wrong) in [
            ("../a", "has a component that starts with '..'"),
            ("a/../b", "has a component that starts with '..'"),
            ("/run/secrets/../a", "has a component that starts with '..'"),
            ("/..data", "has a component that starts with '..'"),
            ("..data", "has a component that starts with '..'"),
            ("a\nb", "contains a control character"),
            ("/a\0b", "contains a control character"),
            (&"x".repeat(256), "is too long"),
            (&format!("/{}", "x/".repeat(600)), "is too long"),
        ] {
            assert!(matches!(target(text), Err(Refusal::TargetUnsafe { problem, .. }) if problem == wrong), "{text:?}");
        }
    }

    #[test]
    fn only_a_container_has_absolute_targets() {
        assert_eq!(check_targets_are_relative(&[grant("a", "A"), grant("/run/secrets/b", "B")]), Ok(()));
        let text = check_targets_are_relative(&[grant("/etc/key", "A")]).map_err(|refusal| refusal.to_string());
        assert_eq!(
            text.err().as_deref(),
            Some(
                "secret target '/etc/key' is an absolute path, which is allowed only for containers; specify a path \
                 inside the secrets directory, such as db_password"
            )
        );
    }

    #[test]
    fn targets_conflict_in_normal_form_and_as_directories() {
        let check = |one: &str, other: &str, target: Option<&str>| {
            let found = grants(&[grant(one, "A"), grant(other, "B")], |grant| grant.secret.to_string()).err();
            let wanted = target.map(|target| Refusal::TargetConflict {
                first: "A".into(),
                second: "B".into(),
                target: target.into(),
            });
            assert_eq!(found, wanted, "{one} and {other}");
        };
        check("a", "b", None);
        check("a", "ab", None);
        check("a", "a", Some("a"));
        check("a/b", "./a//b", Some("a/b"));
        check("a/b", "a", Some("a"));
        check("a", "/run/secrets/a", Some("a"));
        check("/run/secrets/a", "a/b", Some("a"));
        check("/etc/key", "key", None);
        check("/etc/key", "/etc//key", Some("/etc/key"));
        check("/etc", "/etc/key", Some("/etc"));
        check("a", "/run", Some("/run"));
    }
}
