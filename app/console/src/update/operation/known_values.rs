//! Leads from the removal of an operator to the rotation of the values that it could read.

use wardroom_api::ClusterView;
use wardroom_api::v1::PlanAction;
use wardroom_commands::output::Plan;
use wardroom_view::access::history::{former_operators, history};
use wardroom_view::exposure::known_values::PastAccess;

use crate::operations::{Operation, Page, Request};

/// The words of an operation that has one command line.
fn words(operation: &Operation) -> Vec<&str> {
    match operation.requests.as_slice() {
        [Request::Line(words)] => words.iter().map(String::as_str).collect(),
        _ => Vec::new(),
    }
}

/// The page that follows, if the operation has removed an operator.
pub fn rotation_page(operation: &Operation) -> Option<Page> {
    let ["operator", "rm", name] = words(operation)[..] else { return None };
    Some(Page::of_line(["operator", "exposure", "--rotate", name].map(str::to_owned).to_vec()))
}

/// Stands in for the plan of that page, which the command does not make if it can rotate none of the values.
pub fn manual_plan(operation: &Operation, view: &ClusterView, now_ms: i64) -> Option<Plan> {
    let ["operator", "exposure", "--rotate", name] = words(operation)[..] else { return None };
    let mut plan = Plan::new(format!("The values that {name} could read"), "rotate them", name);
    let past = PastAccess::of(name, history(view), former_operators(view), now_ms);
    for secret in view.secrets.values() {
        if let Some(knowledge) = past.of_current(secret) {
            plan.step(PlanAction::Keep, &secret.name, format!("{name} {}", knowledge.words()));
        }
    }
    if plan.effects.steps.is_empty() {
        return None;
    }
    plan.effects.steps.sort_by(|a, b| a.subject.cmp(&b.subject));
    plan.refuse("the managers cannot generate these values: rotate each of them manually");
    Some(plan)
}
