//! Checks that a cluster refuses invalid tokens, impostors, garbage and half-open connections with a clear reason, and
//! keeps working.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

use harness::netns::namespaces_or_skip;
use harness::until::until;

use crate::cluster::namespaces::Machines;

fn index(machines: &Machines) -> u64 {
    let status = machines.manager().ask(&["status"]).unwrap();
    status["index"].as_u64().unwrap_or_else(|| panic!("{status}"))
}

#[test]
fn an_invalid_join_token_is_refused_with_the_reason() {
    if !namespaces_or_skip("an_invalid_join_token_is_refused_with_the_reason") {
        return;
    }
    let machines = Machines::alone(&["m1", "other", "w1"]);
    machines.init(0);
    machines.init(1);
    let good = machines.token("worker");
    let joins = |token: &str| machines.try_join(2, token);
    let invalid: &[&str] = &["invalid join token"];
    for token in ["", "rubbish", "SWMTKN-1-", &good[..good.len() - 3], &good.replace("SWMTKN-1", "SWMTKN-9")] {
        joins(token).refused(2, invalid);
    }
    let foreign = machines.all[1].run(&["swarm", "join-token", "-q", "worker"]).ok();
    let refused = joins(foreign.trim());
    assert_ne!(refused.code, 0);
    assert!(refused.err.contains("another cluster") || refused.err.contains("root"), "{}", refused.err);

    // The secret part of the token is wrong, but the root is right.
    let (root, secret) = good.rsplit_once('-').unwrap();
    let wrong: String = secret.chars().map(|c| if c == '0' { '1' } else { '0' }).collect();
    let refused = joins(&format!("{root}-{wrong}"));
    assert_ne!(refused.code, 0);
    assert!(refused.err.contains("A valid join token is necessary to join this cluster"), "{}", refused.err);

    machines.all[0].run(&["swarm", "join-token", "--rotate", "-q", "worker"]).ok();
    let refused = joins(&good);
    assert!(refused.err.contains("A valid join token is necessary"), "rotated: {}", refused.err);

    let once = machines.all[0].run(&["swarm", "join-token", "--rotate", "-q", "--max-uses", "1", "worker"]).ok();
    joins(once.trim()).ok();
    machines.all[2].run(&["swarm", "leave"]).ok();
    let refused = joins(once.trim());
    assert!(refused.err.contains("used up") || refused.err.contains("used"), "{}", refused.err);

    let short = machines.all[0].run(&["swarm", "join-token", "--rotate", "-q", "--ttl", "1s", "worker"]).ok();
    let facts = || machines.all[0].ask(&["swarm", "join-token", "worker"]);
    until("the token has expired", || {
        let refused = joins(short.trim());
        assert!(facts().is_some());
        if refused.code == 0 {
            machines.all[2].run(&["swarm", "leave"]).ok();
            return None;
        }
        refused.err.contains("expired").then_some(())
    });
    let audit = machines.all[0].ask(&["audit", "ls"]).unwrap().to_string();
    assert!(audit.contains("node.join") && audit.contains("denied"), "the audit records joins and refusals");
}

#[test]
fn connections_without_a_certificate_do_not_disturb_the_cluster() {
    if !namespaces_or_skip("connections_without_a_certificate_do_not_disturb_the_cluster") {
        return;
    }
    let machines = Machines::cluster(&["m1", "m2", "w1"]);
    machines.manager().feed(&["secret", "create", "before", "-"], b"x").ok();
    let before = index(&machines);
    let mut held = Vec::new();
    for number in 0..40 {
        // Connect without a certificate from a host that is not in the cluster. Half of the connections also send
        // garbage.
        let mut child = machines
            .namespaces
            .host(machines.number("w1"))
            .command("bash")
            .args(["-c", "exec 3<>/dev/tcp/10.77.0.1/2377; head -c \"$1\" /dev/urandom >&3; read -t 20 -u 3 -n 1"])
            .args(["stranger", if number % 2 == 0 { "0" } else { "4096" }])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        assert!(child.try_wait().unwrap().is_none() || number % 2 == 1);
        held.push(child);
    }
    // The cluster must keep working while these connections are open.
    machines.manager().feed(&["secret", "create", "meanwhile", "-"], b"y").ok();
    for child in &mut held {
        let _ = child.kill();
        child.wait().unwrap();
    }
    assert!(index(&machines) > before);
    let refused = machines.named("w1").run(&["swarm", "info"]).ok();
    assert!(refused.contains("active") || refused.contains("Active"), "{refused}");
}

#[test]
fn a_manager_survives_garbage_on_its_local_socket() {
    if !namespaces_or_skip("a_manager_survives_garbage_on_its_local_socket") {
        return;
    }
    let machines = Machines::cluster(&["m1"]);
    for rubbish in [&b""[..], b"GET / HTTP/1.1\r\n\r\n", &[0xff; 9000]] {
        let mut stream = std::os::unix::net::UnixStream::connect(&machines.all[0].socket).unwrap();
        let _ = stream.write_all(rubbish);
        stream.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        let _ = stream.read(&mut [0; 64]);
    }
    assert!(machines.all[0].ask(&["node", "ls"]).is_some());
}

#[test]
fn a_join_sends_no_token_to_a_cluster_with_another_root() {
    if !namespaces_or_skip("a_join_sends_no_token_to_a_cluster_with_another_root") {
        return;
    }
    // The impostor has its own cluster, and answers in place of the real manager.
    let machines = Machines::alone(&["m1", "mallory", "w1"]);
    machines.init(0);
    machines.init(1);
    let token = machines.token("worker");
    let to = machines.all[1].address.clone();
    let arguments = ["swarm", "join", "--token-file", "-", "--advertise-addr", &machines.all[2].address, &to];
    let refused = machines.all[2].feed(&arguments, token.as_bytes());
    assert_ne!(refused.code, 0, "{}", refused.out);
    assert!(!refused.err.contains(token.trim()), "an error never contains the token");
    let heard = machines.all[1].log();
    assert!(!heard.contains(token.rsplit_once('-').unwrap().1), "the token's secret part was not sent");
    let audit = machines.all[1].ask(&["audit", "ls"]).unwrap().to_string();
    assert!(!audit.contains("Join/Admit"), "the connection ended in the handshake, before the join request");
}

#[test]
fn the_port_refuses_connections_without_tls() {
    if !namespaces_or_skip("the_port_refuses_connections_without_tls") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let daemon = harness::daemon::Daemon::local(&crate::binary(), dir.path(), "m1");
    let address = &daemon.address;
    daemon.run(&["swarm", "init", "--advertise-addr", address, "--listen-addr", address]).ok();
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    assert!(answer.len() < 64, "the response is at most a TLS alert: {answer:?}");
}
