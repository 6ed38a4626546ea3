//! Reads one service of a compose file: its settings, networks, mounts and secrets. References outside of the file are
//! resolved later.

use std::collections::BTreeMap;

use wardroom_api::Word;
use wardroom_api::v1::{self, Executor, RestartCondition, RestartPolicy, reload};
use wardroom_engine::settings::{Form, SETTINGS, normalize};

use super::networks::{self, NetworkUse};
use super::secrets::{self, Kind, SecretUse};
use super::{ports, unsupported, volumes};
use crate::compose::fields::{At, Fields, is_true, pairs, text_or_texts};
use crate::compose::problem::Problems;
use crate::compose::settings::{self, Keys};
use crate::compose::yaml_tree::{Entry, Node, SourceLocation, Value};
use crate::executors::{OF_PROGRAMS, is_of_containers};
use crate::grant::config_target;
use crate::setting_text::{signal, switch};

/// Keys outside of the table of settings that only apply to containers.
const OF_CONTAINERS: [&str; 2] = ["tmpfs", "network_mode"];

/// Docker's second place for some settings. It overrides the first.
const LIMITS: [(&str, &str); 4] = [
    ("deploy.resources.limits.cpus", "cpus"),
    ("deploy.resources.limits.memory", "mem_limit"),
    ("deploy.resources.limits.pids", "pids_limit"),
    ("deploy.resources.reservations.memory", "mem_reservation"),
];

#[derive(Clone, Debug)]
pub struct Service {
    /// The key under `services:`.
    pub key: String,
    pub place: SourceLocation,
    /// Without name, environment, networks, mounts and files.
    pub spec: v1::ServiceSpec,
    /// A variable without a value takes the caller's.
    pub environment: BTreeMap<String, At<Option<String>>>,
    /// Relative to the folder of the first compose file.
    pub env_files: Vec<At<String>>,
    /// `None` for the stack's default network.
    pub networks: Option<Vec<NetworkUse>>,
    /// `host`, `none` or `bridge`, instead of networks.
    pub network_mode: String,
    pub mounts: Vec<At<v1::Mount>>,
    pub secrets: Vec<SecretUse>,
}

/// Reads an entry under `services:`.
pub fn read(entry: &Entry, problems: &mut Problems) -> Service {
    let key = entry.key.as_str();
    let mut fields = Fields::of(&entry.node, format!("service {key}"), problems);
    let mut keys = Keys::of(SETTINGS, unsupported::WITHOUT_EFFECT, unsupported::SERVICE);
    for (path, key) in LIMITS {
        keys.settings.extend(SETTINGS.iter().find(|setting| setting.key == key).map(|setting| (path, setting)));
    }
    let mut spec = v1::ServiceSpec { replicas: 1, ..v1::ServiceSpec::default() };
    keys.read("", &mut fields, &mut spec);
    restart(&mut fields, &mut spec);
    let mut run = spec.run.take().unwrap_or_default();
    extension(&mut fields, &mut run);
    run.ports = ports::used(fields.list("ports"), key, fields.problems);
    // `entrypoint: []` removes the image's entrypoint.
    let entrypoint = fields.entry("entrypoint").map(|entry| &entry.node);
    let is_removed = entrypoint.is_some_and(|node| match &node.value {
        Value::List(words) => words.is_empty(),
        Value::Scalar(line) => !line.is_null() && line.text.is_empty(),
        Value::Map(_) => false,
    });
    run.options.get_or_insert_default().no_entrypoint = is_removed;
    let executor = run.executor();
    spec.run = Some(run);
    normalize(&mut spec);
    let mut uses = secrets::used(fields.list("secrets"), Kind::Secret, key, fields.problems);
    uses.extend(secrets::used(fields.list("configs"), Kind::Config, key, fields.problems));
    for used in uses.iter_mut().filter(|used| used.kind == Kind::Config) {
        used.grant.target = config_target(&used.grant.target, executor == Executor::Container);
    }
    let mut mounts = volumes::used(fields.list("volumes"), key, fields.problems);
    if let Some(node) = fields.take("tmpfs") {
        volumes::tmpfs(node, key, &mut mounts, fields.problems);
    }
    let service = Service {
        key: key.to_owned(),
        place: entry.place.clone(),
        spec,
        environment: fields.read("environment", pairs).unwrap_or_default(),
        env_files: fields.read("env_file", text_or_texts).unwrap_or_default(),
        networks: fields.take("networks").map(|node| networks::used(node, key, fields.problems)),
        network_mode: network_mode(&mut fields),
        mounts,
        secrets: uses,
    };
    check(&service, executor, entry, fields.problems);
    keys.finish("", fields);
    service
}

