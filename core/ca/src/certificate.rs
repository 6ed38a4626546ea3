//! Reads a certificate's fingerprint, dates and issuer without verifying it. `trust.rs` decides whether to trust it.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use wardroom_keys::hex;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate, X509Extension};

use crate::identity::IdentityError;
use crate::serial;

/// The maximum length of a name in a certificate's subject (RFC 5280, ub-common-name).
const NAME_CHARACTERS_MAX: usize = 64;
/// The maximum number of certificates in one PEM text. A cluster's real chains and lists of roots are shorter.
const CERTIFICATES_MAX: usize = 32;

/// A certificate's data, except for the identity of its holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The SHA-256 of the certificate's DER encoding, in hex.
    pub fingerprint: String,
    pub not_before_ms: i64,
    pub not_after_ms: i64,
    /// The key id of the root that issued the certificate, in hex; see [`crate::Root::key_id`]. For a root, this is its
    /// own key id. It is empty if the certificate does not identify its issuer's key.
    pub issuer: String,
    /// The Raft index at which the issuing manager looked up the holder's role, or 0 if the certificate does not record
    /// it.
    pub state_index: u64,
}

impl CertificateInfo {
    /// Collects the information from `certificate`, which was parsed from `der`.
    pub(crate) fn new(certificate: &X509Certificate<'_>, der: &[u8]) -> Self {
        let validity = certificate.validity();
        Self {
            fingerprint: fingerprint(der),
            not_before_ms: validity.not_before.timestamp().saturating_mul(1000),
            not_after_ms: validity.not_after.timestamp().saturating_mul(1000),
            issuer: issuer_key_id(certificate).unwrap_or_default(),
            state_index: serial::state_index(certificate.raw_serial()),
        }
    }

    pub fn is_valid_at(&self, now_ms: i64) -> bool {
        (self.not_before_ms..self.not_after_ms).contains(&now_ms)
    }
}

/// The content of a root certificate.
#[derive(Clone)]
pub(crate) struct RootInfo {
    pub(crate) cluster_id: String,
    pub(crate) common_name: String,
    pub(crate) key_id: String,
    pub(crate) certificate: CertificateInfo,
}

impl RootInfo {
    /// Parses a root certificate. Fails unless the certificate is a CA and is its own issuer. The input may be
    /// untrusted.
    pub(crate) fn from_der(der: &[u8]) -> Result<Self, IdentityError> {
        let certificate = parse(der)?;
        let subject = certificate.subject();
        if !certificate.is_ca() || !is_self_issued(&certificate) {
            return Err(IdentityError::NoRoot);
        }
        Ok(Self {
            cluster_id: single_attribute("organization", subject.iter_organization())?,
            common_name: single_attribute("common name", subject.iter_common_name())?,
            key_id: subject_key_id(&certificate).ok_or(IdentityError::NoRoot)?,
            certificate: CertificateInfo::new(&certificate, der),
        })
    }
}

/// Returns the key id of the first root certificate in the PEM text, in hex. Each certificate that this root has issued
/// has the same id in [`CertificateInfo::issuer`].
pub fn root_key_id(root_pem: &str) -> Result<String, IdentityError> {
    let der = CertificateDer::from_pem_slice(root_pem.as_bytes()).map_err(|_| IdentityError::Malformed)?;
    Ok(RootInfo::from_der(&der)?.key_id)
}

/// Returns the SHA-256 of `der` in hex.
pub fn fingerprint(der: &[u8]) -> String {
    hex(&Sha256::digest(der))
}

/// Decodes all certificates in a PEM text, in order, and ignores other text between them. Fails if there is none, if
/// there are too many, or if one is damaged.
pub(crate) fn parse_pem_certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .take(CERTIFICATES_MAX + 1)
        .collect::<Result<_, _>>()
        .map_err(|_| IdentityError::Malformed)?;
    if certificates.is_empty() || certificates.len() > CERTIFICATES_MAX {
        return Err(IdentityError::Malformed);
    }
    Ok(certificates)
}

/// Returns a certificate as PEM.
pub(crate) fn certificate_pem(der: &[u8]) -> String {
    let text = wardroom_keys::pem::encode("CERTIFICATE", der);
    String::from_utf8_lossy(text.expose()).into_owned()
}

/// Parses a DER certificate. Fails if any bytes follow it.
pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, IdentityError> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        Ok(_) | Err(_) => Err(IdentityError::Malformed),
    }
}

