//! Creates and reads the serial numbers of certificates. A serial number consists of a marker byte, an index of the
//! replicated state, and a digest.

use rcgen::{PublicKeyData, SerialNumber};
use sha2::{Digest, Sha256};

use crate::issue::IssueRequest;

/// The first byte of a serial number that contains a state index. Older certificates have shorter serial numbers, which
/// contain only a digest.
const MARK: u8 = 1;
/// The most bytes that a serial number may have (RFC 5280).
const BYTES: usize = 20;

/// Builds a certificate's serial number. It uses a digest of the request instead of random bytes, so that certificates
/// for the same key get different numbers, but simulations stay reproducible.
pub(crate) fn new(request: &IssueRequest<'_>, key: &impl PublicKeyData, state_index: u64) -> SerialNumber {
    let mut digest = Sha256::new();
    digest.update(key.subject_public_key_info());
    digest.update(request.now_ms.to_be_bytes());
    digest.update(request.lifetime.as_millis().to_be_bytes());
    digest.update(request.role.organizational_unit());
    digest.update(request.node_id);

    let mut serial = vec![MARK];
    serial.extend_from_slice(&state_index.to_be_bytes());
    serial.extend_from_slice(&digest.finalize());
    serial.truncate(BYTES);
    SerialNumber::from(serial)
}

/// Returns the index of the replicated state that a serial number contains, or 0 if it has none.
pub(crate) fn state_index(serial: &[u8]) -> u64 {
    if serial.len() == BYTES
        && let [MARK, after_mark @ ..] = serial
        && let Some(index) = after_mark.first_chunk()
    {
        return u64::from_be_bytes(*index);
    }
    0
}
