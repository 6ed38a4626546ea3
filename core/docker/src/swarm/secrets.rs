//! Creates, rotates and removes secrets of a Docker Swarm. The module `plan` decides whether a rotation is allowed, and
//! which services it changes.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use serde_json::{Value, json};
use tonic::Status;
use wardroom_api::audit::Event;
use wardroom_api::plural::plural;
use wardroom_api::v1::{self, RotationAction, value};

use wardroom_keys::{OsRandom, Random, SecretBytes, hex, password};

use super::plan::{first_free_version, placeholder_refusal, plan_rotation, services_using};
use super::{CallResult, Swarm, check_plan_is_as_confirmed, compare_values, not_found, relabel, unsupported_by_docker};
use crate::active_rotations::{self, ActiveRotation};
use crate::audit_log;
use crate::earlier_values::DEPLOYED_LABEL;
use crate::names::{VersionName, display_name, version_labels};
use crate::owner::OwnerLabel;
use crate::rotation::is_abandoned;
use crate::rotation_journal::{Journal, Phase, ROTATION_LABEL, RotatedService};
use crate::snapshot::held_secrets;
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::stored_values::{self, decode_config};

const VALUE_BYTES_MAX: usize = 500 * 1024;
/// What the error says that Docker lacks, when a user tries to roll a secret back to an earlier value.
const SECRET_ROLLBACK_FEATURE: &str =
    "secret rollback, because it never returns a secret's value (rotate with a file that contains the earlier value)";

/// Returns the new value that a request specifies: either its bytes, or a generated password of the requested length.
fn given_or_generated_value(value: Option<v1::Value>) -> Result<SecretBytes, Status> {
    match value.and_then(|mut value| value.source.take()) {
        Some(value::Source::Bytes(bytes)) => Ok(SecretBytes::new(bytes)),
        Some(value::Source::Generate(generate)) => {
            let length = usize::try_from(generate.length).unwrap_or(usize::MAX);
            // Docker would refuse such a large secret too. Checking first avoids allocating memory for an absurd
            // length.
            if length > VALUE_BYTES_MAX {
                return Err(Status::invalid_argument(format!("a secret is limited to {VALUE_BYTES_MAX} bytes")));
            }
            Ok(password(&OsRandom, length))
        }
        Some(value::Source::From(_)) => Err(unsupported_by_docker("sources")),
        Some(value::Source::RotateHook(_)) => Err(unsupported_by_docker("hooks")),
        Some(value::Source::Earlier(_)) => Err(unsupported_by_docker(SECRET_ROLLBACK_FEATURE)),
        None => Err(Status::invalid_argument("a value is required: provide bytes, or a length to generate")),
    }
}

/// The version that a rotation creates.
pub(crate) struct NewVersion<'a> {
    pub(crate) number: u32,
    pub(crate) name: String,
    pub(crate) value: &'a SecretBytes,
    /// Labels to add to those that are copied from the latest version.
    pub(crate) labels: BTreeMap<String, String>,
    /// Whether the rotation ends by deleting the version that this one replaces.
    pub(crate) erases_old: bool,
}

/// A rotation that is ready to run: its new version and its journal are stored in Docker, but no service has been
/// changed yet.
pub(crate) struct StartedRotation {
    guard: ActiveRotation,
    new_version: VersionName,
    pub(crate) journal: Journal,
}

impl Swarm {
    pub(super) async fn create_secret(&self, request: v1::CreateSecretRequest) -> CallResult<v1::CreateSecretResponse> {
        let name = request.name;
        // Check for an existing secret here, because Docker would miss some. After a rotation, `db` may exist in Docker
        // only as `db_v2`.
        let existing = self.snapshot().await?.secret(&name).ok();
        if existing.as_ref().is_some_and(VersionedSecret::has_stored_version) {
            return Err(Status::already_exists(format!("secret {name} already exists")));
        }
        let has_schedule = request.schedule.is_some() || request.max_age_ms > 0 || !request.rotate_hours.is_empty();
        if has_schedule || !request.retire_hook.is_empty() {
            return Err(unsupported_by_docker("schedules"));
        }
        if request.ends_at_ms != 0 {
            return Err(unsupported_by_docker("expiry dates"));
        }

        let value = given_or_generated_value(request.value)?;
        // A secret of this name may have been deleted while containers still have it. Continue its version numbers
        // then, so that the old and the new value can be told apart.
        let number = match existing {
            Some(deleted_secret) => deleted_secret.next_number(),
            None => 1,
        };
        let mut labels = request.labels;
        labels.extend(version_labels(display_name(&name), number));
        let templating = match request.template_driver.as_str() {
            "" => Value::Null,
            driver => json!({ "Name": driver }),
        };
        let version_id =
            stored_values::create(&self.engine, &name, display_name(&name), &value, labels, &templating).await?;
        self.audit("secret.create", &name).await;

        let snapshot = self.snapshot().await?;
        Ok(v1::CreateSecretResponse { id: snapshot.secret(&name)?.id, version_id, index: snapshot.index })
    }

