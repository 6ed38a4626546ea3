//! Tests when former managers and the workers of a restored cluster are suspect.

use wardroom_records::node::NodeMessage;

use crate::command::Command;
use crate::model::file_record::FileRecordState::{Erased, Present};
use crate::model::ids::NodeId;
use crate::model::node::{Certificate, Node, NodeState, Role};
use crate::model::unconfirmed_copy::{SecretValues, SuspectMachine};
use crate::testing::{
    self, Script, admit, create, desire_role, inventory, joiner, receipt, receipts, remove_node, rotate, set_role,
};

fn suspects(script: &Script) -> Vec<String> {
    script.state.suspect_machines().values().map(SuspectMachine::location).collect()
}

/// A cluster with the secret `db`, whose second manager `onyx` is demoted.
fn demoted(before: Option<Command>) -> Script {
    let mut script = Script::new().upgraded(7);
    script.play(create("db"));
    script.play(admit(&joiner("m2", "onyx", 7), 2));
    if let Some(command) = before {
        script.play(command);
    }
    script.play(desire_role("m2", Role::Worker, 0));
    script.play(set_role("m2", Role::Worker));
    script
}

#[test]
fn a_former_manager_is_suspect_until_it_has_become_a_worker_or_has_left() {
    let node = || NodeId::new("m2");
    let leave =
        || Command::SetNodeState { node: node(), state: NodeState::Down, message: NodeMessage::Left.to_string() };
    let renew = Command::SetCertificate { node: node(), certificate: Certificate::default() };
    for proof in [renew, leave()] {
        let mut script = demoted(None);
        assert_eq!(suspects(&script), ["the disk of the former manager onyx"]);
        script.play(proof);
        assert_eq!(suspects(&script), [""; 0]);
    }
    assert_eq!(suspects(&demoted(Some(leave()))), [""; 0]);
}

#[test]
fn a_removed_manager_may_have_the_values_of_its_time_until_it_is_written_off() {
    let mut script = demoted(None);
    script.play(remove_node("m2", true));
    script.play(rotate("db", 2));
    let values = |version| SecretValues { secret: testing::secret("db"), version };
    let may_have = |script: &Script, version| {
        script.state.lost_machines().any(|(_, machine)| script.state.machine_may_have(machine, &values(version)))
    };
    assert!(may_have(&script, None) && may_have(&script, Some(1)) && !may_have(&script, Some(2)));

    let write_off =
        |values| Command::WriteOffMachines { nodes: vec![NodeId::new("m2")], values, reason: "shredded".into() };
    let record = script.play(write_off(Some(values(Some(1)))));
    assert!(record.ends_with("secret.write-off db v1 [ok] the disk of the former manager onyx: shredded"), "{record}");
    assert!(!may_have(&script, None));
    assert_eq!(suspects(&script).len(), 1, "it may have other secrets");
    script.play(write_off(None));
    assert_eq!(suspects(&script), [""; 0]);
}

#[test]
fn after_a_restore_a_worker_is_suspect_until_it_has_only_known_files() {
    let restore = || Command::ForceNewCluster { node: joiner("m9", "basalt", 4) };
    let mut of_format_7 = Script::new().upgraded(7);
    of_format_7.play(restore());
    let mut of_format_6 = Script::new();
    of_format_6.play(Command::RaiseFormat { format: 6 });
    of_format_6.play(restore());
    for mut script in [of_format_7, of_format_6.upgraded(7)] {
        assert_eq!(suspects(&script).len(), 3);
        script.play(inventory("n2", Vec::new()));
        script.play(inventory("n1", vec![receipt("t7", "db", 1, Present)]));
        let manager = "the disk of the former manager harbour";
        assert_eq!(suspects(&script), [manager, "tasks on ember from before the cluster was restored"]);
        script.play(receipts("n1", vec![receipt("t7", "db", 1, Erased)]));
        assert_eq!(suspects(&script), [manager]);
    }
}

#[test]
fn a_restore_holds_a_manager_that_was_demoted_just_before_the_backup() {
    let (mut script, id) = (Script::new().upgraded(9), NodeId::new("m2"));
    script.play(admit(&Node { runs_tasks: true, ..joiner("m2", "onyx", 7) }, 2));
    script.play(desire_role("m2", Role::Worker, 0));
    script.play(set_role("m2", Role::Worker));
    script.play(Command::ForceNewCluster { node: joiner("m9", "basalt", 4) });
    assert!(script.state.is_manager_of_old_cluster(&id), "if it still has a manager's certificate");
    script.play(inventory("m2", vec![receipt("t7", "db", 2, Present)]));
    assert!(script.state.keeps_newer_values(&id));
}

#[test]
fn a_machine_that_joined_after_the_backup_is_suspect_until_it_leaves() {
    let mut script = Script::new().upgraded(9);
    script.play(create("db"));
    script.play(Command::ForceNewCluster { node: joiner("m9", "basalt", 4) });
    script.play(rotate("db", 2));
    let note = |node| Command::NoteUnknownNode { node: NodeId::new(node), hostname: "flint".into() };
    let before = suspects(&script);
    script.play(note("m9"));
    assert_eq!(suspects(&script), before, "a known node is not recorded");

    script.play(note("w7"));
    let machine = &script.state.suspect_machines()[&NodeId::new("w7")];
    let may_have = |version| {
        script.state.machine_may_have(machine, &SecretValues { secret: testing::secret("db"), version: Some(version) })
    };
    assert!(may_have(1) && !may_have(2));
    script.play(Command::NoteUnknownNodeLeft { node: NodeId::new("w7") });
    assert_eq!(suspects(&script), before);
}

#[test]
fn only_a_restore_leaves_managers_of_an_old_cluster() {
    let is_old = |script: &Script, id| script.state.is_manager_of_old_cluster(&NodeId::new(id));
    let mut script = demoted(None);
    assert!(!is_old(&script, "m2") && !is_old(&script, "n1"));
    script.play(remove_node("m2", true));
    let dropped = script.state.managers().next().unwrap().id.clone();
    script.play(Command::ForceNewCluster { node: joiner("m9", "basalt", 4) });
    assert!(is_old(&script, dropped.as_str()));
    assert!(is_old(&script, "n1"), "a worker of the backup has a manager's certificate only if it was promoted later");
    assert!(!is_old(&script, "m2") && !is_old(&script, "m9"));
}
