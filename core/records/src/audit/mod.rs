//! Converts between an [`Event`] and the texts of its audit record.
//!
//! An action needs a variant only if code reads more of its record than the action and the name of the object. To add
//! one, extend [`Event::encode`], [`Event::parse`] and the table of released texts in `tests.rs`.

mod fields;
#[cfg(test)]
mod tests;
mod unlock_key;

pub use fields::{DOCKER_SWARM, DeniedCall, Receipt, ReceiptKind, ServiceChange, Unlock, Versions, transitions};
pub use unlock_key::{AutolockTurnedOn, UnlockEpoch, UnlockKeyForm};

/// What an audit record says. A `note` is for people only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    Receipt(Receipt<'a>),
    /// `name` is that of the new version, and `same_as` the earlier version whose value it has.
    Rotated {
        secret: &'a str,
        from: Option<u32>,
        to: u32,
        name: &'a str,
        size: u32,
        same_as: Option<u32>,
    },
    /// `from` and `to` are Docker's names of the versions.
    RotatedOnSwarm {
        secret: &'a str,
        from: &'a str,
        to: &'a str,
    },
    Revoked {
        versions: Versions<'a>,
        note: &'a str,
    },
    /// Has Docker's name and id of each version.
    RevokedOnSwarm {
        secret: &'a str,
        versions: Vec<(&'a str, &'a str)>,
    },
    /// On a Docker Swarm, `versions` has no number, and Docker's name of the version instead of the secret's.
    Destroyed {
        versions: Versions<'a>,
        note: &'a str,
    },
    /// A file into which `render` had written the value no longer contains it.
    CopyErased {
        versions: Versions<'a>,
        place: &'a str,
    },
    WrittenOff {
        versions: Versions<'a>,
        place: &'a str,
        reason: &'a str,
    },
    /// The retire hook has revoked the key of a version at its provider.
    Retired {
        secret: &'a str,
        version: u32,
        hook: &'a str,
    },
    /// The database accounts of a version are disabled, and have no sessions.
    Disconnected {
        secret: &'a str,
        version: u32,
        accounts: Vec<&'a str>,
        note: &'a str,
    },
    /// wardroom no longer tries to withdraw the account or key of a version.
    GivenUp {
        secret: &'a str,
        version: u32,
        reason: &'a str,
    },
    ServiceUpdated {
        service: &'a str,
        changes: Vec<ServiceChange>,
    },
    OperatorAdded {
        name: &'a str,
        role: &'a str,
        note: &'a str,
    },
    OperatorRemoved {
        name: &'a str,
        role: &'a str,
        note: &'a str,
    },
    NodeState {
        hostname: &'a str,
        from: &'a str,
        to: &'a str,
        reason: &'a str,
    },
    BackupWritten {
        cluster: &'a str,
        path: &'a str,
        hostname: &'a str,
    },
    Unlocked {
        hostname: &'a str,
        unlock: Unlock<'a>,
    },
    Denied {
        method: &'a str,
        call: DeniedCall<'a>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    Denied,
    Failed,
}

impl Outcome {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Denied => "denied",
            Self::Failed => "failed",
        }
    }
}

/// The fields of an audit record that store its event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded {
    pub action: &'static str,
    pub object: String,
    pub outcome: Outcome,
    pub detail: String,
}

const COPY_IS_GONE: &str = ": the rendered copy is gone";
const SAME_AS: &str = ", the value of v";

