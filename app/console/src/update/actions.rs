//! Executes the action of a key on a screen, such as moving, opening, sorting or copying. An action that changes the
//! cluster is passed on to `operation`.

use wardroom_api::audit::Outcome;
use wardroom_commands::advice::quoted;
use wardroom_view::attention::{Check, ClusterFinding};
use wardroom_view::time::start_of_day;

use super::operation::{self, edit, grants};
use super::{CURRENT_VERSION, columns, command, config_text, help, logs, navigation, reveal, text_pages};
use crate::effect::Effect;
use crate::input::{Key, LineInput, char_key};
use crate::keymap::{self, Action, Offer};
use crate::model::{
    Access, AuditView, FOLDED_ROWS_KEY, Level, ListId, Model, Overlay, Rebuild, RevealKind, ScreenId, Sort,
};
use crate::operations::catalog::edit_config::is_config;
use crate::operations::{Call, Operation, OperationId};
use crate::rows::lists::access::keys::layers::LayerKind;
use crate::rows::lists::secrets::{leak, prefixes};
use crate::rows::{Destination, lists, selection};

/// Executes an action on the current screen.
pub fn perform(model: &mut Model, action: Action) {
    // This is the focused list, except in the grant matrix, where it is always the list of secrets.
    let list = keymap::movement_list(model);
    // In the log view, scrolling up also pauses the following of new lines, and going to the end resumes it.
    logs::hold_or_follow(model, action);
    let has_moved_on_map = super::map::handle_movement(model, action);
    if has_moved_on_map {
        return;
    }

    match action {
        Action::Down => model.list_mut(list).step(1),
        Action::Up => model.list_mut(list).step(-1),
        Action::Top => model.list_mut(list).select_at(0),
        Action::Bottom => model.list_mut(list).select_at(usize::MAX),
        Action::PageDown | Action::PageUp => {
            let list = model.list_mut(list);
            let rows = list.page_height();
            list.step(if action == Action::PageDown { rows } else { -rows });
        }
        Action::Left | Action::Right => move_sideways(model, list, action),
        Action::Wrap => logs::toggle_wrapping(model),
        Action::NextHit => logs::select_next_hit(model, logs::Direction::Older),
        Action::PreviousHit => logs::select_next_hit(model, logs::Direction::Newer),
        Action::Next => navigation::step_focus(model, 1),
        Action::Previous => navigation::step_focus(model, -1),
        Action::Tab(index) => navigation::show_main_screen(model, index),
        Action::NextTab => navigation::step_tab(model, 1),
        Action::PreviousTab => navigation::step_tab(model, -1),
        Action::Back => navigation::go_back(model),
        Action::Command => command::open(model),
        Action::Filter => {
            model.overlay = Some(Overlay::Filter(navigation::list_to_filter(model), LineInput::default()));
        }
        Action::SortByName => sort_focused_list(model, Sort::Name),
        Action::SortByAge => sort_focused_list(model, Sort::Age),
        Action::SortByColumn => {
            model.list_mut(list).sort_by_next_column();
            model.request_rebuild(Rebuild::Rows);
        }
        Action::ReverseOrder => {
            model.list_mut(list).reverse_order();
            model.request_rebuild(Rebuild::Rows);
        }
        Action::Columns => columns::open(model),
        Action::Fix => start_fix(model),
        Action::QuitHint => model.show_message(Level::Info, "to quit, type :q or press ctrl-c twice; esc goes back"),
        Action::ProblemsOnly => {
            model.problems_only = !model.problems_only;
            model.request_rebuild(Rebuild::Rows);
        }
        Action::Help => help::open(model),
        Action::Open => open_selected_row(model),
        Action::Details => text_pages::show_details(model),
        Action::Why => text_pages::show_why(model),
        Action::Logs => logs::open(model),
        Action::PauseScrolling => logs::toggle_hold(model),
        Action::Join => navigation::show(model, ScreenId::Join),
        Action::Matrix => navigation::show(model, ScreenId::Grants),
        Action::NextGrant | Action::PreviousGrant => select_adjacent_grant(model, action),
        Action::UsedBy => show_services_of_secret(model),
        Action::ShowHistory => show_audit_records(model),
        Action::Menu => model.overlay = Some(Overlay::Menu(0)),
        Action::Leak => show_leak(model),
        Action::Test => test_source_or_receiver(model),
        Action::WhoCanRead => show_secret_in_matrix(model),
        Action::Checks => navigation::show(model, ScreenId::Checks),
        Action::Start(command) if model.offers_demo() => model.effects.push(Effect::Start(command)),
        Action::Start(command) => {
            model.show_message(Level::Info, format!("run `wardroom {command}` in a shell to start it"));
        }
        Action::ToggleColumn => grants::toggle_column(model),
        Action::NextAuditView => navigation::next_audit_view(model),
        Action::NextRefused => select_next_refused_call(model),
        Action::ShowToken => reveal::open(model, RevealKind::Token(selection::token_role(model))),
        Action::ShowUnlockKey => reveal::open(model, RevealKind::UnlockKey),
        // This binding rotates whichever encryption key is selected, and the unlock key only by default.
        Action::Change(OperationId::RotateUnlockKey) => open_key_rotation(model),
        Action::Change(id) => operation::open_selected(model, id),
        Action::Mark => toggle_mark(model, list),
        Action::MarkAll => toggle_all_marks(model, list),
        Action::Edit => edit::open_selected_service(model),
        Action::EditSecret if selection::secret(model).is_some_and(is_config) => edit::open_selected_config(model),
        Action::EditSecret => operation::open_selected(model, OperationId::EditPolicy),
        Action::Toggle => grants::toggle(model),
        Action::Undo => grants::undo(model),
        Action::Plan => grants::open_plan(model),
        Action::Copy => copy_selection(model),
        Action::SlowMotion => toggle_slow_motion(model),
        // The id is not needed: the response to a status call is applied whenever it arrives.
        Action::Refresh => _ = model.call(Call::Status),
        // These only have a meaning on pages and prompts, or were handled before the key got here.
        Action::Redraw
        | Action::Suspend
        | Action::Quit
        | Action::Run
        | Action::Accept
        | Action::Clear
        | Action::Erase => {}
    }

    if list == ListId::MatrixSecrets {
        scroll_to_grants(model, action);
    }
}

