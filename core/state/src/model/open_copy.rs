//! Defines open copies: values that went to a place whose worker will never confirm their erasure. Since format 6.
//!
//! An open copy is an unconfirmed holding that outlives its task, its version and its secret. It stays until the one
//! who made it confirms the erasure, or an admin writes it off.

use serde::{Deserialize, Serialize};

use crate::model::holding::Holding;

/// The label of a service whose program renders its secrets into other files. The value lists those files.
pub const RENDERED_FILES_LABEL: &str = "wardroom.render";
/// The most copies of one version that have a record of their own. Jobs that are killed in a loop must not fill the
/// state.
pub(crate) const NAMED_COPIES_MAX: usize = if cfg!(test) { 3 } else { 100 };

/// Has the names of the objects, because they may be removed before the copy is closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenCopy {
    pub secret_name: String,
    pub hostname: String,
    pub task_name: String,
    pub holder: Holder,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Holder {
    RemovedNode,
    LostRunner {
        operator: String,
    },
    /// The files that `wardroom render` has written.
    RenderedFiles {
        paths: String,
    },
    /// The copies past the limit for one version. The audit chain has their deliveries.
    Others {
        count: u64,
    },
}

/// Why copies are closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Closure {
    /// The program that has rendered the files has checked that they no longer contain the value.
    Erased,
    WrittenOff {
        reason: String,
    },
}

impl OpenCopy {
    /// Where the copy is, such as `web.1 on the removed node ember`.
    pub fn place(&self) -> String {
        let Self { hostname, task_name, .. } = self;
        match &self.holder {
            Holder::RemovedNode => format!("{task_name} on the removed node {hostname}"),
            Holder::LostRunner { operator } => format!("a lost job of runner {operator} on {hostname}"),
            Holder::RenderedFiles { paths } => format!("{paths} on {hostname}"),
            Holder::Others { count: 1 } => "1 more place".to_owned(),
            Holder::Others { count } => format!("{count} more places"),
        }
    }
}

impl Holding {
    /// Records that the secret was removed. The message is the only place for its name that every format has.
    pub(crate) fn note_removed_secret(&mut self, name: &str) {
        self.message = format!("secret {name} was removed");
    }

    pub(crate) fn removed_secret(&self) -> Option<&str> {
        self.message.strip_prefix("secret ")?.strip_suffix(" was removed")
    }
}
