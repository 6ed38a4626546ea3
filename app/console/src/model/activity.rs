//! Counts the restarts, failures and secret reads of services and nodes within the last hour.
//!
//! The console has to remember these itself. The cluster keeps only the last few tasks of each slot (a replica such as
//! `web.1`), so a service that keeps failing would seem to have failed only a few times. This module also remembers
//! which alerts were delivered, and indexes the active tasks by node.

use std::collections::BTreeMap;

use wardroom_api::audit::ReceiptKind;
use wardroom_api::v1::{Node, Task, TaskState};
use wardroom_api::{ClusterView, service_of};
use wardroom_view::{Capabilities, format, members};

use crate::theme::Tone;

const MINUTE_MS: i64 = 60_000;
pub const HOUR_MS: i64 = 60 * MINUTE_MS;
const MINUTES_PER_HOUR: usize = 60;
/// How many delivered alerts are remembered for each alert receiver.
const DELIVERIES_MAX: usize = 200;

/// One count for each minute, with the current minute last. A count is `None` if nothing is known about that minute.
pub type CountsPerMinute = Vec<Option<u32>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A new task replaced an earlier task of the same replica, such as `web.1`.
    Restart,
    /// A program opened a version of a secret for the first time.
    Read,
}

impl Event {
    pub fn label(self) -> &'static str {
        match self {
            Self::Restart => "replaced",
            Self::Read => "reads",
        }
    }

    pub fn tone(self) -> Tone {
        match self {
            Self::Restart => Tone::Warning,
            Self::Read => Tone::Accent,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub service_id: String,
    pub node_id: String,
    /// The name of the task, such as `web.1`.
    pub task: String,
    pub reason: String,
    pub at_ms: i64,
}

/// The failures of one replica, such as `web.1`, that have the same reason: the newest one, and how many there were.
#[derive(Debug)]
pub struct RepeatedFailure<'a> {
    pub newest: &'a Failure,
    pub times: usize,
}

#[derive(Debug)]
struct Restart {
    service_id: String,
    node_id: String,
    /// When the new task was created.
    at_ms: i64,
}

/// The number of events in each minute of the last hour. Each array is indexed by [`Event`].
#[derive(Debug, Default)]
struct EventCounts {
    /// The counts by service id or node id, for the services and nodes that had at least one event.
    by_object: BTreeMap<String, [CountsPerMinute; 2]>,
    /// The counts to use for a service or node that is not in `by_object`: zero for each minute that we know about.
    without_events: [CountsPerMinute; 2],
}

impl EventCounts {
    /// Counts an event of a service or node, unless the event is more than an hour old.
    fn add(&mut self, object_id: &str, event: Event, at_ms: i64, now_ms: i64) {
        let counts = self.by_object.entry(object_id.to_owned()).or_insert_with(|| self.without_events.clone());
        // An event in the future, which clock differences can cause, counts for the current minute.
        let age_ms = now_ms.saturating_sub(at_ms).max(0);
        let minutes_ago = usize::try_from(age_ms / MINUTE_MS).unwrap_or(usize::MAX);
        // The last entry is the current minute. An entry is `None` while nothing is known about its minute.
        if let Some(count) = counts[event as usize].iter_mut().rev().nth(minutes_ago) {
            *count = Some(count.unwrap_or(0) + 1);
        }
    }
}

#[derive(Debug, Default)]
pub struct Activity {
    /// When this console first received data, or 0 until then. Earlier failures and restarts may be missing.
    since_ms: i64,
    /// The failures of the last hour, by the id of the failed task.
    failures: BTreeMap<String, Failure>,
    /// The restarts of the last hour, by the id of the new task.
    restarts: BTreeMap<String, Restart>,
    counts: EventCounts,
    /// The alerts that were delivered to each alert receiver, by the receiver's name and then by time.
    deliveries: BTreeMap<String, BTreeMap<i64, String>>,
    /// The ids of the active tasks on each node, by the node's id.
    active_tasks: BTreeMap<String, Vec<String>>,
}

impl Activity {
    /// Records what is new in the view, and forgets the failures and restarts that are more than an hour old.
    pub fn observe(&mut self, view: &ClusterView, now_ms: i64) {
        if self.since_ms == 0 {
            self.since_ms = now_ms;
        }
        self.failures.retain(|_, failure| is_in_last_hour(failure.at_ms, now_ms));
        self.restarts.retain(|_, restart| is_in_last_hour(restart.at_ms, now_ms));

        self.record_restarts_and_failures(view, now_ms);
        self.recount_events(view, now_ms);
        self.record_deliveries(view);
        self.index_active_tasks(view);
    }

