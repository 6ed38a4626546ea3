//! Converts findings, alert receivers and backup records to API messages. A receiver's full address and signing key are
//! left out.

use wardroom_api::v1;
use wardroom_state::model::monitoring::{Backup, BackupSchedule, Finding, FormerOperator, Forwarder, Mute, Receiver};
use wardroom_state::{Feature, State};

use super::enums::SameNames;

/// Converts the monitoring state to its API message. Returns `None` if the cluster's state format is too old to have
/// monitoring.
pub(crate) fn monitoring_to_proto(state: &State) -> Option<v1::Monitoring> {
    if !state.supports(Feature::MONITORING) {
        return None;
    }
    let monitoring = state.monitoring();
    Some(v1::Monitoring {
        delay_ms: monitoring.delay_ms(),
        hours: monitoring.settings.hours.clone().unwrap_or_default(),
        networks: monitoring.settings.networks.clone().unwrap_or_default(),
        findings: monitoring.findings.values().map(finding_to_proto).collect(),
        mutes: monitoring.mutes.iter().map(mute_to_proto).collect(),
        receivers: monitoring
            .receivers
            .iter()
            .map(|(name, receiver)| receiver_to_proto(state, name, receiver))
            .collect(),
        forwarders: monitoring.forwarders.iter().map(forwarder_to_proto).collect(),
        backup_schedule: monitoring.backup_schedule.as_ref().map(backup_schedule_to_proto),
        backups: monitoring.backups.iter().map(backup_to_proto).collect(),
        former_operators: monitoring.former_operators.iter().map(former_operator_to_proto).collect(),
    })
}

fn finding_to_proto(finding: &Finding) -> v1::Finding {
    copy_fields!(finding => v1::Finding [name since_ms what why command] {
        severity: finding.severity.to_proto().into(),
        secret_ids: finding.secrets.iter().map(ToString::to_string).collect(),
    })
}

fn mute_to_proto((name, mute): (&String, &Mute)) -> v1::Mute {
    copy_fields!(mute => v1::Mute [reason by until_ms] { name: name.clone(), })
}

fn receiver_to_proto(state: &State, name: &str, receiver: &Receiver) -> v1::Receiver {
    let (delivered_at_ms, delivered) = receiver.delivered.clone().unwrap_or_default();
    let (failing_since_ms, error) = receiver.failure.clone().unwrap_or_default();
    let destination = &receiver.destination;
    copy_fields!(destination => v1::Receiver [target heartbeat_ms] {
        name: name.to_owned(),
        is_held: state.is_receiver_suspended(receiver),
        kind: destination.kind.to_proto().into(),
        waiting: u32::try_from(receiver.waiting.len()).unwrap_or(u32::MAX),
        dropped: receiver.dropped,
        signs: destination.encrypted_key.is_some(),
        delivered_at_ms,
        delivered,
        failing_since_ms,
        error,
    })
}

fn forwarder_to_proto((name, forwarder): (&String, &Forwarder)) -> v1::Forwarder {
    copy_fields!(forwarder => v1::Forwarder [sequence at_ms] { name: name.clone(), })
}

fn backup_schedule_to_proto(schedule: &BackupSchedule) -> v1::BackupSchedule {
    let (failed_at_ms, error) = schedule.failure.clone().unwrap_or_default();
    copy_fields!(schedule => v1::BackupSchedule [every_ms recipients keep since_ms] {
        folder: schedule.directory.clone(),
        failed_at_ms,
        error,
    })
}

fn backup_to_proto(backup: &Backup) -> v1::BackupRecord {
    copy_fields!(backup => v1::BackupRecord [index bytes at_ms by] {
        hostname: backup.file.hostname.clone(),
        file: backup.file.path.clone(),
        scheduled: backup.is_scheduled,
        verified_at_ms: backup.verified_at_ms.unwrap_or(0),
    })
}

pub(crate) fn former_operator_to_proto(former: &FormerOperator) -> v1::FormerOperator {
    copy_fields!(former => v1::FormerOperator [name actor removed_at_ms patterns] {
        shared_ids: former.shared.iter().map(ToString::to_string).collect(),
    })
}
