//! Holds this node's TLS certificate and private key. They can be replaced at any time: open connections stay open, and
//! later handshakes use the new ones.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::aws_lc_rs::sign::any_eddsa_type;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use wardroom_keys::SecretBytes;

use crate::certificate::{CertificateInfo, fingerprint, parse, parse_pem_certificates};
use crate::handshake_error::PeerRefusal;
use crate::identity::{Identity, IdentityError};
use crate::trust::{Roots, Trust};

/// Why a certificate and key cannot be used for this node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    #[error("the roots cannot be used: {0}")]
    Root(#[source] IdentityError),
    #[error("this node's certificate cannot be used: {0}")]
    Certificate(#[source] IdentityError),
    #[error(
        "this node's certificate was not issued by this cluster's root: restore this cluster's files, or join again \
         with a new token"
    )]
    OtherRoot,
    #[error("the new roots belong to cluster {found}, not {expected}: the old roots stay in use")]
    RootsOfOther { expected: String, found: String },
    #[error("this node's certificate belongs to cluster {found}, not {expected}: restore this cluster's files")]
    OtherCluster { expected: String, found: String },
    #[error("the new certificate belongs to node {found}, not {expected}: request a certificate for this node")]
    OtherNode { expected: String, found: String },
    #[error("this node's key cannot be read: restore the key that was saved with the certificate")]
    Key,
    #[error("this node's key does not match its certificate: restore both from the same backup")]
    KeyMismatch,
}

/// A certificate with its key and intermediates, checked against the roots.
pub(crate) struct Credentials {
    pub(crate) identity: Identity,
    pub(crate) info: CertificateInfo,
    /// The SHA-256 of the key's `SubjectPublicKeyInfo`, in hex.
    pub(crate) key_fingerprint: String,
    pub(crate) certified: Arc<CertifiedKey>,
}

impl Credentials {
    /// Checks that the certificate belongs to this cluster, leads to a trusted root and matches `key`. An expired
    /// certificate is accepted, because the node may still need it to request a new one.
    pub(crate) fn new(trust: &Trust, certificate_pem: &str, key: &SecretBytes) -> Result<Self, CredentialError> {
        let chain = parse_pem_certificates(certificate_pem).map_err(CredentialError::Certificate)?;
        let (certificate, intermediates) = chain.split_first().expect("`parse_pem_certificates` returns at least one");
        let (_, info) = Identity::from_der(certificate).map_err(CredentialError::Certificate)?;
        // The identity has just been parsed successfully, so a foreign cluster is the only refusal to expect here.
        let identity = trust.identify_member(certificate).map_err(|refusal| match refusal {
            PeerRefusal::OtherCluster { expected, found } => CredentialError::OtherCluster { expected, found },
            _ => CredentialError::Certificate(IdentityError::Malformed),
        })?;

        // Verify the chain as of the moment when it became valid, instead of now, so that an expired certificate is
        // accepted too.
        let valid_from = unix_time(chain_valid_from_ms(&chain)?);
        trust.check_client(certificate, intermediates, valid_from).map_err(|_| CredentialError::OtherRoot)?;

        let parsed = parse(certificate).map_err(CredentialError::Certificate)?;
        let key_fingerprint = fingerprint(parsed.public_key().raw);
        Ok(Self { identity, info, key_fingerprint, certified: pair_with_key(chain, key)? })
    }

    /// Returns the certificate chain that this node sends as a server, with the cluster's root certificates appended,
    /// oldest first.
    ///
    /// A joining machine needs the roots. Its join token contains only the hash of a root, so it has to find the
    /// certificate itself in this chain.
    fn with_roots(&self, roots: &Roots) -> Arc<CertifiedKey> {
        let oldest_first = roots.certificates.iter().rev().cloned();
        let chain = self.certified.cert.iter().cloned().chain(oldest_first).collect();
        Arc::new(CertifiedKey::new(chain, Arc::clone(&self.certified.key)))
    }
}

/// Returns the earliest time at which all certificates of the chain have become valid.
fn chain_valid_from_ms(chain: &[CertificateDer<'_>]) -> Result<i64, CredentialError> {
    let mut valid_from_ms = i64::MIN;
    for certificate in chain {
        let parsed = parse(certificate).map_err(CredentialError::Certificate)?;
        valid_from_ms = valid_from_ms.max(CertificateInfo::new(&parsed, certificate).not_before_ms);
    }
    Ok(valid_from_ms)
}

/// Combines a chain with its private key for TLS. Fails unless the key matches the chain's first certificate.
fn pair_with_key(chain: Vec<CertificateDer<'static>>, key: &SecretBytes) -> Result<Arc<CertifiedKey>, CredentialError> {
    let key = any_eddsa_type(&PrivatePkcs8KeyDer::from(key.expose())).map_err(|_| CredentialError::Key)?;
    let certified = CertifiedKey::new(chain, key);
    certified.keys_match().map_err(|_| CredentialError::KeyMismatch)?;
    Ok(Arc::new(certified))
}

/// Returns whether `key` is the private key of the first certificate in the PEM text. The issuer is not checked.
pub(crate) fn key_matches_certificate(certificate_pem: &str, key: &SecretBytes) -> bool {
    parse_pem_certificates(certificate_pem).is_ok_and(|chain| pair_with_key(chain, key).is_ok())
}

/// Returns the fingerprint of the public key in the first certificate of the PEM text, or `None` if it is unreadable.
pub(crate) fn key_fingerprint(certificate_pem: &str) -> Option<String> {
    let chain = parse_pem_certificates(certificate_pem).ok()?;
    let parsed = parse(chain.first()?).ok()?;
    Some(fingerprint(parsed.public_key().raw))
}

/// Converts Unix milliseconds to the time type of rustls. Times before 1970 become 1970, when no certificate is valid
/// either.
pub(crate) fn unix_time(at_ms: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(u64::try_from(at_ms).unwrap_or(0)))
}

/// This node's current certificate and key. rustls fetches them from here for each handshake, so that a renewed
/// certificate is used at once.
pub(crate) struct CurrentCredentials {
    trust: Arc<Trust>,
    pub(crate) current: RwLock<Arc<Credentials>>,
}

impl CurrentCredentials {
    pub(crate) fn new(trust: Arc<Trust>, credentials: Credentials) -> Self {
        Self { trust, current: RwLock::new(Arc::new(credentials)) }
    }

    pub(crate) fn current(&self) -> Arc<Credentials> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the certificate and key. Fails if the new certificate is for another node id. It may have another role.
    pub(crate) fn replace(&self, new: Credentials) -> Result<(), CredentialError> {
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        if new.identity.node_id != current.identity.node_id {
            let expected = current.identity.node_id.clone();
            return Err(CredentialError::OtherNode { expected, found: new.identity.node_id });
        }
        *current = Arc::new(new);
        Ok(())
    }
}

impl fmt::Debug for CurrentCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Own({})", self.current().identity)
    }
}

impl ResolvesServerCert for CurrentCredentials {
    fn resolve(&self, _client_hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current().with_roots(&self.trust.roots()))
    }
}

impl ResolvesClientCert for CurrentCredentials {
    fn resolve(&self, _root_hints: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.current().certified))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
