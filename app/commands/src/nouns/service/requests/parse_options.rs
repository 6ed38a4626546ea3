//! Parses the values of a service's options as Docker does, and applies them to a spec. Errors name the invalid part
//! and suggest the most similar valid one. Omitted options change nothing.

use std::collections::BTreeMap;
use std::path::PathBuf;

use wardroom_api::v1::{self, Executor, MountKind, Protocol, reload};
use wardroom_engine::settings::{Form, MOUNT, NETWORK_USE, Part, SETTINGS, Setting, normalize};
use wardroom_report::{Report, sanitize};
use wardroom_spec::compose::{Problems, dotenv};
use wardroom_spec::config_name::CONFIG;
use wardroom_spec::executors::is_of_containers;
use wardroom_spec::networks::join;
use wardroom_spec::ports::{self, PortRange, expand_ports, protocol, short_ports};
use wardroom_spec::setting_text::{put, remove, signal, texts};
use wardroom_spec::{csv_option, did_you_mean, grant};

use crate::input::Input;
use crate::nouns::service::ReloadHook;
use crate::nouns::service::settings::Edit;
use crate::nouns::service::settings::GivenSetting;

const MOUNT_EXAMPLE: &str = "--mount type=bind,source=/srv/data,target=/data,readonly";
const NETWORK_EXAMPLE: &str = "--network NAME, or --network name=NAME,alias=OTHER";
const PORT_KEYS: [&str; 4] = ["published", "target", "protocol", "mode"];
/// Accepted without effect: the engine decides how a folder is shared with a virtual machine, and whether mounts below
/// it are included.
const MOUNT_WITHOUT_EFFECT: [&str; 2] = ["consistency", "bind-nonrecursive"];

/// Splits a text into words as a shell does.
pub fn words(option: &str, text: &str) -> Result<Vec<String>, Report> {
    shlex::split(text).ok_or_else(|| {
        Report::usage(format!("invalid {option}: unclosed quotation mark in {text:?}")).hint(
            "quote the arguments as in a shell, then quote the whole string for your shell: --args 'sh -c \"sleep 5\"'",
        )
    })
}

/// Parses fields such as `source=a,target=b` by a table of settings.
fn by_table<O>(what: &str, settings: &[Setting<O>], text: &str, example: &str, to: &mut O) -> Result<(), Report> {
    let refuse = |message: String| Report::usage(message).hint(example);
    for field in csv_option::fields(text).map_err(|error| refuse(error.to_string()))? {
        let (key, value) = csv_option::pair(&field);
        let key = without_alias(&key);
        if MOUNT_WITHOUT_EFFECT.contains(&key) {
            continue;
        }
        let names = || settings.iter().map(|setting| setting.option).filter(|name| !name.is_empty());
        let setting = settings.iter().find(|setting| setting.option == key && !key.is_empty());
        let setting = setting.ok_or_else(|| unknown(what, key, &names().collect::<Vec<_>>(), example))?;
        // A switch may have no value.
        let value = if matches!(setting.form, Form::Switch(_)) && value.is_empty() { "true" } else { value };
        put(&setting.form, value, to).map_err(|error| refuse(format!("invalid {what} {key}: {error}")))?;
    }
    Ok(())
}

/// Docker has second names for some keys of a mount.
fn without_alias(key: &str) -> &str {
    match key {
        "src" => "source",
        "dst" | "destination" => "target",
        "ro" => "readonly",
        key => key,
    }
}

pub fn mount(text: &str) -> Result<v1::Mount, Report> {
    let refuse = |message: String| Report::usage(message).hint(MOUNT_EXAMPLE);
    let mut mount = v1::Mount { kind: MountKind::Volume.into(), ..v1::Mount::default() };
    by_table("mount", MOUNT, text, MOUNT_EXAMPLE, &mut mount)?;
    match (mount.kind(), mount.source.is_empty(), mount.target.starts_with('/')) {
        (_, _, false) if mount.target.is_empty() => Err(refuse("target is required".to_owned())),
        (_, _, false) => Err(refuse(format!("invalid mount target '{}': it must be an absolute path", mount.target))),
        (MountKind::Bind, true, _) => Err(refuse("source is required for a bind mount".to_owned())),
        (MountKind::Tmpfs, false, _) => Err(refuse("a tmpfs mount cannot have a source".to_owned())),
        (MountKind::Bind, false, _) if !mount.source.starts_with('/') => {
            Err(refuse(format!("invalid mount source '{}': it must be an absolute path", mount.source)))
        }
        _ => Ok(mount),
    }
}

