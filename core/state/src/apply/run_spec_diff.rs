//! Describes the changes of a run spec for the audit log. The values of environment variables are never included.

use std::collections::BTreeMap;

use super::audit::{or_none, shorten};
use crate::model::service::{Executor, RunSpec};

/// Lists the changes, such as `image redis:7 -> redis:8` and `new command`. The list is empty if nothing has changed.
pub(super) fn describe_changes(old: &RunSpec, new: &RunSpec) -> Vec<String> {
    let mut changes = Vec::new();
    if old.executor != new.executor {
        changes.push(describe_executor_change(&old.executor, &new.executor));
    }
    if old.image != new.image {
        changes.push(format!("image {} -> {}", or_none(&old.image), or_none(&new.image)));
    }
    if old.env != new.env {
        changes.push(describe_environment_change(&old.env, &new.env));
    }

    let other_settings = [
        ("new command", old.command != new.command || old.entrypoint != new.entrypoint),
        ("another user", old.user != new.user || old.groups != new.groups),
        ("another working directory", old.dir != new.dir),
        ("another hostname", old.hostname != new.hostname),
        ("other networks", old.networks != new.networks),
        ("other mounts", old.mounts != new.mounts || old.read_only != new.read_only),
        ("other published ports", old.ports != new.ports),
        ("other container labels", old.container_labels != new.container_labels),
        ("another health check", old.health != new.health),
        ("another reload hook", old.reload != new.reload),
        (
            "stops otherwise",
            old.stop_signal != new.stop_signal || old.stop_grace_ms != new.stop_grace_ms || old.init != new.init,
        ),
        // `force` is a counter that `service update --force` increases.
        ("replaced by force", old.force != new.force),
    ];
    for (description, is_changed) in other_settings {
        if is_changed {
            changes.push(description.to_owned());
        }
    }
    changes
}

/// Describes the change between two executors that are known to differ.
fn describe_executor_change(old: &Executor, new: &Executor) -> String {
    if old.is_container() && new.is_container() {
        return "other container options".to_owned();
    }
    if old.is_swarm()
        && let Executor::Swarm { take_over } = new
    {
        // The only setting of this executor: whether it also manages secrets that already exist in the Docker Swarm.
        return format!("take-over {}", if *take_over { "on" } else { "off" });
    }
    format!("{} -> {}", old.name(), new.name())
}

/// Describes a change of environment variables by their names only. For example, `env +LEVEL -DEBUG ~PATH` means that
/// `LEVEL` was added, `DEBUG` was removed and `PATH` has a new value.
fn describe_environment_change(old: &[String], new: &[String]) -> String {
    let old = variables(old);
    let new = variables(new);
    let added = new.keys().filter(|name| !old.contains_key(*name)).map(|name| format!("+{name}"));
    let removed = old.keys().filter(|name| !new.contains_key(*name)).map(|name| format!("-{name}"));
    let changed = new
        .iter()
        .filter(|(name, value)| old.get(*name).is_some_and(|old_value| old_value != *value))
        .map(|(name, _)| format!("~{name}"));

    let entries: Vec<String> = added.chain(removed).chain(changed).collect();
    if entries.is_empty() {
        return "env in another order".to_owned();
    }
    shorten(&format!("env {}", entries.join(" ")), 300)
}

/// Parses `NAME=value` entries into a map. If a name is repeated, the last value counts.
fn variables(entries: &[String]) -> BTreeMap<&str, &str> {
    entries.iter().filter_map(|entry| entry.split_once('=')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(image: &str, env: &[&str]) -> RunSpec {
        RunSpec {
            executor: Executor::Container,
            image: image.into(),
            env: env.iter().map(ToString::to_string).collect(),
            ..RunSpec::default()
        }
    }

    #[test]
    fn values_of_variables_are_never_recorded() {
        let old = run("redis:7", &["LEVEL=info", "TOKEN=hunter2", "OLD=1"]);
        let new = RunSpec {
            command: vec!["x".into()],
            force: 1,
            ..run("redis:8", &["LEVEL=info", "TOKEN=hunter3", "NEW=hunter4"])
        };
        let details = describe_changes(&old, &new).join(", ");
        assert_eq!(details, "image redis:7 -> redis:8, env +NEW -OLD ~TOKEN, new command, replaced by force");
        assert!(describe_changes(&old, &old).is_empty());
    }

    #[test]
    fn changes_without_a_name_are_recorded_too() {
        let details = describe_changes(&run("a", &["A=1", "B=2"]), &run("a", &["B=2", "A=1"]));
        assert_eq!(details, ["env in another order"]);
        let process = RunSpec { command: vec!["serve".into()], stop_grace_ms: Some(1), ..RunSpec::default() };
        assert_eq!(
            describe_changes(&run("a", &[]), &process).join(", "),
            "container -> process, image a -> none, new command, stops otherwise"
        );
    }
}
