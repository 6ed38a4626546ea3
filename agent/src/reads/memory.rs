//! Proves to the managers that no program has the value of an erased file any more. Without that proof, they do not
//! withdraw a credential or call a leak closed.
//!
//! A thread keeps the [`Holder`]s of each file. Programs outside containers can outlive tasks and workers, so their
//! entries are saved in the state directory.
//!
//! # Assumptions
//!
//! - A program passes a value only to processes of its own task, unit or container, or to this machine's Docker.
//! - If a file has had readers, then only they and new processes read it during a restart of the worker.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use wardroom_api::v1::MemoryReceipt;

use super::Opener;
use super::container_settings::ContainerSearch;
use super::entry::{Audience, Entry, MemoryCallback, Place};
use super::holders::{Holder, HostReaders, Scope, Sighting, started_since};
use super::processes::{ProcFs, ProcessTable, Ticks, boot_id};
use super::survivors::oldest_survivor;
use super::watched_files::FileId;
use crate::ids::ReceiptKey;

/// While an erased value has holders that may end, they are checked with a pause that grows between these limits.
const POLL_MIN: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_secs(2);
/// How many proofs the next run of the worker repeats, in case they have not reached the managers.
const PROOFS_KEPT: usize = 256;
/// How many files are tracked for one path. The oldest of any more stays without a proof.
const FILES_PER_PATH_MAX: usize = 100;
/// A longer time without a watch is no mere restart of the worker, and anything may have read its files.
const RESTART_MAX: Ticks = 3_000;

/// Since when the reads of a file are seen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Watch {
    FromTheStart(FileId),
    SinceAdoption(FileId),
    Never,
}

pub(super) enum Message {
    Written {
        keys: Vec<ReceiptKey>,
        audience: Audience,
        watch: Watch,
        at: Ticks,
        order: Instant,
    },
    Value(ReceiptKey, ContainerSearch),
    Opened(FileId, Opener, Sighting),
    Erased(ReceiptKey, Instant),
    /// `wardroom run` has restarted the program of this task with the newest files.
    Restarted(String, Instant),
    /// The task that began at this time has lost its process. The sender is dropped once any survivors are reported.
    ProcessEnded(String, Ticks, oneshot::Sender<()>),
    TaskEnded(String),
    /// Asks for the readers of the files service with this name.
    ListReaders(String, oneshot::Sender<HostReaders>),
    LostEvents,
    /// The worker is stopping. The sender is dropped once everything is reported and saved.
    Flush(oneshot::Sender<()>),
}

/// What the next run of the worker needs. It contains no secret value.
#[derive(Default, Serialize, Deserialize)]
struct Saved {
    boot_id: Option<String>,
    /// Reads after this time may be missing.
    at: Ticks,
    entries: Vec<Entry>,
    proofs: VecDeque<ReceiptKey>,
}

pub(super) struct Memory {
    /// The files of each place, the most recently written one last.
    entries: BTreeMap<Place, Vec<Entry>>,
    places: BTreeMap<ReceiptKey, Place>,
    files: HashMap<FileId, Vec<ReceiptKey>>,
    /// The places whose holders have changed, or may end.
    to_check: BTreeSet<Place>,
    /// The entries that the previous run has saved, until it is known which of their files are adopted.
    previous_run: Saved,
    proofs: VecDeque<ReceiptKey>,
    path: Option<PathBuf>,
    is_saved: bool,
    pub(super) callback: MemoryCallback,
}

