//! Describes the list beside the map, which shows the secrets that workers have in memory. If there are many, they are
//! grouped by the prefixes of their names.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use wardroom_api::v1::{RotationCause, Secret};
use wardroom_spec::config_name::{CONFIG_PREFIX, display_name};
use wardroom_view::format;
use wardroom_view::secret_index::FileCounts;
use wardroom_view::secrets::{self, SecretState};

use super::files::{self, FileState};
use super::overview;
use crate::model::map::SecretGroup;
use crate::model::screen_cache::ScreenCache;
use crate::model::size::WIDE;
use crate::model::{List, ListId, Model, ScreenId, Tab};
use crate::rows::binding::Binding;
use crate::rows::lists::actions;
use crate::rows::lists::secrets::{search, secret};
use crate::rows::{Cell, Description, Destination, Selection, Table, cells};
use crate::theme::symbol;
use crate::widgets::{Column, SafeText, Text, dim, plain};

/// If more secrets than this are in memory, the list groups them by name prefix. This is also the maximum number of
/// groups. With more groups, grouping does not help, so the secrets are listed one by one after all.
const ROWS_MAX: usize = 60;
/// When the list groups secrets by name prefix, up to this many that are being rotated or erased get their own rows.
const ABOVE_GROUPS_MAX: usize = 8;
/// A secret with at most this many files gets one symbol per file in the `FILES` column.
const DOTS_MAX: usize = 7;
/// A rotating secret with more files than this gets a count instead of a progress bar. The bar needs the state of every
/// file, and a secret may have thousands.
const PROGRESS_BAR_FILES_MAX: usize = 200;
/// The width of a rotation's progress bar. It equals the width of the heading `FILES`, so the bar does not widen that
/// column at the expense of the names.
const PROGRESS_BAR_WIDTH: usize = 5;
/// The maximum width of the name prefix in a group's row. The number of secrets follows the prefix, and has to fit too.
const PREFIX_WIDTH_MAX: usize = 14;
/// On the narrowest map, a longer name is cut.
const NAME_WIDTH_MAX: usize = 20;

pub static MEMORY: Description = Description {
    tabs: &[Tab::new(1, "Map", ScreenId::Cluster)],
    keeps_selection: true,
    gather,
    set_rows,
    initial_row: initial_secret_id,
    select: secret::select,
    open,
    fix: |model, _| overview::first_fix(model),
    actions: &[
        overview::TRY_DEMO,
        overview::LESSONS,
        actions::OPEN,
        actions::ROTATE_SECRET,
        actions::PAUSE_ROTATION,
        actions::SERVICE_LOGS,
        actions::REVOKE_SECRET,
        actions::SHOW_LEAK,
        actions::CREATE_SECRET,
        actions::GRANT_TO_SERVICE,
        actions::ROLL_BACK_SECRET,
        actions::EDIT_SECRET,
        actions::FIND_LEAK,
        actions::PRUNE_SECRET,
        actions::WRITE_OFF_COPIES,
        actions::REMOVE_SECRET,
        actions::USED_BY,
        actions::WHO_CAN_READ,
        actions::BREAK_NODE,
        Binding { label: "", is_on_bar: false, help: "open the fix for the first finding", ..actions::FIX },
        Binding { label: "", is_on_bar: false, help: "mute the first finding", ..actions::MUTE },
        overview::BACK_UP,
        overview::ALL_CHECKS,
    ],
    ..Description::new(table)
};

/// Returns the selected secret, whose files the map highlights.
pub fn highlighted_secret(model: &Model) -> Option<&Secret> {
    model.cluster.secrets.get(model.selected(ListId::Memory)?)
}

/// Counts the secrets and configs that the list omits because no worker has them. The list omits nothing while it is
/// filtered or sorted, or while no secret is in memory at all.
pub fn omitted_count(model: &Model) -> usize {
    let in_memory_count = model.secrets.in_memory_ids.len() + model.screen_cache.map.only_in_templates.len();
    let Some(list) = model.list(ListId::Memory) else { return 0 };
    if in_memory_count == 0 || !is_unfiltered_and_unsorted(model, list) {
        return 0;
    }
    // The selected secret stays listed after its last file is erased.
    let is_kept = list.selected.as_ref().is_some_and(|id| {
        model.cluster.secrets.contains_key(id)
            && model.states.files_of_secret(id).total() == 0
            && !model.screen_cache.map.only_in_templates.contains(id)
    });
    model.cluster.secret_count().saturating_sub(in_memory_count + usize::from(is_kept))
}

