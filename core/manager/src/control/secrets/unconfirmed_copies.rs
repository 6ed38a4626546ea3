//! Lets an admin write off, that is, stop tracking, copies of values whose erasure no worker will confirm, and
//! credentials that cannot be disabled. Also records erasures that a client confirms itself.

use wardroom_api::v1;
use wardroom_state::command::{Command, CredentialChange};
use wardroom_state::model::credential::CredentialKey;
use wardroom_state::model::file_record::FileRecordKey;
use wardroom_state::model::ids::{NodeId, SecretId};
use wardroom_state::model::unconfirmed_copy::{Closure, SecretValues, UnconfirmedCopy};
use wardroom_state::{Feature, State};

use crate::control::call::{Call, CallResult};
use crate::control::plan::WriteOff;
use crate::control::{list, plan};
use crate::wire::error::Failure;

/// The maximum number of copies that one request can write off or confirm as erased. This keeps its Raft log entry
/// small.
const COPIES_MAX: usize = 1_000;

/// Stops tracking the unconfirmed copies, lost machines or failed credentials that the request selects. Erases nothing.
pub(crate) async fn write_off(
    call: Call,
    request: v1::WriteOffCopiesRequest,
) -> CallResult<v1::WriteOffCopiesResponse> {
    check_copy_tracking_supported(&call)?;
    let mut selected = WriteOff::default();
    let plan = call.make_plan(&request.plan_basis, |state, health| {
        selected = select_for_write_off(state, &request)?;
        Ok(plan::write_off(state, &selected, health))
    })?;
    let written_off = plan.proto.steps.iter().map(|step| format!("{}: {}", step.subject, step.detail)).collect();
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
    Ok(v1::WriteOffCopiesResponse { plan: Some(plan.proto), written_off, index })
}

/// Whether a running task still maintains this copy, as a rendered file or in a Docker Swarm. We must keep tracking
/// such a copy, because a later revocation has to find it.
fn is_kept_up_to_date(state: &State, key: &FileRecordKey, copy: &UnconfirmedCopy) -> bool {
    let Some(task) = state.tasks().get(&key.task).filter(|task| task.is_live()) else { return false };
    if copy.swarm().is_none() {
        return true;
    }
    // A copy in a Docker Swarm is maintained only while the task still syncs the secret, and the value still exists.
    let is_synced = task.files.iter().any(|file| file.secret == key.secret);
    is_synced && state.version_with_value(&key.secret, key.version).is_some()
}

/// Finds the copies, machines and credentials that the request asks to stop tracking. Fails if nothing matches.
fn select_for_write_off(state: &State, request: &v1::WriteOffCopiesRequest) -> Result<WriteOff, Failure> {
    let v1::WriteOffCopiesRequest { reference, version, hostname, .. } = request;
    if reference.is_empty() && hostname.is_empty() {
        return Err(Failure::invalid("specify a secret, a machine, or both"));
    }
    // An unknown secret is not an error yet, because the copies of a removed secret are found by its name.
    let secret = if reference.is_empty() { None } else { state.find_secret(reference).ok().map(|secret| &secret.id) };
    let version = if *version == 0 { None } else { Some(*version) };
    let selector = Selector { reference, secret, version, hostname };

    let copies = selector.copies(state);
    // The values to write off on lost machines. `None` stands for the values of all secrets.
    let values = secret.map(|id| SecretValues { secret: id.clone(), version });
    let machines = selector.machines(state, values.as_ref());
    // Credentials are selected only if no copy or machine matches. Otherwise an admin who only wants to forget a copy
    // could accidentally stop our attempts to disable a working account.
    let selects_credentials = hostname.is_empty() && copies.is_empty() && machines.is_empty();
    let credentials = if selects_credentials { selector.failed_credentials(state) } else { Vec::new() };
    if copies.is_empty() && machines.is_empty() && credentials.is_empty() {
        return Err(selector.nothing_found_failure(state));
    }
    Ok(WriteOff { copies, machines, values, credentials })
}

/// The filters with which an admin selects what to write off (stop tracking).
struct Selector<'a> {
    /// The name or id of a secret. An empty text selects every secret.
    reference: &'a str,
    /// The secret to which `reference` resolves. `None` if it is empty, or names a secret that has been removed.
    secret: Option<&'a SecretId>,
    /// The version to select, or `None` for every version.
    version: Option<u32>,
    /// The hostname of the machine to select, or an empty string for every machine.
    hostname: &'a str,
}

