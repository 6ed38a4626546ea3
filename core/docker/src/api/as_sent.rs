//! Returns a service's spec to Docker's clients in the form in which it was sent.
//!
//! Converting Docker's spec to wardroom's loses information: wardroom has no field for some settings, such as the names
//! of ports, and it rewrites others, such as constraints. Whatever would be lost is saved as JSON in a label of the
//! service, and put back when a client reads the spec. A label is used because changing one restarts no task.

use std::collections::BTreeMap;

use serde_json::Value;
use wardroom_api::v1::ServiceSpec;
use wardroom_engine::settings::POLICIES;

use super::request::{is_unset, parse_spec};
use crate::service_spec::{AS_SENT_LABEL, to_docker, to_docker_without_defaults};

/// The managers' limit for the total size of a service's labels. If the label with the saved parts of the client's spec
/// would exceed this limit, that label is left out.
const LABELS_BYTES: usize = 64 * 1024;

/// Fragments of a service spec in Docker's JSON format. The key is the fragment's path, such as `/EndpointSpec/Ports`.
type SpecPartsByPath = BTreeMap<String, Value>;

/// Saves whatever was lost or changed when the client's JSON, `sent`, was converted to `spec`. The lost parts go into a
/// label of `spec`, so that they can be restored when a client reads the service. Nothing is saved if that label would
/// make the service's labels too large for the managers.
pub(super) fn save_lost_parts_in_label(spec: &mut ServiceSpec, sent: &Value) {
    spec.labels.remove(AS_SENT_LABEL);
    let converted = to_docker_without_defaults(spec);
    let mut parts = SpecPartsByPath::new();
    collect_differences(&without_unset_fields(sent), &without_unset_fields(&converted), "", &mut parts);

    let label = serde_json::to_string(&parts).unwrap_or_default();
    let other_labels_bytes: usize = spec.labels.iter().map(|(name, value)| name.len() + value.len()).sum();
    let fits = other_labels_bytes + AS_SENT_LABEL.len() + label.len() <= LABELS_BYTES;
    if !parts.is_empty() && fits {
        spec.labels.insert(AS_SENT_LABEL.to_owned(), label);
    }
}

/// [`spec_as_sent`] or [`spec_with_defaults`].
pub(super) type SpecJson = fn(&ServiceSpec) -> Value;

/// Returns the spec in Docker's format, as the client has sent it.
pub(super) fn spec_as_sent(spec: &ServiceSpec) -> Value {
    let mut docker_json = to_docker_with_saved_parts(spec);
    // An earlier release of wardroom may have stored a DNS server that is not an IP address. Docker's client would fail
    // to parse the whole response because of it, so such entries are dropped.
    if let Some(Value::Array(servers)) = docker_json.pointer_mut("/TaskTemplate/ContainerSpec/DNSConfig/Nameservers") {
        servers.retain(|server| server.as_str().is_some_and(wardroom_api::spec::mistakes::is_address));
    }
    // Docker returns the failure ratio even if it is zero.
    for policy in ["UpdateConfig", "RollbackConfig"] {
        if let Some(Value::Object(fields)) = docker_json.get_mut(policy) {
            fields.entry("MaxFailureRatio").or_insert(0.into());
        }
    }
    docker_json
}

/// Returns the spec as the client has sent it, with defaults for what it omitted from the restart, update and rollback
/// policies.
pub(super) fn spec_with_defaults(spec: &ServiceSpec) -> Value {
    let mut docker_json = spec_as_sent(spec);
    let complete_spec = to_docker(spec, &[]);
    for path in POLICIES {
        let mut policy = complete_spec.pointer(path).cloned().unwrap_or_default();
        if let Some(Value::Object(sent_fields)) = docker_json.pointer(path)
            && let Value::Object(fields) = &mut policy
        {
            fields.extend(sent_fields.clone());
        }
        set_field(&mut docker_json, path, policy);
    }
    docker_json
}

/// Converts the spec into Docker's format, and restores the parts of the client's JSON that `save_lost_parts_in_label`
/// has saved in a label.
///
/// A saved part is out of date if somebody has changed that setting since. Each part is therefore restored only if it
/// does not change the meaning of the spec.
fn to_docker_with_saved_parts(spec: &ServiceSpec) -> Value {
    let converted = to_docker_without_defaults(spec);
    let Some(label) = spec.labels.get(AS_SENT_LABEL) else { return converted };
    let Ok(parts) = serde_json::from_str::<SpecPartsByPath>(label) else { return converted };

    let current_meaning = normal_form(&converted);
    let mut result = converted.clone();
    for (path, part) in parts {
        let mut with_part = converted.clone();
        set_field(&mut with_part, &path, part.clone());
        if normal_form(&with_part) == current_meaning {
            set_field(&mut result, &path, part);
        }
    }
    result
}

/// Converts Docker's spec into wardroom's and back. Two specs with the same meaning have the same normal form.
fn normal_form(docker_json: &Value) -> Value {
    let mut spec = parse_spec(docker_json, None);
    // The publish mode makes no difference, because wardroom publishes every port on the task's host.
    if let Some(run) = &mut spec.run {
        for port in &mut run.ports {
            port.on_host = false;
        }
    }
    to_docker_without_defaults(&spec)
}

/// Sets the field at a JSON path. Does nothing unless the field's parent exists and is an object.
fn set_field(spec: &mut Value, path: &str, value: Value) {
    let Some((parent_path, name)) = path.rsplit_once('/') else { return };
    if let Some(Value::Object(fields)) = spec.pointer_mut(parent_path) {
        fields.insert(name.to_owned(), value);
    }
}

