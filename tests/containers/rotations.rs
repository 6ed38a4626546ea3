//! Checks rotations in containers: with a constant reader, with a value that breaks the program, with a worker that is
//! killed in between, and with Docker's usual commands.

use std::path::PathBuf;

use harness::daemon::Daemon;
use harness::engine::image_or_skip;
use harness::skip::root_or_skip;
use harness::until::until;
use serde_json::Value;

use crate::binary;
use crate::containers::docker;

const ROTATIONS: usize = 10;
const REPLICAS: usize = 3;

/// A server like redis that reads its password again and again, and logs every value that is missing, cut off or mixed.
/// It exits on a password that it cannot use, as real servers do.
const SERVER: &str = r#"
trap : HUP
n=0
while true; do
  if ! all=$(cat /run/secrets/password 2>&1); then echo "$HOSTNAME missing: $all" >> /out/wrong; fi
  body=${all#* }
  sum=$(printf %s "$body" | sha256sum | head -c 64)
  if [ "$sum" != "${all%% *}" ]; then echo "$HOSTNAME mixed or cut: $(printf %s "$all" | head -c 90)" >> /out/wrong; fi
  case "$body" in *unusable*) echo 'cannot use this password' >&2; exit 3;; esac
  printf %s "${body%%:*}" > /out/seen.$HOSTNAME.new && mv /out/seen.$HOSTNAME.new /out/seen.$HOSTNAME
  n=$((n + 1)); printf %s $n > /out/reads.$HOSTNAME
done
"#;

/// `<sha256 of the rest> <name>:<padding>`, so that a missing or mixed part is detected.
fn password(name: &str) -> Vec<u8> {
    use std::fmt::Write;

    use sha2::{Digest, Sha256};
    let body = format!("{name}:{}", name.repeat(20_000 / name.len()));
    let mut sum = String::new();
    for byte in Sha256::digest(body.as_bytes()) {
        write!(sum, "{byte:02x}").unwrap();
    }
    format!("{sum} {body}").into_bytes()
}

/// A manager that runs no tasks, and a worker on this machine's engine.
struct Stage {
    manager: Daemon,
    worker: Daemon,
    out: PathBuf,
    _dir: tempfile::TempDir,
}

impl Stage {
    fn new() -> Self {
        let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
        let out = dir.path().join("out");
        std::fs::create_dir(&out).unwrap();
        let manager = Daemon::local(&binary(), dir.path(), "m1");
        let worker = Daemon::local(&binary(), dir.path(), "w1");
        let own = manager.address.clone();
        manager
            .run(&["swarm", "init", "--advertise-addr", &own, "--listen-addr", &own, "--availability", "drain"])
            .ok();
        let token = manager.run(&["swarm", "join-token", "-q", "worker"]).ok();
        worker.feed(&["swarm", "join", "--token-file", "-", &own], token.as_bytes()).ok();
        Self { manager, worker, out, _dir: dir }
    }

    /// `monitor` is how long a task must run with a new password before it counts as successful.
    fn server(&self, image: &str, on_change: &str, monitor: &str) {
        self.manager.feed(&["secret", "create", "password", "-"], &password("v1")).ok();
        let replicas = REPLICAS.to_string();
        let secret = format!("source=password,target=password,mode=0400,on-change={on_change}");
        let mount = format!("type=bind,source={},target=/out", self.out.display());
        let create = [
            "service",
            "create",
            "--name",
            "redis",
            "--replicas",
            &replicas,
            "--secret",
            &secret,
            "--mount",
            &mount,
            "--update-monitor",
            monitor,
            "--stop-grace-period",
            "0s",
            image,
            "sh",
            "-c",
            SERVER,
        ];
        self.manager.run(&create).ok();
    }

    fn rotate(&self, name: &str) -> harness::process::CommandOutput {
        self.manager.feed(&["secret", "rotate", "password", "-", "--yes"], &password(name))
    }

    /// The name of the password that each container has read last.
    fn seen(&self) -> Vec<String> {
        let files = std::fs::read_dir(&self.out).unwrap().filter_map(Result::ok);
        let of = |file: std::fs::DirEntry| {
            let name = file.file_name().to_string_lossy().into_owned();
            (name.starts_with("seen.") && !name.contains(".new")).then(|| std::fs::read_to_string(file.path()).ok())?
        };
        files.filter_map(of).collect()
    }

    fn forget(&self) {
        for file in std::fs::read_dir(&self.out).unwrap().filter_map(Result::ok) {
            let _ = std::fs::remove_file(file.path());
        }
    }

    #[track_caller]
    fn assert_no_broken_reads(&self) {
        self.assert_no_broken_reads_except(&[]);
    }

    /// A container's hostname is the beginning of its id.
    #[track_caller]
    fn assert_no_broken_reads_except(&self, containers: &[String]) {
        let wrong = std::fs::read_to_string(self.out.join("wrong")).unwrap_or_default();
        let counts = |line: &&str| !containers.iter().any(|id| line.starts_with(&id[..12]));
        assert_eq!(wrong.lines().find(counts), None);
    }

    /// The versions in running tasks of the service, and whether each is confirmed.
    fn held(&self) -> Vec<(u64, bool)> {
        let holders: Value = self.manager.run(&["secret", "holders", "password", "--format", "json"]).json();
        let held = holders.as_array().unwrap().iter();
        held.filter(|file_record| file_record["state"] == "present")
            .map(|file_record| (file_record["version"].as_u64().unwrap(), file_record["proven"].as_bool().unwrap()))
            .collect()
    }
}

fn staged(test: &str) -> Option<(Stage, &'static str)> {
    if !root_or_skip(test) {
        return None;
    }
    let image = image_or_skip(test)?;
    Some((Stage::new(), image))
}

