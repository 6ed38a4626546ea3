//! Streams an encrypted backup of the cluster to an operator.
//!
//! A quorum confirms the state first. The stream is one file in age format, encrypted on this manager.

use std::io::{self, Write};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use tokio::runtime::Handle;
use tokio::sync::oneshot::error::RecvError;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Status};
use wardroom_api::v1::control_client::ControlClient;
use wardroom_api::{CallError, Cause, v1};
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::command::Command;

use crate::auth::caller::Caller;
use crate::backup::{self, BackupContent, BackupEncryption, BackupError};
use crate::context::Context;
use crate::control::forward;
use crate::control::issuer::read_cluster;
use crate::wire::error::Failure;

type Chunks = BoxStream<'static, Result<v1::BackupChunk, Status>>;

const CHUNK_BYTES: usize = 64 * 1024;
/// The number of backup chunks that are buffered for a client that downloads slowly.
const QUEUED_CHUNKS_MAX: usize = 4;
/// How long the client may take to accept the next chunk before the backup is aborted.
const READER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long we wait for the leader to start streaming a backup. It first derives a key from the passphrase, which is
/// slow by design, and even slower on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Streams a backup to the caller. Each chunk contains the Raft index of the state in the backup.
///
/// Normally the leader creates the backup, because its state is the newest, and records the caller in the audit log.
/// Without a leader, this manager uses its own state, because that is when backups are needed most. The caller is then
/// recorded only in this manager's log.
pub(crate) async fn backup(context: &Context, request: Request<v1::BackupRequest>) -> Result<Chunks, Status> {
    let caller = Caller::from_request(&request);
    let mut request = request.into_inner();
    let open = |mut leader: ControlClient<Channel>, request| async move { leader.backup(request).await };
    // The result is `Ok(None)` if this manager leads.
    let is_leader = match forward::open_leader_stream(context, &caller, &request, START_TIMEOUT, open).await {
        Ok(Some(chunks_from_leader)) => return Ok(chunks_from_leader),
        Ok(None) => true,
        Err(status) if CallError::from(status.clone()).cause() == Some(Cause::NoLeader) => false,
        Err(status) => return Err(status),
    };
    if caller.forwarded {
        forward::decrypt_plaintext(context, &mut request)?;
    }
    create_backup(context, &caller, request, is_leader).await
}

/// Creates a backup of this manager's state. A blocking thread writes it while the caller reads the stream.
async fn create_backup(
    context: &Context,
    caller: &Caller,
    request: v1::BackupRequest,
    is_leader: bool,
) -> Result<Chunks, Status> {
    let Ok(permit) = context.tables.backup_permit.clone().try_acquire_owned() else {
        let text = "another backup is already running; wait until it finishes, then try again";
        return Err(Failure::Unavailable(text.into()).into());
    };
    let recipients = describe_recipients(&request);
    let encryption = run_blocking(move || requested_encryption(request)).await?;
    let encryption = encryption.map_err(|error| Failure::invalid(error.to_string()))?;
    record_backup_access(context, caller, recipients, is_leader).await?;

    let state = context.replica.read(State::clone);
    let index = state.index();
    let cluster_id = context.config.cluster_id.clone();
    let created_at_ms = context.clock.now_ms();
    let master_key = context.keyring.master_key().danger_expose();
    let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS_MAX);
    let runtime = Handle::current();
    let (completion_sender, completion) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let backup_content =
            BackupContent { cluster_id: &cluster_id, created_at_ms, state: &state, master_key: &master_key };
        let writer = ChunkSender { index, runtime, sender, buffer: Vec::with_capacity(CHUNK_BYTES) };
        let result = backup::write(&backup_content, encryption, writer);
        // Ignore the error: the reader may have disconnected.
        let _ = completion_sender.send(result.is_ok());
    });

    let file = ReceiverStream::new(chunks).take_until(context.stop.clone().cancelled_owned());
    let final_error = stream::once(completion).filter_map(error_if_incomplete);
    Ok(file.map(Ok).chain(final_error).boxed())
}

/// Says who can decrypt the backup, for the audit log.
fn describe_recipients(request: &v1::BackupRequest) -> String {
    match request.recipients.len() {
        0 => "for a passphrase".to_owned(),
        1 => "for 1 recipient".to_owned(),
        count => format!("for {count} recipients"),
    }
}

/// Records who is downloading a backup.
///
/// The leader writes an audit record before it captures the state, so the backup contains the record of its own
/// creation. Without a leader nothing can be added to the audit log, so we log a warning instead.
async fn record_backup_access(
    context: &Context,
    caller: &Caller,
    recipients: String,
    is_leader: bool,
) -> Result<(), Failure> {
    let actor = caller.actor();
    if !is_leader {
        tracing::warn!(
            actor = actor.name,
            from = actor.from,
            opens = recipients,
            "creating a backup without a leader; it is not recorded in the audit log"
        );
        return Ok(());
    }
    let command = Command::NoteAccess {
        action: "backup.read".to_owned(),
        object: read_cluster(context)?.name,
        detail: recipients,
    };
    context.proposer.propose(actor, command).await?;
    Ok(())
}

/// Ends an incomplete backup with an error, so that it cannot be mistaken for a complete one.
async fn error_if_incomplete(is_complete: Result<bool, RecvError>) -> Option<Result<v1::BackupChunk, Status>> {
    if is_complete == Ok(true) {
        return None;
    }
    let text = "the backup is incomplete because the client read it too slowly or this manager is stopping; try again";
    Some(Err(Status::unavailable(text)))
}

/// Sets up the encryption to either the passphrase or the recipients of the request. Specifying both is an error.
fn requested_encryption(mut request: v1::BackupRequest) -> Result<BackupEncryption, BackupError> {
    let passphrase = request.passphrase.take().map(|mut passphrase| SecretBytes::new(passphrase.take()));
    if let Some(passphrase) = passphrase
        && !passphrase.is_empty()
    {
        if !request.recipients.is_empty() {
            // The text of this error asks for exactly one of the two.
            return Err(BackupError::NoKey);
        }
        return BackupEncryption::to_passphrase(&passphrase);
    }
    BackupEncryption::to_recipients(&request.recipients)
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|_| Failure::Unavailable("the backup was cancelled because this manager is stopping".into()))
}

/// Splits the written bytes into chunks and sends them.
struct ChunkSender {
    index: u64,
    runtime: Handle,
    sender: mpsc::Sender<v1::BackupChunk>,
    buffer: Vec<u8>,
}

impl Write for ChunkSender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(CHUNK_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..count]);
        if self.buffer.len() == CHUNK_BYTES {
            self.flush()?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let chunk = v1::BackupChunk { index: self.index, data: std::mem::take(&mut self.buffer) };
        // Give up if the client stops reading. Otherwise it would block all other backups, and keep our copies of the
        // state and the master key in memory.
        let result = self.runtime.block_on(self.sender.send_timeout(chunk, READER_TIMEOUT));
        result.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))
    }
}
