//! Tests that one manager serves ten thousand workers, by the number of messages that each of them receives. The
//! workers call its dispatcher without connections, so that only the manager's own work counts.

use futures_util::{FutureExt, StreamExt, stream};
use tokio::task::unconstrained;
use tonic::{Request, Streaming};
use wardroom_api::v1;
use wardroom_api::v1::dispatcher_client::DispatcherClient;
use wardroom_keys::{OsRandom, TransitOffer};
use wardroom_log_testing::MemDisk;
use wardroom_state::command::Command;
use wardroom_state::model::cluster::JoinToken;
use wardroom_state::model::constraint::Constraint;
use wardroom_state::model::ids::{NodeId, ServiceId};
use wardroom_state::model::node::{Certificate, Node, Role};
use wardroom_state::model::service::{Executor, Mode, RunSpec, ServiceSpec};

use super::fleet::{Fleet, actor};
use crate::Manager;
use crate::auth::caller::{Caller, Identity};
use crate::context::Context;
use crate::dispatcher;

const WORKERS: usize = 10_000;
/// Admissions in one proposal, which may have 1 MiB.
const ADMITTED_AT_ONCE: usize = 1_000;
/// Workers that connect at the same time. A manager makes so many TLS handshakes at once.
const CONNECTED_AT_ONCE: usize = 64;
/// The digest of the workers' join token.
const TOKEN: [u8; 32] = [8; 32];

/// A worker's session. The streams return what the manager would send.
struct Worker {
    instructions: Streaming<v1::SessionMessage>,
    assignments: Streaming<v1::AssignmentsMessage>,
}

impl Worker {
    /// Opens a session as an agent does that has just started, and returns once the manager has its inventory.
    async fn start(context: &Context, number: usize) -> Self {
        let mut client = DispatcherClient::new(dispatcher::service(context));
        let caller = Caller::new(Identity::Worker(name(number)), "10.0.0.7:1");
        let session = v1::SessionRequest::default();
        let mut instructions = client.session(from(&caller, session)).await.unwrap().into_inner();
        let session_id = instructions.message().await.unwrap().unwrap().session_id;
        let transit_key = TransitOffer::new(&OsRandom).public().to_vec();
        let request = v1::AssignmentsRequest { session_id: session_id.clone(), transit_key };
        let mut assignments = client.assignments(from(&caller, request)).await.unwrap().into_inner();
        assert!(assignments.message().await.unwrap().unwrap().complete);
        let inventory = v1::ReportRequest { session_id, inventory: true, ..v1::ReportRequest::default() };
        client.report(from(&caller, inventory)).await.unwrap();
        Self { instructions, assignments }
    }

    /// Takes the messages that the manager has for this worker now, and returns their number.
    fn take_messages(&mut self) -> usize {
        let mut messages = 0;
        // Without the runtime's budget, which would hide messages once it is used up.
        while let Some(message) = unconstrained(self.instructions.message()).now_or_never() {
            message.unwrap().unwrap();
            messages += 1;
        }
        while let Some(message) = unconstrained(self.assignments.message()).now_or_never() {
            message.unwrap().unwrap();
            messages += 1;
        }
        messages
    }
}

fn name(number: usize) -> String {
    format!("w{number}")
}

fn from<T>(caller: &Caller, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(caller.clone());
    request
}

/// Starts a manager, with workers that have joined.
async fn manager() -> Manager {
    let mut fleet = Fleet::create_stopped(1, u64::MAX);
    fleet.fixtures[0].memory = Some(MemDisk::new());
    let member = &fleet.fixtures[0];
    let manager = Manager::start(member.config(), member.keyring(), member.tls(), member.dependencies()).await.unwrap();
    let mut bootstrap = fleet.bootstrap();
    if let Command::Bootstrap { cluster, .. } = &mut bootstrap {
        // These workers send no heartbeats.
        cluster.heartbeat_ms = 24 * 3_600_000;
        cluster.worker_token = JoinToken { encrypted_secret: vec![1], digest: TOKEN, ..JoinToken::default() };
    }
    manager.initialize(fleet.members(), actor(), bootstrap).await.unwrap();
    let node = |number| Node {
        id: NodeId::new(name(number)),
        hostname: name(number),
        role: Role::Worker,
        desired_role: Role::Worker,
        address: String::new(),
        raft_id: 0,
        runs_tasks: true,
        certificate: Certificate {
            fingerprint: name(number),
            key_fingerprint: format!("key of {}", name(number)),
            ..Certificate::default()
        },
        ..member.node()
    };
    for first in (0..WORKERS).step_by(ADMITTED_AT_ONCE) {
        let nodes = (first..first + ADMITTED_AT_ONCE).map(node);
        let admit = nodes.map(|node| Command::AdmitNode { node, token_digest: TOKEN }).collect();
        manager.proposer().propose(actor(), Command::All(admit)).await.unwrap();
    }
    manager
}

#[tokio::test]
#[ignore = "takes half a minute of processor time without optimisation"]
async fn ten_thousand_workers_restart_at_once_and_a_change_for_one_sends_nothing_to_the_others() {
    let manager = manager().await;
    let context = manager.context();
    let start_all = || {
        let starting = stream::iter((0..WORKERS).map(|number| Worker::start(context, number)));
        starting.buffered(CONNECTED_AT_ONCE).collect::<Vec<Worker>>()
    };
    drop(start_all().await);
    let index = manager.replica().index();
    let mut workers = start_all().await;
    let entries = manager.replica().index() - index;
    assert!(entries <= WORKERS as u64, "a restart of all makes {entries} entries in the log");
    assert_eq!(workers.iter_mut().map(Worker::take_messages).sum::<usize>(), 0, "each has got all in its first ones");

    let spec = ServiceSpec {
        name: "one".into(),
        run: RunSpec { executor: Executor::Files, ..RunSpec::default() },
        mode: Mode::Replicated(1),
        constraints: vec![Constraint::parse("node.hostname==w17").unwrap()],
        ..ServiceSpec::default()
    };
    manager.proposer().propose(actor(), Command::CreateService { id: ServiceId::new("one"), spec }).await.unwrap();
    let change = workers[17].assignments.message().await.unwrap().unwrap();
    assert_eq!(change.changes.len(), 1);
    assert_eq!(workers.iter_mut().map(Worker::take_messages).sum::<usize>(), 0);
    manager.shutdown().await;
}
