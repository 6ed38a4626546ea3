//! Defines the cluster object: its identity, root CA certificates, join tokens and settings.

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
    /// The subject key identifier of the root certificate, in hex. Each certificate that the root issues contains this
    /// id to identify its issuer.
    pub root_key_id: String,
    pub root_not_after_ms: i64,
    /// The root's signing key, encrypted with the cluster's master key.
    pub encrypted_root_key: Vec<u8>,
    /// The root certificates that have been replaced but are still trusted, oldest first. Certificates that they issued
    /// may still be in use.
    pub retiring: Vec<RetiringRoot>,
    /// How long a new certificate of a node or an operator is valid.
    pub certificate_lifetime_ms: u64,
    pub worker_token: JoinToken,
    pub manager_token: JoinToken,
    /// Four bytes that identify the cluster's master key without revealing it. They are used to detect a manager that
    /// has the wrong master key.
    pub master_key_check: [u8; 4],
    pub autolock: bool,
    /// The time between two heartbeats of a worker.
    pub heartbeat_ms: u64,
    /// How many finished tasks are kept as history for each slot, that is, for each replica of a service.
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

/// A root CA that has been replaced and no longer issues certificates.
///
/// Its private key is deleted. Its certificate stays trusted as long as a node or an operator has a valid certificate
/// that it issued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiringRoot {
    /// The certificate in PEM format.
    pub certificate: String,
    /// The SHA-256 hash of the certificate's DER form, in hex.
    pub fingerprint: String,
    /// The subject key identifier of this root certificate, in hex.
    pub key_id: String,
    /// A certificate for the next root's key, signed by this root, in PEM format. It lets clients that trust only this
    /// root accept certificates from the next one.
    pub cross_signed: String,
    /// When this root was replaced by the next one.
    pub since_ms: i64,
}

/// The token with which machines join the cluster in one role, manager or worker. Its secret is stored encrypted. The
/// `Default` value matches no token, so no node can join with it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// The token's secret, encrypted with the cluster's master key.
    pub encrypted_secret: Vec<u8>,
    /// The digest of the token's secret. A node may join only if the token that it presents has this digest. All zeros
    /// means that no token matches.
    pub digest: [u8; 32],
    pub created_at_ms: i64,
    /// When the token expires. 0 means that it never does.
    pub expires_at_ms: i64,
    /// How many nodes may join with this token; 0 means any number.
    pub max_uses: u32,
    /// How many nodes have joined with this token so far.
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
