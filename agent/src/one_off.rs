//! Runs the single container of `wardroom run --image`, attached to the caller's input, output and terminal. Signals
//! are passed on to the container, which is removed when it ends.

use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use nix::sys::signal::Signal;
use rustix::stdio;
use rustix::termios::{OptionalActions, Termios, Winsize, tcgetattr, tcgetwinsize, tcsetattr};
use serde_json::Value;
use tokio::io::{AsyncWrite, AsyncWriteExt, stderr, stdout};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::time::{Duration, sleep};
use tokio_util::sync::CancellationToken;
use wardroom_api::v1::RunSpec;
use wardroom_engine::objects::Created;
use wardroom_engine::{Engine as Docker, EngineError, Method, ProgramOutput, escaped, json};

use crate::executor::{ContainerError, Job, LocalEngine, attached_body, images, inspect, kill, remove_container};

/// The limits for input that was typed and not read yet.
const PIECES_MAX: usize = 16;
const PIECE_BYTES: usize = 4096;

/// How long to wait for the last output after the container has ended.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of requests to stop after which the container is killed, as in Docker.
const STOP_REQUESTS_MAX: u32 = 3;

/// What a container gets besides the caller's output: `-i` and `-t` of `docker run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attachment {
    pub stdin: bool,
    pub tty: bool,
}

/// Pulls an image that this machine does not have.
pub fn fetch_image<'a>(engine: &'a LocalEngine, image: &'a str) -> BoxFuture<'a, Result<(), ContainerError>> {
    Box::pin(async move {
        let docker = engine.connect().await?;
        let run = Arc::new(RunSpec { image: image.to_owned(), ..RunSpec::default() });
        let report = |progress: String| tracing::info!(words = progress, "the image is not on this machine yet");
        images::fetch(&Job { run, ..Job::default() }, &docker, engine, report).await
    })
}

/// Runs the container to its end, removes it, and returns its exit code. `signals` are the numbers of those that this
/// process receives, all of which are passed on.
pub fn run_attached<'a>(
    engine: &'a LocalEngine,
    run: RunSpec,
    attachment: Attachment,
    secrets_dir: PathBuf,
    signals: &'a mut UnboundedReceiver<i32>,
) -> BoxFuture<'a, Result<i32, ContainerError>> {
    Box::pin(async move {
        let docker = engine.connect().await?;
        let job = Job { run: Arc::new(run), secrets_dir, ..Job::default() };
        let created = docker.post("/containers/create", &create_request(&job, attachment)).await;
        // Its variables can be secret values. The program's allocator wipes them now instead of after the container's
        // end.
        drop(job);
        let Created { id } = json::read(&created.map_err(|error| engine.explain(error))?);
        let container = Container { docker, id, attachment };
        let ended = container.run(signals).await;
        container.remove().await;
        ended.map_err(|error| engine.explain(error).into())
    })
}

fn create_request(job: &Job, attachment: Attachment) -> Value {
    let mut body = attached_body(job);
    body["Tty"] = attachment.tty.into();
    for field in ["OpenStdin", "StdinOnce", "AttachStdin"] {
        body[field] = attachment.stdin.into();
    }
    // Engines before 23.0 ignore this. There the terminal gets its size just after the start.
    if let Some(size) = terminal_size().filter(|_| attachment.tty) {
        body["HostConfig"]["ConsoleSize"] = vec![size.ws_row, size.ws_col].into();
    }
    body
}

fn terminal_size() -> Option<Winsize> {
    tcgetwinsize(stdio::stdout()).or_else(|_| tcgetwinsize(stdio::stdin())).ok()
}

struct Container {
    docker: Docker,
    id: String,
    attachment: Attachment,
}

