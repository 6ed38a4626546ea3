//! Makes one stopped manager its cluster's only voter, from its own disk or a restored state.
//!
//! When the manager starts, it leads alone and removes the other managers from the state.
//!
//! On a surviving manager, one batch is appended to the log: a vote in a term above all stored terms, then a membership
//! entry. A crash leaves at most the vote, which is harmless.
//!
//! A restored state is written in three steps: a vote, a snapshot of the state, and a purge of the log up to that
//! snapshot. Until the last step, the log has no entries and no purge mark, so an interrupted attempt can be repeated.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use openraft::EntryPayload;
use wardroom_keys::SharedKeyring;
use wardroom_log::{Log, LogError, Purged, Record, SnapshotError, SnapshotReader, Snapshots};
use wardroom_state::State;

use crate::config::{Dependencies, ManagerConfig};
use crate::net::Peer;
use crate::raft::open::{OpenError, check_snapshot_covers_purged, open_disk};
use crate::raft::recovery::lost_entries;
use crate::raft::recovery::new_cluster_marker::NewClusterMarker;
use crate::raft::storage::encode::{self, DecodeError};
use crate::raft::storage::snapshot_store::snapshot_name;
use crate::raft::types::{Entry, LogId, Membership, SnapshotMeta, StoredMembership, Vote, index_or_zero};

/// The data from which the cluster continues.
#[derive(Debug)]
pub enum NewClusterSource {
    /// Everything on this manager's disk, including entries that may not have been committed.
    Survivor,
    /// A restored state, to be written to an empty disk.
    State(Box<State>),
}

/// The position in the log from which the new cluster continues when [`crate::Manager::start`] is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewClusterPosition {
    /// The highest Raft term on this manager's disk. The next leader's term is higher.
    pub term: u64,
    /// Raft index of the last entry.
    pub index: u64,
}

/// Why a new cluster could not be forced. Repeating the call is safe in every case.
#[derive(Debug, thiserror::Error)]
pub enum ForceNewClusterError {
    #[error("the keyring is for node {found_node} of cluster {found_cluster}; use the data directory of this manager")]
    OtherKeyring { found_cluster: String, found_node: String },
    #[error("this manager's advertise address is unknown; specify it with --advertise-addr")]
    NoAddress,
    #[error("this disk contains no cluster data; run this on the surviving manager, or restore a backup")]
    NothingHere,
    #[error(
        "this disk already contains manager data; use an empty data directory, or move the existing directory away"
    )]
    NotEmpty,
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("the disk could not be written; check it, then try again")]
    Disk(#[from] io::Error),
    #[error("the data on the disk was written by another version of wardroom, or is damaged: {0}")]
    Malformed(String),
}

impl From<DecodeError> for ForceNewClusterError {
    fn from(error: DecodeError) -> Self {
        Self::Malformed(error.to_string())
    }
}

/// Rewrites this manager's data on disk so that it is the only voter of its cluster. This is for recovering from a lost
/// quorum, or from a backup. The manager must not be running.
///
/// A crash leaves either the old or the new state on the disk, and a repeated call finishes the work. Afterwards start
/// the manager and, once it leads, propose `Command::ForceNewCluster` with its node.
pub fn force_new_cluster<'a>(
    config: &'a ManagerConfig,
    keyring: Arc<SharedKeyring>,
    dependencies: &'a Dependencies,
    source: NewClusterSource,
) -> BoxFuture<'a, Result<NewClusterPosition, ForceNewClusterError>> {
    Box::pin(async move {
        if keyring.cluster() != config.cluster_id || keyring.node() != config.node_id {
            let found_cluster = keyring.cluster().to_owned();
            let found_node = keyring.node().to_owned();
            return Err(ForceNewClusterError::OtherKeyring { found_cluster, found_node });
        }
        let address = if config.advertise.is_empty() { &config.listen } else { &config.advertise };
        // Port 0 stands for any free port, so the real port is not known before the manager starts.
        if address.is_empty() || address.ends_with(":0") {
            return Err(ForceNewClusterError::NoAddress);
        }

        let config = ManagerConfig { advertise: address.clone(), ..config.clone() };
        let survivor = Survivor { config, keyring, dependencies: dependencies.clone() };
        // Disk access blocks, so it runs outside the async threads.
        let task = tokio::task::spawn_blocking(move || prepare_disk(&survivor, &source));
        let position = task.await.expect("the task does not panic")?;
        tracing::warn!(term = position.term, index = position.index, "this manager is now its cluster's only voter");
        Ok(position)
    })
}

