//! Logs in to PostgreSQL, runs statements, and quotes their parts.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::database::as_setup_error;
use crate::database::server::Server;
use crate::{Key, SourceError, SourceRequest, http_client, sanitize};

/// PostgreSQL's `SSLRequest` message.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
/// The role often owns the database, and so can change its defaults, and create functions that hide the catalog's.
const SESSION_SETTINGS: &str = "SET search_path = pg_catalog, pg_temp; SET default_transaction_read_only = off; \
     SET default_transaction_isolation = 'read committed'; SET statement_timeout = '15s'; SET lock_timeout = '2s'; \
     SELECT set_config('role', 'none', false) FROM pg_roles \
     WHERE rolname = current_user AND NOT (rolsuper OR rolcreaterole)";

/// A connection, which is closed when this is dropped, even during a request.
pub(super) struct Connection {
    pub(super) client: Client,
    _task: JoinSet<Result<(), tokio_postgres::Error>>,
}

impl Connection {
    /// Logs in with the source's account.
    pub(super) async fn log_in_as_source(request: &SourceRequest<'_>) -> Result<Self, SourceError> {
        let user = request.definition.need(Key::User)?;
        let password = request.definition.need(Key::Password)?;
        let connection = Self::log_in(request, user, Some(password)).await.map_err(as_setup_error)?;
        connection.run(SESSION_SETTINGS).await?;
        Ok(connection)
    }

    /// The error is `PermissionDenied` only if the server refuses these credentials.
    pub(super) async fn log_in(
        request: &SourceRequest<'_>,
        user: &str,
        password: Option<&str>,
    ) -> Result<Self, SourceError> {
        let server = Server::of(request)?;
        let mut config = Config::new();
        // TLS is handled below.
        config.user(user).dbname(server.database).application_name("wardroom").ssl_mode(SslMode::Disable);
        if let Some(password) = password {
            config.password(password);
        }
        let secure = async {
            let mut stream = http_client::connect(server.host, server.port).await?;
            let broken = |error: std::io::Error| {
                SourceError::unavailable(format!("the connection to {} was lost: {error}", server.host))
            };
            stream.write_all(&TLS_REQUEST).await.map_err(broken)?;
            if stream.read_u8().await.map_err(broken)? != b'S' {
                return Err(server.no_tls().into());
            }
            Self::begin(&config, request.http.secure(server.host, stream).await?).await
        };
        let plain = async { Self::begin(&config, http_client::connect(server.host, server.port).await?).await };
        Box::pin(server.log_in(secure, plain)).await
    }

    async fn begin(
        config: &Config,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Self, SourceError> {
        let (client, connection) =
            config.connect_raw(stream, NoTls).await.map_err(|error| credentials_error(&error))?;
        let mut task = JoinSet::new();
        task.spawn(connection);
        Ok(Self { client, _task: task })
    }

    pub(super) async fn run(&self, statements: &str) -> Result<(), SourceError> {
        self.client.batch_execute(statements).await.map_err(|error| describe_error(&error))
    }

    /// The first `N` columns of each row as text, which is empty for `NULL`.
    pub(super) async fn rows<const N: usize>(&self, query: &str) -> Result<Vec<[String; N]>, SourceError> {
        let mut rows = Vec::new();
        for message in self.client.simple_query(query).await.map_err(|error| describe_error(&error))? {
            if let SimpleQueryMessage::Row(row) = message {
                rows.push(std::array::from_fn(|at| row.try_get(at).ok().flatten().unwrap_or_default().to_owned()));
            }
        }
        Ok(rows)
    }

    /// The first column of each row.
    pub(super) async fn column(&self, query: &str) -> Result<Vec<String>, SourceError> {
        Ok(self.rows(query).await?.into_iter().map(|[value]| value).collect())
    }

    /// Whether a condition is true.
    pub(super) async fn is_true(&self, condition: &str) -> Result<bool, SourceError> {
        Ok(!self.column(&format!("SELECT 1 WHERE {condition}")).await?.is_empty())
    }
}

pub(super) fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Means the same with either value of `standard_conforming_strings`.
pub(super) fn literal(text: &str) -> String {
    let quoted = text.replace('\'', "''");
    if text.contains('\\') { format!("E'{}'", quoted.replace('\\', "\\\\")) } else { format!("'{quoted}'") }
}

fn credentials_error(error: &tokio_postgres::Error) -> SourceError {
    // A role that is missing or disabled has the same code as a client that `pg_hba.conf` does not admit.
    let is_refused = error.as_db_error().is_some_and(|error| {
        *error.code() == SqlState::INVALID_PASSWORD
            || *error.code() == SqlState::INVALID_AUTHORIZATION_SPECIFICATION
                && error.routine() == Some("InitializeSessionUserId")
    });
    if is_refused { SourceError::denied(describe_error(error).text) } else { describe_error(error) }
}

pub(super) fn describe_error(error: &tokio_postgres::Error) -> SourceError {
    match error.as_db_error() {
        Some(server_error) => sanitize(server_error.message()).into(),
        None => error.to_string().into(),
    }
}
