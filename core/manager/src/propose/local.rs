//! Writes changes to Raft's log on the leader, and waits until they are applied.
//!
//! [`LocalProposer`] adds the cluster's time, encodes the changes, and refuses those for which the disks have no space.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockWriteGuard, OwnedSemaphorePermit, RwLock, Semaphore};
use tokio::time::Instant;
use wardroom_keys::failpoint::is_planted;
use wardroom_state::command::{Actor, Command, Proposal};
use wardroom_state::encode_proposal;
use wardroom_state::event::Event;

use crate::cluster_time::{ClusterTime, TOLERANCE_MS};
use crate::config::ManagerConfig;
use crate::entry_limits::{
    ENTRY_OVERHEAD, PROPOSAL_BYTES_MAX, RESERVED_FOR_SMALL_ENTRIES, fits_on_full_disk, is_small,
};
use crate::raft::{Consensus, DEADLINE, DiskSpace, Members, Outcome, ProposeError, StopReason};
use crate::replica::Replica;
use crate::status_table::ManagerStatuses;

/// On a nearly full disk, this many of the remaining bytes are kept for commands that remove data, so that space can
/// still be freed.
const RESERVED_FOR_REMOVALS: usize = 64 << 10;

/// The maximum total size of the proposals that are in flight, that is, checked for disk space but not written yet.
///
/// This much fits into one segment file of the log. So once the log has preallocated its next segment, there is room
/// for all of them.
const IN_FLIGHT_MAX: usize = 2 * (PROPOSAL_BYTES_MAX + ENTRY_OVERHEAD);

/// How long a leader with a full disk is given to hand over to another manager. During that time proposals get an error
/// that makes them retry. Afterwards they fail with "disk full".
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// A follower that is behind and has accepted no entry for this long counts as stuck, and not just as slow.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// The managers with a full disk by node id, each with its hostname and the number of bytes that it can still write.
type FullDisks = BTreeMap<String, (String, u64)>;

/// A change that a quorum has stored and this manager has applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The Raft index of the change.
    pub index: u64,
    pub events: Vec<Event>,
}

impl Committed {
    /// Converts the outcome of an applied entry. Returns an error if the state machine refused the change.
    pub(crate) fn from_outcome(index: u64, outcome: Outcome) -> Result<Self, ProposeError> {
        if let Some(refusal) = outcome.refusal {
            return Err(refusal.into());
        }
        let events = outcome.applied.map_or_default(|applied| applied.events.clone());
        Ok(Self { index, events })
    }

    /// Creates the result for a committed change whose events are unknown, because this manager did not apply the log
    /// entry itself.
    pub(crate) fn without_events(index: u64) -> Self {
        Self { index, events: Vec::new() }
    }
}

/// Returns an encoded proposal unchanged, or an error if it is too large to replicate.
pub(crate) fn check_size(bytes: Vec<u8>) -> Result<Vec<u8>, ProposeError> {
    if bytes.len() > PROPOSAL_BYTES_MAX {
        return Err(ProposeError::TooLarge { bytes: bytes.len() });
    }
    Ok(bytes)
}

/// Whether a command of `bytes` bytes may be written although disks are full. Only commands that free space or that
/// must be recorded qualify, and only if they fit into the leader's remaining `space`.
fn may_use_last_space(space: DiskSpace, command: &Command, bytes: usize) -> bool {
    if frees_space(command) {
        space.fits(bytes + RESERVED_FOR_SMALL_ENTRIES)
    } else if must_be_recorded(command) {
        space.fits(bytes + RESERVED_FOR_REMOVALS + RESERVED_FOR_SMALL_ENTRIES)
    } else {
        false
    }
}

/// Whether a command has to be written even if disks are full.
///
/// That applies to reports from nodes, because tasks keep running and the cluster state would otherwise become wrong.
/// It also applies to audit records of access, because a backup cannot be made without one.
fn must_be_recorded(command: &Command) -> bool {
    matches!(
        command,
        Command::Report { .. }
            | Command::ReportWithReads { .. }
            | Command::ReportWithSwarms { .. }
            | Command::ReportWithSyncing { .. }
            | Command::ReportWithMemory { .. }
            | Command::SetNodeState { .. }
            | Command::NoteUnknownNode { .. }
            | Command::RecordKeys { .. }
            | Command::NoteAccess { .. }
    )
}

