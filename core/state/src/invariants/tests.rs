//! Tests that the invariant check finds every broken invariant, with one defect at a time.

use super::*;
use crate::model::cluster::{Cluster, RetiringRoot};
use crate::model::ids::{NodeId, OperatorId, SecretId, TaskId};
use crate::model::keys::ManagerKeys;
use crate::model::node::{Certificate, Node, Role, Tombstone};
use crate::model::operator::{Operator, OperatorRole};
use crate::model::service::{RunSpec, UpdateState, UpdateStatus};
use crate::store::objects::Objects;
use crate::testing::{Script, keep, lock, record, secret, service_id};

/// Breaks one invariant, and expects a message about it.
fn check(break_it: impl FnOnce(&mut State), expected: &str) {
    check_broken(Script::with_web(&["db"]).state, break_it, expected);
}

fn check_broken(mut state: State, break_it: impl FnOnce(&mut State), expected: &str) {
    break_it(&mut state);
    state.indexes = Indexes::build(&state);
    let broken = state.invariant_violations();
    assert!(broken.iter().any(|line| line.contains(expected)), "{expected:?} is not in {broken:?}");
}

fn db(state: &mut State) -> &mut Secret {
    state.secrets.all.get_mut(&secret("db")).unwrap()
}

fn web(state: &mut State) -> &mut Service {
    state.services.all.get_mut(&service_id("web")).unwrap()
}

fn task(state: &mut State) -> &mut Task {
    state.services.tasks.get_mut(&TaskId::new("t1")).unwrap()
}

#[test]
fn every_broken_invariant_is_reported() {
    check(|state| db(state).current = Some(2), "has no version Some(2)");
    check(|state| db(state).current = None, "v1 is Current");
    check(
        |state| db(state).versions.get_mut(1).unwrap().state = VersionState::Revoked,
        "its sealed value does not match",
    );
    check(|state| db(state).versions.get_mut(1).unwrap().state = VersionState::Revoked, "no erasure is unconfirmed");
    check(|state| db(state).versions.get_mut(1).unwrap().encrypted = None, "its sealed value does not match");
    check(|state| state.secrets.all = Objects::default(), "a grant to a missing secret");
    check(
        |state| {
            let twin = Secret { id: SecretId::new("other"), name: "DB".into(), ..db(state).clone() };
            state.secrets.all.insert(twin.id.clone(), twin);
        },
        "two secrets are called db",
    );
    check(|state| state.services.all = Objects::default(), "has no service");
    check(|state| task(state).node = Some(NodeId::new("n9")), "missing node");
    check(|state| task(state).files.clear(), "not needed by its task, but no erasure is ordered");
    check(|state| task(state).files[0].version = 3, "missing version");
    check(|state| state.secrets.file_records = Objects::default(), "has no holding");
    check(
        |state| state.secrets.file_records.change_all(|file_record| file_record.verified = true),
        "proven, not there",
    );
    check(|state| state.services.tasks = Objects::default(), "the task is missing");
    check(|state| task(state).generation = 2, "has no run spec of generation 2");
    check(|state| drop(web(state).earlier_run_specs.insert(0, RunSpec::default())), "generations without tasks: {0}");
    check(|state| drop(web(state).earlier_run_specs.insert(2, RunSpec::default())), "a later generation");
    check(
        |state| {
            web(state).update_status = Some(UpdateStatus {
                state: UpdateState::Completed,
                started_at_ms: 1,
                completed_at_ms: 0,
                message: String::new(),
            });
        },
        "over at the wrong time",
    );
    check(
        |state| {
            let mut newest = state.monitoring.audit.pop_back().unwrap();
            newest.detail.push('!');
            state.monitoring.audit.push_back(&newest);
        },
        "the audit chain is broken at record",
    );
    check(|state| drop(state.monitoring.audit.pop_back()), "the audit's length");
    check(|state| drop(state.monitoring.audit.pop_front()), "audit records are kept instead of");
}

#[test]
fn indexes_are_compared_with_the_facts() {
    let mut state = Script::with_web(&["db"]).state;
    state.indexes.secret_names = crate::store::names::Names::default();
    assert_eq!(state.invariant_violations(), ["the indexes differ from the facts"]);
}

fn member<'a>(state: &'a mut State, id: &str) -> &'a mut Node {
    state.nodes.all.get_mut(&NodeId::new(id)).unwrap()
}

fn cluster(state: &mut State) -> &mut Cluster {
    state.cluster.as_mut().unwrap()
}

