//! Runs the single container of `wardroom run --image`, attached to the caller's input, output and terminal. Signals
//! are passed on to the container. The engine removes it when it ends, and it does not outlive this process.

use std::convert::Infallible;
use std::io::{self, Read};
use std::os::fd::BorrowedFd;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use nix::sys::signal::Signal;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::stdio;
use rustix::termios::{OptionalActions, Termios, Winsize, tcgetattr, tcgetwinsize, tcsetattr};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::task::spawn_blocking;
use tokio::time::{Duration, sleep};
use tokio_util::sync::CancellationToken;
use wardroom_api::v1::RunSpec;
use wardroom_engine::objects::{Created, Selinux};
pub use wardroom_engine::ports::PortBinding;
use wardroom_engine::ports::set_port_bindings;
use wardroom_engine::{Engine as Docker, EngineError, LocalEngineError, ProgramOutput, json, percent_encode};

use crate::executor::{
    CleanupHelper, ContainerError, Job, LocalEngine, images, kill, remove_container, standalone_request,
};

/// Limits on how much of our stdin is buffered for the container: the number of chunks, and the size of each.
const PIECES_MAX: usize = 16;
const PIECE_BYTES: usize = 4096;

/// How long to wait for the last output after the container has ended.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(1);
/// How many SIGINT or SIGTERM signals it takes until we kill the container instead of forwarding the signal, as Docker
/// does.
const STOP_REQUESTS_MAX: u32 = 3;

/// Whether the container gets the caller's stdin and a terminal, as with `docker run -i` and `-t`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attachment {
    pub stdin: bool,
    pub tty: bool,
}

/// Describes a one-off container: the same run spec as a service has, plus the options that only `docker run` has.
pub struct OneOff {
    pub run: RunSpec,
    pub name: Option<String>,
    /// An existing network, or a mode such as `host`.
    pub network: Option<String>,
    pub ports: Vec<PortBinding>,
    pub attachment: Attachment,
}

#[derive(Debug, thiserror::Error)]
pub enum OneOffError {
    #[error(transparent)]
    Engine(#[from] LocalEngineError),
    #[error("cannot start the process that removes the container if this command is killed: {0}")]
    CleanupHelper(#[source] io::Error),
    /// The container was removed, because its output could not be written.
    #[error("cannot write the output: {0}")]
    Output(#[source] io::Error),
}

/// Pulls an image that this machine does not have.
pub fn fetch_image<'a>(engine: &'a LocalEngine, image: &'a str) -> BoxFuture<'a, Result<(), ContainerError>> {
    Box::pin(async move {
        let docker = engine.connect().await?;
        let run = Arc::new(RunSpec { image: image.to_owned(), ..RunSpec::default() });
        images::fetch(&Job { run, ..Job::default() }, &docker, engine, |progress| log_pull_progress(&progress)).await
    })
}

fn log_pull_progress(progress: &str) {
    tracing::info!(words = progress, "the image is not on this machine yet");
}

/// Runs the container to its end, removes it, and returns its exit code. `signals` yields the number of each signal
/// that this process receives, so that it can be forwarded to the container.
pub fn run_attached<'a>(
    engine: &'a LocalEngine,
    one_off: OneOff,
    secrets_dir: PathBuf,
    signals: &'a mut UnboundedReceiver<i32>,
) -> BoxFuture<'a, Result<i32, OneOffError>> {
    Box::pin(async move {
        let docker = engine.connect().await?;
        // If the request fails, assume that there is no `SELinux`. A proxy in front of Docker may allow only requests
        // about containers.
        let selinux = docker.info().await.map_or(Selinux::Off, |info| info.selinux());
        let cleanup_helper = CleanupHelper::start(engine).map_err(OneOffError::CleanupHelper)?;

        let attachment = one_off.attachment;
        let path = format!("/containers/create?name={}", percent_encode(one_off.name.as_deref().unwrap_or_default()));
        let mut request = create_request(one_off, secrets_dir, selinux);
        request["Labels"] = cleanup_helper.labels();
        let response = docker.post(&path, &request).await;
        // The environment variables in the request may hold secret values. Our allocator wipes freed memory, so drop
        // the request now instead of keeping it for as long as the container runs.
        drop(request);
        let Created { id } = match response {
            Ok(response) => json::read(&response),
            Err(error) => {
                // If Docker answered with an error, no container exists and the cleanup helper is not needed. If the
                // answer was lost, the container may exist, so leave the helper running to remove it.
                let has_engine_refused = error.status().is_some();
                if has_engine_refused {
                    cleanup_helper.cancel();
                }
                return Err(engine.explain(error).into());
            }
        };

        let container = Container { engine, docker, id, attachment };
        let exit_code = container.run(signals).await;
        match container.remove().await {
            Ok(()) => cleanup_helper.cancel(),
            Err(error) => tracing::warn!(
                container = container.id,
                error = error.to_string(),
                "the container could not be removed; remove it with docker rm"
            ),
        }
        exit_code
    })
}

fn create_request(one_off: OneOff, secrets_dir: PathBuf, selinux: Selinux) -> Value {
    let OneOff { run, network, ports, attachment, .. } = one_off;
    let mut body = standalone_request(&Job { run: Arc::new(run), secrets_dir, ..Job::default() }, selinux);
    set_port_bindings(&mut body, ports);
    // Have Docker remove the container when it exits, in case both this process and its cleanup helper get killed.
    body["HostConfig"]["AutoRemove"] = true.into();
    if let Some(network) = network {
        body["HostConfig"]["NetworkMode"] = network.into();
    }
    body["Tty"] = attachment.tty.into();
    for field in ["OpenStdin", "StdinOnce", "AttachStdin"] {
        body[field] = attachment.stdin.into();
    }
    // Engines before 23.0 ignore this setting. For them, the terminal is resized just after the start.
    if let Some(size) = terminal_size()
        && attachment.tty
    {
        body["HostConfig"]["ConsoleSize"] = vec![size.ws_row, size.ws_col].into();
    }
    body
}

fn terminal_size() -> Option<Winsize> {
    if let Ok(size) = tcgetwinsize(stdio::stdout()) {
        return Some(size);
    }
    tcgetwinsize(stdio::stdin()).ok()
}

struct Container<'a> {
    engine: &'a LocalEngine,
    docker: Docker,
    id: String,
    attachment: Attachment,
}

