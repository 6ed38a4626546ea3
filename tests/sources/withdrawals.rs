//! Checks against a real `PostgreSQL` that a password which wardroom calls closed no longer works, and that a step
//! which fails is reported until it is done.

use std::process::{Child, Command, Stdio};

use harness::process::Demo;
use harness::servers::{Server, postgres_or_skip};
use harness::terminal::Terminal;
use harness::until::until;
use serde_json::Value;

use crate::binary;

/// A cluster with the secret `db`, from a source whose user `keeper` may not end sessions.
struct Site {
    demo: Demo,
    server: Server,
}

impl Site {
    fn or_skip(test: &str, options: &str) -> Option<Self> {
        let server = postgres_or_skip(test)?;
        let demo = Demo::empty(&binary());
        let file = server.password_file();
        let password = std::fs::read_to_string(&file).unwrap();
        server.sql(&format!(
            "CREATE ROLE app; CREATE ROLE keeper LOGIN CREATEROLE PASSWORD '{password}'; \
             GRANT app TO keeper WITH ADMIN OPTION"
        ));
        let (address, file) = (server.address(), file.display());
        let added = demo.line(&format!(
            "source add pg postgres --endpoint {address} --user keeper --password-file {file}{options}"
        ));
        assert!(added.code == 0 && added.err.contains("GRANT pg_signal_backend"), "{}", added.err);
        demo.line("secret create db --from pg:app#url --max-age 30d --retire-after 0").ok();
        Some(Self { demo, server })
    }

    fn url(&self) -> String {
        self.demo.steal("db")
    }

    fn psql(&self, url: &str, statement: &str) -> Command {
        let mut command = Command::new(self.server.program("psql"));
        command.args([url, "-c", statement]).stdout(Stdio::null()).stderr(Stdio::null());
        command
    }

    fn logs_in(&self, url: &str) -> bool {
        self.psql(url, "SELECT 1").status().unwrap().success()
    }

    fn sessions(&self) -> String {
        self.server.sql("SELECT count(*) FROM pg_stat_activity WHERE usename LIKE 'app_%'")
    }

    fn open_session(&self, url: &str) -> Child {
        let session = self.psql(url, "SELECT pg_sleep(600)").spawn().unwrap();
        until("the session is open", || (self.sessions() == "1").then_some(()));
        session
    }

    fn is_closed(&self, version: &str) -> bool {
        self.demo.line(&format!("secret exposure {version} --format json")).json()["closed"] == true
    }

    fn finding(&self) -> Value {
        let status = self.demo.line("status --all --format json").json();
        status["findings"]
            .as_array()
            .unwrap()
            .iter()
            .find(|finding| finding["name"] == "retire/db/v1")
            .cloned()
            .unwrap_or_default()
    }
}

#[test]
fn a_session_that_cannot_be_ended_stays_an_open_step_with_its_sql() {
    let Some(site) = Site::or_skip("sessions of a revoked account", "") else { return };
    let url = site.url();
    let mut intruder = site.open_session(&url);
    let revoked = site.demo.line("secret revoke db --yes");
    assert!(revoked.out.contains("its database account is disabled"), "{}", revoked.out);
    revoked.refused(124, &["may still have open sessions", "GRANT pg_signal_backend", "pg_terminate_backend"]);
    assert!(!site.logs_in(&url) && !site.is_closed("db@1"));
    assert_eq!(site.finding()["severity"], "failure");

    site.server.sql("GRANT pg_signal_backend TO keeper");
    site.demo.line("secret revoke db --yes").ok();
    assert_eq!((site.sessions().as_str(), site.finding()), ("0", Value::Null));
    assert!(site.is_closed("db@1") && !intruder.wait().unwrap().success());
}

#[test]
fn the_accounts_of_a_removed_secret_are_disabled_once_the_database_lets_wardroom_in() {
    let Some(site) = Site::or_skip("a removal that fails at the database", "") else { return };
    let url = site.url();
    site.server.sql("ALTER ROLE keeper NOLOGIN");
    site.demo.line("secret rm db").refused(124, &["db is removed, but", "can still log in", "NOLOGIN"]);
    site.demo.line("source rm pg --yes").refused(7, &["still needed", "write-off db"]);
    assert!(site.logs_in(&url) && !site.is_closed("db@1"));
    assert_eq!(site.finding()["severity"], "failure");

    site.server.sql("ALTER ROLE keeper LOGIN");
    until("the retry has succeeded", || site.is_closed("db@1").then_some(()));
    assert!(!site.logs_in(&url));
    site.demo.line("source rm pg --yes").ok();
}

