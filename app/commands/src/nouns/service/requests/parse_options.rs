//! Parses the values of a service's options as Docker does, and applies them to a spec. Errors name the invalid part
//! and suggest the most similar valid one. Omitted options change nothing.

use std::collections::BTreeMap;
use std::path::PathBuf;

use wardroom_api::v1::{self, Executor, MountKind, Protocol, reload};
use wardroom_engine::settings::{Form, MOUNT, NETWORK_USE, Part, SETTINGS, Setting, normalize};
use wardroom_report::{Report, sanitize};
use wardroom_spec::compose::{Problems, dotenv, env_file};
use wardroom_spec::config_name::CONFIG_PREFIX;
use wardroom_spec::executors::requires_container;
use wardroom_spec::networks::join_network;
use wardroom_spec::ports::{self, PortRange, expand_ports, parse_protocol, parse_short_ports};
use wardroom_spec::setting_text::{format_unless_default, normalize_signal, remove_value, set_value};
use wardroom_spec::{csv_option, did_you_mean, grant};

use crate::input::Input;
use crate::nouns::service::ReloadHook;
use crate::nouns::service::settings::Edit;
use crate::nouns::service::settings::GivenSetting;

const MOUNT_EXAMPLE: &str = "--mount type=bind,source=/srv/data,target=/data,readonly";
const NETWORK_EXAMPLE: &str = "--network NAME, or --network name=NAME,alias=OTHER";
const PORT_KEYS: [&str; 4] = ["published", "target", "protocol", "mode"];
/// Keys of `--mount` that we accept for compatibility with Docker, but ignore. They control how a directory is shared
/// with a virtual machine, and whether nested mounts are included. We leave both to the container engine.
const MOUNT_WITHOUT_EFFECT: [&str; 2] = ["consistency", "bind-nonrecursive"];

/// Splits the value of an option into arguments, as a shell does.
pub fn split_arguments(option: &str, text: &str) -> Result<Vec<String>, Report> {
    shlex::split(text).ok_or_else(|| {
        Report::usage(format!("invalid {option}: unclosed quotation mark in {text:?}")).hint(
            "quote the arguments as in a shell, then quote the whole string for your shell: --args 'sh -c \"sleep 5\"'",
        )
    })
}

/// Parses comma-separated fields such as `source=a,target=b`, and stores their values in `object`. `settings` describes
/// the valid keys. `noun` and `example` are only used in error messages.
fn parse_fields<O>(
    noun: &str,
    settings: &[Setting<O>],
    text: &str,
    example: &str,
    object: &mut O,
) -> Result<(), Report> {
    for field in csv_option::split_fields(text).map_err(|error| Report::usage(error.to_string()).hint(example))? {
        let (key, value) = csv_option::split_key_value(&field);
        let key = without_alias(&key);
        if MOUNT_WITHOUT_EFFECT.contains(&key) {
            continue;
        }
        // A setting with an empty `option` can't be set on the command line, so an empty key must not match it.
        let Some(setting) = settings.iter().find(|setting| setting.option == key && !key.is_empty()) else {
            let valid_keys: Vec<_> =
                settings.iter().map(|setting| setting.option).filter(|name| !name.is_empty()).collect();
            return Err(unknown_key_error(noun, key, &valid_keys, example));
        };
        // A boolean key without a value, such as `readonly`, means true.
        let value = if matches!(setting.form, Form::Switch(_)) && value.is_empty() { "true" } else { value };
        set_value(&setting.form, value, object)
            .map_err(|error| Report::usage(format!("invalid {noun} {key}: {error}")).hint(example))?;
    }
    Ok(())
}

/// Replaces Docker's alias of a mount key, such as `src`, with the key's main name.
fn without_alias(key: &str) -> &str {
    match key {
        "src" => "source",
        "dst" | "destination" => "target",
        "ro" => "readonly",
        key => key,
    }
}

