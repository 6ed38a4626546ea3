//! Tracks the open streams to workers, so that a change wakes only the streams that it affects.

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

/// For each worker, the channel that wakes its open gRPC streams when the cluster state changes. Streams of task
/// assignments and streams of node settings each have their own table.
#[derive(Clone, Default)]
pub(crate) struct Streams(Arc<Mutex<BTreeMap<NodeId, broadcast::Sender<ChangedTasks>>>>);

/// Tells a worker's stream which of the worker's tasks may have changed, and so have to be looked at again.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ChangedTasks {
    All,
    These(BTreeSet<TaskId>),
}

impl ChangedTasks {
    fn merge(self, other: Self) -> Self {
        match (self, other) {
            (Self::These(mut tasks), Self::These(other_tasks)) => {
                tasks.extend(other_tasks);
                Self::These(tasks)
            }
            _ => Self::All,
        }
    }
}

/// How many notifications can be queued for a busy stream. If there are more, the stream rechecks all its tasks.
const QUEUE_CAPACITY: usize = 8;

impl Streams {
    /// Subscribes to all future changes that affect the node. The first notification is always [`ChangedTasks::All`].
    pub(crate) fn open(&self, node: &NodeId) -> broadcast::Receiver<ChangedTasks> {
        let mut streams = self.0.lock();
        let stream = streams.entry(node.clone()).or_insert_with(|| broadcast::Sender::new(QUEUE_CAPACITY));
        let changes = stream.subscribe();
        stream.send(ChangedTasks::All).expect("the caller has just subscribed");
        changes
    }

    /// Notifies the node's streams that these tasks may have changed.
    pub(crate) fn wake(&self, node: &NodeId, tasks: BTreeSet<TaskId>) {
        if let Some(stream) = self.0.lock().get(node) {
            // Ignore the error: the worker may be disconnected.
            let _ = stream.send(ChangedTasks::These(tasks));
        }
    }

    /// Closes the notification channel of a node that was removed from the cluster. Closing it wakes the node's
    /// streams, which then notice the removal and end.
    pub(crate) fn close(&self, node: &NodeId) {
        self.0.lock().remove(node);
    }

    /// Makes every stream recheck all its tasks, and removes the channels that have no stream any more.
    pub(crate) fn wake_all(&self) {
        self.0.lock().retain(|_, stream| stream.send(ChangedTasks::All).is_ok());
    }
}

/// Waits for a notification, and merges it with all others that are queued. If any were missed, or the channel is
/// closed, the result is [`ChangedTasks::All`].
pub(crate) async fn next(receiver: &mut broadcast::Receiver<ChangedTasks>) -> ChangedTasks {
    let mut changed = receiver.recv().await.unwrap_or(ChangedTasks::All);
    loop {
        match receiver.try_recv() {
            Ok(queued) => changed = changed.merge(queued),
            Err(TryRecvError::Lagged(_)) => changed = ChangedTasks::All,
            Err(TryRecvError::Empty | TryRecvError::Closed) => return changed,
        }
    }
}
