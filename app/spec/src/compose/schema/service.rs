//! Reads one service of a compose file: its settings, networks, mounts and secrets. Its references to other objects,
//! files and variables are resolved later.

use wardroom_api::Labeled;
use wardroom_api::v1::{self, Executor, RestartCondition, RestartPolicy, reload};
use wardroom_engine::settings::{Form, SETTINGS, normalize};

use super::networks::{self, NetworkReference};
use super::secrets::{self, Kind, SecretReference};
use super::{ports, unsupported, volumes};
use crate::compose::fields::{Fields, Located, Pairs, read_pairs, read_text_or_list};
use crate::compose::problem::Problems;
use crate::compose::settings::{KeyTable, read_setting};
use crate::compose::yaml_tree::{Entry, Node, SourceLocation, Value};
use crate::executors::{PROGRAM_KEYS, requires_container};
use crate::grant::config_target;
use crate::setting_text::{DEFAULT_REPLICAS, normalize_signal, parse_bool};

/// The keys that apply only to containers and are not listed in [`SETTINGS`].
const EXTRA_CONTAINER_KEYS: [&str; 2] = ["tmpfs", "network_mode"];

/// The resource limits that a compose file can set under two different keys. Each pair has the long form under
/// `deploy`, and the equivalent key in [`SETTINGS`]. If a service has both, the value under `deploy` is used.
const RESOURCE_ALIASES: [(&str, &str); 4] = [
    ("deploy.resources.limits.cpus", "cpus"),
    ("deploy.resources.limits.memory", "mem_limit"),
    ("deploy.resources.limits.pids", "pids_limit"),
    ("deploy.resources.reservations.memory", "mem_reservation"),
];

/// An entry under `services:`, whose references have not been resolved yet.
#[derive(Clone, Debug)]
pub struct Service {
    /// The key of the service under `services:`.
    pub key: String,
    pub location: SourceLocation,
    /// The settings of the service. Its name, environment, networks, mounts and grants are filled in later.
    pub spec: v1::ServiceSpec,
    /// The variables under `environment:`. One that has no value gets its value from the user's environment.
    pub environment: Pairs,
    /// The paths under `env_file:`, which are relative to the directory of the first compose file.
    pub env_files: Vec<Located<String>>,
    /// `None` if the service has no `networks:`, and therefore joins the stack's default network.
    pub networks: Option<Vec<NetworkReference>>,
    /// `host`, `none` or `bridge`, or empty. If it is set, `networks` is not used.
    pub network_mode: String,
    pub mounts: Vec<Located<v1::Mount>>,
    /// The references to both secrets and configs.
    pub secrets: Vec<SecretReference>,
}

/// Reads an entry under `services:`. What depends on the rest of the file or on the user's environment, such as the
/// references to secrets and networks, is returned unresolved next to the spec.
pub fn read_service(entry: &Entry, problems: &mut Problems) -> Service {
    let key = entry.key.as_str();
    let mut fields = Fields::top_level(&entry.node, format!("service {key}"), problems);
    let table = service_key_table();
    let mut spec = v1::ServiceSpec { replicas: DEFAULT_REPLICAS, ..v1::ServiceSpec::default() };
    table.read_settings(&mut fields, &mut spec);
    read_restart(&mut fields, &mut spec);

    let run = spec.run.get_or_insert_default();
    read_wardroom_extension(&mut fields, run);
    run.ports = ports::read_ports(fields.take_list("ports"), key, fields.problems);
    run.options.get_or_insert_default().no_entrypoint = fields.take("entrypoint").is_some_and(clears_entrypoint);
    let executor = run.executor();
    normalize(&mut spec);

    let secrets = read_secrets_and_configs(&mut fields, key, executor);
    let mut mounts = volumes::read_mounts(fields.take_list("volumes"), key, fields.problems);
    if let Some(node) = fields.take("tmpfs") {
        volumes::read_tmpfs_mounts(node, key, &mut mounts, fields.problems);
    }
    let service = Service {
        key: key.to_owned(),
        location: entry.location.clone(),
        spec,
        environment: fields.take_with("environment", read_pairs).unwrap_or_default(),
        env_files: fields.take_with("env_file", read_text_or_list).unwrap_or_default(),
        networks: fields.take("networks").map(|node| networks::read_references(node, key, fields.problems)),
        network_mode: read_network_mode(&mut fields),
        mounts,
        secrets,
    };

    check_required_keys(&service, executor, fields.problems);
    check_conflicting_keys(&service, &entry.node, fields.problems);
    check_executor_supports_keys(entry, executor, fields.problems);
    if executor == Executor::Process {
        check_process_targets(&service, fields.problems);
    }
    table.check_remaining(fields);
    service
}

