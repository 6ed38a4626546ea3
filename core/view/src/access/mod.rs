//! Decides who can read a value, and by which way. Managers enforce the same rule, `wardroom_api::teams::owns`.
//!
//! Whoever changes a service can read its secrets. So a member reaches what the team owns, and what an admin has
//! granted to the team's services.

pub mod history;

use wardroom_api::teams::{NODE_LABEL, owns};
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
            Self::Role(OperatorRole::Admin) => "an admin reaches everything".to_owned(),
            Self::Role(_) => "no team limits this operator".to_owned(),
            Self::Team(team) => format!("team {team} owns it"),
            Self::Shared(services) => format!("shared through service {}", services.join(", ")),
            Self::Token => "the runner's token names it".to_owned(),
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

/// What one operator reaches.
pub struct Reach<'a> {
    operator: &'a Operator,
    team: Option<&'a Team>,
    /// The id of each secret that the team's services read, with the name of the service. Sorted.
    granted: Vec<(&'a str, &'a str)>,
}

impl<'a> Reach<'a> {
    pub fn of(view: &'a ClusterView, operator: &'a Operator) -> Self {
        let team = team_of(view, operator);
        let services = team.map(|team| services(view, team)).unwrap_or_default().into_iter();
        let granted = services.flat_map(|it| granted(it).into_iter().map(move |secret| (secret, service_name(it))));
        let mut granted: Vec<(&str, &str)> = granted.collect();
        granted.sort_unstable();
        Self { operator, team, granted }
    }

    /// `None` if the operator cannot read the secret's values.
    pub fn way(&self, secret: &Secret) -> Option<Way<'a>> {
        match way(self.operator.role(), self.team, &self.operator.secrets, &secret.name)? {
            Way::Shared(_) => {
                let from = self.granted.partition_point(|(id, _)| *id < secret.id.as_str());
                let readers = self.granted[from..].iter().take_while(|(id, _)| *id == secret.id);
                let services: Vec<&str> = readers.map(|(_, service)| *service).collect();
                (!services.is_empty()).then_some(Way::Shared(services))
            }
            way => Some(way),
        }
    }
}

/// The only way by which an operator can get the secret with that name. `token` has the patterns of a runner. The
/// caller finds out whether there is a share, so [`Way::Shared`] has no services yet.
fn way<'a>(role: OperatorRole, team: Option<&'a Team>, token: &[String], secret: &str) -> Option<Way<'a>> {
    let is_owned = team.is_none_or(|team| owns(&team.patterns, secret));
    match (role, team) {
        (OperatorRole::Admin, _) => Some(Way::Role(role)),
        _ if secret.starts_with(SOURCE) => None,
        (OperatorRole::Runner, _) => (is_owned && patterns::any_matches(token, secret)).then_some(Way::Token),
        (OperatorRole::Viewer | OperatorRole::Unspecified, _) if !secret.starts_with(CONFIG) => None,
        (_, None) => Some(Way::Role(role)),
        (_, Some(team)) if is_owned => Some(Way::Team(&team.name)),
        (_, Some(_)) => Some(Way::Shared(Vec::new())),
    }
}

/// The operators who can read the secret, sorted by name.
pub fn readers<'a>(view: &'a ClusterView, secret: &Secret) -> Vec<(&'a Operator, Way<'a>)> {
    let way = |operator| Some((operator, Reach::of(view, operator).way(secret)?));
    let mut readers: Vec<(&Operator, Way<'_>)> = view.operators.values().filter_map(way).collect();
    readers.sort_by_key(|(operator, _)| &operator.name);
    readers
}

/// Who is an admin without being an operator.
pub fn unnamed_admins(view: &ClusterView) -> &'static str {
    let is_refused = view.cluster.as_ref().is_some_and(|cluster| cluster.refuses_group_admins);
    if is_refused { "root on a manager" } else { "root and the socket's group on a manager" }
}

#[cfg(test)]
mod tests;
