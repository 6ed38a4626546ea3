//! Finds the files in the workers' memory that the map shows, and the state of each.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, FileRecordState, Reading, RotationPhase, Secret, Task, TaskState};
use wardroom_view::copies::swarm;
use wardroom_view::states::{FileCounts, States};
use wardroom_view::{format, members, rotations, secrets};

use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Text, plain, styled};

/// A file may have reports about several versions. The map shows the one whose state comes first here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileState {
    MustBeErased,
    Failed,
    /// Its worker is down, so nobody knows what has become of it.
    Unknown,
    Arriving,
    /// Its task is being stopped, and keeps the file until it has exited.
    Stopping,
    /// It has the version of a running rotation, which restarts its task unless the program reads it in time.
    Monitored,
    Verified,
    /// It is in a synced Docker Swarm, which sends no receipts.
    Unverified,
    /// It has the version that a rotation is replacing, or an earlier one that its service pins.
    Old,
    Erased,
}

impl FileState {
    fn of(view: &ClusterView, file_record: &FileRecord) -> Self {
        match file_record.state() {
            FileRecordState::Erased if !file_record.erasure_pending => Self::Erased,
            _ if view.nodes.get(&file_record.node_id).is_some_and(members::is_down) => {
                if file_record.erasure_pending {
                    Self::MustBeErased
                } else {
                    Self::Unknown
                }
            }
            _ if is_being_replaced(view, file_record) => Self::Old,
            _ if is_stopping(view, file_record) => Self::Stopping,
            _ if file_record.erasure_pending => Self::MustBeErased,
            FileRecordState::Failed => Self::Failed,
            _ if secrets::is_proof(file_record) && is_earlier(view, file_record) => Self::Old,
            _ if secrets::is_proof(file_record) && is_monitored(view, file_record) => Self::Monitored,
            _ if secrets::is_proof(file_record) => Self::Verified,
            _ => Self::Arriving,
        }
    }

    pub fn in_swarm(view: &ClusterView, copy: &FileRecord) -> Self {
        // The view of a large cluster does not have every secret.
        let is_destroyed =
            view.secrets.contains_key(&copy.secret_id) && !secrets::is_encrypted(view, &copy.secret_id, copy.version);
        match swarm::copy_of(copy) {
            Some(known) if known.revoked || is_destroyed => Self::MustBeErased,
            Some(known) if known.swarm_id.is_empty() => Self::Arriving,
            _ if is_being_replaced(view, copy) => Self::Old,
            _ => Self::Unverified,
        }
    }

    pub fn symbol(self) -> Text {
        match self {
            Self::MustBeErased | Self::Failed => styled(symbol::BAD, Tone::Bad),
            Self::Unknown => styled("?", Tone::Warning),
            Self::Arriving | Self::Stopping | Self::Monitored => styled(symbol::UNDER_WAY, Tone::Accent),
            Self::Verified => styled(symbol::GOOD, Tone::Good),
            Self::Unverified => styled(symbol::UNVERIFIED, Tone::Accent),
            Self::Old => styled(symbol::WAITING, Tone::Warning),
            Self::Erased => styled(symbol::NOTHING, Tone::Dim),
        }
    }

    pub fn tint(self) -> Option<Tint> {
        match self {
            Self::MustBeErased | Self::Failed => Some(Tint::Bad),
            Self::Arriving | Self::Stopping | Self::Monitored | Self::Unverified => Some(Tint::Accent),
            Self::Verified => Some(Tint::Good),
            Self::Old | Self::Unknown => Some(Tint::Warning),
            Self::Erased => None,
        }
    }

