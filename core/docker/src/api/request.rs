//! Parses the service specs and filters that Docker's clients send. Like Docker, it ignores the case of field names.

use std::collections::BTreeMap;

use serde_json::Value;
use wardroom_api::v1::{Grant, RunSpec, ServiceSpec};
use wardroom_engine::json;
use wardroom_engine::settings::{self, MOUNT, NETWORK_USE, SETTINGS};

use super::ErrorResponse;
use crate::names::CONFIG_PREFIX;
use crate::objects::Reference;
use crate::service_spec;

/// The names of the JSON fields that clients may send, separated by spaces. Fields that the tables in
/// `wardroom_engine::settings` describe are supported too, and need not be repeated here.
const SUPPORTED_FIELD_NAMES: &str = "\
    Name Labels Data Templating Cmd Mounts Consistency Secrets Configs SecretID SecretName ConfigID \
    ConfigName File UID GID Mode ForceUpdate Replicated Replicas Global GlobalJob ReplicatedJob TotalCompletions \
    MaxConcurrent EndpointSpec Ports Protocol TargetPort PublishedPort PublishMode Role Availability Soft Hard Runtime \
    Isolation Networks Target";
/// The JSON fields that are maps with keys of the user's choice, such as the names of labels. Those keys are not field
/// names, so they are not checked for support, and their case is left alone.
const FREE_FORM_FIELDS: [&str; 4] = ["Labels", "Sysctls", "Options", "DriverOpts"];

/// A JSON field that is refused in one place only, namely inside the field `parent`. For example, `NanoCPUs` is
/// supported in `Limits`, but not in `Reservations`.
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

/// Returns Docker's spelling of a supported field name, or `None` if the field is not supported.
fn supported_field_name(key: &str) -> Option<&'static str> {
    let service_paths = SETTINGS.iter().map(|setting| setting.field);
    let mount_paths = MOUNT.iter().map(|setting| setting.field);
    let network_paths = NETWORK_USE.iter().map(|setting| setting.field);
    let names_in_paths = service_paths.chain(mount_paths).chain(network_paths).flat_map(|path| path.split('/').skip(1));
    SUPPORTED_FIELD_NAMES.split_whitespace().chain(names_in_paths).find(|name| name.eq_ignore_ascii_case(key))
}

/// Refuses a spec that sets a field which this cluster does not support, so that no setting is silently ignored. Calls
/// itself for each nested object and array.
pub(super) fn check_supported(spec: &Value) -> Result<(), ErrorResponse> {
    let fields = match spec {
        Value::Object(fields) => fields,
        Value::Array(list) => return list.iter().try_for_each(check_supported),
        _ => return Ok(()),
    };
    for (key, value) in fields {
        // `Type` is the kind of a mount. An empty one means a volume.
        if key == "Type" && !["", "bind", "volume", "tmpfs"].contains(&value.as_str().unwrap_or_default()) {
            return Err(ErrorResponse::bad_request(format!(
                "mounts of type {value} are not supported by this cluster"
            )));
        }
        for refused_field in &REFUSED_FIELDS {
            if refused_field.parent == key && !is_unset(&value[refused_field.name]) {
                return Err(ErrorResponse::bad_request(refused_field.reason));
            }
        }
        if supported_field_name(key).is_none() && !is_unset(value) {
            return Err(unsupported(key));
        }
        if !FREE_FORM_FIELDS.contains(&key.as_str()) {
            check_supported(value)?;
        }
    }
    Ok(())
}

pub(super) fn unsupported(field: &str) -> ErrorResponse {
    ErrorResponse::bad_request(format!("{field} is not supported by this cluster, only by Docker Swarm"))
}

/// Whether a field has an empty or zero value. Docker's command line sends those for options that the user has not set.
pub(super) fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_true) => !is_true,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.values().all(is_unset),
    }
}

/// Changes the names of all supported fields to Docker's spelling, such as `name` to `Name`.
pub(super) fn normalize_field_names(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let mut normalized = serde_json::Map::new();
            for (mut key, value) in fields {
                if let Some(name) = supported_field_name(&key) {
                    name.clone_into(&mut key);
                }
                let is_free_form = FREE_FORM_FIELDS.contains(&key.as_str());
                normalized.insert(key, if is_free_form { value } else { normalize_field_names(value) });
            }
            Value::Object(normalized)
        }
        Value::Array(values) => values.into_iter().map(normalize_field_names).collect(),
        other => other,
    }
}

