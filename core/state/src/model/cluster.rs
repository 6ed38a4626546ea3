//! Defines the cluster: its identity, roots, join tokens and settings.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::ids::ClusterId;
use crate::model::node::Role;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: ClusterId,
    pub name: String,
    pub created_at_ms: i64,
    /// PEM.
    pub root_certificate: String,
    /// sha256 of the root certificate's DER form, hex.
    pub root_fingerprint: String,
    /// The root's subject key identifier, hex. Certificates name it as their issuer.
    pub root_key_id: String,
    pub root_not_after_ms: i64,
    /// The root's signing key, sealed under the cluster's sealing root.
    pub encrypted_root_key: Vec<u8>,
    /// Earlier roots that may have issued certificates still in use, oldest first.
    pub retiring: Vec<RetiringRoot>,
    /// How long a new certificate of a node or an operator is valid.
    pub certificate_lifetime_ms: u64,
    pub worker_token: JoinToken,
    pub manager_token: JoinToken,
    /// Check value of the sealing root, to detect a manager with a wrong one.
    pub master_key_check: [u8; 4],
    pub autolock: bool,
    /// Period of the workers' heartbeats.
    pub heartbeat_ms: u64,
    /// Finished tasks to keep per slot.
    pub task_history: u32,
    /// Applied entries between two snapshots of a manager's log.
    pub snapshot_every: u64,
    /// Whether secrets in environments (`wardroom run --env`) are refused.
    pub refuse_env: bool,
    pub version_index: u64,
}

impl Cluster {
    pub fn token(&self, role: Role) -> &JoinToken {
        match role {
            Role::Manager => &self.manager_token,
            Role::Worker => &self.worker_token,
        }
    }

    pub(crate) fn token_mut(&mut self, role: Role) -> &mut JoinToken {
        match role {
            Role::Manager => &mut self.manager_token,
            Role::Worker => &mut self.worker_token,
        }
    }
}

/// A root that no longer issues certificates. Its key is deleted. Its certificate is trusted until no node or operator
/// needs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiringRoot {
    /// PEM.
    pub certificate: String,
    /// sha256 of the certificate's DER form, hex.
    pub fingerprint: String,
    /// Its subject key identifier, hex.
    pub key_id: String,
    /// PEM: the next root's key, signed by this root. With it, clients that trust only this root accept certificates of
    /// the next one.
    pub cross_signed: String,
    /// When the next root replaced it.
    pub since_ms: i64,
}

/// A join token for one role. The secret itself is sealed. `Default` admits no node.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// The token's secret, sealed under the cluster's sealing root.
    pub encrypted_secret: Vec<u8>,
    /// Digest of the secret, to compare a joining node's token. All zeros match no token.
    pub digest: [u8; 32],
    pub created_at_ms: i64,
    /// When the token expires; 0: never.
    pub expires_at_ms: i64,
    /// The most nodes that may join with it; 0: any number.
    pub max_uses: u32,
    /// The number of nodes that have joined with it.
    pub uses: u32,
}

impl JoinToken {
    /// Whether this token has that digest. Never true for all zeros.
    pub fn is(&self, digest: &[u8; 32]) -> bool {
        self.digest == *digest && *digest != [0; 32]
    }

    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expires_at_ms != 0 && now_ms >= self.expires_at_ms
    }

    pub fn is_used_up(&self) -> bool {
        self.max_uses != 0 && self.uses >= self.max_uses
    }
}

/// Hides the sealed secret and its digest from logs.
impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken")
            .field("created_at_ms", &self.created_at_ms)
            .field("expires_at_ms", &self.expires_at_ms)
            .field("max_uses", &self.max_uses)
            .field("uses", &self.uses)
            .finish_non_exhaustive()
    }
}
