//! Reports missing backups, failing alert receivers, and the problems that only the leader can detect. Also marks every
//! finding with when the leader first saw it, and with whether a user has muted it.

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, BackupSchedule, Monitoring, Mute};

use super::{About, Check, ClusterFinding, FindingName, Findings, Severity};
use crate::time::{self, DAY_MS};

/// If backups are not scheduled, we warn once the last backup is this old. Eight days leave room for a weekly cron job.
const MAX_BACKUP_AGE_MS: i64 = 8 * DAY_MS;

pub(super) fn add_findings(view: &ClusterView, monitoring: &Monitoring, now_ms: i64, findings: &mut Findings) {
    for recorded_finding in &monitoring.findings {
        add_leader_finding(view, recorded_finding, findings);
    }

    match &monitoring.backup_schedule {
        Some(schedule) => report_failing_backup_schedule(monitoring, schedule, now_ms, findings),
        None if view.secret_count() > 0 => report_missing_backup(view, monitoring, now_ms, findings),
        None => {}
    }

    for receiver in monitoring.receivers.iter().filter(|receiver| !receiver.error.is_empty()) {
        let name = &receiver.name;
        let what = format!("alerts cannot be delivered to {name}");
        findings
            .add(Severity::Warning, Check::AlertDelivery.finding_name(name), what, About::Alerts)
            .why(&receiver.error)
            .command(format!("wardroom alert test {name}"));
    }
}

/// Adds a finding that the leader has recorded, but only if it comes from a check that clients cannot run. Clients
/// compute all other findings themselves, so adding those would duplicate them.
fn add_leader_finding(view: &ClusterView, recorded: &v1::Finding, findings: &mut Findings) {
    let Some(check) = Check::from_finding_name(&recorded.name) else { return };
    if !check.runs_only_on_leader() {
        return;
    }

    let about = match check {
        Check::FormerOperator => About::Operators,
        Check::ExposedValue | Check::RevokedValue | Check::SameValue => match recorded.secret_ids.first() {
            Some(secret_id) if view.secrets.contains_key(secret_id) => About::Secret(secret_id.clone()),
            _ => About::ALL_SECRETS,
        },
        Check::AuditForwarding => About::Alerts,
        // The leader's remaining checks look for refused calls and unusual activity in the audit log.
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

/// Reports a backup schedule whose last run failed, or that has written nothing for two intervals.
fn report_failing_backup_schedule(
    monitoring: &Monitoring,
    schedule: &BackupSchedule,
    now_ms: i64,
    findings: &mut Findings,
) {
    let last_backup_ms = match monitoring.backups.iter().rfind(|backup| backup.scheduled) {
        Some(backup) => backup.at_ms,
        None => 0,
    };
    let idle_since_ms = last_backup_ms.max(schedule.since_ms);
    let is_overdue = now_ms > idle_since_ms.saturating_add_unsigned(schedule.every_ms.saturating_mul(2));

    let (what, why) = if !schedule.error.is_empty() {
        ("the scheduled backup has failed".to_owned(), schedule.error.as_str())
    } else if is_overdue {
        let what = format!("no scheduled backup has been written for {}", time::long_duration(now_ms - idle_since_ms));
        (what, "the backup directory may not be responding")
    } else {
        return;
    };
    findings.add(Severity::Warning, Check::Backup, what, About::Backups).why(why).command("wardroom backup ls");
}

/// Reports that a cluster without a backup schedule has no recent backup.
fn report_missing_backup(view: &ClusterView, monitoring: &Monitoring, now_ms: i64, findings: &mut Findings) {
    let (severity, what) = match monitoring.backups.last() {
        None => (Severity::Advice, "no backup has been recorded".to_owned()),
        Some(last_backup) => {
            let age_ms = now_ms.saturating_sub(last_backup.at_ms);
            if age_ms < MAX_BACKUP_AGE_MS {
                return;
            }
            // A demo or a local cluster gets only advice.
            let severity = if super::is_demo_or_local_cluster(view) { Severity::Advice } else { Severity::Warning };
            (severity, format!("the last backup is {} old", time::long_duration(age_ms)))
        }
    };
    findings.add(severity, Check::Backup, what, About::Backups).command("wardroom help backups");
}

/// Finds an unexpired mute that silences the finding. A mute also covers longer names: for example, muting `node-down`
/// silences `node-down/worker-1`.
pub fn find_active_mute<'a>(monitoring: &'a Monitoring, finding_name: &str, now_ms: i64) -> Option<&'a Mute> {
    monitoring.mutes.iter().find(|mute| mute.until_ms > now_ms && mute_covers(mute, finding_name))
}

fn mute_covers(mute: &Mute, finding_name: &str) -> bool {
    finding_name.strip_prefix(&mute.name).is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('/'))
}

/// Sets on each finding when the leader first saw it, and the mute with which a user has silenced it, if any.
pub(super) fn set_start_times_and_mutes(monitoring: &Monitoring, now_ms: i64, findings: &mut [ClusterFinding]) {
    for finding in findings {
        finding.since_ms = match monitoring.findings.binary_search_by(|recorded| recorded.name.cmp(&finding.name)) {
            Ok(index) => monitoring.findings[index].since_ms,
            Err(_) => 0,
        };
        finding.mute = find_active_mute(monitoring, &finding.name, now_ms).cloned();
    }
}