/// Handles a key that has no action in the focused list. A capital letter may sort by a column. Any other key shows a
/// message that says what to press instead.
pub fn handle_unbound_key(model: &mut Model, key: Key) {
    let list = model.focused_list();
    if let Some(column) = column_to_sort_by(model, list, key) {
        return sort_focused_list(model, Sort::Column(column));
    }

    // `y` confirms a change, and users sometimes press it twice. Stay quiet about the second press, because the message
    // would cover the progress of that change.
    let shows_progress = model.last_change.as_ref().is_some_and(|change| change.is_visible(model.now_ms));
    if key == char_key('y') && shows_progress {
        return;
    }

    let advice = unbound_key_advice(model, list, key);
    model.show_message(Level::Info, format!("{} does nothing here; {advice}", key.name()));
}

/// Returns the column to sort by for this key, if any. As in k9s, a capital letter stands for the column whose title
/// starts with it. The first column is excluded, and so is a letter that changes the cluster in some other list.
fn column_to_sort_by(model: &Model, list: ListId, key: Key) -> Option<usize> {
    let letter = key.typed_char()?;
    if !letter.is_uppercase() || keymap::is_bound_to_change_anywhere(&model.options.keys, key) {
        return None;
    }
    let titles = lists::titles(model, list);
    (1..titles.len()).find(|column| titles[*column].starts_with(letter))
}

/// Says what to press instead of an unbound key. If the key had an action in earlier releases, names its current key.
fn unbound_key_advice(model: &Model, list: ListId, key: Key) -> String {
    let former_action = keymap::legacy::action(list, key);
    let offers = keymap::offers(model, keymap::list_context(model));
    let Some(Offer { keys, binding }) = offers.iter().find(|offer| Some(offer.binding.action) == former_action) else {
        return "press . (dot) to list the actions".to_owned();
    };
    let current_key = match keys.first() {
        Some(key) => key.name(),
        None => "the . menu".to_owned(),
    };
    format!("use {current_key} for \"{}\"", binding.label)
}

/// Turns the slow motion of a demo on or off. It needs no confirmation, because the same key undoes it.
fn toggle_slow_motion(model: &mut Model) {
    if !model.is_demo {
        return model.show_message(Level::Info, "slow motion works only in `wardroom demo` and in lessons");
    }
    let state = if model.is_in_slow_motion() { "off" } else { "on" };
    match Operation::from_lines(vec![["demo", "slow", state].map(str::to_owned).to_vec()]) {
        Ok(change) => operation::run_unconfirmed(model, change),
        Err(error) => model.show_message(Level::Warn, error.to_string()),
    }
}

