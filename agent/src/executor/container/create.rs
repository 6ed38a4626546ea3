//! Builds the Docker Engine request that creates a task's container, with its options, mounts and labels. The request
//! contains no secret value.

use std::path::Path;

use serde_json::{Value, json};
use wardroom_api::spec::mistakes::{VAR_RUN_SECRETS, has_usable_var_run};
use wardroom_api::v1::{Mount, MountKind, RunSpec};
use wardroom_engine::objects::Selinux;
use wardroom_engine::percent_encode;
use wardroom_engine::ports::{PortBinding, set_port_bindings};
use wardroom_engine::settings::{self, MOUNT, without_empty};

use super::labels::Labels;
use super::networks::endpoint;
use crate::executor::Job;
use crate::files::CONTAINER_SECRETS_DIR;

/// The path of the request that creates the container `name`. It includes the platform if the service sets one, because
/// an engine that has the image for several platforms would otherwise choose its own.
pub(super) fn path(name: &str, run: &RunSpec) -> String {
    match platform(run) {
        "" => format!("/containers/create?name={name}"),
        platform => format!("/containers/create?name={name}&platform={}", percent_encode(platform)),
    }
}

/// The platform that the service asks for. An empty string means the node's own platform.
pub(super) fn platform(run: &RunSpec) -> &str {
    match &run.options {
        Some(options) => &options.platform,
        None => "",
    }
}

/// The body of the request that creates a task's container. Empty settings are left out, so that the defaults of the
/// engine and the image apply.
pub(super) fn body(job: &Job, labels: &Labels, selinux: Selinux) -> Value {
    let run = &*job.run;
    // A container is created with only one network. It is connected to the others afterwards.
    let first_network = run.networks.first();
    let networks = first_network.map(|name| json!({ "EndpointsConfig": { name.as_str(): endpoint(job, name) } }));
    // Only the mounts that ask for an `SELinux` label have to go in `Binds`.
    let (mounts, binds) = mounts_and_binds(job, selinux, |mount| !mount.relabel.is_empty());

    let mut body = settings::container_request(run);
    if run.options.as_ref().is_some_and(|options| options.no_entrypoint) {
        // A list with one empty string tells Docker to ignore the image's entrypoint.
        body["Entrypoint"] = json!([""]);
    }
    body["Labels"] = json!(labels.for_container(job));
    // Store the grace period in the container's settings. The engine uses it when it shuts down, and so does a
    // restarted worker that has to stop this container.
    body["StopTimeout"] = json!(run.stop_grace_ms.map(|ms| ms.div_ceil(1_000)));
    set_port_bindings(&mut body, run.ports.iter().cloned().map(PortBinding::from));
    body["AttachStdout"] = true.into();
    body["AttachStderr"] = true.into();
    body["NetworkingConfig"] = networks.into();

    let host = &mut body["HostConfig"];
    host["Mounts"] = mounts.into();
    host["Binds"] = binds.into();
    host["NetworkMode"] = json!(first_network);
    // Turn Docker's logging off unless the service chose a log driver. A driver would write the container's output,
    // which may contain secrets, to disk.
    let log_driver = &mut host["LogConfig"]["Type"];
    if log_driver.is_null() {
        *log_driver = "none".into();
    }
    *host = without_empty(host.take());
    without_empty(body)
}

/// Builds the create request for a container that belongs to no task, such as a one-off container or the self-test's.
pub(crate) fn standalone_request(job: &Job, selinux: Selinux) -> Value {
    // The container must not have a task's labels, or a worker could remove it as a leftover.
    let placeholder_labels = Labels::new("", "");
    let mut body = body(job, &placeholder_labels, selinux);
    body["Labels"] = Value::Null;
    // Send every mount that has a source as a `Binds` entry. Only then does the engine create a missing source
    // directory, as `docker run -v` does.
    let (mounts, binds) = mounts_and_binds(job, selinux, |mount| !mount.source.is_empty());
    body["HostConfig"]["Mounts"] = mounts.into();
    body["HostConfig"]["Binds"] = binds.into();
    body
}

/// Returns the engine's `Mounts` and `Binds` for the secrets directory and the service's mounts. `goes_in_binds`
/// selects the mounts that need the older `Binds` syntax, which is the only one that can request an `SELinux` label.
fn mounts_and_binds(job: &Job, selinux: Selinux, goes_in_binds: fn(&Mount) -> bool) -> (Vec<Value>, Vec<String>) {
    let mut mounts = Vec::new();
    let mut binds = Vec::new();
    for mount in &job.run.mounts {
        if goes_in_binds(mount) {
            binds.push(format_bind(mount));
        } else {
            mounts.push(mount_object(mount));
        }
    }

    // Skip our secrets mount if the service already mounts something at or below `/run/secrets`. A service without
    // secrets may do that, for example to share another service's files.
    let is_path_taken = job.run.mounts.iter().any(|mount| Path::new(&mount.target).starts_with(CONTAINER_SECRETS_DIR));
    // The engine mounts shorter paths first, before it resolves links. So a mount at `/var/run`, which leads to `/run`
    // in most images, can cover `/run/secrets`, but not the longer path to it.
    let targets = [has_usable_var_run(&job.run).then_some(VAR_RUN_SECRETS), Some(CONTAINER_SECRETS_DIR)];
    for target in targets.into_iter().flatten().filter(|_| !is_path_taken) {
        let dir = job.secrets_dir.display().to_string();
        if selinux == Selinux::Enforced {
            binds.push(format!("{dir}:{target}:ro,z"));
        } else {
            mounts.insert(0, json!({ "Type": "bind", "Source": dir, "Target": target, "ReadOnly": true }));
        }
    }
    (mounts, binds)
}

