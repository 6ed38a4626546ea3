//! Executes effects, such as API calls and file reads, each in its own task. Results come back as messages, so that the
//! screen never waits.

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;
use wardroom_api::v1::{Fault, FaultRequest};
use wardroom_api::v1::{GetLockRequest, InfoRequest, KeepUnlockKeyRequest, LogLine, LogsRequest, StatusRequest};
use wardroom_api::{CallError, Client, LogFeed};
use wardroom_commands::connection::endpoint::{ClusterEndpoint, EndpointKind};

use super::command;
use super::files;
use crate::effect::RequestId;
use crate::lesson;
use crate::msg::Msg;
use crate::operations::{Call, Job, Response};
use crate::options::TuiOptions;

pub struct EffectExecutor {
    client: Client,
    sender: mpsc::Sender<Msg>,
    reconnect: Arc<Notify>,
    /// The task that reads logs. It is aborted when the user leaves the logs, which also ends the stream.
    logs: Option<AbortHandle>,
    target: ClusterEndpoint,
    /// The working directory to restore after a lesson. During a lesson, we change to the directory of its files, so
    /// that the learner can refer to them by name.
    directory_before_lesson: Option<PathBuf>,
}

impl EffectExecutor {
    pub fn new(client: Client, sender: mpsc::Sender<Msg>, options: &TuiOptions) -> Self {
        let target = options.target.clone().unwrap_or_else(|| {
            let socket = client.address().trim_start_matches("unix://");
            ClusterEndpoint { kind: EndpointKind::Socket(socket.into()), context: None }
        });
        Self { client, sender, reconnect: Arc::default(), logs: None, target, directory_before_lesson: None }
    }

    /// Returns the signal that makes the stream of cluster events reconnect at once, without waiting for its next
    /// retry.
    pub fn reconnect_signal(&self) -> Arc<Notify> {
        self.reconnect.clone()
    }

    pub fn call(&self, request_id: RequestId, call: Call) {
        self.spawn(|client, _| async move { Msg::Response(request_id, make_call(&client, call).await) });
    }

    pub fn run(&self, request_id: RequestId, job: Job) {
        let target = self.target.clone();
        self.spawn(|client, sender| async move {
            // If the console is busy, this progress message is dropped. The next step sends a newer one.
            let on_progress = move |text: &str| _ = sender.try_send(Msg::Progress(request_id, text.to_owned()));
            Msg::JobFinished(request_id, command::run(job, client, target, on_progress).await)
        });
    }

    /// Spawns a task, and sends its result to the event loop. The result is dropped if the console has been closed.
    /// `task` is called with the client, and with a sender for any messages that precede the result.
    fn spawn<F>(&self, task: impl FnOnce(Client, mpsc::Sender<Msg>) -> F) -> AbortHandle
    where
        F: Future<Output = Msg> + Send + 'static,
    {
        let task = task(self.client.clone(), self.sender.clone());
        let sender = self.sender.clone();
        tokio::spawn(async move { _ = sender.send(task.await).await }).abort_handle()
    }

    pub fn read_logs(&mut self, request_id: RequestId, request: LogsRequest) {
        self.stop_logs();
        let task = self.spawn(|client, sender| async move {
            Msg::LogsEnded(request_id, send_logs(&client, &sender, request_id, request).await)
        });
        self.logs = Some(task);
    }

    /// Aborts the task that reads logs. That drops the stream, which also ends it at the manager.
    pub fn stop_logs(&mut self) {
        if let Some(task) = self.logs.take() {
            task.abort();
        }
    }

    /// Executes a lesson's request in the background. Preparing a lesson also changes the working directory to the
    /// lesson's files, and resetting the demo (`RestoreSamples`) changes it back.
    pub fn run_lesson_request(&mut self, request_id: RequestId, request: lesson::Request) {
        let lesson_directory = match request {
            lesson::Request::Prepare { .. } => lesson::files_dir(self.client.address()),
            lesson::Request::RestoreSamples { .. } => {
                self.restore_working_directory();
                None
            }
            lesson::Request::Finish(_) => None,
        };
        if lesson_directory.is_some() && self.directory_before_lesson.is_none() {
            self.directory_before_lesson = std::env::current_dir().ok();
        }

        self.spawn(|client, _| async move {
            let result = lesson::execute(&client, request).await;
            if let Some(directory) = lesson_directory {
                // If this fails, the lesson's commands report which file they cannot find.
                let _ = std::env::set_current_dir(directory);
            }
            Msg::Lesson(request_id, result)
        });
    }

    fn restore_working_directory(&mut self) {
        if let Some(directory) = self.directory_before_lesson.take() {
            // This fails if the directory has been removed in the meantime.
            let _ = std::env::set_current_dir(directory);
        }
    }

    /// Describes the file at a path that the user has typed, and finds its completions, in the background.
    pub fn inspect_path(&self, request_id: RequestId, typed: String, now_ms: i64) {
        self.spawn(|_, _| async move { Msg::PathLookedUp(request_id, files::inspect_path(&typed, now_ms).await) });
    }
}