/// Returns the table that maps the YAML keys of a service to its settings. It includes aliases, such as
/// `deploy.resources.limits.cpus` for `cpus`.
fn service_key_table() -> KeyTable<v1::ServiceSpec> {
    let mut table = KeyTable::new(SETTINGS, unsupported::IGNORED_SERVICE_KEYS, unsupported::REFUSED_SERVICE_KEYS);
    for (alias, key) in RESOURCE_ALIASES {
        if let Some(setting) = SETTINGS.iter().find(|setting| setting.key == key) {
            table.settings.push((alias, setting));
        }
    }
    table
}

/// Whether the value of `entrypoint:` is `[]` or `""`, which removes the entrypoint that the image defines.
fn clears_entrypoint(entrypoint: &Node) -> bool {
    match &entrypoint.value {
        Value::List(arguments) => arguments.is_empty(),
        _ => entrypoint.as_text() == Some(""),
    }
}

/// Reads `secrets:` and `configs:` of a service into one list. A config's target path is made absolute if the service
/// runs containers, and relative otherwise.
fn read_secrets_and_configs(
    fields: &mut Fields<'_, '_>,
    service_key: &str,
    executor: Executor,
) -> Vec<SecretReference> {
    let mut references =
        secrets::read_references(fields.take_list("secrets"), Kind::Secret, service_key, fields.problems);
    let configs = secrets::read_references(fields.take_list("configs"), Kind::Config, service_key, fields.problems);
    for mut config in configs {
        config.grant.target = config_target(&config.grant.target, executor == Executor::Container);
        references.push(config);
    }
    references
}

/// Reads `network_mode:`, and returns an empty text if it is missing. A mode that joins the network of another
/// container, such as `service:db`, is ignored with a warning.
fn read_network_mode(fields: &mut Fields<'_, '_>) -> String {
    let Some(mode) = fields.take_located_text("network_mode") else { return String::new() };
    if mode.value.contains(':') {
        let warning = format!(
            "{}: `network_mode: {}` has no effect here: services on one network find each other by name",
            fields.subject, mode.value
        );
        fields.problems.warn(&mode.location, warning);
        return String::new();
    }
    mode.value
}

/// Reads `restart:` into the restart policy of the spec, unless `deploy.restart_policy` has already set that policy.
fn read_restart(fields: &mut Fields<'_, '_>, spec: &mut v1::ServiceSpec) {
    let Some(restart) = fields.take_located_text("restart") else { return };
    let subject = &fields.subject;
    if spec.restart.is_some() {
        let warning = format!("{subject}: `restart` has no effect here: deploy.restart_policy is used instead");
        fields.problems.warn(&restart.location, warning);
    } else if let Some(policy) = parse_restart_policy(&restart.value) {
        spec.restart = Some(policy);
    } else {
        let message = format!("{subject}: restart must be no, always, unless-stopped or on-failure[:N]");
        fields.problems.refuse(&restart.location, message);
    }
}

