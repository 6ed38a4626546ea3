//! Checks that a key is recognized in any format and place, and that a value without it replaces none.

use std::fs;

use harness::process::Demo;
use harness::skip::installed_or_skip;
use harness::until::until;

use super::retire_hook::{await_destroyed, await_finding, demo, put_hook, retired, rotate};
use crate::binary;

#[test]
fn an_incomplete_file_replaces_no_key() {
    let demo = demo();
    let key = "-----BEGIN OPENSSH PRIVATE KEY-----\n".to_owned()
        + &"b3BlbnNzaC1rZXktdjEAAAAABG5vbmU\n".repeat(7)
        + "-----END OPENSSH PRIVATE KEY-----\n";
    for (name, value) in [("ssh", key.as_str()), ("json", r#"{"key":"sk_A9fK2mQ7xLp4Rt8Wz","model":"large"}"#)] {
        demo.feed(&["secret", "create", "--trim", name, "-"], value.as_bytes()).ok();
        assert_eq!(demo.line(&format!("secret inspect {name}")).json()[0]["Versions"][0]["Size"], value.len());
        let start = &value.as_bytes()[..value.len() - 35];
        demo.feed(&["secret", "rotate", name, "-", "--yes"], start).refused(7, &["ends in the middle"]);
    }
}

#[test]
fn a_key_without_its_line_breaks_replaces_none() {
    let demo = demo();
    let key = |end: &str| format!("-----BEGIN PRIVATE KEY-----{end}Zq8vT2mBx4Kd77LmPq91{end}-----END PRIVATE KEY-----");
    demo.feed(&["secret", "create", "pem", "-"], key("\n").as_bytes()).ok();
    for end in [" ", r"\n"] {
        demo.feed(&["secret", "rotate", "pem", "-", "--yes"], key(end).as_bytes()).refused(7, &["line breaks"]);
    }
}

#[test]
fn a_private_key_in_another_format_is_the_same_key() {
    if !installed_or_skip("a_private_key_in_another_format_is_the_same_key", "tools", &["openssl"]) {
        return;
    }
    let demo = demo();
    let openssl = |line: &str| {
        let output =
            std::process::Command::new("openssl").args(line.split(' ')).current_dir(&demo.dir).output().unwrap();
        assert!(output.status.success(), "{line}");
        fs::read_to_string(demo.dir.join(line.rsplit(' ').next().unwrap())).unwrap()
    };
    let key = openssl("ecparam -name prime256v1 -genkey -noout -out key");
    let converted = openssl("pkcs8 -topk8 -nocrypt -in key -out converted");
    let other = openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out other");
    let erase = |value: &str| demo.feed(&["secret", "rotate", "tls", "-", "--erase-old", "--yes"], value.as_bytes());

    demo.feed(&["secret", "create", "tls", "-"], key.as_bytes()).ok();
    for (file, is_found) in [("converted", true), ("other", false)] {
        let scan = demo.line(&format!("scan {}", demo.dir.join(file).display()));
        assert_eq!(scan.out.contains("tls"), is_found, "{}", scan.out);
    }
    erase(&converted).refused(7, &["still has every password and key"]);
    demo.feed(&["secret", "rotate", "tls", "-", "--yes"], converted.as_bytes()).ok();
    let _ = demo.line("secret revoke tls@1 --yes");
    assert!(demo.line("secret exposure tls@1").out.contains("it is also in tls@2"));
    erase(&other).ok();

    rotate(&demo, &key).ok();
    rotate(&demo, &converted).ok();
    await_finding(&demo, 2, "the secret key has the same value or key in its v3");
}

#[test]
fn a_leak_stays_open_while_another_secret_has_the_password_in_a_url() {
    let demo = demo();
    demo.feed(&["secret", "create", "password", "-"], b"Zq8vT2mB").ok();
    demo.feed(&["secret", "create", "url", "-"], b"postgres://app:Zq8vT2mB@db/shop").ok();
    demo.line("secret rotate password --generate 32 --erase-old --yes").ok();
    let report = || demo.line("secret exposure password@1").out;
    assert!(report().contains("it is also in url@1"), "{}", report());
    demo.line("secret rotate url --generate 32 --erase-old --yes").ok();
    assert!(!report().contains("url@1"), "{}", report());
}

#[test]
fn a_value_that_has_lost_its_key_does_not_get_the_old_one_retired() {
    let demo = demo();
    let value = |id: &str, key: &str| format!(r#"{{"id":"{id}3dVn5Zq8vT2mBx4Kd","api_key":{key}}}"#);
    rotate(&demo, &value("A", r#""sk_A9fK2mQ7xLp4Rt8Wz""#)).ok();
    for broken in [value("A", "null"), value("B", r#""""#)] {
        rotate(&demo, &broken).refused(7, &["lacks a key"]);
    }

    // The way back has all keys of the broken value, and is allowed nevertheless.
    rotate(&demo, &value("A", "null")).refused(7, &["--label-add wardroom.allow-placeholder=v2 key`"]);
    demo.line("secret update --retire-after 1h --label-add wardroom.allow-placeholder=v2 key").ok();
    rotate(&demo, &value("A", "null")).ok();
    demo.line("secret rollback key --yes").ok();
    // The label has allowed only one value.
    rotate(&demo, "null").refused(7, &["wardroom.allow-placeholder=v4"]);
}

#[test]
fn a_short_password_is_not_retired_after_an_edit_of_another_field() {
    let demo = demo();
    let value = |password: &str, port: u16| format!(r#"{{"host":"mail","port":{port},"password":"{password}"}}"#);
    rotate(&demo, &value("pw1234", 25)).ok();
    rotate(&demo, &value("pw1234", 587)).refused(7, &["still has every password"]);
    rotate(&demo, &value("pw5678", 587)).ok();
    await_destroyed(&demo, 2);

    demo.feed(&["secret", "create", "url", "-"], b"smtp://app:pw5678@mail").ok();
    rotate(&demo, &value("pw9012", 587)).ok();
    await_finding(&demo, 3, "the secret url");
    demo.line("secret revoke key@3 --yes")
        .refused(0, &["the secret url also has the value or a key of v3", "can fail"]);
}

#[test]
fn a_retired_key_is_refused_in_another_format() {
    let demo = demo();
    rotate(&demo, r#"{"api_key":"sk_A9fK2mQ7xLp4Rt8Wz"}"#).ok();
    rotate(&demo, r#"{"api_key":"sk_B3dVn5Zq8vT2mBx4Kd"}"#).ok();
    await_destroyed(&demo, 2);
    for value in ["sk_A9fK2mQ7xLp4Rt8Wz", r#"{ "api_key": "sk_A9fK2mQ7xLp4Rt8Wz" }"#] {
        rotate(&demo, value).refused(7, &["was retired at its provider"]);
    }
}

#[test]
fn a_key_that_a_script_has_captured_from_run_stays_valid_until_it_is_revoked() {
    let demo = demo();
    assert_eq!(demo.line("run --env KEY=key -- printenv KEY").ok(), "alpha\n");
    rotate(&demo, "bravo").ok();
    let finding = await_finding(&demo, 1, "got the value from `run`");
    assert!(finding.contains("wardroom secret revoke key@1"), "{finding}");
    assert_eq!(retired(&demo), "");
    demo.line("secret revoke key@1 --yes").ok();
    assert_eq!(retired(&demo), "key v1 alpha\n");
}

#[test]
fn a_value_in_a_variable_or_an_argument_keeps_its_key_valid_and_its_leak_open() {
    let demo = demo();
    let key = "sk_A9fK2mQ7xLp4Rt8Wz";
    rotate(&demo, key).ok();
    demo.feed(&["secret", "create", "plain", "-"], b"Zq8vT2mB").ok();
    let settings = format!("--env URL=postgres://app:Zq8vT2mB@db -- app --api-key={key}");
    demo.line(&format!("service create --name old --replicas 0 {settings}")).ok();

    rotate(&demo, "sk_B3dVn5Zq8vT2mBx4Kd").ok();
    await_finding(&demo, 2, "the command of old contains it");
    demo.line("secret rotate plain --generate 32 --erase-old --yes").ok();
    let report = || demo.line("secret exposure plain@1 --format json").json();
    assert!(report()["closed"] == false && report().to_string().contains("URL of old"), "{}", report());

    demo.line("service update --env-rm URL old").ok();
    assert_eq!(report()["closed"], true);
    demo.line("service rollback old").ok();
    assert_eq!(report()["closed"], false);
    assert!(!retired(&demo).contains(key));
    demo.line("service rm old").ok();
    await_destroyed(&demo, 2);
}

#[test]
fn a_key_in_an_unknown_format_is_retired_only_once_it_is_replaced() {
    let demo = demo();
    let value = |password: &str, host: &str| format!("connect to {host} as app using <{password}>");
    rotate(&demo, &value("Hq72kd9Lx0", "db-1")).ok();
    rotate(&demo, &value("Hq72kd9Lx0", "db-2")).ok();
    await_finding(&demo, 2, "the same value or key in its v3");
    rotate(&demo, &value("Pq83kd0Lxz", "db-2")).ok();
    await_destroyed(&demo, 2);
}

#[test]
fn the_removal_of_a_secret_does_not_suggest_revoking_a_key_that_another_one_has() {
    let demo = demo();
    demo.feed(&["secret", "create", "renamed", "-"], b"alpha").ok();
    let removal = demo.line("secret rm key");
    assert!(!removal.err.contains("secret revoke"), "{}", removal.err);
    removal.refused(7, &["the secret renamed has the same value", "--retire-off key"]);
}

#[test]
fn a_leak_stays_open_while_another_version_keeps_one_of_its_keys() {
    let demo = Demo::empty(&binary());
    let value = |host: &str, password: &str, token: &str| {
        format!(r#"{{"host":"{host}","password":"{password}","token":"{token}"}}"#).into_bytes()
    };
    let erase = ["secret", "rotate", "app", "-", "--yes", "--erase-old"];
    let report = |version: u32| demo.line(&format!("secret exposure app@{version}")).out;
    demo.feed(&["secret", "create", "app", "-"], &value("a", "Zq8vT2mB", "Pk38dVn5")).ok();
    demo.feed(&erase, &value("a", "Zq8vT2mB", "Hq72kd9L")).ok();
    assert!(report(1).contains("it is also in app@2"), "{}", report(1));

    demo.feed(&erase[..5], &value("b", "Zq8vT2mB", "Hq72kd9L")).ok();
    demo.feed(&erase, &value("b", "Yq8vT2mC", "Lp4Rt8Wz")).ok();
    assert!(report(3).contains("it is also in app@2"), "{}", report(3));
    demo.line("secret revoke app@2 --yes").ok();
    assert!([1, 3].into_iter().all(|version| !report(version).contains("it is also in")));
}

#[test]
fn a_hook_does_not_empty_a_password() {
    let demo = demo();
    put_hook(&demo, "make", "printf postgres://app:@db/shop >&3");
    demo.feed(&["secret", "create", "url", "-"], b"postgres://app:Zq8vT2mB@db/shop").ok();
    demo.line("secret update --max-age 1s --rotate-hook make url").ok();
    until("the refusal", || demo.line("status --all").out.contains("has an empty field").then_some(()));
}

#[test]
fn a_schedule_does_not_replace_a_private_key_with_something_else() {
    let demo = demo();
    let key = b"-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMGByqGSM49\n-----END PRIVATE KEY-----\n";
    demo.feed(&["secret", "create", "tls", "-"], key).ok();
    demo.line("secret update --max-age 1s --rotate-generate 32 tls").ok();
    until("the refusal", || demo.line("status --all").out.contains("has no private key").then_some(()));
    assert_eq!(demo.line("secret inspect tls").json()[0]["Versions"].as_array().unwrap().len(), 1);
}

#[test]
fn an_error_message_of_a_hook_replaces_no_key() {
    let demo = demo();
    put_hook(&demo, "make", "echo 'Please log in first' >&3");
    demo.feed(&["secret", "create", "api", "-"], b"sk_A9fK2mQ7xLp4Rt8Wz").ok();
    demo.line("secret update --max-age 1s --rotate-hook make api").ok();
    until("the refusal", || demo.line("status --all").out.contains("looks like an error message").then_some(()));
}

#[test]
fn a_value_without_its_password_is_not_rolled_out_unattended() {
    let demo = demo();
    put_hook(&demo, "make", r#"echo '{"user":"app"}' >&3"#);
    demo.feed(&["secret", "create", "login", "-"], br#"{"user":"app","password":"A9fK2mQ7xLp4Rt8Wz"}"#).ok();
    demo.line("secret update --max-age 1s --rotate-hook make login").ok();
    until("the refusal", || demo.line("status --all").out.contains("has no password").then_some(()));
}
