//! Creates and checks certificate signing requests (PKCS#10). A node signs its request with its private key, which
//! never leaves the node. A manager takes only the public key from a request, and itself decides the node's id and
//! role.

use rcgen::{CertificateParams, DistinguishedName, DnType, SubjectPublicKeyInfo};
use rustls::pki_types::CertificateSigningRequestDer;
use rustls::pki_types::pem::PemObject;
use wardroom_keys::{Random, SecretBytes};
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::oid_registry::OID_SIG_ED25519;
use x509_parser::prelude::FromDer;

use crate::credentials::CredentialError;
use crate::key::{key_fingerprint, key_pair, new_key};

/// The longest request that is parsed. A real request has about 300 characters.
const REQUEST_CHARACTERS_MAX: usize = 4096;
/// The common name in the requests that wardroom creates. Managers ignore it.
const REQUEST_NAME: &str = "wardroom-request";

/// A key, and the certificate request that it signed.
pub struct KeyRequest {
    /// The PKCS#10 request as PEM. It is not secret.
    pub csr_pem: String,
    /// The Ed25519 private key as PKCS#8 DER. It never leaves this machine.
    pub key: SecretBytes,
    /// The SHA-256 of the key's `SubjectPublicKeyInfo`, in hex.
    pub key_fingerprint: String,
}

/// Why a certificate signing request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("it is longer than {REQUEST_CHARACTERS_MAX} characters")]
    TooLong,
    #[error("it is not a single PEM-encoded PKCS#10 request")]
    Malformed,
    #[error("its key is not an Ed25519 key")]
    Algorithm,
    #[error("it is not signed by its own key")]
    Signature,
}

impl KeyRequest {
    /// Creates a new private key, and a certificate signing request for it.
    pub fn generate(random: &dyn Random) -> Self {
        Self::with_key(new_key(random)).expect("a new key can be parsed and can sign")
    }

    /// Returns a request for an existing key. A node that joins again with the same key keeps its id.
    pub fn with_key(key: SecretBytes) -> Result<Self, CredentialError> {
        let pair = key_pair(&key).map_err(|_| CredentialError::Key)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, REQUEST_NAME);
        let request = params.serialize_request(&*pair).map_err(|_| CredentialError::Key)?;
        let csr_pem = request.pem().map_err(|_| CredentialError::Key)?;
        let key_fingerprint = key_fingerprint(&*pair);
        drop(pair); // wipes the parsed copy of the private key
        Ok(Self { csr_pem, key, key_fingerprint })
    }
}

/// Checks a request's signature, and returns the fingerprint of its public key, as in [`KeyRequest`].
pub fn request_key_fingerprint(csr_pem: &str) -> Result<String, RequestError> {
    Ok(key_fingerprint(&requested_key(csr_pem)?))
}

/// Returns the public key in a request, after checking the signature, which shows that the sender has the private key.
pub(crate) fn requested_key(csr_pem: &str) -> Result<SubjectPublicKeyInfo, RequestError> {
    if csr_pem.len() > REQUEST_CHARACTERS_MAX {
        return Err(RequestError::TooLong);
    }

    let mut blocks = CertificateSigningRequestDer::pem_slice_iter(csr_pem.as_bytes());
    let (Some(Ok(der)), None) = (blocks.next(), blocks.next()) else {
        return Err(RequestError::Malformed);
    };
    // The empty slice pattern rejects any bytes after the request.
    let Ok(([], request)) = X509CertificationRequest::from_der(&der) else {
        return Err(RequestError::Malformed);
    };

    let key = &request.certification_request_info.subject_pki;
    if request.signature_algorithm.algorithm != OID_SIG_ED25519 || key.algorithm.algorithm != OID_SIG_ED25519 {
        return Err(RequestError::Algorithm);
    }
    request.verify_signature().map_err(|_| RequestError::Signature)?;
    SubjectPublicKeyInfo::from_der(key.raw).map_err(|_| RequestError::Malformed)
}

#[cfg(test)]
#[path = "csr_tests.rs"]
mod tests;
