//! Checks that a service of the swarm executor keeps secrets and configs in a real Docker Swarm.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;

use harness::daemon::Daemon;
use harness::process::CommandOutput;
use harness::until::until;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};

use super::swarm::Swarm;
use crate::binary;
use crate::cli::backup::{IDENTITY, RECIPIENT};
use crate::daemon::lifecycle::scratch;

const CREATE: &str = "service create --executor swarm --update-monitor 300ms --restart-delay 1s";
const PICKY: &str = "case $(cat /run/secrets/pw) in bad) exit 3;; esac; exec sleep 100000";
const IDLE: &str = "exec sleep 100000";
/// Where every engine looks for the sockets of plugins.
const PLUGINS: &str = "/run/docker/plugins";

/// A cluster of one daemon, whose engine is the Swarm's manager. The fields are dropped in this order.
struct Site {
    daemon: Daemon,
    swarm: Swarm,
    dir: TempDir,
}

/// A secret driver that only says what it is. Docker creates no secret for a driver that it cannot find.
struct Driver {
    name: String,
    _socket: NamedTempFile<UnixListener>,
}

impl Driver {
    fn start() -> Self {
        let mut builder = tempfile::Builder::new();
        let socket = builder.prefix("wr-").suffix(".sock").make_in(PLUGINS, |path| UnixListener::bind(path)).unwrap();
        let listener = socket.as_file().try_clone().unwrap();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map(Result::unwrap) {
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                let body = r#"{"Implements": ["secretprovider"]}"#;
                write!(stream, "HTTP/1.0 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
            }
        });
        Self { name: socket.path().file_stem().unwrap().to_string_lossy().into_owned(), _socket: socket }
    }
}

