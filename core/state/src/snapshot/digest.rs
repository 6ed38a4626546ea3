//! Computes one hash of the replicated state, so that the states of two managers can be compared.
//!
//! The hash does not include the Raft index, so a log entry that changes nothing leaves the hash unchanged.

use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::encoding::{TYPICAL_ENCODED_SIZE, encode};
use crate::model::audit::AuditArchive;
use crate::store::{BaseState, Feature, Format5, Format6, Format7, Format8, State};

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

        // Name every field, so that adding a field is a compile error here. The fields that are ignored with `_` are
        // already covered by the incremental hash of all objects, or by the hash chain of the audit records.
        let BaseState {
            at_ms,
            cluster,
            nodes: _,
            operators: _,
            removed: _,
            retired_raft_ids,
            secrets: _,
            services: _,
            tasks: _,
            rotations: _,
            file_records: _,
            audit: _,
            audit_length,
            audit_head,
            keys,
        } = &self.base;
        let Format5 {
            networks: _,
            operators_on_managers,
            outside_held_since_ms,
            earlier_changes,
            runners: _,
            runner_nodes: _,
            runners_refused_since_ms,
        } = &self.format5;
        let Format6 { unconfirmed_copies: _, issuer_cas: _, value_expiries: _, monitoring: _, teams: _, refusals } =
            &self.format6;
        let Format7 { suspect_machines: _, access: _, retire_hooks: _ } = &self.format7;
        let Format8 {
            credentials: _,
            removed_with_credentials: _,
            restore_confirmed_at_ms: _,
            rotate_hours: _,
            same_values: _,
            syncing: _,
        } = &self.format8;
        let AuditArchive { records: _, base: archive_base, head: archive_head } = earlier_changes;

        let policies = (operators_on_managers, outside_held_since_ms, runners_refused_since_ms);
        let settings = (cluster, retired_raft_ids, keys, policies);
        let audit_chains = (audit_length, audit_head, archive_base, archive_head);
        let content = (self.format(), at_ms, settings, audit_chains, self.indexes.hash.words());
        if self.supports(Feature::DENIED_CALL_COUNT) {
            sha256_of_encoding(&(content, refusals))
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
        let mut bytes = vec![3];
        bytes.extend(postcard::to_allocvec(&state.base).unwrap());
        assert_eq!(state.digest(), <[u8; 32]>::from(Sha256::digest(&bytes)));
        let before = state.digest();
        state.advance_index(99);
        assert_eq!((state.index(), state.digest()), (99, before));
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
            &|state| state.base.at_ms += 1,
            &|state| state.base.cluster.as_mut().unwrap().autolock = true,
            &|state| state.base.keys.last_dek_order += 1,
            &|state| state.base.nodes.change_all(|object| object.raft_id += 1),
            &|state| state.base.secrets.change_all(|object| object.keep_ms += 1),
            &|state| state.base.file_records.change_all(|object| object.verified = true),
            &|state| state.base.audit_head[0] ^= 1,
            &|state| state.format5.operators_on_managers = !state.format5.operators_on_managers,
            &|state| state.format5.runners_refused_since_ms = Some(1),
            &|state| state.base.services = Objects::default(),
        ];
        for (number, change) in changes.iter().enumerate() {
            assert_ne!(digest_with(change), state.digest(), "change {number}");
        }
    }
}
