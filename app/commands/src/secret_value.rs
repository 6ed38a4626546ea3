//! Checks and describes a secret value, whether it comes from a file, a variable or a form.

use std::fmt;

use wardroom_ca::ForeignCertificate;
use wardroom_keys::{Encoding, Placeholder, SecretBytes, detect_encoding};
use wardroom_report::Report;
use wardroom_view::{format, time};
use zeroize::Zeroizing;

pub use wardroom_sources::trim_value;

/// A value must be shorter than this, which is Docker's limit of 500 KiB.
pub const VALUE_SIZE_LIMIT: usize = 512_000;

/// Turns bytes into a value, unless they are empty, too long or only whitespace. Errors name `origin` as their source.
pub fn validate(mut bytes: Zeroizing<Vec<u8>>, origin: &str) -> Result<SecretBytes, Report> {
    check_size(&bytes, origin)?;
    let value = SecretBytes::new(std::mem::take(&mut *bytes));
    // `trim_value` removes a byte order mark and decodes UTF-16, either of which would hide that the value is blank.
    if trim_value(&value).expose().trim_ascii().is_empty() {
        return Err(Report::usage(format!("{origin} contains only whitespace"))
            .hint("check that the variable that holds the value is set, or use --generate N for a random value"));
    }
    Ok(value)
}

/// Checks the size, with Docker's error messages.
fn check_size(bytes: &[u8], origin: &str) -> Result<(), Report> {
    if bytes.is_empty() {
        return Err(Report::usage(format!("error reading from {origin}: data is empty"))
            .hint("check the file or the variable that the value comes from; use --generate N for a random value"));
    }
    if bytes.len() >= VALUE_SIZE_LIMIT {
        return Err(Report::usage("secret data must be larger than 0 and less than 512000 bytes")
            .hint("encrypt the data, store it elsewhere, and store only the key in wardroom"));
    }
    Ok(())
}

/// Something invisible that Windows or an editor adds to a text file. In a password, it would make the login fail. We
/// only remove it if the user passes `--trim`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Addition {
    ByteOrderMark,
    Utf16,
    Newline,
}

impl fmt::Display for Addition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ByteOrderMark => "the value starts with a byte order mark",
            Self::Utf16 => "the value is encoded as UTF-16, which is common on Windows",
            Self::Newline => "the value ends with a newline",
        })
    }
}

/// Returns what an editor has probably added to a secret value: a byte order mark, UTF-16 encoding or a final newline.
pub fn additions(value: &[u8]) -> Vec<Addition> {
    let mut additions = Vec::new();
    match detect_encoding(value) {
        Encoding::Plain => {}
        Encoding::MarkedUtf8 => additions.push(Addition::ByteOrderMark),
        Encoding::Utf16 => additions.push(Addition::Utf16),
    }
    // A final newline is part of the PEM format, and is an ordinary byte in a binary value.
    let is_pem = value.trim_ascii_end().ends_with(b"-----");
    if value.ends_with(b"\n") && !is_pem && !is_binary(value) {
        additions.push(Addition::Newline);
    }
    additions
}

/// Whether the bytes are binary data. Invalid UTF-8 alone doesn't prove that, because it may be text in an encoding
/// such as Latin-1, so there must also be a control character.
fn is_binary(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_err()
        && bytes.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
}

/// Returns a note if the value looks like a placeholder or a bad paste. The managers decide whether such a
/// value may replace an existing one.
pub fn placeholder_note(value: &[u8]) -> Option<String> {
    if std::str::from_utf8(value).is_ok_and(|text| text.contains(['\x1b', '\u{200b}'])) {
        return Some("the value has an invisible character or a colour code, which is kept".to_owned());
    }
    Placeholder::detect(value).map(|placeholder| format!("the value {placeholder}"))
}

/// Returns the reasons why programs will reject the certificate in a value, if it contains one.
pub fn certificate_warnings(value: &[u8], now_ms: i64) -> Vec<String> {
    ForeignCertificate::problems(value, now_ms).iter().map(|problem| format!("the value {problem}")).collect()
}

/// The managers take a secret's expiry date from the certificate in its value. This returns a note for the cases in
/// which that date may surprise the user: an encrypted PKCS #12 file, a CA bundle, or an issuer that expires first.
pub fn expiry_note(value: &[u8]) -> Option<String> {
    // A PKCS #12 file starts with an ASN.1 sequence (0x30), its length (0x82 and two bytes, or 0x80 for indefinite),
    // and the version number 3 as an ASN.1 integer (2, 1, 3).
    let is_pkcs12 = matches!(value, [0x30, 0x82, _, _, 2, 1, 3, ..] | [0x30, 0x80, 2, 1, 3, ..]);
    match ForeignCertificate::from_value(value) {
        None if is_pkcs12 => {
            Some("the certificates in this PKCS #12 file are encrypted; specify the expiry date with --expires".into())
        }
        Some(ForeignCertificate { is_bundle: true, .. }) => Some(
            "this CA bundle counts as expired when its last certificate expires; use --expires to set a different date"
                .into(),
        ),
        Some(ForeignCertificate { expiring_issuer: Some(name), not_after_ms, .. }) => Some(format!(
            "the issuer {name} expires on {} UTC, before the certificate does",
            time::date_and_time(not_after_ms)
        )),
        _ => None,
    }
}

/// Describes a secret value without revealing it. For example,
/// `certificate for shop.example with its key, 28 lines, expires in 2 days`.
pub fn describe(value: &[u8], now_ms: i64) -> String {
    let has_key = value.windows(PRIVATE_KEY.len()).any(|window| window == PRIVATE_KEY);
    let lines = value.split_inclusive(|byte| *byte == b'\n').count();
    let size = format::size(value.len() as u64);
    let lines_text = format::count(lines, "line");
    if let Some(ForeignCertificate { names, not_after_ms, .. }) = ForeignCertificate::from_value(value) {
        let name = names.first().map_or_default(|name| format!(" for {name}"));
        let key = if has_key { " with its key" } else { "" };
        let verb = if not_after_ms > now_ms { "expires" } else { "expired" };
        return format!("certificate{name}{key}, {lines_text}, {verb} {}", time::relative(now_ms, not_after_ms));
    }
    match std::str::from_utf8(value) {
        Err(_) => format!("{size}, not text"),
        Ok(_) if has_key => format!("private key, {lines_text}"),
        Ok(_) if lines > 1 => format!("{size} in {lines_text}"),
        Ok(text) if text.ends_with('\n') => format!("{size} with a trailing newline"),
        Ok(_) => size,
    }
}

/// The common ending of the BEGIN and END lines of all kinds of private keys in PEM format.
const PRIVATE_KEY: &[u8] = b"PRIVATE KEY-----";
