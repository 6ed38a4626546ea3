//! Updates the TLS settings as the state changes: the trusted roots, and the nodes and operators that are refused.
//!
//! The connections of a removed node or operator are closed after a short delay, so that it can be informed first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast::Receiver;
use wardroom_ca::NodeTls;
use wardroom_state::State;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::cluster::Cluster;

use crate::net::connections::Connections;
use crate::net::identify::counts_as_manager;
use crate::replica::{Applied, Replica, next_change};

/// How long the connections of a removed node or operator stay open, so that a removed node can still be told about its
/// removal.
const CLOSE_DELAY: Duration = Duration::from_millis(500);

/// The parts of the state that decide which callers are accepted.
#[derive(Debug, Default, PartialEq, Eq)]
struct TrustState {
    roots_pem: String,
    /// The key ids of the roots in `roots_pem`.
    root_key_ids: BTreeSet<String>,
    /// The ids of the removed nodes and operators.
    removed: BTreeSet<String>,
    /// The node ids of the managers.
    managers: BTreeSet<String>,
}

impl TrustState {
    fn from_state(state: &State) -> Self {
        Self {
            root_key_ids: state.cluster().map_or_default(root_key_ids),
            roots_pem: state.cluster().map_or_default(roots_pem),
            removed: state.removed().keys().cloned().collect(),
            managers: state.managers().map(|node| node.id.to_string()).collect(),
        }
    }
}

/// Returns the key ids of the current root and of the roots that are being retired.
fn root_key_ids(cluster: &Cluster) -> BTreeSet<String> {
    let mut key_ids: BTreeSet<String> = cluster.retiring.iter().map(|root| root.key_id.clone()).collect();
    key_ids.insert(cluster.root_key_id.clone());
    key_ids
}

/// Returns the trusted root certificates, newest first.
pub(crate) fn roots_pem(cluster: &Cluster) -> String {
    let mut pem = cluster.root_certificate.clone();
    for root in cluster.retiring.iter().rev() {
        pem.push_str(&root.certificate);
    }
    pem
}

/// The replica, and the TLS settings and connections that must be kept in sync with it.
pub(crate) struct TrustKeeper {
    pub(crate) replica: Replica,
    pub(crate) tls: NodeTls,
    pub(crate) connections: Connections,
}

/// Keeps the trusted root certificates and the list of refused callers in line with the cluster state.
///
/// The current state is applied before this function returns, so that it is in force before the first connection is
/// accepted. The returned future applies later changes until the manager stops.
pub(crate) fn keep_in_sync(keeper: TrustKeeper) -> impl Future<Output = ()> + Send {
    let (initial, changes) = keeper.replica.read_and_subscribe(TrustState::from_state);
    apply_change(&keeper, &TrustState::default(), &initial);
    apply_later_changes(keeper, initial, changes)
}

async fn apply_later_changes(keeper: TrustKeeper, mut previous: TrustState, mut changes: Receiver<Arc<Applied>>) {
    while next_change(&mut changes, |applied| applied.touches(affects_trust)).await {
        let current = keeper.replica.read(TrustState::from_state);
        apply_change(&keeper, &previous, &current);
        previous = current;
    }
}

fn affects_trust(key: &ObjectKey) -> bool {
    matches!(key, ObjectKey::Cluster | ObjectKey::Node(_) | ObjectKey::Operator(_))
}

/// Updates the TLS settings from `previous` to `current`, and schedules the closing of the affected connections.
fn apply_change(keeper: &TrustKeeper, previous: &TrustState, current: &TrustState) {
    if current == previous {
        return;
    }

    let tls = &keeper.tls;
    if current.removed != previous.removed {
        tls.refused().replace(current.removed.iter().cloned());
    }
    if current.roots_pem != previous.roots_pem
        && let Err(error) = tls.set_trusted_roots(&roots_to_trust(current, tls))
    {
        tracing::error!(%error, "could not load the cluster's new roots; the previous roots stay trusted");
    }

    let newly_removed: Vec<String> = current.removed.difference(&previous.removed).cloned().collect();
    if !newly_removed.is_empty() || current.managers != previous.managers {
        tokio::spawn(close_outdated_connections(keeper.connections.clone(), keeper.replica.clone(), newly_removed));
    }
}

/// Returns the root certificates to trust, as PEM. These are normally the roots in the cluster state.
///
/// After a restart during a root rotation, the state may not yet list the root that signed this manager's own
/// certificate. In that case the roots that are trusted now stay trusted too.
fn roots_to_trust(trust_state: &TrustState, tls: &NodeTls) -> String {
    if trust_state.root_key_ids.contains(&tls.root_key_id()) {
        return trust_state.roots_pem.clone();
    }
    tls.roots_pem() + &trust_state.roots_pem
}

/// After a short delay, closes the connections of removed nodes and operators, and of promoted or demoted nodes.
async fn close_outdated_connections(connections: Connections, replica: Replica, removed_subjects: Vec<String>) {
    tokio::time::sleep(CLOSE_DELAY).await;
    for subject in &removed_subjects {
        connections.close_all_of(subject);
    }
    connections.close_if_role_changed(|id| replica.read(|state| counts_as_manager(state, id)));
}

#[cfg(test)]
mod tests {
    use wardroom_ca::{IssueRequest, NODE_LIFETIME, Role, Root, SystemClock};
    use wardroom_keys::OsRandom;

    use super::*;

    fn tls(root: &Root, others: &[&Root]) -> NodeTls {
        let request = IssueRequest {
            node_id: "m1",
            role: Role::Manager,
            lifetime: NODE_LIFETIME,
            now_ms: wardroom_ca::Clock::now_ms(&SystemClock),
        };
        let issued = root.issue(&request, &OsRandom).unwrap();
        let roots: String = std::iter::once(root).chain(others.iter().copied()).map(Root::certificate_pem).collect();
        NodeTls::new(&roots, &issued.certificate_pem, &issued.key, Arc::new(SystemClock)).unwrap()
    }

    #[test]
    fn an_outdated_state_does_not_remove_the_newest_root() {
        let root = || Root::create("c1", &SystemClock, &OsRandom).unwrap();
        let old = root();
        let new = root();
        let trust_state = |roots: &[&Root]| TrustState {
            roots_pem: roots.iter().map(|root| root.certificate_pem()).collect(),
            root_key_ids: roots.iter().map(|root| root.key_id().to_owned()).collect(),
            ..TrustState::default()
        };
        let contains_roots = |text: &str| {
            [&old, &new].map(|root| text.replace('\r', "").contains(root.certificate_pem().replace('\r', "").trim()))
        };
        let tls = tls(&new, &[&old]);
        assert_eq!(contains_roots(&roots_to_trust(&trust_state(&[&old]), &tls)), [true, true]);
        assert_eq!(contains_roots(&roots_to_trust(&trust_state(&[&new, &old]), &tls)), [true, true]);
        assert_eq!(contains_roots(&roots_to_trust(&trust_state(&[&new]), &tls)), [false, true]);
        tls.set_trusted_roots(&roots_to_trust(&trust_state(&[&old]), &tls)).unwrap();
    }
}
