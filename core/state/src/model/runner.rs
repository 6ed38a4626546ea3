//! Defines runners: short-lived workers inside `wardroom run`, which a token of their operator admits. Since format 5.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use wardroom_text::patterns::{any_matches, glob};

/// What an operator with the role runner may do, and until when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Runner {
    /// Patterns for the names of secrets, in which `*` stands for any text.
    pub secrets: Vec<String>,
    /// When the token ends, and with it every runner that it has admitted.
    pub ends_at_ms: i64,
    /// Digest of the token's secret.
    pub token_digest: [u8; 32],
    /// What a job has to prove besides the token, which then is no secret.
    pub identity: Option<JobIdentity>,
}

/// The CI jobs that may use a token: those whose identity token is from this issuer and has these claims.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobIdentity {
    /// An address: `https://gitlab.com`.
    pub issuer: String,
    pub audience: String,
    /// By name, patterns in which `*` stands for any text.
    pub claims: BTreeMap<String, String>,
}

impl JobIdentity {
    /// The name of a claim that the job lacks. If a claim has several values, one of them has to match.
    pub fn missing(&self, claims: &BTreeMap<String, Vec<String>>) -> Option<&str> {
        let has = |name: &str, pattern: &str| claims.get(name).into_iter().flatten().any(|value| glob(pattern, value));
        self.claims.iter().find(|(name, pattern)| !has(name, pattern)).map(|(name, _)| name.as_str())
    }
}

impl Runner {
    /// Whether its programs may get the secret with this name. Names are compared in any case, as everywhere.
    pub fn allows(&self, secret: &str) -> bool {
        any_matches(&self.secrets, secret)
    }
}
