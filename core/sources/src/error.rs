//! Defines the error of a source. It has a message, and a kind that tells whether another attempt can help.

use std::io::{self, ErrorKind};

/// Why a request to a source has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct SourceError {
    /// `NotFound` if the source does not have the value, `PermissionDenied` if it rejects the credentials or refuses
    /// access, `NotConnected` if it is temporarily unavailable, `AlreadyExists` if another account may have the
    /// password, and `Other` for all other errors.
    pub kind: ErrorKind,
    pub text: String,
}

impl SourceError {
    pub(crate) fn missing(text: String) -> Self {
        Self { kind: ErrorKind::NotFound, text }
    }

    pub(crate) fn denied(text: String) -> Self {
        Self { kind: ErrorKind::PermissionDenied, text }
    }

    /// The failure is about another account than the one in the request.
    pub(crate) fn other_account(text: String) -> Self {
        Self { kind: ErrorKind::AlreadyExists, text }
    }

    pub(crate) fn unavailable(text: String) -> Self {
        Self { kind: ErrorKind::NotConnected, text }
    }

    /// The error for an HTTP response about which only the status is known.
    pub(crate) fn from_status(status: u16) -> Self {
        match status {
            429 => Self::unavailable("the server is rate-limiting requests".to_owned()),
            500.. => Self::unavailable(format!("the server responded with status {status}")),
            _ => format!("the server responded with status {status}").into(),
        }
    }

    /// The error for a response that is not in the format of the expected store. It advises checking the endpoint.
    pub(crate) fn wrong_endpoint(status: u16, store: &str) -> Self {
        Self::from_another_server(status, store, "check the address after --endpoint")
    }

    /// The error for an HTTP response that does not look like one from `store`, such as Vault. `hint` suggests why.
    ///
    /// Status 429 and 5xx are reported as a temporary failure instead. A load balancer in front of the right store may
    /// send those in a format of its own.
    pub(crate) fn from_another_server(status: u16, store: &str, hint: &str) -> Self {
        match status {
            429 | 500.. => Self::from_status(status),
            _ => format!("the response (status {status}) is not from {store}; {hint}").into(),
        }
    }

    /// Replaces the message with the result of `rewrite`, usually to add context. The kind stays the same.
    pub(crate) fn map_text(self, rewrite: impl FnOnce(&str) -> String) -> Self {
        Self { text: rewrite(&self.text), ..self }
    }
}

impl From<String> for SourceError {
    fn from(text: String) -> Self {
        Self { kind: ErrorKind::Other, text }
    }
}

impl From<&str> for SourceError {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<SourceError> for io::Error {
    fn from(error: SourceError) -> Self {
        Self::new(error.kind, error.text)
    }
}
