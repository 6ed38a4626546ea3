//! Shortens the long preview (plan) of a change to one line for each kind of effect, such as "creates", so that the
//! user sees all of its effects at once.

use wardroom_api::v1::CheckLevel;
use wardroom_api::{MAY_FAIL, OUTAGE};

use super::{PlanLine, Verb};
use crate::format;
use crate::order::natural_order;

/// Plan lines are grouped by verb, such as "creates". A group with at most this many lines is always shown in full.
const MAX_LINES_PER_VERB: usize = 3;
/// If the plan fits on the screen, a group of lines with the same verb is shown in full as long as it affects at most
/// this many objects.
const MAX_OBJECTS_PER_VERB: usize = 8;
/// The number of objects that a summary line names as examples.
const EXAMPLE_NAMES: usize = 2;

/// The steps of a plan after long groups of them were summarized.
#[derive(Default)]
pub struct SummarizedSteps {
    /// The lines to show: the summaries, and the steps that were not summarized.
    pub lines: Vec<PlanLine>,
    /// The expanded form of the summaries: one line for each object that a summary line counts.
    pub details: Vec<PlanLine>,
    /// The lines that needed no summary because their subject already is a count, such as `25 services`.
    pub counting_lines: Vec<PlanLine>,
}

impl SummarizedSteps {
    /// Appends each plan step to `lines` as a line of its own. A step about several objects, such as `25 services`, is
    /// also added to `counting_lines`.
    fn add_unsummarized(&mut self, steps: &[&PlanLine]) {
        for step in steps.iter().copied().map(with_counting_subject) {
            if !step.names.is_empty() {
                self.counting_lines.push(step.clone());
            }
            self.lines.push(step);
        }
    }

    /// Adds one line that summarizes `steps`, which have the same verb and affect the objects in `names`.
    fn add_summary(&mut self, steps: &[&PlanLine], names: Vec<String>) {
        let common_text = common_trailing_clauses(steps);
        self.details.extend(detail_lines(steps, CommonPrefix::of(&names), common_text.as_deref()));
        self.lines.push(PlanLine {
            subject: counting_subject(&names),
            amount: String::new(),
            text: common_text.unwrap_or_else(|| example_names(&names)),
            text_before_merge: None,
            names,
            ..steps[0].clone()
        });
    }
}

/// Replaces many warnings that differ only in their service with one line, whose `names` are those services.
pub fn merge_warnings<'a>(checks: impl Iterator<Item = &'a PlanLine>) -> Vec<PlanLine> {
    let mut groups: Vec<(&str, Vec<&PlanLine>)> = Vec::new();
    for check in checks {
        let rest = check.text.find(' ').map_or("", |end| &check.text[end..]);
        let is_about_service = rest.starts_with(OUTAGE) || rest.starts_with(MAY_FAIL);
        match groups.iter_mut().find(|(common, _)| is_about_service && *common == rest) {
            Some((_, group)) => group.push(check),
            None => groups.push((rest, vec![check])),
        }
    }
    let mut lines = Vec::new();
    for (rest, group) in groups {
        if group.len() <= MAX_LINES_PER_VERB {
            lines.extend(group.into_iter().cloned());
            continue;
        }
        let mut names: Vec<String> = group.iter().map(|check| check.text.replace(rest, "")).collect();
        names.sort_by(|a, b| natural_order(a, b));
        let services = format::count(names.len(), "service");
        let (subject, text) = (format!("The warning for {services}"), format!("each of {services}{rest}"));
        lines.push(PlanLine { subject, names, text, ..group[0].clone() });
    }
    lines
}

