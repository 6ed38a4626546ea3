//! Reads the public facts of certificates that belong to a user, and not to the cluster.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, PublicKeyData};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use wardroom_keys::{SecretBytes, saved_text};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};
use zeroize::Zeroize;

const BEGIN: &str = "-----BEGIN ";
/// The kinds of PEM blocks with certificates. No other block is decoded to look for them.
const LABELS: [&str; 4] = ["CERTIFICATE", "TRUSTED CERTIFICATE", "X509 CERTIFICATE", "PKCS7"];
/// More than a machine's list of trusted CAs has.
const CERTIFICATES_MAX: usize = 500;
const PATH_MAX: usize = 8;
/// A certificate of a machine whose clock is ahead by less is no problem.
const SKEW_MS: i64 = 60_000;

#[derive(Debug, PartialEq, Eq)]
pub struct ForeignCertificate {
    /// The host names that it is for, or else its common name. May be empty.
    pub names: Vec<String>,
    /// When the first certificate on the leaf's path expires. For a bundle, when its last CA does.
    pub not_after_ms: i64,
    /// The name of the issuer that expires before the leaf.
    pub expiring_issuer: Option<String>,
    /// Whether the value is a list of CAs without a leaf.
    pub is_bundle: bool,
}

/// Why programs will not accept a value. The text follows the words "the value".
#[derive(Debug, PartialEq, Eq)]
pub enum CertificateProblem {
    Expired { issuer: Option<String> },
    NotYetValid,
    Unreadable,
    WrongKey,
}

impl fmt::Display for CertificateProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Expired { issuer: None } => f.write_str("is a certificate that has expired"),
            Self::Expired { issuer: Some(name) } => write!(f, "is a certificate whose issuer {name:.80} has expired"),
            Self::NotYetValid => f.write_str("is a certificate that is not valid yet"),
            Self::Unreadable => f.write_str("has a certificate that is truncated or damaged"),
            Self::WrongKey => f.write_str("has a private key that matches none of its certificates"),
        }
    }
}

impl ForeignCertificate {
    /// Finds certificates in any order: as PEM, also indented or inside JSON, as DER, and in containers that are not
    /// encrypted.
    pub fn of(value: &[u8]) -> Option<Self> {
        Certificates::in_value(value).summary()
    }

