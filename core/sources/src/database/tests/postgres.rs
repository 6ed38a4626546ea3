//! Tests the accounts of PostgreSQL.

use super::servers::{Client, PASSWORD, TestServer, until};
use super::{Secret, fix, parse_credentials};
use crate::Sources;

#[tokio::test]
async fn accounts_behave_like_their_role_until_they_are_disabled() {
    let Some(server) = TestServer::postgres() else { return };
    let admin = &mut server.admin().await;
    admin.run(&format!("CREATE ROLE keeper LOGIN CREATEROLE PASSWORD '{PASSWORD}'")).await;
    for role in ["idle", "app", "taken", "tuned", "tenant", "held", "late", "dropped", "owner", "brief", "moved"] {
        admin.run(&format!("CREATE ROLE {role}; GRANT {role} TO keeper WITH ADMIN OPTION")).await;
    }
    admin.run(&format!("CREATE ROLE taken_2 LOGIN IN ROLE taken PASSWORD '{PASSWORD}'")).await;
    let secret = |role| Secret::new(&server, "keeper", role);

    no_right_is_needed_without_sessions(secret("idle"), admin).await;
    super::a_disabled_account_loses_its_password_and_its_sessions(secret("app"), admin).await;
    super::a_foreign_account_is_left_alone(secret("taken")).await;
    let rename = "ALTER ROLE moved_1 RENAME TO moved_old";
    super::an_account_that_an_admin_has_changed_is_not_forgotten(secret("moved"), admin, rename).await;
    the_settings_of_the_role_apply(secret("tuned"), admin).await;
    a_setting_that_cannot_be_copied_refuses_the_rotation(secret("tenant"), admin).await;
    an_open_transaction_does_not_keep_an_account_enabled(secret("held")).await;
    a_session_that_is_starting_is_ended_too(secret("late"), admin).await;
    sessions_of_a_dropped_account_are_reported(secret("dropped"), admin).await;
    the_defaults_of_a_database_do_not_keep_an_account_enabled(secret("owner"), admin).await;
    accounts_expire_where_passwords_count(secret("brief").expiring(), admin).await;
}

async fn no_right_is_needed_without_sessions(mut secret: Secret<'_>, admin: &mut Client) {
    secret.rotate().await;
    secret.disable("idle_1").await.unwrap();
    let count = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'idle_1'";
    until("the test of the password has ended", async || admin.run(count).await == "0").await;
    assert_eq!(secret.end_sessions("idle_1").await, Ok(0));

    admin.run("ALTER ROLE idle_1 LOGIN; COMMENT ON ROLE idle_1 IS 'edited'").await;
    admin.run(fix(&secret.disable("idle_1").await.unwrap_err().text, "not marked")).await;
    secret.disable("idle_1").await.unwrap();
}

