//! Sets up TLS 1.3 between nodes, with certificates of this cluster and a hybrid key exchange. Session tickets and
//! early data are off. A server always has a certificate, and a client without one has no identity. The crypto provider
//! is set explicitly, so that a process-wide default cannot weaken it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{ClientConfig, Resumption};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, ServerConfig};
use rustls::time_provider::TimeProvider;
use rustls::{CommonState, version};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
use wardroom_keys::SecretBytes;

use crate::certificate::CertificateInfo;
use crate::clock::Clock;
use crate::credentials::{CredentialError, Credentials, CurrentCredentials, unix_time};
use crate::handshake_error::{HandshakeError, PeerRefusal};
use crate::identity::{Identity, Role};
use crate::refused_nodes::RefusedNodes;
use crate::trust::{PeerVerifier, Trust};

/// How long either end waits for a handshake to finish.
pub const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(5);

/// The ALPN name of HTTP/2, which gRPC requires.
const ALPN: &[u8] = b"h2";

/// The verified identity and certificate of a peer.
pub type Peer = (Identity, CertificateInfo);

/// Which node a client expects at the other end of a connection. In either case it must be a manager, because only
/// managers accept connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExpectPeer {
    /// The node with this id.
    Node(String),
    AnyManager,
}

/// The TLS settings of a node or an operator's client: its certificate, the trusted roots and the refused nodes. Clones
/// share them.
#[derive(Clone)]
pub struct NodeTls {
    shared: Arc<Inner>,
}

struct Inner {
    trust: Arc<Trust>,
    credentials: Arc<CurrentCredentials>,
    clock: Arc<dyn Clock>,
    provider: Arc<CryptoProvider>,
    refused: RefusedNodes,
    /// The server configuration, which accepts clients with a certificate of this cluster, or without any certificate.
    server: Arc<ServerConfig>,
}

impl NodeTls {
    /// Creates the TLS settings from a node's or operator's files. An expired certificate is accepted here, and is
    /// renewed or refused later.
    ///
    /// `roots_pem` has the cluster's roots, newest first. `certificate_pem` has the certificate, followed by the
    /// intermediates that lead to older roots. `key` is the private key as PKCS#8 DER.
    pub fn new(
        roots_pem: &str,
        certificate_pem: &str,
        key: &SecretBytes,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, CredentialError> {
        let provider = Arc::new(provider());
        let trust = Arc::new(Trust::new(roots_pem, Arc::clone(&provider)).map_err(CredentialError::Root)?);
        let credentials = Credentials::new(&trust, certificate_pem, key)?;
        let credentials = Arc::new(CurrentCredentials::new(Arc::clone(&trust), credentials));
        let server = server_config(&provider, &clock, &trust, &credentials);
        let refused = RefusedNodes::default();
        Ok(Self { shared: Arc::new(Inner { trust, credentials, clock, provider, refused, server }) })
    }

    /// Returns the identity in this node's certificate.
    pub fn identity(&self) -> Identity {
        self.shared.credentials.current().identity.clone()
    }

    /// Returns the fingerprint, dates and issuer of this node's certificate.
    pub fn certificate_info(&self) -> CertificateInfo {
        self.shared.credentials.current().info.clone()
    }

    /// Returns the fingerprint of this node's public key, in the same form as in [`crate::KeyRequest`].
    pub fn key_fingerprint(&self) -> String {
        self.shared.credentials.current().key_fingerprint.clone()
    }

    /// Returns the key id of the newest trusted root in hex. A certificate from an older root should be renewed.
    pub fn root_key_id(&self) -> String {
        self.shared.trust.roots().key_id.clone()
    }

    /// Returns the trusted roots as PEM, newest first.
    pub fn roots_pem(&self) -> String {
        self.shared.trust.roots().pem()
    }

    /// Replaces the trusted roots, which must be listed newest first. The change applies from the next handshake on,
    /// and open connections stay open. Fails without a change if a root belongs to another cluster.
    pub fn set_trusted_roots(&self, roots_pem: &str) -> Result<(), CredentialError> {
        self.shared.trust.replace(roots_pem)
    }

    /// Returns the set of removed nodes. This node refuses to connect to any of them.
    ///
    /// The handshake of an incoming connection does not check this set. The server checks it for each request instead,
    /// so that it can tell a removed node why it is refused.
    pub fn refused(&self) -> &RefusedNodes {
        &self.shared.refused
    }

    /// Uses this certificate and its intermediates from the next handshake on. Open connections stay open. Fails
    /// without a change if the certificate belongs to another node or cluster.
    pub fn reload(&self, certificate_pem: &str, key: &SecretBytes) -> Result<(), CredentialError> {
        let credentials = Credentials::new(&self.shared.trust, certificate_pem, key)?;
        self.shared.credentials.replace(credentials)
    }

    /// Builds a client configuration that accepts only the `expected` manager as its server.
    pub fn client_config(&self, expected: ExpectPeer) -> Arc<ClientConfig> {
        let expected_node_id = match expected {
            ExpectPeer::Node(id) => Some(id),
            ExpectPeer::AnyManager => None,
        };
        let verifier = PeerVerifier {
            trust: Arc::clone(&self.shared.trust),
            refused: self.shared.refused.clone(),
            expected_node_id,
            expected_role: Some(Role::Manager),
        };
        client_config(
            &self.shared.provider,
            &self.shared.clock,
            Arc::new(verifier),
            Some(Arc::clone(&self.shared.credentials)),
        )
    }

    /// Performs the handshake of an accepted connection, and returns the stream and the verified peer. The peer is
    /// `None` for a client without a certificate, which may only ask to join.
    pub async fn accept<S>(&self, stream: S) -> Result<(server::TlsStream<S>, Option<Peer>), HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let handshake = TlsAcceptor::from(Arc::clone(&self.shared.server)).accept(stream);
        let stream = with_handshake_deadline(handshake).await?;
        let (_, connection) = stream.get_ref();
        let peer = verified_peer(connection)?;
        Ok((stream, peer))
    }

