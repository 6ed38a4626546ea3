//! Handles runners: machine identities, such as CI jobs, whose token lets them fetch certain secrets for one program.
//! This module creates runners and delivers their secrets.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use wardroom_api::{PASSES_ON_LABEL, RESTARTS_LABEL, v1};
use wardroom_ca::JoinToken;
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::ids::{NodeId, ServiceId};
use wardroom_state::model::operator::{Operator, OperatorRole};
use wardroom_state::model::runner::{JobIdentity, Runner};
use wardroom_state::model::service::ServiceSpec;
use wardroom_state::model::unconfirmed_copy::RENDERED_FILES_LABEL;
use wardroom_state::refusal::Refusal;
use wardroom_state::validate::{self, RUNNER_LIFETIME_MAX_MS};

use super::{add_operator_commands, new_operator};
use crate::auth::caller::Identity;
use crate::auth::member::Member;
use crate::control::call::{Call, CallResult};
use crate::control::issuer::{manager_addresses, read_cluster};
use crate::control::nodes::join_tokens;
use crate::control::services;
use crate::hooks::JobIssuer;
use crate::raft::ProposeError;
use crate::runner::service_name;
use crate::wire;
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;

/// One day: the default lifetime of a runner's token, and the longest time for which a CI job receives secrets.
const DEFAULT_LIFETIME_MS: u64 = 86_400_000;
const CA_BYTES_MAX: usize = 64 * 1024;
const PROGRAM_CHARACTERS_MAX: usize = 64;
/// A denial quotes at most this many characters of a name that the runner has sent.
const QUOTED_CHARACTERS_MAX: usize = 128;

/// Adds a runner (a machine identity, such as a CI job) and returns its token. `commands` are proposed first, in the
/// same change. A renewal uses them to remove the old runner.
pub(super) async fn add(
    call: Call,
    request: v1::AddOperatorRequest,
    mut commands: Vec<Command>,
) -> CallResult<v1::AddOperatorResponse> {
    validate::secret_patterns(&request.secrets)?;
    call.require(NeedsUpgrade::Runners)?;
    let has_public_issuer = request.identity.as_ref().is_some_and(v1::JobIdentity::has_public_issuer);
    let identity = request.identity.clone().map(requested_identity).transpose()?;
    let ca_pem = request.issuer_ca_pem.clone();
    check_issuer_ca(&call, &ca_pem)?;
    let lifetime_ms = if request.lifetime_ms == 0 { DEFAULT_LIFETIME_MS } else { request.lifetime_ms };
    if lifetime_ms > RUNNER_LIFETIME_MAX_MS && identity.is_none() {
        return Err(Failure::invalid("a runner's token is valid for at most 90 days; choose a shorter duration"));
    }

    // Check that we can fetch the signing keys of the issuer of the jobs' identity tokens. Well-known public CI systems
    // need no such test.
    if !has_public_issuer && let Some(identity) = &identity {
        call.stop_if_rehearsal().await;
        let result = call.hooks.check_issuer(JobIssuer { url: &identity.issuer, ca_pem: &ca_pem }).await;
        result.map_err(|error| unreadable_keys_failure(&identity.issuer, &error))?;
    }

    let token = JoinToken::create(&join_tokens::root_der(&read_cluster(&call)?)?, &*call.random);
    let id = call.new_id();
    let operator = new_operator(&id, &request, OperatorRole::Runner);
    // If a CI job must also prove its identity, a stolen runner token is useless on its own. So by default such a token
    // does not expire.
    let never_expires = identity.is_some() && request.lifetime_ms == 0;
    let expires_at_ms = if never_expires { i64::MAX } else { call.now_ms().saturating_add_unsigned(lifetime_ms) };
    let runner = Runner { secrets: request.secrets.clone(), expires_at_ms, token_digest: token.digest(), identity };
    let operator_id = operator.id.clone();
    commands.extend(add_operator_commands(Command::AddRunner { operator, runner }, &id, &request));
    if !ca_pem.is_empty() {
        commands.push(Command::SetIssuerCa { operator: operator_id, pem: ca_pem });
    }

    let index = call.propose_all(commands).await?;
    Ok(v1::AddOperatorResponse {
        managers: manager_addresses(&call, &id),
        id,
        token: Some(v1::Confidential::new(token.text().expose().to_vec())),
        index,
        ..Default::default()
    })
}

fn check_issuer_ca(call: &Call, pem: &str) -> Result<(), Failure> {
    if pem.is_empty() {
        return Ok(());
    }
    if pem.len() > CA_BYTES_MAX || !pem.contains("BEGIN CERTIFICATE") || pem.contains("PRIVATE KEY") {
        return Err(Failure::invalid(
            "the CA file must contain PEM certificates, and must not contain a private key or exceed 64 KiB",
        ));
    }
    call.require(NeedsUpgrade::IssuerCa)?;
    Ok(())
}

