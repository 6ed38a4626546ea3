//! Keeps the last view on the screen while the connected manager is behind it. The view is marked as out of date until
//! the manager has caught up. If the manager does not catch up in time, the cluster itself was restored to an earlier
//! state, and the console shows that state.

use wardroom_api::ClusterView;
use wardroom_api::v1::{WatchMessage, object, watch_message};

use crate::model::{LaggingView, Level, Link, Model};

/// How long a manager may take to catch up. After a restore it never does.
const TIMEOUT_MS: i64 = 3000;
/// Without a connection the wait has no end.
const WAITING: i64 = i64::MAX;

/// Applies a message. Returns false if the message changed nothing.
pub fn apply(model: &mut Model, message: WatchMessage) -> bool {
    if model.lagging.is_none() && begins_earlier(&model.cluster, &message) {
        let view = ClusterView {
            managers: model.cluster.managers.clone(),
            lost_managers: model.cluster.lost_managers.clone(),
            ..ClusterView::default()
        };
        model.lagging = Some(Box::new(LaggingView { view, until_ms: WAITING }));
    }
    let Some(lagging) = &mut model.lagging else { return model.apply(message) };
    if lagging.until_ms == WAITING {
        lagging.until_ms = model.now_ms.saturating_add(TIMEOUT_MS);
    }
    // A manager's report about itself has no index, so it can be applied at once.
    if let Some(watch_message::Body::Manager(_) | watch_message::Body::ManagerLost(_)) = message.body {
        model.cluster.apply(&message);
    }
    let moved = lagging.view.take(message);
    if lagging.view.index >= model.cluster.index {
        show(model);
    } else {
        mark_stale(model);
    }
    moved
}

/// Whether the message is a snapshot of the same cluster that is older than the view on the screen.
fn begins_earlier(shown: &ClusterView, message: &WatchMessage) -> bool {
    let Some(watch_message::Body::Snapshot(snapshot)) = &message.body else { return false };
    let id = snapshot.objects.iter().find_map(|object| match &object.kind {
        Some(object::Kind::Cluster(cluster)) => Some(cluster.id.as_str()),
        _ => None,
    });
    let same = id == shown.cluster.as_ref().map(|cluster| cluster.id.as_str());
    same && message.index < shown.index
}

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

fn show(model: &mut Model) {
    if let Some(lagging) = model.lagging.take() {
        model.show(lagging.view);
    }
}

/// The connection is lost. The next one continues the wait.
pub fn lost(model: &mut Model) {
    if let Some(lagging) = &mut model.lagging {
        lagging.until_ms = WAITING;
    }
}

/// Shows the manager's own view if it did not catch up in time.
pub fn accept_older_view(model: &mut Model) {
    let late = |lagging: &LaggingView| model.now_ms >= lagging.until_ms;
    if !model.lagging.as_deref().is_some_and(late) {
        return;
    }
    let shown = model.cluster.index;
    show(model);
    model.link = Link::Live;
    let text = format!(
        "the data reverted from change #{shown} to #{}: the cluster was restored, or this manager is behind",
        model.cluster.index
    );
    model.show_message(Level::Warn, text);
}
