//! Collects task states and receipts for the manager, and keeps each until it is acknowledged. A *receipt* says that a
//! secret file was written or erased, or that this failed. Only the latest state of each task and file is kept.
//!
//! ```text
//! tasks ──> Ledger ──take──> ReportRequest ──> manager
//!             ^ └── lost: back into the ledger, unless something newer is there
//!             └──── acknowledged: no longer pending, but kept for the next inventory
//! ```
//!
//! A session begins with an inventory: every file that this worker has, and every task's state. The manager treats
//! files that an inventory omits as erased. So an inventory is never split, and it waits until no task is writing or
//! erasing files. If it is too large for one report, task states, failures and erasures are sent before it. If a
//! worker still has more files than an inventory can contain, it sends plain reports until the inventory fits. Until
//! then the manager may list files that are already gone, but it never misses a file that exists.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use wardroom_api::v1::{self, FileRecordState, MemoryReceipt, ReadReceipt, Receipt, ReportRequest, TaskReport};

use crate::ids::{ReceiptKey, TaskId};
use crate::reads::Reading;

/// How long to hold back the news that a program has read a file. Reads tend to come in bursts, and batching them into
/// one report saves entries in the managers' Raft log.
const READS_PAUSE: Duration = Duration::from_millis(200);
/// How long reports wait at most to learn who has the value of an erased file. It usually takes a millisecond.
const VERDICT_TIMEOUT: Duration = Duration::from_millis(250);
/// The size limits of a report, chosen a little below those that the managers enforce.
///
/// A manager stores each report as one Raft log entry. It refuses a report of about 1 MiB, or with more than 2000 tasks
/// or 2000 receipts. For an inventory (the full list of a worker's files), which cannot be split, the limit is 8000.
const ITEMS_MAX: usize = 1900;
const INVENTORY_ITEMS_MAX: usize = 7900;
const BYTES_MAX: usize = 960 * 1024;
/// The overhead of one task state or receipt in the managers' Raft log, on top of its protobuf size.
const ITEM_BYTES: usize = 20;

/// The remaining capacity of one report.
struct Budget {
    items_left: usize,
    bytes_left: usize,
}

impl Budget {
    fn new(items: usize) -> Self {
        Self { items_left: items, bytes_left: BYTES_MAX }
    }

    /// Reserves space in the report for `item`, and returns whether it fits. The first item always fits, because an
    /// oversized item would otherwise block the queue forever.
    fn try_reserve(&mut self, item: &impl Message) -> bool {
        let bytes = ITEM_BYTES + item.encoded_len();
        let is_first_item = self.bytes_left >= BYTES_MAX;
        if self.items_left == 0 || (bytes > self.bytes_left && !is_first_item) {
            return false;
        }
        self.items_left -= 1;
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        true
    }

    /// Removes as many entries from the front of `queue` as fit into the report, and returns them. `sent_part` returns
    /// the part of an entry that is sent, and whose size therefore counts.
    fn take_from<K: Ord, V, M: Message>(
        &mut self,
        queue: &mut BTreeMap<K, V>,
        sent_part: impl Fn(&V) -> &M,
    ) -> BTreeMap<K, V> {
        let mut taken = BTreeMap::new();
        while let Some(entry) = queue.first_entry()
            && self.try_reserve(sent_part(entry.get()))
        {
            let (key, item) = entry.remove_entry();
            taken.insert(key, item);
        }
        taken
    }
}

#[derive(Clone, Default)]
struct Batch {
    tasks: BTreeMap<TaskId, TaskReport>,
    receipts: BTreeMap<ReceiptKey, Receipt>,
    reads: BTreeMap<ReceiptKey, Read>,
    memory: BTreeMap<ReceiptKey, MemoryReceipt>,
}

/// Whether a task's program has read one file.
#[derive(Clone)]
struct Read {
    reading: Reading,
    /// The message for the managers. Its `age_ms` is filled in when it is sent.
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

