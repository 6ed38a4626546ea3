//! Lists the steps that change the cluster to what the compose files describe, and the external networks that it
//! does not know. This module changes nothing itself.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1;
use wardroom_docker::earlier_values::DEPLOYED;
use wardroom_spec::compose::{At, NAMESPACE, OF_EVERY_ENGINE, Origin, Problems, Stack, StackSecret};
use wardroom_view::format::service_name;

use super::{is_of, labels};

/// One change. The indexes refer to the stack's lists.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    CreateSecret(usize),
    /// Creates a new version if the value has changed. Only the manager can compare the values.
    CompareSecret(usize),
    LabelSecret(usize, LabelChange),
    CreateService(usize),
    UpdateService {
        index: usize,
        id: String,
        /// The version of the service that the new spec is based on.
        expected: u64,
        /// The status of the previous update.
        before: Option<v1::UpdateStatus>,
    },
    /// The service with this id needs no change.
    KeepService(usize, String),
    RemoveService(String),
    RemoveSecret(String),
    /// The files no longer name this secret, but it cannot be removed before an update is over.
    KeepSecret(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelChange {
    pub add: BTreeMap<String, String>,
    pub remove: Vec<String>,
}

pub struct ExistingObjects<'a> {
    pub services: &'a [v1::Service],
    pub secrets: &'a [v1::Secret],
}

/// Lists the steps. Secrets come first, because services need them; removals come last.
pub fn steps(
    stack: &mut Stack,
    name: &str,
    present: &ExistingObjects<'_>,
    prune: bool,
    problems: &mut Problems,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for (index, wanted) in stack.secrets.iter().enumerate() {
        // As in Docker, an external secret has to exist only if a service uses it.
        if wanted.origin != Origin::External || is_used(stack, &wanted.name) {
            secret(index, wanted, name, present, &mut steps, problems);
        }
    }
    for (index, wanted) in stack.services.iter_mut().enumerate() {
        steps.extend(service(index, wanted, name, present, problems));
    }
    if prune {
        steps.extend(pruned(stack, name, present));
    }
    steps
}

/// Whether a service of the stack has a grant of the secret with this name.
pub fn is_used(stack: &Stack, secret: &str) -> bool {
    stack.services.iter().flat_map(|service| &service.value.grants).any(|grant| grant.secret_name == secret)
}

fn secret(
    index: usize,
    wanted: &StackSecret,
    stack: &str,
    present: &ExistingObjects<'_>,
    steps: &mut Vec<Step>,
    problems: &mut Problems,
) {
    let found = present.secrets.iter().find(|secret| secret.name.eq_ignore_ascii_case(&wanted.name));
    let shown = &wanted.name;
    match (found, &wanted.origin) {
        (Some(_), Origin::External) => {}
        (None, Origin::External) => {
            let text = format!("secret not found: {shown}; it is external, so create it before you deploy the stack");
            problems.refuse(&wanted.place, text);
        }
        (None, _) => steps.push(Step::CreateSecret(index)),
        (Some(secret), _) if !is_of(&secret.labels, stack) => {
            let text = format!(
                "secret {shown} exists and does not belong to this stack; set `external: true` to use it, or set a \
                 different `name:`"
            );
            problems.refuse(&wanted.place, text);
        }
        (Some(secret), _) if secret.template_driver != wanted.template_driver => {
            let text = format!(
                "secret {shown} exists with a different template_driver, which cannot be changed; set a different \
                 `name:`"
            );
            problems.refuse(&wanted.place, text);
        }
        (Some(secret), _) => {
            steps.push(Step::CompareSecret(index));
            let change = label_change(&secret.labels, &wanted.labels);
            if change != LabelChange::default() {
                steps.push(Step::LabelSecret(index, change));
            }
        }
    }
}

