//! Holds this node's certificate and key, which can be replaced while connections stay open. New ones are used from the
//! next handshake on.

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

use crate::certificate::{CertificateInfo, certificates_in, facts, fingerprint, parse};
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
    pub(crate) facts: CertificateInfo,
    /// SHA-256 of the key's `SubjectPublicKeyInfo`, hex.
    pub(crate) key_fingerprint: String,
    pub(crate) certified: Arc<CertifiedKey>,
}

impl Credentials {
    /// Accepts an expired certificate, because the node may still need it to request a new one.
    pub(crate) fn new(trust: &Trust, certificate_pem: &str, key: &SecretBytes) -> Result<Self, CredentialError> {
        let chain = certificates_in(certificate_pem).map_err(CredentialError::Certificate)?;
        let (certificate, intermediates) = chain.split_first().expect("`certificates_in` returns at least one");
        let (_, facts) = Identity::from_der(certificate).map_err(CredentialError::Certificate)?;
        let identity = trust.member(certificate).map_err(|refusal| match refusal {
            PeerRefusal::OtherCluster { expected, found } => CredentialError::OtherCluster { expected, found },
            _ => CredentialError::Certificate(IdentityError::Malformed),
        })?;
        trust
            .check_client(certificate, intermediates, unix_time(begins_ms(&chain)?))
            .map_err(|_| CredentialError::OtherRoot)?;
        let read = parse(certificate).map_err(CredentialError::Certificate)?;
        let key_fingerprint = fingerprint(read.public_key().raw);
        Ok(Self { identity, facts, key_fingerprint, certified: certify(chain, key)? })
    }

    /// The certificates that a server sends. The roots are included, newest last, so that a joining machine finds the
    /// one that its token names.
    fn with_roots(&self, roots: &Roots) -> Arc<CertifiedKey> {
        let roots = roots.certificates.iter().rev().cloned();
        let chain = self.certified.cert.iter().cloned().chain(roots).collect();
        Arc::new(CertifiedKey::new(chain, Arc::clone(&self.certified.key)))
    }
}

/// The first moment at which all certificates of the chain are valid.
fn begins_ms(chain: &[CertificateDer<'_>]) -> Result<i64, CredentialError> {
    let mut begins_ms = i64::MIN;
    for certificate in chain {
        let read = parse(certificate).map_err(CredentialError::Certificate)?;
        begins_ms = begins_ms.max(facts(&read, certificate).not_before_ms);
    }
    Ok(begins_ms)
}

fn certify(chain: Vec<CertificateDer<'static>>, key: &SecretBytes) -> Result<Arc<CertifiedKey>, CredentialError> {
    let key = any_eddsa_type(&PrivatePkcs8KeyDer::from(key.expose())).map_err(|_| CredentialError::Key)?;
    let certified = CertifiedKey::new(chain, key);
    certified.keys_match().map_err(|_| CredentialError::KeyMismatch)?;
    Ok(Arc::new(certified))
}

/// Whether the certificate is for this key. Does not check its issuer.
pub(crate) fn belong_together(certificate_pem: &str, key: &SecretBytes) -> bool {
    certificates_in(certificate_pem).is_ok_and(|chain| certify(chain, key).is_ok())
}

/// The fingerprint of the public key in a certificate; `None` if the text has no certificate.
pub(crate) fn key_fingerprint(certificate_pem: &str) -> Option<String> {
    let chain = certificates_in(certificate_pem).ok()?;
    let read = parse(chain.first()?).ok()?;
    Some(fingerprint(read.public_key().raw))
}

/// Times before 1970 become 1970, when no certificate is valid either.
pub(crate) fn unix_time(at_ms: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(u64::try_from(at_ms).unwrap_or(0)))
}

/// The current credentials, which TLS asks for at each handshake.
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

    /// Replaces the credentials. The node must be the same, but its role may have changed.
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
