//! Defines the message in which a file record keeps the name of a removed secret.

use std::fmt;

/// The message that a file record gets when its secret is removed, so that the secret's name is not lost. `Display`
/// writes the stored text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SecretRemoved<'a> {
    pub name: &'a str,
}

impl<'a> SecretRemoved<'a> {
    pub fn parse(message: &'a str) -> Option<Self> {
        let name = message.strip_prefix("secret ")?.strip_suffix(" was removed")?;
        Some(Self { name })
    }
}

impl fmt::Display for SecretRemoved<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "secret {} was removed", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::SecretRemoved;

    #[test]
    fn the_message_is_written_and_read_as_released() {
        let message = SecretRemoved { name: "db" };
        assert_eq!(message.to_string(), "secret db was removed");
        assert_eq!(SecretRemoved::parse("secret db was removed"), Some(message));
        assert_eq!(SecretRemoved::parse("disk full"), None);
    }
}
