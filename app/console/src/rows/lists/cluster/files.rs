//! Finds the secret files that workers have in memory, and the state of each, for the cluster map on the first screen.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, FileRecordState, Reading, RotationPhase, Secret, ServiceSpec, Task, TaskState};
use wardroom_view::copies::swarm;
use wardroom_view::evidence::{self, Evidence};
use wardroom_view::secret_index::{FileCounts, SecretIndex};
use wardroom_view::{format, rotations, secrets};

use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Text, plain, styled};

/// The state in which the cluster map shows a secret file. If several versions of one file are on record, the map shows
/// the version whose state is declared first here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileState {
    MustBeErased,
    Failed,
    /// The file's worker is unreachable, and had the file when it last reported.
    Unknown,
    /// The file's worker is unreachable, and has never confirmed the file.
    Unanswered,
    Arriving,
    /// The file's task is being stopped, and keeps the file until it has exited.
    Stopping,
    /// A rotation has delivered the new version, and is waiting for the task's program to read it. If the program does
    /// not do so in time, the rotation restarts the task.
    Watched,
    Verified,
    /// The value was copied into a Docker Swarm. Unlike a worker, Docker does not confirm what it has stored.
    Unverified,
    /// The file has an old version: either a rotation is replacing it, or the service is pinned to that version.
    Old,
    Erased,
}

impl FileState {
    /// Derives the state of a file on a worker from its record.
    pub fn of(view: &ClusterView, file_record: &FileRecord) -> Self {
        if file_record.state() == FileRecordState::Erased && !file_record.erasure_pending {
            return Self::Erased;
        }
        if Evidence::of_file(view, file_record) == Evidence::Unknown {
            return if evidence::was_held(file_record) { Self::Unknown } else { Self::Unanswered };
        }

        // The first two cases take precedence over a pending erasure, because the task may keep the file for now.
        if is_being_replaced(view, file_record) && evidence::was_held(file_record) {
            Self::Old
        } else if is_stopping(view, file_record) {
            Self::Stopping
        } else if file_record.erasure_pending {
            Self::MustBeErased
        } else if file_record.state() == FileRecordState::Failed {
            Self::Failed
        } else if !secrets::is_verified_delivery(file_record) {
            Self::Arriving
        } else if has_outdated_version(view, file_record) {
            Self::Old
        } else if rotation_awaits_read(view, file_record) {
            Self::Watched
        } else {
            Self::Verified
        }
    }

    /// Derives the state of a secret's copy in a Docker Swarm from the record that the managers keep of that copy.
    pub fn in_swarm(view: &ClusterView, copy: &FileRecord) -> Self {
        // In a large cluster, the console may not have loaded the secret. That must not be mistaken for a destroyed
        // version.
        let is_destroyed = view.secrets.contains_key(&copy.secret_id)
            && !secrets::is_value_stored(view, &copy.secret_id, copy.version);
        match swarm::copy_of(copy) {
            Some(swarm_copy) if swarm_copy.revoked || is_destroyed => Self::MustBeErased,
            // The Swarm's id is empty until the first report about the copy has arrived.
            Some(swarm_copy) if swarm_copy.swarm_id.is_empty() => Self::Arriving,
            _ if is_being_replaced(view, copy) => Self::Old,
            _ => Self::Unverified,
        }
    }

    pub fn symbol(self) -> Text {
        match self {
            Self::MustBeErased | Self::Failed => styled(symbol::BAD, Tone::Bad),
            Self::Unknown => styled(symbol::UNKNOWN, Tone::Warning),
            Self::Unanswered => styled(symbol::UNKNOWN, Tone::Dim),
            Self::Arriving | Self::Stopping | Self::Watched => styled(symbol::UNDER_WAY, Tone::Accent),
            Self::Verified => styled(symbol::GOOD, Tone::Good),
            Self::Unverified => styled(symbol::UNVERIFIED, Tone::Accent),
            Self::Old => styled(symbol::WAITING, Tone::Warning),
            Self::Erased => styled(symbol::NOTHING, Tone::Dim),
        }
    }

    /// Returns the background colour of a file in this state.
    pub fn tint(self) -> Option<Tint> {
        match self {
            Self::MustBeErased | Self::Failed => Some(Tint::Bad),
            Self::Arriving | Self::Stopping | Self::Watched | Self::Unverified => Some(Tint::Accent),
            Self::Verified => Some(Tint::Good),
            Self::Old | Self::Unknown => Some(Tint::Warning),
            Self::Unanswered | Self::Erased => None,
        }
    }

