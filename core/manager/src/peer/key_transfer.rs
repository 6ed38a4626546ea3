//! Transfers the cluster's keys from the leader to a new manager, over mutual TLS.
//!
//! The leader sends the keys only to nodes that the state lists as managers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tonic::{Code, Request, Status};
use wardroom_api::channel;
use wardroom_api::v1;
use wardroom_ca::{ExpectPeer, HandshakeError, NodeTls};
use wardroom_keys::{Keyring, MasterKey, SecretBytes, UnlockKey};
use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::Role;

use crate::auth::caller::{Caller, Identity};
use crate::config::Dependencies;
use crate::context::Context;
use crate::wire::error::{Failure, LEADER};

/// How long a new manager keeps asking the other managers for the cluster's keys before it gives up.
const FETCH_TIMEOUT: Duration = Duration::from_secs(15);
/// How long each manager may take to answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a new manager waits before it asks all managers for the cluster's keys again.
const PAUSE: Duration = Duration::from_millis(250);

/// The gRPC method that requests the keys. Denied requests appear under this name in the audit log.
const KEYS_METHOD: &str = "/wardroom.v1.Peer/Keys";

/// Why a new manager did not get the keys.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("no manager address is known; specify one")]
    NobodyToAsk,
    /// The leader refused, for this reason.
    #[error("{0}")]
    Denied(String),
    /// No manager sent the keys. `reason` is the last error.
    #[error(
        "no manager sent the keys within {} s: {reason}. Make sure that more than half of the managers are running, \
         then try again",
        FETCH_TIMEOUT.as_secs()
    )]
    Unanswered { reason: String },
    #[error(
        "a manager sent malformed keys; it may be running another version of wardroom. Run the same version everywhere"
    )]
    Malformed,
}

/// Why the leader does not send the keys to a caller.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum KeysDenial {
    #[error("keys are sent to managers only")]
    NoManagerCertificate,
    #[error("node {id} was removed from swarm")]
    Removed { id: String },
    #[error("node {id} is not a node of this cluster; join it first")]
    UnknownNode { id: String },
    #[error("node {hostname} is not a manager; promote it first")]
    NotPromoted { hostname: String },
    #[error(
        "node {hostname} is already a voter, so its data directory has the keys; restore that directory, or demote the \
         node and promote it again"
    )]
    AlreadyVotes { hostname: String },
}

/// On the leader: returns the cluster's keys to a new manager. Forwarded calls are refused, because the keys would pass
/// through another manager.
pub(crate) async fn send_keys(
    context: &Context,
    request: &Request<v1::KeysRequest>,
) -> Result<v1::KeysResponse, Status> {
    let Some(caller @ Caller { forwarded: false, .. }) = request.extensions().get() else {
        return Err(Status::permission_denied("Permission denied: keys are sent only over a direct connection"));
    };

    // Confirm with a quorum that this manager still leads. A deposed leader might not know that the caller has been
    // demoted or removed.
    context.proposer.confirm_leadership().await.map_err(|error| Status::from(Failure::from(error)))?;
    let permission = context
        .replica
        .read(|state| check_may_have_keys(state, &caller.identity, |raft_id| context.consensus.is_voter(raft_id)));
    if let Err(denial) = permission {
        let reason = format!("Permission denied: {denial}");
        context.tables.denied_calls.record(caller, KEYS_METHOD, &reason, 1);
        return Err(Status::permission_denied(reason));
    }

    let key_status = context.keyring.status();
    tracing::info!(to = %caller.identity.actor_name(), "sending the cluster's keys to a manager");
    let master_key = to_confidential(&context.keyring.master_key().danger_expose());
    let unlock_key = to_confidential(&context.keyring.unlock_key().text());
    Ok(v1::KeysResponse {
        master_key: Some(master_key),
        unlock_key: Some(unlock_key),
        kek_epoch: key_status.kek_epoch,
        autolock: key_status.autolock,
    })
}

fn to_confidential(secret: &SecretBytes) -> v1::Confidential {
    v1::Confidential::new(secret.expose().to_vec())
}

/// Checks that the caller may receive the cluster's keys. It must have been promoted to manager, but must not be a Raft
/// voter yet.
///
/// A voter has received the keys before, so if it asks again, it has lost its data directory. Letting it return with an
/// empty log under its old Raft id could lose writes that it has acknowledged.
fn check_may_have_keys(state: &State, caller: &Identity, is_voter: impl Fn(u64) -> bool) -> Result<(), KeysDenial> {
    let Identity::Manager(id) = caller else {
        return Err(KeysDenial::NoManagerCertificate);
    };
    if state.is_subject_removed(id) {
        return Err(KeysDenial::Removed { id: id.clone() });
    }
    let Some(node) = state.nodes().get(&NodeId::new(id.as_str())) else {
        return Err(KeysDenial::UnknownNode { id: id.clone() });
    };
    if node.desired_role != Role::Manager {
        return Err(KeysDenial::NotPromoted { hostname: node.hostname.clone() });
    }
    if is_voter(node.raft_id) {
        return Err(KeysDenial::AlreadyVotes { hostname: node.hostname.clone() });
    }
    Ok(())
}

