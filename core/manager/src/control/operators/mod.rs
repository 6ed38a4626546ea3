//! Handles the calls about operators.
//!
//! This file adds, changes and removes operators. Each has a role, and a client certificate or a Unix user.
//!
//! Operators generate their own keys.

mod renewal;
pub(crate) mod runners;

use std::collections::BTreeSet;
use std::time::Duration;

use wardroom_api::v1;
use wardroom_ca::Role;
use wardroom_state::command::{Command, MonitoringChange, TeamChange};
use wardroom_state::model::ids::{OperatorId, SecretId};
use wardroom_state::model::monitoring::FormerOperator;
use wardroom_state::model::node::Certificate;
use wardroom_state::model::operator::{Operator, OperatorRole};
use wardroom_state::refusal::{Noun, Refusal};
use wardroom_state::{Feature, State, validate};

use crate::auth::caller::Identity;
use crate::auth::member::Member;
use crate::control::call::{Call, CallResult};
use crate::control::issuer::{Issuer, manager_addresses};
use crate::control::teams;
use crate::wire;
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;

/// Adds an operator, or renews one. Depending on the request, the operator gets a certificate, a runner's token, or is
/// tied to a Unix user.
pub(super) async fn add(call: Call, mut request: v1::AddOperatorRequest) -> CallResult<v1::AddOperatorResponse> {
    validate::operator_name(&request.name)?;
    let role = wire::requested_operator_role(request.role)?;
    let now_ms = call.now_ms();
    // The name of a runner whose token has expired can be used again.
    let is_name_taken =
        call.replica.read(|state| state.operator_named(&request.name, now_ms).is_some_and(|(_, expired)| !expired));
    // A renewal first removes the old operator, in the same change that adds the new one.
    let mut commands = Vec::new();
    if request.renews {
        commands = call.replica.read(|state| renewal::prepare(state, &mut request, role))?;
    } else if is_name_taken {
        return Err(Refusal::NameTaken { noun: Noun::Operator, name: request.name }.into());
    }
    check_team_and_unix_user(&call, &request, role)?;

    let Some(certified_role) = certified_role(role) else {
        // Only a runner has no certificate.
        return runners::add(call, request, commands).await;
    };
    if !request.unix_user.is_empty() {
        return add_unix_user(call, request, role).await;
    }

    let lifetime = match request.lifetime_ms {
        0 => None,
        lifetime_ms => {
            validate::certificate_lifetime(lifetime_ms)?;
            Some(Duration::from_millis(lifetime_ms))
        }
    };
    let id = call.new_id();
    let issuer = Issuer::load(&call)?;
    let (certificate_pem, certificate) = issuer.issue(&request.csr_pem, &id, certified_role, lifetime)?;
    let operator = Operator { certificate, ..new_operator(&id, &request, role) };
    commands.extend(add_operator_commands(Command::AddOperator { operator }, &id, &request));
    let index = call.propose_all(commands).await?;
    Ok(v1::AddOperatorResponse {
        managers: manager_addresses(&call, &id),
        id,
        certificate_pem,
        roots_pem: issuer.roots_pem(),
        index,
        token: None,
    })
}

async fn add_unix_user(
    call: Call,
    request: v1::AddOperatorRequest,
    role: OperatorRole,
) -> CallResult<v1::AddOperatorResponse> {
    let id = call.new_id();
    let operator = new_operator(&id, &request, role);
    let index = call.propose_all(add_operator_commands(Command::AddOperator { operator }, &id, &request)).await?;
    Ok(v1::AddOperatorResponse { id, index, ..Default::default() })
}

/// Builds the operator that the request describes, with an empty certificate. The state machine fills in when and by
/// whom it was created, and its `version_index`.
fn new_operator(id: &str, request: &v1::AddOperatorRequest, role: OperatorRole) -> Operator {
    Operator {
        id: OperatorId::new(id),
        name: request.name.clone(),
        role,
        certificate: Certificate::default(),
        created_at_ms: 0,
        created_by: String::new(),
        version_index: 0,
    }
}

fn check_team_and_unix_user(call: &Call, request: &v1::AddOperatorRequest, role: OperatorRole) -> Result<(), Failure> {
    if !request.team.is_empty() {
        call.require(NeedsUpgrade::Teams)?;
        teams::check_name(&request.team)?;
    }
    if !request.unix_user.is_empty() {
        call.require(NeedsUpgrade::Teams)?;
        validate::unix_user(&request.unix_user)?;
        if role == OperatorRole::Runner {
            return Err(Failure::invalid("a runner has a token, and cannot be a Unix user"));
        }
    }
    Ok(())
}

/// Returns the `add` command, followed by the commands that set the new operator's Unix user and team.
///
/// The caller must propose them as one change. Otherwise the operator would briefly exist without its team's
/// restrictions.
fn add_operator_commands(add: Command, id: &str, request: &v1::AddOperatorRequest) -> Vec<Command> {
    let mut commands = vec![add];
    if !request.unix_user.is_empty() {
        let user = request.unix_user.clone();
        commands.push(Command::Team(TeamChange::SetUnixUser { operator: OperatorId::new(id), user }));
    }
    if !request.team.is_empty() {
        let team = Some(request.team.clone());
        commands.push(Command::Team(TeamChange::SetTeam { operator: OperatorId::new(id), team }));
    }
    commands
}

