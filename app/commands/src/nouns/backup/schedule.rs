//! `wardroom backup schedule` and `ls`: configure the backups that the leader writes, and list the recorded backups.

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

/// The default directory for scheduled backups. wardroom's package creates this directory, and the daemon's systemd
/// unit allows writing to it.
pub const BACKUP_DIR: &str = "/var/backups/wardroom";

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
const DEFAULT_KEEP: u32 = 7;
const FIRST_BACKUP_TIMEOUT: Duration = Duration::from_secs(120);

/// `wardroom backup schedule`: sets or changes the schedule, and waits for the first backup. Without options, lists the
/// backups instead if a schedule exists.
pub async fn set(arguments: &BackupSchedule, session: &mut Session) -> Result<(), Report> {
    let monitoring = session.monitoring("scheduled backups").await?;
    if arguments.off {
        return turn_off(session).await;
    }
    let old_schedule = monitoring.backup_schedule.clone();
    let BackupSchedule { recipients, every, folder, keep, off: _ } = arguments;
    let has_options = !recipients.is_empty() || every.is_some() || folder.is_some() || keep.is_some();
    if old_schedule.is_some() && !has_options {
        return list(session).await;
    }

    let schedule = apply_options(arguments, old_schedule.clone())?;
    // The managers set `since_ms`, so the new schedule doesn't have it yet.
    let is_unchanged = old_schedule.is_some_and(|old| v1::BackupSchedule { since_ms: 0, ..old } == schedule);
    if is_unchanged && let Some(last) = monitoring.backups.iter().rfind(|backup| backup.scheduled) {
        session
            .output
            .note(&format!("nothing has changed; backups are written {}", backups::describe_schedule(&schedule)));
        return print_backup(last, session);
    }

    // After a restore, older backups belong to the original cluster, so they are not deleted as surplus. The time is 0
    // if there was no restore, or once an operator has confirmed that the original cluster is gone.
    let restored_at_ms = session.cluster().await?.outside_held_since_ms;
    let mut plan = Plan::new("Backup schedule", "set it", "");
    plan.step(PlanAction::Create, "backups", format!("one now, then {}", backups::describe_schedule(&schedule)));
    for warning in removed_recipient_warnings(&monitoring, &schedule) {
        plan.warn(warning);
    }
    // Setting a schedule writes a new backup at once. That backup counts toward `keep`, which leaves room for one fewer
    // of the old ones.
    let old_backups_to_keep = schedule.keep.saturating_sub(1);
    let surplus: Vec<String> =
        backups::surplus(&monitoring.backups, &schedule.folder, old_backups_to_keep, restored_at_ms)
            .map(backups::location)
            .collect();
    for location in &surplus {
        plan.step(PlanAction::Destroy, location, "exceeds the number of backups to keep");
    }
    let request = v1::ScheduleBackupsRequest { schedule: Some(schedule.clone()) };
    if !session.approve(Ask::Never, Calls::of(&request), async { Ok(plan) }).await? {
        return Ok(());
    }

    let index = send_schedule(request, session).await?;
    let Ok(first_backup) = tokio::time::timeout(FIRST_BACKUP_TIMEOUT, wait_for_first_backup(index, session)).await
    else {
        return Err(Report::new(Exit::Timeout, "the schedule is set, but the first backup has not finished yet")
            .hint("check it later with `wardroom backup ls`"));
    };

    print_backup(&first_backup?, session)?;
    session.output.done("the schedule is set, and the first backup was written");
    session.output.info(&format!("recipients: {}", schedule.recipients.join(", ")));
    for warning in removed_recipient_warnings(&monitoring, &schedule) {
        session.output.warn(&warning);
    }
    if let Some(old) = &monitoring.backup_schedule
        && Path::new(&old.folder) != Path::new(&schedule.folder)
    {
        session.output.note(&format!("the backups in {} are kept until you delete them", old.folder));
    }
    for location in surplus {
        session.output.info(&format!("exceeds --keep and is removed by its manager: {location}"));
    }
    session.output.note(&format!(
        "backups are written {}. The current leader writes them, so every manager needs that directory; copy the \
         backups to another machine, and store the age identity separately",
        backups::describe_schedule(&schedule)
    ));
    Ok(())
}

