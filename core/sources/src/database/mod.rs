//! Creates and withdraws database credentials.
//!
//! The path of a secret names a database role, such as `app`. wardroom keeps two accounts, `app_1` and `app_2`, which
//! are members of the role and behave like it. Rotations alternate between them, so that the old credentials keep
//! working: while programs use one account, the other gets a new password, which is then tested. An account that is no
//! longer used is disabled, and after that its sessions can be ended.
//!
//! A rotation that fails, or whose value is never stored, has changed only the password of the unused account. So no
//! progress has to be recorded, and the next attempt simply starts from the beginning.

mod credentials;
pub(crate) mod inspection;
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

use crate::{Definition, Key, Kind, NewValue, NewValueRequest, SourceError, SourceRequest, SslMode, sanitize};
use credentials::RolePath;
use server::{Server, Tls};

pub use self::credentials::server_in;

/// How long wardroom waits for the sessions of a disabled account to end.
const SESSIONS_END_TIMEOUT: Duration = Duration::from_secs(4);
/// How often to list the database's sessions while waiting for an account's sessions to end. Neither PostgreSQL nor
/// MariaDB sends a notification when a session ends.
const SESSIONS_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The longest lifetime of a password that expires. It is limited because MariaDB 10 cannot store a time after 2038.
const PASSWORD_LIFETIME_MAX: Duration = Duration::from_hours(5 * 365 * 24);

#[derive(Clone, Copy, PartialEq)]
enum Engine {
    Postgres,
    Mariadb,
}

impl Engine {
    fn for_source(definition: &Definition) -> Result<Self, SourceError> {
        match definition.kind {
            Kind::Postgres => Ok(Self::Postgres),
            Kind::Mariadb => Ok(Self::Mariadb),
            _ => Err("this kind of source has no accounts".into()),
        }
    }
}

/// Who has created a database account. wardroom marks the accounts that it creates, in the server's catalog, and
/// changes no others.
#[derive(Clone, Copy, PartialEq)]
enum Owner {
    NoSuchAccount,
    Wardroom,
    /// The account has a name that wardroom would use, such as `app_1`, but wardroom has not created it.
    SomebodyElse,
    /// The account is not marked as created by wardroom, but there are signs that wardroom created it and the mark was
    /// removed later.
    PossiblyWardroom,
}

/// The state of a database account, such as `app_1` or `app_2`, between which the rotations of the role `app`
/// alternate.
struct Account {
    name: String,
    owner: Owner,
    /// Whether the server allows the account to log in.
    is_enabled: bool,
    /// Whether the account has been granted the database role that it is named after, such as `app` for `app_1`.
    is_member: bool,
}

impl Account {
    /// Describes an account that does not exist.
    fn missing(name: &str) -> Self {
        Self { name: name.to_owned(), owner: Owner::NoSuchAccount, is_enabled: false, is_member: false }
    }

    /// Fails if the account may belong to somebody else, in which case wardroom must not set its password.
    fn check_belongs_to_nobody_else(&self, role: &str) -> Result<(), SourceError> {
        match self.owner {
            Owner::NoSuchAccount | Owner::Wardroom => Ok(()),
            Owner::SomebodyElse | Owner::PossiblyWardroom => {
                Err(format!("account {} already exists, but does not belong to {role}; rename it", self.name).into())
            }
        }
    }
}

/// A database role, such as `app`, and the accounts `app_1` and `app_2` between which its rotations alternate.
struct RoleAccounts<'a> {
    role: &'a str,
    accounts: [Account; 2],
}

/// The credentials that a rotation sets.
struct NewCredentials<'a> {
    role: &'a str,
    /// The account that gets the new password.
    account: &'a Account,
    /// The role's other account, which programs may still use.
    other_account: &'a Account,
    password: &'a str,
    /// How long the server accepts the password, or `None` if it does not expire.
    lifetime: Option<Duration>,
}

/// Returns the names of the two database accounts that wardroom keeps for a secret's `path`. For `app#url`, they are
/// `app_1` and `app_2`.
pub fn account_names(definition: &Definition, path: &str) -> Result<[String; 2], SourceError> {
    Ok(RolePath::parse(definition, path)?.account_names())
}

