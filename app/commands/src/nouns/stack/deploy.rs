//! `wardroom stack deploy`: reads and checks all files first, then executes the changes step by step. If a step fails,
//! the error lists the completed and the remaining steps, and the next deployment continues from there.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use wardroom_api::{WITHOUT_FILE, v1};
use wardroom_docker::earlier_values::{DEPLOYED_LABEL, last_deployed_version};
use wardroom_report::Report;
use wardroom_spec::compose::Stack;

use super::StepAction;
use super::check::{Checked, check, label_request, unchecked_calls};
use super::compare::{Comparison, summary};
use super::completed::{CompletedAction, CompletedStep};
use super::images::{read_credentials, resolve_images};
use super::steps::{ExistingObjects, LabelChange, Step, list_steps, unknown_networks};
use super::{StepRow, check_name, files, grant_rows, remove, wait};
use crate::nouns::secret::unconfirmed_copies;
use crate::nouns::stack::StackDeploy;
use crate::output::Ask;
use crate::output::Plan;
use crate::session::Session;
use crate::{batch, follow};

/// Deploys a stack on a wardroom cluster: loads the files, works out and checks the steps, has the plan approved, runs
/// the steps, and waits for the result.
pub async fn run(deploy: &StackDeploy, session: &mut Session) -> Result<(), Report> {
    check_name(&deploy.name)?;
    let (files, mut problems) = files::load(&deploy.files.paths, files::Variables::Interpolate, &session.input)?;
    let mut stack = files.to_stack(&deploy.name, &mut problems)?;
    let values = files::read_values(&stack.secrets, &files.directory, &mut problems, &session.input, &session.output);
    files::note_warnings(&problems, &session.output);
    problems.check()?;

    let services = session.services().await?;
    let secrets = session.secrets().await?;
    let resolves_images = deploy.resolve_image.as_deref() != Some("never");
    if resolves_images {
        resolve_images(&mut stack, &services, deploy.with_registry_auth, session).await?;
    }
    let existing = ExistingObjects { services: &services, secrets: &secrets };
    let steps = list_steps(&mut stack, &deploy.name, &existing, deploy.prune, &mut problems);
    problems.check()?;

    for name in unknown_networks(&stack, &services, &session.cluster().await?) {
        session.output.note(&format!(
            "the cluster has no network {name}, so its tasks start only on machines whose engine has a network of that \
             name; to create it for all machines, run `docker network create --driver overlay {name}` against the \
             cluster's docker.sock"
        ));
    }
    if !resolves_images {
        // If the registry credentials can't be read, we want to fail before the first step. Resolving the images
        // normally checks that, but it was skipped, so we read them here and discard the result.
        for run in stack.services.iter().filter_map(|service| service.value.run.as_ref()) {
            read_credentials(&run.image, deploy.with_registry_auth)?;
        }
    }
    let Checked { comparisons, is_checked_by_managers } = check(&stack, &steps, &values, &secrets, session).await?;

    let mut deployment = Deployment {
        name: &deploy.name,
        stack: &stack,
        secrets: &secrets,
        values,
        comparisons,
        completed: Vec::new(),
        unchanged_service_ids: Vec::new(),
        deferred_errors: Vec::new(),
        with_registry_auth: deploy.with_registry_auth,
    };
    let calls = unchecked_calls(&stack, &steps);
    let calls = if is_checked_by_managers { calls } else { calls.partial() };
    if !session.approve(Ask::Never, calls, deployment.plan(&steps, &services, session)).await? {
        return Ok(());
    }

    let mut outcome = deployment.run_steps(&steps, session).await;
    if outcome.is_ok() {
        super::report_deployed(&deploy.name, &session.output);
        let rotates = deployment.completed.iter().any(|step| !step.rotation_id.is_empty());
        outcome = deployment.finish(deploy.detach.unwrap_or(!rotates), session).await;
    }
    let mut errors = deployment.deferred_errors;
    if let Err(report) = outcome {
        errors.insert(0, report);
    }
    batch::combine_errors(errors)
}

