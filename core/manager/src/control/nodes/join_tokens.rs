//! Shows join tokens to administrators, and rotates them.

use wardroom_api::v1;
use wardroom_ca::JoinToken;
use wardroom_keys::pem;
use wardroom_state::command::Command;
use wardroom_state::model::cluster::{Cluster, JoinToken as StoredToken};
use wardroom_state::model::node::Role;

use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::control::issuer::read_cluster;
use crate::wire;
use crate::wire::error::Failure;

/// Shows a join token, after recording the access in the audit log.
pub(crate) async fn show(call: Call, request: v1::GetJoinTokenRequest) -> CallResult<v1::JoinTokenResponse> {
    let role = wire::requested_role(request.role)?;
    if read_cluster(&call)?.token(role).encrypted_secret.is_empty() {
        return Err(Failure::precondition(format!(
            "there is no join token for a {role} yet; create one with `wardroom swarm join-token --rotate {role}`"
        )));
    }
    let index = call.record_access("join-token.read", role.as_str(), "").await?;

    // Read the state again, because the token may have been rotated meanwhile. A token is never removed.
    let cluster = read_cluster(&call)?;
    let stored = cluster.token(role);
    let master_key = call.keyring.master_key();
    let secret = master_key
        .decrypt_join_secret(cluster.id.as_str(), role.as_str(), &stored.encrypted_secret)
        .map_err(|error| Failure::precondition(error.to_string()))?;
    let root_der = root_der(&cluster)?;
    let token = JoinToken::from_parts(&root_der, secret).map_err(|error| Failure::precondition(error.to_string()))?;
    Ok(token_response(&call, role, &token, stored, index))
}

pub(crate) async fn rotate(call: Call, request: v1::RotateJoinTokenRequest) -> CallResult<v1::JoinTokenResponse> {
    let role = wire::requested_role(request.role)?;
    let cluster = read_cluster(&call)?;
    let NewToken { token, mut stored } = generate(&call, &cluster, &root_der(&cluster)?, role);
    stored.max_uses = request.max_uses;
    if request.ttl_ms != 0 {
        stored.expires_at_ms = stored.created_at_ms.saturating_add_unsigned(request.ttl_ms);
    }
    let command = Command::RotateToken { role, token: stored.clone() };
    let committed = call.propose(command).await?;
    Ok(token_response(&call, role, &token, &stored, committed.index))
}

pub(crate) struct NewToken {
    token: JoinToken,
    /// What the state stores: the digest, the encrypted secret and the limits.
    pub(crate) stored: StoredToken,
}

/// Generates a join token that does not expire and can be used any number of times.
pub(crate) fn generate(context: &Context, cluster: &Cluster, root_der: &[u8], role: Role) -> NewToken {
    let token = JoinToken::create(root_der, &*context.random);
    let master_key = context.keyring.master_key();
    let cluster_id = cluster.id.as_str();
    let role = role.as_str();
    let stored = StoredToken {
        encrypted_secret: master_key.encrypt_join_secret(&*context.random, cluster_id, role, token.secret()),
        digest: token.digest(),
        created_at_ms: context.clock.now_ms(),
        expires_at_ms: 0,
        max_uses: 0,
        uses: 0,
    };
    NewToken { token, stored }
}

pub(crate) fn root_der(cluster: &Cluster) -> Result<Vec<u8>, Failure> {
    let der = pem::decode("CERTIFICATE", cluster.root_certificate.as_bytes());
    let der = der.ok_or_else(|| Failure::precondition("the cluster's root certificate cannot be read"))?;
    Ok(der.expose().to_vec())
}

fn token_response(
    context: &Context,
    role: Role,
    token: &JoinToken,
    stored: &StoredToken,
    index: u64,
) -> v1::JoinTokenResponse {
    v1::JoinTokenResponse {
        token: Some(v1::Confidential::new(token.text().expose().to_vec())),
        info: Some(wire::join_token_info(role, stored)),
        address: context.config.advertise.clone(),
        index,
    }
}
