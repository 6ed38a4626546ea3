//! Implements group commit: writes and syncs all queued records in one batch, and then reports the results in order.

use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot};

use crate::error::LogError;
use crate::log::Log;
use crate::reader::LogReader;
use crate::record::Record;
use crate::rekey::Rekeyed;

/// A callback that is called once the records are durable, or with the error that prevented it.
pub type WriteCallback = Box<dyn FnOnce(Result<(), LogError>) + Send>;

/// Where the writer runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spawn {
    /// In its own thread, because a real disk blocks. Sync times are measured.
    Thread,
    /// In a task on the current tokio runtime, for simulations with one thread and no real time.
    Task,
}

/// A batch takes no further writes once it has this many bytes of plaintext, or [`BATCH_RECORDS`] records.
const BATCH_BYTES: usize = 8 << 20;
const BATCH_RECORDS: usize = 4096;

/// Writes to a log with group commit. Clones share one queue. The log is closed when the last clone is dropped, or by
/// [`Writer::shutdown`].
#[derive(Clone)]
pub struct Writer {
    queue: mpsc::UnboundedSender<Message>,
    reader: LogReader,
}

enum Message {
    Write(Vec<StagedRecord>, WriteCallback),
    Request(Request),
}

/// A record that readers can already see, but that is not durable yet.
struct StagedRecord {
    record: Record,
    /// The id that `EntryIndex::stage` returned. `EntryIndex::mark_durable` needs it after the record is written.
    write_id: u64,
}

/// An operation that the writer performs after all writes that were queued before it. Each variant has the channel for
/// the reply, whose receiver may already have stopped waiting.
enum Request {
    ProbeDiskSpace(oneshot::Sender<()>),
    SwitchToNewKey(oneshot::Sender<Result<Rekeyed, LogError>>),
    Stop(oneshot::Sender<()>),
}

/// The queued writes that are made durable with one sync.
#[derive(Default)]
struct Batch {
    records: Vec<StagedRecord>,
    callbacks: Vec<WriteCallback>,
    /// The request that followed these writes in the queue, if there was one.
    next_request: Option<Request>,
}

impl Writer {
    /// Starts the thread or task that owns the log and performs all writes, and returns a handle to it.
    pub fn spawn(mut log: Log, mode: Spawn) -> Self {
        let (queue, messages) = mpsc::unbounded_channel();
        let reader = log.reader();
        // `Spawn::Task` is for simulations, which must not depend on real time.
        log.measures_sync_time = mode == Spawn::Thread;

        let write_loop = run(log, messages);
        match mode {
            Spawn::Thread => {
                spawn_thread(write_loop).expect("a process that cannot start one thread cannot run a manager");
            }
            Spawn::Task => drop(tokio::spawn(write_loop)),
        }
        Self { queue, reader }
    }

    /// Queues the records for writing, and makes them readable at once. Calls `done` when they are durable. Callbacks
    /// are called in the order of submission.
    ///
    /// `done` runs on the writer and must not block. After a failure, all later writes fail too.
    pub fn submit(&self, records: Vec<Record>, done: WriteCallback) {
        let mut index = self.reader.lock();
        if let Err(error) = index.check_appendable(&records) {
            drop(index);
            return done(Err(error));
        }

        let mut staged_records = Vec::with_capacity(records.len());
        for record in records {
            let write_id = index.stage(&record);
            staged_records.push(StagedRecord { record, write_id });
        }

        // Send while holding the lock, so that records are queued in the order in which they became readable.
        let result = self.queue.send(Message::Write(staged_records, done));
        drop(index);
        if let Err(mpsc::error::SendError(Message::Write(_, done))) = result {
            done(Err(LogError::Closed));
        }
    }

    /// Returns a reader that includes submitted records.
    pub fn reader(&self) -> &LogReader {
        &self.reader
    }

    /// Checks whether the disk has space for another segment. Afterwards, [`LogReader::space_left_on_full_disk`]
    /// returns the result.
    pub async fn probe_disk_space(&self) {
        self.request(Request::ProbeDiskSpace).await;
    }

    /// Switches the log to the keyring's newest DEK; see [`Log::start_segment_under_new_key`]. Records submitted after
    /// this returns are encrypted under that DEK. Records submitted meanwhile wait for at most two more syncs.
    pub async fn switch_to_new_key(&self) -> Result<Rekeyed, LogError> {
        self.request(Request::SwitchToNewKey).await.unwrap_or(Err(LogError::Closed))
    }

    /// Writes everything submitted before, and closes the log's files. Afterwards the log may be opened again.
    pub async fn shutdown(&self) {
        self.request(Request::Stop).await;
    }

