//! Describes the services of a synced Docker Swarm. All of it is as Docker reports it, so nothing here is green.

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, Service, Task};
use wardroom_spec::config_name::shown;
use wardroom_view::copies::swarm::{self, SwarmUser};
use wardroom_view::order::Natural;
use wardroom_view::{format, members};

use crate::rows::lists::cluster::files::FileState;
use crate::widgets::{Column, Text, accent, bad, dim, plain, warning};

/// The state and the version of a copy, such as `□ v4`.
pub fn version(view: &ClusterView, copy: &FileRecord) -> Text {
    FileState::in_swarm(view, copy).symbol() + plain(format!(" v{}", copy.version))
}

/// Says that the value is not verified, that it should be gone, or why the service has no newer one.
pub fn caveat(view: &ClusterView, user: &SwarmUser<'_>) -> Text {
    match FileState::in_swarm(view, user.file_record) {
        FileState::MustBeErased if !user.service.problem.is_empty() => bad(&user.service.problem),
        FileState::MustBeErased if user.copy.revoked => bad("revoked"),
        FileState::MustBeErased => bad("to be erased"),
        FileState::Old if !user.service.problem.is_empty() => warning(&user.service.problem),
        _ => dim("not verified"),
    }
}

/// The task that reports what the Swarm has. Without it, the reports are old.
pub fn running_task<'a>(view: &'a ClusterView, service: &'a Service) -> Option<&'a Task> {
    view.tasks_of_service(&service.id).find(|task| format::is_active(task) && members::is_running(view, task))
}

pub fn is_sync_task(view: &ClusterView, task: &Task) -> bool {
    view.services.get(&task.service_id).is_some_and(swarm::syncs)
}

/// What the task of the swarm executor is doing.
pub fn task_state(task: &Task) -> Text {
    if !task.error.is_empty() {
        warning(&task.error)
    } else if task.is_syncing() {
        accent(&task.message)
    } else {
        dim(&task.message)
    }
}

pub fn columns() -> [Column; 5] {
    let tasks = Column::new("TASKS").optional(1);
    [Column::new("SWARM SERVICE"), Column::new("SECRET").optional(2), Column::new("HAS"), tasks, Column::untitled()]
}

/// A row for each value in each of the Swarm's services, those that are furthest from done first.
pub fn rows<'a>(view: &ClusterView, users: impl Iterator<Item = SwarmUser<'a>>) -> Vec<Vec<Text>> {
    let mut users: Vec<SwarmUser<'_>> = users.collect();
    users.sort_by_cached_key(|user| {
        let state = FileState::in_swarm(view, user.file_record);
        (state == FileState::Unverified, state, Natural(&user.service.name))
    });
    let row = |user: &SwarmUser<'_>| {
        let (name, secret) = (plain(&user.service.name), plain(shown(&user.file_record.secret_name)));
        vec![name, secret, version(view, user.file_record), plain(user.tasks()), caveat(view, user)]
    };
    users.iter().map(row).collect()
}
