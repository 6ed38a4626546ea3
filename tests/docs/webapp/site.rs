//! Stands in for the reader's machines: network namespaces with a Docker Engine each. The first one also has the
//! wardroom daemon and `PostgreSQL`, and the examples are typed there.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use harness::daemon::Daemon;
use harness::netns::Namespaces;
use harness::own_engine::{OwnEngine, own_engine_or_skip};
use harness::page::{Block, Page};
use harness::process::CommandOutput;
use harness::servers::postgres_programs;
use harness::skip::skipped;
use harness::until::until;
use tempfile::TempDir;

use super::images;
use crate::binary;

/// `PostgreSQL` refuses to run as root.
const AS_NOBODY: &str = "setpriv --reuid=65534 --regid=65534 --clear-groups";

/// The fields are dropped in this order.
pub(super) struct Site {
    daemon: Daemon,
    engines: Vec<OwnEngine>,
    _network: Namespaces,
    scratch: TempDir,
    postgres: PathBuf,
    /// What the guide says, and what is typed in its place. The last pair is applied first.
    replaced: Vec<(&'static str, String)>,
}

impl Site {
    pub(super) fn or_skip(test: &str, machines: usize) -> Option<Self> {
        if !own_engine_or_skip(test) {
            return None;
        }
        let postgres = match postgres_programs() {
            Some(postgres) if images::are_possible() => postgres,
            _ => {
                skipped(
                    test,
                    "webapp",
                    "Debian's postgresql, nginx-light, gunicorn, python3-psycopg2, openssl and curl",
                );
                return None;
            }
        };
        let scratch = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
        let network = Namespaces::new(machines);
        let mut engines = Vec::new();
        for number in 0..machines {
            let mut engine = OwnEngine::start(scratch.path().join(number.to_string()), network.host(number).clone());
            if let Err(error) = engine.answers() {
                skipped(test, "docker", &format!("a Docker Engine that starts ({error})"));
                return None;
            }
            images::import(&engine);
            engines.push(engine);
        }
        let daemon = Daemon::beside(&binary(), scratch.path(), "m1", &engines[0]);
        let mut site = Self { daemon, engines, _network: network, scratch, postgres, replaced: Vec::new() };
        site.install();
        Some(site)
    }

    /// Does what the packages would do, but inside the test's directory.
    fn install(&mut self) {
        let root = self.scratch.path().display().to_string();
        fs::set_permissions(&root, Permissions::from_mode(0o755)).unwrap();
        for directory in ["bin", "shop", "postgresql"] {
            fs::create_dir(self.path(directory)).unwrap();
        }
        symlink(binary(), self.path("bin/wardroom")).unwrap();
        let pg_ctl = format!("{AS_NOBODY} pg_ctl --log $PGHOST/log");
        self.ok(&format!(
            "chown 65534 $PGHOST
            {AS_NOBODY} initdb --no-sync --username postgres --auth-local trust --auth-host reject
            printf '%s\\n' \"unix_socket_directories = '$PGHOST'\" 'fsync = off' >> $PGDATA/postgresql.conf
            {pg_ctl} start"
        ));

        self.replace("10.0.0.", "10.77.0.");
        self.replace("/srv/shop", format!("{root}/shop"));
        self.replace("/etc/postgresql", format!("{root}/postgresql"));
        self.replace("/run/wardroom/files", format!("{root}/m1.files"));
        self.replace("$(hostname)", "m1");
        self.replace("mkdir", "mkdir -p");
        self.replace("apt install", "# apt install");
        self.replace("RUN apt-get", "# RUN apt-get");
        self.replace("systemctl restart postgresql", format!("{pg_ctl} restart"));
        self.replace("su - postgres -c", "sh -c");
        // A reload command has no environment, and would use this machine's engine.
        self.replace("#!/bin/sh", format!("#!/bin/sh\nexport DOCKER_HOST={}", self.docker_host(0)));
    }

    pub(super) fn replace(&mut self, written: &'static str, typed: impl Into<String>) {
        self.replaced.push((written, typed.into()));
    }