async fn the_settings_of_the_role_apply(mut secret: Secret<'_>, admin: &mut Client) {
    secret.rotate().await;
    secret.rotate().await;
    admin
        .run(
            r#"ALTER ROLE tuned BYPASSRLS CONNECTION LIMIT 7;
            ALTER ROLE tuned SET search_path = "$user", "Sales, ""north""", 'it''s\', public;
            ALTER ROLE tuned SET default_transaction_read_only = on; ALTER ROLE tuned SET DateStyle = German, DMY;
            ALTER ROLE tuned SET statement_timeout = '1h'; ALTER ROLE tuned SET temp_tablespaces = '';
            ALTER ROLE tuned IN DATABASE shop SET statement_timeout = '2h';
            ALTER ROLE tuned_1 IN DATABASE shop SET default_transaction_read_only = off;
            CREATE TABLE guarded AS SELECT 7; ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
            GRANT ALL ON guarded TO tuned"#,
        )
        .await;
    assert!(secret.test().await.unwrap().contains("tuned_1 sets default_transaction_read_only"));
    for _ in 0..2 {
        secret.rotate().await;
        let mut program = secret.program().await;
        assert_eq!(program.run("SHOW search_path").await, r#""$user", "Sales, ""north""", "it's\", public"#);
        let seen = program.run("SHOW statement_timeout; SHOW DateStyle; SELECT current_user; TABLE guarded").await;
        assert_eq!(seen, "2h German, DMY tuned 7");
        assert!(program.ask("DELETE FROM guarded").await.unwrap_err().contains("read-only"));
        assert_eq!(program.run("SELECT rolconnlimit FROM pg_roles WHERE rolname = session_user").await, "7");
    }
    assert_eq!(secret.test().await.unwrap(), "");
    admin.run("ALTER ROLE tuned RESET ALL; ALTER ROLE tuned IN DATABASE shop RESET ALL").await;
    secret.rotate().await;
    let seen = secret.program().await.run("SHOW statement_timeout; DELETE FROM guarded; SELECT current_user").await;
    assert_eq!(seen, "0 tuned");
}

async fn a_setting_that_cannot_be_copied_refuses_the_rotation(mut secret: Secret<'_>, admin: &mut Client) {
    admin.run("ALTER ROLE tenant SET log_statement = 'all'").await;
    assert!(secret.test().await.unwrap().contains("may not copy log_statement"));
    secret.rotate().await;
    admin.run("ALTER ROLE tenant SET shop.key = 'hidden'").await;
    let refusal = secret.refusal().await;
    assert_eq!(secret.test().await.unwrap_err().text, refusal);
    assert!(!refusal.contains("hidden"));
    admin.run(fix(&refusal, "may not copy shop.key")).await;
    admin.run(fix(&secret.test().await.unwrap(), "may not copy log_statement")).await;
    secret.rotate().await;
    assert_eq!(secret.program().await.run("SHOW shop.key; SHOW log_statement").await, "hidden all");
}

async fn an_open_transaction_does_not_keep_an_account_enabled(mut secret: Secret<'_>) {
    let value = secret.rotate().await;
    let (account, password) = parse_credentials(&value).unwrap();
    let mut elsewhere = secret.server.connect(account, password, "postgres").await.unwrap();
    let mut intruder = secret.program().await;
    intruder.run(&format!("BEGIN; {}", secret.server.own_password_sql("mine"))).await;
    secret.disable(account).await.unwrap();
    assert!(intruder.ask("COMMIT").await.is_err());
    assert_eq!(secret.end_sessions(account).await, Ok(1));
    assert!(elsewhere.ask("SELECT 1").await.is_err());
}

async fn a_session_that_is_starting_is_ended_too(mut secret: Secret<'_>, admin: &mut Client) {
    let value = secret.rotate().await;
    let (account, password) = parse_credentials(&value).unwrap();
    let starting = secret.server.connect(account, password, "shop?options=-c%20post_auth_delay%3D2");
    let ending = async {
        let is_admitted = "SELECT count(*) FROM pg_locks WHERE classid = 'pg_database'::regclass";
        until("the login is accepted", async || admin.run(is_admitted).await != "0").await;
        secret.disable(account).await.unwrap();
        secret.end_sessions(account).await.unwrap();
    };
    if let (Ok(mut session), ()) = tokio::join!(starting, ending) {
        assert!(session.ask("SELECT 1").await.is_err());
    }
}

async fn sessions_of_a_dropped_account_are_reported(mut secret: Secret<'_>, admin: &mut Client) {
    secret.rotate().await;
    let _session = secret.program().await;
    admin.run("DROP ROLE dropped_1").await;
    admin.run(fix(&secret.end_sessions("dropped_1").await.unwrap_err().text, "dropped account")).await;
    until("no session is left", async || secret.end_sessions("dropped_1").await == Ok(0)).await;
    secret.rotate().await;
    assert_eq!(secret.account(), "dropped_2");
}

async fn the_defaults_of_a_database_do_not_keep_an_account_enabled(mut secret: Secret<'_>, admin: &mut Client) {
    admin.run("ALTER DATABASE shop OWNER TO owner").await;
    let value = secret.rotate().await;
    let defaults = "ALTER DATABASE shop SET role = owner; ALTER DATABASE shop SET default_transaction_read_only = on";
    secret.program().await.run(defaults).await;
    secret.disable("owner_1").await.unwrap();
    assert!(!secret.can_log_in(&value).await);
    admin.run("ALTER DATABASE shop RESET ALL").await;
}

async fn accounts_expire_where_passwords_count(mut secret: Secret<'_>, admin: &mut Client) {
    super::a_password_is_refused_from_its_expiry_on(&mut secret).await;
    let lifted = secret.program().await.ask("SET ROLE NONE; ALTER ROLE SESSION_USER VALID UNTIL 'infinity'").await;
    assert!(lifted.unwrap_err().contains("permission denied"));

    let mut lasting = Secret { current: secret.current.take(), ..Secret::new(secret.server, "keeper", "brief") };
    let new_value = lasting.try_rotate().await.unwrap();
    assert!(new_value.expires_at_ms.is_none() && lasting.can_log_in(&new_value.value).await);

    std::fs::write(admin.run("SHOW hba_file").await, "host all all 127.0.0.1/32 trust\n").unwrap();
    admin.run("SELECT pg_reload_conf()").await;
    until("passwords do not count", async || secret.server.connect("admin", "wrong", "shop").await.is_ok()).await;
    assert!(Sources::default().read(&secret.source, "").await.err().unwrap().text.contains("pg_hba.conf"));
    secret.current = lasting.current;
    assert!(secret.refusal().await.contains("pg_hba.conf"));

    // The source's own session uses up the limit, so the login without a password fails for another reason.
    admin.run("CREATE ROLE single LOGIN CREATEROLE CONNECTION LIMIT 1").await;
    let single = Secret::new(secret.server, "single", "").expiring();
    let refusal = single.test().await.unwrap_err().text;
    assert!(refusal.starts_with("cannot check whether single needs a password"), "{refusal}");
}