#[test]
fn a_constant_reader_sees_only_whole_values_during_ten_rotations() {
    let Some((stage, image)) = staged("a_constant_reader_sees_only_whole_values_during_ten_rotations") else {
        return;
    };
    stage.server(image, "swap", "1s");
    let before = containers(&stage);
    for round in 2..=ROTATIONS + 1 {
        let name = format!("v{round}");
        stage.rotate(&name).ok();
        until("every container reads the new password", || {
            let seen = stage.seen();
            (seen.len() == REPLICAS && seen.iter().all(|last| *last == name)).then_some(())
        });
    }
    stage.assert_no_broken_reads();
    assert_eq!(containers(&stage), before, "nothing was restarted");
}

#[test]
fn a_version_that_breaks_the_program_is_rolled_back() {
    for on_change in ["swap", "restart", "signal:HUP"] {
        let Some((stage, image)) = staged("a_version_that_breaks_the_program_is_rolled_back") else {
            return;
        };
        // On a busy machine the program needs some time to read the password, and Docker to report its exit.
        stage.server(image, on_change, "15s");
        let output = stage.rotate("unusable");
        assert_ne!(output.code, 0, "{on_change}: {}", output.out);
        assert!(output.err.contains("rolled back"), "{on_change}: {}", output.err);
        until("every task has confirmed the old password", || {
            let held = stage.held();
            (held.len() == REPLICAS && held.iter().all(|(version, verified)| *version == 1 && *verified)).then_some(())
        });
        stage.forget();
        until("every container reads the old password", || {
            let seen = stage.seen();
            (seen.len() == REPLICAS && seen.iter().all(|last| last == "v1")).then_some(())
        });
        stage.assert_no_broken_reads();
    }
}

#[test]
fn a_worker_killed_during_a_rotation_finishes_it_after_its_restart() {
    let Some((mut stage, image)) = staged("a_worker_killed_during_a_rotation_finishes_it_after_its_restart") else {
        return;
    };
    stage.server(image, "restart", "1s");
    stage.manager.feed(&["secret", "rotate", "password", "-", "--yes", "--detach"], &password("v2")).ok();
    until("some task has the new version and some has not", || {
        let held = stage.held();
        let new = held.iter().filter(|(version, _)| *version == 2).count();
        (new > 0 && new < REPLICAS).then_some(())
    });
    stage.worker.kill();
    let killed = containers(&stage);
    stage.worker.start();
    until("the rotation is over and every task has confirmed the new password", || {
        let held = stage.held();
        (held.len() == REPLICAS && held.iter().all(|(version, verified)| *version == 2 && *verified)).then_some(())
    });
    // A file is confirmed before the container that reads it starts.
    until("every task has a new container, and those of the killed worker are removed", || {
        let left = containers(&stage);
        (left.len() == REPLICAS && left.iter().all(|id| !killed.contains(id))).then_some(())
    });
    // The worker removes its old containers before their files. But the worker of another test erases these files too,
    // if it starts meanwhile.
    let log = stage.worker.log();
    let node = node_id(&stage);
    let erased_itself = log.lines().any(|line| line.contains("removed the directory") && line.contains(&node));
    stage.assert_no_broken_reads_except(if erased_itself { &[] } else { &killed });
}

#[test]
fn dockers_commands_rotate_a_secret_of_a_container() {
    let Some((stage, image)) = staged("dockers_commands_rotate_a_secret_of_a_container") else {
        return;
    };
    let wardroom = |line: &str, input: &[u8]| {
        let args: Vec<&str> = line.split_whitespace().map(|word| if word == "IMAGE" { image } else { word }).collect();
        stage.manager.feed(&args, input)
    };
    wardroom("secret create db_password -", b"first").ok();
    wardroom(
        "service create --name db --replicas 1 --update-monitor 0s --secret source=db_password,target=db_password \
         IMAGE sleep 1000",
        b"",
    )
    .ok();
    assert_eq!(inside(&stage, "db", "/run/secrets/db_password"), "first");
    wardroom("secret create db_password_2 -", b"second").ok();
    wardroom("service update --secret-rm db_password --secret-add source=db_password_2,target=db_password db", b"")
        .ok();
    assert_eq!(inside(&stage, "db", "/run/secrets/db_password"), "second");
    // The service must be removed first, because its previous spec still uses the old secret. Docker behaves the same.
    wardroom("service rm db", b"").ok();
    wardroom("secret rm db_password", b"").ok();
    wardroom("secret rm db_password_2", b"").ok();
    until("nothing is left", || containers(&stage).is_empty().then_some(()));
}

/// Ids of the engine's containers that belong to the worker of this stage.
fn containers(stage: &Stage) -> Vec<String> {
    let node = node_id(stage);
    let filter = format!("label=wardroom.node={node}");
    let output = docker(&["ps", "--all", "--quiet", "--no-trunc", "--filter", &filter]);
    let mut ids: Vec<String> = output.lines().map(str::to_owned).collect();
    ids.sort();
    ids
}

fn node_id(stage: &Stage) -> String {
    let nodes = stage.manager.run(&["node", "inspect", "w1", "--format", "json"]).json();
    nodes[0]["ID"].as_str().unwrap().to_owned()
}

/// A file of the one running container of a service.
fn inside(stage: &Stage, service: &str, path: &str) -> String {
    let tasks = stage.manager.run(&["service", "ps", service, "--format", "json"]).json();
    assert!(tasks.as_array().unwrap().iter().any(|task| task["state"] == "running"));
    let ids = containers(stage);
    let live: Vec<&String> =
        ids.iter().filter(|id| docker(&["inspect", "-f", "{{.State.Running}}", id]) == "true").collect();
    docker(&["exec", live[0], "cat", path])
}
