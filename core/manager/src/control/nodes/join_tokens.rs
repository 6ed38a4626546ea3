//! Shows join tokens to administrators, and rotates them.

use wardroom_api::v1;
use wardroom_ca::JoinToken;
use wardroom_keys::pem;
use wardroom_state::command::Command;
use wardroom_state::model::cluster::{Cluster, JoinToken as Kept};
use wardroom_state::model::node::Role;

use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::control::issuer::cluster;
use crate::wire;
use crate::wire::error::Failure;

/// Shows a join token, after recording the access in the audit chain.
pub(crate) async fn show(call: Call, request: v1::GetJoinTokenRequest) -> CallResult<v1::JoinTokenResponse> {
    let role = wire::requested_role(request.role)?;
    let exists = |cluster: &Cluster| !cluster.token(role).encrypted_secret.is_empty();
    if !exists(&cluster(&call)?) {
        return Err(Failure::precondition(format!(
            "there is no join token for a {role} yet; create one with `wardroom swarm join-token --rotate {role}`"
        )));
    }
    let index = call.note_access("join-token.read", role.as_str(), "").await?;
    // Read the state again, because the token may have been rotated meanwhile. A token is never removed.
    let cluster = cluster(&call)?;
    let kept = cluster.token(role);
    let master_key = call.keyring.master_key();
    let opened = master_key.decrypt_join_secret(cluster.id.as_str(), role.as_str(), &kept.encrypted_secret);
    let secret = opened.map_err(|error| Failure::precondition(error.to_string()))?;
    let root_der = root_der(&cluster)?;
    let token = JoinToken::from_parts(&root_der, secret).map_err(|error| Failure::precondition(error.to_string()))?;
    Ok(response(&call, role, &token, kept, index))
}

pub(crate) async fn rotate(call: Call, request: v1::RotateJoinTokenRequest) -> CallResult<v1::JoinTokenResponse> {
    let role = wire::requested_role(request.role)?;
    let cluster = cluster(&call)?;
    let (token, mut kept) = make(&call, &cluster, &root_der(&cluster)?, role);
    kept.max_uses = request.max_uses;
    if request.ttl_ms != 0 {
        kept.expires_at_ms = kept.created_at_ms.saturating_add_unsigned(request.ttl_ms);
    }
    let command = Command::RotateToken { role, token: kept.clone() };
    let committed = call.propose(command).await?;
    Ok(response(&call, role, &token, &kept, committed.index))
}

/// Creates a token, and the data that the state keeps of it. The token does not expire and has no limit of uses.
pub(crate) fn make(context: &Context, cluster: &Cluster, root_der: &[u8], role: Role) -> (JoinToken, Kept) {
    let token = JoinToken::create(root_der, &*context.random);
    let master_key = context.keyring.master_key();
    let cluster_id = cluster.id.as_str();
    let role = role.as_str();
    let kept = Kept {
        encrypted_secret: master_key.encrypt_join_secret(&*context.random, cluster_id, role, token.secret()),
        digest: token.digest(),
        created_at_ms: context.clock.now_ms(),
        expires_at_ms: 0,
        max_uses: 0,
        uses: 0,
    };
    (token, kept)
}

pub(crate) fn root_der(cluster: &Cluster) -> Result<Vec<u8>, Failure> {
    let der = pem::decode("CERTIFICATE", cluster.root_certificate.as_bytes());
    let der = der.ok_or_else(|| Failure::precondition("the cluster's root certificate cannot be read"))?;
    Ok(der.expose().to_vec())
}

fn response(context: &Context, role: Role, token: &JoinToken, kept: &Kept, index: u64) -> v1::JoinTokenResponse {
    v1::JoinTokenResponse {
        token: Some(v1::Confidential::new(token.text().expose().to_vec())),
        facts: Some(wire::token_facts(role, kept)),
        address: context.config.advertise.clone(),
        index,
    }
}
