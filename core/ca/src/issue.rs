//! Issues certificates to nodes and operators, either for a newly generated key or for the key in a signing request.

use std::time::Duration;

use rcgen::{
    Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, PublicKeyData, SanType,
};
use rustls::pki_types::CertificateDer;
use time::OffsetDateTime;
use wardroom_keys::{Random, SecretBytes};

use crate::certificate::{CertificateInfo, is_valid_name, parse};
use crate::csr::requested_key;
use crate::identity::Role;
use crate::key::{key_fingerprint, key_pair, new_key};
use crate::root::{IssueError, Root};
use crate::serial;

/// How long before the time of issue a certificate becomes valid. Without this margin, a node whose clock is behind
/// would refuse a new certificate.
pub const BACKDATE: Duration = Duration::from_secs(3600);
/// The default lifetime of a node's certificate: 90 days.
pub const NODE_LIFETIME: Duration = Duration::from_hours(90 * 24);
const LIFETIME_MIN: Duration = Duration::from_secs(3600);

/// The content of a certificate to issue.
#[derive(Clone, Copy, Debug)]
pub struct IssueRequest<'a> {
    /// The id of the node or operator that gets the certificate.
    pub node_id: &'a str,
    pub role: Role,
    /// How long the certificate is valid after `now_ms`, at least one hour. It never outlasts the root.
    pub lifetime: Duration,
    pub now_ms: i64,
}

/// A new certificate and its key.
pub struct Issued {
    pub certificate_pem: String,
    certificate_der: CertificateDer<'static>,
    /// The Ed25519 private key as PKCS#8 DER.
    pub key: SecretBytes,
}

impl Issued {
    pub fn certificate_der(&self) -> &[u8] {
        &self.certificate_der
    }
}

/// A certificate that was issued for a signing request. Unlike `Issued`, it comes without a private key, because that
/// never leaves the node.
#[derive(Clone, Debug)]
pub struct Signed {
    /// The new certificate, followed by the cross-signed root certificates that let peers verify it if they trust only
    /// an older root.
    pub certificate_pem: String,
    pub info: CertificateInfo,
    /// The SHA-256 of the key's `SubjectPublicKeyInfo`, in hex.
    pub key_fingerprint: String,
}

impl Root {
    /// Creates a key and a certificate for it. Unlike [`Root::sign`], it records no Raft index in the serial number.
    pub fn issue(&self, request: &IssueRequest<'_>, random: &dyn Random) -> Result<Issued, IssueError> {
        let key = new_key(random);
        let certificate = {
            let key_pair = key_pair(&key).map_err(IssueError::Sign)?;
            self.sign_leaf(request, &*key_pair, serial::NO_STATE_INDEX)?
        };
        Ok(Issued { certificate_pem: certificate.pem(), certificate_der: certificate.der().clone(), key })
    }

    /// Issues a certificate for the key in a request (PKCS#10, PEM). Ignores the rest of the request.
    ///
    /// `intermediates_pem` is appended to the new certificate. It contains the certificates from [`Root::cross_sign`],
    /// newest first, and may be empty.
    ///
    /// `state_index` is stored in the certificate's serial number. It is the Raft index at which the caller looked up
    /// the holder's role, or 0 if the role does not come from the replicated state.
    pub fn sign(
        &self,
        csr_pem: &str,
        request: &IssueRequest<'_>,
        intermediates_pem: &str,
        state_index: u64,
    ) -> Result<Signed, IssueError> {
        let key = requested_key(csr_pem)?;
        let certificate = self.sign_leaf(request, &key, state_index)?;
        Ok(Signed {
            certificate_pem: certificate.pem() + intermediates_pem,
            info: CertificateInfo::new(&parse(certificate.der())?, certificate.der()),
            key_fingerprint: key_fingerprint(&key),
        })
    }

    /// Creates and signs the certificate of a node or operator for the public key `key`. Its serial number records
    /// `state_index`, the Raft index at which the holder's role was looked up.
    fn sign_leaf(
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

    /// Builds the fields of a node's or operator's certificate. Only a node's certificate may be used by a server.
    fn leaf_params(&self, request: &IssueRequest<'_>) -> Result<CertificateParams, IssueError> {
        let mut params = base_params(self.cluster_id(), request.node_id, request.now_ms, request.lifetime)?;
        let root_expiry = date_from_ms(self.certificate_info().not_after_ms)?;
        params.not_after = params.not_after.min(root_expiry);
        params.distinguished_name.push(DnType::OrganizationalUnitName, request.role.organizational_unit());

        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if request.role.is_node() {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.use_authority_key_identifier_extension = true;

        // The alternative names are the node id and the role instead of real host names, because peers verify a node by
        // its id, wherever it runs.
        params.subject_alt_names = vec![dns_name(request.node_id), dns_name(request.role.organizational_unit())];
        Ok(params)
    }
}

/// Converts a name that is known to be ASCII to a subject alternative name.
fn dns_name(name: &str) -> SanType {
    SanType::DnsName(name.try_into().expect("`base_params` has checked the node id"))
}

/// Builds the fields that every certificate of a cluster has: the cluster id as organization, `name` as common name,
/// and the validity period.
pub(crate) fn base_params(
    cluster_id: &str,
    name: &str,
    now_ms: i64,
    lifetime: Duration,
) -> Result<CertificateParams, IssueError> {
    for name in [cluster_id, name] {
        if !is_valid_name(name) {
            return Err(IssueError::Name(name.escape_debug().to_string()));
        }
    }

    let mut params = CertificateParams::default();
    let now = date_from_ms(now_ms)?;
    params.not_before = now.checked_sub(to_time_duration(BACKDATE)?).ok_or(IssueError::Date)?;
    params.not_after = now.checked_add(to_time_duration(lifetime)?).ok_or(IssueError::Date)?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, cluster_id);
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

/// Converts Unix milliseconds to a date, rounded down to the second.
pub(crate) fn date_from_ms(at_ms: i64) -> Result<OffsetDateTime, IssueError> {
    OffsetDateTime::from_unix_timestamp(at_ms.div_euclid(1000)).map_err(|_| IssueError::Date)
}

fn to_time_duration(duration: Duration) -> Result<time::Duration, IssueError> {
    duration.try_into().map_err(|_| IssueError::Date)
}
