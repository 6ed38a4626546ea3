//! Executes the action of a key on a screen, such as to move, open, sort or copy. None of these actions changes the
//! cluster.

use wardroom_commands::advice::quoted;
use wardroom_commands::nouns::secret::requests::exposed_version;
use wardroom_view::time::midnight;

use super::operation::{self, edit, grants};
use super::{columns, command, help, logs, navigation, reveal, text_pages};
use crate::effect::Effect;
use crate::input::{Key, LineInput, char_key};
use crate::keymap::{self, Action, Offer};
use crate::model::{Access, AuditView, FOLD, Level, ListId, Model, Overlay, Rebuild, RevealKind, ScreenId, Sort};
use crate::operations::catalog::edit_config::is_config;
use crate::operations::{Call, Operation, OperationId};
use crate::rows::lists::secrets::prefixes;
use crate::rows::{Destination, lists, selection};

pub fn perform(model: &mut Model, action: Action) {
    let list = keymap::movement_list(model);
    logs::moved(model, action);
    if super::map::step(model, action) {
        return;
    }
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
        Action::Wrap => logs::adjust_view(model, action),
        Action::NextHit => logs::next_hit(model, true),
        Action::PreviousHit => logs::next_hit(model, false),
        Action::Next => navigation::part(model, 1),
        Action::Previous => navigation::part(model, -1),
        Action::Tab(at) => navigation::tab(model, at),
        Action::NextTab => navigation::step_tab(model, 1),
        Action::PreviousTab => navigation::step_tab(model, -1),
        Action::Back => navigation::back(model),
        Action::Command => command::open(model),
        Action::Filter => {
            model.overlay = Some(Overlay::Filter(navigation::filtered_list(model), LineInput::default()));
        }
        Action::SortByName | Action::SortByAge | Action::SortByColumn | Action::ReverseOrder => {
            sort(model, list, action);
        }
        Action::Columns => columns::open(model),
        Action::Fix => match selection::fix(model) {
            Some(line) => fix(model, &line),
            None if selection::of(model).finding.is_some() => open(model),
            None => model.show_message(Level::Info, "there is no suggested fix for this row; press d for details"),
        },
        Action::QuitHint => model.show_message(Level::Info, "to quit, type :q or press ctrl-c twice; esc goes back"),
        Action::ProblemsOnly => {
            model.problems_only = !model.problems_only;
            model.needs(Rebuild::Rows);
        }
        Action::Help => help::open(model),
        Action::Open => open(model),
        Action::Details => text_pages::details(model),
        Action::Why => text_pages::why(model),
        Action::Logs => logs::open(model),
        Action::Hold => logs::hold(model),
        Action::Join => navigation::show(model, ScreenId::Join),
        Action::Matrix => navigation::show(model, ScreenId::Grants),
        Action::NextGrant | Action::PreviousGrant => other_grant(model, action == Action::NextGrant),
        Action::UsedBy => {
            if let Some(name) = selection::secret(model).map(|secret| secret.name.clone()) {
                navigation::filtered(model, ScreenId::Services, &format!("secrets={name}"));
            }
        }
        Action::AuditOf => history(model),
        Action::Menu => model.overlay = Some(Overlay::Menu(0)),
        Action::Leak => leak(model),
        Action::Test => test(model),
        Action::WhoCanRead => who_can_read(model),
        Action::Checks => navigation::show(model, ScreenId::Checks),
        Action::Start(command) if model.is_first_visit() => model.effects.push(Effect::Start(command)),
        Action::Start(command) => {
            model.show_message(Level::Info, format!("run `wardroom {command}` in a shell to start it"));
        }
        Action::ToggleColumn => grants::toggle_column(model),
        Action::NextAuditView => navigation::next_audit_view(model),
        Action::NextRefused => next_refused(model),
        Action::ShowToken => reveal::open(model, RevealKind::Token(selection::token_role(model))),
        Action::ShowUnlockKey => reveal::open(model, RevealKind::UnlockKey),
        Action::Change(OperationId::RotateUnlockKey)
            if selection::of(model).key == lists::access::keys::layers::MASTER =>
        {
            model.show_message(Level::Info, "the master key is never rotated; you can rotate the keys that protect it");
        }
        Action::Change(OperationId::RotateUnlockKey) => operation::open_selected(model, key_rotation(model)),
        Action::Change(id) => operation::open_selected(model, id),
        Action::Mark | Action::MarkAll => mark(model, list, action),
        Action::Edit => edit::service(model),
        Action::EditSecret if selection::secret(model).is_some_and(is_config) => edit::config(model),
        Action::EditSecret => operation::open_selected(model, OperationId::EditPolicy),
        Action::Toggle => grants::toggle(model),
        Action::Undo => grants::undo(model),
        Action::Plan => grants::plan(model),
        Action::Copy => copy(model),
        Action::SlowMotion => toggle_slow_motion(model),
        Action::Refresh => _ = model.call(Call::Status),
        Action::Redraw
        | Action::Suspend
        | Action::Quit
        | Action::Run
        | Action::Accept
        | Action::Clear
        | Action::Erase => {}
    }
    if list == ListId::MatrixSecrets {
        follow_grants(model, action);
    }
}

