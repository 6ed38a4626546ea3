//! Determines who can read a value, and why. The rule for teams is `wardroom_api::teams::access`, which the managers
//! enforce too.

pub mod history;

use std::collections::BTreeSet;

use wardroom_api::teams::{NODE_LABEL, TeamAccess, access, owns};
use wardroom_api::v1::{Operator, OperatorRole, Secret, Service, Team, UpdateState, UpdateStatus};
use wardroom_api::{CONFIG, ClusterView, SOURCE, patterns};

use crate::format::service_name;
use crate::grants;
use crate::order::Natural;

/// Why an operator can read a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessReason<'a> {
    /// The operator has this role, and no team limits it.
    Role(OperatorRole),
    /// The operator is a member of this team, which owns the secret.
    Team(&'a str),
    /// An admin has granted the secret to these services of the operator's team.
    Shared(Vec<&'a str>),
    /// The operator is a runner (a machine identity, such as a CI job), and its token lists a pattern that matches the
    /// secret's name.
    Token,
}

impl AccessReason<'_> {
    /// What the operator may do with the secret: `read`, or `read and change`.
    pub fn rights(&self, operator: &Operator) -> &'static str {
        match (self, operator.role()) {
            (Self::Role(_) | Self::Team(_), OperatorRole::Operator | OperatorRole::Admin) => "read and change",
            _ => "read",
        }
    }

    pub fn text(&self) -> String {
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
    match &view.teams {
        Some(teams) => &teams.teams,
        None => &[],
    }
}

pub fn team_of<'a>(view: &'a ClusterView, operator: &Operator) -> Option<&'a Team> {
    teams(view).iter().find(|team| team.name == operator.team)
}

/// The team that owns the secret, config or service with this name.
pub fn owning_team<'a>(view: &'a ClusterView, name: &str) -> Option<&'a Team> {
    teams(view).iter().find(|team| owns(&team.patterns, name))
}

/// The names of the team's members, sorted.
pub fn team_members<'a>(view: &'a ClusterView, team: &Team) -> Vec<&'a str> {
    let members = view.operators.values().filter(|operator| operator.team == team.name);
    sorted_unique(members.map(|operator| operator.name.as_str()))
}

/// The hostnames of the nodes that are reserved for the team, sorted.
pub fn team_hostnames<'a>(view: &'a ClusterView, team: &Team) -> Vec<&'a str> {
    let nodes = view.nodes.values().filter(|node| node.labels.get(NODE_LABEL) == Some(&team.name));
    sorted_unique(nodes.map(|node| node.hostname.as_str()))
}

/// The services that the team owns, sorted by name.
pub fn team_services<'a>(view: &'a ClusterView, team: &Team) -> Vec<&'a Service> {
    let mut services: Vec<&Service> =
        view.services.values().filter(|service| owns(&team.patterns, service_name(service))).collect();
    services.sort_by_key(|service| Natural(service_name(service)));
    services
}

fn sorted_unique<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut names: Vec<&str> = names.collect();
    names.sort_unstable_by_key(|name| Natural(*name));
    names.dedup();
    names
}

/// The ids of the secrets that a service's tasks may have. Until an update has completed, this includes the secrets of
/// the previous spec, because some tasks still run with it.
pub fn granted_secret_ids(service: &Service) -> Vec<&str> {
    let update_state = service.update_status.as_ref().map(UpdateStatus::state);
    let is_complete = matches!(update_state, None | Some(UpdateState::Completed | UpdateState::RollbackCompleted));
    let previous_grants = match &service.previous_spec {
        Some(previous_spec) if !is_complete => previous_spec.grants.as_slice(),
        _ => &[],
    };
    let all_grants = grants::of_service(service).iter().chain(previous_grants);
    sorted_unique(all_grants.map(|grant| grant.secret_id.as_str()))
}

/// Determines which secrets one operator can read.
pub struct OperatorAccess<'a> {
    operator: &'a Operator,
    team: Option<&'a Team>,
    /// The secret id and the service name of every grant in the cluster, sorted for a binary search. This is empty if
    /// the operator has no team, because grants do not affect its access then.
    grants: Vec<(&'a str, &'a str)>,
}

impl<'a> OperatorAccess<'a> {
    pub fn new(view: &'a ClusterView, operator: &'a Operator) -> Self {
        Self::with_teams(view, operator, teams(view))
    }

    fn with_teams(view: &'a ClusterView, operator: &'a Operator, teams: &'a [Team]) -> Self {
        let team = teams.iter().find(|team| team.name == operator.team);
        let mut grants = Vec::new();
        // Grants matter only to a member of a team. They are sorted for the binary search in `reason_for`.
        if team.is_some() {
            for service in view.services.values() {
                grants.extend(
                    granted_secret_ids(service).into_iter().map(|secret_id| (secret_id, service_name(service))),
                );
            }
        }
        grants.sort_unstable();
        Self { operator, team, grants }
    }

