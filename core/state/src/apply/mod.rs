//! Applies commands to the state: each checks everything first, so a refusal changes nothing. There is one file for
//! each kind of object. Times and random values come from the proposal, so every manager gets the same result.

mod admit;
mod audit;
mod cluster;
mod holding;
mod manager_keys;
mod monitoring;
mod node;
mod open_copy;
mod operator;
mod report;
mod revoke;
mod rotation;
mod run_spec_diff;
mod runner;
mod secret;
mod service;
mod suspect_machine;
mod task;
mod time;
mod transaction;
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
    /// Applies one log entry. The events name each changed object once, in the order of [`crate::event::ObjectKey`]. A
    /// refusal changes only [`State::index`]. A command without an effect gives no events.
    pub fn apply(&mut self, index: u64, proposal: &Proposal) -> Result<Vec<Event>, Refusal> {
        self.pass_over(index);
        if self.cluster().is_none() && !matches!(proposal.command, Command::Bootstrap { .. }) {
            return Err(Refusal::NotBootstrapped);
        }
        let mut step = Transaction::new(self, index, proposal);
        let outcome = dispatch(&mut step, &proposal.command);
        debug_assert!(outcome.is_ok() || step.is_untouched(), "a refusal changes nothing");
        outcome?;
        operator::history::follow(&mut step);
        Ok(step.finish())
    }

    /// The object with that id, or a refusal that names it.
    fn known<I: Id + fmt::Display>(&self, id: &I) -> Result<&I::Object, Refusal> {
        let missing = || Refusal::NotFound { noun: I::NOUN, reference: id.to_string() };
        I::all(&self.facts).get(id).ok_or_else(missing)
    }
}

/// Checks that the object has not changed since the caller read it.
fn check_unchanged(version_index: u64, expected: Option<u64>) -> Result<(), Refusal> {
    match expected {
        Some(expected) if expected != version_index => Err(Refusal::OutOfSequence),
        _ => Ok(()),
    }
}

/// Applies the commands in order, each to the result of the previous ones. A refusal undoes them all.
fn all(step: &mut Transaction<'_>, commands: &[Command]) -> Result<(), Refusal> {
    step.undo = Some(Vec::new());
    for command in commands {
        // A nested group would end the undo log of the outer one.
        let outcome = match command {
            Command::All(_) => Err(Refusal::Nested),
            command => dispatch(step, command),
        };
        if let Err(refusal) = outcome {
            step.undo();
            return Err(refusal);
        }
    }
    Ok(())
}

