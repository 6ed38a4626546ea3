//! Pauses, resumes and cancels rotations.

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Secret};
use wardroom_view::rotations;

use crate::operations::page::words;
use crate::operations::{Page, PageError};

pub fn pause_or_resume_page(view: &ClusterView, secret: &Secret) -> Result<Page, PageError> {
    let verb = if running(view, secret)?.paused { "resume" } else { "pause" };
    Ok(Page::of_line(words(["rotation", verb, &secret.name])))
}

pub fn cancel_page(view: &ClusterView, secret: &Secret) -> Result<Page, PageError> {
    running(view, secret)?;
    Ok(Page::of_line(words(["rotation", "cancel", &secret.name])))
}

fn running<'a>(view: &'a ClusterView, secret: &Secret) -> Result<&'a v1::Rotation, PageError> {
    let rotation = view.rotation_of_secret(&secret.id).filter(|rotation| rotations::is_running(rotation));
    rotation.ok_or_else(|| PageError::NotRotating { secret: secret.name.clone() })
}
