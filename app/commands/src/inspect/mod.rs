//! Builds the JSON that the `inspect` commands print and the console shows. This file covers secrets and nodes. The
//! JSON uses Docker's field names, so that scripts written for Docker still work.

pub mod rotation;
pub mod service;
pub mod why;

use serde_json::{Value, json};
use wardroom_api::{Labeled, v1};
use wardroom_spec::compose::{self, Problems};
use wardroom_spec::enum_names;

use crate::time;

/// Formats a document as YAML, or as JSON if it exceeds the size limit of the YAML parser.
pub fn to_readable_text(document: &Value) -> String {
    // JSON is a subset of YAML, so the parser of compose files can read it.
    match compose::parse_file("", document.to_string().as_bytes(), &mut Problems::default()) {
        Some(tree) => compose::to_yaml(&tree),
        None => format!("{document:#}\n"),
    }
}

/// Builds the JSON of `secret inspect`. It never contains a value.
pub fn secret(secret: &v1::Secret) -> Value {
    json!({
        "ID": secret.id,
        "Version": { "Index": secret.version_index },
        "CreatedAt": time::rfc3339(secret.created_at_ms),
        "UpdatedAt": time::rfc3339(secret.updated_at_ms),
        "Spec": { "Name": secret.name, "Labels": secret.labels },
        "Current": secret.current,
        "KeepVersions": secret.keep_versions,
        "MaxAgeMs": secret.max_age_ms,
        "KeepMs": secret.keep_ms,
        "LeaseMs": secret.lease_ms,
        "TemplateDriver": secret.template_driver,
        "Schedule": schedule_json(secret),
        "RetireHook": secret.retire_hook.as_ref().map(retire_hook_json),
        "RetireAfterMs": wardroom_view::credentials::retire_after_ms(secret),
        "Credentials": secret.credentials.iter().map(credential_json).collect::<Value>(),
        "Versions": secret.versions.iter().map(version_json).collect::<Value>(),
    })
}

/// Describes the rotation schedule of a secret, with the error of the last scheduled rotation. Null if it has none.
fn schedule_json(secret: &v1::Secret) -> Value {
    let Some(schedule) = &secret.schedule else { return Value::Null };
    let mut value = match &schedule.source {
        None => return Value::Null,
        Some(v1::schedule::Source::Generate(characters)) => json!({ "Generate": characters }),
        Some(v1::schedule::Source::Hook(name)) => json!({ "Hook": name }),
        Some(v1::schedule::Source::Follow(follow)) => json!({ "From": follow.from, "EveryMs": follow.every_ms }),
    };
    if !secret.rotate_hours.is_empty() {
        value["Hours"] = json!(secret.rotate_hours);
    }
    if secret.due_at_ms > 0 {
        value["DueAt"] = json!(time::rfc3339(secret.due_at_ms));
    }
    if !secret.schedule_error.is_empty() {
        value["Error"] = json!(secret.schedule_error);
        value["ErrorAt"] = json!(time::rfc3339(secret.schedule_error_at_ms));
    }
    value
}

fn credential_json(credential: &v1::Credential) -> Value {
    let stage = match credential.stage() {
        v1::CredentialStage::Unspecified | v1::CredentialStage::InUse => "in use",
        v1::CredentialStage::Unused => "unused",
        v1::CredentialStage::Disabled => "disabled",
        v1::CredentialStage::Closed => "closed",
        v1::CredentialStage::WrittenOff => "written off",
    };
    let error = match &credential.failure {
        Some(failure) => failure.error.as_str(),
        None => "",
    };
    json!({
        "Number": credential.version,
        "Accounts": credential.accounts,
        "Stage": stage,
        "Since": time::rfc3339(credential.since_ms),
        "Uses": credential.uses.iter().map(|reason| reason.text.as_str()).collect::<Value>(),
        "Error": error,
    })
}