async fn turn_off(session: &mut Session) -> Result<(), Report> {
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
    Ok(())
}

/// Sends the new schedule to the cluster, and returns the Raft index of the change.
async fn send_schedule(request: v1::ScheduleBackupsRequest, session: &Session) -> Result<u64, Report> {
    let mut report = match session.call(request).await {
        Ok(answer) => return Ok(answer.index),
        Err(error) => Report::from(error),
    };
    // The manager reports a directory that it can't write to as a conflict. If the same problem only shows up when the
    // first backup is written, it is a plain failure. Use that exit code in both cases.
    if report.exit == Exit::Conflict {
        report.exit = Exit::Failure;
    }
    Err(report)
}

fn print_backup(backup: &v1::BackupRecord, session: &mut Session) -> Result<(), Report> {
    let text = format!("{}: {}", backups::location(backup), format::size(backup.bytes));
    session.output.line_or_json(&text, &document(backup))
}

/// Returns a warning for each recipient (public key) that can decrypt backups under the current schedule, but is
/// missing from the `new` one.
fn removed_recipient_warnings(monitoring: &v1::Monitoring, new: &v1::BackupSchedule) -> Vec<String> {
    let Some(old) = &monitoring.backup_schedule else { return Vec::new() };
    old.recipients
        .iter()
        .filter(|recipient| !new.recipients.contains(recipient))
        .map(|recipient| {
            format!("{recipient} will not be able to decrypt new backups, because --recipient replaces the whole list")
        })
        .collect()
}

/// Returns the schedule that results from the options. An omitted option keeps its value from `before`, or its default.
fn apply_options(arguments: &BackupSchedule, before: Option<v1::BackupSchedule>) -> Result<v1::BackupSchedule, Report> {
    let before = before.unwrap_or_else(|| v1::BackupSchedule {
        every_ms: DAY_MS,
        folder: BACKUP_DIR.to_owned(),
        keep: DEFAULT_KEEP,
        ..Default::default()
    });
    crate::backup_file::refuse_private_keys(&arguments.recipients)?;
    let recipients = if arguments.recipients.is_empty() { before.recipients } else { arguments.recipients.clone() };
    if recipients.is_empty() {
        return Err(Report::usage("a backup schedule requires at least one recipient").hint(
            "create a key with `age-keygen -o backup.key`, and specify its public key with --recipient age1...",
        ));
    }
    Ok(v1::BackupSchedule {
        every_ms: match arguments.every {
            Some(interval) => duration::millis(interval),
            None => before.every_ms,
        },
        recipients,
        folder: arguments.folder.clone().unwrap_or(before.folder),
        keep: arguments.keep.unwrap_or(before.keep),
        ..Default::default()
    })
}

/// Waits for the first scheduled backup, which the leader writes as soon as a schedule is set. `index` is the Raft
/// index at which the schedule was set. Fails if the leader reports that the backup failed.
async fn wait_for_first_backup(index: u64, session: &mut Session) -> Result<v1::BackupRecord, Report> {
    let mut feed = WatchFeed::new(session.client.clone(), &[Kind::Monitoring]);
    let mut view = ClusterView::default();
    loop {
        view.apply_owned(next_message(&mut feed, &session.output).await?);
        if view.index < index {
            continue;
        }
        let Some(monitoring) = &view.monitoring else { continue };
        if let Some(first) = monitoring.backups.iter().find(|backup| backup.scheduled && backup.index >= index) {
            return Ok(first.clone());
        }
        if let Some(schedule) = &monitoring.backup_schedule
            && !schedule.error.is_empty()
        {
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
        .column("FILE", backups::destination)
        .column("SIZE", |backup| format::size(backup.bytes))
        .column("VERIFIED", |backup| time::ago(backup.verified_at_ms, now_ms))
        .build();
    session.output.table(&table)?;
    let Some(schedule) = &monitoring.backup_schedule else {
        session.output.note("no backups are scheduled; set a schedule with `wardroom backup schedule`");
        return Ok(());
    };
    session.output.info(&format!("schedule: {}", backups::describe_schedule(schedule)));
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
