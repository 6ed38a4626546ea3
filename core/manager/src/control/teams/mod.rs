//! Handles the calls about teams, and keeps the services and the nodes of teams apart.
//!
//! This file creates, changes and removes teams. `crate::auth::team_rules` decides on the requests of their members.

pub(crate) mod hidden;
pub(super) mod nodes;
pub(super) mod service_limits;

use wardroom_api::v1;
use wardroom_state::command::{Command, TeamChange};
use wardroom_state::validate;

use crate::control::call::{Call, CallResult};
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;

/// Checks only the syntax of a team's name. The limit on the number of teams is left to the state machine.
pub(super) fn check_name(name: &str) -> Result<(), Failure> {
    Ok(validate::new_team(name, 0)?)
}

async fn propose_change(call: &Call, change: TeamChange) -> CallResult<u64> {
    call.require(NeedsUpgrade::Teams)?;
    Ok(call.propose(Command::Team(change)).await?.index)
}

pub(super) async fn create(call: Call, request: v1::CreateTeamRequest) -> CallResult<v1::CreateTeamResponse> {
    let v1::CreateTeamRequest { name, patterns } = request;
    check_name(&name)?;
    validate::team_patterns(&patterns)?;
    Ok(v1::CreateTeamResponse { index: propose_change(&call, TeamChange::Create { name, patterns }).await? })
}

pub(super) async fn update(call: Call, request: v1::UpdateTeamRequest) -> CallResult<v1::UpdateTeamResponse> {
    let v1::UpdateTeamRequest { name, add, remove } = request;
    check_name(&name)?;
    for patterns in [&add, &remove] {
        if !patterns.is_empty() {
            validate::team_patterns(patterns)?;
        }
    }
    Ok(v1::UpdateTeamResponse { index: propose_change(&call, TeamChange::Update { name, add, remove }).await? })
}

pub(super) async fn remove(call: Call, request: v1::RemoveTeamRequest) -> CallResult<v1::RemoveTeamResponse> {
    check_name(&request.name)?;
    call.replica.read(|state| nodes::check_team_has_no_nodes(state, &request.name))?;
    Ok(v1::RemoveTeamResponse { index: propose_change(&call, TeamChange::Remove { name: request.name }).await? })
}
