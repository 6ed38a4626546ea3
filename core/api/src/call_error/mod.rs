//! Turns gRPC statuses into errors with a kind and a hint. The texts come from the manager and never
//! contain any part of a secret's value.
//!
//! Managers of all releases send only a code and a text, so this module is the only place that interprets those texts.
//! Other code matches on a [`CallError`], its [`CallKind`], its [`Cause`] or its [`Obstacle`].

mod obstacle;

pub use obstacle::{Condition, ObjectKind, Obstacle};

use std::error::Error;
use std::fmt::Display;

use tonic::{Code, Status};

/// Docker's text for a cluster without a leader. Managers send it with UNAVAILABLE.
pub const NO_LEADER: &str = "The swarm does not have a leader. It's possible that too few managers are online. Make \
    sure more than half of the managers are online.";
/// The text with which a manager refuses a call that only the leader can handle.
pub const NOT_LEADER: &str = "not the leader";
/// The first sentence of a locked manager's error. Managers send it with UNAVAILABLE or `FAILED_PRECONDITION`.
pub const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used.";

/// Docker's text for an unlock key that is well-formed but wrong.
pub const WRONG_KEY: &str = "swarm could not be unlocked: invalid key provided";

/// A phrase by which we recognize a manager's error that means "your change may or may not have been applied".
const OUTCOME_UNKNOWN_PHRASE: &str = "before you repeat it";
/// The prefix of the error that a manager returns if it stops during a call.
const MANAGER_STOPPED: &str = "this manager has stopped";
const CONNECTION_LOST: &str = "the connection to the manager was lost";

/// Why a call failed. The text comes from the manager, or describes a failure on the client's side of the connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub enum CallError {
    NotFound(String),
    AlreadyExists(String),
    Invalid(String),
    /// The manager does not offer the call, because its release is older or because it is not a daemon.
    #[error("this manager does not support this call{}{}", if .0.is_empty() { "" } else { ": " }, .0)]
    UnknownCall(String),
    /// The current state of the cluster does not allow the call.
    Precondition(String),
    /// The object has changed since it was read or planned.
    Conflict(String),
    PermissionDenied(String),
    Locked(String),
    NoQuorum(String),
    Timeout(String),
    /// A call that changes nothing was not answered in time.
    ReadTimeout(String),
    /// A change was sent, but the client cannot tell whether it has been applied or will still be applied.
    OutcomeUnknown(String),
    /// A secret was removed or revoked, but its database account or key could not be disabled yet. The account or key
    /// may therefore still work.
    Unfinished(String),
    /// The connection could not be made.
    #[error(transparent)]
    Socket(#[from] ConnectFailure),
    /// The connection broke, or the manager is shutting down.
    Unavailable(String),
    /// The manager responded, but the source of a value is unreachable.
    SourceUnavailable(String),
    Internal(String),
}

/// A connection that could not be made. A connector returns this error, and the transport passes it on unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot connect to {address}: {cause}")]
pub struct ConnectFailure {
    pub address: String,
    pub cause: String,
    pub hint: String,
    /// Whether the connection failed because a manager rejected the caller's certificate.
    pub is_denied: bool,
}

impl ConnectFailure {
    pub fn new(address: impl Into<String>, cause: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { address: address.into(), cause: cause.into(), hint: hint.into(), is_denied: false }
    }
}

/// The category of a [`CallError`], without its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CallKind {
    NotFound,
    AlreadyExists,
    Invalid,
    Precondition,
    Conflict,
    PermissionDenied,
    Locked,
    NoQuorum,
    Timeout,
    Socket,
    Unavailable,
    SourceUnavailable,
    Internal,
}

/// The causes that callers treat differently from other errors of the same kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A "not found" or "permission denied" error came from an external source of values, such as Vault, and not from
    /// the cluster.
    AtSource,
    SourceNotFound,
    ServiceNotFound,
    /// A service grants a secret that does not exist. As in Docker's API, that counts as an invalid request.
    GrantedSecretNotFound,
    UnknownJoinToken,
    RunnerTokenExpired,
    NodeRemoved,
    /// The cluster was restored or forced without the calling node, whose own cluster may still be running.
    NodeLeftBehind,
    WrongUnlockKey,
    NotAManager,
    NoLeader,
}

