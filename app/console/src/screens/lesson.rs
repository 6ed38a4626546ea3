//! Draws the interactive lesson that guides the user through the console. It goes beside the current screen if the
//! terminal is wide enough, and otherwise on a few lines below it.

use ratatui::layout::Rect;

use super::Canvas;
use super::parts::layout::{
    BLANK_LINE, COLUMN_GAP, MARKER_WIDTH, TITLE_HEIGHT, first_lines, split_columns, wrap_width,
};
use super::parts::text::join_texts;
use crate::input::Key;
use crate::keymap::{self, Action};
use crate::lesson::{LESSONS, file};
use crate::model::Model;
use crate::model::lesson_state::{LessonStage, LessonState};
use crate::model::size::{LESSON_AT_SIDE_MIN_WIDTH, LESSON_WIDTH};
use crate::rows::lesson::fact_source;
use crate::rows::lesson::prose_text;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{SafeText, Text, accent, below, dim, good, key, plain, strong, styled, to_u16, warning, wrap};

/// The maximum height of a lesson that is drawn below the screen.
const MAX_BOTTOM_HEIGHT: u16 = 7;
/// The height of the key hints, such as `F1 hint`, when the lesson is drawn below the screen.
const BOTTOM_KEYS_HEIGHT: u16 = 1;
/// The number of blank lines above the key hints when the lesson is drawn beside the screen.
const SIDE_KEYS_GAP: usize = 2;
/// The width in the lesson's title line that is taken by margins, spaces and a short horizontal line, and so is not
/// available for the title and the progress.
const TITLE_SPACING: usize = 6;
/// Text that starts at most this far from the left edge of the screen is taken to be the name of a row. The indent
/// leaves room for a symbol before the name.
const MAX_NAME_INDENT: u16 = 3;
const FUNCTION_KEYS: [&str; 5] = ["F1", "F2", "F3", "F4", "F5"];

/// Splits the area into one part for the screen and one for the lesson. The second is empty if no lesson is drawn.
pub fn split_area(model: &Model, area: Rect) -> [Rect; 2] {
    match model.visible_lesson() {
        Some(_) if area.width >= LESSON_AT_SIDE_MIN_WIDTH => split_columns(area, area.width - LESSON_WIDTH),
        Some(lesson_state) if area.height > 2 * MAX_BOTTOM_HEIGHT => {
            let text_height = to_u16(short_text(model, lesson_state, wrap_width(area)).len());
            let lesson_height = text_height.saturating_add(TITLE_HEIGHT + BOTTOM_KEYS_HEIGHT).min(MAX_BOTTOM_HEIGHT);
            let screen_height = area.height - lesson_height;
            [first_lines(area, screen_height), below(area, screen_height)]
        }
        _ => [area, Rect { height: 0, ..area }],
    }
}

/// Returns the label, such as `lesson 3 of 13`, that the header shows instead of the cluster's name. Only built-in
/// lessons have a number. Returns `None` if no lesson is running.
pub fn header_label(model: &Model) -> Option<String> {
    let lesson_state = model.lesson_state.as_ref()?;
    Some(match lesson_state.number {
        Some(number) => format!("lesson {number} of {}", LESSONS.len()),
        None => "lesson".to_owned(),
    })
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(lesson_state) = model.visible_lesson() else { return };
    if area.height == 0 {
        return;
    }
    let inner = draw_title(canvas, area, lesson_state);
    let is_beside_screen = area.height > MAX_BOTTOM_HEIGHT;
    if is_beside_screen {
        draw_at_side(canvas, below(inner, BLANK_LINE), model, lesson_state);
    } else {
        draw_at_bottom(canvas, inner, model, lesson_state);
    }
}

/// Draws the number and title of the lesson, and its progress. Returns the area below.
fn draw_title(canvas: &mut Canvas<'_>, area: Rect, lesson_state: &LessonState) -> Rect {
    let number = match lesson_state.number {
        Some(number) => format!("{number} {} ", symbol::NOTHING),
        None => String::new(),
    };
    let progress = match (&lesson_state.stage, lesson_state.lesson.minutes) {
        (LessonStage::Confirming, Some(minutes)) => format!("{minutes} min"),
        (LessonStage::Ended, _) => "finished".to_owned(),
        _ => format!("goal {} of {}", lesson_state.goals_reached + 1, lesson_state.lesson.goals.len()),
    };
    // A long title is cut, so that the progress stays visible.
    let title_width = usize::from(area.width).saturating_sub(progress.len() + TITLE_SPACING);
    let title = SafeText::new(&format!("{number}{}", lesson_state.lesson.title)).cut(title_width);
    canvas.section(area, title, dim(progress))
}

