//! Stops users who reach the daemon's socket through its Unix group from leaving, locking or otherwise changing this
//! node, unless they are admins.
//!
//! A running manager knows the role of each user. A locked manager does not, so a marker file records that some members
//! of the group are not admins.

use std::path::{Path, PathBuf};

use axum::extract::Request;
use axum::middleware::{self, Next};
use tonic::Status;
use tonic::service::Routes;
use wardroom_ca::durable_file;
use wardroom_manager::{Replica, is_from_group_user};

use crate::server::control_router::ControlRouter;

/// The name of an empty marker file in the manager's directory. It is created once some users in the socket's Unix
/// group are not admins, so that a locked manager still knows not to trust the whole group.
const MARKER_FILE: &str = "has-roles";
/// The gRPC methods that need no role check: they either change nothing or require the unlock key.
const UNRESTRICTED_METHODS: [&str; 3] =
    ["/wardroom.v1.Daemon/Info", "/wardroom.v1.Lock/GetLock", "/wardroom.v1.Lock/Unlock"];

/// Wraps the daemon's own services, so that [`authorize`] first checks the role of a user who has access through the
/// socket's Unix group. While no manager runs, such users are refused if a marker file in `manager_dir` says that some
/// members of the group are not admins.
pub fn with_role_check(services: Routes, router: ControlRouter, manager_dir: &Path) -> Routes {
    let marker = manager_dir.join(MARKER_FILE);
    let role_check = middleware::from_fn(move |mut request: Request, next: Next| {
        let authorization = authorize(&mut request, &router, &marker);
        async move {
            match authorization {
                Ok(()) => next.run(request).await,
                Err(status) => status.into_http(),
            }
        }
    });
    services.into_axum_router().route_layer(role_check).into()
}

/// Checks whether a user who connects through the socket's Unix group may make this call. Other callers always may.
///
/// A running manager looks up the user's role. While no manager runs, the call is allowed unless the `marker` file
/// exists, which means that some group members are not admins.
fn authorize(request: &mut Request, router: &ControlRouter, marker: &Path) -> Result<(), Status> {
    if !is_from_group_user(request) || UNRESTRICTED_METHODS.contains(&request.uri().path()) {
        return Ok(());
    }
    match router.manager() {
        Some(manager) => manager.admit(request),
        None if marker.exists() => Err(Status::permission_denied(
            "Permission denied: only root may do this while the manager is not running, because your role cannot be \
             checked",
        )),
        None => Ok(()),
    }
}

/// Waits until some members of the socket's Unix group are not admins, then records that in a marker file. The daemon
/// consults the file while its manager is locked and cannot look up roles.
pub async fn write_marker_when_needed(replica: Replica, manager_dir: PathBuf) {
    let mut state_changes = replica.subscribe_index();
    while !replica.read(|state| state.teams().restricts_group_admins()) {
        if state_changes.changed().await.is_err() {
            return;
        }
    }
    if let Err(error) = write_marker(&manager_dir.join(MARKER_FILE)) {
        tracing::warn!(%error, "could not record that the socket's group is limited while this manager is locked");
    }
}

fn write_marker(path: &Path) -> std::io::Result<()> {
    std::fs::write(path, "")?;
    durable_file::sync_parent_dir(path)
}
