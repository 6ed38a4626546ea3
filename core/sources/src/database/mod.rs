//! Creates database logins in two accounts that take turns, so that the old login keeps working. Both accounts are
//! members of the role in the path, and behave like it. While one is in use, the other gets a new password, which is
//! tested. An account that is no longer used is disabled, and then its sessions can be ended.
//!
//! A rotation that fails or is never stored has given a password only to the unused account. So no state is needed, and
//! the next attempt starts from the beginning.

mod credentials;
mod mariadb;
mod postgres;
mod server;
#[cfg(test)]
mod tests;

use std::fmt::Write as _;
use std::io::ErrorKind;
use std::time::Duration;

use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::{Definition, Key, Kind, NewValue, NewValueRequest, SourceError, SourceRequest, sanitize};
use credentials::RolePath;
use server::Server;

/// How long sessions may take to end.
const SESSIONS_END_TIMEOUT: Duration = Duration::from_secs(4);
/// Neither server announces the end of a session.
const SESSIONS_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The clock of `MariaDB` 10 ends in 2038.
const LONGEST_LIFETIME: Duration = Duration::from_secs(5 * 365 * 24 * 3600);

#[derive(Clone, Copy, PartialEq)]
enum Engine {
    Postgres,
    Mariadb,
}

impl Engine {
    fn of(definition: &Definition) -> Result<Self, SourceError> {
        match definition.kind {
            Kind::Postgres => Ok(Self::Postgres),
            Kind::Mariadb => Ok(Self::Mariadb),
            _ => Err("this kind of source has no accounts".into()),
        }
    }
}

/// Who has created the account of a name.
#[derive(Clone, Copy, PartialEq)]
enum Owner {
    /// The account does not exist.
    Nobody,
    Wardroom,
    Other,
    /// The account lacks wardroom's mark, but may have lost it.
    Unknown,
}

/// One of a role's two accounts, as the server's catalog describes it.
struct Account {
    name: String,
    owner: Owner,
    is_enabled: bool,
    is_member: bool,
}

impl Account {
    fn missing(name: &str) -> Self {
        Self { name: name.to_owned(), owner: Owner::Nobody, is_enabled: false, is_member: false }
    }

    /// Refuses an account that wardroom may not give a password to.
    fn check_is_available(&self, role: &str) -> Result<(), SourceError> {
        match self.owner {
            Owner::Nobody | Owner::Wardroom => Ok(()),
            Owner::Other | Owner::Unknown => {
                Err(format!("account {} already exists, but does not belong to {role}; rename it", self.name).into())
            }
        }
    }
}

/// The credentials that a rotation sets.
struct NewCredentials<'a> {
    role: &'a str,
    account: &'a Account,
    /// The role's other account.
    other: &'a Account,
    password: &'a str,
    /// After which time the server refuses the password.
    lifetime: Option<Duration>,
}

/// The names of the two accounts of a path.
pub fn accounts(definition: &Definition, path: &str) -> Result<[String; 2], SourceError> {
    Ok(RolePath::of(definition, path)?.accounts())
}

/// Which of the two accounts of a path a value names.
pub fn account_in(definition: &Definition, path: &str, value: &SecretBytes) -> Option<String> {
    let (account, _) = credentials::parse_credentials(value)?;
    accounts(definition, path).ok()?.into_iter().find(|name| name == account)
}

/// The statement with which an admin disables an account by hand.
pub fn disable_sql(definition: &Definition, account: &str) -> String {
    match definition.kind {
        Kind::Mariadb => format!("{};", mariadb::disable_sql(account)),
        _ => format!("{};", postgres::disable_sql(account)),
    }
}

/// The statement with which an admin ends the sessions of an account by hand.
pub fn end_sessions_sql(definition: &Definition, account: &str) -> String {
    match definition.kind {
        Kind::Mariadb => format!("{};", mariadb::end_sessions_sql(account)),
        _ => format!("{};", postgres::end_sessions_sql(account)),
    }
}

