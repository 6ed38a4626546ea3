//! Checks `wardroom run`: the program gets its secrets, its status and signals pass through, and no file is left.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{SyncSender, sync_channel};

use harness::canary::Canary;
use harness::memory::scan;
use harness::process::{CommandOutput, Demo};
use harness::skip::installed_or_skip;
use harness::skip::{root_or_skip, skipped};
use harness::until::{DEADLINE, exit_of, until};
use rustix::io::ioctl_fionread;
use rustix::process::{Pid, Signal, kill_process};

use crate::binary;

const VALUE: &[u8] = b"run-canary-3f8812";
/// Prints the secret, from the directory of a process or of a container.
const SHOW: &str = "cat ${WARDROOM_SECRETS_DIR:-/run/secrets}/db";

fn demo() -> Demo {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], VALUE).ok();
    demo
}

/// Checks that no service and no file of a run is left.
fn nothing_left(demo: &Demo) {
    let services = demo.run(&["service", "ls", "--format", "json"]).json();
    assert_eq!(services, serde_json::json!([]), "no service is left");
    let holders = demo.run(&["secret", "holders", "db", "--format", "json"]).json();
    for holder in holders.as_array().unwrap() {
        assert_eq!((&holder["state"], &holder["owed"]), (&"erased".into(), &false.into()), "{holder}");
    }
}

#[test]
fn a_program_gets_its_secret_and_its_exit_status_is_returned() {
    let demo = demo();
    let output = demo.run(&["run", "--secret", "db", "--", "sh", "-c", SHOW]);
    assert_eq!((output.out.as_bytes(), output.err.as_str(), output.code), (VALUE, "", 0));
    nothing_left(&demo);
    assert_eq!(demo.run(&["run", "--secret", "db", "--", "sh", "-c", "exit 42"]).code, 42);
    for signal in [Signal::KILL, Signal::INT, Signal::TERM, Signal::PIPE].map(Signal::as_raw) {
        let status = demo.command(&["run", "--secret", "db", "--", "sh", "-c", &format!("kill -{signal} $$")]).status();
        assert_eq!(status.unwrap().signal(), Some(signal));
    }
    let renamed = demo
        .run(&[
            "run",
            "--secret",
            "source=db,target=pw,mode=0440",
            "--",
            "sh",
            "-c",
            "stat -L -c %a:%u ${WARDROOM_SECRETS_DIR}/pw",
        ])
        .ok();
    let uid = rustix::process::geteuid().as_raw();
    assert_eq!(renamed.trim(), format!("440:{uid}"));
    nothing_left(&demo);
}

#[test]
fn standard_input_and_output_are_passed_to_the_program() {
    let demo = demo();
    let output = demo.feed(&["run", "--secret", "db", "--", "tr", "a-z", "A-Z"], b"through the pipe");
    assert_eq!(output.ok(), "THROUGH THE PIPE");
}

/// A bash script in which `$0` is the program, connected to the demo.
pub(super) fn script(demo: &Demo, text: &str) -> Command {
    let wardroom = demo.command(&[]);
    let mut bash = Command::new("bash");
    bash.args(["-c", text]).arg(wardroom.get_program()).args(wardroom.get_args());
    for (name, value) in wardroom.get_envs() {
        match value {
            Some(value) => bash.env(name, value),
            None => bash.env_remove(name),
        };
    }
    bash
}

