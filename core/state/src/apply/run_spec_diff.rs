//! Describes what changed in a run spec for the audit chain, never a variable's value.

use std::collections::BTreeMap;

use super::audit::shorten;
use crate::model::service::{Executor, RunSpec};

/// The changes, as `image redis:7 -> redis:8, new command, env +LEVEL -DEBUG`. Empty if nothing has changed.
pub(super) fn difference(old: &RunSpec, new: &RunSpec) -> Vec<String> {
    let mut details = Vec::new();
    if old.executor.is_container() && new.executor.is_container() {
        details.extend((old.executor != new.executor).then(|| "other container options".to_owned()));
    } else if let (Executor::Swarm { take_over: before }, Executor::Swarm { take_over }) =
        (&old.executor, &new.executor)
    {
        details.extend((before != take_over).then(|| format!("take-over {}", if *take_over { "on" } else { "off" })));
    } else if old.executor != new.executor {
        details.push(format!("{} -> {}", executor_name(&old.executor), executor_name(&new.executor)));
    }
    if old.image != new.image {
        details.push(format!("image {} -> {}", named(&old.image), named(&new.image)));
    }
    if old.env != new.env {
        details.push(environment(&old.env, &new.env));
    }
    let changed = [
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
            (&old.stop_signal, old.stop_grace_ms) != (&new.stop_signal, new.stop_grace_ms) || old.init != new.init,
        ),
        ("replaced by force", old.force != new.force),
    ];
    details.extend(changed.into_iter().filter(|(_, changed)| *changed).map(|(field, _)| field.to_owned()));
    details
}

fn executor_name(executor: &Executor) -> &'static str {
    match executor {
        Executor::Process => "process",
        Executor::Files => "files",
        Executor::Swarm { .. } => "swarm",
        Executor::Container | Executor::ContainerWith(_) => "container",
    }
}

fn named(image: &str) -> &str {
    if image.is_empty() { "none" } else { image }
}

/// The changes of variables, as `env +LEVEL -DEBUG ~PATH`: added, removed and changed.
fn environment(old: &[String], new: &[String]) -> String {
    let old = variables(old);
    let new = variables(new);
    let added = new.keys().filter(|name| !old.contains_key(*name)).map(|name| format!("+{name}"));
    let removed = old.keys().filter(|name| !new.contains_key(*name)).map(|name| format!("-{name}"));
    let changed = new.iter().filter(|(name, value)| old.get(*name).is_some_and(|before| before != *value));
    let changed = changed.map(|(name, _)| format!("~{name}"));
    let all: Vec<String> = added.chain(removed).chain(changed).collect();
    if all.is_empty() {
        return "env in another order".to_owned();
    }
    shorten(&format!("env {}", all.join(" ")), 300)
}

/// The variables by name. If a name is repeated, the last value counts.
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
        let details = difference(&old, &new).join(", ");
        assert_eq!(details, "image redis:7 -> redis:8, env +NEW -OLD ~TOKEN, new command, replaced by force");
        assert!(difference(&old, &old).is_empty());
    }

    #[test]
    fn changes_without_a_name_are_recorded_too() {
        let details = difference(&run("a", &["A=1", "B=2"]), &run("a", &["B=2", "A=1"]));
        assert_eq!(details, ["env in another order"]);
        let process = RunSpec { command: vec!["serve".into()], stop_grace_ms: Some(1), ..RunSpec::default() };
        assert_eq!(
            difference(&run("a", &[]), &process).join(", "),
            "container -> process, image a -> none, new command, stops otherwise"
        );
    }
}
