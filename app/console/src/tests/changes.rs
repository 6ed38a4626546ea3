//! Tests changes that are made with keys: each has one page, `y` runs it, and the screen with its progress opens next.

use wardroom_api::CallError;
use wardroom_api::v1::{
    CreateSecretResponse, RotateSecretResponse, RotateUnlockKeyResponse, UpdateGrantsResponse, UpdateServiceResponse,
    Value,
};
use wardroom_cli::command::{COMMANDS, Changes};

use super::play::{Play, play, sized};
use crate::model::ScreenId;
use crate::msg::{Effect, Msg};
use crate::operations::call::{Answer, BatchResult, Call};

fn rotated() -> Answer {
    Answer::changed(RotateSecretResponse { rotation_id: "r-9".into(), index: 18_900, ..Default::default() })
}

#[test]
fn a_leaked_password_is_rotated_in_four_keys() {
    let mut play = play("4jjry");
    let Call::RotateSecret(request) = play.last_call().1 else { panic!("{:?}", play.last_call()) };
    assert_eq!(request.reference, "s-pay_tls_key".replace("s-", ""));
    assert_eq!((request.erase_old, request.plan_only, request.plan_basis.as_str()), (true, false, "b1"));
    assert_eq!(request.value, Some(Value::generated(32)));
    play.answer(Ok(rotated()));
    assert_eq!(*play.model.place(), ScreenId::Secret("s-pay_tls_key".into()));
    assert!(play.model.operation.is_none());
}

#[test]
fn every_command_with_a_key_opens_its_page_or_screen() {
    for command in COMMANDS.iter().filter(|command| !command.key.is_empty()) {
        let keys: String =
            command.key.split(' ').map(|key| if key.len() > 1 { format!("<{key}>") } else { key.to_owned() }).collect();
        let mut play = play(&keys);
        let path = command.path();
        let Some(page) = &play.model.operation else {
            // A rotation is paused at once, and some changes do not apply to the selected row.
            let said = !play.model.messages.is_empty() || play.changes() > 0;
            assert!(command.changes != Changes::Always || said, "{path}: {keys}\n{}", play.screen());
            continue;
        };
        let words = page.page.lines()[0].join(" ");
        let same = words.starts_with(&path) || path.split(' ').next() == words.split(' ').next();
        assert!(same, "{keys} is {path} and opens {words}");
        play.screen();
    }
}

#[test]
fn a_value_is_typed_and_sent_once() {
    let mut play = play("4nnew<tab><right><tab>");
    play.keys("hunter2");
    play.shows("(7 bytes, hidden)");
    play.keys("<tab><tab><tab>y");
    let Call::CreateSecret(request) = play.last_call().1 else { panic!("{}", play.screen()) };
    assert_eq!((request.name.as_str(), &request.value), ("new", &Some(Value::from_bytes(b"hunter2".to_vec()))));
    play.answer(Ok(Answer::changed(CreateSecretResponse::default())));
    play.shows("secret new is sealed and replicated");
}

#[test]
fn a_change_that_cannot_be_undone_asks_for_the_name() {
    let mut play = play("4Gx");
    play.shows("type smtp_key to confirm");
    play.keys("y<enter><enter><enter>");
    assert_eq!(play.changes(), 0);
    play.paste("smtp_key").keys("<enter>");
    assert_eq!(play.changes(), 0, "a paste does not confirm");
    play.keys("<ctrl-w>smtp_key<enter>");
    assert!(matches!(play.last_call().1, Call::RevokeSecret(request) if !request.plan_only));
}

#[test]
fn a_version_in_use_is_not_destroyed_by_mistake() {
    let mut play = play("4jjx");
    play.shows("secret prune --keep 0 pay_tls_key");
    play.keys("<tab><right><right>");
    play.shows("v2, used by 1 service now");
    play.keys("<right>");
    play.shows("all of pay_tls_key, used by 1 service now");
}

#[test]
fn an_outdated_plan_is_replaced_and_shown_again() {
    let mut play = play("4ry");
    play.answer(Err(CallError::Conflict("the secret has changed".into())));
    play.shows("the cluster has changed meanwhile: this is the new plan");
    assert!(play.model.operation.is_some());
}

#[test]
fn a_failure_is_shown_on_the_page() {
    let mut play = play("5s<bksp>5y");
    assert!(matches!(play.last_call().1, Call::UpdateService(request) if request.replicas == Some(5)));
    play.answer(Err(CallError::Unavailable("no quorum".into())));
    play.shows("no quorum");
    play.keys("y");
    play.answer(Ok(Answer::changed(UpdateServiceResponse { id: "v-api".into(), ..Default::default() })));
    assert_eq!(*play.model.place(), ScreenId::Service("v-api".into()));
    play.keys("y");
    assert!(play.model.overlay.is_none(), "the key pressed twice hides no progress");
}

