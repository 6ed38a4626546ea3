//! Finds the names, the expiry date and the problems of certificates that users store as secret values. These
//! certificates are "foreign" because they are not the cluster's own.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, PublicKeyData};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use wardroom_keys::normalize_to_utf8;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};
use zeroize::Zeroize;

const BEGIN: &str = "-----BEGIN ";
/// The labels of PEM blocks that contain certificates. Other blocks, such as private keys, are skipped.
const LABELS: [&str; 4] = ["CERTIFICATE", "TRUSTED CERTIFICATE", "X509 CERTIFICATE", "PKCS7"];
/// The maximum number of certificates that are read from a value. A system's list of trusted CAs has fewer.
const CERTIFICATES_MAX: usize = 500;
/// The most byte offsets in a secret's value at which to try parsing a certificate. This limits the time spent on
/// values that are not certificates.
const PARSE_ATTEMPTS_MAX: usize = 4 * CERTIFICATES_MAX;
/// The maximum number of certificates in a chain. The limit also ends the search if issuers form a cycle.
const CHAIN_LEN_MAX: usize = 8;
/// How far in the future a certificate's start date may lie before it is reported as not valid yet. This allows for an
/// issuer whose clock is slightly ahead.
const CLOCK_SKEW_MS: i64 = 60_000;

/// A summary of the certificates in a secret's value.
#[derive(Debug, PartialEq, Eq)]
pub struct ForeignCertificate {
    /// The certificate's host names, or its common name if it has none. The list may be empty.
    pub names: Vec<String>,
    /// When the certificate stops working, which is the earliest expiry date in its chain. If the value is only a list
    /// of CAs, it is the expiry date of the CA that lasts longest.
    pub not_after_ms: i64,
    /// If a CA in the chain expires before the server's or client's own certificate, the name of that CA.
    pub expiring_issuer: Option<String>,
    /// Whether the value is a list of CAs without a leaf.
    pub is_bundle: bool,
}

/// Why programs will not accept a certificate. The message continues a sentence that starts with "the value".
#[derive(Debug, PartialEq, Eq)]
pub enum CertificateProblem {
    Expired { issuer: Option<String> },
    NotYetValid,
    Unreadable,
    WrongKey,
    WrongOrder,
    EncryptedKey,
}

impl fmt::Display for CertificateProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Expired { issuer: None } => f.write_str("is a certificate that has expired"),
            Self::Expired { issuer: Some(name) } => write!(f, "is a certificate whose issuer {name:.80} has expired"),
            Self::NotYetValid => f.write_str("is a certificate that is not valid yet"),
            Self::Unreadable => f.write_str("has a certificate that is truncated or damaged"),
            Self::WrongKey => f.write_str("has a private key that matches none of its certificates"),
            Self::WrongOrder => f.write_str("does not have its key's certificate first, as servers require"),
            Self::EncryptedKey => f.write_str("has a private key that needs a passphrase"),
        }
    }
}

impl ForeignCertificate {
    /// Summarizes the certificates in a secret's value, or returns `None` if it has none. They may be in any order, and
    /// may be PEM (also indented or inside JSON), DER, or part of an unencrypted format such as PKCS#7.
    pub fn from_value(value: &[u8]) -> Option<Self> {
        Certificates::from_value(value).summary()
    }

    /// Lists the reasons why programs would refuse the certificates in a value at the time `now_ms`.
    pub fn problems(value: &[u8], now_ms: i64) -> Vec<CertificateProblem> {
        let certificates = Certificates::from_value(value);
        let mut problems = Vec::new();

        if let Some(summary) = certificates.summary()
            && summary.not_after_ms <= now_ms
        {
            problems.push(CertificateProblem::Expired { issuer: summary.expiring_issuer });
        }
        if certificates.leaves().iter().any(|leaf| leaf.not_before_ms > now_ms.saturating_add(CLOCK_SKEW_MS)) {
            problems.push(CertificateProblem::NotYetValid);
        }
        if certificates.has_unreadable || (!certificates.list.is_empty() && has_joined_pem_lines(value)) {
            problems.push(CertificateProblem::Unreadable);
        }
        if certificates.list.is_empty() {
            return problems;
        }
        if let Some(public_key) = public_key_of_private_key(value) {
            match certificates.list.iter().position(|certificate| certificate.public_key == public_key) {
                None => problems.push(CertificateProblem::WrongKey),
                Some(0) => {}
                Some(_) => problems.push(CertificateProblem::WrongOrder),
            }
        }
        if ["BEGIN ENCRYPTED ", "4,ENCRYPTED"].iter().any(|mark| memchr::memmem::find(value, mark.as_bytes()).is_some())
        {
            problems.push(CertificateProblem::EncryptedKey);
        }
        problems
    }
}

