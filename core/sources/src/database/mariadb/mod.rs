//! Gives MariaDB accounts new passwords, and locks accounts that are no longer used.

mod connection;
mod definers;
mod expiry;
mod grants;
mod sessions;

use std::time::Duration;

use sha1::{Digest, Sha1};
use wardroom_keys::hex;
use zeroize::Zeroizing;

use super::inspection::Inspection;
use super::{
    Account, NewCredentials, Owner, RoleAccounts, has_expire_accounts_option, missing_role_error, new_password_error,
    replace_control_characters,
};
use crate::{SourceError, SourceRequest};
use connection::{Connection, literal, quote_account};
use definers::Definers;
use grants::{ALL_DATABASES, Privilege, SYSTEM_TABLES, SourceUser};
pub(super) use sessions::{end_sessions, end_sessions_sql};

/// The JSON field in `mysql.global_priv` that marks an account as created by wardroom. Its value is the account's role.
/// The server stores the field, but ignores it.
///
/// An account without this field still counts as wardroom's if the role is its default role, because earlier releases
/// did not write the field. That is less reliable, since an account can change its own default role.
const OWNERSHIP_MARK: &str = "kept_by_wardroom";
/// The clause that makes an account unusable, by setting a hash that matches no known password.
const UNUSABLE_PASSWORD_CLAUSE: &str = "IDENTIFIED BY PASSWORD '*0000000000000000000000000000000000000000'";
/// The advice that is added to the error when the server refuses to change a password. The server's own message
/// mentions this cause only for `CREATE USER`.
const PASSWORD_VALIDATION_HINT: &str =
    "if a password validation plugin is installed, set strict_password_validation=OFF";

/// Reads the state of a role's two accounts from the server, including whether they exist.
pub(super) async fn look_up_accounts(
    request: &SourceRequest<'_>,
    role: &str,
    [first_name, second_name]: &[String; 2],
) -> Result<[Account; 2], SourceError> {
    let mut connection = Connection::log_in_as_source(request).await?;
    // Both queries need the same privileges, so only the first one's error gets a hint about them.
    let first = match query_account(&mut connection, role, first_name).await {
        Ok(account) => account,
        Err(error) => return Err(add_privilege_hint(&mut connection, role, error).await),
    };
    let second = query_account(&mut connection, role, second_name).await?;
    connection.close().await;
    Ok([first, second])
}

/// The accounts that wardroom has created for `role`, whatever their names are now. A host other than `%` is appended.
pub(super) async fn marked_accounts(request: &SourceRequest<'_>, role: &str) -> Result<Vec<String>, SourceError> {
    let query =
        format!("SELECT User, Host FROM mysql.global_priv WHERE JSON_VALUE(Priv, '$.{OWNERSHIP_MARK}') = '{role}'");
    let mut connection = Connection::log_in_as_source(request).await?;
    let rows = connection.rows(&query).await?;
    connection.close().await;
    Ok(rows.into_iter().map(|[user, host]| if host == "%" { user } else { format!("{user}@{host}") }).collect())
}

/// Reads the state of an account from the server's catalog, and determines who has created it. The account is
/// wardroom's if its [`OWNERSHIP_MARK`] field or its default role is `role`. Mere membership in the role leaves the
/// owner unknown.
async fn query_account(connection: &mut Connection, role: &str, name: &str) -> Result<Account, SourceError> {
    let query = format!(
        "SELECT JSON_VALUE(Priv, '$.{OWNERSHIP_MARK}'), JSON_VALUE(Priv, '$.default_role'), \
         JSON_EXTRACT(Priv, '$.account_locked'), \
         EXISTS (SELECT 1 FROM mysql.roles_mapping WHERE User = '{name}' AND Host = '%' AND Role = '{role}') \
         FROM mysql.global_priv WHERE User = '{name}' AND Host = '%'"
    );
    let Some([mark, default_role, is_locked, is_member]) = connection.rows(&query).await?.pop() else {
        return Ok(Account::missing(name));
    };

    let is_member = is_member == "1";
    let owner = if mark == role || default_role == role {
        Owner::Wardroom
    } else if is_member {
        Owner::PossiblyWardroom
    } else {
        Owner::SomebodyElse
    };
    Ok(Account { name: name.to_owned(), owner, is_enabled: is_locked != "true", is_member })
}

