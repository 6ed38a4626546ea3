//! Connects a joining machine to a manager, and sends nothing before the pinned root is proven. The join token contains
//! the root's digest. In the handshake the manager sends its chain with the root, which must match the digest.

use std::sync::Arc;

use rustls::CertificateError;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client};

use crate::certificate::{certificate_pem, only, parse};
use crate::clock::Clock;
use crate::handshake_error::{HandshakeError, PeerRefusal};
use crate::identity::Role;
use crate::join_token::RootPin;
use crate::refused_nodes::RefusedNodes;
use crate::tls::{client_config, manager_name, provider, with_handshake_deadline};
use crate::trust::{PeerVerifier, Trust, check_signatures, for_tls};

/// The TLS settings of a joining machine. It trusts only the root that its token names, and has no certificate.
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

    /// Connects over `stream` to any manager of the cluster. Also returns the root that the manager proved, as PEM.
    pub async fn connect<S>(&self, stream: S) -> Result<(client::TlsStream<S>, String), HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let verifier = Arc::new(PinVerifier { pin: self.pin, provider: Arc::clone(&self.provider) });
        let config = client_config(
            &self.provider,
            &self.clock,
            verifier,
            rustls::ConfigBuilder::<rustls::ClientConfig, _>::with_no_client_auth,
        );
        let stream = with_handshake_deadline(TlsConnector::from(config).connect(manager_name(), stream)).await?;
        let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let root = self.pin.find(shown).ok_or(PeerRefusal::OtherPin(self.pin))?;
        let root_pem = certificate_pem(root);
        Ok((stream, root_pem))
    }

    /// Whether a manager of a Docker Swarm is at the other end. Most of them lack the hybrid key exchange, and end the
    /// handshake of [`Self::connect`] before they show a certificate. This connection is never used.
    pub async fn is_docker_swarm<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> bool {
        let classic = Self { provider: Arc::new(aws_lc_rs::default_provider()), ..self.clone() };
        matches!(classic.connect(stream).await, Err(HandshakeError::Refused(PeerRefusal::DockerSwarm)))
    }
}

impl RootPin {
    fn find<'a, 'b>(self, shown: &'a [CertificateDer<'b>]) -> Option<&'a CertificateDer<'b>> {
        shown.iter().find(|certificate| self.is_of(certificate))
    }
}

fn is_of_docker_manager(der: &[u8]) -> bool {
    let Ok(certificate) = parse(der) else { return false };
    only("organizational unit", certificate.subject().iter_organizational_unit()).is_ok_and(|it| it == "swarm-manager")
}

/// Verifies a manager by the pinned root only.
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
        if is_of_docker_manager(end_entity) {
            return Err(for_tls(PeerRefusal::DockerSwarm));
        }
        let pinned = self.pin.find(intermediates);
        let pinned = pinned.ok_or_else(|| for_tls(PeerRefusal::OtherPin(self.pin)))?;
        let trust = Trust::in_roots(vec![pinned.clone().into_owned()], Arc::clone(&self.provider))
            .map_err(|error| for_tls(PeerRefusal::Unusable(error)))?;
        let by_root = PeerVerifier {
            trust: Arc::new(trust),
            refused: RefusedNodes::default(),
            node_id: None,
            role: Some(Role::Manager),
        };
        let verified = by_root.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        verified.map_err(|error| match error {
            rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
                for_tls(PeerRefusal::NotUnderPin(self.pin))
            }
            other => other,
        })
    }

    check_signatures!(self, self.provider);
}

#[cfg(test)]
#[path = "join_tls_tests.rs"]
mod tests;
