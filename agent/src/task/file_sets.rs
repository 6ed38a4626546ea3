//! Publishes the sets of files of one task, reads them back, and erases what is no longer wanted.
//!
//! A replaced set stays for a short grace period, because programs may be about to open its files. A file that a
//! program has open or mapped into memory stays until the program has closed it or the managers withdraw the file,
//! because an erasure changes the bytes that the program reads.
//!
//! A removed target is erased from every set at once, even from the visible set if no new one can be published. A file
//! counts as erased when no set contains it any more, and then its receipt is sent.
//!
//! The file of a template is a copy of each value that it has inserted. It is erased with any of them, and the file of
//! such a value counts as existing for as long as the template's does.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;

use rustix::fd::AsFd;
use tokio::time::Instant;
use wardroom_keys::hex;

use super::contents::{Content, Contents, PublishError, Withheld};
use super::record::{SavedFile, SavedSets};
use super::{Shared, TaskTimings};
use crate::assignments::{AssignedFile, AssignedTask, FileKey};
use crate::executor::IdOffsets;
use crate::files::{FileState, Files, FilesError, NewFile, Reach, SetName, Target};
use crate::ids::{TaskId, VersionId};
use crate::reads::TaskReads;
use crate::template::TemplateContext;
use crate::values::Value;

/// A file whose bytes exist.
#[derive(Clone)]
struct Stored {
    file: AssignedFile,
    target: Target,
    /// The set whose directory contains the bytes.
    home: SetName,
    /// The state of the file when it was read back. As long as the state is the same, so are the bytes.
    state: FileState,
    /// The digest of those bytes, with the key of its version.
    content: [u8; 32],
    /// The files whose values its template has inserted.
    inputs: Vec<AssignedFile>,
    text_to_mask: Option<Arc<Value>>,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    /// The visible set has the file.
    Visible,
    /// The file is erased from `erase_at` on, once no program has it open.
    Replaced { at: Instant, erase_at: Instant },
    /// The file is to be erased. If that has failed, it is retried.
    Unwanted { retry_at: Instant },
}

impl Stored {
    fn is_visible(&self) -> bool {
        matches!(self.stage, Stage::Visible)
    }

    /// The file, and the files whose values it contains.
    fn sources(&self) -> impl Iterator<Item = &AssignedFile> {
        std::iter::once(&self.file).chain(&self.inputs)
    }

    fn insertions(&self) -> impl Iterator<Item = AssignedFile> {
        self.inputs.iter().map(|input| input.inserted_into(&self.file))
    }
}

/// A file that is to be visible.
struct Planned {
    target: Target,
    content: Content,
    /// `None` until it was written.
    stored: Option<Stored>,
}

impl Planned {
    fn written(&self, home: &SetName, result: FileState, content: [u8; 32], stage: Stage) -> Stored {
        Stored {
            file: self.content.file.clone(),
            target: self.target.clone(),
            home: home.clone(),
            state: result,
            content,
            inputs: self.content.inputs(),
            text_to_mask: self.content.text_to_mask(),
            stage,
        }
    }
}

/// A new file, as it was read back.
struct ReadBack {
    /// Its index among the planned files.
    place: usize,
    state: FileState,
    /// The digest of its bytes.
    content: [u8; 32],
}

pub(super) struct FileSets {
    task: TaskId,
    files: Arc<dyn Files>,
    timings: TaskTimings,
    /// Every file whose bytes exist. The visible ones are in the order of their assignment.
    stored: Vec<Stored>,
    visible_set: Option<SetName>,
    /// The replaced sets, and when their directories are erased. Those that contain files stay until these are erased.
    replaced_sets: Vec<(SetName, Instant)>,
    /// Replaced files that do not wait for programs.
    withdrawn: Vec<FileKey>,
    /// The files of the last set that was read back completely. If it differs from the visible set, the visible set is
    /// not trusted.
    verified: Vec<AssignedFile>,
    /// The templates among those files that were left out.
    withheld: Vec<Withheld>,
    /// The targets that templates have inserted so far, and those whose lease has expired.
    known_inputs: BTreeSet<String>,
    pub(super) context: TemplateContext,
    /// Detects whether the task's program reads its files.
    reads: Arc<TaskReads>,
    /// The first user id and group id of the task's user namespace on this host.
    pub(super) id_offsets: IdOffsets,
}

