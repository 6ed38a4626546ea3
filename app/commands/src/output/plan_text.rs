//! Formats a plan for the command line and the console, and combines the plans for several objects into one.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, CheckLevel, PlanCheck};
use wardroom_view::plan_text::{PlanText, Route, grants, revocation};
use wardroom_view::{Capabilities, format, secrets};

use super::Plan;

/// With at least this many objects, a text gives their number instead of their names.
const COUNT_THRESHOLD: usize = 4;
const UNCHECKED_CAVEAT: &str = "not fully checked, so the command may still fail";

/// A plan as the console draws it.
#[derive(Debug)]
pub struct Overview {
    pub title: String,
    pub text: PlanText,
    /// For each secret that a service gains or loses, the route by which the secret is delivered.
    pub routes: Vec<Route>,
}

impl Plan {
    /// Returns the plan's checks (its warnings and refusals), followed by a warning for each place where a revoked
    /// value will still exist.
    pub fn all_checks(&self) -> Vec<PlanCheck> {
        let mut checks = self.effects.checks.clone();
        for remainder in &self.remains {
            checks.push(warning(format!("{}: {}", remainder.what, remainder.advice)));
        }
        checks
    }

    /// Formats the plan with one line for each step.
    pub fn text(&self, view: &ClusterView, now_ms: i64) -> PlanText {
        self.format_effects(v1::Plan { checks: self.all_checks(), ..self.effects.clone() }, view, now_ms)
    }

    /// Formats the plan for the console, with additional `warnings`. Steps that revoke a secret or change which
    /// services get it are summarized. The places where a revoked value remains are left out; the console draws them
    /// separately.
    pub fn overview(&self, warnings: &[String], view: &ClusterView, now_ms: i64) -> Overview {
        let mut effects = self.effects.clone();
        effects.checks.extend(warnings.iter().cloned().map(warning));
        // The summary line of a revocation already says that the value is destroyed, so the caution would only repeat
        // it. That doesn't hold on a Docker Swarm, so there we keep the caution.
        let is_caution_redundant = !self.revoked.is_empty() && Capabilities::of(view).destroys_revoked_values;
        if let Some(caution) = &self.caution
            && !is_caution_redundant
        {
            effects.checks.push(warning(caution.clone()));
        }

        // `condense` removes the steps that it summarizes from `effects`. The summaries go before the other steps.
        let mut summary_lines = revocation::condense(&mut effects, &self.revoked, view);
        summary_lines.extend(grants::condense(&mut effects, &self.grants, view));
        let mut text = self.format_effects(effects, view, now_ms);
        text.lines.splice(..0, summary_lines);
        Overview { title: self.full_title(view), text, routes: grants::routes(&self.grants, view) }
    }

    /// Formats `effects` for display. If the managers haven't checked the plan, the text ends with a caveat instead of
    /// claiming that there is no problem.
    fn format_effects(&self, mut effects: v1::Plan, view: &ClusterView, now_ms: i64) -> PlanText {
        effects.checks.extend(grants::cut_off_warning(&self.grants, view).map(warning));
        let mut text = PlanText::new(&effects, self.rotated.as_ref(), view, now_ms);
        if text.level == CheckLevel::Ok && !self.is_checked {
            let caveat = if self.lacks_value { "the value is checked when the command runs" } else { UNCHECKED_CAVEAT };
            caveat.clone_into(&mut text.verdict);
        }
        text
    }

    /// Returns a note if the plan can run but the managers haven't checked it. `text` is the formatted plan. If its
    /// summary (`verdict`) already has this caveat, no note is needed.
    pub fn unchecked_note(&self, text: &PlanText) -> Option<String> {
        // These are the conditions under which `format_effects` uses `UNCHECKED_CAVEAT` as the verdict.
        let verdict_says_so = text.level == CheckLevel::Ok && !self.lacks_value;
        if self.is_checked || !self.effects.runnable || verdict_says_so {
            return None;
        }
        Some(format!("this plan is {UNCHECKED_CAVEAT}"))
    }

