//! Finds the part of a private key that is the same in PKCS#1, PKCS#8, SEC1, DER and OpenSSH's format.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

/// Decodes the first private key in a PEM file, which may be a string in JSON.
pub fn decode_private_key(value: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let (_, rest) = std::str::from_utf8(value).ok()?.split_once("PRIVATE KEY-----")?;
    let (lines, _) = rest.split_once("-----")?;
    let digits: Zeroizing<String> = Zeroizing::new(lines.split("\\n").flat_map(str::split_whitespace).collect());
    STANDARD.decode(&*digits).ok().map(Zeroizing::new)
}

/// Returns 30 bytes of the number that must stay secret. The key's other numbers are also in its certificate.
pub(super) fn secret_number(der: &[u8]) -> Option<&[u8]> {
    // What precedes the number, and how many bytes of its length and sign follow that.
    const STARTS: [(&[u8], usize); 3] = [
        (b"\x02\x03\x01\x00\x01\x02", 4), // RSA: the public exponent
        (b"\x02\x01\x01\x04", 3),         // elliptic curves: the version
        (b"\x04\x22\x04\x20", 0),         // Ed25519 and X25519
    ];
    STARTS.iter().find_map(|(start, skipped)| {
        let index = memchr::memmem::find(der, start)? + start.len() + skipped;
        der.get(index..index + 30)
    })
}
