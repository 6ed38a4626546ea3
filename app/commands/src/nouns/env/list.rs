//! `wardroom env ls`: lists environments and their variables.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde_json::json;
use wardroom_report::Report;
use wardroom_view::environments::{self, Variable};

use crate::output::{Table, natural_order};
use crate::session::Session;

#[derive(Debug, Args)]
pub struct EnvLs {
    /// Environment names (default: all)
    #[arg(value_name = "NAME")]
    pub names: Vec<String>,
    /// Show only variables that are missing from some environments
    #[arg(long)]
    pub differing: bool,
}

/// Prints a row for each variable and a column for each environment, so that missing variables are visible.
pub async fn run(list: &EnvLs, session: &mut Session) -> Result<(), Report> {
    let mut variables: BTreeMap<String, BTreeMap<String, u32>> = BTreeMap::new();
    let mut names = BTreeSet::new();
    for secret in session.secrets().await? {
        let Some(Variable { environment, name }) = environments::variable(&secret) else { continue };
        if list.names.is_empty() || list.names.iter().any(|wanted| wanted == environment) {
            names.insert(environment.to_owned());
            variables.entry(name.to_owned()).or_default().insert(environment.to_owned(), secret.current);
        }
    }
    if list.differing {
        variables.retain(|_, versions| versions.len() < names.len());
    }
    if session.output.is_json() {
        return session.output.json(&json!(variables));
    }
    let headings: Vec<&str> = std::iter::once("VARIABLE").chain(names.iter().map(String::as_str)).collect();
    let mut table = Table::new(&headings);
    let mut variables: Vec<_> = variables.into_iter().collect();
    variables.sort_by(|(a, _), (b, _)| natural_order(a, b));
    for (variable, versions) in &variables {
        let version = |env: &String| versions.get(env).map_or_else(|| "-".to_owned(), |number| format!("v{number}"));
        table.row(std::iter::once(variable.clone()).chain(names.iter().map(version)));
    }
    session.output.table(&table)
}
