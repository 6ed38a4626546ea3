//! Tests that a paste, a default or a slip of the finger destroys nothing.

use wardroom_api::v1::ReadConfigResponse;

use super::hidden::SCREENS;
use super::play::{Play, assert_no_canary, play};
use super::steps::on;
use crate::effect::Effect;
use crate::input::Key;
use crate::model::ScreenId;
use crate::msg::Msg;
use crate::operations::Response;

const PEM: &str = "-----BEGIN PRIVATE KEY-----\nc4n4ry/yMIIEvQy\ncyIBADy\n-----END PRIVATE KEY-----\n";

/// Sends a text as a terminal that does not mark pastes, some time after the last input.
fn unmarked(play: &mut Play, after_ms: i64, text: &str) {
    play.now_ms += after_ms;
    play.send(Msg::RapidKeys(Key::parse_terminal_input(text)));
}

pub(super) fn shell(play: &Play) -> String {
    play.model.operation.as_ref().unwrap().page.shell_commands().join("\n")
}

/// The cluster in which somebody has given the value of `name`.
pub(super) fn with_given(name: &str) -> Play {
    let mut play = play("");
    let secret = play.model.cluster.secrets.get_mut(&format!("s-{name}")).unwrap();
    secret.versions.iter_mut().for_each(|version| version.generated = false);
    play.recount();
    play
}

#[test]
fn a_paste_that_arrives_as_keys_is_one_value_even_in_parts() {
    for cut in [0, 9, 28, PEM.len() - 3] {
        let mut play = on(ScreenId::Secrets);
        play.act("rotate").keys("<right><tab>");
        unmarked(&mut play, 1_000, &PEM[..cut]);
        unmarked(&mut play, 200, &PEM[cut..]);
        assert_eq!(play.changes(), 0);
        play.shows("(private key, 4 lines, hidden)");
        play.keys("<tab>y");
        assert_eq!((play.changes(), play.input()), (1, Some(PEM.as_bytes())), "{cut}");
    }
}

#[test]
fn keys_that_arrive_together_change_copy_and_show_nothing() {
    for screen in SCREENS.into_iter().chain(["4n", "4Gx", "4Gxsmtp_key", "3{show the unlock key}", ":", "4/"]) {
        for text in [PEM, "y\n", "yy", "cy", "pp", "ry\ry", "smtp_key\r", "\r\r", "x\ny\nc4n4ry\n"] {
            let mut play = play(screen);
            unmarked(&mut play, 1_000, text);
            let copies =
                play.effects.iter().any(|effect| matches!(effect, Effect::Copy(_) | Effect::CopyConfidential(_)));
            assert_eq!((play.changes(), copies), (0, false), "{screen} {text:?}");
            assert_no_canary(&mut play);
        }
    }
}

#[test]
fn a_key_that_arrives_line_by_line_stays_out_of_visible_fields() {
    let mut play = on(ScreenId::Secrets);
    play.act("new");
    PEM.split_inclusive('\n').for_each(|line| unmarked(&mut play, 200, line));
    assert_no_canary(&mut play);
}

#[test]
fn a_command_and_a_name_may_be_typed_ahead() {
    let mut play = play("");
    unmarked(&mut play, 1_000, ":secret revoke smtp_key\r");
    play.plan();
    unmarked(&mut play, 1_000, "smtp_key\r");
    play.shows("press the key again");
    play.keys("<enter>");
    assert_eq!(play.changes(), 1);
}

#[test]
fn a_value_that_was_given_is_neither_replaced_at_random_nor_erased_by_default() {
    for keys in [":db_password<enter>r", "4*r"] {
        let mut play = with_given("db_password");
        play.keys(keys).keys("y");
        assert_eq!(play.changes(), 0, "{keys}");
        assert!(shell(&play).lines().all(|line| line.ends_with(" -")), "{}", shell(&play));
        play.paste("hunter2\n");
        play.shows("(8 bytes with a trailing newline, hidden)");
    }
}

#[test]
fn a_value_that_is_typed_on_the_choice_above_its_field_goes_into_that_field() {
    for keys in ["4npw<tab>copy", "4npw<tab><right>copy"] {
        play(keys).shows("(4 bytes, hidden)");
    }
}

#[test]
fn the_rotation_of_a_given_value_starts_in_its_field_and_the_arrows_still_choose() {
    with_given("db_password").keys(":db_password<enter>ryes").shows("(3 bytes, hidden)");
    assert!(with_given("db_password").keys(":db_password<enter>r<left>y").confirmed()[0].contains("--generate"));
}

