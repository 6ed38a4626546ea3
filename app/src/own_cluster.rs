//! Runs `wardroom` and `wardroom demo`: an embedded cluster with the console, or a headless demo.

use std::future::Future;
use std::path::Path;
use std::time::Duration;

use tokio::task::JoinError;
use wardroom_api::{Client, SOCKET};
use wardroom_commands::advice::quoted;
use wardroom_commands::arguments::Demo;
use wardroom_commands::connection::endpoint;
use wardroom_commands::output::Output;
use wardroom_console::lesson::{DEMO_AGE, DemoFiles};
use wardroom_keys::{OsRandom, Random, SeededRandom, process_hardening};
use wardroom_node::daemon::asked_to_end;
use wardroom_node::embedded::cluster_dir::{self, ClusterDir, Opened};
use wardroom_node::embedded::create_cluster::{NewCluster, cannot_write};
use wardroom_node::embedded::embedded_cluster::{self, DemoOptions, Embedded};
use wardroom_node::embedded::in_process_client;
use wardroom_node::embedded::temp_dir::{self, TempClusterDir};
use wardroom_node::logging;
use wardroom_report::{Exit, Report};

use crate::samples;
use crate::share::{self, SharedFolder};

pub type Ended = Result<wardroom_console::Exit, Report>;

/// The size of the cluster that `wardroom` creates.
const MANAGERS: u8 = 3;
const WORKERS: u8 = 2;

/// Implements `wardroom`: opens the console on the user's own cluster, and starts that cluster unless it is running.
/// The second argument of `console` tells whether the managers run in this process.
pub fn run_own_cluster<F: Future<Output = Ended>>(console: impl FnOnce(Client, bool) -> F) -> Ended {
    process_hardening::lock_all_memory();
    let home = endpoint::own_cluster_dir(&|name| std::env::var_os(name))?;
    let wanted = NewCluster { name: "local".to_owned(), managers: MANAGERS, workers: WORKERS, age: Duration::ZERO };
    match cluster_dir::open(&home, &wanted, &OsRandom)? {
        Opened::Mine(cluster_dir) => {
            runtime()?.block_on(with_console(cluster_dir, DemoOptions::default(), None, None, console))
        }
        Opened::Running { socket, .. } => runtime()?.block_on(async { console(Client::unix(socket), false).await }),
    }
}

pub fn demo<F: Future<Output = Ended>>(
    demo: &Demo,
    shared: Option<&SharedFolder>,
    output: &Output,
    console: impl FnOnce(Client, bool) -> F,
) -> Ended {
    process_hardening::lock_all_memory();
    let age = if demo.empty { Duration::ZERO } else { DEMO_AGE };
    let wanted = NewCluster { name: "demo".to_owned(), managers: demo.managers, workers: demo.workers, age };
    let random: Box<dyn Random> = match demo.seed {
        Some(seed) => Box::new(SeededRandom::new(seed)),
        None => Box::new(OsRandom),
    };
    let (cluster_dir, scratch) = demo_directory(demo, &wanted, &*random)?;
    let dir = cluster_dir.dir.clone();
    let samples = if cluster_dir.first_change.is_some() && !demo.empty {
        Some(samples::create_files(&cluster_dir).map_err(|error| cannot_write(&dir, &error))?)
    } else {
        None
    };
    let options = DemoOptions { seed: demo.seed, has_faults: true };
    if demo.headless {
        runtime()?.block_on(headless(cluster_dir, options, samples, shared, output))?;
        return Ok(wardroom_console::Exit::Quit);
    }
    let ended = runtime()?.block_on(with_console(cluster_dir, options, samples, shared, console))?;
    let kept = demo.dir.is_some() || demo.keep;
    drop(scratch);
    // After a signal the terminal may be closed.
    if ended == wardroom_console::Exit::Quit {
        output.text(&final_message(kept.then_some(dir.as_path())))?;
    }
    Ok(ended)
}

/// Opens the directory that was named, or creates a temporary one, which is removed when the second value is dropped.
fn demo_directory(
    demo: &Demo,
    wanted: &NewCluster,
    random: &dyn Random,
) -> Result<(Box<ClusterDir>, Option<TempClusterDir>), Report> {
    let Some(dir) = &demo.dir else {
        let mut scratch = TempClusterDir::create(demo.keep)?;
        let Some(lock) = scratch.lock() else {
            return Err(busy(scratch.path(), 0, &scratch.path().join(SOCKET)));
        };
        let cluster_dir = cluster_dir::enter(scratch.path(), lock, wanted, random)?;
        return Ok((cluster_dir, Some(scratch)));
    };
    match cluster_dir::open(dir, wanted, random)? {
        Opened::Mine(cluster_dir) => {
            temp_dir::retain(&cluster_dir.dir).map_err(|error| cannot_write(&cluster_dir.dir, &error))?;
            Ok((cluster_dir, None))
        }
        Opened::Running { pid, socket } => Err(busy(dir, pid, &socket)),
    }
}

fn busy(dir: &Path, pid: u32, socket: &Path) -> Report {
    let process = if pid == 0 { "another process".to_owned() } else { format!("process {pid}") };
    Report::new(Exit::Conflict, format!("a cluster is already running in {} ({process})", dir.display()))
        .hint(format!("connect to it with: export WARDROOM_HOST={}", quoted(&format!("unix://{}", socket.display()))))
}