/// Sorts the focused list. A second call with the same `sort` reverses the order, and a third restores the default.
fn sort_focused_list(model: &mut Model, sort: Sort) {
    model.list_mut(model.focused_list()).toggle_sort(sort);
    model.request_rebuild(Rebuild::Rows);
}

/// Marks or unmarks all rows, including the secrets inside collapsed groups.
fn toggle_all_marks(model: &mut Model, id: ListId) {
    let Some(list) = model.list(id) else { return };
    let has_folds = !list.prefixes.is_empty();
    if !has_folds {
        return model.list_mut(id).toggle_all_marks();
    }
    let secrets = model.secrets.iter().filter(|(_, entry)| !entry.is_config);
    let secret_ids = secrets.map(|(id, _)| id.clone()).collect();
    model.list_mut(id).toggle_marks(secret_ids);
    model.request_rebuild(Rebuild::Rows);
}

/// Marks or unmarks the selected row, and moves down. If that row is a collapsible group of secrets, all secrets in the
/// group are marked or unmarked.
fn toggle_mark(model: &mut Model, id: ListId) {
    let Some(list) = model.list(id) else { return };
    let has_folds = !list.prefixes.is_empty();
    let selected_key = list.selected.as_deref().unwrap_or_default();

    let is_fold_selected = list.prefixes.contains_key(selected_key);
    if is_fold_selected {
        let secret_ids = prefixes::secret_ids_in_fold(model, selected_key).cloned().collect();
        model.list_mut(id).toggle_marks(secret_ids);
    } else {
        model.list_mut(id).toggle_mark();
    }
    model.list_mut(id).step(1);

    // Each collapsible group has a copy of the marks inside it, which only a rebuild updates.
    if has_folds {
        model.request_rebuild(Rebuild::Rows);
    }
}

/// Opens the page that rotates the encryption key that is selected on the Keys screen. If the selection is neither a
/// disk key nor a secret's key, that is the unlock key.
fn open_key_rotation(model: &mut Model) {
    if selection::current(model).key == lists::access::keys::layers::MASTER {
        let text = "the master key is never rotated; you can rotate the keys that protect it";
        return model.show_message(Level::Info, text);
    }
    let row_key = if model.focused_list() == ListId::Keys { model.selected(ListId::Keys) } else { None };
    let rotation = match row_key.and_then(LayerKind::from_row_key) {
        Some(LayerKind::Disk { .. }) => OperationId::RotateDiskKeys,
        Some(LayerKind::Version) => OperationId::RotateSecret,
        _ => OperationId::RotateUnlockKey,
    };
    operation::open_selected(model, rotation);
}

/// Shows the audit log, filtered for the selected row. For a task or a node, this picks the view with all records,
/// because most of their records are confirmations of delivered files, which the default view collapses.
fn show_audit_records(model: &mut Model) {
    let Some(filter) = selection::history_filter(model) else {
        return model.show_message(Level::Info, "this row has no audit records of its own; press 7 to see all records");
    };
    let row = selection::current(model);
    let view = if row.task.is_some() || row.node.is_some() { AuditView::Everything } else { AuditView::People };
    navigation::show_filtered(model, ScreenId::Audit(view), &filter);
}

/// Runs `source test` or `alert test` for the selected source or receiver.
fn test_source_or_receiver(model: &mut Model) {
    let row = selection::current(model);
    let line = if let Some(source) = row.source {
        format!("source test {}", quoted(source.name()))
    } else if let Some(receiver) = row.receiver {
        format!("alert test {}", quoted(&receiver.name))
    } else {
        return;
    };
    command::run(model, &line);
}

/// Starts the command that is suggested to fix the selected row's problem. If the row is a finding (a detected problem)
/// without such a command, opens the row as `enter` would.
fn start_fix(model: &mut Model) {
    if let Some(command_line) = selection::fix(model) {
        // No command can repair a lost quorum from here.
        let is_quorum_fix =
            |finding: &ClusterFinding| finding.check == Check::Quorum && finding.command == command_line;
        if model.cluster.has_lost_quorum() && model.problems.iter().any(is_quorum_fix) {
            return operation::show_quorum_recovery(model);
        }
        // A step on the Leak screen may have to restart several services, which takes more than one command line.
        match lists::secrets::leak::restart_page(model) {
            Some(page) => operation::open(model, page),
            None => command::run(model, &command_line),
        }
    } else if selection::current(model).finding.is_some() {
        open_selected_row(model);
    } else {
        model.show_message(Level::Info, "there is no suggested fix for this row; press d for details");
    }
}

