//! Tests that updates have Docker's states, and that run specs are kept while tasks use them.

use crate::command::{Command, TaskChange};
use crate::model::ids::TaskId;
use crate::model::service::{Grant, Mode, Service, UpdateState};
use crate::model::task::TaskState;
use crate::testing::{
    Script, advance_update, change, create, expect, grant, revoke, roll_back, rotate, running, service, service_id,
    spec, status, update, update_all,
};

fn web(script: &Script) -> &Service {
    &script.state.services()[&service_id("web")]
}

fn state(script: &Script) -> Option<UpdateState> {
    web(script).update_status.as_ref().map(|status| status.state)
}

fn generation(script: &Script, task: &str) -> u64 {
    script.state.tasks()[&TaskId::new(task)].generation
}

fn ended_and_reaped(script: &mut Script, task: &str) {
    let id = TaskId::new(task);
    script.play(change(TaskChange::Desire { task: id.clone(), desired: TaskState::Shutdown }));
    script.play(status("n1", task, TaskState::Shutdown));
    script.play(change(TaskChange::Reap { task: id }));
}

#[test]
fn a_run_spec_is_kept_until_the_last_task_of_its_generation_is_removed() {
    let mut script = Script::with_web(&[]);
    expect(
        &script.play(update("web", running("web", &[], 1))),
        "service svc-web\nservice.update web [ok] replaced by force",
    );
    assert_eq!((web(&script).generation, generation(&script, "t1")), (2, 1));
    assert_eq!(web(&script).run_spec_of(1).map(|run| run.force), Some(0));
    script.start("t2", "web", "n1");
    // No task runs the third generation, so its run spec is not kept.
    script.play(update("web", running("web", &[], 2)));
    script.play(update("web", running("web", &[], 3)));
    assert_eq!(web(&script).earlier_run_specs.keys().copied().collect::<Vec<_>>(), [1, 2]);
    let token = web(&script).version_index;
    ended_and_reaped(&mut script, "t1");
    assert_eq!(web(&script).earlier_run_specs.keys().copied().collect::<Vec<_>>(), [2]);
    assert_eq!(web(&script).version_index, token, "callers need not read the service again");
    ended_and_reaped(&mut script, "t2");
    assert!(web(&script).earlier_run_specs.is_empty());
}

#[test]
fn a_rollback_makes_tasks_that_were_not_replaced_current_again() {
    let mut script = Script::with_web(&[]);
    expect(&script.play(roll_back("web")), "Precondition: service web does not have a previous spec");
    script.play(update("web", running("web", &[], 1)));
    script.start("t2", "web", "n1");
    expect(&script.play(roll_back("web")), "service svc-web\ntask t1\nservice.rollback web [ok] replaced by force");
    assert_eq!((generation(&script, "t1"), generation(&script, "t2")), (3, 2));
    assert_eq!(web(&script).generation, 3);
    let status = web(&script).update_status.clone().unwrap();
    assert_eq!((status.state, status.message.as_str()), (UpdateState::RollbackStarted, "manually requested rollback"));
    // As in Docker, a second rollback restores the original spec.
    script.play(roll_back("web"));
    assert_eq!((generation(&script, "t1"), generation(&script, "t2")), (3, 4));
    assert_eq!(web(&script).spec.run.force, 1);
}

#[test]
fn only_changes_to_tasks_have_an_update_state() {
    let mut script = Script::with_web(&["db"]);
    let scaled = crate::model::service::ServiceSpec { mode: Mode::Replicated(3), ..spec("web", &["db"]) };
    script.play(update("web", scaled));
    assert_eq!(state(&script), None);
    script.play(update("web", spec("web", &[])));
    assert_eq!(state(&script), Some(UpdateState::Updating));
    script.play(advance_update("web", UpdateState::Completed, "update completed"));
    let over = web(&script).update_status.clone().unwrap();
    assert!(over.completed_at_ms >= over.started_at_ms && over.completed_at_ms != 0);
    let mut labelled = spec("web", &[]);
    labelled.labels.insert("a".into(), "b".into());
    script.play(update("web", labelled));
    assert_eq!(state(&script), Some(UpdateState::Completed));
}

#[test]
fn several_services_are_updated_together_or_not_at_all() {
    let mut script = Script::with_web(&["db"]);
    script.play(service("api", &["db"]));
    expect(
        &script.play(update_all(vec![spec("web", &[]), spec("api", &["gone"])])),
        "Invalid: secret not found: s-gone",
    );
    expect(
        &script.play(update_all(vec![spec("web", &[]), spec("web", &[])])),
        "Invalid: service web is listed twice in one change; list it only once",
    );
    expect(
        &script.play(update_all(vec![spec("web", &[]), spec("api", &[])])),
        "service svc-api
         service svc-web
         service.update web [ok] -db (swap)
         service.update api [ok] -db (swap)",
    );
}

#[test]
fn a_failed_update_is_rolled_back_once_and_states_change_in_order() {
    let mut script = Script::with_web(&[]);
    let late = "Conflict: the update of service web cannot change to that state now; plan again";
    expect(&script.play(advance_update("web", UpdateState::Completed, "")), late);
    script.play(update("web", running("web", &[], 1)));
    expect(&script.play(advance_update("web", UpdateState::RollbackCompleted, "")), late);
    expect(&script.play(advance_update("web", UpdateState::Updating, "update in progress")), "");
    let why = "update rolled back due to failure or early termination of task t2";
    expect(
        &script.play(advance_update("web", UpdateState::RollbackStarted, why)),
        &format!("service svc-web\ntask t1\nservice.rollback web [failed] {why}"),
    );
    assert_eq!((web(&script).spec.run.force, &web(&script).previous), (0, &None));
    script.play(advance_update("web", UpdateState::RollbackCompleted, "rollback completed"));
    expect(&script.play(advance_update("web", UpdateState::RollbackPaused, "")), late);
}

#[test]
fn a_paused_update_is_resumed_by_any_update_even_without_a_change() {
    let mut script = Script::with_web(&[]);
    let next = || running("web", &[], 1);
    script.play(update("web", next()));
    script.play(advance_update("web", UpdateState::Paused, "update paused due to failure"));
    expect(&script.play(update("web", next())), "service svc-web\nservice.update web [ok] resumed");
    assert_eq!(state(&script), Some(UpdateState::Updating));
    assert_eq!(web(&script).previous.as_ref().map(|spec| spec.run.force), Some(0));
    expect(&script.play(update("web", next())), "");
}

#[test]
fn a_rollback_to_a_pinned_version_without_a_value_is_refused() {
    let mut script = Script::with_web(&[]);
    script.play(create("db"));
    let pinned = Grant { pinned: Some(1), ..grant("db") };
    let mut with = spec("web", &[]);
    with.grants = vec![pinned];
    script.play(update("web", with));
    script.play(update("web", running("web", &[], 1)));
    script.play(rotate("db", 2));
    script.play(revoke("db", Some(1)));
    let gone = "Precondition: service web cannot be rolled back: its previous spec uses version 1 of secret 'db', \
        which has no value any more; update the service instead";
    expect(&script.play(roll_back("web")), gone);
    expect(&script.play(advance_update("web", UpdateState::RollbackStarted, "")), gone);
    let stale = Command::RollbackService { id: service_id("web"), expected: Some(1) };
    expect(&script.play(stale), "Conflict: update out of sequence");
}
