//! Builds the JSON of `service inspect`. It consists of what wardroom's Docker-compatible API returns, with all
//! defaults filled in, and of the fields that only wardroom has.

use serde_json::{Value, json};
use wardroom_api::Labeled;
use wardroom_api::v1::{self, Executor};
use wardroom_engine::settings::{SETTINGS, without_empty};
use wardroom_spec::enum_names;
use wardroom_spec::setting_text::format_unless_default;

/// The fields of Docker's `ContainerSpec` that are copied to `TaskTemplate`, because they also apply to a process.
const COMMON_TASK_FIELDS: &str = "Image Env User Groups Dir Hostname Init ReadOnly Mounts Labels StopSignal \
                                  StopGracePeriod Healthcheck";

/// Builds the JSON of a service, with its current and its previous spec.
pub fn service(service: &v1::Service) -> Value {
    let mut value = wardroom_docker::api::service_json(service);
    value["Version"]["Index"] = service.version_index.into();
    value["Generation"] = service.generation.into();
    value["Spec"] = service.spec.as_ref().map(spec).into();
    if let Some(previous) = &service.previous_spec {
        value["PreviousSpec"] = spec(previous);
    }
    add_missing(value.get_mut("UpdateStatus"), json!({ "CompletedAt": "" }));
    value
}

/// Builds the JSON of a service spec: Docker's fields, followed by wardroom's own.
pub fn spec(spec: &v1::ServiceSpec) -> Value {
    let mut value = wardroom_docker::api::service_spec_json(spec);
    add_missing(value.get_mut("EndpointSpec"), json!({ "Ports": [] }));
    // Each port has its target under two names: Docker's `TargetPort`, and our own `Target`.
    for port in elements(value["EndpointSpec"].get_mut("Ports")) {
        port["Target"] = port["TargetPort"].clone();
    }
    // Docker's `TaskTemplate` is taken out here, and put back in an extended form as one of `wardroom_fields`.
    let mut template = value["TaskTemplate"].take();
    add_missing(template.get_mut("Placement"), json!({ "Constraints": [], "MaxReplicas": 0 }));
    let wardroom_fields = json!({
        "Executor": spec.executor().label(),
        "Command": spec.command(),
        "Secrets": spec.grants.iter().map(grant_json).collect::<Value>(),
        "Placement": template["Placement"],
        "RestartPolicy": template["RestartPolicy"],
        "OneOff": spec.one_off,
        "TaskTemplate": task_template(template, &value["EndpointSpec"]["Ports"], spec),
    });
    extend(&mut value, wardroom_fields);
    value
}

/// Builds the `TaskTemplate` field of `service inspect`. `template` is that field in Docker's format, to which we add
/// fields that apply to any kind of task. If the service doesn't run containers, Docker's fields are dropped, except
/// for `ForceUpdate`.
fn task_template(mut template: Value, ports: &Value, spec: &v1::ServiceSpec) -> Value {
    let mut container = template["ContainerSpec"].take();
    complete_container_spec(&mut container, &spec.grants);

    let run = spec.run.clone().unwrap_or_default();
    let mut wardroom_fields = json!({
        "Entrypoint": run.entrypoint,
        "Networks": run.networks,
        "Ports": ports,
        "Reload": run.reload.as_ref().map(reload_json),
        "Options": container_options_json(&run),
    });
    if spec.executor() == Executor::Swarm {
        wardroom_fields["TakeOver"] = json!(run.take_over);
    }
    for field in COMMON_TASK_FIELDS.split(' ') {
        wardroom_fields[field] = container[field].clone();
    }

    if spec.executor() == Executor::Container {
        template["ContainerSpec"] = container;
    } else {
        template = json!({ "ForceUpdate": run.force });
    }
    extend(&mut template, wardroom_fields);
    without_empty(template)
}