/// Returns the name of the database account whose credentials are in `value`. Returns `None` unless that is one of the
/// two accounts of the role in `path`.
pub fn account_in(definition: &Definition, path: &str, value: &SecretBytes) -> Option<String> {
    let (account, _) = credentials::parse_credentials(value)?;
    account_names(definition, path).ok()?.into_iter().find(|name| name == account)
}

/// The statement with which an admin can disable an account manually.
pub fn disable_sql(definition: &Definition, account: &str) -> String {
    match definition.kind {
        Kind::Mariadb => format!("{};", mariadb::disable_sql(account)),
        _ => format!("{};", postgres::disable_sql(account)),
    }
}

/// The statement with which an admin can end the sessions of an account manually.
pub fn end_sessions_sql(definition: &Definition, account: &str) -> String {
    match definition.kind {
        Kind::Mariadb => format!("{};", mariadb::end_sessions_sql(account)),
        _ => format!("{};", postgres::end_sessions_sql(account)),
    }
}

/// Whether programs need the database's CA to use the credentials.
pub fn issues_verify_full(definition: &Definition) -> bool {
    definition.client_sslmode == Some(SslMode::VerifyFull) && requires_tls(definition)
}

fn requires_tls(definition: &Definition) -> bool {
    Server::of(definition).is_ok_and(|server| server.tls == Tls::Always)
}

/// Checks that credentials could be created for the role in `path`, without changing anything, and returns warnings. If
/// `path` is empty, checks only the source itself.
pub(crate) async fn check(request: &SourceRequest<'_>, path: &str) -> Result<Vec<String>, SourceError> {
    let role_accounts = if path.is_empty() {
        None
    } else {
        let role_path = RolePath::parse(request.definition, path)?;
        Some(RoleAccounts { role: role_path.role, accounts: look_up_accounts(request, &role_path).await? })
    };

    let warnings = match Engine::for_source(request.definition)? {
        Engine::Postgres => postgres::check(request, role_accounts.as_ref()).await?,
        Engine::Mariadb => mariadb::check(request, role_accounts.as_ref()).await?,
    };
    if let Some(RoleAccounts { role, accounts }) = &role_accounts {
        for account in accounts {
            account.check_belongs_to_nobody_else(role)?;
        }
    }
    Ok(warnings.iter().map(|warning| replace_control_characters(warning)).collect())
}

/// Sets a new password for one of the role's two database accounts, the one that the secret's current value does not
/// name. Returns that account's credentials as the secret's new value.
pub(crate) async fn create_credentials(
    request: &SourceRequest<'_>,
    path: &str,
    value_request: &NewValueRequest<'_>,
) -> Result<NewValue, SourceError> {
    let role_path = RolePath::parse(request.definition, path)?;
    let accounts = look_up_accounts(request, &role_path).await?;
    let account = match value_request.current {
        None => choose_initial_account(request, &role_path, &accounts).await?,
        Some(current_value) => choose_unused_account(role_path.role, &accounts, current_value)?,
    };
    account.check_belongs_to_nobody_else(role_path.role)?;
    // After a restore of the database, the current account is reused. No withdrawal would end its old sessions.
    if value_request.current.and_then(credentials::parse_credentials).is_some_and(|(name, _)| name == account.name) {
        end_sessions(request, path, &account.name).await?;
    }

    let password = generate_password(value_request.random_bytes);
    let lifetime = password_lifetime(request, value_request.max_age);
    let other_account = other_account(&accounts, account);
    let credentials = NewCredentials { role: role_path.role, account, other_account, password: &password, lifetime };

    let result = match role_path.engine {
        Engine::Postgres => postgres::set_credentials(request, &credentials).await,
        Engine::Mariadb => mariadb::set_credentials(request, &credentials).await,
    };
    if result.is_err() && !account.is_enabled {
        // The account was disabled, and the failed attempt may have enabled it. Disable it again, or later attempts
        // would take it for an account that programs are using.
        let _ = disable(request, path, &account.name).await;
    }
    let expires_at_ms = result?;

    let value = role_path.format_credentials(&Server::for_source(request)?, &account.name, &password);
    Ok(NewValue { value, expires_at_ms })
}

