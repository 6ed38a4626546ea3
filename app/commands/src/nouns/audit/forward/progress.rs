//! Tells the cluster how far the audit records were sent. That never delays a record.

use std::io::Write;
use std::time::Duration;

use tokio::sync::watch;
use wardroom_api::{CallKind, Client, v1};
use wardroom_report::sanitize;

use crate::session::Session;

/// The shortest time between two reports, because each is a log entry.
const PAUSE: Duration = Duration::from_secs(5);

/// The reports end when this is dropped.
#[derive(Default)]
pub struct Progress(watch::Sender<u64>);

impl Progress {
    pub fn start(session: &Session, name: String, sequence: u64) -> Self {
        let (sender, sent) = watch::channel(sequence);
        if !session.read_only && session.target.capabilities().has_monitoring {
            tokio::spawn(report(session.client.clone(), name, sent));
        }
        Self(sender)
    }

    pub fn note(&self, sequence: u64) {
        self.0.send_replace(sequence);
    }
}

async fn report(client: Client, name: String, mut sent: watch::Receiver<u64>) {
    let mut was_refused = false;
    loop {
        let sequence = *sent.borrow_and_update();
        let reported = client.call(v1::ReportForwardingRequest { name: name.clone(), sequence }).await;
        // Earlier managers refuse the call and record that, and each such record would cause the next call.
        if reported.as_ref().is_err_and(|error| error.kind() == CallKind::PermissionDenied) {
            return;
        }
        if let Err(error) = &reported
            && error.kind() == CallKind::Precondition
            && !std::mem::replace(&mut was_refused, true)
        {
            let error = error.to_string();
            let _ = writeln!(
                std::io::stderr(),
                "warning: no alert will be sent if this forwarder stops: {}",
                sanitize(&error)
            );
        }
        tokio::time::sleep(PAUSE).await;
        if reported.is_ok() && sent.changed().await.is_err() {
            return;
        }
    }
}