    /// Returns the title. If the plan gives a single secret a new value, appends the new version number, such as
    /// `to v3`. The title of a rollback, which restores an earlier version, gets no number.
    ///
    /// `view` must contain all secrets, because they affect the number: version 3 of `db` is named `db_v3`, and is
    /// skipped if another secret already has that name.
    fn full_title(&self, view: &ClusterView) -> String {
        if let Some(rotated) = &self.rotated
            && let [id] = rotated.secret_ids.as_slice()
            && rotated.restored_version.is_none()
            && let Some(secret) = view.secrets.get(id)
        {
            return format!("{} to v{}", self.title, secrets::next_version(view, secret));
        }
        self.title.clone()
    }

    /// Combines the plans for the same change of several objects into one. `noun` is the kind of the objects. Returns
    /// `None` if there are no plans.
    pub fn joined(mut plans: Vec<Self>, noun: &str) -> Option<Self> {
        if plans.len() < 2 {
            return plans.pop();
        }
        let name_to_confirm = format!("{} {noun}s", plans.len());
        let mut joined = Self::new(joined_title(&plans, noun), plans[0].verb, &name_to_confirm);
        joined.caution = plans[0].caution.take();
        joined.is_checked = plans.iter().all(|plan| plan.is_checked);
        joined.effects.checks = joined_checks(&plans);
        for plan in plans {
            joined.append_effects(plan);
        }
        // These list the hosts that get the new value, that erase the old one, and that keep the old one for now.
        for hosts in [&mut joined.effects.arrives, &mut joined.effects.leaves, &mut joined.effects.stays] {
            hosts.sort();
            hosts.dedup();
        }
        Some(joined)
    }

    /// Merges the effects of `other`, the plan for another object, into this plan. The checks of `other` aren't copied.
    fn append_effects(&mut self, other: Self) {
        if let Some(other_rotated) = other.rotated {
            let rotated = self.rotated.get_or_insert_default();
            rotated.secret_ids.extend(other_rotated.secret_ids);
            rotated.erases_old |= other_rotated.erases_old;
        }
        self.revoked.extend(other.revoked);
        self.grants.extend(other.grants);
        // A remainder says where a revoked value will still exist. In a joined plan, it must also name the secret.
        for mut remainder in other.remains {
            remainder.what = format!("{}: {}", other.name, remainder.what);
            self.remains.push(remainder);
        }
        self.effects.runnable &= other.effects.runnable;
        self.effects.steps.extend(other.effects.steps);
        // The hosts that get the new value, that erase the old one, and that keep the old one for now.
        self.effects.arrives.extend(other.effects.arrives);
        self.effects.leaves.extend(other.effects.leaves);
        self.effects.stays.extend(other.effects.stays);
    }
}

fn warning(text: String) -> PlanCheck {
    PlanCheck { level: CheckLevel::Warn.into(), text }
}

/// Returns one title for the plans of several objects. For a few objects, it is the first plan's title with a count,
/// such as `Rotate a, and 1 more`. For many, the count replaces the `it` of the plan's verb, if the verb ends with
/// one: `rotate it` becomes `Rotate 125 secrets`.
fn joined_title(plans: &[Plan], noun: &str) -> String {
    match plans[0].verb.strip_suffix(" it") {
        Some(verb) if plans.len() >= COUNT_THRESHOLD => {
            let (first_letter, other_letters) = verb.split_at(1);
            format!("{}{other_letters} {}", first_letter.to_uppercase(), format::count(plans.len(), noun))
        }
        _ => format!("{}, and {} more", plans[0].title, plans.len() - 1),
    }
}

/// Returns the checks of all plans, without duplicates. If a problem affects only some of the plans, its text is
/// prefixed with the titles of those plans, or with a count such as `5 of 12` if there are many.
fn joined_checks(plans: &[Plan]) -> Vec<PlanCheck> {
    let mut checks: Vec<PlanCheck> = Vec::new();
    let mut titles_by_check: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for plan in plans {
        for check in &plan.effects.checks {
            let titles = titles_by_check.entry((check.level, check.text.as_str())).or_default();
            let is_first_occurrence = titles.is_empty();
            if is_first_occurrence {
                checks.push(check.clone());
            }
            titles.push(&plan.title);
        }
    }

    for check in &mut checks {
        let titles = &titles_by_check[&(check.level, check.text.as_str())];
        if titles.len() < plans.len() && check.level() != CheckLevel::Ok {
            let affected = if titles.len() < COUNT_THRESHOLD {
                titles.join(", ")
            } else {
                format!("{} of {}", format::number(titles.len()), format::number(plans.len()))
            };
            check.text = format!("{affected}: {}", check.text);
        }
    }
    checks
}
