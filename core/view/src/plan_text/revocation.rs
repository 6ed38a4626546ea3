//! Sums up the plan of a revocation in one line for each verb, however many versions, workers and services it has.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Plan, PlanAction, Role, Secret};

use super::{PlanLine, Verb};
use crate::copies::swarm;
use crate::{Capabilities, format, secrets, sources};

/// The most workers or secrets that a line names.
const NAMED: usize = 3;

/// A secret that a change revokes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revoked {
    pub secret_id: String,
    /// 0 for all versions.
    pub version: u32,
}

impl Revoked {
    fn includes(&self, version: u32) -> bool {
        self.version == 0 || self.version == version
    }
}

/// Takes the steps that the lines stand for out of the plan. Any other step stays, so nothing that the leader has
/// planned is hidden.
pub fn condense(plan: &mut Plan, revoked: &[Revoked], view: &ClusterView) -> Vec<PlanLine> {
    let found: Vec<(&Secret, &Revoked)> =
        revoked.iter().filter_map(|revoked| Some((view.secrets.get(&revoked.secret_id)?, revoked))).collect();
    if found.is_empty() || found.len() < revoked.len() {
        return Vec::new();
    }
    let mut lines = Vec::new();
    // Docker destroys nothing and replaces whole tasks, which its own steps describe.
    if Capabilities::of(view).destroys_revoked_values {
        lines.extend(destroys(plan, &found, view));
        lines.extend(erases(plan, &found, view));
        lines.extend(takes_from(plan, &found, view));
    }
    let credentials = credential_subjects(&found);
    for step in plan.steps.extract_if(.., |step| step.action() == PlanAction::Cut) {
        let verb = if credentials.contains(&step.subject) { Verb::Disables } else { Verb::TakesFrom };
        lines.push(PlanLine::new(verb, step.subject, step.detail));
    }
    lines
}

/// Removes the steps with this action and one of these subjects. Returns the subjects that had one.
fn take_steps(plan: &mut Plan, action: PlanAction, subjects: &BTreeSet<String>) -> BTreeSet<String> {
    let taken = plan.steps.extract_if(.., |step| step.action() == action && subjects.contains(&step.subject));
    taken.map(|step| step.subject).collect()
}

fn destroys(plan: &mut Plan, found: &[(&Secret, &Revoked)], view: &ClusterView) -> Option<PlanLine> {
    let mut numbers = Vec::new();
    for (secret, revoked) in found {
        let going = secret.versions.iter().filter(|version| version.has_value() && revoked.includes(version.number));
        numbers.extend(going.map(|version| version.number));
    }
    let subjects = numbers.iter().map(|number| format!("version {number}")).collect();
    if take_steps(plan, PlanAction::Destroy, &subjects).is_empty() {
        return None;
    }
    let managers = match view.nodes.values().filter(|node| node.role() == Role::Manager).count() {
        0 | 1 => "on the manager".to_owned(),
        managers => format!("on the {managers} managers"),
    };
    let names: Vec<String> = found.iter().map(|(secret, _)| secret.name.clone()).collect();
    let versions = format::count(numbers.len(), "version");
    Some(match names.len() {
        1 => PlanLine::new(Verb::Destroys, secrets::version_names(numbers), managers),
        ..=NAMED => PlanLine::new(Verb::Destroys, versions, format!("of {}", names.join(", "))),
        _ => PlanLine::of_names(Verb::Destroys, names, "secret", format!("{versions}, {managers}")),
    })
}

fn erases(plan: &mut Plan, found: &[(&Secret, &Revoked)], view: &ClusterView) -> Option<PlanLine> {
    let connected = plan.leaves.iter().cloned().collect();
    let hostnames = take_steps(plan, PlanAction::Erase, &connected);
    if hostnames.is_empty() {
        return None;
    }
    let mut files = 0;
    for (secret, revoked) in found {
        let held = view.file_records_of_secret(&secret.id).filter(|file| secrets::is_in_memory(file));
        files += held
            .filter(|file| revoked.includes(file.version) && hostnames.contains(view.hostname(&file.node_id)))
            .count();
    }
    let workers = match hostnames.len() {
        ..=NAMED => Vec::from_iter(hostnames).join(", "),
        many => format::count(many, "worker"),
    };
    Some(PlanLine { files, ..PlanLine::new(Verb::Erases, format::count(files, "file"), format!("on {workers}")) })
}

fn takes_from(plan: &mut Plan, found: &[(&Secret, &Revoked)], view: &ClusterView) -> Option<PlanLine> {
    let granted = found.iter().flat_map(|(secret, _)| view.services_granted(&secret.id));
    let mut names: BTreeSet<&str> =
        granted.filter(|service| !swarm::syncs(service)).map(format::service_name).collect();
    let subjects = names.iter().map(|name| format!("service {name}")).collect();
    let losing = take_steps(plan, PlanAction::Cut, &subjects);
    names.retain(|name| losing.contains(&format!("service {name}")));
    let is_whole = found.iter().all(|(_, revoked)| revoked.version == 0);
    let text = match (names.len(), is_whole) {
        (0, _) => return None,
        (1, true) => "its grant is removed; its programs may fail",
        (1, false) => "its programs may fail; the grant stays",
        (_, true) => "their grants are removed; programs may fail",
        (_, false) => "their programs may fail; the grants stay",
    };
    Some(PlanLine::of_names(Verb::TakesFrom, names.into_iter().map(str::to_owned).collect(), "service", text))
}

/// The subjects of the leader's steps for database accounts and retire hooks.
fn credential_subjects(found: &[(&Secret, &Revoked)]) -> BTreeSet<String> {
    let mut subjects = BTreeSet::new();
    for (secret, _) in found {
        subjects.extend(sources::followed(secret).map(|follow| follow.from.clone()));
        subjects.extend(secret.retire_hook.iter().map(|hook| format!("hook {}", hook.name)));
        subjects.extend(secret.credentials.iter().map(|it| format!("account {}", it.accounts.join(" and "))));
    }
    subjects
}
