//! Creates, rotates, revokes and removes secrets of a Docker Swarm.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde_json::{Value, json};
use tonic::Status;
use wardroom_api::audit::Event;
use wardroom_api::plural::plural;
use wardroom_api::v1::{self, PlanAction, RotationAction, value};
use wardroom_engine::json;
use wardroom_keys::{OsRandom, Placeholder, Random, SecretBytes, hex, password};

use super::plan::{PlannedChange, plan_replacement, rotated_services, users};
use super::{CallResult, Swarm, check_basis, compare_values, missing, relabel, unsupported_by_docker};
use crate::active_rotations::{self, ActiveRotation};
use crate::earlier_values::DEPLOYED;
use crate::names::{CONFIG, REVOKED_LABEL, VersionName, collection, is_own_label, labels_of, shown};
use crate::objects::{Created, change_files};
use crate::owner::OwnerLabel;
use crate::rotation::{self, is_abandoned};
use crate::rotation_journal::{Journal, Phase, ROTATION_LABEL, RotatedService};
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::snapshot::{EngineObjects, SwarmSnapshot, held_secrets};
use crate::{audit_log, deployments};

const VALUE_BYTES_MAX: usize = 500 * 1024;
const ROLLBACK: &str =
    "secret rollback, because it never returns a secret's value (rotate with a file that contains the earlier value)";

/// The bytes of a request, or as many random characters as it asks for.
fn bytes(value: Option<v1::Value>) -> Result<SecretBytes, Status> {
    match value.and_then(|mut value| value.source.take()) {
        Some(value::Source::Bytes(bytes)) => Ok(SecretBytes::new(bytes)),
        Some(value::Source::Generate(generate)) => {
            let length = usize::try_from(generate.length).unwrap_or(usize::MAX);
            // Docker has the same limit, but would report it only after the memory was allocated.
            if length > VALUE_BYTES_MAX {
                return Err(Status::invalid_argument(format!("a secret is limited to {VALUE_BYTES_MAX} bytes")));
            }
            Ok(password(&OsRandom, length))
        }
        Some(value::Source::From(_)) => Err(unsupported_by_docker("sources")),
        Some(value::Source::Earlier(_)) => Err(unsupported_by_docker(ROLLBACK)),
        None => Err(Status::invalid_argument("a value is required: provide bytes, or a length to generate")),
    }
}

/// The version to which a rotation moves.
pub(crate) struct NewVersion<'a> {
    pub(crate) number: u32,
    pub(crate) name: String,
    pub(crate) value: &'a SecretBytes,
    /// Besides those of the current version.
    pub(crate) labels: BTreeMap<String, String>,
}

impl Swarm {
    /// Creates a secret or config in Docker. Returns its id.
    pub(crate) async fn create_docker_secret(
        &self,
        secret_name: &str,
        name: &str,
        value: &SecretBytes,
        labels: BTreeMap<String, String>,
        templating: &Value,
    ) -> CallResult<String> {
        let mut body = json!({ "Name": name, "Data": STANDARD.encode(value.expose()), "Labels": labels });
        if templating.is_object() {
            body["Templating"] = templating.clone();
        }
        let created = self.engine.post(&format!("/{}/create", collection(secret_name)), &body).await;
        json::wipe(body);
        Ok(json::read::<Created>(&created?).id)
    }

    pub(super) async fn create_secret(&self, request: v1::CreateSecretRequest) -> CallResult<v1::CreateSecretResponse> {
        let name = request.name;
        // Checks wardroom's name, because the versions of a rotated secret have other names in Docker.
        let known = self.snapshot().await?.secret(&name).ok();
        if known.as_ref().is_some_and(|secret| secret.stored_versions().next().is_some()) {
            return Err(Status::already_exists(format!("secret {name} already exists")));
        }
        let has_schedule = request.schedule.is_some() || request.max_age_ms > 0 || !request.rotate_hours.is_empty();
        if has_schedule || !request.retire_hook.is_empty() {
            return Err(unsupported_by_docker("schedules"));
        }
        if request.ends_at_ms != 0 {
            return Err(unsupported_by_docker("expiry dates"));
        }
        let value = bytes(request.value)?;
        let mut labels = request.labels;
        labels.extend(labels_of(shown(&name), known.map_or(1, |removed| removed.next_number())));
        let templating = match request.template_driver.as_str() {
            "" => Value::Null,
            driver => json!({ "Name": driver }),
        };
        let version_id = self.create_docker_secret(&name, shown(&name), &value, labels, &templating).await?;
        self.audit("secret.create", &name, "").await;
        let snapshot = self.snapshot().await?;
        Ok(v1::CreateSecretResponse { id: snapshot.secret(&name)?.id, version_id, index: snapshot.index })
    }