/// Whether a PEM file has lost line breaks, as by `echo $PEM`. This module reads such a file, but OpenSSL does not.
fn has_joined_pem_lines(value: &[u8]) -> bool {
    let mut lines = std::str::from_utf8(value).unwrap_or_default().lines();
    lines.any(|line| line.starts_with("-----") && line.matches("-----").count() > 2 && !line.contains('\\'))
}

/// The fields of a parsed certificate that this module needs.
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
    fn new(parsed: &X509Certificate<'_>) -> Self {
        Self {
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            names: display_names(parsed),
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

/// Returns the certificate's DNS names, or its common name if it has none.
fn display_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let mut names = Vec::new();
    if let Ok(Some(alternative_names)) = certificate.subject_alternative_name() {
        for name in &alternative_names.value.general_names {
            if let GeneralName::DNSName(host) = name {
                names.push((*host).to_owned());
            }
        }
    }
    if names.is_empty()
        && let Some(common_name) = certificate.subject().iter_common_name().find_map(|name| name.as_str().ok())
    {
        names.push(common_name.to_owned());
    }
    names
}

/// All certificates that were found in one value.
#[derive(Default)]
struct Certificates {
    list: Vec<Certificate>,
    /// Whether the value has a PEM block that is labeled as a certificate but could not be parsed.
    has_unreadable: bool,
}

impl Certificates {
    /// Collects the certificates in the value's PEM blocks. If there are none, searches the raw bytes for DER.
    ///
    /// Sets `has_unreadable` if a block yields no certificate, unless that is only because the list is full.
    fn from_value(value: &[u8]) -> Self {
        let utf8 = normalize_to_utf8(value);
        let text = match &utf8 {
            Some(utf8) => utf8.expose(),
            None => value,
        };

        let mut certificates = Self::default();
        let block_starts = memchr::memmem::find_iter(text, BEGIN);
        let blocks = block_starts.filter_map(|start| certificate_block_body(&text[start + BEGIN.len()..]));
        for body in blocks.take(CERTIFICATES_MAX) {
            let count_before = certificates.list.len();
            certificates.add_der(&decode_base64(body));
            let was_list_full = count_before >= CERTIFICATES_MAX;
            if certificates.list.len() == count_before && !was_list_full {
                certificates.has_unreadable = true;
            }
        }

        if certificates.list.is_empty() {
            certificates.add_der(value);
        }
        certificates
    }

    /// Adds every DER certificate that occurs anywhere in `bytes`, so that containers such as PKCS#7 need no parser.
    fn add_der(&mut self, bytes: &[u8]) {
        // Every certificate starts with 0x30, the DER tag of a sequence.
        let sequence_starts = memchr::memchr_iter(0x30, bytes);
        let candidates = sequence_starts.filter(|&start| starts_like_certificate(&bytes[start..]));

        let mut previous_end = 0;
        for start in candidates.take(PARSE_ATTEMPTS_MAX) {
            let is_inside_previous = start < previous_end;
            if !is_inside_previous
                && self.list.len() < CERTIFICATES_MAX
                && let Ok((unparsed, parsed)) = X509Certificate::from_der(&bytes[start..])
            {
                self.list.push(Certificate::new(&parsed));
                previous_end = bytes.len() - unparsed.len();
            }
        }
    }

    /// Returns whether `issuer` has issued another certificate in the list.
    fn has_issued_another(&self, issuer: &Certificate) -> bool {
        self.list.iter().any(|other| !other.is_root() && other.issuer == issuer.subject)
    }

    /// Returns the certificates of servers or clients, as opposed to their issuers. A bundle of CAs has none.
    fn leaves(&self) -> Vec<&Certificate> {
        let candidates: Vec<&Certificate> =
            self.list.iter().filter(|certificate| !self.has_issued_another(certificate)).collect();
        let non_cas: Vec<&Certificate> = candidates.iter().copied().filter(|certificate| !certificate.is_ca).collect();
        if !non_cas.is_empty() {
            return non_cas;
        }

        // Only CAs are left, but `openssl req` marks even a server's certificate as a CA by default. So a CA still
        // counts as the leaf if it is the only candidate, or the only candidate that is not self-signed.
        let non_roots: Vec<&Certificate> =
            candidates.iter().copied().filter(|certificate| !certificate.is_root()).collect();
        if non_roots.len() == 1 {
            return non_roots;
        }
        if candidates.len() == 1 { candidates } else { Vec::new() }
    }

    /// Maps each subject name to its certificate. If several certificates have the same subject, the one that expires
    /// last is chosen, because a client needs only one of them to be valid.
    fn latest_by_subject(&self) -> BTreeMap<&[u8], &Certificate> {
        let mut by_subject: BTreeMap<&[u8], &Certificate> = BTreeMap::new();
        for certificate in &self.list {
            let latest = by_subject.entry(&certificate.subject).or_insert(certificate);
            if certificate.not_after_ms > latest.not_after_ms {
                *latest = certificate;
            }
        }
        by_subject
    }

    /// Summarizes the server or client certificate whose chain expires first. If the value contains only CAs,
    /// summarizes it as a bundle of CAs instead. Returns `None` if there are no certificates.
    fn summary(&self) -> Option<ForeignCertificate> {
        let by_subject = self.latest_by_subject();
        let chains = self.leaves().into_iter().map(|leaf| (leaf, first_to_expire(leaf, &by_subject)));
        let Some((leaf, expiring)) = chains.min_by_key(|(_, expiring)| expiring.not_after_ms) else {
            return self.bundle_summary();
        };

        let expiring_issuer =
            (expiring.not_after_ms < leaf.not_after_ms).then(|| expiring.names.first().cloned().unwrap_or_default());
        Some(ForeignCertificate {
            names: leaf.names.clone(),
            not_after_ms: expiring.not_after_ms,
            expiring_issuer,
            is_bundle: false,
        })
    }

    /// Describes a bundle of CAs by the one that expires last. Returns `None` if there are no certificates.
    fn bundle_summary(&self) -> Option<ForeignCertificate> {
        let last_to_expire = self.list.iter().max_by_key(|certificate| certificate.not_after_ms)?;
        Some(ForeignCertificate {
            names: last_to_expire.names.clone(),
            not_after_ms: last_to_expire.not_after_ms,
            expiring_issuer: None,
            is_bundle: true,
        })
    }
}

/// Returns the certificate that expires first among `leaf` and its chain of issuers.
fn first_to_expire<'a>(leaf: &'a Certificate, by_subject: &BTreeMap<&[u8], &'a Certificate>) -> &'a Certificate {
    let mut chain = vec![leaf];
    let mut top = leaf;
    while chain.len() < CHAIN_LEN_MAX
        && !top.is_root()
        && let Some(&issuer) = by_subject.get(top.issuer.as_slice())
    {
        chain.push(issuer);
        top = issuer;
    }

    // Some CAs end their chains with a cross-signed copy of their root, even though that copy had expired before the
    // leaf was issued. Ignore such a copy: clients have the self-signed root in their trust store, and never use it.
    let top_is_above_leaf_issuer = chain.len() > 2;
    let is_stale_cross_signature = top_is_above_leaf_issuer && !top.is_root() && top.not_after_ms < leaf.not_before_ms;
    if is_stale_cross_signature {
        chain.pop();
    }
    chain.into_iter().min_by_key(|certificate| certificate.not_after_ms).unwrap_or(leaf)
}

/// Returns whether `bytes` start as a DER certificate does: with a sequence tag (0x30), a length of one or two bytes in
/// the long form, and another sequence tag.
fn starts_like_certificate(bytes: &[u8]) -> bool {
    matches!(bytes, [0x30, 0x82, _, _, 0x30, ..] | [0x30, 0x81, _, 0x30, ..])
}

/// Returns the base64 body of a PEM block, or `None` if the block is not for certificates. `text` must start just after
/// the block's `-----BEGIN `.
fn certificate_block_body(text: &[u8]) -> Option<&[u8]> {
    let body = LABELS.iter().find_map(|label| text.strip_prefix(label.as_bytes())?.strip_prefix(b"-----"))?;
    // Base64 has no dashes, so the body ends at the first one, where the `-----END` line begins.
    body.split(|byte| *byte == b'-').next()
}

/// Decodes base64, skipping whitespace, its JSON escapes such as `\n`, and other characters outside the alphabet.
/// Returns an empty vector if the rest is not valid base64.
fn decode_base64(body: &[u8]) -> Vec<u8> {
    let mut base64_text = Vec::new();
    let mut follows_backslash = false;
    for &byte in body {
        let is_base64 = byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
        let is_escaped_whitespace = follows_backslash && b"nrt".contains(&byte);
        if is_base64 && !is_escaped_whitespace {
            base64_text.push(byte);
        }
        follows_backslash = byte == b'\\';
    }
    STANDARD.decode(base64_text).unwrap_or_default()
}

/// Returns the public key for the first private key in a PEM text. Returns `None` if there is no private key, or if it
/// is encrypted or of an unsupported type.
fn public_key_of_private_key(value: &[u8]) -> Option<Vec<u8>> {
    let mut der = PrivateKeyDer::from_pem_slice(value).ok()?;
    let key = KeyPair::try_from(&der);
    der.zeroize();
    let mut key = key.ok()?;
    let public_key = key.der_bytes().to_vec();
    key.zeroize();
    Some(public_key)
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, date_time_ymd};

    use super::*;

    struct Generated {
        pem: String,
        der: Vec<u8>,
        key: String,
        issuer: Issuer<'static, KeyPair>,
    }

    /// Generates a certificate that expires at the start of the year `until`. It is a CA if `name` starts with `ca`.
    fn generate(name: &str, until: i32, issuer: Option<&Generated>) -> Generated {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_before = date_time_ymd(2025.min(until - 1), 1, 1);
        params.not_after = date_time_ymd(until, 1, 1);
        if name.starts_with("ca") {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        let signed = match issuer {
            Some(ca) => params.signed_by(&key, &ca.issuer).unwrap(),
            None => params.self_signed(&key).unwrap(),
        };
        Generated {
            pem: signed.pem(),
            der: signed.der().to_vec(),
            key: key.serialize_pem(),
            issuer: Issuer::new(params, key),
        }
    }

    fn ms(year: i32) -> i64 {
        date_time_ymd(year, 1, 1).unix_timestamp() * 1_000
    }

    fn file(parts: &[&Generated]) -> Vec<u8> {
        parts.iter().flat_map(|part| part.pem.bytes()).collect()
    }

    #[test]
    fn a_value_expires_with_the_first_certificate_on_the_path_of_its_leaf() {
        let root = generate("ca-root", 2040, None);
        let old_root = generate("ca-old", 2020, None);
        let middle = generate("ca-middle", 2028, Some(&root));
        let web = generate("web", 2030, Some(&root));
        let api = generate("api", 2030, Some(&middle));
        let marked_as_ca = generate("ca-web", 2031, Some(&root));
        let crossed = generate("ca-root", 2021, Some(&old_root));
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
            assert_eq!(ForeignCertificate::from_value(&file(&parts)), Some(expected));
        }
    }

    #[test]
    fn every_common_encoding_is_read() {
        let Generated { pem, der, key, .. } = generate("web", 2030, None);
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
                ForeignCertificate::from_value(&value).map(|summary| summary.not_after_ms),
                Some(ms(2030)),
                "{}",
                value.escape_ascii()
            );
        }
        assert_eq!(ForeignCertificate::from_value(b"hunter2"), None);
    }

    #[test]
    fn what_no_program_accepts_is_a_problem() {
        let web = generate("web", 2030, None);
        let other = generate("web", 2030, None);
        for (text, year, expected) in [
            (format!("{}{}", web.key, web.pem), 2026, None),
            (other.key.clone(), 2026, None),
            (web.pem.clone(), 2031, Some(CertificateProblem::Expired { issuer: None })),
            (web.pem.clone(), 2024, Some(CertificateProblem::NotYetValid)),
            (web.pem[..200].to_owned(), 2026, Some(CertificateProblem::Unreadable)),
            (format!("{}{}", web.key.trim_end(), web.pem), 2026, Some(CertificateProblem::Unreadable)),
            (format!("{}{}", web.pem, other.key), 2026, Some(CertificateProblem::WrongKey)),
            (format!("{}{}{}", web.key, other.pem, web.pem), 2026, Some(CertificateProblem::WrongOrder)),
            (web.key.replace("PRIVATE", "ENCRYPTED PRIVATE") + &web.pem, 2026, Some(CertificateProblem::EncryptedKey)),
        ] {
            assert_eq!(ForeignCertificate::problems(text.as_bytes(), ms(year)), Vec::from_iter(expected));
        }
    }
}
