//! Applies the manager's assignments: keeps the values, and starts, changes and ends tasks.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::assignments::{AssignedTask, Assignments, Gap, Update};
use crate::ids::{TaskId, VersionId};
use crate::task::{EarlierTasks, Leftovers, RecordError, Shared, Task};
use crate::values::{Leases, Value};

pub(crate) struct Worker {
    pub(crate) assignments: Assignments,
    tasks: BTreeMap<TaskId, Task>,
    /// Tasks that are no longer assigned, but have not finished erasing their files.
    ending: BTreeMap<TaskId, Task>,
    /// The reason for each task of the previous run that had a record, but was not adopted.
    unadopted: BTreeMap<TaskId, RecordError>,
    shared: Shared,
    /// Tells the session and the expiry timer about the leases of the current values.
    pub(crate) leases: watch::Sender<Leases>,
    is_closed: bool,
}

impl Worker {
    /// Adopts the tasks that an earlier run has left. The leader's first message keeps, changes or ends each of them.
    pub(crate) fn new(shared: Shared, leftovers: Leftovers) -> Self {
        Self {
            assignments: Assignments::default(),
            tasks: leftovers.adoptable.into_iter().map(|task| Task::adopt(task, shared.clone())).collect(),
            ending: BTreeMap::new(),
            unadopted: leftovers.refused,
            shared,
            leases: watch::Sender::default(),
            is_closed: false,
        }
    }

    /// Applies one message. After an error nothing has changed, and the stream must be opened again.
    ///
    /// New values are stored before the tasks get their orders, and old values are dropped afterwards. So a task that
    /// misses a value always finds a newer order.
    pub(crate) fn apply(&mut self, mut update: Update) -> Result<(), Gap> {
        if self.is_closed {
            return Ok(());
        }
        let changed_tasks = self.assignments.apply(&mut update)?;
        self.shared.values.renew_leases(Instant::now());
        let versions_with_new_lease = self.store_values(update.values);

        // New tasks come last, so that they find their predecessors already told to stop.
        let (existing_tasks, new_tasks): (Vec<_>, Vec<_>) =
            changed_tasks.into_iter().partition(|task| self.tasks.contains_key(&task.id));
        self.end_unassigned_tasks();
        for assignment in existing_tasks.into_iter().chain(new_tasks) {
            let was_started = update.started.contains(&assignment.id);
            self.start_or_update(assignment, was_started);
        }

        self.shared.values.retain(|version| self.assignments.values.contains_key(version));
        // These tasks need a new order even if the message has not changed their assignment.
        self.update_tasks_with(&versions_with_new_lease);

        for task in &update.forgotten {
            self.shared.logs.forget(task);
        }
        self.ending.retain(|_, task| !task.is_finished());
        self.publish_leases();
        Ok(())
    }

    /// Stores the values of a message. Returns the versions that are back after their lease had expired, or that have
    /// gained or lost a lease.
    fn store_values(&self, changes: BTreeMap<VersionId, Option<Value>>) -> Vec<VersionId> {
        let mut versions_with_new_lease = Vec::new();
        for (version, value) in changes {
            let Some(value) = value else { continue };
            let has_lease_changed = self.shared.values.insert(version.clone(), value);
            if has_lease_changed {
                versions_with_new_lease.push(version);
            }
        }
        versions_with_new_lease
    }

    fn end_unassigned_tasks(&mut self) {
        let unassigned = self.tasks.keys().filter(|id| !self.assignments.tasks.contains_key(id));
        for id in unassigned.cloned().collect::<Vec<_>>() {
            self.end_task(id);
        }
    }

    fn end_task(&mut self, id: TaskId) {
        if let Some(mut task) = self.tasks.remove(&id) {
            task.send_order(None);
            self.ending.insert(id, task);
        }
    }

    /// Sends a new order to each task that has a file with one of the `versions`.
    fn update_tasks_with(&mut self, versions: &[VersionId]) {
        for assignment in self.assignments.tasks_with(versions).cloned().collect::<Vec<_>>() {
            let was_started = false;
            self.start_or_update(assignment, was_started);
        }
    }