/// Returns the value of an attribute in a certificate's subject, given all its occurrences as `values`. `attribute` is
/// the attribute's name for the error.
///
/// Fails unless there is exactly one value and that is a valid name. With several, parsers could disagree on which
/// one counts.
pub(crate) fn single_attribute<'a>(
    attribute: &'static str,
    mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>,
) -> Result<String, IdentityError> {
    let (Some(value), None) = (values.next(), values.next()) else {
        return Err(IdentityError::Subject(attribute));
    };
    match value.as_str() {
        Ok(name) if is_valid_name(name) => Ok(name.to_owned()),
        _ => Err(IdentityError::Subject(attribute)),
    }
}

/// Returns whether `name` may be used in a certificate's subject. Only letters, digits and `-` are allowed, because
/// these names appear on terminals, in file names and in audit records.
pub(crate) fn is_valid_name(name: &str) -> bool {
    let has_valid_length = (1..=NAME_CHARACTERS_MAX).contains(&name.len());
    has_valid_length && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// Returns the id of the key that signed the certificate, in hex.
fn issuer_key_id(certificate: &X509Certificate<'_>) -> Option<String> {
    for extension in extensions(certificate) {
        if let ParsedExtension::AuthorityKeyIdentifier(authority) = extension
            && let Some(key_id) = &authority.key_identifier
        {
            return Some(hex(key_id.0));
        }
    }
    // A root signs itself, and may leave out its issuer's key id.
    if is_self_issued(certificate) { subject_key_id(certificate) } else { None }
}

fn is_self_issued(certificate: &X509Certificate<'_>) -> bool {
    certificate.subject().as_raw() == certificate.issuer().as_raw()
}

/// Returns the id of the certificate's own key, in hex.
fn subject_key_id(certificate: &X509Certificate<'_>) -> Option<String> {
    extensions(certificate).find_map(|extension| match extension {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(hex(id.0)),
        _ => None,
    })
}

fn extensions<'a>(certificate: &'a X509Certificate<'a>) -> impl Iterator<Item = &'a ParsedExtension<'a>> {
    certificate.extensions().iter().map(X509Extension::parsed_extension)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::identity::Role;
    use crate::root::tests::{issue, next_root, root};

    #[test]
    fn names_have_only_plain_characters() {
        assert!(is_valid_name("a1-B") && is_valid_name(&"a".repeat(64)));
        for name in ["", "a b", "a/b", "é", "\u{1b}[2J", &"a".repeat(65)] {
            assert!(!is_valid_name(name), "{name:?}");
        }
    }

    #[test]
    fn fingerprints_are_sha_256() {
        assert_eq!(fingerprint(b""), "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    }

    #[test]
    fn the_issuer_of_a_root_is_its_own_key() {
        let root = root("c1");
        assert_eq!(root_key_id(root.certificate_pem()).unwrap(), root.key_id());
        assert_eq!(root.certificate_info().issuer, root.key_id());
        assert_eq!(root.key_id().len(), 40);
    }

    #[test]
    fn certificates_survive_conversion_to_pem_and_back() {
        let root = root("c1");
        let text = certificate_pem(root.certificate_der());
        assert_eq!(text.replace('\r', ""), root.certificate_pem().replace('\r', ""));
        let two = parse_pem_certificates(&format!("{text}# between\n{text}")).unwrap();
        assert!(two.len() == 2 && two.iter().all(|der| der.as_ref() == root.certificate_der()));
    }

    #[test]
    fn a_text_without_certificates_or_with_too_many_is_refused() {
        let text = root("c1").certificate_pem().to_owned();
        let broken = text.replacen("MII", "M*I", 1);
        assert_ne!(broken, text);
        for bad in ["", "no certificate", &broken, &format!("{text}{broken}"), &text.repeat(33)] {
            assert_eq!(parse_pem_certificates(bad).err(), Some(IdentityError::Malformed));
        }
        assert_eq!(parse_pem_certificates(&text.repeat(32)).map(|certificates| certificates.len()), Ok(32));
    }

    #[test]
    fn only_a_root_is_parsed_as_a_root() {
        let leaf = issue(&root("c1"), "n1", Role::Manager, 0);
        let crossed = root("c1").cross_sign(&next_root("c1", 1)).unwrap();
        for no_root in [leaf.certificate_pem, crossed] {
            assert_eq!(root_key_id(&no_root), Err(IdentityError::NoRoot));
        }
        assert_eq!(root_key_id("no certificate"), Err(IdentityError::Malformed));
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_or_refused(text in ".{0,200}") {
            let _ = parse_pem_certificates(&text);
            let _ = root_key_id(&text);
        }
    }
}
