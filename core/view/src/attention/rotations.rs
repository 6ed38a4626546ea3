//! Reports rotations that wait for an operator, and old values that wait for a retire hook.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Rotation, RotationPhase, Secret, ServiceSpec};

use super::{About, Check, Findings, Severity};
use crate::states::States;
use crate::{format, keys, old_values, rotations};

/// The time after a rotation in which workers erase the old files and a retire hook runs.
const RETIRING_MS: i64 = 30_000;

/// Reports secrets and alerts that wait after a restore, because the old cluster may still run.
pub(super) fn about_old_cluster(view: &ClusterView, findings: &mut Findings) {
    let held = view.cluster.as_ref().map_or(&[][..], |cluster| &cluster.held_secrets);
    let holds_alerts = view.monitoring.iter().flat_map(|it| &it.receivers).any(|receiver| receiver.is_held);
    let secrets = match held {
        [] => None,
        [only] => Some(format!("{only} cannot be rotated yet")),
        several => Some(format!("{} secrets cannot be rotated yet", several.len())),
    };
    let what = match secrets {
        Some(secrets) if holds_alerts => format!("{secrets}, and alerts are on hold"),
        Some(secrets) => secrets,
        None if holds_alerts => "alerts are on hold".to_owned(),
        None => return,
    };
    let same = if held.is_empty() { "send the same alerts" } else { "change the same credentials" };
    let why = format!(
        "the cluster was restored, and the old managers could still {same}; confirm they are permanently shut down"
    );
    findings
        .add(Severity::Warning, Check::OldCluster, what, About::Managers)
        .why(why)
        .command("wardroom swarm update --old-cluster-gone");
}

pub(super) fn about_paused(view: &ClusterView, findings: &mut Findings) {
    for rotation in view.rotations.values().filter(|rotation| !rotation.paused) {
        let (why, command) = if let Some(service) = rotations::blocking_service(rotation) {
            (rotation.message.clone(), format!("wardroom service ps --no-trunc {service}"))
        } else if let Some(node) = rotations::blocking_node(view, rotation) {
            let why =
                format!("the rollback is waiting for the offline node {} to erase v{}", node.hostname, rotation.to);
            (why, "wardroom node ls".to_owned())
        } else {
            continue;
        };
        let name = &rotation.secret_name;
        let about = About::Rotation { secret_id: rotation.secret_id.clone() };
        let what = format!("the rotation of {name} cannot continue");
        findings.add(Severity::Warning, Check::RotationPaused.about(name), what, about).why(why).command(command);
    }
    let paused = view.rotations.values().filter(|rotation| rotations::is_paused(rotation));
    for rotation in paused {
        let count = rotations::count(rotation);
        let have = format::count(count.tasks, "task");
        let why = format!("{} of {have} have v{}", count.proven, rotation.to);
        let is_paused = if keys::is_docker_swarm(view) {
            // Docker does not show whether another program runs the rotation.
            "is unfinished, and this process is not running it"
        } else {
            "is paused"
        };
        let what = format!("the rotation of {} {is_paused}", rotation.secret_name);
        let command = format!("wardroom rotation resume {}", rotation.secret_name);
        let about = About::Rotation { secret_id: rotation.secret_id.clone() };
        findings
            .add(Severity::Warning, Check::RotationPaused.about(&rotation.secret_name), what, about)
            .why(why)
            .command(command);
    }
}

pub(super) fn about_unretired(view: &ClusterView, states: &States, now_ms: i64, findings: &mut Findings) {
    for secret in states.unretired.iter().filter_map(|id| view.secrets.get(id)) {
        let Some(hook) = &secret.retire_hook else { continue };
        let name = &secret.name;
        let rotation = view.rotation_of_secret(&secret.id);
        let is_under_way = rotation.is_some_and(|rotation| {
            rotations::is_running(rotation) || now_ms < rotation.finished_at_ms.saturating_add(RETIRING_MS)
        });
        for version in &hook.pending {
            let number = version.number;
            let (severity, (why, command)) = if version.error.is_empty() {
                let severity = if is_under_way { Severity::Notice } else { Severity::Warning };
                (severity, why_hook_waits(view, secret, number, now_ms))
            } else {
                let retry = format!("wardroom secret update --retire-hook {} {name}", hook.name);
                (Severity::Warning, (format!("hook {}: {}", hook.name, version.error), retry))
            };
            let what = format!("{name} v{number} is not retired at its provider yet");
            let key = Check::Retire.about(format!("{name}/v{number}"));
            findings.add(severity, key, what, About::Secret(secret.id.clone())).why(why).command(command);
        }
    }
}

/// The reason, and the command that helps.
fn why_hook_waits(view: &ClusterView, secret: &Secret, version: u32, now_ms: i64) -> (String, String) {
    let name = &secret.name;
    let rotation = view.rotation_of_secret(&secret.id);
    let (until, command) = if view.cluster.as_ref().is_some_and(|cluster| cluster.outside_held_since_ms > 0) {
        ("you confirm that the old cluster is shut down".to_owned(), "swarm update --old-cluster-gone".to_owned())
    } else if rotation.is_some_and(rotations::is_running) {
        ("the rotation finishes".to_owned(), format!("rotation inspect {name}"))
    } else if secret.current == 0 || rotation.map(Rotation::phase) == Some(RotationPhase::Failed) {
        ("a rotation succeeds".to_owned(), format!("rotation inspect {name}"))
    } else if let Some(service) = pinned_before(view, secret, version) {
        (
            format!("a rollback of {service} can no longer restore this version"),
            format!("service update --force {service}"),
        )
    } else {
        let obstacle = old_values::obstacles(view, secret, version, now_ms).into_iter().next();
        let until = obstacle.map_or_else(|| "no program can still use this version".to_owned(), |it| it.to_string());
        (until, format!("secret holders {name}"))
    };
    (format!("the hook will not run until {until}"), format!("wardroom {command}"))
}

/// A service that pins the version only in its previous spec.
fn pinned_before<'a>(view: &'a ClusterView, secret: &Secret, version: u32) -> Option<&'a str> {
    let pins = |spec: &Option<ServiceSpec>| {
        spec.iter().flat_map(|spec| &spec.grants).any(|grant| grant.secret_id == secret.id && grant.pinned == version)
    };
    view.services.values().find(|it| pins(&it.previous_spec) && !pins(&it.spec)).map(format::service_name)
}
