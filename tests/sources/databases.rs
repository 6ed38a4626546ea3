//! Checks that clients of a database never fail to log in while their login is rotated. Uses real servers.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::process::{Child, Command, Stdio};

use harness::process::Demo;
use harness::servers::{Server, mariadb_or_skip, postgres_or_skip};
use harness::until::until;

use crate::binary;
use crate::daemon::lifecycle::{daemon, scratch};
use crate::sources::cloud_stores::loopback_certificate;

fn add(demo: &Demo, name: &str, kind: &str, server: &Server) {
    let address = server.address();
    let password = server.password_file();
    let source = ["source", "add", name, kind, "--endpoint", &address, "--user", "admin"];
    let login = ["--password-file", password.to_str().unwrap()];
    demo.run(&[&source[..], &login[..]].concat()).ok();
}

fn rotate(demo: &Demo) {
    demo.run(&["secret", "rotate", "db", "--yes"]).ok();
}

/// From version 16 on, the statements include a `GRANT`.
#[test]
fn postgresql_accepts_a_user_after_the_statements_that_the_test_of_a_source_prints() {
    let Some(server) = postgres_or_skip("rights in PostgreSQL") else {
        return;
    };
    let demo = Demo::empty(&binary());
    let password = std::fs::read_to_string(server.password_file()).unwrap();
    server.sql(&format!("CREATE ROLE app; CREATE ROLE keeper LOGIN PASSWORD '{}'", password.trim()));
    let address = server.address();
    let file = server.password_file();
    demo.line(&format!("source add pg postgres --endpoint {address} --user keeper --password-file {}", file.display()))
        .ok();
    let create = "secret create db --from pg:app --max-age 30d";
    demo.line(create).refused(7, &["keeper may not manage the accounts of app", "CREATEROLE"]);
    let refusal = demo.line("source test pg:app").err;
    let (_, statements) = refusal.lines().next().unwrap().split_once("run: ").unwrap();
    server.sql(statements);
    demo.line("source test pg:app").ok();
    demo.line(create).ok();
}

#[test]
fn passwords_of_postgresql_change_without_a_failed_query() {
    /// Each of the two accounts gets two new passwords while programs use it.
    const ROTATIONS: u32 = 4;
    let Some(server) = postgres_or_skip("passwords of PostgreSQL") else {
        return;
    };
    let demo = Demo::empty(&binary());
    add(&demo, "pg", "postgres", &server);
    demo.run(&["source", "test", "pg:app"]).refused(3, &["role app does not exist; create it"]);
    server
        .sql("CREATE ROLE app; CREATE TABLE stock (n int); INSERT INTO stock VALUES (7); GRANT SELECT ON stock TO app");
    demo.run(&["secret", "create", "db", "--from", "pg:app#service"]).refused(2, &["maximum age"]);
    demo.run(&["secret", "create", "db", "--from", "pg:app#service", "--max-age=30d", "--retire-after=0"]).ok();
    demo.line("secret create other --from PG:app --max-age 30d")
        .refused(7, &["secret db already holds the credentials from PG:app"]);

    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().display();
    let psql = server.program("psql");
    let load = |number: u32| {
        // The file is in the temporary directory, so that the load also ends when this test fails.
        std::fs::write(dir.path().join(format!("go.{number}")), "").unwrap();
        let script = format!(
            "export PGSERVICEFILE=$WARDROOM_SECRETS_DIR/pg_service.conf; for n in 1 2 3; do
               while [ -e {out}/go.{number} ]; do
                 if {psql} service=app -Atc 'SELECT n FROM stock' >> {out}/rows.{number} 2>> {out}/errors; then :; \
                 else echo >> {out}/failed; fi
               done &
             done; wait",
            psql = psql.display()
        );
        let secret = ["run", "--secret", "source=db,target=pg_service.conf"];
        let run = [&secret[..], &["--", "sh", "-c", &script]].concat();
        let load = demo.command(&run).stdin(Stdio::null()).spawn().unwrap();
        let rows = dir.path().join(format!("rows.{number}"));
        until("queries succeed", || std::fs::read(&rows).is_ok_and(|rows| rows.len() > 8).then_some(()));
        load
    };
    let end = |number: u32, mut load: Child| {
        std::fs::remove_file(dir.path().join(format!("go.{number}"))).unwrap();
        assert!(load.wait().unwrap().success());
    };
    let open = "SELECT rolname FROM pg_roles WHERE rolname LIKE 'app_%' AND rolcanlogin";
    let mut before = load(0);
    for number in 1..=ROTATIONS {
        rotate(&demo);
        // Starts the next program before the previous one ends, as a service with `start-first` does.
        let next = load(number);
        end(number - 1, before);
        before = next;
        until("the previous account is disabled", || (server.sql(open).lines().count() == 1).then_some(()));
    }
    // Only children of this program have read the new login, which proves nothing about the program.
    rotate(&demo);
    until("the previous login is still in use", || {
        let output = demo.run(&["secret", "rotate", "db", "--yes"]);
        output.err.contains("may still use it").then_some(())
    });
    end(ROTATIONS, before);
    let errors = std::fs::read_to_string(dir.path().join("errors")).unwrap();
    assert!(!dir.path().join("failed").exists(), "{errors}");

    // The previous login is disabled once no program uses it.
    until("one account is open", || (server.sql(open).lines().count() == 1).then_some(()));
    let secret = until("the leader has recorded that", || {
        let secret = demo.run(&["secret", "inspect", "db"]).json();
        (secret[0]["Credentials"][ROTATIONS as usize]["Stage"] == "closed").then_some(secret)
    });
    assert_eq!(secret[0]["Current"], ROTATIONS + 2);

    // A login that may be in use is not given to another secret, even if its own secret no longer follows the source.
    demo.run(&["secret", "update", "--rotate-off", "db"]).ok();
    let create = ["secret", "create", "other", "--from", "PG:app", "--max-age", "30d"];
    demo.run(&create).refused(7, &["of secret db is not disabled yet"]);
    // The database still knows after wardroom has given the account up.
    demo.line("source rm pg").ok();
    add(&demo, "pg", "postgres", &server);
    demo.run(&create).refused(7, &["can already log in"]);
    server.sql("ALTER ROLE app_1 NOLOGIN; ALTER ROLE app_2 NOLOGIN");
    demo.run(&create).ok();
    assert_eq!(server.sql(open), "app_1");
    demo.run(&["secret", "revoke", "other", "--yes"]).ok();
    assert_eq!(server.sql(open), "", "revoked logins are disabled");
    demo.run(&["secret", "rotate", "other", "--yes"]).ok();
    assert_eq!(server.sql(open), "app_1", "a rotation enables the first login again");
    demo.run(&["secret", "rm", "other"]).ok();
    assert_eq!(server.sql(open), "", "the accounts of a removed secret are disabled");
}

