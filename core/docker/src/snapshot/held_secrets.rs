//! Finds the containers that still have a revoked or deleted secret.
//!
//! Docker allows a secret to be deleted as soon as no service's spec uses it. But a container keeps its files until it
//! stops, and Docker stops replacing a service's containers if the new ones fail.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{Object, object};

use super::EngineObjects;
use crate::names::{REMOVED_LABEL, REVOKED_LABEL};
use crate::objects::{self, SecretSpec, Service, Task};

/// Returns a placeholder, labeled as revoked and removed, for each secret that Docker has deleted but that a container
/// still has.
pub(super) fn deleted_secret_placeholders(docker: &EngineObjects) -> Vec<objects::Secret> {
    let stored_ids: BTreeSet<&str> = docker.secrets.iter().map(|secret| secret.id.as_str()).collect();
    let mut placeholders = BTreeMap::new();
    let tasks = docker.tasks.iter().filter(|task| task.has_container());
    for reference in tasks.flat_map(|task| &task.spec.container_spec.secrets) {
        let id = &reference.secret_id;
        if !stored_ids.contains(id.as_str()) {
            let labels = [REVOKED_LABEL, REMOVED_LABEL].map(|label| (label.to_owned(), String::new())).into();
            let spec = SecretSpec { name: reference.secret_name.clone(), labels, ..SecretSpec::default() };
            placeholders.insert(id, objects::Secret { id: id.clone(), spec, ..objects::Secret::default() });
        }
    }
    placeholders.into_values().collect()
}

/// Finds the secret files in `objects` that hold a revoked version, and marks each as still waiting to be erased.
/// The message of each such file is set to the reason why its container is still running.
pub(super) fn mark_pending_erasures(objects: &mut [Object], docker: &EngineObjects) {
    let revoked_versions = docker.versions().filter(|version| version.spec.labels.contains_key(REVOKED_LABEL));
    let revoked_ids: BTreeSet<&str> = revoked_versions.map(|version| version.id.as_str()).collect();
    let affected_tasks: BTreeMap<&str, &Task> = docker
        .tasks
        .iter()
        .filter(|task| revoked_ids.iter().any(|id| task.has_version(id)))
        .map(|task| (task.id.as_str(), task))
        .collect();

    for object in objects {
        let Some(object::Kind::FileRecord(file_record)) = &mut object.kind else { continue };
        let Some(task) = affected_tasks.get(file_record.task_id.as_str()) else { continue };
        let mut references = task.spec.container_spec.references();
        let revoked_reference = references.find(|reference| {
            reference.file.name == file_record.target && revoked_ids.contains(reference.version_id())
        });
        if let Some(reference) = revoked_reference {
            file_record.erasure_pending = true;
            file_record.message = why_still_running(docker, task, reference.version_id());
        }
    }
}

/// Explains why the task's container is still running with a version that it should no longer have. Returns an empty
/// string if no reason is known.
pub(crate) fn why_still_running(docker: &EngineObjects, task: &Task, version_id: &str) -> String {
    if !docker.is_on_ready_node(task) {
        return "its node is not responding".to_owned();
    }
    let Some(service) = service_unless_stopping(docker, task) else {
        return "it is being stopped".to_owned();
    };

    let failed_replacements =
        docker.tasks_of(&task.service_id).filter(|other| other.has_failed() && !other.has_version(version_id));
    match failed_replacements.max_by_key(|other| other.status.timestamp.unix_ms) {
        Some(last_failure) => {
            let (name, error) = (&service.spec.name, &last_failure.status.error);
            let stop =
                service.spec.mode.replicas().map(|_| format!("; to stop it, run `docker service scale {name}=0`"));
            let stop = stop.unwrap_or_default();
            format!("Docker does not replace it, because {name} fails without the secret: {error}{stop}")
        }
        None => String::new(),
    }
}

/// Returns the task's service, or `None` if the task is being stopped or its service was removed.
fn service_unless_stopping<'a>(docker: &'a EngineObjects, task: &Task) -> Option<&'a Service> {
    if task.should_run() { docker.service(&task.service_id) } else { None }
}

/// The tasks whose containers still have certain versions of a secret, and which Docker is not stopping.
#[derive(Debug, PartialEq)]
pub(crate) struct RemainingTasks {
    /// A description of each task, such as `web.2 on m1`.
    pub(crate) descriptions: Vec<String>,
    /// The name of the service that the first task in `descriptions` belongs to.
    pub(crate) first_service: String,
}

