//! Tests that roles change step by step, and that the last manager cannot be demoted.

use crate::command::Command;
use crate::model::ids::NodeId;
use crate::model::node::{Certificate, Role};
use crate::testing::{Script, admit, desire_role, expect, joiner, remove_node, set_role};

#[test]
fn a_worker_can_be_promoted_and_demoted_again() {
    let mut script = Script::new();
    expect(&script.play(desire_role("n1", Role::Manager, 7)), "node n1\nnode.promote ember [ok] worker -> manager");
    let ember = NodeId::new("n1");
    let node = &script.state.nodes()[&ember];
    assert_eq!((node.role, node.desired_role, node.raft_id), (Role::Worker, Role::Manager, 7));
    expect(&script.play(desire_role("n1", Role::Manager, 8)), "");
    let certificate =
        Certificate { fingerprint: "new".into(), key_fingerprint: "key-n1".into(), ..Certificate::default() };
    let observe =
        || Command::SetRole { node: ember.clone(), role: Role::Manager, certificate: Some(certificate.clone()) };
    expect(
        &script.play(observe()),
        "node n1\nnode.role ember [ok] worker -> manager\nnode.certificate ember [ok] sha256 new",
    );
    expect(&script.play(observe()), "");
    script.play(Command::SetNodeAddress { node: ember.clone(), address: "ember:2377".into() });
    expect(&script.play(desire_role("n1", Role::Worker, 0)), "node n1\nnode.demote ember [ok] manager -> worker");
    assert_eq!(script.state.nodes()[&ember].raft_id, 7);
    expect(
        &script.play(desire_role("n1", Role::Manager, 8)),
        "Precondition: node ember is still being demoted; promote it once it is a worker",
    );
    expect(&script.play(set_role("n1", Role::Worker)), "node n1\nnode.role ember [ok] manager -> worker");
    let node = &script.state.nodes()[&ember];
    assert_eq!((node.raft_id, node.address.as_str()), (0, ""));
    assert!(script.state.raft_id_used(7) && !script.state.is_subject_removed("n1"));
    expect(
        &script.play(desire_role("n1", Role::Manager, 7)),
        "AlreadyExists: Raft id 7 has been used by another manager; propose again with a new one",
    );
    expect(
        &script.play(desire_role("n1", Role::Manager, 0)),
        "Invalid: a manager needs a Raft id; propose again with one",
    );
}

#[test]
fn the_last_manager_cannot_be_demoted() {
    let mut script = Script::new();
    let last =
        "Precondition: attempting to demote the last manager of the swarm; first join or promote another manager";
    expect(&script.play(desire_role("m1", Role::Worker, 0)), last);
    // A node that is still being promoted does not count as a manager.
    script.play(desire_role("n1", Role::Manager, 7));
    expect(&script.play(desire_role("m1", Role::Worker, 0)), last);
    script.play(set_role("n1", Role::Manager));
    script.play(desire_role("m1", Role::Worker, 0));
    // A node that is being demoted does not count either.
    expect(&script.play(desire_role("n1", Role::Worker, 0)), last);
}

#[test]
fn a_promotion_can_be_cancelled() {
    let mut script = Script::new();
    script.play(desire_role("n1", Role::Manager, 7));
    expect(
        &script.play(desire_role("n1", Role::Worker, 0)),
        "node n1\nnode.demote ember [ok] its promotion is called off",
    );
    // Raft may already count the node as a voter, so it stays a member until Raft has removed it.
    let ember = |script: &Script| script.state.nodes()[&NodeId::new("n1")].clone();
    assert_eq!((ember(&script).raft_id, ember(&script).is_in_raft()), (7, true));
    expect(
        &script.play(desire_role("n1", Role::Manager, 8)),
        "Precondition: node ember is still being demoted; promote it once it is a worker",
    );
    expect(&script.play(set_role("n1", Role::Manager)), "Conflict: node ember should be a worker; plan again");
    expect(
        &script.play(set_role("n1", Role::Worker)),
        "node n1\nnode.role ember [ok] a worker still; it takes no part in the consensus",
    );
    assert_eq!((ember(&script).raft_id, ember(&script).is_in_raft()), (0, false));
    assert!(script.state.raft_id_used(7));
    expect(&script.play(set_role("n1", Role::Worker)), "");
    script.play(desire_role("n1", Role::Manager, 8));
    expect(&script.play(desire_role("n9", Role::Manager, 9)), "NotFound: node n9 not found");
}

#[test]
fn a_change_of_role_needs_a_certificate_with_an_unused_key() {
    let mut script = Script::new();
    script.play(admit(&joiner("n3", "opal", 0), 1));
    script.play(desire_role("n1", Role::Manager, 7));
    let stolen = Command::SetRole {
        node: NodeId::new("n1"),
        role: Role::Manager,
        certificate: Some(joiner("n3", "opal", 0).certificate),
    };
    expect(&script.play(stolen), "AlreadyExists: node opal already has this key; propose again with its id, n3");
    expect(
        &script.play(remove_node("n1", true)),
        "Precondition: node ember is a cluster manager and is a member of the raft cluster. It must be demoted to \
         worker before removal",
    );
}
