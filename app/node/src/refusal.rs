//! Defines the errors that a node returns over its local socket. The command line converts the code to its exit code.
//! The text says what to do next, and contains no secret.

use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Status};
use wardroom_report::{Exit, Report};

/// The channel on which a request is answered. Sending fails if the caller no longer waits, which can be ignored.
pub type Reply<T> = oneshot::Sender<Result<T, Refusal>>;

/// Puts a request into `queue`, and waits for its reply. `build_request` gets the channel for that reply.
pub async fn send_request<Q, T>(
    queue: &mpsc::Sender<Q>,
    build_request: impl FnOnce(Reply<T>) -> Q,
) -> Result<T, Refusal> {
    let (reply, response) = oneshot::channel();
    queue.send(build_request(reply)).await.map_err(|_closed| Refusal::stopping())?;
    response.await.map_err(|_closed| Refusal::stopping())?
}

/// The error with which a node answers a request: a gRPC status code and a message for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    pub code: Code,
    pub text: String,
}

impl Refusal {
    pub fn new(code: Code, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { code, text }
    }

    /// The state of this node does not allow the request.
    pub fn wrong_state(text: impl Into<String>) -> Self {
        Self::new(Code::FailedPrecondition, text)
    }

    pub fn invalid(text: impl Into<String>) -> Self {
        Self::new(Code::InvalidArgument, text)
    }

    /// The request needs a manager that is unreachable.
    pub fn unreachable(text: impl Into<String>) -> Self {
        Self::new(Code::Unavailable, text)
    }

    /// Something has failed on this machine, for example because the disk is full.
    pub fn failure(text: impl Into<String>) -> Self {
        Self::new(Code::Internal, text)
    }

    /// This process is stopping, and will not answer the request.
    pub fn stopping() -> Self {
        Self::unreachable("the daemon is stopping: try again after it has restarted")
    }
}

impl From<Report> for Refusal {
    fn from(report: Report) -> Self {
        let text = match &report.hint {
            Some(hint) => format!("{}: {hint}", report.message),
            None => report.message.clone(),
        };
        match report.exit {
            Exit::Usage => Self::invalid(text),
            Exit::Conflict | Exit::Locked => Self::wrong_state(text),
            Exit::NoQuorum => Self::unreachable(text),
            _ => Self::failure(text),
        }
    }
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Self {
        Self::new(status.code(), status.message())
    }
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        Status::new(refusal.code, refusal.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_keeps_its_hint() {
        let report = Report::new(Exit::Conflict, "it is taken").hint("choose another");
        assert_eq!(Refusal::from(report), Refusal::wrong_state("it is taken: choose another"));
        let refusal = Refusal::from(Report::failure("the disk is full"));
        assert_eq!(Status::from(refusal).code(), Code::Internal);
    }
}
