//! Collects the user's edits in the grant matrix (the grid of services and secrets). The edits are only staged in the
//! model at first, and are later sent together as one change.

use wardroom_api::v1::Grant;

use crate::model::{Level, ListId, Model};
use crate::operations::catalog::grant_secret;
use crate::operations::{GrantCell, GrantEdit};
use crate::rows::lists;

fn selected_pair(model: &Model) -> Option<GrantCell> {
    let (service, secret) = lists::services::grants::selected_pair(model)?;
    Some(GrantCell::new(&service.id, &secret.id))
}

/// Whether the cluster currently grants the pair's secret to the pair's service.
fn is_granted(model: &Model, pair: &GrantCell) -> bool {
    let Some(service) = model.cluster.services.get(&pair.service_id) else { return false };
    let Some(spec) = &service.spec else { return false };
    spec.grants.iter().any(|grant| grant.secret_id == pair.secret_id)
}

/// A grant with default values: readable by all users in the task, in a file with the secret's name.
fn default_grant(model: &Model, pair: &GrantCell) -> Grant {
    let name = model.cluster.secrets.get(&pair.secret_id).map_or_default(|secret| secret.name.clone());
    Grant {
        secret_id: pair.secret_id.clone(),
        target: name.clone(),
        secret_name: name,
        mode: grant_secret::DEFAULT_MODE,
        ..Grant::default()
    }
}

/// Marks the selected secret to be granted to the selected service, or to be taken from it if it is granted already. If
/// the pair is marked already, removes the mark. Nothing is sent to the cluster yet.
pub fn toggle(model: &mut Model) {
    let Some(pair) = selected_pair(model) else { return };
    let was_staged = model.staged.remove(&pair).is_some();
    if !was_staged {
        stage_opposite(model, pair);
    }
}

/// Marks this grant to be removed if the cluster has it, and to be added otherwise. Nothing is sent to the cluster yet.
fn stage_opposite(model: &mut Model, pair: GrantCell) {
    let edit = if is_granted(model, &pair) { GrantEdit::Remove } else { GrantEdit::Add(default_grant(model, &pair)) };
    model.staged.insert(pair, edit);
}

/// Marks the selected secret to be granted to all listed services that lack it, if the selected service lacks it.
/// Otherwise marks it to be taken from all that have it. If the selected service already has such a mark, removes the
/// marks of those services instead.
pub fn toggle_column(model: &mut Model) {
    let Some(selected) = selected_pair(model) else { return };
    let Some(services) = model.list(ListId::Matrix) else { return };
    let is_selected_granted = is_granted(model, &selected);
    let was_staged = model.staged.contains_key(&selected);

    let pairs = services.keys.iter().map(|service_id| GrantCell::new(service_id, &selected.secret_id));
    let pairs_in_same_state: Vec<GrantCell> =
        pairs.filter(|pair| is_granted(model, pair) == is_selected_granted).collect();
    for pair in pairs_in_same_state {
        if was_staged {
            model.staged.remove(&pair);
        } else {
            stage_opposite(model, pair);
        }
    }
}

/// Discards the user's unsent addition or removal of the grant between the selected service and secret.
pub fn undo(model: &mut Model) {
    if let Some(pair) = selected_pair(model) {
        model.staged.remove(&pair);
    }
}

/// Opens the page that sends all grants that the user has marked for adding or removing, as one change.
pub fn open_plan(model: &mut Model) {
    if model.staged.is_empty() {
        return model.show_message(Level::Info, "nothing is marked yet: space adds or removes a grant");
    }
    super::open(model, grant_secret::staged_page());
}

/// Drops the user's unapplied edits in the grant matrix that have become pointless, and says so in a message. That
/// happens if someone else has made the same change, or has removed the service or the secret.
pub fn drop_outdated_edits(model: &mut Model) {
    let mut staged = std::mem::take(&mut model.staged);
    let previous_count = staged.len();
    staged.retain(|pair, edit| is_still_applicable(model, pair, edit));
    let dropped_count = previous_count - staged.len();
    model.staged = staged;

    if dropped_count > 0 {
        let text = format!(
            "{dropped_count} of your marks were cleared: those changes are already applied or no longer possible"
        );
        model.show_message(Level::Info, text);
    }
}

/// Whether the service and the secret still exist, and the staged edit would still change something.
fn is_still_applicable(model: &Model, pair: &GrantCell, edit: &GrantEdit) -> bool {
    if !model.cluster.services.contains_key(&pair.service_id) || !model.cluster.secrets.contains_key(&pair.secret_id) {
        return false;
    }
    match edit {
        GrantEdit::Add(_) => !is_granted(model, pair),
        GrantEdit::Remove => is_granted(model, pair),
    }
}
