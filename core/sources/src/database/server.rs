//! Reads a database's address from its source, and decides whether connections use TLS.

use std::io::ErrorKind;

use crate::http_client::{is_local, with_timeout};
use crate::{Key, Kind, SourceError, SourceRequest};

pub(super) struct Server<'a> {
    pub(super) host: &'a str,
    pub(super) port: u16,
    pub(super) database: &'a str,
    pub(super) tls: Tls,
}

/// Whether connections to a database use TLS.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Tls {
    Never,
    /// For an address of this machine: that of a local server, or of a tunnel to a server that requires TLS.
    IfPossible,
    Always,
}

impl<'a> Server<'a> {
    pub(super) fn of(request: &SourceRequest<'a>) -> Result<Self, SourceError> {
        let (usual, database) = match request.definition.kind {
            Kind::Mariadb => (3306, ""),
            _ => (5432, "postgres"),
        };
        let endpoint = request.definition.need(Key::Endpoint)?;
        let with_port = endpoint.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = with_port.unwrap_or((endpoint, usual));
        let tls = if request.definition.get(Key::Plain).is_some() {
            Tls::Never
        } else if is_local(host) && request.definition.get(Key::Roots).is_none() {
            Tls::IfPossible
        } else {
            Tls::Always
        };
        Ok(Self { host, port, database: request.definition.get(Key::Database).unwrap_or(database), tls })
    }

    /// The error for a server without TLS.
    pub(super) fn no_tls(&self) -> String {
        format!("{} does not support TLS; in a private network, add the source with --no-tls", self.host)
    }

    /// Logs in over TLS or, if the address allows it, without.
    pub(super) async fn log_in<T>(
        &self,
        secure: impl Future<Output = Result<T, SourceError>>,
        plain: impl Future<Output = Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        let session = async {
            if self.tls == Tls::Never {
                return plain.await;
            }
            match secure.await {
                // The server has judged the credentials, and may refuse a second attempt for another reason.
                Err(error) if error.kind == ErrorKind::PermissionDenied => Err(error),
                Err(error) if self.tls == Tls::IfPossible => plain.await.map_err(|plain| {
                    let adds_nothing = error == plain || error.text == self.no_tls();
                    if adds_nothing { plain } else { plain.map_text(|plain| format!("{error}; without TLS: {plain}")) }
                }),
                session => session,
            }
        };
        with_timeout(self.host, session).await
    }
}

#[cfg(test)]
mod tests {
    use zeroize::Zeroizing;

    use super::*;
    use crate::{Definition, Sources};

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
            let server = request.as_ref().map_err(Clone::clone).and_then(Server::of);
            let server = server.unwrap_or_else(|why| panic!("{why}"));
            let session = server.log_in(async { Err("TLS failed".into()) }, async { Err("refused".into()) });
            assert_eq!(session.await, Err::<(), _>(expected.into()), "{host}");
        }
    }
}
