//! Lays out the plan that tells the user what an operation will do. It consists of a one-line verdict, any warnings,
//! and the steps, each of which names an affected object and what happens to it.

use std::collections::BTreeMap;

use wardroom_api::v1::CheckLevel;
use wardroom_api::{ClusterView, OUTAGE};
use wardroom_commands::output::{Overview, Plan};
use wardroom_view::format::number;
use wardroom_view::managers;
use wardroom_view::plan_text::{Outline, PlanLine, RouteChange, Verb, summary};

use super::{creation, outline, routes};
use crate::model::{Model, OperationPage};
use crate::operations::{ConsoleChange, quorum_recovery};
use crate::screens::parts::layout::MARKER_WIDTH;
use crate::screens::parts::text::{horizontal_rule, join_texts, wrap_styled};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, bad, dim, good, key, plain, strong, styled, warning};

/// The maximum width of the column that names the object of each step. On a wide screen, the limit is raised to a third
/// of the width.
const MAX_SUBJECT_WIDTH: usize = 26;
/// The width of the column with the headings, such as `DESTROYS`.
const HEADING_WIDTH: usize = 12;
/// The gap between two columns in the table of a plan's steps.
const STEP_COLUMN_GAP: usize = 3;
/// The width in the plan's title line that is taken by spaces and a short horizontal line, and so is not available for
/// the title and the verdict.
const TITLE_SPACING: usize = 8;
/// The width that a hint such as `12 more: pgdn` needs after the verdict.
const SCROLL_HINT_WIDTH: usize = 16;
/// A step of the plan shows one cross for each secret file that it affects, unless there are more files than this.
const MAX_FILE_MARKS: usize = 8;
/// A plan that changes grants has a diagram of them. The diagram goes above the steps if at most this many
/// grants change, and otherwise below them.
const MAX_LEADING_ROUTES: usize = 5;
const MAX_FILES_WITHOUT_DETAILS: usize = 3;

/// One block of lines in a plan, such as the warnings or the steps. Blank lines separate the blocks if there is space.
type Part = Vec<Text>;

#[derive(Default)]
pub struct Layout {
    /// The one-line summary of whether the plan can go ahead, to be drawn beside the title. If it is too long for that,
    /// this is empty and `lines` starts with it instead.
    pub verdict: Text,
    /// The warnings, followed by what happens to the objects.
    pub lines: Vec<Text>,
    /// The full lists of steps and object names, for a plan that is so long that `lines` only gives a summary.
    pub details: Vec<Text>,
}

pub fn title(page: &OperationPage) -> &'static str {
    let outline = page.overview.as_ref().and_then(|overview| overview.text.outline.as_ref());
    let has_files = page.operation.is_ok() && outline.is_some_and(|outline| !outline.files.is_empty());
    if has_files { Outline::IDEA } else { "What will happen" }
}

