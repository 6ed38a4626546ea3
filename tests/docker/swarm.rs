//! Checks that secrets of a real Docker Swarm are rotated and rolled back as a whole, even if the rotating command is
//! killed.

use std::path::Path;
use std::process::{Command, Stdio};

use harness::engine::busybox_image_with;
use harness::netns::Namespaces;
use harness::own_engine::{OwnEngine, own_engine_or_skip};
use harness::process::{CommandOutput, Demo};
use harness::skip;
use harness::until::{exit_of, until};
use serde_json::Value;
use tempfile::TempDir;

use crate::binary;

pub(crate) const IMAGE: &str = "wardroom-test";

/// A swarm of one engine, which has the image. The fields are dropped in this order.
pub(crate) struct Swarm {
    pub engine: OwnEngine,
    _network: Namespaces,
    _dir: TempDir,
}

impl Swarm {
    pub(crate) fn or_skip(test: &str) -> Option<Self> {
        if !own_engine_or_skip(test) {
            return None;
        }
        Self::start().map_err(|lacked| skip::skipped(test, "docker", &lacked)).ok()
    }

    /// Returns what is lacking if it fails.
    fn start() -> Result<Self, String> {
        let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
        let network = Namespaces::new(1);
        let mut engine = OwnEngine::start(dir.path().to_owned(), network.host(0).clone());
        engine.answers().map_err(|error| format!("a Docker Engine that starts ({error})"))?;
        if !busybox_image_with(engine.client(), IMAGE, |_| {}) {
            return Err("a static busybox".to_owned());
        }
        engine.enter_swarm("init", &[]);
        Ok(Self { engine, _network: network, _dir: dir })
    }

    pub(crate) fn host(&self) -> String {
        format!("docker://{}", self.engine.socket().display())
    }

