//! Checks that Docker's own client works with wardroom's socket, with the commands of Docker's documentation on
//! secrets.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use harness::daemon::Daemon;
use harness::process::{CommandOutput, Demo};
use harness::until::{DEADLINE, until};
use serde_json::{Value, json};

use crate::binary;

#[test]
fn dockers_client_manages_secrets_and_services() {
    let Some(image) = harness::engine::image_or_skip("Docker's client at our socket") else {
        return;
    };
    let demo = Demo::empty(&binary());
    let socket = format!("unix://{}", demo.dir.join("docker.sock").display());
    let docker = |line: &str| -> CommandOutput {
        let line = line.replace("redis:alpine", &format!("{image} sleep 1000"));
        let mut command = Command::new("sh");
        command.args(["-c", &line]).env("DOCKER_HOST", &socket).stdin(Stdio::null());
        command.output().unwrap().into()
    };
    let id = docker("printf 'This is a secret' | docker secret create my_secret_data -").ok();
    docker("docker service create -d --name redis --update-monitor 1s --secret my_secret_data redis:alpine").ok();
    until("the task runs", || docker("docker service ls").ok().contains("1/1").then_some(()));
    assert!(docker("docker secret ls").ok().contains(id.trim()));
    docker("docker secret rm my_secret_data")
        .refused(1, &["secret 'my_secret_data' is in use by the following service: redis"]);
    // The node's engine runs the container with Docker's own labels.
    let read = "docker exec $(docker ps --filter label=com.docker.swarm.service.name=redis -q) cat \
        /run/secrets/my_secret_data";
    let held = Command::new("sh").args(["-c", read]).output().unwrap();
    assert_eq!(CommandOutput::from(held).ok(), "This is a secret");
    docker("docker service update -d --secret-rm my_secret_data redis").ok();
    until("the secret is no longer in use", || (docker("docker secret rm my_secret_data").code == 0).then_some(()));
    docker("docker secret inspect my_secret_data").refused(1, &["secret my_secret_data not found"]);

    // A field that this cluster does not support is refused, and an update keeps all others.
    docker("docker service update -d --placement-pref-add spread=node.labels.zone redis")
        .refused(1, &["Preferences is not supported by this cluster"]);
    demo.run(&["secret", "create", "key", "--generate", "9"]).ok();
    let grant = ["service", "update", "--detach", "--secret-add", "source=key,on-change=swap", "redis"];
    demo.run(&grant).ok();
    let mount = "--mount-add type=tmpfs,target=/scratch,tmpfs-size=65536";
    docker(&format!("docker service update -d --env-add A=1 {mount} redis")).ok();
    let mounts =
        docker("docker service inspect --format '{{json .Spec.TaskTemplate.ContainerSpec.Mounts}}' redis").ok();
    assert!(mounts.contains(r#""SizeBytes":65536"#), "{mounts}");
    let spec = demo.run(&["service", "inspect", "redis"]).out;
    assert!(spec.contains("A=1") && spec.contains("swap"), "{spec}");
    docker("docker service update -d --publish-add target=80 redis").ok();
    docker("docker service update -d --publish-rm 80 redis").ok();
    let ports = docker("docker inspect --format '{{json .Spec.EndpointSpec}}' redis").ok();
    assert!(!ports.contains("TargetPort"), "{ports}");
    assert!(docker("docker node ls").ok().contains("Leader"));
    assert!(docker("docker swarm join-token -q worker").ok().starts_with("SWMTKN-1-"));
    docker("docker service rm redis").ok();
    // The client waits until the job is done.
    docker(&format!("docker service create --name once --mode replicated-job {image} true")).ok();
    assert!(docker("docker service ls").ok().contains("(1/1 completed)"));
}

const STACK: &str = r#"
version: "3.8"
services:
  web:
    image: IMAGE
    command: [httpd, -f, -p, "80", -h, /run/secrets]
    secrets: [page]
    deploy: {update_config: {monitor: 1s}}
    stop_signal: SIGKILL
  look:
    image: IMAGE
    command: [sleep, "100000"]
    deploy: {update_config: {monitor: 1s}}
    stop_signal: SIGKILL
secrets:
  page: {file: page}
"#;

#[test]
fn dockers_client_deploys_a_stack_and_runs_commands_in_it() {
    let Some(image) = harness::engine::image_or_skip("a stack at our socket") else { return };
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("app.yml"), STACK.replace("IMAGE", image)).unwrap();
    let socket = format!("unix://{}", demo.dir.join("docker.sock").display());
    let docker = |line: &str| -> CommandOutput {
        let mut command = Command::new("sh");
        command.args(["-c", line]).env("DOCKER_HOST", &socket);
        command.current_dir(&dir).stdin(Stdio::null()).output().unwrap().into()
    };
    let container = |service: &str| format!("$(docker ps -q --filter label=com.docker.swarm.service.name={service})");
    for page in ["one", "two"] {
        std::fs::write(dir.path().join("page"), page).unwrap();
        docker("docker stack deploy --resolve-image never -c app.yml kiosk").ok();
        // Services reach each other by name, and a changed file becomes a new version of the secret.
        let read = format!("docker exec {} wget -q -O - http://web/page", container("kiosk_look"));
        until("the other service serves the page", || (docker(&read).out == page).then_some(()));
    }
    assert!(docker("docker secret ls").ok().contains("kiosk_page"));
    docker("docker stack deploy --resolve-image never -c app.yml kiosk").ok();
    let tasks = docker("docker stack ps kiosk --format '{{.Name}}'").ok();
    assert_eq!(tasks.matches("kiosk_look.1").count(), 1, "an unchanged file restarts no task: {tasks}");
    docker("docker stack ps other").refused(1, &["nothing found in stack: other"]);
    docker(&format!("docker logs {}", container("kiosk_look"))).ok();
    let ended = docker(&format!("echo in | docker exec -i {} sh -c 'cat; exit 3'", container("kiosk_look")));
    assert_eq!((ended.out.as_str(), ended.code), ("in\n", 3));
    assert!(demo.run(&["audit", "ls"]).out.contains("task.enter"));
    docker("docker kill $(docker ps -q)").refused(1, &["containers in this cluster are tasks of services"]);
    docker("docker stack rm kiosk").ok();
    assert!(!docker("docker network ls").ok().contains("kiosk_"));
}

#[test]
fn dockers_client_creates_joins_locks_and_leaves_a_swarm() {
    if harness::engine::image_or_skip("a swarm by Docker's client").is_none() {
        return;
    }
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let mut first = Daemon::local(&binary(), dir.path(), "m1");
    let second = Daemon::local(&binary(), dir.path(), "w1");
    let docker = |name: &str, line: &str| -> CommandOutput {
        let socket = dir.path().join(format!("{name}.docker.sock"));
        let mut command = Command::new("sh");
        command.args(["-c", line]).env("DOCKER_HOST", format!("unix://{}", socket.display()));
        command.stdin(Stdio::null()).output().unwrap().into()
    };
    let at = |daemon: &Daemon| format!("--listen-addr {0} --advertise-addr {0}", daemon.address);
    let welcome = docker("m1", &format!("docker swarm init {}", at(&first))).ok();
    assert!(welcome.contains("is now a manager"), "{welcome}");
    let token = docker("m1", "docker swarm join-token -q worker").ok();
    let join = format!("docker swarm join {} --token {} {}", at(&second), token.trim(), first.address);
    assert_eq!(docker("w1", &join).ok(), "This node joined a swarm as a worker.\n");
    assert_ne!(docker("m1", "docker swarm join-token -q --rotate worker").ok(), token);
    let updated = docker("m1", "docker swarm update --autolock --task-history-limit 3").ok();
    let key = docker("m1", "docker swarm unlock-key -q").ok();
    assert!(key.starts_with("SWMKEY-1-") && updated.contains(key.trim()), "{updated}");
    docker("m1", "docker swarm update --max-snapshots 2").refused(1, &["KeepOldSnapshots is not supported"]);
    until("the manager is locked after a restart", || {
        first.kill();
        first.start();
        let state = docker("m1", "docker info --format '{{.Swarm.LocalNodeState}}'").out;
        (state.trim() == "locked").then_some(())
    });
    docker("m1", "echo SWMKEY-1-wrong | docker swarm unlock").refused(1, &["key"]);
    docker("m1", &format!("echo {} | docker swarm unlock", key.trim())).ok();
    until("the manager leads again", || docker("m1", "docker node ls").out.contains("Leader").then_some(()));
    docker("m1", "docker swarm ca --rotate --detach").ok();
    docker("w1", "docker swarm leave").ok();
    docker("m1", "docker swarm leave").refused(1, &["--force"]);
    docker("m1", "docker swarm leave --force").ok();
}

/// Sends a request to the demo's socket for Docker's clients. With HTTP/1.0 the answer ends with its connection, and
/// has no chunks.
fn request(demo: &Demo, line: &str, body: &Value) -> UnixStream {
    let mut stream = UnixStream::connect(demo.dir.join("docker.sock")).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let length = body.len();
    let head = format!("{line} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n");
    stream.write_all((head + &body).as_bytes()).unwrap();
    stream
}

/// The status and the body of an answer.
fn ask(demo: &Demo, line: &str, body: &Value) -> (u16, Value) {
    let mut answer = String::new();
    request(demo, line, body).read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(body).unwrap_or_default())
}

