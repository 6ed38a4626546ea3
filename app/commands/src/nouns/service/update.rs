//! `wardroom service update`, `rollback` and `scale`: change a service, and wait for the result.

use std::cell::RefCell;

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_report::Report;
use wardroom_view::Backend;
use wardroom_view::format::count;
use wardroom_view::format::service_name;
use wardroom_view::plan_text::GrantEdit;

use super::image;
use super::retry_on_conflict::update_with_retry;
use crate::arguments::Waiting;
use crate::follow::Verbosity;
use crate::follow::change::Watch;
use crate::follow::service::ServiceChange;
use crate::nouns::service::ReloadHook;
use crate::nouns::service::image::ImageOptions;
use crate::nouns::service::requests::scale::{parse_scale, with_replicas};
use crate::nouns::service::requests::update_spec;
use crate::nouns::service::settings::GivenSettings;
use crate::output::Ask;
use crate::output::Plan;
use crate::session::Session;
use crate::{batch, follow};

#[derive(Debug, Default, Args)]
pub struct ServiceUpdate {
    #[command(flatten)]
    pub changes: SpecChanges,
    /// Replace the tasks even if nothing has changed
    #[arg(long)]
    pub force: bool,
    /// Roll back to the previous configuration
    #[arg(long)]
    pub rollback: bool,
    #[command(flatten)]
    pub waiting: Waiting,
    /// Id, name or unique id prefix
    #[arg(value_name = "SERVICE")]
    pub reference: String,
}

/// The changes of a spec.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct SpecChanges {
    /// Remove a secret, by name or id (repeatable)
    #[arg(long, value_name = "SECRET")]
    pub secret_rm: Vec<String>,
    /// Set the command of a process, or the arguments of a container
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    pub args: Option<String>,
    /// Swarm executor: also replace the values of secrets that already exist in the Docker Swarm
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub take_over: Option<bool>,
    #[command(flatten)]
    pub image: ImageOptions,
    #[command(flatten)]
    pub settings: GivenSettings<true>,
    #[command(flatten)]
    pub reload: ReloadHook,
}

#[derive(Debug, Args)]
pub struct ServiceRollback {
    #[command(flatten)]
    pub waiting: Waiting,
    /// Id, name or unique id prefix
    #[arg(value_name = "SERVICE")]
    pub reference: String,
}

#[derive(Debug, Args)]
pub struct ServiceScale {
    /// Return without waiting for the tasks to start
    #[arg(short, long)]
    pub detach: bool,
    /// Service and replica count, e.g. web=3
    #[arg(value_name = "SERVICE=REPLICAS", required = true)]
    pub sizes: Vec<String>,
}

/// `service update`: applies the options to the service's spec, and waits for the tasks unless detached.
pub async fn update(update: &ServiceUpdate, session: &mut Session) -> Result<(), Report> {
    if update.rollback {
        return roll_back_by_update(update, session).await;
    }
    let mut removed_secrets = Vec::with_capacity(update.changes.secret_rm.len());
    for reference in &update.changes.secret_rm {
        removed_secrets.push(session.secret(reference).await?);
    }

    let options = &update.changes.image;
    let credentials = image::credentials(options, &update.reference, session).await?;
    let new_image = new_image(options, credentials.as_ref(), session).await;

    // `edit_spec` runs again whenever another client's update forces a retry. We only want to print the notes from its
    // last run, so each run replaces them.
    let notes = RefCell::new(Vec::new());
    let edit_spec = |spec: &v1::ServiceSpec, revoked: &[v1::Grant]| {
        let changed = update_spec::apply_update(update, spec, &removed_secrets, revoked)?;
        notes.replace(changed.notes);
        let mut spec = changed.spec;
        if let Some(image) = &new_image {
            spec.run.get_or_insert_default().image.clone_from(image);
        }
        Ok(spec)
    };
    // Box the future, because it holds a session and a spec and would otherwise take up too much stack.
    let accepted = Box::pin(update_with_retry(
        session,
        &update.reference,
        |service, edits| update_plan(update, service_name(service), edits),
        credentials,
        edit_spec,
    ))
    .await?;
    for note in notes.take() {
        session.output.note(&note);
    }

    let Some(change) = accepted else { return Ok(()) };
    session.output.line_before_end(&update.reference)?;
    let outcome = wait_for_outcome(&change, &update.waiting, &mut Watch::default(), session).await;
    print_result(document(&change), outcome, session)
}

/// Returns the image from `--image`, if any. It is pinned to a digest if possible, unless `--no-resolve-image` is set.
async fn new_image(
    options: &ImageOptions,
    credentials: Option<&v1::Confidential>,
    session: &mut Session,
) -> Option<String> {
    let image = options.image.clone().filter(|image| !image.is_empty())?;
    let mut run = v1::RunSpec { executor: v1::Executor::Container.into(), image, ..v1::RunSpec::default() };
    if !options.no_resolve_image {
        image::resolve(&mut run, image::NO_CURRENT_IMAGE, credentials, session).await;
    }
    Some(run.image)
}

fn update_plan(update: &ServiceUpdate, name: &str, edits: &[GrantEdit]) -> Plan {
    let (title, verb) = match edits {
        [only] if only.is_added => (format!("Grant {} to {name}", only.grant.secret_name), "grant it"),
        [only] => (format!("Take {} from {name}", only.grant.secret_name), "take it away"),
        _ if update.force => (format!("Replace every task of {name}"), "restart it"),
        _ => (format!("Change {name}"), "change it"),
    };
    Plan::new(title, verb, name)
}