/// Answers a key that has no meaning in this list. As in k9s, a capital letter sorts by the column that begins with it.
pub fn unknown(model: &mut Model, key: Key) {
    let list = model.focused();
    let titles = lists::titles(model, list);
    let is_free = |letter: &char| letter.is_uppercase() && !keymap::changes_somewhere(&model.options.keys, key);
    let letter = key.typed().filter(is_free);
    if let Some(at) = titles.iter().skip(1).position(|title| letter.is_some_and(|letter| title.starts_with(letter))) {
        model.list_mut(list).toggle_sort(Sort::Column(at + 1));
        return model.needs(Rebuild::Rows);
    }
    // `y` runs a change. Pressed twice, it must not hide the progress.
    if key == char_key('y') && model.last_change.as_ref().is_some_and(|it| it.is_shown(model.now_ms)) {
        return;
    }
    let former = keymap::former::action(list, key);
    let offers = keymap::offers(model, keymap::list_context(model));
    let next = match offers.iter().find(|offer| Some(offer.binding.action) == former) {
        Some(Offer { keys, binding }) => {
            let now = keys.first().map_or_else(|| "the . menu".to_owned(), |key| key.name());
            format!("use {now} for \"{}\"", binding.word)
        }
        None => "press . (dot) to list the actions".to_owned(),
    };
    model.show_message(Level::Info, format!("{} does nothing here; {next}", key.name()));
}

/// Asks no question, because the same key undoes it.
fn toggle_slow_motion(model: &mut Model) {
    if !model.is_demo {
        return model.show_message(Level::Info, "slow motion works only in `wardroom demo` and in lessons");
    }
    let state = if model.is_in_slow_motion() { "off" } else { "on" };
    match Operation::of_lines(vec![["demo", "slow", state].map(str::to_owned).to_vec()]) {
        Ok(change) => operation::run_unconfirmed(model, change),
        Err(error) => model.show_message(Level::Warn, error.to_string()),
    }
}

fn sort(model: &mut Model, list: ListId, action: Action) {
    let focused = model.focused();
    match action {
        Action::SortByName => model.list_mut(focused).toggle_sort(Sort::Name),
        Action::SortByAge => model.list_mut(focused).toggle_sort(Sort::Age),
        Action::SortByColumn => model.list_mut(list).sort_by_next_column(),
        _ => model.list_mut(list).reverse_order(),
    }
    model.needs(Rebuild::Rows);
}

/// Marks the selected row or all rows. A fold stands for its secrets.
fn mark(model: &mut Model, id: ListId, action: Action) {
    let Some(list) = model.list(id) else { return };
    let is_folded = !list.prefixes.is_empty();
    let key = list.selected.as_deref().unwrap_or_default();
    match action {
        Action::MarkAll if is_folded => {
            let secrets =
                model.secrets.iter().filter(|(_, entry)| !entry.is_config).map(|(id, _)| id.clone()).collect();
            model.list_mut(id).toggle_marks(secrets);
        }
        Action::MarkAll => model.list_mut(id).mark_all(),
        _ if list.prefixes.contains_key(key) => {
            let secrets = prefixes::members(model, key).cloned().collect();
            model.list_mut(id).toggle_marks(secrets);
        }
        _ => model.list_mut(id).mark(),
    }
    if action == Action::Mark {
        model.list_mut(id).step(1);
    }
    if is_folded {
        model.needs(Rebuild::Rows);
    }
}