/// Checks that wardroom's database user can manage accounts, without changing anything. If `role_accounts` is given,
/// also checks that those accounts could be rotated. Returns warnings about problems that do not prevent a rotation.
pub(super) async fn check(
    request: &SourceRequest<'_>,
    role_accounts: Option<&RoleAccounts<'_>>,
) -> Result<Vec<String>, SourceError> {
    let mut connection = Connection::log_in_as_source(request).await?;
    let source_user = SourceUser::load(&mut connection).await?;
    if has_expire_accounts_option(request) {
        expiry::check_events_can_run(&mut connection, &source_user).await?;
    }
    let mut warnings = Vec::new();
    if let Some(warning) = sessions::missing_privilege_warning(&source_user) {
        warnings.push(warning);
    }

    if let Some(RoleAccounts { role, accounts }) = role_accounts {
        check_role_exists(&mut connection, role).await?;
        let is_read_only =
            connection.value("SELECT 1 FROM DUAL WHERE CAST(@@read_only AS CHAR) NOT IN ('0', 'OFF')").await?.is_some();
        if is_read_only && !source_user.grants.allow(&Privilege::new("READ_ONLY ADMIN", ALL_DATABASES)) {
            return Err("the server is read-only, so it cannot change accounts; use its primary as --endpoint".into());
        }
        let both_are_members = accounts.iter().all(|account| account.is_member);
        let required_rights =
            if both_are_members { RequiredRights::ChangeAccounts } else { RequiredRights::CreateAccounts };
        check_privileges(&mut connection, &source_user, role, required_rights).await?;

        let definers = Definers::load(request, &mut connection, &source_user, role).await?;
        // Programs may be using any enabled account, so check that they could be switched away from it.
        for account in accounts.iter().filter(|account| account.is_enabled) {
            if let Some(refusal) = definers.rotation_refusal(&mut connection, account).await? {
                return Err(refusal);
            }
        }
        if let Some(days) = connection.value("SELECT @@default_password_lifetime").await?.filter(|days| days != "0") {
            warnings
                .push(format!("the server expires each password after {days} days; keep --max-age well below that"));
        }
        warnings.extend(definers.warnings(&mut connection, accounts).await?);
    }

    connection.close().await;
    Ok(warnings)
}

async fn check_role_exists(connection: &mut Connection, role: &str) -> Result<(), SourceError> {
    let query = format!("SELECT 1 FROM mysql.user WHERE User = '{role}' AND is_role = 'Y'");
    if connection.value(&query).await?.is_none() {
        return Err(missing_role_error(role));
    }
    Ok(())
}

/// How much wardroom's own database user must be allowed to do with the accounts of a role. This determines which
/// privileges `check_privileges` requires.
#[derive(Clone, Copy, PartialEq)]
enum RequiredRights {
    /// wardroom's own database user only changes accounts that already exist and have been granted their role.
    ChangeAccounts,
    /// wardroom's own database user also creates accounts, marks them as wardroom's, and grants them their role.
    CreateAccounts,
}

/// Checks that the source's user may manage the accounts of a role. The error lists the statements that allow it.
async fn check_privileges(
    connection: &mut Connection,
    source_user: &SourceUser,
    role: &str,
    required_rights: RequiredRights,
) -> Result<(), SourceError> {
    let mut missing_privileges =
        vec![Privilege::new("CREATE USER", ALL_DATABASES), Privilege::new("SELECT", SYSTEM_TABLES)];
    if required_rights == RequiredRights::CreateAccounts {
        missing_privileges.push(Privilege::new("UPDATE", SYSTEM_TABLES));
    }
    missing_privileges.retain(|privilege| !source_user.grants.allow(privilege));

    let mut statements = source_user.grant_sql(&missing_privileges);
    if required_rights == RequiredRights::CreateAccounts && !may_grant_role(connection, role).await? {
        statements.push(format!("GRANT {} TO {} WITH ADMIN OPTION", literal(role), source_user.quoted_name));
    }

    if statements.is_empty() {
        return Ok(());
    }
    let statements = replace_control_characters(&statements.join("; "));
    Err(format!("wardroom may not manage the accounts of {role}; as an admin, run: {statements}").into())
}

