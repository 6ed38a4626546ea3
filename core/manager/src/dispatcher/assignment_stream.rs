//! Sends a worker its assignments, that is, its tasks and their secret values, whenever they change.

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
use crate::dispatcher::assignments::{AssignmentUpdate, SentAssignments, receipts_for_unsent_files};
use crate::dispatcher::delivery;
use crate::dispatcher::instructions::node_removed_error;
use crate::raft::ProposeError;
use crate::wire::limits;

/// How long each assignment message is delayed while a demo runs in slow motion. Heartbeats and reports are not
/// delayed, so that no worker appears to have failed.
const SLOW_MOTION_PAUSE: Duration = Duration::from_secs(3);

/// One worker's stream of assignments. No messages are queued: a slow worker's next message contains all changes since
/// the last one.
pub(crate) struct AssignmentStream {
    context: Context,
    node: NodeId,
    session_end_token: CancellationToken,
    /// Whether the worker has reported all the files it has (its inventory) in this session, and that report has been
    /// applied.
    has_reported_its_files: watch::Receiver<bool>,
    changes: broadcast::Receiver<ChangedTasks>,
    /// Whether the leader has failed to record as erased some secret files that it withdrew before sending them. If so,
    /// the stream examines all tasks at the next change, which tries again.
    must_retry_erasures: bool,
    sent: SentAssignments,
    transit: TransitEncryptor,
    /// This manager's public key for the stream, which the worker needs to decrypt the values. Only the first message
    /// carries it, and the field is empty afterwards.
    public_key: Vec<u8>,
}

impl AssignmentStream {
    /// Opens the stream of assignment messages for one worker session. The secret values in the messages are encrypted
    /// for `worker_key`, the public key that the worker has sent.
    pub(crate) fn open(
        context: Context,
        node: NodeId,
        session_end_token: CancellationToken,
        has_reported_its_files: watch::Receiver<bool>,
        worker_key: &[u8],
    ) -> Result<impl Stream<Item = Result<v1::AssignmentsMessage, Status>> + use<>, TransitError> {
        let offer = TransitOffer::new(&*context.random);
        let public_key = offer.public().to_vec();
        let changes = context.tables.wakeups.assignments.open(&node);
        let stream = Self {
            context,
            node,
            session_end_token,
            has_reported_its_files,
            changes,
            must_retry_erasures: false,
            sent: SentAssignments::default(),
            transit: offer.encryptor(worker_key)?,
            public_key,
        };

        Ok(stream::unfold(Some(stream), |stream| async {
            let mut stream = stream?;
            match stream.next_message().await? {
                Ok(message) => {
                    // Delay the message if a demo runs in slow motion. Otherwise this wait ends at once.
                    let mut slow_motion = stream.context.consensus.timing.slow_motion();
                    let _ = timeout(SLOW_MOTION_PAUSE, slow_motion.wait_for(|is_on| !is_on)).await;
                    Some((Ok(message), Some(stream)))
                }
                // An error is the last item of the stream.
                Err(status) => Some((Err(status), None)),
            }
        }))
    }

    /// Waits until the worker's assignments change, and returns the message for that change. Returns an error if the
    /// node was removed, and `None` when the session has ended for another reason. Meanwhile it records the erasure of
    /// files that were withdrawn before they were sent.
    async fn next_message(&mut self) -> Option<Result<v1::AssignmentsMessage, Status>> {
        loop {
            let changed = tokio::select! {
                biased;
                () = self.session_end_token.cancelled() => return self.removal_error().map(Err),
                () = self.context.stop.cancelled() => return None,
                // Erasures can be recorded only once the worker has listed its files, so examine all tasks again.
                Ok(()) = self.has_reported_its_files.changed() => ChangedTasks::All,
                changed = wakeups::next(&mut self.changes) => changed,
            };
            let changed = if self.must_retry_erasures { ChangedTasks::All } else { changed };

            let (node, sent) = (&self.node, &mut self.sent);
            let difference = self.context.replica.read(|state| {
                if !state.nodes().contains_key(node) {
                    return None;
                }
                let tasks = sent.changed_task_ids(state, node, changed);
                let update = sent.next_update(state, node, &tasks);
                Some((update, receipts_for_unsent_files(state, &tasks, sent)))
            });
            let Some((update, receipts)) = difference else {
                return Some(Err(node_removed_error(&self.node)));
            };

            self.must_retry_erasures = self.record_erasures(receipts).await.is_err();
            if let Some(update) = update {
                return Some(self.encrypt_update(update));
            }
        }
    }

    /// The error for the worker, if its node has been removed from the cluster.
    fn removal_error(&self) -> Option<Status> {
        let exists = self.context.replica.read(|state| state.nodes().contains_key(&self.node));
        (!exists).then(|| node_removed_error(&self.node))
    }

    /// Builds the message for an update, with its values encrypted for this worker. Only the first message carries this
    /// manager's public key, which the worker needs to decrypt them.
    fn encrypt_update(&mut self, update: AssignmentUpdate) -> Result<v1::AssignmentsMessage, Status> {
        let master_key = self.context.keyring.master_key();
        match delivery::build_message(&master_key, &self.context.config.cluster_id, update, &mut self.transit) {
            Ok(message) => Ok(v1::AssignmentsMessage { transit_key: std::mem::take(&mut self.public_key), ..message }),
            Err(error) => {
                tracing::error!(node = %self.node, %error, "cannot decrypt a secret value");
                Err(Status::internal("this manager cannot decrypt a secret value; see its log"))
            }
        }
    }

    /// Records files as erased that were withdrawn before they were ever sent to this worker.
    ///
    /// An earlier session may have sent such a file, so this does nothing until the worker has reported which files it
    /// has (its inventory). The stream examines all tasks again at that point.
    async fn record_erasures(&self, receipts: Vec<Receipt>) -> Result<(), ProposeError> {
        if !*self.has_reported_its_files.borrow() {
            return Ok(());
        }
        for batch in receipts.chunks(limits::REPORT_ITEMS_MAX) {
            let command = Command::Report {
                node: self.node.clone(),
                tasks: Vec::new(),
                receipts: batch.to_vec(),
                inventory: false,
            };
            if let Err(error) = self.context.proposer.propose_as_system(command).await {
                tracing::debug!(node = %self.node, %error, "could not record an erasure that needs no receipt");
                return Err(error);
            }
        }
        Ok(())
    }
}
