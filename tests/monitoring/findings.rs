//! Checks that `wardroom status` has each kind of finding while its cause lasts.

use harness::process::Demo;
use harness::until::{exit_of, until};
use serde_json::Value;

use super::{begins, certificate, cluster, ends, finding, line, operator};
use crate::binary;
use crate::daemon::lifecycle::scratch;

#[test]
fn the_end_of_a_value_is_read_set_and_muted() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    manager.feed(&["secret", "create", "tls", "-"], &certificate(3)).ok();
    let version = &manager.ask(&["secret", "inspect", "tls"]).unwrap()[0]["Versions"][0];
    assert_eq!(version["CertificateNames"][0], "shop.example");
    let found = begins(manager, "secret-ends/tls");
    assert!(found["what"].as_str().unwrap().starts_with("the certificate in tls expires in "), "{found}");
    line(manager, "status --fail-on failure");
    manager.run(&["status", "--fail-on", "warning"]).refused(1, &["secret-ends/tls"]);

    manager.run(&["alert", "mute", "ends", "--for", "1d", "--reason", "x"]).refused(3, &["no finding or check"]);
    line(manager, "alert mute secret-ends --until 1d --reason ordered");
    assert!(line(manager, "status --fail-on warning").contains("Muted:     1 finding"));
    let all = line(manager, "status --all");
    assert!(all.contains(": ordered") && all.contains("no node is down"), "{all}");
    line(manager, "alert unmute secret-ends");

    manager.feed(&["secret", "rotate", "-y", "tls", "-"], &certificate(90)).ok();
    assert_eq!(finding(manager, "secret-ends/tls"), Some(Value::Null));
    line(manager, "secret update --expires 2020-01-01 tls");
    assert!(finding(manager, "secret-ends/tls").unwrap()["what"].as_str().unwrap().contains(" expired "));
    line(manager, "secret rotate -y --generate 32 --expires 1000h tls");
    assert!(line(manager, "secret ls").contains("in 42 days"));
    line(manager, "secret rollback -y tls");
    assert_eq!(manager.ask(&["secret", "ls"]).unwrap()[0]["ends"], "2020-01-01T00:00:00.000Z");
}

#[test]
fn a_real_cluster_gets_advice_and_a_demo_does_not() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    line(manager, "secret create --generate 32 db");
    let status = line(manager, "status --fail-on warning");
    for advice in [
        "no backup has been recorded",
        "autolock is off",
        "there is only one manager",
        "no alert receiver is configured",
    ] {
        assert!(status.contains(&format!("Advice:    {advice}")), "{status}");
    }
    let demo = Demo::empty(&binary());
    assert!(!demo.line("status").ok().contains("autolock is off"));
    assert!(demo.line("status --all").ok().contains("autolock is off"));
}

