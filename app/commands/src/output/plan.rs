//! Defines the plan of a change, which the command line prints and the console draws.

use std::collections::BTreeSet;

use serde_json::Value;
use wardroom_api::ValueCheck;
use wardroom_api::v1::{self, CheckLevel, Kind, PlanAction, PlanCheck, PlanStep};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_view::exposure::remains::Remainder;
use wardroom_view::plan_text::{GrantEdit, PlannedRevocation, PlannedRotation};

use super::{Output, Table};
use crate::files_read::FilesRead;

/// What a command is about to change, for the user to review.
#[derive(Debug)]
pub struct Plan {
    /// The heading, for example `Remove the stack shop`.
    pub title: String,
    /// The action that the prompt asks the user to confirm, for example `remove it`. If it ends with ` it`, then
    /// [`Self::joined`] puts a count in place of that word to form a title, such as `Remove 12 secrets`.
    pub verb: &'static str,
    /// The name that the user must type to confirm a destructive change.
    pub name: String,
    /// The kind of object that the plan changes, such as a secret or a service.
    pub kind: Kind,
    /// The objects that are created, changed, restarted, destroyed and kept, with warnings and refusals.
    pub effects: v1::Plan,
    /// Whether the managers have checked the change. Otherwise they may still refuse it.
    pub is_checked: bool,
    /// Whether the plan was made without the secret's new value, which the user will only type later.
    pub lacks_value: bool,
    /// If it is already known that the command will fail after making all or part of the change, the error that it will
    /// report.
    pub failure: Option<Report>,
    /// The input files that the command read to make this plan, each with a digest of its content.
    pub files: FilesRead,
    /// A warning that the command itself adds to the plan, such as `a destroyed version cannot be restored`.
    pub caution: Option<String>,
    /// Whether the outages in the leader's plan are printed even if the plan is not shown.
    pub may_stop_services: bool,
    /// Further warnings for that case.
    pub warnings: BTreeSet<String>,
    /// The secrets that get a new value.
    pub rotated: Option<PlannedRotation>,
    pub revoked: Vec<PlannedRevocation>,
    /// The places where a revoked value will still exist afterwards, such as backups.
    pub remains: Vec<Remainder>,
    pub grants: Vec<GrantEdit>,
    /// A table that the command line prints instead of the plan's list of steps.
    pub listing: Option<Listing>,
}

/// A plan shown as a table with command-specific columns, together with the JSON form of that table.
#[derive(Debug)]
pub struct Listing {
    pub table: Table,
    pub document: Value,
}

impl From<Table> for Listing {
    fn from(table: Table) -> Self {
        Self { document: table.objects(), table }
    }
}

/// A fingerprint of the state that a plan was computed from.
///
/// After the user confirms a plan, we compute the plan again and compare the fingerprints. If they differ, the user has
/// confirmed something else than what would happen now, so the change is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Basis {
    /// A digest of the affected objects, computed by the leader. If it is empty, we compare the plans' `steps` instead.
    pub leader: String,
    steps: Vec<(PlanAction, String)>,
    files: FilesRead,
}

impl Basis {
    /// Drops the leader's digest, so that only the plan's steps are compared.
    ///
    /// Use this for a change to many objects. One of their tasks is nearly always being replaced, which changes the
    /// digest, so the confirmed plan would keep being rejected as outdated.
    #[must_use]
    pub fn without_leader(self) -> Self {
        Self { leader: String::new(), ..self }
    }

    /// Checks that `plan`, which was just computed again, still matches the plan that the user confirmed. Fails if the
    /// cluster or an input file has changed in between.
    pub fn check(&self, plan: &Plan) -> Result<(), Report> {
        let current = plan.basis();
        if let Some(path) = self.files.find_changed(&current.files) {
            return Err(outdated_error(&sanitize(&path.to_string_lossy())));
        }
        // Compare the leader's digests of the affected objects. If the confirmed plan has none, compare the steps.
        let has_leader_digest = !self.leader.is_empty();
        let is_same = if has_leader_digest { self.leader == current.leader } else { self.steps == current.steps };
        if is_same { Ok(()) } else { Err(outdated_error("the cluster")) }
    }

    /// Like [`Self::check`], for the plans of several objects.
    pub fn check_all(confirmed: &[Self], plans: &[Plan]) -> Result<(), Report> {
        for (basis, plan) in confirmed.iter().zip(plans) {
            basis.check(plan)?;
        }
        if confirmed.len() == plans.len() { Ok(()) } else { Err(outdated_error("the cluster or a file")) }
    }
}

fn outdated_error(subject: &str) -> Report {
    Report::new(Exit::Conflict, format!("{subject} has changed"))
}

