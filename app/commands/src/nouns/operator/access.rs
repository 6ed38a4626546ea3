//! `wardroom secret access` and `wardroom operator inspect`: say who can read what, in both directions.

use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterView, Word};
use wardroom_report::Report;
use wardroom_view::access::history::{self, Reader, Span};
use wardroom_view::access::{self, Reach, Way};
use wardroom_view::format::{count, service_name};
use wardroom_view::members;

use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::time;

async fn read(session: &Session) -> Result<ClusterView, Report> {
    session.view_with("teams", &[Kind::Cluster, Kind::Teams, Kind::Monitoring, Kind::Operator, Kind::Service]).await
}

pub async fn of_secret(reference: &str, session: &mut Session) -> Result<(), Report> {
    let view = read(session).await?;
    let secret = session.secret(reference).await?;
    let readers = access::readers(&view, &secret);
    let former = former_readers(&view, &secret);
    let owner = access::owner(&view, &secret.name).map(|team| &team.name);
    let mut services: Vec<&str> = view.services_granted(&secret.id).map(service_name).collect();
    services.sort_unstable();
    if session.output.is_json() {
        let reader = |(operator, way): &(&v1::Operator, Way<'_>)| {
            json!({
                "name": operator.name, "role": operator.role().word(), "team": operator.team,
                "can": way.rights(operator), "why": way.reason(),
            })
        };
        return session.output.json(&json!({
            "secret": secret.name,
            "team": owner,
            "services": services,
            "operators": readers.iter().map(reader).collect::<Value>(),
            "former_operators": former.iter().map(crate::nouns::secret::exposure::reader).collect::<Value>(),
            "also": access::unnamed_admins(&view),
        }));
    }
    let table = Table::with_rows(&readers)
        .column("WHO", |(operator, _)| &operator.name)
        .column("ROLE", |(operator, _)| operator.role().word())
        .column("TEAM", |(operator, _)| &operator.team)
        .column("CAN", |(operator, way)| way.rights(operator))
        .column("WHY", |(_, way)| way.reason())
        .build();
    session.output.table(&table)?;
    session.output.flush()?;
    let owner = owner.map_or("No team".to_owned(), |team| format!("Team {team}"));
    session.output.info(&format!(
        "{owner} owns {}. The following also have admin access: {}.",
        secret.name,
        access::unnamed_admins(&view)
    ));
    if !former.is_empty() {
        let former: Vec<String> = former.iter().map(Reader::text).collect();
        session.output.info(&format!("Previously able to read the current value: {}.", former.join(", ")));
    }
    if !services.is_empty() {
        session
            .output
            .info(&format!("Root on a node can read the secret while the node runs {}.", services.join(", ")));
    }
    Ok(())
}

/// The operators who could read the current value, and no longer can.
fn former_readers(view: &ClusterView, secret: &v1::Secret) -> Vec<Reader> {
    let first = secret.current_version().and_then(|current| secret.versions_with_value_of(current).next());
    let Some(first) = first else { return Vec::new() };
    let mut readers = history::readers(view, secret, Span::since(first.created_at_ms), time::now_ms());
    readers.retain(|reader| reader.is_former);
    readers
}

pub async fn of_operator(reference: &str, session: &mut Session) -> Result<(), Report> {
    let view = read(session).await?;
    let operator: v1::Operator = session.explained(session.find(reference).await, Kind::Operator, reference).await?;
    let mut secrets = session.secrets().await?;
    secrets.sort_by(|a, b| natural_order(&a.name, &b.name));
    let reach = Reach::of(&view, &operator);
    let reached: Vec<(&v1::Secret, Way<'_>)> = secrets.iter().filter_map(|it| Some((it, reach.way(it)?))).collect();
    if session.output.is_json() {
        let entry = |(secret, way): &(&v1::Secret, Way<'_>)| {
            let rights = way.rights(&operator);
            json!({ "secret": secret.name, "can": rights, "why": way.reason() })
        };
        let mut document = super::list::document(&operator);
        document["reaches"] = reached.iter().map(entry).collect();
        return session.output.json(&document);
    }
    let team = access::team_of(&view, &operator);
    let team =
        team.map_or("without a team".to_owned(), |it| format!("in team {} ({})", it.name, it.patterns.join(" ")));
    let comes_with = members::comes_in_with(&operator);
    session.output.line(&format!(
        "{} has the role {} {team}, and authenticates with {comes_with}.",
        operator.name,
        operator.role().word()
    ))?;
    session.output.line(&format!("Can read {} of {}.", reached.len(), count(secrets.len(), "secret")))?;
    if reached.iter().all(|(_, way)| matches!(way, Way::Role(_))) && operator.role() != v1::OperatorRole::Viewer {
        return Ok(());
    }
    let table = Table::with_rows(&reached)
        .column("SECRET", |(secret, _)| &secret.name)
        .column("CAN", |(_, way)| way.rights(&operator))
        .column("WHY", |(_, way)| way.reason())
        .build();
    session.output.line("")?;
    session.output.table(&table)
}
