//! Converts a service's spec between Docker's JSON and wardroom's, mostly by the table of settings. Omits empty fields,
//! as Docker does.

use serde_json::{Value, json};
use wardroom_api::Word;
use wardroom_api::v1::{
    Executor, Grant, Mount, MountKind, Port, Protocol, RestartCondition, RestartPolicy, RollSettings, RunSpec,
    SecretFile, ServiceSpec,
};
use wardroom_engine::json::WithRaw;
use wardroom_engine::settings::{self, MOUNT, NETWORK_USE, POLICIES, SETTINGS, Setting};

use crate::names::{CONFIG, id_from_name, shown};
use crate::objects::{self, Reference};

/// The label with the parts of a spec that only its client knows. See `api::as_sent`.
pub(crate) const AS_SENT_LABEL: &str = "com.wardroom.docker.spec";

/// Adds Docker's settings to a spec that has none of them. `grant` converts a reference, whose ids it can resolve.
pub(crate) fn read(
    docker: &WithRaw<objects::ServiceSpec>,
    mut spec: ServiceSpec,
    grant: &dyn Fn(&Reference) -> Grant,
) -> ServiceSpec {
    let container = &docker.task_template.container_spec;
    let mode = &docker.mode;
    settings::read(SETTINGS, &docker.raw, &mut spec);
    spec.name.clone_from(&docker.name);
    spec.global = mode.global.is_some() || mode.global_job.is_some();
    let completions = mode.replicated_job.as_ref().and_then(|job| job.total_completions);
    let completions = completions.map(|count| u32::try_from(count).unwrap_or(u32::MAX));
    // A mode without a number means one task.
    spec.replicas = mode.replicas().or(completions).unwrap_or(1);
    spec.grants = container.references().map(grant).collect();
    for (config, settings) in [(&docker.update_config, &mut spec.update), (&docker.rollback_config, &mut spec.rollback)]
    {
        if let Some(config) = config {
            let settings = settings.get_or_insert_with(RollSettings::docker_default);
            // Without this field, Docker updates all tasks at once. A monitor time of zero means Docker's default.
            settings.parallelism = config.parallelism;
            if settings.monitor_ms == 0 {
                settings.monitor_ms = RollSettings::docker_default().monitor_ms;
            }
        }
    }
    let run = spec.run.get_or_insert_default();
    run.set_executor(Executor::Container);
    run.force = docker.task_template.force_update;
    let mounts = container.mounts.iter().map(|raw| {
        let mut mount = Mount { kind: MountKind::Volume.into(), ..Mount::default() };
        settings::read(MOUNT, raw, &mut mount);
        mount
    });
    run.mounts = mounts.collect();
    let ports = docker.endpoint_spec.ports.iter().map(|port| Port {
        published: port.published_port,
        target: port.target_port,
        protocol: Protocol::of_word(&port.protocol).unwrap_or(Protocol::Tcp).into(),
        address: String::new(),
        on_host: port.publish_mode == "host",
    });
    run.ports = ports.collect();
    run.options.get_or_insert_default().job = mode.is_job();
    settings::normalize(&mut spec);
    spec
}

