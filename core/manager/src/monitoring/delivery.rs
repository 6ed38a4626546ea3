//! Sends the waiting messages and the heartbeats. Each receiver has a loop of its own, so that a slow one delays no
//! other.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::timeout;
use wardroom_api::Backoff;
use wardroom_state::State;
use wardroom_state::command::MonitoringChange;
use wardroom_state::model::monitoring::{
    Delivery, Destination, Message, MessageKind, Receiver, ReceiverKind, Severity,
};
use wardroom_view::attention::mute_of;

use super::bodies::{Content, Sender, batch};
use super::outbox::Outbox;
use super::propose;
use super::unrecorded::Unrecorded;
use crate::context::Context;
use crate::hooks::{AlertError, AlertRequest};
use crate::wire;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// How long a receiver may take for a test, and for its last message. The caller waits for both.
const TEST_TIMEOUT: Duration = Duration::from_secs(6);
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a loop without work and without heartbeats sleeps.
const FOREVER: Duration = Duration::from_secs(86_400);
/// How often a loop looks whether the cluster is no longer a copy, or has room for its record again.
const RECHECK: Duration = Duration::from_secs(5);

pub(super) async fn deliver(
    context: &Context,
    mut changes: watch::Receiver<()>,
    unrecorded: &watch::Sender<Unrecorded>,
) {
    let mut served = BTreeSet::new();
    let mut loops = FuturesUnordered::new();
    loop {
        let names: Vec<String> = context.replica.read(|state| state.monitoring().receivers.keys().cloned().collect());
        for name in names.into_iter().filter(|name| served.insert(name.clone())) {
            let courier = Courier {
                context,
                name,
                changes: changes.clone(),
                unrecorded: unrecorded.subscribe(),
                outbox: Outbox::default(),
                backoff: BACKOFF,
                last_beat_ms: context.now_ms(),
            };
            loops.push(courier.run());
        }
        tokio::select! {
            biased;
            Some(name) = loops.next() => drop(served.remove(&name)),
            open = changes.changed() => if open.is_err() { return },
        }
    }
}

/// The loop of one receiver.
struct Courier<'a> {
    context: &'a Context,
    name: String,
    changes: watch::Receiver<()>,
    unrecorded: watch::Receiver<Unrecorded>,
    outbox: Outbox,
    backoff: Backoff,
    last_beat_ms: i64,
}

