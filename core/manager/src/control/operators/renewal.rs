//! Renews an operator: one change removes it, and adds it again with a new certificate or token.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::operator::OperatorRole;

use super::record_former_access_command;
use crate::wire;
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;

const MINUTE_MS: u64 = 60_000;

/// Prepares the renewal of an operator's certificate or token, which works by removing the operator and adding it
/// again.
///
/// This copies the settings to keep, such as the team and the certificate's lifetime, into `request`. It returns the
/// commands that remove the old operator, which must be proposed before the command that adds the new one.
pub(super) fn prepare(
    state: &State,
    request: &mut v1::AddOperatorRequest,
    role: OperatorRole,
) -> Result<Vec<Command>, Failure> {
    NeedsUpgrade::Renewal.check(state)?;
    let operator = state.find_operator(&request.name)?;
    let name = &operator.name;
    let runner = state.runner(&operator.id);
    if state.teams().unix_user_of(&operator.id).is_some() || !request.unix_user.is_empty() {
        return Err(Failure::invalid(format!("{name} is a Unix user, and has no certificate to renew")));
    }
    if runner.is_some() != (role == OperatorRole::Runner) {
        return Err(Failure::invalid(
            "a renewal cannot turn a person into a runner, or a runner into a person; add a new operator",
        ));
    }
    let team = state.teams().members.get(&operator.id);
    if role == OperatorRole::Admin
        && let Some(team) = team
    {
        return Err(Failure::precondition(format!(
            "{name} is in team {team}, and an admin cannot be in a team; first run `wardroom operator update {name} \
             --no-team`"
        )));
    }

    request.name.clone_from(name);
    request.team = team.cloned().unwrap_or_default();
    request.secrets = runner.map_or_default(|runner| runner.secrets.clone());
    request.identity = runner.and_then(|runner| runner.identity.clone()).map(wire::job_identity_to_proto);
    state.issuer_ca(&operator.id).unwrap_or_default().clone_into(&mut request.issuer_ca_pem);
    if request.lifetime_ms == 0 {
        let expires_at_ms = match runner {
            Some(runner) => runner.expires_at_ms,
            None => operator.certificate.not_after_ms,
        };
        request.lifetime_ms = original_lifetime_ms(operator.created_at_ms, expires_at_ms);
    }

    let mut commands = vec![Command::RemoveOperator { id: operator.id.clone() }];
    // A renewal as a viewer takes away any access to secrets that the old role had.
    if role == OperatorRole::Viewer
        && let Some(command) = record_former_access_command(state, operator)
    {
        commands.push(command);
    }
    Ok(commands)
}

/// Recovers the lifetime that was requested when the operator was added, or 0 if it never expires.
///
/// The expiry was computed a moment before the creation time was recorded, so their difference is slightly too short.
/// We round it up to whole minutes.
fn original_lifetime_ms(created_at_ms: i64, expires_at_ms: i64) -> u64 {
    let never_expires = expires_at_ms == i64::MAX;
    if never_expires {
        return 0;
    }
    u64::try_from(expires_at_ms.saturating_sub(created_at_ms)).unwrap_or(0).next_multiple_of(MINUTE_MS)
}
