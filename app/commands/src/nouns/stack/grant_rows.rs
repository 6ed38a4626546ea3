//! Works out which secrets each service gains or loses in a deployment, so that the plan can show them. A service's use
//! of a secret is called a grant.

use wardroom_api::v1;
use wardroom_spec::compose::Stack;
use wardroom_view::plan_text::GrantEdit;

use super::compare::subject;
use super::{StepAction, StepRow};

/// Lists the secrets that each service gains or loses in the deployment. A service in `removed_services` loses all of
/// its secrets.
pub fn edits<'a>(
    stack: &Stack,
    existing_services: &[v1::Service],
    removed_services: impl Iterator<Item = &'a str>,
) -> Vec<GrantEdit> {
    let mut edits = Vec::new();
    for spec in stack.services.iter().map(|service| &service.value) {
        edits.extend(GrantEdit::between(&spec.name, current_grants(existing_services, &spec.name), &spec.grants));
    }
    for name in removed_services {
        edits.extend(GrantEdit::between(name, current_grants(existing_services, name), &[]));
    }
    for edit in &mut edits {
        edit.step_subject = format!("{} for service {}", subject(&edit.grant.secret_name), edit.service);
    }
    edits
}

/// Returns the grants of the service with this name, or none if there is no such service.
fn current_grants<'a>(services: &'a [v1::Service], name: &str) -> &'a [v1::Grant] {
    let mut specs = services.iter().filter_map(|service| service.spec.as_ref());
    match specs.find(|spec| spec.name.eq_ignore_ascii_case(name)) {
        Some(spec) => &spec.grants,
        None => &[],
    }
}

pub fn row(edit: &GrantEdit) -> StepRow {
    let (action, verb) =
        if edit.is_added { (StepAction::Grant, "granted as") } else { (StepAction::TakeAway, "taken away, with") };
    StepRow { action, subject: edit.step_subject.clone(), detail: format!("{verb} the file {}", edit.grant.target) }
}
