//! Publishes a task's files, verifies them by reading them back, and erases those that are no longer assigned.
//!
//! The files are published as a *set*: a new directory that replaces the previous one in a single step.
//!
//! A replaced set stays for a short grace period, because programs may be about to open its files. A file that a
//! program has open or mapped into memory stays until the program has closed it or the managers withdraw the file,
//! because an erasure changes the bytes that the program reads.
//!
//! A removed target is erased from every set at once, even from the visible set if no new one can be published. A file
//! counts as erased when no set contains it any more, and only then is its receipt sent.
//!
//! An expanded template is a copy of each value that it has inserted, its *inputs*. The template is therefore erased
//! together with any of its inputs, and an input counts as existing for as long as the template exists.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::Arc;

use rustix::fd::AsFd;
use tokio::time::Instant;
use wardroom_keys::hex;

use super::contents::{Content, Contents, FileDigest, PublishError, Withheld};
use super::record::{SavedFile, SavedSets};
use super::{Shared, TaskTimings};
use crate::assignments::{AssignedFile, AssignedTask, FileKey};
use crate::executor::IdOffsets;
use crate::files::{FileAccess, FileState, Files, FilesError, NewFile, SetName, Target};
use crate::ids::{TaskId, VersionId};
use crate::reads::TaskReads;
use crate::template::TemplateContext;
use crate::values::Value;

/// A file that currently exists on tmpfs for this task, whether or not the task can still see it.
#[derive(Clone)]
struct StoredFile {
    file: AssignedFile,
    target: Target,
    /// The set (directory) to which the file was written. Later sets in which it is unchanged only link to it.
    home_set: SetName,
    /// The file's inode and change time right after it was written. If they are still the same, nobody has modified it.
    state: FileState,
    /// The digest of the bytes that were read back, computed with the digest key of the file's version.
    digest: [u8; 32],
    /// If the file is a template, the files whose values it has inserted.
    inputs: Vec<AssignedFile>,
    /// The expanded text of a template, if it must be masked in the task's log.
    text_to_mask: Option<Arc<Value>>,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    /// This is the version that the task currently sees at the file's path.
    Visible,
    /// A newer file has replaced this one. It is erased at `erase_at`, or later if a program still has it open.
    Replaced { replaced_at: Instant, erase_at: Instant },
    /// The file must be erased, even if a program has it open. The next attempt is due at `retry_at`.
    Erasing { retry_at: Instant },
}

impl StoredFile {
    fn is_visible(&self) -> bool {
        matches!(self.stage, Stage::Visible)
    }

    /// The secrets and configs whose values are in this file: the file's own and, for a template, those it has
    /// inserted.
    fn sources(&self) -> impl Iterator<Item = &AssignedFile> {
        std::iter::once(&self.file).chain(&self.inputs)
    }

    fn insertions(&self) -> impl Iterator<Item = AssignedFile> {
        self.inputs.iter().map(|input| input.inserted_into(&self.file))
    }

    fn has_same_version_owner_and_mode(&self, file: &AssignedFile) -> bool {
        self.file.version_id == file.version_id
            && self.file.uid == file.uid
            && self.file.gid == file.gid
            && self.file.mode == file.mode
    }

    fn to_saved(&self) -> SavedFile {
        SavedFile {
            file: self.file.clone(),
            home_set: self.home_set.clone(),
            state: self.state,
            digest: self.digest,
            inputs: self.inputs.clone(),
            is_visible: self.is_visible(),
        }
    }
}

/// A file that is about to be written, or reused, as part of the task's new set of files.
struct PlannedFile {
    target: Target,
    content: Content,
    /// The existing file with the right content. It is set from the start if the current file can be reused, and
    /// otherwise once the new file is written.
    stored: Option<StoredFile>,
}