    /// Sends the assignment to its task, without the files whose leases have expired. Creates the task if it is new.
    fn start_or_update(&mut self, mut assignment: AssignedTask, was_started: bool) {
        assignment.expired = assignment.files.extract_if(.., |file| self.has_expired(&file.version_id)).collect();
        match self.tasks.get_mut(&assignment.id) {
            Some(task) => task.send_order(Some(assignment)),
            None => self.spawn_task(assignment, was_started),
        }
    }

    fn has_expired(&self, version: &VersionId) -> bool {
        self.assignments.values.contains_key(version) && self.shared.values.has_expired(version)
    }

    /// Creates a task. If the managers say that it `was_started` here, but this run of the worker has never had it, the
    /// task ended with an earlier run. It is then reported as ended, and not started again.
    fn spawn_task(&mut self, assignment: AssignedTask, was_started: bool) {
        let id = assignment.id.clone();
        let instance = self.ending.remove(&id);
        let end_reason = if was_started && instance.is_none() { Some(self.take_restart_reason(&id)) } else { None };
        let other_tasks = self.tasks.iter().chain(&self.ending);
        let predecessors = other_tasks.filter_map(|(id, task)| task.as_predecessor(id, &assignment)).collect();

        let earlier = EarlierTasks { instance, end_reason, predecessors };
        self.tasks.insert(id, Task::spawn(assignment, earlier, self.shared.clone()));
    }

    /// Explains why a task did not survive the restart of the worker.
    fn take_restart_reason(&mut self, id: &TaskId) -> String {
        match self.unadopted.remove(id) {
            Some(reason) => format!("the worker was restarted, and {reason}"),
            None => "the worker was restarted".to_owned(),
        }
    }

    /// Erases the values whose leases have expired. Returns when the next lease expires without further contact.
    fn erase_expired(&mut self) -> Option<Instant> {
        let expired = self.shared.values.expired();
        if !expired.is_empty() {
            tracing::warn!(
                versions = expired.len(),
                "no manager could be reached before the leases expired; these secrets are erased until a manager \
                 responds"
            );
            // Send the orders first, so that a task that misses a value also finds the order to run without it.
            self.update_tasks_with(&expired);
            for version in &expired {
                self.shared.values.expire(version);
            }
            self.publish_leases();
        }
        self.shared.values.next_expiry()
    }

    fn publish_leases(&self) {
        let leases = self.shared.values.leases();
        self.leases.send_if_modified(|published| {
            let has_changed = *published != leases;
            *published = leases;
            has_changed
        });
    }

    pub(crate) fn longest_stop_grace(&self) -> Duration {
        let graces = self.tasks.values().chain(self.ending.values()).filter_map(|task| task.stop_grace);
        graces.max().unwrap_or_default()
    }

    /// Ends every task and ignores all further messages. Returns futures that complete when the tasks have ended; await
    /// them without this worker's lock. A second call returns the tasks that are still ending.
    pub(crate) fn close(&mut self) -> Vec<impl Future<Output = ()> + use<>> {
        self.is_closed = true;
        self.shared.values.clear();
        for id in self.tasks.keys().cloned().collect::<Vec<_>>() {
            self.end_task(id);
        }
        self.ending.values().map(Task::finished).collect()
    }
}

/// Erases the values of `worker` whenever their leases expire. Contact with the leader does not reset the timer.
/// Instead, the leases are checked when the timer fires, and the timer is set again.
pub(crate) async fn erase_expired_values(worker: &Mutex<Worker>) -> Infallible {
    let mut leases = worker.lock().leases.subscribe();
    loop {
        leases.borrow_and_update();
        let next_expiry = worker.lock().erase_expired();
        tokio::select! {
            biased;
            () = sleep_until(next_expiry.unwrap_or_else(Instant::now)), if next_expiry.is_some() => {}
            change = leases.changed() => change.expect("the worker is borrowed, and it keeps the sender"),
        }
    }
}
