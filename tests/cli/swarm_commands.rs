//! Checks the commands for the cluster as a whole: join tokens, nodes, settings, the leader and the root certificate.
//! Output matches Docker's where Docker has the same command.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};

use harness::process::Demo;
use harness::until::{exit_of, until};
use serde_json::Value;

use crate::binary;

fn rows(demo: &Demo) -> Vec<Value> {
    let nodes = demo.run(&["node", "ls", "--format", "json"]).json();
    nodes.as_array().unwrap().clone()
}

fn leader(demo: &Demo) -> String {
    until("a manager leads", || {
        let rows = rows(demo);
        let leader = rows.iter().find(|row| row["manager_status"] == "leader")?;
        Some(leader["hostname"].as_str().unwrap().to_owned())
    })
}

fn root(demo: &Demo) -> Value {
    demo.line("swarm ca --format json").json()
}

#[test]
fn join_tokens_are_shown_and_replaced() {
    let demo = Demo::empty(&binary());
    let token = |role: &str| demo.run(&["swarm", "join-token", "-q", role]).ok();
    let first = token("worker");
    assert!(first.starts_with("SWMTKN-1-") && first.len() == 86, "{}", first.len());
    assert_eq!(token("worker"), first, "reading the token does not change it");
    assert_ne!(token("manager"), first);
    let output = demo.run(&["swarm", "join-token", "worker"]).ok();
    let line = format!("    wardroom swarm join --token {} 127.0.0.", first.trim());
    assert!(
        output.starts_with("To add a worker to this swarm, run the following command:\n\n") && output.contains(&line),
        "{output}"
    );
    let output = demo.run(&["swarm", "join-token", "--rotate", "worker"]).ok();
    assert!(output.starts_with("Successfully rotated worker join token.\n\nTo add a worker"), "{output}");
    assert!(!output.contains(first.trim()) && token("worker") != first);

    let limited = demo.run(&["swarm", "join-token", "--rotate", "--ttl", "1h", "--max-uses", "2", "worker"]);
    assert!(limited.err.contains("is valid for 2 more nodes"), "{}", limited.err);
    let info = demo.run(&["swarm", "join-token", "worker", "--format", "json"]).json();
    assert_eq!((&info["max_uses"], &info["uses"]), (&2.into(), &0.into()));
    assert!(info["expires"].as_str().unwrap().ends_with('Z'), "{info}");

    demo.run(&["swarm", "join-token", "boss"]).refused(2, &["unknown role boss"]);
    demo.run(&["swarm", "join-token", "--ttl", "1h", "worker"]).refused(2, &["--rotate"]);
    let audit = demo.run(&["audit", "ls"]);
    assert!(audit.out.contains("token.rotate") && !audit.out.contains("SWMTKN"), "{}", audit.out);
}

#[test]
fn nodes_are_labelled_and_drained_and_only_removed_when_down() {
    let demo = Demo::empty(&binary());
    demo.run(&["node", "update", "--label-add", "zone=eu", "--availability", "drain", "worker-1"]).ok();
    let row = |hostname: &str| rows(&demo).into_iter().find(|row| row["hostname"] == hostname).unwrap();
    assert_eq!(row("worker-1")["availability"], "drain");
    assert_eq!(row("worker-1")["labels"]["zone"], "eu");
    demo.line("service create --name web --replicas 2 --update-monitor 0s -- sleep 1000").ok();
    let tasks = demo.run(&["node", "ps", "worker-2", "--format", "json"]).json();
    assert_eq!(tasks.as_array().unwrap().len(), 2, "a drained node gets no tasks: {tasks}");
    demo.run(&["node", "update", "--label-rm", "zone", "--availability", "active", "worker-1"]).ok();
    assert_eq!(row("worker-1")["labels"], serde_json::json!({}));
    demo.run(&["node", "update", "worker-1"]).refused(2, &["nothing to change"]);
    demo.run(&["node", "update", "--label-add", "a=b", "worker-9"]).refused(3, &["node worker-9 not found"]);

    demo.run(&["node", "rm", "worker-1"]).refused(7, &["is not down and can't be removed"]);
    let manager = leader(&demo);
    demo.run(&["node", "rm", &manager]).refused(
        7,
        &["is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal"],
    );
    assert_eq!(
        demo.run(&["node", "promote", "manager-1", "manager-2"]).ok(),
        "Node manager-1 is already a manager.\nNode manager-2 is already a manager.\n"
    );
    let plan = demo.run(&["node", "demote", "--plan", &manager]).ok();
    assert!(plan.contains(&manager) && plan.contains("ACTION"), "{plan}");
    assert_eq!(rows(&demo).iter().filter(|row| row["role"] == "manager").count(), 3);
    let page = demo.run(&["node", "inspect", "self", "--pretty"]).ok();
    assert!(page.contains("Manager Status:\n Address:") && page.contains("Certificate:"), "{page}");
    demo.run(&["node", "inspect", "self", "--pretty", "--format", "json"]).refused(2, &["pretty template"]);
    demo.run(&["swarm", "init"]).refused(1, &["wardroom daemon"]);
}

