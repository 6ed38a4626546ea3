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
    /// The root certificate in PEM format.
    pub root_certificate: String,
    /// The SHA-256 hash of the root certificate's DER form, in hex.
    pub root_fingerprint: String,
    /// The root's subject key identifier, hex. Certificates name it as their issuer.
    pub root_key_id: String,
    pub root_not_after_ms: i64,
    /// The root's signing key, encrypted with the cluster's master key.
    pub encrypted_root_key: Vec<u8>,
    /// Earlier roots that may have issued certificates still in use, oldest first.
    pub retiring: Vec<RetiringRoot>,
    /// How long a new certificate of a node or an operator is valid.
    pub certificate_lifetime_ms: u64,
    pub worker_token: JoinToken,
    pub manager_token: JoinToken,
    /// A check value of the master key, which detects a manager that has the wrong one.
    pub master_key_check: [u8; 4],
    pub autolock: bool,
    /// The time between two heartbeats of a worker.
    pub heartbeat_ms: u64,
    /// How many finished tasks are kept for each slot.
    pub task_history: u32,
    /// How many log entries a manager applies between two snapshots.
    pub snapshot_every: u64,
    /// Whether the cluster refuses to pass secrets in environment variables (`wardroom run --env`).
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
    /// The certificate in PEM format.
    pub certificate: String,
    /// The SHA-256 hash of the certificate's DER form, in hex.
    pub fingerprint: String,
    /// Its subject key identifier, hex.
    pub key_id: String,
    /// A certificate for the next root's key, signed by this root, in PEM format. It lets clients that trust only this
    /// root accept certificates from the next one.
    pub cross_signed: String,
    /// When the next root replaced it.
    pub since_ms: i64,
}

/// A join token for one role. The secret itself is encrypted. `Default` admits no node.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// The token's secret, encrypted with the cluster's master key.
    pub encrypted_secret: Vec<u8>,
    /// The digest of the secret, which is compared with that of a joining node's token. All zeros match no token.
    pub digest: [u8; 32],
    pub created_at_ms: i64,
    /// When the token expires; 0: never.
    pub expires_at_ms: i64,
    /// How many nodes may join with it; 0 means any number.
    pub max_uses: u32,
    /// The number of nodes that have joined with it.
    pub uses: u32,
}

impl JoinToken {
    /// Whether this token has the given digest. A digest of all zeros never matches.
    pub fn has_digest(&self, digest: &[u8; 32]) -> bool {
        self.digest == *digest && *digest != [0; 32]
    }

    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expires_at_ms != 0 && now_ms >= self.expires_at_ms
    }

    pub fn is_used_up(&self) -> bool {
        self.max_uses != 0 && self.uses >= self.max_uses
    }
}

/// Hides the encrypted secret and its digest from logs.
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
