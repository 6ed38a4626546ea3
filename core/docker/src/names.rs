//! The names, ids and labels by which wardroom's objects and Docker's correspond.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Prefix of the names of configs, which are not secret.
pub const CONFIG: &str = "config/";
/// The label that `docker stack deploy` sets on its objects.
pub(crate) const STACK_LABEL: &str = wardroom_api::teams::STACK_LABEL;

/// Docker's id and name of a version. A journal stores them as a list of two.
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

/// The name of a secret or config for users, without the prefix.
pub fn shown(name: &str) -> &str {
    name.strip_prefix(CONFIG).unwrap_or(name)
}

/// The path in Docker's API of the objects that hold a secret or config of this name.
pub(crate) fn collection(name: &str) -> &'static str {
    if name.starts_with(CONFIG) { "configs" } else { "secrets" }
}

/// Whether a label only serves wardroom itself, so that users do not see it.
pub fn is_own_label(label: &str) -> bool {
    label.starts_with("com.wardroom.")
}

/// The labels with the name of the secret and with the number of the version.
pub(crate) const SECRET_LABEL: &str = "com.wardroom.secret";
pub(crate) const VERSION_LABEL: &str = "com.wardroom.version";
/// The labels that assign a Docker secret to a secret and a version number.
pub fn labels_of(secret: &str, number: u32) -> BTreeMap<String, String> {
    [(SECRET_LABEL, secret.to_owned()), (VERSION_LABEL, number.to_string())]
        .map(|(label, value)| (label.to_owned(), value))
        .into()
}

/// Marks versions that were removed from every service. Their values stay in Docker's store until the versions are
/// removed.
pub(crate) const REVOKED_LABEL: &str = "com.wardroom.revoked";
/// Marks versions that Docker does not have any more, but containers do. See `snapshot::held_secrets`.
pub(crate) const REMOVED_LABEL: &str = "com.wardroom.removed";

/// An id that depends only on the secret's name, so that it stays the same with other versions.
pub(crate) fn id_from_name(name: &str) -> String {
    let digest = Sha256::digest(name.as_bytes());
    let digit = |byte: &u8| char::from(b"0123456789abcdefghijklmnopqrstuvwxyz"[usize::from(byte % 36)]);
    digest[..25].iter().map(digit).collect()
}
