//! Defines segments: files of zeros with an authenticated header, which names the owner and continues the chain of the
//! previous segment.

use std::sync::Arc;

use wardroom_keys::{Dek, SegmentCipher};

use crate::disk::{DiskFile, NumberedFiles};
use crate::error::{Damage, RecoverError};
use crate::{Identity, frame};

/// The log format that this build reads and writes.
pub const LOG_FORMAT: u16 = 2;
pub(crate) const SEGMENTS: NumberedFiles = NumberedFiles { dir: "log", suffix: ".seg" };
const MAGIC: &[u8; 8] = b"WRDRMLOG";
/// One sector, so that a crash leaves a complete header or none.
pub(crate) const HEADER_LEN: usize = 512;
const MAC_AT: usize = HEADER_LEN - 32;
const SIZE_AT: usize = MAC_AT - 8;
const IDS_AT: usize = 80;
/// Longest id of a cluster or node that fits into a header.
const ID_LEN_MAX: usize = 190;

/// An open segment, with the keys that encrypt and decrypt its records.
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) epoch: u32,
    pub(crate) size: u64,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) cipher: SegmentCipher,
    /// The start of every record's associated data.
    pub(crate) aad: Vec<u8>,
}

/// A header's fields except the identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) epoch: u32,
    pub(crate) number: u64,
    pub(crate) first_seq: u64,
    pub(crate) id: [u8; 16],
    /// The chain value after the last record of the previous segment; zeros in the first segment.
    pub(crate) chain_before: [u8; 32],
    /// Bytes of the whole file.
    pub(crate) size: u64,
}

/// Whether both ids fit into a header.
pub(crate) fn fits(identity: &Identity) -> bool {
    [&identity.cluster, &identity.node].iter().all(|id| (1..=ID_LEN_MAX).contains(&id.len()))
}

pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    // Compare in blocks, because every start reads megabytes of zeros.
    const ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|chunk| chunk == &ZEROS[..chunk.len()])
}

impl Segment {
    /// Derives the segment's keys from the DEK of its epoch, and computes its associated data.
    pub(crate) fn begin(identity: &Identity, dek: &Dek, header: &Header, file: Arc<dyn DiskFile>, size: u64) -> Self {
        let cipher = dek.segment_cipher(&identity.cluster, &identity.node, header.number, header.id);
        let aad = frame::aad_prefix(identity, header);
        Self { number: header.number, epoch: header.epoch, size, file, cipher, aad }
    }
}

impl Header {
    /// Returns the header's bytes, and its MAC, which starts the segment's chain.
    pub(crate) fn encode(&self, identity: &Identity, cipher: &SegmentCipher) -> ([u8; HEADER_LEN], [u8; 32]) {
        let mut out = [0; HEADER_LEN];
        out[..8].copy_from_slice(MAGIC);
        out[8..10].copy_from_slice(&LOG_FORMAT.to_le_bytes());
        out[12..16].copy_from_slice(&self.epoch.to_le_bytes());
        out[16..24].copy_from_slice(&self.number.to_le_bytes());
        out[24..32].copy_from_slice(&self.first_seq.to_le_bytes());
        out[32..48].copy_from_slice(&self.id);
        out[48..80].copy_from_slice(&self.chain_before);
        let mut at = IDS_AT;
        for id in [&identity.cluster, &identity.node] {
            out[at] = u8::try_from(id.len()).expect("ids are checked when the log is opened");
            out[at + 1..][..id.len()].copy_from_slice(id.as_bytes());
            at += 1 + id.len();
        }
        out[SIZE_AT..MAC_AT].copy_from_slice(&self.size.to_le_bytes());
        let mac = cipher.header_mac(&out[..MAC_AT]);
        out[MAC_AT..].copy_from_slice(&mac);
        (out, mac)
    }

    /// Reads the unencrypted fields, and checks the owner. Call [`Header::is_authentic`] next, with the segment's key.
    pub(crate) fn decode(bytes: &[u8; HEADER_LEN], number: u64, identity: &Identity) -> Result<Self, RecoverError> {
        let damaged = |why| RecoverError::Damaged { segment: number, offset: 0, why };
        if &bytes[..8] != MAGIC {
            return Err(damaged(Damage::NotASegment));
        }
        let format = u16::from_le_bytes([bytes[8], bytes[9]]);
        if format > LOG_FORMAT {
            return Err(RecoverError::Newer { segment: number, format });
        }
        if format < LOG_FORMAT {
            return Err(damaged(Damage::UnknownFormat));
        }
        let (cluster, rest) = read_id(&bytes[IDS_AT..SIZE_AT]).ok_or_else(|| damaged(Damage::NoIdentity))?;
        let (node, _) = read_id(rest).ok_or_else(|| damaged(Damage::NoIdentity))?;
        if cluster != identity.cluster {
            return Err(RecoverError::OtherCluster {
                segment: number,
                found: cluster,
                expected: identity.cluster.clone(),
            });
        }
        if node != identity.node {
            return Err(RecoverError::OtherNode { segment: number, found: node, expected: identity.node.clone() });
        }
        let header = Self {
            epoch: u32::from_le_bytes(array(bytes, 12)),
            number: u64::from_le_bytes(array(bytes, 16)),
            first_seq: u64::from_le_bytes(array(bytes, 24)),
            id: array(bytes, 32),
            chain_before: array(bytes, 48),
            size: u64::from_le_bytes(array(bytes, SIZE_AT)),
        };
        if header.number != number {
            return Err(damaged(Damage::HeaderOfAnotherSegment));
        }
        Ok(header)
    }

    /// Returns the start of the chain if the header is authentic.
    pub(crate) fn is_authentic(bytes: &[u8; HEADER_LEN], cipher: &SegmentCipher) -> Option<[u8; 32]> {
        cipher.header_is_authentic(&bytes[..MAC_AT], &bytes[MAC_AT..]).then(|| array(bytes, MAC_AT))
    }
}

fn array<const N: usize>(bytes: &[u8; HEADER_LEN], at: usize) -> [u8; N] {
    *bytes[at..].first_chunk().expect("the offsets are constants within the header")
}

/// Reads an id. Returns `None` if it is damaged, because ids contain only printable characters.
pub(crate) fn read_id(bytes: &[u8]) -> Option<(String, &[u8])> {
    let (len, rest) = bytes.split_first()?;
    let (id, rest) = rest.split_at_checked(usize::from(*len))?;
    let id = std::str::from_utf8(id).ok()?;
    let printable = !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_graphic());
    printable.then(|| (id.to_owned(), rest))
}