impl PlannedFile {
    fn to_new_file(&self, id_offsets: IdOffsets) -> NewFile<'_> {
        let file = &self.content.file;
        NewFile {
            target: &self.target,
            uid: file.uid.saturating_add(id_offsets.uid),
            gid: file.gid.saturating_add(id_offsets.gid),
            mode: file.mode,
            value: self.content.bytes(),
            unchanged_in: self.stored.as_ref().map(|stored| &stored.home_set),
        }
    }

    fn to_stored(&self, home_set: &SetName, file_state: FileState, digest: [u8; 32], stage: Stage) -> StoredFile {
        StoredFile {
            file: self.content.file.clone(),
            target: self.target.clone(),
            home_set: home_set.clone(),
            state: file_state,
            digest,
            inputs: self.content.inputs(),
            text_to_mask: self.content.text_to_mask(),
            stage,
        }
    }
}

/// The result of reading a newly written file back.
struct ReadBack {
    /// The index of the file among the planned files.
    index: usize,
    state: FileState,
    digest: [u8; 32],
}

/// The result of erasing several files, some of which may have failed.
pub(super) struct Erasure {
    /// The files of which no copy is left. A secret whose value was part of an erased template counts as a file here.
    pub(super) erased_files: Vec<AssignedFile>,
    pub(super) error: Option<FilesError>,
}

pub(super) struct FileSets {
    task: TaskId,
    files: Arc<dyn Files>,
    timings: TaskTimings,
    /// All files that exist on tmpfs, including old ones. The visible files are in the order of the assignment.
    stored: Vec<StoredFile>,
    visible_set: Option<SetName>,
    /// The targets that were removed without a new set. The visible set has a link to each one that it had not changed.
    removed_from_visible_set: Vec<Target>,
    /// The directories of earlier sets of files, each with the earliest time at which to remove it. A directory stays
    /// beyond that time while it still contains a file.
    replaced_sets: Vec<(SetName, Instant)>,
    /// The replaced files that the managers want erased even if a program has them open.
    withdrawn: Vec<FileKey>,
    /// The assignment's files as of the last `publish` that succeeded, including its final check. The task counts as up
    /// to date only if this equals the current assignment.
    published: Vec<AssignedFile>,
    /// The templates in `published` that were left out, because the task no longer has a secret that they need.
    withheld: Vec<Withheld>,
    /// The paths of the secrets that templates have used so far, and of those whose lease has expired.
    ///
    /// A template that asks for one of these paths and finds nothing there is not faulty: the secret was taken away.
    /// Only that template is then left out, and the other files are still published.
    former_inputs: BTreeSet<String>,
    template_context: TemplateContext,
    /// Detects whether the task's program reads its files.
    reads: Arc<TaskReads>,
    /// What to add to each file's user id and group id, if the task's container runs in a user namespace.
    pub(super) id_offsets: IdOffsets,
}

impl FileSets {
    pub(super) fn new(task: &AssignedTask, reads: Arc<TaskReads>, shared: &Shared) -> Self {
        Self {
            task: task.id.clone(),
            template_context: TemplateContext::new(task, &shared.node),
            files: Arc::clone(&shared.files),
            timings: shared.timings,
            stored: Vec::new(),
            visible_set: None,
            removed_from_visible_set: Vec::new(),
            replaced_sets: Vec::new(),
            withdrawn: Vec::new(),
            published: Vec::new(),
            withheld: Vec::new(),
            former_inputs: BTreeSet::new(),
            reads,
            id_offsets: IdOffsets::default(),
        }
    }

    /// Returns the state to save for a restarted worker. Returns `None` while an erasure is overdue, because such a
    /// task must not be adopted.
    pub(super) fn save(&self) -> Option<SavedSets> {
        if !self.unerased_files().is_empty() {
            return None;
        }
        Some(SavedSets {
            assigned: self.published.clone(),
            visible_set: self.visible_set.clone(),
            files: self.stored.iter().map(StoredFile::to_saved).collect(),
            withheld: self.withheld.clone(),
            former_inputs: self.former_inputs.clone(),
        })
    }

