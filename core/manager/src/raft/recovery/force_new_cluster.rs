//! Makes one stopped manager its cluster's only voter, from its own disk or a restored state.
//!
//! When the manager starts, it leads alone and removes the other managers from the state.
//!
//! A surviving manager's log only gets one more batch: a vote above every term in the store, then a membership entry. A
//! crash leaves at most the vote, which changes nothing. A restored state is written as a snapshot after a vote, and
//! the log is purged up to it last. Until then the log has no entries and no purge mark.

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
use crate::raft::open::{CipherError, open_disk, snapshot_reaches};
use crate::raft::recovery::lost_entries;
use crate::raft::recovery::new_cluster_marker::NewClusterMarker;
use crate::raft::storage::encode::{self, DecodeError};
use crate::raft::storage::snapshot_store::name;
use crate::raft::types::{Entry, LogId, Membership, SnapshotMeta, StoredMembership, Vote};

/// The data from which the cluster continues.
#[derive(Debug)]
pub enum NewClusterSource {
    /// Everything on this manager's disk, including entries that may not have been committed.
    Survivor,
    /// A restored state, to be written to an empty disk.
    State(Box<State>),
}

/// The position of the prepared store, on which [`crate::Manager::start`] leads alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewClusterPosition {
    /// The last term in the store. The next leader's term is higher.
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
    Open(#[from] CipherError),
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

/// Makes this manager its cluster's only voter, on its own disk. The manager must not run meanwhile.
///
/// A crash leaves either the old or the new state on the disk, and a repeated call finishes the work. Afterwards start
/// the manager and, once it leads, propose `Command::ForceNewCluster` with its node.
pub fn force_new_cluster<'a>(
    config: &'a ManagerConfig,
    keyring: Arc<SharedKeyring>,
    dependencies: &'a Dependencies,
    from: NewClusterSource,
) -> BoxFuture<'a, Result<NewClusterPosition, ForceNewClusterError>> {
    Box::pin(async move {
        if keyring.cluster() != config.cluster_id || keyring.node() != config.node_id {
            let found_cluster = keyring.cluster().to_owned();
            let found_node = keyring.node().to_owned();
            return Err(ForceNewClusterError::OtherKeyring { found_cluster, found_node });
        }
        let address = if config.advertise.is_empty() { &config.listen } else { &config.advertise };
        if address.is_empty() || address.ends_with(":0") {
            return Err(ForceNewClusterError::NoAddress);
        }
        let config = ManagerConfig { advertise: address.clone(), ..config.clone() };
        let survivor = Survivor { config, keyring, dependencies: dependencies.clone() };
        // Disk access blocks, so it runs outside the async threads.
        let done = tokio::task::spawn_blocking(move || {
            let done = match &from {
                NewClusterSource::Survivor => make_only_voter(&survivor),
                NewClusterSource::State(state) => write_restored_state(&survivor, state),
            };
            done.and_then(|end| {
                NewClusterMarker::set(&*survivor.dependencies.disk)?;
                lost_entries::accept_loss(&*survivor.dependencies.disk)?;
                Ok(end)
            })
        });
        let end = done.await.expect("the task does not panic")?;
        tracing::warn!(term = end.term, index = end.index, "this manager is now its cluster's only voter");
        Ok(end)
    })
}

/// The manager that becomes the only voter.
pub(crate) struct Survivor {
    pub(crate) config: ManagerConfig,
    pub(crate) keyring: Arc<SharedKeyring>,
    pub(crate) dependencies: Dependencies,
}

impl Survivor {
    fn membership(&self) -> Membership {
        let id = self.config.raft_id;
        let address = self.config.advertise.clone();
        let peer = Peer { address, node_id: self.config.node_id.clone() };
        Membership::new(vec![[id].into()], BTreeMap::from([(id, peer)]))
    }
}

/// The log and the snapshots found on the disk.
struct Store {
    log: Log,
    snapshots: Snapshots,
    vote: Vote,
    purged: Option<LogId>,
    /// The newest entry, in the log or in the snapshot.
    last: Option<LogId>,
    /// The newest entry in the log itself.
    logged: Option<LogId>,
    snapshot: Option<SnapshotMeta>,
    /// The newest membership, committed or not.
    membership: StoredMembership,
}

