//! Runs one command on several objects, and reports all failures at the end. A failure does not stop the command for
//! the other objects.

use serde_json::{Value, json};
use wardroom_report::sanitize::sanitize_lines;
use wardroom_report::{Exit, Report};

use crate::arguments::Format;
use crate::inspect;
use crate::session::Session;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    Json,
    Pretty,
}

/// Describes the object of each reference (a name, id or id prefix), and prints the descriptions as a JSON array or
/// as readable text. If some references fail, the others are still printed before this fails.
pub async fn inspect(
    references: &[String],
    layout: Layout,
    session: &mut Session,
    describe: impl AsyncFn(&Session, &str) -> Result<Value, Report>,
) -> Result<(), Report> {
    let mut documents = Vec::new();
    let outcome = for_each(references, session, async |session, reference| {
        documents.push(describe(session, reference).await?);
        Ok(())
    })
    .await;

    if layout == Layout::Pretty && session.output.format == Format::Table {
        for (index, document) in documents.iter().enumerate() {
            let separator = if index == 0 { "" } else { "\n" };
            session.output.text(&format!("{separator}{}\n", sanitize_lines(&inspect::to_readable_text(document))))?;
        }
    } else {
        session.output.json(&Value::Array(documents))?;
    }
    outcome
}

/// Calls `change` for each reference (a name, id or id prefix), and prints the reference of each changed object.
///
/// `change` returns the id of the object that it changed, which goes into the JSON output. It returns `None` if it only
/// showed a plan and changed nothing. If it fails for some references, the others are still changed and printed.
pub async fn change(
    references: &[String],
    session: &mut Session,
    mut change: impl AsyncFnMut(&mut Session, &str) -> Result<Option<String>, Report>,
) -> Result<(), Report> {
    let mut changed = Vec::new();
    let outcome = for_each(references, session, async |session, reference| {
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

/// Calls `action` for each reference, and returns all errors together at the end. An interruption with Ctrl-C or a
/// `quiet` error ends the loop at once; see [`collect_error`].
pub async fn for_each(
    references: &[String],
    session: &mut Session,
    mut action: impl AsyncFnMut(&mut Session, &str) -> Result<(), Report>,
) -> Result<(), Report> {
    let mut errors = Vec::new();
    for reference in references {
        collect_error(&mut errors, action(session, reference).await)?;
    }
    combine_errors(errors)
}

/// Adds the error in `outcome`, if any, to `errors`, so that the command can go on to the next object.
///
/// Two errors are returned instead, because they should end the command at once: an interruption with Ctrl-C, and a
/// `quiet` error, which means that the output was closed or already shows the error.
pub fn collect_error(errors: &mut Vec<Report>, outcome: Result<(), Report>) -> Result<(), Report> {
    let Err(error) = outcome else { return Ok(()) };
    if error.exit == Exit::Interrupted || error.quiet {
        return Err(error);
    }
    errors.push(error);
    Ok(())
}

pub fn combine_errors(errors: Vec<Report>) -> Result<(), Report> {
    if errors.is_empty() { Ok(()) } else { Err(Report::combine(errors)) }
}
