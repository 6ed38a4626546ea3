//! Sets up a Docker Swarm of two nodes, with two secrets that a daemon syncs or that a context rotates. Synced values
//! are keys of a provider, which the retire hook revokes. A program with a revoked key fails its health check.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use harness::daemon::Daemon;
use harness::engine::busybox_image_with;
use harness::netns::Namespaces;
use harness::own_engine::OwnEngine;
use harness::process::{CommandOutput, binary};
use harness::skip::skipped;
use tempfile::TempDir;

use crate::Verdict;
use crate::docker::{Swarm, eventually, text};
use crate::random_choices::Dice;

pub(crate) const SECRETS: [&str; 2] = ["db", "tls"];
pub(crate) const GOOD_IMAGES: [&str; 3] = ["good:1", "good:2", "good:3"];
pub(crate) const BROKEN_IMAGE: &str = "broken:1";
/// The services of each stack, with their secrets.
pub(crate) const SERVICES: [(&str, &[&str]); 3] = [("web", &["db", "tls"]), ("api", &["db"]), ("proxy", &["tls"])];

const CHECK: &str = "#!/bin/sh
for file in /run/secrets/*; do
  read -r key <$file
  while read -r revoked; do [ \"$key\" != \"$revoked\" ] || exit 1; done </provider/revoked
done
";

/// Only the good images have this program. Docker overlooks the failure of a task without a health check if it learns
/// of it after the monitor period, as on a busy machine. So the broken `proxy` must not start at all.
const PROXY: &str = "#!/bin/sh\n/check && exec sleep 100000\n";

/// `web` is deployed as the manual advises. `api` has Docker's defaults: it stops a task first, and pauses on failure.
const STACK: &str = r#"
version: "3.8"
x-program: &program
  image: IMAGE
  command: [sh, -c, "/check && exec sleep 100000"]
  environment: [RELEASE=NUMBER]
  stop_signal: SIGKILL
  networks: [host]
  volumes: ["PROVIDER:/provider:ro"]
services:
  web:
    <<: *program
    secrets: [{source: db, target: db}, {source: tls, target: tls}]
    healthcheck: {test: [CMD, /check], interval: 2s, retries: 2}
    deploy:
      replicas: 2
      update_config: {parallelism: PARALLELISM, order: start-first, monitor: 2s, failure_action: rollback}
      rollback_config: {order: start-first, monitor: 2s}
  api:
    <<: *program
    secrets: [{source: db, target: db}]
    healthcheck: {test: [CMD, /check], interval: 2s, retries: 2}
    deploy:
      replicas: 2
      update_config: {parallelism: PARALLELISM, delay: 1s, monitor: 2s}
      rollback_config: {delay: 1s, monitor: 2s}
  proxy:
    <<: *program
    command: [/proxy]
    secrets: [{source: tls, target: tls}]
    deploy:
      mode: global
      update_config: {monitor: 4s, failure_action: rollback}
      rollback_config: {monitor: 2s}
networks:
  host: {external: true}
secrets:
  db: {SOURCE_db, name: PREFIXdb}
  tls: {SOURCE_tls, name: PREFIXtls}
"#;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Route {
    Sync,
    Context,
    /// The stack takes its secrets from files, which the team updates after each rotation.
    ContextAndFiles,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub route: Route,
    parallelism: u64,
}

impl Setup {
    pub(crate) fn draw(seed: u64) -> Self {
        let route = match seed % 4 {
            2 => Route::Context,
            3 => Route::ContextAndFiles,
            _ => Route::Sync,
        };
        Self { route, parallelism: *Dice::new(seed, "setup").pick(&[1, 1, 0, 2]) }
    }
}

struct RunningRotation(Child);

impl Drop for RunningRotation {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The fields are dropped in this order.
pub(crate) struct Site {
    pub setup: Setup,
    rotations: RefCell<BTreeMap<String, RunningRotation>>,
    daemon: Daemon,
    worker: OwnEngine,
    manager: OwnEngine,
    _network: Namespaces,
    dir: TempDir,
    started: Instant,
    history: RefCell<Vec<String>>,
}

impl Site {
    pub(crate) fn or_skip(setup: Setup) -> Option<Self> {
        let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
        let network = Namespaces::new(2);
        let start = |host: usize| OwnEngine::start(dir.path().join(format!("e{host}")), network.host(host).clone());
        let (mut manager, mut worker) = (start(0), start(1));
        if let Err(lacked) = prepare(&mut manager).and_then(|()| prepare(&mut worker)) {
            skipped("deployments on a synced Docker Swarm", "docker", &lacked);
            return None;
        }
        manager.enter_swarm("init", &[]);
        let program = binary(env!("CARGO_BIN_EXE_wardroom"));
        let daemon = Daemon::with_engine(&program, dir.path(), "m1", manager.socket());
        let (started, history) = (Instant::now(), RefCell::default());
        let site = Self {
            setup,
            rotations: RefCell::default(),
            daemon,
            worker,
            manager,
            _network: network,
            dir,
            started,
            history,
        };
        site.join_worker();
        site.note(&format!("# {setup:?}"));
        site.create_secrets();
        Some(site)
    }

    fn create_secrets(&self) {
        let provider = self.dir.path().join("provider");
        let hook = self.daemon.state_dir.join("hooks/retire");
        fs::create_dir_all(&provider).unwrap();
        fs::write(provider.join("revoked"), "").unwrap();
        harness::executable::write(&hook, format!("#!/bin/sh\necho \"$(cat)\" >>{}/revoked\n", provider.display()));
        for secret in SECRETS {
            self.manager.docker(&["secret", "create", &format!("twin_{secret}"), &self.save("plain", "plain")]);
            let file = self.save(secret, &format!("{secret}-1"));
            if self.setup.route == Route::Context {
                self.manager.docker(&["secret", "create", secret, &file]);
            }
        }
        if self.setup.route != Route::Sync {
            return;
        }
        self.daemon.run(&["swarm", "init", "--listen-addr", &self.daemon.address]).ok();
        for secret in SECRETS {
            let value = format!("{secret}-1");
            self.daemon
                .feed(
                    &["secret", "create", "--retire-after=0", "--retire-hook", "retire", secret, "-"],
                    value.as_bytes(),
                )
                .ok();
        }
        self.ask("service create --name sync --executor swarm --update-monitor 300ms --secret db --secret tls").ok();
    }

    pub(crate) fn save(&self, name: &str, content: &str) -> String {
        fs::write(self.path(name), content).unwrap();
        self.path(name)
    }

    pub(crate) fn swarm(&self) -> Swarm {
        Swarm { socket: self.manager.socket() }
    }

    pub(crate) fn note(&self, line: &str) {
        self.history.borrow_mut().push(format!("{:>6.1} s  {line}", self.started.elapsed().as_secs_f32()));
    }

    pub(crate) fn history(&self) -> String {
        self.history.borrow().join("\n")
    }

    /// Runs a command of wardroom that is left out of the history.
    pub(crate) fn ask(&self, line: &str) -> CommandOutput {
        if self.setup.route == Route::Sync {
            self.daemon.run(&line.split(' ').collect::<Vec<_>>())
        } else {
            self.on_context(line).output().unwrap().into()
        }
    }

    fn on_context(&self, line: &str) -> Command {
        let mut command = Command::new(binary(env!("CARGO_BIN_EXE_wardroom")));
        command.env_clear().env("HOME", self.dir.path()).args(line.split(' '));
        command.env("WARDROOM_HOST", format!("docker://{}", self.manager.socket().display()));
        command
    }

    /// Whether a command still rotates the secret through the context. Fails if the last one has failed.
    pub(crate) fn is_rotating(&self, secret: &str) -> Verdict<bool> {
        let mut rotations = self.rotations.borrow_mut();
        let Some(RunningRotation(command)) = rotations.get_mut(secret) else { return Ok(false) };
        match command.try_wait().unwrap() {
            Some(status) if !status.success() => Err(self.read(&format!("{secret}.log"))),
            status => Ok(status.is_none()),
        }
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Starts a rotation, and returns its plan.
    pub(crate) fn rotate(&self, secret: &str, value: &str) -> Verdict<String> {
        // The previous rotation has ended, so its value belongs in the stack's file.
        let _ = fs::rename(self.path(&format!("{secret}.new")), self.path(secret));
        let option = if self.setup.route == Route::Sync { "--detach" } else { "--erase-old" };
        let line = format!("secret rotate {secret} {} --yes {option}", self.save(&format!("{secret}.new"), value));
        self.note(&format!("wardroom {line}  # {value}"));
        let plan = self.ask(&format!("{line} --plan")).ok();
        if self.setup.route == Route::Sync {
            self.ask(&line).ok();
            return Ok(plan);
        }
        let log = fs::File::create(self.path(&format!("{secret}.log"))).unwrap();
        let command = self.on_context(&line).stdout(Stdio::null()).stderr(log).spawn().unwrap();
        self.rotations.borrow_mut().insert(secret.to_owned(), RunningRotation(command));
        let swarm = self.swarm();
        let is_stored = || swarm.list("secrets").iter().any(|stored| swarm.secret_has(text(&stored["ID"]), value));
        eventually(|| is_stored().then(|| plan.clone()).ok_or(format!("no secret has the value {value}")))
    }

    pub(crate) fn docker(&self, line: &str) -> Verdict {
        self.note(&format!("docker {line}"));
        let answer = self.manager.ask(&line.split(' ').collect::<Vec<_>>());
        answer.map(drop).inspect_err(|error| self.note(&format!("# {error}")))
    }

    pub(crate) fn deploy(&self, stack: &str, image: &str, release: u32) -> Verdict {
        let prefix = if stack == "twin" { "twin_" } else { "" };
        let mut file = STACK
            .replace("IMAGE", image)
            .replace("NUMBER", &release.to_string())
            .replace("PROVIDER", &self.dir.path().join("provider").display().to_string())
            .replace("PREFIX", prefix)
            .replace("PARALLELISM", &self.setup.parallelism.to_string());
        for secret in SECRETS {
            let has_file = stack == "shop" && self.setup.route == Route::ContextAndFiles;
            let new_value = self.read(&format!("{secret}.new"));
            let is_rotated =
                || !self.is_rotating(secret).unwrap_or(true) || self.swarm().secret_has(secret, &new_value);
            if has_file && !new_value.is_empty() && is_rotated() {
                self.save(secret, &new_value);
            }
            let source = if has_file { format!("file: {secret}") } else { "external: true".to_owned() };
            file = file.replace(&format!("SOURCE_{secret}"), &source);
        }
        let path = self.save(&format!("{image}.yml"), &file);
        self.docker(&format!("stack deploy --resolve-image never -c {path} {stack}"))
    }

    pub(crate) fn worker_id(&self) -> String {
        let nodes = self.swarm().list("nodes");
        text(&nodes.iter().find(|node| node["Spec"]["Role"] == "worker").unwrap()["ID"]).to_owned()
    }

    fn join_worker(&self) {
        let token = self.manager.docker(&["swarm", "join-token", "--quiet", "worker"]);
        self.worker.enter_swarm("join", &["--token", &token, &self.manager.host.address]);
    }

    /// Removes the worker while it runs its tasks, and adds its machine as a new node.
    pub(crate) fn replace_worker(&self) -> Verdict {
        self.docker(&format!("node rm --force {}", self.worker_id()))?;
        eventually(|| self.worker.ask(&["swarm", "leave", "--force"]))?;
        self.join_worker();
        Ok(())
    }

    /// What helps to find the cause of a failure.
    pub(crate) fn describe(&self) -> String {
        let mut parts = Vec::new();
        let status = "{{.Spec.Name}} {{json .UpdateStatus}} {{json .Spec.Labels}} \
            {{with .PreviousSpec}}before: {{.TaskTemplate.ContainerSpec.Image}}{{end}}";
        let names = SERVICES.map(|(name, _)| format!("shop_{name}"));
        let names = names.each_ref().map(String::as_str);
        for command in [&["service", "inspect", "--format", status][..], &["service", "ps", "--no-trunc"]] {
            parts.push(self.manager.ask(&[command, &names].concat()).unwrap_or_else(|error| error));
        }
        parts.push(self.manager.ask(&["secret", "ls"]).unwrap_or_else(|error| error));
        for task in self.swarm().list("tasks").iter().filter(|task| task["DesiredState"] != task["Status"]["State"]) {
            let fields = ["ID", "CreatedAt", "NodeID", "DesiredState", "Status"];
            parts.push(fields.map(|field| task[field].to_string()).join(" "));
        }
        for line in ["rotation ls", "service ps --no-trunc sync", "status"] {
            parts.push(self.ask(line).out);
        }
        parts.join("\n")
    }
}

/// Waits for the engine, and gives it the images. The error says what this machine lacks.
fn prepare(engine: &mut OwnEngine) -> Verdict {
    engine.answers().map_err(|error| format!("a Docker Engine that starts ({error})"))?;
    let good = [("check", CHECK), ("proxy", PROXY)];
    let broken = [("check", "#!/bin/sh\nexit 1\n")];
    for (image, programs) in [(GOOD_IMAGES[0], &good[..]), (BROKEN_IMAGE, &broken)] {
        let has_image = busybox_image_with(engine.client(), image, |root| {
            for (name, script) in programs {
                fs::write(root.join(name), script).unwrap();
                fs::set_permissions(root.join(name), fs::Permissions::from_mode(0o755)).unwrap();
            }
        });
        if !has_image {
            return Err("a static busybox".to_owned());
        }
    }
    for image in &GOOD_IMAGES[1..] {
        engine.docker(&["tag", GOOD_IMAGES[0], image]);
    }
    Ok(())
}
