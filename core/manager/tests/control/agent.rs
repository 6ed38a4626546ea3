//! A fake worker: opens a session, applies assignments in order and sends receipts for its files.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::Channel;
use tonic::{Code, Status};
use wardroom_api::net::{Net, TcpNet};
use wardroom_api::v1::assignment_change::Change;
use wardroom_api::v1::dispatcher_client::DispatcherClient;
use wardroom_api::{channel, v1};
use wardroom_ca::{ExpectPeer, NodeTls};
use wardroom_keys::{OsRandom, TransitDecryptor, TransitOffer, receipt_digest};

use crate::fixture::{Fleet, in_time};

/// What a worker has received so far.
#[derive(Clone, Default)]
pub(crate) struct WorkerState {
    /// Values by version id.
    pub(crate) values: BTreeMap<String, Vec<u8>>,
    keys: BTreeMap<String, Vec<u8>>,
    pub(crate) tasks: BTreeMap<String, v1::TaskAssignment>,
    /// Version ids of all values, including withdrawn ones.
    pub(crate) ever: BTreeSet<String>,
    pub(crate) sessions: u32,
}

/// A worker that follows every assignment at once.
pub(crate) struct Agent {
    pub(crate) received: watch::Receiver<WorkerState>,
    task: JoinHandle<()>,
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A channel with a worker's certificate.
pub(crate) fn line(address: &str, tls: &NodeTls) -> Channel {
    let address = address.to_owned();
    let tls = tls.clone();
    channel::lazy(move || {
        let address = address.clone();
        let tls = tls.clone();
        async move {
            let stream = TcpNet.connect(&address).await.map_err(std::io::Error::other)?;
            tls.connect(stream, ExpectPeer::AnyManager).await.map_err(std::io::Error::other)
        }
    })
}

impl Agent {
    pub(crate) fn start(fleet: &Fleet, node_id: &str) -> Self {
        let lines: Vec<Channel> = {
            let tls = fleet.worker_tls(node_id);
            fleet.addresses().iter().map(|address| line(address, &tls)).collect()
        };
        let hostname = format!("host-{node_id}");
        let (sender, received) = watch::channel(WorkerState::default());
        let task = tokio::spawn(async move {
            loop {
                for line in &lines {
                    let client = channel::dispatcher(line.clone());
                    if let Err(status) = serve(client, &hostname, &sender).await {
                        // `Cancelled` means that the connection closed during the call.
                        let expected =
                            [Code::FailedPrecondition, Code::Unavailable, Code::InvalidArgument, Code::Cancelled];
                        // This error means the same: the server closed the connection during the call.
                        let goodbye =
                            status.code() == Code::Internal && status.message().starts_with("h2 protocol error");
                        assert!(goodbye || expected.contains(&status.code()), "{status:?}");
                    }
                    // Real agents wait between two attempts, too.
                    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                }
            }
        });
        Self { received, task }
    }

    pub(crate) async fn until(&mut self, what: &str, condition: impl Fn(&WorkerState) -> bool) {
        in_time(what, self.received.wait_for(|received| condition(received))).await.unwrap();
    }

