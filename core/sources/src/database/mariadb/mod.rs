//! Gives MariaDB accounts new passwords, and locks accounts that are no longer used.

mod connection;
mod definers;
mod expiry;
mod grants;
mod sessions;

use sha1::{Digest, Sha1};
use wardroom_keys::hex;
use zeroize::Zeroizing;

use super::{Account, NewCredentials, Owner, accounts_expire, missing_role_error, new_password_error, one_line};
use crate::{SourceError, SourceRequest};
use connection::{Connection, from_any_host, literal};
use definers::Definers;
use grants::{EVERYWHERE, Privilege, SYSTEM_TABLES, SourceUser};
pub(super) use sessions::{end_sessions, end_sessions_sql};

/// The field in `mysql.global_priv` that marks accounts that wardroom has created, which the server keeps and ignores.
/// Earlier releases have set only the default role, which an account can change by itself.
const MARK: &str = "kept_by_wardroom";
/// A hash for which no password is known.
const NO_PASSWORD: &str = "IDENTIFIED BY PASSWORD '*0000000000000000000000000000000000000000'";
/// The server's own error has this hint only for new users.
const VALIDATION_HINT: &str = "if a password validation plugin is installed, set strict_password_validation=OFF";

pub(super) async fn look_up_accounts(
    request: &SourceRequest<'_>,
    role: &str,
    [first, second]: &[String; 2],
) -> Result<[Account; 2], SourceError> {
    let mut connection = Connection::log_in_as_source(request).await?;
    let accounts = match account(&mut connection, role, first).await {
        Ok(first) => [first, account(&mut connection, role, second).await?],
        Err(error) => return Err(explained(&mut connection, role, error).await),
    };
    connection.close().await;
    Ok(accounts)
}

async fn account(connection: &mut Connection, role: &str, name: &str) -> Result<Account, SourceError> {
    let query = format!(
        "SELECT JSON_VALUE(Priv, '$.{MARK}'), JSON_VALUE(Priv, '$.default_role'), \
         JSON_EXTRACT(Priv, '$.account_locked'), \
         EXISTS (SELECT 1 FROM mysql.roles_mapping WHERE User = '{name}' AND Host = '%' AND Role = '{role}') \
         FROM mysql.global_priv WHERE User = '{name}' AND Host = '%'"
    );
    let Some([mark, default_role, is_locked, is_member]) = connection.rows(&query).await?.pop() else {
        return Ok(Account::missing(name));
    };
    let owner = if mark == role || default_role == role {
        Owner::Wardroom
    } else if is_member == "1" {
        Owner::Unknown
    } else {
        Owner::Other
    };
    Ok(Account { name: name.to_owned(), owner, is_enabled: is_locked != "true", is_member: is_member == "1" })
}

pub(super) async fn check(
    request: &SourceRequest<'_>,
    role: Option<(&str, &[Account; 2])>,
) -> Result<Vec<String>, SourceError> {
    let mut connection = Connection::log_in_as_source(request).await?;
    let source_user = SourceUser::of(&mut connection).await?;
    if accounts_expire(request) {
        expiry::check(&mut connection, &source_user).await?;
    }
    let mut warnings = Vec::from_iter(sessions::missing_privilege_warning(&source_user));
    if let Some((role, accounts)) = role {
        check_role(&mut connection, role).await?;
        check_rights(&mut connection, &source_user, role, accounts.iter().all(|account| account.is_member)).await?;
        let definers = Definers::of(request, &mut connection, &source_user, role).await?;
        for account in accounts.iter().filter(|account| account.is_enabled) {
            if let Some(objection) = definers.objection(&mut connection, account).await? {
                return Err(objection);
            }
        }
        warnings.extend(definers.warnings(&mut connection, accounts).await?);
    }
    connection.close().await;
    Ok(warnings)
}

async fn check_role(connection: &mut Connection, role: &str) -> Result<(), SourceError> {
    let query = format!("SELECT 1 FROM mysql.user WHERE User = '{role}' AND is_role = 'Y'");
    connection.value(&query).await?.map(drop).ok_or_else(|| missing_role_error(role))
}

