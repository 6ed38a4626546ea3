//! Delivers a test file in the same way as a secret, and reads it as tasks would. This finds what the kernel or the
//! daemon's unit forbids before a real task fails. The file contains no secret.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use rustix::io::Errno;
use rustix::process::geteuid;
use tokio::sync::watch;
use tokio::time::timeout;
use wardroom_api::host_files::SELF_TEST_CONTENT;
use wardroom_api::v1::{Ability, Executor as Kind, RunSpec, Trial};
use wardroom_keys::SecretBytes;

use crate::assignments::AssignedFile;
use crate::executor::shim::SECRETS_DIR;
use crate::executor::{ContainerTest, Exit, Job, LocalEngine, Processes, SpawnError, read_in_container};
use crate::files::{FileAccess, Files, FilesError, NewFile, RootError, Target, TargetError, TmpfsFiles, lock_root};
use crate::ids::{SecretId, TaskId, VersionId};
use crate::reads::{Audience, Reading, Reads, TaskReads, Watcher, check_fanotify};
use crate::sandbox;

const TARGET: &str = "self-test";
/// The hidden subcommand that the self-test runs as a task. It just reads the test file.
const READ_COMMAND: &str = "internal-read";
/// The id of the user and the group `nobody`. A numeric id works even if the machine has no such account.
const NOBODY: u32 = 65534;
/// How long the self-test waits for its process to exit, and then how long for the kernel to report the file read.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A counter that gives each self-test a unique name, because several may run at once in this process.
static TESTS: AtomicU32 = AtomicU32::new(0);

#[derive(Debug, thiserror::Error)]
enum TrialError {
    #[error(transparent)]
    Root(#[from] RootError),
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error(transparent)]
    Files(#[from] FilesError),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    #[error("a process did not find its file: {}", .0.error)]
    FileNotFound(Exit),
    #[error("a process has not read its file within {} s", TIMEOUT.as_secs())]
    Timeout,
    #[error("cannot open fanotify: {0}; {advice}", advice = sandbox::ALLOW_FANOTIFY)]
    Fanotify(#[source] Errno),
    #[error("the kernel did not report a read; {}", sandbox::ALLOW_FANOTIFY)]
    ReadNotReported,
}

/// The results of a self-test. The test file stays in place until this is dropped, so that the caller can check it too.
pub struct SelfTest {
    pub trials: Vec<Trial>,
    test_file: Option<DeliveredFile>,
}

impl SelfTest {
    /// Runs the test. `program` is the binary that implements the hidden commands of the shim and of this test.
    /// Containers are tested only if an `engine` is given.
    pub fn run(
        program: PathBuf,
        service_paths: Option<PathBuf>,
        engine: Option<LocalEngine>,
    ) -> BoxFuture<'static, Self> {
        Box::pin(async move {
            match DeliveredFile::new() {
                Ok(test_file) => Self {
                    trials: test_file.try_readers(program, service_paths, engine).await,
                    test_file: Some(test_file),
                },
                Err(problem) => Self { trials: vec![trial(Ability::Files, Err(problem))], test_file: None },
            }
        })
    }

    /// The path of the test file on the host, or `None` if writing it has failed.
    pub fn file(&self) -> Option<PathBuf> {
        self.test_file.as_ref().map(|test_file| test_file.job.secrets_dir.join(TARGET))
    }

    /// Whether the kernel guarantees that the file never goes to swap.
    pub fn is_swap_free(&self) -> bool {
        self.test_file.as_ref().is_some_and(|test_file| test_file.files.tmpfs.root().is_swap_free())
    }
}

fn trial(ability: Ability, result: Result<(), impl std::error::Error>) -> Trial {
    let problem = match result {
        Ok(()) => String::new(),
        Err(error) => error.to_string(),
    };
    Trial { ability: ability.into(), problem }
}

/// Removes the directory of the test when it is dropped.
struct TestFiles {
    tmpfs: TmpfsFiles,
}

impl Drop for TestFiles {
    fn drop(&mut self) {
        // `wipe_and_release` fails if the systemd unit forbids opening files. In that case no file was written either,
        // and the empty directory can still be removed. After any other failure, the next worker that starts cleans up.
        if self.tmpfs.wipe_and_release().is_err() {
            let _ = self.tmpfs.root().release();
        }
    }
}

/// The test file, with everything that is needed to read it as a task.
struct DeliveredFile {
    /// The name of the test's directory, and of its container.
    name: String,
    files: TestFiles,
    job: Job,
    reading: watch::Receiver<Reading>,
}

impl DeliveredFile {
    /// Writes the test file into a directory of its own, and starts watching it for reads.
    fn new() -> Result<Self, TrialError> {
        let name = format!("wardroom-self-test-{}-{}", std::process::id(), TESTS.fetch_add(1, Ordering::Relaxed));
        let files = TestFiles { tmpfs: TmpfsFiles::new(lock_root(&name)?) };
        let task = TaskId::new("test");
        let (sender, reading) = watch::channel(Reading::Watched);
        let watcher = Reads::start(
            Watcher::Kernel(None),
            Arc::new(move |_file, reading| _ = sender.send_replace(reading)),
            Arc::new(drop),
        );
        let reads = Arc::new(TaskReads::new(&watcher, &task, Kind::Process, Audience::Task));

        let assigned = AssignedFile {
            target: TARGET.to_owned(),
            secret: SecretId::default(),
            version_id: VersionId::default(),
            version: 1,
            uid: NOBODY,
            gid: NOBODY,
            mode: 0o444,
            signal: None,
            is_config: true,
        };
        let file = NewFile {
            target: &Target::parse(TARGET)?,
            uid: assigned.uid,
            gid: assigned.gid,
            mode: assigned.mode,
            value: &SecretBytes::new(SELF_TEST_CONTENT.to_vec()),
            unchanged_in: None,
        };
        files.tmpfs.publish_with(&task, FileAccess::Host, &[file], &mut |written| {
            reads.watch_new_file(&assigned, &[], written.handle);
        })?;

        let secrets_dir = files.tmpfs.directory(&task);
        let job = Job { secrets_dir, secrets_root: files.tmpfs.secrets_root(), task, reads, ..Job::default() };
        Ok(Self { name, files, job, reading })
    }