/// Completes a `ContainerSpec`: fills in the default values that Docker omits, and adds wardroom's own settings to each
/// secret and config reference.
fn complete_container_spec(container: &mut Value, grants: &[v1::Grant]) {
    for mount in elements(container.get_mut("Mounts")) {
        add_missing(Some(mount), json!({ "Source": "", "ReadOnly": false }));
    }
    let health_defaults = json!({ "Test": [], "Interval": 0, "Timeout": 0, "StartPeriod": 0, "Retries": 0 });
    add_missing(container.get_mut("Healthcheck"), health_defaults);
    for list in ["Secrets", "Configs"] {
        for reference in elements(container.get_mut(list)) {
            add_grant_settings(reference, grants);
        }
    }
}

/// Returns the container options that are set, under the keys that they have in a stack file.
fn container_options_json(run: &v1::RunSpec) -> Value {
    // Format the settings of a spec that has nothing but these options, so that all other settings are at their
    // defaults and come out empty. The spec isn't modified, but the accessors of the settings require `&mut`.
    let mut only_options = v1::ServiceSpec {
        run: Some(v1::RunSpec { options: run.options.clone(), ..v1::RunSpec::default() }),
        ..v1::ServiceSpec::default()
    };
    let mut options = serde_json::Map::new();
    // Nested keys, such as `deploy.replicas`, are left out.
    for setting in SETTINGS.iter().filter(|setting| !setting.key.contains('.')) {
        options.insert(setting.key.to_owned(), format_unless_default(&setting.form, &mut only_options).into());
    }
    without_empty(Value::Object(options))
}

/// Returns the elements of a JSON array, or none if `list` is missing or is not an array.
fn elements(list: Option<&mut Value>) -> &mut [Value] {
    match list.and_then(Value::as_array_mut) {
        Some(elements) => elements,
        None => &mut [],
    }
}

/// Copies the fields of one JSON object into another, replacing existing fields of the same name.
fn extend(object: &mut Value, fields: Value) {
    if let (Value::Object(object), Value::Object(fields)) = (object, fields) {
        object.extend(fields);
    }
}

/// Adds those `fields` that the object lacks. Docker omits empty fields, but scripts expect them in `service inspect`.
fn add_missing(object: Option<&mut Value>, fields: Value) {
    if let (Some(Value::Object(object)), Value::Object(fields)) = (object, fields) {
        for (name, value) in fields {
            object.entry(name).or_insert(value);
        }
    }
}

fn reload_json(reload: &v1::Reload) -> Value {
    match &reload.how {
        Some(v1::reload::How::Pidfile(pidfile)) => json!({ "Pidfile": pidfile.path, "Signal": pidfile.signal }),
        Some(v1::reload::How::Unit(unit)) => json!({ "Unit": unit }),
        Some(v1::reload::How::Command(command)) => json!({ "Command": command.words }),
        None => Value::Null,
    }
}

/// Describes a grant (a service's use of a secret or config) in the JSON form of Docker's secret references. That form
/// is used for configs too.
fn grant_json(grant: &v1::Grant) -> Value {
    let mut reference = wardroom_docker::reference_json("Secret", &grant.secret_id, &grant.secret_name, grant);
    extend(&mut reference, grant_settings_json(grant));
    reference
}

/// Returns the settings of a grant that Docker does not have.
fn grant_settings_json(grant: &v1::Grant) -> Value {
    json!({ "Pinned": grant.pinned, "OnChange": enum_names::format_on_change(grant) })
}

/// Finds the grant that belongs to one of Docker's secret or config references, and adds its settings to the reference.
fn add_grant_settings(reference: &mut Value, grants: &[v1::Grant]) {
    let id_field = if reference.get("SecretID").is_some() { "SecretID" } else { "ConfigID" };
    let Some(id) = reference.get(id_field) else { return };
    // The reference has the file name exactly as the client sent it, which may be a full path. Strip the directory so
    // that we can compare the name with the grant's target.
    let file = reference["File"]["Name"].as_str().unwrap_or_default();
    let file = file.strip_prefix("/run/secrets/").unwrap_or(file).trim_start_matches('/');
    let grant = grants.iter().find(|grant| *id == grant.secret_id && grant.target.trim_start_matches('/') == file);
    if let Some(grant) = grant {
        extend(reference, grant_settings_json(grant));
    }
}

#[cfg(test)]
mod tests {
    use wardroom_view::testing;

    use super::*;

