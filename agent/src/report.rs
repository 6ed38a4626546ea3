//! Collects task states and receipts for the manager, and keeps each until it is acknowledged. Only the latest state of
//! each task and file is kept.
//!
//! ```text
//! tasks ──> Ledger ──take──> ReportRequest ──> manager
//!             ^ └── lost: back into the ledger, unless something newer is there
//!             └──── acknowledged: no longer owed, kept for the next inventory
//! ```
//!
//! A session begins with an inventory: everything that this worker holds, and every task's state. The manager treats
//! files that an inventory leaves out as erased. So an inventory is never split, and it waits until no task is writing
//! or erasing files. If it is too large for one report, task states, failures and erasures are sent before it. If a
//! worker still holds more files than an inventory can contain, it sends plain reports until the inventory fits. Until
//! then the manager may list files that are already gone, but never the reverse. A worker that has just started holds
//! no files, so its first inventory always fits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use wardroom_api::v1::{self, FileRecordState, ReadReceipt, Receipt, ReportRequest, TaskReport};

use crate::ids::{ReceiptKey, TaskId};
use crate::reads::Reading;

/// How long a read receipt waits for others, so that one report and one entry of the managers' log contain them all.
const READS_PAUSE: Duration = Duration::from_millis(200);
/// A manager stores each report as one entry of its log. It refuses reports of about 1 MiB or more, and those with more
/// than 2000 tasks or receipts. An inventory cannot be split and may have 8000.
const ITEMS_MAX: usize = 1900;
const INVENTORY_ITEMS_MAX: usize = 7900;
const BYTES_MAX: usize = 960 * 1024;
/// What an item may need in a manager's log in addition to its size on the wire.
const ITEM_BYTES: usize = 20;

/// The remaining capacity of one report.
struct Budget {
    items: usize,
    bytes: usize,
}

impl Budget {
    /// Returns whether the item fits. An item that is too large for any report is accepted if it is alone.
    fn takes(&mut self, item: &impl Message) -> bool {
        let bytes = ITEM_BYTES + item.encoded_len();
        if self.items == 0 || (bytes > self.bytes && self.bytes < BYTES_MAX) {
            return false;
        }
        self.items -= 1;
        self.bytes = self.bytes.saturating_sub(bytes);
        true
    }

    /// Removes the first entries from `all`, as many as fit.
    fn split_first<K: Ord + Clone, V, M: Message>(
        &mut self,
        all: &mut BTreeMap<K, V>,
        message: impl Fn(&V) -> &M,
    ) -> BTreeMap<K, V> {
        let first_left = all.iter().find(|(_, item)| !self.takes(message(item))).map(|(key, _)| key.clone());
        let rest = first_left.map(|first_left| all.split_off(&first_left)).unwrap_or_default();
        std::mem::replace(all, rest)
    }
}

#[derive(Clone, Default)]
struct Batch {
    tasks: BTreeMap<TaskId, TaskReport>,
    receipts: BTreeMap<ReceiptKey, Receipt>,
    reads: BTreeMap<ReceiptKey, Read>,
}

#[derive(Clone)]
struct Read {
    reading: Reading,
    /// The receipt as it is sent, except for its age.
    receipt: ReadReceipt,
}

impl Read {
    fn new(key: &ReceiptKey, reading: Reading) -> Self {
        let state = match reading {
            Reading::Watched => v1::Reading::Watched,
            Reading::Read(_) => v1::Reading::Read,
            Reading::Unknown => v1::Reading::Unknown,
        };
        let ReceiptKey { task: task_id, secret: secret_id, version, target } = key.clone();
        let receipt = ReadReceipt { task_id, secret_id, version, target, reading: state.into(), age_ms: 0 };
        Self { reading, receipt }
    }

