//! Tests that the invariant check finds every broken invariant, with one defect at a time.

use super::*;
use crate::model::cluster::{Cluster, RetiringRoot};
use crate::model::ids::{NodeId, OperatorId, SecretId, TaskId};
use crate::model::keys::ManagerKeys;
use crate::model::node::{Certificate, Node, Role, Tombstone};
use crate::model::operator::{Operator, OperatorRole};
use crate::model::service::{RunSpec, UpdateState, UpdateStatus};
use crate::store::BaseState;
use crate::store::objects::Objects;
use crate::testing::{Script, keep, lock, record, secret, service_id};

/// Breaks one invariant, and expects a message about it.
fn check(break_it: impl FnOnce(&mut BaseState), expected: &str) {
    let mut base = Script::with_web(&["db"]).state.base;
    break_it(&mut base);
    let broken = State { indexes: Indexes::build(&base), base, ..State::default() }.invariant_violations();
    assert!(broken.iter().any(|line| line.contains(expected)), "{expected:?} is not in {broken:?}");
}

fn db(base: &mut BaseState) -> &mut Secret {
    base.secrets.get_mut(&secret("db")).unwrap()
}

fn web(base: &mut BaseState) -> &mut Service {
    base.services.get_mut(&service_id("web")).unwrap()
}

fn task(base: &mut BaseState) -> &mut Task {
    base.tasks.get_mut(&TaskId::new("t1")).unwrap()
}

#[test]
fn every_broken_invariant_is_reported() {
    check(|base| db(base).current = Some(2), "has no version Some(2)");
    check(|base| db(base).current = None, "v1 is Current");
    check(
        |base| db(base).versions.get_mut(1).unwrap().state = VersionState::Revoked,
        "its sealed value does not match",
    );
    check(|base| db(base).versions.get_mut(1).unwrap().state = VersionState::Revoked, "no erasure is unconfirmed");
    check(|base| db(base).versions.get_mut(1).unwrap().encrypted = None, "its sealed value does not match");
    check(|base| base.secrets = Objects::default(), "a grant to a missing secret");
    check(
        |base| {
            let twin = Secret { id: SecretId::new("other"), name: "DB".into(), ..db(base).clone() };
            base.secrets.insert(twin.id.clone(), twin);
        },
        "two secrets are called db",
    );
    check(|base| base.services = Objects::default(), "has no service");
    check(|base| task(base).node = Some(NodeId::new("n9")), "missing node");
    check(|base| task(base).files.clear(), "not needed by its task, but no erasure is ordered");
    check(|base| task(base).files[0].version = 3, "missing version");
    check(|base| base.file_records = Objects::default(), "has no holding");
    check(|base| base.file_records.change_all(|file_record| file_record.verified = true), "proven, not there");
    check(|base| base.tasks = Objects::default(), "the task is missing");
    check(|base| task(base).generation = 2, "has no run spec of generation 2");
    check(|base| drop(web(base).earlier_run_specs.insert(0, RunSpec::default())), "generations without tasks: {0}");
    check(|base| drop(web(base).earlier_run_specs.insert(2, RunSpec::default())), "a later generation");
    check(
        |base| {
            web(base).update_status = Some(UpdateStatus {
                state: UpdateState::Completed,
                started_at_ms: 1,
                completed_at_ms: 0,
                message: String::new(),
            });
        },
        "over at the wrong time",
    );
    check(
        |base| {
            let mut newest = base.audit.pop_back().unwrap();
            newest.detail.push('!');
            base.audit.push_back(&newest);
        },
        "the audit chain is broken at record",
    );
    check(|base| drop(base.audit.pop_back()), "the audit's length");
    check(|base| drop(base.audit.pop_front()), "audit records are kept instead of");
}

#[test]
fn indexes_are_compared_with_the_facts() {
    let mut state = Script::with_web(&["db"]).state;
    state.indexes.secret_names = crate::store::names::Names::default();
    assert_eq!(state.invariant_violations(), ["the indexes differ from the facts"]);
}

fn member<'a>(base: &'a mut BaseState, id: &str) -> &'a mut Node {
    base.nodes.get_mut(&NodeId::new(id)).unwrap()
}

fn cluster(base: &mut BaseState) -> &mut Cluster {
    base.cluster.as_mut().unwrap()
}

#[test]
fn inconsistent_nodes_are_reported() {
    check(|base| member(base, "n1").desired_role = Role::Manager, "has no Raft id");
    check(|base| member(base, "m1").raft_id = 0, "has no Raft id");
    check(
        |base| {
            let twin = Node { id: NodeId::new("m2"), ..member(base, "m1").clone() };
            base.nodes.insert(twin.id.clone(), twin);
        },
        "two nodes have the Raft id 1",
    );
    check(
        |base| {
            base.retired_raft_ids.insert(1);
        },
        "a Raft id that was used before",
    );
    check(
        |base| {
            for id in ["n1", "n2"] {
                member(base, id).certificate.key_fingerprint = "key".into();
            }
        },
        "has another node's key",
    );
    check(|base| member(base, "m1").desired_role = Role::Worker, "no manager is left");
    check(|base| drop(base.nodes.remove(&NodeId::new("n1"))), "on a missing node");
    check(|base| drop(base.nodes.remove(&NodeId::new("n1"))), "cannot answer");
    check(
        |base| base.file_records.change_all(|file_record| file_record.state = FileRecordState::Unconfirmed),
        "unconfirmed, but its node still exists",
    );
}

