//! `wardroom secret access` lists the operators who can read a secret, and `wardroom operator inspect` lists the
//! secrets that an operator can read.

use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterView, Labeled};
use wardroom_report::Report;
use wardroom_view::access::history::{self, Reader, TimeSpan};
use wardroom_view::access::{self, AccessReason, OperatorAccess};
use wardroom_view::format::{count, service_name};
use wardroom_view::members;

use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::time;

async fn read_view(session: &Session) -> Result<ClusterView, Report> {
    session
        .view_requiring("teams", &[Kind::Cluster, Kind::Teams, Kind::Monitoring, Kind::Operator, Kind::Service])
        .await
}

/// `secret access`: prints who can read the secret now, and who was able to read its current value in the past.
pub async fn print_secret_access(reference: &str, session: &mut Session) -> Result<(), Report> {
    let view = read_view(session).await?;
    let secret = session.secret(reference).await?;
    let readers = access::readers(&view, &secret);
    let former = former_readers(&view, &secret);
    let owner = access::owning_team(&view, &secret.name).map(|team| &team.name);
    let mut services: Vec<&str> = view.services_granted(&secret.id).map(service_name).collect();
    services.sort_unstable();

    if session.output.is_json() {
        return session.output.json(&json!({
            "secret": secret.name,
            "team": owner,
            "services": services,
            "operators": readers.iter().map(|(operator, reason)| reader_json(operator, reason)).collect::<Value>(),
            "former_operators": former.iter().map(crate::nouns::secret::exposure::reader_json).collect::<Value>(),
            "also": access::describe_implicit_admins(&view),
        }));
    }

    let table = Table::with_rows(&readers)
        .column("WHO", |(operator, _)| &operator.name)
        .column("ROLE", |(operator, _)| operator.role().label())
        .column("TEAM", |(operator, _)| &operator.team)
        .column("CAN", |(operator, reason)| reason.rights(operator))
        .column("WHY", |(_, reason)| reason.text())
        .build();
    session.output.table(&table)?;
    session.output.flush()?;

    let owner = match owner {
        Some(team) => format!("Team {team}"),
        None => "No team".to_owned(),
    };
    session.output.info(&format!(
        "{owner} owns {}. The following also have admin access: {}.",
        secret.name,
        access::describe_implicit_admins(&view)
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

fn reader_json(operator: &v1::Operator, reason: &AccessReason<'_>) -> Value {
    json!({
        "name": operator.name, "role": operator.role().label(), "team": operator.team,
        "can": reason.rights(operator), "why": reason.text(),
    })
}

/// Returns the operators who were once able to read the secret's current value, but have since lost access.
fn former_readers(view: &ClusterView, secret: &v1::Secret) -> Vec<Reader> {
    let Some(current) = secret.current_version() else { return Vec::new() };
    // An earlier version may have had the same value, so the search starts at the first such version.
    let Some(first) = secret.versions_with_value_of(current).next() else { return Vec::new() };
    let lifetime_of_value = TimeSpan::since(first.created_at_ms);
    let mut readers = history::readers_during(view, secret, lifetime_of_value, time::now_ms());
    readers.retain(|reader| reader.is_former);
    readers
}

/// Prints the operator's role and team, and the secrets that it can read.
pub async fn print_operator_access(reference: &str, session: &mut Session) -> Result<(), Report> {
    let view = read_view(session).await?;
    let operator: v1::Operator =
        session.explain_result(session.find(reference).await, Kind::Operator, reference).await?;
    let mut secrets = session.secrets().await?;
    secrets.sort_by(|a, b| natural_order(&a.name, &b.name));
    let operator_access = OperatorAccess::new(&view, &operator);
    let readable: Vec<(&v1::Secret, AccessReason<'_>)> =
        secrets.iter().filter_map(|secret| Some((secret, operator_access.reason_for(secret)?))).collect();

    if session.output.is_json() {
        let mut document = super::list::document(&operator);
        document["reaches"] = readable
            .iter()
            .map(|(secret, reason)| {
                json!({ "secret": secret.name, "can": reason.rights(&operator), "why": reason.text() })
            })
            .collect();
        return session.output.json(&document);
    }

    let team = match access::team_of(&view, &operator) {
        Some(team) => format!("in team {} ({})", team.name, team.patterns.join(" ")),
        None => "without a team".to_owned(),
    };
    let credentials = members::authentication_method(&operator);
    session.output.line(&format!(
        "{} has the role {} {team}, and authenticates with {credentials}.",
        operator.name,
        operator.role().label()
    ))?;
    session.output.line(&format!("Can read {} of {}.", readable.len(), count(secrets.len(), "secret")))?;

    // If the operator's role alone explains all of its access, every row of the table would give the same reason. Skip
    // the table in that case, except for a viewer, who can read only configs.
    let is_all_by_role = readable.iter().all(|(_, reason)| matches!(reason, AccessReason::Role(_)));
    if is_all_by_role && operator.role() != v1::OperatorRole::Viewer {
        return Ok(());
    }
    let table = Table::with_rows(&readable)
        .column("SECRET", |(secret, _)| &secret.name)
        .column("CAN", |(_, reason)| reason.rights(&operator))
        .column("WHY", |(_, reason)| reason.text())
        .build();
    session.output.line("")?;
    session.output.table(&table)
}