/// Lays out the plan for an area of this size, or explains why there is no plan.
pub fn lay_out(model: &Model, page: &OperationPage, width: usize, height: usize) -> Layout {
    if let Some(lines) = quorum_problem(model, page, width) {
        return Layout { lines, ..Layout::default() };
    }
    if let Some(lines) = input_problem(page, width) {
        let free_height = height.saturating_sub(lines.len());
        let new_secret = creation::lines(model, page, width, free_height);
        let preview = routes::fit(&routes::preview(model, page), width, free_height);
        // The drawings go first, so that they stay in place when the form is complete.
        return Layout { lines: join_parts(vec![new_secret, preview, lines], height), ..Layout::default() };
    }
    if page.is_plan_outdated && page.is_planning_deferred() {
        return Layout { lines: vec![dim("the plan appears when you leave this field")], ..Layout::default() };
    }
    let (Some(plan), Some(overview)) = (&page.plan, &page.overview) else {
        let text = if model.stale_since_ms().is_some() { "waiting for a leader" } else { "preparing the plan" };
        return Layout { lines: vec![dim(format!("{text} ..."))], ..Layout::default() };
    };

    // A line that names an object (its subject) is a step of the plan. The other lines are results of checks.
    let all_steps = overview.text.lines.iter().filter(|line| !line.subject.is_empty());
    let (outlined_steps, all_steps): (Vec<&PlanLine>, Vec<&PlanLine>) =
        all_steps.partition(|line| line.is_outlined && overview.text.outline.is_some());
    let is_too_long = step_lines(all_steps.clone(), loss_heading(page), width).len() > height;
    let steps = summary::summarize(&all_steps, is_too_long);
    let mut details = Vec::new();
    let checks = summary::merge_warnings(overview.text.checks_besides_verdict());
    // The outline of a small rotation is complete, unless warnings take its room.
    let is_small =
        overview.text.outline.as_ref().is_some_and(|outline| outline.files.len() <= MAX_FILES_WITHOUT_DETAILS);
    let outlined_steps = if is_small && checks.is_empty() { Vec::new() } else { outlined_steps };
    let detailed_steps: Vec<&PlanLine> = outlined_steps.iter().copied().chain(&steps.details).collect();
    if !detailed_steps.is_empty() {
        details.extend([Text::default(), section_title("In detail", width)]);
        details.extend(step_lines(detailed_steps, loss_heading(page), width));
    }
    details.extend(names_behind_counts(checks.iter().chain(outlined_steps).chain(&steps.counting_lines), width));

    // For a random value, the form and the drawing say all that this step does.
    let is_drawn = creation::name_field(page).is_some() && page.lines[0].iter().any(|arg| arg == "--generate");
    let is_repeated = |step: &PlanLine| is_drawn && step.verb == Verb::Creates && step.level == CheckLevel::Ok;
    let main_steps: Vec<&PlanLine> = steps.lines.iter().filter(|step| !is_repeated(step)).collect();
    let (verdict, mut parts) = if plan.plan.revoked.is_empty() {
        let build = |height| change_parts(&model.cluster, page, overview, &checks, &main_steps, (width, height));
        let may_scroll = !details.is_empty() || total_height(&build(height)) > height;
        let (verdict, long_verdict) = place_verdict(&model.cluster, page, overview, width, may_scroll);
        let height = height.saturating_sub(long_verdict.len());
        let mut parts = build(height);
        parts.insert(1, creation::lines(model, page, width, height.saturating_sub(total_height(&parts).max(1))));
        parts[0].splice(..0, long_verdict);
        (verdict, parts)
    } else {
        (Text::default(), revocation_parts(&plan.plan, overview, main_steps, width))
    };
    let operation_details = page.operation.as_ref().map_or_default(|operation| operation.details.as_slice());
    parts.push(operation_details.iter().chain(&page.failure_output).cloned().collect());
    Layout { verdict, lines: join_parts(parts, height), details }
}

/// Says how to get the quorum back, if the plan waits for that, or was made before the quorum was lost.
fn quorum_problem(model: &Model, page: &OperationPage, width: usize) -> Option<Vec<Text>> {
    let needs_quorum = match page.operation.as_ref().map(|operation| operation.command.noun) {
        Ok("demo") => false,
        Ok("secret" | "service") => page.operation.as_ref().is_ok_and(|operation| operation.changes),
        _ => page.planning.is_some(),
    };
    if !needs_quorum || !model.cluster.has_lost_quorum() {
        return None;
    }
    let [problem, advice] = quorum_recovery(&model.cluster);
    Some([bullet(&bad(symbol::BAD), &problem, width), bullet(&Text::default(), &advice, width)].concat())
}

