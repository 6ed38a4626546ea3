//! Adds operators with the role runner, and gives the workers that their tokens admit the secrets that they allow.

use std::io::ErrorKind;
use std::time::Duration;

use wardroom_api::v1;
use wardroom_ca::JoinToken;
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::ids::{NodeId, OperatorId, ServiceId};
use wardroom_state::node::Certificate;
use wardroom_state::operator::{Operator, OperatorRole};
use wardroom_state::refusal::Refusal;
use wardroom_state::runner::{JobIdentity, Runner};
use wardroom_state::service::ServiceSpec;
use wardroom_state::validate::{self, RUNNER_LIFE_MAX_MS};

use crate::auth::caller::Identity;
use crate::control::call::{Answer, Call};
use crate::control::issuer::{cluster, managers};
use crate::control::{join_tokens, services};
use crate::propose_error::ProposeError;
use crate::reconcile::runners::service_name;
use crate::wire;
use crate::wire::error::Failure;

/// How long a token is valid if the request has no time, and how long a job with an identity gets secrets: a day.
const LIFE_MS: u64 = 86_400_000;
const PROGRAM_CHARACTERS_MAX: usize = 64;

pub(super) async fn add(call: Call, request: v1::AddOperatorRequest) -> Answer<v1::AddOperatorResponse> {
    validate::secret_patterns(&request.secrets)?;
    if call.replica.read(State::format) < 5 {
        return Err(Failure::precondition("not all managers support runners yet; upgrade the older ones first"));
    }
    let is_public = request.identity.as_ref().is_some_and(v1::JobIdentity::is_public);
    let identity = request.identity.map(identity).transpose()?;
    // The addresses of the public issuers are known to be right.
    if let Some(identity) = identity.as_ref().filter(|_| !is_public) {
        let checked = call.hooks.check_issuer(&identity.issuer).await;
        checked.map_err(|error| unreadable_keys(&identity.issuer, &error))?;
    }
    let life_ms = if request.life_ms == 0 { LIFE_MS } else { request.life_ms };
    if life_ms > RUNNER_LIFE_MAX_MS && identity.is_none() {
        return Err(Failure::invalid("a runner's token is valid for at most 90 days; choose a shorter time"));
    }
    let token = JoinToken::create(&join_tokens::root_der(&cluster(&call)?)?, &*call.random);
    let id = call.new_id();
    let operator = Operator {
        id: OperatorId::new(id.clone()),
        name: request.name,
        role: OperatorRole::Runner,
        certificate: Certificate::default(),
        created_at_ms: 0,
        created_by: String::new(),
        version_index: 0,
    };
    // A token that is no secret stays valid until its operator is removed.
    let is_endless = identity.is_some() && request.life_ms == 0;
    let ends_at_ms = if is_endless { i64::MAX } else { call.now_ms().saturating_add_unsigned(life_ms) };
    let runner = Runner { secrets: request.secrets, ends_at_ms, token_digest: token.digest(), identity };
    let committed = call.propose(Command::AddRunner { operator, runner }).await?;
    Ok(v1::AddOperatorResponse {
        managers: managers(&call, &id),
        id,
        token: Some(v1::Confidential::new(token.text().expose().to_vec())),
        index: committed.index,
        ..Default::default()
    })
}

fn identity(given: v1::JobIdentity) -> Result<JobIdentity, Failure> {
    let pins_owner = given.pins_owner();
    let v1::JobIdentity { issuer, audience, claims } = given;
    let is_short = |text: &String| (1..=256).contains(&text.len());
    let are_short = claims.len() <= 20 && claims.iter().all(|(name, pattern)| is_short(name) && is_short(pattern));
    // Without a claim, every job of a public CI system could use the token.
    if claims.is_empty() || !are_short || !is_short(&issuer) || !is_short(&audience) {
        return Err(Failure::invalid(
            "name the issuer, the audience, and 1 to 20 claims of the jobs; each has up to 256 bytes",
        ));
    }
    if !pins_owner {
        return Err(Failure::invalid(
            "no claim fixes the owner of the jobs, so the jobs of any other project could use this runner; add one such as \
             repository=ORG/APP for GitHub, or project_path=GROUP/APP for GitLab, with no * before the first /",
        ));
    }
    Ok(JobIdentity { issuer, audience, claims })
}

fn unreadable_keys(issuer: &str, error: &std::io::Error) -> Failure {
    Failure::precondition(format!(
        "the managers cannot read the keys of {issuer}, which sign the identity of its jobs: {error}; check the address, \
         and that the managers may connect to it"
    ))
}

/// How long the certificate of a new runner may last.
pub(super) fn life(runner: &Runner, now_ms: i64) -> Duration {
    let left_ms = u64::try_from(runner.ends_at_ms.saturating_sub(now_ms)).unwrap_or(0);
    Duration::from_millis(if runner.identity.is_some() { left_ms.min(LIFE_MS) } else { left_ms })
}

/// Checks the identity token of a job that uses the token of runner `name`.
pub(super) async fn check_job(
    call: &Call,
    name: &str,
    identity: &JobIdentity,
    token: &SecretBytes,
) -> Result<(), Failure> {
    let denied = |why: String| Failure::Denied(format!("Permission denied: this job may not use runner {name}: {why}"));
    if token.is_empty() {
        return Err(denied("it has sent no identity token".to_owned()));
    }
    let claims = call.hooks.job_claims(&identity.issuer, &identity.audience, token, call.clock.now_ms()).await;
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
pub(super) async fn lend(mut call: Call, request: v1::LendSecretsRequest) -> Answer<v1::LendSecretsResponse> {
    let node = NodeId::new(call.caller.identity.node_id().unwrap_or_default());
    let (now_ms, exposes_env) = (call.now_ms(), request.exposes_env);
    // The secrets are found and checked in the same state, so that a name cannot get another meaning in between.
    let judged = call.replica.read(|state| {
        let (operator, _) = state.operator_of_runner(&node)?;
        Some((operator.name.clone(), wanted(state, operator, &node, request, now_ms)))
    });
    let (name, wanted) = judged.ok_or_else(|| {
        call.denied(
            "Permission denied: only runners can borrow secrets; on this machine, use its own worker".to_owned(),
        )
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
    let is_there = |state: &State| state.find_service(&spec.name).is_ok_and(|service| service.spec == spec);
    let create = Command::CreateService { id: ServiceId::new(call.new_id()), spec: spec.clone() };
    let index = match call.propose(create).await {
        // The runner asks again, because the manager that created the service has stopped before it answered.
        Err(ProposeError::Refused(Refusal::NameTaken { .. })) if call.replica.read(is_there) => call.replica.index(),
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
    if let Some(prefix) = request.prefix {
        let start = prefix.to_lowercase();
        let names = state.secrets_by_name(&start, "").map(|secret| &secret.name);
        let allowed = names.filter(|name| name.starts_with(&prefix) && runner.allows(name));
        return Ok((allowed.map(ToString::to_string).collect(), None));
    }
    for reference in request.grants.iter().map(wire::granted_reference) {
        check(state, &operator.name, runner, reference)?;
    }
    let program = request.program.chars().filter(|c| !c.is_control()).take(PROGRAM_CHARACTERS_MAX).collect();
    let spec = v1::ServiceSpec {
        name: service_name(node),
        labels: [("wardroom.run".to_owned(), program)].into(),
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
