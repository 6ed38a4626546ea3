//! Converts compose services and secrets into the specs that the cluster takes. Adds the stack's name, resolves
//! references, and sorts all lists, so that the same files always give the same specs.

use std::collections::BTreeMap;
use std::sync::Arc;

use wardroom_api::v1::{self, Executor};

use super::fields::At;
use super::inserted::Inserted;
use super::interpolate::Lookup;
use super::problem::Problems;
use super::schema::{Compose, Kind, Origin, Secret, Service};
use super::yaml_tree::SourceLocation;
use super::{NAMESPACE, dotenv, resolve};
use crate::networks::join;

/// The stack's name, and access to the environment and the files.
pub struct DeployContext<'a> {
    /// Empty for a file with a single service, which keeps its own name and gets no stack label.
    pub stack: &'a str,
    /// The absolute folder of the first compose file. Empty without a file.
    pub folder: &'a str,
    pub lookup: Lookup<'a>,
    /// Reads an `env_file`. The path is the one in the compose file.
    pub file: &'a dyn Fn(&str) -> Result<Vec<u8>, EnvFileError>,
}

/// Why an `env_file` cannot be used. `path` is the one in the compose file.
#[derive(Debug, thiserror::Error)]
pub enum EnvFileError {
    #[error("cannot read {path}: {source}")]
    Read { path: String, source: std::io::Error },
    #[error("{path} is larger than 1 MiB; use a smaller file")]
    TooLarge { path: String },
    /// The compose file is not in a folder, because it is edited in the console.
    #[error("{path} cannot be read here; write the variables under `environment:`")]
    NoFolder { path: String },
}

/// The name in the cluster: the one in the file, or the key, after the stack's name unless the object is external.
pub fn full_name(key: &str, name: Option<&String>, is_external: bool, stack: &str) -> String {
    match name {
        Some(name) => name.clone(),
        None if is_external || stack.is_empty() => key.to_owned(),
        None => format!("{stack}_{key}"),
    }
}

pub fn label(labels: &mut BTreeMap<String, String>, stack: &str) {
    if !stack.is_empty() {
        labels.insert(NAMESPACE.to_owned(), stack.to_owned());
    }
}

/// Everything that the cluster should have.
#[derive(Debug, Default)]
pub struct Stack {
    /// Sorted by name.
    pub secrets: Vec<StackSecret>,
    /// Sorted by name, with all defaults filled in.
    pub services: Vec<At<v1::ServiceSpec>>,
}

/// A secret that must exist.
#[derive(Clone, Debug)]
pub struct StackSecret {
    /// The key in the compose file.
    pub key: String,
    pub name: String,
    pub place: SourceLocation,
    pub origin: Origin,
    pub labels: BTreeMap<String, String>,
    pub template_driver: String,
}

pub fn convert(compose: &Compose, context: &DeployContext<'_>, problems: &mut Problems) -> Stack {
    if let Some(name) = compose.name.as_ref().filter(|name| name.value != context.stack) {
        let text =
            format!("the stack name {} in the file is ignored; the name from the command line is used", name.value);
        problems.warn(&name.place, text);
    }
    let mut stack =
        Stack { secrets: secrets(&compose.secrets, Kind::Secret, context.stack, problems), services: Vec::new() };
    stack.secrets.extend(secrets(&compose.configs, Kind::Config, context.stack, problems));
    let inserted = Inserted::default();
    let lookup = &|name: &str| inserted.variable(name, context.lookup);
    let file = &|path: &str| {
        let bytes = if inserted.is_too_much() { Vec::new() } else { (context.file)(path)? };
        inserted.add(bytes.len());
        Ok(bytes)
    };
    let context = &DeployContext { lookup, file, ..*context };
    for service in compose.services.values() {
        let spec = spec(service, compose, context, problems);
        if inserted.is_too_much() {
            problems.refuse(&service.place, Inserted::TOO_MUCH);
            break;
        }
        let place = service.place.clone();
        stack.services.push(At { place, value: spec });
    }
    stack.services.sort_by(|a, b| a.value.name.cmp(&b.value.name));
    let names = stack.services.iter().map(|service| (service.value.name.as_str(), &service.place));
    unique("service", names, problems);
    warn_about_separation(&stack, problems);
    stack
}

fn secrets(declared: &BTreeMap<String, Secret>, kind: Kind, stack: &str, problems: &mut Problems) -> Vec<StackSecret> {
    let mut wanted = Vec::new();
    let noun = kind.noun();
    for (key, secret) in declared {
        let name = secret_name(key, secret, stack);
        if !is_name(&name, 64, "-_.") {
            let text = format!(
                "{noun} {key}: {name} is not a valid name; use at most 64 letters, digits, -, _ and ., starting and \
                 ending with a letter or digit. A `name:` in the file is not prefixed with the stack name"
            );
            problems.refuse(&secret.place, text);
        }
        let Some(origin) = secret.origin.clone() else {
            continue;
        };
        let mut labels = secret.labels.clone();
        label(&mut labels, stack);
        wanted.push(StackSecret {
            key: key.clone(),
            name: format!("{}{name}", kind.prefix()),
            place: secret.place.clone(),
            origin,
            labels,
            template_driver: secret.template_driver.clone(),
        });
    }
    wanted.sort_by(|a, b| a.name.cmp(&b.name));
    let names = wanted.iter().map(|secret| (secret.name.as_str(), &secret.place));
    unique(noun, names, problems);
    wanted
}

/// Refuses names of one kind that differ only in upper and lower case.
fn unique<'a>(noun: &str, names: impl Iterator<Item = (&'a str, &'a SourceLocation)>, problems: &mut Problems) {
    let mut seen: BTreeMap<String, &SourceLocation> = BTreeMap::new();
    for (name, place) in names {
        if let Some(first) = seen.insert(name.to_lowercase(), place) {
            problems.refuse(place, format!("duplicate {noun} {name}; the first is at {first}"));
        }
    }
}

