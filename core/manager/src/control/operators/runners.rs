//! Adds operators with the role runner, and gives the workers that their tokens admit the secrets that they allow.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use wardroom_api::{RESTARTS_LABEL, v1};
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

use super::{new_operator, with_membership};
use crate::auth::caller::Identity;
use crate::auth::member::Member;
use crate::control::call::{Call, CallResult};
use crate::control::issuer::{cluster, managers};
use crate::control::nodes::join_tokens;
use crate::control::services;
use crate::hooks::JobIssuer;
use crate::raft::ProposeError;
use crate::runner::service_name;
use crate::wire;
use crate::wire::error::Failure;

/// How long a token is valid if the request has no time, and how long a job with an identity gets secrets: a day.
const LIFETIME_MS: u64 = 86_400_000;
const CA_BYTES_MAX: usize = 64 * 1024;
const PROGRAM_CHARACTERS_MAX: usize = 64;

/// Proposes `commands` first, in the same change.
pub(super) async fn add(
    call: Call,
    request: v1::AddOperatorRequest,
    mut commands: Vec<Command>,
) -> CallResult<v1::AddOperatorResponse> {
    validate::secret_patterns(&request.secrets)?;
    if call.replica.read(State::format) < 5 {
        return Err(Failure::precondition("not all managers support runners yet; upgrade the older ones first"));
    }
    let is_public = request.identity.as_ref().is_some_and(v1::JobIdentity::is_public);
    let identity = request.identity.clone().map(identity).transpose()?;
    let ca_pem = request.issuer_ca_pem.clone();
    check_issuer_ca(&ca_pem, call.replica.read(State::format))?;
    let lifetime_ms = if request.lifetime_ms == 0 { LIFETIME_MS } else { request.lifetime_ms };
    if lifetime_ms > RUNNER_LIFETIME_MAX_MS && identity.is_none() {
        return Err(Failure::invalid("a runner's token is valid for at most 90 days; choose a shorter duration"));
    }
    // The addresses of the public issuers are known to be right.
    if let Some(identity) = identity.as_ref().filter(|_| !is_public) {
        call.end_rehearsal().await;
        let checked = call.hooks.check_issuer(JobIssuer { url: &identity.issuer, ca_pem: &ca_pem }).await;
        checked.map_err(|error| unreadable_keys(&identity.issuer, &error))?;
    }
    let token = JoinToken::create(&join_tokens::root_der(&cluster(&call)?)?, &*call.random);
    let id = call.new_id();
    let operator = new_operator(&id, &request, OperatorRole::Runner);
    // A token that is no secret stays valid until its operator is removed.
    let is_endless = identity.is_some() && request.lifetime_ms == 0;
    let ends_at_ms = if is_endless { i64::MAX } else { call.now_ms().saturating_add_unsigned(lifetime_ms) };
    let runner = Runner { secrets: request.secrets.clone(), ends_at_ms, token_digest: token.digest(), identity };
    let set_ca = (!ca_pem.is_empty()).then(|| Command::SetIssuerCa { operator: operator.id.clone(), pem: ca_pem });
    commands.extend(with_membership(Command::AddRunner { operator, runner }, &id, &request));
    commands.extend(set_ca);
    let index = call.propose_all(commands).await?;
    Ok(v1::AddOperatorResponse {
        managers: managers(&call, &id),
        id,
        token: Some(v1::Confidential::new(token.text().expose().to_vec())),
        index,
        ..Default::default()
    })
}

fn check_issuer_ca(pem: &str, format: u8) -> Result<(), Failure> {
    if pem.is_empty() {
        return Ok(());
    }
    if pem.len() > CA_BYTES_MAX || !pem.contains("BEGIN CERTIFICATE") || pem.contains("PRIVATE KEY") {
        return Err(Failure::invalid(
            "the CA file must contain PEM certificates, and must not contain a private key or exceed 64 KiB",
        ));
    }
    if format < 6 {
        return Err(Failure::precondition("not all managers support a CA for an issuer; upgrade the older ones first"));
    }
    Ok(())
}

fn identity(given: v1::JobIdentity) -> Result<JobIdentity, Failure> {
    let pins_owner = given.pins_owner();
    let v1::JobIdentity { issuer, audience, claims } = given;
    let is_short = |text: &String| (1..=256).contains(&text.len());
    let are_short = claims.len() <= 20 && claims.iter().all(|(name, pattern)| is_short(name) && is_short(pattern));
    // Without a claim, every job of a public CI system could use the token.
    if claims.is_empty() || !are_short || !is_short(&issuer) || !is_short(&audience) {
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

fn unreadable_keys(issuer: &str, error: &std::io::Error) -> Failure {
    Failure::precondition(format!(
        "the managers cannot fetch the signing keys of {issuer}: {error}; check the address, and that the managers can \
         connect to it"
    ))
}

/// How long the certificate of a new runner may last.
pub(crate) fn life(runner: &Runner, now_ms: i64) -> Duration {
    let left_ms = u64::try_from(runner.ends_at_ms.saturating_sub(now_ms)).unwrap_or(0);
    Duration::from_millis(if runner.identity.is_some() { left_ms.min(LIFETIME_MS) } else { left_ms })
}

/// Checks the identity token of a job that uses the token of this runner.
pub(crate) async fn check_job(
    call: &Call,
    operator: &Operator,
    identity: &JobIdentity,
    token: &SecretBytes,
) -> Result<(), Failure> {
    let name = &operator.name;
    let denied = |why: String| Failure::Denied(format!("Permission denied: this job may not use runner {name}: {why}"));
    if token.is_empty() {
        return Err(denied("it has sent no identity token".to_owned()));
    }
    let ca_pem = call.replica.read(|state| state.issuer_ca(&operator.id).unwrap_or_default().to_owned());
    let issuer = JobIssuer { url: &identity.issuer, ca_pem: &ca_pem };
    let claims = call.hooks.job_claims(issuer, &identity.audience, token, call.clock.now_ms()).await;
    let claims = claims.map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => denied(format!("its identity token cannot be accepted: {error}")),
        _ => unreadable_keys(&identity.issuer, &error),
    })?;
    match identity.missing(&claims) {
        Some(claim) => Err(denied(format!("its claim {claim} does not match"))),
        None => Ok(()),
    }
}

