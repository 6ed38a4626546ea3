//! Converts the errors of libraries to reports for the operator.

use std::error::Error;

use wardroom_agent::manager_client::error_chain;
use wardroom_report::Report;

/// Converts an error to a `Report` whose message includes the error's causes. It adds no hint, because the messages of
/// our libraries already say what to do.
pub fn explain(error: &dyn Error) -> Report {
    Report::failure(error_chain(error))
}

/// Like [`explain`], but puts `context` in front of the error.
pub fn explain_with(context: &str, error: &dyn Error) -> Report {
    Report::failure(format!("{context}: {}", error_chain(error)))
}
