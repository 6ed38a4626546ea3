//! Describes the list of the environments: a row for each variable, and a column for each environment.

use std::cmp::Reverse;
use std::collections::{BTreeMap, btree_map};

use wardroom_api::v1::Secret;
use wardroom_view::attention::Check;
use wardroom_view::environments::{self, Variable};
use wardroom_view::order::{Natural, natural_order};
use wardroom_view::{format, history, time};

use crate::input::{Code, char_key, key};
use crate::model::screen_cache::{Environments, Presence, ScreenCache};
use crate::model::{ListId, Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, Properties};
use crate::rows::{Description, Destination, Row, Selection, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, bad, dim, good, line, plain, warning};

/// The title of the last column.
pub const USED_BY: &str = "USED BY";

pub static VARIABLES: Description = Description {
    tabs: &[Tab::new(4, "Environments", ScreenId::Environments).noun("env")],
    gather,
    select,
    details: |model, row| Some(Details::new(row.key, variable_properties(model, row.key)?)),
    open: Destination::secret,
    fix: create_command,
    audit_name: |_, row| Some(row.secret?.name.clone()),
    actions: &[
        Binding::new("right", &[key(Code::Right)], Action::Right).help("select the next environment"),
        Binding::open().help("show the secret in the selected cell").only_if(|_, row| row.secret.is_some()),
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

/// Indexes the secrets that are named like `prod.DATABASE_URL` by variable and environment. One environment, usually
/// production, serves as the reference. Also records where the others lack its variables or share a value.
fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let index = &mut screen_cache.environments;
    let mut variable_counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (id, entry) in model.secrets.iter().filter(|(_, entry)| entry.is_variable) {
        let Some(secret) = model.cluster.secrets.get(id) else { continue };
        let Some(Variable { environment, name }) = environments::variable(secret) else { continue };
        *variable_counts.entry(environment).or_default() += 1;
        index.variables.entry(name.to_owned()).or_default().insert(environment.to_owned(), id.clone());
        let has_current_version = entry.version != 0;
        if !has_current_version {
            index.revoked.insert(id.clone());
        }
    }

    let Some(reference) = reference_environment(&variable_counts) else { return };
    index.names = variable_counts.keys().map(|name| (*name).to_owned()).collect();
    index.names.sort_by_cached_key(|name| (name != reference, Natural(name.clone())));
    index.missing = missing_count(index, reference);

    // A value that several environments share is flagged only outside the reference environment.
    for secret in same_value_groups(model).flatten().filter_map(|id| model.cluster.secrets.get(id)) {
        let is_outside_reference =
            environments::variable(secret).is_some_and(|variable| variable.environment != reference);
        if is_outside_reference && !secrets_with_same_value(model, secret).is_empty() {
            index.shared.insert(secret.id.clone());
        }
    }
}

/// Chooses the environment with which the others are compared. It prefers a name that starts with `prod`, and then the
/// environment with the most variables.
fn reference_environment<'a>(variable_counts: &BTreeMap<&'a str, usize>) -> Option<&'a str> {
    let (name, _) =
        variable_counts.iter().max_by_key(|(name, count)| (name.starts_with("prod"), **count, Reverse(**name)))?;
    Some(name)
}

/// Counts the gaps in the table of variables. A gap is a revoked value, or a variable that is set in the `reference`
/// environment but missing from another.
fn missing_count(index: &Environments, reference: &str) -> usize {
    let reference_variables = index.variables.values().filter(|secret_ids| secret_ids.contains_key(reference));
    let absent_count: usize = reference_variables.map(|secret_ids| index.names.len() - secret_ids.len()).sum();
    index.revoked.len() + absent_count
}

/// Whether a variable has the same value in other environments. The console never sees the values themselves, so it
/// relies on their lengths and on the duplicates that the leader has reported.
pub enum Comparison<'a> {
    /// The leader has found that these secrets, in other environments, have the same value as the one being compared.
    Equal(Vec<&'a Secret>),
    /// The variable's value has a different length than in every other environment, so it cannot be the same.
    Different,
    Unknown,
}

