//! Describes the list of secrets from which the value inside the layers of keys is chosen. It is never drawn as a list.

use wardroom_api::v1::Secret;

use crate::model::secret_order::Entry;
use crate::model::{List, ListId, Model};
use crate::rows::lists::secrets::search;
use crate::rows::{Description, Table};
use crate::widgets::{Column, plain};

pub static VALUES: Description =
    Description { keeps_selection: true, is_part: false, set_rows, ..Description::new(table) };

/// The number of secrets among which the first one is chosen.
const CANDIDATES: usize = 50;
/// Nobody steps through more secrets than this, and listing 100,000 would delay the screen. A filter finds the others.
const LISTED_MAX: usize = 1_000;

pub fn chosen(model: &Model) -> Option<&Secret> {
    model.cluster.secrets.get(model.selected(ListId::KeyValues)?)
}

fn table(model: &Model) -> Table<'_> {
    Table::of_cells(vec![Column::untitled()], |id, _| Some(plain(&model.cluster.secrets.get(id)?.name).into()))
}

/// Lists the secrets that are in use before the others. Only a filter finds configs.
fn set_rows(model: &Model, id: ListId, list: &mut List, most: usize) {
    if !list.filter.is_empty() {
        return search::set_rows(model, id, list, most);
    }
    let secrets = || model.secrets.iter().filter(|(_, entry)| !entry.is_config);
    let is_in_use = |(_, entry): &(&String, &Entry)| entry.is_held;
    let ordered = secrets().filter(is_in_use).chain(secrets().filter(|secret| !is_in_use(secret)));
    let mut keys: Vec<String> = ordered.take(LISTED_MAX).map(|(id, _)| id.clone()).collect();
    // What a filter has found stays selected.
    if let Some(selected) = &list.selected
        && keys.len() == LISTED_MAX
        && !keys.contains(selected)
        && model.cluster.secrets.contains_key(selected)
    {
        keys.push(selected.clone());
    }
    // A secret that was rotated has more keys to show, so the list begins with one.
    let was_rotated = |id: &String| {
        model.states.files(id).sum() > 0 && model.cluster.secrets.get(id).is_some_and(|it| it.versions.len() > 1)
    };
    if let Some(at) = keys.iter().take(CANDIDATES).position(was_rotated) {
        keys[..=at].rotate_right(1);
    }
    list.set_keys(keys, model.secrets.all.len() - model.secrets.config_count());
}