/// Checks the conditions that a CI job's identity token must meet, and converts them.
fn requested_identity(identity: v1::JobIdentity) -> Result<JobIdentity, Failure> {
    let pins_owner = identity.pins_owner();
    let v1::JobIdentity { issuer, audience, claims } = identity;
    // At least one claim is required, or else every job of a public CI system could use the token.
    let has_valid_claims = (1..=20).contains(&claims.len())
        && claims.iter().all(|(name, pattern)| has_valid_length(name) && has_valid_length(pattern));
    if !has_valid_claims || !has_valid_length(&issuer) || !has_valid_length(&audience) {
        return Err(Failure::invalid(
            "specify the issuer, the audience, and 1 to 20 job claims, each of at most 256 bytes",
        ));
    }
    if !pins_owner {
        return Err(Failure::invalid(
            "no claim restricts the owner of the jobs, so jobs of any other project could use this runner; add a claim \
             such as repository=ORG/APP for GitHub, or project_path=GROUP/APP for GitLab, with no * before the first /",
        ));
    }
    Ok(JobIdentity { issuer, audience, claims })
}

fn has_valid_length(text: &str) -> bool {
    (1..=256).contains(&text.len())
}

fn unreadable_keys_failure(issuer: &str, error: &std::io::Error) -> Failure {
    Failure::precondition(format!(
        "the managers cannot fetch the signing keys of {issuer}: {error}; check the address, and that the managers can \
         connect to it"
    ))
}

/// The lifetime of a new runner's certificate: until its token expires, but at most a day for a CI job.
pub(crate) fn certificate_lifetime(runner: &Runner, now_ms: i64) -> Duration {
    let remaining_ms = u64::try_from(runner.expires_at_ms.saturating_sub(now_ms)).unwrap_or(0);
    Duration::from_millis(if runner.identity.is_some() { remaining_ms.min(DEFAULT_LIFETIME_MS) } else { remaining_ms })
}

/// Verifies the identity token that a CI job has received from its CI system. Fails unless the token is valid and has
/// the claims that the runner requires in `identity`, such as the repository.
pub(crate) async fn check_job(
    call: &Call,
    operator: &Operator,
    identity: &JobIdentity,
    token: &SecretBytes,
) -> Result<(), Failure> {
    if token.is_empty() {
        return Err(job_denial(operator, "it has sent no identity token"));
    }
    let ca_pem = call.replica.read(|state| state.issuer_ca(&operator.id).unwrap_or_default().to_owned());
    let issuer = JobIssuer { url: &identity.issuer, ca_pem: &ca_pem };
    let claims = call.hooks.job_claims(issuer, &identity.audience, token, call.clock.now_ms()).await;
    let claims = claims.map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => job_denial(operator, &format!("its identity token cannot be accepted: {error}")),
        _ => unreadable_keys_failure(&identity.issuer, &error),
    })?;
    match identity.missing_claim(&claims) {
        Some(claim) => Err(job_denial(operator, &format!("its claim {claim} does not match"))),
        None => Ok(()),
    }
}

fn job_denial(operator: &Operator, reason: &str) -> Failure {
    Failure::Denied(format!("Permission denied: this job may not use runner {}: {reason}", operator.name))
}

/// A runner's request for secrets, after it has been checked.
enum LendRequest {
    /// The runner has asked which secrets with a certain name prefix it may get. These are the names of those secrets.
    Names(Vec<String>),
    /// The runner has asked for the secrets themselves. This is the spec of a service that will deliver them as files.
    Service(Box<ServiceSpec>),
}

/// Gives a runner (a machine identity, such as a CI job) the secrets for its program, by creating a service that runs
/// only on the runner's own node.
///
/// If the request has a name prefix, this creates nothing, and only lists the matching secrets that the runner may get.
pub(crate) async fn lend(mut call: Call, request: v1::LendSecretsRequest) -> CallResult<v1::LendSecretsResponse> {
    // A caller that is not a node gets an empty id, which belongs to no runner, and is denied below.
    let node = NodeId::new(call.caller.identity.node_id().unwrap_or_default());
    let now_ms = call.now_ms();
    let exposes_env = request.exposes_env;
    // Look up the secrets and check the access in a single read of the state. Otherwise a name could come to refer to
    // another secret between the two steps.
    let lookup = call.replica.read(|state| {
        let (operator, _) = state.operator_of_runner(&node)?;
        Some((operator.name.clone(), resolve_lend_request(state, operator, &node, request, now_ms)))
    });
    let Some((runner_name, resolved)) = lookup else {
        return Err(
            call.deny("Permission denied: only runners can borrow secrets; on this machine, use its own worker")
        );
    };

    // Let the audit log name the runner instead of its node, which will soon be removed.
    call.caller.identity = Identity::Operator(OperatorRole::Runner, runner_name);
    let spec = match resolved {
        Ok(LendRequest::Service(spec)) => *spec,
        Ok(LendRequest::Names(names)) => return Ok(v1::LendSecretsResponse { names, index: call.replica.index() }),
        Err(Failure::Denied(reason)) => return Err(call.deny(reason)),
        Err(failure) => return Err(failure),
    };
    if exposes_env {
        services::check_env_allowed(&call)?;
    }

    let create = Command::CreateService { id: ServiceId::new(call.new_id()), spec: spec.clone() };
    let index = match call.propose(create).await {
        // The service already exists, so this is a retry. The manager that handled the first attempt must have stopped
        // before it could answer.
        Err(ProposeError::Refused(Refusal::NameTaken { .. })) if has_service(&call, &spec) => call.replica.index(),
        result => result?.index,
    };
    Ok(v1::LendSecretsResponse { names: Vec::new(), index })
}

