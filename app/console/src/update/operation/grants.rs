//! Stages changes in the matrix of grants until they are sent as one plan.

use wardroom_api::v1::Grant;

use crate::model::{Level, ListId, Model};
use crate::operations::catalog::grant_secret;
use crate::operations::{Edit, Pair};
use crate::rows::lists;

fn selected(model: &Model) -> Option<Pair> {
    let (service, secret) = lists::services::grants::selected_pair(model)?;
    Some(Pair::new(&service.id, &secret.id))
}

fn granted(model: &Model, pair: &Pair) -> Option<Grant> {
    let spec = model.cluster.services.get(&pair.service_id)?.spec.as_ref()?;
    spec.grants.iter().find(|grant| grant.secret_id == pair.secret_id).cloned()
}

/// A grant with default values: readable by all users in the task, in a file with the secret's name.
fn default_grant(model: &Model, pair: &Pair) -> Grant {
    let name = model.cluster.secrets.get(&pair.secret_id).map_or_else(String::new, |secret| secret.name.clone());
    Grant {
        secret_id: pair.secret_id.clone(),
        target: name.clone(),
        secret_name: name,
        mode: 0o444,
        ..Grant::default()
    }
}

/// Marks the pair: withdraws a granted secret, or grants it otherwise. The second call removes the mark.
pub fn toggle(model: &mut Model) {
    let Some(pair) = selected(model) else { return };
    if model.staged.remove(&pair).is_none() {
        mark(model, pair);
    }
}

fn mark(model: &mut Model, pair: Pair) {
    let edit = match granted(model, &pair) {
        Some(_) => Edit::Remove,
        None => Edit::Add(default_grant(model, &pair)),
    };
    model.staged.insert(pair, edit);
}

/// Does the same for every shown service that is like the selected one: it has the secret, or it has not.
pub fn toggle_column(model: &mut Model) {
    let (Some(chosen), Some(services)) = (selected(model), model.list(ListId::Matrix)) else { return };
    let has_secret = granted(model, &chosen).is_some();
    let was_marked = model.staged.contains_key(&chosen);
    let pairs = services.keys.iter().map(|service| Pair::new(service, &chosen.secret_id));
    let alike: Vec<Pair> = pairs.filter(|pair| granted(model, pair).is_some() == has_secret).collect();
    for pair in alike {
        if was_marked {
            model.staged.remove(&pair);
        } else {
            mark(model, pair);
        }
    }
}

pub fn undo(model: &mut Model) {
    if let Some(pair) = selected(model) {
        model.staged.remove(&pair);
    }
}

/// Opens the page that sends all marks as one change.
pub fn plan(model: &mut Model) {
    if model.staged.is_empty() {
        return model.show_message(Level::Info, "nothing is marked yet: space adds or removes a grant");
    }
    super::open(model, grant_secret::staged_page());
}

/// Removes marks that the cluster has already applied or cannot apply any more.
pub fn drop_outdated_marks(model: &mut Model) {
    let mut staged = std::mem::take(&mut model.staged);
    let count = staged.len();
    staged.retain(|pair, edit| {
        let known = model.cluster.services.contains_key(&pair.service_id)
            && model.cluster.secrets.contains_key(&pair.secret_id);
        match (edit, granted(model, pair)) {
            _ if !known => false,
            (Edit::Add(_), now) => now.is_none(),
            (Edit::Remove, now) => now.is_some(),
        }
    });
    let dropped = count - staged.len();
    model.staged = staged;
    if dropped > 0 {
        model.show_message(
            Level::Info,
            format!("{dropped} of your marks were cleared: those changes are already applied or no longer possible"),
        );
    }
}
