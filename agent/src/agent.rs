//! Starts a worker and shuts it down. Both steps erase the worker's secret files, except the files of tasks that keep
//! running across a restart of the worker.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use wardroom_api::{Net, TcpNet};
use wardroom_ca::NodeTls;
use wardroom_keys::failpoint::is_planted;
use wardroom_keys::{OsRandom, Random};

use crate::config::AgentConfig;
use crate::executor::{Executors, FilesOnly, Processes, StoppedUnits};
use crate::files::{Files, FilesError, RootError};
use crate::host::{Host, Prepared};
use crate::reads::{Reads, Watcher};
use crate::report::Outbox;
use crate::session::{Instructions, Managers, SessionKeeper};
use crate::task::{Leftovers, Shared};
use crate::template::Node;
use crate::worker::{Worker, erase_expired_values};

/// How much longer than the tasks' stop grace period a shutdown waits for them to end. A task is killed when the grace
/// period is over, but a container engine may be slow to do that.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait before reopening the session with the managers after the session's code has panicked.
const PANIC_RESTART_DELAY: Duration = Duration::from_secs(1);
/// How long a shutdown waits for the managers to acknowledge the last reports, such as those that confirm erasures.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Error)]
pub enum StartError {
    #[error(transparent)]
    Root(#[from] RootError),
    #[error(transparent)]
    Files(#[from] FilesError),
    #[error("this is {expected}, but the certificate belongs to {found}; start it with its own identity directory")]
    Identity { expected: String, found: String },
    #[error("no manager address was specified; specify at least one")]
    NoManagers,
}

/// The outside world as a worker sees it: randomness, network, files and ways to run tasks. Tests pass in simulated
/// versions, which lets them run many workers in one process.
#[derive(Clone)]
pub struct AgentDependencies {
    pub random: Arc<dyn Random>,
    pub net: Arc<dyn Net>,
    pub files: Arc<dyn Files>,
    pub executors: Executors,
    /// Detects which programs have read their files.
    pub reads: Watcher,
}

impl AgentDependencies {
    /// Creates the production dependencies: TCP, files on tmpfs, and real processes and containers.
    ///
    /// This also locks the node's secrets directory and removes workloads that an earlier run left behind.
    pub fn real(config: &AgentConfig, host: &Host) -> Result<Self, RootError> {
        let Prepared { files, containers, service_paths } = host.prepare()?;
        if !files.root().is_swap_free() {
            let path = files.root().path().display();
            tracing::info!(%path, "secrets are kept in memory that the kernel may write to swap");
        }
        Ok(Self {
            random: Arc::new(OsRandom),
            net: Arc::new(TcpNet),
            files: Arc::new(files),
            executors: Executors {
                process: Arc::new(Processes::new(config.shim.clone())),
                files: Arc::new(FilesOnly {
                    service_paths,
                    engine: Some(containers.engine.clone()),
                    stopped_units: StoppedUnits::load(
                        host.state_dir.as_ref().map(|dir| dir.join("stopped-units.json")),
                    ),
                    ..FilesOnly::default()
                }),
                container: Some(Arc::new(containers)),
            },
            reads: Watcher::Kernel(host.state_dir.as_ref().map(|dir| dir.join("readers.json"))),
        })
    }
}

/// A running worker. If it is dropped without [`Agent::shutdown`], it tells its tasks to end and to erase their files,
/// but does not wait for them.
pub struct Agent {
    session: Arc<SessionKeeper>,
    stop: CancellationToken,
    /// Runs the session with the managers until `stop` is cancelled.
    session_task: JoinHandle<Option<()>>,
}

impl Agent {
    /// Starts a worker inside the current runtime, on a worker node or on a manager that also runs tasks. Returns at
    /// once; [`Agent::served_by`] shows when a session with a manager is open. If `tls` gets a new certificate later,
    /// even for the other role, the next connection uses it and no task is affected.
    pub fn start(config: AgentConfig, tls: NodeTls, dependencies: AgentDependencies) -> Result<Self, StartError> {
        check_config(&config, &tls)?;
        let leftovers = Leftovers::find(&*dependencies.files);
        leftovers.erase_unadoptable(&*dependencies.files)?;
        if !leftovers.adoptable.is_empty() {
            tracing::info!(tasks = leftovers.adoptable.len(), "adopting the tasks from the previous run");
        }

        let outbox = Arc::new(Outbox::default());
        let read_outbox = Arc::clone(&outbox);
        let report_reading = move |file, reading| read_outbox.change(|ledger| ledger.record_reading(&file, reading));
        let memory_outbox = Arc::clone(&outbox);
        let report_memory = move |receipt| memory_outbox.change(|ledger| ledger.queue_memory_receipt(receipt));
        let shared = Shared {
            template_limiter: Arc::default(),
            files: dependencies.files,
            executors: dependencies.executors,
            values: Arc::default(),
            outbox,
            logs: Arc::default(),
            reads: Reads::start(dependencies.reads, Arc::new(report_reading), Arc::new(report_memory)),
            node: Arc::new(Node { id: config.node_id.clone(), hostname: config.hostname.clone() }),
            timings: config.timings,
            restart: CancellationToken::new(),
        };

        let instructions = Instructions { managers: config.managers.clone(), ..Instructions::default() };
        let session = Arc::new(SessionKeeper {
            config,
            net: dependencies.net,
            tls,
            random: dependencies.random,
            worker: Mutex::new(Worker::new(shared.clone(), leftovers)),
            shared,
            // `run_until_removed` fills in the addresses.
            managers: Mutex::new(Managers::new(Vec::new())),
            follower_channels: Mutex::default(),
            served_by: watch::Sender::new(None),
            instructions: watch::Sender::new(instructions),
        });

        let stop = CancellationToken::new();
        let task_session = Arc::clone(&session);
        let session_task =
            tokio::spawn(stop.clone().run_until_cancelled_owned(async move { run(&task_session).await }));
        Ok(Self { session, stop, session_task })
    }

    /// The address of the manager with which this worker has a session, if any.
    pub fn served_by(&self) -> watch::Receiver<Option<String>> {
        self.session.served_by.subscribe()
    }

    pub fn instructions(&self) -> watch::Receiver<Instructions> {
        self.session.instructions.subscribe()
    }

    /// Waits until the managers have stored everything that this worker has to report.
    pub async fn wait_until_acknowledged(&self) {
        self.session.shared.outbox.wait_until_acknowledged().await;
    }

    /// Waits until one of the tasks has failed, and returns why.
    pub(crate) async fn task_failure(&self) -> String {
        self.session.shared.outbox.wait_for_failure().await
    }

    /// Like [`Self::shutdown`], but leaves those tasks running, with their files, that the worker can adopt (take over)
    /// when it starts again.
    pub fn shutdown_for_restart(self) -> BoxFuture<'static, Result<(), FilesError>> {
        self.session.shared.restart.cancel();
        self.shutdown()
    }

    /// Ends every task, erases every file, and sends the last receipts if a manager is connected. After an error, bytes
    /// may be left in memory-backed files; the next start wipes them.
    pub fn shutdown(mut self) -> BoxFuture<'static, Result<(), FilesError>> {
        Box::pin(async move {
            let shared = &self.session.shared;
            let (tasks_ended, grace) = {
                let mut worker = self.session.worker.lock();
                let grace = worker.longest_stop_grace().max(shared.timings.stop_grace);
                (join_all(worker.close()), grace)
            };
            // A task retries a failed erasure forever, so it might never end. Limit the wait, and then try to erase
            // whatever files are left.
            let _ = timeout(grace + KILL_TIMEOUT, tasks_ended).await;
            let erasure = erase_files_at_shutdown(shared);
            let _ = timeout(LAST_REPORT_TIMEOUT, shared.reads.flush()).await;

            let has_session = self.session.served_by.borrow().is_some();
            if has_session {
                let _ = timeout(LAST_REPORT_TIMEOUT, self.wait_until_acknowledged()).await;
            }
            self.stop.cancel();
            // Ignore the result: a panic in this task has been reported already.
            let _ = (&mut self.session_task).await;
            erasure
        })
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.stop.cancel();
        drop(self.session.worker.lock().close());
    }
}