impl FileSets {
    pub(super) fn new(task: &AssignedTask, reads: Arc<TaskReads>, shared: &Shared) -> Self {
        Self {
            task: task.id.clone(),
            context: TemplateContext::new(task, &shared.node),
            files: Arc::clone(&shared.files),
            timings: shared.timings,
            stored: Vec::new(),
            visible_set: None,
            replaced_sets: Vec::new(),
            withdrawn: Vec::new(),
            verified: Vec::new(),
            withheld: Vec::new(),
            known_inputs: BTreeSet::new(),
            reads,
            id_offsets: IdOffsets::default(),
        }
    }

    /// `None` while a file is to be erased.
    pub(super) fn save(&self) -> Option<SavedSets> {
        let saved = |stored: &Stored| SavedFile {
            file: stored.file.clone(),
            home: stored.home.clone(),
            state: stored.state,
            content: stored.content,
            inputs: stored.inputs.clone(),
            is_visible: stored.is_visible(),
        };
        self.unerased_files().is_empty().then(|| SavedSets {
            assigned: self.verified.clone(),
            visible_set: self.visible_set.clone(),
            files: self.stored.iter().map(saved).collect(),
            withheld: self.withheld.clone(),
            known_inputs: self.known_inputs.clone(),
        })
    }

    /// Takes over the files of an earlier run of the worker, and watches the visible ones. `sets` are all that exist.
    pub(super) fn restore(&mut self, saved: SavedSets, sets: Vec<SetName>) {
        let at = Instant::now();
        let erase_at = at + self.timings.swap_grace;
        for SavedFile { file, home, state, content, inputs, is_visible } in saved.files {
            let target = Target::parse(&file.target).expect("the record was checked");
            if is_visible {
                self.reads.watch_adopted_file(
                    &file,
                    &inputs,
                    self.files.handle(&self.task, &target).as_ref().map(AsFd::as_fd),
                );
            }
            let stage = if is_visible { Stage::Visible } else { Stage::Replaced { at, erase_at } };
            self.stored.push(Stored { file, target, home, state, content, inputs, text_to_mask: None, stage });
        }
        let replaced = sets.into_iter().filter(|set| Some(set) != saved.visible_set.as_ref());
        self.replaced_sets = replaced.map(|set| (set, erase_at)).collect();
        self.visible_set = saved.visible_set;
        self.verified = saved.assigned;
        self.withheld = saved.withheld;
        self.known_inputs = saved.known_inputs;
    }

    /// Accepts the present state of the visible files. With `SELinux`, an engine labels them when it starts their
    /// container, which would otherwise count as a change.
    pub(super) fn accept_labels(&mut self) {
        for stored in self.stored.iter_mut().filter(|stored| stored.is_visible()) {
            let found = self.files.find(&self.task, &stored.target);
            stored.state = found.ok().filter(|found| found.inode == stored.state.inode).unwrap_or(stored.state);
        }
    }

    /// Whether exactly the files of `wanted` are visible and were read back, except for withheld templates.
    pub(super) fn is_published(&self, wanted: &[AssignedFile]) -> bool {
        let expected = wanted.iter().filter(|file| self.withheld.iter().all(|withheld| withheld.file != **file));
        self.visible_set.is_some() && self.verified == wanted && self.visible().map(|stored| &stored.file).eq(expected)
    }

    pub(super) fn withheld(&self) -> &[Withheld] {
        &self.withheld
    }

    /// The values that the visible templates have inserted.
    pub(super) fn insertions(&self) -> Vec<AssignedFile> {
        self.visible().flat_map(Stored::insertions).collect()
    }

