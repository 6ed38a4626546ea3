//! Converts the services and secrets of a compose file into the specs that the cluster accepts. It prefixes names with
//! the stack's name, resolves references, and sorts all lists, so that the same files always produce the same specs.

use std::collections::BTreeMap;
use std::sync::Arc;

use wardroom_api::v1::{self, Executor};

use super::fields::{Located, Pairs};
use super::insertion_budget::InsertionBudget;
use super::interpolate::Lookup;
use super::problem::Problems;
use super::resolve::{resolve_mounts, resolve_networks, undefined_reference_message};
use super::schema::{Compose, Kind, Origin, Secret, Service};
use super::yaml_tree::SourceLocation;
use super::{NAMESPACE_LABEL, dotenv, env_file};
use crate::networks::join_network;

/// What is needed, besides the compose file itself, to convert that file into services and secrets for the cluster.
pub struct DeployContext<'a> {
    /// The name of the stack. It is empty when a single service is edited. That service keeps its own name, and gets no
    /// stack label.
    pub stack: &'a str,
    /// The absolute directory of the first compose file. It is empty if the text does not come from a file.
    pub directory: &'a str,
    /// Returns the value of a variable in the user's environment.
    pub lookup_variable: Lookup<'a>,
    /// Reads an `env_file`, given its path as it is written in the compose file.
    pub read_env_file: &'a dyn Fn(&str) -> Result<Vec<u8>, EnvFileError>,
}

/// Why an `env_file` cannot be used. Each variant has the path as it is written in the compose file.
#[derive(Debug, thiserror::Error)]
pub enum EnvFileError {
    #[error("cannot read {path}: {source}")]
    Read { path: String, source: std::io::Error },
    #[error("{path} is larger than 1 MiB; use a smaller file")]
    TooLarge { path: String },
    /// The compose file is being edited in the console, so there is no directory in which to look for the path.
    #[error("{path} cannot be read here; write the variables under `environment:`")]
    NoDirectory { path: String },
}

/// Returns the name that a secret, config, network or volume of the compose file has in the cluster.
///
/// An explicit `name:` is used as it is. Otherwise the stack's name is put before the key, so `db` in the stack `shop`
/// becomes `shop_db`. There is no such prefix if the object is `external`, or if `stack` is empty.
pub fn name_in_cluster(key: &str, explicit_name: Option<&String>, is_external: bool, stack: &str) -> String {
    match explicit_name {
        Some(name) => name.clone(),
        None if is_external || stack.is_empty() => key.to_owned(),
        None => format!("{stack}_{key}"),
    }
}

/// Adds the label that marks an object as part of `stack`. Does nothing if `stack` is empty, as it is when a single
/// service is edited.
pub fn add_stack_label(labels: &mut BTreeMap<String, String>, stack: &str) {
    if !stack.is_empty() {
        labels.insert(NAMESPACE_LABEL.to_owned(), stack.to_owned());
    }
}

/// The secrets, configs and services that the cluster should have after a deployment.
#[derive(Debug, Default)]
pub struct Stack {
    /// The secrets sorted by name, followed by the configs sorted by name.
    pub secrets: Vec<StackSecret>,
    /// The services sorted by name, with all defaults filled in.
    pub services: Vec<Located<v1::ServiceSpec>>,
}

/// A secret or config that the stack needs.
#[derive(Clone, Debug)]
pub struct StackSecret {
    /// Its key under `secrets:` or `configs:` in the compose file.
    pub key: String,
    /// Its name in the cluster.
    pub name: String,
    pub location: SourceLocation,
    pub origin: Origin,
    pub labels: BTreeMap<String, String>,
    pub template_driver: String,
}

/// Converts a compose file into the objects that the cluster should have. The result must not be deployed if errors
/// were added to `problems`.
pub fn convert_to_stack(compose: &Compose, context: &DeployContext<'_>, problems: &mut Problems) -> Stack {
    if let Some(name) = &compose.name
        && name.value != context.stack
    {
        let warning =
            format!("the stack name {} in the file is ignored; the name from the command line is used", name.value);
        problems.warn(&name.location, warning);
    }

    let mut secrets = convert_secrets(&compose.secrets, Kind::Secret, context.stack, problems);
    secrets.extend(convert_secrets(&compose.configs, Kind::Config, context.stack, problems));
    let services = convert_services(compose, context, problems);
    warn_about_separated_services(&services, problems);
    Stack { secrets, services }
}