    pub(super) async fn rotate_secret(
        &self,
        mut request: v1::RotateSecretRequest,
    ) -> CallResult<v1::RotateSecretResponse> {
        let snapshot = self.snapshot().await?;
        let secret = snapshot.secret(&request.reference)?;
        let mut planned = plan_rotation(&snapshot, &secret, request.erase_old);
        if let Some(value::Source::Earlier(number)) = request.value.as_ref().and_then(|value| value.source.as_ref()) {
            request.value = Some(v1::Value::from_bytes(earlier_data(&secret, *number)?));
        }
        if let Some(text) = placeholder_refusal(&secret, request.value.as_ref()) {
            planned.block(text);
        }
        if request.if_changed {
            let value = bytes(request.value.take())?;
            if compare_values::is_current(&self.engine, &secret, &value).await? {
                return Ok(v1::RotateSecretResponse { index: snapshot.index, ..Default::default() });
            }
            if request.plan_only {
                planned.plan.checks.extend(compare_values::check(&self.engine, &secret, &value).await?);
            }
            request.value = Some(v1::Value::from_bytes(value.expose().to_vec()));
        }
        check_basis(&request.plan_basis, &planned.plan)?;
        let (version, version_name) = next_version(&snapshot.docker, &secret, 0);
        if request.plan_only {
            return Ok(v1::RotateSecretResponse {
                index: snapshot.index,
                plan: Some(planned.plan),
                version,
                version_name,
                ..Default::default()
            });
        }
        planned.check()?;
        let value = bytes(request.value)?;
        let new = NewVersion { number: version, name: version_name.clone(), value: &value, labels: BTreeMap::new() };
        let (active, new, journal) = self.begin_rotation(&secret, new, planned.services, request.erase_old).await?;
        let rotation_id = journal.id.clone();
        self.spawn_rotation(active, new, journal);
        let index = self.read_index().await;
        Ok(v1::RotateSecretResponse { plan: Some(planned.plan), rotation_id, version, version_name, index })
    }

    /// Stores the new version, with the journal of a rotation that the caller has to run.
    pub(crate) async fn begin_rotation(
        &self,
        secret: &VersionedSecret,
        new: NewVersion<'_>,
        services: Vec<RotatedService>,
        erases_old: bool,
    ) -> CallResult<(ActiveRotation, VersionName, Journal)> {
        // A revoked secret gets a new value, too.
        let current = secret.latest().ok_or_else(|| {
            Status::failed_precondition(
                "Docker no longer has any version of the secret; create it again with `wardroom secret create`",
            )
        })?;
        let mut id = [0; 8];
        OsRandom.fill(&mut id);
        let caller = audit_log::caller();
        let journal = Journal {
            id: format!("r{}", hex(&id)),
            from: current.name(),
            from_number: current.number,
            phase: Phase::Rolling,
            erases: erases_old,
            why: String::new(),
            by: format!("{}@{}", caller.user, caller.host),
            began_ms: Timestamp::now().as_millisecond(),
            ended_ms: 0,
            services,
            is_config: secret.name.starts_with(CONFIG),
            waiting: None,
        };
        let mut all = current.labels().clone();
        all.retain(|label, _| !is_own_label(label));
        all.extend(new.labels);
        all.extend(labels_of(shown(&secret.name), new.number));
        all.insert(ROTATION_LABEL.to_owned(), journal.to_json());
        all.insert(DEPLOYED.to_owned(), compare_values::deployed(secret).to_string());
        // Registered before the journal is visible, because a rotation that no process runs counts as unattended.
        let active = ActiveRotation::begin(&journal.id).ok_or_else(|| Status::internal("two rotations have one id"))?;
        let templating = &current.docker.spec.templating;
        let id = self.create_docker_secret(&secret.name, &new.name, new.value, all, templating).await?;
        self.audit_event(Event::RotatedOnSwarm { secret: &secret.name, from: &journal.from.name, to: &new.name }).await;
        Ok((active, VersionName { id, name: new.name }, journal))
    }