fn retire_hook_json(hook: &v1::RetireHook) -> Value {
    let pending = hook.pending.iter().map(|version| json!({ "Number": version.number, "Error": version.error }));
    json!({ "Name": hook.name, "Pending": pending.collect::<Value>() })
}

fn version_json(version: &v1::Version) -> Value {
    json!({
        "Number": version.number,
        "ID": version.id,
        "Name": version.name,
        "State": version.state().label(),
        "StateSince": time::rfc3339(version.state_since_ms),
        "Size": version.size,
        "CreatedAt": time::rfc3339(version.created_at_ms),
        "CreatedBy": version.created_by,
        "KeyCheck": version.key_check,
        "EndsAt": time::rfc3339(version.ends_at_ms),
        "CertificateNames": version.certificate_names,
    })
}

/// The role that a node has, or is about to have.
pub fn desired_role(node: &v1::Node) -> v1::Role {
    if node.desired_role == v1::Role::Unspecified as i32 { node.role() } else { node.desired_role() }
}

/// Builds the JSON of `node inspect`. `leader` is the leader's node id, or empty if there is no leader.
pub fn node(node: &v1::Node, leader: &str) -> Value {
    let mut value = json!({
        "ID": node.id,
        "Version": { "Index": node.version_index },
        "CreatedAt": time::rfc3339(node.created_at_ms),
        "Spec": {
            "Labels": node.labels,
            "Role": desired_role(node).label(),
            "Availability": enum_names::availability_name(node.availability).to_lowercase(),
        },
        "Description": { "Hostname": node.hostname, "Engine": { "EngineVersion": node.version } },
        "Role": node.role().label(),
        "RunsTasks": node.runs_tasks,
        "Status": {
            "State": enum_names::node_state_name(node.state).to_lowercase(),
            "Message": node.message,
            "Since": time::rfc3339(node.state_since_ms),
        },
        "Certificate": {
            "Fingerprint": node.certificate_fingerprint,
            "Issuer": node.certificate_issuer,
            "NotBefore": time::rfc3339(node.certificate_not_before_ms),
            "NotAfter": time::rfc3339(node.certificate_not_after_ms),
        },
    });
    if node.role == v1::Role::Manager as i32 {
        value["ManagerStatus"] = json!({ "Leader": node.id == leader, "RaftID": node.raft_id, "Addr": node.address });
    }
    value
}

#[cfg(test)]
mod tests {
    use wardroom_view::testing;

    use super::*;

    #[test]
    fn a_secret_has_dockers_fields_and_no_data() {
        let value = secret(&v1::Secret {
            version_index: 11,
            created_at_ms: 1,
            versions: vec![v1::Version { number: 1, size: 16, ..v1::Version::default() }],
            ..testing::secret("abc", "db_password")
        });
        assert_eq!(value["Spec"]["Name"], "db_password");
        assert_eq!(value["Spec"]["Labels"], json!({}));
        assert_eq!(value["Version"]["Index"], 11);
        assert_eq!(value["Versions"][0]["Size"], 16);
        assert!(!value.to_string().contains("\"Data\""));
    }

    #[test]
    fn a_document_that_is_too_large_for_yaml_is_readable_as_json() {
        assert_eq!(to_readable_text(&json!({ "Name": "db" })), "Name: db\n");
        let large = json!({ "Name": "x".repeat(1 << 20) });
        assert_eq!(serde_json::from_str(&to_readable_text(&large)).ok(), Some(large));
    }

    #[test]
    fn only_managers_have_a_manager_status() {
        let worker = v1::Node { id: "n".into(), role: v1::Role::Worker as i32, ..v1::Node::default() };
        assert_eq!(node(&worker, "n").get("ManagerStatus"), None);
        let manager = v1::Node { role: v1::Role::Manager as i32, ..worker };
        assert_eq!(node(&manager, "n")["ManagerStatus"]["Leader"], true);
    }
}
