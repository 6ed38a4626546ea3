//! Finds the secret version that a grant means, and counts the tasks that have proved it. [`Tasks`] indexes the tasks
//! of all visible rows at once, because a search through all tasks for each row would be slow.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Grant, Secret, SecretFile, Service, Task};

use crate::{format, secrets};

/// The active tasks of some services.
pub struct Tasks<'a>(BTreeMap<&'a str, Vec<&'a Task>>);

impl<'a> Tasks<'a> {
    /// Collects the tasks in one pass.
    pub fn of(view: &'a ClusterView, wanted: impl Fn(&str) -> bool) -> Self {
        let mut found: BTreeMap<&str, Vec<&Task>> = BTreeMap::new();
        let active = view.tasks.values().filter(|task| format::is_active(task));
        for task in active.filter(|task| wanted(&task.service_id)) {
            found.entry(&task.service_id).or_default().push(task);
        }
        Self(found)
    }

    pub fn of_service(&self, service_id: &str) -> &[&'a Task] {
        self.0.get(service_id).map_or(&[], Vec::as_slice)
    }
}

/// A service's grants by secret, because a row of the matrix needs many of them.
pub fn by_secret(service: &Service) -> BTreeMap<&str, Vec<&Grant>> {
    let mut found: BTreeMap<&str, Vec<&Grant>> = BTreeMap::new();
    for grant in service.spec.iter().flat_map(|spec| &spec.grants) {
        found.entry(&grant.secret_id).or_default().push(grant);
    }
    found
}

/// The version that the grant means now; 0 for none.
pub fn version(secret: &Secret, grant: &Grant) -> u32 {
    if grant.pinned == 0 { secret.current } else { grant.pinned }
}

/// How many of these tasks have that version in the grant's file, confirmed by their workers.
pub fn verified(view: &ClusterView, tasks: &[&Task], grant: &Grant, version: u32) -> usize {
    let is_wanted =
        |file: &SecretFile| (&file.secret_id, &file.target, file.version) == (&grant.secret_id, &grant.target, version);
    let has_it =
        |task: &&&Task| task.files.iter().any(|file| is_wanted(file) && secrets::is_verified(view, task, file));
    tasks.iter().filter(has_it).count()
}

/// Whether there are tasks, and all of them have the confirmed version.
pub fn is_settled(view: &ClusterView, tasks: &[&Task], grant: &Grant, version: u32) -> bool {
    !tasks.is_empty() && verified(view, tasks, grant, version) == tasks.len()
}