/// Parses `no`, `always`, `unless-stopped` or `on-failure[:MAX_ATTEMPTS]`, as `docker compose` does.
fn parse_restart_policy(text: &str) -> Option<RestartPolicy> {
    let (name, max_attempts) = text.split_once(':').unwrap_or((text, "0"));
    let condition = match name {
        "no" | "false" => RestartCondition::None,
        "always" | "unless-stopped" => RestartCondition::Any,
        "on-failure" => RestartCondition::OnFailure,
        _ => return None,
    };
    let max_attempts = max_attempts.parse().ok()?;
    // 0 means that there is no limit. Only `on-failure` may have one.
    if max_attempts != 0 && condition != RestartCondition::OnFailure {
        return None;
    }
    Some(RestartPolicy { condition: condition.into(), max_attempts, ..RestartPolicy::docker_default() })
}

/// Reads `x-wardroom:` of a service, which holds the settings that Docker does not have: `executor`, `take_over` and
/// `reload`. The default executor runs containers.
fn read_wardroom_extension(service_fields: &mut Fields<'_, '_>, run: &mut v1::RunSpec) {
    run.set_executor(Executor::Container);
    let Some(mut fields) = service_fields.take_map("x-wardroom") else { return };
    if let Some(executor) = fields.take_enum("executor") {
        run.set_executor(executor);
    }
    run.take_over = fields.take_bool("take_over");

    if let Some(node) = fields.take("reload") {
        run.reload = read_reload(node, &fields.key_subject("reload"), fields.problems);
        if run.reload.is_some() && run.executor() != Executor::Files {
            let message = format!(
                "{}: reload applies only to `executor: files`; use x-on-change for programs that wardroom starts",
                fields.subject
            );
            fields.problems.refuse(&node.location, message);
        }
    }
    fields.refuse_remaining();
}

/// Reads `x-wardroom.reload`, which says how programs on the host are told that their files have changed. It must have
/// exactly one of `pidfile`, `unit`, `restart_unit` and `command`.
fn read_reload(node: &Node, subject: &str, problems: &mut Problems) -> Option<v1::Reload> {
    let mut fields = Fields::nested(node, subject, problems);
    let mut methods = Vec::new();
    if let Some(pidfile) = read_pidfile_signal(&mut fields) {
        methods.push(reload::How::Pidfile(pidfile));
    }
    for (key, hook) in
        [("unit", reload::How::reload_units as fn(&[String]) -> _), ("restart_unit", reload::How::restart_units)]
    {
        let Some(text) = fields.take_located_text(key) else { continue };
        // As in a unit file, spaces separate the names.
        let units: Vec<String> = text.value.split_whitespace().map(str::to_owned).collect();
        match hook(&units) {
            Some(method) => methods.push(method),
            None => fields.problems.refuse(&text.location, format!("{subject}: {key} is not a valid unit name")),
        }
    }
    if let Some(command) = read_reload_command(&mut fields) {
        methods.push(reload::How::Command(command));
    }
    fields.refuse_remaining();

    if methods.len() != 1 {
        let message = format!("{subject}: exactly one of pidfile, unit, restart_unit and command is required");
        problems.refuse(&node.location, message);
        return None;
    }
    Some(v1::Reload { how: methods.pop() })
}

/// Reads `pidfile` and `signal` under `reload`. The default signal is SIGHUP. A signal without a pidfile is refused.
fn read_pidfile_signal(fields: &mut Fields<'_, '_>) -> Option<v1::PidfileSignal> {
    match (fields.take_text("pidfile"), fields.take_located_text("signal")) {
        (Some(path), Some(signal_name)) => {
            Some(v1::PidfileSignal { path, signal: normalize_signal(&signal_name.value) })
        }
        (Some(path), None) => Some(v1::PidfileSignal { path, signal: "SIGHUP".to_owned() }),
        (None, Some(signal_name)) => {
            let message = format!("{}: signal applies only to pidfile; omit signal", fields.subject);
            fields.problems.refuse(&signal_name.location, message);
            None
        }
        (None, None) => None,
    }
}

