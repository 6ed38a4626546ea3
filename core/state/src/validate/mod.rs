//! Checks names, sizes and specs without looking at the state. Callers use these checks before they propose a command,
//! and `apply` repeats them.

mod constraint;
mod container;
mod health;
mod members;
mod run_spec;
mod schedule;
mod target;
mod update_settings;

use crate::encoding::Feature;
use crate::model::service::{Mode, SIGNALS, ServiceSpec};
use crate::refusal::Refusal;
pub use container::{PREDEFINED_NETWORKS, TEMPLATE_START, new_network};
pub use members::{
    CERTIFICATE_LIFETIME_MAX_MS, CERTIFICATE_LIFETIME_MIN_MS, HEARTBEAT_MAX_MS, HEARTBEAT_MIN_MS, HOSTNAME_MAX,
    LEASE_MAX_MS, LEASE_MIN_MS, OPERATOR_NAME_MAX, RUNNER_LIFETIME_MAX_MS, SNAPSHOT_EVERY_MIN, address,
    certificate_lifetime, heartbeat, hostname, lease, new_team, operator_name, secret_patterns, snapshot_every,
    team_patterns, unix_user,
};
pub use run_spec::{STOP_SIGNALS, stop_signal};
pub use schedule::{FOLLOW_MAX_MS, FOLLOW_MIN_MS, HOOK_NAME_MAX, hook, schedule};
pub use target::{SECRETS_DIR, grants, target};

/// Values of this many bytes or more are refused (500 KiB, Docker's limit).
pub const SECRET_SIZE_LIMIT: usize = 512_000;
/// Configs of this many bytes or more are refused (1,000 KiB, Docker's limit).
pub const CONFIG_SIZE_LIMIT: usize = 1_024_000;
pub const SECRET_NAME_MAX: usize = 64;
pub const SERVICE_NAME_MAX: usize = 63;
/// The maximum number of replicas, so that a typo cannot start a hundred thousand processes.
pub const REPLICAS_MAX: u32 = 1_000;

/// Prefix of a config's name. A config is stored like a secret but is not secret, and its name need only be unique
/// among configs.
pub const CONFIG_PREFIX: &str = "config/";
/// The name prefix of the secrets that store the login credentials for sources, which are external systems such as
/// Vault. No service can use such a secret.
pub const SOURCE_PREFIX: &str = "source/";

/// The name without a leading `config/` or `source/`.
fn without_prefix(name: &str) -> &str {
    [CONFIG_PREFIX, SOURCE_PREFIX].iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(name)
}

/// Checks a secret's name. Not counting a `config/` or `source/` prefix, it must have at most 64 characters and match
/// `^[a-zA-Z0-9]+(?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?$`.
pub fn secret_name(name: &str) -> Result<(), Refusal> {
    let name = without_prefix(name);
    if name.is_empty() {
        return Err(Refusal::NameMissing);
    }
    let is_well_formed =
        is_alphanumeric_or(name, b"-_.") && starts_with_alphanumeric(name) && ends_with_alphanumeric(name);
    if name.len() > SECRET_NAME_MAX || !is_well_formed {
        return Err(Refusal::NameInvalid);
    }
    Ok(())
}

/// Checks a service's name: `^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9]+)*$`, at most 63 characters.
pub fn service_name(name: &str) -> Result<(), Refusal> {
    if name.is_empty() {
        return Err(Refusal::ServiceNameMissing);
    }
    let is_well_formed =
        is_alphanumeric_or(name, b"-_") && starts_with_alphanumeric(name) && ends_with_alphanumeric(name);
    if !is_well_formed {
        return Err(Refusal::ServiceNameInvalid);
    }
    if name.len() > SERVICE_NAME_MAX {
        return Err(Refusal::ServiceNameTooLong);
    }
    Ok(())
}

/// Checks that the value of a secret has 1 to 511,999 bytes.
pub fn secret_size(bytes: usize) -> Result<(), Refusal> {
    size_below(SECRET_SIZE_LIMIT, bytes)
}

/// Checks the size of a value of the secret or config with this name.
pub fn value_size(name: &str, bytes: usize) -> Result<(), Refusal> {
    let limit = if name.starts_with(CONFIG_PREFIX) { CONFIG_SIZE_LIMIT } else { SECRET_SIZE_LIMIT };
    size_below(limit, bytes)
}

fn size_below(limit: usize, bytes: usize) -> Result<(), Refusal> {
    if bytes == 0 || bytes >= limit { Err(Refusal::SizeInvalid) } else { Ok(()) }
}

/// The name of a version, as in Docker: the secret's own name for the first, `NAME_vN` from the second on.
pub fn version_name(secret: &str, version: u32) -> Result<String, Refusal> {
    if version <= 1 {
        return Ok(secret.to_owned());
    }
    let name = format!("{secret}_v{version}");
    // A `config/` or `source/` prefix does not count toward the limit.
    if without_prefix(&name).len() > SECRET_NAME_MAX {
        return Err(Refusal::VersionNameTooLong { version, name });
    }
    Ok(name)
}

/// Checks that the mode has only permission bits.
pub fn mode(mode: u32) -> Result<(), Refusal> {
    if mode > 0o777 { Err(Refusal::ModeInvalid { mode }) } else { Ok(()) }
}

/// Checks that this signal is one that may be sent to a program when its secret files change.
pub fn signal(name: &str) -> Result<(), Refusal> {
    if SIGNALS.contains(&name) {
        return Ok(());
    }
    Err(Refusal::SignalUnknown { signal: name.escape_default().take(40).collect() })
}