#[test]
fn enter_leaves_the_fields_only_when_the_change_can_be_run() {
    let mut play = on(ScreenId::Secrets);
    play.act("new").keys("<enter>db_password");
    play.model.operation.as_mut().unwrap().plan.as_mut().unwrap().plan.refuse("the name is taken");
    play.keys("<enter>2<enter>");
    assert_eq!(shell(&play), "wardroom secret create db_password2 --generate 32");
    assert_eq!(play.keys("y").changes(), 1);
}

#[test]
fn a_rotation_keeps_the_length_of_a_generated_value() {
    let mut play = play("");
    let secret = play.model.cluster.secrets.get_mut("s-db_password").unwrap();
    secret.versions.iter_mut().for_each(|version| version.size = 40);
    play.recount();
    assert!(shell(play.keys(":db_password<enter>r")).contains("--generate 40"));
}

#[test]
fn a_typed_name_chooses_its_service_and_an_unknown_one_grants_nothing() {
    let mut play = with_given("db_password");
    play.keys(":db_password<enter>agateway<enter>y");
    play.shows("Services: no option matches what you typed");
    assert_eq!(play.changes(), 0);
    play.keys("<right>edge<enter>");
    assert!(shell(&play).ends_with(" edge"), "{}", shell(&play));
    play.plan();
    play.keys("pay");
    play.shows("no text field is selected");
    assert_eq!(play.changes(), 0);
}

#[test]
fn a_private_key_is_not_pasted_as_a_recipient() {
    let mut play = with_given("db_password");
    play.keys(":backup schedule<enter>");
    play.paste("AGE-SECRET-KEY-1QQQQ");
    play.shows("that is a private key");
    assert!(!play.screen().contains("1QQQQ"), "{}", play.screen());
}

#[test]
fn a_verb_that_is_cut_short_and_a_mistyped_list_are_understood() {
    let mut play = with_given("db_password");
    play.keys(":secrest<enter>");
    play.shows("did you mean secrets?");
    play.keys(":rot db_p<enter>");
    play.shows("Rotate db_password to v5");
}

#[test]
fn e_edits_a_config_and_leaves_a_secret_alone() {
    let mut play = play(":db_password<enter>ey");
    assert_eq!(play.changes(), 0);
    let mut config = play.model.cluster.secrets["s-db_password"].clone();
    config.name = "config/app".into();
    let version = config.current;
    play.model.cluster.secrets.remove(&config.id);
    play.model.cluster.secrets.insert(config.id.clone(), config);
    play.recount();
    play.keys("<esc>:config/app<enter>e");
    play.respond(Ok(Response::Config(ReadConfigResponse { data: b"port=80\n".to_vec(), version })));
    assert!(matches!(play.effects.last(), Some(Effect::Edit(_, text)) if text == b"port=80\n"));
    play.send(Msg::Edited(Ok(b"port=81\n".to_vec()))).plan();
    play.shows("+ port=81");
    play.keys("y");
    assert_eq!((play.confirmed(), play.input()), (vec!["config rotate app -".to_owned()], Some(&b"port=81\n"[..])));
}

#[test]
fn fields_mean_what_they_say() {
    for (keys, expected) in [
        ("4npw<tab><tab><tab><tab>90d", "--max-age 90d --rotate-generate 32 pw --generate 32"),
        ("4npw<tab><right><tab><tab><tab>90d", "create --max-age 90d pw -"),
        ("4npw<tab><tab><tab>room='rack 4'", "--label 'room=rack 4' pw"),
        ("4a<tab><tab>0400<tab>70:70", "uid=70,gid=70,mode=0400"),
    ] {
        let line = shell(&play(keys));
        assert!(line.contains(expected), "{keys}: {line}");
    }
    assert_eq!(
        on(ScreenId::Secrets).select("smtp_key").act("revoke").keys("smtp_key<enter>").changes(),
        1,
        "the name is typed at once"
    );
}

#[test]
fn labels_that_were_not_edited_stay_as_they_are() {
    for (keys, expected) in [("", Some("")), (" zone=eu", Some("--label-add zone=eu ")), (" a='b", None)] {
        let mut play = play("");
        let labels = [("room", "rack 4"), ("note", "it's\ta \"b\""), ("long", &"x".repeat(2_000))];
        for node in play.model.cluster.nodes.values_mut() {
            node.labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        }
        play.recount();
        play.open(ScreenId::Nodes).act("edit").keys(keys);
        match expected {
            Some(options) => assert_eq!(shell(&play), format!("wardroom node update {options}mgr-1")),
            None => assert_eq!(play.keys("<tab>y").changes(), 0, "{keys}"),
        }
    }
}