/// The file of a reference to a secret or config, with Docker's id and name of the version.
pub(crate) fn file(reference: &Reference) -> SecretFile {
    let prefix = if reference.is_config() { CONFIG } else { "" };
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

/// The grant that gives a task such a file.
pub(crate) fn grant(file: SecretFile) -> Grant {
    Grant {
        secret_id: file.secret_id,
        secret_name: file.secret_name,
        pinned: 0,
        target: file.target,
        uid: file.uid,
        gid: file.gid,
        mode: file.mode,
        on_change: file.on_change,
        signal: file.signal,
    }
}

/// Docker's reference to a version of a secret or config, whose `noun` begins the names of its fields.
pub fn reference(noun: &str, id: &str, name: &str, grant: &Grant) -> Value {
    json!({
        format!("{noun}ID"): id,
        format!("{noun}Name"): name,
        // With an empty owner or without a mode, every task fails.
        "File": {
            "Name": grant.target, "UID": grant.uid.to_string(), "GID": grant.gid.to_string(), "Mode": grant.mode,
        },
    })
}

/// The spec without policies that are Docker's defaults.
pub(crate) fn plain(spec: &ServiceSpec) -> Value {
    let mut usual = RestartPolicy::docker_default();
    if spec.is_job() {
        usual.set_condition(RestartCondition::OnFailure);
    }
    let is_usual = [
        spec.restart_or_default() == usual,
        spec.update_or_default() == RollSettings::docker_default(),
        spec.rollback_or_default() == RollSettings::docker_default(),
    ];
    let usual = POLICIES.into_iter().zip(is_usual).filter_map(|(policy, is_usual)| is_usual.then_some(policy));
    write(spec, &usual.collect::<Vec<_>>())
}

/// The spec without these policies.
pub(crate) fn write(spec: &ServiceSpec, left_out: &[&str]) -> Value {
    let run = spec.run.clone().unwrap_or_default();
    let mode = match (spec.global, spec.is_job()) {
        (true, false) => json!({ "Global": {} }),
        (true, true) => json!({ "GlobalJob": {} }),
        (false, false) => json!({ "Replicated": { "Replicas": spec.replicas } }),
        (false, true) => {
            json!({ "ReplicatedJob": { "MaxConcurrent": spec.replicas, "TotalCompletions": spec.replicas } })
        }
    };
    let mut written = json!({
        "Name": spec.name,
        "Labels": {},
        "TaskTemplate": {
            "ContainerSpec": { "Image": run.image },
            "Resources": {},
            "Placement": {},
            "ForceUpdate": run.force,
            "Runtime": "container",
        },
        "Mode": mode,
        "EndpointSpec": { "Mode": "vip" },
    });
    let mut own = spec.clone();
    own.labels.remove(AS_SENT_LABEL);
    let is_wanted = |setting: &&Setting| !left_out.iter().any(|policy| setting.field.starts_with(policy));
    settings::write(SETTINGS.iter().filter(is_wanted), &mut own, &mut written);
    let ports = run.ports.iter().map(|port| {
        json!({
            "Protocol": port.protocol().word(),
            "TargetPort": port.target,
            "PublishedPort": port.published,
            "PublishMode": if port.on_host { "host" } else { "ingress" },
        })
    });
    let joined = run.options.iter().flat_map(|options| &options.networks);
    let networks = run.networks.iter().map(|name| {
        let used = joined.clone().find(|used| used.name == *name);
        let mut written = used.map_or_else(|| json!({}), |used| settings::object(NETWORK_USE, used));
        written["Target"] = id_from_name(name).into();
        written
    });
    let (configs, secrets): (Vec<&Grant>, _) =
        spec.grants.iter().partition(|grant| grant.secret_name.starts_with(CONFIG));
    let files = |noun: &str, grants: Vec<&Grant>| {
        let files = grants.into_iter().map(|it| reference(noun, &it.secret_id, shown(&it.secret_name), it));
        files.collect::<Vec<_>>()
    };
    for (field, list) in [
        ("/EndpointSpec/Ports", ports.collect::<Vec<_>>()),
        ("/TaskTemplate/Networks", networks.collect()),
        ("/TaskTemplate/ContainerSpec/Mounts", run.mounts.iter().map(|mount| settings::object(MOUNT, mount)).collect()),
        ("/TaskTemplate/ContainerSpec/Secrets", files("Secret", secrets)),
        ("/TaskTemplate/ContainerSpec/Configs", files("Config", configs)),
    ] {
        if !list.is_empty() {
            *settings::field(&mut written, field) = list.into();
        }
    }
    written
}

/// Docker's `ContainerSpec` of a task.
pub(crate) fn container(run: RunSpec, grants: Vec<Grant>) -> Value {
    let spec = ServiceSpec { run: Some(run), grants, ..ServiceSpec::default() };
    write(&spec, &POLICIES)["TaskTemplate"]["ContainerSpec"].take()
}