fn secret_name(key: &str, secret: &Secret, stack: &str) -> String {
    full_name(key, secret.name.as_ref(), secret.origin == Some(Origin::External), stack)
}

fn spec(service: &Service, compose: &Compose, context: &DeployContext<'_>, problems: &mut Problems) -> v1::ServiceSpec {
    let key = &service.key;
    let name = full_name(key, None, false, context.stack);
    if !is_name(&name, 63, "-_") {
        let text = format!(
            "service {key}: {name} is not a valid name; use at most 63 letters, digits, - and _, starting and ending \
             with a letter or digit"
        );
        problems.refuse(&service.place, text);
    }
    let mut spec = v1::ServiceSpec {
        name,
        grants: grants(service, compose, context.stack, problems),
        run: Some(run(service, compose, context, problems)),
        ..service.spec.clone()
    };
    label(&mut spec.labels, context.stack);
    spec.restart = Some(spec.restart_or_default());
    spec.update = Some(spec.update_or_default());
    spec.rollback = Some(spec.rollback_or_default());
    spec
}

fn run(service: &Service, compose: &Compose, context: &DeployContext<'_>, problems: &mut Problems) -> v1::RunSpec {
    let mut run = service.spec.run.clone().unwrap_or_default();
    run.env = environment(service, context, problems);
    if run.executor() != Executor::Container {
        return run;
    }
    label(&mut run.container_labels, context.stack);
    for network in resolve::networks(service, compose, context, problems) {
        join(&mut run, network);
    }
    run.mounts = resolve::mounts(service, compose, context, problems);
    run
}

/// Returns `NAME=value` lines, sorted by name. The service's own variables override those of files. Messages contain
/// only names of the compose file, because a line of an `env_file` can be a part of a key.
fn environment(service: &Service, context: &DeployContext<'_>, problems: &mut Problems) -> Vec<String> {
    let key = &service.key;
    let mut variables = BTreeMap::<String, At<Option<String>>>::new();
    for file in &service.env_files {
        match (context.file)(&file.value) {
            Ok(bytes) => {
                let name: Arc<str> = file.value.as_str().into();
                variables.extend(dotenv::parse_env_file(&name, &bytes, problems));
            }
            Err(reason) => problems.refuse(&file.place, format!("service {key}: env_file: {reason}")),
        }
    }
    variables.extend(service.environment.clone());
    let mut lines = Vec::new();
    for (name, at) in variables {
        if let Some(value) = at.value.or_else(|| (context.lookup)(&name)) {
            lines.push(format!("{name}={value}"));
        } else if !service.environment.contains_key(&name) {
            let text = format!("service {key}: {}", dotenv::NO_VALUE);
            problems.warn_each(&at.place, text);
        } else {
            let text = format!("service {key}: {name} has no value in the file or in your environment; it stays unset");
            problems.warn(&at.place, text);
        }
    }
    lines
}

/// Sorted by target, like in the cluster.
fn grants(service: &Service, compose: &Compose, stack: &str, problems: &mut Problems) -> Vec<v1::Grant> {
    let mut grants = Vec::new();
    for used in &service.secrets {
        let declared = match used.kind {
            Kind::Secret => &compose.secrets,
            Kind::Config => &compose.configs,
        };
        let Some(secret) = declared.get(&used.source.value) else {
            let text = resolve::undefined(&service.key, used.kind.noun(), &used.source.value, declared.keys());
            problems.refuse(&used.source.place, text);
            continue;
        };
        grants.push(v1::Grant {
            secret_name: format!("{}{}", used.kind.prefix(), secret_name(&used.source.value, secret, stack)),
            ..used.grant.clone()
        });
    }
    grants.sort_by(|a, b| a.target.cmp(&b.target));
    grants
}

/// Warns about services that may not find each other by name. Names resolve only within one engine, so services that
/// share a network are placed together, unless the file spreads them.
fn warn_about_separation(stack: &Stack, problems: &mut Problems) {
    let mut members: BTreeMap<&str, Vec<&At<v1::ServiceSpec>>> = BTreeMap::new();
    for service in &stack.services {
        let options = service.value.run.as_ref().and_then(|run| run.options.as_ref());
        let networks = options.into_iter().flat_map(|options| &options.networks);
        for network in networks.filter(|network| network.own.is_some()) {
            members.entry(&network.name).or_default().push(service);
        }
    }
    let is_spread = |service: &&&At<v1::ServiceSpec>| {
        let spec = &service.value;
        spec.global || spec.max_per_node > 0 || !spec.constraints.is_empty()
    };
    for (network, services) in members.iter().filter(|(_, services)| services.len() > 1) {
        if let Some(spread) = services.iter().find(is_spread) {
            let others = services.iter().filter(|other| other.value.name != spread.value.name);
            let others: Vec<&str> = others.map(|other| other.value.name.as_str()).collect();
            let text = format!(
                "network {network}: service names resolve only on the same machine, and {} may run on a different \
                 machine than {}; in that case, they cannot find each other by name",
                spread.value.name,
                others.join(", ")
            );
            problems.warn(&spread.place, text);
        }
    }
}

/// Whether the cluster accepts the name.
pub fn is_name(name: &str, most: usize, others: &str) -> bool {
    let is_part = |c: char| c.is_ascii_alphanumeric() || others.contains(c);
    let is_end = |c: char| c.is_ascii_alphanumeric();
    name.len() <= most && name.starts_with(is_end) && name.ends_with(is_end) && name.chars().all(is_part)
}

#[cfg(test)]
#[path = "to_spec_tests.rs"]
mod tests;
