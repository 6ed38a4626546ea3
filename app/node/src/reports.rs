//! Converts the errors of libraries to reports for the operator.

use std::error::Error;

use wardroom_agent::manager_client::error_chain;
use wardroom_report::Report;

/// Converts an error to a report that also lists its causes. No hint is added: the error says what to do next.
pub fn explain(error: &dyn Error) -> Report {
    Report::failure(error_chain(error))
}

/// Like [`explain`], but puts `context` in front of the error.
pub fn explain_with(context: &str, error: &dyn Error) -> Report {
    Report::failure(format!("{context}: {}", error_chain(error)))
}