/// A deployment of one stack, with its inputs and the steps that it has completed so far.
struct Deployment<'a> {
    name: &'a str,
    stack: &'a Stack,
    /// The secrets in the cluster before the deployment.
    secrets: &'a [v1::Secret],
    /// The value of each secret in `stack.secrets`, at the same index. A value is replaced with `None` when it is sent
    /// to the cluster.
    values: Vec<Option<v1::Value>>,
    /// For each secret that already exists, how the stack's value compares with it. The key is the index in
    /// `stack.secrets`.
    comparisons: BTreeMap<usize, Comparison>,
    completed: Vec<CompletedStep>,
    unchanged_service_ids: Vec<String>,
    /// Errors about secrets that `--prune` removed, but whose database accounts couldn't be disabled. These don't stop
    /// the deployment, and are reported at the end.
    deferred_errors: Vec<Report>,
    /// Whether the workers get the caller's registry credentials.
    with_registry_auth: bool,
}

impl Deployment<'_> {
    /// Returns a short description of the step, for the plan and for error messages.
    fn describe(&self, step: &Step) -> StepRow {
        match step {
            Step::CreateSecret(index) => self.secret_row(StepAction::Create, *index, ""),
            Step::CompareSecret(index) => {
                self.secret_row(StepAction::Compare, *index, "a new version if the value has changed")
            }
            Step::LabelSecret(index, change) => self.secret_row(StepAction::Label, *index, &change.describe()),
            Step::CreateService(index) => self.service_row(StepAction::Create, *index, ""),
            Step::UpdateService { index, .. } => self.service_row(StepAction::Update, *index, ""),
            Step::KeepService(index, _) => self.service_row(StepAction::Keep, *index, "no change"),
            Step::RemoveService(name) => StepRow::new(StepAction::Remove, format!("service {name}"), ""),
            Step::RemoveSecret(name) => StepRow::new(StepAction::Remove, format!("secret {name}"), ""),
            Step::KeepSecret(name, reason) => StepRow::new(StepAction::Keep, format!("secret {name}"), reason),
        }
    }

    fn secret_row(&self, action: StepAction, index: usize, detail: &str) -> StepRow {
        StepRow::new(action, format!("secret {}", self.stack.secrets[index].name), detail)
    }

    fn service_row(&self, action: StepAction, index: usize, detail: &str) -> StepRow {
        StepRow::new(action, format!("service {}", self.stack.services[index].value.name), detail)
    }

    /// Builds the deployment's plan, with a row for each step and for each secret that a service gains or loses. This
    /// asks the manager what each service update would do.
    async fn plan(&self, steps: &[Step], existing_services: &[v1::Service], session: &Session) -> Result<Plan, Report> {
        let mut rows = Vec::new();
        for step in steps {
            let mut row = self.describe(step);
            match step {
                Step::UpdateService { index, id, expected_version, .. } => {
                    row.detail = self.summarize_update(*index, id, *expected_version, session).await?;
                }
                Step::CompareSecret(index) => {
                    (row.action, row.detail) = match self.comparisons.get(index) {
                        None | Some(Comparison::Current) => (StepAction::Keep, "the value has not changed".to_owned()),
                        Some(Comparison::FileOutdated(text)) => (StepAction::Keep, text.clone()),
                        Some(Comparison::Changed(answer)) => (StepAction::Rotate, summary(answer.plan.as_ref())),
                    };
                }
                _ => {}
            }
            rows.push(row);
        }

        let removed_services = steps.iter().filter_map(|step| match step {
            Step::RemoveService(name) => Some(name.as_str()),
            _ => None,
        });
        let grants = grant_rows::edits(self.stack, existing_services, removed_services);
        rows.extend(grants.iter().map(grant_rows::row));
        let mut plan = super::deployment_plan(self.name, &rows, grants);
        for warning in self.stack.services.iter().filter_map(|service| service.value.take_over_warning()) {
            plan.warn(warning);
        }
        Ok(plan)
    }

    /// Asks the manager what updating a service would do, and summarizes that in one line.
    ///
    /// The manager can't answer if the new spec uses a secret that doesn't exist yet or has no current version. In that
    /// case, we return a generic text.
    async fn summarize_update(
        &self,
        service_index: usize,
        id: &str,
        expected_version: u64,
        session: &Session,
    ) -> Result<String, Report> {
        let spec = &self.stack.services[service_index].value;
        if !spec.grants.iter().all(|grant| self.has_current_version(&grant.secret_name)) {
            return Ok("with new secrets".to_owned());
        }
        let message = v1::UpdateServiceRequest { plan_only: true, ..update_request(spec, id, expected_version) };
        let answer = session.call(message).await?;
        Ok(summary(answer.plan.as_ref()))
    }

    fn has_current_version(&self, secret_name: &str) -> bool {
        self.secrets.iter().any(|secret| secret.name == secret_name && secret.current > 0)
    }

    /// Runs the steps in order, and stops at the first one that fails.
    async fn run_steps(&mut self, steps: &[Step], session: &mut Session) -> Result<(), Report> {
        for (index, step) in steps.iter().enumerate() {
            if let Err(report) = self.run_step(step, session).await {
                return Err(self.add_progress_to_error(report, &steps[index..]));
            }
        }
        Ok(())
    }

    /// Adds the completed and the remaining steps to the error that stopped the deployment.
    fn add_progress_to_error(&self, report: Report, remaining_steps: &[Step]) -> Report {
        let done: Vec<String> =
            self.completed.iter().map(|step| format!("{} {}", step.action.label(), step.name)).collect();
        let not_done: Vec<String> = remaining_steps
            .iter()
            .filter(|step| !matches!(step, Step::KeepService(..) | Step::KeepSecret(..)))
            .map(|step| self.describe(step))
            .map(|row| format!("{} {}", row.action.label(), row.subject))
            .collect();
        let done = if done.is_empty() { "nothing".to_owned() } else { done.join(", ") };
        let message = format!("{}\ndone: {done}\nnot done: {}", report.message, not_done.join(", "));
        Report { message, ..report }.hint("fix the cause and deploy again; completed steps are not repeated")
    }

    fn registry_credentials(&self, spec: &v1::ServiceSpec) -> Result<Option<v1::Confidential>, Report> {
        let Some(run) = &spec.run else { return Ok(None) };
        read_credentials(&run.image, self.with_registry_auth)
    }

    /// Waits for the deployment's secret rotations and services unless `detach` is set. If the output format is JSON,
    /// then prints the completed steps and the outcome.
    async fn finish(&self, detach: bool, session: &mut Session) -> Result<(), Report> {
        let mut outcome = None;
        if session.waits(detach) {
            let Self { stack, completed, unchanged_service_ids, secrets, .. } = self;
            outcome = Some(wait::for_deployment(stack, completed, unchanged_service_ids, secrets, session).await);
        } else if !self.completed.is_empty() {
            let command = format!("wardroom stack ps {}", self.name);
            follow::service::note_accepted(session, &command, follow::Verbosity::Normal);
        }

        if session.output.is_json() {
            let steps: Value = self.completed.iter().map(CompletedStep::json).collect();
            let document = json!({ "stack": self.name, "done": steps });
            session.output.json(&follow::service::with_outcome(document, outcome.as_ref()))?;
        }
        outcome.unwrap_or(Ok(()))
    }

    /// Carries out one step of the deployment, and records any change in `self.completed`.
    async fn run_step(&mut self, step: &Step, session: &mut Session) -> Result<(), Report> {
        match step {
            Step::CreateSecret(index) => self.create_secret(*index, session).await,
            Step::CompareSecret(index) => self.rotate_secret_if_changed(*index, session).await,
            Step::LabelSecret(index, change) => self.label_secret(*index, change, session).await,
            Step::CreateService(index) => self.create_service(*index, session).await,
            Step::UpdateService { index, id, expected_version, previous_update } => {
                let completed = self.update_service(*index, id, *expected_version, session).await?;
                self.completed.push(CompletedStep { previous_update: previous_update.clone(), ..completed });
                Ok(())
            }
            Step::KeepService(index, id) => {
                self.unchanged_service_ids.push(id.clone());
                let name = &self.stack.services[*index].value.name;
                session.output.line_before_end(&format!("Service {name} is up to date"))
            }
            Step::KeepSecret(name, reason) => {
                session.output.note(&format!("secret {name} is kept: {reason}"));
                Ok(())
            }
            Step::RemoveService(name) => {
                let reference = name;
                remove::remove_service(name, reference, session).await?;
                self.completed.push(CompletedStep::new(CompletedAction::ServiceRemoved, name));
                Ok(())
            }
            Step::RemoveSecret(name) => {
                let secret = session.secret(name).await?;
                let removed = remove::remove_secret(secret, session).await?;
                if let Err(report) = unconfirmed_copies::check_removed(vec![removed], session).await {
                    self.deferred_errors.push(report);
                }
                self.completed.push(CompletedStep::new(CompletedAction::SecretRemoved, name));
                Ok(())
            }
        }
    }

    async fn create_secret(&mut self, secret_index: usize, session: &mut Session) -> Result<(), Report> {
        let definition = &self.stack.secrets[secret_index];
        session.output.line_before_end(&format!("Creating secret {}", definition.name))?;
        let mut labels = definition.labels.clone();
        // Record that version 1 has the file's value, as `record_deployed_version` does for later versions.
        labels.insert(DEPLOYED_LABEL.to_owned(), "1".to_owned());
        let message = v1::CreateSecretRequest {
            name: definition.name.clone(),
            value: self.values[secret_index].take(),
            labels,
            template_driver: definition.template_driver.clone(),
            ..Default::default()
        };
        let response = session.call(message).await.map_err(failed_to("create secret", &definition.name))?;
        self.completed.push(CompletedStep {
            id: response.id,
            index: response.index,
            version: 1,
            ..CompletedStep::new(CompletedAction::SecretCreated, &definition.name)
        });
        Ok(())
    }

    /// Rotates the secret if the stack's file has a new value for it, and records which version has the file's value.
    /// This differs from Docker, which refuses to deploy a stack whose secret has changed.
    async fn rotate_secret_if_changed(&mut self, secret_index: usize, session: &mut Session) -> Result<(), Report> {
        let name = &self.stack.secrets[secret_index].name;
        let Some(existing) = self.secrets.iter().find(|secret| secret.name.eq_ignore_ascii_case(name)) else {
            return Ok(());
        };
        match self.comparisons.get(&secret_index) {
            Some(Comparison::Changed(_)) => {}
            // The current version already has the file's value, but the label doesn't say so yet.
            Some(Comparison::Current) if last_deployed_version(existing) != existing.current => {
                return record_deployed_version(name, existing.current, session).await;
            }
            Some(Comparison::Current | Comparison::FileOutdated(_)) | None => return Ok(()),
        }

        let message = v1::RotateSecretRequest {
            reference: name.clone(),
            value: self.values[secret_index].take(),
            if_changed: true,
            ..Default::default()
        };
        let response = session.call(message).await.map_err(failed_to("update secret", name))?;
        // Version 0 means that the value was the same, so no version was created.
        if response.version == 0 {
            return Ok(());
        }
        session.output.line_before_end(&format!("Updating secret {name} (version {})", response.version))?;
        self.completed.push(CompletedStep {
            index: response.index,
            version: response.version,
            rotation_id: response.rotation_id,
            ..CompletedStep::new(CompletedAction::SecretUpdated, name)
        });
        record_deployed_version(name, response.version, session).await
    }

    async fn label_secret(
        &mut self,
        secret_index: usize,
        change: &LabelChange,
        session: &mut Session,
    ) -> Result<(), Report> {
        let name = &self.stack.secrets[secret_index].name;
        let message = label_request(name, change);
        let response = session.call(message).await.map_err(failed_to("update secret", name))?;
        self.completed.push(CompletedStep {
            id: response.id,
            index: response.index,
            ..CompletedStep::new(CompletedAction::SecretLabelled, name)
        });
        Ok(())
    }

    async fn create_service(&mut self, service_index: usize, session: &mut Session) -> Result<(), Report> {
        let spec = &self.stack.services[service_index].value;
        session.output.line_before_end(&format!("Creating service {}", spec.name))?;
        let message = v1::CreateServiceRequest {
            spec: Some(spec.clone()),
            registry_credentials: self.registry_credentials(spec)?,
            ..Default::default()
        };
        let response = session.call(message).await.map_err(failed_to("create service", &spec.name))?;
        self.completed.push(CompletedStep {
            id: response.id,
            index: response.index,
            ..CompletedStep::new(CompletedAction::ServiceCreated, &spec.name)
        });
        Ok(())
    }

    async fn update_service(
        &self,
        service_index: usize,
        id: &str,
        expected_version: u64,
        session: &mut Session,
    ) -> Result<CompletedStep, Report> {
        let spec = &self.stack.services[service_index].value;
        session.output.line_before_end(&format!("Updating service {} (id: {id})", spec.name))?;
        let message = v1::UpdateServiceRequest {
            registry_credentials: self.registry_credentials(spec)?,
            ..update_request(spec, id, expected_version)
        };
        let response = session.call(message).await.map_err(failed_to("update service", &spec.name))?;
        for warning in response.plan.iter().flat_map(v1::Plan::outages).filter(|text| text.contains(WITHOUT_FILE)) {
            session.output.warn(&warning);
        }
        Ok(CompletedStep {
            id: response.id,
            index: response.index,
            ..CompletedStep::new(CompletedAction::ServiceUpdated, &spec.name)
        })
    }
}