    /// Returns the most urgent state among the files, for showing them all as one symbol. The state `Unverified`, which
    /// only copies in a Docker Swarm have, is ignored.
    pub fn most_urgent(files: &[File<'_>]) -> Option<Self> {
        let by_urgency = [
            Self::MustBeErased,
            Self::Failed,
            Self::Unknown,
            Self::Arriving,
            Self::Stopping,
            Self::Old,
            Self::Watched,
            Self::Verified,
            Self::Unanswered,
            Self::Erased,
        ];
        by_urgency.into_iter().find(|state| files.iter().any(|file| file.state == *state))
    }
}

/// Describes a file on an unreachable worker. Returns `None` if the file's state is known.
pub fn unknown_state(view: &ClusterView, file_record: &FileRecord) -> Option<Text> {
    let state = FileState::of(view, file_record);
    let label = match state {
        FileState::Unknown if file_record.erasure_pending => " had it, to be erased",
        FileState::Unknown => " had it",
        FileState::Unanswered => " never confirmed",
        _ => return None,
    };
    Some(state.symbol() + plain(label))
}

/// Whether a running rotation is replacing the file's version. It is false for a revoked version, which has to be
/// erased at once and does not wait for its replacement.
fn is_being_replaced(view: &ClusterView, file_record: &FileRecord) -> bool {
    let Some(rotation) = view.rotation_of_secret(&file_record.secret_id) else { return false };
    rotations::is_running(rotation)
        && rotation.phase() != RotationPhase::RollingBack
        && rotation.from == file_record.version
        && secrets::is_value_stored(view, &file_record.secret_id, file_record.version)
}

/// Whether the file's service is pinned to this version of the secret, rather than following the current version.
pub fn is_pinned(view: &ClusterView, file_record: &FileRecord) -> bool {
    let Some(task) = view.tasks.get(&file_record.task_id) else { return false };
    let Some(spec) = service_spec(view, task) else { return false };
    spec.grants.iter().any(|grant| grant.secret_id == file_record.secret_id && grant.pinned == file_record.version)
}

fn service_spec<'a>(view: &'a ClusterView, task: &Task) -> Option<&'a ServiceSpec> {
    view.services.get(&task.service_id)?.spec.as_ref()
}

/// Whether a rotation is waiting for the task's program to read the new file, and will restart the task otherwise.
fn rotation_awaits_read(view: &ClusterView, file_record: &FileRecord) -> bool {
    let Some(rotation) = view.rotation_of_secret(&file_record.secret_id) else { return false };
    // A Docker Swarm's files are only assumed to exist, and Docker reports no reads.
    if rotation.to != file_record.version || file_record.assumed {
        return false;
    }
    let Some(task) = view.tasks.get(&file_record.task_id) else { return false };
    let has_new_value = file_record.reading() == Reading::Read || task.created_at_ms >= rotation.started_at_ms;
    if has_new_value {
        return false;
    }
    let Some(spec) = service_spec(view, task) else { return false };
    if !rotations::may_replace_tasks(view, rotation, spec) {
        return false;
    }
    // The rotation waits while some task of the service has a verified file but is not settled yet, that is, has not
    // been stable for the service's monitor time.
    let progress = rotation.services.iter().find(|progress| progress.service_id == task.service_id);
    progress.is_some_and(|progress| progress.settled < progress.verified)
}

fn has_outdated_version(view: &ClusterView, file_record: &FileRecord) -> bool {
    view.secrets.get(&file_record.secret_id).is_some_and(|secret| file_record.version < secret.current)
}

/// Whether the file is to be erased, but may stay until its task, which is being stopped, has exited. It is false for a
/// revoked version, which has to be erased at once.
fn is_stopping(view: &ClusterView, file_record: &FileRecord) -> bool {
    let Some(task) = view.tasks.get(&file_record.task_id) else { return false };
    // Task states are ordered by lifecycle, so every state after `Running` means that the task has ended.
    let is_task_stopping = task.desired() > TaskState::Running && task.state() <= TaskState::Running;
    file_record.erasure_pending
        && file_record.state() != FileRecordState::Failed
        && is_task_stopping
        && secrets::is_value_stored(view, &file_record.secret_id, file_record.version)
}