impl<'a> Comparison<'a> {
    /// Compares the secret, which is one value of `variable`, with the values in the other environments.
    pub fn of(model: &'a Model, variable: &str, secret: &Secret) -> Self {
        let equal_secrets = secrets_with_same_value(model, secret);
        if !equal_secrets.is_empty() {
            return Self::Equal(equal_secrets);
        }
        let other_ids = secret_ids(model, variable).filter(|id| **id != secret.id);
        let other_sizes: Vec<u32> = other_ids.filter_map(|id| value_size(model.cluster.secrets.get(id)?)).collect();
        // The console cannot read values, so only a different size proves that they differ. Docker reports every size
        // as 0, so on a Docker Swarm the result is always unknown.
        match value_size(secret) {
            Some(size) if !other_sizes.is_empty() && !other_sizes.contains(&size) => Self::Different,
            _ => Self::Unknown,
        }
    }
}

/// Returns the ids of the secrets, such as `prod.DATABASE_URL`, that hold this variable, one for each environment.
fn secret_ids<'a>(model: &'a Model, variable: &str) -> btree_map::Values<'a, String, String> {
    model.screen_cache.environments.variables.get(variable).map_or_default(BTreeMap::values)
}

fn value_size(secret: &Secret) -> Option<u32> {
    Some(secret.current_version()?.size)
}

/// Returns the groups of secrets in which the leader has found the same value. Each group is a list of ids.
fn same_value_groups(model: &Model) -> impl Iterator<Item = &Vec<String>> {
    let findings = model.cluster.monitoring.as_ref().map(|monitoring| monitoring.findings.as_slice());
    findings
        .unwrap_or_default()
        .iter()
        .filter(|finding| Check::from_finding_name(&finding.name) == Some(Check::SameValue))
        .map(|finding| &finding.secret_ids)
}

/// Returns the secrets in other environments that have the same value as this secret, according to the leader's health
/// checks.
fn secrets_with_same_value<'a>(model: &'a Model, secret: &Secret) -> Vec<&'a Secret> {
    let (Some(variable), Some(size)) = (environments::variable(secret), value_size(secret)) else { return Vec::new() };
    let Some(group) = same_value_groups(model).find(|ids| ids.contains(&secret.id)) else { return Vec::new() };

    let mut equal_secrets = Vec::new();
    for other in group.iter().filter_map(|id| model.cluster.secrets.get(id)) {
        let (Some(other_variable), Some(other_size)) = (environments::variable(other), value_size(other)) else {
            continue;
        };
        // The leader's finding remains for a while after one of the values was changed. If two values of one variable
        // now differ in size, the finding must be out of date.
        let has_changed = other_variable.name == variable.name && other_size != size;
        if other_variable.environment != variable.environment && !has_changed {
            equal_secrets.push(other);
        }
    }
    equal_secrets
}

pub fn presence_symbol(presence: Presence) -> Text {
    match presence {
        Presence::Set => good(symbol::GOOD),
        Presence::Shared => warning("="),
        Presence::Missing => bad(symbol::BAD),
        Presence::Absent => line(symbol::NOTHING),
    }
}

/// Returns the text by which a cell is filtered and sorted. The screen draws a symbol instead.
fn presence_label(presence: Presence) -> &'static str {
    match presence {
        Presence::Set => "set",
        Presence::Shared => "same value",
        Presence::Missing => "missing",
        Presence::Absent => "",
    }
}

/// Whether some environment lacks the variable, or shares its value with another environment.
pub fn has_problem(environments: &Environments, variable: &str) -> bool {
    environments.names.iter().any(|name| environments.presence(variable, name) != Presence::Set)
}

/// Lists the services that use the variable, in any environment.
pub fn used_by_text(model: &Model, variable: &str) -> Text {
    let names: Vec<String> = secret_ids(model, variable)
        .map(|id| model.states.granted_service_names(id))
        .filter(|names| !names.is_empty())
        .collect();
    if names.is_empty() { dim("no service") } else { plain(names.join(", ")) }
}

