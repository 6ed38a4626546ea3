//! Tracks the short animations on the cluster map, such as a secret travelling to a worker. Each is started by an
//! event.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, FileRecordState, WatchMessage, change, object, watch_message};

/// How long the animation of one event lasts.
pub const DURATION_MS: i64 = 700;
const FRAME_MS: i64 = 100;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Motion {
    /// The managers have stored a new version of a secret.
    Stored { secret_id: String },
    /// A worker has confirmed that it has delivered the secret to a task.
    Delivered { secret_id: String, node_id: String },
    /// A worker has confirmed the erasure of a task's file.
    Erased { secret_id: String, task_id: String },
    /// The manager with this id has lost the leadership to another manager.
    LeaderReplaced { node_id: String },
}

/// The progress of one animation.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    elapsed_ms: i64,
}

impl Progress {
    /// Returns the step that the animation has reached, if it has `step_count` steps in all. The result is less than
    /// `step_count`, unless that is 0.
    pub fn current_step(self, step_count: usize) -> usize {
        let elapsed_ms = usize::try_from(self.elapsed_ms).unwrap_or(0);
        let duration_ms = usize::try_from(DURATION_MS).unwrap_or(1);
        step_count * elapsed_ms / duration_ms
    }
}

#[derive(Debug, Default)]
pub struct Motions {
    started_ms: BTreeMap<Motion, i64>,
    /// When the animation that was started last ends.
    ends_ms: i64,
}

impl Motions {
    /// Starts an animation for each delivery, erasure and new version of a secret in the message. It compares the
    /// message with the view, so it must be called before the message is applied.
    pub fn observe(&mut self, view: &ClusterView, message: &WatchMessage, now_ms: i64) {
        let Some(watch_message::Body::Changes(changes)) = &message.body else { return };
        for change in &changes.changes {
            let Some(change::Action::Put(object)) = &change.action else { continue };
            match &object.kind {
                Some(object::Kind::FileRecord(file_record)) => self.observe_file_record(view, file_record, now_ms),
                Some(object::Kind::Secret(secret))
                    if view.secrets.get(&secret.id).is_some_and(|previous| previous.current < secret.current) =>
                {
                    self.start(Motion::Stored { secret_id: secret.id.clone() }, now_ms);
                }
                _ => {}
            }
        }
    }

    /// Starts an animation if `file_record` shows that a secret's file on a worker has just been delivered or erased.
    fn observe_file_record(&mut self, view: &ClusterView, file_record: &FileRecord, now_ms: i64) {
        let id = file_record.id();
        let previous_record = match view.file_records.get(&id) {
            Some(record) => Some(record),
            // A value inside the file of a template is stored apart from the ordinary files.
            None => view.insertions.get(&id),
        };
        if previous_record.is_some_and(|previous| previous.state == file_record.state) {
            return;
        }
        let secret_id = file_record.secret_id.clone();
        match file_record.state() {
            FileRecordState::Present => {
                self.start(Motion::Delivered { secret_id, node_id: file_record.node_id.clone() }, now_ms);
            }
            FileRecordState::Erased => {
                self.start(Motion::Erased { secret_id, task_id: file_record.task_id.clone() }, now_ms);
            }
            _ => {}
        }
    }

    /// Starts an animation, unless the same one is already running. Several tasks on a node each confirm the same
    /// secret, and the animation should not start over for each of them.
    pub fn start(&mut self, motion: Motion, now_ms: i64) {
        if self.progress(&motion, now_ms).is_none() {
            self.started_ms.insert(motion, now_ms);
            self.ends_ms = now_ms.saturating_add(DURATION_MS);
        }
    }

    /// Returns the progress of an animation, or `None` if it is not running.
    pub fn progress(&self, motion: &Motion, now_ms: i64) -> Option<Progress> {
        let elapsed_ms = now_ms.saturating_sub(*self.started_ms.get(motion)?);
        (0..DURATION_MS).contains(&elapsed_ms).then_some(Progress { elapsed_ms })
    }

    /// Forgets the motions that have ended.
    pub fn tick(&mut self, now_ms: i64) {
        self.started_ms.retain(|_, started_ms| (0..DURATION_MS).contains(&now_ms.saturating_sub(*started_ms)));
    }

    /// Returns when to draw the next animation frame, or `None` if nothing is animated. One last frame is due when the
    /// final animation ends, to clear it from the screen.
    pub fn next_frame_ms(&self, now_ms: i64) -> Option<i64> {
        if self.started_ms.is_empty() {
            return None;
        }
        // Aim for the next multiple of `FRAME_MS`. Otherwise each message in between would postpone the frame.
        let next_frame_ms = now_ms.saturating_sub(now_ms.rem_euclid(FRAME_MS)).saturating_add(FRAME_MS);
        let last_frame_ms = self.ends_ms.max(now_ms);
        Some(next_frame_ms.min(last_frame_ms))
    }
}