impl Plan {
    pub fn new(title: impl Into<String>, verb: &'static str, name: &str) -> Self {
        Self {
            title: title.into(),
            verb,
            name: name.to_owned(),
            kind: Kind::Unspecified,
            effects: v1::Plan { runnable: true, ..v1::Plan::default() },
            is_checked: false,
            lacks_value: false,
            failure: None,
            files: FilesRead::default(),
            caution: None,
            may_stop_services: false,
            warnings: BTreeSet::new(),
            rotated: None,
            revoked: Vec::new(),
            remains: Vec::new(),
            grants: Vec::new(),
            listing: None,
        }
    }

    /// Creates a plan that the user confirms by typing the name of the cluster. The name is left empty here, and is
    /// looked up when the plan is reviewed.
    pub fn for_cluster(title: impl Into<String>, verb: &'static str) -> Self {
        Self::new(title, verb, "").with_kind(Kind::Cluster)
    }

    /// Sets the kind of the object that the plan changes.
    #[must_use]
    pub fn with_kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    #[must_use]
    pub fn caution(self, text: impl Into<String>) -> Self {
        Self { caution: Some(text.into()), ..self }
    }

    pub fn step(&mut self, action: PlanAction, subject: impl Into<String>, detail: impl Into<String>) {
        self.effects.steps.push(PlanStep { action: action.into(), subject: subject.into(), detail: detail.into() });
    }

    /// Like [`Self::step`], for a plan that is built in one expression.
    #[must_use]
    pub fn with_step(mut self, action: PlanAction, subject: impl Into<String>, detail: impl Into<String>) -> Self {
        self.step(action, subject, detail);
        self
    }

    pub fn warn(&mut self, text: impl Into<String>) {
        self.effects.checks.push(PlanCheck { level: CheckLevel::Warn.into(), text: text.into() });
    }

    /// Adds a reason why the change cannot be made now.
    pub fn refuse(&mut self, text: impl Into<String>) {
        self.effects.checks.push(PlanCheck { level: CheckLevel::Blocked.into(), text: text.into() });
        self.effects.runnable = false;
    }

    /// Records that the managers have accepted the whole change in a dry run. Their answer is authoritative, so any
    /// reason that the client found for refusing the change is downgraded to a warning.
    pub fn mark_accepted_in_dry_run(&mut self) {
        for check in self.effects.checks.iter_mut().filter(|check| check.level() == CheckLevel::Blocked) {
            check.set_level(CheckLevel::Warn);
        }
        self.effects.runnable = true;
        self.is_checked = true;
    }

    /// Returns a fingerprint of this plan, with which a later run can check that the plan is still the same. It has the
    /// leader's digest of the affected objects, the plan's steps, and the digests of the files that the command read.
    pub fn basis(&self) -> Basis {
        Basis {
            leader: self.effects.basis.clone(),
            steps: self.effects.steps.iter().map(|step| (step.action(), step.subject.clone())).collect(),
            files: self.files.clone(),
        }
    }
}

/// Fails if the plan says that the change can't be made. The error lists the reasons that the plan gives.
pub fn check_runnable(plan: &v1::Plan) -> Result<(), Report> {
    if plan.runnable {
        return Ok(());
    }
    let refusals = plan.checks.iter().filter(|check| check.level() == CheckLevel::Blocked);
    let reasons: Vec<&str> = refusals.map(|check| check.text.as_str()).collect();
    let reason = if reasons.is_empty() { "the plan cannot run now".to_owned() } else { reasons.join("; ") };
    Err(Report::new(Exit::Conflict, sanitize(&reason)).hint("fix the cause, then check the plan again"))
}

/// Prints what is suspicious about the new value in the plan of a rotation, for commands that rotate several secrets.
pub fn warn_about_value(subject: &str, plan: &v1::Plan, output: &Output) {
    for check in
        plan.checks.iter().filter(|check| matches!(ValueCheck::parse(&check.text), Some(ValueCheck::Problem(_))))
    {
        output.warn(&sanitize(&format!("{subject}: {}", check.text)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_plan_fails_with_its_reason() {
        let mut plan = Plan::new("Rotate db", "rotate it", "db");
        plan.warn("a node is down");
        assert!(check_runnable(&plan.effects).is_ok());
        plan.refuse("a rotation is running");
        let report = check_runnable(&plan.effects).unwrap_err();
        assert_eq!((report.message.as_str(), report.exit), ("a rotation is running", Exit::Conflict));
    }

    #[test]
    fn another_object_changes_the_basis_but_another_detail_does_not() {
        let removal = |detail| Plan::new("", "", "").with_step(PlanAction::Cut, "service web", detail);
        let confirmed = removal("1 task").basis();
        assert!(confirmed.check(&removal("2 tasks")).is_ok());
        let with_secret = removal("1 task").with_step(PlanAction::Destroy, "secret db", "");
        assert_eq!(confirmed.check(&with_secret).unwrap_err().message, "the cluster has changed");
        assert!(Basis::check_all(&[confirmed], &[removal("1 task"), removal("1 task")]).is_err());
    }
}
