//! Computes one hash of the replicated state, so that the states of two managers can be compared.
//!
//! The hash does not include the Raft index, so a log entry that changes nothing leaves the hash unchanged.

use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::encoding::Feature;
use crate::encoding::{TYPICAL_ENCODED_SIZE, encode};
use crate::store::State;

impl State {
    /// Returns a SHA-256 hash of the format and the content.
    ///
    /// Since format 5, this is cheap however large the state is: it uses the incremental hash of all objects, which
    /// each command keeps up to date, and the hash of the newest audit record. For earlier formats it hashes the whole
    /// encoded state, because the managers of those releases do so and must get the same result.
    pub fn digest(&self) -> [u8; 32] {
        if !self.supports(Feature::INCREMENTAL_DIGEST) {
            let mut hash = Sha256::new();
            self.encode_without_index(&mut |piece| hash.update(piece));
            return hash.finalize().into();
        }

        // Only the fields that neither the incremental hash nor the hash chain of the audit records covers.
        let Self { at_ms, cluster, keys, outside_held_since_ms, nodes, access, monitoring, .. } = self;
        let archive = &monitoring.earlier_changes;
        let policies = (access.operators_on_managers, outside_held_since_ms, access.runners_refused_since_ms);
        let settings = (cluster, &nodes.retired_raft_ids, keys, policies);
        let audit_chains = (monitoring.audit_length, monitoring.audit_head, archive.base, archive.head);
        let content = (self.format(), at_ms, settings, audit_chains, self.indexes.hash.words());
        if self.supports(Feature::DENIED_CALL_COUNT) {
            sha256_of_encoding(&(content, monitoring.refusals))
        } else {
            sha256_of_encoding(&content)
        }
    }
}

fn sha256_of_encoding(value: &impl Serialize) -> [u8; 32] {
    Sha256::digest(encode(value, Vec::with_capacity(TYPICAL_ENCODED_SIZE))).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::store::objects::Objects;
    use crate::testing::{Script, create};

    #[test]
    fn the_digest_of_an_earlier_format_is_the_hash_of_the_encoding_without_the_index() {
        let mut state = Script::of_format_3(&["db"]).state;
        let mut bytes = state.encode();
        // The index follows the format, and takes one byte because it is small.
        assert_eq!((bytes[0], u64::from(bytes.remove(1))), (3, state.index()));
        assert_eq!(state.digest(), <[u8; 32]>::from(Sha256::digest(&bytes)));
        let before = state.digest();
        state.advance_index(99);
        assert_eq!((state.index(), state.digest()), (99, before));
    }

    #[test]
    fn a_state_that_release_0_6_has_written_keeps_its_bytes_and_its_digest() {
        let bytes = include_bytes!("../../../../tests/upgrade/release-0.6/state");
        let state = State::decode(bytes).unwrap();
        assert_eq!((state.format(), state.encode().as_slice()), (8, bytes.as_slice()));
        assert_eq!(state.digest()[..8], [0xbf, 0x35, 0xc7, 0x97, 0x2b, 0x10, 0xc7, 0xb1]);
    }

    #[test]
    fn every_part_of_the_state_counts() {
        let mut script = Script::with_web(&["db"]);
        script.play(Command::RaiseFormat { format: 5 });
        script.play(create("key"));
        let state = &script.state;
        let digest_with = |change: &dyn Fn(&mut State)| {
            let mut changed = state.clone();
            change(&mut changed);
            // Decoding hashes all objects again.
            State::decode(&changed.encode()).unwrap().digest()
        };
        assert_eq!(digest_with(&|_| {}), state.digest());
        let changes: [&dyn Fn(&mut State); 10] = [
            &|state| state.at_ms += 1,
            &|state| state.cluster.as_mut().unwrap().autolock = true,
            &|state| state.keys.last_dek_order += 1,
            &|state| state.nodes.all.change_all(|object| object.raft_id += 1),
            &|state| state.secrets.all.change_all(|object| object.keep_ms += 1),
            &|state| state.secrets.file_records.change_all(|object| object.verified = true),
            &|state| state.monitoring.audit_head[0] ^= 1,
            &|state| state.access.operators_on_managers = !state.access.operators_on_managers,
            &|state| state.access.runners_refused_since_ms = Some(1),
            &|state| state.services.all = Objects::default(),
        ];
        for (number, change) in changes.iter().enumerate() {
            assert_ne!(digest_with(change), state.digest(), "change {number}");
        }
    }
}
