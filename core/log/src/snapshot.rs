//! Saves and loads snapshots of the whole state, each as one encrypted file. Any damage is detected when the file is
//! read.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use wardroom_keys::{Random, SharedKeyring, SnapshotCipher, TAG_LEN};

use crate::Identity;
use crate::disk::{
    Disk, DiskFile, NumberedFiles, overwrite_with_zeros, read_exact_at, remove_if_exists, write_file_with,
};
use crate::error::{SnapshotError, is_no_space};
use crate::segment::{field_at, has_valid_id_lengths, read_identity};

/// The newest snapshot format that this build reads, and the one that it writes.
pub const SNAPSHOT_FORMAT: u16 = 3;
const SNAPSHOT_FILES: NumberedFiles = NumberedFiles { dir: "snapshots", suffix: ".snap" };
const MAGIC: &[u8; 8] = b"WRDRSNAP";
const FILE_BYTES_MAX: u64 = 16 << 30;
/// The length of a chunk's plaintext. The last chunk may be shorter.
const CHUNK_LEN: usize = 4 << 10;
/// The length of a chunk's plaintext in formats before [`FIRST_FORMAT_WITH_SMALL_CHUNKS`].
const OLD_CHUNK_LEN: usize = 64 << 10;
const FIRST_FORMAT_WITH_SMALL_CHUNKS: u16 = 3;
const FIRST_FORMAT_WITH_DATA_LEN: u16 = 2;
/// How many bytes are written to the file, or returned to a reader, at a time. It is a multiple of both chunk lengths.
const BYTES_PER_IO: usize = 64 << 10;
/// A generous estimate of the space that a snapshot needs for its header and its metadata.
const HEADER_AND_META_BYTES: u64 = 64 << 10;
// The offsets of fields in the header; see `Snapshots::encode_header`.
const FORMAT_AT: usize = 8;
const EPOCH_AT: usize = 10;
const ID_AT: usize = 22;
/// The length of the header's fields before the cluster id and the node id.
const FIXED_HEADER_LEN: usize = 38;
/// The size of the longest possible header, in which the cluster id and the node id have 255 bytes each.
const HEADER_BYTES_MAX: usize = FIXED_HEADER_LEN + 2 * (1 + 255);
/// The snapshot number in errors that are about the whole directory.
const NO_SNAPSHOT: u64 = 0;

/// The snapshots of one manager, under `snapshots/` of its disk. There is only one, except during a save.
pub struct Snapshots {
    disk: Arc<dyn Disk>,
    identity: Identity,
    keyring: Arc<SharedKeyring>,
    random: Arc<dyn Random>,
}

