//! Reads the merged tree into typed services, secrets, networks and volumes. `to_spec` resolves names and references
//! later.

mod networks;
mod ports;
mod secrets;
mod service;
mod unsupported;
mod volumes;

use std::collections::BTreeMap;

use wardroom_api::v1;

use super::fields::{At, Fields, at, is_true};
use super::problem::Problems;
use super::yaml_tree::{Entry, Node, Value};

pub use networks::NetworkUse;
pub use secrets::{Kind, Origin, Secret};
pub use service::Service;

/// A network or volume at the top level.
#[derive(Clone, Debug, Default)]
pub struct Declared<T> {
    pub name: Option<String>,
    /// Whether it exists outside of the stack.
    pub external: bool,
    /// The settings to create it.
    pub own: T,
}

/// The content of all files, by the names in the files.
#[derive(Debug, Default)]
pub struct Compose {
    /// `name:` at the top level.
    pub name: Option<At<String>>,
    pub services: BTreeMap<String, Service>,
    pub secrets: BTreeMap<String, Secret>,
    pub configs: BTreeMap<String, Secret>,
    pub networks: BTreeMap<String, Declared<v1::Network>>,
    pub volumes: BTreeMap<String, Declared<v1::Mount>>,
}

pub fn shape(root: &Node, problems: &mut Problems) -> Compose {
    if root.get("apiVersion").is_some() && root.get("kind").is_some() {
        let text =
            "this is a Kubernetes manifest; describe the services in a compose file (see `wardroom help stacks`)";
        problems.refuse(&root.place, text);
        return Compose::default();
    }
    let is_service = |entry: &&Entry| {
        !entry.key.starts_with("x-") && ["image", "command"].iter().any(|key| entry.node.get(key).is_some())
    };
    let is_section = |entry: &Entry| ["secrets", "configs", "networks", "volumes"].contains(&entry.key.as_str());
    if root.get("services").is_none()
        && let Some(entry) = root.entries().iter().filter(|entry| !is_section(entry)).find(is_service)
    {
        problems.refuse(&entry.place, "this looks like a service; indent it under a line `services:`");
        return Compose::default();
    }
    let mut fields = Fields::of(root, "the compose file", problems);
    // Obsolete, and ignored since Compose has a specification.
    fields.take("version");
    let compose = Compose {
        name: fields.take("name").and_then(|node| at(node, "name", fields.problems)),
        services: named(&mut fields, "services", service::read),
        secrets: named(&mut fields, "secrets", |entry, problems| secrets::declared(entry, Kind::Secret, problems)),
        configs: named(&mut fields, "configs", |entry, problems| secrets::declared(entry, Kind::Config, problems)),
        networks: named(&mut fields, "networks", networks::declared),
        volumes: named(&mut fields, "volumes", volumes::declared),
    };
    fields.refuse_rest(unsupported::TOP);
    if compose.services.is_empty() && problems.is_empty() {
        problems.refuse(&root.place, "the file has no services; define at least one under `services:`");
    }
    compose
}

/// Reads each entry of a map of maps.
fn named<T>(
    fields: &mut Fields<'_, '_>,
    key: &'static str,
    read: impl Fn(&Entry, &mut Problems) -> T,
) -> BTreeMap<String, T> {
    match fields.take(key) {
        None => BTreeMap::new(),
        Some(Node { value: Value::Map(entries), .. }) => {
            entries.iter().map(|entry| (entry.key.clone(), read(entry, fields.problems))).collect()
        }
        Some(node) => {
            let text = format!("{key} must be a map of names, but it is {}", node.noun());
            fields.problems.refuse(&node.place, text);
            BTreeMap::new()
        }
    }
}

/// Reads `name:` and `external:` of an object that may exist outside of the stack.
fn standing(fields: &mut Fields<'_, '_>) -> (Option<String>, bool) {
    let name = fields.text("name");
    let Some(node) = fields.take("external") else { return (name, false) };
    let Value::Map(_) = &node.value else {
        return (name, fields.read("external", is_true).unwrap_or(false));
    };
    let what = fields.what.clone();
    let Some(mut external) = fields.below("external") else { return (name, true) };
    let inner = external.text("name");
    if name.is_some() && inner.is_some() {
        let text = format!("{what}: external.name and name mean the same; use only name");
        external.problems.refuse(&node.place, text);
    }
    external.refuse_rest(&[]);
    (name.or(inner), true)
}

#[cfg(test)]
#[path = "schema_tests.rs"]
mod tests;
