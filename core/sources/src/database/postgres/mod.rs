//! Gives PostgreSQL accounts new passwords, and disables accounts that are no longer used. Statements contain only the
//! SCRAM hash of a password, so that the password never appears in the server's logs.
//!
//! wardroom configures each account so that its sessions switch to the role at login, as with `SET ROLE`. The role
//! therefore owns the objects that these sessions create, and its attributes such as `BYPASSRLS` and `CREATEDB` apply
//! to them. But the role's settings and its connection limit have to be copied to the account, because the server reads
//! those only from the account that logs in.

mod connection;
mod sessions;
mod settings;

use std::time::Duration;

use tokio_postgres::error::SqlState;

use super::inspection::{Inspection, enabled_names};
use super::server::PASSWORD_REQUIRED;
use super::{
    Account, NewCredentials, Owner, RoleAccounts, has_expire_accounts_option, missing_role_error, new_password_error,
};
use crate::{Key, SourceError, SourceRequest, sanitize};
use connection::{Connection, describe_error, identifier, literal};
pub(super) use sessions::{end_sessions, end_sessions_sql};
use settings::SettingDifferences;

/// The text with which wardroom marks the accounts that it creates, using `COMMENT ON ROLE`.
const OWNERSHIP_MARK: &str = "kept by wardroom";

/// Reads the state of a role's two accounts from the server, including whether they exist.
pub(super) async fn look_up_accounts(
    request: &SourceRequest<'_>,
    role: &str,
    [first_name, second_name]: &[String; 2],
) -> Result<[Account; 2], SourceError> {
    let connection = Connection::log_in_as_source(request).await?;
    let first = query_account(&connection, role, first_name).await?;
    let second = query_account(&connection, role, second_name).await?;
    Ok([first, second])
}

/// The members of `role` that wardroom has created, whatever their names are now.
pub(super) async fn marked_accounts(request: &SourceRequest<'_>, role: &str) -> Result<Vec<String>, SourceError> {
    let query = format!(
        "SELECT pg_get_userbyid(member) FROM pg_auth_members \
         WHERE pg_get_userbyid(roleid) = '{role}' AND shobj_description(member, 'pg_authid') = '{OWNERSHIP_MARK}'"
    );
    Connection::log_in_as_source(request).await?.column(&query).await
}

/// Reads the state of an account from the server's catalog, and determines who has created it.
async fn query_account(connection: &Connection, role: &str, name: &str) -> Result<Account, SourceError> {
    // wardroom recognizes its accounts by their comment. The last column says whether an account without that comment
    // may be wardroom's anyway, for which there are two signs. One is that the account has the `role` setting that
    // wardroom gives its accounts; an admin may have replaced the comment. The other is that the role may manage roles,
    // so that the account could have changed its own comment.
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

    // PostgreSQL writes true as `t`.
    let is_member = is_member == "t";
    let owner = if comment == OWNERSHIP_MARK {
        Owner::Wardroom
    } else if is_member && may_have_lost_mark == "t" {
        Owner::PossiblyWardroom
    } else {
        Owner::SomebodyElse
    };
    Ok(Account { name: name.to_owned(), owner, is_enabled: can_log_in == "t", is_member })
}

