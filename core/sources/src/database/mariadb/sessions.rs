//! Ends the sessions of a locked MariaDB account.
//!
//! While a session runs a trigger or a routine, the server lists the session under the name of that object's definer
//! (the account that has created it). `KILL USER` would therefore miss some of the account's sessions, and would kill
//! other accounts' sessions that happen to run one of its triggers. Instead, wardroom watches each session whose
//! account is unclear until the session shows its real account.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::connection::{Connection, quote_account};
use super::grants::{ALL_DATABASES, Privilege, SourceUser};
use crate::database::{
    Account, Owner, SESSIONS_END_TIMEOUT, SESSIONS_POLL_INTERVAL, enabled_again_error, replace_control_characters,
    still_connected_error, unknown_owner_error,
};
use crate::{SourceError, SourceRequest};

// The error codes of `KILL`.
const NO_SUCH_SESSION: u16 = 1094;
const MAY_NOT_KILL: u16 = 1095;
/// How long the server may still count wardroom's own earlier sessions after they were closed.
const OWN_SESSIONS_END_TIMEOUT: Duration = Duration::from_millis(500);

/// The result of one look at the server's process list: the ids of the sessions that belong to the account whose
/// sessions are being ended, or that might belong to it.
#[derive(Default)]
struct Sessions {
    /// The sessions that certainly belong to the account.
    of_account: BTreeSet<u64>,
    /// The sessions whose account cannot be told at the moment. Either they are still logging in, or they may be
    /// running a trigger or routine, and be listed under the name of its definer.
    unidentified: BTreeSet<u64>,
}

pub(in crate::database) fn end_sessions_sql(account: &str) -> String {
    format!("KILL CONNECTION USER {}", quote_account(account))
}

/// Returns a warning if wardroom's own database user lacks the privileges to see and end other accounts' sessions. The
/// warning includes the `GRANT` statement that fixes this.
pub(super) fn missing_privilege_warning(source_user: &SourceUser) -> Option<String> {
    let mut missing_privileges =
        vec![Privilege::new("PROCESS", ALL_DATABASES), Privilege::new("CONNECTION ADMIN", ALL_DATABASES)];
    missing_privileges.retain(|privilege| !source_user.grants.allow(privilege));
    // Both privileges apply to the same object, so there is at most one statement.
    let fix = source_user.grant_sql(&missing_privileges).pop()?;
    Some(replace_control_characters(&format!(
        "wardroom may not end the sessions of a disabled account; as an admin, run: {fix}"
    )))
}

fn may_not_end_sessions_error(source_user: &SourceUser) -> SourceError {
    match missing_privilege_warning(source_user) {
        Some(warning) => warning.into(),
        None => "the server refuses to end a session".into(),
    }
}

/// Ends the sessions of a locked account, and returns how many there were. If wardroom has created the account, also
/// removes its password, because one of those sessions may have set a new one.
///
/// Without the `PROCESS` privilege, wardroom cannot see other accounts' sessions. It can then be sure that none is left
/// only if its own connection is the server's only one, and fails otherwise.
pub(in crate::database) async fn end_sessions(
    request: &SourceRequest<'_>,
    role: &str,
    account: &Account,
) -> Result<usize, SourceError> {
    let name = &account.name;
    let mut connection = Connection::log_in_as_source(request).await?;
    let source_user = SourceUser::load(&mut connection).await?;

    let can_see_sessions = source_user.grants.allow(&Privilege::new("PROCESS", ALL_DATABASES));
    let session_count = if can_see_sessions {
        kill_sessions_and_wait(&mut connection, &source_user, role, name).await?
    } else if is_only_session(&mut connection).await? {
        0
    } else {
        return Err(may_not_end_sessions_error(&source_user));
    };

    if account.owner == Owner::Wardroom {
        if super::query_account(&mut connection, role, name).await?.is_enabled {
            return Err(enabled_again_error(name));
        }
        // Remove the password once more, because one of the account's sessions may have set a new one after the account
        // was locked.
        super::remove_password(&mut connection, name).await?;
    }
    connection.close().await;
    Ok(session_count)
}

/// Kills the sessions of a locked account, and waits until no session is left that may belong to it. Returns how many
/// sessions were killed.
async fn kill_sessions_and_wait(
    connection: &mut Connection,
    source_user: &SourceUser,
    role: &str,
    account: &str,
) -> Result<usize, SourceError> {
    let deadline = Instant::now() + SESSIONS_END_TIMEOUT;
    let mut sessions = list_sessions(connection, account).await?;
    // Watch only the sessions that are unidentified right now. The account is locked, so a session that starts later
    // cannot belong to it.
    let mut watched_ids = sessions.unidentified.clone();
    let mut killed_ids = BTreeSet::new();

    while !sessions.of_account.is_empty() || !watched_ids.is_empty() {
        if Instant::now() >= deadline {
            if watched_ids.is_empty() {
                return Err(still_connected_error(account));
            }
            return Err(unidentified_sessions_error(account, &watched_ids));
        }

        if !sessions.of_account.is_empty() {
            check_sessions_may_be_ended(connection, role, account).await?;
        }
        for id in sessions.of_account {
            kill_session(connection, source_user, id).await?;
            killed_ids.insert(id);
        }

        sleep(SESSIONS_POLL_INTERVAL).await;
        sessions = list_sessions(connection, account).await?;
        // A killed session can take a moment to end, and may be listed as unidentified until then, so watch it too.
        // Stop watching the sessions that have ended or whose account is now known.
        watched_ids.extend(&killed_ids);
        watched_ids.retain(|id| sessions.unidentified.contains(id));
    }
    Ok(killed_ids.len())
}

