//! Sends the waiting messages and the heartbeats. Each receiver has a loop of its own, so that a slow one delays no
//! other.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::timeout;
use wardroom_api::Backoff;
use wardroom_state::command::MonitoringChange;
use wardroom_state::model::monitoring::{Delivery, Destination, Message, MessageKind, ReceiverKind};
use wardroom_view::attention::mute_of;

use super::bodies::{Content, Sender, batch_size};
use super::propose;
use crate::context::Context;
use crate::hooks::AlertRequest;
use crate::wire;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// How long a receiver may take for a test. The caller waits for it.
const TEST_TIMEOUT: Duration = Duration::from_secs(6);
/// How long a loop without work and without heartbeats sleeps.
const FOREVER: Duration = Duration::from_secs(86_400);

pub(super) async fn deliver(context: &Context, mut changes: watch::Receiver<()>) {
    let mut served = BTreeSet::new();
    let mut loops = FuturesUnordered::new();
    loop {
        let names: Vec<String> = context.replica.read(|state| state.monitoring().receivers.keys().cloned().collect());
        for name in names.into_iter().filter(|name| served.insert(name.clone())) {
            loops.push(serve(context, name, changes.clone()));
        }
        tokio::select! {
            biased;
            Some(name) = loops.next() => drop(served.remove(&name)),
            open = changes.changed() => if open.is_err() { return },
        }
    }
}

/// Returns the name once the receiver is removed.
async fn serve(context: &Context, name: String, mut changes: watch::Receiver<()>) -> String {
    let mut backoff = BACKOFF;
    let mut last_beat_ms = context.now_ms();
    while let Some(receiver) = context.replica.read(|state| state.monitoring().receivers.get(&name).cloned()) {
        let destination = &receiver.destination;
        let now_ms = context.now_ms();
        // Heartbeats are due at multiples of their interval, so that a new leader neither adds nor delays one.
        let every_ms = i64::try_from(destination.heartbeat_ms).ok().filter(|every_ms| *every_ms > 0);
        let beat_ms = every_ms.map(|every_ms| (last_beat_ms.min(now_ms) / every_ms + 1).saturating_mul(every_ms));
        let messages: Vec<Message> = receiver.waiting.iter().take(batch_size(destination.kind)).cloned().collect();
        let sent = if let Some(last) = messages.last() {
            send(context, destination, &Content::Messages(&messages)).await.map(|()| Delivery::Messages(last.number))
        } else if receiver.failure.is_some() || beat_ms.is_some_and(|beat_ms| beat_ms <= now_ms) {
            last_beat_ms = now_ms;
            let heartbeat = Content::Heartbeat { every_ms: destination.heartbeat_ms, open: &open_findings(context) };
            send(context, destination, &heartbeat).await.map(|()| Delivery::Heartbeat)
        } else {
            let wait = beat_ms.map_or(FOREVER, |beat_ms| Duration::from_millis(beat_ms.abs_diff(now_ms)));
            let _ = timeout(wait, changes.changed()).await;
            continue;
        };
        let has_failed = sent.is_err();
        let delivery = sent.unwrap_or_else(|error| Delivery::Failed(error.to_string()));
        let is_known = match (&delivery, &receiver.failure) {
            (Delivery::Failed(error), Some((_, known))) => error.starts_with(known.trim_end_matches('…')),
            (delivery, failure) => *delivery == Delivery::Heartbeat && failure.is_none(),
        };
        let is_stored =
            is_known || propose(context, MonitoringChange::NoteDelivery { receiver: name.clone(), delivery }).await;
        if has_failed || !is_stored {
            // A corrected address or a successful test is tried at once.
            changes.mark_unchanged();
            let _ = timeout(backoff.fail(), changes.changed()).await;
        } else {
            backoff.reset();
        }
    }
    name
}

/// The findings of which the receivers were told, and which are not muted since.
fn open_findings(context: &Context) -> Vec<Message> {
    let now_ms = context.now_ms();
    context.replica.read(|state| {
        let shown = wire::monitoring(state).unwrap_or_default();
        let told = state.monitoring().findings.values().filter(|finding| finding.told_as.is_some());
        let open = told.filter(|finding| mute_of(&shown, &finding.name, now_ms).is_none());
        open.map(|finding| finding.message(MessageKind::Began, now_ms)).collect()
    })
}

pub(crate) async fn test(context: &Context, destination: &Destination) -> io::Result<()> {
    let late = || io::Error::other(format!("it did not answer within {} seconds", TEST_TIMEOUT.as_secs()));
    timeout(TEST_TIMEOUT, send(context, destination, &Content::Test)).await.map_err(|_elapsed| late())?
}

async fn send(context: &Context, destination: &Destination, news: &Content<'_>) -> io::Result<()> {
    let cluster = context.replica.read(|state| state.cluster().map(|cluster| cluster.name.clone())).unwrap_or_default();
    let cluster_id = &context.config.cluster_id;
    let sender = Sender { cluster: &cluster, cluster_id, now_ms: context.now_ms() };
    let body = sender.body(destination.kind, news);
    if destination.kind == ReceiverKind::Hook {
        return context.hooks.tell(&destination.target, &body).await;
    }
    let open =
        |sealed: &[u8]| context.keyring.sealing_root().open_forwarded(cluster_id, sealed).map_err(io::Error::other);
    let address = open(&destination.sealed_address)?;
    let key = destination.sealed_key.as_deref().map(open).transpose()?;
    let id = sender.id(news);
    let request =
        AlertRequest { address: &address, key: key.as_ref(), ca_pem: &destination.ca_pem, id: &id, body: &body };
    context.hooks.post(request).await
}
