//! Test support: one worker with files in a map and simulated workloads, and a manager that records its reports.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::MutexGuard;
use tokio::time::Instant;
use wardroom_api::v1::{FileRecordState, Receipt, ReportRequest, RunSpec, TaskReport, TaskState};
use wardroom_keys::SecretBytes;

use super::*;
use crate::assignments::tests::Change;
use crate::assignments::{Desired, ServiceInfo, Update};
use crate::executor::Executor;
use crate::ids::{SecretId, TaskId, VersionId};
use crate::reads::Watcher;
use crate::report::Ledger;
use crate::simulated::{Simulated, SimulatedFiles};
use crate::values::{Driver, Value};
use crate::worker::{Worker, erase_expired_values};

pub(super) const KEY: &[u8] = b"digest key";

/// One worker, and the manager it reports to.
pub(super) struct TestWorker {
    worker: Arc<Mutex<Worker>>,
    pub(super) shared: Shared,
    pub(super) outbox: Arc<Outbox>,
    pub(super) files: Arc<SimulatedFiles>,
    pub(super) workloads: Arc<Simulated>,
    pub(super) values: Arc<Values>,
    pub(super) logs: Arc<Logs>,
    /// The leases of values that are sent from now on.
    pub(super) leases: BTreeMap<VersionId, Duration>,
    /// The bytes of versions that differ from [`value`].
    pub(super) contents: BTreeMap<u32, Vec<u8>>,
    pub(super) driver: String,
    /// The tasks that the next message lists as started by this worker.
    pub(super) started: BTreeSet<TaskId>,
    sequence: u64,
    pub(super) received: Received,
}

/// The reports that the manager has received, in their order.
#[derive(Default)]
pub(super) struct Received {
    pub(super) tasks: BTreeMap<String, TaskReport>,
    pub(super) receipts: BTreeMap<(String, u32, String), Receipt>,
    pub(super) reports: Vec<ReportRequest>,
}

impl Received {
    pub(super) fn state(&self, task: &str) -> Option<TaskState> {
        self.tasks.get(task).map(TaskReport::state)
    }

    pub(super) fn file_record(&self, task: &str, version: u32, target: &str) -> Option<FileRecordState> {
        self.receipts.get(&(task.to_owned(), version, target.to_owned())).map(Receipt::state)
    }
}

pub(super) fn test_worker() -> TestWorker {
    test_worker_on(|workloads| workloads)
}

/// Creates a worker whose executor is built from the simulated workloads by `executor`.
pub(super) fn test_worker_on(executor: impl FnOnce(Arc<Simulated>) -> Arc<dyn Executor>) -> TestWorker {
    start_worker(Arc::default(), Arc::default(), executor)
}

/// Starts a worker on the files that an earlier one may have left.
pub(super) fn start_worker(
    files: Arc<SimulatedFiles>,
    workloads: Arc<Simulated>,
    executor: impl FnOnce(Arc<Simulated>) -> Arc<dyn Executor>,
) -> TestWorker {
    let leftovers = Leftovers::find(&*files);
    leftovers.erase_unadoptable(&*files).unwrap();
    let values = Arc::new(Values::default());
    let outbox = Arc::new(Outbox::default());
    let logs = Arc::new(Logs::default());
    let executors = Executors { process: executor(workloads.clone()), files: workloads.clone(), container: None };
    let shared = Shared {
        template_limiter: Arc::default(),
        files: files.clone(),
        executors,
        values: values.clone(),
        outbox: outbox.clone(),
        logs: logs.clone(),
        reads: Reads::start(Watcher::Disabled, Arc::new(|_, _| ()), Arc::new(drop)),
        node: Arc::default(),
        timings: TaskTimings::default(),
        restart: CancellationToken::new(),
    };
    let worker = Arc::new(Mutex::new(Worker::new(shared.clone(), leftovers)));
    let expiring = Arc::clone(&worker);
    tokio::spawn(async move { erase_expired_values(&expiring).await });
    TestWorker {
        worker,
        shared,
        outbox,
        files,
        workloads,
        values,
        logs,
        leases: BTreeMap::new(),
        contents: BTreeMap::new(),
        driver: String::new(),
        started: BTreeSet::new(),
        sequence: 0,
        received: Received::default(),
    }
}

