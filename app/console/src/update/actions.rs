//! Executes the action of a key on a screen, such as to move, open, sort or copy. None of these actions changes the
//! cluster.

use super::{columns, command, grants, logs, navigation, open_operation, reveal, selection, text_pages};
use crate::input::{Key, LineInput, char_key};
use crate::keymap::{self, Action, Context};
use crate::model::{Access, FOLD, Level, ListId, Model, Overlay, Rebuild, ScreenId, Sort, TABS, What};
use crate::msg::Effect;
use crate::operations::Call;
use crate::screens;

pub fn perform(model: &mut Model, action: Action) {
    let list = keymap::movement_list(model);
    logs::moved(model, action);
    match action {
        Action::Down => model.list_mut(list).step(1),
        Action::Up => model.list_mut(list).step(-1),
        Action::Top => model.list_mut(list).select_at(0),
        Action::Bottom => model.list_mut(list).select_at(usize::MAX),
        Action::PageDown | Action::PageUp => {
            let list = model.list_mut(list);
            let rows = list.page();
            list.step(if action == Action::PageDown { rows } else { -rows });
        }
        Action::Left | Action::Right => sideways(model, list, action),
        Action::Wrap => logs::look(model, action),
        Action::NextHit => logs::next_hit(model, true),
        Action::PreviousHit => logs::next_hit(model, false),
        Action::Next => navigation::part(model, 1),
        Action::Previous => navigation::part(model, -1),
        Action::Tab(at) => navigation::show(model, TABS[at].0.clone()),
        Action::Back => navigation::back(model),
        Action::Command => command::open(model),
        Action::Filter => {
            model.overlay = Some(Overlay::Filter(model.focused(), LineInput::default()));
        }
        Action::SortByName | Action::SortByAge => {
            let by = if action == Action::SortByName { Sort::Name } else { Sort::Age };
            let focused = model.focused();
            model.list_mut(focused).toggle_sort(by);
            model.needs(Rebuild::Rows);
        }
        Action::SortByColumn | Action::ReverseOrder => {
            let focused = model.list_mut(list);
            if action == Action::SortByColumn {
                focused.sort_by_next_column();
            } else {
                focused.reverse_order();
            }
            model.needs(Rebuild::Rows);
        }
        Action::Columns => columns::open(model),
        Action::Remedy => match selection::remedy(model) {
            Some(line) => command::run(model, &line),
            None => open(model),
        },
        Action::QuitHint => model.say(Level::Info, ":q quits, or ctrl-c twice; esc goes back"),
        Action::ProblemsOnly => {
            model.problems_only = !model.problems_only;
            model.needs(Rebuild::Rows);
        }
        Action::Help => text_pages::help(model),
        Action::Open => open(model),
        Action::Details => text_pages::details(model),
        Action::Why => text_pages::why(model),
        Action::Logs => logs::open(model),
        Action::Hold => logs::hold(model),
        Action::Matrix => navigation::show(model, ScreenId::Grants),
        Action::UsedBy => {
            if let Some(name) = selection::secret(model).map(|secret| secret.name.clone()) {
                navigation::filtered(model, ScreenId::Services, &format!("secrets={name}"));
            }
        }
        Action::AuditOf => {
            if let Some(name) = selection::name(model) {
                navigation::filtered(model, ScreenId::Audit, &name.replace(' ', "|"));
            }
        }
        Action::NextRefused => next_refused(model),
        Action::ShowToken => reveal::open(model, What::Token(selection::token_role(model))),
        Action::ShowUnlockKey => reveal::open(model, What::UnlockKey),
        Action::Change(wanted) => open_operation::open(model, wanted),
        Action::Mark => {
            let list = model.list_mut(list);
            list.mark();
            list.step(1);
        }
        Action::MarkAll => model.list_mut(list).mark_all(),
        Action::Edit => super::edit::service(model),
        Action::EditConfig => super::edit::config(model),
        Action::Toggle => grants::toggle(model),
        Action::Undo => grants::undo(model),
        Action::Plan => grants::plan(model),
        Action::Copy => copy(model),
        Action::Refresh => _ = model.call(Call::Status),
        Action::Redraw
        | Action::Suspend
        | Action::Quit
        | Action::Run
        | Action::Accept
        | Action::Clear
        | Action::Erase => {}
    }
}

