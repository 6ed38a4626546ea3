//! `wardroom rotation`: lists, shows, pauses, resumes and cancels rotations.

use clap::Args;
use clap::Subcommand;
use serde_json::{Value, json};
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self, Kind, RotationAction};
use wardroom_api::{ClusterView, Labeled};
use wardroom_report::{Exit, Report};
use wardroom_view::Capabilities;
use wardroom_view::format::count;
use wardroom_view::rotations::{self, Progress};

use crate::arguments::Inspect;
use crate::arguments::References;
use crate::command::{Command, command};
use crate::output::Ask;
use crate::output::Change;
use crate::output::Plan;
use crate::output::Table;
use crate::session::{Calls, Session};
use crate::verdict;
use crate::{batch, follow};
use crate::{inspect, time};

#[derive(Debug, Subcommand)]
pub enum Rotation {
    Ls(RotationLs),
    Inspect(Inspect),
    Pause(References),
    Resume(References),
    Cancel {
        /// Return without waiting for the previous version to be restored
        #[arg(short, long)]
        detach: bool,
        /// Secret name or rotation id
        #[arg(value_name = "SECRET|ID")]
        reference: String,
    },
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("rotation", "ls", "List rotations and their progress").key("8").alias("list"),
    command("rotation", "inspect", "Show details of rotations").key("8 enter"),
    command("rotation", "pause", "Pause rotations").key("8 p").changing(),
    command("rotation", "resume", "Resume rotations").key("8 p").changing(),
    command("rotation", "cancel", "Cancel a rotation and restore the previous version").key("8 x").changing(),
];

pub async fn dispatch(command: &Rotation, session: &mut Session) -> Result<(), Report> {
    match command {
        Rotation::Ls(arguments) => list(arguments, session).await,
        Rotation::Inspect(arguments) => inspect(arguments, session).await,
        Rotation::Pause(arguments) => pause_or_resume(&arguments.references, RotationAction::Pause, session).await,
        Rotation::Resume(arguments) => pause_or_resume(&arguments.references, RotationAction::Resume, session).await,
        Rotation::Cancel { reference, detach } => cancel(reference, *detach, session).await,
    }
}

#[derive(Debug, Args)]
pub struct RotationLs {
    /// Print only ids
    #[arg(short, long)]
    pub quiet: bool,
    /// Show only unfinished rotations
    #[arg(short, long)]
    pub running: bool,
    /// List only the rotations of this secret (default: all)
    pub secret: Option<String>,
}

pub async fn inspect(arguments: &Inspect, session: &mut Session) -> Result<(), Report> {
    let layout = if arguments.pretty { batch::Layout::Pretty } else { batch::Layout::Json };
    batch::inspect(&arguments.of.references, layout, session, describe).await
}

async fn describe(session: &Session, reference: &str) -> Result<Value, Report> {
    let rotation = find_rotation(reference, session).await?;
    Ok(inspect::rotation::document(&rotation))
}

/// All rotations, or those of one secret, with the newest first.
async fn fetch_rotations(secret: Option<&str>, session: &Session) -> Result<Vec<v1::Rotation>, Report> {
    let request = v1::ListRequest { secret: secret.unwrap_or_default().to_owned(), ..Default::default() };
    let answer = session.list(request).await;
    let (_, mut rotations): (_, Vec<v1::Rotation>) =
        session.explain_result(answer, Kind::Secret, secret.unwrap_or_default()).await?;
    rotations.sort_by(|a, b| b.started_at_ms.cmp(&a.started_at_ms).then_with(|| a.id.cmp(&b.id)));
    Ok(rotations)
}