#[test]
fn a_program_inherits_the_same_descriptors_and_ignored_signals_as_without_run() {
    let demo = demo();
    for program in ["ls /proc/self/fd", "grep SigIgn /proc/self/status", "cat <(echo hi)"] {
        let output = |before: &str| {
            let text = format!("trap '' HUP USR2 TSTP; exec 7</dev/null; {before} {program}");
            CommandOutput::from(script(&demo, &text).output().unwrap()).ok()
        };
        assert_eq!(output(r#""$0" "$@" run --secret db --"#), output(""), "{program}");
    }
    let hangup = r#"trap '' HUP; exec "$0" "$@" run --secret db -- sh -c 'kill -HUP $PPID $$; exit 5'"#;
    assert_eq!(script(&demo, hangup).status().unwrap().code(), Some(5));
    nothing_left(&demo);
}

#[test]
fn a_program_of_another_user_gets_that_users_variables_and_not_the_callers_files() {
    if !root_or_skip("a program of another user") {
        return;
    }
    let demo = demo();
    let output = tempfile::NamedTempFile::new().unwrap();
    let mut run = demo.command(&["run", "--secret", "db", "-u", "nobody", "--", "printenv", "USER", "LOGNAME", "HOME"]);
    assert!(run.env("HOME", "/of-root").stdout(output.reopen().unwrap()).status().unwrap().success());
    let text = std::fs::read_to_string(&output).unwrap();
    assert!(text.starts_with("nobody\nnobody\n/") && !text.contains("of-root"), "{text}");
    assert_eq!(output.as_file().metadata().unwrap().uid(), 0);
}

/// busybox's `cat` gives the pipe the memory of the file, which must not be erased before it was read.
#[test]
fn a_slow_reader_gets_the_output_unchanged() {
    if !installed_or_skip("a slow reader", "docker", &["busybox"]) {
        return;
    }
    let demo = demo();
    let show = "exec busybox cat $WARDROOM_SECRETS_DIR/db";
    let mut run = demo.command(&["run", "--secret", "db", "--", "sh", "-c", show]);
    let mut run = run.stdout(Stdio::piped()).spawn().unwrap();
    let mut output = run.stdout.take().unwrap();
    until("the program has written", || (ioctl_fionread(&output).unwrap() == VALUE.len() as u64).then_some(()));
    // This takes much longer than the program's end.
    demo.run(&["secret", "ls"]).ok();
    let mut text = Vec::new();
    output.read_to_end(&mut text).unwrap();
    assert_eq!(text, VALUE);
    assert!(exit_of(&mut run).success());
    nothing_left(&demo);
}

#[test]
fn a_missing_program_returns_the_exit_code_of_a_shell() {
    let demo = demo();
    // An unreadable directory in `PATH` would return "permission denied" instead of "not found".
    let missing = demo
        .command(&["run", "--secret", "db", "--", "no-such-program"])
        .env("PATH", "/usr/bin:/bin")
        .output()
        .unwrap();
    CommandOutput::from(missing).refused(127, &["cannot run no-such-program", "--image no-such-program"]);
    let dir = tempfile::tempdir().unwrap();
    for (name, text, cause) in
        [("a", "#!/bin/sh\r\n", "has a Windows line ending"), ("b", "#!/no/sh\n", "specifies /no/sh")]
    {
        let script = dir.path().join(name);
        harness::executable::write(&script, text);
        demo.run(&["run", "--secret", "db", "--", script.to_str().unwrap()]).refused(127, &[cause]);
    }
    demo.run(&["run", "--secret", "db", "--", "/etc/passwd"]).refused(126, &["cannot run /etc/passwd"]);
    demo.run(&["run", "--secret", "nope", "--", "true"]).refused(3, &["secret not found: nope"]);
    demo.run(&["run", "--secret", "db"]).refused(2, &["a command is required"]);
    demo.run(&["run", "--", "true"]).refused(2, &["a secret is required"]);
    demo.line("run --secret db -u no-such-user -- true").refused(2, &["user 'no-such-user' is unknown"]);
    nothing_left(&demo);
}

#[test]
fn secrets_in_variables_cause_a_warning_and_can_be_forbidden() {
    let demo = demo();
    let show = ["run", "--env", "PASSWORD=db", "--", "sh", "-c", "printf %s \"$PASSWORD\""];
    let output = demo.run(&show);
    assert_eq!((output.out.as_bytes(), output.code), (VALUE, 0));
    assert_eq!(output.err.lines().count(), 1, "{}", output.err);
    assert!(output.err.starts_with("warning: environment variables can leak: PASSWORD"), "{}", output.err);
    demo.run(&["swarm", "update", "--refuse-env=true"]).ok();
    demo.run(&show).refused(7, &["does not allow secrets in environment variables", "--refuse-env=false"]);
    demo.run(&["run", "--secret", "db", "--", "true"]).ok();
    demo.run(&["swarm", "update", "--refuse-env=false"]).ok();
    assert_eq!(demo.run(&show).code, 0);
    nothing_left(&demo);
}

#[test]
fn a_container_without_a_service_gets_secrets() {
    let Some(image) = harness::engine::image_or_skip("a container with secrets") else {
        return;
    };
    let demo = demo();
    let output = demo.run(&["run", "--secret", "db", "--image", image, "cat", "/run/secrets/db"]);
    assert_eq!((output.out.as_bytes(), output.err.as_str(), output.code), (VALUE, "", 0));
    assert_eq!(demo.run(&["run", "--secret", "db", "--image", image, "sh", "-c", "exit 9"]).code, 9);
    demo.line("run --secret db --image 127.0.0.1:1/no-such:1 true")
        .refused(126, &["image 127.0.0.1:1/no-such:1 is not on this node"]);
    nothing_left(&demo);
}

/// Answers requests to an engine, except for the one to attach to a container. Each request and its body are passed on
/// first, and the answer is sent once the receiver asks for the next request.
fn answer(stream: &UnixStream, requests: &SyncSender<(String, Vec<u8>)>) -> io::Result<()> {
    let body = r#"{"Id":"c1"}"#;
    let head = format!("HTTP/1.1 200 OK\r\nApi-Version: 1.45\r\nContent-Length: {}", body.len());
    let mut input = BufReader::new(stream);
    loop {
        let request = line(&mut input);
        let headers: Vec<String> =
            std::iter::repeat_with(|| line(&mut input)).take_while(|line| !line.is_empty()).collect();
        let length =
            headers.iter().find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let mut sent = vec![0; length.unwrap_or(0)];
        input.read_exact(&mut sent)?;
        let is_over = request.is_empty() || request.contains("/attach");
        for part in [(request, sent), Default::default()] {
            requests.send(part).map_err(io::Error::other)?;
        }
        if is_over {
            return io::copy(&mut input, &mut io::sink()).map(drop);
        }
        write!(&mut &*stream, "{head}\r\n\r\n{body}")?;
    }
}

#[test]
fn variables_of_a_container_are_wiped_once_it_is_created() {
    if !root_or_skip("variables_of_a_container_are_wiped_once_it_is_created") {
        return;
    }
    let demo = demo();
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("engine.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    let (sender, requests) = sync_channel(0);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let sender = sender.clone();
            std::thread::spawn(move || answer(&stream, &sender));
        }
    });
    let mut child = demo
        .command(&["run", "--env", "PASSWORD=db", "--image", "any:1", "true"])
        .env("DOCKER_HOST", format!("unix://{}", socket.display()))
        .stdin(Stdio::null())
        .spawn()
        .unwrap();
    let value = Canary::new(VALUE);
    let is_in_memory = || !scan(child.id(), &value).unwrap().hits.is_empty();
    let mut was_sent = false;
    loop {
        let (request, sent) = requests.recv_timeout(DEADLINE).unwrap();
        if request.contains("/attach") {
            break;
        }
        if !value.traces_in(&sent).is_empty() {
            was_sent = true;
            assert!(is_in_memory(), "the search finds the value");
        }
    }
    assert!(was_sent, "the container gets the value");
    until("the value is wiped", || (!is_in_memory()).then_some(()));
    child.kill().unwrap();
    exit_of(&mut child);
}