/// Groups the steps by verb, and replaces each long group with one line. A step with a warning always keeps its line.
/// If `exceeds_screen` is set, smaller groups are summarized too.
pub fn summarize(steps: &[&PlanLine], exceeds_screen: bool) -> SummarizedSteps {
    let mut steps = steps.to_vec();
    steps.sort_by_key(|step| step.verb);

    let mut result = SummarizedSteps::default();
    for group in steps.chunk_by(|a, b| a.verb == b.verb) {
        let (ordinary_steps, warnings): (Vec<&PlanLine>, Vec<&PlanLine>) =
            group.iter().partition(|step| step.level == CheckLevel::Ok);
        let names: Vec<String> = ordinary_steps.iter().flat_map(|step| object_names(step)).cloned().collect();
        let is_long =
            ordinary_steps.len() > MAX_LINES_PER_VERB && (exceeds_screen || names.len() > MAX_OBJECTS_PER_VERB);
        // Whole sentences, which have no verb of their own, and blocked steps are always shown in full.
        if is_long && !matches!(group[0].verb, Verb::None | Verb::Blocked) {
            result.add_unsummarized(&warnings);
            result.add_summary(&ordinary_steps, names);
        } else {
            result.add_unsummarized(group);
        }
    }
    result
}

/// Expands the steps behind a summary line into one line per object, sorted by name.
///
/// The lines do not repeat what the summary says. They omit `common_text`, and they omit the names' `prefix` if it is a
/// noun such as `service `.
fn detail_lines(steps: &[&PlanLine], prefix: CommonPrefix<'_>, common_text: Option<&str>) -> Vec<PlanLine> {
    let noun_len = if matches!(prefix, CommonPrefix::Noun(_)) { prefix.len() } else { 0 };
    let mut lines = Vec::new();
    for step in steps {
        let mut text = text_per_object(step);
        if let Some(common_text) = common_text {
            text = text.strip_suffix(common_text).unwrap_or(text);
        }
        let text = text.trim_end_matches(", ");
        for name in object_names(step) {
            lines.push(PlanLine { amount: step.amount.clone(), ..PlanLine::new(step.verb, &name[noun_len..], text) });
        }
    }
    lines.sort_by(|a, b| natural_order(&a.subject, &b.subject));
    lines
}

/// The step's text as it would read for a single object, so without the `each: ` that a merged line may have.
fn text_per_object(step: &PlanLine) -> &str {
    step.text_before_merge.as_deref().unwrap_or(&step.text)
}

fn object_names(step: &PlanLine) -> &[String] {
    if step.names.is_empty() { std::slice::from_ref(&step.subject) } else { &step.names }
}

/// Copies a step. If it was merged from objects with a common prefix, a subject such as `service a and 24 more` is
/// replaced with one such as `25 services`.
fn with_counting_subject(step: &PlanLine) -> PlanLine {
    if step.text_before_merge.is_some() && CommonPrefix::of(&step.names) != CommonPrefix::None {
        return PlanLine { subject: counting_subject(&step.names), ..step.clone() };
    }
    step.clone()
}

