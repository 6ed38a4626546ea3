//! `wardroom service`: creates, inspects and removes services; other subcommands have their own files.

pub mod create_spec;
pub mod image;
mod inspect_pretty;
pub mod list;
pub mod logs;
mod parse_options;
mod retry_on_conflict;
pub mod update;
pub mod update_spec;
pub use parse_options::{OF_PROGRAMS, expand_ports, is_of_containers, join, range, short_ports};

use serde_json::json;
use wardroom_api::v1::{self, Kind};
use wardroom_report::Report;

use crate::arguments::{Inspect, ServiceCreate};
use crate::compose::Problems;
use crate::follow_service::Change;
use crate::{Session, batch, connect, inspect_service};

pub async fn create(create: &ServiceCreate, session: &mut Session) -> Result<(), Report> {
    let mut spec = create_spec::spec(create)?;
    let name = spec.name.clone();
    create.settings.notes.iter().for_each(|note| session.output.note(note));
    let options = &create.image;
    let run = spec.run.get_or_insert_default();
    let mut problems = Problems::default();
    let in_files = parse_options::env_files(&create.env_files, &|name| std::env::var(name).ok(), &mut problems)?;
    let remarks = problems.remarks();
    remarks.for_each(|remark| session.output.note(&format!("note: {remark}")));
    run.env = parse_options::last_of_each([in_files, std::mem::take(&mut run.env)].concat());
    let login = options.with_registry_auth.then(|| image::registry_login(&run.image, &connect::environment));
    let login = login.transpose()?.flatten();
    if !options.no_resolve_image {
        image::resolve(run, "", login.as_ref(), session).await;
    }
    session.note_granted(&spec.grants).await;
    let message = v1::CreateServiceRequest { registry_login: login, spec: Some(spec), ..Default::default() };
    let made = session.call(message).await?;
    session.output.line_before_end(&made.id)?;
    let change = Change { service_id: made.id.clone(), index: made.index, before: None };
    let outcome = update::outcome_of(&change, &create.waiting, session).await;
    update::tell(json!({ "id": made.id, "name": name, "index": made.index }), outcome, session)
}

pub async fn inspect(inspect: &Inspect, session: &mut Session) -> Result<(), Report> {
    if inspect.pretty && !session.output.is_json() {
        return inspect_pretty::services(&inspect.of.references, session).await;
    }
    batch::inspect(&inspect.of.references, false, session, async |session, reference| {
        Ok(inspect_service::service(&session.look_up::<v1::Service>(reference).await?))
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

#[cfg(test)]
mod tests;
