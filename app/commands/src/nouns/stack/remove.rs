//! `wardroom stack rm`: removes the services of a stack, then its secrets and networks. If one cannot be removed, the
//! others still are.

use serde_json::{Value, json};
use wardroom_api::v1;
use wardroom_api::v1::PlanAction;
use wardroom_report::{Exit, Report};
use wardroom_spec::config_name::{CONFIG, shown};
use wardroom_view::Backend;
use wardroom_view::format::{count, service_name};

use super::{check_name, is_of, members};
use crate::batch;
use crate::nouns::secret::unconfirmed_copies::{self, RemovedSecret};
use crate::nouns::{secret, service};
use crate::output::Plan;
use crate::output::{Ask, PlanRefusal};
use crate::session::{Calls, Session};

pub async fn run(stacks: &[String], session: &mut Session) -> Result<(), Report> {
    stacks.iter().try_for_each(|stack| check_name(stack))?;
    let mut removed = Vec::new();
    let outcome = batch::each(stacks, session, async |session, stack| one(stack, &mut removed, session).await).await;
    if session.output.is_json() && !session.only_plans() {
        session.output.json(&Value::Array(removed))?;
    }
    outcome
}

async fn one(stack: &str, removed: &mut Vec<Value>, session: &mut Session) -> Result<(), Report> {
    let (services, secrets) = members(stack, session).await?;
    let ask = Ask::on_terminal_if(secrets.iter().any(secret::remove::is_generated));
    if session.needs_plan(ask)? && !session.approve_plan(ask, plan(stack, &services, &secrets, session).await?).await? {
        return Ok(());
    }
    let mut failed: Vec<Report> = Vec::new();
    for (name, id) in services.iter().map(|service| (service_name(service), &service.id)) {
        match service(name, id, session).await {
            Ok(()) => removed.push(json!({ "kind": "service", "name": name, "id": id })),
            Err(report) => failed.push(report),
        }
    }
    let mut removed_secrets = Vec::new();
    for member in &secrets {
        match secret(member.clone(), session).await {
            Ok(gone) => {
                removed.push(json!({ "kind": "secret", "name": member.name, "id": member.id }));
                removed_secrets.push(gone);
            }
            Err(report) => failed.push(report),
        }
    }
    match networks(stack, session).await {
        Ok(networks) if networks.is_empty() && services.is_empty() && secrets.is_empty() => {
            session.output.info(&format!("Nothing found in stack: {stack}"));
            session.output.note("`wardroom stack ls` lists the stacks, and `wardroom service ls` their services");
        }
        Ok(networks) => removed.extend(networks),
        Err(report) => failed.push(report),
    }
    let left = unconfirmed_copies::check_removed(removed_secrets, session).await;
    if failed.is_empty() {
        session.output.done(format!("removed stack {stack}"));
        return left;
    }
    failed.extend(left.err());
    let exit = failed.first().map_or(Exit::Failure, |report| report.exit);
    let messages: Vec<&str> = failed.iter().map(|report| report.message.as_str()).collect();
    let text = format!("failed to remove some resources from stack: {stack}\n{}", messages.join("\n"));
    Err(Report::new(exit, text).hint("everything else was removed; fix the errors above, then remove the stack again"))
}

async fn plan(
    stack: &str,
    services: &[v1::Service],
    secrets: &[v1::Secret],
    session: &Session,
) -> Result<Plan, Report> {
    let view = session.view_for_plan(secret::remove::PLAN_KINDS).await?;
    let configs = secrets.iter().filter(|member| member.name.starts_with(CONFIG)).count();
    let parts = [(services.len(), "service"), (secrets.len() - configs, "secret"), (configs, "config")];
    let size: Vec<String> =
        parts.iter().filter(|(number, _)| *number > 0).map(|(number, noun)| count(*number, noun)).collect();
    let size = if size.is_empty() { "empty".to_owned() } else { size.join(", ") };
    let mut plan = Plan::new(format!("Remove the stack {stack}: {size}"), "remove it", stack);
    service::remove::add_to_plan(services, secrets, &view, &mut plan);
    let mut calls = Calls::default();
    for service in services {
        calls.push(&v1::RemoveServiceRequest { reference: service.id.clone() });
    }
    let mut obstacles = Vec::new();
    for member in secrets {
        let name = shown(&member.name);
        let users = secret::remove::remaining_users(member, services, &view).join(", ");
        if !users.is_empty() {
            plan.step(PlanAction::Keep, name, format!("also used by {users}"));
            obstacles.push(PlanRefusal::InUse { name, services: &users }.to_string());
        } else if let Some(text) = secret::remove::working_key(member) {
            plan.step(PlanAction::Keep, name, "has a key that still works");
            obstacles.push(format!("{text}, so {name} cannot be removed yet"));
        } else {
            secret::remove::add_to_plan(member, &view, &mut plan);
        }
        calls.push(&v1::RemoveSecretRequest { reference: member.id.clone() });
    }
    let networks = view.cluster.as_ref().map(|cluster| network_names(cluster, stack)).unwrap_or_default();
    for name in &networks {
        plan.step(PlanAction::Destroy, name, "a network");
    }
    if !networks.is_empty() {
        calls.push(&v1::UpdateClusterRequest { network_rm: networks, ..Default::default() });
    }
    match session.rehearse(calls).await {
        Ok(is_checked) => plan.is_checked = is_checked,
        Err(refusal) if refusal.exit != Exit::Conflict => return Err(refusal),
        Err(refusal) if obstacles.is_empty() => obstacles.push(refusal.message),
        Err(_) => plan.is_checked = true,
    }
    // These are no refusals: like Docker, the command removes all that it can.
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

fn network_names(cluster: &v1::Cluster, stack: &str) -> Vec<String> {
    let own = cluster
        .networks
        .iter()
        .filter(|created| created.network.as_ref().is_some_and(|network| is_of(&network.labels, stack)));
    own.map(|network| network.name.clone()).collect()
}

/// Removes the networks that `docker stack deploy` has created for a stack. Those of `wardroom stack deploy` belong to
/// its services, and the workers remove them.
async fn networks(stack: &str, session: &mut Session) -> Result<Vec<Value>, Report> {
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
        names.into_iter().map(|name| (name.clone(), name)).collect()
    };
    for (_, name) in &networks {
        session.output.line_before_end(&format!("Removing network {name}"))?;
    }
    Ok(networks.iter().map(|(id, name)| json!({ "kind": "network", "name": name, "id": id })).collect())
}

/// Removes a service, with Docker's message.
pub async fn service(name: &str, reference: &str, session: &mut Session) -> Result<(), Report> {
    session.output.line_before_end(&format!("Removing service {name}"))?;
    let removed = session.call(v1::RemoveServiceRequest { reference: reference.to_owned() }).await;
    removed.map(drop).map_err(|error| Report::from(error).after(format!("failed to remove service {name}")))
}

/// Removes a secret, with Docker's message.
pub async fn secret(secret: v1::Secret, session: &mut Session) -> Result<RemovedSecret, Report> {
    session.output.line_before_end(&format!("Removing secret {}", secret.name))?;
    let removed = RemovedSecret::remove(secret.clone(), &secret.id, session).await;
    removed.map_err(|error| Report::from(error).after(format!("failed to remove secret {}", secret.name)))
}