fn is_unfiltered_and_unsorted(model: &Model, list: &List) -> bool {
    list.filter.is_empty() && list.sort.is_none() && !model.problems_only
}

fn secret_name<'a>(model: &'a Model, id: &str) -> &'a str {
    model.cluster.secrets.get(id).map_or_default(|secret| secret.name.as_str())
}

fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    screen_cache.map.only_in_templates = only_in_templates(model);
    if model.secrets.in_memory_ids.len() > ROWS_MAX {
        screen_cache.map.groups = secret_groups(model);
    }
}

/// Returns the ids of the secrets that workers have only as values inserted into template files, not as their own
/// files.
fn only_in_templates(model: &Model) -> BTreeSet<String> {
    let insertions = model.cluster.insertions.values().filter(|insertion| secrets::may_be_in_memory(insertion));
    let secret_ids = insertions.map(|insertion| &insertion.secret_id);
    secret_ids.filter(|id| model.states.files_of_secret(id).total() == 0).cloned().collect()
}

/// Groups the secrets that are in memory by the first word in which their names differ. For example, `prod_db_user` and
/// `prod_pay_key` go into the groups `prod_db_` and `prod_pay_`.
///
/// Returns no groups if there would be too many. At least one secret must be in memory.
fn secret_groups(model: &Model) -> Vec<SecretGroup> {
    let ids = &model.secrets.in_memory_ids;
    // The ids are sorted by name, so all names share the common prefix of the first and the last one.
    let common_length =
        format::common_prefix_len([secret_name(model, &ids[0]), secret_name(model, &ids[ids.len() - 1])]);
    let name_at = |index: usize| secret_name(model, &ids[index]);
    let mut ranges = Vec::new();
    let has_few_groups = group_by_word(&name_at, 0..ids.len(), common_length, &mut ranges);
    if !has_few_groups {
        return Vec::new();
    }
    let groups = ranges.into_iter().map(|(prefix, range)| SecretGroup {
        prefix: prefix.to_owned(),
        first_id: ids[range.start].clone(),
        count: range.len(),
        files: ids[range].iter().map(|id| file_counts(model, id)).fold(FileCounts::default(), FileCounts::plus),
    });
    groups.collect()
}

/// Groups the sorted names at the indexes in `range` by [`group_prefix`], and appends each prefix with its indexes to
/// `groups`. `name_at` looks up the name at an index. Stops and returns false once there are over `ROWS_MAX` groups.
///
/// It halves the range until the first and the last name have the same prefix. All names between them then have that
/// prefix too, so most names are never looked up.
fn group_by_word<'a>(
    name_at: &dyn Fn(usize) -> &'a str,
    range: Range<usize>,
    common_length: usize,
    groups: &mut Vec<(&'a str, Range<usize>)>,
) -> bool {
    let prefix = group_prefix(name_at(range.start), common_length);
    if range.len() > 1 && prefix != group_prefix(name_at(range.end - 1), common_length) {
        let middle = range.start.midpoint(range.end);
        return group_by_word(name_at, range.start..middle, common_length, groups)
            && group_by_word(name_at, middle..range.end, common_length, groups);
    }
    match groups.last_mut() {
        // Halving may have split a group, so join the two parts again.
        Some((last_prefix, last_range)) if *last_prefix == prefix => last_range.end = range.end,
        _ => groups.push((prefix, range)),
    }
    groups.len() <= ROWS_MAX
}

/// Returns the name up to and including the first separator after its first `common_length` bytes, or the whole name if
/// there is no such separator.
fn group_prefix(name: &str, common_length: usize) -> &str {
    let suffix = name.get(common_length..).unwrap_or_default();
    let word = suffix.split_inclusive(|character: char| !character.is_alphanumeric()).next().unwrap_or_default();
    name.get(..common_length + word.len()).unwrap_or(name)
}

