//! Asks the managers to check the steps of a deployment before the first one runs. `--plan` and a real deployment both
//! start with this check, so they refuse the same stacks.

use std::collections::BTreeMap;

use wardroom_api::{CallError, v1};
use wardroom_report::Report;
use wardroom_spec::compose::Stack;

use super::compare::{self, Comparison};
use super::steps::{LabelChange, Step, is_used};
use crate::session::{Calls, Session};

/// How many services one request checks. This keeps the request far below the size limit of a message.
const SERVICES_IN_REQUEST: usize = 100;

pub struct Checked {
    /// For each of the stack's secrets that already exists, how the value in the stack's files compares with it. The
    /// key is the index in `Stack::secrets`.
    pub comparisons: BTreeMap<usize, Comparison>,
    /// False if the manager runs an earlier release, which cannot check new secrets and services in advance.
    pub is_checked_by_managers: bool,
}

/// Checks a deployment before anything is changed. This compares each existing secret with the value in the stack's
/// files, and asks the managers whether they would accept the new secrets and services.
pub async fn check(
    stack: &Stack,
    steps: &[Step],
    values: &[Option<v1::Value>],
    existing_secrets: &[v1::Secret],
    session: &mut Session,
) -> Result<Checked, Report> {
    let mut comparisons = BTreeMap::new();
    let mut new_names = Vec::new();
    let mut secrets = Vec::new();
    let mut services = Vec::new();
    for step in steps {
        match *step {
            Step::CreateSecret(index) => {
                new_names.push(stack.secrets[index].name.as_str());
                secrets.push(planned_secret(stack, index, values));
            }
            Step::CompareSecret(index) => {
                let name = &stack.secrets[index].name;
                let Some(secret) = existing_secrets.iter().find(|secret| secret.name.eq_ignore_ascii_case(name)) else {
                    continue;
                };
                let comparison =
                    compare::compare(secret, values[index].as_ref(), is_used(stack, name), session).await?;
                if matches!(comparison, Comparison::Changed(_)) {
                    secrets.push(planned_secret(stack, index, values));
                }
                comparisons.insert(index, comparison);
            }
            Step::CreateService(index) | Step::UpdateService { index, .. } => {
                services.push(stack.services[index].value.clone());
            }
            // `unchecked_calls` covers the other steps that change something.
            _ => {}
        }
    }
    let is_checked_by_managers = check_with_managers(&secrets, &services, session).await?;
    compare::check_recreated_secrets(&new_names, &compare::owner_label(stack), session).await?;
    Ok(Checked { comparisons, is_checked_by_managers })
}

/// Returns the API calls for the steps that [`check`] doesn't cover, which are label changes and removals. The managers
/// check these calls in a dry run when a plan is made.
pub fn unchecked_calls(stack: &Stack, steps: &[Step]) -> Calls {
    let mut calls = Calls::default();
    for step in steps {
        match step {
            Step::LabelSecret(index, change) => calls.push(&label_request(&stack.secrets[*index].name, change)),
            Step::RemoveService(name) => calls.push(&v1::RemoveServiceRequest { reference: name.clone() }),
            Step::RemoveSecret(name) => calls.push(&v1::RemoveSecretRequest { reference: name.clone() }),
            _ => {}
        }
    }
    calls
}

pub fn label_request(name: &str, change: &LabelChange) -> v1::UpdateSecretRequest {
    v1::UpdateSecretRequest {
        reference: name.to_owned(),
        label_add: change.add.clone(),
        label_rm: change.remove.clone(),
        ..Default::default()
    }
}

/// Describes a secret of the stack for the managers' check, without its value.
fn planned_secret(stack: &Stack, index: usize, values: &[Option<v1::Value>]) -> v1::PlannedSecret {
    let secret = &stack.secrets[index];
    let bytes = compare::value_bytes(values[index].as_ref()).unwrap_or_default();
    v1::PlannedSecret {
        name: secret.name.clone(),
        labels: secret.labels.clone(),
        template_driver: secret.template_driver.clone(),
        size: u32::try_from(bytes.len()).unwrap_or(u32::MAX),
        is_text: std::str::from_utf8(bytes).is_ok(),
    }
}

/// Fails if the managers would refuse one of these secrets or services. Returns whether they were checked, which an
/// earlier release of the manager cannot do.
async fn check_with_managers(
    secrets: &[v1::PlannedSecret],
    services: &[v1::ServiceSpec],
    session: &mut Session,
) -> Result<bool, Report> {
    let mut batches: Vec<&[v1::ServiceSpec]> = services.chunks(SERVICES_IN_REQUEST).collect();
    if services.is_empty() && !secrets.is_empty() {
        // There are no services and hence no batches, but the secrets still have to be checked. Add one empty batch.
        batches.push(&[]);
    }
    for batch in batches {
        let message = v1::CheckDeploymentRequest { secrets: secrets.to_vec(), services: batch.to_vec() };
        match session.call(message).await {
            Ok(_) => {}
            Err(CallError::UnknownCall(_)) => {
                let text = "this manager is too old to check a deployment in advance, so a step may still be refused";
                session.output.note(text);
                return Ok(false);
            }
            Err(error) => {
                return Err(Report::from(error).with_context("the stack cannot be deployed, and nothing was changed"));
            }
        }
    }
    Ok(true)
}
