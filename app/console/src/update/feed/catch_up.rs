//! Keeps the last view on the screen while the connected manager is behind it. The view is marked as out of date until
//! the manager has caught up. If the manager does not catch up in time, the cluster itself was restored to an earlier
//! state, and the console shows that state.

use wardroom_api::ClusterView;
use wardroom_api::v1::{WatchMessage, object, watch_message};

use crate::model::{LaggingView, Level, Link, Model};

/// How long a manager may take to catch up. After a restore from a backup, it never does.
const TIMEOUT_MS: i64 = 3000;
/// The deadline while no timeout is running. The timeout starts with the next message from the manager.
const NO_DEADLINE: i64 = i64::MAX;

/// Applies a message to the view on the screen, or to a separate view while the connected manager is behind. Returns
/// false if the message changed nothing.
pub fn apply(model: &mut Model, message: WatchMessage) -> bool {
    if model.lagging.is_none() && is_older_snapshot(&model.cluster, &message) {
        let view = ClusterView {
            managers: model.cluster.managers.clone(),
            unreachable_managers: model.cluster.unreachable_managers.clone(),
            ..ClusterView::default()
        };
        model.lagging = Some(Box::new(LaggingView { view, until_ms: NO_DEADLINE }));
    }
    let Some(lagging) = &mut model.lagging else { return model.apply(message) };

    if lagging.until_ms == NO_DEADLINE {
        lagging.until_ms = model.now_ms.saturating_add(TIMEOUT_MS);
    }
    // The status of a manager has no Raft index, so it can be shown at once.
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

/// Marks the view on the screen as out of date, because the connected manager is still catching up.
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

/// Replaces the view on the screen with that of the connected manager, which ends the wait.
fn show_lagging_view(model: &mut Model) {
    if let Some(lagging) = model.lagging.take() {
        model.replace_view(lagging.view);
    }
}

/// Stops the timeout while there is no connection. It starts again with the next connection.
pub fn on_connection_lost(model: &mut Model) {
    if let Some(lagging) = &mut model.lagging {
        lagging.until_ms = NO_DEADLINE;
    }
}

/// Shows the manager's older view, with a warning, if the manager has not caught up in time.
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
