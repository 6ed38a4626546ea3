//! Closes the records of copies whose erasure no worker will confirm, and of credentials that cannot be withdrawn.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::{Command, CredentialChange};
use wardroom_state::model::file_record::FileRecordKey;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::unconfirmed_copy::{Closure, SecretValues, UnconfirmedCopy};

use crate::control::call::{Call, CallResult};
use crate::control::plan::WriteOff;
use crate::control::{list, plan};
use crate::wire::error::Failure;

/// The most copies that one call closes, so that its log entry stays small.
const COPIES_MAX: usize = 1_000;

pub(crate) async fn write_off(
    call: Call,
    request: v1::WriteOffCopiesRequest,
) -> CallResult<v1::WriteOffCopiesResponse> {
    check_format(&call)?;
    let mut selected = WriteOff::default();
    let plan = call.plan(&request.plan_basis, |state, health| {
        selected = select(state, &request)?;
        Ok(plan::write_off(state, &selected, health))
    })?;
    let written_off = plan.0.steps.iter().map(|step| format!("{}: {}", step.subject, step.detail)).collect();
    let reason = if request.reason.is_empty() { "no reason given".to_owned() } else { request.reason };
    let WriteOff { copies, machines, values, credentials } = selected;
    let mut commands = vec![Command::CloseCopies { copies, closure: Closure::WrittenOff { reason: reason.clone() } }];
    if !credentials.is_empty() {
        commands.push(Command::Credential(CredentialChange::WriteOff { keys: credentials, reason: reason.clone() }));
    }
    if !machines.is_empty() {
        commands.push(Command::WriteOffMachines { nodes: machines, values, reason });
    }
    let index = call.carry_out(&plan, request.plan_only, commands).await?;
    Ok(v1::WriteOffCopiesResponse { plan: Some(plan.0), written_off, index })
}

/// Whether a task still renders the copy, or syncs it into a Docker Swarm. Its record is needed for a later revoke.
fn is_kept_up_to_date(state: &State, key: &FileRecordKey, copy: &UnconfirmedCopy) -> bool {
    let Some(task) = state.tasks().get(&key.task).filter(|task| task.is_live()) else { return false };
    let is_synced = task.files.iter().any(|file| file.secret == key.secret);
    copy.swarm().is_none() || (is_synced && state.version_with_value(&key.secret, key.version).is_some())
}

/// The open copies and lost machines that the request names. A name also selects the copies of a removed secret.
fn select(state: &State, request: &v1::WriteOffCopiesRequest) -> Result<WriteOff, Failure> {
    let v1::WriteOffCopiesRequest { reference, version, hostname, .. } = request;
    let is_every_secret = reference.is_empty();
    if is_every_secret && hostname.is_empty() {
        return Err(Failure::invalid("specify a secret, a machine, or both"));
    }
    let secret = if is_every_secret { None } else { state.find_secret(reference).ok().map(|secret| &secret.id) };
    let is_named = |copy: &UnconfirmedCopy| copy.secret_name.eq_ignore_ascii_case(reference);
    let exists = |name: &str| hostname.is_empty() || name.eq_ignore_ascii_case(hostname);
    let copies = state
        .unconfirmed_copies()
        .filter(|(key, copy)| is_every_secret || Some(&key.secret) == secret || is_named(copy))
        .filter(|(key, copy)| !is_kept_up_to_date(state, key, copy))
        .filter(|(key, copy)| (*version == 0 || key.version == *version) && exists(&copy.hostname));
    let copies: Vec<FileRecordKey> = copies.map(|(key, _)| key.clone()).take(COPIES_MAX).collect();
    let values = secret.map(|id| SecretValues { secret: id.clone(), version: (*version > 0).then_some(*version) });
    let is_meant = |machine| is_every_secret || values.as_ref().is_some_and(|values| state.may_have(machine, values));
    let machines = state.lost_machines().filter(|(_, machine)| exists(&machine.hostname) && is_meant(machine));
    let machines: Vec<NodeId> = machines.map(|(id, _)| id.clone()).collect();
    let mut credentials = Vec::new();
    // A step is not given up by accident, together with a copy.
    let means_steps = hostname.is_empty() && copies.is_empty() && machines.is_empty();
    for (key, credential) in state.credentials().filter(|(_, it)| means_steps && it.failure.is_some()) {
        let is_named = Some(&key.secret) == secret || credential.secret_name.eq_ignore_ascii_case(reference);
        let is_current = state.secrets().get(&key.secret).is_some_and(|it| it.current == Some(key.version));
        if is_named && !is_current && (*version == 0 || key.version == *version) {
            credentials.push(key.clone());
        }
    }
    if !copies.is_empty() || !machines.is_empty() || !credentials.is_empty() {
        return Ok(WriteOff { copies, machines, values, credentials });
    }
    if !is_every_secret && !state.unconfirmed_copies().any(|(_, copy)| is_named(copy)) {
        state.find_secret(reference)?;
    }
    let subject = if is_every_secret { format!("machine {hostname}") } else { format!("secret {reference}") };
    Err(Failure::not_found(format!(
        "{subject} has no matching copy that can be written off. A copy on a cluster node is tracked until the node \
         responds or is removed, a rendered file is tracked until its `render` command exits, and a copy in a Docker \
         Swarm is tracked while it is synced"
    )))
}

pub(crate) async fn confirm_erasure(
    call: Call,
    request: v1::ConfirmErasureRequest,
) -> CallResult<v1::ConfirmErasureResponse> {
    check_format(&call)?;
    let copies: Option<Vec<FileRecordKey>> = request.file_records.iter().map(|id| list::file_record_key(id)).collect();
    let mut copies = copies.ok_or_else(|| Failure::invalid("invalid holding id"))?;
    call.replica.read(|state| copies.retain(|key| state.unconfirmed_copy(key).is_some()));
    copies.truncate(COPIES_MAX);
    let committed = call.propose(Command::CloseCopies { copies, closure: Closure::Erased }).await?;
    Ok(v1::ConfirmErasureResponse { index: committed.index })
}

fn check_format(call: &Call) -> Result<(), Failure> {
    if call.replica.read(State::format) < 6 {
        return Err(Failure::precondition(
            "not all managers support tracking copies yet; upgrade the older ones first",
        ));
    }
    Ok(())
}