/// Whether the user of this connection may grant the role to other accounts.
async fn may_grant_role(connection: &mut Connection, role: &str) -> Result<bool, SourceError> {
    let query = format!(
        "SELECT 1 FROM information_schema.applicable_roles WHERE role_name = '{role}' AND is_grantable = 'YES'"
    );
    Ok(connection.value(&query).await?.is_some())
}

/// Adds a likely cause to the error of a failed statement. If wardroom's own database user lacks privileges to manage
/// the role's accounts, the message says how to grant them. Otherwise the error is returned unchanged.
async fn add_privilege_hint(connection: &mut Connection, role: &str, error: SourceError) -> SourceError {
    let Ok(source_user) = SourceUser::load(connection).await else { return error };
    match check_privileges(connection, &source_user, role, RequiredRights::CreateAccounts).await {
        Ok(()) => error,
        Err(privilege_error) => error.map_text(|cause| format!("{cause}; {privilege_error}")),
    }
}

/// Whether `account` has created triggers or routines that would break if a rotation switched programs to the role's
/// other account, such as from `app_1` to `app_2`.
pub(super) async fn has_dependent_triggers_or_routines(
    request: &SourceRequest<'_>,
    role: &str,
    account: &Account,
) -> Result<bool, SourceError> {
    if account.owner != Owner::Wardroom {
        return Ok(false);
    }
    let mut connection = Connection::log_in_as_source(request).await?;
    check_role_exists(&mut connection, role).await?;
    let source_user = SourceUser::load(&mut connection).await?;
    let definers = Definers::load(request, &mut connection, &source_user, role).await?;
    let refusal = definers.rotation_refusal(&mut connection, account).await?;
    connection.close().await;
    Ok(refusal.is_some())
}

/// Creates or updates an account, unlocks it with the new password, and tests that password. Returns when the server
/// will lock the account again, in Unix milliseconds, if the password has a lifetime.
///
/// This also adjusts the direct privileges of both accounts, so that the triggers, routines, views and events that they
/// have created keep working. It fails before any change if the rotation would break a trigger or routine.
pub(super) async fn set_credentials(
    request: &SourceRequest<'_>,
    credentials: &NewCredentials<'_>,
) -> Result<Option<i64>, SourceError> {
    let NewCredentials { role, account, other_account, password, lifetime } = *credentials;
    let name = &account.name;
    let mut connection = Connection::log_in_as_source(request).await?;
    check_role_exists(&mut connection, role).await?;
    let source_user = SourceUser::load(&mut connection).await?;
    if lifetime.is_some() {
        expiry::check_events_can_run(&mut connection, &source_user).await?;
    }

    let definers = Definers::load(request, &mut connection, &source_user, role).await?;
    if other_account.owner == Owner::Wardroom {
        if let Some(refusal) = definers.rotation_refusal(&mut connection, other_account).await? {
            return Err(refusal);
        }
        // Programs may still be using the role's other account, so only add privileges to it here. Any extra privileges
        // that it has are revoked when it gets its next password.
        definers.grant_missing_privileges(&mut connection, &other_account.name).await?;
        mark_as_created_by_wardroom(&mut connection, role, &other_account.name).await;
    }

    if let Err(error) = ensure_account_has_role(&mut connection, role, account).await {
        return Err(add_privilege_hint(&mut connection, role, error).await);
    }
    definers.revoke_extra_privileges(&mut connection, name).await?;
    definers.grant_missing_privileges(&mut connection, name).await?;

    let expires_at_ms = expiry::set(&mut connection, name, lifetime).await?;
    unlock_with_password(&mut connection, role, name, password).await?;
    connection.close().await;

    try_login(request, name, password).await.map_err(|error| new_password_error(name, error))?;
    Ok(expires_at_ms)
}