    /// Sends a request to the writer and waits for the reply. Returns `None` if the log is closed. `variant` is the
    /// variant of [`Request`] to send, such as `Request::Stop`.
    async fn request<T>(&self, variant: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (reply_sender, reply) = oneshot::channel();
        self.queue.send(Message::Request(variant(reply_sender))).ok()?;
        reply.await.ok()
    }
}

/// Runs `write_loop` in a new thread with its own runtime.
fn spawn_thread(write_loop: impl Future<Output = ()> + Send + 'static) -> std::io::Result<()> {
    let runtime = Builder::new_current_thread().build()?;
    std::thread::Builder::new().name("wardroom-log".to_owned()).spawn(move || runtime.block_on(write_loop))?;
    Ok(())
}

/// Writes one batch after another until the writer is stopped or dropped. After each batch, it performs the [`Request`]
/// that was queued next, if any. Then it removes unneeded segments, and prepares the next segment if that is due.
async fn run(mut log: Log, mut messages: mpsc::UnboundedReceiver<Message>) {
    log.maintain_segments();
    let mut simulated_sync_time = Duration::ZERO;
    while let Some(first) = messages.recv().await {
        // A simulated disk syncs instantly, so we sleep to imitate a real one: half of the sync time before the write,
        // and half after it. The first half lets a simulated crash lose records that were submitted but not written.
        sleep_if_simulated(simulated_sync_time / 2).await;
        let batch = collect_batch(first, &mut messages);
        let result = commit(&mut log, &batch.records);
        simulated_sync_time = log.disk.simulated_delay();
        sleep_if_simulated(simulated_sync_time / 2).await;

        for done in batch.callbacks {
            done(result.clone());
        }

        match batch.next_request {
            Some(Request::ProbeDiskSpace(reply)) => {
                log.probe_disk_space();
                let _ = reply.send(());
            }
            Some(Request::SwitchToNewKey(reply)) => {
                let _ = reply.send(log.start_segment_under_new_key());
            }
            Some(Request::Stop(reply)) => return stop(log, messages, reply),
            None => {}
        }
        log.maintain_segments();
    }
}

/// Sleeps for the delay that a simulated disk has asked for. A real disk's delay is zero, and then `sleep` must not be
/// called at all, because the writer's own thread has no tokio timer.
async fn sleep_if_simulated(delay: Duration) {
    if !delay.is_zero() {
        tokio::time::sleep(delay).await;
    }
}

/// Collects `first` and the queued writes after it, until the queue is empty, the batch is full, or the next message is
/// a `Request` (such as `Stop`) instead of a write.
fn collect_batch(first: Message, messages: &mut mpsc::UnboundedReceiver<Message>) -> Batch {
    let mut batch = Batch::default();
    let mut total_bytes = 0;
    let mut message = first;
    loop {
        match message {
            Message::Write(records, done) => {
                total_bytes += records.iter().map(|staged| staged.record.plaintext_len()).sum::<usize>();
                batch.records.extend(records);
                batch.callbacks.push(done);
            }
            Message::Request(request) => {
                batch.next_request = Some(request);
                return batch;
            }
        }

        if total_bytes >= BATCH_BYTES || batch.records.len() >= BATCH_RECORDS {
            return batch;
        }
        let Ok(next_message) = messages.try_recv() else { return batch };
        message = next_message;
    }
}

/// Writes and syncs the submitted records, and stores their positions in the index. After any failure, all later writes
/// fail too.
fn commit(log: &mut Log, staged_records: &[StagedRecord]) -> Result<(), LogError> {
    let records: Vec<&Record> = staged_records.iter().map(|staged| &staged.record).collect();
    let result = log.write(&records);

    let mut index = log.index.lock();
    match result {
        Ok(positions) => {
            for (staged, position) in staged_records.iter().zip(positions) {
                index.mark_durable(&staged.record, staged.write_id, position);
            }
            index.evict_cached_payloads();
            Ok(())
        }
        Err(error) => {
            // Readers have already seen these records, but they will never be on the disk. Writing later records would
            // leave a gap in the log, so make all further writes fail.
            let poison = error.to_poisoned();
            index.poisoned.get_or_insert(poison.clone());
            drop(index);
            log.poisoned.get_or_insert(poison);
            Err(error)
        }
    }
}

/// Closes the log's files, fails the writes that are still queued, and only then replies that the writer has stopped.
fn stop(log: Log, mut messages: mpsc::UnboundedReceiver<Message>, reply: oneshot::Sender<()>) {
    log.index.lock().poisoned.get_or_insert(LogError::Closed);
    drop(log);
    messages.close();
    while let Ok(message) = messages.try_recv() {
        if let Message::Write(_, done) = message {
            done(Err(LogError::Closed));
        }
    }
    let _ = reply.send(()); // the caller may have stopped waiting
}
