//! Creates clusters for the tests: hosts in a lab, each with a daemon that has joined the others.

use std::path::{Path, PathBuf};

use harness::daemon::Daemon;
use harness::netns::Namespaces;
use harness::until::until;
use serde_json::Value;

use crate::binary;

/// The machines of one cluster, in the order in which they joined. The fields are dropped in order, so the processes
/// end before their network is removed.
pub(crate) struct Machines {
    pub(crate) all: Vec<Daemon>,
    pub(crate) namespaces: Namespaces,
    pub(crate) dir: tempfile::TempDir,
}

impl Machines {
    /// Starts daemons with these hostnames on their own hosts. None of them is in a cluster yet.
    pub(crate) fn alone(names: &[&str]) -> Self {
        Self::alone_with(&binary(), names)
    }

    fn alone_with(program: &Path, names: &[&str]) -> Self {
        let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
        let namespaces = Namespaces::new(names.len());
        let start = |(number, name): (usize, &&str)| Daemon::on(program, dir.path(), name, namespaces.host(number));
        let all = names.iter().enumerate().map(start).collect();
        Self { all, namespaces, dir }
    }

    /// Creates a cluster and waits until all nodes are ready. Names that begin with `m` become managers, the others
    /// workers.
    pub(crate) fn cluster(names: &[&str]) -> Self {
        Self::cluster_with(&binary(), names)
    }

    /// Like [`Self::cluster`], with another version of the program. [`Daemon::binary`] then upgrades single machines.
    pub(crate) fn cluster_with(program: &Path, names: &[&str]) -> Self {
        let machines = Self::alone_with(program, names);
        machines.init(0);
        for number in 1..names.len() {
            machines.join(number);
        }
        machines
    }

    pub(crate) fn init(&self, number: usize) {
        let daemon = &self.all[number];
        let output = daemon.run(&["swarm", "init", "--advertise-addr", &daemon.address]).ok();
        assert!(output.contains("Swarm initialized: current node ("), "{output}");
    }

    /// Joins the first machine's cluster in the role that the name selects, and waits until the node is ready.
    pub(crate) fn join(&self, number: usize) {
        let daemon = &self.all[number];
        let role = if daemon.name.starts_with('m') { "manager" } else { "worker" };
        let output = self.try_join(number, &self.token(role)).ok();
        assert_eq!(output, format!("This node joined a swarm as a {role}.\n"));
        self.wait_node(&daemon.name, |node| node["status"] == "ready");
        if role == "manager" {
            self.wait_node(&daemon.name, |node| node["manager_status"] == "reachable");
        }
    }

    pub(crate) fn try_join(&self, number: usize, token: &str) -> harness::process::CommandOutput {
        let daemon = &self.all[number];
        let to = &self.all[0].address;
        let arguments = ["swarm", "join", "--token-file", "-", "--advertise-addr", &daemon.address, to];
        daemon.feed(&arguments, token.as_bytes())
    }

    pub(crate) fn token(&self, role: &str) -> String {
        self.manager().run(&["swarm", "join-token", "-q", role]).ok().trim().to_owned()
    }

    pub(crate) fn named(&self, name: &str) -> &Daemon {
        let found = self.all.iter().find(|daemon| daemon.name == name);
        found.unwrap_or_else(|| panic!("no machine has the name {name}"))
    }

    pub(crate) fn named_mut(&mut self, name: &str) -> &mut Daemon {
        let found = self.all.iter_mut().find(|daemon| daemon.name == name);
        found.unwrap_or_else(|| panic!("no machine has the name {name}"))
    }

    pub(crate) fn number(&self, name: &str) -> usize {
        self.all.iter().position(|daemon| daemon.name == name).unwrap()
    }

    /// Any running manager that answers.
    pub(crate) fn manager(&self) -> &Daemon {
        until("a manager answers", || {
            let mut managers = self.all.iter().filter(|daemon| daemon.name.starts_with('m') && daemon.runs());
            managers.find(|daemon| daemon.ask(&["node", "ls"]).is_some())
        })
    }

    /// The current leader, as reported by a running manager.
    pub(crate) fn leader(&self) -> String {
        until("a manager leads", || {
            let nodes = self.manager().ask(&["node", "ls"])?;
            let leader = nodes.as_array()?.iter().find(|node| node["manager_status"] == "leader")?;
            Some(leader["hostname"].as_str()?.to_owned())
        })
    }

    /// Waits until the node's entry in `node ls` matches, and returns it.
    pub(crate) fn wait_node(&self, hostname: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        until(&format!("{hostname} has the expected status"), || self.node(hostname).filter(|node| wanted(node)))
    }

    /// The node's entry in `node ls`, or `None` if the node is not listed or no manager answers.
    pub(crate) fn node(&self, hostname: &str) -> Option<Value> {
        let nodes = self.manager().ask(&["node", "ls"])?;
        let found = nodes.as_array()?.iter().find(|node| node["hostname"] == hostname);
        found.cloned()
    }

    /// Creates a service whose tasks run `sleep` and hold `secret`.
    pub(crate) fn serve(&self, service: &str, secret: &str, replicas: usize, more: &[&str]) {
        let grant = format!("source={secret},target={secret}");
        let replicas = replicas.to_string();
        let mut arguments = vec!["service", "create", "--name", service, "--replicas", &replicas, "--secret", &grant];
        arguments.extend(["--update-monitor", "0s"]);
        arguments.extend(more);
        arguments.extend(["--", "sleep", "1000"]);
        self.manager().run(&arguments).ok();
    }

    /// The running tasks of a service, as `service ps` lists them.
    pub(crate) fn running(&self, service: &str) -> Vec<Value> {
        let tasks = self.manager().ask(&["service", "ps", service]).unwrap_or_default();
        let running = |task: &&Value| task["state"].as_str().is_some_and(|state| state.eq_ignore_ascii_case("running"));
        tasks.as_array().map_or_default(|tasks| tasks.iter().filter(running).cloned().collect())
    }

    /// The path at which this process can read a task's file.
    pub(crate) fn file(&self, task: &Value, target: &str) -> Option<PathBuf> {
        let dir = task["secrets_dir"].as_str().filter(|dir| !dir.is_empty())?;
        Some(self.named(task["node"].as_str()?).sees(&Path::new(dir).join(target)))
    }

    /// Waits until `count` tasks run and the file of each contains `bytes`. Returns the tasks.
    pub(crate) fn wait_files(&self, service: &str, target: &str, count: usize, bytes: &[u8]) -> Vec<Value> {
        until(&format!("{count} tasks of {service} have their file"), || {
            let tasks = self.running(service);
            let holds = |task: &Value| {
                self.file(task, target).is_some_and(|path| std::fs::read(path).is_ok_and(|held| held == bytes))
            };
            (tasks.len() == count && tasks.iter().all(holds)).then_some(tasks)
        })
    }
}
