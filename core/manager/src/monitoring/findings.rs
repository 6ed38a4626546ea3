//! Looks at the cluster as `wardroom status` does, and records the findings that begin and end.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterView, v1::ManagerStatus};
use wardroom_state::State;
use wardroom_state::command::{Command, FindingChanges, MonitoringChange};
use wardroom_state::model::monitoring::Finding;
use wardroom_view::attention::{self, Attention, Check};
use wardroom_view::states::States;

use super::tracker::{Round, Tracker};
use super::unrecorded::Unrecorded;
use super::{activity, values};
use crate::context::Context;
use crate::raft::ProposeError;
use crate::status_table::{StatusEntry, StatusTable};
use crate::wire;

/// Rounds within one delay.
const ROUNDS: u32 = 6;
/// The pause for each object that a round has looked at: a hundred times what that costs.
const PAUSE_PER_OBJECT: Duration = Duration::from_millis(1);
/// The longest time between two rounds, because dates come without a change.
const IDLE_PAUSE: Duration = Duration::from_secs(60);

/// `in_values` is `None` until the values have been checked once.
pub(super) async fn record(
    context: &Context,
    mut changes: watch::Receiver<()>,
    mut in_values: watch::Receiver<Option<Vec<Finding>>>,
    unrecorded: &watch::Sender<Unrecorded>,
) {
    let mut applied = context.replica.indices();
    let mut statuses = context.managers.subscribe();
    let mut tracker = Tracker::default();
    let mut objects = 0;
    loop {
        let delay = Duration::from_millis(context.replica.read(|state| state.monitoring().delay_ms()));
        sleep(PAUSE_PER_OBJECT * objects).await;
        // A new delay or a new mute counts at once.
        let _ = timeout(delay / ROUNDS, changes.changed()).await;
        applied.mark_unchanged();
        let now_ms = context.now_ms();
        let (mut view, recorded, mut found) = context.replica.read(|state| {
            (
                summary(state, now_ms),
                unrecorded.borrow().findings(&state.monitoring().findings),
                activity::findings(state, now_ms),
            )
        });
        add_statuses(&mut view, &statuses.borrow_and_update());
        objects = u32::try_from(view.nodes.len() + view.secrets.len() + view.tasks.len() + view.file_records.len())
            .unwrap_or(u32::MAX);
        let is_recent = !found.is_empty();
        let is_of_values = |finding: &&Finding| Check::of(&finding.name).is_some_and(|it| values::CHECKS.contains(&it));
        let earlier = || recorded.values().filter(is_of_values).cloned().collect();
        found.extend(in_values.borrow_and_update().clone().unwrap_or_else(earlier));
        let derived = attention::findings(&view, &States::of(&view, now_ms), now_ms);
        found.extend(derived.into_iter().filter(|entry| !entry.check.is_made_by_leader()).map(finding));
        let monitoring = view.monitoring.unwrap_or_default();
        let has_mute = |name: &str| attention::mute_of(&monitoring, name, now_ms).is_some();
        let dead_managers = nodes_of_dead_managers(found.iter().filter(|finding| !has_mute(&finding.name)));
        let is_muted = |name: &str| has_mute(name) || dead_managers.iter().any(|node| node == name);
        let delay = Duration::from_millis(monitoring.delay_ms);
        let now = Instant::now();
        let new = tracker.decide(&Round { recorded: &recorded, is_muted: &is_muted, delay, now, now_ms }, found);
        let is_stored = store(context, new, unrecorded).await;
        if is_stored && !is_recent && !tracker.is_waiting() {
            tokio::select! {
                biased;
                Ok(()) = applied.changed() => {}
                Ok(()) = statuses.changed() => {}
                Ok(()) = in_values.changed() => {}
                () = sleep(IDLE_PAUSE.min(delay * 2)) => {}
            }
        }
    }
}

/// Returns whether all changes so far are recorded.
async fn store(context: &Context, new: FindingChanges, unrecorded: &watch::Sender<Unrecorded>) -> bool {
    let before = unrecorded.borrow().clone();
    let changes = before.with(new);
    let mut after = Unrecorded::default();
    if changes != FindingChanges::default() {
        let command = Command::Monitoring(MonitoringChange::RecordFindings(changes.clone()));
        match context.proposer.propose_as_system(command).await {
            Ok(_committed) => {}
            Err(ProposeError::DiskFull { .. }) => after.changes = changes,
            // They may have been recorded, so the next round decides anew.
            Err(error) => {
                tracing::debug!(%error, "the findings were not recorded");
                after = Unrecorded { is_failing: true, ..before.clone() };
            }
        }
    }
    let is_stored = after == Unrecorded::default();
    if after != before {
        unrecorded.send_replace(after);
    }
    is_stored
}

/// One dead machine is one alert. These findings would be a second one.
fn nodes_of_dead_managers<'a>(found: impl Iterator<Item = &'a Finding>) -> Vec<String> {
    let hostnames = found.filter_map(|finding| finding.name.strip_prefix(Check::ManagerDown.name())?.strip_prefix('/'));
    hostnames.map(|hostname| Check::NodeDown.about(hostname).text).collect()
}

/// What `wardroom status` reads.
fn summary(state: &State, now_ms: i64) -> ClusterView {
    let (mut objects, left_out) = wire::secret_summary(state, now_ms);
    let kinds = attention::KINDS.iter().filter(|kind| **kind != Kind::Secret);
    objects.extend(kinds.flat_map(|kind| wire::objects(state, *kind, 0)));
    ClusterView::of(v1::Snapshot { caller: None, objects, left_out: Some(left_out) })
}

fn add_statuses(view: &mut ClusterView, table: &StatusTable) {
    for (node, entry) in table.since(0) {
        match entry {
            StatusEntry::Status(status) => drop(view.managers.insert(node.to_owned(), ManagerStatus::clone(status))),
            StatusEntry::Lost(reason) => drop(view.lost_managers.insert(node.to_owned(), reason.clone())),
        }
    }
}

fn finding(entry: Attention) -> Finding {
    let Attention { name, severity, what, why, command, .. } = entry;
    Finding { name, severity, since_ms: 0, what, why, command, secrets: Vec::new(), told_as: None }
}
