//! Tests which parts of a worker's report are accepted.

use crate::command::{Command, Receipt, TaskChange};
use crate::model::file_record::FileRecord;
use crate::model::file_record::FileRecordState::{Erased, Failed, Pending, Present};
use crate::model::ids::TaskId;
use crate::model::secret::VersionState;
use crate::model::task::TaskState::{self, Complete, Orphaned, Rejected, Running, Shutdown, Starting};
use crate::testing::{Script, change, expect, files_wanted, inventory, receipt, receipts, revoke, rotate, status};

#[test]
fn a_receipt_is_recorded_once() {
    let mut script = Script::with_web(&["db"]);
    let present = || receipts("n1", vec![receipt("t1", "db", 1, Present)]);
    expect(
        &script.play(present()),
        "holding s-db v1 t1: Present, proven\nsecret.deliver db v1 -> ember web.1 [ok] target db, proven",
    );
    expect(&script.play(present()), "");
    expect(&script.play(receipts("n1", vec![receipt("t1", "db", 1, Pending)])), "");
}

#[test]
fn a_receipt_with_a_wrong_digest_is_no_proof() {
    let mut script = Script::with_web(&["db"]);
    let wrong = |digest| receipts("n1", vec![Receipt { digest, ..receipt("t1", "db", 1, Present) }]);
    let failed = "holding s-db v1 t1: Failed
        secret.deliver db v1 -> ember web.1 [failed] target db: the bytes read back are not this version's";
    expect(&script.play(wrong(Some([9; 32]))), failed);
    expect(&script.play(wrong(None)), "");
}

#[test]
fn a_worker_can_report_only_its_own_tasks() {
    let mut script = Script::with_web(&["db"]);
    expect(&script.play(receipts("n2", vec![receipt("t1", "db", 1, Present)])), "");
    expect(&script.play(status("n2", "t1", Running)), "");
    expect(&script.play(status("n1", "t1", Orphaned)), "");
    expect(&script.play(receipts("n1", vec![receipt("t1", "other", 1, Present)])), "");
    expect(&script.play(receipts("n9", Vec::new())), "NotFound: node n9 not found");
    expect(&script.play(inventory("n2", Vec::new())), "");
}

#[test]
fn a_tasks_state_only_moves_forward() {
    let mut script = Script::with_web(&["db"]);
    expect(&script.play(status("n1", "t1", Running)), "task t1");
    expect(&script.play(status("n1", "t1", Running)), "");
    expect(&script.play(status("n1", "t1", Starting)), "");
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
    expect(&script.play(status("n1", "t1", Complete)), "task t1\nholding s-db v1 t1: Present, proven, owed");
    expect(&script.play(status("n1", "t1", Running)), "");
}

#[test]
fn a_file_that_never_arrived_counts_as_erased() {
    let mut script = Script::with_web(&["db"]);
    script.play(rotate("db", 2));
    expect(&script.refresh("t1"), "task t1\nholding s-db v1 t1: Pending, owed\nholding s-db v2 t1: Pending");
    expect(
        &script.play(receipts("n1", vec![receipt("t1", "db", 2, Present)])),
        "holding s-db v1 t1: Erased
         holding s-db v2 t1: Present, proven
         secret.deliver db v2 -> ember web.1 [ok] target db, proven
         secret.erase db v1 -> ember web.1 [ok] target db, replaced before it arrived",
    );
    let mut script = Script::with_web(&["db"]);
    expect(
        &script.play(status("n1", "t1", Complete)),
        "task t1
         holding s-db v1 t1: Erased
         secret.erase db v1 -> ember web.1 [ok] the task ended without it",
    );
}

#[test]
fn a_late_receipt_says_nothing_about_files_that_were_assigned_afterwards() {
    // The task is given the versions in this order, and the receipt for one of them arrives only then.
    let erased_by_receipt = |assigned: &[u8], late: u8| {
        let mut script = Script::with_web(&["db"]);
        script.play(Command::RaiseFormat { format: 8 });
        let files_of = |script: &Script| script.state.tasks()[&TaskId::new("t1")].files.clone();
        let mut versions = vec![files_of(&script)];
        for number in 2..=3 {
            script.play(rotate("db", number));
            versions.push(files_wanted(&script.state, script.state.find_service("web").expect("it was created")));
        }
        for number in assigned {
            let files = versions[usize::from(*number) - 1].clone();
            let played = script.play(change(TaskChange::Files { task: TaskId::new("t1"), files }));
            assert!(played.contains(&format!("holding s-db v{number} t1: Pending")), "{played}");
        }
        let played = script.play(receipts("n1", vec![receipt("t1", "db", late, Present)]));
        (1..=3).filter(|number| played.contains(&format!("holding s-db v{number} t1: Erased"))).collect::<Vec<u8>>()
    };
    assert_eq!(erased_by_receipt(&[2, 3], 3), [1, 2]);
    assert_eq!(erased_by_receipt(&[2, 3], 1), []);
    assert_eq!(erased_by_receipt(&[2, 1], 1), []);
    assert_eq!(erased_by_receipt(&[2, 1, 3], 2), []);
}