pub fn parse_mount(text: &str) -> Result<v1::Mount, Report> {
    let mut mount = v1::Mount { kind: MountKind::Volume.into(), ..v1::Mount::default() };
    parse_fields("mount", MOUNT, text, MOUNT_EXAMPLE, &mut mount)?;

    if mount.target.is_empty() {
        return Err(mount_error("target is required"));
    }
    if !mount.target.starts_with('/') {
        return Err(mount_error(&format!("invalid mount target '{}': it must be an absolute path", mount.target)));
    }
    match mount.kind() {
        MountKind::Bind if mount.source.is_empty() => Err(mount_error("source is required for a bind mount")),
        MountKind::Bind if !mount.source.starts_with('/') => {
            Err(mount_error(&format!("invalid mount source '{}': it must be an absolute path", mount.source)))
        }
        MountKind::Tmpfs if !mount.source.is_empty() => Err(mount_error("a tmpfs mount cannot have a source")),
        _ => Ok(mount),
    }
}

fn mount_error(message: &str) -> Report {
    Report::usage(message).hint(MOUNT_EXAMPLE)
}

/// Parses a value of `--publish`: `80`, `8080:80/tcp`, a range of ports, or Docker's long form such as
/// `published=8080,target=80`. The ports are published on the node that runs the container.
pub fn parse_ports(text: &str) -> Result<Vec<v1::Port>, Report> {
    if !text.contains('=') {
        return parse_short_ports(text).map_err(|error| port_error(format!("invalid port '{text}': {error}")));
    }

    let mut published = None;
    let mut target = None;
    let mut protocol = Protocol::Tcp;
    for field in csv_option::split_fields(text).map_err(|error| port_error(error.to_string()))? {
        let (key, value) = csv_option::split_key_value(&field);
        match key.as_str() {
            "published" => published = Some(parse_port_range(value)?),
            "target" => target = Some(parse_port_range(value)?),
            "protocol" => protocol = parse_protocol(value)?,
            // Accepted without effect: in both modes, the port is published on the node that runs the task.
            "mode" if ["host", "ingress"].contains(&value.to_ascii_lowercase().as_str()) => {}
            "mode" => {
                return Err(port_error(format!("invalid publish mode '{value}': expected host or ingress")));
            }
            _ => return Err(unknown_key_error("port", &key, &PORT_KEYS, ports::SYNTAX_HINT)),
        }
    }
    let target = target.ok_or_else(|| port_error("a target port is required".to_owned()))?;
    expand_ports(published, target, protocol, "").map_err(|error| port_error(format!("invalid port '{text}': {error}")))
}

fn parse_port_range(text: &str) -> Result<PortRange, Report> {
    PortRange::parse(text)
        .ok_or_else(|| port_error(format!("invalid port '{text}': expected a number from 1 to 65535")))
}

fn port_error(message: String) -> Report {
    Report::usage(message).hint(ports::SYNTAX_HINT)
}

/// Builds the error for an unknown key. Its hint suggests the most similar valid key, or lists all of them.
fn unknown_key_error(what: &str, key: &str, keys: &[&'static str], example: &str) -> Report {
    let report = Report::usage(format!("invalid field in {what}: {}", sanitize(key)));
    match did_you_mean::suggest(key, keys.iter().copied()) {
        Some(suggestion) => report.hint(format!("did you mean {suggestion}? {example}")),
        None => report.hint(format!("valid fields: {}; e.g. {example}", keys.join(", "))),
    }
}

/// Parses the name of a network, or Docker's long form, which can also set aliases of the service on that network.
pub fn parse_network(text: &str) -> Result<v1::NetworkUse, Report> {
    let mut network = v1::NetworkUse::default();
    if text.contains('=') {
        parse_fields("network", NETWORK_USE, text, NETWORK_EXAMPLE, &mut network)?;
    } else {
        text.clone_into(&mut network.name);
    }
    if network.name.is_empty() {
        return Err(Report::usage("a network name is required").hint(NETWORK_EXAMPLE));
    }
    Ok(network)
}

/// Parses `NAME=value`, or `NAME` alone, whose value comes from `lookup`. Returns `None` if `lookup` has none.
pub fn parse_variable(text: &str, lookup: &dyn Fn(&str) -> Option<String>) -> Result<Option<String>, Report> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (text, lookup(text)),
    };
    if name.is_empty() || name.contains(char::is_whitespace) {
        return Err(Report::usage("invalid environment variable: the name before = is missing")
            .hint("use -e NAME=value; store secret values in a secret"));
    }
    Ok(value.map(|value| format!("{name}={value}")))
}

const ENV_FILES_BYTES_MAX: usize = 1024 * 1024;

