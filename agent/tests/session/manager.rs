//! Simulates managers that follow a script, behind real TLS, over a network in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming, async_trait};
use wardroom_api::v1::dispatcher_server::{Dispatcher, DispatcherServer};
use wardroom_api::v1::*;
use wardroom_ca::{IssueRequest, Issued, ManualClock, NODE_LIFETIME, NodeTls, Role, Root};
use wardroom_keys::{Decrypted, SecretBytes, SeededRandom, TransitEncryptor, TransitOffer};

use crate::net::MemoryNet;

pub(crate) const CLUSTER: &str = "cluster1";
const NOW_MS: i64 = 1_800_000_000_000;
/// The digest key of every value in these tests.
pub(crate) const RECEIPT_KEY: [u8; 32] = [7; 32];
pub(crate) const REMOVED: &str =
    "Permission denied: node worker1 was removed from swarm. It must join the cluster again";

/// Issues the certificates of one cluster.
pub(crate) struct Authority {
    root: Root,
    clock: Arc<ManualClock>,
    random: SeededRandom,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let clock = Arc::new(ManualClock::new(NOW_MS));
        let random = SeededRandom::new(1);
        Self { root: Root::create(CLUSTER, &*clock, &random).unwrap(), clock, random }
    }

    pub(crate) fn tls(&self, node_id: &str, role: Role) -> NodeTls {
        let issued = self.issue(node_id, role);
        NodeTls::new(self.root.certificate_pem(), &issued.certificate_pem, &issued.key, self.clock.clone()).unwrap()
    }

    /// Issues a certificate with its key.
    pub(crate) fn issue(&self, node_id: &str, role: Role) -> Issued {
        let request = IssueRequest { node_id, role, lifetime: NODE_LIFETIME, now_ms: NOW_MS };
        self.root.issue(&request, &self.random).unwrap()
    }
}

/// A simulated manager, which tests can control.
#[derive(Clone)]
pub(crate) struct FakeManager(Arc<Inner>);

#[derive(Clone, Default)]
enum Lead {
    #[default]
    Own,
    Of(String),
    Nobody,
}

struct Inner {
    received: watch::Sender<Received>,
    lead: Mutex<Lead>,
    managers: Mutex<Vec<String>>,
    complete: Mutex<Vec<assignment_change::Change>>,
    sessions: Mutex<Vec<mpsc::Sender<Result<SessionMessage, Status>>>>,
    assignments: Mutex<Vec<Assigned>>,
    refuse_reports: AtomicU32,
    mute_heartbeats: AtomicU32,
    period_ms: AtomicU64,
    removed: AtomicBool,
    instructed: Mutex<SessionMessage>,
}

/// One open stream of assignments.
struct Assigned {
    stream: mpsc::Sender<Result<AssignmentsMessage, Status>>,
    encryptor: TransitEncryptor,
}

impl Assigned {
    /// Encrypts the values and sends the message. In scripts, the `encrypted` field contains the digest key and the
    /// value in clear.
    async fn send(&mut self, mut message: AssignmentsMessage, changes: &[assignment_change::Change]) {
        for mut change in changes.iter().cloned() {
            if let assignment_change::Change::Secret(secret) = &mut change {
                let (key, value) = secret.encrypted.split_at(RECEIPT_KEY.len());
                let opened =
                    Decrypted { value: SecretBytes::new(value.to_vec()), digest_key: SecretBytes::new(key.to_vec()) };
                secret.encrypted = self.encryptor.encrypt(&secret.version_id, &opened);
            }
            message.changes.push(AssignmentChange { change: Some(change) });
        }
        let _ = self.stream.send(Ok(message)).await;
    }
}

/// What this manager has received so far.
#[derive(Default, Debug)]
pub(crate) struct Received {
    pub(crate) sessions: u32,
    pub(crate) refused: u32,
    pub(crate) heartbeats: u32,
    /// The version that the last worker sent when it opened a session.
    pub(crate) version: String,
    /// For each session, whether its first report was an inventory, and which targets it listed as present.
    pub(crate) first_reports: Vec<(bool, BTreeSet<String>)>,
    pub(crate) tasks: BTreeMap<String, TaskReport>,
    pub(crate) receipts: BTreeMap<String, Receipt>,
    /// Targets whose files were erased because of a lease.
    pub(crate) expiries: Vec<String>,
    reported: u32,
}

impl Received {
    pub(crate) fn state(&self, task: &str) -> Option<TaskState> {
        self.tasks.get(task).map(TaskReport::state)
    }

