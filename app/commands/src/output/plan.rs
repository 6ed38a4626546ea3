//! Defines the plan of a change, which the command line prints and the console draws.

use serde_json::Value;
use wardroom_api::v1::{self, CheckLevel, Kind, PlanAction, PlanCheck, PlanStep};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_view::exposure::remains::Remainder;
use wardroom_view::plan_text::{GrantEdit, Revoked, Rotated};

use super::Table;
use crate::files_read::FilesRead;

#[derive(Debug)]
pub struct Plan {
    /// For example `Remove the stack shop`.
    pub title: String,
    /// What a confirmation does, for example `remove it`.
    pub verb: &'static str,
    /// The name that is typed to confirm.
    pub name: String,
    /// The kind of the object with that name.
    pub kind: Kind,
    /// The objects that are created, changed, restarted, destroyed and kept, with warnings and refusals.
    pub effects: v1::Plan,
    /// Whether the managers have checked the change. Otherwise they may still refuse it.
    pub is_checked: bool,
    /// Whether the value of the change is yet to be typed, so that nobody can check it.
    pub lacks_value: bool,
    /// The error with which the command will end after it has made the change, or a part of it.
    pub failure: Option<Report>,
    /// The files that the plan was made from.
    pub files: FilesRead,
    /// What to know about every change of this kind.
    pub caution: Option<String>,
    /// The secrets that get a new value.
    pub rotated: Option<Rotated>,
    pub revoked: Vec<Revoked>,
    /// Where a revoked value will remain.
    pub remains: Vec<Remainder>,
    pub grants: Vec<GrantEdit>,
    /// What the command line prints in place of the steps.
    pub listing: Option<Listing>,
}

/// A plan as a table with columns of its own.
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

/// What a confirmation was given for. The change is refused if its plan has another basis by then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Basis {
    /// The leader's digest of the affected objects. Empty if the steps are compared instead.
    pub leader: String,
    steps: Vec<(PlanAction, String)>,
    files: FilesRead,
}

impl Basis {
    /// For one of several changes. Among many objects some task is always being replaced, which changes the digest.
    #[must_use]
    pub fn without_leader(self) -> Self {
        Self { leader: String::new(), ..self }
    }

    /// Fails unless `plan` is the plan that was confirmed.
    pub fn check(&self, plan: &Plan) -> Result<(), Report> {
        let now = plan.basis();
        if let Some(path) = self.files.edited_before(&now.files) {
            return Err(outdated(&sanitize(&path.to_string_lossy())));
        }
        let is_same = if self.leader.is_empty() { self.steps == now.steps } else { self.leader == now.leader };
        if is_same { Ok(()) } else { Err(outdated("the cluster")) }
    }

    /// Like [`Self::check`], for the plans of several objects.
    pub fn check_all(confirmed: &[Self], plans: &[Plan]) -> Result<(), Report> {
        confirmed.iter().zip(plans).try_for_each(|(basis, plan)| basis.check(plan))?;
        if confirmed.len() == plans.len() { Ok(()) } else { Err(outdated("the cluster or a file")) }
    }
}

fn outdated(what: &str) -> Report {
    Report::new(Exit::Conflict, format!("{what} has changed"))
}

impl Plan {
    pub const UNCHECKED: &str = "not fully checked, so the command may still fail";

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
            rotated: None,
            revoked: Vec::new(),
            remains: Vec::new(),
            grants: Vec::new(),
            listing: None,
        }
    }

    /// A plan that is confirmed with the name of the cluster.
    pub fn for_cluster(title: impl Into<String>, verb: &'static str) -> Self {
        Self::new(title, verb, "").about(Kind::Cluster)
    }

    #[must_use]
    pub fn about(self, kind: Kind) -> Self {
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

    /// Takes the word of the managers, who have rehearsed all of the change, over a refusal from this side.
    pub fn accept(&mut self) {
        for check in self.effects.checks.iter_mut().filter(|check| check.level() == CheckLevel::Blocked) {
            check.set_level(CheckLevel::Warn);
        }
        self.effects.runnable = true;
        self.is_checked = true;
    }

    pub fn basis(&self) -> Basis {
        Basis {
            leader: self.effects.basis.clone(),
            steps: self.effects.steps.iter().map(|step| (step.action(), step.subject.clone())).collect(),
            files: self.files.clone(),
        }
    }
}

pub fn check_runnable(plan: &v1::Plan) -> Result<(), Report> {
    if plan.runnable {
        return Ok(());
    }
    let blocks = |check: &&v1::PlanCheck| check.level == v1::CheckLevel::Blocked as i32;
    let reasons: Vec<&str> = plan.checks.iter().filter(blocks).map(|check| check.text.as_str()).collect();
    let reason = if reasons.is_empty() { "the plan cannot run now".to_owned() } else { reasons.join("; ") };
    Err(Report::new(Exit::Conflict, sanitize(&reason)).hint("fix the cause, then check the plan again"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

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
