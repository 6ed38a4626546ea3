//! Converts a service's spec between Docker's JSON and wardroom's own type. Most fields are converted by the table of
//! settings in the engine crate. Empty fields are omitted, as Docker omits them.

use serde_json::{Value, json};
use wardroom_api::Labeled;
use wardroom_api::v1::{
    Executor, Grant, Mount, MountKind, Port, Protocol, RestartCondition, RestartPolicy, RollSettings, RunSpec,
    SecretFile, ServiceSpec,
};
use wardroom_engine::json::WithRaw;
use wardroom_engine::settings::{self, MOUNT, NETWORK_USE, POLICIES, SETTINGS};

use crate::names::{CONFIG_PREFIX, display_name, id_from_name};
use crate::objects::{self, PortConfig, Reference, UpdateConfig};

/// The label that stores the parts of a client's spec for which wardroom has no field. See `api::as_sent`.
pub(crate) const AS_SENT_LABEL: &str = "com.wardroom.docker.spec";

/// Converts Docker's spec into wardroom's.
///
/// The result is built on top of `spec`, in which the caller passes the settings that only wardroom has. Settings that
/// Docker has too must be unset in it. `to_grant` converts each reference to a secret or config.
pub(crate) fn from_docker(
    docker_spec: &WithRaw<objects::ServiceSpec>,
    mut spec: ServiceSpec,
    to_grant: &dyn Fn(&Reference) -> Grant,
) -> ServiceSpec {
    let container = &docker_spec.task_template.container_spec;
    let mode = &docker_spec.mode;
    settings::read(SETTINGS, &docker_spec.raw, &mut spec);
    spec.name.clone_from(&docker_spec.name);
    spec.global = mode.global.is_some() || mode.global_job.is_some();
    spec.replicas = task_count(mode);
    spec.grants = container.references().map(to_grant).collect();
    if let Some(config) = &docker_spec.update_config {
        apply_update_config(config, spec.update.get_or_insert_with(RollSettings::docker_default));
    }
    if let Some(config) = &docker_spec.rollback_config {
        apply_update_config(config, spec.rollback.get_or_insert_with(RollSettings::docker_default));
    }

    let run = spec.run.get_or_insert_default();
    run.set_executor(Executor::Container);
    run.force = docker_spec.task_template.force_update;
    run.mounts = container.mounts.iter().map(read_mount).collect();
    run.ports = docker_spec.endpoint_spec.ports.iter().map(read_port).collect();
    run.options.get_or_insert_default().job = mode.is_job();

    settings::normalize(&mut spec);
    spec
}

/// Returns the number of replicas of a service, or of completions of a job. A mode without a number means one task.
fn task_count(mode: &objects::Mode) -> u32 {
    if let Some(replicas) = mode.replicas() {
        return replicas;
    }
    if let Some(job) = &mode.replicated_job
        && let Some(completions) = job.total_completions
    {
        return u32::try_from(completions).unwrap_or(u32::MAX);
    }
    1
}

/// Copies `parallelism` from Docker's update or rollback config, and fills in Docker's default monitor time if
/// `settings` has none. These two fields need care, because 0 or a missing value has a special meaning for each.
fn apply_update_config(config: &UpdateConfig, settings: &mut RollSettings) {
    // A missing parallelism reads as 0, which updates all tasks at once.
    settings.parallelism = config.parallelism;
    if settings.monitor_ms == 0 {
        settings.monitor_ms = RollSettings::docker_default().monitor_ms;
    }
}

fn read_mount(raw: &Value) -> Mount {
    let mut mount = Mount { kind: MountKind::Volume.into(), ..Mount::default() };
    settings::read(MOUNT, raw, &mut mount);
    mount
}

fn read_port(port: &PortConfig) -> Port {
    Port {
        published: port.published_port,
        target: port.target_port,
        protocol: Protocol::from_label(&port.protocol).unwrap_or(Protocol::Tcp).into(),
        address: String::new(),
        on_host: port.publish_mode == "host",
    }
}

/// Converts a reference to a secret or config into a task's file. The file has Docker's id and name of the version.
pub(crate) fn file_from_reference(reference: &Reference) -> SecretFile {
    let prefix = if reference.is_config() { CONFIG_PREFIX } else { "" };
    let version = reference.version();
    let file = &reference.file;
    SecretFile {
        version_id: version.id,
        secret_name: format!("{prefix}{}", version.name),
        target: file.name.clone(),
        uid: file.uid.parse().unwrap_or(0),
        gid: file.gid.parse().unwrap_or(0),
        mode: file.mode.unwrap_or(0o444),
        ..SecretFile::default()
    }
}

/// Returns the grant that would give a task this file.
pub(crate) fn grant_from_file(file: SecretFile) -> Grant {
    Grant {
        secret_id: file.secret_id,
        secret_name: file.secret_name,
        pinned: 0, // The grant follows the current version.
        target: file.target,
        uid: file.uid,
        gid: file.gid,
        mode: file.mode,
        on_change: file.on_change,
        signal: file.signal,
    }
}

