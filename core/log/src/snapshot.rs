//! Saves and loads snapshots of the whole state, each as one encrypted file. Any damage is detected when the file is
//! read.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use wardroom_keys::{Random, SharedKeyring, SnapshotCipher, TAG_LEN};

use crate::Identity;
use crate::disk::{
    Disk, DiskFile, NumberedFiles, overwrite_with_zeros, read_exact_at, remove_if_there, write_file_with,
};
use crate::error::{SnapshotError, is_no_space};
use crate::segment::{fits, read_id};

/// The newest snapshot format that this build reads, and the one that it writes.
pub const SNAPSHOT_FORMAT: u16 = 3;
const FILES: NumberedFiles = NumberedFiles { dir: "snapshots", suffix: ".snap" };
const MAGIC: &[u8; 8] = b"WRDRSNAP";
const FILE_BYTES_MAX: u64 = 16 << 30;
/// Plaintext bytes of a chunk; the last chunk may be shorter.
const CHUNK: usize = 4 << 10;
/// The same before format 3.
const EARLIER_CHUNK: usize = 64 << 10;
/// Bytes that are written at once, and that a reader returns at once.
const PIECE: usize = 64 << 10;
/// More than the header, the description and the first chunk's overhead take.
const ROOM_FOR_HEADERS: u64 = 64 << 10;
/// The fixed fields and two ids of the greatest length.
const HEADER_BYTES_MAX: usize = 38 + 2 * (1 + 255);

/// The snapshots of one manager, under `snapshots/` of its disk. There is only one, except during a save.
pub struct Snapshots {
    disk: Arc<dyn Disk>,
    identity: Identity,
    keyring: Arc<SharedKeyring>,
    random: Arc<dyn Random>,
}

/// What the unencrypted beginning of a snapshot's file says.
struct SnapshotHeader {
    format: u16,
    /// The epoch of the DEK that has encrypted the file.
    epoch: u32,
    id: [u8; 16],
}

impl Snapshots {
    /// Opens the directory, and removes unfinished and older snapshots.
    pub fn open(
        disk: Arc<dyn Disk>,
        identity: Identity,
        keyring: Arc<SharedKeyring>,
        random: Arc<dyn Random>,
    ) -> Result<Self, SnapshotError> {
        if !fits(&identity) {
            return Err(SnapshotError::BadIdentity);
        }
        let failed = io_error("opening", 0);
        disk.create_dir(FILES.dir).map_err(&failed)?;
        let opened = Self { disk, identity, keyring, random };
        opened.tidy().map_err(&failed)?;
        Ok(opened)
    }

    /// Removes all but the newest snapshot durably, so that none reappears after a crash.
    fn tidy(&self) -> io::Result<()> {
        let names = self.disk.list(FILES.dir)?;
        let newest = names.iter().filter_map(|name| FILES.number_in(name)).max();
        let is_left = |name: &&String| newest.is_none() || FILES.number_in(name) != newest;
        if !names.iter().any(|name| is_left(&name)) {
            return Ok(());
        }
        self.disk.sync_dir(FILES.dir)?; // make the newest durable before removing others
        for name in names.iter().filter(is_left) {
            remove_if_there(&*self.disk, &format!("{}/{name}", FILES.dir))?;
        }
        self.disk.sync_dir(FILES.dir)
    }

    /// Saves a snapshot, and returns the size of its data in bytes. `encode` passes on the data in pieces, so that it
    /// need not be in memory as a whole. On return the snapshot is durable and the only one. On an error the previous
    /// one is unchanged.
    pub fn save(&self, meta: &[u8], encode: impl FnOnce(&mut dyn FnMut(&[u8]))) -> Result<u64, SnapshotError> {
        let older = self.numbers()?;
        let number = older.last().map_or(1, |last| last + 1);
        let mut bytes = 0;
        let write = |file: &dyn DiskFile| {
            bytes = self.encrypt(number, meta, encode, file)?;
            Ok(())
        };
        write_file_with(&*self.disk, &FILES.path(number), write).map_err(io_error("storing", number))?;
        // Ignore the result: an older snapshot that could not be removed only takes space. The next save removes it,
        // and `uses` lists it until then.
        let _ = self.tidy();
        Ok(bytes)
    }

