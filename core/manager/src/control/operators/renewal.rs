//! Renews an operator: one change removes it, and adds it again with a new certificate or token.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::{Command, MonitoringChange};
use wardroom_state::model::operator::OperatorRole;

use super::as_former;
use crate::wire::error::Failure;

const MINUTE_MS: u64 = 60_000;

/// Completes the request with what the operator keeps. Returns the commands that must come before its addition.
pub(super) fn prepare(
    state: &State,
    request: &mut v1::AddOperatorRequest,
    role: OperatorRole,
) -> Result<Vec<Command>, Failure> {
    if !state.has_format_4() {
        return Err(Failure::precondition(
            "not all managers support renewing an operator; upgrade the older ones first",
        ));
    }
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
    request.name.clone_from(name);
    let team = state.teams().members.get(&operator.id);
    if let Some(team) = team.filter(|_| role == OperatorRole::Admin) {
        return Err(Failure::precondition(format!(
            "{name} is in team {team}, and an admin cannot be in a team; first run `wardroom operator update {name} \
             --no-team`"
        )));
    }
    request.team = team.cloned().unwrap_or_default();
    request.secrets = runner.map(|runner| runner.secrets.clone()).unwrap_or_default();
    request.identity = runner.and_then(|runner| runner.identity.clone()).map(|identity| v1::JobIdentity {
        issuer: identity.issuer,
        audience: identity.audience,
        claims: identity.claims,
    });
    state.issuer_ca(&operator.id).unwrap_or_default().clone_into(&mut request.issuer_ca_pem);
    if request.lifetime_ms == 0 {
        let ends_at_ms = runner.map_or(operator.certificate.not_after_ms, |runner| runner.ends_at_ms);
        request.lifetime_ms = lifetime_ms(operator.created_at_ms, ends_at_ms);
    }
    let former = as_former(state, operator).filter(|_| role == OperatorRole::Viewer);
    let note = former.map(|former| Command::Monitoring(MonitoringChange::NoteFormerOperator(former)));
    Ok(std::iter::once(Command::RemoveOperator { id: operator.id.clone() }).chain(note).collect())
}

/// The life that was asked for, or 0 for one without an end. The end was computed a moment before the operator was
/// added, so the difference is rounded up.
fn lifetime_ms(created_at_ms: i64, ends_at_ms: i64) -> u64 {
    if ends_at_ms == i64::MAX {
        return 0;
    }
    u64::try_from(ends_at_ms.saturating_sub(created_at_ms)).unwrap_or(0).next_multiple_of(MINUTE_MS)
}
