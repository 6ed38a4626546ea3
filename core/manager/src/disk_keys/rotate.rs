//! Encrypts the keyring under another unlock key, and rotates this manager's DEK.
//!
//! All new writes use the new DEK, and a new snapshot replaces the data that the old one encrypts. Entries under the
//! old DEK can be removed only after they are committed, so a manager without a quorum keeps both keys.

use std::io;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;
use wardroom_keys::failpoint::reach;
use wardroom_keys::{DecryptError, UnlockKey};

use super::decide::KeyringTarget;
use super::{KeyProgress, update_progress};
use crate::context::Context;
use crate::raft::CompactionError;

/// How long to wait for a snapshot or a log purge before requesting it again. On a full disk the request is dropped, so
/// without a timeout the wait would never end.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);

/// Why a step in changing this manager's keys has failed. The manager's status shows the error until the step succeeds.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeyStepError {
    #[error("cannot write the keyring: {0}; free up space on this manager's disk")]
    WriteKeyring(#[source] io::Error),
    #[error("cannot write the node's key: {0}; free up space on this manager's disk")]
    WriteNodeKey(#[source] io::Error),
    #[error("cannot decrypt the unlock key of epoch {epoch}: {source}")]
    DecryptUnlockKey { epoch: u32, source: DecryptError },
    #[error("data was written with the old DEK in the meantime")]
    OldDekInUse,
    #[error("a snapshot was not taken within {} s; check the free space on this manager's \
        disk", STEP_TIMEOUT.as_secs())]
    SnapshotTimeout,
    #[error("the old log was not purged within {} s; check the free space on this manager's \
        disk", STEP_TIMEOUT.as_secs())]
    PurgeTimeout,
    #[error(transparent)]
    Compaction(#[from] CompactionError),
}

/// Saves the keyring with the unlock key and autolock setting of `target`, and then saves the node's TLS key to match.
///
/// Both are on disk when this function returns. After a crash between the two writes, the next start finishes the
/// change.
pub(super) fn rewrap_keyring(context: &Context, target: &KeyringTarget) -> Result<(), KeyStepError> {
    let new_unlock_key = match &target.new_unlock_key {
        Some(encrypted_key) => Some(decrypt_unlock_key(context, target.epoch, encrypted_key)?),
        None => None,
    };

    reach("kek.saving");
    let result = context.consensus.run_blocking(|| {
        context.keyring.change(|keyring| {
            match &new_unlock_key {
                Some(unlock_key) => keyring.rewrap(&*context.random, unlock_key, target.epoch, target.autolock),
                None => keyring.set_autolock(target.autolock),
            }
            true // the keyring has changed, and must be saved
        })
    });
    result.map_err(KeyStepError::WriteKeyring)?;
    reach("kek.saved");
    tracing::info!(
        epoch = target.epoch,
        locks = target.autolock,
        "this manager's keys are encrypted with the current unlock key"
    );

    save_node_key(context)
}

fn decrypt_unlock_key(context: &Context, epoch: u32, encrypted_key: &[u8]) -> Result<UnlockKey, KeyStepError> {
    let master_key = context.keyring.master_key();
    master_key
        .decrypt_unlock_key(&context.config.cluster_id, epoch, encrypted_key)
        .map_err(|source| KeyStepError::DecryptUnlockKey { epoch, source })
}

/// Adds a new data encryption key (DEK) to the keyring, which keeps the old one too. The change is durable on return.
/// `dek_order` is the number of the cluster's latest request for a new DEK, which this key satisfies.
pub(super) fn begin_rotation(context: &Context, dek_order: u64) -> Result<(), KeyStepError> {
    let now_ms = context.clock.now_ms();
    let result = context.consensus.run_blocking(|| {
        context.keyring.change(|keyring| keyring.begin_dek_rotation(&*context.random, dek_order, now_ms))
    });
    result.map_err(KeyStepError::WriteKeyring)?;
    reach("dek.begun");
    tracing::info!(epoch = context.keyring.dek().epoch(), order = dek_order, "a new DEK is in use");
    Ok(())
}

/// Finishes a DEK rotation: replaces everything on the disk that the old DEK encrypts, and then destroys that DEK. It
/// continues from wherever an earlier attempt stopped.
pub(super) async fn continue_rotation(
    context: &Context,
    progress: &watch::Sender<KeyProgress>,
) -> Result<(), KeyStepError> {
    let epoch = context.keyring.dek().epoch();
    move_data_to_new_dek(context, progress, epoch).await?;

    show_step(progress, "node key");
    save_node_key(context)?;
    reach("dek.node-key");

    show_step(progress, "finish");
    destroy_old_dek(context, epoch)?;
    reach("dek.finished");
    Ok(())
}

/// Gets rid of all log entries and snapshots that are encrypted with an older data encryption key (DEK). It does so by
/// taking a snapshot with the DEK of `epoch`, and purging the old entries.
async fn move_data_to_new_dek(
    context: &Context,
    progress: &watch::Sender<KeyProgress>,
    epoch: u32,
) -> Result<(), KeyStepError> {
    let consensus = &context.consensus;
    show_step(progress, "roll");
    // The loop ends once no entry under an old DEK is left. So a purge is followed by one more round, which removes the
    // emptied log segments and checks again.
    loop {
        let last_old_index = consensus.start_segment_under_new_key().await?;
        reach("dek.rolled");

        // A snapshot can replace the old entries only after they are committed and applied.
        if let Some(index) = last_old_index {
            show_step(progress, "commit");
            context.replica.wait_index(index).await;
        }
        if last_old_index.is_some() || !consensus.snapshot_uses_dek(epoch) {
            show_step(progress, "snapshot");
            let snapshot = consensus.take_snapshot_with_dek(epoch, last_old_index.unwrap_or(0));
            timeout(STEP_TIMEOUT, snapshot).await.map_err(|_elapsed| KeyStepError::SnapshotTimeout)??;
            reach("dek.snapshot");
        }

        let Some(index) = last_old_index else {
            return Ok(());
        };
        show_step(progress, "purge");
        timeout(STEP_TIMEOUT, consensus.purge(index)).await.map_err(|_elapsed| KeyStepError::PurgeTimeout)??;
        reach("dek.purged");
    }
}

/// Shows the current step of the DEK rotation in this manager's status.
fn show_step(sender: &watch::Sender<KeyProgress>, step: &'static str) {
    update_progress(sender, |progress| progress.step = step);
}

/// Saves the node's TLS key: encrypted with the current DEK, or unencrypted if autolock is off.
pub(super) fn save_node_key(context: &Context) -> Result<(), KeyStepError> {
    context.consensus.run_blocking(|| context.keyring.save_node_key()).map_err(KeyStepError::WriteNodeKey)
}

/// Removes the old DEK from the keyring, provided that the log and all snapshots use the DEK of `epoch`.
fn destroy_old_dek(context: &Context, epoch: u32) -> Result<(), KeyStepError> {
    let result = context.consensus.run_if_all_data_uses_dek(epoch, || {
        context.keyring.change(|keyring| keyring.finish_dek_rotation(&*context.random))
    });
    let Some(result) = result else {
        return Err(KeyStepError::OldDekInUse);
    };
    result.map_err(KeyStepError::WriteKeyring)?;
    tracing::info!(epoch, "destroyed the previous DEK, which is no longer needed");
    Ok(())
}
