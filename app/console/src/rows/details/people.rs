//! Lists the facts about a person, a runner or a team: what it can reach, and what it did last.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::teams::owns;
use wardroom_api::v1::{AuditRecord, Operator, OperatorRole, Secret, Team};
use wardroom_view::order::Natural;
use wardroom_view::{access, format, history, members, time};

use super::{Details, labelled};
use crate::model::Model;
use crate::rows::lists::access::people;
use crate::rows::lists::monitoring::audit;
use crate::theme::sign;
use crate::widgets::{Text, dim, good, plain, strong, warning};

const LATEST: usize = 5;
/// The most lines of the tree of a team.
const TREE_LINES: usize = 12;

/// What the role allows, and what it does not.
fn reach(model: &Model, operator: &Operator) -> (String, &'static str) {
    let secrets = format::count(model.cluster.secret_count(), "secret");
    let services = format::count(model.cluster.services.len(), "service");
    let team = &operator.team;
    match operator.role() {
        OperatorRole::Runner if !team.is_empty() => (
            format!("get those values of team {team} that match {}", operator.secrets.join(", ")),
            "see or change anything else",
        ),
        OperatorRole::Operator if !team.is_empty() => (
            format!("change what team {team} owns, and so read the values of its services"),
            "change or read what others own; change nodes, keys, people or sources",
        ),
        OperatorRole::Viewer if !team.is_empty() => (
            format!("see names, states and audit records, and the configs and variables of team {team}"),
            "change anything, or read values or the output of tasks",
        ),
        OperatorRole::Runner => (
            format!("get the values of {}, for a program that it runs", operator.secrets.join(", ")),
            "see or change anything else",
        ),
        OperatorRole::Operator => (
            format!("change {secrets} and {services}, and so read any value through a service"),
            "change nodes, keys, people or sources, or make a backup",
        ),
        OperatorRole::Admin => ("change everything, and read any value through a service or a backup".to_owned(), ""),
        OperatorRole::Viewer | OperatorRole::Unspecified => (
            "see names, states, configs and audit records".to_owned(),
            "change anything, or read values or the output of tasks",
        ),
    }
}

pub fn details(model: &Model, operator: &Operator) -> Details {
    let (can, cannot) = reach(model, operator);
    let added =
        format!("{} by {}", time::date(operator.created_at_ms), history::who(&model.cluster, &operator.created_by));
    let claims = operator.identity.iter().flat_map(|identity| &identity.claims);
    let team = access::team_of(&model.cluster, operator).filter(|_| operator.role() == OperatorRole::Operator);
    let mut facts = vec![("can", plain(can))];
    facts.extend(labelled("reaches", team.map(|team| tree(&model.cluster, team)).unwrap_or_default()));
    facts.extend([
        ("cannot", plain(cannot)),
        ("comes with", plain(members::comes_in_with(operator))),
        ("claims", plain(claims.map(|(name, pattern)| format!("{name}={pattern}")).collect::<Vec<_>>().join(" "))),
        (if people::since_ms(model, operator) < operator.created_at_ms { "renewed" } else { "added" }, plain(added)),
        ("access ends", people::access_ends(model, operator)),
    ]);
    let actor = people::actor(operator);
    let since_ms = people::since_ms(model, operator);
    let own = model.records().rev().take_while(|record| record.at_ms >= since_ms);
    let line = |record: &AuditRecord| {
        dim(format!("{}  ", time::day_and_minute(record.at_ms))) + audit::sentence(model, record)
    };
    facts.extend(labelled("latest", own.filter(|record| record.actor == actor).take(LATEST).map(line)));
    facts.push(("sha256", dim(&operator.certificate_fingerprint)));
    Details::new(format!("{}, {}", operator.name, members::operator_role(operator)), facts)
}

pub fn team(view: &ClusterView, team: &Team) -> Details {
    let or_none = |names: Vec<&str>, none: &str| if names.is_empty() { dim(none) } else { plain(names.join(", ")) };
    let mut facts = vec![
        ("patterns", plain(team.patterns.join(" "))),
        ("members", or_none(access::members(view, team), "none yet")),
    ];
    facts.extend(labelled("reaches", tree(view, team)));
    facts.push(("own nodes", or_none(access::nodes(view, team), "none: members run only plain containers")));
    Details::new(format!("Team {}", team.name), facts)
}

/// Each service of the team with its secrets, then the team's secrets that none of them reads.
fn tree(view: &ClusterView, team: &Team) -> Vec<Text> {
    let secrets_of = |ids: Vec<&str>| ids.into_iter().filter_map(|id| view.secrets.get(id)).collect::<Vec<_>>();
    let services = access::services(view, team).into_iter();
    let mut groups: Vec<(&str, Vec<&Secret>)> =
        services.map(|service| (format::service_name(service), secrets_of(access::granted(service)))).collect();
    let read: BTreeSet<&str> = groups.iter().flat_map(|(_, secrets)| secrets).map(|it| it.id.as_str()).collect();
    let unread = view.secrets.values().filter(|it| owns(&team.patterns, &it.name) && !read.contains(it.id.as_str()));
    let unread: Vec<&Secret> = unread.collect();
    if !unread.is_empty() {
        groups.push(("no service", unread));
    }
    let all: usize = groups.iter().map(|(_, secrets)| secrets.len().max(1)).sum();
    let service_width = groups.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let secret_width = groups.iter().flat_map(|(_, secrets)| secrets).map(|it| it.name.len()).max().unwrap_or(0);
    let mut lines = Vec::new();
    for (service, mut secrets) in groups {
        secrets.sort_by_key(|secret| Natural(&secret.name));
        let root = strong(service) + dim(format!(" {}", "─".repeat(service_width - service.len())));
        if secrets.is_empty() {
            lines.push(root.clone() + dim("─── no secret"));
        }
        for (at, secret) in secrets.iter().enumerate().take(TREE_LINES) {
            let indent = || dim(" ".repeat(service_width + 2));
            let stem = match (at == 0, at + 1 == secrets.len()) {
                (true, true) => root.clone() + dim("─── "),
                (true, false) => root.clone() + dim("─┬─ "),
                (false, false) => indent() + dim(sign::BRANCH),
                (false, true) => indent() + dim(sign::LAST_BRANCH),
            };
            let rights = if owns(&team.patterns, &secret.name) {
                good(sign::GOOD) + plain(" read and change")
            } else {
                warning(sign::GOOD) + plain(" read") + dim(", shared by an admin")
            };
            lines.push(stem + plain(format!("{:<secret_width$}  ", secret.name)) + rights);
        }
    }
    lines.truncate(TREE_LINES);
    match all - lines.len() {
        0 if lines.is_empty() => lines.push(dim("nothing yet: no name matches")),
        0 => {}
        more => lines.push(dim(format!("and {} more", format::number(more)))),
    }
    lines
}