/// Checks that wardroom can log in and is set up correctly, without changing anything. If `role_accounts` is given,
/// also checks that those accounts could be rotated. Returns warnings about problems that do not prevent a rotation.
pub(super) async fn check(
    request: &SourceRequest<'_>,
    role_accounts: Option<&RoleAccounts<'_>>,
) -> Result<Vec<String>, SourceError> {
    let connection = Connection::log_in_as_source(request).await?;
    let source_user = request.definition.require(Key::User)?;
    if has_expire_accounts_option(request) {
        // Accounts expire only if the server asks for their password. They may not exist yet, so test that with
        // wardroom's own user, to which the same rule in `pg_hba.conf` usually applies.
        check_needs_password(request, source_user).await?;
    }
    let mut warnings = Vec::new();
    if let Some(warning) = sessions::missing_privilege_warning(&connection, source_user).await? {
        warnings.push(warning);
    }

    if request.definition.client_sslmode.is_none() && super::requires_tls(request.definition) {
        warnings.push(
            "the credentials have sslmode=require, which overrides a program's PGSSLMODE=verify-full; once your \
             programs have the server's CA, repeat `source add` with --replace --client-sslmode verify-full"
                .to_owned(),
        );
    }

    let Some(RoleAccounts { role, accounts }) = role_accounts else { return Ok(warnings) };
    if connection.is_true("pg_is_in_recovery()").await? {
        return Err("the server is a standby, which cannot change accounts; use its primary as --endpoint".into());
    }
    // The limit itself is not needed here. The call only serves to fail if the role does not exist.
    query_connection_limit(&connection, role).await?;
    check_privileges(request, &connection, role).await?;
    warnings.extend(check_is_admitted(request, role, accounts).await?);

    // Compare the settings only for accounts that a rotation may create or change.
    for account in accounts.iter().filter(|account| matches!(account.owner, Owner::NoSuchAccount | Owner::Wardroom)) {
        let differences = SettingDifferences::load(&connection, source_user, role, &account.name).await?;
        differences.check_can_copy_essential_settings()?;
        for warning in differences.warnings(account.is_enabled) {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }

    if connection.is_true(&format!("(SELECT rolreplication FROM pg_roles WHERE rolname = '{role}')")).await? {
        warnings.push(format!("the accounts of {role} do not get its REPLICATION attribute, and cannot replicate"));
    }
    warnings.extend(role_login_warning(&connection, role).await?);
    Ok(warnings)
}

/// Fails if `pg_hba.conf` rejects one of the accounts. A line for `+ROLE` cannot match an account that does not exist
/// yet, so that is only a warning.
async fn check_is_admitted(
    request: &SourceRequest<'_>,
    role: &str,
    accounts: &[Account; 2],
) -> Result<Option<String>, SourceError> {
    let members = accounts.iter().filter(|account| account.is_member).count();
    for account in accounts.iter().filter(|account| account.is_member || members == 0) {
        let login = Connection::log_in(request, &account.name, None).await;
        // Translations of the message keep the file's name.
        if login.is_err_and(|error| error.text.contains("pg_hba.conf")) {
            let fix = format!("pg_hba.conf needs a line for +{role}, because one for {role} omits its accounts");
            return match members {
                0 => Ok(Some(format!("{} is not admitted yet; {fix}", account.name))),
                _ => Err(format!("{} is not admitted; {fix}", account.name).into()),
            };
        }
    }
    Ok(None)
}

/// Returns the role's connection limit, which wardroom copies to its accounts, or `None` if they should have no limit.
/// Fails if the role does not exist.
async fn query_connection_limit(connection: &Connection, role: &str) -> Result<Option<u32>, SourceError> {
    let query = format!("SELECT rolconnlimit FROM pg_roles WHERE rolname = '{role}'");
    let limit = connection.column(&query).await?.pop().ok_or_else(|| missing_role_error(role))?;
    match limit.parse() {
        // A limit of 0 is meant to keep the role itself from logging in, so it is not copied to the accounts. -1 means
        // no limit, and does not parse as a `u32`.
        Ok(0) | Err(_) => Ok(None),
        Ok(limit) => Ok(Some(limit)),
    }
}

/// Fails unless the server asks a user for a password. Otherwise the account would never expire, because the server
/// applies `VALID UNTIL` only when it checks a password.
async fn check_needs_password(request: &SourceRequest<'_>, user: &str) -> Result<(), SourceError> {
    let result = Connection::log_in(request, user, None).await;
    let user = sanitize(user);
    match result {
        Ok(_) => Err(format!(
            "the server admits {user} without a password, so accounts would not expire; replace trust with \
             scram-sha-256 in pg_hba.conf, or add the source without --expire-accounts"
        )
        .into()),
        Err(error) if error.kind == PASSWORD_REQUIRED => Ok(()),
        // Any other failure, such as a connection limit, can also occur on a server that checks no passwords.
        Err(error) => {
            let error = super::denial_as_setup_error(error);
            Err(error.map_text(|cause| format!("cannot check whether {user} needs a password: {cause}")))
        }
    }
}

/// Checks that wardroom's own database user may create or change both accounts of a role. If not, the error lists the
/// SQL statements with which a superuser can grant that.
async fn check_privileges(request: &SourceRequest<'_>, connection: &Connection, role: &str) -> Result<(), SourceError> {
    let user = sanitize(request.definition.require(Key::User)?);
    let is_superuser = |name: &str| format!("(SELECT rolsuper FROM pg_roles WHERE rolname = {name})");
    if connection.is_true(&format!("{} AND NOT {}", is_superuser(&literal(role)), is_superuser("current_user"))).await?
    {
        return Err(format!(
            "{role} is a superuser, so {user} may not create its accounts; create a role with only the privileges that \
             your programs need"
        )
        .into());
    }
    let mut statements = Vec::new();
    if !connection.is_true("(SELECT rolsuper OR rolcreaterole FROM pg_roles WHERE rolname = current_user)").await? {
        statements.push(format!("ALTER ROLE {} CREATEROLE", identifier(&user)));
    }
    let roles = roles_without_admin_option(connection, role).await?;
    if !roles.is_empty() {
        statements.push(format!("GRANT {} TO {} WITH ADMIN OPTION", roles.join(", "), identifier(&user)));
    }

    if statements.is_empty() {
        return Ok(());
    }
    Err(format!("{user} may not manage the accounts of {role}; as a superuser, run: {}", statements.join("; ")).into())
}

/// Returns the quoted names of the roles and accounts on which wardroom's own database user lacks `ADMIN OPTION`.
///
/// Since PostgreSQL 16, the user needs that option on an account in order to change the account, and on the role in
/// order to add an account to the role. For older servers, the result is empty.
async fn roles_without_admin_option(connection: &Connection, role: &str) -> Result<Vec<String>, SourceError> {
    let mut required_roles = Vec::new();
    for name in super::credentials::account_names(role) {
        let account = query_account(connection, role, &name).await?;
        if !account.is_member {
            required_roles.push(literal(role));
        }
        if account.owner == Owner::Wardroom {
            required_roles.push(literal(&name));
        }
    }

    let query = format!(
        "SELECT quote_ident(rolname) FROM pg_roles WHERE rolname = ANY (ARRAY[{}]::name[]) \
         AND current_setting('server_version_num')::int >= 160000 \
         AND NOT pg_has_role(oid, 'MEMBER WITH ADMIN OPTION') ORDER BY rolname",
        required_roles.join(", ")
    );
    connection.column(&query).await
}

/// Runs statements that change an account, in one transaction. If sessions of that account block the change, ends them
/// and tries once more. If the source's user lacks privileges, the error lists them.
async fn change_account(
    request: &SourceRequest<'_>,
    connection: &Connection,
    role: &str,
    account: &str,
    statements: &str,
) -> Result<(), SourceError> {
    let mut result = connection.client.batch_execute(statements).await;
    let is_blocked = result.as_ref().is_err_and(|error| error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE));
    if is_blocked {
        sessions::end_blocking_sessions(connection, request.definition.require(Key::User)?, account).await?;
        result = connection.client.batch_execute(statements).await;
    }

    let Err(error) = result else { return Ok(()) };
    if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) {
        // Prefer the error of this check, which lists the missing privileges.
        check_privileges(request, connection, role).await?;
    }
    Err(describe_error(&error))
}

