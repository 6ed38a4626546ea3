//! Reports missing backups and failing receivers, and adds what the leader has recorded: the findings that only it can
//! make, and the beginning and the mute of every finding.

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, BackupSchedule, Monitoring, Mute};

use super::{About, Attention, Check, FindingName, Findings, Severity};
use crate::time::{self, DAY};

/// The age at which a backup without a schedule is old. A weekly job of an admin stays below it.
const OLD_BACKUP_MS: i64 = 8 * DAY;

pub(super) fn add_findings(view: &ClusterView, monitoring: &Monitoring, now_ms: i64, findings: &mut Findings) {
    for recorded in &monitoring.findings {
        add_recorded(view, recorded, findings);
    }
    match &monitoring.backup_schedule {
        Some(schedule) => about_schedule(monitoring, schedule, now_ms, findings),
        None if view.secret_count() > 0 => about_last_backup(view, monitoring, now_ms, findings),
        None => {}
    }
    for receiver in monitoring.receivers.iter().filter(|receiver| !receiver.error.is_empty()) {
        let name = &receiver.name;
        let what = format!("alerts cannot be delivered to {name}");
        let finding = findings.add(Severity::Warning, Check::AlertDelivery.about(name), what, About::Alerts);
        finding.why(&receiver.error).command(format!("wardroom alert test {name}"));
    }
}

fn add_recorded(view: &ClusterView, recorded: &v1::Finding, findings: &mut Findings) {
    let Some(check) = Check::of(&recorded.name).filter(|check| check.is_made_by_leader()) else { return };
    let secret = recorded.secret_ids.first().filter(|id| view.secrets.contains_key(*id));
    let about = match check {
        Check::FormerOperator => About::Operators,
        Check::ExposedValue | Check::SameValue => secret.cloned().map_or(About::Secrets(""), About::Secret),
        Check::AuditForwarding => About::Alerts,
        _ => About::Audit { refused: check == Check::Refusals },
    };
    let severity = match recorded.severity() {
        v1::Severity::Failure => Severity::Failure,
        v1::Severity::Warning | v1::Severity::Unspecified => Severity::Warning,
        v1::Severity::Notice => Severity::Notice,
        v1::Severity::Advice => Severity::Advice,
    };
    let name = FindingName { check, text: recorded.name.clone() };
    findings.add(severity, name, &recorded.what, about).why(&recorded.why).command(&recorded.command);
}

fn about_schedule(monitoring: &Monitoring, schedule: &BackupSchedule, now_ms: i64, findings: &mut Findings) {
    let last_ms = monitoring.backups.iter().rfind(|backup| backup.scheduled).map_or(0, |backup| backup.at_ms);
    let since_ms = last_ms.max(schedule.since_ms);
    let (what, why) = if !schedule.error.is_empty() {
        ("the scheduled backup has failed".to_owned(), schedule.error.as_str())
    } else if now_ms > since_ms.saturating_add_unsigned(schedule.every_ms.saturating_mul(2)) {
        (
            format!("no scheduled backup has been written for {}", time::long(now_ms - since_ms)),
            "the backup directory may not be responding",
        )
    } else {
        return;
    };
    findings.add(Severity::Warning, Check::Backup, what, About::Backups).why(why).command("wardroom backup ls");
}

fn about_last_backup(view: &ClusterView, monitoring: &Monitoring, now_ms: i64, findings: &mut Findings) {
    let is_embedded = view.managers.values().any(|status| status.is_embedded);
    let (severity, what) = match monitoring.backups.last().map(|backup| now_ms.saturating_sub(backup.at_ms)) {
        None => (Severity::Advice, "no backup has been recorded".to_owned()),
        Some(..OLD_BACKUP_MS) => return,
        Some(age_ms) => {
            let severity = if is_embedded { Severity::Advice } else { Severity::Warning };
            (severity, format!("the last backup is {} old", time::long(age_ms)))
        }
    };
    findings.add(severity, Check::Backup, what, About::Backups).command("wardroom backup schedule");
}

/// The mute that is in force for a finding: its own, or that of its check or object.
pub fn mute_of<'a>(monitoring: &'a Monitoring, name: &str, now_ms: i64) -> Option<&'a Mute> {
    let covers =
        |mute: &Mute| name.strip_prefix(&mute.name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    monitoring.mutes.iter().find(|mute| mute.until_ms > now_ms && covers(mute))
}

pub(super) fn add_records(monitoring: &Monitoring, now_ms: i64, found: &mut [Attention]) {
    for entry in found {
        let recorded = monitoring.findings.binary_search_by(|recorded| recorded.name.cmp(&entry.name));
        entry.since_ms = recorded.map_or(0, |at| monitoring.findings[at].since_ms);
        entry.mute = mute_of(monitoring, &entry.name, now_ms).cloned();
    }
}
