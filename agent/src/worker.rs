//! Applies the manager's assignments: keeps the values, and starts, changes and ends tasks.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::assignments::{AssignedTask, Assignments, Gap, Update};
use crate::ids::{TaskId, VersionId};
use crate::task::{EarlierTasks, Leftovers, RecordError, Shared, Task};
use crate::values::Leases;

pub(crate) struct Worker {
    pub(crate) assignments: Assignments,
    tasks: BTreeMap<TaskId, Task>,
    /// Tasks that are no longer assigned, but have not finished erasing their files.
    ending: BTreeMap<TaskId, Task>,
    /// Why tasks of the earlier run were not adopted, although they had a record.
    refused: BTreeMap<TaskId, RecordError>,
    shared: Shared,
    pub(crate) leases: watch::Sender<Leases>,
    closed: bool,
}

impl Worker {
    /// Adopts what an earlier run has left. The leader's first message keeps, changes or ends each of those tasks.
    pub(crate) fn new(shared: Shared, leftovers: Leftovers) -> Self {
        Self {
            assignments: Assignments::default(),
            tasks: leftovers.adoptable.into_iter().map(|task| Task::adopt(task, shared.clone())).collect(),
            ending: BTreeMap::new(),
            refused: leftovers.refused,
            shared,
            leases: watch::Sender::default(),
            closed: false,
        }
    }

    /// Applies one message. After an error nothing has changed, and the stream must be opened again.
    pub(crate) fn apply(&mut self, mut incoming: Update) -> Result<(), Gap> {
        if self.closed {
            return Ok(());
        }
        let changed = self.assignments.apply(&mut incoming)?;
        let values = Arc::clone(&self.shared.values);
        values.renew_leases(Instant::now());
        let received = incoming.values.into_iter().filter_map(|(version, value)| Some((version, value?)));
        let renewed: Vec<VersionId> =
            received.filter_map(|(version, value)| values.insert(version.clone(), value).then_some(version)).collect();
        // A new task must find the tasks that the same message ends, so it comes last.
        let (known, new): (Vec<_>, Vec<_>) = changed.into_iter().partition(|task| self.tasks.contains_key(&task.id));
        let unassigned = self.tasks.keys().filter(|id| !self.assignments.tasks.contains_key(id)).cloned();
        for id in unassigned.collect::<Vec<_>>() {
            self.end(id);
        }
        for wanted in known.into_iter().chain(new) {
            let was_started = incoming.started.contains(&wanted.id);
            self.start_or_update(wanted, was_started);
        }
        values.retain(|version| self.assignments.values.contains_key(version));
        // These tasks may be unchanged in the message, but their expired values are back, or their leases differ.
        self.update_tasks_with(&renewed);
        for task in &incoming.forgotten {
            self.shared.logs.forget(task);
        }
        self.ending.retain(|_, task| !task.is_finished());
        self.publish_leases();
        Ok(())
    }

    fn end(&mut self, id: TaskId) {
        if let Some(mut task) = self.tasks.remove(&id) {
            task.send_order(None);
            self.ending.insert(id, task);
        }
    }

    fn update_tasks_with(&mut self, versions: &[VersionId]) {
        for wanted in self.assignments.tasks_with(versions).cloned().collect::<Vec<_>>() {
            self.start_or_update(wanted, false);
        }
    }

    /// Starts a task or changes a running one. If the task `was_started` and is unknown here, it ended with an earlier
    /// run of this worker: it is reported as ended and not started again.
    fn start_or_update(&mut self, mut wanted: AssignedTask, was_started: bool) {
        let is_assigned = |version: &_| self.assignments.values.contains_key(version);
        let has_expired = |version: &_| is_assigned(version) && self.shared.values.has_expired(version);
        wanted.expired = wanted.files.extract_if(.., |file| has_expired(&file.version_id)).collect();
        if let Some(task) = self.tasks.get_mut(&wanted.id) {
            task.send_order(Some(wanted));
        } else {
            let id = wanted.id.clone();
            let instance = self.ending.remove(&id);
            let ended = (was_started && instance.is_none()).then(|| match self.refused.remove(&id) {
                Some(reason) => format!("the worker was restarted, and {reason}"),
                None => "the worker was restarted".to_owned(),
            });
            let others = self.tasks.iter().chain(&self.ending);
            let predecessors = others.filter_map(|(id, task)| task.as_predecessor(id, &wanted)).collect();
            self.tasks
                .insert(id, Task::spawn(wanted, EarlierTasks { instance, ended, predecessors }, self.shared.clone()));
        }
    }

    /// Erases the values whose leases have expired. Returns when the next lease expires without further contact.
    fn erase_expired(&mut self) -> Option<Instant> {
        let values = Arc::clone(&self.shared.values);
        let expired = values.expired();
        if !expired.is_empty() {
            tracing::warn!(
                versions = expired.len(),
                "no manager could be reached before the leases expired; these secrets are erased until a manager \
                 responds"
            );
            // Change the tasks first, so that a task that finds a value missing also finds that it must run without it.
            self.update_tasks_with(&expired);
            for version in &expired {
                values.expire(version);
            }
            self.publish_leases();
        }
        values.next_expiry()
    }

    fn publish_leases(&self) {
        let leases = self.shared.values.leases();
        self.leases.send_if_modified(|published| std::mem::replace(published, leases) != leases);
    }

    pub(crate) fn longest_grace(&self) -> Duration {
        let graces = self.tasks.values().chain(self.ending.values()).filter_map(|task| task.grace);
        graces.max().unwrap_or_default()
    }

    /// Ends every task and ignores all further messages. Returns futures that complete when the tasks have ended; await
    /// them without this worker's lock. A second call returns the tasks that are still ending.
    pub(crate) fn close(&mut self) -> Vec<impl Future<Output = ()> + use<>> {
        self.closed = true;
        self.shared.values.clear();
        for id in self.tasks.keys().cloned().collect::<Vec<_>>() {
            self.end(id);
        }
        self.ending.values().map(Task::finished).collect()
    }
}

/// Erases the values of `worker` whose leases expire. Contact with the leader postpones the expiry, which is checked
/// only when the timer ends.
pub(crate) async fn erase_expired_values(worker: &Mutex<Worker>) -> Infallible {
    let mut leases = worker.lock().leases.subscribe();
    loop {
        leases.borrow_and_update();
        let due = worker.lock().erase_expired();
        tokio::select! {
            biased;
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            changed = leases.changed() => changed.expect("the worker is borrowed, and it keeps the sender"),
        }
    }
}
