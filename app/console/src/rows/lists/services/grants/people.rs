//! Lists the people and runners who can read a secret, and those who could read it earlier.

use wardroom_api::Labeled;
use wardroom_api::v1::{Operator, OperatorRole, Secret, VersionState};
use wardroom_view::access::history::{self, TimeSpan};
use wardroom_view::access::{self, AccessReason};
use wardroom_view::{Capabilities, time};

use crate::model::Model;
use crate::widgets::{Text, dim, warning};

/// Somebody who can or could read a secret.
pub struct Person {
    pub name: String,
    /// Why this person has access, or when the access ended.
    pub reason: Text,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An operator who is a person.
    Named,
    Runner,
    /// Anyone who is an admin through their Unix account on a manager, such as root.
    Local,
    /// Somebody whose access has ended.
    Former,
}

/// Lists who can read the secret: people first, then runners, then local admins, then those who have lost access.
pub fn with_access_to(model: &Model, secret: &Secret) -> Vec<Person> {
    let view = &model.cluster;
    if !Capabilities::of(view).has_operators {
        return vec![local_person("root", "and everyone who can use Docker on a manager")];
    }
    let mut readers = access::readers(view, secret);
    readers.sort_by_key(|(operator, _)| operator.role() == OperatorRole::Runner);
    let mut people: Vec<Person> = readers.iter().map(|(operator, reason)| operator_person(operator, reason)).collect();
    people.push(local_person("local admins", access::describe_implicit_admins(view)));
    for reader in history::readers_during(view, secret, TimeSpan::since(secret.created_at_ms), model.now_ms) {
        if reader.is_former {
            let reason = former_access_note(model, secret, reader.span.until_ms);
            people.push(Person { name: reader.name, reason, kind: Kind::Former });
        }
    }
    people
}

fn local_person(name: &str, reason: &str) -> Person {
    Person { name: name.to_owned(), reason: dim(reason), kind: Kind::Local }
}

fn operator_person(operator: &Operator, reason: &AccessReason<'_>) -> Person {
    let kind = if operator.role() == OperatorRole::Runner { Kind::Runner } else { Kind::Named };
    Person { name: operator.name.clone(), reason: dim(access_reason(operator, reason)), kind }
}

/// Explains why the operator can read a secret.
fn access_reason(operator: &Operator, reason: &AccessReason<'_>) -> String {
    match reason {
        AccessReason::Role(OperatorRole::Admin) => "an admin".to_owned(),
        AccessReason::Role(role) => format!("{}, not limited by a team", role.label()),
        AccessReason::Team(team) => format!("in team {team}, which owns it"),
        AccessReason::Shared(services) if services.len() > 2 => {
            format!("in team {}, through {} services", operator.team, services.len())
        }
        AccessReason::Shared(services) => format!("in team {}, through {}", operator.team, services.join(", ")),
        AccessReason::Token => format!("a runner for {}", operator.secrets.join(" ")),
    }
}

/// Says when somebody's access ended, and whether the last value that they could read is still in use.
fn former_access_note(model: &Model, secret: &Secret, until_ms: i64) -> Text {
    let access_ended = format!("access ended {}", time::clock_or_day(model.now_ms, until_ms));
    if let Some(current) = secret.current_version()
        && secret.versions_with_value_of(current).any(|version| version.created_at_ms <= until_ms)
    {
        return dim(format!("{access_ended}; ")) + warning("could read the current value");
    }

    let readable_versions = secret.versions.iter().filter(|version| version.created_at_ms <= until_ms);
    let Some(newest) = readable_versions.max_by_key(|version| version.number) else { return dim(access_ended) };
    if newest.state() == VersionState::Destroyed {
        dim(format!("{access_ended}; could read v{}, which is destroyed", newest.number))
    } else {
        dim(format!("{access_ended}; could read v{}, which is not current", newest.number))
    }
}