#[test]
fn a_rotation_behind_a_failed_step_has_the_exit_code_of_its_plan() {
    let Some(Site { demo, server }) = Site::or_skip("a rotation behind a failed step", "") else { return };
    drop(server);
    demo.line("secret revoke db@1 --yes").refused(124, &["can still log in"]);
    demo.line("secret rotate db --plan").refused(8, &["cannot be reached"]);
    demo.line("secret rotate db --yes").refused(8, &["cannot be reached"]);
}

#[test]
fn removing_a_stack_reports_an_account_that_is_left_and_no_failed_removal() {
    let Some(site) = Site::or_skip("a stack whose account cannot be disabled", "") else { return };
    site.demo.line("secret update --label-add com.docker.stack.namespace=shop db").ok();
    site.server.sql("ALTER ROLE keeper NOLOGIN");
    let removed = site.demo.line("stack rm shop");
    assert!(!removed.err.contains("failed to remove"), "{}", removed.err);
    removed.refused(124, &["db is removed, but", "can still log in"]);
}

#[test]
fn the_console_shows_a_failed_step_until_it_is_done() {
    let Some(site) = Site::or_skip("a failed step in the console", "") else { return };
    let url = site.url();
    site.server.sql("ALTER ROLE keeper NOLOGIN");
    let mut terminal = Terminal::open(&binary(), &["--host", &site.demo.host()], &[], 24, 80);
    terminal.shows("3/3 managers");
    terminal.keys(":secret revoke db\r");
    terminal.until("the plan", |screen| screen.contains(" to confirm") && !screen.contains("preparing the plan"));
    terminal.confirm_with_name("db", "db is revoked");
    terminal.shows("the password still works");
    terminal.shows("To do it yourself: ALTER ROLE");
    assert!(site.logs_in(&url));

    site.server.sql("ALTER ROLE keeper LOGIN");
    terminal.until("the leak is closed", |screen| screen.contains(" closed") && !screen.contains("not closed"));
    assert!(!site.logs_in(&url));
}

#[test]
fn a_step_that_is_written_off_never_closes_the_leak_and_a_revoke_takes_it_up_again() {
    let Some(site) = Site::or_skip("a step that is written off", "") else { return };
    let url = site.url();
    site.server.sql("ALTER ROLE keeper NOLOGIN");
    site.demo.line("secret revoke db --yes").refused(124, &["the account app_1 of db v1 can still log in"]);
    let report = site.demo.line("secret exposure db --format json").json();
    let sql = report["steps"][5]["sql"].as_str().unwrap().to_owned();
    site.demo.line("secret write-off db --yes").ok();
    assert!(site.finding().is_null() && site.logs_in(&url) && !site.is_closed("db@1"));

    site.server.sql(&sql);
    assert!(!site.logs_in(&url));
    site.server.sql("ALTER ROLE keeper LOGIN");
    site.demo.line("secret revoke db --yes").ok();
    assert!(site.is_closed("db@1"));
}

#[test]
fn erasing_the_old_value_names_the_restart_that_its_account_waits_for() {
    let Some(site) = Site::or_skip("a leaked password that a program may use", " --expire-accounts") else { return };
    site.server.sql("GRANT pg_signal_backend TO keeper");
    let days = "SELECT round(extract(epoch FROM rolvaliduntil - now()) / 86400) FROM pg_roles WHERE rolname = 'app_1'";
    assert_eq!(site.server.sql(days), "60");
    let url = site.url();
    let mut intruder = site.open_session(&url);
    let service = "service create --name s --update-monitor 1s --secret source=db,on-change=swap -- sh -c";
    let script = "while url=$(cat $WARDROOM_SECRETS_DIR/db); do sleep 0.2; done";
    site.demo.run(&service.split(' ').chain([script]).collect::<Vec<_>>()).ok();

    let rotated = site.demo.line("secret rotate db --erase-old --yes");
    rotated.refused(124, &["the account app_1 of db v1 can still log in", "wardroom service update --force s"]);
    assert!(site.logs_in(&url) && !site.is_closed("db@1"));
    site.demo.line("service update --force s").ok();
    until("the leak is closed", || site.is_closed("db@1").then_some(()));
    assert!(!site.logs_in(&url) && !intruder.wait().unwrap().success());
}