/// What docker-py sends for a task of Ansible's `docker_swarm_service`. No node fits, so no engine is needed.
fn sent_by_ansible(config: &str) -> Value {
    json!({
        "Name": "idem", "Labels": { "a": "b" }, "Mode": { "Replicated": { "Replicas": 1 } },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "app:1", "Hosts": ["10.0.0.9 db"], "User": "0", "Dir": "/tmp", "ReadOnly": true, "Init": true,
                "Healthcheck": { "Test": ["CMD", "true"], "Interval": 5_000_000_000_u64, "Retries": 2 },
                "Mounts": [{ "Target": "/d", "Source": "idv", "Type": "volume" }],
                "Configs": [{
                    "ConfigID": config, "ConfigName": "idc",
                    "File": { "Name": "rel.conf", "UID": "0", "GID": "0", "Mode": 292 },
                }],
                "StopGracePeriod": 2_000_000_000_u64,
            },
            "Placement": { "Constraints": ["node.role == worker", "node.hostname == nowhere"] },
            "RestartPolicy": { "Condition": "on-failure", "Delay": 5_000_000_000_u64, "MaxAttempts": 3, "Window": 0 },
            "ForceUpdate": 0, "Runtime": "container",
        },
        "EndpointSpec": { "Mode": "dnsrr", "Ports": [
            { "Name": "web", "Protocol": "tcp", "TargetPort": 80, "PublishedPort": 18_222, "PublishMode": "host" },
        ] },
    })
}