/// Whether a service with exactly this spec exists.
fn has_service(call: &Call, spec: &ServiceSpec) -> bool {
    call.replica.read(|state| state.find_service(&spec.name).is_ok_and(|service| service.spec == *spec))
}

/// Checks that the runner's token, and its team if it has one, allow the requested secrets. Returns the matching names
/// if the request has a prefix, and otherwise the spec of a service that delivers the secrets.
fn resolve_lend_request(
    state: &State,
    operator: &Operator,
    node: &NodeId,
    request: v1::LendSecretsRequest,
    now_ms: i64,
) -> Result<LendRequest, Failure> {
    let runner = state.check_runner(operator, now_ms).map_err(|refusal| Failure::Denied(refusal.to_string()))?;
    let member = Member::for_operator(state, &operator.id);
    if let Some(prefix) = &request.prefix {
        let names = state
            .secrets_with_prefix(&prefix.to_lowercase())
            .map(|secret| &secret.name)
            .filter(|name| name.starts_with(prefix) && runner.allows(name))
            .filter(|name| member.is_none_or(|member| member.owns(name)))
            .map(ToString::to_string)
            .collect();
        return Ok(LendRequest::Names(names));
    }

    for reference in request.grants.iter().map(wire::granted_reference) {
        check_may_get(state, &operator.name, runner, reference)?;
        if let Some(member) = member {
            let name = match state.find_secret(reference) {
                Ok(secret) => secret.name.as_str(),
                Err(_) => reference,
            };
            member.check_secret("get", name).map_err(|denial| Failure::Denied(denial.to_string()))?;
        }
    }
    let spec = wire::requested_service_spec(state, runner_service_spec(node, request), &[])?;
    Ok(LendRequest::Service(Box::new(spec)))
}

/// The spec of a service with one task, which holds the requested files on the runner's node. Its labels describe what
/// the runner does with those files, such as the name of the program that it runs.
fn runner_service_spec(node: &NodeId, request: v1::LendSecretsRequest) -> v1::ServiceSpec {
    let program = request.program.chars().filter(|c| !c.is_control()).take(PROGRAM_CHARACTERS_MAX).collect();
    let mut labels = BTreeMap::from([("wardroom.run".to_owned(), program)]);
    if !request.rendered_files.is_empty() {
        labels.insert(RENDERED_FILES_LABEL.to_owned(), request.rendered_files);
    }
    if request.passes_on {
        labels.insert(PASSES_ON_LABEL.to_owned(), "true".to_owned());
    }
    if request.restarts {
        labels.insert(RESTARTS_LABEL.to_owned(), "true".to_owned());
    }
    v1::ServiceSpec {
        name: service_name(node),
        labels,
        run: Some(v1::RunSpec { executor: v1::Executor::Files.into(), ..Default::default() }),
        replicas: 1,
        grants: request.grants,
        constraints: vec![format!("node.id=={node}")],
        restart: Some(v1::RestartPolicy { condition: v1::RestartCondition::None.into(), ..Default::default() }),
        one_off: true,
        ..Default::default()
    }
}

/// Checks that the runner may get the secret. The error does not reveal whether a forbidden secret exists.
fn check_may_get(state: &State, runner_name: &str, runner: &Runner, reference: &str) -> Result<(), Failure> {
    let is_allowed = match state.find_secret(reference) {
        Ok(secret) => runner.allows(&secret.name),
        Err(_) => runner.allows(reference),
    };
    if is_allowed {
        return Ok(());
    }
    Err(Failure::Denied(format!(
        "Permission denied: runner {runner_name} may not get secret {}, only {}",
        reference.escape_default().take(QUOTED_CHARACTERS_MAX).collect::<String>(),
        runner.secrets.join(", ")
    )))
}
