//! Describes the list beside the map: the secrets that workers have in memory. Of many, it shows the groups that their
//! names form.

use std::ops::Range;
use std::rc::Rc;

use wardroom_api::v1::{RotationCause, Secret};
use wardroom_spec::config_name::{CONFIG, shown};
use wardroom_view::format;
use wardroom_view::secrets::{self, SecretState};
use wardroom_view::states::FileCounts;

use super::{files, overview};
use crate::model::map::SecretGroup;
use crate::model::screen_cache::ScreenCache;
use crate::model::size::WIDE;
use crate::model::{List, ListId, Model, ScreenId, Tab};
use crate::rows::binding::Binding;
use crate::rows::lists::actions;
use crate::rows::lists::secrets::{search, secret};
use crate::rows::{Description, Destination, Selection, Table, cells};
use crate::theme::symbol;
use crate::widgets::{Column, SafeText, Text, dim, plain};

/// With more secrets in memory, the list shows groups. With more groups, it lists the secrets again.
const LISTED_MAX: usize = 60;
/// The most secrets that are listed above the groups, because something happens to them.
const ABOVE_GROUPS_MAX: usize = 8;
const DOTS_MAX: usize = 7;
/// A secret may have thousands of files, which cannot be examined for each row.
const EXAMINED_MAX: usize = 200;
/// As wide as the heading, so that a rotation takes no room from the names.
const PROGRESS_CELLS: usize = 5;
/// A longer prefix would push the number of its secrets out of the column.
const PREFIX_MAX: usize = 14;

pub static MEMORY: Description = Description {
    tabs: &[Tab::new(1, "Map", ScreenId::Cluster)],
    keeps_selection: true,
    gather,
    set_rows,
    first_row,
    select: secret::select,
    open,
    fix: |model, _| overview::first_fix(model),
    actions: &[
        overview::TRY_DEMO,
        overview::LESSONS,
        actions::OPEN,
        actions::ROTATE_SECRET,
        actions::PAUSE_ROTATION,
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
        Binding { word: "", is_on_bar: false, help: "open the fix for the first finding", ..actions::FIX },
        Binding { word: "", is_on_bar: false, help: "mute the first finding", ..actions::MUTE },
        overview::BACK_UP,
        overview::ALL_CHECKS,
    ],
    ..Description::new(table)
};

/// The secret that is lit on the map.
pub fn followed(model: &Model) -> Option<&Secret> {
    model.cluster.secrets.get(model.selected(ListId::Memory)?)
}

/// The number of secrets and configs that no worker has. The list leaves them out, unless one is selected.
pub fn left_out(model: &Model) -> usize {
    let held = model.secrets.held.len() + model.screen_cache.map.inserted.len();
    let Some(list) = model.list(ListId::Memory) else { return 0 };
    if held == 0 || !is_plain(model, list) {
        return 0;
    }
    model.cluster.secret_count().saturating_sub(held)
}

fn is_plain(model: &Model, list: &List) -> bool {
    list.filter.is_empty() && list.sort.is_none() && !model.problems_only
}

fn name_of<'a>(model: &'a Model, id: &str) -> &'a str {
    model.cluster.secrets.get(id).map_or("", |secret| &secret.name)
}

fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let inserted = model.cluster.insertions.values().filter(|file_record| secrets::is_in_memory(file_record));
    let inserted = inserted.map(|file_record| &file_record.secret_id).filter(|id| model.states.files(id).sum() == 0);
    screen_cache.map.inserted = inserted.cloned().collect();
    let held = &model.secrets.held;
    if held.len() <= LISTED_MAX {
        return;
    }
    let name = |row: usize| name_of(model, &held[row]);
    // What the first and the last name have in common, all have.
    let common = format::common_start([name(0), name(held.len() - 1)]);
    let mut groups = Vec::new();
    if group_by_word(&name, 0..held.len(), common, &mut groups) {
        let group = |(prefix, rows): (&str, Range<usize>)| SecretGroup {
            prefix: prefix.to_owned(),
            first_id: held[rows.start].clone(),
            count: rows.len(),
            files: held[rows].iter().map(|id| file_counts(model, id)).fold(FileCounts::default(), FileCounts::with),
        };
        screen_cache.map.groups = groups.into_iter().map(group).collect();
    }
}

/// Groups sorted names by their start, up to the first separator after `common` bytes. If the first and the last name
/// of some rows start alike, all between them do, and are not examined. Returns false if there are too many groups.
fn group_by_word<'a>(
    name: &dyn Fn(usize) -> &'a str,
    rows: Range<usize>,
    common: usize,
    groups: &mut Vec<(&'a str, Range<usize>)>,
) -> bool {
    let prefix = |row: usize| {
        let name = name(row);
        let rest = name.get(common..).unwrap_or_default();
        let word = rest.split_inclusive(|character: char| !character.is_alphanumeric()).next().unwrap_or_default();
        name.get(..common + word.len()).unwrap_or(name)
    };
    let first = prefix(rows.start);
    if rows.len() > 1 && first != prefix(rows.end - 1) {
        let middle = rows.start.midpoint(rows.end);
        return group_by_word(name, rows.start..middle, common, groups)
            && group_by_word(name, middle..rows.end, common, groups);
    }
    match groups.last_mut() {
        Some((known, before)) if *known == first => before.end = rows.end,
        _ => groups.push((first, rows)),
    }
    groups.len() <= LISTED_MAX
}