/// When a password expires.
struct Expiry {
    /// The time as a value for `VALID UNTIL`.
    valid_until: String,
    /// The time in Unix milliseconds, or `None` if the password never expires.
    unix_ms: Option<i64>,
}

/// Computes when a password with this lifetime expires. The server does the computation, because it will check the
/// expiry against its own clock.
async fn query_expiry(connection: &Connection, lifetime: Option<Duration>) -> Result<Expiry, SourceError> {
    let Some(lifetime) = lifetime else {
        return Ok(Expiry { valid_until: "infinity".to_owned(), unix_ms: None });
    };
    let query = format!(
        "SELECT to_char(t AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.MS+00'), \
         floor(extract(epoch FROM t) * 1000)::bigint FROM (SELECT now() + interval '{} seconds' AS t) AS expiry",
        lifetime.as_secs_f64()
    );
    let [valid_until, unix_ms] = connection.rows(&query).await?.pop().unwrap_or_default();
    Ok(Expiry { valid_until, unix_ms: unix_ms.parse().ok() })
}

/// Creates or updates an account, gives it the role's settings and connection limit, enables it with the new password,
/// and tests that password. Returns when the password expires, in Unix milliseconds, if it has a lifetime.
pub(super) async fn set_credentials(
    request: &SourceRequest<'_>,
    credentials: &NewCredentials<'_>,
) -> Result<Option<i64>, SourceError> {
    let NewCredentials { role, account, password, lifetime, .. } = *credentials;
    let name = &account.name;
    let connection = Connection::log_in_as_source(request).await?;
    let connection_limit = query_connection_limit(&connection, role).await?;
    let differences = SettingDifferences::load(&connection, request.definition.require(Key::User)?, role, name).await?;
    differences.check_can_copy_essential_settings()?;
    let expiry = query_expiry(&connection, lifetime).await?;

    let mut statements = Vec::new();
    if account.owner == Owner::NoSuchAccount {
        statements.push(format!("CREATE ROLE \"{name}\"; COMMENT ON ROLE \"{name}\" IS '{OWNERSHIP_MARK}'"));
    }
    if !account.is_member {
        statements.push(format!("GRANT \"{role}\" TO \"{name}\""));
    }
    statements.extend(differences.statements());
    let password_hash = postgres_protocol::password::scram_sha_256(password.as_bytes());
    // Lift the connection limit (-1) until the new password has been tested. The account's old sessions may already use
    // up the limit, and the test login would then fail.
    statements.push(format!(
        "ALTER ROLE \"{name}\" LOGIN CONNECTION LIMIT -1 PASSWORD '{password_hash}' VALID UNTIL {}",
        literal(&expiry.valid_until)
    ));
    change_account(request, &connection, role, name, &statements.join("; ")).await?;

    try_login(request, name, password).await.map_err(|error| new_password_error(name, error))?;
    if lifetime.is_some() {
        // The expiry has no effect if the server lets the account in without checking its password.
        check_needs_password(request, name).await?;
    }

    if let Some(limit) = connection_limit {
        let statement = format!("ALTER ROLE \"{name}\" CONNECTION LIMIT {limit}");
        change_account(request, &connection, role, name, &statement).await?;
    }
    Ok(expiry.unix_ms)
}

