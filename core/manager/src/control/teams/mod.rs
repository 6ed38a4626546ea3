//! Handles the calls about teams, and keeps the services and the nodes of teams apart.
//!
//! This file creates, changes and removes teams. `crate::auth::team_rules` decides on the requests of their members.

pub(crate) mod hidden;
pub(super) mod nodes;
pub(super) mod service_limits;

use wardroom_api::teams::{owns, owns_path};
use wardroom_api::v1;
use wardroom_state::command::{Command, TeamChange};
use wardroom_state::model::secret::Schedule;
use wardroom_state::{State, validate};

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
    call.replica.read(|state| check_lost_paths_are_unused(state, &name, &add, &remove))?;
    Ok(v1::UpdateTeamResponse { index: propose_change(&call, TeamChange::Update { name, add, remove }).await? })
}

/// A team that loses a source's path would go on getting its new values through a secret that is synced from there.
fn check_lost_paths_are_unused(state: &State, team: &str, add: &[String], remove: &[String]) -> Result<(), Failure> {
    let Some(before) = state.teams().patterns.get(team) else { return Ok(()) };
    let kept = before.iter().filter(|pattern| !remove.iter().any(|removed| removed.eq_ignore_ascii_case(pattern)));
    let after: Vec<String> = kept.chain(add).cloned().collect();
    for secret in state.scheduled_secrets().filter(|secret| owns(&after, &secret.name)) {
        if let Some(Schedule::Follow { from, .. }) = secret.schedule.as_deref()
            && owns_path(before, from)
            && !owns_path(&after, from)
        {
            return Err(Failure::precondition(format!(
                "team {team} would still get the new values of {from} through {name}; first run `wardroom secret \
                 update --rotate-off {name}`",
                name = secret.name
            )));
        }
    }
    Ok(())
}

pub(super) async fn remove(call: Call, request: v1::RemoveTeamRequest) -> CallResult<v1::RemoveTeamResponse> {
    check_name(&request.name)?;
    call.replica.read(|state| nodes::check_team_has_no_nodes(state, &request.name))?;
    Ok(v1::RemoveTeamResponse { index: propose_change(&call, TeamChange::Remove { name: request.name }).await? })
}
