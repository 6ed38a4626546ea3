//! `wardroom context`: creates, selects, lists and removes contexts, without connecting to any cluster. Messages have
//! Docker's wording.

pub mod import;

use std::path::Path;

use clap::Subcommand;
use serde_json::{Value, json};
use wardroom_api::Host;
use wardroom_api::v1::PlanAction;
use wardroom_ca::{Clock, SystemClock};
use wardroom_report::{Exit, Report};

use crate::arguments::Selection;
use crate::batch;
use crate::command::Review;
use crate::command::{Command, command};
use crate::connection::context_store::{self, Contexts, DEFAULT};
use crate::connection::endpoint::{self, Variable};
use crate::connection::remote;
use crate::nouns::context::import::ContextImport;
use crate::output::Ask;
use crate::output::Plan;
use crate::output::{Output, Table};
use crate::time;

#[derive(Debug, Subcommand)]
pub enum Context {
    // The address is not an argument here: it comes from the global options `--host` and `--bundle`.
    Create {
        /// Name of the context
        name: String,
    },
    Import(ContextImport),
    Use {
        /// Context name, or default for this machine's cluster
        #[arg(value_name = "NAME|default")]
        name: String,
    },
    Ls {
        /// Print only names
        #[arg(short, long)]
        quiet: bool,
    },
    Rm {
        /// Remove the context even if it is the current one
        #[arg(short, long)]
        force: bool,
        /// Context names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("context", "create", "Create a context for a cluster"),
    command("context", "import", "Import secrets and grants from a Docker Swarm").changing(),
    command("context", "use", "Set the current context"),
    command("context", "ls", "List contexts").alias("list"),
    command("context", "rm", "Remove contexts and their certificates")
        .alias("remove").review(Review::Plan).destroying(),
];

pub fn run(command: &Context, selection: &Selection, output: &Output) -> Result<(), Report> {
    let variable: Variable<'_> = &endpoint::environment;
    let folder = context_store::folder(variable).ok_or_else(endpoint::no_config_dir)?;
    match command {
        Context::Create { name } => self::create(name, selection, &folder, output),
        Context::Use { name } => {
            context_store::change(&folder, |contexts| contexts.select(name))?;
            output.line(name)?;
            output.info(&format!("Current context is now \"{name}\""));
            overridden(name, variable, output);
            Ok(())
        }
        Context::Ls { quiet } => self::list(*quiet, &folder, output),
        Context::Rm { names, force } => self::remove(names, *force, &folder, output),
        // Runs on the target cluster, not here.
        Context::Import(_) => Ok(()),
    }
}

fn create(name: &str, selection: &Selection, folder: &Path, output: &Output) -> Result<(), Report> {
    context_store::check_name(name)?;
    let host = selection.host.as_deref().map(Host::parse).transpose();
    let host = host.map_err(|error| Report::usage(error.to_string()))?;
    let bundle = selection.bundle.as_deref().map(remote::read).transpose()?;
    if let (Some(bundle), Some(path)) = (&bundle, &selection.bundle) {
        // Checks without a connection that the bundle can be used.
        remote::identity(bundle, path)?;
    }
    let host = match (host, &bundle) {
        (Some(host), None) if !matches!(host, Host::Managers(_)) => host,
        (Some(Host::Socket(_) | Host::Engine(_)), Some(_)) => {
            return Err(
                Report::usage("a Docker Engine or a local socket does not use a bundle").hint("remove --bundle")
            );
        }
        (Some(managers), Some(_)) => managers,
        (None, Some(bundle)) => Host::Managers(bundle.managers.clone()),
        (Some(_), None) => {
            return Err(Report::usage("managers require a client certificate").hint(
                "specify --bundle FILE; an administrator creates the bundle with `wardroom operator add NAME --role \
                 ROLE --out FILE`",
            ));
        }
        (None, None) => {
            return Err(Report::usage("a context requires a cluster address").hint(
                "specify --host unix://PATH or --bundle FILE (add --host wardroom://HOST:PORT to override the bundle's \
                 addresses)",
            ));
        }
    };
    context_store::change(folder, |contexts| contexts.add(name, &host, bundle.as_ref()))?;
    output.line(name)?;
    output.info(&format!("Successfully created context \"{name}\""));
    Ok(())
}

/// Warns, with Docker's wording, if a variable overrides the current context.
fn overridden(name: &str, variable: Variable<'_>, output: &Output) {
    for nearer in ["WARDROOM_HOST", "WARDROOM_CONTEXT"] {
        if variable(nearer).is_some_and(|text| !text.is_empty()) {
            output.info(&format!(
                "Warning: {nearer} environment variable overrides the active context. To use \"{name}\", either set \
                 the \
                 global --context flag, or unset {nearer} environment variable."
            ));
            return;
        }
    }
}

/// The facts about a context that are known without a connection.
#[derive(Default)]
struct Row {
    name: String,
    is_current: bool,
    host: String,
    role: String,
    not_after_ms: i64,
    error: String,
}

fn row(contexts: &Contexts, name: &str) -> Row {
    let mut row = Row { name: name.to_owned(), is_current: contexts.current() == Some(name), ..Row::default() };
    let read = contexts.get(name).and_then(|context| {
        row.host = context.host.to_string();
        let Some(path) = &context.bundle else {
            return Ok(());
        };
        let bundle = remote::read(path)?;
        let identity = remote::identity(&bundle, path)?;
        row.role = format!("{} ({})", bundle.name, identity.identity().role.word());
        row.not_after_ms = identity.facts().not_after_ms;
        Ok(())
    });
    if let Err(report) = read {
        row.error = report.message;
    }
    row
}

fn list(quiet: bool, folder: &Path, output: &Output) -> Result<(), Report> {
    let contexts = Contexts::load(folder)?;
    let own = Row {
        name: DEFAULT.to_owned(),
        is_current: contexts.current().is_none(),
        host: "this machine".to_owned(),
        ..Row::default()
    };
    let others = contexts.names().into_iter().map(|name| row(&contexts, name));
    let rows: Vec<Row> = std::iter::once(own).chain(others).collect();
    output.list(&rows, quiet, |row| &row.name, document, || table(&rows, SystemClock.now_ms()))
}

fn document(row: &Row) -> Value {
    json!({
        "name": row.name,
        "current": row.is_current,
        "host": row.host,
        "operator": row.role,
        "certificate_not_after": time::rfc3339(row.not_after_ms),
        "error": row.error,
    })
}

fn table(rows: &[Row], now_ms: i64) -> Table {
    Table::with_rows(rows)
        .column("NAME", |row| if row.is_current { format!("{} *", row.name) } else { row.name.clone() })
        .column("HOST", |row| &row.host)
        .column("OPERATOR", |row| &row.role)
        .column("CERTIFICATE", |row| time::validity(row.not_after_ms, now_ms))
        .column("ERROR", |row| &row.error)
        .build()
}

fn remove_one(contexts: &mut Contexts, name: &str, force: bool) -> Result<(), Report> {
    if name == DEFAULT {
        return Err(Report::usage("default: context \"default\" cannot be removed")
            .hint("this context refers to this machine's cluster"));
    }
    if contexts.current() == Some(name) && !force {
        return Err(Report::new(Exit::Conflict, format!("context \"{name}\" is in use, set -f flag to force remove"))
            .hint("or select another context first: `wardroom context use default`"));
    }
    contexts.remove(name)
}

fn remove(names: &[String], force: bool, folder: &Path, output: &Output) -> Result<(), Report> {
    let mut refused = Vec::new();
    for name in names {
        // The contexts are changed only in memory.
        if let Err(report) = Contexts::load(folder).and_then(|mut contexts| remove_one(&mut contexts, name, force)) {
            refused.push(report);
            continue;
        }
        let mut plan = Plan::new(format!("Remove the context {name}"), "remove it", name);
        plan.step(PlanAction::Destroy, name, "its address, key and certificate on this machine");
        plan.is_checked = true;
        if !output.approve(Ask::Never, plan)? {
            continue;
        }
        let removed = context_store::change(folder, |contexts| remove_one(contexts, name, force));
        match removed {
            Ok(()) => {
                output.done(format!("removed context {name}"));
                output.line(name)?;
            }
            Err(report) => refused.push(report),
        }
    }
    batch::combine_errors(refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_marks_the_current_context() {
        let row = |name: &str, is_current, error: &str| Row {
            name: name.into(),
            is_current,
            host: "wardroom://a:2377".into(),
            role: "ada (viewer)".into(),
            not_after_ms: 0,
            error: error.into(),
        };
        let rows = [row("prod", true, ""), row("test", false, "no bundle")];
        assert_eq!(
            table(&rows, 0).render(),
            "NAME     HOST                OPERATOR       CERTIFICATE   ERROR\n\
             prod *   wardroom://a:2377   ada (viewer)\n\
             test     wardroom://a:2377   ada (viewer)                 no bundle\n"
        );
    }
}
