//! Closes the records of copies whose erasure no worker will confirm.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::holding::HoldingKey;
use wardroom_state::model::open_copy::Closure;
use wardroom_state::model::task::Task;

use crate::control::call::{Call, CallResult};
use crate::control::{list, plan};
use crate::wire::error::Failure;

/// The most copies that one call closes, so that its log entry stays small.
const COPIES_MAX: usize = 1_000;

pub(crate) async fn write_off(
    call: Call,
    request: v1::WriteOffCopiesRequest,
) -> CallResult<v1::WriteOffCopiesResponse> {
    check_format(&call)?;
    let mut copies = Vec::new();
    let plan = call.plan(&request.plan_basis, |state, health| {
        copies = selected(state, &request)?;
        Ok(plan::write_off(state, &copies, health))
    })?;
    let written_off = plan.0.steps.iter().map(|step| format!("{}: {}", step.subject, step.detail)).collect();
    let reason = if request.reason.is_empty() { "no reason given".to_owned() } else { request.reason };
    let command = Command::CloseCopies { copies, closure: Closure::WrittenOff { reason } };
    let index = call.carry_out(&plan, request.plan_only, vec![command]).await?;
    Ok(v1::WriteOffCopiesResponse { plan: Some(plan.0), written_off, index })
}

/// The open copies that the request names. A name also selects those of a removed secret. The files of a
/// `render` that still runs are left out, because it would not record them again.
fn selected(state: &State, request: &v1::WriteOffCopiesRequest) -> Result<Vec<HoldingKey>, Failure> {
    let v1::WriteOffCopiesRequest { reference, version, hostname, .. } = request;
    let secret = state.find_secret(reference).ok().map(|secret| &secret.id);
    let copies = state
        .open_copies()
        .filter(|(key, copy)| Some(&key.secret) == secret || copy.secret_name.eq_ignore_ascii_case(reference))
        .filter(|(key, _)| !state.tasks().get(&key.task).is_some_and(Task::is_live))
        .filter(|(key, _)| *version == 0 || key.version == *version)
        .filter(|(_, copy)| hostname.is_empty() || copy.hostname.eq_ignore_ascii_case(hostname));
    let copies: Vec<HoldingKey> = copies.map(|(key, _)| key.clone()).take(COPIES_MAX).collect();
    if !copies.is_empty() {
        return Ok(copies);
    }
    if !state.open_copies().any(|(_, copy)| copy.secret_name.eq_ignore_ascii_case(reference)) {
        state.find_secret(reference)?;
    }
    Err(Failure::not_found(format!(
        "secret {reference} has no such copy to write off; a file on a node of the cluster waits until that node \
         answers or is removed, and a rendered file until its `render` ends"
    )))
}

pub(crate) async fn confirm_erasure(
    call: Call,
    request: v1::ConfirmErasureRequest,
) -> CallResult<v1::ConfirmErasureResponse> {
    check_format(&call)?;
    let copies: Option<Vec<HoldingKey>> = request.holdings.iter().map(|id| list::holding_key(id)).collect();
    let mut copies = copies.ok_or_else(|| Failure::invalid("this is not the id of a holding"))?;
    call.replica.read(|state| copies.retain(|key| state.open_copy(key).is_some()));
    copies.truncate(COPIES_MAX);
    let committed = call.propose(Command::CloseCopies { copies, closure: Closure::Erased }).await?;
    Ok(v1::ConfirmErasureResponse { index: committed.index })
}

fn check_format(call: &Call) -> Result<(), Failure> {
    if call.replica.read(State::format) < 6 {
        return Err(Failure::precondition(
            "not all managers keep a record of copies yet; upgrade the older ones first",
        ));
    }
    Ok(())
}