impl Memory {
    /// Continues from what an earlier run has saved at `path`. The files count as erased until they are adopted.
    pub(super) fn load(path: Option<PathBuf>, callback: MemoryCallback) -> Self {
        let saved = path.as_ref().and_then(|path| serde_json::from_slice::<Saved>(&std::fs::read(path).ok()?).ok());
        let mut previous_run = saved.unwrap_or_default();
        if previous_run.boot_id != boot_id() {
            previous_run.entries.retain_mut(|entry| {
                entry.is_erased = true;
                entry.holders.retain(Holder::outlives_boot);
                !entry.holders.is_empty()
            });
        }
        for key in &previous_run.proofs {
            callback(MemoryReceipt { released: true, ..key.memory_receipt() });
        }
        let mut memory = Self {
            entries: BTreeMap::new(),
            places: BTreeMap::new(),
            files: HashMap::new(),
            to_check: BTreeSet::new(),
            proofs: previous_run.proofs.clone(),
            previous_run,
            path,
            is_saved: true,
            callback,
        };
        let mut survivors = BTreeMap::new();
        for mut entry in memory.previous_run.entries.clone() {
            // Such a task ends with its worker, which has crashed before it could look for survivors.
            if let Audience::Processes(since) = entry.audience {
                let task = &entry.key.task;
                let Some(survivor) = *survivors.entry(task.clone()).or_insert_with(|| oldest_survivor(task, since))
                else {
                    continue;
                };
                entry.follow(survivor);
            }
            if !entry.is_erased {
                entry.holders.extend(memory.unseen_readers(&entry));
            }
            memory.insert(Entry { is_erased: true, ..entry });
        }
        memory.check();
        memory
    }

    /// Who may have read a file while no worker was watching it.
    fn unseen_readers(&self, entry: &Entry) -> Vec<Holder> {
        let Saved { entries, at, .. } = &self.previous_run;
        // Until a file has been read, any program may be the one that it is for.
        let are_readers_known = entries.iter().any(|saved| saved.key == entry.key && saved.was_read);
        let is_restart = ProcFs::default().now() <= at + RESTART_MAX;
        if entry.widest_scope() != Scope::Machine || !are_readers_known || !is_restart {
            return vec![entry.widest_scope().into()];
        }
        let known = entries.iter().filter(|saved| saved.place() == entry.place()).flat_map(|saved| &saved.holders);
        let known = known.filter(|holder| **holder != Scope::Machine.into() && !holder.outlives_boot());
        known.map(|holder| Holder { reread_at: None, ..holder.clone() }).chain(started_since(*at)).collect()
    }

