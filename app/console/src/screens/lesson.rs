//! Draws the lesson: beside the screen if the terminal is wide enough, otherwise on a few lines below it.

use ratatui::layout::Rect;

use super::Canvas;
use crate::input::Key;
use crate::keymap::{self, Action};
use crate::lesson::{LESSONS, file};
use crate::model::Model;
use crate::model::lesson_state::{LessonStage, LessonState};
use crate::model::size::{LESSON_AT_SIDE_FROM, LESSON_WIDTH};
use crate::rows::lesson::facts;
use crate::rows::lesson::prose_text;
use crate::theme::{Tint, symbol};
use crate::widgets::warning;
use crate::widgets::{SafeText, Text, accent, bad, below, dim, good, key, plain, strong, to_u16, wrap};

/// The most lines that a lesson takes below the screen.
const LINES_MAX: u16 = 7;
/// The title and the keys.
const FRAME_LINES: u16 = 2;
/// The name of a row begins at most so far from the left edge, after its symbol.
const NAME_INDENT: u16 = 3;
const KEYS: [&str; 5] = ["F1", "F2", "F3", "F4", "F5"];

/// Splits off the room for the lesson.
pub fn split(model: &Model, area: Rect) -> [Rect; 2] {
    let none = Rect { height: 0, ..area };
    match model.shown_lesson() {
        Some(_) if area.width >= LESSON_AT_SIDE_FROM => {
            let width = area.width - LESSON_WIDTH;
            [Rect { width, ..area }, Rect { x: area.x + width, width: LESSON_WIDTH, ..area }]
        }
        Some(lesson_state) if area.height > 2 * LINES_MAX => {
            let text = short(model, lesson_state, usize::from(area.width.saturating_sub(2)));
            let lines = LINES_MAX.min(to_u16(text.len()).saturating_add(FRAME_LINES));
            let height = area.height - lines;
            [Rect { height, ..area }, Rect { y: area.y + height, height: lines, ..area }]
        }
        _ => [area, none],
    }
}

/// What the header shows instead of the cluster's name.
pub fn heading(model: &Model) -> Option<String> {
    let lesson_state = model.lesson_state.as_ref()?;
    Some(
        lesson_state
            .number
            .map_or_else(|| "lesson".to_owned(), |number| format!("lesson {number} of {}", LESSONS.len())),
    )
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(lesson_state) = model.shown_lesson().filter(|_| area.height > 0) else { return };
    let is_at_side = area.height > LINES_MAX;
    let number = lesson_state.number.map_or_else(String::new, |number| format!("{number} {} ", symbol::NOTHING));
    let progress = match (&lesson_state.stage, lesson_state.lesson.minutes) {
        (LessonStage::Confirming, Some(minutes)) => format!("{minutes} min"),
        (LessonStage::Ended, _) => "finished".to_owned(),
        _ => format!("goal {} of {}", lesson_state.reached + 1, lesson_state.lesson.goals.len()),
    };
    // A long title leaves room for the progress.
    let room = usize::from(area.width).saturating_sub(progress.len() + 6);
    let title = SafeText::new(&format!("{number}{}", lesson_state.lesson.title)).cut(room);
    let inner = canvas.section(area, title, dim(progress), false);
    let inner = if is_at_side { below(inner, 1) } else { inner };
    let width = usize::from(inner.width.saturating_sub(2));
    let mut lines = if is_at_side { page(model, lesson_state, width, true) } else { short(model, lesson_state, width) };
    let keys = keys(model, lesson_state, width);
    let room = usize::from(inner.height).saturating_sub(if is_at_side { keys.len() + 2 } else { 1 });
    if lines.len() > room && is_at_side {
        lines = page(model, lesson_state, width, false);
    }
    if lines.len() > room && is_at_side {
        lines = short(model, lesson_state, width);
    }
    lines.truncate(room);
    if is_at_side {
        lines.extend([Text::default(), Text::default()]);
    } else {
        lines.resize(room, Text::default());
    }
    lines.extend(keys);
    canvas.lines(inner, lines);
}

/// Marks the one row that the goal tells the learner to look at. The screen has to be drawn in `area` already.
pub fn highlight(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(goal) = model.shown_lesson().and_then(LessonState::latest_goal) else { return };
    // The first row that has the text as its name, or else the first that has it anywhere.
    let places = canvas.find(area, prose_text(model, &goal.look).trim());
    if let Some(place) = places.into_iter().min_by_key(|place| place.x > area.x + NAME_INDENT) {
        canvas.tint(place, Tint::Warning);
        canvas.text((area.x, place.y), 1, warning(symbol::RIGHT));
    }
}

