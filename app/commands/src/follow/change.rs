//! Waits until the verdict on a rotation or a revocation is final, or until the change makes no more progress. In that
//! case it continues without the command.

use wardroom_api::ClusterView;
use wardroom_api::v1::{AuditFilter, AuditRecord, Kind};
use wardroom_report::Report;
use wardroom_view::{Capabilities, copies};

use super::wait::{self, Observation};
use crate::output::Change;
use crate::session::Session;
use crate::time;
use crate::verdict::{self, Facts, State, Verdict};

/// The cluster at the end of a wait.
pub struct Ending {
    pub view: Box<ClusterView>,
    records: Result<Vec<AuditRecord>, String>,
    has_stalled: bool,
}

impl Ending {
    /// Calls `judge` with the facts for a verdict.
    pub fn with_facts<T>(&self, judge: impl FnOnce(&Facts<'_>) -> T) -> T {
        let all: Vec<&AuditRecord> = self.records.iter().flatten().collect();
        let records = match &self.records {
            Ok(_) => Ok(all.as_slice()),
            Err(cause) => Err(cause.as_str()),
        };
        judge(&Facts { view: &self.view, records, now_ms: time::now_ms(), has_stalled: self.has_stalled })
    }
}

/// `index` is the Raft index of the change, and `command` shows its progress. Fails only if the user interrupts.
pub async fn wait(change: &Change, index: u64, command: &str, session: &Session) -> Result<(Verdict, Ending), Report> {
    let output = &session.output;
    let mut steps: Vec<String> = Vec::new();
    let observe = |view: &ClusterView| {
        let facts = Facts { view, records: Ok(&[]), now_ms: time::now_ms(), has_stalled: false };
        let Verdict { state: State::UnderWay { patience }, text, notes } = Verdict::of(change, index, &facts) else {
            return Observation::Done(Box::new(view.clone()));
        };
        // A task that fails again and again moves the numbers back and forth, which is no progress.
        if !steps.contains(&text) {
            steps.push(text);
            if !output.is_live() {
                output.notes(&notes);
            }
        }
        Observation::Pending { progress: steps[steps.len() - 1].clone(), timeout: patience }
    };
    let following = wait::until_stalled(&session.client, copies::KINDS, index, observe, |text| {
        if output.is_live() {
            output.progress(text);
        }
    });
    let ended = wait::unless_interrupted(command, following).await;
    output.end_progress();
    let (mut view, has_stalled) = match ended? {
        Ok(view) => (view, false),
        Err(view) => (view, true),
    };
    let mut records = Ok(Vec::new());
    if verdict::needs_records(change, &view) {
        records = read_history(&mut view, session).await.map_err(|error| error.message);
    }
    let ending = Ending { view, records, has_stalled };
    Ok((ending.with_facts(|facts| Verdict::of(change, index, facts)), ending))
}

/// Returns the audit records, and adds the list of backups to the view.
async fn read_history(view: &mut ClusterView, session: &Session) -> Result<Vec<AuditRecord>, Report> {
    if Capabilities::of(view).has_monitoring {
        view.monitoring = session.view(&[Kind::Cluster, Kind::Monitoring]).await?.monitoring;
    }
    Ok(session.audit_records(AuditFilter::default()).await?.1)
}
