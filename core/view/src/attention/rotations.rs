//! Reports rotations that wait for an operator.

use wardroom_api::ClusterView;

use super::{About, Check, Findings, Severity};
use crate::{Capabilities, format, rotations};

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
        let why = format!("{} of {have} have v{}", count.verified, rotation.to);
        let is_paused = if Capabilities::of(view).runs_rotations {
            "is paused"
        } else {
            // Docker does not show whether another program runs the rotation.
            "is unfinished, and this process is not running it"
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
