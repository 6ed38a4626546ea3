//! Describes the teams, which appear as group headings in the list of people. Also draws the access tree, which shows a
//! team's services and the secrets of each.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::teams::owns;
use wardroom_api::v1::{OperatorRole, Service, Team};
use wardroom_view::order::Natural;
use wardroom_view::{access, format};

use super::people;
use crate::input::{char_key, ctrl};
use crate::model::screen_cache::{OwnedSecrets, ScreenCache};
use crate::model::size::{WIDE, WIDEST};
use crate::model::{ListId, Model, ScreenId, Tab, group_name};
use crate::operations::OperationId;
use crate::rows::binding::{Binding, NO_KEY};
use crate::rows::details::{Details, Properties, labelled};
use crate::rows::{Cell, Description, Selection, cells};
use crate::theme::symbol;
use crate::widgets::{Text, dim, good, line, plain, strong, warning};

pub static TEAMS: Description = Description {
    tabs: &[Tab::new(9, "Teams", ScreenId::People).noun("team").part(ListId::Teams)],
    select: |model, row| {
        row.team = find_team(model, row.key);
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
        Binding::change("own-node", NO_KEY, OperationId::AssignNodeToTeam)
            .menu("assign a node")
            .help("dedicate a drained worker; members may run anything"),
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveTeam)
            .bar("remove")
            .help("remove a team that has no members"),
    ],
    ..Description::new(people::table)
};

/// The access tree names a team's unused secrets only if there are at most this many. Otherwise it shows their number.
const UNUSED_NAMES_MAX: usize = 5;
/// With more services or longer names than these, the access tree counts the services by stack.
const NAMED_SERVICES_MAX: usize = 8;
const NAME_WIDTH_MAX: usize = 20;
/// The lines of the screen that the access tree leaves to the frame and to the other properties.
const OTHER_LINES: usize = 20;

/// Counts the secrets that each team owns, and stores the result in the screen cache.
pub fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    for team in access::teams(&model.cluster) {
        let owned = screen_cache.secrets_of_team.entry(team.name.clone()).or_default();
        count_owned_secrets(model, team, owned);
    }
}

/// Counts the team's secrets into `owned`. Secrets that are granted to none of the team's services are also counted as
/// unused, and the names of the first few are kept.
fn count_owned_secrets(model: &Model, team: &Team, owned: &mut OwnedSecrets) {
    let view = &model.cluster;
    let granted_ids: BTreeSet<&str> =
        access::team_services(view, team).into_iter().flat_map(access::granted_secret_ids).collect();
    for id in model.secrets.matching(&team.patterns) {
        owned.count += 1;
        if granted_ids.contains(id.as_str()) {
            continue;
        }
        owned.unused_count += 1;
        if owned.unused_count <= UNUSED_NAMES_MAX
            && let Some(secret) = view.secrets.get(id)
        {
            owned.unused_names.push(secret.name.clone());
        }
    }
}

/// Returns how many secrets the team owns, as [`gather`] has counted them.
pub fn owned_secret_count(screen_cache: &ScreenCache, team: &Team) -> usize {
    screen_cache.secrets_of_team.get(&team.name).map_or_default(|owned| owned.count)
}

/// Finds the team that has this row key.
pub fn find_team<'a>(model: &'a Model, key: &str) -> Option<&'a Team> {
    let name = group_name(key)?;
    access::teams(&model.cluster).iter().find(|team| team.name == name)
}

pub fn team_cells(model: &Model, team: &Team) -> Vec<Cell> {
    let secrets = format::count(owned_secret_count(&model.screen_cache, team), "secret");
    let services = format::count(access::team_services(&model.cluster, team).len(), "service");
    cells![strong(format!("Team {}", team.name)), dim(format!("owns {secrets}, {services}"))]
}

fn details(model: &Model, team: &Team) -> Details {
    let view = &model.cluster;
    let members = names_or(&access::team_members(view, team), "none yet");
    let nodes =
        names_or(&access::team_hostnames(view, team), "none: members can run containers only without host access");
    let mut properties = vec![("patterns", plain(team.patterns.join(" "))), ("members", members)];
    properties.extend(access_properties(model, AccessScope::Team(team)));
    properties.push(("own nodes", nodes));
    Details::new(format!("Team {}", team.name), properties)
}

/// Lists the names, or shows the placeholder if there are none.
fn names_or(names: &[&str], placeholder: &str) -> Text {
    if names.is_empty() { dim(placeholder) } else { plain(names.join(", ")) }
}

/// One branch of the access tree: a service with the secrets that it reads.
struct Branch<'a> {
    /// The name of the service. The branch that collects the team's unused secrets is labelled `no service`.
    label: &'a str,
    leaves: Vec<Leaf<'a>>,
}

enum Leaf<'a> {
    Secret(&'a str),
    /// A line in a tree of secrets that gives only the number of secrets that are too many to list by name.
    Count(usize),
}

