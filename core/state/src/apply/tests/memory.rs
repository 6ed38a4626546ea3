//! Limits the memory that a secret takes in the state of every manager.

use sha2::{Digest, Sha256};

use crate::command::{Actor, Command, CreateSecret, NewVersion, Proposal};
use crate::model::audit::AuditRecords;
use crate::model::ids::{SecretId, VersionId, id_from_entropy};
use crate::model::secret::{EncryptedValue, Template};
use crate::store::State;
use crate::testing::Script;
use crate::{decode_proposal, encode_proposal};

/// The most bytes for a secret with a value of 500 bytes. 676 of them are the encrypted value, its key and its digests.
const LIMIT: i64 = 1_200;

/// Creates a secret whose fields are as long as usual.
fn creation(number: u32) -> Proposal {
    let id = |kind: u8| {
        let random = Sha256::new().chain_update([kind]).chain_update(number.to_le_bytes()).finalize();
        id_from_entropy(std::array::from_fn(|place| random[place]))
    };
    let encrypted = EncryptedValue::new(&[1; 72], &[2; 540], [3; 4]);
    let version =
        NewVersion { id: VersionId::new(id(1)), size: 500, encrypted, receipt_digest: [4; 32], fingerprint: [5; 32] };
    let command = Command::CreateSecret(CreateSecret {
        id: SecretId::new(id(0)),
        name: format!("db-password-{number:05}"),
        labels: [].into(),
        max_age_ms: 0,
        template: Template::None,
        schedule: None,
        version,
    });
    let actor = Actor { name: "admin:root".into(), from: "127.0.0.1:43210".into() };
    Proposal { at_ms: 1_800_000_000_000 + i64::from(number), actor, command }
}

/// The memory of what `make` returns. An allocator adds 16 bytes to a block on average.
fn measured<T>(make: impl FnOnce() -> T) -> (T, i64) {
    let mut value = None;
    let used = allocation_counter::measure(|| value = Some(make()));
    (value.unwrap(), used.bytes_current + 16 * used.count_current)
}

/// The state as a manager has it that has applied every entry.
fn applied(secrets: u32) -> State {
    let mut state = Script::new().state;
    state.apply(4, &Proposal { command: Command::RaiseFormat { format: 5 }, ..creation(0) }).unwrap();
    for number in 0..secrets {
        let entry = encode_proposal(&creation(number));
        state.apply(u64::from(number) + 5, &decode_proposal(&entry).unwrap()).unwrap();
    }
    state
}

/// Audit records do not count: their number is limited, so in the long run a new one replaces an old one.
#[test]
fn a_secret_takes_little_more_memory_than_its_value() {
    for secrets in [1_000, 10_000] {
        let (state, applied) = measured(|| applied(secrets));
        let snapshot = state.encode();
        let (_, restored) = measured(|| State::decode(&snapshot).unwrap());
        let audit = postcard::to_allocvec(&state.monitoring.audit).unwrap();
        let (_, audit) = measured(|| postcard::from_bytes::<AuditRecords>(&audit).unwrap());
        let used = [applied, restored].map(|bytes| (bytes - audit) / i64::from(secrets));
        assert!(used.iter().all(|bytes| *bytes <= LIMIT), "applied and restored: {used:?} bytes for each of {secrets}");
        let (_, copied) = measured(|| state.snapshot());
        assert!(copied <= LIMIT / 20 * i64::from(secrets), "{copied} bytes to write a snapshot of {secrets}");
    }
}
