//! Makes a long list of secrets manageable by collapsing secrets with a common name prefix into one row, such as
//! `prod.*`. Such a group is called a fold. If the user opens a fold that is still long, its secrets are folded again
//! by the next word of their names.

use std::collections::BTreeMap;
use std::ops::Range;

use wardroom_view::format;
use wardroom_view::secrets::SecretState;

use super::secret::{SecretColumn, due_cell, files_cell, secret_status};
use crate::model::list::PrefixFold;
use crate::model::secret_order::Entry;
use crate::model::size::WIDEST;
use crate::model::{List, ListId, Model, group_key, group_name};
use crate::rows::Cell;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, dim, styled};

/// A list of up to this many secrets is shown in full, without grouping them by name prefix.
const UNFOLDED_SECRETS_MAX: usize = 60;
/// The minimum number of secrets that must share a name prefix to be collapsed into one row.
const SECRETS_PER_FOLD_MIN: usize = 4;
/// If grouping by name prefix still leaves more rows than this, the names have too little in common, and the secrets
/// are listed without groups.
const ROWS_MAX: usize = 2_000;
/// When a group of secrets with a common name prefix is expanded, their names show a prefix longer than this as `…`.
const REPEATED_PREFIX_MAX: usize = 8;
const INDENT: &str = "  ";

/// The states of a secret, most important first. The row of a group of secrets shows the first state in this list that
/// any of them is in.
const STATES_BY_IMPORTANCE: [SecretState; 8] = [
    SecretState::Erasing,
    SecretState::Failed,
    SecretState::Stale,
    SecretState::Paused,
    SecretState::Rotating,
    SecretState::Ok,
    SecretState::Unused,
    SecretState::Revoked,
];

/// Sets the rows of `list` to the secrets grouped by name prefix. Returns false, and changes nothing, if there are too
/// few secrets or their names have too little in common. At first, the small groups in use are open if they fit.
pub fn set_folded_rows(model: &Model, list: &mut List) -> bool {
    if model.cluster.secret_count().saturating_sub(model.secrets.config_count()) <= UNFOLDED_SECRETS_MAX {
        return false;
    }
    let Some(parts) = split_by_prefix(model.secrets.entries(), 0..model.secrets.ids.len()) else { return false };

    let is_new = list.selected.is_none();
    if is_new {
        let is_granted =
            |range: &Range<usize>| model.secrets.entries()[range.clone()].iter().any(|entry| entry.is_granted);
        let small_folds = parts.iter().filter_map(|part| match part {
            Part::Fold(prefix, range) if range.len() <= UNFOLDED_SECRETS_MAX && is_granted(range) => {
                Some((*prefix, range.len()))
            }
            _ => None,
        });
        list.open_folds_that_fit(small_folds, lines_for_rows(model).saturating_sub(parts.len()));
    }
    let selected = list.selected.as_ref().and_then(|id| model.cluster.secrets.get(id));
    let selected_name = selected.map_or_default(|secret| secret.name.to_lowercase());
    let mut builder = RowBuilder { model, list, selected_name, keys: Vec::new() };
    builder.add_parts(parts, 0);
    let keys = builder.keys;
    list.set_keys(keys, model.secrets.ids.len() - model.secrets.config_count());
    // Most keys need a secret.
    if is_new && list.keys.first().is_some_and(|key| list.open_folds.contains(key)) {
        list.select_at(1);
    }
    true
}

/// The lines that the list may fill at first. A tall screen keeps some for a preview, unless that fits beside the list.
fn lines_for_rows(model: &Model) -> usize {
    const OTHER_LINES: u16 = 7;
    const PREVIEW_LINES: u16 = 12;

    let height = model.size.height.saturating_sub(OTHER_LINES);
    let has_preview_below = model.size.width < WIDEST && height >= 2 * PREVIEW_LINES;
    usize::from(if has_preview_below { height - PREVIEW_LINES } else { height })
}

/// One row in a list of secrets that is grouped by name prefix. The numbers are positions in the list of all secrets,
/// sorted by name.
enum Part<'a> {
    /// One row for the secrets at these positions in the list sorted by name. They all begin with the lower-case
    /// prefix.
    Fold(&'a str, Range<usize>),
    Secret(usize),
}

/// Groups the secrets in the range by the first word in which their names differ, and omits configs. Returns `None` if
/// that results in more than `ROWS_MAX` rows.
fn split_by_prefix(entries: &[Entry], range: Range<usize>) -> Option<Vec<Part<'_>>> {
    let common_length = common_prefix_length(&entries[range.clone()]);
    let mut parts = Vec::new();
    let mut start = range.start;
    while start < range.end {
        if entries[start].is_config {
            start += 1;
            continue;
        }
        let prefix = prefix_with_next_word(entries[start].name(), common_length);
        let count = match prefix {
            Some(prefix) => entries[start..range.end].iter().take_while(|entry| entry.begins_with(prefix)).count(),
            None => 1,
        };
        let run = start..start + count;
        match prefix {
            Some(prefix) if count >= SECRETS_PER_FOLD_MIN => parts.push(Part::Fold(prefix, run)),
            _ => parts.extend(run.map(Part::Secret)),
        }
        if parts.len() > ROWS_MAX {
            return None;
        }
        start += count;
    }
    Some(parts)
}

