//! `wardroom operator exposure`: lists the current values that a removed operator has set or could read, and rotates
//! those that need no person.

use wardroom_api::SOURCE;
use wardroom_api::v1::{self, Kind, schedule};
use wardroom_commands::arguments::{Confirmation, OperatorExposure};
use wardroom_commands::output::{Table, natural_order};
use wardroom_report::{Exit, Report};
use wardroom_view::exposure::known_values::Knowledge;
use wardroom_view::format::count;

use crate::session::Session;
use crate::{batch, plan};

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

    fn remedy(&self) -> String {
        match (self.next(), wardroom_view::sources::followed(&self.secret)) {
            (Some(_), Some(follow)) => format!("gets a new value from {}", follow.from),
            (Some(_), None) => "gets a generated value".to_owned(),
            (None, Some(follow)) => format!("by hand: change it at {}", follow.from),
            (None, None) => format!("by hand: wardroom secret rotate {} FILE", self.secret.name),
        }
    }
}

/// `None` if no operator of that name is on record.
async fn known_values(name: &str, session: &Session) -> Result<Option<Vec<KnownValue>>, Report> {
    let monitoring = session.view(&[Kind::Cluster, Kind::Monitoring]).await?.monitoring.unwrap_or_default();
    let mut lost = monitoring.former_operators;
    lost.retain(|former| former.name.eq_ignore_ascii_case(name));
    if lost.is_empty() {
        return Ok(None);
    }
    let secrets = session.secrets().await?.into_iter().filter(|secret| !secret.name.starts_with(SOURCE));
    let known = secrets.filter_map(|secret| Some(KnownValue { knowledge: Knowledge::of(&lost, &secret)?, secret }));
    let mut known: Vec<KnownValue> = known.collect();
    known.sort_by(|a, b| natural_order(&a.secret.name, &b.secret.name));
    Ok(Some(known))
}

fn table(name: &str, known: &[KnownValue]) -> Table {
    let mut table = Table::new(&["SECRET", "VERSION", "WHY", "ROTATION"]);
    for value in known {
        let why = format!("{name} {}", value.knowledge.words());
        table.row([&value.secret.name, &format!("v{}", value.secret.current), &why, &value.remedy()]);
    }
    table
}

/// Says after a removal or a change of teams which values the operator knows.
pub async fn mention(name: &str, session: &mut Session) -> Result<(), Report> {
    let Some(known) = known_values(name, session).await?.filter(|known| !known.is_empty()) else { return Ok(()) };
    let names: Vec<String> = known.iter().map(|value| value.secret.name.clone()).collect();
    session.output.note(&format!(
        "note: {name} has set or could read {}: {}; `wardroom operator exposure --rotate {name}` plans their rotation",
        count(names.len(), "current value"),
        wardroom_view::copies::list(&names)
    ));
    Ok(())
}

pub async fn run(arguments: &OperatorExposure, session: &mut Session) -> Result<(), Report> {
    session.monitoring("record of removed operators").await?;
    let name = &arguments.name;
    let known = known_values(name, session).await?.ok_or_else(|| {
        Report::new(Exit::NotFound, format!("no operator {name} who has lost access to values is on record"))
            .hint("`wardroom operator ls` lists those who still have access")
    })?;
    let automatic: Vec<String> =
        known.iter().filter(|it| it.next().is_some()).map(|it| it.secret.name.clone()).collect();
    if !arguments.rotate || automatic.is_empty() {
        return session.output.rows(&table(name, &known));
    }
    rotate(name, &known, &automatic, arguments.confirmation, session).await
}

async fn rotate(
    name: &str,
    known: &[KnownValue],
    automatic: &[String],
    confirmation: Confirmation,
    session: &mut Session,
) -> Result<(), Report> {
    plan::check_confirmable(confirmation)?;
    if !plan::confirm_list(confirmation, &table(name, known), name, "confirm", session)? {
        return Ok(());
    }
    batch::change(automatic, session, async |session, secret| {
        let at = known.binary_search_by(|known| natural_order(&known.secret.name, secret));
        let value = at.ok().and_then(|at| known[at].next());
        let request = v1::RotateSecretRequest { reference: secret.to_owned(), value, ..Default::default() };
        Ok(session.call(request).await?.rotation_id)
    })
    .await?;
    let left = known.len() - automatic.len();
    let by_hand = if left == 0 { String::new() } else { format!("; {} must be rotated by hand", count(left, "value")) };
    session.output.note(&format!(
        "note: {} begun, which `wardroom rotation ls` shows{by_hand}",
        count(automatic.len(), "rotation")
    ));
    Ok(())
}
