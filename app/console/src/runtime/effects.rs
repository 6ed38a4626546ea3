//! Executes effects, such as API calls and file reads, each in its own task. Results come back as messages, so that the
//! screen never waits.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;
use wardroom_api::v1::{
    CloseRequest, GetLockRequest, InfoRequest, KeepUnlockKeyRequest, LogLine, LogsRequest, StatusRequest,
};
use wardroom_api::{CallError, Client, LogFeed};
use wardroom_commands::backup_file::{BackedUp, BackupFile};
use wardroom_report::{Exit, Report};
use wardroom_view::format;

use super::command::{self, ClusterSelection};
use super::files;
use crate::effect::Ticket;
use crate::lesson;
use crate::msg::Msg;
use crate::operations::BackupJob;
use crate::operations::call::{BatchResult, Call, Response, match_call};
use crate::options::TuiOptions;

/// A fault is answered once the managers accept changes again.
const FAULT_TIMEOUT: Duration = Duration::from_secs(20);

pub struct EffectExecutor {
    client: Client,
    sender: mpsc::Sender<Msg>,
    reconnect: Arc<Notify>,
    /// The task that reads logs. It is aborted when the user leaves the logs, which also ends the stream.
    logs: Option<AbortHandle>,
    /// The folder of relative paths: that of the lesson's files, or empty for the working directory.
    folder: PathBuf,
    cluster: ClusterSelection,
}

impl EffectExecutor {
    pub fn new(client: Client, sender: mpsc::Sender<Msg>, options: &TuiOptions) -> Self {
        let cluster = ClusterSelection::new(client.address(), options);
        Self { client, sender, reconnect: Arc::default(), logs: None, folder: PathBuf::new(), cluster }
    }

    /// Notified when the feed should reconnect at once.
    pub fn reconnect_signal(&self) -> Arc<Notify> {
        self.reconnect.clone()
    }

    pub fn call(&self, ticket: Ticket, mut call: Call) {
        if let Call::Command(job) = call {
            let cluster = self.cluster.clone();
            let folder = self.folder.clone();
            self.spawn(|_, _| async move {
                Msg::Response(ticket, command::run(job, cluster, &folder).await.map(Response::Ran))
            });
            return;
        }
        if let Call::Backup(job) = &mut call {
            job.path = self.resolve_path(&job.path);
        }
        self.spawn(
            |client, sender| async move { Msg::Response(ticket, make_call(&client, &sender, ticket, call).await) },
        );
    }

    /// Runs a task that ends with a message. Nobody receives it once the console has been closed.
    fn spawn<F>(&self, task: impl FnOnce(Client, mpsc::Sender<Msg>) -> F) -> AbortHandle
    where
        F: Future<Output = Msg> + Send + 'static,
    {
        let task = task(self.client.clone(), self.sender.clone());
        let sender = self.sender.clone();
        tokio::spawn(async move { _ = sender.send(task.await).await }).abort_handle()
    }

    pub fn read_logs(&mut self, ticket: Ticket, request: LogsRequest) {
        self.stop_logs();
        let reading = self.spawn(|client, sender| async move {
            Msg::LogsEnded(ticket, send_logs(&client, &sender, ticket, request).await)
        });
        self.logs = Some(reading);
    }

    /// Ends the log stream. Dropping it also ends it at the manager.
    pub fn stop_logs(&mut self) {
        if let Some(reading) = self.logs.take() {
            reading.abort();
        }
    }

    fn resolve_path(&self, path: &str) -> String {
        self.folder.join(files::with_home(path)).display().to_string()
    }

    pub fn lesson(&mut self, ticket: Ticket, request: lesson::Request) {
        if let lesson::Request::Prepare { .. } = request {
            self.folder = lesson::folder(self.client.address()).unwrap_or_default();
        } else if let lesson::Request::Samples { .. } = request {
            self.folder = PathBuf::new();
        }
        self.spawn(|client, _| async move { Msg::Lesson(ticket, lesson::execute(&client, request).await) });
    }

