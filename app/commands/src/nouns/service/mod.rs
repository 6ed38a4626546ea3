//! `wardroom service`: creates and inspects services; other subcommands have their own files.

pub mod edit;
pub mod image;
mod inspect_pretty;
pub mod list;
pub mod logs;
pub mod remove;
mod retry_on_conflict;
pub mod update;

use serde_json::json;
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self};
use wardroom_report::Report;
use wardroom_spec::compose::Problems;
use wardroom_view::format::count;
use wardroom_view::format::service_name;

use crate::arguments::{Inspect, ServiceCreate};
use crate::batch;
use crate::connection::endpoint;
use crate::follow::service::{ServiceChange, ServiceWatch};
use crate::inspect;
use crate::output::Ask;
use crate::output::Plan;
use crate::requests::service::{create_spec, parse_options};
use crate::session::Session;

pub async fn create(create: &ServiceCreate, session: &mut Session) -> Result<(), Report> {
    let mut spec = create_spec::spec(create)?;
    let name = spec.name.clone();
    create.settings.notes.iter().for_each(|note| session.output.note(note));
    let options = &create.image;
    let run = spec.run.get_or_insert_default();
    let mut problems = Problems::default();
    let in_files =
        parse_options::env_files(&create.env_files, &session.input, &|name| std::env::var(name).ok(), &mut problems)?;
    let warnings = problems.warnings();
    warnings.for_each(|warning| session.output.note(&warning));
    run.env = parse_options::last_of_each([in_files, std::mem::take(&mut run.env)].concat());
    if !session.approve(Ask::Never, creation_plan(&spec, session)).await? {
        return Ok(());
    }
    let run = spec.run.get_or_insert_default();
    let login = options.with_registry_auth.then(|| image::registry_login(&run.image, &endpoint::environment));
    let login = login.transpose()?.flatten();
    if !options.no_resolve_image {
        image::resolve(run, "", login.as_ref(), session).await;
    }
    session.note_granted(&spec.grants).await;
    let message = v1::CreateServiceRequest { registry_login: login, spec: Some(spec), ..Default::default() };
    let response = session.call(message).await?;
    session.output.line_before_end(&response.id)?;
    let change = ServiceChange { service_id: response.id.clone(), index: response.index, before: None };
    let outcome = update::outcome_of(&change, &create.waiting, &mut ServiceWatch::default(), session).await;
    update::print_result(json!({ "id": response.id, "name": name, "index": response.index }), outcome, session)
}

async fn creation_plan(spec: &v1::ServiceSpec, session: &Session) -> Result<Plan, Report> {
    let name = &spec.name;
    let mut plan = Plan::new(format!("New service {name}"), "create it", name);
    let tasks = if spec.global { "one task on every node".to_owned() } else { count(spec.replicas, "task") };
    // The name may be a random one, which differs in the next run.
    plan.step(PlanAction::Create, "service", format!("{name}, with {tasks}"));
    for grant in &spec.grants {
        plan.step(PlanAction::Create, &grant.secret_name, format!("in each task as {}", grant.target));
    }
    if !session.nodes().await?.iter().any(|node| node.runs_tasks && node.state() == v1::NodeState::Ready) {
        plan.warn("no node that runs tasks is ready");
    }
    if session.find::<v1::Service>(name).await.is_ok_and(|found| service_name(&found).eq_ignore_ascii_case(name)) {
        plan.refuse(format!("the name {name} is taken"));
        return Ok(plan);
    }
    let objects = v1::CheckDeploymentRequest { secrets: Vec::new(), services: vec![spec.clone()] };
    plan.is_checked = session.check_objects(objects).await?;
    Ok(plan)
}

pub async fn inspect(inspect: &Inspect, session: &mut Session) -> Result<(), Report> {
    if inspect.pretty && !session.output.is_json() {
        return inspect_pretty::services(&inspect.of.references, session).await;
    }
    batch::inspect(&inspect.of.references, false, session, async |session, reference| {
        Ok(inspect::service::service(&session.look_up::<v1::Service>(reference).await?))
    })
    .await
}
