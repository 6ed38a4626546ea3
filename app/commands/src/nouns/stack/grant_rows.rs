//! Lists the grants that a deployment adds and takes away, for its plan on both kinds of cluster.

use wardroom_api::v1;
use wardroom_spec::compose::Stack;

use super::compare::subject;
use super::{StepAction, StepRow};

/// `removed` has the names of the services that the deployment removes.
pub fn rows<'a>(stack: &Stack, present: &[v1::Service], removed: impl Iterator<Item = &'a str>) -> Vec<StepRow> {
    let present_grants = |name: &str| {
        let mut specs = present.iter().filter_map(|service| service.spec.as_ref());
        specs.find(|spec| spec.name.eq_ignore_ascii_case(name)).map_or(&[][..], |spec| &spec.grants)
    };
    let mut rows = Vec::new();
    for spec in stack.services.iter().map(|service| &service.value) {
        rows.extend(of_service(&spec.name, present_grants(&spec.name), &spec.grants));
    }
    for name in removed {
        rows.extend(of_service(name, present_grants(name), &[]));
    }
    rows
}

fn of_service(service: &str, before: &[v1::Grant], after: &[v1::Grant]) -> Vec<StepRow> {
    let is_among = |grant: &v1::Grant, others: &[v1::Grant]| {
        others
            .iter()
            .any(|other| other.secret_name.eq_ignore_ascii_case(&grant.secret_name) && other.target == grant.target)
    };
    let row = |action, grant: &v1::Grant, verb: &str| StepRow {
        action,
        subject: format!("{} for service {service}", subject(&grant.secret_name)),
        detail: format!("{verb} the file {}", grant.target),
    };
    let taken = before.iter().filter(|grant| !is_among(grant, after));
    let added = after.iter().filter(|grant| !is_among(grant, before));
    let taken = taken.map(|grant| row(StepAction::TakeAway, grant, "taken away, with"));
    taken.chain(added.map(|grant| row(StepAction::Grant, grant, "granted as"))).collect()
}
