//! Issues certificates to nodes and operators, for a new key or for a signing request. From a request it takes only the
//! key.

use std::time::Duration;

use rcgen::{
    Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, PublicKeyData, SanType,
};
use rustls::pki_types::CertificateDer;
use time::OffsetDateTime;
use wardroom_keys::{Random, SecretBytes};

use crate::certificate::{CertificateInfo, facts, is_name, parse};
use crate::csr::requested_key;
use crate::identity::Role;
use crate::key::{key_fingerprint, key_pair, new_key};
use crate::root::{IssueError, Root};
use crate::serial;

/// How far certificates are backdated, because nodes' clocks differ.
pub const BACKDATE: Duration = Duration::from_secs(3600);
/// The default lifetime of a node's certificate: 90 days.
pub const NODE_LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);
const LIFETIME_MIN: Duration = Duration::from_secs(3600);

/// The content of a certificate to issue.
#[derive(Clone, Copy, Debug)]
pub struct IssueRequest<'a> {
    /// The node's id, or the operator's.
    pub node_id: &'a str,
    pub role: Role,
    /// The lifetime from now on, at least one hour. The certificate ends with the root at the latest.
    pub lifetime: Duration,
    pub now_ms: i64,
}

/// A new certificate and its key.
pub struct Issued {
    pub certificate_pem: String,
    certificate_der: CertificateDer<'static>,
    /// PKCS#8 DER, Ed25519.
    pub key: SecretBytes,
}

impl Issued {
    pub fn certificate_der(&self) -> &[u8] {
        &self.certificate_der
    }
}

/// A new certificate for a key that stays on its node.
#[derive(Clone, Debug)]
pub struct Signed {
    /// The certificate, then the intermediates that lead from its root to older ones.
    pub certificate_pem: String,
    pub facts: CertificateInfo,
    /// SHA-256 of the `SubjectPublicKeyInfo`'s DER, hex.
    pub key_fingerprint: String,
}

impl Root {
    /// Creates a key and a certificate for it.
    pub fn issue(&self, request: &IssueRequest<'_>, random: &dyn Random) -> Result<Issued, IssueError> {
        let key = new_key(random);
        let certificate = self.leaf(request, &*key_pair(&key).map_err(IssueError::Sign)?, 0)?;
        Ok(Issued { certificate_pem: certificate.pem(), certificate_der: certificate.der().clone(), key })
    }

    /// Issues a certificate for the key in a request (PKCS#10, PEM). Ignores the rest of the request.
    ///
    /// `intermediates_pem` has the certificates from [`Root::cross_sign`], from this root down to the oldest one. May
    /// be empty. `state_index` is the index of the replicated state from which the caller took the role, 0 outside of
    /// it.
    pub fn sign(
        &self,
        csr_pem: &str,
        request: &IssueRequest<'_>,
        intermediates_pem: &str,
        state_index: u64,
    ) -> Result<Signed, IssueError> {
        let key = requested_key(csr_pem)?;
        let certificate = self.leaf(request, &key, state_index)?;
        Ok(Signed {
            certificate_pem: certificate.pem() + intermediates_pem,
            facts: facts(&parse(certificate.der())?, certificate.der()),
            key_fingerprint: key_fingerprint(&key),
        })
    }

    fn leaf(
        &self,
        request: &IssueRequest<'_>,
        key: &impl PublicKeyData,
        state_index: u64,
    ) -> Result<Certificate, IssueError> {
        if request.lifetime < LIFETIME_MIN {
            return Err(IssueError::TooShort);
        }
        let mut params = self.leaf_params(request)?;
        params.serial_number = Some(serial::new(request, key, state_index));
        self.certify(&params, key)
    }

    fn leaf_params(&self, request: &IssueRequest<'_>) -> Result<CertificateParams, IssueError> {
        let mut params = params(self.cluster_id(), request.node_id, request.now_ms, request.lifetime)?;
        params.not_after = params.not_after.min(date(self.facts().not_after_ms)?);
        params.distinguished_name.push(DnType::OrganizationalUnitName, request.role.unit());
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if request.role.is_node() {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.use_authority_key_identifier_extension = true;
        // There are no host names, because nodes identify each other by node id.
        let name = |name: &str| SanType::DnsName(name.try_into().expect("`params` has checked the node id"));
        params.subject_alt_names = [request.node_id, request.role.unit()].map(name).into();
        Ok(params)
    }
}

/// The fields that all certificates of a cluster have: organization and validity.
pub(crate) fn params(
    cluster_id: &str,
    name: &str,
    now_ms: i64,
    lifetime: Duration,
) -> Result<CertificateParams, IssueError> {
    for name in [cluster_id, name] {
        if !is_name(name) {
            return Err(IssueError::Name(name.escape_debug().to_string()));
        }
    }
    let mut params = CertificateParams::default();
    let now = date(now_ms)?;
    params.not_before = now.checked_sub(signed(BACKDATE)?).ok_or(IssueError::Date)?;
    params.not_after = now.checked_add(signed(lifetime)?).ok_or(IssueError::Date)?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, cluster_id);
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

pub(crate) fn date(at_ms: i64) -> Result<OffsetDateTime, IssueError> {
    OffsetDateTime::from_unix_timestamp(at_ms.div_euclid(1000)).map_err(|_| IssueError::Date)
}

fn signed(duration: Duration) -> Result<time::Duration, IssueError> {
    duration.try_into().map_err(|_| IssueError::Date)
}
