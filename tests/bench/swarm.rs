//! Runs Docker Swarm for comparison. Each manager is a Docker Engine of its own in a network namespace, so this
//! machine's engine stays unchanged.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use harness::engine::IMAGE;
use harness::netns::Namespaces;
use harness::own_engine::{OwnEngine, own_engine_or_skip};
use harness::until::until;
use serde_json::json;
use tokio::runtime::Runtime;
use wardroom_engine::Engine;

use crate::workloads::{Reader, marked, wait};

const SERVICE: &str = "bench";

/// The managers of one swarm. They end when this value is dropped.
pub(crate) struct Swarm {
    managers: Vec<OwnEngine>,
    /// Removed last.
    _lab: Namespaces,
}

/// The socket of a manager of the swarm in this directory.
pub(crate) fn socket(dir: &Path, manager: usize) -> PathBuf {
    dir.join(format!("docker{manager}")).join("socket")
}

impl Swarm {
    /// Starts a swarm. Returns why that is not possible.
    pub(crate) fn start(dir: &Path, managers: usize) -> Result<Self, String> {
        if !own_engine_or_skip("the comparison with Docker Swarm") {
            return Err("this machine cannot run an engine of its own".to_owned());
        }
        let namespaces = Namespaces::new(managers);
        let start = |number| OwnEngine::start(dir.join(format!("docker{number}")), namespaces.host(number).clone());
        let managers = (0..managers).map(start);
        let mut swarm = Self { managers: managers.collect(), _lab: namespaces };
        for manager in &mut swarm.managers {
            manager.answers()?;
        }
        let (first, others) = swarm.managers.split_first().expect("a swarm has a manager");
        first.enter_swarm("init", &[]);
        let token = first.docker(&["swarm", "join-token", "--quiet", "manager"]);
        for manager in others {
            manager.enter_swarm("join", &["--token", &token, &format!("{}:2377", first.host.address)]);
        }
        swarm.leader();
        Ok(swarm)
    }

    pub(crate) fn version(&self) -> String {
        self.managers[0].docker(&["version", "--format", "{{.Server.Version}}"])
    }

    /// A client with its own connection to a manager.
    pub(crate) fn client(&self, manager: usize) -> Engine {
        client(&self.managers[manager % self.managers.len()])
    }

    /// Waits until all managers can be reached and one leads, and returns its index.
    pub(crate) fn leader(&self) -> usize {
        until("all managers of the swarm are there and one leads", || {
            let format = ["node", "ls", "--format", "{{.Self}} {{.ManagerStatus}}"];
            let listed: Option<Vec<String>> = self.managers.iter().map(|manager| manager.ask(&format).ok()).collect();
            let listed = listed?;
            let are_there = |list: &String| list.matches("Leader").count() + list.matches("Reachable").count();
            let all_there = listed.iter().all(|list| are_there(list) == self.managers.len());
            if all_there { listed.iter().position(|list| list.contains("true Leader")) } else { None }
        })
    }

    /// The process and the directory of a manager's data.
    pub(crate) fn pid_and_dir(&self, manager: usize) -> (u32, PathBuf) {
        let manager = &self.managers[manager];
        (manager.process.id(), manager.dir.join("data/swarm"))
    }

    pub(crate) fn kill(&mut self, manager: usize) {
        let engine = &mut self.managers[manager].process;
        engine.kill().unwrap();
        engine.wait().unwrap();
    }

    pub(crate) fn restart(&mut self, manager: usize) {
        let manager = &mut self.managers[manager];
        manager.restart();
        manager.answers().unwrap();
    }

    /// Runs a command of Docker's client, which must succeed, on the first manager.
    pub(crate) fn docker(&self, arguments: &[&str]) -> String {
        self.managers[0].docker(arguments)
    }

