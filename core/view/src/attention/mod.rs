//! Lists the findings of a cluster, worst first, for `status`, the console, the metrics and the leader's alerts.
//!
//! Each subject has a file with a function that adds its findings. To report a new kind of problem, add a row to the
//! table in `check`, and add the finding in the file of its subject. If many objects can have the problem at once, give
//! the row a summary too.

pub mod certificates;
mod check;
mod copies;
mod credentials;
mod docker_swarm;
mod earlier_values;
mod expiry;
mod finding;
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
pub use self::finding::ClusterFinding;
use self::finding::Findings;
pub use self::managers::SLOW_WRITE_MS;
pub use self::monitoring::find_active_mute;
pub use self::summary::summarize;
pub use crate::about::About;
use crate::secret_index::SecretIndex;

/// The kinds of objects that a view must contain to run the checks, in addition to the managers' statuses. The view
/// need not list every secret: the managers' summary of the secrets is enough.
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

/// The findings that should be shown to the user, worst first. Muted findings are left out.
pub fn visible_findings(view: &ClusterView, now_ms: i64) -> Vec<ClusterFinding> {
    visible_findings_with_index(view, &SecretIndex::build(view, now_ms), now_ms)
}

/// The findings that should be shown to the user, for a caller that already maintains the index of the secrets.
pub fn visible_findings_with_index(view: &ClusterView, secret_index: &SecretIndex, now_ms: i64) -> Vec<ClusterFinding> {
    let mut visible = all_findings(view, secret_index, now_ms);
    visible.retain(|finding| is_visible(view, finding));
    visible
}

/// The findings about where services run. The view needs only the cluster and its nodes, services and tasks.
pub fn placement_findings(view: &ClusterView) -> Vec<ClusterFinding> {
    let mut findings = Findings::default();
    services::placement::add_findings(view, &mut findings);
    findings.into_sorted()
}

/// Whether a finding should be shown to the user. Muted findings are hidden. Good-practice advice is hidden too if the
/// whole cluster runs inside one process, as the demo does.
pub fn is_visible(view: &ClusterView, finding: &ClusterFinding) -> bool {
    finding.mute.is_none() && !(finding.severity == Severity::Advice && is_demo_or_local_cluster(view))
}

/// Whether the cluster runs inside one process, as a demo or a local cluster does.
fn is_demo_or_local_cluster(view: &ClusterView) -> bool {
    view.managers.values().any(|status| status.is_embedded)
}

/// A line of the checklist: either a check that has passed, or a finding.
#[derive(Clone, Debug)]
pub enum CheckResult {
    Passed(Check),
    Failed(Box<ClusterFinding>),
}

impl CheckResult {
    pub fn finding(&self) -> Option<&ClusterFinding> {
        if let Self::Failed(finding) = self { Some(finding) } else { None }
    }
}

/// Lists all findings, followed by the applicable checks that have no finding.
pub fn checklist(view: &ClusterView, findings: Vec<ClusterFinding>) -> Vec<CheckResult> {
    let passed_checks: Vec<CheckResult> = Check::ALL
        .iter()
        .copied()
        .filter(|check| check.applies_to(view) && findings.iter().all(|finding| finding.check != *check))
        .map(CheckResult::Passed)
        .collect();
    findings.into_iter().map(|finding| CheckResult::Failed(Box::new(finding))).chain(passed_checks).collect()
}

/// Runs all checks and returns their findings, worst first, including those that are hidden from the user.
pub fn all_findings(view: &ClusterView, secret_index: &SecretIndex, now_ms: i64) -> Vec<ClusterFinding> {
    let mut findings = Findings::default();
    managers::add_findings(view, &mut findings);
    nodes::add_findings(view, now_ms, &mut findings);
    machines::add_findings(view, &mut findings);
    rotations::report_blocked(view, &mut findings);
    rotations::report_paused(view, &mut findings);
    services::add_findings(view, now_ms, &mut findings);
    services::placement::add_findings(view, &mut findings);
    earlier_values::report_programs_without_task(view, &mut findings);
    secrets::add_findings(view, secret_index, now_ms, &mut findings);
    credentials::add_findings(view, secret_index, now_ms, &mut findings);
    expiry::report_failed_renewals(view, &mut findings);
    docker_swarm::add_findings(view, &mut findings);
    synced_swarms::add_findings(view, now_ms, &mut findings);
    copies::add_findings(view, &mut findings);
    rotations::report_hold_after_restore(view, &mut findings);
    rotations::report_newer_values(view, &mut findings);
    upgrade::add_findings(view, &mut findings);
    certificates::add_findings(view, now_ms, &mut findings);
    expiry::add_findings(view, secret_index, now_ms, &mut findings);
    if let Some(monitoring) = &view.monitoring {
        monitoring::add_findings(view, monitoring, now_ms, &mut findings);
        practice::add_findings(view, monitoring, now_ms, &mut findings);
    }

    let mut findings = findings.into_sorted();
    for ClusterFinding { about, command, why, .. } in &mut findings {
        let secret_id = if let About::Secret(id) = about { Some(id.as_str()) } else { None };
        crate::advice::explain_obstacle(view, secret_id, command, why);
    }
    if let Some(monitoring) = &view.monitoring {
        monitoring::set_start_times_and_mutes(monitoring, now_ms, &mut findings);
    }
    findings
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
            let findings =
                visible_findings(&view, 60_000).into_iter().filter(|entry| entry.severity == Severity::Failure);
            findings.map(|entry| entry.name).collect::<Vec<_>>()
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
            let findings = visible_findings(&view, 0).into_iter().filter(|entry| entry.name.starts_with("slow-disk"));
            findings.map(|entry| entry.text()).collect::<Vec<_>>()
        };
        assert_eq!(about_disks(49_000), Vec::<String>::new());
        let slow = about_disks(100_900);
        assert!(slow[0].starts_with("the disk of manager mgr-1 is slow: a write takes 100 ms"), "{slow:?}");
    }
}
