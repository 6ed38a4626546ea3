//! Ends the sessions of a disabled PostgreSQL account. Finding them needs no privilege: every user can see with which
//! account a session has logged in, in all databases and also after `SET ROLE`.

use std::collections::BTreeSet;

use tokio::time::{Instant, sleep};
use tokio_postgres::error::SqlState;

use super::connection::{Connection, describe_error, identifier, literal};
use crate::database::{
    Account, Owner, SESSIONS_END_TIMEOUT, SESSIONS_POLL_INTERVAL, enabled_again_error, still_connected_error,
    unknown_owner_error,
};
use crate::{Key, SourceError, SourceRequest, sanitize};

/// The end of a query that selects the sessions of accounts that were dropped. Such sessions keep their privileges, but
/// no longer show the name of their account.
const FROM_SESSIONS_OF_DROPPED_ACCOUNTS: &str = "FROM pg_stat_activity WHERE usesysid IS NOT NULL AND usename IS NULL";
/// A query for the ids of server processes that may be starting a session, and do not show their account yet.
///
/// Between the login and appearing in `pg_stat_activity`, a session holds a certain lock on its database, which this
/// query looks for. That time is usually short, but a client can prolong it with `post_auth_delay`.
const SELECT_STARTING_PIDS: &str = "SELECT pid FROM pg_locks WHERE locktype = 'object' \
     AND classid = 'pg_database'::regclass AND mode = 'RowExclusiveLock' AND pid IS NOT NULL";

pub(in crate::database) fn end_sessions_sql(account: &str) -> String {
    format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = {}", literal(account))
}

/// Returns a warning if wardroom's own database user may not end other accounts' sessions. The warning includes the SQL
/// statement that fixes this.
pub(super) async fn missing_privilege_warning(
    connection: &Connection,
    source_user: &str,
) -> Result<Option<String>, SourceError> {
    if connection.is_true("pg_has_role('pg_signal_backend', 'USAGE')").await? {
        return Ok(None);
    }

    let user = sanitize(source_user);
    let mut fix = format!("GRANT pg_signal_backend TO {}", identifier(&user));
    // Membership in `pg_signal_backend` helps only if the user inherits that role's privileges. If the user does not
    // inherit by default, the suggested fix has to turn that on too.
    if !connection.is_true("(SELECT rolinherit FROM pg_roles WHERE rolname = current_user)").await? {
        // Since PostgreSQL 16, inheritance can be turned on for a single grant.
        if connection.is_true("current_setting('server_version_num')::int >= 160000").await? {
            fix.push_str(" WITH INHERIT TRUE");
        } else {
            fix = format!("{fix}; ALTER ROLE {} INHERIT", identifier(&user));
        }
    }
    Ok(Some(format!("{user} may not end the sessions of a disabled account; as a superuser, run: {fix}")))
}

/// Ends the sessions of a disabled account, and returns how many there were. If wardroom has created the account, also
/// removes its password, because one of those sessions may have set a new one.
pub(in crate::database) async fn end_sessions(
    request: &SourceRequest<'_>,
    role: &str,
    account: &Account,
) -> Result<usize, SourceError> {
    let connection = Connection::log_in_as_source(request).await?;
    let session_count = terminate_sessions_and_wait(request, &connection, account).await?;
    if account.owner == Owner::Wardroom {
        // Remove the password once more, because one of the account's sessions may have set a new one after the account
        // was disabled.
        remove_password_if_disabled(request, &connection, role, &account.name).await?;
    }
    Ok(session_count)
}

/// Terminates the sessions of a disabled account, and waits until no session is left that may belong to it. Returns how
/// many sessions were terminated.
async fn terminate_sessions_and_wait(
    request: &SourceRequest<'_>,
    connection: &Connection,
    account: &Account,
) -> Result<usize, SourceError> {
    let name = &account.name;
    let deadline = Instant::now() + SESSIONS_END_TIMEOUT;
    // Wait only for the sessions that are starting right now. The account is disabled, so a session that starts later
    // cannot belong to it.
    let mut starting_pids = connection.column(SELECT_STARTING_PIDS).await?;
    let mut terminated_pids = BTreeSet::new();
    loop {
        // Read the starting sessions before the established ones. In the other order, a session that finishes starting
        // between the two queries would be in neither list.
        let now_starting_pids = connection.column(SELECT_STARTING_PIDS).await?;
        let sessions = list_sessions(connection).await?;
        starting_pids.retain(|pid| {
            let is_established = sessions.iter().any(|session| session.pid == *pid);
            now_starting_pids.contains(pid) && !is_established
        });
        // The sessions of a dropped account show no name. If this account does not exist, they may be its sessions.
        if account.owner == Owner::NoSuchAccount && sessions.iter().any(|session| session.account.is_empty()) {
            return Err(dropped_account_error(name));
        }

        let open_pids: Vec<String> =
            sessions.into_iter().filter(|session| session.account == *name).map(|session| session.pid).collect();
        if open_pids.is_empty() && starting_pids.is_empty() {
            return Ok(terminated_pids.len());
        }
        if Instant::now() >= deadline {
            if open_pids.is_empty() {
                return Err(still_starting_error(name, &starting_pids));
            }
            return Err(still_connected_error(name));
        }

        if !open_pids.is_empty() {
            terminate_if_disabled(request, connection, account).await?;
            terminated_pids.extend(open_pids);
        }
        sleep(SESSIONS_POLL_INTERVAL).await;
    }
}

