//! Tests the unlock screen: it opens automatically, accepts keys and shares, never shows them, and closes after the
//! unlock.

use ratatui::layout::Size;
use wardroom_api::v1::{Confidential, LockStatus, LockedManager};
use wardroom_api::{CallError, FeedEvent};

use super::play::{Play, assert_no_canary, empty, play, sized};
use super::steps::on;
use crate::effect::Effect;
use crate::model::ScreenId;
use crate::msg::Msg;
use crate::operations::{Call, Response};
use crate::theme::Tone;

const KEY: &str = "SWMKEY-1-c4n4ryKEYc4n4ryKEYc4n4ryKEYc4n4ryKEYc4n4r";
const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used.";

fn refused(play: &mut Play) {
    let lost = FeedEvent::Lost(CallError::Locked(LOCKED.into()));
    play.send(Msg::Feed(Box::new(lost)));
}

fn facts(names: &[&str]) -> LockStatus {
    let manager = |name: &&str| LockedManager {
        node_id: format!("id-{name}"),
        hostname: (*name).into(),
        unlock_key_epoch: 7,
        unlock_key_check: "9f2c11aa".into(),
    };
    LockStatus {
        locked: !names.is_empty(),
        cluster_id: "c0".into(),
        managers: names.iter().map(manager).collect(),
        ..LockStatus::default()
    }
}

fn respond_with(play: &mut Play, facts: LockStatus) {
    play.respond(Ok(Response::Lock(facts)));
}

/// A console whose manager is locked.
fn locked(size: (u16, u16)) -> Play {
    let mut play = empty(size);
    refused(&mut play);
    assert_eq!(play.last_call().1, &Call::GetLock);
    respond_with(&mut play, facts(&["mgr-1"]));
    play
}

