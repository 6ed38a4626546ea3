//! Ends the sessions of a locked MariaDB account.
//!
//! While a session runs a trigger or a routine, the server lists it under the definer's name. `KILL USER` would miss
//! such a session of the account, and would end other accounts' sessions that run its triggers. So each session is
//! watched until it shows its own name.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::connection::{Connection, from_any_host};
use super::grants::{EVERYWHERE, Privilege, SourceUser};
use crate::database::{
    Account, Owner, SESSIONS_END_TIMEOUT, SESSIONS_POLL_INTERVAL, enabled_again_error, one_line, still_connected_error,
    unknown_owner_error,
};
use crate::{SourceError, SourceRequest};

const NO_SUCH_SESSION: u16 = 1094;
const MAY_NOT_KILL: u16 = 1095;
/// How long the server may take to forget wardroom's own earlier sessions.
const OWN_SESSIONS_END_WITHIN: Duration = Duration::from_millis(500);

/// What the list of sessions shows at one moment.
#[derive(Default)]
struct Listed {
    of_account: BTreeSet<u64>,
    /// Sessions that are logging in, or that show a definer.
    unidentified: BTreeSet<u64>,
}

pub(in crate::database) fn end_sessions_sql(account: &str) -> String {
    format!("KILL CONNECTION USER {}", from_any_host(account))
}

/// The warning for a source's user that may not see or end sessions.
pub(super) fn missing_privilege_warning(source_user: &SourceUser) -> Option<String> {
    let mut missing = ["PROCESS", "CONNECTION ADMIN"].map(|name| Privilege::new(name, EVERYWHERE)).to_vec();
    missing.retain(|privilege| !source_user.grants.allow(privilege));
    let fix = source_user.grant_sql(&missing).pop()?;
    Some(one_line(&format!("wardroom may not end the sessions of a disabled account; as an admin, run: {fix}")))
}

pub(in crate::database) async fn end_sessions(
    request: &SourceRequest<'_>,
    role: &str,
    account: &Account,
) -> Result<usize, SourceError> {
    let name = &account.name;
    let mut connection = Connection::log_in_as_source(request).await?;
    let source_user = SourceUser::of(&mut connection).await?;
    let may_not = || {
        SourceError::from(
            missing_privilege_warning(&source_user).unwrap_or("the server refuses to end a session".into()),
        )
    };
    let mut ended = BTreeSet::new();
    if source_user.grants.allow(&Privilege::new("PROCESS", EVERYWHERE)) {
        let deadline = Instant::now() + SESSIONS_END_TIMEOUT;
        let mut listed = list(&mut connection, name).await?;
        // A later session cannot be the account's, because that is locked.
        let mut watched = listed.unidentified.clone();
        while !listed.of_account.is_empty() || !watched.is_empty() {
            if Instant::now() >= deadline {
                return Err(if watched.is_empty() {
                    still_connected_error(name)
                } else {
                    unidentified(name, &watched)
                });
            }
            if !listed.of_account.is_empty() {
                check_may_be_ended(&mut connection, role, name).await?;
            }
            for id in listed.of_account {
                let statement = format!("KILL CONNECTION {id}");
                if !connection.run_unless(&statement, &[NO_SUCH_SESSION, MAY_NOT_KILL]).await?
                    && is_open(&mut connection, id).await?
                {
                    return Err(may_not());
                }
                ended.insert(id);
            }
            sleep(SESSIONS_POLL_INTERVAL).await;
            listed = list(&mut connection, name).await?;
            watched.extend(&ended);
            watched.retain(|id| listed.unidentified.contains(id));
        }
    } else if !is_alone(&mut connection).await? {
        return Err(may_not());
    }
    if account.owner == Owner::Wardroom {
        if super::account(&mut connection, role, name).await?.is_enabled {
            return Err(enabled_again_error(name));
        }
        // A session may have set a password after the account was locked.
        super::void_password(&mut connection, name).await?;
    }
    connection.close().await;
    Ok(ended.len())
}

async fn check_may_be_ended(connection: &mut Connection, role: &str, name: &str) -> Result<(), SourceError> {
    let account = super::account(connection, role, name).await?;
    if account.is_enabled {
        return Err(enabled_again_error(name));
    }
    let manual_sql = format!("{};", end_sessions_sql(name));
    if matches!(account.owner, Owner::Other | Owner::Unknown) {
        return Err(unknown_owner_error(name, &manual_sql));
    }
    let query = format!("SELECT Host FROM mysql.global_priv WHERE User = '{name}' AND Host NOT IN ('%', '')");
    match connection.value(&query).await? {
        None => Ok(()),
        Some(host) => Err(one_line(&format!(
            "the sessions of {name} cannot be told from those of {name}@{host}, which is not wardroom's; to end both, \
             run: {manual_sql}"
        ))
        .into()),
    }
}

async fn list(connection: &mut Connection, account: &str) -> Result<Listed, SourceError> {
    // A definer with a fixed host looks like a client from that host. Any account can be one, because wardroom does
    // not see every trigger.
    let definers = connection.rows("SELECT CONCAT(User, '@', Host) FROM mysql.global_priv").await?;
    let query = "SELECT id, user, host, command FROM information_schema.processlist WHERE id <> CONNECTION_ID()";
    let mut listed = Listed::default();
    for [id, user, address, command] in connection.rows(query).await? {
        let Ok(id) = id.parse() else { continue };
        let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
        let is_pattern = host.is_empty() || host.contains('%');
        let runs_statement = matches!(command.as_str(), "Query" | "Execute" | "Bulk_execute" | "Killed");
        let may_be_definer = is_pattern || definers.contains(&[format!("{user}@{host}")]);
        if user == "unauthenticated user" || runs_statement && may_be_definer && user != "system user" {
            listed.unidentified.insert(id);
        } else if user == account && !is_pattern {
            // With a pattern, it is an event that the account has defined.
            listed.of_account.insert(id);
        }
    }
    Ok(listed)
}

async fn is_open(connection: &mut Connection, id: u64) -> Result<bool, SourceError> {
    Ok(connection.value(&format!("SELECT 1 FROM information_schema.processlist WHERE id = {id}")).await?.is_some())
}

/// Whether the server has no other session at all, which every user can see.
async fn is_alone(connection: &mut Connection) -> Result<bool, SourceError> {
    let deadline = Instant::now() + OWN_SESSIONS_END_WITHIN;
    while Instant::now() < deadline {
        let status = connection.rows("SHOW GLOBAL STATUS LIKE 'Threads_connected'").await?;
        if status.first().is_some_and(|[_, count]| count == "1") {
            return Ok(true);
        }
        sleep(SESSIONS_POLL_INTERVAL).await;
    }
    Ok(false)
}

fn unidentified(account: &str, ids: &BTreeSet<u64>) -> SourceError {
    let statements: Vec<String> = ids.iter().map(|id| format!("KILL CONNECTION {id};")).collect();
    SourceError::unavailable(format!(
        "a session that is logging in or runs a stored program may belong to {account}; if it stays, look at it with \
         SHOW PROCESSLIST, and to end it, run: {}",
        statements.join(" ")
    ))
}
