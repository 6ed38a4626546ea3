//! Tests with short samples of a real engine's objects, and their conversion.

#[expect(dead_code, reason = "the engine's own tests use all of it")]
#[path = "../../engine/src/mock_engine.rs"]
pub(crate) mod mock_engine;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use wardroom_api::v1::{RotationPhase, VersionState, object};
use wardroom_engine::{Engine, json};

use crate::names::VersionName;
use crate::objects::{FileChange, change_files};
use crate::rotation_journal::{Journal, Phase, ROTATION_LABEL, RotatedService};
use crate::snapshot::{EngineObjects, SwarmSnapshot, convert};
use crate::swarm::plan::plan_rotation;
use crate::swarm::services::{GrantChanges, apply_spec_changes};

/// Parses the objects in the same way as a list that an engine has sent.
pub(crate) fn list<T: DeserializeOwned>(objects: &[Value]) -> Vec<T> {
    json::read(&objects.into())
}

fn name(id: &str) -> VersionName {
    VersionName { id: id.to_owned(), name: format!("{id}-name") }
}

fn web() -> RotatedService {
    let files = [("pw".into(), name("old"))].into();
    RotatedService {
        id: "s1".into(),
        name: "web".into(),
        previous_versions: files,
        update_count: 0,
        was_failing: false,
        has_settled: false,
        had_tasks: false,
        image: String::new(),
    }
}

pub(crate) fn journal(phase: Phase) -> Journal {
    Journal {
        id: "r1".into(),
        from: name("old"),
        from_number: 1,
        services: vec![web()],
        phase,
        erases_old: false,
        failure_reason: String::new(),
        started_by: "vm".into(),
        began_ms: 1,
        is_config: false,
        waiting: None,
        base_id: None,
        ended_ms: 0,
    }
}

fn spec(secret: &str) -> Value {
    let file = json!({ "Name": "pw", "UID": "5", "GID": "0", "Mode": 256 });
    json!({
        "Name": "web",
        "Labels": { ROTATION_LABEL: "r1" },
        "Mode": { "Replicated": { "Replicas": 2 } },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "app",
                "Secrets": [{ "SecretID": secret, "SecretName": "db", "File": file }],
                "NotKnownToUs": { "deep": [1, 2] },
            },
        },
    })
}

fn task(secret: &str, state: &str, desired: &str) -> Value {
    json!({
        "ID": format!("{secret}-{state}"), "ServiceID": "s1", "Slot": 1, "NodeID": "n1", "DesiredState": desired,
        "Spec": { "ContainerSpec": { "Secrets": [{ "SecretID": secret, "File": {} }] } },
        "Status": { "State": state, "Err": "exit 3", "Timestamp": "2020-01-01T00:00:00.123456789Z" },
    })
}

fn snapshot(spec: &Value, status: &Value, tasks: &[Value]) -> SwarmSnapshot {
    let service = json!({ "ID": "s1", "Version": { "Index": 7 }, "Spec": spec, "UpdateStatus": status });
    SwarmSnapshot {
        docker: EngineObjects {
            services: list(&[service]),
            tasks: list(tasks),
            now_ms: 1_600_000_000_000,
            ..EngineObjects::default()
        },
        ..SwarmSnapshot::default()
    }
}

