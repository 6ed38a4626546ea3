//! Validates a *target*, the path at which a task sees a secret. A target is relative to the task's secrets directory
//! or, in a container, may be absolute.
//!
//! The managers already refuse invalid targets. The worker checks them again, because it creates the files as root.
//!
//! Names that begin with `..` are reserved for the links and directories of the sets, as in Kubernetes' atomic writer.
//!
//! Only containers can have absolute targets, because they have their own root directory. Such a file is stored in the
//! same set, below `..absolute`, so that it is replaced together with all others. A link in the container points to it.
//! An absolute path below the container's secrets directory is treated as a relative one.

use std::fmt;

use thiserror::Error;

use super::FileAccess;

/// The subdirectory that holds files with an absolute target. For example, the target `/etc/key` is stored as
/// `..absolute/etc/key`.
pub(crate) const ABSOLUTE_DIR: &str = "..absolute";
/// The path of the secrets directory inside a container.
pub(crate) const CONTAINER_SECRETS_DIR: &str = "/run/secrets";

/// A checked path below the task's directory, such as `db_password` or `tls/pay.pem`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target(String);

#[derive(Debug, Error, PartialEq, Eq)]
#[error("this task cannot have a file at '{0}'; update the managers, which must refuse this target")]
pub struct TargetError(String);

impl TargetError {
    fn new(target: &str) -> Self {
        Self(target.escape_default().to_string())
    }
}

impl Target {
    /// Converts a target to its path inside a set, and refuses one that could lead out of the set.
    ///
    /// Both `key` and `/run/secrets/key` become `key`. Any other absolute path is placed below `ABSOLUTE_DIR`.
    pub fn parse(text: &str) -> Result<Self, TargetError> {
        let path = match text.strip_prefix(CONTAINER_SECRETS_DIR) {
            Some(suffix) if suffix.starts_with('/') => &suffix[1..],
            _ => text,
        };
        let mut components = path.strip_prefix('/').unwrap_or(path).split('/');
        if text == CONTAINER_SECRETS_DIR || text.chars().any(char::is_control) || !components.all(is_plain_name) {
            return Err(TargetError::new(text));
        }
        let is_absolute = path.starts_with('/');
        Ok(Self(if is_absolute { format!("{ABSOLUTE_DIR}{path}") } else { path.to_owned() }))
    }

    /// Refuses absolute targets for tasks other than containers.
    pub fn check(&self, access: FileAccess) -> Result<(), TargetError> {
        match self.absolute() {
            Some(path) if access != FileAccess::Container => Err(TargetError::new(path)),
            _ => Ok(()),
        }
    }

    /// The absolute path outside the secrets directory at which a container finds the file, if the target is absolute.
    pub fn absolute(&self) -> Option<&str> {
        self.0.strip_prefix(ABSOLUTE_DIR)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name that is visible in the task's directory: the file, or the outermost directory of a nested target.
    pub fn first_component(&self) -> &str {
        self.0.split('/').next().unwrap_or(&self.0)
    }

    /// The directories above the file, outermost first: `a`, `a/b` for `a/b/c`.
    pub fn directories(&self) -> impl Iterator<Item = &str> {
        self.0.match_indices('/').map(|(index, _)| &self.0[..index])
    }
}

/// Whether `name` can be a component of a target. Names that begin with `..` are reserved.
fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && name != "." && !name.starts_with("..")
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.absolute().unwrap_or(&self.0))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn plain_and_nested_names_pass() {
        for text in ["db_password", "tls/pay.pem", "a/b/c", ".env", "a..b", "ключ"] {
            assert!(Target::parse(text).is_ok(), "{text}");
        }
        let nested = Target::parse("a/b/c").unwrap();
        assert_eq!(nested.first_component(), "a");
        assert_eq!(nested.directories().collect::<Vec<_>>(), ["a", "a/b"]);
    }

    #[test]
    fn paths_that_lead_out_of_the_directory_are_refused() {
        for text in [
            "",
            "/",
            "/etc/../passwd",
            "//etc",
            "/run/secrets",
            "/run/secrets/../x",
            "../x",
            "a/../../x",
            "a//b",
            "a/",
            "./a",
            "a/./b",
            "..",
            "..data",
            "..data/x",
            "x/..y",
            "a\0b",
            "a\nb",
        ] {
            assert!(Target::parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn only_containers_can_have_absolute_paths() {
        let target = Target::parse("/etc/tls/key.pem").unwrap();
        assert_eq!(target.as_str(), "..absolute/etc/tls/key.pem");
        assert_eq!(target.absolute(), Some("/etc/tls/key.pem"));
        assert_eq!(target.to_string(), "/etc/tls/key.pem");
        assert_eq!(target.check(FileAccess::Container), Ok(()));
        assert_eq!(target.check(FileAccess::Host), Err(TargetError("/etc/tls/key.pem".into())));
        let below = Target::parse("/run/secrets/tls/key.pem").unwrap();
        assert_eq!((below.as_str(), below.absolute()), ("tls/key.pem", None));
        assert_eq!(below.check(FileAccess::Host), Ok(()));
    }

    proptest! {
        #[test]
        fn accepted_paths_never_lead_out_of_the_directory(text in "[./a\\x00]{0,12}") {
            if let Ok(target) = Target::parse(&text) {
                let path = std::path::Path::new(target.as_str());
                prop_assert!(path.components().all(|part| matches!(part, std::path::Component::Normal(_))));
            }
        }
    }
}
