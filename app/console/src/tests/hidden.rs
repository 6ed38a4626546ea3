//! Tests that values, tokens and keys are never shown, and that names cannot control the terminal.

use wardroom_api::v1::{Confidential, GetUnlockKeyResponse, JoinTokenResponse, Node};
use wardroom_view::testing;

use super::play::{Play, assert_no_canary, play, sized};
use super::steps::on;
use crate::effect::Effect;
use crate::model::Overlay;
use crate::model::ScreenId;
use crate::msg::Msg;
use crate::operations::{Call, Response};

const CANARY: &str = "c4n4ryVALUE";
pub const SCREENS: [&str; 34] = [
    "1",
    "2",
    "3",
    "4",
    "4<enter>",
    "4<enter><tab>",
    "4<enter>w",
    "4d",
    "4r",
    "4x",
    "4a",
    "5",
    "5<enter>",
    "5m",
    "5m ",
    "5m y",
    "5s",
    "5l",
    "5n",
    "6",
    "6<enter>",
    "6{show a join token}",
    "6{drain}",
    "6e",
    "7",
    "7d",
    "8",
    "8<enter>",
    ":rotate ",
    "?",
    "3r",
    "1{back up}",
    "2{step down}",
    "1d",
];

#[test]
fn a_typed_or_pasted_value_shows_nowhere() {
    for begin in ["4nnew<tab><right><tab>", "4r<right><tab>"] {
        let mut play = play(begin);
        for character in CANARY.chars() {
            play.keys(&character.to_string());
            assert_no_canary(&mut play);
        }
        play.shows("(11 bytes, hidden)");
        play.paste(CANARY);
        play.shows("(22 bytes, hidden)");
        play.keys("<tab><tab><tab><tab>y");
        assert_no_canary(&mut play);
        play.keys("<esc>");
        assert_no_canary(&mut play);
    }
}

#[test]
fn a_private_key_in_the_wrong_field_is_refused_and_not_shown() {
    let key = format!("-----BEGIN PRIVATE KEY-----\r{CANARY}\r-----END PRIVATE KEY-----\r");
    for begin in ["4n", ":", "4/", "4Gx"] {
        let mut play = play(begin);
        play.paste(&key);
        assert_no_canary(&mut play);
    }
}

#[test]
fn suspending_or_choosing_another_source_wipes_the_value() {
    let typed = |play: &Play| play.model.operation.as_ref().unwrap().page.typed_value().unwrap().len();
    let mut play = on(ScreenId::Secrets);
    play.act("new").keys("new<tab><right><tab>");
    play.keys(CANARY);
    assert_eq!(typed(&play), 11);
    play.keys("<ctrl-z>");
    assert_eq!(typed(&play), 0);
    play.keys(CANARY).keys("<shift-tab><left>");
    assert_eq!(typed(&play), 0);
}

#[test]
fn names_never_control_the_terminal() {
    let hostile = "evil\x1b[2J\x07\u{202e}txt\u{200b}\u{9b}31m\r\n";
    for size in [(80, 24), (120, 40), (50, 12)] {
        for keys in SCREENS {
            let mut play = sized(size, "");
            let view = &mut play.model.cluster;
            let rename = |name: &mut String| *name = hostile.to_owned();
            view.secrets.values_mut().for_each(|secret| rename(&mut secret.name));
            view.nodes.values_mut().for_each(|node: &mut Node| rename(&mut node.hostname));
            view.services
                .values_mut()
                .filter_map(|service| service.spec.as_mut())
                .for_each(|spec| rename(&mut spec.name));
            view.file_records.values_mut().for_each(|file_record| rename(&mut file_record.task_name));
            view.audit.values_mut().for_each(|record| rename(&mut record.object));
            view.cluster.iter_mut().for_each(|cluster| rename(&mut cluster.name));
            play.keys(keys);
            for cell in play.buffer().content() {
                let clean = |c: char| {
                    let hides = ('\u{200b}'..='\u{200f}').contains(&c) || ('\u{202a}'..='\u{202e}').contains(&c);
                    !c.is_control() && !hides
                };
                assert!(cell.symbol().chars().all(clean), "{keys}: {:?}", cell.symbol());
            }
        }
    }
}

