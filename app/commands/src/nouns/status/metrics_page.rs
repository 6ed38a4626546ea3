//! Writes the state of the cluster in Prometheus format. The metrics contain no names of secrets, services or people.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::time::Duration;

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, FileRecordState, LogStatus, ManagerStatus, NodeState, StatusResponse};
use wardroom_report::sanitize;
use wardroom_view::attention::{About, Severity, is_visible};
use wardroom_view::due::{self, DueItem, Renewal};
use wardroom_view::managers::managers;
use wardroom_view::secrets::expires_at_ms;
use wardroom_view::{copies, members, rotations};

use super::{ClusterStatus, findings};
use crate::time;

const NO_LABELS: &str = "";

/// Formats the metric `wardroom_up`. If the cluster is unreachable, this is the only metric that we serve.
pub fn up_metric(is_up: bool) -> String {
    let mut page = String::new();
    gauge(&mut page, "up", "Whether the cluster is responding.", &[(NO_LABELS, usize::from(is_up))]);
    page
}

/// Returns all metrics of a reachable cluster.
pub fn page(cluster: &ClusterStatus) -> String {
    let mut page = up_metric(true);
    add_attention(&mut page, cluster);
    add_raft(&mut page, &cluster.raft);
    add_object_counts(&mut page, &cluster.view);
    add_findings(&mut page, cluster);
    add_dates(&mut page, &cluster.view, time::now_ms());
    add_managers(&mut page, &cluster.view);
    page
}

fn add_attention(page: &mut String, cluster: &ClusterStatus) {
    let samples = [
        ("{severity=\"failure\"}", count_findings(cluster, Severity::Failure)),
        ("{severity=\"warning\"}", count_findings(cluster, Severity::Warning)),
        ("{severity=\"notice\"}", count_findings(cluster, Severity::Notice)),
    ];
    gauge(page, "attention", "Entries that need attention in `wardroom status`.", &samples);
}

fn count_findings(cluster: &ClusterStatus, severity: Severity) -> usize {
    findings::needing_attention(&cluster.view, &cluster.findings).filter(|finding| finding.severity == severity).count()
}

fn add_raft(page: &mut String, status: &StatusResponse) {
    let managers = [("{state=\"answers\"}", status.managers.len()), ("{state=\"lost\"}", status.lost.len())];
    gauge(page, "managers", "Managers in the cluster.", &managers);

    let has_leader = usize::from(!status.leader.is_empty());
    gauge(page, "has_leader", "Whether the cluster has a leader.", &[(NO_LABELS, has_leader)]);

    let term = status.managers.iter().map(|manager| manager.term).max().unwrap_or(0);
    let term = usize::try_from(term).unwrap_or(usize::MAX);
    gauge(page, "raft_term", "Raft term; increases with each election.", &[(NO_LABELS, term)]);

    let index = usize::try_from(status.index).unwrap_or(usize::MAX);
    gauge(page, "raft_index", "Raft index of the last change that this manager has applied.", &[(NO_LABELS, index)]);
}

fn add_object_counts(page: &mut String, view: &ClusterView) {
    let (ready, down): (Vec<_>, Vec<_>) = members::workers(view).partition(|node| node.state() == NodeState::Ready);
    let workers = [("{state=\"ready\"}", ready.len()), ("{state=\"down\"}", down.len())];
    gauge(page, "workers", "Workers in the cluster.", &workers);
    gauge(page, "secrets", "Secrets and configs.", &[(NO_LABELS, view.secret_count())]);
    gauge(page, "services", "Services.", &[(NO_LABELS, view.services.len())]);
    let running = view.tasks.values().filter(|task| members::is_task_running(view, task)).count();
    gauge(page, "tasks_running", "Running tasks.", &[(NO_LABELS, running)]);

    let present = view.file_records.values().filter(|file| file.state() == FileRecordState::Present).count();
    let erasure_pending = view.file_records.values().filter(|file| file.erasure_pending).count();
    let lost_copies = view.unconfirmed_copies.values().filter(|copy| is_lost(copy)).count();
    // A removed machine that may still have values can never confirm an erasure, so it counts as one lost file.
    let removed_machines =
        copies::suspect_machines(view).filter(|machine| copies::is_machine_removed(view, machine)).count();
    let files = [
        ("{state=\"present\"}", present),
        ("{state=\"erasure_unproved\"}", erasure_pending),
        ("{state=\"lost\"}", lost_copies + removed_machines),
    ];
    gauge(page, "files", "Secret files in workers' memory.", &files);

    let rotations = view.rotations.values().filter(|rotation| rotations::is_running(rotation)).count();
    gauge(page, "rotations_running", "Unfinished rotations.", &[(NO_LABELS, rotations)]);
}

/// Whether a copy of a value whose erasure nobody will confirm counts as lost in the metrics.
///
/// Normally it does. The exception is a copy that was made on purpose, such as one synced into a Docker Swarm. That is
/// only lost if all that remains of it is on unreachable nodes of the Swarm.
fn is_lost(copy: &FileRecord) -> bool {
    copies::swarm::copy_of(copy).is_some_and(copies::swarm::is_only_on_unreachable_nodes)
        || !copies::is_rendered_or_synced(copy)
}

