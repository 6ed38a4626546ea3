//! Updates lessons (interactive tutorials) in the old file format 1, whose keys were written for an earlier layout of
//! the console. This happens when the lesson is opened.
//!
//! What a letter or a menu digit means depends on the focused list, which is not always known in advance. So the keys
//! that a lesson presses by itself are looked up only at that moment. This module translates letters and menu digits
//! just in the keys that are displayed to the learner.

use super::{action, menu_entry};
use crate::input::{Key, KeyOverrides};
use crate::keymap::{Action, Context, bindings};
use crate::lesson::file::{Format, Goal, Lesson, Part};
use crate::model::{ListId, TABS};

/// Pairs of an old key sequence, as written in format 1 lessons, and the keys that reach the same place today. The
/// first matching row is used.
const ROUTES: &[(&str, &[&str])] = &[
    // Screen 1 used to have three panes, which tab cycled through: findings, secrets and services.
    ("1 tab tab", &["5"]),
    ("1 tab", &["1"]),
    ("1 . 1", &[":", "backup create", "enter"]),
    ("1 . 2", &[":", "checks", "enter"]),
    ("1 b", &[":", "backup create", "enter"]),
    ("1 f", &[":", "checks", "enter", "f"]),
    ("1 z", &[":", "checks", "enter", "z"]),
    ("1 enter", &[":", "checks", "enter", "enter"]),
    // The certificates used to be the second pane of screen 3.
    ("3 tab", &["3", "tab", "tab"]),
    ("3 x", &["9", "x"]),
    // Pressing a screen's digit again used to switch to that screen's next tab.
    ("3 3 3 3", &[":", "backups", "enter"]),
    ("3 3 3 n", NEW_TEAM),
    ("3 3 3", &[":", "teams", "enter"]),
    ("3 3", &["9"]),
    ("4 4 4 4 4", &[":", "due", "enter"]),
    ("4 4 4 4", &["4", "]", "]", "]"]),
    ("4 4 4", &["4", "]", "]"]),
    ("4 4", &["4", "]"]),
    ("5 5 5", &[":", "grants", "enter"]),
    ("5 5 n", NEW_STACK),
    ("5 5", &[":", "stacks", "enter"]),
    ("6 6", &["6", "n"]),
    ("7 7 7 7 7", &[":", "alerts", "enter"]),
    ("7 7 7 7", &[":", "checks", "enter"]),
    ("7 7 7", &[":", "refused", "enter"]),
    ("7 7", &[":", "everything", "enter"]),
    // Teams and stacks used to have their own lists, where `n` created one. Today they share a list with people and
    // services, where `n` creates a person or a service, so we type the command instead.
    (": teams enter n", NEW_TEAM),
    (":teams enter n", NEW_TEAM),
    (": stacks enter n", NEW_STACK),
    (":stacks enter n", NEW_STACK),
];
const NEW_TEAM: &[&str] = &[":", "team create", "enter"];
const NEW_STACK: &[&str] = &[":", "stack deploy", "enter"];

/// If the lesson is in the old file format, replaces the keys of its goals with the current ones.
pub fn translate(lesson: &mut Lesson) {
    if lesson.format == Format::First {
        lesson.goals.iter_mut().for_each(translate_goal);
    }
}

/// Updates the keys in a goal of an old lesson: those that demonstrate the solution (`show`), and those that are
/// displayed beside the task (`keys`). If the displayed keys change, adds a note to the hint.
fn translate_goal(goal: &mut Goal) {
    goal.show = translate_routes(&goal.show);
    let old_keys: Vec<String> = goal.keys.split_whitespace().map(str::to_owned).collect();
    let new_keys = translate_actions(&translate_routes(&old_keys));
    if new_keys == old_keys {
        return;
    }

    goal.keys = new_keys.join(" ");
    // The hint is free text, so we cannot replace the old keys in it. Append the current keys instead.
    let hint_parts = &mut goal.hint.0;
    if !hint_parts.is_empty() {
        let note = format!(" (This hint is for an earlier version. The keys are now: {})", goal.keys);
        hint_parts.push(Part::Text(note));
    }
}

