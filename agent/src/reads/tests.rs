//! Tests the detection of readers with the real kernel: inotify always, fanotify as root.

use std::fs::File;
use std::io::{BufRead, BufReader, Lines, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use rustix::fd::AsFd;
use tempfile::TempDir;

use super::event_thread::tests::{fanotify, inotify};
use super::processes::{EVENT_DELAY, ProcFs, ProcessTable};
use super::*;

const TIMEOUT: Duration = Duration::from_secs(20);

/// One watched file of a task, and the results reported for it.
struct Watching {
    _home: TempDir,
    path: PathBuf,
    reads: Arc<TaskReads>,
    readings: Receiver<Reading>,
    memory: Receiver<MemoryReceipt>,
}

impl Watching {
    fn by(kernel: impl FnOnce(&ReadingCallback, Memory) -> EventThread) -> Self {
        let (sender, readings) = channel();
        let sender = Mutex::new(sender);
        let callback: ReadingCallback = Arc::new(move |_key, reading| sender.lock().send(reading).unwrap());
        let (sender, memory) = channel();
        let on_memory = Arc::new(move |receipt| _ = sender.send(receipt));
        let all = Arc::new(Reads::Kernel(kernel(&callback, Memory::load(None, on_memory))));
        let audience = Audience::Host { service: "app".into(), restarts_units: true };
        // The tests of the whole program cover processes and containers, which need mounts.
        let reads = Arc::new(TaskReads::new(&all, &TaskId::new("t"), ExecutorKind::Files, audience));
        let home = tempfile::tempdir_in("/dev/shm").unwrap();
        let path = home.path().join("pw");
        let mut file = File::create_new(&path).unwrap();
        file.write_all(b"value").unwrap();
        reads.watch_new_file(&wanted(), &[], Some(file.as_fd()));
        drop(file);
        let watching = Self { _home: home, path, reads, readings, memory };
        assert_eq!(watching.next(), Reading::Watched);
        watching
    }

    /// Replaces the file with version 2.
    fn rotate(&self) {
        let next = self.path.with_file_name("next");
        let mut file = File::create_new(&next).unwrap();
        file.write_all(b"other").unwrap();
        self.reads.watch_new_file(&AssignedFile { version: 2, ..wanted() }, &[], Some(file.as_fd()));
        drop(file);
        std::fs::rename(next, &self.path).unwrap();
        assert_eq!(self.next(), Reading::Watched);
    }

    fn next(&self) -> Reading {
        self.readings.recv_timeout(TIMEOUT).unwrap()
    }

    /// Makes another program read the file.
    fn cat(&self) {
        let cat = Command::new("cat").arg(&self.path).stdout(Stdio::null()).status();
        assert!(cat.unwrap().success());
    }

    /// Returns when all earlier events were handled.
    fn settle(&self) {
        drop(self.reads.begin_exec_session("settle"));
        while !self.reads.readers.exec_sessions.lock().is_empty() {
            std::thread::yield_now();
        }
    }

    /// Waits for the next verdict about version 1 after its erasure. Returns who may have it, or nothing after a proof.
    fn holders(&self) -> Vec<String> {
        loop {
            let receipt = self.memory.recv_timeout(TIMEOUT).unwrap();
            if receipt.version == 1 && (receipt.released || !receipt.programs.is_empty()) {
                return receipt.programs;
            }
        }
    }

    fn assert_read(&self) {
        let reading = self.next();
        assert!(matches!(reading, Reading::Read(_)), "{reading:?}");
        self.cat();
        self.settle();
        assert!(self.readings.try_recv().is_err(), "the first reading is told, and no other");
    }
}

/// A shell that stays the same process for all its commands.
struct Shell<'a> {
    process: Child,
    answers: Lines<BufReader<ChildStdout>>,
    watching: &'a Watching,
}

impl<'a> Shell<'a> {
    fn start(watching: &'a Watching) -> Self {
        let mut process = Command::new("sh").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        Self { answers: BufReader::new(process.stdout.take().unwrap()).lines(), process, watching }
    }

    /// Returns when the command's reads were handled.
    fn run(&mut self, command: &str) {
        writeln!(self.process.stdin.as_ref().unwrap(), "{command}\necho done").unwrap();
        assert_eq!(self.answers.next().unwrap().unwrap(), "done");
        self.watching.settle();
    }
}

impl Drop for Shell<'_> {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.process.wait();
    }
}

/// Makes sure that the processes which run now count as older than the next read.
fn outwait_event_delay() {
    let started = ProcFs::default().now();
    while ProcFs::default().now() <= started + EVENT_DELAY {
        std::thread::yield_now();
    }
}

fn wanted() -> AssignedFile {
    AssignedFile {
        target: "pw".into(),
        secret: crate::ids::SecretId::new("s"),
        version_id: crate::ids::VersionId::new("v"),
        version: 1,
        uid: 0,
        gid: 0,
        mode: 0o400,
        is_config: false,
        signal: None,
    }
}

