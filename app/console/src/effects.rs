//! Executes effects, such as API calls and file reads, each in its own task. Results come back as messages, so that the
//! screen never waits.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::io::AsyncReadExt;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;
use wardroom_api::v1::{
    CloseRequest, Confidential, GetLockRequest, InfoRequest, KeepUnlockKeyRequest, LogLine, LogsRequest, StatusRequest,
};
use wardroom_api::{CallError, Client, LogFeed};
use wardroom_cli::backup::{BackedUp, BackupFile};
use wardroom_report::{Exit, Report};
use wardroom_view::format;

use crate::lesson;
use crate::msg::{Msg, Ticket};
use crate::operations::BackupOrder;
use crate::operations::call::{Answer, BatchResult, Call, match_call};

/// One byte more than the longest value, so that a longer file is detected.
const FILE_MAX: usize = 512_000;
const FILE_DEADLINE: Duration = Duration::from_secs(5);
/// A fault is answered once the managers accept changes again.
const FAULT_DEADLINE: Duration = Duration::from_secs(20);

pub struct Runner {
    client: Client,
    out: mpsc::Sender<Msg>,
    reconnect: Arc<Notify>,
    /// The task that reads logs. It is aborted when the user leaves the logs, which also ends the stream.
    logs: Option<AbortHandle>,
    /// The folder of relative paths: that of the lesson's files, or empty for the working directory.
    folder: PathBuf,
}

impl Runner {
    pub fn new(client: Client, out: mpsc::Sender<Msg>) -> Self {
        Self { client, out, reconnect: Arc::default(), logs: None, folder: PathBuf::new() }
    }

    /// Notified when the feed should reconnect at once.
    pub fn reconnect_signal(&self) -> Arc<Notify> {
        self.reconnect.clone()
    }

    pub fn call(&self, ticket: Ticket, mut call: Call) {
        if let Call::Backup(order) = &mut call {
            order.path = self.place(&order.path);
        }
        self.spawn(|client, out| async move { Msg::Answered(ticket, ask(&client, &out, ticket, call).await) });
    }

    /// Runs a task that ends with a message. Nobody receives it once the console has been closed.
    fn spawn<F>(&self, task: impl FnOnce(Client, mpsc::Sender<Msg>) -> F) -> AbortHandle
    where
        F: Future<Output = Msg> + Send + 'static,
    {
        let (task, out) = (task(self.client.clone(), self.out.clone()), self.out.clone());
        tokio::spawn(async move { _ = out.send(task.await).await }).abort_handle()
    }

    pub fn read_logs(&mut self, ticket: Ticket, request: LogsRequest) {
        self.stop_logs();
        let reading =
            self.spawn(
                |client, out| async move { Msg::LogsEnded(ticket, send_logs(&client, &out, ticket, request).await) },
            );
        self.logs = Some(reading);
    }

    /// Ends the log stream. Dropping it also ends it at the manager.
    pub fn stop_logs(&mut self) {
        if let Some(reading) = self.logs.take() {
            reading.abort();
        }
    }

    fn place(&self, path: &str) -> String {
        self.folder.join(path).display().to_string()
    }

    pub fn lesson(&mut self, ticket: Ticket, order: lesson::Order) {
        self.folder = lesson::folder(self.client.address()).unwrap_or_default();
        self.spawn(|client, _| async move { Msg::Lesson(ticket, lesson::carry_out(&client, order).await) });
    }

    pub fn read_file(&self, ticket: Ticket, path: &str) {
        let path = self.place(path);
        self.spawn(|_, _| async move {
            let read = tokio::time::timeout(FILE_DEADLINE, read(&path)).await;
            let read = read.unwrap_or_else(|_elapsed| Err(format!("{path} could not be read in time")));
            Msg::FileRead(ticket, read)
        });
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.stop_logs();
    }
}