/// Implements `service update --rollback`, Docker's second form of `service rollback`.
async fn roll_back_by_update(update: &ServiceUpdate, session: &mut Session) -> Result<(), Report> {
    let has_other_changes = update.changes != SpecChanges::default() || update.force;
    if has_other_changes {
        return Err(Report::usage("other flags may not be combined with --rollback")
            .hint("roll back first, then make the other changes"));
    }
    let rollback = ServiceRollback { waiting: update.waiting.clone(), reference: update.reference.clone() };
    roll_back(&rollback, session).await
}

pub async fn roll_back(rollback: &ServiceRollback, session: &mut Session) -> Result<(), Report> {
    let before = session.service(&rollback.reference).await?;
    let name = service_name(&before);
    let mut message = v1::RollbackServiceRequest { reference: before.id.clone(), ..Default::default() };
    let plan =
        Plan::new(format!("Roll {name} back to its previous settings"), "roll it back", name).with_kind(Kind::Service);
    let hook = before.previous_spec.as_ref().and_then(v1::ServiceSpec::reload_hook);
    let specs = before.previous_spec.iter().zip(&before.spec);
    let may_move = specs.clone().any(|(previous, current)| previous.constraints != current.constraints);
    let warnings = specs.flat_map(|(previous, current)| previous.update_warnings(current)).collect();
    let plan = Plan { may_stop_services: may_move || hook.is_some_and(v1::Reload::restarts), warnings, ..plan };
    if !session.approve_request(Ask::Never, &mut message, plan).await? {
        return Ok(());
    }
    let answer = session.call_about(message, Kind::Service, &rollback.reference).await?;
    // On a Docker Swarm, going back to the previous spec can also bring back old versions of secrets. Print the plan's
    // warnings, so that the user learns of that.
    if session.target.capabilities().backend == Backend::DockerSwarm
        && let Some(plan) = &answer.plan
    {
        for warning in &plan.checks {
            session.output.note(&warning.text);
        }
    }
    session.output.line_before_end(&rollback.reference)?;
    let change = ServiceChange { service_id: answer.id, index: answer.index, before: before.update_status };
    let outcome = wait_for_outcome(&change, &rollback.waiting, &mut Watch::default(), session).await;
    print_result(document(&change), outcome, session)
}

/// `service scale`: changes the number of replicas of each service, and then waits for all of them. A failure for one
/// service doesn't stop the others.
pub async fn scale(scale: &ServiceScale, session: &mut Session) -> Result<(), Report> {
    let sizes = scale.sizes.iter().map(|text| parse_scale(text)).collect::<Result<Vec<_>, _>>()?;
    let mut scaled = Vec::new();
    let mut errors = Vec::new();
    for (reference, replicas) in sizes {
        match Box::pin(set_replicas(reference, replicas, session)).await {
            // The change was only planned.
            Ok(None) => {}
            Ok(Some(change)) => {
                if !session.output.is_json() {
                    session.output.line(&format!("{reference} scaled to {replicas}"))?;
                }
                scaled.push(change);
            }
            Err(report) => errors.push(report),
        }
    }
    session.output.flush()?;

    let waiting = Waiting { detach: scale.detach, quiet: false };
    let mut watch = Watch::default();
    let mut documents = Vec::new();
    for change in &scaled {
        let outcome = wait_for_outcome(change, &waiting, &mut watch, session).await;
        documents.push(follow::service::with_outcome(document(change), outcome.as_ref()));
        if let Some(result) = outcome {
            batch::collect_error(&mut errors, result)?;
        }
    }
    if session.output.is_json() && !session.only_plans() {
        session.output.json(&Value::Array(documents))?;
    }
    batch::combine_errors(errors)
}

/// Scales one service, without waiting for its tasks. Returns `None` if the change was only planned.
async fn set_replicas(reference: &str, replicas: u32, session: &Session) -> Result<Option<ServiceChange>, Report> {
    update_with_retry(
        session,
        reference,
        |service, _| scale_plan(service, replicas),
        None,
        |spec, _| with_replicas(spec, replicas),
    )
    .await
}

fn scale_plan(service: &v1::Service, replicas: u32) -> Plan {
    let name = service_name(service);
    let tasks = count(replicas, "task");
    let plan = Plan::new(format!("Scale {name} to {tasks}"), "scale it", name);
    match &service.spec {
        Some(spec) if spec.replicas == replicas => plan.caution(format!("{name} already has {tasks}")),
        _ => plan,
    }
}

/// Reports that the cluster has accepted a change to a service, and waits until it is rolled out. Returns `None` if the
/// command does not wait, as with `--detach`.
pub async fn wait_for_outcome(
    change: &ServiceChange,
    waiting: &Waiting,
    watch: &mut Watch,
    session: &mut Session,
) -> Option<Result<(), Report>> {
    session.output.accepted(change.index, change.change());
    let verbosity = Verbosity::quiet_if(waiting.quiet);
    if !session.waits(waiting.detach) {
        let command = format!("wardroom service ps {}", change.service_id);
        follow::service::note_accepted(session, &command, verbosity);
        return None;
    }
    Some(follow::service::wait(change, watch, verbosity, session).await)
}

fn document(change: &ServiceChange) -> Value {
    json!({ "id": change.service_id, "index": change.index })
}

/// Prints the JSON document if the format is JSON, even if the change failed. Then returns the outcome.
pub fn print_result(document: Value, outcome: Option<Result<(), Report>>, session: &mut Session) -> Result<(), Report> {
    if session.output.is_json() {
        session.output.json(&follow::service::with_outcome(document, outcome.as_ref()))?;
    }
    outcome.unwrap_or(Ok(()))
}