    /// Checks that the test file is visible on the host, and that a process and a container can read it. As root, it
    /// also tries a process of the user `nobody`. The container is skipped if there is no `engine`.
    async fn try_readers(
        &self,
        program: PathBuf,
        service_paths: Option<PathBuf>,
        engine: Option<LocalEngine>,
    ) -> Vec<Trial> {
        // Writing files works, or this `DeliveredFile` would not exist.
        let mut trials = vec![trial(Ability::Files, Ok::<_, TrialError>(()))];
        trials.push(trial(Ability::Host, sandbox::check_host_sees(&self.job.secrets_dir, service_paths.as_deref())));

        let processes = Processes::new(program.clone());
        let as_own_user = self.read_in_process(&processes, &program, "").await;
        let has_read = as_own_user.is_ok();
        trials.push(trial(Ability::Process, as_own_user));
        if has_read {
            trials.push(trial(Ability::Reads, self.wait_for_read_report().await));
        }
        if has_read && geteuid().is_root() {
            let as_nobody = self.read_in_process(&processes, &program, &format!("{NOBODY}:{NOBODY}")).await;
            trials.push(trial(Ability::User, as_nobody));
        }

        if let Some(engine) = engine {
            let result = read_in_container(&engine, &self.job, &self.name, TARGET).await;
            if !matches!(result, Ok(ContainerTest::NoEngine)) {
                trials.push(trial(Ability::Container, result.map(drop)));
            }
        }
        trials
    }

    /// Starts `program` as a task of `user`, and checks that it can read the file.
    async fn read_in_process(&self, processes: &Processes, program: &Path, user: &str) -> Result<(), TrialError> {
        let command = vec![program.display().to_string(), READ_COMMAND.to_owned()];
        let run = RunSpec { command, user: user.to_owned(), ..RunSpec::default() };
        let job = Job { run: Arc::new(run), log: Arc::default(), ..self.job.clone() };
        let mut running = processes.try_start(&job).await?;
        job.reads.set_first_process(running.pid());
        match timeout(TIMEOUT, running.wait()).await {
            Ok(exit) if exit.code == 0 => Ok(()),
            Ok(exit) => Err(TrialError::FileNotFound(exit)),
            Err(_elapsed) => Err(TrialError::Timeout),
        }
    }

    async fn wait_for_read_report(&self) -> Result<(), TrialError> {
        check_fanotify().map_err(TrialError::Fanotify)?;
        let mut reading = self.reading.clone();
        match timeout(TIMEOUT, reading.wait_for(|reading| *reading != Reading::Watched)).await {
            Ok(Ok(reading)) if matches!(*reading, Reading::Read(_)) => Ok(()),
            _ => Err(TrialError::ReadNotReported),
        }
    }
}

/// If this process was started with the hidden subcommand `READ_COMMAND`, reads the self-test's file and returns an
/// exit code that says whether it has the expected content. `args` begin with the program's own name.
pub fn read_if_requested(args: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    if args.into_iter().nth(1)? != READ_COMMAND {
        return None;
    }
    let file = PathBuf::from(std::env::var_os(SECRETS_DIR).unwrap_or_default()).join(TARGET);
    match std::fs::read(file) {
        Ok(content) if content == SELF_TEST_CONTENT => Some(ExitCode::SUCCESS),
        _ => Some(ExitCode::FAILURE),
    }
}
