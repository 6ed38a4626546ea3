//! A plan and its change agree: on a refusal and its exit code, on success, and on the services that restart.

use super::{Check, Turn, Verdict, restarts};
use crate::lab::Output;
use crate::values::is_login;

pub(super) struct Plans;

impl Check for Plans {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        let (Some(plan), change) = (turn.plan, turn.output) else { return Ok(()) };
        let (before, now) = (turn.before, turn.now);
        let services: Vec<_> = before.intent.specs().filter(|(service, _)| turn.concerns(service)).collect();
        let rotating = before.intent.rotating();
        let is_rotating = turn.secrets().any(|secret| rotating.contains(secret.id.as_str()))
            || services.iter().any(|(_, spec)| before.is_rotating(spec));
        if is_rotating || turn.has_node_changed() {
            return Ok(());
        }
        // An account becomes free for the next login by itself, shortly after its last use.
        let has_become_free = plan.code == 7 && turn.step.names.iter().any(|name| is_login(name));
        // Likewise, a retire hook can run between the plan and a change back to the value that it revokes.
        let has_hook_started = plan.code == 0 && change.code == 7 && is_refused_for_hook(turn);
        let is_overtaken = has_become_free || has_hook_started;
        if (plan.is_refusal() || change.is_refusal()) && plan.code != change.code && !is_overtaken {
            return disagreement("the plan and the change do not refuse alike", plan);
        }
        let is_calm = before.machines.faults.is_empty() && services.iter().all(|(service, _)| before.is_calm(service));
        // A plan cannot know that a program will fail.
        let mut services = now.intent.specs().filter(|(service, _)| turn.concerns(service));
        let fails = services.any(|(_, spec)| now.intent.fails(spec) || turn.gave_bad_value_to(spec));
        if plan.text.contains("no problem found") && is_calm && !fails && !needs_server(turn) && change.code != 0 {
            return disagreement("the change has failed", plan);
        }
        Ok(())
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let Some(plan) = turn.plan else { return Ok(()) };
        let mut ended = restarts::ended_tasks(turn).filter(|running| !restarts::may_have_other_causes(turn, running));
        match ended.find(|running| !plan.has_word(&running.spec.name)) {
            Some(running) => Err(format!("{} has ended, but is not in the plan:\n{}", running.task.name, plan.text)),
            None => Ok(()),
        }
    }
}

fn disagreement(problem: &str, plan: &Output) -> Verdict {
    Err(format!("{problem}; the plan, with exit code {}, was:\n{}", plan.code, plan.text))
}

/// Whether the change was refused because a retire hook is running, or has revoked a key that was still stored before
/// the step.
fn is_refused_for_hook(turn: &Turn<'_>) -> bool {
    let (intent, text) = (&turn.before.intent, &turn.output.text);
    if text.contains("is revoking the value") {
        return true;
    }
    let mut keys = intent.credentials.values().filter(|key| turn.step.is_about(&key.secret));
    keys.any(|key| {
        let is_named = text.contains(&format!("version {} of", key.number)) && text.contains("was retired");
        is_named && intent.stores(&key.marker) && matches!(turn.lab.servers.log_in(&key.marker), Some(Err(_)))
    })
}

/// Whether the change depends on a server that is down, or on the end of a credential that programs may still use.
fn needs_server(turn: &Turn<'_>) -> bool {
    let credentials = turn.before.intent.credentials.values();
    credentials.filter(|credential| turn.step.is_about(&credential.secret)).any(|credential| {
        turn.lab.servers.is_down(&credential.marker) || (credential.is_managed && turn.step.erases.is_some())
    })
}