/// Returns the length of the prefix that all names share. The entries are sorted, so comparing the first name with the
/// last one is enough.
fn common_prefix_length(entries: &[Entry]) -> usize {
    let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return 0 };
    format::common_prefix_len([first.name(), last.name()])
}

/// Returns the name up to and including the first separator after its first `common_length` bytes.
fn prefix_with_next_word(name: &str, common_length: usize) -> Option<&str> {
    let word_length = name.get(common_length..)?.find(|character: char| character.is_ascii_punctuation())?;
    Some(&name[..=common_length + word_length])
}

/// Collects the row keys of a list of secrets that is grouped by name prefix. Also records each group (fold) in
/// `list.prefixes`.
struct RowBuilder<'a> {
    model: &'a Model,
    list: &'a mut List,
    /// The name of the selected secret, in lower case. The groups that contain it are opened, so that it stays visible.
    selected_name: String,
    keys: Vec<String>,
}

impl RowBuilder<'_> {
    /// Adds a row for each secret or group in `parts`. `depth` is the number of groups in which they are nested.
    fn add_parts(&mut self, parts: Vec<Part<'_>>, depth: usize) {
        for part in parts {
            match part {
                Part::Secret(index) => self.keys.push(self.model.secrets.ids[index].clone()),
                Part::Fold(prefix, range) => self.add_fold(prefix, range, depth),
            }
        }
    }

    /// Adds the row, such as `prod.*`, for the group of secrets in `range` and, if it is expanded, the rows inside it.
    /// The group is recorded in `list.prefixes`, and is expanded if it contains the selected secret.
    fn add_fold(&mut self, prefix: &str, range: Range<usize>, depth: usize) {
        let secrets = &self.model.secrets;
        let ids = &secrets.ids[range.clone()];
        let key = group_key(prefix);
        // The same prefix can come up twice, because natural sort order interleaves names such as `a1_x` and `a01_y`.
        // Row keys must be unique, so only the first run becomes a group.
        if self.list.prefixes.contains_key(&key) {
            self.keys.extend_from_slice(ids);
            return;
        }

        if self.selected_name.starts_with(prefix) {
            self.list.open_folds.insert(key.clone());
        }
        let is_open = self.list.open_folds.contains(&key);
        let mut fold = PrefixFold { depth, is_open, ..summarize_fold(self.model, prefix, range.clone()) };
        if !self.list.marked.is_empty() {
            fold.marked = ids.iter().filter(|id| self.list.marked.contains(*id)).cloned().collect();
        }
        self.list.prefixes.insert(key.clone(), fold);
        self.keys.push(key);
        if !is_open {
            return;
        }

        // A long fold is divided into further folds. Otherwise its secrets are listed one by one.
        match split_by_prefix(secrets.entries(), range) {
            Some(parts) if ids.len() > UNFOLDED_SECRETS_MAX => self.add_parts(parts, depth + 1),
            _ => self.keys.extend_from_slice(ids),
        }
    }
}

/// Sums up the states, files and due dates of the secrets in `range`, for the one row that stands for their name
/// prefix.
fn summarize_fold(model: &Model, prefix: &str, range: Range<usize>) -> PrefixFold {
    let entries = &model.secrets.entries()[range.clone()];
    // Label the group with the longest prefix that its names share. `prefix` is in lower case, so take the spelling
    // from the first secret's name.
    let length = common_prefix_length(entries).max(prefix.len());
    let first_secret = model.cluster.secrets.get(&model.secrets.ids[range.start]);
    let text = first_secret.and_then(|secret| secret.name.get(..length)).unwrap_or(prefix).to_owned();

    let mut fold = PrefixFold { text, count: entries.len(), ..PrefixFold::default() };
    for entry in entries {
        fold.states[entry.state as usize] += 1;
        fold.files = fold.files.plus(entry.files);
        if let Some((due_ms, _)) = entry.due
            && fold.due.is_none_or(|(earliest_ms, _)| due_ms < earliest_ms)
        {
            fold.due = entry.due;
        }
    }
    fold
}

/// Returns the groups of secrets with a common name prefix that the list of secrets shows, by row key.
fn folds(model: &Model) -> Option<&BTreeMap<String, PrefixFold>> {
    Some(&model.list(ListId::Secrets)?.prefixes)
}

pub fn find_fold<'a>(model: &'a Model, key: &str) -> Option<&'a PrefixFold> {
    folds(model)?.get(key)
}

/// Returns the selected group in the list of secrets, or `None` if the selected row is not a group.
pub fn selected_fold(model: &Model) -> Option<&PrefixFold> {
    find_fold(model, model.selected(ListId::Secrets)?)
}