/// Reads the files given with `--env-file`, and returns their variables as `NAME=value`. The format is the same as for
/// `env_file` in a stack. A variable without a value gets one from `lookup`.
pub fn read_env_files(
    paths: &[PathBuf],
    input: &Input,
    lookup: &dyn Fn(&str) -> Option<String>,
    problems: &mut Problems,
) -> Result<Vec<String>, Report> {
    let mut variables = Vec::new();
    let mut bytes_left = ENV_FILES_BYTES_MAX;
    for path in paths {
        let file = path.display().to_string();
        let bytes = input.read(path, bytes_left).map_err(|error| {
            Report::failure(format!("cannot read {file}: {error}"))
                .hint("--env-file expects a file with NAME=value lines")
        })?;
        bytes_left = bytes_left.checked_sub(bytes.len()).ok_or_else(|| {
            Report::usage(format!("with {file}, the --env-file files exceed 1 MiB in total"))
                .hint("check that it is the right file; store long values in secrets or configs")
        })?;
        for (name, entry) in env_file::parse(&file.into(), &bytes, problems) {
            let value = if entry.value.is_some() { entry.value } else { lookup(&name) };
            match value {
                Some(value) => variables.push(format!("{name}={value}")),
                None => problems.warn_at_every_location(&entry.location, dotenv::NO_VALUE_WARNING),
            }
        }
    }
    problems.check_with_heading("cannot use the variables from --env-file")?;
    Ok(variables)
}

/// Removes duplicates from a list of `NAME=value` strings. Each variable keeps its last value, but stays at the
/// position where it first appeared.
pub fn deduplicate_variables(variables: Vec<String>) -> Vec<String> {
    let mut index_by_name: BTreeMap<String, usize> = BTreeMap::new();
    let mut unique_variables: Vec<String> = Vec::with_capacity(variables.len());
    for variable in variables {
        let name = variable_name(&variable).to_owned();
        if let Some(&index) = index_by_name.get(&name) {
            unique_variables[index] = variable;
        } else {
            index_by_name.insert(name, unique_variables.len());
            unique_variables.push(variable);
        }
    }
    unique_variables
}

pub fn variable_name(variable: &str) -> &str {
    match variable.split_once('=') {
        Some((name, _)) => name,
        None => variable,
    }
}

/// Applies the command line options to the spec. If an option such as `--env-rm` names something that the spec doesn't
/// have, that isn't an error, but the returned list gets a note about it.
pub fn apply(
    options: &[GivenSetting],
    revoked: &[v1::Grant],
    spec: &mut v1::ServiceSpec,
) -> Result<Vec<String>, Report> {
    let mut notes = Vec::new();
    let is_container = spec.executor() == Executor::Container;
    for GivenSetting { key, edit, values } in options {
        let Some(setting) = SETTINGS.iter().find(|setting| setting.key == *key) else { continue };
        let option = edit.name(setting.option);
        if !is_container && *edit != Edit::Remove && requires_container(setting) {
            return Err(container_only_error(&format!("--{option}")));
        }
        if spec.global && option == "replicas" {
            return Err(Report::usage("replicas can only be used with replicated mode")
                .hint("omit --replicas; a global service has one task on every node that its constraints allow"));
        }

        // The given log options replace the existing ones, instead of being added to them.
        if matches!(setting.form, Form::LogOptions(_)) {
            spec.run.get_or_insert_default().options.get_or_insert_default().log_options.clear();
        }
        for value in values {
            if *edit != Edit::Remove {
                apply_setting_value(setting, *edit, value, revoked, spec)?;
            } else if let Err(existing_names) = remove_named(&setting.form, value, spec) {
                notes.push(missing_element_note(&noun(setting), value, existing_names.iter().map(String::as_str)));
            }
        }
    }

    if options.iter().any(|option| configures_health_check(option.key)) {
        let health = spec.run.get_or_insert_default().health.get_or_insert_default();
        // The test `NONE` disables the health check. Changing one of the check's settings enables it again.
        health.test.retain(|arg| arg != "NONE");
        if health.test.is_empty() && !is_container {
            return Err(Report::usage("a health check requires a command").hint("add --health-cmd"));
        }
    }
    normalize(spec);
    Ok(notes)
}

fn configures_health_check(key: &str) -> bool {
    key.starts_with("healthcheck.") && key != "healthcheck.disable"
}

