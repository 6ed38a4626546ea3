//! Does the chores of the synced secrets whenever the Swarm changes, and reports where their values are.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::timeout;
use wardroom_engine::EngineError;

use super::chores::{self, Chore};
use super::{Interruption, SwarmSync, SyncError, SyncStatus, SyncedFile};
use crate::names::{VersionName, shown};
use crate::objects::change_files;
use crate::snapshot::versions::VersionedSecret;
use crate::snapshot::{EVENT_DELAY, SwarmSnapshot};

/// Docker sends no events for tasks. So the Swarm is also read between events, ever more rarely.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);

impl SwarmSync {
    pub(super) async fn follow(
        &mut self,
        files: &[SyncedFile],
        failures: &BTreeMap<String, String>,
        status: &watch::Sender<SyncStatus>,
    ) -> Result<Infallible, Interruption> {
        let accepted: Vec<&SyncedFile> = files.iter().filter(|file| !failures.contains_key(&file.name)).collect();
        // Opened before the first read, so that no change is missed.
        let mut events = self.swarm.poller.events().await?;
        let mut pause = PAUSE_MIN;
        loop {
            let (snapshot, error) = self.do_chores(&accepted, &[]).await?;
            let report = self.copies.report(&snapshot.docker, true);
            let progress = if self.copies.has_revoked(&report) { "removing a revoked value" } else { "" }.to_owned();
            let now = SyncStatus { is_done: true, progress, error, failures: failures.clone(), report: Some(report) };
            status.send_if_modified(|status| std::mem::replace(status, now.clone()) != now);
            match timeout(pause, events.frame()).await {
                Ok(Some(Ok(_))) => {
                    let burst = async { while let Some(Ok(_)) = events.frame().await {} };
                    let _ = timeout(EVENT_DELAY, burst).await;
                    pause = PAUSE_MIN;
                }
                Ok(_) => return Err(Interruption::EventsClosed),
                Err(_elapsed) => pause = pause.mul_f32(1.25).min(PAUSE_MAX),
            }
        }
    }

    /// Does the chores of all secrets of this service except the `skipped` ones, until none is left that can be done.
    /// Returns the Swarm after that, and why a chore could not be done.
    pub(super) async fn do_chores(
        &mut self,
        accepted: &[&SyncedFile],
        skipped: &[SyncedFile],
    ) -> Result<(Arc<SwarmSnapshot>, String), Interruption> {
        loop {
            let snapshot = self.read().await?;
            let mut secrets = self.own_secrets(&snapshot);
            secrets.retain(|name, _| skipped.iter().all(|file| file.name != *name));
            let mut has_changed = false;
            let mut error = String::new();
            for file in accepted {
                let secret = secrets.get(&file.name);
                let current = secret.and_then(VersionedSecret::current);
                let (Some(secret), Some(current)) =
                    (secret, current.filter(|it| self.copies.values_of(it) == file.values))
                else {
                    return Err(Interruption::End(SyncError::Changed(shown(&file.name).to_owned())));
                };
                // Stack files name the secret by its first name, so that one exists for as long as there is a value.
                if secret.stored().all(|version| version.docker.spec.name != shown(&file.name)) {
                    self.create(file, current.number, &current.docker.spec.templating).await?;
                    has_changed = true;
                }
            }
            for (name, secret) in &secrets {
                let current = secret.current().filter(|_| accepted.iter().any(|file| file.name == *name));
                for chore in chores::of(&snapshot, secret, current, &self.copies) {
                    match self.do_chore(&snapshot, &chore).await {
                        Ok(is_done) => has_changed |= is_done,
                        Err(missing) if missing.is_not_found() => has_changed = true,
                        // One service that Docker refuses to change must not hold up the others.
                        Err(refusal) if refusal.status().is_some() => error = format!("{}: {refusal}", shown(name)),
                        Err(other) => return Err(other.into()),
                    }
                }
            }
            if !has_changed {
                return Ok((snapshot, error));
            }
            // Somebody may undo the changes as fast as they are made.
            tokio::time::sleep(EVENT_DELAY).await;
        }
    }

    pub(super) fn own_secrets(&self, snapshot: &SwarmSnapshot) -> BTreeMap<String, VersionedSecret> {
        let mut all = snapshot.docker.versioned_secrets();
        all.retain(|_, secret| secret.owner().as_ref() == Some(&self.owner));
        all
    }

    /// Returns whether something has changed.
    async fn do_chore(&mut self, snapshot: &SwarmSnapshot, chore: &Chore) -> Result<bool, EngineError> {
        match chore {
            Chore::Move { service: id, from, to } => {
                let Some(service) = snapshot.docker.service(id) else { return Ok(false) };
                // If Docker has rolled the last move back, the next one would fail too.
                let is_rolled_back = service.update_status.state.starts_with("rollback");
                if is_rolled_back && self.moved_specs.get(id) == Some(&service.spec.raw) {
                    return Ok(false);
                }
                let is_moved = self.change_service(id, from, Some(to)).await?;
                if is_moved {
                    self.moved_specs.insert(id.clone(), service.spec.raw.clone());
                    self.copies.note_reverted(&service.spec.name, &to.id, snapshot.docker.now_ms);
                    self.swarm
                        .audit("service.update", &service.spec.name, &format!("moved forward to {}", to.name))
                        .await;
                }
                Ok(is_moved)
            }
            Chore::Remove { service, from } => self.change_service(service, from, None).await,
            Chore::Rewrite { service } => self.swarm.engine.edit(&format!("services/{service}"), |_| true).await,
            Chore::Delete { path, name } => {
                self.swarm.engine.delete(&format!("/{path}")).await?;
                self.swarm.audit("secret.destroy", name, "").await;
                Ok(true)
            }
        }
    }

    async fn change_service(
        &self,
        id: &str,
        from: &BTreeSet<String>,
        to: Option<&VersionName>,
    ) -> Result<bool, EngineError> {
        let next =
            |_: &str, version: &VersionName| if from.contains(&version.id) { to } else { Some(version) }.cloned();
        self.swarm.engine.edit(&format!("services/{id}"), |spec: &mut Value| change_files(spec, &next)).await
    }
}
