//! Reads the secrets that the first summary leaves out. They come in pages and in the order of their names, so the list
//! soon shows its first rows, and neither the console nor a manager works on all secrets at once.

use wardroom_api::CallError;
use wardroom_api::v1::{
    Change, Changes, Kind, ListRequest, Object, Secret, SecretsLeftOut, WatchMessage, change, watch_message,
};

use crate::effect::RequestId;
use crate::model::{Dirty, Model, UnreadSecrets};
use crate::operations::{Call, Response};

/// The secrets of a page. A manager applies no entries while it collects them.
const PAGE: u32 = 1_000;

/// Starts after a summary. Notes what is removed, because a page on its way may still have it.
pub fn observe(model: &mut Model, message: &WatchMessage) {
    match &message.body {
        Some(watch_message::Body::Snapshot(snapshot)) => {
            let is_summary = snapshot.left_out.as_ref().is_some_and(|left_out| left_out.all > 0);
            let from = message.index;
            model.unread = is_summary.then(|| UnreadSecrets { from, ..UnreadSecrets::default() });
            read(model);
        }
        Some(watch_message::Body::Changes(changes)) => {
            let Some(unread) = &mut model.unread else { return };
            let removed = changes.changes.iter().filter_map(|change| match &change.action {
                Some(change::Action::Removed(key)) if key.kind() == Kind::Secret => Some(key.id.clone()),
                _ => None,
            });
            unread.removed.extend(removed);
        }
        _ => {}
    }
}

/// Asks for the next page. An earlier call no longer counts.
pub fn read(model: &mut Model) {
    let Some(after) = model.unread.as_ref().map(|unread| unread.after.clone()) else { return };
    let page = ListRequest { kind: Kind::Secret.into(), stale: true, limit: PAGE, after, ..ListRequest::default() };
    let call = model.call(Call::List(page));
    model.unread.iter_mut().for_each(|unread| unread.call = Some(call));
}

/// Repeats a call that has failed on a connection that still exists.
pub fn tick(model: &mut Model) {
    if model.lacks_secrets() {
        read(model);
    }
}

pub fn awaits(model: &Model, request_id: RequestId) -> bool {
    model.unread.as_ref().is_some_and(|unread| unread.call == Some(request_id))
}

pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    let Some(mut unread) = model.unread.take() else { return };
    unread.call = None;
    let page = match response {
        Ok(Response::Listed(page)) if page.index >= unread.from => page,
        _ => return model.unread = Some(unread),
    };
    let is_first = std::mem::replace(&mut unread.after, page.next).is_empty();
    let is_new = |id: &String| {
        !unread.removed.contains(id)
            && !model.cluster.secrets.contains_key(id)
            && !model.cluster.sources.contains_key(id)
    };
    let keyed = page.objects.into_iter().filter_map(|secret| Some((secret.key()?.id, secret)));
    let (ids, new): (Vec<String>, Vec<Object>) = keyed.filter(|(id, _)| is_new(id)).unzip();
    let put = |secret| Change { action: Some(change::Action::Put(secret)) };
    let body = Some(watch_message::Body::Changes(Changes { changes: new.into_iter().map(put).collect() }));
    model.apply(WatchMessage { index: model.cluster.index, body });
    if is_first {
        model.order_secrets();
    }
    if unread.after.is_empty() {
        model.cluster.left_out = SecretsLeftOut::default();
    } else {
        count_as_read(model, &ids);
        model.unread = Some(unread);
        read(model);
    }
    model.cluster_moved = true;
    // The user may look at a list that is still empty.
    model.wants_frame(if is_first { Dirty::Now } else { Dirty::Background });
}

/// Takes these secrets out of the numbers of those that are left out.
fn count_as_read(model: &mut Model, ids: &[String]) {
    let view = &mut model.cluster;
    let states = &model.states;
    let now_ms = model.now_ms;
    let read: Vec<&Secret> = ids.iter().filter_map(|id| view.secrets.get(id)).collect();
    let less = |number: &mut u64, secrets: usize| *number = number.saturating_sub(secrets as u64);
    less(&mut view.left_out.all, read.len());
    less(&mut view.left_out.current, read.iter().filter(|secret| secret.current != 0).count());
    for (id, others) in &mut view.left_out.alike {
        let state = view.secrets.get(id).map(|secret| states.state(secret, now_ms));
        less(others, read.iter().filter(|secret| Some(states.state(secret, now_ms)) == state).count());
    }
}
