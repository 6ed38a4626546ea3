//! Defines the parts of events. `Display` writes the stored text of each.

use std::fmt;

/// One version of a secret, or all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions<'a> {
    pub secret: &'a str,
    pub number: Option<u32>,
}

impl<'a> Versions<'a> {
    pub fn one(secret: &'a str, number: u32) -> Self {
        Self { secret, number: Some(number) }
    }

    pub fn all(secret: &'a str) -> Self {
        Self { secret, number: None }
    }

    pub fn includes(&self, secret: &str, number: u32) -> bool {
        self.secret == secret && self.number.is_none_or(|own| own == number)
    }

    pub(super) fn parse(text: &'a str) -> Self {
        if let Some((secret, number)) = text.rsplit_once(" v")
            && let Ok(number) = number.parse()
        {
            return Self::one(secret, number);
        }
        Self::all(text)
    }
}

impl fmt::Display for Versions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number {
            Some(number) => write!(f, "{} v{number}", self.secret),
            None => f.write_str(self.secret),
        }
    }
}

/// What has happened to one file of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt<'a> {
    pub kind: ReceiptKind,
    /// An erasure fails if the node is removed before it has confirmed it.
    pub has_failed: bool,
    pub secret: &'a str,
    pub version: u32,
    pub hostname: &'a str,
    pub task: &'a str,
    pub note: &'a str,
}

/// Stands for the hostname of a copy in a Docker Swarm. The task of such a receipt is one of the Swarm's services, or
/// [`Receipt::SWARM_STORE`].
pub const DOCKER_SWARM: &str = "Docker Swarm";

impl Receipt<'_> {
    /// No service has such a name.
    pub const SWARM_STORE: &'static str = "(store)";
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReceiptKind {
    Delivery,
    Read,
    Erasure,
}

impl ReceiptKind {
    pub(super) const ALL: [Self; 3] = [Self::Delivery, Self::Read, Self::Erasure];

    pub(super) fn action(self) -> &'static str {
        match self {
            Self::Delivery => "secret.deliver",
            Self::Read => "secret.read",
            Self::Erasure => "secret.erase",
        }
    }
}

/// One difference between two specs of a service. `settings` describes the rest of a grant: `v2 as key (swap)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceChange {
    Scaled { from: u32, to: u32 },
    GrantAdded { secret: String, settings: String },
    GrantRemoved { secret: String, settings: String },
    Other(String),
}

impl ServiceChange {
    pub fn join(changes: &[Self]) -> String {
        changes.iter().map(Self::to_string).collect::<Vec<_>>().join(", ")
    }

    pub(super) fn parse_all(text: &str) -> Vec<Self> {
        let parts = text.split(", ").filter(|part| !part.is_empty());
        parts.map(|part| Self::parse(part).unwrap_or_else(|| Self::Other(part.to_owned()))).collect()
    }

    fn parse(text: &str) -> Option<Self> {
        if let Some((from, to)) = text.split_once(" -> ") {
            return Some(Self::Scaled { from: parse_count(from, "replica")?, to: parse_count(to, "replica")? });
        }
        let (sign, grant) = text.split_at_checked(1)?;
        let (secret, settings) = grant.split_once(' ')?;
        match sign {
            "+" => Some(Self::GrantAdded { secret: secret.to_owned(), settings: settings.to_owned() }),
            "-" => Some(Self::GrantRemoved { secret: secret.to_owned(), settings: settings.to_owned() }),
            _ => None,
        }
    }
}

impl fmt::Display for ServiceChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scaled { from, to } => write!(f, "{} -> {}", count(*from, "replica"), count(*to, "replica")),
            Self::GrantAdded { secret, settings } => write!(f, "+{secret} {settings}"),
            Self::GrantRemoved { secret, settings } => write!(f, "-{secret} {settings}"),
            Self::Other(text) => f.write_str(text),
        }
    }
}

/// How a manager was unlocked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unlock<'a> {
    /// Such as `with the key`.
    pub means: &'a str,
    /// How many wrong keys were entered before.
    pub wrong_keys: u32,
}

impl<'a> Unlock<'a> {
    pub const ACTION: &'static str = "swarm.unlock";

    pub(super) fn parse(text: &'a str) -> Self {
        if let Some((means, wrong_keys)) = text.rsplit_once(", after ")
            && let Some(wrong_keys) = parse_count(wrong_keys, "wrong key")
        {
            return Self { means, wrong_keys };
        }
        Self { means: text, wrong_keys: 0 }
    }
}

impl fmt::Display for Unlock<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.wrong_keys {
            0 => f.write_str(self.means),
            wrong_keys => write!(f, "{}, after {}", self.means, count(wrong_keys, "wrong key")),
        }
    }
}

/// A call that was denied, or several equal ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeniedCall<'a> {
    /// The error that the caller got.
    pub reason: &'a str,
    pub count: u32,
}

impl<'a> DeniedCall<'a> {
    pub const ACTION: &'static str = "access.refuse";

    pub fn parse(text: &'a str) -> Self {
        if let Some((reason, count)) = text.strip_suffix(" times)").and_then(|rest| rest.rsplit_once('('))
            && let Ok(count) = count.parse()
        {
            return Self { reason: reason.trim_end(), count };
        }
        Self { reason: text, count: 1 }
    }

    /// What the caller may not do, such as `remove secrets`, if the reason is a missing permission.
    pub fn forbidden_action(&self) -> Option<&'a str> {
        let (_, rest) = self.reason.split_once(" may not ")?;
        rest.split([';', ':']).next()
    }
}

impl fmt::Display for DeniedCall<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            0 | 1 => f.write_str(self.reason),
            count => write!(f, "{} ({count} times)", self.reason),
        }
    }
}

/// The settings before and after a change. The detail of any action lists them as `BEFORE -> AFTER`, between commas.
pub fn transitions(detail: &str) -> impl Iterator<Item = (&str, &str)> {
    detail.split(", ").filter_map(|part| part.split_once(" -> "))
}

fn count(number: u32, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

fn parse_count(text: &str, noun: &str) -> Option<u32> {
    let number = text.split(' ').next()?.parse().ok()?;
    (text == count(number, noun)).then_some(number)
}