/// Parses one value of an option, and stores it in the spec. If the setting is a list, the value is added to it.
fn apply_setting_value(
    setting: &Setting,
    edit: Edit,
    value: &str,
    revoked: &[v1::Grant],
    spec: &mut v1::ServiceSpec,
) -> Result<(), Report> {
    match &setting.form {
        Form::Environment(environment_of) => {
            let environment = environment_of(spec);
            if let Some(variable) = parse_variable(value, &|name| std::env::var(name).ok())? {
                environment.push(variable);
            }
            *environment = deduplicate_variables(std::mem::take(environment));
            Ok(())
        }
        Form::Part(part) => add_part(*part, edit, value, revoked, spec),
        form => set_value(form, value, spec).map_err(|error| {
            let option = edit.name(setting.option);
            Report::usage(format!("invalid --{option}: {error}"))
        }),
    }
}

/// Parses a secret, config, network, mount or port from `text`, and adds it to the spec. With [`Edit::Add`], a mount or
/// port replaces an existing one with the same target.
fn add_part(
    part: Part,
    edit: Edit,
    text: &str,
    revoked: &[v1::Grant],
    spec: &mut v1::ServiceSpec,
) -> Result<(), Report> {
    let replaces_existing = edit != Edit::SetOrAppend;
    let run = spec.run.get_or_insert_default();
    match part {
        Part::Secrets | Part::Configs => add_grant(part, edit, text, revoked, spec)?,
        Part::Networks => join_network(run, parse_network(text)?),
        Part::Mounts => {
            let mount = parse_mount(text)?;
            if replaces_existing {
                run.mounts.retain(|other| other.target != mount.target);
            }
            run.mounts.push(mount);
        }
        Part::Ports => {
            for port in parse_ports(text)? {
                if replaces_existing {
                    run.ports.retain(|other| (other.target, other.protocol) != (port.target, port.protocol));
                }
                run.ports.push(port);
            }
        }
    }
    Ok(())
}

/// Parses a `--secret` or `--config` value, and gives the service that secret or config. Fails if the service already
/// has another one under the same file name.
fn add_grant(
    part: Part,
    edit: Edit,
    text: &str,
    revoked: &[v1::Grant],
    spec: &mut v1::ServiceSpec,
) -> Result<(), Report> {
    let base_option = if part == Part::Configs { "--config" } else { "--secret" };
    let option = edit.name(base_option);
    // The hints from `grant::parse` use `--secret` in their examples. Change that to the option that the user typed.
    let mut grant = grant::parse(text).map_err(|report| Report {
        hint: report.hint.map(|hint| hint.replace("--secret ", &format!("{option} "))),
        ..report
    })?;
    if part == Part::Configs {
        grant.target = grant::config_target(&grant.target, spec.executor() == Executor::Container);
        grant.secret_name.insert_str(0, CONFIG_PREFIX);
    }
    let sets = |key: &str| text.to_ascii_lowercase().split(',').any(|field| field.starts_with(key));
    // A revoked file returns as it was. Otherwise, the default mode would lock the host's program out of all files.
    let former = revoked.iter().find(|former| former.target == grant.target);
    if let Some(other) = former.or(spec.file_of_host_user()).filter(|_| edit == Edit::Add && !sets("mode=")) {
        grant.mode = other.mode;
        if !sets("uid=") && !sets("gid=") {
            (grant.uid, grant.gid) = (other.uid, other.gid);
        }
    }

    if let Err(mut report) = grant::check_can_add(&spec.grants, &grant) {
        if edit == Edit::Add {
            report = report.hint(format!(
                "to replace the first, also give {base_option}-rm with its name; to keep both, choose another target"
            ));
        }
        return Err(report);
    }
    spec.grants.push(grant);
    Ok(())
}