#[test]
fn a_service_is_returned_as_a_client_has_sent_it() {
    let demo = Demo::empty(&binary());
    let config = json!({ "Name": "idc", "Data": "eA==", "Labels": {} });
    let (code, config) = ask(&demo, "POST /v1.41/configs/create", &config);
    assert_eq!(code, 201, "{config}");
    let sent = sent_by_ansible(config["ID"].as_str().unwrap());
    let (code, made) = ask(&demo, "POST /v1.41/services/create", &sent);
    assert_eq!(code, 201, "{made}");
    let look = || ask(&demo, "GET /v1.41/services/idem", &Value::Null).1;
    let contains = |spec: &Value| {
        for part in ["/Labels", "/Mode", "/EndpointSpec", "/TaskTemplate/ContainerSpec", "/TaskTemplate/Placement"] {
            assert_eq!(spec.pointer(part), sent.pointer(part), "{part}");
        }
        assert_eq!(spec["TaskTemplate"]["RestartPolicy"], sent["TaskTemplate"]["RestartPolicy"]);
    };
    let first = look();
    contains(&first["Spec"]);
    // The same request again, as Ansible sends it in its next run.
    let version = &first["Version"]["Index"];
    let (code, answer) = ask(&demo, &format!("POST /v1.41/services/idem/update?version={version}"), &sent);
    assert_eq!(code, 200, "{answer}");
    assert_eq!(look()["Version"], first["Version"], "nothing has changed");

    // Another client changes one part. All others stay as they were sent.
    demo.run(&["service", "update", "--detach", "--constraint-add", "node.id!=x", "idem"]).ok();
    assert!(look()["Version"]["Index"].as_u64() > version.as_u64(), "the version rises");
    let changed = look()["Spec"].clone();
    let constraints = json!(["node.role==worker", "node.hostname==nowhere", "node.id!=x"]);
    assert_eq!(changed["TaskTemplate"]["Placement"]["Constraints"], constraints);
    assert_eq!(changed["EndpointSpec"], sent["EndpointSpec"]);
    let inspected = demo.run(&["service", "inspect", "idem"]).json()[0]["Spec"].clone();
    assert_eq!(inspected["TaskTemplate"]["ContainerSpec"]["Healthcheck"]["Retries"], 2);
    assert_eq!(inspected["EndpointSpec"]["Ports"][0]["PublishMode"], "host");
    assert_eq!(inspected["Labels"], sent["Labels"]);

    until("a waiting task has its reason", || {
        let (_, tasks) = ask(&demo, "GET /v1.41/tasks", &Value::Null);
        tasks[0]["Status"]["Err"].as_str()?.contains("no suitable node").then_some(())
    });
}

