//! Runs the daemon until a signal or a fatal error ends it, and keeps systemd informed.

use std::path::{Path, PathBuf};

use sd_notify::NotifyState;
use tokio::signal::unix::{SignalKind, signal};
use wardroom_api::host_files::SERVICE_PATHS_FACT;
use wardroom_docker::api::Access;
use wardroom_keys::process_hardening;
use wardroom_report::{Exit, Report};

use super::panics;
use super::self_test;
use super::start_node::DaemonEnvironment;
use super::state_dir::{StateDir, cannot_use};
use super::supervisor::Supervisor;
use crate::files::engine_file;
use crate::files::manifest::Manifest;
use crate::reports::explain;
use crate::server::local_server::{self, LocalServer};
use crate::server::socket;
use crate::{logging, unlocking};

/// The exit code after a request to restart. The unit counts it as a success, and starts the daemon again even if the
/// signal was not its own.
const EXIT_RESTART: u8 = 75;

#[derive(Debug)]
pub struct DaemonOptions {
    pub state_dir: PathBuf,
    /// The socket for commands on this machine.
    pub socket: PathBuf,
    /// The group whose members may use the socket. Without it `wardroom`, if that group exists.
    pub group: Option<String>,
    /// Whether to serve Docker's clients on further sockets.
    pub docker_socket: bool,
    /// The name of the node. Without it the hostname of this machine.
    pub hostname: Option<String>,
    /// The folder of hooks. Without it `hooks` in the state directory.
    pub hooks_dir: Option<PathBuf>,
    /// The new address at which other nodes reach this one, if it has changed.
    pub advertise: Option<String>,
}

/// Implements `wardroom daemon`: runs until a signal or an error. Returns the exit code.
pub fn run(options: DaemonOptions) -> Result<u8, Report> {
    logging::to_journal();
    if !process_hardening::lock_all_memory() {
        tracing::info!("cannot lock all memory: secret values may be swapped out; keys are locked separately");
    }
    let runtime =
        tokio::runtime::Builder::new_multi_thread().thread_name("wardroom").enable_all().build().map_err(|error| {
            Report::failure(format!("cannot start: {error}")).hint("check the limits on threads and open files")
        })?;
    runtime.block_on(serve(options))
}

/// Implements `wardroom daemon --end-tasks`. Fails while a daemon uses the state directory.
pub fn end_tasks(state_dir: &Path, socket: &Path) -> Result<(), Report> {
    logging::to_journal();
    if !state_dir.exists() {
        return Err(Report::failure(format!("no task was stopped, because {} does not exist", state_dir.display()))
            .hint("specify the --state-dir that the daemon was started with"));
    }
    let home = StateDir::open(state_dir)?;
    let Some(manifest) = Manifest::read(home.dir())? else { return Ok(()) };
    let mut environment = DaemonEnvironment::real()?;
    environment.service_paths = Some(service_paths(&absolute(socket)?));
    let mut host = environment.host(&manifest);
    if let Some(engine) = engine_file::read(home.dir()).map_err(|error| cannot_use(home.dir(), &error))? {
        host.engine = engine;
    }
    host.end_tasks().map_err(|error| explain(&error))
}

fn service_paths(socket: &Path) -> PathBuf {
    local_server::sibling_path(socket, "files")
}

async fn serve(options: DaemonOptions) -> Result<u8, Report> {
    let asked = asked_to_end()?;
    let panicked = panics::first();
    let mut environment = DaemonEnvironment::real()?;
    if let Some(hostname) = options.hostname {
        environment.hostname = hostname;
    }
    environment.hooks = options.hooks_dir.as_deref().map(absolute).transpose()?;
    let home = StateDir::open(&options.state_dir)?;
    environment.state_dir = Some(absolute(&options.state_dir)?);
    let guests = socket::guests(options.group.as_deref())?;
    let path = absolute(&options.socket)?;
    let socket = socket::bind_unused(&path, guests.clone()).await?.with_roles(home.store());
    let mut docker_sockets = Vec::new();
    if options.docker_socket {
        local_server::check_engine(&path)?;
        let full = socket::bind_unused(&local_server::docker_socket(&path), guests.clone()).await?;
        let readers = socket::readers().or(guests);
        let read_only = socket::bind_unused(&local_server::read_only_socket(&path), readers).await?;
        docker_sockets.extend([(full.with_roles(home.store()), Access::Full), (read_only, Access::ReadOnly)]);
    }
    let service_paths = service_paths(&path);
    environment.facts = self_test::at_start(service_paths.clone()).await;
    environment.facts.insert(SERVICE_PATHS_FACT.to_owned(), service_paths.display().to_string());
    environment.service_paths = Some(service_paths);

    let locks = environment.locks.clone();
    let mut supervisor = Supervisor::new(environment, home);
    supervisor.advertise = options.advertise;
    let mut server = LocalServer::start(local_server::queue(), supervisor.routes());
    server.open(socket, docker_sockets);
    let mut node = supervisor.start();
    let mut status = node.status.clone();
    let outcome = tokio::select! {
        biased;
        signal = asked => {
            notify_systemd(NotifyState::Stopping);
            if is_restart(signal) {
                tracing::info!("received a signal, stopping the daemon for a restart; its tasks keep running");
                node.stop_for_restart().await.map(|()| EXIT_RESTART)
            } else {
                tracing::info!("received a signal, stopping the daemon");
                node.stop().await.map(|()| Exit::Ok as u8)
            }
        }
        place = panicked => Err(panics::stop_after(&place, node).await),
        begun = async {
            node.begun().await?;
            locks.try_credential(unlocking::credential()).await;
            notify_systemd(NotifyState::Ready);
            while status.changed().await.is_ok() {
                let line = status.borrow_and_update().line();
                notify_systemd(NotifyState::Status(&line));
            }
            Err(node.failed().await)
        } => begun,
    };
    server.stop().await;
    outcome
}

/// SIGHUP is the unit's `RestartKillSignal=`, because daemons of earlier releases end cleanly on it. Without systemd it
/// means that the terminal has closed, and nobody will start the daemon again.
fn is_restart(signal: SignalKind) -> bool {
    signal == SignalKind::hangup() && std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Does nothing without systemd.
fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::debug!(%error, "systemd could not be notified");
    }
}

fn absolute(path: &Path) -> Result<PathBuf, Report> {
    std::path::absolute(path).map_err(|error| {
        Report::usage(format!("{} is not a valid path: {error}", path.display())).hint("specify another path")
    })
}

/// Listens from now on for the signals that ask this process to end, and waits for the first one.
pub fn asked_to_end() -> Result<impl Future<Output = SignalKind> + Send, Report> {
    let listen = |kind| signal(kind).map_err(|error| Report::failure(format!("cannot listen for signals: {error}")));
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut hangup = listen(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => SignalKind::terminate(),
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = hangup.recv() => SignalKind::hangup(),
        }
    })
}