/// Checks whether a login for the role could be created, and changes nothing. Returns warnings.
pub(crate) async fn check(request: &SourceRequest<'_>, path: &str) -> Result<Vec<String>, SourceError> {
    let mut role = None;
    if !path.is_empty() {
        let role_path = RolePath::of(request.definition, path)?;
        role = Some((role_path.role, look_up_accounts(request, &role_path).await?));
    }
    let role = role.as_ref().map(|(role, accounts)| (*role, accounts));
    let mut warnings = match Engine::of(request.definition)? {
        Engine::Postgres => postgres::check(request, role).await?,
        Engine::Mariadb => mariadb::check(request, role).await?,
    };
    if let Some((role, accounts)) = role {
        for account in accounts {
            account.check_is_available(role)?;
        }
    }
    for warning in &mut warnings {
        *warning = one_line(warning);
    }
    Ok(warnings)
}

pub(crate) async fn make(
    request: &SourceRequest<'_>,
    path: &str,
    order: &NewValueRequest<'_>,
) -> Result<NewValue, SourceError> {
    let role_path = RolePath::of(request.definition, path)?;
    let [first, second] = &look_up_accounts(request, &role_path).await?;
    let takes_first = match order.current {
        None => {
            check_is_unused(request.definition, first)?;
            check_is_unused(request.definition, second)?;
            role_path.engine == Engine::Postgres || !mariadb::must_be_used(request, role_path.role, second).await?
        }
        // If the current value's account is disabled, the value is from a backup, and programs use the other account.
        Some(current) => match account_in(request.definition, path, current) {
            Some(name) if name == first.name => !first.is_enabled,
            Some(_) => second.is_enabled,
            None => return Err(unknown_value_error(role_path.role)),
        },
    };
    let (account, other) = if takes_first { (first, second) } else { (second, first) };
    account.check_is_available(role_path.role)?;
    // Letters of both cases, digits and a sign satisfy databases' password rules, and need no escaping in an address.
    let mut password = Zeroizing::new("Aa1-".to_owned());
    for byte in order.fresh {
        // Writing to a string cannot fail.
        let _ = write!(password, "{byte:02x}");
    }
    let lifetime = accounts_expire(request).then(|| order.max_age.saturating_mul(2).min(LONGEST_LIFETIME));
    let login = NewCredentials { role: role_path.role, account, other, password: &password, lifetime };
    let opened = match role_path.engine {
        Engine::Postgres => postgres::open(request, &login).await,
        Engine::Mariadb => mariadb::open(request, &login).await,
    };
    if opened.is_err() && !account.is_enabled {
        // An account that is enabled counts as one that programs use.
        let _ = disable(request, path, &account.name).await;
    }
    let expires_at_ms = opened?;
    Ok(NewValue { value: role_path.format_credentials(&Server::of(request)?, &account.name, &password), expires_at_ms })
}

/// Refuses an enabled account, which may belong to another secret, also of another cluster. That secret would lose its
/// login now or with the next rotation.
fn check_is_unused(definition: &Definition, account: &Account) -> Result<(), SourceError> {
    if account.owner != Owner::Wardroom || !account.is_enabled {
        return Ok(());
    }
    Err(format!(
        "{} can already log in, and programs may use it; use a separate role for this secret, or disable that account \
         with {}",
        account.name,
        disable_sql(definition, &account.name)
    )
    .into())
}

pub(crate) async fn disable(request: &SourceRequest<'_>, path: &str, name: &str) -> Result<(), SourceError> {
    let role_path = RolePath::of(request.definition, path)?;
    let account = look_up_account(request, &role_path, name).await?;
    let manual_sql = disable_sql(request.definition, name);
    match account.owner {
        Owner::Wardroom => {}
        Owner::Unknown if account.is_enabled => return Err(unknown_owner_error(name, &manual_sql)),
        Owner::Nobody | Owner::Other | Owner::Unknown => return Ok(()),
    }
    match role_path.engine {
        Engine::Postgres => postgres::disable(request, role_path.role, name).await?,
        Engine::Mariadb => mariadb::disable(request, role_path.role, name).await?,
    }
    if look_up_account(request, &role_path, name).await?.is_enabled {
        return Err(format!("{name} can still log in; run: {manual_sql}").into());
    }
    Ok(())
}