#[test]
fn clients_filter_jobs_and_networks_and_see_the_machine() {
    let demo = Demo::reused(&binary());
    let job = json!({
        "Name": "once", "Mode": { "ReplicatedJob": {} },
        "TaskTemplate": { "ContainerSpec": { "Image": "app:1" }, "Placement": { "Constraints": ["node.id==x"] } },
    });
    assert_eq!(ask(&demo, "POST /services/create", &job).0, 201);
    let count = |line: &str| ask(&demo, line, &Value::Null).1.as_array().map(Vec::len);
    assert_eq!(count("GET /services?filters=%7B%22mode%22%3A%5B%22replicated-job%22%5D%7D"), Some(1));
    assert_eq!(count("GET /services?filters=%7B%22mode%22%3A%5B%22replicated%22%5D%7D"), Some(0));
    assert_eq!(count("GET /networks?filters=%7B%22driver%22%3A%5B%22host%22%5D%7D"), Some(1));
    let (_, info) = ask(&demo, "GET /info", &Value::Null);
    assert!(info["NCPU"].as_u64() > Some(0) && info["MemTotal"].as_u64() > Some(1 << 20), "{info}");
    for line in ["POST /swarm/init", "POST /swarm/leave?force=true"] {
        let (code, refused) = ask(&demo, line, &json!({ "ListenAddr": "127.0.0.1:0" }));
        assert_eq!(code, 503, "{refused}");
        assert!(refused["message"].as_str().unwrap().starts_with("This node is already part of a swarm."), "{refused}");
    }
}

#[test]
fn a_label_is_changed_only_with_the_version_that_was_read() {
    let demo = Demo::reused(&binary());
    assert_eq!(ask(&demo, "POST /secrets/create", &json!({ "Name": "db", "Data": "eA==" })).0, 201);
    let version = ask(&demo, "GET /secrets/db", &Value::Null).1["Version"]["Index"].clone();
    let update = |team: &str| {
        let labels = json!({ "Name": "db", "Labels": { "team": team } });
        ask(&demo, &format!("POST /secrets/db/update?version={version}"), &labels)
    };
    assert_eq!(update("a").0, 200);
    let (code, refused) = update("b");
    assert_eq!(code, 500);
    assert!(refused["message"].as_str().unwrap().contains("update out of sequence"), "{refused}");
    assert_eq!(ask(&demo, "GET /secrets/db", &Value::Null).1["Spec"]["Labels"], json!({ "team": "a" }));
}

#[test]
fn a_value_is_replaced_only_with_the_version_that_was_read() {
    let demo = Demo::reused(&binary());
    assert_eq!(ask(&demo, "POST /secrets/create", &json!({ "Name": "db", "Data": "eA==" })).0, 201);
    let version = ask(&demo, "GET /secrets/db", &Value::Null).1["Version"]["Index"].clone();
    let update = |data: &str| {
        let sent = json!({ "Name": "db", "Labels": {}, "Data": data });
        ask(&demo, &format!("POST /secrets/db/update?version={version}"), &sent).0
    };
    assert_eq!([update("bmV4dA=="), update("eA==")], [200, 500]);
}

