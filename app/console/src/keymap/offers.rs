//! Decides which actions are offered now: on the last line, in the menu and in the help.

use wardroom_api::v1::OperatorRole;
use wardroom_view::{Capabilities, keys};

use super::{Action, Binding, Context, bindings, context, rights, takes_text};
use crate::input::Key;
use crate::model::{ListId, Model, Overlay, RevealKind, RevealStage, ScreenId};
use crate::operations::OperationId;
use crate::operations::catalog::{edit_config, rollback, unconfirmed_copies};
use crate::rows::{Selection, lists, selection};

/// An action that does something here, with its keys.
pub struct Offer {
    pub keys: Vec<Key>,
    pub binding: &'static Binding,
}

pub fn offers(model: &Model, context: Context) -> Vec<Offer> {
    let all = bindings(&model.options.keys, context, model.read_only()).into_iter();
    let row = selection::of(model);
    let useful = all.filter(|(_, binding)| is_offered(model, context, &row, binding));
    useful.map(|(keys, binding)| Offer { keys, binding }).collect()
}

fn is_offered(model: &Model, context: Context, row: &Selection<'_>, binding: &'static Binding) -> bool {
    !matches!(context, Context::List(_)) || (applies(model, row, binding) && rights::may(model, binding))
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
    // The row of a fold is no object, but the rows that are marked are.
    let list = model.list(model.focused());
    let is_fold = list.is_some_and(|list| list.prefixes.contains_key(row.key));
    let has_row = || list.is_some_and(|list| list.selected.is_some() && !(is_fold && list.marked.is_empty()));
    match binding.action {
        Action::Open | Action::Mark if is_fold => true,
        Action::Next | Action::Previous => lists::shown(model).filter(|list| list.is_part).count() > 1,
        Action::Open | Action::Details | Action::Mark | Action::EditSecret | Action::Edit | Action::Test => has_row(),
        Action::Logs => row.service.is_some() && model.focused() != ListId::Logs,
        Action::Why => selection::can_explain(model),
        Action::AuditOf => selection::history_filter(model).is_some(),
        Action::Copy => selection::fix(model).is_some() || selection::name(model).is_some(),
        Action::Fix => selection::fix(model).is_some(),
        Action::Leak if matches!(model.screen(), ScreenId::Leak { .. }) => false,
        Action::Leak => row.secret.is_some_and(|secret| !edit_config::is_config(secret)),
        Action::UsedBy | Action::WhoCanRead => row.secret.is_some(),
        Action::NextTab | Action::PreviousTab => model.screen().list_tabs(view).len() > 1,
        Action::Plan | Action::Undo => !model.staged.is_empty(),
        Action::Start(_) => model.is_first_visit(),
        Action::ShowUnlockKey => keys::autolock(view) || Capabilities::of(view).always_has_unlock_key,
        Action::SortByName | Action::SortByAge | Action::SortByColumn | Action::ReverseOrder | Action::Columns => {
            lists::titles(model, model.focused()).len() > 1
        }
        Action::Change(OperationId::PauseOrResumeRotation | OperationId::CancelRotation) => selection::rotates(model),
        Action::Change(OperationId::RollBackSecret) => {
            selection::rotates(model) || row.secret.is_some_and(|secret| rollback::candidates(view, secret).is_ok())
        }
        Action::Change(OperationId::WriteOffCopies) => {
            row.secret.is_some_and(|it| unconfirmed_copies::needs_write_off(view, it))
        }
        Action::Change(OperationId::MuteOrUnmute) => selection::finding_to_mute(model).is_some(),
        Action::Change(OperationId::EndBackupSchedule) => {
            view.monitoring.as_ref().is_some_and(|it| it.backup_schedule.is_some())
        }
        Action::Change(OperationId::RemoveOperator | OperationId::EditOperator) => row.operator.is_some(),
        Action::Change(OperationId::RenewOperator) => row.operator.is_some_and(|it| it.unix_user.is_empty()),
        Action::Change(id) => has_row() || id.needs_no_row(),
        _ => true,
    }
}

/// Returns the keys for the last line: the first key of each binding, and its label. While a text field has the focus,
/// only keys that type no character are offered.
pub fn bar(model: &Model) -> Vec<(Key, Action, &'static str)> {
    let context = context(model);
    let typing = takes_text(model);
    let row = selection::of(model);
    let mut shown = Vec::new();
    for (keys, binding) in bindings(&model.options.keys, context, model.read_only()) {
        let Some(key) = keys.iter().find(|key| !typing || key.typed().is_none()) else { continue };
        let label = label(model, context, typing, binding);
        // This runs for each frame, so the conditions of what only the menu offers are not tested.
        if !label.is_empty() && is_offered(model, context, &row, binding) {
            shown.push((*key, binding.action, label));
        }
    }
    shown
}

