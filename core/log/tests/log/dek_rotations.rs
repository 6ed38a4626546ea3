//! Tests a whole DEK rotation that is interrupted at every disk operation. The keys on the disk always open the data on
//! it, no acknowledged record is lost, and no byte of the old key remains at the end.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use crate::support::{purge, save, sized_entry, vote};
use wardroom_keys::{Dek, KeyStore, Keyring, KeyringFile, MasterKey, SecretBytes, SeededRandom, SharedKeyring};
use wardroom_log::{Disk, DiskKeyring, Identity, Log, LogOptions, Record, RecoverError, Snapshots};
use wardroom_log_testing::{Fault, MemDisk};

const KEYRING: &str = "keyring";
/// Bytes of an encrypted DEK in a keyring: nonce, key and tag.
const WRAPPED: usize = 72;
/// Bytes of a keyring's slot: epoch, rotation number, time, check value and the encrypted DEK.
const SLOT: usize = 4 + 8 + 8 + 4 + WRAPPED;

/// A keyring on the manager's own disk, and every encrypted form of the first DEK that was ever written.
struct Recording {
    file: DiskKeyring,
    wraps: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl KeyStore for Recording {
    fn save_keyring(&self, bytes: &SecretBytes) -> io::Result<()> {
        self.wraps.lock().unwrap().extend(first_dek(bytes.expose()));
        self.file.save(bytes)
    }

    fn save_node_key(&self, _: Option<&Dek>) -> io::Result<()> {
        Ok(())
    }
}

/// The encrypted DEK of epoch 1, if the keyring has it; see `core/keys/FORMAT.md`.
fn first_dek(keyring: &[u8]) -> Option<Vec<u8>> {
    let slots = 28 + 1 + "cluster1".len() + 1 + "node1".len() + WRAPPED;
    let epoch = u32::from_le_bytes(*keyring[slots..].first_chunk().unwrap());
    (epoch == 1).then(|| {
        let wrapped = slots + SLOT - WRAPPED;
        keyring[wrapped..wrapped + WRAPPED].to_vec()
    })
}

/// A manager's machine: the data that survives a power cut, and the acknowledged records.
struct Machine {
    disk: MemDisk,
    random: Arc<SeededRandom>,
    wraps: Arc<Mutex<Vec<Vec<u8>>>>,
    /// The acknowledged entries by index; earlier ones are in the snapshot.
    acknowledged: BTreeMap<u64, Record>,
    vote: u8,
}

/// The running manager of the machine.
struct Running {
    keyring: Arc<SharedKeyring>,
    log: Log,
    snapshots: Snapshots,
}

impl Machine {
    /// Creates a log of several segments and a snapshot of its first entries, all under the first DEK.
    fn new() -> Self {
        let disk = MemDisk::new();
        disk.keep_freed();
        let random = Arc::new(SeededRandom::new(11));
        let root = MasterKey::generate(&*random);
        let keyring = Keyring::create(&*random, "cluster1", "node1", &root, 1);
        let mut machine = Self { disk, random, wraps: Arc::default(), acknowledged: BTreeMap::new(), vote: 0 };
        machine.store().save_keyring(&keyring.encode()).unwrap();
        let mut running = machine.start();
        machine.write(&mut running, 5).unwrap();
        Machine::snapshot(&running).unwrap();
        running.log.append(&[purge(2)]).unwrap();
        machine.write(&mut running, 3).unwrap();
        machine
    }

    fn store(&self) -> Recording {
        Recording { file: DiskKeyring::new(Arc::new(self.disk.clone()), KEYRING), wraps: Arc::clone(&self.wraps) }
    }

    fn start(&self) -> Running {
        self.open().unwrap()
    }