async fn ask(client: &Client, out: &mpsc::Sender<Msg>, ticket: Ticket, call: Call) -> Result<Answer, CallError> {
    // The console's own connection, and the buffers at both ends of it, stay open for hours. A call with a value, a
    // passphrase or a token gets its own connection, which is closed afterwards.
    let once = call.is_confidential().then(|| client.once());
    let client = once.as_ref().unwrap_or(client);
    match_call!(call,
        message => client.call(message).await.map(Answer::changed),
        Call::Status => client.call(StatusRequest {}).await.map(|status| Answer::Status(Box::new(status))),
        Call::List(message) => client.call(message).await.map(Answer::Listed),
        Call::ReadConfig(message) => client.call(message).await.map(Answer::Config),
        Call::GetJoinToken(message) => client.call(message).await.map(Answer::JoinToken),
        Call::GetUnlockKey(message) => client.call(message).await.map(Answer::UnlockKey),
        Call::KeepUnlockKey(epoch) => client.call(KeepUnlockKeyRequest { epoch }).await.map(|_| Answer::UnlockKeyKept),
        Call::GetLock => client.call(GetLockRequest {}).await.map(Answer::Lock),
        Call::Unlock(message) => client.call(message).await.map(Answer::Lock),
        Call::CloseLock => client.call(CloseRequest {}).await.map(Answer::Lock),
        Call::Fault(message) => client.call_within(FAULT_DEADLINE, message).await.map(Answer::Fault),
        Call::Daemon => client.call(InfoRequest {}).await.map(|_| Answer::Daemon),
        Call::Together(parts) => together(client, out, ticket, parts).await,
        Call::Backup(order) => back_up(client, out, ticket, order).await.map(Answer::BackedUp),
    )
}

/// Makes the calls one after the other, up to the first that is refused. If that is the very first, nothing has
/// changed.
async fn together(
    client: &Client,
    out: &mpsc::Sender<Msg>,
    ticket: Ticket,
    parts: Vec<(String, Call)>,
) -> Result<Answer, CallError> {
    let (mut several, all) = (BatchResult::default(), parts.len());
    for (title, call) in parts {
        match Box::pin(ask(client, out, ticket, call)).await {
            Ok(answer) => {
                several.done.push((title, answer));
                // If the console is busy, skip this report. The next part sends another.
                let _ = out.try_send(Msg::Progress(ticket, format!("{} of {all} accepted", several.done.len())));
            }
            Err(error) if several.done.is_empty() => return Err(error),
            Err(error) => {
                several.stopped = Some(format!("{title}: {error}"));
                break;
            }
        }
    }
    Ok(Answer::Together(several))
}

/// Reads the bytes of a regular file. Refuses devices and pipes, which might never end.
async fn read(path: &str) -> Result<Confidential, String> {
    let failed =
        |error: std::io::Error| format!("cannot read {path}: {error}; check the path, it is read on this machine");
    let about = tokio::fs::metadata(path).await.map_err(failed)?;
    if !about.is_file() {
        return Err(format!("{path} is not a regular file; name a file"));
    }
    let file = tokio::fs::File::open(path).await.map_err(failed)?;
    // Allocate the full capacity at once, because growing would leave copies of the value behind.
    let mut bytes = Vec::with_capacity(FILE_MAX + 1);
    let limit = u64::try_from(FILE_MAX).unwrap_or(u64::MAX);
    let result = file.take(limit).read_to_end(&mut bytes).await;
    let bytes = Confidential::new(bytes);
    result.map(|_length| bytes).map_err(failed)
}

/// Writes a backup into a new local file, and reports the number of written bytes meanwhile.
async fn back_up(
    client: &Client,
    out: &mpsc::Sender<Msg>,
    ticket: Ticket,
    order: BackupOrder,
) -> Result<BackedUp, CallError> {
    let told = |bytes| {
        // If the console is busy, skip this report. The next part sends another.
        let _ = out.try_send(Msg::Progress(ticket, format!("{} written", format::size(bytes))));
    };
    let refused = |report: Report| {
        let next = report.hint.map_or_else(String::new, |hint| format!(": {hint}"));
        let kind = if report.exit == Exit::Locked { CallError::Locked } else { CallError::Precondition };
        kind(report.message + &next)
    };
    // Creates the file before the cluster is asked, so that a bad path fails early.
    let file = BackupFile::create(Path::new(&order.path)).map_err(refused)?;
    file.write(client, order.request, told).await.map_err(refused)
}

/// The most lines in one message.
const BATCH: usize = 256;

/// Sends the lines of a log stream in batches, until it ends.
async fn send_logs(
    client: &Client,
    out: &mpsc::Sender<Msg>,
    ticket: Ticket,
    request: LogsRequest,
) -> Result<(), CallError> {
    let feed = LogFeed::open(client.clone(), request).await?;
    let lines = stream::unfold(feed, |mut feed| async move {
        let line = feed.line().await?;
        Some((line, feed))
    });
    hand_on(out, ticket, Box::pin(lines)).await
}