fn split_args(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

impl Site {
    fn or_skip(test: &str) -> Option<Self> {
        let swarm = Swarm::or_skip(test)?;
        let dir = scratch();
        let daemon = Daemon::with_engine(&binary(), dir.path(), "m1", swarm.engine.socket());
        daemon.run(&["swarm", "init", "--listen-addr", &daemon.address]).ok();
        Some(Self { daemon, swarm, dir })
    }

    fn line(&self, line: &str) -> CommandOutput {
        self.daemon.run(&split_args(line))
    }

    fn feed(&self, line: &str, value: &str) -> CommandOutput {
        self.daemon.feed(&split_args(line), value.as_bytes())
    }

    fn docker(&self, line: &str) -> String {
        self.swarm.engine.docker(&split_args(line))
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// The names of Docker's secrets.
    fn stored(&self) -> Vec<String> {
        self.docker("secret ls --format {{.Name}}").lines().map(str::to_owned).collect()
    }

    /// The ids of Docker's secrets and of the tasks of its services, and the services' specs.
    fn state_of_swarm(&self) -> Vec<String> {
        let mut state = vec![self.docker("secret ls -q")];
        for service in self.docker("service ls -q").lines() {
            state.push(self.docker(&format!("service ps -q --filter desired-state=running {service}")));
            state.push(self.swarm.engine.docker(&["service", "inspect", service, "--format", "{{json .Spec}}"]));
        }
        state
    }

    fn await_held(&self, values: &[&str]) {
        until(&format!("the containers have {values:?}"), || (self.swarm.held() == values).then_some(()));
    }

    fn await_output(&self, line: &str, text: &str) -> String {
        until(&format!("`{line}` says: {text}"), || Some(self.line(line).out).filter(|out| out.contains(text)))
    }

    /// Waits until the service has a task that is not `earlier` and has nothing left to do. Returns its id.
    fn await_sync(&self, earlier: &str) -> String {
        until("a task is in sync", || {
            let tasks = self.daemon.ask(&["service", "ps", "sync"])?;
            let is_in_sync = |task: &&Value| task["state"] == "running" && task["message"] == "in sync";
            let mut ids = tasks.as_array()?.iter().filter(is_in_sync).filter_map(|task| task["id"].as_str());
            ids.find(|id| *id != earlier).map(str::to_owned)
        })
    }

    fn last_rotation(&self) -> Value {
        self.line("rotation ls --format json").json()[0]["phase"].clone()
    }

    /// Syncs the secret `db` with the value `one`, for two services of the Swarm.
    fn sync_db(&self) {
        self.feed("secret create password -", "one").ok();
        self.line(&format!("{CREATE} --name sync --secret source=password,target=db")).ok();
        assert_eq!(self.stored(), ["db"]);
        self.swarm.service("web", "1", PICKY);
        self.swarm.service("api", "1", IDLE);
        self.await_held(&["one"; 2]);
    }
}

#[test]
fn a_synced_swarm_gets_a_rotation_in_all_services_or_none() {
    let Some(mut site) = Site::or_skip("rotations of a synced Docker Swarm") else { return };
    site.sync_db();
    let rotated = site.feed("secret rotate password - --yes", "two").ok();
    assert_eq!(site.swarm.held(), ["two"; 2]);
    assert!(rotated.contains("the Docker Swarm runs api, web with it, in 2 tasks"), "{rotated}");
    assert!(!rotated.contains("verified"), "{rotated}");
    assert_eq!(site.stored(), ["db", "db_v2"]);

    site.feed("secret rotate password - --yes", "bad").refused(1, &["the tasks of web fail with this version"]);
    assert_eq!(site.swarm.held(), ["two"; 2]);
    assert_eq!(site.line("run --secret password -- sh -c cat<$WARDROOM_SECRETS_DIR/password").ok(), "two");

    // The rotation waits for a paused node, so it cannot end before the daemon does.
    let node = site.docker("node ls -q");
    site.docker(&format!("node update --availability pause {node}"));
    site.feed("secret rotate password - --yes --detach", "three").ok();
    site.await_output("service ps sync --format json", "has a task on the paused node");
    assert_eq!(site.swarm.held(), ["two"; 2]);
    assert_eq!(site.last_rotation(), "rolling");
    site.daemon.kill();
    site.docker(&format!("node update --availability active {node}"));
    site.daemon.start();
    until("the rotation is done", || (site.daemon.ask(&["rotation", "ls"])?[0]["phase"] == "done").then_some(()));
    assert_eq!(site.swarm.held(), ["three"; 2]);
    assert_eq!(site.swarm.rotation().0, "done");
    assert_eq!(site.stored(), ["db", "db_v4"]);
}

#[test]
fn a_paused_deployment_holds_up_only_the_rotations_of_its_own_secrets() {
    let Some(site) = Site::or_skip("a paused deployment in a synced Docker Swarm") else { return };
    site.sync_db();
    site.swarm.pause_deployment("web");
    let (reason, before) = ("has a paused deployment", site.swarm.version_of("web"));
    site.await_output("secret rotate password --generate 8 --plan", reason);
    site.feed("secret rotate password - --yes", "two").refused(124, &["web has a paused deployment", "by itself"]);
    assert!(site.line("why web password").out.contains(reason));

    site.feed("secret create other -", "one").ok();
    site.line("service update --secret-add other sync").ok();
    site.feed("secret rotate other - --yes", "two").ok();
    site.line("secret revoke other --yes").ok();
    assert_eq!(site.swarm.version_of("web"), before, "wardroom has written to the service");

    site.docker("service rollback -d web");
    site.await_held(&["two"; 2]);
}

#[test]
fn an_overtaken_rotation_leaves_a_service_its_only_running_task() {
    let Some(site) = Site::or_skip("an overtaken rotation in a synced Docker Swarm") else { return };
    site.feed("secret create db -", "one").ok();
    site.line(&format!("{CREATE} --name sync --secret db")).ok();
    // With the value `two`, the second task gets healthy only once the file `go` exists.
    let script = "grep -q two /run/secrets/pw && ! mkdir /site/first && until [ -e /site/go ]; do sleep 0.2; done
        touch /ready; exec sleep 100000";
    let options = format!(
        "service create -q --no-resolve-image --name web --replicas 2 --stop-signal SIGKILL --update-monitor 1s \
         --secret source=db,target=pw --mount type=bind,src={},dst=/site --health-interval 1s --health-retries 600",
        site.path("")
    );
    let program = ["--health-cmd", "test -e /ready", "wardroom-test", "sh", "-c", script];
    site.swarm.docker(&[&split_args(&options)[..], &program].concat()).ok();
    site.feed("secret rotate db - --yes --detach", "two").ok();
    site.await_held(&["two"; 2]);

    let before = site.swarm.version_of("web");
    site.feed("secret rotate db - --yes --detach", "three").ok();
    site.await_output("rotation ls", "web is starting tasks");
    assert_eq!(site.swarm.version_of("web"), before, "wardroom has written to the service");
    std::fs::write(site.path("go"), "").unwrap();
    site.await_held(&["three"; 2]);

    // The cluster returns to a version whose rotation in the Swarm it has called off.
    site.await_output("rotation ls", "done");
    std::fs::remove_file(site.path("go")).unwrap();
    std::fs::remove_dir(site.path("first")).unwrap();
    site.feed("secret rotate db - --yes --detach", "two again").ok();
    site.await_held(&["two again"; 2]);
    site.feed("secret rotate db - --yes --detach", "five").ok();
    site.await_output("rotation ls", "web is starting tasks");
    site.line("rotation cancel db --detach").ok();
    std::fs::write(site.path("go"), "").unwrap();
    site.await_output("rotation ls", "rolled back");
    assert_eq!(site.swarm.held(), ["two again"; 2]);
}

#[test]
fn a_synced_swarm_keeps_the_current_version_until_a_revoke() {
    let Some(mut site) = Site::or_skip("versions in a synced Docker Swarm") else { return };
    site.sync_db();
    site.feed("secret rotate password - --yes", "two").ok();
    names_the_services_as_unverified(&site);

    let (before, task) = (site.state_of_swarm(), site.await_sync(""));
    site.line("service update --force sync").ok();
    let task = site.await_sync(&task);
    site.daemon.stop();
    site.daemon.start();
    site.await_sync(&task);
    assert_eq!(site.state_of_swarm(), before);

    for change in ["rotate db --generate 8", "revoke db"] {
        site.swarm.run(&split_args(&format!("secret {change} --yes"))).refused(7, &["is synced by service sync"]);
    }

    // `docker stack deploy` uses the first name. That has the current value, unless a running job names it.
    let deploy = |from: &str| {
        let change = format!("--secret-rm {from} --secret-add source=db,target=pw");
        until("api is deployed", || {
            site.swarm.engine.ask(&split_args(&format!("service update -q --no-resolve-image {change} api"))).ok()
        });
    };
    deploy("db_v2");
    site.await_held(&["two"; 2]);
    assert!(!site.line("status --format json").out.contains("swarm-reverted/"));
    site.docker(
        "service create -d --no-resolve-image --name job --restart-condition none --secret db wardroom-test sleep 999",
    );
    site.feed("secret rotate password - --yes", "three").ok();
    let status = site.line("status --fail-on failure");
    assert!(status.code != 0 && status.out.contains("Swarm service job uses password v2"), "{}", status.out);
    deploy("db_v3");
    site.await_output("status --format json", "swarm-reverted/api/password");
    site.await_held(&["three"; 2]);
    let running_job = || site.docker("ps -q --filter name=^job").trim().to_owned();
    site.docker(&format!("kill {}", running_job()));
    until("the failure is over", || (site.line("status --fail-on failure").code == 0).then_some(()));
    assert!(site.docker("service inspect job").contains("parked-by-wardroom") && running_job().is_empty());
    until("the job is started", || {
        site.swarm.engine.ask(&split_args("service update -d --no-resolve-image --force job")).ok()
    });
    let job = until("the job runs again", || Some(running_job()).filter(|id| !id.is_empty()));
    assert_eq!(site.docker(&format!("exec {job} cat /run/secrets/db")), "three");
    site.docker("service rm job");

    let plan = site.line("secret revoke password --plan").ok();
    assert!(plan.contains("restores the value"), "{plan}");
    let revoked = site.line("secret revoke password --yes").ok();
    assert!(revoked.contains("Raft log, which cannot be checked"), "{revoked}");
    assert_eq!(site.swarm.held(), [""; 0]);
    assert_eq!(site.stored(), [""; 0]);
}

#[test]
fn a_deployment_of_the_same_value_from_a_file_leaves_the_secret_synced() {
    let Some(site) = Site::or_skip("a stack's file for a synced secret") else { return };
    site.sync_db();
    std::fs::write(site.path("db"), "one").unwrap();
    std::fs::write(site.path("app.yml"), "version: '3.8'\nsecrets: {db: {name: db, file: db}}").unwrap();
    let task = site.await_sync("");
    site.docker(&format!("stack deploy -c {} app", site.path("app.yml")));
    site.await_sync(&task);
    site.feed("secret rotate password - --yes", "two").ok();
    site.await_held(&["two"; 2]);

    site.docker("service scale -d web=0 api=0");
    site.await_output("secret rotate password --generate 8 --plan", "the new value is not tested");
}

#[test]
fn a_foreign_value_under_a_synced_name_is_a_failure_and_reopens_the_leak() {
    let Some(site) = Site::or_skip("a foreign value in a synced Docker Swarm") else { return };
    site.feed("secret create password -", "one").ok();
    site.line(&format!("{CREATE} --name sync --secret source=password,target=db")).ok();
    site.feed("secret rotate password - --erase-old --yes", "two").ok();
    site.await_output("secret exposure password@1", "(closed)");

    // The sync would replace the value, unless the deployment is paused before it looks.
    std::fs::write(site.path("value"), "one").unwrap();
    until("the base name is back", || (site.stored().len() == 2).then_some(()));
    let signal = |signal| kill_process(Pid::from_raw(site.daemon.pid().cast_signed()).unwrap(), signal).unwrap();
    signal(Signal::STOP);
    site.docker("secret rm db");
    site.docker(&format!("secret create db {}", site.path("value")));
    site.swarm.service("web", "1", IDLE);
    site.await_held(&["one"]);
    site.swarm.pause_deployment("web");
    signal(Signal::CONT);
    site.await_output("status", "web has an unknown value");
    let exposure = site.line("secret exposure password@1").out;
    assert!(!exposure.contains("(closed)") && !exposure.contains("no reader of the value"), "{exposure}");

    site.docker("service rollback --detach web");
    site.await_held(&["two"]);
    site.await_output("secret exposure password@1", "(closed)");
    until("the failure is over", || (site.line("status --fail-on failure").code == 0).then_some(()));
}

#[test]
fn a_revoked_name_that_returns_is_a_failure_and_reopens_the_leak() {
    let Some(site) = Site::or_skip("a revoked name in a synced Docker Swarm") else { return };
    site.feed("secret create password -", "one").ok();
    site.line(&format!("{CREATE} --name sync --secret source=password,target=db")).ok();
    site.feed("secret rotate password - --yes", "two").ok();
    site.line("secret revoke password --yes").ok();
    site.await_output("secret exposure password@1", "(closed)");
    // A task that has never had the secret must notice it too.
    let task = site.await_sync("");
    site.line("service update --force sync").ok();
    site.await_sync(&task);

    std::fs::write(site.path("value"), "one").unwrap();
    let restore = format!("secret create db {}", site.path("value"));
    site.docker(&restore);
    site.swarm.service("web", "1", IDLE);
    site.await_output("status", "its name is back in the Docker Swarm (stored as db, service web)");
    assert_ne!(site.line("status --fail-on failure").code, 0);
    for version in [1, 2] {
        let report = site.line(&format!("secret exposure password@{version}")).out;
        assert!(report.contains("stored as db") && !report.contains("(closed)"), "{report}");
    }
    site.await_held(&["one"]);

    site.docker("service rm web");
    site.docker("secret rm db");
    site.await_output("secret exposure password@2", "(closed)");

    site.line("secret rm password").ok();
    site.docker(&restore);
    site.await_output("status", "db v2 is revoked");

    site.feed("secret create db -", "three").ok();
    site.line("service update --secret-add db --take-over sync").ok();
    until("the failure is over", || (site.line("status --fail-on failure").code == 0).then_some(()));
    assert!(!site.docker("config inspect wardroom-lost-copies").contains("revoked"));
}

fn names_the_services_as_unverified(site: &Site) {
    let holders = site.line("secret holders password").ok();
    for service in ["web", "api"] {
        let row = holders.lines().find(|row| row.contains(&format!(" {service} ")));
        assert!(row.is_some_and(|row| row.contains("db_v2") && row.contains("not verified")), "{holders}");
    }
    let holders = site.line("secret holders password --format json").json();
    let in_swarm: Vec<&Value> = holders.as_array().unwrap().iter().filter(|row| row["swarm"].is_object()).collect();
    assert!(!in_swarm.is_empty() && in_swarm.iter().all(|row| row["proven"] == false), "{holders}");
    for subject in ["sync", "web"] {
        let why = site.line(&format!("why {subject} password")).ok();
        assert!(why.contains("Swarm service web has v2") && why.contains("not verified"), "{why}");
    }
    let exposure = site.line("secret exposure password@2").out;
    let row = exposure.lines().find(|row| row.split_whitespace().any(|word| word == "web"));
    assert!(row.is_some_and(|row| row.contains("still present")), "{exposure}");
}

#[test]
fn a_sync_changes_only_what_an_admin_has_given_it() {
    let Some(site) = Site::or_skip("refusals of a synced Docker Swarm") else { return };
    std::fs::write(site.path("value"), "theirs").unwrap();
    site.docker(&format!("secret create db {}", site.path("value")));
    let driver = Driver::start();
    site.docker(&format!("secret create --driver {} driven", driver.name));
    site.swarm.service("web", "1", IDLE);
    site.await_held(&["theirs"]);
    for name in ["db", "free"] {
        site.feed(&format!("secret create {name} -"), "ours").ok();
    }
    let is_refused = |options: &str, reason: &str| {
        site.line(&format!("{CREATE} --detach --name wrong {options}")).ok();
        site.await_output("service ps --no-trunc wrong", reason);
        site.line("service rm wrong").ok();
    };
    let before = site.state_of_swarm();
    is_refused("--secret source=db,target=db-", "Docker does not accept the name 'db-'");
    is_refused(
        "--secret source=db,target=driven --take-over",
        &format!("the driver {} provides the value", driver.name),
    );
    assert_eq!(site.state_of_swarm(), before);

    // A name that is taken concerns only that secret, and is not blamed on a later change.
    let id = site.line("secret inspect db").json()[0]["ID"].as_str().unwrap().to_owned();
    let advice = format!("--secret-rm {id} sync");
    site.line(&format!("{CREATE} --name sync --secret db --secret free")).refused(1, &[&advice]);
    assert_eq!(site.stored(), ["db", "driven", "free"]);
    site.feed("secret rotate free - --yes", "rotated").ok();
    site.line(&format!("service update --secret-rm free {advice}")).ok();
    site.line("service update --secret-add source=db,target=driven sync").refused(1, &["the driver"]);
    assert_eq!(site.swarm.held(), ["theirs"]);

    site.line("service update --secret-rm db --secret-add db --take-over sync").ok();
    assert_eq!(site.swarm.held(), ["ours"]);
    // The option does not extend to a name that is added later.
    std::fs::write(site.path("value"), "theirs").unwrap();
    site.docker(&format!("secret create later {}", site.path("value")));
    site.line("service update --secret-add source=free,target=later sync").refused(1, &["already exists"]);
    site.line("service update --secret-rm free sync").ok();
    site.docker("secret rm later");
    is_refused("--secret db --take-over", "db is synced by service sync");
    assert_eq!(site.stored(), ["db", "db_v2", "driven", "free", "free_v2"]);

    let bundle = site.path("olga.pem");
    site.line(&format!("operator add olga --role operator --out {bundle}")).ok();
    for change in [&format!("{CREATE} --name hers --secret free"), "service update --secret-add free sync"] {
        site.line(&format!("--host wardroom://{} --bundle {bundle} {change}", site.daemon.address))
            .refused(4, &["a service of the swarm executor"]);
    }

    site.line("service update --secret-add free sync").ok();
    let before = site.state_of_swarm();
    site.line("service update --secret-rm free sync").ok();
    site.await_sync("");
    site.line("secret write-off db --yes").refused(3, &["while it is synced"]);
    assert!(site.line("secret write-off free --yes").ok().contains("the Docker Swarm"));
    site.line("service rm sync").ok();
    site.await_output("status", "db is no longer synced, but Swarm service web still uses it");
    site.line("secret rm db").refused(7, &["Docker Swarm service web was last reported", "write-off db"]);
    // Nobody is left to remove the value, and the revoke says so.
    site.line("secret revoke db --yes").refused(1, &["the Docker Swarm", "service web"]);
    assert_eq!(site.state_of_swarm(), before);

    site.docker("swarm leave --force");
    is_refused("--take-over", "is not a manager of a Docker Swarm");
    assert_eq!(site.docker("info --format {{.Swarm.LocalNodeState}}"), "inactive");
}

#[test]
fn a_restored_cluster_syncs_its_template_once_the_old_one_is_gone() {
    let Some(mut site) = Site::or_skip("a restored cluster and its Docker Swarm") else { return };
    site.feed("secret create db -", "one").ok();
    site.feed("config create --template-driver golang url -", "pg://{{secret \"db\"}}@db").ok();
    site.line(&format!("{CREATE} --name sync --secret db --config url")).ok();
    let shape = "--name web --stop-signal SIGKILL --update-monitor 1s --config source=url,target=/run/secrets/pw";
    site.docker(&format!("service create -d --no-resolve-image {shape} wardroom-test sleep 100000"));
    site.await_held(&["pg://one@db"]);
    let backup = site.path("backup.age");
    site.line(&format!("backup create -r {RECIPIENT} {backup}")).ok();
    site.feed("secret rotate db - --yes", "two").ok();
    assert_eq!(site.swarm.held(), ["pg://two@db"]);

    site.daemon.stop();
    site.daemon = Daemon::with_engine(&binary(), site.dir.path(), "m2", site.swarm.engine.socket());
    let before = site.state_of_swarm();
    site.feed(&format!("backup restore -i - --listen-addr {} {backup}", site.daemon.address), IDENTITY).ok();
    site.await_output("service ps --no-trunc sync", "a restored cluster does not change a Docker Swarm");
    assert_eq!(site.state_of_swarm(), before);
    site.line("swarm update --old-cluster-gone").ok();
    site.await_held(&["pg://one@db"]);
}

#[test]
fn a_take_over_keeps_a_value_that_has_changed_since_its_import() {
    let Some(site) = Site::or_skip("a take-over after an old import") else { return };
    site.swarm.run(&split_args("secret create db --generate 20")).ok();
    site.swarm.service("web", "1", IDLE);
    let run = |line: &str| {
        CommandOutput::from(
            site.daemon.command(&split_args(line)).env("XDG_CONFIG_HOME", site.dir.path()).output().unwrap(),
        )
        .ok()
    };
    run(&format!("context create swarm --host {}", site.swarm.host()));
    let import = || run("context import swarm --read-values --image wardroom-test");
    import();
    site.swarm.run(&split_args("secret rotate db --generate 20 --erase-old --yes")).ok();
    let held = site.swarm.held();

    site.line(&format!("{CREATE} --name sync --secret db --take-over"))
        .refused(1, &["is not the one that was imported"]);
    assert!(import().contains("update"));
    site.await_sync("");
    assert!(import().contains("leave"));
    assert_eq!(site.swarm.held(), held);
    assert_eq!(site.line("run --env DB=db -- printenv DB").ok().trim(), held[0]);
}
