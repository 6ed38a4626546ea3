//! Waits until all managers have applied a key change, and names those that have not. Managers that are down are named,
//! but not waited for.

use wardroom_api::ClusterView;
use wardroom_api::v1::Kind;
use wardroom_report::Report;

use super::wait::{self, Observation};
use crate::session::Session;
use crate::verdict::keys::{KeyProgress, KeyTarget, incomplete_error, parts};

const WATCHED: &[Kind] = &[Kind::Cluster, Kind::Node];

/// Waits until every manager has finished, only managers that are down are left, or there is no more progress. The
/// change continues in any case. Unless `quiet` is set, each manager that finishes is reported on its own line.
pub async fn wait(target: KeyTarget, quiet: bool, session: &mut Session) -> KeyProgress {
    // The managers of a Docker Swarm apply the change immediately, and report no progress.
    if !session.target.capabilities().reports_disk_keys {
        return KeyProgress::default();
    }
    let observe = |view: &ClusterView| match parts(view, target) {
        all if all.is_complete() => Observation::Done(all),
        some => Observation::Pending { timeout: some.patience(), progress: some },
    };
    let client = session.client.clone();
    let mut known = KeyProgress::default();
    let ended = wait::until_stalled(&client, WATCHED, target.index, observe, |now| {
        if !quiet {
            report_progress(&known, now, session);
        }
        known.clone_from(now);
    });
    let ended = ended.await.unwrap_or_else(|view| parts(&view, target));
    if !quiet {
        report_progress(&known, &ended, session);
    }
    session.output.end_progress();
    ended
}

/// Reports the managers that have finished since the last view, and on a terminal the progress of the others.
fn report_progress(before: &KeyProgress, now: &KeyProgress, session: &mut Session) {
    let arrived = now.done().filter(|part| !before.done().any(|old| old.node_id == part.node_id));
    for part in arrived {
        session.output.info(&part.arrived());
    }
    if session.output.is_live() && !now.is_complete() {
        session.output.progress(&now.text());
    }
}

/// Checks that every manager has applied `what`. Managers that are down are only named in a note, because they apply
/// the change when they return.
pub fn check(what: &str, parts: &KeyProgress, session: &mut Session) -> Result<(), Report> {
    if parts.is_complete() || !session.target.capabilities().reports_disk_keys {
        return Ok(());
    }
    if parts.only_down_managers_left() {
        let owing = parts.owing_text();
        session.output.note(&format!("these managers will apply the change when they are back online: {owing}"));
        return Ok(());
    }
    Err(incomplete_error(&format!("{what}, but not every manager has applied the change yet"), parts))
}