/// Two clusters with the same logins would set each other's passwords.
#[test]
fn a_restored_cluster_changes_no_login_while_the_old_one_may_run() {
    let Some(server) = postgres_or_skip("a restored cluster with database logins") else {
        return;
    };
    let demo = Demo::empty(&binary());
    add(&demo, "pg", "postgres", &server);
    server.sql("CREATE ROLE app");
    demo.run(&["secret", "create", "db", "--from", "pg:app", "--max-age=30d", "--retire-after=0"]).ok();
    let dir = scratch();
    let file = dir.path().join("b.age").display().to_string();
    let passphrase = b"correct horse battery staple\n";
    demo.feed(&["backup", "create", "--passphrase-file", "-", &file], passphrase).ok();

    let restored = daemon(dir.path(), "m1");
    let restore = ["backup", "restore", "--passphrase-file", "-", "--listen-addr", &restored.address, &file];
    restored.feed(&restore, passphrase).ok();
    let accounts = || server.sql("SELECT rolname, rolcanlogin, rolpassword FROM pg_authid WHERE rolname LIKE 'app_%'");
    let before = accounts();
    restored
        .run(&["secret", "rotate", "db", "--yes"])
        .refused(7, &["this cluster's old managers may still be running"]);
    restored.run(&["secret", "rm", "db"]).refused(7, &["this cluster's old managers may still be running"]);
    let listed = restored.run(&["source", "ls"]);
    assert!(listed.err.contains("pg will not change any credentials yet"), "{}", listed.err);
    assert_eq!(accounts(), before);

    let status = restored.run(&["status"]).out;
    assert!(status.contains("db cannot be rotated yet"), "{status}");

    // The old cluster moves on, so the restored value is that of a disabled account.
    rotate(&demo);
    let open = || server.sql("SELECT rolname FROM pg_roles WHERE rolname LIKE 'app_%' AND rolcanlogin");
    until("the restored account is disabled", || (open() == "app_2").then_some(()));
    restored.run(&["swarm", "update", "--old-cluster-gone"]).ok();
    assert_eq!(restored.run(&["secret", "inspect", "db"]).json()[0]["Current"], 2);
    until("the old cluster's programs count", || {
        restored.run(&["status", "--all"]).out.contains("before the restore").then_some(())
    });
    assert!(open().contains("app_2"));
    restored.run(&["secret", "revoke", "db@1", "--yes", "--detach"]).ok();
    until("the old cluster's account is disabled", || (open() == "app_1").then_some(()));
    assert!(!restored.run(&["status"]).out.contains("cannot be rotated"));
    restored.run(&["secret", "rotate", "db", "--yes"]).ok();
    assert_ne!(accounts(), before);
}

