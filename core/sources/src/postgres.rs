//! Gives PostgreSQL accounts new passwords, and closes accounts that are no longer used. Sends only the SCRAM hash, so
//! that the server's logs never contain a password.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::database_accounts::{Server, accounts, cannot_log_in, missing_role};
use crate::{Key, SourceError, SourceRequest, http_client};

/// PostgreSQL's `SSLRequest` message.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
/// The comment that marks accounts that wardroom has created.
const REMARK: &str = "kept by wardroom";

/// A connection, which is closed when this is dropped, even during a request.
struct Session {
    client: Client,
    _task: JoinSet<Result<(), tokio_postgres::Error>>,
}

pub(crate) async fn check(request: &SourceRequest<'_>, role: Option<&str>) -> Result<(), SourceError> {
    let session = own(request).await?;
    let Some(role) = role else { return Ok(()) };
    remark(&session, role).await?.ok_or_else(|| missing_role(role))?;
    check_rights(request, &session, role).await
}

/// Checks that the source's user may create or change both accounts of the role. The error has the statements that
/// allow it.
async fn check_rights(request: &SourceRequest<'_>, session: &Session, role: &str) -> Result<(), SourceError> {
    let user = crate::shown(request.definition.need(Key::User)?);
    let mut missing = Vec::new();
    let may_create = "SELECT 1 FROM pg_catalog.pg_roles WHERE rolname = current_user AND (rolsuper OR rolcreaterole)";
    if first(session, may_create).await?.is_none() {
        missing.push(format!("ALTER ROLE \"{user}\" CREATEROLE"));
    }
    // An account that exists is changed. A new one is made a member of the role.
    let mut needed = Vec::new();
    for account in accounts(role) {
        needed.push(if remark(session, &account).await?.is_some() { account } else { role.to_owned() });
    }
    let query = format!(
        "SELECT string_agg(quote_ident(rolname), ', ' ORDER BY rolname) FROM pg_catalog.pg_roles \
         WHERE rolname IN ('{}') AND current_setting('server_version_num')::int >= 160000 \
         AND NOT pg_has_role(oid, 'MEMBER WITH ADMIN OPTION')",
        needed.join("', '")
    );
    if let Some(roles) = first(session, &query).await? {
        missing.push(format!("GRANT {roles} TO \"{user}\" WITH ADMIN OPTION"));
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!("{user} may not manage the accounts of {role}; as a superuser, run: {}", missing.join("; ")).into())
}

/// Changes an account of the role. If the server refuses that, the error names the rights that are missing.
async fn execute(request: &SourceRequest<'_>, session: &Session, role: &str, change: &str) -> Result<(), SourceError> {
    let Err(error) = session.client.batch_execute(change).await else { return Ok(()) };
    if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) {
        check_rights(request, session, role).await?;
    }
    Err(words(&error))
}

pub(crate) async fn open(
    request: &SourceRequest<'_>,
    role: &str,
    account: &str,
    password: &str,
) -> Result<(), SourceError> {
    let session = own(request).await?;
    remark(&session, role).await?.ok_or_else(|| missing_role(role))?;
    let verifier = postgres_protocol::password::scram_sha_256(password.as_bytes());
    let change = match remark(&session, account).await? {
        None => format!(
            "CREATE ROLE \"{account}\" LOGIN IN ROLE \"{role}\" PASSWORD '{verifier}'; \
             ALTER ROLE \"{account}\" SET role TO '{role}'; COMMENT ON ROLE \"{account}\" IS '{REMARK}'"
        ),
        Some(remark) if remark == REMARK => format!("ALTER ROLE \"{account}\" LOGIN PASSWORD '{verifier}'"),
        Some(_) => {
            return Err(format!("role {account} already exists, but does not belong to {role}; rename it").into());
        }
    };
    execute(request, &session, role, &change).await?;
    let tried = log_in(request, account, password.as_bytes()).await;
    tried.map(drop).map_err(|error| cannot_log_in(account, error))
}

pub(crate) async fn close(request: &SourceRequest<'_>, role: &str, account: &str) -> Result<(), SourceError> {
    let session = own(request).await?;
    if remark(&session, account).await?.as_deref() != Some(REMARK) {
        // The account does not exist yet, or wardroom has not created it.
        return Ok(());
    }
    execute(request, &session, role, &format!("ALTER ROLE \"{account}\" NOLOGIN")).await
}

/// The first of these accounts that wardroom has created and that can log in.
pub(crate) async fn first_open(
    request: &SourceRequest<'_>,
    accounts: &[String],
) -> Result<Option<String>, SourceError> {
    let session = own(request).await?;
    let query = format!(
        "SELECT rolname FROM pg_catalog.pg_roles WHERE rolname IN ('{}') AND rolcanlogin \
         AND shobj_description(oid, 'pg_authid') = '{REMARK}' ORDER BY rolname",
        accounts.join("', '")
    );
    first(&session, &query).await
}

/// The comment of a role, or `None` if the role does not exist.
async fn remark(session: &Session, role: &str) -> Result<Option<String>, SourceError> {
    let query = format!(
        "SELECT coalesce(shobj_description(oid, 'pg_authid'), '') FROM pg_catalog.pg_roles WHERE rolname = '{role}'"
    );
    first(session, &query).await
}

/// The first column of the first row.
async fn first(session: &Session, query: &str) -> Result<Option<String>, SourceError> {
    let rows = session.client.simple_query(query).await.map_err(|error| words(&error))?;
    Ok(rows.iter().find_map(|row| match row {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    }))
}

async fn own(request: &SourceRequest<'_>) -> Result<Session, SourceError> {
    let user = request.definition.need(Key::User)?;
    let password = request.definition.need(Key::Password)?;
    log_in(request, user, password.as_bytes()).await
}

async fn log_in(request: &SourceRequest<'_>, user: &str, password: &[u8]) -> Result<Session, SourceError> {
    let server = Server::of(request)?;
    let mut config = Config::new();
    config
        .user(user)
        .password(password)
        .dbname(server.database)
        .application_name("wardroom")
        // TLS is handled below.
        .ssl_mode(SslMode::Disable);
    let secure = async {
        let mut stream = http_client::connect(server.host, server.port).await?;
        let broken = |error: std::io::Error| {
            SourceError::unavailable(format!("the connection to {} was lost: {error}", server.host))
        };
        stream.write_all(&TLS_REQUEST).await.map_err(broken)?;
        if stream.read_u8().await.map_err(broken)? != b'S' {
            return Err(server.no_tls().into());
        }
        begin(&config, request.web.secure(server.host, stream).await?).await
    };
    let plain = async { begin(&config, http_client::connect(server.host, server.port).await?).await };
    Box::pin(server.log_in(secure, plain)).await
}

async fn begin(
    config: &Config,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<Session, SourceError> {
    let (client, connection) = config.connect_raw(stream, NoTls).await.map_err(|error| words(&error))?;
    let mut task = JoinSet::new();
    task.spawn(connection);
    Ok(Session { client, _task: task })
}

fn words(error: &tokio_postgres::Error) -> SourceError {
    match error.as_db_error() {
        Some(server_error) => crate::shown(server_error.message()).into(),
        None => error.to_string().into(),
    }
}