fn show_services_of_secret(model: &mut Model) {
    let Some(secret) = selection::secret(model) else { return };
    let filter = format!("secrets={}", secret.name);
    navigation::show_filtered(model, ScreenId::Services, &filter);
}

fn show_secret_in_matrix(model: &mut Model) {
    let Some(secret) = selection::secret(model) else { return };
    let secret_id = secret.id.clone();
    navigation::show_with_selection(model, ScreenId::Grants, &secret_id);
}

/// After the user has moved up or down to another secret in the grant matrix, selects the nearest service that is
/// granted this secret, so that the grant is in view. Does nothing while the user has unapplied edits.
fn scroll_to_grants(model: &mut Model, action: Action) {
    let is_vertical =
        matches!(action, Action::Down | Action::Up | Action::Top | Action::Bottom | Action::PageDown | Action::PageUp);
    if is_vertical
        && model.staged.is_empty()
        && let Some(position) = lists::services::grants::nearest_grant_column(model)
    {
        model.list_mut(ListId::Matrix).select_at(position);
    }
}

/// In the table of services and secrets, selects the next or previous service that is granted the selected secret.
fn select_adjacent_grant(model: &mut Model, action: Action) {
    if let Some(position) = lists::services::grants::adjacent_grant_column(model, action == Action::NextGrant) {
        model.list_mut(ListId::Matrix).select_at(position);
    }
}

/// Opens the Leak screen for the selected secret or version.
fn show_leak(model: &mut Model) {
    let secret = match selection::secret(model) {
        Some(secret) if !is_config(secret) => secret,
        _ => return model.show_message(Level::Info, "select the leaked secret, or type :leak to find it by its value"),
    };
    match leak::screen_of(secret, selection::current(model).version.unwrap_or(CURRENT_VERSION)) {
        Ok(screen) => navigation::show(model, screen),
        Err(report) => model.show_message(Level::Warn, report.message),
    }
}

/// Jumps to another day in the audit log, and selects that day's newest record. `is_later` picks the direction. Days
/// without records are skipped.
fn select_adjacent_day(model: &mut Model, is_later: bool) {
    let Some(list) = model.list(ListId::Audit) else { return };
    let Some(selected_key) = &list.selected else { return };
    let selected_day = day_of_row(model, selected_key);

    // The rows are sorted newest first.
    let position = if is_later {
        let first_row_of_selected_day = list.keys.partition_point(|key| day_of_row(model, key) > selected_day);
        let rows_of_later_days = &list.keys[..first_row_of_selected_day];
        let target_day = match rows_of_later_days.last() {
            Some(key) => day_of_row(model, key),
            None => selected_day,
        };
        list.keys.partition_point(|key| day_of_row(model, key) > target_day)
    } else {
        // The first row below those of the selected day.
        list.keys.partition_point(|key| day_of_row(model, key) >= selected_day)
    };
    model.list_mut(ListId::Audit).select_at(position);
}

/// Returns the start of the day on which this row's audit record was written, or 0 if the row has no record.
fn day_of_row(model: &Model, key: &str) -> i64 {
    match model.record_for_row(key) {
        Some(record) => start_of_day(record.at_ms),
        None => 0,
    }
}

/// Handles the left and right arrow keys. In most lists they scroll the columns. If there is nothing to scroll, they
/// move the focus to the neighbouring list, except that left collapses the enclosing group in the list of secrets.
fn move_sideways(model: &mut Model, list: ListId, action: Action) {
    let to_right = action == Action::Right;
    let step = if to_right { 1 } else { -1 };
    // Some screens, such as the grant matrix, lay out the items of a second list from left to right.
    if let Some(horizontal_axis) = lists::description(list).horizontal_list {
        return model.list_mut(horizontal_axis).step(step);
    }

    match list {
        ListId::Variables => {
            let environment_count = model.screen_cache.environments.names.len();
            model.list_mut(list).step_cell(step, environment_count);
        }
        ListId::Configs => config_text::compare_with_other_version(model, step),
        ListId::Logs => logs::scroll_sideways(model, to_right),
        ListId::Audit => select_adjacent_day(model, to_right),
        _ => {
            let has_scrolled = model.list_mut(list).scroll_sideways(to_right);
            if has_scrolled {
                return;
            }
            if list == ListId::Secrets && !to_right {
                close_enclosing_fold(model);
            } else {
                navigation::step_focus(model, step);
            }
        }
    }
}