/// The fields of a snapshot's unencrypted header that are needed to decrypt it.
struct SnapshotHeader {
    format: u16,
    /// The epoch of the DEK that the file is encrypted under.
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
        if !has_valid_id_lengths(&identity) {
            return Err(SnapshotError::BadIdentity);
        }
        disk.create_dir(SNAPSHOT_FILES.dir).map_err(io_error("opening", NO_SNAPSHOT))?;
        let snapshots = Self { disk, identity, keyring, random };
        snapshots.remove_stale_files().map_err(io_error("opening", NO_SNAPSHOT))?;
        Ok(snapshots)
    }

    /// Durably removes every file in the directory except the newest snapshot.
    fn remove_stale_files(&self) -> io::Result<()> {
        let mut stale_names = self.disk.list(SNAPSHOT_FILES.dir)?;
        if let Some(newest) = stale_names.iter().filter_map(|name| SNAPSHOT_FILES.parse_number(name)).max() {
            stale_names.retain(|name| SNAPSHOT_FILES.parse_number(name) != Some(newest));
        }
        if stale_names.is_empty() {
            return Ok(());
        }

        // The newest snapshot may only just have been renamed into place. Make that durable before removing the older
        // ones, so that a crash cannot leave the disk without any snapshot.
        self.disk.sync_dir(SNAPSHOT_FILES.dir)?;
        for name in &stale_names {
            remove_if_exists(&*self.disk, &format!("{}/{name}", SNAPSHOT_FILES.dir))?;
        }
        self.disk.sync_dir(SNAPSHOT_FILES.dir)
    }

    /// Durably saves a snapshot in place of the previous one, and returns the size of its data in bytes. After an
    /// error, the previous snapshot is unchanged.
    ///
    /// `encode` produces the data. It receives a write function, and calls that once for each piece of the data, so
    /// that the whole snapshot need not fit into memory.
    pub fn save(&self, meta: &[u8], encode: impl FnOnce(&mut dyn FnMut(&[u8]))) -> Result<u64, SnapshotError> {
        let number = match self.numbers()?.last() {
            Some(newest) => newest + 1,
            None => 1,
        };

        let mut data_len = 0;
        write_file_with(&*self.disk, &SNAPSHOT_FILES.path(number), |file| {
            data_len = self.write_encrypted(number, meta, encode, file)?;
            Ok(())
        })
        .map_err(io_error("storing", number))?;

        // Ignore a failure to remove the older snapshot, because the new one is saved. The next save tries again. Until
        // then, `epochs` reports that the older snapshot's DEK is still needed.
        let _ = self.remove_stale_files();
        Ok(data_len)
    }

    /// Returns whether the disk has space for another snapshot with `bytes` of data. It writes and removes a file of
    /// that size, because a file system may report more free space than can really be used. Errors other than a full
    /// disk give `true`.
    pub fn has_space_for(&self, bytes: u64) -> bool {
        let probe_path = format!("{}/room.tmp", SNAPSHOT_FILES.dir);
        // Each chunk gets an authentication tag. 1/64 of the data's size is a generous estimate for these.
        let space_for_tags = bytes / 64;
        let result = self.write_probe_file(&probe_path, bytes + space_for_tags + HEADER_AND_META_BYTES);
        // If the file cannot be removed here, the next save removes it.
        let _ = self.disk.unlink(&probe_path);
        match result {
            Ok(()) => true,
            Err(error) => !is_no_space(&error),
        }
    }

    /// Writes a new file of `size` zeros, without syncing it.
    fn write_probe_file(&self, path: &str, size: u64) -> io::Result<()> {
        remove_if_exists(&*self.disk, path)?;
        let file = self.disk.create(path)?;
        overwrite_with_zeros(&*file, 0, size)
    }

    /// Opens the newest snapshot, if there is one.
    pub fn newest(&self) -> Result<Option<SnapshotReader>, SnapshotError> {
        let Some(number) = self.numbers()?.last().copied() else {
            return Ok(None);
        };
        let file = self.disk.open(&SNAPSHOT_FILES.path(number)).map_err(io_error("reading", number))?;
        let size = file.size().map_err(io_error("reading", number))?;
        if size > FILE_BYTES_MAX {
            return Err(SnapshotError::Io { doing: "reading", number, source: io::ErrorKind::FileTooLarge.into() });
        }
        self.open_reader(number, file, size).map(Some)
    }

    /// Returns the DEK epoch of each snapshot on the disk, oldest snapshot first.
    pub fn epochs(&self) -> Result<Vec<u32>, SnapshotError> {
        let mut epochs = Vec::new();
        for number in self.numbers()? {
            let file = self.disk.open(&SNAPSHOT_FILES.path(number)).map_err(io_error("reading", number))?;
            let size = file.size().map_err(io_error("reading", number))?;
            let header_bytes = read_header_bytes(&*file, size).map_err(io_error("reading", number))?;
            epochs.push(self.parse_header(number, &header_bytes)?.epoch);
        }
        Ok(epochs)
    }

    /// Lists the numbers of the snapshots on the disk, in ascending order.
    fn numbers(&self) -> Result<Vec<u64>, SnapshotError> {
        SNAPSHOT_FILES.numbers(&*self.disk).map_err(io_error("listing", NO_SNAPSHOT))
    }

    /// Encrypts a snapshot into `file`, and returns the size of its data. The plaintext consists of the length of
    /// `meta`, `meta` itself, the data that `encode` produces, and the length of that data.
    fn write_encrypted(
        &self,
        number: u64,
        meta: &[u8],
        encode: impl FnOnce(&mut dyn FnMut(&[u8])),
        file: &dyn DiskFile,
    ) -> io::Result<u64> {
        let mut id = [0; 16];
        self.random.fill(&mut id);
        let dek = self.keyring.dek();
        let header = self.encode_header(number, SNAPSHOT_FORMAT, dek.epoch(), id);
        let cipher = dek.snapshot_cipher(&self.identity.cluster, &self.identity.node, id);
        let mut writer = SnapshotWriter::new(file, cipher, header);

        let meta_len = u32::try_from(meta.len()).map_err(|_| io::ErrorKind::FileTooLarge)?;
        writer.write(&meta_len.to_le_bytes())?;
        writer.write(meta)?;

        // `encode` cannot be interrupted, so keep the first error and ignore the pieces after it.
        let mut result = Ok(());
        let mut data_len = 0;
        encode(&mut |piece| {
            data_len += piece.len() as u64;
            if result.is_ok() {
                result = writer.write(piece);
            }
        });
        result?;

        writer.write(&data_len.to_le_bytes())?;
        writer.finish()?;
        Ok(data_len)
    }

    /// Encodes a snapshot's header: `magic 8 | format u16 | epoch u32 | number u64 | id 16`, followed by the cluster id
    /// and the node id, each with a length byte.
    fn encode_header(&self, number: u64, format: u16, epoch: u32, id: [u8; 16]) -> Vec<u8> {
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

    /// Checks the header of a snapshot file of `size` bytes, derives its key, and returns a reader for it.
    fn open_reader(&self, number: u64, file: Arc<dyn DiskFile>, size: u64) -> Result<SnapshotReader, SnapshotError> {
        let header_bytes = read_header_bytes(&*file, size).map_err(io_error("reading", number))?;
        let SnapshotHeader { format, epoch, id } = self.parse_header(number, &header_bytes)?;
        let dek = self.keyring.dek_for_epoch(epoch).ok_or(SnapshotError::KeyGone { number, epoch })?;

        // Rebuild the header with the number from the file's name. It differs from the stored header if the file was
        // renamed.
        let header = self.encode_header(number, format, epoch, id);
        if !header_bytes.starts_with(&header) {
            return Err(damaged_snapshot(number));
        }

        let cipher = dek.snapshot_cipher(&self.identity.cluster, &self.identity.node, id);
        let chunk_len = if format >= FIRST_FORMAT_WITH_SMALL_CHUNKS { CHUNK_LEN } else { OLD_CHUNK_LEN };
        let chunks = Chunks { number, file, file_size: size, chunk_len: chunk_len as u64, cipher, header };
        SnapshotReader::new(chunks, format)
    }

    /// Parses the header at the start of `bytes`. Fails if the snapshot has a newer format or belongs to another
    /// manager.
    fn parse_header(&self, number: u64, bytes: &[u8]) -> Result<SnapshotHeader, SnapshotError> {
        let fixed: &[u8; FIXED_HEADER_LEN] = bytes.first_chunk().ok_or_else(|| damaged_snapshot(number))?;
        if !fixed.starts_with(MAGIC) {
            return Err(damaged_snapshot(number));
        }
        let format = u16::from_le_bytes(field_at(fixed, FORMAT_AT));
        if format > SNAPSHOT_FORMAT {
            return Err(SnapshotError::Newer { number, format });
        }

        let owner = read_identity(&bytes[FIXED_HEADER_LEN..]).ok_or_else(|| damaged_snapshot(number))?;
        if owner != self.identity {
            return Err(SnapshotError::Foreign { number, cluster: owner.cluster, node: owner.node });
        }

        let epoch = u32::from_le_bytes(field_at(fixed, EPOCH_AT));
        Ok(SnapshotHeader { format, epoch, id: field_at(fixed, ID_AT) })
    }
}

