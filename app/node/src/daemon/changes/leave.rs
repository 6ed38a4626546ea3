//! Takes this machine out of its cluster, and erases its secrets and state. A manager needs `--force`; the error
//! explains the consequences for the cluster. The node's tasks end first, then its secrets are erased, the managers are
//! informed if they can be reached, and its files are deleted.

use std::time::Duration;

use wardroom_agent::manager_client;
use wardroom_api::v1;
use wardroom_manager::{Manager, StatusEntry};
use wardroom_report::Report;

use crate::daemon::member::Member;
use crate::daemon::reconcile::{manager_addresses, merge_addresses};
use crate::daemon::supervisor::{Node, Supervisor};
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::messages::{self, ManagerCounts};
use crate::refusal::Refusal;
use crate::reports::to_report;

/// How long a leaving node waits for a manager to confirm its departure. After that it leaves anyway, because the
/// cluster may no longer exist.
const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(5);

impl Supervisor {
    /// Implements `wardroom swarm leave`: stops the node and erases all its data. A manager only leaves with `force`.
    pub async fn leave(&mut self, force: bool) -> Result<v1::LeaveResponse, Refusal> {
        let mut manifest = self.check_can_leave(force)?.clone();
        let mut response = v1::LeaveResponse::default();
        if self.may_have_last_copy().await {
            // This comes first, because the next start erases a node that has begun to leave.
            response.saved_in = self.state_dir.move_aside(&manifest)?.display().to_string();
            tracing::warn!(directory = response.saved_in, "the data of this manager was moved aside");
        }
        manifest.phase = Phase::Leaving;
        if matches!(self.node, Node::Member(_) | Node::Locked { .. }) {
            // If the daemon crashes after this, the next start finishes leaving.
            self.state_dir.save_manifest(&manifest)?;
        }

        self.notify_managers_and_stop().await;
        if let Err(report) = self.wipe_node(&manifest) {
            let refusal = Refusal::from(report);
            let reason = format!("{}. Then run `wardroom swarm leave` again", refusal.text);
            self.node = Node::Broken { manifest, reason };
            return Err(refusal);
        }

        self.node = Node::None;
        self.erasure_retry.reset();
        tracing::info!("this node has left its cluster");
        Ok(response)
    }

    /// Whether this is a damaged or locked manager, whose data cannot be backed up, and no other manager responds.
    async fn may_have_last_copy(&self) -> bool {
        let is_alone = match &self.node {
            Node::None => false,
            Node::Broken { manifest, .. } | Node::Locked { manifest, .. } => has_manager_data(manifest),
            Node::Member(member) => {
                has_manager_data(&member.manifest)
                    && member.manager.is_none()
                    && self.find_other_managers(member).await.running.is_empty()
            }
        };
        is_alone && self.state_dir.has_manager_files().unwrap_or(true)
    }

    /// Returns the node's manifest if the node may leave. As in Docker, a manager may only leave with `force`.
    fn check_can_leave(&self, force: bool) -> Result<&Manifest, Refusal> {
        match &self.node {
            Node::None => Err(Refusal::wrong_state(messages::NOT_IN_CLUSTER)),
            Node::Locked { .. } if !force => Err(Refusal::wrong_state(messages::LOCKED_LEAVE)),
            Node::Broken { manifest, .. } if !force && has_manager_data(manifest) => {
                Err(Refusal::wrong_state(messages::BROKEN_LEAVE))
            }
            Node::Member(member) if !force && member.manifest.role == NodeRole::Manager => {
                Err(manager_leave_error(member))
            }
            Node::Broken { manifest, .. } | Node::Locked { manifest, .. } => Ok(manifest),
            Node::Member(member) => Ok(&member.manifest),
        }
    }