    pub fn read_file(&self, ticket: Ticket, path: &str) {
        let path = self.resolve_path(path);
        self.spawn(|_, _| async move { Msg::FileRead(ticket, files::read(&path).await) });
    }

    pub fn look_at_path(&self, ticket: Ticket, typed: String, now_ms: i64) {
        let folder = self.folder.clone();
        self.spawn(|_, _| async move { Msg::PathSeen(ticket, files::look_at(&folder, &typed, now_ms).await) });
    }
}

impl Drop for EffectExecutor {
    fn drop(&mut self) {
        self.stop_logs();
    }
}

async fn make_call(
    client: &Client,
    sender: &mpsc::Sender<Msg>,
    ticket: Ticket,
    call: Call,
) -> Result<Response, CallError> {
    // The console's own connection, and the buffers at both ends of it, stay open for hours. A call with a value, a
    // passphrase or a token gets its own connection, which is closed afterwards.
    let once = call.is_confidential().then(|| client.once());
    let client = once.as_ref().unwrap_or(client);
    match_call!(call,
        message => client.call(message).await.map(Response::changed),
        Call::Status => client.call(StatusRequest {}).await.map(|status| Response::Status(Box::new(status))),
        Call::List(message) => client.call(message).await.map(Response::Listed),
        Call::ReadConfig(message) => client.call(message).await.map(Response::Config),
        Call::GetJoinToken(message) => client.call(message).await.map(Response::JoinToken),
        Call::GetUnlockKey(message) => client.call(message).await.map(Response::UnlockKey),
        Call::KeepUnlockKey(epoch) => {
            client.call(KeepUnlockKeyRequest { epoch }).await.map(|_| Response::UnlockKeyKept)
        },
        Call::GetLock => client.call(GetLockRequest {}).await.map(Response::Lock),
        Call::Unlock(message) => client.call(message).await.map(Response::Lock),
        Call::CloseLock => client.call(CloseRequest {}).await.map(Response::Lock),
        Call::Fault(message) => client.call_within(FAULT_TIMEOUT, message).await.map(Response::Fault),
        Call::Daemon => client.call(InfoRequest {}).await.map(|_| Response::Daemon),
        Call::Command(_) => Err(CallError::Precondition("this command takes one object at a time".to_owned())),
        Call::Together(parts) => together(client, sender, ticket, parts).await,
        Call::Backup(job) => back_up(client, sender, ticket, job).await.map(Response::BackedUp),
    )
}

/// Makes the calls one after the other, up to the first that is refused. If that is the very first, nothing has
/// changed.
async fn together(
    client: &Client,
    sender: &mpsc::Sender<Msg>,
    ticket: Ticket,
    parts: Vec<(String, Call)>,
) -> Result<Response, CallError> {
    let mut several = BatchResult::default();
    let all = parts.len();
    for (title, call) in parts {
        match Box::pin(make_call(client, sender, ticket, call)).await {
            Ok(response) => {
                several.done.push((title, response));
                // If the console is busy, skip this report. The next part sends another.
                let _ = sender.try_send(Msg::Progress(ticket, format!("{} of {all} accepted", several.done.len())));
            }
            Err(error) if several.done.is_empty() => return Err(error),
            Err(error) => {
                several.stopped = Some(format!("{title}: {error}"));
                break;
            }
        }
    }
    Ok(Response::Together(several))
}

/// Writes a backup into a new local file, and reports the number of written bytes meanwhile.
async fn back_up(
    client: &Client,
    sender: &mpsc::Sender<Msg>,
    ticket: Ticket,
    job: BackupJob,
) -> Result<BackedUp, CallError> {
    let report_progress = |bytes| {
        // If the console is busy, skip this report. The next part sends another.
        let _ = sender.try_send(Msg::Progress(ticket, format!("{} written", format::size(bytes))));
    };
    let refused = |report: Report| {
        let next = report.hint.map_or_else(String::new, |hint| format!(": {hint}"));
        let kind = if report.exit == Exit::Locked { CallError::Locked } else { CallError::Precondition };
        kind(report.message + &next)
    };
    // Creates the file before the cluster is asked, so that a bad path fails early.
    let file = BackupFile::create(Path::new(&job.path)).map_err(refused)?;
    file.write(client, job.request, report_progress).await.map_err(refused)
}