/// Returns the label for a secret's tasks that are being stopped. During a rotation, they will be started again.
pub fn stopping_label(view: &ClusterView, secret_id: &str) -> &'static str {
    if view.rotation_of_secret(secret_id).is_some_and(rotations::is_running) { "restarting" } else { "stopping" }
}

/// Counts the files of a secret by state. A file whose task is still being stopped counts as `waiting` instead of
/// `erasure_pending`, because it does not have to be erased until the task has exited.
pub fn counts(view: &ClusterView, states: &SecretIndex, secret_id: &str) -> FileCounts {
    let mut counts = states.files_of_secret(secret_id);
    let pending = states.pending_erasures(view, secret_id);
    let stopping_count = pending.filter(|file_record| FileState::of(view, file_record) == FileState::Stopping).count();
    counts.waiting += stopping_count;
    counts.erasure_pending -= stopping_count;
    counts
}

/// A secret file of a task, with the state in which the cluster map shows it.
#[derive(Clone, Copy, Debug)]
pub struct File<'a> {
    pub file_record: &'a FileRecord,
    pub state: FileState,
}

impl<'a> File<'a> {
    /// Whether the worker had the file when it last reported.
    pub fn was_held(&self) -> bool {
        evidence::was_held(self.file_record)
    }

    /// Whether to warn about the file. An unreachable worker is asked to erase an outdated file only when its task's
    /// turn comes, and one with the current value because its task was replaced, so that request is no guide.
    pub fn must_be_erased(&self, view: &ClusterView) -> bool {
        let record = self.file_record;
        let is_outdated = view.secrets.get(&record.secret_id).is_some_and(|secret| record.version != secret.current);
        let is_still_wanted = !record.erasure_pending && is_pinned(view, record) || is_being_replaced(view, record);
        self.state == FileState::MustBeErased || (self.state == FileState::Unknown && is_outdated && !is_still_wanted)
    }

    /// Whether the worker may have the file, even if it was only sent.
    pub fn is_in_memory(&self) -> bool {
        self.state != FileState::Erased
    }

    /// Returns the task id, secret name and path, which are the same for all versions of one file.
    fn identity(&self) -> (&'a str, &'a str, &'a str) {
        (&self.file_record.task_id, &self.file_record.secret_name, &self.file_record.target)
    }
}

/// Turns file records into files, sorted by task. Of several versions of one file, it keeps the one with the most
/// urgent state. It omits erased files of tasks that have stopped.
fn collect_files<'a>(view: &'a ClusterView, file_records: impl Iterator<Item = &'a FileRecord>) -> Vec<File<'a>> {
    let mut files = Vec::new();
    for file_record in file_records {
        let file = File { file_record, state: FileState::of(view, file_record) };
        if file.is_in_memory() || view.tasks.get(&file_record.task_id).is_some_and(format::is_active) {
            files.push(file);
        }
    }
    // The most urgent state sorts first, and `dedup_by_key` keeps the first version of each file.
    files.sort_by_key(|file| (file.identity(), file.state, Reverse(file.file_record.version)));
    files.dedup_by_key(|file| file.identity());
    files
}

/// Returns the files of a secret, including the template files into which its value is inserted.
pub fn of_secret<'a>(view: &'a ClusterView, secret_id: &'a str) -> Vec<File<'a>> {
    collect_files(view, view.file_records.owned_by(secret_id).chain(view.insertions.owned_by(secret_id)))
}

/// Returns the files of a task, including the values that are inserted into its template files.
pub fn of_task<'a>(view: &'a ClusterView, task: &Task) -> Vec<File<'a>> {
    collect_files(view, secrets::file_records_of_task(view, task).chain(secrets::insertions_of_task(view, task)))
}

/// The files of one secret, grouped by the node that has them.
pub struct Distribution<'a> {
    pub secret: &'a Secret,
    by_node: BTreeMap<&'a str, Vec<File<'a>>>,
}

impl<'a> Distribution<'a> {
    /// Groups the files of the secret by the node that has them.
    pub fn of(view: &'a ClusterView, secret: &'a Secret) -> Self {
        let mut by_node: BTreeMap<&str, Vec<File<'_>>> = BTreeMap::new();
        for file in of_secret(view, &secret.id) {
            by_node.entry(&file.file_record.node_id).or_default().push(file);
        }
        Self { secret, by_node }
    }

    pub fn files_on(&self, node_id: &str) -> &[File<'a>] {
        self.by_node.get(node_id).map_or_default(Vec::as_slice)
    }

