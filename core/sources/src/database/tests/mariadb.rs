//! Tests the accounts of MariaDB.

use super::servers::{Client, PASSWORD, TestServer, until};
use super::{Secret, fix};
use crate::Sources;

#[tokio::test]
async fn accounts_behave_like_their_role_until_they_are_disabled() {
    let Some(server) = TestServer::mariadb() else { return };
    let admin = &mut server.admin().await;
    admin.run(&format!("CREATE USER keeper IDENTIFIED BY '{PASSWORD}'; GRANT SHOW VIEW ON shop.* TO keeper")).await;
    let secret = |role| Secret::new(&server, "keeper", role);

    admin.run("CREATE ROLE app; GRANT SELECT ON shop.* TO app").await;
    admin.run(fix(&secret("app").test().await.unwrap_err().text, "may not manage")).await;
    for role in ["taken", "owner", "reader", "marked", "brief", "moved"] {
        admin.run(&format!("CREATE ROLE {role}; GRANT SELECT ON shop.* TO {role}")).await;
        admin.run(&format!("GRANT {role} TO keeper WITH ADMIN OPTION")).await;
    }
    admin.run(&format!("GRANT SELECT ON shop.* TO taken_2 IDENTIFIED BY '{PASSWORD}'")).await;

    super::a_disabled_account_loses_its_password_and_its_sessions(secret("app"), admin).await;
    super::a_foreign_account_is_left_alone(secret("taken")).await;
    let rename = "RENAME USER moved_1 TO moved_1@localhost";
    super::an_account_that_an_admin_has_changed_is_not_forgotten(secret("moved"), admin, rename).await;
    let mut owner = secret("owner");
    a_rotation_breaks_no_object(&mut owner, admin).await;
    a_session_in_a_routine_is_not_taken_for_its_definer(&mut owner, admin).await;
    the_accounts_lose_what_the_role_loses(&mut owner, admin).await;
    a_session_in_the_trigger_of_an_admin_is_not_missed(&mut owner, admin).await;
    an_account_that_defines_nothing_has_only_its_role(secret("reader"), admin).await;
    an_account_cannot_remove_its_mark(secret("marked"), admin).await;
    accounts_expire_if_events_run(secret("brief").expiring(), admin).await;
}

async fn a_rotation_breaks_no_object(secret: &mut Secret<'_>, admin: &mut Client) {
    admin.run("GRANT ALL ON shop.* TO owner").await;
    assert!(secret.test().await.unwrap().contains("will block rotations"));
    secret.rotate().await;
    secret.rotate().await;
    secret.disable("owner_1").await.unwrap();
    let mut program = secret.program().await;
    program.run("CREATE TABLE t (x int); CREATE TABLE log (x int); CREATE VIEW v AS SELECT count(*) FROM log").await;
    assert!(secret.test().await.unwrap().contains("view shop.v may fail"));
    program.run("CREATE TRIGGER tr AFTER INSERT ON t FOR EACH ROW INSERT INTO log VALUES (NEW.x)").await;
    program.run("CREATE FUNCTION f() RETURNS int RETURN (SELECT count(*) FROM log)").await;

    let refusal = secret.refusal().await;
    assert!(refusal.contains("would break function shop.f, trigger shop.tr, whose definer is owner_2"), "{refusal}");
    assert_eq!(secret.test().await.unwrap_err().text, refusal);
    assert_eq!(secret.program().await.run("INSERT INTO t VALUES (1); SELECT f()").await, "1");

    // The first credentials after a revoke.
    secret.disable("owner_2").await.unwrap();
    secret.current = None;
    secret.rotate().await;
    assert_eq!(secret.account(), "owner_2");

    admin.run(fix(&refusal, "would break")).await;
    secret.rotate().await;
    secret.disable("owner_2").await.unwrap();
    assert_eq!(secret.program().await.run("INSERT INTO t VALUES (2); SELECT f(); SELECT * FROM v").await, "2 2");
    let warning = secret.test().await.unwrap();
    assert!(
        warning.starts_with("the definer of function shop.f, trigger shop.tr, view shop.v is owner_2;"),
        "{warning}"
    );
}

async fn a_session_in_a_routine_is_not_taken_for_its_definer(secret: &mut Secret<'_>, admin: &mut Client) {
    let mut intruder = secret.program().await;
    intruder.run("CREATE FUNCTION of_account() RETURNS int RETURN GET_LOCK('a', 60)").await;
    intruder.run("CREATE DEFINER = CURRENT_ROLE FUNCTION of_role() RETURNS int RETURN GET_LOCK('b', 60)").await;
    secret.rotate().await;
    let mut program = secret.program().await;
    secret.disable("owner_1").await.unwrap();
    admin.run("DO GET_LOCK('a', 0), GET_LOCK('b', 0)").await;
    let ending = async {
        let waiting = "SELECT count(*) FROM information_schema.processlist WHERE state = 'User lock'";
        until("both run their routines", async || admin.run(waiting).await == "2").await;
        let refusal = secret.end_sessions("owner_1").await.unwrap_err().text;
        assert!(refusal.contains("runs a stored program"), "{refusal}");
        admin.run("DO RELEASE_ALL_LOCKS()").await;
        assert_eq!(secret.end_sessions("owner_1").await, Ok(1));
    };
    let (_, response, ()) = tokio::join!(intruder.ask("SELECT of_role()"), program.ask("SELECT of_account()"), ending);
    assert_eq!(response.as_deref(), Ok("1"));
    assert!(intruder.ask("SELECT 1").await.is_err());
}

