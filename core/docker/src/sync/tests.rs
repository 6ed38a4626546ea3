//! Tests the decisions of a synced Swarm, with short samples of an engine's objects.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};
use wardroom_api::v1;
use wardroom_keys::SecretBytes;

use super::admission::{self, Refusal};
use super::chores::{self, Chore};
use super::copies::Copies;
use super::secret::{SecretError, SecretState, SyncStage};
use super::{SwarmSync, SyncedFile, TakeOver};
use crate::names::version_labels;
use crate::owner::{OWNER_LABEL, Owner, OwnerLabel, ValueId};
use crate::rotation_journal::{Phase, ROTATION_LABEL};
use crate::snapshot::EngineObjects;
use crate::tests::mock_engine::MockEngine;
use crate::tests::{journal, list};

fn owner() -> Owner {
    Owner { cluster: "c1".into(), service: "sync".into() }
}

/// Version `number` of `db`, with the id `vNUMBER`.
fn version(number: u32) -> Value {
    let mut labels = version_labels("db", number);
    let values = vec![ValueId { secret_id: "s".into(), version: number }];
    labels.insert(OWNER_LABEL.to_owned(), OwnerLabel { owner: owner(), values }.to_json());
    let name = if number == 1 { "db".to_owned() } else { format!("db_v{number}") };
    json!({ "ID": format!("v{number}"), "Spec": { "Name": name, "Labels": labels } })
}

fn template(versions: &[u32]) -> Value {
    let file = |number: &u32| json!({ "SecretID": format!("v{number}"), "File": { "Name": format!("f{number}") } });
    json!({ "ContainerSpec": { "Secrets": versions.iter().map(file).collect::<Value>() } })
}

fn web(versions: &[u32]) -> Value {
    json!({ "ID": "web", "Spec": { "Name": "web", "TaskTemplate": template(versions) } })
}

fn recorded(version: u32, revoked: bool) -> v1::SwarmValue {
    let copy = v1::SwarmCopy { revoked, ..v1::SwarmCopy::default() };
    v1::SwarmValue { secret_id: "s".into(), version, copy: Some(copy), destroyed: true }
}

/// Describes the chores for the secret `db` in one line each. `has_file` says whether the task has a file for it.
fn chores(secrets: &[Value], services: &[Value], recorded: &[v1::SwarmValue], has_file: bool) -> Vec<String> {
    let now_ms = 1_600_000_000_000;
    let docker = EngineObjects { secrets: list(secrets), services: list(services), now_ms, ..EngineObjects::default() };
    let mut copies = Copies::default();
    copies.load_records(recorded);
    copies.update_from_swarm(&docker, &owner());
    let secret = &docker.versioned_secrets()["db"];
    let current = if has_file { secret.current() } else { None };
    chores::plan(&docker, secret, current, &copies).iter().map(describe).collect()
}

fn describe(chore: &Chore<'_>) -> String {
    match chore {
        Chore::Move { service, from, to } => format!("move {} from {from:?} to {}", service.id, to.name),
        Chore::Remove { service, from } => format!("remove {from:?} from {}", service.id),
        Chore::DropPreviousSpec(service) => format!("rewrite {}", service.id),
        Chore::Unpark(service) => format!("unpark {}", service.id),
        Chore::Delete(version) => format!("delete {}", version.docker.spec.name),
    }
}

fn with_update(mut service: Value, state: &str) -> Value {
    service["UpdateStatus"] = json!({ "State": state });
    service["Spec"]["Mode"] = json!({ "Replicated": { "Replicas": 1 } });
    service
}

