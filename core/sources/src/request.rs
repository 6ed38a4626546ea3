//! Defines the requests that all kinds of sources receive, and has helpers for their paths and their error messages.

use std::time::Duration;

use wardroom_keys::SecretBytes;

use crate::definition::Definition;
use crate::http_client::HttpClient;
use crate::token_cache::TokenCache;

/// A value that a source has created.
pub struct NewValue {
    pub value: SecretBytes,
    /// When the database begins to refuse the password, in Unix milliseconds. This is `None` if the password does not
    /// expire, and for a certificate, which contains its own expiry date.
    pub expires_at_ms: Option<i64>,
}

/// What a source needs to know to create a new value for a secret.
pub struct NewValueRequest<'a> {
    /// The secret's current value, if it has one.
    pub current: Option<&'a SecretBytes>,
    /// Random bytes from which a new password is built.
    pub random_bytes: &'a [u8; 20],
    /// The age at which the secret's value is rotated.
    pub max_age: Duration,
}

/// Everything that is needed to contact one source.
pub(crate) struct SourceRequest<'a> {
    pub(crate) definition: &'a Definition,
    pub(crate) http: HttpClient,
    pub(crate) token_cache: &'a TokenCache,
    /// Whether the request only tests the source's credentials, and reads no value.
    pub(crate) is_credentials_test: bool,
}

/// Splits `path#field` into the path and the field.
pub(crate) fn split_field(path: &str) -> (&str, Option<&str>) {
    match path.rsplit_once('#') {
        Some((path, field)) => (path, Some(field)),
        None => (path, None),
    }
}

/// Makes external text safe for a message: escapes all but letters and printable ASCII, and keeps 200 bytes.
pub(crate) fn sanitize(text: &str) -> String {
    let mut line = String::new();
    for character in text.chars().take(200) {
        match character {
            _ if matches!(character, '"' | '\'') || character.is_alphabetic() => line.push(character),
            _ => line.extend(character.escape_default()),
        }
    }
    while line.len() > 200 {
        line.pop();
    }
    line
}