/// The filters of a request for a list: the values of each filter, by the filter's name.
pub(super) struct Filters(BTreeMap<String, Vec<String>>);

impl Filters {
    /// Parses the query parameter `filters`. Docker's command line sends `{"name":{"x":true}}`, and docker-py sends
    /// `{"name":["x"]}`.
    pub(super) fn parse(query: &str, supported_names: &[&str]) -> Result<Self, ErrorResponse> {
        if query.is_empty() {
            return Ok(Self(BTreeMap::new()));
        }
        let raw_filters: BTreeMap<String, Value> = serde_json::from_str(query)
            .map_err(|error| ErrorResponse::bad_request(format!("invalid filter: {error}")))?;

        let mut filters = BTreeMap::new();
        for (name, values) in raw_filters {
            if !supported_names.contains(&name.as_str()) {
                return Err(ErrorResponse::bad_request(format!("invalid filter '{name}'")));
            }
            let values = match values {
                Value::Object(values) => values.into_iter().map(|(value, _)| value).collect(),
                Value::Array(values) => values.iter().map(json::read).collect(),
                other => vec![json::read(&other)],
            };
            filters.insert(name, values);
        }
        Ok(Self(filters))
    }

    /// Whether an object passes the filter `name`. It does if the filter is not set, or if `is_match` is true for one
    /// of the filter's values.
    pub(super) fn passes(&self, name: &str, is_match: impl Fn(&str) -> bool) -> bool {
        let Some(values) = self.0.get(name) else { return true };
        values.iter().any(|value| is_match(value))
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Whether `labels` contains every label that the filter `name` requires, as `key` or as `key=value`.
    pub(super) fn passes_labels(&self, name: &str, labels: &BTreeMap<String, String>) -> bool {
        let Some(requirements) = self.0.get(name) else { return true };
        requirements.iter().all(|requirement| match requirement.split_once('=') {
            Some((key, value)) => labels.get(key).is_some_and(|actual| actual == value),
            None => labels.contains_key(requirement),
        })
    }
}

/// Converts an entry of `Secrets` or `Configs` in a client's service spec into a `Grant`, which gives the service that
/// secret as a file. The entry's id identifies the wardroom secret, not one version of it.
fn parse_grant(reference: &Reference) -> Grant {
    let file = service_spec::file_from_reference(reference);
    let is_config = file.secret_name.starts_with(CONFIG_PREFIX);
    let mut grant = Grant { secret_id: file.version_id.clone(), ..service_spec::grant_from_file(file) };
    // In Docker, the path of a config is relative to `/`, and the path of a secret is relative to `/run/secrets`.
    if is_config && !grant.target.starts_with('/') {
        grant.target.insert(0, '/');
    } else if let Some(target) = grant.target.strip_prefix("/run/secrets/") {
        grant.target = target.to_owned();
    }
    grant
}

/// Converts the spec that a client has sent into wardroom's. For an update, the settings that Docker's API cannot
/// express are kept from `old_spec`.
pub(super) fn parse_spec(sent: &Value, old_spec: Option<&ServiceSpec>) -> ServiceSpec {
    // Start from the old spec, without the settings that the client's spec replaces.
    let mut wardroom_settings = old_spec.cloned().unwrap_or_default();
    settings::clear(SETTINGS, &mut wardroom_settings);
    wardroom_settings.restart = None;
    wardroom_settings.update = None;
    wardroom_settings.rollback = None;

    let mut spec = service_spec::from_docker(&json::read(sent), wardroom_settings, &parse_grant);
    // The cluster stores the grants in this order.
    spec.grants.sort_by(|a, b| a.target.cmp(&b.target));
    if let Some(old_spec) = old_spec {
        keep_grant_settings(&mut spec.grants, &old_spec.grants);
        keep_run_settings(spec.run.get_or_insert_default(), &old_spec.run.clone().unwrap_or_default());
    }
    spec
}

/// Copies the settings that Docker's API cannot express, such as `on-change`, from each old grant to the new grant with
/// the same secret and target. Only the file's owner and mode are taken from the client's request.
fn keep_grant_settings(grants: &mut [Grant], old_grants: &[Grant]) {
    for grant in grants {
        let old_grant =
            old_grants.iter().find(|old| old.secret_name == grant.secret_name && old.target == grant.target);
        if let Some(old_grant) = old_grant {
            *grant = Grant { uid: grant.uid, gid: grant.gid, mode: grant.mode, ..old_grant.clone() };
        }
    }
}

/// Copies the settings that Docker's API cannot express from the old run spec into the new one.
fn keep_run_settings(run: &mut RunSpec, old_run: &RunSpec) {
    run.executor = old_run.executor;
    for mount in &mut run.mounts {
        let old_mount = old_run.mounts.iter().find(|old| old.source == mount.source && old.target == mount.target);
        mount.relabel = old_mount.map_or_default(|old| old.relabel.clone());
    }
    for port in &mut run.ports {
        let old_port = old_run
            .ports
            .iter()
            .find(|old| old.published == port.published && old.target == port.target && old.protocol == port.protocol);
        port.address = old_port.map_or_default(|old| old.address.clone());
        // Earlier releases did not store `on_host`, so the stored value may differ from what the client has always
        // sent. Keep the stored value, or else deploying an unchanged stack would restart its tasks.
        if let Some(old_port) = old_port {
            port.on_host = old_port.on_host;
        }
    }
    // Clients with an API version below 1.44 do not send the start interval.
    if let (Some(health), Some(old_health)) = (&mut run.health, &old_run.health)
        && health.start_interval_ms == 0
    {
        health.start_interval_ms = old_health.start_interval_ms;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use wardroom_api::v1::OnChange;

    use super::super::as_sent;
    use super::*;

    #[test]
    fn field_names_are_read_in_any_case_and_labels_stay_unchanged() {
        let sent = json!({ "name": "web", "mode": { "replicated": { "replicas": 3 } }, "labels": { "mode": "x" } });
        let spec = parse_spec(&normalize_field_names(sent), None);
        assert_eq!((spec.name.as_str(), spec.replicas, spec.labels["mode"].as_str()), ("web", 3, "x"));
        assert_eq!(parse_spec(&json!({ "Mode": { "Replicated": {} } }), None).replicas, 1);
    }

    #[test]
    fn a_value_of_another_type_counts_as_missing() {
        let secrets =
            json!([{ "SecretName": "db", "ConfigID": null, "File": { "Name": "db", "UID": 5, "Mode": "0400" } }]);
        let sent = json!({
            "Name": "web", "Labels": null, "Mode": { "Replicated": { "Replicas": "3" }, "Global": false },
            "TaskTemplate": { "ContainerSpec": { "Secrets": secrets, "Configs": null } }, "UpdateConfig": [],
        });
        let spec = parse_spec(&sent, None);
        assert_eq!((spec.name.as_str(), spec.replicas), ("web", 1));
        assert!(!spec.global && spec.update.is_none());
        let expected = Grant { secret_name: "db".into(), target: "db".into(), mode: 0o444, ..Grant::default() };
        assert_eq!(spec.grants, [expected]);
    }

    #[test]
    fn filters_are_read_in_both_forms() {
        for query in [r#"{"name":{"db":true}}"#, r#"{"name":["db"]}"#] {
            let filters = Filters::parse(query, &["name"]);
            assert!(
                filters.is_ok_and(|filters| filters.passes("name", |name| name == "db")
                    && !filters.passes("name", |name| name == "x"))
            );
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
        assert!(check_supported(&sent).is_ok());
        let mut spec = parse_spec(&sent, None);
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
        assert_eq!(parse_spec(&as_sent::spec_with_defaults(&spec), Some(&spec)), spec);
        let again = parse_spec(&as_sent::spec_as_sent(&spec), Some(&spec));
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
        let mut before = parse_spec(&sent(&[port(5432)]), None);
        let run = before.run.as_mut().unwrap();
        run.init = false;
        run.ports[0].address = "127.0.0.1".into();
        run.mounts[0].relabel = "z".into();
        run.health.as_mut().unwrap().start_interval_ms = 500;
        let after = parse_spec(&sent(&[port(80), port(5432)]), Some(&before)).run.unwrap();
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
            check_supported(&spec).err().map_or_default(|error| error.message)
        };
        assert_eq!(mount(json!({ "Type": "volume", "Consistency": "default" })), "");
        assert!(mount(json!({ "Type": "volume", "VolumeOptions": { "Subpath": "x" } })).contains("Subpath"));
        assert!(mount(json!({ "Type": "cluster" })).contains("cluster"));
        assert!(mount(json!({ "Type": "tmpfs", "TmpfsOptions": { "Options": [["noexec"]] } })).contains("tmpfs"));
    }
}
