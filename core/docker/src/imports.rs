//! Remembers which version in a wardroom cluster each secret of the Swarm was imported as.
//!
//! An import is meant to keep Docker's value. So a sync service never replaces a different value with that version,
//! and the next import may bring it up to date. The records are labels of the config that [`lost_copies`] uses.

use std::collections::BTreeMap;

use wardroom_engine::objects::Labels;
use wardroom_engine::{Engine, EngineError, json};

use crate::lost_copies;
use crate::objects::Secret;
pub use crate::owner::ValueId;

const LABEL_PREFIX: &str = "com.wardroom.imported.";

/// By the name of the secret.
pub type Imports = BTreeMap<String, ValueId>;

pub(crate) fn from_labels(labels: &Labels) -> Imports {
    let parse = |(label, text): (&String, &String)| {
        Some((label.strip_prefix(LABEL_PREFIX)?.to_owned(), serde_json::from_str(text).ok()?))
    };
    labels.iter().filter_map(parse).collect()
}

pub async fn read(engine: &Engine) -> Result<Imports, EngineError> {
    match engine.get(&format!("/configs/{}", lost_copies::NAME)).await {
        Err(error) if error.is_not_found() => Ok(Imports::new()),
        answer => Ok(from_labels(&json::read::<Secret>(&answer?).spec.labels)),
    }
}

pub async fn add(engine: &Engine, imports: &Imports) -> Result<(), EngineError> {
    let labels = imports.iter().map(|(name, id)| (format!("{LABEL_PREFIX}{name}"), serde_json::json!(id).to_string()));
    lost_copies::add_labels(engine, labels.collect()).await
}