/// Whether a command removes data, or may be needed before a removal. For example, a secret can be removed only after
/// the tasks that use it have been stopped.
fn frees_space(command: &Command) -> bool {
    match command {
        Command::RevokeSecret { .. }
        | Command::ShredSecret { .. }
        | Command::RemoveSecret { .. }
        | Command::DestroyVersions { .. }
        | Command::EraseOld { .. }
        | Command::RemoveService { .. }
        | Command::RemoveNode { .. }
        | Command::ChangeTasks { .. }
        // Since tasks keep changing, a rotation must be able to roll back.
        | Command::AdvanceRotation { .. }
        | Command::SteerRotation { .. } => true,
        Command::All(commands) => commands.iter().all(frees_space),
        _ => false,
    }
}

/// Writes changes to this manager's Raft log. Cheap to clone.
#[derive(Clone)]
pub(crate) struct LocalProposer {
    pub(crate) consensus: Consensus,
    pub(crate) replica: Replica,
    pub(crate) time: ClusterTime,
    managers: ManagerStatuses,
    pub(crate) config: Arc<ManagerConfig>,
    /// When this leader began to refuse changes because of full disks.
    full_since: Arc<Mutex<Option<Instant>>>,
    /// Limits the total size of the proposals that are being written to [`IN_FLIGHT_MAX`]. Each permit stands for one
    /// byte.
    pub(crate) in_flight: Arc<Semaphore>,
    /// Proposals hold this lock for reading. A leader that steps down holds it for writing, so that no new proposal
    /// starts.
    proposal_lock: Arc<RwLock<()>>,
}

impl LocalProposer {
    pub(crate) fn new(
        consensus: Consensus,
        replica: Replica,
        time: ClusterTime,
        managers: ManagerStatuses,
        config: Arc<ManagerConfig>,
    ) -> Self {
        let in_flight = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
        Self {
            consensus,
            replica,
            time,
            managers,
            config,
            full_since: Arc::default(),
            in_flight,
            proposal_lock: Arc::default(),
        }
    }

    /// Proposes a change and returns once it is applied here.
    pub(crate) async fn propose(&self, mut proposal: Proposal) -> Result<Committed, ProposeError> {
        let deadline = Instant::now() + DEADLINE;
        let Ok(_guard) = tokio::time::timeout_at(deadline, self.proposal_lock.read()).await else {
            return Err(ProposeError::NotLeader { leader: None });
        };
        // Take the timestamp again, because the cluster's time may have been set back while this proposal waited for
        // the lock.
        proposal.at_ms = self.now_ms();
        let bytes = check_size(encode_proposal(&proposal))?;

        // Earlier proposals hold their permits until they are committed. So this times out if there is no quorum.
        let Ok(permit) = tokio::time::timeout_at(deadline, self.reserve_in_flight(bytes.len())).await else {
            return Err(ProposeError::NotLeader { leader: None });
        };
        if self.consensus.is_leader() {
            let own_space = self.consensus.log.check_space(IN_FLIGHT_MAX).await;
            self.check_disk_space(own_space, &proposal.command, bytes.len())?;
        }

        let (index, outcome) = self.write(bytes, Some(permit), deadline).await?;
        Committed::from_outcome(index, outcome)
    }

