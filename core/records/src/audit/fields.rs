//! Defines the types of the fields of audit events. For each type, `Display` writes the text that is stored.

use std::fmt;

/// One version of a secret, or all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions<'a> {
    pub secret: &'a str,
    /// `None` means all versions.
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
        self.secret == secret && (self.number.is_none() || self.number == Some(number))
    }

    /// Parses `db v2` as one version, and any other text as the name of a secret with all its versions.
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

/// A worker's report that one file of a task was delivered, read or erased.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt<'a> {
    pub kind: ReceiptKind,
    /// Whether the operation failed. An erasure fails if the node is removed before it has confirmed the erasure.
    pub has_failed: bool,
    pub secret: &'a str,
    pub version: u32,
    pub hostname: &'a str,
    pub task: &'a str,
    pub note: &'a str,
}

/// The placeholder hostname in an audit record about a value in a Docker Swarm.
///
/// In such a record, the task field holds the name of one of the Swarm's services, or [`Receipt::SWARM_STORE`].
pub const DOCKER_SWARM: &str = "Docker Swarm";

impl Receipt<'_> {
    /// The task name in a receipt about the Docker Swarm's own secret store. No service can have this name.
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

    /// Returns the action of the audit record for a receipt of this kind.
    pub(super) fn action(self) -> &'static str {
        match self {
            Self::Delivery => "secret.deliver",
            Self::Read => "secret.read",
            Self::Erasure => "secret.erase",
        }
    }
}

/// One difference between the old and the new spec of a service.
///
/// For an added or removed secret, `settings` describes the grant. For example, `v2 as key (swap)` means that it is
/// pinned to version 2, its file is called `key`, and its `on-change` action is `swap`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceChange {
    Scaled { from: u32, to: u32 },
    GrantAdded { secret: String, settings: String },
    GrantRemoved { secret: String, settings: String },
    Other(String),
}

impl ServiceChange {
    /// Formats the changes as the comma-separated list that an audit record stores.
    pub fn join(changes: &[Self]) -> String {
        changes.iter().map(Self::to_string).collect::<Vec<_>>().join(", ")
    }

    /// Parses a list that [`Self::join`] has written. An item that is not recognized becomes [`Self::Other`].
    pub(super) fn parse_all(text: &str) -> Vec<Self> {
        let items = text.split(", ").filter(|item| !item.is_empty());
        items.map(|item| Self::parse(item).unwrap_or_else(|| Self::Other(item.to_owned()))).collect()
    }

    /// Parses a change of scale (`1 replica -> 3 replicas`), or an added or removed grant (`+db (auto)`).
    fn parse(text: &str) -> Option<Self> {
        if let Some((from, to)) = text.split_once(" -> ") {
            return Some(Self::Scaled { from: parse_count(from, "replica")?, to: parse_count(to, "replica")? });
        }
        let (plus_or_minus, grant) = text.split_at_checked(1)?;
        let (secret, settings) = grant.split_once(' ')?;
        match plus_or_minus {
            "+" => Some(Self::GrantAdded { secret: secret.to_owned(), settings: settings.to_owned() }),
            "-" => Some(Self::GrantRemoved { secret: secret.to_owned(), settings: settings.to_owned() }),
            _ => None,
        }
    }
}

impl fmt::Display for ServiceChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scaled { from, to } => {
                write!(f, "{} -> {}", format_count(*from, "replica"), format_count(*to, "replica"))
            }
            Self::GrantAdded { secret, settings } => write!(f, "+{secret} {settings}"),
            Self::GrantRemoved { secret, settings } => write!(f, "-{secret} {settings}"),
            Self::Other(text) => f.write_str(text),
        }
    }
}

/// How a manager was unlocked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unlock<'a> {
    /// A phrase that says what unlocked the manager, such as `with the key`.
    pub means: &'a str,
    /// How many wrong keys were entered before the manager was unlocked.
    pub wrong_keys: u32,
}

impl<'a> Unlock<'a> {
    pub const ACTION: &'static str = "swarm.unlock";

    /// Parses a text that says how the manager was unlocked, and may end in a count such as `, after 2 wrong keys`.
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
            wrong_keys => write!(f, "{}, after {}", self.means, format_count(wrong_keys, "wrong key")),
        }
    }
}

/// An API request that was denied, or several identical ones that share one audit record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeniedCall<'a> {
    /// The error message that the caller received.
    pub reason: &'a str,
    pub count: u32,
}

impl<'a> DeniedCall<'a> {
    pub const ACTION: &'static str = "access.refuse";

    /// Parses the detail text of the audit record. It is the error message, followed by a count such as `(40 times)` if
    /// the request was repeated.
    pub fn parse(text: &'a str) -> Self {
        if let Some(without_suffix) = text.strip_suffix(" times)")
            && let Some((reason, count)) = without_suffix.rsplit_once('(')
            && let Ok(count) = count.parse()
        {
            return Self { reason: reason.trim_end(), count };
        }
        Self { reason: text, count: 1 }
    }

    /// If the request was denied for a missing permission, returns the action that the caller is not allowed to take,
    /// such as `remove secrets`. It is the text between ` may not ` and the next `;` or `:` in the error message.
    pub fn forbidden_action(&self) -> Option<&'a str> {
        let (_caller, action_and_advice) = self.reason.split_once(" may not ")?;
        action_and_advice.split([';', ':']).next()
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

/// Extracts the pairs of an old and a new value from the detail text of an audit record.
///
/// All actions write changes in the same way: as `BEFORE -> AFTER`, separated by commas.
pub fn transitions(detail: &str) -> impl Iterator<Item = (&str, &str)> {
    detail.split(", ").filter_map(|part| part.split_once(" -> "))
}

fn format_count(number: u32, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

/// Returns the number in a text such as `3 replicas`, if the text is exactly what [`format_count`] writes for `noun`.
fn parse_count(text: &str, noun: &str) -> Option<u32> {
    let number = text.split(' ').next()?.parse().ok()?;
    (text == format_count(number, noun)).then_some(number)
}
