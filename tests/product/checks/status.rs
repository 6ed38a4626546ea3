//! `status` and `why` report what is wrong, and nothing else.

use serde_json::Value;
use wardroom_api::CONFIG;

use super::{Check, Turn, Verdict};
use crate::lab::Output;
use crate::machines::NODES;
use crate::world::{World, is_paused};

/// The checks of `status` that say that something does not work now.
const TROUBLE: &[&str] = &["quorum", "manager-down", "node-down", "service", "update", "erasure"];

pub(super) struct Status;

impl Check for Status {
    fn eventually(&mut self, turn: &Turn<'_>) -> Verdict {
        // A refusal changes nothing, so the last answer still holds.
        if !turn.now.intent.is_current || turn.output.is_refusal() {
            return Ok(());
        }
        let status = turn.lab.run("w status --format json").json();
        let findings = status["findings"].as_array().ok_or("`status` has failed")?;
        let serious =
            findings.iter().filter(|finding| finding["severity"] == "failure" || finding["severity"] == "warning");
        let reported = Output { code: 0, text: serious.clone().map(ToString::to_string).collect() };
        if let Some(name) = broken_objects(turn.now).into_iter().find(|name| !reported.has_word(name)) {
            return Err(format!("`status` does not name {name}: {}", reported.text));
        }
        let mut trouble = serious.filter(|finding| TROUBLE.iter().any(|check| finding["check"] == *check));
        if let Some(finding) = trouble.find(|finding| !has_cause(turn.now, finding)) {
            return Err(format!("all is well, but `status` says: {finding}"));
        }
        check_why(turn)
    }
}

/// Whether a machine has a fault, or the finding names a service that is not in order or one of its secrets.
fn has_cause(world: &World, finding: &Value) -> bool {
    if !world.machines.faults.is_empty() {
        return true;
    }
    let text = finding.to_string();
    let mut unsettled = world.intent.specs().filter(|(service, _)| !world.must_be_exact(service));
    unsettled
        .any(|(_, spec)| text.contains(&spec.name) || spec.grants.iter().any(|grant| text.contains(&grant.secret_name)))
}

/// The names of the machines and services that do not work.
fn broken_objects(world: &World) -> Vec<&str> {
    let members = NODES.into_iter().filter(|node| world.machines.removed != Some(*node));
    let mut names: Vec<&str> = members.filter(|node| !world.machines.works(node)).collect();
    for (service, spec) in world.intent.specs().filter(|(_, spec)| spec.replicas > 0 && !spec.one_off) {
        let running = world.running().filter(|running| running.service.id == service.id).count();
        if is_paused(service) || world.intent.is_impossible(spec) || running < spec.replicas as usize {
            names.push(&spec.name);
        }
    }
    names
}

/// Checks that `why` succeeds for a grant that is delivered, and fails for one whose value is missing.
fn check_why(turn: &Turn<'_>) -> Verdict {
    let world = turn.now;
    for (service, spec) in world.intent.specs().filter(|(_, spec)| spec.replicas > 0 && !spec.one_off) {
        let is_named = turn.step.is_about(&spec.name);
        let mut grants = spec.grants.iter().rev().filter(|grant| !grant.secret_name.starts_with(CONFIG));
        let Some(grant) = grants.find(|grant| is_named || turn.step.is_about(&grant.secret_name)) else { continue };
        let is_right = world.must_be_exact(service) && world.machines.faults.is_empty();
        let is_missing = world.intent.content(spec, grant).is_none() && !is_paused(service);
        if !is_right && !is_missing {
            continue;
        }
        let answer = turn.lab.run(&format!("w why {} {}", spec.name, grant.secret_name));
        if (answer.code == 0) != is_right {
            return Err(format!(
                "`why {} {}` exits with {}:\n{}",
                spec.name, grant.secret_name, answer.code, answer.text
            ));
        }
    }
    Ok(())
}
