//! Writes wardroom's objects as the JSON that Docker's clients read. Omits fields for which wardroom has no data.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use jiff::Timestamp;
use serde_json::{Value, json};
use wardroom_api::Word;
use wardroom_api::v1::{Cluster, ManagerStatus, Node, Role, RunSpec, Secret, Service, ServiceSpec, Task, TaskState};
use wardroom_engine::json::NS;

use super::as_sent::spec;
use super::containers::Container;
use super::spec_version;
use crate::earlier_values::DEPLOYED;
use crate::names::shown;
use crate::service_spec::{container, grant};

pub(super) fn time(at_ms: i64) -> Value {
    let time = Timestamp::from_millisecond(at_ms).unwrap_or_default();
    Value::from(format!("{time:.3}"))
}

/// The versions with which a client may change the service.
pub(super) fn service_versions(service: &Service) -> RangeInclusive<u64> {
    // With the previous spec, a change is also noticed if another one has undone it.
    let specs = [&service.spec, &service.previous_spec].map(|own| own.as_ref().map(|own| spec(own, false)));
    spec_version::indexes(&service.id, &json!([specs, service.generation]), service.version_index)
}

/// The versions with which a client may change the secret.
pub(super) fn secret_versions(secret: &Secret) -> RangeInclusive<u64> {
    // Clients also send a value, which they do not always read. The number of the current one stands for it.
    spec_version::indexes(&secret.id, &json!([shown_labels(secret), secret.current]), secret.version_index)
}

fn shown_labels(secret: &Secret) -> BTreeMap<String, String> {
    let mut labels = secret.labels.clone();
    labels.remove(DEPLOYED);
    labels
}

fn dates(created_ms: i64, updated_ms: i64, version: u64) -> Value {
    json!({ "CreatedAt": time(created_ms), "UpdatedAt": time(updated_ms), "Version": { "Index": version } })
}

fn with(mut object: Value, fields: Value) -> Value {
    if let (Some(object), Value::Object(fields)) = (object.as_object_mut(), fields) {
        object.extend(fields);
    }
    object
}

/// A secret or a config. Only a config has `data`.
pub(super) fn secret(secret: &Secret, data: Option<&str>) -> Value {
    let mut spec = json!({ "Name": shown(&secret.name), "Labels": shown_labels(secret) });
    let dates = dates(secret.created_at_ms, secret.updated_at_ms, *secret_versions(secret).start());
    if let Some(data) = data {
        spec["Data"] = json!(data);
    }
    if !secret.template_driver.is_empty() {
        spec["Templating"] = json!({ "Name": secret.template_driver });
    }
    with(dates, json!({ "ID": secret.id, "Spec": spec }))
}

pub(super) fn node(node: &Node, status: Option<&ManagerStatus>) -> Value {
    let fact = |name: &str| node.facts.get(name).cloned().unwrap_or_default();
    let mut written = with(
        dates(node.created_at_ms, node.created_at_ms, node.version_index),
        json!({
            "ID": node.id,
            // Clients send the spec back unchanged, so it has the desired role, not the current one.
            "Spec": {
                "Role": node.desired_role().word(), "Availability": node.availability().word(), "Labels": node.labels,
            },
            "Description": {
                "Hostname": node.hostname,
                "Platform": { "OS": fact("platform.os"), "Architecture": fact("platform.arch") },
                "Resources": {},
                "Engine": { "EngineVersion": node.version },
                "TLSInfo": {},
            },
            "Status": {
                "State": node.state().word(), "Message": node.message,
                "Addr": node.address.rsplit_once(':').map_or("", |(host, _)| host),
            },
        }),
    );
    if node.role() == Role::Manager {
        let leads = status.is_some_and(|status| status.leader == node.id);
        let reached = if status.is_some() { "reachable" } else { "unreachable" };
        written["ManagerStatus"] = json!({ "Leader": leads, "Reachability": reached, "Addr": node.address });
    }
    written
}

/// The current run of a job. Each change of what the job runs starts another.
fn iteration(generation: u64) -> Value {
    json!({ "Index": generation })
}

/// The numbers of a service's tasks.
#[derive(Clone, Copy)]
pub(super) struct TaskCounts {
    pub(super) running: usize,
    pub(super) wanted: usize,
    pub(super) complete: usize,
}

/// `defaults` adds the policies that the client left out.
pub(super) fn service(service: &Service, defaults: bool, status: Option<TaskCounts>) -> Value {
    let dates = dates(service.created_at_ms, service.updated_at_ms, *service_versions(service).start());
    let own = service.spec.as_ref().map_or(Value::Null, |own| spec(own, defaults));
    let endpoint = own["EndpointSpec"].clone();
    let ports = endpoint["Ports"].clone();
    let mut written = with(dates, json!({ "ID": service.id, "Spec": own, "Endpoint": { "Spec": endpoint } }));
    if ports.is_array() {
        written["Endpoint"]["Ports"] = ports;
    }
    if let Some(previous) = &service.previous_spec {
        written["PreviousSpec"] = spec(previous, defaults);
    }
    if let Some(status) = &service.update_status {
        written["UpdateStatus"] = json!({
            "State": status.state().word(), "StartedAt": time(status.started_at_ms), "Message": status.message,
        });
        if status.completed_at_ms > 0 {
            written["UpdateStatus"]["CompletedAt"] = time(status.completed_at_ms);
        }
    }
    let is_job = service.spec.as_ref().is_some_and(ServiceSpec::is_job);
    if is_job {
        written["JobStatus"] = json!({ "JobIteration": iteration(service.generation) });
    }
    if let Some(TaskCounts { running, wanted, complete }) = status {
        let complete = if is_job { complete } else { 0 };
        written["ServiceStatus"] =
            json!({ "RunningTasks": running, "DesiredTasks": wanted, "CompletedTasks": complete });
    }
    written
}

