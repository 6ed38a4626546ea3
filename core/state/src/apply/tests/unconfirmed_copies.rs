//! Tests the records of copies whose erasure no worker will confirm.

use crate::command::{Command, TaskChange};
use crate::model::file_record::FileRecordKey;
use crate::model::file_record::FileRecordState::{Erased, Present};
use crate::model::ids::TaskId;
use crate::model::service::ServiceSpec;
use crate::model::task::TaskState;
use crate::model::unconfirmed_copy::{Closure, RENDERED_FILES_LABEL};
use crate::testing::{self, Script, change, create, expect, receipt, receipts, remove_node, revoke, rotate, spec};

fn copy_locations(script: &Script) -> Vec<String> {
    let copies = script.state.unconfirmed_copies();
    copies.map(|(key, copy)| format!("{} v{}: {}", copy.secret_name, key.version, copy.location())).collect()
}

fn close_all(script: &mut Script, closure: Closure) -> String {
    let copies: Vec<FileRecordKey> = script.state.unconfirmed_copies().map(|(key, _)| key.clone()).collect();
    script.play(Command::CloseCopies { copies, closure })
}

fn remove_db() -> Command {
    Command::RemoveSecret { secret: testing::secret("db") }
}

/// A service `render` whose program writes `db` into `/dev/shm/a`.
fn rendering() -> Script {
    let mut script = Script::new().upgraded(6);
    script.play(create("db"));
    let labels = [(RENDERED_FILES_LABEL.to_owned(), "/dev/shm/a".to_owned())].into();
    let spec = ServiceSpec { labels, one_off: true, ..spec("render", &["db"]) };
    script.play(Command::CreateService { id: testing::service_id("render"), spec });
    script.start("t1", "render", "n1");
    script
}

#[test]
fn the_copy_on_a_removed_node_outlives_its_task_and_its_secret_until_it_is_written_off() {
    let mut script = Script::with_web(&["db"]).upgraded(6);
    script.play(remove_node("n1", true));
    script.play(change(TaskChange::Reap { task: TaskId::new("t1") }));
    assert!(!script.play(revoke("db", None)).contains("no worker holds it"));
    script.play(remove_db());
    assert_eq!(copy_locations(&script), ["db v1: web.1 on the removed node ember"]);
    expect(&close_all(&mut script, Closure::Erased), "");
    expect(
        &close_all(&mut script, Closure::WrittenOff { reason: "the disk is shredded".into() }),
        "-holding s-db v1 t1
         secret.write-off db v1 [ok] web.1 on the removed node ember: the disk is shredded",
    );
    assert!(script.state.file_records().is_empty());
}

#[test]
fn a_copy_has_the_name_of_a_secret_that_was_removed_before_its_node() {
    let mut script = Script::with_web(&["db"]).upgraded(6);
    script.play(revoke("db", None));
    script.play(remove_db());
    script.play(remove_node("n1", true));
    assert_eq!(copy_locations(&script), ["db v1: web.1 on the removed node ember"]);
}

#[test]
fn a_file_that_is_reported_after_its_secret_was_removed_needs_an_erasure_receipt() {
    let mut script = Script::with_web(&["db"]).upgraded(6);
    script.play(revoke("db", None));
    script.play(remove_db());
    expect(&script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)])), "holding s-db v1 t1: Present, owed");
    script.play(testing::status("n1", "t1", TaskState::Shutdown));
    assert_eq!(script.state.file_records().len(), 1);
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)]));
    assert!(script.state.file_records().is_empty());
}

#[test]
fn an_upgrade_keeps_the_known_copies_and_the_settings_of_format_5() {
    let mut script = Script::with_web(&["db"]);
    script.play(Command::RaiseFormat { format: 5 });
    script.play(Command::AllowRunners { allowed: false });
    script.play(remove_node("n1", true));
    assert!(copy_locations(&script).is_empty());
    let script = script.upgraded(6);
    assert_eq!(copy_locations(&script), ["db v1: web.1 on the removed node ember"]);
    assert!(script.state.refuses_runners());
}

#[test]
fn a_rendered_copy_counts_as_erased_only_after_its_task_has_lost_the_version() {
    let mut script = rendering();
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
    script.play(rotate("db", 2));
    script.refresh("t1");
    expect(&close_all(&mut script, Closure::Erased), "");
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased), receipt("t1", "db", 2, Present)]));
    assert_eq!(copy_locations(&script), ["db v1: /dev/shm/a on ember", "db v2: /dev/shm/a on ember"]);
    close_all(&mut script, Closure::Erased);
    assert_eq!(copy_locations(&script), ["db v2: /dev/shm/a on ember"]);
}

#[test]
fn copies_past_the_limit_are_counted() {
    let mut script = rendering();
    for task in ["t2", "t3", "t4", "t5"] {
        script.start(task, "render", "n1");
    }
    assert_eq!(copy_locations(&script).len(), 4);
    assert_eq!(copy_locations(&script)[0], "db v1: 2 more places");
}

#[test]
fn the_oldest_destroyed_versions_are_dropped_unless_a_copy_is_open() {
    let mut script = Script::with_web(&["db"]).upgraded(6);
    script.play(remove_node("n1", true));
    let mut rotate_until = |from: u8, to: u8| {
        for number in from..=to {
            script.play(rotate("db", number));
        }
        script.state.find_secret("db").unwrap().versions.keys().copied().collect::<Vec<u32>>()
    };
    let earlier = rotate_until(2, 50);
    let later = rotate_until(51, 60);
    assert_eq!(earlier.len(), later.len());
    assert!(later[0] == 1 && later[1] > 2 && later.ends_with(&[60]), "{later:?}");
}
