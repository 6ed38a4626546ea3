//! Moves between screens, and back to earlier ones.

use wardroom_commands::output::CreatedKind;

use super::rebuild_rows;
use crate::model::{AuditView, Filter, Level, ListId, Model, Rebuild, ScreenId, TABS, Tab, group_key, group_name};
use crate::operations::{PageError, row_key};
use crate::rows::lists;

pub fn show(model: &mut Model, screen: ScreenId) {
    model.overlay = None;
    if !screen.exists_on(&model.cluster) {
        return model.show_message(Level::Info, PageError::NotOnDockerSwarm.to_string());
    }
    if *model.screen() != screen {
        model.history.visit(screen);
        model.history.here_mut().opened_ms = model.now_ms;
        model.opened_ms = model.now_ms;
        model.needs(Rebuild::Rows);
    }
}

/// Shows the first tab of a digit's screen.
pub fn tab(model: &mut Model, digit: usize) {
    show(model, TABS[digit].screen.clone());
}

/// Shows the next or the previous tab of the current screen.
pub fn step_tab(model: &mut Model, step: isize) {
    let tabs = model.screen().list_tabs(&model.cluster);
    if let Some(at) = tabs.iter().position(|tab| tab.screen == *model.screen()) {
        show(model, tabs[wrapped(at, step, tabs.len())].screen.clone());
    }
}

/// Shows another tab, or other audit records. The latter is a filter, so the search stays and `esc` leaves the screen.
pub fn switch(model: &mut Model, screen: ScreenId) {
    if matches!((model.screen(), &screen), (ScreenId::Audit(_), ScreenId::Audit(_))) {
        model.history.here_mut().screen = screen;
        model.needs(Rebuild::Rows);
    } else {
        show(model, screen);
    }
}

pub fn next_audit_view(model: &mut Model) {
    let mut views = AuditView::ALL.map(ScreenId::Audit).to_vec();
    views.retain(|screen| screen.exists_on(&model.cluster));
    if let Some(at) = views.iter().position(|screen| screen == model.screen()) {
        switch(model, views[wrapped(at, 1, views.len())].clone());
    }
}

/// The index that is one step before or after `at`. The first one follows the last one.
fn wrapped(at: usize, step: isize, count: usize) -> usize {
    (at + count).saturating_add_signed(step) % count
}

/// The list that `/` filters.
pub fn filtered_list(model: &Model) -> ListId {
    lists::of(model.focused()).filters.unwrap_or(model.focused())
}

/// Shows a list, with this row selected.
pub fn selecting(model: &mut Model, screen: ScreenId, key: &str) {
    let list = screen.lists()[0];
    show(model, screen);
    model.list_mut(list).filter = Filter::default();
    model.list_mut(list).selected = Some(key.to_owned());
    model.needs(Rebuild::Rows);
}

/// Shows what a name after `:` stands for, with a filter.
pub fn named(model: &mut Model, tab: &Tab, filter: &str) {
    match tab.part {
        Some(part) => show_part(model, tab.screen.clone(), part, filter),
        None => filtered(model, tab.screen.clone(), filter),
    }
}

/// Shows a screen with a filter on its main list.
pub fn filtered(model: &mut Model, screen: ScreenId, filter: &str) {
    let main = screen.lists()[usize::from(screen == ScreenId::Tasks)];
    show_part(model, screen, main, filter);
}

/// Shows a screen with the focus and a filter on one of its lists. If that list heads the groups of another one, its
/// first row is selected there.
pub fn show_part(model: &mut Model, screen: ScreenId, part: ListId, filter: &str) {
    show(model, screen);
    let ids = model.screen().lists();
    let Some(focus) = ids.iter().position(|id| *id == part || lists::of(*id).groups == Some(part)) else { return };
    let visit = model.history.here_mut();
    visit.focus = focus;
    visit.is_new = false;
    filter.clone_into(&mut visit.given);
    let list = model.list_mut(ids[focus]);
    list.filter = Filter::new(filter);
    list.select_at(0);
    model.needs(Rebuild::Rows);
    if ids[focus] != part {
        select_first_group(model, ids[focus]);
    }
}

fn select_first_group(model: &mut Model, id: ListId) {
    model.list_mut(id).sort = None;
    rebuild_rows(model);
    let list = model.list_mut(id);
    match list.keys.iter().position(|key| group_name(key).is_some()) {
        Some(at) => list.select_at(at),
        None if list.filter.is_empty() => model.show_message(Level::Info, "nothing here yet; press + to create one"),
        None => {}
    }
}

/// Handles `esc`: removes the marks, else the filter, else goes back to the previous screen.
pub fn back(model: &mut Model) {
    let focused = model.focused();
    if !std::mem::take(&mut model.list_mut(focused).marked).is_empty() {
        return;
    }
    let filtered = [filtered_list(model), ListId::Matrix, ListId::MatrixSecrets];
    let lists = model.screen().lists();
    let given = model.history.here().given.clone();
    for id in filtered.into_iter().filter(|id| lists.contains(id)) {
        let list = model.list_mut(id);
        if !list.filter.is_empty() && list.filter.text() != given {
            list.filter = Filter::default();
            model.needs(Rebuild::Rows);
            return;
        }
    }
    model.needs(Rebuild::Rows);
    if std::mem::take(&mut model.problems_only) {
        return;
    }
    if model.history.back() {
        model.opened_ms = model.now_ms;
    } else {
        model.show_message(Level::Info, "this is the first screen; :q quits");
    }
}

/// Moves the focus to another list of the screen.
pub fn part(model: &mut Model, step: isize) {
    let ids = model.screen().lists();
    let visit = model.history.here_mut();
    for _ in ids {
        visit.focus = wrapped(visit.focus, step, ids.len());
        if lists::of(ids[visit.focus]).is_part {
            break;
        }
    }
}

/// Selects what the user has created, so that the next key is for that row.
pub fn select_created(model: &mut Model) {
    let Some(created) = &model.created else { return };
    let Some(key) = row_key(created, &model.cluster) else { return };
    let key = if matches!(created.kind, CreatedKind::Team | CreatedKind::Stack) { group_key(&key) } else { key };
    let lists: &[ListId] = match created.kind {
        CreatedKind::Secret => &[ListId::Secrets, ListId::Memory],
        CreatedKind::Config => &[ListId::Configs],
        CreatedKind::Source => &[ListId::Sources],
        CreatedKind::Operator | CreatedKind::Team => &[ListId::People],
        CreatedKind::Stack => &[ListId::Services],
        CreatedKind::Receiver => &[ListId::Alerts],
    };
    model.created = None;
    for list in lists {
        model.list_mut(*list).selected = Some(key.clone());
    }
    model.needs(Rebuild::Rows);
}