/// The rotation for the selected row of the key tree.
fn key_rotation(model: &Model) -> OperationId {
    let row = model.selected(ListId::Keys).filter(|_| model.focused() == ListId::Keys);
    match row.and_then(|row| row.split_once('/')) {
        Some(("disk", _)) => OperationId::RotateDiskKeys,
        Some(("secret", _)) => OperationId::RotateSecret,
        _ => OperationId::RotateUnlockKey,
    }
}

/// Shows the audit records of the selected row. Those of a task or node are mostly deliveries.
fn history(model: &mut Model) {
    let Some(filter) = selection::history_filter(model) else {
        return model.show_message(Level::Info, "this row has no audit records of its own; press 7 to see all records");
    };
    let has_receipts = selection::of(model).task.is_some() || selection::of(model).node.is_some();
    let view = if has_receipts { AuditView::Everything } else { AuditView::People };
    navigation::filtered(model, ScreenId::Audit(view), &filter);
}

fn test(model: &mut Model) {
    let source = selection::of(model).source.map(|source| format!("source test {}", quoted(source.name())));
    let receiver = || selection::of(model).receiver.map(|receiver| format!("alert test {}", quoted(&receiver.name)));
    if let Some(line) = source.or_else(receiver) {
        command::run(model, &line);
    }
}

fn fix(model: &mut Model, line: &str) {
    match lists::secrets::leak::restart_page(model) {
        Some(page) => operation::open(model, page),
        None => command::run(model, line),
    }
}

fn who_can_read(model: &mut Model) {
    if let Some(id) = selection::secret(model).map(|secret| secret.id.clone()) {
        navigation::selecting(model, ScreenId::Grants, &id);
    }
}

/// Scrolls to the grants of the newly selected row. While changes are marked, the selected service stays.
fn follow_grants(model: &mut Model, action: Action) {
    let is_vertical =
        matches!(action, Action::Down | Action::Up | Action::Top | Action::Bottom | Action::PageDown | Action::PageUp);
    if is_vertical
        && model.staged.is_empty()
        && let Some(at) = lists::services::grants::grant_to_follow(model)
    {
        model.list_mut(ListId::Matrix).select_at(at);
    }
}

fn other_grant(model: &mut Model, is_next: bool) {
    if let Some(at) = lists::services::grants::other_grant(model, is_next) {
        model.list_mut(ListId::Matrix).select_at(at);
    }
}

fn leak(model: &mut Model) {
    let Some(secret) = selection::secret(model).filter(|secret| !is_config(secret)) else {
        return model.show_message(Level::Info, "select the leaked secret, or type :leak to find it by its value");
    };
    match exposed_version(secret, selection::of(model).version.unwrap_or(0)) {
        Ok(version) => navigation::show(
            model,
            ScreenId::Leak { secret: secret.name.clone(), version: version.number, is_result: false },
        ),
        Err(report) => model.show_message(Level::Warn, report.message),
    }
}

/// Selects the newest record of the day before the selected one, or of the day after it.
fn other_day(model: &mut Model, is_later: bool) {
    let Some(list) = model.list(ListId::Audit) else { return };
    let day = |key: &String| model.record_of(key).map_or(0, |record| midnight(record.at_ms));
    let Some(selected) = list.selected.as_ref().map(day) else { return };
    let at = if is_later {
        let later = list.keys[..list.keys.partition_point(|key| day(key) > selected)].last().map_or(selected, day);
        list.keys.partition_point(|key| day(key) > later)
    } else {
        list.keys.partition_point(|key| day(key) >= selected)
    };
    model.list_mut(ListId::Audit).select_at(at);
}

