//! Defines runners: short-lived workers inside `wardroom run`, each of which holds the secrets of one program.
//!
//! A runner joins the cluster with the token of an operator that has the runner role.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use wardroom_text::patterns::{any_matches, glob};

/// The token of an operator with the runner role: which secrets its holder may fetch, and until when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Runner {
    /// The names of the secrets that the token can fetch, as patterns in which `*` stands for any text.
    pub secrets: Vec<String>,
    /// When the token expires. Runners that have already joined with it lose their access at that time too.
    pub expires_at_ms: i64,
    /// The digest of the token's secret.
    pub token_digest: [u8; 32],
    /// The identity that a CI job must prove in addition to the token. If this is set, the token need not be secret.
    pub identity: Option<JobIdentity>,
}

/// The CI jobs that may use a token: those whose identity token is from this issuer and has these claims.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobIdentity {
    /// The URL of the issuer, such as `https://gitlab.com`.
    pub issuer: String,
    pub audience: String,
    /// The required claims by name. Each value is a pattern in which `*` matches any text.
    pub claims: BTreeMap<String, String>,
}

impl JobIdentity {
    /// Returns the name of the first required claim that the job's claims do not satisfy. If a claim has several
    /// values, one of them must match.
    pub fn missing_claim(&self, job_claims: &BTreeMap<String, Vec<String>>) -> Option<&str> {
        for (name, pattern) in &self.claims {
            let is_satisfied =
                job_claims.get(name).is_some_and(|values| values.iter().any(|value| glob(pattern, value)));
            if !is_satisfied {
                return Some(name);
            }
        }
        None
    }
}

impl Runner {
    /// Whether the token allows access to the secret with this name. Letter case is ignored.
    pub fn allows(&self, secret: &str) -> bool {
        any_matches(&self.secrets, secret)
    }
}
