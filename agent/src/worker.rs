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
    /// The tasks that the worker's previous run saved for adoption but that could not be adopted, each with the reason.
    unadopted: BTreeMap<TaskId, RecordError>,
    shared: Shared,
    /// Tells the session and the expiry timer about the leases of the current values.
    pub(crate) leases: watch::Sender<Leases>,
    is_closed: bool,
}

impl Worker {
    /// Creates a worker, and adopts (takes over) the tasks that its previous run has left running. The leader's first
    /// message then decides whether each of them stays, changes or ends.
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

    /// Applies one message with assignments from the leader. After an error nothing has changed, and the caller must
    /// reopen the stream of assignments.
    ///
    /// New values are stored before the tasks get their new assignments, and old values are dropped afterwards. So if a
    /// task cannot find a value, a newer assignment without that value is already waiting for it.
    pub(crate) fn apply(&mut self, mut update: Update) -> Result<(), Gap> {
        if self.is_closed {
            return Ok(());
        }
        let changed_tasks = self.assignments.apply(&mut update)?;
        self.shared.values.renew_leases(Instant::now());
        let versions_with_new_lease = self.store_values(update.values);

        // Start new tasks last. A new task waits only for those older tasks that have already been told to stop.
        let (existing_tasks, new_tasks): (Vec<_>, Vec<_>) =
            changed_tasks.into_iter().partition(|task| self.tasks.contains_key(&task.id));
        self.end_unassigned_tasks();
        for assignment in existing_tasks.into_iter().chain(new_tasks) {
            let was_started = update.started.contains(&assignment.id);
            self.start_or_update(assignment, was_started);
        }

        self.shared.values.retain(|version| self.assignments.values.contains_key(version));
        // Tasks whose values have come back, or have gained or lost a lease, must hear of it even if their assignment
        // is unchanged.
        self.resend_assignments_using(&versions_with_new_lease);

        for task in &update.forgotten_logs {
            self.shared.logs.forget(task);
        }
        self.ending.retain(|_, task| !task.is_finished());
        self.publish_leases();
        Ok(())
    }

    /// Stores the secret values that the leader has sent. Returns the versions that were received again after their
    /// lease (time limit) had expired, or that have gained or lost a lease.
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

    /// Sends the current assignment again to each task that uses one of the secret `versions`.
    fn resend_assignments_using(&mut self, versions: &[VersionId]) {
        for assignment in self.assignments.tasks_with(versions).cloned().collect::<Vec<_>>() {
            // The task exists already, and this flag matters only for a new one.
            self.start_or_update(assignment, false);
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

    /// Whether `version` is still assigned, but its lease has expired. A version that the managers have removed does
    /// not count, although `shared.values` lists it until [`Self::apply`] has updated the tasks.
    fn has_expired(&self, version: &VersionId) -> bool {
        self.assignments.values.contains_key(version) && self.shared.values.has_expired(version)
    }

    /// Creates and starts a task for a new assignment.
    ///
    /// `was_started` means that, according to the managers, this worker has started the task before. If we do not know
    /// the task, it must have ended with an earlier run of the worker. It is then only reported as ended.
    fn spawn_task(&mut self, assignment: AssignedTask, was_started: bool) {
        let id = assignment.id.clone();
        // The task may have been unassigned a moment ago, and its earlier instance may still be erasing its files.
        let previous_instance = self.ending.remove(&id);
        let ended_with_earlier_run = was_started && previous_instance.is_none();
        let end_reason = ended_with_earlier_run.then(|| self.take_restart_reason(&id));
        let other_tasks = self.tasks.iter().chain(&self.ending);
        let predecessors = other_tasks.filter_map(|(id, task)| task.as_predecessor(id, &assignment)).collect();

        let earlier = EarlierTasks { previous_instance, end_reason, predecessors };
        self.tasks.insert(id, Task::spawn(assignment, earlier, self.shared.clone()));
    }

    /// Explains why a task did not survive the restart of the worker.
    fn take_restart_reason(&mut self, id: &TaskId) -> String {
        match self.unadopted.remove(id) {
            Some(reason) => format!("the worker was restarted, and {reason}"),
            None => "the worker was restarted".to_owned(),
        }
    }

    /// Erases the secret values whose leases have expired, and tells their tasks to erase the files. Returns the time
    /// at which the next lease will expire if the leader stays out of reach.
    fn erase_expired(&mut self) -> Option<Instant> {
        let expired = self.shared.values.expired();
        if !expired.is_empty() {
            tracing::warn!(
                versions = expired.len(),
                "no manager could be reached before the leases expired; these secrets are erased until a manager \
                 responds"
            );
            // Tell the tasks before dropping the values. A task that then fails to find a value already has a new
            // assignment without it.
            self.resend_assignments_using(&expired);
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

    /// Tells all tasks to end, drops all secret values, and ignores any further assignments.
    ///
    /// Returns a future for each task that completes when the task has ended. Release the worker's lock before awaiting
    /// them. A second call returns futures for the tasks that are still ending.
    pub(crate) fn close(&mut self) -> Vec<impl Future<Output = ()> + use<>> {
        self.is_closed = true;
        self.shared.values.clear();
        for id in self.tasks.keys().cloned().collect::<Vec<_>>() {
            self.end_task(id);
        }
        self.ending.values().map(Task::finished).collect()
    }
}

/// Runs forever, and erases the worker's secret values when their leases expire.
///
/// Contact with the leader extends the leases, but does not touch this timer. The timer then simply fires early, finds
/// that nothing has expired, and is set again.
pub(crate) async fn erase_expired_values(worker: &Mutex<Worker>) -> Infallible {
    let mut leases = worker.lock().leases.subscribe();
    loop {
        leases.mark_unchanged();
        let next_expiry = worker.lock().erase_expired();
        tokio::select! {
            biased;
            () = sleep_until(next_expiry.unwrap_or_else(Instant::now)), if next_expiry.is_some() => {}
            change = leases.changed() => change.expect("the worker is borrowed, and it keeps the sender"),
        }
    }
}
