//! Tests that a process runs with its service's user, directory and environment, and that its output is kept in memory.

use tokio::runtime::Runtime;
use wardroom_agent::executor::{Executor, Job};
use wardroom_agent::output::Stream;

use super::kill_a_worker;
use super::support::{TIMEOUT, TestHost};
use wardroom_workbench::skip::root_or_skip;

fn lines(job: &Job, stream: Stream) -> Vec<String> {
    let lines = job.log.lines();
    let lines = lines.iter().filter(|line| line.stream == stream);
    lines.map(|line| String::from_utf8_lossy(line.text.expose()).into_owned()).collect()
}

pub(super) fn output_is_kept_in_memory(runtime: &Runtime, test: &TestHost) {
    let job = test.job("echo one; echo oops >&2; printf two; yes | head -c 1000000; exit 3");
    let exit = test.run_job(runtime, &job);
    assert_eq!(exit.code, 3, "a megabyte holds nobody up");
    let out = lines(&job, Stream::Output);
    assert_eq!(lines(&job, Stream::Error), Vec::<String>::new(), "it was the oldest and made room");
    assert_eq!(out.last().map(String::as_str), Some("y"));
    assert!(out.len() <= 4096);
    let job = test.job("echo one; echo oops >&2; printf two");
    test.run_job(runtime, &job);
    assert_eq!(lines(&job, Stream::Output), ["one", "two"]);
    assert_eq!(lines(&job, Stream::Error), ["oops"]);
}

pub(super) fn a_user_is_taken_on_whole(runtime: &Runtime, test: &TestHost) {
    if !root_or_skip("a_user_is_taken_on_whole") {
        return;
    }
    let script = "id -u; id -g; id -G; grep -E '^(NoNewPrivs|CapEff|CapPrm)' /proc/self/status; echo \"$HOME\"; \
                  cat /run/secrets/tls/db_password; echo; echo again > /dev/stdout; echo err > /dev/stderr";
    let job = test.job_with(script, |run| {
        run.user = "nobody:4242".into();
        run.groups = vec!["4343".into()];
    });
    assert_eq!(test.run_job(runtime, &job).code, 0);
    let out = lines(&job, Stream::Output);
    let expected = [
        "65534",
        "4242",
        "4242 4343",
        "CapPrm:\t0000000000000000",
        "CapEff:\t0000000000000000",
        "NoNewPrivs:\t1",
        "/nonexistent",
        "one",
        "again",
    ];
    assert_eq!(out, expected);
    assert_eq!(lines(&job, Stream::Error), ["err"]);
}

pub(super) fn a_user_dies_with_the_worker_too(_runtime: &Runtime, test: &TestHost) {
    if root_or_skip("a_user_dies_with_the_worker_too") {
        kill_a_worker(test, "65534:65534");
    }
}

pub(super) fn what_cannot_be_had_is_refused(runtime: &Runtime, test: &TestHost) {
    let refused = |change: fn(&mut wardroom_api::v1::RunSpec)| test.refusal(runtime, change);
    let error = refused(|run| run.user = "no-such-user".into());
    assert!(error.contains("user 'no-such-user' is unknown"), "{error}");
    let error = refused(|run| run.user = "12x".into());
    assert!(error.contains("user '12x' is unknown"), "{error}");
    let error = refused(|run| run.dir = "/no/such/place".into());
    assert!(error.contains("/no/such/place does not exist on this node"), "{error}");
    let error = refused(|run| run.stop_signal = "SIGRTMIN+3".into());
    assert!(error.contains("processes cannot receive signal 'SIGRTMIN+3'"), "{error}");
    if root_or_skip("what_cannot_be_had_is_refused") {
        std::fs::create_dir(test.path("mine")).unwrap();
        let mine = test.path("mine");
        std::fs::set_permissions(&mine, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
        let job = test.job_with("true", |run| {
            run.user = "65534:65534".into();
            run.dir = mine.display().to_string();
        });
        let error = runtime.block_on(test.processes.start(&job, &[])).err().unwrap().to_string();
        assert!(error.contains("cannot enter"), "{error}");
    }
}

pub(super) fn directory_and_environment(runtime: &Runtime, test: &TestHost) {
    let job = test.job_with("pwd; echo \"$GREETING\"; echo \"$TZ\"", |run| {
        run.dir = test.out.path().display().to_string();
        run.env = vec!["GREETING=good morning".into(), "TZ=Mars".into()];
    });
    assert_eq!(test.run_job(runtime, &job).code, 0);
    let here = std::fs::canonicalize(test.out.path()).unwrap();
    let expected = [&here.display().to_string(), "good morning", "Mars"];
    assert_eq!(lines(&job, Stream::Output), expected);
}

pub(super) fn a_stop_signal_of_its_own(runtime: &Runtime, test: &TestHost) {
    test.meeting("ready");
    let script = "trap 'exit 7' INT; trap '' TERM; sleep 1000 & echo > OUT/ready; wait";
    let job = test.job_with(script, |run| run.stop_signal = "SIGINT".into());
    let mut running = runtime.block_on(test.processes.start(&job, &[])).unwrap();
    std::fs::read(test.path("ready")).unwrap();
    assert_eq!(runtime.block_on(running.stop(TIMEOUT)).code, 7);
}