impl<'a> Event<'a> {
    pub fn encode(&self) -> Encoded {
        let (action, object, detail) = match self {
            Self::Receipt(Receipt { kind, secret, version, hostname, task, note, .. }) => {
                (kind.action(), format!("{secret} v{version} -> {hostname} {task}"), note.to_string())
            }
            Self::Rotated { secret, from, to, name, size, same_as } => {
                let from = from.map_or_else(|| "none".to_owned(), |number| format!("v{number}"));
                let same_as = same_as.map(|number| format!("{SAME_AS}{number}")).unwrap_or_default();
                ("secret.rotate", secret.to_string(), format!("{from} -> v{to} ({name}), {size} bytes{same_as}"))
            }
            Self::RotatedOnSwarm { secret, from, to } => {
                ("secret.rotate", secret.to_string(), format!("{from} -> {to}"))
            }
            Self::Revoked { versions, note } => ("secret.revoke", versions.to_string(), note.to_string()),
            Self::RevokedOnSwarm { secret, versions } => {
                let versions: Vec<String> = versions.iter().map(|(name, id)| format!("{name} ({id})")).collect();
                ("secret.revoke", secret.to_string(), versions.join(", "))
            }
            Self::Destroyed { versions, note } => ("secret.destroy", versions.to_string(), note.to_string()),
            Self::CopyErased { versions, place } => {
                ("secret.erase", versions.to_string(), format!("{place}{COPY_IS_GONE}"))
            }
            Self::WrittenOff { versions, place, reason } => {
                ("secret.write-off", versions.to_string(), format!("{place}: {reason}"))
            }
            Self::Retired { secret, version, hook } => {
                ("secret.retire", secret.to_string(), format!("v{version}, by hook {hook}"))
            }
            Self::Disconnected { secret, version, accounts, note } => {
                ("secret.disconnect", secret.to_string(), format!("v{version}, {}: {note}", accounts.join(" and ")))
            }
            Self::GivenUp { secret, version, reason } => {
                ("secret.give-up", secret.to_string(), format!("v{version}: {reason}"))
            }
            Self::ServiceUpdated { service, changes } => {
                ("service.update", service.to_string(), ServiceChange::join(changes))
            }
            Self::OperatorAdded { name, role, note } => ("operator.add", name.to_string(), append(role, ", ", note)),
            Self::OperatorRemoved { name, role, note } => ("operator.rm", name.to_string(), append(role, ", ", note)),
            Self::NodeState { hostname, from, to, reason } => {
                ("node.state", hostname.to_string(), format!("{from} -> {}", append(to, ": ", reason)))
            }
            Self::BackupWritten { cluster, path, hostname } => {
                ("backup.write", cluster.to_string(), format!("{path} on {hostname}"))
            }
            Self::Unlocked { hostname, unlock } => (Unlock::ACTION, hostname.to_string(), unlock.to_string()),
            Self::Denied { method, call } => (DeniedCall::ACTION, method.to_string(), call.to_string()),
        };
        let outcome = match self {
            Self::Receipt(Receipt { has_failed: true, .. }) => Outcome::Failed,
            Self::Denied { .. } => Outcome::Denied,
            _ => Outcome::Ok,
        };
        Encoded { action, object, outcome, detail }
    }