/// A report that the task has ended, with files that could not be written or erased.
fn ends(state: TaskState, inventory: bool) -> Command {
    let Command::Report { node, tasks, .. } = status("n1", "t1", state) else { unreachable!("a status is a report") };
    let receipts = vec![Receipt { message: "busy".into(), ..receipt("t1", "db", 1, Failed) }];
    Command::Report { node, tasks, receipts, inventory }
}

#[test]
fn a_file_that_could_not_be_erased_still_needs_a_receipt() {
    for inventory in [false, true] {
        let mut script = Script::with_web(&["db"]);
        script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
        expect(
            &script.play(ends(Shutdown, inventory)),
            "task t1
             holding s-db v1 t1: Failed, owed
             secret.deliver db v1 -> ember web.1 [failed] target db: busy",
        );
        expect(&script.play(ends(Shutdown, inventory)), "");
    }
}

#[test]
fn a_file_that_was_never_written_needs_no_receipt_when_its_task_ends() {
    for state in [Rejected, Shutdown] {
        let mut script = Script::with_web(&["db"]);
        let played = script.play(ends(state, false));
        assert!(played.contains("holding s-db v1 t1: Erased"), "{played}");
    }
}

#[test]
fn files_missing_in_an_inventory_count_as_erased() {
    let mut script = Script::with_web(&["api", "db"]);
    expect(&script.play(inventory("n1", Vec::new())), "");
    script.play(receipts("n1", vec![receipt("t1", "api", 1, Present), receipt("t1", "db", 1, Present)]));
    expect(
        &script.play(inventory("n1", vec![receipt("t1", "api", 1, Present)])),
        "holding s-db v1 t1: Pending
         secret.erase db v1 -> ember web.1 [ok] target db, not in the worker's inventory",
    );
    script.play(change(TaskChange::Files { task: TaskId::new("t1"), files: Vec::new() }));
    expect(
        &script.play(inventory("n1", Vec::new())),
        "holding s-api v1 t1: Erased
         holding s-db v1 t1: Erased
         secret.erase api v1 -> ember web.1 [ok] target api, not in the worker's inventory
         secret.erase db v1 -> ember web.1 [ok] target db, not in the worker's inventory",
    );
    expect(&script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)])), "");
    let failed = vec![Receipt { message: "busy".into(), ..receipt("t1", "db", 1, Failed) }];
    expect(
        &script.play(receipts("n1", failed)),
        "holding s-db v1 t1: Failed, owed\nsecret.deliver db v1 -> ember web.1 [failed] target db: busy",
    );
}

#[test]
fn an_inventory_does_not_prove_the_erasure_of_a_file_that_was_sent_after_it() {
    let mut script = Script::with_web(&["db"]);
    script.play(Command::RaiseFormat { format: 5 });
    script.play(revoke("db", None));
    expect(&script.play(inventory("n1", Vec::new())), "");
    assert_eq!(script.version("db", 1), VersionState::Revoked);
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)]));
    assert_eq!(script.version("db", 1), VersionState::Destroyed);
}

#[test]
fn a_file_erased_by_its_lease_is_pending_again() {
    let mut script = Script::with_web(&["db"]);
    let present = || receipts("n1", vec![receipt("t1", "db", 1, Present)]);
    script.play(status("n1", "t1", Running));
    script.play(present());
    let lapsed = Receipt { message: "lease ran out".into(), ..receipt("t1", "db", 1, Erased) };
    expect(
        &script.play(receipts("n1", vec![lapsed.clone()])),
        "holding s-db v1 t1: Pending
         secret.erase db v1 -> ember web.1 [ok] target db: lease ran out",
    );
    expect(&script.play(receipts("n1", vec![lapsed])), "");
    expect(&script.play(inventory("n1", Vec::new())), "");
    expect(
        &script.play(present()),
        "holding s-db v1 t1: Present, proven\nsecret.deliver db v1 -> ember web.1 [ok] target db, proven",
    );
}

#[test]
fn a_revoke_waits_for_a_file_that_was_erased_by_its_lease() {
    let mut script = Script::with_web(&["db"]);
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)]));
    // The file is being delivered to the worker again when it is revoked.
    script.play(change(TaskChange::Files { task: TaskId::new("t1"), files: Vec::new() }));
    expect(
        &script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)])),
        "holding s-db v1 t1: Erased\nsecret.erase db v1 -> ember web.1 [ok] target db",
    );
}

#[test]
fn a_file_that_could_not_be_erased_outlives_its_task() {
    let mut script = Script::with_web(&["db"]).upgraded(5);
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
    script.play(change(TaskChange::Files { task: TaskId::new("t1"), files: Vec::new() }));
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Failed)]));
    script.play(status("n1", "t1", Shutdown));
    let is_live = |script: &Script| script.state.file_records().values().any(FileRecord::is_live);
    assert!(is_live(&script), "the worker still has the file");
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)]));
    assert!(!is_live(&script));
}
