//! Defines the monitoring data: findings, alert receivers, audit forwarders and backups.

mod alerts;
mod backups;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::alerts::{Delivery, Destination, Finding, Message, MessageKind, Mute, Receiver, ReceiverKind, Severity};
pub use self::backups::{Backup, BackupFile, BackupSchedule};
use crate::model::ids::SecretId;

/// How long a problem must last before it is reported as a finding, unless an admin has set another delay.
const DEFAULT_DELAY_MS: u64 = 30_000;

/// All monitoring data. The maps are keyed by name, and the lists are sorted oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Monitoring {
    pub settings: MonitoringSettings,
    pub findings: BTreeMap<String, Finding>,
    pub mutes: BTreeMap<String, Mute>,
    pub receivers: BTreeMap<String, Receiver>,
    pub forwarders: BTreeMap<String, Forwarder>,
    /// The number of the newest alert message. The next message gets the number after it.
    pub last_message: u64,
    pub backup_schedule: Option<BackupSchedule>,
    pub backups: Vec<Backup>,
    pub former_operators: Vec<FormerOperator>,
}

impl Monitoring {
    /// How long a problem must last before it becomes a finding, and how long it must be gone before it is resolved.
    pub fn delay_ms(&self) -> u64 {
        self.settings.delay_ms.unwrap_or(DEFAULT_DELAY_MS)
    }
}

/// The settings of alerts. A field that is `None` means the default when these are the stored settings, and "unchanged"
/// when they are part of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitoringSettings {
    pub delay_ms: Option<u64>,
    /// The hours in which operators are expected to work, as an admin wrote them. Empty means at any time.
    pub hours: Option<String>,
    /// The networks from which operators are expected to connect, such as `10.0.0.0/8`. Empty means from anywhere.
    pub networks: Option<Vec<String>>,
}

/// The progress of a forwarder, which is a program that copies audit records to another system. `sequence` is the
/// number of the last record that it has forwarded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarder {
    pub sequence: u64,
    pub at_ms: i64,
}

/// An operator that was removed, together with the secrets that it could read until then.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerOperator {
    pub name: String,
    /// The name under which the operator appears in audit records and as the creator of versions.
    pub actor: String,
    pub removed_at_ms: i64,
    pub patterns: Vec<String>,
    /// The secrets that the operator's team did not own, but that it could read because a service of the team used
    /// them.
    pub shared: Vec<SecretId>,
}
