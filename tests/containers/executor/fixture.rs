//! Provides what container tests need: a worker's files in memory, the engine of this host and an image with busybox.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use harness::engine::{IMAGE, image_or_skip};
use harness::skip::root_or_skip;
use wardroom_agent::TaskId;
use wardroom_agent::executor::{Containers, Executor, Exit, Job, LocalEngine, Running, WorkloadEvent};
use wardroom_agent::files::{FileAccess, Files, NewFile, Target, TmpfsFiles, choose_root};
use wardroom_api::v1::{self, RunSpec};
use wardroom_keys::SecretBytes;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const CANARY: &str = "c4n4ry-f1sh-n3t";

/// The files and containers of one worker.
pub(crate) struct Bench {
    pub(crate) node: String,
    pub(crate) files: TmpfsFiles,
    pub(crate) containers: Containers,
}

/// Returns `None` without root or an image, and prints that the test is skipped.
pub(crate) fn bench(test: &str) -> Option<Bench> {
    static NUMBER: AtomicU32 = AtomicU32::new(0);
    if !root_or_skip(test) {
        return None;
    }
    image_or_skip(test)?;
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    Some(Bench::of(format!("test{}n{number}", std::process::id())))
}

impl Bench {
    pub(crate) fn of(node: String) -> Self {
        Self {
            files: TmpfsFiles::new(choose_root(&node).unwrap()),
            containers: Containers::new(LocalEngine::from_environment(), "cluster1", &node),
            node,
        }
    }

    /// Publishes these files for task t1, with a fixed owner and mode.
    pub(crate) fn publish(&self, files: &[(&str, &str)]) {
        let targets: Vec<Target> = files.iter().map(|(target, _)| Target::parse(target).unwrap()).collect();
        let values: Vec<SecretBytes> =
            files.iter().map(|(_, value)| SecretBytes::new(value.as_bytes().to_vec())).collect();
        let files: Vec<NewFile<'_>> = targets
            .iter()
            .zip(&values)
            .map(|(target, value)| NewFile { target, uid: 4242, gid: 4343, mode: 0o440, value, unchanged_in: None })
            .collect();
        self.files.publish(&task(), FileAccess::Container, &files).unwrap();
    }

    pub(crate) fn job(&self, script: &str) -> Job {
        self.job_with(script, |_| {})
    }

    pub(crate) fn job_with(&self, script: &str, change: impl FnOnce(&mut RunSpec)) -> Job {
        let mut run = RunSpec {
            executor: v1::Executor::Container.into(),
            image: IMAGE.clone(),
            command: ["sh", "-c", script].map(ToOwned::to_owned).to_vec(),
            ..RunSpec::default()
        };
        change(&mut run);
        Job {
            task: task(),
            name: format!("{}.1", self.node),
            run: Arc::new(run),
            secrets_dir: self.files.directory(&task()),
            secrets_root: self.files.secrets_root(),
            ..Job::default()
        }
    }

    /// The name of the container of this bench's task.
    pub(crate) fn container(&self) -> String {
        format!("wardroom.{}.1.{}", self.node, task())
    }

    pub(crate) async fn start(&self, job: &Job) -> Box<dyn Running> {
        self.start_with(job, &[]).await
    }

    pub(crate) async fn start_with(&self, job: &Job, absolute: &[&str]) -> Box<dyn Running> {
        let absolute: Vec<String> = absolute.iter().map(|&path| path.to_owned()).collect();
        self.containers.prepare(job).await.unwrap();
        self.containers.start(job, &absolute).await.unwrap()
    }

    /// Runs a job to its end. Returns its output and its exit status.
    pub(crate) async fn run(&self, job: &Job) -> (Vec<String>, Exit) {
        let mut running = self.start(job).await;
        let exit = tokio::time::timeout(TIMEOUT, running.wait()).await.unwrap();
        (lines(job), exit)
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        let _ = Command::new("docker").args(["rm", "-fv", &self.container()]).output();
        self.files.wipe_and_release().unwrap();
    }
}

pub(crate) async fn next(running: &mut Box<dyn Running>) -> WorkloadEvent {
    tokio::time::timeout(TIMEOUT, running.next_event()).await.expect("something happens")
}

pub(crate) fn task() -> TaskId {
    TaskId::new("t1")
}

pub(crate) fn lines(job: &Job) -> Vec<String> {
    let lines = job.log.lines();
    lines.iter().map(|line| String::from_utf8_lossy(line.text.expose()).into_owned()).collect()
}

/// Waits until the container has written this line.
pub(crate) async fn until_line(job: &Job, line: &str) {
    let deadline = Instant::now() + TIMEOUT;
    while !lines(job).iter().any(|written| written == line) {
        assert!(Instant::now() < deadline, "'{line}' was not written: {:?}", lines(job));
        tokio::task::yield_now().await;
    }
}

pub(crate) fn docker(args: &[&str]) -> String {
    let output = Command::new("docker").args(args).output().unwrap();
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// The containers with this label, running or not.
pub(crate) fn containers(label: &str) -> Vec<String> {
    let found = docker(&["ps", "-aq", "--filter", &format!("label={label}")]);
    found.lines().map(ToOwned::to_owned).collect()
}
