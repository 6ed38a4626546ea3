//! Checks that a container runs with the settings of its service, and is removed after its task, even if the worker was
//! killed.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use harness::engine::{IMAGE, PARENTS_IMAGE};
use wardroom_agent::executor::{Containers, Executor, LocalEngine, WorkloadEvent};
use wardroom_api::v1::{HealthCheck, Port, Protocol};

use super::fixture::{Bench, TIMEOUT, bench, containers, docker, next, until_line};

/// Contains the node name in the process that runs as the killed worker.
const WORKER: &str = "WARDROOM_TEST_WORKER";
/// Prints the labels that name a container's worker, as options.
const OWNER_LABELS: &str = concat!(
    r#"--label=wardroom.node={{index .Config.Labels "wardroom.node"}} "#,
    r#"--label=wardroom.life={{index .Config.Labels "wardroom.life"}} "#,
    r#"--label=wardroom.root={{index .Config.Labels "wardroom.root"}}"#,
);

#[tokio::test(flavor = "multi_thread")]
async fn stop_signals_then_kills_and_removes_the_container() {
    let Some(bench) = bench("stop_signals_then_kills_and_removes_the_container") else {
        return;
    };
    bench.publish(&[("db", "one")]);
    let job = bench.job_with("trap 'exit 7' INT; echo ready; while :; do sleep 0.01; done", |run| {
        run.stop_signal = "SIGINT".into();
    });
    let mut willing = bench.start(&job).await;
    until_line(&job, "ready").await;
    assert!(willing.pid() > 0);
    assert_eq!(willing.stop(TIMEOUT).await.code, 7);
    assert_eq!(docker(&["ps", "-aq", "--filter", &format!("name={}", bench.container())]), "");
    let job = bench.job("trap '' TERM; echo ready; while :; do sleep 0.01; done");
    let mut deaf = bench.start(&job).await;
    until_line(&job, "ready").await;
    assert_eq!(deaf.stop(Duration::from_millis(100)).await.code, 137);
    assert_eq!(docker(&["ps", "-aq", "--filter", &format!("name={}", bench.container())]), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_reach_the_program() {
    let Some(bench) = bench("signals_reach_the_program") else { return };
    bench.publish(&[]);
    let job = bench.job("trap 'echo hangup; exit 0' HUP; echo ready; while :; do sleep 0.01; done");
    let mut running = bench.start(&job).await;
    until_line(&job, "ready").await;
    running.signal("SIGHUP").await.unwrap();
    assert_eq!(next(&mut running).await, WorkloadEvent::Ended(running.wait().await));
    until_line(&job, "hangup").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_engines_health_check_decides_whether_a_task_is_healthy() {
    let Some(bench) = bench("the_engines_health_check_decides_whether_a_task_is_healthy") else {
        return;
    };
    bench.publish(&[("db", "one")]);
    let line = "test -e /tmp/ill && { echo not well; exit 1; }; cat /run/secrets/db";
    let health = HealthCheck {
        test: vec!["CMD-SHELL".into(), line.into()],
        interval_ms: 100,
        timeout_ms: 10_000,
        retries: 2,
        ..HealthCheck::default()
    };
    let job = bench.job_with("trap ': > /tmp/ill' HUP; while :; do sleep 0.01; done", |run| {
        run.health = Some(health);
    });
    let mut running = bench.start(&job).await;
    assert!(running.has_health_check());
    assert_eq!(next(&mut running).await, WorkloadEvent::Healthy);
    running.signal("SIGHUP").await.unwrap();
    assert_eq!(next(&mut running).await, WorkloadEvent::Unhealthy("not well (exit code 1)".into()));
    running.stop(Duration::from_millis(10)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_container_has_the_settings_of_its_service() {
    let Some(bench) = bench("the_container_has_the_settings_of_its_service") else {
        return;
    };
    bench.publish(&[]);
    let job = bench.job_with("cat /etc/hostname; pwd; echo $GREETING; id -G; echo ready; sleep 1000", |run| {
        run.hostname = "box".into();
        run.dir = "/etc".into();
        run.env = vec!["GREETING=good morning".into()];
        run.groups = vec!["4444".into()];
        run.init = true;
        run.ports = vec![Port { published: 0, target: 80, protocol: Protocol::Tcp.into(), ..Port::default() }];
        run.container_labels = [("team".to_owned(), "pay".to_owned())].into();
    });
    let mut running = bench.start(&job).await;
    until_line(&job, "ready").await;
    assert_eq!(super::fixture::lines(&job), ["box", "/etc", "good morning", "0 4444", "ready"]);
    let inspect = |format: &str| docker(&["inspect", "--format", format, &bench.container()]);
    assert_eq!(inspect("{{.HostConfig.LogConfig.Type}} {{.HostConfig.Init}}"), "none true");
    assert_eq!(inspect("{{index .Config.Labels \"team\"}} {{index .Config.Labels \"wardroom.task\"}}"), "pay t1");
    assert_ne!(inspect("{{(index .NetworkSettings.Ports \"80/tcp\" 0).HostPort}}"), "");
    running.stop(Duration::from_millis(10)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_image_or_command_is_reported() {
    let Some(bench) = bench("a_missing_image_or_command_is_reported") else {
        return;
    };
    bench.publish(&[]);
    let missing = bench.job_with("true", |run| run.image = "127.0.0.1:1/none".into());
    let message = bench.containers.prepare(&missing).await.err().unwrap().to_string();
    assert!(
        message.starts_with("image 127.0.0.1:1/none is not on this node and cannot be pulled: ")
            && message.contains("refused"),
        "{message}"
    );
    let not_found = bench.job_with("", |run| run.command = vec!["no-such-command".into()]);
    let message =
        bench.containers.start(&not_found, &[]).await.err().expect("a missing command cannot be started").to_string();
    assert!(message.starts_with("cannot start 'wardroom-test") && message.contains("no-such-command"), "{message}");
    assert_eq!(containers(&format!("wardroom.node={}", bench.node)), Vec::<String>::new(), "no container is left");
}

#[test]
fn a_container_of_a_killed_worker_is_removed_at_its_next_start() {
    if let Ok(node) = std::env::var(WORKER) {
        return worker(node);
    }
    let Some(mut bench) = bench("a_container_of_a_killed_worker_is_removed_at_its_next_start") else {
        return;
    };
    let node = format!("{}killed", bench.node);
    let mut killed = Command::new(std::env::current_exe().unwrap())
        .args([
            "containers::executor::lifecycle::a_container_of_a_killed_worker_is_removed_at_its_next_start",
            "--nocapture",
        ])
        .env(WORKER, &node)
        .env(PARENTS_IMAGE, &*IMAGE)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(killed.stdout.take().unwrap()).lines();
    assert!(lines.map(Result::unwrap).any(|line| line.ends_with("container runs")));
    let label = format!("wardroom.node={node}");
    let found = containers(&label);
    assert_eq!(found.len(), 1);
    // An image as a worker creates it for a read-only container, before that container exists.
    docker(&["commit", "--change", "LABEL wardroom.links=", &found[0]]);
    let images =
        || docker(&["images", "-q", "--filter", "label=wardroom.links", "--filter", &format!("label={label}")]);
    // A network as a worker creates it, before its first container is in it.
    let owner = docker(&["inspect", "--format", OWNER_LABELS, &found[0]]);
    let create = ["network", "create", "--label", "wardroom.network", &node].into_iter().chain(owner.split(' '));
    docker(&create.collect::<Vec<_>>());
    let networks = || docker(&["network", "ls", "-q", "--filter", &format!("label={label}")]);
    let neighbour = Containers::new(LocalEngine::from_environment(), "cluster1", "neighbour");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(neighbour.remove_leftovers());
    assert_eq!(containers(&label).len(), 1, "containers of other running workers are kept");
    assert_ne!(images(), "", "and so are their images");
    assert_ne!(networks(), "", "and their networks");
    killed.kill().unwrap();
    killed.wait().unwrap();
    assert_eq!(containers(&label).len(), 1, "the container keeps running without its worker");
    runtime.block_on(Containers::new(LocalEngine::from_environment(), "cluster1", &node).remove_leftovers());
    assert_eq!((containers(&label), images(), networks()), (Vec::<String>::new(), String::new(), String::new()));
    // The files of the killed worker are removed with the test's own.
    let left = Bench::of(node);
    wardroom_agent::files::Files::wipe(&left.files).unwrap();
    bench.node.push_str("done");
}

/// Runs as a worker with one container, prints a line once it runs, and waits to be killed.
#[expect(clippy::print_stdout, reason = "the test reads this line")]
fn worker(node: String) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let bench = Bench::of(node);
    bench.publish(&[("db", "one")]);
    let _running = runtime.block_on(bench.start(&bench.job("sleep 1000")));
    println!("container runs");
    loop {
        std::thread::park();
    }
}
