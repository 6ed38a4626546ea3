//! Merges the plans of a page's commands, such as one per marked secret, into the single plan that the page shows.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Kind, PlanAction};
use wardroom_commands::output::{Basis, NoteLevel, Plan, Stage, Transcript};

use super::Operation;
use super::error::format_cluster_error;

#[derive(Debug)]
pub struct CombinedPlan {
    pub plan: Plan,
    /// How to run the commands once the user has confirmed. This includes the state that the plan was based on, so that
    /// the run can stop if that state has changed.
    pub stage_after_confirmation: Stage,
    /// The indexes of the requests that could not be planned. They are skipped when the operation runs.
    pub skipped_requests: BTreeSet<usize>,
}

impl CombinedPlan {
    /// Merges the results of a dry run into one plan. `transcripts` has the output of each of the operation's requests,
    /// in order. `title` is used if none of them has produced a plan.
    pub fn new(transcripts: Vec<Transcript>, operation: &Operation, title: &str, view: &ClusterView) -> Self {
        let mut plans = Vec::new();
        let mut notes = Vec::new();
        let mut errors = Vec::new();
        // The dry run stops early if the cluster is unavailable. The requests after that point have no transcript.
        let mut skipped_requests: BTreeSet<usize> = (transcripts.len()..operation.requests.len()).collect();
        for (position, transcript) in transcripts.into_iter().enumerate() {
            if transcript.plans.is_empty() && transcript.error.is_some() {
                skipped_requests.insert(position);
            }
            if let Some(error) = transcript.error {
                errors.push((position, format_cluster_error(&error, view)));
            }
            notes.extend(transcript.notes.into_iter().filter(|note| note.level != NoteLevel::Info));
            plans.extend(transcript.plans);
        }

        // A basis is a fingerprint of the state that a plan was computed from. The confirmed run stops if it differs.
        // With several plans, we leave out the leader's part of it, which changes whenever a task of any of the objects
        // is replaced.
        let stage_after_confirmation = match plans.as_slice() {
            [plan] => Stage::Run(Some(plan.basis())),
            _ => Stage::RunAll(plans.iter().map(Plan::basis).map(Basis::without_leader).collect()),
        };

        let has_plans = !plans.is_empty();
        let mut plan = Plan::joined(plans, operation.command.noun).unwrap_or_else(|| Plan::new(title, "run it", ""));
        // The dry run does not get the secret value from the form, so the plan could not check it.
        if operation.reads_input {
            plan.lacks_value = true;
        }
        if plan.lacks_value {
            plan.is_checked = false;
        }
        if !has_plans && errors.is_empty() {
            plan.step(PlanAction::Keep, "the cluster", "stays as it is: there is nothing to change");
        }

        // A request that could not be planned does not block the others. Any other error blocks the whole change.
        for (position, error) in errors {
            if has_plans && skipped_requests.contains(&position) {
                plan.warn(format!("not changed: {error}"));
            } else {
                plan.refuse(error);
            }
        }
        notes.dedup();
        for note in notes {
            plan.warn(note.text);
        }

        Self { plan, stage_after_confirmation, skipped_requests }
    }

    /// Creates a placeholder plan for a command that does not support planning. It only shows the command's help text.
    pub fn without_effects(operation: &Operation, title: &str, verb: &'static str) -> Self {
        let mut plan = Plan::new(title, verb, "");
        plan.step(PlanAction::Unspecified, operation.command.path(), operation.command.help);
        plan.lacks_value = operation.reads_input;
        Self { plan, stage_after_confirmation: Stage::Run(None), skipped_requests: BTreeSet::new() }
    }

    /// The name that the user types to confirm the change. For a version of a secret, such as `db@2`, that is the
    /// secret's name. Other names, such as that of the operator `ben@example.com`, are typed in full.
    pub fn confirmation_name(&self) -> &str {
        match self.plan.name.split_once('@') {
            Some((secret_name, _version)) if self.plan.kind == Kind::Secret => secret_name,
            _ => &self.plan.name,
        }
    }
}
