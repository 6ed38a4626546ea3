//! Computes the steps that bring the cluster to the state that the compose files describe, and finds external networks
//! that the cluster does not have. This module does not change the cluster.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::legacy::Feature;
use wardroom_api::v1;
use wardroom_docker::earlier_values::DEPLOYED_LABEL;
use wardroom_spec::compose::{BUILT_IN_NETWORKS, Located, NAMESPACE_LABEL, Origin, Problems, Stack, StackSecret};
use wardroom_view::format::service_name;

use super::remove::{ONLY_COPY_REASON, may_be_only_copy};
use super::{belongs_to_stack, labels};

const STILL_IN_USE_REASON: &str =
    "a service uses it until its update finishes; the next deployment with --prune removes it";

/// One step of a deployment. A `usize` is an index into `Stack::secrets` or `Stack::services`.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    CreateSecret(usize),
    /// Creates a new version of an existing secret if its value has changed. A client can't read values, so only the
    /// manager can tell whether it has.
    CompareSecret(usize),
    LabelSecret(usize, LabelChange),
    CreateService(usize),
    UpdateService {
        index: usize,
        id: String,
        /// The version of the service that we read. The managers refuse the update if the service has changed since.
        expected_version: u64,
        /// The service's update status from before this deployment.
        previous_update: Option<v1::UpdateStatus>,
    },
    /// The service with this id needs no change.
    KeepService(usize, String),
    RemoveService(String),
    RemoveSecret(String),
    /// `--prune` keeps this secret for this reason, although the compose files no longer define it.
    KeepSecret(String, &'static str),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelChange {
    pub add: BTreeMap<String, String>,
    pub remove: Vec<String>,
}

impl LabelChange {
    pub fn describe(&self) -> String {
        let added = self.add.keys().map(|key| format!("+{key}"));
        let removed = self.remove.iter().map(|key| format!("-{key}"));
        added.chain(removed).collect::<Vec<_>>().join(", ")
    }
}

pub struct ExistingObjects<'a> {
    pub services: &'a [v1::Service],
    pub secrets: &'a [v1::Secret],
}

/// Lists the steps that deploy `stack` under `name`. Secrets come first, because services need them, and removals come
/// last. Anything that can't be deployed is added to `problems`. In `stack`, the spec of each service that already
/// exists is completed with the settings that it inherits from that service.
pub fn list_steps(
    stack: &mut Stack,
    name: &str,
    existing: &ExistingObjects<'_>,
    prune: bool,
    problems: &mut Problems,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for (index, definition) in stack.secrets.iter().enumerate() {
        // As in Docker, an external secret has to exist only if a service uses it.
        if definition.origin != Origin::External || is_used(stack, &definition.name) {
            add_secret_steps(index, definition, name, existing, &mut steps, problems);
        }
    }
    for (index, definition) in stack.services.iter_mut().enumerate() {
        if let Some(step) = service_step(index, definition, name, existing, problems) {
            steps.push(step);
        }
    }
    if prune {
        steps.extend(prune_steps(stack, name, existing));
    }
    steps
}

/// Whether any service of the stack uses the secret with this name.
pub fn is_used(stack: &Stack, secret: &str) -> bool {
    stack.services.iter().flat_map(|service| &service.value.grants).any(|grant| grant.secret_name == secret)
}

/// Adds the steps for one secret of the stack, or adds a problem if the secret cannot be deployed.
fn add_secret_steps(
    index: usize,
    definition: &StackSecret,
    stack: &str,
    existing: &ExistingObjects<'_>,
    steps: &mut Vec<Step>,
    problems: &mut Problems,
) {
    let name = &definition.name;
    let existing_secret = existing.secrets.iter().find(|secret| secret.name.eq_ignore_ascii_case(name));
    match (existing_secret, &definition.origin) {
        (Some(_), Origin::External) => {}
        (None, Origin::External) => {
            let text = format!("secret not found: {name}; it is external, so create it before you deploy the stack");
            problems.refuse(&definition.location, text);
        }
        (None, _) => steps.push(Step::CreateSecret(index)),
        (Some(secret), _) if !belongs_to_stack(&secret.labels, stack) => {
            let text = format!(
                "secret {name} exists and does not belong to this stack; set `external: true` to use it, or set a \
                 different `name:`"
            );
            problems.refuse(&definition.location, text);
        }
        (Some(secret), _) if secret.template_driver != definition.template_driver => {
            let text = format!(
                "secret {name} exists with a different template_driver, which cannot be changed; set a different \
                 `name:`"
            );
            problems.refuse(&definition.location, text);
        }
        (Some(secret), _) => {
            steps.push(Step::CompareSecret(index));
            let change = label_change(&secret.labels, &definition.labels);
            if change != LabelChange::default() {
                steps.push(Step::LabelSecret(index, change));
            }
        }
    }
}

