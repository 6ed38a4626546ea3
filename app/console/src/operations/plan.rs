//! Makes the plans of the changes that the leader does not plan.

use wardroom_api::ClusterView;
use wardroom_api::v1::{CheckLevel, Plan, PlanAction, PlanCheck, PlanStep};
use wardroom_view::managers::Quorum;

/// Creates the plan of a change that the managers agree on.
pub fn plan(
    view: &ClusterView,
    steps: impl IntoIterator<Item = PlanStep>,
    checks: impl IntoIterator<Item = PlanCheck>,
) -> Plan {
    let quorum = Quorum::of(view);
    let lost = format!("{} of {} managers respond: changes need a quorum", quorum.answering, quorum.members);
    let lost = (!quorum.holds()).then(|| blocked(lost));
    Plan { index: view.index, ..plan_without_quorum(steps, lost.into_iter().chain(checks)) }
}

/// Creates the plan of something that one manager can do.
pub fn plan_without_quorum(
    steps: impl IntoIterator<Item = PlanStep>,
    checks: impl IntoIterator<Item = PlanCheck>,
) -> Plan {
    let checks: Vec<PlanCheck> = checks.into_iter().collect();
    Plan {
        runnable: checks.iter().all(|check| check.level() != CheckLevel::Blocked),
        steps: steps.into_iter().collect(),
        checks,
        ..Plan::default()
    }
}

pub fn step(action: PlanAction, subject: String, detail: String) -> PlanStep {
    PlanStep { action: action.into(), subject, detail }
}

/// A reason why the change cannot be made now.
pub fn blocked(text: String) -> PlanCheck {
    PlanCheck { level: CheckLevel::Blocked.into(), text }
}

pub fn warning(text: String) -> PlanCheck {
    PlanCheck { level: CheckLevel::Warn.into(), text }
}
