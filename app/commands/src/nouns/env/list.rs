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
    // Maps each variable to its current version in each environment.
    let mut variables: BTreeMap<String, BTreeMap<String, u32>> = BTreeMap::new();
    let mut env_names = BTreeSet::new();
    for secret in session.secrets().await? {
        let Some(Variable { environment, name }) = environments::variable(&secret) else { continue };
        if list.names.is_empty() || list.names.iter().any(|selected| selected == environment) {
            env_names.insert(environment.to_owned());
            variables.entry(name.to_owned()).or_default().insert(environment.to_owned(), secret.current);
        }
    }
    if list.differing {
        // Keep the variables that some environment lacks. Values are not compared.
        variables.retain(|_, versions| versions.len() < env_names.len());
    }
    if session.output.is_json() {
        return session.output.json(&json!(variables));
    }

    let mut headings = vec!["VARIABLE"];
    headings.extend(env_names.iter().map(String::as_str));
    let mut table = Table::new(&headings);
    let mut variables: Vec<_> = variables.into_iter().collect();
    variables.sort_by(|(a, _), (b, _)| natural_order(a, b));
    for (variable, versions) in variables {
        let mut cells = vec![variable];
        for environment in &env_names {
            cells.push(match versions.get(environment) {
                Some(number) => format!("v{number}"),
                None => "-".to_owned(),
            });
        }
        table.row(cells);
    }
    session.output.table(&table)
}
