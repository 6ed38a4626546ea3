//! Measures how soon programs receive a secret and its next version, and how soon it is erased, in processes
//! and containers.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use harness::engine::IMAGE;
use harness::until::{DEADLINE, until};
use tokio::runtime::Runtime;
use wardroom_api::v1::object::Kind as Thing;
use wardroom_api::{Client, v1};

use crate::thousand_workers::ObjectWatch;

const SECRET: &str = "bench";
const SERVICE: &str = "bench";

/// How a program gets the next value of its secret.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    /// It reads the file again when it gets SIGHUP.
    ReadsAgain,
    MustRestart,
}

impl Reader {
    /// The program writes down what it has read. Docker Swarm runs the same one.
    pub(crate) fn script(self, secrets: &str, out: &str) -> String {
        let read = format!("cat {secrets}/{SECRET} > {out}");
        match self {
            Self::ReadsAgain => format!("trap '{read}' HUP; {read}; sleep 100000 & while :; do wait; done"),
            Self::MustRestart => format!("{read}; exec sleep 100000"),
        }
    }

    pub(crate) fn container_script(self) -> String {
        self.script("/run/secrets", "/out/$HOSTNAME")
    }
}

pub(crate) type Run = fn(&Path, Reader) -> v1::RunSpec;

/// Measures the time from the creation of a service until its programs have read a new secret, a rotation until all
/// have read the next value, and a revocation until all workers have confirmed the erasure. Then removes the service.
pub(crate) fn tasks(runtime: &Runtime, client: &Client, tasks: usize, run: Run, reader: Reader) -> [Duration; 3] {
    let dir = tempfile::tempdir().unwrap();
    // The tasks may run as any user, and must be able to write here.
    open_to_all(dir.path());
    let mut spec = service(run(dir.path(), reader), tasks);
    // All tasks change at once, as those of Docker Swarm do.
    spec.update = Some(v1::RollSettings::default());
    match reader {
        Reader::ReadsAgain => {
            spec.grants[0].set_on_change(v1::OnChange::Signal);
            "SIGHUP".clone_into(&mut spec.grants[0].signal);
        }
        Reader::MustRestart => spec.grants[0].set_on_change(v1::OnChange::Restart),
    }
    let mut seen = ObjectWatch::new(client, v1::Kind::FileRecord);
    runtime.block_on(create_secret(client));
    let started = Instant::now();
    runtime.block_on(create_service(client, spec));
    wait("all programs have read it", || marked(dir.path(), "0") >= tasks);
    let created = started.elapsed();
    let started = Instant::now();
    runtime.block_on(start_rotation(client, 2));
    wait("all programs have read the next value", || marked(dir.path(), "2") >= tasks);
    let rotated = started.elapsed();
    runtime.block_on(seen.all("every task has the next version", tasks, held(2, v1::FileRecordState::Present)));
    let revoked = runtime.block_on(revoke(client, &mut seen, tasks));
    clear(runtime, client);
    [created, rotated, revoked]
}

async fn start_rotation(client: &Client, next: u32) {
    let value = Some(v1::Value::from_bytes(next.to_string().into_bytes()));
    let rotate = v1::RotateSecretRequest { reference: SECRET.into(), value, ..Default::default() };
    client.control().rotate_secret(rotate).await.unwrap();
}

/// Revokes the secret after one rotation, and returns the time until all tasks have confirmed the erasure.
pub(crate) async fn revoke(client: &Client, seen: &mut ObjectWatch, tasks: usize) -> Duration {
    let revoke = v1::RevokeSecretRequest { reference: SECRET.into(), ..Default::default() };
    let started = Instant::now();
    client.control().revoke_secret(revoke).await.unwrap();
    seen.all("the secret is erased everywhere", tasks, held(2, v1::FileRecordState::Erased)).await;
    started.elapsed()
}

/// Rotates the secret to its version `next`, and returns the time until all tasks have confirmed it. Returns after all
/// have erased the previous version.
pub(crate) async fn rotate(client: &Client, seen: &mut ObjectWatch, tasks: usize, next: u32) -> Duration {
    let started = Instant::now();
    start_rotation(client, next).await;
    seen.all("every task has the next version", tasks, held(next, v1::FileRecordState::Present)).await;
    let taken = started.elapsed();
    seen.all("no task has the previous version", tasks, held(next - 1, v1::FileRecordState::Erased)).await;
    taken
}

