//! Runs `wardroom` and `wardroom demo`: an embedded cluster with the console, or a headless demo.

use std::future::Future;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::task::JoinError;
use wardroom_api::{Client, SOCKET};
use wardroom_commands::advice::quoted;
use wardroom_commands::arguments::Demo;
use wardroom_commands::connection::endpoint;
use wardroom_commands::output::Output;
use wardroom_console::lesson::{DEMO_AGE, DemoFiles};
use wardroom_keys::{OsRandom, Random, SeededRandom, process_hardening};
use wardroom_node::daemon::shutdown_signal;
use wardroom_node::embedded::cluster_dir::{self, ClusterDir, OpenOutcome};
use wardroom_node::embedded::create_cluster::{NewCluster, cannot_write};
use wardroom_node::embedded::embedded_cluster::{self, DemoOptions, EmbeddedCluster};
use wardroom_node::embedded::in_process_client;
use wardroom_node::embedded::temp_dir::{self, TempClusterDir};
use wardroom_node::logging;
use wardroom_report::{Exit, Report};

use crate::samples;
use crate::share::{self, SharedDir};

pub type ConsoleResult = Result<wardroom_console::Exit, Report>;

/// The number of managers and workers in the local cluster that `wardroom`, without a command, creates on first use.
const MANAGERS: u8 = 3;
const WORKERS: u8 = 2;

/// Where the managers of the console's cluster run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Managers {
    InThisProcess,
    InOtherProcess,
}

/// Implements `wardroom`: opens the console on the user's own cluster, and starts that cluster unless it is running.
/// `console` runs the console with a client.
pub fn run_own_cluster<F: Future<Output = ConsoleResult>>(
    console: impl FnOnce(Client, Managers) -> F,
) -> ConsoleResult {
    process_hardening::lock_all_memory();
    let dir = endpoint::embedded_cluster_dir(&endpoint::environment)?;
    let new_cluster =
        NewCluster { name: "local".to_owned(), managers: MANAGERS, workers: WORKERS, age: Duration::ZERO };
    match cluster_dir::open(&dir, &new_cluster, &OsRandom)? {
        OpenOutcome::Acquired(cluster_dir) => {
            two_thread_runtime()?.block_on(run_with_console(cluster_dir, DemoOptions::default(), None, None, console))
        }
        OpenOutcome::Running { socket, .. } => {
            two_thread_runtime()?.block_on(async { console(Client::unix(socket), Managers::InOtherProcess).await })
        }
    }
}

/// Implements `wardroom demo`: runs a demo cluster, either headless or until the console is closed.
pub fn run_demo<F: Future<Output = ConsoleResult>>(
    demo: &Demo,
    shared_dir: Option<&SharedDir>,
    output: &Output,
    console: impl FnOnce(Client, Managers) -> F,
) -> ConsoleResult {
    process_hardening::lock_all_memory();
    let age = if demo.empty { Duration::ZERO } else { DEMO_AGE };
    let new_cluster = NewCluster { name: "demo".to_owned(), managers: demo.managers, workers: demo.workers, age };
    let random: Box<dyn Random> = match demo.seed {
        Some(seed) => Box::new(SeededRandom::new(seed)),
        None => Box::new(OsRandom),
    };
    let (cluster_dir, temp_dir) = open_demo_dir(demo, &new_cluster, &*random)?;
    let dir = cluster_dir.dir.clone();

    // `first_change` is the command that creates the initial state, which an existing cluster has already committed.
    let is_new_cluster = cluster_dir.first_change.is_some();
    let samples = (is_new_cluster && !demo.empty)
        .then(|| samples::create_files(&cluster_dir).map_err(|error| cannot_write(&dir, &error)))
        .transpose()?;
    let options = DemoOptions { seed: demo.seed, has_faults: true };
    if demo.headless {
        two_thread_runtime()?.block_on(run_headless(cluster_dir, options, samples, shared_dir, output))?;
        return Ok(wardroom_console::Exit::Quit);
    }

    let console_exit =
        two_thread_runtime()?.block_on(run_with_console(cluster_dir, options, samples, shared_dir, console))?;
    // Remove the temporary directory before the closing message says that it is gone.
    drop(temp_dir);
    // Print the closing message only after a normal quit. After a signal such as SIGHUP, the terminal may be gone.
    if console_exit == wardroom_console::Exit::Quit {
        let remaining_dir = (demo.dir.is_some() || demo.keep).then_some(dir.as_path());
        output.text(&final_message(remaining_dir))?;
    }
    Ok(console_exit)
}