/// Only accepts the engine's own networks. The network of another container is ignored with a note.
fn network_mode(fields: &mut Fields<'_, '_>) -> String {
    match fields.at("network_mode") {
        Some(mode) if mode.value.contains(':') => {
            let text = format!(
                "{}: `network_mode: {}` has no effect here: services on one network find each other by name",
                fields.what, mode.value
            );
            fields.problems.warn(&mode.place, text);
            String::new()
        }
        mode => mode.map(|mode| mode.value).unwrap_or_default(),
    }
}

/// Reads `restart:` of a service as `docker compose` does: `no`, `always`, `unless-stopped`, `on-failure[:N]`.
fn restart(fields: &mut Fields<'_, '_>, spec: &mut v1::ServiceSpec) {
    let Some(written) = fields.at("restart") else { return };
    if spec.restart.is_some() {
        let text = format!("{}: `restart` has no effect here: deploy.restart_policy is used instead", fields.what);
        return fields.problems.warn(&written.place, text);
    }
    let (word, attempts) = written.value.split_once(':').unwrap_or((&written.value, "0"));
    let condition = match word {
        "no" | "false" => Some(RestartCondition::None),
        "always" | "unless-stopped" => Some(RestartCondition::Any),
        "on-failure" => Some(RestartCondition::OnFailure),
        _ => None,
    };
    let attempts = attempts.parse().ok().filter(|attempts| *attempts == 0 || word == "on-failure");
    let (Some(condition), Some(max_attempts)) = (condition, attempts) else {
        let text = format!("{}: restart must be no, always, unless-stopped or on-failure[:N]", fields.what);
        return fields.problems.refuse(&written.place, text);
    };
    let policy = RestartPolicy { condition: condition.into(), max_attempts, ..RestartPolicy::docker_default() };
    spec.restart = Some(policy);
}

/// Reads `x-wardroom:` of a service: its executor, and how programs on the host learn that their files have changed.
fn extension(fields: &mut Fields<'_, '_>, run: &mut v1::RunSpec) {
    run.set_executor(Executor::Container);
    let Some(mut fields) = fields.below("x-wardroom") else { return };
    run.set_executor(fields.choice("executor").unwrap_or(Executor::Container));
    run.take_over = fields.read("take_over", is_true).unwrap_or(false);
    let node = fields.take("reload");
    run.reload = fields.below("reload").and_then(|reload| self::reload(reload, node?));
    if let Some(node) = node.filter(|_| run.reload.is_some() && run.executor() != Executor::Files) {
        let text = format!(
            "{}: reload applies only to `executor: files`; use x-on-change for programs that wardroom starts",
            fields.what
        );
        fields.problems.refuse(&node.place, text);
    }
    fields.refuse_rest(&[]);
}

