//! Checks all changes of a deployment before the first one is made.
//!
//! The changes are applied in order to a copy of the state. The check therefore refuses exactly what the deployment
//! would, and a service can use a secret that the same deployment creates.

use wardroom_api::v1;
use wardroom_state::command::{Command, CreateSecret, NewVersion, RotateSecret};
use wardroom_state::model::ids::{RotationId, SecretId, ServiceId, VersionId};
use wardroom_state::model::rotation::RotationCause;
use wardroom_state::model::secret::EncryptedValue;
use wardroom_state::{State, validate};

use crate::control::call::{Call, CallResult};
use crate::control::teams::service_limits;
use crate::control::{operator_limits, secrets};
use crate::secret_values;
use crate::wire;
use crate::wire::error::Failure;

/// Applies the deployment's secrets and services to a copy of the state, and fails with the first refusal. Yields after
/// each one, so that a large deployment does not hold up other calls.
pub(crate) async fn check(call: &Call, request: v1::CheckDeploymentRequest) -> CallResult<v1::CheckDeploymentResponse> {
    let mut state = call.replica.read(State::clone);
    for secret in request.secrets {
        let subject = match secret.name.strip_prefix(validate::CONFIG_PREFIX) {
            Some(config) => format!("config {config}"),
            None => format!("secret {}", secret.name),
        };
        apply_secret_to_copy(call, &mut state, secret).map_err(|failure| prefix_refusal(&subject, failure))?;
        tokio::task::yield_now().await;
    }
    for spec in request.services {
        let subject = format!("service {}", spec.name);
        apply_service_to_copy(call, &mut state, spec).map_err(|failure| prefix_refusal(&subject, failure))?;
        tokio::task::yield_now().await;
    }
    Ok(v1::CheckDeploymentResponse {})
}

fn prefix_refusal(subject: &str, failure: Failure) -> Failure {
    match failure {
        Failure::Refused { kind, text } => Failure::Refused { kind, text: format!("{subject}: {text}") },
        other => other,
    }
}

/// For a dry run of a deployment: creates the secret in `state`, a throwaway copy, or rotates it if it exists.
fn apply_secret_to_copy(call: &Call, state: &mut State, secret: v1::PlannedSecret) -> Result<(), Failure> {
    validate::secret_name(&secret.name)?;
    wire::limits::check_labels(&secret.labels)?;
    let template = wire::requested_template(&secret.template_driver)?;
    secrets::check_size(&secret.name, usize::try_from(secret.size).unwrap_or(usize::MAX))?;
    secret_values::check_is_text(template, || secret.is_text)?;

    // The state machine never decrypts a value, so an empty one is enough.
    let version = NewVersion {
        id: VersionId::new(call.new_id()),
        size: secret.size,
        encrypted: EncryptedValue::new(&[], &[], [0; 4]),
        receipt_digest: [0; 32],
        fingerprint: [0; 32],
    };
    let command = match state.find_secret(&secret.name) {
        // `find_secret` also matches ids and the names of versions. Only a match by the secret's own name means that it
        // exists.
        Ok(existing) if existing.name.eq_ignore_ascii_case(&secret.name) => Command::RotateSecret(RotateSecret {
            secret: existing.id.clone(),
            version,
            rotation: RotationId::new(call.new_id()),
            cause: RotationCause::Operator,
            expected: None,
        }),
        _ => Command::CreateSecret(CreateSecret {
            id: SecretId::new(call.new_id()),
            name: secret.name,
            labels: secret.labels,
            max_age_ms: 0,
            template,
            schedule: None,
            version,
        }),
    };
    call.apply_to_copy(state, command)
}

/// For a dry run of a deployment: creates the service in `state`, a throwaway copy, or updates it if it exists.
fn apply_service_to_copy(call: &Call, state: &mut State, mut spec: v1::ServiceSpec) -> Result<(), Failure> {
    let existing = match state.find_service(&spec.name) {
        // `find_service` also matches ids. Only a match by name means that the service exists.
        Ok(service) if service.spec.name.eq_ignore_ascii_case(&spec.name) => Some(service),
        _ => None,
    };
    let before = existing.map(|service| &service.spec);
    let old_grants = before.map_or_default(|before| before.grants.as_slice());

    if let Some(run) = &mut spec.run {
        wire::add_shared_network_settings(state, run);
    }
    let spec = wire::requested_service_spec(state, spec, old_grants)?;
    let spec = operator_limits::restrict_spec(state, &call.caller, spec, before).map_err(|reason| call.deny(reason))?;
    service_limits::check_keeps_shared_secrets(state, &call.caller, &spec, before)
        .map_err(|reason| call.deny(reason))?;
    super::check_no_new_mistakes(&spec, before)?;

    let command = match existing {
        Some(service) => Command::UpdateService { id: service.id.clone(), spec, expected: None },
        None => Command::CreateService { id: ServiceId::new(call.new_id()), spec },
    };
    call.apply_to_copy(state, command)
}
