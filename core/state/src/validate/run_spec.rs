//! Checks that a run spec is well-formed, and that its executor supports it.

use super::{container, health, invalid, quoted, require};
use crate::model::service::{Executor, Reload, RunSpec};
use crate::refusal::Refusal;

/// The signals that can stop a task.
pub const STOP_SIGNALS: [&str; 13] = [
    "SIGHUP", "SIGINT", "SIGQUIT", "SIGABRT", "SIGKILL", "SIGUSR1", "SIGUSR2", "SIGPIPE", "SIGALRM", "SIGTERM",
    "SIGCONT", "SIGWINCH", "SIGPWR",
];
const PATH_MAX: usize = 4_096;
const USER_MAX: usize = 255;
/// The most environment entries.
const ENTRIES_MAX: usize = 1_000;
const GROUPS_MAX: usize = 64;
const UNIT_MAX: usize = 255;
const STOP_GRACE_MAX_MS: u64 = 86_400_000;

pub(super) fn check(run: &RunSpec) -> Result<(), Refusal> {
    executor(run)?;
    let has_nul = |words: &[String]| words.iter().any(|word| word.contains('\0'));
    if has_nul(&run.command) {
        return Err(Refusal::CommandNul);
    }
    require(!has_nul(&run.entrypoint), "entrypoint", || "its arguments cannot contain a NUL byte")?;
    environment(&run.env)?;
    user(&run.user)?;
    groups(&run.groups)?;
    if !run.dir.is_empty() {
        absolute("working directory", &run.dir)?;
    }
    if !run.stop_signal.is_empty() {
        stop_signal(&run.stop_signal)?;
    }
    let is_short = run.stop_grace_ms.is_none_or(|ms| ms <= STOP_GRACE_MAX_MS);
    require(is_short, "stop grace period", || "it must be at most 24 hours")?;
    run.health.as_ref().map_or(Ok(()), |test| health::check(test, &run.executor))?;
    run.reload.as_ref().map_or(Ok(()), reload)?;
    container::check(run)
}

/// Refuses settings that the executor does not support, instead of ignoring them.
fn executor(run: &RunSpec) -> Result<(), Refusal> {
    let name = match &run.executor {
        executor if executor.is_container() && run.image.is_empty() => {
            return Err(invalid("image", "a container needs an image; specify one, such as redis:7"));
        }
        Executor::Process if run.command.is_empty() => {
            return Err(Refusal::CommandMissing { executor: "process".into() });
        }
        Executor::Files | Executor::Swarm { .. } if !run.command.is_empty() => return Err(Refusal::CommandUnwanted),
        Executor::Container | Executor::ContainerWith(_) => "container",
        Executor::Process => "process",
        Executor::Files => "files",
        Executor::Swarm { .. } => "swarm",
    };
    // The files executor has an environment too, because templates read it, and `wardroom run` stores in it whose files
    // they are.
    let unwanted = [
        ("image", !run.image.is_empty()),
        ("entrypoint", !run.entrypoint.is_empty()),
        ("networks", !run.networks.is_empty()),
        ("mounts", !run.mounts.is_empty()),
        ("published ports", !run.ports.is_empty()),
        ("read-only root file system", run.read_only),
        ("init process", run.init),
        ("hostname", !run.hostname.is_empty()),
        ("container labels", !run.container_labels.is_empty()),
        ("health check", (run.executor == Executor::Files || run.executor.is_swarm()) && run.health.is_some()),
    ];
    for (part, is_given) in unwanted {
        require(!is_given || run.executor.is_container(), part, || {
            format!("the {name} executor does not support this setting; omit it, or run a container")
        })?;
    }
    require(
        run.reload.is_none() || run.executor == Executor::Files,
        "reload hook",
        || "only the files executor supports a reload hook; set an on-change action on the grant instead",
    )
}