    pub(crate) fn file_record(&self, target: &str) -> Option<FileRecordState> {
        self.receipts.get(target).map(Receipt::state)
    }
}

impl FakeManager {
    /// Starts a manager that answers at `address`.
    pub(crate) fn start(net: &MemoryNet, address: &str, tls: NodeTls) -> Self {
        let manager = Self(Arc::new(Inner {
            received: watch::Sender::default(),
            lead: Mutex::default(),
            managers: Mutex::default(),
            complete: Mutex::default(),
            sessions: Mutex::default(),
            assignments: Mutex::default(),
            refuse_reports: AtomicU32::new(0),
            mute_heartbeats: AtomicU32::new(0),
            period_ms: AtomicU64::new(1000),
            removed: AtomicBool::new(false),
            instructed: Mutex::default(),
        }));
        let mut arriving = net.listen(address);
        let (incoming, served) = mpsc::channel::<io::Result<DuplexStream>>(8);
        tokio::spawn(async move {
            while let Some(stream) = arriving.recv().await {
                let Ok((mut secured, ..)) = tls.accept(stream).await else {
                    continue;
                };
                let (near, mut far) = duplex(64 * 1024);
                tokio::spawn(async move { copy_bidirectional(&mut secured, &mut far).await });
                let _ = incoming.send(Ok(near)).await;
            }
        });
        let service = DispatcherServer::new(manager.clone());
        tokio::spawn(Server::builder().add_service(service).serve_with_incoming(ReceiverStream::new(served)));
        manager
    }

    pub(crate) fn lead(&self) {
        *self.0.lead.lock().unwrap() = Lead::Own;
    }

    pub(crate) fn follow(&self, leader: Option<&str>) {
        *self.0.lead.lock().unwrap() = leader.map_or(Lead::Nobody, |leader| Lead::Of(leader.to_owned()));
    }

    /// Sets the managers that sessions list.
    pub(crate) fn announce_managers(&self, addresses: &[&str]) {
        *self.0.managers.lock().unwrap() = addresses.iter().map(|&address| address.to_owned()).collect();
    }

    /// Sends a message to every open session. Later sessions begin with the same content, except for the session's id
    /// and managers.
    pub(crate) async fn instruct(&self, message: SessionMessage) {
        *self.0.instructed.lock().unwrap() = message.clone();
        let open = self.0.sessions.lock().unwrap().clone();
        for stream in open {
            let _ = stream.send(Ok(message.clone())).await;
        }
    }

    /// Tells the worker from now on that it was removed.
    pub(crate) fn remove(&self) {
        self.0.removed.store(true, Ordering::SeqCst);
    }

    fn admit(&self) -> Result<(), Status> {
        if self.0.removed.load(Ordering::SeqCst) {
            self.0.received.send_modify(|received| received.refused += 1);
            return Err(Status::permission_denied(REMOVED));
        }
        Ok(())
    }

    /// Sets the complete message of later sessions.
    pub(crate) fn assign(&self, changes: Vec<assignment_change::Change>) {
        *self.0.complete.lock().unwrap() = changes;
    }

    /// Sends an incremental message to all open sessions.
    pub(crate) async fn change(&self, applies_to: u64, changes: Vec<assignment_change::Change>) {
        let mut open = std::mem::take(&mut *self.0.assignments.lock().unwrap());
        for assigned in &mut open {
            let message = AssignmentsMessage { applies_to, results_in: applies_to + 1, ..Default::default() };
            assigned.send(message, &changes).await;
        }
        self.0.assignments.lock().unwrap().append(&mut open);
    }

    /// Ends every session, like a manager that is no longer the leader.
    pub(crate) fn cut(&self) {
        self.0.sessions.lock().unwrap().clear();
        self.0.assignments.lock().unwrap().clear();
    }

    pub(crate) fn refuse_reports(&self, times: u32) {
        self.0.refuse_reports.store(times, Ordering::SeqCst);
    }

    /// Sets the heartbeat period.
    pub(crate) fn pace(&self, period: Duration) {
        let period_ms = u64::try_from(period.as_millis()).unwrap();
        self.0.period_ms.store(period_ms, Ordering::SeqCst);
    }

    /// Leaves the next heartbeats unanswered.
    pub(crate) fn mute_heartbeats(&self, times: u32) {
        self.0.mute_heartbeats.store(times, Ordering::SeqCst);
    }