    /// Removes versions from the services, and marks them as revoked. Their values stay in Docker's store until the
    /// versions are removed.
    pub(super) async fn revoke_secret(&self, request: v1::RevokeSecretRequest) -> CallResult<v1::RevokeSecretResponse> {
        let snapshot = self.snapshot().await?;
        if request.shred {
            return Err(unsupported_by_docker("keys that can be destroyed"));
        }
        let all_versions = snapshot.secret(&request.reference)?;
        let mut secret = all_versions.clone();
        if request.version > 0 {
            secret.versions.retain(|version| version.number == request.version);
            if secret.versions.is_empty() {
                return Err(missing("version", &format!("{}@{}", secret.name, request.version)));
            }
        }
        let ids = secret.version_ids();
        let planned = revoked(&snapshot, &all_versions, &ids, request.version == 0);
        check_basis(&request.plan_basis, &planned.plan)?;
        if !request.plan_only {
            planned.check()?;
            // Only the revoke of all versions gets here during a rotation, and leaves it nothing to move to.
            if let Some((version, journal)) = all_versions.running_rotation().filter(|_| request.version == 0) {
                let why = "the secret was revoked".to_owned();
                let mut ended = Journal { phase: Phase::RolledBack, why, ..journal.clone() };
                let stored = rotation::store_journal(&self.engine, &version.name(), &mut ended, journal.phase).await;
                stored.map_err(|error| Status::aborted(format!("{error}; try again")))?;
            }
            for rotated in &planned.services {
                let object = format!("services/{}", rotated.id);
                let stays = |_: &str, version: &VersionName| (!ids.contains(&version.id)).then(|| version.clone());
                self.engine.edit(&object, |spec| change_files(spec, &stays)).await?;
                // Writes the spec a second time: Docker rolls back to the spec before the last write, which would
                // restore the version.
                self.engine.edit(&object, |_| true).await?;
            }
            for version in secret.stored_versions() {
                let revoke = |spec: &mut Value| {
                    spec["Labels"][REVOKED_LABEL] = json!(Timestamp::now().to_string());
                    true
                };
                self.engine.edit(&secret.path_of(version), revoke).await?;
            }
            let versions = secret.versions.iter().map(|it| (it.docker.spec.name.as_str(), it.docker.id.as_str()));
            self.audit_event(Event::RevokedOnSwarm { secret: &secret.name, versions: versions.collect() }).await;
        }
        Ok(v1::RevokeSecretResponse { plan: Some(planned.plan), index: self.read_index().await, order: 0 })
    }

    /// Removes all versions or none. Docker refuses to remove a version that a service uses, which would stop the
    /// removal halfway. It does remove one that only containers have.
    pub(super) async fn remove_secret(&self, request: v1::RemoveSecretRequest) -> CallResult<v1::RemoveSecretResponse> {
        let snapshot = self.snapshot().await?;
        let secret = snapshot.secret(&request.reference)?;
        let name = &secret.name;
        let ids = secret.version_ids();
        let users = users(&snapshot, &ids);
        if !users.is_empty() {
            let noun = plural(users.len(), "service");
            let users = users.join(", ");
            let text = format!("secret '{name}' is in use by the following {noun}: {users}");
            return Err(Status::failed_precondition(text));
        }
        if let Some((tasks, service)) = held_secrets::holders(&snapshot.docker, &ids) {
            return Err(Status::failed_precondition(format!(
                "containers still have secret '{name}', and Docker does not replace them: {}; find the cause with \
                 `wardroom service ps --no-trunc {service}`, or stop them with `wardroom service scale {service}=0`",
                tasks.join(", ")
            )));
        }
        for version in secret.stored_versions() {
            self.engine.delete(&format!("/{}", secret.path_of(version))).await?;
        }
        self.audit("secret.remove", name, "").await;
        Ok(v1::RemoveSecretResponse { id: secret.id, index: self.read_index().await })
    }

    pub(super) async fn read_config(&self, request: v1::ReadConfigRequest) -> CallResult<v1::ReadConfigResponse> {
        let secret = self.snapshot().await?.secret(&request.reference)?;
        let number =
            if request.version == 0 { secret.current().map_or(0, |version| version.number) } else { request.version };
        let version = secret.versions.iter().find(|version| version.number == number);
        let version = version.filter(|_| secret.name.starts_with(CONFIG));
        let version = version.ok_or_else(|| missing("config", &request.reference))?;
        let data = STANDARD.decode(&version.docker.spec.config_data);
        let data = data.map_err(|error| Status::internal(error.to_string()))?;
        Ok(v1::ReadConfigResponse { data, version: number })
    }

