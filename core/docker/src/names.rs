//! Defines the names, ids and labels that map wardroom's objects to Docker's.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// wardroom stores a config as a secret whose name has this prefix. The content of a config is not confidential.
pub const CONFIG_PREFIX: &str = "config/";
/// The label that `docker stack deploy` sets on its objects.
pub(crate) const STACK_LABEL: &str = wardroom_api::teams::STACK_LABEL;

/// The id and name of a Docker secret or config, which wardroom treats as one version of a secret. In a rotation's
/// journal, this is stored as the JSON array `[id, name]`.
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

/// Returns the collection in Docker's API, `configs` or `secrets`, for a name such as `config/app` or `db`.
pub(crate) fn collection(name: &str) -> &'static str {
    if name.starts_with(CONFIG_PREFIX) { "configs" } else { "secrets" }
}

/// Whether the label is only for wardroom's own use, and is therefore hidden from users.
pub fn is_internal_label(label: &str) -> bool {
    label.starts_with("com.wardroom.")
}

/// The label that groups several Docker secrets or configs into versions of one wardroom secret. Its value is the name
/// of that secret.
pub(crate) const SECRET_LABEL: &str = "com.wardroom.secret";
/// The label that says which version of its secret in wardroom a Docker secret or config is. Its value is a number.
pub(crate) const VERSION_LABEL: &str = "com.wardroom.version";

/// Returns the labels that make a Docker secret or config the version `number` of the secret `secret_name`.
pub fn version_labels(secret_name: &str, number: u32) -> BTreeMap<String, String> {
    BTreeMap::from([(SECRET_LABEL.to_owned(), secret_name.to_owned()), (VERSION_LABEL.to_owned(), number.to_string())])
}

/// The label that marks a version as revoked. wardroom removes such a version from all services, but its value stays in
/// Docker's store until the version is deleted.
pub(crate) const REVOKED_LABEL: &str = "com.wardroom.revoked";
/// The label that marks a placeholder for a secret which Docker has deleted, but which running containers still have.
/// See `snapshot::held_secrets`.
pub(crate) const REMOVED_LABEL: &str = "com.wardroom.removed";
/// On a tombstone: the id, the name and the creation time of the revoked version that it stands for.
pub(crate) const TOMBSTONE_LABEL: &str = "com.wardroom.tombstone";

/// Derives an id that looks like Docker's by hashing a name. The same name always gives the same id, so a secret keeps
/// its id while the Docker objects that hold its versions come and go.
pub(crate) fn id_from_name(name: &str) -> String {
    const DIGITS: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let digest = Sha256::digest(name.as_bytes());
    digest[..25].iter().map(|byte| char::from(DIGITS[usize::from(byte % 36)])).collect()
}