    /// Starts the manager with only the data on the disk.
    fn open(&self) -> Result<Running, RecoverError> {
        let store = self.store();
        let bytes = store.file.load().unwrap().unwrap();
        let keyring = Keyring::open(KeyringFile::decode(bytes.expose()).unwrap(), "cluster1", "node1").unwrap();
        let keyring = Arc::new(SharedKeyring::new(keyring, Arc::new(store)));
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let identity = Identity { cluster: "cluster1".into(), node: "node1".into() };
        let options = LogOptions { segment_bytes: 2048, cache_bytes: 0 };
        let random = Arc::clone(&self.random);
        let keys = Arc::clone(&keyring);
        let (log, _) = Log::open(Arc::clone(&disk), identity.clone(), keys, random, options)?;
        let random = Arc::clone(&self.random);
        let keys = Arc::clone(&keyring);
        let snapshots = Snapshots::open(disk, identity, keys, random).unwrap();
        Ok(Running { keyring, log, snapshots })
    }

    /// Writes `count` entries, each with a vote.
    fn write(&mut self, running: &mut Running, count: usize) -> Result<(), String> {
        for _ in 0..count {
            let covered = covered(&running.snapshots);
            let last = self.acknowledged.keys().next_back().copied().unwrap_or_default();
            let in_log = running.log.reader().bounds().map_or(0, |(_, last)| last);
            let next = last.max(covered).max(in_log) + 1;
            let batch = [sized_entry(next, 300), vote(self.vote + 1)];
            running.log.append(&batch).map_err(|error| error.to_string())?;
            let [record, _] = batch;
            self.acknowledged.insert(next, record);
            self.vote += 1;
        }
        Ok(())
    }

    /// Saves a snapshot of all entries so far. Its meta names the last one.
    fn snapshot(running: &Running) -> Result<u64, String> {
        let last = running.log.reader().bounds().map_or(0, |(_, last)| last);
        let saved = save(&running.snapshots, &last.to_le_bytes(), &[7; 700]);
        saved.map(|_| last).map_err(|error| error.to_string())
    }

    /// Runs a rotation, or the rest of an interrupted one, with writes between its steps.
    fn rotate(&mut self, running: &mut Running) -> Result<(), String> {
        let keyring = Arc::clone(&running.keyring);
        let failed = |error: io::Error| error.to_string();
        let status = keyring.status();
        if status.pending_dek_epoch.is_none() {
            if status.dek_epoch == 2 {
                return Ok(());
            }
            let begin = |keyring: &mut Keyring| keyring.begin_dek_rotation(&*self.random, 1, 2);
            keyring.change(begin).map_err(failed)?;
        }
        let rolled = running.log.start_segment_under_new_key().map_err(|error| error.to_string())?;
        assert_eq!(rolled.epoch, 2);
        self.write(running, 2)?;
        let last = Self::snapshot(running)?;
        assert!(rolled.last_index_under_old_key <= Some(last));
        self.write(running, 1)?;
        running.log.append(&[purge(last)]).map_err(|error| error.to_string())?;
        let snapshots = running.snapshots.epochs().map_err(|error| error.to_string())?;
        if running.log.reader().epoch_usage()[0].epoch < 2 || snapshots.iter().any(|epoch| *epoch < 2) {
            return Err("the old key is still in use".into());
        }
        let finish = |keyring: &mut Keyring| keyring.finish_dek_rotation(&*self.random);
        keyring.change(finish).map_err(failed)?;
        Ok(())
    }

    /// Checks that every acknowledged entry is in the log or in the snapshot, and that the log needs no other snapshot.
    fn check(&self, running: &Running, context: &str) {
        let covered = covered(&running.snapshots);
        let reader = running.log.reader();
        assert!(reader.purged().map_or(0, |purged| purged.index) <= covered, "{context}");
        for (index, record) in self.acknowledged.range(covered + 1..) {
            let found = reader.read(*index..=*index).unwrap();
            let Record::Entry { payload, .. } = record else { unreachable!() };
            assert!(found.len() == 1 && found[0].payload == *payload, "{context}: entry {index} is lost");
        }
        let found = reader.vote().unwrap();
        let under_way = vote(self.vote + 1);
        assert!(Record::Vote(found.clone()) == vote(self.vote) || Record::Vote(found) == under_way, "{context}");
    }