/// Converts the declarations under the top-level `secrets:` or `configs:`, and sorts them by name.
fn convert_secrets(
    declarations: &BTreeMap<String, Secret>,
    kind: Kind,
    stack: &str,
    problems: &mut Problems,
) -> Vec<StackSecret> {
    let noun = kind.noun();
    let mut secrets = Vec::new();
    for (key, declaration) in declarations {
        let name = secret_name(key, declaration, stack);
        if !is_valid_name(&name, 64, "-_.") {
            let message = format!(
                "{noun} {key}: {name} is not a valid name; use at most 64 letters, digits, -, _ and ., starting and \
                 ending with a letter or digit. A `name:` in the file is not prefixed with the stack name"
            );
            problems.refuse(&declaration.location, message);
        }
        // The origin says where the value comes from. If it is missing, parsing has already reported an error for this
        // declaration, so the declaration is skipped silently.
        let Some(origin) = declaration.origin.clone() else { continue };

        let mut labels = declaration.labels.clone();
        add_stack_label(&mut labels, stack);
        secrets.push(StackSecret {
            key: key.clone(),
            name: format!("{}{name}", kind.name_prefix()),
            location: declaration.location.clone(),
            origin,
            labels,
            template_driver: declaration.template_driver.clone(),
        });
    }

    secrets.sort_by(|a, b| a.name.cmp(&b.name));
    let names = secrets.iter().map(|secret| (secret.name.as_str(), &secret.location));
    refuse_duplicate_names(noun, names, problems);
    secrets
}

/// Converts the services of a compose file into specs, sorted by name. Stops with an error if the variables and env
/// files that they use exceed a total size limit.
fn convert_services(
    compose: &Compose,
    context: &DeployContext<'_>,
    problems: &mut Problems,
) -> Vec<Located<v1::ServiceSpec>> {
    let budget = InsertionBudget::default();
    // Wrap both callbacks, so that they count the bytes that they return. Once the limit is exceeded they return empty
    // values, and the loop below reports the error.
    let charging_context = DeployContext {
        lookup_variable: &|name| budget.lookup_and_charge(name, context.lookup_variable),
        read_env_file: &|path| {
            let bytes = if budget.is_exceeded() { Vec::new() } else { (context.read_env_file)(path)? };
            budget.charge(bytes.len());
            Ok(bytes)
        },
        ..*context
    };

    let mut services = Vec::new();
    for service in compose.services.values() {
        let spec = service_spec(service, compose, &charging_context, problems);
        if budget.is_exceeded() {
            problems.refuse(&service.location, InsertionBudget::EXCEEDED_MESSAGE);
            break;
        }
        services.push(Located::new(service.location.clone(), spec));
    }

    services.sort_by(|a, b| a.value.name.cmp(&b.value.name));
    let names = services.iter().map(|service| (service.value.name.as_str(), &service.location));
    refuse_duplicate_names("service", names, problems);
    services
}

/// Reports an error for each name that equals an earlier one, ignoring case. `noun` is the type of the named objects.
fn refuse_duplicate_names<'a>(
    noun: &str,
    names: impl Iterator<Item = (&'a str, &'a SourceLocation)>,
    problems: &mut Problems,
) {
    let mut locations_by_name: BTreeMap<String, &SourceLocation> = BTreeMap::new();
    for (name, location) in names {
        if let Some(earlier_location) = locations_by_name.insert(name.to_lowercase(), location) {
            problems.refuse(location, format!("duplicate {noun} {name}; the first is at {earlier_location}"));
        }
    }
}

/// Returns the name that a declared secret or config has in the cluster, without the prefix that marks configs.
fn secret_name(key: &str, declaration: &Secret, stack: &str) -> String {
    let is_external = declaration.origin == Some(Origin::External);
    name_in_cluster(key, declaration.name.as_ref(), is_external, stack)
}

/// Builds the complete spec of one service, with its name, its resolved references and its default policies.
fn service_spec(
    service: &Service,
    compose: &Compose,
    context: &DeployContext<'_>,
    problems: &mut Problems,
) -> v1::ServiceSpec {
    let key = &service.key;
    let name = if context.stack.is_empty() { key.clone() } else { format!("{}_{key}", context.stack) };
    if !is_valid_name(&name, 63, "-_") {
        let message = format!(
            "service {key}: {name} is not a valid name; use at most 63 letters, digits, - and _, starting and ending \
             with a letter or digit"
        );
        problems.refuse(&service.location, message);
    }

    let mut spec = v1::ServiceSpec {
        name,
        grants: resolve_grants(service, compose, context.stack, problems),
        run: Some(run_spec(service, compose, context, problems)),
        ..service.spec.clone()
    };
    add_stack_label(&mut spec.labels, context.stack);
    spec.restart = Some(spec.restart_or_default());
    spec.update = Some(spec.update_or_default());
    spec.rollback = Some(spec.rollback_or_default());
    spec
}

/// Completes a service's run spec with its environment and, if it runs containers, with its networks and mounts.
fn run_spec(service: &Service, compose: &Compose, context: &DeployContext<'_>, problems: &mut Problems) -> v1::RunSpec {
    let mut run = service.spec.run.clone().unwrap_or_default();
    run.env = resolve_environment(service, context, problems);
    if run.executor() != Executor::Container {
        return run;
    }
    add_stack_label(&mut run.container_labels, context.stack);
    for network in resolve_networks(service, compose, context, problems) {
        join_network(&mut run, network);
    }
    run.mounts = resolve_mounts(service, compose, context, problems);
    run
}