/// The last chunk is marked, so that a truncated snapshot is detected.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChunkPosition {
    Inner,
    Last,
}

/// Cuts the plaintext of a snapshot into chunks, encrypts them and writes them to the file.
struct SnapshotWriter<'a> {
    file: &'a dyn DiskFile,
    cipher: SnapshotCipher,
    header: Vec<u8>,
    /// The bytes that are ready for the file, but not written yet.
    buffer: Vec<u8>,
    /// The offset in the file at which `buffer` will be written.
    file_offset: u64,
    /// The plaintext of the chunk that is being filled.
    chunk: Vec<u8>,
    /// The number of the chunk that is being filled, counted from 0.
    chunk_number: u32,
}

impl<'a> SnapshotWriter<'a> {
    fn new(file: &'a dyn DiskFile, cipher: SnapshotCipher, header: Vec<u8>) -> Self {
        let buffer = header.clone();
        Self { file, cipher, header, buffer, file_offset: 0, chunk: Vec::with_capacity(CHUNK_LEN), chunk_number: 0 }
    }

    /// Appends `bytes` to the snapshot's plaintext.
    fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            // A full chunk is encrypted only when more data follows, because the last chunk must be marked as such.
            if self.chunk.len() == CHUNK_LEN {
                self.encrypt_chunk(ChunkPosition::Inner);
                if self.buffer.len() >= BYTES_PER_IO {
                    self.flush()?;
                }
            }
            let space = CHUNK_LEN - self.chunk.len();
            let (head, tail) = bytes.split_at(bytes.len().min(space));
            self.chunk.extend_from_slice(head);
            bytes = tail;
        }
        Ok(())
    }

    /// Encrypts the last chunk, and writes everything that is still buffered.
    fn finish(mut self) -> io::Result<()> {
        self.encrypt_chunk(ChunkPosition::Last);
        self.flush()
    }

    /// Encrypts the current chunk into the buffer, and starts the next chunk.
    fn encrypt_chunk(&mut self, position: ChunkPosition) {
        let is_last = position == ChunkPosition::Last;
        let ciphertext = self.cipher.encrypt_chunk(self.chunk_number, is_last, &self.header, &self.chunk);
        self.buffer.extend_from_slice(&ciphertext);
        self.chunk_number += 1;
        self.chunk.clear();
    }

    /// Writes the buffer to the file. Fails if the file has grown beyond the size that readers accept.
    fn flush(&mut self) -> io::Result<()> {
        self.file.write_at(self.file_offset, &self.buffer)?;
        self.file_offset += self.buffer.len() as u64;
        if self.file_offset > FILE_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.buffer.clear();
        Ok(())
    }
}