/// Among the expanded groups of secrets whose prefix matches `name`, returns the innermost one, with its row key.
pub fn enclosing_fold<'a>(model: &'a Model, name: &str) -> Option<(&'a String, &'a PrefixFold)> {
    find_open_fold(model, name, usize::MAX)
}

/// Returns the innermost open group whose prefix matches `name`, with its row key. Only groups that are nested less
/// than `depth_limit` levels deep are considered.
fn find_open_fold<'a>(model: &'a Model, name: &str, depth_limit: usize) -> Option<(&'a String, &'a PrefixFold)> {
    let list = model.list(ListId::Secrets)?;
    let name = name.to_lowercase();
    // A prefix such as `prod.db.` sorts after `prod.`, so searching backwards finds the innermost group first.
    list.open_folds
        .iter()
        .rev()
        .filter(|key| group_name(key).is_some_and(|prefix| name.starts_with(prefix)))
        .filter_map(|key| list.prefixes.get_key_value(key))
        .find(|(_, fold)| fold.depth < depth_limit)
}

/// If this is the row key of a group such as `prod.*`, returns the ids of the secrets with that prefix. Otherwise none.
pub fn secret_ids_in_fold<'a>(model: &'a Model, key: &'a str) -> impl Iterator<Item = &'a String> {
    let prefix = group_name(key);
    prefix.into_iter().flat_map(|prefix| model.secrets.ids_with_prefix(prefix))
}

/// Returns the indentation for the name of a secret that is inside `fold`, or at the top level for `None`.
///
/// The row of a group starts with an arrow and a secret's row does not, so secrets are indented one more level to line
/// up with the groups beside them.
pub fn secret_indent(model: &Model, fold: Option<&PrefixFold>) -> Text {
    match fold {
        Some(fold) => {
            let depth_inside_fold = fold.depth + 1;
            indent(depth_inside_fold + 1)
        }
        None if folds(model).is_some_and(|folds| !folds.is_empty()) => indent(1),
        None => Text::default(),
    }
}

/// Splits a secret's name into the prefix of its group (`fold`) and the rest. A long prefix is replaced by an ellipsis.
pub fn split_name<'a>(name: &'a str, fold: &PrefixFold) -> (String, &'a str) {
    let (prefix, suffix) = name.split_at_checked(fold.text.len()).unwrap_or(("", name));
    let short_prefix = if prefix.len() > REPEATED_PREFIX_MAX { symbol::MORE.to_string() } else { prefix.to_owned() };
    (short_prefix, suffix)
}

fn indent(depth: usize) -> Text {
    INDENT.repeat(depth).into()
}

/// Returns the size of a group of secrets, such as `244 secrets`, or `244+ secrets` while some are still being loaded.
pub fn count_text(model: &Model, fold: &PrefixFold) -> String {
    format!("{} secrets", count_label(model, fold))
}

fn count_label(model: &Model, fold: &PrefixFold) -> String {
    format!("{}{}", format::number(fold.count), if is_loading(model) { "+" } else { "" })
}

fn is_loading(model: &Model) -> bool {
    model.cluster.left_out.all > 0
}

/// Returns a text such as `● 12 granted` for each state that the group's secrets are in, the most important first. The
/// result is empty while secrets are still being loaded, because the counts would be wrong.
pub fn state_counts(model: &Model, fold: &PrefixFold) -> Vec<Text> {
    if is_loading(model) {
        return Vec::new();
    }
    let mut texts = Vec::new();
    for state in STATES_BY_IMPORTANCE {
        let count = fold.states[state as usize];
        if count > 0 {
            texts.push(secret_status(state).text_with_count(count));
        }
    }
    texts
}

/// Builds one cell of the row that stands for all secrets with a common name prefix. The version column shows their
/// number, and the state column only their most important state.
pub fn fold_cell(model: &Model, fold: &PrefixFold, column: SecretColumn) -> Cell {
    match column {
        SecretColumn::Name => (fold_name(model, fold) + dim(format!(" {}", count_label(model, fold)))).into(),
        _ if is_loading(model) => Text::default().into(),
        SecretColumn::State => state_counts(model, fold).into_iter().next().unwrap_or_default().into(),
        SecretColumn::Due => due_cell(model, fold.due),
        SecretColumn::InMemory => files_cell(fold.files),
        _ => Text::default().into(),
    }
}

/// Shows a fold's prefix as a pattern such as `prod.*`, after an arrow that shows whether the fold is open.
fn fold_name(model: &Model, fold: &PrefixFold) -> Text {
    let arrow = dim(format!("{} ", if fold.is_open { symbol::DOWN } else { symbol::RIGHT }));
    let (outer_prefix, suffix) = match find_open_fold(model, &fold.text, fold.depth) {
        Some((_, outer_fold)) => split_name(&fold.text, outer_fold),
        None => (String::new(), fold.text.as_str()),
    };
    indent(fold.depth) + arrow + styled(outer_prefix + suffix, Tone::FirstSeries) + dim("*")
}