#[test]
fn values_are_found_where_they_do_not_belong() {
    const VALUE: &str = "k3Vq9-zXw71-Lm40p";
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    for (name, value) in [("dev.KEY", VALUE), ("prod.KEY", VALUE), ("dev.PORT", "8080"), ("prod.PORT", "8080")] {
        let label = format!("env={}", name.split('.').next().unwrap());
        manager.feed(&["secret", "create", "--label", &label, name, "-"], value.as_bytes()).ok();
    }
    for (noun, name, text) in
        [("secret", "url", r#"pg://u:{{secret "dev.KEY"}}@db"#), ("config", "db.ini", r#"pass={{secret "dev.KEY"}}"#)]
    {
        manager.feed(&[noun, "create", "--template-driver", "golang", name, "-"], text.as_bytes()).ok();
    }
    manager.feed(&["config", "create", "app.ini", "-"], format!("[db]\nport=8080\npass={VALUE}\n").as_bytes()).ok();
    line(manager, &format!("service create -d --name web --replicas 0 -e URL=pg://u:{VALUE}@db -e PORT=8080 -- true"));
    let names = ["exposed-value/web/URL", "exposed-value/config/app.ini", "same-value/dev.KEY"];
    for name in names {
        assert!(begins(manager, name)["what"].as_str().unwrap().contains("dev.KEY, prod.KEY"));
    }
    let all = line(manager, "status --all");
    assert!(!all.contains(VALUE) && !all.contains("/web/PORT") && !all.contains("same-value/dev.PORT"), "{all}");
    assert!(!all.contains("exposed-value/config/db.ini"), "a placeholder is no value: {all}");
    line(manager, "secret rotate -y --generate 32 dev.KEY");
    line(manager, "secret update --label-add wardroom.sensitive=false prod.KEY");
    for name in names {
        ends(manager, name);
    }
}

#[test]
fn an_erased_password_that_returns_opens_its_leak_again() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let url = |password: &str, host: &str| format!("postgres://app:{password}@{host}/shop").into_bytes();
    let is_open = || line(manager, "secret exposure db@1").contains("it is also in");
    manager.feed(&["secret", "create", "db", "-"], &url("Summer2024", "old")).ok();
    manager.feed(&["secret", "rotate", "db", "-", "-y", "--erase-old"], &url("Winter2025", "old")).ok();
    assert!(!is_open());

    let rotation = manager.feed(&["secret", "rotate", "db", "-", "-y"], &url("Summer2024", "new"));
    rotation.refused(0, &["has a password or key of db@1"]);
    assert!(is_open());
    begins(manager, "revoked-value/db");
    manager.feed(&["secret", "rotate", "db", "-", "-y", "--erase-old"], &url("Spring2026", "new")).ok();
    assert!(!is_open());
    ends(manager, "revoked-value/db");

    manager.feed(&["secret", "create", "app.json", "-"], br#"{"password": "Summer2024"}"#).ok();
    assert!(is_open());
    begins(manager, "revoked-value/app.json");
}

#[test]
fn the_values_of_a_removed_operator_are_rotated_in_one_plan() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let _ = operator(manager, dir.path(), "dan", "operator");
    line(manager, "secret create --generate 32 generated");
    manager.feed(&["secret", "create", "typed", "-"], b"value").ok();
    line(manager, "operator rm dan");
    assert_eq!(begins(manager, "former-operator/dan")["what"], "the removed operator dan could read 2 current values");
    assert_eq!(line(manager, "operator exposure --rotate -y dan"), "generated\n");
    let left = manager.ask(&["operator", "exposure", "dan"]).unwrap();
    assert_eq!((left.as_array().unwrap().len(), &left[0]["secret"]), (1, &"typed".into()));
    manager.feed(&["secret", "rotate", "-y", "typed", "-"], b"other").ok();
    ends(manager, "former-operator/dan");
    line(manager, "secret rollback -y typed");
    begins(manager, "former-operator/dan");
}

#[test]
fn people_are_noticed_outside_their_hours_and_networks() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let ben = operator(manager, dir.path(), "ben", "operator");
    let later = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(48);
    let hours = format!("{} 00:00-24:00", later.strftime("%a"));
    manager.run(&["alert", "update", "--hours", &hours, "--networks", "10.0.0.0/8"]).ok();
    let mut number = 0;
    // These findings end by themselves, so the cause goes on until both are seen.
    until("ben is noticed", || {
        number += 1;
        assert!(ben(&format!("secret create --generate 8 s{number}")).status.success());
        let is_found = |name| finding(manager, name).is_some_and(|found| !found.is_null());
        (is_found("outside-hours/ben") && is_found("outside-networks/ben")).then_some(())
    });
    line(manager, "alert update --hours any --networks 127.0.0.0/8");
    ends(manager, "outside-hours/ben");
    ends(manager, "outside-networks/ben");
}

#[test]
fn a_forwarder_that_has_stopped_is_noticed() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let file = dir.path().join("audit.jsonl");
    let mut forwarder = manager.command(&["audit", "forward", "--name", "siem"]).arg(file).spawn().unwrap();
    let name = until("the forwarder has reported", || {
        Some(manager.ask(&["alert", "ls"])?["forwarders"][0]["name"].as_str()?.to_owned())
    });
    forwarder.kill().unwrap();
    exit_of(&mut forwarder);
    line(manager, "secret create --generate 32 db");
    begins(manager, &format!("audit-forwarding/{name}"));
    line(manager, &format!("alert update --forwarder-gone {name}"));
    ends(manager, &format!("audit-forwarding/{name}"));
}

#[test]
fn a_team_cannot_test_guesses_at_the_values_of_another() {
    const VALUE: &[u8] = b"Bk7Zp3Vx91LmQw8r";
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    for team in ["shop", "bank"] {
        line(manager, &format!("team create {team} {team}_* {team}.*"));
        manager.feed(&["secret", "create", "--label", &format!("env={team}"), &format!("{team}.A"), "-"], VALUE).ok();
    }
    manager.feed(&["config", "create", "shop_guesses", "-"], VALUE).ok();
    let found = begins(manager, "exposed-value/config/shop_guesses");
    assert_eq!(found["what"], "config shop_guesses contains the value of shop.A");
    assert!(!line(manager, "status --all").contains("same-value/"));

    manager.feed(&["secret", "create", "shop.guess", "-"], b"Wq4Jd8Ns27KxTb5v").ok();
    line(manager, "secret revoke -y shop.guess");
    manager.feed(&["secret", "create", "bank.B", "-"], b"Wq4Jd8Ns27KxTb5v").ok();
    assert!(!line(manager, "secret exposure shop.guess").contains("bank.B"));
}