/// Iterates over a snapshot's data in pieces. Each piece is authenticated when it is read, so damage may be reported
/// after earlier pieces have been returned.
pub struct SnapshotReader {
    /// The metadata that was passed to [`Snapshots::save`].
    pub meta: Vec<u8>,
    /// The size of the snapshot's decrypted data in bytes, without `meta`.
    pub bytes: u64,
    /// The range of the plaintext that has not been read yet.
    unread: Range<u64>,
    /// The offset in the plaintext at which the data ends. The trailer after it is checked for damage, but not
    /// returned.
    data_end: u64,
    chunks: Chunks,
}

impl SnapshotReader {
    /// Reads the metadata at the start of the plaintext, and determines where the data starts and ends.
    fn new(chunks: Chunks, format: u16) -> Result<Self, SnapshotError> {
        let plaintext_len = chunks.plaintext_len();
        let meta_start = size_of::<u32>() as u64;
        let meta_len = u32::from_le_bytes(chunks.read_array(0..meta_start)?);
        let data_start = meta_start + u64::from(meta_len);
        let meta = chunks.read(meta_start..data_start)?;

        // Detect a truncated file. The chunk at the end decrypts only if it was marked as the last when it was written.
        chunks.decrypt(chunks.count() - 1)?;

        // The plaintext ends with the length of the data as a u64, or in the oldest format with the data itself.
        let data_len = if format >= FIRST_FORMAT_WITH_DATA_LEN {
            u64::from_le_bytes(chunks.read_array(plaintext_len.saturating_sub(8)..plaintext_len)?)
        } else {
            plaintext_len.saturating_sub(data_start)
        };
        let data_end = match data_start.checked_add(data_len) {
            Some(end) if end <= plaintext_len => end,
            _ => return Err(damaged_snapshot(chunks.number)),
        };
        // `unread` extends beyond the data, so that reading also checks the rest of the file for damage.
        Ok(Self { meta, bytes: data_len, unread: data_start..plaintext_len, data_end, chunks })
    }

    /// Reads all remaining data into memory.
    pub fn read_all(self) -> Result<Vec<u8>, SnapshotError> {
        let pieces: Vec<Vec<u8>> = self.collect::<Result<_, _>>()?;
        Ok(pieces.concat())
    }

    /// Decrypts every chunk, to check that the snapshot is not damaged.
    pub fn check(&self) -> Result<(), SnapshotError> {
        for chunk_number in 0..self.chunks.count() {
            self.chunks.decrypt(chunk_number)?;
        }
        Ok(())
    }
}

/// The iterator ends after the first error.
impl Iterator for SnapshotReader {
    type Item = Result<Vec<u8>, SnapshotError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.unread.is_empty() {
            // End this read at a multiple of `BYTES_PER_IO`, which is also a chunk boundary. The next read then need
            // not decrypt the same chunk again.
            let start = self.unread.start;
            let end = (start + 1).next_multiple_of(BYTES_PER_IO as u64).min(self.unread.end);
            self.unread.start = end;

            let mut piece = match self.chunks.read(start..end) {
                Ok(piece) => piece,
                Err(error) => {
                    self.unread.start = self.unread.end;
                    return Some(Err(error));
                }
            };
            // The bytes after the data are read to detect damage, but are not returned.
            if start < self.data_end {
                piece.truncate(usize::try_from(self.data_end - start).unwrap_or(usize::MAX));
                return Some(Ok(piece));
            }
        }
        None
    }
}

