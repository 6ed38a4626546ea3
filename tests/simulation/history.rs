//! Records every call of the clients with its outcome. An unknown outcome is never treated as a refusal.

use std::collections::BTreeMap;
use std::fmt;

use wardroom_api::CallError;

use crate::checks::SecretView;

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ClientRequest {
    CreateSecret { name: String, value: String },
    RotateSecret { secret: String, value: String },
    RevokeSecret { secret: String },
    RemoveSecret { secret: String },
    CreateService { name: String, secrets: Vec<String> },
    RemoveService { service: String },
}

impl ClientRequest {
    /// The id of the existing secret that the request changes.
    pub(crate) fn secret(&self) -> Option<&str> {
        match self {
            Self::RotateSecret { secret, .. } | Self::RevokeSecret { secret } | Self::RemoveSecret { secret } => {
                Some(secret)
            }
            Self::CreateSecret { .. } | Self::CreateService { .. } | Self::RemoveService { .. } => None,
        }
    }

    /// The new value that the request gives to a secret.
    pub(crate) fn value(&self) -> Option<&str> {
        match self {
            Self::CreateSecret { value, .. } | Self::RotateSecret { value, .. } => Some(value),
            _ => None,
        }
    }
}

/// A client's list of all secrets.
pub(crate) struct ListedSecrets {
    /// The process of the manager that has answered, as in [`Call`].
    pub(crate) process: String,
    pub(crate) sent_ms: u64,
    pub(crate) answered_ms: u64,
    /// The Raft index of the state that it shows.
    pub(crate) index: u64,
    /// The secrets by name.
    pub(crate) secrets: BTreeMap<String, SecretView>,
}

impl fmt::Display for ListedSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "list at {}, {} to {} ms", self.process, self.sent_ms, self.answered_ms)
    }
}

/// The response to a confirmed call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Answer {
    /// The Raft index of the change.
    pub(crate) index: u64,
    /// The id of the secret or service.
    pub(crate) id: String,
    /// The number of the new version, or 0 if the call created none.
    pub(crate) version: u32,
}

#[derive(Clone)]
pub(crate) enum Outcome {
    Ok(Answer),
    /// The call was refused and changed nothing.
    Refused(String),
    /// The call may have taken effect, or may still do so.
    Unknown(String),
}

#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) number: usize,
    /// The process of the manager that the client has called, such as `m1/2`.
    pub(crate) process: String,
    pub(crate) request: ClientRequest,
    /// The time of the request, in simulated milliseconds.
    pub(crate) sent_ms: u64,
    pub(crate) answered_ms: Option<u64>,
    pub(crate) outcome: Outcome,
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, process, request, sent_ms, .. } = self;
        write!(f, "call {number} at {process}, {sent_ms} ms, {request:?}: ")?;
        match (&self.outcome, self.answered_ms) {
            (Outcome::Ok(answer), Some(at)) => write!(f, "{answer:?} at {at} ms"),
            (Outcome::Refused(why), Some(at)) => write!(f, "refused at {at} ms: {why}"),
            (Outcome::Unknown(why), _) => write!(f, "unknown: {why}"),
            _ => f.write_str("never answered"),
        }
    }
}

impl Call {
    pub(crate) fn answer(&self) -> Option<&Answer> {
        match &self.outcome {
            Outcome::Ok(answer) => Some(answer),
            _ => None,
        }
    }

    /// The Raft index of the change, if the call was confirmed.
    pub(crate) fn index(&self) -> Option<u64> {
        self.answer().map(|answer| answer.index)
    }

    /// Whether the call has taken effect, or may have.
    pub(crate) fn may_be_done(&self) -> bool {
        !matches!(self.outcome, Outcome::Refused(_))
    }
}

/// How many calls had each outcome.
#[derive(Default)]
pub(crate) struct CallCounts {
    pub(crate) confirmed: usize,
    pub(crate) refused: usize,
    pub(crate) unknown: usize,
}

