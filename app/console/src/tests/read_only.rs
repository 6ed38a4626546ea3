//! Tests read-only sessions: keys that change the cluster are not offered, and are refused with a message.

use ratatui::layout::Size;

use super::play::{Play, empty, play};
use crate::model::{Model, Overlay};
use crate::options::{OperatorIdentity, TuiOptions};

/// The hand-made cluster in a session with these rights.
fn session(read_only: bool, role: Option<&'static str>) -> Play {
    let mut session = empty((80, 24));
    let myself = role.map(|role| OperatorIdentity { id: "o-jo".into(), role });
    session.model = Model::new("unix:///run/w.sock", Size::new(80, 24), session.now_ms).with_options(TuiOptions {
        read_only,
        myself,
        ..TuiOptions::default()
    });
    session.show(super::fixture::cluster());
    session
}

const CHANGES: [&str; 20] = [
    "4b",
    "4]n",
    "4]]]n",
    "5+",
    "9n",
    ":stack rm shop<enter>",
    "3r",
    "4n",
    "4r",
    "4x",
    "4a",
    "5n",
    "5x",
    "5s",
    "5b",
    "5m ",
    "6e",
    "6x",
    ":scale api 5<enter>",
    ":secret prune db_password<enter>",
];

#[test]
fn no_change_is_started() {
    for (read_only, role, words) in [
        (true, None, "this session was started with --read-only, which :rw cannot override"),
        (false, Some("viewer"), "a viewer cannot change the cluster"),
    ] {
        for keys in CHANGES {
            let mut play = session(read_only, role);
            play.keys(keys);
            assert!(play.model.operation.is_none() && play.changes() == 0, "{keys}");
            assert!(play.model.staged.is_empty());
            play.shows(words);
            play.shows("read-only");
        }
        let mut play = session(read_only, role);
        play.keys(":rw<enter>4r");
        assert!(play.model.operation.is_none());
        play.shows(words);
    }
}

#[test]
fn the_same_keys_open_pages_in_sessions_with_more_rights() {
    for keys in CHANGES {
        let mut play = session(false, Some("admin"));
        play.keys(keys);
        let answered =
            play.model.operation.is_some() || !play.model.staged.is_empty() || !play.model.messages.is_empty();
        assert!(answered, "{keys}");
    }
}

#[test]
fn the_help_lists_no_keys_that_change_the_cluster() {
    let shown = |play: &Play| match &play.model.overlay {
        Some(Overlay::Page(page)) => page.lines.iter().map(crate::widgets::Text::to_plain_string).collect::<String>(),
        _ => panic!(),
    };
    let word = "give the secret a new value";
    assert!(shown(&play("4?")).contains(word));
    let mut play = session(true, None);
    play.keys("4?");
    assert!(!shown(&play).contains(word));
}

#[test]
fn read_only_mode_can_be_turned_on_and_off() {
    let mut play = play(":ro<enter>4r");
    play.shows("this session is read-only; type :rw to allow changes");
    play.keys(":rw<enter>r");
    assert!(play.model.operation.is_some());
}

#[test]
fn the_menu_offers_no_change() {
    for tab in crate::rows::tabs::all() {
        let mut play = session(true, None);
        play.keys(&format!(":{}<enter>.", tab.name.to_lowercase()));
        let offers = crate::keymap::menu(&play.model);
        assert!(offers.iter().all(|offer| !offer.binding.writes), "{}", tab.name);
    }
}
