//! Applies cluster events to the model, and passes answers to the page that asked.

pub mod catch_up;
pub mod records;
pub mod secret_pages;

use wardroom_api::v1::{Change, Kind, WatchMessage, change, object, watch_message};
use wardroom_api::{CallError, CallKind, FeedEvent};

use super::config_text;
use super::operation::{edit, grants};
use super::{lock, logs, reveal};
use crate::effect::RequestId;
use crate::model::activity::HOUR_MS;
use crate::model::motion::Motion;
use crate::model::{Dirty, Level, Link, Model};
use crate::operations::{Call, Response};
use crate::rows::lists;

/// How long after an election the console hears about it at most.
const ELECTION_MS: i64 = 2000;

pub fn apply(model: &mut Model, event: FeedEvent) {
    match event {
        FeedEvent::Connected => {
            lock::connected(model);
            // Only a demo knows the first call, and it has no node without a name. Only a daemon knows the second.
            if model.address.starts_with("unix://") {
                model.demo_probe = Some(model.call(Call::Demo));
                model.daemon_probe = Some(model.call(Call::Daemon));
            }
            // The stream does not name the connected manager, so ask for it once for each connection.
            model.call(Call::Status);
            logs::reconnected(model);
            secret_pages::read(model);
        }
        FeedEvent::Message(message) => {
            if matches!(&message.body, Some(watch_message::Body::Manager(status)) if model.has_later_status(status)) {
                return;
            }
            let touches = touches(model, &message);
            secret_pages::observe(model, &message);
            if !catch_up::apply(model, message) {
                return;
            }
            live(model);
            observe(model);
            if !model.staged.is_empty() {
                grants::drop_outdated_marks(model);
            }
            model.refresh_progress();
            model.cluster_moved |= touches;
            model.wants_frame(Dirty::Background);
        }
        FeedEvent::Lost(reason) => {
            lost(model, &reason);
            if let CallError::Locked(_) = reason {
                lock::refused(model);
            } else {
                lock::lost(model);
            }
        }
    }
}

/// Whether the message may change the rows of the current screen. Audit records come with every change, but most
/// screens list none.
fn touches(model: &Model, message: &WatchMessage) -> bool {
    let records = lists::shown(model).any(|list| list.follows_records);
    let is_record = |change: &Change| match &change.action {
        Some(change::Action::Put(object)) => matches!(object.kind, Some(object::Kind::Audit(_))),
        Some(change::Action::Removed(key)) => key.kind() == Kind::Audit,
        None => true,
    };
    match &message.body {
        Some(watch_message::Body::Changes(changes)) => records || !changes.changes.iter().all(is_record),
        body => body.is_some(),
    }
}

fn live(model: &mut Model) {
    if model.cluster.index == 0 || model.lagging.is_some() {
        return;
    }
    match std::mem::replace(&mut model.link, Link::Live) {
        Link::Live => {}
        Link::Connecting(_) => model.wants_frame(Dirty::Now),
        Link::Stale { .. } => model.show_message(Level::Good, "reconnected"),
    }
}

/// Reports a new leader as information, not as a warning.
fn observe(model: &mut Model) {
    let before = model.leadership.last.clone();
    // A new demo changes its leader while its clock is still hours behind. That is no news.
    let is_past = model.is_demo && model.cluster.leader().is_some_and(|leader| model.now_ms - leader.at_ms > HOUR_MS);
    if let Some(sentence) = model.leadership.observe(&model.cluster, model.now_ms)
        && !is_past
    {
        if let Some(before) = before.filter(|_| model.shows_motion()) {
            model.motions.start(Motion::Replaced { node_id: before.node_id }, model.now_ms);
        }
        model.show_message(Level::Info, sentence);
        // The election was a moment ago. Its message does not hide the result of the change that has caused it.
        if let Some(message) = model.messages.back_mut() {
            message.at_ms -= ELECTION_MS;
        }
    }
}

fn lost(model: &mut Model, reason: &CallError) {
    let text = error_with_hint(reason);
    model.attached = None;
    catch_up::lost(model);
    // While a manager stays locked, every attempt fails for the same reason.
    if model.lock.is_none() {
        model.wants_frame(Dirty::Now);
    }
    match &mut model.link {
        Link::Connecting(why) => *why = Some(text),
        Link::Stale { reason, .. } => *reason = text,
        Link::Live => {
            model.link = Link::Stale { since_ms: model.now_ms, reason: text };
        }
    }
}

/// Returns the error and what to do about it.
pub fn error_with_hint(error: &CallError) -> String {
    match error.hint() {
        Some(hint) => format!("{error}; {hint}"),
        None => error.to_string(),
    }
}

pub fn on_response(model: &mut Model, request_id: RequestId, response: Result<Response, CallError>) {
    if lock::awaits(model, request_id) {
        return lock::on_response(model, response);
    }
    if model.demo_probe == Some(request_id) {
        model.is_demo = response.is_err_and(|error| error.kind() == CallKind::NotFound);
        return;
    }
    if model.daemon_probe == Some(request_id) {
        model.is_embedded = matches!(response, Err(CallError::UnknownCall(_)));
        return;
    }
    if secret_pages::awaits(model, request_id) {
        return secret_pages::on_response(model, response);
    }
    model.wants_frame(Dirty::Now);

    if records::awaits(model, request_id) {
        return records::on_response(model, response);
    }
    if config_text::awaits(model, request_id) {
        return config_text::on_response(model, response);
    }
    if edit::awaits(model, request_id) {
        return edit::config_read(model, response);
    }
    if reveal::awaits(model, request_id) {
        return reveal::on_response(model, response);
    }
    match response {
        Ok(Response::Status(status)) => {
            model.attached = Some(status.answered_by.clone());
            for manager in status.managers {
                if model.has_later_status(&manager) {
                    continue;
                }
                model.cluster.lost_managers.remove(&manager.node_id);
                model.cluster.managers.insert(manager.node_id.clone(), manager);
            }
            for lost in status.lost {
                model.cluster.lost_managers.insert(lost.node_id, lost.reason);
            }
            model.cluster_moved = true;
            observe(model);
        }
        Err(CallError::Locked(_)) => lock::refused(model),
        // No page waits for the answer any more. A token in it is wiped without being shown.
        Ok(_) | Err(_) => {}
    }
}