/// Parses a port such as `8080:80/tcp` or `80`, a range, or the long form. Ports are published on the node that runs
/// the container.
pub fn ports(text: &str) -> Result<Vec<v1::Port>, Report> {
    let refuse = |message: String| Report::usage(message).hint(ports::EXAMPLE);
    if !text.contains('=') {
        return short_ports(text).map_err(|error| refuse(format!("invalid port '{text}': {error}")));
    }
    let mut published = None;
    let mut target = None;
    let mut kind = Protocol::Tcp;
    let range_of = |value: &str| {
        PortRange::parse(value)
            .ok_or_else(|| refuse(format!("invalid port '{value}': expected a number from 1 to 65535")))
    };
    for field in csv_option::fields(text).map_err(|error| refuse(error.to_string()))? {
        let (key, value) = csv_option::pair(&field);
        match key.as_str() {
            "published" => published = Some(range_of(value)?),
            "target" => target = Some(range_of(value)?),
            "protocol" => kind = protocol(value)?,
            // Accepted without effect: in both modes, the port is published on the node that runs the task.
            "mode" if ["host", "ingress"].contains(&value.to_ascii_lowercase().as_str()) => {}
            "mode" => {
                return Err(refuse(format!("invalid publish mode '{value}': expected host or ingress")));
            }
            _ => return Err(unknown("port", &key, &PORT_KEYS, ports::EXAMPLE)),
        }
    }
    let target = target.ok_or_else(|| refuse("a target port is required".to_owned()))?;
    expand_ports(published, target, kind, "").map_err(|error| refuse(format!("invalid port '{text}': {error}")))
}

fn unknown(what: &str, key: &str, keys: &[&'static str], grammar: &str) -> Report {
    let report = Report::usage(format!("invalid field in {what}: {}", sanitize(key)));
    match did_you_mean::suggest(key, keys.iter().copied()) {
        Some(near) => report.hint(format!("did you mean {near}? {grammar}")),
        None => report.hint(format!("valid fields: {}; e.g. {grammar}", keys.join(", "))),
    }
}

/// Parses a network's name, or Docker's long form with further names of the service on that network.
pub fn network(text: &str) -> Result<v1::NetworkUse, Report> {
    let mut network = v1::NetworkUse::default();
    if text.contains('=') {
        by_table("network", NETWORK_USE, text, NETWORK_EXAMPLE, &mut network)?;
    } else {
        text.clone_into(&mut network.name);
    }
    if network.name.is_empty() {
        return Err(Report::usage("a network name is required").hint(NETWORK_EXAMPLE));
    }
    Ok(network)
}

/// Parses `NAME=value`, or `NAME` for the value in this process. `None` if the variable is not set here.
pub fn variable(text: &str, here: &dyn Fn(&str) -> Option<String>) -> Result<Option<String>, Report> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (text, here(text)),
    };
    if name.is_empty() || name.contains(char::is_whitespace) {
        return Err(Report::usage("invalid environment variable: the name before = is missing")
            .hint("use -e NAME=value; store secret values in a secret"));
    }
    Ok(value.map(|value| format!("{name}={value}")))
}

const ENV_FILES_BYTES_MAX: usize = 1024 * 1024;

