//! Moves between screens, and back to earlier ones.

use wardroom_commands::output::CreatedKind;

use crate::model::{Filter, Level, ListId, Model, Rebuild, ScreenId, TABS};
use crate::operations::{PageError, row_key};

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

/// Shows the screen of a digit. If one of its lists is shown already, shows the next one.
pub fn tab(model: &mut Model, digit: usize) {
    let screen = model.screen();
    // A goal that says "4 n" means the first list, also for a learner who is on that screen already.
    let named_once = |keys: &str| keys.split(' ').filter(|key| key.parse() == Ok(digit + 1)).count() == 1;
    let is_for_goal = model.shown_coach().and_then(|coach| coach.goal()).is_some_and(|goal| named_once(&goal.keys));
    let lists = if screen.tab() == digit && !is_for_goal { screen.list_tabs(&model.cluster) } else { Vec::new() };
    let next = lists.iter().position(|tab| tab.screen == *screen).and_then(|at| lists.get(at + 1));
    show(model, next.map_or(&TABS[digit], |tab| *tab).screen.clone());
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
    let filtered = [model.focused(), ListId::Matrix, ListId::MatrixSecrets];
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
    let count = isize::try_from(model.screen().lists().len()).unwrap_or(1);
    let visit = model.history.here_mut();
    let at = isize::try_from(visit.focus).unwrap_or(0);
    visit.focus = usize::try_from((at + step).rem_euclid(count)).unwrap_or(0);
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
