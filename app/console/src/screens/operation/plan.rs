//! Lays out the plan of a change: its verdict, its warnings, and the objects by what happens to them.

use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_view::plan_text::PlanLine;

use super::versions;
use crate::model::operation::OperationPage;
use crate::operations::ConsoleChange;
use crate::theme::{Tone, sign};
use crate::widgets::{Text, bad, dim, good, key, plain, toned, warning, wrap};

/// Returns the fact that decides, if it fits beside the title, and the lines below it: first what else matters, then
/// what happens to each object. Its parts are set apart if they still fit into `height` lines.
pub fn what_happens(page: &OperationPage, width: usize, height: usize) -> (Text, Vec<Text>) {
    if let Err(error) = &page.operation {
        let reason = error.to_string();
        // An edited text with a mistake is wrong. Any other form is only not complete yet.
        let edited = matches!(page.page.console_change, Some(ConsoleChange::Edited(_) | ConsoleChange::Config(_)));
        let mark = if edited { bad(sign::BAD) } else { warning(sign::WAITING) };
        let lines = reason.lines().flat_map(|line| marked(&mark, line, width));
        let again = edited.then(|| key("e") + dim(" reopens the editor"));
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
        let waiting = if waits { "the plan appears when you leave this field" } else { "preparing the plan ..." };
        return (Text::default(), vec![dim(waiting)]);
    };
    let (checks, steps): (Vec<&PlanLine>, Vec<&PlanLine>) = text.lines.iter().partition(|it| it.subject.is_empty());
    let others = checks.into_iter().filter(|check| check.text != text.verdict);
    let mut parts = vec![others.flat_map(|check| marked(&mark(check.level), &check.text, width)).collect()];
    if let Some(change) = page.plan.as_ref().and_then(|shown| shown.versions.as_ref()) {
        parts.push(versions::lines(change, width));
    }
    parts.extend(step_groups(steps, loss_heading(page), width));
    parts.push(page.operation.iter().flat_map(|operation| &operation.details).chain(&page.printed).cloned().collect());
    let verdict = mark(text.level) + plain(format!(" {}", text.verdict));
    let scrolls = parts.iter().map(Vec::len).sum::<usize>() > height;
    let fits = verdict.width() + TITLE.len() + 8 + if scrolls { SCROLL_NOTE } else { 0 } <= width;
    if !fits {
        parts[0].splice(..0, marked(&mark(text.level), &text.verdict, width));
    }
    parts.retain(|part| !part.is_empty());
    let spaced = parts.join(&Text::default());
    (if fits { verdict } else { Text::default() }, if spaced.len() <= height { spaced } else { parts.concat() })
}

fn marked(mark: &Text, text: &str, width: usize) -> Vec<Text> {
    let marks = std::iter::once(mark.clone() + " ".into()).chain(std::iter::repeat(plain("  ")));
    marks.zip(wrap(text, width.saturating_sub(2))).map(|(mark, line)| mark + plain(line)).collect()
}

fn mark(level: CheckLevel) -> Text {
    match level {
        CheckLevel::Blocked => bad(sign::BAD),
        CheckLevel::Warn => warning(sign::WARNING),
        CheckLevel::Ok => good(sign::GOOD),
        CheckLevel::Unspecified => dim(sign::WAITING),
    }
}

/// The widest column for the subject of a step.
const SUBJECT: usize = 26;
/// The column of the headings.
pub const HEADING: usize = 12;
/// The room for `12 more: pgdn` behind the verdict.
const SCROLL_NOTE: usize = 16;

pub const TITLE: &str = "What will happen";

/// The heading of the objects that lose something. Not every such loss stops them.
fn loss_heading(page: &OperationPage) -> &'static str {
    match page.operation.as_ref().map(|operation| operation.command.noun) {
        Ok("demo") => "BREAKS",
        Ok("secret" | "config" | "node") => "AFFECTS",
        _ => Group::of(PlanAction::Cut).heading,
    }
}

