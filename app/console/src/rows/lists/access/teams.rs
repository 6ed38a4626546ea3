//! Describes the teams, whose rows head the groups of the list of people, and what each can access.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::teams::owns;
use wardroom_api::v1::{OperatorRole, Service, Team};
use wardroom_view::order::Natural;
use wardroom_view::{access, format};

use super::people;
use crate::input::{char_key, ctrl};
use crate::model::screen_cache::ScreenCache;
use crate::model::size::WIDEST;
use crate::model::{ListId, Model, ScreenId, Tab, group_name};
use crate::operations::OperationId;
use crate::rows::binding::{Binding, NO_KEY};
use crate::rows::details::{Details, Facts, labelled};
use crate::rows::{Cell, Description, Selection, cells};
use crate::theme::symbol;
use crate::widgets::{Text, dim, good, line, plain, strong, warning};

pub static TEAMS: Description = Description {
    tabs: &[Tab::new(9, "Teams", ScreenId::People).noun("team").part(ListId::Teams)],
    select: |model, row| {
        row.team = of_key(model, row.key);
        row.name = row.team.map(|team| team.name.as_str());
    },
    details: |model, row| Some(details(model, row.team?)),
    actions: &[
        Binding::change("new", &[char_key('n'), char_key('+')], OperationId::CreateTeam)
            .bar("new team")
            .help("restrict people to their team's resources"),
        Binding::change("add-member", &[char_key('a')], OperationId::AddMember)
            .bar("add a member")
            .help("limit a person or runner to this team"),
        Binding::change("edit", &[char_key('e')], OperationId::EditTeam)
            .bar("edit")
            .help("change which names the team owns"),
        Binding::change("own-node", NO_KEY, OperationId::GiveNodeToTeam)
            .menu("assign a node")
            .help("dedicate a drained worker; members may run anything"),
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveTeam)
            .bar("remove")
            .help("remove a team that has no members"),
    ],
    ..Description::new(people::table)
};

/// Up to this number, the tree lists the secrets that no service reads. More are only counted.
const UNREAD_LISTED: usize = 5;

pub fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let view = &model.cluster;
    for team in access::teams(view) {
        let read: BTreeSet<&str> = access::services(view, team).into_iter().flat_map(access::granted).collect();
        let owned = screen_cache.secrets_of_team.entry(team.name.clone()).or_default();
        for id in model.secrets.matching(&team.patterns) {
            owned.count += 1;
            if !read.contains(id.as_str()) {
                owned.unread_count += 1;
                if owned.unread_count <= UNREAD_LISTED {
                    owned.unread_names.extend(view.secrets.get(id).map(|secret| secret.name.clone()));
                }
            }
        }
    }
}

pub fn of_key<'a>(model: &'a Model, key: &str) -> Option<&'a Team> {
    let name = group_name(key)?;
    access::teams(&model.cluster).iter().find(|team| team.name == name)
}

pub fn cells(model: &Model, team: &Team) -> Vec<Cell> {
    let secrets = model.screen_cache.secrets_of_team.get(&team.name).map_or(0, |owned| owned.count);
    let services = access::services(&model.cluster, team).len();
    let counts = format!("{} and {}", format::count(secrets, "secret"), format::count(services, "service"));
    cells![strong(format!("Team {}", team.name)), dim(format!("owns {counts}: {}", team.patterns.join(", ")))]
}

fn details(model: &Model, team: &Team) -> Details {
    let view = &model.cluster;
    let or_none = |names: Vec<&str>, none: &str| if names.is_empty() { dim(none) } else { plain(names.join(", ")) };
    let mut facts = vec![
        ("patterns", plain(team.patterns.join(" "))),
        ("members", or_none(access::members(view, team), "none yet")),
    ];
    facts.extend(access_facts(model, Reach::Team(team)));
    facts.push((
        "own nodes",
        or_none(access::nodes(view, team), "none: members can run containers only without host access"),
    ));
    Details::new(format!("Team {}", team.name), facts)
}

/// A service, or `no service`, with what hangs below it in the tree.
struct Branch<'a> {
    root: &'a str,
    leaves: Vec<Leaf<'a>>,
}

enum Leaf<'a> {
    Secret(&'a str),
    /// So many secrets, which are not listed.
    Count(usize),
}

/// What somebody can read and change.
#[derive(Clone, Copy)]
pub enum Reach<'a> {
    Everything,
    Team(&'a Team),
}

impl<'a> Reach<'a> {
    /// `None` for a viewer or a runner, who can change no service.
    pub fn of(model: &'a Model, row: &Selection<'a>) -> Option<Self> {
        let Some(operator) = row.operator else { return row.team.map(Self::Team) };
        match (operator.role(), access::team_of(&model.cluster, operator)) {
            (OperatorRole::Operator, Some(team)) => Some(Self::Team(team)),
            (OperatorRole::Operator | OperatorRole::Admin, _) => Some(Self::Everything),
            _ => None,
        }
    }
}