/// All calls of a run.
#[derive(Default)]
pub(crate) struct History {
    /// The changes, in the order of their requests.
    pub(crate) calls: Vec<Call>,
    /// The answered lists. One without an answer says nothing.
    pub(crate) lists: Vec<ListedSecrets>,
}

impl History {
    /// Records a call before it is sent. Its outcome is unknown until the answer arrives.
    pub(crate) fn record_request(&mut self, process: &str, request: ClientRequest, now_ms: u64) -> usize {
        let number = self.calls.len();
        let outcome = Outcome::Unknown("the client's host crashed".to_owned());
        self.calls.push(Call {
            number,
            process: process.to_owned(),
            request,
            sent_ms: now_ms,
            answered_ms: None,
            outcome,
        });
        number
    }

    pub(crate) fn record_answer(&mut self, number: usize, answer: Result<Answer, CallError>, now_ms: u64) {
        let call = &mut self.calls[number];
        call.answered_ms = Some(now_ms);
        call.outcome = match answer {
            Ok(answer) => Outcome::Ok(answer),
            Err(error) if is_definite(&error) => Outcome::Refused(error.to_string()),
            Err(error) => Outcome::Unknown(error.to_string()),
        };
    }

    /// Secrets whose creation was confirmed and whose removal was not. Maps ids to names.
    pub(crate) fn secrets(&self) -> BTreeMap<&str, &str> {
        let created = self.calls.iter().filter_map(|call| match (&call.request, call.answer()) {
            (ClientRequest::CreateSecret { name, .. }, Some(answer)) => Some((answer.id.as_str(), name.as_str())),
            _ => None,
        });
        created.filter(|(id, _)| !self.is_removal_confirmed(id)).collect()
    }

    fn is_removal_confirmed(&self, secret_id: &str) -> bool {
        let mut confirmed = self.calls.iter().filter(|call| call.answer().is_some());
        confirmed.any(|call| matches!(&call.request, ClientRequest::RemoveSecret { secret } if secret == secret_id))
    }

    /// The ids of services whose creation was confirmed and whose removal was not requested.
    pub(crate) fn services(&self) -> Vec<&str> {
        let created = self.calls.iter().filter_map(|call| match (&call.request, call.answer()) {
            (ClientRequest::CreateService { .. }, Some(answer)) => Some(answer.id.as_str()),
            _ => None,
        });
        created.filter(|id| !self.asked_to_remove_service(id)).collect()
    }

    pub(crate) fn asked_to_remove_service(&self, id: &str) -> bool {
        self.was_requested(|request| matches!(request, ClientRequest::RemoveService { service } if service == id))
    }

    pub(crate) fn asked_to_remove_secret(&self, id: &str) -> bool {
        self.was_requested(|request| matches!(request, ClientRequest::RemoveSecret { secret } if secret == id))
    }

    pub(crate) fn asked_to_revoke(&self, id: &str) -> bool {
        self.was_requested(|request| matches!(request, ClientRequest::RevokeSecret { secret } if secret == id))
    }

    /// Whether a call of this kind was made and may have taken effect.
    fn was_requested(&self, kind: impl Fn(&ClientRequest) -> bool) -> bool {
        self.calls.iter().any(|call| call.may_be_done() && kind(&call.request))
    }

    pub(crate) fn counts(&self) -> CallCounts {
        let mut counts = CallCounts::default();
        for call in &self.calls {
            match call.outcome {
                Outcome::Ok(_) => counts.confirmed += 1,
                Outcome::Refused(_) => counts.refused += 1,
                Outcome::Unknown(_) => counts.unknown += 1,
            }
        }
        counts
    }
}

/// Whether the error means that the call changed nothing.
fn is_definite(error: &CallError) -> bool {
    use wardroom_api::CallKind::{AlreadyExists, Conflict, Invalid, NotFound, Precondition};
    matches!(error.kind(), NotFound | AlreadyExists | Invalid | Precondition | Conflict)
}
