//! Checks the metrics and the rules with `promtool`, and the alerts with the real Alertmanager.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use harness::ports::reserved_port;
use harness::receiver::Receiver;
use harness::servers::{Server, start_server};
use harness::skip::installed_or_skip;
use harness::until::until;

use super::{begins, certificate, cluster, line, operator};
use crate::daemon::lifecycle::scratch;

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../assets/packages/prometheus-rules.yml");

fn prometheus_or_skip(test: &str) -> bool {
    installed_or_skip(test, "prometheus", &["promtool", "prometheus-alertmanager"])
}

fn succeeds(promtool: &mut Command) {
    let output = promtool.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
fn promtool_accepts_the_metrics_and_the_rules_fire_for_them() {
    if !prometheus_or_skip("promtool_accepts_the_metrics_and_the_rules_fire_for_them") {
        return;
    }
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    manager.feed(&["secret", "create", "tls", "-"], &certificate(3)).ok();
    line(manager, &format!("backup create -r {} {}/b.age", crate::cli::backup::RECIPIENT, dir.path().display()));
    let page = line(manager, "metrics");
    let samples: Vec<&str> = page.lines().filter(|line| !line.starts_with('#')).collect();
    for name in
        ["refusals_total", "next_end_timestamp", "backup_age", "manager_disk_full", "manager_sync", "manager_lag"]
    {
        assert!(samples.iter().any(|sample| sample.starts_with(&format!("wardroom_{name}"))), "{name}:\n{page}");
    }
    let metrics = dir.path().join("metrics");
    fs::write(&metrics, &page).unwrap();
    succeeds(Command::new("promtool").args(["check", "metrics"]).stdin(File::open(&metrics).unwrap()));

    let series = samples.iter().filter(|sample| !sample.contains("slow-disk")).map(|sample| {
        let (name, value) = sample.rsplit_once(' ').unwrap();
        serde_json::json!({ "series": name, "values": format!("{value}+0x5") })
    });
    let alert = serde_json::json!({
        "exp_labels": { "name": "secret-ends", "severity": "warning" },
        "exp_annotations": { "summary": "The check secret-ends has 1 finding(s).", "command": "wardroom status" },
    });
    let test = serde_json::json!({ "rule_files": [RULES], "tests": [{
        "interval": "1m",
        "input_series": series.collect::<Vec<_>>(),
        "alert_rule_test": [
            { "eval_time": "3m", "alertname": "WardroomFinding", "exp_alerts": [alert] },
            { "eval_time": "3m", "alertname": "WardroomNoLeader", "exp_alerts": [] },
        ],
    }] });
    let file = dir.path().join("test.yml");
    fs::write(&file, test.to_string()).unwrap();
    succeeds(Command::new("promtool").args(["test", "rules"]).arg(file));
}

/// An Alertmanager that passes each alert on by itself.
fn alertmanager(dir: &Path, receiver: &Receiver) -> Server {
    let config = serde_json::json!({
        "route": { "receiver": "test", "group_by": ["..."], "group_wait": "0s", "group_interval": "1s" },
        "receivers": [{ "name": "test", "webhook_configs": [{ "url": receiver.url("/") }] }],
    });
    fs::write(dir.join("alertmanager.yml"), config.to_string()).unwrap();
    let port = reserved_port();
    let mut command = Command::new("prometheus-alertmanager");
    command.current_dir(dir).args(["--config.file=alertmanager.yml", "--storage.path=alertmanager"]);
    command.args(["--cluster.listen-address=", &format!("--web.listen-address=127.0.0.1:{port}")]);
    start_server(command, port)
}

#[test]
fn each_finding_reaches_alertmanager_once_and_is_resolved() {
    const NAMES: [&str; 3] = ["manager-down/m3", "secret-ends/tls", "refusals/cleo"];
    if !prometheus_or_skip("each_finding_reaches_alertmanager_once_and_is_resolved") {
        return;
    }
    let dir = scratch();
    let mut managers = cluster(dir.path(), 3);
    let mut third = managers.remove(2);
    let first = &managers[0];
    let receiver = Receiver::start();
    let server = alertmanager(dir.path(), &receiver);
    let states = |name: &str| -> Vec<String> {
        let alerts = receiver.accepted().into_iter().map(|request| request.body["alerts"][0].clone());
        alerts
            .filter(|alert| alert["labels"]["name"] == name)
            .map(|alert| alert["status"].as_str().unwrap().to_owned())
            .collect()
    };
    let cleo = operator(first, dir.path(), "cleo", "viewer");
    // Refusals count for ten times the delay, which must be enough for a busy machine to make them.
    line(first, "alert update --delay 3s");
    line(first, &format!("alert add am alertmanager --heartbeat 1s --url http://{}", server.address()));

    first.feed(&["secret", "create", "tls", "-"], &certificate(3)).ok();
    assert_eq!(cleo(&format!("secret rm {}", ["tls"; 20].join(" "))).status.code(), Some(4));
    begins(first, "refusals/cleo");
    assert_eq!(third.stop(), 0);
    until("all findings fire", || NAMES.iter().all(|name| !states(name).is_empty()).then_some(()));

    third.start();
    first.feed(&["secret", "rotate", "-y", "tls", "-"], &certificate(90)).ok();
    until("all findings are resolved", || NAMES.iter().all(|name| states(name).len() > 1).then_some(()));
    assert_eq!(NAMES.map(states), [["firing", "resolved"]; 3]);
    assert!(receiver.accepted().iter().any(|request| request.body["commonLabels"]["alertname"] == "heartbeat"));
}

#[test]
fn two_clusters_with_one_name_share_no_alert() {
    if !prometheus_or_skip("two_clusters_with_one_name_share_no_alert") {
        return;
    }
    let dirs = [scratch(), scratch()];
    let receiver = Receiver::start();
    let server = alertmanager(dirs[0].path(), &receiver);
    let managers = dirs.each_ref().map(|dir| cluster(dir.path(), 1).remove(0));
    let clusters = |check: &str, status: &str| -> BTreeSet<String> {
        let alerts = receiver.accepted().into_iter().map(|request| request.body["alerts"][0].clone());
        let alerts = alerts.filter(|alert| alert["labels"]["alertname"] == check && alert["status"] == status);
        alerts.map(|alert| alert["labels"]["cluster_id"].to_string()).collect()
    };
    for manager in &managers {
        line(manager, &format!("alert add am alertmanager --heartbeat 1s --url http://{}/#/alerts", server.address()));
        manager.feed(&["secret", "create", "tls", "-"], &certificate(3)).ok();
    }
    let are_both_firing = |check| clusters(check, "firing").len() == 2;
    until("each has its own alerts", || (are_both_firing("secret-ends") && are_both_firing("heartbeat")).then_some(()));
    managers[0].feed(&["secret", "rotate", "-y", "tls", "-"], &certificate(90)).ok();
    until("one is resolved", || (clusters("secret-ends", "resolved").len() == 1).then_some(()));
}
