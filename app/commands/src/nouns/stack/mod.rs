//! `wardroom stack`: runs its subcommands. [`wardroom_spec::compose`] interprets the compose files; this module reads
//! them and changes the cluster.

mod check;
pub mod compare;
mod deploy;
mod deploy_docker_swarm;
mod files;
pub mod list;
pub mod remove;
mod steps;
mod swarm_versions;

use std::collections::BTreeMap;

use serde_json::json;
use wardroom_api::v1;
use wardroom_report::Report;
use wardroom_spec::compose::{NAMESPACE, absolute_paths, emit, escape, is_name, shape};
use wardroom_view::format::service_name;

use crate::arguments::{StackConfig, StackDeploy};
use crate::connection::endpoint::EndpointKind;
use crate::output::{Output, Table, natural_order};
use crate::session::Session;

pub(crate) use self::deploy::note_deployed;

/// On a Docker Swarm, Docker's client handles the whole deployment, because a stack file can contain everything that
/// Docker knows.
pub async fn deploy(deploy: &StackDeploy, session: &mut Session) -> Result<(), Report> {
    match session.target.place.clone() {
        EndpointKind::Swarm(host) => Box::pin(deploy_docker_swarm::run(deploy, &host, session)).await,
        _ => Box::pin(deploy::run(deploy, session)).await,
    }
}

/// Prints the merged files as YAML, with absolute paths. Files that could not be deployed are refused.
pub fn config(config: &StackConfig, output: &mut Output) -> Result<(), Report> {
    let (files, mut problems) = files::load(&config.files.paths, config.skip_interpolation)?;
    if let Some(tree) = files.tree.as_ref().filter(|_| !config.skip_interpolation) {
        shape(tree, &mut problems);
    }
    files::note_warnings(&problems, output);
    problems.check()?;
    match files.tree {
        Some(tree) if config.skip_interpolation => output.text(&emit(&tree)),
        Some(tree) => output.text(&emit(&escape(absolute_paths(tree, &files.folder.to_string_lossy())))),
        None => Ok(()),
    }
}

/// A step of a deployment, as `--plan` shows it.
pub struct StepRow {
    action: &'static str,
    /// Such as `service web`.
    subject: String,
    detail: String,
}

fn show_steps(stack: &str, steps: &[StepRow], session: &mut Session) -> Result<(), Report> {
    let mut table = Table::new(&["ACTION", "SUBJECT", "DETAIL"]);
    for StepRow { action, subject, detail } in steps {
        table.row([*action, subject, detail]);
    }
    if session.output.is_json() {
        return session.output.json(&json!({ "stack": stack, "steps": table.objects() }));
    }
    session.output.table(&table)
}

fn is_of(labels: &BTreeMap<String, String>, stack: &str) -> bool {
    labels.get(NAMESPACE).is_some_and(|name| name == stack)
}

fn labels(service: &v1::Service) -> BTreeMap<String, String> {
    service.spec.as_ref().map(|spec| spec.labels.clone()).unwrap_or_default()
}

/// Checks the name, with Docker's message.
fn check_name(stack: &str) -> Result<(), Report> {
    if is_name(stack, 62, "-_") {
        return Ok(());
    }
    Err(Report::usage(format!("invalid stack name: {stack:?}"))
        .hint("use letters, digits, - and _, with a letter or digit at both ends"))
}

async fn members(stack: &str, session: &Session) -> Result<(Vec<v1::Service>, Vec<v1::Secret>), Report> {
    let mut services = session.services().await?;
    services.retain(|service| is_of(&labels(service), stack));
    services.sort_by(|a, b| natural_order(service_name(a), service_name(b)));
    let mut secrets = session.secrets().await?;
    secrets.retain(|secret| is_of(&secret.labels, stack));
    secrets.sort_by(|a, b| natural_order(&a.name, &b.name));
    Ok((services, secrets))
}
