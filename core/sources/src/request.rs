//! Defines what every kind of source is asked, and helps to read its paths and to quote its answers.

use std::time::Duration;

use wardroom_keys::SecretBytes;

use crate::definition::Definition;
use crate::http_client::HttpClient;
use crate::token_cache::TokenCache;

pub struct NewValue {
    pub value: SecretBytes,
    /// When the database begins to refuse the password, in Unix milliseconds. A certificate contains its own date.
    pub expires_at_ms: Option<i64>,
}

pub struct NewValueRequest<'a> {
    /// The secret's current value.
    pub current: Option<&'a SecretBytes>,
    /// Random bytes for the new value.
    pub fresh: &'a [u8; 20],
    /// The age at which the value is replaced.
    pub max_age: Duration,
}

pub(crate) struct SourceRequest<'a> {
    pub(crate) definition: &'a Definition,
    pub(crate) http: HttpClient,
    pub(crate) token_cache: &'a TokenCache,
    /// Whether only the login is tested.
    pub(crate) is_test: bool,
}

pub(crate) fn split(path: &str) -> (&str, Option<&str>) {
    match path.rsplit_once('#') {
        Some((path, field)) => (path, Some(field)),
        None => (path, None),
    }
}

/// Formats outside text for a message: one line of limited length.
pub(crate) fn sanitize(text: &str) -> String {
    let mut line = String::new();
    for character in text.chars().take(200) {
        match character {
            '"' | '\'' => line.push(character),
            _ => line.extend(character.escape_default()),
        }
    }
    // Every character is ASCII now, so the text can be cut anywhere.
    line.truncate(200);
    line
}