#[test]
fn settings_can_be_changed_and_the_leader_can_step_down() {
    let demo = Demo::empty(&binary());
    assert_eq!(
        demo.run(&["swarm", "update", "--cert-expiry", "48h", "--task-history-limit", "2"]).ok(),
        "Swarm updated.\n"
    );
    assert_eq!(root(&demo)["certificate_life_ms"], 48 * 3_600_000);
    demo.run(&["swarm", "update", "--cert-expiry", "30m"]).refused(2, &["minimum certificate expiry time is: 1h0m0s"]);
    demo.run(&["swarm", "update"]).refused(2, &["nothing to change"]);
    let before = leader(&demo);
    let other = ["manager-1", "manager-2"].into_iter().find(|name| *name != before).unwrap();
    let output = demo.run(&["swarm", "step-down", other]).ok();
    assert!(output.starts_with(&format!("Manager {other} is now the leader")), "{output}");
    assert_eq!(leader(&demo), other);
    demo.run(&["swarm", "step-down", "worker-1"]).refused(7, &["not a manager"]);
    demo.feed(&["secret", "create", "afterwards", "-"], b"v").ok();
}

#[test]
fn the_root_certificate_of_a_running_cluster_is_replaced() {
    let mut demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"value").ok();
    demo.line("service create --name web --update-monitor 0s --secret db -- sleep 1000").ok();
    let before = root(&demo);
    let token = demo.run(&["swarm", "join-token", "-q", "worker"]).ok();
    assert_eq!(demo.run(&["swarm", "ca"]).ok(), before["certificate"].as_str().unwrap());
    demo.line("swarm ca --cert-expiry 2h")
        .refused(2, &["`--cert-expiry` flag requires the `--rotate` flag to update the CA"]);
    let plan = demo.run(&["swarm", "ca", "--rotate", "--plan"]).ok();
    assert!(plan.contains("ACTION"), "{plan}");
    assert_eq!(root(&demo), before, "a plan changes nothing");

    let output = demo.run(&["swarm", "ca", "--rotate"]);
    assert!(output.err.contains("rotated TLS certificates: 5/5 nodes"), "{}", output.err);
    let after = root(&demo);
    assert_eq!(output.ok(), after["certificate"].as_str().unwrap());
    assert_ne!(after["fingerprint"], before["fingerprint"]);
    assert_ne!(
        demo.run(&["swarm", "join-token", "-q", "worker"]).ok(),
        token,
        "join tokens contain the digest of the new root"
    );
    let issuers: Vec<Value> = rows(&demo).iter().map(|row| row["certificate_issuer"].clone()).collect();
    assert!(issuers.iter().all(|issuer| *issuer == after["fingerprint"]), "{issuers:?}");
    assert_eq!(demo.stop(), 0);
    demo.start(&[]);
    demo.feed(&["secret", "rotate", "db", "-", "--yes"], b"another").ok();
}