/// Reads the files of `--env-file`, with the same format as in stacks. Variables without a value take it from `here`.
pub fn env_files(
    paths: &[PathBuf],
    input: &Input,
    here: &dyn Fn(&str) -> Option<String>,
    problems: &mut Problems,
) -> Result<Vec<String>, Report> {
    let mut variables = Vec::new();
    let mut bytes_left = ENV_FILES_BYTES_MAX;
    for path in paths {
        let name = path.display().to_string();
        let bytes = input.read(path, bytes_left).map_err(|error| {
            Report::failure(format!("cannot read {name}: {error}"))
                .hint("--env-file expects a file with NAME=value lines")
        })?;
        bytes_left = bytes_left.checked_sub(bytes.len()).ok_or_else(|| {
            Report::usage(format!("with {name}, the --env-file files exceed 1 MiB in total"))
                .hint("check that it is the right file; store long values in secrets or configs")
        })?;
        for (name, at) in dotenv::parse_env_file(&name.into(), &bytes, problems) {
            match at.value.or_else(|| here(&name)) {
                Some(value) => variables.push(format!("{name}={value}")),
                None => problems.warn_each(&at.place, dotenv::NO_VALUE),
            }
        }
    }
    problems.check_as("cannot use the variables from --env-file")?;
    Ok(variables)
}

/// Keeps the last value of each variable, at the position where its name appeared first.
pub fn last_of_each(variables: Vec<String>) -> Vec<String> {
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    let mut kept: Vec<String> = Vec::with_capacity(variables.len());
    for variable in variables {
        let name = variable_name(&variable).to_owned();
        if let Some(&place) = places.get(&name) {
            kept[place] = variable;
        } else {
            places.insert(name, kept.len());
            kept.push(variable);
        }
    }
    kept
}

pub fn variable_name(variable: &str) -> &str {
    variable.split_once('=').map_or(variable, |(name, _)| name)
}

/// Returns notes for elements that could not be removed because they did not exist.
pub fn apply(given: &[GivenSetting], spec: &mut v1::ServiceSpec) -> Result<Vec<String>, Report> {
    let mut notes = Vec::new();
    let is_container = spec.executor() == Executor::Container;
    for GivenSetting { key, edit, values } in given {
        let Some(setting) = SETTINGS.iter().find(|setting| setting.key == *key) else { continue };
        let option = edit.name(setting.option);
        if !is_container && *edit != Edit::Remove && is_of_containers(setting) {
            return Err(container_only(&format!("--{option}")));
        }
        if spec.global && option == "replicas" {
            return Err(Report::usage("replicas can only be used with replicated mode")
                .hint("omit --replicas; a global service has one task on every node that its constraints allow"));
        }
        if option == "log-opt" {
            spec.run.get_or_insert_default().options.get_or_insert_default().log_options.clear();
        }
        for value in values {
            match (edit, &setting.form) {
                (Edit::Remove, form) => {
                    let names = remove_named(form, value, spec);
                    notes.extend(names.map(|names| absent(&noun(setting), value, names.iter().map(String::as_str))));
                }
                (_, Form::Environment(at)) => {
                    at(spec).extend(variable(value, &|name| std::env::var(name).ok())?);
                    *at(spec) = last_of_each(std::mem::take(at(spec)));
                }
                (_, Form::Part(part)) => add(*part, *edit, value, spec)?,
                (_, form) => {
                    put(form, value, spec).map_err(|error| Report::usage(format!("invalid --{option}: {error}")))?;
                }
            }
        }
    }
    let is_health = |key: &str| key.starts_with("healthcheck.") && key != "healthcheck.disable";
    if given.iter().any(|given| is_health(given.key)) {
        let health = spec.run.get_or_insert_default().health.get_or_insert_default();
        // A setting of a disabled health check enables it again.
        health.test.retain(|word| word != "NONE");
        if health.test.is_empty() && !is_container {
            return Err(Report::usage("a health check requires a command").hint("add --health-cmd"));
        }
    }
    normalize(spec);
    Ok(notes)
}

