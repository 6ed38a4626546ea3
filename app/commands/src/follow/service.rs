//! Waits until a changed service runs as it should, and reports the result as Docker's command line does.

use serde_json::{Value, json};
use wardroom_api::v1;
use wardroom_report::Report;

use super::Verbosity;
use super::change::{Watch, show_progress};
use crate::output::Change;
use crate::session::Session;

/// A change to a service that the cluster has accepted, but may not have rolled out yet.
#[derive(Clone, Debug)]
pub struct ServiceChange {
    pub service_id: String,
    /// The Raft index of the change, or 0 if nothing was changed. With 0, the wait checks the service as it is now.
    pub index: u64,
    /// The service's update status from before this change.
    pub before: Option<v1::UpdateStatus>,
}

impl ServiceChange {
    pub fn change(&self) -> Change {
        Change::Service { id: self.service_id.clone(), earlier_update: self.before.clone() }
    }
}

/// Waits until the changed service has reached a final status. Succeeds if the service has converged, or if it is a job
/// that has completed, and fails otherwise.
pub async fn wait(
    change: &ServiceChange,
    watch: &mut Watch,
    verbosity: Verbosity,
    session: &Session,
) -> Result<(), Report> {
    let command = format!("wardroom service ps {}", change.service_id);
    let show = |_: &_, verdict: &_| {
        if verbosity == Verbosity::Normal {
            show_progress(verdict, session);
        }
    };
    let verdict = watch.wait(&change.change(), change.index, &command, session, show).await?;
    if verbosity == Verbosity::Normal {
        session.output.notes(&verdict.notes);
    }
    verdict.into_result()
}

/// Tells the user that a change continues in the background, and that `command` shows its progress.
pub fn note_accepted(session: &mut Session, command: &str, verbosity: Verbosity) {
    if verbosity == Verbosity::Normal {
        let text = format!("the change was accepted and continues in the background; `{command}` shows its progress");
        session.output.info(&text);
    }
}

/// Adds the fields `converged` and `reason` (the error message) to a JSON document. `outcome` is `None` if the command
/// did not wait, and both fields are then null.
pub fn with_outcome(mut document: Value, outcome: Option<&Result<(), Report>>) -> Value {
    document["converged"] = outcome.map(Result::is_ok).into();
    document["reason"] = match outcome {
        Some(Err(report)) => json!(report.message),
        Some(Ok(())) | None => Value::Null,
    };
    document
}