    fn record_restarts_and_failures(&mut self, view: &ClusterView, now_ms: i64) {
        // A slot is one replica, such as `web.1`. Every task but the oldest in a slot has replaced another task, and so
        // counts as a restart.
        let mut oldest_ms_by_slot: BTreeMap<(&str, &str), i64> = BTreeMap::new();
        for task in view.tasks.values() {
            let oldest_ms = oldest_ms_by_slot.entry(slot_key(task)).or_insert(i64::MAX);
            *oldest_ms = task.created_at_ms.min(*oldest_ms);
        }

        for task in view.tasks.values() {
            let is_restart = oldest_ms_by_slot[&slot_key(task)] < task.created_at_ms;
            if is_restart && is_in_last_hour(task.created_at_ms, now_ms) {
                let restart = Restart {
                    service_id: task.service_id.clone(),
                    node_id: task.node_id.clone(),
                    at_ms: task.created_at_ms,
                };
                self.restarts.insert(task.id.clone(), restart);
            }

            let has_failed = matches!(task.state(), TaskState::Failed | TaskState::Rejected);
            if has_failed && is_in_last_hour(task.state_since_ms, now_ms) {
                self.failures.entry(task.id.clone()).or_insert_with(|| Failure {
                    service_id: task.service_id.clone(),
                    node_id: task.node_id.clone(),
                    task: task.name.clone(),
                    reason: format::task_problem(task).unwrap_or("stopped for an unknown reason").to_owned(),
                    at_ms: task.state_since_ms,
                });
            }
        }
    }

    /// Adds the alert that each receiver got last to that receiver's history. Forgets receivers that were removed.
    fn record_deliveries(&mut self, view: &ClusterView) {
        let mut previous_deliveries = std::mem::take(&mut self.deliveries);
        let Some(monitoring) = &view.monitoring else { return };
        for receiver in &monitoring.receivers {
            let mut history = previous_deliveries.remove(&receiver.name).unwrap_or_default();
            if receiver.delivered_at_ms > 0 {
                history.insert(receiver.delivered_at_ms, receiver.delivered.clone());
            }
            if history.len() > DELIVERIES_MAX {
                history.pop_first();
            }
            self.deliveries.insert(receiver.name.clone(), history);
        }
    }

    fn index_active_tasks(&mut self, view: &ClusterView) {
        self.active_tasks.clear();
        for task in view.tasks.values().filter(|task| format::is_active(task)) {
            self.active_tasks.entry(task.node_id.clone()).or_default().push(task.id.clone());
        }
    }

    /// Returns the time and text of the alerts that were delivered to a receiver, oldest first. The cluster reports
    /// only the latest one, so the history goes back to the last alert before the console was started.
    pub fn deliveries(&self, receiver: &str) -> impl Iterator<Item = (i64, &str)> {
        self.deliveries.get(receiver).into_iter().flatten().map(|(at_ms, text)| (*at_ms, text.as_str()))
    }

    pub fn active_tasks<'a>(&'a self, view: &'a ClusterView, node_id: &str) -> impl Iterator<Item = &'a Task> {
        let task_ids = self.active_tasks.get(node_id).map_or_default(Vec::as_slice);
        task_ids.iter().filter_map(|id| view.tasks.get(id))
    }

    /// Returns the times in the last hour at which this task, or another task of the same replica, failed.
    pub fn failure_times_of_replica(&self, task: &Task) -> impl Iterator<Item = i64> {
        self.failures
            .values()
            .filter(|failure| failure.task == task.name && failure.service_id == task.service_id)
            .map(|failure| failure.at_ms)
    }

    /// Counts the restarts and reads of every service and node from scratch.
    fn recount_events(&mut self, view: &ClusterView, now_ms: i64) {
        let no_restarts = zero_counts_since(self.since_ms, now_ms);
        let no_reads = if Capabilities::of(view).tracks_reads {
            // Reads are known only from audit records, so nothing is known about the time before the oldest record.
            // Its own minute may have had more.
            let oldest = view.audit.values().next();
            let oldest_record_ms = oldest.map(|record| record.at_ms + if record.sequence > 1 { MINUTE_MS } else { 0 });
            zero_counts_since(oldest_record_ms.unwrap_or(now_ms), now_ms)
        } else {
            // Docker does not report who reads a secret.
            vec![None; MINUTES_PER_HOUR]
        };
        self.counts = EventCounts { by_object: BTreeMap::new(), without_events: [no_restarts, no_reads] };

        for restart in self.restarts.values() {
            self.counts.add(&restart.service_id, Event::Restart, restart.at_ms, now_ms);
            self.counts.add(&restart.node_id, Event::Restart, restart.at_ms, now_ms);
        }
        self.count_reads(view, now_ms);
    }

    /// Counts each read in the audit records of the last hour, both for its service and for its node.
    fn count_reads(&mut self, view: &ClusterView, now_ms: i64) {
        let service_ids: BTreeMap<&str, &str> =
            view.services.values().map(|service| (format::service_name(service), service.id.as_str())).collect();
        // Two nodes can have the same hostname. Sort the nodes that are up last, so that they win in `node_ids`.
        let mut nodes: Vec<&Node> = view.nodes.values().collect();
        nodes.sort_by_key(|node| !members::is_down(node));
        let node_ids: BTreeMap<&str, &str> =
            nodes.iter().map(|node| (node.hostname.as_str(), node.id.as_str())).collect();

        let recent_records = view.audit.values().rev().take_while(|record| is_in_last_hour(record.at_ms, now_ms));
        for record in recent_records {
            let Some(receipt) = record.receipt() else { continue };
            if receipt.kind != ReceiptKind::Read {
                continue;
            }
            if let Some(service_id) = service_ids.get(service_of(receipt.task)) {
                self.counts.add(service_id, Event::Read, record.at_ms, now_ms);
            }
            if let Some(node_id) = node_ids.get(receipt.hostname) {
                self.counts.add(node_id, Event::Read, record.at_ms, now_ms);
            }
        }
    }

