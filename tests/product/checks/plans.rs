//! A plan and its change agree: on a refusal and its exit code, on success, and on the services that restart.

use super::{Check, Turn, Verdict, restarts};
use crate::values::is_login;

pub(super) struct Plans;

impl Check for Plans {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        let (Some(plan), change) = (turn.plan, turn.output) else { return Ok(()) };
        let disagree = |how: &str| Err(format!("{how}; the plan, with exit code {}, was:\n{}", plan.code, plan.text));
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
            return disagree("the plan and the change do not refuse alike");
        }
        let is_calm = before.machines.faults.is_empty() && services.iter().all(|(service, _)| before.is_calm(service));
        // No plan can know what a program does.
        let mut services = now.intent.specs().filter(|(service, _)| turn.concerns(service));
        let fails = services.any(|(_, spec)| now.intent.fails(spec) || turn.gave_bad_value_to(spec));
        if plan.text.contains("no problem found") && is_calm && !fails && !needs_server(turn) && change.code != 0 {
            return disagree("the change has failed");
        }
        Ok(())
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let Some(plan) = turn.plan else { return Ok(()) };
        let mut ended = restarts::ended(turn).filter(|running| !restarts::may_have_other_causes(turn, running));
        match ended.find(|it| !plan.has_word(&it.spec.name)) {
            Some(running) => Err(format!("{} has ended, but is not in the plan:\n{}", running.task.name, plan.text)),
            None => Ok(()),
        }
    }
}

/// Whether the change names a hook that runs, or a revoked key that was still stored before the step.
fn is_refused_for_hook(turn: &Turn<'_>) -> bool {
    let (intent, text) = (&turn.before.intent, &turn.output.text);
    if text.contains("is revoking the value") {
        return true;
    }
    let mut named = intent.credentials.values().filter(|it| turn.step.is_about(&it.secret));
    named.any(|key| {
        let is_named = text.contains(&format!("version {} of", key.number)) && text.contains("was revoked");
        is_named && intent.stores(&key.marker) && matches!(turn.lab.servers.log_in(&key.marker), Some(Err(_)))
    })
}

/// Whether the change depends on a server that is down, or on the end of a credential that programs may still use.
fn needs_server(turn: &Turn<'_>) -> bool {
    let mut named = turn.before.intent.credentials.values().filter(|it| turn.step.is_about(&it.secret));
    named.any(|it| turn.lab.servers.is_down(&it.marker) || (it.is_managed && turn.step.erases.is_some()))
}
