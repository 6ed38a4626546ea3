//! Reads a certificate's fingerprint, dates and issuer, and verifies nothing. `trust.rs` decides whether to trust it.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use wardroom_keys::hex;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate, X509Extension};

use crate::identity::IdentityError;
use crate::serial;

/// Longest name in a subject (RFC 5280, ub-common-name).
const NAME_CHARACTERS_MAX: usize = 64;
/// The most certificates in one text. Chains and bundles of a cluster have fewer, so longer texts are refused early.
const CERTIFICATES_MAX: usize = 32;

/// A certificate's data, except for the identity of its holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// SHA-256 of the DER, hex.
    pub fingerprint: String,
    pub not_before_ms: i64,
    pub not_after_ms: i64,
    /// The key id of the root that issued the certificate, hex, the same as [`crate::Root::key_id`]. For a root, its
    /// own key id. Empty if the certificate has none.
    pub issuer: String,
    /// When the issuer read its holder's role, as an index of the replicated state. 0 if the certificate has none.
    pub state_index: u64,
}

impl CertificateInfo {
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
    pub(crate) facts: CertificateInfo,
}

impl RootInfo {
    /// Parses a root certificate and reads its cluster id. Accepts arbitrary bytes and returns an error for anything
    /// else. A certificate that may not issue others, or that another issuer signed, is refused, because it is not a
    /// root.
    pub(crate) fn from_der(der: &[u8]) -> Result<Self, IdentityError> {
        let certificate = parse(der)?;
        let subject = certificate.subject();
        if !certificate.is_ca() || !is_self_issued(&certificate) {
            return Err(IdentityError::NoRoot);
        }
        Ok(Self {
            cluster_id: only("organization", subject.iter_organization())?,
            common_name: only("common name", subject.iter_common_name())?,
            key_id: own_key_id(&certificate).ok_or(IdentityError::NoRoot)?,
            facts: facts(&certificate, der),
        })
    }
}

/// The key id of the first root in the text, hex. Certificates that it issued contain it as
/// [`CertificateInfo::issuer`].
pub fn key_id_of(root_pem: &str) -> Result<String, IdentityError> {
    let der = CertificateDer::from_pem_slice(root_pem.as_bytes()).map_err(|_| IdentityError::Malformed)?;
    Ok(RootInfo::from_der(&der)?.key_id)
}

/// SHA-256 of a certificate's DER, hex.
pub fn fingerprint(der: &[u8]) -> String {
    hex(&Sha256::digest(der))
}

/// All certificates of a text in their order, at least one. Ignores the text between them.
pub(crate) fn certificates_in(pem: &str) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).take(CERTIFICATES_MAX + 1).collect();
    match found {
        Ok(found) if !found.is_empty() && found.len() <= CERTIFICATES_MAX => Ok(found),
        _ => Err(IdentityError::Malformed),
    }
}

/// Returns a certificate as PEM.
pub(crate) fn certificate_pem(der: &[u8]) -> String {
    let text = wardroom_keys::pem::encode("CERTIFICATE", der);
    String::from_utf8_lossy(text.expose()).into_owned()
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, IdentityError> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        Ok(_) | Err(_) => Err(IdentityError::Malformed),
    }
}

/// The only attribute of its kind. Two would be refused, because parsers could disagree on which one counts.
pub(crate) fn only<'a>(
    what: &'static str,
    mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>,
) -> Result<String, IdentityError> {
    match (values.next().map(AttributeTypeAndValue::as_str), values.next()) {
        (Some(Ok(name)), None) if is_name(name) => Ok(name.to_owned()),
        _ => Err(IdentityError::Subject(what)),
    }
}

/// Restricts names in subjects to plain characters, because they appear on terminals, in file names and in audit
/// records.
pub(crate) fn is_name(name: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    !name.is_empty() && name.len() <= NAME_CHARACTERS_MAX && name.bytes().all(plain)
}

pub(crate) fn facts(certificate: &X509Certificate<'_>, der: &[u8]) -> CertificateInfo {
    let validity = certificate.validity();
    CertificateInfo {
        fingerprint: fingerprint(der),
        not_before_ms: validity.not_before.timestamp().saturating_mul(1000),
        not_after_ms: validity.not_after.timestamp().saturating_mul(1000),
        issuer: issuer_key_id(certificate).unwrap_or_default(),
        state_index: serial::state_index(certificate.raw_serial()),
    }
}

fn issuer_key_id(certificate: &X509Certificate<'_>) -> Option<String> {
    let named = extensions(certificate).find_map(|extension| match extension {
        ParsedExtension::AuthorityKeyIdentifier(found) => found.key_identifier.as_ref().map(|id| hex(id.0)),
        _ => None,
    });
    // A root signs itself, and may leave out its issuer's key id.
    named.or_else(|| is_self_issued(certificate).then(|| own_key_id(certificate)).flatten())
}

fn is_self_issued(certificate: &X509Certificate<'_>) -> bool {
    certificate.subject().as_raw() == certificate.issuer().as_raw()
}

fn own_key_id(certificate: &X509Certificate<'_>) -> Option<String> {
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
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use proptest::prelude::*;

    use super::*;
    use crate::identity::Role;
    use crate::root::tests::{issue, next_root, root};

    #[test]
    fn names_have_only_plain_characters() {
        assert!(is_name("a1-B") && is_name(&"a".repeat(64)));
        for name in ["", "a b", "a/b", "é", "\u{1b}[2J", &"a".repeat(65)] {
            assert!(!is_name(name), "{name:?}");
        }
    }

    #[test]
    fn fingerprints_are_sha_256() {
        assert_eq!(fingerprint(b""), "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    }

    #[test]
    fn the_issuer_of_a_root_is_its_own_key() {
        let root = root("c1");
        assert_eq!(key_id_of(root.certificate_pem()).unwrap(), root.key_id());
        assert_eq!(root.facts().issuer, root.key_id());
        assert_eq!(root.key_id().len(), 40);
    }

    #[test]
    fn certificates_survive_conversion_to_pem_and_back() {
        let root = root("c1");
        let text = certificate_pem(root.certificate_der());
        assert_eq!(text.replace('\r', ""), root.certificate_pem().replace('\r', ""));
        let two = certificates_in(&format!("{text}# between\n{text}")).unwrap();
        assert!(two.len() == 2 && two.iter().all(|der| der.as_ref() == root.certificate_der()));
    }

    #[test]
    fn a_text_without_certificates_or_with_too_many_is_refused() {
        let text = root("c1").certificate_pem().to_owned();
        let broken = text.replacen("MII", "M*I", 1);
        assert_ne!(broken, text);
        for bad in ["", "no certificate", &broken, &format!("{text}{broken}"), &text.repeat(33)] {
            assert_eq!(certificates_in(bad).err(), Some(IdentityError::Malformed));
        }
        assert_eq!(certificates_in(&text.repeat(32)).map(|found| found.len()), Ok(32));
    }

    #[test]
    fn only_a_root_is_parsed_as_a_root() {
        let leaf = issue(&root("c1"), "n1", Role::Manager, 0);
        let crossed = root("c1").cross_sign(&next_root("c1", 1)).unwrap();
        for no_root in [leaf.certificate_pem, crossed] {
            assert_eq!(key_id_of(&no_root), Err(IdentityError::NoRoot));
        }
        assert_eq!(key_id_of("no certificate"), Err(IdentityError::Malformed));
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_or_refused(text in ".{0,200}") {
            let _ = certificates_in(&text);
            let _ = key_id_of(&text);
        }
    }
}
