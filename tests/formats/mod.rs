//! Checks that the pages about the file formats are complete. A Python script that was written from them alone reads
//! the logs in `core/log/tests/vectors/` and a newly written log.
//!
//! The script needs python3 with the packages in `requirements.txt`. `.ci/run` puts such a python3 first in `PATH`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;

use harness::skip;
use wardroom_keys::{Keyring, MasterKey, MemKeyStore, OsRandom, SharedKeyring};
use wardroom_log::{Disk, Identity, Log, LogOptions, RealDisk, Record, Snapshots};

fn vectors(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../core/log/tests/vectors").join(name)
}

fn read(arguments: &[&Path]) -> Output {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/formats/log.py");
    Command::new("python3").arg(script).args(arguments).output().unwrap()
}

fn printed(output: &Output) -> &str {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    std::str::from_utf8(&output.stdout).unwrap()
}

#[test]
fn the_script_reads_the_test_vectors() {
    if !skip::python_or_skip("the_script_reads_the_test_vectors") {
        return;
    }
    for dir in ["two-epochs", "indexed-snapshot", "small-chunks"].map(vectors) {
        let expected = fs::read_to_string(dir.join("records.txt")).unwrap();
        assert_eq!(printed(&read(&[&dir])), expected);
        let by_keyring = read(&[&dir, Path::new("--keyring"), &dir.join("keyring")]);
        assert_eq!(printed(&by_keyring), expected, "with the keys in the keyring");
    }
}

#[test]
fn the_script_reports_a_changed_byte_as_damage() {
    if !skip::python_or_skip("the_script_reports_a_changed_byte_as_damage") {
        return;
    }
    let scratch = tempfile::tempdir().unwrap();
    let name = "log/00000000000000000001.seg";
    let good = fs::read(vectors("two-epochs").join(name)).unwrap();
    fs::create_dir(scratch.path().join("log")).unwrap();
    fs::copy(vectors("two-epochs").join("deks.txt"), scratch.path().join("deks.txt")).unwrap();
    for at in [40, 470, 513, 517, 530, 560, 600, 1900] {
        let mut damaged_copy = good.clone();
        damaged_copy[at] ^= 1;
        fs::write(scratch.path().join(name), damaged_copy).unwrap();
        let output = read(&[scratch.path()]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.starts_with("log segment 1 is damaged at offset "), "byte {at}: {error}");
    }
}

#[test]
fn the_script_reads_a_new_log_with_a_dek_rotation() {
    if !skip::python_or_skip("the_script_reads_a_new_log_with_a_dek_rotation") {
        return;
    }
    let scratch = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(scratch.path()).unwrap());
    let identity = Identity { cluster: "c".into(), node: "n".into() };
    let keys = Keyring::create(&OsRandom, "c", "n", &MasterKey::generate(&OsRandom), 1);
    let store = Arc::new(MemKeyStore::default());
    let keys = Arc::new(SharedKeyring::new(keys, Arc::clone(&store) as _));
    let options = LogOptions::default();
    let random = Arc::new(OsRandom);
    let opened = Log::open(Arc::clone(&disk), identity.clone(), Arc::clone(&keys), random, options);
    let (mut log, _) = opened.unwrap();
    let snapshots = Snapshots::open(disk, identity, Arc::clone(&keys), Arc::new(OsRandom)).unwrap();
    let mut expected = 0;
    for index in 1..=2000_u64 {
        if index == 1000 {
            let begin = |keys: &mut Keyring| keys.begin_dek_rotation(&OsRandom, 1, 2);
            assert!(keys.change(begin).unwrap());
            log.start_segment_under_new_key().unwrap();
            snapshots.save(&[1], |take| take(&vec![2; 200_000])).unwrap();
        }
        let payload = vec![7; usize::try_from(index % 700).unwrap()];
        expected += payload.len();
        let payload = payload.into();
        log.append(&[Record::Entry { term: 1, index, payload }]).unwrap();
    }
    let keyring = scratch.path().join("keyring");
    fs::write(&keyring, store.keyring().unwrap().expose()).unwrap();
    let output = read(&[scratch.path(), Path::new("--keyring"), &keyring]);
    let text = printed(&output);
    let entries: Vec<&str> = text.lines().filter(|line| line.contains(" entry term 1 index ")).collect();
    assert_eq!(entries.len(), 2000);
    let sevens: usize = entries.iter().map(|line| line.rsplit_once("index ").unwrap().1.matches("07").count()).sum();
    assert!(sevens >= expected, "payloads are missing: {sevens} of {expected} bytes");
    let snapshot = text.lines().last().unwrap();
    assert!(snapshot.starts_with("  data 200000 bytes, sha256 "), "{snapshot}");
}
