//! Finds the passages of a text that match a mark: a few bits of a hash of each value.

use std::collections::HashMap;
use std::collections::hash_map::{DefaultHasher, Entry};
use std::hash::{Hash, Hasher};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use wardroom_api::scan::{CONTEXT_BYTES, PASSAGES_MAX, WINDOW, mark};
use wardroom_api::v1::ScanResponse;

use crate::encodings;
use crate::staged::StagedFile;
use crate::walk::Search;

/// The most places that are stored for one passage.
const PLACES_MAX: usize = 20;

/// The marks of all values, as a table of bits.
pub struct Marks {
    key: u64,
    bits: u32,
    table: Vec<u64>,
    /// The bits that no window of a value has.
    foreign_bits: u64,
}

impl Marks {
    pub fn new(answer: &ScanResponse) -> Self {
        let bits = answer.bits.clamp(6, 28);
        let mut table = vec![0; 1 << (bits - 6)];
        for mark in &answer.marks {
            if let Some(word) = table.get_mut(*mark as usize / 64) {
                *word |= 1 << (mark % 64);
            }
        }
        let foreign_bits = if answer.only_ascii { u64::from_le_bytes([0x80; WINDOW]) } else { 0 };
        Self { key: answer.key, bits, table, foreign_bits }
    }

    fn has(&self, window: [u8; WINDOW]) -> bool {
        // The managers delay each passage. Without this, binary data and decoded base64 would mostly wait for them.
        if u64::from_le_bytes(window) & self.foreign_bits != 0 {
            return false;
        }
        let mark = mark(window, self.key, self.bits);
        self.table[mark as usize / 64] >> (mark % 64) & 1 == 1
    }
}

/// Where a passage was found.
#[derive(Debug, PartialEq, Eq)]
pub struct Place {
    pub name: String,
    /// The encodings of the passage, innermost first.
    pub encodings: Vec<&'static str>,
}

/// Receives new passages. An error ends the search.
type Send<'a> = dyn FnMut(Vec<Vec<u8>>) -> io::Result<()> + 'a;

/// The passages that match a mark. Each is sent only once, even if it is in several places.
struct Passages<'a> {
    marks: Marks,
    known: HashMap<u64, usize>,
    /// The places of each passage, by its number.
    places: Vec<Vec<Place>>,
    waiting: Vec<Vec<u8>>,
    send: &'a mut Send<'a>,
}

impl Passages<'_> {
    fn look(&mut self, place: &str, text: &[u8]) -> io::Result<()> {
        encodings::each(text, &mut |encodings, text| {
            for (at, window) in text.windows(WINDOW).enumerate() {
                if window.try_into().is_ok_and(|window| self.marks.has(window)) {
                    let passage =
                        &text[at.saturating_sub(CONTEXT_BYTES)..(at + WINDOW + CONTEXT_BYTES).min(text.len())];
                    self.note(place, encodings, passage);
                }
            }
        });
        if self.waiting.len() >= PASSAGES_MAX {
            self.send_waiting()?;
        }
        Ok(())
    }

    fn note(&mut self, place: &str, encodings: &[&'static str], passage: &[u8]) {
        let mut hasher = DefaultHasher::new();
        passage.hash(&mut hasher);
        let number = match self.known.entry(hasher.finish()) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                self.places.push(Vec::new());
                self.waiting.push(passage.to_vec());
                *new.insert(self.places.len() - 1)
            }
        };
        let places = &mut self.places[number];
        let is_full = places.len() >= PLACES_MAX;
        match places.last_mut() {
            Some(last) if last.name == place => {
                if encodings.len() < last.encodings.len() {
                    last.encodings = encodings.to_vec();
                }
            }
            _ if is_full => {}
            _ => places.push(Place { name: place.to_owned(), encodings: encodings.to_vec() }),
        }
    }

    fn send_waiting(&mut self) -> io::Result<()> {
        while !self.waiting.is_empty() {
            let rest = self.waiting.split_off(self.waiting.len().min(PASSAGES_MAX));
            (self.send)(std::mem::replace(&mut self.waiting, rest))?;
        }
        Ok(())
    }
}

pub struct PassagePlaces {
    /// The places of each passage, in the order in which the passages were sent.
    pub places: Vec<Vec<Place>>,
    pub bytes: u64,
    /// The places that were not searched completely, each with the reason.
    pub missed: Vec<String>,
    /// Whether one of them does not exist.
    pub has_unknown_name: bool,
    /// The places that were left out on purpose or are not on this machine, each with the reason.
    pub left_out: Vec<String>,
    /// The searched places with their type, because a folder and an image can have the same name.
    pub named: Vec<String>,
}

/// Searches paths, images, `input` (`-`) and staged files, and sends the passages that match a mark, at most
/// `PASSAGES_MAX` at a time. `progress` counts the bytes that have been searched.
pub fn find_passages<'a>(
    marks: Marks,
    places: &[String],
    staged: Option<&[StagedFile]>,
    input: &mut dyn io::Read,
    progress: &AtomicU64,
    send: &'a mut Send<'a>,
) -> io::Result<PassagePlaces> {
    let mut passages = Passages { marks, known: HashMap::new(), places: Vec::new(), waiting: Vec::new(), send };
    let mut look = |place: &str, text: &[u8]| {
        progress.fetch_add(text.len() as u64, Ordering::Relaxed);
        passages.look(place, text)
    };
    let mut search = Search::new(&mut look);
    let mut named = Vec::new();
    let mut has_unknown_name = false;
    if let Some(files) = staged {
        search.staged(files)?;
        named.push(if files.is_empty() { "no file is staged" } else { "the staged files" }.to_owned());
    }
    for place in places {
        let (kind, found) = match Path::new(place) {
            _ if place == "-" => ("", search.input("standard input", input)),
            // Includes paths that exist but cannot be read.
            path if path.try_exists().unwrap_or(true) => {
                (if path.is_dir() { "folder " } else { "file " }, search.path(path))
            }
            path if is_path(path) => ("", Err(io::Error::new(io::ErrorKind::NotFound, "no such file or directory"))),
            _ => {
                let bytes_before = search.bytes;
                let found = search.image(&["docker".to_owned()], place).map_err(|error| {
                    if search.bytes > bytes_before {
                        return error;
                    }
                    io::Error::new(
                        io::ErrorKind::NotFound,
                        format!("no such file or directory, and no such image ({error})"),
                    )
                });
                ("image ", found)
            }
        };
        named.push(format!("{kind}{place}"));
        has_unknown_name |= found.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        search.skip_on_error(place, found)?;
    }
    let left_out = search.left_out(places);
    let bytes = search.bytes;
    let missed = search.missed;
    passages.send_waiting()?;
    Ok(PassagePlaces { places: passages.places, bytes, missed, has_unknown_name, left_out, named })
}

/// Whether a name cannot be that of an image.
fn is_path(path: &Path) -> bool {
    let name = path.to_string_lossy();
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@[]".contains(letter);
    name.starts_with(['/', '.', '-']) || name.ends_with('/') || !name.chars().all(fits)
}
