//! Decides who can read a value, and by which way. For teams, managers enforce the same rule,
//! `wardroom_api::teams::access`.

pub mod history;

use std::collections::BTreeSet;

use wardroom_api::teams::{NODE_LABEL, TeamAccess, access, owns};
use wardroom_api::v1::{Node, Operator, OperatorRole, Secret, Service, Team, UpdateState};
use wardroom_api::{CONFIG, ClusterView, SOURCE, patterns};

use crate::format::service_name;
use crate::order::Natural;

/// How an operator can get a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Way<'a> {
    /// No team limits the operator.
    Role(OperatorRole),
    Team(&'a str),
    /// An admin has granted it to these services of the operator's team.
    Shared(Vec<&'a str>),
    Token,
}

impl Way<'_> {
    pub fn rights(&self, operator: &Operator) -> &'static str {
        match (self, operator.role()) {
            (Self::Role(_) | Self::Team(_), OperatorRole::Operator | OperatorRole::Admin) => "read and change",
            _ => "read",
        }
    }

    pub fn reason(&self) -> String {
        match self {
            Self::Role(OperatorRole::Admin) => "admins can access everything".to_owned(),
            Self::Role(_) => "not limited by a team".to_owned(),
            Self::Team(team) => format!("team {team} owns it"),
            Self::Shared(services) => format!("shared through service {}", services.join(", ")),
            Self::Token => "the runner's token allows it".to_owned(),
        }
    }
}

pub fn teams(view: &ClusterView) -> &[Team] {
    view.teams.as_ref().map_or(&[], |all| &all.teams)
}

pub fn team_of<'a>(view: &'a ClusterView, operator: &Operator) -> Option<&'a Team> {
    teams(view).iter().find(|team| team.name == operator.team)
}

/// The team that owns the secret, config or service with that name.
pub fn owner<'a>(view: &'a ClusterView, name: &str) -> Option<&'a Team> {
    teams(view).iter().find(|team| owns(&team.patterns, name))
}

/// Sorted by name.
pub fn members<'a>(view: &'a ClusterView, team: &Team) -> Vec<&'a str> {
    let members = view.operators.values().filter(|operator| operator.team == team.name);
    sorted(members.map(|operator| operator.name.as_str()))
}

/// The hostnames of the team's own nodes, sorted.
pub fn nodes<'a>(view: &'a ClusterView, team: &Team) -> Vec<&'a str> {
    let is_own = |node: &&Node| node.labels.get(NODE_LABEL) == Some(&team.name);
    sorted(view.nodes.values().filter(is_own).map(|node| node.hostname.as_str()))
}

/// Sorted by name.
pub fn services<'a>(view: &'a ClusterView, team: &Team) -> Vec<&'a Service> {
    let mut own: Vec<&Service> = view.services.values().filter(|it| owns(&team.patterns, service_name(it))).collect();
    own.sort_by_key(|service| Natural(service_name(service)));
    own
}

fn sorted<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut names: Vec<&str> = names.collect();
    names.sort_unstable_by_key(|name| Natural(*name));
    names.dedup();
    names
}

/// The ids of the secrets that a service's tasks may have. Until an update has ended, some tasks have the earlier ones.
pub fn granted(service: &Service) -> Vec<&str> {
    let state = service.update_status.as_ref().map(wardroom_api::v1::UpdateStatus::state);
    let has_ended = matches!(state, None | Some(UpdateState::Completed | UpdateState::RollbackCompleted));
    let specs = service.spec.iter().chain(service.previous_spec.iter().filter(|_| !has_ended));
    sorted(specs.flat_map(|spec| &spec.grants).map(|grant| grant.secret_id.as_str()))
}

/// What one operator can read.
pub struct Reach<'a> {
    operator: &'a Operator,
    team: Option<&'a Team>,
    /// The id of each granted secret, with the name of the service. Sorted, and empty without a team.
    granted: Vec<(&'a str, &'a str)>,
}

impl<'a> Reach<'a> {
    pub fn of(view: &'a ClusterView, operator: &'a Operator) -> Self {
        Self::with_teams(view, operator, teams(view))
    }