    /// The state that stands for several files: the one that is furthest from done.
    pub fn of_all(files: &[File<'_>]) -> Option<Self> {
        let by_urgency = [
            Self::MustBeErased,
            Self::Failed,
            Self::Unknown,
            Self::Arriving,
            Self::Stopping,
            Self::Old,
            Self::Monitored,
            Self::Verified,
            Self::Erased,
        ];
        by_urgency.into_iter().find(|state| files.iter().any(|file| file.state == *state))
    }
}

/// A revoked version has to go at once, and does not wait for the next one.
fn is_being_replaced(view: &ClusterView, file_record: &FileRecord) -> bool {
    let Some(rotation) = view.rotation_of_secret(&file_record.secret_id) else { return false };
    rotations::is_running(rotation)
        && rotation.phase() != RotationPhase::RollingBack
        && rotation.from == file_record.version
        && secrets::is_encrypted(view, &file_record.secret_id, file_record.version)
}

/// Whether the service of the file's task pins its version.
pub fn is_pinned(view: &ClusterView, file_record: &FileRecord) -> bool {
    let service = view.tasks.get(&file_record.task_id).and_then(|task| view.services.get(&task.service_id));
    let mut grants = service.iter().flat_map(|service| &service.spec).flat_map(|spec| &spec.grants);
    grants.any(|grant| grant.secret_id == file_record.secret_id && grant.pinned == file_record.version)
}

fn is_monitored(view: &ClusterView, file_record: &FileRecord) -> bool {
    let Some(rotation) = view.rotation_of_secret(&file_record.secret_id) else { return false };
    if rotation.to != file_record.version || file_record.told {
        return false;
    }
    let Some(task) = view.tasks.get(&file_record.task_id) else { return false };
    if file_record.reading() == Reading::Read || task.created_at_ms >= rotation.started_at_ms {
        return false;
    }
    let spec = view.services.get(&task.service_id).and_then(|service| service.spec.as_ref());
    if !spec.is_some_and(|spec| rotations::may_replace_tasks(view, rotation, spec)) {
        return false;
    }
    let part = rotation.services.iter().find(|part| part.service_id == task.service_id);
    part.is_some_and(|part| part.settled < part.verified)
}

fn is_earlier(view: &ClusterView, file_record: &FileRecord) -> bool {
    view.secrets.get(&file_record.secret_id).is_some_and(|secret| file_record.version < secret.current)
}

/// A revoked value does not wait for the end of its task.
fn is_stopping(view: &ClusterView, file_record: &FileRecord) -> bool {
    let Some(task) = view.tasks.get(&file_record.task_id) else { return false };
    file_record.erasure_pending
        && file_record.state() != FileRecordState::Failed
        && task.desired() > TaskState::Running
        && task.state() <= TaskState::Running
        && secrets::is_encrypted(view, &file_record.secret_id, file_record.version)
}

/// What becomes of the tasks that are being stopped: a rotation starts them again.
pub fn stopping_word(view: &ClusterView, secret_id: &str) -> &'static str {
    if view.rotation_of_secret(secret_id).is_some_and(rotations::is_running) { "restarting" } else { "stopping" }
}

/// The files of a secret. Those of stopping tasks count as under way, because their erasure is not due yet.
pub fn counts(view: &ClusterView, states: &States, secret_id: &str) -> FileCounts {
    let counts = states.files(secret_id);
    let pending = states.pending_erasures(view, secret_id);
    let stopping = pending.filter(|file_record| FileState::of(view, file_record) == FileState::Stopping).count();
    FileCounts { waiting: counts.waiting + stopping, erasure_pending: counts.erasure_pending - stopping, ..counts }
}

#[derive(Clone, Copy, Debug)]
pub struct File<'a> {
    pub file_record: &'a FileRecord,
    pub state: FileState,
}

impl File<'_> {
    pub fn is_in_memory(&self) -> bool {
        self.state != FileState::Erased
    }
}

/// One file for each path of each task, in the order of the holdings' tasks. Erased files of ended tasks are left out.
fn files<'a>(view: &'a ClusterView, file_records: impl Iterator<Item = &'a FileRecord>) -> Vec<File<'a>> {
    let is_active = |file: &File<'_>| view.tasks.get(&file.file_record.task_id).is_some_and(format::is_active);
    let path = |file: &File<'a>| (&file.file_record.task_id, &file.file_record.secret_name, &file.file_record.target);
    let files = file_records.map(|file_record| File { file_record, state: FileState::of(view, file_record) });
    let mut files: Vec<File<'a>> = files.filter(|file| file.is_in_memory() || is_active(file)).collect();
    files.sort_by_key(|file| (path(file), file.state, Reverse(file.file_record.version)));
    files.dedup_by_key(|file| path(file));
    files
}

