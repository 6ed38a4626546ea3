//! Checks that a compose file is deployed as services and secrets, and a changed file as their next version. Stacks are
//! deployed, changed, pruned and removed; nothing is left, and no value is printed.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use harness::process::{CommandOutput, Demo};
use harness::until::until;
use serde_json::Value;

use crate::binary;

const FIRST: &str = "first-canary-2c1f6b70aa";
const SECOND: &str = "second-canary-91d0e35ccb";
const SESSION: &str = "session-canary-77aa01fe42";

/// A cluster, and a directory with the sample compose file and its secret's file.
struct Shop {
    demo: Demo,
    dir: tempfile::TempDir,
}

impl Shop {
    fn new() -> Self {
        Self::on(Demo::reused(&binary()))
    }

    fn on(demo: Demo) -> Self {
        let shop = Self { demo, dir: tempfile::tempdir().unwrap() };
        shop.write("compose.yml", &sample());
        shop.write("db_password.txt", FIRST);
        shop
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.dir.path().join(name), text).unwrap();
    }

    /// Runs a command in that directory, and checks that its output contains no value.
    fn run(&self, arguments: &[&str]) -> CommandOutput {
        let output = self
            .demo
            .command(arguments)
            .current_dir(self.dir.path())
            .env("SESSION_KEY", SESSION)
            .env_remove("GREETING")
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let printed = CommandOutput::from(output);
        for value in [FIRST, SECOND, SESSION] {
            assert!(!printed.out.contains(value) && !printed.err.contains(value), "{}{}", printed.out, printed.err);
        }
        printed
    }

    fn deploy(&self, more: &[&str]) -> CommandOutput {
        let arguments: Vec<&str> =
            ["stack", "deploy", "-c", "compose.yml"].iter().chain(more).chain(&["shop"]).copied().collect();
        self.run(&arguments)
    }

    fn json(&self, arguments: &[&str]) -> Value {
        let all: Vec<&str> = arguments.iter().chain(&["--format", "json"]).copied().collect();
        self.run(&all).json()
    }

    /// The file with this target and the process id of each running task of a service.
    fn tasks(&self, service: &str, target: &str) -> Vec<(PathBuf, u64)> {
        let tasks = self.json(&["service", "ps", service]);
        tasks
            .as_array()
            .unwrap()
            .iter()
            .filter(|task| task["state"].as_str().unwrap().eq_ignore_ascii_case("running"))
            .map(|task| {
                let dir = Path::new(task["secrets_dir"].as_str().unwrap());
                (dir.join(target), task["pid"].as_u64().unwrap())
            })
            .collect()
    }

    fn shows(&self, service: &str, count: usize, target: &str, value: &str) {
        until("every task shows the value", || {
            let tasks = self.tasks(service, target);
            let with_value =
                tasks.iter().filter(|(file, _)| std::fs::read_to_string(file).is_ok_and(|text| text == value));
            (tasks.len() == count && with_value.count() == count).then_some(())
        });
    }

    fn versions(&self, secret: &str) -> usize {
        self.json(&["secret", "versions", secret]).as_array().unwrap().len()
    }
}

/// The sample with a short monitor time, on the same lines.
fn sample() -> String {
    let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../assets/compose/processes.yml"));
    let text = text.unwrap().replace("parallelism: 1", "monitor: 500ms");
    text.replace("executor: process\n\n", "executor: process\n  deploy: {update_config: {monitor: 500ms}}\n")
}

