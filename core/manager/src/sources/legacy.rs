//! Disables database accounts in a cluster whose format is too old to track them.

use wardroom_state::State;
use wardroom_state::command::StepResult;
use wardroom_state::model::secret::Secret;

use crate::context::Context;
use crate::sources::{database_path, identities, withdrawals};
use crate::wire::error::Failure;

/// Disables both database accounts of a revoked or removed secret, and ends their sessions.
///
/// The leader does not retry this after a failure.
/// `completed_action` says what has already happened to the secret, and is the first clause of the error message.
pub(crate) async fn disable_untracked_accounts(
    context: &Context,
    from: &str,
    completed_action: &str,
) -> Result<(), Failure> {
    let Some([first, second]) = identities::account_names(context, from) else { return Ok(()) };
    let accounts = [first.as_str(), second.as_str()];
    let closing = withdrawals::close_accounts(context, from, &accounts);
    let problem = match tokio::time::timeout(withdrawals::CALL_TIMEOUT, closing).await {
        Ok(StepResult::Closed { .. }) => return Ok(()),
        Ok(StepResult::StillWorks { error, sql } | StepResult::SessionsRemain { error, sql }) => {
            format!("{error}; to do it yourself, run: {}", sql.into_values().collect::<Vec<_>>().join(" "))
        }
        Err(_elapsed) => format!("{from} did not respond in time; disable the accounts manually"),
    };
    Err(Failure::precondition(format!("{completed_action}, but {first} and {second} may still have access: {problem}")))
}

/// Returns the secret's database role (`SOURCE:ROLE`) if the cluster's format is too old to track its accounts. Returns
/// `None` for a newer format, or if the secret does not come from a database.
///
/// The leader does not disable untracked accounts, so the caller has to do that with [`disable_untracked_accounts`].
pub(crate) fn database_with_untracked_accounts(state: &State, secret: &Secret) -> Option<String> {
    if identities::supports_credential_records(state) { None } else { database_path(state, secret).map(str::to_owned) }
}