/// Replaces the key sequences that led to a screen or page in earlier releases (`ROUTES`) with the current ones.
///
/// A sequence is replaced only at points where a list is known to have the focus. Elsewhere a form may be open, and the
/// same digits would be text for one of its fields.
fn translate_routes(mut steps: &[String]) -> Vec<String> {
    let mut translated = Vec::new();
    let mut is_on_list = true;
    while let [step, later_steps @ ..] = steps {
        if is_on_list && let Some((old_route, new_route)) = ROUTES.iter().find(|(old, _)| starts_with_route(steps, old))
        {
            translated.extend(new_route.iter().map(|step| (*step).to_owned()));
            steps = &steps[old_route.split(' ').count()..];
            is_on_list = false;
        } else {
            translated.push(step.clone());
            steps = later_steps;
            let returns_to_list = matches!(step.as_str(), "y" | "esc");
            let switches_screen = is_on_list && first_list_of_screen(step).is_some();
            is_on_list = returns_to_list || switches_screen;
        }
    }
    translated
}

fn starts_with_route(steps: &[String], route: &str) -> bool {
    steps.iter().take(route.split(' ').count()).eq(route.split(' '))
}

/// If `step`, a key in a lesson, is a digit that opens a screen, returns the list that then has the focus.
fn first_list_of_screen(step: &str) -> Option<ListId> {
    let tab = TABS.iter().find(|tab| step.parse() == Ok(tab.digit))?;
    tab.screen.lists().first().copied()
}

/// In a lesson's key sequence, replaces the letters and menu digits of earlier releases with the current keys.
///
/// Their meaning depends on the focused list. We know that list only if `steps` starts with a digit that opens a
/// screen, and only until a key may have moved the focus. Letters after that point are left unchanged.
fn translate_actions(mut steps: &[String]) -> Vec<String> {
    let mut translated = Vec::new();
    let mut focused_list = None;
    if let [digit, later_steps @ ..] = steps
        && let Some(list) = first_list_of_screen(digit)
    {
        translated.push(digit.clone());
        focused_list = Some(list);
        steps = later_steps;
    }

    while let [step, later_steps @ ..] = steps {
        match (step.as_str(), later_steps) {
            // The text of a filter is not a key, and stays as it is.
            ("/", [_, enter, after_filter @ ..]) if enter == "enter" => {
                translated.extend_from_slice(&steps[..3]);
                steps = after_filter;
            }
            // The dot opened the menu, and the digit chose one of its entries.
            (".", [digit, after_digit @ ..]) if digit.parse::<usize>().is_ok() => {
                let keys = focused_list.and_then(|list| keys_for_old_menu_entry(list, digit));
                translated.push(keys.unwrap_or_else(|| step.clone()));
                steps = after_digit;
                focused_list = None;
            }
            _ => {
                let keys = focused_list.and_then(|list| keys_for_old_key(list, step));
                translated.push(keys.unwrap_or_else(|| step.clone()));
                steps = later_steps;
                let is_movement = matches!(step.as_str(), "up" | "down" | "left" | "right" | "j" | "k" | "g" | "G");
                if !is_movement {
                    focused_list = None;
                }
            }
        }
    }
    translated
}

fn keys_for_old_key(list: ListId, key_name: &str) -> Option<String> {
    let old_action = action(list, Key::from_name(key_name)?)?;
    keys_for_action(list, old_action)
}

/// Returns the current keys for the entry that `digit` chose in this list's menu in earlier releases.
fn keys_for_old_menu_entry(list: ListId, digit: &str) -> Option<String> {
    // No cluster is at hand, so assume that the menu's conditional entries were not offered.
    let old_action = menu_entry(list, Key::from_name(digit)?, |_| false)?;
    keys_for_action(list, old_action)
}

/// Returns the default key of an action. If it has none, returns the key that opens the menu and the entry's label.
fn keys_for_action(list: ListId, action: Action) -> Option<String> {
    let list_bindings = bindings(&KeyOverrides::new(), Context::List(list), false);
    let (keys, binding) = list_bindings.into_iter().find(|(_, binding)| binding.action == action)?;
    Some(match keys.first() {
        Some(key) => key.name(),
        None => format!(". {}", binding.label),
    })
}
