//! Lays out the plan of a change: its verdict, its warnings, and the objects by what happens to them.

use std::collections::BTreeMap;

use wardroom_api::v1::CheckLevel;
use wardroom_commands::output::{Overview, Plan};
use wardroom_view::format::number;
use wardroom_view::plan_text::{PlanLine, Route, RouteChange, Verb, summary};

use super::{routes, versions};
use crate::model::operation::OperationPage;
use crate::operations::ConsoleChange;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, bad, dim, good, key, line, plain, strong, styled, warning, wrap};

/// The widest column for the subject of a step, unless a third of the screen is more.
const SUBJECT: usize = 26;
/// The column of the headings.
pub const HEADING: usize = 12;
/// The room for `12 more: pgdn` behind the verdict.
const SCROLL_NOTE: usize = 16;
/// Of more files, only the number is shown.
const MARKS_MAX: usize = 8;
/// A longer drawing of grants comes after the steps.
const ROUTES_FIRST: usize = 6;

pub const TITLE: &str = "What will happen";

#[derive(Default)]
pub struct Layout {
    /// The fact that decides, if it fits beside the title.
    pub verdict: Text,
    /// First what else matters, then what happens to the objects.
    pub lines: Vec<Text>,
    /// The steps and the names that `lines` only sum up.
    pub details: Vec<Text>,
}

impl From<Vec<Text>> for Layout {
    fn from(lines: Vec<Text>) -> Self {
        Self { lines, ..Self::default() }
    }
}

/// The parts of the plan are set apart as far as they still fit into `height` lines.
pub fn what_happens(page: &OperationPage, width: usize, height: usize) -> Layout {
    if let Err(error) = &page.operation {
        let reason = error.to_string();
        // An edited text with a mistake is wrong. Any other form is only not complete yet.
        let edited = matches!(page.page.console_change, Some(ConsoleChange::Edited(_) | ConsoleChange::Config(_)));
        let mark = if edited { bad(symbol::BAD) } else { warning(symbol::WAITING) };
        let lines = reason.lines().flat_map(|line| marked(&mark, line, width));
        let again = edited.then(|| key("e") + dim(" reopens the editor"));
        return lines.chain(again).collect::<Vec<_>>().into();
    }
    if let Some((_, mistake)) = page.taken_path().filter(|_| page.sent.is_none()) {
        return marked(&bad(symbol::BAD), &mistake, width).into();
    }
    if let Some(problem) = page.page.passphrase_problem().filter(|_| page.sent.is_none()) {
        return marked(&warning(symbol::WAITING), &problem, width).into();
    }
    let waits = page.is_plan_outdated && page.plan_waits();
    let (Some(shown), Some(overview), false) = (&page.plan, &page.overview, waits) else {
        let waiting = if waits { "the plan appears when you leave this field" } else { "preparing the plan ..." };
        return vec![dim(waiting)].into();
    };
    let all: Vec<&PlanLine> = overview.text.lines.iter().filter(|line| !line.subject.is_empty()).collect();
    let is_too_long = step_lines(all.clone(), loss_heading(page), width).len() > height;
    let steps = summary::of(&all, is_too_long);
    let mut details = Vec::new();
    if !steps.details.is_empty() {
        details.extend([Text::default(), strong("In detail")]);
        details.extend(step_lines(steps.details.iter().collect(), loss_heading(page), width));
    }
    details.extend(names(&steps.counted, width));
    let (verdict, mut parts) = if shown.plan.revoked.is_empty() {
        change(page, overview, steps.shown.iter().collect(), width, height)
    } else {
        (Text::default(), revocation(&shown.plan, overview, steps.shown.iter().collect(), width))
    };
    parts.push(page.operation.iter().flat_map(|operation| &operation.details).chain(&page.printed).cloned().collect());
    parts.retain(|part| !part.is_empty());
    let mut spare = height.saturating_sub(parts.iter().map(Vec::len).sum());
    let mut lines = Vec::new();
    for part in parts {
        if !lines.is_empty() && spare > 0 {
            lines.push(Text::default());
            spare -= 1;
        }
        lines.extend(part);
    }
    Layout { verdict, lines, details }
}

