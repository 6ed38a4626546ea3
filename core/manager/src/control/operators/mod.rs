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
use wardroom_state::{State, validate};

use crate::auth::caller::Identity;
use crate::auth::member::Member;
use crate::control::call::{Call, CallResult};
use crate::control::issuer::{Issuer, managers};
use crate::control::teams;
use crate::wire;
use crate::wire::error::Failure;

pub(super) async fn add(call: Call, mut request: v1::AddOperatorRequest) -> CallResult<v1::AddOperatorResponse> {
    validate::operator_name(&request.name)?;
    let role = wire::requested_operator_role(request.role)?;
    let now_ms = call.now_ms();
    let holder = call.replica.read(|state| state.operator_named(&request.name, now_ms).map(|(_, ended)| ended));
    let mut commands = Vec::new();
    if request.renews {
        commands = call.replica.read(|state| renewal::prepare(state, &mut request, role))?;
    } else if holder == Some(false) {
        let noun = Noun::Operator;
        let name = request.name;
        return Err(Refusal::NameTaken { noun, name }.into());
    }
    check_membership(&call, &request, role)?;
    let Some(certified_role) = certified_role(role) else {
        return runners::add(call, request, commands).await;
    };
    if !request.unix_user.is_empty() {
        return add_unix_user(call, request, role).await;
    }
    let life = match request.lifetime_ms {
        0 => None,
        lifetime_ms => {
            validate::certificate_lifetime(lifetime_ms)?;
            Some(Duration::from_millis(lifetime_ms))
        }
    };
    let id = call.new_id();
    let issuer = Issuer::of(&call)?;
    let (certificate_pem, certificate) = issuer.issue(&request.csr_pem, &id, certified_role, life)?;
    let operator = Operator { certificate, ..new_operator(&id, &request, role) };
    commands.extend(with_membership(Command::AddOperator { operator }, &id, &request));
    let index = call.propose_all(commands).await?;
    Ok(v1::AddOperatorResponse {
        managers: managers(&call, &id),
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
    let index = call.propose_all(with_membership(Command::AddOperator { operator }, &id, &request)).await?;
    Ok(v1::AddOperatorResponse { id, index, ..Default::default() })
}

/// An operator without a certificate.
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

fn check_membership(call: &Call, request: &v1::AddOperatorRequest, role: OperatorRole) -> Result<(), Failure> {
    if !request.team.is_empty() {
        teams::check_format(call)?;
        validate::new_team(&request.team, 0)?;
    }
    if !request.unix_user.is_empty() {
        teams::check_format(call)?;
        validate::unix_user(&request.unix_user)?;
        if role == OperatorRole::Runner {
            return Err(Failure::invalid("a runner has a token, and cannot be a Unix user"));
        }
    }
    Ok(())
}

/// The commands of one change, so that a member is never without its team.
fn with_membership(add: Command, id: &str, request: &v1::AddOperatorRequest) -> Vec<Command> {
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let user = given(&request.unix_user).map(|user| TeamChange::SetUnixUser { operator: OperatorId::new(id), user });
    let team = given(&request.team).map(|team| TeamChange::SetTeam { operator: OperatorId::new(id), team: Some(team) });
    std::iter::once(add).chain(user.into_iter().chain(team).map(Command::Team)).collect()
}

pub(super) async fn update(call: Call, request: v1::UpdateOperatorRequest) -> CallResult<v1::UpdateOperatorResponse> {
    teams::check_format(&call)?;
    let (id, former) = call.replica.read(|state| {
        let operator = state.find_operator(&request.reference)?;
        let team = state.teams().members.get(&operator.id);
        let moves = request.team.as_ref().is_some_and(|new| !new.is_empty() && Some(new) != team);
        let loses_access = moves || request.role() == v1::OperatorRole::Viewer;
        Ok::<_, Refusal>((operator.id.clone(), as_former(state, operator).filter(|_| loses_access)))
    })?;
    let role = (request.role() != v1::OperatorRole::Unspecified).then(|| wire::requested_operator_role(request.role));
    let role = role.transpose()?.map(|role| TeamChange::SetRole { operator: id.clone(), role });
    let set_team = |team| TeamChange::SetTeam { operator: id.clone(), team };
    // An admin has no team, not even between two commands.
    let changes = match request.team {
        None => [role, None],
        Some(team) if team.is_empty() => [Some(set_team(None)), role],
        Some(team) => {
            validate::new_team(&team, 0)?;
            [role, Some(set_team(Some(team)))]
        }
    };
    let note = former.map(|former| Command::Monitoring(MonitoringChange::NoteFormerOperator(former)));
    let index = call.propose_all(changes.into_iter().flatten().map(Command::Team).chain(note).collect()).await?;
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
    let (id, former) = call.replica.read(|state| {
        state.find_operator(&request.reference).map(|operator| (operator.id.clone(), as_former(state, operator)))
    })?;
    let note = former.map(|former| Command::Monitoring(MonitoringChange::NoteFormerOperator(former)));
    let index =
        call.propose_all(std::iter::once(Command::RemoveOperator { id: id.clone() }).chain(note).collect()).await?;
    Ok(v1::RemoveOperatorResponse { id: id.to_string(), index })
}

/// What is remembered of an operator who can read values.
fn as_former(state: &State, operator: &Operator) -> Option<FormerOperator> {
    let member = Member::with_id(state, &operator.id);
    let everything = vec!["*".to_owned()];
    let patterns = match operator.role {
        _ if state.format() < 6 => return None,
        OperatorRole::Viewer => return None,
        OperatorRole::Operator | OperatorRole::Admin => everything.clone(),
        OperatorRole::Runner => state.runner(&operator.id)?.secrets.clone(),
    };
    let patterns = member.filter(|_| patterns == everything).map_or(patterns, |member| member.patterns.to_vec());
    let shared = member.filter(|_| operator.role == OperatorRole::Operator).map(shared_with).unwrap_or_default();
    let identity = match state.teams().unix_user_of(&operator.id) {
        Some(_) => Identity::of_unix_user(operator.role, operator.name.clone()),
        None => Identity::Operator(operator.role, operator.name.clone()),
    };
    Some(FormerOperator {
        name: operator.name.clone(),
        actor: identity.actor_name(),
        removed_at_ms: 0,
        patterns,
        shared,
    })
}

/// The secrets of others that the team's services read.
fn shared_with(member: Member<'_>) -> Vec<SecretId> {
    let services = member.state.services().values().filter(|service| member.owns(&service.spec.name));
    let granted: BTreeSet<&SecretId> = services.flat_map(|it| &it.spec.grants).map(|grant| &grant.secret).collect();
    granted.into_iter().filter(|id| !member.owns(member.state.secret_name(id))).cloned().collect()
}