/// Writes everything that `survivor` needs to start as the only voter of a new cluster.
fn prepare_disk(survivor: &Survivor, source: &NewClusterSource) -> Result<NewClusterPosition, ForceNewClusterError> {
    let position = match source {
        NewClusterSource::Survivor => make_only_voter(survivor)?,
        NewClusterSource::State(state) => write_restored_state(survivor, state)?,
    };
    NewClusterMarker::set(&*survivor.dependencies.disk)?;
    // The new cluster continues with whatever this disk has, so lost entries no longer keep the manager from starting.
    lost_entries::accept_loss(&*survivor.dependencies.disk)?;
    Ok(position)
}

/// The manager that becomes the only voter.
pub(crate) struct Survivor {
    pub(crate) config: ManagerConfig,
    pub(crate) keyring: Arc<SharedKeyring>,
    pub(crate) dependencies: Dependencies,
}

impl Survivor {
    /// Returns the membership in which this manager is the only member.
    fn sole_membership(&self) -> Membership {
        let raft_id = self.config.raft_id;
        let peer = Peer { address: self.config.advertise.clone(), node_id: self.config.node_id.clone() };
        Membership::new(vec![[raft_id].into()], BTreeMap::from([(raft_id, peer)]))
    }
}

/// The log and the snapshots found on the disk.
struct Store {
    log: Log,
    snapshots: Snapshots,
    vote: Vote,
    last_purged: Option<LogId>,
    /// The newest entry in the log, or the last purged one if the log has no entries.
    last_in_log: Option<LogId>,
    /// The metadata of the newest snapshot.
    snapshot_meta: Option<SnapshotMeta>,
    /// The newest membership, committed or not.
    membership: StoredMembership,
}

impl Store {
    /// Opens the Raft log and snapshots of the manager that will form the new cluster alone, and checks that they are
    /// complete and undamaged.
    fn open(survivor: &Survivor) -> Result<Self, ForceNewClusterError> {
        let (log, snapshots) = open_disk(&survivor.config, &survivor.keyring, &survivor.dependencies)?;
        let snapshot_meta = check_newest_snapshot(&snapshots)?;
        let reader = log.reader();
        let vote = match reader.vote() {
            Some(bytes) => encode::decode_vote(&bytes)?,
            None => Vote::default(),
        };
        let last_purged = reader.purged().map(|purged| encode::decode_log_id(&purged.id)).transpose()?;
        let membership = snapshot_meta.as_ref().map_or_default(|meta| meta.last_membership.clone());

        let mut store = Self { log, snapshots, vote, last_purged, last_in_log: last_purged, snapshot_meta, membership };
        store.scan_log()?;
        check_snapshot_covers_purged(last_purged, store.last_in_snapshot()).map_err(OpenError::from)?;
        Ok(store)
    }

    /// Reads all entries of the log, one at a time, to find the last entry and the newest membership.
    fn scan_log(&mut self) -> Result<(), ForceNewClusterError> {
        let reader = self.log.reader();
        let Some((first_index, last_index)) = reader.bounds() else {
            return Ok(());
        };
        for index in first_index..=last_index {
            for stored_entry in reader.read(index..=index)? {
                let entry = encode::decode_entry(stored_entry.term, stored_entry.index, &stored_entry.payload)?;
                self.last_in_log = Some(entry.log_id);
                // Keep a membership only if it is newer than the one found so far. After a leader has sent a snapshot,
                // the log can still have memberships that are older than the snapshot's.
                if let EntryPayload::Membership(members) = entry.payload
                    && Some(entry.log_id) > *self.membership.log_id()
                {
                    self.membership = StoredMembership::new(Some(entry.log_id), members);
                }
            }
        }
        Ok(())
    }

    fn last_in_snapshot(&self) -> Option<LogId> {
        self.snapshot_meta.as_ref()?.last_log_id
    }

    /// Returns the newest entry, whether it is in the log or in the snapshot.
    fn last_entry(&self) -> Option<LogId> {
        self.last_in_log.max(self.last_in_snapshot())
    }

    /// Returns a vote for `raft_id` in a term above all terms in this store.
    fn next_vote(&self, raft_id: u64) -> Vote {
        let mut highest_term = self.vote.leader_id.term;
        if let Some(entry) = self.last_entry() {
            highest_term = highest_term.max(entry.leader_id.term);
        }
        Vote::new(highest_term + 1, raft_id)
    }

    fn position(&self) -> NewClusterPosition {
        NewClusterPosition { term: self.vote.leader_id.term, index: index_or_zero(self.last_entry()) }
    }
}

