//! `wardroom stack deploy`: reads and checks all files first, then executes the changes step by step. If a step fails,
//! the error lists the completed and the remaining steps, and the next deployment continues from there.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind};
use wardroom_docker::earlier_values::{DEPLOYED_LABEL, last_deployed_version};
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::Stack;
use wardroom_view::attention::placement_findings;

use super::StepAction;
use super::check::{Checked, check, label_request, unchecked_calls};
use super::compare::{Comparison, summary};
use super::completed::{CompletedAction, CompletedStep};
use super::steps::{ExistingObjects, LabelChange, Step, list_steps, unknown_networks};
use super::{StepRow, check_name, files, grant_rows, remove};
use crate::connection::endpoint;
use crate::follow::service::{ServiceChange, ServiceWatch};
use crate::nouns::secret::unconfirmed_copies;
use crate::nouns::service::image;
use crate::nouns::stack::StackDeploy;
use crate::output::Plan;
use crate::output::{Ask, Change};
use crate::session::Session;
use crate::verdict::State;
use crate::{batch, follow};

const STILL_IN_USE: &str = "a service uses it until its update finishes; the next deployment with --prune removes it";

/// Deploys a stack on a wardroom cluster: loads the files, works out and checks the steps, has the plan approved, runs
/// the steps, and waits for the result.
pub async fn run(deploy: &StackDeploy, session: &mut Session) -> Result<(), Report> {
    check_name(&deploy.name)?;
    let (files, mut problems) = files::load(&deploy.files.paths, false, &session.input)?;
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
    let Checked { comparisons, is_complete } = check(&stack, &steps, &values, &secrets, session).await?;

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
    let calls = if is_complete { calls } else { calls.partial() };
    if !session.approve(Ask::Never, calls, deployment.plan(&steps, &services, session)).await? {
        return Ok(());
    }

    let mut outcome = deployment.run_steps(&steps, session).await;
    if outcome.is_ok() {
        super::report_deployed(&deploy.name, &session.output);
        outcome = deployment.finish(deploy.detach, session).await;
    }
    let mut errors = deployment.deferred_errors;
    if let Err(report) = outcome {
        errors.insert(0, report);
    }
    batch::combine_errors(errors)
}

/// Pins the image of each service to a digest. An image that several services use is resolved only once.
async fn resolve_images(
    stack: &mut Stack,
    existing_services: &[v1::Service],
    with_registry_auth: bool,
    session: &mut Session,
) -> Result<(), Report> {
    let mut resolved_images: BTreeMap<String, String> = BTreeMap::new();
    for service in &mut stack.services {
        let current_image = current_image(existing_services, &service.value.name);
        let Some(run) = &mut service.value.run else { continue };
        let image_in_file = run.image.clone();
        if let Some(resolved_image) = resolved_images.get(&image_in_file) {
            run.image.clone_from(resolved_image);
            continue;
        }
        let credentials = read_credentials(&image_in_file, with_registry_auth)?;
        image::resolve(run, current_image, credentials.as_ref(), session).await;
        resolved_images.insert(image_in_file, run.image.clone());
    }
    Ok(())
}

