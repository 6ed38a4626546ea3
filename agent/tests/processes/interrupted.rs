//! Tests waits for processes that are cancelled and repeated, as the supervision of a task does whenever an order
//! arrives.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::time::timeout;
use wardroom_agent::executor::{Executor, Exit, Running, WorkloadEvent};

use crate::support::{TIMEOUT, TestHost};

/// Waits for the end, and cancels the wait after one to four wake-ups, depending on `seed`.
async fn end_in_pieces(running: &mut dyn Running, mut seed: u64) -> Exit {
    loop {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let mut wakes = 1 + (seed >> 62);
        let mut wait = pin!(running.next_event());
        let piece = poll_fn(|context| {
            if wakes == 0 {
                return Poll::Ready(None);
            }
            wakes -= 1;
            wait.as_mut().poll(context).map(Some)
        });
        if let Some(WorkloadEvent::Ended(exit)) = piece.await {
            return exit;
        }
    }
}

pub(crate) fn an_end_is_waited_for_in_pieces(runtime: &Runtime, test: &TestHost) {
    for seed in 0..30 {
        let job = test.job("echo out; echo err >&2; (sleep 0.01; echo late) & wait; exit 3");
        let mut running = runtime.block_on(test.processes.start(&job, &[])).unwrap();
        let ended = runtime.block_on(async { timeout(TIMEOUT, end_in_pieces(&mut *running, seed)).await });
        assert_eq!(ended.unwrap().code, 3, "seed {seed}");
        assert_eq!(job.log.lines().len(), 3, "seed {seed}: all that it wrote is here");
    }
}

/// One output stream closes with the process. The other is held open by a process that has left its group.
pub(crate) fn a_stop_outlasts_who_holds_the_output(runtime: &Runtime, test: &TestHost) {
    let mut running = test.start(runtime, "setsid sleep 3 >/dev/null & exec sleep 1000");
    let stopped = async { timeout(TIMEOUT, running.stop(Duration::from_millis(100))).await };
    assert_eq!(runtime.block_on(stopped).unwrap().code, 128 + 15);
    let again = async { timeout(TIMEOUT, running.next_event()).await };
    assert!(matches!(runtime.block_on(again).unwrap(), WorkloadEvent::Ended(exit) if exit.code == 128 + 15));
}