fn update_request(spec: &v1::ServiceSpec, id: &str, expected_version: u64) -> v1::UpdateServiceRequest {
    v1::UpdateServiceRequest {
        reference: id.to_owned(),
        spec: Some(spec.clone()),
        expected: Some(expected_version),
        ..Default::default()
    }
}

/// Records, in a label on the secret, which version has the value from the user's file. The next deployment or import
/// uses the label to tell whether the file has changed.
pub async fn record_deployed_version(name: &str, version: u32, session: &Session) -> Result<(), Report> {
    let message = v1::UpdateSecretRequest {
        reference: name.to_owned(),
        label_add: [(DEPLOYED_LABEL.to_owned(), version.to_string())].into(),
        ..Default::default()
    };
    session.call(message).await.map_err(failed_to("update secret", name))?;
    Ok(())
}

/// Returns a function for `map_err` that puts Docker's `failed to ACTION NAME` before the manager's error.
fn failed_to<E: Into<Report>>(action: &str, name: &str) -> impl Fn(E) -> Report {
    move |error| error.into().with_context(format!("failed to {action} {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_deployment_lists_finished_and_missing_steps() {
        let deployment = Deployment {
            name: "shop",
            stack: &Stack::default(),
            secrets: &[],
            values: Vec::new(),
            comparisons: BTreeMap::new(),
            completed: vec![
                CompletedStep::new(CompletedAction::SecretCreated, "shop_db"),
                CompletedStep::new(CompletedAction::ServiceCreated, "shop_web"),
            ],
            unchanged_service_ids: Vec::new(),
            deferred_errors: Vec::new(),
            with_registry_auth: false,
        };
        let remaining = [Step::RemoveService("shop_old".into()), Step::KeepSecret("shop_key".into(), "")];
        assert_eq!(
            deployment.add_progress_to_error(Report::failure("no leader"), &remaining).message,
            "no leader\ndone: secret created shop_db, service created shop_web\nnot done: remove service shop_old"
        );
    }
}