    pub fn problems(value: &[u8], now_ms: i64) -> Vec<CertificateProblem> {
        let found = Certificates::in_value(value);
        let expired = found.summary().filter(|summary| summary.not_after_ms <= now_ms);
        let is_early = found.leaves().iter().any(|leaf| leaf.not_before_ms > now_ms.saturating_add(SKEW_MS));
        let lacks = |key: Vec<u8>| found.all.iter().all(|certificate| certificate.public_key != key);
        let is_wrong_key = !found.all.is_empty() && public_key_of_private(value).is_some_and(lacks);
        [
            expired.map(|summary| CertificateProblem::Expired { issuer: summary.expiring_issuer }),
            is_early.then_some(CertificateProblem::NotYetValid),
            found.has_unreadable.then_some(CertificateProblem::Unreadable),
            is_wrong_key.then_some(CertificateProblem::WrongKey),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

struct Certificate {
    subject: Vec<u8>,
    issuer: Vec<u8>,
    names: Vec<String>,
    is_ca: bool,
    not_before_ms: i64,
    not_after_ms: i64,
    public_key: Vec<u8>,
}

impl Certificate {
    fn of(parsed: &X509Certificate<'_>) -> Self {
        let alternatives = parsed.subject_alternative_name().ok().flatten();
        let names = alternatives.iter().flat_map(|names| &names.value.general_names);
        let hosts = names.filter_map(|name| if let GeneralName::DNSName(host) = name { Some(*host) } else { None });
        let mut names: Vec<String> = hosts.map(str::to_owned).collect();
        if names.is_empty() {
            names.extend(parsed.subject().iter_common_name().find_map(|name| name.as_str().ok()).map(str::to_owned));
        }
        Self {
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            names,
            is_ca: parsed.is_ca(),
            not_before_ms: parsed.validity().not_before.timestamp().saturating_mul(1_000),
            not_after_ms: parsed.validity().not_after.timestamp().saturating_mul(1_000),
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
        }
    }

    fn is_root(&self) -> bool {
        self.subject == self.issuer
    }
}

#[derive(Default)]
struct Certificates {
    all: Vec<Certificate>,
    has_unreadable: bool,
}

impl Certificates {
    fn in_value(value: &[u8]) -> Self {
        let mut found = Self::default();
        let converted = saved_text(value);
        let text = converted.as_ref().map_or(value, SecretBytes::expose);
        let blocks = memchr::memmem::find_iter(text, BEGIN).filter_map(|at| block_body(&text[at + BEGIN.len()..]));
        for body in blocks.take(CERTIFICATES_MAX) {
            let before = found.all.len();
            found.add_der(&decoded(body));
            found.has_unreadable |= found.all.len() == before && before < CERTIFICATES_MAX;
        }
        if found.all.is_empty() {
            found.add_der(value);
        }
        found
    }

    /// Adds every certificate in the bytes, whatever is around it. Each begins with a sequence inside a long one.
    fn add_der(&mut self, bytes: &[u8]) {
        let is_start = |at: &usize| matches!(bytes[*at..], [0x30, 0x82, _, _, 0x30, ..] | [0x30, 0x81, _, 0x30, ..]);
        let mut next = 0;
        for at in memchr::memchr_iter(0x30, bytes).filter(is_start).take(4 * CERTIFICATES_MAX) {
            if at >= next
                && self.all.len() < CERTIFICATES_MAX
                && let Ok((rest, parsed)) = X509Certificate::from_der(&bytes[at..])
            {
                self.all.push(Certificate::of(&parsed));
                next = bytes.len() - rest.len();
            }
        }
    }

    /// The certificates that have issued no other one. `openssl req` marks those of servers as CAs too, so among CAs
    /// a single such one is the leaf.
    fn leaves(&self) -> Vec<&Certificate> {
        let has_issued =
            |one: &Certificate| self.all.iter().any(|other| !other.is_root() && other.issuer == one.subject);
        let last: Vec<&Certificate> = self.all.iter().filter(|certificate| !has_issued(certificate)).collect();
        let of_servers: Vec<&Certificate> = last.iter().copied().filter(|certificate| !certificate.is_ca).collect();
        let issued: Vec<&Certificate> = last.iter().copied().filter(|certificate| !certificate.is_root()).collect();
        if !of_servers.is_empty() {
            of_servers
        } else if issued.len() == 1 {
            issued
        } else if last.len() == 1 {
            last
        } else {
            Vec::new()
        }
    }

    fn summary(&self) -> Option<ForeignCertificate> {
        let mut by_subject: BTreeMap<&[u8], &Certificate> = BTreeMap::new();
        for certificate in &self.all {
            // Of several certificates of one issuer, a client needs only one.
            let known = by_subject.entry(&certificate.subject).or_insert(certificate);
            if certificate.not_after_ms > known.not_after_ms {
                *known = certificate;
            }
        }
        let paths = self.leaves().into_iter().map(|leaf| (leaf, first_to_expire(leaf, &by_subject)));
        let Some((leaf, first)) = paths.min_by_key(|(_, first)| first.not_after_ms) else {
            let last = self.all.iter().max_by_key(|certificate| certificate.not_after_ms)?;
            let Certificate { names, not_after_ms, .. } = last;
            return Some(ForeignCertificate {
                names: names.clone(),
                not_after_ms: *not_after_ms,
                expiring_issuer: None,
                is_bundle: true,
            });
        };
        let is_issuer = first.not_after_ms < leaf.not_after_ms;
        Some(ForeignCertificate {
            names: leaf.names.clone(),
            not_after_ms: first.not_after_ms,
            expiring_issuer: is_issuer.then(|| first.names.first().cloned().unwrap_or_default()),
            is_bundle: false,
        })
    }
}

fn first_to_expire<'a>(leaf: &'a Certificate, by_subject: &BTreeMap<&[u8], &'a Certificate>) -> &'a Certificate {
    let issuer_of = |certificate: &&'a Certificate| {
        by_subject.get(certificate.issuer.as_slice()).copied().filter(|_| !certificate.is_root())
    };
    let mut path: Vec<&Certificate> = std::iter::successors(Some(leaf), issuer_of).take(PATH_MAX).collect();
    // A CA may still send a root that an older root has signed, after that has expired. Clients have the root itself.
    if let [_, _, .., top] = path[..]
        && !top.is_root()
        && top.not_after_ms < leaf.not_before_ms
    {
        path.pop();
    }
    path.into_iter().min_by_key(|certificate| certificate.not_after_ms).unwrap_or(leaf)
}

/// The text of a block with certificates, after its first line's `-----BEGIN `.
fn block_body(text: &[u8]) -> Option<&[u8]> {
    let body = LABELS.iter().find_map(|label| text.strip_prefix(label.as_bytes())?.strip_prefix(b"-----"))?;
    body.split(|byte| *byte == b'-').next()
}

/// Decodes base64 with any white space, also as JSON escapes it. Empty if that fails.
fn decoded(body: &[u8]) -> Vec<u8> {
    let is_escaped = |at: usize| at > 0 && body[at - 1] == b'\\' && b"nrt".contains(&body[at]);
    let is_digit = |at: &usize| (body[*at].is_ascii_alphanumeric() || b"+/=".contains(&body[*at])) && !is_escaped(*at);
    let digits: Vec<u8> = (0..body.len()).filter(is_digit).map(|at| body[at]).collect();
    STANDARD.decode(digits).unwrap_or_default()
}

/// The public half of the first private key in PEM text, unless that is encrypted or of a rare kind.
fn public_key_of_private(value: &[u8]) -> Option<Vec<u8>> {
    let mut der = PrivateKeyDer::from_pem_slice(value).ok()?;
    let key = KeyPair::try_from(&der);
    der.zeroize();
    let mut key = key.ok()?;
    let public = key.der_bytes().to_vec();
    key.zeroize();
    Some(public)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, date_time_ymd};

    use super::*;

    struct Made {
        pem: String,
        der: Vec<u8>,
        key: String,
        issuer: Issuer<'static, KeyPair>,
    }

    /// A certificate from 2025 until the beginning of a year. Names that begin with `ca` are those of CAs.
    fn made(name: &str, until: i32, issuer: Option<&Made>) -> Made {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_before = date_time_ymd(2025.min(until - 1), 1, 1);
        params.not_after = date_time_ymd(until, 1, 1);
        if name.starts_with("ca") {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        let signed = issuer.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, &by.issuer)).unwrap();
        Made {
            pem: signed.pem(),
            der: signed.der().to_vec(),
            key: key.serialize_pem(),
            issuer: Issuer::new(params, key),
        }
    }

