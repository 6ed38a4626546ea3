//! Reads a database's address from its source, and decides whether connections use TLS.

use std::io::ErrorKind;

use crate::http_client::{is_local, with_timeout};
use crate::{Definition, Key, Kind, SourceError, SourceRequest, SslMode};

/// The kind of the error with which a login without a password ends if the server asks for one.
pub(super) const PASSWORD_REQUIRED: ErrorKind = ErrorKind::InvalidInput;

pub(super) struct Server<'a> {
    pub(super) host: &'a str,
    pub(super) port: u16,
    pub(super) database: &'a str,
    pub(super) tls: Tls,
    pub(super) client_sslmode: Option<SslMode>,
}

/// Whether connections to a database use TLS.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Tls {
    Never,
    /// Try TLS first, and fall back to a plain connection. This is used only for a local address. Such an address may
    /// be a local server without TLS, but also a tunnel to a remote server that requires TLS.
    IfPossible,
    Always,
}

impl<'a> Server<'a> {
    pub(super) fn for_source(request: &SourceRequest<'a>) -> Result<Self, SourceError> {
        Self::of(request.definition)
    }

    pub(super) fn of(definition: &'a Definition) -> Result<Self, SourceError> {
        // A MariaDB session needs no database, whereas a PostgreSQL session always connects to one.
        let (default_port, default_database) = match definition.kind {
            Kind::Mariadb => (3306, ""),
            _ => (5432, "postgres"),
        };
        let endpoint = definition.require(Key::Endpoint)?;
        let (host, port) = split_port(endpoint).unwrap_or((endpoint, default_port));
        let database = definition.get(Key::Database).unwrap_or(default_database);

        // An operator who has specified CAs expects TLS, even at a local address.
        let tls = if definition.get(Key::Plain).is_some() {
            Tls::Never
        } else if is_local(host) && definition.get(Key::Roots).is_none() {
            Tls::IfPossible
        } else {
            Tls::Always
        };
        Ok(Self { host, port, database, tls, client_sslmode: definition.client_sslmode })
    }

    /// Logs in with a timeout, using TLS or not as `self.tls` says.
    ///
    /// The caller passes one future for each kind of login, and only the needed ones are awaited. `tls_login` must
    /// return `None` if the server does not support TLS.
    pub(super) async fn log_in<T>(
        &self,
        tls_login: impl Future<Output = Result<Option<T>, SourceError>>,
        plain_login: impl Future<Output = Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        let login = async {
            match self.tls {
                Tls::Never => plain_login.await,
                Tls::IfPossible => log_in_preferring_tls(tls_login, plain_login).await,
                Tls::Always => tls_login.await?.ok_or_else(|| self.no_tls_error()),
            }
        };
        with_timeout(self.host, login).await
    }

    fn no_tls_error(&self) -> SourceError {
        format!("{} does not support TLS; in a private network, add the source with --no-tls", self.host).into()
    }
}

/// Splits `HOST:PORT`. Returns `None` if the address does not end with a valid port.
fn split_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

/// Tries to log in with TLS, and then without it. If the attempts fail for different reasons, the error has both.
async fn log_in_preferring_tls<T>(
    tls_login: impl Future<Output = Result<Option<T>, SourceError>>,
    plain_login: impl Future<Output = Result<T, SourceError>>,
) -> Result<T, SourceError> {
    let tls_error = match tls_login.await {
        Ok(Some(session)) => return Ok(session),
        // The server does not support TLS.
        Ok(None) => return plain_login.await,
        // The server has rejected the credentials, so do not retry without TLS. That could fail for another reason, and
        // hide the real one.
        Err(error) if error.kind == ErrorKind::PermissionDenied => return Err(error),
        Err(error) => error,
    };
    match plain_login.await {
        // The server asks for a password with TLS, and does not admit the user without TLS either.
        Err(_) if tls_error.kind == PASSWORD_REQUIRED => Err(tls_error),
        Err(plain_error) if plain_error != tls_error => {
            Err(plain_error.map_text(|plain_text| format!("{tls_error}; without TLS: {plain_text}")))
        }
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use zeroize::Zeroizing;

    use super::*;
    use crate::Sources;

    #[tokio::test]
    async fn only_an_address_of_this_machine_without_a_ca_may_lack_tls() {
        let address = |host: &str, with: &[Key]| {
            let mut definition = Definition::new(Kind::Postgres);
            definition.set(Key::Endpoint, Zeroizing::new(host.to_owned()));
            for key in with {
                definition.set(*key, Zeroizing::default());
            }
            definition
        };
        for (host, with, expected) in [
            ("127.0.0.1:15432", &[][..], "TLS failed; without TLS: refused"),
            ("127.0.0.1:15432", &[Key::Roots], "TLS failed"),
            ("127.example.org", &[], "TLS failed"),
            ("db.example.org", &[], "TLS failed"),
            ("db.example.org", &[Key::Plain], "refused"),
        ] {
            let definition = address(host, with);
            let sources = Sources::default();
            let request = sources.request(&definition);
            let server = request.as_ref().map_err(Clone::clone).and_then(Server::for_source);
            let server = server.unwrap_or_else(|why| panic!("{why}"));
            let session = server.log_in(async { Err("TLS failed".into()) }, async { Err("refused".into()) });
            assert_eq!(session.await, Err::<(), _>(expected.into()), "{host}");
        }
    }

    #[tokio::test]
    async fn a_request_for_a_password_counts_unless_a_login_without_tls_succeeds() {
        let asked = SourceError { kind: PASSWORD_REQUIRED, text: "asked".to_owned() };
        for (plain_result, expected) in [(Err(SourceError::from("refused")), Err(asked.clone())), (Ok(()), Ok(()))] {
            let result = log_in_preferring_tls(async { Err(asked.clone()) }, async { plain_result }).await;
            assert_eq!(result, expected);
        }
    }
}
