//! Takes the next step for one secret: continues its rotation, writes its value, or does its chores, in this order.

use tonic::Status;
use wardroom_engine::EngineError;

use super::{Progress, SwarmSync, SyncedFile};
use crate::owner::ValueId;
use crate::rotation::RotationError;
use crate::snapshot::EngineObjects;
use crate::snapshot::versions::VersionedSecret;

/// Why one secret has made no progress in this round.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecretError {
    #[error("another client has changed it")]
    Changed,
    #[error("Docker: {0}")]
    Engine(#[from] EngineError),
    #[error("{}", .0.message())]
    Call(#[from] Status),
    #[error(transparent)]
    Rotation(#[from] RotationError),
}

/// The state of one secret after a round.
pub(super) enum SecretState {
    /// Something was written, so the Swarm has to be read again.
    Changed,
    Waiting(Progress),
    /// The Swarm does not accept the file, for this reason.
    Refused(String),
    InSync,
}

/// How far the task is with the present content of a file.
pub(super) struct FileState {
    pub(super) values: Vec<ValueId>,
    /// The id of the rotation that was running when the content arrived, or that was begun for it.
    rotation: Option<String>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    New,
    /// The task has given the content to the Swarm, or has found it there.
    Written,
    /// The services have been moved to it. Later chores do not count as syncing.
    Finished,
}

impl SwarmSync {
    pub(super) async fn sync_file(
        &mut self,
        docker: &EngineObjects,
        secret: Option<&VersionedSecret>,
        file: &SyncedFile,
    ) -> Result<SecretState, SecretError> {
        let running = secret.and_then(VersionedSecret::running_rotation).map(|(_, journal)| journal.id.clone());
        let new = || FileState { values: file.values.clone(), rotation: running.clone(), stage: Stage::New };
        let FileState { rotation, stage, .. } = self.files.entry(file.name.clone()).or_insert_with(new);
        let (rotation, stage) = (rotation.clone(), *stage);
        if let Some(secret) = secret.filter(|secret| self.owns(secret)) {
            if running.is_some() && running != rotation {
                return Err(SecretError::Changed);
            }
            if let Some(rotating) = self.continue_rotation(docker, secret, Some(file)).await? {
                return Ok(rotating);
            }
        }
        let rolled_back = secret.and_then(|secret| self.rollback_reason(secret, rotation.as_deref()?, file));
        let written = match rolled_back {
            Some(reason) => SecretState::Refused(reason),
            None if stage == Stage::New => self.write(docker, secret, file).await?,
            None => SecretState::InSync,
        };
        match (written, secret) {
            (SecretState::InSync, Some(secret)) => self.keep_in_sync(docker, secret, file).await,
            (SecretState::InSync, None) => Err(SecretError::Changed),
            // A value that the Swarm does not accept must not hold up the revoke of an earlier one.
            (refused @ SecretState::Refused(_), Some(secret)) => {
                self.sync_without_file(docker, secret).await?;
                Ok(refused)
            }
            (other, _) => Ok(other),
        }
    }

    /// Why the rotation was rolled back, if it was about the file's content.
    fn rollback_reason(&self, secret: &VersionedSecret, rotation: &str, file: &SyncedFile) -> Option<String> {
        let versions = secret.stored_versions().filter(|version| self.copies.values_of(version) == file.values);
        let mut journals = versions.filter_map(|version| version.journal.as_ref());
        journals.find(|journal| journal.id == rotation && journal.is_rollback()).map(|journal| journal.why.clone())
    }

    async fn keep_in_sync(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
        file: &SyncedFile,
    ) -> Result<SecretState, SecretError> {
        let Some(current) = secret.current().filter(|current| self.copies.values_of(current) == file.values) else {
            return Err(SecretError::Changed);
        };
        if self.tidy(docker, secret, Some(current), Some(file)).await? {
            return Ok(SecretState::Changed);
        }
        self.note(file, Stage::Finished, None);
        Ok(SecretState::InSync)
    }

    pub(super) fn note(&mut self, file: &SyncedFile, stage: Stage, rotation: Option<String>) {
        self.files.insert(file.name.clone(), FileState { values: file.values.clone(), rotation, stage });
    }

    /// Looks after a secret whose grant was removed, or that has no value that could be synced.
    pub(super) async fn sync_without_file(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
    ) -> Result<SecretState, SecretError> {
        if !self.owns(secret) {
            return Ok(SecretState::InSync);
        }
        if let Some(state) = self.continue_rotation(docker, secret, None).await? {
            return Ok(state);
        }
        let has_changed = self.tidy(docker, secret, None, None).await?;
        Ok(if has_changed { SecretState::Changed } else { SecretState::InSync })
    }

    fn owns(&self, secret: &VersionedSecret) -> bool {
        secret.owner().as_ref() == Some(&self.owner)
    }

    pub(super) fn is_finished(&self, file: &SyncedFile) -> bool {
        self.files.get(&file.name).is_some_and(|state| state.stage == Stage::Finished)
    }
}