impl Drop for EffectExecutor {
    fn drop(&mut self) {
        self.stop_logs();
        self.restore_working_directory();
    }
}

async fn make_call(client: &Client, call: Call) -> Result<Response, CallError> {
    // The console's main connection stays open for hours, and a key or token could linger in its buffers. So calls that
    // carry one get their own connection, which is closed afterwards.
    match call {
        Call::Status => client.call(StatusRequest {}).await.map(|status| Response::Status(Box::new(status))),
        Call::List(message) => client.call(message).await.map(Response::Listed),
        Call::ReadConfig(message) => client.call(message).await.map(Response::Config),
        Call::GetJoinToken(message) => client.with_own_connection().call(message).await.map(Response::JoinToken),
        Call::GetUnlockKey(message) => client.with_own_connection().call(message).await.map(Response::UnlockKey),
        Call::KeepUnlockKey(epoch) => {
            client.call(KeepUnlockKeyRequest { epoch }).await.map(|_| Response::UnlockKeyKept)
        }
        Call::GetLock => client.call(GetLockRequest {}).await.map(Response::Lock),
        Call::Unlock(message) => client.with_own_connection().call(message).await.map(Response::Lock),
        Call::ProbeDemo => {
            // The request names no node, so it changes nothing. The kind of error tells whether this is a demo.
            let request = FaultRequest { node: String::new(), fault: Fault::Start.into() };
            client.call(request).await.map(|_| Response::Supported)
        }
        Call::ProbeDaemon => client.call(InfoRequest {}).await.map(|_| Response::Supported),
    }
}

/// The most log lines that are passed to the event loop in one message.
const LINES_PER_MESSAGE_MAX: usize = 256;

/// Sends the lines of a log stream in batches, until it ends.
async fn send_logs(
    client: &Client,
    sender: &mpsc::Sender<Msg>,
    request_id: RequestId,
    request: LogsRequest,
) -> Result<(), CallError> {
    let feed = LogFeed::open(client.clone(), request).await?;
    let lines = stream::unfold(feed, |mut feed| async move {
        let line = feed.next_line().await?;
        Some((line, feed))
    });
    forward_lines(sender, request_id, Box::pin(lines)).await
}

/// Sends log lines to the event loop in batches. It waits while the console is busy, so that lines do not pile up.
async fn forward_lines(
    sender: &mpsc::Sender<Msg>,
    request_id: RequestId,
    lines: impl futures_util::Stream<Item = Result<LogLine, CallError>> + Unpin,
) -> Result<(), CallError> {
    let mut batches = lines.ready_chunks(LINES_PER_MESSAGE_MAX);
    while let Some(batch) = batches.next().await {
        let mut received = Vec::with_capacity(batch.len());
        let mut failure = None;
        for line in batch {
            match line {
                Ok(line) => received.push(line),
                Err(error) => failure = Some(error),
            }
        }
        if !received.is_empty() && sender.send(Msg::LogLines(request_id, received)).await.is_err() {
            // The console has been closed.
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
    use wardroom_api::v1::Confidential;
    use wardroom_commands::output::Stage;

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
        executor.run_lesson_request(1, lesson::Request::Prepare { files, lines: Vec::new() });
        assert!(matches!(inbox.recv().await, Some(Msg::Lesson(1, Err(_)))), "the cluster does not answer");
        executor.inspect_path(2, "pin.txt".to_owned(), 0);
        let Some(Msg::PathLookedUp(2, found)) = inbox.recv().await else { panic!("the file was not looked at") };
        assert_eq!(found.file.unwrap(), "4 bytes");
        drop(executor);
        assert_eq!(std::env::current_dir().unwrap(), before);
    }

    #[tokio::test]
    async fn a_failure_is_reported_with_the_next_step_and_changes_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.age");
        let (client, incoming) = Client::in_memory("embedded");
        drop(incoming);
        let (sender, mut inbox) = mpsc::channel(4);
        let executor = EffectExecutor::new(client, sender, &TuiOptions::default());
        let mut back_up = async || {
            let line = ["backup", "create", path.to_str().unwrap()].map(str::to_owned).to_vec();
            let input = Some(Confidential::new(b"a long passphrase".to_vec()));
            executor
                .run(1, Job { requests: vec![crate::operations::Request::Line(line)], input, stage: Stage::Run(None) });
            let Some(Msg::JobFinished(1, transcripts)) = inbox.recv().await else { panic!("the job has no result") };
            crate::operations::format_error_line(transcripts[0].error.as_ref().unwrap())
        };
        let stopped = back_up().await;
        assert!(stopped.contains("has stopped; start wardroom again"), "{stopped}");
        assert!(!path.exists());
        std::fs::write(&path, b"before").unwrap();
        let refused = back_up().await;
        assert!(refused.contains("already exists; a backup never overwrites a file"), "{refused}");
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
            let Msg::LogLines(7, lines) = msg else { panic!("{msg:?}") };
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
