//! Makes MariaDB lock an account at a certain time, with an event.
//!
//! `PASSWORD EXPIRE` is not enough: it counts whole days, and whoever knows the expired password can log in with
//! `--connect-expired-password` and set a new one, even with `disconnect_on_expired_password`.

use std::time::Duration;

use sha1::{Digest, Sha1};
use wardroom_keys::hex;

use super::connection::{Connection, from_any_host};
use super::grants::{EVERYWHERE, Privilege, SYSTEM_TABLES, SourceUser};
use crate::SourceError;
use crate::database::one_line;

/// Checks that the server would run wardroom's events.
pub(super) async fn check(connection: &mut Connection, source_user: &SourceUser) -> Result<(), SourceError> {
    let mut missing = vec![Privilege::new("CREATE USER", EVERYWHERE), Privilege::new("EVENT", SYSTEM_TABLES)];
    missing.retain(|privilege| !source_user.direct.allow(privilege));
    let mut statements = source_user.grant_sql(&missing);
    let mut setting = "";
    if connection.value("SELECT @@event_scheduler").await?.as_deref() != Some("ON") {
        setting = "add event_scheduler=ON to the server's configuration, and ";
        statements.push("SET GLOBAL event_scheduler = ON".to_owned());
    }
    if statements.is_empty() {
        return Ok(());
    }
    let statements = one_line(&statements.join("; "));
    Err(format!("--expire-accounts needs an event that locks the account; {setting}as an admin, run: {statements}")
        .into())
}

/// Replaces the account's event. Returns its time in Unix milliseconds.
pub(super) async fn schedule(
    connection: &mut Connection,
    account: &str,
    lifetime: Duration,
) -> Result<i64, SourceError> {
    // Events have whole seconds, and the server's own clock.
    let query = format!("SELECT CEILING(UNIX_TIMESTAMP(NOW(3)) + {:.3})", lifetime.as_secs_f64());
    let seconds = connection.value(&query).await?.and_then(|seconds| seconds.parse::<i64>().ok());
    let seconds = seconds.ok_or("the server did not tell its time")?;
    connection
        .run(&format!(
            "CREATE OR REPLACE EVENT mysql.{} ON SCHEDULE AT FROM_UNIXTIME({seconds}) \
         COMMENT 'expiry of {account}' DO ALTER USER {} ACCOUNT LOCK",
            event(account),
            from_any_host(account)
        ))
        .await?;
    Ok(seconds.saturating_mul(1000))
}

/// Removes the account's event, if it has one.
pub(super) async fn cancel(connection: &mut Connection, account: &str) -> Result<(), SourceError> {
    let event = event(account);
    if connection.value(&format!("SELECT 1 FROM mysql.event WHERE db = 'mysql' AND name = '{event}'")).await?.is_none()
    {
        return Ok(());
    }
    let statement = format!("DROP EVENT IF EXISTS mysql.{event}");
    let dropped = connection.run(&statement).await;
    dropped.map_err(|error| {
        error.map_text(|why| format!("an earlier expiry would lock {account}: {why}; as an admin, run: {statement}"))
    })
}

/// An event's name is shorter than an account's can be, and ignores case.
fn event(account: &str) -> String {
    format!("wardroom_{}", hex(&Sha1::digest(account)[..8]))
}
