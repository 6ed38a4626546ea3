//! Fuzzes snapshots behind their encryption: the file of each format, and the state in it.
//!
//! The first byte says what the others are: a whole file (0), the plaintext of a file of that format (1 to 3), or a
//! state, which is decoded in pieces of that many bytes.
#![no_main]

use std::sync::Arc;

use wardroom_fuzz::run_limited;
use wardroom_fuzz::storage::{self, CLUSTER, NODE};
use wardroom_log::{Disk, Snapshots};
use wardroom_log_testing::MemDisk;
use wardroom_state::State;

const SNAPSHOT_ID: [u8; 16] = [7; 16];

libfuzzer_sys::fuzz_target!(|input: &[u8]| run_limited(input, run));

fn run(input: &[u8]) {
    match input {
        [] => {}
        [0, file @ ..] => read_file(file.to_vec()),
        [format @ 1..=3, plaintext @ ..] => read_file(encrypted(u16::from(*format), plaintext)),
        [piece_bytes, state @ ..] => decode_state(state, usize::from(*piece_bytes)),
    }
}

/// Writes a file by `core/log/FORMAT.md`.
fn encrypted(format: u16, plaintext: &[u8]) -> Vec<u8> {
    let dek = storage::keyring().dek();
    let mut header = b"WRDRSNAP".to_vec();
    header.extend(format.to_le_bytes());
    header.extend(dek.epoch().to_le_bytes());
    header.extend(1_u64.to_le_bytes());
    header.extend(SNAPSHOT_ID);
    header.extend(storage::ids_in_header());
    let cipher = dek.snapshot_cipher(CLUSTER, NODE, SNAPSHOT_ID);
    let chunks = plaintext.chunks(if format >= 3 { 4 << 10 } else { 64 << 10 });
    let count = chunks.len();
    let mut file = header.clone();
    for (counter, chunk) in chunks.enumerate() {
        file.extend(cipher.encrypt_chunk(counter as u32, counter + 1 == count, &header, chunk));
    }
    file
}

fn read_file(file: Vec<u8>) {
    let disk = MemDisk::new();
    disk.create_dir("snapshots").unwrap();
    disk.tamper("snapshots/00000000000000000001.snap", file);
    let snapshots =
        Snapshots::open(Arc::new(disk), storage::identity(), storage::keyring(), storage::random()).unwrap();
    snapshots.epochs().ok();
    let Ok(Some(reader)) = snapshots.newest() else { return };
    let meta = reader.meta.clone();
    let size = reader.bytes;
    let is_whole = reader.check().is_ok();
    let data = reader.read_all();
    assert_eq!(data.is_ok(), is_whole);
    let Ok(data) = data else { return };
    assert_eq!(data.len() as u64, size);

    snapshots.save(&meta, |take| take(&data)).unwrap();
    let saved = snapshots.newest().unwrap().unwrap();
    assert_eq!(saved.meta, meta);
    assert_eq!(saved.read_all().unwrap(), data);
}

fn decode_state(bytes: &[u8], piece_bytes: usize) {
    let Ok(state) = State::decode_pieces(&mut bytes.chunks(piece_bytes).map(<[u8]>::to_vec)) else { return };
    // It may break invariants, but finding them must not panic.
    state.invariant_violations();
    let again = State::decode(&state.encode()).unwrap();
    assert_eq!(again.digest(), state.digest());
    assert!(again == state);
}
