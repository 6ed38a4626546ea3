//! A service and its spec. The settings that [`wardroom_engine::settings`] lists are read from the raw spec.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;
use wardroom_engine::json::{self, AnyObject, Nanoseconds, Time, WithRaw};
use wardroom_engine::objects::{Labels, ObjectVersion};
use wardroom_engine::settings::field;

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
    /// Whether a rollback would return to this Docker secret or config.
    pub(crate) fn previous_spec_has_version(&self, id: &str) -> bool {
        self.previous_spec.as_ref().is_some_and(|spec| spec.has_version(id))
    }

    /// Whether Docker is rolling back a failed update, or has done so. An operator's rollback leaves a previous spec.
    pub(crate) fn was_rolled_back_by_docker(&self) -> bool {
        self.update_status.is_rollback() && self.previous_spec.is_none()
    }

    /// When its last update began. An automatic rollback keeps that time.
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
    /// Where older clients send the networks of the task template.
    pub(crate) networks: Vec<WithRaw<NetworkAttachment>>,
}

impl ServiceSpec {
    /// The files that use one of these Docker secrets or configs, by file name.
    pub(crate) fn files_using(&self, ids: &[String]) -> BTreeMap<String, VersionName> {
        let references = self.task_template.container_spec.references();
        let files = references.map(|reference| (reference.file.name.clone(), reference.version()));
        files.filter(|(_, version)| ids.contains(&version.id)).collect()
    }

    /// Whether a file uses this Docker secret or config.
    pub(crate) fn has_version(&self, id: &str) -> bool {
        self.task_template.container_spec.references().any(|reference| reference.version_id() == id)
    }

    pub(crate) fn version_ids(&self) -> BTreeSet<&str> {
        self.task_template.container_spec.version_ids()
    }

    /// The longest time for which a healthy update or rollback starts no task. After its last task, Docker waits for
    /// the delay twice.
    pub(crate) fn longest_pause_ms(&self) -> u64 {
        let pause_ms =
            |config: &UpdateConfig| config.delay.as_ms().saturating_mul(2).saturating_add(config.monitor.as_ms());
        let between_ms = self.update_config.iter().chain(&self.rollback_config).map(pause_ms).max().unwrap_or(0);
        let container = &self.task_template.container_spec;
        let start_ms = container.healthcheck.as_ref().map_or(0, |check| check.start_period.as_ms());
        between_ms.saturating_add(container.stop_grace_period.as_ms()).saturating_add(start_ms)
    }

    pub(crate) fn networks(&self) -> &[WithRaw<NetworkAttachment>] {
        self.task_template.networks.as_ref().unwrap_or(&self.networks)
    }
}

/// A valid spec has one of these.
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

    /// The number of tasks, if the service is replicated and no job.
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
    /// 0 without a limit.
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
    /// Whether a task with the other spec needs no replacement. Docker has no number for that, and compares the same
    /// fields.
    pub(crate) fn runs_same_container(&self, other: &Self) -> bool {
        self.container_spec.raw == other.container_spec.raw && self.force_update == other.force_update
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct RestartPolicy {
    pub(crate) condition: String,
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
    /// The references to secrets, then those to configs.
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

/// A file of a container, with the one secret or config that it contains.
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

    pub(crate) fn version_id(&self) -> &str {
        if self.is_config() { self.config_id.as_deref().unwrap_or_default() } else { &self.secret_id }
    }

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

/// Replaces or removes the versions of the files in a raw spec. `change` gets the name of a file and its version, and
/// returns the version that it should have. Keeps all other fields. Returns whether the spec has changed.
pub(crate) fn change_files(spec: &mut Value, change: &dyn Fn(&str, &VersionName) -> Option<VersionName>) -> bool {
    let mut is_changed = false;
    let container = field(spec, "/TaskTemplate/ContainerSpec");
    for noun in ["Secret", "Config"] {
        let Some(references) = container.get_mut(format!("{noun}s")).and_then(Value::as_array_mut) else { continue };
        references.retain_mut(|raw| {
            let reference: Reference = json::read(raw);
            let before = reference.version();
            let after = change(&reference.file.name, &before);
            if after.as_ref() == Some(&before) {
                return true;
            }
            is_changed = true;
            let Some(after) = after else { return false };
            raw[format!("{noun}ID")] = after.id.into();
            raw[format!("{noun}Name")] = after.name.into();
            true
        });
    }
    is_changed
}
