//! Publishes the sets of files of one task, reads them back, and erases what is no longer wanted.
//!
//! A replaced set stays for a short grace period, because programs may be about to open its files. A file that a
//! program has open or mapped into memory stays until the program has closed it or the managers withdraw the file,
//! because an erasure changes the bytes that the program reads.
//!
//! A removed target is erased from every set at once, even from the visible set if no new one can be published. A file
//! counts as erased when no set contains it any more, and then its receipt is sent.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use thiserror::Error;
use tokio::time::Instant;
use wardroom_keys::{SecretBytes, receipt_digest};

use super::{Shared, TaskTimings};
use crate::assignments::{AssignedFile, AssignedTask, FileKey};
use crate::executor::IdOffsets;
use crate::files::{FileState, Files, FilesError, NewFile, Reach, SetName, Target};
use crate::ids::TaskId;
use crate::reads::TaskReads;
use crate::template::{Context, ExpandError};
use crate::template_engine::Budget;
use crate::values::{Driver, Value};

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
}

/// A file that is to be visible.
struct Planned {
    target: Target,
    value: Arc<Value>,
    /// The expanded text of a template.
    expanded: Option<SecretBytes>,
    /// `None` until it was written.
    stored: Option<Stored>,
}

impl Planned {
    fn content(&self) -> &SecretBytes {
        self.expanded.as_ref().unwrap_or(&self.value.bytes)
    }

    fn digest(&self, bytes: &SecretBytes) -> [u8; 32] {
        receipt_digest(self.value.digest_key.expose(), bytes.expose())
    }
}

/// A new file, as it was read back.
struct ReadBack {
    /// Its index among the wanted files.
    place: usize,
    state: FileState,
    /// The digest of its bytes.
    content: [u8; 32],
}

