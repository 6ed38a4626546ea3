//! Records the files of the containers on a removed node, because Docker forgets its tasks although they may still run.
//! Each file is a label of a config that no service uses, until it is written off.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use wardroom_api::v1::{FileRecord, UnconfirmedCopy};
use wardroom_engine::objects::Labels;
use wardroom_engine::{Engine, EngineError};

/// The name of the config.
pub(crate) const NAME: &str = "wardroom-lost-copies";
const LABEL_PREFIX: &str = "com.wardroom.lost.";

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

    pub(crate) fn location(&self) -> String {
        format!("{} on the removed node {}", self.task_name, self.hostname)
    }

    pub(crate) fn file_record(&self) -> FileRecord {
        let place = self.location();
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
            copy: Some(UnconfirmedCopy { hostname, place, ..UnconfirmedCopy::default() }),
            ..FileRecord::default()
        }
    }

    fn label(&self) -> String {
        format!("{LABEL_PREFIX}{}", wardroom_keys::hex(&Sha256::digest(self.file_record().id())[..16]))
    }
}

/// The copies in the labels of the config.
pub(crate) fn read(labels: &Labels) -> Vec<LostCopy> {
    let own = labels.iter().filter(|(label, _)| label.starts_with(LABEL_PREFIX));
    own.filter_map(|(_, text)| serde_json::from_str(text).ok()).collect()
}

pub(crate) async fn add(engine: &Engine, copies: &[LostCopy]) -> Result<(), EngineError> {
    if copies.is_empty() {
        return Ok(());
    }
    // Docker requires data in a config. It may exist already, and any other error shows in the next request.
    let _ = engine.post("/configs/create", &json!({ "Name": NAME, "Data": "QQ==", "Labels": {} })).await;
    let change = |spec: &mut Value| {
        for copy in copies {
            spec["Labels"][copy.label()] = json!(json!(copy).to_string());
        }
        true
    };
    engine.edit(&format!("configs/{NAME}"), change).await.map(drop)
}

pub(crate) async fn remove(engine: &Engine, copies: &[LostCopy]) -> Result<(), EngineError> {
    if copies.is_empty() {
        return Ok(());
    }
    let change = |spec: &mut Value| {
        let Some(labels) = spec["Labels"].as_object_mut() else { return false };
        for copy in copies {
            labels.remove(&copy.label());
        }
        true
    };
    engine.edit(&format!("configs/{NAME}"), change).await.map(drop)
}