/// The keys that work now, with their labels.
fn offers(model: &Model, lesson_state: &LessonState) -> Vec<(String, &'static str)> {
    let (next, again, hide, list) =
        (("F3", "next lesson"), ("F4", "start again"), ("F5", "hide"), (":learn list", "all lessons"));
    let own = match lesson_state.stage {
        LessonStage::Confirming => vec![("F4", "start"), next, hide, list],
        LessonStage::Running => vec![("F1", "hint"), ("F2", "show me"), next, again, hide],
        LessonStage::Ended if !lesson_state.lesson.answer.0.is_empty() => {
            vec![("F1", "answer"), next, again, hide, list]
        }
        LessonStage::Ended | LessonStage::Failed(_) => vec![next, again, hide, list],
        LessonStage::Starting | LessonStage::Preparing(_) | LessonStage::CatchingUp(_) => vec![next, hide],
    };
    let mut offers: Vec<_> = own.into_iter().map(|(name, label)| (name.to_owned(), label)).collect();
    let slow_motion = keymap::bar(model).into_iter().find(|(_, action, _)| *action == Action::SlowMotion);
    if let Some((pressed, ..)) = slow_motion
        && lesson_state.stage == LessonStage::Running
    {
        offers.push((pressed.name(), if model.is_in_slow_motion() { "full speed" } else { "slow" }));
    }
    offers
}

/// The keys on as many lines as they need.
fn keys(model: &Model, lesson_state: &LessonState, width: usize) -> Vec<Text> {
    let mut lines = vec![Text::default()];
    for (name, label) in offers(model, lesson_state) {
        let item = key(name) + dim(format!(" {label}"));
        let line = lines.pop().unwrap_or_default();
        match line.width() {
            0 => lines.push(item),
            used if used + 2 + item.width() <= width => lines.push(line + "  ".into() + item),
            _ => lines.extend([line, item]),
        }
    }
    lines
}

/// What is said before the goals, and instead of them.
fn state(lesson_state: &LessonState) -> Option<String> {
    match &lesson_state.stage {
        LessonStage::Confirming => {
            Some("The lesson removes all secrets, services and operators of this demo.".to_owned())
        }
        LessonStage::Starting => Some("The cluster is starting.".to_owned()),
        LessonStage::Preparing(_) | LessonStage::CatchingUp(_) => Some("The lesson is being prepared.".to_owned()),
        LessonStage::Failed(why) => Some(format!("The lesson could not be prepared: {why}")),
        LessonStage::Running | LessonStage::Ended => None,
    }
}

fn wrapped(text: &str, width: usize, tone: fn(String) -> Text) -> impl Iterator<Item = Text> {
    let lines = if text.trim().is_empty() { Vec::new() } else { wrap(text, width) };
    lines.into_iter().map(move |line| with_keys(&line, tone))
}

/// Draws `<enter>` as a key. Angle brackets around anything else stay.
fn with_keys(line: &str, tone: fn(String) -> Text) -> Text {
    let mut parts = line.split('<');
    let mut text = tone(parts.next().unwrap_or_default().to_owned());
    for part in parts {
        text = match part.split_once('>') {
            Some((name, rest)) if is_key(name) => text + key(name) + tone(rest.to_owned()),
            _ => text + tone(format!("<{part}")),
        };
    }
    text
}

fn is_key(name: &str) -> bool {
    Key::named(name).is_some() || KEYS.contains(&name)
}

/// The keys of a goal. Words that name no key are typed, or chosen from a menu.
fn goal_keys(goal: &file::Goal) -> Text {
    let words = goal.keys.split_whitespace().map(|word| if is_key(word) { key(word) } else { plain(word) });
    words.reduce(|all, word| all + " ".into() + word).unwrap_or_default()
}

fn mark(lesson_state: &LessonState, at: usize) -> Text {
    match at {
        at if at < lesson_state.reached => good(symbol::GOOD),
        at if at == lesson_state.reached && lesson_state.stage == LessonStage::Running => accent(symbol::UNDER_WAY),
        _ => dim(symbol::WAITING),
    }
}

/// A goal with its mark, and its first keys on the right. Many keys get a line of their own.
fn goal(lesson_state: &LessonState, at: usize, goal: &file::Goal, width: usize) -> Vec<Text> {
    let keys = if at == lesson_state.reached && !goal.keys.is_empty() {
        dim("keys: ") + goal_keys(goal)
    } else {
        goal_keys(goal).dimmed()
    };
    let is_beside = keys.width() * 3 <= width;
    let room = width.saturating_sub(if is_beside { keys.width() + 4 } else { 2 });
    let mut task = wrap(&goal.task, room).into_iter();
    let first = mark(lesson_state, at) + plain(format!(" {}", task.next().unwrap_or_default()));
    let rest = task.map(|line| plain(format!("  {line}")));
    if is_beside {
        return std::iter::once(first.padded(room + 4) + keys).chain(rest).collect();
    }
    let keys = Text::default().padded(width.saturating_sub(keys.width())) + keys;
    std::iter::once(first).chain(rest).chain([keys]).collect()
}