/// Finds the rotation with this id or unique id prefix, or the newest rotation of the secret with this name or id.
async fn find_rotation(reference: &str, session: &Session) -> Result<v1::Rotation, Report> {
    // These are the rotations of all secrets, with the newest first.
    let mut candidates = fetch_rotations(None, session).await?;
    // The name of a secret has priority over the prefix of a rotation's id.
    if let Some(index) = candidates.iter().position(|rotation| rotation.secret_name.eq_ignore_ascii_case(reference)) {
        return Ok(candidates.remove(index));
    }

    candidates.retain(|rotation| rotation.id.starts_with(reference));
    match candidates.len() {
        0 => {}
        1 => return Ok(candidates.remove(0)),
        several => {
            return Err(Report::usage(format!("rotation {reference} is ambiguous ({several} matches found)"))
                .hint("`wardroom rotation ls` shows the ids"));
        }
    }

    // The reference may still be the id of a secret.
    let newest = fetch_rotations(Some(reference), session).await?.into_iter().next();
    newest.ok_or_else(|| {
        Report::new(Exit::NotFound, format!("secret {reference} has no rotations"))
            .hint("`wardroom rotation ls` lists all rotations")
    })
}

pub async fn list(list: &RotationLs, session: &mut Session) -> Result<(), Report> {
    let mut rotations = fetch_rotations(list.secret.as_deref(), session).await?;
    if list.running {
        rotations.retain(|rotation| !inspect::rotation::is_over(rotation));
    }
    let capabilities = session.target.capabilities();
    let view = if rotations.iter().any(rotations::is_running) {
        session.view(&[Kind::Service, Kind::Task]).await?
    } else {
        ClusterView::default()
    };
    session.output.list(
        &rotations,
        list.quiet,
        |rotation| &rotation.id,
        inspect::rotation::document,
        || table(&view, &rotations, time::now_ms(), capabilities),
    )
}

/// Builds the table of `rotation ls`. A Docker Swarm cannot verify deliveries, so its table counts the tasks that are
/// running with the new version instead.
fn table(view: &ClusterView, rotations: &[v1::Rotation], now_ms: i64, capabilities: Capabilities) -> Table {
    let tasks_heading = if capabilities.verifies_deliveries { "DELIVERED" } else { "RUNNING" };
    Table::with_rows(rotations)
        .column("ID", |rotation| crate::tasks::short_id(&rotation.id))
        .column("SECRET", |rotation| &rotation.secret_name)
        .column("VERSIONS", |rotation| match rotation.from {
            // The secret had no current version before the rotation.
            0 => format!("- -> v{}", rotation.to),
            from => format!("v{from} -> v{}", rotation.to),
        })
        .column("PHASE", verdict::rotation::phase_text)
        .column(tasks_heading, |rotation| {
            let Progress { done, watched, tasks } = rotations::progress(view, rotation);
            format!("{}/{tasks}", done + watched)
        })
        .column("STARTED", |rotation| time::ago(rotation.started_at_ms, now_ms))
        .column("CAUSE", |rotation| rotation.cause().label())
        .column("BY", |rotation| &rotation.actor)
        .column("MESSAGE", |rotation| &rotation.message)
        .build()
}

pub async fn pause_or_resume(
    references: &[String],
    action: RotationAction,
    session: &mut Session,
) -> Result<(), Report> {
    batch::change(references, session, async |session, reference| {
        let Some((answer, _)) = request_action(reference, action, session).await? else { return Ok(None) };
        Ok(Some(answer.rotation_id))
    })
    .await
}

/// Asks the cluster to pause, resume or cancel a rotation. Returns the response, and a `Change` with which the caller
/// can follow the progress. Returns `None` if the action was only planned.
async fn request_action(
    reference: &str,
    action: RotationAction,
    session: &Session,
) -> Result<Option<(v1::SteerRotationResponse, Change)>, Report> {
    let plan = async { Ok(plan(&find_rotation(reference, session).await?, action)) };
    let message = v1::SteerRotationRequest { reference: reference.to_owned(), action: action.into() };
    if !session.approve(Ask::Never, Calls::of(&message), plan).await? {
        return Ok(None);
    }

    let answer = session.call_about(message, Kind::Secret, reference).await?;
    // The cluster has accepted the change, so a failure to read the rotation must not fail the command.
    let secret_id = match find_rotation(&answer.rotation_id, session).await {
        Ok(rotation) => rotation.secret_id,
        Err(_) => String::new(),
    };
    let is_cancelled = action == RotationAction::Cancel;
    let change = Change::Rotation { id: answer.rotation_id.clone(), secret_id, is_cancelled };
    session.output.accepted(answer.index, change.clone());
    Ok(Some((answer, change)))
}