    /// Takes over the files from an earlier run of the worker, and watches the visible ones for reads. Replaced files
    /// and sets get a new grace period.
    pub(super) fn restore(&mut self, saved: SavedSets, existing_sets: Vec<SetName>) {
        let now = Instant::now();
        let erase_at = now + self.timings.swap_grace;
        for SavedFile { file, home_set, state, digest, inputs, is_visible } in saved.files {
            let target = Target::parse(&file.target).expect("the record was checked");
            if is_visible {
                let handle = self.files.watch_handle(&self.task, &target);
                self.reads.watch_adopted_file(&file, &inputs, handle.as_ref().map(AsFd::as_fd));
            }
            let stage = if is_visible { Stage::Visible } else { Stage::Replaced { replaced_at: now, erase_at } };
            self.stored.push(StoredFile { file, target, home_set, state, digest, inputs, text_to_mask: None, stage });
        }

        let replaced_sets = existing_sets.into_iter().filter(|set| Some(set) != saved.visible_set.as_ref());
        self.replaced_sets = replaced_sets.map(|set| (set, erase_at)).collect();
        self.visible_set = saved.visible_set;
        self.published = saved.assigned;
        self.withheld = saved.withheld;
        self.former_inputs = saved.former_inputs;
    }

    /// Takes the current change times of the visible files as the expected ones.
    ///
    /// With `SELinux`, Docker relabels the files when it starts the container. That updates their change times, and we
    /// would otherwise conclude that somebody had modified them.
    pub(super) fn accept_selinux_labels(&mut self) {
        for stored in self.stored.iter_mut().filter(|stored| stored.is_visible()) {
            if let Ok(state) = self.files.file_state(&self.task, &stored.target)
                && state.inode == stored.state.inode
            {
                stored.state = state;
            }
        }
    }

    /// Whether [`Self::publish`] has succeeded for the `assigned` files, and the task still sees exactly those.
    /// Templates that were left out for lack of a secret do not count as missing.
    pub(super) fn is_published(&self, assigned: &[AssignedFile]) -> bool {
        if self.visible_set.is_none() || self.published != assigned {
            return false;
        }
        let visible_files = self.visible().map(|stored| &stored.file);
        let expected_files = assigned.iter().filter(|file| !self.is_withheld(file));
        visible_files.eq(expected_files)
    }

    pub(super) fn published(&self) -> &[AssignedFile] {
        &self.published
    }

    fn is_withheld(&self, file: &AssignedFile) -> bool {
        self.withheld.iter().any(|withheld| withheld.file == *file)
    }

    pub(super) fn withheld(&self) -> &[Withheld] {
        &self.withheld
    }

    pub(super) fn template_context(&self) -> &TemplateContext {
        &self.template_context
    }

    /// Lists the secrets and configs that are contained in the task's current expanded templates.
    pub(super) fn insertions(&self) -> Vec<AssignedFile> {
        self.visible().flat_map(StoredFile::insertions).collect()
    }

    /// The expanded templates that the task's log must mask. They have no version id, so their digest serves as one.
    pub(super) fn texts_to_mask(&self) -> impl Iterator<Item = (VersionId, Arc<Value>)> {
        self.stored.iter().filter_map(|stored| {
            let text = stored.text_to_mask.clone()?;
            Some((VersionId::new(hex(&stored.digest)), text))
        })
    }

    /// Notes that the leases of these files have expired. A template that needs one of them is then left out, instead
    /// of making all files fail.
    pub(super) fn note_expired_leases(&mut self, files: &[AssignedFile]) {
        self.former_inputs.extend(files.iter().map(|file| file.target.clone()));
    }

    /// Returns the `assigned` files that are new, or have a different version than when the files were last published.
    pub(super) fn changed_files(&self, assigned: &[AssignedFile]) -> Vec<AssignedFile> {
        assigned.iter().filter(|file| !file.has_same_version_in(&self.published)).cloned().collect()
    }

    /// Computes the bytes of the `assigned` files. Expanding templates counts against a work limit that all tasks of
    /// the worker share.
    pub(super) fn contents(&self, assigned: &[AssignedFile], shared: &Shared) -> Result<Contents, PublishError> {
        shared.template_limiter.spend(|budget| {
            Contents::build(assigned, &self.former_inputs, &shared.values, &self.template_context, budget)
        })
    }

