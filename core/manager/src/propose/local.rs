//! Writes changes to Raft's log on the leader, and waits until they are applied.
//!
//! [`LocalProposer`] adds the cluster's time, encodes the changes, and refuses those for which the disks have no space.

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
use crate::entry_limits::{ENTRY_OVERHEAD, KEPT_FOR_SMALL_ENTRIES, PROPOSAL_BYTES_MAX, fits_on_full_disk, is_small};
use crate::raft::StopReason;
use crate::raft::{Consensus, DEADLINE, Outcome, ProposeError, Room};
use crate::replica::Replica;
use crate::status_table::ManagerStatuses;

/// Part of the last space on a full disk that only removals may use.
const RESERVED_FOR_REMOVALS: usize = 64 << 10;

/// Most bytes of proposals that are checked and not written yet. They always fit into one segment of the log, so all of
/// them have space once the log has prepared its next segment.
const IN_FLIGHT_MAX: usize = 2 * (PROPOSAL_BYTES_MAX + ENTRY_OVERHEAD);

/// How long a leader with a full disk may take to hand over. Until then its callers wait for the next leader.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// A follower that has lacked entries and accepted none for so long is stuck, and not only slow.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// A change that a quorum has stored and this manager has applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Raft index.
    pub index: u64,
    pub events: Vec<Event>,
}

impl Committed {
    pub(crate) fn of(index: u64, outcome: Outcome) -> Result<Self, ProposeError> {
        match outcome.refusal {
            Some(refusal) => Err(refusal.into()),
            None => {
                Ok(Self { index, events: outcome.applied.map(|applied| applied.events.clone()).unwrap_or_default() })
            }
        }
    }
}

pub(crate) fn check_size(bytes: Vec<u8>) -> Result<Vec<u8>, ProposeError> {
    match bytes.len() {
        0..=PROPOSAL_BYTES_MAX => Ok(bytes),
        bytes => Err(ProposeError::TooLarge { bytes }),
    }
}

/// Whether a proposal is allowed although disks are full, and fits into the leader's last space. Only removals,
/// workers' reports and access records are allowed. A lost report would leave the state wrong, because the tasks go on
/// anyway. A backup waits for its access record.
fn may_use_last_space(room: Room, command: &Command, bytes: usize) -> bool {
    let must_go_on = matches!(
        command,
        Command::Report { .. }
            | Command::ReportWithReads { .. }
            | Command::ReportWithSwarms { .. }
            | Command::ReportWithSyncing { .. }
            | Command::SetNodeState { .. }
            | Command::RecordKeys { .. }
            | Command::NoteAccess { .. }
    );
    let kept = if frees_space(command) { 0 } else { RESERVED_FOR_REMOVALS };
    (frees_space(command) || must_go_on) && room.fits(bytes + kept + KEPT_FOR_SMALL_ENTRIES)
}

