//! Writes and reads the index at the end of a snapshot. With it, a start reads everything but the secrets, and each of
//! these when it is first needed.
//!
//! ```text
//! state | pages of ids and their secrets' places | pages of names and their ids | Index | its length | MADE_BY
//! ```

use std::ops::Range;
use std::sync::Arc;

use compact_str::CompactString;
use postcard::ser_flavors::Flavor;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::command::{Command, CreateSecret, RotateSecret, UpdateRetention, UpdateSecret};
use crate::encoding::{DecodeError, check_end, damaged};
use crate::ids::{SecretId, ShortText};
use crate::indexes::{Indexes, SecretIndexes};
use crate::lazy::Lazy;
use crate::names::{Named, Names};
use crate::objects::Objects;
use crate::paged_map::PagedMap;
use crate::pieces::PIECE;
use crate::secret::Secret;
use crate::set_hash::SetHash;
use crate::snapshot::{Encoder, SecretPlaces, WHAT};
use crate::state::State;

/// Reads a part of a snapshot: the encoded state from 0 on, and its index behind it. The error says why it cannot.
pub type ReadPart = Arc<dyn Fn(Range<u64>) -> Result<Vec<u8>, String> + Send + Sync>;

/// The pages of a map. Each has [`PAGE`] entries, except the last one.
#[derive(Serialize, Deserialize)]
struct Pages<K> {
    entries: usize,
    first_keys: Vec<K>,
    /// Where the first page begins, and then where each ends.
    bounds: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
struct Index {
    /// Where the map of the secrets is in the state.
    secrets: Range<u64>,
    ids: Pages<SecretId>,
    names: Pages<CompactString>,
    indexes: SecretIndexes,
    /// Of all objects.
    hash: Vec<u64>,
}

/// The entries of a page. A start reads the list of all pages, and a page for each change after the snapshot.
const PAGE: usize = 64;
/// Ends each index: the length of [`Index`], and what has made it.
const END: u64 = 4 + 8;
/// Changes with the code that makes an index, so that no program reads one that it would have made differently.
const MADE_BY: &[u8] = &fingerprint(&[
    include_bytes!("indexes.rs"),
    include_bytes!("names.rs"),
    include_bytes!("secret.rs"),
    include_bytes!("set_hash.rs"),
    include_bytes!("snapshot.rs"),
    include_bytes!("snapshot_index.rs"),
])
.to_le_bytes();

/// FNV-1a.
const fn fingerprint(files: &[&[u8]]) -> u64 {
    let (mut hash, mut file) = (0xcbf2_9ce4_8422_2325, 0);
    while file < files.len() {
        let mut at = 0;
        while at < files[file].len() {
            hash = (hash ^ files[file][at] as u64).wrapping_mul(0x0100_0000_01b3);
            at += 1;
        }
        file += 1;
    }
    hash
}

/// Encodes the index of a state that was just encoded.
pub(crate) fn encode_index(state: &State, places: &SecretPlaces, out: &mut Encoder<'_>) -> postcard::Result<()> {
    let Indexes { secret_names, secrets: indexes, hash, .. } = &state.indexes;
    let SecretPlaces { start, bounds } = places;
    let ids: Vec<_> = state.facts.secrets.keys().collect();
    let (names, their_ids): (Vec<_>, Vec<_>) = secret_names.0.iter().map(|(name, named)| (name, &named.id)).unzip();
    let index = Index {
        secrets: *start..bounds[bounds.len() - 1],
        ids: encode_pages(&ids, |page| &bounds[page.start..=page.end], out)?,
        names: encode_pages(&names, |page| &their_ids[page], out)?,
        indexes: indexes.clone(),
        hash: hash.words().to_vec(),
    };
    let index_start = out.output.written();
    index.serialize(&mut *out)?;
    let length = u32::try_from(out.output.written() - index_start);
    out.output.try_extend(&length.expect("a state has no space for so many secrets").to_le_bytes())?;
    out.output.try_extend(MADE_BY)
}

/// Encodes the keys of a map in pages, each with what `values` returns for the numbers of its entries.
fn encode_pages<K: Clone + Serialize, V: Serialize>(
    keys: &[&K],
    values: impl Fn(Range<usize>) -> V,
    out: &mut Encoder<'_>,
) -> postcard::Result<Pages<K>> {
    let mut pages = Pages { entries: keys.len(), first_keys: Vec::new(), bounds: vec![out.output.written()] };
    for (first, keys) in (0..).step_by(PAGE).zip(keys.chunks(PAGE)) {
        (keys, values(first..first + keys.len())).serialize(&mut *out)?;
        pages.first_keys.push(keys[0].clone());
        pages.bounds.push(out.output.written());
    }
    Ok(pages)
}

/// A snapshot on a disk, of which only the lists of the index's pages have been read so far.
pub struct StoredState {
    read: ReadPart,
    /// Where the state ends.
    end: u64,
    /// `None` without an index of this program.
    secrets: Option<StoredSecrets>,
}

struct StoredSecrets {
    /// Where their map is in the state.
    place: Range<u64>,
    by_id: Objects<SecretId, Secret>,
    by_name: Names<Secret>,
    indexes: SecretIndexes,
    /// Of all objects.
    hash: SetHash,
}

impl StoredState {
    /// Opens a snapshot whose index is at that place, behind the state.
    pub fn open(read: ReadPart, index: Range<u64>) -> Result<Self, DecodeError> {
        let end = index.end.saturating_sub(END).max(index.start);
        let last = read(end..index.end).map_err(DecodeError::Unreadable)?;
        let Some((length, MADE_BY)) = last.split_first_chunk().map(|(length, made_by)| (*length, made_by)) else {
            return Ok(Self { read, end: index.start, secrets: None });
        };
        let start = end.saturating_sub(u32::from_le_bytes(length).into());
        let Index { secrets: place, ids, names, indexes, hash } = decode_part(&read, start..end)?;
        let named = |_: &ReadPart, ids: Vec<ShortText>| ids.into_iter().map(Named::unread);
        let secrets = StoredSecrets {
            place,
            by_id: Objects(unread_pages(ids, &read, unread_secrets)),
            by_name: Names(unread_pages(names, &read, named)),
            indexes,
            hash: SetHash::from_words(&hash).ok_or_else(|| damaged(WHAT, &"its hash has another length"))?,
        };
        Ok(Self { read, end: index.start, secrets: Some(secrets) })
    }

