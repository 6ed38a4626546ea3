//! Describes the grants that a change adds and removes: where each secret goes, and who gains access to it.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{Grant, Plan, PlanAction, Secret, Service};

use super::{PlanLine, Verb};
use crate::{access, copies, format, grants, members, secrets};

/// A grant that a change adds or removes.
#[derive(Clone, Debug, PartialEq)]
pub struct GrantEdit {
    /// The name of the service. It may not exist yet, because the same change can create it.
    pub service: String,
    pub grant: Grant,
    pub is_added: bool,
    /// The `subject` of the plan step that corresponds to this edit, such as `secret db_password`. It is used to find
    /// that step in the plan that the leader returns.
    pub step_subject: String,
}

impl GrantEdit {
    /// Compares a service's grants before and after a change, and returns the removed grants followed by the added
    /// ones.
    ///
    /// Grants are compared by secret and file name (target) only, so a change to another setting, such as the file
    /// mode, is not listed.
    pub fn between(service: &str, before: &[Grant], after: &[Grant]) -> Vec<Self> {
        let removed = before.iter().filter(|grant| !has_same_grant(after, grant));
        let added = after.iter().filter(|grant| !has_same_grant(before, grant));
        let mut edits: Vec<Self> = removed.map(|grant| Self::new(service, grant.clone(), false)).collect();
        edits.extend(added.map(|grant| Self::new(service, grant.clone(), true)));
        edits
    }

    pub fn added(service: &str, grant: Grant) -> Self {
        Self::new(service, grant, true)
    }

    fn new(service: &str, grant: Grant, is_added: bool) -> Self {
        Self { service: service.to_owned(), step_subject: format!("secret {}", grant.secret_name), grant, is_added }
    }
}

/// Whether one of `grants` has the same secret and the same target as `grant`.
fn has_same_grant(grants: &[Grant], grant: &Grant) -> bool {
    grants
        .iter()
        .any(|other| other.secret_name.eq_ignore_ascii_case(&grant.secret_name) && other.target == grant.target)
}

/// Where one grant sends a secret: which version goes to which service, under which file name, and on which workers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub secret: String,
    /// The secret's current version, or 0 if it has no value yet.
    pub version: u32,
    /// The version that the grant pins, or 0 if it uses the current version.
    pub pinned: u32,
    pub service: String,
    pub stack: Option<String>,
    /// More than 1 if the route sums up others.
    pub service_count: usize,
    pub target: String,
    /// The hostnames of the nodes that run the service's tasks.
    pub workers: Vec<String>,
    pub change: RouteChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteChange {
    Unchanged,
    Removed,
    Added,
}

/// Lists where secrets will start or stop being delivered because of `edits`, sorted by secret. If all edits concern
/// the same secret, the list starts with the deliveries of that secret that do not change.
pub fn routes(edits: &[GrantEdit], view: &ClusterView) -> Vec<Route> {
    let mut routes = Vec::new();
    for edit in edits {
        let change = if edit.is_added { RouteChange::Added } else { RouteChange::Removed };
        routes.push(build_route(view, &edit.service, &edit.grant, change));
    }

    if let Some(first_edit) = edits.first()
        && let Some(secret) = find_granted_secret(view, &first_edit.grant)
        && routes.iter().all(|route| route.secret == secret.name)
    {
        routes.extend(unchanged_routes(view, secret, edits));
    }
    routes.sort_by(|a, b| (&a.secret, a.change, &a.service).cmp(&(&b.secret, b.change, &b.service)));
    routes
}

/// Replaces the unchanged routes of each stack with one.
pub fn fold_stacks(routes: &[Route]) -> Vec<Route> {
    let stack = |route: &Route| route.stack.clone().filter(|_| route.change == RouteChange::Unchanged);
    let groups = routes.chunk_by(|a, b| stack(a).is_some() && stack(a) == stack(b));
    let fold_group = |group: &[Route]| match (stack(&group[0]), group) {
        (Some(stack), [_, _, ..]) => fold(group, |count| format!("{stack} ×{count}")),
        _ => group[0].clone(),
    };
    groups.map(fold_group).collect()
}

