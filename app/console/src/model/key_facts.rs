//! Keeps what the screen of the keys has gathered from all secrets.

#[derive(Debug, Default)]
pub struct KeyFacts {
    /// The number of versions that have a value, and of secrets with a current one.
    pub data_keys: usize,
    pub current_secrets: usize,
}
