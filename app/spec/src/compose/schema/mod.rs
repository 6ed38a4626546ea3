//! Reads the YAML tree of the merged compose files into typed services, secrets, networks and volumes. `to_spec`
//! resolves names and references later.

mod networks;
mod ports;
mod secrets;
mod service;
mod unsupported;
mod volumes;

use std::collections::BTreeMap;

use wardroom_api::v1;

use super::fields::{Fields, Located, read_located_text};
use super::problem::Problems;
use super::yaml_tree::{Entry, Node, Value};

pub use networks::NetworkReference;
pub use secrets::{Kind, Origin, Secret};
pub use service::Service;

/// An entry under the top-level `networks:` or `volumes:`.
#[derive(Clone, Debug, Default)]
pub struct Declaration<T> {
    /// The explicit `name:`, which replaces the name that would be derived from the stack and the key.
    pub name: Option<String>,
    /// Whether the object already exists, so that the stack does not create it.
    pub is_external: bool,
    /// The settings with which the stack creates this network or volume, unless it is marked `external`.
    pub settings: T,
}

/// The contents of the merged compose files. Each object is listed under the key that it has in those files.
#[derive(Debug, Default)]
pub struct Compose {
    /// The stack name that the top-level `name:` specifies.
    pub name: Option<Located<String>>,
    pub services: BTreeMap<String, Service>,
    pub secrets: BTreeMap<String, Secret>,
    pub configs: BTreeMap<String, Secret>,
    pub networks: BTreeMap<String, Declaration<v1::Network>>,
    pub volumes: BTreeMap<String, Declaration<v1::Mount>>,
}

/// Reads the tree of a compose file into typed objects. Invalid values and unknown keys are added to `problems`.
pub fn read_compose(root: &Node, problems: &mut Problems) -> Compose {
    // Catch two common mistakes first: a Kubernetes manifest, and services that are not under `services:`. One clear
    // message helps more there than an error for every key.
    if root.get("apiVersion").is_some() && root.get("kind").is_some() {
        let message =
            "this is a Kubernetes manifest; describe the services in a compose file (see `wardroom help stacks`)";
        problems.refuse(&root.location, message);
        return Compose::default();
    }
    if root.get("services").is_none()
        && let Some(entry) = root.entries().iter().find(|entry| looks_like_service(entry))
    {
        problems.refuse(&entry.location, "this looks like a service; indent it under a line `services:`");
        return Compose::default();
    }

    let mut fields = Fields::top_level(root, "the compose file", problems);
    // The Compose specification has made `version` obsolete, so it is accepted and ignored.
    fields.take("version");
    let name = fields.take("name").and_then(|node| read_located_text(node, "name", fields.problems));
    let compose = Compose {
        name,
        services: read_section(&mut fields, "services", service::read_service),
        secrets: read_section(&mut fields, "secrets", |entry, problems| {
            secrets::read_declaration(entry, Kind::Secret, problems)
        }),
        configs: read_section(&mut fields, "configs", |entry, problems| {
            secrets::read_declaration(entry, Kind::Config, problems)
        }),
        networks: read_section(&mut fields, "networks", networks::read_declaration),
        volumes: read_section(&mut fields, "volumes", volumes::read_declaration),
    };
    fields.refuse_remaining_with_reasons(unsupported::REFUSED_TOP_LEVEL_KEYS);

    if compose.services.is_empty() && problems.has_no_errors() {
        problems.refuse(&root.location, "the file has no services; define at least one under `services:`");
    }
    compose
}

/// Whether a top-level entry is probably a service that the user forgot to put under `services:`.
fn looks_like_service(entry: &Entry) -> bool {
    let is_section = ["secrets", "configs", "networks", "volumes"].contains(&entry.key.as_str());
    let is_extension = entry.key.starts_with("x-");
    let has_program = entry.node.get("image").is_some() || entry.node.get("command").is_some();
    !is_section && !is_extension && has_program
}

/// Reads a top-level section such as `services:`, by calling `read_entry` for each of its entries.
fn read_section<T>(
    fields: &mut Fields<'_, '_>,
    section: &'static str,
    read_entry: impl Fn(&Entry, &mut Problems) -> T,
) -> BTreeMap<String, T> {
    let Some(node) = fields.take(section) else { return BTreeMap::new() };
    let Value::Map(entries) = &node.value else {
        let message = format!("{section} must be a map of names, but it is {}", node.type_name());
        fields.problems.refuse(&node.location, message);
        return BTreeMap::new();
    };
    entries.iter().map(|entry| (entry.key.clone(), read_entry(entry, fields.problems))).collect()
}

/// The `name:` and `external:` of a top-level secret, config, network or volume.
struct NameAndExternal {
    name: Option<String>,
    is_external: bool,
}

/// Reads `name:` and `external:`. `external` is a boolean, or in Compose's older syntax, a map that contains the name.
fn read_name_and_external(fields: &mut Fields<'_, '_>) -> NameAndExternal {
    let name = fields.take_text("name");
    let Some(external @ Node { value: Value::Map(_), .. }) = fields.take("external") else {
        // It is not a map, so read the same key again as a boolean.
        return NameAndExternal { name, is_external: fields.take_bool("external") };
    };

    let mut external_fields = Fields::nested(external, fields.key_subject("external"), fields.problems);
    let external_name = external_fields.take_text("name");
    external_fields.refuse_remaining();
    if name.is_some() && external_name.is_some() {
        let message = format!("{}: external.name and name mean the same; use only name", fields.subject);
        fields.problems.refuse(&external.location, message);
    }
    NameAndExternal { name: name.or(external_name), is_external: true }
}

#[cfg(test)]
#[path = "schema_tests.rs"]
mod tests;
