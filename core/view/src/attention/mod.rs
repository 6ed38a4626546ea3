//! Lists the findings of a cluster, worst first: for `status`, the console, the metrics and the leader's alerts.
//!
//! Each subject has a file with a function that adds its entries. To report another fact, give it a row in `check`,
//! and add it to that function. If many objects can have it at once, it also needs a `Matter` in `summary`.

pub mod certificates;
mod check;
mod copies;
mod credentials;
mod docker_swarm;
mod earlier_values;
mod ends;
mod entry;
mod machines;
mod managers;
mod monitoring;
mod nodes;
mod practice;
mod rotations;
mod secrets;
mod services;
mod summary;
mod synced_swarms;
mod upgrade;

use wardroom_api::ClusterView;
pub use wardroom_api::Severity;
use wardroom_api::v1::Kind;

pub use self::check::{Check, FindingName};
pub use self::entry::Attention;
use self::entry::Findings;
pub use self::managers::SLOW_WRITE_MS;
pub use self::monitoring::mute_of;
pub use self::summary::summed;
pub use crate::about::About;
use crate::states::States;

/// The objects that the findings need, besides the managers' statuses. A summary of the secrets is enough.
pub const KINDS: [Kind; 9] = [
    Kind::Cluster,
    Kind::Node,
    Kind::Secret,
    Kind::Service,
    Kind::Task,
    Kind::Rotation,
    Kind::FileRecord,
    Kind::Operator,
    Kind::Monitoring,
];

/// Everything that needs attention, worst first.
pub fn attention(view: &ClusterView, now_ms: i64) -> Vec<Attention> {
    attention_with(view, &States::of(view, now_ms), now_ms)
}

/// The same for a client that has kept the states of the secrets.
pub fn attention_with(view: &ClusterView, states: &States, now_ms: i64) -> Vec<Attention> {
    let mut found = findings(view, states, now_ms);
    found.retain(|entry| is_shown(view, entry));
    found
}

/// The findings about where services run. They need only the cluster, its nodes, services and tasks.
pub fn placement_findings(view: &ClusterView) -> Vec<Attention> {
    let mut findings = Findings::default();
    services::placement::add_findings(view, &mut findings);
    findings.worst_first()
}

/// Whether a finding asks for attention: it is not muted, and no advice to a demo or a local cluster.
pub fn is_shown(view: &ClusterView, entry: &Attention) -> bool {
    let is_embedded = || view.managers.values().any(|status| status.is_embedded);
    entry.mute.is_none() && !(entry.severity == Severity::Advice && is_embedded())
}

/// A line of the checklist.
#[derive(Clone, Debug)]
pub enum Checked {
    Met(Check),
    Found(Box<Attention>),
}

impl Checked {
    pub fn finding(&self) -> Option<&Attention> {
        if let Self::Found(finding) = self { Some(finding) } else { None }
    }
}

/// All findings, then the checks that have none.
pub fn checklist(view: &ClusterView, findings: Vec<Attention>) -> Vec<Checked> {
    let is_met = |check: &Check| check.applies_to(view) && findings.iter().all(|entry| entry.check != *check);
    let met: Vec<Checked> = Check::ALL.iter().copied().filter(is_met).map(Checked::Met).collect();
    findings.into_iter().map(|entry| Checked::Found(Box::new(entry))).chain(met).collect()
}

/// All findings, also those that ask for no attention.
pub fn findings(view: &ClusterView, states: &States, now_ms: i64) -> Vec<Attention> {
    let mut findings = Findings::default();
    managers::add_findings(view, &mut findings);
    nodes::add_findings(view, now_ms, &mut findings);
    machines::add_findings(view, &mut findings);
    rotations::about_paused(view, &mut findings);
    services::add_findings(view, now_ms, &mut findings);
    services::placement::add_findings(view, &mut findings);
    secrets::add_findings(view, states, now_ms, &mut findings);
    credentials::add_findings(view, states, now_ms, &mut findings);
    ends::about_renewals(view, &mut findings);
    docker_swarm::add_findings(view, &mut findings);
    synced_swarms::add_findings(view, now_ms, &mut findings);
    copies::add_findings(view, &mut findings);
    rotations::about_old_cluster(view, &mut findings);
    upgrade::add_findings(view, &mut findings);
    certificates::add_findings(view, now_ms, &mut findings);
    ends::add_findings(view, states, now_ms, &mut findings);
    if let Some(monitoring) = &view.monitoring {
        monitoring::add_findings(view, monitoring, now_ms, &mut findings);
        practice::add_findings(view, monitoring, now_ms, &mut findings);
    }
    let mut found = findings.worst_first();
    if let Some(monitoring) = &view.monitoring {
        monitoring::add_records(monitoring, now_ms, &mut found);
    }
    found
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{FileRecord, LogStatus, ManagerStatus, Node, NodeState, Role, ServiceSpec, Task};

    use super::*;
    use crate::testing;

    #[test]
    fn a_killed_job_is_no_failure_of_the_cluster() {
        let failures = |runner| {
            let node = Node { id: "r".into(), runner, state: NodeState::Down.into(), ..Node::default() };
            let spec = ServiceSpec { one_off: true, ..testing::spec("run-r", 1) };
            let service = testing::service("s", spec);
            let task = |id: &str, node: &str| {
                let task = Task { slot: 1, ..testing::task(id, "s", node) };
                (id.to_owned(), Task { created_at_ms: i64::from(node.is_empty()), ..task })
            };
            let secret = testing::secret("db", "db");
            let file_record = FileRecord {
                secret_id: "db".into(),
                node_id: "r".into(),
                erasure_pending: true,
                ..FileRecord::default()
            };
            let view = ClusterView {
                nodes: [("r".to_owned(), node)].into(),
                services: [("s".to_owned(), service)].into(),
                tasks: [task("old", "r"), task("new", "")].into(),
                secrets: [("db".to_owned(), secret)].into(),
                file_records: [(file_record.id(), file_record)].into(),
                ..ClusterView::default()
            };
            let found = attention(&view, 60_000).into_iter().filter(|entry| entry.severity == Severity::Failure);
            found.map(|entry| entry.name).collect::<Vec<_>>()
        };
        assert_eq!(failures(true), [""; 0]);
        assert_eq!(failures(false), ["node-down/", "service/run-r"]);
    }

    #[test]
    fn a_slow_disk_is_reported_with_the_time_of_a_write() {
        let about_disks = |fsync_p50_us| {
            let node = Node { role: Role::Manager.into(), ..testing::node("a", "mgr-1") };
            let log = Some(LogStatus { fsync_p50_us, ..LogStatus::default() });
            let status = ManagerStatus { node_id: "a".into(), role: "leader".into(), log, ..ManagerStatus::default() };
            let view = ClusterView {
                nodes: [("a".to_owned(), node)].into(),
                managers: [("a".to_owned(), status)].into(),
                ..ClusterView::default()
            };
            let found = attention(&view, 0).into_iter().filter(|entry| entry.name.starts_with("slow-disk"));
            found.map(|entry| entry.text()).collect::<Vec<_>>()
        };
        assert_eq!(about_disks(49_000), Vec::<String>::new());
        let slow = about_disks(100_900);
        assert!(slow[0].starts_with("the disk of manager mgr-1 is slow: a write takes 100 ms"), "{slow:?}");
    }
}
