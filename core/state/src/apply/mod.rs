//! Applies commands to the state. [`State::apply`] is the entry point, and `dispatch` calls one handler for each
//! command. The handlers are grouped by the kind of object that they change.
//!
//! # Guarantees
//!
//! - The result depends only on the state, the log index and the proposal. Every manager applies the same log, and they
//!   must all reach the same state (invariant I2).
//! - A refused command changes nothing but [`State::index`]. Outside [`Command::All`] there is no rollback, so **a
//!   handler must make all its checks before its first write**.
//! - [`Command::All`] is atomic: if one of its commands is refused, the earlier ones are undone.
//! - Every object that changes visibly appears in the returned events, because workers and clients never poll.
//! - A log entry of an earlier format gives the same state as it did in the release that wrote it. Old and new managers
//!   share one log during an upgrade, so new behavior is guarded by [`State::supports`]. This includes the order of
//!   checks, and the order and text of audit records, which are hashed. `legacy` has the rules of earlier formats.
//!
//! # Assumptions
//!
//! - The proposer has authenticated and authorized the caller. No handler checks the actor's rights.
//! - The proposer has chosen all times, ids and ciphertexts, and proposes a command only once every manager supports
//!   its format.
//! - The proposer may have planned with an outdated state. Handlers therefore repeat the checks that protect a value,
//!   and refuse a command that no longer fits.
//!
//! # Where the irreversible decisions are made
//!
//! | decision | module |
//! |---|---|
//! | an old value is destroyed | `version` |
//! | a value is revoked | `revoke` |
//! | a file counts as erased | `file_record`, `report` |
//! | a copy is no longer tracked | `unconfirmed_copy`, `memory_copy`, `suspect_machine` |
//! | a credential is withdrawn at another system | `secret::credential`, `secret::retire` |
//! | an earlier unlock key is deleted | `manager_keys` |

mod admit;
mod audit;
mod cluster;
mod file_record;
mod legacy;
mod manager_keys;
mod memory_copy;
mod monitoring;
mod node;
mod operator;
mod report;
mod revoke;
mod revoked_grants;
mod rotation;
mod run_spec_diff;
mod runner;
mod secret;
mod service;
mod suspect_machine;
mod task;
mod time;
mod transaction;
mod unconfirmed_copy;
mod version;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use crate::command::{Command, Proposal};
use crate::event::Event;
use crate::refusal::Refusal;
use crate::store::State;
use crate::store::indexes::Id;
use service::SpecChange;
use transaction::Transaction;

impl State {
    /// Applies one log entry. Returns one event for each changed object, sorted by [`crate::event::ObjectKey`], so a
    /// command without an effect returns no events. A refusal changes only [`State::index`].
    pub fn apply(&mut self, index: u64, proposal: &Proposal) -> Result<Vec<Event>, Refusal> {
        self.advance_index(index);
        if self.cluster().is_none() && !matches!(proposal.command, Command::Bootstrap { .. }) {
            return Err(Refusal::NotBootstrapped);
        }

        let mut transaction = Transaction::new(self, index, proposal);
        let outcome = dispatch(&mut transaction, &proposal.command);
        debug_assert!(outcome.is_ok() || transaction.is_untouched(), "a refusal changes nothing");
        outcome?;

        operator::history::record_access_changes(&mut transaction);
        Ok(transaction.finish())
    }

    /// Returns the object with this id, or a `NotFound` refusal.
    fn require<I: Id + fmt::Display>(&self, id: &I) -> Result<&I::Object, Refusal> {
        I::objects(self).get(id).ok_or_else(|| Refusal::NotFound { noun: I::NOUN, reference: id.to_string() })
    }
}

/// Checks that an object has not changed since the caller read it. `expected` is the `version_index` that the caller
/// saw, or `None` to skip the check.
fn check_unchanged(version_index: u64, expected: Option<u64>) -> Result<(), Refusal> {
    match expected {
        Some(expected) if expected != version_index => Err(Refusal::OutOfSequence),
        _ => Ok(()),
    }
}

/// Applies the commands in order, each to the result of the previous ones. If one is refused, undoes them all.
fn apply_atomically(transaction: &mut Transaction<'_>, commands: &[Command]) -> Result<(), Refusal> {
    transaction.start_undo_log();
    for command in commands {
        // Groups of commands cannot be nested. There is only one undo log, and an inner group would discard what the
        // outer group has recorded in it.
        let outcome = match command {
            Command::All(_) => Err(Refusal::Nested),
            command => dispatch(transaction, command),
        };
        if let Err(refusal) = outcome {
            transaction.undo();
            return Err(refusal);
        }
    }
    Ok(())
}

