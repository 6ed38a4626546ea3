//! Chooses the label, the background and the animation of a file on a worker's card.

use wardroom_api::v1::Reading;

use super::DrawContext;
use crate::model::motion::{Motion, Progress};
use crate::rows::lists::cluster::files::{self, File, FileState};
use crate::theme::{Tint, symbol};
use crate::widgets::{Text, accent, bad, dim, good, warning};

/// Returns a short label for the state of a task's file of the selected secret, such as `receiving` or `has read it`.
pub(super) fn file_status(context: &DrawContext<'_>, file: &File<'_>) -> Text {
    let view = &context.model.cluster;
    match (file.state, file.file_record.reading()) {
        (FileState::MustBeErased, _) => bad("must erase it"),
        (FileState::Failed, _) => bad("failed"),
        (FileState::Unknown, _) => dim("had"),
        (FileState::Unanswered, _) => dim("not confirmed"),
        (FileState::Arriving, _) => accent("receiving"),
        (FileState::Watched, _) => accent("watched"),
        (FileState::Stopping, _) => accent(files::stopping_label(view, &file.file_record.secret_id)),
        (FileState::Old, _) if files::is_pinned(view, file.file_record) => warning("pinned"),
        (FileState::Old, _) => warning("old version"),
        (FileState::Erased, _) => good("erased"),
        (FileState::Verified, Reading::Read) => dim("has read it"),
        (FileState::Verified, Reading::Watched) => dim("not read yet"),
        (FileState::Verified, Reading::Unknown) | (FileState::Unverified, _) => Text::default(),
    }
}

/// The progress of the animation for a file that has just been erased. `None` if no such animation is running.
pub(super) fn erasure_animation(context: &DrawContext<'_>, file: &File<'_>) -> Option<Progress> {
    if file.is_in_memory() {
        return None;
    }
    let record = file.file_record;
    context.animation(&Motion::Erased { secret_id: record.secret_id.clone(), task_id: record.task_id.clone() })
}

fn has_just_arrived(context: &DrawContext<'_>, file: &File<'_>) -> bool {
    let record = file.file_record;
    let motion = Motion::Delivered { secret_id: record.secret_id.clone(), node_id: record.node_id.clone() };
    file.state == FileState::Verified && context.animation(&motion).is_some()
}

/// Returns the background colour for a file's line on a card.
///
/// The line flashes when the file has just arrived, and during the first half of the animation for its erasure. At
/// other times, only files of the selected secret and files with a problem have a background colour.
pub(super) fn file_tint(context: &DrawContext<'_>, file: &File<'_>) -> Option<Tint> {
    let is_selected_secret = context.is_selected_secret(&file.file_record.secret_id);
    let is_in_first_half_of_erasure =
        erasure_animation(context, file).is_some_and(|progress| progress.current_step(2) == 0);
    if has_just_arrived(context, file) {
        Some(Tint::Accent)
    } else if is_in_first_half_of_erasure {
        Some(Tint::Bad)
    } else if is_selected_secret || matches!(file.state, FileState::MustBeErased | FileState::Failed) {
        file.state.tint()
    } else {
        None
    }
}

/// Replaces the letters of a text with dots from left to right, as the erasure animation progresses.
pub(super) fn fade_out(text: &str, progress: Progress) -> String {
    let dot_count = progress.current_step(text.chars().count()) + 1;
    symbol::NOTHING.repeat(dot_count) + &text.chars().skip(dot_count).collect::<String>()
}