/// Returns the JSON with which Docker's spec refers to a version. `noun` is `Secret` or `Config`, `id` and `name`
/// identify the version, and `grant` describes the file.
pub fn reference_json(noun: &str, id: &str, name: &str, grant: &Grant) -> Value {
    json!({
        format!("{noun}ID"): id,
        format!("{noun}Name"): name,
        // Docker's tasks fail to start if the owner is empty or the mode is missing.
        "File": {
            "Name": grant.target, "UID": grant.uid.to_string(), "GID": grant.gid.to_string(), "Mode": grant.mode,
        },
    })
}

/// Converts the spec into Docker's JSON, and omits the restart, update and rollback policies that equal Docker's
/// defaults.
pub(crate) fn to_docker_without_defaults(spec: &ServiceSpec) -> Value {
    let mut default_restart = RestartPolicy::docker_default();
    if spec.is_job() {
        default_restart.set_condition(RestartCondition::OnFailure);
    }

    let [restart_path, update_path, rollback_path] = POLICIES;
    let mut default_policies = Vec::new();
    if spec.restart_or_default() == default_restart {
        default_policies.push(restart_path);
    }
    if spec.update_or_default() == RollSettings::docker_default() {
        default_policies.push(update_path);
    }
    if spec.rollback_or_default() == RollSettings::docker_default() {
        default_policies.push(rollback_path);
    }
    to_docker(spec, &default_policies)
}

/// Converts the spec into Docker's JSON. `omitted_policies` are the JSON paths of the policies to leave out.
pub(crate) fn to_docker(spec: &ServiceSpec, omitted_policies: &[&str]) -> Value {
    let run = spec.run.clone().unwrap_or_default();
    let mut docker_json = json!({
        "Name": spec.name,
        "Labels": {},
        "TaskTemplate": {
            "ContainerSpec": { "Image": run.image },
            "Resources": {},
            "Placement": {},
            "ForceUpdate": run.force,
            "Runtime": "container",
        },
        "Mode": mode_json(spec),
        "EndpointSpec": { "Mode": "vip" },
    });

    let mut visible_spec = spec.clone();
    visible_spec.labels.remove(AS_SENT_LABEL);
    let included_settings =
        SETTINGS.iter().filter(|setting| !omitted_policies.iter().any(|policy| setting.field.starts_with(policy)));
    settings::write(included_settings, &mut visible_spec, &mut docker_json);

    let (configs, secrets): (Vec<&Grant>, _) =
        spec.grants.iter().partition(|grant| grant.secret_name.starts_with(CONFIG_PREFIX));
    for (path, list) in [
        ("/EndpointSpec/Ports", run.ports.iter().map(port_json).collect::<Vec<_>>()),
        ("/TaskTemplate/Networks", run.networks.iter().map(|name| network_json(&run, name)).collect()),
        (
            "/TaskTemplate/ContainerSpec/Mounts",
            run.mounts.iter().map(|mount| settings::to_json_object(MOUNT, mount)).collect(),
        ),
        ("/TaskTemplate/ContainerSpec/Secrets", references_json("Secret", &secrets)),
        ("/TaskTemplate/ContainerSpec/Configs", references_json("Config", &configs)),
    ] {
        if !list.is_empty() {
            *settings::field_mut(&mut docker_json, path) = list.into();
        }
    }
    docker_json
}

fn mode_json(spec: &ServiceSpec) -> Value {
    match (spec.global, spec.is_job()) {
        (true, false) => json!({ "Global": {} }),
        (true, true) => json!({ "GlobalJob": {} }),
        (false, false) => json!({ "Replicated": { "Replicas": spec.replicas } }),
        (false, true) => {
            json!({ "ReplicatedJob": { "MaxConcurrent": spec.replicas, "TotalCompletions": spec.replicas } })
        }
    }
}

fn port_json(port: &Port) -> Value {
    json!({
        "Protocol": port.protocol().label(),
        "TargetPort": port.target,
        "PublishedPort": port.published,
        "PublishMode": if port.on_host { "host" } else { "ingress" },
    })
}

/// Returns Docker's attachment to the network `name`, with the service's options for that network if it has any.
fn network_json(run: &RunSpec, name: &str) -> Value {
    let mut attachment = json!({});
    if let Some(options) = &run.options
        && let Some(network_use) = options.networks.iter().find(|network_use| network_use.name == name)
    {
        attachment = settings::to_json_object(NETWORK_USE, network_use);
    }
    attachment["Target"] = id_from_name(name).into();
    attachment
}

/// Returns the `Secrets` or `Configs` entries of Docker's service spec for these grants. `noun` is `Secret` or
/// `Config`.
fn references_json(noun: &str, grants: &[&Grant]) -> Vec<Value> {
    grants.iter().map(|grant| reference_json(noun, &grant.secret_id, display_name(&grant.secret_name), grant)).collect()
}

/// Returns Docker's `ContainerSpec` for a task with this run spec and these grants.
pub(crate) fn container_spec_json(run: RunSpec, grants: Vec<Grant>) -> Value {
    let spec = ServiceSpec { run: Some(run), grants, ..ServiceSpec::default() };
    to_docker(&spec, &POLICIES)["TaskTemplate"]["ContainerSpec"].take()
}
