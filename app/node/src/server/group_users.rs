//! Keeps users of the socket's group who are no admins from changing this machine's node.
//!
//! A running manager knows their roles. A locked one does not, so a file says that its cluster has given out roles.

use std::path::{Path, PathBuf};

use axum::extract::Request;
use axum::middleware::{self, Next};
use tonic::Status;
use tonic::service::Routes;
use wardroom_ca::durable_file;
use wardroom_manager::{Replica, is_by_group};

use crate::server::control_router::ControlRouter;

/// An empty file in the manager's folder.
const MARKER: &str = "has-roles";
/// These change nothing, or need the unlock key.
const FOR_EVERYBODY: [&str; 3] = ["/wardroom.v1.Daemon/Info", "/wardroom.v1.Lock/GetLock", "/wardroom.v1.Lock/Unlock"];

/// Puts the daemon's own services behind the check. `store` is the manager's folder.
pub fn guarded(own: Routes, router: ControlRouter, store: &Path) -> Routes {
    let marker = store.join(MARKER);
    let checked = move |mut request: Request, next: Next| {
        let admitted = admit(&mut request, &router, &marker);
        async move {
            match admitted {
                Ok(()) => next.run(request).await,
                Err(status) => status.into_http(),
            }
        }
    };
    own.into_axum_router().route_layer(middleware::from_fn(checked)).into()
}

fn admit(request: &mut Request, router: &ControlRouter, marker: &Path) -> Result<(), Status> {
    if !is_by_group(request) || FOR_EVERYBODY.contains(&request.uri().path()) {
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

/// Writes the file once the cluster limits the group.
pub async fn write_marker(replica: Replica, store: PathBuf) {
    let mut indices = replica.indices();
    while !replica.read(|state| state.teams().limits_group()) {
        if indices.changed().await.is_err() {
            return;
        }
    }
    let marker = store.join(MARKER);
    if let Err(error) = std::fs::write(&marker, "").and_then(|()| durable_file::sync_folder_of(&marker)) {
        tracing::warn!(%error, "could not record that the socket's group is limited while this manager is locked");
    }
}
