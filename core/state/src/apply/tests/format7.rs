//! Tests what format 7 added: the holdings of values that templates insert, and suspect machines.

use wardroom_records::node::NodeMessage;

use crate::command::{Command, Receipt};
use crate::model::file_record::FileRecordState::{self, Erased, Failed, Present};
use crate::model::ids::NodeId;
use crate::model::node::{Certificate, NodeState, Role};
use crate::model::secret::VersionState;
use crate::model::unconfirmed_copy::{SecretValues, SuspectMachine};
use crate::testing::{
    self, Script, admit, create, desire_role, expect, inventory, joiner, receipt, receipts, remove_node, revoke,
    rotate, set_role,
};

fn upgraded(mut script: Script) -> Script {
    script.play(Command::RaiseFormat { format: 7 });
    script
}

/// The receipt for a version of `db` inside the file `url`.
fn inserted(version: u8, state: FileRecordState) -> Receipt {
    Receipt { target: "url/../db".into(), ..receipt("t1", "db", version, state) }
}

fn with_template() -> Script {
    let mut script = upgraded(Script::with_web(&["db", "url"]));
    let files = vec![receipt("t1", "db", 1, Present), receipt("t1", "url", 1, Present), inserted(1, Present)];
    script.play(receipts("n1", files));
    script
}

#[test]
fn a_revoke_waits_for_the_copy_in_a_template() {
    let mut script = with_template();
    assert!(script.play(revoke("db", None)).ends_with("2 erasure receipts owed"));
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)]));
    assert_eq!(script.version("db", 1), VersionState::Revoked);
    expect(
        &script.play(receipts("n1", vec![inserted(1, Erased)])),
        "secret s-db
         holding s-db v1 t1: Erased
         secret.erase db v1 -> ember web.1 [ok] inserted into target url
         secret.destroy db v1 [ok] revoked, and no worker holds it",
    );
}

#[test]
fn the_copy_in_a_template_has_to_be_erased_when_the_value_or_the_template_goes() {
    let is_erasure_pending = |script: &Script| {
        script.state.file_records().iter().any(|(key, it)| key.insertion().is_some() && it.erasure_pending)
    };
    let mut script = with_template();
    assert!(!is_erasure_pending(&script));
    script.play(revoke("url", None));
    assert!(is_erasure_pending(&script));

    let mut script = with_template();
    script.play(rotate("db", 2));
    script.refresh("t1");
    assert!(is_erasure_pending(&script));
    script.play(testing::advance("db", 2, crate::model::rotation::RotationPhase::RollingBack));
    script.refresh("t1");
    assert!(!is_erasure_pending(&script), "the worker may never have seen the other version");
}

#[test]
fn a_worker_cannot_report_copies_of_what_it_was_not_given() {
    let mut earlier_format = Script::with_web(&["db", "url"]);
    expect(&earlier_format.play(receipts("n1", vec![inserted(1, Present)])), "");
    for (granted, node) in [(["db", "url"], "n2"), (["db", "key"], "n1"), (["key", "url"], "n1")] {
        let mut script = upgraded(Script::with_web(&granted));
        expect(&script.play(receipts(node, vec![inserted(1, Present)])), "");
    }
}

#[test]
fn an_inventory_keeps_the_reason_why_a_file_is_missing() {
    let mut script = upgraded(Script::with_web(&["url"]));
    script.play(receipts("n1", vec![receipt("t1", "url", 1, Failed)]));
    expect(&script.play(inventory("n1", Vec::new())), "");
}

fn suspects(script: &Script) -> Vec<String> {
    script.state.suspect_machines().values().map(SuspectMachine::place).collect()
}

/// A cluster with the secret `db`, whose second manager `onyx` is demoted.
fn demoted(before: Option<Command>) -> Script {
    let mut script = upgraded(Script::new());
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
        script.state.lost_machines().any(|(_, machine)| script.state.may_have(machine, &values(version)))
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
    let mut of_format_7 = upgraded(Script::new());
    of_format_7.play(restore());
    let mut of_format_6 = Script::new();
    of_format_6.play(Command::RaiseFormat { format: 6 });
    of_format_6.play(restore());
    for mut script in [of_format_7, upgraded(of_format_6)] {
        assert_eq!(suspects(&script).len(), 3);
        script.play(inventory("n2", Vec::new()));
        script.play(inventory("n1", vec![receipt("t7", "db", 1, Present)]));
        let manager = "the disk of the former manager harbour";
        assert_eq!(suspects(&script), [manager, "tasks on ember from before the cluster was restored"]);
        script.play(receipts("n1", vec![receipt("t7", "db", 1, Erased)]));
        assert_eq!(suspects(&script), [manager]);
    }
}
