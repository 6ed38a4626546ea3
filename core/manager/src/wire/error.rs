//! Defines the reasons why a call can fail, and maps each to a gRPC code.

use crate::wire::legacy::NeedsUpgrade;
use std::io;

use tonic::{Code, Status};
use wardroom_api::NO_LEADER;
use wardroom_api::NOT_LEADER;
use wardroom_state::refusal::{Refusal, RefusalKind};

/// The metadata key under which a manager that does not lead returns the leader's address with its error.
pub(crate) const LEADER: &str = "wardroom-leader";

/// A failed call as its client will see it. The variant decides the gRPC code, and its text is the message. The errors
/// of the manager's other modules are converted to this type just before they are returned.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The state machine, or a check before it, refused the call.
    #[error("{text}")]
    Refused { kind: RefusalKind, text: String },
    /// The proposal was based on an object that changed before the proposal was applied.
    #[error("{}", Refusal::OutOfSequence)]
    Overtaken,
    /// A request to a source has failed. The text begins with `source NAME: `. `kind` decides the gRPC code, from which
    /// a script can tell whether to try again.
    #[error("{text}")]
    Source { kind: io::ErrorKind, text: String },
    #[error("{NO_LEADER} `wardroom raft status` shows which managers are reachable.")]
    NoLeader,
    /// This manager does not lead. Contains the leader's address, if known.
    #[error("{NOT_LEADER}")]
    NotLeader { leader: Option<String> },
    #[error("the change was proposed but not confirmed in time; it may still be applied. Check before you repeat it")]
    Unconfirmed,
    /// The caller may call the method, but not with these arguments.
    #[error("{0}")]
    Denied(String),
    /// No quorum answered, or this manager has stopped.
    #[error("{0}")]
    Unavailable(String),
}

impl Failure {
    pub(crate) fn invalid(text: impl Into<String>) -> Self {
        Self::Refused { kind: RefusalKind::Invalid, text: text.into() }
    }

    pub(crate) fn not_found(text: impl Into<String>) -> Self {
        Self::Refused { kind: RefusalKind::NotFound, text: text.into() }
    }

    pub(crate) fn precondition(text: impl Into<String>) -> Self {
        Self::Refused { kind: RefusalKind::Precondition, text: text.into() }
    }

    pub(crate) fn conflict(text: impl Into<String>) -> Self {
        Self::Refused { kind: RefusalKind::Conflict, text: text.into() }
    }
}

impl From<NeedsUpgrade> for Failure {
    fn from(request: NeedsUpgrade) -> Self {
        Self::precondition(request.to_string())
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused { kind: refusal.kind(), text: refusal.to_string() }
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let code = match &failure {
            Failure::Refused { kind, .. } => match kind {
                RefusalKind::Invalid => Code::InvalidArgument,
                RefusalKind::NotFound => Code::NotFound,
                RefusalKind::AlreadyExists => Code::AlreadyExists,
                RefusalKind::Precondition => Code::FailedPrecondition,
                RefusalKind::Conflict => Code::Aborted,
            },
            Failure::Overtaken => Code::Aborted,
            Failure::NoLeader | Failure::Unavailable(_) => Code::Unavailable,
            Failure::Source { kind, .. } => match kind {
                io::ErrorKind::NotFound => Code::NotFound,
                io::ErrorKind::PermissionDenied => Code::PermissionDenied,
                // A source reports these if trying again cannot help. The remaining kinds are temporary.
                io::ErrorKind::Other | io::ErrorKind::AlreadyExists => Code::FailedPrecondition,
                _ => Code::Unavailable,
            },
            Failure::NotLeader { .. } => Code::FailedPrecondition,
            Failure::Denied(_) => Code::PermissionDenied,
            Failure::Unconfirmed => Code::DeadlineExceeded,
        };
        let mut status = Status::new(code, failure.to_string());
        if let Failure::NotLeader { leader: Some(address) } = &failure
            && let Ok(value) = address.parse()
        {
            status.metadata_mut().insert(LEADER, value);
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::{CallError, Cause};
    use wardroom_state::Noun;

    use super::*;

    #[test]
    fn clients_recognise_the_causes_that_they_act_on() {
        let cause = |failure: Failure| CallError::from(Status::from(failure)).cause();
        let missing = |noun| Refusal::NotFound { noun, reference: "a".into() };
        for (refusal, expected) in [
            (missing(Noun::Service), Some(Cause::ServiceNotFound)),
            (missing(Noun::Secret), None),
            (Refusal::SecretsNotFound { names: vec!["a".into()] }, Some(Cause::GrantedSecretNotFound)),
            (Refusal::SecretsNotFound { names: vec!["a".into(), "b".into()] }, Some(Cause::GrantedSecretNotFound)),
            (Refusal::TokenUnknown, Some(Cause::UnknownJoinToken)),
            (Refusal::RunnerExpired { name: "ci".into() }, Some(Cause::RunnerTokenExpired)),
        ] {
            assert_eq!(cause(refusal.clone().into()), expected, "{refusal}");
        }
        assert_eq!(cause(Failure::NoLeader), Some(Cause::NoLeader));
    }

    #[test]
    fn every_kind_of_refusal_has_a_grpc_code() {
        let code = |failure: Failure| Status::from(failure).code();
        assert_eq!(code(Failure::invalid("x")), Code::InvalidArgument);
        assert_eq!(code(Failure::precondition("x")), Code::FailedPrecondition);
        assert_eq!(code(Failure::conflict("x")), Code::Aborted);
        assert_eq!(code(Failure::NoLeader), Code::Unavailable);
    }

    #[test]
    fn a_follower_names_the_leader() {
        let status = Status::from(Failure::NotLeader { leader: Some("10.0.0.1:2377".into()) });
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert_eq!(status.message(), "not the leader");
        assert_eq!(status.metadata().get("wardroom-leader").unwrap(), "10.0.0.1:2377");
    }

    #[test]
    fn without_a_leader_the_error_has_the_same_text_as_in_docker() {
        let text = Failure::NoLeader.to_string();
        assert!(text.starts_with("The swarm does not have a leader. It's possible that too few managers are online."));
    }
}