/// Sets the rows to the secrets in memory, or to their groups. If no secret is in memory, or if the list is filtered or
/// sorted, the rows are taken from all secrets instead. In an unattended demo, this also moves the selection.
fn set_rows(model: &Model, id: ListId, list: &mut List, max_rows: usize) {
    let map_cache = &model.screen_cache.map;
    let is_memory_empty = model.secrets.in_memory_ids.is_empty() && map_cache.only_in_templates.is_empty();
    if !is_unfiltered_and_unsorted(model, list) || is_memory_empty {
        search::set_rows(model, id, list, max_rows);
        return;
    }
    // A demo opens while its samples are still being created. Until the user presses a key, the selection follows an
    // operator's rotation, which is the last of them. In all other cases, only the user moves the selection.
    let is_unattended = model.is_demo && !model.has_had_input && model.lesson_state.is_none();
    if is_unattended && let Some(rotating_id) = manually_rotating_id(model) {
        list.selected = Some(rotating_id.clone());
    }

    let mut keys = if map_cache.groups.is_empty() {
        Rc::clone(&model.secrets.in_memory_ids)
    } else {
        Rc::new(grouped_keys(model, list))
    };
    // `in_memory_ids` lacks the secrets that workers have only inside the files of templates.
    for secret_id in &map_cache.only_in_templates {
        ensure_listed(&mut keys, list, secret_id);
    }
    // The selected secret stays listed, even after its last file was erased or its rotation has ended.
    if let Some(selected_id) = &list.selected
        && model.cluster.secrets.contains_key(selected_id)
    {
        ensure_listed(&mut keys, list, selected_id);
    }
    list.search_cache.clear();
    list.set_keys(keys, model.cluster.secret_count());
}

/// Adds the secret to the new row keys in `keys` if it is missing. The selected secret keeps the position that it has
/// in `old_list`, so that the selection does not jump. Any other secret is added at the end.
fn ensure_listed(keys: &mut Rc<Vec<String>>, old_list: &List, secret_id: &String) {
    if keys.contains(secret_id) {
        return;
    }
    let mut position = keys.len();
    if old_list.selected.as_ref() == Some(secret_id)
        && let Some(previous_position) = old_list.position()
    {
        position = position.min(previous_position);
    }
    Rc::make_mut(keys).insert(position, secret_id.clone());
}

/// Returns the row keys of a grouped list: the secrets that are being rotated or erased, and then the groups.
fn grouped_keys(model: &Model, list: &List) -> Vec<String> {
    let changing_states = [SecretState::Rotating, SecretState::Paused, SecretState::Erasing];
    let changing_ids = changing_states.into_iter().flat_map(|state| model.states.ids_in_state(state));
    let mut keys: Vec<String> = changing_ids.take(ABOVE_GROUPS_MAX).cloned().collect();
    // The cluster map beside the list highlights the selected secret, so list at least one secret on its own.
    if keys.is_empty() {
        let previous = list.keys.first().filter(|key| model.cluster.secrets.contains_key(*key));
        keys.extend(previous.cloned().or_else(|| initial_secret_id(model)));
    }
    // A group with a single secret has the key of that secret, which may already be listed.
    let all_group_keys = model.screen_cache.map.groups.iter().map(SecretGroup::key);
    let group_keys: Vec<String> = all_group_keys.filter(|key| !keys.contains(key)).collect();
    keys.extend(group_keys);
    keys
}

/// Chooses the secret that is selected initially: one that an operator is rotating, or else the one with the most
/// files.
fn initial_secret_id(model: &Model) -> Option<String> {
    // `max_by_key` returns the last maximum, so the reverse order makes the first name win a tie.
    let in_memory = model.secrets.iter().rev().filter(|(_, entry)| entry.is_in_memory);
    manually_rotating_id(model).or_else(|| Some(in_memory.max_by_key(|(_, entry)| entry.files.total())?.0)).cloned()
}

/// Automatic rotations are ignored. Otherwise their timing would decide which secret the user's next key acts on.
fn manually_rotating_id(model: &Model) -> Option<&String> {
    model.states.ids_in_state(SecretState::Rotating).iter().find(|id| {
        let rotation = model.cluster.rotation_of_secret(id);
        rotation
            .is_some_and(|rotation| matches!(rotation.cause(), RotationCause::Operator | RotationCause::Unspecified))
    })
}

/// Finds the group that has this row key. A group with a single secret is shown as that secret instead.
fn find_group<'a>(model: &'a Model, key: &str) -> Option<&'a SecretGroup> {
    model.screen_cache.map.groups.iter().find(|group| group.count > 1 && group.key() == key)
}

/// Opening a group filters the list by the group's prefix. Opening a secret leads to its screen.
fn open(model: &Model, row: &Selection<'_>) -> Option<Destination> {
    match find_group(model, row.key) {
        Some(group) => Some(Destination::Filtered(ScreenId::Cluster, group.prefix.clone())),
        None => Destination::secret(model, row),
    }
}

fn file_counts(model: &Model, secret_id: &str) -> FileCounts {
    files::counts(&model.cluster, &model.states, secret_id)
}

