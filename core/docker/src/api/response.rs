//! Writes wardroom's objects as the JSON that Docker's clients read. Omits fields for which wardroom has no data.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use jiff::Timestamp;
use serde_json::{Value, json};
use wardroom_api::Labeled;
use wardroom_api::v1::{Cluster, ManagerStatus, Node, Role, RunSpec, Secret, Service, ServiceSpec, Task, TaskState};
use wardroom_engine::json::NANOS_PER_MS;

use super::as_sent::{SpecJson, spec_as_sent};
use super::containers::Container;
use super::spec_version;
use crate::earlier_values::DEPLOYED_LABEL;
use crate::names::display_name;
use crate::service_spec::{container_spec_json, grant_from_file};

/// Formats a Unix time in milliseconds as an RFC 3339 timestamp.
pub(super) fn time(at_ms: i64) -> Value {
    let time = Timestamp::from_millisecond(at_ms).unwrap_or_default();
    Value::from(format!("{time:.3}"))
}

/// Returns the host in `host:port`, or an empty string if the address has no port.
pub(super) fn host_of(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, _port)) => host,
        None => "",
    }
}

/// Returns the values of `Version.Index` that a client may send with a change of the service. Any other value means
/// that the client has read an outdated spec. It is a range, because the index also rises when only the status changes.
pub(super) fn service_version_indexes(service: &Service) -> RangeInclusive<u64> {
    // Include the previous spec in the comparison. If somebody changes the service and then changes it back, the
    // current spec looks the same as before, but the previous spec reveals the change.
    let specs = [service.spec.as_ref().map(spec_as_sent), service.previous_spec.as_ref().map(spec_as_sent)];
    spec_version::accepted_indexes(&service.id, &json!([specs, service.generation]), service.version_index)
}

/// Returns the values of `Version.Index` that a client may send with a change of the secret.
pub(super) fn secret_version_indexes(secret: &Secret) -> RangeInclusive<u64> {
    // A client can change both the labels and the value, so a change to either must cause a conflict. The value is not
    // available here, so its version number stands in for it.
    spec_version::accepted_indexes(&secret.id, &json!([visible_labels(secret), secret.current]), secret.version_index)
}

/// Returns the secret's labels for Docker's clients, without wardroom's note of the version that a stack last deployed.
pub(super) fn visible_labels(secret: &Secret) -> BTreeMap<String, String> {
    let mut labels = secret.labels.clone();
    labels.remove(DEPLOYED_LABEL);
    labels
}

/// Returns the fields that all of Docker's Swarm objects have in common.
fn metadata(created_ms: i64, updated_ms: i64, version: u64) -> Value {
    json!({ "CreatedAt": time(created_ms), "UpdatedAt": time(updated_ms), "Version": { "Index": version } })
}

/// Adds the fields of the second JSON object to the first.
fn merge(mut object: Value, fields: Value) -> Value {
    if let (Some(object), Value::Object(fields)) = (object.as_object_mut(), fields) {
        object.extend(fields);
    }
    object
}

/// Returns Docker's JSON for a secret or a config. `data` is the content of a config, in base64.
pub(super) fn secret(secret: &Secret, data: Option<&str>) -> Value {
    let mut spec = json!({ "Name": display_name(&secret.name), "Labels": visible_labels(secret) });
    if let Some(data) = data {
        spec["Data"] = json!(data);
    }
    if !secret.template_driver.is_empty() {
        spec["Templating"] = json!({ "Name": secret.template_driver });
    }
    let metadata = metadata(secret.created_at_ms, secret.updated_at_ms, *secret_version_indexes(secret).start());
    merge(metadata, json!({ "ID": secret.id, "Spec": spec }))
}

/// Returns Docker's JSON for a node. `status` is `None` unless the node is a reachable manager.
pub(super) fn node(node: &Node, status: Option<&ManagerStatus>) -> Value {
    let os = node.attributes.get("platform.os").cloned().unwrap_or_default();
    let architecture = node.attributes.get("platform.arch").cloned().unwrap_or_default();
    let mut object = merge(
        metadata(node.created_at_ms, node.created_at_ms, node.version_index),
        json!({
            "ID": node.id,
            // Report the role that the node should have, not the one it has now. Clients send the whole spec back with
            // an update, and the current role would cancel a promotion that is still in progress.
            "Spec": {
                "Role": node.desired_role().label(), "Availability": node.availability().label(), "Labels": node.labels,
            },
            "Description": {
                "Hostname": node.hostname,
                "Platform": { "OS": os, "Architecture": architecture },
                "Resources": {},
                "Engine": { "EngineVersion": node.version },
                "TLSInfo": {},
            },
            "Status": { "State": node.state().label(), "Message": node.message, "Addr": host_of(&node.address) },
        }),
    );

    if node.role() == Role::Manager {
        let is_leader = status.is_some_and(|status| status.leader == node.id);
        let reachability = if status.is_some() { "reachable" } else { "unreachable" };
        object["ManagerStatus"] = json!({ "Leader": is_leader, "Reachability": reachability, "Addr": node.address });
    }
    object
}