#[test]
fn a_scheduled_rotation_waits_for_its_hours_and_a_manual_one_does_not() {
    let demo = Demo::empty(&binary());
    demo.line("secret create key --generate 8 --rotate-hours 02:00-05:00").refused(2, &["--rotate-generate"]);
    let create = "secret create key --generate 8 --rotate-generate 8 --max-age 1s --rotate-hours";
    demo.line(&format!("{create} night")).refused(2, &["write the hours as"]);
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap();
    let hour = (now.as_secs() / 3_600 + 12) % 24;
    demo.line(&format!("{create} {hour:02}:00-{hour:02}:30")).ok();
    // A secret without hours shows that the time has come.
    demo.line("secret create other --generate 8 --rotate-generate 8 --max-age 1s").ok();
    let inspect = |name: &str| demo.line(&format!("secret inspect {name}")).json()[0].clone();
    until("the other secret is rotated twice", || (inspect("other")["Current"].as_u64() > Some(2)).then_some(()));
    let key = inspect("key");
    assert_eq!(key["Current"], 1);
    assert!(key["Schedule"]["DueAt"].as_str().unwrap().contains(&format!("T{hour:02}:00:00")), "{key}");
    assert!(!demo.line("secret ls --filter state=old --quiet").ok().contains(key["ID"].as_str().unwrap()));

    demo.line("secret rotate key --generate 8 --yes").ok();
    demo.line("secret update --rotate-hours any key").ok();
    until("the schedule rotates it", || (inspect("key")["Current"].as_u64() > Some(2)).then_some(()));
}

#[test]
fn a_rollback_returns_to_the_old_account_until_the_next_rotation_needs_it() {
    let Some(site) = Site::or_skip("the time to go back", "") else { return };
    site.server.sql("GRANT pg_signal_backend TO keeper");
    site.demo.line("secret update --retire-after 1h db").ok();
    let first = site.url();
    site.demo.line("secret rotate db --yes").ok();
    let second = site.url();
    until("the wait is shown", || site.finding().to_string().contains("for a rollback").then_some(()));
    assert_eq!(site.finding()["severity"], "notice");
    site.demo.line("secret rollback db --yes").ok();
    assert!(site.url() == first && site.logs_in(&first) && site.logs_in(&second));
    site.demo.line("secret rotate db --plan").ok();
    assert!(site.logs_in(&second));
    site.demo.line("secret rotate db --yes").refused(0, &["v2 stops working now"]);
    assert!(site.logs_in(&site.url()) && site.logs_in(&first) && !site.logs_in(&second));
}

#[test]
fn a_leak_is_open_again_while_its_account_or_its_role_can_log_in() {
    let Some(site) = Site::or_skip("an account that is enabled again", "") else { return };
    site.server.sql("GRANT pg_signal_backend TO keeper");
    let leaked = site.url();
    let hash = site.server.sql("SELECT rolpassword FROM pg_authid WHERE rolname = 'app_1'");
    let restore = || {
        site.server.sql(&format!("ALTER ROLE app_1 LOGIN PASSWORD '{hash}'"));
        site.demo.line("source test pg:app").refused(7, &["app_1 can log in again"]);
        assert!(site.logs_in(&leaked) && !site.is_closed("db@1"));
    };
    site.demo.line("secret rotate db --erase-old --yes").ok();
    for fix in ["rotate db --erase-old", "revoke db"] {
        restore();
        site.demo.line(&format!("secret {fix} --yes")).ok();
        assert!(!site.logs_in(&leaked) && site.is_closed("db@1"), "{fix}");
        site.demo.line("secret revoke db --yes").ok();
    }
    site.server.sql("ALTER ROLE app LOGIN");
    site.demo.line("source test pg:app").ok();
    assert!(!site.is_closed("db@1"));
}

#[test]
fn an_account_that_is_reused_after_a_restore_of_the_database_loses_its_sessions() {
    let Some(site) = Site::or_skip("a reused account", "") else { return };
    site.server.sql("GRANT pg_signal_backend TO keeper");
    site.demo.line("secret rotate db --erase-old --yes").ok();
    let mut intruder = site.open_session(&site.url());
    site.server.sql("ALTER ROLE app_1 LOGIN; ALTER ROLE app_2 NOLOGIN");
    site.demo.line("secret rotate db --erase-old --yes").ok();
    assert_eq!(site.sessions(), "0");
    intruder.wait().unwrap();
}

#[test]
fn an_account_is_disabled_by_a_revoke_after_its_rotation_was_turned_off() {
    let Some(site) = Site::or_skip("a revoke after --rotate-off", "") else { return };
    site.server.sql("GRANT pg_signal_backend TO keeper");
    let url = site.url();
    site.demo.line("secret update --rotate-off db").ok();
    site.demo.line("secret revoke db --yes").ok();
    assert!(!site.logs_in(&url));
}