/// Plans pausing, resuming or cancelling a rotation, with one step for each affected service.
fn plan(rotation: &v1::Rotation, action: RotationAction) -> Plan {
    let v1::Rotation { secret_name: name, from, to, .. } = rotation;
    let (title, verb) = match action {
        RotationAction::Pause => ("Pause", "pause it"),
        RotationAction::Resume => ("Resume", "resume it"),
        RotationAction::Cancel | RotationAction::Unspecified => ("Cancel", "cancel it"),
    };
    let mut plan = Plan::new(format!("{title} the rotation of {name} to v{to}"), verb, name);
    if !rotations::is_running(rotation) {
        plan.refuse(format!("the rotation of {name} has already finished: {}", rotation.phase().label()));
        return plan;
    }
    if rotation.phase() == v1::RotationPhase::RollingBack {
        plan.refuse(format!("the rotation of {name} is already being rolled back"));
    }

    for service in &rotation.services {
        let tasks = count(service.tasks, "task");
        let verified = service.verified;
        let (effect, detail) = match action {
            RotationAction::Cancel => (PlanAction::Swap, format!("{verified} of {tasks} will return to v{from}")),
            RotationAction::Pause => {
                (PlanAction::Keep, format!("{verified} of {tasks} have v{to}; the others will wait"))
            }
            RotationAction::Resume | RotationAction::Unspecified => {
                let remaining = service.tasks.saturating_sub(verified);
                (PlanAction::Swap, format!("{remaining} of {tasks} will still receive v{to}"))
            }
        };
        plan.step(effect, &service.service_name, detail);
    }
    plan
}

pub async fn cancel(reference: &str, detach: bool, session: &mut Session) -> Result<(), Report> {
    let Some((answer, change)) = request_action(reference, RotationAction::Cancel, session).await? else {
        return Ok(());
    };
    if !session.waits(detach) {
        let document = json!({ "rotation_id": answer.rotation_id, "index": answer.index });
        return session.output.line_or_json(reference, &document);
    }

    let command = format!("wardroom rotation inspect {}", answer.rotation_id);
    let (verdict, ending) = follow::change::wait(&change, answer.index, &command, session).await?;
    let result = verdict.into_result();
    if session.output.is_json() {
        let document = match ending.view.rotations.get(&answer.rotation_id) {
            Some(rotation) => inspect::rotation::document(rotation),
            None => Value::Null,
        };
        session.output.json(&document)?;
    } else if result.is_ok() {
        session.output.line(reference)?;
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_shows_the_progress_of_the_rotation() {
        let rotation = v1::Rotation {
            id: "n8kdc5qz2w0x4v6".into(),
            secret_name: "db".into(),
            to: 3,
            phase: v1::RotationPhase::Rolling.into(),
            paused: true,
            cause: v1::RotationCause::Age.into(),
            actor: "leader".into(),
            started_at_ms: 1_000,
            services: vec![v1::RotationProgress { tasks: 4, verified: 1, ..v1::RotationProgress::default() }],
            ..v1::Rotation::default()
        };
        assert_eq!(
            table(&ClusterView::default(), &[rotation], 361_000, Capabilities::WARDROOM).render(),
            "ID             SECRET   VERSIONS   PHASE             DELIVERED   STARTED         CAUSE   BY       \
             MESSAGE\n\
             n8kdc5qz2w0x   db       - -> v3    rolling, paused   1/4         6 minutes ago   age     leader\n"
        );
    }
}
