//! Looks up and completes the paths that the user types into a form. The content of a file is never shown.

use crate::effect::{Effect, PathInfo, RequestId};
use crate::model::operation::PathLookup;
use crate::model::{Dirty, Model, OperationPage};
use crate::operations::form::PathUse;

/// Requests a lookup of the path in the focused field, unless the latest lookup was for the same path.
pub fn request_lookup(model: &mut Model) {
    let Some(state) = &model.operation else { return };
    let Some(path) = state.page.form.focused_path() else { return };
    let is_requested = state.path_lookup.as_ref().is_some_and(|lookup| lookup.typed_path == path);
    if path.is_empty() || is_requested {
        return;
    }

    let typed_path = path.to_owned();
    let request_id = model.new_request_id();
    model.effects.push(Effect::LookUpPath(request_id, typed_path.clone()));
    if let Some(state) = &mut model.operation {
        state.path_lookup = Some(PathLookup { typed_path, request_id, info: None });
    }
}

/// Stores what was found at a path in the form. If the path is the suggested name for a new file, and that file already
/// exists, changes the suggestion to a name with a timestamp.
pub fn on_lookup_result(model: &mut Model, request_id: RequestId, info: PathInfo) {
    let Some(state) = &mut model.operation else { return };
    let Some(lookup) = &mut state.path_lookup else { return };
    if lookup.request_id != request_id {
        return;
    }
    let form = &mut state.page.form;
    let file_exists = info.file.is_ok();
    let needs_other_name =
        file_exists && form.focused_path() == Some(&lookup.typed_path) && form.focused_path_use() == Some(PathUse::New);
    lookup.info = Some(info);

    let has_form_changed = needs_other_name && form.propose(&with_timestamp(&lookup.typed_path, model.now_ms));
    model.request_frame(Dirty::Now);
    if has_form_changed {
        super::plan::refresh(model);
    }
}

/// Inserts the date and time into a file name, before its extension.
fn with_timestamp(name: &str, now_ms: i64) -> String {
    let time = jiff::Timestamp::from_millisecond(now_ms).unwrap_or_default().strftime("%Y%m%d-%H%M%S");
    match name.rsplit_once('.') {
        Some((stem, extension)) => format!("{stem}-{time}.{extension}"),
        None => format!("{name}-{time}"),
    }
}

/// Completes the focused path as far as all possible completions agree, as a shell does. Returns false if the path
/// has not been looked up yet, already names a file, or has no completions.
pub fn complete(state: &mut OperationPage) -> bool {
    let Some(path) = state.page.form.focused_path() else { return false };
    let Some(PathInfo { file: Err(_no_readable_file), names }) = state.path_info(path) else { return false };
    let (Some(first), Some(last)) = (names.first(), names.last()) else { return false };

    // The names are sorted, so the prefix that the first and the last one share is common to all.
    let common_prefix: String =
        first.chars().zip(last.chars()).take_while(|(a, b)| a == b).map(|(character, _)| character).collect();
    let directory = match path.rfind('/') {
        Some(last_slash) => &path[..=last_slash],
        None => "",
    };
    let completed_path = format!("{directory}{common_prefix}");
    state.page.form.set_focused_text(&completed_path);
    true
}

/// Returns what is wrong with the path in the focused field, such as a missing file. Returns `None` if the path is
/// fine, or has not been looked up yet.
pub fn focused_path_error(state: &OperationPage) -> Option<String> {
    let path = state.page.form.focused_path()?;
    let path_use = state.page.form.focused_path_use()?;
    match (path_use, &state.path_info(path)?.file) {
        (PathUse::Existing, Err(error)) => Some(error.to_string()),
        (PathUse::New, Ok(_)) => state.existing_file_error().map(|(_, error)| error),
        _ => None,
    }
}