#[test]
fn no_password_expires_while_a_rotation_waits_for_a_proof_or_after_rotations_are_turned_off() {
    let Some(site) = Site::or_skip("a postponed expiry", " --expire-accounts") else { return };
    let version = || site.demo.line("secret ls --format json").json()[0]["version"].clone();
    site.demo.line("secret update --max-age 4s db").ok();
    until("the current password is a short-lived one", || (version() != 1).then_some(()));
    let program = "cat $WARDROOM_SECRETS_DIR/db >/dev/null; exec sleep 999";
    let create = ["service", "create", "--name=web", "--update-monitor=1s", "--secret=source=db,on-change=swap"];
    site.demo.run(&[&create[..], &["--", "sh", "-c", program]].concat()).ok();
    until("the program holds an account", || {
        site.demo.line("status --all").out.contains("may still use").then_some(())
    });

    let expiry =
        |of: &str| site.server.sql(&format!("SELECT {of}(rolvaliduntil) FROM pg_roles WHERE rolname ~ '^app_'"));
    let (held_version, latest) = (version(), expiry("max"));
    until("both expiries are postponed", || (expiry("min") > latest).then_some(()));
    assert_eq!(version(), held_version);

    site.demo.line("secret update --rotate-off db").ok();
    until("no account expires", || (expiry("min") == "infinity").then_some(()));
}

#[test]
fn a_source_is_removed_only_after_the_expiry_of_its_last_password() {
    let Some(site) = Site::or_skip("a removed source", " --expire-accounts") else { return };
    site.demo.line("secret update --rotate-off db").ok();
    site.demo.line("source rm pg").ok();
    assert_eq!(site.server.sql("SELECT rolvaliduntil FROM pg_roles WHERE rolname = 'app_1'"), "infinity");
}

#[test]
fn a_rotation_right_after_a_rollback_is_rolled_back_too() {
    let Some(site) = Site::or_skip("two rollbacks", "") else { return };
    let program = "grep -q app_2 $WARDROOM_SECRETS_DIR/db && exit 1; exec sleep 999";
    let create = ["service", "create", "--name=web", "--restart-delay=1s", "--secret=source=db,on-change=restart"];
    site.demo.run(&[&create[..], &["--", "sh", "-c", program]].concat()).ok();
    for _ in 0..2 {
        site.demo.line("secret rotate db --yes").refused(1, &["rolled back"]);
    }
}

#[test]
fn a_removal_does_not_disable_an_account_that_another_secret_has() {
    let Some(site) = Site::or_skip("a refused removal", "") else { return };
    site.server.sql("GRANT pg_signal_backend TO keeper");
    let url = site.url();
    site.demo.feed(&["secret", "create", "copy", "-"], url.as_bytes()).ok();
    site.demo.line("secret rm db").refused(7, &["removing db disables its account", "copy"]);
    assert!(site.logs_in(&url));
    site.demo.line("secret rm copy").ok();
    site.demo.line("secret rm db").ok();
    assert!(!site.logs_in(&url));
}

#[test]
fn a_disconnected_standby_keeps_a_leak_open() {
    let Some(site) = Site::or_skip("a disconnected standby", "") else { return };
    site.server.sql("SELECT pg_create_physical_replication_slot('standby')");
    let rotation = site.demo.line("secret rotate db --erase-old --yes");
    assert!(rotation.err.contains("standbys") && rotation.err.contains("PgBouncer"), "{}", rotation.err);
    assert!(!site.is_closed("db@1"));
    site.demo.line("secret rm db").refused(7, &["v1 may still work", "secret write-off db"]);
    site.demo.line("secret write-off db --reason ended --yes").ok();
    site.demo.line("secret rm db").ok();
}

#[test]
fn slips_with_a_database_source_are_named() {
    let Some(Site { demo, server }) = Site::or_skip("slips with a source", " --expire-accounts") else { return };
    let add = |name: &str| {
        let (address, file) = (server.address(), server.password_file());
        demo.line(&format!(
            "source add {name} postgres --endpoint {address} --user keeper --password-file {}",
            file.display()
        ))
    };
    add("--replace pg").refused(0, &["loses its --expire-accounts"]);
    add("blog").ok();
    let create = |role: &str| demo.line(&format!("secret create {role} --from blog:{role} --max-age 30d"));
    create("app").refused(7, &["secret db already uses the accounts", "separate role"]);
    create("app_1").refused(7, &["secret db already uses the accounts"]);
    demo.line("source test blog:app").refused(7, &["secret db already uses the accounts"]);

    server.sql("CREATE ROLE root SUPERUSER; CREATE ROLE shop ADMIN keeper; CREATE ROLE shop_2");
    demo.line("source test blog:root").refused(7, &["root is a superuser"]);
    create("shop").refused(0, &["the next rotation would fail", "shop_2 already exists"]);
    demo.line("source test pg:app").refused(0, &["SET ROLE NONE"]);

    std::fs::write(server.sql("SHOW hba_file"), "host all admin all trust\nhost all keeper,app all md5").unwrap();
    server.sql("SELECT pg_reload_conf()");
    until("the accounts are rejected", || demo.line("source test pg:app").err.contains("line for +app").then_some(()));
}