pub(super) fn disable_sql(account: &str) -> String {
    format!("ALTER ROLE {} NOLOGIN PASSWORD NULL", identifier(account))
}

/// Forbids an account to log in, and removes its password.
pub(super) async fn disable(request: &SourceRequest<'_>, role: &str, account: &str) -> Result<(), SourceError> {
    let connection = Connection::log_in_as_source(request).await?;
    change_account(request, &connection, role, account, &disable_sql(account)).await
}

/// Logs in and disconnects again. The error is `PermissionDenied` only if the server rejects these credentials.
pub(super) async fn try_login(request: &SourceRequest<'_>, account: &str, password: &str) -> Result<(), SourceError> {
    Connection::log_in(request, account, Some(password)).await?;
    Ok(())
}

pub(super) async fn inspect(request: &SourceRequest<'_>, role: &str) -> Result<Inspection, SourceError> {
    let connection = Connection::log_in_as_source(request).await?;
    let [first, second] = super::credentials::account_names(role);
    let accounts = [query_account(&connection, role, &first).await?, query_account(&connection, role, &second).await?];
    // A standby that is disconnected still has its slot, and still accepts the old passwords.
    let has_standbys = "EXISTS (SELECT FROM pg_stat_replication) \
        OR EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'physical')";
    Ok(Inspection {
        enabled_accounts: enabled_names(accounts),
        has_standbys: connection.is_true(has_standbys).await?,
        role_login: role_login_warning(&connection, role).await?,
        ..Inspection::default()
    })
}

/// Every account can set the password of its role. So while the role can log in, a leaked account can keep its access.
async fn role_login_warning(connection: &Connection, role: &str) -> Result<Option<String>, SourceError> {
    if connection.is_true(&format!("EXISTS (SELECT FROM pg_roles WHERE rolname = '{role}' AND rolcanlogin)")).await? {
        let sql = disable_sql(role);
        return Ok(Some(format!("the role {role} itself can log in; once no program does, run: {sql};")));
    }
    let is_connected =
        connection.is_true(&format!("EXISTS (SELECT FROM pg_stat_activity WHERE usename = '{role}')")).await?;
    Ok(is_connected
        .then(|| format!("the role {role} itself is logged in; to end that, run: {};", end_sessions_sql(role))))
}

pub(super) async fn set_expiry(
    request: &SourceRequest<'_>,
    account: &str,
    lifetime: Option<Duration>,
) -> Result<Option<i64>, SourceError> {
    let connection = Connection::log_in_as_source(request).await?;
    let expiry = query_expiry(&connection, lifetime).await?;
    let statement = format!("ALTER ROLE {} VALID UNTIL {}", identifier(account), literal(&expiry.valid_until));
    connection.client.batch_execute(&statement).await.map_err(|error| describe_error(&error))?;
    Ok(expiry.unix_ms)
}
