//! Logs in to MariaDB, runs statements, and quotes names and strings for them.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, DriverError, Error, IoError, OptsBuilder, Row, SslOpts, Value};

use crate::database::denial_as_setup_error;
use crate::database::server::Server;
use crate::{Key, SourceError, SourceRequest, http_client, sanitize};

/// The error codes for a lack of access to the database, a wrong, missing or expired password, and a locked account.
const LOGIN_REFUSED_CODES: [u16; 5] = [1044, 1045, 1698, 1862, 4151];
/// The statement that wardroom runs at the start of its own sessions. It overrides server settings that would otherwise
/// change how statements are interpreted, and how `SHOW GRANTS` quotes names.
const SESSION_SETTINGS: &str = "SET NAMES utf8mb4, sql_mode = 'NO_AUTO_CREATE_USER', sql_quote_show_create = 1, \
     time_zone = '+00:00', autocommit = 1";

pub(super) struct Connection(Conn);

impl Connection {
    /// Logs in with the user and password from the source's definition, which is the account that manages the other
    /// accounts, and applies `SESSION_SETTINGS`.
    pub(super) async fn log_in_as_source(request: &SourceRequest<'_>) -> Result<Self, SourceError> {
        let user = request.definition.require(Key::User)?;
        let password = request.definition.require(Key::Password)?;
        let mut connection = Self::log_in(request, user, password).await.map_err(denial_as_setup_error)?;
        connection.run(SESSION_SETTINGS).await?;
        Ok(connection)
    }

    /// Logs in to the source's server. The error is `PermissionDenied` only if the server rejects these credentials.
    pub(super) async fn log_in(request: &SourceRequest<'_>, user: &str, password: &str) -> Result<Self, SourceError> {
        let server = Server::for_source(request)?;
        let tls = tls_options(request);
        let database = (!server.database.is_empty()).then_some(server.database);
        let options = OptsBuilder::default()
            .ip_or_hostname(server.host.trim_matches(['[', ']']))
            .tcp_port(server.port)
            .user(Some(user))
            .pass(Some(password))
            .db_name(database)
            .prefer_socket(false);

        let tls_login = async {
            match Conn::new(options.clone().ssl_opts(Some(tls))).await {
                Ok(connection) => Ok(Some(Self(connection))),
                // The server does not support TLS. `Server::log_in` decides whether to go on without it.
                Err(Error::Driver(DriverError::NoClientSslFlagFromServer)) => Ok(None),
                Err(error) => Err(describe_login_error(&server, &error)),
            }
        };
        let plain_login = async {
            match Conn::new(options.clone().ssl_opts(None)).await {
                Ok(connection) => Ok(Self(connection)),
                Err(error) => Err(describe_login_error(&server, &error)),
            }
        };
        Box::pin(server.log_in(tls_login, plain_login)).await
    }

    /// Ends the session now. If the connection is only dropped, the session ends some time later.
    pub(super) async fn close(self) {
        let _ = self.0.disconnect().await;
    }

    pub(super) async fn run(&mut self, statement: &str) -> Result<(), SourceError> {
        self.0.query_drop(statement).await.map_err(|error| describe_error(&error))
    }

    /// Runs a statement. Returns true if it succeeds, and false if it fails with one of the server error codes in
    /// `tolerated_codes`. Any other failure is an error.
    pub(super) async fn run_ignoring_errors(
        &mut self,
        statement: &str,
        tolerated_codes: &[u16],
    ) -> Result<bool, SourceError> {
        match self.0.query_drop(statement).await {
            Ok(()) => Ok(true),
            Err(error) if has_code(&error, tolerated_codes) => Ok(false),
            Err(error) => Err(describe_error(&error)),
        }
    }

    /// Runs a query, and returns the first `N` columns of each row as text. `NULL` becomes an empty string.
    pub(super) async fn rows<const N: usize>(&mut self, query: &str) -> Result<Vec<[String; N]>, SourceError> {
        let rows: Vec<Row> = self.0.query(query).await.map_err(|error| describe_error(&error))?;
        Ok(rows.iter().map(|row| std::array::from_fn(|index| column_text(row, index))).collect())
    }

    /// Runs a query, and returns the first column of its last row, or `None` if it has no rows.
    pub(super) async fn value(&mut self, query: &str) -> Result<Option<String>, SourceError> {
        Ok(self.rows(query).await?.pop().map(|[value]| value))
    }
}

/// Returns the TLS options for connecting to the source's server. If the source's definition has CA certificates, only
/// those are trusted. Otherwise, this machine's CAs and the ones built into the database driver are.
fn tls_options(request: &SourceRequest<'_>) -> SslOpts {
    let source_roots = request.definition.get(Key::Roots);
    let roots = match source_roots {
        Some(pem) => vec![pem.as_bytes().to_vec().into()],
        None => http_client::system_roots().iter().map(|root| root.to_vec().into()).collect(),
    };
    SslOpts::default().with_disable_built_in_roots(source_roots.is_some()).with_root_certs(roots)
}

fn column_text(row: &Row, index: usize) -> String {
    match row.as_ref(index) {
        Some(Value::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
        _ => String::new(),
    }
}

/// Quotes the name of one of wardroom's accounts for an SQL statement, as in `'app_1'@'%'`. The `%` means that the
/// account may log in from any host.
pub(super) fn quote_account(name: &str) -> String {
    format!("{}@'%'", literal(name))
}

/// Quotes a text as an SQL string.
pub(super) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

fn has_code(error: &Error, codes: &[u16]) -> bool {
    matches!(error, Error::Server(error) if codes.contains(&error.code))
}

fn describe_login_error(server: &Server<'_>, error: &Error) -> SourceError {
    if let Error::Io(IoError::Io(cause)) = error {
        SourceError::unavailable(format!("{}:{} cannot be reached: {cause}", server.host, server.port))
    } else if has_code(error, &LOGIN_REFUSED_CODES) {
        SourceError::denied(describe_error(error).text)
    } else {
        describe_error(error)
    }
}

fn describe_error(error: &Error) -> SourceError {
    match error {
        Error::Server(server_error) => sanitize(&server_error.message).into(),
        Error::Io(_) => SourceError::unavailable(sanitize(&error.to_string())),
        error => sanitize(&error.to_string()).into(),
    }
}
