//! Checks that a run spec is well-formed, and that its executor supports it.

use super::{container, escape_input, has_nul, has_space_or_control, health, invalid, is_alphanumeric_or, require};
use crate::model::service::{Executor, Reload, RunSpec};
use crate::refusal::Refusal;

/// The signals that can stop a task.
pub const STOP_SIGNALS: [&str; 13] = [
    "SIGHUP", "SIGINT", "SIGQUIT", "SIGABRT", "SIGKILL", "SIGUSR1", "SIGUSR2", "SIGPIPE", "SIGALRM", "SIGTERM",
    "SIGCONT", "SIGWINCH", "SIGPWR",
];
/// The largest `N` in `SIGRTMIN+N`.
const REAL_TIME_OFFSET_MAX: u8 = 15;
const PATH_MAX: usize = 4_096;
const USER_MAX: usize = 255;
const ENV_ENTRIES_MAX: usize = 1_000;
const GROUPS_MAX: usize = 64;
const UNIT_MAX: usize = 255;
const STOP_GRACE_MAX_MS: u64 = 86_400_000;

pub(super) fn check(run: &RunSpec) -> Result<(), Refusal> {
    check_executor_requirements(run)?;
    if !run.executor.is_container() {
        check_no_container_settings(run)?;
    }
    if run.reload.is_some() && run.executor != Executor::Files {
        let problem = "only the files executor supports a reload hook; set an on-change action on the grant instead";
        return Err(invalid("reload hook", problem));
    }

    if has_nul(&run.command) {
        return Err(Refusal::CommandNul);
    }
    require(!has_nul(&run.entrypoint), "entrypoint", || "its arguments cannot contain a NUL byte")?;
    check_environment(&run.env)?;
    check_user(&run.user)?;
    check_groups(&run.groups)?;
    if !run.dir.is_empty() {
        check_absolute_path("working directory", &run.dir)?;
    }

    if !run.stop_signal.is_empty() {
        stop_signal(&run.stop_signal)?;
    }
    if let Some(grace_ms) = run.stop_grace_ms {
        require(grace_ms <= STOP_GRACE_MAX_MS, "stop grace period", || "it must be at most 24 hours")?;
    }
    if let Some(health_check) = &run.health {
        // The check runs on the host, and the rules about who may do that look at the hook.
        if run.executor == Executor::Files && run.reload.is_none() {
            return Err(invalid("health check", "a files service needs a reload hook for it, such as --restart-unit"));
        }
        health::check(health_check, &run.executor)?;
    }
    if let Some(reload) = &run.reload {
        check_reload(reload)?;
    }
    container::check(run)
}

/// Checks that a container has an image, that a process has a command, and that the other executors have no command.
fn check_executor_requirements(run: &RunSpec) -> Result<(), Refusal> {
    match run.executor {
        Executor::Container | Executor::ContainerWith(_) if run.image.is_empty() => {
            Err(invalid("image", "a container needs an image; specify one, such as redis:7"))
        }
        Executor::Process if run.command.is_empty() => Err(Refusal::CommandMissing { executor: "process".into() }),
        Executor::Files | Executor::Swarm { .. } if !run.command.is_empty() => Err(Refusal::CommandUnwanted),
        _ => Ok(()),
    }
}

/// Refuses settings such as an image or mounts in a run spec that does not run a container. Otherwise they would be
/// silently ignored.
fn check_no_container_settings(run: &RunSpec) -> Result<(), Refusal> {
    // Environment variables are deliberately missing from this list. Even a task that runs no program may have them:
    // templates can read them, and `wardroom run` uses them to say who owns the files.
    let unsupported_settings = [
        ("image", !run.image.is_empty()),
        ("entrypoint", !run.entrypoint.is_empty()),
        ("networks", !run.networks.is_empty()),
        ("mounts", !run.mounts.is_empty()),
        ("published ports", !run.ports.is_empty()),
        ("read-only root file system", run.read_only),
        ("init process", run.init),
        ("hostname", !run.hostname.is_empty()),
        ("container labels", !run.container_labels.is_empty()),
        ("health check", run.health.is_some() && run.executor.is_swarm()),
    ];
    for (part, is_set) in unsupported_settings {
        require(!is_set, part, || {
            format!("the {} executor does not support this setting; omit it, or run a container", run.executor.name())
        })?;
    }
    Ok(())
}

