//! Describes the list of the environments: a row for each variable, and a column for each environment.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use wardroom_api::v1::Secret;
use wardroom_view::attention::Check;
use wardroom_view::environments::{self, Variable};
use wardroom_view::order::Natural;
use wardroom_view::{format, history, time};

use crate::input::{Code, char_key, key};
use crate::model::screen_cache::{Environments, Presence, ScreenCache};
use crate::model::{ListId, Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, ENTER};
use crate::rows::details::{Details, Facts};
use crate::rows::{Description, Destination, Row, Selection, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, bad, dim, good, line, plain, warning};

pub const USED_BY: &str = "USED BY";

pub static VARIABLES: Description = Description {
    tabs: &[Tab::new(4, "Environments", ScreenId::Environments).noun("env")],
    gather,
    select,
    details: |model, row| Some(Details::new(row.key, variable_facts(model, row.key)?)),
    open: Destination::secret,
    fix: create_missing,
    audit_name: |_, row| Some(row.secret?.name.clone()),
    actions: &[
        Binding::new("right", &[key(Code::Right)], Action::Right).help("select the next environment"),
        Binding::new("open", ENTER, Action::Open)
            .bar("open")
            .help("show the secret in the selected cell")
            .only_if(|_, row| row.secret.is_some()),
        Binding::change("rotate", &[char_key('r')], OperationId::RotateSecret)
            .bar("rotate")
            .help("set a new value in this environment only")
            .only_if(|_, row| row.secret.is_some()),
        Binding::new("remedy", &[char_key('f')], Action::Fix)
            .writing()
            .bar("fix")
            .help("give the missing variable a value"),
        Binding::new("edit", &[char_key('e')], Action::EditSecret)
            .writing()
            .menu("edit")
            .help("change the secret's settings and labels")
            .only_if(|_, row| row.secret.is_some()),
        Binding::change("import", &[char_key('i'), char_key('n')], OperationId::ImportEnvironment)
            .bar("import")
            .help("import a .env file as an environment"),
    ],
    ..Description::new(table)
};

fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let found = &mut screen_cache.environments;
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for (id, entry) in model.secrets.iter().filter(|(_, entry)| entry.is_variable) {
        let variable = model.cluster.secrets.get(id).and_then(environments::variable);
        let Some(Variable { environment, name }) = variable else { continue };
        *sizes.entry(environment).or_default() += 1;
        found.variables.entry(name.to_owned()).or_default().insert(environment.to_owned(), id.clone());
        if entry.version == 0 {
            found.revoked.insert(id.clone());
        }
    }
    // The others are compared with production, or else with the environment that has the most variables.
    let reference = sizes.iter().max_by_key(|(name, size)| (name.starts_with("prod"), **size, Reverse(**name)));
    let Some((&reference, _)) = reference else { return };
    found.names = sizes.keys().map(|name| (*name).to_owned()).collect();
    found.names.sort_by_cached_key(|name| (name != reference, Natural(name.clone())));
    let in_reference = found.variables.values().filter(|in_each| in_each.contains_key(reference));
    found.missing = found.revoked.len() + in_reference.map(|in_each| sizes.len() - in_each.len()).sum::<usize>();
    for secret in same_values(model).flatten().filter_map(|id| model.cluster.secrets.get(id)) {
        let is_other = environments::variable(secret).is_some_and(|variable| variable.environment != reference);
        if is_other && !with_same_value(model, secret).is_empty() {
            found.shared.insert(secret.id.clone());
        }
    }
}

/// How a value relates to those in the other environments. The console never sees them.
pub enum Comparison<'a> {
    /// The leader has found the same password or key in these secrets.
    Equal(Vec<&'a Secret>),
    /// No other value of the variable has the same length.
    Different,
    Unknown,
}

impl<'a> Comparison<'a> {
    pub fn of(model: &'a Model, variable: &str, secret: &Secret) -> Self {
        let equal = with_same_value(model, secret);
        if !equal.is_empty() {
            return Self::Equal(equal);
        }
        let ids = model.screen_cache.environments.variables.get(variable).into_iter().flat_map(BTreeMap::values);
        let others = ids.filter(|id| **id != secret.id).filter_map(|id| model.cluster.secrets.get(id));
        let sizes: Vec<u32> = others.filter_map(size).collect();
        // Docker reports every size as 0.
        match size(secret) {
            Some(own) if !sizes.is_empty() && !sizes.contains(&own) => Self::Different,
            _ => Self::Unknown,
        }
    }
}

fn size(secret: &Secret) -> Option<u32> {
    Some(secret.current_version()?.size)
}

/// The ids of the secrets in which the leader has found one value, for each such value.
fn same_values(model: &Model) -> impl Iterator<Item = &Vec<String>> {
    let findings = model.cluster.monitoring.iter().flat_map(|monitoring| &monitoring.findings);
    findings.filter(|it| Check::of(&it.name) == Some(Check::SameValue)).map(|finding| &finding.secret_ids)
}

