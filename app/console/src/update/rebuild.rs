//! Rebuilds the rows of the current screen. This happens once before a frame or a key, and not after every message.

use std::collections::BTreeSet;

use wardroom_view::attention::{ClusterFinding, Severity, summarize, visible_findings_with_index};
use wardroom_view::{format, history, service_status};

use crate::model::screen_cache::ScreenCache;
use crate::model::{ListId, Model, Rebuild};
use crate::rows::{filtering, lists};

/// While a filter is typed, the search stops after this many rows, which is more than any screen shows at once.
const SEARCHED_ROWS_MAX: usize = 200;

/// Rebuilds the rows of one list or of the whole screen, if `model.rebuild` asks for that.
pub fn rebuild_rows(model: &mut Model) {
    match std::mem::take(&mut model.rebuild) {
        Rebuild::Nothing => {}
        Rebuild::Filter(id) => apply_filter(model, id),
        Rebuild::Rows => rebuild_screen(model),
    }
}

/// Rebuilds the cache and all lists of the current screen. If the cluster has changed, first updates the problems, the
/// check of the audit log's hash chain, and the recorded activity.
fn rebuild_screen(model: &mut Model) {
    model.note_empty_start();
    if std::mem::take(&mut model.cluster_changed) {
        let findings = visible_findings_with_index(&model.cluster, &model.states, model.now_ms);
        let alerts = |finding: &&ClusterFinding| matches!(finding.severity, Severity::Failure | Severity::Warning);
        model.alerting_findings = findings.iter().filter(alerts).cloned().collect();
        model.service_deadline_ms = service_status::next_deadline_ms(&model.cluster, model.now_ms);
        model.problems = summarize(findings);
        model.broken_record = history::verify_audit_chain(&model.cluster).err();
        let stacks: BTreeSet<&str> = model.cluster.services.values().filter_map(format::stack_name).collect();
        model.stack_names = stacks.into_iter().map(str::to_owned).collect();
        model.activity.observe(&model.cluster, model.now_ms);
    }

    // In some lists, the default row moves as the data changes. If the user has not selected another row, the selection
    // should move with it. Check that now, while the old cache still yields the old default row.
    let focused = model.focused_list();
    let description = lists::description(focused);
    let follows_default_row =
        description.follows_initial_row && model.selected(focused) == (description.initial_row)(model).as_deref();

    let mut screen_cache = ScreenCache::default();
    for list in lists::on_current_screen(model) {
        (list.gather)(model, &mut screen_cache);
    }
    model.screen_cache = screen_cache;

    for &id in model.screen().lists() {
        rebuild_list(model, id, follows_default_row && id == focused);
    }
    set_initial_focus(model);
}

/// Rebuilds the rows of one list, and decides which of them is selected. If `follows_default_row` is set, the selection
/// moves to the list's default row.
fn rebuild_list(model: &mut Model, id: ListId, follows_default_row: bool) {
    let description = lists::description(id);
    let list = model.history.current_mut().lists.remove(&id).unwrap_or_default();
    let was_at_top = list.position().is_none_or(|position| position == 0);
    let selects_default_row = list.selected.is_none() || follows_default_row;
    let mut list = filtering::rebuild_list(model, id, list, usize::MAX);

    if selects_default_row && let Some(default_key) = (description.initial_row)(model) {
        list.select(&default_key);
    }
    // New rows can appear above the selected one. If the top row was selected, keep the selection at the top in the
    // list of versions (so it shows the newest), and in lists that do not have the focus.
    let sticks_to_top = id == ListId::Versions || (model.focused_list() != id && !description.keeps_selection);
    if was_at_top && sticks_to_top {
        list.select_at(0);
    }
    // Keep the newest log line selected, unless the user has paused scrolling.
    if id == ListId::Logs && model.logs.as_ref().is_some_and(|logs| !logs.is_held()) {
        let last_row = usize::MAX;
        list.select_at(last_row);
    }
    model.history.current_mut().lists.insert(id, list);
}

/// Moves the focus of a newly opened screen to its first list that has rows, as soon as there is one.
fn set_initial_focus(model: &mut Model) {
    let visit = model.history.current_mut();
    if visit.needs_initial_focus
        && let Some(index) = visit.screen.lists().iter().position(|id| !visit.lists[id].keys.is_empty())
    {
        visit.focus = index;
        visit.needs_initial_focus = false;
    }
}

/// Updates one list's rows after its filter has changed. If all rows are in the search cache, only the cache is
/// filtered. Otherwise the rows are built again, up to `SEARCHED_ROWS_MAX` matches.
fn apply_filter(model: &mut Model, id: ListId) {
    let mut list = model.history.current_mut().lists.remove(&id).unwrap_or_default();
    let has_complete_cache = !list.search_cache.is_empty() && !list.has_more;
    if has_complete_cache && !list.filter.is_empty() {
        list.filter_cached_rows();
    } else {
        list = filtering::rebuild_list(model, id, list, SEARCHED_ROWS_MAX);
    }
    model.history.current_mut().lists.insert(id, list);
}
