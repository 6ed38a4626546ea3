//! Parses what Docker's clients send: service specs, filters, and field names in any case.

use std::collections::BTreeMap;

use serde_json::Value;
use wardroom_api::v1::{Grant, Port, ServiceSpec};
use wardroom_engine::json;
use wardroom_engine::settings::{self, MOUNT, NETWORK_USE, SETTINGS};

use super::ErrorResponse;
use crate::names::CONFIG;
use crate::objects::Reference;
use crate::service_spec;

/// The supported field names that are in no table of settings, separated by spaces.
const FIELDS: &str = "Name Labels Data Templating Cmd Mounts Consistency Secrets Configs SecretID SecretName ConfigID \
    ConfigName File UID GID Mode ForceUpdate Replicated Replicas Global GlobalJob ReplicatedJob TotalCompletions \
    MaxConcurrent EndpointSpec Ports Protocol TargetPort PublishedPort PublishMode Role Availability Soft Hard Runtime \
    Isolation Networks Target";
/// Below these fields, all names are the user's.
const FREE_FORM_FIELDS: [&str; 4] = ["Labels", "Sysctls", "Options", "DriverOpts"];

/// A field that is supported elsewhere in a spec, but not below `parent`.
struct RefusedField {
    parent: &'static str,
    name: &'static str,
    reason: &'static str,
}

const REFUSED_FIELDS: [RefusedField; 2] = [
    RefusedField {
        parent: "Reservations",
        name: "NanoCPUs",
        reason: "CPUs cannot be reserved on this cluster; set a CPU limit instead",
    },
    RefusedField {
        parent: "TmpfsOptions",
        name: "Options",
        reason: "this cluster supports only the size and mode options for a tmpfs",
    },
];

fn known(key: &str) -> Option<&'static str> {
    let settings = SETTINGS.iter().map(|setting| setting.field);
    let mounts = MOUNT.iter().map(|setting| setting.field);
    let uses = NETWORK_USE.iter().map(|setting| setting.field);
    let paths = settings.chain(mounts).chain(uses).flat_map(|field| field.split('/').skip(1));
    FIELDS.split_whitespace().chain(paths).find(|field| field.eq_ignore_ascii_case(key))
}

/// Refuses fields that this cluster does not support, so that no setting is ignored silently.
pub(super) fn check(spec: &Value) -> Result<(), ErrorResponse> {
    let fields = match spec {
        Value::Object(fields) => fields,
        Value::Array(list) => return list.iter().try_for_each(check),
        _ => return Ok(()),
    };
    for (key, value) in fields {
        let is_set = |refused: &&RefusedField| refused.parent == key && !is_unset(&value[refused.name]);
        if key == "Type" && !["", "bind", "volume", "tmpfs"].contains(&value.as_str().unwrap_or_default()) {
            return Err(ErrorResponse::bad_request(format!(
                "mounts of type {value} are not supported by this cluster"
            )));
        }
        if let Some(refused) = REFUSED_FIELDS.iter().find(is_set) {
            return Err(ErrorResponse::bad_request(refused.reason));
        }
        if known(key).is_none() && !is_unset(value) {
            return Err(unsupported(key));
        }
        if !FREE_FORM_FIELDS.contains(&key.as_str()) {
            check(value)?;
        }
    }
    Ok(())
}

pub(super) fn unsupported(field: &str) -> ErrorResponse {
    ErrorResponse::bad_request(format!("{field} is not supported by this cluster, only by Docker Swarm"))
}

/// Whether a field has no effect. Docker's command line also sends fields that the user has not set.
pub(super) fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is) => !is,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.values().all(is_unset),
    }
}

/// The same value with the field names in Docker's spelling.
pub(super) fn canonical(value: Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .into_iter()
            .map(|(key, value)| {
                let key = known(&key).map_or(key, str::to_owned);
                let value = if FREE_FORM_FIELDS.contains(&key.as_str()) { value } else { canonical(value) };
                (key, value)
            })
            .collect(),
        Value::Array(values) => values.into_iter().map(canonical).collect(),
        other => other,
    }
}

/// Filters, as `{"name":{"x":true}}` from the command line or `{"name":["x"]}` from docker-py.
pub(super) struct Filters(BTreeMap<String, Vec<String>>);

impl Filters {
    pub(super) fn parse(query: &str, known: &[&str]) -> Result<Self, ErrorResponse> {
        if query.is_empty() {
            return Ok(Self(BTreeMap::new()));
        }
        let filters: BTreeMap<String, Value> = serde_json::from_str(query)
            .map_err(|error| ErrorResponse::bad_request(format!("invalid filter: {error}")))?;
        let mut parsed = BTreeMap::new();
        for (name, values) in filters {
            if !known.contains(&name.as_str()) {
                return Err(ErrorResponse::bad_request(format!("invalid filter '{name}'")));
            }
            let values = match values {
                Value::Object(values) => values.into_iter().map(|(value, _)| value).collect(),
                Value::Array(values) => values.iter().map(json::read).collect(),
                other => vec![json::read(&other)],
            };
            parsed.insert(name, values);
        }
        Ok(Self(parsed))
    }

