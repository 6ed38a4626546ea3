//! Reports problems in the Docker Swarms into which secrets are synced: services that were put back on an earlier
//! version or are stuck on one, revoked values that a Swarm still has, and rotations that wait for a Swarm.

use std::collections::BTreeSet;

use wardroom_api::v1::{FileRecord, Rotation, Secret, Service, UpdateState};
use wardroom_api::{ClusterView, RotationMessage};

use super::{About, Check, Findings, Severity};
use crate::copies::swarm::{self, SwarmServiceUse};
use crate::{copies, format, grants, rotations, time};

/// How long we keep warning after somebody deployed a Swarm service with an outdated secret version. wardroom corrects
/// the service itself, but the stack file probably still names the old version, so it could happen again.
const REVERT_REPORTED_FOR_MS: i64 = 24 * 3_600_000;
/// How long Docker may take to replace the containers that have a revoked value.
const REVOKE_GRACE_MS: i64 = 60_000;
/// How old a rotation must be before we report that a failed Swarm deployment blocks it. The delay gives a deployment
/// pipeline time to roll back.
const BLOCKED_GRACE_MS: i64 = 60_000;
/// How old a rotation must be before we report that it is waiting for a busy Swarm. Frequent deployments can undo the
/// rotation's changes again and again, so that it never finishes.
const BUSY_GRACE_MS: i64 = 30 * 60_000;

/// Reports problems in the Docker Swarms into which this cluster syncs secrets.
pub(super) fn add_findings(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    for rotation in view.rotations.values().filter(|rotation| rotations::is_running(rotation)) {
        report_waiting_rotation(view, rotation, now_ms, findings);
    }

    // Every copy in a Docker Swarm is listed as unconfirmed, because Docker sends no receipts.
    for file_record in view.unconfirmed_copies.values() {
        let Some(copy) = swarm::copy_of(file_record) else { continue };
        let Some(sync_service) = swarm::sync_service_of(view, copy) else { continue };
        if copy.revoked {
            report_revoked_copy(view, file_record, now_ms, findings);
        } else if let Some(secret) = view.secrets.get(&file_record.secret_id) {
            // Each `user` is a service of the Docker Swarm that uses this copy.
            for user in swarm::users([file_record]) {
                report_reverted_service(secret, &user, now_ms, findings);
                report_stuck_service(view, sync_service, secret, &user, findings);
            }
        }
    }
}

/// Reports a secret's rotation that has waited too long for a Docker Swarm to take the new version, because a service
/// there needs an operator's help or is still being deployed.
fn report_waiting_rotation(view: &ClusterView, rotation: &Rotation, now_ms: i64, findings: &mut Findings) {
    let name = &rotation.secret_name;
    let age_ms = now_ms.saturating_sub(rotation.started_at_ms);
    let (severity, what, cause) = match RotationMessage::parse(&rotation.message) {
        Some(RotationMessage::SwarmBlocked { cause }) if age_ms >= BLOCKED_GRACE_MS => {
            (Severity::Failure, format!("the rotation of {name} cannot continue in the Docker Swarm"), cause)
        }
        Some(RotationMessage::SwarmBusy { cause }) if age_ms >= BUSY_GRACE_MS => {
            let since = time::day_and_minute(rotation.started_at_ms);
            let what = format!("the rotation of {name} has been waiting for the Docker Swarm since {since}");
            (Severity::Warning, what, cause)
        }
        _ => return,
    };

    // The cause mentions only the first service that is behind, so all of them are listed if there are several.
    let earlier_copies =
        view.unconfirmed_copies.owned_by(&rotation.secret_id).filter(|copy| copy.version != rotation.to);
    let services: BTreeSet<String> = swarm::users(earlier_copies).map(|user| user.service.name.clone()).collect();
    let why = if services.len() > 1 {
        format!("{cause}; these still have an earlier version: {}", copies::abbreviated_list(&Vec::from_iter(services)))
    } else {
        cause.to_owned()
    };
    findings
        .add(
            severity,
            Check::SwarmWaiting.finding_name(name),
            what,
            About::Rotation { secret_id: rotation.secret_id.clone() },
        )
        .why(why)
        .command(format!("wardroom rotation inspect {}", rotation.id));
}

