//! Keeps the set of removed nodes, which must be refused although their certificates are still valid.
//!
//! A client checks the server against this set during the TLS handshake. A server instead checks the client on every
//! request. That way it also refuses connections that are already open, and can tell a removed node why it is refused.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError, RwLock};

/// The ids of removed nodes. Clones share one set.
#[derive(Clone, Debug, Default)]
pub struct RefusedNodes(Arc<RwLock<BTreeSet<String>>>);

impl RefusedNodes {
    /// Replaces the whole set with the one in the replicated state.
    pub fn replace(&self, node_ids: impl IntoIterator<Item = String>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = node_ids.into_iter().collect();
    }

    pub fn contains(&self, node_id: &str) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).contains(node_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clones_share_one_set() {
        let one = RefusedNodes::default();
        let other = RefusedNodes::default();
        let clone = one.clone();
        one.replace(["n1".to_owned(), "n2".to_owned()]);
        assert!(clone.contains("n1") && clone.contains("n2"));
        clone.replace(["n3".to_owned()]);
        assert!(one.contains("n3") && !one.contains("n1") && !other.contains("n3"));
    }
}