    /// Whether the disk has room for another snapshot with that much data. Writes a file and removes it, because a file
    /// system may report more free space than it gives.
    pub fn has_room(&self, bytes: u64) -> bool {
        let temporary = format!("{}/room.tmp", FILES.dir);
        let filled = remove_if_there(&*self.disk, &temporary)
            .and_then(|()| self.disk.create(&temporary))
            .and_then(|file| overwrite_with_zeros(&*file, 0, bytes + bytes / 64 + ROOM_FOR_HEADERS));
        let _ = self.disk.unlink(&temporary); // a file that stays is removed by the next save
        !filled.is_err_and(|error| is_no_space(&error))
    }

    /// Opens the newest snapshot, if there is one.
    pub fn newest(&self) -> Result<Option<SnapshotReader>, SnapshotError> {
        let Some(number) = self.numbers()?.last().copied() else {
            return Ok(None);
        };
        let failed = io_error("reading", number);
        let file = self.disk.open(&FILES.path(number)).map_err(&failed)?;
        let size = file.size().map_err(&failed)?;
        if size > FILE_BYTES_MAX {
            return Err(failed(io::ErrorKind::FileTooLarge.into()));
        }
        self.reader(number, file, size).map(Some)
    }

    /// The epochs of the DEKs that encrypt the snapshots on the disk, oldest first.
    pub fn epochs(&self) -> Result<Vec<u32>, SnapshotError> {
        let epoch_of = |number| {
            let failed = io_error("reading", number);
            let file = self.disk.open(&FILES.path(number)).map_err(&failed)?;
            let size = file.size().map_err(&failed)?;
            Ok(self.read_header(number, &head_of(&*file, size).map_err(&failed)?)?.epoch)
        };
        self.numbers()?.into_iter().map(epoch_of).collect()
    }

    fn numbers(&self) -> Result<Vec<u64>, SnapshotError> {
        FILES.numbers(&*self.disk).map_err(io_error("listing", 0))
    }

    /// Encrypts a snapshot into the file, and returns the size of its data.
    fn encrypt(
        &self,
        number: u64,
        meta: &[u8],
        encode: impl FnOnce(&mut dyn FnMut(&[u8])),
        file: &dyn DiskFile,
    ) -> io::Result<u64> {
        let mut id = [0; 16];
        self.random.fill(&mut id);
        let dek = self.keyring.dek();
        let header = self.header(number, SNAPSHOT_FORMAT, dek.epoch(), id);
        let cipher = dek.snapshot_cipher(&self.identity.cluster, &self.identity.node, id);
        let out = header.clone();
        let chunk = Vec::with_capacity(CHUNK);
        let mut writer = SnapshotWriter { file, cipher, header, out, at: 0, chunk, counter: 0 };
        let meta_len = u32::try_from(meta.len()).map_err(|_| io::ErrorKind::FileTooLarge)?;
        writer.write(&meta_len.to_le_bytes())?;
        writer.write(meta)?;
        let mut written = Ok(());
        let mut bytes = 0;
        encode(&mut |piece| {
            bytes += piece.len() as u64;
            if written.is_ok() {
                written = writer.write(piece);
            }
        });
        written?;
        writer.write(&bytes.to_le_bytes())?;
        writer.put(true)?;
        Ok(bytes)
    }

