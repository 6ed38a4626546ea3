//! Decides which actions to offer right now in the key bar (the screen's last line), the menu and the help.

use wardroom_api::v1::OperatorRole;
use wardroom_view::{Capabilities, keys};

use super::{Action, Binding, Context, bindings, current_context, rights, takes_text};
use crate::input::Key;
use crate::model::operation::LastKey;
use crate::model::{ListId, Model, OperationPage, Overlay, RevealKind, RevealStage, ScreenId};
use crate::operations::OperationId;
use crate::operations::catalog::{edit_config, rollback, unconfirmed_copies};
use crate::rows::{Selection, lists, selection};

/// An action that is available at the moment, with its keys.
pub struct Offer {
    pub keys: Vec<Key>,
    pub binding: &'static Binding,
}

/// Returns the actions that are available in a context, given the selected row and the user's rights.
pub fn offers(model: &Model, context: Context) -> Vec<Offer> {
    let bindings = bindings(&model.options.keys, context, model.is_read_only());
    let row = selection::current(model);
    bindings
        .into_iter()
        .filter(|(_, binding)| is_offered(model, context, &row, binding))
        .map(|(keys, binding)| Offer { keys, binding })
        .collect()
}

fn is_offered(model: &Model, context: Context, row: &Selection<'_>, binding: &'static Binding) -> bool {
    match context {
        Context::List(_) => applies(model, row, binding) && rights::is_allowed(model, binding),
        _ => true,
    }
}

/// Whether the action does something with the selected row.
fn applies(model: &Model, row: &Selection<'_>, binding: &Binding) -> bool {
    let view = &model.cluster;
    if let Action::Change(id) = binding.action
        && id.check_supported(view, model.is_demo).is_err()
    {
        return false;
    }
    if let Some(condition) = binding.condition {
        return condition(model, row);
    }

    // A fold is a row that stands for all secrets with a common name prefix. It is not a secret itself, so while it is
    // selected, an action has a target only if the user has marked some rows.
    let list = model.list(model.focused_list());
    let is_fold = list.is_some_and(|list| list.prefixes.contains_key(row.key));
    let has_selection = list.is_some_and(|list| list.selected.is_some());
    let has_marks = list.is_some_and(|list| !list.marked.is_empty());
    let has_target = has_selection && (!is_fold || has_marks);
    match binding.action {
        Action::Open | Action::Mark if is_fold => true,
        Action::Next | Action::Previous => lists::on_current_screen(model).filter(|list| list.is_focusable).count() > 1,
        Action::Open | Action::Details | Action::Mark | Action::EditSecret | Action::Edit | Action::Test => has_target,
        Action::Logs => selection::service_with_logs(model, row).is_some() && model.focused_list() != ListId::Logs,
        Action::Why => selection::can_explain(model),
        Action::ShowHistory => selection::history_filter(model).is_some(),
        Action::Copy => selection::fix(model).is_some() || selection::name(model).is_some(),
        Action::Fix => selection::fix(model).is_some(),
        Action::Leak if matches!(model.screen(), ScreenId::Leak { .. }) => false,
        Action::Leak => row.secret.is_some_and(|secret| !edit_config::is_config(secret)),
        Action::UsedBy | Action::WhoCanRead => row.secret.is_some(),
        Action::NextTab | Action::PreviousTab => model.screen().list_tabs(view).len() > 1,
        Action::Plan | Action::Undo => !model.staged.is_empty(),
        Action::Start(_) => model.offers_demo(),
        Action::ShowUnlockKey => keys::is_autolock_on(view) || Capabilities::of(view).always_has_unlock_key,
        Action::SortByName | Action::SortByAge | Action::SortByColumn | Action::ReverseOrder | Action::Columns => {
            lists::titles(model, model.focused_list()).len() > 1
        }
        Action::Change(OperationId::PauseOrResumeRotation | OperationId::CancelRotation) => {
            selection::is_rotating(model)
        }
        Action::Change(OperationId::RollBackSecret) => {
            selection::is_rotating(model) || row.secret.is_some_and(|secret| rollback::candidates(view, secret).is_ok())
        }
        Action::Change(OperationId::WriteOffCopies) => {
            row.secret.is_some_and(|secret| unconfirmed_copies::needs_write_off(view, secret))
        }
        Action::Change(OperationId::MuteOrUnmute) => selection::finding_to_mute(model).is_some(),
        Action::Change(OperationId::EndBackupSchedule) => {
            view.monitoring.as_ref().is_some_and(|monitoring| monitoring.backup_schedule.is_some())
        }
        Action::Change(OperationId::RemoveOperator | OperationId::EditOperator) => row.operator.is_some(),
        // An operator who signs in as a Unix user has no certificate or token to renew.
        Action::Change(OperationId::RenewOperator) => {
            row.operator.is_some_and(|operator| operator.unix_user.is_empty())
        }
        Action::Change(id) => has_target || id.needs_no_row(),
        _ => true,
    }
}

