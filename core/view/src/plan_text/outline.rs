//! Outlines the rotation of one secret: the versioned name changes, the files stay, and these steps follow.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::teams::STACK_LABEL;
use wardroom_api::v1::{Executor, Grant, Secret};

use super::rotation::{AffectedService, OldValue, format_seconds};
use crate::rotations::Step;
use crate::{copies, format, managers, secrets};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    pub old_name: String,
    pub new_name: String,
    pub files: Vec<StableFile>,
    pub steps: Vec<PlannedStep>,
    /// What happens if a task fails. `None` if no task gets the value.
    pub fallback: Option<String>,
}

/// A file that gets the new value and keeps its path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StableFile {
    pub service: String,
    pub stack: Option<String>,
    pub running_tasks: usize,
    pub path: String,
    /// What happens to the tasks, in a few words.
    pub effect: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedStep {
    pub title: String,
    pub detail: String,
    pub destroys: bool,
}

impl Outline {
    pub const IDEA: &str = "New versioned name, same file";

    /// Returns `None` if the secret has no value to replace.
    pub(super) fn new(
        view: &ClusterView,
        secret: &Secret,
        services: &[AffectedService<'_>],
        old_value: OldValue,
    ) -> Option<Self> {
        let old = secret.current_version()?;
        let step = |step: Step, detail| PlannedStep { title: step.name().to_owned(), detail, destroys: false };
        let reachable_count = managers::managers(view).len().saturating_sub(view.unreachable_managers.len());
        let mut steps = vec![step(Step::Store, format!("on {}", format::count(reachable_count, "manager")))];

        let task_count: usize =
            services.iter().map(|service| service.desired_tasks.saturating_sub(service.stranded_tasks)).sum();
        let monitor_times: BTreeSet<u64> =
            services.iter().map(|service| service.spec.update_or_default().monitor_ms).collect();
        if let Some(longest_ms) = monitor_times.last().filter(|_| task_count > 0) {
            // The one task of a sync stands for all of the Swarm's.
            let is_synced = services.iter().any(|service| service.spec.executor() == Executor::Swarm);
            let receivers = if is_synced { "all tasks".to_owned() } else { format::count(task_count, "task") };
            steps.push(step(Step::Deliver, format!("to {receivers}")));
            let time = format_seconds(*longest_ms);
            let time = if monitor_times.len() > 1 { format!("up to {time}") } else { time };
            steps.push(step(Step::Watch, if is_synced { "each of them".to_owned() } else { format!("{time} each") }));
        }
        let (verb, detail) = match old_value {
            OldValue::Kept => ("Keep", "for a rollback"),
            OldValue::Erased => (Step::Erase.name(), "cannot be undone"),
            OldValue::ErasedWhenUnused => (Step::Erase.name(), "once it is unused"),
        };
        let title = format!("{verb} v{}", old.number);
        steps.push(PlannedStep { title, detail: detail.to_owned(), destroys: old_value != OldValue::Kept });

        let files = services.iter().flat_map(|service| service.grants.iter().map(|grant| file(view, service, grant)));
        Some(Self {
            old_name: old.name.clone(),
            new_name: format!("{}_v{}", secrets::version_base_name(view, secret), secrets::next_version(view, secret)),
            files: files.collect(),
            steps,
            fallback: (task_count > 0).then(|| format!("if a task fails, all return to v{}", old.number)),
        })
    }

    /// The outline as text for the command line.
    pub fn sentences(&self) -> Vec<String> {
        let paths: BTreeSet<String> = self.files.iter().map(|file| file.path.clone()).collect();
        let paths = Vec::from_iter(paths);
        let mut sentences = Vec::new();
        if !paths.is_empty() {
            let (old, new) = (&self.old_name, &self.new_name);
            sentences.push(format!("{}: {old} -> {new} in {}", Self::IDEA, copies::abbreviated_list(&paths)));
        }
        let steps: Vec<String> = self.steps.iter().map(|step| format!("{} ({})", step.title, step.detail)).collect();
        sentences.push(format!("Steps: {}", steps.join(", ")));
        sentences
    }
}

fn file(view: &ClusterView, service: &AffectedService<'_>, grant: &Grant) -> StableFile {
    let host_directory = view.tasks_of_service(service.id).find_map(|task| secrets::service_directory(view, task));
    StableFile {
        service: service.name.to_owned(),
        stack: service.spec.labels.get(STACK_LABEL).cloned(),
        running_tasks: service.running_tasks,
        path: match host_directory {
            Some(directory) => format!("{directory}/{}", grant.target),
            // These paths are not known here.
            None if matches!(service.spec.executor(), Executor::Swarm | Executor::Files) => grant.target.clone(),
            None => secrets::program_path(grant),
        },
        effect: service.effect.summary.clone(),
    }
}