    /// Makes the `assigned` files visible in one step, and checks that the task finds them. Returns the digests for the
    /// receipts of the files, and of the values that templates have inserted.
    pub(super) fn publish(
        &mut self,
        access: FileAccess,
        assigned: &[AssignedFile],
        shared: &Shared,
    ) -> Result<Vec<FileDigest>, PublishError> {
        let Contents { files: contents, withheld } = self.contents(assigned, shared)?;
        let mut planned_files = Vec::new();
        for content in contents {
            planned_files.push(self.plan_file(access, content)?);
        }

        let set = self.write_set(access, &mut planned_files)?;
        let new_files = planned_files.iter().filter_map(|planned| planned.stored.clone()).collect();
        self.replace_visible_set(set, new_files);

        // After `write_set`, every planned file has a `stored` one.
        let mut digests = Vec::new();
        for planned in &planned_files {
            let Some(stored) = &planned.stored else { continue };
            self.former_inputs.extend(stored.inputs.iter().map(|input| input.target.clone()));
            self.files.check_visible(&self.task, &planned.target, stored.state)?;
            digests.extend(planned.content.receipt_digests(stored.digest));
        }
        self.published = assigned.to_vec();
        self.withheld = withheld;
        Ok(digests)
    }

    /// Checks the target of a file, and finds out whether the visible file at that target can be reused.
    fn plan_file(&self, access: FileAccess, content: Content) -> Result<PlannedFile, FilesError> {
        let target = Target::parse(&content.file.target)?;
        target.check(access)?;
        let stored = self.find_unchanged_file(&target, &content);
        Ok(PlannedFile { target, content, stored })
    }

    /// Returns the file that the task now sees at `target`, if it can be reused for `content`: it has the same version,
    /// owner, mode and bytes (for a template, also the same inserted secrets), and nobody has modified it.
    fn find_unchanged_file(&self, target: &Target, content: &Content) -> Option<StoredFile> {
        let file = &content.file;
        let inputs = content.inputs();
        let stored =
            self.visible().find(|stored| stored.target == *target && stored.has_same_version_owner_and_mode(file))?;

        let is_unmodified = self.files.check_visible(&self.task, target, stored.state).is_ok();
        let has_same_bytes = content.digest(content.bytes()) == stored.digest;
        let has_same_inputs = stored.inputs.iter().map(AssignedFile::key).eq(inputs.iter().map(AssignedFile::key));
        (is_unmodified && has_same_bytes && has_same_inputs).then(|| StoredFile {
            file: file.clone(),
            inputs,
            ..stored.clone()
        })
    }

    /// Writes the planned files as a new set, makes that set visible, and returns its name. Fills in `stored` for each
    /// file that was written.
    fn write_set(&mut self, access: FileAccess, planned_files: &mut [PlannedFile]) -> Result<SetName, FilesError> {
        let new_files: Vec<_> = planned_files.iter().map(|planned| planned.to_new_file(self.id_offsets)).collect();
        // Read each file back before the task can see it. We then never need to open it again for reading, so any later
        // read must come from another program.
        let mut read_backs = Vec::new();
        let result = self.files.publish_with(&self.task, access, &new_files, &mut |written| {
            let content = &planned_files[written.index].content;
            self.reads.watch_new_file(&content.file, &content.inputs(), written.handle);
            let digest = content.digest(&written.read_back);
            read_backs.push(ReadBack { index: written.index, state: written.state, digest });
        });
        if let Err(FilesError::Abandoned { set, .. }) = &result {
            self.track_abandoned_set(set, planned_files);
        }

        let set = result?;
        for ReadBack { index, state, digest } in read_backs {
            let planned = &mut planned_files[index];
            planned.stored = Some(planned.to_stored(&set, state, digest, Stage::Visible));
        }
        Ok(set)
    }

    /// Schedules the erasure of a half-written set of files that could not be cleaned up right away. We do not know
    /// which of its new files were written, so all of them count as existing until then.
    fn track_abandoned_set(&mut self, set: &SetName, planned_files: &[PlannedFile]) {
        let now = Instant::now();
        for planned in planned_files.iter().filter(|planned| planned.stored.is_none()) {
            // The state and the digest can be empty, because they are compared only for visible files.
            self.stored.push(planned.to_stored(set, FileState::default(), [0; 32], Stage::Erasing { retry_at: now }));
        }
        self.replaced_sets.push((set.clone(), now));
    }