/// Returns the entries of the key bar at the bottom of the screen: a key, its binding and its current label. While a
/// text field has the focus, keys that would type a character are left out.
pub fn key_bar_entries(model: &Model) -> Vec<(Key, &'static Binding, &'static str)> {
    let context = current_context(model);
    let is_typing = takes_text(model);
    let row = selection::current(model);
    let mut entries = Vec::new();
    for (keys, binding) in bindings(&model.options.keys, context, model.is_read_only()) {
        let Some(key) = keys.iter().find(|key| !is_typing || key.typed_char().is_none()) else { continue };
        let label = bar_label(model, context, is_typing, binding);
        // Check the label first. This runs for every frame, and `is_offered` can be slow for the actions that appear
        // only in the menu, which have no label here.
        if !label.is_empty() && is_offered(model, context, &row, binding) {
            entries.push((*key, binding, label));
        }
    }
    entries
}

/// An empty label, which keeps a key out of the key bar at the bottom of the screen.
const NO_LABEL: &str = "";

/// Returns a key's label in the key bar. The label is empty if the key should not be shown there right now.
fn bar_label(model: &Model, context: Context, is_typing: bool, binding: &'static Binding) -> &'static str {
    let action = binding.action;
    let special_label = match context {
        Context::List(list) => list_label(model, list, binding),
        Context::Operation => model.operation.as_ref().and_then(|page| operation_label(page, action, is_typing)),
        Context::Prompt => prompt_label(model, action),
        Context::Reveal => reveal_label(model, action),
        Context::Text => text_page_label(model, action),
        Context::Columns | Context::Menu | Context::Lock => None,
    };
    match special_label {
        Some(label) => label,
        None if binding.is_on_bar => binding.label,
        None => NO_LABEL,
    }
}

/// Returns a special key bar label for a list's key, such as `resume` while a rotation is paused. `None` means that the
/// binding's usual label applies. A special label is shown even if the binding is normally only in the menu.
fn list_label(model: &Model, list: ListId, binding: &Binding) -> Option<&'static str> {
    match binding.action {
        // On the Keys screen, autolock and lock are only in the menu, where users would not think to look. So the menu
        // key's label names them.
        Action::Menu if list == ListId::Keys && !model.is_read_only() => Some("autolock, lock, more"),
        Action::Change(OperationId::MuteOrUnmute) if is_selected_finding_muted(model) => Some("unmute"),
        Action::SlowMotion if model.is_in_slow_motion() => Some("full speed"),
        Action::Fix if list == ListId::Variables => Some("set it"),
        Action::Change(OperationId::PauseOrResumeRotation) if binding.is_on_bar && is_rotation_paused(model) => {
            Some("resume")
        }
        Action::Change(OperationId::EditOperator) => match selection::current(model).operator {
            Some(operator) if operator.role() == OperatorRole::Runner => Some("team"),
            _ => Some("role and team"),
        },
        _ => None,
    }
}

fn is_selected_finding_muted(model: &Model) -> bool {
    selection::finding_to_mute(model).is_some_and(|finding| finding.mute.is_some())
}

/// Whether the selected secret has a rotation that is paused.
fn is_rotation_paused(model: &Model) -> bool {
    let Some(secret) = selection::secret(model) else { return false };
    model.cluster.rotation_of_secret(&secret.id).is_some_and(|rotation| rotation.paused)
}