    fn at(&self, now: Instant) -> ReadReceipt {
        let age = match self.reading {
            Reading::Read(at) => now.duration_since(at),
            Reading::Watched | Reading::Unknown => Duration::ZERO,
        };
        ReadReceipt { age_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX), ..self.receipt.clone() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    Inventory,
    First,
}

/// The state of all reports: known, owed and in flight. Does no I/O.
#[derive(Default)]
pub(crate) struct Ledger {
    /// The latest state of each assigned task, and the receipts of all files that are present.
    current: Batch,
    /// What is not acknowledged yet and not in flight.
    pending: Batch,
    /// Receipts that are sent before all others, and that no later one replaces: of files that were erased because
    /// their lease expired, and of files that outlast their task.
    first: BTreeMap<ReceiptKey, Receipt>,
    /// The report that was sent and is not acknowledged yet.
    in_flight: Option<(Batch, Kind)>,
    inventory_pending: bool,
    /// When read receipts are sent, if there is nothing else to report until then.
    reads_due: Option<Instant>,
    /// Tasks that are writing or erasing files at this moment.
    changing_tasks: BTreeSet<TaskId>,
    /// Why the last task that has failed did so.
    failure: Option<String>,
}

impl Ledger {
    /// Queues the state of a task. It replaces an earlier state that was not sent yet.
    pub(crate) fn queue_task_report(&mut self, report: TaskReport) {
        let id = TaskId::new(report.task_id.clone());
        if matches!(report.state(), v1::TaskState::Failed | v1::TaskState::Rejected) {
            self.failure = Some(report.error.clone());
        }
        self.current.tasks.insert(id.clone(), report.clone());
        self.pending.tasks.insert(id, report);
    }

    pub(crate) fn queue_receipt(&mut self, receipt: Receipt) {
        let key = key(&receipt);
        match receipt.state() {
            FileRecordState::Present => {
                let before = self.current.receipts.insert(key.clone(), receipt.clone());
                // After a restore, another value can have the same version number. Earlier reads were not of this one.
                if before.is_some_and(|before| before.digest != receipt.digest) {
                    self.current.reads.entry(key.clone()).and_modify(|read| *read = Read::new(&key, Reading::Unknown));
                }
                self.queue_read_receipt(&key);
            }
            FileRecordState::Erased => {
                self.current.receipts.remove(&key);
                self.current.reads.remove(&key);
                // Keep an unsent reading, because a program may have read the file and ended before the next report.
                let was_read = |read: &Read| matches!(read.reading, Reading::Read(_));
                if !self.pending.reads.get(&key).is_some_and(was_read) {
                    self.pending.reads.remove(&key);
                }
            }
            // The file could not be written or erased, so its earlier receipt is still valid.
            _ => {}
        }
        self.pending.receipts.insert(key, receipt);
    }

    /// Records whether a file was read. A later reading means that the program has returned to this version. If
    /// readings cannot be tracked for a file, that stays so when the same file is written again.
    pub(crate) fn record_reading(&mut self, key: &ReceiptKey, reading: Reading) {
        let before = self.current.reads.get(key).map(|read| read.reading);
        let is_known = match before {
            None => false,
            Some(Reading::Read(first)) => !matches!(reading, Reading::Read(at) if at > first),
            Some(before) => reading == Reading::Watched || reading == before,
        };
        if !is_known {
            self.current.reads.insert(key.clone(), Read::new(key, reading));
            self.queue_read_receipt(key);
        }
    }

    /// Queues the read receipt of a file, if the file's own receipt says that it is present.
    fn queue_read_receipt(&mut self, key: &ReceiptKey) {
        if let Some(read) = self.current.reads.get(key)
            && self.current.receipts.contains_key(key)
        {
            if self.pending.reads.is_empty() {
                self.reads_due = Some(Instant::now() + READS_PAUSE);
            }
            self.pending.reads.insert(key.clone(), read.clone());
        }
    }

    /// Queues the receipt of a file that was erased because its lease expired, and drops what was owed about it before.
    /// It is sent first, whatever happens to the file later. `current.reads` stays, because the program may still have
    /// the value.
    pub(crate) fn queue_lease_expiry(&mut self, receipt: Receipt) {
        let key = key(&receipt);
        self.current.receipts.remove(&key);
        self.pending.receipts.remove(&key);
        self.pending.reads.remove(&key);
        self.first.insert(key, receipt);
    }

    /// Repeats the receipts of the files of `task` that could not be erased. Call it before the task's end is queued:
    /// with that, the manager counts each file as erased that it does not know to be present.
    pub(crate) fn repeat_present_receipts(&mut self, task: &TaskId) {
        let present = self.current.receipts.iter().filter(|(key, _)| key.task == task.as_str());
        self.first.extend(present.map(|(key, receipt)| (key.clone(), receipt.clone())));
    }