    fn container(options: v1::ContainerOptions) -> v1::ServiceSpec {
        let run = v1::RunSpec {
            image: "redis".into(),
            executor: Executor::Container.into(),
            options: Some(Box::new(options)),
            ..v1::RunSpec::default()
        };
        v1::ServiceSpec { run: Some(run), replicas: 1, ..v1::ServiceSpec::default() }
    }

    #[test]
    fn a_secret_reference_has_dockers_fields_and_wardrooms() {
        let grant = |name: &str, target: &str| v1::Grant {
            secret_name: name.into(),
            mode: 0o444,
            on_change: v1::OnChange::Swap.into(),
            ..testing::grant(name, target)
        };
        let grants = vec![grant("db", "db"), grant("config/site", "/site.conf")];
        let value = spec(&v1::ServiceSpec { grants, ..container(v1::ContainerOptions::default()) });
        let file = json!({ "Name": "db", "UID": "0", "GID": "0", "Mode": 292 });
        let own = json!({ "File": file, "SecretID": "db", "SecretName": "db", "Pinned": 0, "OnChange": "swap" });
        let template = &value["TaskTemplate"]["ContainerSpec"];
        assert_eq!((&value["Secrets"][0], &template["Secrets"]), (&own, &json!([own])));
        assert_eq!(template["Configs"][0]["ConfigName"], "site");
        assert_eq!(template["Configs"][0]["OnChange"], "swap");
        assert_eq!(value["Secrets"][1]["SecretName"], "config/site");
    }

    #[test]
    fn settings_have_dockers_fields_and_empty_ones_are_omitted() {
        let value = spec(&v1::ServiceSpec {
            update: Some(v1::RollSettings {
                monitor_ms: 5_000,
                max_failure_ppm: 200_000,
                on_failure: v1::FailureAction::Rollback.into(),
                ..v1::RollSettings::default()
            }),
            ..container(v1::ContainerOptions::default())
        });
        assert_eq!(value["UpdateConfig"]["Monitor"], 5_000_000_000_u64);
        assert_eq!(value["UpdateConfig"]["MaxFailureRatio"], 0.2);
        assert_eq!(value["UpdateConfig"]["FailureAction"], "rollback");
        assert_eq!(value["TaskTemplate"]["Image"], "redis");
        assert_eq!(value["TaskTemplate"]["ContainerSpec"], json!({ "Image": "redis" }));
        assert_eq!(value["RestartPolicy"]["Condition"], "any");
        assert_eq!(value["Placement"], json!({ "Constraints": [], "MaxReplicas": 0 }));
    }

    #[test]
    fn jobs_ports_and_sizes_are_the_same_as_at_the_socket_for_dockers_clients() {
        let mut job = container(v1::ContainerOptions { job: true, ..v1::ContainerOptions::default() });
        if let Some(run) = &mut job.run {
            run.ports = vec![v1::Port { published: 18_080, target: 80, ..v1::Port::default() }];
            let kind = v1::MountKind::Tmpfs.into();
            run.mounts = vec![v1::Mount { kind, target: "/t".into(), tmpfs_bytes: 4_096, ..v1::Mount::default() }];
        }
        let value = spec(&job);
        assert_eq!(value["Mode"]["ReplicatedJob"]["TotalCompletions"], 1);
        let port = &value["EndpointSpec"]["Ports"][0];
        assert_eq!(
            (&port["PublishMode"], &port["TargetPort"], &port["Target"]),
            (&json!("ingress"), &json!(80), &json!(80))
        );
        let mount = &value["TaskTemplate"]["Mounts"][0];
        assert_eq!((&mount["TmpfsOptions"]["SizeBytes"], &mount["ReadOnly"]), (&json!(4_096), &json!(false)));
    }

    #[test]
    fn a_process_has_no_container_spec() {
        let run = v1::RunSpec { command: vec!["sleep".into()], env: vec!["A=1".into()], ..v1::RunSpec::default() };
        let value = spec(&v1::ServiceSpec { run: Some(run), ..v1::ServiceSpec::default() });
        assert_eq!(value["TaskTemplate"], json!({ "Env": ["A=1"] }));
        assert_eq!((&value["Executor"], &value["Command"]), (&json!("process"), &json!(["sleep"])));
    }
}
