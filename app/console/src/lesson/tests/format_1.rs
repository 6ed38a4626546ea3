//! Tests that lessons which were written for the screens of version 0.4 can still be done. The files beside this one
//! are lessons of that version, unchanged.

use super::{learning, press};
use crate::model::{ListId, ScreenId};
use crate::msg::Msg;
use crate::tests::play::Play;

const SIZE: (u16, u16) = (120, 40);

/// A lesson with one goal, whose keys are also the steps that the coach presses.
fn with_goal(keys: &str, until: &str) -> Play {
    let show: Vec<&str> = keys.split(' ').collect();
    let goal = format!("task = 'go'\nkeys = '{keys}'\nshow = {show:?}\nuntil = '{until}'\nhint = 'Press {keys}.'");
    learning(SIZE, &format!("title = 'Old'\nstory = 'Old.'\n[[goal]]\n{goal}"))
}

fn with_keys(keys: &str) -> Play {
    with_goal(keys, "cluster secrets = 0")
}

fn shown_keys(play: &Play) -> String {
    play.model.lesson_state.as_ref().unwrap().goal().unwrap().keys.clone()
}

/// Presses the keys that the goal shows. A word after the key of the menu is chosen there.
fn by_learner(mut play: Play) -> Play {
    let keys = shown_keys(&play);
    let script =
        match (keys.split_once(" . "), keys.strip_prefix(": ").and_then(|command| command.split_once(" enter"))) {
            (Some((before, word)), _) => format!("{before}{{{word}}}"),
            (_, Some((line, after))) => format!(":{line}<enter>{}", after.replace(' ', "")),
            _ => keys.replace("tab", "<tab>").replace(' ', ""),
        };
    play.keys(&script);
    play
}

fn by_lesson(mut play: Play) -> Play {
    press(&mut play, 2);
    while let Some(at_ms) = play.model.next_lesson_key_ms() {
        play.now_ms = at_ms;
        play.send(Msg::Tick).plan();
    }
    play
}

fn command(play: &Play) -> String {
    play.model.operation.as_ref().unwrap().page.shell_commands().join("\n")
}

#[test]
fn former_ways_lead_to_the_screens_that_conditions_name() {
    for (keys, screen) in [
        ("3 3", "people"),
        ("3 3 3", "teams"),
        ("3 3 3 3", "backups"),
        ("4 4", "configs"),
        ("4 4 4", "environments"),
        ("4 4 4 4", "sources"),
        ("4 4 4 4 4", "due"),
        ("5 5", "stacks"),
        ("5 5 5", "matrix"),
        ("6 6", "join"),
        ("7 7", "audit"),
        ("7 7 7", "audit"),
        ("7 7 7 7", "checks"),
        ("7 7 7 7 7", "alerts"),
        ("1 . 2", "checks"),
        ("1 tab", "cluster"),
        ("4 . 3", "leak db_password"),
    ] {
        for do_it in [by_learner, by_lesson] {
            let mut play = with_goal(keys, &format!("console screen = {screen}"));
            play.model.history.visit(ScreenId::Raft);
            let mut play = do_it(play);
            let screen = play.screen();
            assert_eq!(play.model.lesson_state.unwrap().goals_reached, 1, "{keys}\n{screen}");
        }
    }
}

#[test]
fn former_keys_open_the_same_pages() {
    for (keys, expected) in [
        ("3 3 x", "operator rm"),
        ("3 3 3 n", "team create"),
        ("5 5 n", "stack deploy"),
        ("4 4 n", "config create"),
        ("1 b", "backup create"),
        ("1 . 1", "backup create"),
        ("3 . 1", "swarm update --autolock"),
        ("3 a", "swarm update --autolock"),
        ("3 . 2", "swarm lock"),
        ("4 . 2", "secret rm"),
        ("4 D", "secret rm"),
        ("6 . 1", "node update --availability"),
        ("2 . 1", "swarm step-down"),
    ] {
        for do_it in [by_learner, by_lesson] {
            let line = command(&do_it(with_keys(keys)));
            assert!(line.contains(expected), "{keys}: {line}");
        }
    }
}

#[test]
fn tab_leads_to_the_same_part() {
    for do_it in [by_learner, by_lesson] {
        assert_eq!(do_it(with_keys("3 tab")).model.focused_list(), ListId::Certificates);
        assert_eq!(do_it(with_keys("3 tab tab")).model.focused_list(), ListId::Tokens);
    }
}

#[test]
fn digits_in_a_field_stay() {
    assert_eq!(command(&by_lesson(with_keys(": scale space api enter 3 3"))), "wardroom service scale api=33");
}

#[test]
fn a_hint_with_former_keys_names_the_present_ones() {
    let mut play = with_keys("3 3 x");
    press(&mut play, 1);
    play.shows("9 x)");
}

#[test]
fn the_keys_of_a_later_format_stay() {
    let lesson = include_str!("format_1/audit.toml").replace("7 n", "3 tab");
    assert_eq!(shown_keys(&learning(SIZE, &format!("format = 2\n{lesson}"))), "3 tab");
}

#[test]
fn the_lessons_of_that_version_open_their_pages() {
    for (text, goal, expected) in [
        (include_str!("format_1/audit.toml"), 1, "operator rm"),
        (include_str!("format_1/backup.toml"), 0, "backup create"),
        (include_str!("format_1/teams.toml"), 0, "team create"),
    ] {
        let mut play = learning(SIZE, text);
        let lesson_state = play.model.lesson_state.as_mut().unwrap();
        lesson_state.goals_reached = goal;
        // The hand-made cluster must not reach the goal before its keys are pressed.
        lesson_state.lesson.goals[goal].until = with_keys("1").model.lesson_state.unwrap().lesson.goals.remove(0).until;
        let line = command(&by_learner(play));
        assert!(line.contains(expected), "{line}");
    }
}
