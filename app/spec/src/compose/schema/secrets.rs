//! Reads `secrets:` and `configs:`, of a service and at the top level.

use std::collections::BTreeMap;

use wardroom_api::v1;

use super::standing;
use crate::compose::fields::{At, Fields, KeyReason, at, choice};
use crate::compose::file_mode;
use crate::compose::problem::Problems;
use crate::compose::yaml_tree::{Entry, Node, SourceLocation, Value};
use crate::config_name::CONFIG;
use crate::grant;

/// The source of a value, without the value itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A path, relative to the folder of the first compose file.
    File(At<String>),
    /// A variable of the caller's environment.
    Environment(At<String>),
    /// The secret already exists in the cluster.
    External,
    /// The content of a config, which is not secret.
    Written(At<String>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Secret,
    Config,
}

impl Kind {
    pub fn noun(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    /// The prefix of the name in the cluster.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Secret => "",
            Self::Config => CONFIG,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Secret {
    pub place: SourceLocation,
    pub name: Option<String>,
    /// `None` if the source was refused.
    pub origin: Option<Origin>,
    pub labels: BTreeMap<String, String>,
    pub template_driver: String,
}

#[derive(Clone, Debug)]
pub struct SecretUse {
    pub kind: Kind,
    /// The key under the top-level `secrets:`.
    pub source: At<String>,
    /// The location of the target in the file, or of the source if there is no target.
    pub target: SourceLocation,
    /// The grant without the secret's name.
    pub grant: v1::Grant,
}

/// Reads an entry under the top-level `secrets:` or `configs:`.
pub fn declared(entry: &Entry, kind: Kind, problems: &mut Problems) -> Secret {
    let mut fields = Fields::of(&entry.node, format!("{} {}", kind.noun(), entry.key), problems);
    let what = fields.what.clone();
    let (name, external) = standing(&mut fields);
    let mut origins: Vec<Origin> = Vec::new();
    origins.extend(fields.at("file").map(Origin::File));
    origins.extend(fields.at("environment").map(Origin::Environment));
    origins.extend(external.then_some(Origin::External));
    if kind == Kind::Config {
        origins.extend(fields.at("content").map(Origin::Written));
    }
    if origins.len() != 1 {
        let text = format!("{what}: exactly one of `file`, `environment` and `external: true` is required");
        fields.problems.refuse(&entry.place, text);
    }
    let own = fields.take("labels").or_else(|| fields.take("template_driver"));
    if let Some(node) = own.filter(|_| external) {
        let noun = kind.noun();
        let text = format!("{what}: an external {noun} cannot be changed here; omit labels and template_driver");
        fields.problems.refuse(&node.place, text);
    }
    let driver = fields.read("template_driver", |node, what, problems| choice(node, what, &[("golang", 1)], problems));
    let secret = Secret {
        place: entry.place.clone(),
        name,
        origin: if origins.len() == 1 { origins.pop() } else { None },
        labels: fields.labels("labels"),
        template_driver: if driver.flatten().is_some() { "golang".to_owned() } else { String::new() },
    };
    fields.refuse_rest(&[
        KeyReason { keys: "driver driver_opts", reason: "the value must come from a file or a variable" },
        KeyReason { keys: "content", reason: "a value in a compose file is not secret; put it in a file" },
    ]);
    secret
}

/// Reads `secrets:` or `configs:` of a service. Two references with the same target are refused with both locations.
pub fn used(nodes: &[Node], kind: Kind, service: &str, problems: &mut Problems) -> Vec<SecretUse> {
    let mut uses: Vec<SecretUse> = Vec::new();
    for node in nodes {
        let Some(found) = one(node, kind, service, problems) else {
            continue;
        };
        if let Some(other) = uses.iter().find(|other| other.grant.target == found.grant.target) {
            let text = format!(
                "service {service}: {}s {} and {} have the same target, {}; the other entry is at {}; change one of \
                 them",
                kind.noun(),
                other.source.value,
                found.source.value,
                found.grant.target,
                other.target
            );
            problems.refuse(&found.target, text);
            continue;
        }
        uses.push(found);
    }
    uses
}

fn one(node: &Node, kind: Kind, service: &str, problems: &mut Problems) -> Option<SecretUse> {
    let what = format!("service {service}: {}", kind.noun());
    // By default, a config is mounted at the root under its own name, as in Docker.
    let usual = |source: &At<String>| match kind {
        Kind::Secret => source.clone(),
        Kind::Config => At { place: source.place.clone(), value: format!("/{}", source.value) },
    };
    if let Value::Scalar(_) = &node.value {
        let source = at(node, &what, problems)?;
        let target = target(&usual(&source), &what, problems)?;
        return Some(SecretUse { kind, target: node.place.clone(), grant: v1::Grant { target, ..fresh() }, source });
    }
    let mut fields = Fields::of(node, what.clone(), problems);
    let source = fields.at("source");
    let written = fields.at("target");
    let mut grant = fresh();
    for (key, field, expected) in [
        ("uid", "uid", "a number; names are not resolved"),
        ("gid", "gid", "a number; names are not resolved"),
        ("x-on-change", "on-change", "auto, swap, restart or signal:NAME"),
        ("mode", "mode", "permission bits like 0440, from 0001 to 0777"),
    ] {
        let mode = |node: &Node, what: &str, problems: &mut Problems| {
            file_mode::in_octal(node, what, file_mode::FILE_MAX, problems)
        };
        let given = if key == "mode" { fields.read(key, mode).flatten() } else { fields.at(key) };
        if let Some(at) = given
            && (grant::set(&mut grant, field, &at.value).is_err() || grant.mode == 0)
        {
            let text = format!("{} must be {expected}", fields.name(key));
            fields.problems.refuse(&at.place, text);
        }
    }
    fields.refuse_rest(&[]);
    let Some(source) = source else {
        let text = format!("{what}: source is missing; specify one of the top-level `{}s:`", kind.noun());
        problems.refuse(&node.place, text);
        return None;
    };
    let at_target = written.unwrap_or_else(|| usual(&source));
    grant.target = target(&at_target, &what, problems)?;
    Some(SecretUse { kind, target: at_target.place, source, grant })
}

/// A grant with Docker's defaults.
fn fresh() -> v1::Grant {
    v1::Grant { mode: 0o444, ..v1::Grant::default() }
}

/// Normalizes a target: relative if it is below `/run/secrets`, otherwise absolute.
fn target(written: &At<String>, what: &str, problems: &mut Problems) -> Option<String> {
    let mut parts = written.value.split('/').filter(|part| !part.is_empty() && *part != ".").peekable();
    let invalid = if parts.peek().is_none() {
        Some("is not a file name; use a name such as db_password")
    } else if parts.any(|part| part.starts_with("..")) {
        Some("must stay inside its directory, and no path component may start with two dots; use a direct path")
    } else if written.value.chars().any(char::is_control) {
        Some("contains a control character; remove it")
    } else {
        None
    };
    if let Some(invalid) = invalid {
        problems.refuse(&written.place, format!("{what}: the target {invalid}"));
        return None;
    }
    Some(grant::normal_target(&written.value))
}