/// A filter searches all secrets.
fn set_rows(model: &Model, id: ListId, list: &mut List, most: usize) {
    let facts = &model.screen_cache.map;
    if !is_plain(model, list) || (model.secrets.held.is_empty() && facts.inserted.is_empty()) {
        return search::set_rows(model, id, list, most);
    }
    // A demo that nobody has touched shows each rotation. Otherwise the selection never moves by itself.
    let is_unattended = model.is_demo && !model.has_had_input && model.lesson_state.is_none();
    if is_unattended && let Some(rotated) = model.states.in_state(SecretState::Rolling).first() {
        list.selected = Some(rotated.clone());
    }
    let mut keys = Rc::clone(&model.secrets.held);
    if !facts.groups.is_empty() {
        keys = Rc::new(grouped_keys(model));
    }
    // The selected secret stays, also after its last file was erased or its rotation has ended.
    let selected = list.selected.iter().filter(|id| model.cluster.secrets.contains_key(*id));
    for id in facts.inserted.iter().chain(selected) {
        if !keys.contains(id) {
            let at = list.position().filter(|_| list.selected.as_ref() == Some(id));
            let at = at.unwrap_or(usize::MAX).min(keys.len());
            Rc::make_mut(&mut keys).insert(at, id.clone());
        }
    }
    list.searched.clear();
    list.set_keys(keys, model.cluster.secret_count());
}

fn grouped_keys(model: &Model) -> Vec<String> {
    let states = [SecretState::Rolling, SecretState::Paused, SecretState::Erasing];
    let busy = states.into_iter().flat_map(|state| model.states.in_state(state));
    let mut keys: Vec<String> = busy.take(ABOVE_GROUPS_MAX).cloned().collect();
    // The map should always have a secret to light up.
    if keys.is_empty() {
        keys.extend(model.secrets.held.first().cloned());
    }
    let groups = model.screen_cache.map.groups.iter().map(SecretGroup::key);
    let groups: Vec<String> = groups.filter(|key| !keys.contains(key)).collect();
    keys.extend(groups);
    keys
}

/// A secret that somebody rotates, or else the one with the most files. A schedule must not decide what a key acts on.
fn first_row(model: &Model) -> Option<String> {
    let is_manual =
        |id: &&String| model.cluster.rotation_of_secret(id).is_some_and(|it| it.cause() <= RotationCause::Operator);
    let rotated = model.states.in_state(SecretState::Rolling).iter().find(is_manual);
    let first_held = model.secrets.held.iter().take(LISTED_MAX).rev();
    rotated.or_else(|| first_held.max_by_key(|id| model.states.files(id).sum())).cloned()
}

fn group_of<'a>(model: &'a Model, key: &str) -> Option<&'a SecretGroup> {
    model.screen_cache.map.groups.iter().find(|group| group.count > 1 && group.key() == key)
}

fn open(model: &Model, row: &Selection<'_>) -> Option<Destination> {
    match group_of(model, row.key) {
        Some(group) => Some(Destination::Filtered(ScreenId::Cluster, group.prefix.clone())),
        None => Destination::secret(model, row),
    }
}

fn file_counts(model: &Model, secret_id: &str) -> FileCounts {
    files::counts(&model.cluster, &model.states, secret_id)
}

fn files_text(model: &Model, secret_id: &str) -> Text {
    let counts = file_counts(model, secret_id);
    if counts.sum() > DOTS_MAX {
        let is_rotating = model.states.in_state(SecretState::Rolling).contains(secret_id);
        if is_rotating && counts.sum() <= EXAMINED_MAX {
            let files = files::of_secret(&model.cluster, secret_id);
            // Equal symbols would look like so many files.
            if files.iter().all(|file| file.state == files::FileState::Verified || !file.is_in_memory()) {
                return files::counted(counts, false);
            }
            return files::progress(&files, PROGRESS_CELLS);
        }
        return files::counted(counts, is_rotating);
    }
    let dots = files::state_symbols(&files::of_secret(&model.cluster, secret_id), DOTS_MAX);
    if dots.width() == 0 { dim(symbol::NOTHING) } else { dots }
}

fn table(model: &Model) -> Table<'_> {
    let cells = |key: &str| {
        if let Some(group) = group_of(model, key) {
            let prefix = SafeText::new(shown(&group.prefix)).cut_middle(PREFIX_MAX);
            let count =
                if model.size.width >= WIDE { format!(" {}", format::number(group.count)) } else { String::new() };
            let name = dim(format!("{} ", symbol::INTO)) + plain(prefix) + dim(format!("*{count}"));
            return Some(cells![name, files::counted(group.files, false)]);
        }
        let secret = model.cluster.secrets.get(key)?;
        let kind = if secret.name.starts_with(CONFIG) { dim(CONFIG) } else { Text::default() };
        Some(cells![kind + plain(shown(&secret.name)), files_text(model, key).by_number(model.states.files(key).sum())])
    };
    Table::new([Column::new("SECRET"), Column::new("FILES")], Vec::new, cells).or_empty("none yet: press n to add")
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
        assert_eq!(groups.len(), LISTED_MAX + 1);
    }
}