#[test]
fn a_new_unlock_key_is_shown_next() {
    let mut play = play("3ry");
    play.answer(Ok(Answer::changed(RotateUnlockKeyResponse { epoch: 8, index: 18_900, ..Default::default() })));
    play.shows("y shows it");
    play.keys("y");
    assert!(matches!(play.last_call().1, Call::GetUnlockKey(_)));
}

#[test]
fn marks_in_the_matrix_are_sent_as_one_change() {
    let mut play = play("5m<right><right> j p");
    assert_eq!(play.model.staged.len(), 2, "{}", play.screen());
    play.keys("y");
    let Call::UpdateGrants(request) = play.last_call().1 else { panic!("{}", play.screen()) };
    assert_eq!(request.changes.len(), 2);
    play.answer(Ok(Answer::changed(UpdateGrantsResponse::default())));
    assert!(play.model.staged.is_empty());
}

#[test]
fn one_key_pauses_and_resumes_a_rotation() {
    let play = play("4<enter>p");
    assert!(matches!(play.last_call().1, Call::SteerRotation(_)));
    assert!(play.model.operation.is_none());
}

/// Checks the daily tasks of an administrator, all without a second terminal.
#[test]
fn typed_commands_open_the_same_pages_as_keys() {
    for (line, shell) in [
        ("scale api 5", "wardroom service scale api=5"),
        ("secret rotate db_password", "wardroom secret rotate db_password --generate 32 --erase-old"),
        ("drain wrk-1", "wardroom node update --availability drain wrk-1"),
        ("promote wrk-1", "wardroom node promote wrk-1"),
        ("swarm unlock-key --rotate", "wardroom swarm unlock-key --rotate"),
        ("wardroom service update --force api", "wardroom service update --force api"),
    ] {
        let mut play = play(&format!(":{line}<enter>"));
        let page = play.model.operation.as_ref().unwrap_or_else(|| panic!("{line}: {:?}", play.model.messages));
        assert_eq!(page.page.shell(), [shell]);
        play.keys("y");
        assert_eq!(play.changes(), 1, "{line}\n{}", play.screen());
    }
}

#[test]
fn an_invalid_line_changes_nothing() {
    for (line, said) in [
        ("secret rotate nope", "there is no secret nope"),
        ("secret rotate", "<NAME>"),
        ("scale api many", "many"),
        ("nonsense", "there is no object or command 'nonsense'"),
        ("secret rotate 'db", "a quote is not closed"),
    ] {
        let mut play = play(&format!(":{line}<enter>"));
        play.shows(said);
        play.keys("y");
        assert_eq!(play.changes(), 0, "{line}");
    }
    let mut play = play(":swarm unlock-key<enter>");
    play.shows("Its holder can open the managers' disks");
    assert_eq!(play.changes(), 0, "the existing key is shown, and no new one is created");
}

/// The key is held down, so it repeats faster than the screen changes.
#[test]
fn only_the_key_that_runs_a_change_is_delayed() {
    let mut play = play("4");
    play.burst("ry");
    assert_eq!(play.changes(), 0);
    play.keys("<esc>n");
    play.burst("name<tab><right><tab>");
    assert!(play.model.operation.as_ref().unwrap().page.form.takes_text(), "no key was lost");
}

fn left(answer: Result<Answer, CallError>) -> Play {
    let mut play = play("4r<esc>");
    let ticket = play.last_call().0;
    play.send(crate::msg::Msg::Answered(ticket, answer));
    play
}

#[test]
fn an_answer_to_a_closed_page_is_not_shown() {
    let play = left(Ok(rotated()));
    assert!(play.model.messages.is_empty() && play.model.followed.is_none());
}

#[test]
fn marked_rows_are_changed_together() {
    let mut play = play("4  ");
    play.shows("2 marked");
    play.keys("r");
    play.shows("and 1 more");
    play.shows("erase each old value once every task has the new one");
    play.keys("y");
    let Call::Together(parts) = play.last_call().1 else { panic!("{}", play.screen()) };
    let [(_, Call::RotateSecret(first)), (_, Call::RotateSecret(second))] = parts.as_slice() else {
        panic!("{parts:?}")
    };
    assert_ne!(first.reference, second.reference);
    assert!(first.value.is_some() && second.value.is_some() && !first.plan_only);
    play.answer(Ok(Answer::Together(BatchResult {
        done: vec![("one".into(), rotated())],
        stopped: Some("Rotate b to v2: no quorum".into()),
    })));
    play.shows("1 of 2 are done. Rotate b to v2: no quorum");
    play.hides("marked");
}

#[test]
fn destroying_several_objects_asks_for_their_number() {
    let mut play = play("4*x");
    let count = play.model.cluster.secrets.len();
    play.keys("y<enter><bksp>");
    assert_eq!(play.changes(), 0);
    play.keys(&format!("{count} secrets<enter>"));
    assert_eq!(play.changes(), 1, "{}", play.screen());
}