/// Removes the element with this name from a list in the spec. If there is none, the error lists the existing names.
fn remove_named(form: &Form<v1::ServiceSpec>, name: &str, spec: &mut v1::ServiceSpec) -> Result<(), Vec<String>> {
    let run = spec.run.get_or_insert_default();
    match form {
        Form::Environment(_) => remove_from(&mut run.env, name, |variable| variable_name(variable).to_owned()),
        Form::Part(Part::Secrets | Part::Configs) => {
            // We only get here for `--config-rm`, since `--secret-rm` is handled elsewhere. Configs are stored in the
            // same list as secrets, under a prefixed name.
            let result =
                remove_from(&mut spec.grants, &format!("{CONFIG_PREFIX}{name}"), |grant| grant.secret_name.clone());
            result.map_err(|names| config_names(&names))
        }
        Form::Part(Part::Networks) => {
            if let Some(options) = &mut run.options {
                options.networks.retain(|network| network.name != name);
            }
            remove_from(&mut run.networks, name, Clone::clone)
        }
        Form::Part(Part::Mounts) => remove_from(&mut run.mounts, name, |mount| mount.target.clone()),
        Form::Part(Part::Ports) => remove_from(&mut run.ports, name, |port| port.target.to_string()),
        _ => {
            if remove_value(form, name, spec) {
                return Ok(());
            }
            // An element of the form `NAME=value`, such as a label, is listed by its name alone.
            let elements = format_unless_default(form, spec);
            Err(elements.iter().map(|element| variable_name(element).to_owned()).collect())
        }
    }
}

/// Removes all elements with this name. If there is none, the error lists the existing names.
fn remove_from<T>(list: &mut Vec<T>, name: &str, name_of: impl Fn(&T) -> String) -> Result<(), Vec<String>> {
    let old_length = list.len();
    list.retain(|element| name_of(element) != name);
    if list.len() == old_length {
        return Err(list.iter().map(name_of).collect());
    }
    Ok(())
}

/// Returns the configs among these secret names, without their prefix: `config/app` becomes `app`.
fn config_names(stored_names: &[String]) -> Vec<String> {
    stored_names.iter().filter_map(|name| name.strip_prefix(CONFIG_PREFIX)).map(str::to_owned).collect()
}

/// Returns what messages call one element of this setting, such as `port` for `--publish`.
fn noun(setting: &Setting) -> String {
    match setting.option {
        "env" => "environment variable".to_owned(),
        "publish" => "port".to_owned(),
        option => option.trim_end_matches("-add").replace('-', " "),
    }
}

/// Builds the note for an element that cannot be removed because it does not exist. As in Docker, this is not an error.
fn missing_element_note<'a>(what: &str, name: &str, names: impl Iterator<Item = &'a str>) -> String {
    let note = format!("the service has no {what} {name}");
    match did_you_mean::suggest(name, names) {
        Some(suggestion) => format!("{note}; did you mean {suggestion}?"),
        None => note,
    }
}

pub fn container_only_error(option: &str) -> Report {
    Report::usage(format!("{option} applies only to containers, and this service does not run containers"))
        .hint("specify an image to run the tasks as containers")
}

/// Sets how programs on the host are told that a service's files have changed, if the user gave a `--reload-*` option
/// or `--restart-unit`. Fails unless the service uses the `files` executor.
pub fn set_reload_hook(hook: &ReloadHook, run: &mut v1::RunSpec) -> Result<(), Report> {
    let how = if let Some(path) = &hook.reload_pidfile {
        let signal = normalize_signal(hook.reload_signal.as_deref().unwrap_or("SIGHUP"));
        reload::How::Pidfile(v1::PidfileSignal { path: path.clone(), signal })
    } else if !hook.reload_unit.is_empty() {
        reload::How::reload_units(&hook.reload_unit).ok_or_else(|| invalid_unit("--reload-unit"))?
    } else if !hook.restart_unit.is_empty() {
        reload::How::restart_units(&hook.restart_unit).ok_or_else(|| invalid_unit("--restart-unit"))?
    } else if let Some(text) = &hook.reload_cmd {
        let words = split_arguments("--reload-cmd", text)?;
        if words.is_empty() {
            return Err(
                Report::usage("invalid --reload-cmd: it is empty").hint("specify the program and its arguments")
            );
        }
        reload::How::Command(v1::ReloadCommand { words })
    } else {
        return Ok(());
    };
    if run.executor() != Executor::Files {
        return Err(Report::usage("reload hooks apply only to the files executor")
            .hint("to notify a running task, set on-change= in the grant: --secret source=NAME,on-change=signal:HUP"));
    }
    run.reload = Some(v1::Reload { how: Some(how) });
    Ok(())
}

fn invalid_unit(option: &str) -> Report {
    Report::usage(format!("invalid {option}: not a valid unit name"))
        .hint("use a name such as app.service, and repeat the option for each unit")
}

#[cfg(test)]
#[path = "parse_options_tests.rs"]
mod tests;