/// Why a set was not published.
#[derive(Debug, Error)]
pub(super) enum PublishError {
    #[error("a secret value is missing; the manager sends it again with the next session")]
    Missing,
    #[error(transparent)]
    Template(#[from] ExpandError),
    #[error(transparent)]
    Files(#[from] FilesError),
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
    proven: Vec<AssignedFile>,
    pub(super) context: Context,
    /// Detects whether the task's program reads its files.
    reads: Arc<TaskReads>,
    /// The first user id and group id of the task's user namespace on this host.
    pub(super) id_offsets: IdOffsets,
}

impl FileSets {
    pub(super) fn new(task: &AssignedTask, reads: Arc<TaskReads>, shared: &Shared) -> Self {
        Self {
            task: task.id.clone(),
            context: Context::of(task, &shared.node),
            files: Arc::clone(&shared.files),
            timings: shared.timings,
            stored: Vec::new(),
            visible_set: None,
            replaced_sets: Vec::new(),
            withdrawn: Vec::new(),
            proven: Vec::new(),
            reads,
            id_offsets: IdOffsets::default(),
        }
    }

    /// Whether exactly the files of `wanted` are visible and were read back.
    pub(super) fn shows(&self, wanted: &[AssignedFile]) -> bool {
        self.visible_set.is_some() && self.proven == wanted && self.visible().map(|stored| &stored.file).eq(wanted)
    }

    /// Returns the files of `wanted` whose version differs from the last one that was read back at the same target.
    pub(super) fn changed(&self, wanted: &[AssignedFile]) -> Vec<AssignedFile> {
        let is_new = |file: &&AssignedFile| {
            !self.proven.iter().any(|held| held.target == file.target && held.version_id == file.version_id)
        };
        wanted.iter().filter(is_new).cloned().collect()
    }

    /// Publishes `wanted` in one step, and reads the files back. Returns their digests in the same order.
    pub(super) fn publish(
        &mut self,
        reach: Reach,
        wanted: &[AssignedFile],
        shared: &Shared,
    ) -> Result<Vec<[u8; 32]>, PublishError> {
        let mut files = shared.templates.spend(|budget| self.plan(reach, wanted, shared, budget))?;
        let new = wanted.iter().zip(&files).map(|(file, planned)| NewFile {
            target: &planned.target,
            uid: file.uid.saturating_add(self.id_offsets.uid),
            gid: file.gid.saturating_add(self.id_offsets.gid),
            mode: file.mode,
            value: planned.content(),
            kept_in: planned.stored.as_ref().map(|stored| &stored.home),
        });
        let new: Vec<NewFile<'_>> = new.collect();
        // Read the files back before they are visible, so that every later read is by another program.
        let mut written = Vec::new();
        let published = self.files.publish_and(&self.task, reach, &new, &mut |file| {
            self.reads.written(&wanted[file.place], file.handle);
            let content = files[file.place].digest(&file.read_back);
            written.push(ReadBack { place: file.place, state: file.state, content });
        });
        if let Err(FilesError::Abandoned { set, .. }) = &published {
            self.abandon(set, wanted, &files);
        }
        let name = published?;
        for ReadBack { place, state, content } in written {
            let file = wanted[place].clone();
            let target = files[place].target.clone();
            let stored = Stored { file, target, home: name.clone(), state, content, stage: Stage::Visible };
            files[place].stored = Some(stored);
        }
        self.replace(name, files.iter().filter_map(|planned| planned.stored.clone()).collect());
        let mut digests = Vec::new();
        for planned in &files {
            let Some(stored) = &planned.stored else { continue };
            self.files.check_visible(&self.task, &planned.target, stored.state)?;
            // For a template, the receipt contains the digest of the template itself, because the manager does not know
            // the expanded text.
            let is_as_expanded = planned.expanded.as_ref().is_some_and(|text| planned.digest(text) == stored.content);
            digests.push(if is_as_expanded { planned.digest(&planned.value.bytes) } else { stored.content });
        }
        self.proven = wanted.to_vec();
        Ok(digests)
    }

    /// Counts the new files of a set that was left half written as existing, until they are erased.
    fn abandon(&mut self, set: &SetName, wanted: &[AssignedFile], files: &[Planned]) {
        let now = Instant::now();
        let new = wanted.iter().zip(files).filter(|(_, planned)| planned.stored.is_none());
        self.stored.extend(new.map(|(file, planned)| Stored {
            file: file.clone(),
            target: planned.target.clone(),
            home: set.clone(),
            // These two are compared only for visible files.
            state: FileState::default(),
            content: [0; 32],
            stage: Stage::Unwanted { retry_at: now },
        }));
        self.replaced_sets.push((set.clone(), now));
    }

    /// Finds the value of each file, expands templates, and finds the visible files that stay as they are.
    fn plan(
        &self,
        reach: Reach,
        wanted: &[AssignedFile],
        shared: &Shared,
        budget: &Budget,
    ) -> Result<Vec<Planned>, PublishError> {
        let find = |file: &AssignedFile| {
            let value = shared.values.find(&file.version_id).ok_or(PublishError::Missing)?;
            Ok((file.target.clone(), value))
        };
        let by_target: BTreeMap<String, Arc<Value>> = wanted.iter().map(find).collect::<Result<_, PublishError>>()?;
        let mut files = Vec::new();
        for file in wanted {
            let target = Target::parse(&file.target).map_err(FilesError::from)?;
            target.check(reach).map_err(FilesError::from)?;
            let value = Arc::clone(&by_target[&file.target]);
            let expanded = match &value.driver {
                Driver::Plain => None,
                Driver::Golang => Some(self.context.expand(&file.target, &value.bytes, &by_target, budget)?),
                Driver::Unknown(name) => return Err(ExpandError::Driver(name.clone()).into()),
            };
            let mut planned = Planned { target, value, expanded, stored: None };
            planned.stored = self.unchanged(file, &planned);
            files.push(planned);
        }
        Ok(files)
    }

    /// Returns the visible file at the same target, if its version, owner, mode and bytes are the same.
    fn unchanged(&self, file: &AssignedFile, planned: &Planned) -> Option<Stored> {
        let shape = |file: &AssignedFile| (file.version_id.clone(), file.uid, file.gid, file.mode);
        let same =
            self.visible().find(|stored| stored.target == planned.target && shape(&stored.file) == shape(file))?;
        let is_untouched = self.files.check_visible(&self.task, &planned.target, same.state).is_ok();
        let is_same = planned.digest(planned.content()) == same.content;
        (is_untouched && is_same).then(|| Stored { file: file.clone(), ..same.clone() })
    }

    fn replace(&mut self, name: SetName, files: Vec<Stored>) {
        let at = Instant::now();
        let erase_at = at + self.timings.swap_grace;
        self.stored.retain(|stored| !files.iter().any(|new| new.home == stored.home && new.target == stored.target));
        for stored in &mut self.stored {
            if !files.iter().any(|new| new.target == stored.target) {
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
            let Stage::Replaced { at, erase_at } = &mut stored.stage else { continue };
            if *erase_at > now {
                continue;
            }
            let is_withdrawn = self.withdrawn.contains(&stored.file.key());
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
        self.proven.retain(|file| is_of_use(file, wanted));
        let unwanted = self.visible().filter(|stored| !is_of_use(&stored.file, wanted));
        let targets: Vec<Target> = unwanted.map(|stored| stored.target.clone()).collect();
        for stored in self.stored.iter_mut().filter(|stored| targets.contains(&stored.target)) {
            stored.stage = Stage::Unwanted { retry_at: Instant::now() };
        }
        // The visible set may contain only a link to a file.
        let visible = self.visible_set.iter().filter(|_| !targets.is_empty());
        let unlinked = visible.map(|set| self.files.erase_files(&self.task, set, &targets)).find_map(Result::err);
        let (gone, failure) = self.erase();
        (gone, failure.or(unlinked))
    }

    /// The files that could not be erased.
    pub(super) fn stuck(&self) -> Vec<AssignedFile> {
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
        self.proven.clear();
        Ok(all.into_values().collect())
    }

    /// The absolute paths outside the secrets directory at which a container has files of the visible set.
    pub(super) fn absolute(&self) -> Vec<String> {
        self.visible().filter_map(|stored| stored.target.absolute().map(ToOwned::to_owned)).collect()
    }

    /// The files that exist, visible or not.
    pub(super) fn held(&self) -> Vec<AssignedFile> {
        self.all().into_values().collect()
    }

    fn all(&self) -> BTreeMap<FileKey, AssignedFile> {
        let files = self.stored.iter().map(|stored| &stored.file);
        files.map(|file| (file.key(), file.clone())).collect()
    }

    fn visible(&self) -> impl Iterator<Item = &Stored> {
        self.stored.iter().filter(|stored| stored.is_visible())
    }
}

/// Whether `wanted` has any version of this file's secret at the same target.
fn is_of_use(file: &AssignedFile, wanted: &[AssignedFile]) -> bool {
    wanted.iter().any(|other| other.target == file.target && other.secret == file.secret)
}