    /// Why the operator can read the secret's values, or `None` if it cannot.
    pub fn reason_for(&self, secret: &Secret) -> Option<AccessReason<'a>> {
        let team = match access_by_role(self.operator.role(), self.team, &self.operator.secrets, &secret.name) {
            RoleAccess::Denied => return None,
            RoleAccess::Allowed(reason) => return Some(reason),
            RoleAccess::DependsOnTeam(team) => team,
        };

        let first_grant = self.grants.partition_point(|(secret_id, _)| *secret_id < secret.id.as_str());
        let grants_of_secret = self.grants[first_grant..].iter().take_while(|(secret_id, _)| *secret_id == secret.id);
        match access(&team.patterns, &secret.name, grants_of_secret.map(|(_, service)| *service))? {
            TeamAccess::Owned => Some(AccessReason::Team(&team.name)),
            TeamAccess::Shared(services) => Some(AccessReason::Shared(services)),
        }
    }
}

/// The names of the secrets and configs that `operator` could read if the cluster had these `teams`.
///
/// The operator and the teams may be hypothetical. That lets a caller compare the access before and after a planned
/// change.
pub fn readable_secrets<'a>(view: &'a ClusterView, operator: &Operator, teams: &[Team]) -> BTreeSet<&'a str> {
    let operator_access = OperatorAccess::with_teams(view, operator, teams);
    let readable = view.secrets.values().filter(|secret| operator_access.reason_for(secret).is_some());
    readable.map(|secret| secret.name.as_str()).collect()
}

/// What an operator's role says about reading one secret.
enum RoleAccess<'a> {
    Denied,
    Allowed(AccessReason<'a>),
    /// The operator can read the secret if this team owns it, or if it is shared with this team.
    DependsOnTeam(&'a Team),
}

/// Decides whether an operator's role allows it to read a secret, forbids it, or leaves the answer to its team.
///
/// `token_patterns` are the secret names that a runner's token allows. They are ignored for other roles.
fn access_by_role<'a>(
    role: OperatorRole,
    team: Option<&'a Team>,
    token_patterns: &[String],
    secret_name: &str,
) -> RoleAccess<'a> {
    if role == OperatorRole::Admin {
        return RoleAccess::Allowed(AccessReason::Role(role));
    }
    // Only admins can read the credentials of sources.
    if secret_name.starts_with(SOURCE) {
        return RoleAccess::Denied;
    }
    if role == OperatorRole::Runner {
        // A runner in a team gets only what the team owns, and nothing that is merely shared with it.
        let team_allows = team.is_none_or(|team| owns(&team.patterns, secret_name));
        let is_allowed = team_allows && patterns::any_matches(token_patterns, secret_name);
        return if is_allowed { RoleAccess::Allowed(AccessReason::Token) } else { RoleAccess::Denied };
    }
    // Viewers can read only configs.
    if matches!(role, OperatorRole::Viewer | OperatorRole::Unspecified) && !secret_name.starts_with(CONFIG) {
        return RoleAccess::Denied;
    }
    match team {
        Some(team) => RoleAccess::DependsOnTeam(team),
        None => RoleAccess::Allowed(AccessReason::Role(role)),
    }
}

/// The operators who can read the secret, each with the reason, sorted by name.
pub fn readers<'a>(view: &'a ClusterView, secret: &Secret) -> Vec<(&'a Operator, AccessReason<'a>)> {
    let mut readers = Vec::new();
    for operator in view.operators.values() {
        if let Some(reason) = OperatorAccess::new(view, operator).reason_for(secret) {
            readers.push((operator, reason));
        }
    }
    readers.sort_by_key(|(operator, _)| &operator.name);
    readers
}

/// The members of the service's team who cannot read the secret now, but can once it is granted to the service.
pub fn operators_gaining_access<'a>(view: &'a ClusterView, secret: &Secret, service_name: &str) -> Vec<&'a Operator> {
    let Some(team) = owning_team(view, service_name) else { return Vec::new() };
    let mut operators = Vec::new();
    for member in view.operators.values().filter(|operator| operator.team == team.name) {
        let role_access = access_by_role(member.role(), Some(team), &member.secrets, &secret.name);
        if matches!(role_access, RoleAccess::DependsOnTeam(_))
            && OperatorAccess::new(view, member).reason_for(secret).is_none()
        {
            operators.push(member);
        }
    }
    operators
}

/// Describes the Unix users who have an admin's rights without being registered as operators.
pub fn describe_implicit_admins(view: &ClusterView) -> &'static str {
    let refuses_group_admins = view.cluster.as_ref().is_some_and(|cluster| cluster.refuses_group_admins);
    if refuses_group_admins { "root on a manager" } else { "root and the socket's group on a manager" }
}

#[cfg(test)]
mod tests;
