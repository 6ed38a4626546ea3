//! Shared by the log's tests: a manager's identity and keys from a seed, and functions that create short records.

pub(crate) mod reference;

use std::sync::Arc;

use wardroom_keys::{Keyring, MasterKey, MemKeyStore, SeededRandom, SharedKeyring};
use wardroom_log::{
    Disk, ErasedBatch, Identity, Log, LogError, LogOptions, Purged, Record, RecoverError, SnapshotError,
    SnapshotReader, Snapshots, Writer,
};
use wardroom_log_testing::MemDisk;

pub(crate) const SMALL: LogOptions = LogOptions { segment_bytes: 16 << 10, cache_bytes: 1 << 10 };

/// A manager: its disk, keys, random generator and identity.
pub(crate) struct Machine {
    pub(crate) disk: MemDisk,
    pub(crate) identity: Identity,
    pub(crate) keyring: Arc<SharedKeyring>,
    pub(crate) random: Arc<SeededRandom>,
    pub(crate) options: LogOptions,
}

impl Machine {
    pub(crate) fn new(cluster: &str, node: &str) -> Self {
        let random = Arc::new(SeededRandom::new(11));
        let root = MasterKey::generate(&*random);
        let keyring = Keyring::create(&*random, cluster, node, &root, 0);
        Self {
            disk: MemDisk::new(),
            identity: Identity { cluster: cluster.to_owned(), node: node.to_owned() },
            keyring: Arc::new(SharedKeyring::new(keyring, Arc::new(MemKeyStore::default()))),
            random,
            options: SMALL,
        }
    }

    pub(crate) fn open(&self) -> Result<(Log, Option<ErasedBatch>), RecoverError> {
        self.open_on(Arc::new(self.disk.clone()))
    }

    pub(crate) fn open_on(&self, disk: Arc<dyn Disk>) -> Result<(Log, Option<ErasedBatch>), RecoverError> {
        let identity = self.identity.clone();
        let keyring = Arc::clone(&self.keyring);
        Log::open(disk, identity, keyring, Arc::clone(&self.random) as _, self.options)
    }

    pub(crate) fn log(&self) -> Log {
        self.open().map_err(|error| error.to_string()).unwrap().0
    }

    /// Starts a rotation: from now on there are two DEKs, and new segments and snapshots use the new one.
    pub(crate) fn begin_rotation(&self) {
        let begin = |keyring: &mut Keyring| keyring.begin_dek_rotation(&*self.random, 1, 2);
        assert!(self.keyring.change(begin).unwrap());
    }

    /// Destroys the old DEK.
    pub(crate) fn finish_rotation(&self) {
        let finish = |keyring: &mut Keyring| keyring.finish_dek_rotation(&*self.random);
        assert!(self.keyring.change(finish).unwrap());
    }

    pub(crate) fn segment_bytes(&self, number: u64) -> Vec<u8> {
        let path = segment_path(number);
        self.disk.dump().into_iter().find(|(name, _)| *name == path).unwrap().1
    }
}

pub(crate) fn machine() -> Machine {
    Machine::new("cluster1", "node1")
}

pub(crate) fn segment_path(number: u64) -> String {
    format!("log/{number:020}.seg")
}

pub(crate) fn entry(index: u64) -> Record {
    sized_entry(index, 40)
}

pub(crate) fn sized_entry(index: u64, len: usize) -> Record {
    let payload: Vec<u8> = (index..).take(len).map(|at| u8::try_from(at % 251).unwrap()).collect();
    Record::Entry { term: index / 3, index, payload: payload.into() }
}

pub(crate) fn vote(number: u8) -> Record {
    Record::Vote(vec![number; 12])
}

pub(crate) fn purge(index: u64) -> Record {
    Record::PurgeUpTo(Purged { index, id: index.to_be_bytes().to_vec() })
}

/// All live entries, as the records that were written.
pub(crate) fn entries(log: &Log) -> Vec<Record> {
    let read = log.reader().read(..).map_err(|error| error.to_string()).unwrap();
    read.into_iter()
        .map(|entry| Record::Entry { term: entry.term, index: entry.index, payload: entry.payload })
        .collect()
}

/// Submits the records and waits until they are durable.
pub(crate) async fn write(writer: &Writer, records: Vec<Record>) -> Result<(), LogError> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    writer.submit(records, Box::new(move |result| drop(sender.send(result))));
    receiver.await.unwrap_or(Err(LogError::Closed))
}

/// A snapshot as it was saved.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) meta: Vec<u8>,
    pub(crate) data: Vec<u8>,
}

pub(crate) fn save(snapshots: &Snapshots, meta: &[u8], data: &[u8]) -> Result<u64, SnapshotError> {
    snapshots.save(meta, |take| take(data))
}

pub(crate) fn newest(snapshots: &Snapshots) -> Result<Option<Snapshot>, SnapshotError> {
    let read = |found: SnapshotReader| {
        let meta = found.meta.clone();
        let bytes = found.bytes;
        let checked = found.check();
        let data = found.read_all();
        assert_eq!(checked.is_ok(), data.is_ok());
        let data = data?;
        assert_eq!(bytes, data.len() as u64);
        Ok(Snapshot { meta, data })
    };
    snapshots.newest()?.map(read).transpose()
}