#[test]
fn inconsistent_tokens_roots_and_removed_ids_are_reported() {
    let add_tombstone = |base: &mut BaseState, filed: &str, id: &str, raft_id: u64| {
        let tombstone = Tombstone { id: id.into(), name: String::new(), raft_id, removed_at_ms: 0 };
        base.removed.insert(filed.into(), tombstone);
    };
    check(|base| add_tombstone(base, "n1", "n1", 0), "node ember was removed but still exists");
    check(|base| add_tombstone(base, "a", "b", 0), "the removed a is stored under another id");
    check(|base| add_tombstone(base, "a", "a", 9), "could be reused");
    check(|base| cluster(base).manager_token.digest = [1; 32], "for managers and workers are the same");
    check(
        |base| {
            let token = &mut cluster(base).worker_token;
            token.uses = 3;
            token.max_uses = 2;
        },
        "more often than allowed",
    );
    check(
        |base| {
            let root = RetiringRoot {
                certificate: String::new(),
                fingerprint: "00".into(),
                key_id: String::new(),
                cross_signed: String::new(),
                since_ms: 0,
            };
            cluster(base).retiring.push(root);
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
    let add = |base: &mut BaseState, operator: Operator| {
        base.operators.insert(operator.id.clone(), operator);
    };
    check(
        |base| {
            add(base, operator("o1", "ada"));
            add(base, operator("o2", "ADA"));
        },
        "two operators are called ADA",
    );
    check(|base| add(base, operator("n1", "ada")), "operator ada has a node's id");
    check(
        |base| {
            add_tombstone(base, "o1", "o1", 0);
            add(base, operator("o1", "ada"));
        },
        "operator ada was removed but still exists",
    );
}

/// Breaks an invariant of a cluster that is locked with the unlock key of epoch 3, and has finished order 1 but not
/// order 2.
fn check_keys(break_it: impl FnOnce(&mut BaseState), expected: &str) {
    let mut script = Script::new();
    script.play(lock(2));
    script.play(keep(2));
    script.play(record("m1", 2, 1));
    script.play(lock(3));
    script.play(keep(3));
    let mut base = script.state.base;
    break_it(&mut base);
    let broken = State { indexes: Indexes::build(&base), base, ..State::default() }.invariant_violations();
    assert!(broken.iter().any(|line| line.contains(expected)), "{expected:?} is not in {broken:?}");
}

/// The keys that harbour reported.
fn reported_keys(base: &mut BaseState) -> &mut ManagerKeys {
    base.keys.managers.get_mut(&NodeId::new("m1")).unwrap()
}

#[test]
fn inconsistent_keys_are_reported() {
    check_keys(|base| base.keys.unlock_key = None, "no unlock key is known");
    check_keys(
        |base| base.keys.unlock_key.as_mut().unwrap().encrypted = Vec::new().into(),
        "the unlock key of epoch 3 was never made",
    );
    for epoch in [1, 3] {
        check_keys(
            |base| {
                base.keys.earlier_unlock_keys.insert(epoch, vec![1].into());
            },
            &format!("the unlock key of epoch {epoch} is not an earlier one"),
        );
    }
    check_keys(|base| reported_keys(base).kek_epoch = 3, "no manager needs the unlock key of epoch 2 any more");
    check_keys(|base| reported_keys(base).kek_epoch = 4, "unknown orders or unlock keys");
    check_keys(|base| reported_keys(base).dek_order = 9, "unknown orders or unlock keys");
    check_keys(|base| reported_keys(base).dek_order = 2, "every manager has fulfilled order 2, but it is not finished");
    check_keys(
        |base| {
            let reported_keys = reported_keys(base).clone();
            base.keys.managers.insert(NodeId::new("n1"), reported_keys);
        },
        "keys of n1, which is not a manager",
    );
    check_keys(|base| base.keys.dek_orders.swap(0, 1), "the orders are out of order");
    check_keys(|base| base.keys.last_dek_order = 1, "can be given again");
    check_keys(
        |base| {
            base.keys.dek_orders[1].done.insert(NodeId::new("m1"), 1);
        },
        "order 2 lists other managers",
    );
    check_keys(
        |base| {
            let finished = base.keys.dek_orders[0].clone();
            base.keys.dek_orders.extend(vec![finished; 16]);
        },
        "17 finished and 1 unfinished orders are too many",
    );
}
