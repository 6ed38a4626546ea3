//! Checks that secrets of a real Docker Swarm are rotated and rolled back as a whole, even if the rotating command is
//! killed.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use harness::engine::SWARM;
use harness::process::{CommandOutput, Demo};
use harness::until::until;
use serde_json::Value;

use crate::binary;

/// The engine that Docker's client uses: that of `DOCKER_HOST`, or of the default socket.
fn host() -> String {
    let socket = std::env::var("DOCKER_HOST").unwrap_or_else(|_| "unix:///var/run/docker.sock".to_owned());
    socket.replacen("unix://", "docker://", 1)
}

fn docker(arguments: &[&str]) -> CommandOutput {
    Command::new("docker").args(arguments).stdin(Stdio::null()).output().unwrap().into()
}

/// A swarm of one engine. The engine leaves it on drop, so also after a failed test.
struct Swarm;

impl Swarm {
    fn or_skip(test: &str) -> Option<(Self, &'static str)> {
        let image = harness::engine::image_or_skip(test)?;
        let state = docker(&["info", "--format", "{{.Swarm.LocalNodeState}}"]).ok();
        assert_eq!(state.trim(), "inactive", "the engine is already in another swarm");
        docker(&["swarm", "init", "--advertise-addr", "127.0.0.1"]).ok();
        Some((Self, image))
    }

    fn command(arguments: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command.args(["--host", &host()]).args(arguments);
        command.env_remove("WARDROOM_HOST").env("NO_COLOR", "1").stdin(Stdio::null());
        command
    }

    fn run(arguments: &[&str]) -> CommandOutput {
        Self::command(arguments).output().unwrap().into()
    }

    /// The phase of the newest rotation, and whether it is paused.
    fn rotation() -> (String, bool) {
        let last = Self::run(&["rotation", "ls", "--format", "json"]).json();
        let phase = last[0]["phase"].as_str().unwrap_or_default().to_owned();
        (phase, last[0]["paused"] == true)
    }
}

impl Drop for Swarm {
    fn drop(&mut self) {
        let services = docker(&["service", "ls", "-q"]).out;
        let services: Vec<&str> = services.split_whitespace().collect();
        if !services.is_empty() {
            docker(&[&["service", "rm"], &services[..]].concat());
        }
        docker(&["swarm", "leave", "--force"]);
    }
}

fn service(image: &str, name: &str, replicas: &str, script: &str) {
    let options = ["service", "create", "-d", "-q", "--no-resolve-image", "--stop-signal", "SIGKILL"];
    let shape = ["--name", name, "--replicas", replicas, "--update-monitor", "1s"];
    let secret = ["--secret", "source=db,target=pw,mode=0400", image, "sh", "-c", script];
    docker(&[&options[..], &shape, &secret].concat()).ok();
}

fn file(folder: &Path, value: &str) -> String {
    let path = folder.join(value);
    std::fs::write(&path, value).unwrap();
    path.display().to_string()
}

/// The secret's value in each container of both services.
fn held() -> Vec<String> {
    let ids = ["web", "api"].map(|name| {
        let filter = format!("label=com.docker.swarm.service.name={name}");
        docker(&["ps", "-q", "--filter", &filter]).ok()
    });
    let read = |id: &str| docker(&["exec", id, "cat", "/run/secrets/pw"]).out;
    // A container that is about to end returns no value.
    let held = ids.concat();
    let held = held.split_whitespace().map(read);
    held.filter(|value| !value.is_empty()).collect()
}

