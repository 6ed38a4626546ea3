//! `wardroom stack deploy`: reads and checks all files first, then executes the changes step by step. If a step fails,
//! the error lists the completed and the missing steps. Another deployment continues from there.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_docker::earlier_values::{DEPLOYED, last_deployed};
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::Stack;
use wardroom_view::attention::placement_findings;

use super::StepAction;
use super::check::{Checked, check, label_request, unchecked_calls};
use super::compare::{Comparison, summary};
use super::completed::CompletedStep;
use super::steps::{ExistingObjects, LabelChange, Step, steps, unknown_networks};
use super::{StepRow, check_name, files, grant_rows, remove};
use crate::connection::endpoint;
use crate::follow::service::{ServiceChange, ServiceWatch};
use crate::nouns::service::image;
use crate::nouns::stack::StackDeploy;
use crate::output::Plan;
use crate::output::{Ask, Change};
use crate::session::Session;
use crate::verdict::State;
use crate::{batch, follow};

const STILL_IN_USE: &str = "a service uses it until its update finishes; the next deployment with --prune removes it";

pub async fn run(deploy: &StackDeploy, session: &mut Session) -> Result<(), Report> {
    check_name(&deploy.name)?;
    let (files, mut problems) = files::load(&deploy.files.paths, false, &session.input)?;
    let mut stack = files.stack(&deploy.name, &mut problems)?;
    let values = files::values(&stack.secrets, &files.folder, &mut problems, &session.input, &session.output);
    files::note_warnings(&problems, &session.output);
    problems.check()?;

    let services = session.services().await?;
    let secrets = session.secrets().await?;
    let present = ExistingObjects { services: &services, secrets: &secrets };
    let resolves = deploy.resolve_image.as_deref() != Some("never");
    if resolves {
        let mut known: BTreeMap<String, String> = BTreeMap::new();
        for service in &mut stack.services {
            let name = &service.value.name;
            let current = services.iter().filter_map(|service| service.spec.as_ref());
            let current = current.filter(|spec| spec.name == *name).find_map(|spec| spec.run.as_ref());
            let current = current.map_or("", |run| &run.image);
            let Some(run) = &mut service.value.run else { continue };
            let written = run.image.clone();
            if let Some(image) = known.get(&written) {
                run.image.clone_from(image);
                continue;
            }
            let credentials = credentials(&written, deploy.with_registry_auth)?;
            image::resolve(run, current, credentials.as_ref(), session).await;
            known.insert(written, run.image.clone());
        }
    }
    let steps = steps(&mut stack, &deploy.name, &present, deploy.prune, &mut problems);
    problems.check()?;
    for name in unknown_networks(&stack, &services, &session.cluster().await?) {
        session.output.note(&format!(
            "the cluster has no network {name}, so its tasks start only on machines whose engine has a network of that \
             name; to create it for all machines, run `docker network create --driver overlay {name}` against the \
             cluster's docker.sock"
        ));
    }
    // The logins are read here, too, so that one that cannot be read stops the deployment before its first step.
    for run in stack.services.iter().filter_map(|service| service.value.run.as_ref()).filter(|_| !resolves) {
        credentials(&run.image, deploy.with_registry_auth)?;
    }
    let Checked { comparisons, is_complete } = check(&stack, &steps, &values, &secrets, session).await?;
    let mut work = Deployment {
        name: &deploy.name,
        stack: &stack,
        secrets: &secrets,
        values,
        comparisons,
        done: Vec::new(),
        kept: Vec::new(),
        unfinished: Vec::new(),
        with_login: deploy.with_registry_auth,
    };
    let calls = unchecked_calls(&stack, &steps);
    let calls = if is_complete { calls } else { calls.partial() };
    if !session.approve(Ask::Never, calls, work.plan(&steps, &services, session)).await? {
        return Ok(());
    }
    let mut outcome = work.all(&steps, session).await;
    if outcome.is_ok() {
        super::report_deployed(&deploy.name, &session.output);
        outcome = work.finish(deploy.detach, session).await;
    }
    batch::combine_errors(outcome.err().into_iter().chain(work.unfinished).collect())
}