/// Opens the directory that `--dir` specifies, or creates a temporary one. In that case, also returns a guard that
/// removes the directory when it is dropped, unless `--keep` is set.
fn open_demo_dir(
    demo: &Demo,
    new_cluster: &NewCluster,
    random: &dyn Random,
) -> Result<(Box<ClusterDir>, Option<TempClusterDir>), Report> {
    let Some(dir) = &demo.dir else {
        let mut temp_dir = TempClusterDir::create(demo.keep)?;
        // The lock is missing only if another process has locked the new directory first.
        let Some(lock) = temp_dir.take_lock() else {
            return Err(already_running(temp_dir.path(), 0, &temp_dir.path().join(SOCKET)));
        };
        let cluster_dir = cluster_dir::open_with_lock(temp_dir.path(), lock, new_cluster, random)?;
        return Ok((cluster_dir, Some(temp_dir)));
    };
    match cluster_dir::open(dir, new_cluster, random)? {
        OpenOutcome::Acquired(cluster_dir) => {
            // The directory may be one that a killed demo has left. Keep later demos from removing it.
            temp_dir::make_permanent(&cluster_dir.dir).map_err(|error| cannot_write(&cluster_dir.dir, &error))?;
            Ok((cluster_dir, None))
        }
        OpenOutcome::Running { pid, socket } => Err(already_running(dir, pid, &socket)),
    }
}

/// Returns the error for a directory in which another process runs a cluster. `pid` is 0 if that process is unknown.
fn already_running(dir: &Path, pid: u32, socket: &Path) -> Report {
    let process = if pid == 0 { "another process".to_owned() } else { format!("process {pid}") };
    Report::new(Exit::Conflict, format!("a cluster is already running in {} ({process})", dir.display()))
        .hint(format!("connect to it with: export WARDROOM_HOST={}", quoted(&format!("unix://{}", socket.display()))))
}

/// Returns the message to print after a demo. `remaining_dir` is the cluster's directory, unless that was removed.
fn final_message(remaining_dir: Option<&Path>) -> String {
    match remaining_dir {
        Some(dir) => format!(
            "The cluster is still on disk. Open it again:\n  wardroom demo --dir {}\n",
            quoted(&dir.display().to_string())
        ),
        None => "The temporary cluster was removed.\nFor a persistent cluster:   wardroom\nTo use other \
                 terminals:     wardroom demo --headless --dir DIR\n"
            .to_owned(),
    }
}

/// Creates a runtime with two worker threads, so that the console can draw while the managers write to disk.
fn two_thread_runtime() -> Result<tokio::runtime::Runtime, Report> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(2).thread_name("wardroom").enable_all();
    builder.build().map_err(|error| {
        Report::failure(format!("cannot start: {error}")).hint("check the limits on threads and open files")
    })
}

/// Runs the cluster until the console is closed. The console opens immediately, so that it shows how the cluster
/// starts. If the cluster cannot start, closes the console and returns the reason.
///
/// With `samples`, the cluster is filled with sample data. With `shared_dir`, credentials for read-only access are put
/// there for the other users of this machine.
async fn run_with_console<F: Future<Output = ConsoleResult>>(
    cluster_dir: Box<ClusterDir>,
    options: DemoOptions,
    samples: Option<DemoFiles>,
    shared_dir: Option<&SharedDir>,
    console: impl FnOnce(Client, Managers) -> F,
) -> ConsoleResult {
    if let Err(error) = logging::to_file(&cluster_dir.log_file()) {
        return Err(cannot_write(&cluster_dir.dir, &error));
    }
    let address = format!("unix://{}", cluster_dir.socket().display());
    let (client, connections) = in_process_client::open(address.clone());

    let setup =
        DemoSetup { address: address.clone(), samples, shared_dir: shared_dir.map(|dir| dir.path().to_owned()) };
    let mut start_task = tokio::spawn(async move {
        let cluster = embedded_cluster::start(cluster_dir, options, connections).await?;
        tokio::spawn(setup.run(cluster.clock_setter()));
        Ok::<EmbeddedCluster, Report>(cluster)
    });

    let console = console(client, Managers::InThisProcess);
    tokio::pin!(console);
    tokio::select! {
        biased;
        console_result = &mut console => {
            // The console was closed while the cluster was starting. Stop the cluster as soon as it has started.
            let cluster = flatten_start_result(start_task.await)?;
            cluster.shutdown().await;
            console_result
        }
        start_result = &mut start_task => {
            let mut cluster = flatten_start_result(start_result)?;
            let console_result = wait_for_console_or_failure(&mut cluster, console).await;
            if let Some(shared_dir) = shared_dir {
                share::remove_viewer(&address, shared_dir.path()).await;
            }
            cluster.shutdown().await;
            console_result
        }
    }
}

