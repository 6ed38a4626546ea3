//! Holds one file of a simulated disk; a crash keeps or loses each unsynced sector.

use std::collections::BTreeMap;

use wardroom_keys::{Random, SeededRandom};

const SECTOR: usize = 512;

#[derive(Clone, Default)]
pub(super) struct Inode {
    /// The content that readers see.
    pub(super) content: Vec<u8>,
    pub(super) durable_len: usize,
    /// The durable content of each sector that was changed since the last sync, by the sector's number. Sectors beyond
    /// `durable_len` are not listed.
    pub(super) dirty: BTreeMap<usize, [u8; SECTOR]>,
}

/// Which of a file's unsynced sectors survive a crash.
#[derive(Clone, Copy)]
enum Survivors {
    None,
    All,
    Prefix,
    Random,
}

impl Inode {
    /// Changes the content, and remembers the durable content of the affected sectors, so that a crash can restore it.
    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        let end_sector = end.min(self.durable_len).div_ceil(SECTOR);
        for sector in offset / SECTOR..end_sector {
            let content = &self.content;
            let durable_len = self.durable_len;
            self.dirty.entry(sector).or_insert_with(|| durable_sector(content, durable_len, sector));
        }
        if self.content.len() < end {
            self.content.resize(end, 0);
        }
        self.content[offset..end].copy_from_slice(bytes);
    }

    /// Returns the content that the file would have if all unsynced writes were lost.
    pub(super) fn durable(&self) -> Vec<u8> {
        let mut out = self.content.clone();
        for (sector, durable) in &self.dirty {
            let from = sector * SECTOR;
            let to = (from + SECTOR).min(out.len());
            out[from..to].copy_from_slice(&durable[..to - from]);
        }
        out.truncate(self.durable_len);
        out
    }

    /// Simulates a power cut. It randomly keeps all unsynced sectors, none, only the first ones, or any subset.
    pub(super) fn crash(&mut self, random: &SeededRandom) {
        let dirty = std::mem::take(&mut self.dirty);
        let appended_sectors = self.durable_len.div_ceil(SECTOR)..self.content.len().div_ceil(SECTOR);
        let unsynced_count = dirty.len() + appended_sectors.len();
        if unsynced_count == 0 {
            return;
        }

        let survivors = [Survivors::None, Survivors::All, Survivors::Prefix, Survivors::Random][draw(random, 4)];
        let prefix_len = draw(random, unsynced_count + 1);
        let mut len = self.durable_len;
        // Each unsynced sector comes with the content that it reverts to if it is lost.
        let sectors = dirty.into_iter().chain(appended_sectors.map(|sector| (sector, [0; SECTOR])));
        for (position, (sector, durable)) in sectors.enumerate() {
            let survives = match survivors {
                Survivors::None => false,
                Survivors::All => true,
                Survivors::Prefix => position < prefix_len,
                Survivors::Random => draw(random, 2) == 1,
            };
            let from = sector * SECTOR;
            let to = (from + SECTOR).min(self.content.len());
            if survives {
                len = len.max(to);
            } else {
                self.content[from..to].copy_from_slice(&durable[..to - from]);
            }
        }
        self.content.truncate(len);
        self.durable_len = len;
    }
}

/// Copies one sector of `content`, with zeros in place of the bytes beyond `durable_len`.
fn durable_sector(content: &[u8], durable_len: usize, sector: usize) -> [u8; SECTOR] {
    let mut out = [0; SECTOR];
    let from = (sector * SECTOR).min(durable_len);
    let to = (from + SECTOR).min(durable_len);
    out[..to - from].copy_from_slice(&content[from..to]);
    out
}

/// Returns a random number less than `below`.
pub(super) fn draw(random: &SeededRandom, below: usize) -> usize {
    usize::try_from(random.next_u64() % below as u64).expect("below a usize")
}