    /// How many of these byte strings are anywhere on the disk.
    fn found(&self, needles: &[Vec<u8>]) -> usize {
        let image = self.disk.image();
        let lies = |needle: &&Vec<u8>| image.iter().any(|file| file.windows(needle.len()).any(|at| at == *needle));
        needles.iter().filter(lies).count()
    }
}

/// The last entry in the newest snapshot.
fn covered(snapshots: &Snapshots) -> u64 {
    let newest = snapshots.newest().ok().flatten();
    newest.map_or(0, |newest| u64::from_le_bytes(*newest.meta.first_chunk().unwrap()))
}

/// Checks that all files on the disk are under the second epoch.
fn only_the_second_epoch(disk: &MemDisk, context: &str) {
    for (path, bytes) in disk.dump() {
        let epoch_at = |at: usize| u32::from_le_bytes(*bytes[at..].first_chunk().unwrap());
        let is_right = if path.starts_with("log/") {
            bytes.iter().all(|byte| *byte == 0) || epoch_at(12) == 2
        } else if path.starts_with("snapshots/") {
            epoch_at(10) == 2
        } else {
            path == KEYRING && bytes[11] == 1 && first_dek(&bytes).is_none()
        };
        assert!(is_right, "{context}: {path}");
    }
}

/// Interrupts a rotation at one operation, and finishes it after the restart.
fn cut_at(after: u64, seed: u64) {
    let context = format!("cut at {after}, seed {seed}");
    let mut machine = Machine::new();
    let mut running = machine.start();
    machine.disk.inject(Fault::PowerCut { after });
    let done = machine.rotate(&mut running);
    drop(running);
    machine.disk.crash(seed);
    machine.disk.clear_fault();

    let mut running = machine.start();
    machine.check(&running, &context);
    let status = running.keyring.status();
    if status.dek_epoch == 1 {
        let on_disk = machine.disk.dump().into_iter().find(|(path, _)| path == KEYRING).unwrap().1;
        let wrapped = first_dek(&on_disk).unwrap();
        assert_eq!(machine.found(&[wrapped]), 1, "{context}: the search does not find an existing key");
    }
    assert!(done.is_err() || status.dek_epoch == 2, "{context}: a finished rotation was undone");
    machine.rotate(&mut running).unwrap();
    machine.check(&running, &context);
    machine.write(&mut running, 3).unwrap();
    drop(running);

    only_the_second_epoch(&machine.disk, &context);
    let wraps = machine.wraps.lock().unwrap().clone();
    assert!(wraps.len() >= 2);
    assert_eq!(machine.found(&wraps), 0, "{context}: the old key is still on the disk");
    machine.check(&machine.start(), &context);
}

#[test]
fn an_interrupted_rotation_loses_no_record_and_leaves_no_old_key() {
    let mut whole = Machine::new();
    let mut running = whole.start();
    let before = whole.disk.operations();
    whole.rotate(&mut running).unwrap();
    let operations = whole.disk.operations() - before;
    assert!((40..200).contains(&operations), "{operations}");
    // The seed decides which unsynced sectors a crash keeps: all, none, the first ones, or a random choice.
    let cuts = (0..=operations).flat_map(|after| (0..8).map(move |seed| (after, seed)));
    crate::support::reference::each(cuts, |(after, seed)| cut_at(after, seed));
}

#[test]
fn a_log_under_a_destroyed_key_is_refused() {
    let mut machine = Machine::new();
    let before = machine.disk.dump();
    let mut running = machine.start();
    machine.rotate(&mut running).unwrap();
    drop(running);
    // Restore an earlier copy of the log beside the current keyring.
    for (path, bytes) in before.into_iter().filter(|(path, _)| path.starts_with("log/")) {
        machine.disk.tamper(&path, bytes);
    }
    let error = machine.open().err().unwrap().to_string();
    assert!(error.contains("needs the data key of epoch 1, which the keyring does not hold"), "{error}");
}