/// The work that is done in the background after the cluster has started, while the console is already open.
struct DemoSetup {
    address: String,
    samples: Option<DemoFiles>,
    shared_dir: Option<PathBuf>,
}

impl DemoSetup {
    /// Creates the demo's sample data and the read-only operator for `--share`, if they were requested. Errors are only
    /// logged.
    async fn run(self, set_clock: impl Fn(Duration)) {
        if let Some(files) = self.samples {
            samples::fill(&self.address, &files, set_clock).await;
        }
        // Add the read-only operator only now. While the samples are created, the cluster's clock is weeks in the past,
        // so a certificate issued then might already have expired.
        if let Some(shared_dir) = &self.shared_dir
            && let Err(report) = share::add_viewer(&self.address, shared_dir).await
        {
            tracing::error!(%report);
        }
    }
}

async fn wait_for_console_or_failure(
    cluster: &mut EmbeddedCluster,
    console: impl Future<Output = ConsoleResult>,
) -> ConsoleResult {
    let failure = cluster.failure();
    tokio::select! {
        biased;
        console_result = console => console_result,
        report = failure => Err(report),
    }
}

/// Returns the result of the task that starts the cluster. A panic in that task becomes an ordinary error.
fn flatten_start_result(
    join_result: Result<Result<EmbeddedCluster, Report>, JoinError>,
) -> Result<EmbeddedCluster, Report> {
    join_result.unwrap_or_else(|panic| Err(Report::failure(format!("the cluster did not start: {panic}"))))
}

/// Runs the cluster without a console until it fails, or until SIGINT, SIGTERM or SIGHUP.
async fn run_headless(
    cluster_dir: Box<ClusterDir>,
    options: DemoOptions,
    samples: Option<DemoFiles>,
    shared_dir: Option<&SharedDir>,
    output: &Output,
) -> Result<(), Report> {
    logging::to_stderr();
    let stop_signal = shutdown_signal()?;
    tokio::pin!(stop_signal);
    let address = format!("unix://{}", cluster_dir.socket().display());
    // Without a console, nothing uses the in-process client, but the cluster still needs its queue of connections.
    let (_client, connections) = in_process_client::open(address.clone());
    let mut cluster = embedded_cluster::start(cluster_dir, options, connections).await?;
    let failure = cluster.failure();
    tokio::pin!(failure);

    let result = tokio::select! {
        biased;
        _ = &mut stop_signal => Ok(()),
        report = &mut failure => Err(report),
        // If `prepare_headless` succeeds, the `Err` pattern does not match, and `select!` keeps waiting for a signal or
        // a failure.
        Err(report) = prepare_headless(&cluster, &address, samples.as_ref(), shared_dir, output) => Err(report),
    };

    if let Some(shared_dir) = shared_dir {
        share::remove_viewer(&address, shared_dir.path()).await;
    }
    cluster.shutdown().await;
    result
}

/// Finishes starting a headless demo: waits until the cluster is unlocked, creates the sample data and the read-only
/// operator for `--share` if they were requested, and prints how to connect.
async fn prepare_headless(
    cluster: &EmbeddedCluster,
    address: &str,
    samples: Option<&DemoFiles>,
    shared_dir: Option<&SharedDir>,
    output: &Output,
) -> Result<(), Report> {
    let host = quoted(address);
    if cluster.is_locked() {
        output.line(&format!("wardroom is locked: export WARDROOM_HOST={host}; then run `wardroom swarm unlock`"))?;
        output.flush()?;
        cluster.wait_until_ready().await;
    }
    if let Some(files) = samples {
        samples::fill(address, files, cluster.clock_setter()).await;
    }
    if let Some(shared_dir) = shared_dir {
        share::add_viewer(address, shared_dir.path()).await?;
        for line in shared_dir.instructions() {
            output.line(&line)?;
        }
    }
    output.line(&format!("wardroom is ready: export WARDROOM_HOST={host}"))?;
    output.flush()
}