#[test]
fn an_unchanged_stack_file_does_not_restore_a_replaced_value() {
    let demo = Demo::reused(&binary());
    let deploy = |data: &str| {
        let sent = json!({ "Name": "db", "Labels": { "a": "b" }, "Data": data });
        // The old value may be erased between the two requests, which does not concern the client.
        let version = ask(&demo, "GET /secrets/db", &Value::Null).1["Version"]["Index"].clone();
        let (code, answer) = ask(&demo, &format!("POST /secrets/db/update?version={version}"), &sent);
        assert_eq!(code, 200, "{answer}");
        assert_eq!(ask(&demo, "GET /secrets/db", &Value::Null).1["Spec"]["Labels"], sent["Labels"]);
        demo.line("secret inspect db").json()[0]["Versions"].as_array().unwrap().len()
    };
    let leaked = "bGVha2Vk";
    let next = "bmV4dA==";
    let created = json!({ "Name": "db", "Labels": { "a": "b" }, "Data": leaked });
    assert_eq!(ask(&demo, "POST /secrets/create", &created).0, 201);
    demo.run(&["secret", "rotate", "db", "--generate", "9", "--erase-old", "--yes"]).ok();
    assert_eq!(deploy(leaked), 2, "the file still has the destroyed value");
    assert_eq!(deploy(next), 3, "the file has changed");
    assert_eq!(deploy(next), 3);
    let version = ask(&demo, "GET /secrets/db", &Value::Null).1["Version"]["Index"].clone();
    let (code, refused) = ask(&demo, &format!("POST /secrets/db/update?version={version}"), &created);
    assert!(code == 400 && refused.to_string().contains("the value of version 1 of secret db"), "{refused}");
    let template = json!({ "Name": "db", "Data": next, "Templating": { "Name": "golang" } });
    let (code, refused) = ask(&demo, &format!("POST /secrets/db/update?version={version}"), &template);
    assert!(code == 400 && refused.to_string().contains("template driver"), "{refused}");
}

#[test]
fn a_large_config_is_stored_but_not_a_secret_of_that_size() {
    let demo = Demo::reused(&binary());
    let data = |length: usize| "QUFB".repeat(length / 3);
    let send = |noun: &str, length| {
        let body = json!({ "Name": "big", "Data": data(length) });
        ask(&demo, &format!("POST /{noun}/create"), &body).0
    };
    assert_eq!([send("secrets", 900_000), send("configs", 1_024_002), send("configs", 1_023_999)], [400, 400, 201]);
    let stored = ask(&demo, "GET /configs/big", &Value::Null).1;
    assert_eq!(stored["Spec"]["Data"].as_str().map(str::len), Some(1_023_999 / 3 * 4));
}

#[test]
fn clients_get_an_event_for_each_change() {
    let demo = Demo::reused(&binary());
    let events = request(&demo, "GET /v1.41/events?filters=%7B%22type%22%3A%5B%22secret%22%5D%7D", &Value::Null);
    let mut lines = BufReader::new(events).lines().map(Result::unwrap);
    // The changes follow the head of the answer.
    assert!(lines.by_ref().take_while(|line| !line.is_empty()).any(|line| line.contains("200 OK")));
    demo.feed(&["config", "create", "site", "-"], b"x").ok();
    demo.run(&["secret", "create", "db", "--generate", "9"]).ok();
    demo.run(&["secret", "rm", "db"]).ok();
    let mut events = lines.filter_map(|line| serde_json::from_str::<Value>(&line).ok()).filter(Value::is_object);
    for action in ["create", "remove"] {
        let event = events.next().unwrap();
        assert_eq!((&event["Type"], &event["Action"]), (&json!("secret"), &json!(action)));
        assert_eq!((&event["Actor"]["Attributes"]["name"], &event["scope"]), (&json!("db"), &json!("swarm")));
    }
    let (code, nothing) = ask(&demo, "GET /events?since=0&until=1", &Value::Null);
    assert_eq!((code, nothing), (200, Value::Null));
}

#[test]
fn a_network_that_a_client_has_created_outlives_a_restart() {
    let mut demo = Demo::empty(&binary());
    let sent = json!({ "Name": "edge", "Driver": "overlay", "Attachable": true, "Labels": { "a": "b" } });
    let (code, made) = ask(&demo, "POST /networks/create", &sent);
    assert_eq!(code, 201, "{made}");
    assert_eq!(ask(&demo, "POST /networks/create", &sent).0, 409);
    assert_eq!(demo.stop(), 0);
    demo.start(&[]);
    let (_, kept) = ask(&demo, "GET /networks/edge", &Value::Null);
    for field in ["Name", "Driver", "Attachable", "Labels"] {
        assert_eq!(kept[field], sent[field], "{field}");
    }
    assert_eq!((&kept["Id"], &kept["Scope"]), (&made["Id"], &json!("swarm")));
    assert_eq!(ask(&demo, "DELETE /networks/edge", &Value::Null).0, 204);
    assert_eq!(ask(&demo, "GET /networks/edge", &Value::Null).0, 404);
}
