//! Describes the grants that a change adds and takes away: where each secret goes, and who can newly read it.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{Grant, Plan, PlanAction, Secret, Service};

use super::{PlanLine, Verb};
use crate::{access, format, secrets};

/// A grant that a change adds or takes away.
#[derive(Clone, Debug, PartialEq)]
pub struct GrantEdit {
    /// The name of a service, which the change may also create.
    pub service: String,
    pub grant: Grant,
    pub is_added: bool,
    /// The subject of the plan's step that says the same.
    pub step: String,
}

impl GrantEdit {
    /// The grants that go, and then those that come. One that keeps its secret and its file is neither.
    pub fn between(service: &str, before: &[Grant], after: &[Grant]) -> Vec<Self> {
        let taken = before.iter().filter(|grant| !is_among(grant, after)).map(|grant| (grant, false));
        let added = after.iter().filter(|grant| !is_among(grant, before)).map(|grant| (grant, true));
        taken.chain(added).map(|(grant, is_added)| Self::new(service, grant.clone(), is_added)).collect()
    }

    pub fn new(service: &str, grant: Grant, is_added: bool) -> Self {
        Self { service: service.to_owned(), step: format!("secret {}", grant.secret_name), grant, is_added }
    }
}

fn is_among(grant: &Grant, others: &[Grant]) -> bool {
    others
        .iter()
        .any(|other| other.secret_name.eq_ignore_ascii_case(&grant.secret_name) && other.target == grant.target)
}

/// The way of a secret into the files of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub secret: String,
    /// 0 for a secret that has no value yet.
    pub version: u32,
    /// The version that the service gets instead; 0 for none.
    pub pinned: u32,
    pub service: String,
    pub target: String,
    pub workers: Vec<String>,
    pub change: RouteChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteChange {
    Stays,
    TakenAway,
    Added,
}

/// The routes that change, sorted by secret. If they concern one secret, its other routes come first.
pub fn routes(edits: &[GrantEdit], view: &ClusterView) -> Vec<Route> {
    let mut routes = Vec::new();
    for edit in edits {
        let change = if edit.is_added { RouteChange::Added } else { RouteChange::TakenAway };
        routes.push(route(view, &edit.service, &edit.grant, change));
    }
    if let Some(secret) = edits.first().and_then(|first| secret_of(view, &first.grant))
        && routes.iter().all(|route| route.secret == secret.name)
    {
        for service in view.services_granted(&secret.id) {
            let name = format::service_name(service);
            let grants = service.spec.iter().flat_map(|spec| &spec.grants).filter(|it| it.secret_id == secret.id);
            let staying =
                grants.filter(|it| !edits.iter().any(|edit| edit.service == name && edit.grant.target == it.target));
            routes.extend(staying.map(|grant| route(view, name, grant, RouteChange::Stays)));
        }
    }
    routes.sort_by(|a, b| (&a.secret, a.change, &a.service).cmp(&(&b.secret, b.change, &b.service)));
    routes
}

fn secret_of<'a>(view: &'a ClusterView, grant: &Grant) -> Option<&'a Secret> {
    view.secrets.get(&grant.secret_id).or_else(|| view.secret_named(&grant.secret_name))
}

fn route(view: &ClusterView, service: &str, grant: &Grant, change: RouteChange) -> Route {
    let secret = secret_of(view, grant);
    let name = secret.map_or(&grant.secret_name, |secret| &secret.name);
    Route {
        secret: name.clone(),
        version: secret.map_or(0, |secret| secret.current),
        pinned: grant.pinned,
        service: service.to_owned(),
        target: if grant.target.is_empty() { name.clone() } else { grant.target.clone() },
        workers: view.service_named(service).map(|found| Vec::from_iter(workers(view, found))).unwrap_or_default(),
        change,
    }
}

/// The hostnames of the nodes with the service's tasks.
fn workers(view: &ClusterView, service: &Service) -> BTreeSet<String> {
    let placed = view.tasks_of_service(&service.id).filter(|task| format::is_active(task) && !task.node_id.is_empty());
    placed.map(|task| view.hostname(&task.node_id).to_owned()).collect()
}

/// Takes the steps of these grants out of the plan, and returns one line for each verb instead.
pub fn condense(plan: &mut Plan, edits: &[GrantEdit], view: &ClusterView) -> Vec<PlanLine> {
    let subjects: BTreeSet<&String> = edits.iter().map(|edit| &edit.step).collect();
    plan.steps.retain(|step| step.action() == PlanAction::Keep || !subjects.contains(&step.subject));
    let changes_only_files = plan.steps.iter().all(|step| step.action() == PlanAction::Keep);
    let (added, taken): (Vec<&GrantEdit>, Vec<&GrantEdit>) = edits.iter().partition(|edit| edit.is_added);
    let mut lines = Vec::new();
    lines.extend(services_line(Verb::TakesFrom, &taken, "lose", "", view));
    lines.extend(services_line(
        Verb::Grants,
        &added,
        "get",
        if changes_only_files { ", without a restart" } else { "" },
        view,
    ));
    lines.extend(reach(&added, view));
    lines
}

/// `web   3 tasks get the file`.
fn services_line(verb: Verb, edits: &[&GrantEdit], does: &str, how: &str, view: &ClusterView) -> Option<PlanLine> {
    let names: BTreeSet<&str> = edits.iter().map(|edit| edit.service.as_str()).collect();
    if names.is_empty() {
        return None;
    }
    let files = if edits.len() == 1 { "the file" } else { "these files" };
    let known: Vec<&Service> = names.iter().filter_map(|name| view.service_named(name)).collect();
    let tasks = known.iter().flat_map(|service| view.tasks_of_service(&service.id)).filter(|it| format::is_active(it));
    let text = match tasks.count() {
        _ if known.len() < names.len() => format!("the tasks {does} {files}"),
        0 => "no task runs now".to_owned(),
        1 => format!("1 task {does}s {files}{how}"),
        many => format!("{} {does} {files}{how}", format::count(many, "task")),
    };
    Some(PlanLine::of_names(verb, names.into_iter().map(str::to_owned).collect(), "service", text))
}

/// The workers and the people that get a value which they do not have now.
fn reach(added: &[&GrantEdit], view: &ClusterView) -> Vec<PlanLine> {
    let mut hostnames = BTreeSet::new();
    let mut people: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for edit in added {
        let Some(secret) = secret_of(view, &edit.grant) else { continue };
        if let Some(service) = view.service_named(&edit.service) {
            let held = view.file_records_of_secret(&secret.id).filter(|file| secrets::is_in_memory(file));
            let holders: BTreeSet<&str> = held.map(|file| view.hostname(&file.node_id)).collect();
            hostnames.extend(workers(view, service).into_iter().filter(|name| !holders.contains(name.as_str())));
        }
        for operator in access::gained_through(view, secret, &edit.service) {
            people.entry(operator.name.clone()).or_default().insert(edit.service.clone());
        }
    }
    let it = if added.len() == 1 { "it" } else { "one of them" };
    let mut lines = Vec::new();
    if !hostnames.is_empty() {
        let text = format!("{} not have {it} now", if hostnames.len() == 1 { "does" } else { "do" });
        lines.push(PlanLine::of_names(Verb::Reaches, Vec::from_iter(hostnames), "worker", text));
    }
    if !people.is_empty() {
        let services: BTreeSet<String> = people.values().flatten().cloned().collect();
        let text = format!("can then read {it}, through {}", crate::copies::list(&Vec::from_iter(services)));
        lines.push(PlanLine::of_names(Verb::Reaches, people.into_keys().collect(), "operator", text));
    }
    lines
}
