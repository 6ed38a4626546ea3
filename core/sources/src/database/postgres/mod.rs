//! Gives PostgreSQL accounts new passwords, and disables accounts that are no longer used. Sends only the SCRAM hash,
//! so that the server's logs never contain a password.
//!
//! An account's sessions begin with `SET role`, so that the role owns what they create, and attributes such as
//! `BYPASSRLS` and `CREATEDB` apply. What the server reads only at login has to be copied.

mod connection;
mod sessions;
mod settings;

use tokio_postgres::error::SqlState;

use super::{Account, NewCredentials, Owner, accounts_expire, missing_role_error, new_password_error};
use crate::{Key, SourceError, SourceRequest, sanitize};
use connection::{Connection, describe_error, identifier, literal};
pub(super) use sessions::{end_sessions, end_sessions_sql};
use settings::Differences;

/// The comment that marks accounts that wardroom has created.
const MARK: &str = "kept by wardroom";

pub(super) async fn look_up_accounts(
    request: &SourceRequest<'_>,
    role: &str,
    [first, second]: &[String; 2],
) -> Result<[Account; 2], SourceError> {
    let connection = Connection::log_in_as_source(request).await?;
    Ok([account(&connection, role, first).await?, account(&connection, role, second).await?])
}

async fn account(connection: &Connection, role: &str, name: &str) -> Result<Account, SourceError> {
    // An account can change its own comment only with the right to manage roles. An admin may have replaced it, too.
    let query = format!(
        "SELECT shobj_description(a.oid, 'pg_authid'), a.rolcanlogin, \
         EXISTS (SELECT FROM pg_auth_members WHERE member = a.oid AND roleid = r.oid), \
         EXISTS (SELECT FROM pg_db_role_setting WHERE setrole = a.oid AND 'role={role}' = ANY (setconfig)) \
         OR EXISTS (SELECT FROM pg_roles m WHERE (m.rolsuper OR m.rolcreaterole) \
         AND pg_has_role(r.oid, m.oid, 'MEMBER')) \
         FROM pg_roles a LEFT JOIN pg_roles r ON r.rolname = '{role}' WHERE a.rolname = '{name}'"
    );
    let Some([comment, can_log_in, is_member, may_have_lost_mark]) = connection.rows(&query).await?.pop() else {
        return Ok(Account::missing(name));
    };
    let owner = if comment == MARK {
        Owner::Wardroom
    } else if is_member == "t" && may_have_lost_mark == "t" {
        Owner::Unknown
    } else {
        Owner::Other
    };
    Ok(Account { name: name.to_owned(), owner, is_enabled: can_log_in == "t", is_member: is_member == "t" })
}

pub(super) async fn check(
    request: &SourceRequest<'_>,
    role: Option<(&str, &[Account; 2])>,
) -> Result<Vec<String>, SourceError> {
    let connection = Connection::log_in_as_source(request).await?;
    let user = request.definition.need(Key::User)?;
    if accounts_expire(request) {
        // The accounts may not exist yet, and usually have the same rule.
        check_needs_password(request, user).await?;
    }
    let mut warnings = Vec::from_iter(sessions::missing_privilege_warning(&connection, user).await?);
    let Some((role, accounts)) = role else { return Ok(warnings) };
    connection_limit(&connection, role).await?;
    check_rights(request, &connection, role).await?;
    for account in accounts.iter().filter(|account| matches!(account.owner, Owner::Nobody | Owner::Wardroom)) {
        let differences = Differences::of(&connection, user, role, &account.name).await?;
        differences.check()?;
        for warning in differences.warnings(account.is_enabled) {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }
    if connection.is_true(&format!("(SELECT rolreplication FROM pg_roles WHERE rolname = '{role}')")).await? {
        warnings.push(format!("the accounts of {role} do not get its REPLICATION attribute, and cannot replicate"));
    }
    Ok(warnings)
}

/// The role's connection limit, if it has one. A limit of 0 only keeps the role itself from logging in.
async fn connection_limit(connection: &Connection, role: &str) -> Result<Option<u32>, SourceError> {
    let limit = connection.column(&format!("SELECT rolconnlimit FROM pg_roles WHERE rolname = '{role}'")).await?.pop();
    Ok(limit.ok_or_else(|| missing_role_error(role))?.parse().ok().filter(|limit| *limit > 0))
}

/// `VALID UNTIL` applies only where the server asks for the password.
async fn check_needs_password(request: &SourceRequest<'_>, user: &str) -> Result<(), SourceError> {
    if Connection::log_in(request, user, None).await.is_err() {
        return Ok(());
    }
    Err(format!(
        "the server admits {} without a password, so accounts would not expire; replace trust with scram-sha-256 in \
         pg_hba.conf, or add the source without --expire-accounts",
        sanitize(user)
    )
    .into())
}

/// Checks that the source's user may create or change both accounts of the role. The error has the statements that
/// allow it.
async fn check_rights(request: &SourceRequest<'_>, connection: &Connection, role: &str) -> Result<(), SourceError> {
    let user = sanitize(request.definition.need(Key::User)?);
    let mut missing = Vec::new();
    if !connection.is_true("(SELECT rolsuper OR rolcreaterole FROM pg_roles WHERE rolname = current_user)").await? {
        missing.push(format!("ALTER ROLE {} CREATEROLE", identifier(&user)));
    }
    // An account that exists is changed. One that is not a member of the role is made one.
    let mut needed = Vec::new();
    for name in super::credentials::accounts_of(role) {
        let account = account(connection, role, &name).await?;
        if !account.is_member {
            needed.push(literal(role));
        }
        if account.owner == Owner::Wardroom {
            needed.push(literal(&name));
        }
    }
    let query = format!(
        "SELECT quote_ident(rolname) FROM pg_roles WHERE rolname = ANY (ARRAY[{}]::name[]) \
         AND current_setting('server_version_num')::int >= 160000 \
         AND NOT pg_has_role(oid, 'MEMBER WITH ADMIN OPTION') ORDER BY rolname",
        needed.join(", ")
    );
    let roles = connection.column(&query).await?;
    if !roles.is_empty() {
        missing.push(format!("GRANT {} TO {} WITH ADMIN OPTION", roles.join(", "), identifier(&user)));
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!("{user} may not manage the accounts of {role}; as a superuser, run: {}", missing.join("; ")).into())
}

/// Changes an account of the role in one transaction. If the server refuses that, the error names the missing rights.
async fn change(
    request: &SourceRequest<'_>,
    connection: &Connection,
    role: &str,
    account: &str,
    statements: &str,
) -> Result<(), SourceError> {
    let mut changed = connection.client.batch_execute(statements).await;
    if changed.as_ref().is_err_and(|error| error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE)) {
        sessions::end_blockers(connection, request.definition.need(Key::User)?, account).await?;
        changed = connection.client.batch_execute(statements).await;
    }
    let Err(error) = changed else { return Ok(()) };
    if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) {
        check_rights(request, connection, role).await?;
    }
    Err(describe_error(&error))
}