#[test]
fn a_rotation_changes_only_the_reference() {
    let new = VersionName { id: "new".to_owned(), name: "db_v2".to_owned() };
    let mut changed = spec("old");
    assert!(change_files(&mut changed, &|_, _| FileChange::SwitchTo(new.clone())));
    assert!(!change_files(&mut changed, &|_, _| FileChange::SwitchTo(new.clone())), "there is nothing left to change");
    let mut expected = spec("new");
    expected["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["SecretName"] = json!("db_v2");
    assert_eq!(changed, expected);
}

#[test]
fn versions_are_grouped_by_their_labels() {
    let secret = |id: &str, name: &str, labels: Value| json!({ "ID": id, "Spec": { "Name": name, "Labels": labels } });
    let ours = |number: &str, journal: Option<Journal>| {
        let mut labels = json!({ "com.wardroom.secret": "db", "com.wardroom.version": number, "team": "pay" });
        if let Some(journal) = journal {
            labels[ROTATION_LABEL] = json!(journal.to_json());
        }
        labels
    };
    let docker = EngineObjects {
        secrets: list(&[
            secret("old", "db", json!({})),
            secret("new", "db_v2", ours("2", Some(journal(Phase::RolledBack)))),
            // Its name looks like a version, but it has no labels.
            secret("api", "db_v9", json!({})),
        ]),
        ..EngineObjects::default()
    };
    let objects = convert::objects(&docker, &|_| false);
    let secrets: Vec<_> = objects
        .iter()
        .filter_map(|object| match &object.kind {
            Some(object::Kind::Secret(secret)) => Some(secret),
            _ => None,
        })
        .collect();
    assert_eq!(secrets.iter().map(|secret| secret.name.as_str()).collect::<Vec<_>>(), ["db", "db_v9"]);
    let states: Vec<_> = secrets[0].versions.iter().map(|version| (version.number, version.state())).collect();
    assert_eq!(states, [(1, VersionState::Current), (2, VersionState::Failed)]);
    assert_eq!((secrets[0].current, secrets[0].labels.len()), (1, 1));
    let rotation = objects.iter().find_map(|object| match &object.kind {
        Some(object::Kind::Rotation(rotation)) => Some(rotation),
        _ => None,
    });
    assert!(rotation.is_some_and(|rotation| rotation.phase() == RotationPhase::RolledBack && rotation.to == 2));
}

#[test]
fn a_node_that_is_down_may_have_any_earlier_value() {
    let node = |id, state| json!({ "ID": id, "UpdatedAt": "1970-01-01T00:00:07Z", "Status": { "State": state } });
    let docker = EngineObjects { nodes: list(&[node("a", "ready"), node("b", "down")]), ..EngineObjects::default() };
    let Some(object::Kind::Cluster(cluster)) = convert::objects(&docker, &|_| false).remove(0).kind else { panic!() };
    let suspects: Vec<_> =
        cluster.suspect_machines.iter().map(|machine| (&*machine.node_id, machine.since_ms)).collect();
    assert_eq!(suspects, [("b", 7_000)]);
}

#[test]
fn a_grant_keeps_its_owner_and_its_mode() {
    let mut changed = spec("old");
    let grant =
        wardroom_api::v1::Grant { secret_name: "api".into(), target: "key".into(), mode: 0o400, ..Default::default() };
    let mut snapshot = snapshot(&spec("old"), &Value::Null, &[]);
    snapshot.docker.secrets = list(&[json!({ "ID": "k", "Spec": { "Name": "api" } })]);
    let added = GrantChanges { removed: vec![], added: vec![(grant.clone(), name("k"))] };
    assert!(added.apply(&mut changed, &snapshot));
    let added = &changed["TaskTemplate"]["ContainerSpec"]["Secrets"][1];
    assert_eq!(added["File"], json!({ "Name": "key", "UID": "0", "GID": "0", "Mode": 256 }));
    assert!(GrantChanges { removed: vec![grant], added: vec![] }.apply(&mut changed, &snapshot));
    assert_eq!(changed, spec("old"));
}

#[test]
fn unknown_fields_of_a_service_are_not_changed() {
    let docker = snapshot(&spec("old"), &Value::Null, &[]).docker;
    let converted_spec = convert::objects(&docker, &|_| false).into_iter().find_map(|object| match object.kind {
        Some(object::Kind::Service(service)) => service.spec,
        _ => None,
    });
    let before = converted_spec.unwrap_or_default();
    let mut raw = spec("old");
    let mut after = before.clone();
    after.replicas = 5;
    assert!(matches!(apply_spec_changes(&mut raw, &before, &after), Ok(true)));
    let mut expected = spec("old");
    expected["Mode"]["Replicated"]["Replicas"] = json!(5);
    assert_eq!(raw, expected);
    after.constraints.push("node.role==worker".into());
    assert!(apply_spec_changes(&mut raw, &before, &after).is_err());
}

#[test]
fn only_services_that_have_ended_for_good_are_left_out_of_a_rotation() {
    let mut spec = spec("old");
    spec["TaskTemplate"]["RestartPolicy"] = json!({ "Condition": "on-failure" });
    let secret = json!({ "ID": "old", "Spec": { "Name": "db" } });
    let is_moved = |tasks: Vec<Value>| {
        let mut snapshot = snapshot(&spec, &Value::Null, &tasks);
        snapshot.docker.secrets = list(std::slice::from_ref(&secret));
        let secret = snapshot.secret("db").unwrap_or_else(|no| panic!("{no}"));
        !plan_rotation(&snapshot, &secret, false).services.is_empty()
    };
    assert!(!is_moved(vec![task("old", "complete", "shutdown")]));
    assert!(is_moved(vec![task("old", "failed", "shutdown")]), "the old value may be the reason");
    let again = [task("old", "failed", "shutdown"), task("old", "starting", "running")];
    assert!(is_moved(again.to_vec()));
    assert!(is_moved(Vec::new()), "it is scaled to zero");
}

#[test]
fn the_outage_warning_of_a_possible_migration_does_not_advise_a_second_task() {
    let mut spec = spec("old");
    spec["Mode"]["Replicated"]["Replicas"] = json!(1);
    spec["UpdateConfig"] = Value::Null;
    spec["TaskTemplate"]["RestartPolicy"] = json!({ "Condition": "on-failure" });
    let docker = snapshot(&spec, &Value::Null, &[task("old", "running", "running")]).docker;
    let warning = crate::deployments::outage_warning(&docker, &docker.services[0]).unwrap_or_default();
    assert!(warning.ends_with("if it is a migration, it runs again"), "{warning}");
}

#[test]
fn a_service_keeps_an_earlier_version_beside_the_current_one() {
    let secret = |id: &str, number: &str| {
        let labels = json!({ "com.wardroom.secret": "db", "com.wardroom.version": number });
        json!({ "ID": id, "Spec": { "Name": format!("db_v{number}"), "Labels": labels } })
    };
    let mut spec = spec("old");
    let moved = |spec: &Value| -> Vec<String> {
        let mut snapshot = snapshot(spec, &Value::Null, &[task("old", "running", "running")]);
        snapshot.docker.secrets = list(&[secret("old", "1"), secret("new", "2")]);
        let secret = snapshot.secret("db").unwrap_or_else(|no| panic!("{no}"));
        let services = plan_rotation(&snapshot, &secret, false).services;
        services.into_iter().flat_map(|moved| moved.previous_versions.into_keys()).collect()
    };
    assert_eq!(moved(&spec), ["pw"], "an earlier version alone is replaced");
    let current = json!({ "SecretID": "new", "SecretName": "db_v2", "File": { "Name": "key" } });
    let secrets = &mut spec["TaskTemplate"]["ContainerSpec"]["Secrets"];
    secrets.as_array_mut().expect("a list").push(current);
    assert_eq!(moved(&spec), ["key"]);
}
