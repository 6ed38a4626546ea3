//! Converts Raft messages between openraft's types and the protos, and checks them.
//!
//! A message with a missing part is refused as malformed.

use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};
use tonic::Status;
use wardroom_api::v1;
use wardroom_api::v1::append_response::Outcome;

use crate::raft::storage::encode::{self, DecodeError};
use crate::raft::types::{Entry, LogId, SnapshotMeta, TypeConfig, Vote, index_after};

/// An error of a follower that the leader acts on.
///
/// It is sent as the text of a gRPC status, also between managers of different releases. Do not change the texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FollowerError {
    /// The follower's disk has no space for an append.
    DiskFull,
    /// The follower is missing an entry that it has acknowledged.
    EntriesLost,
}

impl FollowerError {
    pub(crate) fn message(self) -> &'static str {
        match self {
            Self::DiskFull => "the disk of this manager is almost full",
            Self::EntriesLost => "this manager has lost entries",
        }
    }

    /// Returns `None` if the status reports any other error.
    pub(crate) fn from_status(status: &Status) -> Option<Self> {
        [Self::DiskFull, Self::EntriesLost].into_iter().find(|error| error.message() == status.message())
    }
}

pub(crate) fn encode_vote(vote: &Vote) -> v1::VoteId {
    v1::VoteId { term: vote.leader_id.term, node: vote.leader_id.node_id, committed: vote.committed }
}

pub(crate) fn decode_vote(message: Option<v1::VoteId>) -> Result<Vote, DecodeError> {
    let message = message.ok_or(DecodeError::Malformed("vote of a message"))?;
    Ok(Vote { committed: message.committed, ..Vote::new(message.term, message.node) })
}

