//! Remembers the names of synced secrets that were deleted from the Swarm because they were revoked.
//!
//! A stack file with `file:` creates such a name again, probably with the revoked value. Each name is stored as a label
//! of the config that [`lost_copies`] uses, so that a later sync task still watches for it.

use std::collections::BTreeMap;

use wardroom_engine::objects::Labels;
use wardroom_engine::{Engine, EngineError};

use crate::lost_copies;
use crate::owner::OwnerLabel;

const LABEL_PREFIX: &str = "com.wardroom.revoked.";

/// Returns each revoked name, with the service that synced it and the revoked values.
pub(crate) fn read(labels: &Labels) -> BTreeMap<String, OwnerLabel> {
    let mut names = BTreeMap::new();
    for (label, json) in labels {
        if let Some(name) = label.strip_prefix(LABEL_PREFIX)
            && let Ok(revoked) = serde_json::from_str(json)
        {
            names.insert(name.to_owned(), revoked);
        }
    }
    names
}

pub(crate) async fn add(engine: &Engine, name: &str, revoked: &OwnerLabel) -> Result<(), EngineError> {
    lost_copies::add_labels(engine, [(format!("{LABEL_PREFIX}{name}"), revoked.to_json())].into()).await
}

pub(crate) async fn remove(engine: &Engine, name: &str) -> Result<(), EngineError> {
    lost_copies::remove_labels(engine, vec![format!("{LABEL_PREFIX}{name}")]).await
}