fn add_findings(page: &mut String, status: &ClusterStatus) {
    let view = &status.view;
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for finding in status.findings.iter().filter(|finding| is_visible(view, finding)) {
        let labels = format!("{{name=\"{}\",severity=\"{}\"}}", finding.check.name(), finding.severity.label());
        *counts.entry(labels).or_default() += 1;
    }
    write_metric(page, "findings", "gauge", "Findings that are not muted, by check.", counts);

    // Only a cluster with monitoring counts refusals. In any other, the metric has no sample.
    let refusals = match &view.cluster {
        Some(cluster) if view.monitoring.is_some() => Some((NO_LABELS, cluster.refusals)),
        _ => None,
    };
    write_metric(page, "refusals_total", "counter", "Calls that the managers have refused.", refusals);
}

/// Adds the time of the next expiry that needs a manual renewal, and the age of the newest backup.
fn add_dates(page: &mut String, view: &ClusterView, now_ms: i64) {
    let calendar = due::calendar(view);
    let manual_expiries = calendar.items.iter().filter(|due| is_manual_expiry(due)).map(|due| due.at_ms);
    let value_expiries =
        view.secrets.values().filter(|secret| !due::is_replaced_in_time(secret)).filter_map(expires_at_ms);
    let next_expiry = manual_expiries.chain(value_expiries).min().map(|at_ms| (NO_LABELS, at_ms / 1000));
    let help = "Time of the next expiry that requires a manual renewal.";
    write_metric(page, "next_end_timestamp_seconds", "gauge", help, next_expiry);

    let last_backup = view.monitoring.as_ref().and_then(|monitoring| monitoring.backups.last());
    let age = last_backup.map(|backup| (NO_LABELS, now_ms.saturating_sub(backup.at_ms).max(0) / 1000));
    write_metric(page, "backup_age_seconds", "gauge", "Age of the newest recorded backup.", age);
}

/// Whether this is the expiry date of something that a person has to renew. Secrets are excluded, because a secret's
/// date may only be its maximum age, after which the value still works.
fn is_manual_expiry(due: &DueItem) -> bool {
    !matches!(due.about, About::Secret(_)) && due.renewal == Renewal::Manual
}

/// The data of one reachable manager from which its metrics are computed.
struct ManagerSample<'a> {
    labels: String,
    status: &'a ManagerStatus,
    log: LogStatus,
    lag: u64,
}

fn add_managers(page: &mut String, view: &ClusterView) {
    let mut samples = Vec::new();
    for manager in managers(view).iter().filter(|manager| manager.is_reachable()) {
        let Some(status) = manager.status else { continue };
        let Some(log) = status.log else { continue };
        // The id is a label too, because two managers can have the same hostname.
        let labels = format!("{{manager={:?},id={:?}}}", sanitize(&manager.node.hostname), manager.node.id);
        samples.push(ManagerSample { labels, status, log, lag: manager.lag });
    }

    manager_gauge(page, "disk_full", "Whether a manager's disk is almost full.", &samples, |sample| {
        u8::from(sample.status.is_disk_full)
    });
    manager_gauge(page, "disk_used_bytes", "Size of a manager's log and snapshot.", &samples, |sample| {
        sample.log.bytes + sample.log.snapshot_bytes
    });
    manager_gauge(page, "sync_median_seconds", "Median fsync time of a manager's log.", &samples, |sample| {
        Duration::from_micros(sample.log.fsync_p50_us).as_secs_f64()
    });
    manager_gauge(page, "sync_slowest_seconds", "99th percentile fsync time of a manager's log.", &samples, |sample| {
        Duration::from_micros(sample.log.fsync_p99_us).as_secs_f64()
    });
    manager_gauge(page, "lag_entries", "Number of log entries that a manager is behind.", &samples, |sample| {
        sample.lag
    });
}

/// Writes a gauge that has one value for each manager.
fn manager_gauge<T: Display>(
    page: &mut String,
    name: &str,
    help: &str,
    samples: &[ManagerSample<'_>],
    value: impl Fn(&ManagerSample<'_>) -> T,
) {
    let values = samples.iter().map(|sample| (&sample.labels, value(sample)));
    write_metric(page, &format!("manager_{name}"), "gauge", help, values);
}

fn gauge(page: &mut String, name: &str, help: &str, samples: &[(&str, usize)]) {
    write_metric(page, name, "gauge", help, samples.iter().copied());
}

/// Writes one Prometheus metric with its help text, its type (`kind`) and its samples. Each sample is a pair of labels
/// and a value. The labels are written out with their braces, as in `{state="ready"}`, or are empty.
fn write_metric(
    page: &mut String,
    name: &str,
    kind: &str,
    help: &str,
    samples: impl IntoIterator<Item = (impl Display, impl Display)>,
) {
    // Writing to a string cannot fail.
    let _ = writeln!(page, "# HELP wardroom_{name} {help}\n# TYPE wardroom_{name} {kind}");
    for (labels, value) in samples {
        let _ = writeln!(page, "wardroom_{name}{labels} {value}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_is_present_even_if_it_is_zero() {
        let empty = page(&ClusterStatus::default());
        let names: Vec<&str> = empty.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
        assert_eq!(names.len(), 21);
        assert!(empty.contains("\nwardroom_attention{severity=\"warning\"} 0\n"), "{empty}");
        assert!(empty.contains("\nwardroom_has_leader 0\n"), "{empty}");
        assert!(up_metric(false).ends_with("\nwardroom_up 0\n"));
    }
}
