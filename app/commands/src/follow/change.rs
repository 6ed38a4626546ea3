//! Waits until a rotation or a revocation has finished or has stalled. A stalled change continues in the cluster after
//! the command has ended.

use wardroom_api::ClusterView;
use wardroom_api::v1::{AuditFilter, AuditRecord, Kind};
use wardroom_report::Report;
use wardroom_view::{Capabilities, copies};

use super::wait::{self, Observation};
use crate::output::Change;
use crate::session::Session;
use crate::time;
use crate::verdict::{self, State, Verdict, VerdictInputs};

/// The state of the cluster at the end of a wait.
pub struct FinalState {
    pub view: Box<ClusterView>,
    /// The audit records, or the reason why they couldn't be read. The list is empty if the records aren't needed to
    /// judge the change.
    records: Result<Vec<AuditRecord>, String>,
    has_stalled: bool,
}

impl FinalState {
    /// Wraps this state in the `VerdictInputs` that the functions in [`verdict`] take, and calls `judge` with them.
    pub fn with_inputs<T>(&self, judge: impl FnOnce(&VerdictInputs<'_>) -> T) -> T {
        let record_refs: Vec<&AuditRecord> = self.records.as_deref().unwrap_or_default().iter().collect();
        let records = match &self.records {
            Ok(_) => Ok(record_refs.as_slice()),
            Err(cause) => Err(cause.as_str()),
        };
        judge(&VerdictInputs { view: &self.view, records, now_ms: time::now_ms(), has_stalled: self.has_stalled })
    }
}

/// Shows the progress of a change until it has finished or stalled. Returns how it ended, and the cluster's state at
/// that point.
///
/// `index` is the Raft index of the change. This only fails if the user presses Ctrl-C, in which case the error
/// suggests running `command` to see the progress.
pub async fn wait(
    change: &Change,
    index: u64,
    command: &str,
    session: &Session,
) -> Result<(Verdict, FinalState), Report> {
    let output = &session.output;
    let mut seen_texts: Vec<String> = Vec::new();
    let observe = |view: &ClusterView| {
        // The audit records don't affect progress, so they are only read for the final verdict.
        let inputs = VerdictInputs { view, records: Ok(&[]), now_ms: time::now_ms(), has_stalled: false };
        let Verdict { state, text, notes } = Verdict::of(change, index, &inputs);
        let State::UnderWay { stall_timeout } = state else {
            return Observation::Done(Box::new(view.clone()));
        };
        // A task that keeps failing makes the counts in the progress text go back and forth. That must not reset the
        // timeout forever, so only a text that we haven't seen before counts as progress.
        if !seen_texts.contains(&text) {
            seen_texts.push(text);
            // Without a live progress line, as in a script, only the notes tell the user why the command is waiting.
            if !output.is_live() {
                output.notes(&notes);
            }
        }
        let newest_text = &seen_texts[seen_texts.len() - 1];
        Observation::Pending { progress: newest_text.clone(), timeout: stall_timeout }
    };
    let on_progress = |text: &String| {
        if output.is_live() {
            output.progress(text);
        }
    };
    let watching = wait::until_stalled(&session.client, copies::KINDS, index, observe, on_progress);
    let result = wait::unless_interrupted(command, watching).await;
    output.end_progress();

    let (mut view, has_stalled) = match result? {
        Ok(view_when_finished) => (view_when_finished, false),
        Err(view_when_stalled) => (view_when_stalled, true),
    };
    let records = if verdict::needs_records(change, &view) {
        read_history(&mut view, session).await.map_err(|error| error.message)
    } else {
        Ok(Vec::new())
    };
    let final_state = FinalState { view, records, has_stalled };
    let verdict = final_state.with_inputs(|inputs| Verdict::of(change, index, inputs));
    Ok((verdict, final_state))
}

/// Returns the audit records. Also fills in `view.monitoring`, which holds the list of backups.
async fn read_history(view: &mut ClusterView, session: &Session) -> Result<Vec<AuditRecord>, Report> {
    if Capabilities::of(view).has_monitoring {
        view.monitoring = session.view(&[Kind::Cluster, Kind::Monitoring]).await?.monitoring;
    }
    let (_cluster, records) = session.audit_records(AuditFilter::default()).await?;
    Ok(records)
}
