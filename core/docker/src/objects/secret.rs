//! A secret or a config, as an engine lists it.

use serde::Deserialize;
use serde_json::Value;
use wardroom_engine::json::Time;
use wardroom_engine::objects::Labels;

use crate::names::REMOVED_LABEL;

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Secret {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    pub(crate) created_at: Time,
    pub(crate) updated_at: Time,
    pub(crate) spec: SecretSpec,
    /// Docker's id of the tombstone, if this is one. `id` is then that of the deleted secret.
    #[serde(skip)]
    pub(crate) tombstone_id: Option<String>,
}

impl Secret {
    /// Whether this is only a placeholder for a secret that Docker has deleted. wardroom keeps listing such a secret
    /// for as long as running containers have it.
    pub(crate) fn is_removed(&self) -> bool {
        self.spec.labels.contains_key(REMOVED_LABEL)
    }
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct SecretSpec {
    pub(crate) name: String,
    pub(crate) labels: Labels,
    /// The content of a config, in base64. Empty for a secret, because an engine never returns a secret's value.
    #[serde(rename = "Data")]
    pub(crate) config_data: String,
    /// A [`Templating`] object, or null. It is kept as JSON, so that a new version can copy it unchanged.
    pub(crate) templating: Value,
    /// The plugin that provides the value to each task. Its name is empty if Docker stores the value itself.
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
    /// The name of the template driver.
    pub(crate) name: String,
}