    pub(crate) fn docker(&self, arguments: &[&str]) -> CommandOutput {
        self.engine.client().args(arguments).output().unwrap().into()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command.args(["--host", &self.host()]).args(arguments);
        command.env_remove("WARDROOM_HOST").env("NO_COLOR", "1").stdin(Stdio::null());
        command
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> CommandOutput {
        self.command(arguments).output().unwrap().into()
    }

    /// The phase of the newest rotation, and whether it is paused.
    pub(crate) fn rotation(&self) -> (String, bool) {
        let last = self.run(&["rotation", "ls", "--format", "json"]).json();
        let phase = last[0]["phase"].as_str().unwrap_or_default().to_owned();
        (phase, last[0]["paused"] == true)
    }

    /// Creates a service that has the secret `db` as the file `pw`.
    pub(crate) fn service(&self, name: &str, replicas: &str, script: &str) {
        let options = ["service", "create", "-d", "-q", "--no-resolve-image", "--stop-signal", "SIGKILL"];
        let shape = ["--name", name, "--replicas", replicas, "--update-monitor", "1s"];
        let secret = ["--secret", "source=db,target=pw,mode=0400", IMAGE, "sh", "-c", script];
        self.docker(&[&options[..], &shape, &secret].concat()).ok();
    }

    /// Deploys a program that fails, and waits until Docker has paused that.
    pub(crate) fn pause_deployment(&self, service: &str) {
        let broken = ["--update-order", "start-first", "--args", "sh -c false", "--health-cmd", "false", service];
        self.docker(&[&["service", "update", "-d", "--no-resolve-image"], &broken[..]].concat()).ok();
        let state = || self.docker(&["service", "inspect", "--format", "{{json .UpdateStatus}}", service]).out;
        until("the deployment is paused", || state().contains(r#""paused""#).then_some(()));
    }

    /// Changes with every write to the service.
    pub(crate) fn version_of(&self, service: &str) -> String {
        self.docker(&["service", "inspect", "--format", "{{.Version.Index}}", service]).ok()
    }

    /// The secret's value in each container of both services.
    pub(crate) fn held(&self) -> Vec<String> {
        let ids = ["web", "api"].map(|name| {
            let filter = format!("label=com.docker.swarm.service.name={name}");
            self.docker(&["ps", "-q", "--filter", &filter]).ok()
        });
        let read = |id: &str| self.docker(&["exec", id, "cat", "/run/secrets/pw"]).out;
        // A container that is about to end returns no value.
        let held = ids.concat();
        let held = held.split_whitespace().map(read);
        held.filter(|value| !value.is_empty()).collect()
    }
}

pub(crate) fn file(dir: &Path, value: &str) -> String {
    let path = dir.join(value);
    std::fs::write(&path, value).unwrap();
    path.display().to_string()
}

#[test]
fn a_rotation_in_a_docker_swarm_changes_all_services_or_none() {
    let Some(swarm) = Swarm::or_skip("a Docker Swarm that rotates") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    swarm.docker(&["secret", "create", "db", &file(dir.path(), "one")]).ok();
    let picky = "case $(cat /run/secrets/pw) in bad) exit 3;; esac; exec sleep 100000";
    let needy = "test -s /run/secrets/pw && exec sleep 100000";
    for (name, replicas, script) in [("web", "2", picky), ("api", "1", needy)] {
        swarm.service(name, replicas, script);
    }
    until("every task runs", || (swarm.held() == ["one"; 3]).then_some(()));

    let plan = swarm.run(&["secret", "rotate", "db", &file(dir.path(), "two"), "--plan"]).ok();
    assert!(plan.contains("service web") && plan.contains("no health check"), "{plan}");
    let downtime = plan.lines().find(|line| line.contains("is down while")).unwrap();
    assert!(downtime.contains("api") && !downtime.contains("web"), "{plan}");
    let rotated = swarm.run(&["secret", "rotate", "db", &file(dir.path(), "two"), "--yes"]).ok();
    assert!(rotated.contains("version 2 is current (db_v2), present in 3 tasks"), "{rotated}");
    assert_eq!(swarm.held(), ["two"; 3]);

    // One service fails with the new value, so both return to the old one.
    swarm
        .run(&["secret", "rotate", "db", &file(dir.path(), "bad"), "--yes"])
        .refused(1, &["the tasks of web fail with this version", "non-zero exit (3)"]);
    assert_eq!(swarm.held(), ["two"; 3]);
    let previous = swarm.docker(&["service", "inspect", "web", "api", "--format", "{{json .PreviousSpec}}"]).ok();
    assert!(!previous.contains("db_v3"), "a rollback of a service would restore the bad value: {previous}");

    // Kills the command during a rotation. The first rotation is then resumed, the second one cancelled.
    for (action, phase, value) in [("resume", "done", "three"), ("cancel", "rolled back", "three")] {
        let new = if action == "resume" { "three" } else { "four" };
        let path = file(dir.path(), new);
        let mut killed =
            swarm.command(&["secret", "rotate", "db", &path, "--yes"]).stdout(Stdio::null()).spawn().unwrap();
        until("the rotation has begun", || (swarm.rotation().0 == "rolling").then_some(()));
        killed.kill().unwrap();
        killed.wait().unwrap();
        assert_eq!(swarm.rotation(), ("rolling".to_owned(), false), "its program may still run");
        // Both commands wait until it is certain that no other program runs the rotation, or take it over.
        swarm.run(&["rotation", action, "db"]).ok();
        assert_eq!(swarm.rotation().0, phase);
        assert_eq!(swarm.held(), [value; 3]);
    }

    // Docker's client puts one service back to an old version, as `stack deploy` does. The next rotation updates that
    // service, too.
    let back = ["--secret-rm", "db_v4", "--secret-add", "source=db_v2,target=pw,mode=0400"];
    swarm.docker(&[&["service", "update", "-d", "-q", "--no-resolve-image"], &back[..], &["api"]].concat()).ok();
    until("a container has the old version", || swarm.held().contains(&"two".to_owned()).then_some(()));
    swarm.run(&["secret", "rotate", "db", &file(dir.path(), "five"), "--yes"]).ok();
    assert_eq!(swarm.held(), ["five"; 3]);
    swarm.run(&["secret", "create", "db", &file(dir.path(), "six")]).refused(7, &["secret db already exists"]);
    swarm.run(&["secret", "rm", "db"]).refused(7, &["secret 'db' is in use by the following services"]);

    // Revoking an old version does not affect the tasks, which use the current one.
    swarm.run(&["secret", "revoke", "db@2", "--yes"]).ok();
    assert_eq!(swarm.held(), ["five"; 3]);
    let back_by_itself = ["--update-failure-action", "rollback", "api"];
    swarm.docker(&[&["service", "update", "-d", "-q", "--no-resolve-image"], &back_by_itself[..]].concat()).ok();
    let revoked = swarm.run(&["secret", "revoke", "db", "--yes"]).ok();
    assert!(revoked.contains("no container has it"), "{revoked}");
    // The program fails without its secret. Docker's automatic rollback must not restore the secret.
    until("several tasks have failed", || {
        let tasks = swarm.docker(&["service", "ps", "api", "--format", "{{.CurrentState}}"]).out;
        (tasks.matches("Failed").count() > 2).then_some(())
    });
    assert_eq!(swarm.held(), [""; 0], "Docker has restored the secret");
    let mode =
        swarm.docker(&["service", "inspect", "api", "--format", "{{json .Spec.TaskTemplate.ContainerSpec.Secrets}}"]);
    assert!(matches!(serde_json::from_str(&mode.out).unwrap(), Value::Null | Value::Array(_)));
    swarm
        .run(&["secret", "create", "new", "--generate", "8", "--max-age", "9d"])
        .refused(7, &["a Docker Swarm has no schedules", "wardroom help sync"]);
    for line in ["alert ls", "team ls", "backup create -", "run --secret db true", "service create --name a -- true"] {
        swarm.run(&line.split(' ').collect::<Vec<_>>()).refused(7, &["a wardroom cluster does, and can sync"]);
    }
}

#[test]
fn a_rotation_waits_for_a_paused_deployment() {
    let Some(swarm) = Swarm::or_skip("a paused deployment in a Docker Swarm") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    swarm.docker(&["secret", "create", "db", &file(dir.path(), "one")]).ok();
    for name in ["web", "api"] {
        swarm.service(name, "1", "exec sleep 100000");
    }
    until("every task runs", || (swarm.held() == ["one"; 2]).then_some(()));
    swarm.pause_deployment("web");
    let before = swarm.version_of("web");

    let rotate = ["secret", "rotate", "db", &file(dir.path(), "two")];
    let plan = swarm.run(&[&rotate[..], &["--plan"]].concat()).ok();
    assert!(plan.contains("waits for web, which has a paused deployment"), "{plan}");
    let start = |line: &[&str]| swarm.command(line).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let mut rotation = start(&[&rotate[..], &["--yes"]].concat());
    until("only api has the new value", || (swarm.held() == ["one", "two"]).then_some(()));
    until("the rotation names the service", || {
        swarm.run(&["rotation", "ls", "--format", "json"]).ok().contains("web has a paused deployment").then_some(())
    });
    assert_eq!(swarm.version_of("web"), before, "wardroom has written to the service");

    swarm.docker(&["service", "rollback", "-d", "web"]).ok();
    assert!(exit_of(&mut rotation).success());
    assert_eq!(swarm.held(), ["two"; 2]);

    // A revoke does not wait.
    swarm.pause_deployment("web");
    let mut rotation = start(&["secret", "rotate", "db", "--generate", "8", "--yes"]);
    until("the rotation has begun", || (swarm.rotation().0 == "rolling").then_some(()));
    swarm.run(&["secret", "revoke", "db", "--yes", "--detach"]).ok();
    assert!(!exit_of(&mut rotation).success());
    let specs = swarm.docker(&["service", "inspect", "web", "api"]).ok();
    assert!(!specs.contains("SecretName"), "{specs}");
}

#[test]
fn no_untested_value_stays_after_a_deployment_or_a_removal() {
    let Some(swarm) = Swarm::or_skip("a Docker Swarm whose services change during a rotation") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let docker = |line: &str| swarm.docker(&line.split(' ').collect::<Vec<_>>()).ok();
    let script = "case $(cat /run/secrets/pw) in bad) sleep 2; exit 3;; esac; exec sleep 100000";
    let create = || {
        swarm.service("web", "1", script);
        docker("service update -d --no-resolve-image --update-monitor 5s --update-failure-action rollback web");
    };
    let begin_rotation = |value: &str, name: &str| {
        until("the task runs", || (swarm.held() == ["one"]).then_some(()));
        let mut command = swarm.command(&["secret", "rotate", "db", &file(dir.path(), value), "--erase-old", "--yes"]);
        let rotation = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        until("the spec has the version", || docker("service inspect web").contains(name).then_some(()));
        rotation
    };
    docker(&format!("secret create db {}", file(dir.path(), "one")));
    create();

    // Docker rolls the broken deployment back to the rotation's spec.
    let mut rotation = begin_rotation("bad", "db_v2");
    let broken = ["service", "update", "-d", "--no-resolve-image", "--args", "false", "web"];
    until("the deployment is accepted", || (swarm.docker(&broken).code == 0).then_some(()));
    assert_eq!(exit_of(&mut rotation).code(), Some(1));
    assert_eq!((swarm.rotation().0.as_str(), swarm.held()), ("rolled back", vec!["one".to_owned()]));

    let mut rotation = begin_rotation("two", "db_v3");
    docker("service rm web");
    until("the rotation waits", || swarm.run(&["rotation", "ls"]).ok().contains("web has no task").then_some(()));
    assert!(swarm.docker(&["secret", "inspect", "db", "db_v3"]).code == 0 && swarm.rotation().0 == "rolling");
    create();
    assert!(exit_of(&mut rotation).success());
    assert_eq!(swarm.held(), ["two"]);

    docker("service scale -d web=0");
    let erase = ["secret", "rotate", "db", &file(dir.path(), "bad"), "--erase-old", "--yes"];
    let mut rotation = swarm.command(&erase).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    until("the rotation waits", || swarm.run(&["rotation", "ls"]).ok().contains("web has no task").then_some(()));
    swarm.run(&["secret", "prune", "db", "--yes"]).ok();
    docker("service scale -d web=1");
    assert_eq!((exit_of(&mut rotation).code(), swarm.held()), (Some(1), vec!["two".to_owned()]));
    docker("secret inspect db");
}

const STACK: &str = r#"
version: "3.8"
services:
  web:
    image: wardroom-test
    command: [sleep, "100000"]
    secrets: [{source: page, target: pw}]
    configs: [{source: page, target: /page}]
    stop_signal: SIGKILL
    deploy: {placement: {preferences: [{spread: node.labels.zone}]}, update_config: {monitor: 1s}}
secrets:
  page: {file: page}
configs:
  page: {file: page}
"#;

#[test]
fn a_stack_gets_changed_secrets_which_can_be_moved_to_wardroom() {
    let Some(swarm) = Swarm::or_skip("a stack of a Docker Swarm") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let page = dir.path().join("page");
    let stack = dir.path().join("app.yml");
    std::fs::write(&stack, STACK).unwrap();
    let deploy = |more: &[&str]| {
        let stack = stack.display().to_string();
        let output = swarm.run(&[&["stack", "deploy", "--resolve-image", "never", "-c", &stack, "app"], more].concat());
        assert_eq!(output.code, 0, "{}{}", output.out, output.err);
        output
    };
    let read = || {
        let id = swarm.docker(&["ps", "-q", "--filter", "label=com.docker.swarm.service.name=app_web"]).out;
        swarm.docker(&["exec", id.trim(), "cat", "/run/secrets/pw", "/page"]).out
    };
    for value in ["one", "two"] {
        std::fs::write(&page, value).unwrap();
        deploy(&[]);
        until("the container has the value", || (read() == value.repeat(2)).then_some(()));
    }
    assert!(deploy(&["--plan"]).out.contains("the value has not changed"));
    let names = swarm.docker(&["secret", "ls", "--format", "{{.Name}}"]).ok();
    assert_eq!(names.lines().collect::<Vec<_>>(), ["app_page", "app_page_v2"]);
    let audit = swarm.run(&["audit", "ls"]);
    assert!(audit.out.contains("stack.deploy") && audit.err.contains("chain: unbroken"), "{}", audit.err);

    // The same file does not undo a rotation, whether Docker still has the file's value or not.
    let file = page.display().to_string();
    swarm.run(&["secret", "rotate", "app_page", "--generate", "8", "--yes"]).ok();
    let rotated = read();
    assert!(rotated.len() == 11 && rotated.ends_with("two"), "{rotated}");
    let output = deploy(&[]).err;
    assert!(output.contains("the file still has the value of version 2, which has since been replaced"), "{output}");
    assert_eq!(read(), rotated);
    swarm.docker(&["secret", "rm", "app_page_v2"]).ok();
    swarm
        .run(&["stack", "deploy", "--resolve-image=never", "-c", &stack.display().to_string(), "app"])
        .refused(7, &["the deleted version 2"]);
    assert_eq!(read(), rotated);
    swarm.run(&["secret", "rotate", "app_page", &file, "--yes"]).ok();
    assert_eq!(read(), "twotwo");

    std::fs::write(&page, "three").unwrap();
    swarm.run(&["config", "rotate", "app_page", &page.display().to_string(), "--yes"]).ok();
    assert_eq!(read(), "twothree");

    let demo = Demo::empty(&binary());
    let there = |arguments: &[&str]| -> CommandOutput {
        let mut command = demo.command(arguments);
        command.env("XDG_CONFIG_HOME", dir.path()).output().unwrap().into()
    };
    let mut context = Command::new(binary());
    context.args(["context", "create", "swarm", "--host", &swarm.host()]);
    CommandOutput::from(context.env("XDG_CONFIG_HOME", dir.path()).output().unwrap()).ok();
    let plan = there(&["context", "import", "swarm", "--plan"]).ok();
    assert!(plan.contains("has no known value"), "{plan}");
    there(&["context", "import", "swarm", "--read-values", "--image", IMAGE]).ok();
    let read = demo.run(&["run", "--secret", "app_page", "--", "sh", "-c", "cat $WARDROOM_SECRETS_DIR/app_page"]);
    assert_eq!(read.ok(), "two");
    assert!(
        swarm.docker(&["service", "ls", "--format", "{{.Name}}"]).ok() == "app_web\n",
        "the reading service was not removed"
    );
    let output = swarm.run(&["stack", "rm", "app"]).ok();
    assert!(output.ends_with("Removing network app_default\n"), "{output}");
    let networks = || swarm.docker(&["network", "ls", "--format", "{{.Name}}"]).ok();
    until("the engine has removed the network", || (!networks().contains("app_default")).then_some(()));
}

#[test]
fn containers_with_a_revoked_secret_are_listed_until_they_stop() {
    let Some(swarm) = Swarm::or_skip("a revoked secret of a Docker Swarm") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    swarm.docker(&["secret", "create", "leak", &file(dir.path(), "value")]).ok();
    let options = ["service", "create", "-d", "-q", "--no-resolve-image", "--stop-signal", "SIGKILL"];
    let shape = ["--name", "needy", "--replicas", "2", "--secret", "leak", "--restart-delay", "1s"];
    let health = ["--health-cmd", "test -s /run/secrets/leak", "--health-interval", "1s", "--health-retries", "1"];
    // Without a delay, Docker may replace the second task before it notices that the first one has failed.
    let rest = ["--update-delay", "5m", IMAGE, "sleep", "100000"];
    swarm.docker(&[&options[..], &shape, &health, &rest].concat()).ok();
    let running = || swarm.docker(&["service", "ls", "--format", "{{.Replicas}}"]).ok();
    until("both tasks are healthy", || running().starts_with("2/2").then_some(()));

    swarm.run(&["secret", "revoke", "leak", "--yes", "--detach"]).ok();
    // The new task is not healthy without the secret, so Docker does not replace the other one.
    let reason = "to stop it, run `docker service scale needy=0`";
    until("the reason is known", || {
        let holders = swarm.run(&["secret", "holders", "leak"]).ok();
        (holders.contains("erasure not confirmed") && holders.contains(reason)).then_some(())
    });
    let is_reported = || swarm.run(&["status"]).out.contains("the erasure of leak is not confirmed");
    assert!(is_reported());
    swarm.run(&["secret", "rm", "leak"]).refused(7, &["containers still have secret 'leak'", "service scale needy=0"]);
    swarm.docker(&["secret", "rm", swarm.docker(&["secret", "ls", "-q"]).ok().trim()]).ok();
    assert!(is_reported(), "Docker has removed the secret, but not the file in the container");
    swarm.docker(&["service", "scale", "-d", "needy=0"]).ok();
    until("the secret is gone", || (!is_reported()).then_some(()));
    assert_eq!(swarm.run(&["secret", "ls", "--format", "json"]).json(), serde_json::json!([]));

    let node = swarm.docker(&["node", "ls", "-q"]).ok();
    for flag in ["--plan", "--yes"] {
        swarm.run(&["node", "demote", node.trim(), flag]).refused(2, &["is the last manager"]);
        swarm.run(&["node", "rm", node.trim(), flag]).refused(2, &["demote it first"]);
    }
}

/// A login takes much longer than a request, so all requests of a command share one.
#[test]
fn a_command_logs_in_once_over_ssh() {
    let Some(swarm) = Swarm::or_skip("a Docker Swarm over ssh") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let ssh = dir.path().join("ssh");
    let logins = dir.path().join("logins");
    let dial = format!("docker --host unix://{} system dial-stdio", swarm.engine.socket().display());
    let script = format!("#!/bin/sh\necho \"$@\" >> {}\nexec {dial}\n", logins.display());
    harness::executable::write(&ssh, script);
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap());
    let mut command = Command::new(binary());
    command.args(["--host", "ssh://ops@manager", "node", "ls"]).env("PATH", path).env_remove("WARDROOM_HOST");
    assert!(CommandOutput::from(command.output().unwrap()).ok().contains("Leader"));
    let logins = std::fs::read_to_string(logins).unwrap();
    assert!(logins.lines().count() == 1 && logins.contains("ssh://ops@manager"), "{logins}");
}

#[test]
fn a_placeholder_replaces_a_value_in_a_docker_swarm_only_once_it_is_allowed() {
    let Some(swarm) = Swarm::or_skip("a placeholder in a Docker Swarm") else {
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    swarm.docker(&["secret", "create", "db", &file(dir.path(), "one")]).ok();
    let rotate = ["secret", "rotate", "db", &file(dir.path(), "vault:db#password"), "--yes"];
    swarm.run(&rotate).refused(7, &["--label-add wardroom.allow-placeholder=v1 db`"]);
    swarm.run(&["secret", "update", "--label-add", "wardroom.allow-placeholder=v1", "db"]).ok();
    swarm.run(&rotate).refused(0, &["a reference to Vault"]);
}