    /// `None` if the record has no more facts than its action and its object, or has them in a form of a later release.
    pub fn parse(action: &str, object: &'a str, outcome: &str, detail: &'a str) -> Option<Self> {
        let has_failed = outcome == Outcome::Failed.as_str();
        if let Some(receipt) = parse_receipt(action, object, has_failed, detail) {
            return Some(Self::Receipt(receipt));
        }
        Some(match action {
            "secret.rotate" => parse_rotation(object, detail)?,
            "secret.revoke" => match detail.split(", ").map(parse_docker_version).collect() {
                Some(versions) => Self::RevokedOnSwarm { secret: object, versions },
                None => Self::Revoked { versions: Versions::parse(object), note: detail },
            },
            "secret.destroy" => Self::Destroyed { versions: Versions::parse(object), note: detail },
            "secret.erase" => {
                Self::CopyErased { versions: Versions::parse(object), place: detail.strip_suffix(COPY_IS_GONE)? }
            }
            "secret.write-off" => {
                let (place, reason) = split(detail, ": ");
                Self::WrittenOff { versions: Versions::parse(object), place, reason }
            }
            "secret.retire" => {
                let (version, hook) = detail.strip_prefix('v')?.split_once(", by hook ")?;
                Self::Retired { secret: object, version: version.parse().ok()?, hook }
            }
            "secret.disconnect" => {
                let (version, rest) = detail.strip_prefix('v')?.split_once(", ")?;
                let (accounts, note) = split(rest, ": ");
                let accounts = accounts.split(" and ").collect();
                Self::Disconnected { secret: object, version: version.parse().ok()?, accounts, note }
            }
            "secret.give-up" => {
                let (version, reason) = split(detail.strip_prefix('v')?, ": ");
                Self::GivenUp { secret: object, version: version.parse().ok()?, reason }
            }
            "service.update" => Self::ServiceUpdated { service: object, changes: ServiceChange::parse_all(detail) },
            "operator.add" => {
                let (role, note) = split(detail, ", ");
                Self::OperatorAdded { name: object, role, note }
            }
            "operator.rm" => {
                let (role, note) = split(detail, ", ");
                Self::OperatorRemoved { name: object, role, note }
            }
            "node.state" => {
                let (change, reason) = split(detail, ": ");
                let (from, to) = change.split_once(" -> ")?;
                Self::NodeState { hostname: object, from, to, reason }
            }
            "backup.write" if !has_failed => {
                let (path, hostname) = detail.rsplit_once(" on ")?;
                Self::BackupWritten { cluster: object, path, hostname }
            }
            Unlock::ACTION => Self::Unlocked { hostname: object, unlock: Unlock::parse(detail) },
            DeniedCall::ACTION => Self::Denied { method: object, call: DeniedCall::parse(detail) },
            _ => return None,
        })
    }

    /// The secret, if the event is about some or all of its versions.
    pub fn versions(&self) -> Option<Versions<'a>> {
        match *self {
            Self::Receipt(Receipt { secret, version, .. }) => Some(Versions::one(secret, version)),
            Self::RevokedOnSwarm { secret, .. } => Some(Versions::all(secret)),
            Self::Revoked { versions, .. }
            | Self::Destroyed { versions, .. }
            | Self::CopyErased { versions, .. }
            | Self::WrittenOff { versions, .. } => Some(versions),
            _ => None,
        }
    }
}

fn parse_receipt<'a>(action: &str, object: &'a str, has_failed: bool, note: &'a str) -> Option<Receipt<'a>> {
    let kind = ReceiptKind::ALL.into_iter().find(|kind| kind.action() == action)?;
    let (versions, place) = object.split_once(" -> ")?;
    let Versions { secret, number } = Versions::parse(versions);
    let (hostname, task) = place.rsplit_once(' ')?;
    Some(Receipt { kind, has_failed, secret, version: number?, hostname, task, note })
}

fn parse_rotation<'a>(secret: &'a str, detail: &'a str) -> Option<Event<'a>> {
    let (from, rest) = detail.split_once(" -> ")?;
    let Some((to, rest)) = rest.split_once(" (") else {
        return Some(Event::RotatedOnSwarm { secret, from, to: rest });
    };
    let (name, rest) = rest.split_once("), ")?;
    let (size, rest) = rest.split_once(" bytes")?;
    let (from, to, same_as) = (number_after("v", from), number_after("v", to)?, number_after(SAME_AS, rest));
    Some(Event::Rotated { secret, from, to, name, size: size.parse().ok()?, same_as })
}

fn parse_docker_version(text: &str) -> Option<(&str, &str)> {
    let (name, id) = text.split_once(' ')?;
    Some((name, id.strip_prefix('(')?.strip_suffix(')')?))
}

fn number_after(prefix: &str, text: &str) -> Option<u32> {
    text.strip_prefix(prefix)?.parse().ok()
}

fn append(text: &str, separator: &str, optional: &str) -> String {
    if optional.is_empty() { text.to_owned() } else { format!("{text}{separator}{optional}") }
}

/// The opposite of [`append`].
fn split<'a>(text: &'a str, separator: &str) -> (&'a str, &'a str) {
    text.split_once(separator).unwrap_or((text, ""))
}