struct Deployment<'a> {
    name: &'a str,
    stack: &'a Stack,
    /// The secrets in the cluster before the deployment.
    secrets: &'a [v1::Secret],
    /// The values, by the indexes of the stack's secrets. The step that sends a value takes it out.
    values: Vec<Option<v1::Value>>,
    /// How the values relate to the existing secrets, by the same indexes.
    comparisons: BTreeMap<usize, Comparison>,
    done: Vec<CompletedStep>,
    /// The ids of services that need no change.
    kept: Vec<String>,
    /// Accounts of pruned secrets that may still have access. They do not stop the deployment.
    unfinished: Vec<Report>,
    /// Whether the workers get the caller's registry logins.
    with_login: bool,
}

impl Deployment<'_> {
    fn describe(&self, step: &Step) -> StepRow {
        let secret = |index: &usize| format!("secret {}", self.stack.secrets[*index].name);
        let service = |index: &usize| format!("service {}", self.stack.services[*index].value.name);
        let row = |action, subject, detail: &str| StepRow { action, subject, detail: detail.to_owned() };
        match step {
            Step::CreateSecret(index) => row(StepAction::Create, secret(index), ""),
            Step::CompareSecret(index) => {
                row(StepAction::Compare, secret(index), "a new version if the value has changed")
            }
            Step::LabelSecret(index, change) => row(StepAction::Label, secret(index), &change.describe()),
            Step::CreateService(index) => row(StepAction::Create, service(index), ""),
            Step::UpdateService { index, .. } => row(StepAction::Update, service(index), ""),
            Step::KeepService(index, _) => row(StepAction::Keep, service(index), "no change"),
            Step::RemoveService(name) => row(StepAction::Remove, format!("service {name}"), ""),
            Step::RemoveSecret(name) => row(StepAction::Remove, format!("secret {name}"), ""),
            Step::KeepSecret(name) => row(StepAction::Keep, format!("secret {name}"), STILL_IN_USE),
        }
    }

    async fn plan(&self, steps: &[Step], present: &[v1::Service], session: &Session) -> Result<Plan, Report> {
        let mut rows = Vec::new();
        for step in steps {
            let mut row = self.describe(step);
            match step {
                Step::UpdateService { index, id, expected, .. } => {
                    row.detail = self.planned(*index, id, *expected, session).await?;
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
        let removed = steps.iter().filter_map(|step| match step {
            Step::RemoveService(name) => Some(name.as_str()),
            _ => None,
        });
        let grants = grant_rows::edits(self.stack, present, removed);
        rows.extend(grants.iter().map(grant_rows::row));
        Ok(super::deployment_plan(self.name, &rows, grants))
    }

    /// The manager's plan for an update. There is none if the service reads a secret that the deployment still has to
    /// create, or to give a value again.
    async fn planned(&self, index: usize, id: &str, expected: u64, session: &Session) -> Result<String, Report> {
        let spec = &self.stack.services[index].value;
        let is_known = |grant: &v1::Grant| self.secrets.iter().any(|it| it.name == grant.secret_name && it.current > 0);
        if !spec.grants.iter().all(is_known) {
            return Ok("with new secrets".to_owned());
        }
        let message = v1::UpdateServiceRequest { plan_only: true, ..update_request(spec, id, expected) };
        let answer = session.call(message).await?;
        Ok(summary(answer.plan.as_ref()))
    }

    async fn all(&mut self, steps: &[Step], session: &mut Session) -> Result<(), Report> {
        for (at, step) in steps.iter().enumerate() {
            if let Err(report) = self.one(step, session).await {
                return Err(self.stopped(report, &steps[at..]));
            }
        }
        Ok(())
    }

    /// Adds the completed and the missing steps to an error.
    fn stopped(&self, report: Report, left: &[Step]) -> Report {
        let done: Vec<String> = self.done.iter().map(|done| format!("{} {}", done.what, done.name)).collect();
        let left: Vec<String> = left
            .iter()
            .filter(|step| !matches!(step, Step::KeepService(..) | Step::KeepSecret(_)))
            .map(|step| self.describe(step))
            .map(|row| format!("{} {}", row.action.word(), row.subject))
            .collect();
        let done = if done.is_empty() { "nothing".to_owned() } else { done.join(", ") };
        let message = format!("{}\ndone: {done}\nnot done: {}", report.message, left.join(", "));
        Report { message, ..report }.hint("fix the cause and deploy again; completed steps are not repeated")
    }

    fn credentials(&self, spec: &v1::ServiceSpec) -> Result<Option<v1::Confidential>, Report> {
        credentials(spec.run.as_ref().map_or("", |run| &run.image), self.with_login)
    }

    /// Waits unless `detach` is set, and prints the JSON document.
    async fn finish(&self, detach: bool, session: &mut Session) -> Result<(), Report> {
        let outcome = if session.waits(detach) {
            Some(self.wait(session).await)
        } else {
            if !self.done.is_empty() {
                let command = format!("wardroom stack ps {}", self.name);
                follow::service::accepted(session, &command, false);
            }
            None
        };
        if session.output.is_json() {
            let steps: Value = self.done.iter().map(CompletedStep::json).collect();
            let document = json!({ "stack": self.name, "done": steps });
            session.output.json(&follow::service::document(document, outcome.as_ref()))?;
        }
        outcome.unwrap_or(Ok(()))
    }

    /// Waits until the tasks have the new versions of secrets, and then until the services run. A failure does not hide
    /// the others.
    async fn wait(&self, session: &mut Session) -> Result<(), Report> {
        let mut failed = Vec::new();
        for done in self.done.iter().filter(|done| !done.rotation.is_empty()) {
            let secret = self.secrets.iter().find(|secret| secret.name.eq_ignore_ascii_case(&done.name));
            let secret_id = secret.map(|secret| secret.id.clone()).unwrap_or_default();
            let change = Change::Rotation { id: done.rotation.clone(), secret_id, is_cancelled: false };
            let command = format!("wardroom rotation inspect {}", done.rotation);
            let ended = match follow::change::wait(&change, done.index, &command, session).await?.0.state {
                State::Failed(error) => Err(error.hint(format!(
                    "find the cause with `wardroom secret holders {}`, correct the file, then deploy again",
                    done.name
                ))),
                // Also a paused rotation can still succeed.
                State::Stalled(error) => Err(Report { exit: Exit::Timeout, ..error }),
                State::UnderWay { .. } | State::Done => Ok(()),
            };
            batch::keep(&mut failed, ended)?;
        }
        let services = ["service created", "service updated"];
        let changed = self.done.iter().filter(|done| services.contains(&done.what));
        let changed = changed.map(|done| ServiceChange {
            service_id: done.id.clone(),
            index: done.index,
            before: done.before.clone(),
        });
        // Services without a change may still not run.
        let kept = self.kept.iter().map(|id| ServiceChange { service_id: id.clone(), index: 0, before: None });
        let mut watch = ServiceWatch::default();
        for change in changed.chain(kept) {
            batch::keep(&mut failed, follow::service::wait(&change, &mut watch, false, session).await)?;
        }
        self.note_network_hosts(session).await?;
        batch::combine_errors(failed)
    }

    /// Notes on which machines the services of each network run, because they can reach each other only on the same
    /// machine.
    async fn note_network_hosts(&self, session: &mut Session) -> Result<(), Report> {
        let mut places: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let view = session.view(&[Kind::Cluster, Kind::Task, Kind::Node, Kind::Service]).await?;
        let findings = placement_findings(&view);
        for service in self.stack.services.iter().map(|service| &service.value) {
            let options = service.run.as_ref().and_then(|run| run.options.as_ref());
            let own = options.into_iter().flat_map(|options| &options.networks);
            let id = view.service_named(&service.name).map(|service| service.id.as_str());
            let tasks = view.tasks.values().filter(|task| Some(task.service_id.as_str()) == id);
            let hosts: BTreeSet<String> = tasks
                .filter(|task| task.state() == v1::TaskState::Running)
                .map(|task| view.hostname(&task.node_id).to_owned())
                .collect();
            for network in own.filter(|network| network.own.is_some()) {
                places.entry(network.name.clone()).or_default().extend(hosts.clone());
            }
        }
        for (network, hosts) in places.iter().filter(|(_, hosts)| !hosts.is_empty()) {
            let hosts = hosts.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            session.output.info(&format!("network {network}: on {hosts}"));
        }
        for finding in findings {
            if self.stack.services.iter().any(|service| finding.object() == Some(&service.value.name)) {
                session.output.note(&format!("{} (`{}`)", finding.text(), finding.command));
            }
        }
        Ok(())
    }

    async fn one(&mut self, step: &Step, session: &mut Session) -> Result<(), Report> {
        match step {
            Step::CreateSecret(index) => self.create_secret(*index, session).await,
            Step::CompareSecret(index) => self.compare_secret(*index, session).await,
            Step::LabelSecret(index, change) => self.label_secret(*index, change, session).await,
            Step::CreateService(index) => self.create_service(*index, session).await,
            Step::UpdateService { index, id, expected, before } => {
                let done = self.update_service(*index, id, *expected, session).await?;
                self.done.push(CompletedStep { before: before.clone(), ..done });
                Ok(())
            }
            Step::KeepService(index, id) => {
                self.kept.push(id.clone());
                let name = &self.stack.services[*index].value.name;
                session.output.line_before_end(&format!("Service {name} is up to date"))
            }
            Step::KeepSecret(name) => {
                session.output.note(&format!("secret {name} is kept: {STILL_IN_USE}"));
                Ok(())
            }
            Step::RemoveService(name) => {
                remove::service(name, name, session).await?;
                self.done.push(CompletedStep::of("service removed", name));
                Ok(())
            }
            Step::RemoveSecret(name) => {
                let removed = remove::secret(session.secret(name).await?, session).await?;
                let left = crate::nouns::secret::unconfirmed_copies::check_removed(vec![removed], session).await;
                self.unfinished.extend(left.err());
                self.done.push(CompletedStep::of("secret removed", name));
                Ok(())
            }
        }
    }

    async fn create_secret(&mut self, index: usize, session: &mut Session) -> Result<(), Report> {
        let wanted = &self.stack.secrets[index];
        session.output.line_before_end(&format!("Creating secret {}", wanted.name))?;
        let mut labels = wanted.labels.clone();
        labels.insert(DEPLOYED.to_owned(), "1".to_owned());
        let message = v1::CreateSecretRequest {
            name: wanted.name.clone(),
            value: self.values[index].take(),
            labels,
            template_driver: wanted.template_driver.clone(),
            ..Default::default()
        };
        let response = session.call(message).await.map_err(failed("create secret", &wanted.name))?;
        self.done.push(CompletedStep {
            id: response.id,
            index: response.index,
            version: 1,
            ..CompletedStep::of("secret created", &wanted.name)
        });
        Ok(())
    }

    /// Creates a new version if the file has a new value. Docker refuses changed values here.
    async fn compare_secret(&mut self, index: usize, session: &mut Session) -> Result<(), Report> {
        let name = &self.stack.secrets[index].name;
        let Some(before) = self.secrets.iter().find(|secret| secret.name.eq_ignore_ascii_case(name)) else {
            return Ok(());
        };
        match self.comparisons.get(&index) {
            Some(Comparison::Changed(_)) => {}
            Some(Comparison::Current) if last_deployed(before) != before.current => {
                return note_deployed(name, before.current, session).await;
            }
            _ => return Ok(()),
        }
        let message = v1::RotateSecretRequest {
            reference: name.clone(),
            value: self.values[index].take(),
            if_changed: true,
            ..Default::default()
        };
        let response = session.call(message).await.map_err(failed("update secret", name))?;
        if response.version == 0 {
            return Ok(());
        }
        session.output.line_before_end(&format!("Updating secret {name} (version {})", response.version))?;
        self.done.push(CompletedStep {
            index: response.index,
            version: response.version,
            rotation: response.rotation_id,
            ..CompletedStep::of("secret updated", name)
        });
        note_deployed(name, response.version, session).await
    }

    async fn label_secret(&mut self, index: usize, change: &LabelChange, session: &mut Session) -> Result<(), Report> {
        let name = &self.stack.secrets[index].name;
        let message = label_request(name, change);
        let response = session.call(message).await.map_err(failed("update secret", name))?;
        self.done.push(CompletedStep {
            id: response.id,
            index: response.index,
            ..CompletedStep::of("secret labelled", name)
        });
        Ok(())
    }

    async fn create_service(&mut self, index: usize, session: &mut Session) -> Result<(), Report> {
        let spec = &self.stack.services[index].value;
        session.output.line_before_end(&format!("Creating service {}", spec.name))?;
        let message = v1::CreateServiceRequest {
            spec: Some(spec.clone()),
            registry_credentials: self.credentials(spec)?,
            ..Default::default()
        };
        let response = session.call(message).await.map_err(failed("create service", &spec.name))?;
        self.done.push(CompletedStep {
            id: response.id,
            index: response.index,
            ..CompletedStep::of("service created", &spec.name)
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
            registry_credentials: self.credentials(spec)?,
            ..update_request(spec, id, expected)
        };
        let response = session.call(message).await.map_err(failed("update service", &spec.name))?;
        Ok(CompletedStep { id: response.id, index: response.index, ..CompletedStep::of("service updated", &spec.name) })
    }
}

fn update_request(spec: &v1::ServiceSpec, id: &str, expected: u64) -> v1::UpdateServiceRequest {
    v1::UpdateServiceRequest {
        reference: id.to_owned(),
        spec: Some(spec.clone()),
        expected: Some(expected),
        ..Default::default()
    }
}

/// Records the version that has the file's value, so that the next deployment knows whether the file has changed.
pub async fn note_deployed(name: &str, version: u32, session: &Session) -> Result<(), Report> {
    let message = v1::UpdateSecretRequest {
        reference: name.to_owned(),
        label_add: [(DEPLOYED.to_owned(), version.to_string())].into(),
        ..Default::default()
    };
    session.call(message).await.map_err(failed("update secret", name))?;
    Ok(())
}

/// Combines the beginning of Docker's message with the manager's error.
fn failed<E: Into<Report>>(what: &str, name: &str) -> impl Fn(E) -> Report {
    move |error| error.into().after(format!("failed to {what} {name}"))
}

fn credentials(image: &str, is_wanted: bool) -> Result<Option<v1::Confidential>, Report> {
    if !is_wanted || image.is_empty() {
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
        let work = Deployment {
            name: "shop",
            stack: &Stack::default(),
            secrets: &[],
            values: Vec::new(),
            comparisons: BTreeMap::new(),
            done: vec![
                CompletedStep::of("secret created", "shop_db"),
                CompletedStep::of("service created", "shop_web"),
            ],
            kept: Vec::new(),
            unfinished: Vec::new(),
            with_login: false,
        };
        let left = [Step::RemoveService("shop_old".into()), Step::KeepSecret("shop_key".into())];
        assert_eq!(
            work.stopped(Report::failure("no leader"), &left).message,
            "no leader\ndone: secret created shop_db, service created shop_web\nnot done: remove service shop_old"
        );
    }
}
