//! Keeps the screen from jumping back in time after reconnecting to a manager that is behind.
//!
//! The newer data stays on the screen, marked as out of date, until the manager has caught up. If it does not catch up
//! in time, the cluster was probably restored to an earlier state, and the console shows that state.

use wardroom_api::ClusterView;
use wardroom_api::v1::{WatchMessage, object, watch_message};

use crate::model::{LaggingView, Level, Link, Model};

/// How long we wait for a manager to catch up with the data on the screen. We cannot wait forever, because after a
/// restore from a backup, that data no longer exists in the cluster.
const TIMEOUT_MS: i64 = 3000;
/// The deadline for a lagging manager to catch up, while the countdown has not started. The manager's next message
/// starts it.
const NO_DEADLINE: i64 = i64::MAX;

/// Applies a cluster event to the view on the screen. While the connected manager is behind that view, the event goes
/// to a separate, hidden view instead. Returns false if the event changed nothing.
pub fn apply(model: &mut Model, message: WatchMessage) -> bool {
    if model.lagging.is_none() && is_older_snapshot(&model.cluster, &message) {
        // A snapshot does not include the status of the managers, so carry that over.
        let view = ClusterView {
            managers: model.cluster.managers.clone(),
            unreachable_managers: model.cluster.unreachable_managers.clone(),
            ..ClusterView::default()
        };
        model.lagging = Some(Box::new(LaggingView { view, until_ms: NO_DEADLINE }));
    }
    let Some(lagging) = &mut model.lagging else { return model.apply(message) };

    // The timeout starts with the first message of each connection.
    if lagging.until_ms == NO_DEADLINE {
        lagging.until_ms = model.now_ms.saturating_add(TIMEOUT_MS);
    }
    // A manager's status is live information and not part of the replicated state, so it can be shown at once.
    if let Some(watch_message::Body::Manager(_) | watch_message::Body::ManagerLost(_)) = message.body {
        model.cluster.apply(&message);
    }
    let has_changed = lagging.view.apply_owned(message);
    if lagging.view.index >= model.cluster.index {
        show_lagging_view(model);
    } else {
        mark_stale(model);
    }
    has_changed
}

/// Whether the message is a snapshot of the same cluster that is older than the view on the screen.
fn is_older_snapshot(visible_view: &ClusterView, message: &WatchMessage) -> bool {
    let Some(watch_message::Body::Snapshot(snapshot)) = &message.body else { return false };
    let cluster_id = snapshot.objects.iter().find_map(|object| match &object.kind {
        Some(object::Kind::Cluster(cluster)) => Some(cluster.id.as_str()),
        _ => None,
    });
    let is_same_cluster = cluster_id == visible_view.cluster.as_ref().map(|cluster| cluster.id.as_str());
    is_same_cluster && message.index < visible_view.index
}

/// Marks the data on the screen as out of date, because the connected manager has only older data and cannot update it.
fn mark_stale(model: &mut Model) {
    let Some(lagging) = &model.lagging else { return };
    let since_ms = match model.link {
        Link::Stale { since_ms, .. } => since_ms,
        Link::Live | Link::Connecting(_) => model.now_ms,
    };
    model.link = Link::Stale {
        since_ms,
        reason: format!("the connected manager is at #{} and is catching up", lagging.view.index),
    };
}

/// Stops waiting for the connected manager to catch up with the data on the screen, and shows that manager's data.
fn show_lagging_view(model: &mut Model) {
    if let Some(lagging) = model.lagging.take() {
        model.replace_view(lagging.view);
    }
}

/// Stops the timeout for a manager to catch up, because we cannot see its progress without a connection. The timeout
/// starts afresh after reconnecting.
pub fn on_connection_lost(model: &mut Model) {
    if let Some(lagging) = &mut model.lagging {
        lagging.until_ms = NO_DEADLINE;
    }
}

/// If the connected manager's data is still older than the screen's after the timeout, shows it anyway, with a warning.
pub fn accept_older_view(model: &mut Model) {
    let has_timed_out = model.lagging.as_ref().is_some_and(|lagging| model.now_ms >= lagging.until_ms);
    if !has_timed_out {
        return;
    }
    let newer_index = model.cluster.index;
    show_lagging_view(model);
    model.link = Link::Live;
    let text = format!(
        "the data reverted from change #{newer_index} to #{}: the cluster was restored, or this manager is behind",
        model.cluster.index
    );
    model.show_message(Level::Warn, text);
}
