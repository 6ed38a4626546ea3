//! A plan and its change agree: on a refusal and its exit code, on success, and on the services that restart.

use super::{Check, Turn, Verdict, restarts};

pub(super) struct Plans;

impl Check for Plans {
    fn at_once(&mut self, turn: &Turn<'_>) -> Verdict {
        let (Some(plan), change) = (turn.plan, turn.output) else { return Ok(()) };
        let disagree = |how: &str| Err(format!("{how}; the plan, with exit code {}, was:\n{}", plan.code, plan.text));
        let is_quiet = turn.before.intent.rotating().is_empty() && !turn.has_node_changed();
        if is_quiet && (plan.is_refusal() || change.is_refusal()) && plan.code != change.code {
            return disagree("the plan and the change do not refuse alike");
        }
        let was_promised = plan.text.contains("no problem found") && turn.before.is_calm() && is_quiet;
        if was_promised && change.code != 0 {
            return disagree("the change has failed");
        }
        Ok(())
    }

    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let Some(plan) = turn.plan.filter(|_| !restarts::may_have_other_causes(turn)) else { return Ok(()) };
        match restarts::ended(turn).find(|it| !plan.has_word(&it.spec.name)) {
            Some(running) => Err(format!("{} has ended, but is not in the plan:\n{}", running.task.name, plan.text)),
            None => Ok(()),
        }
    }
}
