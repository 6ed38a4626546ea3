//! Describes the list of the teams, and what each can access.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::teams::owns;
use wardroom_api::v1::{Secret, Team};
use wardroom_commands::output::columns::team::{MEMBERS, NAME, NODES, PATTERNS, SERVICES};
use wardroom_view::order::Natural;
use wardroom_view::{access, format};

use crate::input::{char_key, ctrl};
use crate::model::gathered::Gathered;
use crate::model::{Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, ENTER, NO_KEY};
use crate::rows::details::{Details, labelled};
use crate::rows::{Cell, Description, Destination, Row, Table};
use crate::theme::sign;
use crate::widgets::{Column, Text, dim, good, plain, strong, warning};

pub static TEAMS: Description = Description {
    tabs: &[Tab::new(9, "Teams", ScreenId::Teams).noun("team").not_on_docker_swarm()],
    gather,
    select: |model, row| {
        row.team = team(model, row.key);
        row.name = row.team.map(|team| team.name.as_str());
    },
    details: |model, row| Some(details(&model.cluster, row.team?)),
    open: |_, row| Some(Destination::Filtered(ScreenId::People, format!("team=={}", row.key))),
    actions: &[
        Binding::new("open", ENTER, Action::Open).bar("its members").help("move or remove them there"),
        Binding::change("new", &[char_key('n')], OperationId::CreateTeam).bar("new").help("a team, from patterns"),
        Binding::change("add-member", &[char_key('a')], OperationId::AddMember)
            .bar("add a member")
            .help("limit a person or runner to this team"),
        Binding::change("edit", &[char_key('e')], OperationId::EditTeam).bar("edit").help("the names that it owns"),
        Binding::change("own-node", NO_KEY, OperationId::GiveNodeToTeam)
            .menu("give it a node")
            .help("a drained worker, where members may run anything"),
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveTeam)
            .bar("remove")
            .help("a team without members"),
    ],
    ..Description::new(table)
};

/// The most lines of the tree of a team.
const TREE_LINES: usize = 12;

fn gather(model: &Model, gathered: &mut Gathered) {
    let view = &model.cluster;
    for team in view.secrets.values().filter_map(|secret| access::owner(view, &secret.name)) {
        *gathered.secrets_of_team.entry(team.name.clone()).or_default() += 1;
    }
}

fn team<'a>(model: &'a Model, name: &str) -> Option<&'a Team> {
    access::teams(&model.cluster).iter().find(|team| team.name == name)
}

fn table(model: &Model) -> Table<'_> {
    let view = &model.cluster;
    let rows = || access::teams(view).iter().map(|team| Row::new(&team.name, &team.name)).collect();
    let cells = |name: &str| {
        let team = team(model, name)?;
        let secrets = model.gathered.secrets_of_team.get(name).copied().unwrap_or(0);
        let shared = |column| Cell::of(column, team, view);
        Some(vec![
            shared(&NAME),
            shared(&PATTERNS),
            shared(&MEMBERS).or_dash(),
            plain(format::number(secrets)).by_number(secrets),
            shared(&SERVICES),
            shared(&NODES).or_dash(),
        ])
    };
    let columns = [
        Column::new("TEAM"),
        Column::new("OWNS THE NAMES"),
        Column::new(MEMBERS.heading),
        Column::new("SECRETS"),
        Column::new(SERVICES.heading).optional(1),
        Column::new("OWN NODES").optional(2),
    ];
    Table::new(columns, rows, cells).by_name().or_empty("every operator can read every value: n creates a team")
}

fn details(view: &ClusterView, team: &Team) -> Details {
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
pub fn tree(view: &ClusterView, team: &Team) -> Vec<Text> {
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
