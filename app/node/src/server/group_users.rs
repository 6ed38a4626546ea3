//! Prevents members of the socket's group from changing this machine's node, unless they are admins.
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

/// The name of an empty file in the manager's directory. It exists once some members of the group are not admins.
const MARKER_FILE: &str = "has-roles";
/// The methods that every member of the group may call, because they change nothing or require the unlock key.
const UNRESTRICTED_METHODS: [&str; 3] =
    ["/wardroom.v1.Daemon/Info", "/wardroom.v1.Lock/GetLock", "/wardroom.v1.Lock/Unlock"];

/// Wraps the daemon's own services, so that each call is checked with [`authorize`] first.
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

/// Checks the role of a caller who only has access through the socket's group. If no manager runs to look up the role,
/// the call is refused if the `marker` file exists.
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

/// Waits until the cluster has group members who are not admins, then writes the marker file.
pub async fn write_marker_when_needed(replica: Replica, manager_dir: PathBuf) {
    let mut indices = replica.subscribe_index();
    while !replica.read(|state| state.teams().restricts_group_admins()) {
        if indices.changed().await.is_err() {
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
