//! `wardroom stack rm`: removes the services of a stack, then its secrets and networks. If one of them cannot be
//! removed, the command still removes the others.

use serde_json::{Value, json};
use wardroom_api::v1;
use wardroom_api::v1::PlanAction;
use wardroom_docker::earlier_values::last_deployed_version;
use wardroom_report::{Exit, Report};
use wardroom_spec::config_name::{CONFIG_PREFIX, display_name};
use wardroom_view::Backend;
use wardroom_view::format::{count, service_name};

use super::{belongs_to_stack, check_name, services_and_secrets};
use crate::batch;
use crate::nouns::secret::requests::external_source_settings;
use crate::nouns::secret::unconfirmed_copies::{self, RemovedSecret};
use crate::nouns::{secret, service};
use crate::output::Plan;
use crate::output::{Ask, PlanRefusal};
use crate::session::{Calls, Session};

pub const ONLY_COPY_REASON: &str =
    "its value is not from the stack's file, and may exist nowhere else; to destroy it, use `secret rm`";

/// Whether neither a new deployment nor a source would bring the secret's current value back.
pub fn may_be_only_copy(secret: &v1::Secret) -> bool {
    let deployed = last_deployed_version(secret).max(1);
    let is_rotated =
        secret.current_version().is_some_and(|value| value.number != deployed && value.same_as != deployed);
    let is_supplied = external_source_settings(secret).is_none() && !secret.name.starts_with(CONFIG_PREFIX);
    secret::remove::is_generated(secret) || (is_rotated && is_supplied)
}

pub async fn run(stacks: &[String], session: &mut Session) -> Result<(), Report> {
    for stack in stacks {
        check_name(stack)?;
    }
    let mut removed = Vec::new();
    let outcome =
        batch::for_each(stacks, session, async |session, stack| remove_stack(stack, &mut removed, session).await).await;
    if session.output.is_json() && !session.only_plans() {
        session.output.json(&Value::Array(removed))?;
    }
    outcome
}

/// Removes as much of the stack as possible, and adds a JSON entry to `removed` for each removed object.
async fn remove_stack(stack: &str, removed: &mut Vec<Value>, session: &mut Session) -> Result<(), Report> {
    let (services, secrets) = services_and_secrets(stack, session).await?;
    let ask = Ask::on_terminal_if(secrets.iter().any(may_be_only_copy));
    if session.needs_plan(ask)? {
        let plan = removal_plan(stack, &services, &secrets, session).await?;
        if !session.approve_plan(ask, plan).await? {
            return Ok(());
        }
    }

    let mut errors: Vec<Report> = Vec::new();
    for service in &services {
        let name = service_name(service);
        match remove_service(name, &service.id, session).await {
            Ok(()) => removed.push(json!({ "kind": "service", "name": name, "id": service.id })),
            Err(report) => errors.push(report),
        }
    }
    let mut removed_secrets = Vec::new();
    let is_confirmed = session.check_confirmable().is_ok();
    for secret in &secrets {
        if may_be_only_copy(secret) && !is_confirmed {
            let name = &secret.name;
            session.output.warn(&format!("secret {name} is kept: {ONLY_COPY_REASON}, or `stack rm` with --yes"));
            continue;
        }
        match remove_secret(secret.clone(), session).await {
            Ok(removed_secret) => {
                removed.push(json!({ "kind": "secret", "name": secret.name, "id": secret.id }));
                removed_secrets.push(removed_secret);
            }
            Err(report) => errors.push(report),
        }
    }
    match remove_networks(stack, session).await {
        Ok(networks) if networks.is_empty() && services.is_empty() && secrets.is_empty() => {
            session.output.info(&format!("Nothing found in stack: {stack}"));
            session.output.note("`wardroom stack ls` lists the stacks, and `wardroom service ls` their services");
        }
        Ok(networks) => removed.extend(networks),
        Err(report) => errors.push(report),
    }

    let removal_check = unconfirmed_copies::check_removed(removed_secrets, session).await;
    if errors.is_empty() {
        session.output.done(format!("removed stack {stack}"));
        return removal_check;
    }
    if let Err(report) = removal_check {
        errors.push(report);
    }
    let exit = errors[0].exit;
    let messages: Vec<&str> = errors.iter().map(|report| report.message.as_str()).collect();
    let text = format!("failed to remove some resources from stack: {stack}\n{}", messages.join("\n"));
    Err(Report::new(exit, text).hint("everything else was removed; fix the errors above, then remove the stack again"))
}