    /// Records that the task now sees the directory `set` with `new_files`, and schedules the erasure of older files.
    ///
    /// An old file gets a grace period if a new one has taken its path. It gets none if the task has lost that path or,
    /// for a template, the path of a secret whose value the template contains.
    fn replace_visible_set(&mut self, set: SetName, new_files: Vec<StoredFile>) {
        let now = Instant::now();
        let erase_at = now + self.timings.swap_grace;
        // Unchanged files are among `new_files`, so their old entries are dropped.
        self.stored.retain(|old| !new_files.iter().any(|new| new.home_set == old.home_set && new.target == old.target));

        for old in &mut self.stored {
            let has_removed_source =
                old.sources().any(|source| new_files.iter().all(|new| new.file.target != source.target));
            if has_removed_source {
                old.stage = Stage::Erasing { retry_at: now };
            } else if old.is_visible() {
                old.stage = Stage::Replaced { replaced_at: now, erase_at };
            }
        }

        self.stored.extend(new_files);
        self.removed_from_visible_set.clear();
        if let Some(previous_set) = self.visible_set.replace(set) {
            self.replaced_sets.push((previous_set, erase_at));
        }
    }

    /// The time at which [`Self::erase_due`] next has something to do.
    pub(super) fn next_erasure_time(&self) -> Option<Instant> {
        let file_times = self.stored.iter().filter_map(|stored| match stored.stage {
            Stage::Visible => None,
            Stage::Replaced { erase_at, .. } => Some(erase_at),
            Stage::Erasing { retry_at } => Some(retry_at),
        });
        let empty_sets = self.replaced_sets.iter().filter(|(set, _)| !has_file_in_set(&self.stored, set));
        let set_times = empty_sets.map(|(_, erase_at)| *erase_at);
        file_times.chain(set_times).min()
    }

    /// Erases the files that are already marked for erasure, and the replaced files whose grace period has ended. A
    /// replaced file that a program has open stays, unless the managers have demanded its erasure.
    pub(super) fn erase_due(&mut self) -> Erasure {
        let now = Instant::now();
        for stored in &mut self.stored {
            let is_withdrawn = stored.sources().any(|source| self.withdrawn.contains(&source.key()));
            let Stage::Replaced { replaced_at, erase_at } = &mut stored.stage else { continue };
            if *erase_at > now {
                continue;
            }
            if is_withdrawn || !self.files.is_open(&self.task, &stored.home_set, &stored.target) {
                stored.stage = Stage::Erasing { retry_at: now };
            } else {
                // A program still has the file open, so check again later. Each check opens the file, which wakes any
                // program that watches it. The pause therefore grows with the time since the file was replaced.
                let age = now - *replaced_at;
                *erase_at = now + age.clamp(self.timings.erase_retry, 10 * self.timings.erase_retry);
            }
        }
        self.erase_marked_files()
    }

    /// Sets which old files must be erased even if a program has them open. If the list has changed, erasures that were
    /// postponed because of an open file are tried again.
    pub(super) fn set_withdrawn(&mut self, files: &[FileKey]) {
        if self.withdrawn == files {
            return;
        }
        self.withdrawn = files.to_vec();
        for stored in &mut self.stored {
            if let Stage::Replaced { replaced_at, erase_at } = &mut stored.stage {
                *erase_at = *replaced_at + self.timings.swap_grace;
            }
        }
    }

    /// Erases the files that are no longer assigned, without publishing a new set. If another version of the same
    /// secret is assigned at a file's target, the file stays until that version can be published.
    pub(super) fn erase_unassigned(&mut self, assigned: &[AssignedFile]) -> Erasure {
        self.published.retain(|file| is_secret_assigned(file, assigned));
        let removed_targets: Vec<Target> = self
            .visible()
            .filter(|stored| stored.sources().any(|source| !is_secret_assigned(source, assigned)))
            .map(|stored| stored.target.clone())
            .collect();
        // Mark the files at those targets, including older versions. Also mark each replaced template that contains an
        // unassigned secret, even if the visible version of that template does not.
        for stored in &mut self.stored {
            let has_removed_input = stored.inputs.iter().any(|input| !is_secret_assigned(input, assigned));
            if removed_targets.contains(&stored.target) || has_removed_input {
                stored.stage = Stage::Erasing { retry_at: Instant::now() };
            }
        }

        self.removed_from_visible_set.extend(removed_targets);
        self.erase_marked_files()
    }

