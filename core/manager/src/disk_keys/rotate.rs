//! Encrypts the keyring under another unlock key, and rotates this manager's DEK.
//!
//! All new writes use the new DEK, and a new snapshot replaces the data that the old one encrypts. Entries under the
//! old DEK can be removed only after they are committed, so a manager without a quorum keeps both keys.

use std::io;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;
use wardroom_keys::failpoint::reach;
use wardroom_keys::{DecryptError, Keyring, UnlockKey};

use super::decide::KeyringTarget;
use super::{KeyProgress, update_progress};
use crate::context::Context;
use crate::raft::CompactionError;

/// How long a snapshot or a purge may take before it is requested again, because a full disk drops the request.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);

/// Why a step has failed. The manager's status shows it until the step succeeds.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeyStepError {
    #[error("cannot write the keyring: {0}; free up space on this manager's disk")]
    WriteKeyring(#[source] io::Error),
    #[error("cannot write the node's key: {0}; free up space on this manager's disk")]
    WriteNodeKey(#[source] io::Error),
    #[error("cannot decrypt the unlock key of epoch {epoch}: {source}")]
    OpenUnlockKey { epoch: u32, source: DecryptError },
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

/// Stores the keyring with the required unlock key and autolock setting. The change is durable when this function
/// returns. The node key is changed right after it. If a crash comes in between, the next start finishes the change.
pub(super) fn rewrap(context: &Context, wanted: &KeyringTarget) -> Result<(), KeyStepError> {
    let key = wanted.encrypted.as_ref().map(|encrypted| open(context, wanted.epoch, encrypted));
    let key = key.transpose()?;
    reach("kek.saving");
    let saved = context.consensus.run_blocking(|| {
        context.keyring.change(|keyring| {
            change(context, keyring, wanted, key.as_ref());
            true
        })
    });
    saved.map_err(KeyStepError::WriteKeyring)?;
    reach("kek.saved");
    tracing::info!(
        epoch = wanted.epoch,
        locks = wanted.locks,
        "this manager's keys are encrypted with the current unlock key"
    );
    rest_node_key(context)
}

fn change(context: &Context, keyring: &mut Keyring, wanted: &KeyringTarget, key: Option<&UnlockKey>) {
    match key {
        Some(key) => keyring.rewrap(&*context.random, key, wanted.epoch, wanted.locks),
        None => keyring.set_autolock(wanted.locks),
    }
}

fn open(context: &Context, epoch: u32, encrypted: &[u8]) -> Result<UnlockKey, KeyStepError> {
    let root = context.keyring.master_key();
    let opened = root.decrypt_unlock_key(&context.config.cluster_id, epoch, encrypted);
    opened.map_err(|source| KeyStepError::OpenUnlockKey { epoch, source })
}

/// Adds a new DEK to the keyring, which keeps the old one too. The change is durable when this function returns.
pub(super) fn begin(context: &Context, order: u64) -> Result<(), KeyStepError> {
    let now_ms = context.clock.now_ms();
    let begun = context.consensus.run_blocking(|| {
        let fresh = |keyring: &mut Keyring| keyring.begin_dek_rotation(&*context.random, order, now_ms);
        context.keyring.change(fresh)
    });
    begun.map_err(KeyStepError::WriteKeyring)?;
    reach("dek.begun");
    tracing::info!(epoch = context.keyring.dek().epoch(), order, "a new DEK is in use");
    Ok(())
}

/// Continues a rotation from the step that an earlier attempt reached, until the end.
pub(super) async fn continue_rotation(
    context: &Context,
    progress: &watch::Sender<KeyProgress>,
) -> Result<(), KeyStepError> {
    let step = |name| update_progress(progress, |current| current.step = name);
    let consensus = &context.consensus;
    let epoch = context.keyring.dek().epoch();
    step("roll");
    loop {
        let old = consensus.start_segment_under_new_key().await?;
        reach("dek.rolled");
        if let Some(upto) = old {
            step("commit");
            context.replica.wait_index(upto).await;
        }
        if old.is_some() || !consensus.snapshot_is_under(epoch) {
            step("snapshot");
            let taken = timeout(STEP_TIMEOUT, consensus.snapshot_under(epoch, old.unwrap_or(0))).await;
            taken.map_err(|_elapsed| KeyStepError::SnapshotTimeout)??;
            reach("dek.snapshot");
        }
        let Some(upto) = old else { break };
        step("purge");
        let purged = timeout(STEP_TIMEOUT, consensus.purge(upto)).await;
        purged.map_err(|_elapsed| KeyStepError::PurgeTimeout)??;
        reach("dek.purged");
    }
    step("node key");
    rest_node_key(context)?;
    reach("dek.node-key");
    step("finish");
    finish(context, epoch)?;
    reach("dek.finished");
    Ok(())
}

/// Encrypts the node's TLS key with the current DEK, or stores it unencrypted if autolock is off.
pub(super) fn rest_node_key(context: &Context) -> Result<(), KeyStepError> {
    let stored = context.consensus.run_blocking(|| context.keyring.rest_node_key());
    stored.map_err(KeyStepError::WriteNodeKey)
}

fn finish(context: &Context, epoch: u32) -> Result<(), KeyStepError> {
    let destroy = || context.keyring.change(|keyring| keyring.finish_dek_rotation(&*context.random));
    match context.consensus.when_all_is_under(epoch, destroy) {
        None => Err(KeyStepError::OldDekInUse),
        Some(Err(error)) => Err(KeyStepError::WriteKeyring(error)),
        Some(Ok(_)) => {
            tracing::info!(epoch, "destroyed the previous DEK, which is no longer needed");
            Ok(())
        }
    }
}