    /// The expanded texts of all existing files that the task's output must not show, each under an id of its own.
    pub(super) fn texts_to_mask(&self) -> impl Iterator<Item = (VersionId, Arc<Value>)> {
        self.stored.iter().filter_map(|stored| {
            let text = stored.text_to_mask.clone()?;
            Some((VersionId::new(hex(&stored.content)), text))
        })
    }

    /// Notes files that are missing because of their lease. Templates that need them wait for them, too.
    pub(super) fn note_expired(&mut self, files: &[AssignedFile]) {
        self.known_inputs.extend(files.iter().map(|file| file.target.clone()));
    }

    /// Returns the files of `wanted` whose version differs from the last one that was read back at the same target.
    pub(super) fn changed(&self, wanted: &[AssignedFile]) -> Vec<AssignedFile> {
        let is_new = |file: &&AssignedFile| {
            !self.verified.iter().any(|held| held.target == file.target && held.version_id == file.version_id)
        };
        wanted.iter().filter(is_new).cloned().collect()
    }

    pub(super) fn contents(&self, wanted: &[AssignedFile], shared: &Shared) -> Result<Contents, PublishError> {
        shared.templates.spend(|budget| Contents::of(wanted, &self.known_inputs, &shared.values, &self.context, budget))
    }

    /// Publishes `wanted` in one step, and reads the files back. Returns the digests for the receipts of the files, and
    /// of the values that templates have inserted.
    pub(super) fn publish(
        &mut self,
        reach: Reach,
        wanted: &[AssignedFile],
        shared: &Shared,
    ) -> Result<Vec<(AssignedFile, [u8; 32])>, PublishError> {
        let Contents { files, withheld } = self.contents(wanted, shared)?;
        let mut files = files.into_iter().map(|content| self.plan(reach, content)).collect::<Result<Vec<_>, _>>()?;
        let new = files.iter().map(|Planned { target, content, stored }| NewFile {
            target,
            uid: content.file.uid.saturating_add(self.id_offsets.uid),
            gid: content.file.gid.saturating_add(self.id_offsets.gid),
            mode: content.file.mode,
            value: content.bytes(),
            kept_in: stored.as_ref().map(|stored| &stored.home),
        });
        let new: Vec<NewFile<'_>> = new.collect();
        // Read the files back before they are visible, so that every later read is by another program.
        let mut written = Vec::new();
        let published = self.files.publish_and(&self.task, reach, &new, &mut |file| {
            let content = &files[file.place].content;
            self.reads.watch_new_file(&content.file, &content.inputs(), file.handle);
            written.push(ReadBack { place: file.place, state: file.state, content: content.digest(&file.read_back) });
        });
        if let Err(FilesError::Abandoned { set, .. }) = &published {
            self.abandon(set, &files);
        }
        let name = published?;
        for ReadBack { place, state, content } in written {
            files[place].stored = Some(files[place].written(&name, state, content, Stage::Visible));
        }
        self.replace(name, files.iter().filter_map(|planned| planned.stored.clone()).collect());
        let mut proofs = Vec::new();
        for planned in &files {
            let Some(stored) = &planned.stored else { continue };
            self.known_inputs.extend(stored.inputs.iter().map(|input| input.target.clone()));
            self.files.check_visible(&self.task, &planned.target, stored.state)?;
            proofs.extend(planned.content.proofs(stored.content));
        }
        self.verified = wanted.to_vec();
        self.withheld = withheld;
        Ok(proofs)
    }

    /// Counts the new files of a set that was left half written as existing, until they are erased.
    fn abandon(&mut self, set: &SetName, files: &[Planned]) {
        let now = Instant::now();
        for planned in files.iter().filter(|planned| planned.stored.is_none()) {
            // The state and the digest are compared only for visible files.
            self.stored.push(planned.written(set, FileState::default(), [0; 32], Stage::Unwanted { retry_at: now }));
        }
        self.replaced_sets.push((set.clone(), now));
    }