impl Courier<'_> {
    /// Returns the name once the receiver is removed.
    async fn run(mut self) -> String {
        while let Some(receiver) = self.receiver() {
            if self.context.replica.read(|state| state.holds_alerts_of(&receiver)) {
                self.wait(RECHECK).await;
            } else {
                self.step(&receiver).await;
            }
        }
        self.name
    }

    fn receiver(&self) -> Option<Receiver> {
        self.context.replica.read(|state| state.monitoring().receivers.get(&self.name).cloned())
    }

    async fn step(&mut self, receiver: &Receiver) {
        let destination = &receiver.destination;
        let unrecorded = self.unrecorded.borrow_and_update().clone();
        let unsent = self.outbox.unsent(&receiver.waiting, &unrecorded.changes.messages);
        let record = self.outbox.record(&receiver.waiting);
        let is_behind = record.is_some();
        if let Some(delivery) = record
            && self.note(delivery).await
        {
            return;
        }
        let now_ms = self.context.now_ms();
        let beat_ms = self.next_beat_ms(destination, now_ms);
        let is_beat_due =
            beat_ms.is_some_and(|beat_ms| beat_ms <= now_ms) || (receiver.failure.is_some() && !is_behind);
        let sent = if !unsent.is_empty() {
            self.send_messages(destination, &unsent).await
        } else if is_beat_due && !unrecorded.is_failing {
            self.send_heartbeat(receiver, &unrecorded).await
        } else {
            let until_beat =
                beat_ms.filter(|_| !unrecorded.is_failing).map(|at_ms| Duration::from_millis(at_ms.abs_diff(now_ms)));
            return self.wait(until_beat.unwrap_or(FOREVER).min(if is_behind { RECHECK } else { FOREVER })).await;
        };
        match sent {
            Ok(()) => self.backoff.reset(),
            Err(error) => self.pause_after(&error, receiver).await,
        }
    }

    /// Heartbeats are due at multiples of their interval, so that a new leader neither adds nor delays one.
    fn next_beat_ms(&self, destination: &Destination, now_ms: i64) -> Option<i64> {
        let every_ms = i64::try_from(destination.heartbeat_ms).ok().filter(|every_ms| *every_ms > 0)?;
        Some((self.last_beat_ms.min(now_ms) / every_ms + 1).saturating_mul(every_ms))
    }

    /// Sends the first messages. If the receiver refuses them for good, finds the one at fault and drops it.
    async fn send_messages(&mut self, destination: &Destination, unsent: &[Message]) -> Result<(), AlertError> {
        let is_final = |error: &AlertError| error.cause.kind() == ErrorKind::InvalidData;
        let mut messages = batch(destination.kind, unsent);
        let mut sent = send(self.context, destination, &Content::Messages(messages)).await;
        if messages.len() > 1 && sent.as_ref().is_err_and(is_final) {
            messages = &messages[..1];
            sent = send(self.context, destination, &Content::Messages(messages)).await;
        }
        match sent {
            Ok(()) => self.outbox.accepted(messages, self.context.now_ms()),
            // Earlier formats cannot count it.
            Err(error) if is_final(&error) && self.context.replica.read(State::format) >= 7 => {
                self.outbox.refused(&messages[0], error.to_string());
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn send_heartbeat(&mut self, receiver: &Receiver, unrecorded: &Unrecorded) -> Result<(), AlertError> {
        self.last_beat_ms = self.context.now_ms();
        let open = open_findings(self.context, unrecorded);
        let ended = self.outbox.recently_ended(self.last_beat_ms);
        let heartbeat = Content::Heartbeat { every_ms: receiver.destination.heartbeat_ms, open: &open, ended };
        send(self.context, &receiver.destination, &heartbeat).await?;
        if receiver.failure.is_some() {
            self.outbox.works_again();
        }
        Ok(())
    }

    /// Records the error, and waits. Only a corrected receiver or a successful test ends that early.
    async fn pause_after(&mut self, error: &AlertError, receiver: &Receiver) {
        let text = error.to_string();
        let is_known =
            receiver.failure.as_ref().is_some_and(|(_, known)| text.starts_with(known.trim_end_matches('…')));
        let is_recorded = is_known || self.note(Delivery::Failed(text)).await;
        let pause = self.backoff.fail().max(error.retry_after.unwrap_or_default());
        let is_same =
            |now: Receiver| now.destination == receiver.destination && (now.failure.is_some() || !is_recorded);
        let corrected = async { while self.receiver().is_some_and(is_same) && self.changes.changed().await.is_ok() {} };
        let _ = timeout(pause, corrected).await;
    }

    async fn note(&mut self, delivery: Delivery) -> bool {
        let is_stored =
            propose(self.context, MonitoringChange::NoteDelivery { receiver: self.name.clone(), delivery }).await;
        if is_stored {
            self.outbox.recorded();
        }
        is_stored
    }

    async fn wait(&mut self, longest: Duration) {
        tokio::select! {
            biased;
            Ok(()) = self.changes.changed() => {}
            Ok(()) = self.unrecorded.changed() => {}
            () = tokio::time::sleep(longest) => {}
        }
    }
}

/// The findings of which the receivers were told, and which are not muted since.
fn open_findings(context: &Context, unrecorded: &Unrecorded) -> Vec<Message> {
    let now_ms = context.now_ms();
    context.replica.read(|state| {
        let shown = wire::monitoring(state).unwrap_or_default();
        let told = unrecorded.findings(&state.monitoring().findings).into_values().filter(|it| it.told_as.is_some());
        let open = told.filter(|finding| mute_of(&shown, &finding.name, now_ms).is_none());
        open.map(|finding| finding.message(MessageKind::Began, now_ms)).collect()
    })
}

pub(crate) async fn test(context: &Context, destination: &Destination) -> io::Result<()> {
    send_within(TEST_TIMEOUT, context, destination, &Content::Test).await
}

/// Tells a destination that it gets no more alerts. The cluster has no record of it any more, so this is tried once.
pub(crate) async fn farewell(context: &Context, destination: &Destination, text: String) -> io::Result<()> {
    let now_ms = context.now_ms();
    let message = Message {
        number: context.replica.read(|state| state.monitoring().last_message),
        kind: MessageKind::Event,
        at_ms: now_ms,
        since_ms: now_ms,
        name: "alerts-changed".to_owned(),
        severity: Severity::Warning,
        text,
        command: "wardroom audit ls".to_owned(),
    };
    send_within(FAREWELL_TIMEOUT, context, destination, &Content::Messages(&[message])).await
}

async fn send_within(limit: Duration, context: &Context, to: &Destination, news: &Content<'_>) -> io::Result<()> {
    let late = |_elapsed| io::Error::other(format!("it did not respond within {} seconds", limit.as_secs()));
    timeout(limit, send(context, to, news)).await.map_err(late)?.map_err(|error| error.cause)
}

async fn send(context: &Context, destination: &Destination, news: &Content<'_>) -> Result<(), AlertError> {
    let cluster = context.replica.read(|state| state.cluster().map(|cluster| cluster.name.clone())).unwrap_or_default();
    let cluster_id = &context.config.cluster_id;
    let restored_ms = context.replica.read(State::outside_held_since_ms);
    let sender = Sender { cluster: &cluster, cluster_id, restored_ms, now_ms: context.now_ms() };
    let body = sender.body(destination.kind, news);
    if destination.kind == ReceiverKind::Hook {
        return Ok(context.hooks.tell(&destination.target, &body).await?);
    }
    let open = |encrypted: &[u8]| {
        context.keyring.master_key().decrypt_forwarded(cluster_id, encrypted).map_err(io::Error::other)
    };
    let address = open(&destination.encrypted_address)?;
    let key = destination.encrypted_key.as_deref().map(open).transpose()?;
    let id = sender.id(news);
    let request =
        AlertRequest { address: &address, key: key.as_ref(), ca_pem: &destination.ca_pem, id: &id, body: &body };
    context.hooks.post(request).await
}