async fn unlock_with_password(
    connection: &mut Connection,
    role: &str,
    account: &str,
    password: &str,
) -> Result<(), SourceError> {
    let hash = password_hash(password);
    let statement = format!("ALTER USER {} IDENTIFIED BY PASSWORD '{hash}' ACCOUNT UNLOCK", quote_account(account));
    let Err(error) = connection.run(&statement).await else { return Ok(()) };
    let error = error.map_text(|cause| format!("{cause}; {PASSWORD_VALIDATION_HINT}"));
    Err(add_privilege_hint(connection, role, error).await)
}

/// Creates the account if it does not exist, marks it as wardroom's, and makes its sessions start with the role. A new
/// account is locked, and has no usable password.
async fn ensure_account_has_role(
    connection: &mut Connection,
    role: &str,
    account: &Account,
) -> Result<(), SourceError> {
    let name = &account.name;
    let quoted_name = quote_account(name);
    let is_new = account.owner == Owner::NoSuchAccount;
    if is_new {
        connection.run(&format!("CREATE USER {quoted_name} {UNUSABLE_PASSWORD_CLAUSE} ACCOUNT LOCK")).await?;
    }
    mark_as_created_by_wardroom(connection, role, name).await;

    let Err(error) = grant_default_role(connection, role, account).await else { return Ok(()) };
    if is_new {
        // Drop the half-created account again. It may not be marked as wardroom's, and the next attempt would then
        // refuse to touch it, taking it for somebody else's account.
        let _ = connection.run(&format!("DROP USER {quoted_name}")).await;
    }
    Err(error.map_text(|cause| format!("{name} cannot be granted the role {role}: {cause}")))
}

/// Grants the role to an account, and makes it the account's default role. Steps that are done already are skipped.
async fn grant_default_role(connection: &mut Connection, role: &str, account: &Account) -> Result<(), SourceError> {
    let name = &account.name;
    let quoted_name = quote_account(name);
    if !account.is_member {
        connection.run(&format!("GRANT '{role}' TO {quoted_name}")).await?;
    }
    let query = format!("SELECT default_role FROM mysql.user WHERE User = '{name}' AND Host = '%'");
    if connection.value(&query).await?.as_deref() != Some(role) {
        connection.run(&format!("SET DEFAULT ROLE '{role}' FOR {quoted_name}")).await?;
    }
    Ok(())
}

/// Marks an account as created by wardroom, in `mysql.global_priv`.
///
/// An error is ignored, because some hosted servers refuse changes to their system tables. On those servers, wardroom
/// recognizes its accounts only by their default role.
async fn mark_as_created_by_wardroom(connection: &mut Connection, role: &str, account: &str) {
    let statement = format!(
        "UPDATE mysql.global_priv SET Priv = JSON_SET(Priv, '$.{OWNERSHIP_MARK}', '{role}') \
         WHERE User = '{account}' AND Host = '%' AND JSON_VALUE(Priv, '$.{OWNERSHIP_MARK}') IS NULL"
    );
    let _ = connection.run(&statement).await;
}

/// Hashes a password as the server stores it. Statements contain only this hash, because the server writes them to its
/// binary log unchanged.
fn password_hash(password: &str) -> String {
    let inner_hash = Zeroizing::new(<[u8; 20]>::from(Sha1::digest(password)));
    format!("*{}", hex(&Sha1::digest(inner_hash)).to_uppercase())
}

pub(super) fn disable_sql(account: &str) -> String {
    format!("ALTER USER {} {UNUSABLE_PASSWORD_CLAUSE} ACCOUNT LOCK", quote_account(account))
}

