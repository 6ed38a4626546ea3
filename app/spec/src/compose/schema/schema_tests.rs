//! Tests that every supported key is read, and that others are refused with their location.

use wardroom_api::v1::{self, Executor, FailureAction, MountKind, Protocol, RestartCondition, RollOrder, reload};

use super::*;
use crate::compose::parse_file;

fn parse_compose(text: &str) -> (Compose, Vec<String>) {
    let mut problems = Problems::default();
    let tree = parse_file("c.yml", text.as_bytes(), &mut problems).unwrap();
    let compose = read_compose(&tree, &mut problems);
    (compose, problems.all_error_lines())
}

/// Reads a service named `web` that has these additional keys, written in YAML flow style.
#[track_caller]
fn web(body: &str) -> Service {
    let (mut compose, problems) = parse_compose(&format!("services: {{web: {{image: x, {body}}}}}"));
    assert_eq!(problems, Vec::<String>::new());
    compose.services.remove("web").unwrap()
}

fn run(service: &Service) -> v1::RunSpec {
    service.spec.run.clone().unwrap()
}

#[track_caller]
fn assert_refused(body: &str, expected: &str) {
    let (_, problems) = parse_compose(&format!("services: {{web: {{image: x, {body}}}}}"));
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].contains(expected), "{problems:?}");
}

#[test]
fn a_container_with_everything() {
    let service = web(
        "entrypoint: /bin/sh -c 'a b', command: [c, 1], hostname: h, user: '1:2', group_add: [g], working_dir: /w, \
         init: true, read_only: 'yes', stop_signal: usr1, stop_grace_period: 1m30s, labels: {a: 1, b: }",
    );
    let run = service.spec.run.unwrap();
    assert_eq!(run.executor(), Executor::Container);
    assert_eq!(run.entrypoint, ["/bin/sh", "-c", "a b"]);
    assert_eq!(run.command, ["c", "1"]);
    assert_eq!((run.hostname.as_str(), run.user.as_str(), run.dir.as_str()), ("h", "1:2", "/w"));
    assert!(run.init && run.read_only);
    assert_eq!(run.stop_signal, "SIGUSR1");
    assert_eq!(run.stop_grace_ms, Some(90_000));
    assert_eq!(run.container_labels["b"], "");
    assert_refused(
        "ulimits: {nofile: {soft: 1, hrad: 2}}",
        "ulimits.nofile: `hrad` is not a valid key; did you mean hard?",
    );
    assert_refused("command: a 'b", "command: a quote is not closed");
    assert_refused("init: maybe", "init: expected true or false");
    assert_refused("stop_grace_period: 5", "invalid duration");
    assert_refused("user: [a]", "user must be text, but it is a list");
}

#[test]
fn environment_keeps_variables_of_the_caller() {
    let service = web("environment: [A=1, B, C=], env_file: a.env");
    let values: Vec<_> = service.environment.iter().map(|(key, at)| (key.as_str(), at.value.as_deref())).collect();
    assert_eq!(values, [("A", Some("1")), ("B", None), ("C", Some(""))]);
    assert_eq!(service.env_files[0].value, "a.env");
    let service = web("environment: {A: 1.0, B: 0x10, C: '1.0', D: x}");
    let values: Vec<_> = service.environment.values().map(|at| at.value.as_deref().unwrap_or_default()).collect();
    assert_eq!(values, ["1.0", "0x10", "1.0", "x"], "numbers keep their text");
    assert_refused("environment: ['=x']", "a variable name cannot contain =");
    assert_refused("environment: text", "must be a map or a list of KEY=value");
}

#[test]
fn ports_in_both_syntaxes() {
    let port = |published, target, protocol: Protocol| v1::Port {
        published,
        target,
        protocol: protocol.into(),
        address: String::new(),
        on_host: false,
    };
    let service = web("ports: ['8080-8081:80-81', 53:53/udp, 9, {target: 443, published: '444', mode: host}]");
    assert_eq!(
        run(&service).ports,
        [
            port(0, 9, Protocol::Tcp),
            port(53, 53, Protocol::Udp),
            port(8080, 80, Protocol::Tcp),
            port(8081, 81, Protocol::Tcp),
            v1::Port { on_host: true, ..port(444, 443, Protocol::Tcp) },
        ]
    );
    assert_eq!(run(&web("ports: ['[::1]:80:80']")).ports[0].address, "::1");
    assert_refused("ports: ['80-82:80-81']", "both ranges must have the same length");
    assert_refused("ports: ['1-60000']", "more than 1000 ports");
    assert_refused("ports: ['0:80']", "expected for example 8080:80, 8080-8081:80-81 or 53:53/udp");
    assert_refused("ports: ['80:80', '80:81']", "port 80 is published twice; the other entry is at c.yml:1:");
    assert_refused("ports: [{target: 70000}]", "target is required; target and published must be between 1 and 65535");
}

