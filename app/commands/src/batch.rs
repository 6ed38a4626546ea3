//! Runs one command on several objects, and reports all failures at the end. A failure does not stop the command for
//! the other objects.

use serde_json::{Value, json};
use wardroom_report::sanitize::clean_lines;
use wardroom_report::{Exit, Report};

use crate::arguments::Format;
use crate::inspect;
use crate::session::Session;

/// Prints the objects that were found as a JSON array, or as text that is easier to read.
pub async fn inspect(
    references: &[String],
    is_pretty: bool,
    session: &mut Session,
    describe: impl AsyncFn(&Session, &str) -> Result<Value, Report>,
) -> Result<(), Report> {
    let mut found = Vec::new();
    let outcome = each(references, session, async |session, reference| {
        found.push(describe(session, reference).await?);
        Ok(())
    })
    .await;
    if is_pretty && session.output.format == Format::Table {
        let mut gap = "";
        for document in &found {
            session.output.text(&format!("{gap}{}\n", clean_lines(&inspect::readable(document))))?;
            gap = "\n";
        }
    } else {
        session.output.json(&Value::Array(found))?;
    }
    outcome
}

/// Changes objects. Prints each changed one with the name that was given, or as JSON with the id that `change` returns.
/// It returns none if the change was only planned.
pub async fn change(
    references: &[String],
    session: &mut Session,
    mut change: impl AsyncFnMut(&mut Session, &str) -> Result<Option<String>, Report>,
) -> Result<(), Report> {
    let mut changed = Vec::new();
    let outcome = each(references, session, async |session, reference| {
        let Some(id) = change(session, reference).await? else { return Ok(()) };
        changed.push(json!({ "reference": reference, "id": id }));
        if session.output.is_json() { Ok(()) } else { session.output.line(reference) }
    })
    .await;
    if session.output.is_json() && !session.only_plans() {
        session.output.json(&Value::Array(changed))?;
    }
    outcome
}

pub async fn each(
    references: &[String],
    session: &mut Session,
    mut act: impl AsyncFnMut(&mut Session, &str) -> Result<(), Report>,
) -> Result<(), Report> {
    let mut refused = Vec::new();
    for reference in references {
        keep(&mut refused, act(session, reference).await)?;
    }
    combine_errors(refused)
}

/// Collects a failure, so that the command continues with the next object. Only an interruption and a closed output end
/// the command immediately.
pub fn keep(refused: &mut Vec<Report>, outcome: Result<(), Report>) -> Result<(), Report> {
    match outcome {
        Err(report) if report.exit == Exit::Interrupted || report.quiet => Err(report),
        outcome => {
            refused.extend(outcome.err());
            Ok(())
        }
    }
}

pub fn combine_errors(refused: Vec<Report>) -> Result<(), Report> {
    if refused.is_empty() { Ok(()) } else { Err(Report::joined(refused)) }
}