    fn typed(&self, text: &str) -> String {
        self.replaced.iter().rev().fold(text.to_owned(), |text, (written, typed)| text.replace(written, typed))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    pub(super) fn docker_host(&self, machine: usize) -> String {
        format!("unix://{}", self.engines[machine].socket().display())
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.engines.iter().map(|engine| engine.host.address.as_str())
    }

    /// A shell of root on the first machine, in `/srv/shop`. It is stopped after ten minutes.
    pub(super) fn shell(&self, script: &str) -> Command {
        let path = std::env::var("PATH").unwrap();
        let mut shell = self.engines[0].host.command_with_shared_mounts("timeout");
        shell.args(["600", "sh", "-c", &self.typed(script)]).current_dir(self.path("shop")).stdin(Stdio::null());
        shell.env_clear().env("HOME", self.scratch.path());
        shell.env("PATH", format!("{}:{}:{path}", self.path("bin").display(), self.postgres.display()));
        shell.env("WARDROOM_HOST", format!("unix://{}", self.daemon.socket.display()));
        // BuildKit would ask a registry for the base image.
        shell.env("DOCKER_HOST", self.docker_host(0)).env("DOCKER_BUILDKIT", "0");
        shell.env("PGHOST", self.path("postgresql")).env("PGDATA", self.path("postgresql/15/main"));
        shell.env("PGUSER", "postgres");
        shell
    }

    /// Runs a script in which every command must succeed, and returns its output.
    #[track_caller]
    pub(super) fn ok(&self, script: &str) -> String {
        let CommandOutput { code, out, err, .. } = self.shell(&format!("set -e\n{script}")).output().unwrap().into();
        // psql exits with 0 even if a statement on its input fails.
        assert!(code == 0 && !err.contains("ERROR:"), "{script}\n{out}{err}");
        out
    }

    /// The shell examples in a section of the guide.
    pub(super) fn examples(heading: &str) -> Vec<String> {
        let blocks = Page::section("webapp", heading).blocks;
        let examples = blocks.iter().filter_map(|block| match block {
            Block::Lines(lines) => Some(lines.join("\n")),
            Block::File { .. } => None,
        });
        examples.collect()
    }

    pub(super) fn save_files(&self, heading: &str) {
        for block in Page::section("webapp", heading).blocks {
            if let Block::File { name, text } = block {
                fs::write(self.path("shop").join(name), self.typed(&text)).unwrap();
            }
        }
    }

    pub(super) fn follow(&self, heading: &str) {
        self.save_files(heading);
        for example in Self::examples(heading) {
            self.ok(&example);
        }
    }

    /// Follows the sections that all three ways share, and builds the image on the other machines too.
    pub(super) fn prepare(&self) {
        for heading in ["Before you start", "Create the database", "Create the secrets", "Set up the app and nginx"] {
            self.follow(heading);
        }
        for machine in 1..self.engines.len() {
            self.ok(&format!("DOCKER_HOST={} docker build -t shop .", self.docker_host(machine)));
        }
    }

    pub(super) fn create_swarm(&self) {
        let manager = &self.engines[0];
        manager.enter_swarm("init", &[]);
        let token = manager.docker(&["swarm", "join-token", "--quiet", "worker"]);
        for worker in &self.engines[1..] {
            worker.enter_swarm("join", &["--token", &token, &manager.host.address]);
        }
    }

    /// Waits until both instances of the app respond, and nginx on every machine. Returns when each nginx was started.
    pub(super) fn await_programs(&self) -> Vec<String> {
        let containers = |engine: &OwnEngine, image: &str| {
            let ids = engine.docker(&["ps", "--quiet", "--filter", &format!("ancestor={image}")]);
            ids.lines().map(str::to_owned).collect::<Vec<_>>()
        };
        let ready_apps = |engine: &OwnEngine| {
            let responds = |id: &&String| engine.ask(&["exec", id, "curl", "-fs", "localhost:8000"]).is_ok();
            containers(engine, "shop").iter().filter(responds).count()
        };
        until("both instances respond", || (self.engines.iter().map(ready_apps).sum::<usize>() == 2).then_some(()));
        let started = self.engines.iter().map(|engine| {
            let request = format!("curl --fail --insecure --max-time 5 https://{}", engine.host.address);
            until("nginx responds", || self.shell(&request).output().unwrap().status.success().then_some(()));
            engine.docker(&["inspect", "--format", "{{.State.StartedAt}}", &containers(engine, "nginx")[0]])
        });
        started.collect()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let _ = self.shell(&format!("{AS_NOBODY} pg_ctl stop --mode immediate")).output();
    }
}
