//! Converts an API error into a `Report`: an exit code, a message and a hint about what to do next. Control characters
//! in the message are replaced, so that it is safe to print.

use wardroom_api::{CallError, CallKind, Cause};

use crate::sanitize::sanitize_lines;
use crate::{Exit, Report};

impl From<CallError> for Report {
    fn from(error: CallError) -> Self {
        let report = Report::new(exit_code(&error), sanitize_lines(&error.to_string()));
        match error.kind() {
            // By default even read-only commands need a leader, so the hint mentions `--stale`, which lets them work
            // without one.
            CallKind::NoQuorum => report.hint(
                "an election may be in progress: try again. If the error persists, start managers until more than half \
                 of them are reachable. With --stale, `ls` and `inspect` show the state of the connected manager",
            ),
            CallKind::Locked => report.hint(
                "run `wardroom swarm unlock` on the manager's machine, with the unlock key or enough of its shares",
            ),
            _ => match error.hint() {
                Some(hint) => report.hint(hint),
                None => report,
            },
        }
    }
}

/// Returns the exit code of a command that has failed because of this error.
fn exit_code(error: &CallError) -> Exit {
    match error.kind() {
        CallKind::Invalid if error.cause() == Some(Cause::GrantedSecretNotFound) => Exit::NotFound,
        CallKind::Invalid => Exit::Usage,
        CallKind::NotFound => Exit::NotFound,
        CallKind::PermissionDenied => Exit::Permission,
        CallKind::Locked => Exit::Locked,
        CallKind::NoQuorum => Exit::NoQuorum,
        CallKind::AlreadyExists | CallKind::Precondition | CallKind::Conflict => Exit::Conflict,
        CallKind::SourceUnavailable => Exit::SourceUnavailable,
        CallKind::Timeout => Exit::Timeout,
        CallKind::Socket if matches!(error, CallError::Socket(failure) if failure.is_denied) => Exit::Permission,
        CallKind::Socket | CallKind::Unavailable | CallKind::Internal => Exit::Failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_error_has_its_exit_code() {
        let exit = |error: fn(String) -> CallError| Report::from(error("text".to_owned())).exit;
        assert_eq!(exit(CallError::Invalid), Exit::Usage);
        assert_eq!(exit(CallError::NotFound), Exit::NotFound);
        assert_eq!(exit(|_| CallError::Invalid("secrets not found: a, b".to_owned())), Exit::NotFound);
        assert_eq!(exit(CallError::AlreadyExists), Exit::Conflict);
        assert_eq!(exit(CallError::Precondition), Exit::Conflict);
        assert_eq!(exit(CallError::NoQuorum), Exit::NoQuorum);
        assert_eq!(exit(CallError::SourceUnavailable), Exit::SourceUnavailable);
        assert_eq!(exit(CallError::Timeout), Exit::Timeout);
        assert_eq!(exit(CallError::Unavailable), Exit::Failure);
    }

    #[test]
    fn the_error_of_a_locked_manager_names_the_unlock_command() {
        let docker = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"wardroom swarm \
                      unlock\" to unlock it.";
        let report = Report::from(CallError::Locked(docker.to_owned()));
        assert_eq!((report.message.as_str(), report.exit), (docker, Exit::Locked));
        assert!(report.hint.is_some_and(|hint| hint.contains("`wardroom swarm unlock`")));
    }

    #[test]
    fn escape_codes_are_removed_from_error_messages() {
        let report = Report::from(CallError::Invalid("bad\u{1b}[31m".to_owned()));
        assert_eq!(report.message, "bad\u{fffd}[31m");
    }
}
