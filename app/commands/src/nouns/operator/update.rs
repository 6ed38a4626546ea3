//! `wardroom operator update` and `rm`: change or end the access of an operator.

use clap::Args;
use serde_json::json;
use wardroom_api::v1;
use wardroom_api::v1::Kind;
use wardroom_report::Report;

use super::{check_not_empty, exposure, plans};
use crate::arguments::choice;
use crate::batch;
use crate::nouns::operator::OPERATOR_ROLES;
use crate::output::Ask;
use crate::session::{Calls, Session};

#[derive(Debug, Args)]
pub struct OperatorUpdate {
    /// Id, name or unique id prefix
    #[arg(value_name = "OPERATOR")]
    pub reference: String,
    /// Set the role of a Unix user
    #[arg(long, value_parser = choice(OPERATOR_ROLES))]
    pub role: Option<v1::OperatorRole>,
    /// Limit the operator to this team's secrets and services
    #[arg(long, value_name = "TEAM", conflicts_with = "no_team")]
    pub team: Option<String>,
    /// Remove the operator from its team; an operator without a team can access all teams
    #[arg(long)]
    pub no_team: bool,
}

pub async fn update(update: &OperatorUpdate, session: &mut Session) -> Result<(), Report> {
    check_not_empty(update.team.as_deref())?;
    let team = match &update.team {
        Some(team) => Some(team.clone()),
        // An empty name removes the operator from its team.
        None if update.no_team => Some(String::new()),
        None => None,
    };
    if team.is_none() && update.role.is_none() {
        return Err(Report::usage("nothing to change").hint("specify --team, --no-team or --role"));
    }
    session.view_requiring("teams and Unix users", &[Kind::Cluster]).await?;

    let reference = &update.reference;
    // An unspecified role keeps the operator's current one.
    let role = update.role.unwrap_or(v1::OperatorRole::Unspecified).into();
    let message = v1::UpdateOperatorRequest { reference: reference.clone(), team, role };
    if !session.approve(Ask::Never, Calls::of(&message), plans::update(&message, session)).await? {
        return Ok(());
    }
    let sentence = format!("{reference} is now {}", plans::describe_role_and_team(&message));
    let answer = session.call_about(message, Kind::Operator, reference).await?;
    session.output.done(sentence);
    session.output.line_or_json(reference, &json!({ "id": answer.id, "index": answer.index }))?;
    session.output.flush()?;

    // Ignore errors from here on. The change has succeeded, and an admin who has just reduced their own rights may no
    // longer be allowed to make these calls.
    let Ok(operator) = session.find::<v1::Operator>(&answer.id).await else { return Ok(()) };
    let may_have_lost_access = !operator.team.is_empty() || operator.role() == v1::OperatorRole::Viewer;
    if may_have_lost_access {
        let _ = exposure::note_exposed_values(&[&operator.name], session).await;
    } else if operator.role() == v1::OperatorRole::Operator {
        session.output.note(&format!("{} is no longer limited to a team and can now read every value", operator.name));
    }
    Ok(())
}

pub async fn remove(references: &[String], session: &mut Session) -> Result<(), Report> {
    batch::change(references, session, async |session, reference| {
        let message = v1::RemoveOperatorRequest { reference: reference.to_owned() };
        if !session.approve(Ask::OnTerminal, Calls::of(&message), plans::remove(reference, session)).await? {
            return Ok(None);
        }
        let name = session.look_up::<v1::Operator>(reference).await.map(|operator| operator.name);
        session.call_about(message, Kind::Operator, reference).await?;
        session.output.done(format!("removed {reference}"));
        // Ignore any error. The removal has succeeded, and an admin who has just removed themselves can no longer read
        // anything.
        let _ = exposure::note_exposed_values(&[&name.unwrap_or_default()], session).await;
        Ok(Some(reference.to_owned()))
    })
    .await
}
