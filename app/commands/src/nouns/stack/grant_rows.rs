//! Lists the grants that a deployment adds and takes away, for its plan on both kinds of cluster.

use wardroom_api::v1;
use wardroom_spec::compose::Stack;
use wardroom_view::plan_text::GrantEdit;

use super::compare::subject;
use super::{StepAction, StepRow};

/// `removed` has the names of the services that the deployment removes.
pub fn edits<'a>(stack: &Stack, present: &[v1::Service], removed: impl Iterator<Item = &'a str>) -> Vec<GrantEdit> {
    let present_grants = |name: &str| {
        let mut specs = present.iter().filter_map(|service| service.spec.as_ref());
        specs.find(|spec| spec.name.eq_ignore_ascii_case(name)).map_or(&[][..], |spec| &spec.grants)
    };
    let mut edits = Vec::new();
    for spec in stack.services.iter().map(|service| &service.value) {
        edits.extend(GrantEdit::between(&spec.name, present_grants(&spec.name), &spec.grants));
    }
    for name in removed {
        edits.extend(GrantEdit::between(name, present_grants(name), &[]));
    }
    for edit in &mut edits {
        edit.step = format!("{} for service {}", subject(&edit.grant.secret_name), edit.service);
    }
    edits
}

pub fn row(edit: &GrantEdit) -> StepRow {
    let (action, verb) =
        if edit.is_added { (StepAction::Grant, "granted as") } else { (StepAction::TakeAway, "taken away, with") };
    StepRow { action, subject: edit.step.clone(), detail: format!("{verb} the file {}", edit.grant.target) }
}
