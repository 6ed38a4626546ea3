//! Lists the people and runners who can read a secret, and those who could read it earlier.

use wardroom_api::Word;
use wardroom_api::v1::{Operator, OperatorRole, Secret, VersionState};
use wardroom_view::access::history::{self, Span};
use wardroom_view::access::{self, Way};
use wardroom_view::{Capabilities, time};

use crate::model::Model;
use crate::widgets::{Text, dim, warning};

pub struct Person {
    pub name: String,
    pub reason: Text,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Named,
    Runner,
    /// Whoever has an account with enough rights on a manager.
    Local,
    /// The access has ended.
    Former,
}

/// People first, then runners, those who need no role, and those who have lost their access.
pub fn of(model: &Model, secret: &Secret) -> Vec<Person> {
    let view = &model.cluster;
    if !Capabilities::of(view).has_operators {
        return vec![local("root", "and everyone who can use Docker on a manager")];
    }
    let mut readers = access::readers(view, secret);
    readers.sort_by_key(|(operator, _)| operator.role() == OperatorRole::Runner);
    let mut people: Vec<Person> = readers.iter().map(|(it, way)| named(it, way)).collect();
    people.push(local("local admins", access::unnamed_admins(view)));
    for reader in history::readers(view, secret, Span::since(secret.created_at_ms), model.now_ms) {
        if reader.is_former {
            let reason = former_reason(model, secret, reader.time.until_ms);
            people.push(Person { name: reader.name, reason, kind: Kind::Former });
        }
    }
    people
}

fn local(name: &str, reason: &str) -> Person {
    Person { name: name.to_owned(), reason: dim(reason), kind: Kind::Local }
}

fn named(operator: &Operator, way: &Way<'_>) -> Person {
    let kind = if operator.role() == OperatorRole::Runner { Kind::Runner } else { Kind::Named };
    Person { name: operator.name.clone(), reason: dim(reason(operator, way)), kind }
}

fn reason(operator: &Operator, way: &Way<'_>) -> String {
    match way {
        Way::Role(OperatorRole::Admin) => "an admin".to_owned(),
        Way::Role(role) => format!("{}, not limited by a team", role.word()),
        Way::Team(team) => format!("in team {team}, which owns it"),
        Way::Shared(services) if services.len() > 2 => {
            format!("in team {}, through {} services", operator.team, services.len())
        }
        Way::Shared(services) => format!("in team {}, through {}", operator.team, services.join(", ")),
        Way::Token => format!("a runner for {}", operator.secrets.join(" ")),
    }
}

/// Says whether a value that somebody could read is still in use.
fn former_reason(model: &Model, secret: &Secret, until_ms: i64) -> Text {
    let ended = format!("access ended {}", time::clock_or_day(model.now_ms, until_ms));
    let mut same_value = secret.current_version().into_iter().flat_map(|it| secret.versions_with_value_of(it));
    if same_value.any(|version| version.created_at_ms <= until_ms) {
        return dim(format!("{ended}; ")) + warning("could read the current value");
    }
    let earlier = secret.versions.iter().filter(|version| version.created_at_ms <= until_ms);
    dim(match earlier.max_by_key(|version| version.number) {
        Some(last) if last.state() == VersionState::Destroyed => {
            format!("{ended}; could read v{}, which is destroyed", last.number)
        }
        Some(last) => format!("{ended}; could read v{}, which is not current", last.number),
        None => ended,
    })
}
