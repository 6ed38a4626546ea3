//! Gives MariaDB accounts new passwords, and locks accounts that are no longer used.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, OptsBuilder, SslOpts};
use sha1::{Digest, Sha1};
use wardroom_keys::hex;
use zeroize::Zeroizing;

use crate::database_accounts::{Server, cannot_log_in, missing_role};
use crate::{Key, SourceError, SourceRequest, http_client, shown};

pub(crate) async fn check(request: &SourceRequest<'_>, role: Option<&str>) -> Result<(), SourceError> {
    let mut session = own(request).await?;
    match role {
        None => Ok(()),
        Some(role) => check_role(&mut session, role).await,
    }
}

async fn check_role(session: &mut Conn, role: &str) -> Result<(), SourceError> {
    let query = format!("SELECT is_role FROM mysql.user WHERE User = '{role}' AND is_role = 'Y'");
    let found: Option<String> = session.query_first(query).await.map_err(|error| words(&error))?;
    found.map(drop).ok_or_else(|| missing_role(role))
}

pub(crate) async fn open(
    request: &SourceRequest<'_>,
    role: &str,
    account: &str,
    password: &str,
) -> Result<(), SourceError> {
    let mut session = own(request).await?;
    check_role(&mut session, role).await?;
    let by = format!("IDENTIFIED BY PASSWORD '{}'", hash(password));
    match default_role(&mut session, account).await? {
        Some(found) if found == role => {
            let changed = change(&mut session, format!("ALTER USER '{account}'@'%' {by} ACCOUNT UNLOCK"));
            // The server's own error has this hint only for new users.
            let hint = "; if a password validation plugin is installed, set strict_password_validation=OFF";
            changed.await.map_err(|error| error.within(|why| format!("{why}{hint}")))?;
        }
        Some(_) => {
            return Err(format!("user {account} already exists, but does not belong to {role}; rename it").into());
        }
        None => {
            change(&mut session, format!("CREATE USER '{account}'@'%' {by}")).await?;
            if let Err(error) = give(&mut session, role, account).await {
                // The next attempt would take the user for another program's.
                let _ = change(&mut session, format!("DROP USER '{account}'@'%'")).await;
                return Err(error.within(|why| format!("{account} cannot be granted the role {role}: {why}")));
            }
        }
    }
    let tried = log_in(request, account, password).await;
    tried.map(drop).map_err(|error| cannot_log_in(account, error))
}

/// Sets the default role last, because it marks a complete account of wardroom's.
async fn give(session: &mut Conn, role: &str, account: &str) -> Result<(), SourceError> {
    change(session, format!("GRANT '{role}' TO '{account}'@'%'")).await?;
    change(session, format!("SET DEFAULT ROLE '{role}' FOR '{account}'@'%'")).await
}

async fn change(session: &mut Conn, statement: String) -> Result<(), SourceError> {
    session.query_drop(statement).await.map_err(|error| words(&error))
}

/// The password's hash as the server stores it. The server writes every statement to its binary log unchanged.
fn hash(password: &str) -> String {
    let hash = Sha1::digest(Zeroizing::new(<[u8; 20]>::from(Sha1::digest(password))));
    format!("*{}", hex(&hash).to_uppercase())
}

/// The first of these accounts that wardroom has created and that can log in.
pub(crate) async fn first_open(
    request: &SourceRequest<'_>,
    role: &str,
    accounts: &[String],
) -> Result<Option<String>, SourceError> {
    let mut session = own(request).await?;
    let query = format!(
        "SELECT User FROM mysql.global_priv WHERE User IN ('{}') AND Host = '%' \
         AND JSON_VALUE(Priv, '$.default_role') = '{role}' AND JSON_VALUE(Priv, '$.account_locked') IS NOT TRUE ORDER \
         BY User",
        accounts.join("', '")
    );
    session.query_first(query).await.map_err(|error| words(&error))
}

pub(crate) async fn close(request: &SourceRequest<'_>, account: &str) -> Result<(), SourceError> {
    let mut session = own(request).await?;
    if default_role(&mut session, account).await?.is_none() {
        return Ok(());
    }
    change(&mut session, format!("ALTER USER '{account}'@'%' ACCOUNT LOCK")).await
}

/// The default role of an account, if the account exists.
async fn default_role(session: &mut Conn, account: &str) -> Result<Option<String>, SourceError> {
    let query = format!("SELECT default_role FROM mysql.user WHERE User = '{account}' AND Host = '%'");
    session.query_first(query).await.map_err(|error| words(&error))
}

async fn own(request: &SourceRequest<'_>) -> Result<Conn, SourceError> {
    let definition = request.definition;
    log_in(request, definition.need(Key::User)?, definition.need(Key::Password)?).await
}

async fn log_in(request: &SourceRequest<'_>, user: &str, password: &str) -> Result<Conn, SourceError> {
    let server = Server::of(request)?;
    let roots = match request.definition.get(Key::Roots) {
        Some(pem) => vec![pem.as_bytes().to_vec().into()],
        None => http_client::of_machine().iter().map(|root| root.to_vec().into()).collect(),
    };
    let tls = SslOpts::default()
        .with_disable_built_in_roots(request.definition.get(Key::Roots).is_some())
        .with_root_certs(roots);
    let options = OptsBuilder::default()
        .ip_or_hostname(server.host)
        .tcp_port(server.port)
        .user(Some(user))
        .pass(Some(password))
        .db_name((!server.database.is_empty()).then_some(server.database))
        .prefer_socket(false);
    let session = async |tls| {
        Conn::new(options.clone().ssl_opts(tls)).await.map_err(|error| match error {
            Error::Driver(mysql_async::DriverError::NoClientSslFlagFromServer) => server.no_tls().into(),
            error => words(&error),
        })
    };
    Box::pin(server.log_in(session(Some(tls)), session(None))).await
}

fn words(error: &Error) -> SourceError {
    match error {
        Error::Server(server_error) => shown(&server_error.message).into(),
        Error::Io(_) => SourceError::unavailable(shown(&error.to_string())),
        error => shown(&error.to_string()).into(),
    }
}

#[cfg(test)]
mod tests {
    /// The result of `SELECT PASSWORD('password')`.
    #[test]
    fn a_password_is_sent_as_the_hash_that_the_server_stores() {
        assert_eq!(super::hash("password"), "*2470C0C06DEE42FD1618BB99005ADCA2EC9D1E19");
    }
}
