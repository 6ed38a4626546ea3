//! Removes secrets, services, nodes and operators. Each asks for the name of the object.

use wardroom_api::ClusterView;
use wardroom_api::v1::{
    Node, Operator, PlanAction, PlanCheck, RemoveNodeRequest, RemoveOperatorRequest, RemoveSecretRequest,
    RemoveServiceRequest, Secret,
};
use wardroom_commands::arguments::NodeRm;
use wardroom_commands::time::now_ms;
use wardroom_spec::config_name::{CONFIG, shown};
use wardroom_view::access::Reach;
use wardroom_view::access::history::{former_operators, history};
use wardroom_view::copies::{self, Copies};
use wardroom_view::exposure::known_values::PastAccess;
use wardroom_view::format::{count, is_active, service_name};
use wardroom_view::members::operator_role;

use crate::operations::form::{Form, switch};
use crate::operations::lookup::{self, node_reference, one};
use crate::operations::page::words;
use crate::operations::plan::{blocked, plan, step, warning};
use crate::operations::selected::Targets;
use crate::operations::{Call, Operation, OperationError, Page, TrackedChange};

fn operation(name: &str, call: Call, done: String) -> Operation {
    Operation::new(format!("Remove {name}"), "remove it", call, TrackedChange::Done(done)).confirm_name(name)
}

/// Removes a secret that no service uses.
pub fn secret(secret: &Secret, view: &ClusterView) -> Operation {
    let versions = count(secret.versions.len(), "version");
    let steps = [step(PlanAction::Destroy, secret.name.clone(), format!("{versions} and the name"))];
    let users: Vec<&str> = view.services_granted(&secret.id).map(service_name).collect();
    let used = (!users.is_empty()).then(|| {
        let text = format!("{} may read it: revoke it, or remove it from them first", users.join(", "));
        blocked(text)
    });
    let left = Copies::of(view, &secret.id, 0).all_places(view);
    let unconfirmed = (users.is_empty() && !left.is_empty())
        .then(|| warning(format!("its erasure is not confirmed: {}", copies::list(&left))));
    let call = Call::RemoveSecret(RemoveSecretRequest { reference: secret.id.clone() });
    operation(shown(&secret.name), call, format!("{} is removed", secret.name)).planned(plan(
        view,
        steps,
        used.or(unconfirmed),
    ))
}

/// Removes a service and the secret files of its tasks.
pub fn service(reference: &str, view: &ClusterView) -> Result<Operation, OperationError> {
    let service = lookup::service(view, reference)?;
    let name = service_name(service);
    let tasks: Vec<_> = view.tasks_of_service(&service.id).filter(|task| is_active(task)).collect();
    let files: usize = tasks.iter().map(|task| task.files.len()).sum();
    let steps = [
        step(PlanAction::Destroy, name.to_owned(), format!("{} end", count(tasks.len(), "task"))),
        step(PlanAction::Erase, count(files, "file"), "erased from the workers' memory".to_owned()),
        step(PlanAction::Keep, "secrets".to_owned(), "stay as they are".to_owned()),
    ];
    let call = Call::RemoveService(RemoveServiceRequest { reference: service.id.clone() });
    Ok(operation(name, call, format!("service {name} is removed")).planned(plan(view, steps, [])))
}

pub fn node_page(nodes: &Targets<'_, Node>) -> Page {
    let mut form = Form::default();
    let force = form.add(switch("Force", false, "even if it is up; better drain it first"));
    Page::for_each(form, nodes.map(node_reference).to_vec(), move |form, name| {
        let force = if force.is_on(form) { "--force" } else { "" };
        words(["node", "rm", force, name])
    })
}

pub fn node(line: &NodeRm, view: &ClusterView) -> Result<Operation, OperationError> {
    let node = lookup::node(view, one(&line.change.references)?)?;
    let name = &node.hostname;
    let request = RemoveNodeRequest { reference: node.id.clone(), force: line.force, ..RemoveNodeRequest::default() };
    let operation = operation(name, Call::RemoveNode(request), format!("{name} is removed, and can no longer connect"));
    Ok(operation.warning("to return, the machine must join again with a token"))
}

/// Removes an operator, whose certificate is refused from then on.
pub fn operator(name: &str, view: &ClusterView) -> Result<Operation, OperationError> {
    let found = lookup::operator(view, name)?;
    let role = operator_role(found);
    let steps = [step(PlanAction::Cut, found.name.clone(), format!("{role}; its connections are closed at once"))];
    let admins = view.operators.values().filter(|it| operator_role(it) == "admin").count();
    let last = (role == "admin" && admins == 1).then(|| {
        let text = "the last admin: then only a manager's local socket gives admin access";
        warning(text.to_owned())
    });
    let checks = last.into_iter().chain(known_values(found, view));
    let call = Call::RemoveOperator(RemoveOperatorRequest { reference: found.id.clone() });
    Ok(operation(&found.name, call, format!("{} is removed", found.name)).planned(plan(view, steps, checks)))
}

/// Warns of the current values that the operator can read, or could.
fn known_values(operator: &Operator, view: &ClusterView) -> Option<PlanCheck> {
    let name = &operator.name;
    let reach = Reach::of(view, operator);
    let past = PastAccess::of(name, history(view), former_operators(view), now_ms());
    let values = view.secrets.values().filter(|secret| secret.current != 0 && !secret.name.starts_with(CONFIG));
    let known = values.filter(|secret| reach.way(secret).is_some() || past.of_current(secret).is_some());
    let mut names: Vec<String> = known.map(|secret| secret.name.clone()).collect();
    names.sort();
    let values = count(names.len(), "current value");
    let text = format!("{name} could read {values}, to be rotated afterwards: {}", copies::list(&names));
    (!names.is_empty()).then(|| warning(text))
}