fn encode_position(id: LogId) -> v1::LogPosition {
    v1::LogPosition { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
}

pub(crate) fn decode_position(message: v1::LogPosition) -> LogId {
    encode::position(message.term, message.node, message.index)
}

fn encode_entry(entry: &Entry) -> v1::Entry {
    v1::Entry { position: Some(encode_position(entry.log_id)), payload: encode::payload(&entry.payload) }
}

pub(crate) fn encode_append_request(request: &AppendEntriesRequest<TypeConfig>) -> v1::AppendRequest {
    v1::AppendRequest {
        vote: Some(encode_vote(&request.vote)),
        previous: request.prev_log_id.map(encode_position),
        committed: request.leader_commit.map(encode_position),
        entries: request.entries.iter().map(encode_entry).collect(),
        previous_is_acknowledged: false, // set by the caller, which knows what the follower has acknowledged
    }
}

/// Decodes an append request, and checks that its entries have consecutive indexes after the previous entry. Otherwise
/// a message could leave a gap in the log.
pub(crate) fn decode_append_request(
    message: v1::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, DecodeError> {
    let prev_log_id = message.previous.map(decode_position);
    let mut expected_index = index_after(prev_log_id);
    let mut entries = Vec::with_capacity(message.entries.len());
    for entry in message.entries {
        let log_id = decode_position(entry.position.ok_or(DecodeError::Malformed("position of an entry"))?);
        if log_id.index != expected_index {
            return Err(DecodeError::Malformed("sequence of entries"));
        }
        expected_index = expected_index.saturating_add(1);
        entries.push(Entry { log_id, payload: encode::decode_payload(&entry.payload)? });
    }

    Ok(AppendEntriesRequest {
        vote: decode_vote(message.vote)?,
        prev_log_id,
        entries,
        leader_commit: message.committed.map(decode_position),
    })
}

pub(crate) fn encode_append_response(response: &AppendEntriesResponse<u64>) -> v1::AppendResponse {
    let outcome = match response {
        AppendEntriesResponse::Success => Some(Outcome::Success(true)),
        AppendEntriesResponse::PartialSuccess(matched) => matched.map(|id| Outcome::Partial(encode_position(id))),
        AppendEntriesResponse::Conflict => Some(Outcome::Conflict(true)),
        AppendEntriesResponse::HigherVote(vote) => Some(Outcome::HigherVote(encode_vote(vote))),
    };
    v1::AppendResponse { outcome, ..v1::AppendResponse::default() }
}

pub(crate) fn decode_append_response(message: v1::AppendResponse) -> Result<AppendEntriesResponse<u64>, DecodeError> {
    let outcome = message.outcome.ok_or(DecodeError::Malformed("answer to an append"))?;
    Ok(match outcome {
        Outcome::Success(_) => AppendEntriesResponse::Success,
        Outcome::Partial(matched) => AppendEntriesResponse::PartialSuccess(Some(decode_position(matched))),
        Outcome::Conflict(_) => AppendEntriesResponse::Conflict,
        Outcome::HigherVote(vote) => AppendEntriesResponse::HigherVote(decode_vote(Some(vote))?),
    })
}

pub(crate) fn encode_vote_request(request: &VoteRequest<u64>) -> v1::VoteRequest {
    v1::VoteRequest {
        vote: Some(encode_vote(&request.vote)),
        last: request.last_log_id.map(encode_position),
        pre_vote: false,
    }
}

pub(crate) fn decode_vote_request(message: v1::VoteRequest) -> Result<VoteRequest<u64>, DecodeError> {
    Ok(VoteRequest::new(decode_vote(message.vote)?, message.last.map(decode_position)))
}

pub(crate) fn encode_vote_response(response: &VoteResponse<u64>) -> v1::VoteResponse {
    v1::VoteResponse {
        vote: Some(encode_vote(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.map(encode_position),
        is_led: false,
    }
}

pub(crate) fn decode_vote_response(message: v1::VoteResponse) -> Result<VoteResponse<u64>, DecodeError> {
    Ok(VoteResponse::new(decode_vote(message.vote)?, message.last.map(decode_position), message.granted))
}

/// Encodes the header that is sent before a snapshot's data. `size` is the length of that data in bytes.
pub(crate) fn encode_snapshot_header(leader_vote: &Vote, meta: &SnapshotMeta, size: u64) -> v1::SnapshotHeader {
    v1::SnapshotHeader {
        vote: Some(encode_vote(leader_vote)),
        last: meta.last_log_id.map(encode_position),
        membership: encode::stored_membership(&meta.last_membership),
        snapshot_id: meta.snapshot_id.clone(),
        size,
    }
}

pub(crate) fn decode_snapshot_header(header: v1::SnapshotHeader) -> Result<(Vote, SnapshotMeta), DecodeError> {
    let meta = SnapshotMeta {
        last_log_id: header.last.map(decode_position),
        last_membership: encode::decode_stored_membership(&header.membership)?,
        snapshot_id: header.snapshot_id,
    };
    Ok((decode_vote(header.vote)?, meta))
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::raft::types::{Membership, Proposed, StoredMembership};

    fn request() -> AppendEntriesRequest<TypeConfig> {
        let entry = |index, payload| Entry { log_id: encode::position(2, 1, index), payload };
        AppendEntriesRequest {
            vote: Vote::new_committed(2, 1),
            prev_log_id: Some(encode::position(1, 3, 9)),
            entries: vec![entry(10, EntryPayload::Blank), entry(11, EntryPayload::Normal(Proposed(vec![1, 2])))],
            leader_commit: Some(encode::position(1, 3, 8)),
        }
    }

    #[test]
    fn an_append_request_decodes_to_what_was_encoded() {
        let expected = request();
        let back = decode_append_request(encode_append_request(&expected)).expect("well formed");
        assert_eq!(format!("{back:?}"), format!("{expected:?}"));
        assert_eq!(back.entries, expected.entries);
    }

    #[test]
    fn an_append_with_a_gap_or_without_a_vote_is_malformed() {
        let mut holed = encode_append_request(&request());
        holed.entries.remove(0);
        assert_eq!(decode_append_request(holed).err(), Some(DecodeError::Malformed("sequence of entries")));
        let voteless = v1::AppendRequest { vote: None, ..encode_append_request(&request()) };
        assert_eq!(decode_append_request(voteless).err(), Some(DecodeError::Malformed("vote of a message")));
    }

    #[test]
    fn append_responses_decode_to_what_was_encoded() {
        for expected in [
            AppendEntriesResponse::Success,
            AppendEntriesResponse::PartialSuccess(Some(encode::position(1, 1, 4))),
            AppendEntriesResponse::Conflict,
            AppendEntriesResponse::HigherVote(Vote::new(9, 2)),
        ] {
            assert_eq!(decode_append_response(encode_append_response(&expected)), Ok(expected));
        }
        assert!(decode_append_response(v1::AppendResponse::default()).is_err());
    }

    #[test]
    fn vote_messages_decode_to_what_was_encoded() {
        let expected = VoteRequest::new(Vote::new(4, 2), None);
        assert_eq!(decode_vote_request(encode_vote_request(&expected)), Ok(expected));
        let expected = VoteResponse::new(Vote::new(4, 2), Some(encode::position(3, 1, 7)), true);
        assert_eq!(decode_vote_response(encode_vote_response(&expected)), Ok(expected));
    }

    #[test]
    fn a_snapshot_header_decodes_to_what_was_encoded() {
        let last = Some(encode::position(3, 1, 7));
        let meta = SnapshotMeta {
            last_log_id: last,
            last_membership: StoredMembership::new(last, Membership::default()),
            snapshot_id: "3-1-7".into(),
        };
        let header = encode_snapshot_header(&Vote::new_committed(3, 1), &meta, 12);
        assert_eq!(header.size, 12);
        assert_eq!(decode_snapshot_header(header), Ok((Vote::new_committed(3, 1), meta)));
    }
}
