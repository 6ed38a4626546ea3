//! Fuzzes the recovery of the log behind its encryption, and the proposals in its entries.
//!
//! The input is a list of parts, each a tag, two bytes of length, and the content. The target writes the segments by
//! `core/log/FORMAT.md`. A part with the tag `UNSEALED` or `NEXT_SEGMENT` is special. Any other is a record of
//! that kind.
#![no_main]

use std::sync::Arc;

use wardroom_fuzz::run_limited;
use wardroom_fuzz::storage::{self, CLUSTER, NODE};
use wardroom_keys::{SegmentCipher, TAG_LEN};
use wardroom_log::{Disk, ErasedBatch, LOG_FORMAT, Log, LogOptions, Record, RecoverError};
use wardroom_log_testing::MemDisk;
use wardroom_state::{decode_proposal, encode_proposal};

/// The content is written as it is, like the rest of a torn write.
const UNSEALED: u8 = 0x7e;
/// Starts a segment. The content is pairs of an offset and a mask, which change its header before it is authenticated.
const NEXT_SEGMENT: u8 = 0x7f;
const SEGMENT_BYTES: usize = 8 * 1024;
const SEGMENTS_MAX: u64 = 8;
const SEGMENT_ID: [u8; 16] = [7; 16];

libfuzzer_sys::fuzz_target!(|input: &[u8]| run_limited(input, run));

fn run(input: &[u8]) {
    let disk = written(input);
    let before = disk.dump();
    let Ok((mut log, _)) = open(&disk) else {
        return assert!(disk.dump() == before, "a log that was refused has changed");
    };
    let entries = entries(&log);
    for (_, payload) in &entries {
        if let Ok(proposal) = decode_proposal(payload) {
            assert_eq!(decode_proposal(&encode_proposal(&proposal)), Ok(proposal));
        }
    }
    log.append(&[Record::Vote(b"vote".to_vec())]).unwrap();
    let (reopened, cut) = open(&disk).unwrap();
    assert_eq!(cut, None);
    assert_eq!(reopened.reader().vote().unwrap(), b"vote");
    // The log trusts a record that names the oldest segment that is needed, and removes the ones before it.
    assert!(entries.ends_with(&self::entries(&reopened)));
}

fn open(disk: &MemDisk) -> Result<(Log, Option<ErasedBatch>), RecoverError> {
    // The small cache makes the reader decrypt most entries again.
    let options = LogOptions { segment_bytes: SEGMENT_BYTES as u64, cache_bytes: 64 };
    Log::open(Arc::new(disk.clone()), storage::identity(), storage::keyring(), storage::random(), options)
}

fn entries(log: &Log) -> Vec<(u64, Arc<[u8]>)> {
    log.reader().read(..).unwrap().into_iter().map(|entry| (entry.index, entry.payload)).collect()
}

fn written(mut input: &[u8]) -> MemDisk {
    let disk = MemDisk::new();
    disk.create_dir("log").unwrap();
    let mut segment = Segment::new(1, 1, [0; 32], &[]);
    while let [tag, low, high, rest @ ..] = input {
        let length = usize::from(u16::from_le_bytes([*low, *high])).min(rest.len());
        let content = &rest[..length];
        input = &rest[length..];
        match *tag {
            UNSEALED => segment.bytes.extend(content),
            NEXT_SEGMENT if segment.number < SEGMENTS_MAX => {
                let next = Segment::new(segment.number + 1, segment.next_sequence, segment.chain, content);
                std::mem::replace(&mut segment, next).store(&disk);
            }
            kind => segment.encrypt(kind, content),
        }
    }
    segment.store(&disk);
    disk
}

struct Segment {
    number: u64,
    epoch: u32,
    cipher: SegmentCipher,
    next_sequence: u64,
    chain: [u8; 32],
    bytes: Vec<u8>,
}

impl Segment {
    fn new(number: u64, next_sequence: u64, chain_before: [u8; 32], changes: &[u8]) -> Self {
        let dek = storage::keyring().dek();
        let mut bytes = b"WRDRMLOG".to_vec();
        bytes.extend(LOG_FORMAT.to_le_bytes());
        bytes.extend([0; 2]);
        bytes.extend(dek.epoch().to_le_bytes());
        bytes.extend(number.to_le_bytes());
        bytes.extend(next_sequence.to_le_bytes());
        bytes.extend(SEGMENT_ID);
        bytes.extend(chain_before);
        bytes.extend(storage::ids_in_header());
        bytes.resize(472, 0);
        bytes.extend((SEGMENT_BYTES as u64).to_le_bytes());
        for [offset, mask] in changes.as_chunks().0 {
            bytes[usize::from(*offset)] ^= mask;
        }
        let cipher = dek.segment_cipher(CLUSTER, NODE, number, SEGMENT_ID);
        let chain = cipher.header_mac(&bytes);
        bytes.extend(chain);
        Self { number, epoch: dek.epoch(), cipher, next_sequence, chain, bytes }
    }

    fn encrypt(&mut self, kind: u8, plaintext: &[u8]) {
        let mut head = ((plaintext.len() + TAG_LEN) as u32).to_le_bytes().to_vec();
        head.push(kind);
        head.extend(self.epoch.to_le_bytes());
        head.extend(self.next_sequence.to_le_bytes());
        let mut nonce = [1; 24];
        nonce[..8].copy_from_slice(&self.next_sequence.to_le_bytes());
        let encrypted = self.cipher.encrypt(&nonce, &self.associated_data(&head), plaintext);
        head.extend(nonce);
        self.chain = self.cipher.chain(&self.chain, &head, &encrypted[plaintext.len()..]);
        self.next_sequence += 1;
        self.bytes.extend(head);
        self.bytes.extend(encrypted);
    }

    fn associated_data(&self, head: &[u8]) -> Vec<u8> {
        let mut data = b"wardroom/log-record/v1".to_vec();
        data.extend(LOG_FORMAT.to_le_bytes());
        for id in [CLUSTER, NODE] {
            data.extend((id.len() as u32).to_le_bytes());
            data.extend(id.bytes());
        }
        data.extend(self.number.to_le_bytes());
        data.extend(SEGMENT_ID);
        data.extend(head);
        data.extend(self.chain);
        data
    }

    fn store(mut self, disk: &MemDisk) {
        self.bytes.resize(SEGMENT_BYTES, 0);
        disk.tamper(&format!("log/{:020}.seg", self.number), self.bytes);
    }
}
