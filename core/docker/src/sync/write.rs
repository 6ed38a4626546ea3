//! Gives a file's value to the Swarm: creates the secret, or rotates it as `secret rotate` does on a Swarm.

use serde_json::Value;
use tonic::{Code, Status};
use wardroom_engine::json;

use super::secret::{SecretError, SecretState, Stage};
use super::{Progress, SwarmSync, SyncedFile, admission};
use crate::names::{labels_of, shown};
use crate::objects::AnySpec;
use crate::owner::{OWNER_LABEL, OwnerLabel, ValueId};
use crate::rotation::step::Rotation;
use crate::rotation::{self, RotationError, Round};
use crate::rotation_journal::{Journal, Phase};
use crate::snapshot::EngineObjects;
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::swarm::compare_values;
use crate::swarm::plan::rotated_services;
use crate::swarm::secrets::{NewVersion, next_version};

impl SwarmSync {
    /// Takes the next step of the secret's rotation: forwards, unless its value is no longer wanted. Returns `None` if
    /// no rotation is running.
    pub(super) async fn continue_rotation(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
        file: Option<&SyncedFile>,
    ) -> Result<Option<SecretState>, SecretError> {
        let Some((version, journal)) = secret.running_rotation() else { return Ok(None) };
        let engine = self.swarm.engine.clone();
        let new = version.name();
        let values = self.copies.values_of(version);
        let is_wanted = file.map_or(!self.copies.is_revoked(version), |file| file.values == values);
        let from = secret.stored_versions().find(|from| from.docker.id == journal.from.id);
        let can_return = from.is_some_and(|from| !self.copies.is_revoked(from));
        if let Some(mut redirected) = redirect(journal, is_wanted, can_return) {
            rotation::store_journal(&engine, &new, &mut redirected, journal.phase).await?;
            return Ok(Some(SecretState::Changed));
        }
        if self.tidy(docker, secret, secret.current(), None).await? {
            return Ok(Some(SecretState::Changed));
        }
        let rotation = Rotation { docker, secret, new: &new.id, journal };
        let timers = self.timers.entry(journal.id.clone()).or_default();
        let mut progress = match rotation::advance(&engine, rotation, &new, timers).await {
            Ok((Round::Waiting(progress), _)) => progress,
            // The journal says what has happened.
            Ok((Round::Changed, _)) | Err(RotationError::Stuck(_) | RotationError::TakenOver) => {
                return Ok(Some(SecretState::Changed));
            }
            Err(error) => return Err(error.into()),
        };
        if journal.is_rollback() {
            let text = format!("{} is being rolled back ({}): {}", new.name, journal.why, progress.text);
            progress = Progress { text, ..progress };
        }
        Ok(Some(SecretState::Waiting(progress)))
    }

    /// Stores the file's value, or begins its rotation. It is in sync if the Swarm's current version has it already.
    pub(super) async fn write(
        &mut self,
        docker: &EngineObjects,
        secret: Option<&VersionedSecret>,
        file: &SyncedFile,
    ) -> Result<SecretState, SecretError> {
        if let Err(refusal) = admission::check(docker, secret, file, &self.owner, self.takes_over) {
            return Ok(SecretState::Refused(refusal.to_string()));
        }
        if let Some(reason) = self.refused.get(&file.values) {
            return Ok(SecretState::Refused(reason.clone()));
        }
        match self.write_value(docker, secret, file).await {
            // Docker refuses the value, for example for its size.
            Err(SecretError::Call(refusal)) if refusal.code() == Code::InvalidArgument => {
                self.refused.insert(file.values.clone(), refusal.message().to_owned());
                Ok(SecretState::Refused(refusal.message().to_owned()))
            }
            other => other,
        }
    }

    async fn write_value(
        &mut self,
        docker: &EngineObjects,
        secret: Option<&VersionedSecret>,
        file: &SyncedFile,
    ) -> Result<SecretState, SecretError> {
        // With the numbers of the cluster, a version has the same name there and in Docker.
        let number = file.values.first().map_or(1, |value| value.version);
        let Some(secret) = secret else {
            self.create(file, number, &Value::Null).await?;
            self.note(file, Stage::Written, None);
            return Ok(SecretState::Changed);
        };
        let mut has_marked = false;
        for version in secret.stored_versions().filter(|version| !version.labels().contains_key(OWNER_LABEL)) {
            has_marked |= self.mark(secret, version, self.copies.values_of(version)).await?;
        }
        // A rotation that was begun before the take-over is continued in the next round.
        if has_marked {
            return Ok(SecretState::Changed);
        }
        if compare_values::is_current(&self.swarm.engine, secret, &file.bytes).await? {
            let current = secret.current().map(|current| current.number);
            for version in secret.stored_versions().filter(|version| Some(version.number) == current) {
                has_marked |= self.mark(secret, version, &file.values).await?;
            }
            self.note(file, Stage::Written, None);
            return Ok(if has_marked { SecretState::Changed } else { SecretState::InSync });
        }
        let (number, name) = next_version(docker, secret, number);
        let labels = [(OWNER_LABEL.to_owned(), self.label(&file.values))].into();
        let new = NewVersion { number, name, value: &file.bytes, labels };
        let (.., journal) = self.swarm.begin_rotation(secret, new, rotated_services(docker, secret), false).await?;
        self.note(file, Stage::Written, Some(journal.id));
        Ok(SecretState::Changed)
    }

    /// Stores the file under its first name.
    pub(super) async fn create(&self, file: &SyncedFile, number: u32, templating: &Value) -> Result<(), Status> {
        let name = shown(&file.name);
        let mut labels = labels_of(name, number);
        labels.insert(OWNER_LABEL.to_owned(), self.label(&file.values));
        self.swarm.create_docker_secret(&file.name, name, &file.bytes, labels, templating).await?;
        self.swarm.audit("secret.create", &file.name, "").await;
        Ok(())
    }

    fn label(&self, values: &[ValueId]) -> String {
        OwnerLabel { owner: self.owner.clone(), values: values.to_vec() }.to_json()
    }

    /// Marks a version as this service's, with what it contains. Returns whether that has changed it. Fails if another
    /// service has been faster.
    async fn mark(&self, secret: &VersionedSecret, version: &Version, values: &[ValueId]) -> Result<bool, SecretError> {
        let text = self.label(values);
        if version.labels().get(OWNER_LABEL) == Some(&text) {
            return Ok(false);
        }
        let mark = |spec: &mut Value| {
            let label = OwnerLabel::from_labels(&json::read::<AnySpec>(spec).labels);
            spec["Labels"][OWNER_LABEL] = Value::from(text.as_str());
            label.is_none_or(|label| label.owner == self.owner)
        };
        let is_marked = self.swarm.engine.edit(&secret.path_of(version), mark).await?;
        if is_marked { Ok(true) } else { Err(RotationError::TakenOver.into()) }
    }
}

/// The journal of a rotation that must not go on as it is. Without a version to return to, it ends where it is, and the
/// chores take the revoked one from the services.
fn redirect(journal: &Journal, is_wanted: bool, can_return: bool) -> Option<Journal> {
    match journal.phase {
        Phase::Rolling if !can_return => Some(Journal { phase: Phase::Done, ..journal.clone() }),
        Phase::Back if !can_return => Some(Journal { phase: Phase::RolledBack, ..journal.clone() }),
        Phase::Rolling if !is_wanted => {
            Some(Journal { phase: Phase::Back, why: "called off".to_owned(), ..journal.clone() })
        }
        _ => None,
    }
}