/// Scrolls long lines or hidden columns. If everything is shown, moves to the next part of the screen.
fn sideways(model: &mut Model, list: ListId, action: Action) {
    let right = action == Action::Right;
    if let Some(across) = lists::of(list).across {
        return model.list_mut(across).step(if right { 1 } else { -1 });
    }
    match list {
        ListId::Variables => {
            let environments = model.screen_cache.environments.names.len();
            model.list_mut(list).step_cell(right, environments);
        }
        ListId::Logs => logs::adjust_view(model, action),
        ListId::Audit => other_day(model, right),
        list if model.list_mut(list).scroll_sideways(right) => {}
        ListId::Secrets if !right => close_fold(model),
        _ => navigation::part(model, if right { 1 } else { -1 }),
    }
}

/// Closes the fold around the selected row, which may be thousands of rows below that of the fold.
fn close_fold(model: &mut Model) {
    let name = match (selection::secret(model), prefixes::selected(model)) {
        (Some(secret), _) => &secret.name,
        (None, Some(fold)) => &fold.text,
        (None, None) => return,
    };
    let Some(key) = prefixes::around(model, name).map(|(key, _)| key.clone()) else { return };
    let list = model.list_mut(ListId::Secrets);
    list.open_folds.remove(&key);
    list.select(&key);
    model.needs(Rebuild::Rows);
}

fn open(model: &mut Model) {
    let focused = model.focused();
    if model.selected(focused) == Some(FOLD) {
        let list = model.list_mut(focused);
        list.unfolded = !list.unfolded;
        model.needs(Rebuild::Rows);
        return;
    }
    let list = model.list_mut(focused);
    let Some(key) = list.selected.clone() else { return };
    if list.folds.contains_key(&key) || list.prefixes.contains_key(&key) {
        if !list.open_folds.remove(&key) {
            list.open_folds.insert(key);
        }
        return model.needs(Rebuild::Rows);
    }
    match selection::destination(model) {
        Some(Destination::Screen(screen)) => navigation::show(model, screen),
        Some(Destination::Filtered(screen, filter)) => navigation::filtered(model, screen, &filter),
        Some(Destination::Row(screen, key)) => navigation::selecting(model, screen, &key),
        Some(Destination::Part(screen, list)) => navigation::show_part(model, screen, list, ""),
        Some(Destination::UnlockKey) => reveal::open(model, RevealKind::UnlockKey),
        None => text_pages::details(model),
    }
}

fn copy(model: &mut Model) {
    // On the map, the fix belongs to a finding, and not to the selected secret.
    let fix = selection::fix(model).filter(|_| model.focused() != ListId::Memory);
    let Some(name) = lists::secrets::leak::statement(model).or(fix).or_else(|| selection::name(model)) else {
        model.show_message(Level::Info, "nothing is selected");
        return;
    };
    model.show_message(Level::Info, format!("'{name}' was sent to the terminal's clipboard, if it has one"));
    model.effects.push(Effect::Copy(name));
}

/// Selects the next audit record of a refused or failed call.
fn next_refused(model: &mut Model) {
    let Some(list) = model.list(ListId::Audit) else { return };
    let from = list.position().unwrap_or(0);
    let refused = |key: &&String| model.record_of(key).is_some_and(|record| record.outcome != "ok");
    match list.keys.iter().skip(from + 1).find(refused).cloned() {
        Some(key) => model.list_mut(ListId::Audit).select(&key),
        None => model.show_message(Level::Info, "there are no older refused calls"),
    }
}

/// Turns read-only mode on, or off where that is allowed.
pub fn read_only(model: &mut Model, wanted: bool) {
    match (wanted, model.access) {
        (true, Access::ReadWrite) => model.access = Access::ReadOnly,
        (false, Access::ReadOnly) => model.access = Access::ReadWrite,
        (false, Access::Locked | Access::Viewer) => return model.warn_read_only(),
        _ => {}
    }
    let text = if wanted { "read-only: nothing can be changed from here" } else { "changes are allowed again" };
    model.show_message(Level::Info, text);
}
