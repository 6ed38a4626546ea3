//! Tests that revocations complete and no file is left, even if tasks panic and waits are cancelled at random.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use wardroom_api::v1::{FileRecordState, TaskState};
use wardroom_keys::failpoint::{self, Armed};

use super::fixture::{assigned, file, test_worker, test_worker_on, value, version_id, wanted};
use super::*;
use crate::assignments::Desired;
use crate::assignments::tests::Change;
use crate::executor::{Executor, ExecutorError, Exit, Job, Running, WorkloadEvent};
use crate::files::FileAccess;
use crate::simulated::{Behaviour, Simulated};

/// Random numbers from a seed.
#[derive(Clone)]
struct Seeded(Arc<AtomicU64>);

impl Seeded {
    fn new(seed: u64) -> Self {
        Self(Arc::new(AtomicU64::new(seed)))
    }

    fn below(&self, end: u64) -> u64 {
        const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
        let mut mixed = self.0.fetch_add(STEP, Ordering::Relaxed).wrapping_add(STEP);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }
}

/// Simulated workloads whose `next` is cancelled and called again at random.
struct Interrupted(Arc<Simulated>, Seeded);

struct InterruptedRunning(Box<dyn Running>, Seeded);

#[tonic::async_trait]
impl Executor for Interrupted {
    fn file_access(&self) -> FileAccess {
        self.0.file_access()
    }

    async fn prepare(&self, job: &Job) -> Result<(), ExecutorError> {
        self.0.prepare(job).await
    }

    async fn start(&self, job: &Job, absolute: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let running = self.0.start(job, absolute).await?;
        Ok(Box::new(InterruptedRunning(running, self.1.clone())))
    }
}

#[tonic::async_trait]
impl Running for InterruptedRunning {
    fn pid(&self) -> u32 {
        self.0.pid()
    }

    fn has_health_check(&self) -> bool {
        self.0.has_health_check()
    }

    /// Cancels the wait after one to four wake-ups, and starts it again.
    async fn next_event(&mut self) -> WorkloadEvent {
        loop {
            let mut wakes = 1 + self.1.below(4);
            let mut wait = pin!(self.0.next_event());
            let piece = poll_fn(|context| {
                if wakes == 0 {
                    return Poll::Ready(None);
                }
                wakes -= 1;
                wait.as_mut().poll(context).map(Some)
            });
            if let Some(event) = piece.await {
                return event;
            }
        }
    }

    async fn signal(&mut self, signal: &str) -> Result<(), ExecutorError> {
        self.0.signal(signal).await
    }

    async fn stop(&mut self, grace: Duration) -> Exit {
        self.0.stop(grace).await
    }
}

/// Makes tasks of this thread panic at random, on average at one in `once_in` steps.
fn panics(seeded: &Seeded, once_in: u64) -> Armed {
    let seeded = seeded.clone();
    let here = std::thread::current().id();
    failpoint::arm("agent.task", move || {
        let may = std::thread::current().id() == here && !std::thread::panicking();
        assert!(!may || seeded.below(once_in) != 0, "by chance");
    })
}

#[tokio::test(start_paused = true)]
async fn i6_a_revocation_completes_despite_panics() {
    let mut panicked = 0;
    for seed in 0..300 {
        let seeded = Seeded::new(seed);
        let mut test = test_worker_on(|workloads| Arc::new(Interrupted(workloads, seeded.clone())));
        let ends = Duration::from_millis(seeded.below(900));
        test.workloads.behave(match seeded.below(4) {
            0 => Behaviour::ExitAfter(ends, 3),
            1 => Behaviour::Checked(ends, WorkloadEvent::Unhealthy("it is ill".into())),
            _ => Behaviour::RunUntilStopped,
        });
        let armed = panics(&seeded, 4 + seeded.below(40));
        let mut versions = Vec::new();
        for _ in 0..=seeded.below(5) {
            let a = 1 + 2 * versions.len();
            let b = 2 + 2 * versions.len();
            let both = [a, b].map(|version| u32::try_from(version).unwrap());
            test.assign(Desired::Running, vec![file("a", both[0]), file("b", both[1])]);
            versions.extend(both);
            tokio::time::sleep(Duration::from_millis(seeded.below(700))).await;
        }
        // Both secrets are revoked. The task stays and loses its files.
        let gone = versions.iter().map(|&version| Change::ValueRemoved(version_id(version)));
        let without = Change::Task(wanted(Desired::Running, Vec::new()));
        test.send(std::iter::once(without).chain(gone).collect());
        let all = versions.clone();
        test.until(|received| {
            let erased = |version: &u32| {
                let target = if version % 2 == 1 { "a" } else { "b" };
                received.file_record("t1", *version, target) == Some(FileRecordState::Erased)
            };
            all.iter().all(erased)
        })
        .await;
        let has_panicked = test.received.tasks["t1"].error.contains("please report this: by chance");
        panicked += u32::from(has_panicked);
        assert!(!has_panicked || test.received.state("t1") == Some(TaskState::Failed), "seed {seed}");
        for version in versions {
            assert!(!test.files.contains(&value(version)), "seed {seed}: a file is left");
            assert!(test.values.find(&version_id(version)).is_none(), "seed {seed}: a value is left");
        }
        let log = test.logs.find(&crate::ids::TaskId::new("t1")).unwrap();
        assert!(log.masked_values().is_empty(), "seed {seed}: the log's mask has a value");
        drop(armed);
        test.send(vec![Change::TaskRemoved(crate::ids::TaskId::new("t1"))]);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(test.workloads.running(), 0, "seed {seed}: a workload is left");
    }
    assert!(panicked > 100, "only {panicked} tasks panicked");
}

#[tokio::test(start_paused = true)]
async fn a_dropped_runner_erases_its_files() {
    let test = test_worker_on(|workloads| workloads);
    test.values.insert(version_id(1), test.value(1));
    let task = wanted(Desired::Running, vec![file("a", 1)]);
    let (_orders, received) = watch::channel(Some(task.clone()));
    let workload_ended = CancellationToken::new().drop_guard();
    let runner = tokio::spawn(lifecycle::TaskRunner::run(
        TaskRunner::new(task, received, Withdrawn::default(), workload_ended, test.shared.clone()),
        Origin::New(Vec::new()),
    ));
    while test.workloads.running() == 0 {
        tokio::task::yield_now().await;
    }
    assert!(test.files.contains(&value(1)));
    runner.abort();
    assert!(runner.await.unwrap_err().is_cancelled());
    assert!(!test.files.contains(&value(1)));
    assert_eq!(test.workloads.running(), 0);
}

#[tokio::test(start_paused = true)]
async fn tasks_of_an_earlier_run_of_the_worker_are_reported_as_ended() {
    let mut test = test_worker();
    test.started = [crate::ids::TaskId::new("t1")].into();
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Shutdown)).await;
    assert_eq!(test.received.tasks["t1"].error, "the worker was restarted");
    assert_eq!(test.workloads.running(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_new_session_ends_no_running_task() {
    let mut test = test_worker();
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Running)).await;
    test.started = [crate::ids::TaskId::new("t1")].into();
    test.reconnect_with(assigned(Desired::Running, vec![file("a", 2)]));
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Present)).await;
    assert_eq!(test.received.state("t1"), Some(TaskState::Running));
    assert_eq!(test.workloads.running(), 1);
}
