//! Tests that a health check sees the same as its task, and that it is stopped after its timeout.

use tokio::runtime::Runtime;
use wardroom_agent::executor::{Executor, Running, WorkloadEvent};
use wardroom_api::v1::HealthCheck;

use super::support::{TIMEOUT, TestHost, is_gone, until};

fn health(line: &str, retries: u32) -> HealthCheck {
    HealthCheck {
        test: vec!["CMD-SHELL".into(), line.into()],
        interval_ms: 20,
        timeout_ms: 10_000,
        retries,
        ..HealthCheck::default()
    }
}

fn start(runtime: &Runtime, test: &TestHost, mut health: HealthCheck) -> Box<dyn Running> {
    for word in &mut health.test {
        *word = word.replace("OUT", test.out.path().to_str().unwrap());
    }
    let job = test.job_with("sleep 1000", |run| run.health = Some(health));
    let running = runtime.block_on(test.processes.start(&job, &[])).unwrap();
    assert!(running.has_health_check());
    running
}

fn next(runtime: &Runtime, running: &mut Box<dyn Running>) -> WorkloadEvent {
    let next = async { tokio::time::timeout(TIMEOUT, running.next_event()).await };
    runtime.block_on(next).expect("something happens")
}

pub(super) fn a_check_sees_what_the_task_sees(runtime: &Runtime, test: &TestHost) {
    let line = "test \"$(cat \"$WARDROOM_SECRETS_DIR/tls/db_password\")\" = one";
    let mut running = start(runtime, test, health(line, 1));
    assert_eq!(next(runtime, &mut running), WorkloadEvent::Healthy);
    test.publish("two");
    let WorkloadEvent::Unhealthy(error) = next(runtime, &mut running) else {
        panic!("it does not see the new file");
    };
    assert_eq!(error, "exit code 1");
    runtime.block_on(running.stop(TIMEOUT));
}

pub(super) fn a_check_that_fails_too_often(runtime: &Runtime, test: &TestHost) {
    let mut running = start(runtime, test, health("echo starting up; echo not yet >&2; exit 4", 2));
    let ill = "not yet (exit code 4)";
    assert_eq!(next(runtime, &mut running), WorkloadEvent::Failing(ill.into()));
    assert_eq!(next(runtime, &mut running), WorkloadEvent::Unhealthy(ill.into()));
    assert_eq!(runtime.block_on(running.stop(TIMEOUT)).code, 143);
    let mut gone =
        start(runtime, test, HealthCheck { test: vec!["CMD".into(), "/no/such/check".into()], ..health("", 1) });
    let WorkloadEvent::Unhealthy(error) = next(runtime, &mut gone) else {
        panic!("a check that is not there cannot succeed");
    };
    assert!(error.contains("cannot start the check: No such file"), "{error}");
}

pub(super) fn a_check_that_hangs_is_killed(runtime: &Runtime, test: &TestHost) {
    let hangs = HealthCheck {
        timeout_ms: 300,
        ..health("echo $$ > OUT/check.tmp; mv OUT/check.tmp OUT/check; sleep 1000 & wait", 1)
    };
    let mut running = start(runtime, test, hangs);
    assert_eq!(next(runtime, &mut running), WorkloadEvent::Unhealthy("no response within 300ms".into()));
    let check: u32 = test.written("check").trim().parse().unwrap();
    until("the check is gone", || is_gone(check));
    assert!(!is_gone(running.pid()), "the task itself goes on");
    runtime.block_on(running.stop(TIMEOUT));
}
