//! Completes the path in a form, and describes its file without showing it.

use crate::effect::{Effect, PathInfo, RequestId};
use crate::model::operation::PathLookup;
use crate::model::{Dirty, Model, OperationPage};
use crate::operations::form::PathUse;

/// Asks what is at the path that is being typed, unless it is known.
pub fn look(model: &mut Model) {
    let Some(page) = &model.operation else { return };
    let is_new = |typed: &&str| !typed.is_empty() && page.path.as_ref().is_none_or(|known| known.typed != *typed);
    let Some(typed) = page.page.form.focused_path().filter(is_new).map(str::to_owned) else { return };
    let request_id = model.request_id();
    model.effects.push(Effect::LookAtPath(request_id, typed.clone()));
    if let Some(page) = &mut model.operation {
        page.path = Some(PathLookup { typed, request_id, found: None });
    }
}

pub fn seen(model: &mut Model, request_id: RequestId, facts: PathInfo) {
    let Some(page) = &mut model.operation else { return };
    let Some(lookup) = page.path.as_mut().filter(|lookup| lookup.request_id == request_id) else { return };
    let is_taken = facts.file.is_ok() && page.page.form.focused_path() == Some(&lookup.typed);
    let other_name = with_time(&lookup.typed, model.now_ms);
    lookup.found = Some(facts);
    if is_taken && page.page.form.focused_path_use() == Some(PathUse::New) && page.page.form.propose(&other_name) {
        model.wants_frame(Dirty::Now);
        return super::plan::refresh(model);
    }
    model.wants_frame(Dirty::Now);
}

/// The name of a file with the time before its extension.
fn with_time(name: &str, now_ms: i64) -> String {
    let time = jiff::Timestamp::from_millisecond(now_ms).unwrap_or_default().strftime("%Y%m%d-%H%M%S");
    match name.rsplit_once('.') {
        Some((stem, extension)) => format!("{stem}-{time}.{extension}"),
        None => format!("{name}-{time}"),
    }
}

/// Adds what all names have in common that begin like the typed one. Returns false if the focus should move on instead.
pub fn complete(page: &mut OperationPage) -> bool {
    let Some(typed) = page.page.form.focused_path() else { return false };
    let Some(PathInfo { file: Err(_), names }) = page.found_at(typed) else { return false };
    let (Some(first), Some(last)) = (names.first(), names.last()) else { return false };
    let common: String = first.chars().zip(last.chars()).take_while(|(a, b)| a == b).map(|(same, _)| same).collect();
    let folder = typed.rfind('/').map_or("", |end| &typed[..=end]);
    let completed = format!("{folder}{common}");
    page.page.form.set_focused(&completed);
    true
}

/// What is wrong with the path that has the focus, as far as that is known yet.
pub fn mistake(page: &OperationPage) -> Option<String> {
    let typed = page.page.form.focused_path()?;
    match (page.page.form.focused_path_use()?, &page.found_at(typed)?.file) {
        (PathUse::Existing, Err(error)) => Some(error.to_string()),
        (PathUse::New, Ok(_)) => page.taken_path().map(|(_, mistake)| mistake),
        _ => None,
    }
}
