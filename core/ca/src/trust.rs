//! Verifies peers' certificates against the cluster's roots, the expected identity and the refused nodes. Host names
//! are not checked, because a node is identified by its certificate, wherever it runs.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, OtherError, RootCertStore};

use crate::certificate::{RootInfo, certificate_pem, parse_pem_certificates};
use crate::credentials::CredentialError;
use crate::handshake_error::PeerRefusal;
use crate::identity::{Identity, IdentityError, Role};
use crate::refused_nodes::RefusedNodes;

/// The root certificates that this node trusts.
///
/// Normally there is one, but there are several while a new root replaces an old one. The set can be replaced at any
/// time, which affects later handshakes.
#[derive(Debug)]
pub(crate) struct Trust {
    pub(crate) cluster_id: String,
    pub(crate) provider: Arc<CryptoProvider>,
    roots: RwLock<Arc<Roots>>,
}

/// A set of trusted roots, newest first.
#[derive(Debug)]
pub(crate) struct Roots {
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    /// The key id of the newest root.
    pub(crate) key_id: String,
    cluster_id: String,
    anchors: Arc<RootCertStore>,
    client_verifier: Arc<dyn ClientCertVerifier>,
}

impl Roots {
    /// Parses the roots, which must be listed newest first and belong to one cluster.
    fn new(certificates: Vec<CertificateDer<'static>>, provider: &Arc<CryptoProvider>) -> Result<Self, IdentityError> {
        let infos: Vec<RootInfo> =
            certificates.iter().map(|root| RootInfo::from_der(root)).collect::<Result<_, _>>()?;
        let mut infos = infos.into_iter();
        let newest = infos.next().ok_or(IdentityError::Malformed)?;
        if infos.any(|older| older.cluster_id != newest.cluster_id) {
            return Err(IdentityError::Mixed);
        }

        let mut anchors = RootCertStore::empty();
        for root in &certificates {
            anchors.add(root.clone()).map_err(|_| IdentityError::Malformed)?;
        }
        let anchors = Arc::new(anchors);
        let client_verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&anchors), Arc::clone(provider))
            .build()
            .map_err(|_| IdentityError::Malformed)?;
        Ok(Self { certificates, key_id: newest.key_id, cluster_id: newest.cluster_id, anchors, client_verifier })
    }

    /// Encodes the roots as PEM, newest first.
    pub(crate) fn pem(&self) -> String {
        self.certificates.iter().map(|root| certificate_pem(root)).collect()
    }
}

impl Trust {
    pub(crate) fn new(roots_pem: &str, provider: Arc<CryptoProvider>) -> Result<Self, IdentityError> {
        Self::from_roots(parse_pem_certificates(roots_pem)?, provider)
    }

