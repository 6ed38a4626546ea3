//! Describes the list from which the user picks a secret on the Keys screen, to see which keys protect its value. The
//! screen shows only the selected secret, never the list itself.

use wardroom_api::v1::Secret;

use crate::model::{List, ListId, Model};
use crate::rows::lists::secrets::search;
use crate::rows::{Description, Table};
use crate::widgets::{Column, plain};

pub static VALUES: Description =
    Description { keeps_selection: true, is_focusable: false, set_rows, ..Description::new(table) };

/// How many secrets at the top of the list are searched for a good example to show first.
const EXAMPLE_CANDIDATES_MAX: usize = 50;
/// The maximum length of the unfiltered list. Nobody steps through more secrets than this, and listing 100,000 would
/// make the screen slow. The user can find the others with a filter.
const LISTED_MAX: usize = 1_000;

/// Returns the secret whose keys the screen shows.
pub fn selected_secret(model: &Model) -> Option<&Secret> {
    model.cluster.secrets.get(model.selected(ListId::KeyValues)?)
}

fn table(model: &Model) -> Table<'_> {
    Table::from_cell_fn(vec![Column::untitled()], |id, _| Some(plain(&model.cluster.secrets.get(id)?.name).into()))
}

/// Lists the secrets that workers have in memory before the others. Configs are listed only if a filter matches them.
fn set_rows(model: &Model, id: ListId, list: &mut List, max_rows: usize) {
    if !list.filter.is_empty() {
        search::set_rows(model, id, list, max_rows);
        return;
    }
    let in_memory = model.secrets.iter().filter(|(_, entry)| !entry.is_config && entry.is_in_memory);
    let others = model.secrets.iter().filter(|(_, entry)| !entry.is_config && !entry.is_in_memory);
    let mut keys: Vec<String> = in_memory.chain(others).take(LISTED_MAX).map(|(id, _)| id.clone()).collect();

    // A secret that the user has found with a filter stays selected after the filter is cleared, even if it is not
    // among the first `LISTED_MAX`.
    if let Some(selected) = &list.selected
        && keys.len() == LISTED_MAX
        && !keys.contains(selected)
        && model.cluster.secrets.contains_key(selected)
    {
        keys.push(selected.clone());
    }
    // A secret with several versions makes a better example, because it has more keys to show. Move the first such
    // secret to the top.
    if let Some(index) = keys.iter().take(EXAMPLE_CANDIDATES_MAX).position(|id| is_in_use_and_rotated(model, id)) {
        keys[..=index].rotate_right(1);
    }
    list.set_keys(keys, model.secrets.ids.len() - model.secrets.config_count());
}

fn is_in_use_and_rotated(model: &Model, secret_id: &str) -> bool {
    let has_files = model.states.files_of_secret(secret_id).total() > 0;
    has_files && model.cluster.secrets.get(secret_id).is_some_and(|secret| secret.versions.len() > 1)
}