async fn the_accounts_lose_what_the_role_loses(secret: &mut Secret<'_>, admin: &mut Client) {
    admin.run("REVOKE ALL ON shop.* FROM owner; GRANT TRIGGER, SHOW VIEW ON shop.* TO owner").await;
    admin.run("CREATE ROLE inner_role; GRANT inner_role TO owner; GRANT INSERT ON shop.t TO inner_role").await;
    admin.run("GRANT SELECT (x) ON shop.t TO inner_role; GRANT INSERT ON shop.log TO owner").await;
    admin.run("CREATE TABLE gone (x int); GRANT SELECT ON gone TO owner; DROP TABLE gone").await;
    assert!(secret.test().await.unwrap().contains("owner_1 has ALL PRIVILEGES ON `shop`.*, but owner does not"));
    for _ in 0..2 {
        secret.rotate().await;
        let mut program = secret.program().await;
        program.run("INSERT INTO t VALUES (3)").await;
        assert!(program.ask("DELETE FROM t").await.unwrap_err().contains("denied"));
    }
    secret.rotate().await;
    secret.program().await.run("INSERT INTO t VALUES (4)").await;
}

async fn a_session_in_the_trigger_of_an_admin_is_not_missed(secret: &mut Secret<'_>, admin: &mut Client) {
    admin.run("CREATE DEFINER = root@localhost TRIGGER slow BEFORE INSERT ON t FOR EACH ROW DO SLEEP(1)").await;
    let mut intruder = secret.program().await;
    let account = secret.account();
    secret.disable(&account).await.unwrap();
    let ending = async {
        let waiting = "SELECT count(*) FROM information_schema.processlist WHERE state = 'User sleep'";
        let done = "SELECT count(*) FROM t WHERE x = 5";
        until("the trigger has begun", async || admin.run(waiting).await == "1" || admin.run(done).await == "1").await;
        secret.end_sessions(&account).await.unwrap();
    };
    let _ = tokio::join!(intruder.ask("INSERT INTO t VALUES (5)"), ending);
    assert!(intruder.ask("SELECT 1").await.is_err());
}

async fn an_account_that_defines_nothing_has_only_its_role(mut secret: Secret<'_>, admin: &mut Client) {
    secret.rotate().await;
    assert_eq!(admin.run("SELECT count(*) FROM mysql.db WHERE User = 'reader_1'").await, "0");
    assert_eq!(secret.test().await.unwrap(), "");
}

async fn an_account_cannot_remove_its_mark(mut secret: Secret<'_>, admin: &mut Client) {
    let value = secret.rotate().await;
    secret.program().await.run("SET DEFAULT ROLE NONE").await;
    secret.disable("marked_1").await.unwrap();
    assert!(!secret.can_log_in(&value).await);
    secret.current = None;
    secret.rotate().await;
    assert_eq!(secret.program().await.run("SELECT CURRENT_ROLE()").await, "marked");

    admin.run("CREATE USER marked_1@'192.0.2.1'").await;
    admin.run(fix(&secret.disable("marked_1").await.unwrap_err().text, "may have the same password")).await;
    secret.disable("marked_1").await.unwrap();

    // An account of an earlier release that has removed its default role.
    admin.run("CREATE USER marked_2; GRANT marked TO marked_2").await;
    admin.run(fix(&secret.disable("marked_2").await.unwrap_err().text, "not marked")).await;
    secret.disable("marked_2").await.unwrap();
}

async fn accounts_expire_if_events_run(mut secret: Secret<'_>, admin: &mut Client) {
    let refusal = secret.refusal().await;
    assert_eq!(Sources::default().read(&secret.source, "").await.err().unwrap().text, refusal);
    admin.run(fix(&refusal, "event_scheduler")).await;
    super::a_password_is_refused_from_its_expiry_on(&mut secret).await;

    let mut lasting = Secret { current: secret.current, ..Secret::new(secret.server, "keeper", "brief") };
    for _ in 0..2 {
        assert_eq!(lasting.try_rotate().await.unwrap().expires_at_ms, None);
    }
    assert_eq!(admin.run("SELECT count(*) FROM mysql.event").await, "0");
}
