//! Tests changes that are made with keys: each has one page, `y` runs it, and the screen with its progress opens next.

use wardroom_api::CallError;
use wardroom_api::v1::Secret;
use wardroom_commands::command::Changes;
use wardroom_commands::nouns::grammar::COMMANDS;
use wardroom_commands::output::Change;
use wardroom_commands::output::Created;
use wardroom_commands::output::CreatedKind;
use wardroom_commands::output::Outcome;
use wardroom_commands::output::{Plan, Stage, Transcript};
use wardroom_view::testing;

use super::play::{Play, play, sized};
use super::play::{failure, success};
use super::steps::on;
use crate::effect::Effect;
use crate::model::ScreenId;
use crate::msg::Msg;
use crate::operations::{Call, Request};

fn rotated() -> Outcome {
    Outcome::Accepted(
        18_900,
        Change::Rotation { id: "r-new".into(), secret_id: "s-pay_tls_key".into(), is_cancelled: false },
    )
}

#[test]
fn a_leaked_password_is_rotated_in_four_keys() {
    let mut play = on(ScreenId::Secrets);
    play.select("pay_tls_key").act("rotate").confirm();
    assert_eq!(play.confirmed(), ["secret rotate pay_tls_key --generate 32 --erase-old"]);
    assert!(matches!(&play.last_job().1.stage, Stage::Run(Some(basis)) if basis.leader == "b1"));
    play.succeed(rotated());
    assert_eq!(*play.model.screen(), ScreenId::Secrets);
    assert_eq!(play.model.selected(crate::model::ListId::Secrets), Some("s-pay_tls_key"));
    assert!(play.model.operation.is_none());
}

#[test]
fn every_command_with_a_key_opens_its_page_or_screen() {
    for command in COMMANDS.iter().filter(|command| !command.key.is_empty()) {
        let typed = |key: &str| match key.len() {
            1 => key.to_owned(),
            _ if key.starts_with(':') => format!("{key}<enter>"),
            _ => format!("<{key}>"),
        };
        let keys: String = command.key.split(' ').map(typed).collect();
        let path = command.path();
        let mut view = if path.starts_with("team") { super::teams::with_teams() } else { super::fixture::cluster() };
        if path.starts_with("stack") {
            let spec = view.services.get_mut("v-api").unwrap().spec.as_mut().unwrap();
            spec.labels.insert("com.docker.stack.namespace".into(), "shop".into());
        }
        let mut play = play("");
        play.show(view);
        play.keys(&keys);
        if keys.ends_with('.') {
            play.shows("What you can do");
            continue;
        }
        let Some(page) = &play.model.operation else {
            // A rotation is paused at once, and some changes do not apply to the selected row.
            let has_reacted = !play.model.messages.is_empty() || play.changes() > 0;
            assert!(command.changes != Changes::Always || has_reacted, "{path}: {keys}\n{}", play.screen());
            continue;
        };
        let words = page.page.command_lines()[0].join(" ");
        let same = words.starts_with(&path) || path.split(' ').next() == words.split(' ').next();
        // The selected secret is being rotated, so its way back is to cancel that.
        let same = same || (path == "secret rollback" && words.starts_with("rotation cancel"));
        assert!(same, "{keys} is {path} and opens {words}");
        play.screen();
    }
}

#[test]
fn a_value_is_typed_and_sent_once() {
    let mut play = on(ScreenId::Secrets);
    play.act("new").keys("new<tab><right><tab>");
    play.keys("hunter2");
    play.shows("(7 bytes, hidden)");
    play.keys("<tab><tab><tab>y");
    assert_eq!((play.confirmed(), play.input()), (vec!["secret create new -".to_owned()], Some(&b"hunter2"[..])));
    let with_input = |effect: &&Effect| matches!(effect, Effect::Run(_, job) if job.input.is_some());
    assert_eq!(play.effects.iter().filter(with_input).count(), 1);
    play.succeed(Outcome::Done("secret new is encrypted and stored".into()));
    play.shows("secret new is encrypted and stored");
}

#[test]
fn a_change_that_cannot_be_undone_asks_for_the_name() {
    let mut play = on(ScreenId::Secrets);
    play.select("smtp_key").act("revoke");
    play.shows("Type smtp_key to confirm");
    play.keys("y<enter><enter><enter>");
    assert_eq!(play.changes(), 0);
    play.paste("smtp_key").keys("<enter>");
    assert_eq!(play.changes(), 0, "pasting is not accepted");
    play.keys("<ctrl-w>smtp_key<enter>");
    assert_eq!(play.confirmed(), ["secret revoke smtp_key"]);
}