    pub(super) async fn update_secret(&self, request: v1::UpdateSecretRequest) -> CallResult<v1::UpdateSecretResponse> {
        let policy = v1::UpdateSecretRequest {
            reference: request.reference.clone(),
            label_add: request.label_add.clone(),
            label_rm: request.label_rm.clone(),
            ..Default::default()
        };
        if policy != request {
            return Err(unsupported_by_docker("schedules, sources, leases or retention of old versions"));
        }
        let secret = self.snapshot().await?.secret(&request.reference)?;
        for version in secret.stored_versions() {
            let object = secret.path_of(version);
            self.engine.edit(&object, |spec| relabel(spec, &request.label_add, &request.label_rm)).await?;
        }
        self.audit("secret.update", &secret.name, "labels").await;
        Ok(v1::UpdateSecretResponse { id: secret.id, index: self.read_index().await })
    }

    pub(super) async fn steer_rotation(
        &self,
        request: v1::SteerRotationRequest,
    ) -> CallResult<v1::SteerRotationResponse> {
        let secrets = self.snapshot().await?.docker.versioned_secrets();
        let is_meant = |secret: &VersionedSecret, journal: &Journal| {
            let names = [&secret.id, &secret.name, &journal.id];
            !journal.is_over() && names.iter().any(|name| name.eq_ignore_ascii_case(&request.reference))
        };
        let found = secrets.values().find_map(|secret| {
            secret.versions.iter().rev().find_map(|version| {
                let journal = version.journal.clone().filter(|journal| is_meant(secret, journal))?;
                Some((secret, version, journal))
            })
        });
        let (secret, version, mut journal) = found.ok_or_else(|| missing("running rotation", &request.reference))?;
        let is_same_way = request.action() == RotationAction::Resume || journal.phase == Phase::Back;
        if let Some(label) = OwnerLabel::from_labels(version.labels()).filter(|_| is_same_way) {
            return Err(Status::failed_precondition(label.owner.refusal(&secret.name)));
        }
        if is_same_way && !active_rotations::contains(&journal.id) && !is_abandoned(&self.poller, &journal.id).await? {
            let text = "another process is running this rotation; wait until it finishes, or cancel it";
            return Err(Status::failed_precondition(text));
        }
        let action = match (request.action(), journal.phase) {
            (RotationAction::Resume, _) => "rotation.resume",
            (RotationAction::Cancel, Phase::Back) => "rotation.cancel",
            (RotationAction::Cancel, Phase::Erasing) => {
                return Err(Status::failed_precondition(
                    "every service has the new version, and the previous version is being removed and cannot be \
                     restored; rotate again instead",
                ));
            }
            (RotationAction::Cancel, before) => {
                journal.phase = Phase::Back;
                "called off".clone_into(&mut journal.why);
                if !journal.write(&self.engine, &version.docker.id, before).await? {
                    return Err(Status::aborted(
                        "the rotation has changed in the meantime; check its progress and try again",
                    ));
                }
                "rotation.cancel"
            }
            _ => return Err(unsupported_by_docker("pause for a rotation")),
        };
        let name = version.name();
        let rotation_id = journal.id.clone();
        self.audit(action, &name.name, "").await;
        if let Some(active) = ActiveRotation::begin(&journal.id) {
            self.spawn_rotation(active, name, journal);
        } else if journal.phase == Phase::Back {
            // A task of this process that still rolls forwards sees the new phase in the journal, and stops.
            let swarm = self.clone();
            tokio::spawn(async move {
                let active = loop {
                    match ActiveRotation::begin(&journal.id) {
                        Some(active) => break active,
                        None => tokio::time::sleep(std::time::Duration::from_millis(200)).await,
                    }
                };
                swarm.spawn_rotation(active, name, journal);
                swarm.read_index().await;
            });
        }
        Ok(v1::SteerRotationResponse { rotation_id, index: self.read_index().await })
    }
}