/// Answers a key that has no meaning in this list. As in k9s, a capital letter sorts by the column that begins with it,
/// and `y` shows the selected object as YAML.
pub fn unknown(model: &mut Model, key: Key) {
    let list = model.focused();
    let titles = screens::titles(model, list);
    let column = titles.iter().skip(1).position(|title| key.typed().is_some_and(|letter| title.starts_with(letter)));
    if let Some(at) = column {
        model.list_mut(list).toggle_sort(Sort::Column(at + 1));
        return model.needs(Rebuild::Rows);
    }
    if key != char_key('y') {
        let elsewhere = [4, 3, 5, 7, 1, 2, 6].into_iter().find_map(|tab| {
            let list = Context::List(TABS[tab].0.lists()[0]);
            let label = keymap::binding(&model.options.keys, list, key)?.bar;
            (!label.is_empty()).then(|| format!("on screen {} it means: {label}", tab + 1))
        });
        let next = elsewhere.unwrap_or_else(|| "? shows the keys that do".to_owned());
        return model.say(Level::Info, format!("{} does nothing here; {next}", key.name()));
    }
    // `y` also runs a change. Pressed twice, it must not hide the progress.
    if !model.followed.as_ref().is_some_and(|it| it.is_shown(model.now_ms)) {
        text_pages::details(model);
    }
}

/// Scrolls long lines or hidden columns. If everything is shown, moves to the next part of the screen.
fn sideways(model: &mut Model, list: ListId, action: Action) {
    let right = action == Action::Right;
    match list {
        ListId::Matrix => model.list_mut(ListId::MatrixSecrets).step(if right { 1 } else { -1 }),
        ListId::Logs => logs::look(model, action),
        list if model.list_mut(list).scroll_sideways(right) => {}
        _ => navigation::part(model, if right { 1 } else { -1 }),
    }
}

fn open(model: &mut Model) {
    let focused = model.focused();
    if model.selected(focused) == Some(FOLD) {
        let list = model.list_mut(focused);
        list.unfolded = !list.unfolded;
        model.needs(Rebuild::Rows);
        return;
    }
    let secret = || selection::secret(model).map(|secret| ScreenId::Secret(secret.id.clone()));
    let service = || selection::service(model).map(|service| ScreenId::Service(service.id.clone()));
    let node = || selection::node(model).map(|node| ScreenId::Node(node.id.clone()));
    let place = match model.focused() {
        ListId::Attention => selection::noted(model).map(|item| ScreenId::about(&item.about)),
        ListId::Rotations => model.selected(ListId::Rotations).map(|id| ScreenId::Rotation(id.to_owned())),
        ListId::Secrets | ListId::Memory | ListId::NodeFiles | ListId::ServiceGrants => secret(),
        ListId::Services
        | ListId::RotationTasks
        | ListId::Tasks
        | ListId::NodeTasks
        | ListId::Readers
        | ListId::Matrix
        | ListId::MatrixSecrets => service(),
        ListId::Nodes | ListId::Managers => node(),
        ListId::Keys => secret().or_else(node),
        _ => None,
    };
    let filter = selection::noted(model).map_or("", |item| item.about.filter());
    match place {
        Some(place) if filter.is_empty() => navigation::show(model, place),
        Some(place) => navigation::filtered(model, place, filter),
        None => text_pages::details(model),
    }
}

fn copy(model: &mut Model) {
    let Some(name) = selection::remedy(model).or_else(|| selection::name(model)) else {
        model.say(Level::Info, "nothing is selected");
        return;
    };
    model.say(Level::Info, format!("'{name}' was sent to the terminal's clipboard, if it has one"));
    model.effects.push(Effect::Copy(name));
}

/// Selects the next audit record of a refused or failed call.
fn next_refused(model: &mut Model) {
    let Some(list) = model.list(ListId::Audit) else { return };
    let from = list.position().unwrap_or(0);
    let refused = |key: &&String| {
        let record = key.parse().ok().and_then(|sequence: u64| model.cluster.audit.get(&sequence));
        record.is_some_and(|record| record.outcome != "ok")
    };
    match list.keys.iter().skip(from + 1).find(refused).cloned() {
        Some(key) => model.list_mut(ListId::Audit).select(&key),
        None => model.say(Level::Info, "there is no older refusal"),
    }
}

/// Turns read-only mode on, or off where that is allowed.
pub fn read_only(model: &mut Model, wanted: bool) {
    match (wanted, model.access) {
        (true, Access::ReadWrite) => model.access = Access::ReadOnly,
        (false, Access::ReadOnly) => model.access = Access::ReadWrite,
        (false, Access::Locked | Access::Viewer) => return model.say_read_only(),
        _ => {}
    }
    let text = if wanted { "read-only: nothing can be changed from here" } else { "changes are allowed again" };
    model.say(Level::Info, text);
}
