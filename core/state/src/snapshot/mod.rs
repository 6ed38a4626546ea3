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
use crate::store::State;
use crate::store::indexes::{Indexes, hash_all_entries};
use crate::store::subjects::{AccessData, MonitoringData, NodeData, SecretData, ServiceData};

/// The word for the decoded data in error messages, as in "the snapshot is damaged".
const WHAT: &str = "snapshot";

/// A copy of a state that can only be encoded. It shares all objects with the state.
pub struct StateSnapshot(State);

type Encoder<'a> = Serializer<Writer<'a>>;

/// Evaluates `$action` for each `$field` that the format of `$state` stores, in the stored order. It is a macro because
/// encoding and decoding must use the same list, but borrow the state differently.
macro_rules! for_each_stored_field {
    ($state:expr, |$field:ident| $action:expr) => {
        let format = $state.format();
        // Name every field, so that a new one is a compile error or an unused variable until it is in the list below.
        // It must also enter the digest, through `hash_all_entries` or in `State::digest`.
        let State {
            at_ms, cluster, keys, outside_held_since_ms, restore_confirmed_at_ms,
            secrets: SecretData {
                all: secrets, value_expiries, same_values, rotations, erase_old, rotate_hours, retire_hooks,
                credentials, removed_with_credentials, file_records, reads, unconfirmed_copies, memory_copies,
                retire_after, account_notes, database_checks, retired_keys, shared_values, shared_settings,
                erased_keys,
            },
            services: ServiceData { all: services, tasks, syncing, revoked_grants, networks },
            nodes: NodeData { all: nodes, info: node_info, runners: runner_nodes, retired_raft_ids, suspect_machines },
            access: AccessData {
                operators, teams, operators_on_managers, runners, issuer_cas, runners_refused_since_ms, removed, history
            },
            monitoring: MonitoringData { alerts, audit, audit_length, audit_head, earlier_changes, refusals },
            index: _, format_offset: _, indexes: _,
        } = $state;
        // The row of a released format must never change.
        for_each_stored_field!(@rows format, $field, $action,
            3: at_ms cluster nodes operators removed retired_raft_ids secrets services tasks rotations file_records
                audit audit_length audit_head keys;
            4: reads erase_old node_info;
            5: networks operators_on_managers outside_held_since_ms earlier_changes runners runner_nodes
                runners_refused_since_ms;
            6: unconfirmed_copies issuer_cas value_expiries alerts refusals teams;
            7: suspect_machines history retire_hooks;
            8: credentials removed_with_credentials restore_confirmed_at_ms rotate_hours same_values syncing;
            9: memory_copies retire_after account_notes database_checks retired_keys shared_values revoked_grants
                shared_settings erased_keys;
        );
    };
    (@rows $format:ident, $field:ident, $action:expr, $($first_format:literal: $($name:ident)+;)+) => {
        $(if $format >= $first_format {
            $(let $field = $name; $action;)+
        })+
    };
}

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

    fn encode_content(&self, out: &mut Encoder<'_>) -> postcard::Result<()> {
        for_each_stored_field!(self, |field| field.serialize(&mut *out)?);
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
        let index = u64::deserialize(&mut *source)?;
        let mut state = Self { index, format_offset: format - OLDEST_FORMAT, ..Self::default() };
        for_each_stored_field!(&mut state, |field| *field = Deserialize::deserialize(&mut *source)?);
        state.indexes = Indexes::build(&state);
        Ok(state)
    }

    /// Takes a cheap copy of the state, which can be encoded while the manager keeps applying entries.
    pub fn snapshot(&self) -> StateSnapshot {
        StateSnapshot(Self {
            cluster: self.cluster.clone(),
            keys: self.keys.clone(),
            secrets: self.secrets.clone(),
            services: self.services.clone(),
            nodes: self.nodes.clone(),
            access: self.access.clone(),
            monitoring: self.monitoring.clone(),
            // Indexes are not encoded, so the copy needs none.
            indexes: Indexes::default(),
            ..*self
        })
    }
}

impl StateSnapshot {
    /// Encodes the state, and passes the bytes to `sink` in chunks.
    pub fn encode(&self, sink: &mut dyn FnMut(&[u8])) {
        encode_pieces(sink, |out| self.0.encode_whole(out));
    }
}
