//! Issues TLS certificates to services. The CA that signs them is separate from the cluster's own CA, so they cannot be
//! used to join the cluster.

use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use time::OffsetDateTime;
use wardroom_keys::SecretBytes;
use x509_parser::pem::parse_x509_pem;
use zeroize::Zeroizing;

use crate::{Definition, Key, Kind, SourceError, sanitize};

/// A new CA is valid for ten years.
const CA_LIFETIME: Duration = Duration::from_hours(10 * 365 * 24);
/// Certificates are valid from this long before they are issued, because the clocks of other machines may be behind.
const CLOCK_SKEW_ALLOWANCE: Duration = Duration::from_secs(3_600);

/// The parameters that the certificates of the CA and of services have in common.
fn certificate_params(common_name: &str, lifetime: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    let now = OffsetDateTime::now_utc();
    params.not_before = now - CLOCK_SKEW_ALLOWANCE;
    params.not_after = now + lifetime;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.use_authority_key_identifier_extension = true;
    params
}

/// Creates a CA for services, and returns its certificate followed by its private key, in PEM.
pub fn create_service_ca(name: &str) -> Result<Zeroizing<String>, rcgen::Error> {
    let key = KeyPair::generate()?;
    let mut params = certificate_params(&format!("{name} (services)"), CA_LIFETIME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

    let certificate_pem = params.self_signed(&key)?.pem();
    let key_pem = Zeroizing::new(key.serialize_pem());
    Ok(Zeroizing::new(format!("{certificate_pem}{}", key_pem.as_str())))
}

/// Returns the CA's certificate without its private key, or `None` if the source is not a CA for services.
pub(crate) fn ca_certificate(definition: &Definition) -> Option<String> {
    if definition.kind != Kind::Certificate {
        return None;
    }
    let certificate_and_key = definition.get(Key::Certificate)?;
    certificate_and_key.split("-----BEGIN PRIVATE KEY").next().map(str::to_owned)
}

/// Splits `path`, such as `db.example.org,10.0.0.5`, into the host names and IP addresses to issue a certificate for.
fn parse_names(path: &str) -> Result<Vec<String>, SourceError> {
    let names: Vec<String> = path.split(',').map(|name| name.trim().to_owned()).collect();
    if let Some(invalid_name) = names.iter().find(|name| !is_host_name_or_ip(name)) {
        return Err(format!(
            "'{}' is not a valid host name or IP address; use a list such as db.example.org,10.0.0.5",
            sanitize(invalid_name)
        )
        .into());
    }
    Ok(names)
}

fn is_host_name_or_ip(name: &str) -> bool {
    let is_host_name =
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._*".contains(&byte));
    is_host_name || name.parse::<IpAddr>().is_ok()
}

/// Checks that `path` is a comma-separated list of valid host names or IP addresses for a certificate. An empty path
/// passes, because it is used to test the source without issuing anything.
pub(crate) fn check_path(path: &str) -> Result<(), SourceError> {
    if !path.is_empty() {
        parse_names(path)?;
    }
    Ok(())
}

/// Issues a certificate for the names in `path`. It is valid for twice `max_age`, but not longer than the CA. Returns
/// one PEM file with the new private key, the new certificate and the CA's certificate.
pub(crate) fn issue(definition: &Definition, path: &str, max_age: Duration) -> Result<SecretBytes, SourceError> {
    let names = parse_names(path)?;
    let ca_pem = definition.require(Key::Certificate)?;
    let ca_key = PrivateKeyDer::from_pem_slice(ca_pem.as_bytes()).map_err(|_| "its CA has no key")?;
    let ca_key_pair = KeyPair::try_from(&ca_key).map_err(issue_error)?;
    let issuer = Issuer::from_ca_cert_pem(ca_pem, ca_key_pair).map_err(issue_error)?;

    let mut params = certificate_params(&names[0], max_age.saturating_mul(2));
    let ca_expires_at = expiry_date(ca_pem).ok_or("its CA has no certificate")?;
    params.not_after = params.not_after.min(ca_expires_at);
    params.subject_alt_names = CertificateParams::new(names).map_err(issue_error)?.subject_alt_names;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];

    let key = KeyPair::generate().map_err(issue_error)?;
    let certificate_pem = params.signed_by(&key, &issuer).map_err(issue_error)?.pem();
    let key_pem = Zeroizing::new(key.serialize_pem());
    let ca_certificate_pem = ca_certificate(definition).unwrap_or_default();
    Ok(SecretBytes::new([key_pem.as_str(), &certificate_pem, &ca_certificate_pem].concat().into_bytes()))
}

/// When the certificate at the start of a PEM text expires. Returns `None` if the text does not start with one.
fn expiry_date(pem: &str) -> Option<OffsetDateTime> {
    let (_, block) = parse_x509_pem(pem.as_bytes()).ok()?;
    let certificate = block.parse_x509().ok()?;
    Some(certificate.validity().not_after.to_datetime())
}

fn issue_error(cause: impl Display) -> String {
    format!("cannot issue the certificate: {cause}")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::RootCertStore;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

    use super::*;

    #[test]
    fn a_certificate_is_valid_only_for_its_names() {
        let mut definition = Definition::new(Kind::Certificate);
        definition.set(Key::Certificate, create_service_ca("web").unwrap());
        let root = definition.ca_certificate().unwrap();
        let day = Duration::from_hours(24);
        let issued_pem = issue(&definition, "db.example.org, 10.0.0.5", day).unwrap();
        let chain: Vec<_> = CertificateDer::pem_slice_iter(issued_pem.expose()).collect::<Result<_, _>>().unwrap();
        assert_eq!(chain.len(), 2);
        PrivateKeyDer::from_pem_slice(issued_pem.expose()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(root.as_bytes()).unwrap()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build().unwrap();
        let is_good = |name: &str, after: Duration| {
            let name = ServerName::try_from(name.to_owned()).unwrap();
            let now = UnixTime::since_unix_epoch(
                UnixTime::now().as_secs().checked_add(after.as_secs()).map(Duration::from_secs).unwrap(),
            );
            verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], now).is_ok()
        };
        assert!(is_good("db.example.org", day) && is_good("10.0.0.5", day));
        assert!(!is_good("example.org", day) && !is_good("db.example.org", day * 3));
        for wrong in ["", "a,,b", "a b", "a/b"] {
            assert!(issue(&definition, wrong, day).is_err(), "{wrong:?}");
        }
    }
}