    /// Whether one of a filter's values matches. A filter that is not set matches everything.
    pub(super) fn any(&self, name: &str, fits: impl Fn(&str) -> bool) -> bool {
        self.0.get(name).is_none_or(|values| values.iter().any(|value| fits(value)))
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Whether all labels match, each given as `k` or `k=v`.
    pub(super) fn labels(&self, filter: &str, labels: &BTreeMap<String, String>) -> bool {
        let exists = |wanted: &String| match wanted.split_once('=') {
            Some((label, value)) => labels.get(label).is_some_and(|there| there == value),
            None => labels.contains_key(wanted),
        };
        self.0.get(filter).is_none_or(|wanted| wanted.iter().all(exists))
    }
}

/// A reference to one of wardroom's secrets or configs.
fn grant(reference: &Reference) -> Grant {
    let file = service_spec::file(reference);
    let is_config = file.secret_name.starts_with(CONFIG);
    let mut grant = Grant { secret_id: file.version_id.clone(), ..service_spec::grant(file) };
    // A secret's file is relative to the directory of secrets, a config's to the root.
    if is_config && !grant.target.starts_with('/') {
        grant.target.insert(0, '/');
    } else if let Some(target) = grant.target.strip_prefix("/run/secrets/") {
        grant.target = target.to_owned();
    }
    grant
}

/// The service of a Docker spec. Settings that Docker's API does not have are kept from the existing service.
pub(super) fn service(sent: &Value, before: Option<&ServiceSpec>) -> ServiceSpec {
    let mut kept = before.cloned().unwrap_or_default();
    settings::clear(SETTINGS, &mut kept);
    kept.restart = None;
    kept.update = None;
    kept.rollback = None;
    let mut spec = service_spec::read(&json::read(sent), kept, &grant);
    // The cluster stores the grants in this order.
    spec.grants.sort_by(|one, other| one.target.cmp(&other.target));
    let Some(before) = before else { return spec };
    let old = before.run.clone().unwrap_or_default();
    for grant in &mut spec.grants {
        let mut grants = before.grants.iter();
        if let Some(old) = grants.find(|old| (&old.secret_name, &old.target) == (&grant.secret_name, &grant.target)) {
            *grant = Grant { uid: grant.uid, gid: grant.gid, mode: grant.mode, ..old.clone() };
        }
    }
    let run = spec.run.get_or_insert_default();
    run.executor = old.executor;
    for mount in &mut run.mounts {
        let mut mounts = old.mounts.iter();
        let same = mounts.find(|old| (&old.source, &old.target) == (&mount.source, &mount.target));
        mount.relabel = same.map(|old| old.relabel.clone()).unwrap_or_default();
    }
    for port in &mut run.ports {
        let of = |port: &Port| (port.published, port.target, port.protocol);
        let same = old.ports.iter().find(|old| of(old) == of(port));
        port.address = same.map(|old| old.address.clone()).unwrap_or_default();
        // Earlier releases did not store the field. Keep the old value, so that an unchanged stack restarts nothing.
        port.on_host = same.map_or(port.on_host, |old| old.on_host);
    }
    // Clients with an API below 1.44 do not send the start interval.
    if let (Some(health), Some(old)) = (&mut run.health, &old.health)
        && health.start_interval_ms == 0
    {
        health.start_interval_ms = old.start_interval_ms;
    }
    spec
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use serde_json::json;
    use wardroom_api::v1::OnChange;

    use super::super::as_sent;
    use super::*;

    #[test]
    fn field_names_are_read_in_any_case_and_labels_stay_unchanged() {
        let sent = json!({ "name": "web", "mode": { "replicated": { "replicas": 3 } }, "labels": { "mode": "x" } });
        let spec = service(&canonical(sent), None);
        assert_eq!((spec.name.as_str(), spec.replicas, spec.labels["mode"].as_str()), ("web", 3, "x"));
        assert_eq!(service(&json!({ "Mode": { "Replicated": {} } }), None).replicas, 1);
    }

    #[test]
    fn a_value_of_another_type_counts_as_missing() {
        let secrets =
            json!([{ "SecretName": "db", "ConfigID": null, "File": { "Name": "db", "UID": 5, "Mode": "0400" } }]);
        let sent = json!({
            "Name": "web", "Labels": null, "Mode": { "Replicated": { "Replicas": "3" }, "Global": false },
            "TaskTemplate": { "ContainerSpec": { "Secrets": secrets, "Configs": null } }, "UpdateConfig": [],
        });
        let spec = service(&sent, None);
        assert_eq!((spec.name.as_str(), spec.replicas), ("web", 1));
        assert!(!spec.global && spec.update.is_none());
        let expected = Grant { secret_name: "db".into(), target: "db".into(), mode: 0o444, ..Grant::default() };
        assert_eq!(spec.grants, [expected]);
    }

    #[test]
    fn filters_are_read_in_both_forms() {
        for query in [r#"{"name":{"db":true}}"#, r#"{"name":["db"]}"#] {
            let filters = Filters::parse(query, &["name"]);
            assert!(filters.is_ok_and(
                |filters| filters.any("name", |name| name == "db") && !filters.any("name", |name| name == "x")
            ));
        }
        assert!(Filters::parse(r#"{"nam":["db"]}"#, &["name"]).is_err());
    }

    #[test]
    fn a_spec_that_is_sent_back_unchanged_changes_nothing() {
        let sent = json!({
            "Name": "web", "Labels": { "a": "b" }, "Mode": { "Global": {} },
            "TaskTemplate": { "ContainerSpec": {
                "Image": "app", "Args": ["x"], "Env": ["A=1"], "StopGracePeriod": 5_000_000_000_u64,
                "Mounts": [
                    { "Type": "bind", "Source": "/a", "Target": "/b", "BindOptions": { "Propagation": "rslave" } },
                    { "Type": "tmpfs", "Target": "/c", "TmpfsOptions": { "SizeBytes": 4096, "Mode": 448 } },
                    { "Type": "volume", "Source": "nfs", "Target": "/d", "VolumeOptions": {
                        "NoCopy": true, "Labels": { "com.docker.stack.namespace": "app" },
                        "DriverConfig": { "Name": "local", "Options": { "type": "nfs", "device": ":/srv" } },
                    } },
                ],
                "Healthcheck": { "Interval": 5_000_000_000_u64, "StartInterval": 1_000_000_000 },
                "Secrets": [{
                    "SecretID": "s", "SecretName": "db", "File": { "Name": "pw", "UID": "1", "GID": "2", "Mode": 256 },
                }],
            } },
            "UpdateConfig": { "MaxFailureRatio": 0.3 },
        });
        assert!(check(&sent).is_ok());
        let mut spec = service(&sent, None);
        let run = spec.run.as_ref().unwrap();
        assert_eq!(run.mounts[2].driver_options["type"], "nfs");
        assert_eq!((run.mounts[1].tmpfs_bytes, run.mounts[0].propagation.as_str()), (4096, "rslave"));
        assert_eq!(run.health.as_ref().unwrap().start_interval_ms, 1_000);
        assert_eq!(spec.update.as_ref().unwrap().max_failure_ppm, 300_000);
        spec.grants[0].on_change = OnChange::Signal.into();
        spec.grants[0].signal = "SIGHUP".into();
        spec.restart = Some(spec.restart_or_default());
        spec.update = Some(spec.update_or_default());
        spec.rollback = Some(spec.rollback_or_default());
        // docker-py sends the defaults back, the command line does not.
        assert_eq!(service(&as_sent::spec(&spec, true), Some(&spec)), spec);
        let again = service(&as_sent::spec(&spec, false), Some(&spec));
        assert_eq!((again.run.clone(), again.restart_or_default()), (spec.run.clone(), spec.restart_or_default()));
    }

    #[test]
    fn an_update_keeps_settings_that_dockers_api_does_not_have() {
        let port = |published| json!({ "Protocol": "tcp", "TargetPort": 5432, "PublishedPort": published });
        let sent = |ports: &[Value]| {
            json!({
                "Name": "db", "EndpointSpec": { "Ports": ports },
                "TaskTemplate": { "ContainerSpec": {
                    "Image": "db", "Init": true, "Healthcheck": { "Test": ["CMD", "up"] },
                    "Mounts": [{ "Type": "bind", "Source": "/a", "Target": "/b" }],
                } },
            })
        };
        let mut before = service(&sent(&[port(5432)]), None);
        let run = before.run.as_mut().unwrap();
        run.init = false;
        run.ports[0].address = "127.0.0.1".into();
        run.mounts[0].relabel = "z".into();
        run.health.as_mut().unwrap().start_interval_ms = 500;
        let after = service(&sent(&[port(80), port(5432)]), Some(&before)).run.unwrap();
        let addresses: Vec<&str> = after.ports.iter().map(|port| port.address.as_str()).collect();
        assert_eq!(addresses, ["", "127.0.0.1"]);
        assert_eq!(after.mounts[0].relabel, "z");
        assert_eq!(after.health.unwrap().start_interval_ms, 500);
        assert!(after.init, "the requested init process is set");
    }

    #[test]
    fn unsupported_mount_settings_are_refused() {
        let mount = |fields: Value| {
            let spec = json!({ "TaskTemplate": { "ContainerSpec": { "Mounts": [fields] } } });
            check(&spec).err().map(|ErrorResponse(_, text)| text).unwrap_or_default()
        };
        assert_eq!(mount(json!({ "Type": "volume", "Consistency": "default" })), "");
        assert!(mount(json!({ "Type": "volume", "VolumeOptions": { "Subpath": "x" } })).contains("Subpath"));
        assert!(mount(json!({ "Type": "cluster" })).contains("cluster"));
        assert!(mount(json!({ "Type": "tmpfs", "TmpfsOptions": { "Options": [["noexec"]] } })).contains("tmpfs"));
    }
}
