//! Tests how a cluster is created.

use crate::command::{Actor, Command, Proposal};
use crate::model::cluster::Cluster;
use crate::model::node::{Node, Role};
use crate::refusal::Refusal;
use crate::store::State;
use crate::testing::{Script, cluster, create, expect, joiner, node};

fn apply(state: &mut State, command: Command) -> Result<usize, Refusal> {
    let actor = Actor { name: "system".into(), from: "local".into() };
    state.apply(1, &Proposal { at_ms: 1, actor, command }).map(|events| events.len())
}

#[test]
fn bootstrap_must_be_the_first_command_and_cannot_be_repeated() {
    assert_eq!(apply(&mut State::default(), create("db")), Err(Refusal::NotBootstrapped));
    let mut script = Script::new();
    let records: Vec<String> = script.state.audit().map(|record| record.detail).collect();
    assert_eq!(records, ["1 manager, 2 workers"]);
    let locked =
        Command::Bootstrap { cluster: Cluster { autolock: true, ..cluster() }, nodes: vec![node("m1", "harbour", 1)] };
    assert_eq!(
        apply(&mut State::default(), locked),
        Err(Refusal::UnlockKeyMissing),
        "the unlock key is created afterwards"
    );
    let again = Command::Bootstrap { cluster: cluster(), nodes: Vec::new() };
    expect(&script.play(again), "Precondition: this cluster is already initialized");
}

#[test]
fn the_first_nodes_must_have_different_ids_and_keys() {
    let check = |nodes: Vec<Node>, wanted: &str| {
        let refusal = apply(&mut State::default(), Command::Bootstrap { cluster: cluster(), nodes });
        let Err(Refusal::MemberInvalid { problem, .. }) = refusal else { panic!("{refusal:?}") };
        assert_eq!(problem, wanted);
    };
    check(vec![node("a", "a", 1), node("a", "b", 2)], "another node has its id");
    check(vec![node("a", "a", 1), node("b", "b", 1)], "another manager has its Raft id");
    let manager = Node { raft_id: 0, ..node("a", "a", 1) };
    check(vec![manager], "a manager needs a Raft id");
    let worker = Node { raft_id: 3, ..node("a", "a", 0) };
    check(vec![worker], "a worker has no Raft id");
    let torn = Node { desired_role: Role::Worker, ..node("a", "a", 1) };
    check(vec![torn], "its current and desired roles differ");
    let twin = Node { certificate: joiner("a", "a", 0).certificate, ..node("b", "b", 0) };
    check(vec![joiner("a", "a", 0), twin], "another node has its key");
}