#[test]
fn mounts_in_both_syntaxes() {
    let service = web(
        "volumes: ['./a:/a:ro', 'b:/b/', {type: tmpfs, target: /c}, {type: bind, source: /d, target: /d, read_only: \
         true}]",
    );
    let mounts: Vec<_> = service
        .mounts
        .iter()
        .map(|Located { value: mount, .. }| {
            (mount.kind(), mount.source.as_str(), mount.target.as_str(), mount.read_only)
        })
        .collect();
    assert_eq!(
        mounts,
        [
            (MountKind::Bind, "./a", "/a", true),
            (MountKind::Volume, "b", "/b", false),
            (MountKind::Tmpfs, "", "/c", false),
            (MountKind::Bind, "/d", "/d", true),
        ]
    );
    let mounts = web("volumes: ['a:/b:z,rslave', /only], tmpfs: '/t:size=1m'").mounts;
    assert_eq!((mounts[0].value.relabel.as_str(), mounts[0].value.propagation.as_str()), ("z", "rslave"));
    assert_eq!((mounts[1].value.kind(), mounts[1].value.source.as_str()), (MountKind::Volume, ""));
    assert_eq!(mounts[2].value.tmpfs_bytes, 1 << 20);
    assert_refused("volumes: ['a:b']", "must be an absolute path");
    assert_refused("volumes: ['a:/b', 'c:/b/']", "/b is mounted twice; the other entry is at c.yml:1:");
}

#[test]
fn health_checks() {
    let health = |body: &str| run(&web(&format!("healthcheck: {body}"))).health;
    let check = health("{test: curl x, interval: 5s, timeout: 1s, start_period: 2s, retries: 4}").unwrap();
    assert_eq!(check.test, ["CMD-SHELL", "curl x"]);
    assert_eq!((check.interval_ms, check.timeout_ms, check.start_period_ms, check.retries), (5_000, 1_000, 2_000, 4));
    assert_eq!(health("{disable: true}").unwrap().test, ["NONE"]);
    assert_eq!(health("{test: [NONE]}").unwrap().test, ["NONE"]);
    assert_refused("healthcheck: {test: [curl]}", "must be [CMD, program, ...]");
    assert_refused("healthcheck: {test: a, disable: true}", "cannot be combined");
    let inherited = health("{interval: 10s, start_interval: 1s}").unwrap();
    assert_eq!((inherited.test.len(), inherited.start_interval_ms), (0, 1_000), "the image's own check");
}

#[test]
fn deployment_settings() {
    let deploy =
        web("deploy: {replicas: 4, labels: {tier: front}, placement: {constraints: [' node.role == worker '], \
         max_replicas_per_node: 2}, restart_policy: {condition: on-failure, max_attempts: 3}, update_config: \
         {parallelism: 0, \
         delay: 2s, failure_action: rollback, max_failure_ratio: 0.25, order: start-first}, rollback_config: \
         {monitor: 1s}}")
        .spec;
    assert_eq!((deploy.replicas, deploy.max_per_node, deploy.global), (4, 2, false));
    assert_eq!(deploy.constraints, ["node.role==worker"]);
    let restart = deploy.restart.unwrap();
    assert_eq!((restart.condition(), restart.delay_ms, restart.max_attempts), (RestartCondition::OnFailure, 5_000, 3));
    let update = deploy.update.unwrap();
    assert_eq!((update.parallelism, update.delay_ms, update.monitor_ms), (0, 2_000, 5_000));
    assert_eq!(
        (update.on_failure(), update.max_failure_ppm, update.order()),
        (FailureAction::Rollback, 250_000, RollOrder::StartFirst)
    );
    let rollback = deploy.rollback.unwrap();
    assert_eq!((rollback.parallelism, rollback.monitor_ms), (1, 1_000));
    let rollback = web("deploy: {rollback_config: {failure_action: rollback}}").spec.rollback;
    assert_eq!(rollback.unwrap().on_failure(), FailureAction::Pause);
    assert_refused("deploy: {update_config: {max_failure_ratio: 1.5}}", "write a number from 0 to 1");
    assert_refused("deploy: {mode: global, replicas: 2}", "mode global cannot be combined with replicas");
    assert!(web("deploy: {mode: replicated-job}").spec.is_job());
    let limits = run(&web("cpus: 2, deploy: {resources: {limits: {cpus: '0.5', memory: 64M}}}")).options.unwrap();
    assert_eq!((limits.nano_cpus, limits.memory_bytes), (500_000_000, 64 << 20));
    assert_refused("deploy: {resources: {limits: {cpus: much}}}", "invalid number of CPUs");
    assert_refused("deploy: {placement: {constraints: [node.colour==red]}}", "KEY==VALUE or KEY!=VALUE is expected");
    assert_refused("deploy: {replica: 2}", "did you mean replicas?");
}