/// Docker returns no value, so a secret that has a placeholder already needs the label, too.
fn placeholder_refusal(secret: &VersionedSecret, new: Option<&v1::Value>) -> Option<String> {
    let value::Source::Bytes(new) = new?.source.as_ref()? else { return None };
    let latest = secret.latest().filter(|_| !secret.name.starts_with(CONFIG))?;
    Placeholder::refusal(new, None, &secret.name, latest.labels())
}

/// The data to which the rollback of a config returns.
fn earlier_data(secret: &VersionedSecret, number: u32) -> CallResult<Vec<u8>> {
    if !secret.name.starts_with(CONFIG) {
        return Err(unsupported_by_docker(ROLLBACK));
    }
    let is_kept = |version: &&Version| version.number == number && !version.labels().contains_key(REVOKED_LABEL);
    let version = secret.stored_versions().find(is_kept);
    let version = version.ok_or_else(|| missing("kept version", &format!("{}@{number}", secret.name)))?;
    STANDARD.decode(&version.docker.spec.config_data).map_err(|error| Status::internal(error.to_string()))
}

/// Number and name of the next version, from `least` on. Skips names that other secrets in the swarm already have.
pub(crate) fn next_version(docker: &EngineObjects, secret: &VersionedSecret, least: u32) -> (u32, String) {
    let is_free = |name: &str| {
        let mut others = docker.versions().map(|version| &version.spec.name);
        !others.any(|other| other.eq_ignore_ascii_case(name))
    };
    let mut names = (secret.next_number().max(least)..).map(|number| (number, secret.docker_name_for(number)));
    names.find(|(_, name)| is_free(name)).unwrap_or_default()
}

/// Plans which services get the new version.
pub(crate) fn plan_rotation(snapshot: &SwarmSnapshot, secret: &VersionedSecret, erases_old: bool) -> PlannedChange {
    let effect = if erases_old {
        "fails if the old version is `external`, and restores it if it has a `file`"
    } else {
        "restores the old version"
    };
    let next_deployment = format!(
        "the next `docker stack deploy` {effect}; write `external: true` and `name: {}` in the stack file, or use \
         `wardroom stack deploy`, which keeps the new version",
        next_version(&snapshot.docker, secret, 0).1
    );
    let detail = "with the new version in the same files";
    let mut planned = plan_replacement(snapshot, &secret.version_ids(), PlanAction::Restart, detail, &next_deployment);
    planned.services = rotated_services(&snapshot.docker, secret);
    for service in planned.services.iter().filter_map(|rotated| snapshot.docker.service(&rotated.id)) {
        if let Some(text) = deployments::rotation_warning(&snapshot.docker, service) {
            planned.plan.checks.push(v1::PlanCheck { level: v1::CheckLevel::Warn.into(), text });
        }
    }
    if let Some(owner) = secret.owner() {
        planned.block(owner.refusal(&secret.name));
    }
    if let Some(driver) = secret.current().map(|it| &it.docker.spec.driver.name).filter(|name| !name.is_empty()) {
        planned.block(format!(
            "the driver {driver} provides the value of this secret; change the value in the driver's store, and \
             restart the services"
        ));
    }
    if let Some(journal) = secret.journals().find(|journal| !journal.is_over()) {
        planned.block(format!("rotation {} has not finished; resume or cancel it first", journal.id));
    }
    planned
}

/// Plans a revocation. That of a single version is blocked during a rotation, which could restore the version or fail
/// because it is missing.
fn revoked(snapshot: &SwarmSnapshot, secret: &VersionedSecret, ids: &[String], is_whole: bool) -> PlannedChange {
    let next_deployment = "the next `docker stack deploy` restores the revoked value; `wardroom stack deploy` does not";
    let mut planned = plan_replacement(snapshot, ids, PlanAction::Cut, "without the secret", next_deployment);
    if let Some(owner) = secret.owner() {
        planned.block(owner.refusal(&secret.name));
    }
    let concerns = |version: &Version| {
        let journal = version.journal.as_ref().filter(|journal| !journal.is_over() && !journal.is_stuck())?;
        ids.iter().any(|id| *id == version.docker.id || journal.may_restore(id)).then(|| journal.id.clone())
    };
    if let Some(rotation) = secret.versions.iter().find_map(concerns).filter(|_| !is_whole) {
        planned.block(format!(
            "rotation {rotation} has not finished; wait for it, run `wardroom rotation cancel {}`, or revoke all \
             versions",
            secret.name
        ));
    }
    planned
}
