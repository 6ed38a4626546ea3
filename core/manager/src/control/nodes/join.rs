//! Admits machines that present a valid join token, and recognizes existing nodes by their key.
//!
//! A new node gets the role of its token.

use std::collections::BTreeMap;

use tonic::{Request, Response, Status};
use wardroom_api::v1;
use wardroom_api::v1::join_server::Join;
use wardroom_ca::{JoinToken, request_key_fingerprint};
use wardroom_keys::SecretBytes;
use wardroom_state::command::Command;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{Availability, Node, NodeState, Role};
use wardroom_state::model::operator::Operator;
use wardroom_state::model::runner::Runner;
use wardroom_state::newest_format;
use wardroom_state::refusal::Refusal;
use wardroom_state::{State, validate};

use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::control::forward;
use crate::control::issuer::{Issuer, certified_role, complete_address, manager_addresses, node_certificate_role};
use crate::control::operators::runners;
use crate::raft::ProposeError;
use crate::wire::error::Failure;
use crate::wire::{self, SameNames};

/// The maximum length of a node's whole hostname, including any dots. It is the DNS limit for a single label.
const HOSTNAME_MAX: usize = 63;
const VERSION_MAX: usize = 64;

pub(crate) struct JoinHandler {
    pub(crate) context: Context,
}

#[tonic::async_trait]
impl Join for JoinHandler {
    async fn admit(&self, request: Request<v1::AdmitRequest>) -> Result<Response<v1::AdmitResponse>, Status> {
        forward::write(&self.context, request, admit).await
    }

    async fn lend_secrets(
        &self,
        request: Request<v1::LendSecretsRequest>,
    ) -> Result<Response<v1::LendSecretsResponse>, Status> {
        forward::write(&self.context, request, runners::lend).await
    }
}

/// Checks the join token of a machine, adds the machine as a node, and returns its certificate.
async fn admit(call: Call, mut request: v1::AdmitRequest) -> CallResult<v1::AdmitResponse> {
    if !call.tables.wrong_tokens.allows_attempt(call.caller.host()) {
        return Err(Failure::Unavailable(
            "too many attempts with invalid join tokens from this machine; wait a moment, then try again".into(),
        ));
    }

    let token_text = take_secret(request.token.take());
    let key_fingerprint = request_key_fingerprint(&request.csr_pem)
        .map_err(|error| Failure::invalid(format!("the certificate request is invalid: {error}")))?;
    // Join tokens expire by this machine's clock, and runners' tokens by the cluster's.
    let local_ms = call.clock.now_ms();
    let cluster_ms = call.now_ms();
    let token_check =
        call.replica.read(|state| check_token(state, &token_text, &key_fingerprint, local_ms, cluster_ms));
    drop(token_text);
    let admission = match token_check {
        Ok(admission) => admission,
        Err(failure) => return Err(record_wrong_token(&call, failure).await),
    };

    // If a runner's token is bound to a CI job, the job must also prove its identity.
    let identity_token = take_secret(request.identity.take());
    if let Some((operator, Runner { identity: Some(identity), .. })) = &admission.runner {
        match runners::check_job(&call, operator, identity, &identity_token).await {
            Err(failure @ Failure::Denied(_)) => return Err(record_wrong_token(&call, failure).await),
            result => result?,
        }
    }

    call.replica.read(|state| check_version(state, admission.role, &request.version))?;
    let Candidate { node, certificate_pem, roots_pem } = prepare_node(&call, &request, &admission)?;
    let id = node.id.clone();
    let command = Command::AdmitNode { node, token_digest: admission.digest };
    match call.propose(command).await {
        Ok(committed) => admit_response(&call, &id, certificate_pem, roots_pem, committed.index),
        // The token was valid when we checked it above, but has expired, been used up or been replaced since.
        Err(ProposeError::Refused(refusal)) if is_token_refusal(&refusal) => {
            Err(record_wrong_token(&call, refusal.into()).await)
        }
        Err(error) => Err(error.into()),
    }
}

/// Moves the bytes of a request's field into a buffer that is wiped on drop. A missing field gives an empty buffer.
fn take_secret(field: Option<v1::Confidential>) -> SecretBytes {
    SecretBytes::new(field.map_or_default(|mut field| field.take()))
}

/// Records the refusal in the audit log, and delays the answer to slow down guessing. Returns `failure` unchanged.
async fn record_wrong_token(call: &Call, failure: Failure) -> Failure {
    call.record_refusal(&failure.to_string());
    call.tables.wrong_tokens.delay(call.caller.host()).await;
    failure
}