/// Shows the files of a secret. A few files get a symbol each. Many files are counted, or drawn as a progress bar
/// during a rotation.
fn files_text(model: &Model, secret_id: &str) -> Text {
    let counts = file_counts(model, secret_id);
    if counts.unanswered > 0 && counts.unanswered == counts.total() {
        return FileState::Unanswered.symbol();
    }
    if counts.held() + counts.sent <= DOTS_MAX {
        let dots = files::state_symbols(&files::of_secret(&model.cluster, secret_id), DOTS_MAX);
        return if dots.width() == 0 { dim(symbol::NOTHING) } else { dots };
    }
    let is_rotating = model.states.ids_in_state(SecretState::Rotating).contains(secret_id);
    if !is_rotating || counts.total() > PROGRESS_BAR_FILES_MAX {
        return files::counts_text(counts, if is_rotating { FileState::Arriving } else { FileState::Verified });
    }

    // Once all files are verified, the full progress bar would look like the symbols of exactly five files. Show the
    // number of files instead.
    let files = files::of_secret(&model.cluster, secret_id);
    let are_all_verified = files.iter().all(|file| file.state == FileState::Verified || !file.is_in_memory());
    if are_all_verified {
        return files::counts_text(counts, FileState::Verified);
    }
    files::progress_symbols(&files, PROGRESS_BAR_WIDTH)
}

/// Builds the table of the list. The table lists no rows, because [`set_rows`] provides them.
fn table(model: &Model) -> Table<'_> {
    let columns = [Column::new("SECRET"), Column::new("FILES")];
    let has_stacks = has_stack_headings(model);
    Table::new(columns, Vec::new, move |key| match find_group(model, key) {
        Some(group) => Some(group_cells(model, group)),
        None => Some(secret_cells(model, model.cluster.secrets.get(key)?, has_stacks)),
    })
    .grouped(move |key| {
        let (stack, _) = model.split_stack(model.cluster.secrets.get(key)?)?;
        has_stacks.then(|| stack.to_owned())
    })
    .with_empty_hint("none", 'n', "to add")
}

/// Whether the secrets of a stack are listed below its name. Long names would otherwise be cut until they look alike.
fn has_stack_headings(model: &Model) -> bool {
    let Some(list) = model.list(ListId::Memory) else { return false };
    let mut secrets = list.keys.iter().take(ROWS_MAX).filter_map(|id| model.cluster.secrets.get(id));
    list.sort.is_none()
        && model.screen_cache.map.groups.is_empty()
        && secrets.any(|secret| secret.name.len() > NAME_WIDTH_MAX && model.split_stack(secret).is_some())
}

fn group_cells(model: &Model, group: &SecretGroup) -> Vec<Cell> {
    let prefix = SafeText::new(display_name(&group.prefix)).cut_middle(PREFIX_WIDTH_MAX);
    let count = if model.size.width >= WIDE { format!(" {}", format::number(group.count)) } else { String::new() };
    let name = dim(format!("{} ", symbol::INTO)) + plain(prefix) + dim(format!("*{count}"));
    cells![name, files::counts_text(group.files, FileState::Verified)]
}

fn secret_cells(model: &Model, secret: &Secret, has_stacks: bool) -> Vec<Cell> {
    let name = match model.split_stack(secret) {
        Some((_, name)) if has_stacks => plain(format!("  {name}")),
        _ if secret.name.starts_with(CONFIG_PREFIX) => dim(CONFIG_PREFIX) + plain(display_name(&secret.name)),
        _ => plain(&secret.name),
    };
    let file_count = model.states.files_of_secret(&secret.id).total();
    cells![name, files_text(model, &secret.id).by_number(file_count)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorted_names_are_grouped_by_their_first_word() {
        let names = ["p.a", "p.a_1", "p.a_2", "p.a_3", "p.b-1", "p.b-2"];
        let mut groups = Vec::new();
        assert!(group_by_word(&|row| names[row], 0..names.len(), 2, &mut groups));
        assert_eq!(groups, [("p.a", 0..1), ("p.a_", 1..4), ("p.b-", 4..6)]);
    }

    #[test]
    fn the_search_ends_when_names_form_no_groups() {
        let names: Vec<String> = (0..1_000).map(|number| format!("key{number}")).collect();
        let mut groups = Vec::new();
        assert!(!group_by_word(&|row| &names[row], 0..names.len(), 0, &mut groups));
        assert_eq!(groups.len(), ROWS_MAX + 1);
    }
}
