//! Turns the plan of a change into a verdict and a few lines, which the console and `--plan` both show. Similar lines
//! are merged, so that the plan stays short even if the change affects many objects.

pub mod grants;
mod line;
mod outline;
pub mod revocation;
mod rotation;
mod subject;
pub mod summary;

use std::collections::BTreeSet;

use wardroom_api::v1::{CheckLevel, Plan};
use wardroom_api::{ClusterView, ValueCheck};

pub use self::grants::{GrantEdit, Route, RouteChange};
use self::line::merge_similar_lines;
pub use self::line::{PlanLine, Verb};
pub use self::outline::{Outline, PlannedStep, StableFile};
pub use self::revocation::PlannedRevocation;
use self::rotation::Description;
pub use self::rotation::PlannedRotation;
use crate::{Capabilities, copies, format, members};

/// A plan as it is shown to the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanText {
    pub level: CheckLevel,
    /// The most important fact about the plan, such as `v1 is kept until api is running`. It is never truncated.
    pub verdict: String,
    pub lines: Vec<PlanLine>,
    /// Set if the plan rotates one secret.
    pub outline: Option<Outline>,
}

impl PlanText {
    /// Describes a plan. If the change rotates secrets, `rotated` says which, and the lines then describe the effect on
    /// each service instead of the plan's steps.
    pub fn new(plan: &Plan, rotated: Option<&PlannedRotation>, view: &ClusterView, now_ms: i64) -> Self {
        let Description { mut erasure_delay, mut lines, outline } =
            rotated.map_or_default(|rotated| rotation::describe(plan, rotated, view, now_ms));
        // A rotation on a Docker Swarm replaces all tasks, which the steps of its plan already describe.
        if rotated.is_none() || !Capabilities::of(view).changes_files_in_place {
            (erasure_delay, lines) = (None, merge_similar_lines(step_lines(plan, view)));
        }
        // A warning or refusal is about the whole change, so its line has an empty subject.
        let problems = plan.checks.iter().filter(|check| check.level() != CheckLevel::Ok);
        lines.extend(problems.map(|check| PlanLine {
            level: check.level(),
            ..PlanLine::sentence("", format::with_hostnames(view, &check.text))
        }));

        let (level, verdict) = choose_verdict(erasure_delay, &lines);
        Self { level, verdict, lines, outline }
    }

    /// The lines about the whole change, such as warnings, except those that would repeat the verdict. Several checks
    /// can have the verdict's text, for example if the same refusal applies to several objects.
    pub fn checks_besides_verdict(&self) -> impl Iterator<Item = &PlanLine> {
        self.lines.iter().filter(|line| line.subject.is_empty() && line.text != self.verdict)
    }
}

/// Warns of the tasks of these services that a change cannot reach, except those on the `known` hosts.
fn cut_off_warning<'a>(
    view: &ClusterView,
    service_ids: impl Iterator<Item = &'a str>,
    known: &[String],
) -> Option<String> {
    let mut locations = BTreeSet::new();
    for id in service_ids {
        for task in members::cut_off_tasks(view, id) {
            let host = view.hostname(&task.node_id);
            if known.iter().all(|name| name != host) {
                locations.insert(format!("{} on {host}", format::with_hostnames(view, &task.name)));
            }
        }
    }
    let list = copies::abbreviated_list(&Vec::from_iter(locations));
    (!list.is_empty()).then(|| format!("{list} cannot be reached, and cannot get this change yet"))
}

/// Chooses the one-line verdict of a plan, and its severity.
///
/// Anything that blocks the change comes first. Next is a delay in erasing an old value, and then any other warnings.
fn choose_verdict(erasure_delay: Option<String>, lines: &[PlanLine]) -> (CheckLevel, String) {
    if let Some(blocker) = lines.iter().find(|line| line.level == CheckLevel::Blocked) {
        return (CheckLevel::Blocked, blocker.text.clone());
    }
    if let Some(erasure_delay) = erasure_delay {
        return (CheckLevel::Warn, erasure_delay);
    }

    let mut warnings = lines.iter().filter(|line| line.level == CheckLevel::Warn);
    let Some(first_warning) = warnings.next() else { return (CheckLevel::Ok, "no problem found".to_owned()) };
    let verdict = match warnings.count() {
        0 => format!("{} {}", first_warning.subject, first_warning.text).trim_start().to_owned(),
        other_warnings => format!("{} warnings", other_warnings + 1),
    };
    (CheckLevel::Warn, verdict)
}

/// One line for each step of the plan. Node ids are replaced with hostnames, because the name of a global service's
/// task contains the id of its node.
fn step_lines(plan: &Plan, view: &ClusterView) -> Vec<PlanLine> {
    let mut lines = Vec::new();
    for step in &plan.steps {
        let subject = format::with_hostnames(view, &step.subject);
        let text = format::with_hostnames(view, &step.detail);
        lines.push(PlanLine { action: step.action(), ..PlanLine::new(step.action().into(), subject, text) });
    }
    lines
}

/// The warnings about the new value of a rotation, for example that the value was used before.
///
/// Pass the plan that came back with the rotation's response. The preview that the user confirmed may have been
/// computed without the value, and then has no such warnings.
pub fn value_warnings(plan: &Plan) -> Vec<String> {
    let mut warnings = Vec::new();
    for check in &plan.checks {
        match ValueCheck::parse(&check.text) {
            Some(ValueCheck::UsedBefore { .. }) => {
                warnings.push(format!("{}; if that value has leaked, rotate again", check.text));
            }
            Some(ValueCheck::Problem(_)) => warnings.push(check.text.clone()),
            _ => {}
        }
    }
    warnings
}

#[cfg(test)]
mod tests;
