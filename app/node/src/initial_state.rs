//! Builds the first state of a cluster: root certificate, encrypted keys, join tokens, default settings and nodes.

use std::collections::BTreeMap;

use wardroom_ca::{JoinToken, Root};
use wardroom_keys::{MasterKey, Random};
use wardroom_manager::state::command::Actor;
use wardroom_manager::state::model::cluster::{self, Cluster};
use wardroom_manager::state::model::ids::{ClusterId, NodeId, id_from_entropy};
use wardroom_manager::state::model::node::{Availability, Certificate, Node, NodeState, Role};

use crate::files::manifest::{Manifest, NodeRole};

/// Interval of the workers' heartbeats, as in Docker.
const HEARTBEAT_MS: u64 = 5_000;
/// How many finished tasks are kept for each replica of a service, as in Docker.
const TASK_HISTORY: u32 = 5;
/// How many Raft entries are applied between two snapshots, as in Docker.
const SNAPSHOT_EVERY: u64 = 10_000;
/// Lifetime of a certificate, as in Docker: 90 days.
const CERTIFICATE_LIFETIME_MS: u64 = 90 * 24 * 3600 * 1000;

/// Builds the `Cluster` object for a new cluster, with default settings, the root CA and new join tokens. Also returns
/// the join token for workers in plaintext.
pub fn new_cluster(
    root: &Root,
    master_key: &MasterKey,
    name: &str,
    now_ms: i64,
    random: &dyn Random,
) -> (Cluster, JoinToken) {
    let (worker_token, plaintext_worker_token) = new_join_token(Role::Worker, root, master_key, now_ms, random);
    let (manager_token, _) = new_join_token(Role::Manager, root, master_key, now_ms, random);
    let cluster = Cluster {
        id: ClusterId::new(root.cluster_id()),
        name: name.to_owned(),
        created_at_ms: now_ms,
        root_certificate: root.certificate_pem().to_owned(),
        root_fingerprint: root.fingerprint().to_owned(),
        root_key_id: root.key_id().to_owned(),
        root_not_after_ms: root.certificate_info().not_after_ms,
        encrypted_root_key: master_key.encrypt_root_key(random, root.cluster_id(), root.key_der()),
        // No root CA has been replaced yet.
        retiring: Vec::new(),
        certificate_lifetime_ms: CERTIFICATE_LIFETIME_MS,
        worker_token,
        manager_token,
        master_key_check: master_key.check(),
        autolock: false,
        heartbeat_ms: HEARTBEAT_MS,
        task_history: TASK_HISTORY,
        snapshot_every: SNAPSHOT_EVERY,
        // `wardroom run --env` may put secrets into environment variables.
        refuse_env: false,
        version_index: 0,
    };
    (cluster, plaintext_worker_token)
}

/// Creates the join token for a role. Returns the encrypted record for the replicated state, and the token itself.
fn new_join_token(
    role: Role,
    root: &Root,
    master_key: &MasterKey,
    now_ms: i64,
    random: &dyn Random,
) -> (cluster::JoinToken, JoinToken) {
    let token = JoinToken::create(root.certificate_der(), random);
    let record = cluster::JoinToken {
        encrypted_secret: master_key.encrypt_join_secret(random, root.cluster_id(), role.as_str(), token.secret()),
        digest: token.digest(),
        created_at_ms: now_ms,
        ..cluster::JoinToken::default()
    };
    (record, token)
}

/// Builds the record of a node for the replicated state. A manager is ready at once, while the state of a worker is
/// unknown until it has opened its session.
pub fn new_node(manifest: &Manifest, hostname: &str, certificate: Certificate, now_ms: i64) -> Node {
    let (role, state) = match manifest.role {
        NodeRole::Manager => (Role::Manager, NodeState::Ready),
        NodeRole::Worker => (Role::Worker, NodeState::Unknown),
    };
    Node {
        id: NodeId::new(&manifest.node_id),
        hostname: hostname.to_owned(),
        role,
        desired_role: role,
        availability: Availability::Active,
        state,
        message: String::new(),
        state_since_ms: now_ms,
        address: manifest.advertise.clone(),
        raft_id: manifest.raft_id,
        runs_tasks: true,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        labels: BTreeMap::new(),
        certificate,
        created_at_ms: now_ms,
        version_index: 0,
    }
}

/// Creates a random id in Docker's format.
pub fn random_id(random: &dyn Random) -> String {
    let mut entropy = [0; 17];
    random.fill(&mut entropy);
    id_from_entropy(entropy)
}

/// The actor that the audit log shows for changes that this process makes on its own, without a user's request.
pub fn system_actor() -> Actor {
    Actor { name: "system".to_owned(), from: "local".to_owned() }
}

#[cfg(test)]
mod tests {
    use wardroom_ca::SystemClock;
    use wardroom_keys::SeededRandom;

    use super::*;

    #[test]
    fn the_encrypted_tokens_are_the_valid_join_tokens() {
        let random = SeededRandom::new(1);
        let root = Root::create("c1", &SystemClock, &random).unwrap();
        let master_key = MasterKey::generate(&random);
        let (cluster, worker_token) = new_cluster(&root, &master_key, "name", 7, &random);
        assert!(cluster.worker_token.has_digest(&worker_token.digest()));
        assert!(!cluster.manager_token.has_digest(&worker_token.digest()), "another role, another token");
        assert!(worker_token.pin().matches_root(root.certificate_der()));
        for role in [Role::Worker, Role::Manager] {
            let token = cluster.token(role);
            let secret = master_key.decrypt_join_secret("c1", role.as_str(), &token.encrypted_secret).unwrap();
            let decrypted = JoinToken::from_parts(root.certificate_der(), secret).unwrap();
            assert!(token.has_digest(&decrypted.digest()), "{role}");
        }
    }
}
