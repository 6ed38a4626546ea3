//! Causes faults in the nodes of a demo, and reports for how long a fault of the leader leaves the cluster without one.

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
use crate::initial_state::system;
use crate::refusal::{Refusal, ask};
use crate::server::control_router::ControlRouter;

/// How long the managers may take to accept a write after a fault. Shorter than the default deadline of a call. The
/// test sets its own deadline, because an election takes long on a machine that runs many tests.
const RECOVERY: Duration = Duration::from_secs(if cfg!(test) { 50 } else { 8 });
/// Pause between two writes during a fault.
const BETWEEN: Duration = Duration::from_millis(2);
/// How long a manager may take to publish its status, and that status to reach the clients.
const STATUS_WAIT: Duration = Duration::from_millis(400);
const STATUS_DELIVERY: Duration = Duration::from_millis(50);

/// What happens to the node. Completes a sentence that begins with its name.
const EFFECTS: [(Fault, &str); 8] = [
    (Fault::Stop, "has stopped"),
    (Fault::Start, "is running again"),
    (Fault::Freeze, "is no longer responding, but its connections stay open"),
    (Fault::Thaw, "is responding again"),
    (Fault::Cut, "is disconnected from all other nodes"),
    (Fault::Join, "can reach the other nodes again"),
    (Fault::FillDisk, "has a full disk"),
    (Fault::FreeDisk, "has free disk space again"),
];

pub fn service(requests: mpsc::Sender<ClusterRequest>) -> DemoServer<impl Demo> {
    DemoServer::new(Service(requests))
}

struct Service(mpsc::Sender<ClusterRequest>);

#[tonic::async_trait]
impl Demo for Service {
    async fn cause_fault(&self, request: Request<FaultRequest>) -> Result<Response<FaultResponse>, Status> {
        Ok(Response::new(ask(&self.0, |reply| ClusterRequest::Fault(request.into_inner(), reply)).await?))
    }
}

impl Cluster {
    pub(super) async fn cause_fault(&mut self, request: &FaultRequest) -> Result<FaultResponse, Refusal> {
        let fault = request.fault();
        if matches!(fault, Fault::SlowDown | Fault::SpeedUp) {
            return Ok(self.set_slow_motion(fault == Fault::SlowDown));
        }
        let effect = EFFECTS.iter().find(|(known, _)| *known == fault).map(|(_, effect)| *effect);
        let effect = effect.ok_or_else(|| Refusal::invalid("this version of wardroom does not support that fault"))?;
        let Some(place) = self.nodes.iter().position(|node| node.hostname() == request.node) else {
            let names: Vec<&str> = self.nodes.iter().map(ClusterNode::hostname).collect();
            let text = format!("node {} not found; the nodes are {}", sanitize(&request.node), names.join(", "));
            return Err(Refusal::new(Code::NotFound, text));
        };
        let node = &self.nodes[place];
        check(node, fault)?;
        // A manager that was cut off may still believe that it leads, while another one leads in a later term.
        let leads =
            leading_term(node).is_some_and(|own| self.nodes.iter().filter_map(leading_term).all(|term| term <= own));
        let text = format!("{} {effect}", node.hostname());
        let ends_writes = leads && matches!(fault, Fault::Stop | Fault::Freeze | Fault::Cut);
        let can_write = |node: &ClusterNode| {
            let is_up = node.environment.faults.link() == Link::Up;
            node.hostname() != request.node && node.router.manager().is_some() && is_up && !is_disk_full(node)
        };
        if !ends_writes || !self.is_most_of_managers(can_write) {
            self.apply(place, fault).await?;
            let why = "; it was the leader, and too few managers remain to accept writes";
            return Ok(FaultResponse { text: text + if ends_writes { why } else { "" }, gap_ms: 0 });
        }
        // The caller wants to watch a slow election, and not to wait for its end.
        if node.environment.faults.is_slowed.load(Ordering::Relaxed) {
            self.apply(place, fault).await?;
            return Ok(FaultResponse { text: text + "; it was the leader", gap_ms: 0 });
        }
        let router = self.router.clone();
        while_writing(&router, self.apply(place, fault)).await?;
        let Ok((successor, gap_ms)) = timeout(RECOVERY, election(&router)).await else {
            let text = format!("{text}; it was the leader, and no write was accepted for {} s", RECOVERY.as_secs());
            return Ok(FaultResponse { text, gap_ms: 0 });
        };
        let gap = time::precise(gap_ms);
        let text = format!("{text}; {successor} replaced it as the leader, after {gap} without a leader");
        Ok(FaultResponse { text, gap_ms })
    }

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