/// Finds the tasks whose containers have one of these secret versions, and are not being stopped. Returns `None` if
/// there are no such tasks.
pub(crate) fn remaining_tasks(docker: &EngineObjects, version_ids: &[String]) -> Option<RemainingTasks> {
    let mut descriptions = Vec::new();
    let mut first_service = None;
    for task in docker.tasks.iter().filter(|task| task.has_container() && task.has_any_version(version_ids)) {
        let Some(service) = service_unless_stopping(docker, task) else { continue };
        let host = docker.hostname_of(task).unwrap_or(&task.node_id);
        let slot = match task.slot {
            Some(slot) => slot.to_string(),
            None => task.node_id.clone(),
        };
        descriptions.push(format!("{}.{slot} on {host}", service.spec.name));
        first_service.get_or_insert(service);
    }
    Some(RemainingTasks { descriptions, first_service: first_service?.spec.name.clone() })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use wardroom_api::v1::{FileRecord, Secret, VersionState};

    use super::*;
    use crate::snapshot::convert;
    use crate::tests::list;

    fn task(id: &str, secret: Option<&str>, state: &str, desired: &str) -> Value {
        let secrets = secret.map(|id| json!({ "SecretID": id, "SecretName": "leak", "File": { "Name": "leak" } }));
        json!({
            "ID": id, "ServiceID": "s1", "Slot": 2, "NodeID": "n1", "DesiredState": desired,
            "Spec": { "ContainerSpec": { "Secrets": secrets.into_iter().collect::<Vec<_>>() } },
            "Status": { "State": state, "Err": "unhealthy container", "Timestamp": "2020-01-01T00:00:00Z" },
        })
    }

    fn swarm(tasks: &[Value]) -> EngineObjects {
        let node = json!({ "ID": "n1", "Status": { "State": "ready" }, "Description": { "Hostname": "m1" } });
        let service = json!({ "ID": "s1", "Spec": { "Name": "needy", "Mode": { "Replicated": { "Replicas": 2 } } } });
        let mut docker = EngineObjects {
            nodes: list(&[node]),
            services: list(&[service]),
            tasks: list(tasks),
            ..EngineObjects::default()
        };
        docker.secrets = deleted_secret_placeholders(&docker);
        docker
    }

    fn converted(docker: &EngineObjects) -> (Vec<Secret>, Vec<FileRecord>) {
        let mut objects = convert::objects(docker, &|_| false);
        mark_pending_erasures(&mut objects, docker);
        let mut secrets = Vec::new();
        let mut file_records = Vec::new();
        for object in objects {
            match object.kind {
                Some(object::Kind::Secret(secret)) => secrets.push(secret),
                Some(object::Kind::FileRecord(file_record)) => file_records.push(file_record),
                _ => {}
            }
        }
        (secrets, file_records)
    }

    #[test]
    fn a_removed_secret_is_listed_until_no_container_has_it() {
        let docker = swarm(&[task("a", Some("x"), "running", "running"), task("b", None, "failed", "shutdown")]);
        let (secrets, file_records) = converted(&docker);
        assert_eq!((secrets[0].name.as_str(), secrets[0].versions[0].state()), ("leak", VersionState::Revoked));
        assert!(file_records[0].erasure_pending && file_records[0].secret_id == secrets[0].id, "{file_records:?}");
        assert!(
            file_records[0].message.contains("needy fails without the secret: unhealthy container"),
            "{file_records:?}"
        );
        let expected =
            RemainingTasks { descriptions: vec!["needy.2 on m1".to_owned()], first_service: "needy".to_owned() };
        assert_eq!(remaining_tasks(&docker, &["x".to_owned()]), Some(expected));

        assert_eq!(converted(&swarm(&[task("a", Some("x"), "shutdown", "shutdown")])), (vec![], vec![]));
    }

    #[test]
    fn a_container_that_is_being_stopped_does_not_keep_a_secret() {
        let stopping = swarm(&[task("a", Some("x"), "running", "shutdown")]);
        assert_eq!(converted(&stopping).1[0].message, "it is being stopped");
        assert_eq!(remaining_tasks(&stopping, &["x".to_owned()]), None);
    }
}
