//! Marks the secrets and configs that a service of a wardroom cluster syncs, so that nobody else rotates them.

use serde::{Deserialize, Serialize};
use wardroom_engine::objects::Labels;

use crate::names::shown;

pub(crate) const OWNER_LABEL: &str = "com.wardroom.sync";

/// A service of the swarm executor. It is known by its name, so that it can be removed and created again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The id of its cluster.
    pub cluster: String,
    pub service: String,
}

/// A version of a secret in that cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ValueId {
    pub secret_id: String,
    pub version: u32,
}

/// The label of each version. The names of its fields are stored, and other releases read them.
#[derive(Serialize, Deserialize)]
pub(crate) struct OwnerLabel {
    #[serde(flatten)]
    pub(crate) owner: Owner,
    /// What the version contains: one value, or a template and the values that it inserts. Empty if it was taken over
    /// with another value.
    pub(crate) values: Vec<ValueId>,
}

impl OwnerLabel {
    pub(crate) fn from_labels(labels: &Labels) -> Option<Self> {
        serde_json::from_str(labels.get(OWNER_LABEL)?).ok()
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("names and numbers are JSON")
    }
}

impl Owner {
    /// Why nobody else changes the secret or config with this name, and how to end that.
    pub(crate) fn refusal(&self, name: &str) -> String {
        let Self { cluster, service } = self;
        format!(
            "{} is synced by service {service} of the wardroom cluster {cluster}; change it there, or stop syncing it \
             and release it with `wardroom --context SWARM secret update --label-rm {OWNER_LABEL} {name}`",
            shown(name)
        )
    }
}