    /// Whether the worker has the secret in memory, or is about to get it.
    pub fn is_on(&self, node_id: &str) -> bool {
        self.files_on(node_id).iter().any(File::is_in_memory)
    }

    /// Whether the worker has confirmed the erasure of a file, even if the file's task has stopped since.
    pub fn was_erased_on(&self, view: &ClusterView, node_id: &str) -> bool {
        let mut file_records =
            view.file_records.owned_by(&self.secret.id).chain(view.insertions.owned_by(&self.secret.id));
        file_records.any(|file_record| file_record.node_id == node_id && file_record.state() == FileRecordState::Erased)
    }

    /// Returns the files that are not erased, on all nodes.
    pub fn in_memory(&self) -> impl Iterator<Item = &File<'a>> {
        self.by_node.values().flatten().filter(|file| file.is_in_memory())
    }

    /// Counts the workers that had the secret in memory when they last reported.
    pub fn worker_count(&self) -> usize {
        self.by_node.values().filter(|files| files.iter().any(File::was_held)).count()
    }
}

fn states_in_memory(files: &[File<'_>]) -> Vec<FileState> {
    files
        .iter()
        .map(|file| file.state)
        .filter(|state| !matches!(state, FileState::Erased | FileState::Unanswered))
        .collect()
}

/// Sorts the verified files to the front, so that a row of their symbols reads like a progress bar.
fn sort_verified_first(states: &mut [FileState]) {
    states.sort_by_key(|state| (*state != FileState::Verified, *state));
}

/// Draws a symbol for each file in memory. If there are more than `max_width` files, it shows only the most urgent
/// state and the number of files in that state.
pub fn state_symbols(files: &[File<'_>], max_width: usize) -> Text {
    let mut states = states_in_memory(files);
    if states.len() > max_width
        && let Some(most_urgent) = FileState::most_urgent(files)
    {
        let count = format::number(states.iter().filter(|state| **state == most_urgent).count());
        let symbol_and_gap_width = 2;
        let gap = if symbol_and_gap_width + count.len() <= max_width { " " } else { "" };
        return most_urgent.symbol() + plain(format!("{gap}{count}"));
    }
    sort_verified_first(&mut states);
    states.into_iter().fold(Text::default(), |text, state| text + state.symbol())
}

/// Draws the states of the files in memory as a bar of at most `max_width` symbols. If there are more files, each
/// symbol represents several.
pub fn progress_symbols(files: &[File<'_>], max_width: usize) -> Text {
    let mut states = states_in_memory(files);
    sort_verified_first(&mut states);
    let width = max_width.min(states.len());
    let mut text = Text::default();
    for position in 1..=width {
        // Each symbol stands for a run of files, and shows the state of the last one. The verified files are sorted
        // first, so the bar is all green only when every file is verified.
        let last_index = position * states.len() / width - 1;
        text = text + states[last_index].symbol();
    }
    text
}

/// Shows how many files are verified, under way, unknown and to be erased, each number after its symbol. The verified
/// files get the symbol of `when_verified`.
pub fn counts_text(counts: FileCounts, when_verified: FileState) -> Text {
    let mut by_state = BTreeMap::from([
        (FileState::Arriving, counts.waiting + counts.sent),
        (FileState::Unknown, counts.unknown),
        (FileState::MustBeErased, counts.erasure_pending),
    ]);
    *by_state.entry(when_verified).or_default() += counts.verified;
    by_state.retain(|_, count| *count > 0);
    let parts = by_state.into_iter().rev().map(|(state, count)| symbol_with_count(state, count));
    parts.reduce(|text, part| text + plain(" ") + part).unwrap_or_default()
}

/// Says how many files are confirmed to be in memory, and how many others are under way or unknown.
pub fn describe_counts(counts: FileCounts) -> String {
    let mut parts = vec![format!("{} in memory", format::count(counts.held() - counts.unknown, "file"))];
    for (count, evidence) in [(counts.sent, Evidence::UnderWay), (counts.unknown, Evidence::Unknown)] {
        if count > 0 {
            parts.push(format!("{} {}", format::number(count), evidence.text()));
        }
    }
    if counts.unanswered > 0 {
        // No number, because the count has each version that was assigned to a file.
        parts.push("some deliveries unconfirmed".to_owned());
    }
    parts.join(", ")
}

fn symbol_with_count(state: FileState, count: usize) -> Text {
    state.symbol() + plain(format!(" {}", format::number(count)))
}
