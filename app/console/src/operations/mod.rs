//! Defines the pages on which an operator fills in, checks and confirms a command.
//!
//! ```text
//! key -> OperationId --\
//! typed command --------+-> Page with a form -> command lines -> Job -> plan -> y -> Job -> outcome -> verdict
//! ```
//!
//! A page only builds command lines. The runtime runs them with the same code as the command-line front end: once to
//! get the plan, and again after the user has confirmed it. New pages go into [`catalog`]. A command that has no page
//! can still be typed after `:`.

mod call;
pub mod catalog;
mod created;
mod error;
pub mod form;
mod job;
pub mod lookup;
mod page;
mod plan;
mod selected;
mod subject;

pub use call::{Call, Response};
pub use catalog::OperationId;
pub use catalog::edit_config::EditedConfig;
pub use catalog::edit_service::EditedService;
pub use catalog::grant_secret::{GrantCell, GrantEdit};
pub use created::row_key;
pub use error::{
    EditError, LookupError, OperationError, PageError, format_cluster_error, format_error_line, in_form_words,
    quorum_recovery, usage_line,
};
pub use job::{Job, Operation, Request, parse_command_line};
pub use page::{ConsoleChange, Origin, Page};
pub use plan::CombinedPlan;
pub use selected::Selected;
pub use subject::Subject;