    pub(crate) async fn until(&self, enough: impl FnMut(&Received) -> bool) {
        let mut received = self.0.received.subscribe();
        let waiting = tokio::time::timeout(Duration::from_secs(60), received.wait_for(enough)).await;
        assert!(waiting.is_ok(), "not heard in time: {:?}", self.0.received.borrow());
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Received) -> T) -> T {
        read(&self.0.received.borrow())
    }
}

fn take_one(counter: &AtomicU32) -> bool {
    counter.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok()
}

#[async_trait]
impl Dispatcher for FakeManager {
    type SessionStream = ReceiverStream<Result<SessionMessage, Status>>;
    type AssignmentsStream = ReceiverStream<Result<AssignmentsMessage, Status>>;
    type LogRequestsStream = ReceiverStream<Result<LogRequest, Status>>;

    async fn log_requests(&self, _: Request<LogRequestsRequest>) -> Result<Response<Self::LogRequestsStream>, Status> {
        Err(Status::unimplemented("nobody reads logs here"))
    }

    async fn publish_logs(&self, _: Request<Streaming<LogBatch>>) -> Result<Response<PublishLogsResponse>, Status> {
        Err(Status::unimplemented("nobody reads logs here"))
    }

    async fn session(&self, request: Request<SessionRequest>) -> Result<Response<Self::SessionStream>, Status> {
        self.admit()?;
        let lead = self.0.lead.lock().unwrap().clone();
        if !matches!(lead, Lead::Own) {
            self.0.received.send_modify(|received| received.refused += 1);
            let mut status = Status::failed_precondition("not the leader");
            if let Lead::Of(leader) = lead {
                status.metadata_mut().insert("wardroom-leader", leader.parse().unwrap());
            }
            return Err(status);
        }
        self.0.received.send_modify(|received| {
            received.sessions += 1;
            received.version = request.into_inner().version;
            received.reported = 0;
        });
        let (messages, stream) = mpsc::channel(4);
        let session_id = format!("session-{}", self.read(|received| received.sessions));
        let first = SessionMessage {
            session_id,
            heartbeat_ms: self.0.period_ms.load(Ordering::SeqCst),
            managers: self.0.managers.lock().unwrap().clone(),
            ..self.0.instructed.lock().unwrap().clone()
        };
        messages.send(Ok(first)).await.unwrap();
        self.0.sessions.lock().unwrap().push(messages);
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn heartbeat(&self, _request: Request<HeartbeatRequest>) -> Result<Response<HeartbeatResponse>, Status> {
        self.admit()?;
        if take_one(&self.0.mute_heartbeats) {
            std::future::pending::<()>().await;
        }
        self.0.received.send_modify(|received| received.heartbeats += 1);
        let period_ms = self.0.period_ms.load(Ordering::SeqCst);
        Ok(Response::new(HeartbeatResponse { period_ms }))
    }

    async fn assignments(
        &self,
        request: Request<AssignmentsRequest>,
    ) -> Result<Response<Self::AssignmentsStream>, Status> {
        let (stream, receiver) = mpsc::channel(16);
        let offer = TransitOffer::new(&SeededRandom::new(2));
        let first = AssignmentsMessage {
            complete: true,
            results_in: 1,
            transit_key: offer.public().to_vec(),
            ..Default::default()
        };
        let encryptor = offer.encryptor(&request.get_ref().transit_key).unwrap();
        let mut assigned = Assigned { stream, encryptor };
        let changes = self.0.complete.lock().unwrap().clone();
        assigned.send(first, &changes).await;
        self.0.assignments.lock().unwrap().push(assigned);
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn report(&self, request: Request<ReportRequest>) -> Result<Response<ReportResponse>, Status> {
        self.admit()?;
        if take_one(&self.0.refuse_reports) {
            return Err(Status::unavailable("no quorum"));
        }
        let report = request.into_inner();
        self.0.received.send_modify(|received| {
            if received.reported == 0 {
                let present = report.receipts.iter().filter(|receipt| receipt.state() == FileRecordState::Present);
                let targets = present.map(|receipt| receipt.target.clone()).collect();
                received.first_reports.push((report.inventory, targets));
            }
            received.reported += 1;
            received.tasks.extend(report.tasks.into_iter().map(|task| (task.task_id.clone(), task)));
            let expiries = report.receipts.iter().filter(|receipt| receipt.message == "lease ran out");
            received.expiries.extend(expiries.map(|receipt| receipt.target.clone()));
            received.receipts.extend(report.receipts.into_iter().map(|receipt| (receipt.target.clone(), receipt)));
        });
        Ok(Response::new(ReportResponse { index: 1 }))
    }
}
