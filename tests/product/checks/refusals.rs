//! A command ends with one of the manual's exit codes, and one that is refused changes nothing.

use std::collections::BTreeSet;

use super::{Check, Turn, Verdict};
use crate::intent::{Intent, is_stored};

pub(super) struct Refusals;

impl Check for Refusals {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        if !turn.step.is_command() {
            return Ok(());
        }
        if !matches!(turn.output.code, 0..=8 | 124) {
            return Err("the manual does not have this exit code".to_owned());
        }
        if !turn.output.is_refusal() || !turn.before.intent.is_current {
            return Ok(());
        }
        // A rotation that runs may roll back or destroy versions by itself.
        let rotating = turn.before.intent.rotating();
        let (before, now) = (settings(&turn.before.intent, &rotating), settings(&turn.now.intent, &rotating));
        match before.symmetric_difference(&now).next() {
            Some(changed) => Err(format!("the command was refused, but has changed {changed}")),
            None => Ok(()),
        }
    }
}

/// Describes everything that commands can change, one line for each object. `left_out` has the ids of secrets to skip.
fn settings(intent: &Intent, left_out: &BTreeSet<&str>) -> BTreeSet<String> {
    let view = &intent.view;
    let mut lines = BTreeSet::from([format!("{:?}", view.teams.as_ref().map(|list| &list.teams))]);
    for secret in view.secrets.values().filter(|secret| !left_out.contains(secret.id.as_str())) {
        let current = secret.current_version().filter(|version| is_stored(version)).map(|version| version.number);
        let newest = secret.versions.last().map(|version| version.number);
        let policy = (secret.lease_ms, secret.keep_versions, secret.retire_hook.is_some());
        lines.insert(format!("{} {current:?} {newest:?} {policy:?}", secret.name));
    }
    lines.extend(intent.specs().filter(|(_, spec)| !spec.one_off).map(|(_, spec)| format!("{spec:?}")));
    lines.extend(view.operators.values().map(|operator| format!("{} {}", operator.name, operator.team)));
    let machines = view.nodes.values().filter(|node| !node.runner);
    lines.extend(machines.map(|node| format!("{} {:?}", node.hostname, node.availability())));
    lines
}
