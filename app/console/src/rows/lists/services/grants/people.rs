//! Lists the people and runners who can read a secret, and those who could read it earlier.

use wardroom_api::Word;
use wardroom_api::v1::{Operator, OperatorRole, Secret, VersionState};
use wardroom_view::access::history::{self, Span};
use wardroom_view::access::{self, Way};
use wardroom_view::{keys, time};

use crate::model::Model;
use crate::widgets::{Text, dim, warning};

pub struct Person {
    pub name: String,
    pub reason: Text,
    /// Whether the access has ended.
    pub is_former: bool,
}

/// People first, then runners, those who need no role, and those who have lost their access.
pub fn of(model: &Model, secret: &Secret) -> Vec<Person> {
    let view = &model.cluster;
    let current = |name: &str, reason: String| Person { name: name.to_owned(), reason: dim(reason), is_former: false };
    if keys::is_docker_swarm(view) {
        return vec![current("root", "and everyone who can use Docker on a manager".to_owned())];
    }
    let mut readers = access::readers(view, secret);
    readers.sort_by_key(|(operator, _)| operator.role() == OperatorRole::Runner);
    let mut people: Vec<Person> = readers.iter().map(|(it, way)| current(&it.name, reason(it, way))).collect();
    people.push(current("local admins", access::unnamed_admins(view).to_owned()));
    for reader in history::readers(view, secret, Span::since(secret.created_at_ms), model.now_ms) {
        if reader.is_former {
            let reason = former_reason(model, secret, reader.time.until_ms);
            people.push(Person { name: reader.name, reason, is_former: true });
        }
    }
    people
}

fn reason(operator: &Operator, way: &Way<'_>) -> String {
    match way {
        Way::Role(OperatorRole::Admin) => "an admin".to_owned(),
        Way::Role(role) => format!("{}, not limited by a team", role.word()),
        Way::Team(team) => format!("in team {team}, which owns it"),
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