/// Draws a tutorial lesson in the side panel: the longest form of its text that fits, then hints for keys such as F3.
fn draw_at_side(canvas: &mut Canvas<'_>, area: Rect, model: &Model, lesson_state: &LessonState) {
    let width = wrap_width(area);
    let keys = key_lines(model, lesson_state, width);
    let text_height = usize::from(area.height).saturating_sub(keys.len() + SIDE_KEYS_GAP);

    let story = wrap_prose(&prose_text(model, &lesson_state.lesson.story), width, Tone::Plain);
    let mut lines = full_text(model, lesson_state, width, story);
    if lines.len() > text_height {
        lines = full_text(model, lesson_state, width, Vec::new());
    }
    if lines.len() > text_height {
        lines = short_text(model, lesson_state, width);
    }

    lines.truncate(text_height);
    lines.extend(std::iter::repeat_n(Text::default(), SIDE_KEYS_GAP));
    lines.extend(keys);
    canvas.lines(area, lines);
}

/// Draws the short form of the lesson's text, and its keys on the last line.
fn draw_at_bottom(canvas: &mut Canvas<'_>, area: Rect, model: &Model, lesson_state: &LessonState) {
    let width = wrap_width(area);
    let mut lines = short_text(model, lesson_state, width);
    lines.resize(area.height.saturating_sub(BOTTOM_KEYS_HEIGHT).into(), Text::default());
    lines.extend(key_lines(model, lesson_state, width));
    canvas.lines(area, lines);
}

/// Highlights the text on the screen that the lesson wants the learner to look at. It searches what has been drawn, so
/// the screen must already be drawn in `area`.
pub fn highlight_goal_row(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(goal) = model.visible_lesson().and_then(LessonState::latest_goal) else { return };
    let text_to_highlight = prose_text(model, &goal.look);
    let matches = canvas.find(area, text_to_highlight.trim());
    // Prefer a match near the left edge, where it is the name of a row. Otherwise take the first match anywhere.
    let row_name = matches.iter().find(|text_area| text_area.x <= area.x + MAX_NAME_INDENT);
    if let Some(&text_area) = row_name.or(matches.first()) {
        canvas.tint(text_area, Tint::Warning);
        canvas.text((area.x, text_area.y), 1, warning(symbol::RIGHT));
    }
}

/// The name and the label of each key that works in the current stage of the lesson.
fn available_keys(model: &Model, lesson_state: &LessonState) -> Vec<(String, &'static str)> {
    let next = ("F3", "next lesson");
    let restart = ("F4", "start again");
    let hide = ("F5", "hide");
    let list = (":learn list", "all lessons");
    let has_closing_answer = !lesson_state.lesson.answer.0.is_empty();
    let stage_keys = match lesson_state.stage {
        LessonStage::Confirming => vec![("F4", "start"), next, hide, list],
        LessonStage::Running => vec![("F1", "hint"), ("F2", "show me"), next, restart, hide],
        LessonStage::Ended if has_closing_answer => {
            vec![("F1", "answer"), next, restart, hide, list]
        }
        LessonStage::Ended | LessonStage::Failed(_) => vec![next, restart, hide, list],
        LessonStage::Starting | LessonStage::Preparing(_) | LessonStage::CatchingUp(_) => vec![next, hide],
    };
    let mut keys: Vec<_> = stage_keys.into_iter().map(|(name, label)| (name.to_owned(), label)).collect();

    let slow_motion =
        keymap::key_bar_entries(model).into_iter().find(|(_, binding, _)| binding.action == Action::SlowMotion);
    if let Some((slow_motion_key, ..)) = slow_motion
        && lesson_state.stage == LessonStage::Running
    {
        keys.push((slow_motion_key.name(), if model.is_in_slow_motion() { "full speed" } else { "slow" }));
    }
    keys
}

/// The available keys with their labels, on as many lines as they need.
fn key_lines(model: &Model, lesson_state: &LessonState, width: usize) -> Vec<Text> {
    const GAP: &str = "  ";

    let mut lines = Vec::new();
    let mut current_line = Text::default();
    for (name, label) in available_keys(model, lesson_state) {
        let item = key(name) + dim(format!(" {label}"));
        if current_line.width() == 0 {
            current_line = item;
        } else if current_line.width() + GAP.len() + item.width() <= width {
            current_line = current_line + GAP.into() + item;
        } else {
            lines.push(current_line);
            current_line = item;
        }
    }
    lines.push(current_line);
    lines
}