/// Formats an entry of the engine's `Binds`, such as `SOURCE:TARGET:ro,z`.
fn format_bind(mount: &Mount) -> String {
    let access = if mount.read_only { "ro" } else { "rw" };
    let mut options = vec![access, &mount.relabel, &mount.propagation];
    if mount.no_copy {
        options.push("nocopy");
    }
    options.retain(|option| !option.is_empty());
    format!("{}:{}:{}", mount.source, mount.target, options.join(","))
}

/// Builds an entry of the engine's `Mounts`.
fn mount_object(mount: &Mount) -> Value {
    let mut object = settings::to_json_object(MOUNT, mount);
    // The engine refuses options that belong to another kind of mount.
    if mount.kind() != MountKind::Volume {
        object["VolumeOptions"] = Value::Null;
    }
    if mount.kind() != MountKind::Tmpfs {
        object["TmpfsOptions"] = Value::Null;
    }
    object
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use wardroom_api::v1::{self, ContainerOptions, HealthCheck, Port, Protocol, RunSpec};

    use super::*;
    use crate::assignments::ServiceInfo;
    use crate::executor::container::labels::{NODE_LABEL, ROOT_LABEL};

    fn job(run: RunSpec) -> Job {
        let secrets_dir = "/run/x/t1/secrets".into();
        let hidden = Some("/run/x".into());
        Job { run: Arc::new(run), secrets_dir, secrets_root: hidden, ..Job::default() }
    }

    #[test]
    fn the_secrets_are_bound_read_only_and_nothing_is_logged() {
        let labels = [("wardroom.node".to_owned(), "mine".to_owned()), ("a".to_owned(), "b".to_owned())];
        let run = RunSpec { image: "busybox".into(), container_labels: labels.into(), ..RunSpec::default() };
        let body = body(&job(run), &Labels::new("c1", "n1"), Selinux::Off);
        let host = &body["HostConfig"];
        let secrets =
            json!({ "Type": "bind", "Source": "/run/x/t1/secrets", "Target": "/run/secrets", "ReadOnly": true });
        assert_eq!(host["Mounts"], json!([secrets]));
        assert_eq!(host["LogConfig"]["Type"], "none");
        let labels = &body["Labels"];
        assert_eq!(labels[NODE_LABEL], "n1", "a service cannot pass its containers off as another node's");
        assert_eq!((&labels["a"], &labels[ROOT_LABEL]), (&json!("b"), &json!("/run/x")));
        assert_eq!(body.get("Cmd"), None, "what is not given is the image's own");
    }

    #[test]
    fn ports_and_health_checks_are_converted_for_the_engine() {
        let port = |published, protocol: Protocol| Port {
            published,
            target: 80,
            protocol: protocol.into(),
            ..Port::default()
        };
        let run = RunSpec {
            ports: vec![port(8080, Protocol::Tcp), port(0, Protocol::Udp), port(8081, Protocol::Tcp)],
            health: Some(HealthCheck { interval_ms: 1_000, retries: 4, ..HealthCheck::default() }),
            ..RunSpec::default()
        };
        let body = body(&job(run), &Labels::new("c1", "n1"), Selinux::Off);
        let port = |number: &str| json!({ "HostIp": "", "HostPort": number });
        let ports = json!({ "80/tcp": [port("8080"), port("8081")], "80/udp": [port("")] });
        assert_eq!(body["HostConfig"]["PortBindings"], ports);
        assert_eq!(body["ExposedPorts"], json!({ "80/tcp": {}, "80/udp": {} }));
        assert_eq!(body["Healthcheck"], json!({ "Interval": 1_000_000_000, "Retries": 4 }), "the image knows the rest");
    }

    #[test]
    fn a_container_gets_the_network_names_of_its_service() {
        let used =
            v1::NetworkUse { name: "shop_default".into(), aliases: vec!["db".into()], ..v1::NetworkUse::default() };
        let options = ContainerOptions {
            networks: vec![used],
            log_driver: "syslog".into(),
            tuning: [("oom_score_adj".to_owned(), -500)].into(),
            ..ContainerOptions::default()
        };
        let mut job = job(RunSpec {
            networks: vec!["shop_default".into(), "host".into()],
            options: Some(Box::new(options)),
            ..RunSpec::default()
        });
        job.service = Arc::new(ServiceInfo { name: "shop_db".into(), ..ServiceInfo::default() });
        let names = json!(["shop_db", "tasks.shop_db", "db", "tasks.db"]);
        assert_eq!(endpoint(&job, "shop_default"), json!({ "Aliases": names }));
        assert_eq!(endpoint(&job, "host"), json!({}), "the engine has no names there");
        let body = body(&job, &Labels::new("c1", "n1"), Selinux::Enforced);
        let host = &body["HostConfig"];
        assert_eq!((&host["OomScoreAdj"], host.get("Memory")), (&json!(-500), None));
        assert_eq!(host["LogConfig"]["Type"], "syslog");
        assert_eq!(host["Binds"], json!(["/run/x/t1/secrets:/run/secrets:ro,z"]));
        assert_eq!(host.get("Mounts"), None, "bound once");
    }

    #[test]
    fn a_mount_in_the_place_of_the_secrets_replaces_their_bind() {
        for (target, count) in [("/run//secrets/", 1), ("/run/secrets/db", 1), ("/run/secrets2", 2), ("/run", 2)] {
            let own = Mount { kind: MountKind::Volume.into(), target: target.into(), ..Mount::default() };
            let job = job(RunSpec { mounts: vec![own], ..RunSpec::default() });
            for selinux in [Selinux::Off, Selinux::Enforced] {
                let (mounts, binds) = mounts_and_binds(&job, selinux, |_| false);
                assert_eq!(mounts.len() + binds.len(), count, "{target}");
            }
        }
    }
}
