//! Handles typed input: keys, lines of text and secret values.

pub mod burst;
pub mod key;
pub mod line;
pub mod secret;

pub use key::{Code, Key, KeyOverrides, char_key, ctrl, key};
pub use line::LineInput;
pub use secret::{SecretInput, SecretInputError};