/// Removes the service and, once its tasks have ended, the secret.
pub(crate) fn clear(runtime: &Runtime, client: &Client) {
    let mut control = client.control();
    runtime.block_on(control.remove_service(v1::RemoveServiceRequest { reference: SERVICE.into() })).unwrap();
    until("the tasks have ended", || {
        let left = v1::ListRequest { kind: v1::Kind::Task.into(), limit: 1, ..Default::default() };
        // The end of a thousand tasks can delay the answer until the manager refuses it.
        runtime.block_on(control.list(left)).ok()?.into_inner().objects.is_empty().then_some(())
    });
    runtime.block_on(control.remove_secret(v1::RemoveSecretRequest { reference: SECRET.into() })).unwrap();
}

pub(crate) async fn create_secret(client: &Client) {
    let create = v1::CreateSecretRequest {
        name: SECRET.into(),
        value: Some(v1::Value::from_bytes(b"0".to_vec())),
        ..Default::default()
    };
    client.control().create_secret(create).await.unwrap();
}

pub(crate) async fn create_service(client: &Client, spec: v1::ServiceSpec) {
    let create = v1::CreateServiceRequest { spec: Some(spec), ..Default::default() };
    client.control().create_service(create).await.unwrap();
}

/// Finds the task of a receipt with this version and state. A file counts as present only after its receipt.
pub(crate) fn held(version: u32, state: v1::FileRecordState) -> impl Fn(&Thing) -> Option<String> {
    move |thing| {
        let Thing::FileRecord(file_record) = thing else { return None };
        let is_so = file_record.secret_name == SECRET && file_record.version == version && file_record.state() == state;
        let is_verified = file_record.verified || state != v1::FileRecordState::Present;
        (is_so && is_verified).then(|| file_record.task_id.clone())
    }
}

pub(crate) fn service(run: v1::RunSpec, replicas: usize) -> v1::ServiceSpec {
    v1::ServiceSpec {
        name: SERVICE.into(),
        run: Some(run),
        replicas: u32::try_from(replicas).unwrap(),
        grants: vec![v1::Grant {
            secret_name: SECRET.into(),
            target: SECRET.into(),
            mode: 0o444,
            on_change: v1::OnChange::Swap.into(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

pub(crate) fn process(dir: &Path, reader: Reader) -> v1::RunSpec {
    v1::RunSpec {
        executor: v1::Executor::Process.into(),
        command: ["sh", "-c", &reader.script("$WARDROOM_SECRETS_DIR", "$OUT/$$")].map(str::to_owned).into(),
        env: vec![format!("OUT={}", dir.display())],
        ..Default::default()
    }
}

pub(crate) fn container(dir: &Path, reader: Reader) -> v1::RunSpec {
    v1::RunSpec {
        executor: v1::Executor::Container.into(),
        image: IMAGE.clone(),
        command: ["sh", "-c", &reader.container_script()].map(str::to_owned).into(),
        mounts: vec![v1::Mount {
            kind: v1::MountKind::Bind.into(),
            source: dir.display().to_string(),
            target: "/out".into(),
            ..Default::default()
        }],
        // The first process of a container ignores signals without a handler.
        stop_signal: "SIGKILL".into(),
        ..Default::default()
    }
}

fn open_to_all(dir: &Path) {
    use std::os::unix::fs::PermissionsExt;
    std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o777)).unwrap();
}

/// Counts the tasks that have written down that they have read `content`.
pub(crate) fn marked(dir: &Path, content: &str) -> usize {
    let read: BTreeSet<String> = std::fs::read_dir(dir)
        .unwrap()
        .filter_map(|entry| {
            let entry = entry.ok()?;
            let is_it = std::fs::read_to_string(entry.path()).is_ok_and(|text| text == content);
            is_it.then(|| entry.file_name().to_string_lossy().into_owned())
        })
        .collect();
    read.len()
}

/// Polls so often that the result is at most a hundredth too long, and not more often, because the same processors run
/// what is measured.
pub(crate) fn wait(what: &str, mut look: impl FnMut() -> bool) {
    let started = Instant::now();
    while !look() {
        assert!(started.elapsed() < DEADLINE * 2, "timed out: {what}");
        std::thread::park_timeout((started.elapsed() / 100).max(Duration::from_millis(1)));
    }
}
