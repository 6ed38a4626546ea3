//! After an operator is removed, offers to rotate the values that this operator could read.

use wardroom_api::ClusterView;
use wardroom_api::v1::PlanAction;
use wardroom_commands::output::Plan;
use wardroom_view::access::history::{former_operators, history};
use wardroom_view::exposure::known_values::PastAccess;

use crate::operations::{Operation, Page, Request};

/// Returns the arguments of an operation that consists of one command line, or nothing for any other operation.
fn single_command_args(operation: &Operation) -> Vec<&str> {
    match operation.requests.as_slice() {
        [Request::Line(args)] => args.iter().map(String::as_str).collect(),
        _ => Vec::new(),
    }
}

/// If the operation has removed an operator, returns the page that rotates the values which that operator could read.
pub fn rotation_page(operation: &Operation) -> Option<Page> {
    let ["operator", "rm", name] = single_command_args(operation)[..] else { return None };
    Some(Page::from_line(["operator", "exposure", "--rotate", name].map(str::to_owned).to_vec()))
}

/// For `operator exposure --rotate`, returns a plan that lists the secrets whose values the operator could read, for
/// the user to rotate by hand. Returns `None` for any other operation, or if there are no such secrets.
///
/// The command itself makes no plan if it cannot rotate any of the values, so the page would have nothing to show.
pub fn manual_plan(operation: &Operation, view: &ClusterView, now_ms: i64) -> Option<Plan> {
    let ["operator", "exposure", "--rotate", name] = single_command_args(operation)[..] else { return None };
    let mut plan = Plan::new(format!("The values that {name} could read"), "rotate them", name);
    let past_access = PastAccess::for_operator(name, history(view), former_operators(view), now_ms);
    for secret in view.secrets.values() {
        if let Some(knowledge) = past_access.knowledge_of_current(secret) {
            plan.step(PlanAction::Keep, &secret.name, format!("{name} {}", knowledge.text()));
        }
    }
    if plan.effects.steps.is_empty() {
        return None;
    }
    plan.effects.steps.sort_by(|a, b| a.subject.cmp(&b.subject));
    plan.refuse("the managers cannot generate these values: rotate each of them manually");
    Some(plan)
}