    /// Connects over `stream` to the `expected` peer.
    ///
    /// In TLS 1.3, the client finishes its handshake before the server has checked the client's certificate. If the
    /// server refuses it, this call succeeds and the first read fails. [`HandshakeError::from`] explains that error.
    pub async fn connect<S>(&self, stream: S, expected: ExpectPeer) -> Result<client::TlsStream<S>, HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        if self.shared.credentials.current().info.not_after_ms < self.shared.clock.now_ms() {
            return Err(HandshakeError::OwnExpired);
        }
        let connector = TlsConnector::from(self.client_config(expected));
        with_handshake_deadline(connector.connect(placeholder_server_name(), stream)).await
    }
}

impl fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeTls({})", self.identity())
    }
}

/// Returns a placeholder for the server name that rustls requires. It is not sent, and no certificate is checked
/// against it.
pub(crate) fn placeholder_server_name() -> ServerName<'static> {
    ServerName::try_from(Role::Manager.organizational_unit()).expect("the role's name is a DNS name")
}

/// Returns the peer of a finished handshake, or `None` if it has sent no certificate.
fn verified_peer(connection: &CommonState) -> Result<Option<Peer>, PeerRefusal> {
    let Some([certificate, ..]) = connection.peer_certificates() else {
        return Ok(None);
    };
    let (identity, certificate_info) = Identity::from_der(certificate).map_err(PeerRefusal::Unusable)?;
    Ok(Some((identity, certificate_info)))
}

/// Waits for a handshake, but no longer than [`HANDSHAKE_DEADLINE`].
pub(crate) async fn with_handshake_deadline<T>(
    handshake: impl Future<Output = std::io::Result<T>>,
) -> Result<T, HandshakeError> {
    match tokio::time::timeout(HANDSHAKE_DEADLINE, handshake).await {
        Ok(result) => Ok(result?),
        Err(_elapsed) => Err(HandshakeError::Timeout),
    }
}

/// Returns a crypto provider whose only key exchange is X25519MLKEM768. That is a post-quantum hybrid, so that a future
/// quantum computer cannot decrypt traffic that is recorded today.
pub(crate) fn provider() -> CryptoProvider {
    CryptoProvider { kx_groups: vec![aws_lc_rs::kx_group::X25519MLKEM768], ..aws_lc_rs::default_provider() }
}

/// Builds a TLS 1.3 server configuration that accepts any certificate of the cluster, and clients without one.
fn server_config(
    provider: &Arc<CryptoProvider>,
    clock: &Arc<dyn Clock>,
    trust: &Arc<Trust>,
    credentials: &Arc<CurrentCredentials>,
) -> Arc<ServerConfig> {
    // Use an empty set of refused nodes, so that even a removed node can finish the handshake. Its first request is
    // then refused with an explanation, which a failed handshake could not give.
    let verifier = PeerVerifier {
        trust: Arc::clone(trust),
        refused: RefusedNodes::default(),
        expected_node_id: None,
        expected_role: None,
    };
    let time = Arc::new(ClockTime(Arc::clone(clock)));
    let mut config = ServerConfig::builder_with_details(Arc::clone(provider), time)
        .with_protocol_versions(&[&version::TLS13])
        .expect("the provider has TLS 1.3 suites and a key exchange")
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(Arc::<CurrentCredentials>::clone(credentials));

    config.alpn_protocols = vec![ALPN.to_vec()];
    // Turn off session resumption and early data, so that every connection goes through a full handshake.
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Arc::new(config)
}

/// Builds a TLS 1.3 client configuration that checks the server with `verifier`. Without `credentials`, the client
/// sends no certificate.
pub(crate) fn client_config(
    provider: &Arc<CryptoProvider>,
    clock: &Arc<dyn Clock>,
    verifier: Arc<dyn ServerCertVerifier>,
    credentials: Option<Arc<CurrentCredentials>>,
) -> Arc<ClientConfig> {
    let time = Arc::new(ClockTime(Arc::clone(clock)));
    let builder = ClientConfig::builder_with_details(Arc::clone(provider), time)
        .with_protocol_versions(&[&version::TLS13])
        .expect("the provider has TLS 1.3 suites and a key exchange")
        .dangerous() // rustls requires this call for any custom verifier
        .with_custom_certificate_verifier(verifier);

    let mut config = match credentials {
        Some(credentials) => builder.with_client_cert_resolver(credentials),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    config.enable_early_data = false;
    Arc::new(config)
}

/// Lets rustls read the time from a [`Clock`].
struct ClockTime(Arc<dyn Clock>);

impl TimeProvider for ClockTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(unix_time(self.0.now_ms()))
    }
}

impl fmt::Debug for ClockTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClockTime")
    }
}

#[cfg(test)]
#[path = "rotation_tests.rs"]
mod rotation_tests;
#[cfg(test)]
#[path = "strangers_tests.rs"]
mod strangers_tests;
#[cfg(test)]
#[path = "tls_tests.rs"]
mod tests;