/// Checks everything in a service spec that does not depend on the state's objects. `format` is the state's format.
///
/// For the service's secret grants, this only checks that the executor supports their file paths. Call [`grants`] to
/// check the rest.
pub fn service_spec(spec: &ServiceSpec, format: u8) -> Result<(), Refusal> {
    service_name(&spec.name)?;
    run_spec::check(&spec.run)?;
    if spec.run.health.is_some() && spec.run.reload.is_some() && !Feature::HOST_HEALTH_CHECKS.is_in(format) {
        return Err(invalid("health check", "a files service can have one once all managers are upgraded"));
    }
    // A mount on the secrets directory would hide the service's own secret files. It is allowed if the service has
    // none, so that the service can read a volume that another service fills.
    let may_hide_secrets_dir = Feature::MOUNTS_ON_SECRETS_DIR.is_in(format) && spec.grants.is_empty();
    if !may_hide_secrets_dir {
        container::check_secrets_are_visible(&spec.run.mounts)?;
    }
    update_settings::check_restart_policy(&spec.restart)?;
    update_settings::check_update(&spec.update)?;
    update_settings::check_rollback(&spec.rollback)?;
    for constraint in &spec.constraints {
        constraint.check()?;
    }
    if !spec.run.executor.is_container() {
        target::check_targets_are_relative(&spec.grants)?;
    }
    check_task_count(spec)
}

/// Checks the number of tasks: at most `REPLICAS_MAX` replicas, exactly one for a one-off service or one that syncs a
/// Docker Swarm, and no maximum per node for a global service.
fn check_task_count(spec: &ServiceSpec) -> Result<(), Refusal> {
    if let Mode::Replicated(replicas) = spec.mode
        && replicas > REPLICAS_MAX
    {
        return Err(Refusal::ReplicasTooMany { replicas, most: REPLICAS_MAX });
    }
    let has_one_task = spec.mode == Mode::Replicated(1);
    if spec.one_off && !has_one_task {
        return Err(invalid("one-off service", "it can have only one task; use one replica"));
    }
    if spec.run.executor.is_swarm() && (!has_one_task || spec.one_off) {
        let problem = "a service with the swarm executor always has one task; to stop syncing, remove the service";
        return Err(invalid("number of tasks", problem));
    }
    if spec.mode == Mode::Global && spec.max_per_node != 0 {
        return Err(invalid("maximum per node", "replicas-max-per-node can only be used with replicated mode"));
    }
    Ok(())
}

/// Refuses a part of a spec unless it is valid. `problem` says what is wrong, and what would be valid.
fn require<T: Into<String>>(is_valid: bool, part: &str, problem: impl FnOnce() -> T) -> Result<(), Refusal> {
    if is_valid { Ok(()) } else { Err(invalid(part, problem())) }
}

fn invalid(part: impl Into<String>, problem: impl Into<String>) -> Refusal {
    Refusal::SpecInvalid { part: part.into(), problem: problem.into() }
}

/// Escapes and truncates a user's input, so that it can safely be repeated in a refusal.
fn escape_input(text: &str) -> String {
    text.escape_default().take(80).collect()
}

/// Whether the text contains only ASCII letters, digits and the given punctuation.
fn is_alphanumeric_or(text: &str, punctuation: &[u8]) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || punctuation.contains(&byte))
}

fn starts_with_alphanumeric(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
}

fn ends_with_alphanumeric(text: &str) -> bool {
    text.ends_with(|last: char| last.is_ascii_alphanumeric())
}

fn has_space_or_control(text: &str) -> bool {
    text.contains(|character: char| character.is_control() || character.is_whitespace())
}

fn has_nul(args: &[String]) -> bool {
    args.iter().any(|arg| arg.contains('\0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_names_follow_dockers_rule() {
        for name in ["a", "db_password", "0", "a.b-c_d", &"x".repeat(64)] {
            assert_eq!(secret_name(name), Ok(()), "{name}");
        }
        for name in ["_a", "a_", "-", "a b", "a\n", "é", "a/b", &"x".repeat(65)] {
            assert_eq!(secret_name(name), Err(Refusal::NameInvalid), "{name:?}");
        }
        assert_eq!(secret_name(""), Err(Refusal::NameMissing));
    }

    #[test]
    fn service_names_follow_dockers_rule() {
        assert_eq!(service_name("web-1_x"), Ok(()));
        assert_eq!(service_name(""), Err(Refusal::ServiceNameMissing));
        for name in ["-web", "web-", "a.b", "a b"] {
            assert_eq!(service_name(name), Err(Refusal::ServiceNameInvalid), "{name}");
        }
        assert_eq!(service_name(&"a".repeat(64)), Err(Refusal::ServiceNameTooLong));
    }

    #[test]
    fn sizes_have_dockers_limit() {
        assert_eq!(secret_size(0), Err(Refusal::SizeInvalid));
        assert_eq!(secret_size(1), Ok(()));
        assert_eq!(secret_size(511_999), Ok(()));
        assert_eq!(secret_size(512_000), Err(Refusal::SizeInvalid));
        assert_eq!(value_size("config/site", 1_023_999), Ok(()));
        assert_eq!(value_size("config/site", 1_024_000), Err(Refusal::SizeInvalid));
    }

    #[test]
    fn version_names_have_the_limit_of_secret_names() {
        assert_eq!(version_name("db", 1).as_deref(), Ok("db"));
        assert_eq!(version_name("db", 12).as_deref(), Ok("db_v12"));
        assert!(matches!(version_name(&"x".repeat(62), 2), Err(Refusal::VersionNameTooLong { version: 2, .. })));
    }
}
