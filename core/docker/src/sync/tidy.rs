//! Carries out the chores of one secret, and makes sure that Docker has the secret under its base name.

use std::collections::BTreeSet;

use wardroom_engine::EngineError;

use super::chores::{self, Chore};
use super::secret::SecretError;
use super::{SwarmSync, SyncedFile};
use crate::deployments;
use crate::names::{VersionName, display_name};
use crate::objects::Service;
use crate::snapshot::EngineObjects;
use crate::snapshot::versions::{Version, VersionedSecret};

/// The author that a chore records in the label of a service that it updates. A rotation records its id there.
const AUTHOR: &str = "sync";

impl SwarmSync {
    /// Does the chores that are due for `secret`. Returns whether the Swarm has changed since it was read.
    ///
    /// `current` is the version that the services should use, and `file` has its value. If both are given, the value is
    /// also stored under the secret's base name when that name is missing.
    pub(super) async fn tidy(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
        current: Option<&Version>,
        file: Option<&SyncedFile>,
    ) -> Result<bool, SecretError> {
        let mut deleted_names = Vec::new();
        let mut has_changed = false;
        let mut last_error = None;
        for chore in chores::plan(docker, secret, current, &self.copies) {
            match self.do_chore(docker, secret, &chore).await {
                Ok(chore_has_changed) => has_changed |= chore_has_changed,
                // Another client has already removed the object.
                Err(error) if error.is_not_found() => has_changed = true,
                // One service that Docker refuses to change must not hold up the others.
                Err(error) => {
                    last_error = Some(error);
                    continue;
                }
            }
            if let Chore::Delete(version) = chore {
                deleted_names.push(version.docker.spec.name.as_str());
            }
        }

        // Stack files use the base name, and a deployment fails while it is missing.
        let base_name = display_name(&secret.name);
        let had_base_name = secret.stored_versions().any(|version| version.docker.spec.name == base_name);
        let lacks_base_name = !had_base_name || deleted_names.contains(&base_name);
        if lacks_base_name
            && let Some(file) = file
            && let Some(current) = current
        {
            self.create_with_base_name(file, current.number, &current.docker.spec.templating).await?;
            has_changed = true;
        }

        for name in deleted_names {
            self.swarm.audit("secret.destroy", name, "").await;
        }
        // After a change, another round follows, which tries the failed chore again.
        match last_error {
            Some(error) if !has_changed => Err(error.into()),
            _ => Ok(has_changed),
        }
    }

    /// Carries out one chore. Returns whether the Swarm has changed since it was read.
    async fn do_chore(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
        chore: &Chore<'_>,
    ) -> Result<bool, EngineError> {
        let engine = &self.swarm.engine;
        match chore {
            Chore::Move { service, from, to } => {
                // A move that has failed would fail again. It is repeated only to take a revoked value away.
                if self.was_move_rolled_back(service, to) && !self.is_any_revoked(secret, from) {
                    return Ok(false);
                }
                self.move_forward(docker, service, from, to).await?;
            }
            Chore::Remove { service, from } => {
                deployments::update_files(engine, service, AUTHOR, |_, version| {
                    if from.contains(&version.id) { None } else { Some(version.clone()) }
                })
                .await?;
            }
            Chore::DropPreviousSpec(service) => {
                deployments::drop_previous_spec(engine, service).await?;
            }
            Chore::Delete(version) => engine.delete(&format!("/{}", secret.path_of(version))).await?,
        }
        Ok(true)
    }

    /// Whether this task has already moved the service to the version `to`, and Docker has rolled that update back.
    fn was_move_rolled_back(&self, service: &Service, to: &VersionName) -> bool {
        let spec_before_move = self.specs_before_move.get(&(service.id.clone(), to.id.clone()));
        service.was_rolled_back_by_docker() && spec_before_move == Some(&service.spec.raw)
    }

    /// Whether one of the secret's versions with these ids contains a revoked value.
    fn is_any_revoked(&self, secret: &VersionedSecret, ids: &BTreeSet<String>) -> bool {
        secret.stored_versions().any(|version| ids.contains(&version.docker.id) && self.copies.is_revoked(version))
    }

    /// Replaces the versions with the ids `from` in the service by the version `to`, and records the move.
    async fn move_forward(
        &mut self,
        docker: &EngineObjects,
        service: &Service,
        from: &BTreeSet<String>,
        to: &VersionName,
    ) -> Result<(), EngineError> {
        let was_updated = deployments::update_files(&self.swarm.engine, service, AUTHOR, |_, version| {
            if from.contains(&version.id) { Some(to.clone()) } else { Some(version.clone()) }
        })
        .await?;
        if was_updated {
            self.specs_before_move.insert((service.id.clone(), to.id.clone()), service.spec.raw.clone());
            self.copies.record_move_forward(&service.spec.name, &to.id, docker.now_ms);
            self.swarm.audit("service.update", &service.spec.name, &format!("moved forward to {}", to.name)).await;
        }
        Ok(())
    }
}