/// A session that has finished logging in.
struct Session {
    pid: String,
    /// The name of the session's account. It is empty if the account was dropped.
    account: String,
}

async fn list_sessions(connection: &Connection) -> Result<Vec<Session>, SourceError> {
    let rows = connection.rows("SELECT pid, usename FROM pg_stat_activity WHERE usesysid IS NOT NULL").await?;
    Ok(rows.into_iter().map(|[pid, account]| Session { pid, account }).collect())
}

/// Terminates the open sessions of an account. Fails if the account is not wardroom's, or was enabled again.
async fn terminate_if_disabled(
    request: &SourceRequest<'_>,
    connection: &Connection,
    account: &Account,
) -> Result<(), SourceError> {
    let name = &account.name;
    if account.owner != Owner::Wardroom {
        return Err(unknown_owner_error(name, &format!("{};", end_sessions_sql(name))));
    }
    if connection.is_true(&can_log_in_sql(name)).await? {
        return Err(enabled_again_error(name));
    }
    // Check again, within the statement itself, that the account is disabled. A rotation may have enabled it since the
    // check above.
    let statement = format!("{} AND NOT {}", end_sessions_sql(name), can_log_in_sql(name));
    run_termination(connection, request.definition.require(Key::User)?, &statement).await
}

/// Removes the password of an account. Fails without a change if a rotation has enabled the account again.
async fn remove_password_if_disabled(
    request: &SourceRequest<'_>,
    connection: &Connection,
    role: &str,
    account: &str,
) -> Result<(), SourceError> {
    // Remove the password first and check afterwards, in one transaction. `ALTER ROLE` locks the account's row, so no
    // rotation can enable the account between the check and the commit.
    connection.run("BEGIN").await?;
    if let Err(error) = connection.run(&format!("ALTER ROLE \"{account}\" PASSWORD NULL")).await {
        connection.run("ROLLBACK").await?;
        // If missing privileges are the cause, report those instead, together with their fix.
        super::check_privileges(request, connection, role).await?;
        return Err(error);
    }
    if connection.is_true(&can_log_in_sql(account)).await? {
        connection.run("ROLLBACK").await?;
        return Err(enabled_again_error(account));
    }
    connection.run("COMMIT").await
}

/// Ends those sessions of an account whose open transaction holds a lock on the catalog of roles.
///
/// A session that changes its own password and never commits would block every other change to its account. wardroom
/// could then never disable the account.
pub(super) async fn end_blocking_sessions(
    connection: &Connection,
    source_user: &str,
    account: &str,
) -> Result<(), SourceError> {
    let statement = format!(
        "{} AND pid IN (SELECT pid FROM pg_locks WHERE mode = 'RowExclusiveLock' \
         AND relation IN ('pg_authid'::regclass, 'pg_db_role_setting'::regclass))",
        end_sessions_sql(account)
    );
    run_termination(connection, source_user, &statement).await.map_err(|error| {
        error.map_text(|cause| format!("a session of {account} blocks changes to that account: {cause}"))
    })
}

/// Runs a statement that terminates sessions. If the source's user may not do that, the error contains the fix.
async fn run_termination(connection: &Connection, source_user: &str, statement: &str) -> Result<(), SourceError> {
    let Err(error) = connection.client.batch_execute(statement).await else { return Ok(()) };
    if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE)
        && let Some(warning) = missing_privilege_warning(connection, source_user).await?
    {
        return Err(warning.into());
    }
    Err(describe_error(&error))
}

/// An SQL condition that is true if the account exists and is allowed to log in.
fn can_log_in_sql(account: &str) -> String {
    format!("EXISTS (SELECT FROM pg_roles WHERE rolname = '{account}' AND rolcanlogin)")
}

fn dropped_account_error(account: &str) -> SourceError {
    format!(
        "{account} does not exist, but sessions of a dropped account are open; if they are its sessions, run: \
         SELECT pg_terminate_backend(pid) {FROM_SESSIONS_OF_DROPPED_ACCOUNTS};"
    )
    .into()
}

fn still_starting_error(account: &str, pids: &[String]) -> SourceError {
    let pids = pids.join(", ");
    SourceError::unavailable(format!(
        "a session that is still starting may belong to {account}; if it stays, end the server's process {pids} with \
         kill -TERM"
    ))
}
