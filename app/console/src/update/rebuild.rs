//! Builds the rows of the current screen again, once before a frame or a key and not for every message.

use wardroom_view::attention::{attention_with, summed};
use wardroom_view::history;

use crate::model::screen_cache::ScreenCache;
use crate::model::{ListId, Model, Rebuild};
use crate::rows::{filtering, lists};

/// More rows than a screen shows at once.
const SHOWN_MAX: usize = 200;

/// Builds what [`Model::needs`] has asked for.
pub fn rebuild_rows(model: &mut Model) {
    match std::mem::take(&mut model.rebuild) {
        Rebuild::Nothing => return,
        Rebuild::Filter(id) => return search(model, id),
        Rebuild::Rows => {}
    }
    if std::mem::take(&mut model.cluster_moved) {
        model.problems = summed(attention_with(&model.cluster, &model.states, model.now_ms));
        model.broken_record = history::chain(&model.cluster).err();
        model.activity.observe(&model.cluster, model.now_ms);
    }
    let focused = model.focused();
    let description = lists::of(focused);
    let follows = description.follows_first_row && model.selected(focused) == (description.first_row)(model).as_deref();
    let mut screen_cache = ScreenCache::default();
    for list in lists::shown(model) {
        (list.gather)(model, &mut screen_cache);
    }
    model.screen_cache = screen_cache;
    for id in model.screen().lists() {
        let list = model.history.here_mut().lists.remove(id).unwrap_or_default();
        let was_first = list.position().is_none_or(|at| at == 0);
        let is_new = list.selected.is_none() || (follows && *id == focused);
        let mut list = filtering::with_rows(model, *id, list, usize::MAX);
        if is_new && let Some(first) = (lists::of(*id).first_row)(model) {
            list.select(&first);
        }
        // The newest version stays selected. A list without the focus stays at its top.
        if was_first && (*id == ListId::Versions || (model.focused() != *id && !lists::of(*id).keeps_selection)) {
            list.select_at(0);
        }
        // Follow the newest line unless the view is held.
        if *id == ListId::Logs && model.logs.as_ref().is_some_and(|logs| !logs.is_held()) {
            list.select_at(usize::MAX);
        }
        model.history.here_mut().lists.insert(*id, list);
    }
    let visit = model.history.here_mut();
    let first = visit.screen.lists().iter().position(|id| !visit.lists[id].keys.is_empty());
    if let Some(first) = first.filter(|_| std::mem::take(&mut visit.is_new)) {
        visit.focus = first;
    }
}

/// Applies a changed filter, if possible to the rows that are known already.
fn search(model: &mut Model, id: ListId) {
    let mut list = model.history.here_mut().lists.remove(&id).unwrap_or_default();
    if list.searched.is_empty() || list.has_more || list.filter.is_empty() {
        list = filtering::with_rows(model, id, list, SHOWN_MAX);
    } else {
        list.search();
    }
    model.history.here_mut().lists.insert(id, list);
}
