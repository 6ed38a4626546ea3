//! Sends the waiting alert messages and the heartbeats. Each receiver has its own loop, so that a slow receiver does
//! not delay the others.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::timeout;
use wardroom_api::Backoff;
use wardroom_keys::SecretBytes;
use wardroom_state::command::MonitoringChange;
use wardroom_state::model::monitoring::{
    Delivery, Destination, Message, MessageKind, Receiver, ReceiverKind, Severity,
};
use wardroom_state::{Feature, State};
use wardroom_view::attention::find_active_mute;

use super::bodies::{BodyBuilder, Content, first_batch};
use super::outbox::Outbox;
use super::propose;
use super::unrecorded::UnrecordedFindings;
use crate::context::Context;
use crate::hooks::{AlertError, AlertRequest};
use crate::wire;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// How long an alert receiver may take to accept a test message. It is short, because the operator who asked for the
/// test is waiting.
const TEST_TIMEOUT: Duration = Duration::from_secs(6);
/// How long an alert receiver that is being removed may take to accept its last message. It is short, because the
/// operator who removes it is waiting.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest sleep of a receiver's loop that has nothing to send.
const IDLE_SLEEP: Duration = Duration::from_hours(24);
/// How often a receiver's loop tries again while it is blocked: either because alerts are suspended after a restore, or
/// because the result of a delivery could not be recorded.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Runs one [`ReceiverLoop`] for each receiver, and starts another whenever a receiver is added.
pub(super) async fn run(
    context: &Context,
    mut changes: watch::Receiver<()>,
    unrecorded: &watch::Sender<UnrecordedFindings>,
) {
    let mut running_names = BTreeSet::new();
    let mut loops = FuturesUnordered::new();
    loop {
        let names: Vec<String> = context.replica.read(|state| state.monitoring().receivers.keys().cloned().collect());
        for name in names {
            let is_new = running_names.insert(name.clone());
            if is_new {
                let receiver_loop = ReceiverLoop {
                    context,
                    name,
                    changes: changes.clone(),
                    unrecorded: unrecorded.subscribe(),
                    outbox: Outbox::default(),
                    backoff: BACKOFF,
                    last_heartbeat_ms: context.now_ms(),
                };
                loops.push(receiver_loop.run());
            }
        }

        tokio::select! {
            biased;
            Some(removed_name) = loops.next() => {
                running_names.remove(&removed_name);
            }
            result = changes.changed() => if result.is_err() { return },
        }
    }
}

/// Sends alerts and heartbeats to one receiver, such as a webhook, and records in the cluster state what was delivered.
struct ReceiverLoop<'a> {
    context: &'a Context,
    name: String,
    changes: watch::Receiver<()>,
    unrecorded: watch::Receiver<UnrecordedFindings>,
    outbox: Outbox,
    backoff: Backoff,
    last_heartbeat_ms: i64,
}

