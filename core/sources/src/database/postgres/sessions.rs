//! Ends the sessions of a disabled PostgreSQL account. Every user can see which account a session has logged in with,
//! in all databases and also after `SET ROLE`.

use std::collections::BTreeSet;

use tokio::time::{Instant, sleep};
use tokio_postgres::error::SqlState;

use super::connection::{Connection, describe_error, identifier, literal};
use crate::database::{
    Account, Owner, SESSIONS_END_TIMEOUT, SESSIONS_POLL_INTERVAL, enabled_again_error, still_connected_error,
    unknown_owner_error,
};
use crate::{Key, SourceError, SourceRequest, sanitize};

/// Sessions keep their rights when their account is dropped, and lose its name.
const OF_DROPPED_ACCOUNTS: &str = "FROM pg_stat_activity WHERE usesysid IS NOT NULL AND usename IS NULL";
/// A session holds this lock from the check of its login until it is listed with its account. A client can prolong that
/// time with `post_auth_delay`.
const LOCKING_A_DATABASE: &str = "SELECT pid FROM pg_locks WHERE locktype = 'object' \
     AND classid = 'pg_database'::regclass AND mode = 'RowExclusiveLock' AND pid IS NOT NULL";

pub(in crate::database) fn end_sessions_sql(account: &str) -> String {
    format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = {}", literal(account))
}

/// The warning for a source's user that may not end sessions.
pub(super) async fn missing_privilege_warning(
    connection: &Connection,
    user: &str,
) -> Result<Option<String>, SourceError> {
    if connection.is_true("pg_has_role('pg_signal_backend', 'USAGE')").await? {
        return Ok(None);
    }
    let mut fix = format!("GRANT pg_signal_backend TO {}", identifier(&sanitize(user)));
    if !connection.is_true("(SELECT rolinherit FROM pg_roles WHERE rolname = current_user)").await? {
        if connection.is_true("current_setting('server_version_num')::int >= 160000").await? {
            fix.push_str(" WITH INHERIT TRUE");
        } else {
            fix = format!("{fix}; ALTER ROLE {} INHERIT", identifier(&sanitize(user)));
        }
    }
    Ok(Some(format!("{} may not end the sessions of a disabled account; as a superuser, run: {fix}", sanitize(user))))
}

pub(in crate::database) async fn end_sessions(
    request: &SourceRequest<'_>,
    role: &str,
    account: &Account,
) -> Result<usize, SourceError> {
    let name = &account.name;
    let connection = Connection::log_in_as_source(request).await?;
    let deadline = Instant::now() + SESSIONS_END_TIMEOUT;
    let mut starting = connection.column(LOCKING_A_DATABASE).await?;
    let mut ended = BTreeSet::new();
    loop {
        // Reads the locks first, so that a session that has just started is in one of the two lists.
        let locking = connection.column(LOCKING_A_DATABASE).await?;
        let listed = connection.rows("SELECT pid, usename FROM pg_stat_activity WHERE usesysid IS NOT NULL").await?;
        starting.retain(|pid| locking.contains(pid) && !listed.iter().any(|[listed, _]| listed == pid));
        if account.owner == Owner::Nobody && listed.iter().any(|[_, user]| user.is_empty()) {
            return Err(format!(
                "{name} does not exist, but sessions of a dropped account are open; if they are its sessions, run: \
                 SELECT pg_terminate_backend(pid) {OF_DROPPED_ACCOUNTS};"
            )
            .into());
        }
        let open: Vec<String> = listed.into_iter().filter(|[_, user]| user == name).map(|[pid, _]| pid).collect();
        if open.is_empty() && starting.is_empty() {
            break;
        }
        if Instant::now() >= deadline {
            return Err(if open.is_empty() { still_starting(name, &starting) } else { still_connected_error(name) });
        }
        if !open.is_empty() {
            if account.owner != Owner::Wardroom {
                return Err(unknown_owner_error(name, &format!("{};", end_sessions_sql(name))));
            }
            if connection.is_true(&can_log_in(name)).await? {
                return Err(enabled_again_error(name));
            }
            let statement = format!("{} AND NOT {}", end_sessions_sql(name), can_log_in(name));
            terminate(&connection, request.definition.need(Key::User)?, &statement).await?;
            ended.extend(open);
        }
        sleep(SESSIONS_POLL_INTERVAL).await;
    }
    if account.owner == Owner::Wardroom {
        // A session may have set a password after the account was disabled. The change locks the account's row, so a
        // rotation cannot come between it and the check.
        connection.run("BEGIN").await?;
        if let Err(error) = connection.run(&format!("ALTER ROLE \"{name}\" PASSWORD NULL")).await {
            connection.run("ROLLBACK").await?;
            super::check_rights(request, &connection, role).await?;
            return Err(error);
        }
        if connection.is_true(&can_log_in(name)).await? {
            connection.run("ROLLBACK").await?;
            return Err(enabled_again_error(name));
        }
        connection.run("COMMIT").await?;
    }
    Ok(ended.len())
}

/// Ends the account's sessions that have changed a role in an open transaction. By changing its own password, such a
/// session could keep its account from ever being disabled.
pub(super) async fn end_blockers(connection: &Connection, user: &str, account: &str) -> Result<(), SourceError> {
    let statement = format!(
        "{} AND pid IN (SELECT pid FROM pg_locks WHERE mode = 'RowExclusiveLock' \
         AND relation IN ('pg_authid'::regclass, 'pg_db_role_setting'::regclass))",
        end_sessions_sql(account)
    );
    let ended = terminate(connection, user, &statement).await;
    ended.map_err(|error| error.map_text(|why| format!("a session of {account} blocks changes to that account: {why}")))
}

async fn terminate(connection: &Connection, user: &str, statement: &str) -> Result<(), SourceError> {
    let Err(error) = connection.client.batch_execute(statement).await else { return Ok(()) };
    if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE)
        && let Some(missing) = missing_privilege_warning(connection, user).await?
    {
        return Err(missing.into());
    }
    Err(describe_error(&error))
}

fn can_log_in(account: &str) -> String {
    format!("EXISTS (SELECT FROM pg_roles WHERE rolname = '{account}' AND rolcanlogin)")
}

fn still_starting(account: &str, pids: &[String]) -> SourceError {
    let pids = pids.join(", ");
    SourceError::unavailable(format!(
        "a session that is still starting may belong to {account}; if it stays, end the server's process {pids} with \
         kill -TERM"
    ))
}