/// Follows the name of a node in the message of [`Cause::NodeLeftBehind`]. It must not read like a removal, upon which
/// nodes of all releases stop their tasks and delete their data.
pub const LEFT_BEHIND: &str = "is not a node of this cluster, which was restored or forced without it";

/// Returns the error message for a feature that a Docker Swarm lacks. The message also says how to get the feature.
pub fn not_on_docker_swarm(feature: &str) -> String {
    format!(
        "a Docker Swarm has no {feature}; a wardroom cluster does, and can sync its secrets into the Swarm: see \
         `wardroom help sync`"
    )
}

/// Formats the message for an error that comes from a source.
pub fn source_error(source: &str, cause: impl Display) -> String {
    format!("source {source}: {cause}")
}

/// Extracts the cause from `source NAME: CAUSE`, which is how [`source_error`] formats a failure of an external secret
/// store. Returns `None` for any other message.
pub fn cause_at_source(text: &str) -> Option<&str> {
    let (source, cause) = text.strip_prefix("source ")?.split_once(": ")?;
    // A source's name has no spaces. With one, this is another sentence that happens to contain a colon.
    (!source.contains(' ')).then_some(cause)
}

/// Returns whether a manager refused the call because it is not the leader. Such a call has changed nothing.
pub fn is_not_leader(status: &Status) -> bool {
    status.message() == NOT_LEADER
}

fn is_source_error(text: &str) -> bool {
    cause_at_source(text).is_some()
}

/// Returns whether the error reports a removal or revocation that succeeded only in part. Such an error begins like
/// `db is removed, but` or `db v2 is revoked, but`.
fn is_unfinished(text: &str) -> bool {
    let Some((finished_part, _)) = text.split_once(", but ") else { return false };
    finished_part.ends_with(" is removed") || finished_part.ends_with(" is revoked")
}

/// Returns whether the error means that a manager or a Docker Engine may have received the call, but did not answer.
fn was_interrupted(text: &str) -> bool {
    if let Some(engine_error) = text.strip_prefix("Docker: ") {
        // An error such as `cannot connect to the engine` means that the call was never sent.
        return !engine_error.starts_with("cannot ");
    }
    text.starts_with(CONNECTION_LOST) || text.starts_with(MANAGER_STOPPED)
}

impl CallError {
    pub fn kind(&self) -> CallKind {
        match self {
            Self::NotFound(_) => CallKind::NotFound,
            Self::AlreadyExists(_) => CallKind::AlreadyExists,
            Self::Invalid(_) | Self::UnknownCall(_) => CallKind::Invalid,
            Self::Precondition(_) => CallKind::Precondition,
            Self::Conflict(_) => CallKind::Conflict,
            Self::PermissionDenied(_) => CallKind::PermissionDenied,
            Self::Locked(_) => CallKind::Locked,
            Self::NoQuorum(_) => CallKind::NoQuorum,
            Self::Timeout(_) | Self::ReadTimeout(_) | Self::OutcomeUnknown(_) | Self::Unfinished(_) => {
                CallKind::Timeout
            }
            Self::Socket(_) => CallKind::Socket,
            Self::Unavailable(_) => CallKind::Unavailable,
            Self::SourceUnavailable(_) => CallKind::SourceUnavailable,
            Self::Internal(_) => CallKind::Internal,
        }
    }

    /// Returns the specific cause of the error, if it is one that callers handle specially.
    ///
    /// Managers send only a code and a text, so the cause has to be recognized by the text. Each crate that writes one
    /// of these texts has a test for that.
    pub fn cause(&self) -> Option<Cause> {
        Some(match self {
            Self::NotFound(text) | Self::PermissionDenied(text) if is_source_error(text) => Cause::AtSource,
            Self::NotFound(text) if text.starts_with("source ") => Cause::SourceNotFound,
            Self::NotFound(text) if text.starts_with("service ") => Cause::ServiceNotFound,
            Self::Invalid(text) if text.starts_with("secret not found: ") => Cause::GrantedSecretNotFound,
            Self::Invalid(text) if text.starts_with("secrets not found: ") => Cause::GrantedSecretNotFound,
            Self::Invalid(text) | Self::PermissionDenied(text) if text.contains("valid join token") => {
                Cause::UnknownJoinToken
            }
            Self::PermissionDenied(text) if text.contains("was removed from swarm") => Cause::NodeRemoved,
            Self::PermissionDenied(text) if text.starts_with(WRONG_KEY) => Cause::WrongUnlockKey,
            Self::PermissionDenied(text) | Self::Precondition(text) if text.ends_with(LEFT_BEHIND) => {
                Cause::NodeLeftBehind
            }
            Self::Precondition(text) if text.starts_with("the token of runner ") => Cause::RunnerTokenExpired,
            Self::Precondition(text) if text.starts_with("This node is not a swarm manager") => Cause::NotAManager,
            Self::NoQuorum(text) if text.contains(NO_LEADER) => Cause::NoLeader,
            _ => return None,
        })
    }