    /// Checks the target of a file, and finds out whether the visible file can stay as it is.
    fn plan(&self, reach: Reach, content: Content) -> Result<Planned, FilesError> {
        let target = Target::parse(&content.file.target)?;
        target.check(reach)?;
        Ok(Planned { stored: self.unchanged(&target, &content), target, content })
    }

    /// Returns the visible file at the target, if its version, inputs, owner, mode and bytes are the same.
    fn unchanged(&self, target: &Target, content: &Content) -> Option<Stored> {
        let file = &content.file;
        let inputs = content.inputs();
        let shape = |file: &AssignedFile| (file.version_id.clone(), file.uid, file.gid, file.mode);
        let same = self.visible().find(|stored| stored.target == *target && shape(&stored.file) == shape(file))?;
        let is_untouched = self.files.check_visible(&self.task, target, same.state).is_ok();
        let is_same = content.digest(content.bytes()) == same.content
            && same.inputs.iter().map(AssignedFile::key).eq(inputs.iter().map(AssignedFile::key));
        (is_untouched && is_same).then(|| Stored { file: file.clone(), inputs, ..same.clone() })
    }

    fn replace(&mut self, name: SetName, files: Vec<Stored>) {
        let at = Instant::now();
        let erase_at = at + self.timings.swap_grace;
        self.stored.retain(|stored| !files.iter().any(|new| new.home == stored.home && new.target == stored.target));
        for stored in &mut self.stored {
            let is_removed = |source: &AssignedFile| files.iter().all(|new| new.file.target != source.target);
            if stored.sources().any(is_removed) {
                stored.stage = Stage::Unwanted { retry_at: at };
            } else if stored.is_visible() {
                stored.stage = Stage::Replaced { at, erase_at };
            }
        }
        self.stored.extend(files);
        let before = self.visible_set.replace(name);
        self.replaced_sets.extend(before.map(|name| (name, erase_at)));
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        let files = self.stored.iter().filter_map(|stored| match stored.stage {
            Stage::Visible => None,
            Stage::Replaced { erase_at: due, .. } | Stage::Unwanted { retry_at: due } => Some(due),
        });
        let is_empty = |name: &SetName| self.stored.iter().all(|stored| stored.home != *name);
        let sets = self.replaced_sets.iter().filter(|(name, _)| is_empty(name)).map(|(_, due)| *due);
        files.chain(sets).min()
    }

    /// Erases removed targets, and replaced files whose time is over. Returns the files that do not exist any more.
    pub(super) fn erase_due(&mut self) -> (Vec<AssignedFile>, Option<FilesError>) {
        let now = Instant::now();
        for stored in &mut self.stored {
            let is_withdrawn = stored.sources().any(|source| self.withdrawn.contains(&source.key()));
            let Stage::Replaced { at, erase_at } = &mut stored.stage else { continue };
            if *erase_at > now {
                continue;
            }
            if is_withdrawn || !self.files.is_open(&self.task, &stored.home, &stored.target) {
                stored.stage = Stage::Unwanted { retry_at: now };
            } else {
                // Each look opens the file, so a program that watches it is notified. Therefore, do not look too often.
                *erase_at = now + (now - *at).clamp(self.timings.erase_retry, 10 * self.timings.erase_retry);
            }
        }
        self.erase()
    }

    /// Has these replaced files erased after their grace period, even if a program has them open.
    pub(super) fn withdraw(&mut self, files: &[FileKey]) {
        if self.withdrawn != files {
            self.withdrawn = files.to_vec();
            for stored in &mut self.stored {
                if let Stage::Replaced { at, erase_at } = &mut stored.stage {
                    *erase_at = *at + self.timings.swap_grace;
                }
            }
        }
    }