#[test]
fn an_outdated_plan_is_replaced_and_shown_again() {
    let mut play = on(ScreenId::Secrets);
    play.act("rotate").confirm();
    play.ran(vec![Transcript { is_outdated: true, ..failure(CallError::Conflict("the cluster has changed".into())) }]);
    play.shows("the cluster has changed: review the new plan");
    assert!(play.model.operation.is_some());
}

#[test]
fn a_failure_is_shown_on_the_page() {
    let mut play = on(ScreenId::Services);
    play.act("scale").keys("<bksp>5").confirm();
    assert_eq!(play.confirmed(), ["service scale api=5"]);
    play.fail(CallError::Unavailable("no quorum".into()));
    play.shows("no quorum");
    play.keys("y");
    play.succeed(Outcome::Accepted(0, Change::Service { id: "v-api".into(), earlier_update: None }));
    assert_eq!(*play.model.screen(), ScreenId::Services);
    play.keys("y");
    assert!(play.model.overlay.is_none(), "the key pressed twice hides no progress");
}

#[test]
fn a_refused_plan_takes_the_place_of_the_wait_for_it() {
    let mut play = on(ScreenId::Services);
    play.act("scale");
    // Unlike `keys`, this leaves the request for the plan open.
    play.now_ms += 1_000;
    play.burst("5");
    assert!(play.model.operation.as_ref().is_some_and(|page| page.planning.is_some()));
    play.fail(CallError::Precondition("this cannot be scaled".into()));
    play.shows("this cannot be scaled");
    play.hides("preparing the plan");
}

#[test]
fn after_a_lost_answer_the_page_does_not_say_that_nothing_has_changed() {
    let mut play = on(ScreenId::Services);
    play.act("scale").keys("<bksp>5").confirm();
    play.fail(CallError::Timeout("no answer".into()).for_change());
    play.shows("it is unknown whether the change was made");
    play.shows("outcome unknown");
    play.hides("nothing has changed");
}

#[test]
fn after_a_failure_halfway_the_page_does_not_say_that_nothing_has_changed() {
    let mut play = on(ScreenId::Services);
    play.act("scale").keys("<bksp>5").confirm();
    play.ran(vec![Transcript { has_changed: true, ..failure(CallError::Internal("the disk is full".into())) }]);
    play.shows("partly done");
    play.hides("nothing has changed");
}

#[test]
fn a_node_whose_name_looks_like_an_option_is_changed_by_its_id() {
    for key in ["{drain}", "{promote or demote}", "x", "e"] {
        let mut play = play("");
        play.model.cluster.nodes.get_mut("id-wrk-1").unwrap().hostname = "-x".into();
        play.recount();
        play.keys(&format!("6/-x<enter>{key}"));
        if key == "e" {
            play.keys(" a=b");
        }
        let page = play.model.operation.as_ref().unwrap();
        assert!(page.operation.is_ok() && page.page.shell_commands()[0].ends_with(" id-wrk-1"), "{key}: {page:?}");
    }
}

#[test]
fn a_new_unlock_key_is_shown_next() {
    let mut play = on(ScreenId::Keys);
    play.act("rotate").confirm();
    play.succeed(Outcome::Accepted(18_900, Change::UnlockKey));
    play.shows("press y to show it");
    play.keys("y");
    assert!(matches!(play.last_call().1, Call::GetUnlockKey(_)));
}

#[test]
fn marks_in_the_matrix_are_sent_as_one_change() {
    let mut play = on(ScreenId::Grants);
    play.keys("jj <right> ").confirm();
    assert_eq!(play.model.staged.len(), 2, "{}", play.screen());
    play.keys("y");
    assert!(matches!(&play.last_job().1.requests[..], [Request::Grants(changes)] if changes.len() == 2));
    assert_eq!(play.changes(), 1);
    play.succeed(Outcome::Accepted(0, Change::Service { id: "v-api".into(), earlier_update: None }));
    assert!(play.model.staged.is_empty());
}

#[test]
fn one_key_pauses_and_resumes_a_rotation() {
    let mut play = on(ScreenId::Secrets);
    play.open_row("db_password").act("pause");
    assert_eq!(play.confirmed(), ["rotation pause db_password"]);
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
        assert_eq!(page.page.shell_commands(), [shell]);
        play.keys("y");
        assert_eq!(play.changes(), 1, "{line}\n{}", play.screen());
    }
}