/// Explains why the lesson is not running yet. `None` once it has started.
fn preparation_message(lesson_state: &LessonState) -> Option<String> {
    match &lesson_state.stage {
        LessonStage::Confirming => {
            Some("The lesson removes all secrets, services and operators of this demo.".to_owned())
        }
        LessonStage::Starting => Some("The cluster is starting.".to_owned()),
        LessonStage::Preparing(_) | LessonStage::CatchingUp(_) => Some("The lesson is being prepared.".to_owned()),
        LessonStage::Failed(reason) => Some(format!("The lesson could not be prepared: {reason}")),
        LessonStage::Running | LessonStage::Ended => None,
    }
}

/// Wraps a text of the lesson, and styles the keys that it names. A blank text gives no lines.
fn wrap_prose(text: &str, width: usize, tone: Tone) -> Vec<Text> {
    if text.trim().is_empty() {
        return Vec::new();
    }
    wrap(text, width).iter().map(|line| style_keys(line, tone)).collect()
}

/// Styles a key name such as `<enter>` as a key, without its angle brackets. Brackets around anything else are kept.
fn style_keys(line: &str, tone: Tone) -> Text {
    let mut parts = line.split('<');
    let mut text = styled(parts.next().unwrap_or_default(), tone);
    for part in parts {
        text = match part.split_once('>') {
            Some((name, after_key)) if is_key(name) => text + key(name) + styled(after_key, tone),
            _ => text + styled(format!("<{part}"), tone),
        };
    }
    text
}

fn is_key(name: &str) -> bool {
    Key::from_name(name).is_some() || FUNCTION_KEYS.contains(&name)
}

/// Returns the key presses with which the learner reaches a goal of the lesson. Key names are styled as keys. Other
/// words, which are text to type or menu items, stay plain.
fn goal_keys(goal: &file::Goal) -> Text {
    let words = goal.keys.split_whitespace().map(|word| if is_key(word) { key(word) } else { plain(word) });
    join_texts(words, " ")
}

/// The symbol that shows whether the goal with this index is reached, current or still ahead.
fn goal_marker(lesson_state: &LessonState, index: usize) -> Text {
    if index < lesson_state.goals_reached {
        good(symbol::GOOD)
    } else if index == lesson_state.goals_reached && lesson_state.stage == LessonStage::Running {
        accent(symbol::UNDER_WAY)
    } else {
        dim(symbol::WAITING)
    }
}

/// Returns the lines for one goal of the lesson: a symbol for its state, its text, and the keys to press, aligned on
/// the right. The keys get a line of their own if they would take more than a third of the width.
fn goal_lines(lesson_state: &LessonState, index: usize, goal: &file::Goal, width: usize) -> Vec<Text> {
    let keys = if index == lesson_state.goals_reached && !goal.keys.is_empty() {
        dim("keys: ") + goal_keys(goal)
    } else {
        goal_keys(goal).dimmed()
    };
    let are_keys_beside = keys.width() <= width / 3;
    let keys_column = width.saturating_sub(keys.width());
    let marker_and_gap = usize::from(MARKER_WIDTH + COLUMN_GAP);
    let task_width = if are_keys_beside {
        keys_column.saturating_sub(marker_and_gap)
    } else {
        width.saturating_sub(MARKER_WIDTH.into())
    };

    let mut task_lines = wrap(&goal.task, task_width).into_iter();
    let first_line = goal_marker(lesson_state, index) + plain(format!(" {}", task_lines.next().unwrap_or_default()));
    let mut lines = vec![first_line];
    lines.extend(task_lines.map(|line| plain(format!("  {line}"))));
    if are_keys_beside {
        lines[0] = std::mem::take(&mut lines[0]).padded(task_width + marker_and_gap) + keys;
    } else {
        lines.push(Text::default().padded(keys_column) + keys);
    }
    lines
}

/// What the learner should notice after the most recently reached goal. Empty before the first goal is reached.
fn notice_text(model: &Model, lesson_state: &LessonState) -> String {
    if let Some(index) = lesson_state.goals_reached.checked_sub(1)
        && let Some(goal) = lesson_state.lesson.goals.get(index)
    {
        return prose_text(model, &goal.notice);
    }
    String::new()
}

/// The hint for the current goal. Empty unless the learner has asked for it.
fn hint_text(model: &Model, lesson_state: &LessonState) -> String {
    if !lesson_state.shows_hint {
        return String::new();
    }
    let Some(goal) = lesson_state.lesson.goals.get(lesson_state.goals_reached) else { return String::new() };
    let hint = prose_text(model, &goal.hint);
    let solution_keys = &goal.show;
    if !hint.trim().is_empty() {
        hint
    } else if solution_keys.is_empty() {
        "You do not need to press anything: the cluster reaches this goal by itself. <F4> restarts the lesson."
            .to_owned()
    } else {
        "There is no hint for this goal. Press <F2> to see the solution.".to_owned()
    }
}

