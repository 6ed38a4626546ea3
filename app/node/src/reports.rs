//! Converts the errors of libraries to reports for the operator.

use std::error::Error;

use wardroom_agent::manager_client::error_chain;
use wardroom_report::Report;

/// Converts an error to a `Report` whose message includes the error's causes. It adds no hint, because the messages of
/// our libraries already say what to do.
pub fn to_report(error: &dyn Error) -> Report {
    Report::failure(error_chain(error))
}

/// Like [`to_report`], but puts `context` in front of the error.
pub fn to_report_with_context(context: &str, error: &dyn Error) -> Report {
    Report::failure(format!("{context}: {}", error_chain(error)))
}
