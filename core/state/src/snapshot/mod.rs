//! Encodes, decodes and hashes whole states.
//!
//! The encoding is canonical: a format byte, the index of the last entry, and the content.

mod digest;
mod pieces;

use postcard::ser_flavors::Flavor;
use postcard::{Deserializer, Serializer};
use serde::{Deserialize, Serialize};

use crate::encoding::{DecodeError, OLDEST_FORMAT, check_format, check_no_trailing_bytes, malformed};
use crate::snapshot::pieces::{PIECE_SIZE, Reader, Writer};
use crate::store::indexes::{Indexes, hash_all_entries};
use crate::store::{BaseState, Format4, Format5, Format6, Format7, Format8, State};

/// The word for the decoded data in error messages, as in "the snapshot is damaged".
const WHAT: &str = "snapshot";

/// A copy of a state that can only be encoded. It shares all objects with the state.
pub struct StateSnapshot(State);

type Encoder<'a> = Serializer<Writer<'a>>;

/// Runs `encode`, and passes the bytes that it writes to `sink` in chunks, so that they need not all be in memory at
/// once.
fn encode_pieces(sink: &mut dyn FnMut(&[u8]), encode: impl FnOnce(&mut Encoder<'_>) -> postcard::Result<()>) {
    let mut out = Serializer { output: Writer::new(sink) };
    let result = encode(&mut out).and_then(|()| out.output.finalize());
    result.expect("our types have no unsized sequences and the writer takes every byte");
}

impl State {
    /// Returns the canonical encoding: equal states give equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        // The first pass only measures the size, because a growing vector would need up to three times the memory.
        let mut size = 0;
        encode_pieces(&mut |piece| size += piece.len(), |out| self.encode_whole(out));

        let mut bytes = Vec::with_capacity(size);
        encode_pieces(&mut |piece| bytes.extend_from_slice(piece), |out| self.encode_whole(out));
        bytes
    }

    /// Writes the format, the index and the content.
    fn encode_whole(&self, out: &mut Encoder<'_>) -> postcard::Result<()> {
        (self.format(), self.index).serialize(&mut *out)?;
        self.encode_content(out)
    }

    /// Encodes the state with its format number, but without the Raft index, and passes the bytes to `sink`.
    pub(crate) fn encode_without_index(&self, sink: &mut dyn FnMut(&[u8])) {
        encode_pieces(sink, |out| {
            self.format().serialize(&mut *out)?;
            self.encode_content(out)
        });
    }

    /// Writes the fields that every format has, followed by the fields that each later format has added, up to the
    /// format of this state.
    fn encode_content(&self, out: &mut Encoder<'_>) -> postcard::Result<()> {
        // Name every field, so that adding a field is a compile error here until it is encoded too.
        let BaseState {
            at_ms,
            cluster,
            nodes,
            operators,
            removed,
            retired_raft_ids,
            secrets,
            services,
            tasks,
            rotations,
            file_records,
            audit,
            audit_length,
            audit_head,
            keys,
        } = &self.base;
        (at_ms, cluster, nodes, operators, removed, retired_raft_ids, secrets).serialize(&mut *out)?;
        (services, tasks, rotations, file_records, audit, audit_length, audit_head, keys).serialize(&mut *out)?;
        if self.format() >= 4 {
            self.format4.serialize(&mut *out)?;
        }
        if self.format() >= 5 {
            self.format5.serialize(&mut *out)?;
        }
        if self.format() >= 6 {
            self.format6.serialize(&mut *out)?;
        }
        if self.format() >= 7 {
            self.format7.serialize(&mut *out)?;
        }
        if self.format() >= 8 {
            self.format8.serialize(&mut *out)?;
        }
        Ok(())
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode_pieces(&mut bytes.chunks(PIECE_SIZE).map(<[u8]>::to_vec))
    }

    /// Decodes a state whose bytes arrive in chunks of any size. Each chunk is freed as soon as it has been read.
    pub fn decode_pieces(pieces: &mut dyn Iterator<Item = Vec<u8>>) -> Result<Self, DecodeError> {
        let mut source = Deserializer::from_flavor(Reader::new(pieces));
        let format = u8::deserialize(&mut source).map_err(|_| DecodeError::Empty { what: WHAT })?;
        check_format(WHAT, format)?;

        let mut state = Self::decode_content(&mut source, format).map_err(|error| malformed(WHAT, error))?;
        let trailing_bytes = source.finalize().map_err(|error| malformed(WHAT, error))?;
        check_no_trailing_bytes(WHAT, trailing_bytes)?;
        state.indexes.hash = hash_all_entries(&state);
        Ok(state)
    }

    /// Decodes everything after the format byte, and builds the lookup indexes. Fields that were added after `format`
    /// get their default values.
    fn decode_content<'de>(source: &mut Deserializer<'de, Reader<'de>>, format: u8) -> postcard::Result<Self> {
        let (index, base) = <(u64, BaseState)>::deserialize(&mut *source)?;
        let format4 = if format >= 4 { Format4::deserialize(&mut *source)? } else { Format4::default() };
        let format5 = if format >= 5 { Format5::deserialize(&mut *source)? } else { Format5::default() };
        let format6 = if format >= 6 { Format6::deserialize(&mut *source)? } else { Format6::default() };
        let format7 = if format >= 7 { Format7::deserialize(&mut *source)? } else { Format7::default() };
        let format8 = if format >= 8 { Format8::deserialize(&mut *source)? } else { Format8::default() };
        let indexes = Indexes::build(&base);
        let format_offset = format - OLDEST_FORMAT;
        Ok(Self { index, format_offset, base, format4, format5, format6, format7, format8, indexes })
    }

    /// Takes a cheap copy of the state, which can be encoded while the manager keeps applying entries.
    pub fn snapshot(&self) -> StateSnapshot {
        StateSnapshot(Self {
            index: self.index,
            format_offset: self.format_offset,
            base: self.base.clone(),
            format4: self.format4.clone(),
            format5: self.format5.clone(),
            format6: self.format6.clone(),
            format7: self.format7.clone(),
            format8: self.format8.clone(),
            // Indexes are not encoded, so the copy needs none.
            indexes: Indexes::default(),
        })
    }
}

impl StateSnapshot {
    /// Encodes the state, and passes the bytes to `sink` in chunks.
    pub fn encode(&self, sink: &mut dyn FnMut(&[u8])) {
        encode_pieces(sink, |out| self.0.encode_whole(out));
    }
}
