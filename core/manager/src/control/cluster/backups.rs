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
use crate::backup::{self, BackupEncryption, BackupError, Content};
use crate::context::Context;
use crate::control::forward;
use crate::control::issuer::cluster;
use crate::wire::error::Failure;

type Chunks = BoxStream<'static, Result<v1::BackupChunk, Status>>;

const CHUNK: usize = 64 * 1024;
/// Number of chunks that may wait for a slow reader.
const WAITING: usize = 4;
/// How long a reader may take to accept the next chunk.
const READER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the leader may take to start. It derives a key from the passphrase first, which is slow by design, and
/// slower on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The leader makes the backup, because its state is the newest, and records in the audit chain who receives it.
/// Without a leader, this manager makes the backup from its own state, because that is when backups are needed most.
/// Only this manager's log then records who took it. Each chunk contains the index of the state.
pub(crate) async fn backup(context: &Context, request: Request<v1::BackupRequest>) -> Result<Chunks, Status> {
    let caller = Caller::of(&request);
    let mut request = request.into_inner();
    let open = |mut leader: ControlClient<Channel>, request| async move { leader.backup(request).await };
    let led = match forward::stream_of_leader(context, &caller, &request, START_TIMEOUT, open).await {
        Ok(Some(chunks)) => return Ok(chunks),
        Ok(None) => true,
        Err(status) if CallError::from(status.clone()).cause() == Some(Cause::NoLeader) => false,
        Err(status) => return Err(status),
    };
    if caller.forwarded {
        forward::decrypt_plaintext(context, &mut request)?;
    }
    made_here(context, &caller, request, led).await
}

async fn made_here(
    context: &Context,
    caller: &Caller,
    request: v1::BackupRequest,
    led: bool,
) -> Result<Chunks, Status> {
    let busy =
        || Failure::Unavailable("another backup is already running; wait until it finishes, then try again".into());
    let permit = context.tables.backup_permit.clone().try_acquire_owned().map_err(|_| busy())?;
    let opens = opens(&request);
    let lock = blocking(move || lock(request)).await?;
    let lock = lock.map_err(|error| Failure::invalid(error.to_string()))?;
    note(context, caller, opens, led).await?;
    let state = context.replica.read(State::clone);
    let index = state.index();
    let cluster_id = context.config.cluster_id.clone();
    let created_at_ms = context.clock.now_ms();
    let master_key = context.keyring.master_key().danger_expose();
    let (sender, chunks) = mpsc::channel(WAITING);
    let runtime = Handle::current();
    let (result_sender, is_whole) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let whole = Content { cluster_id: &cluster_id, created_at_ms, state: &state, master_key: &master_key };
        let out = ChunkSender { index, runtime, sender, waiting: Vec::with_capacity(CHUNK) };
        // Ignore the error: the reader may have disconnected.
        let _ = result_sender.send(backup::write(&whole, lock, out).is_ok());
    });
    let file = ReceiverStream::new(chunks).take_until(context.stop.clone().cancelled_owned());
    Ok(file.map(Ok).chain(stream::once(is_whole).filter_map(error_if_incomplete)).boxed())
}

fn opens(request: &v1::BackupRequest) -> String {
    match request.recipients.len() {
        0 => "for a passphrase".to_owned(),
        1 => "for 1 recipient".to_owned(),
        several => format!("for {several} recipients"),
    }
}

/// With a leader, the access is recorded in the audit chain, and thus in the backup, before the first byte is sent.
async fn note(context: &Context, caller: &Caller, opens: String, led: bool) -> Result<(), Failure> {
    let actor = caller.actor();
    if !led {
        tracing::warn!(
            actor = actor.name,
            from = actor.from,
            opens,
            "creating a backup without a leader; it is not recorded in the audit log"
        );
        return Ok(());
    }
    let command =
        Command::NoteAccess { action: "backup.read".to_owned(), object: cluster(context)?.name, detail: opens };
    context.proposer.propose(actor, command).await?;
    Ok(())
}

/// Ends an incomplete backup with an error, so that it cannot be mistaken for a complete one.
async fn error_if_incomplete(is_whole: Result<bool, RecvError>) -> Option<Result<v1::BackupChunk, Status>> {
    let short = "the backup is incomplete because the client read it too slowly or this manager is stopping; try again";
    (is_whole != Ok(true)).then(|| Err(Status::unavailable(short)))
}

fn lock(mut request: v1::BackupRequest) -> Result<BackupEncryption, BackupError> {
    let passphrase = request.passphrase.take().map(|mut passphrase| SecretBytes::new(passphrase.take()));
    match passphrase.filter(|passphrase| !passphrase.is_empty()) {
        Some(_) if !request.recipients.is_empty() => Err(BackupError::NoKey),
        Some(passphrase) => BackupEncryption::to_passphrase(&passphrase),
        None => BackupEncryption::to_recipients(&request.recipients),
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| Failure::Unavailable("the backup was cancelled because this manager is stopping".into()))
}

/// Splits the written bytes into chunks and sends them.
struct ChunkSender {
    index: u64,
    runtime: Handle,
    sender: mpsc::Sender<v1::BackupChunk>,
    waiting: Vec<u8>,
}

impl Write for ChunkSender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(CHUNK - self.waiting.len());
        self.waiting.extend_from_slice(&bytes[..taken]);
        if self.waiting.len() == CHUNK {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let chunk = v1::BackupChunk { index: self.index, data: std::mem::take(&mut self.waiting) };
        // A stalled reader must not keep the copy of the state and the sealing root in memory, nor block other backups.
        let sent = self.runtime.block_on(self.sender.send_timeout(chunk, READER_TIMEOUT));
        sent.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))
    }
}
