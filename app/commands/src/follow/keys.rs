//! Waits until all managers have switched to a new encryption key, and names the managers that haven't. We don't wait
//! for managers that are down.

use wardroom_api::ClusterView;
use wardroom_api::v1::Kind;
use wardroom_report::Report;

use super::wait::{self, Observation};
use crate::session::Session;
use crate::verdict::keys::{KeyProgress, KeyTarget, incomplete_error, key_progress};

const WATCHED_KINDS: &[Kind] = &[Kind::Cluster, Kind::Node];

/// Waits for the managers to apply a key change, and returns how far each of them got.
///
/// The wait ends when every manager that is up has finished, or when progress stalls. The change itself continues in
/// the cluster either way. Unless `quiet` is set, a line is printed for each manager that finishes.
pub async fn wait(target: KeyTarget, quiet: bool, session: &mut Session) -> KeyProgress {
    // The managers of a Docker Swarm apply the change immediately, and report no progress.
    if !session.target.capabilities().reports_disk_keys {
        return KeyProgress::default();
    }

    let observe = |view: &ClusterView| {
        let progress = key_progress(view, target);
        if progress.is_complete() {
            Observation::Done(progress)
        } else {
            Observation::Pending { timeout: progress.stall_timeout(), progress }
        }
    };
    let client = session.client.clone();
    let mut previous = KeyProgress::default();
    let on_progress = |current: &KeyProgress| {
        if !quiet {
            report_progress(&previous, current, session);
        }
        previous.clone_from(current);
    };
    let final_progress = match wait::until_stalled(&client, WATCHED_KINDS, target.index, observe, on_progress).await {
        Ok(completed) => completed,
        Err(view_when_stalled) => key_progress(&view_when_stalled, target),
    };
    if !quiet {
        report_progress(&previous, &final_progress, session);
    }
    session.output.end_progress();
    final_progress
}

/// Prints a line for each manager that has switched to the new keys between `before` and `now`. On a terminal, also
/// updates the progress line.
fn report_progress(before: &KeyProgress, now: &KeyProgress, session: &mut Session) {
    for manager in now.done() {
        let was_done = before.done().any(|earlier| earlier.node_id == manager.node_id);
        if !was_done {
            session.output.info(&manager.finished_text());
        }
    }
    if session.output.is_live() && !now.is_complete() {
        session.output.progress(&now.text());
    }
}

/// Fails unless every manager has switched to the new keys. If all that haven't are down, prints a note instead,
/// because they switch when they return. `change_text` starts the error message.
pub fn check(change_text: &str, progress: &KeyProgress, session: &mut Session) -> Result<(), Report> {
    if progress.is_complete() || !session.target.capabilities().reports_disk_keys {
        return Ok(());
    }
    if progress.only_down_managers_left() {
        let managers = progress.pending_text();
        session.output.note(&format!("these managers will apply the change when they are back online: {managers}"));
        return Ok(());
    }
    Err(incomplete_error(&format!("{change_text}, but not every manager has applied the change yet"), progress))
}