#[test]
fn an_invalid_line_changes_nothing() {
    for (line, message) in [
        ("secret rotate nope", "there is no secret nope"),
        ("secret rotate", "<NAME>"),
        ("nonsense", "'nonsense' is not a known name or command"),
        ("secret rotate 'db", "the command has an unclosed quote"),
    ] {
        let mut play = play(&format!(":{line}<enter>"));
        play.shows(message);
        play.keys("y");
        assert_eq!(play.changes(), 0, "{line}");
    }
    let mut play = play(":swarm unlock-key<enter>");
    play.shows("This key decrypts the managers' disks");
    assert_eq!(play.changes(), 0, "the existing key is shown, and no new one is created");
}

/// The key is held down, so it repeats faster than the screen changes.
#[test]
fn only_the_key_that_runs_a_change_is_delayed() {
    let mut play = on(ScreenId::Secrets);
    play.burst("ry");
    assert_eq!(play.changes(), 0);
    play.keys("<esc>n");
    play.burst("name<tab><right><tab>");
    assert!(play.model.operation.as_ref().unwrap().page.form.takes_text(), "no key was lost");
}

#[test]
fn an_answer_to_a_closed_page_is_not_shown() {
    let mut play = on(ScreenId::Secrets);
    play.act("rotate").keys("<esc>");
    play.succeed(rotated());
    assert!(play.model.messages.is_empty() && play.model.last_change.is_none());
}

#[test]
fn marked_rows_are_changed_together() {
    let mut play = on(ScreenId::Secrets);
    play.act("mark").act("mark");
    play.shows("2 marked");
    play.keys("r");
    play.shows("and 1 more");
    play.shows("each get a new value, and the old value is erased");
    play.keys("y");
    let lines = play.confirmed();
    assert!(
        lines.len() == 2 && lines[0] != lines[1] && lines.iter().all(|line| line.contains("--generate")),
        "{lines:?}"
    );
    play.ran(vec![success(rotated()), failure(CallError::Internal("the disk is full".into()))]);
    play.shows("1 of 2 are done. the disk is full");
    play.hides("marked");
}

#[test]
fn a_marked_object_without_a_plan_is_named_and_left_out() {
    let mut play = on(ScreenId::Secrets);
    play.act("mark").act("mark");
    play.burst("r");
    let planned = Transcript { plans: vec![Plan::new("Rotate b", "rotate it", "b")], ..Transcript::default() };
    play.ran(vec![failure(CallError::NotFound("secret a not found".into())), planned]);
    play.shows("not changed: secret a not found");
    let second = play.model.operation.as_ref().unwrap().lines[1].join(" ");
    assert_eq!(play.keys("y").confirmed(), [second]);
}

#[test]
fn destroying_several_objects_asks_for_their_number() {
    let mut play = on(ScreenId::Secrets);
    play.mark_all().act("revoke");
    let count = play.model.cluster.secrets.len();
    play.keys("y<enter><bksp>");
    assert_eq!(play.changes(), 0);
    play.keys(&format!("{count} secrets<enter>"));
    assert_eq!(play.changes(), 1, "{}", play.screen());
}

#[test]
fn esc_removes_marks_and_single_row_changes_refuse_them() {
    let mut play = on(ScreenId::Secrets);
    play.act("mark").keys("a");
    play.shows("this action works on only one row");
    play.keys("<esc>");
    play.hides("marked");
    assert_eq!(*play.model.screen(), ScreenId::Secrets);
}

#[test]
fn a_service_is_edited_as_text() {
    let mut play = on(ScreenId::Services);
    play.act("edit");
    let Some(Effect::Edit(_, text)) = play.effects.pop() else { panic!("{}", play.screen()) };
    let name = "api";
    let text = String::from_utf8(text).unwrap();
    assert!(text.contains(&format!("\n  {name}:\n")), "{text}");
    play.send(Msg::Edited(Ok(text.clone().into_bytes())));
    play.shows("the text is unchanged");
    play.keys("e");
    let wrong = text.replace("replicas:", "replica:");
    play.send(Msg::Edited(Ok(wrong.clone().into_bytes())));
    // Reopening the editor and saving without a change keeps the draft.
    play.keys("e").send(Msg::Edited(Ok(wrong.into_bytes())));
    play.shows("`replica` is not a valid key; did you");
    play.shows("e reopens the editor");
    play.keys("ye");
    assert_eq!(play.changes(), 0);
    let line = text.lines().find(|line| line.contains("replicas:")).unwrap();
    let changed = text.replace(line, "      replicas: 7");
    play.send(Msg::Edited(Ok(changed.into_bytes()))).plan();
    play.keys("y");
    assert_eq!(play.changes(), 1);
    let before = play.model.cluster.service_named(name).unwrap();
    let expected = wardroom_api::v1::ServiceSpec { replicas: 7, ..before.spec.clone().unwrap() };
    let request = Request::Spec { id: before.id.clone(), spec: Box::new(expected), expected: before.version_index };
    assert_eq!(play.last_job().1.requests, [request], "nothing else has changed");
}