fn label_change(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> LabelChange {
    let new = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
    let gone = before.keys().filter(|key| !after.contains_key(*key) && *key != DEPLOYED);
    LabelChange { add: new.map(|(key, value)| (key.clone(), value.clone())).collect(), remove: gone.cloned().collect() }
}

/// Copies to the wanted spec what only the cluster knows: the counter of forced updates, and `on-change` of grants if
/// the files do not set it.
fn service(
    index: usize,
    wanted: &mut At<v1::ServiceSpec>,
    stack: &str,
    present: &ExistingObjects<'_>,
    problems: &mut Problems,
) -> Option<Step> {
    let spec = &mut wanted.value;
    let found = present.services.iter().find(|service| service_name(service).eq_ignore_ascii_case(&spec.name));
    let Some((service, before)) = found.and_then(|service| Some((service, service.spec.as_ref()?))) else {
        return Some(Step::CreateService(index));
    };
    if before.labels.get(NAMESPACE).map(String::as_str) != Some(stack) {
        let text = format!("service {} exists and does not belong to this stack; choose another name", spec.name);
        problems.refuse(&wanted.place, text);
        return None;
    }
    if before.global != spec.global {
        let text = format!("service {}: service mode change is not allowed; remove it first", spec.name);
        problems.refuse(&wanted.place, text);
        return None;
    }
    if let (Some(run), Some(before)) = (&mut spec.run, &before.run) {
        run.force = before.force;
    }
    for grant in spec.grants.iter_mut().filter(|grant| grant.on_change() == v1::OnChange::Unspecified) {
        let mut same = before.grants.iter().filter(|old| old.target == grant.target);
        if let Some(old) = same.find(|old| old.secret_name == grant.secret_name) {
            grant.on_change = old.on_change;
            grant.signal = old.signal.clone();
        }
    }
    if bare(before) == bare(spec) {
        return Some(Step::KeepService(index, service.id.clone()));
    }
    Some(Step::UpdateService {
        index,
        id: service.id.clone(),
        expected: service.version_index,
        before: service.update_status.clone(),
    })
}

/// Clears the fields in which a spec from the cluster differs from the same spec before it was sent.
fn bare(spec: &v1::ServiceSpec) -> v1::ServiceSpec {
    let mut spec = spec.clone();
    for grant in &mut spec.grants {
        grant.secret_id.clear();
    }
    spec.grants.sort_by(|a, b| a.target.cmp(&b.target));
    // Earlier releases did not label the networks of a stack. The label alone is no reason to restart the tasks.
    let options = spec.run.as_mut().and_then(|run| run.options.as_mut());
    let networks = options.into_iter().flat_map(|options| &mut options.networks);
    for network in networks.filter_map(|used| used.own.as_mut()) {
        network.labels.remove(NAMESPACE);
    }
    spec
}

/// Services that the files do not name, and such secrets unless a remaining service reads them.
fn pruned(stack: &Stack, name: &str, present: &ExistingObjects<'_>) -> Vec<Step> {
    let services: BTreeSet<String> = stack.services.iter().map(|spec| spec.value.name.to_lowercase()).collect();
    let secrets: BTreeSet<String> = stack.secrets.iter().map(|secret| secret.name.to_lowercase()).collect();
    let is_gone = |service: &&v1::Service| {
        is_of(&labels(service), name) && !services.contains(&service_name(service).to_lowercase())
    };
    let gone: Vec<&v1::Service> = present.services.iter().filter(is_gone).collect();
    let stays = |service: &&v1::Service| !gone.iter().any(|other| other.id == service.id);
    // For services of this stack, the files list the secrets.
    let foreign = present.services.iter().filter(stays).filter(|service| !is_of(&labels(service), name));
    let mut read: BTreeSet<&str> = foreign
        .filter_map(|service| service.spec.as_ref())
        .flat_map(|spec| &spec.grants)
        .map(|grant| grant.secret_name.as_str())
        .collect();
    read.extend(stack.services.iter().flat_map(|spec| &spec.value.grants).map(|grant| grant.secret_name.as_str()));
    let old = present.secrets.iter().filter(|secret| {
        is_of(&secret.labels, name)
            && !secrets.contains(&secret.name.to_lowercase())
            && !read.contains(secret.name.as_str())
    });
    let mut steps: Vec<Step> =
        gone.iter().map(|service| Step::RemoveService(service_name(service).to_owned())).collect();
    let updated = present.services.iter().filter(stays).filter_map(|service| service.spec.as_ref());
    let in_update: BTreeSet<&String> = updated.flat_map(|spec| &spec.grants).map(|grant| &grant.secret_name).collect();
    steps.extend(
        old.map(|secret| secret.name.clone())
            .map(|name| if in_update.contains(&name) { Step::KeepSecret(name) } else { Step::RemoveSecret(name) }),
    );
    steps
}

/// The format since which a cluster stores networks. Before, only the engines know which ones exist.
const WITH_NETWORKS: u32 = 5;

/// The external networks that the cluster does not know. The engines of the workers may still have them.
pub fn unknown_networks<'a>(stack: &'a Stack, present: &[v1::Service], cluster: &v1::Cluster) -> BTreeSet<&'a str> {
    if cluster.format < WITH_NETWORKS {
        return BTreeSet::new();
    }
    let runs = present.iter().filter_map(|service| service.spec.as_ref()?.run.as_ref());
    let created = cluster.networks.iter().map(|network| &network.name);
    let known: BTreeSet<&str> = runs.flat_map(|run| &run.networks).chain(created).map(String::as_str).collect();
    let mut networks = external_networks(stack);
    networks.retain(|name| !known.contains(name));
    networks
}

/// The networks that the services use, and that neither the stack nor every engine has.
pub fn external_networks(stack: &Stack) -> BTreeSet<&str> {
    let names = stack.services.iter().flat_map(|service| external(&service.value));
    // `network_mode: default` is a network of every engine, too.
    names.filter(|name| !OF_EVERY_ENGINE.contains(name) && *name != "default").collect()
}

/// The networks of a service that the stack does not define.
fn external(spec: &v1::ServiceSpec) -> impl Iterator<Item = &str> {
    let run = spec.run.iter();
    run.flat_map(|run| {
        let settings = run.options.iter().flat_map(|options| &options.networks);
        let own: BTreeSet<&str> = settings.filter(|used| used.own.is_some()).map(|used| used.name.as_str()).collect();
        run.networks.iter().map(String::as_str).filter(move |name| !own.contains(name))
    })
}

#[cfg(test)]
#[path = "steps_tests.rs"]
mod tests;
