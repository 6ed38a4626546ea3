//! `wardroom service`: creates, inspects and removes services; other subcommands have their own files.

pub mod image;
mod inspect_pretty;
pub mod list;
pub mod logs;
mod retry_on_conflict;
pub mod update;

use serde_json::json;
use wardroom_api::v1::{self, Kind};
use wardroom_report::Report;
use wardroom_spec::compose::Problems;

use crate::arguments::{Inspect, ServiceCreate};
use crate::batch;
use crate::connection::endpoint;
use crate::follow::service::{ServiceChange, ServiceWatch};
use crate::inspect;
use crate::requests::service::{create_spec, parse_options};
use crate::session::Session;

pub async fn create(create: &ServiceCreate, session: &mut Session) -> Result<(), Report> {
    let mut spec = create_spec::spec(create)?;
    let name = spec.name.clone();
    create.settings.notes.iter().for_each(|note| session.output.info(note));
    let options = &create.image;
    let run = spec.run.get_or_insert_default();
    let mut problems = Problems::default();
    let in_files = parse_options::env_files(&create.env_files, &|name| std::env::var(name).ok(), &mut problems)?;
    let warnings = problems.warnings();
    warnings.for_each(|warning| session.output.note(&warning));
    run.env = parse_options::last_of_each([in_files, std::mem::take(&mut run.env)].concat());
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

pub async fn inspect(inspect: &Inspect, session: &mut Session) -> Result<(), Report> {
    if inspect.pretty && !session.output.is_json() {
        return inspect_pretty::services(&inspect.of.references, session).await;
    }
    batch::inspect(&inspect.of.references, false, session, async |session, reference| {
        Ok(inspect::service::service(&session.look_up::<v1::Service>(reference).await?))
    })
    .await
}

pub async fn remove(references: &[String], session: &mut Session) -> Result<(), Report> {
    batch::change(references, session, async |session, reference| {
        let message = v1::RemoveServiceRequest { reference: reference.to_owned() };
        session.call_about(message, Kind::Service, reference).await.map(|answer| answer.id)
    })
    .await
}