/// What the names of several objects all begin with.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CommonPrefix<'a> {
    None,
    /// The kind of the objects, such as `service` in `service web`.
    Noun(&'a str),
    /// The first part of each name, such as `shop_`.
    NamePart(&'a str),
}

impl<'a> CommonPrefix<'a> {
    /// Finds what all `names` begin with: a noun, as in `service web` and `service api`, or a part such as `shop_`. We
    /// parse these texts because the API has no field for the kind of a step's object. `names` must not be empty.
    fn of(names: &'a [String]) -> Self {
        let prefix = &names[0][..format::common_prefix_len(names.iter().map(String::as_str))];
        match prefix.split_once(' ') {
            Some((noun, _)) => Self::Noun(noun),
            None if prefix.is_empty() => Self::None,
            None => Self::NamePart(prefix),
        }
    }

    /// The prefix's length in bytes. For a noun, as in `service web`, this includes the space after it.
    fn len(self) -> usize {
        match self {
            Self::None => 0,
            Self::Noun(noun) => noun.len() + 1,
            Self::NamePart(part) => part.len(),
        }
    }
}

/// A subject that counts the names: `25 services`, `200 × shop_…`, or `9 in all` if they have no common prefix.
fn counting_subject(names: &[String]) -> String {
    match CommonPrefix::of(names) {
        CommonPrefix::Noun(noun) => format::count(names.len(), noun),
        CommonPrefix::NamePart(part) => format!("{} × {part}…", format::number(names.len())),
        CommonPrefix::None => format!("{} in all", format::number(names.len())),
    }
}

/// The names of the objects behind a plan line whose subject is a count, such as `25 services`. If the line was merged
/// from several, the names' common prefix is left out, because the subject shows it.
pub fn short_names(step: &PlanLine) -> Vec<&str> {
    let prefix_len = if step.text_before_merge.is_some() { CommonPrefix::of(&step.names).len() } else { 0 };
    step.names.iter().map(|name| &name[prefix_len..]).collect()
}

/// Lists the first names without their common prefix, and counts the others: `a, b and 7 more`.
fn example_names(names: &[String]) -> String {
    let prefix_len = CommonPrefix::of(names).len();
    let examples: Vec<&str> = names.iter().take(EXAMPLE_NAMES).map(|name| &name[prefix_len..]).collect();
    format!("{} and {} more", examples.join(", "), format::number(names.len() - examples.len()))
}

/// The ending that the texts of all steps share, in whole comma-separated clauses, such as `1 at a time`. Returns
/// `None` if they share none. We split the texts because the API describes each step in a single sentence.
fn common_trailing_clauses(steps: &[&PlanLine]) -> Option<String> {
    // The clauses are compared from the end, so this list is in reverse order.
    let mut common_clauses: Vec<&str> = text_per_object(steps[0]).rsplit(", ").collect();
    for step in steps {
        let pairs = text_per_object(step).rsplit(", ").zip(&common_clauses);
        let matching = pairs.take_while(|(clause, common_clause)| clause == *common_clause).count();
        common_clauses.truncate(matching);
    }
    // A single word is probably the last item of a list of names, and not a clause.
    if !common_clauses.last()?.contains(' ') {
        return None;
    }
    common_clauses.reverse();
    Some(common_clauses.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(subject: &str, text: &str) -> PlanLine {
        PlanLine::new(Verb::Restarts, subject, text)
    }

    fn summary_lines(steps: &[PlanLine], is_too_long: bool) -> Vec<String> {
        let summary = summarize(&steps.iter().collect::<Vec<_>>(), is_too_long);
        summary.lines.iter().map(|line| format!("{}: {}", line.subject, line.text)).collect()
    }

    #[test]
    fn many_steps_become_one_line_with_what_they_have_in_common() {
        let steps: Vec<_> =
            (1..=9).map(|at| step(&format!("service shop_{at}"), &format!("{at} replaced, 1 at a time"))).collect();
        assert_eq!(summary_lines(&steps, false), ["9 services: 1 at a time"]);
        assert_eq!(summarize(&steps.iter().collect::<Vec<_>>(), false).details[8], step("shop_9", "9 replaced"));
    }

    #[test]
    fn only_warnings_that_differ_in_nothing_but_their_service_are_merged() {
        let mut texts = Vec::from(["d", "b", "c", "a"].map(|name| format!("{name}{OUTAGE}it restarts")));
        texts.insert(1, format!("e{OUTAGE}it moves"));
        let checks: Vec<_> = texts.iter().map(|text| step("", text)).collect();
        let merged = merge_warnings(checks.iter());
        let texts: Vec<_> = merged.iter().map(|line| line.text.as_str()).collect();
        assert_eq!(texts, ["each of 4 services is down while it restarts", "e is down while it moves"]);
        assert_eq!(merged[0].names, ["a", "b", "c", "d"]);
    }

    #[test]
    fn a_few_steps_are_summed_up_only_if_they_do_not_fit_and_a_warning_never_is() {
        let mut steps = ["a", "b", "c", "d", "e"].map(|name| step(&format!("shop_{name}"), &format!("on {name}, w9")));
        steps[4].level = CheckLevel::Warn;
        assert_eq!(summary_lines(&steps, false).len(), 5);
        assert_eq!(summary_lines(&steps, true), ["shop_e: on e, w9", "4 × shop_…: a, b and 2 more"]);
    }
}