#[test]
fn a_backup_needs_its_passphrase_twice() {
    let mut play = on(ScreenId::Cluster);
    play.act("back up");
    play.shows("wardroom backup create prod-eu.age");
    play.keys("<tab><tab>long passphrase<tab>another<tab>y");
    play.shows("the passphrases do not match");
    assert_eq!(play.changes(), 0);
    play.keys("long passphrase<tab>long passphrase<tab>y");
    assert_eq!(play.confirmed(), ["backup create prod-eu.age"]);
    assert_eq!(play.input(), Some(&b"long passphrase"[..]));
}

#[test]
fn enter_stays_on_a_passphrase_until_it_is_long_enough_and_repeated() {
    let mut play = on(ScreenId::Cluster);
    play.act("back up").keys("<enter><enter>short<enter>");
    play.shows("at least 12 characters");
    play.keys(" but longer<enter>a slip<enter>");
    play.shows("the passphrases do not match");
    assert_eq!(play.keys("short but longer<enter>y").changes(), 1);
}

#[test]
fn enter_stays_on_a_value_that_is_still_empty() {
    let mut play = on(ScreenId::Secrets);
    play.act("rotate").keys("<right><enter><enter>hunter2<enter>");
    play.shows("(7 bytes, hidden)");
    assert_eq!(play.keys("y").changes(), 1);
}

#[test]
fn a_typed_backup_asks_for_its_passphrase() {
    let mut play = play(":backup create mine.age<enter>");
    play.shows("wardroom backup create mine.age");
    play.shows("Passphrase");
}

#[test]
fn a_typed_rotation_keeps_its_flag() {
    for (line, erases) in [("db", false), ("--erase-old db", true), ("db --erase-old", true)] {
        let secret = Secret { current: 1, ..testing::secret("s-db", "db") };
        let mut play = play("");
        play.model.cluster.secrets.insert(secret.id.clone(), secret);
        play.keys(&format!(":secret rotate {line}<enter>"));
        let words = &play.model.operation.as_ref().unwrap().page.command_lines()[0];
        assert_eq!(words.iter().any(|word| word == "--erase-old"), erases, "{line}");
    }
}

/// The cluster tells that it is a demo.
fn is_demo(play: &mut Play) {
    play.send(Msg::Feed(Box::new(wardroom_api::FeedEvent::Connected)));
    let demo = play.model.demo_probe.unwrap();
    let daemon = play.model.daemon_probe.unwrap();
    play.send(Msg::Response(demo, Err(CallError::NotFound("there is no node".into()))));
    play.send(Msg::Response(daemon, Err(CallError::UnknownCall(String::new()))));
}

#[test]
fn the_overview_of_a_demo_offers_a_fault_in_the_leader() {
    let mut play = sized((120, 40), "");
    play.keys(".").hides("break a node");
    is_demo(&mut play);
    play.shows("break a node");
    play.keys("<esc>D");
    play.shows("wardroom demo fault stop mgr-2");
    play.keys("<esc>6GD");
    play.shows("wardroom demo fault stop wrk-2");
}

#[test]
fn a_manager_of_a_demo_is_stopped_on_demand() {
    let mut play = on(ScreenId::Raft);
    play.keys("D");
    play.shows("only in `wardroom demo`");
    is_demo(&mut play);
    play.open(ScreenId::Raft).keys("D");
    play.shows("wardroom demo fault stop mgr-2");
    play.keys("<right>y");
    assert_eq!(play.confirmed(), ["demo fault freeze mgr-2"]);
    play.succeed(Outcome::Done("mgr-2 has stopped; no write was accepted for 0.41 s".into()));
    play.shows("no write was accepted for 0.41 s");
}

#[test]
fn the_faults_that_a_node_can_have_get_a_row_each() {
    let mut play = sized((80, 24), "");
    is_demo(&mut play);
    play.open(ScreenId::Raft).keys("D");
    play.shows("it hangs, and its connections stay open");
    play.shows("its disk is full");
    play.shows("clears any fault");
    play.keys("<esc>6GD");
    play.shows("it loses its network");
    play.hides("its disk is full");
}

