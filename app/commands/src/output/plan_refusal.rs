//! Formats and parses the reasons for which a command refuses its own plan, so that a hint can be added to the error.

use std::fmt;

const SOURCE_IN_USE_PREFIX: &str = "these secrets are synced from the source: ";

/// Why a plan is refused. `Display` writes the beginning of the error, to which the command may append advice after a
/// colon or a semicolon. The lists of names are separated by commas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanRefusal<'a> {
    /// Another object has the name that the new one should get.
    NameTaken { name: &'a str },
    /// The secret or config cannot be removed while these services use it.
    InUse { name: &'a str, services: &'a str },
    /// The source cannot be removed while these secrets are synced from it.
    SourceInUse { secrets: &'a str },
}

impl<'a> PlanRefusal<'a> {
    /// Recognizes a refusal in one line of an error message. This is the inverse of `Display`.
    pub fn parse(line: &'a str) -> Option<Self> {
        if let Some(after_prefix) = line.strip_prefix("the name ") {
            let (name, _advice) = after_prefix.split_once(" is already in use")?;
            return Some(Self::NameTaken { name });
        }
        if let Some(secrets) = line.strip_prefix(SOURCE_IN_USE_PREFIX) {
            return Some(Self::SourceInUse { secrets: without_advice(secrets) });
        }
        let (name, services) = line.split_once(" is in use by ")?;
        // Names have no spaces, so this is some other error, such as "port 2377 is in use by another program".
        (!name.contains(' ')).then(|| Self::InUse { name, services: without_advice(services) })
    }
}

fn without_advice(text: &str) -> &str {
    text.split([':', ';']).next().unwrap_or_default()
}

impl fmt::Display for PlanRefusal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NameTaken { name } => write!(f, "the name {name} is already in use"),
            Self::InUse { name, services } => write!(f, "{name} is in use by {services}"),
            Self::SourceInUse { secrets } => write!(f, "{SOURCE_IN_USE_PREFIX}{secrets}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PlanRefusal::{self, InUse, NameTaken, SourceInUse};

    #[test]
    fn refusals_are_read_back_with_and_without_advice() {
        for (refusal, text) in [
            (NameTaken { name: "db" }, "the name db is already in use"),
            (InUse { name: "db", services: "api, web" }, "db is in use by api, web"),
            (SourceInUse { secrets: "a, b" }, "these secrets are synced from the source: a, b"),
        ] {
            assert_eq!(refusal.to_string(), text);
            assert_eq!(PlanRefusal::parse(text), Some(refusal));
            assert_eq!(PlanRefusal::parse(&format!("{text}: try again")), Some(refusal));
        }
        assert_eq!(PlanRefusal::parse("port 2377 is in use by another program"), None);
    }
}