/// Returns the final message, with commands that can be pasted.
fn final_message(kept: Option<&Path>) -> String {
    match kept {
        Some(dir) => format!(
            "The cluster is still on disk. Open it again:\n  wardroom demo --dir {}\n",
            quoted(&dir.display().to_string())
        ),
        None => "The temporary cluster was removed.\nFor a persistent cluster:   wardroom\nTo use other \
                 terminals:     wardroom demo --headless --dir DIR\n"
            .to_owned(),
    }
}

/// Two threads, so that the console can draw while managers write.
fn runtime() -> Result<tokio::runtime::Runtime, Report> {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).thread_name("wardroom").enable_all().build().map_err(
        |error| Report::failure(format!("cannot start: {error}")).hint("check the limits on threads and open files"),
    )
}

/// Opens the console at once, so that it shows how the cluster starts. If the cluster cannot start, closes the console
/// and returns the reason.
async fn with_console<F: Future<Output = Ended>>(
    cluster_dir: Box<ClusterDir>,
    options: DemoOptions,
    samples: Option<DemoFiles>,
    shared: Option<&SharedFolder>,
    console: impl FnOnce(Client, bool) -> F,
) -> Ended {
    if let Err(error) = logging::to_file(&cluster_dir.log_file()) {
        return Err(cannot_write(&cluster_dir.dir, &error));
    }
    let address = format!("unix://{}", cluster_dir.socket().display());
    let (client, streams) = in_process_client::open(address.clone());
    let samples = samples.map(|files| (address.clone(), files));
    let admitted = shared.map(|folder| share::admit(address.clone(), folder.path().to_owned()));
    let mut starting = tokio::spawn(async move {
        let cluster = embedded_cluster::start(cluster_dir, options, streams).await?;
        let set_clock = cluster.clock_setter();
        tokio::spawn(async move {
            if let Some((address, files)) = samples {
                samples::fill(&address, &files, set_clock).await;
            }
            // Only now, because a certificate from the demo's past may have expired.
            if let Some(admitted) = admitted
                && let Err(report) = admitted.await
            {
                tracing::error!(%report);
            }
        });
        Ok::<Embedded, Report>(cluster)
    });
    let console = console(client, true);
    tokio::pin!(console);
    let ended = tokio::select! {
        biased;
        ended = &mut console => ended,
        started = &mut starting => {
            let mut cluster = start_result(started)?;
            let ended = until_closed(&mut cluster, console).await;
            if let Some(folder) = shared {
                share::dismiss(&address, folder.path()).await;
            }
            cluster.shutdown().await;
            return ended;
        }
    };
    // The console was closed while the cluster was starting. Stop the cluster as soon as it has started.
    start_result(starting.await)?.shutdown().await;
    ended
}

async fn until_closed(cluster: &mut Embedded, console: impl Future<Output = Ended>) -> Ended {
    let failure = cluster.failure();
    tokio::select! {
        biased;
        ended = console => ended,
        report = failure => Err(report),
    }
}

fn start_result(started: Result<Result<Embedded, Report>, JoinError>) -> Result<Embedded, Report> {
    started.unwrap_or_else(|panic| Err(Report::failure(format!("the cluster did not start: {panic}"))))
}

/// Prints how to reach the cluster, then runs it until SIGINT, SIGTERM or SIGHUP.
async fn headless(
    cluster_dir: Box<ClusterDir>,
    options: DemoOptions,
    samples: Option<DemoFiles>,
    shared: Option<&SharedFolder>,
    output: &Output,
) -> Result<(), Report> {
    logging::to_stderr();
    let stop_signal = asked_to_end()?;
    tokio::pin!(stop_signal);
    let address = format!("unix://{}", cluster_dir.socket().display());
    let host = quoted(&address);
    let (_client, streams) = in_process_client::open(address.clone());
    let mut cluster = embedded_cluster::start(cluster_dir, options, streams).await?;
    let failure = cluster.failure();
    tokio::pin!(failure);
    let announced = async {
        if cluster.is_locked() {
            output
                .line(&format!("wardroom is locked: export WARDROOM_HOST={host}; then run `wardroom swarm unlock`"))?;
            output.flush()?;
            cluster.led().await;
        }
        if let Some(files) = &samples {
            samples::fill(&address, files, cluster.clock_setter()).await;
        }
        if let Some(folder) = shared {
            share::admit(address.clone(), folder.path().to_owned()).await?;
            folder.lines().iter().try_for_each(|line| output.line(line))?;
        }
        output.line(&format!("wardroom is ready: export WARDROOM_HOST={host}"))?;
        output.flush()
    };
    let announcement = tokio::select! {
        biased;
        _ = &mut stop_signal => None,
        report = &mut failure => Some(Err(report)),
        announcement = announced => Some(announcement),
    };
    let ended = match announcement {
        Some(Ok(())) => tokio::select! {
            biased;
            _ = stop_signal => Ok(()),
            report = failure => Err(report),
        },
        Some(Err(report)) => Err(report),
        None => Ok(()),
    };
    if let Some(folder) = shared {
        share::dismiss(&address, folder.path()).await;
    }
    cluster.shutdown().await;
    ended
}