/// Reports a revoked value that is still in a Docker Swarm, although Docker has had time to remove it, or that
/// is back there.
fn report_revoked_copy(view: &ClusterView, file_record: &FileRecord, now_ms: i64, findings: &mut Findings) {
    let FileRecord { secret_id, secret_name: name, version, .. } = file_record;
    let secret = view.secrets.get(secret_id);
    let revoked_at_ms = match secret.and_then(|secret| secret.version(*version)) {
        Some(revoked_version) => revoked_version.state_since_ms,
        // The version is no longer listed, so its revocation counts as long ago.
        None => 0,
    };
    let is_restored = swarm::is_restored(view, file_record);
    let is_being_removed = !is_restored && now_ms.saturating_sub(revoked_at_ms) < REVOKE_GRACE_MS;
    // A copy whose erasure nothing can confirm is reported by the check for unconfirmed copies.
    if is_being_removed || !copies::can_confirm_erasure(view, file_record) {
        return;
    }

    let (state, why) = if is_restored {
        ("its name is back", "a stack file with `file:` restores the value; remove it from that file and from Docker")
    } else {
        let mut problems = swarm::users([file_record]).map(|user| user.service.problem.as_str());
        ("still", problems.find(|problem| !problem.is_empty()).unwrap_or_default())
    };
    let what = format!("{name} v{version} is revoked, but {state} in {}", copies::location(view, file_record));
    let about = match secret {
        Some(secret) => About::Secret(secret.id.clone()),
        None => About::ALL_SECRETS,
    };
    findings
        .add(Severity::Failure, Check::Erasure.finding_name(format!("{name}/swarm/v{version}")), what, about)
        .why(why)
        .command(format!("wardroom secret holders {name}"));
}

/// Reports a Swarm service that was recently deployed with an earlier version, which wardroom then had to correct.
fn report_reverted_service(secret: &Secret, user: &SwarmServiceUse<'_>, now_ms: i64, findings: &mut Findings) {
    let reverted_at_ms = user.service.reverted_at_ms;
    if reverted_at_ms <= 0 || now_ms.saturating_sub(reverted_at_ms) >= REVERT_REPORTED_FOR_MS {
        return;
    }
    let name = &secret.name;
    let service = &user.service.name;
    let what = format!("Swarm service {service} was deployed with an earlier or unknown value of {name}");
    let why = format!(
        "wardroom updated it to v{} on {}, so `docker service rollback` no longer undoes that deployment",
        user.file_record.version,
        time::day_and_minute(reverted_at_ms)
    );
    let finding_name = Check::SwarmReverted.finding_name(format!("{service}/{name}"));
    findings
        .add(Severity::Warning, finding_name, what, About::Secret(secret.id.clone()))
        .why(why)
        .command("wardroom help sync");
}

/// Reports a Swarm service that is stuck on the wrong version of a secret. That is the case if its version is not one
/// that `sync_service` syncs into the Swarm, and no rotation or update is under way to fix that.
fn report_stuck_service(
    view: &ClusterView,
    sync_service: &Service,
    secret: &Secret,
    user: &SwarmServiceUse<'_>,
    findings: &mut Findings,
) {
    let service = &user.service.name;
    let version = user.file_record.version;
    let granted_versions: Vec<u32> = grants::of_service(sync_service)
        .iter()
        .filter(|grant| grant.secret_id == secret.id)
        .map(|grant| grants::effective_version(secret, grant))
        .collect();
    let is_secret_synced = !granted_versions.is_empty();
    if !is_secret_synced || granted_versions.contains(&version) {
        return;
    }

    let is_updating = sync_service.update_status.as_ref().is_some_and(|status| status.state() == UpdateState::Updating);
    if is_updating || rotations::is_secret_rotating(view, &secret.id) {
        return;
    }

    // A service that also has a granted version is being moved to it, or has both on purpose.
    let also_has_granted_version = swarm::users_of_secret(view, &secret.id, format::service_name(sync_service))
        .iter()
        .any(|other| other.service.name == *service && granted_versions.contains(&other.file_record.version));
    if also_has_granted_version && user.service.problem.is_empty() {
        return;
    }

    let name = &secret.name;
    let what = format!("Swarm service {service} uses {name} v{version}, which is not current");
    let finding_name = Check::EarlierValue.finding_name(format!("{service}/{name}/v{version}"));
    findings
        .add(Severity::Failure, finding_name, what, About::Secret(secret.id.clone()))
        .why(&user.service.problem)
        .command(format!("wardroom why {service} {name}"));
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::RotationPhase;

    use super::*;
    use crate::attention::visible_findings;

    #[test]
    fn a_wait_for_a_docker_swarm_is_reported_when_it_lasts() {
        let severity = |message: RotationMessage<'_>, minutes: i64| {
            let phase = RotationPhase::Rolling.into();
            let rotation = Rotation { id: "r".into(), phase, message: message.to_string(), ..Rotation::default() };
            let view = ClusterView { rotations: [("r".to_owned(), rotation)].into(), ..ClusterView::default() };
            let mut findings = visible_findings(&view, minutes * 60_000).into_iter();
            findings.find(|finding| finding.check == Check::SwarmWaiting).map(|finding| finding.severity)
        };
        let blocked = RotationMessage::SwarmBlocked { cause: "web has a paused deployment" };
        let busy = RotationMessage::SwarmBusy { cause: "web is being deployed" };
        assert_eq!([severity(blocked, 0), severity(blocked, 1)], [None, Some(Severity::Failure)]);
        assert_eq!([severity(busy, 29), severity(busy, 30)], [None, Some(Severity::Warning)]);
    }
}
