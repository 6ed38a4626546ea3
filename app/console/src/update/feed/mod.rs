//! Applies the stream of cluster events to the model, and passes each API response to the module that is waiting for
//! it.

pub mod catch_up;
pub mod records;
pub mod secret_pages;

use wardroom_api::v1::{Change, Kind, StatusResponse, WatchMessage, change, object, watch_message};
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

/// How long it may take the console to learn of an election. The message about a new leader is backdated by this much.
const ELECTION_DELAY_MS: i64 = 2000;

pub fn apply(model: &mut Model, event: FeedEvent) {
    match event {
        FeedEvent::Connected => on_connected(model),
        FeedEvent::Message(message) => on_message(model, message),
        FeedEvent::Lost(reason) => {
            on_connection_lost(model, &reason);
            if let CallError::Locked(_) = reason {
                lock::on_refused_as_locked(model);
            } else {
                lock::on_connection_lost(model);
            }
        }
    }
}

/// Runs after each connection to a manager. Requests the information that the event stream lacks, and resumes the log
/// stream and the loading of secrets if they were interrupted.
fn on_connected(model: &mut Model) {
    lock::on_connected(model);
    // A local socket may belong to a demo, an embedded cluster or a daemon. Two probes tell them apart: only a demo
    // implements `Call::ProbeDemo`, and only a daemon implements `Call::ProbeDaemon`.
    if model.address.starts_with("unix://") {
        model.demo_probe = Some(model.call(Call::ProbeDemo));
        model.daemon_probe = Some(model.call(Call::ProbeDaemon));
    }
    // The stream does not name the connected manager, so ask for it once for each connection.
    model.call(Call::Status);
    logs::resume_stream(model);
    secret_pages::request_next_page(model);
}

/// Applies a message of the watch stream, and updates everything that depends on the view.
fn on_message(model: &mut Model, message: WatchMessage) {
    // Ignore a manager's status that is older than the one we have, which may have come from a status call.
    if let Some(watch_message::Body::Manager(status)) = &message.body
        && model.has_newer_manager_status(status)
    {
        return;
    }
    let affects_rows = may_affect_rows(model, &message);
    secret_pages::update_loading(model, &message);
    let has_changed = catch_up::apply(model, message);
    if !has_changed {
        return;
    }

    mark_live(model);
    report_leader_change(model);
    if !model.staged.is_empty() {
        grants::drop_outdated_edits(model);
    }
    model.refresh_progress();
    model.cluster_changed |= affects_rows;
    model.request_frame(Dirty::Background);
}

/// Whether the message may change the rows of the current screen. This saves a rebuild if the message only adds audit
/// records, which is frequent, and the screen does not list any.
fn may_affect_rows(model: &Model, message: &WatchMessage) -> bool {
    let Some(body) = &message.body else { return false };
    let watch_message::Body::Changes(changes) = body else { return true };
    let screen_lists_records = lists::on_current_screen(model).any(|list| list.follows_records);
    screen_lists_records || !changes.changes.iter().all(affects_only_audit_log)
}

fn affects_only_audit_log(change: &Change) -> bool {
    match &change.action {
        Some(change::Action::Put(object)) => matches!(object.kind, Some(object::Kind::Audit(_))),
        Some(change::Action::Removed(key)) => key.kind() == Kind::Audit,
        None => true,
    }
}

/// Marks the data on the screen as up to date, unless none has arrived yet or the connected manager has only older
/// data.
fn mark_live(model: &mut Model) {
    let has_data = model.cluster.index > 0;
    if !has_data || model.lagging.is_some() {
        return;
    }
    match std::mem::replace(&mut model.link, Link::Live) {
        Link::Live => {}
        Link::Connecting(_) => model.request_frame(Dirty::Now),
        Link::Stale { .. } => model.show_message(Level::Info, "reconnected"),
    }
}