/// How long a password works, or `None` if it does not expire. Twice the maximum age leaves time for a late rotation.
fn password_lifetime(request: &SourceRequest<'_>, max_age: Duration) -> Option<Duration> {
    has_expire_accounts_option(request).then(|| max_age.saturating_mul(2).min(PASSWORD_LIFETIME_MAX))
}

/// Chooses the account for a secret that has no value yet. Fails if programs may already be using one of the accounts.
///
/// Normally this is the first account. The second account is chosen if it has created MariaDB triggers or routines that
/// would not work for the first.
async fn choose_initial_account<'a>(
    request: &SourceRequest<'_>,
    role_path: &RolePath<'_>,
    [first, second]: &'a [Account; 2],
) -> Result<&'a Account, SourceError> {
    check_is_unused(first)?;
    check_is_unused(second)?;
    let needs_second = role_path.engine == Engine::Mariadb
        && mariadb::has_dependent_triggers_or_routines(request, role_path.role, second).await?;
    Ok(if needs_second { second } else { first })
}

/// Chooses the account that programs do not use, based on the account in the secret's current value. Fails if that
/// value names neither account.
fn choose_unused_account<'a>(
    role: &str,
    accounts: &'a [Account; 2],
    current_value: &SecretBytes,
) -> Result<&'a Account, SourceError> {
    let Some((current_name, _)) = credentials::parse_credentials(current_value) else {
        return Err(unknown_value_error(role));
    };
    let Some(current_account) = accounts.iter().find(|account| account.name == current_name) else {
        return Err(unknown_value_error(role));
    };
    let other = other_account(accounts, current_account);
    // After a restore from a backup, the value may be out of date: its account is disabled, and programs use the other.
    // If both are disabled, an admin has locked the current one, whose sessions must still be ended.
    Ok(if other.is_enabled && !current_account.is_enabled { current_account } else { other })
}

fn other_account<'a>([first, second]: &'a [Account; 2], account: &Account) -> &'a Account {
    if account.name == first.name { second } else { first }
}

/// Builds a password from random bytes. It needs no escaping in a URL. Its fixed prefix satisfies password rules that
/// require upper and lower case, a digit and a symbol.
fn generate_password(random_bytes: &[u8]) -> Zeroizing<String> {
    let mut password = Zeroizing::new("Aa1-".to_owned());
    for byte in random_bytes {
        // Writing to a string cannot fail.
        let _ = write!(password, "{byte:02x}");
    }
    password
}

/// Fails if the account is one of wardroom's and can already log in.
///
/// Another secret, perhaps in another cluster, may be using it then. If two secrets shared a role, the rotations of one
/// would break the credentials of the other.
fn check_is_unused(account: &Account) -> Result<(), SourceError> {
    if account.owner != Owner::Wardroom || !account.is_enabled {
        return Ok(());
    }
    Err(format!(
        "{} can already log in, so it belongs to a secret of another source or cluster; use a separate role for this \
         secret",
        account.name
    )
    .into())
}

