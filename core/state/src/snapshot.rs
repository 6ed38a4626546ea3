//! Encodes states, and decodes them as a whole or as far as a start needs.
//!
//! The encoding is canonical: a format byte, the index of the last entry, and the content. A snapshot on a disk also has
//! an index of the secrets. With it, a start reads everything but the secrets, and each of these when it is first needed.
//! The index is only for this program, so other managers and backups get the encoding without it.
//!
//! ```text
//! state | pages of ids and their secrets' places | pages of names and their ids | Index | its length | MADE_BY
//! ```

use std::ops::Range;
use std::sync::Arc;

use compact_str::CompactString;
use postcard::ser_flavors::Flavor;
use postcard::{Deserializer, Serializer};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::encoding::{DecodeError, OLDEST_FORMAT, check_end, check_format, damaged};
use crate::ids::{SecretId, ShortText};
use crate::indexes::{Indexes, SecretIndexes, hash_of};
use crate::lazy::Lazy;
use crate::names::{Named, Names};
use crate::objects::Objects;
use crate::paged_map::PagedMap;
use crate::pieces::{PIECE, Reader, Writer};
use crate::secret::Secret;
use crate::set_hash::SetHash;
use crate::state::{Facts, Format4, Format5, State};

const WHAT: &str = "snapshot";

/// A copy of a state that can only be encoded. It shares all objects with the state.
pub struct StateSnapshot(State);

/// Reads a part of a snapshot: the encoded state from 0 on, and its index behind it. The error says why it cannot.
pub type ReadPart = Arc<dyn Fn(Range<u64>) -> Result<Vec<u8>, String> + Send + Sync>;

type Encoder<'a> = Serializer<Writer<'a>>;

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

