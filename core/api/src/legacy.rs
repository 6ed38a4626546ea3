//! Tells clients what a cluster can do while it still has managers of earlier releases.

use crate::v1;

/// What a cluster has only once all its managers support it. The number is the first state format with it.
#[derive(Clone, Copy)]
pub enum Feature {
    /// In an older cluster, only each worker's container engine knows which networks exist.
    Networks = 5,
    /// [`v1::Monitoring`], [`v1::Teams`], and the records of rendered files.
    Monitoring = 6,
    RetireHooks = 7,
    /// [`v1::Credential`]s, and rotations that are limited to certain hours.
    Credentials = 8,
    /// [`v1::MemoryCopy`]s, and the wait before a credential is withdrawn.
    Proofs = 9,
}

impl v1::Cluster {
    pub fn supports(&self, feature: Feature) -> bool {
        self.format >= feature as u32
    }
}
