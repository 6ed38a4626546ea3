//! Asks a database whether its accounts are still as wardroom has left them, and who else has access to their role.

use std::time::Duration;

use super::credentials::RolePath;
use super::server::Server;
use super::{Account, Engine, Owner, look_up_account, look_up_accounts, mariadb, password_lifetime, postgres};
use crate::error::SourceError;
use crate::request::SourceRequest;

/// What a database says about a role and its accounts.
#[derive(Debug, Default)]
pub struct Inspection {
    /// The `HOST:PORT` that was asked.
    pub server: String,
    pub enabled_accounts: Vec<String>,
    /// Whether other servers replicate this one. Ending a session has no effect on them.
    pub has_standbys: bool,
    /// Says that the role can log in by itself, and how to change that.
    pub role_login: Option<String>,
    /// Says that an account will not expire, and how to change that.
    pub expiry: Option<String>,
}

pub(crate) async fn inspect(request: &SourceRequest<'_>, path: &str) -> Result<Inspection, SourceError> {
    let role_path = RolePath::parse(request.definition, path)?;
    let Server { host, port, .. } = Server::for_source(request)?;
    let inspection = match role_path.engine {
        Engine::Postgres => postgres::inspect(request, role_path.role).await?,
        Engine::Mariadb => {
            mariadb::inspect(request, enabled_names(look_up_accounts(request, &role_path).await?)).await?
        }
    };
    Ok(Inspection { server: format!("{host}:{port}"), ..inspection })
}

pub(super) fn enabled_names(accounts: [Account; 2]) -> Vec<String> {
    let enabled = accounts.into_iter().filter(|account| account.is_enabled && account.owner != Owner::SomebodyElse);
    enabled.map(|account| account.name).collect()
}

/// Gives the password of an account a whole new lifetime, or an endless one if `max_age` is zero. Returns when it
/// expires, in Unix milliseconds.
pub(crate) async fn postpone_expiry(
    request: &SourceRequest<'_>,
    path: &str,
    name: &str,
    max_age: Duration,
) -> Result<Option<i64>, SourceError> {
    if max_age.is_zero() && !super::has_expire_accounts_option(request) {
        return Err(format!("the expiry of {name} stays, because the source has no --expire-accounts").into());
    }
    let role_path = RolePath::parse(request.definition, path)?;
    look_up_account(request, &role_path, name).await?.check_belongs_to_nobody_else(role_path.role)?;
    let lifetime = password_lifetime(request, max_age).filter(|lifetime| !lifetime.is_zero());
    match role_path.engine {
        Engine::Postgres => postgres::set_expiry(request, name, lifetime).await,
        Engine::Mariadb => mariadb::set_expiry(request, name, lifetime).await,
    }
}