/// Sums up routes of one secret in a single one. `label` names it, given the number of services.
pub fn fold(routes: &[Route], label: impl Fn(&str) -> String) -> Route {
    let first = routes[0].clone();
    let services = BTreeSet::from_iter(routes.iter().map(|route| (&route.service, route.service_count)));
    let service_count = services.into_iter().map(|(_, count)| count).sum();
    let has_one_file = routes.iter().all(|route| (&route.target, route.pinned) == (&first.target, first.pinned));
    let (target, pinned) = if has_one_file { (first.target.clone(), first.pinned) } else { ("several".to_owned(), 0) };
    let workers = Vec::from_iter(BTreeSet::from_iter(routes.iter().flat_map(|route| route.workers.clone())));
    Route { service: label(&format::number(service_count)), service_count, target, pinned, workers, ..first }
}

/// The places to which the secret is delivered now and that `edits` leave unchanged.
fn unchanged_routes(view: &ClusterView, secret: &Secret, edits: &[GrantEdit]) -> Vec<Route> {
    let mut routes = Vec::new();
    for service in view.services_granted(&secret.id) {
        let name = format::service_name(service);
        for grant in grants::of_service(service).iter().filter(|grant| grant.secret_id == secret.id) {
            let is_edited = edits.iter().any(|edit| edit.service == name && edit.grant.target == grant.target);
            if !is_edited {
                routes.push(build_route(view, name, grant, RouteChange::Unchanged));
            }
        }
    }
    routes
}

/// Finds the grant's secret by its id, or by its name if the id is not known, as in a grant that is not saved yet.
fn find_granted_secret<'a>(view: &'a ClusterView, grant: &Grant) -> Option<&'a Secret> {
    if let Some(secret) = view.secrets.get(&grant.secret_id) {
        return Some(secret);
    }
    view.secret_named(&grant.secret_name)
}

/// Describes where a grant delivers its secret: in which version, under which file name, and to which workers.
fn build_route(view: &ClusterView, service_name: &str, grant: &Grant, change: RouteChange) -> Route {
    // A secret that does not exist yet has no current version, which a route expresses as 0.
    let (secret_name, version) = match find_granted_secret(view, grant) {
        Some(secret) => (&secret.name, secret.current),
        None => (&grant.secret_name, 0),
    };
    let service = view.service_named(service_name);
    Route {
        secret: secret_name.clone(),
        version,
        pinned: grant.pinned,
        service: service_name.to_owned(),
        stack: service.and_then(format::stack_name).map(str::to_owned),
        service_count: 1,
        target: if grant.target.is_empty() { secret_name.clone() } else { grant.target.clone() },
        workers: service.map_or_default(|service| Vec::from_iter(worker_hostnames(view, service))),
        change,
    }
}

/// The hostnames of the nodes that have an active task of the service.
fn worker_hostnames(view: &ClusterView, service: &Service) -> BTreeSet<String> {
    view.tasks_of_service(&service.id)
        .filter(|task| format::is_active(task) && !task.node_id.is_empty())
        .map(|task| view.hostname(&task.node_id).to_owned())
        .collect()
}

/// Removes the steps for these edits from the plan, and returns a few lines that summarize them: which services lose
/// files, which get files, and who gains access.
pub fn condense(plan: &mut Plan, edits: &[GrantEdit], view: &ClusterView) -> Vec<PlanLine> {
    let subjects: BTreeSet<&String> = edits.iter().map(|edit| &edit.step_subject).collect();
    // A `Keep` step only says what stays as it is. If no other steps remain, the edits are the whole change.
    plan.steps.retain(|step| step.action() == PlanAction::Keep || !subjects.contains(&step.subject));
    let changes_only_files = plan.steps.iter().all(|step| step.action() == PlanAction::Keep);

    let (added, removed): (Vec<&GrantEdit>, Vec<&GrantEdit>) = edits.iter().partition(|edit| edit.is_added);
    let mut lines = Vec::new();
    if !removed.is_empty() {
        lines.push(services_line(Verb::TakesFrom, &removed, "lose", "", view));
    }
    if !added.is_empty() {
        let note = if changes_only_files { ", without a restart" } else { "" };
        lines.push(services_line(Verb::Grants, &added, "get", note, view));
    }
    lines.extend(new_access_lines(&added, view));
    lines
}