#[test]
fn restart_words_of_compose() {
    let restart = |word: &str| web(&format!("restart: {word}")).spec.restart.unwrap();
    assert_eq!(restart("unless-stopped").condition(), RestartCondition::Any);
    assert_eq!(restart("\"no\"").condition(), RestartCondition::None);
    assert_eq!(restart("on-failure:3").max_attempts, 3);
    assert_refused("restart: sometimes", "must be no, always, unless-stopped or on-failure[:N]");
    let both = web("restart: always, deploy: {restart_policy: {condition: none}}").spec.restart;
    assert_eq!(both.unwrap().condition(), RestartCondition::None, "deploy counts");
}

#[test]
fn secrets_of_a_service() {
    let service =
        web("secrets: [a, {source: b, target: /run/secrets//sub/./b, uid: '10', gid: 20, mode: 0440, x-on-change: \
         'signal:usr1'}, \
         {source: a, target: /etc/a}]");
    let grants: Vec<&v1::Grant> = service.secrets.iter().map(|reference| &reference.grant).collect();
    assert_eq!(
        (grants[0].target.as_str(), grants[0].mode, grants[0].on_change()),
        ("a", 0o444, v1::OnChange::Unspecified)
    );
    assert_eq!((grants[1].target.as_str(), grants[1].mode), ("sub/b", 0o440));
    assert_eq!((grants[1].uid, grants[1].gid, grants[1].signal.as_str()), (10, 20, "SIGUSR1"));
    assert_eq!(grants[2].target, "/etc/a");
    for target in ["/run/secrets/a", "./a", "a/"] {
        let body = format!("secrets: [a, {{source: b, target: {target}}}]");
        assert_refused(&body, "secrets a and b have the same target, a; the other entry is at c.yml:1:38");
    }
    assert_refused("secrets: [{source: a, target: ../x}]", "must stay inside its directory");
    assert_refused("secrets: [{target: x}]", "source is missing");
    assert_refused("secrets: [{source: a, uid: postgres}]", "uid must be a number; names are not resolved");
    assert_eq!(web("secrets: [{source: a, mode: 440}]").secrets[0].grant.mode, 0o440);
    assert_eq!(web("secrets: [{source: a, mode: 256}]").secrets[0].grant.mode, 0o400);
    assert_eq!(web("volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 1023}}]").mounts[0].value.tmpfs_mode, 0o1777);
    assert_refused("tmpfs: /t:mode=rw", "mode must be octal");
    assert_refused("secrets: [{source: a, mode: 01777}]", "permission bits like 0440");
    assert_refused("secrets: [{source: a, mode: 0}]", "permission bits like 0440");
    assert_refused(
        "secrets: [{source: a, x-on-change: reboot}]",
        "x-on-change must be auto, swap, restart or signal:NAME",
    );
    assert_refused("secrets: [{source: a, colour: red}]", "`colour` is not a known key");
}

#[test]
fn declared_secrets_have_one_origin() {
    let (compose, problems) = parse_compose(
        "services: {w: {image: x}}\nsecrets:\n  a: {file: ./a.txt, labels: [k=v], template_driver: golang}\n  b: \
         {environment: B}\n  \
         c: {external: true, name: d}\n  e: {external: {name: f}}\n",
    );
    assert_eq!(problems, Vec::<String>::new());
    assert!(matches!(&compose.secrets["a"].origin, Some(Origin::File(at)) if at.value == "./a.txt"));
    assert_eq!(compose.secrets["a"].template_driver, "golang");
    assert!(matches!(&compose.secrets["b"].origin, Some(Origin::Environment(at)) if at.value == "B"));
    assert_eq!(compose.secrets["e"].name.as_deref(), Some("f"));
    assert_eq!(compose.secrets["e"].origin, Some(Origin::External));
    let (_, problems) = parse_compose(
        "services: {w: {image: x}}\nsecrets:\n  a:\n  b: {file: x, external: true}\n  c: {external: true, labels: \
         {x: y}}\n  \
         d: {file: x, driver: vault}\n  e: {content: hunter2}\n",
    );
    let one = "exactly one of `file`, `environment` and `external: true` is required";
    assert_eq!(
        problems,
        [
            format!("c.yml:3:3: secret a: {one}"),
            format!("c.yml:4:3: secret b: {one}"),
            "c.yml:5:31: secret c: an external secret cannot be changed here; omit labels and template_driver".into(),
            "c.yml:6:16: secret d: `driver` is not supported; the value must come from a file or a variable".into(),
            format!("c.yml:7:3: secret e: {one}"),
            "c.yml:7:7: secret e: `content` is not supported; a value in a compose file is not secret; put it in a file"
                .into(),
        ]
    );
}

