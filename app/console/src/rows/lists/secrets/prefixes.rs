//! Folds a long list of secrets by the beginnings of their names. An open fold that is still long is folded again, by
//! the next word.

use std::collections::BTreeMap;
use std::ops::Range;

use wardroom_view::format;
use wardroom_view::secrets::SecretState;

use super::secret::{SecretColumn, due_cell, files_cell, status_of};
use crate::model::list::Prefix;
use crate::model::secret_order::Entry;
use crate::model::{List, ListId, Model, group_key, group_name};
use crate::rows::Cell;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, dim, plain, styled};

/// So many secrets are listed one by one.
const LISTED_MAX: usize = 60;
/// Fewer secrets with one prefix are not worth a fold.
const FOLDED_MIN: usize = 4;
/// Names that leave more rows than this have too little in common.
const ROWS_MAX: usize = 2_000;
/// A longer prefix is not repeated in its fold.
const REPEATED_MAX: usize = 18;
const INDENT: &str = "  ";

/// What a fold's row says about its secrets is the first of these states that one of them has.
const MOST_TELLING_FIRST: [SecretState; 8] = [
    SecretState::Erasing,
    SecretState::Failed,
    SecretState::Stale,
    SecretState::Paused,
    SecretState::Rolling,
    SecretState::Ok,
    SecretState::Unused,
    SecretState::Revoked,
];

/// Sets the rows of the list. Returns false if it has to stay flat.
pub fn set_rows(model: &Model, list: &mut List) -> bool {
    if model.cluster.secret_count().saturating_sub(model.secrets.config_count()) <= LISTED_MAX {
        return false;
    }
    let Some(parts) = split(model.secrets.entries(), 0..model.secrets.all.len()) else { return false };
    let selected = list.selected.as_ref().and_then(|id| model.cluster.secrets.get(id));
    let selected_name = selected.map(|secret| secret.name.to_lowercase()).unwrap_or_default();
    let mut rows = Rows { model, list, selected_name, keys: Vec::new() };
    rows.add(parts, 0);
    let keys = rows.keys;
    list.set_keys(keys, model.secrets.all.len() - model.secrets.config_count());
    true
}

/// Neighbours in the order of the names: those with a prefix in lower case, or a single secret.
enum Part<'a> {
    Fold(&'a str, Range<usize>),
    Secret(usize),
}

/// Splits the secrets by the first word in which their names differ. Leaves out the configs.
fn split(entries: &[Entry], range: Range<usize>) -> Option<Vec<Part<'_>>> {
    let common = common_length(&entries[range.clone()]);
    let mut parts = Vec::new();
    let mut at = range.start;
    while at < range.end {
        if entries[at].is_config {
            at += 1;
            continue;
        }
        let prefix = next_word(entries[at].name(), common);
        let count = match prefix {
            Some(prefix) => entries[at..range.end].iter().take_while(|entry| entry.begins_with(prefix)).count(),
            None => 1,
        };
        match prefix {
            Some(prefix) if count >= FOLDED_MIN => parts.push(Part::Fold(prefix, at..at + count)),
            _ => parts.extend((at..at + count).map(Part::Secret)),
        }
        if parts.len() > ROWS_MAX {
            return None;
        }
        at += count;
    }
    Some(parts)
}

/// What the first and the last name have in common, all have.
fn common_length(entries: &[Entry]) -> usize {
    format::common_start(entries.first().into_iter().chain(entries.last()).map(Entry::name))
}

/// The name up to and including its first separator after `common` bytes.
fn next_word(name: &str, common: usize) -> Option<&str> {
    let length = name.get(common..)?.find(|character: char| character.is_ascii_punctuation())?;
    Some(&name[..=common + length])
}

struct Rows<'a> {
    model: &'a Model,
    list: &'a mut List,
    /// In lower case. Its folds are opened, so that the selection is never hidden.
    selected_name: String,
    keys: Vec<String>,
}

impl Rows<'_> {
    fn add(&mut self, parts: Vec<Part<'_>>, depth: usize) {
        for part in parts {
            match part {
                Part::Secret(at) => self.keys.push(self.model.secrets.all[at].clone()),
                Part::Fold(prefix, range) => self.add_fold(prefix, range, depth),
            }
        }
    }

    fn add_fold(&mut self, prefix: &str, range: Range<usize>, depth: usize) {
        let secrets = &self.model.secrets;
        let key = group_key(prefix);
        // Names with `a1_` and `a01_` are mixed in natural order, so a prefix can come again.
        if self.list.prefixes.contains_key(&key) {
            return self.keys.extend_from_slice(&secrets.all[range]);
        }
        if self.selected_name.starts_with(prefix) {
            self.list.open_folds.insert(key.clone());
        }
        let is_open = self.list.open_folds.contains(&key);
        let mut fold = Prefix { depth, is_open, ..summary(self.model, prefix, range.clone()) };
        if !self.list.marked.is_empty() {
            fold.marked =
                secrets.all[range.clone()].iter().filter(|id| self.list.marked.contains(*id)).cloned().collect();
        }
        self.list.prefixes.insert(key.clone(), fold);
        self.keys.push(key);
        if !is_open {
            return;
        }
        match split(secrets.entries(), range.clone()) {
            Some(parts) if range.len() > LISTED_MAX => self.add(parts, depth + 1),
            _ => self.keys.extend_from_slice(&secrets.all[range]),
        }
    }
}

