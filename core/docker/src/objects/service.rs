//! A service and its spec. The settings that [`wardroom_engine::settings`] lists are read from the raw spec.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;
use wardroom_engine::json::{self, AnyObject, Nanoseconds, Time, WithRaw};
use wardroom_engine::objects::{Labels, ObjectVersion};
use wardroom_engine::settings::field_mut;

use crate::names::VersionName;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Service {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    pub(crate) version: ObjectVersion,
    pub(crate) created_at: Time,
    pub(crate) updated_at: Time,
    pub(crate) spec: WithRaw<ServiceSpec>,
    pub(crate) previous_spec: Option<WithRaw<ServiceSpec>>,
    pub(crate) update_status: UpdateStatus,
}

impl Service {
    /// Whether the previous spec, to which a rollback would return, uses the Docker secret or config with this id.
    pub(crate) fn previous_spec_has_version(&self, id: &str) -> bool {
        self.previous_spec.as_ref().is_some_and(|spec| spec.has_version(id))
    }

    /// Whether Docker itself is rolling back a failed update, or has done so. An automatic rollback can be told from an
    /// operator's `docker service rollback`, because only the automatic one clears the previous spec.
    pub(crate) fn was_rolled_back_by_docker(&self) -> bool {
        self.update_status.is_rollback() && self.previous_spec.is_none()
    }

    /// Returns when the service's last update began. An automatic rollback does not change that time. If Docker shows
    /// no update, this is the time of the last write to the service.
    pub(crate) fn last_update_ms(&self) -> i64 {
        if self.update_status.state.is_empty() {
            self.updated_at.unix_ms
        } else {
            self.update_status.started_at.unix_ms
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct UpdateStatus {
    /// Empty before the first update.
    pub(crate) state: String,
    pub(crate) started_at: Time,
    pub(crate) completed_at: Time,
    pub(crate) message: String,
}

impl UpdateStatus {
    pub(crate) fn is_rollback(&self) -> bool {
        self.state.starts_with("rollback")
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ServiceSpec {
    pub(crate) name: String,
    pub(crate) labels: Labels,
    pub(crate) task_template: TaskSpec,
    pub(crate) mode: Mode,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) update_config: Option<UpdateConfig>,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) rollback_config: Option<UpdateConfig>,
    pub(crate) endpoint_spec: EndpointSpec,
    /// Older clients send the service's networks here instead of in the task template.
    pub(crate) networks: Vec<WithRaw<NetworkAttachment>>,
}

impl ServiceSpec {
    /// Returns the files that the service mounts from one of the Docker secrets or configs in `ids`. Each file name
    /// maps to the secret or config behind it.
    pub(crate) fn files_using(&self, ids: &[String]) -> BTreeMap<String, VersionName> {
        let references = self.task_template.container_spec.references();
        let files = references.map(|reference| (reference.file.name.clone(), reference.version()));
        files.filter(|(_, version)| ids.contains(&version.id)).collect()
    }

    /// Whether one of the service's files uses the Docker secret or config with this id.
    pub(crate) fn has_version(&self, id: &str) -> bool {
        self.task_template.container_spec.references().any(|reference| reference.version_id() == id)
    }

    pub(crate) fn has_any_version(&self, ids: &[String]) -> bool {
        ids.iter().any(|id| self.has_version(id))
    }

    /// Returns the ids of all Docker secrets and configs that the service's files use.
    pub(crate) fn version_ids(&self) -> BTreeSet<&str> {
        self.task_template.container_spec.version_ids()
    }

    /// Returns how long a healthy update or rollback of the service may go without starting a new task. This adds up
    /// the waits that the spec asks for: the update's delay and monitor time, the stop grace period, and the start
    /// period of the health check.
    pub(crate) fn longest_pause_ms(&self) -> u64 {
        let update_ms = self.update_config.as_ref().map_or_default(UpdateConfig::longest_pause_ms);
        let rollback_ms = self.rollback_config.as_ref().map_or_default(UpdateConfig::longest_pause_ms);

        let container = &self.task_template.container_spec;
        let stop_ms = container.stop_grace_period.as_ms();
        let start_ms = container.healthcheck.as_ref().map_or_default(|check| check.start_period.as_ms());
        update_ms.max(rollback_ms).saturating_add(stop_ms).saturating_add(start_ms)
    }

    /// Returns the service's networks, from the task template or from the field that older clients use.
    pub(crate) fn networks(&self) -> &[WithRaw<NetworkAttachment>] {
        self.task_template.networks.as_ref().unwrap_or(&self.networks)
    }
}

/// How a service is scheduled. In a valid spec, exactly one of the fields is set.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Mode {
    #[serde(deserialize_with = "json::optional")]
    pub(crate) replicated: Option<Replicated>,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) global: Option<AnyObject>,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) replicated_job: Option<ReplicatedJob>,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) global_job: Option<AnyObject>,
}

impl Mode {
    pub(crate) fn is_job(&self) -> bool {
        self.replicated_job.is_some() || self.global_job.is_some()
    }