#[test]
fn a_stack_is_deployed_changed_pruned_and_removed() {
    let shop = Shop::new();
    let plan = shop.deploy(&["--plan"]).ok();
    for row in [
        "create   secret shop_db_password",
        "create   service shop_web",
        "grant    secret shop_db_password for service shop_web",
    ] {
        assert!(plan.contains(row), "{plan}");
    }
    assert_eq!(shop.json(&["secret", "ls"]), serde_json::json!([]), "a plan changes nothing");

    let printed = shop.deploy(&["--detach=false"]).ok();
    let lines: Vec<&str> = printed.lines().collect();
    assert_eq!(
        lines,
        [
            "Creating secret shop_db_password",
            "Creating secret shop_session_key",
            "Creating service shop_db",
            "Creating service shop_web",
        ]
    );
    shop.shows("shop_db", 1, "db_password", FIRST);
    shop.shows("shop_web", 2, "db_password", FIRST);
    shop.shows("shop_web", 2, "keys/session", SESSION);
    let before = shop.tasks("shop_web", "db_password");

    // An unchanged file changes nothing.
    let printed = shop.deploy(&[]).ok();
    assert_eq!(printed, "Service shop_db is up to date\nService shop_web is up to date\n");
    assert_eq!(shop.versions("shop_db_password"), 1);

    // A changed value becomes a new version at the same path. Programs that read their secret only at their start are
    // replaced.
    shop.write("db_password.txt", SECOND);
    let printed = shop.deploy(&["--detach=false"]).ok();
    assert!(printed.starts_with("Updating secret shop_db_password (version 2)\n"), "{printed}");
    shop.shows("shop_web", 2, "db_password", SECOND);
    shop.shows("shop_db", 1, "db_password", SECOND);
    let after = shop.tasks("shop_web", "db_password");
    assert!(after.len() == 2 && after.iter().all(|task| !before.contains(task)), "{after:?}");
    assert_eq!(shop.versions("shop_session_key"), 1);

    // A changed number of tasks updates only that service.
    shop.write("compose.yml", &sample().replace("replicas: 2", "replicas: 3"));
    let printed = shop.deploy(&["--detach=false"]).ok();
    assert!(printed.contains("Service shop_db is up to date\nUpdating service shop_web (id: "), "{printed}");
    shop.shows("shop_web", 3, "db_password", SECOND);

    let stacks = shop.run(&["stack", "ls"]).ok();
    assert_eq!(stacks, "NAME   SERVICES\nshop   2\n");
    let services = shop.json(&["stack", "services", "shop"]);
    assert_eq!(services[1]["name"], "shop_web");
    assert_eq!(services[1]["replicas"], 3);
    let tasks = shop.json(&["stack", "ps", "shop"]);
    let running = tasks.as_array().unwrap().iter().filter(|task| task["state"] == "running");
    assert_eq!(running.count(), 4);

    // `--prune` removes what the file no longer contains.
    let sample = sample();
    let without_web = format!(
        "{}\nsecrets:\n  db_password: {{file: db_password.txt}}\n",
        &sample[..sample.find("\n  web:").unwrap()]
    );
    shop.write("compose.yml", &without_web);
    shop.deploy(&[]).ok();
    assert_eq!(
        shop.json(&["stack", "services", "shop"]).as_array().unwrap().len(),
        2,
        "nothing is removed without --prune"
    );
    let printed = shop.deploy(&["--prune"]).ok();
    assert!(printed.ends_with("Removing service shop_web\nRemoving secret shop_session_key\n"), "{printed}");

    let printed = shop.run(&["stack", "rm", "shop"]).ok();
    assert_eq!(printed, "Removing service shop_db\nRemoving secret shop_db_password\n");
    assert_eq!(shop.json(&["secret", "ls"]), serde_json::json!([]));
    assert_eq!(shop.json(&["service", "ls"]), serde_json::json!([]));
    assert_eq!(shop.json(&["stack", "ls"]), serde_json::json!([]));
    until("no file of a task is left", || before.iter().all(|(file, _)| !file.exists()).then_some(()));
    let printed = shop.run(&["stack", "rm", "shop"]);
    assert_eq!((printed.code, printed.err.lines().next()), (0, Some("Nothing found in stack: shop")));
}

#[test]
fn a_refused_file_changes_nothing_and_all_its_errors_are_reported() {
    let shop = Shop::new();
    let bad = sample()
        .replace("    secrets:\n      - db_password\n\n", "    extends: other\n    secrets:\n      - db_pasword\n\n")
        .replace("mode: 0400", "mode: 0900");
    shop.write("compose.yml", &bad);
    shop.deploy(&[]).refused(
        2,
        &[
            "the compose file cannot be deployed, for 3 reasons:",
            "compose.yml:19:5: service db: `extends` is not supported; ",
            "compose.yml:21:9: service db: undefined secret \"db_pasword\"; did you mean db_password?",
            "compose.yml:31:15: service web: secret.mode must be permission bits like 0440",
        ],
    );
    std::fs::remove_file(shop.dir.path().join("db_password.txt")).unwrap();
    shop.write("compose.yml", &sample());
    shop.deploy(&[]).refused(2, &["compose.yml:43:11: secret shop_db_password: open "]);
    assert_eq!(shop.json(&["secret", "ls"]), serde_json::json!([]));

    let keys: Vec<String> = (0..1000).map(|number| format!("    nonsense{number}: 1")).collect();
    let bad = format!("services:\n  web:\n    image: x\n{}\n", keys.join("\n"));
    shop.write("compose.yml", &bad);
    let printed = shop.deploy(&[]);
    assert_eq!(printed.code, 2);
    assert!(printed.err.contains("\nand 980 more\n"), "{}", printed.err);
    assert_eq!(printed.err.lines().count(), 23, "{}", printed.err);
}