/// What the last reached goal has shown.
fn notice(model: &Model, lesson_state: &LessonState) -> String {
    let last = lesson_state.reached.checked_sub(1).and_then(|at| lesson_state.lesson.goals.get(at));
    last.map_or_else(String::new, |goal| prose_text(model, &goal.notice))
}

fn hint(model: &Model, lesson_state: &LessonState) -> String {
    let current = lesson_state.lesson.goals.get(lesson_state.reached).filter(|_| lesson_state.shows_hint);
    current.map_or_else(String::new, |goal| {
        let hint = prose_text(model, &goal.hint);
        match (hint.trim(), goal.show.is_empty()) {
            ("", true) => {
                "You do not need to press anything: the cluster reaches this goal by itself. <F4> restarts the lesson."
                    .to_owned()
            }
            ("", false) => "There is no hint for this goal. Press <F2> to see the solution.".to_owned(),
            _ => hint,
        }
    })
}

/// What the lesson says about a mistake that the learner has made in the current goal.
fn slip(model: &Model, lesson_state: &LessonState) -> String {
    let source = facts(model);
    let made = lesson_state.goal().and_then(|goal| goal.slips.iter().find(|slip| slip.when.holds(&source)));
    made.map_or_else(String::new, |slip| prose_text(model, &slip.say))
}

fn question(model: &Model, lesson_state: &LessonState) -> String {
    if lesson_state.stage == LessonStage::Ended {
        prose_text(model, &lesson_state.lesson.question)
    } else {
        String::new()
    }
}

fn answer(model: &Model, lesson_state: &LessonState) -> String {
    let is_wanted = lesson_state.stage == LessonStage::Ended && lesson_state.shows_hint;
    if is_wanted { prose_text(model, &lesson_state.lesson.answer) } else { String::new() }
}

/// The whole lesson, for the side of a wide terminal.
fn page(model: &Model, lesson_state: &LessonState, width: usize, with_story: bool) -> Vec<Text> {
    let mut lines = Vec::new();
    let mut part = |title: &str, body: Vec<Text>| {
        if !body.is_empty() {
            lines.extend((!lines.is_empty()).then(Text::default));
            lines.extend((!title.is_empty()).then(|| strong(title)));
            lines.extend(body);
        }
    };
    if with_story {
        part("", wrapped(&prose_text(model, &lesson_state.lesson.story), width, plain).collect());
    }
    if let Some(state) = state(lesson_state) {
        let tone = if matches!(lesson_state.stage, LessonStage::Failed(_)) { bad } else { accent };
        part("", wrapped(&state, width, tone).collect());
    }
    let goals = lesson_state.lesson.goals.iter().enumerate();
    part("Your task", goals.flat_map(|(at, it)| goal(lesson_state, at, it, width)).collect());
    part("Not quite", wrapped(&slip(model, lesson_state), width, warning).collect());
    part("Hint", wrapped(&hint(model, lesson_state), width, plain).collect());
    part("What to notice", wrapped(&notice(model, lesson_state), width, plain).collect());
    part("Question", wrapped(&question(model, lesson_state), width, dim).collect());
    part("Answer", wrapped(&answer(model, lesson_state), width, plain).collect());
    lines
}

/// The current goal, and the text that matters most now, for a few lines below the screen.
fn short(model: &Model, lesson_state: &LessonState, width: usize) -> Vec<Text> {
    let answer = answer(model, lesson_state);
    if !answer.is_empty() {
        return wrapped(&question(model, lesson_state), width, dim).chain(wrapped(&answer, width, plain)).collect();
    }
    let current =
        lesson_state.lesson.goals.get(lesson_state.reached).filter(|_| lesson_state.stage == LessonStage::Running);
    let task = current.map(|it| goal(lesson_state, lesson_state.reached, it, width));
    let slip = slip(model, lesson_state);
    let texts = [
        state(lesson_state).unwrap_or_default(),
        slip.clone(),
        hint(model, lesson_state),
        notice(model, lesson_state),
        question(model, lesson_state),
        prose_text(model, &lesson_state.lesson.story),
    ];
    let mut texts = texts.iter().filter(|text| !text.trim().is_empty());
    let mut lines: Vec<Text> = task.into_iter().flatten().collect();
    let first = texts.next().cloned().unwrap_or_default();
    lines.extend(wrapped(&first, width, if first == slip { warning } else { plain }));
    // At the end, the question follows what was to be noticed.
    if lesson_state.stage == LessonStage::Ended {
        lines.extend(texts.next().into_iter().flat_map(|text| wrapped(text, width, dim)));
    }
    lines
}