    /// Returns the number of replicas. Global services and jobs have none.
    pub(crate) fn replicas(&self) -> Option<u32> {
        self.replicated.as_ref()?.replicas
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Replicated {
    #[serde(deserialize_with = "json::optional")]
    pub(crate) replicas: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ReplicatedJob {
    #[serde(deserialize_with = "json::optional")]
    pub(crate) total_completions: Option<u64>,
    /// How many tasks may run at once, or 0 if there is no limit.
    pub(crate) max_concurrent: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct UpdateConfig {
    pub(crate) parallelism: u32,
    pub(crate) order: String,
    pub(crate) delay: Nanoseconds,
    pub(crate) monitor: Nanoseconds,
}

impl UpdateConfig {
    /// Returns the longest time that Docker may wait during an update because of `delay` and `monitor`. The delay
    /// counts twice, because Docker waits for it twice after the last task.
    fn longest_pause_ms(&self) -> u64 {
        self.delay.as_ms().saturating_mul(2).saturating_add(self.monitor.as_ms())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct EndpointSpec {
    pub(crate) ports: Vec<PortConfig>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct PortConfig {
    pub(crate) protocol: String,
    pub(crate) target_port: u32,
    pub(crate) published_port: u32,
    pub(crate) publish_mode: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct NetworkAttachment {
    /// The network's id or name.
    pub(crate) target: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct TaskSpec {
    pub(crate) container_spec: WithRaw<ContainerSpec>,
    pub(crate) force_update: u64,
    pub(crate) restart_policy: RestartPolicy,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) networks: Option<Vec<WithRaw<NetworkAttachment>>>,
}

impl TaskSpec {
    /// Whether both specs run the same container, so that an update from one to the other replaces no task. Docker does
    /// not record which spec a task was created from, so this compares the same fields as Docker's updater.
    pub(crate) fn runs_same_container(&self, other: &Self) -> bool {
        self.container_spec.raw == other.container_spec.raw && self.force_update == other.force_update
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct RestartPolicy {
    pub(crate) condition: String,
    pub(crate) max_attempts: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ContainerSpec {
    pub(crate) image: String,
    #[serde(rename = "TTY")]
    pub(crate) tty: bool,
    pub(crate) healthcheck: Option<Healthcheck>,
    pub(crate) stop_grace_period: Nanoseconds,
    pub(crate) mounts: Vec<Value>,
    pub(crate) secrets: Vec<Reference>,
    pub(crate) configs: Vec<Reference>,
}

impl ContainerSpec {
    /// Returns the references to secrets, followed by the references to configs.
    pub(crate) fn references(&self) -> impl Iterator<Item = &Reference> {
        self.secrets.iter().chain(&self.configs)
    }

    pub(crate) fn version_ids(&self) -> BTreeSet<&str> {
        self.references().map(Reference::version_id).collect()
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Healthcheck {
    pub(crate) start_period: Nanoseconds,
}

/// A file in a container, and the Docker secret or config that provides its content.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Reference {
    #[serde(rename = "SecretID")]
    pub(crate) secret_id: String,
    pub(crate) secret_name: String,
    #[serde(rename = "ConfigID", deserialize_with = "json::optional")]
    pub(crate) config_id: Option<String>,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) config_name: Option<String>,
    pub(crate) file: File,
}

impl Reference {
    pub(crate) fn is_config(&self) -> bool {
        self.config_id.is_some() || self.config_name.is_some()
    }

    /// Returns Docker's id of the secret or config.
    pub(crate) fn version_id(&self) -> &str {
        if self.is_config() { self.config_id.as_deref().unwrap_or_default() } else { &self.secret_id }
    }

    /// Returns Docker's id and name of the secret or config.
    pub(crate) fn version(&self) -> VersionName {
        let name = if self.is_config() { self.config_name.as_deref().unwrap_or_default() } else { &self.secret_name };
        VersionName { id: self.version_id().to_owned(), name: name.to_owned() }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct File {
    pub(crate) name: String,
    #[serde(rename = "UID")]
    pub(crate) uid: String,
    #[serde(rename = "GID")]
    pub(crate) gid: String,
    #[serde(deserialize_with = "json::optional")]
    pub(crate) mode: Option<u32>,
}

/// What [`change_files`] does with one of a service's files.
pub(crate) enum FileChange {
    Keep,
    SwitchTo(VersionName),
    Remove,
}

/// Replaces the versions of files in a service's JSON spec, or removes files, and keeps all other fields.
/// `choose_change` receives the name and version of each file. Returns whether the spec has changed.
pub(crate) fn change_files(spec: &mut Value, choose_change: &dyn Fn(&str, &VersionName) -> FileChange) -> bool {
    let mut is_changed = false;
    let container = field_mut(spec, "/TaskTemplate/ContainerSpec");
    for noun in ["Secret", "Config"] {
        let Some(Value::Array(references)) = container.get_mut(format!("{noun}s")) else { continue };
        references.retain_mut(|raw_reference| {
            let reference: Reference = json::read(raw_reference);
            let old_version = reference.version();
            let change = choose_change(&reference.file.name, &old_version);
            let is_removed = matches!(change, FileChange::Remove);
            is_changed |= is_removed;
            if let FileChange::SwitchTo(new_version) = change
                && new_version != old_version
            {
                raw_reference[format!("{noun}ID")] = new_version.id.into();
                raw_reference[format!("{noun}Name")] = new_version.name.into();
                is_changed = true;
            }
            !is_removed
        });
    }
    is_changed
}