    fn to_receipt(&self, now: Instant) -> ReadReceipt {
        let age = match self.reading {
            Reading::Read(read_at) => now.duration_since(read_at),
            Reading::Watched | Reading::Unknown => Duration::ZERO,
        };
        ReadReceipt { age_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX), ..self.receipt.clone() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReportKind {
    Plain,
    Inventory,
    /// Contains only [`Ledger::urgent`] receipts.
    Urgent,
}

/// Tracks what has to be reported, and decides what goes into the next report. It does no I/O.
#[derive(Default)]
pub(crate) struct Ledger {
    /// The latest state of each assigned task, and the receipts of all files that are present.
    current: Batch,
    /// The changes that still have to be sent.
    pending: Batch,
    /// Receipts that are sent before anything else, and that a later receipt for the same file does not replace.
    ///
    /// There are two kinds: a file was erased because its lease expired, or a file could not be erased when its task
    /// ended.
    urgent: BTreeMap<ReceiptKey, Receipt>,
    /// The report that was sent and is not acknowledged yet.
    in_flight: Option<(Batch, ReportKind)>,
    inventory_pending: bool,
    /// The time at which the pending read receipts are sent in a report of their own. If another report goes out
    /// earlier, they are included in it.
    reads_due: Option<Instant>,
    /// The erased files whose memory receipts are about to arrive, and until when reports wait for them.
    awaited_verdicts: Option<(BTreeSet<ReceiptKey>, Instant)>,
    /// Tasks that are writing or erasing files at this moment.
    changing_tasks: BTreeSet<TaskId>,
    /// The error of the task that has failed most recently.
    last_failure: Option<String>,
}

impl Ledger {
    /// Queues the state of a task. It replaces an earlier state that was not sent yet.
    pub(crate) fn queue_task_report(&mut self, report: TaskReport) {
        let id = TaskId::new(report.task_id.clone());
        if matches!(report.state(), v1::TaskState::Failed | v1::TaskState::Rejected) {
            self.last_failure = Some(report.error.clone());
        }
        self.current.tasks.insert(id.clone(), report.clone());
        self.pending.tasks.insert(id, report);
    }

    /// Queues the receipt of a file, in place of an earlier receipt that was not sent yet. Also updates the list of
    /// present files, and what is known about reads of this file.
    pub(crate) fn queue_receipt(&mut self, receipt: Receipt) {
        let key = receipt_key(&receipt);
        match receipt.state() {
            FileRecordState::Present => {
                let previous = self.current.receipts.insert(key.clone(), receipt.clone());
                // After a restore from a backup, a different value can have the same version number. Reads of the
                // previous value say nothing about this one.
                if previous.is_some_and(|previous| previous.digest != receipt.digest)
                    && let Some(read) = self.current.reads.get_mut(&key)
                {
                    *read = Read::new(&key, Reading::Unknown);
                }
                self.queue_read_receipt(&key);
                // A proof about an earlier file with this version no longer holds.
                if self.pending.memory.get(&key).is_some_and(|receipt| receipt.released) {
                    self.pending.memory.remove(&key);
                }
            }
            FileRecordState::Erased => {
                self.note_erasure(&key);
                self.current.reads.remove(&key);
                // Keep an unsent "was read" report even though the file is gone. A short-lived program may read its
                // file and exit between two reports, and the managers still need to know.
                let was_read = matches!(self.pending.reads.get(&key), Some(Read { reading: Reading::Read(_), .. }));
                if !was_read {
                    self.pending.reads.remove(&key);
                }
            }
            // Writing or erasing has failed, so the file's presence has not changed and `current` stays as it is.
            _ => {}
        }
        self.pending.receipts.insert(key, receipt);
    }

    /// Stops listing a file. The managers may never have heard of its delivery, so tell them that programs may have it.
    fn note_erasure(&mut self, key: &ReceiptKey) {
        if self.current.receipts.remove(key).is_some() {
            let receipt = self.current.memory.get(key).cloned().unwrap_or_else(|| key.memory_receipt());
            self.pending.memory.insert(key.clone(), receipt);
        }
    }

    /// Holds reports back until the file has a memory receipt. If its erasure were reported first, operators would be
    /// warned of programs that do not have the value.
    pub(crate) fn await_verdict(&mut self, key: ReceiptKey) {
        let (keys, _) =
            self.awaited_verdicts.get_or_insert_with(|| (BTreeSet::new(), Instant::now() + VERDICT_TIMEOUT));
        keys.insert(key);
    }

    /// Queues who may have the value of a file in memory, or the proof that nobody has.
    pub(crate) fn queue_memory_receipt(&mut self, receipt: MemoryReceipt) {
        let MemoryReceipt { task_id: task, secret_id: secret, version, target, .. } = receipt.clone();
        let key = ReceiptKey { task, secret, version, target };
        if let Some((awaited, _)) = &mut self.awaited_verdicts {
            awaited.remove(&key);
        }
        if !receipt.released {
            if receipt.outlives_task {
                self.current.memory.insert(key.clone(), receipt.clone());
            }
        } else if self.current.receipts.contains_key(&key) {
            // The file has been written again.
            return;
        } else {
            self.current.memory.remove(&key);
        }
        self.pending.memory.insert(key, receipt);
    }

    /// Records whether a file was read, and queues a read receipt if that is new information.
    pub(crate) fn record_reading(&mut self, key: &ReceiptKey, reading: Reading) {
        let previous = self.current.reads.get(key).map(|read| read.reading);
        let is_new = match (previous, reading) {
            (None, _) => true,
            // A newer read of the same version is news too: the program has gone back to this version, as after a
            // rollback.
            (Some(Reading::Read(previous_time)), Reading::Read(time)) => time > previous_time,
            // A file that was read stays read. `Watched` never replaces a status either: it only means that the same
            // version was written again.
            (Some(Reading::Read(_)), _) | (Some(_), Reading::Watched) => false,
            (Some(previous), _) => reading != previous,
        };
        if is_new {
            self.current.reads.insert(key.clone(), Read::new(key, reading));
            self.queue_read_receipt(key);
        }
    }

    /// Queues a report on whether the file has been read. Does nothing unless the file has been reported as present.
    fn queue_read_receipt(&mut self, key: &ReceiptKey) {
        if let Some(read) = self.current.reads.get(key)
            && self.current.receipts.contains_key(key)
        {
            // The first read receipt starts a pause, so that those that follow can share its report.
            if self.pending.reads.is_empty() {
                self.reads_due = Some(Instant::now() + READS_PAUSE);
            }
            self.pending.reads.insert(key.clone(), read.clone());
        }
    }

    /// Queues the receipt for a file that was erased because its lease expired, replacing the file's unsent receipts.
    ///
    /// The receipt is urgent: it is sent first, even if the file is written again in the meantime. We keep the file's
    /// read status, because the program may still have the value in memory.
    pub(crate) fn queue_lease_expiry(&mut self, receipt: Receipt) {
        let key = receipt_key(&receipt);
        self.note_erasure(&key);
        self.pending.receipts.remove(&key);
        self.pending.reads.remove(&key);
        self.urgent.insert(key, receipt);
    }

    /// Reports once more, and urgently, that the files of `task` still exist, because they could not be erased.
    ///
    /// Call this before queueing the task's end. When a task ends, the manager assumes that its files are erased unless
    /// it has been told otherwise.
    pub(crate) fn repeat_present_receipts(&mut self, task: &TaskId) {
        for (key, receipt) in &self.current.receipts {
            if key.task == task.as_str() {
                self.urgent.insert(key.clone(), receipt.clone());
            }
        }
    }

    /// Notes that files of `task` are being written or erased. The inventory (the full list of this worker's files)
    /// would be wrong meanwhile, so it is held back until [`Self::end_file_change`].
    pub(crate) fn begin_file_change(&mut self, task: &TaskId) {
        self.changing_tasks.insert(task.clone());
    }

    pub(crate) fn end_file_change(&mut self, task: &TaskId) {
        self.changing_tasks.remove(task);
    }

    /// Stops tracking a task that is no longer assigned, so that new sessions do not report it. Receipts that are
    /// already queued are still sent.
    pub(crate) fn forget(&mut self, task: &TaskId) {
        self.current.tasks.remove(task);
        self.current.reads.retain(|key, _| key.task != task.as_str());
        self.changing_tasks.remove(task);
    }

    /// Queues the state of all tasks and files again. A new session must begin with this full list, the *inventory*.
    pub(crate) fn begin_session(&mut self) {
        self.requeue_in_flight();
        self.inventory_pending = true;
        for (id, report) in &self.current.tasks {
            self.pending.tasks.entry(id.clone()).or_insert_with(|| report.clone());
        }
        for (key, receipt) in &self.current.receipts {
            self.pending.receipts.entry(key.clone()).or_insert_with(|| receipt.clone());
        }
        self.pending.memory.extend(self.current.memory.clone());
        let present_keys: Vec<ReceiptKey> = self.current.receipts.keys().cloned().collect();
        for key in present_keys {
            self.queue_read_receipt(&key);
        }
    }

    /// Returns the next report, if there is anything to send. Only one report is in flight at a time.
    fn take(&mut self, session_id: &str) -> Option<ReportRequest> {
        let now = Instant::now();
        self.awaited_verdicts.take_if(|(keys, due)| keys.is_empty() || *due <= now);
        if self.in_flight.is_some() || self.awaited_verdicts.is_some() {
            return None;
        }
        let (batch, kind) = self.take_next_batch(now)?;
        let request = ReportRequest {
            session_id: session_id.to_owned(),
            tasks: batch.tasks.values().cloned().collect(),
            receipts: batch.receipts.values().cloned().collect(),
            inventory: kind == ReportKind::Inventory,
            reads: batch.reads.values().map(|read| read.to_receipt(now)).collect(),
            memory: batch.memory.values().cloned().collect(),
        };
        self.in_flight = Some((batch, kind));
        Some(request)
    }

    /// Chooses what to send next: urgent receipts first, then the inventory, then all other changes.
    fn take_next_batch(&mut self, now: Instant) -> Option<(Batch, ReportKind)> {
        if !self.urgent.is_empty() {
            let mut budget = Budget::new(ITEMS_MAX);
            let memory = budget.take_from(&mut self.pending.memory, |receipt| receipt);
            let receipts = budget.take_from(&mut self.urgent, |receipt| receipt);
            return Some((Batch { receipts, memory, ..Batch::default() }, ReportKind::Urgent));
        }

        if self.inventory_pending {
            // While a task writes or erases files, the inventory would be wrong. Everything else waits with it.
            if !self.changing_tasks.is_empty() {
                return None;
            }
            // If the inventory is too large or must follow a failure, a plain report goes first.
            if let Some(inventory) = self.take_inventory() {
                self.inventory_pending = false;
                return Some((inventory, ReportKind::Inventory));
            }
        }

        let has_only_reads =
            self.pending.tasks.is_empty() && self.pending.receipts.is_empty() && self.pending.memory.is_empty();
        let reads_must_wait = self.reads_due.is_some_and(|due| due > now);
        if has_only_reads && reads_must_wait {
            return None;
        }
        let batch = self.take_pending();
        (!batch.is_empty()).then_some((batch, ReportKind::Plain))
    }

    /// Builds the inventory, a single report with all tasks and files of this worker, and removes its items from the
    /// queue. Returns `None` if it would be too large, or if another report must be sent first.
    fn take_inventory(&mut self) -> Option<Batch> {
        // If a file still exists after a failed write or erasure, the inventory lists it as present, and the failure
        // would never be reported. So let a plain report with the failure go first.
        for (key, receipt) in &self.pending.receipts {
            if !is_present(receipt) && self.current.receipts.contains_key(key) {
                return None;
            }
        }

        let mut budget = Budget::new(INVENTORY_ITEMS_MAX);
        let mut already_sent_receipts =
            self.current.receipts.iter().filter(|(key, _)| !self.pending.receipts.contains_key(*key));
        let fits = self.pending.tasks.values().all(|report| budget.try_reserve(report))
            && self.pending.receipts.values().all(|receipt| budget.try_reserve(receipt))
            && self.pending.memory.values().all(|receipt| budget.try_reserve(receipt))
            && already_sent_receipts.all(|(_, receipt)| budget.try_reserve(receipt));
        if !fits {
            return None;
        }

        let reads = budget.take_from(&mut self.pending.reads, |read| &read.receipt);
        let mut receipts = std::mem::take(&mut self.pending.receipts);
        receipts.extend(self.current.receipts.clone());
        let tasks = std::mem::take(&mut self.pending.tasks);
        Some(Batch { tasks, receipts, reads, memory: std::mem::take(&mut self.pending.memory) })
    }

    /// Takes as many queued items as fit into one ordinary report.
    ///
    /// If an inventory is waiting to be sent, "file is present" receipts go last, because the inventory will contain
    /// them anyway.
    fn take_pending(&mut self) -> Batch {
        let mut budget = Budget::new(ITEMS_MAX);
        // That programs may have a value must not arrive later than the erasure of its file.
        let memory = budget.take_from(&mut self.pending.memory, |receipt| receipt);
        if !self.pending.memory.is_empty() {
            return Batch { memory, ..Batch::default() };
        }
        let tasks = budget.take_from(&mut self.pending.tasks, |report| report);

        let mut receipts = BTreeMap::new();
        if self.inventory_pending {
            receipts = self.take_failures_and_erasures(&mut budget);
        }
        let has_nothing_else = tasks.is_empty() && receipts.is_empty();
        if !self.inventory_pending || has_nothing_else {
            receipts = budget.take_from(&mut self.pending.receipts, |receipt| receipt);
        }

        // A read receipt must not arrive before the receipt of its file.
        let mut reads = BTreeMap::new();
        if self.pending.receipts.is_empty() {
            reads = budget.take_from(&mut self.pending.reads, |read| &read.receipt);
        }
        Batch { tasks, receipts, reads, memory }
    }

    /// Takes the pending receipts that do not report a file as present, as many as fit into `budget`.
    fn take_failures_and_erasures(&mut self, budget: &mut Budget) -> BTreeMap<ReceiptKey, Receipt> {
        let pending_receipts = std::mem::take(&mut self.pending.receipts);
        let (mut present_receipts, other_receipts): (BTreeMap<_, _>, _) =
            pending_receipts.into_iter().partition(|(_, receipt)| is_present(receipt));
        self.pending.receipts = other_receipts;
        let receipts = budget.take_from(&mut self.pending.receipts, |receipt| receipt);
        self.pending.receipts.append(&mut present_receipts);
        receipts
    }

    /// Notes that the manager has acknowledged the report in flight.
    pub(crate) fn acknowledge(&mut self) {
        self.in_flight = None;
    }

    /// Queues the report in flight again, because it may not have arrived. Items that have changed since then keep
    /// their newer state.
    pub(crate) fn requeue_in_flight(&mut self) {
        let Some((batch, kind)) = self.in_flight.take() else {
            return;
        };
        if kind == ReportKind::Inventory {
            self.inventory_pending = true;
        }
        for (id, report) in batch.tasks {
            self.pending.tasks.entry(id).or_insert(report);
        }
        for (key, receipt) in batch.receipts {
            if kind == ReportKind::Urgent {
                self.urgent.entry(key).or_insert(receipt);
            } else if !self.urgent.contains_key(&key) {
                // An urgent receipt for the same file would be newer than this one.
                self.pending.receipts.entry(key).or_insert(receipt);
            }
        }
        for (key, receipt) in batch.memory {
            if !receipt.released || !self.current.receipts.contains_key(&key) {
                self.pending.memory.entry(key).or_insert(receipt);
            }
        }
        for key in batch.reads.into_keys() {
            self.queue_read_receipt(&key);
        }
    }

    fn has_unacknowledged_state(&self, task: &TaskId) -> bool {
        let in_flight = self.in_flight.iter().map(|(batch, _)| batch);
        in_flight.chain([&self.pending]).any(|batch| batch.tasks.contains_key(task))
    }

    /// Whether everything was sent and acknowledged.
    fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.pending.is_empty() && self.urgent.is_empty() && !self.inventory_pending
    }
}

fn receipt_key(receipt: &Receipt) -> ReceiptKey {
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
        self.tasks.is_empty() && self.receipts.is_empty() && self.reads.is_empty() && self.memory.is_empty()
    }
}