#[test]
fn fanotify_ignores_reads_by_this_worker() {
    let Some(kernel) = fanotify() else { return };
    let watching = Watching::by(kernel);
    std::fs::read(&watching.path).unwrap();
    watching.settle();
    assert!(watching.readings.try_recv().is_err(), "its own reading does not count");
    watching.cat();
    watching.assert_read();
}

#[test]
fn a_new_version_counts_as_read_once_no_process_has_the_old_one() {
    let Some(kernel) = fanotify() else { return };
    let watching = Watching::by(kernel);
    let path = watching.path.display();
    let mut shell = Shell::start(&watching);
    // These commands are part of the shell, so the shell itself opens the file.
    shell.run(&format!("read value < {path}"));
    assert!(matches!(watching.next(), Reading::Read(_)));
    watching.rotate();
    watching.cat();
    watching.settle();
    assert!(watching.readings.try_recv().is_err(), "the shell has the old value");
    // A child of the shell, which has a copy of the shell's memory and waits for a writer.
    shell.run(&format!("mkfifo {path}.wait; (read line < {path}.wait) &"));
    outwait_event_delay();
    shell.run(&format!("read value < {path}"));
    assert!(watching.readings.try_recv().is_err(), "the child still has the old value");
    std::fs::write(format!("{path}.wait"), "end\n").unwrap();
    assert!(matches!(watching.next(), Reading::Read(_)));
}

#[test]
fn a_file_that_nobody_has_opened_is_proved_unused() {
    let watching = Watching::by(inotify);
    watching.reads.forget_file(&wanted());
    assert_eq!(watching.holders(), [""; 0]);
}

#[test]
fn without_root_no_later_read_is_a_proof() {
    let watching = Watching::by(inotify);
    watching.cat();
    watching.assert_read();
    watching.rotate();
    watching.cat();
    watching.reads.forget_file(&wanted());
    assert_eq!(watching.holders(), ["an unidentified program"]);
}

#[test]
fn a_second_read_is_a_proof_once_the_children_from_before_it_have_ended() {
    let Some(kernel) = fanotify() else { return };
    let watching = Watching::by(kernel);
    let path = watching.path.display();
    let mut shell = Shell::start(&watching);
    shell.run(&format!("read KEY < {path}; export KEY; mkfifo {path}.wait; cat {path}.wait &"));
    watching.next();
    watching.rotate();
    outwait_event_delay();
    shell.run(&format!("read KEY < {path}"));
    watching.reads.forget_file(&wanted());
    assert_eq!(watching.holders(), [format!("process {} (sh)", shell.process.id())], "the child has inherited the key");
    std::fs::write(format!("{path}.wait"), "").unwrap();
    assert_eq!(watching.holders(), [""; 0]);
}

#[test]
fn inotify_ignores_writes_by_this_worker() {
    let watching = Watching::by(inotify);
    let mut file = File::options().write(true).open(&watching.path).unwrap();
    file.write_all(b"other").unwrap();
    drop(file);
    watching.settle();
    assert!(watching.readings.try_recv().is_err(), "an erasure is no reading");
    watching.cat();
    watching.assert_read();
}

#[test]
fn inotify_detects_files_that_are_mapped_into_memory() {
    let watching = Watching::by(inotify);
    // For a mapped file, the kernel only reports that it was opened for reading and closed.
    drop(File::open(&watching.path).unwrap());
    watching.assert_read();
}

#[test]
fn the_reader_is_unknown_while_a_health_check_runs() {
    let watching = Watching::by(inotify);
    let check = watching.reads.begin_exec_session("check");
    watching.cat();
    assert_eq!(watching.next(), Reading::Unknown);
    drop(check);
    watching.settle();
    while watching.readings.try_recv().is_ok() {}
    watching.cat();
    watching.assert_read();
}

#[test]
fn a_file_that_is_erased_is_not_watched() {
    let watching = Watching::by(inotify);
    watching.reads.forget_file(&wanted());
    watching.cat();
    watching.settle();
    assert!(watching.readings.try_recv().is_err());
}

#[test]
fn simulated_programs_read_at_once() {
    let (sender, readings) = channel();
    let sender = Mutex::new(sender);
    let all = Reads::start(
        Watcher::Simulated,
        Arc::new(move |key, reading| sender.lock().send((key, reading)).unwrap()),
        Arc::new(drop),
    );
    TaskReads::new(&all, &TaskId::new("t"), ExecutorKind::Process, Audience::Task).watch_new_file(&wanted(), &[], None);
    let (ReceiptKey { task, version, target, .. }, reading) = readings.try_recv().unwrap();
    assert_eq!((task.as_str(), version, target.as_str()), ("t", 1, "pw"));
    assert!(matches!(reading, Reading::Read(_)));
}

