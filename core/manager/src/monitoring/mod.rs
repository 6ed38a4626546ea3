//! Runs the leader's loops that detect problems, send alerts about them, and write scheduled backups.
//!
//! ```text
//! state, statuses -> view::attention --\
//! audit records ---> activity ---------+-> tracker -> RecordFindings -> waiting messages -> delivery -> receiver
//! values ----------> values -----------/
//! ```
//!
//! A finding and the messages about it are stored in one change. A message stays in the state until its receiver has
//! accepted it, so the next leader sends what this one could not. While the disks are full, the leader keeps findings
//! and messages in memory, and sends the messages from there. Nothing in this module delays a call or a change.

mod activity;
pub(crate) mod backups;
mod bodies;
pub(crate) mod delivery;
mod findings;
mod outbox;
mod tracker;
mod unrecorded;
mod values;

use tokio::sync::watch;
use wardroom_state::Feature;
use wardroom_state::command::{Command, MonitoringChange};
use wardroom_state::event::ObjectKey;

use crate::context::Context;
use crate::replica::{Applied, next_change};

/// Runs all monitoring loops while this manager leads. They start once the state's format supports monitoring.
pub(crate) async fn lead(context: Context) {
    let mut applied = context.replica.subscribe();
    while !context.replica.read(|state| state.supports(Feature::MONITORING)) {
        if !next_change(&mut applied, affects_monitoring).await {
            return;
        }
    }

    let (change_sender, changes) = watch::channel(());
    let (value_findings_sender, value_findings) = watch::channel(None);
    // The findings (problems) that full disks keep out of the cluster state, but whose alerts must still be sent.
    let unrecorded = watch::Sender::default();
    // Filter the applied changes once here, so that the monitoring loops wake only for changes to monitoring data, and
    // not for every log entry.
    let forward_changes = async {
        while next_change(&mut applied, affects_monitoring).await {
            change_sender.send_replace(());
        }
    };
    tokio::select! {
        biased;
        () = forward_changes => {}
        () = findings::run(&context, changes.clone(), value_findings, &unrecorded) => {}
        () = values::run(&context, value_findings_sender) => {}
        () = delivery::run(&context, changes.clone(), &unrecorded) => {}
        () = backups::run(&context, changes) => {}
    }
}

fn affects_monitoring(applied: &Applied) -> bool {
    applied.touches(|key| *key == ObjectKey::Monitoring)
}

/// Proposes the change, and returns whether it was committed.
async fn propose(context: &Context, change: MonitoringChange) -> bool {
    match context.proposer.propose_as_system(Command::Monitoring(change)).await {
        Ok(_) => true,
        Err(error) => {
            tracing::debug!(%error, "a monitoring record was not confirmed");
            false
        }
    }
}