    /// Returns how often the event happened to a service or node in each minute of the last hour.
    pub fn counts_per_minute(&self, object_id: &str, event: Event) -> &CountsPerMinute {
        let counts = self.counts.by_object.get(object_id).unwrap_or(&self.counts.without_events);
        &counts[event as usize]
    }

    /// Returns the failures of the last hour, grouped by replica (such as `web.1`) and reason.
    pub fn grouped_failures(&self) -> Vec<RepeatedFailure<'_>> {
        let mut groups = BTreeMap::new();
        for failure in self.failures.values() {
            let key = [&failure.service_id, &failure.task, &failure.reason];
            let group = groups.entry(key).or_insert(RepeatedFailure { newest: failure, times: 0 });
            group.times += 1;
            if group.newest.at_ms < failure.at_ms {
                group.newest = failure;
            }
        }
        groups.into_values().collect()
    }
}

fn is_in_last_hour(at_ms: i64, now_ms: i64) -> bool {
    now_ms.saturating_sub(at_ms) < HOUR_MS
}

/// Returns a key for the task's slot, that is, the replica that it runs, such as `web.1`. A task that replaces another
/// one has the same key.
fn slot_key(task: &Task) -> (&str, &str) {
    (&task.service_id, &task.name)
}

/// Returns the counts for an hour without events. The minutes before `since_ms` are unknown, so they are `None`.
fn zero_counts_since(since_ms: i64, now_ms: i64) -> CountsPerMinute {
    let observed_minutes = usize::try_from(now_ms.saturating_sub(since_ms) / MINUTE_MS).unwrap_or(0);
    (0..MINUTES_PER_HOUR).rev().map(|minutes_ago| (minutes_ago <= observed_minutes).then_some(0)).collect()
}

#[cfg(test)]
mod tests {
    use wardroom_api::audit::{self, Receipt};
    use wardroom_api::v1::{AuditRecord, ServiceSpec};
    use wardroom_view::testing;

    use super::*;

    const NOW: i64 = 100 * HOUR_MS;

    /// The tasks with these numbers, which failed one after the other, each after a second.
    fn view(ids: std::ops::Range<i64>) -> ClusterView {
        let task = |number: i64| Task {
            id: number.to_string(),
            service_id: "s".into(),
            name: "api.1".into(),
            state: TaskState::Failed.into(),
            error: "exit code 1".into(),
            created_at_ms: NOW + number * 1_000,
            state_since_ms: NOW + number * 1_000,
            ..Task::default()
        };
        testing::view().with_all(ids.map(task)).build()
    }

    #[test]
    fn failures_and_restarts_are_counted_after_the_cluster_has_forgotten_them() {
        let mut activity = Activity::default();
        activity.observe(&view(0..5), NOW);
        activity.observe(&view(4..10), NOW + 10_000);
        let repeated = activity.grouped_failures();
        assert_eq!(repeated.len(), 1);
        assert_eq!(repeated[0].times, 10);
        assert_eq!(repeated[0].newest.at_ms, NOW + 9_000);
        activity.observe(&view(9..10), NOW + MINUTE_MS);
        assert_eq!(
            activity.counts_per_minute("s", Event::Restart)[57..],
            [None, Some(0), Some(9)],
            "the first task replaced none"
        );
        activity.observe(&ClusterView::default(), NOW + HOUR_MS + 10_000);
        assert!(activity.grouped_failures().is_empty());
        assert_eq!(activity.counts_per_minute("s", Event::Restart), &[Some(0); 60]);
    }

    #[test]
    fn reads_are_counted_for_the_service_and_the_worker() {
        let spec = ServiceSpec { name: "web.shop".into(), ..ServiceSpec::default() };
        let service = testing::service("s", spec);
        let node = testing::node("n", "worker-1");
        let receipt = Receipt {
            kind: ReceiptKind::Read,
            has_failed: false,
            secret: "db",
            version: 2,
            hostname: "worker-1",
            task: "web.shop.1",
            note: "",
        };
        let read = |(sequence, ago): (u64, i64)| {
            (sequence, AuditRecord { sequence, at_ms: NOW - ago * MINUTE_MS, ..audit::Event::Receipt(receipt).into() })
        };
        let view = ClusterView {
            services: [("s".to_owned(), service)].into(),
            nodes: [("n".to_owned(), node)].into(),
            audit: [(1, 90), (2, 1), (3, 1), (4, 0)].map(read).into(),
            ..ClusterView::default()
        };
        let mut activity = Activity::default();
        activity.observe(&view, NOW);
        for id in ["s", "n"] {
            assert_eq!(activity.counts_per_minute(id, Event::Read)[57..], [Some(0), Some(2), Some(1)], "{id}");
        }
    }
}