impl Selector<'_> {
    /// Whether a record with this secret id and name is selected. We compare the name too, because a secret that was
    /// removed can no longer be resolved to an id.
    fn matches_secret(&self, id: &SecretId, recorded_name: &str) -> bool {
        self.reference.is_empty() || self.secret == Some(id) || recorded_name.eq_ignore_ascii_case(self.reference)
    }

    fn matches_version(&self, number: u32) -> bool {
        self.version.is_none_or(|version| version == number)
    }

    fn matches_host(&self, hostname: &str) -> bool {
        self.hostname.is_empty() || hostname.eq_ignore_ascii_case(self.hostname)
    }

    /// The matching unconfirmed copies that no task keeps up to date, up to [`COPIES_MAX`].
    fn copies(&self, state: &State) -> Vec<FileRecordKey> {
        state
            .unconfirmed_copies()
            .filter(|(key, copy)| self.matches_secret(&key.secret, &copy.secret_name))
            .filter(|(key, copy)| !is_kept_up_to_date(state, key, copy))
            .filter(|(key, copy)| self.matches_version(key.version) && self.matches_host(&copy.hostname))
            .map(|(key, _)| key.clone())
            .take(COPIES_MAX)
            .collect()
    }

    /// The ids of the selected machines that were removed from the cluster but may still have secrets. If the request
    /// names a secret, only machines that may have one of `values` are included.
    fn machines(&self, state: &State, values: Option<&SecretValues>) -> Vec<NodeId> {
        state
            .lost_machines()
            .filter(|(_, machine)| self.matches_host(&machine.hostname))
            .filter(|(_, machine)| {
                self.reference.is_empty() || values.is_some_and(|values| state.machine_may_have(machine, values))
            })
            .map(|(id, _)| id.clone())
            .collect()
    }

    /// The matching credentials whose withdrawal has failed, except those of a current version.
    fn failed_credentials(&self, state: &State) -> Vec<CredentialKey> {
        let mut keys = Vec::new();
        for (key, credential) in state.credentials().filter(|(_, credential)| credential.failure.is_some()) {
            let is_current = state.secrets().get(&key.secret).is_some_and(|secret| secret.current == Some(key.version));
            if !is_current
                && self.matches_secret(&key.secret, &credential.secret_name)
                && self.matches_version(key.version)
            {
                keys.push(key.clone());
            }
        }
        keys
    }

    /// The error if nothing matches: either the secret is unknown, or it has nothing that can be written off.
    fn nothing_found_failure(&self, state: &State) -> Failure {
        let Self { reference, hostname, .. } = *self;
        // A removed secret cannot be resolved, but it is not unknown as long as a copy has its name.
        if !reference.is_empty()
            && !state.unconfirmed_copies().any(|(_, copy)| copy.secret_name.eq_ignore_ascii_case(reference))
            && let Err(refusal) = state.find_secret(reference)
        {
            return refusal.into();
        }
        let subject = if reference.is_empty() { format!("machine {hostname}") } else { format!("secret {reference}") };
        Failure::not_found(format!(
            "{subject} has no matching copy that can be written off. A copy on a cluster node is tracked until the \
             node responds or is removed, a rendered file is tracked until its `render` command exits, and a copy in a \
             Docker Swarm is tracked while it is synced"
        ))
    }
}

/// Records that the caller has erased unconfirmed copies. Ignores ids that are not those of unconfirmed copies, and all
/// copies after the first [`COPIES_MAX`].
pub(crate) async fn confirm_erasure(
    call: Call,
    request: v1::ConfirmErasureRequest,
) -> CallResult<v1::ConfirmErasureResponse> {
    check_copy_tracking_supported(&call)?;
    let copies: Option<Vec<FileRecordKey>> =
        request.file_records.iter().map(|id| list::parse_file_record_id(id)).collect();
    let mut copies = copies.ok_or_else(|| Failure::invalid("invalid holding id"))?;
    call.replica.read(|state| copies.retain(|key| state.unconfirmed_copy(key).is_some()));
    copies.truncate(COPIES_MAX);
    let committed = call.propose(Command::CloseCopies { copies, closure: Closure::Erased }).await?;
    Ok(v1::ConfirmErasureResponse { index: committed.index })
}

fn check_copy_tracking_supported(call: &Call) -> Result<(), Failure> {
    if !call.replica.read(|state| state.supports(Feature::UNCONFIRMED_COPIES)) {
        return Err(Failure::precondition(
            "not all managers support tracking copies yet; upgrade the older ones first",
        ));
    }
    Ok(())
}
