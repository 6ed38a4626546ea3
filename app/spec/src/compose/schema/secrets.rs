//! Reads `secrets:` and `configs:`, of a service and at the top level.

use std::collections::BTreeMap;

use wardroom_api::v1;

use super::{NameAndExternal, read_name_and_external};
use crate::compose::fields::{Fields, KeyReason, Located, read_located_text};
use crate::compose::file_mode;
use crate::compose::problem::Problems;
use crate::compose::yaml_tree::{Entry, Node, SourceLocation, Value};
use crate::config_name::CONFIG_PREFIX;
use crate::grant::{default_grant, normalize_target, set_field};

/// Where the value of a secret or config comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The value is in the file at this path, which is relative to the directory of the first compose file.
    File(Located<String>),
    /// The value is in this variable of the user's environment.
    Environment(Located<String>),
    /// The secret already exists in the cluster.
    External,
    /// The value is written in the compose file, under `content:`. Only a config may do this, as it is not secret.
    Inline(Located<String>),
}

/// Distinguishes secrets from configs, which have almost the same syntax.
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

    /// Returns the prefix that names of this kind have in the cluster, where configs are stored as secrets.
    pub fn name_prefix(self) -> &'static str {
        match self {
            Self::Secret => "",
            Self::Config => CONFIG_PREFIX,
        }
    }
}

/// An entry under the top-level `secrets:` or `configs:`.
#[derive(Clone, Debug)]
pub struct Secret {
    pub location: SourceLocation,
    /// The explicit `name:`, which replaces the name that would be derived from the stack and the key.
    pub name: Option<String>,
    /// Where the value comes from. `None` if the entry specifies no origin or several; an error has been reported in
    /// that case.
    pub origin: Option<Origin>,
    pub labels: BTreeMap<String, String>,
    pub template_driver: String,
}

/// An element in the `secrets:` or `configs:` of a service.
#[derive(Clone, Debug)]
pub struct SecretReference {
    pub kind: Kind,
    /// The key of the secret or config in its top-level section.
    pub source: Located<String>,
    /// Where the compose file specifies `target:`, the path of the secret's file. If it does not, this is where it
    /// names the secret.
    pub target_location: SourceLocation,
    /// The settings of the file that the service gets, such as its path and mode. The secret's name is filled in later.
    pub grant: v1::Grant,
}

/// Reads an entry under the top-level `secrets:` or `configs:`.
pub fn read_declaration(entry: &Entry, kind: Kind, problems: &mut Problems) -> Secret {
    let noun = kind.noun();
    let subject = format!("{noun} {}", entry.key);
    let mut fields = Fields::top_level(&entry.node, &subject, problems);
    let NameAndExternal { name, is_external } = read_name_and_external(&mut fields);

    let origin = read_origin(&mut fields, kind, is_external);
    if origin.is_none() {
        let message = format!("{subject}: exactly one of `file`, `environment` and `external: true` is required");
        fields.problems.refuse(&entry.location, message);
    }

    // These two keys only apply when the stack creates the object.
    if is_external && let Some(node) = fields.take("labels").or(fields.take("template_driver")) {
        let message = format!("{subject}: an external {noun} cannot be changed here; omit labels and template_driver");
        fields.problems.refuse(&node.location, message);
    }
    // `golang` is the only valid choice, so its number does not matter.
    let is_template = fields.take_choice("template_driver", &[("golang", 1)]).is_some();
    let template_driver = if is_template { "golang".to_owned() } else { String::new() };
    let labels = fields.take_labels("labels");

    fields.refuse_remaining_with_reasons(&[
        KeyReason { keys: "driver driver_opts", reason: "the value must come from a file or a variable" },
        KeyReason { keys: "content", reason: "a value in a compose file is not secret; put it in a file" },
    ]);
    Secret { location: entry.location.clone(), name, origin, labels, template_driver }
}

/// Reads where the value of a declaration comes from. Returns `None` unless exactly one origin is specified.
fn read_origin(fields: &mut Fields<'_, '_>, kind: Kind, is_external: bool) -> Option<Origin> {
    let mut origins = Vec::new();
    if let Some(path) = fields.take_located_text("file") {
        origins.push(Origin::File(path));
    }
    if let Some(variable) = fields.take_located_text("environment") {
        origins.push(Origin::Environment(variable));
    }
    if is_external {
        origins.push(Origin::External);
    }
    if kind == Kind::Config
        && let Some(content) = fields.take_located_text("content")
    {
        origins.push(Origin::Inline(content));
    }
    if origins.len() == 1 { origins.pop() } else { None }
}