/// Checks the whole newest snapshot for damage, and returns its metadata. A manager with a damaged snapshot cannot
/// start, so the damage must be reported before anything is changed.
fn check_newest_snapshot(snapshots: &Snapshots) -> Result<Option<SnapshotMeta>, ForceNewClusterError> {
    let Some(reader) = snapshots.newest()? else {
        return Ok(None);
    };
    reader.check()?;
    let (meta, _created_at_ms) = encode::decode_snapshot_header(&reader.meta)?;
    Ok(Some(meta))
}

/// Makes a surviving manager the only voter, by appending a new membership to its log.
///
/// All existing entries are kept, even those that this manager does not know to be committed, because a client may have
/// been told that they succeeded.
pub(crate) fn make_only_voter(survivor: &Survivor) -> Result<NewClusterPosition, ForceNewClusterError> {
    let mut store = Store::open(survivor)?;
    let Some(last_entry) = store.last_entry() else {
        return Err(ForceNewClusterError::NothingHere);
    };
    if *store.membership.membership() == survivor.sole_membership() {
        return Ok(store.position());
    }

    let vote = store.next_vote(survivor.config.raft_id);
    let mut batch = vec![Record::Vote(encode::vote(&vote))];
    if store.last_in_log < Some(last_entry) {
        // The snapshot is ahead of the log. That happens if the manager crashed after saving a snapshot from the
        // leader, and before purging its log. Do that purge now, so that the new entry can follow the snapshot.
        batch.push(purge_record(last_entry));
    }

    let term = vote.leader_id.term;
    let index = last_entry.index + 1;
    let membership_entry = Entry {
        log_id: encode::position(term, survivor.config.raft_id, index),
        payload: EntryPayload::Membership(survivor.sole_membership()),
    };
    batch.push(Record::Entry { term, index, payload: encode::entry(&membership_entry).into() });
    store.log.append(&batch)?;
    Ok(NewClusterPosition { term, index })
}

/// Writes a restored state to the disk. The disk must be empty, or hold only an earlier attempt to restore the state.
pub(crate) fn write_restored_state(
    survivor: &Survivor,
    state: &State,
) -> Result<NewClusterPosition, ForceNewClusterError> {
    let mut store = Store::open(survivor)?;
    let is_log_used = store.last_in_log.is_some();
    if is_log_used && is_already_restored(&store, survivor, state)? {
        return Ok(store.position());
    }
    // An interrupted restore may have left a snapshot behind, which is fine to overwrite. In such a snapshot this
    // manager is the only member. Any other snapshot is real data.
    let has_other_snapshot = match &store.snapshot_meta {
        Some(meta) => *meta.last_membership.membership() != survivor.sole_membership(),
        None => false,
    };
    if is_log_used || has_other_snapshot {
        return Err(ForceNewClusterError::NotEmpty);
    }

    let vote = store.next_vote(survivor.config.raft_id);
    store.log.append(&[Record::Vote(encode::vote(&vote))])?;

    let last_entry = encode::position(vote.leader_id.term, survivor.config.raft_id, state.index());
    let meta = SnapshotMeta {
        last_log_id: Some(last_entry),
        last_membership: StoredMembership::new(Some(last_entry), survivor.sole_membership()),
        snapshot_id: snapshot_name(Some(last_entry)),
    };
    let header = encode::snapshot_header(&meta, survivor.dependencies.clock.now_ms());
    store.snapshots.save(&header, |write_piece| state.snapshot().encode(write_piece))?;

    // Make the empty log continue after the snapshot, by marking the entries up to its end as purged.
    store.log.append(&[purge_record(last_entry)])?;
    Ok(NewClusterPosition { term: vote.leader_id.term, index: last_entry.index })
}

/// Whether an earlier attempt has completely restored `state`, and nothing has been written since.
fn is_already_restored(store: &Store, survivor: &Survivor, state: &State) -> Result<bool, ForceNewClusterError> {
    // A restore leaves a snapshot, and a log that is purged up to the end of that snapshot.
    let purged = store.last_purged;
    let has_only_snapshot = purged.is_some() && store.last_in_log == purged && store.last_in_snapshot() == purged;
    if !has_only_snapshot {
        return Ok(false);
    }

    let snapshot_bytes = store.snapshots.newest()?.map(SnapshotReader::read_all).transpose()?;
    let is_only_member = *store.membership.membership() == survivor.sole_membership();
    Ok(is_only_member && snapshot_bytes.as_deref() == Some(&*state.encode()))
}

fn purge_record(upto: LogId) -> Record {
    Record::PurgeUpTo(Purged { index: upto.index, id: encode::log_id(&upto) })
}
