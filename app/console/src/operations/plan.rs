//! Combines what the commands of a page have planned into the plan that the page shows.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, CheckLevel, PlanAction, PlanCheck};
use wardroom_commands::output::{Basis, NoteLevel, Plan, Stage, Transcript};
use wardroom_view::plan_text::PlanText;
use wardroom_view::{format, secrets};

use super::{Operation, VersionChange, one_line};

/// From this number on, objects are counted instead of named.
const FEW: usize = 4;

#[derive(Debug)]
pub struct ShownPlan {
    pub plan: Plan,
    /// How the command runs once the plan is confirmed.
    pub confirmed: Stage,
    /// The positions of the requests that have no plan, and are left out.
    pub left_out: BTreeSet<usize>,
    pub versions: Option<VersionChange>,
}

impl ShownPlan {
    /// `transcripts` has one for each request. `title` is used if none of them has a plan.
    pub fn new(transcripts: Vec<Transcript>, operation: &Operation, title: &str, view: &ClusterView) -> Self {
        let mut plans = Vec::new();
        let mut notes = Vec::new();
        let mut errors = Vec::new();
        let mut left_out: BTreeSet<usize> = (transcripts.len()..operation.requests.len()).collect();
        for (position, transcript) in transcripts.into_iter().enumerate() {
            if transcript.plans.is_empty() && transcript.error.is_some() {
                left_out.insert(position);
            }
            errors.extend(transcript.error.map(|error| (position, one_line(&error))));
            notes.extend(transcript.notes.into_iter().filter(|note| note.level != NoteLevel::Info));
            plans.extend(transcript.plans);
        }
        let confirmed = match plans.as_slice() {
            [only] => Stage::Run(Some(only.basis())),
            all => Stage::RunAll(all.iter().map(Plan::basis).map(Basis::without_leader).collect()),
        };
        let has_plans = !plans.is_empty();
        let mut plan = combined(plans, operation.command.noun, view).unwrap_or_else(|| Plan::new(title, "run it", ""));
        if !has_plans && errors.is_empty() {
            plan.step(PlanAction::Keep, "the cluster", "stays as it is: there is nothing to change");
        }
        for (position, error) in errors {
            if has_plans && left_out.contains(&position) {
                plan.warn(format!("not changed: {error}"));
            } else {
                plan.refuse(error);
            }
        }
        notes.dedup();
        for note in notes {
            plan.warn(note.text);
        }
        replace_node_ids(&mut plan.effects, view);
        shorten_versions(&mut plan);
        name_scope_of_revocation(&mut plan, view);
        let versions = VersionChange::of(&plan, view);
        Self { plan, confirmed, left_out, versions }
    }

    /// For a command that makes no plan, because it changes nothing that matters.
    pub fn without_effects(operation: &Operation, title: &str, verb: &'static str) -> Self {
        let mut plan = Plan::new(title, verb, "");
        plan.step(PlanAction::Unspecified, operation.command.path(), operation.command.help);
        Self { plan, confirmed: Stage::Run(None), left_out: BTreeSet::new(), versions: None }
    }

    /// The plan in sentences, with these further warnings.
    pub fn text(&self, operation: &Operation, warnings: &[String], view: &ClusterView, now_ms: i64) -> PlanText {
        let Plan { effects, caution, rotated, is_checked, .. } = &self.plan;
        let mut warnings = warnings.to_vec();
        // A removed node is never accepted again, and the leader's plan says what that means for its files.
        if !effects.stays.is_empty() && operation.command.path() != "node rm" {
            warnings.push(format!(
                "the old value stays on unreachable nodes until they reconnect: {}",
                effects.stays.join(", ")
            ));
        }
        warnings.extend(caution.clone());
        let mut whole = effects.clone();
        whole.checks.extend(warnings.into_iter().map(|text| PlanCheck { level: CheckLevel::Warn.into(), text }));
        let mut text = PlanText::new(&whole, rotated.as_ref(), view, now_ms);
        if text.level == CheckLevel::Ok {
            // Only what has been checked is good.
            let (level, verdict) = match () {
                () if !operation.changes => (CheckLevel::Ok, "this changes nothing in the cluster"),
                () if operation.reads_input => (CheckLevel::Unspecified, "the value is checked when the command runs"),
                () if !is_checked => (CheckLevel::Unspecified, "checked when the command runs"),
                () => return text,
            };
            text.level = level;
            verdict.clone_into(&mut text.verdict);
        }
        text
    }

    /// The name that confirms the change: that of the object, without a version.
    pub fn name(&self) -> &str {
        self.plan.name.split('@').next().unwrap_or_default()
    }
}

