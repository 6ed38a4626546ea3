//! Declares the types that openraft is generic over.
//!
//! Payloads stay bytes, because Raft orders proposals without reading them. The serde derives below only satisfy
//! openraft's bounds. The formats on disk and on the wire are in [`crate::raft::storage::encode`] and
//! [`crate::raft::transport::wire`].

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use openraft::{AsyncRuntime, OptionalSend, TokioInstant, TokioRuntime};
use serde::{Deserialize, Serialize};
use wardroom_log::SnapshotReader;
use wardroom_state::State;
use wardroom_state::refusal::Refusal;

use crate::net::Peer;
use crate::replica::Applied;

openraft::declare_raft_types!(
    /// The types that openraft is generic over.
    pub(crate) TypeConfig:
        D = Proposed,
        R = Outcome,
        NodeId = u64,
        Node = Peer,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = SnapshotData,
        AsyncRuntime = Runtime,
);

pub(crate) type Raft = openraft::Raft<TypeConfig>;
pub(crate) type Entry = openraft::Entry<TypeConfig>;
pub(crate) type LogId = openraft::LogId<u64>;
/// Identifies a leader by its term and its Raft id. In openraft, one term can have several leaders in succession, and a
/// later one always has a higher Raft id.
pub(crate) type LeaderId = openraft::LeaderId<u64>;
pub(crate) type Vote = openraft::Vote<u64>;
pub(crate) type Membership = openraft::Membership<u64, Peer>;
pub(crate) type StoredMembership = openraft::StoredMembership<u64, Peer>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<u64, Peer>;
/// A change of the Raft membership.
///
/// Addresses are changed with its `SetNodes` variant. openraft warns that a wrong address could let another node act
/// under a member's id. That cannot happen here, because a member proves its identity in the TLS handshake.
pub(crate) type MemberChange = openraft::ChangeMembers<u64, Peer>;
pub(crate) type StorageError = openraft::StorageError<u64>;
pub(crate) type StorageIoError = openraft::StorageIOError<u64>;

/// Returns the index of an entry, or 0 if there is none.
pub(crate) fn index_or_zero(entry: Option<LogId>) -> u64 {
    match entry {
        Some(entry) => entry.index,
        None => 0,
    }
}

/// Returns the index that follows an entry. Without an entry, that is the first index of a log, 0.
pub(crate) fn index_after(entry: Option<LogId>) -> u64 {
    match entry {
        Some(entry) => entry.index.saturating_add(1),
        None => 0,
    }
}

/// An encoded `wardroom_state::command::Proposal`. It may hold encrypted values, so `Debug` shows only its length.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proposed(pub(crate) Vec<u8>);

impl fmt::Debug for Proposed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposed({} bytes)", self.0.len())
    }
}

/// The result of applying an entry, returned to the proposer on the manager that proposed it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// Why the state machine refused the proposal. A refused proposal changes nothing.
    #[serde(skip)]
    pub(crate) refusal: Option<Refusal>,
    /// The changes made; `None` for Raft's own entries and for refusals.
    #[serde(skip)]
    pub(crate) applied: Option<Arc<Applied>>,
}

/// The state in a snapshot.
#[allow(clippy::large_enum_variant, reason = "openraft always has it in a box")]
pub(crate) enum SnapshotData {
    OnDisk(SnapshotReader),
    InMemory(State),
}

/// The shortest timeout that openraft may put on a call.
///
/// openraft's timeouts cannot adapt to slow disks, so they are effectively disabled by raising them to this value. The
/// shorter, adaptive deadlines in [`crate::raft::transport::network`] apply instead.
const OPENRAFT_TIMEOUT_MIN: Duration = Duration::from_secs(30);

/// The Tokio runtime for openraft, except that no timeout is shorter than [`OPENRAFT_TIMEOUT_MIN`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Runtime;

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = TokioInstant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type OneshotSender<T: OptionalSend> = <TokioRuntime as AsyncRuntime>::OneshotSender<T>;
    type OneshotReceiver<T: OptionalSend> = <TokioRuntime as AsyncRuntime>::OneshotReceiver<T>;
    type OneshotReceiverError = <TokioRuntime as AsyncRuntime>::OneshotReceiverError;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        TokioRuntime::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration.max(OPENRAFT_TIMEOUT_MIN), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    /// openraft uses this only for its own election timeout, which [`crate::raft::election::timer`] replaces.
    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn oneshot<T: OptionalSend>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>) {
        TokioRuntime::oneshot()
    }
}
