//! Tests for how long a files service counts as lacking its revoked secrets.

use crate::command::Command;
use crate::model::file_record::FileRecordState;
use crate::model::task::TaskState;
use crate::testing::{Script, create, receipt, receipts, revoke, service_id, spec, status, update};

fn count_after(script: &mut Script, command: Command) -> usize {
    script.play(command);
    script.state.revoked_grants(&service_id("web")).filter(|(_, grant)| grant.is_needed).count()
}

fn health(text: &str) -> Command {
    let mut command = status("n1", "t1", TaskState::Running);
    if let Command::Report { tasks, .. } = &mut command {
        text.clone_into(&mut tasks[0].health);
    }
    command
}

#[test]
fn only_a_grant_of_the_same_file_replaces_a_revoked_one() {
    let mut script = Script::with_web(&["a", "b", "c", "d"]);
    assert_eq!(count_after(&mut script, revoke("a", None)), 0, "an earlier format has no count");
    let mut script = script.upgraded(9);
    script.play(revoke("b", None));
    assert_eq!(count_after(&mut script, revoke("c", None)), 2);
    script.play(create("e"));
    let mut new = spec("web", &["e"]);
    assert_eq!(count_after(&mut script, update("web", new.clone())), 2);
    new.grants[0].target.clone_from(&spec("web", &["b"]).grants[0].target);
    let lost_by_rollback = |script: &Script| {
        script.state.revoked_target_of_rollback(&script.state.services()[&service_id("web")]).map(str::to_owned)
    };
    assert_eq!(lost_by_rollback(&script), None);
    assert_eq!(count_after(&mut script, update("web", new.clone())), 1);
    assert_eq!(lost_by_rollback(&script).as_ref(), Some(&new.grants[0].target));
}

#[test]
fn a_program_that_is_started_without_the_file_ends_the_count() {
    let mut script = Script::with_web(&["a"]).upgraded(9);
    script.play(revoke("a", None));
    assert_eq!(count_after(&mut script, health("healthy")), 1, "its worker has not heard of the revocation");
    script.play(health("stopped"));
    assert_eq!(count_after(&mut script, receipts("n1", vec![receipt("t1", "a", 1, FileRecordState::Erased)])), 1);
    assert_eq!(count_after(&mut script, health("healthy")), 0);
}

#[test]
fn a_rollback_returns_to_the_files_that_its_spec_has_lost() {
    let roll_back = || Command::RollbackService { id: service_id("web"), expected: None };
    let mut script = Script::with_web(&["a", "b"]).upgraded(9);
    script.play(update("web", spec("web", &["b"])));
    assert_eq!(count_after(&mut script, revoke("a", None)), 0);
    assert_eq!(count_after(&mut script, roll_back()), 1);
    assert_eq!(count_after(&mut script, roll_back()), 0);
}