/// Checks entries of the form `NAME=value`. A refusal shows the name of the variable, but never its value.
fn check_environment(entries: &[String]) -> Result<(), Refusal> {
    const PART: &str = "environment";
    require(entries.len() <= ENV_ENTRIES_MAX, PART, || format!("it can have at most {ENV_ENTRIES_MAX} entries"))?;
    for (index, entry) in entries.iter().enumerate() {
        // An entry without `=` gets an empty name.
        let (name, _) = entry.split_once('=').unwrap_or_default();
        require(!name.is_empty(), PART, || format!("entry {} is not NAME=value", index + 1))?;
        require(!entry.contains('\0') && !has_space_or_control(name), PART, || {
            format!("{} cannot contain a NUL byte, and its name cannot contain a space", escape_input(name))
        })?;
    }
    Ok(())
}

/// Checks that the user is empty, or has the form `user`, `uid`, `user:group` or `uid:gid`.
fn check_user(text: &str) -> Result<(), Refusal> {
    let is_valid = match text.split_once(':') {
        Some((user, group)) => is_name_or_id(user) && is_name_or_id(group),
        None => text.is_empty() || is_name_or_id(text),
    };
    require(is_valid, "user", || {
        format!("'{}' is not valid; write NAME, UID, NAME:GROUP or UID:GID", escape_input(text))
    })
}

fn check_groups(groups: &[String]) -> Result<(), Refusal> {
    require(groups.len() <= GROUPS_MAX, "groups", || format!("at most {GROUPS_MAX} are allowed"))?;
    for group in groups {
        require(is_name_or_id(group), "group", || {
            format!("'{}' is not valid; write NAME or GID", escape_input(group))
        })?;
    }
    Ok(())
}

/// Whether the text is a valid name for a Unix user or group, or a numeric id below 2^31.
fn is_name_or_id(text: &str) -> bool {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse::<u32>().is_ok_and(|id| i32::try_from(id).is_ok());
    }
    text.len() <= USER_MAX && !text.starts_with('-') && is_alphanumeric_or(text, b"_.-@$+")
}

/// Checks that the path is absolute and has no control characters. `part` names the setting in the refusal.
pub(super) fn check_absolute_path(part: &str, path: &str) -> Result<(), Refusal> {
    let is_valid = path.starts_with('/') && path.len() <= PATH_MAX && !path.contains(char::is_control);
    require(is_valid, part, || format!("'{}' is not an absolute path of at most {PATH_MAX} bytes", escape_input(path)))
}

/// Checks the full name of a stop signal, such as `SIGTERM`, or of a real-time signal, such as `SIGRTMIN+3`.
pub fn stop_signal(name: &str) -> Result<(), Refusal> {
    let is_valid = match name.strip_prefix("SIGRTMIN+") {
        Some(offset) => offset.parse::<u8>().is_ok_and(|offset| offset <= REAL_TIME_OFFSET_MAX),
        None => STOP_SIGNALS.contains(&name),
    };
    require(is_valid, "stop signal", || {
        format!("'{}' is unknown; use one of {}", escape_input(name), STOP_SIGNALS.join(", "))
    })
}

fn check_reload(reload: &Reload) -> Result<(), Refusal> {
    const PART: &str = "reload hook";
    match reload {
        Reload::Pidfile { path, signal } => {
            check_absolute_path("pidfile of the reload hook", path)?;
            super::signal(signal)
        }
        Reload::Unit(unit) => {
            let is_name = !unit.is_empty() && !unit.starts_with('-') && is_alphanumeric_or(unit, b":-_.\\@");
            require(is_name && unit.len() <= UNIT_MAX, PART, || {
                format!("'{}' is not a unit name; use a name such as nginx.service", escape_input(unit))
            })
        }
        Reload::Command(args) => {
            let has_program = args.first().is_some_and(|program| !program.is_empty());
            require(has_program, PART, || "its command is empty; specify a program")?;
            require(!has_nul(args), PART, || "command arguments cannot contain a NUL byte")
        }
    }
}

#[cfg(test)]
#[path = "run_spec_tests.rs"]
mod tests;