/// Reads one of `pidfile` (with `signal`), `unit`, `restart_unit` and `command`.
fn reload(mut fields: Fields<'_, '_>, node: &Node) -> Option<v1::Reload> {
    let pidfile = fields.text("pidfile");
    let signal_name = fields.at("signal");
    if let Some(at) = signal_name.as_ref().filter(|_| pidfile.is_none()) {
        fields.problems.refuse(&at.place, format!("{}: signal applies only to pidfile; omit signal", fields.what));
    }
    let signal = signal_name.map_or_else(|| "SIGHUP".to_owned(), |at| signal(&at.value));
    let mut words: Vec<String> = Vec::new();
    if let Some(node) = fields.take("command") {
        let command: Form<Vec<String>> = Form::Command(|words| words);
        settings::value(&command, node, &fields.name("command"), &mut words, fields.problems);
    }
    let restart = fields.at("restart_unit").and_then(|unit| {
        let how = reload::How::restart_unit(&unit.value);
        if how.is_none() {
            fields.problems.refuse(&unit.place, format!("{}: restart_unit is not a valid unit name", fields.what));
        }
        how
    });
    let ways = [
        pidfile.map(|path| reload::How::Pidfile(v1::PidfileSignal { path, signal })),
        fields.text("unit").map(reload::How::Unit),
        restart,
        (!words.is_empty()).then_some(reload::How::Command(v1::ReloadCommand { words })),
    ];
    let mut ways: Vec<reload::How> = ways.into_iter().flatten().collect();
    if ways.len() != 1 {
        let text = format!("{}: exactly one of pidfile, unit, restart_unit and command is required", fields.what);
        fields.problems.refuse(&node.place, text);
    }
    fields.refuse_rest(&[]);
    if ways.len() == 1 { Some(v1::Reload { how: ways.pop() }) } else { None }
}

/// Checks that the executor has all that it needs, and supports all keys. Errors have the location of the key.
fn check(service: &Service, executor: Executor, entry: &Entry, problems: &mut Problems) {
    let what = format!("service {}", entry.key);
    let run = service.spec.run.clone().unwrap_or_default();
    match executor {
        Executor::Process if run.command.is_empty() => {
            problems.refuse(&entry.place, format!("{what}: `command` is missing; a process needs one"));
        }
        Executor::Container if run.image.is_empty() => {
            let text =
                format!("{what}: `image` is missing; specify an image, or write x-wardroom: {{executor: process}}");
            problems.refuse(&entry.place, text);
        }
        _ => {}
    }
    let deploy = entry.node.get("deploy");
    if let Some(node) = deploy.and_then(|deploy| deploy.get("replicas")).filter(|_| service.spec.global) {
        problems.refuse(
            &node.place,
            format!("{what}: deploy: mode global cannot be combined with replicas; remove one of them"),
        );
    }
    let health = entry.node.get("healthcheck");
    let is_off = |node: &Node| matches!(&node.value, Value::Scalar(scalar) if switch(&scalar.text) == Ok(true));
    if let Some(node) = health.filter(|node| node.get("test").is_some() && node.get("disable").is_some_and(is_off)) {
        let text = format!("{what}: healthcheck: test and disable: true cannot be combined; remove one of them");
        problems.refuse(&node.place, text);
    }
    for field in entry.node.entries().iter().filter(|field| executor != Executor::Container && !field.node.is_null()) {
        let key = field.key.as_str();
        let mut settings = SETTINGS.iter().filter(|setting| setting.key.split('.').next() == Some(key));
        if OF_CONTAINERS.contains(&key) || settings.any(is_of_containers) {
            problems.refuse(
                &field.place,
                format!("{what}: `{key}` requires a container; remove either this key or `executor`"),
            );
        } else if matches!(executor, Executor::Files | Executor::Swarm) && OF_PROGRAMS.contains(&key) {
            let text =
                format!("{what}: `{key}` requires a program, but `executor: {}` does not start one", executor.word());
            problems.refuse(&field.place, text);
        }
    }
    if executor == Executor::Process {
        for used in service.secrets.iter().filter(|used| used.grant.target.starts_with('/')) {
            let text = format!(
                "{what}: the secrets of a process are always in /run/secrets; use a target without a directory"
            );
            problems.refuse(&used.target, text);
        }
    }
}