/// The label of a key on the last line. Empty if the key does nothing now, or is not shown there.
fn label(model: &Model, context: Context, typing: bool, binding: &'static Binding) -> &'static str {
    let page = model.operation.as_ref();
    let verb = page.and_then(|page| Some(page.plan.as_ref().filter(|_| page.operation.is_ok())?.plan.verb));
    let is_refused = page.is_some_and(|page| page.is_refused());
    let named = page.is_some_and(|page| page.name_to_confirm().is_some());
    let shown = match &model.overlay {
        Some(Overlay::Shown(shown)) => Some((shown.what, matches!(shown.stage, RevealStage::Open { .. }))),
        _ => None,
    };
    let searches = match &model.overlay {
        Some(Overlay::Filter(ListId::Logs, _) | Overlay::Page(_)) => Some("find"),
        Some(Overlay::Filter(..)) => Some("keep the filter"),
        _ => None,
    };
    let text = if let Some(Overlay::Page(text)) = &model.overlay { Some(text) } else { None };
    let is_wide = || text.is_some_and(|text| text.lines.iter().any(|line| line.width() + 2 > model.size.width.into()));
    let rotation = || model.cluster.rotation_of_secret(&selection::secret(model)?.id);
    let is_paused = || binding.is_on_bar && rotation().is_some_and(|rotation| rotation.paused);
    match (context, binding.action) {
        (Context::Change, Action::Run | Action::Next) if page.is_some_and(|page| page.sent.is_some()) => "",
        (Context::Change, Action::Next) if page.is_some_and(|page| page.page.form.fields.is_empty()) => "",
        // Nobody would guess that these two are in the menu.
        (Context::List(ListId::Keys), Action::Menu) if !model.read_only() => "autolock, lock, more",
        (Context::Change, Action::Accept) if named && is_refused => "check again",
        (Context::Change, Action::Accept) if named => verb.unwrap_or("run it"),
        (Context::Change, Action::Accept) if typing => "continue",
        (Context::Change, Action::Next) if page.is_some_and(|page| page.page.form.focused_path().is_some()) => {
            "complete"
        }
        // Without a complete form, or with a plan that says no, there is nothing to run.
        (Context::Change, Action::Run) if is_refused => "check again",

        (Context::Change, Action::Run) if page.is_some_and(|page| page.page.passphrase_problem().is_some()) => "",
        (Context::Change, Action::Run) if page.is_some_and(|page| page.taken_path().is_some()) => "",
        (Context::Change, Action::Run) if page.is_some_and(|page| page.lacks_value()) => "",
        (Context::Change, Action::Copy)
            if page.is_some_and(|page| !page.has_command_line() || page.page.form.claims('c')) =>
        {
            ""
        }
        (Context::Change, Action::Run) => verb.unwrap_or_default(),
        (Context::Line, Action::Accept) => searches.unwrap_or(binding.word),
        (Context::Line, Action::Next) if searches.is_some() => "",
        (Context::Shown, Action::Copy) if shown.is_some_and(|(_, open)| !open) => "",
        // Only join tokens come in pairs.
        (Context::Shown, Action::Next) if !matches!(shown, Some((RevealKind::Token(_), false))) => "",
        (Context::Shown, Action::Run) if shown == Some((RevealKind::UnlockKey, true)) => "confirm that you saved it",
        (Context::Shown, Action::Run) if shown.is_some_and(|(what, open)| open || what == RevealKind::RunnerToken) => {
            ""
        }
        (Context::Text, Action::Next | Action::Open) if text.is_none_or(|text| text.links.is_empty()) => "",
        (_, Action::Change(OperationId::MuteOrUnmute))
            if selection::finding_to_mute(model).is_some_and(|finding| finding.mute.is_some()) =>
        {
            "unmute"
        }
        (_, Action::SlowMotion) if model.is_in_slow_motion() => "full speed",
        (Context::List(ListId::Variables), Action::Fix) => "set it",
        (_, Action::Change(OperationId::PauseOrResumeRotation)) if is_paused() => "resume",
        (_, Action::Change(OperationId::EditOperator)) => match selection::of(model).operator {
            Some(operator) if operator.role() == OperatorRole::Runner => "team",
            _ => "role and team",
        },
        (Context::Text, Action::Right) if !is_wide() => "",
        _ if binding.is_on_bar => binding.word,
        _ => "",
    }
}
