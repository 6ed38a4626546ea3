//! Examines the cluster as `wardroom status` does, and records the findings that are opened and resolved.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterView, v1::ManagerStatus};
use wardroom_state::State;
use wardroom_state::command::{Command, FindingChanges, MonitoringChange};
use wardroom_state::model::monitoring::Finding;
use wardroom_view::attention::{self, Check, ClusterFinding};
use wardroom_view::secret_index::SecretIndex;

use super::tracker::{Round, Tracker};
use super::unrecorded::UnrecordedFindings;
use super::{activity, values};
use crate::context::Context;
use crate::raft::ProposeError;
use crate::status_table::{StatusEntry, StatusTable};
use crate::wire;

/// The cluster is normally examined at most this many times per alert delay, which is how long a problem must last
/// before it is reported.
const ROUNDS_PER_DELAY: u32 = 6;
/// How long to pause after examining the cluster, for each object that was examined. This is about a hundred times as
/// long as examining the object takes, so that monitoring uses little of the leader's CPU time.
const PAUSE_PER_OBJECT: Duration = Duration::from_millis(1);
/// The longest pause between two examinations of the cluster while nothing changes. They cannot stop entirely, because
/// things like certificates expire without any change.
const IDLE_PAUSE: Duration = Duration::from_secs(60);

/// Examines the cluster for problems (findings) again and again, and records those that appear, change or go away.
///
/// `value_findings` has the latest result of the separate search for exposed secret values, [`values::run`]. It is
/// `None` until the first search has finished.
pub(super) async fn run(
    context: &Context,
    mut changes: watch::Receiver<()>,
    mut value_findings: watch::Receiver<Option<Vec<Finding>>>,
    unrecorded: &watch::Sender<UnrecordedFindings>,
) {
    let mut applied = context.replica.subscribe_index();
    let mut statuses = context.managers.subscribe();
    let mut tracker = Tracker::default();
    let mut objects_examined = 0;
    loop {
        let delay = Duration::from_millis(context.replica.read(|state| state.monitoring().delay_ms()));
        // The first pause limits the share of the leader's CPU time. The second spaces out the rounds, and ends early
        // if the monitoring settings change, for example through a new delay or a mute.
        sleep(PAUSE_PER_OBJECT * objects_examined).await;
        let _ = timeout(delay / ROUNDS_PER_DELAY, changes.changed()).await;

        applied.mark_unchanged();
        let now_ms = context.now_ms();
        let (mut view, recorded, audit_findings) = context.replica.read(|state| {
            let view = status_view(state, now_ms);
            let recorded = unrecorded.borrow().applied_to(&state.monitoring().findings);
            (view, recorded, activity::findings(state, now_ms))
        });
        add_manager_statuses(&mut view, &statuses.borrow_and_update());
        objects_examined = count_objects(&view);

        // A finding about the audit log goes away when its records get old, without any change that would wake this
        // loop. So do not go idle while there is one.
        let has_audit_findings = !audit_findings.is_empty();
        let mut findings = audit_findings;
        findings.extend(latest_value_findings(&mut value_findings, &recorded));
        findings.extend(status_findings(&view, now_ms));

        let monitoring = view.monitoring.unwrap_or_default();
        let delay = Duration::from_millis(monitoring.delay_ms);
        let new_changes = decide_changes(&mut tracker, &monitoring, &recorded, findings, now_ms);
        let is_recorded = record_changes(context, new_changes, unrecorded).await;

        let is_idle = is_recorded && !has_audit_findings && !tracker.is_waiting();
        if is_idle {
            tokio::select! {
                biased;
                Ok(()) = applied.changed() => {}
                Ok(()) = statuses.changed() => {}
                Ok(()) = value_findings.changed() => {}
                () = sleep(IDLE_PAUSE.min(delay * 2)) => {}
            }
        }
    }
}