/// Explains what is wrong with the form, or what it still lacks. `None` if the form is complete.
fn input_problem(page: &OperationPage, width: usize) -> Option<Vec<Text>> {
    if let Err(error) = &page.operation {
        // If the user has changed a text in an editor, an error is a real mistake. In an ordinary form, it usually just
        // means that the user has not finished filling it in, so it gets a milder symbol.
        let is_edited = matches!(page.page.console_change, Some(ConsoleChange::Edited(_) | ConsoleChange::Config(_)));
        let marker = if is_edited { bad(symbol::BAD) } else { warning(symbol::WAITING) };
        let mut lines: Vec<Text> = error.to_string().lines().flat_map(|line| bullet(&marker, line, width)).collect();
        if is_edited {
            lines.push(key("e") + dim(" reopens the editor"));
        }
        return Some(lines);
    }
    // The operation has started and may itself have created the file, so the remaining checks no longer apply.
    if page.running_job.is_some() {
        return None;
    }
    if let Some((_, problem)) = page.existing_file_error() {
        return Some(bullet(&bad(symbol::BAD), &problem, width));
    }
    let problem = page.page.passphrase_problem()?;
    Some(bullet(&warning(symbol::WAITING), &problem, width))
}

fn total_height(parts: &[Part]) -> usize {
    parts.iter().map(Vec::len).sum()
}

/// Joins the blocks of a plan into one list of lines. Blank lines are put between them, from the top down, for as long
/// as the result still fits into `height`.
fn join_parts(parts: Vec<Part>, height: usize) -> Vec<Text> {
    let mut spare_lines = height.saturating_sub(total_height(&parts));
    let mut lines = Vec::new();
    for part in parts {
        if !part.is_empty() && !lines.is_empty() && spare_lines > 0 {
            lines.push(Text::default());
            spare_lines -= 1;
        }
        lines.extend(part);
    }
    lines
}

/// Builds the blocks of lines for the plan of any operation except a revocation. The first block has what must be read
/// first, and may be empty.
fn change_parts(
    view: &ClusterView,
    page: &OperationPage,
    overview: &Overview,
    checks: &[PlanLine],
    steps: &[&PlanLine],
    (width, height): (usize, usize),
) -> Vec<Part> {
    let mut parts = vec![checks.iter().flat_map(|check| check_lines(check, width)).collect()];
    if let Some(outline) = &overview.text.outline {
        parts.push(step_lines(steps.to_vec(), loss_heading(page), width));
        // The outline goes above the warnings, which may be many, and shrinks to leave room for them.
        let free_height = height.saturating_sub(total_height(&parts));
        let position = usize::from(page.is_refused());
        parts.splice(position..position, outline::parts(view, outline, width, free_height));
        return parts;
    }

    let totals = totals_line(steps, loss_heading(page));
    let steps = step_lines(steps.to_vec(), loss_heading(page), width);
    if let Some(totals) = totals
        && steps.len() > height
    {
        parts.push(vec![totals]);
    }

    let free_height = height.saturating_sub(total_height(&parts) + steps.len());
    let routes = routes::fit(&overview.routes, width, free_height);
    let changed_count = overview.routes.iter().filter(|route| route.change != RouteChange::Unchanged).count();
    // The diagram goes first only if it is short and does not push any step out of view.
    if routes.len() <= free_height && changed_count <= MAX_LEADING_ROUTES {
        parts.extend([routes, steps]);
    } else {
        parts.extend([steps, routes]);
    }
    parts
}

/// Returns the verdict, the sentence on whether the operation can go ahead, if it fits beside the title. Otherwise
/// returns an empty text, and the wrapped lines with which the plan starts.
fn place_verdict(
    view: &ClusterView,
    page: &OperationPage,
    overview: &Overview,
    width: usize,
    may_scroll: bool,
) -> (Text, Vec<Text>) {
    let (level, sentence) = verdict(view, page, overview);
    let verdict = level_marker(level) + plain(format!(" {sentence}"));
    let scroll_hint_width = if may_scroll { SCROLL_HINT_WIDTH } else { 0 };
    if title(page).len() + TITLE_SPACING + verdict.width() + scroll_hint_width <= width {
        return (verdict, Vec::new());
    }
    (Text::default(), bullet(&level_marker(level), sentence, width))
}