/// Returns the image of the service with this name, or an empty string if there is no such service.
fn current_image<'a>(services: &'a [v1::Service], name: &str) -> &'a str {
    for spec in services.iter().filter_map(|service| service.spec.as_ref()) {
        if spec.name == name
            && let Some(run) = &spec.run
        {
            return &run.image;
        }
    }
    ""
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
            Step::KeepSecret(name) => StepRow::new(StepAction::Keep, format!("secret {name}"), STILL_IN_USE),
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
                Step::UpdateService { index, id, expected, .. } => {
                    row.detail = self.summarize_update(*index, id, *expected, session).await?;
                }
                Step::CompareSecret(index) => {
                    let comparison = self.comparisons.get(index);
                    row.action = if matches!(comparison, Some(Comparison::Changed(_))) {
                        StepAction::Rotate
                    } else {
                        StepAction::Keep
                    };
                    row.detail = match comparison {
                        None | Some(Comparison::Current) => "the value has not changed".to_owned(),
                        Some(Comparison::Replaced(text)) => text.clone(),
                        Some(Comparison::Changed(answer)) => summary(answer.plan.as_ref()),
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
        Ok(super::deployment_plan(self.name, &rows, grants))
    }

    /// Asks the manager what updating a service would do, and summarizes that in one line.
    ///
    /// The manager can't answer if the new spec uses a secret that doesn't exist yet or has no current version. In that
    /// case, we return a generic text.
    async fn summarize_update(
        &self,
        index: usize,
        id: &str,
        expected: u64,
        session: &Session,
    ) -> Result<String, Report> {
        let spec = &self.stack.services[index].value;
        if !spec.grants.iter().all(|grant| self.has_current_version(&grant.secret_name)) {
            return Ok("with new secrets".to_owned());
        }
        let message = v1::UpdateServiceRequest { plan_only: true, ..update_request(spec, id, expected) };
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
            .filter(|step| !matches!(step, Step::KeepService(..) | Step::KeepSecret(_)))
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

    /// Waits for the results unless `detach` is set, and prints the JSON document if the format is JSON.
    async fn finish(&self, detach: bool, session: &mut Session) -> Result<(), Report> {
        let mut outcome = None;
        if session.waits(detach) {
            outcome = Some(self.wait(session).await);
        } else if !self.completed.is_empty() {
            let command = format!("wardroom stack ps {}", self.name);
            follow::service::note_accepted(session, &command, false);
        }

        if session.output.is_json() {
            let steps: Value = self.completed.iter().map(CompletedStep::json).collect();
            let document = json!({ "stack": self.name, "done": steps });
            session.output.json(&follow::service::with_outcome(document, outcome.as_ref()))?;
        }
        outcome.unwrap_or(Ok(()))
    }

    /// Waits until the tasks have the new versions of secrets, and then until the services run. After a failure, it
    /// keeps waiting for the other changes, so that all failures are reported.
    async fn wait(&self, session: &mut Session) -> Result<(), Report> {
        let mut errors = Vec::new();
        for step in self.completed.iter().filter(|step| !step.rotation_id.is_empty()) {
            let secret = self.secrets.iter().find(|secret| secret.name.eq_ignore_ascii_case(&step.name));
            let secret_id = secret.map(|secret| secret.id.clone()).unwrap_or_default();
            let change = Change::Rotation { id: step.rotation_id.clone(), secret_id, is_cancelled: false };
            let command = format!("wardroom rotation inspect {}", step.rotation_id);
            let (verdict, _) = follow::change::wait(&change, step.index, &command, session).await?;
            batch::collect_error(&mut errors, rotation_result(verdict.state, &step.name))?;
        }

        let mut watch = ServiceWatch::default();
        for change in self.services_to_wait_for() {
            batch::collect_error(&mut errors, follow::service::wait(&change, &mut watch, false, session).await)?;
        }
        self.note_network_hosts(session).await?;
        batch::combine_errors(errors)
    }

    /// Lists the services to wait for: first those that were created or updated, and then the unchanged ones. We
    /// include the unchanged ones because they may not be running either.
    fn services_to_wait_for(&self) -> Vec<ServiceChange> {
        let mut changes = Vec::new();
        for step in &self.completed {
            if matches!(step.action, CompletedAction::ServiceCreated | CompletedAction::ServiceUpdated) {
                let before = step.previous_update.clone();
                changes.push(ServiceChange { service_id: step.id.clone(), index: step.index, before });
            }
        }
        for id in &self.unchanged_service_ids {
            // Index 0 means that there is no change to wait for, only the service's current state to check.
            changes.push(ServiceChange { service_id: id.clone(), index: 0, before: None });
        }
        changes
    }

    /// Prints, for each of the stack's networks, the machines on which its services run. Also prints any problems with
    /// their placement. This matters because services can only reach each other on the same machine.
    async fn note_network_hosts(&self, session: &mut Session) -> Result<(), Report> {
        let view = session.view(&[Kind::Cluster, Kind::Task, Kind::Node, Kind::Service]).await?;
        let findings = placement_findings(&view);
        for (network, hosts) in hosts_by_network(self.stack, &view) {
            if !hosts.is_empty() {
                let hosts = Vec::from_iter(hosts).join(", ");
                session.output.info(&format!("network {network}: on {hosts}"));
            }
        }
        for finding in findings {
            if self.stack.services.iter().any(|service| finding.object_name() == Some(&service.value.name)) {
                session.output.note(&format!("{} (`{}`)", finding.text(), finding.command));
            }
        }
        Ok(())
    }

    /// Carries out one step of the deployment, and records any change in `self.completed`.
    async fn run_step(&mut self, step: &Step, session: &mut Session) -> Result<(), Report> {
        match step {
            Step::CreateSecret(index) => self.create_secret(*index, session).await,
            Step::CompareSecret(index) => self.rotate_secret_if_changed(*index, session).await,
            Step::LabelSecret(index, change) => self.label_secret(*index, change, session).await,
            Step::CreateService(index) => self.create_service(*index, session).await,
            Step::UpdateService { index, id, expected, before } => {
                let completed = self.update_service(*index, id, *expected, session).await?;
                self.completed.push(CompletedStep { previous_update: before.clone(), ..completed });
                Ok(())
            }
            Step::KeepService(index, id) => {
                self.unchanged_service_ids.push(id.clone());
                let name = &self.stack.services[*index].value.name;
                session.output.line_before_end(&format!("Service {name} is up to date"))
            }
            Step::KeepSecret(name) => {
                session.output.note(&format!("secret {name} is kept: {STILL_IN_USE}"));
                Ok(())
            }
            Step::RemoveService(name) => {
                remove::remove_service(name, name, session).await?;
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

    async fn create_secret(&mut self, index: usize, session: &mut Session) -> Result<(), Report> {
        let definition = &self.stack.secrets[index];
        session.output.line_before_end(&format!("Creating secret {}", definition.name))?;
        let mut labels = definition.labels.clone();
        labels.insert(DEPLOYED_LABEL.to_owned(), "1".to_owned());
        let message = v1::CreateSecretRequest {
            name: definition.name.clone(),
            value: self.values[index].take(),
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

    /// Rotates the secret if the stack's file has a new value for it. This differs from Docker, which refuses to deploy
    /// a stack whose secret has changed.
    async fn rotate_secret_if_changed(&mut self, index: usize, session: &mut Session) -> Result<(), Report> {
        let name = &self.stack.secrets[index].name;
        let Some(existing) = self.secrets.iter().find(|secret| secret.name.eq_ignore_ascii_case(name)) else {
            return Ok(());
        };
        match self.comparisons.get(&index) {
            Some(Comparison::Changed(_)) => {}
            Some(Comparison::Current) if last_deployed_version(existing) != existing.current => {
                return record_deployed_version(name, existing.current, session).await;
            }
            _ => return Ok(()),
        }

        let message = v1::RotateSecretRequest {
            reference: name.clone(),
            value: self.values[index].take(),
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

    async fn label_secret(&mut self, index: usize, change: &LabelChange, session: &mut Session) -> Result<(), Report> {
        let name = &self.stack.secrets[index].name;
        let message = label_request(name, change);
        let response = session.call(message).await.map_err(failed_to("update secret", name))?;
        self.completed.push(CompletedStep {
            id: response.id,
            index: response.index,
            ..CompletedStep::new(CompletedAction::SecretLabelled, name)
        });
        Ok(())
    }

    async fn create_service(&mut self, index: usize, session: &mut Session) -> Result<(), Report> {
        let spec = &self.stack.services[index].value;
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
        index: usize,
        id: &str,
        expected: u64,
        session: &mut Session,
    ) -> Result<CompletedStep, Report> {
        let spec = &self.stack.services[index].value;
        session.output.line_before_end(&format!("Updating service {} (id: {id})", spec.name))?;
        let message = v1::UpdateServiceRequest {
            registry_credentials: self.registry_credentials(spec)?,
            ..update_request(spec, id, expected)
        };
        let response = session.call(message).await.map_err(failed_to("update service", &spec.name))?;
        Ok(CompletedStep {
            id: response.id,
            index: response.index,
            ..CompletedStep::new(CompletedAction::ServiceUpdated, &spec.name)
        })
    }
}

/// Converts the final state of a secret's rotation into a result for the deployment.
fn rotation_result(state: State, secret_name: &str) -> Result<(), Report> {
    match state {
        State::Failed(error) => Err(error.hint(format!(
            "find the cause with `wardroom secret holders {secret_name}`, correct the file, then deploy again"
        ))),
        // A stalled or paused rotation can still succeed, so it is reported as a timeout.
        State::Stalled(error) => Err(Report { exit: Exit::Timeout, ..error }),
        State::UnderWay { .. } | State::Done => Ok(()),
    }
}

/// For each network that the stack defines, collects the hostnames of the nodes that run a task on that network.
fn hosts_by_network(stack: &Stack, view: &ClusterView) -> BTreeMap<String, BTreeSet<String>> {
    let mut hosts_by_network: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for spec in stack.services.iter().map(|service| &service.value) {
        let Some(run) = &spec.run else { continue };
        let Some(options) = &run.options else { continue };
        let Some(service) = view.service_named(&spec.name) else { continue };
        let hosts: BTreeSet<String> = view
            .tasks
            .values()
            .filter(|task| task.service_id == service.id && task.state() == v1::TaskState::Running)
            .map(|task| view.hostname(&task.node_id).to_owned())
            .collect();
        for network in options.networks.iter().filter(|network| network.own.is_some()) {
            hosts_by_network.entry(network.name.clone()).or_default().extend(hosts.clone());
        }
    }
    hosts_by_network
}

fn update_request(spec: &v1::ServiceSpec, id: &str, expected: u64) -> v1::UpdateServiceRequest {
    v1::UpdateServiceRequest {
        reference: id.to_owned(),
        spec: Some(spec.clone()),
        expected: Some(expected),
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

/// Reads the caller's credentials for the registry of the image, if `--with-registry-auth` is set.
fn read_credentials(image: &str, with_registry_auth: bool) -> Result<Option<v1::Confidential>, Report> {
    if !with_registry_auth || image.is_empty() {
        return Ok(None);
    }
    image::registry_credentials(image, &endpoint::environment)
}

impl LabelChange {
    fn describe(&self) -> String {
        let added = self.add.keys().map(|key| format!("+{key}"));
        let removed = self.remove.iter().map(|key| format!("-{key}"));
        added.chain(removed).collect::<Vec<_>>().join(", ")
    }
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
        let remaining = [Step::RemoveService("shop_old".into()), Step::KeepSecret("shop_key".into())];
        assert_eq!(
            deployment.add_progress_to_error(Report::failure("no leader"), &remaining).message,
            "no leader\ndone: secret created shop_db, service created shop_web\nnot done: remove service shop_old"
        );
    }
}
