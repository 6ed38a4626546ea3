//! Stores a wardroom cluster's secret value in the Swarm: creates the Docker secret, or rotates it in the same way as
//! `wardroom secret rotate`.

use serde_json::Value;
use tonic::{Code, Status};
use wardroom_engine::json;

use super::cleanup::CleanupSituation;
use super::secret::{SecretError, SecretState, SyncStage};
use super::{SwarmSync, SyncedFile, admission};
use crate::names::{display_name, version_labels};
use crate::objects::AnySpec;
use crate::owner::{OWNER_LABEL, OwnerLabel, ValueId};
use crate::rotation::step::Rotation;
use crate::rotation::{self, RotationError, Round};
use crate::rotation_journal::{Journal, Phase};
use crate::snapshot::EngineObjects;
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::stored_values;
use crate::swarm::compare_values;
use crate::swarm::plan::{first_free_version, rotated_services};
use crate::swarm::secrets::NewVersion;

/// Why a rotation is rolled back although nothing is wrong with its value, which the cluster may want again later.
pub(super) const OVERTAKEN: &str = "called off, because the wardroom cluster now provides another version";

impl SwarmSync {
    /// Advances the secret's running rotation by at most one step, or returns `None` if there is no such rotation.
    /// Revoked versions are cleaned up first.
    ///
    /// The rotation is cut short instead if its old version is revoked or deleted, or if its new value is no longer
    /// wanted. `wanted_file` is what the wardroom cluster wants the secret to contain now. If it is `None`, any value
    /// that is not revoked counts as wanted.
    pub(super) async fn continue_rotation(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
        wanted_file: Option<&SyncedFile>,
    ) -> Result<Option<SecretState>, SecretError> {
        let Some((version, journal)) = secret.running_rotation() else { return Ok(None) };
        let engine = self.swarm.engine.clone();
        let new_version = version.name();

        let is_new_value_wanted = match wanted_file {
            Some(file) => file.values == self.copies.values_of(version),
            None => !self.copies.is_revoked(version),
        };
        let old_version = secret.stored_version(&journal.from.id);
        let can_roll_back = old_version.is_some_and(|old_version| !self.copies.is_revoked(old_version));
        if let Some(mut new_journal) = interrupt_rotation(journal, is_new_value_wanted, can_roll_back) {
            rotation::store_journal(&engine, &new_version, &mut new_journal, journal.phase).await?;
            return Ok(Some(SecretState::Changed));
        }

        // Clean up before continuing the rotation. A rotation can wait for a long time, and the removal of revoked
        // versions must not wait with it.
        let has_changed = self.clean_up_versions(docker, secret, CleanupSituation::Rotating).await?;
        if has_changed {
            return Ok(Some(SecretState::Changed));
        }

        let rotation = Rotation { docker, secret, new_id: &new_version.id, journal };
        let timers = self.timers.entry(journal.id.clone()).or_default();
        let mut progress = match rotation::advance(&engine, rotation, &new_version, None, timers).await {
            Ok((Round::Waiting(progress), _journal)) => progress,
            Ok((Round::Changed, _journal)) => return Ok(Some(SecretState::Changed)),
            // These two errors need no handling here. The journal in Docker says what has happened, and the next round
            // reads it.
            Err(RotationError::Stuck(_) | RotationError::TakenOver) => return Ok(Some(SecretState::Changed)),
            Err(error) => return Err(error.into()),
        };
        if journal.is_rollback() {
            progress.text =
                format!("{} is being rolled back ({}): {}", new_version.name, journal.failure_reason, progress.text);
        }
        Ok(Some(SecretState::Waiting(progress)))
    }

    /// Stores the value of `file` in the Swarm. Returns `Refused` if Docker rejects the value or the secret's name may
    /// not be used, and `InSync` if the secret's current version already has the value.
    pub(super) async fn write_file(
        &mut self,
        docker: &EngineObjects,
        secret: Option<&VersionedSecret>,
        file: &SyncedFile,
    ) -> Result<SecretState, SecretError> {
        // `docker stack deploy` replaces the labels of a secret whose `file:` has the same value. It is still ours.
        let current = secret.and_then(VersionedSecret::current);
        let is_own = current.is_some_and(|current| self.copies.values_of(current) == file.values);
        let may_take_over = is_own || self.take_over.allows(&file.name);
        if let Err(refusal) = admission::check(docker, secret, file, &self.owner, may_take_over) {
            return Ok(SecretState::Refused(refusal.to_string()));
        }
        if let Some(secret) = secret.filter(|secret| secret.owner().is_none())
            && let [value] = &file.values[..]
            && docker.imports.get(&secret.name) == Some(value)
            && !compare_values::is_current(&self.swarm.engine, secret, &file.bytes).await?
        {
            return Ok(SecretState::Refused(admission::Refusal::ChangedSinceImport(file.name.clone()).to_string()));
        }
        if let Some(reason) = self.refusals_by_content.get(&file.values) {
            return Ok(SecretState::Refused(reason.clone()));
        }

        match self.create_or_rotate(docker, secret, file).await {
            // Docker has refused the value itself, for example because it is too large. A retry would not help.
            Err(SecretError::Call(refusal)) if refusal.code() == Code::InvalidArgument => {
                self.refusals_by_content.insert(file.values.clone(), refusal.message().to_owned());
                Ok(SecretState::Refused(refusal.message().to_owned()))
            }
            result => result,
        }
    }

