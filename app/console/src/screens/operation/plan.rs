//! Lays out the plan of a change: its verdict, its warnings, and the objects by what happens to them.

use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_view::plan_text::PlanLine;

use crate::model::operation::OperationPage;
use crate::operations::ConsoleChange;
use crate::theme::Tone;
use crate::theme::sign;
use crate::widgets::Text;
use crate::widgets::bad;
use crate::widgets::dim;
use crate::widgets::good;
use crate::widgets::key;
use crate::widgets::plain;
use crate::widgets::toned;
use crate::widgets::warning;
use crate::widgets::wrap;

/// Returns the fact that decides, if it fits beside the title, and the lines below it: first what else matters, then
/// what happens to each object.
pub fn what_happens(page: &OperationPage, width: usize) -> (Text, Vec<Text>) {
    if let Err(error) = &page.operation {
        let reason = error.to_string();
        // An edited text with a mistake is wrong. Any other form is only not complete yet.
        let edited = matches!(page.page.console_change, Some(ConsoleChange::Edited(_) | ConsoleChange::Config(_)));
        let mark = if edited { bad(sign::BAD) } else { warning(sign::WAITING) };
        let lines = reason.lines().flat_map(|line| marked(&mark, line, width));
        let again = edited.then(|| key("e") + dim(" opens the text again"));
        return (Text::default(), lines.chain(again).collect());
    }
    if let Some((_, mistake)) = page.taken_path().filter(|_| page.sent.is_none()) {
        return (Text::default(), marked(&bad(sign::BAD), &mistake, width));
    }
    if let Some(problem) = page.page.passphrase_problem().filter(|_| page.sent.is_none()) {
        return (Text::default(), marked(&warning(sign::WAITING), &problem, width));
    }
    let waits = page.is_plan_outdated && page.plan_waits();
    let Some(text) = page.text.as_ref().filter(|_| !waits) else {
        let waiting = if waits { "the plan follows when you leave this field" } else { "making the plan ..." };
        return (Text::default(), vec![dim(waiting)]);
    };
    let verdict = mark(text.level) + plain(format!(" {}", text.verdict));
    let fits = verdict.width() + TITLE.len() + 8 <= width;
    let mut lines = if fits { Vec::new() } else { marked(&mark(text.level), &text.verdict, width) };
    let (checks, steps): (Vec<&PlanLine>, Vec<&PlanLine>) = text.lines.iter().partition(|it| it.subject.is_empty());
    let others = checks.into_iter().filter(|check| check.text != text.verdict);
    lines.extend(others.flat_map(|check| marked(&mark(check.level), &check.text, width)));
    lines.extend(step_lines(steps, width));
    lines.extend(page.operation.iter().flat_map(|operation| &operation.details).chain(&page.printed).cloned());
    (if fits { verdict } else { Text::default() }, lines)
}

fn marked(mark: &Text, text: &str, width: usize) -> Vec<Text> {
    let marks = std::iter::once(mark.clone() + " ".into()).chain(std::iter::repeat(plain("  ")));
    marks.zip(wrap(text, width.saturating_sub(2))).map(|(mark, line)| mark + plain(line)).collect()
}

fn mark(level: CheckLevel) -> Text {
    match level {
        CheckLevel::Blocked => bad(sign::BAD),
        CheckLevel::Warn => warning(sign::WARNING),
        CheckLevel::Ok | CheckLevel::Unspecified => good(sign::GOOD),
    }
}

/// The widest column for the subject of a step.
const SUBJECT: usize = 26;

pub const TITLE: &str = "What will happen";

/// Groups the steps by what happens, with the most harmful first and what stays last.
fn step_lines(mut steps: Vec<&PlanLine>, width: usize) -> Vec<Text> {
    steps.sort_by_key(|step| Group::of(step.action).rank);
    let widest = |widths: &mut dyn Iterator<Item = usize>| match widths.max() {
        None | Some(0) => 0,
        Some(widest) => widest.min(SUBJECT) + 3,
    };
    let headings = widest(&mut steps.iter().map(|step| Group::of(step.action).heading.len()));
    let subjects = widest(&mut steps.iter().map(|step| subject(step).width()));
    let amounts = widest(&mut steps.iter().map(|step| plain(&step.amount).width()));
    let indent = headings + subjects + amounts;
    let mut lines = Vec::new();
    let mut previous = "";
    for step in steps {
        let heading = Group::of(step.action).heading;
        let mut head =
            toned(if heading == previous { "" } else { heading }, Tone::Heading).padded(headings) + subject(step);
        previous = heading;
        if subject(step).width() > SUBJECT {
            lines.push(std::mem::take(&mut head));
        }
        head = head.padded(headings + subjects) + plain(&step.amount).padded(amounts);
        let room = width.saturating_sub(indent);
        let description = match step.level {
            CheckLevel::Ok => wrap(&step.text, room).into_iter().map(plain).collect(),
            level => marked(&mark(level), &step.text, room),
        };
        let mut description = description.into_iter();
        lines.push(head + description.next().unwrap_or_default());
        lines.extend(description.map(|part| plain(" ".repeat(indent)) + part));
    }
    lines
}

fn subject(step: &PlanLine) -> Text {
    let Group { symbol, tone, .. } = Group::of(step.action);
    toned(format!("{symbol}{}", step.subject), tone)
}

/// How the steps with one action are shown.
struct Group {
    rank: u8,
    heading: &'static str,
    symbol: &'static str,
    tone: Tone,
}

impl Group {
    fn of(action: PlanAction) -> Self {
        let (rank, heading, symbol, tone) = match action {
            // The lines of a rotation are sentences, which need no heading.
            PlanAction::Unspecified => (0, "", "", Tone::Strong),
            PlanAction::Blocked => (1, "BLOCKED", "! ", Tone::Bad),
            PlanAction::Cut => (2, "STOPS", "- ", Tone::Warning),
            PlanAction::Erase => (3, "ERASES", "- ", Tone::Warning),
            PlanAction::Destroy => (4, "DESTROYS", "- ", Tone::Bad),
            PlanAction::WriteOff => (5, "WRITES OFF", "- ", Tone::Warning),
            PlanAction::Create => (6, "CREATES", "+ ", Tone::Strong),
            PlanAction::Restart => (7, "RESTARTS", "~ ", Tone::Strong),
            PlanAction::Swap | PlanAction::Move | PlanAction::Signal => (8, "CHANGES", "~ ", Tone::Strong),
            PlanAction::Keep => (9, "KEEPS", "= ", Tone::Dim),
        };
        Self { rank, heading, symbol, tone }
    }
}
