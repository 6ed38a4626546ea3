//! Holds the open streams of workers, so that a change wakes only those that it concerns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::TryRecvError;
use wardroom_state::model::ids::{NodeId, TaskId};

/// The open streams of this leader's workers. Cheap to clone. All clones share the same tables.
#[derive(Clone, Default)]
pub(crate) struct Wakeups {
    pub(crate) assignments: Streams,
    pub(crate) instructions: Streams,
}

/// One kind of stream, by node.
#[derive(Clone, Default)]
pub(crate) struct Streams(Arc<Mutex<BTreeMap<NodeId, broadcast::Sender<ChangedTasks>>>>);

/// The tasks of a node that may have changed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ChangedTasks {
    All,
    These(BTreeSet<TaskId>),
}

/// How many changes are told one by one to a stream that is busy. After more, it looks at all its tasks.
const QUEUED: usize = 8;

impl Streams {
    /// Tells the caller about every change from now on that concerns the node. The first change is one of all tasks.
    pub(crate) fn open(&self, node: &NodeId) -> broadcast::Receiver<ChangedTasks> {
        let mut streams = self.0.lock();
        let stream = streams.entry(node.clone()).or_insert_with(|| broadcast::Sender::new(QUEUED));
        let changes = stream.subscribe();
        stream.send(ChangedTasks::All).expect("the caller has just subscribed");
        changes
    }

    pub(crate) fn wake(&self, node: &NodeId, tasks: BTreeSet<TaskId>) {
        if let Some(stream) = self.0.lock().get(node) {
            // Ignore the error: the worker may be disconnected.
            let _ = stream.send(ChangedTasks::These(tasks));
        }
    }

    /// Lets the streams of a removed node look at the state again, and end.
    pub(crate) fn close(&self, node: &NodeId) {
        self.0.lock().remove(node);
    }

    pub(crate) fn wake_all(&self) {
        self.0.lock().retain(|_, stream| stream.send(ChangedTasks::All).is_ok());
    }
}

/// Waits for a change, and returns it with all others that were told.
pub(crate) async fn next(stream: &mut broadcast::Receiver<ChangedTasks>) -> ChangedTasks {
    let mut changed = stream.recv().await.unwrap_or(ChangedTasks::All);
    loop {
        let more = match stream.try_recv() {
            Ok(more) => more,
            Err(TryRecvError::Lagged(_)) => ChangedTasks::All,
            Err(TryRecvError::Empty | TryRecvError::Closed) => return changed,
        };
        changed = match (changed, more) {
            (ChangedTasks::These(mut tasks), ChangedTasks::These(more)) => {
                tasks.extend(more);
                ChangedTasks::These(tasks)
            }
            _ => ChangedTasks::All,
        };
    }
}
