//! `wardroom operator exposure`: lists the current values that an operator has set or could read before it lost
//! access to them, and rotates those that need no person.

use clap::Args;
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self, Kind, schedule};
use wardroom_api::{ClusterView, SOURCE};
use wardroom_report::{Exit, Report};
use wardroom_view::access::history::{former_operators, history};
use wardroom_view::exposure::known_values::{Knowledge, PastAccess};
use wardroom_view::format::count;

use crate::batch;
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
}

struct KnownValue {
    secret: v1::Secret,
    knowledge: Knowledge,
}

impl KnownValue {
    /// The next value, if the managers can make it.
    fn next(&self) -> Option<v1::Value> {
        let current = self.secret.current_version()?;
        match self.secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref()) {
            Some(schedule::Source::Generate(length)) => Some(v1::Value::generated(*length)),
            Some(schedule::Source::Follow(follow)) if follow.every_ms == 0 => Some(v1::Value::at_source(&follow.from)),
            Some(_) => None,
            None => current.generated.then(|| v1::Value::generated(current.size)),
        }
    }

    fn fix(&self) -> String {
        match (self.next(), wardroom_view::sources::followed(&self.secret)) {
            (Some(_), Some(follow)) => format!("gets a new value from {}", follow.from),
            (Some(_), None) => "gets a generated value".to_owned(),
            (None, Some(follow)) => format!("manual: change it at {}", follow.from),
            (None, None) => format!("manual: wardroom secret rotate {} FILE", self.secret.name),
        }
    }
}

/// The records of access, and the secrets that are compared with them.
struct Records {
    view: ClusterView,
    secrets: Vec<v1::Secret>,
}

impl Records {
    async fn read(session: &Session) -> Result<Self, Report> {
        let view = session.view(&[Kind::Cluster, Kind::Monitoring, Kind::Teams]).await?;
        let mut secrets = session.secrets().await?;
        secrets.retain(|secret| !secret.name.starts_with(SOURCE));
        secrets.sort_by(|a, b| natural_order(&a.name, &b.name));
        Ok(Self { view, secrets })
    }

    /// `None` if no operator of that name has lost anything.
    fn known_values(&self, name: &str) -> Option<Vec<KnownValue>> {
        let past = PastAccess::of(name, history(&self.view), former_operators(&self.view), time::now_ms());
        let known = |secret| Some(KnownValue { knowledge: past.of_current(secret)?, secret: secret.clone() });
        let known: Vec<KnownValue> = self.secrets.iter().filter_map(known).collect();
        (past.has_departed() || !known.is_empty()).then_some(known)
    }
}

fn table(name: &str, known: &[KnownValue]) -> Table {
    Table::with_rows(known)
        .column("SECRET", |value| &value.secret.name)
        .column("VERSION", |value| format!("v{}", value.secret.current))
        .column("WHY", |value| format!("{name} {}", value.knowledge.words()))
        .column("ROTATION", KnownValue::fix)
        .build()
}

/// Says after a removal or a change of teams which values these operators know.
pub async fn mention(operators: &[&str], session: &mut Session) -> Result<(), Report> {
    let records = Records::read(session).await?;
    for name in operators {
        let Some(known) = records.known_values(name).filter(|known| !known.is_empty()) else { continue };
        let names: Vec<String> = known.iter().map(|value| value.secret.name.clone()).collect();
        session.output.note(&format!(
            "{name} set or could read {}: {}; to rotate them, run `wardroom operator exposure --rotate {name}`",
            count(names.len(), "current value"),
            wardroom_view::copies::list(&names)
        ));
    }
    Ok(())
}

pub async fn run(arguments: &OperatorExposure, session: &mut Session) -> Result<(), Report> {
    session.monitoring("history of removed operators").await?;
    let name = &arguments.name;
    let known = Records::read(session).await?.known_values(name).ok_or_else(|| {
        Report::new(Exit::NotFound, format!("there is no record of an operator {name} who has lost access to values"))
            .hint("`wardroom operator ls` lists the operators who still have access")
    })?;
    let automatic: Vec<String> =
        known.iter().filter(|it| it.next().is_some()).map(|it| it.secret.name.clone()).collect();
    if arguments.rotate && automatic.is_empty() {
        session.output.note("none of these values can be rotated automatically");
    }
    if !arguments.rotate || automatic.is_empty() {
        return session.output.rows(&table(name, &known));
    }
    rotate(name, &known, &automatic, session).await
}

async fn rotate(name: &str, known: &[KnownValue], automatic: &[String], session: &mut Session) -> Result<(), Report> {
    let mut plan = Plan::new(format!("Rotate the values that {name} could read"), "rotate them", name);
    for value in known {
        let action = if value.next().is_some() { PlanAction::Swap } else { PlanAction::Keep };
        plan.step(action, &value.secret.name, value.fix());
    }
    plan.warn(format!("the values that {name} knows are kept for rollback until you prune them"));
    plan.listing = Some(table(name, known).into());
    if !session.approve_plan(Ask::Always, plan).await? {
        return batch::each(automatic, session, async |session, secret| {
            // The managers check a source without a value in the request.
            let request = v1::RotateSecretRequest { reference: secret.to_owned(), ..Default::default() };
            check_runnable(&session.leader_plan(&request, Kind::Secret, secret).await?)
        })
        .await;
    }
    batch::change(automatic, session, async |session, secret| {
        let at = known.binary_search_by(|known| natural_order(&known.secret.name, secret));
        let value = at.ok().and_then(|at| known[at].next());
        let request = v1::RotateSecretRequest { reference: secret.to_owned(), value, ..Default::default() };
        Ok(Some(session.call(request).await?.rotation_id))
    })
    .await?;
    session.output.done(format!("{} started", count(automatic.len(), "rotation")));
    let left = known.len() - automatic.len();
    let by_hand =
        if left == 0 { String::new() } else { format!("; {} must be rotated manually", count(left, "value")) };
    session
        .output
        .note(&format!("{} started (see `wardroom rotation ls`){by_hand}", count(automatic.len(), "rotation")));
    session.output.warn(&format!(
        "the values that {name} knows are kept for rollback; to destroy them, run `wardroom secret prune --keep 0 NAME`"
    ));
    Ok(())
}