/// Starts a program that prints the directory of its secrets and each signal that it receives.
fn start(demo: &Demo) -> (Child, PathBuf, BufReader<std::process::ChildStdout>) {
    let script = "trap 'echo got USR1' USR1; trap 'echo got TERM; exit 7' TERM; readlink -f $WARDROOM_SECRETS_DIR; \
                  while :; do sleep 0.1; done";
    let mut child = demo
        .command(&["run", "--secret", "db", "--", "sh", "-c", script])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap());
    let mut first = String::new();
    lines.read_line(&mut first).unwrap();
    (child, PathBuf::from(first.trim()), lines)
}

fn line(lines: &mut impl BufRead) -> String {
    let mut line = String::new();
    lines.read_line(&mut line).unwrap();
    line.trim().to_owned()
}

#[test]
fn signals_are_forwarded_and_files_are_erased_before_the_end() {
    let demo = demo();
    let (mut child, _, mut lines) = start(&demo);
    let pid = Pid::from_child(&child);
    kill_process(pid, Signal::USR1).unwrap();
    assert_eq!(line(&mut lines), "got USR1");
    kill_process(pid, Signal::TERM).unwrap();
    assert_eq!(line(&mut lines), "got TERM");
    assert_eq!(exit_of(&mut child).code(), Some(7));
    nothing_left(&demo);
}

