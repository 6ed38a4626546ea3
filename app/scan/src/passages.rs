//! Finds the passages of a text that may contain a secret value, without knowing the values.
//!
//! The managers provide *marks*. A mark is a few bits of the hash of a *window*, which is eight consecutive bytes of a
//! secret. We hash every window of the text in the same way. Where the result equals a mark, we send the surrounding
//! bytes, a *passage*, to the managers, which check whether it really contains the secret.

use std::collections::HashMap;
use std::collections::hash_map::{DefaultHasher, Entry};
use std::hash::{Hash, Hasher};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use wardroom_api::scan::{CONTEXT_BYTES, PASSAGES_MAX, WINDOW, mark};
use wardroom_api::v1::ScanResponse;

use crate::for_each_decoding;
use crate::staged::StagedFile;
use crate::walk::Search;

/// The most locations, such as files, that are remembered for one piece of text that may contain a secret.
const LOCATIONS_MAX: usize = 20;

/// The supported lengths, in bits, of the hashes (marks) by which the scan recognizes parts of secrets. The scan keeps
/// one bit for each possible hash, which takes one `u64` at the minimum and 32 MiB at the maximum.
const MARK_BITS_MIN: u32 = 6;
const MARK_BITS_MAX: u32 = 28;

/// A filter that tells whether eight bytes of text might be part of a secret. It holds *marks*, which are short hashes
/// that the managers have computed from the secrets.
pub struct Marks {
    hash_key: u64,
    bits_per_mark: u32,
    /// One bit for each possible hash value. The bit is set if the eight most distinctive bytes of a password or key in
    /// some secret have that hash.
    bitset: Vec<u64>,
    /// A mask with the high bit of all eight bytes if every secret is ASCII, and otherwise 0. With it, `matches`
    /// rejects eight bytes of text that are not ASCII, without hashing them.
    non_ascii_mask: u64,
}

impl Marks {
    /// Builds the filter from the marks in `response`: short hashes of parts of the secrets, computed by the managers.
    pub fn new(response: &ScanResponse) -> Self {
        let bits_per_mark = response.bits.clamp(MARK_BITS_MIN, MARK_BITS_MAX);
        // The bitset has one bit for each possible mark, and 64 bits in each element.
        let possible_marks = 1_usize << bits_per_mark;
        let mut bitset = vec![0; possible_marks / 64];
        for mark in &response.marks {
            if let Some(element) = bitset.get_mut(*mark as usize / 64) {
                *element |= 1 << (mark % 64);
            }
        }
        // Only bytes that are not ASCII have their high bit set.
        let non_ascii_mask = if response.only_ascii { u64::from_le_bytes([0x80; WINDOW]) } else { 0 };
        Self { hash_key: response.key, bits_per_mark, bitset, non_ascii_mask }
    }

    /// Whether these eight bytes hash to the same value as part of some secret. Unrelated text can match by chance.
    fn matches(&self, window: [u8; WINDOW]) -> bool {
        // If all secrets are ASCII, reject anything else right away. Each match must be checked by the managers, which
        // delay their answers. Binary data would otherwise cause so many chance matches that the scan mostly waits.
        if u64::from_le_bytes(window) & self.non_ascii_mask != 0 {
            return false;
        }
        let mark = mark(window, self.hash_key, self.bits_per_mark);
        self.bitset[mark as usize / 64] & (1 << (mark % 64)) != 0
    }
}

/// Where a passage, a piece of text that may contain a secret, was found.
#[derive(Debug, PartialEq, Eq)]
pub struct Location {
    pub name: String,
    /// The encodings, such as `base64`, that had to be decoded to reveal the possible secret, innermost first. Empty
    /// for plain text.
    pub encodings: Vec<&'static str>,
}

/// Sends a batch of passages (pieces of text that may contain a secret) to the managers for checking. An error ends the
/// search.
type SendPassages<'a> = dyn FnMut(Vec<Vec<u8>>) -> io::Result<()> + 'a;

/// Collects the pieces of text (*passages*) that may contain a secret, and sends them to the managers. A passage that
/// occurs in several places is sent only once.
struct PassageCollector<'a> {
    marks: Marks,
    /// Maps the hash of each piece of text that may contain a secret to the index of its entry in `locations`.
    index_by_hash: HashMap<u64, usize>,
    /// For each piece of text that may contain a secret, the places where it was found. The oldest piece comes first.
    locations: Vec<Vec<Location>>,
    unsent: Vec<Vec<u8>>,
    send: &'a mut SendPassages<'a>,
}