    /// Measures the time until the containers of a new service have read their secret, until they have been replaced
    /// and have read the next one, and until they are removed.
    pub(crate) fn tasks(&self, tasks: usize, reader: Reader) -> [Duration; 3] {
        let dir = tempfile::tempdir().unwrap();
        for (name, value) in [("bench_v1", "one"), ("bench_v2", "two")] {
            let file = dir.path().join("value");
            std::fs::write(&file, value).unwrap();
            self.docker(&["secret", "create", name, file.to_str().unwrap()]);
            std::fs::remove_file(file).unwrap();
        }
        let taken = [self.created(dir.path(), tasks, reader), self.rotated(dir.path(), tasks), self.removed()];
        self.docker(&["secret", "rm", "bench_v1", "bench_v2"]);
        taken
    }

    fn created(&self, dir: &Path, tasks: usize, reader: Reader) -> Duration {
        let mount = format!("type=bind,source={},target=/out", dir.display());
        let script = reader.container_script();
        let create = ["service", "create", "--detach", "--quiet", "--no-resolve-image", "--name", SERVICE];
        let shape = ["--replicas", &tasks.to_string(), "--secret", "source=bench_v1,target=bench", "--mount", &mount];
        // Only the first engine has the image. The first process of a container ignores signals without a handler, so
        // SIGKILL keeps the ten seconds of grace out of the result.
        let rest = ["--constraint", &self.first_only(), "--stop-signal", "SIGKILL", &IMAGE, "sh", "-c", &script];
        let started = Instant::now();
        self.docker(&[&create[..], &shape, &rest].concat());
        wait("all containers have read it", || marked(dir, "one") >= tasks);
        started.elapsed()
    }

    fn rotated(&self, dir: &Path, tasks: usize) -> Duration {
        let update = ["service", "update", "--detach", "--quiet", "--no-resolve-image"];
        let at_once = ["--update-parallelism", "0", "--update-delay", "0s"];
        let secrets = ["--secret-rm", "bench_v1", "--secret-add", "source=bench_v2,target=bench"];
        let started = Instant::now();
        self.docker(&[&update[..], &at_once, &secrets, &[SERVICE]].concat());
        wait("all containers have read the next version", || marked(dir, "two") >= tasks);
        started.elapsed()
    }

    /// Measures the time until the service's containers and their mounted secrets are gone.
    fn removed(&self) -> Duration {
        let dir = self.managers[0].dir.to_str().unwrap();
        let has_secrets = || {
            let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
            mounts.lines().any(|mount| mount.contains(dir) && mount.contains("/mounts/secrets"))
        };
        assert!(has_secrets(), "the secrets of running containers are mounted");
        let started = Instant::now();
        self.docker(&["service", "rm", SERVICE]);
        wait("the secrets of the service's containers are gone", || !has_secrets());
        let removed = started.elapsed();
        until("the containers are gone", || self.docker(&["ps", "--all", "--quiet"]).is_empty().then_some(()));
        removed
    }

    /// The constraint that keeps containers on the first engine.
    pub(crate) fn first_only(&self) -> String {
        format!("node.id=={}", self.docker(&["info", "--format", "{{.Swarm.NodeID}}"]))
    }

    /// Locks the swarm's managers when they end, and returns the unlock key.
    pub(crate) fn autolock(&self) -> String {
        self.docker(&["swarm", "update", "--autolock=true"]);
        self.docker(&["swarm", "unlock-key", "--quiet"])
    }

    /// Starts and unlocks a swarm's only manager again, and returns the time until it finds the secret `name`.
    pub(crate) fn start_locked(&mut self, runtime: &Runtime, key: &str, name: &str) -> Duration {
        let manager = &mut self.managers[0];
        manager.end();
        let started = Instant::now();
        manager.restart();
        let client = client(manager);
        let key = json!({ "UnlockKey": key });
        wait("the manager is unlocked", || runtime.block_on(client.post("/swarm/unlock", &key)).is_ok());
        let path = format!("/secrets/{name}");
        wait("the manager answers", || runtime.block_on(client.get(&path)).is_ok());
        started.elapsed()
    }
}

fn client(manager: &OwnEngine) -> Engine {
    Engine::for_containers(manager.socket().to_str().unwrap())
}
