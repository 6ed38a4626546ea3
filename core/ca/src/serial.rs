//! Creates and reads the serial numbers of certificates.
//!
//! A serial number consists of a marker byte, the Raft index at which the issuer looked up the holder's role, and a
//! hash of the request.

use rcgen::{PublicKeyData, SerialNumber};
use sha2::{Digest, Sha256};

use crate::issue::IssueRequest;

/// The first byte of a serial number that records the Raft index at which the holder's role was looked up. Older
/// certificates have shorter serial numbers, which contain only a hash.
const HAS_STATE_INDEX: u8 = 1;
/// The most bytes that a serial number may have (RFC 5280).
const SERIAL_BYTES: usize = 20;
/// Takes the place of the Raft index in a serial number if the holder's role was not read from the replicated state.
pub(crate) const NO_STATE_INDEX: u64 = 0;

/// Builds a certificate's serial number from a marker byte, `state_index`, and a hash of the request and the key.
/// `state_index` is the Raft index at which the issuer looked up the holder's role.
///
/// The hash gives each certificate a different number, even if the key is the same. Random bytes would do that too, but
/// would make simulations irreproducible.
pub(crate) fn new(request: &IssueRequest<'_>, key: &impl PublicKeyData, state_index: u64) -> SerialNumber {
    let mut digest = Sha256::new();
    digest.update(key.subject_public_key_info());
    digest.update(request.now_ms.to_be_bytes());
    digest.update(request.lifetime.as_millis().to_be_bytes());
    digest.update(request.role.organizational_unit());
    digest.update(request.node_id);

    let mut serial = vec![HAS_STATE_INDEX];
    serial.extend_from_slice(&state_index.to_be_bytes());
    serial.extend_from_slice(&digest.finalize());
    serial.truncate(SERIAL_BYTES);
    SerialNumber::from(serial)
}

/// Extracts the Raft index that [`new`] has stored in a serial number, or returns [`NO_STATE_INDEX`].
pub(crate) fn state_index(serial: &[u8]) -> u64 {
    if serial.len() == SERIAL_BYTES
        && let [HAS_STATE_INDEX, after_mark @ ..] = serial
        && let Some(index) = after_mark.first_chunk()
    {
        return u64::from_be_bytes(*index);
    }
    NO_STATE_INDEX
}