impl PassageCollector<'_> {
    /// Searches a chunk, in plain and decoded form, for text that may be a secret, and queues the passages around it.
    /// Sends the queue to the managers once it holds a full batch.
    fn scan_chunk(&mut self, location: &str, chunk: &[u8]) -> io::Result<()> {
        for_each_decoding(chunk, &mut |encodings, text| {
            for (index, window) in text.windows(WINDOW).enumerate() {
                // The conversion to an array cannot fail. A match means that these bytes hash like part of a secret.
                if window.try_into().is_ok_and(|window| self.marks.matches(window)) {
                    let start = index.saturating_sub(CONTEXT_BYTES);
                    let end = (index + WINDOW + CONTEXT_BYTES).min(text.len());
                    self.record_passage(location, encodings, &text[start..end]);
                }
            }
        });
        if self.unsent.len() >= PASSAGES_MAX {
            self.flush()?;
        }
        Ok(())
    }

    /// Records that `passage`, a piece of text that may contain a secret, was found at `location`, and queues it for
    /// the managers if it is new. If that location is already the passage's latest one, only the match with the fewest
    /// encodings is kept. Locations beyond [`LOCATIONS_MAX`] are dropped.
    fn record_passage(&mut self, location: &str, encodings: &[&'static str], passage: &[u8]) {
        let index = self.find_or_queue(passage);
        let locations = &mut self.locations[index];
        if let Some(last) = locations.last_mut()
            && last.name == location
        {
            if encodings.len() < last.encodings.len() {
                last.encodings = encodings.to_vec();
            }
        } else if locations.len() < LOCATIONS_MAX {
            locations.push(Location { name: location.to_owned(), encodings: encodings.to_vec() });
        }
    }

    /// Returns the index in `locations` of the list of places where `passage`, a piece of text that may contain a
    /// secret, was found. A new passage gets an empty list, and is queued for the managers to check.
    fn find_or_queue(&mut self, passage: &[u8]) -> usize {
        let mut hasher = DefaultHasher::new();
        passage.hash(&mut hasher);
        match self.index_by_hash.entry(hasher.finish()) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(entry) => {
                self.locations.push(Vec::new());
                self.unsent.push(passage.to_vec());
                *entry.insert(self.locations.len() - 1)
            }
        }
    }

    /// Sends all queued passages (text that may contain a secret) to the managers, at most [`PASSAGES_MAX`] at a time.
    fn flush(&mut self) -> io::Result<()> {
        while !self.unsent.is_empty() {
            let batch_size = self.unsent.len().min(PASSAGES_MAX);
            let after_batch = self.unsent.split_off(batch_size);
            let batch = std::mem::replace(&mut self.unsent, after_batch);
            (self.send)(batch)?;
        }
        Ok(())
    }
}

/// The result of [`find_passages`].
pub struct PassageSearch {
    /// For each piece of text that was sent to the managers for checking, the places where it was found. The pieces are
    /// in the order in which they were sent.
    pub locations: Vec<Vec<Location>>,
    pub bytes_searched: u64,
    /// One line for each location that could not be searched completely, with the reason.
    pub failures: Vec<String>,
    /// Whether one of the paths or images that the user has specified does not exist.
    pub has_missing_target: bool,
    /// One note for each symbolic link that was not followed, and for each git history that is not fully fetched.
    pub omissions: Vec<String>,
    /// A label for each thing that was searched, such as `image app` or `folder app`. The label says which kind it is,
    /// because the same name could mean either.
    pub target_labels: Vec<String>,
}

/// Searches the `staged` files and the `targets` for passages that may contain a secret, because they match one of the
/// short hashes in `marks`. Passes them to `send` in batches, so that the managers can check them.
///
/// A target is a path, the name of a Docker image, or `-` for `stdin`. `progress` counts the bytes searched so far.
pub fn find_passages<'a>(
    marks: Marks,
    targets: &[String],
    staged: Option<&[StagedFile]>,
    stdin: &mut dyn io::Read,
    progress: &AtomicU64,
    send: &'a mut SendPassages<'a>,
) -> io::Result<PassageSearch> {
    let mut collector =
        PassageCollector { marks, index_by_hash: HashMap::new(), locations: Vec::new(), unsent: Vec::new(), send };
    let mut visit_chunk = |location: &str, chunk: &[u8]| {
        progress.fetch_add(chunk.len() as u64, Ordering::Relaxed);
        collector.scan_chunk(location, chunk)
    };
    let mut search = Search::new(&mut visit_chunk);

    let mut target_labels = Vec::new();
    let mut has_missing_target = false;
    if let Some(files) = staged {
        search.search_staged_files(files)?;
        let label = if files.is_empty() { "no file is staged" } else { "the staged files" };
        target_labels.push(label.to_owned());
    }
    for target in targets {
        let (type_prefix, result) = search_target(&mut search, target, stdin);
        target_labels.push(format!("{type_prefix}{target}"));
        if result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            has_missing_target = true;
        }
        search.record_failure(target, result)?;
    }

    let omissions = search.omissions(targets);
    let bytes_searched = search.bytes_searched;
    let failures = search.failures;
    collector.flush()?;
    Ok(PassageSearch {
        locations: collector.locations,
        bytes_searched,
        failures,
        has_missing_target,
        omissions,
        target_labels,
    })
}

/// Searches one target: standard input (`-`), a path or a Docker image. Returns the word to put before the target's
/// name in the summary, such as `folder `, and the result of the search.
fn search_target(search: &mut Search<'_>, target: &str, stdin: &mut dyn io::Read) -> (&'static str, io::Result<()>) {
    if target == "-" {
        return ("", search.search_input("standard input", stdin));
    }
    let path = Path::new(target);
    // A path that cannot be accessed is treated as existing, so that the search reports the real error.
    if path.try_exists().unwrap_or(true) {
        let type_prefix = if path.is_dir() { "folder " } else { "file " };
        return (type_prefix, search.search_path(path));
    }
    if !could_be_image_name(target) {
        return ("", Err(io::Error::new(io::ErrorKind::NotFound, "no such file or directory")));
    }
    ("image ", search_docker_image(search, target))
}

/// Searches an image in the local Docker Engine.
///
/// If Docker fails before it exports any data, the error has the kind `NotFound`. The caller has already found that no
/// file is called `image`, so the user has probably mistyped the name.
fn search_docker_image(search: &mut Search<'_>, image: &str) -> io::Result<()> {
    let bytes_before = search.bytes_searched;
    let Err(error) = search.search_image(&["docker".to_owned()], image) else { return Ok(()) };
    if search.bytes_searched > bytes_before {
        return Err(error);
    }
    Err(io::Error::new(io::ErrorKind::NotFound, format!("no such file or directory, and no such image ({error})")))
}

fn could_be_image_name(name: &str) -> bool {
    let has_valid_characters = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:@[]".contains(c));
    has_valid_characters && !name.starts_with(['/', '.', '-']) && !name.ends_with('/')
}