/// Waits while the console is busy, so that no lines pile up here.
async fn hand_on(
    out: &mpsc::Sender<Msg>,
    ticket: Ticket,
    lines: impl futures_util::Stream<Item = Result<LogLine, CallError>> + Unpin,
) -> Result<(), CallError> {
    let mut batches = lines.ready_chunks(BATCH);
    while let Some(batch) = batches.next().await {
        let mut came = Vec::with_capacity(batch.len());
        let mut failure = None;
        for line in batch {
            match line {
                Ok(line) => came.push(line),
                Err(error) => failure = Some(error),
            }
        }
        if !came.is_empty() && out.send(Msg::Logged(ticket, came)).await.is_err() {
            return Ok(());
        }
        if let Some(error) = failure {
            return Err(error);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use wardroom_api::v1::BackupRequest;

    use super::*;

    #[tokio::test]
    async fn files_are_read_completely_or_refused_with_a_reason() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("value");
        std::fs::write(&path, b"\xff\x00bytes\n").unwrap();
        let read_back = read(path.to_str().unwrap()).await.unwrap().take();
        assert_eq!(read_back, b"\xff\x00bytes\n");
        assert!(read("/nowhere/value").await.unwrap_err().contains("check the path"));
        assert!(read(folder.path().to_str().unwrap()).await.unwrap_err().contains("not a regular file"));
    }

    #[tokio::test]
    async fn the_files_of_a_lesson_are_found_by_name_from_any_working_directory() {
        let (demo, before) = (tempfile::tempdir().unwrap(), std::env::current_dir().unwrap());
        let (client, incoming) = Client::in_memory(format!("unix://{}/socket", demo.path().display()));
        drop(incoming);
        let (out, mut inbox) = mpsc::channel(4);
        let mut runner = Runner::new(client, out);
        let files = vec![("pin.txt".to_owned(), "4711".to_owned())];
        runner.lesson(1, lesson::Order::Prepare { files, lines: Vec::new() });
        assert!(matches!(inbox.recv().await, Some(Msg::Lesson(1, Err(_)))), "the cluster does not answer");
        runner.read_file(2, "pin.txt");
        let Some(Msg::FileRead(2, Ok(mut value))) = inbox.recv().await else { panic!("the file was not read") };
        assert_eq!((value.take(), std::env::current_dir().unwrap()), (b"4711".to_vec(), before));
    }

    #[tokio::test]
    async fn a_failure_is_reported_with_the_next_step_and_changes_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.age");
        let (client, incoming) = Client::in_memory("embedded");
        drop(incoming);
        let (out, _inbox) = mpsc::channel(4);
        let order = || BackupOrder { path: path.display().to_string(), request: BackupRequest::default() };
        let stopped = back_up(&client, &out, 1, order()).await.unwrap_err();
        assert!(stopped.to_string().contains("has stopped: start wardroom again"), "{stopped}");
        assert!(!path.exists());
        std::fs::write(&path, b"before").unwrap();
        let refused = back_up(&client, &out, 1, order()).await.unwrap_err();
        assert!(refused.to_string().contains("exists already: backups never replace a file"), "{refused}");
        assert_eq!(std::fs::read(&path).unwrap(), b"before");
    }

    #[expect(clippy::unnecessary_wraps, reason = "a stream returns this type")]
    fn line(text: &str) -> Result<LogLine, CallError> {
        Ok(LogLine { text: text.into(), ..LogLine::default() })
    }

    async fn read_lines(lines: Vec<Result<LogLine, CallError>>) -> (Vec<usize>, Result<(), CallError>) {
        let (out, mut inbox) = mpsc::channel(8);
        let ended = hand_on(&out, 7, stream::iter(lines)).await;
        drop(out);
        let mut batches = Vec::new();
        while let Some(msg) = inbox.recv().await {
            let Msg::Logged(7, lines) = msg else { panic!("{msg:?}") };
            batches.push(lines.len());
        }
        (batches, ended)
    }

    #[tokio::test]
    async fn waiting_lines_are_sent_as_one_message() {
        let (batches, ended) = read_lines((0..300).map(|number| line(&number.to_string())).collect()).await;
        assert_eq!((batches, ended.is_ok()), (vec![256, 44], true));
    }

    #[tokio::test]
    async fn lines_before_a_failure_are_sent() {
        let (batches, ended) = read_lines(vec![line("a"), line("b"), Err(CallError::Unavailable("gone".into()))]).await;
        assert_eq!(batches, [2]);
        assert!(matches!(ended, Err(CallError::Unavailable(_))), "{ended:?}");
    }
}
