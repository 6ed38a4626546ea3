//! Remembers which secret files were in containers on a node when that node was removed from the Swarm.
//!
//! Docker forgets the node's tasks, but the containers may still be running with the secrets. Each such "lost copy" is
//! stored as a label of a config that no service uses. It stays there until an operator writes it off, that is, accepts
//! that its erasure will never be confirmed.

use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};
use wardroom_api::v1::{FileRecord, UnconfirmedCopy};
use wardroom_engine::objects::Labels;
use wardroom_engine::{Engine, EngineError};

/// The name of the Docker config whose labels list the secret files that may remain on removed nodes.
pub(crate) const NAME: &str = "wardroom-lost-copies";
const LABEL_PREFIX: &str = "com.wardroom.lost.";

/// A secret's file in a container on a node that was removed from the Swarm.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LostCopy {
    node_id: String,
    pub(crate) hostname: String,
    task_id: String,
    task_name: String,
    pub(crate) secret_id: String,
    pub(crate) secret_name: String,
    pub(crate) version: u32,
    target: String,
    since_ms: i64,
}

impl LostCopy {
    pub(crate) fn new(file: FileRecord, hostname: &str) -> Self {
        let FileRecord { node_id, task_id, task_name, secret_id, secret_name, version, target, since_ms, .. } = file;
        let hostname = hostname.to_owned();
        Self { node_id, hostname, task_id, task_name, secret_id, secret_name, version, target, since_ms }
    }

    /// Describes for the operator where the copy is. For example, `web.1 on the removed node worker-1`.
    pub(crate) fn location(&self) -> String {
        format!("{} on the removed node {}", self.task_name, self.hostname)
    }

    /// Describes this secret file on a removed node as the API's `FileRecord`, with `never_confirmed` set because that
    /// node will never confirm the file's erasure.
    pub(crate) fn file_record(&self) -> FileRecord {
        let location = self.location();
        let Self { node_id, hostname, task_id, task_name, secret_id, secret_name, version, target, since_ms } =
            self.clone();
        FileRecord {
            node_id,
            task_id,
            task_name,
            secret_id,
            secret_name,
            version,
            target,
            since_ms,
            never_confirmed: true,
            copy: Some(UnconfirmedCopy { hostname, location, ..UnconfirmedCopy::default() }),
            ..FileRecord::default()
        }
    }

    /// Returns the name of the Docker label in which this `LostCopy` is stored. The same secret file always gets the
    /// same name.
    fn label(&self) -> String {
        format!("{LABEL_PREFIX}{}", wardroom_keys::hex(&Sha256::digest(self.file_record().id())[..16]))
    }
}

/// Reads the list of secret files that may remain on removed nodes, from the labels of the Docker config `NAME`.
pub(crate) fn read(labels: &Labels) -> Vec<LostCopy> {
    labels
        .iter()
        .filter(|(name, _)| name.starts_with(LABEL_PREFIX))
        .filter_map(|(_, value)| serde_json::from_str(value).ok())
        .collect()
}

/// Records that these secret files may remain on removed nodes, as labels of the Docker config `NAME`. Creates that
/// config if necessary.
pub(crate) async fn add(engine: &Engine, copies: &[LostCopy]) -> Result<(), EngineError> {
    add_labels(engine, copies.iter().map(|copy| (copy.label(), json!(copy).to_string())).collect()).await
}

pub(crate) async fn add_labels(engine: &Engine, labels: Labels) -> Result<(), EngineError> {
    if labels.is_empty() {
        return Ok(());
    }
    // Create the config in case it does not exist yet. Docker refuses an empty config, hence the dummy `Data`. An error
    // is ignored: either the config exists already, or the next request fails too.
    let _ = engine.post("/configs/create", &json!({ "Name": NAME, "Data": "QQ==", "Labels": {} })).await;

    let path = format!("configs/{NAME}");
    let edit = engine.edit(&path, |spec| {
        for (name, value) in &labels {
            spec["Labels"][name] = value.as_str().into();
        }
        true // The spec has changed.
    });
    edit.await?;
    Ok(())
}

/// Deletes the Docker labels which record that these secret files may remain on removed nodes. No file is erased.
pub(crate) async fn remove(engine: &Engine, copies: &[LostCopy]) -> Result<(), EngineError> {
    remove_labels(engine, copies.iter().map(LostCopy::label).collect()).await
}

pub(crate) async fn remove_labels(engine: &Engine, names: Vec<String>) -> Result<(), EngineError> {
    if names.is_empty() {
        return Ok(());
    }
    let path = format!("configs/{NAME}");
    let edit = engine.edit(&path, |spec| {
        let Some(labels) = spec["Labels"].as_object_mut() else { return false };
        for name in &names {
            labels.remove(name);
        }
        true
    });
    edit.await?;
    Ok(())
}