fn table(model: &Model) -> Table<'_> {
    let environments = &model.screen_cache.environments;
    let mut columns = vec![Column::new("VARIABLE")];
    columns.extend(environments.names.iter().map(Column::new));
    columns.push(Column::new(USED_BY));
    Table::new(columns, || variable_rows(environments), |variable| Some(variable_cells(model, variable)))
        .with_empty_hint("no environments yet", 'i', "to import a .env file")
}

/// In a long list, the variables with a problem come first.
fn variable_rows(environments: &Environments) -> Vec<Row<'_>> {
    const SHORT_LIST_ROWS: usize = 12;

    let row = |variable| Row::new(variable, variable).with_problem_flag(has_problem(environments, variable));
    let mut rows: Vec<Row<'_>> = environments.variables.keys().map(String::as_str).map(row).collect();
    rows.sort_by(|a, b| natural_order(&a.name, &b.name));
    if rows.len() > SHORT_LIST_ROWS {
        rows.sort_by_key(|row| !row.has_problem);
    }
    rows
}

fn variable_cells(model: &Model, variable: &str) -> Vec<Text> {
    let environments = &model.screen_cache.environments;
    let mut cells = vec![plain(variable)];
    for environment in &environments.names {
        cells.push(plain(presence_label(environments.presence(variable, environment))));
    }
    cells.push(used_by_text(model, variable));
    cells
}

/// Returns the index of the environment whose column is selected in the table of variables.
pub fn selected_column(model: &Model) -> usize {
    let Some(list) = model.list(ListId::Variables) else { return 0 };
    let last_column = model.screen_cache.environments.names.len().saturating_sub(1);
    list.selected_cell.min(last_column)
}

fn selected_environment(model: &Model) -> Option<&String> {
    model.screen_cache.environments.names.get(selected_column(model))
}

/// Returns the secret that holds the variable's value in this environment.
pub fn secret_in<'a>(model: &'a Model, variable: &str, environment: &str) -> Option<&'a Secret> {
    let id = model.screen_cache.environments.variables.get(variable)?.get(environment)?;
    model.cluster.secrets.get(id)
}

/// Adds the row's variable to the selection, and its secret in the environment whose column is selected.
fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    let Some((name, _)) = model.screen_cache.environments.variables.get_key_value(row.key) else { return };
    row.name = Some(name);
    row.secret = selected_environment(model).and_then(|environment| secret_in(model, name, environment));
}

/// Returns the command that creates the missing secret for the selected variable and environment. Returns `None` if
/// that secret already exists.
fn create_command(model: &Model, row: &Selection<'_>) -> Option<String> {
    if row.secret.is_some() {
        return None;
    }
    Some(format!("wardroom secret create {}.{}", selected_environment(model)?, row.name?))
}

/// Describes the variable's value in each environment.
fn variable_properties<'a>(model: &'a Model, variable: &str) -> Option<Properties<'a>> {
    let environments = &model.screen_cache.environments;
    if !environments.variables.contains_key(variable) {
        return None;
    }
    let mut properties = Vec::new();
    for environment in &environments.names {
        let text = match secret_in(model, variable, environment) {
            Some(secret) => plain(version_summary(model, secret)) + dim(used_by_note(model, secret)),
            None => warning("missing"),
        };
        properties.push((environment.as_str(), text));
    }
    Some(properties)
}

/// Describes the secret's current version: its number, its size, and when and by whom it was set.
fn version_summary(model: &Model, secret: &Secret) -> String {
    let Some(version) = secret.current_version() else {
        return wardroom_view::secrets::partly_revoked_label(secret).unwrap_or("revoked").to_owned();
    };
    // Docker does not report the size.
    let size = if version.size == 0 { String::new() } else { format!("{}, ", format::count(version.size, "byte")) };
    let by_creator = history::by_actor(&model.cluster, &version.created_by);
    format!("v{}, {size}set {}{by_creator}", version.number, time::day_and_minute(version.created_at_ms))
}

fn used_by_note(model: &Model, secret: &Secret) -> String {
    let services = model.states.granted_service_names(&secret.id);
    if services.is_empty() { String::new() } else { format!(", used by {services}") }
}