/// `cargo test -p wardroom-agent --lib what_watching_costs -- --ignored --nocapture`, as root or not.
#[test]
#[ignore = "a measurement"]
#[allow(clippy::print_stdout)] // its result
fn what_watching_costs() {
    use wardroom_keys::SecretBytes;

    use crate::files::{FileAccess, Files, NewFile, Target, TmpfsFiles, root_at};

    const ROUNDS: usize = 200;
    let home = tempfile::tempdir_in("/dev/shm").unwrap();
    let files = TmpfsFiles::new(root_at(&home.path().join("node1")).unwrap());
    let value = SecretBytes::new(vec![7; 64]);
    let target = Target::parse("pw").unwrap();
    let file = NewFile { target: &target, uid: 0, gid: 0, mode: 0o400, value: &value, unchanged_in: None };
    let tasks: Vec<TaskId> = (0..10).map(|number| TaskId::new(format!("t{number}"))).collect();
    let watchers = [Watcher::Disabled, Watcher::Kernel(None)].map(|watcher| {
        let reads = Reads::start(watcher.clone(), Arc::new(|_, _| ()), Arc::new(drop));
        let of_task = |task| TaskReads::new(&reads, task, ExecutorKind::Process, Audience::Task);
        (watcher, tasks.iter().map(of_task).collect::<Vec<_>>())
    });
    let mut times = [const { Vec::new() }; 2];
    for _ in 0..ROUNDS {
        for ((_, reads), times) in watchers.iter().zip(&mut times) {
            let begun = std::time::Instant::now();
            for (task, reads) in tasks.iter().zip(reads) {
                let written =
                    &mut |written: crate::files::Written<'_>| reads.watch_new_file(&wanted(), &[], written.handle);
                files.publish_with(task, FileAccess::Task, &[file], written).unwrap();
            }
            times.push(begun.elapsed());
            files.wipe().unwrap();
        }
    }
    for ((watcher, _), times) in watchers.iter().zip(&mut times) {
        times.sort();
        println!("{watcher:?}: one file to each of ten tasks in {:?} (median of {ROUNDS})", times[ROUNDS / 2]);
    }
}

#[test]
fn a_file_without_known_readers_has_no_proof_after_a_restart() {
    let home = tempfile::tempdir().unwrap();
    let path = Some(home.path().join("readers.json"));
    let watching = Watching::by(|callback, _| inotify(callback, Memory::load(path.clone(), Arc::new(drop))));
    assert_eq!(holders_after_restart(&watching.reads.worker_reads, path), ["an unidentified program"]);
}

#[test]
fn a_busy_thread_does_not_delay_the_news_that_readers_outlive_their_task() {
    let (sender, threads) = channel();
    let on_memory =
        Arc::new(move |receipt: MemoryReceipt| _ = sender.send((receipt.outlives_task, std::thread::current().id())));
    let _watching = Watching::by(|callback, _| inotify(callback, Memory::load(None, on_memory)));
    assert_eq!(threads.try_recv(), Ok((true, std::thread::current().id())));
}

#[test]
fn a_process_that_outlives_a_crashed_worker_still_has_its_value() {
    let home = tempfile::tempdir().unwrap();
    let path = Some(home.path().join("readers.json"));
    let worker = Reads::start(Watcher::Kernel(path.clone()), Arc::new(|_, _| ()), Arc::new(drop));
    let task = format!("crashed-{}", std::process::id());
    TaskReads::new(&worker, &TaskId::new(&*task), ExecutorKind::Process, Audience::Task).watch_new_file(
        &wanted(),
        &[],
        None,
    );
    let mut survivor = Command::new("cat")
        .env("DIR", format!("/{task}/secrets"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    writeln!(survivor.stdin.as_ref().unwrap(), "started").unwrap();
    BufReader::new(survivor.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    assert_eq!(holders_after_restart(&worker, path), [format!("process {} (cat)", survivor.id())]);
    survivor.wait().unwrap();
}

/// Returns whom the next run of the worker reports as having the first file.
fn holders_after_restart(worker: &Reads, path: Option<PathBuf>) -> Vec<String> {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(worker.flush());
    let (sender, receipts) = channel();
    Memory::load(path, Arc::new(move |receipt| _ = sender.send(receipt)));
    receipts.try_recv().unwrap().programs
}

#[test]
fn known_readers_are_no_proof_after_a_long_time_without_a_watch() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("readers.json");
    let watching = Watching::by(|callback, _| inotify(callback, Memory::load(Some(path.clone()), Arc::new(drop))));
    holders_after_restart(&watching.reads.worker_reads, Some(path.clone()));
    let mut saved: serde_json::Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    let entry = &mut saved["entries"][0];
    (entry["was_read"], entry["is_erased"], entry["holders"]) = (true.into(), false.into(), serde_json::json!([]));
    for (at, is_unknown) in [(u64::MAX / 2, false), (0, true)] {
        saved["at"] = at.into();
        std::fs::write(&path, saved.to_string()).unwrap();
        assert_eq!(
            holders_after_restart(&Reads::Disabled, Some(path.clone())) == ["an unidentified program"],
            is_unknown
        );
    }
}