pub(super) fn value(version: u32) -> Vec<u8> {
    format!("c4n4ry-{version}").into_bytes()
}

pub(super) fn version_id(version: u32) -> VersionId {
    VersionId::new(format!("v{version}"))
}

pub(super) fn file(target: &str, version: u32) -> AssignedFile {
    AssignedFile {
        target: target.into(),
        secret: SecretId::new("s"),
        version_id: version_id(version),
        version,
        uid: 0,
        gid: 0,
        mode: 0o444,
        is_config: false,
        signal: None,
    }
}

pub(super) fn wanted(desired: Desired, files: Vec<AssignedFile>) -> AssignedTask {
    AssignedTask {
        id: TaskId::new("t1"),
        name: "web.1".into(),
        service: Arc::new(ServiceInfo::default()),
        slot: 1,
        run: Arc::new(RunSpec { command: vec!["serve".into()], ..RunSpec::default() }),
        desired,
        files,
        expired: Vec::new(),
        withdrawn: Vec::new(),
        credentials: None,
        swarm_values: Vec::new(),
        monitor_ms: 0,
        loses_revoked_file: false,
        revoked_targets: Vec::new(),
    }
}

/// Task t1, and the values that its files list.
pub(super) fn assigned(desired: Desired, files: Vec<AssignedFile>) -> Vec<Change> {
    let values = files.iter().map(|file| Change::Value(file.version_id.clone()));
    let mut changes: Vec<Change> = values.collect();
    changes.push(Change::Task(wanted(desired, files)));
    changes
}

impl TestWorker {
    pub(super) fn worker(&self) -> MutexGuard<'_, Worker> {
        self.worker.lock()
    }

    /// Simulates an answer from the manager without any content.
    pub(super) fn contact(&self) {
        self.values.renew_leases(Instant::now());
    }

    /// Opens a new session, whose complete message has these changes.
    pub(super) fn reconnect_with(&mut self, changes: Vec<Change>) {
        self.worker().assignments.disconnected();
        self.outbox.change(Ledger::begin_session);
        self.sequence = 0;
        self.send(changes);
    }

    /// The value that the manager sends for a version.
    pub(super) fn value(&self, version: u32) -> Value {
        let bytes = self.contents.get(&version).cloned().unwrap_or_else(|| value(version));
        Value {
            bytes: SecretBytes::new(bytes),
            digest_key: SecretBytes::new(KEY.to_vec()),
            driver: Driver::from_name(&self.driver),
            lease: self.leases.get(&version_id(version)).copied(),
        }
    }

    pub(super) fn send(&mut self, changes: Vec<Change>) {
        let update = Update {
            complete: self.sequence == 0,
            applies_to: self.sequence,
            results_in: self.sequence + 1,
            started: std::mem::take(&mut self.started),
            ..Update::default()
        };
        let incoming = update.with(changes, |id| self.value(id.to_string()[1..].parse().unwrap()));
        self.sequence += 1;
        self.worker().apply(incoming).unwrap();
    }

    /// Assigns task t1, with the values that its files list.
    pub(super) fn assign(&mut self, desired: Desired, files: Vec<AssignedFile>) {
        self.send(assigned(desired, files));
    }

    /// Receives and acknowledges reports until they satisfy `condition`.
    pub(super) async fn until(&mut self, condition: impl Fn(&Received) -> bool) {
        let listening = async {
            while !condition(&self.received) {
                let report = self.outbox.next("session").await;
                self.received.reports.push(report.clone());
                for task in report.tasks {
                    self.received.tasks.insert(task.task_id.clone(), task);
                }
                for receipt in report.receipts {
                    let key = (receipt.task_id.clone(), receipt.version, receipt.target.clone());
                    self.received.receipts.insert(key, receipt);
                }
                self.outbox.change(Ledger::acknowledge);
            }
        };
        tokio::time::timeout(Duration::from_secs(60), listening).await.expect("the expected report arrives");
    }

    pub(super) async fn running(&mut self, files: Vec<AssignedFile>) {
        self.assign(Desired::Running, files);
        self.until(|received| received.state("t1") == Some(TaskState::Running)).await;
    }
}
