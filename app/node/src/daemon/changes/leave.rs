//! Takes this machine out of its cluster, and erases its secrets and state. A manager needs `--force`; the error
//! explains the consequences for the cluster. The node's tasks end first, then its secrets are erased, the managers are
//! informed if they can be reached, and its files are deleted.

use std::time::Duration;

use wardroom_agent::manager_client;
use wardroom_api::v1;
use wardroom_manager::{Manager, StatusEntry};
use wardroom_report::Report;

use crate::daemon::member::Member;
use crate::daemon::reconcile::addresses;
use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::messages::{self, Managers};
use crate::refusal::Refusal;
use crate::reports::explain;

/// How long to wait until a manager accepts the departure. The node also leaves if the cluster no longer exists.
const ANNOUNCEMENT: Duration = Duration::from_secs(5);

impl Supervisor {
    pub async fn leave(&mut self, force: bool) -> Result<v1::LeaveResponse, Refusal> {
        let mut manifest = match &self.node {
            Node::None => return Err(Refusal::state(messages::NOT_PART)),
            Node::Locked { .. } if !force => return Err(Refusal::state(messages::LOCKED_LEAVE)),
            Node::Broken { manifest, .. } if !force && has_managers_data(manifest) => {
                return Err(Refusal::state(messages::BROKEN_LEAVE));
            }
            Node::Broken { manifest, .. } | Node::Locked { manifest, .. } => manifest.clone(),
            Node::Member(member) => {
                check(member, force)?;
                member.manifest.clone()
            }
        };
        manifest.phase = Phase::Leaving;
        if let Node::Member(_) | Node::Locked { .. } = &self.node {
            // From here on the next start finishes the departure.
            self.home.save(&manifest)?;
        }
        self.announce_and_stop().await;
        if let Err(report) = self.wipe(&manifest) {
            let refusal = Refusal::from(report);
            let why = format!("{}. Then run `wardroom swarm leave` again", refusal.text);
            self.node = Node::Broken { manifest, why };
            return Err(refusal);
        }
        self.node = Node::None;
        self.erasing.succeeded();
        tracing::info!("this node has left its cluster");
        Ok(v1::LeaveResponse {})
    }

    /// Stops the agent before the managers remove the node, so that they get its last receipts.
    async fn announce_and_stop(&mut self) {
        self.router.stopped();
        self.end_tasks().await;
        let Node::Member(member) = &mut self.node else { return };
        if !is_alone(member) {
            let last_managers = addresses(member);
            let call = manager_client::call(&*self.environment.net, &member.tls, &last_managers, &v1::DepartRequest {});
            match tokio::time::timeout(ANNOUNCEMENT, call).await {
                Ok(Ok(_)) => {}
                Ok(Err(failure)) => {
                    tracing::warn!(%failure, "could not notify the managers that this node is leaving");
                }
                Err(_elapsed) => tracing::warn!("no manager confirmed in time that this node is leaving"),
            }
        }
        self.stop_node().await;
    }

    /// Erases everything of this node, whose manager and agent must have stopped. The manifest is deleted last, so that
    /// the next start can finish an interrupted attempt.
    pub fn wipe(&self, manifest: &Manifest) -> Result<(), Report> {
        self.erase(manifest)?;
        self.home.wipe().map_err(|error| self.cannot_use(&error))
    }

    /// Erases everything of a removed node except the reason. Failures are reported and retried.
    pub fn erase_removed(&mut self) {
        let erased = match &self.node {
            Node::Broken { manifest, .. } if manifest.phase == Phase::Removed => self.erase(manifest),
            _ => return self.erasing.succeeded(),
        };
        let Node::Broken { manifest, why } = &mut self.node else {
            return;
        };
        why.clone_from(&manifest.reason);
        match erased {
            Ok(()) => self.erasing.succeeded(),
            Err(report) => {
                tracing::error!(%report, "the secrets and keys of this node are not erased yet; retrying");
                *why = format!("{why} Its secrets and keys are not erased yet: {}", Refusal::from(report).text);
                self.erasing.failed();
            }
        }
    }

    /// Erases keys and secrets. If one of them fails, the other is still erased.
    fn erase(&self, manifest: &Manifest) -> Result<(), Report> {
        let keys = self.home.wipe_keys().map_err(|error| self.cannot_use(&error));
        let memory = self.environment.host(manifest).end_tasks().map_err(|error| explain(&error));
        keys.and(memory)
    }
}

/// False once the node was removed or has begun to leave, because its data is then given up already.
fn has_managers_data(manifest: &Manifest) -> bool {
    manifest.role == NodeRole::Manager && !matches!(manifest.phase, Phase::Removed | Phase::Leaving)
}

/// Refuses to remove a manager without `--force`, as Docker does.
fn check(member: &Member, force: bool) -> Result<(), Refusal> {
    if force || member.manifest.role == NodeRole::Worker {
        return Ok(());
    }
    let counted = member.manager.as_ref().filter(|_| member.votes).map(count);
    Err(Refusal::state(messages::manager_leaves(counted)))
}

fn is_alone(member: &Member) -> bool {
    let counted = member.manager.as_ref().map(count);
    counted.is_some_and(|managers| managers.reachable + managers.unreachable <= 1)
}

fn count(manager: &Manager) -> Managers {
    let table = manager.managers().subscribe();
    let known = table.borrow();
    let reachable = known.since(0).filter(|(_, entry)| matches!(entry, StatusEntry::Status(_))).count();
    Managers { reachable, unreachable: known.since(0).count() - reachable }
}
