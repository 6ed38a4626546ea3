//! Tells the cluster which audit record the forwarder sent last. This runs in a background task, so that it never
//! delays the forwarding itself.

use std::io::Write;
use std::time::Duration;

use tokio::sync::watch;
use wardroom_api::{CallKind, Client, v1};
use wardroom_report::sanitize;

use crate::session::Session;

/// The shortest time between two reports that tell the cluster which audit record was forwarded last. It limits the
/// load, because each report adds an entry to the Raft log.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// A handle to the task that tells the cluster which audit record was forwarded last. The task ends after this handle
/// is dropped.
#[derive(Default)]
pub struct PositionReporter(watch::Sender<u64>);

impl PositionReporter {
    /// Starts a background task that tells the cluster which audit record the forwarder `name` has sent last, beginning
    /// with `sequence`. Nothing is reported if the session is read-only or the cluster has no monitoring.
    pub fn start(session: &Session, name: String, sequence: u64) -> Self {
        let (sender, receiver) = watch::channel(sequence);
        if !session.read_only && session.target.capabilities().has_monitoring {
            tokio::spawn(report_continuously(session.client.clone(), name, receiver));
        }
        Self(sender)
    }

    /// Sets the sequence number of the last record that was sent.
    pub fn update(&self, sequence: u64) {
        self.0.send_replace(sequence);
    }
}

/// Tells the cluster the sequence number of the last forwarded audit record whenever it changes. Retries on failure.
async fn report_continuously(client: Client, name: String, mut last_sent: watch::Receiver<u64>) {
    let mut has_warned = false;
    loop {
        let sequence = *last_sent.borrow_and_update();
        let result = client.call(v1::ReportForwardingRequest { name: name.clone(), sequence }).await;
        if let Err(error) = &result {
            // Older managers refuse this call and write an audit record about the refusal. Forwarding that record would
            // cause another call, and so on forever.
            if error.kind() == CallKind::PermissionDenied {
                return;
            }
            // The cluster refuses to track this forwarder, for example because it already tracks too many.
            if error.kind() == CallKind::Precondition && !has_warned {
                has_warned = true;
                let _ = writeln!(
                    std::io::stderr(),
                    "warning: no alert will be sent if this forwarder stops: {}",
                    sanitize(&error.to_string())
                );
            }
        }

        tokio::time::sleep(REPORT_INTERVAL_MIN).await;
        // Wait for a new sequence number. `changed` fails once `PositionReporter` is dropped, which ends this task.
        if result.is_ok() && last_sent.changed().await.is_err() {
            return;
        }
    }
}