/// Collapses the group of secrets that contains the selected row, and selects the group's row. This saves the user from
/// scrolling up to that row, which may be thousands of rows away.
fn close_enclosing_fold(model: &mut Model) {
    let name = match (selection::secret(model), prefixes::selected_fold(model)) {
        (Some(secret), _) => &secret.name,
        (None, Some(fold)) => &fold.text,
        (None, None) => return,
    };
    let Some(fold_key) = prefixes::enclosing_fold(model, name).map(|(key, _)| key.clone()) else { return };
    let list = model.list_mut(ListId::Secrets);
    list.open_folds.remove(&fold_key);
    list.select(&fold_key);
    model.request_rebuild(Rebuild::Rows);
}

/// Handles `enter` on a list. A collapsible row is expanded or collapsed. Any other row opens the screen that it leads
/// to or, if there is none, its details.
fn open_selected_row(model: &mut Model) {
    let list = model.list_mut(model.focused_list());
    let Some(key) = list.selected.clone() else { return };
    if key == FOLDED_ROWS_KEY {
        list.shows_folded_rows = !list.shows_folded_rows;
        return model.request_rebuild(Rebuild::Rows);
    }
    let is_group_of_records = list.folds.contains_key(&key);
    let is_group_of_secrets = list.prefixes.contains_key(&key);
    if is_group_of_records || is_group_of_secrets {
        let was_open = list.open_folds.remove(&key);
        if !was_open {
            list.open_folds.insert(key);
        }
        return model.request_rebuild(Rebuild::Rows);
    }

    match selection::destination(model) {
        Some(Destination::Screen(screen)) => navigation::show(model, screen),
        Some(Destination::Filtered(screen, filter)) => navigation::show_filtered(model, screen, &filter),
        Some(Destination::Row(screen, key)) => navigation::show_with_selection(model, screen, &key),
        Some(Destination::Part(screen, list)) => navigation::show_list(model, screen, list, ""),
        Some(Destination::UnlockKey) => reveal::open(model, RevealKind::UnlockKey),
        None => text_pages::show_details(model),
    }
}

fn copy_selection(model: &mut Model) {
    let Some(text) = text_to_copy(model) else {
        return model.show_message(Level::Info, "nothing is selected");
    };
    model.show_message(Level::Info, format!("'{text}' was sent to the terminal's clipboard, if it has one"));
    model.effects.push(Effect::Copy(text));
}

/// Returns what the copy key puts on the clipboard. On the leak screen, that is the selected step's SQL statement, if
/// it has one. Otherwise it is the command that fixes the selected row's problem, or else the row's name.
fn text_to_copy(model: &Model) -> Option<String> {
    if let Some(statement) = lists::secrets::leak::sql_statement(model) {
        return Some(statement);
    }
    // On the cluster map, the suggested fix may be for a problem that has nothing to do with the selected secret. So in
    // the map's list of secrets, copy the name.
    if model.focused_list() != ListId::Memory
        && let Some(fix) = selection::fix(model)
    {
        return Some(fix);
    }
    selection::name(model)
}

/// Selects the next audit record of a refused or failed call.
fn select_next_refused_call(model: &mut Model) {
    let Some(list) = model.list(ListId::Audit) else { return };
    let mut keys_below = list.keys.iter().skip(list.position().unwrap_or(0) + 1);
    let refused_key =
        keys_below.find(|key| model.record_for_row(key).is_some_and(|record| record.outcome != Outcome::Ok.as_str()));
    match refused_key.cloned() {
        Some(key) => model.list_mut(ListId::Audit).select(&key),
        None => model.show_message(Level::Info, "there are no older refused calls"),
    }
}

/// Turns read-only mode on or off. A viewer cannot turn it off, and nor can a session that was started with
/// `--read-only` (`Access::Locked`).
pub fn set_read_only(model: &mut Model, is_read_only: bool) {
    match model.access {
        Access::ReadWrite if is_read_only => model.access = Access::ReadOnly,
        Access::ReadOnly if !is_read_only => model.access = Access::ReadWrite,
        Access::Locked | Access::Viewer if !is_read_only => return model.warn_read_only(),
        _ => {}
    }
    let text = if is_read_only { "read-only: nothing can be changed from here" } else { "changes are allowed again" };
    model.show_message(Level::Info, text);
}
