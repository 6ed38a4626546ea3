//! Carries out the chores of one secret, and keeps its first name in Docker.

use std::collections::BTreeSet;

use wardroom_engine::EngineError;

use super::chores::{self, Chore};
use super::secret::SecretError;
use super::{SwarmSync, SyncedFile};
use crate::deployments;
use crate::names::{VersionName, shown};
use crate::objects::Service;
use crate::snapshot::EngineObjects;
use crate::snapshot::versions::{Version, VersionedSecret};

/// Stands for the id of a rotation in the label of a service that a chore has changed.
const AUTHOR: &str = "sync";

impl SwarmSync {
    /// `current` is the version that the services should have, and `file` has its value. Returns whether the Swarm has
    /// changed since it was read.
    pub(super) async fn tidy(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
        current: Option<&Version>,
        file: Option<&SyncedFile>,
    ) -> Result<bool, SecretError> {
        let first_name = shown(&secret.name);
        let mut deleted = Vec::new();
        let mut has_changed = false;
        let mut refusal = None;
        for chore in chores::of(docker, secret, current, &self.copies) {
            match self.do_chore(docker, secret, &chore).await {
                Ok(is_done) => has_changed |= is_done,
                Err(missing) if missing.is_not_found() => has_changed = true,
                // One service that Docker refuses to change must not hold up the others.
                Err(error) => {
                    refusal = Some(error);
                    continue;
                }
            }
            if let Chore::Delete(version) = chore {
                deleted.push(version.docker.spec.name.as_str());
            }
        }
        let mut names = secret.stored_versions().map(|version| version.docker.spec.name.as_str());
        let has_first_name = names.any(|name| name == first_name) && !deleted.contains(&first_name);
        // Stack files use the first name, and a deployment fails while it is missing.
        if let (false, Some(file), Some(current)) = (has_first_name, file, current) {
            self.create(file, current.number, &current.docker.spec.templating).await?;
            has_changed = true;
        }
        for name in deleted {
            self.swarm.audit("secret.destroy", name, "").await;
        }
        match refusal {
            Some(error) if !has_changed => Err(error.into()),
            _ => Ok(has_changed),
        }
    }

    /// Returns whether the Swarm has changed since it was read.
    async fn do_chore(
        &mut self,
        docker: &EngineObjects,
        secret: &VersionedSecret,
        chore: &Chore<'_>,
    ) -> Result<bool, EngineError> {
        let engine = &self.swarm.engine;
        match chore {
            Chore::Move { service, from, to } => {
                // If Docker has rolled the last move back, the next one would fail too.
                let last_moved = self.moved_specs.get(&(service.id.clone(), to.id.clone()));
                let has_failed = service.was_rolled_back_by_docker() && last_moved == Some(&service.spec.raw);
                let is_revoke =
                    secret.stored_versions().any(|it| from.contains(&it.docker.id) && self.copies.is_revoked(it));
                if has_failed && !is_revoke {
                    return Ok(false);
                }
                self.move_forward(docker, service, from, to).await?;
            }
            Chore::Remove { service, from } => {
                let stays = |_: &str, version: &VersionName| (!from.contains(&version.id)).then(|| version.clone());
                deployments::move_files(engine, service, AUTHOR, stays).await?;
            }
            Chore::DropPreviousSpec(service) => {
                deployments::drop_previous_spec(engine, service).await?;
            }
            Chore::Delete(version) => engine.delete(&format!("/{}", secret.path_of(version))).await?,
        }
        Ok(true)
    }

    async fn move_forward(
        &mut self,
        docker: &EngineObjects,
        service: &Service,
        from: &BTreeSet<String>,
        to: &VersionName,
    ) -> Result<(), EngineError> {
        let next = |_: &str, version: &VersionName| Some(if from.contains(&version.id) { to } else { version }.clone());
        if deployments::move_files(&self.swarm.engine, service, AUTHOR, next).await? {
            self.moved_specs.insert((service.id.clone(), to.id.clone()), service.spec.raw.clone());
            self.copies.note_reverted(&service.spec.name, &to.id, docker.now_ms);
            self.swarm.audit("service.update", &service.spec.name, &format!("moved forward to {}", to.name)).await;
        }
        Ok(())
    }
}
