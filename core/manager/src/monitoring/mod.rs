//! Runs the leader's loops that notice problems and tell others of them.
//!
//! ```text
//! state, statuses -> view::attention --\
//! audit records ---> activity ---------+-> tracker -> RecordFindings -> waiting messages -> delivery -> receiver
//! values ----------> values -----------/
//! ```
//!
//! A finding and the messages about it are stored in one change, and a message stays until its receiver has accepted
//! it. So the next leader sends what this one could not. While the disks are full, the leader keeps both in
//! memory and sends the messages from there. Nothing here delays a call or a change.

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
use wardroom_api::MONITORING_FORMAT;
use wardroom_state::State;
use wardroom_state::command::{Command, MonitoringChange};
use wardroom_state::event::ObjectKey;

use crate::context::Context;
use crate::replica::{Applied, next_change};

/// Runs while this manager leads.
pub(crate) async fn lead(context: Context) {
    let mut applied = context.replica.subscribe();
    while u32::from(context.replica.read(State::format)) < MONITORING_FORMAT {
        if !next_change(&mut applied, concerns_monitoring).await {
            return;
        }
    }
    let (signal, changes) = watch::channel(());
    let (found, in_values) = watch::channel(None);
    let unrecorded = watch::Sender::default();
    // The other loops need not wake for every entry.
    let pass_on = async {
        while next_change(&mut applied, concerns_monitoring).await {
            signal.send_replace(());
        }
    };
    tokio::select! {
        biased;
        () = pass_on => {}
        () = findings::record(&context, changes.clone(), in_values, &unrecorded) => {}
        () = values::check(&context, found) => {}
        () = delivery::deliver(&context, changes.clone(), &unrecorded) => {}
        () = backups::write_when_due(&context, changes) => {}
    }
}

fn concerns_monitoring(applied: &Applied) -> bool {
    applied.touches(|key| *key == ObjectKey::Monitoring)
}

/// Returns whether the change was confirmed.
async fn propose(context: &Context, change: MonitoringChange) -> bool {
    let proposed = context.proposer.propose_as_system(Command::Monitoring(change)).await;
    proposed.inspect_err(|error| tracing::debug!(%error, "a monitoring record was not confirmed")).is_ok()
}