/// Returns Docker's `JobIteration`, which identifies one run of a job. wardroom uses the service's generation for it, a
/// counter that increases whenever the tasks have to be replaced.
fn job_iteration(generation: u64) -> Value {
    json!({ "Index": generation })
}

/// How many tasks of a service are running, should be running, and have completed.
#[derive(Clone, Copy)]
pub(super) struct TaskCounts {
    pub(super) running: usize,
    pub(super) wanted: usize,
    pub(super) complete: usize,
}

/// Returns Docker's JSON for a service. `spec_json` converts its specs, with or without the defaults.
pub(super) fn service(service: &Service, spec_json: SpecJson, task_counts: Option<TaskCounts>) -> Value {
    let metadata = metadata(service.created_at_ms, service.updated_at_ms, *service_version_indexes(service).start());
    let spec = service.spec.as_ref().map_or_default(spec_json);
    let endpoint = spec["EndpointSpec"].clone();
    let ports = endpoint["Ports"].clone();
    let mut object = merge(metadata, json!({ "ID": service.id, "Spec": spec, "Endpoint": { "Spec": endpoint } }));

    if ports.is_array() {
        object["Endpoint"]["Ports"] = ports;
    }
    if let Some(previous_spec) = &service.previous_spec {
        object["PreviousSpec"] = spec_json(previous_spec);
    }
    if let Some(status) = &service.update_status {
        object["UpdateStatus"] = json!({
            "State": status.state().label(), "StartedAt": time(status.started_at_ms), "Message": status.message,
        });
        if status.completed_at_ms > 0 {
            object["UpdateStatus"]["CompletedAt"] = time(status.completed_at_ms);
        }
    }

    let is_job = service.spec.as_ref().is_some_and(ServiceSpec::is_job);
    if is_job {
        object["JobStatus"] = json!({ "JobIteration": job_iteration(service.generation) });
    }
    if let Some(TaskCounts { running, wanted, complete }) = task_counts {
        let complete = if is_job { complete } else { 0 };
        object["ServiceStatus"] =
            json!({ "RunningTasks": running, "DesiredTasks": wanted, "CompletedTasks": complete });
    }
    object
}

/// Returns the `DesiredState` that Docker would show for the task, which is `shutdown` once the task has ended.
///
/// The tasks of a job are an exception and keep their desired state after they end, because the `docker` command relies
/// on that when it waits for a job.
pub(super) fn desired_state(task: &Task, service: Option<&ServiceSpec>) -> TaskState {
    let has_ended = task.state() > TaskState::Running;
    if has_ended && !service.is_some_and(ServiceSpec::is_job) {
        return TaskState::Shutdown;
    }
    task.desired()
}

/// Returns Docker's JSON for a task. `container` is known only if the task runs on this machine.
pub(super) fn task(task: &Task, service: Option<&ServiceSpec>, container: Option<&Container>) -> Value {
    // The image and the grants come from the task itself, because the service's spec may be newer.
    let service_run = service.and_then(|spec| spec.run.clone()).unwrap_or_default();
    let run = RunSpec { image: task.image.clone(), ..service_run };
    let grants = task.files.iter().cloned().map(grant_from_file).collect();
    let force_update = run.force;
    let mut object = merge(
        metadata(task.created_at_ms, task.state_since_ms, task.version_index),
        json!({
            "ID": task.id,
            "Labels": {},
            "Spec": { "ContainerSpec": container_spec_json(run, grants), "ForceUpdate": force_update },
            "ServiceID": task.service_id,
            "NodeID": task.node_id,
            "Status": task_status(task, container),
            "DesiredState": desired_state(task, service).label(),
        }),
    );

    if let Some(container) = container {
        object["NetworksAttachments"] = json!(container.networks);
    }
    let is_job = service.is_some_and(ServiceSpec::is_job);
    if is_job {
        object["JobIteration"] = job_iteration(task.generation);
    }
    if task.slot > 0 {
        // A slot is the number of a replica. wardroom counts from 1, but the `docker` command expects a job's slots to
        // start at 0.
        let slot = if is_job { task.slot - 1 } else { task.slot };
        object["Slot"] = json!(slot);
    }
    object
}

/// Returns the `Status` field of Docker's JSON for a task.
fn task_status(task: &Task, container: Option<&Container>) -> Value {
    let (container_id, port_status) = match container {
        Some(container) => (container.id.as_str(), json!({ "Ports": container.ports })),
        None => ("", json!({})),
    };
    let mut status = json!({
        "Timestamp": time(task.state_since_ms),
        "State": task.state().label(),
        "Message": task.message,
        "ContainerStatus": { "ContainerID": container_id, "PID": task.pid, "ExitCode": task.exit_code },
        "PortStatus": port_status,
    });

    // The `docker` command shows a task's `Err`, but not its `Message`. If the task is still waiting to be scheduled,
    // copy the message into `Err` so that the user sees why.
    let is_waiting = task.error.is_empty() && task.state() <= TaskState::Pending;
    let error = if is_waiting { &task.message } else { &task.error };
    if !error.is_empty() {
        status["Err"] = json!(error);
    }
    status
}

