//! Writes the state of the cluster in Prometheus format. The metrics contain no names of secrets, services or people.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::time::Duration;

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, FileRecordState, LogStatus, ManagerStatus, NodeState};
use wardroom_report::sanitize;
use wardroom_view::attention::{About, Severity, is_shown};
use wardroom_view::due::{self, Due, Renewal};
use wardroom_view::managers::{Manager, managers};
use wardroom_view::secrets::ends_at_ms;
use wardroom_view::{copies, members, rotations};

use super::{ClusterStatus, findings};
use crate::time;

pub fn up(is_up: bool) -> String {
    let mut page = String::new();
    gauge(&mut page, "up", "Whether the cluster is responding.", &[("", usize::from(is_up))]);
    page
}

pub fn page(read: &ClusterStatus) -> String {
    let status = &read.raft;
    let view = &read.view;
    let mut page = up(true);
    let count = |severity| findings::attention(view, &read.findings).filter(|entry| entry.severity == severity).count();
    let attention = [
        ("{severity=\"failure\"}", count(Severity::Failure)),
        ("{severity=\"warning\"}", count(Severity::Warning)),
        ("{severity=\"notice\"}", count(Severity::Notice)),
    ];
    gauge(&mut page, "attention", "Entries that need attention in `wardroom status`.", &attention);
    let managers = [("{state=\"answers\"}", status.managers.len()), ("{state=\"lost\"}", status.lost.len())];
    gauge(&mut page, "managers", "Managers in the cluster.", &managers);
    let has_leader = usize::from(!status.leader.is_empty());
    gauge(&mut page, "has_leader", "Whether the cluster has a leader.", &[("", has_leader)]);
    let figure = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let term = status.managers.iter().map(|manager| manager.term).max().unwrap_or(0);
    gauge(&mut page, "raft_term", "Raft term; increases with each election.", &[("", figure(term))]);
    let applied = "Raft index of the last change that this manager has applied.";
    gauge(&mut page, "raft_index", applied, &[("", figure(status.index))]);

    let (ready, other): (Vec<_>, Vec<_>) = members::workers(view).partition(|node| node.state() == NodeState::Ready);
    let workers = [("{state=\"ready\"}", ready.len()), ("{state=\"down\"}", other.len())];
    gauge(&mut page, "workers", "Workers in the cluster.", &workers);
    gauge(&mut page, "secrets", "Secrets and configs.", &[("", view.secret_count())]);
    gauge(&mut page, "services", "Services.", &[("", view.services.len())]);
    let running = view.tasks.values().filter(|task| members::is_running(view, task)).count();
    gauge(&mut page, "tasks_running", "Running tasks.", &[("", running)]);
    let present = view.file_records.values().filter(|file| file.state() == FileRecordState::Present);
    let erasure_pending = view.file_records.values().filter(|file| file.erasure_pending).count();
    let is_lost = |copy: &&FileRecord| {
        copies::swarm::copy_of(copy).is_some_and(copies::swarm::is_out_of_reach) || !copies::is_intended(copy)
    };
    let lost = view.unconfirmed_copies.values().filter(is_lost).count()
        + copies::suspect_machines(view).filter(|machine| copies::is_removed(view, machine)).count();
    let files = [
        ("{state=\"present\"}", present.count()),
        ("{state=\"erasure_unproved\"}", erasure_pending),
        ("{state=\"lost\"}", lost),
    ];
    gauge(&mut page, "files", "Secret files in workers' memory.", &files);
    let rotations = view.rotations.values().filter(|rotation| rotations::is_running(rotation)).count();
    gauge(&mut page, "rotations_running", "Unfinished rotations.", &[("", rotations)]);
    add_findings(&mut page, read);
    add_dates(&mut page, view, time::now_ms());
    add_managers(&mut page, view);
    page
}

fn add_findings(page: &mut String, read: &ClusterStatus) {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for entry in read.findings.iter().filter(|entry| is_shown(&read.view, entry)) {
        let labels = format!("{{name=\"{}\",severity=\"{}\"}}", entry.check.name(), entry.severity.word());
        *counts.entry(labels).or_default() += 1;
    }
    family(page, "findings", "gauge", "Findings that are not muted, by check.", counts);
    let refusals = read.view.cluster.iter().filter(|_| read.view.monitoring.is_some()).map(|it| ("", it.refusals));
    family(page, "refusals_total", "counter", "Calls that the managers have refused.", refusals);
}

fn add_dates(page: &mut String, view: &ClusterView, now_ms: i64) {
    let calendar = due::calendar(view);
    // A maximum age is a policy, and no end.
    let is_end = |due: &&Due| match &due.about {
        About::Secret(_) => false,
        _ => due.renewal == Renewal::ByPerson,
    };
    let values = view.secrets.values().filter(|secret| !due::is_replaced_in_time(secret)).filter_map(ends_at_ms);
    let ends = calendar.items.iter().filter(is_end).map(|due| due.at_ms).chain(values);
    let next = ends.min().map(|at_ms| ("", at_ms / 1000));
    family(
        page,
        "next_end_timestamp_seconds",
        "gauge",
        "Time of the next expiry that requires a manual renewal.",
        next,
    );
    let last = view.monitoring.as_ref().and_then(|monitoring| monitoring.backups.last());
    let age = last.map(|backup| ("", now_ms.saturating_sub(backup.at_ms).max(0) / 1000));
    family(page, "backup_age_seconds", "gauge", "Age of the newest recorded backup.", age);
}

fn add_managers(page: &mut String, view: &ClusterView) {
    let seconds = |us: u64| Duration::from_micros(us).as_secs_f64().to_string();
    let all = managers(view);
    let mut add = |name: &str, help: &str, value: &dyn Fn(&Manager<'_>, &ManagerStatus, LogStatus) -> String| {
        let samples = all.iter().filter(|manager| manager.answers()).filter_map(|manager| {
            let status = manager.status?;
            // Two managers can have one hostname.
            let labels = format!("{{manager={:?},id={:?}}}", sanitize(&manager.node.hostname), manager.node.id);
            Some((labels, value(manager, status, status.log?)))
        });
        family(page, &format!("manager_{name}"), "gauge", help, samples);
    };
    add("disk_full", "Whether a manager's disk is almost full.", &|_, status, _| {
        u8::from(status.is_disk_full).to_string()
    });
    add("disk_used_bytes", "Size of a manager's log and snapshot.", &|_, _, log| {
        (log.bytes + log.snapshot_bytes).to_string()
    });
    add("sync_median_seconds", "Median fsync time of a manager's log.", &|_, _, log| seconds(log.fsync_p50_us));
    add("sync_slowest_seconds", "99th percentile fsync time of a manager's log.", &|_, _, log| {
        seconds(log.fsync_p99_us)
    });
    add("lag_entries", "Number of log entries that a manager is behind.", &|manager, _, _| manager.lag.to_string());
}

fn gauge(page: &mut String, name: &str, help: &str, samples: &[(&str, usize)]) {
    family(page, name, "gauge", help, samples.iter().copied());
}

/// Each sample has its labels in braces, or none.
fn family(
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
        assert!(up(false).ends_with("\nwardroom_up 0\n"));
    }
}
