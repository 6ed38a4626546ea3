//! Counts what happened to services and nodes within the last hour. The cluster keeps only the last tasks of each slot,
//! so a service that fails again and again would seem to have failed only a few times. For the same
//! reason it remembers the deliveries of alerts. It also finds the tasks of each node, which the view has no index for.

use std::collections::BTreeMap;

use wardroom_api::audit::ReceiptKind;
use wardroom_api::v1::{Node, Task, TaskState};
use wardroom_api::{ClusterView, service_of};
use wardroom_view::{Capabilities, format, members};

use crate::theme::Tone;

const MINUTE_MS: i64 = 60_000;
pub const HOUR_MS: i64 = 60 * MINUTE_MS;
/// The most deliveries that are kept for one receiver.
const DELIVERIES_MAX: usize = 200;

/// The counts of successive minutes, the current one last. `None` if nothing is known about that time.
pub type Minutes = Vec<Option<u32>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A task took the place of an earlier one.
    Restart,
    /// A program opened a version of a secret for the first time.
    Read,
}

impl Event {
    pub fn label(self) -> &'static str {
        match self {
            Self::Restart => "restarts",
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
    /// `web.1`
    pub task: String,
    pub why: String,
    pub at_ms: i64,
}

/// Equal failures of the same task.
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

#[derive(Debug, Default)]
pub struct Activity {
    /// When this console saw the first data. Earlier failures and restarts may be missing. 0: no data yet.
    since_ms: i64,
    /// By the id of the task.
    failures: BTreeMap<String, Failure>,
    /// By the id of the new task.
    restarts: BTreeMap<String, Restart>,
    /// By the id of a service or node: its restarts and its reads.
    counts: BTreeMap<String, [Minutes; 2]>,
    /// The counts of an object to which nothing happened.
    quiet: [Minutes; 2],
    /// By the name of a receiver: the messages that it has accepted, by their time.
    deliveries: BTreeMap<String, BTreeMap<i64, String>>,
    /// By the id of a node: the ids of its active tasks.
    active_tasks: BTreeMap<String, Vec<String>>,
}

impl Activity {
    pub fn observe(&mut self, view: &ClusterView, now_ms: i64) {
        if self.since_ms == 0 {
            self.since_ms = now_ms;
        }
        let is_recent = |at_ms: i64| now_ms.saturating_sub(at_ms) < HOUR_MS;
        self.failures.retain(|_, failure| is_recent(failure.at_ms));
        self.restarts.retain(|_, restart| is_recent(restart.at_ms));
        let mut first: BTreeMap<(&str, &str), i64> = BTreeMap::new();
        for task in view.tasks.values() {
            let known = first.entry(slot(task)).or_insert(i64::MAX);
            *known = task.created_at_ms.min(*known);
        }
        for task in view.tasks.values() {
            if is_recent(task.created_at_ms) && first[&slot(task)] < task.created_at_ms {
                let restart = Restart {
                    service_id: task.service_id.clone(),
                    node_id: task.node_id.clone(),
                    at_ms: task.created_at_ms,
                };
                self.restarts.insert(task.id.clone(), restart);
            }
            let has_failed = matches!(task.state(), TaskState::Failed | TaskState::Rejected);
            if has_failed && is_recent(task.state_since_ms) {
                self.failures.entry(task.id.clone()).or_insert_with(|| Failure {
                    service_id: task.service_id.clone(),
                    node_id: task.node_id.clone(),
                    task: task.name.clone(),
                    why: format::task_problem(task).unwrap_or("stopped for an unknown reason").to_owned(),
                    at_ms: task.state_since_ms,
                });
            }
        }
        self.count(view, now_ms);
        self.note_deliveries(view);
        self.index_tasks(view);
    }

    fn note_deliveries(&mut self, view: &ClusterView) {
        let mut known = std::mem::take(&mut self.deliveries);
        for receiver in view.monitoring.iter().flat_map(|monitoring| &monitoring.receivers) {
            let mut times = known.remove(&receiver.name).unwrap_or_default();
            if receiver.delivered_at_ms > 0 {
                times.insert(receiver.delivered_at_ms, receiver.delivered.clone());
            }
            if times.len() > DELIVERIES_MAX {
                times.pop_first();
            }
            self.deliveries.insert(receiver.name.clone(), times);
        }
    }

    fn index_tasks(&mut self, view: &ClusterView) {
        self.active_tasks.clear();
        for task in view.tasks.values().filter(|task| format::is_active(task)) {
            self.active_tasks.entry(task.node_id.clone()).or_default().push(task.id.clone());
        }
    }

    /// The last delivery to a receiver before the console was started, and all since then. Oldest first.
    pub fn deliveries(&self, receiver: &str) -> impl Iterator<Item = (i64, &str)> {
        self.deliveries.get(receiver).into_iter().flatten().map(|(at_ms, text)| (*at_ms, text.as_str()))
    }

