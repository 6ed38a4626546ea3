//! Checks that a rotation waits for the program of `run --on-change` and the command of `render`, and that an old value
//! counts as in use for as long as they have it. Programs write what they do into files of the test's directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use harness::process::{CommandOutput, Demo};
use harness::terminal::Terminal;
use harness::until::{exit_of, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::binary;

/// Who holds the files.
#[derive(Clone, Copy)]
enum Worker {
    Daemon,
    Runner,
}

/// A cluster with the secret `key`, whose retire hook adds each value to the file `retired`.
struct Site {
    demo: Demo,
    dir: tempfile::TempDir,
    token: Option<String>,
}

/// Ended with the test, also if that fails.
struct Job(Child);

impl Job {
    fn end(&mut self) {
        if self.0.try_wait().unwrap().is_none() {
            kill_process(Pid::from_child(&self.0), Signal::TERM).unwrap();
            exit_of(&mut self.0);
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.end();
    }
}

impl Site {
    fn new(worker: Worker) -> Self {
        let demo = Demo::empty(&binary());
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let hook = demo.dir.join("hooks/drop");
        harness::executable::write(&hook, format!("#!/bin/sh\necho \"$(cat)\" >>{}/retired\n", dir.path().display()));
        fs::write(dir.path().join("template"), r#"{{ secret "key" }}"#).unwrap();
        demo.feed(&["secret", "create", "--retire-after=0", "--retire-hook", "drop", "key", "-"], b"one").ok();
        let token = match worker {
            Worker::Daemon => None,
            Worker::Runner => Some(demo.line("operator add ci --role runner --secret key").ok()),
        };
        Self { demo, dir, token }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.demo.command(arguments);
        if let Some(token) = &self.token {
            command.env_remove("WARDROOM_HOST").env("WARDROOM_TOKEN", token.trim());
        }
        command.current_dir(&self.dir).stdin(Stdio::null());
        command
    }

    fn run(&self, options: &str, script: &str) -> Job {
        let words: Vec<&str> =
            ["run"].into_iter().chain(options.split(' ')).chain(["--", "sh", "-c", script]).collect();
        Job(self.command(&words).spawn().unwrap())
    }

    fn watch(&self, command: &str) -> Job {
        Job(self.command(&["render", "--watch", &format!("template:conf:{command}")]).spawn().unwrap())
    }

    fn render(&self, command: &str) -> CommandOutput {
        self.command(&["render", &format!("template:conf:{command}")]).output().unwrap().into()
    }

    fn rotate(&self, value: &str) -> CommandOutput {
        self.demo.feed(&["secret", "rotate", "key", "-", "--yes"], value.as_bytes())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn words(&self, name: &str) -> Vec<String> {
        fs::read_to_string(self.path(name)).unwrap_or_default().split_whitespace().map(str::to_owned).collect()
    }

    #[track_caller]
    fn await_words(&self, name: &str, words: &[&str]) {
        until(&format!("{name} has {words:?}"), || (self.words(name) == words).then_some(()));
    }

    fn holders(&self) -> Vec<Value> {
        self.demo.line("secret holders key --format json").json().as_array().unwrap().clone()
    }

    /// The versions that are on record as being in a rendered file.
    fn copies(&self) -> Vec<u64> {
        let copies = self.holders().into_iter().filter(|row| row["never_confirmed"] == true);
        let mut versions: Vec<u64> = copies.map(|row| row["version"].as_u64().unwrap()).collect();
        versions.sort_unstable();
        versions.dedup();
        versions
    }

    fn await_copies(&self, versions: &[u64]) {
        until(&format!("the copies are {versions:?}"), || (self.copies() == versions).then_some(()));
    }
}

fn runs(pid: &str) -> bool {
    Path::new("/proc").join(pid).exists()
}

#[test]
fn a_restart_and_the_end_stop_all_descendants() {
    let site = Site::new(Worker::Daemon);
    // A child, one in its own session, an orphan, and at first one that ignores SIGTERM.
    let script = r"for pid in $(cat pids); do [ -e /proc/$pid ] && echo $pid >>survivors; done
        : >pids
        sleep 100 & echo $! >>pids
        setsid sleep 100 & echo $! >>pids
        (setsid sleep 100 & echo $! >>pids)
        [ $KEY = one ] && { trap '' TERM; sleep 100 & echo $! >>pids; trap - TERM; }
        echo $KEY >>started; wait";
    fs::write(site.path("pids"), "").unwrap();
    // `run` inherits a child that is not its program's.
    let start = r#"sleep 100 >&- 2>&- & echo $! >other; exec "$0" run --env KEY=key --on-change restart -- sh -c "$1""#;
    let mut shell = Command::new("sh");
    shell.args(["-c", start]).arg(binary()).arg(script).env("WARDROOM_HOST", site.demo.host());
    let mut job = Job(shell.current_dir(&site.dir).stdin(Stdio::null()).spawn().unwrap());
    site.await_words("started", &["one"]);

    site.rotate("two").ok();
    assert_eq!(site.words("started"), ["one", "two"], "the rotation has waited for the restart");
    assert_eq!(site.words("survivors"), [""; 0]);
    site.await_words("retired", &["one"]);

    job.end();
    assert!(!site.words("pids").iter().any(|pid| runs(pid)));
    let other = site.words("other").remove(0);
    assert!(runs(&other));
    kill_process(Pid::from_raw(other.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
}

fn a_failed_restart_is_rolled_back(worker: Worker) {
    let site = Site::new(worker);
    let script = "echo $KEY >>started; [ $KEY = bad ] && exit 3; exec sleep 100";
    let _job = site.run("--env KEY=key --on-change restart", script);
    site.await_words("started", &["one"]);
    site.rotate("bad").refused(1, &["rolled back", "the program exited with code 3"]);
    assert_eq!(site.words("started"), ["one", "bad", "one"]);
    site.await_words("retired", &["bad"]);
    site.rotate("two").ok();
    assert_eq!(site.words("started"), ["one", "bad", "one", "two"]);
    site.await_words("retired", &["bad", "one"]);
}

#[test]
fn a_program_that_fails_after_its_restart_gets_the_previous_value() {
    a_failed_restart_is_rolled_back(Worker::Daemon);
}

#[test]
fn a_runners_program_that_fails_after_its_restart_gets_the_previous_value() {
    a_failed_restart_is_rolled_back(Worker::Runner);
}

#[test]
fn a_program_that_fails_after_its_signal_gets_the_previous_value() {
    let site = Site::new(Worker::Daemon);
    let script = "load() { key=$(cat $WARDROOM_SECRETS_DIR/key); echo $key >>loaded; [ $key != bad ] || exit 3; }
        trap load USR1; load; while :; do sleep 0.1; done";
    let mut job = site.run("--secret key --on-change signal:USR1", script);
    site.await_words("loaded", &["one"]);
    site.rotate("bad").refused(1, &["rolled back"]);
    assert_eq!(site.words("loaded"), ["one", "bad", "one"]);
    // After a read by `cat`, only the end of `run` proves that the key is unused.
    job.end();
    site.await_words("retired", &["bad"]);
}

#[test]
fn without_a_rollback_run_exits_with_the_code_of_its_program() {
    let site = Site::new(Worker::Daemon);
    let script = "[ $KEY = bad ] && exit 3
        trap 'echo stopping >>state; until [ -e revoked ]; do sleep 0.1; done; exit' TERM
        echo up >state; while :; do sleep 0.1; done";
    let mut job = site.run("--env KEY=key --on-change restart", script);
    site.await_words("state", &["up"]);
    site.demo.line("secret update --retire-off key").ok();
    site.demo.feed(&["secret", "rotate", "key", "-", "--yes", "--detach"], b"bad").ok();
    site.await_words("state", &["up", "stopping"]);
    site.demo.line("secret revoke key@1 --yes").ok();
    fs::write(site.path("revoked"), "").unwrap();
    assert_eq!(exit_of(&mut job.0).code(), Some(3));
}

#[test]
fn a_restarted_program_no_longer_uses_the_old_value_even_if_it_reads_nothing() {
    let site = Site::new(Worker::Runner);
    let script = "[ -e started ] || cat $WARDROOM_SECRETS_DIR/key >first; echo up >>started; exec sleep 100";
    let _job = site.run("--secret key --on-change restart", script);
    site.await_words("started", &["up"]);
    site.rotate("two").ok();
    site.await_words("retired", &["one"]);
}

#[test]
fn a_value_in_a_variable_is_in_use_until_the_program_ends() {
    for worker in [Worker::Daemon, Worker::Runner] {
        let site = Site::new(worker);
        let mut job = site.run("--env KEY=key", "echo $KEY >started; exec sleep 100");
        site.await_words("started", &["one"]);
        until("the read is known", || site.demo.line("audit ls").ok().contains("secret.read").then_some(()));
        site.rotate("two").ok();
        // The hook takes the older value first, if it may.
        site.rotate("three").ok();
        site.await_words("retired", &["two"]);
        job.end();
        site.await_words("retired", &["two", "one"]);
    }
}

#[test]
fn the_terminal_works_as_before_after_a_restart() {
    // In a process group of its own, and in that of a pipeline.
    for pipe in ["", "| cat"] {
        let site = Site::new(Worker::Daemon);
        let script = "sleep 100 & echo $! $$ >pid; echo up:$KEY; while read line; do echo $KEY:$line; done";
        fs::write(site.path("program"), script).unwrap();
        let environment = [("WARDROOM_HOST", &*site.demo.host()), ("PS1", "$ "), ("HISTFILE", "/dev/null")];
        let mut terminal = Terminal::open(Path::new("bash"), &["--norc", "-i"], &environment, 60, 250);
        let run = format!("{} run --env KEY=key --on-change restart -- sh program {pipe}", binary().display());
        terminal.keys(&format!("cd {}; {run}\n", site.dir.path().display()));
        terminal.shows("up:one");
        terminal.keys("a\n");
        terminal.shows("one:a");
        let first = site.words("pid").remove(0);
        site.rotate("two").ok();
        terminal.shows("up:two");
        assert!(!runs(&first));
        terminal.keys("b\n");
        terminal.shows("two:b");
        terminal.keys("\x1a");
        terminal.shows("Stopped");
        // bash waits only for its own children. Until the program has stopped too, it could read the next key.
        let status = format!("/proc/{}/status", site.words("pid")[1]);
        until("the program has stopped", || fs::read_to_string(&status).ok()?.contains("State:\tT").then_some(()));
        terminal.keys("fg\nc\n");
        terminal.shows("two:c");
        terminal.keys("\x03");
        until("the run has ended", || site.demo.line("service ls -q").ok().is_empty().then_some(()));
        terminal.keys("echo code:$?\n");
        terminal.shows("code:130");
        assert!(!runs(&site.words("pid")[0]));
    }
}

fn a_failed_command_is_rolled_back(worker: Worker) {
    let site = Site::new(worker);
    let _job = site.watch("! grep -q bad conf && cp conf loaded");
    site.await_words("loaded", &["one"]);
    site.rotate("bad").refused(1, &["rolled back", "the command of conf has failed"]);
    assert_eq!(site.words("conf"), ["one"]);
    site.await_copies(&[1]);
    site.rotate("two").ok();
    assert_eq!(site.words("loaded"), ["two"], "the rotation has waited for the command");
    site.await_copies(&[3]);
    // A command that has succeeded is no proof, so an operator decides.
    until("both old keys wait", || {
        let status = site.demo.line("status --all --format json").out;
        (status.contains("secret revoke key@1") && status.contains("secret revoke key@2")).then_some(())
    });
    site.demo.line("secret revoke key@1 --yes").ok();
    site.await_words("retired", &["one"]);
}

#[test]
fn a_rotation_is_rolled_back_if_the_command_of_a_rendered_file_fails() {
    a_failed_command_is_rolled_back(Worker::Daemon);
}

#[test]
fn a_rotation_is_rolled_back_if_the_command_of_a_runners_rendered_file_fails() {
    a_failed_command_is_rolled_back(Worker::Runner);
}

#[test]
fn a_command_that_hangs_keeps_the_old_copy_but_holds_up_no_revoke() {
    let site = Site::new(Worker::Daemon);
    let mut job =
        site.watch("cat conf >>begun; echo >>begun; if grep -q two conf; then sleep 100 & echo $! >pid; wait; fi");
    site.await_words("begun", &["one"]);
    site.demo.line("secret update --retire-off key").ok();
    site.demo.feed(&["secret", "rotate", "key", "-", "--yes", "--detach"], b"two").ok();
    site.await_words("begun", &["one", "two"]);
    let is_erased = |row: &Value| row["version"] == 1 && row["state"] == "erased";
    until("the worker has erased the old file", || site.holders().iter().any(is_erased).then_some(()));
    assert_eq!(site.copies(), [1, 2]);
    assert!(site.demo.line("secret revoke key --yes").ok().contains("no task has a file with it"));
    assert!(!site.path("conf").exists());
    job.end();
    // Nobody may be there to reap it.
    let command_line = format!("/proc/{}/cmdline", site.words("pid")[0]);
    until("the command has ended, too", || fs::read(&command_line).unwrap_or_default().is_empty().then_some(()));
}

#[test]
fn a_later_render_releases_the_old_copy_once_its_command_has_succeeded() {
    let site = Site::new(Worker::Daemon);
    site.demo.line("secret update --retire-off key").ok();
    site.render("true").ok();
    site.rotate("two").ok();
    site.render("false").refused(1, &["was written, but"]);
    assert_eq!((site.words("conf"), site.copies()), (vec!["two".to_owned()], vec![1, 2]));
    site.render("true").ok();
    assert_eq!(site.copies(), [2]);

    site.rotate("three").ok();
    fs::remove_file(site.path("conf")).unwrap();
    site.render("true").ok();
    assert_eq!(site.copies(), [3]);
}