/// The files of a secret, and its values inside the files of templates.
pub fn of_secret<'a>(view: &'a ClusterView, secret_id: &'a str) -> Vec<File<'a>> {
    files(view, view.file_records.of(secret_id).chain(view.insertions.of(secret_id)))
}

pub fn of_task<'a>(view: &'a ClusterView, task: &Task) -> Vec<File<'a>> {
    files(view, secrets::file_records_of(view, task).chain(secrets::insertions_of(view, task)))
}

/// Where one secret is.
pub struct Distribution<'a> {
    pub secret: &'a Secret,
    by_node: BTreeMap<&'a str, Vec<File<'a>>>,
}

impl<'a> Distribution<'a> {
    pub fn of(view: &'a ClusterView, secret: &'a Secret) -> Self {
        let mut by_node: BTreeMap<&str, Vec<File<'_>>> = BTreeMap::new();
        for file in of_secret(view, &secret.id) {
            by_node.entry(&file.file_record.node_id).or_default().push(file);
        }
        Self { secret, by_node }
    }

    pub fn on(&self, node_id: &str) -> &[File<'a>] {
        self.by_node.get(node_id).map_or(&[], Vec::as_slice)
    }

    /// Whether the worker has the secret in memory, or is about to get it.
    pub fn is_on(&self, node_id: &str) -> bool {
        self.on(node_id).iter().any(File::is_in_memory)
    }

    /// Whether the worker has confirmed the erasure of a file, also for a task that has ended since.
    pub fn was_erased_on(&self, view: &ClusterView, node_id: &str) -> bool {
        let mut file_records = view.file_records.of(&self.secret.id).chain(view.insertions.of(&self.secret.id));
        file_records.any(|file_record| file_record.node_id == node_id && file_record.state() == FileRecordState::Erased)
    }

    pub fn in_memory(&self) -> impl Iterator<Item = &File<'a>> {
        self.by_node.values().flatten().filter(|file| file.is_in_memory())
    }

    pub fn worker_count(&self) -> usize {
        self.by_node.keys().filter(|id| self.is_on(id)).count()
    }
}

/// A symbol for each file in memory. If there are more than `most`, the most urgent state and its number.
pub fn state_symbols(files: &[File<'_>], most: usize) -> Text {
    let mut states: Vec<FileState> = files.iter().filter(|file| file.is_in_memory()).map(|file| file.state).collect();
    if let Some(state) = FileState::of_all(files).filter(|_| states.len() > most) {
        let count = format::number(states.iter().filter(|known| **known == state).count());
        let gap = if count.len() + 2 <= most { " " } else { "" };
        return state.symbol() + plain(format!("{gap}{count}"));
    }
    // Like a progress bar: what is done comes first.
    states.sort_by_key(|state| (*state != FileState::Verified, *state));
    states.into_iter().fold(Text::default(), |all, state| all + state.symbol())
}

/// Like [`dots`], but more than `most` files share that many symbols.
pub fn progress(files: &[File<'_>], most: usize) -> Text {
    let mut states: Vec<FileState> = files.iter().filter(|file| file.is_in_memory()).map(|file| file.state).collect();
    states.sort_by_key(|state| (*state != FileState::Verified, *state));
    let cells = most.min(states.len());
    // Each symbol stands for the last of its files, so that all are green only at the end.
    let shown = (1..=cells).map(|cell| states[cell * states.len() / cells - 1]);
    shown.fold(Text::default(), |all, state| all + state.symbol())
}

/// The number of files that are in use, and of those that must be erased.
pub fn counted(counts: FileCounts, is_rotating: bool) -> Text {
    let state = if counts.waiting > 0 || is_rotating { FileState::Arriving } else { FileState::Verified };
    let parts = [(state, counts.verified + counts.waiting), (FileState::MustBeErased, counts.erasure_pending)];
    let parts = parts.into_iter().filter(|(_, count)| *count > 0);
    let texts = parts.map(|(state, count)| state.symbol() + format!(" {}", format::number(count)).into());
    texts.reduce(|all, text| all + " ".into() + text).unwrap_or_default()
}