    /// The values that the worker's tasks can read now.
    pub(crate) fn values(&self) -> BTreeSet<Vec<u8>> {
        self.received.borrow().values.values().cloned().collect()
    }
}

/// Runs one session until it ends.
async fn serve(
    mut client: DispatcherClient<Channel>,
    hostname: &str,
    shared: &watch::Sender<WorkerState>,
) -> Result<(), Status> {
    let mut session =
        client.session(v1::SessionRequest { hostname: hostname.into(), ..Default::default() }).await?.into_inner();
    let opened = session.message().await?.ok_or_else(|| Status::unavailable("no session"))?;
    let session_id = opened.session_id;
    let mut received = WorkerState { sessions: shared.borrow().sessions + 1, ..WorkerState::default() };
    shared.send_replace(received.clone());
    let inventory = v1::ReportRequest { session_id: session_id.clone(), inventory: true, ..Default::default() };
    client.report(inventory).await?;
    let offer = TransitOffer::new(&OsRandom);
    let request = v1::AssignmentsRequest { session_id: session_id.clone(), transit_key: offer.public().to_vec() };
    let mut offer = Some(offer);
    let mut transit = None;
    let mut assignments = client.assignments(request).await?.into_inner();
    let mut beats = tokio::time::interval(std::time::Duration::from_millis(opened.heartbeat_ms / 2));
    let mut sequence = 0;
    loop {
        tokio::select! {
            biased;
            end = session.message() => return end.map(|_| ()),
            message = assignments.message() => {
                let Some(message) = message? else { return Ok(()) };
                assert_eq!(message.applies_to, sequence, "messages are chained");
                assert_eq!(message.complete, sequence == 0);
                sequence = message.results_in;
                if let Some(offer) = offer.take() {
                    transit = Some(offer.decryptor(&message.transit_key).expect("the first message has a key"));
                }
                let decryptor = transit.as_mut().expect("there was a first message");
                let report = apply_message(&mut received, message, decryptor);
                shared.send_replace(received.clone());
                client.report(v1::ReportRequest { session_id: session_id.clone(), ..report }).await?;
            }
            _ = beats.tick() => {
                client.heartbeat(v1::HeartbeatRequest { session_id: session_id.clone() }).await?;
            }
        }
    }
}

fn apply_message(
    received: &mut WorkerState,
    message: v1::AssignmentsMessage,
    transit: &mut TransitDecryptor,
) -> v1::ReportRequest {
    let mut report = v1::ReportRequest::default();
    for change in message.changes {
        match change.change.unwrap() {
            Change::Secret(secret) => {
                let id = secret.version_id;
                let opened = transit
                    .decrypt(&id, &secret.encrypted)
                    .expect("the value belongs to this stream and arrives in order");
                received.ever.insert(id.clone());
                received.values.insert(id.clone(), opened.value.expose().to_vec());
                received.keys.insert(id, opened.digest_key.expose().to_vec());
            }
            Change::Task(task) => apply_assignment(received, task, &mut report),
            Change::SecretRemoved(id) => {
                assert!(received.values.remove(&id).is_some(), "a withdrawn value was sent before");
            }
            Change::TaskForgotten(id) => {
                assert!(!received.tasks.contains_key(&id), "a forgotten task has ended before");
            }
            Change::TaskRemoved(id) => {
                let task = received.tasks.remove(&id).expect("a withdrawn task was assigned before");
                report
                    .receipts
                    .extend(task.files.iter().map(|file| receipt(&id, file, v1::FileRecordState::Erased, None)));
            }
        }
    }
    report
}

fn apply_assignment(received: &mut WorkerState, task: v1::TaskAssignment, report: &mut v1::ReportRequest) {
    let stops = task.desired() > v1::TaskState::Running;
    let files = if stops { Vec::new() } else { task.files.clone() };
    let before = received.tasks.get(&task.id).map_or_default(|task| task.files.clone());
    let state = if stops { v1::TaskState::Shutdown } else { v1::TaskState::Running };
    report.tasks.push(v1::TaskReport { task_id: task.id.clone(), state: state.into(), ..Default::default() });
    for file in &files {
        let value = received.values.get(&file.version_id).expect("values come before the tasks that use them");
        let digest = receipt_digest(&received.keys[&file.version_id], value);
        report.receipts.push(receipt(&task.id, file, v1::FileRecordState::Present, Some(digest)));
    }
    for gone in before.iter().filter(|old| !files.iter().any(|new| new.version_id == old.version_id)) {
        report.receipts.push(receipt(&task.id, gone, v1::FileRecordState::Erased, None));
    }
    received.tasks.insert(task.id.clone(), v1::TaskAssignment { files, ..task });
}

fn receipt(task: &str, file: &v1::SecretFile, state: v1::FileRecordState, digest: Option<[u8; 32]>) -> v1::Receipt {
    v1::Receipt {
        task_id: task.to_owned(),
        secret_id: file.secret_id.clone(),
        version: file.version,
        target: file.target.clone(),
        state: state.into(),
        digest: digest.map_or_default(Vec::from),
        message: String::new(),
    }
}