    async fn apply(&mut self, place: usize, fault: Fault) -> Result<(), Refusal> {
        let node = &mut self.nodes[place];
        let link = match fault {
            Fault::Stop => {
                node.stop().await;
                Link::Up
            }
            Fault::Start => return Ok(node.start().await?),
            Fault::Freeze => Link::Frozen,
            Fault::Cut => Link::Cut,
            Fault::Thaw | Fault::Join => Link::Up,
            Fault::SlowDown | Fault::SpeedUp | Fault::Unspecified => return Ok(()),
            Fault::FillDisk | Fault::FreeDisk => {
                node.environment.faults.is_disk_full.store(fault == Fault::FillDisk, Ordering::Relaxed);
                // The manager notices the state of its disk when it needs room.
                if let Some(manager) = node.router.manager() {
                    let _ = manager.take_snapshot().await;
                }
                return Ok(());
            }
        };
        node.environment.faults.set_link(link);
        if link == Link::Cut && leading_term(node).is_some() {
            report_uncommitted_entry(node).await;
        }
        node.router.set_reachable(link == Link::Up);
        Ok(())
    }
}

/// Lets the clients of a leader that was just cut off see that it still accepts an entry, which it cannot commit. They
/// are sent to another manager afterwards, and could never learn that there.
async fn report_uncommitted_entry(node: &ClusterNode) {
    let Some(manager) = node.router.manager() else { return };
    let mut status = manager.status();
    let before = status.borrow().last_index;
    let reported = status.wait_for(|status| status.last_index > status.committed.max(before));
    if timeout(STATUS_WAIT, reported).await.is_ok() {
        sleep(STATUS_DELIVERY).await;
    }
}

fn is_disk_full(node: &ClusterNode) -> bool {
    node.environment.faults.is_disk_full.load(Ordering::Relaxed)
}

/// The term in which the node's manager leads, as far as it knows.
fn leading_term(node: &ClusterNode) -> Option<u64> {
    let manager = node.router.manager()?;
    let leadership = manager.leadership();
    let known = leadership.borrow();
    known.mine.then_some(known.term)
}

/// Refuses a fault that the node has already, or that it cannot have now.
fn check(node: &ClusterNode, fault: Fault) -> Result<(), Refusal> {
    let is_full = is_disk_full(node);
    let is_manager = node.router.manager().is_some();
    let (state, possible): (&str, &[Fault]) = match (&node.running, node.environment.faults.link()) {
        (None, _) => ("is not running", &[Fault::Start]),
        (Some(_), Link::Frozen) => ("is frozen", &[Fault::Stop, Fault::Thaw]),
        (Some(_), Link::Cut) => ("is disconnected", &[Fault::Stop, Fault::Join]),
        (Some(_), Link::Up) if is_full => {
            ("has a full disk", &[Fault::Stop, Fault::Freeze, Fault::Cut, Fault::FreeDisk])
        }
        (Some(_), Link::Up) if is_manager => {
            ("is running normally", &[Fault::Stop, Fault::Freeze, Fault::Cut, Fault::FillDisk])
        }
        (Some(_), Link::Up) => ("is running normally, and is not a manager", &[Fault::Stop, Fault::Freeze, Fault::Cut]),
    };
    if possible.contains(&fault) {
        return Ok(());
    }
    let words: Vec<String> = possible.iter().map(|fault| word(*fault)).collect();
    Err(Refusal::state(format!("{} {state}; available actions: {}", node.hostname(), words.join(", "))))
}

/// The name of a fault on the command line.
fn word(fault: Fault) -> String {
    fault.as_str_name().trim_start_matches("FAULT_").to_lowercase().replace('_', "-")
}

/// Carries out `fault` while changes arrive, as they do in a cluster that is in use.
async fn while_writing<T>(router: &ControlRouter, fault: impl Future<Output = T>) -> T {
    tokio::pin!(fault);
    loop {
        tokio::select! {
            biased;
            outcome = &mut fault => return outcome,
            () = write(router) => {}
        }
    }
}

/// Waits until a new leader accepts writes. Returns its hostname, and the time without a leader that it has measured.
async fn election(router: &ControlRouter) -> (String, u64) {
    loop {
        write(router).await;
        let leader = router.leader().await;
        let term = leader.leadership().borrow().term;
        let status = leader.status().borrow().clone();
        if let Some(won) = status.elections.last().filter(|election| election.term == term) {
            return (status.hostname.clone(), won.gap_ms);
        }
    }
}

/// Has a real change accepted, which repeats what the state has already. Retries until then.
async fn write(router: &ControlRouter) {
    loop {
        sleep(BETWEEN).await;
        let leader = router.leader().await;
        let command = leader.replica().read(|state| {
            let node = state.nodes().values().next()?;
            let hostname = node.hostname.clone();
            let version = node.version.clone();
            Some(Command::DescribeNode { node: node.id.clone(), hostname, version })
        });
        let Some(command) = command else { return };
        if leader.proposer().propose(system(), command).await.is_ok() {
            return;
        }
    }
}

#[cfg(test)]
#[path = "cause_fault_tests.rs"]
mod tests;
