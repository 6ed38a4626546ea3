//! Combines the same change to several objects into one plan.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{CheckLevel, Plan, PlanCheck};
use wardroom_api::{CallError, ClusterView};
use wardroom_view::format;
use wardroom_view::plan_text::Rotated;

use super::reader::Reader;
use super::{Call, Operation, OperationError, Response, TrackedChange, ValueFrom};

/// From this number on, objects are counted instead of named.
const FEW: usize = 4;

pub fn operation(lines: &[Vec<String>], view: &ClusterView) -> Result<Operation, OperationError> {
    let kind = |line: &Vec<String>| line.iter().take(2).cloned().collect::<Vec<_>>();
    let kinds: BTreeSet<Vec<String>> = lines.iter().map(kind).collect();
    if kinds.len() > 1 {
        let verbs = kinds.iter().filter_map(|kind| kind.last()).cloned().collect();
        return Err(OperationError::MixedChanges { verbs });
    }
    let mut reader = Reader::of_many(view);
    let read = lines.iter().map(|line| reader.read(line));
    let (parts, refused): (Vec<_>, Vec<_>) = read.partition(Result::is_ok);
    let mut parts: Vec<Operation> = parts.into_iter().flatten().collect();
    let refused: Vec<OperationError> = refused.into_iter().filter_map(Result::err).collect();
    let count = parts.len();
    // All calls get the value of the first one, unless the leader generates each.
    let is_given =
        |part: &Operation| part.value.as_ref().is_some_and(|value| !matches!(value, ValueFrom::Generated(_)));
    if count > 1 && parts.iter().any(is_given) {
        return Err(OperationError::OneValueForSeveral);
    }
    let Some(first) = parts.first_mut() else { return Err(OperationError::AllRefused(refused)) };
    let value = first.value.take();
    let verb = first.verb;
    let warning = first.warning;
    let noun = kinds.first().and_then(|kind| kind.first()).cloned().unwrap_or_default();
    let confirm_name = first.confirm_name.as_ref().map(|_| format!("{count} {noun}s"));
    let title = title(&parts[0].title, &noun, count);
    let rotated = parts.iter_mut().filter_map(|part| part.rotated.take()).reduce(|mut all, one| {
        all.secrets.extend(one.secrets);
        Rotated { erases_old: all.erases_old || one.erases_old, ..all }
    });
    let plans: Option<Vec<(String, Plan)>> =
        parts.iter_mut().map(|part| Some((part.title.clone(), part.plan.take()?))).collect();
    let (tracked, calls) = parts.into_iter().map(|part| (part.tracked, (part.title, part.call))).unzip();
    Ok(Operation {
        title,
        verb,
        call: Call::Together(calls),
        value,
        is_planned_here: plans.is_some(),
        plan: plans.map(merged),
        confirm_name,
        warning,
        left_out: refused,
        tracked: TrackedChange::Together(tracked),
        rotated,
        details: Vec::new(),
    })
}

/// How a change to several objects has ended, for a user who has closed the console meanwhile.
pub fn outcome(response: Result<Response, CallError>) -> String {
    if let Ok(Response::Ran(output)) = &response {
        return if output.is_success { "done".to_owned() } else { output.error() };
    }
    match response.map(|response| response.split().1) {
        Ok(accepted) => {
            let done = format::count(accepted.parts.len(), "change");
            accepted.stopped.map_or_else(|| format!("done: {done}"), |why| format!("stopped after {done}: {why}"))
        }
        Err(error) => format!("stopped at the first change: {error}"),
    }
}

/// `Rotate 125 secrets`. Few objects are named: `Rotate a to v2, and 1 more`.
fn title(first: &str, noun: &str, count: usize) -> String {
    const VERBS: [&str; 5] = ["Drain", "Remove", "Revoke", "Rotate", "Scale"];
    let verb = first.split(' ').next().filter(|verb| VERBS.contains(verb));
    match (count, verb) {
        (1, _) => first.to_owned(),
        (FEW.., Some(verb)) => format!("{verb} {} {noun}s", format::number(count)),
        _ => format!("{first}, and {} more", count - 1),
    }
}

/// Merges the plans into one. A check that concerns some of the objects names them, or says how many they are.
pub fn merged(plans: Vec<(String, Plan)>) -> Plan {
    let all = plans.len();
    let mut whole = Plan { runnable: true, ..Plan::default() };
    let mut checks: Vec<(PlanCheck, Vec<String>)> = Vec::new();
    let mut positions = BTreeMap::new();
    for (title, plan) in plans {
        whole.index = whole.index.max(plan.index);
        whole.runnable &= plan.runnable;
        whole.steps.extend(plan.steps);
        for check in plan.checks {
            let at = *positions.entry((check.level, check.text.clone())).or_insert(checks.len());
            if at == checks.len() {
                checks.push((check, Vec::new()));
            }
            checks[at].1.push(title.clone());
        }
        for (all, these) in
            [(&mut whole.arrives, plan.arrives), (&mut whole.leaves, plan.leaves), (&mut whole.stays, plan.stays)]
        {
            all.extend(these);
            all.sort();
            all.dedup();
        }
    }
    whole.checks = checks.into_iter().map(|(check, titles)| of_some(check, &titles, all)).collect();
    whole
}

fn of_some(mut check: PlanCheck, titles: &[String], all: usize) -> PlanCheck {
    if titles.len() < all && check.level() != CheckLevel::Ok {
        check.text = match titles {
            few if few.len() < FEW => format!("{}: {}", few.join(", "), check.text),
            many => format!("{} of {}: {}", format::number(many.len()), format::number(all), check.text),
        };
    }
    check
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_of_many_objects_is_one_line_with_their_number() {
        let check = |text: &str| PlanCheck { level: CheckLevel::Warn.into(), text: text.into() };
        let plan = |at: usize| {
            let own = match at {
                0 => vec![check("pinned")],
                1..=40 => vec![check("no service follows it")],
                _ => Vec::new(),
            };
            (format!("Rotate s{at} to v2"), Plan { checks: [own, vec![check("slow")]].concat(), ..Plan::default() })
        };
        let texts: Vec<String> = merged((0..125).map(plan).collect()).checks.into_iter().map(|it| it.text).collect();
        assert_eq!(texts, ["Rotate s0 to v2: pinned", "slow", "40 of 125: no service follows it"]);
        assert_eq!(title("Rotate s0 to v2", "secret", 125), "Rotate 125 secrets");
        assert_eq!(title("Rotate s0 to v2", "secret", 2), "Rotate s0 to v2, and 1 more");
    }
}