/// Passwords are derived from the state, which both clusters share.
#[test]
fn a_restored_cluster_does_not_issue_the_password_that_the_old_one_has_issued_since() {
    let Some(server) = postgres_or_skip("passwords after a restore") else { return };
    let demo = Demo::empty(&binary());
    add(&demo, "pg", "postgres", &server);
    server.sql("CREATE ROLE app");
    demo.line("secret create db --from pg:app#url --max-age 30d --retire-after 0").ok();
    // The pin keeps the first account enabled.
    demo.line("service create --name old --replicas 0 --secret source=db@1 -- sleep 1000").ok();
    let dir = scratch();
    let file = dir.path().join("b.age").display().to_string();
    let passphrase = b"correct horse battery staple\n";
    demo.feed(&["backup", "create", "--passphrase-file", "-", &file], passphrase).ok();
    rotate(&demo);
    let url = demo.steal("db");
    let logs_in =
        || Command::new(server.program("psql")).args([&url, "-c", "SELECT 1"]).output().unwrap().status.success();
    assert!(logs_in());

    let restored = daemon(dir.path(), "m1");
    restored
        .feed(&["backup", "restore", "--passphrase-file", "-", "--listen-addr", &restored.address, &file], passphrase)
        .ok();
    restored.run(&["swarm", "update", "--old-cluster-gone"]).ok();
    restored.run(&["secret", "rotate", "db", "--yes", "--detach"]).ok();
    assert!(!logs_in());
}

/// The server at an address of this machine may be the end of a tunnel to a database that requires TLS.
#[test]
fn a_postgresql_on_loopback_can_require_tls() {
    let Some(server) = postgres_or_skip("a PostgreSQL that requires TLS") else {
        return;
    };
    let demo = Demo::empty(&binary());
    let password = server.password_file();
    let dir = password.parent().unwrap();
    let [pem, root] = loopback_certificate(&demo, dir);
    // The server refuses a key that other users can read.
    std::fs::set_permissions(&pem, Permissions::from_mode(0o600)).unwrap();
    let owner = std::fs::metadata(dir).unwrap();
    chown(&pem, Some(owner.uid()), Some(owner.gid())).unwrap();
    for setting in [&format!("ssl_cert_file = '{pem}'"), &format!("ssl_key_file = '{pem}'"), "ssl = on"] {
        server.sql(&format!("ALTER SYSTEM SET {setting}"));
    }
    std::fs::write(server.sql("SHOW hba_file"), "hostssl all all all scram-sha-256\n").unwrap();
    server.sql("SELECT pg_reload_conf()");
    // The server reads its rules before it turns TLS on.
    until("new connections can use TLS", || (server.sql("SHOW ssl") == "on").then_some(()));

    let address = server.address();
    let password = password.display().to_string();
    let add =
        ["source", "add", "pg", "postgres", "--endpoint", &address, "--user", "admin", "--password-file", &password];
    demo.run(&add).refused(7, &["add that CA with --ca-file; without TLS: no pg_hba.conf entry"]);
    demo.run(&[&add[..], &["--ca-file", &root]].concat()).ok();
}

#[test]
fn mariadb_rotations_alternate_between_two_accounts() {
    let Some(server) = mariadb_or_skip("two accounts of MariaDB") else {
        return;
    };
    let demo = Demo::empty(&binary());
    add(&demo, "maria", "mariadb", &server);
    server.sql("CREATE ROLE app; CREATE DATABASE shop; GRANT ALL ON shop.* TO app");
    demo.run(&["secret", "create", "db", "--from", "maria:app#options", "--max-age=30d", "--retire-after=0"]).ok();
    let who = || {
        let client = "mariadb --defaults-file=$WARDROOM_SECRETS_DIR/db -N -e 'SELECT CURRENT_USER(); USE shop'";
        demo.run(&["run", "--secret", "db", "--", "sh", "-c", client]).ok()
    };
    assert_eq!(who(), "app_1@%\n");
    rotate(&demo);
    assert_eq!(who(), "app_2@%\n");
    let locked = "SELECT User FROM mysql.global_priv WHERE User LIKE 'app_%' AND JSON_VALUE(Priv, '$.account_locked')";
    until("the previous account is locked", || (server.sql(locked) == "app_1").then_some(()));
    rotate(&demo);
    assert_eq!(who(), "app_1@%\n");
}
