//! Checks that the engine stores no secret value: not in its description of a container, its logs or its data
//! directory.

use std::process::Command;
use std::time::Duration;

use super::fixture::{CANARY, bench, docker, until_line};

#[tokio::test(flavor = "multi_thread")]
async fn the_engine_stores_no_secret_value() {
    let Some(bench) = bench("the_engine_stores_no_secret_value") else {
        return;
    };
    bench.publish(&[("db", CANARY), ("/etc/key", CANARY)]);
    // The program prints the secret. Its output must be only in the worker's log, which is in memory.
    let job = bench.job("cat /run/secrets/db /etc/key; echo; echo printed; while :; do sleep 0.05; done");
    let mut running = bench.start_with(&job, &["/etc/key"]).await;
    until_line(&job, "printed").await;
    assert!(super::fixture::lines(&job)[0].contains(CANARY), "the program has printed the secret");
    let inspected = docker(&["inspect", &bench.container()]);
    assert!(inspected.contains("/run/secrets") && !inspected.contains(CANARY), "{inspected}");
    let logs = Command::new("docker").args(["logs", &bench.container()]).output().unwrap();
    let logs = [logs.stdout, logs.stderr].concat();
    assert!(!String::from_utf8_lossy(&logs).contains(CANARY));
    let dir = docker(&["info", "--format", "{{.DockerRootDir}}"]);
    let found = Command::new("grep").args(["-rlF", CANARY, &dir]).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&found.stdout), "", "files of the engine with the value in them");
    running.stop(Duration::from_millis(10)).await;
}
