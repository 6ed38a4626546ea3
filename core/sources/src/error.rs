//! Defines the error of a source: a text, and a kind that tells whether another attempt can help.

use std::io::{self, ErrorKind};

/// Why a source did not do what was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct SourceError {
    /// `NotFound` if the source lacks the value, `PermissionDenied` if it refuses the login or the access,
    /// `NotConnected` if it does not answer now, else `Other`.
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

    pub(crate) fn unavailable(text: String) -> Self {
        Self { kind: ErrorKind::NotConnected, text }
    }

    /// The error for a response that has no words about its status.
    pub(crate) fn status(status: u16) -> Self {
        match status {
            429 => Self::unavailable("the server is rate-limiting requests".to_owned()),
            500.. => Self::unavailable(format!("the server responded with status {status}")),
            _ => format!("the server responded with status {status}").into(),
        }
    }

    /// The error for a response that is not in the format of the expected store.
    pub(crate) fn foreign(status: u16, store: &str) -> Self {
        Self::of_another_server(status, store, "check the address after --endpoint")
    }

    pub(crate) fn of_another_server(status: u16, store: &str, next: &str) -> Self {
        match status {
            429 | 500.. => Self::status(status),
            _ => format!("the response (status {status}) is not from {store}; {next}").into(),
        }
    }

    /// Puts the text into a longer one.
    pub(crate) fn map_text(self, text: impl FnOnce(&str) -> String) -> Self {
        Self { text: text(&self.text), ..self }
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