impl Store {
    fn open(survivor: &Survivor) -> Result<Self, ForceNewClusterError> {
        let (log, snapshots) = open_disk(&survivor.config, &survivor.keyring, &survivor.dependencies)?;
        let newest = snapshots.newest()?;
        // A manager whose snapshot is damaged cannot start, so read all of it before anything is changed.
        newest.as_ref().map(SnapshotReader::check).transpose()?;
        let snapshot =
            newest.map(|found| encode::decode_snapshot_header(&found.meta)).transpose()?.map(|(meta, _)| meta);
        let reader = log.reader();
        let vote = reader.vote().as_deref().map(encode::decode_vote).transpose()?;
        let purged = reader.purged().map(|purged| encode::decode_log_id(&purged.id)).transpose()?;
        let mut logged = purged;
        let mut membership = snapshot.as_ref().map(|meta| meta.last_membership.clone()).unwrap_or_default();
        if let Some((first, last)) = reader.bounds() {
            for index in first..=last {
                for found in reader.read(index..=index)? {
                    let entry = encode::decode_entry(found.term, found.index, &found.payload)?;
                    logged = Some(entry.log_id);
                    // The log may still have memberships older than the one in a leader's snapshot.
                    if let EntryPayload::Membership(members) = entry.payload
                        && Some(entry.log_id) > *membership.log_id()
                    {
                        membership = StoredMembership::new(Some(entry.log_id), members);
                    }
                }
            }
        }
        let covered = snapshot.as_ref().and_then(|meta| meta.last_log_id);
        snapshot_reaches(purged, covered).map_err(CipherError::from)?;
        Ok(Self {
            log,
            snapshots,
            vote: vote.unwrap_or_default(),
            purged,
            last: logged.max(covered),
            logged,
            snapshot,
            membership,
        })
    }

    /// A vote in a term above all terms in this store.
    fn next_vote(&self, raft_id: u64) -> Vote {
        let in_log = self.last.map_or(0, |last| last.leader_id.term);
        Vote::new(self.vote.leader_id.term.max(in_log) + 1, raft_id)
    }

    fn end(&self) -> NewClusterPosition {
        let term = self.vote.leader_id.term;
        NewClusterPosition { term, index: self.last.map_or(0, |last| last.index) }
    }
}

/// Makes a surviving manager the only voter. Keeps all entries, even if they may be uncommitted, because any of them
/// may have been acknowledged.
pub(crate) fn make_only_voter(survivor: &Survivor) -> Result<NewClusterPosition, ForceNewClusterError> {
    let mut store = Store::open(survivor)?;
    let Some(last) = store.last else {
        return Err(ForceNewClusterError::NothingHere);
    };
    if *store.membership.membership() == survivor.membership() {
        return Ok(store.end());
    }
    let vote = store.next_vote(survivor.config.raft_id);
    let mut batch = vec![Record::Vote(encode::vote(&vote))];
    if store.logged < Some(last) {
        // After a crash, the log may still lack the purge up to a snapshot that a leader sent.
        batch.push(purge(last));
    }
    let term = vote.leader_id.term;
    let entry = Entry {
        log_id: encode::position(term, survivor.config.raft_id, last.index + 1),
        payload: EntryPayload::Membership(survivor.membership()),
    };
    batch.push(Record::Entry { term, index: entry.log_id.index, payload: encode::entry(&entry).into() });
    store.log.append(&batch)?;
    Ok(NewClusterPosition { term, index: entry.log_id.index })
}

/// Writes a restored state. The disk must be empty, or hold an earlier attempt.
pub(crate) fn write_restored_state(
    survivor: &Survivor,
    state: &State,
) -> Result<NewClusterPosition, ForceNewClusterError> {
    let mut store = Store::open(survivor)?;
    let begun = store.logged.is_some();
    let earlier =
        store.snapshot.as_ref().is_none_or(|meta| *meta.last_membership.membership() == survivor.membership());
    if begun && is_restored(&store, survivor, state)? {
        return Ok(store.end());
    }
    if begun || !earlier {
        return Err(ForceNewClusterError::NotEmpty);
    }
    let vote = store.next_vote(survivor.config.raft_id);
    store.log.append(&[Record::Vote(encode::vote(&vote))])?;
    let last = encode::position(vote.leader_id.term, survivor.config.raft_id, state.index());
    let meta = SnapshotMeta {
        last_log_id: Some(last),
        last_membership: StoredMembership::new(Some(last), survivor.membership()),
        snapshot_id: name(Some(last)),
    };
    let header = encode::snapshot_header(&meta, survivor.dependencies.clock.now_ms());
    store.snapshots.save(&header, |take| state.snapshot().encode(take))?;
    store.log.append(&[purge(last)])?;
    Ok(NewClusterPosition { term: vote.leader_id.term, index: last.index })
}

/// Whether an earlier attempt was completed, and nothing has been written since.
fn is_restored(store: &Store, survivor: &Survivor, state: &State) -> Result<bool, ForceNewClusterError> {
    let covers = store.snapshot.as_ref().and_then(|meta| meta.last_log_id);
    if store.purged.is_none() || store.logged != store.purged || covers != store.purged {
        return Ok(false);
    }
    let kept = store.snapshots.newest()?.map(SnapshotReader::read_all).transpose()?;
    Ok(*store.membership.membership() == survivor.membership() && kept.as_deref() == Some(&*state.encode()))
}

fn purge(upto: LogId) -> Record {
    Record::PurgeUpTo(Purged { index: upto.index, id: encode::log_id(&upto) })
}
