//! Checks the changes of a deployment before the first one is made. They are applied to a copy of the state, so the
//! check refuses what the changes would, also if a service needs a secret that does not exist yet.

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

pub(crate) async fn check(call: &Call, request: v1::CheckDeploymentRequest) -> CallResult<v1::CheckDeploymentResponse> {
    let mut state = call.replica.read(State::clone);
    for secret in request.secrets {
        let subject = match secret.name.strip_prefix(validate::CONFIG) {
            Some(config) => format!("config {config}"),
            None => format!("secret {}", secret.name),
        };
        let command = secret_command(call, &state, secret);
        command.and_then(|command| call.try_on(&mut state, command)).map_err(|failure| about(&subject, failure))?;
        tokio::task::yield_now().await;
    }
    for spec in request.services {
        let subject = format!("service {}", spec.name);
        let command = service_command(call, &state, spec);
        command.and_then(|command| call.try_on(&mut state, command)).map_err(|failure| about(&subject, failure))?;
        tokio::task::yield_now().await;
    }
    Ok(v1::CheckDeploymentResponse {})
}

fn about(subject: &str, failure: Failure) -> Failure {
    match failure {
        Failure::Refused { kind, text } => Failure::Refused { kind, text: format!("{subject}: {text}") },
        other => other,
    }
}

fn secret_command(call: &Call, state: &State, secret: v1::PlannedSecret) -> Result<Command, Failure> {
    validate::secret_name(&secret.name)?;
    wire::limits::labels(&secret.labels)?;
    let template = wire::template(&secret.template_driver)?;
    secrets::check_size(&secret.name, usize::try_from(secret.size).unwrap_or(usize::MAX))?;
    secret_values::check_is_text(template, || secret.is_text)?;
    // The state never opens a value, so the copy needs none.
    let version = NewVersion {
        id: VersionId::new(call.new_id()),
        size: secret.size,
        encrypted: EncryptedValue::new(&[], &[], [0; 4]),
        receipt_digest: [0; 32],
        fingerprint: [0; 32],
    };
    let found = state.find_secret(&secret.name).ok().filter(|found| found.name.eq_ignore_ascii_case(&secret.name));
    Ok(match found {
        Some(found) => Command::RotateSecret(RotateSecret {
            secret: found.id.clone(),
            version,
            rotation: RotationId::new(call.new_id()),
            cause: RotationCause::Operator,
            expected: None,
        }),
        None => Command::CreateSecret(CreateSecret {
            id: SecretId::new(call.new_id()),
            name: secret.name,
            labels: secret.labels,
            max_age_ms: 0,
            template,
            schedule: None,
            version,
        }),
    })
}

fn service_command(call: &Call, state: &State, mut spec: v1::ServiceSpec) -> Result<Command, Failure> {
    let found = state.find_service(&spec.name).ok().filter(|found| found.spec.name.eq_ignore_ascii_case(&spec.name));
    let before = found.map(|found| &found.spec);
    if let Some(run) = &mut spec.run {
        wire::complete_networks(state, run);
    }
    let spec = wire::service_spec(state, spec, before.map_or(&[], |before| &before.grants))?;
    let spec = operator_limits::limited(state, &call.caller, spec, before).map_err(|reason| call.denied(reason))?;
    service_limits::check_shares_stay(state, &call.caller, &spec, before).map_err(|reason| call.denied(reason))?;
    super::check_new_settings(&spec, before)?;
    Ok(match found {
        Some(found) => Command::UpdateService { id: found.id.clone(), spec, expected: None },
        None => Command::CreateService { id: ServiceId::new(call.new_id()), spec },
    })
}
