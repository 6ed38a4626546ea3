//! Creates the cluster's root certificate, and cross-signs the root that replaces it.

use std::time::Duration;

use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use wardroom_keys::{Random, SecretBytes, hex};
use zeroize::Zeroizing;

use crate::certificate::{CertificateInfo, RootInfo, parse};
use crate::clock::Clock;
use crate::csr::RequestError;
use crate::identity::IdentityError;
use crate::issue::{base_params, date_from_ms};
use crate::key::{key_pair, new_key};

/// How long a root certificate is valid: 20 years.
pub(crate) const ROOT_LIFETIME: Duration = Duration::from_hours(20 * 365 * 24);
/// The prefix of every root certificate's common name. The first digits of the root's key id follow it.
const ROOT_NAME: &str = "wardroom-ca";
const KEY_ID_DIGITS: usize = 16;

/// The cluster's root certificate and its private key. Whoever has it can impersonate any node.
pub struct Root {
    info: RootInfo,
    certificate_pem: String,
    certificate_der: CertificateDer<'static>,
    key: SecretBytes,
}

/// Why a certificate could not be created, or a root not be used.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    #[error("minimum certificate expiry time is: 1h0m0s")]
    TooShort,
    #[error("`{0}` cannot be used in a certificate: use at most 64 letters, digits and `-`")]
    Name(String),
    #[error("the date is out of range for a certificate: check the clock of this machine")]
    Date,
    #[error("the certificate request was refused: {0}. The node must create a new request")]
    Request(#[from] RequestError),
    #[error("the root certificate cannot be used: {0}")]
    Root(#[from] IdentityError),
    #[error("the root's key does not match its certificate: restore both from the same cluster")]
    RootKey,
    #[error("the next root belongs to cluster {found}, not {expected}: create one for this cluster")]
    OtherCluster { expected: String, found: String },
    #[error("the certificate could not be created: the root is damaged, restore it from another manager")]
    Sign(#[source] rcgen::Error),
}

impl Root {
    /// Creates a root for a new cluster, or the next root of an existing one. It is valid for 20 years.
    pub fn create(cluster_id: &str, clock: &dyn Clock, random: &dyn Random) -> Result<Self, IssueError> {
        let key = new_key(random);
        let pair = load_key_pair(&key)?;
        let key_id = hex(&CertificateParams::default().key_identifier(&*pair));
        // Each root needs a different name, because a certificate refers to its issuer by name.
        let name = format!("{ROOT_NAME}-{}", &key_id[..KEY_ID_DIGITS]);
        let params = with_ca_rights(base_params(cluster_id, &name, clock.now_ms(), ROOT_LIFETIME)?);
        let certificate = params.self_signed(&*pair).map_err(IssueError::Sign)?;
        Self::from_parts(&certificate.pem(), key)
    }

    /// Loads a root from its certificate and its private key (PKCS#8 DER). Fails if they do not match.
    pub fn from_parts(certificate_pem: &str, key: SecretBytes) -> Result<Self, IssueError> {
        let certificate_der = CertificateDer::from_pem_slice(certificate_pem.as_bytes())
            .map_err(|_| IssueError::Root(IdentityError::Malformed))?;
        let info = RootInfo::from_der(&certificate_der)?;

        let certificate = parse(&certificate_der)?;
        if certificate.public_key().raw != load_key_pair(&key)?.subject_public_key_info() {
            return Err(IssueError::RootKey);
        }
        Ok(Self { info, certificate_pem: certificate_pem.to_owned(), certificate_der, key })
    }

    pub fn cluster_id(&self) -> &str {
        &self.info.cluster_id
    }

    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    pub fn certificate_der(&self) -> &[u8] {
        &self.certificate_der
    }

    /// Returns the SHA-256 of the root certificate in hex.
    pub fn fingerprint(&self) -> &str {
        &self.info.certificate.fingerprint
    }

    /// Returns the id of the root's key in hex. Every certificate that the root issues has it as its
    /// [`CertificateInfo::issuer`].
    pub fn key_id(&self) -> &str {
        &self.info.key_id
    }

    pub fn certificate_info(&self) -> &CertificateInfo {
        &self.info.certificate
    }

    /// Returns the private key as PKCS#8 DER. Encrypt it before you store it.
    pub fn key_der(&self) -> &SecretBytes {
        &self.key
    }

    /// Lets this root vouch for the root that replaces it. Returns a certificate (PEM) with the name and key of `next`,
    /// signed by this root.
    ///
    /// With that certificate in the chain, clients that trust only this root also accept certificates that `next` has
    /// issued, as long as both roots are valid.
    pub fn cross_sign(&self, next: &Self) -> Result<String, IssueError> {
        let current = &self.info;
        let successor = &next.info;
        if successor.cluster_id != current.cluster_id {
            let expected = current.cluster_id.clone();
            let found = successor.cluster_id.clone();
            return Err(IssueError::OtherCluster { expected, found });
        }

        // Replace the dates that `base_params` computes with the period in which both roots are valid.
        let mut params = with_ca_rights(base_params(&successor.cluster_id, &successor.common_name, 0, ROOT_LIFETIME)?);
        params.not_before = date_from_ms(successor.certificate.not_before_ms.max(current.certificate.not_before_ms))?;
        params.not_after = date_from_ms(successor.certificate.not_after_ms.min(current.certificate.not_after_ms))?;
        params.use_authority_key_identifier_extension = true;
        let cross_signed = self.certify(&params, &*load_key_pair(&next.key)?)?;

        // Clients match an issuer's name byte by byte, so the subject must be encoded exactly as in the next root.
        if parse(cross_signed.der())?.subject().as_raw() != parse(&next.certificate_der)?.subject().as_raw() {
            return Err(IssueError::Root(IdentityError::Subject("common name")));
        }
        Ok(cross_signed.pem())
    }

    /// Creates a certificate with the fields in `params` for the public key `key`, and signs it with this root.
    pub(crate) fn certify(
        &self,
        params: &CertificateParams,
        key: &impl PublicKeyData,
    ) -> Result<Certificate, IssueError> {
        let signing_key = load_key_pair(&self.key)?;
        let issuer = Issuer::from_ca_cert_der(&self.certificate_der, &*signing_key).map_err(IssueError::Sign)?;
        params.signed_by(key, &issuer).map_err(IssueError::Sign)
    }
}

/// Marks a certificate as a CA, so that it can issue other certificates. No limit is set on the length of chains below
/// it, because every root rotation adds a cross-signed certificate to the chain.
fn with_ca_rights(mut params: CertificateParams) -> CertificateParams {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn load_key_pair(key: &SecretBytes) -> Result<Zeroizing<KeyPair>, IssueError> {
    key_pair(key).map_err(IssueError::Sign)
}

#[cfg(test)]
#[path = "root_tests.rs"]
pub(crate) mod tests;