/// The services and secrets that an operator or a team can read and change.
#[derive(Clone, Copy)]
pub enum AccessScope<'a> {
    Everything,
    Team(&'a Team),
}

impl<'a> AccessScope<'a> {
    /// Returns what the selected operator or team can read and change. Returns `None` for viewers and runners, because
    /// they cannot change any service.
    pub fn of_selection(model: &'a Model, row: &Selection<'a>) -> Option<Self> {
        let Some(operator) = row.operator else { return row.team.map(Self::Team) };
        match (operator.role(), access::team_of(&model.cluster, operator)) {
            (OperatorRole::Operator, Some(team)) => Some(Self::Team(team)),
            (OperatorRole::Operator | OperatorRole::Admin, _) => Some(Self::Everything),
            _ => None,
        }
    }

    /// A team can only read a secret that it does not own.
    fn only_reads(self, secret_name: &str) -> bool {
        matches!(self, Self::Team(team) if !owns(&team.patterns, secret_name))
    }
}

/// Returns the tree of accessible services and secrets as a property for the details pane. On a very wide screen the
/// result is empty, because the tree is drawn beside the details there.
pub fn access_properties(model: &Model, scope: AccessScope<'_>) -> Properties<'static> {
    if model.size.width >= WIDEST {
        return Vec::new();
    }
    let list_height = model.list(ListId::People).map_or_default(|list| list.keys.len());
    let height = usize::from(model.size.height);
    let max_lines = height.saturating_sub(list_height + OTHER_LINES).max(height / 4).max(4);
    labelled("access", access_tree(model, scope, max_lines))
}

/// Draws a tree of the services in `scope` and their secrets, using at most `max_lines` lines for them. Further lines
/// may follow, for a team's unused secrets and for the number of omitted services.
pub fn access_tree(model: &Model, scope: AccessScope<'_>, max_lines: usize) -> Vec<Text> {
    let mut services = match scope {
        AccessScope::Everything => model.cluster.services.values().collect(),
        AccessScope::Team(team) => access::team_services(&model.cluster, team),
    };
    services.sort_by_key(|service| Natural(format::service_name(service)));

    let has_long_name = services.iter().any(|service| format::service_name(service).len() > NAME_WIDTH_MAX);
    if (services.len() > NAMED_SERVICES_MAX || has_long_name)
        && services.iter().any(|service| format::stack_name(service).is_some())
    {
        return stack_lines(model, &services, scope, max_lines);
    }

    let mut branches = Vec::new();
    let mut free_lines = max_lines;
    for service in &services {
        if free_lines == 0 {
            break;
        }
        let branch = service_branch(&model.cluster, service, free_lines);
        // A service without secrets still takes one line.
        free_lines = free_lines.saturating_sub(branch.leaves.len().max(1));
        branches.push(branch);
    }
    let omitted_services = services.len() - branches.len();
    if let AccessScope::Team(team) = scope
        && let Some(branch) = unused_branch(model, team)
    {
        branches.push(branch);
    }

    let mut lines = branch_lines(&branches, scope);
    if omitted_services > 0 {
        lines.push(dim(format!("and {}", format::count(omitted_services, "more service"))));
    }
    if lines.is_empty() {
        lines.push(dim("nothing yet"));
    }
    lines
}

/// Counts the services and their secrets by stack, for a scope with too many services to name. As many
/// stacks as fit also list their secrets.
fn stack_lines(model: &Model, services: &[&Service], scope: AccessScope<'_>, max_lines: usize) -> Vec<Text> {
    let mut stacks: BTreeMap<&str, Vec<&Service>> = BTreeMap::new();
    for service in services {
        stacks.entry(format::stack_name(service).unwrap_or("no stack")).or_default().push(service);
    }
    let name_width = stacks.keys().take(max_lines).map(|name| name.len()).max().unwrap_or(0);

    let mut free_lines = max_lines.saturating_sub(stacks.len());
    let mut lines = Vec::new();
    for (name, services) in stacks.iter().take(max_lines) {
        let ids: BTreeSet<&str> = services.iter().copied().flat_map(access::granted_secret_ids).collect();
        let counts = format!("{}, {}", format::count(services.len(), "service"), format::count(ids.len(), "secret"));
        let secrets = ids.iter().filter_map(|id| model.cluster.secrets.get(*id));
        let shared = match secrets.filter(|secret| scope.only_reads(&secret.name)).count() {
            0 => Text::default(),
            count => warning(format!(", {} shared", format::number(count))),
        };
        lines
            .push(strong(*name) + line(format!(" {}─ ", "─".repeat(name_width - name.len()))) + plain(counts) + shared);
        if ids.len() <= free_lines && model.size.width >= WIDE {
            lines.extend(secret_lines(model, services, &ids, scope));
        }
        free_lines = free_lines.saturating_sub(ids.len());
    }
    if stacks.len() > max_lines {
        lines.push(dim(format!("and {}", format::count(stacks.len() - max_lines, "more stack"))));
    }
    lines
}

/// Lists the secrets of one stack's services, each with what `scope` allows and with the services that read it.
fn secret_lines(model: &Model, services: &[&Service], ids: &BTreeSet<&str>, scope: AccessScope<'_>) -> Vec<Text> {
    let stack = format::stack_name(services[0]);
    let mut secrets: Vec<_> = ids.iter().filter_map(|id| model.cluster.secrets.get(*id)).collect();
    secrets.sort_by_key(|secret| Natural(format::strip_stack_prefix(stack, &secret.name)));
    let name_width = secrets.iter().map(|secret| format::strip_stack_prefix(stack, &secret.name).len()).max();

    let mut lines = Vec::new();
    for (index, secret) in secrets.iter().enumerate() {
        let branch = line(if index + 1 == secrets.len() { symbol::LAST_BRANCH } else { symbol::BRANCH });
        let name = plain(format::strip_stack_prefix(stack, &secret.name)).padded(name_width.unwrap_or(0) + 2);
        let readers = services.iter().filter(|service| access::granted_secret_ids(service).contains(&&*secret.id));
        let readers =
            Vec::from_iter(readers.map(|service| format::strip_stack_prefix(stack, format::service_name(service))));
        let names = if model.size.width >= WIDEST { format!(": {}", readers.join(", ")) } else { String::new() };
        let readers = dim(format!("   {}{names}", format::count(readers.len(), "service")));
        lines.push(branch + name + rights_text(scope, &secret.name) + readers);
    }
    lines
}

/// Builds the branch of a service. If its secrets do not fit into `max_lines`, the last line counts the others.
fn service_branch<'a>(view: &'a ClusterView, service: &'a Service, max_lines: usize) -> Branch<'a> {
    let secrets = access::granted_secret_ids(service).into_iter().filter_map(|id| view.secrets.get(id));
    let mut names: Vec<&str> = secrets.map(|secret| secret.name.as_str()).collect();
    names.sort_by_key(|name| Natural(*name));

    let listed_count = if names.len() > max_lines { max_lines - 1 } else { names.len() };
    let mut leaves: Vec<Leaf<'_>> = names[..listed_count].iter().map(|name| Leaf::Secret(name)).collect();
    if listed_count < names.len() {
        leaves.push(Leaf::Count(names.len() - listed_count));
    }
    Branch { label: format::service_name(service), leaves }
}

/// Builds the branch of the team's secrets that none of its services reads, if there are any.
fn unused_branch<'a>(model: &'a Model, team: &Team) -> Option<Branch<'a>> {
    let owned = model.screen_cache.secrets_of_team.get(&team.name)?;
    let leaves = match owned.unused_count {
        0 => return None,
        1..=UNUSED_NAMES_MAX => {
            let mut names: Vec<&str> = owned.unused_names.iter().map(String::as_str).collect();
            names.sort_by_key(|name| Natural(*name));
            names.into_iter().map(Leaf::Secret).collect()
        }
        count => vec![Leaf::Count(count)],
    };
    Some(Branch { label: "no service", leaves })
}

