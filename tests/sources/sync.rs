//! Checks that a secret follows its source, and keeps its value when the source fails. The source is a program here, as
//! for `sops`. `core/sources` tests the other kinds.

use std::path::Path;

use harness::process::Demo;
use harness::until::until;
use serde_json::Value;

use crate::binary;

/// Adds a source whose program prints the file with the secret's name.
fn store(demo: &Demo, dir: &Path) {
    let text = format!("#!/bin/sh\nexec cat \"{}/$WARDROOM_SECRET\" >&3\n", dir.display());
    harness::executable::write(&demo.dir.join("hooks/ask"), text);
    demo.run(&["source", "add", "store", "exec", "--program", "ask"]).ok();
}

fn secret(demo: &Demo) -> Value {
    demo.line("secret inspect db").json()[0].clone()
}

#[test]
fn a_secret_follows_its_source() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    let there = dir.path().join("db");
    std::fs::write(&there, "good").unwrap();
    store(&demo, dir.path());
    let create = ["secret", "create", "db", "--from", "store:db", "--check-every", "10s"];
    demo.run(&create).ok();
    let script = "case $(cat $WARDROOM_SECRETS_DIR/db) in good|better) exec sleep 1000;; esac; exit 3";
    let service = ["service", "create", "--name", "web", "--update-monitor", "1s", "--restart-delay", "1s"];
    let runs = ["--secret", "source=db,on-change=restart", "--", "sh", "-c", script];
    demo.run(&[&service[..], &runs[..]].concat()).ok();

    std::fs::write(&there, "better").unwrap();
    until("the changed value has arrived in the task", || {
        let files = demo.files("web", "db");
        files.iter().any(|file| std::fs::read(file).is_ok_and(|held| held == b"better")).then_some(())
    });

    // A value with which the service fails is rolled back and not tried again.
    until("the rotation is over", || {
        let last = demo.run(&["rotation", "ls", "db", "--format", "json"]).json();
        (last[0]["phase"] == "done").then_some(())
    });
    std::fs::write(&there, "bad").unwrap();
    // The regular check of the source would also take this value, but up to 10 seconds later.
    assert_ne!(demo.run(&["secret", "rotate", "db", "--yes"]).code, 0);
    let held = until("the source's value is reported as rolled back", || {
        let secret = secret(&demo);
        let error = secret["Schedule"]["Error"].as_str()?.to_owned();
        Some((error, secret["Current"].clone()))
    });
    assert!(held.0.contains("the value of db_v3, which was rolled back"), "{held:?}");
    assert_eq!(held.1, 2, "the previous version is current again");

    // A failing source changes nothing.
    std::fs::remove_file(&there).unwrap();
    demo.run(&["secret", "rotate", "db", "--yes"]).refused(7, &["source store: it failed with exit status: 1"]);
    assert_eq!(secret(&demo)["Current"], 2);
    std::fs::write(&there, "good").unwrap();
    let taken = demo.run(&["secret", "rotate", "db", "--yes"]).ok();
    assert!(taken.contains("version 4 is current"), "{taken}");
    assert_eq!(secret(&demo)["Schedule"]["Error"], Value::Null);
}

#[test]
fn a_secret_with_a_source_can_only_be_changed_at_the_source() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("db"), "there").unwrap();
    store(&demo, dir.path());
    demo.run(&["secret", "create", "db", "--from", "store:db"]).ok();
    let tested = demo.run(&["source", "test", "store", "store:db"]).ok();
    assert_eq!(tested, "store: the credentials work\nstore:db: 5 bytes\n");
    std::fs::write(dir.path().join("line"), "\u{feff}there\r\n").unwrap();
    demo.run(&["secret", "create", "line", "--trim", "--from", "store:line"]).ok();
    let follows = demo.run(&["secret", "inspect", "line"]).json()[0]["Schedule"].to_string();
    assert!(follows.contains("store:line|trim"), "{follows}");
    assert_eq!(demo.run(&["source", "test", "store:line|trim"]).ok(), "store:line|trim: 5 bytes\n");
    demo.line("team create shop line").refused(0, &["gets its new values through line"]);
    demo.line("team update shop --add store:line*").ok();
    demo.line("team update shop --rm store:line*").refused(7, &["would still get", "--rotate-off line"]);
    demo.run(&["secret", "update", "--rotate-off", "line"]).ok();
    demo.line("team update shop --rm store:line*").ok();
    demo.feed(&["secret", "rotate", "db", "-", "--yes"], b"here")
        .refused(7, &["db is synced from store:db; to get its next value"]);
    demo.run(&["source", "rm", "store"]).refused(7, &["source store is used by db"]);
    // The login of a source is not listed as a secret and cannot be granted.
    demo.line("service create --secret source/store -- sleep 9").refused(2, &["cannot be granted to a service"]);
    assert!(!demo.run(&["secret", "ls"]).ok().contains("source/"));
    demo.line("secret exposure source/store@1").refused(2, &["the credentials of a source"]);
    demo.line("source add other exec --program gone")
        .refused(7, &["hooks/gone cannot be used on this manager", "the source was not added"]);
    let hooks = demo.dir.join("hooks");
    harness::executable::write(&hooks.join("also"), std::fs::read(hooks.join("ask")).unwrap());
    demo.run(&["source", "add", "store", "exec", "--program", "also", "--replace"]).ok();
    until("the previous login is destroyed", || {
        let login = demo.run(&["secret", "inspect", "source/store"]).json();
        (login[0]["Versions"][0]["State"] == "destroyed").then_some(())
    });
    demo.run(&["secret", "update", "--rotate-off", "db"]).ok();
    demo.feed(&["secret", "rotate", "db", "-", "--yes"], b"here").ok();
    demo.run(&["source", "rm", "store"]).ok();
    assert_eq!(demo.run(&["source", "ls", "-q"]).ok(), "");

    demo.run(&["source", "add", "services", "certificate"]).ok();
    let root = || demo.run(&["source", "ca", "services"]).ok();
    let before = root();
    demo.run(&["source", "add", "services", "certificate", "--replace"]).ok();
    assert_ne!(root(), before, "the CA was replaced");
}

