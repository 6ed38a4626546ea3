//! Handles typed input: keys, lines of text and secret values.

pub mod key;
pub mod key_groups;
pub mod line;
pub mod secret;

pub use key::{Code, Key, KeyOverrides, char_key, ctrl, key};
pub use line::LineInput;
pub use secret::{SecretInput, SecretInputError};
