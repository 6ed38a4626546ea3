//! Tests random keys, pastes and sizes: nothing panics, nothing is drawn outside the screen, and an idle model does not
//! change.

use proptest::prelude::*;
use ratatui::layout::{Position, Size};
use wardroom_api::{CallError, FeedEvent};

use super::play::{Play, empty, sized};
use crate::input::{Code, Key, char_key, ctrl, key};
use crate::model::Dirty;
use crate::msg::{Mouse, Msg};

const COMMON_KEYS: &str = "123456789rnapstyRDb:/?jdmwLie $fPU].+X";

fn any_key() -> impl Strategy<Value = Key> {
    let named = [
        Code::Enter,
        Code::Enter,
        Code::Esc,
        Code::Tab,
        Code::BackTab,
        Code::Backspace,
        Code::Up,
        Code::Down,
        Code::Left,
        Code::Right,
        Code::Home,
        Code::End,
        Code::PageUp,
        Code::PageDown,
        Code::Delete,
    ];
    prop_oneof![
        4 => (0x20..0x7f_u8).prop_map(|byte| char_key(char::from(byte))),
        2 => prop::sample::select(COMMON_KEYS.chars().collect::<Vec<_>>()).prop_map(char_key),
        1 => prop::sample::select(vec!['d', 'l', 'r', 'f', 'u', 'w', 'z']).prop_map(ctrl),
        4 => prop::sample::select(named.to_vec()).prop_map(key),
        1 => any::<char>().prop_map(char_key),
    ]
}

#[derive(Clone, Debug)]
enum Step {
    Key(Key),
    Paste(String),
    Size(u16, u16),
    Mouse(Mouse),
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => any_key().prop_map(Step::Key),
        1 => ".{0,12}".prop_map(Step::Paste),
        1 => (0..210_u16, 0..70_u16).prop_map(|(x, y)| Step::Mouse(Mouse::Click(Position::new(x, y)))),
        1 => prop::sample::select(vec![Mouse::WheelUp, Mouse::WheelDown]).prop_map(Step::Mouse),
        1 => (1..210_u16, 1..70_u16).prop_map(|(width, height)| Step::Size(width, height)),
    ]
}

/// Draws twice while the model is idle. Asserts that the screen is the same, and that no other frame is requested.
fn assert_settled(play: &mut Play) {
    let first = play.buffer();
    play.model.dirty = Dirty::No;
    let second = play.buffer();
    assert_eq!(first, second, "a second frame of the same model is different");
    assert_eq!(play.model.dirty, Dirty::No, "drawing requests another frame");
}

fn run(mut play: Play, steps: Vec<Step>) {
    for step in steps {
        match step {
            Step::Key(key) => {
                play.now_ms += 350;
                play.send(Msg::Key(key));
            }
            Step::Paste(text) => drop(play.paste(&text)),
            Step::Mouse(event) => drop(play.send(Msg::Mouse(event))),
            Step::Size(width, height) => drop(play.send(Msg::Resize(Size::new(width, height)))),
        }
        assert_settled(&mut play);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_keys_and_sizes_never_panic_and_settle(
        steps in prop::collection::vec(any_step(), 1..40),
        size in (1..200_u16, 1..60_u16),
    ) {
        run(sized(size, ""), steps);
    }

    #[test]
    fn the_keys_screen_accepts_any_keys(
        steps in prop::collection::vec(any_step(), 1..20),
        size in (1..200_u16, 1..60_u16),
    ) {
        run(sized(size, "3"), steps);
    }

    #[test]
    fn the_unlock_screen_accepts_any_keys(
        steps in prop::collection::vec(any_step(), 1..20),
        size in (1..200_u16, 1..60_u16),
    ) {
        let mut play = empty(size);
        let lost = FeedEvent::Lost(CallError::Locked("locked".into()));
        play.send(Msg::Feed(Box::new(lost)));
        run(play, steps);
    }

    #[test]
    fn an_empty_console_accepts_any_keys(steps in prop::collection::vec(any_step(), 1..20)) {
        run(empty((80, 24)), steps);
    }
}

#[test]
fn every_screen_draws_at_every_small_size() {
    for keys in super::hidden::SCREENS {
        let mut play = sized((80, 24), keys);
        for width in (1..90).step_by(4) {
            for height in 1..30 {
                play.send(Msg::Resize(Size::new(width, height)));
                play.buffer();
            }
        }
    }
}