/// An ended task has the desired state shutdown. A job's task keeps its own, because Docker's command line waits for
/// its end.
pub(super) fn desired(task: &Task, service: Option<&ServiceSpec>) -> &'static str {
    if task.state() > TaskState::Running && !service.is_some_and(ServiceSpec::is_job) {
        return "shutdown";
    }
    task.desired().word()
}

/// `local` is the task's container, if it runs on this machine.
pub(super) fn task(task: &Task, service: Option<&ServiceSpec>, local: Option<&Container>) -> Value {
    let run = service.and_then(|spec| spec.run.clone()).unwrap_or_default();
    let run = RunSpec { image: task.image.clone(), ..run };
    let force = run.force;
    // Uses the task's own grants, because the service's spec may be newer.
    let grants = task.files.iter().cloned().map(grant).collect();
    let id = local.map_or("", |local| &local.id);
    let mut status = json!({
        "Timestamp": time(task.state_since_ms),
        "State": task.state().word(),
        "Message": task.message,
        "ContainerStatus": { "ContainerID": id, "PID": task.pid, "ExitCode": task.exit_code },
        "PortStatus": local.map_or_else(|| json!({}), |local| json!({ "Ports": local.ports })),
    });
    // Docker's command line shows only this field, and a waiting task has its reason in the message.
    let is_waiting = task.error.is_empty() && task.state() <= TaskState::Pending;
    let error = if is_waiting { &task.message } else { &task.error };
    if !error.is_empty() {
        status["Err"] = json!(error);
    }
    let mut written = with(
        dates(task.created_at_ms, task.state_since_ms, task.version_index),
        json!({
            "ID": task.id,
            "Labels": {},
            "Spec": { "ContainerSpec": container(run, grants), "ForceUpdate": force },
            "ServiceID": task.service_id,
            "NodeID": task.node_id,
            "Status": status,
            "DesiredState": desired(task, service),
        }),
    );
    if let Some(local) = local {
        written["NetworksAttachments"] = json!(local.networks);
    }
    let is_job = service.is_some_and(ServiceSpec::is_job);
    if is_job {
        written["JobIteration"] = iteration(task.generation);
    }
    if task.slot > 0 {
        // While it waits, Docker's command line counts a job's slots from 0.
        written["Slot"] = json!(task.slot - u32::from(is_job));
    }
    written
}

pub(super) fn swarm(cluster: &Cluster, tokens: &BTreeMap<&str, String>) -> Value {
    with(
        dates(cluster.created_at_ms, cluster.created_at_ms, cluster.version_index),
        json!({
            "ID": cluster.id,
            "Spec": {
                "Name": "default",
                "Labels": {},
                "Orchestration": { "TaskHistoryRetentionLimit": cluster.task_history },
                "Raft": { "SnapshotInterval": cluster.snapshot_every, "HeartbeatTick": 1, "ElectionTick": 10 },
                "Dispatcher": { "HeartbeatPeriod": cluster.heartbeat_ms * NS },
                "CAConfig": { "NodeCertExpiry": cluster.certificate_lifetime_ms * NS, "ForceRotate": 0 },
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
        let written = node(&promoted, None);
        assert_eq!(written["Spec"]["Role"], "manager");
        assert!(written["ManagerStatus"].is_null());
    }

    #[test]
    fn a_services_version_changes_with_its_spec_alone() {
        let version = |replicas, state: UpdateState, version_index| {
            let known = Service {
                id: "updated".into(),
                spec: Some(ServiceSpec { name: "web".into(), replicas, ..ServiceSpec::default() }),
                update_status: Some(UpdateStatus { state: state.into(), ..UpdateStatus::default() }),
                version_index,
                ..Service::default()
            };
            service(&known, true, None)["Version"]["Index"].clone()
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
        let written = task(&Task::default(), None, Some(&container));
        assert_eq!(written["NetworksAttachments"][0]["Addresses"][0], "172.18.0.2/16");
        assert_eq!(written["Status"]["ContainerStatus"]["ContainerID"], "c1");
        assert_eq!(written["Status"]["PortStatus"]["Ports"][0]["PublishedPort"], 8080);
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
        let job = service(&job, false, Some(TaskCounts { running: 0, wanted: 1, complete: 1 }));
        assert_eq!(job["JobStatus"]["JobIteration"], first["JobIteration"]);
        assert_eq!((&first["Slot"], &job["ServiceStatus"]["CompletedTasks"]), (&json!(0), &json!(1)));
    }
}