/// Whether a command removes data, or is needed for that: a secret can be removed once no task has it.
fn frees_space(command: &Command) -> bool {
    match command {
        Command::RevokeSecret { .. }
        | Command::ShredSecret { .. }
        | Command::RemoveSecret { .. }
        | Command::DestroyVersions { .. }
        | Command::EraseOld { .. }
        | Command::RemoveService { .. }
        | Command::RemoveNode { .. }
        | Command::ChangeTasks { .. } => true,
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
    /// Since when this leader refuses changes because of its full disk.
    full_since: Arc<Mutex<Option<Instant>>>,
    /// The free part of [`IN_FLIGHT_MAX`].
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
        // The time may have been set back while this proposal waited.
        proposal.at_ms = self.now_ms();
        let bytes = check_size(encode_proposal(&proposal))?;
        // No slot becomes free if no quorum confirms the proposals that have one.
        let Ok(slot) = tokio::time::timeout_at(deadline, self.write_slot(bytes.len())).await else {
            return Err(ProposeError::NotLeader { leader: None });
        };
        if self.consensus.leads() {
            let room = self.consensus.log.room(IN_FLIGHT_MAX).await;
            self.check_room(room, &proposal.command, bytes.len())?;
        }
        let (index, outcome) = self.write(bytes, Some(slot), deadline).await?;
        Committed::of(index, outcome)
    }

    /// Waits until a proposal may be checked and written. Hold the permit until it is written.
    async fn write_slot(&self, bytes: usize) -> OwnedSemaphorePermit {
        let bytes = u32::try_from(bytes + ENTRY_OVERHEAD).unwrap_or(u32::MAX);
        let fits = Arc::clone(&self.in_flight).acquire_many_owned(bytes).await;
        fits.expect("the semaphore is never closed")
    }

    /// Writes a proposal, and keeps its slot until that is done. That may be after the deadline, or after the caller
    /// has dropped this future: the call of another manager ends with that manager's deadline.
    async fn write(
        &self,
        bytes: Vec<u8>,
        slot: Option<OwnedSemaphorePermit>,
        deadline: Instant,
    ) -> Result<(u64, Outcome), ProposeError> {
        let consensus = self.consensus.clone();
        let mut writing = Box::pin(async move {
            let written = consensus.write(bytes).await;
            drop(slot);
            written
        });
        // Hand it to Raft at once, because a new task may begin when this manager leads in another term.
        if let Some(written) = (&mut writing).now_or_never() {
            return written;
        }
        match tokio::time::timeout_at(deadline, tokio::spawn(writing)).await {
            Ok(Ok(written)) => written,
            Ok(Err(ended)) => Err(ProposeError::Stopped(StopReason::Task(Arc::new(ended)))),
            Err(_elapsed) => Err(ProposeError::NoQuorum),
        }
    }

    /// Sets the cluster's time back. Other proposals wait until that is applied, because their times would move it
    /// ahead again.
    pub(crate) async fn set_time_back(&self, at_ms: i64) -> Result<(), ProposeError> {
        let deadline = Instant::now() + DEADLINE;
        let Ok(_blocked) = tokio::time::timeout_at(deadline, self.block_proposals()).await else {
            return Err(ProposeError::NoQuorum);
        };
        let proposal = Proposal { at_ms, actor: system(), command: Command::SetTimeBack };
        let (index, outcome) = self.write(encode_proposal(&proposal), None, deadline).await?;
        Committed::of(index, outcome).map(drop)
    }

    /// Refuses a change for which this leader or a quorum has no room on the disk. An entry that the others cannot
    /// write would block everything behind it. If only this leader's disk is full, another manager will lead soon, so
    /// the error lets the caller try again.
    fn check_room(&self, room: Room, command: &Command, bytes: usize) -> Result<(), ProposeError> {
        // Other proposals were checked, and take their space soon.
        let taken = (IN_FLIGHT_MAX - self.in_flight.available_permits()).saturating_sub(bytes + ENTRY_OVERHEAD) as u64;
        let room = match room {
            Room::Last(left) => Room::Last(left.saturating_sub(taken)),
            Room::Enough => Room::Enough,
        };
        let mut full = self.managers.full();
        // The status of this manager may be outdated.
        full.remove(&self.config.node_id);
        if let Room::Last(left) = room {
            full.insert(self.config.node_id.clone(), (self.config.hostname.clone(), left));
        }
        let mut full_since = self.full_since.lock();
        if full.is_empty() {
            *full_since = None;
            return Ok(());
        }
        let members = self.consensus.members();
        let quorum = members.voters.len() / 2 + 1;
        let with_room = members.voters.values().filter(|peer| !full.contains_key(&peer.node_id));
        let has_quorum = with_room.count() >= quorum;
        if room == Room::Enough && has_quorum {
            *full_since = None;
            return Ok(());
        }
        let accepting = members.voters.iter().filter(|(raft_id, peer)| match full.get(&peer.node_id) {
            Some((_, left)) if peer.node_id != self.config.node_id => {
                fits_on_full_disk(left.saturating_sub(taken), members.lag(**raft_id), bytes)
            }
            _ => true,
        });
        // A manager that cannot write an entry gets no later one either, not even a removal. So if no quorum has room,
        // a large entry must fit on a slow follower too. One that is stuck already must not hold up the others.
        let keep_up = members.voters.iter().filter(|(raft_id, peer)| {
            peer.node_id == self.config.node_id
                || !full.contains_key(&peer.node_id)
                || members.lag(**raft_id).is_some_and(|lag| lag <= 1)
                || self.managers.has_progressed(&peer.node_id, STUCK_AFTER)
        });
        let needed = if is_small(bytes) { quorum } else { quorum.max(keep_up.count()) };
        if may_use_last_space(room, command, bytes) && (has_quorum || accepting.count() >= needed) {
            return Ok(());
        }
        let since = *full_since.get_or_insert_with(Instant::now);
        if has_quorum && since.elapsed() < HANDOVER_TIMEOUT {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let names: Vec<_> = full.into_values().map(|(hostname, _)| hostname).collect();
        Err(ProposeError::DiskFull { manager: names.join(", ") })
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.replica.read(|state| self.time.change_ms(state))
    }

    /// Writes an encoded proposal to the log if this manager leads in `term`. Every manager learns the result from the
    /// log, except one that received a snapshot instead: that one needs this reply.
    pub(crate) async fn take(&self, term: u64, proposal: &Proposal, bytes: Vec<u8>) -> LeaderReply {
        let deadline = Instant::now() + DEADLINE;
        let Ok(_guard) = tokio::time::timeout_at(deadline, self.proposal_lock.read()).await else {
            return LeaderReply::No;
        };
        let Ok(slot) = tokio::time::timeout_at(deadline, self.write_slot(bytes.len())).await else {
            return LeaderReply::No;
        };
        let room = self.consensus.log.room(IN_FLIGHT_MAX).await;
        if !self.consensus.leads_in(term) {
            return LeaderReply::No;
        }
        let now_ms = self.now_ms();
        if proposal.at_ms > now_ms.saturating_add(TOLERANCE_MS) && !is_planted("time.own-clock") {
            return LeaderReply::TooFarAhead(now_ms);
        }
        match self.check_room(room, &proposal.command, bytes.len()) {
            Ok(()) => {}
            Err(ProposeError::DiskFull { manager }) => return LeaderReply::DiskFull { manager },
            Err(_) => return LeaderReply::No,
        }
        match self.write(bytes, Some(slot), deadline).await {
            Ok((_, outcome)) if outcome.refusal.is_some() => LeaderReply::Refused,
            Ok((index, _)) => LeaderReply::Applied(index),
            Err(_) => LeaderReply::Unknown,
        }
    }

    /// Returns once a quorum has confirmed that this manager leads, and everything committed before is applied here.
    pub(crate) async fn confirm(&self) -> Result<u64, ProposeError> {
        let confirming = tokio::time::timeout(DEADLINE, async {
            let _guard = self.proposal_lock.read().await;
            self.consensus.confirm().await
        });
        confirming.await.unwrap_or(Err(ProposeError::NotLeader { leader: None }))
    }

    /// Waits for all running proposals, and blocks new ones until the guard is dropped. Blocked proposals wait and are
    /// not refused. Call this with a deadline, because without a quorum the running proposals take long.
    pub(crate) async fn block_proposals(&self) -> OwnedRwLockWriteGuard<()> {
        Arc::clone(&self.proposal_lock).write_owned().await
    }
}

/// The actor of the changes that the managers themselves make.
pub(crate) fn system() -> Actor {
    Actor { name: "system".to_owned(), from: "local".to_owned() }
}

/// The leader's reply to a forwarded proposal.
#[derive(Clone, Debug)]
pub(crate) enum LeaderReply {
    /// Nothing was written, and the proposal may be sent again.
    No,
    /// Nothing was written. `manager` names all managers with a full disk.
    DiskFull { manager: String },
    /// Nothing was written, because the proposal's time is too far ahead of the leader's, which is returned.
    TooFarAhead(i64),
    /// The proposal may be in the log.
    Unknown,
    /// The proposal was committed and refused, so it changed nothing.
    Refused,
    /// The proposal was applied at this index.
    Applied(u64),
}

#[cfg(test)]
mod tests {
    use wardroom_state::model::ids::{NodeId, SecretId};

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
        let left = Room::Last(KEPT_FOR_SMALL_ENTRIES as u64 + 100);
        for command in [&revoke, &shred, &remove, &Command::All(vec![destroy.clone(), remove.clone()])] {
            assert!(may_use_last_space(left, command, 100));
            assert!(!may_use_last_space(left, command, 101), "the rest is for elections");
        }
        let left = Room::Last((KEPT_FOR_SMALL_ENTRIES + RESERVED_FOR_REMOVALS) as u64 + 100);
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
        let needed = (PROPOSAL_BYTES_MAX + KEPT_FOR_SMALL_ENTRIES + 100_000) as u64;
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
