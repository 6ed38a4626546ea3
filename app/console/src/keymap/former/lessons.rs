//! Translates the keys of a lesson in format 1 to the present screens, once, when the lesson is opened.
//!
//! What a letter or an entry of the menu means depends on the list, which is not always known before the lesson runs.
//! So the coach looks those up when it presses them, and here only the keys that a goal shows are replaced.

use super::{action, menu_entry};
use crate::input::{Key, KeyOverrides};
use crate::keymap::{Action, Context, bindings};
use crate::lesson::file::{Format, Goal, Lesson, Part};
use crate::model::{ListId, TABS};

/// The former ways to a list, and the present ones. The first row that fits counts.
const WAYS: &[(&str, &[&str])] = &[
    // The first part of screen 1 had the findings, the second the secrets, the third the services.
    ("1 tab tab", &["5"]),
    ("1 tab", &["1"]),
    ("1 . 1", &[":", "backup create", "enter"]),
    ("1 . 2", &[":", "checks", "enter"]),
    ("1 b", &[":", "backup create", "enter"]),
    ("1 f", &[":", "checks", "enter", "f"]),
    ("1 z", &[":", "checks", "enter", "z"]),
    ("1 enter", &[":", "checks", "enter", "enter"]),
    // The certificates were the second part of screen 3.
    ("3 tab", &["3", "tab", "tab"]),
    ("3 x", &["9", "x"]),
    // A repeated digit led to the next tab.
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
    // Teams and stacks had lists of their own. Where they are now, `n` creates a person or a service.
    (": teams enter n", NEW_TEAM),
    (":teams enter n", NEW_TEAM),
    (": stacks enter n", NEW_STACK),
    (":stacks enter n", NEW_STACK),
];
const NEW_TEAM: &[&str] = &[":", "team create", "enter"];
const NEW_STACK: &[&str] = &[":", "stack deploy", "enter"];

pub fn translate(lesson: &mut Lesson) {
    if lesson.format == Format::First {
        lesson.goals.iter_mut().for_each(translate_goal);
    }
}

fn translate_goal(goal: &mut Goal) {
    goal.show = with_present_ways(&goal.show);
    let former: Vec<String> = goal.keys.split_whitespace().map(str::to_owned).collect();
    let present = with_present_actions(&with_present_ways(&former));
    if present == former {
        return;
    }
    goal.keys = present.join(" ");
    // The hint is prose, so it cannot be translated.
    if !goal.hint.0.is_empty() {
        let note = format!(" (This hint is for an earlier version. The keys are now: {})", goal.keys);
        goal.hint.0.push(Part::Text(note));
    }
}

/// Replaces a way only where a list is sure to get its keys. Elsewhere a digit may be the input of a field.
fn with_present_ways(mut steps: &[String]) -> Vec<String> {
    let mut present = Vec::new();
    let mut is_on_list = true;
    while let [step, rest @ ..] = steps {
        let way = WAYS.iter().find(|(former, _)| is_on_list && begins_with(steps, former));
        if let Some((former, way)) = way {
            present.extend(way.iter().map(|step| (*step).to_owned()));
            steps = &steps[former.split(' ').count()..];
            is_on_list = false;
        } else {
            present.push(step.clone());
            steps = rest;
            is_on_list = matches!(step.as_str(), "y" | "esc") || (is_on_list && first_list(step).is_some());
        }
    }
    present
}

fn begins_with(steps: &[String], way: &str) -> bool {
    steps.iter().take(way.split(' ').count()).eq(way.split(' '))
}

/// The list that gets the keys after this digit.
fn first_list(step: &str) -> Option<ListId> {
    let tab = TABS.iter().find(|tab| step.parse() == Ok(tab.digit))?;
    tab.screen.lists().first().copied()
}

/// Replaces former letters, and the digits of the menu, as far as it is known which list gets them.
fn with_present_actions(mut steps: &[String]) -> Vec<String> {
    let mut present = Vec::new();
    let mut list = None;
    if let [digit, rest @ ..] = steps
        && let Some(first) = first_list(digit)
    {
        present.push(digit.clone());
        (list, steps) = (Some(first), rest);
    }
    while let [step, rest @ ..] = steps {
        match (step.as_str(), rest) {
            ("/", [_, enter, after @ ..]) if enter == "enter" => {
                present.extend_from_slice(&steps[..3]);
                steps = after;
            }
            (".", [digit, after @ ..]) if digit.parse::<usize>().is_ok() => {
                let keys = list.take().and_then(|list| keys_of_entry(list, digit));
                present.push(keys.unwrap_or_else(|| step.clone()));
                steps = after;
            }
            _ => {
                let keys = list.and_then(|list| keys_of(list, action(list, Key::named(step)?)?));
                present.push(keys.unwrap_or_else(|| step.clone()));
                steps = rest;
                if !matches!(step.as_str(), "up" | "down" | "left" | "right" | "j" | "k" | "g" | "G") {
                    list = None;
                }
            }
        }
    }
    present
}

fn keys_of_entry(list: ListId, digit: &str) -> Option<String> {
    keys_of(list, menu_entry(list, Key::named(digit)?, |_| false)?)
}

/// The key of an action, or else the key of the menu and the word to choose there.
fn keys_of(list: ListId, action: Action) -> Option<String> {
    let all = bindings(&KeyOverrides::new(), Context::List(list), false);
    let (keys, binding) = all.into_iter().find(|(_, binding)| binding.action == action)?;
    Some(match keys.first() {
        Some(key) => key.name(),
        None => format!(". {}", binding.word),
    })
}
