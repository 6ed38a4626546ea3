//! Records a step of a deployment that has been made.

use serde_json::{Value, json};
use wardroom_api::v1;

#[derive(Default)]
pub struct CompletedStep {
    /// What the step did, such as `secret created`. Also used in the JSON output.
    pub what: &'static str,
    pub name: String,
    pub id: String,
    pub index: u64,
    /// The version of a secret, if the step created one.
    pub version: u32,
    /// The id of the rotation to that version.
    pub rotation: String,
    /// The status of a service's previous update.
    pub before: Option<v1::UpdateStatus>,
}

impl CompletedStep {
    pub fn of(what: &'static str, name: &str) -> Self {
        Self { what, name: name.to_owned(), ..Self::default() }
    }

    pub fn json(&self) -> Value {
        let mut document = json!({ "what": self.what, "name": self.name, "id": self.id, "index": self.index });
        if self.version > 0 {
            document["version"] = self.version.into();
        }
        document
    }
}