    /// `magic 8 | format u16 | epoch u32 | number u64 | id 16 | cluster | node`; a length byte precedes each id.
    fn header(&self, number: u64, format: u16, epoch: u32, id: [u8; 16]) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&format.to_le_bytes());
        out.extend_from_slice(&epoch.to_le_bytes());
        out.extend_from_slice(&number.to_le_bytes());
        out.extend_from_slice(&id);
        for id in [&self.identity.cluster, &self.identity.node] {
            out.push(u8::try_from(id.len()).expect("ids are checked on opening"));
            out.extend_from_slice(id.as_bytes());
        }
        out
    }

    fn reader(&self, number: u64, file: Arc<dyn DiskFile>, size: u64) -> Result<SnapshotReader, SnapshotError> {
        let damaged = || SnapshotError::Damaged { number, chunk: 0 };
        let head = head_of(&*file, size).map_err(io_error("reading", number))?;
        let SnapshotHeader { format, epoch, id } = self.read_header(number, &head)?;
        let dek = self.keyring.dek_of(epoch).ok_or(SnapshotError::KeyGone { number, epoch })?;
        let header = self.header(number, format, epoch, id);
        if !head.starts_with(&header) {
            return Err(damaged());
        }
        let cipher = dek.snapshot_cipher(&self.identity.cluster, &self.identity.node, id);
        let chunk = if format >= 3 { CHUNK } else { EARLIER_CHUNK } as u64;
        let chunks = Chunks { number, file, size, chunk, cipher, header };
        let length = chunks.plain_length();
        let meta_length = chunks.read(0..4)?.try_into().map(u32::from_le_bytes).map_err(|_| damaged())?;
        let start = 4 + u64::from(meta_length);
        let meta = chunks.read(4..start)?;
        // Only the last chunk shows whether the file has its whole length.
        chunks.open(chunks.count() - 1)?;
        let bytes = if format >= 2 {
            let last = chunks.read(length.saturating_sub(8)..length)?;
            last.try_into().map(u64::from_le_bytes).map_err(|_| damaged())?
        } else {
            length.saturating_sub(start)
        };
        let end = start.checked_add(bytes).filter(|end| *end <= length).ok_or_else(damaged)?;
        Ok(SnapshotReader { meta, bytes, unread: start..length, end, chunks })
    }

    /// Reads format, epoch and id from the header. The snapshot must belong to this manager and have a supported
    /// format.
    fn read_header(&self, number: u64, bytes: &[u8]) -> Result<SnapshotHeader, SnapshotError> {
        let damaged = || SnapshotError::Damaged { number, chunk: 0 };
        let fixed: &[u8; 38] = bytes.first_chunk().ok_or_else(damaged)?;
        if &fixed[..8] != MAGIC {
            return Err(damaged());
        }
        let format = u16::from_le_bytes([fixed[8], fixed[9]]);
        if format > SNAPSHOT_FORMAT {
            return Err(SnapshotError::Newer { number, format });
        }
        let (cluster, rest) = read_id(&bytes[38..]).ok_or_else(damaged)?;
        let (node, _) = read_id(rest).ok_or_else(damaged)?;
        if cluster != self.identity.cluster || node != self.identity.node {
            return Err(SnapshotError::Foreign { number, cluster, node });
        }
        let epoch = fixed[10..].first_chunk().map(|epoch| u32::from_le_bytes(*epoch)).ok_or_else(damaged)?;
        let id = fixed[22..].first_chunk().copied().ok_or_else(damaged)?;
        Ok(SnapshotHeader { format, epoch, id })
    }
}

/// Writes the chunks of a snapshot.
struct SnapshotWriter<'a> {
    file: &'a dyn DiskFile,
    cipher: SnapshotCipher,
    header: Vec<u8>,
    /// What is written next.
    out: Vec<u8>,
    at: u64,
    chunk: Vec<u8>,
    counter: u32,
}

impl SnapshotWriter<'_> {
    fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            // The last chunk may be full, so a full one is only written when more follows.
            if self.chunk.len() == CHUNK {
                self.put(false)?;
            }
            let (now, later) = bytes.split_at(bytes.len().min(CHUNK - self.chunk.len()));
            self.chunk.extend_from_slice(now);
            bytes = later;
        }
        Ok(())
    }

    fn put(&mut self, is_last: bool) -> io::Result<()> {
        self.out.extend_from_slice(&self.cipher.encrypt_chunk(self.counter, is_last, &self.header, &self.chunk));
        self.counter += 1;
        self.chunk.clear();
        if self.out.len() < PIECE && !is_last {
            return Ok(());
        }
        self.file.write_at(self.at, &self.out)?;
        self.at += self.out.len() as u64;
        if self.at > FILE_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.out.clear();
        Ok(())
    }
}

/// Reads a snapshot, whose data it returns in pieces. Any damage is detected with the piece that has it.
pub struct SnapshotReader {
    /// As it was saved.
    pub meta: Vec<u8>,
    /// Size of the data.
    pub bytes: u64,
    /// The rest of the plaintext.
    unread: Range<u64>,
    /// Where the data ends in the plaintext. What follows is only checked for damage.
    end: u64,
    chunks: Chunks,
}