fn count_objects(view: &ClusterView) -> u32 {
    let count = view.nodes.len() + view.secrets.len() + view.tasks.len() + view.file_records.len();
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Returns the findings of the latest search for exposed secret values.
///
/// A new leader has no result until its first search has finished. Until then this returns the `recorded` findings of
/// that kind, so that they are not mistaken for resolved.
fn latest_value_findings(
    value_findings: &mut watch::Receiver<Option<Vec<Finding>>>,
    recorded: &BTreeMap<String, Finding>,
) -> Vec<Finding> {
    if let Some(findings) = &*value_findings.borrow_and_update() {
        return findings.clone();
    }
    recorded.values().filter(|finding| is_from_value_check(finding)).cloned().collect()
}

fn is_from_value_check(finding: &Finding) -> bool {
    Check::from_finding_name(&finding.name).is_some_and(|check| values::CHECKS.contains(&check))
}

/// Returns the problems that any client would also find in `view`.
///
/// Checks that run only on the leader are left out. For those, the view just repeats what the leader has recorded, so
/// they would never be resolved.
fn status_findings(view: &ClusterView, now_ms: i64) -> Vec<Finding> {
    let findings = attention::all_findings(view, &SecretIndex::build(view, now_ms), now_ms);
    findings.into_iter().filter(|finding| !finding.check.runs_only_on_leader()).map(to_finding).collect()
}

/// Decides which of the current `findings` to open or update, which recorded ones to resolve, and which alerts to send.
/// This applies the cluster's alert delay and mutes, and updates `tracker`.
fn decide_changes(
    tracker: &mut Tracker,
    monitoring: &v1::Monitoring,
    recorded: &BTreeMap<String, Finding>,
    findings: Vec<Finding>,
    now_ms: i64,
) -> FindingChanges {
    let unmuted =
        findings.iter().filter(|finding| attention::find_active_mute(monitoring, &finding.name, now_ms).is_none());
    // A manager that is down also has a `node-down` finding. Mute that, so that one machine causes only one alert.
    let duplicates = duplicates_of_manager_down(unmuted);
    let round = Round {
        recorded,
        is_muted: &|name| {
            attention::find_active_mute(monitoring, name, now_ms).is_some()
                || duplicates.iter().any(|other| other == name)
        },
        delay: Duration::from_millis(monitoring.delay_ms),
        now: Instant::now(),
        now_ms,
    };
    tracker.decide(&round, findings)
}

/// For each manager that is reported as down, returns the name of the `node-down` finding for the same machine. These
/// findings are muted, so that one failed machine causes only one alert.
fn duplicates_of_manager_down<'a>(findings: impl Iterator<Item = &'a Finding>) -> Vec<String> {
    // These findings are named `manager-down/HOSTNAME`.
    let hostnames =
        findings.filter_map(|finding| finding.name.strip_prefix(Check::ManagerDown.name())?.strip_prefix('/'));
    hostnames.map(|hostname| Check::NodeDown.finding_name(hostname).text).collect()
}

/// Writes changes to the findings into the cluster state, together with earlier changes that could not be written yet.
///
/// If the disks are full, all the changes are kept in `unrecorded`, so that their alerts can still be sent. Returns
/// whether all changes so far are recorded.
async fn record_changes(
    context: &Context,
    new_changes: FindingChanges,
    unrecorded: &watch::Sender<UnrecordedFindings>,
) -> bool {
    let before = unrecorded.borrow().clone();
    let changes = before.merged_with(new_changes);
    let mut after = UnrecordedFindings::default();
    if changes != FindingChanges::default() {
        let command = Command::Monitoring(MonitoringChange::RecordFindings(changes.clone()));
        match context.proposer.propose_as_system(command).await {
            Ok(_committed) => {}
            Err(ProposeError::DiskFull { .. }) => after.changes = changes,
            // The proposal may have been committed despite the error, so do not keep the new changes for a retry. The
            // next round works them out again if they are still needed.
            Err(error) => {
                tracing::debug!(%error, "the findings were not recorded");
                after = UnrecordedFindings { is_failing: true, ..before.clone() };
            }
        }
    }

    let is_recorded = after == UnrecordedFindings::default();
    if after != before {
        unrecorded.send_replace(after);
    }
    is_recorded
}

/// Builds the same view of the cluster that `wardroom status` reads, which has only a summary of the secrets.
fn status_view(state: &State, now_ms: i64) -> ClusterView {
    // The summary lists the secrets that may need attention, and `left_out` counts the others.
    let (mut objects, left_out) = wire::secret_summary(state, now_ms);
    let other_kinds = attention::KINDS.iter().filter(|kind| **kind != Kind::Secret);
    objects.extend(other_kinds.flat_map(|kind| wire::objects_of_kind(state, *kind, 0)));
    ClusterView::from_snapshot(v1::Snapshot { caller: None, objects, left_out: Some(left_out) })
}

/// Adds the status of each manager to the view, or the reason why the manager is unreachable.
fn add_manager_statuses(view: &mut ClusterView, table: &StatusTable) {
    // Revision 0 selects all entries of the table.
    for (node, entry) in table.since(0) {
        match entry {
            StatusEntry::Status(status) => {
                view.managers.insert(node.to_owned(), ManagerStatus::clone(status));
            }
            StatusEntry::Unreachable(reason) => {
                view.unreachable_managers.insert(node.to_owned(), reason.clone());
            }
        }
    }
}

fn to_finding(finding: ClusterFinding) -> Finding {
    let ClusterFinding { name, severity, what, why, command, .. } = finding;
    Finding { name, severity, since_ms: 0, what, why, command, secrets: Vec::new(), notified_severity: None }
}
