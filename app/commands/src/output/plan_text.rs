//! Puts a plan into words for both front ends, and joins the plans of several objects.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, CheckLevel, PlanCheck};
use wardroom_view::plan_text::{PlanText, Route, grants, revocation};
use wardroom_view::{Capabilities, format, secrets};

use super::Plan;

/// From this number on, objects are counted instead of named.
const FEW: usize = 4;

/// A plan as the console draws it.
#[derive(Debug)]
pub struct Overview {
    pub title: String,
    pub text: PlanText,
    /// Where the secrets of the grants that change are delivered.
    pub routes: Vec<Route>,
}

impl Plan {
    /// The checks, with a warning for each place where a revoked value will remain.
    pub fn all_checks(&self) -> Vec<PlanCheck> {
        let remains = self.remains.iter().map(|it| warning(format!("{}: {}", it.what, it.advice)));
        self.effects.checks.iter().cloned().chain(remains).collect()
    }

    /// The plan with a line for each step.
    pub fn text(&self, view: &ClusterView, now_ms: i64) -> PlanText {
        self.text_of(&v1::Plan { checks: self.all_checks(), ..self.effects.clone() }, view, now_ms)
    }

    /// The plan with one line for each verb of a revocation or of grants, and with these further warnings. It leaves
    /// out [`Self::remains`], which are drawn apart.
    pub fn overview(&self, warnings: &[String], view: &ClusterView, now_ms: i64) -> Overview {
        let mut effects = self.effects.clone();
        effects.checks.extend(warnings.iter().cloned().map(warning));
        // The first line of a revocation says the same, except on a Docker Swarm.
        if self.revoked.is_empty() || !Capabilities::of(view).destroys_revoked_values {
            effects.checks.extend(self.caution.clone().map(warning));
        }
        let mut lines = revocation::condense(&mut effects, &self.revoked, view);
        lines.extend(grants::condense(&mut effects, &self.grants, view));
        let mut text = self.text_of(&effects, view, now_ms);
        text.lines.splice(..0, lines);
        Overview { title: self.full_title(view), text, routes: grants::routes(&self.grants, view) }
    }

    /// Only a plan that is checked can have found no problem.
    fn text_of(&self, effects: &v1::Plan, view: &ClusterView, now_ms: i64) -> PlanText {
        let mut text = PlanText::new(effects, self.rotated.as_ref(), view, now_ms);
        if text.level == CheckLevel::Ok && !self.is_checked {
            let unchecked =
                if self.lacks_value { "the value is checked when the command runs" } else { Self::UNCHECKED };
            unchecked.clone_into(&mut text.verdict);
        }
        text
    }

    /// Only a view with all secrets tells the number of the next version, because another secret may have its name.
    fn full_title(&self, view: &ClusterView) -> String {
        if let Some(rotated) = &self.rotated
            && let ([id], None) = (rotated.secrets.as_slice(), rotated.value_of)
            && let Some(secret) = view.secrets.get(id)
        {
            return format!("{} to v{}", self.title, secrets::next_version(view, secret));
        }
        self.title.clone()
    }

    /// One plan for the same change of several objects with this noun.
    pub fn joined(mut plans: Vec<Self>, noun: &str) -> Option<Self> {
        if plans.len() < 2 {
            return plans.pop();
        }
        let objects = format!("{} {noun}s", plans.len());
        let mut whole = Self::new(joined_title(&plans, noun), plans[0].verb, &objects);
        whole.caution = plans[0].caution.take();
        whole.is_checked = plans.iter().all(|plan| plan.is_checked);
        whole.effects.checks = joined_checks(&plans);
        for plan in plans {
            if let Some(rotated) = plan.rotated {
                let all = whole.rotated.get_or_insert_default();
                all.secrets.extend(rotated.secrets);
                all.erases_old |= rotated.erases_old;
            }
            whole.revoked.extend(plan.revoked);
            whole.grants.extend(plan.grants);
            whole.remains.extend(plan.remains.into_iter().map(|mut remainder| {
                remainder.what = format!("{}: {}", plan.name, remainder.what);
                remainder
            }));
            whole.effects.runnable &= plan.effects.runnable;
            whole.effects.steps.extend(plan.effects.steps);
            whole.effects.arrives.extend(plan.effects.arrives);
            whole.effects.leaves.extend(plan.effects.leaves);
            whole.effects.stays.extend(plan.effects.stays);
        }
        for hosts in [&mut whole.effects.arrives, &mut whole.effects.leaves, &mut whole.effects.stays] {
            hosts.sort();
            hosts.dedup();
        }
        Some(whole)
    }
}

fn warning(text: String) -> PlanCheck {
    PlanCheck { level: CheckLevel::Warn.into(), text }
}

/// `Rotate 125 secrets`, from the verb `rotate it`. Few objects are named: `Rotate a, and 1 more`.
fn joined_title(plans: &[Plan], noun: &str) -> String {
    match plans[0].verb.strip_suffix(" it") {
        Some(verb) if plans.len() >= FEW => {
            let (initial, rest) = verb.split_at(1);
            format!("{}{rest} {}", initial.to_uppercase(), format::count(plans.len(), noun))
        }
        _ => format!("{}, and {} more", plans[0].title, plans.len() - 1),
    }
}

/// A check that concerns some of the objects names them, or says how many they are.
fn joined_checks(plans: &[Plan]) -> Vec<PlanCheck> {
    let mut checks: Vec<(PlanCheck, Vec<&str>)> = Vec::new();
    let mut positions = BTreeMap::new();
    for plan in plans {
        for check in &plan.effects.checks {
            let at = *positions.entry((check.level, &check.text)).or_insert(checks.len());
            if at == checks.len() {
                checks.push((check.clone(), Vec::new()));
            }
            checks[at].1.push(&plan.title);
        }
    }
    for (check, titles) in &mut checks {
        if titles.len() < plans.len() && check.level() != CheckLevel::Ok {
            let which = match titles.len() {
                ..FEW => titles.join(", "),
                many => format!("{} of {}", format::number(many), format::number(plans.len())),
            };
            check.text = format!("{which}: {}", check.text);
        }
    }
    checks.into_iter().map(|(check, _)| check).collect()
}