#[test]
fn inconsistent_nodes_are_reported() {
    check(|state| member(state, "n1").desired_role = Role::Manager, "has no Raft id");
    check(|state| member(state, "m1").raft_id = 0, "has no Raft id");
    check(
        |state| {
            let twin = Node { id: NodeId::new("m2"), ..member(state, "m1").clone() };
            state.nodes.all.insert(twin.id.clone(), twin);
        },
        "two nodes have the Raft id 1",
    );
    check(
        |state| {
            state.nodes.retired_raft_ids.insert(1);
        },
        "a Raft id that was used before",
    );
    check(
        |state| {
            for id in ["n1", "n2"] {
                member(state, id).certificate.key_fingerprint = "key".into();
            }
        },
        "has another node's key",
    );
    check(|state| member(state, "m1").desired_role = Role::Worker, "no manager is left");
    check(|state| drop(state.nodes.all.remove(&NodeId::new("n1"))), "on a missing node");
    check(|state| drop(state.nodes.all.remove(&NodeId::new("n1"))), "cannot answer");
    check(
        |state| state.secrets.file_records.change_all(|file_record| file_record.state = FileRecordState::Unconfirmed),
        "unconfirmed, but its node still exists",
    );
}

#[test]
fn inconsistent_tokens_roots_and_removed_ids_are_reported() {
    let add_tombstone = |state: &mut State, filed: &str, id: &str, raft_id: u64| {
        let tombstone = Tombstone { id: id.into(), name: String::new(), raft_id, removed_at_ms: 0 };
        state.access.removed.insert(filed.into(), tombstone);
    };
    check(|state| add_tombstone(state, "n1", "n1", 0), "node ember was removed but still exists");
    check(|state| add_tombstone(state, "a", "b", 0), "the removed a is stored under another id");
    check(|state| add_tombstone(state, "a", "a", 9), "could be reused");
    check(|state| cluster(state).manager_token.digest = [1; 32], "for managers and workers are the same");
    check(
        |state| {
            let token = &mut cluster(state).worker_token;
            token.uses = 3;
            token.max_uses = 2;
        },
        "more often than allowed",
    );
    check(
        |state| {
            let root = RetiringRoot {
                certificate: String::new(),
                fingerprint: "00".into(),
                key_id: String::new(),
                cross_signed: String::new(),
                since_ms: 0,
            };
            cluster(state).retiring.push(root);
        },
        "the root 00 is listed twice",
    );
    let operator = |id: &str, name: &str| Operator {
        id: OperatorId::new(id),
        name: name.into(),
        role: OperatorRole::Admin,
        certificate: Certificate::default(),
        created_at_ms: 0,
        created_by: String::new(),
        version_index: 0,
    };
    let add = |state: &mut State, operator: Operator| {
        state.access.operators.insert(operator.id.clone(), operator);
    };
    check(
        |state| {
            add(state, operator("o1", "ada"));
            add(state, operator("o2", "ADA"));
        },
        "two operators are called ADA",
    );
    check(|state| add(state, operator("n1", "ada")), "operator ada has a node's id");
    check(
        |state| {
            add_tombstone(state, "o1", "o1", 0);
            add(state, operator("o1", "ada"));
        },
        "operator ada was removed but still exists",
    );
}

/// Breaks an invariant of a cluster that is locked with the unlock key of epoch 3, and has finished order 1 but not
/// order 2.
fn check_keys(break_it: impl FnOnce(&mut State), expected: &str) {
    let mut script = Script::new();
    script.play(lock(2));
    script.play(keep(2));
    script.play(record("m1", 2, 1));
    script.play(lock(3));
    script.play(keep(3));
    check_broken(script.state, break_it, expected);
}

/// The keys that harbour reported.
fn reported_keys(state: &mut State) -> &mut ManagerKeys {
    state.keys.managers.get_mut(&NodeId::new("m1")).unwrap()
}

#[test]
fn inconsistent_keys_are_reported() {
    check_keys(|state| state.keys.unlock_key = None, "no unlock key is known");
    check_keys(
        |state| state.keys.unlock_key.as_mut().unwrap().encrypted = Vec::new().into(),
        "the unlock key of epoch 3 was never made",
    );
    for epoch in [1, 3] {
        check_keys(
            |state| {
                state.keys.earlier_unlock_keys.insert(epoch, vec![1].into());
            },
            &format!("the unlock key of epoch {epoch} is not an earlier one"),
        );
    }
    check_keys(|state| reported_keys(state).kek_epoch = 3, "no manager needs the unlock key of epoch 2 any more");
    check_keys(|state| reported_keys(state).kek_epoch = 4, "unknown orders or unlock keys");
    check_keys(|state| reported_keys(state).dek_order = 9, "unknown orders or unlock keys");
    check_keys(
        |state| reported_keys(state).dek_order = 2,
        "every manager has fulfilled order 2, but it is not finished",
    );
    check_keys(
        |state| {
            let reported_keys = reported_keys(state).clone();
            state.keys.managers.insert(NodeId::new("n1"), reported_keys);
        },
        "keys of n1, which is not a manager",
    );
    check_keys(|state| state.keys.dek_orders.swap(0, 1), "the orders are out of order");
    check_keys(|state| state.keys.last_dek_order = 1, "can be given again");
    check_keys(
        |state| {
            state.keys.dek_orders[1].done.insert(NodeId::new("m1"), 1);
        },
        "order 2 lists other managers",
    );
    check_keys(
        |state| {
            let finished = state.keys.dek_orders[0].clone();
            state.keys.dek_orders.extend(vec![finished; 16]);
        },
        "17 finished and 1 unfinished orders are too many",
    );
}
