//! Tests what format 6 added: open copies, the limit of destroyed versions, and two things that Docker accepts.

use crate::command::{Command, TaskChange};
use crate::model::file_record::FileRecordKey;
use crate::model::file_record::FileRecordState::{Erased, Present};
use crate::model::ids::TaskId;
use crate::model::service::{Executor, Mount, MountKind, RunSpec, ServiceSpec};
use crate::model::task::TaskState;
use crate::model::unconfirmed_copy::{Closure, RENDERED_FILES_LABEL};
use crate::testing::{self, Script, change, create, expect, receipt, receipts, remove_node, revoke, rotate, spec};

fn upgraded(mut script: Script) -> Script {
    script.play(Command::RaiseFormat { format: 6 });
    script
}

fn places(script: &Script) -> Vec<String> {
    let copies = script.state.unconfirmed_copies();
    copies.map(|(key, copy)| format!("{} v{}: {}", copy.secret_name, key.version, copy.place())).collect()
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
    let mut script = upgraded(Script::new());
    script.play(create("db"));
    let labels = [(RENDERED_FILES_LABEL.to_owned(), "/dev/shm/a".to_owned())].into();
    let spec = ServiceSpec { labels, one_off: true, ..spec("render", &["db"]) };
    script.play(Command::CreateService { id: testing::service_id("render"), spec });
    script.start("t1", "render", "n1");
    script
}

#[test]
fn the_copy_on_a_removed_node_outlives_its_task_and_its_secret_until_it_is_written_off() {
    let mut script = upgraded(Script::with_web(&["db"]));
    script.play(remove_node("n1", true));
    script.play(change(TaskChange::Reap { task: TaskId::new("t1") }));
    assert!(!script.play(revoke("db", None)).contains("no worker holds it"));
    script.play(remove_db());
    assert_eq!(places(&script), ["db v1: web.1 on the removed node ember"]);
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
    let mut script = upgraded(Script::with_web(&["db"]));
    script.play(revoke("db", None));
    script.play(remove_db());
    script.play(remove_node("n1", true));
    assert_eq!(places(&script), ["db v1: web.1 on the removed node ember"]);
}

#[test]
fn a_file_that_is_reported_after_its_secret_was_removed_needs_an_erasure_receipt() {
    let mut script = upgraded(Script::with_web(&["db"]));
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
    assert!(places(&script).is_empty());
    let script = upgraded(script);
    assert_eq!(places(&script), ["db v1: web.1 on the removed node ember"]);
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
    assert_eq!(places(&script), ["db v1: /dev/shm/a on ember", "db v2: /dev/shm/a on ember"]);
    close_all(&mut script, Closure::Erased);
    assert_eq!(places(&script), ["db v2: /dev/shm/a on ember"]);
}

#[test]
fn copies_past_the_limit_are_counted() {
    let mut script = rendering();
    for task in ["t2", "t3", "t4", "t5"] {
        script.start(task, "render", "n1");
    }
    assert_eq!(places(&script).len(), 4);
    assert_eq!(places(&script)[0], "db v1: 2 more places");
}

#[test]
fn the_oldest_destroyed_versions_are_dropped_unless_a_copy_is_open() {
    let mut script = upgraded(Script::with_web(&["db"]));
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

#[test]
fn a_version_skips_the_names_of_other_secrets() {
    let mut script = upgraded(Script::new());
    for name in ["db", "db_v2", "DB_v3"] {
        script.play(create(name));
    }
    assert!(script.play(rotate("db", 2)).ends_with("v1 -> v4 (db_v4), 12 bytes"));
    assert_eq!(script.state.find_secret("db_v2").map(|secret| secret.name.as_str()), Ok("db_v2"));
}

#[test]
fn only_a_service_without_secrets_may_mount_something_in_their_place() {
    for (format, secrets, target, is_accepted) in [
        (6, &[][..], "/run/secrets", true),
        (5, &[], "/run/secrets", false),
        (6, &["db"], "/run//secrets", false),
        (6, &["db"], "/run/secrets/db", false),
        (6, &["db"], "/run/secrets2", true),
    ] {
        let mut script = Script::new();
        script.play(Command::RaiseFormat { format });
        script.play(create("db"));
        let mount = Mount { kind: MountKind::Tmpfs, source: String::new(), target: target.into(), read_only: false };
        let run =
            RunSpec { executor: Executor::Container, image: "a:1".into(), mounts: vec![mount], ..RunSpec::default() };
        let spec = ServiceSpec { run, ..spec("web", secrets) };
        let reported = script.play(Command::CreateService { id: testing::service_id("web"), spec });
        assert_eq!(reported.contains("service.create"), is_accepted, "{reported}");
        assert_eq!(reported.contains("would hide the secrets"), !is_accepted, "{reported}");
    }
}
