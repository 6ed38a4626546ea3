//! Records the steps that a deployment has completed. The record is used for the JSON output, to say what was done if a
//! later step fails, and to know which changes to wait for.

use serde_json::{Value, json};
use wardroom_api::v1;

/// What a completed step of `stack deploy` did.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CompletedAction {
    SecretCreated,
    SecretUpdated,
    SecretLabelled,
    SecretRemoved,
    ServiceCreated,
    ServiceUpdated,
    ServiceRemoved,
}

impl CompletedAction {
    /// The name of the action in error messages and in the JSON output.
    pub fn label(self) -> &'static str {
        match self {
            Self::SecretCreated => "secret created",
            Self::SecretUpdated => "secret updated",
            Self::SecretLabelled => "secret labelled",
            Self::SecretRemoved => "secret removed",
            Self::ServiceCreated => "service created",
            Self::ServiceUpdated => "service updated",
            Self::ServiceRemoved => "service removed",
        }
    }
}

pub struct CompletedStep {
    pub action: CompletedAction,
    pub name: String,
    pub id: String,
    /// The Raft index at which the cluster accepted this step's change.
    pub index: u64,
    /// The number of the secret version that the step created, or 0 if it created none.
    pub version: u32,
    /// The id of the rotation that the step started. Empty if it started none.
    pub rotation_id: String,
    /// If the step updated a service, the service's update status from before the step.
    pub previous_update: Option<v1::UpdateStatus>,
}

impl CompletedStep {
    pub fn new(action: CompletedAction, name: &str) -> Self {
        Self {
            action,
            name: name.to_owned(),
            id: String::new(),
            index: 0,
            version: 0,
            rotation_id: String::new(),
            previous_update: None,
        }
    }

    pub fn json(&self) -> Value {
        let mut document =
            json!({ "what": self.action.label(), "name": self.name, "id": self.id, "index": self.index });
        if self.version > 0 {
            document["version"] = self.version.into();
        }
        document
    }
}
