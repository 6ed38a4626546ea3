//! Keeps TLS in line with the state: trusted roots, and removed nodes and operators.
//!
//! A removed node or operator is informed first. Then its connections are closed.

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

/// Delay between a removal and the closing of the connections, so that the dispatcher's last messages arrive.
const GRACE: Duration = Duration::from_millis(500);

/// The parts of the state that decide which callers are accepted.
#[derive(Debug, Default, PartialEq, Eq)]
struct TrustState {
    roots_pem: String,
    /// The key ids of the same roots.
    root_key_ids: BTreeSet<String>,
    removed: BTreeSet<String>,
    managers: BTreeSet<String>,
}

impl TrustState {
    fn of(state: &State) -> Self {
        let key_ids = |cluster: &Cluster| {
            let older = cluster.retiring.iter().map(|root| root.key_id.clone());
            older.chain([cluster.root_key_id.clone()]).collect()
        };
        Self {
            root_key_ids: state.cluster().map(key_ids).unwrap_or_default(),
            roots_pem: state.cluster().map(roots_pem).unwrap_or_default(),
            removed: state.removed().keys().cloned().collect(),
            managers: state.managers().map(|node| node.id.to_string()).collect(),
        }
    }
}

/// The trusted root certificates, newest first.
pub(crate) fn roots_pem(cluster: &Cluster) -> String {
    let older = cluster.retiring.iter().rev().map(|root| root.certificate.as_str());
    std::iter::once(cluster.root_certificate.as_str()).chain(older).collect()
}

/// The handles that have to follow the state.
pub(crate) struct TrustKeeper {
    pub(crate) replica: Replica,
    pub(crate) tls: NodeTls,
    pub(crate) connections: Connections,
}

/// Applies the current state before the first caller is accepted, and then follows it until the manager stops.
pub(crate) fn keep(keeper: TrustKeeper) -> impl Future<Output = ()> + Send {
    let mut known = TrustState::default();
    let (now, applied) = keeper.replica.follow(TrustState::of);
    apply(&keeper, &mut known, now);
    run(keeper, known, applied)
}

async fn run(keeper: TrustKeeper, mut known: TrustState, mut applied: Receiver<Arc<Applied>>) {
    let concerns = |key: &ObjectKey| matches!(key, ObjectKey::Cluster | ObjectKey::Node(_) | ObjectKey::Operator(_));
    while next_change(&mut applied, |applied| applied.touches(concerns)).await {
        apply(&keeper, &mut known, keeper.replica.read(TrustState::of));
    }
}

fn apply(keeper: &TrustKeeper, known: &mut TrustState, now: TrustState) {
    let tls = &keeper.tls;
    if now == *known {
        return;
    }
    if now.removed != known.removed {
        tls.refused().replace(now.removed.iter().cloned());
    }
    if now.roots_pem != known.roots_pem
        && let Err(error) = tls.trust(&to_trust(&now, tls))
    {
        tracing::error!(%error, "could not load the cluster's new roots; the previous roots stay trusted");
    }
    let gone: Vec<String> = now.removed.difference(&known.removed).cloned().collect();
    if !gone.is_empty() || now.managers != known.managers {
        let connections = keeper.connections.clone();
        let replica = keeper.replica.clone();
        tokio::spawn(cut(connections, replica, gone));
    }
    *known = now;
}

/// The roots to trust: those of the state. If the state does not list this manager's own root yet, the roots in use
/// stay trusted too. That happens after a restart during a root rotation.
fn to_trust(now: &TrustState, tls: &NodeTls) -> String {
    if now.root_key_ids.contains(&tls.root_key_id()) {
        return now.roots_pem.clone();
    }
    tls.roots_pem() + &now.roots_pem
}

async fn cut(connections: Connections, replica: Replica, gone: Vec<String>) {
    tokio::time::sleep(GRACE).await;
    for subject in &gone {
        connections.cut(subject);
    }
    connections.review(|id| replica.read(|state| counts_as_manager(state, id)));
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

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
        let of = |text: &str| {
            [&old, &new].map(|root| text.replace('\r', "").contains(root.certificate_pem().replace('\r', "").trim()))
        };
        let tls = tls(&new, &[&old]);
        assert_eq!(of(&to_trust(&trust_state(&[&old]), &tls)), [true, true]);
        assert_eq!(of(&to_trust(&trust_state(&[&new, &old]), &tls)), [true, true]);
        assert_eq!(of(&to_trust(&trust_state(&[&new]), &tls)), [false, true]);
        tls.trust(&to_trust(&trust_state(&[&old]), &tls)).unwrap();
    }
}
