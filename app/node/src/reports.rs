//! Converts the errors of libraries to reports for the operator.

use std::error::Error;

use wardroom_agent::manager_client::chain;
use wardroom_report::Report;

/// Converts an error to a report. The error's text already says what to do next; its causes are appended.
pub fn explain(error: &dyn Error) -> Report {
    Report::failure(chain(error))
}

pub fn explain_with(what: &str, error: &dyn Error) -> Report {
    Report::failure(format!("{what}: {}", chain(error)))
}