/// Locks an account, removes its password, and cancels its scheduled expiry. Fails if its name can still log in.
pub(super) async fn disable(request: &SourceRequest<'_>, role: &str, account: &str) -> Result<(), SourceError> {
    let mut connection = Connection::log_in_as_source(request).await?;
    // Mark the account as wardroom's first. So far it may be recognizable only by its default role, and a session that
    // outlives the lock could change that role.
    mark_as_created_by_wardroom(&mut connection, role, account).await;

    // The account is locked in a separate statement, because a validation plugin may refuse the change of the password.
    if let Err(error) = connection.run(&format!("ALTER USER {} ACCOUNT LOCK", quote_account(account))).await {
        return Err(add_privilege_hint(&mut connection, role, error).await);
    }
    remove_password(&mut connection, account).await?;

    // Remove the scheduled event that would lock the account when it expires. An error is harmless: the event would
    // only lock the account again, and the next rotation replaces it.
    let _ = expiry::cancel_lock(&mut connection, account).await;

    // `GRANT ... TO app_1@localhost IDENTIFIED BY` creates another account, which is not wardroom's to change.
    let query = format!(
        "SELECT CONCAT(QUOTE(User), '@', QUOTE(Host)) FROM mysql.global_priv WHERE User = '{account}' AND Host <> '%' \
         AND NOT JSON_EXTRACT(Priv, '$.account_locked') <=> 'true'"
    );
    let namesake = connection.value(&query).await?;
    connection.close().await;
    let Some(other) = namesake else { return Ok(()) };
    let problem = format!("{other} is another account, and may have the same password");
    let text = format!("{problem}; once nothing needs it, run: ALTER USER {other} ACCOUNT LOCK");
    Err(SourceError::other_account(replace_control_characters(&text)))
}

/// Replaces the password of a locked account with one that nobody knows.
async fn remove_password(connection: &mut Connection, account: &str) -> Result<(), SourceError> {
    let statement = format!("ALTER USER {} {UNUSABLE_PASSWORD_CLAUSE}", quote_account(account));
    connection.run(&statement).await.map_err(|error| {
        error.map_text(|cause| {
            format!("{account} is locked, but keeps its password: {cause}; {PASSWORD_VALIDATION_HINT}")
        })
    })
}

/// Logs in and disconnects again. The error is `PermissionDenied` only if the server rejects these credentials.
pub(super) async fn try_login(request: &SourceRequest<'_>, account: &str, password: &str) -> Result<(), SourceError> {
    Connection::log_in(request, account, password).await?.close().await;
    Ok(())
}

pub(super) async fn inspect(request: &SourceRequest<'_>, enabled: Vec<String>) -> Result<Inspection, SourceError> {
    let mut connection = Connection::log_in_as_source(request).await?;
    let standbys = "SELECT 1 FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%' UNION \
        SELECT 1 FROM information_schema.global_status WHERE variable_name = 'wsrep_cluster_size' \
        AND variable_value > 1";
    let has_standbys = connection.value(standbys).await?.is_some();
    let expiry = expiry::find_stopped_event(&mut connection, &enabled).await?;
    connection.close().await;
    Ok(Inspection { enabled_accounts: enabled, has_standbys, expiry, ..Inspection::default() })
}

pub(super) async fn set_expiry(
    request: &SourceRequest<'_>,
    account: &str,
    lifetime: Option<Duration>,
) -> Result<Option<i64>, SourceError> {
    let mut connection = Connection::log_in_as_source(request).await?;
    let expires_at_ms = expiry::set(&mut connection, account, lifetime).await?;
    connection.close().await;
    Ok(expires_at_ms)
}

#[cfg(test)]
mod tests {
    /// The expected hash is the result of `SELECT PASSWORD('password')`.
    #[test]
    fn a_password_is_sent_as_the_hash_that_the_server_stores() {
        assert_eq!(super::password_hash("password"), "*2470C0C06DEE42FD1618BB99005ADCA2EC9D1E19");
    }
}