/// Returns a special key bar label for a key on an operation's page, such as `check again` after a refused plan. `None`
/// means that the binding's usual label applies.
fn operation_label(state: &OperationPage, action: Action, is_typing: bool) -> Option<&'static str> {
    let form = &state.page.form;
    let asks_for_name = state.name_to_confirm().is_some();
    let awaits_enter = state.may_start_value_early() || state.last_key == LastKey::Stray;
    let plan_verb = match &state.plan {
        Some(_) if state.operation.is_ok() && state.page.has_own_wording => Some(state.page.verb),
        Some(page_plan) if state.operation.is_ok() => Some(page_plan.plan.verb),
        _ => None,
    };
    match action {
        Action::Run | Action::Next if state.running_job.is_some() => Some(NO_LABEL),

        Action::Next if form.fields.is_empty() => Some(NO_LABEL),
        Action::Next if form.focused_path().is_some() => Some("complete"),

        Action::Accept if asks_for_name && state.is_refused() => Some("check again"),
        Action::Accept if asks_for_name => Some(plan_verb.unwrap_or("run it")),
        Action::Accept if let Some(list) = form.focused_list() => {
            Some(if list.ticked.as_ref().is_some_and(|ticked| !ticked.is_empty()) { "continue" } else { "choose" })
        }
        Action::Accept if is_typing || (form.focused_field().is_some() && state.operation.is_err()) => Some("continue"),
        Action::Accept if awaits_enter => Some("continue"),

        Action::Run if awaits_enter => Some(NO_LABEL),
        Action::Run if state.is_refused() => Some("check again"),
        Action::Run if needs_more_input(state) => Some(NO_LABEL),
        Action::Run => Some(plan_verb.unwrap_or(NO_LABEL)),

        // On a choice with an option that starts with `c`, that key jumps to the option instead of copying.
        Action::Copy if !state.has_command_line() || form.searches_with_letter('c', false) => Some(NO_LABEL),
        _ => None,
    }
}

/// Whether the user must still correct a passphrase or a path, or enter a value, before the operation can run.
fn needs_more_input(state: &OperationPage) -> bool {
    state.page.passphrase_problem().is_some() || state.existing_file_error().is_some() || state.lacks_value()
}

/// Returns the label of a key in a prompt, if the kind of prompt changes it. `None` means the usual label.
fn prompt_label(model: &Model, action: Action) -> Option<&'static str> {
    let search_label = match &model.overlay {
        Some(Overlay::Filter(ListId::Logs, _) | Overlay::Page(_)) => Some("find"),
        Some(Overlay::Filter(..)) => Some("keep the filter"),
        _ => None,
    };
    match action {
        Action::Accept => search_label,
        // A search or a filter has no completion.
        Action::Next if search_label.is_some() => Some(NO_LABEL),
        _ => None,
    }
}

/// Returns the label of a key on the page that reveals a token or an unlock key. `None` means the usual label.
fn reveal_label(model: &Model, action: Action) -> Option<&'static str> {
    let Some(Overlay::Reveal(reveal)) = &model.overlay else { return None };
    let is_revealed = matches!(reveal.stage, RevealStage::Open { .. });
    let is_join_token = matches!(reveal.kind, RevealKind::Token(_));
    match action {
        Action::Copy if !is_revealed => Some(NO_LABEL),
        // This key switches between the worker's and the manager's join token, and only while the token is hidden.
        Action::Next if !is_join_token || is_revealed => Some(NO_LABEL),
        Action::Run if is_revealed && reveal.kind == RevealKind::UnlockKey => Some("confirm that you saved it"),
        Action::Run if is_revealed || reveal.kind == RevealKind::RunnerToken => Some(NO_LABEL),
        _ => None,
    }
}

/// Returns an empty label for the link keys if the text page has no links, and for the scroll key if all its lines fit
/// on the screen. `None` means that the binding's usual label applies.
fn text_page_label(model: &Model, action: Action) -> Option<&'static str> {
    let Some(Overlay::Page(page)) = &model.overlay else { return None };
    let screen_width = usize::from(model.size.width);
    let margins = 2;
    match action {
        Action::Next | Action::Open if page.links.is_empty() => Some(NO_LABEL),
        Action::Right if page.lines.iter().all(|line| line.width() + margins <= screen_width) => Some(NO_LABEL),
        _ => None,
    }
}