    /// Notes that files of `task` are being written or erased. No inventory is sent until [`Self::end_file_change`].
    pub(crate) fn begin_file_change(&mut self, task: &TaskId) {
        self.changing_tasks.insert(task.clone());
    }

    pub(crate) fn end_file_change(&mut self, task: &TaskId) {
        self.changing_tasks.remove(task);
    }

    /// Removes an unassigned task from later inventories. Receipts that are still owed are sent.
    pub(crate) fn forget(&mut self, task: &TaskId) {
        self.current.tasks.remove(task);
        self.current.reads.retain(|key, _| key.task != task.as_str());
        self.changing_tasks.remove(task);
    }

    /// Starts a new session: an unacknowledged report is owed again, and an inventory is sent first.
    pub(crate) fn begin_session(&mut self) {
        self.requeue_in_flight();
        self.inventory_pending = true;
        for (id, report) in &self.current.tasks {
            self.pending.tasks.entry(id.clone()).or_insert_with(|| report.clone());
        }
        for (key, receipt) in &self.current.receipts {
            self.pending.receipts.entry(key.clone()).or_insert_with(|| receipt.clone());
        }
        let present: Vec<ReceiptKey> = self.current.receipts.keys().cloned().collect();
        for key in present {
            self.queue_read_receipt(&key);
        }
    }

    /// Returns the next report, if there is anything to send. Only one report is in flight at a time.
    fn take(&mut self, session_id: &str) -> Option<ReportRequest> {
        if self.in_flight.is_some() {
            return None;
        }
        let now = Instant::now();
        let (batch, kind) = self.next(now)?;
        let request = ReportRequest {
            session_id: session_id.to_owned(),
            tasks: batch.tasks.values().cloned().collect(),
            receipts: batch.receipts.values().cloned().collect(),
            inventory: kind == Kind::Inventory,
            reads: batch.reads.values().map(|read| read.at(now)).collect(),
        };
        self.in_flight = Some((batch, kind));
        Some(request)
    }

    fn next(&mut self, now: Instant) -> Option<(Batch, Kind)> {
        if !self.first.is_empty() {
            let receipts = Budget { items: ITEMS_MAX, bytes: BYTES_MAX }.split_first(&mut self.first, |item| item);
            let batch = Batch { receipts, ..Batch::default() };
            return Some((batch, Kind::First));
        }
        if self.inventory_pending {
            if !self.changing_tasks.is_empty() {
                return None;
            }
            if let Some(inventory) = self.inventory() {
                self.inventory_pending = false;
                return Some((inventory, Kind::Inventory));
            }
        }
        if self.pending.tasks.is_empty() && self.pending.receipts.is_empty() && self.reads_due > Some(now) {
            return None;
        }
        let batch = self.take_pending();
        (!batch.is_empty()).then_some((batch, Kind::Plain))
    }

    /// Returns everything held and owed, if it fits into one report and no other report must be sent first.
    fn inventory(&mut self) -> Option<Batch> {
        // The inventory must list the file as present, because its bytes are still there. So the receipt of a failed
        // erasure is sent first.
        let hides =
            |(key, receipt): (&ReceiptKey, &Receipt)| !is_present(receipt) && self.current.receipts.contains_key(key);
        if self.pending.receipts.iter().any(hides) {
            return None;
        }
        let mut budget = Budget { items: INVENTORY_ITEMS_MAX, bytes: BYTES_MAX };
        let held = self.current.receipts.iter().filter(|(key, _)| !self.pending.receipts.contains_key(*key));
        let fits = self.pending.tasks.values().all(|report| budget.takes(report))
            && self.pending.receipts.values().all(|receipt| budget.takes(receipt))
            && held.map(|(_, receipt)| receipt).all(|receipt| budget.takes(receipt));
        fits.then(|| {
            let reads = budget.split_first(&mut self.pending.reads, |read| &read.receipt);
            let mut receipts = std::mem::take(&mut self.pending.receipts);
            receipts.extend(self.current.receipts.clone());
            let tasks = std::mem::take(&mut self.pending.tasks);
            Batch { tasks, receipts, reads }
        })
    }