impl SnapshotReader {
    /// The whole data.
    pub fn read_all(self) -> Result<Vec<u8>, SnapshotError> {
        Ok(self.collect::<Result<Vec<_>, _>>()?.concat())
    }

    /// Checks that nothing is damaged.
    pub fn check(&self) -> Result<(), SnapshotError> {
        (0..self.chunks.count()).try_for_each(|counter| self.chunks.open(counter).map(drop))
    }
}

/// Ends after the first error.
impl Iterator for SnapshotReader {
    type Item = Result<Vec<u8>, SnapshotError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.unread.is_empty() {
            let start = self.unread.start;
            // A piece ends with a chunk, so that none is decrypted twice.
            self.unread.start = self.unread.end.min((start + 1).next_multiple_of(PIECE as u64));
            match self.chunks.read(start..self.unread.start) {
                Ok(_) if start >= self.end => {}
                Ok(mut piece) => {
                    piece.truncate(usize::try_from(self.end - start).unwrap_or(usize::MAX));
                    return Some(Ok(piece));
                }
                Err(error) => {
                    self.unread.start = self.unread.end;
                    return Some(Err(error));
                }
            }
        }
        None
    }
}

/// The encrypted chunks of a snapshot's file.
struct Chunks {
    number: u64,
    file: Arc<dyn DiskFile>,
    size: u64,
    /// Plaintext bytes of a chunk.
    chunk: u64,
    cipher: SnapshotCipher,
    header: Vec<u8>,
}

impl Chunks {
    fn count(&self) -> u64 {
        (self.size - self.header.len() as u64).div_ceil(self.chunk + TAG_LEN as u64).max(1)
    }

    fn plain_length(&self) -> u64 {
        (self.size - self.header.len() as u64).saturating_sub(self.count() * TAG_LEN as u64)
    }

    /// Reads a part of the plaintext.
    fn read(&self, Range { start: mut at, end }: Range<u64>) -> Result<Vec<u8>, SnapshotError> {
        let mut read = Vec::with_capacity(usize::try_from(end.saturating_sub(at).min(self.size)).unwrap_or_default());
        while at < end {
            let counter = at / self.chunk;
            let chunk = self.open(counter)?;
            let place = |at: u64| usize::try_from(at - counter * self.chunk).unwrap_or(usize::MAX).min(chunk.len());
            let found = &chunk[place(at)..place(end)];
            if found.is_empty() {
                return Err(self.damaged(counter));
            }
            read.extend_from_slice(found);
            at += found.len() as u64;
        }
        Ok(read)
    }

    /// Reads and decrypts one chunk.
    fn open(&self, counter: u64) -> Result<Vec<u8>, SnapshotError> {
        let encrypted = self.chunk + TAG_LEN as u64;
        let at = self.header.len() as u64 + counter * encrypted;
        let end = (at + encrypted).min(self.size);
        let mut chunk = vec![0; usize::try_from(end.saturating_sub(at)).unwrap_or_default()];
        read_exact_at(&*self.file, at, &mut chunk).map_err(io_error("reading", self.number))?;
        let number = u32::try_from(counter).map_err(|_| self.damaged(counter))?;
        let opened = self.cipher.decrypt_chunk(number, end == self.size, &self.header, &chunk);
        opened.map_err(|_| self.damaged(counter))
    }

    fn damaged(&self, counter: u64) -> SnapshotError {
        SnapshotError::Damaged { number: self.number, chunk: u32::try_from(counter).unwrap_or(u32::MAX) }
    }
}

/// Reads the bytes that contain the header. The file may be shorter than a header.
fn head_of(file: &dyn DiskFile, size: u64) -> io::Result<Vec<u8>> {
    let mut head = vec![0; usize::try_from(size).map_or(HEADER_BYTES_MAX, |size| size.min(HEADER_BYTES_MAX))];
    read_exact_at(file, 0, &mut head)?;
    Ok(head)
}

fn io_error(doing: &'static str, number: u64) -> impl Fn(io::Error) -> SnapshotError {
    move |source| {
        if is_no_space(&source) { SnapshotError::NoSpace } else { SnapshotError::Io { doing, number, source } }
    }
}
