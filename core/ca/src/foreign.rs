//! Reads the public facts of a certificate that belongs to a user, and not to the cluster.

use x509_parser::extensions::GeneralName;
use x509_parser::pem::parse_x509_pem;

const BEGIN: &[u8] = b"-----BEGIN CERTIFICATE-----";

#[derive(Debug, PartialEq, Eq)]
pub struct ForeignCertificate {
    /// The host names that it is for, or else its common name. May be empty.
    pub names: Vec<String>,
    pub not_after_ms: i64,
}

impl ForeignCertificate {
    /// The first certificate in PEM text. A key before or after it is not decoded.
    pub fn first_in(text: &[u8]) -> Option<Self> {
        let start = text.windows(BEGIN.len()).position(|window| window == BEGIN)?;
        let (_, pem) = parse_x509_pem(&text[start..]).ok()?;
        let certificate = pem.parse_x509().ok()?;
        let alternatives = certificate.subject_alternative_name().ok().flatten();
        let names = alternatives.iter().flat_map(|names| &names.value.general_names);
        let hosts = names.filter_map(|name| if let GeneralName::DNSName(host) = name { Some(*host) } else { None });
        let mut names: Vec<String> = hosts.map(str::to_owned).collect();
        if names.is_empty() {
            let common = certificate.subject().iter_common_name().find_map(|name| name.as_str().ok());
            names.extend(common.map(str::to_owned));
        }
        Some(Self { names, not_after_ms: certificate.validity().not_after.timestamp().saturating_mul(1_000) })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use super::*;

    #[test]
    fn the_certificate_is_found_behind_its_key() {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut wanted = rcgen::CertificateParams::new(["shop.example".to_owned()]).unwrap();
        wanted.not_after = rcgen::date_time_ymd(2030, 1, 1);
        let text = key.serialize_pem() + &wanted.self_signed(&key).unwrap().pem();
        for text in [text.clone(), text.replace('\n', "\r\n")] {
            let expected =
                ForeignCertificate { names: vec!["shop.example".to_owned()], not_after_ms: 1_893_456_000_000 };
            assert_eq!(ForeignCertificate::first_in(text.as_bytes()), Some(expected));
        }
        assert_eq!(ForeignCertificate::first_in(&text.as_bytes()[..text.len() - 200]), None);
        assert_eq!(ForeignCertificate::first_in(b"hunter2"), None);
    }
}
