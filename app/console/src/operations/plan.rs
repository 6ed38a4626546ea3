//! Combines what the commands of a page have planned into the plan that the page shows.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::PlanAction;
use wardroom_commands::output::{Basis, NoteLevel, Plan, Stage, Transcript};

use super::error::in_cluster;
use super::{Operation, VersionChange};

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
            errors.extend(transcript.error.map(|error| (position, in_cluster(&error, view))));
            notes.extend(transcript.notes.into_iter().filter(|note| note.level != NoteLevel::Info));
            plans.extend(transcript.plans);
        }
        let confirmed = match plans.as_slice() {
            [only] => Stage::Run(Some(only.basis())),
            all => Stage::RunAll(all.iter().map(Plan::basis).map(Basis::without_leader).collect()),
        };
        let has_plans = !plans.is_empty();
        let mut plan = Plan::joined(plans, operation.command.noun).unwrap_or_else(|| Plan::new(title, "run it", ""));
        // What the user types is sent only with the change.
        plan.lacks_value |= operation.reads_input;
        plan.is_checked &= !plan.lacks_value;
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
        let versions = VersionChange::of(&plan, view);
        Self { plan, confirmed, left_out, versions }
    }

    /// For a command that makes no plan, because it changes nothing that matters.
    pub fn without_effects(operation: &Operation, title: &str, verb: &'static str) -> Self {
        let mut plan = Plan::new(title, verb, "");
        plan.step(PlanAction::Unspecified, operation.command.path(), operation.command.help);
        plan.lacks_value = operation.reads_input;
        Self { plan, confirmed: Stage::Run(None), left_out: BTreeSet::new(), versions: None }
    }

    /// The name that confirms the change: that of the object, without a version.
    pub fn name(&self) -> &str {
        self.plan.name.split('@').next().unwrap_or_default()
    }
}