fn is_token_refusal(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::TokenUnknown
            | Refusal::TokenExpired { .. }
            | Refusal::TokenUsedUp { .. }
            | Refusal::TokenOfOtherRole { .. }
            | Refusal::RunnersRefused
            | Refusal::RunnerExpired { .. }
            | Refusal::RunnersTooMany { .. }
    )
}

/// The result of checking a valid join token.
struct Admission {
    /// The digest of the join token that the machine has presented.
    digest: [u8; 32],
    role: Role,
    /// The node that already has the joining machine's public key, if the machine has joined before.
    existing_node: Option<Node>,
    /// Set if the token belongs to a runner, a machine identity such as a CI job. Holds the runner's operator entry and
    /// the limits of its token.
    runner: Option<(Operator, Runner)>,
}

/// Validates a join token or a runner's token. The state machine checks the token again, but checking it here keeps
/// attempts with wrong tokens out of the Raft log.
///
/// Join tokens expire by this machine's clock (`local_ms`), and runners' tokens by the cluster's clock (`cluster_ms`).
fn check_token(
    state: &State,
    text: &SecretBytes,
    key_fingerprint: &str,
    local_ms: i64,
    cluster_ms: i64,
) -> Result<Admission, Failure> {
    let token = JoinToken::parse(text.expose()).map_err(|error| Failure::invalid(error.to_string()))?;
    let digest = token.digest();
    if let Some((operator, _)) = state.runner_by_token(&digest) {
        let runner = state.check_new_runner(operator, cluster_ms)?.clone();
        // If the runner already has a node with this key, the request is a retry whose first answer was lost.
        let existing_node = match state.node_by_key(key_fingerprint) {
            Some(node) if state.operator_of_runner(&node.id).is_some_and(|(owner, _)| owner.id == operator.id) => {
                Some(node.clone())
            }
            _ => None,
        };
        return Ok(Admission { digest, role: Role::Worker, existing_node, runner: Some((operator.clone(), runner)) });
    }

    let root_fingerprint = token.pin().to_string();
    let names_current_root = state.cluster().is_some_and(|cluster| cluster.root_fingerprint == root_fingerprint);
    let (role, stored_token) = state.token_by_digest(&digest).ok_or(Refusal::TokenUnknown)?;
    if !names_current_root {
        return Err(Refusal::TokenUnknown.into());
    }
    if stored_token.is_expired(local_ms) {
        return Err(Refusal::TokenExpired { role }.into());
    }

    // A node that joins again needs no unused token, but cannot change its role this way.
    let existing_node = state.node_by_key(key_fingerprint).cloned();
    match &existing_node {
        None if stored_token.is_used_up() => Err(Refusal::TokenUsedUp { role, max_uses: stored_token.max_uses }.into()),
        Some(node) if node.desired_role != role => {
            let hostname = node.hostname.clone();
            Err(Refusal::TokenOfOtherRole { hostname, node: node.desired_role, token: role }.into())
        }
        _ => Ok(Admission { digest, role, existing_node, runner: None }),
    }
}

/// A node whose admission is not proposed yet, with the certificates that it receives once it is admitted.
struct Candidate {
    node: Node,
    certificate_pem: String,
    /// The root CA certificates that the new node should trust, in PEM format.
    roots_pem: String,
}

/// Builds the node that the request describes, and issues its certificate. A node that joins again keeps its ids.
fn prepare_node(call: &Call, request: &v1::AdmitRequest, admission: &Admission) -> Result<Candidate, Failure> {
    check_hostname_and_version(request)?;
    let address = match request.address.as_str() {
        "" => String::new(),
        requested => complete_address(requested, call.caller.host())?,
    };
    let (id, raft_id) = match &admission.existing_node {
        Some(node) => (node.id.clone(), node.raft_id),
        None => (NodeId::new(call.new_id()), new_raft_id(call, admission.role)),
    };

    // A node that joins again while it is being demoted still needs a manager's certificate, whatever its token says.
    let role_in_certificate = match &admission.existing_node {
        Some(node) => certified_role(node),
        None => admission.role,
    };
    let issuer = Issuer::load(call)?;
    let lifetime = admission.runner.as_ref().map(|(_, runner)| runners::certificate_lifetime(runner, call.now_ms()));
    let (certificate_pem, certificate) =
        issuer.issue(&request.csr_pem, id.as_str(), node_certificate_role(role_in_certificate), lifetime)?;

    let node = Node {
        id,
        hostname: request.hostname.clone(),
        role: admission.role,
        desired_role: admission.role,
        availability: wire::requested_availability(request.availability)?.unwrap_or(Availability::Active),
        state: NodeState::Unknown,
        message: String::new(),
        state_since_ms: 0,
        address,
        raft_id,
        // A runner always counts as running tasks. Only such nodes are expected to send heartbeats, and we need
        // heartbeats to notice when the runner exits.
        runs_tasks: request.runs_tasks || admission.runner.is_some(),
        version: request.version.clone(),
        labels: BTreeMap::new(),
        certificate,
        created_at_ms: 0,
        version_index: 0,
    };
    Ok(Candidate { node, certificate_pem, roots_pem: issuer.roots_pem() })
}