#[test]
fn a_certificate_can_always_be_renewed_and_expires_with_its_ca() {
    let demo = Demo::reused(&binary());
    demo.line("source add services certificate").ok();
    demo.line("secret create tls --max-age 30d --from services:web.test").ok();
    demo.line("service create --name web --executor files --secret tls").ok();
    for _ in 0..2 {
        demo.line("secret rotate tls --yes").ok();
    }
    demo.line("secret create of_same_host --max-age 10y --from services:web.test").ok();
    let listed = demo.line("secret ls --filter name=of_same_host --format json").json();
    let expiry: jiff::Timestamp = listed[0]["ends"].as_str().unwrap().parse().unwrap();
    assert!(expiry < jiff::Timestamp::now() + jiff::SignedDuration::from_hours(11 * 365 * 24), "{expiry}");
}

/// A script can tell from the exit code that it may succeed later.
#[test]
fn a_store_that_does_not_answer_has_its_own_exit_code() {
    let demo = Demo::reused(&binary());
    let store = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", store.local_addr().unwrap());
    std::thread::spawn(move || store.incoming().for_each(drop));
    demo.feed(&["source", "add", "vault", "vault", "--endpoint", &endpoint, "--token-file", "-"], b"s.token")
        .refused(8, &["source vault: ", "was lost"]);
}

/// Follows a secret of a real `OpenBao` server, and keeps its last value when the server is gone.
#[test]
fn a_changed_value_in_openbao_reaches_a_running_task() {
    let Some(mut server) = harness::servers::bao_or_skip("a change in OpenBao") else {
        return;
    };
    let demo = Demo::empty(&binary());
    assert!(server.bao(&["kv", "put", "secret/shop/app", "password=one", "user=app"]));
    assert!(server.bao(&["kv", "put", "secret/shop/old", "password=gone"]));
    assert!(server.bao(&["kv", "delete", "secret/shop/old"]));
    let endpoint = format!("http://{}", server.address());
    let added = demo
        .command(&["source", "add", "vault", "vault", "--endpoint", &endpoint])
        .env("BAO_TOKEN", "root")
        .output()
        .unwrap();
    harness::process::CommandOutput::from(added).ok();
    let imported =
        demo.run(&["source", "import", "vault:secret/shop", "--prefix", "shop_", "--check-every", "10s", "--yes"]);
    assert_eq!(imported.out, "shop_app_password\nshop_app_user\n");
    imported.refused(3, &["vault:secret/shop/old cannot be read", "was deleted on"]);
    demo.run(&["source", "import", "vault:secret/typo", "--yes"]).refused(3, &["vault:secret/typo has no values"]);
    let one = demo.run(&["source", "import", "vault:secret/shop/app", "--prefix", "one_", "--yes"]).ok();
    assert_eq!(one, "one_password\none_user\n");
    demo.feed(&["source", "add", "other", "vault", "--endpoint", &endpoint, "--token-file", "-"], b"s.no-such-token")
        .refused(4, &["its token is no longer valid", "the source was not added"]);
    let service = ["service", "create", "--name", "web", "--update-monitor", "1s", "--secret", "shop_app_password"];
    demo.run(&[&service[..], &["--", "sleep", "1000"]].concat()).ok();
    assert!(server.bao(&["kv", "put", "secret/shop/app", "password=two", "user=app"]));
    until("the new password is in the task's memory", || {
        let files = demo.files("web", "shop_app_password");
        let mut files = files.iter();
        files.any(|file| std::fs::read(file).is_ok_and(|held| held == b"two")).then_some(())
    });
    server.kill();
    until("the cluster reports that the source cannot be reached", || {
        let secret = demo.run(&["secret", "inspect", "shop_app_password"]).json();
        let error = secret[0]["Schedule"]["Error"].as_str()?.to_owned();
        assert_eq!(secret[0]["Current"], 2, "the last good version stays");
        assert!(error.contains("cannot be reached"), "{error}");
        Some(())
    });
}

#[test]
fn a_placeholder_from_a_source_replaces_no_value() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("db"), "good").unwrap();
    store(&demo, dir.path());
    demo.line("secret create db --from store:db --check-every 10s").ok();
    std::fs::write(dir.path().join("db"), "$ANSIBLE_VAULT;1.1;AES256\n6231").unwrap();
    let error = until("the sync has failed", || {
        secret(&demo)["Schedule"]["Error"].as_str().filter(|error| error.contains("the new value")).map(str::to_owned)
    });
    assert!(error.contains("still encrypted with Ansible Vault"), "{error}");
    assert_eq!(secret(&demo)["Current"], 1);
}