fn add(part: Part, edit: Edit, text: &str, spec: &mut v1::ServiceSpec) -> Result<(), Report> {
    let is_container = spec.executor() == Executor::Container;
    let run = spec.run.get_or_insert_default();
    match part {
        Part::Secrets | Part::Configs => {
            let option = edit.name(if part == Part::Configs { "--config" } else { "--secret" });
            let with_option = |report: Report| Report {
                hint: report.hint.map(|hint| hint.replace("--secret ", &format!("{option} "))),
                ..report
            };
            let mut grant = grant::parse(text).map_err(with_option)?;
            if part == Part::Configs {
                grant.target = grant::config_target(&grant.target, is_container);
                grant.secret_name.insert_str(0, CONFIG);
            }
            grant::check_target(&spec.grants, &grant).map_err(|report| match option.strip_suffix("-add") {
                Some(kind) => report.hint(format!(
                    "to replace the first, also give {kind}-rm with its name; to keep both, choose another target"
                )),
                None => report,
            })?;
            spec.grants.push(grant);
        }
        Part::Networks => join(run, network(text)?),
        Part::Mounts => {
            let mount = mount(text)?;
            run.mounts.retain(|other| edit == Edit::Put || other.target != mount.target);
            run.mounts.push(mount);
        }
        Part::Ports => {
            for port in ports(text)? {
                let is_same = |other: &v1::Port| (other.target, other.protocol) == (port.target, port.protocol);
                run.ports.retain(|other| edit == Edit::Put || !is_same(other));
                run.ports.push(port);
            }
        }
    }
    Ok(())
}

/// Removes an element of a list. If there is none with this name, returns the names of the others.
fn remove_named(form: &Form<v1::ServiceSpec>, name: &str, spec: &mut v1::ServiceSpec) -> Option<Vec<String>> {
    fn take<T>(list: &mut Vec<T>, wanted: &str, name: impl Fn(&T) -> String) -> Option<Vec<String>> {
        let before = list.len();
        list.retain(|element| name(element) != wanted);
        (list.len() == before).then(|| list.iter().map(name).collect())
    }
    let run = spec.run.get_or_insert_default();
    match form {
        Form::Environment(_) => take(&mut run.env, name, |variable| variable_name(variable).to_owned()),
        Form::Part(Part::Secrets | Part::Configs) => {
            // The whole name is compared, because secrets are in the same list.
            let others = take(&mut spec.grants, &format!("{CONFIG}{name}"), |it| it.secret_name.clone());
            others.map(|names| names.iter().filter_map(|name| name.strip_prefix(CONFIG)).map(str::to_owned).collect())
        }
        Form::Part(Part::Networks) => {
            run.options.iter_mut().for_each(|options| options.networks.retain(|network| network.name != name));
            take(&mut run.networks, name, Clone::clone)
        }
        Form::Part(Part::Mounts) => take(&mut run.mounts, name, |mount| mount.target.clone()),
        Form::Part(Part::Ports) => take(&mut run.ports, name, |port| port.target.to_string()),
        _ if remove(form, name, spec) => None,
        _ => Some(texts(form, spec).iter().map(|text| variable_name(text).to_owned()).collect()),
    }
}

/// What a setting is called in messages.
fn noun(setting: &Setting) -> String {
    match setting.option {
        "env" => "environment variable".to_owned(),
        "publish" => "port".to_owned(),
        option => option.trim_end_matches("-add").replace('-', " "),
    }
}

/// The note for an element that does not exist. As in Docker, this is not an error.
fn absent<'a>(what: &str, name: &str, names: impl Iterator<Item = &'a str>) -> String {
    let note = format!("the service has no {what} {name}");
    match did_you_mean::suggest(name, names) {
        Some(near) => format!("{note}; did you mean {near}?"),
        None => note,
    }
}

pub fn container_only(option: &str) -> Report {
    Report::usage(format!("{option} applies only to containers, and this service does not run containers"))
        .hint("specify an image to run the tasks as containers")
}

pub fn reload(given: &ReloadHook, run: &mut v1::RunSpec) -> Result<(), Report> {
    let how = if let Some(path) = &given.reload_pidfile {
        let signal = signal(given.reload_signal.as_deref().unwrap_or("SIGHUP"));
        reload::How::Pidfile(v1::PidfileSignal { path: path.clone(), signal })
    } else if let Some(unit) = &given.reload_unit {
        reload::How::Unit(unit.clone())
    } else if let Some(unit) = &given.restart_unit {
        reload::How::restart_unit(unit).ok_or_else(|| {
            Report::usage("invalid --restart-unit: not a valid unit name").hint("use a name such as app.service")
        })?
    } else if let Some(text) = &given.reload_cmd {
        let words = words("--reload-cmd", text)?;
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

#[cfg(test)]
#[path = "parse_options_tests.rs"]
mod tests;
