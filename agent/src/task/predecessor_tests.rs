//! Tests that a task starts only after the task that it replaces on this worker has ended. Time is simulated.

use tokio::time::Instant;

use super::fixture::{TestWorker, start_worker, wanted};
use super::*;
use crate::assignments::tests::Change;
use crate::simulated::Simulated;

const STOP_TIME: Duration = Duration::from_secs(8);

/// A worker that runs `t1` in the slot `web.1`.
async fn worker() -> TestWorker {
    let workloads = Arc::new(Simulated::default().stopping_in(STOP_TIME));
    let mut test = start_worker(Arc::default(), workloads, |workloads| workloads);
    test.running(Vec::new()).await;
    test
}

fn task(id: &str, name: &str, desired: Desired) -> Change {
    Change::Task(AssignedTask { id: TaskId::new(id), name: name.into(), ..wanted(desired, Vec::new()) })
}

async fn time_to_start(test: &mut TestWorker, id: &str) -> Duration {
    let began = Instant::now();
    test.until(|received| received.state(id) == Some(TaskState::Running)).await;
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_task_waits_for_one_that_was_stopped_or_forgotten_during_a_cut() {
    for old in [Some(task("t1", "web.1", Desired::Stopped)), None] {
        let mut test = worker().await;
        // The new task's id sorts first.
        test.reconnect_with(old.into_iter().chain([task("t0", "web.1", Desired::Running)]).collect());
        test.until(|received| {
            received.tasks.get("t0").is_some_and(|task| task.message == "waiting for task t1 to stop")
        })
        .await;
        assert_eq!(time_to_start(&mut test, "t0").await, STOP_TIME);
        assert_eq!(test.workloads.running(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_still_waits_if_the_one_in_between_never_started() {
    let mut test = worker().await;
    test.reconnect_with(vec![task("t2", "web.1", Desired::Running)]);
    test.send(vec![task("t2", "web.1", Desired::Stopped)]);
    test.until(|received| received.state("t2") == Some(TaskState::Shutdown)).await;
    test.send(vec![task("t3", "web.1", Desired::Running)]);
    assert_eq!(time_to_start(&mut test, "t3").await, STOP_TIME);
}

#[tokio::test(start_paused = true)]
async fn a_task_waits_neither_for_another_slot_nor_for_a_task_that_goes_on() {
    for (old, name) in [(Desired::Stopped, "web.2"), (Desired::Running, "web.1")] {
        let mut test = worker().await;
        test.send(vec![task("t1", "web.1", old), task("t2", name, Desired::Running)]);
        assert_eq!(time_to_start(&mut test, "t2").await, Duration::ZERO);
        assert_eq!(test.workloads.running(), 2);
    }
}
