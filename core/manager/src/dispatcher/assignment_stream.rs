//! Sends a worker its assignments whenever a change that concerns it is applied.

use std::time::Duration;

use futures_util::{Stream, stream};
use tokio::sync::{broadcast, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use wardroom_api::v1;
use wardroom_keys::{TransitEncryptor, TransitError, TransitOffer};
use wardroom_state::command::{Command, Receipt};
use wardroom_state::model::ids::NodeId;

use crate::context::Context;
use crate::context::wakeups::{self, ChangedTasks};
use crate::dispatcher::assignments::{Sent, receipts_for_unsent_files};
use crate::dispatcher::delivery;
use crate::dispatcher::instructions::removed;
use crate::wire::limits;

/// How long a message is held back in slow motion. Heartbeats and reports are not, so no worker seems to have failed.
const SLOW_MOTION_PAUSE: Duration = Duration::from_secs(3);

/// One worker's stream of assignments. No messages are queued: a slow worker's next message contains all changes since
/// the last one.
pub(crate) struct AssignmentStream {
    context: Context,
    node: NodeId,
    over: CancellationToken,
    /// Whether the worker's inventory has been applied.
    inventoried: watch::Receiver<bool>,
    changes: broadcast::Receiver<ChangedTasks>,
    /// Whether an erasure still has to be recorded with the next change.
    is_unsettled: bool,
    sent: Sent,
    transit: TransitEncryptor,
    /// This manager's public key for the first message. The worker needs it to decrypt the values.
    transit_key: Vec<u8>,
}

impl AssignmentStream {
    /// Streams the messages of one session. Only the holder of `transit_key` can decrypt the values.
    pub(crate) fn open(
        context: Context,
        node: NodeId,
        over: CancellationToken,
        inventoried: watch::Receiver<bool>,
        transit_key: &[u8],
    ) -> Result<impl Stream<Item = Result<v1::AssignmentsMessage, Status>> + use<>, TransitError> {
        let offer = TransitOffer::new(&*context.random);
        let offered = offer.public().to_vec();
        let changes = context.tables.wakeups.assignments.open(&node);
        let feed = Self {
            context,
            node,
            over,
            inventoried,
            changes,
            is_unsettled: false,
            sent: Sent::default(),
            transit: offer.encryptor(transit_key)?,
            transit_key: offered,
        };
        Ok(stream::unfold(Some(feed), |feed| async {
            let mut feed = feed?;
            match feed.next().await? {
                Ok(message) => {
                    let mut is_slowed = feed.context.consensus.timing.slow_motion();
                    let _ = timeout(SLOW_MOTION_PAUSE, is_slowed.wait_for(|is_slowed| !is_slowed)).await;
                    Some((Ok(message), Some(feed)))
                }
                Err(status) => Some((Err(status), None)),
            }
        }))
    }

    /// The next message, or `None` when the session is over.
    async fn next(&mut self) -> Option<Result<v1::AssignmentsMessage, Status>> {
        loop {
            let changed = tokio::select! {
                biased;
                () = self.over.cancelled() => None,
                () = self.context.stop.cancelled() => return None,
                Ok(()) = self.inventoried.changed() => Some(ChangedTasks::All),
                changed = wakeups::next(&mut self.changes) => Some(changed),
            };
            let changed = changed.map(|changed| if self.is_unsettled { ChangedTasks::All } else { changed });
            let node = &self.node;
            let sent = &mut self.sent;
            let compared = self.context.replica.read(|state| {
                if !state.nodes().contains_key(node) {
                    return Err(removed(node));
                }
                Ok(changed.map(|changed| {
                    let tasks = sent.changed(state, node, changed);
                    (sent.step(state, node, &tasks), receipts_for_unsent_files(state, &tasks, sent))
                }))
            });
            let (step, unseen) = match compared {
                Ok(compared) => compared?,
                Err(removed) => return Some(Err(removed)),
            };
            self.is_unsettled = !self.settle(unseen).await;
            let Some(step) = step else { continue };
            let root = self.context.keyring.master_key();
            let message = delivery::message(&root, &self.context.config.cluster_id, step, &mut self.transit);
            return Some(match message {
                Ok(message) => {
                    Ok(v1::AssignmentsMessage { transit_key: std::mem::take(&mut self.transit_key), ..message })
                }
                Err(error) => {
                    tracing::error!(node = %self.node, %error, "cannot decrypt a secret value");
                    Err(Status::internal("this manager cannot decrypt a secret value; see its log"))
                }
            });
        }
    }

    /// Confirms the erasure of files that this worker never learned of, because it cannot send receipts for them.
    /// Returns whether that was recorded, or has to wait for the worker's inventory.
    async fn settle(&self, receipts: Vec<Receipt>) -> bool {
        if !*self.inventoried.borrow() {
            return true;
        }
        for receipts in receipts.chunks(limits::REPORTED) {
            let command = Command::Report {
                node: self.node.clone(),
                tasks: Vec::new(),
                receipts: receipts.to_vec(),
                inventory: false,
            };
            if let Err(error) = self.context.proposer.propose_as_system(command).await {
                tracing::debug!(node = %self.node, %error, "could not record an erasure that needs no receipt");
                return false;
            }
        }
        true
    }
}