impl ReceiverLoop<'_> {
    /// Runs until the receiver is removed, and then returns its name.
    async fn run(mut self) -> String {
        while let Some(receiver) = self.current_receiver() {
            // After a restore from a backup, the original cluster may still be running and alerting the same receivers.
            // So send nothing while the receiver is suspended.
            if self.context.replica.read(|state| state.is_receiver_suspended(&receiver)) {
                self.wait_for_change(RECHECK_INTERVAL).await;
            } else {
                self.deliver_or_wait(&receiver).await;
            }
        }
        self.name
    }

    /// Reads the receiver from the state. Returns `None` if it was removed.
    fn current_receiver(&self) -> Option<Receiver> {
        self.context.replica.read(|state| state.monitoring().receivers.get(&self.name).cloned())
    }

    /// Does the first of these that applies: records the result of an earlier delivery, sends waiting alerts, sends a
    /// heartbeat, or waits for more work. If the result cannot be recorded, it goes on to the other three.
    async fn deliver_or_wait(&mut self, receiver: &Receiver) {
        let destination = &receiver.destination;
        let unrecorded = self.unrecorded.borrow_and_update().clone();
        let unsent = self.outbox.unsent_messages(&receiver.waiting, &unrecorded.changes.messages);

        let mut has_unrecorded_result = false;
        if let Some(delivery) = self.outbox.delivery_to_record(&receiver.waiting) {
            if self.record_delivery(delivery).await {
                return;
            }
            has_unrecorded_result = true;
        }

        // If findings cannot be recorded, the cluster cannot alert. Stop the heartbeats in that case, so that the
        // receiver notices that monitoring is broken.
        let sends_heartbeats = !unrecorded.is_failing;
        let now_ms = self.context.now_ms();
        let next_heartbeat_ms = self.next_heartbeat_ms(destination, now_ms);
        // If the receiver is marked as failing, send it an extra heartbeat to find out whether it works again. That is
        // not needed if it has answered since, and only the record of its answer is missing.
        let needs_probe = receiver.failure.is_some() && !has_unrecorded_result;
        let is_heartbeat_due = needs_probe || next_heartbeat_ms.is_some_and(|at_ms| at_ms <= now_ms);

        let result = if !unsent.is_empty() {
            self.send_messages(destination, &unsent).await
        } else if sends_heartbeats && is_heartbeat_due {
            self.send_heartbeat(receiver, &unrecorded).await
        } else {
            let mut pause = if has_unrecorded_result { RECHECK_INTERVAL } else { IDLE_SLEEP };
            if sends_heartbeats && let Some(at_ms) = next_heartbeat_ms {
                pause = pause.min(Duration::from_millis(at_ms.abs_diff(now_ms)));
            }
            self.wait_for_change(pause).await;
            return;
        };
        match result {
            Ok(()) => self.backoff.reset(),
            Err(error) => self.record_failure_and_pause(&error, receiver).await,
        }
    }

    /// Returns when the next heartbeat is due, or `None` if heartbeats are off for this receiver (an interval of 0).
    ///
    /// Heartbeats are due at multiples of the interval since the Unix epoch, so that a change of leader neither adds
    /// nor delays one.
    fn next_heartbeat_ms(&self, destination: &Destination, now_ms: i64) -> Option<i64> {
        let interval_ms = i64::try_from(destination.heartbeat_ms).ok()?;
        if interval_ms == 0 {
            return None;
        }
        let intervals_until_last_heartbeat = self.last_heartbeat_ms.min(now_ms) / interval_ms;
        Some((intervals_until_last_heartbeat + 1).saturating_mul(interval_ms))
    }

    /// Sends as many of the `unsent` messages as fit into one request. If the receiver refuses them permanently, sends
    /// the first one alone, and drops it if it is refused too.
    async fn send_messages(&mut self, destination: &Destination, unsent: &[Message]) -> Result<(), AlertError> {
        let mut messages = first_batch(destination.kind, unsent);
        let mut result = send(self.context, destination, &Content::Messages(messages)).await;
        if messages.len() > 1 && result.as_ref().is_err_and(is_permanent_refusal) {
            messages = &messages[..1];
            result = send(self.context, destination, &Content::Messages(messages)).await;
        }

        match result {
            Ok(()) => self.outbox.note_accepted(messages, self.context.now_ms()),
            // While the cluster's format cannot record a refusal, the error is returned, and the message is retried.
            Err(error)
                if is_permanent_refusal(&error)
                    && self.context.replica.read(|state| state.supports(Feature::REFUSED_ALERTS)) =>
            {
                self.outbox.note_refused(&messages[0], error.to_string());
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Sends a heartbeat, which tells the receiver that the cluster is alive. If the receiver was marked as failing, a
    /// success also notes that it has recovered.
    async fn send_heartbeat(&mut self, receiver: &Receiver, unrecorded: &UnrecordedFindings) -> Result<(), AlertError> {
        self.last_heartbeat_ms = self.context.now_ms();
        let open = open_alerts(self.context, unrecorded);
        let resolved = self.outbox.recently_resolved(self.last_heartbeat_ms);
        let heartbeat = Content::Heartbeat { every_ms: receiver.destination.heartbeat_ms, open: &open, resolved };
        send(self.context, &receiver.destination, &heartbeat).await?;
        if receiver.failure.is_some() {
            self.outbox.note_recovered();
        }
        Ok(())
    }

    /// Records in the cluster state that sending to the receiver has failed, unless the same error is already there.
    /// Then waits before the next attempt, with backoff.
    async fn record_failure_and_pause(&mut self, error: &AlertError, receiver: &Receiver) {
        let text = error.to_string();
        // A long error is stored truncated and ends with `…`, so compare only the part that was stored.
        let mut is_recorded =
            receiver.failure.as_ref().is_some_and(|(_, stored)| text.starts_with(stored.trim_end_matches('…')));
        if !is_recorded {
            is_recorded = self.record_delivery(Delivery::Failed(text)).await;
        }

        let pause = self.backoff.record_failure().max(error.retry_after.unwrap_or_default());
        let _ = timeout(pause, self.wait_for_repair(&receiver.destination, is_recorded)).await;
    }

    /// Waits until it is worth trying a failing receiver again, which is when an operator has changed its destination
    /// or removed it.
    ///
    /// If `is_failure_recorded`, this also returns when the failure disappears from the cluster state, as it does after
    /// a successful test message.
    async fn wait_for_repair(&mut self, failed_destination: &Destination, is_failure_recorded: bool) {
        while let Some(receiver) = self.current_receiver() {
            let is_failure_cleared = is_failure_recorded && receiver.failure.is_none();
            if receiver.destination != *failed_destination || is_failure_cleared {
                return;
            }
            if self.changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Records in the cluster state what became of a request to this receiver. Returns whether the record was
    /// committed.
    async fn record_delivery(&mut self, delivery: Delivery) -> bool {
        let change = MonitoringChange::NoteDelivery { receiver: self.name.clone(), delivery };
        let is_recorded = propose(self.context, change).await;
        if is_recorded {
            self.outbox.note_delivery_recorded();
        }
        is_recorded
    }

    /// Waits until the monitoring data changes, either in the cluster state or among the changes that the leader holds
    /// only in memory. Gives up after `limit`.
    async fn wait_for_change(&mut self, limit: Duration) {
        tokio::select! {
            biased;
            Ok(()) = self.changes.changed() => {}
            Ok(()) = self.unrecorded.changed() => {}
            () = tokio::time::sleep(limit) => {}
        }
    }
}

/// Whether the receiver has rejected the content of the request, so that sending it again cannot succeed.
fn is_permanent_refusal(error: &AlertError) -> bool {
    error.cause.kind() == ErrorKind::InvalidData
}

/// Returns a message for each alert that is still firing. These are the open findings for which an alert was sent,
/// except for those that are muted now.
fn open_alerts(context: &Context, unrecorded: &UnrecordedFindings) -> Vec<Message> {
    let now_ms = context.now_ms();
    context.replica.read(|state| {
        let monitoring = wire::monitoring_to_proto(state).unwrap_or_default();
        let findings = unrecorded.applied_to(&state.monitoring().findings);
        findings
            .into_values()
            .filter(|finding| {
                finding.notified_severity.is_some() && find_active_mute(&monitoring, &finding.name, now_ms).is_none()
            })
            .map(|finding| finding.message(MessageKind::Began, now_ms))
            .collect()
    })
}

/// Sends a test message, to check that the destination accepts alerts.
pub(crate) async fn send_test(context: &Context, destination: &Destination) -> io::Result<()> {
    send_with_timeout(TEST_TIMEOUT, context, destination, &Content::Test).await
}

/// Sends a last message to a receiver that is being removed, to tell it that no more alerts will come. A failure is not
/// retried, because the receiver is already gone from the cluster state.
pub(crate) async fn send_farewell(context: &Context, destination: &Destination, text: String) -> io::Result<()> {
    let now_ms = context.now_ms();
    let message = Message {
        // This message is never recorded, so it gets no number of its own.
        number: context.replica.read(|state| state.monitoring().last_message),
        kind: MessageKind::Event,
        at_ms: now_ms,
        since_ms: now_ms,
        name: "alerts-changed".to_owned(),
        severity: Severity::Warning,
        text,
        command: "wardroom audit ls".to_owned(),
    };
    send_with_timeout(FAREWELL_TIMEOUT, context, destination, &Content::Messages(&[message])).await
}

async fn send_with_timeout(
    limit: Duration,
    context: &Context,
    destination: &Destination,
    payload: &Content<'_>,
) -> io::Result<()> {
    match timeout(limit, send(context, destination, payload)).await {
        Ok(result) => result.map_err(|error| error.cause),
        Err(_elapsed) => Err(io::Error::other(format!("it did not respond within {} seconds", limit.as_secs()))),
    }
}

/// Formats the payload for the kind of destination, and passes it to the hook or posts it to the address.
async fn send(context: &Context, destination: &Destination, payload: &Content<'_>) -> Result<(), AlertError> {
    let cluster = context.replica.read(|state| state.cluster().map(|cluster| cluster.name.clone())).unwrap_or_default();
    let cluster_id = &context.config.cluster_id;
    let restored_at_ms = context.replica.read(State::outside_held_since_ms);
    let builder = BodyBuilder { cluster: &cluster, cluster_id, restored_at_ms, now_ms: context.now_ms() };
    let body = builder.body(destination.kind, payload);
    if destination.kind == ReceiverKind::Hook {
        return Ok(context.hooks.run_alert_hook(&destination.target, &body).await?);
    }

    let address = decrypt_setting(context, &destination.encrypted_address)?;
    let key = match &destination.encrypted_key {
        Some(encrypted_key) => Some(decrypt_setting(context, encrypted_key)?),
        None => None,
    };
    let id = builder.request_id(payload);
    let request =
        AlertRequest { address: &address, key: key.as_ref(), ca_pem: &destination.ca_pem, id: &id, body: &body };
    context.hooks.post_alert(request).await
}

/// Decrypts the URL or the signing key of an alert receiver. The cluster state stores both encrypted.
fn decrypt_setting(context: &Context, encrypted: &[u8]) -> io::Result<SecretBytes> {
    context.keyring.master_key().decrypt_forwarded(&context.config.cluster_id, encrypted).map_err(io::Error::other)
}
