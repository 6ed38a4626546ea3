//! Looks after the nodes of an embedded cluster with the help of the managers in the same process: unlocks managers,
//! replaces certificates, and lets demoted managers run tasks.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use wardroom_ca::{KeyStorage, NodeFiles, Role as CertificateRole};
use wardroom_keys::UnlockKey;
use wardroom_manager::state::State;
use wardroom_manager::state::command::Command;
use wardroom_manager::state::model::ids::NodeId;
use wardroom_manager::state::model::node::{Node, Role};
use wardroom_manager::{Manager, ProposeError, issuer};
use wardroom_report::Report;

use super::cluster_node::ClusterNode;
use crate::daemon::state_dir::IDENTITY_DIR;
use crate::initial_state::system_actor;
use crate::reports::to_report;
use crate::server::control_router::ControlRouter;
use crate::unlocking::LockedManagers;

/// The pause before a refused command is proposed again.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// How long the managers may take to elect a leader.
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// How long to wait before retrying a proposal that failed because the manager is no longer the leader. This gives the
/// managers time to agree on who is.
const LEADER_CHANGE_PAUSE: Duration = Duration::from_millis(50);

/// Proposes a command through the leader. If the leader is replaced in the meantime, tries again with its successor.
pub async fn propose(router: &ControlRouter, command: Command) -> Result<(), Report> {
    let attempts = async {
        loop {
            match router.leader().await.proposer().propose(system_actor(), command.clone()).await {
                Ok(_) => return Ok(()),
                Err(ProposeError::NotLeader { .. }) => sleep(LEADER_CHANGE_PAUSE).await,
                Err(error) => return Err(to_report(&error)),
            }
        }
    };
    match timeout(ELECTION_TIMEOUT, attempts).await {
        Ok(result) => result,
        Err(_elapsed) => Err(to_report(&ProposeError::NotLeader { leader: None })),
    }
}

/// Unlocks managers that are still locked although the others run. Never returns.
///
/// After a crash during a change of the unlock key, a manager may need an older key than the one that the user entered.
/// This waits for such a key to appear in the replicated state of a running manager, and tries each key once.
pub async fn unlock_with_stored_keys(router: &ControlRouter, locks: &LockedManagers) -> Infallible {
    try_stored_keys(router, locks).await;
    pending().await
}

async fn try_stored_keys(router: &ControlRouter, locks: &LockedManagers) {
    let mut untried_epochs = locks.needed_epochs();
    if untried_epochs.is_empty() {
        return;
    }
    // Any running manager will do, because they all replicate the same state.
    let Some(manager) = router.managers().pop() else { return };

    let mut state_changes = manager.replica().subscribe_index();
    loop {
        while let Some((epoch, key)) = find_stored_key(&manager, &untried_epochs) {
            untried_epochs.retain(|other| *other != epoch);
            let method = "with the key that the other managers store";
            if let Err(refusal) = locks.unlock_managers(key, system_actor(), method, 0).await {
                tracing::error!(%refusal, epoch, "a manager that uses an earlier unlock key could not be started");
            }
        }
        if state_changes.changed().await.is_err() {
            return;
        }
    }
}

/// Looks for an unlock key that `manager` has in its replicated state. `epochs` are the sequence numbers of the wanted
/// keys. Returns the epoch and the key of the first one that is found.
fn find_stored_key(manager: &Manager, epochs: &[u32]) -> Option<(u32, UnlockKey)> {
    for &epoch in epochs {
        if let Some(key) = manager.stored_unlock_key(epoch) {
            return Some((epoch, key));
        }
    }
    None
}

/// Replaces the certificate of a stopped worker if the managers would refuse it, for example because it has expired, or
/// if it has the role of a manager.
pub async fn replace_refused_certificate(
    router: &ControlRouter,
    leader: &Manager,
    worker: &ClusterNode,
) -> Result<(), Report> {
    let identity_dir = worker.dir.join(IDENTITY_DIR);
    let (identity, old_certificate) = NodeFiles::identity(&identity_dir).map_err(|error| to_report(&error))?;
    // An earlier release could crash during a promotion and leave a worker with a manager's certificate. Pass `None` in
    // that case, which makes the issuer replace the certificate.
    let old_certificate = (identity.role == CertificateRole::Worker).then_some(&old_certificate);

    let now_ms = worker.environment.clock.now_ms();
    let random = &*worker.environment.random;
    let replacement =
        issuer::reissue_if_refused(leader, &identity.node_id, CertificateRole::Worker, old_certificate, now_ms, random)
            .map_err(|error| to_report(&error))?;
    let Some((files, certificate)) = replacement else { return Ok(()) };
    files.save(&identity_dir, &KeyStorage::Clear).map_err(|error| to_report(&error))?;

    let node = NodeId::new(&identity.node_id);
    if !leader.replica().read(|state| state.nodes().contains_key(&node)) {
        // The worker was removed while it was stopped, so there is no entry to update. It still needs the new
        // certificate, to connect and be told of its removal.
        return Ok(());
    }
    propose(router, Command::SetCertificate { node, certificate }).await
}

/// Watches for managers that are demoted to workers, and lets them run tasks. Never returns.
///
/// An embedded cluster creates its managers with `runs_tasks` off, so a demoted one would otherwise stay idle.
pub async fn enable_tasks_on_demoted_managers(router: &ControlRouter) -> Infallible {
    loop {
        let leader = router.leader().await;
        let mut state_changes = leader.replica().subscribe_index();
        while leader.leadership().borrow().leads_here {
            if let Some(command) = leader.replica().read(command_to_enable_tasks) {
                if let Err(error) = leader.proposer().propose(system_actor(), command).await {
                    tracing::warn!(%error, "a demoted manager cannot run tasks yet; retrying");
                    sleep(RETRY_PAUSE).await;
                }
            } else if state_changes.changed().await.is_err() {
                // The manager has stopped, so wait for the next leader.
                break;
            }
        }
    }
}

/// Finds a worker whose `runs_tasks` flag is off, and returns a command that turns it on by admitting the node again.
/// Returns `None` if there is none. Such a worker is a demoted manager: embedded managers are created without the flag.
fn command_to_enable_tasks(state: &State) -> Option<Command> {
    let token_digest = state.cluster()?.token(Role::Worker).digest;
    let node = state
        .nodes()
        .values()
        .find(|node| node.desired_role == Role::Worker && !node.is_in_raft() && !node.runs_tasks)?;
    Some(Command::AdmitNode { node: Node { runs_tasks: true, ..node.clone() }, token_digest })
}

#[cfg(test)]
#[path = "lock_tests.rs"]
mod tests;
