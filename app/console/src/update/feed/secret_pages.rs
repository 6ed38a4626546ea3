//! Loads the secrets of a large cluster page by page, because the initial snapshot leaves most of them out. The pages
//! come in name order, so the first rows appear quickly, and neither side has to handle all secrets at once.

use wardroom_api::CallError;
use wardroom_api::v1::{
    Change, Changes, Kind, ListRequest, Object, Secret, SecretsLeftOut, WatchMessage, change, watch_message,
};

use crate::effect::RequestId;
use crate::model::{Dirty, Model, SecretsToLoad};
use crate::operations::{Call, Response};

/// How many secrets to request at a time. This is kept small because a manager cannot apply Raft entries while it
/// collects a page.
const PAGE_SIZE: u32 = 1_000;

/// Must see each cluster event. After a snapshot that leaves secrets out, starts to load them in pages.
///
/// During the loading, this also records which secrets get removed. A page that is already on its way may still contain
/// them, and must not bring them back.
pub fn update_loading(model: &mut Model, message: &WatchMessage) {
    match &message.body {
        Some(watch_message::Body::Snapshot(snapshot)) => {
            if snapshot.left_out.as_ref().is_some_and(|left_out| left_out.all > 0) {
                model.unread_secrets =
                    Some(SecretsToLoad { snapshot_index: message.index, ..SecretsToLoad::default() });
                request_next_page(model);
            } else {
                model.unread_secrets = None;
            }
        }
        Some(watch_message::Body::Changes(changes)) => {
            let Some(loading) = &mut model.unread_secrets else { return };
            for change in &changes.changes {
                if let Some(change::Action::Removed(key)) = &change.action
                    && key.kind() == Kind::Secret
                {
                    loading.removed.insert(key.id.clone());
                }
            }
        }
        _ => {}
    }
}

/// Requests the next page of secrets, if some are not loaded yet. The response to any earlier request will be ignored.
pub fn request_next_page(model: &mut Model) {
    let Some(loading) = &model.unread_secrets else { return };
    let after = loading.after.clone();
    // With `stale`, the connected manager answers from its own replica, even if there is no leader.
    let request = ListRequest { kind: Kind::Secret.into(), stale: true, limit: PAGE_SIZE, after, ..Default::default() };
    let request_id = model.call(Call::List(request));
    if let Some(loading) = &mut model.unread_secrets {
        loading.request_id = Some(request_id);
    }
}

/// Retries the request for a page of secrets if it has failed while the connection stayed up.
pub fn tick(model: &mut Model) {
    if model.must_retry_secret_page() {
        request_next_page(model);
    }
}

pub fn awaits(model: &Model, request_id: RequestId) -> bool {
    model.unread_secrets.as_ref().is_some_and(|loading| loading.request_id == Some(request_id))
}

/// Adds a page of secrets to the view, and requests the next page unless this was the last one.
pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    let Some(mut loading) = model.unread_secrets.take() else { return };
    loading.request_id = None;
    let page = match response {
        Ok(Response::Listed(page)) if page.index >= loading.snapshot_index => page,
        // The request has failed or the page is too old. The next tick repeats the request.
        _ => {
            model.unread_secrets = Some(loading);
            return;
        }
    };
    let is_first_page = loading.after.is_empty();
    let is_last_page = page.next.is_empty();
    loading.after = page.next;

    let added_ids = add_missing_secrets(model, &loading, page.objects);
    // The list of secrets has been left empty since the snapshot. Fill it now that its first rows are known.
    if is_first_page {
        model.sort_all_secrets();
    }
    if is_last_page {
        model.cluster.left_out = SecretsLeftOut::default();
    } else {
        subtract_from_left_out(model, &added_ids);
        model.unread_secrets = Some(loading);
        request_next_page(model);
    }

    model.cluster_changed = true;
    // Draw the first page at once, because the user may be looking at an empty list.
    model.request_frame(if is_first_page { Dirty::Now } else { Dirty::Background });
}

/// Adds a page's secrets to the view, and returns the ids of those that were added. If the event stream has already
/// delivered or removed a secret, it is skipped, because the stream keeps it up to date and the page may be older.
fn add_missing_secrets(model: &mut Model, loading: &SecretsToLoad, secrets: Vec<Object>) -> Vec<String> {
    let mut added_ids = Vec::new();
    let mut changes = Vec::new();
    for secret in secrets {
        let Some(key) = secret.key() else { continue };
        // A source is stored as a secret, but the view keeps sources in a map of their own.
        let is_in_view = model.cluster.secrets.contains_key(&key.id) || model.cluster.sources.contains_key(&key.id);
        if !is_in_view && !loading.removed.contains(&key.id) {
            added_ids.push(key.id);
            changes.push(Change { action: Some(change::Action::Put(secret)) });
        }
    }
    let body = Some(watch_message::Body::Changes(Changes { changes }));
    model.apply(WatchMessage { index: model.cluster.index, body });
    added_ids
}

/// Updates the counts of the secrets that are not loaded yet, now that those in `ids` have been. Otherwise the totals
/// on the screen would count them twice.
fn subtract_from_left_out(model: &mut Model, ids: &[String]) {
    let view = &mut model.cluster;
    let states = &model.states;
    let now_ms = model.now_ms;
    let new_secrets: Vec<&Secret> = ids.iter().filter_map(|id| view.secrets.get(id)).collect();
    let with_value_count = new_secrets.iter().filter(|secret| secret.current != 0).count();
    view.left_out.all = view.left_out.all.saturating_sub(new_secrets.len() as u64);
    view.left_out.current = view.left_out.current.saturating_sub(with_value_count as u64);

    // The snapshot summarizes the missing secrets by state. Each entry of `alike` has the id of one example secret, and
    // the number of missing secrets that are in the same state.
    for (example_id, count) in &mut view.left_out.alike {
        let Some(example) = view.secrets.get(example_id) else { continue };
        let state = states.state(example, now_ms);
        let same_state_count = new_secrets.iter().filter(|secret| states.state(secret, now_ms) == state).count();
        *count = count.saturating_sub(same_state_count as u64);
    }
}
