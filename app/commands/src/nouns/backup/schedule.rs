//! `wardroom backup schedule` and `ls`: let the leader write backups, and list those that are on record.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use serde_json::Value;
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{ClusterView, WatchFeed};
use wardroom_report::{Exit, Report};
use wardroom_spec::duration;
use wardroom_view::{backups, format};

use crate::follow::wait::next_message;
use crate::output::Ask;
use crate::output::Plan;
use crate::output::Table;
use crate::session::{Calls, Session};
use crate::{object, time};

/// The folder for backups that the package creates, and to which its unit may write.
pub const BACKUP_FOLDER: &str = "/var/backups/wardroom";

#[derive(Debug, Args)]
pub struct BackupSchedule {
    /// Encrypt to this age public key, age1... (repeatable)
    #[arg(long = "recipient", short = 'r', value_name = "RECIPIENT")]
    pub recipients: Vec<String>,
    /// Set the interval between backups (default 24h)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub every: Option<Duration>,
    /// Set the backup directory on the managers (default /var/backups/wardroom)
    #[arg(long, value_name = "DIR")]
    pub folder: Option<String>,
    /// Set the number of backups to keep (default 7)
    #[arg(long, value_name = "N")]
    pub keep: Option<u32>,
    /// Turn scheduled backups off; existing files are kept
    #[arg(long, conflicts_with_all = ["recipients", "every", "folder", "keep"])]
    pub off: bool,
}

const DAY_MS: u64 = 86_400_000;
const KEEP: u32 = 7;
const FIRST_BACKUP_TIMEOUT: Duration = Duration::from_secs(120);

pub async fn set(arguments: &BackupSchedule, session: &mut Session) -> Result<(), Report> {
    let monitoring = session.monitoring("scheduled backups").await?;
    let before = monitoring.backup_schedule.clone();
    if arguments.off {
        let plan = Plan::new("Turn scheduled backups off", "turn them off", "")
            .with_step(PlanAction::Cut, "the schedule", "the leader stops writing backups")
            .with_step(PlanAction::Keep, "the files", "are kept");
        let request = v1::ScheduleBackupsRequest { schedule: None };
        if !session.approve(Ask::Never, Calls::of(&request), async { Ok(plan) }).await? {
            return Ok(());
        }
        session.call(request).await?;
        session.output.done("scheduled backups are off");
        session.output.info("no more backups will be written; the existing files are kept");
        return Ok(());
    }
    let BackupSchedule { recipients, every, folder, keep, off: _ } = arguments;
    if before.is_some() && recipients.is_empty() && every.is_none() && folder.is_none() && keep.is_none() {
        return list(session).await;
    }
    let schedule = changed(arguments, before.clone())?;
    if before.is_some_and(|before| v1::BackupSchedule { since_ms: 0, ..before } == schedule)
        && let Some(last) = monitoring.backups.iter().rfind(|backup| backup.scheduled)
    {
        session.output.note(&format!("nothing has changed; backups are written {}", backups::schedule(&schedule)));
        return print(last, session);
    }
    let held_since_ms = session.cluster().await?.outside_held_since_ms;
    let mut plan = Plan::new("Backup schedule", "set it", "");
    plan.step(PlanAction::Create, "backups", format!("one now, then {}", backups::schedule(&schedule)));
    for warning in former_recipients(&monitoring, &schedule) {
        plan.warn(warning);
    }
    let surplus: Vec<String> =
        backups::surplus(&monitoring.backups, &schedule.folder, schedule.keep.saturating_sub(1), held_since_ms)
            .map(backups::place)
            .collect();
    for place in &surplus {
        plan.step(PlanAction::Destroy, place, "exceeds the number of backups to keep");
    }
    let request = v1::ScheduleBackupsRequest { schedule: Some(schedule.clone()) };
    if !session.approve(Ask::Never, Calls::of(&request), async { Ok(plan) }).await? {
        return Ok(());
    }
    let set = session.call(request).await.map_err(Report::from);
    // A folder that cannot be written has the same exit code, whenever that is found.
    let index =
        set.map_err(|it| if it.exit == Exit::Conflict { Report { exit: Exit::Failure, ..it } } else { it })?.index;
    let late = |_elapsed| {
        Report::new(Exit::Timeout, "the schedule is set, but the first backup has not finished yet")
            .hint("check it later with `wardroom backup ls`")
    };
    let first = tokio::time::timeout(FIRST_BACKUP_TIMEOUT, first_backup(index, session)).await.map_err(late)??;
    print(&first, session)?;
    session.output.done("the schedule is set, and the first backup was written");
    session.output.info(&format!("recipients: {}", schedule.recipients.join(", ")));
    for warning in former_recipients(&monitoring, &schedule) {
        session.output.warn(&warning);
    }
    if let Some(old) = monitoring.backup_schedule.filter(|old| Path::new(&old.folder) != Path::new(&schedule.folder)) {
        session.output.note(&format!("the backups in {} are kept until you delete them", old.folder));
    }
    for place in surplus {
        session.output.info(&format!("exceeds --keep and is removed by its manager: {place}"));
    }
    session.output.note(&format!(
        "backups are written {}. The current leader writes them, so every manager needs that directory; copy the \
         backups to another machine, and store the age identity separately",
        backups::schedule(&schedule)
    ));
    Ok(())
}