#[test]
fn a_change_to_several_objects_is_under_way_until_it_is_answered() {
    let mut play = on(ScreenId::Secrets);
    play.mark_all().act("rotate");
    assert_eq!(play.model.changes_under_way(), [0; 0]);
    let request_id = play.keys("y").last_job().0;
    assert_eq!(play.model.changes_under_way(), [request_id]);
    assert_eq!(play.keys("<esc>").model.changes_under_way(), [request_id]);
    play.ran(Vec::new());
    assert_eq!(play.model.changes_under_way(), [0; 0]);
}

#[test]
fn the_plan_warns_of_a_newline_after_a_pasted_password() {
    let mut play = on(ScreenId::Secrets);
    play.act("rotate").keys("<right><tab>");
    play.paste("c4n4ry\n");
    play.shows("the value ends with a newline");
    play.keys("<bksp>");
    play.hides("the value ends with a newline");
}

#[test]
fn one_esc_does_not_discard_a_typed_value() {
    let mut play = on(ScreenId::Secrets);
    play.act("rotate").keys("<right><tab>");
    play.paste(PEM).keys("<esc>");
    play.shows("press esc again");
    play.keys("<tab><esc>");
    play.shows("(private key, 4 lines, hidden)");
    play.keys("<esc>");
    assert!(play.model.operation.is_none());
    assert!(
        on(ScreenId::Secrets).act("rotate").back().model.operation.is_none(),
        "a page without input closes at once"
    );
}

#[test]
fn r_in_the_key_tree_rotates_the_selected_key() {
    assert_eq!(shell(on(ScreenId::Keys).down().keys("r")), "wardroom swarm dek --rotate");
    assert!(shell(on(ScreenId::Keys).last_row().keys("r")).starts_with("wardroom secret rotate"));
    assert!(shell(on(ScreenId::Keys).keys("r")).contains("unlock-key"));
}

#[test]
fn a_value_that_is_pasted_on_random_becomes_the_value() {
    let mut play = on(ScreenId::Secrets);
    play.act("new").keys("web_key<tab>");
    play.shows("--generate 32");
    play.paste(PEM);
    play.shows("(private key, 4 lines, hidden)");
    assert_eq!(shell(&play), "wardroom secret create web_key -");
}

#[test]
fn a_pasted_value_does_not_erase_a_generated_one_by_default() {
    let mut play = play(":db_password<enter>r");
    play.shows("Erase v4");
    play.paste("hunter2").shows("* keep it");
    assert_eq!(shell(&play), "wardroom secret rotate db_password -");
    assert_eq!(shell(play.keys("<tab> ")), "wardroom secret rotate db_password - --erase-old");
}

#[test]
fn a_refused_text_is_named_by_its_field() {
    let mut play = on(ScreenId::People);
    play.act("new").keys("zoe<tab><tab><tab><tab>soon");
    play.shows("Expires after: ");
    play.hides("invalid value");
}

#[test]
fn a_line_acts_on_no_other_cluster() {
    for option in ["--context staging", "--host unix:///other.sock", "--read-only"] {
        for command in ["secret rm smtp_key", "team rm shop"] {
            let mut play = play(&format!(":{command} {option}<enter>"));
            play.shows(if option == "--read-only" { "`:ro`" } else { "only to the current cluster" });
            play.keys("y");
            assert_eq!(play.changes(), 0, "{command} {option}");
        }
    }
}

#[test]
fn several_secrets_never_get_one_pasted_value() {
    let mut play = with_given("db_password");
    play.open(ScreenId::Secrets).mark_all().act("rotate").paste("hunter2").keys("<tab>y");
    play.shows("would get the same value");
    assert_eq!(play.changes(), 0);
}

#[test]
fn a_paste_outside_a_text_field_is_the_value() {
    let mut play = on(ScreenId::Secrets);
    play.act("new").keys("new_key<enter>");
    play.paste(PEM).shows("(private key, 4 lines, hidden)");
    play.keys("<enter>").paste(PEM).shows("(private key, 4 lines, hidden)");
}

#[test]
fn the_confirming_key_does_not_become_the_value() {
    let mut play = with_given("session_seed");
    play.keys("4").select("session_seed").keys("r<enter>y<enter>y");
    assert_eq!(play.changes(), 0);
    play.shows("the value was only \"y\"");
    play.hides("1 byte");
}