/// Groups the steps by what happens, with the most harmful first and what stays last.
fn step_groups(mut steps: Vec<&PlanLine>, loss_heading: &str, width: usize) -> Vec<Vec<Text>> {
    steps.sort_by_key(|step| Group::of(step.action).rank);
    let widest = |widths: &mut dyn Iterator<Item = usize>| match widths.max() {
        None | Some(0) => 0,
        Some(widest) => widest.min(SUBJECT) + 3,
    };
    let headings = if steps.iter().all(|step| step.action == PlanAction::Unspecified) { 0 } else { HEADING };
    let subjects = widest(&mut steps.iter().map(|step| subject(step).width()));
    let amounts = widest(&mut steps.iter().map(|step| plain(&step.amount).width()));
    let indent = headings + subjects + amounts;
    let mut groups = Vec::new();
    for group in steps.chunk_by(|a, b| Group::of(a.action).rank == Group::of(b.action).rank) {
        let mut lines = Vec::new();
        for step in group {
            let heading = match step.action {
                _ if !lines.is_empty() => "",
                PlanAction::Cut => loss_heading,
                action => Group::of(action).heading,
            };
            let mut head = toned(heading, Tone::Heading).padded(headings) + subject(step);
            if subject(step).width() > SUBJECT {
                lines.push(std::mem::take(&mut head));
            }
            head = head.padded(headings + subjects) + plain(&step.amount).padded(amounts);
            let mut description = description(step, width.saturating_sub(indent)).into_iter();
            lines.push(head + description.next().unwrap_or_default());
            lines.extend(description.map(|part| plain(" ".repeat(indent)) + part));
        }
        groups.push(lines);
    }
    groups
}

/// Below a heading, the name says what matters, and the rest only explains it.
fn description(step: &PlanLine, width: usize) -> Vec<Text> {
    let tone = match (step.level, step.action) {
        (CheckLevel::Ok, PlanAction::Unspecified | PlanAction::Blocked) => Tone::Plain,
        (CheckLevel::Ok, _) => Tone::Dim,
        (level, _) => return marked(&mark(level), &step.text, width),
    };
    wrap(&step.text, width).into_iter().map(|line| toned(line, tone)).collect()
}

fn subject(step: &PlanLine) -> Text {
    let Group { symbol, tone, .. } = Group::of(step.action);
    let name_tone = match step.action {
        PlanAction::Blocked | PlanAction::Destroy => Tone::Bad,
        PlanAction::Keep => Tone::Plain,
        _ => Tone::Strong,
    };
    toned(symbol, tone) + toned(&step.subject, name_tone)
}

/// How the steps with one action are shown.
struct Group {
    rank: u8,
    heading: &'static str,
    symbol: &'static str,
    /// That of the symbol.
    tone: Tone,
}

impl Group {
    fn of(action: PlanAction) -> Self {
        let (rank, heading, symbol, tone) = match action {
            // The lines of a rotation are sentences, which need no heading.
            PlanAction::Unspecified => (0, "", "", Tone::Strong),
            PlanAction::Blocked => (1, "BLOCKED", "! ", Tone::Bad),
            PlanAction::Cut => (2, "STOPS", "- ", Tone::Bad),
            PlanAction::Erase => (3, "ERASES", "- ", Tone::Bad),
            PlanAction::Destroy => (4, "DESTROYS", "- ", Tone::Bad),
            PlanAction::WriteOff => (5, "WRITES OFF", "- ", Tone::Warning),
            PlanAction::Create => (6, "CREATES", "+ ", Tone::Good),
            PlanAction::Restart => (7, "RESTARTS", "~ ", Tone::Accent),
            PlanAction::Swap | PlanAction::Move | PlanAction::Signal => (8, "CHANGES", "~ ", Tone::Accent),
            PlanAction::Keep => (9, "KEEPS", "= ", Tone::Dim),
        };
        Self { rank, heading, symbol, tone }
    }
}
