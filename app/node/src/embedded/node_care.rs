//! Does for the nodes of an embedded cluster what needs a running manager, which the same process has.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use wardroom_ca::{KeyStorage, NodeFiles, Role as Certified};
use wardroom_manager::state::State;
use wardroom_manager::state::command::Command;
use wardroom_manager::state::model::ids::NodeId;
use wardroom_manager::state::model::node::{Node, Role};
use wardroom_manager::{Manager, ProposeError, issuer};
use wardroom_report::Report;

use super::cluster_node::ClusterNode;
use crate::daemon::state_dir::IDENTITY;
use crate::initial_state::system;
use crate::reports::explain;
use crate::server::control_router::ControlRouter;
use crate::unlocking::Locks;

const AGAIN: Duration = Duration::from_secs(5);
/// How long the managers may take to elect a leader.
pub const ELECTION: Duration = Duration::from_secs(15);
/// Lets a manager notice that it no longer leads.
const NEXT_LEADER: Duration = Duration::from_millis(50);

/// Makes a change through the leader, or through its successor if it is replaced before it has made the change.
pub async fn propose(router: &ControlRouter, command: Command) -> Result<(), Report> {
    let proposing = async {
        loop {
            match router.leader().await.proposer().propose(system(), command.clone()).await {
                Err(ProposeError::NotLeader { .. }) => sleep(NEXT_LEADER).await,
                result => return result.map(drop),
            }
        }
    };
    let result = timeout(ELECTION, proposing).await.unwrap_or(Err(ProposeError::NotLeader { leader: None }));
    result.map_err(|error| explain(&error))
}

/// A crash can leave a manager under an earlier unlock key. Unlocks it as soon as a running manager stores that key.
/// After an error it keeps waiting for its key.
pub async fn unlock_with_stored_keys(router: &ControlRouter, locks: &Locks) -> Infallible {
    let mut epochs = locks.epochs();
    let Some(manager) = router.managers().pop().filter(|_| !epochs.is_empty()) else { return pending().await };
    let mut indices = manager.replica().indices();
    loop {
        while let Some((epoch, key)) =
            epochs.iter().find_map(|epoch| Some((*epoch, manager.stored_unlock_key(*epoch)?)))
        {
            epochs.retain(|other| *other != epoch);
            let how = "with the key that the other managers store";
            if let Err(refusal) = locks.open(key, system(), how, 0).await {
                tracing::error!(%refusal, epoch, "a manager that uses an earlier unlock key could not be started");
            }
        }
        if indices.changed().await.is_err() {
            return pending().await;
        }
    }
}

/// Replaces the certificate of a stopped worker, if the managers would refuse it, for example because it has expired,
/// or if it is a manager's.
pub async fn replace_refused_certificate(
    router: &ControlRouter,
    leader: &Manager,
    worker: &ClusterNode,
) -> Result<(), Report> {
    let identity = worker.dir.join(IDENTITY);
    let (shown, facts) = NodeFiles::identity(&identity).map_err(|error| explain(&error))?;
    let clock = &*worker.environment.clock;
    let random = &*worker.environment.random;
    // An earlier release saved the certificate of a promoted worker before it listed the node as a manager.
    let facts = Some(facts).filter(|_| shown.role == Certified::Worker);
    let made = issuer::replacement(leader, &shown.node_id, Certified::Worker, facts.as_ref(), clock.now_ms(), random);
    let Some((files, certificate)) = made.map_err(|error| explain(&error))? else { return Ok(()) };
    files.save(&identity, &KeyStorage::Clear).map_err(|error| explain(&error))?;
    let node = NodeId::new(&shown.node_id);
    if !leader.replica().read(|state| state.nodes().contains_key(&node)) {
        // The worker was removed while it was stopped. With its new certificate it can ask the managers, who tell it.
        return Ok(());
    }
    propose(router, Command::SetCertificate { node, certificate }).await
}

/// Lets demoted managers run tasks. A node that was created as a manager of an embedded cluster runs none.
pub async fn let_workers_run_tasks(router: &ControlRouter) -> Infallible {
    loop {
        let leader = router.leader().await;
        let mut indices = leader.replica().indices();
        while leader.leadership().borrow().mine {
            let Some(command) = leader.replica().read(idle_worker) else {
                if indices.changed().await.is_err() {
                    break;
                }
                continue;
            };
            if let Err(error) = leader.proposer().propose(system(), command).await {
                tracing::warn!(%error, "a demoted manager cannot run tasks yet; retrying");
                sleep(AGAIN).await;
            }
        }
    }
}

fn idle_worker(state: &State) -> Option<Command> {
    let token_digest = state.cluster()?.token(Role::Worker).digest;
    let is_idle = |node: &&Node| node.desired_role == Role::Worker && !node.is_in_raft() && !node.runs_tasks;
    let node = state.nodes().values().find(is_idle)?;
    Some(Command::AdmitNode { node: Node { runs_tasks: true, ..node.clone() }, token_digest })
}

#[cfg(test)]
#[path = "lock_tests.rs"]
mod tests;