#[test]
fn similar_looking_names_are_shown_differently() {
    let mut play = on(ScreenId::Secrets);
    let twin = testing::secret("s-twin", "db_pass\u{200b}word");
    play.model.cluster.secrets.insert(twin.id.clone(), twin);
    play.recount();
    let screen = play.screen();
    let names = screen.lines().filter_map(|line| line.get(1..)?.split_whitespace().next());
    assert_eq!(names.filter(|name| name.starts_with("db_pass") && *name != "db_password").count(), 1, "{screen}");
}

#[test]
fn keys_right_after_a_paste_are_dropped() {
    let mut play = on(ScreenId::Secrets);
    play.paste("x");
    play.burst(":q<enter><ctrl-c><ctrl-c>");
    assert!(play.effects.is_empty() && play.model.overlay.is_none());
}

#[test]
fn no_single_key_changes_the_cluster() {
    // `p` pauses a rotation without a question, so the map is tried on a secret that is not being rotated.
    for screen in ["1j", "1<right>", "2", "3", "4", "5", "5<enter>", "5m", "6", "6<enter>", "7", "8<tab>", "5l"] {
        for byte in 0x20..0x7f_u8 {
            for key in [format!("{}", char::from(byte)), format!("<ctrl-{}>", char::from(byte))] {
                let mut play = play(screen);
                play.keys(&key).keys("<enter>");
                assert_eq!(play.changes(), 0, "{screen} {key}: {:?}", play.effects);
            }
        }
    }
}

fn token() -> Confidential {
    Confidential::new(b"SWMTKN-1-c4n4ry".to_vec())
}

fn bring(play: &mut Play) {
    let response = match play.last_call().1 {
        Call::GetUnlockKey(_) => {
            Response::UnlockKey(GetUnlockKeyResponse { key: Some(token()), epoch: 8, ..Default::default() })
        }
        _ => Response::JoinToken(JoinTokenResponse {
            token: Some(token()),
            address: "10.0.0.2:2377".into(),
            ..Default::default()
        }),
    };
    play.respond(Ok(response));
}

#[test]
fn a_token_is_shown_for_30_seconds_and_then_wiped() {
    for keys in ["6{show a join token}y", "3{show the unlock key}y"] {
        let mut play = play(keys);
        bring(&mut play);
        play.shows("SWMTKN-1-c4n4ry");
        play.shows("hidden again in 30 s");
        let texts = format!("{:?} {:?}", play.model, play.effects);
        assert!(!texts.contains("c4n4ry"), "{texts}");
        play.keys("c");
        assert!(matches!(play.effects.last(), Some(Effect::CopyConfidential(_))));
        let next = play.model.next_change_ms(play.now_ms).unwrap();
        assert!(next - play.now_ms <= 1000, "it counts");
        play.now_ms += 31_000;
        play.send(Msg::Tick);
        play.shows("it is hidden again");
        assert_no_canary(&mut play);
    }
}

#[test]
fn any_action_hides_a_token_at_once() {
    for keys in ["<esc>", "q", "<ctrl-z>", "<ctrl-c>"] {
        let mut play = on(ScreenId::Nodes);
        play.act("show a join token").confirm();
        bring(&mut play);
        play.keys(keys);
        assert_no_canary(&mut play);
    }
    let mut play = on(ScreenId::Nodes);
    play.act("show a join token").keys("y<esc>");
    bring(&mut play);
    assert_no_canary(&mut play);
}

#[test]
fn the_user_confirms_the_new_unlock_key() {
    let mut play = on(ScreenId::Keys);
    play.act("show the unlock key").confirm();
    bring(&mut play);
    play.keys("y");
    assert!(matches!(play.last_call().1, Call::KeepUnlockKey(8)));
    play.respond(Ok(Response::UnlockKeyKept));
    assert!(play.model.overlay.is_none());
    play.shows("the unlock key is confirmed");
}

#[test]
fn an_answer_that_is_not_a_token_is_not_shown() {
    let mut play = on(ScreenId::Nodes);
    play.act("show a join token").confirm();
    let token = Some(Confidential::new(b"SWMTKN\x1b[2J".to_vec()));
    play.respond(Ok(Response::JoinToken(JoinTokenResponse { token, ..Default::default() })));
    play.shows("the manager's response is not a token or key");
    assert!(matches!(play.model.overlay, Some(Overlay::Reveal(_))));
}