fn print(backup: &v1::BackupRecord, session: &mut Session) -> Result<(), Report> {
    session
        .output
        .line_or_json(&format!("{}: {}", backups::place(backup), format::size(backup.bytes)), &document(backup))
}

/// A warning for each recipient that the new schedule no longer has.
fn former_recipients(before: &v1::Monitoring, new: &v1::BackupSchedule) -> Vec<String> {
    let old = before.backup_schedule.iter().flat_map(|old| &old.recipients);
    let former = old.filter(|recipient| !new.recipients.contains(recipient));
    former
        .map(|recipient| {
            format!("{recipient} will not be able to decrypt new backups, because --recipient replaces the whole list")
        })
        .collect()
}

/// Omitted options stay as they are.
fn changed(arguments: &BackupSchedule, before: Option<v1::BackupSchedule>) -> Result<v1::BackupSchedule, Report> {
    let default =
        || v1::BackupSchedule { every_ms: DAY_MS, folder: BACKUP_FOLDER.to_owned(), keep: KEEP, ..Default::default() };
    let before = before.unwrap_or_else(default);
    crate::backup_file::refuse_private_keys(&arguments.recipients)?;
    let recipients = if arguments.recipients.is_empty() { before.recipients } else { arguments.recipients.clone() };
    if recipients.is_empty() {
        return Err(Report::usage("a backup schedule requires at least one recipient").hint(
            "create a key with `age-keygen -o backup.key`, and specify its public key with --recipient age1...",
        ));
    }
    Ok(v1::BackupSchedule {
        every_ms: arguments.every.map_or(before.every_ms, duration::millis),
        recipients,
        folder: arguments.folder.clone().unwrap_or(before.folder),
        keep: arguments.keep.unwrap_or(before.keep),
        ..Default::default()
    })
}

/// Waits for the backup that the schedule of this index causes at once.
async fn first_backup(index: u64, session: &mut Session) -> Result<v1::BackupRecord, Report> {
    let mut feed = WatchFeed::new(session.client.clone(), &[Kind::Monitoring], false);
    let mut view = ClusterView::default();
    loop {
        view.take(next_message(&mut feed, &session.output).await?);
        let Some(monitoring) = view.monitoring.as_ref().filter(|_| view.index >= index) else { continue };
        if let Some(first) = monitoring.backups.iter().find(|backup| backup.scheduled && backup.index >= index) {
            return Ok(first.clone());
        }
        if let Some(schedule) = monitoring.backup_schedule.as_ref().filter(|schedule| !schedule.error.is_empty()) {
            return Err(Report::failure(format!(
                "the schedule is set, but the first backup failed: {}",
                schedule.error
            ))
            .hint("the leader retries in a few minutes, or immediately if you repeat this command"));
        }
    }
}

pub async fn list(session: &mut Session) -> Result<(), Report> {
    let monitoring = session.monitoring("backup history").await?;
    if session.output.is_json() {
        return session.output.json(&monitoring.backups.iter().rev().map(document).collect());
    }
    let now_ms = time::now_ms();
    let table = Table::with_rows(monitoring.backups.iter().rev())
        .column("CREATED", |backup| time::ago(backup.at_ms, now_ms))
        .column("BY", |backup| if backup.scheduled { "schedule" } else { &backup.by })
        .column("HOST", |backup| &backup.hostname)
        .column("FILE", backups::file)
        .column("SIZE", |backup| format::size(backup.bytes))
        .column("VERIFIED", |backup| time::ago(backup.verified_at_ms, now_ms))
        .build();
    session.output.table(&table)?;
    let Some(schedule) = &monitoring.backup_schedule else {
        session.output.note("no backups are scheduled; set a schedule with `wardroom backup schedule`");
        return Ok(());
    };
    session.output.info(&format!("schedule: {}", backups::schedule(schedule)));
    session.output.info(&format!("recipients: {}", schedule.recipients.join(", ")));
    if !schedule.error.is_empty() {
        let ago = time::ago(schedule.failed_at_ms, now_ms).to_lowercase();
        session.output.warn(&format!("the last backup failed ({ago}): {}", schedule.error));
    }
    Ok(())
}

fn document(backup: &v1::BackupRecord) -> Value {
    object!(backup =>
        index, hostname, file, bytes, scheduled, by,
        created: time::rfc3339(backup.at_ms),
        verified: time::rfc3339(backup.verified_at_ms),
    )
}
