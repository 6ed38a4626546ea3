//! Gives each file's value to the Swarm: creates the secret, or rotates it as `secret rotate` does on a Swarm.

use std::collections::BTreeMap;

use serde_json::Value;
use tokio::sync::watch;
use tonic::{Code, Status};
use wardroom_engine::json;

use super::{Interruption, SwarmSync, SyncStatus, SyncedFile, admission};
use crate::active_rotations::ActiveRotation;
use crate::names::{VersionName, labels_of, shown};
use crate::objects::AnySpec;
use crate::owner::{OWNER, OwnerLabel, ValueId};
use crate::rotation::{RotationError, service_progress};
use crate::rotation_journal::{Journal, Phase};
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::swarm::compare_values;
use crate::swarm::secrets::{NewVersion, next, planned};

impl SwarmSync {
    /// Returns the files that the Swarm has not accepted, by name, each with the reason.
    pub(super) async fn write(
        &mut self,
        files: &[SyncedFile],
        status: &watch::Sender<SyncStatus>,
    ) -> Result<BTreeMap<String, String>, Interruption> {
        // A revoke does not wait for the rotations of other secrets.
        let (snapshot, _) = self.do_chores(&[], files).await?;
        status.send_replace(SyncStatus {
            report: Some(self.copies.report(&snapshot.docker, false)),
            ..SyncStatus::default()
        });
        for secret in self.own_secrets(&snapshot).values() {
            self.resume(secret, files.iter().find(|file| file.name == secret.name), status).await?;
        }
        let mut failures = BTreeMap::new();
        for file in files {
            let failure = match self.write_file(file, status).await {
                // Docker refuses the value, for example for its size.
                Err(Interruption::Call(refusal)) if refusal.code() == Code::InvalidArgument => {
                    Some(refusal.message().to_owned())
                }
                other => other?,
            };
            failures.extend(failure.map(|reason| (file.name.clone(), reason)));
        }
        Ok(failures)
    }

    /// Ends a rotation that was interrupted: forwards, unless its value is no longer wanted.
    async fn resume(
        &mut self,
        secret: &VersionedSecret,
        file: Option<&SyncedFile>,
        status: &watch::Sender<SyncStatus>,
    ) -> Result<(), Interruption> {
        for version in secret.stored() {
            let Some(mut journal) = version.journal.clone().filter(|it| !it.is_over() && !it.is_stuck()) else {
                continue;
            };
            let values = self.copies.values_of(version).to_vec();
            let is_wanted = file.map_or(!self.copies.is_revoked(version), |file| file.values == values);
            if !is_wanted && journal.phase == Phase::Rolling {
                journal.phase = Phase::Back;
                "called off".clone_into(&mut journal.why);
                if !journal.write(&self.swarm.engine, &version.docker.id, Phase::Rolling).await? {
                    return Err(RotationError::TakenOver.into());
                }
            }
            let _active = ActiveRotation::begin(&journal.id);
            let failure = self.run_rotation(&version.name(), journal, status).await?;
            self.rolled_back.extend(failure.filter(|_| is_wanted).map(|reason| (values, reason)));
        }
        Ok(())
    }

    /// Returns the reason if the Swarm does not accept the file.
    async fn write_file(
        &mut self,
        file: &SyncedFile,
        status: &watch::Sender<SyncStatus>,
    ) -> Result<Option<String>, Interruption> {
        let snapshot = self.read().await?;
        if let Err(refusal) = admission::check(&snapshot.docker, &file.name, &self.owner, self.takes_over) {
            return Ok(Some(refusal.to_string()));
        }
        // With the numbers of the cluster, a version has the same name there and in Docker.
        let number = file.values.first().map_or(1, |value| value.version);
        let secret = snapshot.docker.versioned_secrets().remove(&file.name);
        let Some(secret) = secret.filter(|secret| secret.stored().next().is_some()) else {
            self.create(file, number, &Value::Null).await?;
            return Ok(None);
        };
        for version in secret.stored().filter(|version| !version.labels().contains_key(OWNER)) {
            self.mark(&secret, version, self.copies.values_of(version)).await?;
        }
        if let Some(journal) = secret.journals().find(|journal| !journal.is_over() && !journal.is_stuck()) {
            // It was begun before the take-over. The next attempt resumes it.
            return Err(RotationError::Blocked { earlier: journal.id.clone() }.into());
        }
        if compare_values::is_current(&self.swarm.engine, &secret, &file.bytes).await? {
            let current = secret.current().map(|current| current.number);
            for version in secret.stored().filter(|version| Some(version.number) == current) {
                self.mark(&secret, version, &file.values).await?;
            }
            return Ok(None);
        }
        if let Some(reason) = self.rolled_back.get(&file.values) {
            return Ok(Some(reason.clone()));
        }
        let (number, name) = next(&snapshot, &secret, number);
        let labels = [(OWNER.to_owned(), self.label(&file.values))].into();
        let new = NewVersion { number, name, value: &file.bytes, labels };
        let services = planned(&snapshot, &secret, false).services;
        let (_active, new, journal) = self.swarm.begin_rotation(&secret, new, services, false).await?;
        let failure = self.run_rotation(&new, journal, status).await?;
        self.rolled_back.extend(failure.clone().map(|reason| (file.values.clone(), reason)));
        Ok(failure)
    }

