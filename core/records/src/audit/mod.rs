//! Converts between an [`Event`] and the texts of its audit record.
//!
//! An audited action needs a variant in `Event` only if code has to parse the record's details. To add a variant,
//! extend [`Event::encode`], [`Event::parse`] and the table of released texts in `tests.rs`.

mod fields;
#[cfg(test)]
mod tests;
mod unlock_key;

pub use fields::{DOCKER_SWARM, DeniedCall, Receipt, ReceiptKind, ServiceChange, Unlock, Versions, transitions};
pub use unlock_key::{AutolockTurnedOn, UnlockEpoch, UnlockKeyForm};

/// The content of an audit record in typed form. A `note` field is free text for people, which code does not interpret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    Receipt(Receipt<'a>),
    /// A secret has a new version, which is called `name`. If an earlier version had the same value, `same_as` is the
    /// number of that version.
    Rotated {
        secret: &'a str,
        from: Option<u32>,
        to: u32,
        name: &'a str,
        size: u32,
        same_as: Option<u32>,
    },
    /// A secret on a Docker Swarm has a new version. `from` and `to` are Docker's names for the two versions.
    RotatedOnSwarm {
        secret: &'a str,
        from: &'a str,
        to: &'a str,
    },
    Revoked {
        versions: Versions<'a>,
        note: &'a str,
    },
    /// A secret on a Docker Swarm was revoked. `versions` contains Docker's name and id for each version.
    RevokedOnSwarm {
        secret: &'a str,
        versions: Vec<(&'a str, &'a str)>,
    },
    /// The values of these versions were destroyed. If the record comes from a Docker Swarm, `versions.secret` is
    /// Docker's name for the one destroyed version, and `versions.number` is `None`.
    Destroyed {
        versions: Versions<'a>,
        note: &'a str,
    },
    /// A file into which `render` had written the value no longer contains it.
    CopyErased {
        versions: Versions<'a>,
        location: &'a str,
    },
    /// An operator has accepted that a copy of the value may still exist at `location`, because nobody will confirm its
    /// erasure.
    WrittenOff {
        versions: Versions<'a>,
        location: &'a str,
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
    /// wardroom has given up on disabling the version's database account or revoking its key, so either may still work.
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

/// The `action` of the audit record for making one manager the only one, after a restore or a loss of the quorum.
pub const FORCE_NEW_CLUSTER_ACTION: &str = "cluster.force-new";

/// Whether the actor of a record, such as `admin:ada`, has the role of an admin or an operator.
pub fn is_operator(actor: &str) -> bool {
    ["admin:", "remote-admin:", "operator:"].iter().any(|prefix| actor.starts_with(prefix))
}

const COPY_IS_GONE: &str = ": the rendered copy is gone";
const SAME_AS: &str = ", the value of v";

impl<'a> Event<'a> {
    /// Converts the event to the texts that its audit record stores.
    pub fn encode(&self) -> Encoded {
        let (action, object, detail) = match self {
            Self::Receipt(Receipt { kind, secret, version, hostname, task, note, .. }) => {
                (kind.action(), format!("{secret} v{version} -> {hostname} {task}"), note.to_string())
            }
            Self::Rotated { secret, from, to, name, size, same_as } => {
                let from = match from {
                    Some(number) => format!("v{number}"),
                    None => "none".to_owned(),
                };
                let same_as = match same_as {
                    Some(number) => format!("{SAME_AS}{number}"),
                    None => String::new(),
                };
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
            Self::CopyErased { versions, location } => {
                ("secret.erase", versions.to_string(), format!("{location}{COPY_IS_GONE}"))
            }
            Self::WrittenOff { versions, location, reason } => {
                ("secret.write-off", versions.to_string(), format!("{location}: {reason}"))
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
            Self::OperatorAdded { name, role, note } => {
                ("operator.add", name.to_string(), append_optional(role, ", ", note))
            }
            Self::OperatorRemoved { name, role, note } => {
                ("operator.rm", name.to_string(), append_optional(role, ", ", note))
            }
            Self::NodeState { hostname, from, to, reason } => {
                ("node.state", hostname.to_string(), format!("{from} -> {}", append_optional(to, ": ", reason)))
            }
            Self::BackupWritten { cluster, path, hostname } => {
                ("backup.write", cluster.to_string(), format!("{path} on {hostname}"))
            }
            Self::Unlocked { hostname, unlock } => (Unlock::ACTION, hostname.to_string(), unlock.to_string()),
            Self::Denied { method, call } => (DeniedCall::ACTION, method.to_string(), call.to_string()),
        };
        Encoded { action, object, outcome: self.outcome(), detail }
    }

    fn outcome(&self) -> Outcome {
        match self {
            Self::Receipt(Receipt { has_failed: true, .. }) => Outcome::Failed,
            Self::Denied { .. } => Outcome::Denied,
            _ => Outcome::Ok,
        }
    }

    /// Parses the texts of an audit record. Returns `None` if the action has no variant here, or if the texts have an
    /// unknown format, such as that of a later release.
    pub fn parse(action: &str, object: &'a str, outcome: &str, detail: &'a str) -> Option<Self> {
        let has_failed = outcome == Outcome::Failed.as_str();
        if let Some(receipt) = parse_receipt(action, object, has_failed, detail) {
            return Some(Self::Receipt(receipt));
        }

        let event = match action {
            "secret.rotate" => parse_rotation(object, detail)?,
            "secret.revoke" => parse_revocation(object, detail),
            "secret.destroy" => Self::Destroyed { versions: Versions::parse(object), note: detail },
            // The erasure of a worker's file has this action too, but was parsed as a receipt above.
            "secret.erase" => {
                Self::CopyErased { versions: Versions::parse(object), location: detail.strip_suffix(COPY_IS_GONE)? }
            }
            "secret.write-off" => {
                let (location, reason) = split_optional(detail, ": ");
                Self::WrittenOff { versions: Versions::parse(object), location, reason }
            }
            "secret.retire" => {
                let (version, hook) = detail.strip_prefix('v')?.split_once(", by hook ")?;
                Self::Retired { secret: object, version: version.parse().ok()?, hook }
            }
            "secret.disconnect" => {
                let (version, accounts_and_note) = detail.strip_prefix('v')?.split_once(", ")?;
                let (accounts, note) = split_optional(accounts_and_note, ": ");
                let accounts = accounts.split(" and ").collect();
                Self::Disconnected { secret: object, version: version.parse().ok()?, accounts, note }
            }
            "secret.give-up" => {
                let (version, reason) = split_optional(detail.strip_prefix('v')?, ": ");
                Self::GivenUp { secret: object, version: version.parse().ok()?, reason }
            }
            "service.update" => Self::ServiceUpdated { service: object, changes: ServiceChange::parse_all(detail) },
            "operator.add" => {
                let (role, note) = split_optional(detail, ", ");
                Self::OperatorAdded { name: object, role, note }
            }
            "operator.rm" => {
                let (role, note) = split_optional(detail, ", ");
                Self::OperatorRemoved { name: object, role, note }
            }
            "node.state" => {
                let (change, reason) = split_optional(detail, ": ");
                let (from, to) = change.split_once(" -> ")?;
                Self::NodeState { hostname: object, from, to, reason }
            }
            // The detail of a failed backup is only the error message.
            "backup.write" if !has_failed => {
                let (path, hostname) = detail.rsplit_once(" on ")?;
                Self::BackupWritten { cluster: object, path, hostname }
            }
            Unlock::ACTION => Self::Unlocked { hostname: object, unlock: Unlock::parse(detail) },
            DeniedCall::ACTION => Self::Denied { method: object, call: DeniedCall::parse(detail) },
            _ => return None,
        };
        Some(event)
    }

    /// Returns the versions of a secret that the event delivers, reads, revokes, destroys, erases or writes off.
    /// Returns `None` for all other events.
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

/// Parses an audit record about the delivery, read or erasure of a file. Returns `None` for any other record.
///
/// The `object` looks like `db v2 -> worker-1 web.1`, which means version 2 of the secret `db`, on the node `worker-1`,
/// for the task `web.1`.
fn parse_receipt<'a>(action: &str, object: &'a str, has_failed: bool, note: &'a str) -> Option<Receipt<'a>> {
    let kind = ReceiptKind::ALL.into_iter().find(|kind| kind.action() == action)?;
    let (versions, location) = object.split_once(" -> ")?;
    let Versions { secret, number } = Versions::parse(versions);
    let (hostname, task) = location.rsplit_once(' ')?;
    Some(Receipt { kind, has_failed, secret, version: number?, hostname, task, note })
}

/// Parses the detail text of a rotation's audit record.
///
/// In a wardroom cluster it looks like `v2 -> v3 (db_v3), 9 bytes`: the old and the new version, the new version's
/// name, and its size. On a Docker Swarm it has only Docker's names of the two versions, as in `db -> db_v2`.
fn parse_rotation<'a>(secret: &'a str, detail: &'a str) -> Option<Event<'a>> {
    let (from, after_arrow) = detail.split_once(" -> ")?;
    let Some((to, after_number)) = after_arrow.split_once(" (") else {
        return Some(Event::RotatedOnSwarm { secret, from, to: after_arrow });
    };
    let (name, after_name) = after_number.split_once("), ")?;
    let (size, after_size) = after_name.split_once(" bytes")?;
    Some(Event::Rotated {
        secret,
        from: number_after("v", from),
        to: number_after("v", to)?,
        name,
        size: size.parse().ok()?,
        same_as: number_after(SAME_AS, after_size),
    })
}

/// Parses the audit record of a revocation. If its detail is a list of `NAME (ID)` pairs, it comes from a Docker Swarm
/// and lists the revoked versions. Any other detail is a note for people.
fn parse_revocation<'a>(object: &'a str, detail: &'a str) -> Event<'a> {
    let docker_versions: Option<Vec<_>> = detail.split(", ").map(parse_docker_version).collect();
    match docker_versions {
        Some(versions) => Event::RevokedOnSwarm { secret: object, versions },
        None => Event::Revoked { versions: Versions::parse(object), note: detail },
    }
}

/// Splits `NAME (ID)` into the name and the id.
fn parse_docker_version(text: &str) -> Option<(&str, &str)> {
    let (name, id) = text.split_once(' ')?;
    Some((name, id.strip_prefix('(')?.strip_suffix(')')?))
}

fn number_after(prefix: &str, text: &str) -> Option<u32> {
    text.strip_prefix(prefix)?.parse().ok()
}

/// Appends the separator and `optional` to the text, unless `optional` is empty.
fn append_optional(text: &str, separator: &str, optional: &str) -> String {
    if optional.is_empty() { text.to_owned() } else { format!("{text}{separator}{optional}") }
}

/// Splits the text at the first separator. If there is no separator, the second part is empty.
fn split_optional<'a>(text: &'a str, separator: &str) -> (&'a str, &'a str) {
    text.split_once(separator).unwrap_or((text, ""))
}
