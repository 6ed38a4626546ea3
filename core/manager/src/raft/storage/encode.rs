//! Encodes votes, log ids, entries and snapshot headers for the disk.
//!
//! Every encoding begins with a version byte. Integers are little-endian. Bytes that do not decode cause an error,
//! never a panic. Memberships are encoded as openraft's types declare them; a test compares them with fixed bytes, in
//! case another version of openraft declares them differently.

use openraft::{CommittedLeaderId, EntryPayload};
use serde::{Deserialize, Serialize};

use crate::raft::types::{Entry, LogId, Proposed, SnapshotMeta, StoredMembership, TypeConfig, Vote};

const VERSION: u8 = 1;

// The first byte of an entry's body says which kind of entry it is.
const BLANK: u8 = 0;
const NORMAL: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// Why bytes from the disk or from a peer were refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("this version of wardroom does not support raft encoding version {0}; upgrade it")]
    Version(u8),
    #[error("cannot decode the {0}")]
    Malformed(&'static str),
}

/// Encodes a vote: the version, the term, the Raft id, and whether the vote is committed.
pub(crate) fn vote(vote: &Vote) -> Vec<u8> {
    let mut out = vec![VERSION];
    out.extend(vote.leader_id.term.to_le_bytes());
    out.extend(vote.leader_id.node_id.to_le_bytes());
    out.push(u8::from(vote.committed));
    out
}

pub(crate) fn decode_vote(bytes: &[u8]) -> Result<Vote, DecodeError> {
    let ([term, node], remainder) = split_integers(strip_version(bytes)?, "vote")?;
    let committed = match remainder {
        [0] => false,
        [1] => true,
        _ => return Err(DecodeError::Malformed("vote")),
    };
    Ok(Vote { committed, ..Vote::new(term, node) })
}

/// Encodes a log id: the version, the term, the leader's Raft id, and the index.
pub(crate) fn log_id(id: &LogId) -> Vec<u8> {
    let mut out = vec![VERSION];
    out.extend(id.leader_id.term.to_le_bytes());
    out.extend(id.leader_id.node_id.to_le_bytes());
    out.extend(id.index.to_le_bytes());
    out
}

pub(crate) fn decode_log_id(bytes: &[u8]) -> Result<LogId, DecodeError> {
    match split_integers(strip_version(bytes)?, "log id")? {
        ([term, node, index], []) => Ok(position(term, node, index)),
        _ => Err(DecodeError::Malformed("log id")),
    }
}

/// Returns the log id of the entry that the leader with the Raft id `node` wrote at `index` in `term`.
pub(crate) fn position(term: u64, node: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term, node), index)
}

/// Encodes a Raft entry for the log on disk: the version, the leader's Raft id, and the body. The term and the index
/// are left out, because the log stores them next to these bytes.
pub(crate) fn entry(entry: &Entry) -> Vec<u8> {
    let mut out = vec![VERSION];
    out.extend(entry.log_id.leader_id.node_id.to_le_bytes());
    write_body(&entry.payload, &mut out);
    out
}

pub(crate) fn decode_entry(term: u64, index: u64, bytes: &[u8]) -> Result<Entry, DecodeError> {
    let ([node], body) = split_integers(strip_version(bytes)?, "log entry")?;
    Ok(Entry { log_id: position(term, node, index), payload: decode_body(body)? })
}

/// Decodes only the log id of an entry, and skips its payload.
pub(crate) fn decode_entry_id(term: u64, index: u64, bytes: &[u8]) -> Result<LogId, DecodeError> {
    let ([node], _body) = split_integers(strip_version(bytes)?, "log entry")?;
    Ok(position(term, node, index))
}

/// Encodes an entry's payload for sending to another manager: the version, followed by the body.
pub(crate) fn payload(payload: &EntryPayload<TypeConfig>) -> Vec<u8> {
    let mut out = vec![VERSION];
    write_body(payload, &mut out);
    out
}

pub(crate) fn decode_payload(bytes: &[u8]) -> Result<EntryPayload<TypeConfig>, DecodeError> {
    decode_body(strip_version(bytes)?)
}