#[test]
fn a_killed_run_leaves_no_files() {
    let demo = demo();
    let (mut child, _, _lines) = start(&demo);
    let held = demo.run(&["secret", "holders", "db", "--format", "json"]).json();
    assert_eq!(held[0]["state"], "present", "the file exists while the program runs");
    child.kill().unwrap();
    exit_of(&mut child);
    until("the worker has removed the files", || {
        let services = demo.run(&["service", "ls", "--format", "json"]).json();
        (services == serde_json::json!([])).then_some(())
    });
    nothing_left(&demo);
}

/// The program's output under `run --on-change`: one line before a rotation and one after it.
fn output_around_rotation(on_change: &str, script: &str) -> Vec<String> {
    let demo = demo();
    // As under `nohup`.
    let mut child = Command::new("sh")
        .args(["-c", "trap '' HUP; exec \"$@\"", "sh"])
        .arg(binary())
        .args(["--host", &demo.host(), "run", "--env", "PW=db", "--on-change", on_change, "--", "sh", "-c", script])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap());
    let before = line(&mut lines);
    demo.feed(&["secret", "rotate", "db", "-", "--yes"], b"newer").ok();
    let after = line(&mut lines);
    let service = demo.run(&["service", "ls", "--quiet"]).ok();
    demo.run(&["service", "update", "--force", service.trim()]).refused(7, &["restart that command"]);
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    assert_eq!(exit_of(&mut child).code(), Some(5), "the program's own status");
    nothing_left(&demo);
    vec![before, after]
}

#[test]
fn a_program_that_reads_variables_is_restarted_by_a_rotation() {
    let script = "trap 'exit 5' TERM; echo $PW; while :; do sleep 0.1; done";
    let output = output_around_rotation("restart", script);
    assert_eq!(output, [String::from_utf8(VALUE.to_vec()).unwrap(), "newer".into()]);
}

#[test]
fn a_program_receives_a_signal_for_a_new_version() {
    let script =
        "trap 'exit 5' TERM; trap 'cat $WARDROOM_SECRETS_DIR/db; echo' HUP; echo up; while :; do sleep 0.1; done";
    assert_eq!(output_around_rotation("signal:HUP", script), ["up", "newer"]);
}

/// Finds a `docker` client with `BuildKit`, which builds with secrets need. The first one in `PATH` may lack it.
fn builder() -> Option<&'static str> {
    let without_plugins = tempfile::tempdir().unwrap();
    let built = |docker: &&str| {
        let mut help = Command::new(docker);
        help.args(["build", "--help"]).env("DOCKER_BUILDKIT", "1").env("DOCKER_CONFIG", without_plugins.path());
        let help = help.output();
        help.is_ok_and(|help| String::from_utf8_lossy(&help.stdout).contains("--secret"))
    };
    ["docker", "/usr/bin/docker"].iter().copied().find(built)
}

#[test]
fn a_build_secret_is_in_no_layer_of_the_image() {
    let image = harness::engine::image_or_skip("a build with secrets");
    let Some(image) = image else { return };
    let Some(docker) = builder() else { return skipped("a build with secrets", "buildkit", "BuildKit") };
    let demo = demo();
    let dir = tempfile::tempdir().unwrap();
    let build = |step: &str| {
        let text = format!("FROM {image}\nRUN --mount=type=secret,id=db,required=true {step}\n");
        std::fs::write(dir.path().join("Dockerfile"), text).unwrap();
        let tag = format!("{image}-built");
        let mut build = demo.command(&["build", "--secret", "db", "--", docker, "build", "--no-cache", "--tag", &tag]);
        // The client writes an id of its own into its configuration.
        let output = build.arg(dir.path()).env("DOCKER_CONFIG", dir.path().join("client")).output().unwrap();
        std::process::Command::new(docker).args(["image", "rm", &tag]).output().unwrap();
        harness::process::CommandOutput::from(output)
    };
    let clean = build(&format!("test $(wc -c < /run/secrets/db) = {}", VALUE.len()));
    assert!(clean.code == 0 && clean.err.contains("no layer contains a value"), "{}", clean.err);
    build("cat /run/secrets/db > /kept").refused(1, &["contains the value of db: do not push it"]);
    demo.run(&["build", "--secret", "db", "--", "true"]).refused(2, &["the command does not build an image"]);
    nothing_left(&demo);
}