/// Changes an operator's role or team. An empty team in the request removes the operator from its team. If the operator
/// loses access to secrets, this also records which ones the operator could read until now.
pub(super) async fn update(call: Call, request: v1::UpdateOperatorRequest) -> CallResult<v1::UpdateOperatorResponse> {
    call.require(NeedsUpgrade::Teams)?;
    let (id, former_access) = call.replica.read(|state| {
        let operator = state.find_operator(&request.reference)?;
        let current_team = state.teams().members.get(&operator.id);
        let joins_other_team = request.team.as_ref().is_some_and(|team| !team.is_empty() && Some(team) != current_team);
        let loses_access = joins_other_team || request.role() == v1::OperatorRole::Viewer;
        let former_access = if loses_access { record_former_access_command(state, operator) } else { None };
        Ok::<_, Refusal>((operator.id.clone(), former_access))
    })?;

    let mut commands = Vec::new();
    // An admin must never be in a team, not even between two commands. So the operator leaves a team before the role
    // changes, and joins one afterwards.
    if request.team.as_deref() == Some("") {
        commands.push(Command::Team(TeamChange::SetTeam { operator: id.clone(), team: None }));
    }
    if request.role() != v1::OperatorRole::Unspecified {
        let role = wire::requested_operator_role(request.role)?;
        commands.push(Command::Team(TeamChange::SetRole { operator: id.clone(), role }));
    }
    if let Some(team) = request.team
        && !team.is_empty()
    {
        teams::check_name(&team)?;
        commands.push(Command::Team(TeamChange::SetTeam { operator: id.clone(), team: Some(team) }));
    }
    if let Some(command) = former_access {
        commands.push(command);
    }

    let index = call.propose_all(commands).await?;
    Ok(v1::UpdateOperatorResponse { id: id.to_string(), index })
}

/// The role in the operator's certificate. Runners have a token instead.
fn certified_role(role: OperatorRole) -> Option<Role> {
    match role {
        OperatorRole::Viewer => Some(Role::Viewer),
        OperatorRole::Operator => Some(Role::Operator),
        OperatorRole::Admin => Some(Role::Admin),
        OperatorRole::Runner => None,
    }
}

pub(super) async fn remove(call: Call, request: v1::RemoveOperatorRequest) -> CallResult<v1::RemoveOperatorResponse> {
    let (id, former_access) = call.replica.read(|state| {
        let operator = state.find_operator(&request.reference)?;
        Ok::<_, Refusal>((operator.id.clone(), record_former_access_command(state, operator)))
    })?;
    let mut commands = vec![Command::RemoveOperator { id: id.clone() }];
    if let Some(command) = former_access {
        commands.push(command);
    }
    let index = call.propose_all(commands).await?;
    Ok(v1::RemoveOperatorResponse { id: id.to_string(), index })
}

/// Returns the command that records which secrets an operator could read before losing access, so that findings can say
/// which values the operator may still know. Returns `None` for a viewer, or if the state's format has no such records.
fn record_former_access_command(state: &State, operator: &Operator) -> Option<Command> {
    if !state.supports(Feature::FORMER_OPERATORS) {
        return None;
    }
    let all_secrets = vec!["*".to_owned()];
    let mut patterns = match operator.role {
        OperatorRole::Viewer => return None,
        OperatorRole::Operator | OperatorRole::Admin => all_secrets.clone(),
        OperatorRole::Runner => state.runner(&operator.id)?.secrets.clone(),
    };
    let mut shared = Vec::new();
    if let Some(member) = Member::for_operator(state, &operator.id) {
        // In a team, "all secrets" means the team's. A runner's narrower patterns are recorded as they are. An operator
        // can also read what an admin has shared with the team's services, but a runner cannot.
        if patterns == all_secrets {
            patterns = member.patterns.to_vec();
        }
        if operator.role == OperatorRole::Operator {
            shared = secrets_shared_with(member);
        }
    }

    let identity = match state.teams().unix_user_of(&operator.id) {
        Some(_) => Identity::for_unix_user(operator.role, operator.name.clone()),
        None => Identity::Operator(operator.role, operator.name.clone()),
    };
    let former = FormerOperator {
        name: operator.name.clone(),
        actor: identity.actor_name(),
        // The state machine sets the time.
        removed_at_ms: 0,
        patterns,
        shared,
    };
    Some(Command::Monitoring(MonitoringChange::NoteFormerOperator(former)))
}

/// The secrets that are granted to the services of the member's team, but that the team does not own.
fn secrets_shared_with(member: Member<'_>) -> Vec<SecretId> {
    let services = member.state.services().values().filter(|service| member.owns(&service.spec.name));
    let grants = services.flat_map(|service| &service.spec.grants);
    let secrets: BTreeSet<&SecretId> = grants.map(|grant| &grant.secret).collect();
    secrets.into_iter().filter(|id| !member.owns(member.state.secret_name(id))).cloned().collect()
}