/// Reads `command` under `reload`, which has the same syntax as a service's command. Returns `None` if it is missing
/// or empty.
fn read_reload_command(fields: &mut Fields<'_, '_>) -> Option<v1::ReloadCommand> {
    let node = fields.take("command")?;
    let form: Form<v1::ReloadCommand> = Form::Command(|command| &mut command.words);
    let mut command = v1::ReloadCommand::default();
    read_setting(&form, node, &fields.key_subject("command"), &mut command, fields.problems);
    (!command.words.is_empty()).then_some(command)
}

/// Refuses a process without a command, and a container without an image.
fn check_required_keys(service: &Service, executor: Executor, problems: &mut Problems) {
    let key = &service.key;
    let run = service.spec.run.clone().unwrap_or_default();
    if executor == Executor::Process && run.command.is_empty() {
        problems.refuse(&service.location, format!("service {key}: `command` is missing; a process needs one"));
    }
    if executor == Executor::Container && run.image.is_empty() {
        let message =
            format!("service {key}: `image` is missing; specify an image, or write x-wardroom: {{executor: process}}");
        problems.refuse(&service.location, message);
    }
}

/// Refuses keys that contradict each other. `node` is the YAML map from which the service was read.
fn check_conflicting_keys(service: &Service, node: &Node, problems: &mut Problems) {
    let key = &service.key;
    if service.spec.global
        && let Some(deploy) = node.get("deploy")
        && let Some(replicas) = deploy.get("replicas")
    {
        let message =
            format!("service {key}: deploy: mode global cannot be combined with replicas; remove one of them");
        problems.refuse(&replicas.location, message);
    }
    if let Some(health_check) = node.get("healthcheck")
        && health_check.get("test").is_some()
        && health_check.get("disable").is_some_and(is_true)
    {
        let message =
            format!("service {key}: healthcheck: test and disable: true cannot be combined; remove one of them");
        problems.refuse(&health_check.location, message);
    }
}

fn is_true(node: &Node) -> bool {
    node.as_text().is_some_and(|text| parse_bool(text) == Ok(true))
}

/// Reports an error for each key that makes no sense with the service's executor. For example, `image` needs a
/// container, and `command` needs an executor that starts a program.
fn check_executor_supports_keys(service: &Entry, executor: Executor, problems: &mut Problems) {
    if executor == Executor::Container {
        return;
    }
    let subject = format!("service {}", service.key);
    let starts_no_program = matches!(executor, Executor::Files | Executor::Swarm);
    for field in service.node.entries().iter().filter(|field| !field.node.is_null()) {
        let key = field.key.as_str();
        if is_container_key(key) {
            let message = format!("{subject}: `{key}` requires a container; remove either this key or `executor`");
            problems.refuse(&field.location, message);
        } else if starts_no_program
            && PROGRAM_KEYS.contains(&key)
            && (executor, key) != (Executor::Files, "healthcheck")
        {
            let executor = executor.label();
            let message =
                format!("{subject}: `{key}` requires a program, but `executor: {executor}` does not start one");
            problems.refuse(&field.location, message);
        }
    }
}

/// Whether a key directly under a service, such as `image`, applies only to containers.
fn is_container_key(key: &str) -> bool {
    let mut settings_under_key = SETTINGS.iter().filter(|setting| setting.key.split('.').next() == Some(key));
    EXTRA_CONTAINER_KEYS.contains(&key) || settings_under_key.any(requires_container)
}

/// Refuses a path outside of `/run/secrets` as the `target:` of a secret. This is for a service that runs plain
/// processes and no containers, whose secret files are always in that directory.
fn check_process_targets(service: &Service, problems: &mut Problems) {
    for reference in &service.secrets {
        if reference.grant.target.starts_with('/') {
            let message = format!(
                "service {}: the secrets of a process are always in /run/secrets; use a target without a directory",
                service.key
            );
            problems.refuse(&reference.target_location, message);
        }
    }
}