/// Plans `stack rm`, and has the managers check its calls in a dry run. If something can't be removed, the plan has a
/// warning about it and records the error that the command will end with.
async fn removal_plan(
    stack: &str,
    services: &[v1::Service],
    secrets: &[v1::Secret],
    session: &Session,
) -> Result<Plan, Report> {
    let view = session.view_for_plan(secret::remove::PLAN_KINDS).await?;
    let contents = describe_contents(services, secrets);
    let mut plan = Plan::new(format!("Remove the stack {stack}: {contents}"), "remove it", stack);

    service::remove::add_to_plan(services, secrets, &view, &mut plan);
    let mut calls = Calls::default();
    for service in services {
        calls.push(&v1::RemoveServiceRequest { reference: service.id.clone() });
    }

    let mut obstacles = Vec::new();
    for stack_secret in secrets {
        let name = display_name(&stack_secret.name);
        let users = secret::remove::remaining_users(stack_secret, services, &view).join(", ");
        if !users.is_empty() {
            plan.step(PlanAction::Keep, name, format!("also used by {users}"));
            obstacles.push(PlanRefusal::InUse { name, services: &users }.to_string());
        } else if let Some(text) = secret::remove::unretired_key_message(stack_secret) {
            plan.step(PlanAction::Keep, name, "has a key that still works");
            obstacles.push(format!("{text}, so {name} cannot be removed yet"));
        } else {
            secret::remove::add_to_plan(stack_secret, &view, &mut plan);
        }
        calls.push(&v1::RemoveSecretRequest { reference: stack_secret.id.clone() });
    }

    let networks = match &view.cluster {
        Some(cluster) => network_names(cluster, stack),
        None => Vec::new(),
    };
    for name in &networks {
        plan.step(PlanAction::Destroy, name, "a network");
    }
    if !networks.is_empty() {
        calls.push(&v1::UpdateClusterRequest { network_rm: networks, ..Default::default() });
    }

    match session.rehearse(calls).await {
        Ok(is_checked) => plan.is_checked = is_checked,
        Err(refusal) if refusal.exit != Exit::Conflict => return Err(refusal),
        // A conflict is expected if we have found an obstacle ourselves. Otherwise the managers have found a new one.
        Err(refusal) if obstacles.is_empty() => obstacles.push(refusal.message),
        Err(_) => plan.is_checked = true,
    }
    // Something that can't be removed only causes a warning, and doesn't make us refuse the plan. Like Docker, the
    // command removes as much as it can.
    for obstacle in &obstacles {
        plan.warn(format!("{obstacle}: everything else will be removed, and then the command will fail"));
    }
    if !obstacles.is_empty() {
        let text = format!("stack {stack} cannot be removed completely: {}", obstacles.join("; "));
        plan.failure = Some(Report::new(Exit::Conflict, text).hint("fix the cause, then check the plan again"));
    }
    if plan.effects.steps.is_empty() {
        plan.warn(format!("the stack {stack} has no services and no secrets"));
    }
    Ok(plan)
}

/// Counts the objects of a stack, for example `2 services, 1 secret`.
fn describe_contents(services: &[v1::Service], secrets: &[v1::Secret]) -> String {
    let configs = secrets.iter().filter(|secret| secret.name.starts_with(CONFIG_PREFIX)).count();
    let mut parts = Vec::new();
    for (number, noun) in [(services.len(), "service"), (secrets.len() - configs, "secret"), (configs, "config")] {
        if number > 0 {
            parts.push(count(number, noun));
        }
    }
    if parts.is_empty() { "empty".to_owned() } else { parts.join(", ") }
}

/// Returns the names of the cluster's networks that belong to the stack.
fn network_names(cluster: &v1::Cluster, stack: &str) -> Vec<String> {
    let mut names = Vec::new();
    for entry in &cluster.networks {
        if entry.network.as_ref().is_some_and(|network| belongs_to_stack(&network.labels, stack)) {
            names.push(entry.name.clone());
        }
    }
    names
}

/// Removes the networks that `docker stack deploy` has created for a stack, and returns a JSON entry for each.
///
/// Networks that come from `wardroom stack deploy` aren't handled here. They are part of the service specs, so the
/// workers remove them.
async fn remove_networks(stack: &str, session: &mut Session) -> Result<Vec<Value>, Report> {
    let networks = if session.target.capabilities().backend == Backend::DockerSwarm {
        let engine = session.target.engine()?;
        wardroom_docker::remove_stack_networks(&engine, stack)
            .await
            .map_err(|error| Report::failure(error.to_string()))?
    } else {
        let names = network_names(&session.cluster().await?, stack);
        if !names.is_empty() {
            let message = v1::UpdateClusterRequest { network_rm: names.clone(), ..Default::default() };
            session.call(message).await?;
        }
        // The result is pairs of id and name. In a wardroom cluster, the name serves as the id.
        names.into_iter().map(|name| (name.clone(), name)).collect()
    };
    for (_, name) in &networks {
        session.output.line_before_end(&format!("Removing network {name}"))?;
    }
    Ok(networks.iter().map(|(id, name)| json!({ "kind": "network", "name": name, "id": id })).collect())
}

/// Removes a service, and prints the same progress line as Docker.
pub async fn remove_service(name: &str, reference: &str, session: &mut Session) -> Result<(), Report> {
    session.output.line_before_end(&format!("Removing service {name}"))?;
    let removed = session.call(v1::RemoveServiceRequest { reference: reference.to_owned() }).await;
    removed.map(drop).map_err(|error| Report::from(error).with_context(format!("failed to remove service {name}")))
}

/// Removes a secret, and prints the same progress line as Docker.
pub async fn remove_secret(secret: v1::Secret, session: &mut Session) -> Result<RemovedSecret, Report> {
    session.output.line_before_end(&format!("Removing secret {}", secret.name))?;
    let removed = RemovedSecret::remove(secret.clone(), &secret.id, session).await;
    removed.map_err(|error| Report::from(error).with_context(format!("failed to remove secret {}", secret.name)))
}