/// Computes which of a secret's labels to add and to remove to get from `before` to `after`. `DEPLOYED_LABEL`, which
/// records the version that came from the stack's file, is never removed.
fn label_change(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> LabelChange {
    let added = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
    let removed = before.keys().filter(|key| !after.contains_key(*key) && *key != DEPLOYED_LABEL);
    LabelChange {
        add: added.map(|(key, value)| (key.clone(), value.clone())).collect(),
        remove: removed.cloned().collect(),
    }
}

/// Returns the step that creates, updates or keeps one service of the stack. If the service can't be deployed, adds a
/// problem and returns `None`.
///
/// If the service exists already, this also modifies `definition`: some settings that the compose files don't specify
/// are copied from the existing service.
fn service_step(
    index: usize,
    definition: &mut Located<v1::ServiceSpec>,
    stack: &str,
    existing: &ExistingObjects<'_>,
    problems: &mut Problems,
) -> Option<Step> {
    let spec = &mut definition.value;
    let existing_service =
        existing.services.iter().find(|service| service_name(service).eq_ignore_ascii_case(&spec.name));
    let Some(service @ v1::Service { spec: Some(before), .. }) = existing_service else {
        return Some(Step::CreateService(index));
    };
    if !belongs_to_stack(&before.labels, stack) {
        let text = format!("service {} exists and does not belong to this stack; choose another name", spec.name);
        problems.refuse(&definition.location, text);
        return None;
    }
    if before.global != spec.global {
        let text = format!("service {}: service mode change is not allowed; remove it first", spec.name);
        problems.refuse(&definition.location, text);
        return None;
    }

    inherit_settings(spec, before);
    if normalized(before) == normalized(spec) {
        return Some(Step::KeepService(index, service.id.clone()));
    }
    Some(Step::UpdateService {
        index,
        id: service.id.clone(),
        expected_version: service.version_index,
        previous_update: service.update_status.clone(),
    })
}

/// Copies two settings that compose files may not specify from the service's old spec to the new one. They are the
/// counter of forced updates, and each secret's `on-change` action if the files don't set it.
fn inherit_settings(spec: &mut v1::ServiceSpec, before: &v1::ServiceSpec) {
    if let (Some(run), Some(old_run)) = (&mut spec.run, &before.run) {
        run.force = old_run.force;
    }
    for grant in spec.grants.iter_mut().filter(|grant| grant.on_change() == v1::OnChange::Unspecified) {
        let old_grant =
            before.grants.iter().find(|old| old.target == grant.target && old.secret_name == grant.secret_name);
        if let Some(old_grant) = old_grant {
            grant.on_change = old_grant.on_change;
            grant.signal = old_grant.signal.clone();
        }
    }
}

/// Returns a copy of the spec that is suitable for comparing. It omits details that may differ between a spec from the
/// files and the same spec as the cluster stores it, such as secret ids.
fn normalized(spec: &v1::ServiceSpec) -> v1::ServiceSpec {
    let mut spec = spec.clone();
    for grant in &mut spec.grants {
        grant.secret_id.clear();
    }
    spec.grants.sort_by(|a, b| a.target.cmp(&b.target));
    // Earlier releases didn't put the stack's label on its networks. Ignore the label, so that adding it doesn't count
    // as a change and restart the tasks.
    if let Some(run) = &mut spec.run
        && let Some(options) = &mut run.options
    {
        for network in options.networks.iter_mut().filter_map(|network| network.own.as_mut()) {
            network.labels.remove(NAMESPACE_LABEL);
        }
    }
    spec
}

/// Lists the steps of `--prune`, which removes the stack's services and secrets that the files no longer define. A
/// secret is not removed while a remaining service uses it.
fn prune_steps(stack: &Stack, stack_name: &str, existing: &ExistingObjects<'_>) -> Vec<Step> {
    let defined_services: BTreeSet<String> = stack.services.iter().map(|spec| spec.value.name.to_lowercase()).collect();
    let defined_secrets: BTreeSet<String> = stack.secrets.iter().map(|secret| secret.name.to_lowercase()).collect();

    let mut steps = Vec::new();
    let mut removed_ids = Vec::new();
    for service in existing.services {
        let name = service_name(service);
        if belongs_to_stack(&labels(service), stack_name) && !defined_services.contains(&name.to_lowercase()) {
            steps.push(Step::RemoveService(name.to_owned()));
            removed_ids.push(&service.id);
        }
    }

    // After the deployment, the stack's services have the grants in the files, and other services keep theirs.
    let mut used_now: BTreeSet<&str> = BTreeSet::new();
    let mut used_afterwards: BTreeSet<&str> =
        stack.services.iter().flat_map(|spec| granted_names(&spec.value)).collect();
    for service in existing.services.iter().filter(|service| !removed_ids.contains(&&service.id)) {
        let Some(spec) = &service.spec else { continue };
        used_now.extend(granted_names(spec));
        if !belongs_to_stack(&spec.labels, stack_name) {
            used_afterwards.extend(granted_names(spec));
        }
    }

    for secret in existing.secrets.iter().filter(|secret| belongs_to_stack(&secret.labels, stack_name)) {
        let name = secret.name.as_str();
        if defined_secrets.contains(&name.to_lowercase()) || used_afterwards.contains(name) {
            continue;
        }
        if used_now.contains(name) {
            steps.push(Step::KeepSecret(name.to_owned(), STILL_IN_USE_REASON));
        } else if may_be_only_copy(secret) {
            steps.push(Step::KeepSecret(name.to_owned(), ONLY_COPY_REASON));
        } else {
            steps.push(Step::RemoveSecret(name.to_owned()));
        }
    }
    steps
}

fn granted_names(spec: &v1::ServiceSpec) -> impl Iterator<Item = &str> {
    spec.grants.iter().map(|grant| grant.secret_name.as_str())
}

/// Returns the external networks that the cluster has no record of, and that none of its existing `services` uses. The
/// engines of the workers may still have them.
pub fn unknown_networks<'a>(stack: &'a Stack, services: &[v1::Service], cluster: &v1::Cluster) -> BTreeSet<&'a str> {
    let cluster_records_networks = cluster.supports(Feature::Networks);
    if !cluster_records_networks {
        return BTreeSet::new();
    }
    let mut networks = external_networks(stack);
    for network in &cluster.networks {
        networks.remove(network.name.as_str());
    }
    let runs = services.iter().filter_map(|service| service.spec.as_ref()?.run.as_ref());
    for name in runs.flat_map(|run| &run.networks) {
        networks.remove(name.as_str());
    }
    networks
}

/// Returns the networks that the services use, except those that the stack defines or that every engine has built in.
pub fn external_networks(stack: &Stack) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for run in stack.services.iter().filter_map(|service| service.value.run.as_ref()) {
        for name in run.networks.iter().map(String::as_str) {
            // `network_mode: default` names a built-in network, too.
            let is_built_in = BUILT_IN_NETWORKS.contains(&name) || name == "default";
            if !is_built_in && !is_defined_by_stack(run, name) {
                names.insert(name);
            }
        }
    }
    names
}

fn is_defined_by_stack(run: &v1::RunSpec, network_name: &str) -> bool {
    let Some(options) = &run.options else { return false };
    options.networks.iter().any(|network| network.name == network_name && network.own.is_some())
}

#[cfg(test)]
#[path = "steps_tests.rs"]
mod tests;
