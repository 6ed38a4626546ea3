//! Simulates workloads as timers, for tests with many workers in one process.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use wardroom_agent::executor::{Executor, ExecutorError, Exit, Job, Running, SignalError, SpawnError, WorkloadEvent};
use wardroom_agent::files::FileAccess;
use wardroom_agent::sandbox::HiddenDirectoryHint;

/// The behaviour of simulated workloads after their start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Behaviour {
    RunUntilStopped,
    ExitAfter(Duration, i32),
    FailToStart,
    /// Has a health check with this result after this time.
    Checked(Duration, WorkloadEvent),
}

/// Runs simulated workloads, which are only timers.
pub struct Simulated {
    behaviour: Mutex<Behaviour>,
    outlives_worker: bool,
    stop_time: Duration,
    pids: AtomicU32,
    running: Arc<AtomicU32>,
    signals: Arc<AtomicU32>,
    refused_signals: Arc<AtomicU32>,
    signal_ms: Arc<AtomicU64>,
}

impl Default for Simulated {
    fn default() -> Self {
        Self::new(Behaviour::RunUntilStopped)
    }
}

impl Simulated {
    pub fn new(behaviour: Behaviour) -> Self {
        Self {
            behaviour: Mutex::new(behaviour),
            outlives_worker: false,
            stop_time: Duration::ZERO,
            pids: AtomicU32::new(100),
            running: Arc::default(),
            signals: Arc::default(),
            refused_signals: Arc::default(),
            signal_ms: Arc::default(),
        }
    }

    /// Lets the workloads be adopted, as containers are.
    #[must_use]
    pub fn adoptable(self) -> Self {
        Self { outlives_worker: true, ..self }
    }

    /// Lets each workload take this long to stop.
    #[must_use]
    pub fn stopping_in(self, stop_time: Duration) -> Self {
        Self { stop_time, ..self }
    }

    /// Sets the behaviour of workloads that start from now on.
    pub fn behave(&self, behaviour: Behaviour) {
        *self.behaviour.lock().unwrap_or_else(PoisonError::into_inner) = behaviour;
    }

    /// The number of running workloads.
    pub fn running(&self) -> u32 {
        self.running.load(Ordering::SeqCst)
    }

    /// Lets this many of the next signals fail.
    pub fn refuse_signals(&self, count: u32) {
        self.refused_signals.store(count, Ordering::SeqCst);
    }

    /// Lets each signal take this long from now on.
    pub fn delay_signals(&self, ms: u64) {
        self.signal_ms.store(ms, Ordering::SeqCst);
    }

    /// The number of signals sent to workloads.
    pub fn signals(&self) -> u32 {
        self.signals.load(Ordering::SeqCst)
    }
}

#[tonic::async_trait]
impl Executor for Simulated {
    fn file_access(&self) -> FileAccess {
        FileAccess::Task
    }

    async fn prepare(&self, _job: &Job) -> Result<(), ExecutorError> {
        Ok(())
    }

    fn can_adopt(&self) -> bool {
        self.outlives_worker
    }

    async fn adopt(&self, job: &Job, absolute: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        self.start(job, absolute).await
    }

    async fn start(&self, job: &Job, _absolute: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let behaviour = self.behaviour.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let checked = matches!(behaviour, Behaviour::Checked(..));
        let next = match behaviour {
            Behaviour::FailToStart => {
                let command = job.run.command.first().cloned().unwrap_or_default();
                let source = SpawnError::Io(std::io::Error::other("told to fail"));
                return Err(ExecutorError::Start { command, source, hint: HiddenDirectoryHint::default() });
            }
            Behaviour::RunUntilStopped => None,
            Behaviour::ExitAfter(after, code) => {
                Some((tokio::time::Instant::now() + after, WorkloadEvent::Ended(Exit::with_code(code))))
            }
            Behaviour::Checked(after, ref event) => Some((tokio::time::Instant::now() + after, event.clone())),
        };
        self.running.fetch_add(1, Ordering::SeqCst);
        Ok(Box::new(Timer {
            pid: self.pids.fetch_add(1, Ordering::SeqCst),
            next,
            checked,
            stop_time: self.stop_time,
            running: Arc::clone(&self.running),
            signals: Arc::clone(&self.signals),
            refused_signals: Arc::clone(&self.refused_signals),
            signal_ms: Arc::clone(&self.signal_ms),
        }))
    }
}

struct Timer {
    pid: u32,
    next: Option<(tokio::time::Instant, WorkloadEvent)>,
    checked: bool,
    stop_time: Duration,
    running: Arc<AtomicU32>,
    signals: Arc<AtomicU32>,
    refused_signals: Arc<AtomicU32>,
    signal_ms: Arc<AtomicU64>,
}

#[tonic::async_trait]
impl Running for Timer {
    fn pid(&self) -> u32 {
        self.pid
    }

    fn has_health_check(&self) -> bool {
        self.checked
    }

    async fn next_event(&mut self) -> WorkloadEvent {
        let Some((at, event)) = self.next.clone() else {
            return std::future::pending().await;
        };
        tokio::time::sleep_until(at).await;
        if !matches!(event, WorkloadEvent::Ended(_)) {
            self.next = None;
        }
        event
    }

    async fn signal(&mut self, _signal: &str) -> Result<(), ExecutorError> {
        tokio::time::sleep(Duration::from_millis(self.signal_ms.load(Ordering::SeqCst))).await;
        let one_less = |count: u32| count.checked_sub(1);
        if self.refused_signals.try_update(Ordering::SeqCst, Ordering::SeqCst, one_less).is_ok() {
            return Err(SignalError::Send(std::io::Error::other("told to fail")).into());
        }
        self.signals.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    async fn stop(&mut self, grace: Duration) -> Exit {
        if !self.stop_time.is_zero() {
            tokio::time::sleep(self.stop_time.min(grace)).await;
        }
        Exit::with_code(0)
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.running.fetch_sub(1, Ordering::SeqCst);
    }
}
