//! Pauses, resumes and cancels rotations.

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Secret};
use wardroom_view::rotations;

use crate::operations::page::args;
use crate::operations::{Page, PageError};

pub fn pause_or_resume_page(view: &ClusterView, secret: &Secret) -> Result<Page, PageError> {
    let verb = if require_running_rotation(view, secret)?.paused { "resume" } else { "pause" };
    Ok(Page::from_line(args(["rotation", verb, &secret.name])))
}

pub fn cancel_page(view: &ClusterView, secret: &Secret) -> Result<Page, PageError> {
    require_running_rotation(view, secret)?;
    Ok(Page::from_line(args(["rotation", "cancel", &secret.name])))
}

fn require_running_rotation<'a>(view: &'a ClusterView, secret: &Secret) -> Result<&'a v1::Rotation, PageError> {
    match view.rotation_of_secret(&secret.id) {
        Some(rotation) if rotations::is_running(rotation) => Ok(rotation),
        _ => Err(PageError::NotRotating { secret: secret.name.clone() }),
    }
}