    /// Stores the file under its first name.
    pub(super) async fn create(&self, file: &SyncedFile, number: u32, templating: &Value) -> Result<(), Status> {
        let name = shown(&file.name);
        let mut labels = labels_of(name, number);
        labels.insert(OWNER.to_owned(), self.label(&file.values));
        self.swarm.store(&file.name, name, &file.bytes, labels, templating).await?;
        self.swarm.audit("secret.create", &file.name, "").await;
        Ok(())
    }

    fn label(&self, values: &[ValueId]) -> String {
        OwnerLabel { owner: self.owner.clone(), values: values.to_vec() }.text()
    }

    /// Marks a version as this service's, with what it contains. Fails if another service has been faster.
    async fn mark(&self, secret: &VersionedSecret, version: &Version, values: &[ValueId]) -> Result<(), Interruption> {
        let text = self.label(values);
        if version.labels().get(OWNER) == Some(&text) {
            return Ok(());
        }
        let mark = |spec: &mut Value| {
            let label = OwnerLabel::of(&json::read::<AnySpec>(spec).labels);
            spec["Labels"][OWNER] = Value::from(text.as_str());
            label.is_none_or(|label| label.owner == self.owner)
        };
        let is_marked = self.swarm.engine.edit(&secret.path_of(version), mark).await?;
        if is_marked { Ok(()) } else { Err(RotationError::TakenOver.into()) }
    }

    /// Runs the rotation to its end, and reports its progress. Returns the reason if the services were moved back.
    async fn run_rotation(
        &mut self,
        new: &VersionName,
        journal: Journal,
        status: &watch::Sender<SyncStatus>,
    ) -> Result<Option<String>, Interruption> {
        let swarm = self.swarm.clone();
        let mut snapshots = swarm.poller.subscribe();
        let mut rotation = std::pin::pin!(swarm.run_rotation(new, journal));
        let ended = loop {
            tokio::select! {
                ended = &mut rotation => break ended,
                Ok(()) = snapshots.changed() => {}
            }
            let snapshot = snapshots.borrow_and_update().clone();
            let version = snapshot.docker.versions().find(|version| version.id == new.id);
            let Some(journal) = version.and_then(|version| Journal::of(&version.spec.labels)) else {
                let error = snapshot.failed.as_ref().map(|error| format!("Docker: {error}"));
                status.send_modify(|status| status.error = error.unwrap_or_default());
                continue;
            };
            self.copies.observe(&snapshot.docker, &self.owner);
            let mut services = journal.services.iter();
            let waiting = services.find_map(|it| service_progress(&snapshot, it, &journal, new).ok().flatten());
            let progress = match waiting {
                _ if journal.is_back() => format!("{} is rolled back: {}", new.name, journal.why),
                Some(unfinished) => format!("{}: {unfinished}", new.name),
                None => String::new(),
            };
            let report = Some(self.copies.report(&snapshot.docker, false));
            status.send_replace(SyncStatus { progress, report, ..SyncStatus::default() });
        };
        match ended {
            Ok(journal) => Ok(journal.is_back().then_some(journal.why)),
            Err(stuck @ RotationError::Stuck(_)) => Ok(Some(stuck.to_string())),
            Err(error) => Err(error.into()),
        }
    }
}