/// Refuses new managers whose version cannot read the cluster's log. Workers of any version can join.
fn check_version(state: &State, role: Role, version: &str) -> Result<(), Failure> {
    if role == Role::Manager && state.format() > newest_format(version) {
        return Err(Failure::precondition(format!(
            "this machine runs wardroom {version}, which is older than this cluster's managers; upgrade it, then join \
             again"
        )));
    }
    Ok(())
}

/// Restricts the hostname and version to simple characters, because they are shown on terminals and stored in the audit
/// log.
fn check_hostname_and_version(request: &v1::AdmitRequest) -> Result<(), Failure> {
    validate::hostname(&request.hostname)?;
    if request.hostname.len() > HOSTNAME_MAX || !has_only_simple_characters(&request.hostname) {
        return Err(Failure::invalid(format!(
            "a node's hostname is limited to {HOSTNAME_MAX} letters, digits, `-`, `_` and `.`; rename this machine"
        )));
    }
    if request.version.len() > VERSION_MAX || !has_only_simple_characters(&request.version) {
        return Err(Failure::invalid(
            "the node's version has invalid characters; install the version that this cluster runs",
        ));
    }
    Ok(())
}

fn has_only_simple_characters(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.+".contains(&byte))
}

/// A random Raft id that no manager has or had. Workers get 0.
pub(crate) fn new_raft_id(context: &Context, role: Role) -> u64 {
    if role == Role::Worker {
        return 0;
    }
    loop {
        let raft_id = context.random.next_u64();
        if raft_id != 0 && !context.replica.read(|state| state.raft_id_used(raft_id)) {
            return raft_id;
        }
    }
}

/// Builds the answer from the state rather than from the request, because a node that joins again keeps some of its
/// earlier settings.
fn admit_response(
    context: &Context,
    id: &NodeId,
    certificate_pem: String,
    roots_pem: String,
    index: u64,
) -> Result<v1::AdmitResponse, Failure> {
    let node = context.replica.read(|state| state.nodes().get(id).cloned());
    let node = node.ok_or_else(|| Failure::conflict("this node was removed while it was joining; join again"))?;
    Ok(v1::AdmitResponse {
        node_id: id.to_string(),
        cluster_id: context.config.cluster_id.clone(),
        role: certified_role(&node).to_proto().into(),
        raft_id: node.raft_id,
        certificate_pem,
        roots_pem,
        managers: manager_addresses(context, id.as_str()),
        address: node.address,
        index,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    #[test]
    fn only_managers_that_can_read_the_log_may_join() {
        let cluster = TestCluster::with_workers(1);
        let may_join = |role, version| check_version(&cluster.state, role, version).is_ok();
        assert!(["0.1.0", "0.2.0", "0.3.0"].iter().all(|version| !may_join(Role::Manager, version)));
        assert!(may_join(Role::Worker, "0.1.0") && may_join(Role::Manager, env!("CARGO_PKG_VERSION")));
    }

    #[test]
    fn hostname_and_version_allow_only_simple_characters() {
        let check = |hostname: &str, version: &str| {
            check_hostname_and_version(&v1::AdmitRequest {
                hostname: hostname.into(),
                version: version.into(),
                ..Default::default()
            })
        };
        assert!(check("ember-1.example", "0.3.0+abc").is_ok() && check("ember", "").is_ok());
        for bad in ["", "a b", "\u{1b}[2J", "é", &"x".repeat(64)] {
            assert!(check(bad, "").is_err(), "{bad:?}");
        }
        assert!(check("ember", "1.0\n").is_err() && check("ember", &"x".repeat(65)).is_err());
    }
}
