//! Labels the Docker secrets and configs that a wardroom cluster copies ("syncs") into a Swarm. The label names the
//! service that does the syncing, so that other wardroom clients know not to rotate these secrets.

use serde::{Deserialize, Serialize};
use wardroom_engine::objects::Labels;

use crate::names::display_name;

pub(crate) const OWNER_LABEL: &str = "com.wardroom.sync";

/// The service in wardroom that syncs a secret into the Swarm. It is identified by its name, so that it still owns its
/// secrets after it has been removed and created again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The id of the wardroom cluster that runs the service.
    pub cluster: String,
    pub service: String,
}

/// Identifies one version of a secret in the wardroom cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ValueId {
    pub secret_id: String,
    pub version: u32,
}

/// The content of the label on each Docker secret or config that a wardroom cluster has synced into the Swarm. The
/// field names must not change, because other releases of wardroom read the stored JSON.
#[derive(Serialize, Deserialize)]
pub(crate) struct OwnerLabel {
    #[serde(flatten)]
    pub(crate) owner: Owner,
    /// Which of the cluster's values this Docker secret contains: a single value, or a template and the values that
    /// were inserted into it. Empty if the secret was already in the Swarm when the sync took it over, so that its
    /// value did not come from the cluster.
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
    /// Returns the error message for any other client that tries to change the synced secret or config `name`.
    pub(crate) fn refusal(&self, name: &str) -> String {
        let Self { cluster, service } = self;
        format!(
            "{} is synced by service {service} of the wardroom cluster {cluster}; change it there, or stop syncing it \
             and release it with `wardroom --context SWARM secret update --label-rm {OWNER_LABEL} {name}`",
            display_name(name)
        )
    }
}