/// Checks that the source's user may change the role's accounts, and create them unless they exist. The error has the
/// statements that allow it.
async fn check_rights(
    connection: &mut Connection,
    source_user: &SourceUser,
    role: &str,
    both_exist: bool,
) -> Result<(), SourceError> {
    let mut missing = vec![Privilege::new("CREATE USER", EVERYWHERE), Privilege::new("SELECT", SYSTEM_TABLES)];
    if !both_exist {
        missing.push(Privilege::new("UPDATE", SYSTEM_TABLES));
    }
    missing.retain(|privilege| !source_user.grants.allow(privilege));
    let mut statements = source_user.grant_sql(&missing);
    let query = format!(
        "SELECT 1 FROM information_schema.applicable_roles WHERE role_name = '{role}' AND is_grantable = 'YES'"
    );
    if !both_exist && connection.value(&query).await?.is_none() {
        statements.push(format!("GRANT {} TO {} WITH ADMIN OPTION", literal(role), source_user.name));
    }
    if statements.is_empty() {
        return Ok(());
    }
    let statements = one_line(&statements.join("; "));
    Err(format!("wardroom may not manage the accounts of {role}; as an admin, run: {statements}").into())
}

/// Adds the statements that give missing rights to the error of a statement.
async fn explained(connection: &mut Connection, role: &str, error: SourceError) -> SourceError {
    let Ok(source_user) = SourceUser::of(connection).await else { return error };
    match check_rights(connection, &source_user, role, false).await {
        Ok(()) => error,
        Err(missing) => error.map_text(|why| format!("{why}; {missing}")),
    }
}

/// Whether objects would break if programs used another account than this one.
pub(super) async fn must_be_used(
    request: &SourceRequest<'_>,
    role: &str,
    account: &Account,
) -> Result<bool, SourceError> {
    if account.owner != Owner::Wardroom {
        return Ok(false);
    }
    let mut connection = Connection::log_in_as_source(request).await?;
    check_role(&mut connection, role).await?;
    let source_user = SourceUser::of(&mut connection).await?;
    let objection =
        Definers::of(request, &mut connection, &source_user, role).await?.objection(&mut connection, account).await?;
    connection.close().await;
    Ok(objection.is_some())
}

/// Returns when the server locks the account, in Unix milliseconds.
pub(super) async fn open(request: &SourceRequest<'_>, login: &NewCredentials<'_>) -> Result<Option<i64>, SourceError> {
    let NewCredentials { role, account, other, password, lifetime } = *login;
    let name = &account.name;
    let mut connection = Connection::log_in_as_source(request).await?;
    check_role(&mut connection, role).await?;
    let source_user = SourceUser::of(&mut connection).await?;
    if lifetime.is_some() {
        expiry::check(&mut connection, &source_user).await?;
    }
    let definers = Definers::of(request, &mut connection, &source_user, role).await?;
    if other.owner == Owner::Wardroom {
        if let Some(objection) = definers.objection(&mut connection, other).await? {
            return Err(objection);
        }
        // Programs use this account, so it loses privileges only when it has its next turn.
        definers.grant_missing(&mut connection, &other.name).await?;
        mark(&mut connection, role, &other.name).await;
    }
    if let Err(error) = prepare(&mut connection, role, account).await {
        return Err(explained(&mut connection, role, error).await);
    }
    definers.revoke_extra(&mut connection, name).await?;
    definers.grant_missing(&mut connection, name).await?;
    let mut expires_at_ms = None;
    match lifetime {
        Some(lifetime) => expires_at_ms = Some(expiry::schedule(&mut connection, name, lifetime).await?),
        None => expiry::cancel(&mut connection, name).await?,
    }
    let statement =
        format!("ALTER USER {} IDENTIFIED BY PASSWORD '{}' ACCOUNT UNLOCK", from_any_host(name), hash(password));
    if let Err(error) = connection.run(&statement).await {
        return Err(explained(&mut connection, role, error.map_text(|why| format!("{why}; {VALIDATION_HINT}"))).await);
    }
    connection.close().await;
    try_login(request, name, password).await.map_err(|error| new_password_error(name, error))?;
    Ok(expires_at_ms)
}