/// A secret that exists outside the stack is neither adopted nor rotated.
#[test]
fn the_plan_and_the_deployment_refuse_the_same_before_the_first_step() {
    let shop = Shop::new();
    shop.demo.feed(&["secret", "create", "shop_db_password", "-"], b"not the stack's").ok();
    shop.deploy(&[]).refused(
        2,
        &["secret shop_db_password exists and does not belong to this stack; set `external: true` to use it"],
    );
    assert_eq!(shop.versions("shop_db_password"), 1);
    shop.run(&["secret", "rm", "shop_db_password"]).ok();

    // The cluster limits the number of tasks, which is not checked when the file is read.
    shop.write("compose.yml", &sample().replace("replicas: 2", "replicas: 2000"));
    for more in [&["--plan"][..], &[]] {
        shop.deploy(more).refused(2, &["nothing was changed: service shop_web: ", "2000"]);
    }
    assert_eq!(shop.json(&["secret", "ls"]), serde_json::json!([]));

    shop.write("compose.yml", &sample());
    shop.deploy(&[]).ok();
    shop.run(&["secret", "revoke", "shop_db_password", "--yes"]).ok();
    for more in [&["--plan"][..], &[]] {
        shop.deploy(more)
            .refused(7, &["secret shop_db_password is revoked: the file still has the value of version 1"]);
    }
    shop.write("db_password.txt", SECOND);
    shop.deploy(&["--plan"]).ok();
    shop.deploy(&[]).ok();
    shop.shows("shop_web", 2, "db_password", SECOND);

    // A removed secret leaves nothing to compare the file with.
    shop.run(&["stack", "rm", "shop"]).ok();
    let printed = shop.deploy(&["--plan"]).err;
    assert!(
        printed.contains("shop_db_password was rotated at") && !printed.contains("shop_session_key was"),
        "{printed}"
    );
}

#[test]
fn config_prints_several_files_merged() {
    let shop = Shop::new();
    shop.write(
        "more.yml",
        "services:\n  web:\n    environment: [GREETING=servus]\n    secrets: !override [db_password]\n    deploy: \
         {replicas: 5}\n",
    );
    let printed = shop.run(&["stack", "config", "-c", "compose.yml", "-c", "more.yml"]).ok();
    let file = format!("    file: {}/db_password.txt", shop.dir.path().display());
    for line in ["      GREETING: servus", "      replicas: 5", "    environment: SESSION_KEY", &file] {
        assert!(printed.lines().any(|candidate| candidate == line), "{line:?} is not in:\n{printed}");
    }
    assert!(printed.contains("      - db_password\n    x-wardroom:"), "{printed}");
    shop.write("again.yml", &printed);
    assert_eq!(
        shop.run(&["stack", "config", "-c", "again.yml"]).ok(),
        printed,
        "the printed file gives the same output again"
    );
    let raw = shop.run(&["stack", "config", "--skip-interpolation", "-c", "compose.yml"]).ok();
    assert!(raw.contains("${GREETING:-hello}"), "{raw}");
    let printed = shop.run(&["stack", "config", "-c", "nothing.yml"]);
    printed.refused(1, &["cannot read the compose file nothing.yml: No such file or directory"]);
}