/// Returns the sentence that says whether the operation can go ahead, and the level that decides its symbol.
fn verdict<'a>(view: &ClusterView, page: &OperationPage, overview: &'a Overview) -> (CheckLevel, &'a str) {
    let text = &overview.text;
    let changes_nothing = page.operation.as_ref().is_ok_and(|operation| !operation.changes);
    let is_checked = page.plan.as_ref().is_some_and(|plan| plan.plan.is_checked);
    // `Unspecified` gives a neutral symbol instead of the green one. It is for a plan that the cluster has not checked,
    // and for an operation so dangerous that the user must type a name to confirm it.
    match text.level {
        CheckLevel::Ok if changes_nothing => (CheckLevel::Ok, "this changes nothing in the cluster"),
        CheckLevel::Ok if managers::lack_disk_space(view) => (CheckLevel::Warn, "the managers' disks are full"),
        CheckLevel::Ok if !is_checked => (CheckLevel::Unspecified, &text.verdict),
        CheckLevel::Ok if page.needs_name_confirmation() => (CheckLevel::Unspecified, "nothing prevents it"),
        level => (level, &text.verdict),
    }
}

/// Builds the blocks of lines for a revocation's plan: what it does, and where the value will remain. If the revocation
/// is blocked, there is only one block, with the reasons.
fn revocation_parts(plan: &Plan, overview: &Overview, steps: Vec<&PlanLine>, width: usize) -> Vec<Part> {
    // A line without a subject is the result of a check, and concerns the whole revocation.
    let checks = overview.text.lines.iter().filter(|line| line.subject.is_empty());
    let (refusals, warnings): (Vec<&PlanLine>, Vec<&PlanLine>) =
        checks.partition(|check| check.level == CheckLevel::Blocked);
    if !refusals.is_empty() {
        return vec![refusals.iter().flat_map(|check| check_lines(check, width)).collect()];
    }

    let takes_from_services = steps.iter().any(|step| step.verb == Verb::TakesFrom);
    let mut parts = vec![step_lines(steps, "STOPS", width), what_will_remain_part(plan, &warnings, width)];
    if takes_from_services {
        let advice = dim("To give the services a new value instead, rotate it: ");
        parts.push(vec![advice + key("esc") + dim(", then ") + key("r")]);
    }
    parts
}

/// Lists what a revocation leaves behind, such as backups that contain the value, each with advice.
fn what_will_remain_part(plan: &Plan, warnings: &[&PlanLine], width: usize) -> Part {
    let warnings = summary::merge_warnings(warnings.iter().copied());
    let mut items = Vec::new();
    let widest_remainder = plan.remains.iter().map(|remainder| plain(&remainder.what).width()).max().unwrap_or(0);
    let indent = (usize::from(MARKER_WIDTH) + widest_remainder + STEP_COLUMN_GAP).min(width / 2);
    for remainder in &plan.remains {
        let head = warning(symbol::WARNING) + plain(format!(" {} ", remainder.what));
        items.extend(hanging_indent(head, indent, wrap_styled(&remainder.advice, width - indent, Tone::Dim)));
    }
    for check in &warnings {
        // The reason matters less than what happens.
        let (what, reason) = check.text.split_at(check.text.find(" because ").unwrap_or(check.text.len()));
        items.extend(bullet(&level_marker(check.level), what, width));
        if !reason.is_empty() {
            items.extend(bullet(&Text::default(), reason, width).into_iter().map(Text::dimmed));
        }
    }
    if items.is_empty() {
        items.push(good(symbol::GOOD) + dim(" no known backup or running program has the value"));
    }

    [vec![section_title("What will remain", width)], items].concat()
}

fn section_title(title: &str, width: usize) -> Text {
    let title = strong(format!("{title} "));
    let rule = horizontal_rule(width.saturating_sub(title.width()), Tone::Line);
    title + rule
}

/// A step may stand for many objects and give only their number. This lists the names of those objects, under a heading
/// for each such step.
fn names_behind_counts<'a>(steps: impl Iterator<Item = &'a PlanLine>, width: usize) -> Vec<Text> {
    let mut lines = Vec::new();
    for step in steps.filter(|step| !step.names.is_empty()) {
        lines.extend([Text::default(), section_title(&step.subject, width)]);
        lines.extend(names_by_prefix(&summary::short_names(step), width));
    }
    lines
}