/// Returns the lesson's advice if the learner has made one of the mistakes that it anticipates for the current goal.
/// Otherwise the text is empty.
fn mistake_text(model: &Model, lesson_state: &LessonState) -> String {
    let Some(goal) = lesson_state.goal() else { return String::new() };
    // A slip is an anticipated mistake: a condition on the cluster's current state (`when`), and the advice (`say`).
    let lesson_facts = fact_source(model);
    match goal.slips.iter().find(|mistake| mistake.when.holds(&lesson_facts)) {
        Some(mistake) => prose_text(model, &mistake.say),
        None => String::new(),
    }
}

/// Returns the question that the learner is asked at the end of the lesson. It is empty until the lesson has ended.
fn question_text(model: &Model, lesson_state: &LessonState) -> String {
    if lesson_state.stage == LessonStage::Ended {
        prose_text(model, &lesson_state.lesson.question)
    } else {
        String::new()
    }
}

/// The answer to the closing question. Empty unless the learner has asked for it.
fn answer_text(model: &Model, lesson_state: &LessonState) -> String {
    let is_requested = lesson_state.stage == LessonStage::Ended && lesson_state.shows_hint;
    if is_requested { prose_text(model, &lesson_state.lesson.answer) } else { String::new() }
}

/// Returns the full text of the lesson, for the panel at the side of a wide terminal. It starts with `story`, the
/// lesson's introduction, which the caller leaves empty if there is no room for it.
fn full_text(model: &Model, lesson_state: &LessonState, width: usize, story: Vec<Text>) -> Vec<Text> {
    let mut lines = story;
    if let Some(message) = preparation_message(lesson_state) {
        let tone = if matches!(lesson_state.stage, LessonStage::Failed(_)) { Tone::Bad } else { Tone::Accent };
        append_section(&mut lines, "", wrap_prose(&message, width, tone));
    }

    let goals = lesson_state.lesson.goals.iter().enumerate();
    let task_lines = goals.flat_map(|(index, goal)| goal_lines(lesson_state, index, goal, width));
    append_section(&mut lines, "Your task", task_lines.collect());
    append_section(&mut lines, "Not quite", wrap_prose(&mistake_text(model, lesson_state), width, Tone::Warning));
    append_section(&mut lines, "Hint", wrap_prose(&hint_text(model, lesson_state), width, Tone::Plain));
    append_section(&mut lines, "What to notice", wrap_prose(&notice_text(model, lesson_state), width, Tone::Plain));
    append_section(&mut lines, "Question", wrap_prose(&question_text(model, lesson_state), width, Tone::Dim));
    append_section(&mut lines, "Answer", wrap_prose(&answer_text(model, lesson_state), width, Tone::Plain));
    lines
}

/// Appends a section after a blank line, unless its body is empty. An empty title is left out.
fn append_section(lines: &mut Vec<Text>, title: &str, body: Vec<Text>) {
    if body.is_empty() {
        return;
    }
    if !lines.is_empty() {
        lines.push(Text::default());
    }
    if !title.is_empty() {
        lines.push(strong(title));
    }
    lines.extend(body);
}

/// Returns the lesson condensed to a few lines: the current goal, and the one text that matters most at the moment,
/// such as a hint.
fn short_text(model: &Model, lesson_state: &LessonState, width: usize) -> Vec<Text> {
    let answer = answer_text(model, lesson_state);
    if !answer.is_empty() {
        let mut lines = wrap_prose(&question_text(model, lesson_state), width, Tone::Dim);
        lines.extend(wrap_prose(&answer, width, Tone::Plain));
        return lines;
    }

    let mut lines = Vec::new();
    if lesson_state.stage == LessonStage::Running
        && let Some(goal) = lesson_state.lesson.goals.get(lesson_state.goals_reached)
    {
        lines = goal_lines(lesson_state, lesson_state.goals_reached, goal, width);
    }

    let texts_by_importance = [
        (preparation_message(lesson_state).unwrap_or_default(), Tone::Plain),
        (mistake_text(model, lesson_state), Tone::Warning),
        (hint_text(model, lesson_state), Tone::Plain),
        (notice_text(model, lesson_state), Tone::Plain),
        (question_text(model, lesson_state), Tone::Plain),
        (prose_text(model, &lesson_state.lesson.story), Tone::Plain),
    ];
    let mut texts = texts_by_importance.iter().filter(|(text, _)| !text.trim().is_empty());
    if let Some((text, tone)) = texts.next() {
        lines.extend(wrap_prose(text, width, *tone));
    }
    // A finished lesson shows two texts, so that the closing question appears below the remark about the last goal.
    if lesson_state.stage == LessonStage::Ended
        && let Some((text, _)) = texts.next()
    {
        lines.extend(wrap_prose(text, width, Tone::Dim));
    }
    lines
}