    /// Ends the node's tasks, tells the managers that the node is leaving, and stops the node.
    ///
    /// The tasks end first, so that the managers learn that their secrets are erased while they still accept reports
    /// from this node.
    async fn notify_managers_and_stop(&mut self) {
        self.router.remove_manager();
        // A restored cluster lists this machine until it hears of its departure, and the old managers may be gone.
        let restored = self.require_member().ok().and_then(|member| member.instructions().left_behind_by);
        self.end_tasks().await;
        let Node::Member(member) = &mut self.node else { return };
        if restored.is_some() || !is_only_manager(member) {
            let addresses = merge_addresses(restored.as_slice(), &manager_addresses(member));
            let call = manager_client::call(&*self.environment.net, &member.tls, &addresses, &v1::DepartRequest {});
            match tokio::time::timeout(DEPARTURE_TIMEOUT, call).await {
                Ok(Ok(_)) => {}
                Ok(Err(failure)) => {
                    tracing::warn!(%failure, "could not notify the managers that this node is leaving");
                }
                Err(_elapsed) => tracing::warn!("no manager confirmed in time that this node is leaving"),
            }
        }
        self.stop_node().await;
    }

    /// Erases all data of this node, whose manager and agent must have stopped. The manifest is deleted last, so that
    /// the next start can finish an interrupted attempt.
    pub fn wipe_node(&self, manifest: &Manifest) -> Result<(), Report> {
        self.erase_keys_and_secrets(manifest)?;
        self.state_dir.wipe().map_err(|error| self.state_dir_error(&error))
    }

    /// Erases the keys and secrets of a node that the cluster has removed. Its manifest stays, because that contains
    /// the reason for the removal. A failure is added to the node's status, and retried later. For a node in any other
    /// state, this only cancels the retries.
    pub fn erase_removed_node(&mut self) {
        let result = match &self.node {
            Node::Broken { manifest, .. } if manifest.phase == Phase::Removed => self.erase_keys_and_secrets(manifest),
            _ => {
                self.erasure_retry.reset();
                return;
            }
        };
        let Node::Broken { manifest, reason } = &mut self.node else {
            return;
        };
        match result {
            Ok(()) => {
                // Drop the error that an earlier attempt may have appended to the status.
                reason.clone_from(&manifest.reason);
                self.erasure_retry.reset();
            }
            Err(report) => {
                tracing::error!(%report, "the secrets and keys of this node are not erased yet; retrying");
                let error = Refusal::from(report).text;
                *reason = format!("{} Its secrets and keys are not erased yet: {error}", manifest.reason);
                self.erasure_retry.record_failure();
            }
        }
    }

    /// Erases the node's keys on disk, and its tasks' secrets in memory. Both are attempted, even if the first fails.
    fn erase_keys_and_secrets(&self, manifest: &Manifest) -> Result<(), Report> {
        let keys_result = self.state_dir.wipe_keys().map_err(|error| self.state_dir_error(&error));
        let secrets_result = self.environment.host(manifest).end_tasks().map_err(|error| to_report(&error));
        keys_result.and(secrets_result)
    }
}

/// Whether this node holds manager data that should not be deleted without `--force`. That is not so for a node that
/// was removed or has begun to leave, because its data is already being erased.
fn has_manager_data(manifest: &Manifest) -> bool {
    manifest.role == NodeRole::Manager && !matches!(manifest.phase, Phase::Removed | Phase::Leaving)
}

/// Returns the error for a manager that tries to leave without `--force`. It explains the effect on the quorum.
fn manager_leave_error(member: &Member) -> Refusal {
    let Some(manager) = &member.manager else { return Refusal::wrong_state(messages::BROKEN_LEAVE) };
    Refusal::wrong_state(messages::manager_leave_warning(member.is_voter.then(|| count_managers(manager))))
}

fn is_only_manager(member: &Member) -> bool {
    let Some(manager) = &member.manager else { return false };
    let counts = count_managers(manager);
    counts.reachable + counts.unreachable <= 1
}

/// Counts the managers that `manager` can and cannot reach, including itself.
fn count_managers(manager: &Manager) -> ManagerCounts {
    let receiver = manager.managers().subscribe();
    let statuses = receiver.borrow();
    // Every entry has changed since revision 0.
    let all_entries: Vec<_> = statuses.since(0).collect();
    let reachable = all_entries.iter().filter(|(_, entry)| matches!(entry, StatusEntry::Status(_))).count();
    ManagerCounts { reachable, unreachable: all_entries.len() - reachable }
}