/// Lists names grouped by their prefix, such as `shop_`, with one paragraph for each prefix. If few names share a
/// prefix, or the prefixes are too wide, all names form a single paragraph.
fn names_by_prefix(names: &[&str], width: usize) -> Vec<Text> {
    let mut suffixes_by_prefix: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for name in names {
        let prefix_len = match name.find(['_', '.']) {
            Some(separator) => separator + 1,
            None => 0,
        };
        let (prefix, suffix) = name.split_at(prefix_len);
        suffixes_by_prefix.entry(prefix).or_default().push(suffix);
    }

    let head = |prefix: &str, count: usize| {
        plain(prefix.trim_end_matches(['_', '.'])) + dim(format!(" {}{}", symbol::TIMES, number(count)))
    };
    let head_widths = suffixes_by_prefix.iter().map(|(prefix, suffixes)| head(prefix, suffixes.len()).width());
    let indent = column_width(head_widths, MAX_SUBJECT_WIDTH);
    let has_two_names_per_prefix = names.len() >= 2 * suffixes_by_prefix.len();
    if !has_two_names_per_prefix || suffixes_by_prefix.contains_key("") || indent > width / 2 {
        return wrap_styled(&names.join(", "), width, Tone::Dim);
    }
    let mut lines = Vec::new();
    for (prefix, suffixes) in suffixes_by_prefix {
        let paragraph = wrap_styled(&suffixes.join(", "), width - indent, Tone::Dim);
        lines.extend(hanging_indent(head(prefix, suffixes.len()), indent, paragraph));
    }
    lines
}

/// Wraps the text of a check or a step, and puts a symbol for its severity in front.
fn check_lines(check: &PlanLine, width: usize) -> Vec<Text> {
    let indent = usize::from(MARKER_WIDTH);
    let tone = if check.text.contains(OUTAGE) { Tone::Warning } else { Tone::Plain };
    hanging_indent(level_marker(check.level), indent, wrap_styled(&check.text, width.saturating_sub(indent), tone))
}

/// Wraps a text as an item of a list, with the marker before its first line.
fn bullet(marker: &Text, text: &str, width: usize) -> Vec<Text> {
    let indent = usize::from(MARKER_WIDTH);
    hanging_indent(marker.clone(), indent, wrap_styled(text, width.saturating_sub(indent), Tone::Plain))
}

/// Indents the lines of `body`, and puts `head` before the first of them. A head that is wider than the indentation
/// gets a line of its own.
fn hanging_indent(mut head: Text, indent: usize, body: Vec<Text>) -> Vec<Text> {
    let mut lines = Vec::new();
    if head.width() > indent {
        lines.push(std::mem::take(&mut head));
    }
    for text in body {
        lines.push(std::mem::take(&mut head).padded(indent) + text);
    }
    lines
}

fn level_marker(level: CheckLevel) -> Text {
    match level {
        CheckLevel::Blocked => bad(symbol::BAD),
        CheckLevel::Warn => warning(symbol::WARNING),
        CheckLevel::Ok => good(symbol::GOOD),
        CheckLevel::Unspecified => dim(symbol::WAITING),
    }
}

/// Returns the heading for the plan's steps that have the verb [`Verb::Stops`]. `STOPS` would be wrong for some
/// commands: a service that loses a secret, a config or a node is affected, but does not necessarily stop.
fn loss_heading(page: &OperationPage) -> &'static str {
    match page.operation.as_ref().map(|operation| operation.command.noun) {
        Ok("demo") => "BREAKS",
        Ok("secret" | "config" | "node") => "AFFECTS",
        _ => "STOPS",
    }
}