/// The secrets of other environments in which the leader has found this secret's value.
fn with_same_value<'a>(model: &'a Model, secret: &Secret) -> Vec<&'a Secret> {
    let (Some(own), Some(own_size)) = (environments::variable(secret), size(secret)) else { return Vec::new() };
    let ids = same_values(model).find(|ids| ids.contains(&secret.id)).into_iter().flatten();
    let mut equal = Vec::new();
    for other in ids.filter_map(|id| model.cluster.secrets.get(id)) {
        let (Some(variable), Some(size)) = (environments::variable(other), size(other)) else { continue };
        // A finding outlasts its cause for a while.
        let has_changed = variable.name == own.name && size != own_size;
        if variable.environment != own.environment && !has_changed {
            equal.push(other);
        }
    }
    equal
}

pub fn symbol(presence: Presence) -> Text {
    match presence {
        Presence::Set => good(symbol::GOOD),
        Presence::Shared => warning("="),
        Presence::Missing => bad(symbol::BAD),
        Presence::Absent => line(symbol::NOTHING),
    }
}

/// What a filter finds in a cell, and what its column is sorted by.
fn word(presence: Presence) -> &'static str {
    match presence {
        Presence::Set => "set",
        Presence::Shared => "same value",
        Presence::Missing => "missing",
        Presence::Absent => "",
    }
}

fn has_problem(environments: &Environments, variable: &str) -> bool {
    let mut cells = environments.names.iter().map(|name| environments.presence(variable, name));
    cells.any(|presence| presence != Presence::Set)
}

/// The services that use the variable, in any environment.
pub fn readers(model: &Model, variable: &str) -> Text {
    let ids = model.screen_cache.environments.variables.get(variable).into_iter().flat_map(BTreeMap::values);
    let readers: Vec<String> = ids.map(|id| model.states.readers(id)).filter(|names| !names.is_empty()).collect();
    if readers.is_empty() { dim("no service") } else { plain(readers.join(", ")) }
}

fn table(model: &Model) -> Table<'_> {
    let environments = &model.screen_cache.environments;
    let rows = || {
        let names = environments.variables.keys();
        names.map(|name| Row::new(name, name).problem(has_problem(environments, name))).collect()
    };
    let cells = |name: &str| {
        let in_each =
            environments.names.iter().map(|environment| plain(word(environments.presence(name, environment))));
        Some(std::iter::once(plain(name)).chain(in_each).chain([readers(model, name)]).collect())
    };
    let columns = std::iter::once(Column::new("VARIABLE")).chain(environments.names.iter().map(Column::new));
    Table::new(columns.chain([Column::new(USED_BY)]).collect::<Vec<_>>(), rows, cells)
        .by_name()
        .or_empty("no environments yet: press i to import a .env file")
}

/// The index of the selected cell's environment.
pub fn selected_column(model: &Model) -> usize {
    let last = model.screen_cache.environments.names.len().saturating_sub(1);
    model.list(ListId::Variables).map_or(0, |list| list.cell.min(last))
}

fn environment(model: &Model) -> Option<&String> {
    model.screen_cache.environments.names.get(selected_column(model))
}

pub fn secret_in<'a>(model: &'a Model, variable: &str, environment: &str) -> Option<&'a Secret> {
    model.cluster.secrets.get(model.screen_cache.environments.variables.get(variable)?.get(environment)?)
}

fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    let Some((name, _)) = model.screen_cache.environments.variables.get_key_value(row.key) else { return };
    row.name = Some(name);
    row.secret = environment(model).and_then(|environment| secret_in(model, name, environment));
}

fn create_missing(model: &Model, row: &Selection<'_>) -> Option<String> {
    if row.secret.is_some() {
        return None;
    }
    Some(format!("wardroom secret create {}.{}", environment(model)?, row.name?))
}

/// The secret of the variable in each environment.
fn variable_facts<'a>(model: &'a Model, name: &str) -> Option<Facts<'a>> {
    let in_each = model.screen_cache.environments.variables.get(name)?;
    let fact = |environment: &'a String| {
        let Some(secret) = in_each.get(environment).and_then(|id| model.cluster.secrets.get(id)) else {
            return (environment.as_str(), warning("missing"));
        };
        let value = secret.current_version().map_or_else(
            || "revoked".to_owned(),
            |it| {
                // Docker does not tell the size.
                let size = if it.size == 0 { String::new() } else { format!("{}, ", format::count(it.size, "byte")) };
                let by = history::by(&model.cluster, &it.created_by);
                format!("v{}, {size}set {}{by}", it.number, time::day_and_minute(it.created_at_ms))
            },
        );
        let readers = Some(model.states.readers(&secret.id)).filter(|readers| !readers.is_empty());
        let readers = readers.map_or_else(String::new, |readers| format!(", used by {readers}"));
        (environment.as_str(), plain(value) + dim(readers))
    };
    Some(model.screen_cache.environments.names.iter().map(fact).collect())
}