/// Warns of the tasks that `edits` cannot reach at present.
pub fn cut_off_warning(edits: &[GrantEdit], view: &ClusterView) -> Option<String> {
    let names: BTreeSet<&str> = edits.iter().map(|edit| edit.service.as_str()).collect();
    let services = names.into_iter().filter_map(|name| view.service_named(name));
    super::cut_off_warning(view, services.map(|service| service.id.as_str()), &[])
}

fn are_about_one_secret(edits: &[&GrantEdit]) -> bool {
    edits.windows(2).all(|pair| pair[0].grant.secret_name == pair[1].grant.secret_name)
}

/// Builds a plan line such as `web   3 tasks get the file` for the services that `edits` change.
///
/// `task_verb` is `get` or `lose`. `note`, such as `, without a restart`, is appended if we know that tasks are
/// running.
fn services_line(verb: Verb, edits: &[&GrantEdit], task_verb: &str, note: &str, view: &ClusterView) -> PlanLine {
    let names: BTreeSet<&str> = edits.iter().map(|edit| edit.service.as_str()).collect();
    let files = if are_about_one_secret(edits) { "the file" } else { "these files" };
    let existing_services: Vec<&Service> = names.iter().filter_map(|name| view.service_named(name)).collect();

    let includes_new_service = existing_services.len() < names.len();
    let text = if includes_new_service {
        format!("the tasks {task_verb} {files}")
    } else {
        let tasks = existing_services.iter().flat_map(|service| view.tasks_of_service(&service.id));
        let cut_off = existing_services.iter().flat_map(|service| members::cut_off_tasks(view, &service.id)).count();
        match tasks.filter(|task| format::is_active(task)).count() - cut_off {
            0 if cut_off > 0 => "no task can be reached now".to_owned(),
            0 => "no task runs now".to_owned(),
            1 => format!("1 task {task_verb}s {files}{note}"),
            count => format!("{} {task_verb} {files}{note}", format::count(count, "task")),
        }
    };
    PlanLine::for_names(verb, names.into_iter().map(str::to_owned).collect(), "service", text)
}

/// Builds plan lines that name the workers and the operators who will gain access to a secret through the `added`
/// grants.
fn new_access_lines(added: &[&GrantEdit], view: &ClusterView) -> Vec<PlanLine> {
    let mut new_workers = BTreeSet::new();
    let mut services_by_operator: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for edit in added {
        let Some(secret) = find_granted_secret(view, &edit.grant) else { continue };
        if let Some(service) = view.service_named(&edit.service) {
            new_workers.extend(workers_without_secret(view, service, secret));
        }
        for operator in access::operators_gaining_access(view, secret, &edit.service) {
            services_by_operator.entry(operator.name.clone()).or_default().insert(edit.service.clone());
        }
    }

    let pronoun = if are_about_one_secret(added) { "it" } else { "one of them" };
    let mut lines = Vec::new();
    if !new_workers.is_empty() {
        let text = format!("will then hold {pronoun} too");
        lines.push(PlanLine::for_names(Verb::Reaches, Vec::from_iter(new_workers), "worker", text));
    }
    if !services_by_operator.is_empty() {
        let services: BTreeSet<String> = services_by_operator.values().flatten().cloned().collect();
        let text = format!("can then read {pronoun}, through {}", copies::abbreviated_list(&Vec::from_iter(services)));
        lines.push(PlanLine::for_names(Verb::Reaches, services_by_operator.into_keys().collect(), "operator", text));
    }
    lines
}

/// The hostnames of the service's workers that do not have any file of the secret yet.
fn workers_without_secret(view: &ClusterView, service: &Service, secret: &Secret) -> BTreeSet<String> {
    let files = view.file_records_of_secret(&secret.id).filter(|file| secrets::may_be_in_memory(file));
    let hostnames_with_secret: BTreeSet<&str> = files.map(|file| view.hostname(&file.node_id)).collect();
    let mut hostnames = worker_hostnames(view, service);
    hostnames.retain(|hostname| !hostnames_with_secret.contains(hostname.as_str()));
    hostnames
}