    /// Adjusts the error for a request that changes nothing. A timeout becomes `ReadTimeout`, which tells the user that
    /// it is safe to try again.
    #[must_use]
    pub fn for_read(self) -> Self {
        match self {
            Self::Timeout(text) => Self::ReadTimeout(text),
            other => other,
        }
    }

    /// Adjusts the error for a call that changes something. After a timeout or an interrupted call, the change may have
    /// been applied anyway, so these errors become [`Self::OutcomeUnknown`].
    #[must_use]
    pub fn for_change(self) -> Self {
        match self {
            // The manager's text already says that the outcome is unknown, so it needs no addition.
            Self::Timeout(text) | Self::NoQuorum(text) | Self::Unavailable(text)
                if text.contains(OUTCOME_UNKNOWN_PHRASE) =>
            {
                Self::OutcomeUnknown(text)
            }
            Self::NoQuorum(text) | Self::Unavailable(text) if was_interrupted(&text) => Self::outcome_unknown(&text),
            Self::Timeout(text) => Self::outcome_unknown(&text),
            other => other,
        }
    }

    fn outcome_unknown(cause: &str) -> Self {
        Self::OutcomeUnknown(format!("{cause}; it is unknown whether the change was made"))
    }

    /// Adjusts the error for a command that has already changed something with an earlier request.
    ///
    /// If the cluster has become unreachable since, the command cannot report how that change went. Such errors become
    /// [`Self::OutcomeUnknown`], so that the user does not assume that nothing happened.
    #[must_use]
    pub fn after_change(self) -> Self {
        let already_mentions_change = matches!(self, Self::OutcomeUnknown(_) | Self::Unfinished(_));
        if self.is_temporary() && !already_mentions_change {
            Self::OutcomeUnknown(format!("a change was made, but the command could not finish: {self}"))
        } else {
            self
        }
    }

    /// Returns whether the error may go away by itself, for example after an election, or when a manager or a worker
    /// becomes reachable again.
    pub(crate) fn is_temporary(&self) -> bool {
        matches!(self.kind(), CallKind::NoQuorum | CallKind::Unavailable | CallKind::Socket | CallKind::Timeout)
    }

    /// Returns a sentence that tells the user what to do next, or `None` if the error's text already says that.
    pub fn hint(&self) -> Option<&str> {
        match self {
            Self::Socket(failure) => Some(&failure.hint),
            Self::ReadTimeout(_) => Some("nothing was changed: try again"),
            Self::Unfinished(_) => None,
            Self::OutcomeUnknown(text) if text.contains(OUTCOME_UNKNOWN_PHRASE) => None,
            Self::OutcomeUnknown(_) => Some("check what has changed before you repeat it"),
            // The object or the permission is missing at the source, not in the cluster.
            Self::NotFound(text) if is_source_error(text) => Some("check the path, or create the value at the source"),
            Self::PermissionDenied(text) if is_source_error(text) => {
                Some("grant the permission to the source's credentials, or add the source again with other credentials")
            }
            // The text already names a command that lists the existing objects.
            Self::NotFound(text) if text.contains("` lists") => None,
            // For these errors the managers use Docker's wording, which does not include a next step.
            Self::Invalid(text) if text.starts_with("invalid name, only ") => {
                Some("choose a name such as db_password, without spaces or slashes")
            }
            Self::Invalid(text) if text.contains("valid as a DNS name component") => {
                Some("use only letters, digits, - and _, and start and end with a letter or a digit, as in web-1")
            }
            // The whole text is, for example, "key tier doesn't exist in node's labels".
            Self::Invalid(text) if text.ends_with("'s labels") => Some("`inspect` shows the labels of an object"),
            Self::NotFound(text) if text.starts_with("mute ") => Some("`wardroom status --all` shows what is muted"),
            Self::Precondition(text) if text.ends_with(" does not have a previous spec") => {
                Some("there is nothing to roll back to; to change the service, see `wardroom service update --help`")
            }
            _ => self.kind().hint(),
        }
    }
}