/// The verdict of any change but a revocation, and the parts of its plan.
fn change(
    page: &OperationPage,
    overview: &Overview,
    steps: Vec<&PlanLine>,
    width: usize,
    height: usize,
) -> (Text, Vec<Vec<Text>>) {
    let text = &overview.text;
    let others = text.lines.iter().filter(|check| check.subject.is_empty() && check.text != text.verdict);
    let mut parts = vec![others.flat_map(|check| marked(&mark(check.level), &check.text, width)).collect()];
    if let Some(change) = page.plan.as_ref().and_then(|shown| shown.versions.as_ref()) {
        parts.push(versions::lines(change, width));
    }
    let mut routes = routes::lines(&overview.routes, width);
    let totals = totals(&steps, loss_heading(page));
    let steps = step_lines(steps, loss_heading(page), width);
    if steps.len() > height {
        parts.push(Vec::from_iter(totals));
    }
    let room = height.saturating_sub(parts.iter().map(Vec::len).sum::<usize>() + steps.len());
    if routes.len() > room {
        let changed: Vec<Route> =
            overview.routes.iter().filter(|it| it.change != RouteChange::Stays).cloned().collect();
        routes = routes::lines(&changed, width);
    }
    let fits = routes.len() <= room;
    parts.extend(if routes.len() <= ROUTES_FIRST && fits { [routes, steps] } else { [steps, routes] });
    let is_checked = page.plan.as_ref().is_some_and(|shown| shown.plan.is_checked);
    let (symbol, words) = match text.level {
        CheckLevel::Ok if page.operation.as_ref().is_ok_and(|operation| !operation.changes) => {
            (mark(CheckLevel::Ok), "this changes nothing in the cluster")
        }
        // Only what has been checked is good.
        CheckLevel::Ok if !is_checked => (mark(CheckLevel::Unspecified), text.verdict.as_str()),
        CheckLevel::Ok if page.needs_name() => (mark(CheckLevel::Unspecified), "nothing prevents it"),
        level => (mark(level), text.verdict.as_str()),
    };
    let verdict = symbol.clone() + plain(format!(" {words}"));
    let scrolls = parts.iter().map(Vec::len).sum::<usize>() > height;
    if verdict.width() + TITLE.len() + 8 + if scrolls { SCROLL_NOTE } else { 0 } <= width {
        return (verdict, parts);
    }
    parts[0].splice(..0, marked(&symbol, words, width));
    (Text::default(), parts)
}

/// What prevents a revocation, what it does, and what it leaves.
fn revocation(plan: &Plan, overview: &Overview, steps: Vec<&PlanLine>, width: usize) -> Vec<Vec<Text>> {
    let checks = overview.text.lines.iter().filter(|line| line.subject.is_empty());
    let (refusals, warnings): (Vec<&PlanLine>, Vec<&PlanLine>) =
        checks.partition(|check| check.level == CheckLevel::Blocked);
    if !refusals.is_empty() {
        return vec![refusals.iter().flat_map(|check| marked(&mark(check.level), &check.text, width)).collect()];
    }
    let title = strong("What will remain ");
    let mut remains = vec![title.clone() + line(symbol::RULE.to_string().repeat(width.saturating_sub(title.width())))];
    let indent = plan.remains.iter().map(|it| plain(&it.what).width() + 5).max().unwrap_or(0).min(width / 2);
    remains.extend(warnings.iter().flat_map(|check| marked(&mark(check.level), &check.text, width)));
    for remainder in &plan.remains {
        let what = warning(symbol::WARNING) + plain(format!(" {} ", remainder.what));
        remains.extend(beside(what, indent, wrap(&remainder.advice, width - indent).into_iter().map(dim).collect()));
    }
    if remains.len() == 1 {
        remains.push(good(symbol::GOOD) + dim(" no known backup or running program has the value"));
    }
    let takes_from_services = steps.iter().any(|step| step.verb == Verb::TakesFrom);
    let mut parts = vec![step_lines(steps, "STOPS", width), remains];
    if takes_from_services {
        let advice = dim("To replace the value without an outage, rotate it instead: ");
        parts.push(vec![advice + key("esc") + dim(", then ") + key("r")]);
    }
    parts
}

/// The objects that the plan only counts.
fn names(lines: &[PlanLine], width: usize) -> Vec<Text> {
    let mut all = Vec::new();
    for counted in lines.iter().filter(|line| !line.names.is_empty()) {
        all.extend([Text::default(), plain(&counted.subject) + dim(":")]);
        all.extend(by_first_word(&summary::short_names(counted), width));
    }
    all
}

/// A row for each stack or other prefix, if the names have few of them.
fn by_first_word(names: &[&str], width: usize) -> Vec<Text> {
    let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for name in names {
        let (prefix, rest) = name.split_at(name.find(['_', '.']).map_or(0, |at| at + 1));
        groups.entry(prefix).or_default().push(rest);
    }
    let indent = column(groups.keys().map(|prefix| prefix.len()), SUBJECT);
    if groups.len() * 2 > names.len() || indent * 2 > width {
        return wrap(&names.join(", "), width).into_iter().map(dim).collect();
    }
    let mut lines = Vec::new();
    for (prefix, rests) in groups {
        let rests = wrap(&rests.join(", "), width - indent).into_iter().map(dim);
        lines.extend(beside(plain(prefix), indent, rests.collect()));
    }
    lines
}

fn marked(mark: &Text, text: &str, width: usize) -> Vec<Text> {
    beside(mark.clone(), 2, wrap(text, width.saturating_sub(2)).into_iter().map(plain).collect())
}

