//! Waits until all managers have switched to a new encryption key, and prints a line for each one that has.

use wardroom_api::ClusterView;
use wardroom_report::Report;

use super::Verbosity;
use super::change::Watch;
use crate::output::{Change, KeyTarget};
use crate::session::Session;
use crate::verdict::Verdict;
use crate::verdict::keys::{KeyProgress, key_progress};

/// Waits for the managers to apply `change`, which gives them the keys of `target`. Returns its verdict, and how far
/// each manager got. `index` is the Raft index of the change.
pub async fn wait(
    change: &Change,
    target: KeyTarget,
    index: u64,
    verbosity: Verbosity,
    session: &Session,
) -> Result<(Verdict, KeyProgress), Report> {
    let output = &session.output;
    let is_shown = verbosity == Verbosity::Normal && session.target.capabilities().reports_disk_keys;
    let mut progress = KeyProgress::default();
    let show = |view: &ClusterView, verdict: &Verdict| {
        let before = std::mem::replace(&mut progress, key_progress(view, target));
        if !is_shown {
            return;
        }
        for manager in progress.done().filter(|manager| before.done().all(|done| done.node_id != manager.node_id)) {
            output.info(&manager.finished_text());
        }
        if verdict.is_under_way() {
            output.progress(&progress.text());
        }
    };
    let verdict = Watch::default().wait(change, index, "wardroom swarm dek", session, show).await?;
    Ok((verdict, progress))
}

/// A change of the key that the managers' disks require, which the cluster has accepted at the Raft index `index`.
pub struct LockChange {
    pub index: u64,
    pub target: KeyTarget,
}

impl LockChange {
    /// Waits until every manager that is up has applied the change to its disk.
    pub async fn wait(&self, verbosity: Verbosity, session: &Session) -> Result<(), Report> {
        let (verdict, _) = wait(&Change::Lock(self.target), self.target, self.index, verbosity, session).await?;
        session.output.notes(&verdict.notes);
        verdict.into_result()
    }
}
