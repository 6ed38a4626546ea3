//! Causes faults in the nodes of a demo. If a fault hits the leader, reports how long the cluster had no leader.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tonic::{Code, Request, Response, Status};
use wardroom_api::v1::demo_server::{Demo, DemoServer};
use wardroom_api::v1::{Fault, FaultRequest, FaultResponse};
use wardroom_manager::state::command::Command;
use wardroom_report::sanitize::sanitize;
use wardroom_view::time;

use super::cluster_node::ClusterNode;
use super::embedded_cluster::{Cluster, ClusterRequest};
use crate::faults::Link;
use crate::initial_state::system_actor;
use crate::refusal::{Refusal, send_request};
use crate::server::control_router::ControlRouter;

/// How long to wait for a new leader to accept a write after a fault has taken out the old one.
///
/// This is shorter than the default deadline of an API call, so that the client still gets our answer. Tests allow more
/// time, because an election can be slow on a busy machine.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 50 } else { 8 });
/// The pause between the dummy writes that keep the cluster busy while a fault hits the leader.
const WRITE_INTERVAL: Duration = Duration::from_millis(2);
/// After a demo has disconnected its leader, how long to wait until that leader's status shows a Raft entry that it
/// cannot commit. The demo's users are meant to see that entry.
const STATUS_TIMEOUT: Duration = Duration::from_millis(400);
/// How long to pause after a manager has published a status, so that it reaches the clients before they are
/// disconnected.
const STATUS_DELIVERY_TIME: Duration = Duration::from_millis(50);

/// Returns the Demo API, which sends its requests to the cluster through `requests`.
pub fn service(requests: mpsc::Sender<ClusterRequest>) -> DemoServer<impl Demo> {
    DemoServer::new(DemoService { requests })
}

struct DemoService {
    requests: mpsc::Sender<ClusterRequest>,
}

#[tonic::async_trait]
impl Demo for DemoService {
    async fn cause_fault(&self, request: Request<FaultRequest>) -> Result<Response<FaultResponse>, Status> {
        let request = request.into_inner();
        let response = send_request(&self.requests, |reply| ClusterRequest::Fault(request, reply)).await?;
        Ok(Response::new(response))
    }
}

impl Cluster {
    /// Causes or ends a fault, and describes the effect. If the fault takes the leader out, and the other managers can
    /// replace it, also waits for the new leader. Only then does `gap_ms` say how long there was no leader; otherwise
    /// it is 0.
    pub(super) async fn cause_fault(&mut self, request: &FaultRequest) -> Result<FaultResponse, Refusal> {
        let fault = request.fault();
        if matches!(fault, Fault::SlowDown | Fault::SpeedUp) {
            return Ok(self.set_slow_motion(fault == Fault::SlowDown));
        }
        let Some(effect) = describe_effect(fault) else {
            return Err(Refusal::invalid("this version of wardroom does not support that fault"));
        };
        let index = self.find_node(&request.node)?;
        let node = &self.nodes[index];
        check_fault_applies(node, fault)?;
        let text = format!("{} {effect}", node.hostname());

        let removes_leader = self.is_leader(node) && matches!(fault, Fault::Stop | Fault::Freeze | Fault::Cut);
        if !removes_leader {
            self.apply_fault(index, fault).await?;
            return Ok(FaultResponse { text, gap_ms: 0 });
        }

        let keeps_quorum = self.is_true_for_most_managers(|other| other.hostname() != request.node && can_write(other));
        if !keeps_quorum {
            self.apply_fault(index, fault).await?;
            let text = text + "; it was the leader, and too few managers remain to accept writes";
            return Ok(FaultResponse { text, gap_ms: 0 });
        }

        // In slow motion the caller wants to watch the election, so the response does not wait for its end. With
        // a full disk, the write that shows its end may be refused.
        if node.environment.faults.is_slowed.load(Ordering::Relaxed) || self.nodes.iter().any(is_disk_full) {
            self.apply_fault(index, fault).await?;
            return Ok(FaultResponse { text: text + "; it was the leader", gap_ms: 0 });
        }

        let router = self.router.clone();
        while_writing(&router, self.apply_fault(index, fault)).await?;
        Ok(report_election(&router, &text).await)
    }