/// Returns when the password expires, in Unix milliseconds.
pub(super) async fn open(request: &SourceRequest<'_>, login: &NewCredentials<'_>) -> Result<Option<i64>, SourceError> {
    let NewCredentials { role, account, password, .. } = *login;
    let name = &account.name;
    let connection = Connection::log_in_as_source(request).await?;
    let limit = connection_limit(&connection, role).await?;
    let differences = Differences::of(&connection, request.definition.need(Key::User)?, role, name).await?;
    differences.check()?;

    let (mut valid_until, mut expires_at_ms) = ("infinity".to_owned(), None);
    if let Some(lifetime) = login.lifetime {
        // The server compares with its own clock.
        let query = format!(
            "SELECT to_char(t AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.MS+00'), \
             floor(extract(epoch FROM t) * 1000)::bigint FROM (SELECT now() + interval '{} seconds' AS t) AS expiry",
            lifetime.as_secs_f64()
        );
        let [time, milliseconds] = connection.rows(&query).await?.pop().unwrap_or_default();
        (valid_until, expires_at_ms) = (time, milliseconds.parse().ok());
    }

    let mut statements = Vec::new();
    if account.owner == Owner::Nobody {
        statements.push(format!("CREATE ROLE \"{name}\"; COMMENT ON ROLE \"{name}\" IS '{MARK}'"));
    }
    if !account.is_member {
        statements.push(format!("GRANT \"{role}\" TO \"{name}\""));
    }
    statements.extend(differences.statements());
    let verifier = postgres_protocol::password::scram_sha_256(password.as_bytes());
    // The limit follows the test, because sessions from the account's last turn may fill it.
    statements.push(format!(
        "ALTER ROLE \"{name}\" LOGIN CONNECTION LIMIT -1 PASSWORD '{verifier}' VALID UNTIL {}",
        literal(&valid_until)
    ));
    change(request, &connection, role, name, &statements.join("; ")).await?;
    try_login(request, name, password).await.map_err(|error| new_password_error(name, error))?;
    if login.lifetime.is_some() {
        check_needs_password(request, name).await?;
    }
    if let Some(limit) = limit {
        change(request, &connection, role, name, &format!("ALTER ROLE \"{name}\" CONNECTION LIMIT {limit}")).await?;
    }
    Ok(expires_at_ms)
}

pub(super) fn disable_sql(account: &str) -> String {
    format!("ALTER ROLE {} NOLOGIN PASSWORD NULL", identifier(account))
}

pub(super) async fn disable(request: &SourceRequest<'_>, role: &str, account: &str) -> Result<(), SourceError> {
    let connection = Connection::log_in_as_source(request).await?;
    change(request, &connection, role, account, &disable_sql(account)).await
}

pub(super) async fn try_login(request: &SourceRequest<'_>, account: &str, password: &str) -> Result<(), SourceError> {
    Connection::log_in(request, account, Some(password)).await.map(drop)
}
