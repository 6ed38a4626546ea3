//! Defines what the leader has found, who is told of it, and the backups. Since format 6.

mod alerts;
mod backups;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::alerts::{Delivery, Destination, Finding, Message, MessageKind, Mute, Receiver, ReceiverKind, Severity};
pub use self::backups::{Backup, BackupFile, BackupSchedule};
use crate::model::ids::SecretId;

/// The delay of a cluster whose admins have set none.
const DEFAULT_DELAY_MS: u64 = 30_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Monitoring {
    pub settings: MonitoringSettings,
    /// By name, as the next three are.
    pub findings: BTreeMap<String, Finding>,
    pub mutes: BTreeMap<String, Mute>,
    pub receivers: BTreeMap<String, Receiver>,
    pub forwarders: BTreeMap<String, Forwarder>,
    /// The number of the newest message.
    pub last_message: u64,
    pub backup_schedule: Option<BackupSchedule>,
    /// Oldest first, as the next one is.
    pub backups: Vec<Backup>,
    pub former_operators: Vec<FormerOperator>,
}

impl Monitoring {
    /// How long a finding lasts before it is recorded, and is gone before it ends.
    pub fn delay_ms(&self) -> u64 {
        self.settings.delay_ms.unwrap_or(DEFAULT_DELAY_MS)
    }
}

/// `None` is the default. In a change, it leaves the setting as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitoringSettings {
    pub delay_ms: Option<u64>,
    /// When people are expected, as an admin has written it. Empty: always.
    pub hours: Option<String>,
    /// From where people are expected, such as `10.0.0.0/8`. Empty: from anywhere.
    pub networks: Option<Vec<String>>,
}

/// How far a program has forwarded the audit records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarder {
    pub sequence: u64,
    pub at_ms: i64,
}

/// A removed operator or runner, with the secrets that it could read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerOperator {
    pub name: String,
    /// Its name in audit records and versions.
    pub actor: String,
    pub removed_at_ms: i64,
    pub patterns: Vec<String>,
    /// The secrets that it could read besides those that match.
    pub shared: Vec<SecretId>,
}