impl Container<'_> {
    /// Starts the container, connects it to this process's input, output and signals, and returns its exit code.
    async fn run(&self, signals: &mut UnboundedReceiver<i32>) -> Result<i32, OneOffError> {
        let Attachment { stdin, tty } = self.attachment;
        let connection = self.docker.attach(&self.attach_path()).await.map_err(|error| self.explain(error))?;
        let (output, input) = tokio::io::split(connection);
        let removal = self.docker.watch_removal(&self.id).await.map_err(|error| self.explain(error))?;
        // Switch to raw mode only if we forward stdin. Otherwise leave the terminal alone, so that ctrl-c still sends a
        // signal.
        let _raw_terminal = if tty && stdin { RawTerminal::enable() } else { None };
        let start_path = format!("/containers/{}/start", self.id);
        self.docker.post(&start_path, &Value::Null).await.map_err(|error| self.explain(error))?;
        self.resize().await;

        let container_ended = CancellationToken::new();
        let wait_for_exit = async {
            let exit_code = removal.exit_code().await.map_err(|error| self.explain(error));
            container_ended.cancel();
            // Wrap the result in `Ok` even if it is an error. Otherwise `try_join!` would stop copying the remaining
            // output.
            Ok(exit_code)
        };
        let copy_output_until_exit = async {
            let output = ProgramOutput::new(output, tty);
            let ((), exit_code) = tokio::try_join!(copy_output(output, &container_ended), wait_for_exit)?;
            exit_code
        };
        tokio::select! {
            biased;
            exit_code = copy_output_until_exit => exit_code,
            never = self.forward_input_and_signals(input, signals) => match never {},
        }
    }

    fn attach_path(&self) -> String {
        // Docker disconnects us from the container when the user types the detach keys, which would leave the container
        // running without a terminal. So choose a key sequence that nobody types.
        let keys = percent_encode(&["ctrl-^"; 16].join(","));
        let stdin = self.attachment.stdin;
        format!("/containers/{}/attach?stream=1&stdin={stdin}&stdout=1&stderr=1&detachKeys={keys}", self.id)
    }

    fn explain(&self, error: EngineError) -> OneOffError {
        OneOffError::Engine(self.engine.explain(error))
    }

    /// Passes this process's signals on to the container, and also its input if that was requested. Never returns.
    async fn forward_input_and_signals(
        &self,
        input: impl AsyncWrite + Unpin,
        signals: &mut UnboundedReceiver<i32>,
    ) -> Infallible {
        let forward_input = async {
            if self.attachment.stdin {
                copy_input(input).await;
            }
        };
        tokio::join!(self.forward_signals(signals), forward_input);
        std::future::pending().await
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

    /// Forwards the signals that this process receives to the container.
    ///
    /// PID 1 of a container ignores signals for which it has no handler, so ctrl-c may have no effect. After
    /// `STOP_REQUESTS_MAX` stop signals, we therefore send SIGKILL.
    async fn forward_signals(&self, signals: &mut UnboundedReceiver<i32>) {
        let mut stop_requests = 0;
        while let Some(number) = signals.recv().await {
            let Ok(signal) = Signal::try_from(number) else { continue };
            if signal == Signal::SIGWINCH {
                self.resize().await;
                continue;
            }
            if matches!(signal, Signal::SIGINT | Signal::SIGTERM) {
                stop_requests += 1;
            }
            let signal_name = if stop_requests >= STOP_REQUESTS_MAX { "SIGKILL" } else { signal.as_str() };
            // This fails if the container has just ended, which `run` notices by itself.
            let _ = kill(&self.docker, &self.id, signal_name).await;
        }
    }

    /// Removes the container, and returns once it is gone, so that its name and ports are free.
    async fn remove(&self) -> Result<(), EngineError> {
        match remove_container(&self.docker, &self.id).await {
            // The engine is removing it already.
            Err(error) if error.is_conflict() => match self.docker.watch_removal(&self.id).await {
                Ok(removal) => removal.exit_code().await.map(drop),
                Err(error) if error.is_not_found() => Ok(()),
                Err(error) => Err(error),
            },
            result => result,
        }
    }
}