#[test]
fn keys_that_the_executor_does_not_support_are_refused() {
    let (compose, problems) = parse_compose(
        "services:\n  p: {command: sleep 9, x-wardroom: {executor: process}}\n  f:\n    x-wardroom: {executor: \
         files, reload: \
         {pidfile: /run/x.pid, signal: hup}}\n",
    );
    assert_eq!(problems, Vec::<String>::new());
    assert_eq!(run(&compose.services["p"]).executor(), Executor::Process);
    let Some(reload::How::Pidfile(pidfile)) = run(&compose.services["f"]).reload.unwrap().how else { panic!() };
    assert_eq!((pidfile.path.as_str(), pidfile.signal.as_str()), ("/run/x.pid", "SIGHUP"));
    let (_, problems) = parse_compose(
        "services:\n  p:\n    image: x\n    ports: ['80']\n    secrets: [{source: a, target: /etc/a}]\n    \
         x-wardroom: {executor: \
         process, reload: {unit: nginx}}\n  f:\n    command: x\n    x-wardroom: {executor: files, reload: {}}\n  c: \
         {}\n",
    );
    assert_eq!(
        problems,
        [
            "c.yml:2:3: service p: `command` is missing; a process needs one",
            "c.yml:3:5: service p: `image` requires a container; remove either this key or `executor`",
            "c.yml:4:5: service p: `ports` requires a container; remove either this key or `executor`",
            "c.yml:5:35: service p: the secrets of a process are always in /run/secrets; use a target without a \
             directory",
            "c.yml:6:45: service p: x-wardroom: reload applies only to `executor: files`; use x-on-change for programs \
             that wardroom starts",
            "c.yml:8:5: service f: `command` requires a program, but `executor: files` does not start one",
            "c.yml:9:43: service f: x-wardroom.reload: exactly one of pidfile, unit, restart_unit and command is \
             required",
            "c.yml:10:3: service c: `image` is missing; specify an image, or write x-wardroom: {executor: process}",
        ]
    );
}

#[test]
fn unknown_keys_are_refused() {
    let (_, problems) = parse_compose(
        "version: '3.8'\nx-anything: {a: 1}\nconfigs: {c: {file: x}}\nservice: {}\n\
         services:\n  web:\n    image: x\n    x-mine: 1\n    \
         build: .\n    depends_on: [db]\n    imagge: y\n    privileged: true\n  db: text\n\
         networks: {front: {driver: overlay}}\n\
         volumes: {v: {driver: nfs}}\nx-wardroom: {}\n",
    );
    assert_eq!(
        problems,
        [
            "c.yml:4:1: the compose file: `service` is not a valid key; did you mean services?",
            "c.yml:11:5: service web: `imagge` is not a valid key; did you mean image?",
            "c.yml:13:3: service db: `image` is missing; specify an image, or write x-wardroom: {executor: process}",
            "c.yml:13:7: service db must be a map, but it is text",
            "c.yml:16:1: the compose file: `x-wardroom` is not a known key; remove it",
        ]
    );
}

#[test]
fn a_file_without_services_is_refused_and_errors_are_limited() {
    assert_eq!(
        parse_compose("name: x\n").1,
        ["c.yml:1:1: the file has no services; define at least one under `services:`"]
    );
    assert_eq!(parse_compose("[a]").1[0], "c.yml:1:1: the compose file must be a map, but it is a list");
    let keys: Vec<String> = (0..1000).map(|number| format!("    nonsense{number}: 1")).collect();
    let (_, problems) = parse_compose(&format!("services:\n  web:\n    image: x\n{}", keys.join("\n")));
    assert_eq!(problems.len(), 1000);
}
