//! The settings of a Docker Swarm itself. The join tokens are not read here, because they are secret.

use serde::Deserialize;
use wardroom_engine::json::{self, Nanoseconds, Time};
use wardroom_engine::objects::ObjectVersion;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Swarm {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    pub(crate) version: ObjectVersion,
    pub(crate) created_at: Time,
    pub(crate) updated_at: Time,
    pub(crate) spec: SwarmSpec,
    #[serde(rename = "TLSInfo")]
    pub(crate) tls_info: TlsInfo,
    pub(crate) root_rotation_in_progress: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct SwarmSpec {
    pub(crate) orchestration: Orchestration,
    pub(crate) raft: Raft,
    pub(crate) dispatcher: Dispatcher,
    #[serde(rename = "CAConfig")]
    pub(crate) ca_config: CaConfig,
    pub(crate) encryption_config: EncryptionConfig,
}

impl SwarmSpec {
    pub(crate) fn has_autolock(&self) -> bool {
        self.encryption_config.auto_lock_managers == Some(true)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Orchestration {
    /// `None` if the field is missing or negative. A negative limit makes Docker keep all tasks.
    #[serde(deserialize_with = "json::optional")]
    pub(crate) task_history_retention_limit: Option<u64>,
}

impl Orchestration {
    /// Returns how many ended tasks Docker keeps for each replica of a service, or 0 if there is no limit.
    pub(crate) fn task_history(&self) -> u32 {
        u32::try_from(self.task_history_retention_limit.unwrap_or(0)).unwrap_or(u32::MAX)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Raft {
    pub(crate) snapshot_interval: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Dispatcher {
    pub(crate) heartbeat_period: Nanoseconds,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct CaConfig {
    pub(crate) node_cert_expiry: Nanoseconds,
    /// A counter. Increasing it makes Docker create a new root certificate.
    pub(crate) force_rotate: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct EncryptionConfig {
    #[serde(deserialize_with = "json::optional")]
    pub(crate) auto_lock_managers: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct TlsInfo {
    /// The root certificate, in PEM.
    pub(crate) trust_root: String,
    pub(crate) cert_issuer_public_key: String,
}