/// If the leader has changed, shows a message and starts the animation on the map.
fn report_leader_change(model: &mut Model) {
    let previous_leader = model.leadership.last.clone();
    let Some(text) = model.leadership.observe(&model.cluster, model.now_ms) else { return };
    // A new demo stages an election as part of its made-up history, with its clock set back by hours. Do not announce
    // that one.
    if model.is_demo && model.cluster.leader().is_some_and(|leader| model.now_ms - leader.at_ms > HOUR_MS) {
        return;
    }

    if let Some(previous_leader) = previous_leader
        && model.shows_motion()
    {
        model.motions.start(Motion::LeaderReplaced { node_id: previous_leader.node_id }, model.now_ms);
    }
    model.show_message(Level::Info, text);
    // The user's own change, such as a step-down, may have caused the election. Backdate this message, so that it
    // counts as older than the result of that change and does not hide it.
    if let Some(message) = model.messages.back_mut() {
        message.at_ms -= ELECTION_DELAY_MS;
    }
}

/// Marks the view as out of date, and stores the reason for display.
fn on_connection_lost(model: &mut Model, error: &CallError) {
    let text = error_with_hint(error);
    model.connected_manager = None;
    catch_up::on_connection_lost(model);
    // The unlock screen needs no redraw: while the manager stays locked, every attempt fails for the same reason.
    if model.lock.is_none() {
        model.request_frame(Dirty::Now);
    }
    match &mut model.link {
        Link::Connecting(reason) => *reason = Some(text),
        Link::Stale { reason, .. } => *reason = text,
        Link::Live => model.link = Link::Stale { since_ms: model.now_ms, reason: text },
    }
}

/// Returns the error and what to do about it.
pub fn error_with_hint(error: &CallError) -> String {
    match error.hint() {
        Some(hint) => format!("{error}; {hint}"),
        None => error.to_string(),
    }
}

/// Passes the response of a call to the module that waits for it.
pub fn on_response(model: &mut Model, request_id: RequestId, response: Result<Response, CallError>) {
    if lock::awaits(model, request_id) {
        return lock::on_response(model, response);
    }
    if model.demo_probe == Some(request_id) {
        // The probe names no node, so a demo answers "not found". Any other server refuses the call altogether.
        model.is_demo = response.is_err_and(|error| error.kind() == CallKind::NotFound);
        return;
    }
    if model.daemon_probe == Some(request_id) {
        // Only a daemon knows this call. Any other local server runs all nodes of its cluster in one process.
        model.is_embedded = matches!(response, Err(CallError::UnknownCall(_)));
        return;
    }
    if secret_pages::awaits(model, request_id) {
        return secret_pages::on_response(model, response);
    }
    model.request_frame(Dirty::Now);

    if records::awaits(model, request_id) {
        return records::on_response(model, response);
    }
    if config_text::awaits(model, request_id) {
        return config_text::on_response(model, response);
    }
    if edit::awaits(model, request_id) {
        return edit::on_response(model, response);
    }
    if reveal::awaits(model, request_id) {
        return reveal::on_response(model, response);
    }
    match response {
        Ok(Response::Status(status)) => apply_status(model, *status),
        Err(CallError::Locked(_)) => lock::on_refused_as_locked(model),
        // Nothing waits for this response any more. If it contains a token, the token is wiped without being shown.
        Ok(_) | Err(_) => {}
    }
}

/// Stores which manager the console is connected to, and the status of every manager.
fn apply_status(model: &mut Model, status: StatusResponse) {
    model.connected_manager = Some(status.answered_by.clone());
    for manager in status.managers {
        if model.has_newer_manager_status(&manager) {
            continue;
        }
        model.cluster.unreachable_managers.remove(&manager.node_id);
        model.cluster.managers.insert(manager.node_id.clone(), manager);
    }
    for lost_manager in status.lost {
        model.cluster.unreachable_managers.insert(lost_manager.node_id, lost_manager.reason);
    }
    model.cluster_changed = true;
    report_leader_change(model);
}
