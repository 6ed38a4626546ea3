//! Defines one type for each kind of id, so that they cannot be mixed up.

use std::fmt;

macro_rules! id {
    ($(#[$doc:meta] $vis:vis $name:ident),+ $(,)?) => {$(
        #[$doc]
        #[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        $vis struct $name(String);

        impl $name {
            /// Wraps the text of an id without validating it. Code that builds a path from an id must check it first.
            $vis fn new(text: impl Into<String>) -> Self {
                Self(text.into())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    )+};
}

id! {
    /// The id of a task.
    pub TaskId,
    /// The id of a secret, which all of its versions share.
    pub(crate) SecretId,
    /// The id of one immutable version of a secret.
    pub(crate) VersionId,
}

impl TaskId {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Identifies the file that a receipt (a delivery or erasure report) is about. `task` comes first, so that the keys of
/// one task sort together.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(crate) struct ReceiptKey {
    pub(crate) task: String,
    pub(crate) secret: String,
    pub(crate) version: u32,
    pub(crate) target: String,
}

impl ReceiptKey {
    /// The receipt that says only that programs may have the value of this file.
    pub(crate) fn memory_receipt(&self) -> wardroom_api::v1::MemoryReceipt {
        let Self { task: task_id, secret: secret_id, version, target } = self.clone();
        wardroom_api::v1::MemoryReceipt { task_id, secret_id, version, target, ..Default::default() }
    }
}