/// Asks the managers at these addresses (`host:port`) for the keys of `cluster`. Returns a keyring for `node` with the
/// cluster's master key and unlock key, and a new key for the node's own disk.
pub fn fetch_keys<'a>(
    dependencies: &'a Dependencies,
    tls: &'a NodeTls,
    cluster: &'a str,
    node: &'a str,
    managers: &'a [String],
) -> BoxFuture<'a, Result<Keyring, FetchError>> {
    Box::pin(async move {
        let deadline = Instant::now() + FETCH_TIMEOUT;
        let mut addresses = managers.to_vec();
        let mut last_error = FetchError::NobodyToAsk;
        loop {
            // A follower may answer with the leader's address, which is then appended to `addresses`. That is why this
            // loop uses an index and not an iterator.
            let mut index = 0;
            while let Some(address) = addresses.get(index).cloned() {
                index += 1;
                let reason = match tokio::time::timeout(CALL_TIMEOUT, request_keys(dependencies, tls, &address)).await {
                    Ok(Ok(keys)) => return build_keyring(dependencies, cluster, node, keys),
                    Ok(Err(status)) if status.code() == Code::PermissionDenied => {
                        return Err(FetchError::Denied(status.message().to_owned()));
                    }
                    Ok(Err(status)) => {
                        add_leader_address(&mut addresses, &status);
                        format!("{address}: {}", status.message())
                    }
                    Err(_elapsed) => format!("no response from {address}"),
                };
                last_error = FetchError::Unanswered { reason };
            }

            if addresses.is_empty() || Instant::now() + PAUSE > deadline {
                return Err(last_error);
            }
            tokio::time::sleep(PAUSE).await;
        }
    })
}

/// Adds the leader's address to `addresses`, if a follower's refusal contains it and it is not listed yet.
fn add_leader_address(addresses: &mut Vec<String>, refusal: &Status) {
    if let Some(value) = refusal.metadata().get(LEADER)
        && let Ok(leader_address) = value.to_str()
        && !addresses.iter().any(|address| address == leader_address)
    {
        addresses.push(leader_address.to_owned());
    }
}

/// Connects to the manager at `address`, and asks it for the keys.
async fn request_keys(dependencies: &Dependencies, tls: &NodeTls, address: &str) -> Result<v1::KeysResponse, Status> {
    let net = Arc::clone(&dependencies.net);
    let tls = tls.clone();
    let address = address.to_owned();
    let connection = channel::lazy(move || {
        let net = Arc::clone(&net);
        let tls = tls.clone();
        let address = address.clone();
        async move {
            let stream = net.connect(&address).await.map_err(HandshakeError::Stream)?;
            tls.connect(stream, ExpectPeer::AnyManager).await
        }
    });
    let response = channel::peer(connection).keys(channel::request(v1::KeysRequest {}, CALL_TIMEOUT)).await?;
    Ok(response.into_inner())
}

/// Creates a new manager's keyring from the keys that the leader has sent.
fn build_keyring(
    dependencies: &Dependencies,
    cluster: &str,
    node: &str,
    keys: v1::KeysResponse,
) -> Result<Keyring, FetchError> {
    let master_key = MasterKey::from_bytes(&take_secret(keys.master_key)?).ok_or(FetchError::Malformed)?;
    let unlock_key_bytes = take_secret(keys.unlock_key)?;
    let unlock_key_text = std::str::from_utf8(unlock_key_bytes.expose()).map_err(|_| FetchError::Malformed)?;
    let unlock_key = UnlockKey::parse(unlock_key_text).map_err(|_| FetchError::Malformed)?;

    let now_ms = dependencies.clock.now_ms();
    let random = &*dependencies.random;
    let mut keyring = Keyring::join(random, cluster, node, &master_key, &unlock_key, keys.kek_epoch, now_ms);
    keyring.set_autolock(keys.autolock);
    Ok(keyring)
}

/// Moves a required secret out of a field of the response.
fn take_secret(field: Option<v1::Confidential>) -> Result<SecretBytes, FetchError> {
    let mut confidential = field.ok_or(FetchError::Malformed)?;
    Ok(SecretBytes::new(confidential.take()))
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::Command;

    use super::*;
    use crate::reconcile::cluster_fixture::{TestCluster, node_id};

    #[test]
    fn a_new_manager_gets_the_keys_and_a_voter_that_lost_its_store_does_not() {
        let mut cluster = TestCluster::with_managers(2);
        let promote = |raft_id| Command::SetDesiredRole { node: node_id("w1"), role: Role::Manager, raft_id };
        let ask = |cluster: &TestCluster, node: &str, voters: &[u64]| {
            let caller = Identity::Manager(node.to_owned());
            check_may_have_keys(&cluster.state, &caller, |id| voters.contains(&id)).map_err(|denial| denial.to_string())
        };
        let refused = ask(&cluster, "w1", &[1, 2]).expect_err("w1 is a worker");
        assert_eq!(refused, "node host-w1 is not a manager; promote it first");
        cluster.apply(promote(9));
        assert_eq!(ask(&cluster, "w1", &[1, 2]), Ok(()));
        let refused = ask(&cluster, "w1", &[1, 2, 9]).expect_err("the node votes already");
        assert!(refused.starts_with("node host-w1 is already a voter"), "{refused}");
        assert!(ask(&cluster, "m2", &[1, 2]).is_err());
        assert_eq!(ask(&cluster, "m2", &[1]), Ok(()), "it lost its vote");
    }
}