/// Returns Docker's JSON for the Swarm itself. `tokens` has the join token of each role.
pub(super) fn swarm(cluster: &Cluster, tokens: &BTreeMap<&str, String>) -> Value {
    merge(
        metadata(cluster.created_at_ms, cluster.created_at_ms, cluster.version_index),
        json!({
            "ID": cluster.id,
            "Spec": {
                "Name": "default",
                "Labels": {},
                "Orchestration": { "TaskHistoryRetentionLimit": cluster.task_history },
                "Raft": { "SnapshotInterval": cluster.snapshot_every, "HeartbeatTick": 1, "ElectionTick": 10 },
                "Dispatcher": { "HeartbeatPeriod": cluster.heartbeat_ms * NANOS_PER_MS },
                "CAConfig": { "NodeCertExpiry": cluster.certificate_lifetime_ms * NANOS_PER_MS, "ForceRotate": 0 },
                "EncryptionConfig": { "AutoLockManagers": cluster.autolock },
                "TaskDefaults": {},
            },
            "JoinTokens": tokens,
            "TLSInfo": { "TrustRoot": cluster.root_certificate },
            "RootRotationInProgress": !cluster.retiring.is_empty(),
        }),
    )
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{ContainerOptions, UpdateState, UpdateStatus};

    use super::*;

    #[test]
    fn a_promoted_node_stays_promoted_when_its_spec_is_sent_back() {
        let promoted = Node { role: Role::Worker.into(), desired_role: Role::Manager.into(), ..Node::default() };
        let object = node(&promoted, None);
        assert_eq!(object["Spec"]["Role"], "manager");
        assert!(object["ManagerStatus"].is_null());
    }

    #[test]
    fn a_services_version_changes_with_its_spec_alone() {
        let version = |replicas, state: UpdateState, version_index| {
            let web = Service {
                id: "updated".into(),
                spec: Some(ServiceSpec { name: "web".into(), replicas, ..ServiceSpec::default() }),
                update_status: Some(UpdateStatus { state: state.into(), ..UpdateStatus::default() }),
                version_index,
                ..Service::default()
            };
            service(&web, crate::api::as_sent::spec_with_defaults, None)["Version"]["Index"].clone()
        };
        assert_eq!(version(1, UpdateState::Updating, 7), 7);
        assert_eq!(version(1, UpdateState::Completed, 8), 7);
        assert_eq!(version(2, UpdateState::Completed, 9), 9);
    }

    #[test]
    fn a_waiting_task_has_its_reason_as_error() {
        let reason = "no suitable node (scheduling constraints not satisfied on 1 node)";
        let mut waiting = Task { message: reason.into(), ..Task::default() };
        waiting.set_state(TaskState::Pending);
        assert_eq!(task(&waiting, None, None)["Status"]["Err"], reason);
        waiting.set_state(TaskState::Running);
        assert!(task(&waiting, None, None)["Status"]["Err"].is_null());
    }

    #[test]
    fn a_task_on_this_machine_has_its_container_s_addresses() {
        let container = Container {
            id: "c1".to_owned(),
            networks: vec![json!({ "Addresses": ["172.18.0.2/16"] })],
            ports: vec![json!({ "PublishedPort": 8080 })],
        };
        let object = task(&Task::default(), None, Some(&container));
        assert_eq!(object["NetworksAttachments"][0]["Addresses"][0], "172.18.0.2/16");
        assert_eq!(object["Status"]["ContainerStatus"]["ContainerID"], "c1");
        assert_eq!(object["Status"]["PortStatus"]["Ports"][0]["PublishedPort"], 8080);
        let elsewhere = task(&Task::default(), None, None);
        assert!(elsewhere["NetworksAttachments"].is_null(), "an unknown address is left out");
    }

    #[test]
    fn the_tasks_of_a_job_name_their_run() {
        let options = ContainerOptions { job: true, ..ContainerOptions::default() };
        let run = RunSpec { options: Some(Box::new(options)), ..RunSpec::default() };
        let job = Service {
            spec: Some(ServiceSpec { run: Some(run), ..ServiceSpec::default() }),
            generation: 3,
            ..Service::default()
        };
        let first = Task { slot: 1, generation: 3, ..Task::default() };
        let first = task(&first, job.spec.as_ref(), None);
        let job = service(&job, spec_as_sent, Some(TaskCounts { running: 0, wanted: 1, complete: 1 }));
        assert_eq!(job["JobStatus"]["JobIteration"], first["JobIteration"]);
        assert_eq!((&first["Slot"], &job["ServiceStatus"]["CompletedTasks"]), (&json!(0), &json!(1)));
    }
}