/// Reads `secrets:` or `configs:` of a service. An element with the same file path as an earlier one is refused.
pub fn read_references(
    elements: &[Node],
    kind: Kind,
    service_key: &str,
    problems: &mut Problems,
) -> Vec<SecretReference> {
    let subject = format!("service {service_key}: {}", kind.noun());
    let mut references: Vec<SecretReference> = Vec::new();
    for element in elements {
        let reference = match &element.value {
            Value::Scalar(_) => read_short_form(element, kind, &subject, problems),
            _ => read_long_form(element, kind, &subject, problems),
        };
        let Some(reference) = reference else { continue };

        if let Some(earlier) = references.iter().find(|earlier| earlier.grant.target == reference.grant.target) {
            let message = format!(
                "service {service_key}: {}s {} and {} have the same target, {}; the other entry is at {}; change one \
                 of them",
                kind.noun(),
                earlier.source.value,
                reference.source.value,
                reference.grant.target,
                earlier.target_location
            );
            problems.refuse(&reference.target_location, message);
        } else {
            references.push(reference);
        }
    }
    references
}

/// Reads an element of a service's `secrets:` or `configs:` that is only a name, such as `- db`. The secret's file gets
/// the default path and settings.
fn read_short_form(node: &Node, kind: Kind, subject: &str, problems: &mut Problems) -> Option<SecretReference> {
    let source = read_located_text(node, subject, problems)?;
    let mut grant = default_grant();
    grant.target = validate_target(&default_target(&source, kind), subject, problems)?;
    Some(SecretReference { kind, source, target_location: node.location.clone(), grant })
}

/// Reads an element of a service's `secrets:` or `configs:` that is a map, with keys such as `source` and `mode`.
fn read_long_form(node: &Node, kind: Kind, subject: &str, problems: &mut Problems) -> Option<SecretReference> {
    let mut fields = Fields::nested(node, subject, problems);
    let source = fields.take_located_text("source");
    let target = fields.take_located_text("target");
    let mut grant = read_grant_settings(&mut fields);
    fields.refuse_remaining();

    let Some(source) = source else {
        let message = format!("{subject}: source is missing; specify one of the top-level `{}s:`", kind.noun());
        problems.refuse(&node.location, message);
        return None;
    };
    let target = target.unwrap_or_else(|| default_target(&source, kind));
    grant.target = validate_target(&target, subject, problems)?;
    Some(SecretReference { kind, source, target_location: target.location, grant })
}

/// Reads `uid`, `gid`, `x-on-change` and `mode` into a grant that has no secret or target yet.
fn read_grant_settings(fields: &mut Fields<'_, '_>) -> v1::Grant {
    let mut grant = default_grant();
    for key in ["uid", "gid"] {
        if let Some(id) = fields.take_located_text(key)
            && set_field(&mut grant, key, &id.value).is_err()
        {
            refuse_invalid_value(fields, key, &id.location, "a number; names are not resolved");
        }
    }
    if let Some(on_change) = fields.take_located_text("x-on-change")
        && set_field(&mut grant, "on-change", &on_change.value).is_err()
    {
        refuse_invalid_value(fields, "x-on-change", &on_change.location, "auto, swap, restart or signal:NAME");
    }
    if let Some(node) = fields.take("mode")
        && let Some(mode) =
            file_mode::read_as_octal(node, &fields.key_subject("mode"), file_mode::FILE_MAX, fields.problems)
    {
        let result = set_field(&mut grant, "mode", &mode.value);
        if result.is_err() || grant.mode == 0 {
            refuse_invalid_value(fields, "mode", &mode.location, "permission bits like 0440, from 0001 to 0777");
        }
    }
    grant
}

fn refuse_invalid_value(fields: &mut Fields<'_, '_>, key: &str, location: &SourceLocation, expected: &str) {
    let message = format!("{} must be {expected}", fields.key_subject(key));
    fields.problems.refuse(location, message);
}

/// Returns the file path for a service's secret or config that has no `target:`. As in Docker, the file is named after
/// the secret or config (`source`), and a config is placed in the root directory.
fn default_target(source: &Located<String>, kind: Kind) -> Located<String> {
    match kind {
        Kind::Secret => source.clone(),
        Kind::Config => Located::new(source.location.clone(), format!("/{}", source.value)),
    }
}

/// Returns the normalized `target:` of a secret or config, the path of its file. Reports an error if it is unsafe.
fn validate_target(target: &Located<String>, subject: &str, problems: &mut Problems) -> Option<String> {
    let path = &target.value;
    let reason = if path.split('/').all(|component| component.is_empty() || component == ".") {
        "is not a file name; use a name such as db_password"
    } else if path.split('/').any(|component| component.starts_with("..")) {
        "must stay inside its directory, and no path component may start with two dots; use a direct path"
    } else if path.chars().any(char::is_control) {
        "contains a control character; remove it"
    } else {
        return Some(normalize_target(path));
    };
    problems.refuse(&target.location, format!("{subject}: the target {reason}"));
    None
}