impl Container {
    async fn run(&self, signals: &mut UnboundedReceiver<i32>) -> Result<i32, EngineError> {
        // The engine detaches the terminal when these keys are typed. Choose a sequence that is never typed, because
        // the container would be left without a terminal.
        let keys = escaped(&["ctrl-^"; 16].join(","));
        let Attachment { stdin, tty } = self.attachment;
        let path = format!("/containers/{}/attach?stream=1&stdin={stdin}&stdout=1&stderr=1&detachKeys={keys}", self.id);
        let (container_output, mut container_input) = tokio::io::split(self.docker.attach(&path).await?);
        let mut container_output = ProgramOutput::new(container_output, tty);
        // Without input the terminal stays as it is, so that ctrl-c still sends a signal.
        let _raw = if tty && stdin { RawTerminal::take() } else { None };
        self.docker.post(&format!("/containers/{}/start", self.id), &Value::Null).await?;
        self.resize().await;
        // Wait for the end only after the start. This also works if the container has ended already.
        let path = format!("/containers/{}/wait?condition=not-running", self.id);
        let mut ended = self.docker.objects(Method::POST, path, Vec::new());
        let input = async {
            if stdin {
                let mut pieces = read_stdin();
                while let Some(bytes) = pieces.recv().await {
                    if write(&mut container_input, &bytes).await.is_err() {
                        break;
                    }
                }
                let _ = container_input.shutdown().await;
            }
            std::future::pending::<()>().await;
        };
        let over = CancellationToken::new();
        let output = async {
            loop {
                // Wait for a slow reader without a limit, but not for the engine, which may never end the stream.
                let last = async {
                    over.cancelled().await;
                    sleep(LAST_OUTPUT_TIMEOUT).await;
                };
                let chunk = tokio::select! {
                    biased;
                    chunk = container_output.next() => chunk,
                    () = last => None,
                };
                let Some((is_error, piece)) = chunk else { return };
                // Ignore write errors: the container keeps running after its output was closed.
                let piece = piece.expose();
                let _ = if is_error { write(stderr(), piece).await } else { write(stdout(), piece).await };
            }
        };
        // Write all output before the end is reported.
        let ending = async {
            ended.next().await;
            over.cancel();
        };
        let over = async {
            let ((), ()) = tokio::join!(output, ending);
        };
        tokio::select! {
            biased;
            () = over => {}
            () = self.forward_signals(signals) => {}
            () = input => {}
        }
        let found = inspect(&self.docker, &self.id).await?;
        Ok(found.state.exit_code())
    }

    async fn resize(&self) {
        if self.attachment.tty
            && let Some(size) = terminal_size()
        {
            let path = format!("/containers/{}/resize?h={}&w={}", self.id, size.ws_row, size.ws_col);
            // Ignore errors, because a wrong terminal size is harmless.
            let _ = self.docker.post(&path, &Value::Null).await;
        }
    }

    /// Passes signals on to the container, without end. The first process of a container ignores signals that it
    /// does not handle, so repeated requests to stop kill the container.
    async fn forward_signals(&self, signals: &mut UnboundedReceiver<i32>) {
        let mut stop_requests = 0;
        while let Some(number) = signals.recv().await {
            let Ok(signal) = Signal::try_from(number) else { continue };
            if signal == Signal::SIGWINCH {
                self.resize().await;
                continue;
            }
            stop_requests += u32::from(matches!(signal, Signal::SIGINT | Signal::SIGTERM));
            let must_kill = stop_requests >= STOP_REQUESTS_MAX;
            // The container may have just ended. That is noticed elsewhere.
            let _ = kill(&self.docker, &self.id, if must_kill { "SIGKILL" } else { signal.as_str() }).await;
        }
    }

    async fn remove(&self) {
        if let Err(error) = remove_container(&self.docker, &self.id).await {
            tracing::warn!(
                container = self.id,
                error = error.to_string(),
                "the container could not be removed; remove it with docker rm"
            );
        }
    }
}

async fn write(mut to: impl AsyncWrite + Unpin, bytes: &[u8]) -> std::io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

/// A terminal in raw mode, which passes on every key. Its previous mode is restored on drop.
struct RawTerminal(Termios);

impl RawTerminal {
    fn take() -> Option<Self> {
        let before = tcgetattr(stdio::stdin()).ok()?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(stdio::stdin(), OptionalActions::Drain, &raw).ok()?;
        Some(Self(before))
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        let _ = tcsetattr(stdio::stdin(), OptionalActions::Drain, &self.0);
    }
}

/// Reads this process's input until its end. A read cannot be cancelled, so the thread ends with the process.
fn read_stdin() -> mpsc::Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel(PIECES_MAX);
    std::thread::spawn(move || {
        let mut input = std::io::stdin().lock();
        loop {
            let mut piece = vec![0; PIECE_BYTES];
            match input.read(&mut piece) {
                Ok(0) | Err(_) => return,
                Ok(read) => piece.truncate(read),
            }
            if sender.blocking_send(piece).is_err() {
                return;
            }
        }
    });
    receiver
}