/// Disables one of wardroom's accounts, and confirms that it can no longer log in.
///
/// An account that wardroom has not created is left alone. If it is unclear who has created an enabled account, the
/// result is an error, because only an admin can tell whether the account should be disabled.
pub(crate) async fn disable(request: &SourceRequest<'_>, path: &str, name: &str) -> Result<(), SourceError> {
    let role_path = RolePath::parse(request.definition, path)?;
    let account = look_up_account(request, &role_path, name).await?;
    let manual_sql = disable_sql(request.definition, name);
    match account.owner {
        Owner::Wardroom => {}
        Owner::PossiblyWardroom if account.is_enabled => return Err(unknown_owner_error(name, &manual_sql)),
        Owner::NoSuchAccount => return check_is_not_renamed(request, &role_path, name).await,
        Owner::SomebodyElse | Owner::PossiblyWardroom => return Ok(()),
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

/// Fails if the missing account `name` may still exist under another name, where its password would go on working.
async fn check_is_not_renamed(
    request: &SourceRequest<'_>,
    role_path: &RolePath<'_>,
    name: &str,
) -> Result<(), SourceError> {
    let marked = match role_path.engine {
        Engine::Postgres => postgres::marked_accounts(request, role_path.role).await?,
        Engine::Mariadb => mariadb::marked_accounts(request, role_path.role).await?,
    };
    let Some(renamed) = marked.iter().find(|account| !role_path.has_account(account)) else { return Ok(()) };
    let renamed = sanitize(renamed);
    Err(SourceError::other_account(format!(
        "{name} seems to have been renamed to {renamed}; rename it back, or drop it"
    )))
}

/// Ends the sessions of a disabled account, and returns how many there were. Somebody else's account is left alone.
pub(crate) async fn end_sessions(request: &SourceRequest<'_>, path: &str, name: &str) -> Result<u32, SourceError> {
    let role_path = RolePath::parse(request.definition, path)?;
    let account = look_up_account(request, &role_path, name).await?;
    if account.owner == Owner::SomebodyElse {
        return Ok(0);
    }
    if account.is_enabled {
        return Err(enabled_again_error(name));
    }

    let session_count = match role_path.engine {
        Engine::Postgres => postgres::end_sessions(request, role_path.role, &account).await?,
        Engine::Mariadb => mariadb::end_sessions(request, role_path.role, &account).await?,
    };
    Ok(u32::try_from(session_count).unwrap_or(u32::MAX))
}

/// Tries to log in to the database with the account and password in the secret `value`. Returns `false` only if the
/// server has rejected them. Any other failure is an error.
pub(crate) async fn can_log_in(
    request: &SourceRequest<'_>,
    path: &str,
    value: &SecretBytes,
) -> Result<bool, SourceError> {
    let role_path = RolePath::parse(request.definition, path)?;
    let (account, password) = match credentials::parse_credentials(value) {
        Some((account, password)) if role_path.has_account(account) => (account, password),
        _ => return Err(unknown_value_error(role_path.role)),
    };

    let result = match role_path.engine {
        Engine::Postgres => postgres::try_login(request, account, password).await,
        Engine::Mariadb => mariadb::try_login(request, account, password).await,
    };
    match result {
        Ok(()) => Ok(true),
        Err(error) if error.kind == ErrorKind::PermissionDenied => Ok(false),
        Err(error) => Err(error),
    }
}

async fn look_up_accounts(request: &SourceRequest<'_>, role_path: &RolePath<'_>) -> Result<[Account; 2], SourceError> {
    match role_path.engine {
        Engine::Postgres => postgres::look_up_accounts(request, role_path.role, &role_path.account_names()).await,
        Engine::Mariadb => mariadb::look_up_accounts(request, role_path.role, &role_path.account_names()).await,
    }
}

/// Reads the state of the database account `name`. Fails unless that is `ROLE_1` or `ROLE_2` for the role in
/// `role_path`.
async fn look_up_account(
    request: &SourceRequest<'_>,
    role_path: &RolePath<'_>,
    name: &str,
) -> Result<Account, SourceError> {
    let account = look_up_accounts(request, role_path).await?.into_iter().find(|account| account.name == name);
    account.ok_or_else(|| format!("{} is not one of the two accounts of {}", sanitize(name), role_path.role).into())
}

/// Whether the source was added with `--expire-accounts`.
fn has_expire_accounts_option(request: &SourceRequest<'_>) -> bool {
    request.definition.get(Key::ExpireAccounts).is_some()
}

/// Replaces the control characters in a message that contains names from the server. Unlike [`sanitize`], this neither
/// escapes nor shortens the text, so an admin can still copy the statements in it and run them.
fn replace_control_characters(text: &str) -> String {
    text.replace(char::is_control, "?")
}

fn missing_role_error(role: &str) -> SourceError {
    SourceError::missing(format!(
        "role {role} does not exist; create it with the privileges that your programs need: CREATE ROLE \"{role}\""
    ))
}

/// The error for a failed test of a password that wardroom has just set.
fn new_password_error(account: &str, error: SourceError) -> SourceError {
    denial_as_setup_error(error).map_text(|cause| format!("{account} cannot log in with its new password: {cause}"))
}

/// Changes the kind of an error from `PermissionDenied` to `Other`.
///
/// If the database rejects one of wardroom's own logins, the source is set up wrongly. With `PermissionDenied`, it
/// would look as if the operator lacked a permission in wardroom.
fn denial_as_setup_error(error: SourceError) -> SourceError {
    if error.kind == ErrorKind::PermissionDenied { SourceError { kind: ErrorKind::Other, ..error } } else { error }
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
