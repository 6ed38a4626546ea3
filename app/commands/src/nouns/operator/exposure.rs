//! `wardroom operator exposure`: finds the secrets whose current value a former operator may still know.
//!
//! These are the values that the operator set, or was able to read, before losing access. With `--rotate`, the command
//! rotates those that the managers can replace on their own.

use clap::Args;
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self, Kind, schedule};
use wardroom_api::{ClusterView, SOURCE};
use wardroom_report::{Exit, Report};
use wardroom_view::access::history::{former_operators, history};
use wardroom_view::exposure::known_values::{Knowledge, PastAccess};
use wardroom_view::format::count;

use crate::batch;
use crate::follow::change::wait_for_rotations;
use crate::output::Ask;
use crate::output::Plan;
use crate::output::check_runnable;
use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::time;

#[derive(Debug, Args)]
pub struct OperatorExposure {
    /// Name of an operator or runner that was removed or has left a team
    pub name: String,
    /// Rotate the values that the managers can replace automatically
    #[arg(long)]
    pub rotate: bool,
    /// Return without waiting for the tasks to confirm
    #[arg(short, long, requires = "rotate")]
    pub detach: bool,
}

/// A secret whose current value the operator may know, and the reason why.
struct ExposedValue {
    secret: v1::Secret,
    knowledge: Knowledge,
}

impl ExposedValue {
    /// Returns what to put in a rotation request to replace this value: "generate one" or "fetch one from the source".
    /// Returns `None` if a person has to supply the new value.
    fn automatic_replacement(&self) -> Option<v1::Value> {
        let current = self.secret.current_version()?;
        match self.secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref()) {
            Some(schedule::Source::Generate(length)) => Some(v1::Value::generated(*length)),
            // A source that isn't polled, such as a database, creates a new value on request.
            Some(schedule::Source::Follow(follow)) if follow.every_ms == 0 => Some(v1::Value::at_source(&follow.from)),
            None if current.generated => Some(v1::Value::generated(current.size)),
            Some(schedule::Source::Follow(_) | schedule::Source::Hook(_)) | None => None,
        }
    }

    /// Describes how the value is rotated, automatically or manually.
    fn rotation_text(&self) -> String {
        match (self.automatic_replacement(), wardroom_view::sources::external_source_settings(&self.secret)) {
            (Some(_), Some(follow)) => format!("gets a new value from {}", follow.from),
            (Some(_), None) => "gets a generated value".to_owned(),
            (None, Some(follow)) => format!("manual: change it at {}", follow.from),
            (None, None) => format!("manual: wardroom secret rotate {} FILE", self.secret.name),
        }
    }
}

/// What we need to work out which values an operator may know: the cluster's history of who had access to what, and the
/// secrets, sorted by name.
struct AccessHistory {
    view: ClusterView,
    secrets: Vec<v1::Secret>,
}

impl AccessHistory {
    async fn read(session: &Session) -> Result<Self, Report> {
        let view = session.view(&[Kind::Cluster, Kind::Monitoring, Kind::Teams]).await?;
        let mut secrets = session.secrets().await?;
        secrets.retain(|secret| !secret.name.starts_with(SOURCE));
        secrets.sort_by(|a, b| natural_order(&a.name, &b.name));
        Ok(Self { view, secrets })
    }

    /// Lists the secrets whose current value the operator `name` may know. Returns `None` if there is no record of an
    /// operator with this name losing any access.
    fn exposed_values(&self, name: &str) -> Option<Vec<ExposedValue>> {
        let past = PastAccess::for_operator(name, history(&self.view), former_operators(&self.view), time::now_ms());
        let mut exposed_values = Vec::new();
        for secret in &self.secrets {
            if let Some(knowledge) = past.knowledge_of_current(secret) {
                exposed_values.push(ExposedValue { secret: secret.clone(), knowledge });
            }
        }
        (past.has_departed() || !exposed_values.is_empty()).then_some(exposed_values)
    }
}

fn table(name: &str, exposed_values: &[ExposedValue]) -> Table {
    Table::with_rows(exposed_values)
        .column("SECRET", |value| &value.secret.name)
        .column("VERSION", |value| format!("v{}", value.secret.current))
        .column("WHY", |value| format!("{name} {}", value.knowledge.text()))
        .column("ROTATION", ExposedValue::rotation_text)
        .build()
}

