//! A secret or a config, as an engine lists it.

use serde::Deserialize;
use serde_json::Value;
use wardroom_engine::json::Time;
use wardroom_engine::objects::Labels;

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Secret {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    pub(crate) created_at: Time,
    pub(crate) updated_at: Time,
    pub(crate) spec: SecretSpec,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct SecretSpec {
    pub(crate) name: String,
    pub(crate) labels: Labels,
    /// The content of a config, in base64. An engine never returns that of a secret.
    #[serde(rename = "Data")]
    pub(crate) config_data: String,
    /// A [`Templating`], or null. A new version gets it unchanged.
    pub(crate) templating: Value,
    /// The plugin that gives each task its value, if Docker stores none.
    pub(crate) driver: Driver,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Driver {
    pub(crate) name: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Templating {
    /// The name of the driver.
    pub(crate) name: String,
}
