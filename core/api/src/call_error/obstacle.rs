//! Recognises the errors about an object that exists, is missing or is in use.
//!
//! Managers, a Docker Swarm and the commands word these errors alike, mostly as Docker does. The text must begin with
//! the object: an error that is part of a longer one keeps the advice of that one.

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

    pub fn word(self) -> &'static str {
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

/// An object whose presence, absence or use stops a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub kind: ObjectKind,
    pub name: String,
    pub condition: Condition,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    Exists,
    Missing,
    MissingVersion,
    /// By services, by the secrets of a source, or by the members of a team.
    UsedBy(Vec<String>),
    /// The updates of these services may still be rolled back to the secret.
    KeptForRollback(Vec<String>),
    /// A node that still responds.
    Online,
    /// A node that has to be demoted first.
    Manager,
}

impl Obstacle {
    /// Reads one line of an error.
    pub fn of(line: &str) -> Option<Self> {
        let (statement, _advice) = line.split_once("; ").unwrap_or((line, ""));
        if let Some(name) = statement.strip_prefix("Nothing found in stack: ") {
            return Some(Self::new(ObjectKind::Stack, name, Condition::Missing));
        }
        // What is missing at a source is no object of the cluster.
        if super::is_of_source(statement) {
            return None;
        }
        let (word, rest) = statement.split_once(' ')?;
        let singular = word.strip_suffix('s').unwrap_or(word);
        let kind = ObjectKind::ALL.into_iter().find(|kind| kind.word() == singular)?;
        if let Some(names) = rest.strip_prefix("not found: ") {
            return Some(Self::new(kind, names.split(", ").next()?, Condition::Missing));
        }
        if let Some(name) = rest.strip_suffix(" not found") {
            return Some(Self::new(kind, name, Condition::Missing));
        }
        let (name, said) = rest.split_once(' ')?;
        Some(Self::new(kind, name.trim_matches('\''), condition(said)?))
    }

    /// Managers call configs and sources secrets, because they store them as such.
    fn new(kind: ObjectKind, name: &str, condition: Condition) -> Self {
        let (kind, name) = match (kind, name.strip_prefix(CONFIG), name.strip_prefix(SOURCE)) {
            (ObjectKind::Secret, Some(name), _) => (ObjectKind::Config, name),
            (ObjectKind::Secret, _, Some(name)) => (ObjectKind::Source, name),
            _ => (kind, name),
        };
        Self { kind, name: name.to_owned(), condition }
    }
}

/// `said` follows the name of the object.
fn condition(said: &str) -> Option<Condition> {
    const USES: [&str; 4] = [
        "is in use by the following service: ",
        "is in use by the following services: ",
        "is used by ",
        "still has members: ",
    ];
    if let Some(users) = USES.iter().find_map(|start| said.strip_prefix(start)) {
        // The last name may be followed by a remark, such as "and 3 more".
        let names = users.split(", ").filter_map(|user| user.split(' ').next()).map(str::to_owned).collect();
        let is_previous = users.contains(" (its update is still running");
        return Some(if is_previous { Condition::KeptForRollback(names) } else { Condition::UsedBy(names) });
    }
    match said {
        "already exists" => Some(Condition::Exists),
        _ if said.starts_with("has no version ") => Some(Condition::MissingVersion),
        _ if said.starts_with("is not down ") => Some(Condition::Online),
        _ if said.starts_with("is a cluster manager ") => Some(Condition::Manager),
        _ => None,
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
            assert_eq!(Obstacle::of(text), Some(Obstacle { kind, name: "x".to_owned(), condition }), "{text}");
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
            assert_eq!(Obstacle::of(text), None, "{text}");
        }
    }
}