/// The queue of reports for the managers. Tasks add to it, and the session takes reports out and sends them.
#[derive(Default)]
pub(crate) struct Outbox(watch::Sender<Ledger>);

impl Outbox {
    /// Changes the ledger, and wakes everyone who is waiting for it.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Ledger)) {
        self.0.send_modify(change);
    }

    /// Waits until a task has failed, and returns its error.
    pub(crate) async fn wait_for_failure(&self) -> String {
        let mut changes = self.0.subscribe();
        match changes.wait_for(|ledger| ledger.last_failure.is_some()).await {
            Ok(ledger) => ledger.last_failure.clone().unwrap_or_default(),
            Err(_closed) => String::new(),
        }
    }

    /// Waits for the next report. Can be cancelled without losing anything.
    pub(crate) async fn next(&self, session_id: &str) -> ReportRequest {
        let mut changes = self.0.subscribe();
        loop {
            let mut next_report = None;
            let mut wake_at = None;
            self.0.send_if_modified(|ledger| {
                // Read the clock before calling `take`. Otherwise the read receipts could become due between the two
                // steps, and we would neither send them nor set a timer.
                let now = Instant::now();
                next_report = ledger.take(session_id);
                if let Some((_, due)) = &ledger.awaited_verdicts {
                    wake_at = Some(*due);
                } else if ledger.reads_due.is_some_and(|due| due > now) {
                    wake_at = ledger.reads_due;
                }
                // Taking a report is no reason to wake anyone.
                false
            });
            if let Some(report) = next_report {
                return report;
            }
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = sleep_until(wake_at.unwrap_or_else(Instant::now)), if wake_at.is_some() => {}
            }
        }
    }

    pub(crate) async fn wait_until_state_is_acknowledged(&self, task: &TaskId) {
        let _ = self.0.subscribe().wait_for(|ledger| !ledger.has_unacknowledged_state(task)).await;
    }

    pub(crate) async fn wait_until_acknowledged(&self) {
        // This cannot fail, because the sender exists.
        let _ = self.0.subscribe().wait_for(Ledger::is_idle).await;
    }
}

#[cfg(test)]
#[path = "report_tests.rs"]
mod tests;