#[test]
fn a_rotation_policy_changes_without_a_new_value() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-", "-l", "tier=1"], b"value").ok();
    let update = [
        "secret",
        "update",
        "--label-add",
        "team=a",
        "--label-rm",
        "tier",
        "--max-age",
        "90d",
        "--keep",
        "2",
        "--lease",
        "1h",
        "db",
    ];
    assert_eq!(demo.run(&update).ok(), "db\n");
    let secret = demo.run(&["secret", "inspect", "db"]).json()[0].clone();
    assert_eq!(secret["Spec"]["Labels"], serde_json::json!({ "team": "a" }));
    assert_eq!(secret["LeaseMs"], 3_600_000);
    assert_eq!((&secret["KeepVersions"], &secret["Current"]), (&2.into(), &1.into()));
    assert!(demo.run(&["secret", "versions", "db"]).err.contains("1h0m0s"));
    demo.run(&["secret", "update", "db"]).refused(2, &["nothing to change"]);
    demo.run(&["secret", "update", "--lease", "soon", "db"]).refused(2, &["invalid duration"]);
    demo.run(&["secret", "update", "--keep", "3", "dbb"]).refused(3, &["not found", "db"]);
}

#[test]
fn read_only_commands_change_nothing() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"value").ok();
    // The cluster also records changes of its own. Count only those that an operator requested.
    let asked_for = || {
        let audit = demo.run(&["audit", "ls", "--format", "json"]).json();
        let actors = audit["records"].as_array().unwrap().iter().map(|record| &record["actor"]);
        let people = actors.filter(|actor| actor.as_str().is_some_and(|actor| actor.starts_with("admin:")));
        people.count()
    };
    let before = asked_for();
    assert!(before > 0, "the creation of the secret is recorded");
    for line in [
        &["secret", "rm", "db"][..],
        &["secret", "revoke", "--yes", "db"],
        &["node", "demote", "manager-1"],
        &["swarm", "join-token", "--rotate", "worker"],
        &["swarm", "ca", "--rotate"],
        &["operator", "add", "ada", "--role", "viewer"],
    ] {
        demo.run(&[&["--read-only"], line].concat()).refused(4, &["changes the cluster", "--read-only"]);
    }
    demo.run(&["--read-only", "secret", "ls"]).ok();
    demo.run(&["--read-only", "secret", "revoke", "--plan", "db"]).ok();
    assert_eq!(asked_for(), before, "no change was recorded");
}

/// The response to a scraper, with its headers.
fn fetched(address: &str, path: &str) -> String {
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn prometheus_reads_the_state_of_the_cluster() {
    let mut demo = Demo::empty(&binary());
    let mut server =
        demo.command(&["metrics", "--listen", "127.0.0.1:0"]).stdout(std::process::Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(server.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let address = line.trim().strip_prefix("http://").unwrap().strip_suffix("/metrics").unwrap();
    let page = fetched(address, "/metrics");
    assert!(page.starts_with("HTTP/1.1 200") && page.contains("text/plain; version=0.0.4"), "{page}");
    for figure in ["up 1", "has_leader 1", "workers{state=\"ready\"} 2"] {
        assert!(page.contains(&format!("\nwardroom_{figure}\n")), "{figure} in {page}");
    }
    assert!(fetched(address, "/healthz").starts_with("HTTP/1.1 200"));
    assert!(fetched(address, "/").starts_with("HTTP/1.1 404"));
    // A socket file that a killed process has left.
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("metrics.sock");
    drop(UnixListener::bind(&socket).unwrap());
    let socket_path = socket.display().to_string();
    let mut second = demo.command(&["metrics", "--listen", &socket_path]).spawn().unwrap();
    let mut stream = until("the metrics are served on a Unix socket", || UnixStream::connect(&socket).ok());
    stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.ends_with("ok\n"), "{answer}");
    second.kill().unwrap();
    exit_of(&mut second);
    demo.stop();
    assert!(fetched(address, "/metrics").contains("\nwardroom_up 0\n"));
    assert!(fetched(address, "/healthz").starts_with("HTTP/1.1 503"));
    server.kill().unwrap();
    exit_of(&mut server);
}
