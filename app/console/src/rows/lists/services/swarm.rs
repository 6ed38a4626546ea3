//! Describes the services of a Docker Swarm into which wardroom syncs secrets. wardroom cannot verify what Docker
//! reports about those services, so nothing here is drawn in green.

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, Service, Task};
use wardroom_spec::config_name::display_name;
use wardroom_view::copies::swarm::{self, SwarmServiceUse};
use wardroom_view::order::Natural;
use wardroom_view::{format, members};

use crate::rows::lists::cluster::files::FileState;
use crate::widgets::{Column, Text, accent, bad, dim, plain, warning};

/// Returns the state symbol and the version of a secret's copy in a Docker Swarm, such as `□ v4`.
pub fn version_text(view: &ClusterView, copy: &FileRecord) -> Text {
    FileState::in_swarm(view, copy).symbol() + plain(format!(" v{}", copy.version))
}

/// Returns the note beside the secret version that a Docker Swarm service has: that it should be erased, why the
/// service has no newer version, or just that wardroom cannot verify it.
pub fn caveat(view: &ClusterView, user: &SwarmServiceUse<'_>) -> Text {
    match FileState::in_swarm(view, user.file_record) {
        FileState::MustBeErased if !user.service.problem.is_empty() => bad(&user.service.problem),
        FileState::MustBeErased if user.copy.revoked => bad("revoked"),
        FileState::MustBeErased => bad("to be erased"),
        FileState::Old if !user.service.problem.is_empty() => warning(&user.service.problem),
        _ => dim("not verified"),
    }
}

/// Returns the running task of a service that syncs secrets into a Docker Swarm. That task reports the Swarm's state,
/// so `None` means that what is known about the Swarm may be out of date.
pub fn running_task<'a>(view: &'a ClusterView, service: &'a Service) -> Option<&'a Task> {
    view.tasks_of_service(&service.id).find(|task| format::is_active(task) && members::is_task_running(view, task))
}

/// Whether the task belongs to a service that syncs secrets into a Docker Swarm.
pub fn is_sync_task(view: &ClusterView, task: &Task) -> bool {
    view.services.get(&task.service_id).is_some_and(swarm::is_sync_service)
}

/// Returns the error of a task that syncs secrets into a Docker Swarm, or its latest message if it has no error.
pub fn sync_task_state(task: &Task) -> Text {
    if !task.error.is_empty() {
        warning(&task.error)
    } else if task.is_syncing() {
        accent(&task.message)
    } else {
        dim(&task.message)
    }
}

/// Returns the columns of the table that shows which secret versions the services of a Docker Swarm use.
pub fn columns() -> [Column; 5] {
    [
        Column::new("SWARM SERVICE"),
        Column::new("SECRET").optional(2),
        Column::new("HAS"),
        Column::new("TASKS").optional(1),
        Column::untitled(),
    ]
}

/// Builds a row for each combination of a Swarm service and a secret value that it uses. Values that must still be
/// erased or replaced come first.
pub fn rows<'a>(view: &ClusterView, users: impl Iterator<Item = SwarmServiceUse<'a>>) -> Vec<Vec<Text>> {
    let mut users: Vec<SwarmServiceUse<'_>> = users.collect();
    users.sort_by_cached_key(|user| {
        let state = FileState::in_swarm(view, user.file_record);
        // Docker confirms no copies, so `Unverified` is the normal state.
        let is_normal = state == FileState::Unverified;
        (is_normal, state, Natural(&user.service.name))
    });
    users.iter().map(|user| user_cells(view, user)).collect()
}

/// Builds the row for a Docker Swarm service that uses a synced secret.
fn user_cells(view: &ClusterView, user: &SwarmServiceUse<'_>) -> Vec<Text> {
    vec![
        plain(&user.service.name),
        plain(display_name(&user.file_record.secret_name)),
        version_text(view, user.file_record),
        plain(user.describe_tasks()),
        caveat(view, user),
    ]
}
