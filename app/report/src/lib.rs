//! Defines the program's error type, with its exit code and the next step. The text never contains a part of a value.
//! Its modules print text safely, and read and replace private files.

mod call_error;
pub mod lookalike;
pub mod private_file;
pub mod sanitize;

use std::fmt;
use std::io;

pub use sanitize::sanitize;

/// Exit codes. They are documented in the manual's page `scripting`, and do not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Ok = 0,
    Failure = 1,
    /// The command line is invalid.
    Usage = 2,
    NotFound = 3,
    Permission = 4,
    Locked = 5,
    NoQuorum = 6,
    /// The current state does not allow the change, or the object has changed meanwhile.
    Conflict = 7,
    /// The source of a value does not answer. The same command may succeed later.
    SourceUnavailable = 8,
    /// Like timeout(1). Also for a change whose outcome is unknown.
    Timeout = 124,
    /// Like a shell: the program of `run` exists but cannot be executed.
    CannotRun = 126,
    /// Like a shell: the program does not exist.
    NoProgram = 127,
    /// Like a shell: ended by SIGINT.
    Interrupted = 130,
}

/// The text about [`Exit`] in `--help`.
pub const EXIT_CODES: &str = "Exit codes: 0 ok, 1 failure, 2 usage, 3 not found, 4 permission, 5 locked, 6 no quorum, \
                              7 conflict or precondition, 8 source unavailable, 124 timeout or unknown outcome; `run` \
                              exits with the status of its program, or with 126 or 127 if the program cannot be run";

/// Why a command failed, and what to do next.
#[derive(Debug)]
pub struct Report {
    pub exit: Exit,
    pub message: String,
    /// A sentence or a command, printed on its own line.
    pub hint: Option<String>,
    /// Print nothing: the reader of a pipe has closed it, or the output contains the error already.
    pub quiet: bool,
}

impl Report {
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), hint: None, quiet: false }
    }

    pub fn failure(message: impl Into<String>) -> Self {
        Self::new(Exit::Failure, message)
    }

    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Puts what the command was doing before the message.
    #[must_use]
    pub fn after(mut self, what: impl fmt::Display) -> Self {
        self.message = format!("{what}: {}", self.message);
        self
    }

    /// Combines the errors of several arguments. The exit code is theirs if they agree, or if an outcome is unknown.
    ///
    /// # Panics
    /// Never: an empty list becomes a plain failure.
    pub fn joined(mut reports: Vec<Report>) -> Report {
        if reports.len() == 1 {
            return reports.remove(0);
        }
        let exit = match reports.split_first() {
            Some((first, rest)) if rest.iter().all(|report| report.exit == first.exit) => first.exit,
            _ if reports.iter().any(|report| report.exit == Exit::Timeout) => Exit::Timeout,
            _ => Exit::Failure,
        };
        let hint = reports.iter().find_map(|report| report.hint.clone());
        let message = reports.into_iter().map(|report| report.message).collect::<Vec<_>>().join("\n");
        Report { exit, message, hint, quiet: false }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Error: {}", self.message)?;
        match &self.hint {
            Some(hint) => write!(f, "\nNext: {hint}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Report {}

/// For errors while writing the output. A closed pipe is not reported.
impl From<io::Error> for Report {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Report { exit: Exit::Ok, message: String::new(), hint: None, quiet: true };
        }
        Report::failure(format!("cannot write the output: {error}"))
            .hint("check where the output goes, then run the command again")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_reports_keep_a_common_exit_code() {
        let joined = Report::joined(vec![
            Report::new(Exit::NotFound, "secret a not found"),
            Report::new(Exit::NotFound, "secret b not found").hint("wardroom secret ls"),
        ]);
        assert_eq!(joined.exit, Exit::NotFound);
        assert_eq!(joined.to_string(), "Error: secret a not found\nsecret b not found\nNext: wardroom secret ls");
        let mixed = Report::joined(vec![Report::new(Exit::NotFound, "a"), Report::new(Exit::Conflict, "b")]);
        assert_eq!(mixed.exit, Exit::Failure);
        let unknown = Report::joined(vec![Report::new(Exit::NoQuorum, "a"), Report::new(Exit::Timeout, "b")]);
        assert_eq!(unknown.exit, Exit::Timeout);
    }

    #[test]
    fn a_closed_pipe_is_quiet() {
        let report = Report::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(report.quiet);
        assert_eq!(report.exit, Exit::Ok);
    }

    #[test]
    fn the_help_names_every_exit_code() {
        let codes = [
            Exit::Ok,
            Exit::Failure,
            Exit::Usage,
            Exit::NotFound,
            Exit::Permission,
            Exit::Locked,
            Exit::NoQuorum,
            Exit::Conflict,
            Exit::SourceUnavailable,
            Exit::Timeout,
            Exit::CannotRun,
            Exit::NoProgram,
        ];
        for code in codes {
            assert!(EXIT_CODES.contains(&format!("{} ", code as u8)), "{code:?}");
        }
    }
}