/// The places of the secrets in an encoded state.
struct SecretPlaces {
    /// Where their map begins.
    start: u64,
    /// Where the first one begins, and then where each ends.
    bounds: Vec<u64>,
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

/// Passes what `encode` writes to `take`, in pieces.
fn encode_pieces<R>(take: &mut dyn FnMut(&[u8]), encode: impl FnOnce(&mut Encoder<'_>) -> postcard::Result<R>) -> R {
    let mut out = Serializer { output: Writer::new(take) };
    let encoded = encode(&mut out).and_then(|encoded| out.output.finalize().map(|()| encoded));
    encoded.expect("our types have no unsized sequences and the writer takes every byte")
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

impl State {
    /// Returns the canonical encoding: equal states give equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut size = 0;
        encode_pieces(&mut |piece| size += piece.len(), |out| self.encode_whole(out));
        // A vector that grows takes up to three times the memory.
        let mut bytes = Vec::with_capacity(size);
        encode_pieces(&mut |piece| bytes.extend_from_slice(piece), |out| self.encode_whole(out));
        bytes
    }

    fn encode_whole(&self, out: &mut Encoder<'_>) -> postcard::Result<SecretPlaces> {
        (self.format(), self.index).serialize(&mut *out)?;
        self.encode_content(out)
    }

    /// Passes the format and the content to `take`, without the index of the last entry.
    pub(crate) fn encode_without_index(&self, take: &mut dyn FnMut(&[u8])) {
        encode_pieces(take, |out| {
            self.format().serialize(&mut *out)?;
            self.encode_content(out).map(drop)
        });
    }

    fn encode_content(&self, out: &mut Encoder<'_>) -> postcard::Result<SecretPlaces> {
        // All fields are listed, so that a new one cannot be forgotten here.
        let Facts {
            at_ms,
            cluster,
            nodes,
            operators,
            removed,
            retired_raft_ids,
            secrets,
            services,
            tasks,
            rotations,
            holdings,
            audit,
            audit_length,
            audit_head,
            keys,
        } = &self.facts;
        (at_ms, cluster, nodes, operators, removed, retired_raft_ids).serialize(&mut *out)?;
        let start = out.output.written();
        secrets.len().serialize(&mut *out)?;
        let mut bounds = Vec::with_capacity(secrets.len() + 1);
        bounds.push(out.output.written());
        for entry in secrets {
            entry.serialize(&mut *out)?;
            bounds.push(out.output.written());
        }
        (services, tasks, rotations, holdings, audit, audit_length, audit_head, keys).serialize(&mut *out)?;
        if self.format() >= 4 {
            self.format4.serialize(&mut *out)?;
        }
        if self.format() >= 5 {
            self.format5.serialize(&mut *out)?;
        }
        Ok(SecretPlaces { start, bounds })
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode_pieces(&mut bytes.chunks(PIECE).map(<[u8]>::to_vec))
    }

    /// Decodes a state from pieces of any size, and frees each as soon as it is read.
    pub fn decode_pieces(pieces: &mut dyn Iterator<Item = Vec<u8>>) -> Result<Self, DecodeError> {
        let mut state = Self::decode_without_hash(pieces)?;
        state.indexes.hash = hash_of(&state);
        Ok(state)
    }

    fn decode_without_hash(pieces: &mut dyn Iterator<Item = Vec<u8>>) -> Result<Self, DecodeError> {
        let mut source = Deserializer::from_flavor(Reader::new(pieces));
        let format = u8::deserialize(&mut source).map_err(|_| DecodeError::Empty { what: WHAT })?;
        check_format(WHAT, format)?;
        let mut read = || -> postcard::Result<Self> {
            let (index, facts) = <(u64, Facts)>::deserialize(&mut source)?;
            let format4 = if format >= 4 { Format4::deserialize(&mut source)? } else { Format4::default() };
            let format5 = if format >= 5 { Format5::deserialize(&mut source)? } else { Format5::default() };
            let indexes = Indexes::of(&facts);
            Ok(Self { index, raised_by: format - OLDEST_FORMAT, facts, format4, format5, indexes })
        };
        let read = read().and_then(|state| Ok((state, source.finalize()?)));
        let (state, rest) = read.map_err(|error| damaged(WHAT, &error))?;
        check_end(WHAT, rest)?;
        Ok(state)
    }

    /// Opens a snapshot whose index is at that place, behind the state. Without an index of this program, it decodes the
    /// whole state.
    pub fn open(read: &ReadPart, index: Range<u64>) -> Result<Self, DecodeError> {
        let part = |part: Range<u64>| read(part).map_err(DecodeError::Unreadable);
        let end = index.end.saturating_sub(END).max(index.start);
        let last = part(end..index.end)?;
        let Some((length, MADE_BY)) = last.split_first_chunk().map(|(length, made_by)| (*length, made_by)) else {
            return Self::decode_parts(read, index.start);
        };
        let start = end.saturating_sub(u32::from_le_bytes(length).into());
        let Index { secrets, ids, names, indexes, hash } = decode_part(read, start..end)?;

        // The rest is decoded like a state without secrets.
        let no_secrets = vec![0];
        let rest = [part(0..secrets.start)?, no_secrets, part(secrets.end..index.start)?];
        let mut state = Self::decode_without_hash(&mut rest.into_iter())?;
        state.facts.secrets = Objects(unread_pages(ids, read, unread_secrets));
        let named = |_: &ReadPart, ids: Vec<ShortText>| ids.into_iter().map(Named::unread);
        state.indexes.secret_names = Names(unread_pages(names, read, named));
        state.indexes.secrets = indexes;
        state.indexes.hash = SetHash::from_words(&hash).ok_or_else(|| damaged(WHAT, &"its hash has another length"))?;
        Ok(state)
    }

    fn decode_parts(read: &ReadPart, end: u64) -> Result<Self, DecodeError> {
        let mut failure = None;
        let parts = (0..end).step_by(PIECE).map_while(|at| match read(at..end.min(at + PIECE as u64)) {
            Ok(part) => Some(part),
            Err(error) => {
                failure = Some(DecodeError::Unreadable(error));
                None
            }
        });
        let state = Self::decode_pieces(&mut parts.fuse());
        failure.map_or(state, Err)
    }

    /// The state as it is now.
    pub fn snapshot(&self) -> StateSnapshot {
        let Indexes { secret_names, secrets, hash, .. } = &self.indexes;
        let (secret_names, secrets, hash) = (secret_names.clone(), secrets.clone(), hash.clone());
        StateSnapshot(Self {
            index: self.index,
            raised_by: self.raised_by,
            facts: self.facts.clone(),
            format4: self.format4.clone(),
            format5: self.format5.clone(),
            indexes: Indexes { secret_names, secrets, hash, ..Indexes::default() },
        })
    }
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

impl StateSnapshot {
    /// Passes the state's encoding and then an index for [`State::open`] to `take`, in pieces. Returns where the index
    /// begins.
    pub fn encode(&self, take: &mut dyn FnMut(&[u8])) -> u64 {
        let Indexes { secret_names, secrets: indexes, hash, .. } = &self.0.indexes;
        encode_pieces(take, |out| {
            let SecretPlaces { start, bounds } = self.0.encode_whole(out)?;
            let state_end = out.output.written();
            let ids: Vec<_> = self.0.facts.secrets.keys().collect();
            let (names, their_ids): (Vec<_>, Vec<_>) =
                secret_names.0.iter().map(|(name, named)| (name, &named.id)).unzip();
            let index = Index {
                secrets: start..bounds[bounds.len() - 1],
                ids: encode_pages(&ids, |page| &bounds[page.start..=page.end], out)?,
                names: encode_pages(&names, |page| &their_ids[page], out)?,
                indexes: indexes.clone(),
                hash: hash.words().to_vec(),
            };
            let index_start = out.output.written();
            index.serialize(&mut *out)?;
            let length = u32::try_from(out.output.written() - index_start);
            out.output.try_extend(&length.expect("a state has no space for so many secrets").to_le_bytes())?;
            out.output.try_extend(MADE_BY)?;
            Ok(state_end)
        })
    }

    /// Reads the secrets that were not needed since a start.
    pub fn read(&self) -> Result<(), DecodeError> {
        self.0.facts.secrets.read()?;
        self.0.indexes.secret_names.0.read()?;
        // Lets each name share its secret, so that no list has to search for it.
        self.0.secrets_by_name("", "").for_each(drop);
        Ok(())
    }

    /// Reads everything, and checks that the state has the objects that its digest includes.
    pub fn check(&self) -> Result<(), DecodeError> {
        self.read()?;
        if hash_of(&self.0) != self.0.indexes.hash {
            return Err(damaged(WHAT, &"its objects do not match its digest"));
        }
        Ok(())
    }
}