/// Returns a line with a plan's totals, such as `IN ALL  DESTROYS 3  RESTARTS 12`, for a plan that is too long to be
/// seen at once. Returns `None` if no step has such a heading.
fn totals_line(steps: &[&PlanLine], loss_heading: &'static str) -> Option<Text> {
    let mut count_by_verb: BTreeMap<Verb, usize> = BTreeMap::new();
    for step in steps.iter().filter(|step| step.verb != Verb::None) {
        // A step has `names` only if it stands for several objects, as in `7 services`.
        *count_by_verb.entry(step.verb).or_default() += step.names.len().max(1);
    }
    if count_by_verb.is_empty() {
        return None;
    }
    let totals = count_by_verb
        .into_iter()
        .map(|(verb, count)| verb_heading(verb, loss_heading) + strong(format!(" {}", number(count))));
    Some(dim("IN ALL").padded(HEADING_WIDTH) + join_texts(totals, "   "))
}

/// Lays out the steps in four columns: heading, subject, amount and description. The steps are grouped by verb, from
/// the most harmful one to what stays unchanged. Only the first step of a group shows the heading.
fn step_lines(mut steps: Vec<&PlanLine>, loss_heading: &'static str, width: usize) -> Vec<Text> {
    steps.sort_by_key(|step| step.verb);
    let max_width = MAX_SUBJECT_WIDTH.max(width / 3);
    let subject_x = if steps.iter().all(|step| step.verb == Verb::None) { 0 } else { HEADING_WIDTH };
    // A longer subject gets a line of its own, so it does not widen the column.
    let subject_widths = steps.iter().map(|step| step_subject(step).width()).filter(|width| *width <= max_width);
    let amount_x = subject_x + column_width(subject_widths, max_width);
    let amount_x = amount_x.max(MARKER_WIDTH.into());
    let description_x = amount_x + column_width(steps.iter().map(|step| plain(&step.amount).width()), max_width);

    let mut lines = Vec::new();
    for group in steps.chunk_by(|a, b| a.verb == b.verb) {
        let mut heading = verb_heading(group[0].verb, loss_heading);
        for step in group {
            let subject = step_subject(step);
            let needs_own_line = subject.width() > max_width;
            // `take` leaves the heading empty for the other steps of the group.
            let mut head = std::mem::take(&mut heading).padded(subject_x) + subject;
            if needs_own_line {
                lines.push(std::mem::take(&mut head));
            }
            let description_x = if needs_own_line && step.amount.is_empty() { subject_x } else { description_x };
            head = head.padded(amount_x.min(description_x)) + plain(&step.amount);
            let description = step_description(step, width.saturating_sub(description_x));
            lines.extend(hanging_indent(head, description_x, description));
        }
    }
    lines
}

/// The width of a column whose cells have these widths, including the gap after it. An empty column has no width.
fn column_width(cell_widths: impl Iterator<Item = usize>, max_width: usize) -> usize {
    match cell_widths.max() {
        None | Some(0) => 0,
        Some(widest) => widest.min(max_width) + STEP_COLUMN_GAP,
    }
}

/// Returns the wrapped description of a step in the plan. It is dimmed if the step has no problem and a heading such as
/// `RESTARTS` already says what happens.
fn step_description(step: &PlanLine, width: usize) -> Vec<Text> {
    if step.level != CheckLevel::Ok {
        return check_lines(step, width);
    }
    let tone = if matches!(step.verb, Verb::None | Verb::Blocked) { Tone::Plain } else { Tone::Dim };
    wrap_styled(&step.text, width, tone)
}

/// Returns the name of the object that a step affects. It is preceded by one cross for each affected secret file,
/// unless there are too many.
fn step_subject(step: &PlanLine) -> Text {
    let name = styled(&step.subject, if step.verb == Verb::Keeps { Tone::Plain } else { Tone::Strong });
    match step.file_count {
        count @ 1..=MAX_FILE_MARKS => bad(symbol::BAD.repeat(count) + " ") + name,
        _ => name,
    }
}

fn verb_heading(verb: Verb, loss_heading: &'static str) -> Text {
    let (label, tone) = match verb {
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
    styled(label, tone)
}