#[test]
fn a_rotation_in_a_docker_swarm_changes_all_services_or_none() {
    let _turn = SWARM.write();
    let Some((_swarm, image)) = Swarm::or_skip("a Docker Swarm that rotates") else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    docker(&["secret", "create", "db", &file(folder.path(), "one")]).ok();
    let picky = "case $(cat /run/secrets/pw) in bad) exit 3;; esac; exec sleep 100000";
    let needy = "test -s /run/secrets/pw && exec sleep 100000";
    for (name, replicas, script) in [("web", "2", picky), ("api", "1", needy)] {
        service(image, name, replicas, script);
    }
    until("every task runs", || (held() == ["one"; 3]).then_some(()));

    let plan = Swarm::run(&["secret", "rotate", "db", &file(folder.path(), "two"), "--plan"]).ok();
    assert!(plan.contains("service web") && plan.contains("no health check"), "{plan}");
    let rotated = Swarm::run(&["secret", "rotate", "db", &file(folder.path(), "two"), "--yes"]).ok();
    assert!(rotated.contains("version 2 is current (db_v2), there in 3 tasks"), "{rotated}");
    assert_eq!(held(), ["two"; 3]);

    // One service fails with the new value, so both return to the old one.
    Swarm::run(&["secret", "rotate", "db", &file(folder.path(), "bad"), "--yes"])
        .refused(1, &["the tasks of web fail with this version", "non-zero exit (3)"]);
    assert_eq!(held(), ["two"; 3]);

    // Kills the command during a rotation. The first rotation is then resumed, the second one cancelled.
    for (action, phase, value) in [("resume", "done", "three"), ("cancel", "rolled back", "three")] {
        let new = if action == "resume" { "three" } else { "four" };
        let path = file(folder.path(), new);
        let mut killed =
            Swarm::command(&["secret", "rotate", "db", &path, "--yes"]).stdout(Stdio::null()).spawn().unwrap();
        until("the rotation has begun", || (Swarm::rotation().0 == "rolling").then_some(()));
        killed.kill().unwrap();
        killed.wait().unwrap();
        assert_eq!(Swarm::rotation(), ("rolling".to_owned(), false), "its program may still run");
        // Both commands wait until it is certain that no other program runs the rotation, or take it over.
        Swarm::run(&["rotation", action, "db"]).ok();
        assert_eq!(Swarm::rotation().0, phase);
        assert_eq!(held(), [value; 3]);
    }

    // Docker's client puts one service back to an old version, as `stack deploy` does. The next rotation updates that
    // service, too.
    let back = ["--secret-rm", "db_v4", "--secret-add", "source=db_v2,target=pw,mode=0400"];
    docker(&[&["service", "update", "-d", "-q", "--no-resolve-image"], &back[..], &["api"]].concat()).ok();
    until("a container has the old version", || held().contains(&"two".to_owned()).then_some(()));
    Swarm::run(&["secret", "rotate", "db", &file(folder.path(), "five"), "--yes"]).ok();
    assert_eq!(held(), ["five"; 3]);
    Swarm::run(&["secret", "create", "db", &file(folder.path(), "six")]).refused(7, &["secret db already exists"]);
    Swarm::run(&["secret", "rm", "db"]).refused(7, &["secret 'db' is in use by the following services"]);

    // Revoking an old version does not affect the tasks, which use the current one.
    Swarm::run(&["secret", "revoke", "db@2", "--yes"]).ok();
    assert_eq!(held(), ["five"; 3]);
    let back_by_itself = ["--update-failure-action", "rollback", "api"];
    docker(&[&["service", "update", "-d", "-q", "--no-resolve-image"], &back_by_itself[..]].concat()).ok();
    let revoked = Swarm::run(&["secret", "revoke", "db", "--yes"]).ok();
    assert!(revoked.contains("no container has it"), "{revoked}");
    // The program fails without its secret. Docker's automatic rollback must not restore the secret.
    until("several tasks have failed", || {
        let tasks = docker(&["service", "ps", "api", "--format", "{{.CurrentState}}"]).out;
        (tasks.matches("Failed").count() > 2).then_some(())
    });
    assert_eq!(held(), [""; 0], "Docker has restored the secret");
    let mode = docker(&["service", "inspect", "api", "--format", "{{json .Spec.TaskTemplate.ContainerSpec.Secrets}}"]);
    assert!(matches!(serde_json::from_str(&mode.out).unwrap(), Value::Null | Value::Array(_)));
    Swarm::run(&["secret", "create", "new", "--generate", "8", "--max-age", "9d"])
        .refused(7, &["a Docker Swarm has no schedules"]);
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
    let _turn = SWARM.write();
    let Some((_swarm, image)) = Swarm::or_skip("a stack of a Docker Swarm") else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let (page, stack) = (folder.path().join("page"), folder.path().join("app.yml"));
    std::fs::write(&stack, STACK).unwrap();
    let deploy = |more: &[&str]| {
        let stack = stack.display().to_string();
        let said = Swarm::run(&[&["stack", "deploy", "--resolve-image", "never", "-c", &stack, "app"], more].concat());
        assert_eq!(said.code, 0, "{}{}", said.out, said.err);
        said
    };
    let read = || {
        let id = docker(&["ps", "-q", "--filter", "label=com.docker.swarm.service.name=app_web"]).out;
        docker(&["exec", id.trim(), "cat", "/run/secrets/pw", "/page"]).out
    };
    for value in ["one", "two"] {
        std::fs::write(&page, value).unwrap();
        deploy(&[]);
        until("the container has the value", || (read() == value.repeat(2)).then_some(()));
    }
    assert!(deploy(&["--plan"]).out.contains("the value has not changed"));
    let names = docker(&["secret", "ls", "--format", "{{.Name}}"]).ok();
    assert_eq!(names.lines().collect::<Vec<_>>(), ["app_page", "app_page_v2"]);
    let audit = Swarm::run(&["audit", "ls"]);
    assert!(audit.out.contains("stack.deploy") && audit.err.contains("chain: unbroken"), "{}", audit.err);

    // The same file does not undo a rotation, whether Docker still has the file's value or not.
    let file = page.display().to_string();
    Swarm::run(&["secret", "rotate", "app_page", "--generate", "8", "--yes"]).ok();
    let rotated = read();
    assert!(rotated.len() == 11 && rotated.ends_with("two"), "{rotated}");
    let said = deploy(&[]).err;
    assert!(said.contains("the file still has the value of version 2, which was replaced since"), "{said}");
    assert_eq!(read(), rotated);
    docker(&["secret", "rm", "app_page_v2"]).ok();
    let said = deploy(&[]).err;
    assert!(said.contains("version 2, which had the file's value, was deleted"), "{said}");
    assert_eq!(read(), rotated);
    Swarm::run(&["secret", "rotate", "app_page", &file, "--yes"]).ok();
    assert_eq!(read(), "twotwo");

    std::fs::write(&page, "three").unwrap();
    Swarm::run(&["config", "rotate", "app_page", &page.display().to_string(), "--yes"]).ok();
    assert_eq!(read(), "twothree");

    let demo = Demo::empty(&binary());
    let there = |arguments: &[&str]| -> CommandOutput {
        let mut command = demo.command(arguments);
        command.env("XDG_CONFIG_HOME", folder.path()).output().unwrap().into()
    };
    let mut context = Command::new(binary());
    context.args(["context", "create", "swarm", "--host", &host()]);
    CommandOutput::from(context.env("XDG_CONFIG_HOME", folder.path()).output().unwrap()).ok();
    let plan = there(&["context", "import", "swarm", "--plan"]).ok();
    assert!(plan.contains("has no known value"), "{plan}");
    there(&["context", "import", "swarm", "--read-values", "--image", image]).ok();
    let read = demo.run(&["run", "--secret", "app_page", "--", "sh", "-c", "cat $WARDROOM_SECRETS_DIR/app_page"]);
    assert_eq!(read.ok(), "two");
    assert!(
        docker(&["service", "ls", "--format", "{{.Name}}"]).ok() == "app_web\n",
        "the reading service was not removed"
    );
    let said = Swarm::run(&["stack", "rm", "app"]).ok();
    assert!(said.ends_with("Removing network app_default\n"), "{said}");
    let networks = || docker(&["network", "ls", "--format", "{{.Name}}"]).ok();
    until("the engine has removed the network", || (!networks().contains("app_default")).then_some(()));
}