    /// Decodes the state but for its secrets. Without an index of this program, it decodes them too.
    ///
    /// Drop `self` before the state changes, because a change copies each page that is still shared.
    pub fn decode(&self) -> Result<State, DecodeError> {
        let Some(secrets) = &self.secrets else {
            return decode_pieces(self.pieces(0..self.end), State::decode_pieces);
        };
        let no_secrets = Ok(vec![0]);
        let rest =
            self.pieces(0..secrets.place.start).chain([no_secrets]).chain(self.pieces(secrets.place.end..self.end));
        let mut state = decode_pieces(rest, State::decode_without_hash)?;
        state.facts.secrets = secrets.by_id.clone();
        state.indexes.secret_names = secrets.by_name.clone();
        state.indexes.secrets = secrets.indexes.clone();
        state.indexes.hash = secrets.hash.clone();
        Ok(state)
    }

    fn pieces(&self, Range { start, end }: Range<u64>) -> impl Iterator<Item = Result<Vec<u8>, String>> {
        (start..end).step_by(PIECE).map(move |at| (self.read)(at..end.min(at + PIECE as u64)))
    }

    /// Reads the secret that a command changes, and its pages of the index. Another thread can do that during
    /// [`Self::decode`]. Damage is left to whoever needs that part.
    pub fn read_ahead(&self, command: &Command) {
        let Some(StoredSecrets { by_id, by_name, .. }) = &self.secrets else { return };
        let read_name = |name: &str| drop(by_name.0.try_get(name.to_lowercase().as_str()));
        match command {
            Command::CreateSecret(CreateSecret { id, name, .. }) => {
                drop(by_id.0.try_get(id));
                read_name(name);
            }
            Command::RotateSecret(RotateSecret { secret, .. })
            | Command::UpdateSecret(UpdateSecret { secret, .. })
            | Command::UpdateRetention(UpdateRetention { secret, .. })
            | Command::RevokeSecret { secret, .. }
            | Command::ShredSecret { secret, .. }
            | Command::DestroyVersions { secret, .. }
            | Command::RemoveSecret { secret } => {
                if let Ok(Some((_, secret))) = by_id.0.try_get(secret)
                    && let Ok(secret) = secret.read()
                {
                    read_name(&secret.name);
                }
            }
            Command::All(commands) => commands.iter().for_each(|command| self.read_ahead(command)),
            _ => {}
        }
    }
}

/// Decodes pieces up to the first that cannot be read, whose error it then returns.
fn decode_pieces(
    pieces: impl Iterator<Item = Result<Vec<u8>, String>>,
    decode: fn(&mut dyn Iterator<Item = Vec<u8>>) -> Result<State, DecodeError>,
) -> Result<State, DecodeError> {
    let mut failure = None;
    let state = decode(&mut pieces.map_while(|piece| piece.map_err(|error| failure = Some(error)).ok()).fuse());
    failure.map_or(state, |error| Err(DecodeError::Unreadable(error)))
}

fn decode_part<T: DeserializeOwned>(read: &ReadPart, place: Range<u64>) -> Result<T, DecodeError> {
    let bytes = read(place).map_err(DecodeError::Unreadable)?;
    let (value, rest) = postcard::take_from_bytes(&bytes).map_err(|error| damaged(WHAT, &error))?;
    check_end(WHAT, rest.len())?;
    Ok(value)
}

/// The secrets between these bounds.
fn unread_secrets(read: &ReadPart, bounds: Vec<u64>) -> impl Iterator<Item = Lazy<Arc<Secret>>> + use<> {
    let read = Arc::clone(read);
    Lazy::unread(bounds.len().saturating_sub(1), move |number| {
        let (id, secret): (SecretId, Secret) = decode_part(&read, bounds[number]..bounds[number + 1])?;
        if id != secret.id {
            return Err(damaged(WHAT, &"a secret is stored under another id"));
        }
        Ok(Arc::new(secret))
    })
}

/// A map whose pages are read when they are needed.
fn unread_pages<K, Stored, Values>(
    Pages { entries, first_keys, bounds }: Pages<K>,
    read: &ReadPart,
    values: fn(&ReadPart, Stored) -> Values,
) -> PagedMap<K, Values::Item>
where
    K: Ord + Clone + DeserializeOwned + 'static,
    Stored: DeserializeOwned + 'static,
    Values: Iterator<Item: Clone> + 'static,
{
    let read = Arc::clone(read);
    let pages = Lazy::unread(bounds.len().saturating_sub(1), move |number| {
        let (keys, stored): (Vec<K>, Stored) = decode_part(&read, bounds[number]..bounds[number + 1])?;
        // The change that needs the page often adds an entry.
        let mut page = Vec::with_capacity(keys.len() + 1);
        page.extend(keys.into_iter().zip(values(&read, stored)));
        Ok(page)
    });
    PagedMap::unread(first_keys.into_iter().zip(pages), entries)
}
