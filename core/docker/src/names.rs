//! Defines the names, ids and labels that map wardroom's objects to Docker's.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// wardroom stores a config as a secret whose name has this prefix. The content of a config is not confidential.
pub const CONFIG_PREFIX: &str = "config/";
/// The label that `docker stack deploy` sets on its objects.
pub(crate) const STACK_LABEL: &str = wardroom_api::teams::STACK_LABEL;

/// Docker's id and name of a version. A journal stores them as a JSON array of two strings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[String; 2]", into = "[String; 2]")]
pub(crate) struct VersionName {
    pub(crate) id: String,
    pub(crate) name: String,
}

impl From<[String; 2]> for VersionName {
    fn from([id, name]: [String; 2]) -> Self {
        Self { id, name }
    }
}

impl From<VersionName> for [String; 2] {
    fn from(version: VersionName) -> Self {
        [version.id, version.name]
    }
}

/// Returns the name of a secret or config as users and Docker see it, which is without the prefix for configs.
pub fn display_name(name: &str) -> &str {
    name.strip_prefix(CONFIG_PREFIX).unwrap_or(name)
}

/// Returns the collection in Docker's API that contains the versions of the secret or config with this name.
pub(crate) fn collection(name: &str) -> &'static str {
    if name.starts_with(CONFIG_PREFIX) { "configs" } else { "secrets" }
}

/// Whether the label is only for wardroom's own use, and is therefore hidden from users.
pub fn is_internal_label(label: &str) -> bool {
    label.starts_with("com.wardroom.")
}

/// The label with the name of the secret that a Docker object is a version of.
pub(crate) const SECRET_LABEL: &str = "com.wardroom.secret";
/// The label with the version number of a Docker object.
pub(crate) const VERSION_LABEL: &str = "com.wardroom.version";

/// Returns the labels that make a Docker secret or config the version `number` of the secret `secret_name`.
pub fn version_labels(secret_name: &str, number: u32) -> BTreeMap<String, String> {
    BTreeMap::from([(SECRET_LABEL.to_owned(), secret_name.to_owned()), (VERSION_LABEL.to_owned(), number.to_string())])
}

/// Marks a revoked version, which was removed from the services. Its value stays in Docker's store until the version is
/// deleted.
pub(crate) const REVOKED_LABEL: &str = "com.wardroom.revoked";
/// Marks a version that Docker has deleted, but that containers still have. See `snapshot::held_secrets`.
pub(crate) const REMOVED_LABEL: &str = "com.wardroom.removed";

/// Derives an id in Docker's format from a name. A secret therefore keeps its id when its versions change.
pub(crate) fn id_from_name(name: &str) -> String {
    const DIGITS: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let digest = Sha256::digest(name.as_bytes());
    digest[..25].iter().map(|byte| char::from(DIGITS[usize::from(byte % 36)])).collect()
}