#[test]
fn containers_with_a_revoked_secret_are_listed_until_they_stop() {
    let _turn = SWARM.write();
    let Some((_swarm, image)) = Swarm::or_skip("a revoked secret of a Docker Swarm") else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    docker(&["secret", "create", "leak", &file(folder.path(), "value")]).ok();
    let options = ["service", "create", "-d", "-q", "--no-resolve-image", "--stop-signal", "SIGKILL"];
    let shape = ["--name", "needy", "--replicas", "2", "--secret", "leak", "--restart-delay", "1s"];
    let health = ["--health-cmd", "test -s /run/secrets/leak", "--health-interval", "1s", "--health-retries", "1"];
    // Without a delay, Docker may replace the second task before it notices that the first one has failed.
    let rest = ["--update-delay", "5m", image, "sleep", "100000"];
    docker(&[&options[..], &shape, &health, &rest].concat()).ok();
    let running = || docker(&["service", "ls", "--format", "{{.Replicas}}"]).ok();
    until("both tasks are healthy", || running().starts_with("2/2").then_some(()));

    Swarm::run(&["secret", "revoke", "leak", "--yes", "--detach"]).ok();
    // The new task is not healthy without the secret, so Docker does not replace the other one.
    let reason = "needy fails without the secret";
    until("the reason is known", || {
        let holders = Swarm::run(&["secret", "holders", "leak"]).ok();
        (holders.contains("erasure not confirmed") && holders.contains(reason)).then_some(())
    });
    let is_reported = || Swarm::run(&["status"]).out.contains("the erasure of leak is not confirmed");
    assert!(is_reported());
    Swarm::run(&["secret", "rm", "leak"]).refused(7, &["containers still have secret 'leak'", "service scale needy=0"]);
    docker(&["secret", "rm", "leak"]).ok();
    assert!(is_reported(), "Docker has removed the secret, but not the file in the container");
    docker(&["service", "scale", "-d", "needy=0"]).ok();
    until("the secret is gone", || (!is_reported()).then_some(()));
    assert_eq!(Swarm::run(&["secret", "ls", "--format", "json"]).json(), serde_json::json!([]));
}

/// A login takes much longer than a request, so all requests of a command share one.
#[test]
fn a_command_logs_in_once_over_ssh() {
    let _turn = SWARM.write();
    let Some((_swarm, _)) = Swarm::or_skip("a Docker Swarm over ssh") else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let (ssh, logins) = (folder.path().join("ssh"), folder.path().join("logins"));
    let script = format!("#!/bin/sh\necho \"$@\" >> {}\nexec docker system dial-stdio\n", logins.display());
    std::fs::write(&ssh, script).unwrap();
    std::fs::set_permissions(&ssh, std::fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", folder.path().display(), std::env::var("PATH").unwrap());
    let mut command = Command::new(binary());
    command.args(["--host", "ssh://ops@manager", "node", "ls"]).env("PATH", path).env_remove("WARDROOM_HOST");
    assert!(CommandOutput::from(command.output().unwrap()).ok().contains("Leader"));
    let logins = std::fs::read_to_string(logins).unwrap();
    assert!(logins.lines().count() == 1 && logins.contains("ssh://ops@manager"), "{logins}");
}