/// Kills one session. Also succeeds if the server refuses, but the session has ended by itself.
async fn kill_session(connection: &mut Connection, source_user: &SourceUser, id: u64) -> Result<(), SourceError> {
    let is_killed =
        connection.run_ignoring_errors(&format!("KILL CONNECTION {id}"), &[NO_SUCH_SESSION, MAY_NOT_KILL]).await?;
    if !is_killed && is_session_open(connection, id).await? {
        return Err(may_not_end_sessions_error(source_user));
    }
    Ok(())
}

/// Checks that it is safe to kill the sessions of the user `name`.
///
/// The account must still be locked, and must not belong to somebody else. There must also be no account with the same
/// user name for another host, because its sessions would look the same in the process list.
async fn check_sessions_may_be_ended(connection: &mut Connection, role: &str, name: &str) -> Result<(), SourceError> {
    let account = super::query_account(connection, role, name).await?;
    if account.is_enabled {
        return Err(enabled_again_error(name));
    }

    let manual_sql = format!("{};", end_sessions_sql(name));
    if matches!(account.owner, Owner::SomebodyElse | Owner::PossiblyWardroom) {
        return Err(unknown_owner_error(name, &manual_sql));
    }

    let query = format!("SELECT Host FROM mysql.global_priv WHERE User = '{name}' AND Host NOT IN ('%', '')");
    if let Some(other_host) = connection.value(&query).await? {
        let message = format!(
            "the sessions of {name} cannot be told from those of {name}@{other_host}, which is not wardroom's; to end \
             both, run: {manual_sql}"
        );
        return Err(replace_control_characters(&message).into());
    }
    Ok(())
}

/// Reads the server's process list, and finds the sessions that belong to an account or may belong to it.
async fn list_sessions(connection: &mut Connection, account: &str) -> Result<Sessions, SourceError> {
    // While a session runs a stored program, such as a trigger, it is listed under the account that defined the
    // program. wardroom cannot see every program, so an entry that is listed under an account's name may be anyone's.
    let account_names = connection.rows("SELECT CONCAT(User, '@', Host) FROM mysql.global_priv").await?;
    let query = "SELECT id, user, host, command FROM information_schema.processlist WHERE id <> CONNECTION_ID()";

    let mut sessions = Sessions::default();
    for [id, user, address, command] in connection.rows(query).await? {
        let Ok(id) = id.parse() else { continue };
        let host = match address.rsplit_once(':') {
            Some((host, _port)) => host,
            None => &address,
        };
        // A client is listed with its real host. A pattern (`%`, or empty for any host) comes from an account's name.
        let is_host_pattern = host.is_empty() || host.contains('%');
        let has_account_name = is_host_pattern || account_names.contains(&[format!("{user}@{host}")]);
        let runs_statement = matches!(command.as_str(), "Query" | "Execute" | "Bulk_execute" | "Killed");
        // `system user` is the name of the server's own threads, such as those for replication.
        let may_run_stored_program = runs_statement && has_account_name && user != "system user";
        let is_logging_in = user == "unauthenticated user";

        if is_logging_in || may_run_stored_program {
            sessions.unidentified.insert(id);
        } else if user == account && !is_host_pattern {
            // This is a client that is logged in with the account. An entry with a host pattern is left out, because it
            // would be a scheduled event that the account has created, not a session.
            sessions.of_account.insert(id);
        }
    }
    Ok(sessions)
}

async fn is_session_open(connection: &mut Connection, id: u64) -> Result<bool, SourceError> {
    let query = format!("SELECT 1 FROM information_schema.processlist WHERE id = {id}");
    Ok(connection.value(&query).await?.is_some())
}

/// Whether this connection is the server's only session. Unlike reading the full process list, this needs no privilege.
///
/// Retries for a moment, because the server may still be counting connections that wardroom has just closed.
async fn is_only_session(connection: &mut Connection) -> Result<bool, SourceError> {
    let deadline = Instant::now() + OWN_SESSIONS_END_TIMEOUT;
    while Instant::now() < deadline {
        let status = connection.rows("SHOW GLOBAL STATUS LIKE 'Threads_connected'").await?;
        if status.first().is_some_and(|[_, count]| count == "1") {
            return Ok(true);
        }
        sleep(SESSIONS_POLL_INTERVAL).await;
    }
    Ok(false)
}

fn unidentified_sessions_error(account: &str, ids: &BTreeSet<u64>) -> SourceError {
    let statements: Vec<String> = ids.iter().map(|id| format!("KILL CONNECTION {id};")).collect();
    SourceError::unavailable(format!(
        "a session that is logging in or runs a stored program may belong to {account}; if it stays, look at it with \
         SHOW PROCESSLIST, and to end it, run: {}",
        statements.join(" ")
    ))
}