    /// Trusts the given roots, which must be listed newest first.
    pub(crate) fn from_roots(
        roots: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, IdentityError> {
        let roots = Roots::new(roots, &provider)?;
        Ok(Self { cluster_id: roots.cluster_id.clone(), provider, roots: RwLock::new(Arc::new(roots)) })
    }

    /// Returns the roots that are currently trusted.
    pub(crate) fn roots(&self) -> Arc<Roots> {
        Arc::clone(&self.roots.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Trusts only these roots from now on. They must belong to the same cluster.
    pub(crate) fn replace(&self, roots_pem: &str) -> Result<(), CredentialError> {
        let certificates = parse_pem_certificates(roots_pem).map_err(CredentialError::Root)?;
        let roots = Roots::new(certificates, &self.provider).map_err(CredentialError::Root)?;
        if roots.cluster_id != self.cluster_id {
            return Err(CredentialError::RootsOfOther { expected: self.cluster_id.clone(), found: roots.cluster_id });
        }
        *self.roots.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(roots);
        Ok(())
    }

    /// Checks that a server's certificate leads to a root and is valid at `at`.
    fn check_server(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        at: UnixTime,
    ) -> Result<(), rustls::Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots().anchors, intermediates, at, algorithms)
    }

    /// Checks that a client's certificate leads to a root and is valid at `at`. Every node and operator can be a
    /// client, so this works for all of their certificates.
    pub(crate) fn check_client(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        at: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let roots = self.roots();
        roots.client_verifier.verify_client_cert(certificate, intermediates, at)
    }

    /// Reads the identity in a certificate, and checks that it belongs to this cluster. The chain is not verified.
    pub(crate) fn identify_member(&self, certificate: &[u8]) -> Result<Identity, PeerRefusal> {
        let (identity, _) = Identity::from_der(certificate).map_err(PeerRefusal::Unusable)?;
        if identity.cluster_id != self.cluster_id {
            let expected = self.cluster_id.clone();
            return Err(PeerRefusal::OtherCluster { expected, found: identity.cluster_id });
        }
        Ok(identity)
    }
}

/// Implements the methods with which a rustls verifier checks that the peer has the private key of its certificate.
/// They are the same for servers and for clients.
macro_rules! check_signatures {
    ($self:ident, $provider:expr) => {
        fn verify_tls12_signature(
            &$self,
            message: &[u8],
            certificate: &rustls::pki_types::CertificateDer<'_>,
            signed: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            let algorithms = &$provider.signature_verification_algorithms;
            rustls::crypto::verify_tls12_signature(message, certificate, signed, algorithms)
        }

        fn verify_tls13_signature(
            &$self,
            message: &[u8],
            certificate: &rustls::pki_types::CertificateDer<'_>,
            signed: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            let algorithms = &$provider.signature_verification_algorithms;
            rustls::crypto::verify_tls13_signature(message, certificate, signed, algorithms)
        }

        fn supported_verify_schemes(&$self) -> Vec<rustls::SignatureScheme> {
            $provider.signature_verification_algorithms.supported_schemes()
        }
    };
}
pub(crate) use check_signatures;

/// Verifies a peer's certificate during a TLS handshake. Each outgoing connection has its own verifier, which knows the
/// expected peer. All incoming connections share one.
#[derive(Debug)]
pub(crate) struct PeerVerifier {
    pub(crate) trust: Arc<Trust>,
    pub(crate) refused: RefusedNodes,
    /// The node id that the peer must have, or `None` to accept any node.
    pub(crate) expected_node_id: Option<String>,
    /// The role that the peer must have, or `None` to accept any role.
    pub(crate) expected_role: Option<Role>,
}

impl PeerVerifier {
    /// Checks the identity in a certificate whose chain is already verified.
    fn check_identity(&self, certificate: &[u8]) -> Result<(), PeerRefusal> {
        let identity = self.trust.identify_member(certificate)?;
        if self.refused.contains(&identity.node_id) {
            return Err(PeerRefusal::Removed(identity.node_id));
        }
        if let Some(role) = self.expected_role
            && role != identity.role
        {
            return Err(PeerRefusal::OtherRole { expected: role.organizational_unit(), node_id: identity.node_id });
        }
        if let Some(expected) = &self.expected_node_id
            && *expected != identity.node_id
        {
            return Err(PeerRefusal::OtherNode { expected: expected.clone(), found: identity.node_id });
        }
        Ok(())
    }
}

/// Wraps a refusal in a rustls error, from which `handshake_error.rs` extracts it again after the handshake has failed.
pub(crate) fn into_tls_error(refusal: PeerRefusal) -> rustls::Error {
    CertificateError::Other(OtherError(Arc::new(refusal))).into()
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        // The server name is only a placeholder. A peer is identified by the node id and the role in its certificate.
        self.trust.check_server(end_entity, intermediates, now)?;
        self.check_identity(end_entity).map_err(into_tls_error)?;
        Ok(ServerCertVerified::assertion())
    }

    check_signatures!(self, self.trust.provider);
}

impl ClientCertVerifier for PeerVerifier {
    /// Returns `false`, because a machine that is joining the cluster has no certificate yet. The API services decide
    /// what a client without a certificate may do.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    /// Tells clients nothing about which CAs this server accepts. A root's name would reveal to strangers which cluster
    /// this is, and clients do not need the hint, because each has only one certificate.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.trust.check_client(end_entity, intermediates, now)?;
        self.check_identity(end_entity).map_err(into_tls_error)?;
        Ok(verified)
    }

    check_signatures!(self, self.trust.provider);
}