    fn with_teams(view: &'a ClusterView, operator: &'a Operator, teams: &'a [Team]) -> Self {
        let team = teams.iter().find(|team| team.name == operator.team);
        let mut grants = Vec::new();
        if team.is_some() {
            for service in view.services.values() {
                grants.extend(granted(service).into_iter().map(|secret| (secret, service_name(service))));
            }
        }
        grants.sort_unstable();
        Self { operator, team, granted: grants }
    }

    /// `None` if the operator cannot read the secret's values.
    pub fn way(&self, secret: &Secret) -> Option<Way<'a>> {
        let team = match by_role(self.operator.role(), self.team, &self.operator.secrets, &secret.name) {
            ByRole::Decided(way) => return way,
            ByRole::LikeTeam(team) => team,
        };
        let from = self.granted.partition_point(|(id, _)| *id < secret.id.as_str());
        let grants = self.granted[from..].iter().take_while(|(id, _)| *id == secret.id);
        match access(&team.patterns, &secret.name, grants.map(|(_, service)| *service))? {
            TeamAccess::Owned => Some(Way::Team(&team.name)),
            TeamAccess::Shared(services) => Some(Way::Shared(services)),
        }
    }
}

/// The names of the view's secrets and configs that `operator` could read if the cluster had these `teams`. Neither has
/// to be in the view, so a plan can compare the access before and after a change.
pub fn readable_secrets<'a>(view: &'a ClusterView, operator: &Operator, teams: &[Team]) -> BTreeSet<&'a str> {
    let reach = Reach::with_teams(view, operator, teams);
    let readable = view.secrets.values().filter(|secret| reach.way(secret).is_some());
    readable.map(|secret| secret.name.as_str()).collect()
}

/// What an operator's role says about reading one secret.
enum ByRole<'a> {
    Decided(Option<Way<'a>>),
    /// The operator can read the secret if this team can.
    LikeTeam(&'a Team),
}

/// `token` has the patterns of a runner.
fn by_role<'a>(role: OperatorRole, team: Option<&'a Team>, token: &[String], secret: &str) -> ByRole<'a> {
    let way = match (role, team) {
        (OperatorRole::Admin, _) => Some(Way::Role(role)),
        _ if secret.starts_with(SOURCE) => None,
        // A runner gets nothing that is only shared with its team.
        (OperatorRole::Runner, Some(team)) if !owns(&team.patterns, secret) => None,
        (OperatorRole::Runner, _) if patterns::any_matches(token, secret) => Some(Way::Token),
        (OperatorRole::Runner, _) => None,
        (OperatorRole::Viewer | OperatorRole::Unspecified, _) if !secret.starts_with(CONFIG) => None,
        (_, None) => Some(Way::Role(role)),
        (_, Some(team)) => return ByRole::LikeTeam(team),
    };
    ByRole::Decided(way)
}

/// The operators who can read the secret, sorted by name.
pub fn readers<'a>(view: &'a ClusterView, secret: &Secret) -> Vec<(&'a Operator, Way<'a>)> {
    let way = |operator| Some((operator, Reach::of(view, operator).way(secret)?));
    let mut readers: Vec<(&Operator, Way<'_>)> = view.operators.values().filter_map(way).collect();
    readers.sort_by_key(|(operator, _)| &operator.name);
    readers
}

/// The members of the service's team who cannot read the secret now, and can once the service is granted it.
pub fn gained_through<'a>(view: &'a ClusterView, secret: &Secret, service: &str) -> Vec<&'a Operator> {
    let Some(team) = owner(view, service) else { return Vec::new() };
    let gains = |member: &&Operator| {
        let follows_team =
            matches!(by_role(member.role(), Some(team), &member.secrets, &secret.name), ByRole::LikeTeam(_));
        follows_team && Reach::of(view, member).way(secret).is_none()
    };
    view.operators.values().filter(|operator| operator.team == team.name).filter(gains).collect()
}

/// Who is an admin without being an operator.
pub fn unnamed_admins(view: &ClusterView) -> &'static str {
    let is_refused = view.cluster.as_ref().is_some_and(|cluster| cluster.refuses_group_admins);
    if is_refused { "root on a manager" } else { "root and the socket's group on a manager" }
}

#[cfg(test)]
mod tests;
