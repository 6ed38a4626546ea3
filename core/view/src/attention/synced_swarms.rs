//! Reports the services of a synced Docker Swarm that were put back on an earlier version or are stuck on one, revoked
//! values that the Swarm still has, and rotations that cannot continue in a Docker Swarm.

use std::collections::BTreeSet;

use wardroom_api::v1::{FileRecord, Rotation, Service, UpdateState};
use wardroom_api::{ClusterView, RotationMessage};

use super::{About, Check, Findings, Severity};
use crate::copies::swarm::{self, SwarmUser};
use crate::{copies, format, grants, rotations, time};

/// How long a service that was moved forward is reported. Its stack file is probably still the same.
const REVERTED_MS: i64 = 24 * 3_600_000;
/// How long Docker may take to replace the containers that have a revoked value.
const REVOKE_GRACE_MS: i64 = 60_000;
/// How long a rotation may be blocked, because a pipeline may be about to roll its failed deployment back.
const BLOCKED_GRACE_MS: i64 = 60_000;
/// How long a rotation may take otherwise. Frequent deployments can undo it again and again.
const BUSY_GRACE_MS: i64 = 30 * 60_000;

pub(super) fn add_findings(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    for rotation in view.rotations.values().filter(|rotation| rotations::is_running(rotation)) {
        about_rotation(view, rotation, now_ms, findings);
    }
    for file_record in view.unconfirmed_copies.values() {
        let Some(copy) = swarm::copy_of(file_record) else { continue };
        let Some(service) = swarm::service_of(view, copy) else { continue };
        if copy.revoked {
            about_revoked(view, file_record, now_ms, findings);
            continue;
        }
        for user in swarm::users([file_record]) {
            about_user(view, service, &user, now_ms, findings);
        }
    }
}

fn about_rotation(view: &ClusterView, rotation: &Rotation, now_ms: i64, findings: &mut Findings) {
    let name = &rotation.secret_name;
    let age_ms = now_ms.saturating_sub(rotation.started_at_ms);
    let (severity, what, cause) = match RotationMessage::parse(&rotation.message) {
        Some(RotationMessage::SwarmBlocked { cause }) if age_ms >= BLOCKED_GRACE_MS => {
            (Severity::Failure, format!("the rotation of {name} cannot continue in the Docker Swarm"), cause)
        }
        Some(RotationMessage::SwarmBusy { cause }) if age_ms >= BUSY_GRACE_MS => {
            let since = time::day_and_minute(rotation.started_at_ms);
            (
                Severity::Warning,
                format!("the rotation of {name} has been waiting for the Docker Swarm since {since}"),
                cause,
            )
        }
        _ => return,
    };
    // The message names only the first service.
    let earlier = view.unconfirmed_copies.of(&rotation.secret_id).filter(|copy| copy.version != rotation.to);
    let behind: BTreeSet<String> = swarm::users(earlier).map(|user| user.service.name.clone()).collect();
    let mut why = cause.to_owned();
    if behind.len() > 1 {
        why = format!("{why}; these still have an earlier version: {}", copies::list(&Vec::from_iter(behind)));
    }
    findings
        .add(severity, Check::SwarmWaiting.about(name), what, About::Rotation { secret_id: rotation.secret_id.clone() })
        .why(why)
        .command(format!("wardroom rotation inspect {}", rotation.id));
}

fn about_revoked(view: &ClusterView, file_record: &FileRecord, now_ms: i64, findings: &mut Findings) {
    let secret = view.secrets.get(&file_record.secret_id);
    let since_ms = secret.and_then(|secret| secret.version(file_record.version)).map_or(0, |it| it.state_since_ms);
    // Copies that are out of reach have a finding of their own.
    if now_ms.saturating_sub(since_ms) < REVOKE_GRACE_MS || !copies::is_watched(view, file_record) {
        return;
    }
    let FileRecord { secret_name: name, version, .. } = file_record;
    let what = format!("{name} v{version} is revoked, but still in {}", copies::place(view, file_record));
    let problem = swarm::users([file_record]).map(|user| &user.service.problem).find(|problem| !problem.is_empty());
    let about = secret.map_or(About::Secrets(""), |secret| About::Secret(secret.id.clone()));
    findings
        .add(Severity::Failure, Check::Erasure.about(format!("{name}/swarm/v{version}")), what, about)
        .why(problem.cloned().unwrap_or_default())
        .command(format!("wardroom secret holders {name}"));
}

fn about_user(view: &ClusterView, synced_by: &Service, user: &SwarmUser<'_>, now_ms: i64, findings: &mut Findings) {
    let Some(secret) = view.secrets.get(&user.file_record.secret_id) else { return };
    let (name, service, version) = (&secret.name, &user.service.name, user.file_record.version);
    let about = || About::Secret(secret.id.clone());
    let reverted_at_ms = user.service.reverted_at_ms;
    if reverted_at_ms > 0 && now_ms.saturating_sub(reverted_at_ms) < REVERTED_MS {
        let what = format!("Swarm service {service} was deployed with an earlier version of {name}");
        let why = format!(
            "wardroom updated it to v{version} on {}, so `docker service rollback` no longer undoes that deployment",
            time::day_and_minute(reverted_at_ms)
        );
        findings
            .add(Severity::Warning, Check::SwarmReverted.about(format!("{service}/{name}")), what, about())
            .why(why)
            .command("wardroom help docker");
    }
    let granted = synced_by.spec.iter().flat_map(|spec| &spec.grants).filter(|grant| grant.secret_id == secret.id);
    let wanted: Vec<u32> = granted.map(|grant| grants::version(secret, grant)).collect();
    // A service that also has the wanted version is being moved, or means to have both.
    let others = swarm::users_of(view, &secret.id, format::service_name(synced_by));
    let has_wanted = others.iter().any(|it| it.service.name == *service && wanted.contains(&it.file_record.version));
    let is_rotated = view.rotation_of_secret(&secret.id).is_some_and(rotations::is_running);
    let is_updated = synced_by.update_status.as_ref().is_some_and(|status| status.state() == UpdateState::Updating);
    let is_stuck = !has_wanted || !user.service.problem.is_empty();
    if !wanted.is_empty() && !wanted.contains(&version) && is_stuck && !is_rotated && !is_updated {
        let what = format!("Swarm service {service} uses {name} v{version}, which is not current");
        findings
            .add(Severity::Failure, Check::EarlierValue.about(format!("{service}/{name}/v{version}")), what, about())
            .why(&user.service.problem)
            .command(format!("wardroom why {service} {name}"));
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::RotationPhase;

    use super::*;
    use crate::attention::attention;

    #[test]
    fn a_wait_for_a_docker_swarm_is_reported_when_it_lasts() {
        let severity = |message: RotationMessage<'_>, minutes: i64| {
            let phase = RotationPhase::Rolling.into();
            let rotation = Rotation { id: "r".into(), phase, message: message.to_string(), ..Rotation::default() };
            let view = ClusterView { rotations: [("r".to_owned(), rotation)].into(), ..ClusterView::default() };
            let mut findings = attention(&view, minutes * 60_000).into_iter();
            findings.find(|finding| finding.check == Check::SwarmWaiting).map(|finding| finding.severity)
        };
        let blocked = RotationMessage::SwarmBlocked { cause: "web has a paused deployment" };
        let busy = RotationMessage::SwarmBusy { cause: "web is being deployed" };
        assert_eq!([severity(blocked, 0), severity(blocked, 1)], [None, Some(Severity::Failure)]);
        assert_eq!([severity(busy, 29), severity(busy, 30)], [None, Some(Severity::Warning)]);
    }
}