/// Appends an entry's body to `out`: one byte for its kind, followed by its content.
fn write_body(payload: &EntryPayload<TypeConfig>, out: &mut Vec<u8>) {
    match payload {
        EntryPayload::Blank => out.push(BLANK),
        EntryPayload::Normal(Proposed(proposal)) => {
            out.push(NORMAL);
            out.extend_from_slice(proposal);
        }
        EntryPayload::Membership(members) => {
            out.push(MEMBERSHIP);
            out.extend(encode_postcard(members));
        }
    }
}

fn decode_body(bytes: &[u8]) -> Result<EntryPayload<TypeConfig>, DecodeError> {
    match bytes {
        [BLANK] => Ok(EntryPayload::Blank),
        [NORMAL, proposal @ ..] => Ok(EntryPayload::Normal(Proposed(proposal.to_vec()))),
        [MEMBERSHIP, members @ ..] => Ok(EntryPayload::Membership(decode_postcard(members, "membership entry")?)),
        _ => Err(DecodeError::Malformed("log entry")),
    }
}

/// Encodes a stored membership: the version, its position in the log, and its members.
pub(crate) fn stored_membership(membership: &StoredMembership) -> Vec<u8> {
    [vec![VERSION], encode_postcard(membership)].concat()
}

pub(crate) fn decode_stored_membership(bytes: &[u8]) -> Result<StoredMembership, DecodeError> {
    decode_postcard(strip_version(bytes)?, "membership")
}

/// Encodes the header that is stored with a snapshot. `at_ms` is the snapshot's creation time, in Unix milliseconds.
pub(crate) fn snapshot_header(meta: &SnapshotMeta, at_ms: i64) -> Vec<u8> {
    let header = SnapshotHeader {
        at_ms,
        last: meta.last_log_id,
        membership: stored_membership(&meta.last_membership),
        id: meta.snapshot_id.clone(),
    };
    [vec![VERSION], encode_postcard(&header)].concat()
}

/// Decodes a snapshot's header into its metadata and its creation time, in Unix milliseconds.
pub(crate) fn decode_snapshot_header(bytes: &[u8]) -> Result<(SnapshotMeta, i64), DecodeError> {
    let header: SnapshotHeader = decode_postcard(strip_version(bytes)?, "snapshot header")?;
    let meta = SnapshotMeta {
        last_log_id: header.last,
        last_membership: decode_stored_membership(&header.membership)?,
        snapshot_id: header.id,
    };
    Ok((meta, header.at_ms))
}

#[derive(Serialize, Deserialize)]
struct SnapshotHeader {
    at_ms: i64,
    last: Option<LogId>,
    membership: Vec<u8>,
    id: String,
}

/// Checks the version byte, and returns the bytes after it.
fn strip_version(bytes: &[u8]) -> Result<&[u8], DecodeError> {
    match bytes {
        [VERSION, content @ ..] => Ok(content),
        [other_version, ..] => Err(DecodeError::Version(*other_version)),
        [] => Err(DecodeError::Malformed("empty record")),
    }
}

/// Reads `N` integers from the start of `bytes`, and returns them with the remaining bytes. `subject` says what is
/// being decoded, for the error message.
fn split_integers<'a, const N: usize>(
    bytes: &'a [u8],
    subject: &'static str,
) -> Result<([u64; N], &'a [u8]), DecodeError> {
    let mut remainder = bytes;
    let mut integers = [0; N];
    for integer in &mut integers {
        let (head, tail) = remainder.split_first_chunk::<8>().ok_or(DecodeError::Malformed(subject))?;
        *integer = u64::from_le_bytes(*head);
        remainder = tail;
    }
    Ok((integers, remainder))
}

fn encode_postcard(value: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("plain data with known lengths always encodes")
}