fn summary(model: &Model, prefix: &str, range: Range<usize>) -> Prefix {
    let entries = &model.secrets.entries()[range.clone()];
    let first = model.cluster.secrets.get(&model.secrets.all[range.start]);
    let length = common_length(entries).max(prefix.len());
    let text = first.and_then(|first| first.name.get(..length)).unwrap_or(prefix).to_owned();
    let mut fold = Prefix { text, count: entries.len(), ..Prefix::default() };
    for entry in entries {
        fold.states[entry.state as usize] += 1;
        fold.files = fold.files.with(entry.files);
        fold.due = fold.due.into_iter().chain(entry.due).min_by_key(|(at_ms, _)| *at_ms);
    }
    fold
}

fn folds(model: &Model) -> Option<&BTreeMap<String, Prefix>> {
    Some(&model.list(ListId::Secrets)?.prefixes)
}

pub fn of_key<'a>(model: &'a Model, key: &str) -> Option<&'a Prefix> {
    folds(model)?.get(key)
}

pub fn selected(model: &Model) -> Option<&Prefix> {
    of_key(model, model.selected(ListId::Secrets)?)
}

/// The innermost open fold that the name is in, with its key.
pub fn around<'a>(model: &'a Model, name: &str) -> Option<(&'a String, &'a Prefix)> {
    open_folds(model, name).next()
}

/// All of them, the innermost first.
fn open_folds<'a>(model: &'a Model, name: &str) -> impl Iterator<Item = (&'a String, &'a Prefix)> + use<'a> {
    let name = name.to_lowercase();
    let open = model.list(ListId::Secrets).into_iter().flat_map(|list| list.open_folds.iter().rev());
    let around = open.filter(move |key| group_name(key).is_some_and(|prefix| name.starts_with(prefix)));
    around.filter_map(|key| folds(model)?.get_key_value(key))
}

/// The ids of the secrets in the fold with this key.
pub fn members<'a>(model: &'a Model, key: &'a str) -> impl Iterator<Item = &'a String> {
    group_name(key).into_iter().flat_map(|prefix| model.secrets.beginning_with(prefix))
}

/// A name begins below that of the folds beside it.
pub fn indent_of_secret(model: &Model, fold: Option<&Prefix>) -> Text {
    match fold {
        Some(fold) => indent(fold.depth + 2),
        None if folds(model).is_some_and(|folds| !folds.is_empty()) => indent(1),
        None => Text::default(),
    }
}

/// What stands for the fold's prefix in a name, and the rest of the name.
pub fn split_name<'a>(name: &'a str, fold: &Prefix) -> (String, &'a str) {
    let (prefix, rest) = name.split_at_checked(fold.text.len()).unwrap_or(("", name));
    (if prefix.len() > REPEATED_MAX { symbol::MORE.to_string() } else { prefix.to_owned() }, rest)
}

fn indent(depth: usize) -> Text {
    INDENT.repeat(depth).into()
}

/// `244 secrets`, or `244+ secrets` while more may come.
pub fn count(model: &Model, fold: &Prefix) -> String {
    format!("{}{} secrets", format::number(fold.count), if is_loading(model) { "+" } else { "" })
}

fn is_loading(model: &Model) -> bool {
    model.cluster.left_out.all > 0
}

/// How many of the secrets are in each state. Nothing is known while secrets are loaded.
pub fn states(model: &Model, fold: &Prefix) -> Vec<Text> {
    let mut texts = Vec::new();
    for state in MOST_TELLING_FIRST {
        let count = fold.states[state as usize];
        if count > 0 && !is_loading(model) {
            texts.push(status_of(state).counted(count));
        }
    }
    texts
}

pub fn cell(model: &Model, fold: &Prefix, column: SecretColumn) -> Cell {
    match column {
        SecretColumn::Name => {
            let arrow = dim(format!("{} ", if fold.is_open { symbol::DOWN } else { symbol::RIGHT }));
            let (start, rest) = match open_folds(model, &fold.text).find(|(_, outer)| outer.depth < fold.depth) {
                Some((_, outer)) => split_name(&fold.text, outer),
                None => (String::new(), fold.text.as_str()),
            };
            (indent(fold.depth) + arrow + styled(start + rest, Tone::FirstTask) + dim("*")).into()
        }
        SecretColumn::Version => plain(count(model, fold)).into(),
        _ if is_loading(model) => Text::default().into(),
        SecretColumn::State => states(model, fold).into_iter().next().unwrap_or_default().into(),
        SecretColumn::Due => due_cell(model, fold.due),
        SecretColumn::InMemory => files_cell(fold.files),
        _ => Text::default().into(),
    }
}