#[expect(clippy::too_many_lines, reason = "one arm for each command")]
fn dispatch(step: &mut Transaction<'_>, command: &Command) -> Result<(), Refusal> {
    match command {
        Command::Bootstrap { cluster, nodes } => cluster::bootstrap(step, cluster, nodes)?,
        Command::CreateSecret(new) => secret::create(step, new)?,
        Command::RotateSecret(new) => rotation::rotate(step, new)?,
        Command::RevokeSecret { secret, version, expected } => revoke::apply(step, secret, *version, *expected)?,
        Command::RemoveSecret { secret } => secret::remove(step, secret)?,
        Command::CreateService { id, spec } => service::create(step, id, spec)?,
        Command::UpdateService { id, spec, expected } => {
            service::update(step, [SpecChange { id, spec, expected: *expected }])?;
        }
        Command::RemoveService { id } => service::remove(step, id)?,
        Command::CreateTasks { tasks } => task::create(step, tasks)?,
        Command::ChangeTasks { changes } => task::change(step, changes)?,
        Command::Report { node, tasks, receipts, inventory } => {
            report::apply(step, node, tasks, receipts, *inventory, &BTreeMap::new())?;
        }
        Command::SetNodeState { node, state, message } => node::set_state(step, node, *state, message)?,
        Command::SetAvailability { node, availability } => node::set_availability(step, node, *availability)?,
        Command::SetCertificate { node, certificate } => node::set_certificate(step, node, certificate)?,
        Command::AdvanceRotation { rotation, phase, progress, message } => {
            rotation::advance(step, rotation, *phase, progress, message)?;
        }
        Command::NoteRefusal { method, reason } => audit::note_refusal(step, method, reason),
        Command::AdmitNode { node, token_digest } => admit::apply(step, node, token_digest)?,
        Command::RotateToken { role, token } => cluster::rotate_token(step, *role, token)?,
        Command::UpdateCluster(new) => cluster::update(step, new)?,
        Command::RotateRoot(new) => cluster::rotate_root(step, new)?,
        Command::RetireRoot { fingerprint } => cluster::retire_root(step, fingerprint)?,
        Command::SetDesiredRole { node, role, raft_id } => node::set_desired_role(step, node, *role, *raft_id)?,
        Command::SetRole { node, role, certificate } => node::set_role(step, node, *role, certificate.as_ref())?,
        Command::SetNodeAddress { node, address } => node::set_address(step, node, address)?,
        Command::SetLabels { node, labels } => node::set_labels(step, node, labels)?,
        Command::RemoveNode { node, force } => node::remove(step, node, *force)?,
        Command::ForceNewCluster { node } => node::force_new_cluster(step, node)?,
        Command::AddOperator { operator } => operator::add(step, operator, None)?,
        Command::RemoveOperator { id } => operator::remove(step, id, "")?,
        Command::UpdateSecret(new) => secret::update(step, new)?,
        Command::DescribeNode { node, hostname, version } => node::describe(step, node, hostname, version)?,
        Command::SetLock { autolock, unlock_key, expected } => {
            manager_keys::set_lock(step, *autolock, unlock_key.as_ref(), *expected)?;
        }
        Command::OrderDek => manager_keys::demand(step)?,
        Command::ShredSecret { secret, version, expected } => revoke::shred(step, secret, *version, *expected)?,
        Command::RecordKeys { node, keys } => manager_keys::record(step, node, keys)?,
        Command::NoteAccess { action, object, detail } => audit::note_access(step, action, object, detail),
        Command::KeepUnlockKey { epoch } => manager_keys::keep(step, *epoch)?,
        Command::RollbackService { id, expected } => service::roll_back(step, id, *expected)?,
        Command::UpdateServices { updates } => {
            service::update(
                step,
                updates.iter().map(|update| SpecChange {
                    id: &update.id,
                    spec: &update.spec,
                    expected: update.expected,
                }),
            )?;
        }
        Command::AdvanceUpdate { service, state, message } => service::advance(step, service, *state, message)?,
        Command::SteerRotation { rotation, steer } => rotation::steer(step, rotation, *steer)?,
        Command::DestroyVersions { secret, versions, why } => secret::destroy(step, secret, versions, why)?,
        Command::UpdateRetention(new) => secret::update_retention(step, new)?,
        Command::NoteScheduleFailure { secret, reason } => secret::note_failure(step, secret, reason)?,
        Command::SetPolicy { refuse_env } => cluster::set_refuse_env(step, *refuse_env),
        Command::Vacant(never) => match *never {},
        Command::RaiseFormat { format } => cluster::raise_format(step, *format),
        Command::ReportWithReads { node, tasks, receipts, reads, inventory } => {
            report::apply(step, node, tasks, receipts, *inventory, &BTreeMap::new())?;
            report::take_reads(step, node, reads);
        }
        Command::ReportWithSwarms { node, tasks, receipts, reads, inventory, swarms } => {
            report::apply(step, node, tasks, receipts, *inventory, &BTreeMap::new())?;
            report::take_reads(step, node, reads);
            open_copy::swarm::take_reports(step, node, swarms);
        }
        Command::ReportWithSyncing { node, tasks, receipts, reads, inventory, swarms, syncing } => {
            report::apply(step, node, tasks, receipts, *inventory, syncing)?;
            report::take_reads(step, node, reads);
            open_copy::swarm::take_reports(step, node, swarms);
        }
        Command::All(commands) => all(step, commands)?,
        Command::EraseOld { rotation } => step.set_erase_old(rotation, true),
        Command::SetNodeFacts { node, facts } => {
            step.state.known(node)?;
            step.set_node_facts(node, facts);
        }
        Command::SetTimeBack => time::set_back(step),
        Command::CreateNetwork { name, settings } => cluster::create_network(step, name, settings)?,
        Command::RemoveNetwork { name } => cluster::remove_network(step, name)?,
        Command::AllowOperatorsOnManagers { allowed } => cluster::allow_operators_on_managers(step, *allowed),
        Command::ConfirmOldClusterGone => cluster::confirm_old_cluster_gone(step),
        Command::AddRunner { operator, runner } => operator::add(step, operator, Some(runner))?,
        Command::AllowRunners { allowed } => runner::allow(step, *allowed),
        Command::CloseCopies { copies, closure } => open_copy::close(step, copies, closure),
        Command::SetIssuerCa { operator, pem } => runner::set_issuer_ca(step, operator, pem)?,
        Command::SetValueEnd { secret, version, end } => version::set_end(step, secret, version, end.as_ref())?,
        Command::Monitoring(change) => monitoring::apply(step, change)?,
        Command::Team(change) => operator::team::apply(step, change)?,
        Command::WriteOffMachines { nodes, values, reason } => {
            suspect_machine::write_off(step, nodes, values.as_ref(), reason);
        }
        Command::Retire { secret, change } => secret::retire::apply(step, secret, change)?,
        Command::Credential(change) => secret::credential::apply(step, change)?,
        Command::SetRotateHours { secret, hours } => secret::set_rotate_hours(step, secret, hours.as_deref())?,
    }
    Ok(())
}
