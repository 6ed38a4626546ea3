//! Chooses what to do with one secret that is synced into a Docker Swarm, each time the Swarm has been read.
//!
//! A running rotation is continued first. Without one, a new value is written if there is one. Otherwise old versions
//! are cleaned up.

use tonic::Status;
use wardroom_engine::EngineError;

use super::cleanup::CleanupSituation;
use super::write::OVERTAKEN;
use super::{Progress, SwarmSync, SyncedFile};
use crate::names::display_name;
use crate::owner::{OWNER_LABEL, OwnerLabel, ValueId};
use crate::revoked_names;
use crate::rotation::RotationError;
use crate::snapshot::EngineObjects;
use crate::snapshot::versions::{Version, VersionedSecret};

/// Why an attempt to sync one secret into the Docker Swarm has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecretError {
    #[error("another client has changed it")]
    ChangedByOtherClient,
    #[error("Docker: {0}")]
    Engine(#[from] EngineError),
    #[error("{}", .0.message())]
    Call(#[from] Status),
    #[error(transparent)]
    Rotation(#[from] RotationError),
}

/// The result of one attempt to sync a secret into the Docker Swarm.
pub(super) enum SecretState {
    /// Something in the Swarm has changed, so the Swarm must be read again before syncing continues.
    Changed,
    /// A rotation of the secret cannot continue yet, for example because a service's new tasks are still starting.
    Waiting(Progress),
    /// The secret's value could not be stored in the Swarm, was rolled back, or was displaced. The text is the reason.
    Refused(String),
    /// Nothing has to be written to the Swarm or cleaned up for this secret at the moment.
    InSync,
}

/// The progress of copying the current value of one secret or config into the Docker Swarm.
pub(super) struct FileState {
    /// The versions of wardroom secrets that are being copied. If they change, this `FileState` is discarded.
    pub(super) values: Vec<ValueId>,
    /// The id of the only rotation that is expected for this secret: the one that this sync task has started, or one
    /// that was already running when the task got the new value. Any other rotation was started by another client.
    rotation_id: Option<String>,
    stage: SyncStage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SyncStage {
    /// The secret's new value has not been written to the Docker Swarm yet.
    New,
    /// The secret's new value has been written to the Docker Swarm, or was already there.
    Written,
    /// The Swarm's services have been updated to the secret's new value. From now on, the secret is no longer reported
    /// as syncing, even if old versions have to be cleaned up later.
    Finished,
}

impl SwarmSync {
    /// Syncs `file` as far as is possible without waiting: continues the secret's running rotation, or writes the file
    /// if it is new, or else cleans up old versions. `secret` is what Docker stores under the file's name.
    ///
    /// Fails with `ChangedByOtherClient` if somebody else has started a rotation of the secret, or has replaced or
    /// deleted the value that this task wrote.
    pub(super) async fn sync_file(
        &mut self,
        docker: &EngineObjects,
        secret: Option<&VersionedSecret>,
        file: &SyncedFile,
    ) -> Result<SecretState, SecretError> {
        let running_rotation_id =
            secret.and_then(VersionedSecret::running_rotation).map(|(_, journal)| journal.id.clone());
        // Remember which rotation was running when this content was first seen. If a different one appears that this
        // task has not started, another client has started it.
        let file_state = self.files.entry(file.name.clone()).or_insert_with(|| FileState {
            values: file.values.clone(),
            rotation_id: running_rotation_id.clone(),
            stage: SyncStage::New,
        });
        let expected_rotation_id = file_state.rotation_id.clone();
        let is_unwritten = file_state.stage == SyncStage::New;

        if let Some(secret) = secret
            && self.owns(secret)
        {
            if running_rotation_id.is_some() && running_rotation_id != expected_rotation_id {
                return Err(SecretError::ChangedByOtherClient);
            }
            if let Some(state) = self.continue_rotation(docker, secret, Some(file)).await? {
                return Ok(state);
            }
        }

        // `InSync` means here that the content needs no writing. Whether Docker still has it is checked below.
        let write_result = if let Some(secret) = secret
            && let Some(rotation_id) = &expected_rotation_id
            && let Some(reason) = self.rollback_reason(secret, rotation_id, file)
        {
            SecretState::Refused(reason)
        } else if is_unwritten {
            self.write_file(docker, secret, file).await?
        } else {
            SecretState::InSync
        };

        match (write_result, secret) {
            (SecretState::InSync, Some(secret)) => self.keep_in_sync(docker, secret, file).await,
            // The file was written in an earlier round, so somebody has deleted the secret since.
            (SecretState::InSync, None) => Err(SecretError::ChangedByOtherClient),
            // The new value was refused, but earlier versions still need their cleanup. In particular, a revoked value
            // must be removed regardless.
            (SecretState::Refused(reason), Some(secret)) => {
                self.sync_without_file(docker, secret).await?;
                Ok(SecretState::Refused(reason))
            }
            (state, _) => Ok(state),
        }
    }

    /// If the rotation `rotation_id` tried to deliver the file's content and has failed, returns the reason.
    fn rollback_reason(&self, secret: &VersionedSecret, rotation_id: &str, file: &SyncedFile) -> Option<String> {
        for version in secret.stored_versions() {
            if self.copies.values_of(version) == file.values
                && let Some(journal) = &version.journal
                && journal.id == rotation_id
                && journal.is_rollback()
                && !journal.failure_reason.starts_with(OVERTAKEN)
            {
                return Some(journal.failure_reason.clone());
            }
        }
        None
    }

    /// Cleans up the old versions of a secret whose file has already been written to the Swarm. Fails if another client
    /// has changed the secret, so that this service no longer owns it or its current version no longer has the file's
    /// content. Marks the file as finished once the cleanup finds nothing to change.
    async fn keep_in_sync(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
        file: &SyncedFile,
    ) -> Result<SecretState, SecretError> {
        let Some(current) = secret.current() else { return Err(SecretError::ChangedByOtherClient) };
        if !self.owns(secret) || self.copies.values_of(current) != file.values {
            return Err(SecretError::ChangedByOtherClient);
        }

        let has_changed =
            self.clean_up_versions(docker, secret, CleanupSituation::FileWritten { current, file }).await?;
        if has_changed {
            return Ok(SecretState::Changed);
        }
        if docker.revoked_names.contains_key(&secret.name) {
            revoked_names::remove(&self.swarm.engine, &secret.name).await?;
        }
        self.set_sync_stage(file, SyncStage::Finished);
        Ok(self.use_of_unknown_value(docker, secret).map_or(SecretState::InSync, SecretState::Refused))
    }

    /// Describes a service with a value that another client has stored under the base name. It may be a leaked one.
    fn use_of_unknown_value(&self, docker: &EngineObjects, secret: &VersionedSecret) -> Option<String> {
        let is_foreign = |version: &&Version| {
            self.copies.values_of(version).is_empty() && !version.labels().contains_key(OWNER_LABEL)
        };
        let name = display_name(&secret.name);
        let id =
            &secret.stored_versions().filter(is_foreign).find(|version| version.docker.spec.name == name)?.docker.id;
        let service = docker.services.iter().find(|service| {
            service.spec.has_version(id)
                || docker.tasks_of(&service.id).any(|task| task.has_container() && task.has_version(id))
        })?;
        Some(format!(
            "{} has an unknown value, because {name} was created again, as by a stack's `file:`; wardroom replaces it \
             once no deployment of that service is running or paused",
            service.spec.name
        ))
    }

    /// Records `stage` as the progress of copying `file` into the Swarm. Also forgets the rotation id stored for
    /// `file`, so that any rotation found running later is taken to be another client's.
    pub(super) fn set_sync_stage(&mut self, file: &SyncedFile, stage: SyncStage) {
        self.files.insert(file.name.clone(), FileState { values: file.values.clone(), rotation_id: None, stage });
    }

    /// Records that `file` is stored in the Swarm as a new version, and that the rotation `rotation_id` is moving the
    /// services to that version.
    pub(super) fn set_written_by_rotation(&mut self, file: &SyncedFile, rotation_id: String) {
        let state =
            FileState { values: file.values.clone(), rotation_id: Some(rotation_id), stage: SyncStage::Written };
        self.files.insert(file.name.clone(), state);
    }

    /// Continues the running rotation, or else cleans up the versions, of a Docker secret for which there is no value
    /// to write, for example because its grant was removed or its value was revoked. Does nothing unless the secret is
    /// labeled as synced by this service.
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
        // Record the name before it is deleted, but do not let a failure delay the revocation.
        let recorded = self.record_name_if_revoked(docker, secret).await;
        let has_changed = self.clean_up_versions(docker, secret, CleanupSituation::NoFile).await?;
        recorded?;
        Ok(if has_changed { SecretState::Changed } else { SecretState::InSync })
    }

    /// Records the secret's name in the Swarm if its latest value is revoked, so that its return is noticed.
    async fn record_name_if_revoked(
        &self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
    ) -> Result<(), EngineError> {
        let Some(latest) = secret.latest() else { return Ok(()) };
        let values: Vec<ValueId> = self.copies.revoked_values_of(latest).cloned().collect();
        if values.is_empty() || docker.revoked_names.contains_key(&secret.name) {
            return Ok(());
        }
        revoked_names::add(&self.swarm.engine, &secret.name, &OwnerLabel { owner: self.owner.clone(), values }).await
    }

    fn owns(&self, secret: &VersionedSecret) -> bool {
        secret.owner().as_ref() == Some(&self.owner)
    }

    /// Whether the Swarm's services have been updated to the secret value in `file`.
    pub(super) fn is_finished(&self, file: &SyncedFile) -> bool {
        self.files.get(&file.name).is_some_and(|state| state.stage == SyncStage::Finished)
    }
}
