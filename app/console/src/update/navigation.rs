//! Moves between screens, and back to earlier ones.

use wardroom_commands::output::CreatedKind;

use super::rebuild_rows;
use crate::model::{AuditView, Filter, Level, ListId, Model, Rebuild, ScreenId, TABS, Tab, group_key, group_name};
use crate::operations::catalog::edit_config::is_config;
use crate::operations::{PageError, row_key};
use crate::rows::{lists, selection};

/// Closes any overlay and shows this screen. If the screen is not available for this kind of cluster (a Docker Swarm),
/// shows a message instead.
pub fn show(model: &mut Model, screen: ScreenId) {
    model.overlay = None;
    if !screen.exists_on(&model.cluster) {
        return model.show_message(Level::Info, PageError::NotOnDockerSwarm.to_string());
    }
    if *model.screen() != screen {
        model.history.visit(screen);
        model.history.current_mut().opened_ms = model.now_ms;
        // Hide the messages that were shown on the previous screen.
        model.opened_ms = model.now_ms;
        model.request_rebuild(Rebuild::Rows);
    }
}

/// Shows one of the main screens, which the keys 1 to 9 open. `index` is its position in `TABS`.
pub fn show_main_screen(model: &mut Model, index: usize) {
    let screen = TABS[index].screen.clone();
    // A secret that the user has selected since the last change is the new subject.
    if model.last_subject.is_some()
        && matches!(model.screen(), ScreenId::Cluster | ScreenId::Secrets)
        && let Some(secret) = selection::secret(model).filter(|secret| !is_config(secret))
    {
        model.last_subject = Some(secret.id.clone());
    }
    let has_secrets = matches!(screen, ScreenId::Cluster | ScreenId::Secrets) && *model.screen() != screen;
    match model.last_subject.clone().filter(|id| model.cluster.secrets.contains_key(id)) {
        // A lesson's keys expect the usual first row.
        Some(id) if has_secrets && model.lesson_state.is_none() => show_with_selection(model, screen, &id),
        _ => show(model, screen),
    }
}

/// Notes the secret that the user has just changed, so that the next key acts on it wherever secrets are listed.
pub fn remember_subject(model: &mut Model, secret_id: &str) {
    model.last_subject = Some(secret_id.to_owned());
    if model.lesson_state.is_none() {
        model.history.select_secret_on_earlier_screens(secret_id);
    }
}

/// Shows the next (`step` is 1) or the previous (-1) tab of the current screen.
pub fn step_tab(model: &mut Model, step: isize) {
    let tabs = model.screen().list_tabs(&model.cluster);
    if let Some(index) = tabs.iter().position(|tab| tab.screen == *model.screen()) {
        show(model, tabs[wrapping_step(index, step, tabs.len())].screen.clone());
    }
}

/// Switches to another tab. The audit log's tabs replace each other in the history instead of adding to it. That way
/// the filter stays, and one `esc` leaves the audit log.
pub fn switch_tab(model: &mut Model, screen: ScreenId) {
    if matches!((model.screen(), &screen), (ScreenId::Audit(_), ScreenId::Audit(_))) {
        model.history.current_mut().screen = screen;
        model.request_rebuild(Rebuild::Rows);
    } else {
        show(model, screen);
    }
}

pub fn next_audit_view(model: &mut Model) {
    let mut views = AuditView::ALL.map(ScreenId::Audit).to_vec();
    views.retain(|screen| screen.exists_on(&model.cluster));
    if let Some(index) = views.iter().position(|screen| screen == model.screen()) {
        switch_tab(model, views[wrapping_step(index, 1, views.len())].clone());
    }
}

/// Moves an index one step forward or back among `count` items, and wraps around at both ends.
pub fn wrapping_step(index: usize, step: isize, count: usize) -> usize {
    (index + count).saturating_add_signed(step) % count
}

/// Returns the list that `/` filters. That is the focused list, unless its `filter_target` redirects to another list.
pub fn list_to_filter(model: &Model) -> ListId {
    lists::description(model.focused_list()).filter_target.unwrap_or(model.focused_list())
}

/// Shows a screen, clears the filter of its first list, and selects the row with this key there.
pub fn show_with_selection(model: &mut Model, screen: ScreenId, key: &str) {
    let list = screen.lists()[0];
    show(model, screen);
    model.list_mut(list).filter = Filter::default();
    model.list_mut(list).selected = Some(key.to_owned());
    model.request_rebuild(Rebuild::Rows);
}

/// Shows what a tab stands for, with a filter: a whole screen, or the one list on it that `tab.part` names.
pub fn show_tab(model: &mut Model, tab: &Tab, filter: &str) {
    match tab.part {
        Some(list) => show_list(model, tab.screen.clone(), list, filter),
        None => show_filtered(model, tab.screen.clone(), filter),
    }
}