    /// Waits until a proposal of this size can be written without the unfinished writes exceeding [`IN_FLIGHT_MAX`]
    /// bytes in total. Hold the permit until the proposal is written.
    async fn reserve_in_flight(&self, bytes: usize) -> OwnedSemaphorePermit {
        let entry_bytes = u32::try_from(bytes + ENTRY_OVERHEAD).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.in_flight).acquire_many_owned(entry_bytes).await;
        permit.expect("the semaphore is never closed")
    }

    /// Passes an encoded proposal to Raft, and waits for its index and outcome until the deadline.
    ///
    /// The write runs in its own task, which keeps `permit` until Raft is done. That may be after the deadline, or
    /// after this future was dropped, as happens when the call of a forwarding manager times out.
    async fn write(
        &self,
        bytes: Vec<u8>,
        permit: Option<OwnedSemaphorePermit>,
        deadline: Instant,
    ) -> Result<(u64, Outcome), ProposeError> {
        let consensus = self.consensus.clone();
        let mut write = Box::pin(async move {
            let result = consensus.write(bytes).await;
            drop(permit);
            result
        });
        // Poll the write once before spawning it, so that Raft gets the proposal right now. The caller may have just
        // checked the term, and by the time a spawned task runs, this manager could be leading in another term.
        if let Some(result) = (&mut write).now_or_never() {
            return result;
        }
        match tokio::time::timeout_at(deadline, tokio::spawn(write)).await {
            Ok(Ok(result)) => result,
            Ok(Err(join_error)) => Err(ProposeError::Stopped(StopReason::Task(Arc::new(join_error)))),
            Err(_elapsed) => Err(ProposeError::NoQuorum),
        }
    }

    /// Sets the cluster's time back to `at_ms`. Other proposals are blocked until that is applied, because their later
    /// timestamps would move the time forward again.
    pub(crate) async fn set_time_back(&self, at_ms: i64) -> Result<(), ProposeError> {
        let deadline = Instant::now() + DEADLINE;
        let Ok(_guard) = tokio::time::timeout_at(deadline, self.block_proposals()).await else {
            return Err(ProposeError::NoQuorum);
        };
        let proposal = Proposal { at_ms, actor: system_actor(), command: Command::SetTimeBack };
        let (index, outcome) = self.write(encode_proposal(&proposal), None, deadline).await?;
        Committed::from_outcome(index, outcome)?;
        Ok(())
    }

    /// Refuses a change for which this leader or a quorum has no disk space. An entry that the other managers cannot
    /// write would block every entry behind it. Removals and essential records may still use the last free space.
    ///
    /// Also remembers since when changes are being refused, to give a leader with a full disk time to hand over.
    fn check_disk_space(&self, own_space: DiskSpace, command: &Command, bytes: usize) -> Result<(), ProposeError> {
        // Other proposals have passed this check but are not written yet. Subtract the space that they are about to
        // use.
        let all_in_flight = IN_FLIGHT_MAX - self.in_flight.available_permits();
        let others_in_flight = all_in_flight.saturating_sub(bytes + ENTRY_OVERHEAD) as u64;
        let own_space = match own_space {
            DiskSpace::Remaining(remaining) => DiskSpace::Remaining(remaining.saturating_sub(others_in_flight)),
            DiskSpace::Enough => DiskSpace::Enough,
        };

        let full_disks = self.full_disks(own_space);
        let mut full_since = self.full_since.lock();
        if full_disks.is_empty() {
            *full_since = None;
            return Ok(());
        }

        let members = self.consensus.members();
        let voters_with_space = members.voters.values().filter(|peer| !full_disks.contains_key(&peer.node_id)).count();
        let quorum_has_space = voters_with_space >= members.quorum_size();
        if own_space == DiskSpace::Enough && quorum_has_space {
            *full_since = None;
            return Ok(());
        }
        if may_use_last_space(own_space, command, bytes)
            && (quorum_has_space || self.fits_on_enough_voters(&members, &full_disks, others_in_flight, bytes))
        {
            return Ok(());
        }

        let first_refusal = *full_since.get_or_insert_with(Instant::now);
        if quorum_has_space && first_refusal.elapsed() < HANDOVER_TIMEOUT {
            // A manager with free space will take over soon. This error makes the caller try again.
            return Err(ProposeError::NotLeader { leader: None });
        }
        let hostnames: Vec<_> = full_disks.into_values().map(|(hostname, _)| hostname).collect();
        Err(ProposeError::DiskFull { manager: hostnames.join(", ") })
    }

    /// Returns the managers whose disk is full. For the other managers this comes from their last status. For this
    /// manager it comes from `own_space`, which is more recent.
    fn full_disks(&self, own_space: DiskSpace) -> FullDisks {
        let mut full_disks = self.managers.with_full_disk();
        full_disks.remove(&self.config.node_id);
        if let DiskSpace::Remaining(remaining) = own_space {
            full_disks.insert(self.config.node_id.clone(), (self.config.hostname.clone(), remaining));
        }
        full_disks
    }

    /// Whether a proposal of `bytes` bytes still fits on enough voters, at a time when a quorum cannot be formed
    /// without managers whose disks are nearly full.
    ///
    /// A small proposal only has to fit on a quorum. A large one must fit on as many voters as are still replicating,
    /// because a voter that cannot write it would get no later entry either, not even a removal that would free space.
    fn fits_on_enough_voters(
        &self,
        members: &Members,
        full_disks: &FullDisks,
        others_in_flight: u64,
        bytes: usize,
    ) -> bool {
        let mut fitting_voters = 0;
        for (raft_id, peer) in &members.voters {
            let fits = match full_disks.get(&peer.node_id) {
                Some((_, remaining)) if peer.node_id != self.config.node_id => {
                    fits_on_full_disk(remaining.saturating_sub(others_in_flight), members.lag(*raft_id), bytes)
                }
                // The voter has free space, or is this leader, whose space the caller has checked.
                _ => true,
            };
            if fits {
                fitting_voters += 1;
            }
        }

        if fitting_voters < members.quorum_size() {
            return false;
        }
        if is_small(bytes) {
            return true;
        }
        let stuck_voters = members
            .voters
            .iter()
            .filter(|(raft_id, peer)| self.is_stuck(&peer.node_id, members.lag(**raft_id), full_disks))
            .count();
        fitting_voters >= members.voters.len() - stuck_voters
    }

    /// Whether a follower has stopped replicating because of its full disk. That is assumed if it is more than one
    /// entry behind (`lag`), and has accepted nothing for `STUCK_AFTER`.
    fn is_stuck(&self, node_id: &str, lag: Option<u64>, full_disks: &FullDisks) -> bool {
        let is_full_follower = node_id != self.config.node_id && full_disks.contains_key(node_id);
        let is_up_to_date = lag.is_some_and(|lag| lag <= 1);
        is_full_follower && !is_up_to_date && !self.managers.has_progressed(node_id, STUCK_AFTER)
    }

    /// Returns the cluster's time for a change that is proposed now, in Unix milliseconds.
    pub(crate) fn now_ms(&self) -> i64 {
        self.replica.read(|state| self.time.change_timestamp_ms(state))
    }

    /// Writes a proposal to the log, provided that this manager leads in `term`. `bytes` is the encoded form of
    /// `proposal`.
    ///
    /// The proposing manager usually learns the result by applying the entry itself. It relies on the result in the
    /// reply only if it does not get to see the entry, for example because it receives a snapshot instead.
    pub(crate) async fn propose_in_term(&self, term: u64, proposal: &Proposal, bytes: Vec<u8>) -> LeaderReply {
        let deadline = Instant::now() + DEADLINE;
        let Ok(_guard) = tokio::time::timeout_at(deadline, self.proposal_lock.read()).await else {
            return LeaderReply::NotAccepted;
        };
        let Ok(permit) = tokio::time::timeout_at(deadline, self.reserve_in_flight(bytes.len())).await else {
            return LeaderReply::NotAccepted;
        };
        let own_space = self.consensus.log.check_space(IN_FLIGHT_MAX).await;

        // There must be no `await` between this check and the write, or this manager could be in another term by then.
        if !self.consensus.is_leader_in_term(term) {
            return LeaderReply::NotAccepted;
        }
        let now_ms = self.now_ms();
        if proposal.at_ms > now_ms.saturating_add(TOLERANCE_MS) && !is_planted("time.own-clock") {
            return LeaderReply::TooFarAhead { leader_time_ms: now_ms };
        }
        match self.check_disk_space(own_space, &proposal.command, bytes.len()) {
            Ok(()) => {}
            Err(ProposeError::DiskFull { manager }) => return LeaderReply::DiskFull { manager },
            Err(_) => return LeaderReply::NotAccepted,
        }

        match self.write(bytes, Some(permit), deadline).await {
            Ok((_, outcome)) if outcome.refusal.is_some() => LeaderReply::Refused,
            Ok((index, _)) => LeaderReply::Applied(index),
            Err(_) => LeaderReply::Unknown,
        }
    }

    /// Waits until a quorum has confirmed that this manager leads, and everything committed before is applied here.
    /// Returns the index of the last of those entries.
    pub(crate) async fn confirm_leadership(&self) -> Result<u64, ProposeError> {
        let confirmation = tokio::time::timeout(DEADLINE, async {
            let _guard = self.proposal_lock.read().await;
            self.consensus.confirm_leadership().await
        });
        confirmation.await.unwrap_or(Err(ProposeError::NotLeader { leader: None }))
    }

    /// Waits for all running proposals to finish, and makes new ones wait until the guard is dropped.
    ///
    /// Call this with a timeout, because without a quorum the running proposals take a long time to give up.
    pub(crate) async fn block_proposals(&self) -> OwnedRwLockWriteGuard<()> {
        Arc::clone(&self.proposal_lock).write_owned().await
    }
}