/// Puts lines to the right of `head`, from the column `indent` on. A wider head gets a line of its own.
fn beside(mut head: Text, indent: usize, rest: Vec<Text>) -> Vec<Text> {
    let mut lines = Vec::new();
    if head.width() > indent {
        lines.push(std::mem::take(&mut head));
    }
    for text in rest {
        lines.push(std::mem::take(&mut head).padded(indent) + text);
    }
    lines
}

fn mark(level: CheckLevel) -> Text {
    match level {
        CheckLevel::Blocked => bad(symbol::BAD),
        CheckLevel::Warn => warning(symbol::WARNING),
        CheckLevel::Ok => good(symbol::GOOD),
        CheckLevel::Unspecified => dim(symbol::WAITING),
    }
}

/// The heading of the objects that lose something. Not every such loss stops them.
fn loss_heading(page: &OperationPage) -> &'static str {
    match page.operation.as_ref().map(|operation| operation.command.noun) {
        Ok("demo") => "BREAKS",
        Ok("secret" | "config" | "node") => "AFFECTS",
        _ => "STOPS",
    }
}

/// The number of objects under each heading, for a plan that is too long to be seen at once.
fn totals(steps: &[&PlanLine], loss_heading: &'static str) -> Option<Text> {
    let mut counts: BTreeMap<Verb, usize> = BTreeMap::new();
    for step in steps.iter().filter(|step| step.verb != Verb::None) {
        *counts.entry(step.verb).or_default() += step.names.len().max(1);
    }
    let texts =
        counts.into_iter().map(|(verb, count)| heading(verb, loss_heading) + strong(format!(" {}", number(count))));
    Some(dim("IN ALL").padded(HEADING) + texts.reduce(|all, text| all + "   ".into() + text)?)
}

/// The steps by verb, with the most harmful first and what stays last.
fn step_lines(mut steps: Vec<&PlanLine>, loss_heading: &'static str, width: usize) -> Vec<Text> {
    steps.sort_by_key(|step| step.verb);
    let headings = if steps.iter().all(|step| step.verb == Verb::None) { 0 } else { HEADING };
    let widest = SUBJECT.max(width / 3);
    let subjects = column(steps.iter().map(|step| subject(step).width()), widest);
    let amounts = column(steps.iter().map(|step| plain(&step.amount).width()), widest);
    let indent = headings + subjects + amounts;
    let mut lines = Vec::new();
    for group in steps.chunk_by(|a, b| a.verb == b.verb) {
        let mut title = heading(group[0].verb, loss_heading);
        for step in group {
            let mut head = std::mem::take(&mut title).padded(headings) + subject(step);
            if subject(step).width() > widest {
                lines.push(std::mem::take(&mut head));
            }
            head = head.padded(headings + subjects) + plain(&step.amount);
            lines.extend(beside(head, indent, description(step, width.saturating_sub(indent))));
        }
    }
    lines
}

/// The width of a column with such cells, and of the gap behind it.
fn column(widths: impl Iterator<Item = usize>, most: usize) -> usize {
    match widths.max() {
        None | Some(0) => 0,
        Some(widest) => widest.min(most) + 3,
    }
}

/// Below a heading, the name says what matters, and the rest only explains it.
fn description(step: &PlanLine, width: usize) -> Vec<Text> {
    let tone = match (step.level, step.verb) {
        (CheckLevel::Ok, Verb::None | Verb::Blocked) => Tone::Plain,
        (CheckLevel::Ok, _) => Tone::Dim,
        (level, _) => return marked(&mark(level), &step.text, width),
    };
    wrap(&step.text, width).into_iter().map(|line| styled(line, tone)).collect()
}

fn subject(step: &PlanLine) -> Text {
    let name = styled(&step.subject, if step.verb == Verb::Keeps { Tone::Plain } else { Tone::Strong });
    match step.files {
        files @ 1..=MARKS_MAX => bad(symbol::BAD.repeat(files) + " ") + name,
        _ => name,
    }
}

fn heading(verb: Verb, loss_heading: &'static str) -> Text {
    let (word, tone) = match verb {
        Verb::None => ("", Tone::Plain),
        Verb::Blocked => ("BLOCKED", Tone::Bad),
        Verb::Destroys => ("DESTROYS", Tone::Bad),
        Verb::Erases => ("ERASES", Tone::Bad),
        Verb::Disables => ("DISABLES", Tone::Bad),
        Verb::Stops => (loss_heading, Tone::Bad),
        Verb::TakesFrom => ("TAKES FROM", Tone::Warning),
        Verb::WritesOff => ("WRITES OFF", Tone::Warning),
        Verb::Grants => ("GRANTS", Tone::Accent),
        Verb::Reaches => ("REACHES", Tone::Warning),
        Verb::Creates => ("CREATES", Tone::Good),
        Verb::Restarts => ("RESTARTS", Tone::Accent),
        Verb::Changes => ("CHANGES", Tone::Accent),
        Verb::Keeps => ("KEEPS", Tone::Heading),
    };
    styled(word, tone)
}
