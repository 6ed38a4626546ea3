//! Reports the services of a synced Docker Swarm that were put back on an earlier version or are stuck on one, and
//! revoked values that the Swarm still has.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Holding, Service};

use super::{About, Check, Findings, Severity};
use crate::copies::swarm::{self, SwarmUser};
use crate::{copies, format, grants, rotations, time};

/// How long a service that was moved forward is reported. Its stack file is probably still the same.
const REVERTED_MS: i64 = 24 * 3_600_000;
/// How long Docker may take to replace the containers that have a revoked value.
const REVOKE_GRACE_MS: i64 = 60_000;

pub(super) fn add_findings(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    for holding in view.open_copies.values() {
        let Some(copy) = swarm::copy_of(holding) else { continue };
        let Some(service) = swarm::service_of(view, copy) else { continue };
        if copy.revoked {
            about_revoked(view, holding, now_ms, findings);
            continue;
        }
        for user in swarm::users([holding]) {
            about_user(view, service, &user, now_ms, findings);
        }
    }
}

fn about_revoked(view: &ClusterView, holding: &Holding, now_ms: i64, findings: &mut Findings) {
    let secret = view.secrets.get(&holding.secret_id);
    let since_ms = secret.and_then(|secret| secret.version(holding.version)).map_or(0, |it| it.state_since_ms);
    // Copies that are out of reach have a finding of their own.
    if now_ms.saturating_sub(since_ms) < REVOKE_GRACE_MS || !copies::is_watched(view, holding) {
        return;
    }
    let Holding { secret_name: name, version, .. } = holding;
    let what = format!("{name} v{version} is revoked, but still in {}", copies::place(view, holding));
    let problem = swarm::users([holding]).map(|user| &user.service.problem).find(|problem| !problem.is_empty());
    let about = secret.map_or(About::Secrets(""), |secret| About::Secret(secret.id.clone()));
    findings
        .add(Severity::Failure, Check::Erasure.about(format!("{name}/swarm/v{version}")), what, about)
        .why(problem.cloned().unwrap_or_default())
        .command(format!("wardroom secret holders {name}"));
}

fn about_user(view: &ClusterView, synced_by: &Service, user: &SwarmUser<'_>, now_ms: i64, findings: &mut Findings) {
    let Some(secret) = view.secrets.get(&user.holding.secret_id) else { return };
    let (name, service, version) = (&secret.name, &user.service.name, user.holding.version);
    let about = || About::Secret(secret.id.clone());
    let reverted_at_ms = user.service.reverted_at_ms;
    if reverted_at_ms > 0 && now_ms.saturating_sub(reverted_at_ms) < REVERTED_MS {
        let what = format!("Swarm service {service} was deployed with an earlier version of {name}");
        let why = format!(
            "wardroom updated the service to v{version} on {}; to prevent this, deploy the stack with wardroom",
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
    let has_wanted = others.iter().any(|it| it.service.name == *service && wanted.contains(&it.holding.version));
    let is_rotated = view.rotation_of_secret(&secret.id).is_some_and(rotations::is_running);
    if user.service.tasks > 0 && !wanted.is_empty() && !has_wanted && !is_rotated {
        let what = format!("Swarm service {service} uses {name} v{version}, which is not current");
        findings
            .add(Severity::Warning, Check::EarlierValue.about(format!("{service}/{name}/v{version}")), what, about())
            .command(format!("wardroom why {} {name}", user.copy.service));
    }
}