/// Shows a screen with a filter on its main list.
pub fn show_filtered(model: &mut Model, screen: ScreenId, filter: &str) {
    let main_list = if screen == ScreenId::Tasks { ListId::Tasks } else { screen.lists()[0] };
    show_list(model, screen, main_list, filter);
}

/// Shows a screen, moves the focus to its list `target`, and applies `filter` there.
///
/// Some lists exist only as the headings within another list, as teams do among people. In that case the containing
/// list gets the focus, and its first heading is selected.
pub fn show_list(model: &mut Model, screen: ScreenId, target: ListId, filter: &str) {
    show(model, screen);
    let ids = model.screen().lists();
    let Some(focus) = ids.iter().position(|id| *id == target || lists::description(*id).group_list == Some(target))
    else {
        return;
    };
    let focused_list = ids[focus];

    let visit = model.history.current_mut();
    visit.focus = focus;
    visit.needs_initial_focus = false;
    filter.clone_into(&mut visit.initial_filter);

    let list = model.list_mut(focused_list);
    list.filter = Filter::new(filter);
    list.select_at(0);
    model.request_rebuild(Rebuild::Rows);
    if focused_list != target {
        select_first_group(model, focused_list);
    }
}

/// Restores the default order of a list, and selects its first group heading.
fn select_first_group(model: &mut Model, id: ListId) {
    model.list_mut(id).sort = None;
    rebuild_rows(model);
    let list = model.list_mut(id);
    match list.keys.iter().position(|key| group_name(key).is_some()) {
        Some(position) => list.select_at(position),
        None if list.filter.is_empty() => model.show_message(Level::Info, "nothing here yet; press + to create one"),
        None => {}
    }
}

/// Handles `esc`, which undoes one thing per press. It clears the marks on rows, or else a typed filter, or else the
/// "only problems" mode. If there is nothing to clear, it goes back to the previous screen.
pub fn go_back(model: &mut Model) {
    let marks = &mut model.list_mut(model.focused_list()).marked;
    if !marks.is_empty() {
        marks.clear();
        return;
    }

    model.request_rebuild(Rebuild::Rows);
    if clear_typed_filter(model) {
        return;
    }
    if model.problems_only {
        model.problems_only = false;
        return;
    }
    if model.history.back() {
        // Hide the messages that were shown on the screen that we have left.
        model.opened_ms = model.now_ms;
    } else {
        model.show_message(Level::Info, "this is the first screen; :q quits");
    }
}

/// Clears the filter if the user has typed it, and returns whether it did. A filter that the screen was opened with
/// stays.
fn clear_typed_filter(model: &mut Model) -> bool {
    let initial_filter = model.history.current().initial_filter.clone();
    // In the matrix, either axis may have the filter.
    for id in [list_to_filter(model), ListId::Matrix, ListId::MatrixSecrets] {
        if !model.screen().lists().contains(&id) {
            continue;
        }
        let list = model.list_mut(id);
        if !list.filter.is_empty() && list.filter.text() != initial_filter {
            list.filter = Filter::default();
            return true;
        }
    }
    false
}

/// Moves the focus to the next (`step` is 1) or the previous (-1) list of the screen that can have the focus.
pub fn step_focus(model: &mut Model, step: isize) {
    let ids = model.screen().lists();
    let visit = model.history.current_mut();
    for _ in ids {
        visit.focus = wrapping_step(visit.focus, step, ids.len());
        if lists::description(ids[visit.focus]).is_focusable {
            break;
        }
    }
}

/// Selects the object that the user has just created as soon as the view contains it, so that the next key acts on it.
pub fn select_created(model: &mut Model) {
    let Some(created) = &model.created else { return };
    let Some(key) = row_key(created, &model.cluster) else { return };
    let is_group_heading = matches!(created.kind, CreatedKind::Team | CreatedKind::Stack);
    let key = if is_group_heading { group_key(&key) } else { key };
    let lists: &[ListId] = match created.kind {
        CreatedKind::Secret => &[ListId::Secrets, ListId::Memory],
        CreatedKind::Config => &[ListId::Configs],
        CreatedKind::Source => &[ListId::Sources],
        CreatedKind::Operator | CreatedKind::Team => &[ListId::People],
        CreatedKind::Stack => &[ListId::Services],
        CreatedKind::Receiver => &[ListId::Alerts],
    };

    if created.kind == CreatedKind::Secret {
        remember_subject(model, &key);
    }
    model.created = None;
    // If a filter hid the new row, the next key would act on another one.
    model.problems_only = false;
    for id in lists {
        let list = model.list_mut(*id);
        list.filter = Filter::default();
        list.selected = Some(key.clone());
    }
    model.request_rebuild(Rebuild::Rows);
}