    /// Returns the index of the node with this hostname. The error lists all hostnames.
    fn find_node(&self, hostname: &str) -> Result<usize, Refusal> {
        if let Some(index) = self.nodes.iter().position(|node| node.hostname() == hostname) {
            return Ok(index);
        }
        let hostnames: Vec<&str> = self.nodes.iter().map(ClusterNode::hostname).collect();
        let text = format!("node {} not found; the nodes are {}", sanitize(hostname), hostnames.join(", "));
        Err(Refusal::new(Code::NotFound, text))
    }

    /// Whether the node's manager is the leader of the latest term. A manager that was cut off may still believe that
    /// it leads, while another one leads in a later term.
    fn is_leader(&self, node: &ClusterNode) -> bool {
        let Some(own_term) = leading_term(node) else { return false };
        self.nodes.iter().filter_map(leading_term).all(|term| term <= own_term)
    }

    /// Turns the demo's slow motion on or off, in the running managers and in those that start later.
    fn set_slow_motion(&self, is_on: bool) -> FaultResponse {
        for node in &self.nodes {
            node.environment.faults.is_slowed.store(is_on, Ordering::Relaxed);
        }
        for manager in self.router.managers() {
            manager.set_slow_motion(is_on);
        }
        let text = if is_on {
            "slow motion is on: each delivery and each election takes seconds"
        } else {
            "slow motion is off"
        };
        FaultResponse { text: text.to_owned(), gap_ms: 0 }
    }

    /// Causes or ends a fault in the node at `index`. If the fault changes the state of the node's network link, also
    /// tells the router whether clients can still reach the node's manager.
    async fn apply_fault(&mut self, index: usize, fault: Fault) -> Result<(), Refusal> {
        let node = &mut self.nodes[index];
        let link = match fault {
            Fault::Stop => {
                node.stop().await;
                // A frozen or disconnected node has a working link again when it is next started.
                Link::Up
            }
            Fault::Start => return Ok(node.start().await?),
            Fault::Freeze => Link::Frozen,
            Fault::Cut => Link::Cut,
            Fault::Thaw | Fault::Join => Link::Up,
            Fault::SlowDown | Fault::SpeedUp | Fault::Unspecified => return Ok(()),
            Fault::FillDisk | Fault::FreeDisk => {
                node.environment.faults.is_disk_full.store(fault == Fault::FillDisk, Ordering::Relaxed);
                // A manager only notices the state of its disk when it needs space, so make it write a snapshot.
                if let Some(manager) = node.router.manager() {
                    let _ = manager.take_snapshot().await;
                }
                return Ok(());
            }
        };
        node.environment.faults.set_link(link);
        if link == Link::Cut && leading_term(node).is_some() {
            wait_for_uncommitted_entry(node).await;
        }
        node.router.set_reachable(link == Link::Up);
        Ok(())
    }
}

/// Describes a fault's effect as the rest of a sentence that starts with the node's name, such as "has stopped".
/// Returns `None` for a fault that does not target a single node.
fn describe_effect(fault: Fault) -> Option<&'static str> {
    match fault {
        Fault::Stop => Some("has stopped"),
        Fault::Start => Some("is running again"),
        Fault::Freeze => Some("is no longer responding, but its connections stay open"),
        Fault::Thaw => Some("is responding again"),
        Fault::Cut => Some("is disconnected from all other nodes"),
        Fault::Join => Some("can reach the other nodes again"),
        Fault::FillDisk => Some("has a full disk"),
        Fault::FreeDisk => Some("has free disk space again"),
        Fault::SlowDown | Fault::SpeedUp | Fault::Unspecified => None,
    }
}

/// Waits briefly until a leader that was just disconnected has appended a Raft entry that it cannot commit, and has
/// sent its clients a status that shows the entry.
///
/// This is the only chance for the demo's users to see such an entry, because the caller then moves the clients to
/// another manager, which does not have it.
async fn wait_for_uncommitted_entry(node: &ClusterNode) {
    let Some(manager) = node.router.manager() else { return };
    let mut status = manager.status();
    let old_last_index = status.borrow().last_index;
    let new_uncommitted_entry =
        status.wait_for(|status| status.last_index > old_last_index && status.last_index > status.committed);
    if timeout(STATUS_TIMEOUT, new_uncommitted_entry).await.is_ok() {
        sleep(STATUS_DELIVERY_TIME).await;
    }
}

fn is_disk_full(node: &ClusterNode) -> bool {
    node.environment.faults.is_disk_full.load(Ordering::Relaxed)
}

/// Whether the node has a manager that can take part in a write: it runs and is connected.
fn can_write(node: &ClusterNode) -> bool {
    node.router.manager().is_some() && node.environment.faults.link() == Link::Up
}