/// Calls the handler of the command.
#[expect(clippy::too_many_lines, reason = "one arm for each command")]
fn dispatch(transaction: &mut Transaction<'_>, command: &Command) -> Result<(), Refusal> {
    if legacy::ignores(transaction.state, command)? {
        return Ok(());
    }
    match command {
        Command::Bootstrap { cluster, nodes } => cluster::bootstrap(transaction, cluster, nodes)?,
        Command::CreateSecret(new) => secret::create(transaction, new)?,
        Command::RotateSecret(new) => rotation::rotate(transaction, new)?,
        Command::RevokeSecret { secret, version, expected } => revoke::apply(transaction, secret, *version, *expected)?,
        Command::RemoveSecret { secret } => secret::remove(transaction, secret)?,
        Command::CreateService { id, spec } => service::create(transaction, id, spec)?,
        Command::UpdateService { id, spec, expected } => {
            service::update(transaction, [SpecChange { id, spec, expected: *expected }])?;
        }
        Command::RemoveService { id } => service::remove(transaction, id)?,
        Command::CreateTasks { tasks } => task::create(transaction, tasks)?,
        Command::ChangeTasks { changes } => task::change(transaction, changes)?,
        Command::Report { node, tasks, receipts, inventory } => {
            report::apply(transaction, node, tasks, receipts, *inventory, &BTreeMap::new())?;
        }
        Command::SetNodeState { node, state, message } => node::set_state(transaction, node, *state, message)?,
        Command::SetAvailability { node, availability } => node::set_availability(transaction, node, *availability)?,
        Command::SetCertificate { node, certificate } => node::set_certificate(transaction, node, certificate)?,
        Command::AdvanceRotation { rotation, phase, progress, message } => {
            rotation::advance(transaction, rotation, *phase, progress, message)?;
        }
        Command::NoteRefusal { method, reason } => audit::note_refusal(transaction, method, reason),
        Command::AdmitNode { node, token_digest } => admit::apply(transaction, node, token_digest)?,
        Command::RotateToken { role, token } => cluster::rotate_token(transaction, *role, token)?,
        Command::UpdateCluster(new) => cluster::update(transaction, new)?,
        Command::RotateRoot(new) => cluster::rotate_root(transaction, new)?,
        Command::RetireRoot { fingerprint } => cluster::retire_root(transaction, fingerprint)?,
        Command::SetDesiredRole { node, role, raft_id } => node::set_desired_role(transaction, node, *role, *raft_id)?,
        Command::SetRole { node, role, certificate } => node::set_role(transaction, node, *role, certificate.as_ref())?,
        Command::SetNodeAddress { node, address } => node::set_address(transaction, node, address)?,
        Command::SetLabels { node, labels } => node::set_labels(transaction, node, labels)?,
        Command::RemoveNode { node, force } => node::remove(transaction, node, *force)?,
        Command::ForceNewCluster { node } => node::force_new_cluster(transaction, node)?,
        Command::AddOperator { operator } => {
            operator::add(transaction, operator, None)?;
        }
        Command::RemoveOperator { id } => {
            operator::remove(transaction, id, "")?;
        }
        Command::UpdateSecret(new) => secret::update(transaction, new)?,
        Command::DescribeNode { node, hostname, version } => node::describe(transaction, node, hostname, version)?,
        Command::SetLock { autolock, unlock_key, expected } => {
            manager_keys::set_lock(transaction, *autolock, unlock_key.as_ref(), *expected)?;
        }
        Command::OrderDek => manager_keys::order_deks_on_demand(transaction)?,
        Command::ShredSecret { secret, version, expected } => revoke::shred(transaction, secret, *version, *expected)?,
        Command::RecordKeys { node, keys } => manager_keys::record_reported_keys(transaction, node, keys)?,
        Command::NoteAccess { action, object, detail } => audit::note_access(transaction, action, object, detail),
        Command::ConfirmUnlockKey { epoch } => manager_keys::confirm_unlock_key(transaction, *epoch)?,
        Command::RollbackService { id, expected } => service::roll_back(transaction, id, *expected)?,
        Command::UpdateServices { updates } => {
            let changes = updates.iter().map(|update| SpecChange {
                id: &update.id,
                spec: &update.spec,
                expected: update.expected,
            });
            service::update(transaction, changes)?;
        }
        Command::AdvanceUpdate { service, state, message } => service::advance(transaction, service, *state, message)?,
        Command::SteerRotation { rotation, steer } => rotation::steer(transaction, rotation, *steer)?,
        Command::DestroyVersions { secret, versions, why } => {
            version::destroy_all_or_none(transaction, secret, versions, why)?;
        }
        Command::UpdateRetention(new) => secret::update_retention(transaction, new)?,
        Command::NoteScheduleFailure { secret, reason } => secret::note_schedule_failure(transaction, secret, reason)?,
        Command::SetPolicy { refuse_env } => cluster::set_refuse_env(transaction, *refuse_env),
        Command::Vacant(never) => match *never {},
        Command::RaiseFormat { format } => legacy::upgrade::raise_format(transaction, *format),
        Command::ReportWithReads { node, tasks, receipts, reads, inventory } => {
            report::apply(transaction, node, tasks, receipts, *inventory, &BTreeMap::new())?;
            report::apply_reads(transaction, node, reads);
        }
        Command::ReportWithSwarms { node, tasks, receipts, reads, inventory, swarms } => {
            report::apply(transaction, node, tasks, receipts, *inventory, &BTreeMap::new())?;
            report::apply_reads(transaction, node, reads);
            unconfirmed_copy::swarm::apply_reports(transaction, node, swarms);
        }
        Command::ReportWithSyncing { node, tasks, receipts, reads, inventory, swarms, syncing } => {
            report::apply(transaction, node, tasks, receipts, *inventory, syncing)?;
            report::apply_reads(transaction, node, reads);
            unconfirmed_copy::swarm::apply_reports(transaction, node, swarms);
        }
        Command::ReportWithMemory { node, tasks, receipts, reads, inventory, swarms, syncing, memory } => {
            transaction.state.require(node)?;
            memory_copy::open_reported(transaction, node, memory);
            report::apply(transaction, node, tasks, receipts, *inventory, syncing)?;
            report::apply_reads(transaction, node, reads);
            unconfirmed_copy::swarm::apply_reports(transaction, node, swarms);
            memory_copy::apply_receipts(transaction, node, memory);
        }
        Command::All(commands) => apply_atomically(transaction, commands)?,
        Command::EraseOld { rotation } => transaction.set_erase_old(rotation, true),
        Command::SetNodeInfo { node, info } => {
            transaction.state.require(node)?;
            memory_copy::release_after_reboot(transaction, node, info);
            transaction.set_node_info(node, info);
        }
        Command::SetTimeBack => time::set_back(transaction),
        Command::CreateNetwork { name, settings } => cluster::create_network(transaction, name, settings)?,
        Command::RemoveNetwork { name } => cluster::remove_network(transaction, name)?,
        Command::AllowOperatorsOnManagers { allowed } => cluster::allow_operators_on_managers(transaction, *allowed),
        Command::ConfirmOldClusterGone => cluster::confirm_old_cluster_gone(transaction),
        Command::AddRunner { operator, runner } => operator::add(transaction, operator, Some(runner))?,
        Command::AllowRunners { allowed } => runner::allow(transaction, *allowed),
        Command::CloseCopies { copies, closure } => unconfirmed_copy::close(transaction, copies, closure),
        Command::SetIssuerCa { operator, pem } => runner::set_issuer_ca(transaction, operator, pem)?,
        Command::SetValueExpiry { secret, version, expiry } => {
            version::set_expiry(transaction, secret, version, expiry.as_ref())?;
        }
        Command::Monitoring(change) => monitoring::apply(transaction, change)?,
        Command::Team(change) => operator::team::apply(transaction, change)?,
        Command::WriteOffMachines { nodes, values, reason } => {
            suspect_machine::write_off(transaction, nodes, values.as_ref(), reason);
        }
        Command::NoteUnknownNode { node, hostname } => suspect_machine::add_unknown_node(transaction, node, hostname)?,
        Command::NoteUnknownNodeLeft { node } => suspect_machine::note_unknown_node_left(transaction, node),
        Command::Retire { secret, change } => secret::retire::apply(transaction, secret, change)?,
        Command::Credential(change) => secret::credential::apply(transaction, change)?,
        Command::SetRotateHours { secret, hours } => secret::set_rotate_hours(transaction, secret, hours.as_deref())?,
    }
    Ok(())
}