    pub fn active_tasks<'a>(&'a self, view: &'a ClusterView, node_id: &str) -> impl Iterator<Item = &'a Task> {
        self.active_tasks.get(node_id).into_iter().flatten().filter_map(|id| view.tasks.get(id))
    }

    /// When this task or an earlier one of its slot has failed.
    pub fn failures_in_slot(&self, task: &Task) -> impl Iterator<Item = i64> {
        let in_slot = self.failures.values().filter(|it| it.task == task.name && it.service_id == task.service_id);
        in_slot.map(|failure| failure.at_ms)
    }

    fn count(&mut self, view: &ClusterView, now_ms: i64) {
        let oldest_ms = view.audit.values().next().map_or(now_ms, |record| record.at_ms);
        self.quiet = [self.since_ms, oldest_ms].map(|since_ms| {
            let known = usize::try_from(now_ms.saturating_sub(since_ms) / MINUTE_MS).unwrap_or(0);
            (0..60).rev().map(|ago| (ago <= known).then_some(0)).collect()
        });
        if !Capabilities::of(view).tracks_reads {
            // Docker does not say who reads a secret.
            self.quiet[Event::Read as usize] = vec![None; 60];
        }
        self.counts.clear();
        let mut add = |event: Event, id: &str, at_ms: i64| {
            let counts = self.counts.entry(id.to_owned()).or_insert_with(|| self.quiet.clone());
            count(&mut counts[event as usize], now_ms, at_ms);
        };
        for restart in self.restarts.values() {
            add(Event::Restart, &restart.service_id, restart.at_ms);
            add(Event::Restart, &restart.node_id, restart.at_ms);
        }
        let services = view.services.values().map(|service| (format::service_name(service), service.id.as_str()));
        let services: BTreeMap<&str, &str> = services.collect();
        // A node that is up replaces a dead one of the same name.
        let mut nodes: Vec<&Node> = view.nodes.values().collect();
        nodes.sort_by_key(|node| !members::is_down(node));
        let nodes: BTreeMap<&str, &str> = nodes.iter().map(|it| (it.hostname.as_str(), it.id.as_str())).collect();
        let recent = view.audit.values().rev().take_while(|record| now_ms.saturating_sub(record.at_ms) < HOUR_MS);
        for record in recent {
            let Some(read) = record.receipt().filter(|receipt| receipt.kind == ReceiptKind::Read) else { continue };
            for id in services.get(service_of(read.task)).into_iter().chain(nodes.get(read.hostname)) {
                add(Event::Read, id, record.at_ms);
            }
        }
    }

    /// What happened to a service or node in each minute of the last hour.
    pub fn of(&self, id: &str, event: Event) -> &Minutes {
        &self.counts.get(id).unwrap_or(&self.quiet)[event as usize]
    }

    /// The failures, with equal ones of the same task as one.
    pub fn repeated(&self) -> Vec<RepeatedFailure<'_>> {
        let mut found = BTreeMap::new();
        for failure in self.failures.values() {
            let key = [&failure.service_id, &failure.task, &failure.why];
            let known = found.entry(key).or_insert(RepeatedFailure { newest: failure, times: 0 });
            known.times += 1;
            if known.newest.at_ms < failure.at_ms {
                known.newest = failure;
            }
        }
        found.into_values().collect()
    }
}

/// The service of a task, and its name, which the next task of the slot gets too.
fn slot(task: &Task) -> (&str, &str) {
    (&task.service_id, &task.name)
}

/// Adds an event to its minute.
fn count(minutes: &mut [Option<u32>], now_ms: i64, at_ms: i64) {
    let ago = usize::try_from(now_ms.saturating_sub(at_ms).max(0) / MINUTE_MS).unwrap_or(usize::MAX);
    if let Some(count) = minutes.iter_mut().rev().nth(ago) {
        *count = Some(count.unwrap_or(0) + 1);
    }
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
        let repeated = activity.repeated();
        assert_eq!(repeated.len(), 1);
        assert_eq!(repeated[0].times, 10);
        assert_eq!(repeated[0].newest.at_ms, NOW + 9_000);
        activity.observe(&view(9..10), NOW + MINUTE_MS);
        assert_eq!(activity.of("s", Event::Restart)[57..], [None, Some(0), Some(9)], "the first task replaced none");
        activity.observe(&ClusterView::default(), NOW + HOUR_MS + 10_000);
        assert!(activity.repeated().is_empty());
        assert_eq!(activity.of("s", Event::Restart), &[Some(0); 60]);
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
            assert_eq!(activity.of(id, Event::Read)[57..], [Some(0), Some(2), Some(1)], "{id}");
        }
    }
}