/// Makes sure that the account exists, and that its sessions begin with the role.
async fn prepare(connection: &mut Connection, role: &str, account: &Account) -> Result<(), SourceError> {
    let (name, user) = (&account.name, from_any_host(&account.name));
    if account.owner == Owner::Nobody {
        connection.run(&format!("CREATE USER {user} {NO_PASSWORD} ACCOUNT LOCK")).await?;
    }
    mark(connection, role, name).await;
    let Err(error) = give_role(connection, role, account).await else { return Ok(()) };
    if account.owner == Owner::Nobody {
        // Without its mark, the next attempt would take the user for another program's.
        let _ = connection.run(&format!("DROP USER {user}")).await;
    }
    Err(error.map_text(|why| format!("{name} cannot be granted the role {role}: {why}")))
}

async fn give_role(connection: &mut Connection, role: &str, account: &Account) -> Result<(), SourceError> {
    let (name, user) = (&account.name, from_any_host(&account.name));
    if !account.is_member {
        connection.run(&format!("GRANT '{role}' TO {user}")).await?;
    }
    let query = format!("SELECT default_role FROM mysql.user WHERE User = '{name}' AND Host = '%'");
    if connection.value(&query).await?.as_deref() != Some(role) {
        connection.run(&format!("SET DEFAULT ROLE '{role}' FOR {user}")).await?;
    }
    Ok(())
}

/// Some hosted servers refuse changes to their tables. There, the default role is the only mark.
async fn mark(connection: &mut Connection, role: &str, account: &str) {
    let statement = format!(
        "UPDATE mysql.global_priv SET Priv = JSON_SET(Priv, '$.{MARK}', '{role}') \
         WHERE User = '{account}' AND Host = '%' AND JSON_VALUE(Priv, '$.{MARK}') IS NULL"
    );
    let _ = connection.run(&statement).await;
}

/// The password's hash as the server stores it. The server writes every statement to its binary log unchanged.
fn hash(password: &str) -> String {
    let hash = Sha1::digest(Zeroizing::new(<[u8; 20]>::from(Sha1::digest(password))));
    format!("*{}", hex(&hash).to_uppercase())
}

pub(super) fn disable_sql(account: &str) -> String {
    format!("ALTER USER {} {NO_PASSWORD} ACCOUNT LOCK", from_any_host(account))
}

pub(super) async fn disable(request: &SourceRequest<'_>, role: &str, account: &str) -> Result<(), SourceError> {
    let mut connection = Connection::log_in_as_source(request).await?;
    // A session that stays open could still remove the default role.
    mark(&mut connection, role, account).await;
    // Locks first, because a validation plugin may refuse the change of the password.
    if let Err(error) = connection.run(&format!("ALTER USER {} ACCOUNT LOCK", from_any_host(account))).await {
        return Err(explained(&mut connection, role, error).await);
    }
    void_password(&mut connection, account).await?;
    // The event would only lock the account again, and the next rotation replaces it.
    let _ = expiry::cancel(&mut connection, account).await;
    connection.close().await;
    Ok(())
}

async fn void_password(connection: &mut Connection, account: &str) -> Result<(), SourceError> {
    let changed = connection.run(&format!("ALTER USER {} {NO_PASSWORD}", from_any_host(account))).await;
    changed.map_err(|error| {
        error.map_text(|why| format!("{account} is locked, but keeps its password: {why}; {VALIDATION_HINT}"))
    })
}

pub(super) async fn try_login(request: &SourceRequest<'_>, account: &str, password: &str) -> Result<(), SourceError> {
    Connection::log_in(request, account, password).await?.close().await;
    Ok(())
}

#[cfg(test)]
mod tests {
    /// The result of `SELECT PASSWORD('password')`.
    #[test]
    fn a_password_is_sent_as_the_hash_that_the_server_stores() {
        assert_eq!(super::hash("password"), "*2470C0C06DEE42FD1618BB99005ADCA2EC9D1E19");
    }
}