    /// Creates the secret if Docker does not have it. Otherwise takes ownership of it, and starts a rotation unless its
    /// current version already has the file's value. Once Docker has the value, the file is recorded as written.
    async fn create_or_rotate(
        &mut self,
        docker: &EngineObjects,
        secret: Option<&VersionedSecret>,
        file: &SyncedFile,
    ) -> Result<SecretState, SecretError> {
        // Give the version in Docker the number that it has in the wardroom cluster where possible, so that an operator
        // can see which is which.
        let cluster_number = match file.values.first() {
            Some(value) => value.version,
            None => 1,
        };
        let Some(secret) = secret else {
            self.create_with_base_name(file, cluster_number, &Value::Null).await?;
            self.set_sync_stage(file, SyncStage::Written);
            return Ok(SecretState::Changed);
        };

        // If the secret has only just been labeled as ours, stop here. A rotation of it may already be running, and the
        // next round has to continue that one before it writes anything.
        let has_taken_over = self.take_over(secret).await?;
        if has_taken_over {
            return Ok(SecretState::Changed);
        }

        if compare_values::is_current(&self.swarm.engine, secret, &file.bytes).await? {
            let has_changed = self.label_current_version(secret, &file.values).await?;
            self.set_sync_stage(file, SyncStage::Written);
            return Ok(if has_changed { SecretState::Changed } else { SecretState::InSync });
        }

        let (number, name) = first_free_version(docker, secret, secret.next_number().max(cluster_number));
        let labels = [(OWNER_LABEL.to_owned(), self.owner_label(&file.values))].into();
        // `clean_up_versions` deletes the old version later.
        let new_version = NewVersion { number, name, value: &file.bytes, labels, erases_old: false };
        let services = rotated_services(docker, secret);
        let journal = self.swarm.begin_rotation(secret, new_version, services).await?.journal;
        self.set_written_by_rotation(file, journal.id);
        Ok(SecretState::Changed)
    }

    /// Takes ownership of the secret, by labeling each version that has no owner yet as synced by this service. Returns
    /// whether any version was labeled.
    async fn take_over(&self, secret: &VersionedSecret) -> Result<bool, SecretError> {
        let mut has_changed = false;
        for version in secret.stored_versions() {
            if !version.labels().contains_key(OWNER_LABEL) {
                has_changed |= self.set_owner_label(secret, version, self.copies.values_of(version)).await?;
            }
        }
        Ok(has_changed)
    }

    /// Labels the secret's current version in Docker with `values`, the ids of wardroom's versions whose values it
    /// contains. Returns whether a label had to be changed.
    async fn label_current_version(&self, secret: &VersionedSecret, values: &[ValueId]) -> Result<bool, SecretError> {
        let Some(current) = secret.current() else { return Ok(false) };
        let mut has_changed = false;
        // Docker can have the current version twice, for example as both `db_v3` and `db`. Label both.
        for version in secret.stored_versions().filter(|version| version.number == current.number) {
            has_changed |= self.set_owner_label(secret, version, values).await?;
        }
        Ok(has_changed)
    }

    /// Stores the file in Docker as version `number`, under the secret's name without a version suffix, and adds an
    /// audit record. `templating` is Docker's `Templating` object, or null.
    pub(super) async fn create_with_base_name(
        &self,
        file: &SyncedFile,
        number: u32,
        templating: &Value,
    ) -> Result<(), Status> {
        let base_name = display_name(&file.name);
        let mut labels = version_labels(base_name, number);
        labels.insert(OWNER_LABEL.to_owned(), self.owner_label(&file.values));
        stored_values::create(&self.swarm.engine, &file.name, base_name, &file.bytes, labels, templating).await?;
        self.swarm.audit("secret.create", &file.name).await;
        Ok(())
    }

    /// Returns the text of the label which says that a version belongs to this service and contains `values`.
    fn owner_label(&self, values: &[ValueId]) -> String {
        OwnerLabel { owner: self.owner.clone(), values: values.to_vec() }.to_json()
    }

    /// Labels a Docker secret or config as synced by `self.owner` and containing `values`. Returns whether the label
    /// had to be changed. Fails if another owner has labeled it since the Swarm was read.
    async fn set_owner_label(
        &self,
        secret: &VersionedSecret,
        version: &Version,
        values: &[ValueId],
    ) -> Result<bool, SecretError> {
        let new_label = self.owner_label(values);
        if version.labels().get(OWNER_LABEL) == Some(&new_label) {
            return Ok(false);
        }

        let path = secret.path_of(version);
        let edit = self.swarm.engine.edit(&path, |spec| {
            let old_label = OwnerLabel::from_labels(&json::read::<AnySpec>(spec).labels);
            let may_write = old_label.is_none_or(|label| label.owner == self.owner);
            if may_write {
                spec["Labels"][OWNER_LABEL] = Value::from(new_label.as_str());
            }
            may_write
        });
        let was_written = edit.await?;
        if was_written { Ok(true) } else { Err(RotationError::TakenOver.into()) }
    }
}

/// Decides whether a running rotation must be cut short. Returns its new journal if so, and `None` if it may continue.
///
/// If the old version is revoked or deleted (`can_roll_back` is false), the rotation ends where it is, and the later
/// cleanup removes any revoked version from the services. Otherwise, a rotation whose new value is no longer wanted is
/// rolled back.
fn interrupt_rotation(journal: &Journal, is_new_value_wanted: bool, can_roll_back: bool) -> Option<Journal> {
    match journal.phase {
        Phase::Rolling if !can_roll_back => Some(Journal { phase: Phase::Done, ..journal.clone() }),
        Phase::RollingBack if !can_roll_back => Some(Journal { phase: Phase::RolledBack, ..journal.clone() }),
        Phase::Rolling if !is_new_value_wanted => {
            Some(Journal { phase: Phase::RollingBack, failure_reason: OVERTAKEN.to_owned(), ..journal.clone() })
        }
        _ => None,
    }
}