impl CallKind {
    /// Returns the general next step for errors of this kind, if there is one.
    fn hint(self) -> Option<&'static str> {
        match self {
            Self::NotFound => Some("list the objects with `ls` to see their names"),
            Self::AlreadyExists => Some("choose another name, or change the existing object"),
            Self::Conflict => Some("check the object's current state, then repeat the command"),
            Self::PermissionDenied => Some("ask an admin, or use an account that has this permission"),
            Self::NoQuorum => Some("check which managers are reachable with `wardroom node ls`, and start the others"),
            Self::Timeout => Some("the change may still be applied: check before you repeat the command"),
            Self::Unavailable => Some("check that the manager is running, then repeat the command"),
            Self::SourceUnavailable => Some("nothing was changed: try again when the source is reachable"),
            Self::Internal => Some("this indicates a bug or damaged data: see the manager's log"),
            Self::Invalid | Self::Precondition | Self::Locked | Self::Socket => None,
        }
    }
}

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        if let Some(failure) = connect_failure(&status) {
            return Self::Socket(failure.clone());
        }
        // A status has an underlying `source()` error only if our own transport created it. A status that the manager
        // sent has none.
        let is_from_transport = status.source().is_some();
        let text = status.message().to_owned();
        match status.code() {
            Code::DeadlineExceeded => Self::Timeout(text),
            // This is how tonic reports that the request's own timeout has passed.
            Code::Cancelled if text == "Timeout expired" => Self::Timeout("the manager did not respond in time".into()),
            _ if was_never_sent(&status) => {
                Self::Unavailable(format!("cannot connect to the manager: {}", root_cause(&status)))
            }
            _ if is_from_transport => Self::Unavailable(format!("{CONNECTION_LOST}: {}", root_cause(&status))),
            Code::NotFound => Self::NotFound(text),
            Code::AlreadyExists => Self::AlreadyExists(text),
            Code::InvalidArgument | Code::OutOfRange => Self::Invalid(text),
            Code::FailedPrecondition | Code::Unavailable if text.starts_with(LOCKED) => Self::Locked(text),
            Code::FailedPrecondition if is_unfinished(&text) => Self::Unfinished(text),
            Code::FailedPrecondition => Self::Precondition(text),
            Code::Aborted => Self::Conflict(text),
            Code::PermissionDenied | Code::Unauthenticated => Self::PermissionDenied(text),
            Code::Unavailable if is_source_error(&text) => Self::SourceUnavailable(text),
            Code::Unavailable if text.contains("leader") || text.contains("quorum") => Self::NoQuorum(text),
            Code::Unavailable | Code::Cancelled | Code::ResourceExhausted => Self::Unavailable(text),
            Code::Unimplemented => Self::UnknownCall(text),
            Code::Ok | Code::Unknown | Code::Internal | Code::DataLoss => Self::Internal(text),
        }
    }
}

/// Finds the error of wardroom's own connector among the causes of the status.
fn connect_failure(status: &Status) -> Option<&ConnectFailure> {
    causes(status).find_map(|cause| cause.downcast_ref())
}

/// Returns whether the call failed while the transport was still connecting.
fn was_never_sent(status: &Status) -> bool {
    causes(status).any(<dyn Error>::is::<tonic::ConnectError>)
}

/// Returns the message of the innermost cause, or the status's own message if it has no cause.
fn root_cause(status: &Status) -> String {
    match causes(status).last() {
        Some(cause) => cause.to_string(),
        None => status.message().to_owned(),
    }
}

