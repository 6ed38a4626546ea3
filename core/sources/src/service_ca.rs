//! Issues certificates to services, from a CA that admits no node.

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

/// Ten years.
const AUTHORITY_LIFETIME: Duration = Duration::from_secs(10 * 365 * 86_400);
/// Certificates begin this long in the past, because programs' clocks may be behind.
const BACKDATE: Duration = Duration::from_secs(3_600);

fn params(name: &str, life: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    let now = OffsetDateTime::now_utc();
    params.not_before = now - BACKDATE;
    params.not_after = now + life;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.use_authority_key_identifier_extension = true;
    params
}

/// Creates a CA, and returns its certificate and key in PEM.
pub fn authority(name: &str) -> Result<Zeroizing<String>, rcgen::Error> {
    let key = KeyPair::generate()?;
    let mut params = params(&format!("{name} (services)"), AUTHORITY_LIFETIME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params.self_signed(&key)?.pem();
    let key = Zeroizing::new(key.serialize_pem());
    Ok(Zeroizing::new(format!("{certificate}{}", key.as_str())))
}

/// The CA's certificate without its key, for clients of the services.
pub(crate) fn root(definition: &Definition) -> Option<String> {
    let with_key = definition.get(Key::Certificate).filter(|_| definition.kind == Kind::Certificate)?;
    with_key.split("-----BEGIN PRIVATE KEY").next().map(str::to_owned)
}

/// Parses names and addresses, separated by commas.
fn names(path: &str) -> Result<Vec<String>, SourceError> {
    let names: Vec<String> = path.split(',').map(|name| name.trim().to_owned()).collect();
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-._*".contains(&byte);
    let is_name = |name: &String| !name.is_empty() && (name.bytes().all(fits) || name.parse::<IpAddr>().is_ok());
    match names.iter().find(|name| !is_name(name)) {
        None => Ok(names),
        Some(wrong) => Err(format!(
            "'{}' is not a valid host name or IP address; use a list such as db.example.org,10.0.0.5",
            sanitize(wrong)
        )
        .into()),
    }
}

pub(crate) fn check(path: &str) -> Result<SecretBytes, SourceError> {
    if !path.is_empty() {
        names(path)?;
    }
    Ok(SecretBytes::default())
}

/// Issues a certificate. Returns one PEM file with its key, the certificate and the CA's certificate. It is valid for
/// twice its maximum age, or until the CA expires.
pub(crate) fn issue(definition: &Definition, path: &str, max_age: Duration) -> Result<SecretBytes, SourceError> {
    let names = names(path)?;
    let with_key = definition.need(Key::Certificate)?;
    let failed = |error: rcgen::Error| format!("cannot issue the certificate: {error}");
    let key = PrivateKeyDer::from_pem_slice(with_key.as_bytes()).map_err(|_| "its CA has no key")?;
    let issuer = Issuer::from_ca_cert_pem(with_key, KeyPair::try_from(&key).map_err(failed)?).map_err(failed)?;
    let mut params = params(&names[0], max_age.saturating_mul(2));
    let (_, own) = parse_x509_pem(with_key.as_bytes()).map_err(|_| "its CA has no certificate")?;
    let ca_end = own.parse_x509().map_err(|_| "its CA has no certificate")?.validity().not_after.to_datetime();
    params.not_after = params.not_after.min(ca_end);
    let subjects = CertificateParams::new(names).map_err(failed)?.subject_alt_names;
    params.subject_alt_names = subjects;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let own = KeyPair::generate().map_err(failed)?;
    let certificate = params.signed_by(&own, &issuer).map_err(failed)?.pem();
    let own = Zeroizing::new(own.serialize_pem());
    let root = root(definition).unwrap_or_default();
    Ok(SecretBytes::new([own.as_str(), &certificate, &root].concat().into_bytes()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::sync::Arc;

    use rustls::RootCertStore;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

    use super::*;

    #[test]
    fn a_certificate_is_valid_only_for_its_names() {
        let mut definition = Definition::new(Kind::Certificate);
        definition.set(Key::Certificate, authority("web").unwrap());
        let root = definition.root().unwrap();
        let day = Duration::from_secs(86_400);
        let made = issue(&definition, "db.example.org, 10.0.0.5", day).unwrap();
        let chain: Vec<_> = CertificateDer::pem_slice_iter(made.expose()).collect::<Result<_, _>>().unwrap();
        assert_eq!(chain.len(), 2);
        PrivateKeyDer::from_pem_slice(made.expose()).unwrap();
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