/// One plan for the changes of several objects with this noun.
fn combined(mut plans: Vec<Plan>, noun: &str, view: &ClusterView) -> Option<Plan> {
    let count = plans.len();
    let first = plans.first_mut()?;
    add_next_version(first, view);
    if count == 1 {
        return plans.pop();
    }
    let mut whole = Plan::new(title(&first.title, noun, count), first.verb, &format!("{count} {noun}s"));
    whole.caution = first.caution.take();
    whole.is_checked = plans.iter().all(|plan| plan.is_checked);
    for rotated in plans.iter_mut().filter_map(|plan| plan.rotated.take()) {
        let all = whole.rotated.get_or_insert_default();
        all.secrets.extend(rotated.secrets);
        all.erases_old |= rotated.erases_old;
    }
    whole.effects = merged(plans);
    Some(whole)
}

/// Only a view with all secrets tells the number of the next version, because another secret may have its name.
fn add_next_version(plan: &mut Plan, view: &ClusterView) {
    let Some(rotated) = plan.rotated.as_ref().filter(|rotated| rotated.value_of.is_none()) else { return };
    if let Some(secret) = rotated.secrets.first().and_then(|id| view.secrets.get(id)) {
        plan.title = format!("{} to v{}", plan.title, secrets::next_version(view, secret));
    }
}

/// `Rotate 125 secrets`. Few objects are named: `Rotate a to v2, and 1 more`.
fn title(first: &str, noun: &str, count: usize) -> String {
    const VERBS: [&str; 5] = ["Drain", "Remove", "Revoke", "Rotate", "Scale"];
    match VERBS.iter().find(|verb| first.starts_with(**verb)) {
        Some(verb) if count >= FEW => format!("{verb} {} {noun}s", format::number(count)),
        _ => format!("{first}, and {} more", count - 1),
    }
}

/// A check that concerns some of the objects names them, or says how many they are.
fn merged(plans: Vec<Plan>) -> v1::Plan {
    let all = plans.len();
    let mut whole = v1::Plan { runnable: true, ..v1::Plan::default() };
    let mut checks: Vec<(PlanCheck, Vec<String>)> = Vec::new();
    let mut positions = BTreeMap::new();
    for Plan { title, effects, .. } in plans {
        whole.runnable &= effects.runnable;
        whole.steps.extend(effects.steps);
        for check in effects.checks {
            let at = *positions.entry((check.level, check.text.clone())).or_insert(checks.len());
            if at == checks.len() {
                checks.push((check, Vec::new()));
            }
            checks[at].1.push(title.clone());
        }
        whole.arrives.extend(effects.arrives);
        whole.leaves.extend(effects.leaves);
        whole.stays.extend(effects.stays);
    }
    for hosts in [&mut whole.arrives, &mut whole.leaves, &mut whole.stays] {
        hosts.sort();
        hosts.dedup();
    }
    whole.checks = checks.into_iter().map(|(check, titles)| of_some(check, &titles, all)).collect();
    whole
}

fn of_some(mut check: PlanCheck, titles: &[String], all: usize) -> PlanCheck {
    if titles.len() < all && check.level() != CheckLevel::Ok {
        check.text = match titles {
            few if few.len() < FEW => format!("{}: {}", few.join(", "), check.text),
            many => format!("{} of {}: {}", format::number(many.len()), format::number(all), check.text),
        };
    }
    check
}

/// `db_v2 (version 2 of db)` becomes `version 2` in a plan about `db`.
fn shorten_versions(plan: &mut Plan) {
    let end = format!(" of {})", plan.name);
    for step in &mut plan.effects.steps {
        if let Some((_, version)) = step.subject.strip_suffix(&end).and_then(|rest| rest.split_once(" (")) {
            step.subject = version.to_owned();
        }
    }
}

/// Tells the revocation of a whole secret from that of one version, whose title ends with its number.
fn name_scope_of_revocation(plan: &mut Plan, view: &ClusterView) {
    if plan.title.strip_prefix("Revoke ").is_some_and(|name| view.secret_named(name).is_some()) {
        plan.title.push_str(" with all its versions");
    }
}

fn replace_node_ids(plan: &mut v1::Plan, view: &ClusterView) {
    for step in &mut plan.steps {
        step.subject = format::with_hostnames(view, &step.subject);
        step.detail = format::with_hostnames(view, &step.detail);
    }
    for name in plan.arrives.iter_mut().chain(&mut plan.leaves).chain(&mut plan.stays) {
        *name = view.hostname(name).to_owned();
    }
}