/// Draws a tree of services and their secrets, with a line for each secret and three columns: the service, the secret,
/// and whether `scope` allows changing it or only reading it.
fn branch_lines(branches: &[Branch<'_>], scope: AccessScope<'_>) -> Vec<Text> {
    let label_width = branches.iter().map(|branch| branch.label.len()).max().unwrap_or(0);
    let name_width = branches.iter().flat_map(|branch| &branch.leaves).map(name_length).max().unwrap_or(0);
    let indent = " ".repeat(label_width + 2);

    let mut lines = Vec::new();
    for Branch { label, leaves } in branches {
        let rule_to_tree = "─".repeat(label_width - label.len());
        let root = strong(*label) + line(format!(" {rule_to_tree}"));
        if leaves.is_empty() {
            lines.push(root.clone() + line("─── ") + dim("no secret"));
        }
        for (index, leaf) in leaves.iter().enumerate() {
            let is_first = index == 0;
            let is_last = index + 1 == leaves.len();
            let stem = if is_first {
                root.clone() + line(if is_last { "─── " } else { "─┬─ " })
            } else {
                plain(&indent) + line(if is_last { symbol::LAST_BRANCH } else { symbol::BRANCH })
            };
            let text = match leaf {
                Leaf::Secret(name) => plain(format!("{name:<name_width$}  ")) + rights_text(scope, name),
                Leaf::Count(count) => dim(format::count(*count, if is_first { "secret" } else { "more secret" })),
            };
            lines.push(stem + text);
        }
    }
    lines
}

fn name_length(leaf: &Leaf<'_>) -> usize {
    match leaf {
        Leaf::Secret(name) => name.len(),
        Leaf::Count(_) => 0,
    }
}

fn rights_text(scope: AccessScope<'_>, secret_name: &str) -> Text {
    if scope.only_reads(secret_name) {
        warning(symbol::GOOD) + plain(" read") + dim(", shared by an admin")
    } else {
        good(symbol::GOOD) + dim(" read and change")
    }
}