    /// Returns as much as fits into one report. If an inventory is still owed, begins with receipts that the inventory
    /// will not repeat.
    fn take_pending(&mut self) -> Batch {
        let mut budget = Budget { items: ITEMS_MAX, bytes: BYTES_MAX };
        let tasks = budget.split_first(&mut self.pending.tasks, |report| report);
        let mut receipts = BTreeMap::new();
        if self.inventory_pending {
            let pending = std::mem::take(&mut self.pending.receipts);
            let (mut repeated, others): (BTreeMap<_, _>, _) = pending.into_iter().partition(|(_, it)| is_present(it));
            self.pending.receipts = others;
            receipts = budget.split_first(&mut self.pending.receipts, |receipt| receipt);
            self.pending.receipts.append(&mut repeated);
        }
        if !self.inventory_pending || (tasks.is_empty() && receipts.is_empty()) {
            receipts = budget.split_first(&mut self.pending.receipts, |receipt| receipt);
        }
        // Read receipts follow the receipts of all files.
        let are_due = self.pending.receipts.is_empty();
        let reads =
            if are_due { budget.split_first(&mut self.pending.reads, |read| &read.receipt) } else { BTreeMap::new() };
        Batch { tasks, receipts, reads }
    }

    /// Notes that the manager has acknowledged the report in flight.
    pub(crate) fn acknowledge(&mut self) {
        self.in_flight = None;
    }

    /// Queues the report in flight again, because it may not have arrived.
    pub(crate) fn requeue_in_flight(&mut self) {
        let Some((batch, kind)) = self.in_flight.take() else {
            return;
        };
        self.inventory_pending |= kind == Kind::Inventory;
        for (id, report) in batch.tasks {
            self.pending.tasks.entry(id).or_insert(report);
        }
        for (key, receipt) in batch.receipts {
            if kind == Kind::First {
                self.first.entry(key).or_insert(receipt);
            } else if !self.first.contains_key(&key) {
                self.pending.receipts.entry(key).or_insert(receipt);
            }
        }
        for key in batch.reads.into_keys() {
            self.queue_read_receipt(&key);
        }
    }

    fn is_idle(&self) -> bool {
        let owes = !self.pending.is_empty() || !self.first.is_empty() || self.inventory_pending;
        self.in_flight.is_none() && !owes
    }
}

fn key(receipt: &Receipt) -> ReceiptKey {
    ReceiptKey {
        task: receipt.task_id.clone(),
        secret: receipt.secret_id.clone(),
        version: receipt.version,
        target: receipt.target.clone(),
    }
}

fn is_present(receipt: &Receipt) -> bool {
    receipt.state() == FileRecordState::Present
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.tasks.is_empty() && self.receipts.is_empty() && self.reads.is_empty()
    }
}

/// The ledger that the tasks and the session share.
#[derive(Default)]
pub(crate) struct Outbox(watch::Sender<Ledger>);

impl Outbox {
    pub(crate) fn change(&self, change: impl FnOnce(&mut Ledger)) {
        self.0.send_modify(change);
    }

    /// Waits until a task has failed, and returns why.
    pub(crate) async fn failure(&self) -> String {
        let mut changes = self.0.subscribe();
        let failed = changes.wait_for(|ledger| ledger.failure.is_some()).await;
        failed.ok().and_then(|ledger| ledger.failure.clone()).unwrap_or_default()
    }

    /// Waits for the next report. Can be cancelled without losing anything.
    pub(crate) async fn next(&self, session_id: &str) -> ReportRequest {
        let mut changes = self.0.subscribe();
        loop {
            let mut next = None;
            let mut due = None;
            self.0.send_if_modified(|ledger| {
                // From before `take`, or read receipts that become due right after it would wait for another change.
                let now = Instant::now();
                next = ledger.take(session_id);
                due = ledger.reads_due.filter(|due| *due > now);
                false
            });
            if let Some(report) = next {
                return report;
            }
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
        }
    }

    pub(crate) async fn wait_until_acknowledged(&self) {
        // This cannot fail, because the sender exists.
        let _ = self.0.subscribe().wait_for(Ledger::is_idle).await;
    }
}

#[cfg(test)]
#[path = "report_tests.rs"]
mod tests;