/// Iterates over the chain of errors that caused the status, from the outermost to the innermost.
fn causes(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |&cause| cause.source())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(status: Status, kind: CallKind) {
        let text = status.message().to_owned();
        let error = CallError::from(status);
        assert_eq!(error.kind(), kind, "{text}");
        assert!(error.to_string().contains(&text));
    }

    #[test]
    fn every_status_code_maps_to_its_kind() {
        check(Status::not_found("secret x not found"), CallKind::NotFound);
        check(Status::already_exists("taken"), CallKind::AlreadyExists);
        check(Status::invalid_argument("bad name"), CallKind::Invalid);
        check(Status::failed_precondition("in use"), CallKind::Precondition);
        check(Status::failed_precondition("db is removed, but app_1 can still log in"), CallKind::Timeout);
        check(Status::aborted("moved on"), CallKind::Conflict);
        check(Status::permission_denied("no"), CallKind::PermissionDenied);
        check(Status::unavailable(NO_LEADER), CallKind::NoQuorum);
        check(Status::unavailable(LOCKED), CallKind::Locked);
        check(Status::failed_precondition(format!("{LOCKED} Please")), CallKind::Locked);
        check(Status::unavailable("shutting down"), CallKind::Unavailable);
        check(Status::unavailable("source vault: no answer from the leader's network"), CallKind::SourceUnavailable);
        check(Status::deadline_exceeded("late"), CallKind::Timeout);
        check(Status::internal("broken"), CallKind::Internal);
        check(Status::unimplemented("no such method"), CallKind::Invalid);
        assert_eq!(CallError::from(Status::unimplemented("")).to_string(), "this manager does not support this call");
    }

    #[test]
    fn the_refusal_of_a_follower_is_recognised() {
        assert!(is_not_leader(&Status::unavailable("not the leader")));
        assert!(!is_not_leader(&Status::unavailable(NO_LEADER)));
    }

    #[test]
    fn the_advice_for_a_source_does_not_concern_the_cluster() {
        let hint = |status| CallError::from(status).hint().unwrap_or_default().to_owned();
        assert!(hint(Status::not_found("source vault: no value at kv/db")).contains("at the source"));
        assert!(hint(Status::permission_denied("source vault: 403")).contains("credentials"));
        assert!(hint(Status::not_found("source vault not found")).contains("`ls`"));
    }

    #[test]
    fn a_read_that_times_out_can_have_no_effect() {
        let timeout = CallError::from(Status::deadline_exceeded("late"));
        assert!(timeout.hint().is_some_and(|hint| hint.contains("may still be applied")));
        let read_timeout = timeout.for_read();
        assert_eq!(read_timeout.hint(), Some("nothing was changed: try again"));
        assert_eq!(read_timeout.kind(), CallKind::Timeout);
    }

    #[test]
    fn only_a_refusal_says_that_a_change_was_not_made() {
        let broken = || Box::new(std::io::Error::from(std::io::ErrorKind::BrokenPipe));
        for (status, is_unknown) in [
            (Status::from_error(broken()), true),
            (Status::deadline_exceeded("late"), true),
            (Status::unavailable("no quorum confirmed it; check before you repeat it."), true),
            (Status::from_error(Box::new(tonic::ConnectError(broken()))), false),
            (Status::unavailable("Docker: the engine does not respond"), true),
            (Status::unavailable("Docker: cannot connect to the engine at x"), false),
            (Status::unavailable(NO_LEADER), false),
            (Status::unavailable("source vault: no answer"), false),
            (Status::already_exists("taken"), false),
        ] {
            let error = CallError::from(status).for_change();
            assert_eq!(matches!(error, CallError::OutcomeUnknown(_)), is_unknown, "{error}");
        }
        assert_eq!(CallError::NoQuorum(NO_LEADER.into()).after_change().kind(), CallKind::Timeout);
        assert_eq!(CallError::NotFound(String::new()).after_change().kind(), CallKind::NotFound);
    }

    #[test]
    fn the_transport_keeps_the_hint_of_a_failed_connection() {
        let failure = ConnectFailure::new("unix:///x", "gone", "start it");
        let status = Status::from_error(Box::new(tonic::ConnectError(Box::new(failure))));
        let error = CallError::from(status);
        assert_eq!(error.to_string(), "cannot connect to unix:///x: gone");
        assert_eq!(error.hint(), Some("start it"));
    }

    #[test]
    fn a_status_from_the_local_transport_is_a_lost_connection() {
        let broken = std::io::Error::new(std::io::ErrorKind::BrokenPipe, "pipe");
        let error = CallError::from(Status::from_error(Box::new(broken)));
        assert_eq!(error, CallError::Unavailable("the connection to the manager was lost: pipe".into()));
    }
}
