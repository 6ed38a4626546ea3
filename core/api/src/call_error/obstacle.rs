//! Recognizes the errors about an object that exists, is missing or is in use.
//!
//! Managers, the Docker Swarm adapter and the commands use the same wording for these errors, mostly Docker's. We
//! recognize one only at the start of a line. If it is quoted inside a longer error, the user should get the advice for
//! that longer error instead.

use crate::{CONFIG, SOURCE};

/// The kinds of objects that people name on a command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Secret,
    Config,
    Source,
    Service,
    Stack,
    Node,
    Operator,
    Team,
    Receiver,
    Rotation,
    Context,
}

impl ObjectKind {
    pub const ALL: [Self; 11] = [
        Self::Secret,
        Self::Config,
        Self::Source,
        Self::Service,
        Self::Stack,
        Self::Node,
        Self::Operator,
        Self::Team,
        Self::Receiver,
        Self::Rotation,
        Self::Context,
    ];

    pub fn label(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
            Self::Source => "source",
            Self::Service => "service",
            Self::Stack => "stack",
            Self::Node => "node",
            Self::Operator => "operator",
            Self::Team => "team",
            Self::Receiver => "receiver",
            Self::Rotation => "rotation",
            Self::Context => "context",
        }
    }
}

/// An object that makes a command fail, because it already exists, is missing or is in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub kind: ObjectKind,
    pub name: String,
    pub condition: Condition,
}

/// What it is about an object that makes a command fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    Exists,
    Missing,
    MissingVersion,
    /// The object is in use. The list names its users: services for a secret, secrets for a source, or members for a
    /// team.
    UsedBy(Vec<String>),
    /// The secret is still needed, because running updates of these services may be rolled back to it.
    KeptForRollback(Vec<String>),
    /// The node is still reachable.
    Online,
    /// The node is a manager, and has to be demoted first.
    Manager,
}

impl Obstacle {
    /// Parses one line of an error message, such as `secret db already exists` or `secrets not found: a, b`. Returns
    /// `None` if the line describes no [`Condition`] of an object. If it names several objects, only the first is used.
    pub fn parse(line: &str) -> Option<Self> {
        let (statement, _advice) = line.split_once("; ").unwrap_or((line, ""));
        if let Some(name) = statement.strip_prefix("Nothing found in stack: ") {
            return Some(Self::new(ObjectKind::Stack, name, Condition::Missing));
        }
        // An error from a source is about something at that source, not about an object of the cluster.
        if super::is_source_error(statement) {
            return None;
        }

        let (noun, after_noun) = statement.split_once(' ')?;
        let singular_noun = noun.strip_suffix('s').unwrap_or(noun);
        let kind = ObjectKind::ALL.into_iter().find(|kind| kind.label() == singular_noun)?;

        if let Some(names) = after_noun.strip_prefix("not found: ") {
            let first_name = names.split(", ").next()?;
            return Some(Self::new(kind, first_name, Condition::Missing));
        }
        if let Some(name) = after_noun.strip_suffix(" not found") {
            return Some(Self::new(kind, name, Condition::Missing));
        }
        let (name, after_name) = after_noun.split_once(' ')?;
        let condition = parse_condition(after_name)?;
        Some(Self::new(kind, name.trim_matches('\''), condition))
    }

    /// Creates an obstacle with the kind and name that the user knows. Managers store configs and sources as secrets
    /// with a name prefix, so an error about `secret config/x` is really about the config `x`.
    fn new(kind: ObjectKind, name: &str, condition: Condition) -> Self {
        if kind == ObjectKind::Secret {
            if let Some(config_name) = name.strip_prefix(CONFIG) {
                return Self { kind: ObjectKind::Config, name: config_name.to_owned(), condition };
            }
            if let Some(source_name) = name.strip_prefix(SOURCE) {
                return Self { kind: ObjectKind::Source, name: source_name.to_owned(), condition };
            }
        }
        Self { kind, name: name.to_owned(), condition }
    }
}

/// Parses the part of an error that follows the object's name, such as `already exists`.
fn parse_condition(text: &str) -> Option<Condition> {
    const IN_USE_PREFIXES: [&str; 4] = [
        "is in use by the following service: ",
        "is in use by the following services: ",
        "is used by ",
        "still has members: ",
    ];
    if let Some(users) = IN_USE_PREFIXES.iter().find_map(|prefix| text.strip_prefix(prefix)) {
        // Take only the first word of each item, because a remark such as "and 3 more" may follow the last name.
        let names = users.split(", ").filter_map(|user| user.split(' ').next()).map(str::to_owned).collect();
        if users.contains(" (its update is still running") {
            return Some(Condition::KeptForRollback(names));
        }
        return Some(Condition::UsedBy(names));
    }

    if text == "already exists" {
        Some(Condition::Exists)
    } else if text.starts_with("has no version ") {
        Some(Condition::MissingVersion)
    } else if text.starts_with("is not down ") {
        Some(Condition::Online)
    } else if text.starts_with("is a cluster manager ") {
        Some(Condition::Manager)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::Condition::{Exists, KeptForRollback, Missing, UsedBy};
    use super::ObjectKind::{Config, Secret, Source, Team};
    use super::*;

    #[test]
    fn the_object_and_its_users_are_recognised() {
        let users = || vec!["a".to_owned(), "b".to_owned()];
        for (text, kind, condition) in [
            ("secrets not found: x, y", Secret, Missing),
            ("secret not found: config/x", Config, Missing),
            ("secret source/x already exists", Source, Exists),
            ("secret 'config/x' is in use by the following services: a, b", Config, UsedBy(users())),
            ("team x still has members: a, b and 3 more; remove them, or move them", Team, UsedBy(users())),
            (
                "secret 'x' is in use by the following services: a, b (its update is still running; wait, or not)",
                Secret,
                KeptForRollback(users()),
            ),
        ] {
            assert_eq!(Obstacle::parse(text), Some(Obstacle { kind, name: "x".to_owned(), condition }), "{text}");
        }
    }

    #[test]
    fn other_errors_are_not_taken_for_obstacles() {
        for text in [
            "secret id x already exists; propose again with a new id",
            "secret x_v2 already exists, and version 2 of 'x' needs that name",
            "c.yml:3:1: secret not found: x",
            "x.bundle already exists",
            "source vault: kv/x not found",
            "source vault: account x already exists",
        ] {
            assert_eq!(Obstacle::parse(text), None, "{text}");
        }
    }
}
