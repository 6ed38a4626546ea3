//! Wraps the cryptographic primitives of this crate: XChaCha20-Poly1305 for encryption, HKDF for key derivation and
//! HMAC-SHA256 for authentication. [`bind`] encodes the context that ties a key or a ciphertext to its purpose.

use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305};
use hkdf::Hkdf;
use hmac::{Hmac, Mac};
use sha2::Sha256;
use subtle::ConstantTimeEq;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::random::Random;

/// The length of a nonce in bytes.
pub const NONCE_LEN: usize = 24;
/// The length of the authentication tag at the end of each ciphertext, in bytes.
pub const TAG_LEN: usize = 16;
pub type Nonce = [u8; NONCE_LEN];
pub(crate) const NO_SALT: &[u8] = b"";

/// Decryption failed, because the key or the context is wrong, or the ciphertext was changed. The error has no details,
/// because they could help an attacker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("authentication failed for this key and context")]
pub struct CipherError;

/// Encrypts `plaintext` and authenticates it together with `aad`. Returns the ciphertext followed by the tag.
pub(crate) fn encrypt(key: &[u8; 32], nonce: &Nonce, aad: &[u8], plaintext: &[u8]) -> Vec<u8> {
    XChaCha20Poly1305::new(key.into())
        .encrypt(nonce.into(), Payload { msg: plaintext, aad })
        .expect("plaintexts are far below the cipher's 256 GiB")
}

/// Decrypts the output of [`encrypt`]. Fails unless the key, the nonce and `aad` are the ones that encrypted it.
pub(crate) fn decrypt(key: &[u8; 32], nonce: &Nonce, aad: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError> {
    XChaCha20Poly1305::new(key.into()).decrypt(nonce.into(), Payload { msg: encrypted, aad }).map_err(|_| CipherError)
}

/// Encrypts `plaintext` with a new random nonce, and returns `nonce | ciphertext | tag`.
pub(crate) fn encrypt_with_random_nonce(key: &[u8; 32], random: &dyn Random, aad: &[u8], plaintext: &[u8]) -> Vec<u8> {
    let mut nonce = [0; NONCE_LEN];
    random.fill(&mut nonce);
    let mut out = nonce.to_vec();
    out.extend_from_slice(&encrypt(key, &nonce, aad, plaintext));
    out
}

/// Decrypts the output of [`encrypt_with_random_nonce`], which starts with its nonce.
pub(crate) fn decrypt_with_stored_nonce(key: &[u8; 32], aad: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError> {
    let (nonce, ciphertext) = encrypted.split_first_chunk::<NONCE_LEN>().ok_or(CipherError)?;
    decrypt(key, nonce, aad, ciphertext)
}

/// Computes the HMAC-SHA256 of the concatenated parts.
pub(crate) fn mac(key: &[u8], parts: &[&[u8]]) -> [u8; 32] {
    let mut mac = <Hmac<Sha256> as KeyInit>::new_from_slice(key).expect("HMAC takes keys of any length");
    for part in parts {
        mac.update(part);
    }
    mac.finalize().into_bytes().into()
}

/// Derives a key from `input_key` with HKDF-SHA256, and writes it to `out`.
pub(crate) fn derive_into(input_key: &[u8; 32], salt: &[u8], info: &[u8], out: &mut [u8; 32]) {
    Hkdf::<Sha256>::new(Some(salt), input_key).expand(info, out).expect("32 bytes is one HKDF block");
}

/// Derives a separate key from `key` for the purpose that `info` describes.
pub(crate) fn subkey(key: &[u8; 32], info: &[u8]) -> Zeroizing<[u8; 32]> {
    let mut out = Zeroizing::new([0; 32]);
    derive_into(key, NO_SALT, info, &mut out);
    out
}

/// Returns the first four bytes of an HMAC-SHA256. That is enough to identify data, but too short to authenticate it.
pub(crate) fn short_mac(key: &[u8], data: &[u8]) -> [u8; 4] {
    let tag = Zeroizing::new(mac(key, &[data]));
    [tag[0], tag[1], tag[2], tag[3]]
}

/// Encodes the context of a key or a ciphertext: `domain` names its purpose, and `parts` are the ids it belongs to.
/// Each item is preceded by its length (u32, little-endian), so that different contexts never give the same bytes.
pub(crate) fn bind(domain: &str, parts: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    for part in std::iter::once(domain.as_bytes()).chain(parts.iter().copied()) {
        out.extend_from_slice(&u32::try_from(part.len()).expect("context parts are short").to_le_bytes());
        out.extend_from_slice(part);
    }
    out
}

/// Compares in constant time, so that the timing does not reveal how much of a forged tag is correct.
pub(crate) fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
    a.ct_eq(b).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
        digits
            .chunks(2)
            .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).expect("ascii"), 16).expect("hex"))
            .collect()
    }

    /// draft-irtf-cfrg-xchacha-03, appendix A.3.1.
    #[test]
    fn xchacha20_poly1305_matches_the_draft() {
        let key: [u8; 32] = std::array::from_fn(|i| 0x80 + u8::try_from(i).expect("small"));
        let nonce: Nonce = std::array::from_fn(|i| 0x40 + u8::try_from(i).expect("small"));
        let aad = hex("50515253 c0c1c2c3 c4c5c6c7");
        let plaintext: &[u8] = b"Ladies and Gentlemen of the class of '99: If I could offer you \
            only one tip for the future, sunscreen would be it.";
        let expected =
            hex("bd6d179d3e83d43b9576579493c0e939572a1700252bfaccbed2902c21396cbb731c7f1b0b4aa6440bf3a82f4eda7e39
             ae64c6708c54c216cb96b72e1213b4522f8c9ba40db5d945b11b69b982c1bb9e3f3fac2bc369488f76b2383565d3fff9
             21f9664c97637da9768812f615c68b13b52e c0875924c1c7987947deafd8780acf49");
        assert_eq!(encrypt(&key, &nonce, &aad, plaintext), expected);
        assert_eq!(decrypt(&key, &nonce, &aad, &expected).as_deref(), Ok(plaintext));
        for bit in 0..expected.len() * 8 {
            let mut damaged_copy = expected.clone();
            damaged_copy[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decrypt(&key, &nonce, &aad, &damaged_copy), Err(CipherError));
        }
    }

    /// RFC 4231, test case 2.
    #[test]
    fn hmac_matches_the_rfc() {
        let expected = hex("5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");
        assert_eq!(mac(b"Jefe", &[b"what do ya want ", b"for nothing?"]).to_vec(), expected);
    }

    #[test]
    fn moving_bytes_between_bound_parts_changes_the_encoding() {
        assert_ne!(bind("d", &[b"ab", b"c"]), bind("d", &[b"a", b"bc"]));
        assert_ne!(bind("d", &[b"ab"]), bind("da", &[b"b"]));
        assert_ne!(bind("d", &[b""]), bind("d", &[]));
    }

    #[test]
    fn bytes_shorter_than_a_nonce_cause_an_error() {
        for len in 0..NONCE_LEN + TAG_LEN {
            assert_eq!(decrypt_with_stored_nonce(&[0; 32], b"", &vec![0; len]), Err(CipherError));
        }
    }
}
