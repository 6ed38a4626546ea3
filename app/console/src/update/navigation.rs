//! Moves between screens, and back to earlier ones.

use wardroom_commands::output::CreatedKind;

use crate::model::{Filter, Level, ListId, Model, Rebuild, ScreenId, TABS};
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

/// Shows a screen with a filter on its main list.
pub fn filtered(model: &mut Model, screen: ScreenId, filter: &str) {
    let focus = usize::from(screen == ScreenId::Tasks);
    let list = screen.lists()[focus];
    show(model, screen);
    if !model.screen().lists().contains(&list) {
        return;
    }
    let visit = model.history.here_mut();
    visit.focus = focus;
    visit.is_new = false;
    filter.clone_into(&mut visit.given);
    let list = model.list_mut(list);
    list.filter = Filter::new(filter);
    list.select_at(0);
    model.needs(Rebuild::Rows);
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
    let lists: &[ListId] = match created.kind {
        CreatedKind::Secret => &[ListId::Secrets, ListId::Memory],
        CreatedKind::Config => &[ListId::Configs],
        CreatedKind::Source => &[ListId::Sources],
        CreatedKind::Operator => &[ListId::People],
        CreatedKind::Team => &[ListId::Teams],
        CreatedKind::Stack => &[ListId::Stacks],
        CreatedKind::Receiver => &[ListId::Alerts],
    };
    model.created = None;
    for list in lists {
        model.list_mut(*list).selected = Some(key.clone());
    }
    model.needs(Rebuild::Rows);
}