pub(crate) async fn end_sessions(request: &SourceRequest<'_>, path: &str, name: &str) -> Result<u32, SourceError> {
    let role_path = RolePath::of(request.definition, path)?;
    let account = look_up_account(request, &role_path, name).await?;
    if account.owner == Owner::Other {
        return Ok(0);
    }
    if account.is_enabled {
        return Err(enabled_again_error(name));
    }
    let ended = match role_path.engine {
        Engine::Postgres => postgres::end_sessions(request, role_path.role, &account).await?,
        Engine::Mariadb => mariadb::end_sessions(request, role_path.role, &account).await?,
    };
    Ok(u32::try_from(ended).unwrap_or(u32::MAX))
}

pub(crate) async fn can_log_in(
    request: &SourceRequest<'_>,
    path: &str,
    value: &SecretBytes,
) -> Result<bool, SourceError> {
    let role_path = RolePath::of(request.definition, path)?;
    let login = credentials::parse_credentials(value)
        .filter(|(account, _)| role_path.accounts().iter().any(|name| name == account));
    let (account, password) = login.ok_or_else(|| unknown_value_error(role_path.role))?;
    let tried = match role_path.engine {
        Engine::Postgres => postgres::try_login(request, account, password).await,
        Engine::Mariadb => mariadb::try_login(request, account, password).await,
    };
    match tried {
        Ok(()) => Ok(true),
        Err(error) if error.kind == ErrorKind::PermissionDenied => Ok(false),
        Err(error) => Err(error),
    }
}

async fn look_up_accounts(request: &SourceRequest<'_>, role_path: &RolePath<'_>) -> Result<[Account; 2], SourceError> {
    match role_path.engine {
        Engine::Postgres => postgres::look_up_accounts(request, role_path.role, &role_path.accounts()).await,
        Engine::Mariadb => mariadb::look_up_accounts(request, role_path.role, &role_path.accounts()).await,
    }
}

async fn look_up_account(
    request: &SourceRequest<'_>,
    role_path: &RolePath<'_>,
    name: &str,
) -> Result<Account, SourceError> {
    let found = look_up_accounts(request, role_path).await?.into_iter().find(|account| account.name == name);
    found.ok_or_else(|| format!("{} is not one of the two accounts of {}", sanitize(name), role_path.role).into())
}

fn accounts_expire(request: &SourceRequest<'_>) -> bool {
    request.definition.get(Key::ExpireAccounts).is_some()
}

/// Formats a text with names from the server. Unlike [`sanitize`], keeps statements in it fit to be run.
fn one_line(text: &str) -> String {
    text.replace(char::is_control, "?")
}

fn missing_role_error(role: &str) -> SourceError {
    SourceError::missing(format!(
        "role {role} does not exist; create it with the privileges that your programs need: CREATE ROLE {role}"
    ))
}

fn new_password_error(account: &str, error: SourceError) -> SourceError {
    as_setup_error(error).map_text(|why| format!("{account} cannot log in with its new password: {why}"))
}

/// A refused login is a fault of the source's setup, and must not read as if the operator lacked a right.
fn as_setup_error(error: SourceError) -> SourceError {
    if error.kind == ErrorKind::PermissionDenied { error.text.into() } else { error }
}

fn unknown_value_error(role: &str) -> SourceError {
    format!(
        "the current value does not hold credentials for {role}, so the account in use is unknown; create another \
         secret"
    )
    .into()
}

fn unknown_owner_error(account: &str, manual_sql: &str) -> SourceError {
    format!("{account} is not marked as wardroom's account, but may have been; if it is wardroom's, run: {manual_sql}")
        .into()
}

fn enabled_again_error(account: &str) -> SourceError {
    format!("{account} can log in, and programs may use it again, so its sessions are not ended").into()
}

fn still_connected_error(account: &str) -> SourceError {
    let seconds = SESSIONS_END_TIMEOUT.as_secs();
    SourceError::unavailable(format!("sessions of {account} have not ended within {seconds} seconds"))
}
