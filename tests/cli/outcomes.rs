//! Checks what commands report for services that fail and for jobs: the command, `ps`, `ls` and `status` agree.

use std::process::Stdio;

use harness::process::{CommandOutput, Demo};
use harness::until::until;
use rustix::process::{Pid, Signal, kill_process};

use crate::binary;

/// `service create --name NAME OPTIONS -- sh -c SCRIPT`
fn create(demo: &Demo, name: &str, options: &str, script: &str) -> CommandOutput {
    let mut args = vec!["service", "create", "--name", name];
    args.extend(options.split(' ').filter(|word| !word.is_empty()));
    args.extend(["--", "sh", "-c", script]);
    demo.run(&args)
}

#[test]
fn a_service_that_does_not_run_is_reported_with_the_reason() {
    let demo = Demo::reused(&binary());
    // With a short delay, the command would wait for the result of the next start.
    create(&demo, "loop", "--restart-delay 1h", "sleep 0.2; exit 3")
        .refused(1, &["service loop: 0 of 1 task running; loop.1: ", "3", "`wardroom service logs loop`"]);
    create(&demo, "lost", "--constraint node.labels.zone==x", "sleep 1000").refused(
        1,
        &["service lost: 0 of 1 task running; lost.1: no suitable node (scheduling constraints not satisfied"],
    );
    let table = demo.line("service ps --no-trunc lost").ok();
    assert!(table.contains("\"no suitable node (scheduling constraints not satisfied"), "{table}");
    let listed = demo.line("service ls --format json").json();
    assert_eq!(listed[1]["name"], "lost");
    assert_eq!(listed[1]["state"], "failed");
    assert!(listed[1]["reason"].as_str().unwrap().contains("no suitable node"));
    let status = demo.line("status").ok();
    assert!(status.contains("service lost: 0 of 1 task running; lost.1: no suitable node"), "{status}");
}

#[test]
fn a_finished_job_is_not_reported_as_a_problem() {
    let demo = Demo::reused(&binary());
    let output = create(&demo, "job", "--restart-condition none", "true");
    assert!(output.err.contains("its job is done"), "{}", output.err);
    output.ok();
    let listed = demo.line("service ls").ok();
    assert!(listed.contains("0/1 (1/1 completed)"), "{listed}");
    let status = demo.line("status").ok();
    // A busy machine may have other problems, such as a slow disk.
    let is_reported = status.lines().any(|line| line.starts_with("Attention:") && line.contains("job"));
    assert!(!is_reported, "{status}");
    create(&demo, "broken", "--restart-condition none", "exit 7")
        .refused(1, &["broken.1: ", "it will not be restarted"]);
}

/// Failures of the previous spec do not count for the new one.
#[test]
fn an_update_that_repairs_a_service_converges() {
    let demo = Demo::reused(&binary());
    create(&demo, "api", "-d --update-monitor 1s", "exit 3").ok();
    until("the task has failed", || demo.line("service ps api").ok().contains("Failed").then_some(()));
    let output = demo.run(&["service", "update", "--args", "sleep 1000", "api"]);
    assert!(output.err.contains("converged"), "{}", output.err);
    output.ok();
}

/// Waits as long as the health check's start period allows, without a fixed limit.
#[test]
fn the_command_waits_until_a_slow_task_is_healthy() {
    let demo = Demo::reused(&binary());
    let file = demo.dir.with_extension("up");
    let check = format!("test -e {}", file.display());
    let script = format!("sleep 12; touch {}; exec sleep 1000", file.display());
    let mut args = vec!["service", "create", "--name", "slow", "--health-cmd", &check];
    let options = "--update-monitor 1s --health-interval 1s --health-retries 3 --health-start-period 20s";
    args.extend(options.split(' '));
    args.extend(["--", "sh", "-c", &script]);
    let output = demo.run(&args);
    assert!(output.err.contains("converged"), "{}", output.err);
    output.ok();
}

#[test]
fn an_unknown_stack_is_not_found() {
    let demo = Demo::reused(&binary());
    for list in ["ps", "services"] {
        demo.line(&format!("stack {list} nope")).refused(3, &["Nothing found in stack: nope"]);
    }
}

#[test]
fn an_interrupted_command_reports_that_the_change_continues() {
    let demo = Demo::reused(&binary());
    let line = "service create --name slow --health-cmd false --health-start-period 1h -- sleep 1000";
    let mut command = demo.command(&line.split(' ').collect::<Vec<_>>());
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    until("the task waits for its health check", || {
        demo.line("service ps slow").out.contains("Starting").then_some(())
    });
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let output: CommandOutput = child.wait_with_output().unwrap().into();
    output.refused(130, &["interrupted; the change was accepted and continues", "wardroom service ps"]);
}