/// Checks entries of the form `NAME=value`. A refusal names the variable but never its value.
fn environment(entries: &[String]) -> Result<(), Refusal> {
    const PART: &str = "environment";
    require(entries.len() <= ENTRIES_MAX, PART, || format!("it can have at most {ENTRIES_MAX} entries"))?;
    for (place, entry) in entries.iter().enumerate() {
        let name = entry.split_once('=').map_or("", |(name, _)| name);
        require(!name.is_empty(), PART, || format!("entry {} is not NAME=value", place + 1))?;
        let is_clean =
            !entry.contains('\0') && !name.contains(|letter: char| letter.is_control() || letter.is_whitespace());
        require(is_clean, PART, || {
            format!("{} cannot contain a NUL byte, and its name cannot contain a space", quoted(name))
        })?;
    }
    Ok(())
}

/// Checks a user: `user`, `uid`, `user:group` or `uid:gid`.
fn user(text: &str) -> Result<(), Refusal> {
    let (user, group) = text.split_once(':').map_or((text, None), |(user, group)| (user, Some(group)));
    let is_valid = text.is_empty() || (is_account(user) && group.is_none_or(is_account));
    require(is_valid, "user", || format!("'{}' is not valid; write NAME, UID, NAME:GROUP or UID:GID", quoted(text)))
}

fn groups(groups: &[String]) -> Result<(), Refusal> {
    require(groups.len() <= GROUPS_MAX, "groups", || format!("at most {GROUPS_MAX} are allowed"))?;
    for group in groups {
        require(is_account(group), "group", || format!("'{}' is not valid; write NAME or GID", quoted(group)))?;
    }
    Ok(())
}

/// Whether the text is a name, or a number that can be an id.
fn is_account(text: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-@$+".contains(&byte);
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse::<u32>().is_ok_and(|id| i32::try_from(id).is_ok());
    }
    text.len() <= USER_MAX && !text.starts_with('-') && text.bytes().all(fits)
}

/// Checks that the path is absolute and has no control characters.
pub(super) fn absolute(part: &str, path: &str) -> Result<(), Refusal> {
    let is_valid = path.starts_with('/') && path.len() <= PATH_MAX && !path.contains(char::is_control);
    require(is_valid, part, || format!("'{}' is not an absolute path of at most {PATH_MAX} bytes", quoted(path)))
}

/// Checks a signal's full name, like SIGTERM. Containers also accept SIGRTMIN+3.
pub fn stop_signal(name: &str) -> Result<(), Refusal> {
    let real_time = name.strip_prefix("SIGRTMIN+").and_then(|number| number.parse::<u8>().ok());
    let is_known = STOP_SIGNALS.contains(&name) || real_time.is_some_and(|number| number <= 15);
    require(is_known, "stop signal", || {
        format!("'{}' is unknown; use one of {}", quoted(name), STOP_SIGNALS.join(", "))
    })
}

fn reload(reload: &Reload) -> Result<(), Refusal> {
    const PART: &str = "reload hook";
    match reload {
        Reload::Pidfile { path, signal } => {
            absolute("pidfile of the reload hook", path)?;
            super::signal(signal)
        }
        Reload::Unit(unit) => {
            let fits = |byte: u8| byte.is_ascii_alphanumeric() || b":-_.\\@".contains(&byte);
            let is_name = !unit.is_empty() && !unit.starts_with('-') && unit.bytes().all(fits);
            require(is_name && unit.len() <= UNIT_MAX, PART, || {
                format!("'{}' is not a unit name; use a name such as nginx.service", quoted(unit))
            })
        }
        Reload::Command(words) => {
            let has_program = words.first().is_some_and(|program| !program.is_empty());
            require(has_program, PART, || "its command is empty; specify a program")?;
            let has_nul = words.iter().any(|word| word.contains('\0'));
            require(!has_nul, PART, || "command arguments cannot contain a NUL byte")
        }
    }
}

#[cfg(test)]
#[path = "run_spec_tests.rs"]
mod tests;