/// The most lines in one message.
const BATCH: usize = 256;

/// Sends the lines of a log stream in batches, until it ends.
async fn send_logs(
    client: &Client,
    sender: &mpsc::Sender<Msg>,
    ticket: Ticket,
    request: LogsRequest,
) -> Result<(), CallError> {
    let feed = LogFeed::open(client.clone(), request).await?;
    let lines = stream::unfold(feed, |mut feed| async move {
        let line = feed.line().await?;
        Some((line, feed))
    });
    forward_lines(sender, ticket, Box::pin(lines)).await
}

/// Waits while the console is busy, so that no lines pile up here.
async fn forward_lines(
    sender: &mpsc::Sender<Msg>,
    ticket: Ticket,
    lines: impl futures_util::Stream<Item = Result<LogLine, CallError>> + Unpin,
) -> Result<(), CallError> {
    let mut batches = lines.ready_chunks(BATCH);
    while let Some(batch) = batches.next().await {
        let mut received = Vec::with_capacity(batch.len());
        let mut failure = None;
        for line in batch {
            match line {
                Ok(line) => received.push(line),
                Err(error) => failure = Some(error),
            }
        }
        if !received.is_empty() && sender.send(Msg::Logged(ticket, received)).await.is_err() {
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
    async fn the_files_of_a_lesson_are_found_by_name_from_any_working_directory() {
        let demo = tempfile::tempdir().unwrap();
        let before = std::env::current_dir().unwrap();
        let (client, incoming) = Client::in_memory(format!("unix://{}/socket", demo.path().display()));
        drop(incoming);
        let (sender, mut inbox) = mpsc::channel(4);
        let mut executor = EffectExecutor::new(client, sender, &TuiOptions::default());
        let files = vec![("pin.txt".to_owned(), "4711".to_owned())];
        executor.lesson(1, lesson::Request::Prepare { files, lines: Vec::new() });
        assert!(matches!(inbox.recv().await, Some(Msg::Lesson(1, Err(_)))), "the cluster does not answer");
        executor.read_file(2, "pin.txt");
        let Some(Msg::FileRead(2, Ok(mut value))) = inbox.recv().await else { panic!("the file was not read") };
        assert_eq!((value.take(), std::env::current_dir().unwrap()), (b"4711".to_vec(), before));
    }

    #[tokio::test]
    async fn a_failure_is_reported_with_the_next_step_and_changes_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.age");
        let (client, incoming) = Client::in_memory("embedded");
        drop(incoming);
        let (sender, _inbox) = mpsc::channel(4);
        let job = || BackupJob { path: path.display().to_string(), request: BackupRequest::default() };
        let stopped = back_up(&client, &sender, 1, job()).await.unwrap_err();
        assert!(stopped.to_string().contains("has stopped: start wardroom again"), "{stopped}");
        assert!(!path.exists());
        std::fs::write(&path, b"before").unwrap();
        let refused = back_up(&client, &sender, 1, job()).await.unwrap_err();
        assert!(refused.to_string().contains("exists already: backups never replace a file"), "{refused}");
        assert_eq!(std::fs::read(&path).unwrap(), b"before");
    }

    #[expect(clippy::unnecessary_wraps, reason = "a stream returns this type")]
    fn line(text: &str) -> Result<LogLine, CallError> {
        Ok(LogLine { text: text.into(), ..LogLine::default() })
    }

    async fn read_lines(lines: Vec<Result<LogLine, CallError>>) -> (Vec<usize>, Result<(), CallError>) {
        let (sender, mut inbox) = mpsc::channel(8);
        let ended = forward_lines(&sender, 7, stream::iter(lines)).await;
        drop(sender);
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