/// Decodes a value that must take up all of `bytes`. `subject` says what is being decoded, for the error message.
fn decode_postcard<'a, T: Deserialize<'a>>(bytes: &'a [u8], subject: &'static str) -> Result<T, DecodeError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        _ => Err(DecodeError::Malformed(subject)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::net::Peer;
    use crate::raft::types::Membership;

    fn members() -> Membership {
        let peer = |n: u64| Peer { address: format!("127.0.0.1:{n}"), node_id: format!("node{n}") };
        let nodes: BTreeMap<u64, Peer> = [(1, peer(1)), (2, peer(2)), (u64::MAX, peer(3))].into();
        Membership::new(vec![[1, 2].into(), [1, u64::MAX].into()], nodes)
    }

    fn entries() -> Vec<Entry> {
        let at = position(7, 2, 41);
        [
            EntryPayload::Blank,
            EntryPayload::Normal(Proposed(Vec::new())),
            EntryPayload::Normal(Proposed(vec![1, 0, 255, 9])),
            EntryPayload::Membership(members()),
        ]
        .into_iter()
        .map(|payload| Entry { log_id: at, payload })
        .collect()
    }

    #[test]
    fn votes_and_log_ids_decode_to_what_was_encoded() {
        for expected in [Vote::default(), Vote::new(3, 9), Vote::new_committed(u64::MAX, u64::MAX)] {
            assert_eq!(decode_vote(&vote(&expected)), Ok(expected));
        }
        let id = position(3, 9, u64::MAX);
        assert_eq!(decode_log_id(&log_id(&id)), Ok(id));
    }

    #[test]
    fn entries_decode_to_what_was_encoded_for_disk_and_wire() {
        for expected in entries() {
            let bytes = entry(&expected);
            assert_eq!(decode_entry(7, 41, &bytes).as_ref(), Ok(&expected));
            assert_eq!(decode_entry_id(7, 41, &bytes), Ok(expected.log_id));
            assert_eq!(decode_payload(&payload(&expected.payload)).as_ref(), Ok(&expected.payload));
        }
    }

    #[test]
    fn a_membership_has_the_same_bytes_as_in_earlier_releases() {
        let stored = StoredMembership::new(Some(position(300, 2, 41)), members());
        let expected = [
            &b"\x01\x01\xac\x02\x02)"[..],
            b"\x02\x02\x01\x02\x02\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            b"\x03\x01\x0b127.0.0.1:1\x05node1",
            b"\x02\x0b127.0.0.1:2\x05node2",
            b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x0b127.0.0.1:3\x05node3",
        ];
        assert_eq!(stored_membership(&stored), expected.concat());
    }

    #[test]
    fn snapshot_headers_decode_to_what_was_encoded() {
        for last in [None, Some(position(2, 1, 5000))] {
            let expected = SnapshotMeta {
                last_log_id: last,
                last_membership: StoredMembership::new(last, members()),
                snapshot_id: "2-1-5000".into(),
            };
            assert_eq!(decode_snapshot_header(&snapshot_header(&expected, 17)), Ok((expected, 17)));
        }
    }

    #[test]
    fn a_vote_or_log_id_of_another_length_is_refused() {
        let whole = log_id(&position(1, 2, 3));
        for end in 0..whole.len() {
            assert!(decode_log_id(&whole[..end]).is_err(), "{end}");
            assert!(decode_vote(&whole[..end]).is_err() || end == 18, "{end}");
        }
        assert!(decode_log_id(&[whole, vec![0]].concat()).is_err());
        assert_eq!(decode_vote(&[9]), Err(DecodeError::Version(9)));
    }

    #[test]
    fn random_bytes_cause_an_error_and_no_panic() {
        let mut state = 0x9E37_79B9_7F4A_7C15_u64;
        for length in 0..2_000_usize {
            let bytes: Vec<u8> = std::iter::once(VERSION)
                .chain((0..length % 67).map(|_| {
                    state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    u8::try_from(state >> 56).expect("eight bits")
                }))
                .collect();
            let _ = (decode_vote(&bytes), decode_log_id(&bytes), decode_entry(1, 1, &bytes), decode_payload(&bytes));
            let _ = (decode_stored_membership(&bytes), decode_snapshot_header(&bytes));
        }
    }

    #[test]
    fn a_flipped_bit_in_a_membership_causes_an_error_or_another_membership() {
        let whole = stored_membership(&StoredMembership::new(Some(position(1, 1, 1)), members()));
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            if let Ok(other) = decode_stored_membership(&bytes) {
                assert!(other.membership().nodes().count() < 100);
            }
        }
    }
}
