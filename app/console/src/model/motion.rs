//! Remembers the events of the last moment, which the map shows as motion. Nothing moves without an event.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, FileRecordState, WatchMessage, change, object, watch_message};

/// How long one event is shown as motion.
pub const DURATION_MS: i64 = 700;
const FRAME_MS: i64 = 100;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Motion {
    /// The managers have stored a new version of a secret.
    Stored { secret_id: String },
    /// A worker has confirmed a new file.
    Delivered { secret_id: String, node_id: String },
    /// A worker has confirmed the erasure of a task's file.
    Erased { secret_id: String, task_id: String },
    /// Another manager leads instead of this one.
    Replaced { node_id: String },
}

/// How far a motion is.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    elapsed_ms: i64,
}

impl Progress {
    /// The step that the motion has reached on a way of so many steps. It is less than `steps`, unless that is 0.
    pub fn of(self, steps: usize) -> usize {
        steps * usize::try_from(self.elapsed_ms).unwrap_or(0) / usize::try_from(DURATION_MS).unwrap_or(1)
    }
}

#[derive(Debug, Default)]
pub struct Motions {
    started_ms: BTreeMap<Motion, i64>,
    ends_ms: i64,
}

impl Motions {
    /// Finds the events in a message. Has to be called before the message is applied to the view.
    pub fn observe(&mut self, view: &ClusterView, message: &WatchMessage, now_ms: i64) {
        let Some(watch_message::Body::Changes(changes)) = &message.body else { return };
        for change in &changes.changes {
            let Some(change::Action::Put(object)) = &change.action else { continue };
            match &object.kind {
                Some(object::Kind::FileRecord(file_record)) => self.observe_file_record(view, file_record, now_ms),
                Some(object::Kind::Secret(secret))
                    if view.secrets.get(&secret.id).is_some_and(|known| known.current < secret.current) =>
                {
                    self.start(Motion::Stored { secret_id: secret.id.clone() }, now_ms);
                }
                _ => {}
            }
        }
    }

    fn observe_file_record(&mut self, view: &ClusterView, file_record: &FileRecord, now_ms: i64) {
        let id = file_record.id();
        let known = view.file_records.get(&id).or_else(|| view.insertions.get(&id));
        if known.is_some_and(|known| known.state == file_record.state) {
            return;
        }
        let secret_id = file_record.secret_id.clone();
        match file_record.state() {
            FileRecordState::Present => {
                self.start(Motion::Delivered { secret_id, node_id: file_record.node_id.clone() }, now_ms);
            }
            FileRecordState::Erased => {
                self.start(Motion::Erased { secret_id, task_id: file_record.task_id.clone() }, now_ms)
            }
            _ => {}
        }
    }

    /// A motion that is under way goes on, so that the receipts of several tasks do not make it start again and again.
    pub fn start(&mut self, motion: Motion, now_ms: i64) {
        if self.progress(&motion, now_ms).is_none() {
            self.started_ms.insert(motion, now_ms);
            self.ends_ms = now_ms.saturating_add(DURATION_MS);
        }
    }

    /// `None` unless the motion is under way.
    pub fn progress(&self, motion: &Motion, now_ms: i64) -> Option<Progress> {
        let elapsed_ms = now_ms.saturating_sub(*self.started_ms.get(motion)?);
        (0..DURATION_MS).contains(&elapsed_ms).then_some(Progress { elapsed_ms })
    }

    /// Forgets the motions that have ended.
    pub fn tick(&mut self, now_ms: i64) {
        self.started_ms.retain(|_, started_ms| (0..DURATION_MS).contains(&now_ms.saturating_sub(*started_ms)));
    }

    /// When the next frame is due. The last one is drawn after every motion has ended.
    pub fn next_frame_ms(&self, now_ms: i64) -> Option<i64> {
        if self.started_ms.is_empty() {
            return None;
        }
        // The next whole step, so that messages in between do not delay it.
        let next = now_ms.saturating_sub(now_ms.rem_euclid(FRAME_MS)).saturating_add(FRAME_MS);
        Some(next.min(self.ends_ms.max(now_ms)))
    }
}