#[test]
fn a_locked_manager_shows_which_key_it_needs() {
    insta::assert_snapshot!(locked((80, 24)).screen(), @r"
     wardroom  unix:///run/w.sock                                          x locked


    |mgr-1 is locked --------------------------------------------------------------

     +- mgr-1 --------------+
     |       ! locked       |
     |     %%%%%%%%%%%%     |
     |  needs unlock key 7  |
     `----------------------'

     Other machines keep their programs and files. Nothing can change unless more
     than half of the managers are unlocked.

     Unlock key
                 Paste the key (SWMKEY-1-...), or one share at a time.

     In a shell  $ wardroom swarm unlock




     ! the connected manager is locked
     enter unlock  esc clear the field
    ");
    insta::assert_snapshot!(locked((40, 10)).screen(), @r"
     wardroom  unix:///run/w.sock  x locked

    |mgr-1 is locked ----------------------
     mgr-1 needs unlock key 7
     Unlock key



     ! the connected manager is locked
     enter unlock  esc clear the field
    ");
}

#[test]
fn the_unlock_screen_fits_large_and_small_terminals() {
    let mut play = empty((120, 40));
    refused(&mut play);
    play.shows("asking the manager ...");
    respond_with(&mut play, facts(&["mgr-1", "mgr-2", "mgr-3"]));
    play.send(Msg::Resize(Size::new(40, 10)));
    play.shows("mgr-1 needs unlock key");
    play.send(Msg::Resize(Size::new(120, 40)));
}

#[test]
fn the_key_unlocks_the_manager_and_the_previous_screen_returns() {
    let mut play = on(ScreenId::Secrets);
    play.down();
    refused(&mut play);
    respond_with(&mut play, facts(&["mgr-1"]));
    play.shows(" is locked -");
    for character in KEY.chars() {
        play.keys(&character.to_string());
        assert_no_canary(&mut play);
    }
    play.shows("(50 bytes, hidden)");
    play.keys("<enter>");
    let Call::Unlock(request) = play.last_call().1 else { panic!("{:?}", play.effects) };
    assert_eq!(request.key, Some(Confidential::new(KEY.as_bytes().to_vec())));
    assert!(play.model.lock.as_ref().unwrap().input.is_empty(), "it is wiped at once");
    assert_no_canary(&mut play);
    play.shows("(sent, waiting for a response)");
    respond_with(&mut play, facts(&[]));
    play.shows("unlocked: loading the log");
    assert!(matches!(play.effects.last(), Some(Effect::Reconnect)));
    play.send(Msg::Feed(Box::new(FeedEvent::Connected)));
    assert!(play.model.lock.is_none());
    play.shows("db_password");
    play.shows("the manager is unlocked");
    assert_no_canary(&mut play);
}

#[test]
fn shares_are_collected_one_by_one() {
    let mut play = locked((80, 24));
    for have in 1..=2 {
        play.paste(&format!(" SWMSHARE-1-c4n4ry{have}\r\n"));
        assert_no_canary(&mut play);
        play.now_ms += 1000;
        play.keys("<enter>");
        assert!(matches!(play.last_call().1, Call::Unlock(_)));
        let mut progress = facts(&["mgr-1"]);
        progress.shares_have = have;
        progress.shares_need = 3;
        respond_with(&mut play, progress);
        play.shows(&format!("{have} of 3"));
    }
    play.send(Msg::Resize(Size::new(40, 10)));
    // Another client sends the third share.
    refused(&mut play);
    assert_eq!(play.last_call().1, &Call::GetLock);
    respond_with(&mut play, facts(&[]));
    assert!(matches!(play.effects.last(), Some(Effect::Reconnect)));
}

#[test]
fn after_wrong_keys_the_next_attempt_has_to_wait() {
    let mut play = locked((80, 24));
    play.paste(KEY);
    play.now_ms += 1000;
    play.keys("<enter>");
    play.respond(Err(CallError::PermissionDenied("swarm could not be unlocked: invalid key provided".into())));
    play.shows("swarm could not be unlocked: invalid key provided");
    assert!(!play.screen().contains("use an account"), "it is not about accounts");
    assert_eq!(play.last_call().1, &Call::GetLock, "the console asks how long it has to wait");
    let mut wrong = facts(&["mgr-1"]);
    wrong.wrong = 4;
    wrong.wait_ms = 8000;
    respond_with(&mut play, wrong);
    play.paste(KEY);
    play.now_ms += 1000;
    let calls = play.changes();
    play.keys("<enter>");
    assert_eq!(play.changes(), calls, "the key is not sent too early");
    play.shows("too soon after the last attempt");
    assert!(!play.model.lock.as_ref().unwrap().input.is_empty(), "the typed key is kept");
    let end = play.model.next_change_ms(play.now_ms).unwrap();
    assert!(end - play.now_ms > 1000, "one deadline at the end, and none before");
    play.now_ms = end;
    play.send(Msg::Tick);
    assert_eq!(play.model.next_change_ms(play.now_ms), None);
    play.shows("4 wrong keys");
    play.keys("<enter>");
    assert!(matches!(play.last_call().1, Call::Unlock(_)));
    play.respond(Err(CallError::Unavailable("too many wrong keys: wait 16 s".into())));
    play.shows("too many wrong keys: wait 16 s");
    assert_no_canary(&mut play);
}

#[test]
fn invalid_input_is_neither_shown_nor_sent() {
    let mut play = locked((80, 24));
    let calls = play.changes();
    for (rubbish, words) in [
        ("c4n4ry", "keys start with SWMKEY-1-, shares with SWMSHARE-1-"),
        ("c4n4ry and more", "has only ASCII letters"),
        ("c4n4ry\x1b[2J", "has only ASCII letters"),
        ("  \r\n", "the paste was empty"),
        (&"c4n4ry".repeat(1000), "too long for an unlock key"),
    ] {
        play.paste(rubbish);
        play.now_ms += 1000;
        assert_no_canary(&mut play);
        if play.model.lock.as_ref().unwrap().input.is_empty() {
            play.shows(words);
        }
        play.keys("<enter>");
        assert!(play.model.lock.as_ref().unwrap().input.is_empty());
        assert_eq!(play.changes(), calls, "{words}");
        if rubbish == "c4n4ry" {
            play.shows("not an unlock key");
        }
    }
    play.keys("<enter>");
    play.shows("type or paste the unlock key, or one of its shares");
    play.keys("ab c<bksp><ctrl-w>");
    assert!(play.model.lock.as_ref().unwrap().input.is_empty());
}

#[test]
fn no_other_screen_opens_while_the_manager_is_locked() {
    let mut play = on(ScreenId::Secrets);
    play.act("rotate").keys("<right><tab>");
    play.keys("c4n4ry");
    refused(&mut play);
    respond_with(&mut play, facts(&["mgr-1"]));
    assert_no_canary(&mut play);
    assert!(play.model.operation.as_ref().unwrap().page.typed_value().unwrap().is_empty());
    play.keys(":q<enter>");
    assert!(play.model.overlay.is_none() && play.changes() == 0);
    play.keys("<ctrl-w>");
    play.paste(KEY);
    play.now_ms += 1000;
    play.keys("<ctrl-z>");
    assert!(play.model.lock.as_ref().unwrap().input.is_empty(), "suspended: wiped");
    play.keys("<ctrl-c>");
    play.shows("press ctrl-c again to quit");
    play.keys("<ctrl-c>");
    assert!(matches!(play.effects.last(), Some(Effect::Quit)));
}

#[test]
fn a_repeated_refusal_draws_nothing() {
    let mut play = locked((80, 24));
    play.model.dirty = crate::model::Dirty::No;
    refused(&mut play);
    respond_with(&mut play, facts(&["mgr-1"]));
    assert_eq!(play.model.dirty, crate::model::Dirty::No);
}

#[test]
fn a_lost_manager_is_not_shown_as_locked() {
    let mut play = locked((80, 24));
    let gone = FeedEvent::Lost(CallError::Unavailable("connection reset".into()));
    play.send(Msg::Feed(Box::new(gone)));
    assert!(play.model.lock.is_none());
    play.shows("connection reset");
    refused(&mut play);
    play.shows(" is locked -");
}

#[test]
fn a_manager_that_is_being_unlocked_may_be_gone_for_a_moment() {
    let mut play = locked((80, 24));
    play.paste(KEY);
    play.now_ms += 1000;
    play.keys("<enter>");
    respond_with(&mut play, facts(&[]));
    let gone = FeedEvent::Lost(CallError::Unavailable("connection reset".into()));
    play.send(Msg::Feed(Box::new(gone)));
    play.shows("unlocked: loading the log");
    play.send(Msg::Feed(Box::new(FeedEvent::Connected)));
    assert!(play.model.lock.is_none());
}

#[test]
fn a_call_to_a_locked_manager_opens_the_unlock_screen() {
    let mut play = on(ScreenId::Keys);
    play.act("rotate").confirm();
    play.fail(CallError::Locked(LOCKED.into()));
    play.shows(" is locked -");
}

#[test]
fn a_read_only_session_cannot_unlock() {
    let mut play = play(":ro<enter>");
    refused(&mut play);
    respond_with(&mut play, facts(&["mgr-1"]));
    let calls = play.changes();
    play.paste(KEY);
    play.now_ms += 1000;
    play.keys("<enter>");
    assert_eq!(play.changes(), calls);
    play.shows("this session is read-only: run `wardroom swarm unlock`");
    assert_no_canary(&mut play);
}

#[test]
fn managers_with_another_key_are_asked_for_next() {
    let mut play = sized((80, 24), "");
    refused(&mut play);
    respond_with(&mut play, facts(&["mgr-1", "mgr-2", "mgr-3"]));
    play.paste(KEY);
    play.now_ms += 1000;
    play.keys("<enter>");
    respond_with(&mut play, facts(&["mgr-3"]));
    play.shows("2 managers unlocked; 1 more need a different key");
}

#[test]
fn names_from_outside_are_cleaned() {
    let mut play = locked((80, 24));
    let mut hostile = facts(&["evil\x1b[2J\u{202e}"]);
    hostile.managers[0].unlock_key_check = "\x07".into();
    refused(&mut play);
    respond_with(&mut play, hostile);
    let screen = play.screen();
    assert!(screen.contains("evil"), "{screen}");
    assert!(!screen.contains(['\x1b', '\x07', '\u{202e}']), "{screen}");
}

#[test]
fn every_size_is_drawn() {
    let mut play = locked((80, 24));
    let mut many = facts(&["a", "b", "c", "d", "e", "f", "g"]);
    many.shares_have = 1;
    many.shares_need = 3;
    many.wrong = 9;
    many.wait_ms = 60_000;
    refused(&mut play);
    respond_with(&mut play, many);
    for width in (1..130).step_by(7) {
        for height in 1..45 {
            play.send(Msg::Resize(Size::new(width, height)));
            play.screen();
        }
    }
}

#[test]
fn the_unlock_screen_keeps_its_colours_while_the_cluster_data_is_old() {
    let mut play = play("");
    refused(&mut play);
    respond_with(&mut play, facts(&["mgr-1"]));
    let screen = play.screen();
    let (y, line) = (0..).zip(screen.lines()).find(|(_, line)| line.contains("! locked")).unwrap();
    let x = u16::try_from(line.find('!').unwrap()).unwrap();
    assert_eq!(Some(play.buffer()[(x, y)].fg), play.theme.style(Tone::Warning).fg);
}