    /// Stores a new version, and starts moving the services to it in the background.
    ///
    /// With `plan_only`, returns the plan and changes nothing. With `if_changed`, does nothing and returns no plan if
    /// the requested value is already the current one.
    pub(super) async fn rotate_secret(
        &self,
        mut request: v1::RotateSecretRequest,
    ) -> CallResult<v1::RotateSecretResponse> {
        let snapshot = self.snapshot().await?;
        let secret = snapshot.secret(&request.reference)?;
        // Deployments need the base name again, and there is no old value to lose.
        request.erase_old |= secret.stored_versions().all(Version::is_tombstone);
        let mut change = plan_rotation(&snapshot, &secret, request.erase_old);
        // A rollback names an earlier version instead of a value, so fetch that version's content.
        if let Some(value) = &request.value
            && let Some(value::Source::Earlier(number)) = &value.source
        {
            request.value = Some(v1::Value::from_bytes(earlier_config_data(&secret, *number)?));
        }
        if let Some(reason) = placeholder_refusal(&secret, request.value.as_ref()) {
            change.block(reason);
        }

        if request.if_changed {
            let value = given_or_generated_value(request.value.take())?;
            if compare_values::is_current(&self.engine, &secret, &value).await? {
                return Ok(v1::RotateSecretResponse { index: snapshot.index, ..Default::default() });
            }
            if request.plan_only
                && let Some(check) = compare_values::reuse_warning(&self.engine, &secret, &value).await?
            {
                change.plan.checks.push(check);
            }
            // Put the value back, so that the rotation below stores the same bytes that were compared.
            request.value = Some(v1::Value::from_bytes(value.expose().to_vec()));
        }

        check_plan_is_as_confirmed(&request.plan_basis, &change.plan)?;
        let (version, version_name) = first_free_version(&snapshot.docker, &secret, secret.next_number());
        if request.plan_only {
            return Ok(v1::RotateSecretResponse {
                index: snapshot.index,
                plan: Some(change.plan),
                version,
                version_name,
                ..Default::default()
            });
        }

        change.check_not_blocked()?;
        let value = given_or_generated_value(request.value)?;
        change.plan.checks.extend(compare_values::revoked_value_warning(&self.engine, &secret, &value).await?);
        let new = NewVersion {
            number: version,
            name: version_name.clone(),
            value: &value,
            labels: BTreeMap::new(),
            erases_old: request.erase_old,
        };
        let StartedRotation { guard, new_version, journal } =
            self.begin_rotation(&secret, new, change.services).await?;
        let rotation_id = journal.id.clone();
        self.spawn_rotation(guard, new_version, request.erase_old.then_some(value), journal);
        let index = self.refresh_and_get_index().await;
        Ok(v1::RotateSecretResponse { plan: Some(change.plan), rotation_id, version, version_name, index })
    }

    /// Stores the new version in Docker, together with the journal of a new rotation. The caller runs that rotation.
    pub(crate) async fn begin_rotation(
        &self,
        secret: &VersionedSecret,
        new: NewVersion<'_>,
        services: Vec<RotatedService>,
    ) -> CallResult<StartedRotation> {
        // The latest version is used even if it is revoked, so that a revoked secret can get a new value.
        let Some(latest) = secret.latest() else {
            return Err(Status::failed_precondition(
                "Docker no longer has any version of the secret; create it again with `wardroom secret create`",
            ));
        };
        let journal = new_journal(secret, latest, services, new.erases_old);

        let mut labels = latest.inherited_labels();
        labels.extend(new.labels);
        labels.extend(version_labels(display_name(&secret.name), new.number));
        labels.insert(ROTATION_LABEL.to_owned(), journal.to_json());
        labels.insert(DEPLOYED_LABEL.to_owned(), compare_values::last_deployed_number(secret).to_string());

        // Register the rotation as running in this process before its journal appears in Docker. In the other order, a
        // read in between could find a rotation that nobody seems to be running.
        let guard = ActiveRotation::begin(&journal.id).ok_or_else(|| Status::internal("two rotations have one id"))?;
        let templating = &latest.docker.spec.templating;
        let id = stored_values::create(&self.engine, &secret.name, &new.name, new.value, labels, templating).await?;
        self.audit_event(Event::RotatedOnSwarm { secret: &secret.name, from: &journal.from.name, to: &new.name }).await;
        Ok(StartedRotation { guard, new_version: VersionName { id, name: new.name }, journal })
    }

