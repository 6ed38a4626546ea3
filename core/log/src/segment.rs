//! Defines segments, the files of the log. A segment is filled with zeros before use.
//!
//! It starts with an authenticated header, which names its cluster and node. The header also contains the last value of
//! the previous segment's MAC chain, so that missing records are noticed.

use std::sync::Arc;

use wardroom_keys::{Dek, SegmentCipher};

use crate::disk::{DiskFile, NumberedFiles};
use crate::error::{Damage, RecoverError};
use crate::{Identity, frame};

/// The log format that this build reads and writes.
pub const LOG_FORMAT: u16 = 2;
pub(crate) const SEGMENTS: NumberedFiles = NumberedFiles { dir: "log", suffix: ".seg" };
const MAGIC: &[u8; 8] = b"WRDRMLOG";
/// The header fills exactly one sector, so that a crash leaves either a complete header or none.
pub(crate) const HEADER_LEN: usize = 512;
// The offsets of the header's fields, which follow the magic.
const FORMAT_AT: usize = 8;
const EPOCH_AT: usize = 12;
const NUMBER_AT: usize = 16;
const FIRST_SEQ_AT: usize = 24;
const SEGMENT_ID_AT: usize = 32;
const CHAIN_BEFORE_AT: usize = 48;
const IDENTITY_AT: usize = 80;
const SIZE_AT: usize = MAC_AT - 8;
const MAC_AT: usize = HEADER_LEN - 32;
/// The maximum length of a cluster id or node id, so that both fit into a header.
const ID_LEN_MAX: usize = 190;

/// An open segment, with the keys that encrypt and decrypt its records.
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) epoch: u32,
    pub(crate) size: u64,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) cipher: SegmentCipher,
    /// The part of the associated data that is the same for all records of this segment.
    pub(crate) aad: Vec<u8>,
}

/// The fields of a segment's header, except for the cluster id and the node id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) epoch: u32,
    pub(crate) number: u64,
    pub(crate) first_seq: u64,
    pub(crate) id: [u8; 16],
    /// The value of the log's MAC chain after the last record of the previous segment. It is all zeros in the first
    /// segment.
    pub(crate) chain_before: [u8; 32],
    /// The size of the whole segment file in bytes.
    pub(crate) size: u64,
}

/// Returns whether the cluster id and the node id are neither empty nor too long for a header.
pub(crate) fn has_valid_id_lengths(identity: &Identity) -> bool {
    [&identity.cluster, &identity.node].iter().all(|id| (1..=ID_LEN_MAX).contains(&id.len()))
}

pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    // Compare in blocks, because every start reads megabytes of zeros.
    const ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|chunk| chunk == &ZEROS[..chunk.len()])
}

impl Segment {
    /// Derives the segment's keys from the DEK of its epoch, and computes its associated data.
    pub(crate) fn new(identity: &Identity, dek: &Dek, header: &Header, file: Arc<dyn DiskFile>, size: u64) -> Self {
        let cipher = dek.segment_cipher(&identity.cluster, &identity.node, header.number, header.id);
        let aad = frame::aad_prefix(identity, header);
        Self { number: header.number, epoch: header.epoch, size, file, cipher, aad }
    }
}

impl Header {
    /// Returns the header's bytes and its MAC. The MAC is also the first value of the chain that links the segment's
    /// records.
    pub(crate) fn encode(&self, identity: &Identity, cipher: &SegmentCipher) -> ([u8; HEADER_LEN], [u8; 32]) {
        let mut out = [0; HEADER_LEN];
        out[..FORMAT_AT].copy_from_slice(MAGIC);
        out[FORMAT_AT..][..size_of::<u16>()].copy_from_slice(&LOG_FORMAT.to_le_bytes());
        out[EPOCH_AT..NUMBER_AT].copy_from_slice(&self.epoch.to_le_bytes());
        out[NUMBER_AT..FIRST_SEQ_AT].copy_from_slice(&self.number.to_le_bytes());
        out[FIRST_SEQ_AT..SEGMENT_ID_AT].copy_from_slice(&self.first_seq.to_le_bytes());
        out[SEGMENT_ID_AT..CHAIN_BEFORE_AT].copy_from_slice(&self.id);
        out[CHAIN_BEFORE_AT..IDENTITY_AT].copy_from_slice(&self.chain_before);

        // The cluster id and the node id each follow a length byte.
        let mut offset = IDENTITY_AT;
        for id in [&identity.cluster, &identity.node] {
            out[offset] = u8::try_from(id.len()).expect("ids are checked when the log is opened");
            out[offset + 1..][..id.len()].copy_from_slice(id.as_bytes());
            offset += 1 + id.len();
        }
        out[SIZE_AT..MAC_AT].copy_from_slice(&self.size.to_le_bytes());

        let mac = cipher.header_mac(&out[..MAC_AT]);
        out[MAC_AT..].copy_from_slice(&mac);
        (out, mac)
    }