/// Erases all files and removes the worker's directory. Before a restart, the files of adoptable tasks stay.
fn erase_files_at_shutdown(shared: &Shared) -> Result<(), FilesError> {
    if shared.is_restarting() {
        let adoptable = Leftovers::find(&*shared.files).adoptable_ids();
        if !adoptable.is_empty() {
            return shared.files.wipe_except(&adoptable);
        }
    }
    shared.files.wipe_and_release()
}

/// Keeps a session open until the node is removed from the cluster. Then ends all tasks and erases all files.
async fn run(session: &SessionKeeper) {
    let message = serve_until_removed(session).await;
    tracing::warn!(words = message, "this node was removed; its tasks are stopped and its secrets are erased");
    session.instructions.send_modify(|instructions| instructions.removed = Some(message));
    if is_planted("agent.removed-keeps-files") {
        return;
    }

    // Erase the files before telling the tasks to end. An ending task erases its own files, and doing both at the same
    // time could make this erasure fail.
    let _ = wipe_or_warn(&*session.shared.files);
    let tasks_ended = session.worker.lock().close();
    join_all(tasks_ended).await;
    // Erase files that a task was still writing, and files whose erasure failed.
    while wipe_or_warn(&*session.shared.files).is_err() {
        sleep(session.shared.timings.erase_retry).await;
    }
}

/// Runs the session with the managers, and the timer that erases values whose lease has expired. Returns the manager's
/// explanation once this node is removed from the cluster.
///
/// The session and the timer are restarted after a panic. Otherwise secrets would stay on this node even after they
/// were revoked or had expired.
async fn serve_until_removed(session: &SessionKeeper) -> String {
    loop {
        let attempt = async {
            tokio::select! {
                biased;
                never = erase_expired_values(&session.worker) => match never {},
                message = session.run_until_removed() => message,
            }
        };
        if let Ok(message) = crate::panics::catch(attempt).await {
            return message;
        }
        tracing::error!("the session with the managers panicked; restarting it");
        session.reset_after_panic();
        sleep(PANIC_RESTART_DELAY).await;
    }
}

fn wipe_or_warn(files: &dyn Files) -> Result<(), FilesError> {
    files.wipe().inspect_err(|error| tracing::warn!(%error, "an erasure failed and will be retried"))
}

/// Checks that the certificate belongs to the configured node, and that there is a manager to connect to.
fn check_config(config: &AgentConfig, tls: &NodeTls) -> Result<(), StartError> {
    let identity = tls.identity();
    let matches_config = identity.node_id == config.node_id && identity.cluster_id == config.cluster_id;
    if !matches_config || !identity.role.is_node() {
        return Err(StartError::Identity {
            expected: format!("node {} of cluster {}", config.node_id, config.cluster_id),
            found: format!("{identity} of cluster {}", identity.cluster_id),
        });
    }
    if config.managers.is_empty() {
        return Err(StartError::NoManagers);
    }
    Ok(())
}
