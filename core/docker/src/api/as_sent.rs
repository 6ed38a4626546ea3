//! Returns a service's spec as the client has sent it. Wardroom's own spec has no field for some settings of Docker's
//! API, such as names of ports, and a normal form for others, such as constraints. A label stores those parts, because
//! a change of labels restarts no task.

use std::collections::BTreeMap;

use serde_json::Value;
use wardroom_api::v1::ServiceSpec;
use wardroom_engine::settings::POLICIES;

use super::request::{is_unset, service};
use crate::service_spec::{AS_SENT_LABEL, plain, write};

/// The managers' limit for all labels of a service. Parts that do not fit are not stored.
const LABELS_BYTES: usize = 64 * 1024;

/// Stores the parts of a request that wardroom's own spec does not contain, by their path in Docker's spec.
pub(super) fn keep(spec: &mut ServiceSpec, sent: &Value) {
    spec.labels.remove(AS_SENT_LABEL);
    let mut parts = BTreeMap::new();
    differences(&without_unset_fields(sent), &without_unset_fields(&plain(spec)), "", &mut parts);
    let text = serde_json::to_string(&parts).unwrap_or_default();
    let labels: usize = spec.labels.iter().map(|(name, value)| name.len() + value.len()).sum();
    if !parts.is_empty() && labels + AS_SENT_LABEL.len() + text.len() <= LABELS_BYTES {
        spec.labels.insert(AS_SENT_LABEL.to_owned(), text);
    }
}

/// The spec as the client has sent it. `defaults` adds the policies that the client left out.
pub(super) fn spec(spec: &ServiceSpec, defaults: bool) -> Value {
    let mut written = restored(spec);
    // Docker's client fails for a whole list if it cannot read one address, as an earlier release may have stored it.
    if let Some(Value::Array(servers)) = written.pointer_mut("/TaskTemplate/ContainerSpec/DNSConfig/Nameservers") {
        servers.retain(|server| server.as_str().is_some_and(wardroom_api::spec::mistakes::is_address));
    }
    // Docker returns this share also if it is zero.
    for policy in ["UpdateConfig", "RollbackConfig"] {
        if let Some(Value::Object(fields)) = written.get_mut(policy) {
            fields.entry("MaxFailureRatio").or_insert(0.into());
        }
    }
    if !defaults {
        return written;
    }
    let all = write(spec, &[]);
    for policy in POLICIES {
        let mut whole = all.pointer(policy).cloned().unwrap_or_default();
        if let (Some(Value::Object(own)), Value::Object(whole)) = (written.pointer(policy), &mut whole) {
            whole.extend(own.clone());
        }
        put(&mut written, policy, whole);
    }
    written
}

/// The spec with the stored parts. Leaves out a part that has another meaning than the spec, because the service has
/// been changed since.
fn restored(spec: &ServiceSpec) -> Value {
    let written = plain(spec);
    let parts =
        spec.labels.get(AS_SENT_LABEL).and_then(|text| serde_json::from_str::<BTreeMap<String, Value>>(text).ok());
    let Some(parts) = parts else { return written };
    let meaning = |written: &Value| {
        let mut spec = service(written, None);
        // Every port is published on its host, whichever mode the client has sent.
        spec.run.iter_mut().flat_map(|run| &mut run.ports).for_each(|port| port.on_host = false);
        plain(&spec)
    };
    let now = meaning(&written);
    let mut restored = written.clone();
    for (path, part) in parts {
        let mut changed = written.clone();
        put(&mut changed, &path, part.clone());
        if meaning(&changed) == now {
            put(&mut restored, &path, part);
        }
    }
    restored
}

fn put(spec: &mut Value, path: &str, part: Value) {
    let Some((above, field)) = path.rsplit_once('/') else { return };
    if let Some(fields) = spec.pointer_mut(above).and_then(Value::as_object_mut) {
        fields.insert(field.to_owned(), part);
    }
}

/// Collects what is in `sent` and not in `own`, by path. Lists count as a whole.
fn differences(sent: &Value, own: &Value, path: &str, parts: &mut BTreeMap<String, Value>) {
    match (sent, own) {
        (Value::Object(sent), Value::Object(own)) => {
            // Networks are returned by their ids, as in Docker. A slash would end the name in a path.
            for (field, value) in sent.iter().filter(|(field, _)| *field != "Networks" && !field.contains('/')) {
                differences(value, own.get(field).unwrap_or(&Value::Null), &format!("{path}/{field}"), parts);
            }
        }
        _ if sent != own => drop(parts.insert(path.to_owned(), sent.clone())),
        _ => {}
    }
}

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
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use serde_json::json;

    use super::*;

    /// A request that uses what wardroom's own spec does not contain.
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

    fn kept(sent: &Value) -> ServiceSpec {
        let mut spec = service(sent, None);
        keep(&mut spec, sent);
        spec
    }

    #[test]
    fn a_spec_is_returned_as_it_was_sent() {
        let mut returned = super::spec(&kept(&sent()), false);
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
        assert_eq!(kept(&plain).labels, BTreeMap::new());
    }

    #[test]
    fn a_part_that_was_changed_since_is_returned_as_it_is_now() {
        let mut spec = kept(&sent());
        spec.constraints.push("node.id!=x".to_owned());
        let returned = super::spec(&spec, false);
        let constraints = json!(["node.role==worker", "node.labels.zone!=x", "node.id!=x"]);
        assert_eq!(returned["TaskTemplate"]["Placement"]["Constraints"], constraints);
        assert_eq!(returned["EndpointSpec"], sent()["EndpointSpec"]);
        assert_eq!(returned["Labels"], json!({ "a": "b" }));
        spec.labels.insert(AS_SENT_LABEL.to_owned(), r#"{"/Name/x":1,"":2,"/Mode":{"Global":{}}}"#.to_owned());
        assert_eq!(super::spec(&spec, false), plain(&spec), "an edited label changes nothing");
    }

    #[test]
    fn a_long_part_is_not_stored() {
        let mut long = sent();
        long["TaskTemplate"]["ContainerSpec"]["Isolation"] = json!("x".repeat(LABELS_BYTES));
        assert_eq!(kept(&long).labels.len(), 1);
    }
}
