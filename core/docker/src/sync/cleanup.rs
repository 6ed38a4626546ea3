//! Carries out the cleanup steps that `chores` has planned for one synced secret. Also makes sure that Docker has the
//! current value under the secret's base name, that is, `db` rather than `db_v2`.

use std::collections::BTreeSet;

use wardroom_engine::EngineError;

use super::chores::{self, Chore};
use super::secret::SecretError;
use super::{SwarmSync, SyncedFile};
use crate::deployments;
use crate::names::{VersionName, display_name};
use crate::objects::{FileChange, Service};
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::snapshot::{EngineObjects, jobs};

/// When the cleanup updates a service, it records this text in a label of the service, as the author of the update. A
/// rotation records its own id there instead.
const SYNC_UPDATE_AUTHOR: &str = "sync";

/// Which version the Swarm's services should use while a synced secret's old versions are cleaned up.
#[derive(Clone, Copy)]
pub(super) enum CleanupSituation<'a> {
    /// The wardroom cluster's value, `file`, is stored in Docker as the version `current`. Services should use that.
    FileWritten { current: &'a Version, file: &'a SyncedFile },
    /// A rotation is moving the services to the version that is current in Docker.
    Rotating,
    /// The wardroom cluster provides no value for the secret, or the Swarm has refused that value.
    NoFile,
}

impl SwarmSync {
    /// Takes outdated and revoked versions of `secret` out of the services, and deletes those that are no longer
    /// needed. Returns whether the Swarm has changed since it was read, in which case the caller must read it again.
    ///
    /// If the file has been written and Docker has no secret under the base name (`db` rather than `db_v2`), this also
    /// stores the file's value under that name.
    pub(super) async fn clean_up_versions(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
        situation: CleanupSituation<'_>,
    ) -> Result<bool, SecretError> {
        let current = match situation {
            CleanupSituation::FileWritten { current, .. } => Some(current),
            CleanupSituation::Rotating => secret.current(),
            CleanupSituation::NoFile => None,
        };
        let mut deleted_names = Vec::new();
        let mut has_changed = false;
        let mut last_error = None;
        for chore in chores::plan(docker, secret, current, &self.copies) {
            match self.do_chore(docker, secret, &chore).await {
                Ok(chore_has_changed) => has_changed |= chore_has_changed,
                // Another client has already removed the object.
                Err(error) if error.is_not_found() => has_changed = true,
                // If Docker refuses to change one service, carry on with the others and report the error at the end.
                Err(error) => {
                    last_error = Some(error);
                    continue;
                }
            }
            if let Chore::Delete(version) = chore {
                deleted_names.push(version.docker.spec.name.as_str());
            }
        }

        // Stack files refer to the secret by its base name. Deploying them fails while that name is missing, so create
        // it again right away.
        let base_name = display_name(&secret.name);
        let had_base_name = secret.stored_versions().any(|version| version.docker.spec.name == base_name);
        let lacks_base_name = !had_base_name || deleted_names.contains(&base_name);
        let mut creation = Ok(());
        if lacks_base_name && let CleanupSituation::FileWritten { current, file } = situation {
            creation = self.create_with_base_name(file, current.number, &current.docker.spec.templating).await;
            has_changed = true;
        }

        // Record the deletions even if the creation has failed, because no later round sees the deleted versions.
        for name in deleted_names {
            self.swarm.audit("secret.destroy", name).await;
        }
        creation?;

        // If anything has changed, the error need not be reported yet: the caller runs another round, which tries the
        // failed step again.
        match last_error {
            Some(error) if !has_changed => Err(error.into()),
            _ => Ok(has_changed),
        }
    }

    /// Carries out one cleanup step (`chore`), such as updating a service or deleting an old version. Returns true if
    /// the Swarm must be read again. Returns false if it has skipped a service update that Docker rolled back before.
    async fn do_chore(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
        chore: &Chore<'_>,
    ) -> Result<bool, EngineError> {
        let engine = &self.swarm.engine;
        match chore {
            Chore::Move { service, from, to } => {
                // If Docker has already rolled this same update back, it would most likely fail again. Repeat it only
                // if the service still has a revoked value that must be taken away.
                if self.was_move_rolled_back(service, to) && !self.is_any_revoked(secret, from) {
                    return Ok(false);
                }
                self.move_forward(docker, service, from, to).await?;
            }
            Chore::Remove { service, from } => {
                deployments::update_files(engine, docker, service, SYNC_UPDATE_AUTHOR, |_file_name, version| {
                    if from.contains(&version.id) { FileChange::Remove } else { FileChange::Keep }
                })
                .await?;
            }
            Chore::Unpark(service) => {
                deployments::write_if_unchanged(engine, service, jobs::unpark).await?;
            }
            Chore::DropPreviousSpec(service) => {
                deployments::drop_previous_spec(engine, service).await?;
            }
            Chore::Delete(version) => engine.delete(&format!("/{}", secret.path_of(version))).await?,
        }
        Ok(true)
    }

    /// Whether this sync task has already tried to update the service to the secret version `to`, and Docker rolled
    /// that back.
    fn was_move_rolled_back(&self, service: &Service, to: &VersionName) -> bool {
        let spec_before_move = self.specs_before_move.get(&(service.id.clone(), to.id.clone()));
        service.was_rolled_back_by_docker() && spec_before_move == Some(&service.spec.raw)
    }

    /// Whether one of the secret's versions with these ids contains a revoked value.
    fn is_any_revoked(&self, secret: &VersionedSecret, ids: &BTreeSet<String>) -> bool {
        secret.stored_versions().any(|version| ids.contains(&version.docker.id) && self.copies.is_revoked(version))
    }

    /// Updates the service to use the secret version `to` instead of the versions with the ids `from`. Records the
    /// update in the audit log, in `copies` and in `specs_before_move`. Does nothing if the service has changed since
    /// it was read.
    async fn move_forward(
        &mut self,
        docker: &EngineObjects,
        service: &Service,
        from: &BTreeSet<String>,
        to: &VersionName,
    ) -> Result<(), EngineError> {
        let was_updated = deployments::update_files(
            &self.swarm.engine,
            docker,
            service,
            SYNC_UPDATE_AUTHOR,
            |_file_name, version| {
                if from.contains(&version.id) { FileChange::SwitchTo(to.clone()) } else { FileChange::Keep }
            },
        )
        .await?;
        if was_updated {
            self.specs_before_move.insert((service.id.clone(), to.id.clone()), service.spec.raw.clone());
            if !jobs::runs_once(docker, service) {
                self.copies.record_move_forward(&service.spec.name, &to.id, docker.now_ms);
            }
            self.swarm
                .audit_with_detail("service.update", &service.spec.name, &format!("moved forward to {}", to.name))
                .await;
        }
        Ok(())
    }
}