/// Creates the service that holds a program's secrets, on the calling node only.
pub(crate) async fn lend(mut call: Call, request: v1::LendSecretsRequest) -> CallResult<v1::LendSecretsResponse> {
    let node = NodeId::new(call.caller.identity.node_id().unwrap_or_default());
    let now_ms = call.now_ms();
    let exposes_env = request.exposes_env;
    // The secrets are found and checked in the same state, so that a name cannot get another meaning in between.
    let checked = call.replica.read(|state| {
        let (operator, _) = state.operator_of_runner(&node)?;
        Some((operator.name.clone(), wanted(state, operator, &node, request, now_ms)))
    });
    let (name, wanted) = checked.ok_or_else(|| {
        call.denied("Permission denied: only runners can borrow secrets; on this machine, use its own worker")
    })?;
    // The audit chain then names the runner instead of its node, which is soon removed.
    call.caller.identity = Identity::Operator(OperatorRole::Runner, name);
    let (names, spec) = match wanted {
        Err(Failure::Denied(reason)) => return Err(call.denied(reason)),
        wanted => wanted?,
    };
    let Some(spec) = spec else { return Ok(v1::LendSecretsResponse { names, index: call.replica.index() }) };
    if exposes_env {
        services::check_env_allowed(&call)?;
    }
    let exists = |state: &State| state.find_service(&spec.name).is_ok_and(|service| service.spec == spec);
    let create = Command::CreateService { id: ServiceId::new(call.new_id()), spec: spec.clone() };
    let index = match call.propose(create).await {
        // The runner asks again, because the manager that created the service has stopped before it answered.
        Err(ProposeError::Refused(Refusal::NameTaken { .. })) if call.replica.read(exists) => call.replica.index(),
        created => created?.index,
    };
    Ok(v1::LendSecretsResponse { names, index })
}

/// The names of the allowed secrets with the requested prefix, or the service that holds the requested files.
fn wanted(
    state: &State,
    operator: &Operator,
    node: &NodeId,
    request: v1::LendSecretsRequest,
    now_ms: i64,
) -> Result<(Vec<String>, Option<ServiceSpec>), Failure> {
    let runner = state.check_runner(operator, now_ms).map_err(|refusal| Failure::Denied(refusal.to_string()))?;
    let member = Member::with_id(state, &operator.id);
    if let Some(prefix) = request.prefix {
        let start = prefix.to_lowercase();
        let names = state.secrets_by_name(&start, "").map(|secret| &secret.name);
        let allowed = names.filter(|name| name.starts_with(&prefix) && runner.allows(name));
        let allowed = allowed.filter(|name| member.is_none_or(|member| member.owns(name)));
        return Ok((allowed.map(ToString::to_string).collect(), None));
    }
    for reference in request.grants.iter().map(wire::granted_reference) {
        check(state, &operator.name, runner, reference)?;
        let name = state.find_secret(reference).map_or(reference, |secret| &secret.name);
        let owned = member.map_or(Ok(()), |member| member.check_secret("get", name));
        owned.map_err(|denial| Failure::Denied(denial.to_string()))?;
    }
    let program = request.program.chars().filter(|c| !c.is_control()).take(PROGRAM_CHARACTERS_MAX).collect();
    let mut labels = BTreeMap::from([("wardroom.run".to_owned(), program)]);
    if !request.rendered_files.is_empty() {
        labels.insert(RENDERED_FILES_LABEL.to_owned(), request.rendered_files);
    }
    if request.restarts {
        labels.insert(RESTARTS_LABEL.to_owned(), "true".to_owned());
    }
    let spec = v1::ServiceSpec {
        name: service_name(node),
        labels,
        run: Some(v1::RunSpec { executor: v1::Executor::Files.into(), ..Default::default() }),
        replicas: 1,
        grants: request.grants,
        constraints: vec![format!("node.id=={node}")],
        restart: Some(v1::RestartPolicy { condition: v1::RestartCondition::None.into(), ..Default::default() }),
        one_off: true,
        ..Default::default()
    };
    Ok((Vec::new(), Some(wire::service_spec(state, spec, &[])?)))
}

/// Checks that the runner may get the secret. The answer does not tell whether another secret exists.
fn check(state: &State, operator: &str, runner: &Runner, reference: &str) -> Result<(), Failure> {
    let is_allowed = match state.find_secret(reference) {
        Ok(secret) => runner.allows(&secret.name),
        Err(_) => runner.allows(reference),
    };
    if is_allowed {
        return Ok(());
    }
    Err(Failure::Denied(format!(
        "Permission denied: runner {operator} may not get secret {}, only {}",
        reference.escape_default().take(PROGRAM_CHARACTERS_MAX * 2).collect::<String>(),
        runner.secrets.join(", ")
    )))
}