/// Adds to `parts` every value in `sent` that differs from the value at the same path in `converted`. Arrays are
/// compared as a whole. `path` is the JSON path of the two values, and is empty for the whole spec.
fn collect_differences(sent: &Value, converted: &Value, path: &str, parts: &mut SpecPartsByPath) {
    if let (Value::Object(sent_fields), Value::Object(converted_fields)) = (sent, converted) {
        for (name, sent_value) in sent_fields {
            // Two fields are not saved. `Networks` may hold names, but Docker always returns networks by id. And a key
            // that contains a slash cannot be written in a slash-separated path.
            if name == "Networks" || name.contains('/') {
                continue;
            }
            let converted_value = converted_fields.get(name).unwrap_or(&Value::Null);
            collect_differences(sent_value, converted_value, &format!("{path}/{name}"), parts);
        }
    } else if sent != converted {
        parts.insert(path.to_owned(), sent.clone());
    }
}

/// Returns a copy of the JSON without the fields that are null, false, zero or empty, at any depth.
fn without_unset_fields(value: &Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .iter()
            .filter(|(_, value)| !is_unset(value))
            .map(|(field, value)| (field.clone(), without_unset_fields(value)))
            .collect(),
        Value::Array(values) => values.iter().map(without_unset_fields).collect(),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A request with settings that wardroom's own spec drops or normalizes.
    fn sent() -> Value {
        let file = |name: &str| json!({ "Name": name, "UID": "0", "GID": "0", "Mode": 292 });
        json!({
            "Name": "web", "Labels": { "a": "b" }, "Mode": { "Replicated": { "Replicas": 1 } },
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": "app:1", "Isolation": "default", "StopSignal": "TERM",
                    "Healthcheck": { "Test": ["CMD", "up"], "Interval": 5_000_000_000_u64 },
                    "Mounts": [{ "Type": "volume", "Source": "v", "Target": "/d" }],
                    "Secrets": [
                        { "SecretID": "s2", "SecretName": "pw", "File": file("pw") },
                        { "SecretID": "s1", "SecretName": "db", "File": file("/run/secrets/db") },
                    ],
                    "Configs": [{ "ConfigID": "c", "ConfigName": "c", "File": file("rel.conf") }],
                },
                "RestartPolicy": { "Condition": "any" },
                "Placement": { "Constraints": ["node.role == worker", "node.Labels.zone != x"] },
                "ForceUpdate": 0, "Runtime": "container",
            },
            "UpdateConfig": {
                "Parallelism": 2, "Monitor": 1_500_000, "FailureAction": "pause", "MaxFailureRatio": 0.2,
                "Order": "start-first", "Delay": 0,
            },
            "RollbackConfig": { "Parallelism": 1, "MaxFailureRatio": 0, "Order": "stop-first" },
            "EndpointSpec": { "Mode": "dnsrr", "Ports": [
                { "Name": "web", "Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "host" },
            ] },
        })
    }

    fn stored_spec(sent: &Value) -> ServiceSpec {
        let mut spec = parse_spec(sent, None);
        save_lost_parts_in_label(&mut spec, sent);
        spec
    }

    #[test]
    fn a_spec_is_returned_as_it_was_sent() {
        let mut returned = spec_as_sent(&stored_spec(&sent()));
        assert_eq!(returned["TaskTemplate"]["Resources"].take(), json!({}));
        returned["TaskTemplate"].as_object_mut().unwrap().retain(|_, value| !value.is_null());
        assert_eq!(returned, sent());
    }

    #[test]
    fn a_plain_request_needs_no_label() {
        let plain = json!({
            "Name": "web", "Labels": {}, "Mode": { "Replicated": {} }, "EndpointSpec": { "Mode": "vip" },
            "TaskTemplate": {
                "ContainerSpec": { "Image": "app:1", "Init": false, "DNSConfig": {}, "Mounts": [
                    { "Type": "volume", "Source": "v", "Target": "/d", "ReadOnly": false },
                ] },
                "Networks": [{ "Target": "front" }], "Resources": { "Limits": {}, "Reservations": {} },
            },
        });
        assert_eq!(stored_spec(&plain).labels, BTreeMap::new());
    }

    #[test]
    fn a_part_that_was_changed_since_is_returned_as_it_is_now() {
        let mut spec = stored_spec(&sent());
        spec.constraints.push("node.id!=x".to_owned());
        let returned = spec_as_sent(&spec);
        let constraints = json!(["node.role==worker", "node.labels.zone!=x", "node.id!=x"]);
        assert_eq!(returned["TaskTemplate"]["Placement"]["Constraints"], constraints);
        assert_eq!(returned["EndpointSpec"], sent()["EndpointSpec"]);
        assert_eq!(returned["Labels"], json!({ "a": "b" }));
        spec.labels.insert(AS_SENT_LABEL.to_owned(), r#"{"/Name/x":1,"":2,"/Mode":{"Global":{}}}"#.to_owned());
        assert_eq!(spec_as_sent(&spec), to_docker_without_defaults(&spec), "an edited label changes nothing");
    }

    #[test]
    fn a_long_part_is_not_stored() {
        let mut long = sent();
        long["TaskTemplate"]["ContainerSpec"]["Isolation"] = json!("x".repeat(LABELS_BYTES));
        assert_eq!(stored_spec(&long).labels.len(), 1);
    }
}
