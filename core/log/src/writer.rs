//! Implements group commit: writes and syncs everything that waits in one batch, and then reports the results in order.

use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot};

use crate::error::LogError;
use crate::log::Log;
use crate::reader::LogReader;
use crate::record::Record;
use crate::rekey::Rolled;

/// Called once the records are durable, or with the reason why they are not.
pub type Done = Box<dyn FnOnce(Result<(), LogError>) + Send>;

/// Where the writer runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spawn {
    /// In its own thread, because a real disk blocks. Sync times are measured.
    Thread,
    /// In a task on the current tokio runtime, for simulations with one thread and no real time.
    Task,
}

/// Bytes of payload after which a batch is written even if more records wait.
const BATCH_BYTES: usize = 8 << 20;
const BATCH_RECORDS: usize = 4096;

/// Group commit for one log. Clones share one queue. The log is closed when the last clone is dropped, or by
/// [`Writer::shutdown`].
#[derive(Clone)]
pub struct Writer {
    queue: mpsc::UnboundedSender<Message>,
    reader: LogReader,
}

enum Message {
    /// Records with the tickets of their entries.
    Write(Vec<(Record, u64)>, Done),
    Other(Request),
}

/// What is done after the batch before it. The caller may have stopped waiting for the answer.
enum Request {
    Look(oneshot::Sender<()>),
    Roll(oneshot::Sender<Result<Rolled, LogError>>),
    Stop(oneshot::Sender<()>),
}

impl Writer {
    /// Takes the log over. Soon after, and before the first write, it checks whether the disk has space for another
    /// segment.
    pub fn spawn(mut log: Log, how: Spawn) -> Self {
        let (queue, messages) = mpsc::unbounded_channel();
        let reader = log.reader();
        log.measure = how == Spawn::Thread;
        let writing = run(log, messages);
        match how {
            Spawn::Thread => {
                let runtime = Builder::new_current_thread().build();
                let thread = runtime.and_then(|runtime| {
                    let thread = std::thread::Builder::new().name("wardroom-log".to_owned());
                    thread.spawn(move || runtime.block_on(writing))
                });
                thread.expect("a process that cannot start one thread cannot run a manager");
            }
            Spawn::Task => drop(tokio::spawn(writing)),
        }
        Self { queue, reader }
    }

    /// Makes the records readable at once and durable soon. Then calls `done`, in the order of submission.
    ///
    /// `done` runs on the writer and must not block. After a failure, all later writes fail too.
    pub fn submit(&self, records: Vec<Record>, done: Done) {
        let mut index = self.reader.lock();
        if let Err(error) = index.check(&records) {
            drop(index);
            return done(Err(error));
        }
        let staged = records.into_iter().map(|record| {
            let ticket = index.stage(&record);
            (record, ticket)
        });
        // Send under the lock, so that the queue has the order in which the records became readable.
        let sent = self.queue.send(Message::Write(staged.collect(), done));
        drop(index);
        if let Err(mpsc::error::SendError(Message::Write(_, done))) = sent {
            done(Err(LogError::Closed));
        }
    }

    /// Returns a reader that includes submitted records.
    pub fn reader(&self) -> &LogReader {
        &self.reader
    }

    /// Checks whether the disk has space for another segment. On return [`LogReader::room`] has the result.
    pub async fn look_for_room(&self) {
        self.request(Request::Look).await;
    }

    /// Continues the log under the keyring's DEK; see [`Log::start_segment_under_new_key`]. Records submitted after the
    /// return are encrypted under that DEK. Records submitted before wait for at most two more syncs.
    pub async fn roll(&self) -> Result<Rolled, LogError> {
        self.request(Request::Roll).await.unwrap_or(Err(LogError::Closed))
    }

    /// Writes everything submitted before, and closes the log's files. Afterwards the log may be opened again.
    pub async fn shutdown(&self) {
        self.request(Request::Stop).await;
    }

    /// Returns the answer; `None` if the log is closed.
    async fn request<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        self.queue.send(Message::Other(request(sender))).ok()?;
        receiver.await.ok()
    }
}

/// Writes batch after batch until the writer is stopped or dropped.
async fn run(mut log: Log, mut messages: mpsc::UnboundedReceiver<Message>) {
    log.tidy();
    let mut delay = Duration::ZERO;
    while let Some(first) = messages.recv().await {
        // On a simulated disk data is durable at once, so wait before too: a crash can lose what others have received.
        simulate(delay / 2).await;
        let (batch, callbacks, next) = collect(first, &mut messages);
        let written = commit(&mut log, &batch);
        delay = log.disk.simulated_delay();
        simulate(delay / 2).await;
        for done in callbacks {
            done(written.clone());
        }
        match next {
            Some(Request::Look(looked)) => {
                log.look_for_room();
                let _ = looked.send(());
            }
            Some(Request::Roll(rolled)) => {
                let _ = rolled.send(log.start_segment_under_new_key());
            }
            Some(Request::Stop(stopped)) => return stop(log, messages, stopped),
            None => {}
        }
        log.tidy();
    }
}

async fn simulate(delay: Duration) {
    if !delay.is_zero() {
        tokio::time::sleep(delay).await;
    }
}

/// Takes everything that waits now as one batch, up to the next other request.
fn collect(
    first: Message,
    messages: &mut mpsc::UnboundedReceiver<Message>,
) -> (Vec<(Record, u64)>, Vec<Done>, Option<Request>) {
    let mut batch = Vec::new();
    let mut callbacks = Vec::new();
    let mut bytes = 0;
    let mut message = Some(first);
    loop {
        match message {
            Some(Message::Write(records, done)) => {
                bytes += records.iter().map(|(record, _)| record.plain_len()).sum::<usize>();
                batch.extend(records);
                callbacks.push(done);
            }
            Some(Message::Other(request)) => return (batch, callbacks, Some(request)),
            None => return (batch, callbacks, None),
        }
        let full = bytes >= BATCH_BYTES || batch.len() >= BATCH_RECORDS;
        message = if full { None } else { messages.try_recv().ok() };
    }
}

fn commit(log: &mut Log, batch: &[(Record, u64)]) -> Result<(), LogError> {
    let records: Vec<&Record> = batch.iter().map(|(record, _)| record).collect();
    let written = log.write(&records);
    let mut index = log.index.lock();
    match written {
        Ok(places) => {
            for ((record, ticket), place) in batch.iter().zip(places) {
                index.mark_durable(record, *ticket, place);
            }
            index.evict();
            Ok(())
        }
        Err(error) => {
            // Readers have already seen records that will never be durable, so no record may follow them.
            let poison = error.poison();
            index.poisoned.get_or_insert(poison.clone());
            drop(index);
            log.poisoned.get_or_insert(poison);
            Err(error)
        }
    }
}

/// Closes the files, then answers the remaining messages, and only then reports that the writer has stopped.
fn stop(log: Log, mut messages: mpsc::UnboundedReceiver<Message>, stopped: oneshot::Sender<()>) {
    log.index.lock().poisoned.get_or_insert(LogError::Closed);
    drop(log);
    messages.close();
    while let Ok(message) = messages.try_recv() {
        if let Message::Write(_, done) = message {
            done(Err(LogError::Closed));
        }
    }
    let _ = stopped.send(()); // the caller may have stopped waiting
}