/// Returns the actor `system`, which is recorded for changes that the managers make on their own and not for an
/// operator.
pub(crate) fn system_actor() -> Actor {
    Actor { name: "system".to_owned(), from: "local".to_owned() }
}

/// The leader's reply to a forwarded proposal.
#[derive(Clone, Debug)]
pub(crate) enum LeaderReply {
    /// Nothing was written, and the proposal may be sent again.
    NotAccepted,
    /// The proposal was not written for lack of disk space. `manager` names all managers with a full disk.
    DiskFull { manager: String },
    /// Nothing was written, because the proposal's time is too far ahead of the leader's.
    TooFarAhead { leader_time_ms: i64 },
    /// The leader does not know the result. The proposal may or may not be in the log.
    Unknown,
    /// The proposal was committed to the log, but the state machine refused it, so it changed nothing.
    Refused,
    /// The proposal was applied at this index.
    Applied(u64),
}

#[cfg(test)]
mod tests {
    use wardroom_state::model::ids::{NodeId, RotationId, SecretId};
    use wardroom_state::model::rotation::RotationPhase;

    use super::*;

    #[test]
    fn a_full_disk_still_accepts_reports_and_removals_that_fit() {
        let secret = SecretId::new("s");
        let report =
            Command::Report { node: NodeId::new("n"), tasks: Vec::new(), receipts: Vec::new(), inventory: false };
        let revoke = Command::RevokeSecret { secret: secret.clone(), version: None, expected: None };
        let shred = Command::ShredSecret { secret: secret.clone(), version: None, expected: None };
        let read = Command::NoteAccess { action: "backup.read".into(), object: String::new(), detail: String::new() };
        let destroy = Command::DestroyVersions { secret: secret.clone(), versions: vec![1], why: String::new() };
        let remove = Command::RemoveSecret { secret };
        let left = DiskSpace::Remaining(RESERVED_FOR_SMALL_ENTRIES as u64 + 100);
        let (rotation, phase) = (RotationId::new("r"), RotationPhase::RollingBack);
        let roll_back = Command::AdvanceRotation { rotation, phase, progress: Vec::new(), message: String::new() };
        for command in [&revoke, &shred, &remove, &roll_back, &Command::All(vec![destroy.clone(), remove.clone()])] {
            assert!(may_use_last_space(left, command, 100));
            assert!(!may_use_last_space(left, command, 101), "the rest is for elections");
        }
        let left = DiskSpace::Remaining((RESERVED_FOR_SMALL_ENTRIES + RESERVED_FOR_REMOVALS) as u64 + 100);
        for command in [&report, &read] {
            assert!(may_use_last_space(left, command, 100));
            assert!(!may_use_last_space(left, command, 101), "the rest is for removals");
        }
        let other = Command::OrderDek;
        assert!(!may_use_last_space(left, &other, 1));
        assert!(!may_use_last_space(left, &Command::All(vec![destroy, other.clone()]), 1));
    }

    #[test]
    fn a_full_follower_must_have_space_for_a_large_proposal_and_for_one_under_way() {
        let needed = (PROPOSAL_BYTES_MAX + RESERVED_FOR_SMALL_ENTRIES + 100_000) as u64;
        assert!(fits_on_full_disk(needed, Some(1), 90_000));
        assert!(!fits_on_full_disk(needed, Some(2), 90_000), "more entries are on their way");
        assert!(!fits_on_full_disk(needed, Some(0), 110_000));
        assert!(fits_on_full_disk(1_000, None, 500), "a removal is small");
        assert!(!fits_on_full_disk(1_000, None, 900));
    }

    #[test]
    fn a_proposal_may_not_exceed_the_size_limit() {
        assert_eq!(check_size(vec![0; PROPOSAL_BYTES_MAX]).map(|bytes| bytes.len()).ok(), Some(PROPOSAL_BYTES_MAX));
        let refused = check_size(vec![0; PROPOSAL_BYTES_MAX + 1]);
        assert!(matches!(refused, Err(ProposeError::TooLarge { bytes }) if bytes == PROPOSAL_BYTES_MAX + 1));
    }
}
