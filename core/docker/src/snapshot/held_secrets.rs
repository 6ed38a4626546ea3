//! Finds the containers that still have a revoked or removed secret. Docker removes a secret as soon as no service
//! names it, but a container keeps its files until it stops, and Docker replaces the containers of a service only while
//! the new ones run.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{Object, object};

use super::EngineObjects;
use crate::names::{REMOVED_LABEL, REVOKED_LABEL};
use crate::objects::{self, SecretSpec, Service, Task};

/// The secrets that Docker has removed although containers have them, as if Docker had listed them.
pub(super) fn removed_secrets(docker: &EngineObjects) -> Vec<objects::Secret> {
    let known: BTreeSet<&str> = docker.secrets.iter().map(|secret| secret.id.as_str()).collect();
    let mut removed = BTreeMap::new();
    let tasks = docker.tasks.iter().filter(|task| task.has_container());
    for reference in tasks.flat_map(|task| &task.spec.container_spec.secrets) {
        let id = &reference.secret_id;
        if !known.contains(id.as_str()) {
            let labels = [REVOKED_LABEL, REMOVED_LABEL].map(|label| (label.to_owned(), String::new())).into();
            let spec = SecretSpec { name: reference.secret_name.clone(), labels, ..SecretSpec::default() };
            removed.insert(id, objects::Secret { id: id.clone(), spec, ..objects::Secret::default() });
        }
    }
    removed.into_values().collect()
}

/// Marks the files that should be gone, with the reason why their container still runs.
pub(super) fn mark_pending_erasures(objects: &mut [Object], docker: &EngineObjects) {
    let revoked = docker.versions().filter(|version| version.spec.labels.contains_key(REVOKED_LABEL));
    let revoked: BTreeSet<&str> = revoked.map(|version| version.id.as_str()).collect();
    let has_one = |task: &&Task| revoked.iter().any(|version| task.has_version(version));
    let tasks: BTreeMap<&str, &Task> =
        docker.tasks.iter().filter(has_one).map(|task| (task.id.as_str(), task)).collect();
    for object in objects {
        let Some(object::Kind::FileRecord(file_record)) = &mut object.kind else { continue };
        let Some(task) = tasks.get(file_record.task_id.as_str()) else { continue };
        let mut references = task.spec.container_spec.references();
        if let Some(reference) =
            references.find(|own| own.file.name == file_record.target && revoked.contains(own.version_id()))
        {
            file_record.erasure_pending = true;
            file_record.message = why_still_running(docker, task, reference.version_id());
        }
    }
}

/// Why a container still runs with a version that its service should not have.
pub(crate) fn why_still_running(docker: &EngineObjects, task: &Task, version: &str) -> String {
    if docker.node_of(task).is_none_or(|node| !node.is_ready()) {
        return "its node is not responding".to_owned();
    }
    let Some(service) = service_that_keeps(docker, task) else {
        return "it is being stopped".to_owned();
    };
    let failed = docker.tasks_of(&task.service_id).filter(|other| other.has_failed() && !other.has_version(version));
    let last = failed.max_by_key(|other| other.status.timestamp.unix_ms);
    last.map_or_else(String::new, |last| {
        format!(
            "Docker does not replace it, because {} fails without the secret: {}",
            service.spec.name, last.status.error
        )
    })
}

/// The service that a task should go on running for.
fn service_that_keeps<'a>(docker: &'a EngineObjects, task: &Task) -> Option<&'a Service> {
    docker.service(&task.service_id).filter(|_| task.should_run())
}

/// The tasks that have one of these versions and are not being stopped, such as `web.2 on m1`, and the name of the
/// first one's service.
pub(crate) fn holders(docker: &EngineObjects, versions: &[String]) -> Option<(Vec<String>, String)> {
    let has_one = |task: &&Task| versions.iter().any(|version| task.has_version(version));
    let tasks = docker.tasks.iter().filter(|task| task.has_container()).filter(has_one);
    let holders: Vec<_> = tasks.filter_map(|task| Some((task, service_that_keeps(docker, task)?))).collect();
    let (_, first_service) = holders.first()?;
    let names = holders.iter().map(|(task, service)| {
        let host = docker.hostname_of(task).unwrap_or(&task.node_id);
        let slot = task.slot.map_or_else(|| task.node_id.clone(), |slot| slot.to_string());
        format!("{}.{slot} on {host}", service.spec.name)
    });
    Some((names.collect(), first_service.spec.name.clone()))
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
        docker.secrets = removed_secrets(&docker);
        docker
    }

    fn found(docker: &EngineObjects) -> (Vec<Secret>, Vec<FileRecord>) {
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
        let kept = swarm(&[task("a", Some("x"), "running", "running"), task("b", None, "failed", "shutdown")]);
        let (secrets, file_records) = found(&kept);
        assert_eq!((secrets[0].name.as_str(), secrets[0].versions[0].state()), ("leak", VersionState::Revoked));
        assert!(file_records[0].erasure_pending && file_records[0].secret_id == secrets[0].id, "{file_records:?}");
        assert!(
            file_records[0].message.contains("needy fails without the secret: unhealthy container"),
            "{file_records:?}"
        );
        let holders = holders(&kept, &["x".to_owned()]);
        assert_eq!(holders, Some((vec!["needy.2 on m1".to_owned()], "needy".to_owned())));

        assert_eq!(found(&swarm(&[task("a", Some("x"), "shutdown", "shutdown")])), (vec![], vec![]));
    }

    #[test]
    fn a_container_that_is_being_stopped_does_not_keep_a_secret() {
        let stopping = swarm(&[task("a", Some("x"), "running", "shutdown")]);
        assert_eq!(found(&stopping).1[0].message, "it is being stopped");
        assert_eq!(holders(&stopping, &["x".to_owned()]), None);
    }
}