    /// Deletes all versions of a secret, unless a service or a container still uses one of them.
    ///
    /// Both services and containers are checked before anything is deleted. Docker itself would refuse only when it
    /// gets to a version that a service uses, leaving the secret half deleted. And Docker does not check containers at
    /// all.
    pub(super) async fn remove_secret(&self, request: v1::RemoveSecretRequest) -> CallResult<v1::RemoveSecretResponse> {
        let snapshot = self.snapshot().await?;
        let secret = snapshot.secret(&request.reference)?;
        let name = &secret.name;
        let version_ids = secret.version_ids();

        let services = services_using(&snapshot, &version_ids);
        if !services.is_empty() {
            let noun = plural(services.len(), "service");
            let text = format!("secret '{name}' is in use by the following {noun}: {}", services.join(", "));
            return Err(Status::failed_precondition(text));
        }
        if let Some(tasks) = held_secrets::remaining_tasks(&snapshot.docker, &version_ids) {
            let service = tasks.first_service;
            return Err(Status::failed_precondition(format!(
                "containers still have secret '{name}', and Docker does not replace them: {}; find the cause with \
                 `wardroom service ps --no-trunc {service}`, or stop them with `wardroom service scale {service}=0`",
                tasks.descriptions.join(", ")
            )));
        }

        for version in secret.stored_versions() {
            self.engine.delete(&format!("/{}", secret.path_of(version))).await?;
        }
        self.audit("secret.remove", name).await;
        Ok(v1::RemoveSecretResponse { id: secret.id, index: self.refresh_and_get_index().await })
    }

    /// Returns the content of one version of a config. Version 0 means the current version.
    pub(super) async fn read_config(&self, request: v1::ReadConfigRequest) -> CallResult<v1::ReadConfigResponse> {
        let config = self.snapshot().await?.secret(&request.reference)?;
        if !config.is_config() {
            return Err(not_found("config", &request.reference));
        }
        let number = if request.version == 0 { config.current_number() } else { request.version };
        let Some(version) = config.versions.iter().find(|version| version.number == number) else {
            return Err(not_found("config", &request.reference));
        };
        Ok(v1::ReadConfigResponse { data: decode_config(version)?, version: number })
    }

    /// Changes the labels of all versions of a secret. Fails if the request changes anything else, such as a schedule,
    /// because Docker has no such settings.
    pub(super) async fn update_secret(&self, request: v1::UpdateSecretRequest) -> CallResult<v1::UpdateSecretResponse> {
        let labels_only = v1::UpdateSecretRequest {
            reference: request.reference.clone(),
            label_add: request.label_add.clone(),
            label_rm: request.label_rm.clone(),
            ..Default::default()
        };
        if request != labels_only {
            return Err(unsupported_by_docker("schedules, sources, leases or retention of old versions"));
        }

        let secret = self.snapshot().await?.secret(&request.reference)?;
        for version in secret.stored_versions() {
            let path = secret.path_of(version);
            self.engine.edit(&path, |spec| relabel(spec, &request.label_add, &request.label_rm)).await?;
        }
        if !request.label_add.keys().chain(&request.label_rm).all(|label| label == DEPLOYED_LABEL) {
            self.audit_with_detail("secret.update", &secret.name, "labels").await;
        }
        Ok(v1::UpdateSecretResponse { id: secret.id, index: self.refresh_and_get_index().await })
    }

    /// Resumes or cancels an unfinished rotation. This process then runs the rotation, or its rollback.
    pub(super) async fn steer_rotation(
        &self,
        request: v1::SteerRotationRequest,
    ) -> CallResult<v1::SteerRotationResponse> {
        let secrets = self.snapshot().await?.docker.versioned_secrets();
        let Some(UnfinishedRotation { secret, version, mut journal }) = find_rotation(&secrets, &request.reference)
        else {
            return Err(not_found("running rotation", &request.reference));
        };
        // Cancelling a rotation that is already rolling back only resumes that rollback.
        let is_resuming = request.action() == RotationAction::Resume || journal.phase == Phase::RollingBack;
        if is_resuming {
            self.check_may_resume(secret, version, &journal.id).await?;
        }

        let audit_action = match request.action() {
            RotationAction::Resume => "rotation.resume",
            RotationAction::Cancel => {
                self.cancel_rotation(version, &mut journal).await?;
                "rotation.cancel"
            }
            _ => return Err(unsupported_by_docker("pause for a rotation")),
        };
        let new_version = version.name();
        let rotation_id = journal.id.clone();
        self.audit(audit_action, &new_version.name).await;

        // `begin` returns `None` if this process is already running the rotation. There is nothing to resume then, and
        // a rollback can start only after that run has stopped.
        if let Some(guard) = ActiveRotation::begin(&journal.id) {
            self.spawn_rotation(guard, new_version, None, journal);
        } else if journal.phase == Phase::RollingBack {
            self.spawn_rollback_when_stopped(new_version, journal);
        }
        Ok(v1::SteerRotationResponse { rotation_id, index: self.refresh_and_get_index().await })
    }

