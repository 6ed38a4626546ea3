//! Checks that problems reach somebody: findings, alerts, scheduled backups, and the real Prometheus and Alertmanager.

mod alerts;
mod backups;
mod findings;
mod fixes;
mod prometheus;

use std::path::Path;

use harness::daemon::Daemon;
use harness::until::until;
use jiff::{ToSpan, ZonedDateTime};
use serde_json::Value;

use crate::daemon::lifecycle::{daemon, join};

/// A cluster of so many managers, whose findings begin and end after a second.
fn cluster(dir: &Path, managers: usize) -> Vec<Daemon> {
    let daemons: Vec<Daemon> = (1..=managers).map(|number| daemon(dir, &format!("m{number}"))).collect();
    let first = &daemons[0];
    first.run(&["swarm", "init", "--name", "prod", "--listen-addr", &first.address]).ok();
    for other in &daemons[1..] {
        join(other, first, "manager").ok();
    }
    until("all managers vote", || {
        let status = first.ask(&["raft", "status"])?;
        let votes = |manager: &&Value| ["leader", "follower"].iter().any(|role| manager["role"] == *role);
        (status["managers"].as_array()?.iter().filter(votes).count() == managers).then_some(())
    });
    line(first, "alert update --delay 1s");
    daemons
}

/// Runs a command that must succeed.
fn line(daemon: &Daemon, args: &str) -> String {
    daemon.run(&args.split(' ').collect::<Vec<_>>()).ok()
}

/// The finding with that name, or `Null`. `None` while the cluster does not answer.
fn finding(daemon: &Daemon, name: &str) -> Option<Value> {
    let status = daemon.ask(&["status"])?;
    Some(status["findings"].as_array()?.iter().find(|finding| finding["name"] == name).cloned().unwrap_or_default())
}

/// Waits until the leader has recorded the finding.
fn begins(daemon: &Daemon, name: &str) -> Value {
    until(&format!("{name} begins"), || finding(daemon, name).filter(|found| found["since"].as_str() > Some("")))
}

fn ends(daemon: &Daemon, name: &str) {
    until(&format!("{name} ends"), || finding(daemon, name).filter(Value::is_null));
}

/// A key and a certificate for shop.example, which ends at the beginning of a day.
fn certificate(days_from_now: i32) -> Vec<u8> {
    let end = ZonedDateTime::now().date() + days_from_now.days();
    let mut params = rcgen::CertificateParams::new(["shop.example".to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(end.year().into(), end.month().unsigned_abs(), end.day().unsigned_abs());
    let key = rcgen::KeyPair::generate().unwrap();
    (key.serialize_pem() + &params.self_signed(&key).unwrap().pem()).into_bytes()
}

/// Adds an operator, and returns a function that runs a command as that operator.
fn operator(daemon: &Daemon, dir: &Path, name: &str, role: &str) -> impl Fn(&str) -> std::process::Output + use<> {
    let bundle = dir.join(format!("{name}.bundle"));
    line(daemon, &format!("operator add {name} --role {role} --out {}", bundle.display()));
    let host = format!("wardroom://{}", daemon.address);
    move |args| {
        let mut command = std::process::Command::new(crate::binary());
        command.args(["--host", &host, "--bundle"]).arg(&bundle).args(args.split(' ')).output().unwrap()
    }
}
