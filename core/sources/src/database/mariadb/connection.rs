//! Logs in to MariaDB, runs statements, and quotes their parts.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, OptsBuilder, Row, SslOpts, Value};

use crate::database::as_setup_error;
use crate::database::server::Server;
use crate::{Key, SourceError, SourceRequest, http_client, sanitize};

/// The codes for a wrong password, a missing one, an expired one, and a locked account.
const LOGIN_REFUSED: [u16; 4] = [1045, 1698, 1862, 4151];
/// Statements are written and grants are read in one dialect, whatever the server's default is.
const SESSION_SETTINGS: &str = "SET NAMES utf8mb4, sql_mode = 'NO_AUTO_CREATE_USER', sql_quote_show_create = 1, \
     time_zone = '+00:00', autocommit = 1";

pub(super) struct Connection(Conn);

impl Connection {
    /// Logs in with the source's account.
    pub(super) async fn log_in_as_source(request: &SourceRequest<'_>) -> Result<Self, SourceError> {
        let user = request.definition.need(Key::User)?;
        let password = request.definition.need(Key::Password)?;
        let mut connection = Self::log_in(request, user, password).await.map_err(as_setup_error)?;
        connection.run(SESSION_SETTINGS).await?;
        Ok(connection)
    }

    /// The error is `PermissionDenied` only if the server refuses these credentials.
    pub(super) async fn log_in(request: &SourceRequest<'_>, user: &str, password: &str) -> Result<Self, SourceError> {
        let server = Server::of(request)?;
        let roots = match request.definition.get(Key::Roots) {
            Some(pem) => vec![pem.as_bytes().to_vec().into()],
            None => http_client::system_roots().iter().map(|root| root.to_vec().into()).collect(),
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
        let session = async |tls| match Conn::new(options.clone().ssl_opts(tls)).await {
            Ok(connection) => Ok(Self(connection)),
            Err(Error::Driver(mysql_async::DriverError::NoClientSslFlagFromServer)) => Err(server.no_tls().into()),
            Err(error) if has_code(&error, &LOGIN_REFUSED) => Err(SourceError::denied(describe_error(&error).text)),
            Err(Error::Io(mysql_async::IoError::Io(error))) => {
                Err(SourceError::unavailable(format!("{}:{} cannot be reached: {error}", server.host, server.port)))
            }
            Err(error) => Err(describe_error(&error)),
        };
        Box::pin(server.log_in(session(Some(tls)), session(None))).await
    }

    /// Ends the session now. One that is only dropped ends later.
    pub(super) async fn close(self) {
        let _ = self.0.disconnect().await;
    }

    pub(super) async fn run(&mut self, statement: &str) -> Result<(), SourceError> {
        self.run_unless(statement, &[]).await.map(drop)
    }

    /// Returns `false` if the server refuses the statement with one of these codes.
    pub(super) async fn run_unless(&mut self, statement: &str, codes: &[u16]) -> Result<bool, SourceError> {
        match self.0.query_drop(statement).await {
            Ok(()) => Ok(true),
            Err(error) if has_code(&error, codes) => Ok(false),
            Err(error) => Err(describe_error(&error)),
        }
    }

    /// The first `N` columns of each row as text, which is empty for `NULL`.
    pub(super) async fn rows<const N: usize>(&mut self, query: &str) -> Result<Vec<[String; N]>, SourceError> {
        let rows: Vec<Row> = self.0.query(query).await.map_err(|error| describe_error(&error))?;
        let text = |row: &Row, at| match row.as_ref(at) {
            Some(Value::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
            _ => String::new(),
        };
        Ok(rows.iter().map(|row| std::array::from_fn(|at| text(row, at))).collect())
    }

    /// The first column of a row, if there is one.
    pub(super) async fn value(&mut self, query: &str) -> Result<Option<String>, SourceError> {
        Ok(self.rows(query).await?.pop().map(|[value]| value))
    }
}

/// The full name of an account that may log in from any host.
pub(super) fn from_any_host(account: &str) -> String {
    format!("{}@'%'", literal(account))
}

pub(super) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

fn has_code(error: &Error, codes: &[u16]) -> bool {
    matches!(error, Error::Server(error) if codes.contains(&error.code))
}

fn describe_error(error: &Error) -> SourceError {
    match error {
        Error::Server(server_error) => sanitize(&server_error.message).into(),
        Error::Io(_) => SourceError::unavailable(sanitize(&error.to_string())),
        error => sanitize(&error.to_string()).into(),
    }
}