/// Gives random access to the plaintext of a snapshot file by decrypting its chunks.
struct Chunks {
    /// The number of the snapshot, for error messages.
    number: u64,
    file: Arc<dyn DiskFile>,
    file_size: u64,
    /// The length of a full chunk's plaintext.
    chunk_len: u64,
    cipher: SnapshotCipher,
    header: Vec<u8>,
}

impl Chunks {
    /// Returns the number of chunks in the file. It is at least 1, so that a file that was cut off after its header is
    /// reported as damaged instead of being read as empty.
    fn count(&self) -> u64 {
        self.ciphertext_len().div_ceil(self.chunk_len + TAG_LEN as u64).max(1)
    }

    /// Returns the total length of the encrypted chunks, including their tags.
    fn ciphertext_len(&self) -> u64 {
        self.file_size - self.header.len() as u64
    }

    fn plaintext_len(&self) -> u64 {
        self.ciphertext_len().saturating_sub(self.count() * TAG_LEN as u64)
    }

    /// Reads a range of the plaintext. A range beyond the end of the plaintext is reported as damage.
    fn read(&self, range: Range<u64>) -> Result<Vec<u8>, SnapshotError> {
        // The range may come from a length in the file, so never allocate more than the file's size.
        let capacity = range.end.saturating_sub(range.start).min(self.file_size);
        let mut plaintext = Vec::with_capacity(usize::try_from(capacity).unwrap_or_default());

        let mut offset = range.start;
        while offset < range.end {
            let chunk_number = offset / self.chunk_len;
            let chunk = self.decrypt(chunk_number)?;
            let chunk_start = chunk_number * self.chunk_len;
            let from = clamp_len(offset - chunk_start, chunk.len());
            let to = clamp_len(range.end - chunk_start, chunk.len());
            if from == to {
                // The chunk ends before `offset`, so the range lies beyond the plaintext.
                return Err(self.damaged(chunk_number));
            }
            plaintext.extend_from_slice(&chunk[from..to]);
            offset += (to - from) as u64;
        }
        Ok(plaintext)
    }

    /// Like [`Self::read`], but reports damage unless the range has exactly `N` bytes.
    fn read_array<const N: usize>(&self, range: Range<u64>) -> Result<[u8; N], SnapshotError> {
        self.read(range)?.try_into().map_err(|_| damaged_snapshot(self.number))
    }

    /// Reads and decrypts one chunk of the file.
    fn decrypt(&self, chunk_number: u64) -> Result<Vec<u8>, SnapshotError> {
        let encrypted_chunk_len = self.chunk_len + TAG_LEN as u64;
        let start = self.header.len() as u64 + chunk_number * encrypted_chunk_len;
        let end = (start + encrypted_chunk_len).min(self.file_size);
        let mut ciphertext = vec![0; usize::try_from(end.saturating_sub(start)).unwrap_or_default()];
        read_exact_at(&*self.file, start, &mut ciphertext).map_err(io_error("reading", self.number))?;

        let nonce_counter = u32::try_from(chunk_number).map_err(|_| self.damaged(chunk_number))?;
        let is_last = end == self.file_size;
        self.cipher
            .decrypt_chunk(nonce_counter, is_last, &self.header, &ciphertext)
            .map_err(|_| self.damaged(chunk_number))
    }

    fn damaged(&self, chunk_number: u64) -> SnapshotError {
        SnapshotError::Damaged { number: self.number, chunk: u32::try_from(chunk_number).unwrap_or(u32::MAX) }
    }
}

/// Reads enough bytes from the start of a file of `size` bytes to cover the longest possible header.
fn read_header_bytes(file: &dyn DiskFile, size: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; clamp_len(size, HEADER_BYTES_MAX)];
    read_exact_at(file, 0, &mut bytes)?;
    Ok(bytes)
}

/// Returns the smaller of `len` and `max`, as a `usize`.
fn clamp_len(len: u64, max: usize) -> usize {
    usize::try_from(len).unwrap_or(usize::MAX).min(max)
}

/// Returns the error for damage to a snapshot's header or structure. It is reported as damage in chunk 0.
fn damaged_snapshot(number: u64) -> SnapshotError {
    SnapshotError::Damaged { number, chunk: 0 }
}

/// Returns a function for `map_err` that converts an I/O error on snapshot `number`. A full disk gets its own error.
fn io_error(doing: &'static str, number: u64) -> impl Fn(io::Error) -> SnapshotError {
    move |source| {
        if is_no_space(&source) { SnapshotError::NoSpace } else { SnapshotError::Io { doing, number, source } }
    }
}