    /// Parses the header of segment `number`, and checks its format and its owner. The fields are not authenticated
    /// until [`Header::verify_mac`] has succeeded.
    pub(crate) fn decode(bytes: &[u8; HEADER_LEN], number: u64, identity: &Identity) -> Result<Self, RecoverError> {
        if !bytes.starts_with(MAGIC) {
            return Err(damaged_header(number, Damage::NotASegment));
        }
        let format = u16::from_le_bytes(field_at(bytes, FORMAT_AT));
        if format > LOG_FORMAT {
            return Err(RecoverError::Newer { segment: number, format });
        }
        if format < LOG_FORMAT {
            return Err(damaged_header(number, Damage::UnknownFormat));
        }

        let Some(owner) = read_identity(&bytes[IDENTITY_AT..SIZE_AT]) else {
            return Err(damaged_header(number, Damage::NoIdentity));
        };
        if owner.cluster != identity.cluster {
            let expected = identity.cluster.clone();
            return Err(RecoverError::OtherCluster { segment: number, found: owner.cluster, expected });
        }
        if owner.node != identity.node {
            let expected = identity.node.clone();
            return Err(RecoverError::OtherNode { segment: number, found: owner.node, expected });
        }

        let header = Self {
            epoch: u32::from_le_bytes(field_at(bytes, EPOCH_AT)),
            number: u64::from_le_bytes(field_at(bytes, NUMBER_AT)),
            first_seq: u64::from_le_bytes(field_at(bytes, FIRST_SEQ_AT)),
            id: field_at(bytes, SEGMENT_ID_AT),
            chain_before: field_at(bytes, CHAIN_BEFORE_AT),
            size: u64::from_le_bytes(field_at(bytes, SIZE_AT)),
        };
        if header.number != number {
            return Err(damaged_header(number, Damage::HeaderOfAnotherSegment));
        }
        Ok(header)
    }

    /// Verifies the MAC of a segment's header, and returns it, or `None` if it is wrong. The chain of MACs that links
    /// the segment's records starts from it.
    pub(crate) fn verify_mac(bytes: &[u8; HEADER_LEN], cipher: &SegmentCipher) -> Option<[u8; 32]> {
        let (fields, mac) = bytes.split_at(MAC_AT);
        cipher.header_is_authentic(fields, mac).then(|| field_at(bytes, MAC_AT))
    }
}

fn damaged_header(segment: u64, why: Damage) -> RecoverError {
    RecoverError::Damaged { segment, offset: 0, why }
}

pub(crate) fn field_at<const N: usize>(header: &[u8], offset: usize) -> [u8; N] {
    *header[offset..].first_chunk().expect("the offsets are constants within the header")
}

/// Reads the cluster id and the node id at the start of `bytes`. Returns `None` if either is damaged.
pub(crate) fn read_identity(bytes: &[u8]) -> Option<Identity> {
    let (cluster, after_cluster) = read_id(bytes)?;
    let (node, _) = read_id(after_cluster)?;
    Some(Identity { cluster, node })
}

/// Reads a length byte and an id, and returns the id and the bytes after it. Returns `None` if the id is incomplete,
/// empty, or not printable ASCII.
fn read_id(bytes: &[u8]) -> Option<(String, &[u8])> {
    let (len, after_len) = bytes.split_first()?;
    let (id, after_id) = after_len.split_at_checked(usize::from(*len))?;
    let id = std::str::from_utf8(id).ok()?;
    if id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_graphic()) {
        return None;
    }
    Some((id.to_owned(), after_id))
}