    /// Fails if this process must not resume the rotation to `version`. That is the case if a wardroom cluster syncs
    /// the secret and runs the rotation itself, or if another process is still running it.
    async fn check_may_resume(&self, secret: &VersionedSecret, version: &Version, rotation_id: &str) -> CallResult<()> {
        if let Some(label) = OwnerLabel::from_labels(version.labels()) {
            return Err(Status::failed_precondition(label.owner.refusal(&secret.name)));
        }
        if !active_rotations::contains(rotation_id) && !is_abandoned(&self.poller, rotation_id).await? {
            let text = "another process is running this rotation; wait until it finishes, or cancel it";
            return Err(Status::failed_precondition(text));
        }
        Ok(())
    }

    /// Switches the journal of the rotation to `version` to a rollback, unless it is already rolling back.
    async fn cancel_rotation(&self, version: &Version, journal: &mut Journal) -> CallResult<()> {
        let old_phase = journal.phase;
        if old_phase == Phase::RollingBack {
            return Ok(());
        }
        if old_phase == Phase::Erasing {
            return Err(Status::failed_precondition(
                "the services have run with the new version, and the previous one is being removed; finish that with \
                 `wardroom rotation resume`, and rotate again",
            ));
        }

        journal.phase = Phase::RollingBack;
        "called off".clone_into(&mut journal.failure_reason);
        let was_written = journal.write(&self.engine, &version.docker.id, old_phase).await?;
        if !was_written {
            return Err(Status::aborted("the rotation has changed in the meantime; check its progress and try again"));
        }
        Ok(())
    }

    /// Starts the rollback of a cancelled rotation, once this process has stopped running the rotation itself.
    ///
    /// The rotation stops when it sees the new phase in its journal. A background task waits for that, by retrying
    /// `ActiveRotation::begin`, which fails as long as the rotation runs.
    fn spawn_rollback_when_stopped(&self, new_version: VersionName, journal: Journal) {
        let swarm = self.clone();
        tokio::spawn(async move {
            let guard = loop {
                match ActiveRotation::begin(&journal.id) {
                    Some(guard) => break guard,
                    None => tokio::time::sleep(Duration::from_millis(200)).await,
                }
            };
            swarm.spawn_rotation(guard, new_version, None, journal);
            // Read the Swarm now, so that watching clients see at once that the rollback is running.
            swarm.refresh_and_get_index().await;
        });
    }
}

/// Creates the journal for a new rotation away from the version `from`, with a random id.
fn new_journal(secret: &VersionedSecret, from: &Version, services: Vec<RotatedService>, erases_old: bool) -> Journal {
    let mut random = [0; 8];
    OsRandom.fill(&mut random);
    let caller = audit_log::caller();
    Journal {
        id: format!("r{}", hex(&random)),
        from: from.name(),
        from_number: from.number,
        phase: Phase::Rolling,
        erases_old,
        failure_reason: String::new(),
        started_by: format!("{}@{}", caller.user, caller.host),
        began_ms: Timestamp::now().as_millisecond(),
        ended_ms: 0,
        services,
        is_config: secret.is_config(),
        waiting: None,
        base_id: None,
    }
}

struct UnfinishedRotation<'a> {
    secret: &'a VersionedSecret,
    /// The version that the rotation has created.
    version: &'a Version,
    journal: Journal,
}

/// Finds an unfinished rotation by its own id, or the newest one of a secret by the secret's id or name.
fn find_rotation<'a>(
    secrets: &'a BTreeMap<String, VersionedSecret>,
    reference: &str,
) -> Option<UnfinishedRotation<'a>> {
    for secret in secrets.values() {
        for version in secret.versions.iter().rev() {
            let Some(journal) = &version.journal else { continue };
            let names = [&secret.id, &secret.name, &journal.id];
            if !journal.is_over() && names.iter().any(|name| name.eq_ignore_ascii_case(reference)) {
                return Some(UnfinishedRotation { secret, version, journal: journal.clone() });
            }
        }
    }
    None
}

/// Returns the content of version `number` of a config, for a rollback. Fails for a secret, whose value is unreadable.
fn earlier_config_data(secret: &VersionedSecret, number: u32) -> CallResult<Vec<u8>> {
    if !secret.is_config() {
        return Err(unsupported_by_docker(SECRET_ROLLBACK_FEATURE));
    }
    match secret.stored_versions().find(|version| version.number == number && !version.is_revoked()) {
        Some(version) => decode_config(version),
        None => Err(not_found("kept version", &format!("{}@{number}", secret.name))),
    }
}
