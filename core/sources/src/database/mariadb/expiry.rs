//! Makes MariaDB lock an account at a certain time, with a scheduled event.
//!
//! `PASSWORD EXPIRE` would not be enough. It counts only whole days, and anybody who knows the expired password can log
//! in with `--connect-expired-password` and set a new one, even if `disconnect_on_expired_password` is on.

use std::time::Duration;

use sha1::{Digest, Sha1};
use wardroom_keys::hex;

use super::connection::{Connection, quote_account};
use super::grants::{ALL_DATABASES, Privilege, SYSTEM_TABLES, SourceUser};
use crate::SourceError;
use crate::database::replace_control_characters;

/// Checks that the event scheduler is on, and that the source's user may create an event that locks an account. The
/// error lists the statements that an admin has to run.
pub(super) async fn check_events_can_run(
    connection: &mut Connection,
    source_user: &SourceUser,
) -> Result<(), SourceError> {
    let mut missing_privileges =
        vec![Privilege::new("CREATE USER", ALL_DATABASES), Privilege::new("EVENT", SYSTEM_TABLES)];
    // An event runs without the privileges of its creator's roles, so only direct grants count.
    missing_privileges.retain(|privilege| !source_user.direct_grants.allow(privilege));
    let mut statements = source_user.grant_sql(&missing_privileges);

    let mut configuration_hint = "";
    if connection.value("SELECT @@event_scheduler").await?.as_deref() != Some("ON") {
        configuration_hint = "add event_scheduler=ON to the server's configuration, and ";
        statements.push("SET GLOBAL event_scheduler = ON".to_owned());
    }

    if statements.is_empty() {
        return Ok(());
    }
    let statements = replace_control_characters(&statements.join("; "));
    Err(format!(
        "--expire-accounts needs an event that locks the account; {configuration_hint}as an admin, run: {statements}"
    )
    .into())
}

/// Says which of the accounts has an event that will not run. A replica stores events as disabled, and leaves them so
/// when it is promoted.
pub(super) async fn find_stopped_event(
    connection: &mut Connection,
    accounts: &[String],
) -> Result<Option<String>, SourceError> {
    for account in accounts {
        let event = event_name(account);
        let query =
            format!("SELECT status, @@event_scheduler FROM mysql.event WHERE db = 'mysql' AND name = '{event}'");
        let sql = match connection.rows(&query).await?.pop() {
            Some([status, _]) if status != "ENABLED" => format!("ALTER EVENT mysql.{event} ENABLE"),
            Some([_, scheduler]) if scheduler != "ON" => "SET GLOBAL event_scheduler = ON".to_owned(),
            _ => continue,
        };
        return Ok(Some(format!(
            "{account} will not expire, because its event does not run; as an admin, run: {sql};"
        )));
    }
    Ok(None)
}

/// Locks an account after `lifetime`, or never. Returns that time in Unix milliseconds.
pub(super) async fn set(
    connection: &mut Connection,
    account: &str,
    lifetime: Option<Duration>,
) -> Result<Option<i64>, SourceError> {
    match lifetime {
        Some(lifetime) => schedule_lock(connection, account, lifetime).await.map(Some),
        None => cancel_lock(connection, account).await.map(|()| None),
    }
}

/// Creates or replaces the event that locks an account after `lifetime`. Returns when the event will run, in Unix
/// milliseconds.
async fn schedule_lock(connection: &mut Connection, account: &str, lifetime: Duration) -> Result<i64, SourceError> {
    // The server computes the time, because events follow its clock. They can be scheduled only at whole seconds.
    let query = format!("SELECT CEILING(UNIX_TIMESTAMP(NOW(3)) + {:.3})", lifetime.as_secs_f64());
    let seconds_text = connection.value(&query).await?.unwrap_or_default();
    let unix_seconds: i64 = seconds_text.parse().map_err(|_| "the server did not tell its time")?;

    let statement = format!(
        "CREATE OR REPLACE EVENT mysql.{} ON SCHEDULE AT FROM_UNIXTIME({unix_seconds}) \
         COMMENT 'expiry of {account}' DO ALTER USER {} ACCOUNT LOCK",
        event_name(account),
        quote_account(account)
    );
    connection.run(&statement).await?;
    Ok(unix_seconds.saturating_mul(1000))
}

/// Removes the event that would lock an account, if there is one.
pub(super) async fn cancel_lock(connection: &mut Connection, account: &str) -> Result<(), SourceError> {
    let event = event_name(account);
    let query = format!("SELECT 1 FROM mysql.event WHERE db = 'mysql' AND name = '{event}'");
    if connection.value(&query).await?.is_none() {
        return Ok(());
    }
    let statement = format!("DROP EVENT IF EXISTS mysql.{event}");
    connection.run(&statement).await.map_err(|error| {
        error
            .map_text(|cause| format!("an earlier expiry would lock {account}: {cause}; as an admin, run: {statement}"))
    })
}

/// The name of the scheduled event that locks an account.
///
/// It contains a hash of the account's name. The name itself would not do, because event names are case-insensitive and
/// must be shorter than account names.
fn event_name(account: &str) -> String {
    format!("wardroom_{}", hex(&Sha1::digest(account)[..8]))
}