    /// The files that must be erased, but still exist.
    pub(super) fn unerased_files(&self) -> Vec<AssignedFile> {
        let unerased = self.stored.iter().filter(|stored| matches!(stored.stage, Stage::Erasing { .. }));
        unerased.map(|stored| stored.file.clone()).collect()
    }

    /// Erases the files in [`Stage::Erasing`] whose `retry_at` has passed. Then removes the task's old directories that
    /// hold no files and whose grace period is over. Whatever cannot be erased stays listed, and is retried later.
    fn erase_marked_files(&mut self) -> Erasure {
        let files_before = self.existing_files_by_key();
        let now = Instant::now();
        let next_retry = now + self.timings.erase_retry;
        let mut last_error = None;

        // In both passes, the closure returns `false` for an entry that it has erased, which drops the entry.
        self.stored.retain_mut(|stored| {
            let is_due = matches!(stored.stage, Stage::Erasing { retry_at } if retry_at <= now);
            if !is_due {
                return true;
            }
            stored.stage = Stage::Erasing { retry_at: next_retry };
            let erase_from = |set| self.files.erase_files(&self.task, set, slice::from_ref(&stored.target));
            let set_with_link =
                self.visible_set.as_ref().filter(|_| self.removed_from_visible_set.contains(&stored.target));
            match set_with_link.map_or(Ok(()), erase_from).and(erase_from(&stored.home_set)) {
                Ok(()) => false,
                Err(error) => {
                    last_error = Some(error);
                    true
                }
            }
        });
        self.replaced_sets.retain_mut(|(set, erase_at)| {
            if *erase_at > now || has_file_in_set(&self.stored, set) {
                return true;
            }
            *erase_at = next_retry;
            match self.files.erase_set(&self.task, set) {
                Ok(()) => false,
                Err(error) => {
                    last_error = Some(error);
                    true
                }
            }
        });

        let files_after = self.existing_files_by_key();
        let erased = files_before.into_iter().filter(|(key, _)| !files_after.contains_key(key));
        Erasure { erased_files: erased.map(|(_, file)| file).collect(), error: last_error }
    }

    /// Erases all files of the task, and returns those that existed.
    pub(super) fn erase_all(&mut self) -> Result<Vec<AssignedFile>, FilesError> {
        self.files.erase_task(&self.task)?;
        let erased_files = self.existing_files();
        self.stored.clear();
        self.visible_set = None;
        self.replaced_sets.clear();
        self.published.clear();
        self.withheld.clear();
        Ok(erased_files)
    }

    /// The targets of the visible files that are outside a container's secrets directory.
    pub(super) fn absolute_paths(&self) -> Vec<String> {
        self.visible().filter_map(|stored| stored.target.absolute().map(ToOwned::to_owned)).collect()
    }

    /// Lists every file that exists on tmpfs for this task, current or old, plus the secrets that expanded templates
    /// contain.
    pub(super) fn existing_files(&self) -> Vec<AssignedFile> {
        self.existing_files_by_key().into_values().collect()
    }

    fn existing_files_by_key(&self) -> BTreeMap<FileKey, AssignedFile> {
        let files = self.stored.iter().flat_map(|stored| stored.sources().cloned().chain(stored.insertions()));
        files.map(|file| (file.key(), file)).collect()
    }

    fn visible(&self) -> impl Iterator<Item = &StoredFile> {
        self.stored.iter().filter(|stored| stored.is_visible())
    }
}

fn has_file_in_set(stored_files: &[StoredFile], set: &SetName) -> bool {
    stored_files.iter().any(|stored| stored.home_set == *set)
}

/// Whether any version of the secret of `file` is assigned at the same target.
fn is_secret_assigned(file: &AssignedFile, assigned: &[AssignedFile]) -> bool {
    assigned.iter().any(|other| other.target == file.target && other.secret == file.secret)
}