/// The tree as one of the facts about a row. A wide screen draws it beside them.
pub fn access_facts(model: &Model, reach: Reach<'_>) -> Facts<'static> {
    if model.size.width >= WIDEST {
        return Vec::new();
    }
    // The other facts need the rest of the screen.
    labelled("access", tree(model, reach, usize::from(model.size.height / 5).max(4)))
}

/// Each service with its secrets on at most `lines_max` lines, then the team's secrets that none of them reads.
pub fn tree(model: &Model, reach: Reach<'_>, lines_max: usize) -> Vec<Text> {
    let mut services = match reach {
        Reach::Everything => model.cluster.services.values().collect(),
        Reach::Team(team) => access::services(&model.cluster, team),
    };
    services.sort_by_key(|service| Natural(format::service_name(service)));
    let mut branches = Vec::new();
    let mut room = lines_max;
    for service in &services {
        if room == 0 {
            break;
        }
        let branch = service_branch(&model.cluster, service, room);
        room = room.saturating_sub(branch.leaves.len().max(1));
        branches.push(branch);
    }
    let left_out = services.len() - branches.len();
    if let Reach::Team(team) = reach {
        branches.extend(unread_branch(model, team));
    }
    let mut lines = branch_lines(&branches, reach);
    if left_out > 0 {
        lines.push(dim(format!("and {}", format::count(left_out, "more service"))));
    }
    if lines.is_empty() {
        lines.push(dim("nothing yet"));
    }
    lines
}

fn service_branch<'a>(view: &'a ClusterView, service: &'a Service, room: usize) -> Branch<'a> {
    let secrets = access::granted(service).into_iter().filter_map(|id| view.secrets.get(id));
    let mut names: Vec<&str> = secrets.map(|secret| secret.name.as_str()).collect();
    names.sort_by_key(|name| Natural(*name));
    let listed = if names.len() > room { room - 1 } else { names.len() };
    let mut leaves: Vec<Leaf<'_>> = names[..listed].iter().map(|name| Leaf::Secret(name)).collect();
    if listed < names.len() {
        leaves.push(Leaf::Count(names.len() - listed));
    }
    Branch { root: format::service_name(service), leaves }
}

fn unread_branch<'a>(model: &'a Model, team: &Team) -> Option<Branch<'a>> {
    let owned = model.screen_cache.secrets_of_team.get(&team.name)?;
    let leaves = match owned.unread_count {
        0 => return None,
        1..=UNREAD_LISTED => {
            let mut names: Vec<&str> = owned.unread_names.iter().map(String::as_str).collect();
            names.sort_by_key(|name| Natural(*name));
            names.into_iter().map(Leaf::Secret).collect()
        }
        count => vec![Leaf::Count(count)],
    };
    Some(Branch { root: "no service", leaves })
}

fn branch_lines(branches: &[Branch<'_>], reach: Reach<'_>) -> Vec<Text> {
    let root_width = branches.iter().map(|branch| branch.root.len()).max().unwrap_or(0);
    let width_of = |leaf: &Leaf<'_>| if let Leaf::Secret(name) = leaf { name.len() } else { 0 };
    let name_width = branches.iter().flat_map(|branch| &branch.leaves).map(width_of).max().unwrap_or(0);
    let mut lines = Vec::new();
    for Branch { root, leaves } in branches {
        let root = strong(*root) + line(format!(" {}", "─".repeat(root_width - root.len())));
        if leaves.is_empty() {
            lines.push(root.clone() + line("─── ") + dim("no secret"));
        }
        for (at, leaf) in leaves.iter().enumerate() {
            let indent = || plain(" ".repeat(root_width + 2));
            let stem = match (at == 0, at + 1 == leaves.len()) {
                (true, true) => root.clone() + line("─── "),
                (true, false) => root.clone() + line("─┬─ "),
                (false, false) => indent() + line(symbol::BRANCH),
                (false, true) => indent() + line(symbol::LAST_BRANCH),
            };
            let text = match leaf {
                Leaf::Secret(name) => plain(format!("{name:<name_width$}  ")) + rights(reach, name),
                Leaf::Count(count) => dim(format::count(*count, if at == 0 { "secret" } else { "more secret" })),
            };
            lines.push(stem + text);
        }
    }
    lines
}

fn rights(reach: Reach<'_>, secret: &str) -> Text {
    match reach {
        Reach::Team(team) if !owns(&team.patterns, secret) => {
            warning(symbol::GOOD) + plain(" read") + dim(", shared by an admin")
        }
        _ => good(symbol::GOOD) + dim(" read and change"),
    }
}