/// Copies this process's stdin to the container, and closes the container's input at the end.
async fn copy_input(mut to: impl AsyncWrite + Unpin) {
    let mut pieces = read_stdin();
    while let Some(bytes) = pieces.recv().await {
        if to.write_all(&bytes).await.is_err() || to.flush().await.is_err() {
            break;
        }
    }
    let _ = to.shutdown().await;
}

/// Copies the container's output to this process's stdout and stderr, until the output ends.
async fn copy_output(
    mut output: ProgramOutput<impl AsyncRead + Unpin>,
    container_ended: &CancellationToken,
) -> Result<(), OneOffError> {
    loop {
        // Docker may keep the stream open after the container has exited, so give up after a short silence. The timer
        // starts again for each chunk, so no output is lost if our own stdout is slow.
        let engine_timeout = async {
            container_ended.cancelled().await;
            sleep(LAST_OUTPUT_TIMEOUT).await;
        };
        let chunk = tokio::select! {
            biased;
            chunk = output.next() => chunk,
            () = engine_timeout => None,
        };
        let Some((is_error, piece)) = chunk else { return Ok(()) };

        let stream = if is_error { stdio::stderr() } else { stdio::stdout() };
        match spawn_blocking(move || write_all(stream, piece.expose())).await {
            Ok(result) => result.map_err(OneOffError::Output)?,
            Err(join_error) => return Err(OneOffError::Output(io::Error::other(join_error))),
        }
    }
}

/// Writes all `bytes`. The parent process may have passed us a non-blocking pipe. This then waits until the pipe has
/// space, so that a slow reader does not end the container.
fn write_all(to: BorrowedFd<'_>, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match rustix::io::write(to, bytes) {
            Ok(count) => bytes = &bytes[count..],
            Err(Errno::AGAIN | Errno::INTR) => {
                // An error from the wait is ignored, because the next write reports the cause.
                let _ = poll(&mut [PollFd::new(&to, PollFlags::OUT)], None);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// A terminal in raw mode, which passes on every key. Its previous mode is restored on drop.
struct RawTerminal(Termios);

impl RawTerminal {
    fn enable() -> Option<Self> {
        let previous_mode = tcgetattr(stdio::stdin()).ok()?;
        let mut raw_mode = previous_mode.clone();
        raw_mode.make_raw();
        tcsetattr(stdio::stdin(), OptionalActions::Drain, &raw_mode).ok()?;
        Some(Self(previous_mode))
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        let _ = tcsetattr(stdio::stdin(), OptionalActions::Drain, &self.0);
    }
}

/// Starts a thread that reads stdin in chunks and sends them to the returned channel. A blocking read cannot be
/// cancelled, so the thread may live until the process exits.
fn read_stdin() -> mpsc::Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel(PIECES_MAX);
    std::thread::spawn(move || {
        let mut input = io::stdin().lock();
        loop {
            let mut piece = vec![0; PIECE_BYTES];
            match input.read(&mut piece) {
                Ok(0) | Err(_) => return,
                Ok(length) => piece.truncate(length),
            }
            if sender.blocking_send(piece).is_err() {
                return;
            }
        }
    });
    receiver
}
