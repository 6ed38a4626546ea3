//! Shortens a long plan to one line for each verb, so that all of its effects are seen at once.

use wardroom_api::v1::CheckLevel;

use super::{PlanLine, Verb};
use crate::format;
use crate::order::natural_order;

/// So many lines under one verb always stay as they are.
const LINES_MAX: usize = 3;
/// So many objects under one verb keep their lines if the plan fits on the screen.
const OBJECTS_MAX: usize = 8;
/// The most objects that a summary names.
const NAMED: usize = 2;

#[derive(Default)]
pub struct Steps {
    pub shown: Vec<PlanLine>,
    /// The lines that summaries stand for.
    pub details: Vec<PlanLine>,
    /// The other lines that only count their objects.
    pub counted: Vec<PlanLine>,
}

impl Steps {
    fn keep(&mut self, steps: &[&PlanLine]) {
        for step in steps.iter().copied().map(relabelled) {
            if !step.names.is_empty() {
                self.counted.push(step.clone());
            }
            self.shown.push(step);
        }
    }
}

/// A step with a warning always keeps its line.
pub fn of(steps: &[&PlanLine], is_too_long: bool) -> Steps {
    let mut steps = steps.to_vec();
    steps.sort_by_key(|step| step.verb);
    let mut all = Steps::default();
    for group in steps.chunk_by(|a, b| a.verb == b.verb) {
        let (plain, warnings): (Vec<&PlanLine>, Vec<&PlanLine>) =
            group.iter().partition(|step| step.level == CheckLevel::Ok);
        let names: Vec<String> = plain.iter().flat_map(|step| objects(step)).cloned().collect();
        let is_long = plain.len() > LINES_MAX && (is_too_long || names.len() > OBJECTS_MAX);
        if !is_long || matches!(group[0].verb, Verb::None | Verb::Blocked) {
            all.keep(group);
            continue;
        }
        let common = common_text(&plain);
        all.details.extend(one_line_each(&plain, common_start(&names), common.as_deref()));
        let text = common.unwrap_or_else(|| some_names(&names));
        all.keep(&warnings);
        all.shown.push(PlanLine {
            subject: counted(&names),
            amount: String::new(),
            text,
            joined_text: None,
            names,
            ..plain[0].clone()
        });
    }
    all
}

/// A line for each object, by name, without the noun and the clauses that the summary has.
fn one_line_each(steps: &[&PlanLine], start: &str, common: Option<&str>) -> Vec<PlanLine> {
    let noun = if start.ends_with(' ') { start.len() } else { 0 };
    let mut lines = Vec::new();
    for step in steps {
        let text = own_text(step);
        let text = common.and_then(|common| text.strip_suffix(common)).unwrap_or(text).trim_end_matches(", ");
        for name in objects(step) {
            let amount = step.amount.clone();
            lines.push(PlanLine { amount, ..PlanLine::new(step.verb, &name[noun..], text) });
        }
    }
    lines.sort_by(|a, b| natural_order(&a.subject, &b.subject));
    lines
}

/// What holds for each object of the line.
fn own_text(step: &PlanLine) -> &str {
    step.joined_text.as_deref().unwrap_or(&step.text)
}

fn objects(step: &PlanLine) -> &[String] {
    if step.names.is_empty() { std::slice::from_ref(&step.subject) } else { &step.names }
}

/// A line about many similar objects counts them, where the command line names the first one.
fn relabelled(step: &PlanLine) -> PlanLine {
    if step.joined_text.is_some() && !common_start(&step.names).is_empty() {
        return PlanLine { subject: counted(&step.names), ..step.clone() };
    }
    step.clone()
}

/// The noun or the prefix that all names begin with: `service ` or `shop_`.
fn common_start(names: &[String]) -> &str {
    let start = &names[0][..format::common_start(names.iter().map(String::as_str))];
    start.find(' ').map_or(start, |space| &start[..=space])
}

/// `25 services`, `200 × shop_…` or `9 in all`.
fn counted(names: &[String]) -> String {
    let start = common_start(names);
    if let Some(noun) = start.strip_suffix(' ') {
        format::count(names.len(), noun)
    } else if start.is_empty() {
        format!("{} in all", format::number(names.len()))
    } else {
        format!("{} × {start}…", format::number(names.len()))
    }
}

/// The names without what the subject of their line says already.
pub fn short_names(step: &PlanLine) -> Vec<&str> {
    let start = if step.subject == counted(&step.names) { common_start(&step.names).len() } else { 0 };
    step.names.iter().map(|name| &name[start..]).collect()
}

fn some_names(names: &[String]) -> String {
    let start = common_start(names).len();
    let first: Vec<&str> = names.iter().take(NAMED).map(|name| &name[start..]).collect();
    format!("{} and {} more", first.join(", "), format::number(names.len() - first.len()))
}

/// The clauses at the end that hold for every step, such as `1 at a time`.
fn common_text(steps: &[&PlanLine]) -> Option<String> {
    let mut common: Vec<&str> = own_text(steps[0]).rsplit(", ").collect();
    for step in steps {
        let equal = own_text(step).rsplit(", ").zip(&common).take_while(|(own, known)| own == *known).count();
        common.truncate(equal);
    }
    // A single word may be the end of a list of names.
    if !common.last()?.contains(' ') {
        return None;
    }
    common.reverse();
    Some(common.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(subject: &str, text: &str) -> PlanLine {
        PlanLine::new(Verb::Restarts, subject, text)
    }

    fn shown(steps: &[PlanLine], is_too_long: bool) -> Vec<String> {
        let summary = of(&steps.iter().collect::<Vec<_>>(), is_too_long);
        summary.shown.iter().map(|line| format!("{}: {}", line.subject, line.text)).collect()
    }

    #[test]
    fn many_steps_become_one_line_with_what_they_have_in_common() {
        let steps: Vec<_> =
            (1..=9).map(|at| step(&format!("service shop_{at}"), &format!("{at} replaced, 1 at a time"))).collect();
        assert_eq!(shown(&steps, false), ["9 services: 1 at a time"]);
        assert_eq!(of(&steps.iter().collect::<Vec<_>>(), false).details[8], step("shop_9", "9 replaced"));
    }

    #[test]
    fn a_few_steps_are_summed_up_only_if_they_do_not_fit_and_a_warning_never_is() {
        let mut steps = ["a", "b", "c", "d", "e"].map(|name| step(&format!("shop_{name}"), &format!("on {name}, w9")));
        steps[4].level = CheckLevel::Warn;
        assert_eq!(shown(&steps, false).len(), 5);
        assert_eq!(shown(&steps, true), ["shop_e: on e, w9", "4 × shop_…: a, b and 2 more"]);
    }
}