    fn ms(year: i32) -> i64 {
        date_time_ymd(year, 1, 1).unix_timestamp() * 1_000
    }

    fn file(parts: &[&Made]) -> Vec<u8> {
        parts.iter().flat_map(|part| part.pem.bytes()).collect()
    }

    #[test]
    fn a_value_expires_with_the_first_certificate_on_the_path_of_its_leaf() {
        let root = made("ca-root", 2040, None);
        let old_root = made("ca-old", 2020, None);
        let middle = made("ca-middle", 2028, Some(&root));
        let web = made("web", 2030, Some(&root));
        let api = made("api", 2030, Some(&middle));
        let marked_as_ca = made("ca-web", 2031, Some(&root));
        let crossed = made("ca-root", 2021, Some(&old_root));
        for (parts, year, name, issuer, is_bundle) in [
            (vec![&root, &web], 2030, "web", None, false),
            (vec![&old_root, &web, &root], 2030, "web", None, false),
            (vec![&root, &marked_as_ca], 2031, "ca-web", None, false),
            (vec![&middle, &root, &api], 2028, "api", Some("ca-middle"), false),
            (vec![&api, &middle, &crossed], 2028, "api", Some("ca-middle"), false),
            (vec![&web, &crossed, &root], 2030, "web", None, false),
            (vec![&web, &crossed], 2021, "web", Some("ca-root"), false),
            (vec![&old_root, &root], 2040, "ca-root", None, true),
        ] {
            let expiring_issuer = issuer.map(str::to_owned);
            let expected =
                ForeignCertificate { names: vec![name.into()], not_after_ms: ms(year), expiring_issuer, is_bundle };
            assert_eq!(ForeignCertificate::of(&file(&parts)), Some(expected));
        }
    }

    #[test]
    fn every_common_encoding_is_read() {
        let Made { pem, der, key, .. } = made("web", 2030, None);
        let utf16: Vec<u8> = format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let texts = [
            format!("{key}{pem}"),
            pem.replace('\n', "\r\n"),
            pem.replace('\n', "\r"),
            pem.replace('\n', "\n    "),
            pem.replace("CERTIFICATE", "TRUSTED CERTIFICATE"),
            format!("{{\"crt\":\"{}\"}}", pem.replace('\n', "\\n").replace('/', "\\/")),
        ];
        let contained = [b"\x30\x82\x09\x00\x06\x09", der.as_slice(), b"\x31\x00"].concat();
        for value in texts.map(String::into_bytes).into_iter().chain([utf16, der, contained]) {
            assert_eq!(
                ForeignCertificate::of(&value).map(|it| it.not_after_ms),
                Some(ms(2030)),
                "{}",
                value.escape_ascii()
            );
        }
        assert_eq!(ForeignCertificate::of(b"hunter2"), None);
    }

    #[test]
    fn what_no_program_accepts_is_a_problem() {
        let web = made("web", 2030, None);
        let other = made("web", 2030, None);
        for (text, year, expected) in [
            (format!("{}{}", web.key, web.pem), 2026, None),
            (other.key.clone(), 2026, None),
            (web.pem.clone(), 2031, Some(CertificateProblem::Expired { issuer: None })),
            (web.pem.clone(), 2024, Some(CertificateProblem::NotYetValid)),
            (web.pem[..200].to_owned(), 2026, Some(CertificateProblem::Unreadable)),
            (format!("{}{}", web.pem, other.key), 2026, Some(CertificateProblem::WrongKey)),
        ] {
            assert_eq!(ForeignCertificate::problems(text.as_bytes(), ms(year)), Vec::from_iter(expected));
        }
    }
}