/// Returns the term in which the node's manager believes that it leads, or `None` if it does not.
fn leading_term(node: &ClusterNode) -> Option<u64> {
    let manager = node.router.manager()?;
    let receiver = manager.leadership();
    let leadership = receiver.borrow();
    leadership.leads_here.then_some(leadership.term)
}

/// Refuses a fault that makes no sense in the node's current state. The error lists the faults that do.
fn check_fault_applies(node: &ClusterNode, fault: Fault) -> Result<(), Refusal> {
    let is_manager = node.router.manager().is_some();
    let (state, possible_faults): (&str, &[Fault]) = match (&node.running, node.environment.faults.link()) {
        (None, _) => ("is not running", &[Fault::Start]),
        (Some(_), Link::Frozen) => ("is frozen", &[Fault::Stop, Fault::Thaw]),
        (Some(_), Link::Cut) => ("is disconnected", &[Fault::Stop, Fault::Join]),
        (Some(_), Link::Up) if is_disk_full(node) => {
            ("has a full disk", &[Fault::Stop, Fault::Freeze, Fault::Cut, Fault::FreeDisk])
        }
        (Some(_), Link::Up) if is_manager => {
            ("is running normally", &[Fault::Stop, Fault::Freeze, Fault::Cut, Fault::FillDisk])
        }
        (Some(_), Link::Up) => ("is running normally, and is not a manager", &[Fault::Stop, Fault::Freeze, Fault::Cut]),
    };
    if possible_faults.contains(&fault) {
        return Ok(());
    }
    let names: Vec<String> = possible_faults.iter().map(|fault| command_line_name(*fault)).collect();
    Err(Refusal::wrong_state(format!("{} {state}; available actions: {}", node.hostname(), names.join(", "))))
}

/// Returns the name of a fault on the command line, such as `fill-disk`.
fn command_line_name(fault: Fault) -> String {
    fault.as_str_name().trim_start_matches("FAULT_").to_lowercase().replace('_', "-")
}

/// Runs `future` while constantly writing to the cluster, to imitate a cluster that is in use.
async fn while_writing<T>(router: &ControlRouter, future: impl Future<Output = T>) -> T {
    tokio::pin!(future);
    loop {
        tokio::select! {
            biased;
            output = &mut future => return output,
            () = commit_harmless_write(router) => {}
        }
    }
}

/// Waits, up to `RECOVERY_TIMEOUT`, for a new leader. Returns a response whose message is `text`, followed by who took
/// over and how long that took.
async fn report_election(router: &ControlRouter, text: &str) -> FaultResponse {
    let Ok((successor, gap_ms)) = timeout(RECOVERY_TIMEOUT, wait_for_new_leader(router)).await else {
        let text = format!("{text}; it was the leader, and no write was accepted for {} s", RECOVERY_TIMEOUT.as_secs());
        return FaultResponse { text, gap_ms: 0 };
    };
    let gap = time::precise_duration(gap_ms);
    let text = format!("{text}; {successor} replaced it as the leader, after {gap} without a leader");
    FaultResponse { text, gap_ms }
}

/// Waits until a new leader accepts writes. Returns its hostname, and for how many milliseconds there was no leader.
async fn wait_for_new_leader(router: &ControlRouter) -> (String, u64) {
    loop {
        commit_harmless_write(router).await;
        let leader = router.leader().await;
        let term = leader.leadership().borrow().term;
        let status = leader.status().borrow().clone();
        // The leader's status may not list its own election yet. Try again in that case.
        if let Some(election) = status.elections.last()
            && election.term == term
        {
            return (status.hostname.clone(), election.gap_ms);
        }
    }
}

/// Commits a command that changes nothing: it sets a node's hostname and version to their current values. Retries until
/// a leader accepts it.
async fn commit_harmless_write(router: &ControlRouter) {
    loop {
        sleep(WRITE_INTERVAL).await;
        let leader = router.leader().await;
        let command = leader.replica().read(|state| {
            let node = state.nodes().values().next()?;
            let hostname = node.hostname.clone();
            let version = node.version.clone();
            Some(Command::DescribeNode { node: node.id.clone(), hostname, version })
        });
        let Some(command) = command else { return };
        if leader.proposer().propose(system_actor(), command).await.is_ok() {
            return;
        }
    }
}

#[cfg(test)]
#[path = "cause_fault_tests.rs"]
mod tests;