#[test]
fn a_rotation_is_undone_only_by_a_changed_file() {
    let shop = Shop::new();
    let current = || {
        let versions = shop.json(&["secret", "versions", "shop_db_password"]);
        let versions = versions.as_array().unwrap().clone();
        versions.iter().find(|version| version["state"] == "current").map(|version| version["version"].clone())
    };
    shop.deploy(&["--detach=false"]).ok();
    shop.run(&["secret", "rotate", "shop_db_password", "--generate", "32", "--erase-old", "--yes"]).ok();
    let text = "the file still has the value of version 1, which has since been replaced; version 2 remains current";
    assert!(shop.deploy(&["--plan"]).ok().contains(text));
    let printed = shop.deploy(&[]);
    assert!(printed.code == 0 && printed.err.contains(text), "{}{}", printed.out, printed.err);
    assert_eq!(current(), Some(2.into()), "the leaked value stays erased");

    shop.write("db_password.txt", SECOND);
    shop.deploy(&["--detach=false"]).ok();
    shop.shows("shop_db", 1, "db_password", SECOND);
    // The file was changed back on purpose.
    shop.write("db_password.txt", FIRST);
    let printed = shop.deploy(&["--detach=false"]);
    assert!(printed.code == 0 && printed.err.contains("the file has the value of version 1 again"), "{}", printed.err);
    shop.shows("shop_db", 1, "db_password", FIRST);
}

#[test]
fn an_unknown_external_network_is_noted_and_a_created_one_outlives_a_restart() {
    let mut shop = Shop::on(Demo::empty(&binary()));
    // No node fits, so no engine is needed.
    let web = "image: 'app:1', networks: [edge], deploy: {placement: {constraints: [node.hostname == nowhere]}}";
    shop.write("compose.yml", &format!("services: {{web: {{{web}}}}}\nnetworks: {{edge: {{external: true}}}}\n"));
    let is_noted = |printed: CommandOutput| {
        assert_eq!(printed.code, 0, "{}", printed.err);
        printed.err.contains("the cluster has no network edge")
    };
    // The engine of a worker may have it.
    assert!(is_noted(shop.deploy(&["--resolve-image", "never"])));
    shop.run(&["stack", "rm", "shop"]).ok();

    let mut socket = UnixStream::connect(shop.demo.dir.join("docker.sock")).unwrap();
    let body = r#"{"Name":"edge","Driver":"overlay","Attachable":true}"#;
    let length = body.len();
    write!(socket, "POST /networks/create HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}").unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    assert!(answer.contains(" 201 Created"), "{answer}");
    shop.demo.stop();
    shop.demo.start(&[]);
    assert!(!is_noted(shop.deploy(&["--resolve-image", "never"])));
    let printed = shop.deploy(&["--resolve-image", "never"]).ok();
    assert_eq!(printed, "Service shop_web is up to date\n");
}

/// Each client finds and keeps the networks that the other one has created.
#[test]
fn a_stack_is_deployed_by_wardroom_and_by_dockers_client() {
    let Some(image) = harness::engine::image_or_skip("a stack of two clients") else {
        return;
    };
    let shop = Shop::on(Demo::empty(&binary()));
    shop.write(
        "compose.yml",
        &format!(
            "version: '3.8'\nservices:\n  web:\n    image: {image}\n    command: [sleep, '1000']\n    \
             stop_signal: SIGKILL\n    networks: [default, edge]\nnetworks: {{default: {{}}, edge: {{external: \
             true}}}}\n"
        ),
    );
    let socket = format!("unix://{}", shop.demo.dir.join("docker.sock").display());
    let docker = |arguments: &[&str]| -> CommandOutput {
        let mut command = std::process::Command::new("docker");
        command.args(arguments).env("DOCKER_HOST", &socket).current_dir(shop.dir.path()).output().unwrap().into()
    };
    let networks = || docker(&["network", "ls", "--filter", "label=com.docker.stack.namespace=shop", "-q"]).ok();
    docker(&["network", "create", "--driver", "overlay", "--attachable", "edge"]).ok();
    for _ in 0..2 {
        shop.deploy(&["--resolve-image", "never"]).ok();
        assert_eq!(networks().lines().count(), 1);
        docker(&["stack", "deploy", "--resolve-image", "never", "-c", "compose.yml", "shop"]).ok();
        assert_eq!(networks().lines().count(), 1);
    }
    docker(&["stack", "rm", "shop"]).ok();
    assert_eq!(networks(), "");
    docker(&["stack", "deploy", "--resolve-image", "never", "-c", "compose.yml", "shop"]).ok();
    shop.run(&["stack", "rm", "shop"]).ok();
    assert_eq!(networks(), "");
}