#[test]
fn a_service_with_only_an_earlier_version_is_moved_forward() {
    let versions = [version(1), version(2)];
    assert_eq!(chores(&versions, &[web(&[1])], &[], true), [r#"move web from {"v1"} to db_v2"#]);
    for state in ["updating", "paused", "rollback_started", "rollback_paused"] {
        let deployed = [with_update(web(&[1]), state)];
        assert_eq!(chores(&versions, &deployed, &[], true), [""; 0], "{state}");
        assert_eq!(chores(&versions, &deployed, &[recorded(1, true)], true).len(), 1, "a revoke does not wait");
    }
    assert_eq!(chores(&versions, &[web(&[1, 2])], &[], true), [""; 0], "both are meant");
    assert_eq!(chores(&versions, &[web(&[1])], &[], false), [""; 0], "the secret is no longer synced");
    let mut job = web(&[1]);
    job["Spec"]["Mode"] = json!({ "ReplicatedJob": {} });
    assert_eq!(chores(&versions, &[job.clone()], &[], true).len(), 1, "it has finished");
    job["UpdatedAt"] = json!("2020-09-13T12:26:39Z");
    assert_eq!(chores(&versions, &[job], &[], true), [""; 0], "its task is about to start");
    let mut rolling = version(2);
    rolling["Spec"]["Labels"][ROTATION_LABEL] = json!(journal(Phase::Rolling).to_json());
    assert_eq!(chores(&[version(1), rolling], &[web(&[1])], &[], true), [""; 0], "the rotation moves it");
}

#[test]
fn an_earlier_version_is_deleted_only_if_that_takes_nothing_from_anybody() {
    let versions = [version(1), version(2)];
    assert_eq!(chores(&versions, &[web(&[2])], &[], true), ["delete db"]);
    assert_eq!(chores(&versions, &[web(&[2])], &[], false), [""; 0], "the secret is no longer synced");
    let both = [recorded(1, false), recorded(2, false)];
    assert_eq!(chores(&versions, &[web(&[1])], &both, false), [""; 0], "one is used, and the other is the newest");
    let mut updated = web(&[2]);
    updated["PreviousSpec"] = web(&[1])["Spec"].clone();
    assert_eq!(chores(&versions, &[updated.clone()], &[], true), ["rewrite web"]);
    for state in ["updating", "paused"] {
        assert_eq!(chores(&versions, &[with_update(updated.clone(), state)], &[], true), [""; 0], "{state}");
    }
    let taken_over = |number| {
        let mut version = version(number);
        version["Spec"]["Labels"][OWNER_LABEL] = json!(OwnerLabel { owner: owner(), values: Vec::new() }.to_json());
        version
    };
    assert_eq!(chores(&[taken_over(1), taken_over(2), version(3)], &[], &[], true), ["delete db"]);
}

#[test]
fn no_earlier_version_outlives_a_revoked_current_one() {
    let versions = [version(1), version(2)];
    let revoked = [recorded(2, true)];
    assert_eq!(chores(&versions, &[web(&[2])], &revoked, false), [r#"remove {"v2"} from web"#, "delete db"]);
    assert_eq!(chores(&versions, &[web(&[])], &revoked, false), ["delete db"], "the revoked one goes last");
    assert_eq!(chores(&versions[1..], &[web(&[])], &revoked, false), ["delete db_v2"]);
    let earlier = [recorded(1, true)];
    assert_eq!(chores(&versions, &[web(&[1, 2])], &earlier, true), [r#"move web from {"v1"} to db_v2"#]);
}

#[test]
fn a_node_that_went_down_or_was_removed_with_a_value_is_reported() {
    let node = |state: &str| json!({ "ID": "n", "Description": { "Hostname": "m2" }, "Status": { "State": state } });
    let task = json!({ "ServiceID": "web", "NodeID": "n", "Spec": template(&[1]), "Status": { "State": "running" } });
    let mut copies = Copies::default();
    let mut report = |secrets: &[Value], nodes: &[Value], tasks: &[Value]| {
        let docker = EngineObjects {
            secrets: list(secrets),
            nodes: list(nodes),
            tasks: list(tasks),
            ..EngineObjects::default()
        };
        copies.update_from_swarm(&docker, &owner());
        let copies = copies.report(&docker, &[]).values.into_iter().filter_map(|value| value.copy);
        copies.map(|copy| (copy.names.len(), copy.services.len(), copy.unreachable)).collect::<Vec<_>>()
    };
    let tasks = [task];
    assert_eq!(report(&[version(1)], &[node("ready")], &tasks), [(1, 1, vec![])]);
    assert_eq!(report(&[], &[node("ready")], &tasks), [(0, 1, vec![])], "a container outlives Docker's secret");
    assert_eq!(report(&[], &[node("down")], &tasks), [(0, 0, vec!["m2".to_owned()])]);
    assert_eq!(report(&[], &[node("ready")], &[]), [], "it is back");

    assert_eq!(report(&[version(1)], &[node("ready")], &tasks), [(1, 1, vec![])]);
    let removed = [(0, 0, vec!["m2 (removed)".to_owned()])];
    assert_eq!(report(&[], &[], &[]), removed, "`docker node rm` erases nothing");
    assert_eq!(report(&[], &[node("ready")], &[]), removed, "another machine has its hostname");
}

#[test]
fn a_container_outlasts_its_deleted_task_until_a_cut_off_node_would_be_down() {
    let task = json!({ "ServiceID": "web", "NodeID": "n", "Spec": template(&[1]), "Status": { "State": "running" } });
    for (last_state, expected) in [("ready", (0, 0)), ("down", (0, 1))] {
        let mut copies = Copies::default();
        let mut report = |now_ms, state: &str, tasks: &[Value]| {
            let nodes = list(&[json!({ "ID": "n", "Status": { "State": state } })]);
            let swarm = json!({ "Spec": { "Dispatcher": { "HeartbeatPeriod": 5_000_000_000_u64 } } });
            let (swarm, secrets, tasks) = (list(&[swarm]).remove(0), list(&[version(1)]), list(tasks));
            let docker = EngineObjects { swarm, nodes, tasks, secrets, now_ms, ..EngineObjects::default() };
            copies.update_from_swarm(&docker, &owner());
            let copy = copies.report(&docker, &[]).values.remove(0).copy.expect("v1 is stored");
            (copy.services.len(), copy.unreachable.len())
        };
        assert_eq!(report(0, "ready", std::slice::from_ref(&task)), (1, 0));
        assert_eq!([report(60_000, "ready", &[]), report(76_000, "ready", &[])], [(1, 0); 2]);
        assert_eq!(report(80_000, last_state, &[]), expected);
    }
}

#[test]
fn the_report_says_why_a_service_could_not_get_another_version() {
    let problem = |service: Value| {
        let (secrets, services) = (list(&[version(1), version(2)]), list(&[service]));
        let docker = EngineObjects { secrets, services, now_ms: 1_600_000_000_000, ..EngineObjects::default() };
        let mut copies = Copies::default();
        copies.update_from_swarm(&docker, &owner());
        copies.report(&docker, &[]).values.remove(0).copy.expect("v1 is stored").services.remove(0).problem
    };
    assert_eq!(problem(web(&[1])), "");
    assert!(problem(with_update(web(&[1]), "paused")).starts_with("waits for web, which has a paused deployment"));
    assert_eq!(problem(with_update(web(&[1, 2]), "paused")), "", "both are meant");
    let mut job = web(&[1]);
    job["Spec"]["Mode"] = json!({ "ReplicatedJob": {} });
    assert!(problem(job).contains("is parked"));
}

#[test]
fn a_new_task_notices_the_nodes_that_were_removed_before_it_started() {
    let service = v1::SwarmService { hostnames: vec!["m2".into()], ..v1::SwarmService::default() };
    let copy = v1::SwarmCopy { ids: vec!["v1".into()], services: vec![service], ..v1::SwarmCopy::default() };
    let mut copies = Copies::default();
    copies.load_records(&[v1::SwarmValue { copy: Some(copy), ..recorded(1, true) }]);
    let docker = EngineObjects::default();
    copies.update_from_swarm(&docker, &owner());
    let reported = copies.report(&docker, &[]).values.into_iter().filter_map(|value| value.copy);
    assert_eq!(reported.flat_map(|copy| copy.unreachable).collect::<Vec<_>>(), ["m2 (removed)"]);
}

#[test]
fn only_free_names_and_own_secrets_are_synced_unless_they_are_taken_over() {
    let check = |secrets: &[Value], name: &str, owner: &Owner, takes_over| {
        let docker = EngineObjects { secrets: list(secrets), ..EngineObjects::default() };
        let file = SyncedFile { name: name.to_owned(), bytes: SecretBytes::new(Vec::new()), values: Vec::new() };
        admission::check(&docker, docker.versioned_secrets().get(name), &file, owner, takes_over)
    };
    let foreign = [json!({ "ID": "x", "Spec": { "Name": "db" } })];
    assert_eq!(check(&[], "db", &owner(), false), Ok(()));
    assert_eq!(check(&[version(1)], "db", &owner(), false), Ok(()));
    assert_eq!(check(&foreign, "db", &owner(), true), Ok(()));
    assert_eq!(check(&foreign, "config/db", &owner(), false), Ok(()));
    assert!(matches!(check(&foreign, "db", &owner(), false), Err(Refusal::Exists { .. })));
    assert!(matches!(check(&foreign, "DB", &owner(), true), Err(Refusal::NameTaken { .. })));
    assert!(matches!(check(&[version(2)], "db_v2", &owner(), true), Err(Refusal::NameTaken { .. })));
    for other in [Owner { service: "other".into(), ..owner() }, Owner { cluster: "c2".into(), ..owner() }] {
        assert!(matches!(check(&[version(1)], "db", &other, true), Err(Refusal::Owned { .. })));
    }
    let driven = [json!({ "ID": "x", "Spec": { "Name": "db", "Driver": { "Name": "vault" } } })];
    assert!(matches!(check(&driven, "db", &owner(), true), Err(Refusal::Driver { .. })));
    for name in ["tls/key", ".env", "key_", "schlüssel", &"x".repeat(58)] {
        assert!(matches!(check(&[], name, &owner(), true), Err(Refusal::Name(_))), "{name}");
    }
}

#[test]
fn the_label_keeps_its_form() {
    let label = OwnerLabel { owner: owner(), values: vec![ValueId { secret_id: "s".into(), version: 2 }] };
    assert_eq!(label.to_json(), r#"{"cluster":"c1","service":"sync","values":[{"secret_id":"s","version":2}]}"#);
}

/// Syncs version `number` of `db`, which the task has already written, into a Swarm that has these secrets.
async fn sync_written(sync: &mut SwarmSync, secrets: &[Value], number: u32) -> Result<SecretState, SecretError> {
    let docker = EngineObjects { secrets: list(secrets), ..EngineObjects::default() };
    let values = vec![ValueId { secret_id: "s".into(), version: number }];
    let file = SyncedFile { name: "db".into(), bytes: SecretBytes::new(b"x".to_vec()), values };
    sync.copies.update_from_swarm(&docker, &owner());
    sync.set_sync_stage(&file, SyncStage::Written);
    let secrets = docker.versioned_secrets();
    sync.sync_file(&docker, secrets.get("db"), &file).await
}

#[tokio::test]
async fn a_deletion_is_recorded_even_if_the_base_name_cannot_be_created_again() {
    static RECORDS: AtomicUsize = AtomicUsize::new(0);
    let engine = MockEngine::start(|path| match path {
        "/secrets/v1" => Some(Value::Null),
        "/configs/wardroom-audit" => Some(json!({ "Spec": {} })),
        "/configs/wardroom-audit/update" => {
            RECORDS.fetch_add(1, Ordering::Relaxed);
            Some(Value::Null)
        }
        _ => None,
    });
    let mut sync = SwarmSync::new(&engine.client(), owner(), TakeOver::None);
    let result = sync_written(&mut sync, &[version(1), version(2)], 2).await;
    assert!(matches!(result, Err(SecretError::Call(_))));
    assert_eq!(RECORDS.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_secret_whose_label_was_removed_is_no_longer_kept_in_sync() {
    let engine = MockEngine::start(|_| None);
    let mut sync = SwarmSync::new(&engine.client(), owner(), TakeOver::None);
    assert!(matches!(sync_written(&mut sync, &[version(1)], 1).await, Ok(SecretState::InSync)));
    let mut released = version(1);
    released["Spec"]["Labels"] = json!(version_labels("db", 1));
    assert!(matches!(sync_written(&mut sync, &[released], 1).await, Err(SecretError::ChangedByOtherClient)));
}