    /// Erases files that are not in `wanted` from the visible set, which could not be replaced. If `wanted` has another
    /// version of a file's secret, the file stays until the new version can be published. Returns the files that do not
    /// exist any more.
    pub(super) fn erase_unwanted(&mut self, wanted: &[AssignedFile]) -> (Vec<AssignedFile>, Option<FilesError>) {
        self.verified.retain(|file| is_of_use(file, wanted));
        let is_unwanted = |stored: &Stored| stored.sources().any(|source| !is_of_use(source, wanted));
        let unwanted = self.visible().filter(|stored| is_unwanted(stored));
        let targets: Vec<Target> = unwanted.map(|stored| stored.target.clone()).collect();
        let has_unwanted_input = |stored: &Stored| stored.inputs.iter().any(|input| !is_of_use(input, wanted));
        for stored in self.stored.iter_mut().filter(|it| targets.contains(&it.target) || has_unwanted_input(it)) {
            stored.stage = Stage::Unwanted { retry_at: Instant::now() };
        }
        // The visible set may contain only a link to a file.
        let visible = self.visible_set.iter().filter(|_| !targets.is_empty());
        let unlinked = visible.map(|set| self.files.erase_files(&self.task, set, &targets)).find_map(Result::err);
        let (gone, failure) = self.erase();
        (gone, failure.or(unlinked))
    }

    /// The files that could not be erased.
    pub(super) fn unerased_files(&self) -> Vec<AssignedFile> {
        let is_stuck = |stored: &&Stored| matches!(stored.stage, Stage::Unwanted { .. });
        self.stored.iter().filter(is_stuck).map(|stored| stored.file.clone()).collect()
    }

    /// Erases unwanted files, and directories that are no longer needed.
    fn erase(&mut self) -> (Vec<AssignedFile>, Option<FilesError>) {
        let before = self.all();
        let now = Instant::now();
        let retry_at = now + self.timings.erase_retry;
        let mut failure = None;
        self.stored.retain_mut(|stored| {
            if !matches!(stored.stage, Stage::Unwanted { retry_at } if retry_at <= now) {
                return true;
            }
            stored.stage = Stage::Unwanted { retry_at };
            let erased = self.files.erase_files(&self.task, &stored.home, slice::from_ref(&stored.target));
            erased.map_err(|error| failure = Some(error)).is_err()
        });
        self.replaced_sets.retain_mut(|(name, due)| {
            if *due > now || self.stored.iter().any(|stored| stored.home == *name) {
                return true;
            }
            *due = retry_at;
            self.files.erase_set(&self.task, name).map_err(|error| failure = Some(error)).is_err()
        });
        let left = self.all();
        let gone = before.into_iter().filter(|(key, _)| !left.contains_key(key));
        (gone.map(|(_, file)| file).collect(), failure)
    }

    /// Erases all files of the task, and returns those that existed.
    pub(super) fn erase_all(&mut self) -> Result<Vec<AssignedFile>, FilesError> {
        self.files.erase_task(&self.task)?;
        let all = self.all();
        self.stored.clear();
        self.visible_set = None;
        self.replaced_sets.clear();
        self.verified.clear();
        self.withheld.clear();
        Ok(all.into_values().collect())
    }

    /// The absolute paths outside the secrets directory at which a container has files of the visible set.
    pub(super) fn absolute_paths(&self) -> Vec<String> {
        self.visible().filter_map(|stored| stored.target.absolute().map(ToOwned::to_owned)).collect()
    }

    /// The files whose values exist, visible or not, and the values that templates have inserted.
    pub(super) fn existing_files(&self) -> Vec<AssignedFile> {
        self.all().into_values().collect()
    }

    fn all(&self) -> BTreeMap<FileKey, AssignedFile> {
        let files = self.stored.iter().flat_map(|stored| stored.sources().cloned().chain(stored.insertions()));
        files.map(|file| (file.key(), file)).collect()
    }

    fn visible(&self) -> impl Iterator<Item = &Stored> {
        self.stored.iter().filter(|stored| stored.is_visible())
    }
}

/// Whether `wanted` has any version of this file's secret at the same target.
fn is_of_use(file: &AssignedFile, wanted: &[AssignedFile]) -> bool {
    wanted.iter().any(|other| other.target == file.target && other.secret == file.secret)
}
