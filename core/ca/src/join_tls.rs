//! Connects a joining machine to a manager. The machine has no root certificate yet, but its join token contains the
//! hash of one (the pin).
//!
//! No data is sent until the handshake has verified that the manager's certificate chain leads to that root.

use std::sync::Arc;

use rustls::CertificateError;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client};

use crate::certificate::{certificate_pem, parse, single_attribute};
use crate::clock::Clock;
use crate::handshake_error::{HandshakeError, PeerRefusal};
use crate::identity::Role;
use crate::join_token::RootPin;
use crate::refused_nodes::RefusedNodes;
use crate::tls::{client_config, placeholder_server_name, provider, with_handshake_deadline};
use crate::trust::{PeerVerifier, Trust, check_signatures, into_tls_error};

/// The TLS settings of a machine that is joining the cluster. It has no certificate yet, and trusts only the root
/// certificate whose hash is in its join token.
#[derive(Clone)]
pub struct JoinTls {
    pin: RootPin,
    clock: Arc<dyn Clock>,
    provider: Arc<CryptoProvider>,
}

impl JoinTls {
    pub fn new(pin: RootPin, clock: Arc<dyn Clock>) -> Self {
        Self { pin, clock, provider: Arc::new(provider()) }
    }

    /// Connects over `stream` to any manager of the cluster. Returns the TLS stream and, as PEM, the root certificate
    /// that matches the join token.
    pub async fn connect<S>(&self, stream: S) -> Result<(client::TlsStream<S>, String), HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let verifier = Arc::new(PinVerifier { pin: self.pin, provider: Arc::clone(&self.provider) });
        let config = client_config(&self.provider, &self.clock, verifier, None);
        let stream =
            with_handshake_deadline(TlsConnector::from(config).connect(placeholder_server_name(), stream)).await?;

        let (_, connection) = stream.get_ref();
        let chain = connection.peer_certificates().unwrap_or_default();
        let root = self.pin.find_in(chain).ok_or(PeerRefusal::OtherPin(self.pin))?;
        let root_pem = certificate_pem(root);
        Ok((stream, root_pem))
    }

    /// Returns whether the server at the other end of `stream` is a manager of a Docker Swarm. No data is sent over
    /// this connection.
    ///
    /// This handshake also allows classic key exchanges. Most Docker versions lack the post-quantum one that wardroom
    /// requires, so a normal handshake would fail before they send their certificate.
    pub async fn is_docker_swarm<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> bool {
        let classic = Self { provider: Arc::new(aws_lc_rs::default_provider()), ..self.clone() };
        matches!(classic.connect(stream).await, Err(HandshakeError::Refused(PeerRefusal::DockerSwarm)))
    }
}

impl RootPin {
    /// Returns the certificate in `chain` whose SHA-256 hash equals this `RootPin`.
    fn find_in<'a, 'b>(self, chain: &'a [CertificateDer<'b>]) -> Option<&'a CertificateDer<'b>> {
        chain.iter().find(|certificate| self.matches_root(certificate))
    }
}

/// Returns whether the certificate has the organizational unit that Docker gives to the managers of a Swarm.
fn is_docker_manager_certificate(der: &[u8]) -> bool {
    let Ok(certificate) = parse(der) else { return false };
    let unit = single_attribute("organizational unit", certificate.subject().iter_organizational_unit());
    unit.is_ok_and(|unit| unit == "swarm-manager")
}

/// Accepts a server only if it has a manager's certificate, and its chain leads to the root certificate whose hash is
/// in the join token.
#[derive(Debug)]
struct PinVerifier {
    pin: RootPin,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PinVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if is_docker_manager_certificate(end_entity) {
            return Err(into_tls_error(PeerRefusal::DockerSwarm));
        }

        // The server sends all of the cluster's root certificates with its chain. Trust only the one whose hash is in
        // the join token.
        let Some(pinned_root) = self.pin.find_in(intermediates) else {
            return Err(into_tls_error(PeerRefusal::OtherPin(self.pin)));
        };
        let trust = Trust::from_roots(vec![pinned_root.clone().into_owned()], Arc::clone(&self.provider))
            .map_err(|error| into_tls_error(PeerRefusal::Unusable(error)))?;
        let verifier = PeerVerifier {
            trust: Arc::new(trust),
            refused: RefusedNodes::default(),
            expected_node_id: None,
            expected_role: Some(Role::Manager),
        };

        let result = verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        // The server has sent the pinned root, but its own certificate may not come from that root.
        result.map_err(|error| match error {
            rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
                into_tls_error(PeerRefusal::NotUnderPin(self.pin))
            }
            other => other,
        })
    }

    check_signatures!(self, self.provider);
}

#[cfg(test)]
#[path = "join_tls_tests.rs"]
mod tests;