/// For each of these operators, who have just lost some access, prints a note that lists the current secret values they
/// may still know.
pub async fn note_exposed_values(operators: &[&str], session: &mut Session) -> Result<(), Report> {
    let access_history = AccessHistory::read(session).await?;
    for name in operators {
        let exposed_values = access_history.exposed_values(name).unwrap_or_default();
        if exposed_values.is_empty() {
            continue;
        }
        let names: Vec<String> = exposed_values.iter().map(|value| value.secret.name.clone()).collect();
        session.output.note(&format!(
            "{name} set or could read {}: {}; to rotate them, run `wardroom operator exposure --rotate {name}`",
            count(names.len(), "current value"),
            wardroom_view::copies::abbreviated_list(&names)
        ));
    }
    Ok(())
}

/// `operator exposure`: lists the secrets whose current value an operator may still know after losing access. With
/// `--rotate`, instead rotates those for which the managers can generate or fetch a new value, if there are any.
pub async fn run(arguments: &OperatorExposure, session: &mut Session) -> Result<(), Report> {
    // We don't need the result. This fails if the cluster keeps no history of removed operators.
    session.monitoring("history of removed operators").await?;
    let name = &arguments.name;
    let exposed_values = AccessHistory::read(session).await?.exposed_values(name).ok_or_else(|| {
        Report::new(Exit::NotFound, format!("there is no record of an operator {name} who has lost access to values"))
            .hint("`wardroom operator ls` lists the operators who still have access")
    })?;
    let replaceable_names: Vec<String> = exposed_values
        .iter()
        .filter(|value| value.automatic_replacement().is_some())
        .map(|value| value.secret.name.clone())
        .collect();
    if arguments.rotate && replaceable_names.is_empty() {
        session.output.note("none of these values can be rotated automatically");
    }
    if !arguments.rotate || replaceable_names.is_empty() {
        return session.output.rows(&table(name, &exposed_values));
    }
    rotate(arguments, &exposed_values, &replaceable_names, session).await
}

/// Asks for confirmation, and then rotates the secrets in `replaceable_names`. These are the `exposed_values`, which
/// the operator `name` may still know, for which the managers can generate or fetch a new value.
async fn rotate(
    OperatorExposure { name, detach, .. }: &OperatorExposure,
    exposed_values: &[ExposedValue],
    replaceable_names: &[String],
    session: &mut Session,
) -> Result<(), Report> {
    let mut plan = Plan::new(format!("Rotate the values that {name} could read"), "rotate them", name);
    for value in exposed_values {
        let action = if value.automatic_replacement().is_some() { PlanAction::Swap } else { PlanAction::Keep };
        plan.step(action, &value.secret.name, value.rotation_text());
    }
    plan.warn(format!("the values that {name} knows are kept for rollback until you prune them"));
    plan.listing = Some(table(name, exposed_values).into());
    if !session.approve_plan(Ask::Always, plan).await? {
        // The user only wanted the plan. We still check that each rotation could run.
        return batch::for_each(replaceable_names, session, async |session, secret| {
            // We can leave out the value, because the managers check the secret's source without one.
            let request = v1::RotateSecretRequest { reference: secret.to_owned(), ..Default::default() };
            check_runnable(&session.leader_plan(&request, Kind::Secret, secret).await?)
        })
        .await;
    }

    let mut started = Vec::new();
    batch::change(replaceable_names, session, async |session, secret| {
        // `exposed_values` is sorted by the name of the secret.
        let value = match exposed_values.binary_search_by(|value| natural_order(&value.secret.name, secret)) {
            Ok(index) => exposed_values[index].automatic_replacement(),
            Err(_) => None,
        };
        let request = v1::RotateSecretRequest { reference: secret.to_owned(), value, ..Default::default() };
        started.push(session.call(request).await?);
        Ok(started.last().map(|answer| answer.rotation_id.clone()))
    })
    .await?;

    session.output.done(format!("{} started", count(replaceable_names.len(), "rotation")));
    let manual_count = exposed_values.len() - replaceable_names.len();
    let manual_note = if manual_count == 0 {
        String::new()
    } else {
        format!("; {} must be rotated manually", count(manual_count, "value"))
    };
    session.output.note(&format!(
        "{} started (see `wardroom rotation ls`){manual_note}",
        count(replaceable_names.len(), "rotation")
    ));
    session.output.warn(&format!(
        "the values that {name} knows are kept for rollback; to destroy them, run `wardroom secret prune --keep 0 NAME`"
    ));
    if session.waits(*detach) {
        wait_for_rotations(&started, session).await?;
    }
    Ok(())
}