#[test]
fn a_digit_leaves_a_page_whose_change_is_running() {
    let mut play = on(ScreenId::Raft);
    is_demo(&mut play);
    play.keys("Dy");
    assert_eq!(play.confirmed(), ["demo fault stop mgr-2"]);
    play.keys("6");
    assert_eq!((play.model.screen(), play.model.detached_jobs.len()), (&ScreenId::Nodes, 1));
}

#[test]
fn a_plan_says_in_sentences_what_happens_to_each_service() {
    let mut play = on(ScreenId::Secrets);
    play.act("rotate").shows("* no problem found");
    play.shows("api    ***  /run/secrets/db_password  no restart");
    play.shows("batch  *    /run/secrets/db_password  restart");
    let failed = play.model.cluster.tasks.get_mut("t-batch.1").unwrap();
    failed.state = wardroom_api::v1::TaskState::Failed.into();
    failed.error = "exit code 1".into();
    play.keys("<esc>r");
    play.shows("! v4 is kept until batch is running");
    play.shows("batch   0 of 1 running   ! is already failing: exit code 1");
}

#[test]
fn after_a_grant_the_next_key_still_acts_on_the_secret() {
    for screen in [ScreenId::Cluster, ScreenId::Secrets] {
        let mut play = on(screen.clone());
        play.select("pay_tls_key").keys("aworker<enter>").confirm();
        assert_eq!(play.confirmed(), ["service update --secret-add pay_tls_key worker"]);
        play.succeed(Outcome::Accepted(0, Change::Service { id: "v-worker".into(), earlier_update: None }));
        assert_eq!(*play.model.screen(), screen);
        play.keys("r").shows("secret rotate pay_tls_key");
    }
}

#[test]
fn a_refusal_in_a_form_names_the_field_instead_of_the_option() {
    let mut play = on(ScreenId::Secrets);
    play.select("pay_tls_key").act("rotate").confirm();
    play.fail(CallError::Unavailable("replace them, or omit --erase-old".into())).shows("Old value to");
    play.hides("omit");
}

#[test]
fn a_rotation_that_is_started_on_the_map_stays_there() {
    let mut play = on(ScreenId::Cluster);
    play.command("secret rotate pay_tls_key").confirm().succeed(rotated());
    assert_eq!(*play.model.screen(), ScreenId::Cluster);
}

#[test]
fn access_never_replaces_a_grant_that_the_page_has_not_shown() {
    let mut play = on(ScreenId::Secrets);
    play.act("access").shows("Services: choose some with space");
    play.keys("<up><up> <down> <down> <down> <enter>").confirm();
    let lines =
        ["api", "batch", "edge", "worker"].map(|name| format!("service update --secret-add db_password {name}"));
    assert_eq!(play.confirmed(), lines);
    on(ScreenId::Grants).keys("a").shows("--secret-rm db_password");
}

#[test]
fn enter_skips_optional_fields_and_the_new_secret_is_selected() {
    let mut play = on(ScreenId::Secrets);
    play.keys("/db_<enter>").act("new").keys("zebra<tab><right><enter>hunter2<enter><enter>").confirm();
    assert_eq!(play.confirmed(), ["secret create zebra -"]);
    let mut view = super::fixture::cluster();
    let zebra = testing::secret("s-zebra", "zebra");
    view.secrets.insert(zebra.id.clone(), zebra);
    play.show(view);
    play.succeed(Outcome::Created(Created { kind: CreatedKind::Secret, name: "zebra".into() }, String::new())).screen();
    assert_eq!(play.model.selected(crate::model::ListId::Secrets), Some("s-zebra"));
    play.select("db_password").keys("14").screen();
    assert_eq!(play.model.selected(crate::model::ListId::Secrets), Some("s-db_password"), "until the user moves on");
}

#[test]
fn without_a_quorum_a_form_and_the_fix_say_which_managers_to_start() {
    for keys in ["4nkey", "1f"] {
        let mut play = on(ScreenId::Secrets);
        play.model.cluster.unreachable_managers.extend(["id-mgr-2", "id-mgr-3"].map(|id| (id.into(), "down".into())));
        play.recount();
        play.buffer();
        play.burst(keys).shows("no quorum: bring back mgr-2 or mgr-3");
    }
}

#[test]
fn warnings_leave_the_steps_of_a_rotation_in_view() {
    let mut play = on(ScreenId::Secrets);
    play.select("db_password").act("rotate");
    let page = play.model.operation.as_mut().unwrap();
    page.value_warnings = (0..20).map(|number| format!("warning {number}")).collect();
    page.describe_plan(&play.model.cluster, play.now_ms);
    play.shows("Erase v4");
    play.shows("warning 5");
}
