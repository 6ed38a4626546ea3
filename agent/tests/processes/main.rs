//! Tests that a real process sees only its own files and ends with its worker. The test program is also the shim: if it
//! is started with the hidden command, it becomes the task. So no second program has to be built.
// A failed unwrap is a failed test, and this test is its own harness.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

mod checks;
mod interrupted;
mod support;
mod users;

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use wardroom_agent::executor::{Executor, Exit, Job, shim};
use wardroom_agent::files::Files;
use wardroom_api::v1::RunSpec;

use support::{TIMEOUT, TestHost, is_gone, is_root, processes, task, until};
use wardroom_workbench::skip::{root_or_skip, tasks_or_skip};

const CANARY: &str = "WARDROOM_CANARY";
/// The argument that starts this program as a worker, which a test then kills.
const WORKER: &str = "--worker";
/// The variable with the user of the worker's process.
const AS_USER: &str = "WARDROOM_TEST_USER";

type Test = (&'static str, fn(&Runtime, &TestHost));

const TESTS: &[Test] = &[
    ("sees_its_files_and_later_swaps", sees_its_files_and_later_swaps),
    ("inherits_nothing_it_does_not_need", inherits_nothing_it_does_not_need),
    ("root_mounts_read_only_and_hides_the_others", root_mounts_read_only_and_hides_the_others),
    ("other_users_read_through_the_mount", other_users_read_through_the_mount),
    ("a_missing_command_is_reported", a_missing_command_is_reported),
    ("exit_codes_are_those_of_a_shell", exit_codes_are_those_of_a_shell),
    ("stop_signals_then_kills", stop_signals_then_kills),
    ("stop_takes_the_whole_group", stop_takes_the_whole_group),
    ("an_end_takes_the_whole_group", an_end_takes_the_whole_group),
    ("signals_arrive", signals_arrive),
    ("a_killed_worker_leaves_no_process", a_killed_worker_leaves_no_process),
    ("output_is_kept_in_memory", users::output_is_kept_in_memory),
    ("a_user_is_taken_on_whole", users::a_user_is_taken_on_whole),
    ("a_user_dies_with_the_worker_too", users::a_user_dies_with_the_worker_too),
    ("what_cannot_be_had_is_refused", users::what_cannot_be_had_is_refused),
    ("directory_and_environment", users::directory_and_environment),
    ("a_stop_signal_of_its_own", users::a_stop_signal_of_its_own),
    ("a_check_sees_what_the_task_sees", checks::a_check_sees_what_the_task_sees),
    ("a_check_that_fails_too_often", checks::a_check_that_fails_too_often),
    ("a_check_that_hangs_is_killed", checks::a_check_that_hangs_is_killed),
    ("an_end_is_waited_for_in_pieces", interrupted::an_end_is_waited_for_in_pieces),
    ("a_stop_outlasts_who_holds_the_output", interrupted::a_stop_outlasts_who_holds_the_output),
];

fn main() -> ExitCode {
    if let Some(code) = shim::run_if_requested(std::env::args_os()) {
        return code;
    }
    let args: Vec<String> = std::env::args().skip(1).collect();
    if args.first().is_some_and(|arg| arg == WORKER) {
        return worker(args.get(1).map_or_default(String::as_str));
    }
    if std::env::var_os(CANARY).is_none() {
        // Start again with a variable that no task may inherit.
        let error = Command::new(std::env::current_exe().unwrap()).args(args).env(CANARY, "c4n4ry").exec();
        panic!("cannot start again: {error}");
    }
    let filters: Vec<&String> = args.iter().filter(|arg| !arg.starts_with('-')).collect();
    let wanted = |name: &str| filters.is_empty() || filters.iter().any(|filter| name.contains(filter.as_str()));
    let runtime = Runtime::new().unwrap();
    for (name, test) in TESTS.iter().filter(|(name, _)| wanted(name)) {
        if args.iter().any(|arg| arg == "--list") {
            println!("{name}: test");
            continue;
        }
        if tasks_or_skip(name) {
            test(&runtime, &TestHost::new());
            println!("test {name} ... ok");
        }
    }
    ExitCode::SUCCESS
}

fn sees_its_files_and_later_swaps(runtime: &Runtime, test: &TestHost) {
    test.meeting("go");
    let script = r#"echo "$WARDROOM_SECRETS_DIR" > OUT/dir; cat "$WARDROOM_SECRETS_DIR/tls/db_password" > OUT/first
        echo > OUT/go; read word < OUT/go; cat "$WARDROOM_SECRETS_DIR/tls/db_password" > OUT/second"#;
    let mut running = test.start(runtime, script);
    assert!(running.pid() > 0);
    std::fs::read(test.path("go")).unwrap();
    test.publish("two");
    std::fs::write(test.path("go"), "on\n").unwrap();
    assert_eq!(runtime.block_on(running.wait()), Exit { code: 0, error: String::new() });
    assert_eq!((test.written("first"), test.written("second")), ("one".into(), "two".into()));
    let expected = if is_root() { "/run/secrets".into() } else { test.files.directory(&task()).display().to_string() };
    assert_eq!(test.written("dir").trim(), expected);
    if is_root() {
        assert!(!PathBuf::from("/run/secrets/tls/db_password").exists(), "the host does not see the task's mount");
    }
}

fn inherits_nothing_it_does_not_need(runtime: &Runtime, test: &TestHost) {
    assert_eq!(std::env::var(CANARY).unwrap(), "c4n4ry", "there is something to inherit");
    let script = "tr '\\0' '\\n' < /proc/self/environ > OUT/env; ls /proc/self/fd > OUT/fds; \
                  readlink /proc/self/fd/0 > OUT/stdin";
    test.run(runtime, script);
    test.run(runtime, "grep SigIgn /proc/self/status > OUT/signals");
    let signals = test.written("signals");
    let ignored = u64::from_str_radix(signals.trim().trim_start_matches("SigIgn:\t"), 16).unwrap();
    assert_eq!(ignored & 0x7fff_ffff, 0, "whatever this worker ignores");
    let env = test.written("env");
    assert!(!env.contains("c4n4ry"), "{env}");
    let ours: Vec<&str> = env.lines().filter(|line| line.starts_with("WARDROOM")).collect();
    assert_eq!(ours.len(), 1, "{ours:?}");
    assert!(ours[0].starts_with("WARDROOM_SECRETS_DIR="));
    // Handle 3 is the directory that ls itself reads.
    assert_eq!(test.written("fds").split_whitespace().collect::<Vec<_>>(), ["0", "1", "2", "3"]);
    assert_eq!(test.written("stdin").trim(), "/dev/null");
}

fn root_mounts_read_only_and_hides_the_others(runtime: &Runtime, test: &TestHost) {
    if !root_or_skip("root_mounts_read_only_and_hides_the_others") {
        return;
    }
    let root = test.files.root().path().display().to_string();
    let script = format!(
        "grep ' /run/secrets ' /proc/self/mountinfo > OUT/mounts; ls -a {root} > OUT/others 2>&1; \
         touch /run/secrets/x 2> OUT/touch && echo written > OUT/touch; true"
    );
    test.run(runtime, &script);
    let mounts = test.written("mounts");
    for option in ["ro", "nosuid", "nodev", "noexec"] {
        assert!(mounts.split([' ', ',']).any(|word| word == option), "{option} is missing: {mounts}");
    }
    let others = test.written("others");
    assert!(!others.contains("task1"), "the task sees what other tasks hold: {others}");
    assert!(test.written("touch").contains("Read-only"), "{}", test.written("touch"));
    let host = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
    assert!(!host.contains(" /run/secrets "), "the mount spread to the host");
    assert!(test.home.path().join("node1/task1").exists(), "the host's own view is as it was");
}

fn other_users_read_through_the_mount(runtime: &Runtime, test: &TestHost) {
    if !root_or_skip("other_users_read_through_the_mount") {
        return;
    }
    let directory = test.files.directory(&task());
    let as_nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups";
    let script = format!(
        "{as_nobody} cat /run/secrets/tls/db_password > OUT/mounted; \
         {as_nobody} cat {}/tls/db_password > OUT/direct 2>/dev/null; true",
        directory.display()
    );
    test.run(runtime, &script);
    assert_eq!((test.written("mounted"), test.written("direct")), ("one".into(), String::new()));
    let on_host = Command::new("sh")
        .args(["-c", &format!("{as_nobody} cat {}/tls/db_password", directory.display())])
        .stderr(Stdio::null())
        .output()
        .unwrap();
    assert!(!on_host.status.success(), "another user of the host reads a file of mode 0444 by its host path");
}

fn a_missing_command_is_reported(runtime: &Runtime, test: &TestHost) {
    let start = |command: &[&str]| {
        runtime.block_on(test.processes.start(&test.job_of(command), &[])).err().map(|error| error.to_string())
    };
    let error = start(&["/no/such/command", "--flag"]).expect("a command that does not exist cannot be started");
    assert!(error.starts_with("cannot start '/no/such/command': No such file"), "{error}");
    for command in [&[][..], &[""]] {
        assert!(start(command).is_some(), "managers refuse this, too");
    }
    let mut gone = test.job("true");
    gone.secrets_dir = test.path("nowhere");
    if is_root() {
        let error = runtime.block_on(test.processes.start(&gone, &[])).err().unwrap().to_string();
        assert!(error.contains("bind the secrets directory"), "{error}");
    }
}

fn exit_codes_are_those_of_a_shell(runtime: &Runtime, test: &TestHost) {
    assert_eq!(test.run(runtime, "exit 0"), Exit { code: 0, error: String::new() });
    assert_eq!(test.run(runtime, "exit 3"), Exit { code: 3, error: "exit code 3".into() });
    assert_eq!(test.run(runtime, "kill -KILL $$"), Exit { code: 137, error: "killed by signal 9".into() });
}

fn stop_signals_then_kills(runtime: &Runtime, test: &TestHost) {
    test.meeting("ready");
    let mut handling =
        test.start(runtime, "trap 'echo bye > OUT/bye; exit 0' TERM; echo > OUT/ready; while :; do sleep 0.01; done");
    std::fs::read(test.path("ready")).unwrap();
    assert_eq!(runtime.block_on(handling.stop(TIMEOUT)).code, 0);
    assert_eq!(test.written("bye"), "bye\n");
    let mut ignoring = test.start(runtime, "trap '' TERM; echo > OUT/ready; while :; do sleep 0.01; done");
    std::fs::read(test.path("ready")).unwrap();
    let begun = Instant::now();
    assert_eq!(runtime.block_on(ignoring.stop(Duration::from_millis(50))).code, 137);
    assert!(begun.elapsed() >= Duration::from_millis(50));
    assert!(is_gone(ignoring.pid()));
}

fn stop_takes_the_whole_group(runtime: &Runtime, test: &TestHost) {
    test.meeting("ready");
    let mut running = test.start(runtime, "(trap '' TERM; sleep 1000) & echo $! > OUT/child; echo > OUT/ready; wait");
    std::fs::read(test.path("ready")).unwrap();
    let child: u32 = test.written("child").trim().parse().unwrap();
    assert!(!is_gone(child));
    runtime.block_on(running.stop(Duration::from_millis(200)));
    until("the child is gone", || is_gone(child));
}

fn an_end_takes_the_whole_group(runtime: &Runtime, test: &TestHost) {
    assert_eq!(test.run(runtime, "sleep 1000 & echo $! > OUT/child; exit 0").code, 0);
    let child: u32 = test.written("child").trim().parse().unwrap();
    until("what the command left behind is gone", || is_gone(child));
}

fn signals_arrive(runtime: &Runtime, test: &TestHost) {
    test.meeting("ready");
    let mut running = test.start(runtime, "trap 'exit 42' HUP; echo > OUT/ready; while :; do sleep 0.01; done");
    std::fs::read(test.path("ready")).unwrap();
    runtime.block_on(running.signal("SIGHUP")).unwrap();
    assert_eq!(runtime.block_on(running.wait()).code, 42);
    assert!(runtime.block_on(running.signal("SIGHUP")).is_ok(), "nobody else is signalled after the end");
}

fn a_killed_worker_leaves_no_process(_runtime: &Runtime, test: &TestHost) {
    kill_a_worker(test, "");
}

/// Starts a worker with a process of `user` and kills it.
fn kill_a_worker(test: &TestHost, user: &str) {
    let directory = test.files.directory(&task());
    let mut worker = Command::new(std::env::current_exe().unwrap())
        .arg(WORKER)
        .arg(directory)
        .env(AS_USER, user)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(worker.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let pid: u32 = line.trim().parse().unwrap();
    assert!(!is_gone(pid), "the task runs");
    worker.kill().unwrap();
    worker.wait().unwrap();
    until("the task is gone", || is_gone(pid));
}

/// Runs a worker with one process that never ends. Prints the process id and waits to be killed.
fn worker(directory: &str) -> ExitCode {
    let runtime = Runtime::new().unwrap();
    let processes = processes();
    let user = std::env::var(AS_USER).unwrap_or_default();
    let run = RunSpec { command: vec!["sleep".into(), "1000".into()], user, ..RunSpec::default() };
    let job = Job { run: Arc::new(run), secrets_dir: directory.into(), ..Job::default() };
    let running = runtime.block_on(processes.start(&job, &[])).unwrap();
    println!("{}", running.pid());
    std::io::stdout().flush().unwrap();
    loop {
        std::thread::park();
    }
}