/// Returns the variables of a service as `NAME=value`, sorted by name. `environment:` overrides `env_file:`, and a
/// variable without a value gets its value from the user's environment.
fn resolve_environment(service: &Service, context: &DeployContext<'_>, problems: &mut Problems) -> Vec<String> {
    let key = &service.key;
    let mut variables = read_env_files(service, context, problems);
    variables.extend(service.environment.clone());

    let mut assignments = Vec::new();
    for (name, variable) in variables {
        let value = match variable.value {
            Some(value) => Some(value),
            None => (context.lookup_variable)(&name),
        };
        if let Some(value) = value {
            assignments.push(format!("{name}={value}"));
        } else if service.environment.contains_key(&name) {
            let warning =
                format!("service {key}: {name} has no value in the file or in your environment; it stays unset");
            problems.warn(&variable.location, warning);
        } else {
            // This variable without a value comes from an env file. Its "name" may really be one line of a private key
            // that spans several lines, so the warning does not show it.
            problems.warn_at_every_location(&variable.location, format!("service {key}: {}", dotenv::NO_VALUE_WARNING));
        }
    }
    assignments
}

/// Reads the variables from all `env_file:` entries of a service. Later files override earlier ones.
fn read_env_files(service: &Service, context: &DeployContext<'_>, problems: &mut Problems) -> Pairs {
    let mut variables = Pairs::new();
    for path in &service.env_files {
        match (context.read_env_file)(&path.value) {
            Ok(bytes) => {
                let file_name: Arc<str> = path.value.as_str().into();
                variables.extend(env_file::parse(&file_name, &bytes, problems));
            }
            Err(error) => problems.refuse(&path.location, format!("service {}: env_file: {error}", service.key)),
        }
    }
    variables
}

/// Returns a grant for each secret and config that the service refers to. The grants are sorted by target, which is how
/// the cluster stores them.
fn resolve_grants(service: &Service, compose: &Compose, stack: &str, problems: &mut Problems) -> Vec<v1::Grant> {
    let mut grants = Vec::new();
    for reference in &service.secrets {
        let key = &reference.source.value;
        let declarations = match reference.kind {
            Kind::Secret => &compose.secrets,
            Kind::Config => &compose.configs,
        };
        let Some(declaration) = declarations.get(key) else {
            let message = undefined_reference_message(&service.key, reference.kind.noun(), key, declarations.keys());
            problems.refuse(&reference.source.location, message);
            continue;
        };
        let secret_name = format!("{}{}", reference.kind.name_prefix(), secret_name(key, declaration, stack));
        grants.push(v1::Grant { secret_name, ..reference.grant.clone() });
    }
    grants.sort_by(|a, b| a.target.cmp(&b.target));
    grants
}

/// Warns about services that share a network but may end up on different machines.
///
/// A container can look up another service by name only if both run on the same machine. The cluster therefore places
/// such services together, but their own placement settings, such as constraints, can prevent that.
fn warn_about_separated_services(services: &[Located<v1::ServiceSpec>], problems: &mut Problems) {
    for (network, members) in services_by_stack_network(services) {
        if members.len() < 2 {
            continue;
        }
        let Some(separated) = members.iter().find(|member| has_own_placement(&member.value)) else { continue };
        let member_names = members.iter().map(|member| member.value.name.as_str());
        let other_names: Vec<&str> = member_names.filter(|name| *name != separated.value.name).collect();
        let warning = format!(
            "network {network}: service names resolve only on the same machine, and {} may run on a different machine \
             than {}; in that case, they cannot find each other by name",
            separated.value.name,
            other_names.join(", ")
        );
        problems.warn(&separated.location, warning);
    }
}

/// Groups services by the networks that they join, considering only the networks that the stack itself creates.
fn services_by_stack_network(services: &[Located<v1::ServiceSpec>]) -> BTreeMap<&str, Vec<&Located<v1::ServiceSpec>>> {
    let mut members: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for service in services {
        let Some(run) = &service.value.run else { continue };
        let Some(options) = &run.options else { continue };
        // `own` holds the settings for creating the network. An external or built-in network has none.
        for network in options.networks.iter().filter(|network| network.own.is_some()) {
            members.entry(&network.name).or_default().push(service);
        }
    }
    members
}

/// Whether the service has settings that determine on which nodes its tasks run.
fn has_own_placement(spec: &v1::ServiceSpec) -> bool {
    spec.global || spec.max_per_node > 0 || !spec.constraints.is_empty()
}

/// Whether the name starts and ends with a letter or digit, has only letters, digits and `allowed_punctuation` in
/// between, and is not longer than `max_length`. The cluster requires this of the names of its objects.
pub fn is_valid_name(name: &str, max_length: usize, allowed_punctuation: &str) -> bool {
    name.len() <= max_length
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.ends_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || allowed_punctuation.contains(c))
}

#[cfg(test)]
#[path = "to_spec_tests.rs"]
mod tests;