#[test]
fn esc_removes_marks_and_single_row_changes_refuse_them() {
    let mut play = play("4 a");
    play.shows("this works on one row only");
    play.keys("<esc>");
    play.hides("marked");
    assert_eq!(*play.model.place(), ScreenId::Secrets);
}

#[test]
fn a_service_is_edited_as_text() {
    let mut play = play("5e");
    let Some(Effect::Edit(_, text)) = play.effects.pop() else { panic!("{}", play.screen()) };
    let (name, text) = ("api", String::from_utf8(text).unwrap());
    assert!(text.contains(&format!("\n  {name}:\n")), "{text}");
    play.send(Msg::Edited(Ok(text.clone().into_bytes())));
    play.shows("the text is unchanged");
    play.keys("e");
    let wrong = text.replace("replicas:", "replica:");
    play.send(Msg::Edited(Ok(wrong.into_bytes())));
    play.shows("`replica` is not a key; did you mean");
    play.shows("e opens the text again");
    play.keys("ye");
    assert_eq!(play.changes(), 0);
    let line = text.lines().find(|line| line.contains("replicas:")).unwrap();
    let changed = text.replace(line, "      replicas: 7");
    play.send(Msg::Edited(Ok(changed.into_bytes()))).plan();
    play.keys("y");
    let Call::UpdateService(request) = play.last_call().1 else { panic!("{}", play.screen()) };
    let before = play.model.cluster.service_named(name).unwrap();
    let expected = wardroom_api::v1::ServiceSpec { replicas: 7, ..before.spec.clone().unwrap() };
    assert_eq!(request.spec.as_ref(), Some(&expected), "nothing else has changed");
    assert_eq!(request.expected, Some(before.version_index));
}

#[test]
fn a_backup_needs_its_passphrase_twice() {
    let mut play = play("1b");
    play.shows("wardroom backup create prod-eu.age");
    play.keys("<tab><tab>long passphrase<tab>another<tab>y");
    play.shows("the two passphrases are not the same");
    assert_eq!(play.changes(), 0);
    play.keys("<up><ctrl-w>long passphrase<tab>y");
    let Call::Backup(order) = play.last_call().1 else { panic!("{}", play.screen()) };
    assert_eq!(order.path, "prod-eu.age");
    assert!(order.request.passphrase.is_some());
}

/// The cluster tells that it is a demo.
fn is_demo(play: &mut Play) {
    play.send(Msg::Feed(Box::new(wardroom_api::FeedEvent::Connected)));
    let [demo, daemon] = play.model.probes;
    play.send(Msg::Answered(demo, Err(CallError::NotFound("there is no node".into()))));
    play.send(Msg::Answered(daemon, Err(CallError::Invalid(wardroom_api::UNKNOWN_CALL.into()))));
}

#[test]
fn the_overview_of_a_demo_offers_a_fault_in_the_leader() {
    let mut play = sized((120, 40), "");
    play.hides("D demo");
    is_demo(&mut play);
    play.shows("D demo: break a node");
    play.keys("D");
    play.shows("wardroom demo fault stop mgr-2");
    play.keys("<esc>6GD");
    play.shows("wardroom demo fault stop wrk-2");
}

#[test]
fn a_manager_of_a_demo_is_stopped_on_demand() {
    let mut play = play("2D");
    play.shows("only the nodes of `wardroom demo`");
    is_demo(&mut play);
    play.keys("3L");
    play.shows("Lock the whole cluster prod-eu");
    play.keys("<esc>2D");
    play.shows("it leads: changes wait until another manager is elected");
    play.shows("wardroom demo fault stop mgr-2");
    play.keys("<right><right>y");
    let Call::Fault(request) = play.last_call().1 else { panic!("{}", play.screen()) };
    assert_eq!((request.node.as_str(), request.fault()), ("mgr-2", wardroom_api::v1::Fault::Freeze));
    let answer = wardroom_api::v1::FaultResponse {
        text: "mgr-2 has stopped; no write was accepted for 0.41 s".into(),
        gap_ms: 412,
    };
    play.answer(Ok(Answer::Fault(answer)));
    play.shows("no write was accepted for 0.41 s");
}

#[test]
fn a_plan_says_in_sentences_what_happens_to_each_service() {
    let mut play = play("4r");
    play.shows("api     3 tasks   get the new file");
    play.shows("batch   1 task    restarts with the new file");
    play.shows("* no problem found");
    let failed = play.model.cluster.tasks.get_mut("t-batch.1").unwrap();
    failed.state = wardroom_api::v1::TaskState::Failed.into();
    failed.error = "exit code 1".into();
    play.keys("<esc>r");
    play.shows("! v4 stays until batch runs");
    play.shows("batch   0 of 1 run   ! fails now: exit code 1");
}