    /// Handles messages until all senders are gone.
    pub(super) fn run(mut self, messages: &Receiver<Message>) {
        let mut pause = POLL_MIN;
        let mut checked_at = Instant::now();
        loop {
            let timeout =
                if self.to_check.is_empty() { Duration::MAX } else { pause.saturating_sub(checked_at.elapsed()) };
            match messages.recv_timeout(timeout) {
                Ok(message) => {
                    self.handle(message);
                    pause = POLL_MIN;
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if checked_at.elapsed() >= pause {
                self.check();
                checked_at = Instant::now();
                pause = (pause * 2).min(POLL_MAX);
            }
        }
    }

    fn handle(&mut self, message: Message) {
        match message {
            Message::Written { keys, audience, watch, at, order } => {
                for key in &keys {
                    let mut entry = Entry {
                        key: key.clone(),
                        audience: audience.clone(),
                        written_at: at,
                        holders: BTreeSet::new(),
                        was_read: false,
                        has_variables: false,
                        reloaded: BTreeSet::new(),
                        is_erased: false,
                        order: Some(order),
                        reported: None,
                        search: None,
                    };
                    match watch {
                        Watch::FromTheStart(_) => {
                            self.entries
                                .get_mut(&entry.place())
                                .into_iter()
                                .flatten()
                                .for_each(|old| old.reloaded.clear());
                        }
                        Watch::SinceAdoption(_) => entry.holders.extend(self.unseen_readers(&entry)),
                        Watch::Never => entry.holders = [entry.widest_scope().into()].into(),
                    }
                    entry.report(&self.callback);
                    self.insert(entry);
                }
                if let Watch::FromTheStart(id) | Watch::SinceAdoption(id) = watch {
                    self.files.insert(id, keys);
                }
            }
            Message::Value(key, search) => {
                if let Some(entry) = self.entry_mut(&key) {
                    entry.search = Some(search);
                }
            }
            Message::Opened(file, opener, sighting) => self.record_read(file, opener, &sighting),
            Message::Erased(key, order) => {
                let callback = Arc::clone(&self.callback);
                self.edit(&key, |entry| {
                    entry.is_erased |= entry.order <= Some(order);
                    entry.add_containers();
                    entry.drop_released_holders(&ProcFs::default());
                    entry.report(&callback);
                });
            }
            Message::Restarted(task, order) => {
                for key in self.keys_of(&task) {
                    let at_place = self.places.get(&key).and_then(|place| self.entries.get(place));
                    let newest = at_place.and_then(|entries| entries.iter().rfind(|entry| entry.order <= Some(order)));
                    let newest_order = newest.and_then(|entry| entry.order);
                    self.edit(&key, |entry| {
                        if entry.order < newest_order {
                            entry.holders.clear();
                        }
                    });
                }
            }
            Message::ProcessEnded(task, started, _done) => self.follow_survivors(&task, started),
            Message::TaskEnded(task) => {
                for key in self.keys_of(&task) {
                    let Some(place) = self.places.get(&key).cloned() else { continue };
                    self.remove_where(&place, |entry| !entry.audience.outlives_task() && entry.is_erased);
                }
            }
            Message::ListReaders(service, answer) => {
                let _ = answer.send(self.readers_of(&service));
            }
            Message::LostEvents => {
                for entry in self.entries.values_mut().flatten().filter(|entry| !entry.is_erased) {
                    entry.holders.insert(entry.widest_scope().into());
                }
                self.save();
            }
            Message::Flush(_done) => {
                self.entries.values_mut().flatten().for_each(Entry::add_containers);
                // The time of the save tells the next run since when nobody has watched.
                self.is_saved &= self.entries.values().flatten().all(|entry| entry.audience == Audience::Task);
                self.check();
            }
        }
    }

    /// A process that has left its group outlives its task, whose end is then no proof.
    fn follow_survivors(&mut self, task: &str, started: Ticks) {
        let callback = Arc::clone(&self.callback);
        let mut survivor = None;
        for key in self.keys_of(task) {
            self.edit(&key, |entry| {
                if !entry.holders.is_empty()
                    && let Some(process) = survivor.get_or_insert_with(|| oldest_survivor(task, started))
                {
                    entry.follow(*process);
                    entry.report(&callback);
                }
            });
        }
    }

    fn readers_of(&self, service: &str) -> HostReaders {
        let places = self.entries.range((service.to_owned(), String::new())..);
        let entries = places.take_while(|((owner, _), _)| owner == service).flat_map(|(_, entries)| entries);
        let searches = entries.clone().filter(|entry| !entry.is_erased).flat_map(|entry| &entry.search);
        let directories = searches.flat_map(ContainerSearch::find);
        let containers = directories.filter_map(|directory| directory.file_name()?.to_str().map(str::to_owned));
        HostReaders { containers: containers.collect(), ..HostReaders::among(entries.flat_map(|entry| &entry.holders)) }
    }

    fn keys_of(&self, task: &str) -> Vec<ReceiptKey> {
        let first = ReceiptKey { task: task.to_owned(), ..ReceiptKey::default() };
        self.places.range(first..).map(|(key, _)| key.clone()).take_while(|key| key.task == task).collect()
    }

    /// Makes `entry` the newest file of its place. If the same version was there before, its holders are kept.
    fn insert(&mut self, mut entry: Entry) {
        let place = entry.place();
        self.is_saved &= entry.audience == Audience::Task;
        self.proofs.retain(|key| *key != entry.key);
        self.places.insert(entry.key.clone(), place.clone());
        let entries = self.entries.entry(place.clone()).or_default();
        if let Some(position) = entries.iter().position(|earlier| earlier.key == entry.key) {
            let earlier = entries.remove(position);
            entry.written_at = earlier.written_at.min(entry.written_at);
            entry.holders.extend(earlier.holders);
            entry.was_read |= earlier.was_read;
            entry.has_variables |= earlier.has_variables;
        }
        entry.was_read |= entries.iter().any(|earlier| earlier.was_read);
        entries.push(entry);
        if entries.len() > FILES_PER_PATH_MAX {
            self.places.remove(&entries.remove(0).key);
        }
        self.to_check.insert(place);
    }

    fn entry_mut(&mut self, key: &ReceiptKey) -> Option<&mut Entry> {
        self.entries.get_mut(self.places.get(key)?)?.iter_mut().find(|entry| entry.key == *key)
    }

    fn edit(&mut self, key: &ReceiptKey, change: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.entry_mut(key) else { return };
        change(entry);
        let place = entry.place();
        self.is_saved &= entry.audience == Audience::Task;
        self.to_check.insert(place);
    }

    fn remove_where(&mut self, place: &Place, is_obsolete: impl Fn(&Entry) -> bool) {
        let Some(entries) = self.entries.get_mut(place) else { return };
        for entry in entries.extract_if(.., |entry| is_obsolete(entry)) {
            self.places.remove(&entry.key);
            self.is_saved &= entry.audience == Audience::Task;
        }
        if entries.is_empty() {
            self.entries.remove(place);
        }
        if self.files.len() > 2 * self.places.len() {
            self.files.retain(|_, keys| keys.iter().any(|key| self.places.contains_key(key)));
        }
    }

    fn record_read(&mut self, file: FileId, opener: Opener, sighting: &Sighting) {
        let mut holders = None;
        let is_by_systemd = sighting.process.is_some_and(|process| process.pid == 1);
        for key in self.files.get(&file).into_iter().flatten() {
            let Some(place) = self.places.get(key) else { continue };
            let Some(entries) = self.entries.get_mut(place) else { continue };
            let Some(position) = entries.iter().position(|entry| entry.key == *key) else { continue };
            let (earlier, [entry, ..]) = entries.split_at_mut(position) else { continue };
            entry.was_read = true;
            entry.has_variables |= is_by_systemd;
            for holder in
                holders.get_or_insert_with(|| entry.holders_after_read(file, opener, sighting, &ProcFs::default()))
            {
                // A script that runs `cat` in a loop must not cause a write each time.
                let is_covered = entry.holders.contains(&holder.scope.clone().into());
                let mut has_changed = entry.holders.insert(holder.clone());
                self.is_saved &= entry.audience == Audience::Task || is_covered || !has_changed;
                for old in earlier.iter_mut().filter(|_| holder.reader.is_some()) {
                    if old.holders.remove(holder) {
                        has_changed = old.holders.insert(Holder { reread_at: Some(sighting.at), ..holder.clone() });
                    }
                }
                // systemd reads for the unit that it starts, but all units with that `EnvironmentFile=` are suspected.
                for old in earlier.iter_mut().filter(|_| !is_by_systemd) {
                    let is_holder = old.holders.iter().any(|other| other.scope == holder.scope);
                    has_changed |= is_holder && old.reloaded.insert(holder.scope.clone());
                }
                if has_changed {
                    self.to_check.insert(place.clone());
                }
            }
        }
    }

    /// Looks for proofs, and reports and saves what has changed.
    fn check(&mut self) {
        let processes = ProcFs::default();
        for place in std::mem::take(&mut self.to_check) {
            for entry in self.entries.get_mut(&place).into_iter().flatten() {
                entry.drop_released_holders(&processes);
                entry.report(&self.callback);
                if entry.is_released() && entry.audience.outlives_task() {
                    self.proofs.push_front(entry.key.clone());
                    self.proofs.truncate(PROOFS_KEPT);
                    self.is_saved = false;
                } else if entry.is_erased && entry.holders.iter().any(Holder::needs_polling) {
                    self.to_check.insert(place.clone());
                }
            }
            self.remove_where(&place, Entry::is_released);
        }
        if !self.is_saved {
            self.save();
        }
    }

    fn save(&mut self) {
        self.is_saved = true;
        let Some(path) = &self.path else { return };
        let entries =
            self.entries.values().flatten().filter(|entry| entry.audience != Audience::Task).cloned().collect();
        let saved = Saved { boot_id: boot_id(), at: ProcFs::default().now(), entries, proofs: self.proofs.clone() };
        let json = serde_json::to_vec(&saved).unwrap_or_default();
        // Losing it only means that no proof is sent, so it need not be synced. A torn file is ignored.
        let file = std::fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
        if let Err(error) = file.and_then(|mut file| file.write_all(&json)) {
            tracing::warn!(%error, "after a restart, this worker will not know who has read its files");
            let _ = std::fs::remove_file(path);
        }
    }
}
